# Three pods on three nodes, which all start at once.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
patches:
  - path: stateful-set.yaml
# components:
#   # If a CSI driver provides the volumes:
#   - ../../components/read-write-once-pod
