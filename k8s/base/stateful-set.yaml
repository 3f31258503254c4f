apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: setstone # the Role refers to this name
spec:
  replicas: 3
  serviceName: setstone-peers
  # Each pod waits for the one before, so a pod on a lost node keeps later ones from being recreated. Prefer
  # Parallel. This field is immutable: see "Switch to Parallel" in k8s/README.md.
  podManagementPolicy: OrderedReady
  # A volume outlives its pod and the set. With `whenScaled: Delete`, a pod that returns starts with an empty
  # volume. That is safe while a pod remains, but a scale to 0 deletes all data.
  persistentVolumeClaimRetentionPolicy:
    whenScaled: Retain
    whenDeleted: Retain
  selector:
    matchLabels:
      app.kubernetes.io/name: setstone
  template:
    metadata:
      labels:
        app.kubernetes.io/name: setstone
      annotations:
        # Otherwise the Cluster Autoscaler never removes the pod's node. Do not add `data`.
        cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes: tmp
    spec:
      serviceAccountName: setstone
      # The pod reads its StatefulSet, also if the ServiceAccount mounts no token by default.
      automountServiceAccountToken: true
      # The variables of service links also begin with SETSTONE_, and would be read as settings.
      enableServiceLinks: false
      # Must exceed SETSTONE_GRACE_PERIOD. No preStop hook is needed, because the pod hands over on SIGTERM.
      terminationGracePeriodSeconds: 30
      # The scheduler ignores both constraints below on a node without a zone label. This term applies there too.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    app.kubernetes.io/name: setstone
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: setstone
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: setstone
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: setstone
          image: docker.io/setstone:dev
          imagePullPolicy: IfNotPresent
          args: [serve]
          envFrom:
            - configMapRef:
                name: setstone
          env:
            - name: SETSTONE_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SETSTONE_POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            # Set by Kubernetes 1.28 and later. Without it, Setstone takes the ordinal from the pod's name.
            - name: SETSTONE_POD_INDEX
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            - name: SETSTONE_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: SETSTONE_POD_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIPs
          ports:
            - name: client
              containerPort: 2379
            - name: peer
              containerPort: 2380
            - name: admin
              containerPort: 2381
          # A pod joins the Service within a second of being ready, and leaves it two seconds after it stops
          # being ready.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
            # A slower probe delays each step of an ordered start, a rollout and a drain.
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 2
          # Checks only this process and its disk, never its peers. It fails when the disk has not responded
          # for 30 s; the threshold adds a minute. It also succeeds while a large store is being opened, so no
          # startup probe is needed.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests:
              cpu: 100m
              # Request 256Mi or more in your overlay (docs/production.md). Here that would break each overlay with a lower
              # limit, because Kubernetes refuses a request above the limit.
              memory: 64Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
            # `setstone snapshot restore` keeps a copy of the backup here.
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 8Gi
