//! Errors of the client as text for people: what happened, and what to do next. Pure.

use setstone::Error;

/// Texts of members and of the operating system, and what to do. The first match counts.
const ADVICE: [(&str, &str); 33] = [
    // First, because it quotes a prefix.
    ("prefix limit exceeded", "delete keys, which `setstone du` helps to find, or raise the limit"),
    ("unknown service setstone.sharing", "the server is an etcd, or a Setstone that is too old"),
    ("alert: CertificateRequired", "the member demands a client certificate; add --cert and --key"),
    (
        "alert: UnsupportedCertificate",
        "--cert is not for clients; issue one with the extended key usage clientAuth",
    ),
    (
        "alert: BadCertificate",
        "the member demands a certificate of its CA, for the usage clientAuth; check --cert",
    ),
    (
        "alert: UnknownCA",
        "the member does not trust the CA of --cert, or --cert lacks an intermediate certificate",
    ),
    ("alert: CertificateExpired", "renew --cert"),
    ("no client port", "--endpoints needs the client port, 2379 by default; the admin port is for --admin"),
    ("does not use TLS", "--endpoints needs the client port, 2379 by default; the admin port has no TLS"),
    ("user name is empty", "authentication is enabled; add --user NAME"),
    ("authentication failed", "check --user and its password"),
    ("authentication is not enabled", "remove --user, or run `setstone auth enable`"),
    ("permission denied", "use --user with a user whose roles allow this"),
    ("has been compacted", "use a newer revision"),
    ("is a future revision", "use an older revision"),
    (
        "database space exceeded",
        "the quota or a volume is full. `setstone compact` frees deleted keys; `setstone status` shows the next step",
    ),
    ("too many leases", "revoke some; `setstone top --by user` shows who grants them"),
    ("corrupt cluster", "`setstone alarm list` names the members that differ"),
    ("lease not found", "`setstone lease list` shows the leases"),
    ("member not found", "`setstone members` shows the members"),
    ("key not found", "write the key with a value first"),
    ("key is not provided", "name a key"),
    ("request is too large", "split it"),
    ("too many requests", "try again later"),
    ("not leader", "add the leader to --endpoints; `setstone status` shows it"),
    ("no leader", "`setstone status` shows why"),
    ("at --from", "check --from and its options, and whether the source runs"),
    ("refused", "check --endpoints, and whether the member runs"),
    ("UnknownIssuer", "name the CA of the member's certificate with --cacert"),
    ("NotValidForName", "use a name of the member's certificate in --endpoints"),
    ("certificate", "check --cacert, --cert and --key"),
    ("lookup address", "check the names in --endpoints"),
    ("request timed out", "try again, or raise --timeout"),
];

/// Why a cluster refuses a limit with a name.
pub(crate) const NAMES_NEED_LEVEL: &str = "the name of a limit needs level 7, which the cluster reaches when all members \
    have run 0.9.0 or newer for --level-delay; wait for that, or leave the name out";

/// What to do after a write without an answer.
const OUTCOME_UNKNOWN: &str = "the change may still be made, even after a read that does not show it; \
    repeat it only if it is safe to apply twice";

/// gRPC's code for a member that is not available.
const UNAVAILABLE: i32 = 14;

/// Returns the text of an error.
pub(super) fn describe(error: &Error) -> String {
    match error {
        // The code says nothing that the text does not say.
        Error::Remote { text, .. } => text.clone(),
        Error::TimedOut => "no member answered in time".to_owned(),
        _ => error.to_string(),
    }
}

/// Returns the text of an error, followed by the next step if there is one.
pub(super) fn explain(error: &Error) -> String {
    let text = describe(error);
    // A demoted cluster appends this refusal for released clients. Its advice would switch the regions back.
    if let Some(text) = text.strip_suffix(&format!(": etcdserver: {}", setstone::client::Refusal::Following))
    {
        return text.into();
    }
    // Released clients recognize this refusal by its text, whose advice suits only a move from etcd.
    if let Some(start) = text.strip_suffix(&setstone::client::Refusal::Following.to_string()) {
        return format!(
            "{start}the store follows another one and can only be read; write to its source, or see `setstone status`"
        );
    }
    let known = ADVICE.iter().find(|(part, _)| text.contains(part)).map(|(_, advice)| *advice);
    let advice = match error {
        // The member has named the next step.
        Error::Remote { .. } if text.contains("`setstone snapshot save") => None,
        _ if error.is_outcome_unknown() => Some(OUTCOME_UNKNOWN),
        Error::TimedOut => Some("try again, or raise --timeout"),
        Error::Remote { code: UNAVAILABLE, .. } => {
            Some(known.unwrap_or("try again; `setstone status` shows the members"))
        }
        _ => known,
    };
    advice.map_or(text.clone(), |advice| format!("{text}; {advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_ends_in_what_to_do_and_not_in_a_code() {
        let remote = |code, text: &str, outcome_unknown| {
            explain(&Error::Remote { code, text: text.into(), outcome_unknown })
        };
        for (shown, expected) in [
            (
                remote(14, "a:1: Connection refused (os error 111)", false),
                "a:1: Connection refused (os error 111); check --endpoints, and whether the member runs",
            ),
            (
                remote(3, "etcdserver: user name is empty", false),
                "etcdserver: user name is empty; authentication is enabled; add --user NAME",
            ),
            (
                remote(3, "etcdserver: duplicate key given in txn request", false),
                "etcdserver: duplicate key given in txn request",
            ),
            (remote(14, "x", false), "x; try again; `setstone status` shows the members"),
            (explain(&Error::TimedOut), "no member answered in time; try again, or raise --timeout"),
            (explain(&Error::Invalid("x".into())), "invalid request: x"),
        ] {
            assert_eq!(shown, expected);
        }
        assert!(remote(14, "x", true).starts_with("x; the change may still be made, even after a read"));
    }
}
