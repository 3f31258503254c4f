//! The name of a snapshot between members. It tells the receiver the form and the length of the transfer.

use crate::storage::snapshot::{Form, Outgoing, SnapshotFile};

/// Beginning of the name of a transfer of pages. The length of the snapshot's own file follows.
const PAGES: &str = "pages-";

/// Returns the name under which `sender` sends `file`.
pub(super) fn of(sender: u64, file: &SnapshotFile, outgoing: &Outgoing) -> String {
    let name = format!("{sender}-{}-{}-{}", file.id.term, file.id.index, outgoing.length());
    match outgoing.form() {
        Form::File => name,
        Form::Pages(file_length) => format!("{PAGES}{file_length}-{name}"),
    }
}

/// Returns the length of the transfer in bytes; `None` if this is no name.
pub(super) fn length(name: &str) -> Option<u64> {
    name.rsplit('-').next()?.parse().ok()
}

/// Returns the index of the snapshot's last entry; `None` if this is no name.
pub(super) fn index(name: &str) -> Option<u64> {
    name.rsplit('-').nth(1)?.parse().ok()
}

pub(super) fn form(name: &str) -> Form {
    let file_length = name.strip_prefix(PAGES).and_then(|rest| rest.split('-').next()?.parse().ok());
    file_length.map_or(Form::File, Form::Pages)
}
