//! Interprets the responses of the Kubernetes API server. Pure.

use std::net::IpAddr;

use http::StatusCode;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::env::kubernetes::{Claims, PodList, PodManagement, SetError, StatefulSet};
use crate::env::owner::{ListedPod, Traces};
use crate::identity::PodFacts;
use crate::status::Location;

/// The fields of a `StatefulSet` that are needed here.
#[derive(Deserialize)]
struct SetObject {
    metadata: Metadata,
    spec: Option<Spec>,
    #[serde(default)]
    status: Status,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    #[serde(default)]
    name: String,
    deletion_timestamp: Option<String>,
    generation: Option<i64>,
    annotations: Option<Annotations>,
}

#[derive(Deserialize)]
struct Annotations {
    /// Marks a set whose claims are folders of the machine, and no mounts, as in the playground.
    #[serde(rename = "setstone/claims-are-folders")]
    claims_are_folders: Option<IgnoredAny>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    replicas: Option<i32>,
    ordinals: Option<Ordinals>,
    pod_management_policy: Option<PodManagement>,
    update_strategy: Option<UpdateStrategy>,
    volume_claim_templates: Option<Vec<Claim>>,
    template: Option<PodTemplate>,
}

#[derive(Deserialize)]
struct PodTemplate {
    spec: Option<PodSpec>,
}

#[derive(Deserialize)]
struct PodSpec {
    volumes: Option<Vec<Volume>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Volume {
    persistent_volume_claim: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Ordinals {
    start: Option<i32>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct UpdateStrategy {
    r#type: Option<String>,
    rolling_update: Option<RollingUpdate>,
}

#[derive(Deserialize)]
struct RollingUpdate {
    partition: Option<i32>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    observed_generation: Option<i64>,
    /// Revision of the pod template with which all pods were last ready. Before that, the first revision.
    current_revision: Option<String>,
    /// Revision of the present pod template.
    update_revision: Option<String>,
}

/// A volume claim, or a template of one.
#[derive(Deserialize)]
pub(super) struct Claim {
    metadata: Metadata,
}

/// A list, or one page of it.
#[derive(Deserialize)]
#[serde(bound = "T: Deserialize<'de>")]
pub(super) struct List<T> {
    #[serde(default)]
    metadata: ListMetadata,
    /// `null` in an empty list of metadata. An object without this field is no list.
    #[serde(deserialize_with = "Option::deserialize")]
    items: Option<Vec<T>>,
}

impl<T> List<T> {
    /// Returns the token for the next page. Only its absence ends a list: an empty or short page does not.
    pub(super) fn next_page(&self) -> Option<&str> {
        self.metadata.r#continue.as_deref().filter(|token| !token.is_empty())
    }
}

#[derive(Default, Deserialize)]
struct ListMetadata {
    /// Token for the rest of a list that is not complete.
    r#continue: Option<String>,
}

#[derive(Deserialize)]
struct EndpointSlice {
    /// `null` in a slice without endpoints.
    endpoints: Option<Vec<Endpoint>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Endpoint {
    addresses: Vec<String>,
    hostname: Option<String>,
    node_name: Option<String>,
    zone: Option<String>,
}

/// Error object of the API server.
#[derive(Deserialize)]
struct Refusal {
    message: String,
    reason: String,
}

/// Interprets the response to a request for the `StatefulSet`. The set counts as gone only if the API server
/// itself reports `NotFound`. Any other 404 may come from a proxy and proves nothing.
pub(super) fn stateful_set(status: StatusCode, body: &[u8]) -> Result<StatefulSet, SetError> {
    match object(status, body) {
        Ok(set) => interpret(&set),
        Err(_) if status == StatusCode::NOT_FOUND && has_reason(body, "NotFound") => Err(SetError::NotFound),
        Err(reason) if is_forbidden(status, body) => Err(SetError::Forbidden(reason)),
        Err(reason) => Err(SetError::Failed(reason)),
    }
}

/// Parses the object in a response.
///
/// # Errors
/// The reason of the API server for a refusal, or that the response is no such object.
pub(super) fn object<T: DeserializeOwned>(status: StatusCode, body: &[u8]) -> Result<T, String> {
    if status == StatusCode::OK {
        return serde_json::from_slice(body)
            .map_err(|error| format!("the API server's response is not the requested object: {error}"));
    }
    Err(match serde_json::from_slice::<Refusal>(body) {
        Ok(refusal) => format!("{} ({})", refusal.message, status.as_u16()),
        Err(_) => format!("the API server responded with {status}"),
    })
}

/// Returns whether the API server itself, and not a proxy, refuses a request for lack of a permission.
pub(super) fn is_forbidden(status: StatusCode, body: &[u8]) -> bool {
    status == StatusCode::FORBIDDEN && has_reason(body, "Forbidden")
}

fn has_reason(body: &[u8], reason: &str) -> bool {
    serde_json::from_slice::<Refusal>(body).is_ok_and(|refusal| refusal.reason == reason)
}

fn interpret(set: &SetObject) -> Result<StatefulSet, SetError> {
    if set.metadata.deletion_timestamp.is_some() {
        return Err(SetError::BeingDeleted);
    }
    let Some(spec) = &set.spec else { return Err(SetError::Failed("the StatefulSet has no spec".into())) };
    // Kubernetes uses these defaults for missing fields.
    let start = spec.ordinals.as_ref().and_then(|ordinals| ordinals.start).unwrap_or(0);
    let size = spec.replicas.unwrap_or(1);
    let (Ok(start), Ok(size)) = (u16::try_from(start), u16::try_from(size)) else {
        let reason = format!("the StatefulSet's range is invalid: {size} pods from ordinal {start} on");
        return Err(SetError::Failed(reason));
    };
    let templates = spec.volume_claim_templates.iter().flatten();
    Ok(StatefulSet {
        start,
        size,
        generation: set.metadata.generation.unwrap_or(0),
        management: spec.pod_management_policy.unwrap_or_default(),
        claim_templates: templates.map(|template| template.metadata.name.clone()).collect(),
        mounts_claim: mounts_claim(&set.metadata, spec),
        is_rollout_open: is_rollout_open(set),
    })
}

fn mounts_claim(metadata: &Metadata, spec: &Spec) -> bool {
    let volumes = spec.template.as_ref().and_then(|template| template.spec.as_ref()?.volumes.as_ref());
    let has_named_claim =
        volumes.into_iter().flatten().any(|volume| volume.persistent_volume_claim.is_some());
    let has_template = spec.volume_claim_templates.as_ref().is_some_and(|templates| !templates.is_empty());
    let are_folders = metadata.annotations.as_ref().is_some_and(|all| all.claims_are_folders.is_some());
    (has_named_claim || has_template) && !are_folders
}

/// Returns the addresses in a list of `EndpointSlice` objects, and where the pods of this pod's set run.
///
/// # Errors
/// The same as [`object`], and if the response has only a part of the list: what it lacks may exist.
pub(super) fn pods(status: StatusCode, body: &[u8], pod: &PodFacts) -> Result<PodList, String> {
    let slices: List<EndpointSlice> = object(status, body)?;
    if slices.next_page().is_some() {
        return Err("the API server's response has only a part of the list".into());
    }
    let endpoints = slices.items.into_iter().flatten().flat_map(|slice| slice.endpoints.unwrap_or_default());
    let (mut list, prefix) = (PodList::default(), format!("{}-", pod.set_name()));
    for Endpoint { addresses, hostname, node_name, zone } in endpoints {
        let name = hostname.unwrap_or_default();
        if let Some(ordinal) = name.strip_prefix(&prefix).and_then(|ordinal| ordinal.parse().ok()) {
            let [node, zone] = [node_name, zone].map(|name| name.filter(|name| !name.is_empty()));
            list.locations.insert(ordinal, Location { node, zone });
        }
        let addresses = addresses.iter().filter_map(|address| address.parse::<IpAddr>().ok());
        list.addresses.extend(addresses.map(|address| ListedPod { name: name.clone(), address }));
    }
    Ok(list)
}

/// Returns the claims of a `StatefulSet` in one page of the volume claims of its namespace.
pub(super) fn claims(set: &StatefulSet, page: &List<Claim>, pod: &PodFacts) -> Claims {
    let prefixes: Vec<_> =
        set.claim_templates.iter().map(|name| format!("{name}-{}-", pod.set_name())).collect();
    let of_set = |claim: &Claim| {
        let name = &claim.metadata.name;
        let mut rests = prefixes.iter().filter_map(|prefix| name.strip_prefix(prefix.as_str()));
        Some((name.clone(), rests.find_map(|rest| rest.parse().ok())?))
    };
    page.items.iter().flatten().filter_map(of_set).collect()
}

/// Returns the traces of earlier pods in a `StatefulSet` and its claims.
pub(super) fn traces(set: &StatefulSet, claims: &Claims, pod: &PodFacts) -> Traces {
    let requested = u32::from(set.start)..u32::from(set.start) + u32::from(set.size);
    let is_another = |ordinal: &u32| *ordinal != u32::from(pod.ordinal) && !requested.contains(ordinal);
    Traces { other_volumes: claims.values().any(is_another), never_ready: set.is_rollout_open }
}

/// Returns whether the rollout of the present pod template is not complete. The `StatefulSet` controller
/// completes it when all pods have the new template and are ready. It does so only for rolling updates of the
/// whole set.
fn is_rollout_open(set: &SetObject) -> bool {
    let strategy = set.spec.as_ref().and_then(|spec| spec.update_strategy.as_ref());
    let updates_all = strategy.is_none_or(|strategy| {
        let partition = strategy.rolling_update.as_ref().and_then(|update| update.partition);
        strategy.r#type.as_deref().is_none_or(|is| is == "RollingUpdate") && partition.unwrap_or(0) == 0
    });
    let status = &set.status;
    let is_current =
        status.observed_generation.is_some() && status.observed_generation == set.metadata.generation;
    let revisions = status.current_revision.as_ref().zip(status.update_revision.as_ref());
    updates_all && is_current && revisions.is_some_and(|(current, update)| current != update)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;
    use crate::env::kubernetes;
    use crate::env::owner::Seen;

    fn seen(status: StatusCode, body: &[u8]) -> Seen {
        kubernetes::seen(&stateful_set(status, body))
    }

    fn answer(body: &Value) -> (StatusCode, Vec<u8>) {
        (StatusCode::OK, body.to_string().into_bytes())
    }

    #[test]
    fn what_objects_say() {
        let of = |metadata: Value, spec: Value| {
            let object = json!({
                "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": metadata, "spec": spec,
            });
            seen(StatusCode::OK, object.to_string().as_bytes())
        };
        let wants = |start, size, generation| Seen::Wants { start, size, generation };
        assert_eq!(of(json!({ "generation": 4 }), json!({ "replicas": 3 })), wants(0, 3, 4));
        assert_eq!(of(json!({}), json!({})), wants(0, 1, 0));
        let moved = json!({ "replicas": 0, "ordinals": { "start": 7 } });
        assert_eq!(of(json!({ "generation": 1 }), moved), wants(7, 0, 1));
        let deleted = json!({ "generation": 1, "deletionTimestamp": "2026-01-01T00:00:00Z" });
        assert_eq!(of(deleted, json!({ "replicas": 3 })), Seen::BeingDeleted);
        for strange in
            [json!({ "replicas": -1 }), json!({ "replicas": 70_000 }), json!({ "ordinals": { "start": -2 } })]
        {
            assert!(matches!(of(json!({}), strange), Seen::Unknown(_)));
        }
        assert!(matches!(of(json!({}), json!(null)), Seen::Unknown(_)));
        assert!(matches!(seen(StatusCode::OK, b"<html>"), Seen::Unknown(_)));
    }

    #[test]
    fn only_the_api_server_can_say_that_an_object_is_gone() {
        let refusal = |code: u16, reason: &str, message: &str| {
            let body = json!({ "kind": "Status", "code": code, "reason": reason, "message": message });
            stateful_set(StatusCode::from_u16(code).unwrap(), body.to_string().as_bytes())
        };
        assert_eq!(
            refusal(404, "NotFound", r#"statefulsets.apps "setstone" not found"#),
            Err(SetError::NotFound)
        );
        let text = r#"statefulsets.apps "setstone" is forbidden: User "x" cannot get resource"#;
        assert_eq!(refusal(403, "Forbidden", text), Err(SetError::Forbidden(format!("{text} (403)"))));
        assert!(matches!(stateful_set(StatusCode::FORBIDDEN, b"a proxy"), Err(SetError::Failed(_))));
        // A proxy, or an API server that does not know this kind of object.
        assert!(matches!(seen(StatusCode::NOT_FOUND, b"404 page not found"), Seen::Unknown(_)));
    }

    #[test]
    fn slices_list_pods_of_both_address_families() {
        let endpoint = |addresses: Value, hostname: Value| json!({ "addresses": addresses, "hostname": hostname, "conditions": { "ready": true } });
        let (status, body) = answer(&json!({ "kind": "EndpointSliceList", "items": [
            { "addressType": "IPv4", "endpoints": [
                endpoint(json!(["10.0.0.1"]), json!("setstone-0")), endpoint(json!(["10.0.0.9"]), json!(null)),
            ] },
            { "addressType": "IPv6", "endpoints": [endpoint(json!(["fd00::1"]), json!("setstone-0"))] },
            { "addressType": "FQDN", "endpoints": [endpoint(json!(["a.example"]), json!("setstone-1"))] },
            { "addressType": "IPv4", "endpoints": null },
        ] }));
        let listed =
            |name: &str, address: &str| ListedPod { name: name.into(), address: address.parse().unwrap() };
        let expected =
            [listed("setstone-0", "10.0.0.1"), listed("", "10.0.0.9"), listed("setstone-0", "fd00::1")];
        let pods = |status, body: &[u8]| pods(status, body, &pod());
        assert_eq!(pods(status, &body).unwrap().addresses, expected);
        let refused = json!({ "message": "endpointslices is forbidden", "reason": "Forbidden" });
        let refused = pods(StatusCode::FORBIDDEN, refused.to_string().as_bytes());
        assert_eq!(refused.unwrap_err(), "endpointslices is forbidden (403)");
        pods(StatusCode::OK, b"{}").unwrap_err();
        pods(StatusCode::OK, br#"{"metadata":{"continue":"next"},"items":[]}"#).unwrap_err();
        pods(StatusCode::OK, br#"{"metadata":{"continue":""},"items":[]}"#).unwrap();
    }

    #[test]
    fn slices_locate_only_the_pods_of_the_set() {
        let endpoints = ["a-setstone-1", "setstone-2"]
            .map(|name| json!({ "addresses": [], "hostname": name, "nodeName": "n", "zone": "" }));
        let (status, body) = answer(&json!({ "items": [{ "endpoints": endpoints }] }));
        let expected = [(1, Location { node: Some("n".into()), zone: None })];
        assert_eq!(pods(status, &body, &pod()).unwrap().locations, expected.into());
    }

    fn pod() -> PodFacts {
        let variables = [
            ("SETSTONE_POD_NAME", "a-setstone-0"),
            ("SETSTONE_POD_NAMESPACE", "shop"),
            ("SETSTONE_SERVICE_NAME", "peers"),
        ];
        let variable =
            |name: &str| variables.iter().find(|(of, _)| *of == name).map(|(_, is)| (*is).to_owned());
        PodFacts::from(variable, "").unwrap()
    }

    fn traces_of(set: &Value, claims: &[&str]) -> Traces {
        let pod = pod();
        let items: Vec<_> = claims.iter().map(|name| json!({ "metadata": { "name": name } })).collect();
        let (status, claims) = answer(&json!({ "items": items }));
        let set = stateful_set(status, &answer(set).1).unwrap();
        traces(&set, &super::claims(&set, &object(status, &claims).unwrap(), &pod), &pod)
    }

    #[test]
    fn a_policy_of_a_later_kubernetes_is_unknown() {
        for (policy, expected) in [
            (json!("OrderedReady"), PodManagement::OrderedReady),
            (json!("Parallel"), PodManagement::Parallel),
            (json!("Later"), PodManagement::Unknown),
            (json!(null), PodManagement::Unknown),
        ] {
            let (status, set) = answer(&json!({ "metadata": {}, "spec": { "podManagementPolicy": policy } }));
            assert_eq!(stateful_set(status, &set).unwrap().management, expected);
        }
    }

    #[test]
    fn a_claim_comes_from_a_template_or_from_a_volume() {
        let template = json!({ "volumeClaimTemplates": [{ "metadata": { "name": "data" } }] });
        let volume = |volume: Value| json!({ "template": { "spec": { "volumes": [volume] } } });
        for (annotations, spec, expected) in [
            (json!(null), template.clone(), true),
            (json!({ "other": "true" }), template.clone(), true),
            (json!({ "setstone/claims-are-folders": "true" }), template, false),
            (json!(null), volume(json!({ "persistentVolumeClaim": { "claimName": "data" } })), true),
            (json!(null), volume(json!({ "emptyDir": {} })), false),
            (json!(null), json!({ "volumeClaimTemplates": [], "template": {} }), false),
        ] {
            let (status, set) = answer(&json!({ "metadata": { "annotations": annotations }, "spec": spec }));
            assert_eq!(stateful_set(status, &set).unwrap().mounts_claim, expected, "{annotations} {spec}");
        }
    }

    #[test]
    fn volumes_of_other_ordinals_are_found_by_their_names() {
        let set = json!({
            "metadata": { "generation": 1 },
            "spec": { "volumeClaimTemplates": [{ "metadata": { "name": "data" } }, { "metadata": { "name": "log" } }] },
        });
        for (claims, found) in [
            (&["data-a-setstone-0", "log-a-setstone-0"][..], false),
            (&["data-a-setstone-0", "log-a-setstone-2"], true),
            // Other sets, one of them without the prefix, and other claims.
            (
                &["data-setstone-1", "data-a-setstone-peers-1", "data-a-setstone-", "cache-a-setstone-1"],
                false,
            ),
            (&[], false),
        ] {
            assert_eq!(traces_of(&set, claims).other_volumes, found, "{claims:?}");
        }
        let in_memory = json!({ "metadata": {}, "spec": { "volumeClaimTemplates": null } });
        assert!(!traces_of(&in_memory, &["data-a-setstone-1"]).other_volumes);
    }

    #[test]
    fn an_open_rollout_shows_that_the_pods_were_never_ready() {
        let status = |observed: i64, current: &str, update: &str| json!({ "observedGeneration": observed, "currentRevision": current, "updateRevision": update });
        let rolling = |partition: Value| json!({ "type": "RollingUpdate", "rollingUpdate": partition });
        for (strategy, status, open) in [
            (rolling(json!({ "partition": 0 })), status(2, "a", "b"), true),
            (json!(null), status(2, "a", "b"), true),
            (rolling(json!(null)), status(2, "b", "b"), false),
            // The controller has not seen the last change, or never says that it is done.
            (json!(null), status(1, "a", "b"), false),
            (json!(null), json!({}), false),
            (json!({ "type": "OnDelete" }), status(2, "a", "b"), false),
            (rolling(json!({ "partition": 1 })), status(2, "a", "b"), false),
        ] {
            let set = json!({
                "metadata": { "generation": 2 }, "spec": { "updateStrategy": strategy }, "status": status,
            });
            assert_eq!(traces_of(&set, &[]).never_ready, open, "{set}");
        }
    }
}
