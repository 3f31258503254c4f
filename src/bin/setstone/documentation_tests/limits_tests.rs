//! Generates the tables of limits from their constants. The limits of files stay written, because each of their
//! constants is private to its parser.

use std::time::Duration;

use bytesize::ByteSize;
use setstone_types::limits::{self, Threshold};

use super::{assert_generated, table};

fn count(number: usize) -> String {
    match number {
        ..1_000 => number.to_string(),
        _ => format!("{},{:03}", count(number / 1_000), number % 1_000),
    }
}

fn bytes(number: usize) -> String {
    ByteSize(number as u64).to_string().replace(".0 ", " ")
}

fn time(time: Duration) -> String {
    match time.as_secs() {
        seconds if seconds > 60 && seconds.is_multiple_of(60) => format!("{} minutes", seconds / 60),
        _ => format!("{} s", time.as_secs_f64()),
    }
}

fn connections() -> String {
    table(
        ["Connections", "In total", "From one address"],
        &[
            [
                "client port",
                &count(limits::CLIENT_CONNECTIONS),
                &format!("{} (`--max-connections-per-address`)", count(limits::CONNECTIONS_PER_ADDRESS)),
            ],
            ["peer port", &count(limits::PEER_CONNECTIONS), &count(limits::PEER_CONNECTIONS_PER_ADDRESS)],
            ["admin port", &count(limits::ADMIN_CONNECTIONS), &count(limits::ADMIN_CONNECTIONS_PER_ADDRESS)],
        ],
    )
}

fn times() -> String {
    table(
        ["Time", "Limit"],
        &[
            ["until a new connection sends its first bytes", &time(limits::CONNECTION_HEADER_TIMEOUT)],
            [
                "for a request to arrive. Only the admin port closes idle connections",
                &time(limits::REQUEST_BODY_TIMEOUT),
            ],
            ["of silence, before the member probes a connection", &time(limits::CLIENT_PING_INTERVAL)],
            ["for the reply to that probe", &time(limits::CLIENT_PING_TIMEOUT)],
            ["for which a client may leave responses unread", &time(limits::UNREAD_TIMEOUT)],
        ],
    )
}

fn requests() -> String {
    table(
        ["Requests", "Limit"],
        &[
            [
                "requests and new connections per second from one address",
                "none by default (`--max-requests-per-address`)",
            ],
            ["bytes per second from one address", "none by default (`--max-bytes-per-address`)"],
            [
                "streams of one connection, as far as the memory budget allows",
                &count(limits::STREAMS_PER_CONNECTION as usize),
            ],
            ["headers of a request", &bytes(limits::REQUEST_HEADER_BYTES as usize)],
            ["one request message", &bytes(limits::RECEIVED_MESSAGE_BYTES)],
            [
                "elements in all lists of one request, counted before it is decoded",
                &format!(
                    "{}, or [more with higher limits](docs/differences.md#limits-that-etcd-lacks). Backups, a standby's \
             changes and forwarded writes may have one more for every 3 to 6 bytes",
                    count(limits::LIST_ELEMENTS)
                ),
            ],
            ["one response", &bytes(limits::ANSWER_BYTES + 1)],
            ["gzip members in one message", &count(limits::GZIP_MEMBERS)],
            [
                "cancelled calls of a connection that the member has not yet started. More close the connection",
                &count(limits::CANCELLED_CALLS),
            ],
            [
                "streams that the member resets in the life of a connection. More close the connection",
                &count(limits::RESET_STREAMS),
            ],
            ["passwords that are hashed at a time", &count(limits::PASSWORDS_AT_A_TIME)],
            [
                "logins that are hashed or waiting. One user gets half of them",
                &count(3 * limits::PASSWORDS_WAITING),
            ],
        ],
    )
}

fn memory() -> String {
    table(
        ["Memory", "Limit"],
        &[
            [
                "calls, responses and watchers of all clients (`--memory-budget`)",
                "[depends on the memory limit](docs/operating.md#memory)",
            ],
            [
                "one connection's calls, at each [stage](docs/design/isolation.md) of their processing",
                "half of the budget",
            ],
            ["one connection's watchers", "a quarter of the budget"],
            [
                "one connection's unread responses, before further ones wait",
                &bytes(limits::UNREAD_ANSWER_BYTES),
            ],
            [
                "one connection's lists and events, before further ones wait",
                &format!("{}, growing while it stays full", bytes(Threshold::ReadBytesPerConnection.real())),
            ],
            [
                "one connection's unanswered writes, before further ones wait",
                &bytes(Threshold::WaitingWriteBytes.real()),
            ],
            [
                "events queued for one connection. Beyond this, the member reads them from the history",
                &bytes(limits::WATCH_QUEUE_BYTES),
            ],
            ["lines queued for the audit log", &bytes(limits::AUDIT_QUEUE_BYTES)],
        ],
    )
}

fn beyond_etcd() -> String {
    table(
        ["What", "Limit"],
        &[
            ["nesting depth of transactions", &count(limits::TXN_NESTING)],
            ["`--max-txn-ops`", &count(limits::TXN_OPERATIONS_MAX)],
            [
                "elements in all lists of a request, such as the comparisons and operations of all nested \
             transactions",
                &format!(
                    "the largest of {}, 3 × `--max-txn-ops`, and `--max-request-bytes` / 24. A transaction above it gets \
             \"too many operations\"",
                    count(limits::LIST_ELEMENTS)
                ),
            ],
            ["[leases](sharing.md#leases). Further grants get \"too many leases\"", &count(limits::LEASES)],
            ["users", &count(limits::USERS)],
            ["roles", &count(limits::ROLES)],
            [
                "[waiting logins](users.md#tokens-and-passwords) of one user from one address. Further ones get \"too \
             many requests\"",
                &count(limits::PASSWORDS_WAITING),
            ],
            [
                "[snapshot downloads](backup.md#save) from one member at a time",
                &count(limits::SNAPSHOT_CLIENTS),
            ],
            ["a client's pause during a snapshot download", &time(limits::SNAPSHOT_STALL)],
            [
                "time to finish reading a long response after its revision has been compacted",
                &time(limits::VIEW_TIME),
            ],
            [
                "connections, streams and memory",
                "[a share for each client](../SECURITY.md#limits); above it, the client waits or gets a retryable \
             error",
            ],
        ],
    )
}

#[test]
fn the_tables_of_limits_are_what_the_constants_say() {
    assert_generated(
        "SECURITY.md",
        &[("connections", connections()), ("times", times()), ("requests", requests()), ("memory", memory())],
    );
    assert_generated("docs/differences.md", &[("limits", beyond_etcd())]);
}
