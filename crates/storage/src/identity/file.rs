//! The identity file: small, and always replaced as a whole.
//!
//! Layout, all numbers little-endian: 8 bytes `SETIDENT`, format version (u32), length of the body (u32),
//! CRC32C of the version, the length and the body (u32), body (protobuf).
//!
//! To replace the file, a process writes `identity.new`, fsyncs it, renames it over `identity`, and fsyncs
//! the directory. So the file always has either the old or the new content. All functions block: they run at
//! the start and when the state of the disk changes, on threads that may block.
//!
//! `identity.spare` is a second record of whose volume this is: the same identity as that of a lost disk, without what
//! changes at each start. It never claims more, because a version that does not know the file may have used the disk since.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use prost::Message;

use super::{Boot, ClusterId, DiskIdentity, DiskState, LastStop, Level, Member, Membership, NodeId};
use crate::env::files::Open;
use crate::env::{Files, Random};
use crate::limits;

/// The first format version. New identities use it.
///
/// The format version is the level of the disk's cluster ([`Level`]), and nothing else changes with it. So a
/// Setstone version that is too old for the cluster stops at the header.
pub const IDENTITY_FORMAT: u32 = 1;

pub const MAGIC: &[u8; 8] = b"SETIDENT";
const HEADER_BYTES: usize = 20;
const NAME: &str = "identity";
const NEW_NAME: &str = "identity.new";
/// Name of the second record.
pub const SPARE_NAME: &str = "identity.spare";

/// Why the identity cannot be read or written. The disk is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The file system returned an error.
    #[error("{path}: {error}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The error.
        error: io::Error,
    },
    /// The file does not begin with the signature of an identity file.
    #[error("{path}: not an identity file")]
    NotAnIdentity {
        /// The file.
        path: PathBuf,
    },
    /// This version cannot read the level of the disk's cluster.
    #[error(
        "{path}: the disk's cluster is at level {found}, which {newer} reads; this is Setstone {}, which reads levels {} to {supported}. \
         Nothing was changed: start a binary whose `setstone --version` includes level {found}",
        env!("CARGO_PKG_VERSION"),
        Level::FIRST.0
    )]
    Format {
        /// The file.
        path: PathBuf,
        /// Level in the file.
        found: u32,
        /// Highest level that this version reads.
        supported: u32,
        /// Version that wrote the file.
        newer: String,
    },
    /// The checksum is wrong or the file is truncated.
    #[error("{path}: damaged ({reason})")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// The boot counter has reached its maximum.
    #[error("{path}: the boot counter cannot be raised above {boot}")]
    BootExhausted {
        /// The file.
        path: PathBuf,
        /// The counter.
        boot: u64,
    },
}

impl IdentityError {
    /// Returns whether this process lacks a permission, which says nothing about the data.
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Io { error, .. } if error.kind() == io::ErrorKind::PermissionDenied)
    }
}

/// The identity file of one data directory.
#[derive(Clone, Debug)]
pub struct IdentityFile {
    files: Arc<dyn Files>,
    directory: PathBuf,
    /// Level of the disk's cluster, as stored in the file.
    level: Arc<AtomicU32>,
}

impl IdentityFile {
    /// Opens the identity file of this data directory. The directory must exist before an identity is stored.
    pub fn new(files: Arc<dyn Files>, directory: &Path) -> Self {
        Self { files, directory: directory.to_owned(), level: Arc::new(AtomicU32::new(IDENTITY_FORMAT)) }
    }

    /// Returns the same file, written through another file system.
    #[must_use]
    pub fn through(&self, files: Arc<dyn Files>) -> Self {
        Self { files, directory: self.directory.clone(), level: self.level.clone() }
    }

    /// Returns the level of the disk's cluster, as stored in the file.
    pub fn level(&self) -> Level {
        Level(self.level.load(Ordering::Relaxed))
    }

    /// Stores `identity` with a higher level, so that no version that is too old for the level uses the disk.
    /// The file is durable when this returns.
    pub fn raise_level(&self, identity: &DiskIdentity, level: Level) -> Result<(), IdentityError> {
        let before = self.level.fetch_max(level.0, Ordering::Relaxed);
        self.store(identity).inspect_err(|_| self.level.store(before, Ordering::Relaxed))
    }

    /// Reads the identity. Returns `None` if there is no file.
    pub fn load(&self) -> Result<Option<DiskIdentity>, IdentityError> {
        self.read(NAME)?.map(|bytes| self.decode(&bytes)).transpose()
    }

    /// Returns the identity of a lost disk from the second record; `None` if that is missing or cannot be read.
    pub fn load_spare(&self) -> Option<DiskIdentity> {
        let spare = self.decode(&self.read(SPARE_NAME).ok()??).ok()?;
        matches!(spare.state, DiskState::Lost { .. }).then_some(spare)
    }

    /// Returns whether an error of [`Self::load`] proves damage. A level that is too high does so only if the checksum
    /// shows that one of its bits has flipped.
    pub fn is_damage(&self, error: &IdentityError) -> bool {
        match error {
            IdentityError::NotAnIdentity { .. } | IdentityError::Damaged { .. } => true,
            IdentityError::Format { found, .. } => {
                let bytes = self.read(NAME).ok().flatten().unwrap_or_default();
                let (header, body) = bytes.split_at_checked(HEADER_BYTES).unwrap_or_default();
                let was = |level: u32| header.ends_with(&checksum_of(level, body).to_le_bytes());
                *found == 0
                    || (1..=Level::NEWEST.0).any(|level| (level ^ found).is_power_of_two() && was(level))
            }
            IdentityError::Io { .. } | IdentityError::BootExhausted { .. } => false,
        }
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, IdentityError> {
        let path = self.directory.join(name);
        if !self.files.exists(&path).map_err(|error| self.io(error))? {
            return Ok(None);
        }
        let file = self.files.open(&path, Open::Read).map_err(|error| self.io(error))?;
        let length = file.length().map_err(|error| self.io(error))?;
        if length > limits::IDENTITY_BYTES as u64 {
            return Err(self.damaged(format!("{length} bytes, more than {}", limits::IDENTITY_BYTES)));
        }
        let mut bytes = vec![0; length as usize];
        let mut filled = 0;
        while let Some(rest) = bytes.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match file.read_at(rest, filled as u64).map_err(|error| self.io(error))? {
                0 => break,
                read => filled += read,
            }
        }
        bytes.truncate(filled);
        Ok(Some(bytes))
    }

    /// Replaces the identity. The file is durable when this returns.
    pub fn store(&self, identity: &DiskIdentity) -> Result<(), IdentityError> {
        let bytes = encode(identity, self.level().0);
        if bytes.len() > limits::IDENTITY_BYTES {
            return Err(self.damaged(format!("{} bytes, more than {}", bytes.len(), limits::IDENTITY_BYTES)));
        }
        // First, so that a crash leaves no record of an earlier disk beside the identity.
        self.store_spare(identity).and_then(|()| self.replace(NAME, &bytes)).map_err(|error| self.io(error))
    }

    /// Writes the second record, unless it is up to date.
    fn store_spare(&self, identity: &DiskIdentity) -> io::Result<()> {
        let state = DiskState::Lost { reason: "its identity file was damaged".into(), successor: None };
        let spare = DiskIdentity { state, boot: 0, last_stop: None, ..identity.clone() };
        let bytes = encode(&spare, self.level().0);
        if self.read(SPARE_NAME).is_ok_and(|stored| stored.as_ref() == Some(&bytes)) {
            return Ok(());
        }
        self.replace(SPARE_NAME, &bytes)
    }

    /// Raises the boot counter of `identity` on disk, and draws the random number of this boot. Called once
    /// at each start, before the process sends or answers anything.
    pub fn raise_boot(
        &self,
        identity: &DiskIdentity,
        random: &dyn Random,
    ) -> Result<(DiskIdentity, Boot), IdentityError> {
        let Some(number) = identity.boot.checked_add(1) else {
            return Err(IdentityError::BootExhausted { path: self.path(), boot: identity.boot });
        };
        let raised = DiskIdentity { boot: number, ..identity.clone() };
        self.store(&raised)?;
        Ok((raised, Boot { number, random: random.next_u64() }))
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let new = self.directory.join(NEW_NAME);
        if self.files.exists(&new)? {
            self.files.remove_file(&new)?;
        }
        let file = self.files.open(&new, Open::Create)?;
        file.write_at(bytes, 0)?;
        file.sync_data()?;
        drop(file);
        self.files.rename(&new, &self.directory.join(name))?;
        self.files.sync_dir(&self.directory)
    }

    fn decode(&self, bytes: &[u8]) -> Result<DiskIdentity, IdentityError> {
        if !bytes.starts_with(MAGIC) {
            return Err(IdentityError::NotAnIdentity { path: self.path() });
        }
        let number = |at: usize| -> Option<u32> {
            bytes.get(at..at + 4).and_then(|four| four.try_into().ok()).map(u32::from_le_bytes)
        };
        let (Some(format), Some(length), Some(checksum)) = (number(8), number(12), number(16)) else {
            return Err(self.damaged("the header is cut".into()));
        };
        let body = bytes.get(HEADER_BYTES..).unwrap_or_default();
        // Checked before the checksum, which a newer version may compute differently.
        if format == 0 || format > Level::NEWEST.0 {
            let named = wire::Identity::decode(body).ok().map(|identity| identity.version);
            let newer = named.filter(|version| is_version(version));
            return Err(IdentityError::Format {
                path: self.path(),
                found: format,
                supported: Level::NEWEST.0,
                newer: newer.map_or("a newer version".into(), |version| format!("Setstone {version}")),
            });
        }
        if body.len() != length as usize {
            return Err(self.damaged(format!("{} bytes follow the header, not {length}", body.len())));
        }
        if checksum != checksum_of(format, body) && !cfg!(fuzzing) {
            return Err(self.damaged("the checksum is wrong".into()));
        }
        let identity = wire::Identity::decode(body)
            .map_err(|error| error.to_string())
            .and_then(|wire| from_wire(wire).map_err(Into::into))
            .map_err(|reason| self.damaged(reason))?;
        self.level.store(format, Ordering::Relaxed);
        Ok(identity)
    }

    fn path(&self) -> PathBuf {
        self.directory.join(NAME)
    }

    fn io(&self, error: io::Error) -> IdentityError {
        IdentityError::Io { path: self.path(), error }
    }

    fn damaged(&self, reason: String) -> IdentityError {
        IdentityError::Damaged { path: self.path(), reason }
    }
}

fn checksum_of(format: u32, body: &[u8]) -> u32 {
    let mut checked = Vec::with_capacity(8 + body.len());
    checked.extend_from_slice(&format.to_le_bytes());
    checked.extend_from_slice(&(body.len() as u32).to_le_bytes());
    checked.extend_from_slice(body);
    setstone_types::crc::crc32c(&checked)
}

/// Returns whether an untrusted text looks like a version.
fn is_version(text: &str) -> bool {
    let allowed = |c: char| c.is_ascii_alphanumeric() || ".-+".contains(c);
    text.starts_with(|c: char| c.is_ascii_digit()) && text.len() <= 32 && text.chars().all(allowed)
}

fn encode(identity: &DiskIdentity, level: u32) -> Vec<u8> {
    let mut wire = to_wire(identity);
    if level > IDENTITY_FORMAT {
        env!("CARGO_PKG_VERSION").clone_into(&mut wire.version);
    }
    let body = wire.encode_to_vec();
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&level.to_le_bytes());
    bytes.extend_from_slice(&(body.len() as u32).to_le_bytes());
    bytes.extend_from_slice(&checksum_of(level, &body).to_le_bytes());
    bytes.extend_from_slice(&body);
    bytes
}

fn to_wire(identity: &DiskIdentity) -> wire::Identity {
    let state = match &identity.state {
        DiskState::Prepared { voters } => wire::State::Prepared(wire::Prepared {
            configs: voters
                .configs
                .iter()
                .map(|config| wire::Voters { ids: config.iter().map(|id| id.0).collect() })
                .collect(),
            members: voters
                .members
                .iter()
                .map(|member| wire::Member {
                    node_id: member.node_id.0,
                    name: member.name.clone(),
                    peer_address: member.peer_address.clone(),
                    client_urls: member.client_urls.clone(),
                })
                .collect(),
        }),
        DiskState::Joining { nonce } => wire::State::Joining(wire::Joining { nonce: *nonce }),
        DiskState::Member => wire::State::Member(wire::Nothing {}),
        DiskState::Lost { reason, successor } => {
            wire::State::Lost(wire::Lost { reason: reason.clone(), successor: *successor })
        }
    };
    wire::Identity {
        cluster_id: identity.cluster.0,
        supersedes: identity.supersedes.iter().map(|cluster| cluster.0).collect(),
        node_id: identity.node_id.0,
        ordinal: u32::from(identity.ordinal),
        boot: identity.boot,
        last_stop: identity
            .last_stop
            .as_ref()
            .map(|stop| wire::LastStop { boot: stop.boot, decided: stop.decided.clone() }),
        version: String::new(),
        state: Some(state),
    }
}

fn from_wire(identity: wire::Identity) -> Result<DiskIdentity, &'static str> {
    let state = match identity.state.ok_or("it does not say what the disk is")? {
        wire::State::Prepared(prepared) => DiskState::Prepared {
            voters: Membership {
                configs: prepared
                    .configs
                    .into_iter()
                    .map(|config| config.ids.into_iter().map(NodeId).collect())
                    .collect(),
                members: prepared
                    .members
                    .into_iter()
                    .map(|member| Member {
                        node_id: NodeId(member.node_id),
                        name: member.name,
                        peer_address: member.peer_address,
                        client_urls: member.client_urls,
                    })
                    .collect(),
            },
        },
        wire::State::Joining(joining) => DiskState::Joining { nonce: joining.nonce },
        wire::State::Member(_) => DiskState::Member,
        wire::State::Lost(lost) => DiskState::Lost { reason: lost.reason, successor: lost.successor },
    };
    Ok(DiskIdentity {
        cluster: ClusterId(identity.cluster_id),
        supersedes: identity.supersedes.into_iter().map(ClusterId).collect(),
        node_id: NodeId(identity.node_id),
        ordinal: identity.ordinal.try_into().map_err(|_| "its ordinal is above 65535")?,
        state,
        boot: identity.boot,
        last_stop: identity.last_stop.map(|stop| LastStop { boot: stop.boot, decided: stop.decided }),
    })
}

/// The body as protobuf. Fields may be added, but never changed.
mod wire {
    /// The body.
    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Identity {
        #[prost(fixed64, tag = "1")]
        pub(super) cluster_id: u64,
        #[prost(fixed64, repeated, tag = "2")]
        pub(super) supersedes: Vec<u64>,
        #[prost(fixed64, tag = "3")]
        pub(super) node_id: u64,
        #[prost(uint32, tag = "4")]
        pub(super) ordinal: u32,
        #[prost(uint64, tag = "5")]
        pub(super) boot: u64,
        #[prost(oneof = "State", tags = "6, 7, 8, 9")]
        pub(super) state: Option<State>,
        #[prost(message, optional, tag = "10")]
        pub(super) last_stop: Option<LastStop>,
        /// Version of Setstone that wrote the file, from level 2 on. An older version names it when it
        /// refuses the disk.
        #[prost(string, tag = "11")]
        pub(super) version: String,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct LastStop {
        #[prost(uint64, tag = "1")]
        pub(super) boot: u64,
        #[prost(string, tag = "2")]
        pub(super) decided: String,
    }

    /// State of the disk.
    #[derive(Clone, PartialEq, prost::Oneof)]
    pub(super) enum State {
        #[prost(message, tag = "6")]
        Prepared(Prepared),
        #[prost(message, tag = "7")]
        Joining(Joining),
        #[prost(message, tag = "8")]
        Member(Nothing),
        #[prost(message, tag = "9")]
        Lost(Lost),
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Prepared {
        #[prost(message, repeated, tag = "1")]
        pub(super) configs: Vec<Voters>,
        #[prost(message, repeated, tag = "2")]
        pub(super) members: Vec<Member>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Voters {
        #[prost(fixed64, repeated, tag = "1")]
        pub(super) ids: Vec<u64>,
    }

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Member {
        #[prost(fixed64, tag = "1")]
        pub(super) node_id: u64,
        #[prost(string, tag = "2")]
        pub(super) name: String,
        #[prost(string, tag = "3")]
        pub(super) peer_address: String,
        #[prost(string, repeated, tag = "4")]
        pub(super) client_urls: Vec<String>,
    }

    #[derive(Clone, Copy, PartialEq, prost::Message)]
    pub(super) struct Joining {
        #[prost(fixed64, tag = "1")]
        pub(super) nonce: u64,
    }

    #[derive(Clone, Copy, PartialEq, prost::Message)]
    pub(super) struct Nothing {}

    #[derive(Clone, PartialEq, prost::Message)]
    pub(super) struct Lost {
        #[prost(string, tag = "1")]
        pub(super) reason: String,
        #[prost(fixed64, optional, tag = "2")]
        pub(super) successor: Option<u64>,
    }
}

#[cfg(test)]
#[path = "file_tests.rs"]
mod tests;
