//! Faults that clients do not notice yet: damage, missing members, broken links, unusable TLS files or backup keys, and
//! lost audit lines.

use std::time::Duration;

use super::codes::Code;
use crate::limits;
use crate::status::{BrokenLink, MemberStatus, MissingMembers, Problem, UnusableCertificate};

/// Time for which the TLS files of a port may be unusable. A rotation replaces them one after the other.
const ROTATION_PATIENCE: Duration = Duration::from_secs(30);

pub(super) fn of_faults(status: &MemberStatus) -> Vec<Problem> {
    let (name, mut found) = (&status.name, Vec::new());
    if status.disk.damaged {
        found.push(
            Code::StateDamaged.at(name, "its data is damaged, and not repaired; its log has the details"),
        );
    }
    let missing = status.missing_members.as_ref();
    found.extend(
        missing.filter(|missing| missing.seconds >= limits::ARRIVAL_PATIENCE.as_secs()).map(of_missing),
    );
    for BrokenLink { from, to, seconds } in &status.broken_links {
        if *seconds >= limits::LINK_PATIENCE.as_secs() {
            found.push(
                Code::LinkBroken
                    .at(from, format!("it cannot reach the peer port of {to}, although both run")),
            );
        }
    }
    for voter in &status.lagging_voters {
        let text =
            "it answers its leader, but has lacked committed writes for a minute, and does not catch up";
        found.push(Code::VoterLags.at(voter, text));
    }
    for UnusableCertificate { port, error, seconds } in &status.unusable_certificates {
        if *seconds >= ROTATION_PATIENCE.as_secs() {
            let text = format!("the changed TLS files of the {port} port cannot be used: {error}");
            found.push(Code::CertificateUnusable.at(name, text));
        }
    }
    if let Some(reason) = &status.audit_loss {
        found.push(Code::AuditLinesLost.at(name, format!("its audit log has lost lines: {reason}")));
    }
    if let Some(error) = &status.backup_key_error {
        let mut problem = Code::BackupKeyUnusable.at(name, format!("it uploads nothing, because {error}"));
        if status.backup_keys.is_none() {
            problem.next_step =
                "restart it with --backup-key-file, and with age+ before --backup-to. To end \
                                 encryption, name a new folder"
                    .into();
        }
        found.push(problem);
    }
    if status.backup_key_file_replaced {
        found.push(Code::BackupKeysDiffer.at(
            name,
            "its key file is unusable, or lacks the keys to which it encrypts; correct it before a restart",
        ));
    }
    if !status.backup_keys_lacked_by.is_empty() {
        let peers = status.backup_keys_lacked_by.join(", ");
        found
            .push(Code::BackupKeysDiffer.at(name, format!("its key file has no key in common with {peers}")));
    }
    found
}

fn of_missing(&MissingMembers { count, first_ordinal, added_by_hand, .. }: &MissingMembers) -> Problem {
    if added_by_hand {
        let next_step = "start them, or remove them with `etcdctl member remove`".into();
        Problem {
            next_step,
            ..Code::MembersMissing.at("", format!("{count} of the added members did not join"))
        }
    } else {
        let text =
            format!("{count} of the desired pods did not join; the first has the ordinal {first_ordinal}");
        Code::MembersMissing.at("", text)
    }
}
