{{- if not .Values.priorityClassName }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: herald
value: 900000000
description: A node without its speaker answers for no address.
---
{{- end }}
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: herald
  namespace: {{ .Release.Namespace }}
  labels:
    app.kubernetes.io/name: herald
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: herald
  updateStrategy:
    {{- toYaml .Values.updateStrategy | nindent 4 }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: herald
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: herald
      priorityClassName: {{ .Values.priorityClassName | default "herald" }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 15
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
      {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
      {{- toYaml . | nindent 6 }}
      {{- end }}
      containers:
      - name: speaker
        image: {{ include "herald.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        args:
        - speaker
        # Which node answers for an address is decided by Leases in this namespace, or by raft among the
        # speakers; manifests/README.md compares them.
        - --election={{ .Values.election }}
        {{- if ne .Values.election "lease" }}
        - --key-secret={{ include "herald.keySecret" . }}
        {{- end }}
        {{- if .Values.metrics.port }}
        - --metrics-listen=0.0.0.0:{{ .Values.metrics.port }}
        {{- end }}
        {{- if ne .Values.datapath "auto" }}
        - --datapath={{ .Values.datapath }}
        {{- end }}
        {{- if ne (.Values.names | default "asked") "asked" }}
        - --names={{ .Values.names }}
        {{- end }}
        {{- if ne (.Values.twoNodes | default "gateway") "gateway" }}
        - --two-nodes={{ .Values.twoNodes }}
        {{- end }}
        {{- range .Values.interfaces }}
        - --interface={{ . }}
        {{- end }}
        {{- with .Values.loadBalancerClass }}
        - --load-balancer-class={{ . }}
        {{- end }}
        {{- if .Values.ignoreExcludeLabel }}
        - --ignore-exclude-lb
        {{- end }}
        {{- if ne .Release.Namespace "herald-system" }}
        - --pool-namespace=metallb-system,{{ .Release.Namespace }}
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
        env:
        - name: NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: HERALD_PIN_DIR
          value: /bpf/herald
        {{- with .Values.logLevel }}
        - name: RUST_LOG
          value: {{ . | quote }}
        {{- end }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        securityContext:
          # Not privileged: NET_ADMIN attaches XDP and reads links, NET_RAW sends ARP and NDP, BPF
          # loads programs, PERFMON lets them read packets by pointer, SYS_NICE lets raft's thread go first
          # on a busy node.
          privileged: false
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          runAsUser: 0
          capabilities:
            drop: [ALL]
            add: [NET_ADMIN, NET_RAW, BPF, PERFMON, SYS_NICE]
          seccompProfile:
            type: RuntimeDefault
          {{- with .Values.seLinuxOptions }}
          # Only for nodes with SELinux. The type that pods get there by default may neither create BPF
          # maps nor write the directories below.
          seLinuxOptions:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        {{- with .Values.resources }}
        # No CPU limit: a throttled speaker answers late.
        resources:
          {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- if .Values.metrics.port }}
        ports:
        - name: metrics
          containerPort: {{ .Values.metrics.port }}
        {{- end }}
        startupProbe:
          exec:
            command: [/herald, status, --output, json, --wait, 20s]
          periodSeconds: 5
          timeoutSeconds: 25
          # The kernel checks the programs first, which took more than a minute on a busy node. A speaker
          # that is ended meanwhile has to begin anew.
          failureThreshold: 12
        readinessProbe:
          exec:
            command: [/herald, status, --output, json]
          periodSeconds: 10
          timeoutSeconds: 6
        livenessProbe:
          exec:
            command: [/herald, status, --output, json]
          periodSeconds: 20
          timeoutSeconds: 6
          failureThreshold: 6
        volumeMounts:
        - name: state
          mountPath: /var/lib/herald
        - name: run
          mountPath: /run/herald
        # The node's BPF filesystem, so that programs outlive the speaker. Not at /sys/fs/bpf: the
        # AppArmor profile that containerd and CRI-O give each pod forbids to write below /sys.
        - name: bpf
          mountPath: /bpf
      volumes:
      - name: state
        hostPath:
          path: /var/lib/herald
          type: DirectoryOrCreate
      - name: run
        hostPath:
          path: /run/herald
          type: DirectoryOrCreate
      - name: bpf
        hostPath:
          path: /sys/fs/bpf
          type: Directory
