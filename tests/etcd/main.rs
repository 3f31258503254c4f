//! `setstone etcd` as scripts launch etcd: real processes, real sockets, and etcd's client protocol.

#![allow(clippy::pedantic)]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::disallowed_methods,
    missing_docs
)]

mod installers;
mod member_folder;
mod member_ids;
mod outages;
mod probes;
mod restored;
mod runbooks;
mod sockets;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use harness::Cluster;
use harness::command::{code, command, run, stderr, stdout};
use harness::etcd::{Member, initial_cluster};
use harness::ports::{free_address, free_addresses};
use harness::web::get;
use setstone_proto::etcdserverpb::cluster_client::ClusterClient;
use setstone_proto::etcdserverpb::kv_client::KvClient;
use setstone_proto::etcdserverpb::{
    Member as Listed, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, PutRequest, RangeRequest,
};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

const SETSTONE: &str = env!("CARGO_BIN_EXE_setstone");

fn etcd(arguments: &[&str]) -> Command {
    command(SETSTONE, &[&["etcd"], arguments].concat())
}

fn output(arguments: &[&str]) -> (i32, String, String) {
    let done = run(&mut etcd(arguments));
    (code(&done), stdout(&done).into(), stderr(&done).into())
}

async fn until<T>(what: &str, look: impl AsyncFnMut() -> Option<T>) -> T {
    harness::waiting::within(harness::etcd::PATIENCE, what, look).await
}

/// Gives some members an address in their peer URL, and some `localhost`.
fn vary_peer_host(member: &mut Member) {
    member.peer_host = (!member.name.starts_with('m')).then_some("localhost");
}

/// Returns a member that does not run yet.
fn prepared(root: &Path, name: &str) -> Member {
    let mut member = Member::new(&[SETSTONE, "etcd"], root, name);
    vary_peer_host(&mut member);
    member
}

/// Returns members that do not run yet.
fn prepared_cluster(names: &[&str]) -> Cluster {
    let mut members = Cluster::new(&[SETSTONE, "etcd"], names);
    members.iter_mut().for_each(vary_peer_host);
    members
}

/// Starts a member as a cluster of its own.
async fn alone(root: &Path, name: &str) -> Member {
    let mut member = prepared(root, name);
    member.start(&[]).await;
    member
}

impl Calls for Member {
    fn endpoint(&self) -> String {
        self.client_url()
    }
}

/// The calls of etcd's clients to one member.
trait Calls {
    fn endpoint(&self) -> String;

    /// Returns a command of `setstone etcdctl` for this member.
    fn ctl(&self, line: &str) -> Command {
        let mut ctl =
            command(SETSTONE, &["etcdctl", "--command-timeout=1m", "--endpoints", &self.endpoint()]);
        ctl.args(line.split(' '));
        ctl
    }

    /// Runs such a command, which must succeed, and returns what it prints.
    fn must(&self, line: &str) -> String {
        harness::command::succeeds(&mut self.ctl(line))
    }

    fn channel(&self) -> Channel {
        Endpoint::from_shared(self.endpoint()).unwrap().timeout(Duration::from_secs(10)).connect_lazy()
    }

    fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel())
    }

    async fn members(&self) -> Vec<Listed> {
        until("a list of members", async || {
            let listed = self.cluster().member_list(MemberListRequest { linearizable: true }).await;
            listed.ok().map(|listed| listed.into_inner().members)
        })
        .await
    }

    async fn put(&self, key: &str, value: &str) -> Result<(), Status> {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        KvClient::new(self.channel()).put(PutRequest { key, value, ..PutRequest::default() }).await.map(drop)
    }

    async fn get(&self, key: &str, serializable: bool) -> Result<Option<String>, Status> {
        let request = RangeRequest { key: key.to_owned().into(), serializable, ..RangeRequest::default() };
        let found = KvClient::new(self.channel()).range(request).await?.into_inner();
        Ok(found.kvs.first().map(|kv| String::from_utf8(kv.value.to_vec()).unwrap()))
    }

    async fn add(&self, url: &str, is_learner: bool) -> Result<Listed, Status> {
        let request = MemberAddRequest { peer_ur_ls: vec![url.into()], is_learner };
        Ok(self.cluster().member_add(request).await?.into_inner().member.unwrap())
    }

    /// Adds a member as an operator would: repeats the request while the members still look for each other.
    async fn add_soon(&self, url: &str, is_learner: bool) -> Listed {
        until("the member is added", async || match self.add(url, is_learner).await {
            Ok(added) => Some(added),
            Err(status) => {
                assert_eq!(status.code(), Code::Unavailable, "{status}");
                None
            }
        })
        .await
    }

    async fn remove(&self, id: u64) -> Result<Vec<Listed>, Status> {
        Ok(self.cluster().member_remove(MemberRemoveRequest { id }).await?.into_inner().members)
    }

    /// Waits until the cluster has exactly these members, with these voters.
    async fn until_members(&self, expected: &[(&str, bool)]) -> Vec<Listed> {
        until(&format!("the members are {expected:?}"), async || {
            let listed = self.cluster().member_list(MemberListRequest { linearizable: false }).await.ok()?;
            let members = listed.into_inner().members;
            let mut are: Vec<(&str, bool)> =
                members.iter().map(|member| (member.name.as_str(), !member.is_learner)).collect();
            are.sort_unstable();
            (are == expected).then_some(members.clone())
        })
        .await
    }
}

fn id_of(members: &[Listed], name: &str) -> u64 {
    members.iter().find(|member| member.name == name).unwrap().id
}

#[test]
fn our_protecting_settings_without_effect_end_the_start_and_etcds_do_not() {
    let root = tempfile::tempdir().unwrap();
    // If the start goes on, it ends at this port.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", taken.local_addr().unwrap());
    let peer = format!("http://{}", free_address());
    let urls = ["--listen-client-urls", &url, "--advertise-client-urls", &url, "--listen-peer-urls", &peer];
    for (variables, is_refused) in [
        (&[("SETSTONE_ROOT_PASSWORD", "secret")][..], true),
        (&[("SETSTONE_ROOT_PASWORD_FILE", "secret")], true),
        (&[("SETSTONE_BACKUP_CHANGES", "true")], true),
        (&[("SETSTONE_CERT_FILE", "c"), ("SETSTONE_KEY_FILE", "k")], true),
        (&[("SETSTONE_PEER_CERT_FILE", "c"), ("SETSTONE_PEER_KEY_FILE", "k")], true),
        (&[("ETCD_CERT_FILE", "c"), ("ETCD_KEY_FILE", "k")], false),
        (&[("ETCD_ROOT_PASSWORD", "secret")], false),
        (&[("SETSTONE_PASSWORD", "secret")], false),
    ] {
        let mut command = etcd(&urls);
        command.envs(variables.iter().copied()).env_remove("KUBERNETES_SERVICE_HOST");
        let done = run(command.current_dir(&root));
        let said = String::from_utf8_lossy(&done.stderr);
        assert_eq!(said.contains("should protect the data"), is_refused, "{variables:?}: {said}");
        assert!(!is_refused || done.status.code() == Some(10) && !said.contains("secret"), "{done:?}");
    }
}

#[test]
fn wrong_words_are_refused_by_name() {
    let (code, _, said) = output(&["--no-such-flag=1"]);
    assert_eq!((code, said.contains("flag provided but not defined: -no-such-flag")), (2, true), "{said}");
    let (code, _, said) = output(&["--name", "a", "--discovery", "http://a:1"]);
    assert_eq!(
        (
            code,
            said.contains(
                "-discovery is set to \"http://a:1\", which is not supported: there is no discovery"
            )
        ),
        (1, true),
        "{said}"
    );
    let (code, said, _) = output(&["-version"]);
    assert_eq!((code, said.starts_with("etcd Version: 3.7.")), (0, true), "{said}");
    let (code, said, _) = output(&["--help"]);
    assert_eq!((code, said.contains("--initial-cluster-state 'new' (new, existing)")), (0, true), "{said}");
    let shadowed = etcd(&["--name=a"]).env("ETCD_NAME", "b").output().unwrap();
    assert_eq!(shadowed.status.code(), Some(1));
    let foreign = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(foreign.path().join("member/snap")).unwrap();
    std::fs::write(foreign.path().join("member/snap/db"), "").unwrap();
    let data = foreign.path().to_str().unwrap();
    let (code, _, said) = output(&["--data-dir", data, "--listen-peer-urls=http://127.0.0.1:0"]);
    assert_eq!((code, said.contains("setstone snapshot restore")), (12, true), "an etcd's directory: {said}");
    assert_eq!(std::fs::read_dir(foreign.path()).unwrap().count(), 1, "nothing is left behind");
}

#[tokio::test]
async fn variables_and_a_file_start_a_member_that_listens_in_several_places() {
    let root = tempfile::tempdir().unwrap();
    let [first, second, peer, metrics] = free_addresses();
    let mut member = prepared(root.path(), "from-variables");
    member.client = first;
    let urls = format!("http://{first},http://{second}");
    let mut variables = etcd(&[]);
    variables
        .env("ETCD_NAME", &member.name)
        .env("ETCD_DATA_DIR", &member.data)
        .env("ETCD_LISTEN_CLIENT_URLS", &urls)
        .env("ETCD_ADVERTISE_CLIENT_URLS", &urls)
        .env("ETCD_LISTEN_PEER_URLS", format!("http://{peer}"))
        .env("ETCD_LISTEN_METRICS_URLS", format!("http://{metrics}"))
        .env("ETCD_LOG_OUTPUTS", &member.log)
        .env("ETCD_NO_SUCH_THING", "1");
    member.replace(&mut variables);
    member.serves().await;
    assert!(member.said().contains("ETCD_NO_SUCH_THING has no effect: unrecognized"));
    assert_eq!(
        member.members().await[0].client_ur_ls,
        [format!("http://{first}"), format!("http://{second}")]
    );
    member.put("k", "v").await.unwrap();
    member.client = second;
    assert_eq!(member.get("k", false).await.unwrap().as_deref(), Some("v"));
    assert!(get(metrics, "/metrics").await.body.contains("etcd_server_has_leader 1"));
    assert!(get(metrics, "/health").await.body.contains("{\"health\":\"true\""));
    member.terminate().await;

    let file = root.path().join("etcd.yaml");
    let text = format!(
        "name: from-file\ndata-dir: {}\nlisten-client-urls: http://{second}\nadvertise-client-urls: http://{second}\n\
         listen-peer-urls: http://{peer}\nlog-outputs: [{}]\nwatch-progress-notify-interval: 600000000\n",
        member.data.display(),
        member.log.display(),
    );
    std::fs::write(&file, text).unwrap();
    // With a configuration file, all other settings are ignored.
    member.replace(
        etcd(&["--config-file", file.to_str().unwrap(), "--name=ignored"]).env("ETCD_NAME", "ignored"),
    );
    member.serves().await;
    until("its name is published", async || (member.members().await[0].name == "from-file").then_some(()))
        .await;
    assert_eq!(member.get("k", false).await.unwrap().as_deref(), Some("v"));
}

#[tokio::test]
async fn three_founders_serve_restart_and_one_that_lost_its_disk_is_replaced_by_the_runbook() {
    let mut members = prepared_cluster(&["m0", "m1", "m2"]);
    let cluster = members.initial();
    members.start_all(&[&cluster, "--initial-cluster-token=one", "--initial-cluster-state=new"]).await;
    let listed = members[1].members().await;
    for member in members.iter() {
        let found = listed.iter().find(|found| found.name == member.name).unwrap();
        assert_eq!(
            (&found.peer_ur_ls, &found.client_ur_ls),
            (&vec![member.peer_url()], &vec![member.client_url()])
        );
        assert!(!found.is_learner);
    }
    members[2].put("k", "v").await.unwrap();
    // After the first start, flags about the cluster have no effect. Flags about the member itself still do.
    for member in members.iter_mut() {
        member.terminate().await;
    }
    members.start_all(&["--initial-cluster-token=other", "--initial-cluster-state=existing"]).await;
    assert_eq!(members[0].get("k", false).await.unwrap().as_deref(), Some("v"));
    members[0].terminate().await;
    members[0]
        .spawn(&["--experimental-initial-corrupt-check=true", "--advertise-client-urls=http://elsewhere:1"]);
    members[0].serves().await;
    until("its client URL is published", async || {
        let listed = members[1].members().await;
        let found = listed.iter().find(|found| found.name == "m0").unwrap();
        (found.client_ur_ls == ["http://elsewhere:1"]).then_some(())
    })
    .await;

    // etcd's runbook for a member that lost its disk.
    members[2].kill();
    std::fs::remove_dir_all(&members[2].data).unwrap();
    let removed = id_of(&listed, "m2");
    until("it is removed", async || members[0].remove(removed).await.ok()).await;
    members[2].spawn(&[&cluster, "--initial-cluster-state=existing"]);
    assert_eq!(members[2].exit_code().await, 1, "nobody added it: {}", members[2].said());
    let url = members[2].peer_url();
    let added = members[0].add_soon(&url, false).await;
    let waiting = members[1].members().await;
    let found = waiting.iter().find(|found| found.id == added.id).unwrap();
    assert_eq!((found.name.as_str(), &found.peer_ur_ls, found.client_ur_ls.len()), ("", &vec![url], 0));
    members[2].start(&[&cluster, "--initial-cluster-state=existing"]).await;
    let all = members[0].until_members(&[("m0", true), ("m1", true), ("m2", true)]).await;
    assert_eq!(id_of(&all, "m2"), added.id, "the id that it was given when it was added");
    assert_ne!(added.id, removed);
    assert_eq!(members[2].get("k", false).await.unwrap().as_deref(), Some("v"));
    // The new member is one of three voters, so the cluster survives the loss of another.
    members[0].kill();
    until("a write without the first", async || members[2].put("k", "w").await.ok()).await;
}

#[tokio::test]
async fn one_becomes_three_and_two_by_hand_whoever_is_killed_meanwhile() {
    let mut members = prepared_cluster(&["a", "b", "c"]);
    let alone = initial_cluster([&members[0]]);
    members[0].start(&[&alone]).await;
    members[0].put("k", "v").await.unwrap();
    let taken = members[0].add(&members[0].peer_url(), false).await.unwrap_err();
    assert_eq!(
        (taken.code(), taken.message()),
        (Code::FailedPrecondition, "etcdserver: Peer URLs already exists")
    );
    let bad = members[0].add("nonsense", false).await.unwrap_err();
    assert_eq!(
        (bad.code(), bad.message()),
        (Code::InvalidArgument, "etcdserver: given member URLs are invalid")
    );
    let unknown = members[0].remove(1234).await.unwrap_err();
    assert_eq!((unknown.code(), unknown.message()), (Code::NotFound, "etcdserver: member not found"));
    let promoted = members[0].cluster().member_promote(MemberPromoteRequest { id: 1234 }).await.unwrap_err();
    assert_eq!((promoted.code(), promoted.message()), (Code::NotFound, "etcdserver: member not found"));
    let last = members[0].remove(id_of(&members[0].members().await, "a")).await.unwrap_err();
    assert_eq!(last.message(), "etcdserver: re-configuration failed due to not enough started members");

    let cluster = members.initial();
    for at in [1, 2] {
        let url = members[at].peer_url();
        members[0].add_soon(&url, false).await;
        assert!(members[0].put("k", "still").await.is_ok(), "who has not come is in no quorum");
        // Kill the member several times while it joins, once also with the loss of its disk.
        for turn in 0..3 {
            if (at, turn) == (2, 2) {
                std::fs::remove_dir_all(&members[at].data).unwrap();
            }
            members[at].spawn(&[&cluster, "--initial-cluster-state=existing"]);
            until("it has an identity", async || members[at].data.join("identity").exists().then_some(()))
                .await;
            members[at].kill();
        }
        members[at].start(&[&cluster, "--initial-cluster-state=existing"]).await;
        let expected: Vec<_> = ["a", "b", "c"][..=at].iter().map(|name| (*name, true)).collect();
        members[0].until_members(&expected).await;
    }
    let listed = members[0].members().await;
    // This is most likely the leader. It hands over, and its process ends.
    let removed = id_of(&listed, "a");
    until("it is removed", async || match members[1].remove(removed).await {
        Ok(_) => Some(()),
        Err(status) if status.code() == Code::NotFound => Some(()),
        Err(_) => None,
    })
    .await;
    assert_ne!(members[0].exit_code().await, 0, "it was removed: {}", members[0].said());
    members[1].until_members(&[("b", true), ("c", true)]).await;
    until("a write", async || members[2].put("k", "two").await.ok()).await;
    // The removed member stays out, with or without its disk.
    members[0].spawn(&[&cluster, "--initial-cluster-state=existing"]);
    assert_ne!(members[0].exit_code().await, 0, "{}", members[0].said());
    assert_eq!(members[1].members().await.len(), 2);
}

#[tokio::test]
async fn a_learner_serves_little_until_it_is_promoted() {
    let mut members = prepared_cluster(&["a", "b", "c"]);
    members[0].start(&[]).await;
    members[0].put("k", "v").await.unwrap();
    let added = members[0].add_soon(&members[1].peer_url(), true).await;
    assert!(added.is_learner);
    let promote = async |members: &Cluster| {
        members[0].cluster().member_promote(MemberPromoteRequest { id: added.id }).await
    };
    let early = promote(&members).await.unwrap_err();
    assert_eq!(
        (early.code(), early.message()),
        (
            Code::FailedPrecondition,
            "etcdserver: can only promote a learner member which is in sync with leader"
        )
    );
    let second = members[0].add(&members[2].peer_url(), true).await.unwrap_err();
    assert_eq!(
        (second.code(), second.message()),
        (Code::FailedPrecondition, "etcdserver: too many learner members in cluster")
    );
    let cluster = initial_cluster(&members[..2]);
    members[1].start(&[&cluster, "--initial-cluster-state", "existing"]).await;
    members[0].until_members(&[("a", true), ("b", false)]).await;
    let refused = |status: Status| {
        assert_eq!(
            (status.code(), status.message()),
            (Code::FailedPrecondition, "etcdserver: rpc not supported for learner")
        );
    };
    refused(members[1].put("k", "w").await.unwrap_err());
    refused(members[1].get("k", false).await.unwrap_err());
    refused(members[1].cluster().member_list(MemberListRequest::default()).await.unwrap_err());
    until("it has what the leader has", async || {
        members[1].get("k", true).await.unwrap().filter(|value| value == "v")
    })
    .await;
    until("it is promoted", async || promote(&members).await.ok()).await;
    members[0].until_members(&[("a", true), ("b", true)]).await;
    members[1].put("k", "w").await.unwrap();
    let again = promote(&members).await.unwrap_err();
    assert_eq!(again.message(), "etcdserver: can only promote a learner member");

    // The member moves. Its peers find it at the address in the membership.
    let moved = free_address();
    let update = MemberUpdateRequest { id: added.id, peer_ur_ls: vec![format!("http://{moved}")] };
    members[0].cluster().member_update(update).await.unwrap();
    let updated = Instant::now();
    while updated.elapsed() < Duration::from_secs(2) {
        members[0].put("k", "until it has moved, both go on").await.unwrap();
    }
    members[1].terminate().await;
    members[1].peer = moved;
    members[1].start(&[]).await;
    until("a write of both", async || members[0].put("k", "x").await.ok()).await;
    members[0].terminate().await;
    members[0].start(&[]).await;
    until("a write of both", async || members[0].put("k", "y").await.ok()).await;
}

#[tokio::test]
async fn a_survivor_goes_on_alone_only_if_the_others_are_gone() {
    let mut members = prepared_cluster(&["a", "b", "c"]);
    let cluster = members.initial();
    members.start_all(&[&cluster]).await;
    members[0].put("k", "v").await.unwrap();
    until("it is everywhere", async || members[0].get("k", true).await.unwrap()).await;
    members[0].terminate().await;
    members[0].start(&["--force-new-cluster"]).await;
    assert_eq!(members[0].members().await.len(), 3, "the others are there: {}", members[0].said());
    for member in members.iter_mut() {
        member.kill();
    }
    members[0].start(&["--force-new-cluster"]).await;
    let alone = members[0].members().await;
    assert_eq!(alone.len(), 1, "{alone:?}");
    assert_eq!(members[0].get("k", false).await.unwrap().as_deref(), Some("v"));
    members[0].put("k", "alone").await.unwrap();
    // The remaining members no longer belong to the cluster, and learn this.
    members[1].spawn(&[&cluster]);
    assert_ne!(members[1].exit_code().await, 0, "{}", members[1].said());
    // They join as new members.
    std::fs::remove_dir_all(&members[1].data).unwrap();
    members[0].add_soon(&members[1].peer_url(), false).await;
    members[1].start(&[&cluster, "--initial-cluster-state=existing"]).await;
    members[0].until_members(&[("a", true), ("b", true)]).await;
}
