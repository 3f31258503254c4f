//! Tools for stories with several clusters. Commands reach a cluster over its link; the checks use its first member.

mod applications;
mod command;
mod copiers;
mod failovers;
#[cfg(feature = "clouds")]
mod folders;
mod problems;
mod reads;
mod switchovers;

use std::rc::Rc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{LocalBoxFuture, select_all};
use tokio_util::sync::CancellationToken;

use self::command::Command;
use crate::backups::place::Spool;
use crate::client::{Credentials, Embedded, Kv, Options, Remote};
use crate::config::Config;
use crate::env::Env;
use crate::error::Error;
use crate::mvcc::State;
use crate::mvcc::role::Role;
use crate::raft::machine::Machine;
use crate::standby::actions::{Actions, Done};
use crate::standby::sides::errors;
use crate::standby::sides::local::Local;
use crate::standby::sides::progress::{Observer, Progress};
use crate::standby::sides::source_cluster::SourceCluster;
use crate::standby::sides::target::Target;
use crate::status::MemberStatus;
use crate::stories::Cluster;
use crate::world::{Link, PATIENCE, advance, wait_for};

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(crate) struct Region {
    pub cluster: Cluster,
    /// The password with which commands log in as `root`.
    pub password: Option<&'static str>,
}

pub(crate) fn standby(config: &mut Config) {
    config.internal.seeding.is_standby = true;
}

/// Starts a primary with the key `first`, and an empty standby.
pub(super) async fn pair(size: u16, change: impl Fn(&mut Config)) -> (Region, Region) {
    let east = Region::start(size, &change).await;
    east.put("first", "1").await;
    let both = |config: &mut Config| {
        change(config);
        standby(config);
    };
    (east, Region::start(size, both).await)
}

/// Runs `story` beside a follower for each pair of a cluster and its source.
pub(crate) fn following<'a, T>(
    pairs: &[(&Region, &Region)],
    story: impl Future<Output = T> + 'a,
) -> LocalBoxFuture<'a, T> {
    let followers = select_all(pairs.iter().map(|(to, from)| to.run(from, Command::FOLLOW)));
    Box::pin(async {
        tokio::select! {
            result = story => result,
            (ended, ..) = followers => panic!("a follower has ended: {ended:?}"),
        }
    })
}

struct Silent;

impl Observer for Silent {
    fn explain(&self, error: &Error) -> String {
        error.to_string()
    }

    fn upload(&self, _: u64) -> Box<dyn Fn(u64) + Send + Sync> {
        Box::new(drop)
    }

    fn tell(&self, _: &str) {}

    fn lag(&self, _: i64, _: i64) {}
}

/// A run of a command. Dropping it kills the process. An error is the command's message.
pub(super) type Run = LocalBoxFuture<'static, Result<Done, String>>;

impl Region {
    pub(crate) async fn start(size: u16, change: impl Fn(&mut Config)) -> Self {
        Self { cluster: Cluster::with(size, change).await, password: None }
    }

    pub(super) fn remote(&self) -> Remote {
        let addresses: Vec<_> =
            self.cluster.configs.iter().map(|config| config.listen_client.to_string()).collect();
        let credentials = self.password.map(|password| Credentials::new("root", password));
        Remote::new(&addresses.join(","), &Options { credentials, ..self.cluster.options() }).unwrap()
    }

    pub(super) fn local(&self) -> Local {
        let Env { files, tasks, clock, random, .. } = self.cluster.outside.env();
        Local { spool: Spool { files, directory: "/".into() }, tasks, clock, random }
    }

    pub(super) fn run(&self, from: &Self, command: Command) -> Run {
        self.start_command(Some(from), command, CancellationToken::new())
    }

    pub(super) fn alone(&self, command: Command) -> Run {
        self.start_command(None, command, CancellationToken::new())
    }

    pub(super) fn start_command(
        &self,
        from: Option<&Self>,
        command: Command,
        signal: CancellationToken,
    ) -> Run {
        let Command { request, cut_over } = command;
        let old = from.map(|from| SourceCluster::new(from.remote(), self.local()));
        let to = Target::new(self.remote(), Vec::new(), self.local());
        let interrupt = move || {
            Ok(signal
                .clone()
                .cancelled_owned()
                .map(|()| errors::Failure::Failed("a signal".into()))
                .boxed_local())
        };
        let progress: Progress = Rc::new(Silent);
        let mut actions = Actions { to, cut_over, progress, interrupt: Box::new(interrupt) };
        Box::pin(async move {
            let done = request.run(old.as_ref(), &mut actions).await;
            done.map_err(|failed| failed.text(&actions.progress))
        })
    }

    pub(super) async fn drill(&self) {
        self.alone(Command::DRILL).await.unwrap();
    }

    /// Changes the links of commands to this cluster.
    pub(crate) fn link(&self, change: impl Fn(&mut Link)) {
        for config in &self.cluster.configs {
            self.cluster.client_link(config.listen_client, &change);
        }
    }

    /// Returns the number of bytes that the cluster has sent to commands.
    pub(super) fn sent(&self) -> usize {
        self.cluster
            .configs
            .iter()
            .map(|config| self.cluster.client_link(config.listen_client, |link| link.answers.sent))
            .sum()
    }

    pub(super) fn store(&self) -> Embedded {
        self.cluster.node(0).client()
    }

    pub(crate) fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        self.cluster.node(0).state().upgrade().unwrap().downcast_ref::<Machine>().unwrap().with_state(look)
    }

    pub(super) fn role(&self) -> Role {
        self.look(State::role)
    }

    pub(super) async fn becomes(&self, role: Role) {
        wait_for(role.name(), || (self.role() == role).then_some(())).await;
    }

    pub(super) async fn put(&self, key: &str, value: impl AsRef<[u8]>) -> i64 {
        Kv::put(&self.store(), key, value).await.unwrap()
    }

    pub(super) async fn has(&self, key: &str) -> bool {
        Kv::get(&self.store(), key).await.unwrap().is_some()
    }

    /// Waits until the cluster has a new write of `source`.
    pub(crate) async fn catches_up(&self, source: &Self) {
        let revision = source.put("mark", "").await;
        let has = |state: &State| {
            let is_fed = state.standby().is_some_and(|found| found.contact.is_some());
            is_fed && state.role() == Role::Standby && state.revision() >= revision
        };
        wait_for("the standby has the write", || self.look(has).then_some(())).await;
    }

    pub(super) fn status(&self) -> MemberStatus {
        self.cluster.status(0)
    }

    pub(super) fn problem(&self, code: &str) -> Option<String> {
        self.status().problems.into_iter().find(|problem| problem.code == code).map(|problem| problem.text)
    }

    /// Waits for a problem, and returns its text.
    pub(super) async fn reports(&self, code: &str) -> String {
        for _ in 0..PATIENCE.as_secs() {
            if let Some(text) = self.problem(code) {
                return text;
            }
            advance(SECOND).await;
        }
        panic!("no problem {code}: {:?}", self.status().problems)
    }
}

pub(super) async fn fails(run: Run, words: &str) {
    let failure = run.await.unwrap_err();
    assert!(failure.contains(words), "{failure}");
}
