//! Text helpers for messages to people.

use std::fmt::Display;

use crate::identity::{Membership, NodeId};

/// Returns the name of a member's pod, or its id if it has published no name.
pub(crate) fn name_in(membership: &Membership, id: NodeId) -> String {
    let named = membership.member(id).filter(|member| !member.name.is_empty());
    named.map_or_else(|| id.to_string(), |member| member.name.clone())
}

/// Joins items with commas: `a, b, c`.
pub(in crate::membership) fn list<'a, T: Display + 'a>(items: impl IntoIterator<Item = &'a T>) -> String {
    items.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Returns the text as one word of a shell command.
pub(in crate::membership) fn shell_word(text: &str) -> String {
    if text.chars().all(|letter| letter.is_ascii_alphanumeric() || "/.:_-".contains(letter)) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
