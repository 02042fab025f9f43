# Written from manifests/chart/templates/rbac.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: herald
  namespace: herald-system
---
# Reads what it serves, and writes status, never spec. src/README.md, "Who is trusted with what", says what
# somebody can do who has taken over a node and has these rights.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: herald
rules:
# Which Services want an address, on which nodes their pods and the speakers are, and which namespaces a
# pool is for.
- apiGroups: [""]
  resources: [services, nodes, namespaces]
  verbs: [get, list, watch]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
# Whether the kinds of pools and advertisements are installed, and in which version.
- apiGroups: [apiextensions.k8s.io]
  resources: [customresourcedefinitions]
  verbs: [get, list, watch]
- apiGroups: [metallb.io]
  resources: [ipaddresspools, l2advertisements]
  verbs: [get, list, watch]
- apiGroups: [cilium.io]
  resources: [ciliumloadbalancerippools, ciliuml2announcementpolicies]
  verbs: [get, list, watch]
# MetalLB's list of interfaces that nothing is announced on, Cilium's options, and no other ConfigMap.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [metallb-excludel2, cilium-config]
  verbs: [get, list, watch]
# Whether MetalLB, kube-vip or K3s ServiceLB runs, which may be in any namespace: it is about to give new
# Services their addresses, and answers for addresses that are in Herald's pools too. And whether Herald is
# being uninstalled.
- apiGroups: [apps]
  resources: [daemonsets]
  verbs: [get, list, watch]
# Host names that end with .local, and the addresses to which they lead.
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [list, watch]
- apiGroups: [gateway.networking.k8s.io]
  resources: [gateways, httproutes]
  verbs: [list, watch]
# `herald diagnose` names the policies of pods that do not answer.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [list]
# The addresses of Services. The request for a status can write annotations and finalizers as well: in which
# pool an address is, and that nobody has to clean up after a deleted Service.
- apiGroups: [""]
  resources: [services/status]
  verbs: [patch]
# How full pools are, and what is wrong with a policy.
- apiGroups: [metallb.io]
  resources: [ipaddresspools/status]
  verbs: [patch]
- apiGroups: [cilium.io]
  resources: [ciliumloadbalancerippools/status, ciliuml2announcementpolicies/status]
  verbs: [patch]
# What happens to a Service's addresses, where people look for it.
- apiGroups: [""]
  resources: [events]
  verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: herald
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: herald
subjects:
- kind: ServiceAccount
  name: herald
  namespace: herald-system
---
# Objects of its own, in its own namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: herald
  namespace: herald-system
rules:
# Which node announces what, and whether the configuration is valid. What is over is deleted.
- apiGroups: [metallb.io]
  resources: [servicel2statuses, configurationstates]
  verbs: [get, list, create, patch, delete]
- apiGroups: [metallb.io]
  resources: [servicel2statuses/status, configurationstates/status]
  verbs: [patch]
# By these Leases the speakers decide which node answers for an address. With raft they only show it,
# and are deleted with the address.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, list, watch, create, update, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: herald
  namespace: herald-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: herald
subjects:
- kind: ServiceAccount
  name: herald
  namespace: herald-system
