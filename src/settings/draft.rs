//! A configuration while settings are applied to it.

use super::tls::TlsParts;
use crate::client::Endpoint;
use crate::config::{Cluster, Config};

/// The settings of a process that runs one member.
#[derive(Clone, Debug)]
pub struct Process {
    /// Filter of the log.
    pub log: String,
    pub logs_json: bool,
    pub exit_with_stdin: bool,
}

/// A complete and valid configuration.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub config: Config,
    pub process: Process,
    /// What the log should say about the settings.
    pub warnings: Vec<String>,
    /// Those of the warnings that are about a setting of backups without their folder.
    pub(crate) idle_backup_settings: Vec<String>,
}

/// A configuration, and the settings that have a meaning only together.
#[derive(Clone, Debug)]
pub struct Draft {
    pub config: Config,
    pub process: Process,
    pub warnings: Vec<String>,
    /// A warning for each setting of backups that lacks their folder.
    pub(super) idle_backup_settings: Vec<String>,
    pub peers: Option<Vec<String>>,
    pub ordinal: Option<u16>,
    pub expected: Option<u16>,
    pub tls: TlsParts,
    pub(super) advertised: Vec<Endpoint>,
    /// Whether `engine` is `disk`.
    pub(super) needs_disk: bool,
    /// Whether `auto-compaction-mode` is `revision`.
    pub(super) compacts_by_revision: bool,
}

impl Draft {
    /// Begins with the caller's defaults.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            process: Process { log: "info".into(), logs_json: false, exit_with_stdin: false },
            warnings: Vec::new(),
            idle_backup_settings: Vec::new(),
            peers: None,
            ordinal: None,
            expected: None,
            tls: TlsParts::default(),
            advertised: Vec::new(),
            needs_disk: false,
            compacts_by_revision: false,
        }
    }

    /// Returns the cluster that `peers` and `ordinal` describe; `None` without both.
    pub(crate) fn fixed_cluster(&self) -> Result<Option<Cluster>, String> {
        match (self.peers.clone(), self.ordinal) {
            (Some(peers), Some(ordinal)) => Ok(Some(Cluster::Fixed { ordinal, peers })),
            (Some(_), None) => Err(
                "SETSTONE_ORDINAL (or --ordinal) is not set: it is the position of this member in --peers, counted from 0"
                    .into(),
            ),
            (None, Some(_)) => {
                Err("SETSTONE_PEERS (or --peers) is not set: --ordinal is a position in that list".into())
            }
            (None, None) => Ok(None),
        }
    }

    /// Combines the settings.
    ///
    /// # Errors
    /// They contradict each other.
    pub fn finish(self) -> Result<Resolved, String> {
        let fixed = self.fixed_cluster()?;
        let Self { mut config, process, mut warnings, idle_backup_settings, .. } = self;
        warnings.extend_from_slice(&idle_backup_settings);
        config.cluster = fixed.unwrap_or(config.cluster);
        if let (Cluster::StatefulSet { expected, .. }, Some(given)) = (&mut config.cluster, self.expected) {
            *expected = given;
        }
        if let Some(expected) = self.expected.filter(|expected| *expected > 1) {
            note_if_alone(
                &mut config,
                &format!("SETSTONE_EXPECTED (or --expected) asks for {expected} members"),
            );
        }
        self.tls.put_into(&mut config)?;
        let has_tls = config.client_tls.is_some();
        if !self.advertised.is_empty() {
            // An entry without a scheme gets that of the client port.
            let url = |at: &Endpoint| at.for_client(has_tls).0.to_string().trim_end_matches('/').to_owned();
            config.advertise_client = self.advertised.iter().map(url).collect();
        }
        if let Some(at) = config.internal.secure_admins.first().filter(|_| !has_tls) {
            return Err(format!("TLS at {at} needs a certificate; set --cert-file and --key-file"));
        }
        config.validate()?;
        Ok(Resolved { config, process, warnings, idle_backup_settings })
    }
}

/// Notes a mistake if the member has no peers. `asked` says which setting asks for some.
pub(super) fn note_if_alone(config: &mut Config, asked: &str) {
    let lacking = match &config.cluster {
        Cluster::Single => {
            "SETSTONE_POD_NAME is not set. In a StatefulSet, set SETSTONE_POD_NAME, SETSTONE_POD_NAMESPACE, \
             SETSTONE_POD_IP and SETSTONE_SERVICE_NAME; elsewhere, set --peers and --ordinal"
        }
        Cluster::Fixed { peers, .. } if peers.len() == 1 => {
            "--peers names only this one. List all members there"
        }
        Cluster::Fixed { .. } | Cluster::StatefulSet { .. } | Cluster::Initial(_) => return,
    };
    config.internal.alone_by_mistake = Some(format!("{asked}, but {lacking}"));
}
