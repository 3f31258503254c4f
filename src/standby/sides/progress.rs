//! How the protocol talks to the operator.

use std::rc::Rc;

use crate::error::Error;

/// Shows what a command does while it runs.
pub trait Observer {
    /// Says what happens only once.
    fn tell(&self, text: &str);

    /// Shows the revisions of the cluster and of its source.
    fn lag(&self, revision: i64, newest: i64);

    /// Shows an upload of about `bytes` until the result is dropped. The result takes the size of each part.
    fn upload(&self, bytes: u64) -> Box<dyn Fn(u64) + Send + Sync>;

    /// Returns the text of a client's error, with the next step.
    fn explain(&self, error: &Error) -> String;
}

/// The observer that all steps of a command share.
pub type Progress = Rc<dyn Observer>;
