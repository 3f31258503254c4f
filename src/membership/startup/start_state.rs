//! What the starter reports to `node` and to people.

use crate::identity::Member;
use crate::membership::ports::local::Prepared;
use crate::membership::probes::needed::Needed;
use crate::membership::values::action::Action;
use crate::membership::values::answers::Answers;

/// The hint for a disk that is refused.
const REFUSED: &str = "give this member its own volume. Empty this one only after `setstone snapshot save --data-dir`: it may \
                       be the only copy of its data";

/// What `node` must do now. `node` sees only the newest step and can miss earlier ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Do not start consensus yet. If it runs, keep it held.
    Wait,
    /// As `Wait`, but an administrator must intervene. Do not change the disk.
    Refuse,
    /// Store durably that the disk is lost, and stop consensus if it runs. The starter decides again when
    /// [`crate::membership::Local::disk`] reports the disk as lost.
    BecomeLost,
    /// End the process without changing the disk. The next process decides anew.
    Stop,
    /// Start consensus and initialise the cluster with these voters. All founders have stored their
    /// identities.
    Initialise(Prepared),
    /// Make the disk the only member of a new cluster, with this name and address. Then end the process; the
    /// next one resumes as that member.
    Recover(Member),
    /// Start consensus if it does not run, and hold it: it accepts no entry, grants no vote and does not
    /// campaign.
    Hold,
    /// Start consensus if it does not run, and let it take part.
    Release,
}

/// State of the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StartState {
    /// What `node` must do.
    pub step: Step,
    /// Result of the start table.
    pub action: Action,
    /// The decision or what the pod waits for, for people.
    pub text: String,
    /// Command that would help.
    pub hint: Option<String>,
    /// Missing pods that the cluster needs; an input of readiness.
    pub needed: Needed,
    /// Whether a peer knows a leader; an input of readiness where consensus does not run.
    pub leader_known: bool,
    /// Whether a leader reports this pod's ordinal as outside the desired range, and its own `StatefulSet` does not contradict.
    pub outside: bool,
    /// Answers of the peers.
    pub answers: Answers,
}

impl StartState {
    pub(in crate::membership) fn new() -> Self {
        let waiting_for = "the first answers".to_owned();
        Self {
            step: Step::Wait,
            text: format!("waiting for {waiting_for}"),
            action: Action::Wait { waiting_for, hint: None, ask_service: false },
            hint: None,
            needed: Needed::default(),
            leader_known: false,
            outside: false,
            answers: Answers::default(),
        }
    }
}

/// Returns the text of a decision, and the command that helps.
pub(in crate::membership) fn describe(step: &Step, action: &Action, own: u16) -> (String, Option<String>) {
    if let Step::Initialise(prepared) = step {
        return (format!("bootstrapped cluster {}", prepared.cluster), None);
    }
    match action {
        Action::Refuse { reason } => (format!("refusing the disk: {reason}"), Some(REFUSED.into())),
        Action::BecomeLost { reason } => (format!("the disk is lost: {reason}"), None),
        Action::Stop { reason } => (format!("stopping: {reason}"), None),
        Action::HoldResume { waiting_for } => (format!("held, waiting for {waiting_for}"), None),
        Action::Release => ("taking part".into(), None),
        Action::Recover { cluster } => (
            format!(
                "continuing alone, in a new cluster that replaces {cluster}, as an administrator requested"
            ),
            None,
        ),
        Action::Rejoin { cluster, leader } => {
            (format!("waiting to be admitted again to cluster {cluster}, whose leader is {leader}"), None)
        }
        Action::Join { cluster, leader } => {
            (format!("waiting to be admitted to cluster {cluster}, whose leader is {leader}"), None)
        }
        Action::Bootstrap { .. } if *step == Step::Stop => {
            ("stopping: the bootstrap that this disk was prepared for was abandoned; restarting".into(), None)
        }
        Action::Bootstrap { coordinator, .. } if *coordinator == own => {
            ("bootstrapping a cluster with all expected members".into(), None)
        }
        Action::Bootstrap { coordinator, .. } => {
            (format!("waiting for ordinal {coordinator}, the lowest, to bootstrap the cluster"), None)
        }
        Action::Wait { waiting_for, hint, .. } => (format!("waiting for {waiting_for}"), hint.clone()),
    }
}

/// Logs a new state, once per change of its text.
pub(super) fn log_state(step: &Step, text: &str, hint: Option<&str>) {
    match step {
        Step::Refuse => tracing::error!(hint, "{text}"),
        // A disk that was removed or rolled back needs no person. Scaling down removes disks, too.
        Step::Stop | Step::BecomeLost => tracing::warn!(hint, "{text}"),
        _ => tracing::info!(hint, "{text}"),
    }
}
