# Values with the names of Bitnami's chart for etcd have the same meaning. A value that cannot take effect fails the
# installation. But a feature that you switch off, with false or "" instead of null, ignores its other values.
# Labels, annotations, names of Secrets, folders and whole objects may contain templates.

global:
  # Registry for the image, instead of image.registry.
  imageRegistry: ""
  imagePullSecrets: []
  # Storage class for the volumes, unless persistence.storageClass is set.
  defaultStorageClass: ""
  # Storage class for the volumes, instead of persistence.storageClass.
  storageClass: ""
  compatibility:
    openshift:
      # "force" leaves runAsUser, runAsGroup and fsGroup to the platform, "auto" does so on OpenShift, "disabled" never.
      adaptSecurityContext: auto

nameOverride: ""
fullnameOverride: ""
# Namespace of all objects, instead of that of the release.
namespaceOverride: ""
clusterDomain: cluster.local
# Labels and annotations for all objects.
commonLabels: {}
commonAnnotations: {}
# Further objects, each as a map or as text.
extraDeploy: []

image:
  registry: docker.io
  repository: setstone
  # Empty for the version of the chart.
  tag: dev
  # For example sha256:…. It wins over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Number of pods. The membership follows it in both directions. 0 pauses a cluster that keeps its volumes.
# The chart refuses 0 with `whenScaled: Delete`. Without persistence, 0 loses all data.
replicaCount: 3
# Number of pods that bootstrap the cluster. Never lower it. You need it only if the chart is rendered without access
# to the cluster, as by Argo CD, and the pods lack the permissions of rbac.create.
initialReplicaCount: null

# With OrderedReady each pod waits for the one before, so a pod on a lost node keeps later ones from being recreated.
# Prefer Parallel. Upgrades keep this field; the notes have the steps that change it.
podManagementPolicy: OrderedReady
updateStrategy: {}
# Time for which a pod must be ready before a rollout, or an ordered start, continues with the next one. With
# OrderedReady, keep it well below 60: a pod whose disk knows no other voter waits only that long for the next pod.
# If clients list the pods' names instead of the Service, use Parallel and 30, so that their DNS keeps up with a rollout.
# With Parallel, Kubernetes before 1.34 ignores it in a rollout, and 1.37 replaces at once all pods that have been ready
# for less time when a rollout begins.
# See updateStatefulSet and updateStatefulSetAfterInvariantEstablished in Kubernetes' stateful_set_control.go.
minReadySeconds: 0
terminationGracePeriodSeconds: 30

# Settings of `setstone serve`. extraEnvVars takes every other one by its variable.
logLevel: ""
# "text", which is the default, or "json".
logFormat: ""
# Time for which an upgrade can still be rolled back after all members run the new version. The default is 10m.
levelDelay: ""
autoCompactionMode: ""
autoCompactionRetention: null
# Largest size of the store, such as 2Gi, which is the default. persistence.size must be three times that, and 256Mi.
quota: null
# Compacts the oldest history as the store nears its quota, and ends the quota's NOSPACE alarm when there is room again.
# Watchers that are far behind must then read again. With false, a full store refuses writes until you compact it.
compactNearQuota: true
# Zones in which the leader should run, by the nodes' label topology.kubernetes.io/zone. A leader in another zone hands
# over after ten minutes. This does not affect where pods are scheduled.
preferredLeaderZones: []
auditLog:
  # "stdout", or a file on a volume in extraVolumes: a line of JSON for each write, login, denial and administrative call.
  to: ""
  # Log calls on keys only if a key has one of these prefixes.
  prefixes: []
# Address on which pods listen for clients and probes. 0.0.0.0 includes IPv6.
listenAddress: 0.0.0.0
extraEnvVars: []

# Backup that a new cluster starts from, or a folder of backups: s3://, gs://, az://, https:// or a path. With the folder
# of backup.to and seedMayBeEmpty, the same values serve for the first installation and for one after a total loss.
seed: null
# Whether a folder without backups bootstraps an empty cluster. Otherwise the pods wait for a backup.
seedMayBeEmpty: false
# Time (2026-01-31T09:30:00Z) or revision in that folder to start from, instead of the newest, and the id of the cluster or history
# whose backups to use, in quotes. With either, the folder may not be empty. Remove both once the cluster runs, or an
# installation after the next loss waits for a person.
seedAt: ""
seedCluster: ""
# "keep" continues at the revision of the backup. "jump" continues far above it, so that watchers read again. The default,
# "auto", jumps unless the cluster starts as a standby.
seedRevision: ""
# Existing Secret whose keys.txt decrypts the seed. Default: backup.keySecret.
seedKeySecret: ""
# Backups that the members make by themselves. Put the credentials of the object store into extraEnvVarsSecret.
backup:
  # Folder: s3://, gs:// or az://, or an existing directory on a volume in extraVolumes that all pods share.
  # Without a folder, here or in your own variables, the pods get none of the values below.
  to: null
  # Interval between full backups.
  every: ""
  # Whether the members also upload the changes between them, so that a total loss costs seconds.
  changes: false
  # Retention: by the number of full backups, and by age, such as 7d.
  keep: null
  keepFor: ""
  # Numbers of days, weeks and months for which one full backup stays as well (docs/backup.md).
  keepDaily: null
  keepWeekly: null
  keepMonthly: null
  # Existing Secret with age keys in keys.txt. It turns encryption on (docs/encryption.md). To change the keys,
  # put them into a Secret with another name, which starts a rollout.
  # The chart puts age+ before `to`. An image that cannot encrypt refuses that, so upgrade the image first.
  # The pods and the check have the file as /keys/backup/keys.txt.
  keySecret: ""
  # "zstd" compresses plain full backups. The default is "off". Encrypted ones are always compressed.
  compression: ""
  # A CronJob that reads all that a restore needs. With `changes`, it also compares that with the cluster.
  check:
    # When it runs, such as "17 * * * *".
    schedule: null
    # It fails if the newest state in the folder is older than this, such as 1m, or 13h without `changes`.
    maxAge: ""

# Adds a copier, which follows another cluster whenever this one is not the primary (docs/standby.md). With `source`,
# a new cluster starts as a standby. So install the first primary without it, and set it once that cluster runs.
standby:
  # Client addresses of the other cluster, separated by commas, such as https://store.east.example:2379.
  source: null
  # Existing Secrets for that cluster: with ca.crt, with a client certificate in tls.crt and tls.key, and with the
  # `username` and `password` of a user that has the role root.
  caSecret: ""
  certSecret: ""
  userSecret: ""

# Names of an existing ConfigMap and an existing Secret with further variables, which win over the values above.
# Pods of all revisions read them, so give changed content a new name.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
# By default, all pods read one ConfigMap with the StatefulSet's name, which you may patch. false gives each revision of
# the pods its own, with a digest in its name: see "Settings" in k8s/README.md.
# With false, a patch of the ConfigMap without a digest does not reach the pods: use extraEnvVars. Old ConfigMaps stay
# until you delete those that `kubectl get controllerrevisions -o yaml` no longer mentions. Helm 3.15 cannot undo a
# rollback with a second one ("no ConfigMap with the name"): upgrade instead.
# To undo a change from false to true, prefer `helm upgrade`: a pod that restarts during a rollback may use outdated
# settings. For such a rollback, the pods may get a second ConfigMap as a fallback, whose settings a patch cannot remove.
# To drop it, run `kubectl annotate configmap NAME setstone/fallback-`, and upgrade.
# If --cleanup-on-fail has deleted the fallback ConfigMap, a pod that restarts during a rollback exits: delete it.
sharedConfigMap: null

auth:
  # Creates the user root, and lets only users who log in read and write. A cluster that exists without root gets it
  # once the rollout and any version upgrade are complete. An existing root keeps its password.
  rbac:
    # null means true if there is a password, and false otherwise.
    create: null
    # Password of root, from an existing Secret or, less safely, from here.
    existingSecret: ""
    existingSecretPasswordKey: etcd-root-password
    rootPassword: ""
  # A Job gives these roles and users exactly these rights (docs/declaring.md). They need a password for root.
  # For example {pay: [{prefix: /pay/, access: readwrite}]}.
  roles: {}
  # For example {pay: {roles: [pay], existingSecret: pay-1, existingSecretPasswordKey: password}}. That key is the
  # default. A new password needs a Secret with a new name.
  users: {}
  # Whether the Job also deletes the roles, users and limits that are not listed. An empty list deletes nothing.
  prune: false
  # TLS for clients.
  client:
    secureTransport: null
    # Secret with the certificate. Default: RELEASE-client-tls, which cert-manager can create.
    existingSecret: ""
    # Whether clients must also show a certificate. With authentication on, its common name is the user.
    enableAuthentication: false
    certFilename: tls.crt
    certKeyFilename: tls.key
    caFilename: ca.crt
  # TLS between the pods, which always show certificates to each other. It cannot change in a rollout; see
  # docs/reference/kubernetes.md#add-peer-tls.
  peer:
    secureTransport: null
    # States that only the members reach the peer port: your network plugin enforces the NetworkPolicy, which many do
    # not, or a mesh closes that port. A root password needs this or secureTransport.
    networkProtected: false
    existingSecret: ""
    certFilename: tls.crt
    certKeyFilename: tls.key
    caFilename: ca.crt

# Prefix limits, which the Job of auth.users sets. For example [{prefix: /pay/, bytes: 500Mi, keys: 100000, name: pay}].
# The name labels the metric and the alert. After an upgrade from 0.8.0, the Job sets it only when levelDelay has passed.
# It applies all else first, and gives up after five hours.
limits: []

# Without auth.rbac or auth.client.enableAuthentication, the NetworkPolicy admits clients only from the release's
# namespace, and the chart refuses a Service with NodePort, LoadBalancer or externalIPs. true lifts both limits: every
# client that reaches the store can then read and change everything, unless you have enabled authentication by hand.
exposeWithoutLogin: false

# Lets cert-manager create and renew the certificates.
certManager:
  enabled: null
  # Issuers, as kind and name. Without one, the chart creates a CA for that port.
  clientIssuerRef: {}
  peerIssuerRef: {}
  duration: 2160h
  # With a duration of 720h or less, the default is a third of it.
  renewBefore: 720h
  # Further names and addresses in the certificate of the client port, such as those of a load balancer.
  extraDnsNames: []
  extraIpAddresses: []

# The pods of the Jobs and of `helm test` get these too, but request only 100m of CPU unless you limit it.
resources:
  requests:
    cpu: 100m
    # Enough for a small store (docs/production.md). A lower limits.memory here replaces this default.
    # The limit of a LimitRange does not, so lower the request to fit it.
    memory: 256Mi
podLabels: {}
podAnnotations: {}
priorityClassName: ""
schedulerName: ""
nodeSelector: {}
# The copier of `standby` gets these too, but always leaves a node that has not been ready for 10 seconds.
tolerations: []
# "hard" never places two pods on one node, "soft" avoids it. Set this or affinity.
podAntiAffinityPreset: ""
# "hard" places the pods on nodes whose label `key` has one of `values`, "soft" prefers those. Set this or affinity.
nodeAffinityPreset:
  type: null
  key: ""
  values: []
affinity: {}
# null spreads the pods over nodes and zones where possible, [] does not. Because nodes may lack a zone label, null also
# adds a preferred podAntiAffinity, unless you set one.
topologySpreadConstraints: null
# `enabled: false` leaves a security context out.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
# Each takes enabled, initialDelaySeconds, periodSeconds, timeoutSeconds, failureThreshold and successThreshold. The
# startup probe is off: a member answers the liveness probe while it loads its data.
readinessProbe: {}
livenessProbe: {}
startupProbe: {}
# A whole probe, instead of the one above.
customReadinessProbe: {}
customLivenessProbe: {}
customStartupProbe: {}
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []

# Upgrades keep the volumes of the installation, because Kubernetes cannot change them. One that asks for others fails.
# For another size, the notes have the steps.
persistence:
  # Without volumes, a replaced pod begins with an empty disk.
  enabled: true
  # "-" means no class.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  size: 8Gi
  # Without volumes: "" for the node's disk, or Memory.
  medium: ""
  annotations: {}
  labels: {}
  selector: {}
persistentVolumeClaimRetentionPolicy:
  # With Delete, `kubectl scale --replicas 0` deletes all volumes, and the cluster returns without its data.
  whenScaled: Retain
  # With Delete, `helm uninstall` deletes all volumes.
  whenDeleted: Retain

service:
  # ClusterIP, which is the default, NodePort or LoadBalancer. The last two, and externalIPs, need authentication or
  # exposeWithoutLogin.
  type: null
  ports:
    client: 2379
  nodePorts:
    client: null
  # These are the fields of a Service.
  clusterIP: ""
  externalIPs: []
  externalTrafficPolicy: ""
  loadBalancerClass: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  sessionAffinity: ""
  sessionAffinityConfig: {}
  # PreferSameZone or PreferSameNode, or PreferClose before Kubernetes 1.34.
  trafficDistribution: ""
  # SingleStack, PreferDualStack or RequireDualStack, also for the headless Service.
  ipFamilyPolicy: ""
  annotations: {}
  headless:
    annotations: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}
# The pods need a token to read their StatefulSet. null means true with rbac.create, and otherwise leaves it to the
# ServiceAccount. false leaves out the token and the alert SetstoneStatefulSetUnreadable: then run
# `setstone members resize` before each change of replicaCount, and give `setstone status --check` the flag
# `--accept stateful_set_unreadable`.
automountServiceAccountToken: null
# Lets the pods read their StatefulSet, among others. Without it the membership does not follow replicaCount.
rbac:
  create: true

pdb:
  create: true
  maxUnavailable: 1
  # Replaces maxUnavailable.
  minAvailable: null

networkPolicy:
  enabled: true
  # true admits every source to the client port, or without authentication this namespace: see exposeWithoutLogin. false admits
  # only its pods with the label RELEASE-client="true".
  allowExternal: true
  # Further rules. One without `ports` also opens the peer port: see auth.peer.networkProtected.
  extraIngress: []
  # For a namespace that denies egress by default. false lets the pods reach only each other, DNS, the API server and
  # extraEgress. true lets them reach everything. null adds no egress rules.
  allowExternalEgress: null
  # Ports and addresses of the API server's endpoints. Default: 443, 6443 and 8443, at any address.
  kubeAPIServerPorts: []
  kubeAPIServerCIDRs: []
  # Further rules, such as for the object store of the backups, or the source of a standby.
  extraEgress: []

# Codes of problems (docs/errors.md) that do not fail `helm test`, such as quorum_in_one_location at a site with two zones.
# That code and stateful_set_unreadable lose their alerts, and the others no longer raise SetstoneProblem.
acceptedProblems: []

metrics:
  # false leaves out all of the objects below. The pods always serve their metrics.
  enabled: true
  serviceMonitor:
    enabled: null
    namespace: ""
    interval: ""
    scrapeTimeout: ""
    # Label `job` of the metrics. Default: FULLNAME-etcd, which etcd's own rules and dashboards find.
    job: ""
    additionalLabels: {}
    relabelings: []
    metricRelabelings: []
  # Instead of the ServiceMonitor, with the same values.
  podMonitor:
    enabled: null
  # Alerts of files/alerts.yaml.
  prometheusRule:
    enabled: null
    namespace: ""
    additionalLabels: {}
    # Address at which a browser shows the files of this version's source tree. With it, each alert has a runbook_url.
    manualUrl: ""
    # Further rules.
    rules: []
  # A ConfigMap with files/dashboard.json, which Grafana's sidecar finds by its label.
  dashboards:
    enabled: null
    namespace: ""
    labels:
      grafana_dashboard: "1"
    annotations: {}
