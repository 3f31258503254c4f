# Mounts the volume of a stopped member, for the commands of docs/disasters.md that take --data-dir. Set the image.
# The function `rescue` on that page sets claimName, and runs this pod.
apiVersion: v1
kind: Pod
metadata:
  name: setstone-rescue
  labels:
    # Not that of the members: their services select by it.
    app.kubernetes.io/name: setstone-rescue
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile:
      type: RuntimeDefault
  containers:
    - name: rescue
      image: docker.io/setstone:dev
      # The image has no `sleep`. This command waits for its input forever, and touches no volume.
      args: [snapshot, status, "-"]
      stdin: true
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities:
          drop: [ALL]
      volumeMounts:
        - name: data
          mountPath: /data
        - name: tmp
          mountPath: /tmp
  volumes:
    - name: data
      persistentVolumeClaim:
        # data-POD
        claimName: data-setstone-0
    - name: tmp
      emptyDir: {}
