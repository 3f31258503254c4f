# Manifests for a service that embeds Setstone. In addition to its own port, the service needs permission to read its
# StatefulSet and the objects around it, a headless service, a volume, and environment variables that describe the pod.
# The manifests in `k8s/base` at the top of the repository explain each of them.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: counters
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: counters
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [counters]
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
  name: counters
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: counters
subjects:
  - kind: ServiceAccount
    name: counters
---
apiVersion: v1
kind: Service
metadata:
  name: counters-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: counters
  ports:
    - name: grpc-peer
      port: 2380
      targetPort: peer
---
apiVersion: v1
kind: Service
metadata:
  name: counters
spec:
  selector:
    app.kubernetes.io/name: counters
  ports:
    - name: http
      port: 8080
      targetPort: http
---
# The peer port has no TLS here, so only the pods themselves may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: counters
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: counters
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: peer
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: counters
    - ports:
        - port: http
---
# Drains evict one pod at a time, so that a majority remains.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: counters
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: counters
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: counters
spec:
  replicas: 3
  serviceName: counters-peers
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app.kubernetes.io/name: counters
  template:
    metadata:
      labels:
        app.kubernetes.io/name: counters
    spec:
      serviceAccountName: counters
      # The pod reads its StatefulSet, also if the ServiceAccount mounts no token by default.
      automountServiceAccountToken: true
      enableServiceLinks: false
      # Must exceed SETSTONE_GRACE_PERIOD, within which `Node::shutdown` ends.
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: counters
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: counters
          image: docker.io/counters:dev
          imagePullPolicy: IfNotPresent
          # `Node::builder` reads these, and every other variable of a member (docs/configuration.md).
          env:
            # Number of pods at the first install. Scaling does not change it.
            - name: SETSTONE_EXPECTED
              value: "3"
            - name: SETSTONE_SERVICE_NAME
              value: counters-peers
            - name: SETSTONE_DATA_DIR
              value: /data/counters
            # The NetworkPolicy above closes the peer port, if your network plugin enforces it. Otherwise use peer TLS.
            - name: SETSTONE_PEER_NETWORK_PROTECTED
              value: "true"
            - name: SETSTONE_GRACE_PERIOD
              value: 25s
            - name: SETSTONE_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: SETSTONE_POD_NAMESPACE
              valueFrom:
                fieldRef:
                  fieldPath: metadata.namespace
            - name: SETSTONE_POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: SETSTONE_POD_IPS
              valueFrom:
                fieldRef:
                  fieldPath: status.podIPs
          ports:
            - name: http
              containerPort: 8080
            - name: peer
              containerPort: 2380
          # The program opens its port when the member has opened its disk. This allows ten minutes for that.
          startupProbe:
            httpGet:
              path: /admin/livez
              port: http
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 600
          readinessProbe:
            httpGet:
              path: /admin/readyz
              port: http
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet:
              path: /admin/livez
              port: http
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # History is compacted only near the quota of 2 GiB. The log, snapshots and the backup need room, too.
            storage: 8Gi
