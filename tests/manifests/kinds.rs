//! The kinds of objects in the manifests and in the chart, as types. Parsing an object and writing it again shows
//! misspelt fields, because they are lost.

use std::collections::BTreeMap;
use std::path::Path;

use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Returns the documents of a file.
pub fn documents(path: &Path) -> Vec<Value> {
    documents_of(&std::fs::read_to_string(path).unwrap(), &path.display().to_string())
}

/// Returns the documents of a text; `source` names it in errors.
pub fn documents_of(text: &str, source: &str) -> Vec<Value> {
    let read =
        |part: &str| serde_saphyr::from_str(part).unwrap_or_else(|error| panic!("{source}: {error}\n{part}"));
    text.split("\n---\n").map(read).collect()
}

/// Returns the kind of an object.
pub fn kind(document: &Value) -> &str {
    document["kind"].as_str().unwrap_or_default()
}

/// Parses a document into its type and writes it again.
fn again<T: DeserializeOwned + Serialize>(document: &Value) -> Result<Value, String> {
    let typed: T = serde_json::from_value(document.clone()).map_err(|error| error.to_string())?;
    serde_json::to_value(typed).map_err(|error| error.to_string())
}

/// The fields of cert-manager's kinds (`cert-manager.io/v1`) that the manifests use. No crate here has these
/// types.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CertManager<Spec> {
    api_version: String,
    kind: String,
    metadata: k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta,
    pub spec: Spec,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct IssuerSpec {
    #[serde(skip_serializing_if = "Option::is_none")]
    self_signed: Option<BTreeMap<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca: Option<SecretName>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SecretName {
    secret_name: String,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CertificateSpec {
    pub common_name: String,
    pub secret_name: String,
    pub duration: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub renew_before: Option<String>,
    pub private_key: BTreeMap<String, Value>,
    #[serde(rename = "isCA", default, skip_serializing_if = "std::ops::Not::not")]
    pub is_ca: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usages: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_names: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ip_addresses: Vec<String>,
    pub issuer_ref: BTreeMap<String, String>,
}

/// The fields of the Prometheus Operator's kinds (`monitoring.coreos.com/v1`) that the chart uses.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Operator<Spec> {
    api_version: String,
    kind: String,
    metadata: k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta,
    spec: Spec,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RuleSpec {
    groups: Vec<RuleGroup>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct RuleGroup {
    name: String,
    rules: Vec<Rule>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    alert: String,
    expr: String,
    #[serde(rename = "for", skip_serializing_if = "Option::is_none")]
    wait: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keep_firing_for: Option<String>,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct MonitorSpec {
    namespace_selector: BTreeMap<String, Vec<String>>,
    selector: k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector,
    endpoints: Vec<Endpoint>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Endpoint {
    target_port: String,
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    interval: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    scrape_timeout: Option<String>,
    relabelings: Vec<BTreeMap<String, Value>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    metric_relabelings: Vec<BTreeMap<String, Value>>,
}

/// Parses an object into its type and writes it again.
pub fn through_its_type(document: &Value) -> Result<Value, String> {
    match kind(document) {
        "Certificate" => again::<CertManager<CertificateSpec>>(document),
        "Issuer" => again::<CertManager<IssuerSpec>>(document),
        "ConfigMap" => again::<ConfigMap>(document),
        "CronJob" => again::<CronJob>(document),
        "Deployment" => again::<Deployment>(document),
        "Job" => again::<Job>(document),
        "Pod" => again::<Pod>(document),
        "Secret" => again::<Secret>(document),
        "NetworkPolicy" => again::<NetworkPolicy>(document),
        "PrometheusRule" => again::<Operator<RuleSpec>>(document),
        "ServiceMonitor" => again::<Operator<MonitorSpec>>(document),
        "PodDisruptionBudget" => again::<PodDisruptionBudget>(document),
        "Role" => again::<Role>(document),
        "RoleBinding" => again::<RoleBinding>(document),
        "Service" => again::<Service>(document),
        "ServiceAccount" => again::<ServiceAccount>(document),
        "StatefulSet" => again::<StatefulSet>(document),
        other => Err(format!("{other:?} is no kind that this test knows")),
    }
}

/// Finds what `written` lacks of `original`. It may hold more: fields that the type requires and a patch
/// omits. A `null` in a patch removes a field.
pub fn lost(original: &Value, written: &Value, at: &str, found: &mut Vec<String>) {
    match (original, written) {
        (Value::Null, Value::Null) => {}
        (Value::Object(original), Value::Object(written)) => {
            for (key, value) in original {
                lost(value, written.get(key).unwrap_or(&Value::Null), &format!("{at}.{key}"), found);
            }
        }
        (Value::Array(original), Value::Array(written)) if original.len() == written.len() => {
            for (index, (one, other)) in original.iter().zip(written).enumerate() {
                lost(one, other, &format!("{at}[{index}]"), found);
            }
        }
        _ if original == written => {}
        _ => found.push(format!("{at}: {original} became {written}")),
    }
}
