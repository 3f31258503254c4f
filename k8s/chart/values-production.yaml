# Three pods on three nodes, as in k8s/overlays/prod. Use it from the first installation on, because a change of
# podManagementPolicy needs a new StatefulSet:
#
#   helm upgrade --install setstone k8s/chart --values k8s/chart/values-production.yaml --values values.yaml

# With OrderedReady, a pod that no node has room for blocks all later ones, although two of three could serve.
podManagementPolicy: Parallel
# Two members on one node would be a majority that fails with that node.
podAntiAffinityPreset: hard
# Kubernetes deletes the pods of a lost node after these seconds, instead of five minutes.
tolerations:
  - key: node.kubernetes.io/unreachable
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 60
  - key: node.kubernetes.io/not-ready
    operator: Exists
    effect: NoExecute
    tolerationSeconds: 60
resources:
  requests:
    cpu: "1"
    memory: 512Mi
  # Limit only the memory: a CPU limit delays heartbeats and so causes elections.
  limits:
    memory: 2Gi
