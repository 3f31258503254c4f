//! Why the founders of a cluster wait. Values only.

/// A reason to wait, for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Objection {
    /// What the founders wait for.
    pub(crate) waiting_for: String,
    /// The ways out. Empty if the wait ends by itself.
    pub(crate) hint: String,
}

/// An objection to a first bootstrap, by what ends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// An earlier cluster may have left data. `setstone bootstrap` gives that up.
    Overrulable(Objection),
    /// No command helps.
    Firm(Objection),
}
