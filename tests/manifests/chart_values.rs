//! Every value that the chart's schema accepts takes effect, or the installation fails and names it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value, json};

use super::chart::{Objects, render_chart, render_with};
use super::kinds::documents;
use super::root;

const USERS: &str = "auth: {rbac: {rootPassword: p}, peer: {networkProtected: true}}";
const CLOSED: &str = "auth: {peer: {networkProtected: true}}";
const CLIENT_TLS: &str = "auth: {client: {secureTransport: true}}";
const PEER_TLS: &str = "auth: {peer: {secureTransport: true}}";
const ISSUED: &str =
    "{auth: {client: {secureTransport: true}, peer: {secureTransport: true}}, certManager: {enabled: true}}";
const EXPOSED: &str = "exposeWithoutLogin: true";
const BALANCER: &str = "{service: {type: LoadBalancer}, exposeWithoutLogin: true}";
const MONITOR: &str = "metrics: {serviceMonitor: {enabled: true}}";
const POD_MONITOR: &str = "metrics: {podMonitor: {enabled: true}}";
const NODES: &str = "nodeAffinityPreset: {type: hard, key: a, values: [b]}";
const RULE: &str = "metrics: {prometheusRule: {enabled: true}}";
const STANDBY: &str = "standby: {source: 'east:2379'}";
const EGRESS: &str = "networkPolicy: {allowExternalEgress: false}";
const DASHBOARDS: &str = "metrics: {dashboards: {enabled: true}}";

/// Path, the other values that it needs, a value, and a part of the objects that this value adds. A part that
/// begins with `!` is one that the value removes.
#[rustfmt::skip]
const EFFECTS: &[(&str, &str, &str, &str)] = &[
    ("global.imageRegistry", "", "g.example", r#""image":"g.example/setstone:dev""#),
    ("global.imagePullSecrets", "", "[a, {name: b}]", r#""imagePullSecrets":[{"name":"a"},{"name":"b"}]"#),
    ("global.defaultStorageClass", "", "slow", r#""storageClassName":"slow""#),
    ("global.storageClass", "", "fast", r#""storageClassName":"fast""#),
    ("global.compatibility.openshift.adaptSecurityContext", "", "force", "!65532"),
    ("nameOverride", "", "kv", r#""serviceName":"a-kv-peers""#),
    ("fullnameOverride", "", "kv", r#""serviceName":"kv-peers""#),
    ("namespaceOverride", "", "other", r#"!"namespace":"default""#),
    ("extraDeploy", "", "[{kind: ConfigMap, apiVersion: v1, metadata: {name: '{{ .Release.Name }}-x'}}]", r#""name":"a-x""#),
    ("quota", "", "1.5Gi", r#""SETSTONE_QUOTA_BACKEND_BYTES":"1610612736""#),
    ("nodeAffinityPreset.type", "nodeAffinityPreset: {type: '', key: k, values: [v]}", "hard", "nodeSelectorTerms"),
    ("nodeAffinityPreset.key", NODES, "k", r#""key":"k""#),
    ("nodeAffinityPreset.values", NODES, "[v]", r#""values":["v"]"#),
    ("readinessProbe.enabled", "", "false", "!/readyz"),
    ("readinessProbe.initialDelaySeconds", "", "7", r#""initialDelaySeconds":7"#),
    ("readinessProbe.periodSeconds", "", "7", r#""periodSeconds":7"#),
    ("readinessProbe.timeoutSeconds", "", "7", r#""timeoutSeconds":7"#),
    ("readinessProbe.failureThreshold", "", "7", r#""failureThreshold":7"#),
    ("readinessProbe.successThreshold", "", "7", r#""successThreshold":7"#),
    ("livenessProbe", "", "{enabled: false}", "!/livez"),
    ("startupProbe", "", "{enabled: true, periodSeconds: 7}", r#""periodSeconds":7"#),
    ("customReadinessProbe", "", "{exec: {}}", r#""readinessProbe":{"exec":{}}"#),
    ("customLivenessProbe", "", "{exec: {}}", r#""livenessProbe":{"exec":{}}"#),
    ("customStartupProbe", "", "{exec: {}}", r#""startupProbe":{"exec":{}}"#),
    ("certManager.extraDnsNames", ISSUED, "[kv.example]", r#""kv.example""#),
    ("certManager.extraIpAddresses", ISSUED, "[10.0.0.1]", r#"["127.0.0.1","10.0.0.1"]"#),
    ("service.clusterIP", "", "10.0.0.1", r#""clusterIP":"10.0.0.1""#),
    ("service.externalIPs", EXPOSED, "[10.0.0.1]", r#""externalIPs":["10.0.0.1"]"#),
    ("service.externalTrafficPolicy", BALANCER, "Local", r#""externalTrafficPolicy":"Local""#),
    ("service.loadBalancerClass", BALANCER, "c", r#""loadBalancerClass":"c""#),
    ("service.loadBalancerIP", BALANCER, "10.0.0.1", r#""loadBalancerIP":"10.0.0.1""#),
    ("service.sessionAffinity", "", "ClientIP", r#""sessionAffinity":"ClientIP""#),
    ("service.sessionAffinityConfig", "", "{clientIP: {}}", r#""sessionAffinityConfig":{"clientIP":{}}"#),
    ("service.trafficDistribution", "", "PreferSameZone", r#""trafficDistribution":"PreferSameZone""#),
    ("service.ipFamilyPolicy", "", "PreferDualStack", r#""spec":{"ipFamilyPolicy":"PreferDualStack""#),
    ("service.ipFamilyPolicy", "", "PreferDualStack", r#""clusterIP":"None","ipFamilyPolicy":"PreferDualStack""#),
    ("minReadySeconds", "", "7", r#""minReadySeconds":7"#),
    ("sharedConfigMap", "", "false", r#""configMapRef":{"name":"a-setstone-"#),
    ("automountServiceAccountToken", "", "false", r#""automountServiceAccountToken":false"#),
    ("metrics.podMonitor.enabled", "", "true", r#""podMetricsEndpoints":[{"path":"/metrics","port":"admin""#),
    ("metrics.podMonitor.namespace", POD_MONITOR, "other", r#""namespace":"other""#),
    ("metrics.podMonitor.interval", POD_MONITOR, "7s", r#""interval":"7s""#),
    ("metrics.podMonitor.scrapeTimeout", POD_MONITOR, "7s", r#""scrapeTimeout":"7s""#),
    ("metrics.podMonitor.job", POD_MONITOR, "j", r#""replacement":"j""#),
    ("metrics.podMonitor.additionalLabels", POD_MONITOR, "{k: v}", r#""k":"v""#),
    ("metrics.podMonitor.relabelings", POD_MONITOR, "[{action: drop}]", r#"{"action":"drop"}"#),
    ("metrics.podMonitor.metricRelabelings", POD_MONITOR, "[{action: drop}]", "metricRelabelings"),
    ("clusterDomain", "", "example.org", "a-setstone.default.svc.example.org:2379"),
    ("commonLabels", "", "{k: v}", r#""k":"v""#),
    ("commonAnnotations", "", "{k: v}", r#""annotations":{"k":"v"}"#),
    ("image.registry", "", "r.example", r#""image":"r.example/setstone:dev""#),
    ("image.repository", "", "mine", r#""image":"docker.io/mine:dev""#),
    ("image.tag", "", "next", r#""image":"docker.io/setstone:next""#),
    ("image.digest", "", "'sha256:1'", r#""image":"docker.io/setstone@sha256:1""#),
    ("image.pullPolicy", "", "Never", r#""imagePullPolicy":"Never""#),
    ("image.pullSecrets", "", "[a]", r#""imagePullSecrets":[{"name":"a"}]"#),
    ("replicaCount", "", "5", r#""replicas":5"#),
    ("initialReplicaCount", "", "2", r#""SETSTONE_EXPECTED":"2""#),
    ("podManagementPolicy", "", "Parallel", r#""podManagementPolicy":"Parallel""#),
    ("updateStrategy", "", "{type: OnDelete}", r#""updateStrategy":{"type":"OnDelete"}"#),
    ("terminationGracePeriodSeconds", "", "65", r#""SETSTONE_GRACE_PERIOD":"60s""#),
    ("logLevel", "", "debug", r#""SETSTONE_LOG":"debug""#),
    ("logFormat", "", "json", r#""SETSTONE_LOG_FORMAT":"json""#),
    ("levelDelay", "", "1h", r#""SETSTONE_LEVEL_DELAY":"1h""#),
    ("autoCompactionMode", "autoCompactionRetention: 5", "revision", r#""SETSTONE_AUTO_COMPACTION_MODE":"revision""#),
    ("autoCompactionRetention", "", "1000000", r#""SETSTONE_AUTO_COMPACTION_RETENTION":"1000000""#),
    ("preferredLeaderZones", "", "[a, b]", r#""SETSTONE_PREFERRED_LEADER_ZONES":"a,b""#),
    ("compactNearQuota", "", "false", r#""SETSTONE_COMPACT_NEAR_QUOTA":"false""#),
    ("exposeWithoutLogin", "", "true", r#"{"ports":[{"port":"client"},{"port":"admin"}]}"#),
    ("auth.peer.networkProtected", "", "true", "SETSTONE_PEER_NETWORK_PROTECTED"),
    ("auditLog.to", "", "stdout", r#""SETSTONE_AUDIT_LOG":"stdout""#),
    ("auditLog.prefixes", "auditLog: {to: stdout}", "[/a/, /b/]", r#""SETSTONE_AUDIT_PREFIXES":"/a/,/b/""#),
    ("listenAddress", "", "'[::]'", r#""SETSTONE_LISTEN_CLIENT":"[::]:2379""#),
    ("extraEnvVars", "", "[{name: A, value: b}]", r#"{"name":"A","value":"b"}"#),
    ("extraEnvVarsCM", "", "c", r#""configMapRef":{"name":"c"}"#),
    ("extraEnvVarsSecret", "", "s", r#""secretRef":{"name":"s"}"#),
    ("auth.rbac.create", "auth: {rbac: {create: false, rootPassword: p}, peer: {networkProtected: true}}", "true", "SETSTONE_ROOT_PASSWORD_FILE"),
    ("auth.rbac.existingSecret", CLOSED, "mine", r#""path":"root-password"}],"secretName":"mine""#),
    ("auth.rbac.existingSecret", CLOSED, "mine", "SETSTONE_ROOT_PASSWORD_FILE"),
    ("auth.rbac.existingSecretPasswordKey", USERS, "k", r#"{"key":"k","path":"root-password"}"#),
    ("auth.rbac.rootPassword", CLOSED, "secret", r#"{"etcd-root-password":"secret"}"#),
    ("auth.rbac.rootPassword", CLOSED, "secret", "SETSTONE_ROOT_PASSWORD_FILE"),
    ("auth.roles", USERS, "{pay: [{key: k, access: read}]}", "access: read"),
    ("auth.users", USERS, "{pay: {existingSecret: s}}", r#""items":[{"key":"password","path":"0"}],"name":"s""#),
    ("auth.prune", "limits: [{prefix: p, keys: 1}]", "true", r#""--prune","--yes""#),
    ("limits", "", "[{prefix: p, keys: 1000000}]", "keys: 1000000"),
    ("auth.client.secureTransport", "", "true", r#""SETSTONE_CERT_FILE":"/tls/client/tls.crt""#),
    ("auth.client.existingSecret", CLIENT_TLS, "mine", r#""secretName":"mine""#),
    ("auth.client.certFilename", CLIENT_TLS, "c", r#""SETSTONE_CERT_FILE":"/tls/client/c""#),
    ("auth.client.certKeyFilename", CLIENT_TLS, "k", r#""SETSTONE_KEY_FILE":"/tls/client/k""#),
    ("auth.client.caFilename", CLIENT_TLS, "a", r#""SETSTONE_CACERT":"/tls/client/a""#),
    ("auth.client.enableAuthentication", CLIENT_TLS, "true", r#""SETSTONE_CLIENT_CERT_AUTH":"true""#),
    ("auth.peer.secureTransport", "", "true", r#""SETSTONE_PEER_CERT_FILE":"/tls/peer/tls.crt""#),
    ("auth.peer.existingSecret", PEER_TLS, "mine", r#""secretName":"mine""#),
    ("auth.peer.certFilename", PEER_TLS, "c", r#""SETSTONE_PEER_CERT_FILE":"/tls/peer/c""#),
    ("auth.peer.certKeyFilename", PEER_TLS, "k", r#""SETSTONE_PEER_KEY_FILE":"/tls/peer/k""#),
    ("auth.peer.caFilename", PEER_TLS, "a", r#""SETSTONE_PEER_TRUSTED_CA_FILE":"/tls/peer/a""#),
    ("seed", "", "/s", r#""SETSTONE_SEED":"/s""#),
    ("seedMayBeEmpty", "seed: /s", "true", r#""SETSTONE_SEED_MAY_BE_EMPTY":"true""#),
    ("seedAt", "seed: /s", "'2026-01-31T09:30:00Z'", r#""SETSTONE_SEED_AT":"2026-01-31T09:30:00Z""#),
    ("seedAt", "extraEnvVarsSecret: s", "1000000002", r#""SETSTONE_SEED_AT":"1000000002""#),
    ("seedCluster", "seed: /s", "'0123456789012345'", r#""SETSTONE_SEED_CLUSTER":"0123456789012345""#),
    ("seedRevision", "extraEnvVars: [{name: SETSTONE_SEED, value: /s}]", "jump", r#""SETSTONE_SEED_REVISION":"jump""#),
    ("seedKeySecret", "seed: /s", "k", r#""SETSTONE_SEED_KEY_FILE":"/keys/seed/keys.txt""#),
    ("standby.source", "", "east:2379", r#"{"name":"SETSTONE_FROM","value":"east:2379"}"#),
    ("standby.caSecret", STANDBY, "s", r#""value":"/tls/source-ca/ca.crt""#),
    ("standby.certSecret", STANDBY, "s", r#""value":"/tls/source-cert/tls.key""#),
    ("standby.userSecret", STANDBY, "s", r#"{"key":"username","name":"s"}"#),
    ("backup.to", "", "/b", r#""SETSTONE_BACKUP_TO":"/b""#),
    ("backup.keySecret", "backup: {to: /b}", "k", r#""optional":true,"secretName":"k""#),
    ("backup.compression", "backup: {to: /b}", "zstd", r#""SETSTONE_BACKUP_COMPRESSION":"zstd""#),
    ("backup.every", "backup: {to: /b}", "1h", r#""SETSTONE_BACKUP_EVERY":"1h""#),
    ("backup.keep", "extraEnvVarsSecret: s", "3", r#""SETSTONE_BACKUP_KEEP":"3""#),
    ("backup.changes", "backup: {to: /b}", "true", r#""SETSTONE_BACKUP_CHANGES":"true""#),
    ("backup.keepFor", "backup: {to: /b}", "7d", r#""SETSTONE_BACKUP_KEEP_FOR":"7d""#),
    ("backup.keepDaily", "backup: {to: /b}", "7", r#""SETSTONE_BACKUP_KEEP_DAILY":"7""#),
    ("backup.keepWeekly", "backup: {to: /b}", "7", r#""SETSTONE_BACKUP_KEEP_WEEKLY":"7""#),
    ("backup.keepMonthly", "backup: {to: /b}", "7", r#""SETSTONE_BACKUP_KEEP_MONTHLY":"7""#),
    ("backup.check.schedule", "backup: {to: /b}", "'@daily'", r#""schedule":"@daily""#),
    ("backup.check.maxAge", "backup: {to: /b, check: {schedule: '@daily'}}", "1m", "--max-age=1m"),
    ("certManager.enabled", CLIENT_TLS, "true", r#""kind":"Certificate""#),
    ("certManager.clientIssuerRef", ISSUED, "{name: corp}", r#""issuerRef":{"name":"corp"}"#),
    ("certManager.peerIssuerRef", ISSUED, "{name: corp}", r#""issuerRef":{"name":"corp"}"#),
    ("certManager.duration", ISSUED, "999h", r#""duration":"999h""#),
    ("certManager.renewBefore", ISSUED, "9h", r#""renewBefore":"9h""#),
    ("resources", "", "{limits: {memory: 1Gi}}", r#""limits":{"memory":"1Gi"}"#),
    ("podLabels", "", "{k: v}", r#""k":"v""#),
    ("podAnnotations", "", "{k: v}", r#""k":"v""#),
    ("priorityClassName", "", "high", r#""priorityClassName":"high""#),
    ("schedulerName", "", "s", r#""schedulerName":"s""#),
    ("nodeSelector", "", "{k: v}", r#""nodeSelector":{"k":"v"}"#),
    ("tolerations", "", "[{key: k}]", r#""tolerations":[{"key":"k"}]"#),
    ("podAntiAffinityPreset", "", "hard", "requiredDuringSchedulingIgnoredDuringExecution"),
    ("affinity", "", "{nodeAffinity: {}}", r#""affinity":{"nodeAffinity":{},"podAntiAffinity":"#),
    ("topologySpreadConstraints", "", "[]", "!topologySpreadConstraints"),
    ("podSecurityContext", "", "{enabled: true, fsGroup: 7}", r#""securityContext":{"fsGroup":7,"#),
    ("podSecurityContext.enabled", "", "false", "!runAsUser"),
    ("podSecurityContext.enabled", USERS, "false", r#""defaultMode":292"#),
    ("containerSecurityContext", "", "{enabled: true, runAsUser: 7}", r#"["ALL"]},"readOnlyRootFilesystem":true,"runAsUser":7}"#),
    ("containerSecurityContext.enabled", "", "false", "!readOnlyRootFilesystem"),
    ("extraVolumes", "", "[{name: v}]", r#"{"name":"v"}"#),
    ("extraVolumeMounts", "", "[{name: v, mountPath: /v}]", r#""mountPath":"/v""#),
    ("initContainers", "", "[{name: i}]", r#""initContainers":[{"name":"i"}]"#),
    ("sidecars", "", "[{name: s}]", r#"{"name":"s"}"#),
    ("persistence.enabled", "", "false", "!volumeClaimTemplates"),
    ("persistence.storageClass", "", "fast", r#""storageClassName":"fast""#),
    ("persistence.accessModes", "", "[ReadWriteOncePod]", r#""accessModes":["ReadWriteOncePod"]"#),
    ("persistence.size", "", "1Ti", r#""storage":"1Ti""#),
    ("persistence.medium", "persistence: {enabled: false}", "Memory", r#""medium":"Memory""#),
    ("persistence.annotations", "", "{k: v}", r#""annotations":{"k":"v"}"#),
    ("persistence.labels", "", "{k: v}", r#""labels":{"k":"v"}"#),
    ("persistence.selector", "", "{matchLabels: {k: v}}", r#""selector":{"matchLabels":{"k":"v"}}"#),
    ("persistentVolumeClaimRetentionPolicy.whenScaled", "", "Delete", r#""whenScaled":"Delete""#),
    ("persistentVolumeClaimRetentionPolicy.whenDeleted", "", "Delete", r#""whenDeleted":"Delete""#),
    ("service.type", EXPOSED, "NodePort", r#""type":"NodePort""#),
    ("service.ports.client", "", "12379", r#""port":12379"#),
    ("service.nodePorts.client", BALANCER, "30079", r#""nodePort":30079"#),
    ("service.loadBalancerSourceRanges", BALANCER, "[10.0.0.0/8]", r#""loadBalancerSourceRanges":["10.0.0.0/8"]"#),
    ("service.annotations", "", "{k: v}", r#""annotations":{"k":"v"}"#),
    ("service.headless.annotations", "", "{k: v}", r#""annotations":{"k":"v"}"#),
    ("serviceAccount.create", "", "false", r#""serviceAccountName":"default""#),
    ("serviceAccount.name", "", "mine", r#""serviceAccountName":"mine""#),
    ("serviceAccount.annotations", "", "{k: v}", r#""annotations":{"k":"v"}"#),
    ("rbac.create", "", "false", "!RoleBinding"),
    ("pdb.create", "", "false", "!PodDisruptionBudget"),
    ("pdb.maxUnavailable", "", "0", r#""maxUnavailable":0"#),
    ("pdb.minAvailable", "", "0", r#""minAvailable":0"#),
    ("networkPolicy.enabled", "", "false", "!NetworkPolicy"),
    ("networkPolicy.allowExternal", "", "false", r#""a-setstone-client":"true""#),
    ("networkPolicy.allowExternalEgress", "", "true", r#""egress":[{}]"#),
    ("networkPolicy.kubeAPIServerPorts", EGRESS, "[7443]", r#"{"ports":[{"port":7443}]}"#),
    ("networkPolicy.kubeAPIServerCIDRs", EGRESS, "[10.0.0.1/32]", r#""to":[{"ipBlock":{"cidr":"10.0.0.1/32"}}]"#),
    ("networkPolicy.extraEgress", EGRESS, "[{ports: [{port: 1}]}]", r#"{"ports":[{"port":1}]}"#),
    ("networkPolicy.extraIngress", "", "[{ports: [{port: 1}]}]", r#"{"ports":[{"port":1}]}"#),
    ("metrics.serviceMonitor.enabled", "", "true", r#""kind":"ServiceMonitor""#),
    ("metrics.serviceMonitor.namespace", MONITOR, "other", r#""namespace":"other""#),
    ("metrics.serviceMonitor.interval", MONITOR, "7s", r#""interval":"7s""#),
    ("metrics.serviceMonitor.scrapeTimeout", MONITOR, "7s", r#""scrapeTimeout":"7s""#),
    ("metrics.serviceMonitor.job", MONITOR, "j", r#""replacement":"j""#),
    ("metrics.serviceMonitor.additionalLabels", MONITOR, "{k: v}", r#""k":"v""#),
    ("metrics.serviceMonitor.relabelings", MONITOR, "[{action: drop}]", r#""targetLabel":"job"},{"action":"drop"}"#),
    ("metrics.serviceMonitor.metricRelabelings", MONITOR, "[{action: drop}]", r#""metricRelabelings":[{"action":"drop"}]"#),
    ("metrics.prometheusRule.enabled", "", "true", r#""kind":"PrometheusRule""#),
    ("metrics.prometheusRule.manualUrl", RULE, "'https://git.example/s/'", r#""runbook_url":"https://git.example/s/docs/"#),
    ("metrics.prometheusRule.namespace", RULE, "other", r#""namespace":"other""#),
    ("metrics.prometheusRule.additionalLabels", RULE, "{k: v}", r#""k":"v""#),
    ("metrics.prometheusRule.rules", RULE, "[{alert: Mine}]", r#""rules":[{"alert":"Mine"}]"#),
    ("metrics.dashboards.enabled", "", "true", "a-setstone-dashboard"),
    ("metrics.dashboards.namespace", DASHBOARDS, "other", r#""namespace":"other""#),
    ("metrics.dashboards.labels", DASHBOARDS, "{k: v}", r#""k":"v""#),
    ("metrics.dashboards.annotations", DASHBOARDS, "{k: v}", r#""annotations":{"k":"v"}"#),
];

/// Values that replace other values, and the beginnings of the paths that then fail.
const EXCLUSIONS: &[(&str, &[&str])] = &[
    ("auth: {rbac: {existingSecret: s}, peer: {networkProtected: true}}", &["auth.rbac.rootPassword"]),
    ("auth: {client: {secureTransport: true, caFilename: ''}}", &["auth.client.enableAuthentication"]),
    (ISSUED, &["auth.client.c", "auth.peer.c"]),
    ("affinity: {nodeAffinity: {}}", &["podAntiAffinityPreset", "nodeAffinityPreset.type"]),
    ("pdb: {minAvailable: 2}", &["pdb.maxUnavailable"]),
];

/// Path of a switch, its value for off, and the values of its feature.
const SWITCHES: &[(&str, &str, &str)] = &[
    (
        "auth.rbac.create",
        "false",
        "auth: {rbac: {rootPassword: p, existingSecretPasswordKey: k}, users: {u: {}}}",
    ),
    (
        "auth.client.secureTransport",
        "false",
        "auth: {client: {existingSecret: s, enableAuthentication: true}}",
    ),
    ("auth.peer.secureTransport", "false", "certManager: {enabled: true, peerIssuerRef: {name: corp}}"),
    ("certManager.enabled", "false", "certManager: {duration: 999h, extraDnsNames: [kv]}"),
    ("backup.to", "''", "backup: {check: {schedule: '@daily'}, changes: true, keep: 3, keySecret: k}"),
    ("standby.source", "''", "standby: {userSecret: s}"),
    ("nodeAffinityPreset.type", "''", NODES),
    ("podSecurityContext.enabled", "false", "podSecurityContext: {fsGroup: 7}"),
    ("containerSecurityContext.enabled", "false", "containerSecurityContext: {runAsUser: 7}"),
    ("persistence.enabled", "false", "persistence: {storageClass: fast, labels: {k: v}}"),
    ("service.type", "ClusterIP", "service: {nodePorts: {client: 30079}, loadBalancerIP: 10.0.0.1}"),
    ("serviceAccount.create", "false", "serviceAccount: {annotations: {k: v}}"),
    ("pdb.create", "false", "pdb: {minAvailable: 2}"),
    ("networkPolicy.enabled", "false", "networkPolicy: {allowExternal: false}"),
    ("metrics.serviceMonitor.enabled", "false", "metrics: {serviceMonitor: {job: j}}"),
    ("metrics.enabled", "false", "metrics: {podMonitor: {enabled: true}, dashboards: {enabled: true}}"),
];

pub(super) fn yaml(text: &str) -> Value {
    if text.is_empty() { json!({}) } else { serde_saphyr::from_str(text).unwrap() }
}

/// Returns `values` with `value` at `path`. What `values` has in an object there stays, if `value` is one.
fn with(values: &str, path: &str, value: &str) -> Value {
    let mut values = yaml(values);
    let place = path.split('.').fold(&mut values, |place, name| &mut place[name]);
    match (place, yaml(value)) {
        (Value::Object(old), Value::Object(mut new)) => {
            new.append(old);
            *old = new;
        }
        (place, value) => *place = value,
    }
    values
}

/// A chart that contains ours, as a platform team's does. It can play the cluster, and shows the notes.
pub(super) struct Parent(pub(super) tempfile::TempDir);

impl Parent {
    /// `installed` holds the objects that the chart finds in the namespace `default`.
    pub(super) fn new(installed: &Objects) -> Self {
        Self::of(&root().join("k8s/chart"), installed)
    }

    /// Like [`Self::new`], for another copy of our chart.
    pub(super) fn of(chart: &Path, installed: &Objects) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        std::fs::create_dir(path("charts")).unwrap();
        std::fs::create_dir(path("templates")).unwrap();
        std::os::unix::fs::symlink(chart, path("charts/setstone")).unwrap();
        let chart = "{apiVersion: v2, name: parent, version: 1.0.0,
            dependencies: [{name: setstone, version: '*', condition: setstone.enabled}]}";
        std::fs::write(path("Chart.yaml"), chart).unwrap();
        let mut cluster = json!({});
        for ((kind, name), object) in installed {
            let of_kind = &mut cluster[kind]["default"];
            of_kind[name] = object.clone();
            // A lookup without a name returns a list, over which the templates only range.
            of_kind[""]["items"][name] = object.clone();
        }
        // A parent's definition replaces that of the chart in it.
        let lookup = r#"{{ define "setstone.lookup" }}
            {{- fromJson CLUSTER | dig (index . 1) (index . 2) (index . 3) dict | toJson }}{{ end }}"#
            .replace("CLUSTER", &json!(cluster.to_string()).to_string());
        std::fs::write(path("templates/_cluster.tpl"), lookup).unwrap();
        let notes = r#"{kind: ConfigMap, apiVersion: v1, metadata: {name: notes}, data: {notes: {{ with .Subcharts.setstone }}
            {{- include "parent/charts/setstone/templates/NOTES.txt" . | toJson }}{{ else }}none{{ end }} } }"#;
        std::fs::write(path("templates/notes.yaml"), notes).unwrap();
        Self(directory)
    }

    pub(super) fn render(&self, values: &Value) -> Result<String, String> {
        let values = json!({ "setstone": values, "global": values.get("global").unwrap_or(&json!({})) });
        render(self.0.path(), &values).map(|objects| objects.values().map(sorted).collect())
    }
}

fn render(chart: &Path, values: &Value) -> Result<Objects, String> {
    render_chart(chart, "a", &values.to_string())
}

/// Returns JSON with the fields in the order of their names.
fn sorted(value: &Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    value.to_string()
}

/// Collects the paths of the values below `schema`, and those of the objects that accept unknown fields.
fn paths(schema: &Value, whole: &Value, at: &str, found: &mut BTreeSet<String>, open: &mut BTreeSet<String>) {
    let schema = schema["$ref"].as_str().map_or(schema, |target| whole.pointer(&target[1..]).unwrap());
    let Some(fields) = schema["properties"].as_object() else {
        found.insert(at.to_owned());
        return;
    };
    if schema["additionalProperties"] != false {
        open.insert(at.to_owned());
    }
    for (name, field) in fields {
        paths(field, whole, format!("{at}.{name}").trim_start_matches('.'), found, open);
    }
}

#[test]
fn every_value_of_the_schema_has_a_test() {
    let schema = std::fs::read(root().join("k8s/chart/values.schema.json")).unwrap();
    let schema: Value = serde_json::from_slice(&schema).unwrap();
    let (mut found, mut open) = (BTreeSet::new(), BTreeSet::new());
    paths(&schema, &schema, "", &mut found, &mut open);
    found.append(&mut open);
    let tested = EFFECTS.iter().map(|(path, ..)| *path);
    // `declared` has the first, `SWITCHES` the second, and `values_for_a_parent_chart_fail_without_one` the others.
    let tested = tested.chain([
        "acceptedProblems",
        "metrics.enabled",
        "enabled",
        "global",
        "global.compatibility",
        "global.compatibility.openshift",
    ]);
    assert_eq!(found, tested.map(str::to_owned).collect());
}

#[test]
#[ignore = "slow: needs helm"]
fn every_value_takes_effect_or_fails_by_name() {
    let chart = Parent::new(&Objects::new());
    let mut without = BTreeMap::new();
    for (path, needs, value, part) in EFFECTS {
        let (is_added, part) = part.strip_prefix('!').map_or((true, *part), |part| (false, part));
        let before = without.entry(needs).or_insert_with(|| chart.render(&yaml(needs)));
        assert!(!before.as_ref().is_ok_and(|all| all.contains(part) == is_added), "{path} changes nothing");
        let all = chart.render(&with(needs, path, value)).unwrap_or_else(|error| panic!("{path}: {error}"));
        assert_eq!(all.contains(part), is_added, "{path}: {part} in {all}");
        if !needs.is_empty() {
            match chart.render(&with("", path, value)) {
                Ok(alone) => assert_ne!(Ok(alone), without[&""], "{path} is ignored"),
                Err(error) => assert!(error.contains(&format!("\n{path} ")), "{path}: {error}"),
            }
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_value_that_another_one_excludes_fails_by_name() {
    for (others, beginnings) in EXCLUSIONS {
        let chart = root().join("k8s/chart");
        render(&chart, &yaml(others)).unwrap();
        for beginning in *beginnings {
            let rows =
                EFFECTS.iter().filter(|row| row.0.starts_with(beginning) && !row.0.ends_with(".enabled"));
            let rows: Vec<_> = rows.collect();
            assert!(!rows.is_empty(), "{beginning}");
            for (path, _, value, _) in rows {
                let error = render(&chart, &with(others, path, value)).map(|_| (others, path)).unwrap_err();
                assert!(error.contains(&format!("\n{path} has no effect")), "{path}: {error}");
            }
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_feature_that_is_switched_off_ignores_its_values() {
    let chart = root().join("k8s/chart");
    for (switch, off, values) in SWITCHES {
        let alone = render(&chart, &with("", switch, off)).unwrap();
        assert_eq!(render(&chart, &with(values, switch, off)), Ok(alone), "{switch}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn values_for_a_parent_chart_fail_without_one() {
    let parent = Parent::new(&Objects::new());
    for (path, value) in [
        ("enabled", "false"),
        ("global.database", "d"),
        ("global.compatibility.other", "true"),
        ("global.compatibility.openshift.other", "true"),
    ] {
        let values = with("", path, value);
        let error = render(&root().join("k8s/chart"), &values).map(|_| path).unwrap_err();
        assert!(error.contains(&format!("\n{path} has no effect")), "{error}");
        assert_eq!(parent.render(&values).unwrap().contains("StatefulSet"), path != "enabled");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn an_upgrade_fails_if_it_asks_for_what_a_stateful_set_cannot_change() {
    let installed = |values: &Value| {
        let objects = render(&root().join("k8s/chart"), values).unwrap();
        Parent::new(&objects)
    };
    let plain = installed(&json!({}));
    let is_fixed = |path: &str| path == "podManagementPolicy" || path.starts_with("persistence.");
    for (path, _, value, part) in EFFECTS.iter().filter(|row| is_fixed(row.0) && row.1.is_empty()) {
        let values = with("", path, value);
        if *path == "persistence.size" {
            assert!(plain.render(&values).unwrap().contains("new volumes keep 8Gi"));
            continue;
        }
        let error = plain.render(&values).unwrap_err();
        assert!(error.contains(&format!("\n{path} ")), "{error}");
        let changed = installed(&values);
        changed.render(&values).unwrap();
        // Without the value, an upgrade keeps what was installed. But it does not let a store without volumes pass
        // for one that has them.
        match changed.render(&json!({})) {
            Ok(all) => assert!(all.contains(part), "{path}: {all}"),
            Err(error) => assert_eq!(*path, "persistence.enabled", "{error}"),
        }
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn openshift_assigns_the_user() {
    let flags = ["--api-versions", "security.openshift.io/v1"];
    let objects = render_with(&root().join("k8s/chart"), "setstone", "", &flags).unwrap();
    let set = objects[&("StatefulSet".to_owned(), "setstone".to_owned())].to_string();
    assert!(set.contains("runAsNonRoot") && !set.contains("65532"), "{set}");
}

#[test]
#[ignore = "slow: needs helm"]
fn a_mesh_is_told_which_ports_have_tls() {
    for (port, secured, plain) in
        [("client", "setstone", "setstone-peers"), ("peer", "setstone-peers", "setstone")]
    {
        let values = format!("auth: {{{port}: {{secureTransport: true}}}}");
        let objects = render_chart(&root().join("k8s/chart"), "setstone", &values).unwrap();
        let port_of = |name: &str| &objects[&("Service".to_owned(), name.to_owned())]["spec"]["ports"][0];
        assert_eq!(
            (&port_of(secured)["appProtocol"], &port_of(plain)["appProtocol"]),
            (&json!("tls"), &Value::Null)
        );
        let overlay = documents(&root().join(format!("k8s/overlays/tls/{port}-service.yaml")));
        let patch = overlay.iter().find(|patch| patch["metadata"]["name"] == secured).unwrap();
        assert_eq!(patch["spec"]["ports"], json!([{"port": port_of(secured)["port"], "appProtocol": "tls"}]));
    }
}
