//! Faults that clients do not notice yet: damage, missing members, unusable TLS files or backup keys, and lost audit lines.

use super::codes::Code;
use crate::core::limits;
use crate::core::status::{MemberStatus, MissingMembers, Problem, UnusableCertificate};

pub(super) fn of_faults(status: &MemberStatus) -> Vec<Problem> {
    let (name, mut found) = (&status.name, Vec::new());
    if status.disk.damaged {
        found.push(
            Code::StateDamaged.at(name, "its data is damaged, and not repaired; its log has the details"),
        );
    }
    if let Some(MissingMembers { count, first_ordinal, seconds }) = status.missing_members
        && seconds >= limits::ARRIVAL_PATIENCE.as_secs()
    {
        let text =
            format!("{count} of the desired pods did not join; the first has the ordinal {first_ordinal}");
        found.push(Code::MembersMissing.at("", text));
    }
    for UnusableCertificate { port, error, seconds } in &status.unusable_certificates {
        if *seconds >= limits::ROTATION_PATIENCE.as_secs() {
            let text = format!("the changed TLS files of the {port} port cannot be used: {error}");
            found.push(Code::CertificateUnusable.at(name, text));
        }
    }
    if let Some(reason) = &status.audit_loss {
        found.push(Code::AuditLinesLost.at(name, format!("its audit log has lost lines: {reason}")));
    }
    if let Some(error) = &status.backup_key_error {
        found.push(Code::BackupKeyUnusable.at(name, format!("it uploads nothing, because {error}")));
    }
    if status.backup_key_file_replaced {
        found.push(
            Code::BackupKeysDiffer.at(name, "its key file no longer has the keys to which it encrypts"),
        );
    }
    if !status.backup_keys_lacked_by.is_empty() {
        let peers = status.backup_keys_lacked_by.join(", ");
        found.push(Code::BackupKeysDiffer.at(name, format!("{peers} cannot decrypt its backups")));
    }
    found
}
