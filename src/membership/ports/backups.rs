//! The folder of backups, as the starter needs it before it founds a cluster.

/// Why a founder waits for an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Objection {
    /// What it waits for, for people.
    pub(crate) waiting_for: String,
    /// The ways out.
    pub(crate) hint: String,
}

/// Whether the backups allow a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Clearance {
    /// The first look at the folder has not ended.
    Pending,
    /// Only `setstone bootstrap` founds a cluster.
    Refused(Objection),
    Granted,
}

/// The folder to which a new cluster would upload.
pub(crate) trait BackupCheck: Send + Sync {
    /// Returns the result of the last look at the folder, and asks for another one.
    fn clearance(&self) -> Clearance;
}
