//! Whether a folder is encrypted, for a member that may list it but cannot read its newest backup
//! (docs/design/encryption.md). Pure.
//!
//! Without a note, as before 0.9.0, a backup counts as encrypted unless it has the size of a plain one, which is 32
//! above a multiple of 512. So a compressed one counts too.
//!
//! A lasting refusal to read that backup must not block uploads, or a plain location would get no usable backup after a
//! change of the bucket's own key. Empty files in `lineage/`, such as `n1.encrypted` and `n2.plain`, decide then: the highest
//! number wins, and `encrypted` wins a tie. Members add one when the form changes, and never remove one.

use super::catalog::Catalog;
use super::notes::{FormNote, Note};
use crate::etcd::reader::SECTOR;
use crate::place::name::Name;

/// Length of the digest at the end of a backup.
const DIGEST_BYTES: u64 = 32;

/// How a member writes its full backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Plain,
    Compressed,
    Encrypted,
}

/// Returns the note that a member writes before it uploads, if the listing would not tell its form.
pub fn missing_note(catalog: &Catalog, own: Form) -> Option<Note> {
    let is_encrypted = own == Form::Encrypted;
    // The size of a plain backup tells its form.
    let is_told = catalog.form.map_or(own == Form::Plain, |note| note.is_encrypted == is_encrypted);
    let turn = catalog.form.map_or(0, |note| note.turn).saturating_add(1);
    (!is_told).then_some(Note::Form(FormNote { turn, is_encrypted }))
}

/// Returns whether a member without a key must take the newest backup, which it cannot read, for encrypted.
pub fn looks_encrypted(catalog: &Catalog, newest: &Name) -> bool {
    if let Some(note) = catalog.form {
        return note.is_encrypted;
    }
    // Before version 0.9.0, members wrote no note. A backup without the size of a database is compressed or
    // encrypted, and a doubt must not end in plain text.
    let name = newest.to_string();
    let is_packed = |bytes: u64| bytes > DIGEST_BYTES && bytes % SECTOR != DIGEST_BYTES;
    catalog.files.iter().any(|file| file.name == name && is_packed(file.bytes))
}

#[cfg(test)]
mod tests {
    use super::Form::{Compressed, Encrypted, Plain};
    use super::*;
    use crate::identity::ClusterId;
    use crate::place::Found;

    const NEWEST: Name = Name { cluster: ClusterId(7), seconds: 1, revision: 1, member: 0 };
    const DATABASE: u64 = 20_480 + DIGEST_BYTES;
    const PACKED: u64 = 1_111;

    fn folder(bytes: u64, notes: &[&str]) -> Catalog {
        let mut catalog =
            Catalog::new(vec![Found { name: NEWEST.to_string(), bytes, modified_millis: 0 }], &[]);
        for note in notes {
            catalog.add(Note::parse(note).expect("it is a note"));
        }
        catalog
    }

    #[test]
    fn the_newest_note_tells_the_form_and_without_one_the_size() {
        for (bytes, notes, is_encrypted) in [
            (DATABASE, &["n1.encrypted"][..], true),
            (PACKED, &["n1.plain"], false),
            (PACKED, &["n10.plain", "n9.encrypted"], false),
            (PACKED, &["n2.encrypted", "n2.plain"], true),
            (DATABASE, &[], false),
            (0, &[], false),
            (PACKED, &[], true),
        ] {
            assert_eq!(
                looks_encrypted(&folder(bytes, notes), &NEWEST),
                is_encrypted,
                "{bytes} bytes, {notes:?}"
            );
        }
    }

    #[test]
    fn a_member_notes_its_form_unless_the_listing_tells_it() {
        for (notes, own, written) in [
            (&[][..], Plain, None),
            (&[], Compressed, Some("lineage/n1.plain")),
            (&[], Encrypted, Some("lineage/n1.encrypted")),
            (&["n1.encrypted"], Encrypted, None),
            (&["n1.encrypted"], Plain, Some("lineage/n2.plain")),
            (&["n1.encrypted", "n2.plain"], Compressed, None),
            (&["n1.encrypted", "n2.plain"], Encrypted, Some("lineage/n3.encrypted")),
        ] {
            let note = missing_note(&folder(DATABASE, notes), own).map(|note| note.to_string());
            assert_eq!(note.as_deref(), written, "{notes:?}, {own:?}");
        }
    }
}
