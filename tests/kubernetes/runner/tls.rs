//! Certificates: the overlay `tls`, whose authorities are replaced under load, and a pod with the wrong
//! certificate.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use harness::certificates::Authority;
use serde_json::{Value, json};

use super::certificates::{self, Signed};
use super::pods::installed;
use super::report::{NO_FAILURES, Run};
use super::world::{LONG, Step, World, pass};

const FOLDER: &str = "k8s/overlays/tls";
const CLIENT_SECRET: &str = "setstone-client-tls";
const PEER_SECRET: &str = "setstone-peer-tls";
const LOAD_SECRET: &str = "load-tls";
const OTHER_SECRET: &str = "other-peer-tls";

/// Time until the pods have the new content of a Secret. The kubelet needs up to a minute and a half, and a
/// busy machine longer.
const KUBELET: Duration = Duration::from_secs(150);

/// Pod from which the ports are tested, and the Secret with its certificates.
const PROBE: &str = "probe";

/// The authorities of clients and of peers, and their certificates.
struct Certificates {
    clients: Authority,
    peers: Authority,
    client_port: Signed,
    load: Signed,
    peer_port: Signed,
}

impl Certificates {
    /// Creates certificates for an installation whose client Service has this address.
    fn new(name: &str, namespace: &str, address: &str) -> Self {
        let (clients, peers) =
            (Authority::new(&format!("{name} clients")), Authority::new(&format!("{name} peers")));
        let pods = format!("*.setstone-peers.{namespace}.svc.cluster.local");
        let service = format!("setstone.{namespace}.svc");
        let hosts = ["setstone", &service, "localhost", "127.0.0.1", address, &pods];
        Self {
            client_port: Signed::by(&clients, "setstone", &hosts),
            load: Signed::by(&clients, "load", &[]),
            peer_port: Signed::by(&peers, "setstone-peer", &[&pods]),
            clients,
            peers,
        }
    }

    /// Writes these certificates to the Secrets, with the authorities of all of `trusted`.
    fn put(&self, world: &World, trusted: &[&Self]) -> Step {
        let all = |of: fn(&Self) -> &Authority| -> String {
            trusted.iter().map(|one| of(one).pem.as_str()).collect()
        };
        let (clients, peers) = (all(|one| &one.clients), all(|one| &one.peers));
        world.apply_all(&[
            self.client_port.secret(CLIENT_SECRET, &clients),
            self.load.secret(LOAD_SECRET, &clients),
            self.peer_port.secret(PEER_SECRET, &peers),
        ])
    }
}

/// Changes each pod, which makes its kubelet read the Secrets at once.
fn hurry(world: &World) -> Step {
    let stamp = format!("hurried={}", world.mark()?);
    world.kubectl.run(&["annotate", "pods", "--all", "--overwrite", &stamp]).map(drop)
}

/// Test of a member that should have read the Secrets: the authorities that its certificate must belong to,
/// the certificate that it is shown, and whether it must accept that.
#[derive(Clone, Copy)]
struct Trial {
    trusted: &'static str,
    shown: &'static str,
    is_taken: bool,
}

/// Starts an idle pod with old and new certificates, in which commands can run.
fn start_probe(world: &World, old: &Certificates, new: &Certificates) -> Step {
    let mut files = Vec::new();
    for (age, of) in [("old", old), ("new", new)] {
        for (port, authority, shown) in [("2379", &of.clients, &of.load), ("2380", &of.peers, &of.peer_port)]
        {
            files.push((format!("{age}-{port}-ca.crt"), authority.pem.as_str()));
            files.push((format!("{age}-{port}.crt"), shown.certificate.as_str()));
            files.push((format!("{age}-{port}.key"), shown.key.as_str()));
        }
    }
    world.apply(&certificates::files(PROBE, &files))?;
    world.apply(&json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": PROBE },
        "spec": {
            "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": false, "enableServiceLinks": false,
            "volumes": [{ "name": "tls", "secret": { "secretName": PROBE } }, { "name": "data", "emptyDir": {} }],
            "containers": [{
                "name": "probe", "image": "docker.io/setstone:dev", "imagePullPolicy": "IfNotPresent",
                "args": ["serve", "--data-dir", "/data/setstone"],
                "volumeMounts": [{ "name": "tls", "mountPath": "/tls" }, { "name": "data", "mountPath": "/data" }],
            }],
        },
    }))
}

/// Returns whether a port accepts the certificate that it is shown, or `None` if that cannot be determined
/// now.
fn takes(world: &World, ordinal: u16, port: &str, trial: Trial) -> Option<bool> {
    let host = format!("{}.setstone-peers.{}.svc.cluster.local:{port}", world.name(ordinal), world.namespace);
    let ca = format!("/tls/{}-{port}-ca.crt", trial.trusted);
    let [certificate, key] = ["crt", "key"].map(|kind| format!("/tls/{}-{port}.{kind}", trial.shown));
    let words = ["exec", PROBE, "--", "setstone", "get", "rotated", "--timeout", "2s", "--endpoints", &host];
    let files = ["--cacert", &ca, "--cert", &certificate, "--key", &key];
    match world.kubectl.run(&[&words[..], &files[..]].concat()) {
        Ok(_) => Some(true),
        // A peer port serves no keys, and says so once it has accepted the certificate.
        Err(error) if error.contains("Unimplemented") => Some(true),
        Err(error) if error.contains("fatal alert") => Some(false),
        Err(_) => None,
    }
}

/// Waits until both ports of every member behave as the test demands, and the load has the content of its
/// Secret.
fn taken(world: &World, trial: Trial, limit: Duration) -> Step {
    let expected = world.kubectl.run(&["get", "secret", LOAD_SECRET, "-o", "jsonpath={.data}"])?;
    let expected: Value = serde_json::from_str(&expected).map_err(|error| error.to_string())?;
    let ports = (0..3).flat_map(|ordinal| ["2379", "2380"].map(|port| (ordinal, port)));
    let begin = Instant::now();
    for (ordinal, port) in ports {
        let what = format!("port {port} of {} does as it should", world.name(ordinal));
        let left = limit.saturating_sub(begin.elapsed());
        world.until(&what, left, || {
            takes(world, ordinal, port, trial).filter(|takes| *takes == trial.is_taken)
        })?;
    }
    world.until("the load has its certificates", limit.saturating_sub(begin.elapsed()), || {
        ["ca.crt", "tls.crt"].iter().all(|file| has(world, file, &expected[file])).then_some(())
    })
}

/// Returns whether the load's file equals the Secret's.
fn has(world: &World, file: &str, encoded: &Value) -> bool {
    let path = format!("/tls/{file}");
    let decoded = STANDARD.decode(encoded.as_str().unwrap_or_default());
    world.load(&["show", &path]).is_ok_and(|text| decoded.is_ok_and(|bytes| bytes == text.as_bytes()))
}

/// One step of a replacement: writes the Secrets, and waits until all members have read them.
fn step(
    world: &World,
    put: &Certificates,
    trusted: &[&Certificates],
    (trial, in_a_hurry): (Trial, bool),
) -> Step<Option<Duration>> {
    let begin = Instant::now();
    put.put(world, trusted)?;
    if in_a_hurry {
        hurry(world)?;
    }
    taken(world, trial, KUBELET)?;
    let took = begin.elapsed();
    // Commands open new connections, so these use the new certificates.
    for ordinal in 0..3 {
        world.setstone(ordinal, &["put", "rotated", trial.shown])?;
    }
    Ok(Some(took))
}

/// Runs a client with the certificates of a Secret. Returns its output, or an error if it was admitted or
/// refused against the expectation.
fn client(world: &World, name: &str, secret: &Value, gets_in: bool) -> Step<String> {
    world.apply(secret)?;
    let endpoint = format!("{}:2379", world.service()?);
    let files = ["--cacert", "/tls/ca.crt", "--cert", "/tls/tls.crt", "--key", "/tls/tls.key"];
    let mut arguments = vec!["get", "rotated", "--timeout", "5s", "--endpoints", &endpoint];
    arguments.extend(files);
    world.apply(&json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": { "name": name },
        "spec": {
            "restartPolicy": "Never", "automountServiceAccountToken": false, "enableServiceLinks": false,
            "volumes": [{ "name": "tls", "secret": { "secretName": name } }],
            "containers": [{
                "name": "client", "image": "docker.io/setstone:dev", "imagePullPolicy": "IfNotPresent",
                "terminationMessagePolicy": "FallbackToLogsOnError",
                "args": arguments, "volumeMounts": [{ "name": "tls", "mountPath": "/tls" }],
            }],
        },
    }))?;
    let phase = world.until(&format!("{name} ends"), LONG, || {
        let phase = world.kubectl.run(&["get", "pod", name, "-o", "jsonpath={.status.phase}"]).ok()?;
        matches!(phase.as_str(), "Succeeded" | "Failed").then_some(phase)
    })?;
    let message = "jsonpath={.status.containerStatuses[0].state.terminated.message}";
    let words = world.kubectl.run(&["get", "pod", name, "-o", message])?;
    if (phase == "Succeeded") == gets_in { Ok(words) } else { Err(format!("{name} {phase}: {words}")) }
}

/// Replaces authorities and certificates in use, in the steps of the guide.
fn rotation(run: &mut Run, old: &Certificates, new: &Certificates) -> Step {
    start_probe(run.world()?, old, new)?;
    // A read of a missing key is an error, so create it.
    run.world()?.setstone(0, &["put", "rotated", "old"])?;
    let event = "TLS: a Secret is replaced (both authorities are trusted): until all use it, in the kubelet's own time";
    let trial = Trial { trusted: "old", shown: "new", is_taken: true };
    run.row(event, NO_FAILURES, |world| step(world, old, &[old, new], (trial, false)))?;
    let event = "TLS: new certificates: the same, with the kubelet in a hurry";
    let trial = Trial { trusted: "new", ..trial };
    run.row(event, NO_FAILURES, |world| step(world, new, &[old, new], (trial, true)))?;
    let event = "TLS: only the new authorities are trusted: the same";
    let trial = Trial { shown: "old", is_taken: false, ..trial };
    run.row(event, NO_FAILURES, |world| step(world, new, &[new], (trial, true)))?;
    let world = run.world()?;
    client(world, "client-new", &new.load.secret("client-new", &new.clients.pem), true)?;
    let words = client(world, "client-old", &old.load.secret("client-old", &new.clients.pem), false)?;
    run.fact(
        "TLS: a client with a certificate of the old authority",
        None,
        &format!("is refused: {}", words.trim()),
    );
    run.row("TLS: kubectl rollout restart after it", NO_FAILURES, |world| {
        let begin = Instant::now();
        world.kubectl.run(&["rollout", "restart", "statefulset/setstone"])?;
        world.kubectl.within(LONG * 2, &["rollout", "status", "statefulset/setstone"], "")?;
        world.settled(3, LONG)?;
        Ok(Some(begin.elapsed()))
    })
}

/// Returns the part of a pod's status about unreachable peers, if it contains all of these words.
fn says(world: &World, ordinal: u16, words: &[&str]) -> Option<String> {
    let status = world.status(ordinal).ok()?;
    let lines = status["status"]["unreached"].as_array()?;
    let lines = lines.iter().filter_map(Value::as_str);
    lines.filter(|line| words.iter().all(|word| line.contains(word))).map(str::to_owned).next()
}

/// Gives one pod a certificate of another authority. No peer may accept it, the pod must say why, and the
/// rest must continue. With the right certificate it is accepted without a restart.
fn stranger(run: &mut Run, new: &Certificates, namespace: &str) -> Step {
    let other = Certificates::new("other", namespace, "127.0.0.1");
    run.world()?.apply(&other.peer_port.secret(OTHER_SECRET, &new.peers.pem))?;
    let patch = json!({ "spec": {
        "updateStrategy": { "rollingUpdate": { "partition": 2 } },
        "template": { "spec": { "volumes": [{ "name": "peer-tls", "secret": { "secretName": OTHER_SECRET } }] } },
    }});
    let mut why = String::new();
    run.row(
        "TLS: a pod with a certificate of another authority: until it says why it gets nowhere",
        NO_FAILURES,
        |world| {
            let before = world.pod(2)?;
            let begin = Instant::now();
            let patch = patch.to_string();
            world.kubectl.run(&["patch", "statefulset", "setstone", "--type=strategic", "-p", &patch])?;
            world
                .until_pod(2, "is another pod and runs", LONG, |pod| pod.uid != before.uid && pod.running)?;
            let said = || says(world, 2, &["setstone-0", "does not take the certificate of this member"]);
            why = world.until("it says why", LONG, said)?;
            let took = begin.elapsed();
            world.until("the others say why", LONG, || says(world, 0, &["setstone-2", "UnknownIssuer"]))?;
            pass(Duration::from_secs(10));
            for (ordinal, ready) in [(0, true), (1, true), (2, false)] {
                let pod = world.pod(ordinal)?;
                if pod.ready != ready || pod.restarts > 0 {
                    return Err(format!("{pod:?} should be ready: {ready}"));
                }
            }
            Ok(Some(took))
        },
    )?;
    run.fact("TLS: what it says", None, &why);
    run.row("TLS: it gets one of the members' authority: until it is ready", NO_FAILURES, |world| {
        let before = world.pod(2)?;
        let begin = Instant::now();
        world.apply(&new.peer_port.secret(OTHER_SECRET, &new.peers.pem))?;
        hurry(world)?;
        world.settled(3, KUBELET)?;
        let (took, after) = (begin.elapsed(), world.pod(2)?);
        let same = after.uid == before.uid && after.restarts == before.restarts;
        if same { Ok(Some(took)) } else { Err(format!("{after:?} is not {before:?}")) }
    })
}

pub fn tls(run: &mut Run) -> Step {
    let world = run.prepare("setstone")?;
    world.load_secret = Some(LOAD_SECRET);
    // Create the Service first, because the certificate must contain its address.
    let services = world.objects(FOLDER)?.into_iter().filter(|object| object["kind"] == "Service");
    world.apply_all(&services.collect::<Vec<_>>())?;
    let (namespace, address) = (world.namespace.clone(), world.service()?);
    let old = Certificates::new("old", &namespace, &address);
    let new = Certificates::new("new", &namespace, &address);
    old.put(world, &[&old])?;
    let begin = Instant::now();
    world.install(FOLDER, &|_| ())?;
    installed(run, "first install, tls", begin, Duration::from_secs(45))?;
    run.world()?.start_load(None)?;
    rotation(run, &old, &new)?;
    stranger(run, &new, &namespace)?;
    run.check()
}
