//! Checks of Helm's chart: it renders what the base holds, and objects that Kubernetes knows for every kind of value.
//!
//! `HELM` names the program, or it is in the path.

use std::collections::BTreeMap;
use std::path::Path;

use harness::command::{run_with_input, succeeds, tool};
use serde_json::{Value, json};

use super::kinds::{documents, documents_of, kind, lost, through_its_type};
use super::{objects, root, words_of_help};

/// Objects by kind and name.
pub(super) type Objects = BTreeMap<(String, String), Value>;

/// Returns the objects, or what Helm says against the values.
pub(super) fn render(release: &str, values: &str) -> Result<Objects, String> {
    render_chart(&root().join("k8s/chart"), release, values)
}

/// Like [`render`], for any chart.
pub(super) fn render_chart(chart: &Path, release: &str, values: &str) -> Result<Objects, String> {
    render_with(chart, release, values, &[])
}

/// Like [`render_chart`], with further flags of Helm.
pub(super) fn render_with(
    chart: &Path,
    release: &str,
    values: &str,
    flags: &[&str],
) -> Result<Objects, String> {
    // Without a cluster, Helm assumes a version of its own, which is old if it was built with `go install`.
    let mut helm = tool("HELM", "helm", &["template", release, "--kube-version", "1.34.0", "--values", "-"]);
    let output = run_with_input(helm.args(flags).arg(chart), values);
    if !output.status.success() {
        return Err(String::from_utf8(output.stderr).unwrap());
    }
    let text = String::from_utf8(output.stdout).unwrap();
    let objects = documents_of(text.trim_start_matches("---\n"), "the chart").into_iter().map(|object| {
        let name = object["metadata"]["name"].as_str().unwrap().to_owned();
        ((kind(&object).to_owned(), name), object)
    });
    Ok(objects.collect())
}

/// Removes what only a chart has: labels and the namespace of the release, and notes for the next upgrade.
pub(super) fn without_release(value: &mut Value) {
    const OF_RELEASES: [&str; 7] = [
        "app.kubernetes.io/instance",
        "app.kubernetes.io/managed-by",
        "app.kubernetes.io/version",
        "app.kubernetes.io/component",
        "helm.sh/chart",
        "checksum/config",
        "setstone/confined",
    ];
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !OF_RELEASES.contains(&name.as_str()) && name != "namespace");
            fields.values_mut().for_each(without_release);
            fields.retain(|name, value| name == "emptyDir" || name == "podSelector" || *value != json!({}));
        }
        Value::Array(items) => items.iter_mut().for_each(without_release),
        _ => {}
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_chart_holds_what_the_base_holds() {
    // Only the chart can lower its memory request to a user's limit, so the base keeps the released one.
    let values = "{initialReplicaCount: 3, resources: {requests: {memory: 64Mi}}, auth: {peer: {networkProtected: true}}}";
    let mut rendered = render("setstone", values).unwrap();
    rendered.values_mut().for_each(without_release);
    let [kustomization] = &documents(&root().join("k8s/base/kustomization.yaml"))[..] else { panic!() };
    let labels = &kustomization["labels"][0]["pairs"];
    let mut base = objects("k8s/base");
    for object in base.values_mut() {
        object["metadata"]["labels"] = labels.clone();
    }
    assert_eq!(rendered.keys().collect::<Vec<_>>(), base.keys().collect::<Vec<_>>());
    for (name, object) in base {
        assert_eq!(rendered[&name], object, "{name:?}: left the chart, right the base");
    }
}

/// A standby with all its Secrets.
const STANDBY: &str = "{standby: {source: 'east:2379', caSecret: ca, certSecret: cert, userSecret: user},
    auth: {rbac: {rootPassword: p}, client: {secureTransport: true}, peer: {networkProtected: true}},
    networkPolicy: {allowExternal: false}}";

/// Sets of values, each with a part of its result.
const VALUES: &[(&str, &str)] = &[
    ("replicaCount: 0", r#""replicas":0"#),
    (STANDBY, r#""args":["standby","follow"]"#),
    ("networkPolicy: {allowExternalEgress: false, kubeAPIServerCIDRs: ['fd00::/64']}", "fd00::/64"),
    (
        "{automountServiceAccountToken: false, metrics: {prometheusRule: {enabled: true}}}",
        "SetstoneLeaderWaits",
    ),
    (super::declared::TEAMS, r#""kind":"Job""#),
    ("standby: null", r#""replicas":3"#),
    (
        "{minReadySeconds: 5, service: {trafficDistribution: PreferClose, ipFamilyPolicy: SingleStack}}",
        "PreferClose",
    ),
    ("image: {tag: ''}", concat!("setstone:", env!("CARGO_PKG_VERSION"))),
    ("{logLevel: fatal, listenAddress: '::'}", r#""SETSTONE_LISTEN_CLIENT":"[::]:2379""#),
    ("logLevel: fatal", r#""SETSTONE_LOG":"error""#),
    (
        "commonLabels: {app.kubernetes.io/component: c, app.kubernetes.io/version: '7'}",
        r#"component":"peers""#,
    ),
    (
        "auth: {rbac: {existingSecret: '{{ .Release.Name }}-p', existingSecretPasswordKey: ''}, peer: {networkProtected: true}}",
        r#""secretName":"a-p""#,
    ),
    ("backup: {to: 's3://b/{{ .Release.Name }}', check: {schedule: '@daily'}}", r#""s3://b/a""#),
    ("{auth: {client: {secureTransport: true}}, certManager: {enabled: true, duration: 168h}}", "168h"),
    (
        "{nodeAffinityPreset: {type: soft, key: k, values: [v]}, podAntiAffinityPreset: hard, startupProbe: {enabled: true}}",
        r#""preference""#,
    ),
    (
        "exposeWithoutLogin: true\nservice: {type: LoadBalancer, loadBalancerIP: 10.0.0.1, loadBalancerClass: c, externalTrafficPolicy: Local, sessionAffinity: ClientIP}",
        r#""loadBalancerClass":"c""#,
    ),
    (
        "extraDeploy: ['{apiVersion: v1, kind: ConfigMap, metadata: {name: {{ .Release.Name }}-more}}']",
        "a-more",
    ),
    ("{replicaCount: 5, initialReplicaCount: 3}", r#""SETSTONE_EXPECTED":"3""#),
    (
        "{global: {imageRegistry: r.example, imagePullSecrets: [a]}, image: {digest: 'sha256:1', pullSecrets: [b]}}",
        r#""image":"r.example/setstone@sha256:1""#,
    ),
    (
        "{fullnameOverride: store, commonLabels: {team: '{{ .Release.Name }}'}, commonAnnotations: {a: b}}",
        r#""team":"a""#,
    ),
    (
        "{podManagementPolicy: Parallel, updateStrategy: {type: OnDelete}, podAntiAffinityPreset: hard}",
        r#""requiredDuringSchedulingIgnoredDuringExecution""#,
    ),
    (
        "{podAntiAffinityPreset: soft, topologySpreadConstraints: []}",
        r#""preferredDuringSchedulingIgnoredDuringExecution""#,
    ),
    (
        "affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: k, operator: Exists}]}]}}}",
        r#""nodeAffinity""#,
    ),
    (
        "topologySpreadConstraints: [{maxSkew: 2, topologyKey: rack, whenUnsatisfiable: DoNotSchedule}]",
        r#""topologyKey":"rack""#,
    ),
    (
        "{priorityClassName: high, schedulerName: s, nodeSelector: {disk: ssd}, tolerations: [{key: k, operator: Exists}]}",
        r#""priorityClassName":"high""#,
    ),
    (
        "{logLevel: debug, autoCompactionMode: revision, autoCompactionRetention: 1000, listenAddress: '[::]'}",
        r#""SETSTONE_LISTEN_CLIENT":"[::]:2379""#,
    ),
    (
        "{extraEnvVars: [{name: SETSTONE_MAX_VOTERS, value: '3'}], extraEnvVarsCM: c, extraEnvVarsSecret: s}",
        r#""secretRef":{"name":"s"}"#,
    ),
    (
        "{extraVolumes: [{name: v, emptyDir: {}}], extraVolumeMounts: [{name: v, mountPath: /v}], sidecars: [{name: s}], initContainers: [{name: i}]}",
        r#""mountPath":"/v""#,
    ),
    (
        "persistence: {storageClass: fast, size: 1Ti, accessModes: [ReadWriteOncePod], annotations: {a: b}, labels: {c: d}, selector: {matchLabels: {e: f}}}",
        r#""storageClassName":"fast""#,
    ),
    ("{persistence: {storageClass: '-'}, global: {defaultStorageClass: slow}}", r#""storageClassName":"""#),
    ("persistence: {enabled: false}", r#""SETSTONE_RESERVE_FILE":"false""#),
    (
        "persistence: {enabled: false, medium: Memory, size: 1Gi}",
        r#""emptyDir":{"medium":"Memory","sizeLimit":"1Gi"}"#,
    ),
    (
        "auth: {rbac: {rootPassword: p}, peer: {networkProtected: true}}\nservice: {type: LoadBalancer, ports: {client: 12379}, nodePorts: {client: 30079}, loadBalancerSourceRanges: [10.0.0.0/8]}",
        r#""nodePort":30079"#,
    ),
    (
        "{serviceAccount: {create: false, name: mine}, rbac: {create: false}, pdb: {create: false}, networkPolicy: {enabled: false}}",
        r#""serviceAccountName":"mine""#,
    ),
    (
        "{pdb: {minAvailable: 51%}, networkPolicy: {allowExternal: false, extraIngress: [{ports: [{port: 1}]}]}}",
        r#""a-setstone-client":"true""#,
    ),
    (
        "{auth: {rbac: {create: true, existingSecret: pw, existingSecretPasswordKey: p}, peer: {networkProtected: true}}}",
        r#""items":[{"key":"p","path":"root-password"}],"secretName":"pw""#,
    ),
    (
        "{auth: {rbac: {create: true, rootPassword: '007'}, peer: {networkProtected: true}}}",
        r#"{"etcd-root-password":"007"}"#,
    ),
    // As after `helm upgrade --reuse-values` from a chart without these.
    ("{auth: {rbac: null}, backup: null, seed: null}", r#""replicas":3"#),
    ("backup: {to: /b, keySecret: k, check: {schedule: '@daily'}}", r#""age+file:///b""#),
    ("backup: {to: 'file:///b', keySecret: k}", r#""age+file:///b""#),
    ("backup: {to: 's3://{{ .Release.Name }}', keySecret: k}", r#""age+s3://a""#),
    ("backup: {to: 'age+gs://b', keySecret: k}", r#""age+gs://b""#),
    ("{backup: {to: /b, compression: off}, seed: 'age+az://s', seedKeySecret: k}", r#"_TO":"/b""#),
    ("{seedMayBeEmpty: null, seedAt: null, seedCluster: null, seedRevision: null}", r#""replicas":3"#),
    // YAML has a type for a time without quotes.
    ("seed: /s\nseedAt: 2026-01-31T09:30:00Z", r#""SETSTONE_SEED_AT":"2026-01-31T09:30:00Z""#),
    (
        "{seed: 's3://b/first.db', backup: {to: 's3://b/f', every: 6h, keep: 7}, extraEnvVarsSecret: s}",
        r#""SETSTONE_BACKUP_KEEP":"7""#,
    ),
    (
        "{auth: {client: {secureTransport: true, existingSecret: c}, peer: {secureTransport: true, existingSecret: p}}}",
        r#""secretName":"p""#,
    ),
    (
        "{auth: {client: {secureTransport: true, enableAuthentication: true}, peer: {secureTransport: true}}, certManager: {enabled: true}}",
        r#""SETSTONE_TRUSTED_CA_FILE""#,
    ),
    (
        "{auth: {client: {secureTransport: true}}, certManager: {enabled: true, clientIssuerRef: {kind: ClusterIssuer, name: corp}}}",
        r#""name":"corp""#,
    ),
    (
        "metrics: {serviceMonitor: {enabled: true, interval: 15s, scrapeTimeout: 10s, job: j, additionalLabels: {release: p}}}",
        r#""replacement":"j""#,
    ),
    (
        "metrics: {prometheusRule: {enabled: true, rules: [{alert: Mine, expr: up == 0, labels: {}, annotations: {}}]}, dashboards: {enabled: true}}",
        r#""alert":"Mine""#,
    ),
];

#[test]
#[ignore = "slow: needs helm"]
fn kubernetes_knows_every_field_whatever_the_values() {
    for (values, part) in VALUES {
        let rendered = render("a", values);
        let rendered = rendered.unwrap_or_else(|error| panic!("{values}: {error}"));
        let mut wrong = Vec::new();
        for ((kind, name), object) in &rendered {
            let at = format!("{kind} {name}");
            match through_its_type(object) {
                Ok(written) => lost(object, &written, &at, &mut wrong),
                Err(error) => wrong.push(format!("{at}: {error}")),
            }
        }
        assert!(wrong.is_empty(), "{values}: {wrong:#?}");
        let all = rendered.values().map(Value::to_string).collect::<String>();
        assert!(all.contains(part), "{values}: {part} is not in {all}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn the_programs_settings_are_spelt_as_it_reads_them() {
    let words = words_of_help();
    let values = "{seed: /s, seedMayBeEmpty: true, seedAt: 7, seedCluster: a, seedRevision: jump, preferredLeaderZones: [a],
        backup: {to: /b, every: 1h, changes: true, keep: 2, keepFor: 7d, keySecret: k, compression: zstd}, seedKeySecret: s,
        logLevel: info, logFormat: json, levelDelay: 1h, autoCompactionMode: periodic, autoCompactionRetention: 5h,
        compactNearQuota: true, quota: 1Gi, auth: {rbac: {create: true, rootPassword: p}, client: {secureTransport: true, enableAuthentication: true}, peer: {secureTransport: true}}}";
    let rendered = render("a", values);
    let config = &rendered.unwrap()[&("ConfigMap".to_owned(), "a-setstone".to_owned())]["data"];
    for variable in config.as_object().unwrap().keys() {
        assert!(words.contains(variable), "{variable} is in no help");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn members_and_the_check_find_the_key_file_and_start_without_it() {
    let rendered = render("a", "backup: {to: /b, keySecret: k, check: {schedule: '@daily'}}").unwrap();
    let object = |kind: &str, name: &str| &rendered[&(kind.to_owned(), name.to_owned())];
    let file = object("ConfigMap", "a-setstone")["data"]["SETSTONE_BACKUP_KEY_FILE"].as_str().unwrap();
    let find = |list: &Value, field: &str, value: &Value| {
        list.as_array().unwrap().iter().find(|one| one[field] == *value).unwrap().clone()
    };
    let job = &object("CronJob", "a-setstone-check")["spec"]["jobTemplate"];
    for owner in [object("StatefulSet", "a-setstone"), job] {
        let pod = &owner["spec"]["template"]["spec"];
        let folder = json!(file.strip_suffix("/keys.txt"));
        let mount = find(&pod["containers"][0]["volumeMounts"], "mountPath", &folder);
        let volume = find(&pod["volumes"], "name", &mount["name"]);
        assert_eq!(volume["secret"], json!({"secretName": "k", "optional": true, "defaultMode": 0o440}));
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn backup_settings_need_a_folder() {
    const REST: &str = "every: 1h, changes: true, keep: 2, keepFor: 7d, compression: zstd, keySecret: k";
    let with =
        |to: &str, more: &str| render("a", &format!("backup: {{to: '{to}', {REST}}}\n{more}")).unwrap();
    let settings = |objects: &Objects| objects[&("ConfigMap".into(), "a-setstone".into())]["data"].clone();
    for to in ["", "{{ .Values.nameOverride }}"] {
        assert_eq!(with(to, ""), render("a", "").unwrap(), "{to}");
    }
    for source in [
        "extraEnvVarsCM: c",
        "extraEnvVarsSecret: s",
        "extraEnvVars: [{name: SETSTONE_BACKUP_TO, value: /b}]",
    ] {
        let kept = settings(&with("", source));
        assert_eq!(kept["SETSTONE_BACKUP_KEEP_FOR"], "7d", "{source}");
        assert_eq!(kept["SETSTONE_BACKUP_KEY_FILE"], "/keys/backup/keys.txt", "{source}");
    }
    assert_eq!(with("", "seed: /s"), render("a", "{seed: /s, seedKeySecret: k}").unwrap());
}

#[test]
#[ignore = "slow: needs helm"]
fn a_source_founds_a_standby_and_restarts_no_member() {
    let with_and_without = |kind: &str, is_shared: bool| {
        ["east:2379", ""].map(|source| {
            let values = format!("{{standby: {{source: '{source}'}}, sharedConfigMap: {is_shared}}}");
            render("a", &values).unwrap()[&(kind.to_owned(), "a-setstone".to_owned())].clone()
        })
    };
    let roles = with_and_without("ConfigMap", true).map(|map| map["data"]["SETSTONE_INITIAL_ROLE"].clone());
    assert_eq!(roles, [json!("standby"), Value::Null]);
    let [with, without] = with_and_without("StatefulSet", true);
    assert_eq!(with, without);
    let [with, without] = with_and_without("StatefulSet", false);
    assert_ne!(with, without, "a ConfigMap with a digest never changes its content");
}

#[test]
#[ignore = "slow: needs helm"]
fn the_pod_of_a_standby_finds_both_clusters_and_is_no_member() {
    let objects = render("a", STANDBY).unwrap();
    let pod = &objects[&("Deployment".to_owned(), "a-setstone-standby".to_owned())]["spec"]["template"];
    let labels = &pod["metadata"]["labels"];
    assert_eq!(labels["app.kubernetes.io/name"], "setstone-standby");
    assert_eq!(labels["a-setstone-client"], "true", "the network policy admits it");
    let help = succeeds(&mut harness::command::command(
        env!("CARGO_BIN_EXE_setstone"),
        &["standby", "follow", "--help"],
    ));
    let container = &pod["spec"]["containers"][0];
    let mut secrets = Vec::new();
    for variable in container["env"].as_array().unwrap() {
        assert!(help.split([' ', '=', ']', '\n']).any(|word| variable["name"] == word), "{variable}");
        let Some(file) = variable["value"].as_str().filter(|value| value.starts_with('/')) else { continue };
        let with = |list: &Value, field: &str, value: &Value| {
            list.as_array().unwrap().iter().find(|item| item[field] == *value).unwrap().clone()
        };
        let mount = with(&container["volumeMounts"], "mountPath", &json!(file.rsplit_once('/').unwrap().0));
        secrets.push(with(&pod["spec"]["volumes"], "name", &mount["name"])["secret"]["secretName"].clone());
    }
    assert_eq!(secrets, ["ca", "cert", "cert"]);
    assert_eq!(container["env"][0]["value"], "https://a-setstone.default.svc:2379");
}

#[test]
#[ignore = "slow: needs helm"]
fn two_releases_in_one_namespace_do_not_hear_each_other() {
    let values = "{podAntiAffinityPreset: hard, networkPolicy: {allowExternal: false}, metrics: {serviceMonitor: {enabled: true}}}";
    let (one, other) = (render("a", values).unwrap(), render("b", values).unwrap());
    let shared: Vec<_> = one.keys().filter(|name| other.contains_key(name)).collect();
    assert!(shared.is_empty(), "{shared:?}");
    let labels = |objects: &BTreeMap<(String, String), Value>, name: &str| {
        objects[&("StatefulSet".to_owned(), name.to_owned())]["spec"]["template"]["metadata"]["labels"]
            .clone()
    };
    let (own, foreign) = (labels(&one, "a-setstone"), labels(&other, "b-setstone"));
    let mut found = Vec::new();
    for object in one.values() {
        selectors(object, &mut found);
    }
    assert!(found.len() > 7, "{found:?}");
    let selects = |selector: &Value, labels: &Value| {
        selector.as_object().unwrap().iter().all(|(name, value)| labels.get(name) == Some(value))
    };
    for selector in found {
        assert!(!selects(&selector, &foreign), "{selector} selects pods of the other release");
        // The others select clients, or Services.
        let is_of_pods = selector.get("a-setstone-client").is_none()
            && selector.get("app.kubernetes.io/component").is_none();
        assert_eq!(selects(&selector, &own), is_of_pods, "{selector}");
    }
}

/// Finds the labels by which an object selects others.
fn selectors(value: &Value, found: &mut Vec<Value>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let is_plain = name == "selector" && value.get("matchLabels").is_none();
                if name == "matchLabels" || is_plain {
                    found.push(value.clone());
                } else {
                    selectors(value, found);
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| selectors(item, found)),
        _ => {}
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn wrong_values_are_refused_by_name() {
    for (values, named) in [
        ("replicas: 5", "replicas"),
        ("replicaCount: many", "replicaCount"),
        ("replicaCount: -1", "replicaCount"),
        ("persistence: {size: big}", "size"),
        ("auth: {client: {secureTransport: certainly}}", "secureTransport"),
        ("certManager: {duration: long}", "duration"),
        ("podManagementPolicy: Random", "podManagementPolicy"),
        ("backup: {every: often}", "every"),
        ("backup: {keepFor: long}", "keepFor"),
        ("seedAt: 0", "seedAt"),
        ("backup: {to: /b, compression: gzip}", "compression"),
        ("seedRevision: higher", "seedRevision"),
        ("logLevel: verbose", "logLevel"),
        ("listenAddress: localhost", "listenAddress"),
        ("livenessProbe: {successThreshold: 2}", "successThreshold"),
    ] {
        let rendered = render("a", values);
        let error = rendered.map(|_| values).unwrap_err();
        assert!(error.contains(named) && error.contains("schema"), "{values}: {error}");
    }
    for (values, named) in [
        ("auth: {rbac: {create: true}}", "auth.rbac.existingSecret"),
        ("backup: {to: 'age+s3://b'}", "backup.keySecret"),
        ("seed: 'age+s3://b'", "seedKeySecret"),
        ("backup: {to: /b, every: 59s}", "backup.every must be at least 1m"),
        ("podLabels: {app.kubernetes.io/name: etcd}", "podLabels cannot change"),
        ("nodeAffinityPreset: {type: hard}", "nodeAffinityPreset.key"),
        ("{autoCompactionMode: revision, autoCompactionRetention: 5h}", "autoCompactionRetention must"),
        ("quota: 2.6Gi", "persistence.size of 8244Mi"),
        ("certManager: {enabled: false, duration: 9h, renewBefore: 540m}", "renewBefore must be shorter"),
    ] {
        let error = render("a", values).map(|_| values).unwrap_err();
        assert!(error.contains(named), "{values}: {error}");
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn without_a_cluster_to_look_at_scaling_changes_only_the_number_of_pods() {
    for rbac in [true, false] {
        let [one, five] = [1, 5].map(|count| {
            let mut objects =
                render("a", &format!("{{replicaCount: {count}, rbac: {{create: {rbac}}}}}")).unwrap();
            objects.get_mut(&("StatefulSet".into(), "a-setstone".into())).unwrap()["spec"]["replicas"].take();
            objects
        });
        assert_eq!(one, five);
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn a_pause_that_would_delete_the_volumes_is_refused() {
    let with = |replicas: u32, policy: &str| {
        render("a", &format!("{{replicaCount: {replicas}, persistentVolumeClaimRetentionPolicy: {policy}}}"))
    };
    let error = with(0, "{whenScaled: Delete}").unwrap_err();
    assert!(error.contains("replicaCount 0 would delete all volumes") && error.contains("Retain"), "{error}");
    for (replicas, policy) in [(1, "{whenScaled: Delete}"), (0, "{whenDeleted: Delete}"), (0, "null")] {
        with(replicas, policy).unwrap();
    }
}

#[test]
#[ignore = "slow: needs helm"]
fn helm_finds_nothing_to_complain_about() {
    succeeds(tool("HELM", "helm", &["lint", "--strict", "k8s/chart"]).current_dir(root()));
}

#[test]
fn the_chart_has_the_version_of_the_program() {
    let [chart] = &documents(&root().join("k8s/chart/Chart.yaml"))[..] else { panic!("not one document") };
    assert_eq!(chart["appVersion"], env!("CARGO_PKG_VERSION"));
    assert_eq!(chart["version"], env!("CARGO_PKG_VERSION"));
}
