# A pod only reads. Without a permission the store still serves, but:
#
# - statefulsets: it adds and removes no members, because it does not know the desired number of pods.
# - endpointslices: after all pods were replaced, they find each other only when the DNS cache expires. They do not
#   know their nodes and zones.
#   CoreDNS caches for 30 s, also that a name does not exist, unless it has the Corefile of kubeadm 1.34 or later.
# - persistentvolumeclaims: pods with empty volumes may found a cluster beside the claims that hold the data. A single
#   pod whose StatefulSet was changed before its first start bootstraps none, because its volume may replace a lost one.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: setstone
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: setstone
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [setstone]
    verbs: [get]
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [list]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: setstone
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: setstone
subjects:
  - kind: ServiceAccount
    name: setstone
