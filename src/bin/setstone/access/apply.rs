//! `setstone auth apply`: gives a cluster the users, roles and prefix limits of a file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::json;
use setstone::Error;
use setstone::client::{Client as _, Consistency, Options, Permission, Range, Refusal, Remote, txn};
use setstone::config::duration;
use setstone::internal::embedded::cluster_calls::list_limits;
use setstone_client::internal;
use setstone_env::real_files::{self, shown_password_path};
use setstone_proto::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};
use setstone_proto::sharing::{LimitsResponse, RemoveLimitRequest, SetLimitRequest};
use tokio::time::Instant;

use super::file::{self, Declared, at};
use super::rights::{self, Limit, PASSWORD_BYTES, Rights};
use super::steps::{Caller, Facts, Step};
use crate::Global;
use crate::advice::NAMES_NEED_LEVEL;
use crate::exit::{Exit, Failure};
use crate::inputs::settings::read_file;
use crate::printing::output::{self, counted};
use crate::printing::text;

/// Maximum size of an access file, in bytes.
const FILE_BYTES: u64 = 16 << 20;
/// Pause between two attempts of `--wait`.
const PAUSE: Duration = Duration::from_millis(500);

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
What the file lists gets exactly these rights. A bad file changes nothing. The user root never changes.

  roles:
    pay:
      - {prefix: /prod/pay/, access: readwrite}
      - {key: /prod/motd, access: read}
  users:
    pay: {roles: [pay], password-file: secrets/pay}
  limits:
    - {prefix: /prod/pay/, bytes: 500MiB, keys: 100000, name: pay}

Examples:
  setstone auth apply access.yaml --user root
  setstone auth apply access.yaml --user root --prune --dry-run --check")]
pub(super) struct Arguments {
    /// YAML file with the sections roles, users and limits
    file: PathBuf,
    /// Also delete what a section does not list, unless it is empty. Spares the holders of the role root
    #[arg(long)]
    prune: bool,
    /// Only print the differences
    #[arg(long)]
    dry_run: bool,
    /// With --dry-run: exit with 5 if there is a difference
    #[arg(long, requires = "dry_run")]
    check: bool,
    /// Delete without a question
    #[arg(long)]
    yes: bool,
    /// Fail while authentication is off
    #[arg(long)]
    require_auth: bool,
    /// Wait so long for the cluster to answer, for --require-auth, and for the level that names of limits need
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    wait: Option<Duration>,
    /// At a standby, do nothing and succeed
    #[arg(long)]
    skip_standby: bool,
}

type Passwords = BTreeMap<String, String>;

pub(super) async fn run(
    arguments: &Arguments,
    global: &Global,
    out: &mut dyn Write,
) -> Result<Exit, Failure> {
    let refused = |reason: String| {
        Failure::new(Exit::Failed, format!("nothing was applied from {}: {reason}", arguments.file.display()))
    };
    let (mut declared, passwords) = read(&arguments.file).map_err(refused)?;
    let asks = arguments.prune && !arguments.dry_run && !arguments.yes;
    if asks && !io::stdin().is_terminal() {
        return Err(Failure::usage("--prune deletes users, roles and limits; confirm it with --yes"));
    }
    let cluster = Cluster::new(global)?;
    let mut report = Report { out, json: global.json, dry_run: arguments.dry_run, done: Vec::new() };
    let caller = match cluster.wait(arguments).await? {
        State::Standby => {
            eprintln!("This cluster is a standby, and takes its users, roles and limits from its source.");
            return report.finish(&[], Ok(())).map(|()| Exit::Ok);
        }
        State::Open(caller) => caller,
    };
    let present =
        cluster.read(&declared).await?.ok_or_else(|| refused("etcd has no prefix limits".into()))?;
    let later = cluster.postpone_names(&mut declared).await?;
    if !later.is_empty() && arguments.wait.is_none() {
        return Err(refused(format!("{NAMES_NEED_LEVEL}. With --wait, the command sets the names last")));
    }
    let wrong_passwords = &cluster.wrong_passwords(&passwords, &present).await?;
    let facts = Facts {
        declared: &declared,
        present: &present,
        wrong_passwords,
        caller: &caller,
        prune: arguments.prune,
    };
    let steps = facts.steps().map_err(refused)?;
    let left = if arguments.prune { Vec::new() } else { facts.unlisted() };
    if asks && !confirm(&steps, global)? {
        return Err(Failure::new(Exit::Failed, "nothing was changed"));
    }
    let result = async {
        for step in &steps {
            if !arguments.dry_run {
                cluster.take(step, &passwords).await.map_err(|failure| within(step, &failure))?;
            }
            report.add(step)?;
            if let Step::ChangePassword(user) = step
                && let Some(password) = passwords.get(user).filter(|_| !arguments.dry_run)
            {
                cluster.confirm_password(user, password).await.map_err(|failure| within(step, &failure))?;
            }
        }
        if !arguments.dry_run {
            cluster.verify(&facts, &steps).await?;
        }
        cluster.set_names(&later, arguments, &mut report).await
    };
    let result = result.await;
    report.finish(&left, result)?;
    Ok(if arguments.check && !(steps.is_empty() && later.is_empty()) { Exit::Differs } else { Exit::Ok })
}

fn within(step: &Step, failure: &Failure) -> Failure {
    Failure::new(failure.exit, format!("{step}: {failure}"))
}

/// Reads the file, and the passwords that it names. Their paths start at its directory.
fn read(path: &Path) -> Result<(Declared, Passwords), String> {
    let content =
        real_files::read_input(path, FILE_BYTES).and_then(|bytes| setstone_env::text::decode(&bytes));
    let declared = file::parse(&content.map_err(|error| error.to_string())?)?;
    let mut passwords = Passwords::new();
    for (user, word) in &declared.password_files {
        let own = path.parent().unwrap_or(path).join(&word.text);
        // A password that stands in place of its file must not reach the log.
        let shown =
            if own.exists() { own.display().to_string() } else { shown_password_path(Path::new(&word.text)) };
        let refusal = |reason: String| at(word.line, format!("the password file {shown}: {reason}"));
        let content = read_file(&own).map_err(|error| refusal(error.to_string()))?;
        let password = setstone_env::text::password(&content);
        if !(1..=PASSWORD_BYTES).contains(&password.len()) {
            return Err(refusal(format!("a password needs 1 to {PASSWORD_BYTES} bytes")));
        }
        passwords.insert(user.clone(), password.to_owned());
    }
    Ok((declared, passwords))
}

/// Asks whether the steps of `--prune` may be taken, if there are any.
fn confirm(steps: &[Step], global: &Global) -> io::Result<bool> {
    let pruning: Vec<_> = steps.iter().filter(|step| step.prunes()).map(Step::to_string).collect();
    if pruning.is_empty() {
        return Ok(true);
    }
    let count = counted(pruning.len() as i64, "item");
    output::confirm(&format!(
        "{}\nThis deletes {count} of the cluster at {}.",
        pruning.join("\n"),
        global.endpoints
    ))
}

enum State {
    Standby,
    Open(Caller),
}

struct Cluster {
    client: Remote,
    /// A client without a login, which tries those of others.
    anonymous: Remote,
    /// The name in `--user`.
    user: Option<String>,
}

impl Cluster {
    fn new(global: &Global) -> Result<Self, Failure> {
        let options = global.options()?;
        let user = options
            .credentials
            .as_ref()
            .map(|known| internal::login(known).0)
            .filter(|name| !name.is_empty());
        let client = Remote::new(&global.endpoints, &options)?;
        global.endpoint_check.start(global.endpoint_list()?, &options);
        let anonymous = Remote::new(&global.endpoints, &Options { credentials: None, ..options })?;
        Ok(Self { client, anonymous, user })
    }

    async fn wait(&self, arguments: &Arguments) -> Result<State, Failure> {
        let began = Instant::now();
        let mut last = String::new();
        loop {
            let failure = match self.state(arguments).await {
                Ok(Some(state)) => return Ok(state),
                Ok(None) => Failure::new(Exit::Failed, "authentication is off"),
                // Waiting does not cure these.
                Err(error) if error.is_remote_refusal(Refusal::AuthFailed) => return Err(error.into()),
                Err(error) if error.is_remote_refusal(Refusal::PermissionDenied) => return Err(error.into()),
                Err(error) => error.into(),
            };
            if began.elapsed() >= arguments.wait.unwrap_or_default() {
                return Err(failure);
            }
            if failure.text != last {
                eprintln!("Waiting: {}", setstone::internal::error::without_passwords(&failure.text));
                last = failure.text;
            }
            // No call waits until a cluster is up, or until it enables authentication.
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Returns `None` while the required authentication is off.
    async fn state(&self, arguments: &Arguments) -> Result<Option<State>, Error> {
        if arguments.skip_standby {
            let probe = Range { keys_only: true, ..txn::get("primary") };
            match self.client.get(probe, Consistency::Linearizable).await {
                Err(error) if error.is_remote_refusal(Refusal::Following) => return Ok(Some(State::Standby)),
                answer => drop(answer?),
            }
        }
        let is_enabled = match self.client.auth_status().await {
            // etcd 3.4 lacks the call, but refuses every login while authentication is off.
            Err(Error::Remote { code, .. }) if code == tonic::Code::Unimplemented as i32 => {
                self.log_in("root", "").await? != Login::Disabled
            }
            answer => answer?.value.enabled,
        };
        let caller = match &self.user {
            Some(name) => Caller::Named(name.clone()),
            None if is_enabled => Caller::Unnamed,
            None => Caller::Anonymous,
        };
        Ok((is_enabled || !arguments.require_auth).then_some(State::Open(caller)))
    }

    /// Returns what the file is compared with; `None` if it has limits, and the cluster is an etcd.
    async fn read(&self, declared: &Declared) -> Result<Option<Rights>, Error> {
        let accounts = rights::read_accounts(&self.client).await?;
        if declared.rights.limits.is_empty() {
            return Ok(Some(accounts));
        }
        Ok(rights::read_limits(&self.client).await?.map(|limits| Rights { limits, ..accounts }))
    }

    /// Removes the names from the limits of a file while the cluster's level is too low for them. Returns the steps that
    /// add them. The level rises long after a rollout, and users and roles must not wait for it.
    async fn postpone_names(&self, declared: &mut Declared) -> Result<Vec<Step>, Error> {
        let limits = &mut declared.rights.limits;
        let is_named = |limit: &Limit| !limit.name.is_empty();
        if !limits.values().any(is_named) || list_limits(&self.client).await?.takes_names {
            return Ok(Vec::new());
        }
        let mut later = Vec::new();
        for (prefix, limit) in limits.iter_mut().filter(|(_, limit)| is_named(limit)) {
            later.push(Step::SetLimit(prefix.clone(), limit.clone()));
            limit.name.clear();
        }
        Ok(later)
    }

    /// Takes the steps of [`Cluster::postpone_names`] once the level has risen.
    async fn set_names(
        &self,
        steps: &[Step],
        arguments: &Arguments,
        report: &mut Report<'_>,
    ) -> Result<(), Failure> {
        if !steps.is_empty() && !arguments.dry_run {
            eprintln!("Waiting: all else is applied, and the names of limits need level 7");
            let began = Instant::now();
            // Members restart during a rollout, so an error is no reason to give up.
            while !list_limits(&self.client).await.is_ok_and(|answer| answer.takes_names) {
                if began.elapsed() >= arguments.wait.unwrap_or_default() {
                    return Err(Failure::new(Exit::Failed, NAMES_NEED_LEVEL));
                }
                // No call waits until the level rises.
                tokio::time::sleep(PAUSE).await;
            }
        }
        for step in steps {
            if !arguments.dry_run {
                self.take(step, &Passwords::new()).await.map_err(|failure| within(step, &failure))?;
            }
            report.add(step)?;
        }
        Ok(())
    }

    async fn log_in(&self, user: &str, password: &str) -> Result<Login, Error> {
        let request = AuthenticateRequest { name: user.into(), password: password.into() };
        let answer: Result<AuthenticateResponse, _> =
            internal::call(&self.anonymous, "/etcdserverpb.Auth/Authenticate", false, request).await;
        match answer {
            Ok(_) => Ok(Login::Right),
            Err(error) if error.is_remote_refusal(Refusal::AuthFailed) => Ok(Login::Wrong),
            Err(error) if error.is_remote_refusal(Refusal::AuthDisabled) => Ok(Login::Disabled),
            Err(error) => Err(error),
        }
    }

    async fn wrong_passwords(
        &self,
        passwords: &Passwords,
        present: &Rights,
    ) -> Result<BTreeSet<String>, Failure> {
        let mut wrong = BTreeSet::new();
        for (user, password) in passwords.iter().filter(|(user, _)| present.users.contains_key(*user)) {
            let login = self.log_in(user, password).await.map_err(|error| {
                let text =
                    format!("cannot try the password of {}: {}", text::name(user), Failure::from(error));
                Failure::new(Exit::Failed, text)
            });
            match login? {
                Login::Right => {}
                Login::Wrong => drop(wrong.insert(user.clone())),
                Login::Disabled => {
                    eprintln!(
                        "Warning: authentication is off, so existing passwords are neither checked nor changed."
                    );
                    break;
                }
            }
        }
        Ok(wrong)
    }

    async fn take(&self, step: &Step, passwords: &Passwords) -> Result<(), Failure> {
        let client = &self.client;
        match step {
            Step::AddRole(role) => client.role_add(role).await?,
            Step::Permit(role, keys, access) => {
                let permission =
                    Permission { access: *access, key: keys.key.clone(), range_end: keys.range_end.clone() };
                client.role_grant_permission(role, permission).await?
            }
            Step::Forbid(role, keys) => {
                client.role_revoke_permission(role, keys.key.clone(), keys.range_end.clone()).await?
            }
            Step::DeleteRole(role) => client.role_delete(role).await?,
            Step::AddUser(user) => {
                let password = passwords.get(user).cloned().map_or_else(unknown_password, Ok)?;
                client.user_add(user, Some(&password)).await?
            }
            Step::ChangePassword(user) => {
                let password = passwords
                    .get(user)
                    .ok_or_else(|| Failure::new(Exit::Failed, "it has no password file"))?;
                client.user_change_password(user, password).await?
            }
            Step::GrantRole { user, role } => client.user_grant_role(user, role).await?,
            Step::RevokeRole { user, role } => client.user_revoke_role(user, role).await?,
            Step::DeleteUser(user) => client.user_delete(user).await?,
            Step::SetLimit(prefix, limit) => {
                let request = SetLimitRequest {
                    prefix: prefix.clone(),
                    max_keys: limit.keys,
                    max_bytes: limit.bytes,
                    name: Some(limit.name.clone()),
                };
                let _: LimitsResponse =
                    internal::call(client, "/setstone.sharing.v1.Sharing/SetLimit", true, request).await?;
                return Ok(());
            }
            Step::RemoveLimit(prefix) => {
                let request = RemoveLimitRequest { prefix: prefix.clone() };
                let _: LimitsResponse =
                    internal::call(client, "/setstone.sharing.v1.Sharing/RemoveLimit", true, request).await?;
                return Ok(());
            }
        };
        Ok(())
    }

    /// The cluster also acknowledges a new password for a user that can have none, so a login must confirm it.
    async fn confirm_password(&self, user: &str, password: &str) -> Result<(), Failure> {
        if self.log_in(user, password).await? == Login::Wrong {
            let text = "the new password does not work, as for a user that was added with --no-password; \
                        delete the user, or remove its password file";
            return Err(Failure::new(Exit::Failed, text));
        }
        Ok(())
    }

    /// Fails if the cluster still differs. etcd adds a permission beside the one that it should replace, if the role
    /// has another with the same first key.
    async fn verify(&self, facts: &Facts<'_>, steps: &[Step]) -> Result<(), Failure> {
        let has_lost_login =
            self.user.clone().is_some_and(|user| steps.contains(&Step::ChangePassword(user)));
        if steps.is_empty() || has_lost_login {
            return Ok(());
        }
        let present = &self.read(facts.declared).await?.unwrap_or_default();
        let rest = Facts { present, wrong_passwords: &BTreeSet::new(), ..*facts }.steps();
        let difference = rest.map_or_else(Some, |rest| rest.first().map(Step::to_string));
        difference.map_or(Ok(()), |difference| {
            let text = format!(
                "the cluster still differs ({difference}). Another client has changed it, or etcd has kept a wider \
                 permission, which `setstone role revoke-permission` removes"
            );
            Err(Failure::new(Exit::Failed, text))
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Login {
    Right,
    Wrong,
    Disabled,
}

/// Returns the password of a new user without a password file. A user that is added without any can never get one.
fn unknown_password() -> Result<String, Failure> {
    let random = ring::rand::generate::<[u8; 32]>(&ring::rand::SystemRandom::new());
    let random = random.map_err(|_| Failure::new(Exit::Failed, "the system gives no random numbers"))?;
    Ok(text::to_hex(&random.expose()))
}

struct Report<'a> {
    out: &'a mut dyn Write,
    json: bool,
    dry_run: bool,
    done: Vec<Step>,
}

impl Report<'_> {
    fn add(&mut self, step: &Step) -> io::Result<()> {
        self.done.push(step.clone());
        if self.json {
            return Ok(());
        }
        // At once, because the run may be killed.
        writeln!(self.out, "{step}").and_then(|()| self.out.flush())
    }

    /// Prints the summary, also of a run that has failed. `left` is what `--prune` would add.
    fn finish(self, left: &[Step], result: Result<(), Failure>) -> Result<(), Failure> {
        let changes = counted(self.done.len() as i64, "change");
        let ends_tokens = self.done.iter().any(Step::ends_signed_tokens);
        if self.json {
            let texts = |steps: &[Step]| steps.iter().map(Step::to_string).collect::<Vec<_>>();
            let document = json!({
                "changes": texts(&self.done),
                "with_prune": texts(left),
                "ends_signed_tokens": ends_tokens,
                "dry_run": self.dry_run,
                "complete": result.is_ok(),
            });
            output::print_json(self.out, &document)?;
        } else {
            for step in left {
                writeln!(self.out, "only with --prune: {step}")?;
            }
            let (made, ended) =
                if self.dry_run { ("Would make", "would end") } else { ("Made", "has ended") };
            if ends_tokens {
                writeln!(
                    self.out,
                    "{made} {changes}. That {ended} all signed tokens (JWT): their clients must log in again"
                )?;
            } else if !self.done.is_empty() {
                writeln!(self.out, "{made} {changes}")?;
            } else if result.is_ok() {
                writeln!(self.out, "Nothing to change")?;
            }
        }
        result.map_err(|failure| match self.done.len() {
            1.. if !self.dry_run => Failure::new(
                failure.exit,
                format!("incomplete after {changes}, and can be run again: {failure}"),
            ),
            _ => failure,
        })
    }
}
