//! Requests of an administrator to a pod, through its data directory. Write access to the directory is the
//! authorization. The request is a small JSON file, which the process reads while it cannot continue by
//! itself.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ClusterId, NodeId};

/// Name of the file in the data directory.
pub const REQUEST_FILE: &str = "request";

/// A request of an administrator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Request {
    /// Continue with this disk as the only member of a new cluster, because a majority of the old cluster's
    /// disks is lost for good.
    Recover(Recovery),
    /// Let this pod found a cluster although an earlier one may have left volumes or backups, because that data is
    /// lost for good or not wanted.
    Bootstrap {},
}

/// A recovery, with everything that the administrator knows. A disk other than the intended one refuses it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Recovery {
    /// The cluster that lost its majority.
    #[serde(with = "number")]
    pub cluster: ClusterId,
    /// The disk that continues.
    #[serde(with = "number")]
    pub node: NodeId,
    /// Names of the pods that do not answer and whose disks are lost for good.
    pub gone: BTreeSet<String>,
    /// Whether all pods that do not answer are lost for good (`setstone etcd --force-new-cluster`).
    #[serde(default, skip_serializing_if = "is_false")]
    pub everyone: bool,
}

#[allow(clippy::trivially_copy_pass_by_ref)] // As serde wants it.
fn is_false(value: &bool) -> bool {
    !value
}

impl Request {
    /// Encodes the content of the file.
    pub fn encode(&self) -> Vec<u8> {
        // A struct of numbers and strings always serializes.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Decodes the content of a file.
    ///
    /// # Errors
    /// Returns the reason if the content is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(bytes).map_err(|error| error.to_string())
    }
}

/// Ids as hexadecimal text, as people see them everywhere else.
mod number {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{ClusterId, NodeId};

    pub(super) trait Id: Copy {
        fn number(self) -> u64;
        fn of(number: u64) -> Self;
    }

    impl Id for ClusterId {
        fn number(self) -> u64 {
            self.0
        }
        fn of(number: u64) -> Self {
            Self(number)
        }
    }

    impl Id for NodeId {
        fn number(self) -> u64 {
            self.0
        }
        fn of(number: u64) -> Self {
            Self(number)
        }
    }

    pub(super) fn serialize<I: Id, S: Serializer>(id: &I, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{:x}", id.number()))
    }

    pub(super) fn deserialize<'de, I: Id, D: Deserializer<'de>>(from: D) -> Result<I, D::Error> {
        let text = String::deserialize(from)?;
        u64::from_str_radix(&text, 16)
            .map(I::of)
            .map_err(|error| D::Error::custom(format!("{text:?}: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read() {
        let recovery = Recovery {
            cluster: ClusterId(0xfeed_0000_0000_0001),
            node: NodeId::new(2, 9),
            gone: ["setstone-1".to_owned()].into(),
            everyone: false,
        };
        let forced = Recovery { everyone: true, ..recovery.clone() };
        for request in [Request::Bootstrap {}, Request::Recover(recovery), Request::Recover(forced)] {
            assert_eq!(Request::decode(&request.encode()), Ok(request));
        }
        let text = String::from_utf8(Request::Bootstrap {}.encode()).unwrap();
        assert_eq!(text, r#"{"bootstrap":{}}"#);
    }

    #[test]
    fn what_makes_no_sense_is_refused_by_name() {
        for (bytes, named) in [
            (&b"{"[..], "EOF"),
            (br#"{"destroy":{}}"#, "destroy"),
            (br#"{"recover":{"cluster":"xyz","node":"1","gone":[]}}"#, "xyz"),
            (br#"{"recover":{"cluster":"1","node":"1","gone":[],"extra":1}}"#, "extra"),
        ] {
            let error = Request::decode(bytes).unwrap_err();
            assert!(error.contains(named), "{error}");
        }
    }
}
