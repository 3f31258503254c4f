//! A program for d0b9095 (0.2.0). It names every field of the configuration and every refusal.

use setstone::client::{Client, Kv, Put};
use setstone::config::{Maintenance, Tuning};
use setstone::mvcc::command::Refusal;
use setstone::{Config, Error, Node};

fn config() -> Config {
    let config = Config::in_memory("old");
    let Config {
        name: _,
        data: _,
        cluster: _,
        serve_clients: _,
        listen_client: _,
        listen_peer: _,
        listen_admin: _,
        client_tls: _,
        peer_tls: _,
        also_listen: _,
        unix_sockets: _,
        advertise_client: _,
        cors: _,
        pages: _,
        dns_server: _,
        auth: _,
        seed: _,
        root_password_file: _,
        tuning: _,
        requests: _,
        slow_requests: _,
        traces: _,
        per_address: _,
        size_from: _,
        api_server: _,
        max_voters: _,
        drain_delay: _,
        grace_period: _,
    } = config;
    let Tuning {
        engine_cache_bytes: _,
        log_segment_bytes: _,
        log_cache_bytes: _,
        log_bytes_before_snapshot: _,
        log_entries_kept: _,
        heartbeat: _,
        election_min: _,
        election_max: _,
        level_delay: _,
        lease_checkpoint: _,
        watch_progress_interval: _,
        watch_queue_bytes: _,
        fsync: _,
        maintenance: _,
    } = config.tuning;
    let Maintenance {
        quota_bytes: _,
        disk_reserve_bytes: _,
        auto_compaction: _,
        corrupt_check_at_start: _,
        corrupt_check_interval: _,
        backups: _,
    } = config.tuning.maintenance;
    config
}

fn lacks_lease(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::LeaseNotFound => true,
        Refusal::KeyNotFound
        | Refusal::Compacted
        | Refusal::FutureRevision
        | Refusal::Unreadable
        | Refusal::LeaseExists
        | Refusal::LeaseTtlTooLarge
        | Refusal::TooManyLeases
        | Refusal::NoSpace
        | Refusal::Corrupt
        | Refusal::TooManyAlarms
        | Refusal::RestoreUnknown
        | Refusal::RestoreDamaged
        | Refusal::RestoreIncomplete
        | Refusal::NotEmpty
        | Refusal::Following
        | Refusal::NotFollowing
        | Refusal::NotContinued
        | Refusal::UserEmpty
        | Refusal::AuthRevisionOld
        | Refusal::PermissionDenied
        | Refusal::UserNotFound
        | Refusal::UserExists
        | Refusal::RoleEmpty
        | Refusal::RoleNotFound
        | Refusal::RoleExists
        | Refusal::RoleNotGranted
        | Refusal::PermissionNotGranted
        | Refusal::RootUserMissing
        | Refusal::RootRoleMissing
        | Refusal::InvalidAuthManagement
        | Refusal::AuthDisabled
        | Refusal::AuthFailed
        | Refusal::TooManyUsers => false,
    }
}

#[tokio::test]
async fn it_embeds_a_member() {
    let node = Node::start(config()).await.unwrap();
    let store = node.client();
    Kv::put(&store, "greeting", "hello").await.unwrap();
    assert_eq!(Kv::get(&store, "greeting").await.unwrap().unwrap().value, "hello");
    let refused = Client::put(&store, Put { key: "k".into(), lease: 7, ..Put::default() }).await;
    assert!(matches!(&refused, Err(Error::Refused(refusal)) if lacks_lease(refusal)));
    node.shutdown().await;
}
