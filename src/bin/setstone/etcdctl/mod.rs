//! The commands, flags and variables of etcdctl, so that scripts written for it work.
//!
//! `setstone member list` and `setstone get k -w json` work as with etcdctl. `setstone etcdctl …`, or a link named
//! `etcdctl`, also takes etcdctl's output format (`super::printing::write_out`) and exit codes by default.
//!
//! | Module | Purpose |
//! |---|---|
//! | `call` | how the program was called: etcdctl's name, variables and exit codes |
//! | `options` | etcdctl's global flags |
//! | `endpoint`, `member`, `downgrade`, `mirror`, `perf`, `datascale` | commands that only etcdctl has |
//! | `tidying` | the end of `perf` and `datascale` |

pub(super) mod call;
pub(super) mod datascale;
pub(super) mod downgrade;
pub(super) mod endpoint;
pub(super) mod member;
pub(super) mod mirror;
pub(super) mod options;
pub(super) mod perf;
#[cfg(test)]
mod tests;
mod tidying;

use std::io::Write;

use clap::Args;
use setstone::internal::node::ETCD_VERSION;

use super::exit::{Exit, Failure};

/// Run a command as etcdctl does: with its output format and its exit codes
#[derive(Args, Clone, Debug)]
#[command(after_help = PAGE)]
pub(super) struct Page {}

/// All commands and flags of etcdctl that work, for `setstone help etcdctl`.
pub(super) const PAGE: &str = "\
Scripts written for etcdctl work with `setstone etcdctl` in its place, or with a link of that name:
  setstone etcdctl get --prefix /services/ --print-value-only
  ln -s setstone etcdctl

These commands also work without the word etcdctl:
  get, put, del, txn, watch, lease, lock, elect, alarm, defrag, snapshot, auth, user, role,
  completion
  compaction REVISION                      same as compact
  endpoint health|status|hashkv            --cluster asks all members
  member list|add|update|promote|remove
  move-leader ID
  make-mirror DESTINATION                  copies keys to another cluster, and then every change
  check perf                               tests whether the cluster keeps up with a load
  check datascale                          measures the memory that a load of keys takes
  downgrade validate|enable|cancel         answered as by an etcd that cannot be downgraded
  version

Flags for all commands, before or after the command:
  -w, --write-out simple|json|fields|table
                                           output of etcdctl. Without it, commands that Setstone
                                           has, too, print Setstone's own format
  --command-timeout TIME                   same as --timeout
  --dial-timeout TIME                      time to open a connection
  --auth-jwt-token TOKEN                   token of a user, instead of --user and --password
  -d, --discovery-srv DOMAIN               takes the endpoints from SRV records; also
                                           --discovery-srv-name and --insecure-discovery
  --endpoints, --cacert, --cert, --key, --insecure-skip-tls-verify, --user, --password
  --keepalive-time, --keepalive-timeout, --max-request-bytes, --max-recv-bytes,
  --insecure-transport, --debug            accepted without effect

Flags of single commands:
  get --print-value-only --consistency --min-mod-rev --max-mod-rev --min-create-rev
      --max-create-rev --stream
  del --range    txn --interactive    user get --detail    user add|passwd --interactive

`snapshot restore` refuses --data-dir, --skip-hash-check and the other flags of etcdutl. Use
`setstone serve --seed` or etcdutl instead.

Unlike in etcdctl:
  del FROM TO without --range deletes at once, instead of waiting two seconds.
  -w table works for every command with a table. Only the tables of etcd's tools get frames.
  -w json of watch prints one document for each change. Its header has only the revision.
  -w protobuf is refused. -w json has the same fields.
  An endpoint without a host, such as :2379, is printed as 127.0.0.1.
  If --endpoints is repeated, only the last list counts.
  With --discovery-srv and no --cacert, a certificate must name its record's host, not the domain.

A variable sets each global flag, such as ETCDCTL_ENDPOINTS. The SETSTONE_ variables come first. A watch
takes its key from ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END.

Example:
  ETCDCTL_ENDPOINTS=a:2379,b:2379 setstone endpoint health";

/// Completes the endpoints without a host, such as `:2379`. As in Go, they mean this machine.
pub(super) fn with_hosts(endpoints: &str) -> String {
    let complete = |endpoint: &str| match endpoint.trim().rsplit_once(':') {
        Some((scheme @ ("" | "http://" | "https://"), port))
            if port.trim_end_matches('/').parse::<u16>().is_ok() =>
        {
            format!("{scheme}127.0.0.1:{port}")
        }
        _ => endpoint.to_owned(),
    };
    endpoints.split(',').map(complete).collect::<Vec<_>>().join(",")
}

/// Prints the versions of the program and of the API.
pub(super) fn version(out: &mut dyn Write) -> Result<Exit, Failure> {
    let api = ETCD_VERSION.rsplit_once('.').map_or(ETCD_VERSION, |(minor, _)| minor);
    writeln!(out, "setstone version: {}\nAPI version: {api}", super::VERSION)?;
    Ok(Exit::Ok)
}
