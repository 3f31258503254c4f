apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: setstone
spec:
  persistentVolumeClaimRetentionPolicy: null
  volumeClaimTemplates: null
  template:
    metadata:
      annotations:
        # The Cluster Autoscaler ignores a volume in memory, so only `tmp` keeps it from evicting the data.
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: ""
    spec:
      volumes:
        - name: data
          emptyDir:
            medium: Memory
            sizeLimit: 1Gi
      containers:
        - name: setstone
          env:
            # The file would take memory, and no other program shares the volume.
            - name: SETSTONE_RESERVE_FILE
              value: "false"
          resources:
            requests:
              memory: 512Mi
            # The content of the volume counts towards this limit, too.
            limits:
              memory: 2Gi
