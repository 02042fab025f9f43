# Written from manifests/chart/templates/daemonset.yaml.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: herald
value: 900000000
description: A node without its speaker answers for no address.
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: herald
  namespace: herald-system
  labels:
    app.kubernetes.io/name: herald
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: herald
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
    type: RollingUpdate
  template:
    metadata:
      labels:
        app.kubernetes.io/name: herald
    spec:
      serviceAccountName: herald
      priorityClassName: herald
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 15
      nodeSelector:
        kubernetes.io/os: linux
      tolerations:
      - effect: NoSchedule
        operator: Exists
      - effect: NoExecute
        operator: Exists
      containers:
      - name: speaker
        image: herald:latest
        imagePullPolicy: IfNotPresent
        args:
        - speaker
        # Which node answers for an address is decided by Leases in this namespace, or by raft among the
        # speakers; manifests/README.md compares them.
        - --election=auto
        - --key-secret=herald-key
        - --metrics-listen=0.0.0.0:7947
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
          # Only for nodes with SELinux. The type that pods get there by default may neither create BPF
          # maps nor write the directories below.
          seLinuxOptions:
            level: s0
            type: spc_t
        # No CPU limit: a throttled speaker answers late.
        resources:
          requests:
            cpu: 50m
            memory: 96Mi
        ports:
        - name: metrics
          containerPort: 7947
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
