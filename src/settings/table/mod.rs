//! All settings, by topic. A new setting is one more row, and a field of `Extras` that the node reads.

mod clients;
mod member;
mod security;
mod upkeep;

use super::setting::Setting;

/// The settings under their headings, in the order in which they are listed and applied.
pub const GROUPS: [(&str, &[Setting]); 8] = [
    ("The member and its cluster", member::PLACE),
    ("Ports", member::PORTS),
    ("Limits for clients", clients::LIMITS),
    ("TLS", security::TLS),
    ("Users", security::USERS),
    ("Consensus and storage", upkeep::STORAGE),
    ("Maintenance and backups", upkeep::MAINTENANCE),
    ("Log and traces", clients::REPORTS),
];

/// Returns all settings.
pub fn all() -> impl Iterator<Item = &'static Setting> {
    GROUPS.into_iter().flat_map(|(_, settings)| settings)
}

/// Returns the setting with this name.
pub fn find(name: &str) -> Option<&'static Setting> {
    all().find(|setting| setting.name == name)
}
