# An evicted pod takes its data along. So a pod that is not ready may only be evicted while the others are:
# with the policy of the base, drains could take all three while they elect a leader.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: setstone
spec:
  # An evicted pod loses its data, so a drain may evict one that is not ready only while the others are ready.
  unhealthyPodEvictionPolicy: IfHealthyBudget
