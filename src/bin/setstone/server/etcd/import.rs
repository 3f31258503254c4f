//! The start on a data directory of etcd, such as one that `etcdutl snapshot restore` made (docs/design/start.md).
//!
//! etcd's database becomes the seed of a new cluster, so the start table decides whether it is used. A note beside etcd's files
//! records that they were checked, and later that they are outdated. It lies in `member`, so it goes when the next restore
//! replaces that directory, and stays when the member's own files are lost, or etcd's are set aside.
//!
//! A member that has lost its files, but finds the marker, the note or `outdated-etcd`, joins its peers and never
//! bootstraps a cluster. It exits with 12 if it has no peers, or if a snapshot was restored to `member` again beside
//! its own files.
//!
//! Members wait while their directories differ, and import nothing if a peer already has a cluster.
//!
//! A digest of the content and the members becomes the cluster token, so only members with the same data bootstrap
//! together.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use prost::Message as _;
use serde::{Deserialize, Serialize};
use setstone_backups::bolt::Database;
use setstone_backups::{BackupError, Content, etcd};
use setstone_env::Files as _;
use setstone_env::files::Open;
use setstone_env::real_files::RealFiles;
use setstone_storage::directory::{Contents, contents};
use setstone_storage::etcd_files::{self, ETCD_IMPORTED, ETCD_IMPORTING, ETCD_OUTDATED, ETCD_STORE};
use setstone_storage::sha256::Sha256;
use setstone_storage::{read_small_file, replace_file};
use setstone_types::limits;

use super::options::Options;
use super::values::{self, Url};
use super::wal;

/// Tells one restore from the next, without reading the database at every start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Stamp {
    bytes: u64,
    /// Seconds since the Unix epoch. Archives keep no finer time.
    modified: i64,
}

/// What the check of etcd's files has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Note {
    database: Stamp,
    /// Describes the content and the members. It is the token of the first bootstrap, so that only members with the
    /// same data found a cluster together.
    token: String,
    /// Names and peer URLs of etcd's members. Empty if it has only one.
    members: Vec<(String, String)>,
}

/// What the start does about etcd's files.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Decision {
    /// There is neither a database nor a note.
    Nothing,
    /// They are new.
    Check(Stamp),
    /// They are the seed, unless a peer has a cluster.
    Seed(Note),
    /// They are outdated, and the member has its own data.
    Ignore(Note),
    /// They are outdated, and the member has lost its own data.
    JoinOnly(Note),
    /// They are newer than the member's own data.
    Conflict,
}

/// Decides by the notes, the database, and whether the directory has an identity. Pure.
fn decide(
    importing: Option<Note>,
    imported: Option<Note>,
    database: Option<Stamp>,
    has_identity: bool,
) -> Decision {
    let Some(database) = database else {
        let outdated = if has_identity { Decision::Ignore } else { Decision::JoinOnly };
        return imported.or(importing).map_or(Decision::Nothing, outdated);
    };
    let current = |note: Option<Note>| note.filter(|note| note.database == database);
    match (current(imported), current(importing), has_identity) {
        (Some(note), _, true) => Decision::Ignore(note),
        (Some(note), _, false) => Decision::JoinOnly(note),
        (None, Some(note), _) => Decision::Seed(note),
        (None, None, true) => Decision::Conflict,
        (None, None, false) => Decision::Check(database),
    }
}

/// Adapts the options to the files of an etcd in the data directory, if there are any. Returns the file that a new cluster
/// starts from. Blocks.
///
/// # Errors
/// The member must not start on this directory. Nothing was changed.
pub(super) fn prepare(options: &mut Options, warnings: &mut Vec<String>) -> Result<Option<PathBuf>, String> {
    let root = PathBuf::from(&options.data_dir);
    let (store, member) = (root.join(ETCD_STORE), root.join("member"));
    let database = match std::fs::metadata(&store) {
        Ok(found) => Some(Stamp { bytes: found.len(), modified: found.mtime() }),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => None,
        // The member reports a directory that cannot be read.
        Err(_) => return Ok(None),
    };
    let (importing, imported) = (root.join(ETCD_IMPORTING), root.join(ETCD_IMPORTED));
    let (shown, member) = (root.display(), member.display());
    let has_identity = root.join("identity").exists();
    let decision = decide(read_note(&importing)?, read_note(&imported)?, database, has_identity);
    // The member itself judges remains of a store, from which it may recover.
    let is_blank = matches!(contents(&RealFiles, &root), Ok(Contents::Blank));
    // Setstone 0.3 advised to remove the note, to start from etcd's files again.
    let has_lost_data = is_blank
        && (root.join(ETCD_OUTDATED).exists()
            || etcd_files::is_marked(&RealFiles, &root).map_err(|error| format!("{member}: {error}"))?);
    let is_first_start = match decision {
        Decision::Nothing => is_blank && !has_lost_data,
        Decision::Check(_) | Decision::Seed(_) => !has_identity,
        Decision::Ignore(_) | Decision::JoinOnly(_) | Decision::Conflict => false,
    };
    warnings.extend(check_volume(&root, is_first_start)?);
    match decision {
        Decision::Nothing if has_lost_data => {
            warnings.push(only_join(options, &root.join(ETCD_OUTDATED))?);
            Ok(None)
        }
        Decision::Nothing => Ok(None),
        Decision::Check(database) => {
            let log = options.wal_dir.as_ref().map_or_else(|| root.join("member/wal"), PathBuf::from);
            let note = check(&store, &log, database).map_err(|why| {
                format!(
                    "{shown} is the data directory of an etcd, and was left as it is: {why}. Save a snapshot of the \
                     running etcd, and give it to `etcdutl snapshot restore` or `setstone snapshot restore`. If its \
                     peers still run etcd, put etcd's binary back and use `setstone migrate`: the two cannot mix in \
                     one cluster"
                )
            })?;
            found_with(&note, options)?;
            write_note(&note, &importing, &imported).map_err(|error| format!("{member}: {error}"))?;
            Ok(Some(store))
        }
        Decision::Seed(note) => found_with(&note, options).map(|()| Some(store)),
        Decision::Ignore(note) => {
            // Founders that hold nothing yet are heard only under the same token.
            options.token.clone_from(&note.token);
            remember_members(&note, options);
            Ok(None)
        }
        Decision::JoinOnly(note) => {
            remember_members(&note, options);
            let files = root.join(if database.is_some() { "member" } else { ETCD_OUTDATED });
            warnings.push(only_join(options, &files)?);
            Ok(None)
        }
        Decision::Conflict => Err(format!(
            "{shown} holds a member's data, and in {member} files of etcd that were restored, changed or copied \
             later. Nothing was changed. To start from etcd's files, move all else out of the directory, on every \
             member. To keep the member's data, remove {member}"
        )),
    }
}

/// Refuses a first start if `member` is on another volume than the data, and returns a warning for a later start. In a
/// container, only that volume may last.
fn check_volume(root: &Path, is_first_start: bool) -> Result<Option<String>, String> {
    // `member` may be missing, and the member reports a directory that cannot be read.
    if volume(root).zip(volume(&root.join("member"))).is_none_or(|(outer, inner)| outer == inner) {
        return Ok(None);
    }
    let root = root.display();
    let fact = format!("{root}/member is on another volume than {root}, where Setstone keeps its data");
    let advice = format!("the volume's files into a folder `member` on it, and mount the volume at {root}");
    if is_first_start {
        return Err(format!("{fact}. Nothing was changed. Move {advice}"));
    }
    Ok(Some(format!(
        "{fact}. If {root} is part of a container, the data is lost with it: save a backup now. Then stop the \
         member, move {advice}, with a copy of that directory's other files"
    )))
}

/// Returns the device of a path and, if known, its mount. Two volumes of a container are often on one device.
fn volume(path: &Path) -> Option<(u64, Option<u64>)> {
    #[cfg(target_os = "linux")]
    let mount = {
        use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
        statx(CWD, path, AtFlags::empty(), StatxFlags::MNT_ID).ok().map(|found| found.stx_mnt_id)
    };
    #[cfg(not(target_os = "linux"))]
    let mount = None;
    Some((std::fs::metadata(path).ok()?.dev(), mount))
}

/// Keeps a member that has lost its data from founding a cluster, and returns the warning. `files` is the place of etcd's.
fn only_join(options: &mut Options, files: &Path) -> Result<String, String> {
    let (root, database) = (&options.data_dir, files.join("snap/db"));
    let lost = format!("this member has lost its data, which was in {root} itself and not in {root}/member");
    if !names_others(options) {
        let outdated = if database.exists() {
            format!(". {} is a backup of the day of the import", database.display())
        } else {
            String::new()
        };
        return Err(format!(
            "{lost}. Nothing was changed. Put the whole directory back, name the other members in \
             --initial-cluster, or restore a backup into an empty directory. To start without keys, empty \
             {root}/member{outdated}"
        ));
    }
    options.existing = true;
    Ok(format!("{lost}; it joins the other members, and does not bootstrap a cluster"))
}

fn names_others(options: &Options) -> bool {
    options.discovery.is_some() || options.initial_cluster.iter().any(|(name, _)| *name != options.name)
}

/// Sets the options of the first bootstrap.
fn found_with(note: &Note, options: &mut Options) -> Result<(), String> {
    if options.force_new_cluster && !note.members.is_empty() {
        return Err(format!(
            "--force-new-cluster: etcd's files in {} are those of {} members. Nothing was changed. Start all of \
             them without the flag, or run `etcdutl snapshot restore` for one member",
            options.data_dir,
            note.members.len()
        ));
    }
    take_members(note, options)?;
    // Installers leave `existing` in the flags, because etcd ignores it on a restored directory.
    options.existing &= note.members.is_empty() && names_others(options);
    options.token.clone_from(&note.token);
    Ok(())
}

/// Makes etcd's members the initial cluster, as etcd does whatever its flags say. With a single one the flags decide, because
/// `etcdutl snapshot restore` invents a member if its flags name none.
fn take_members(note: &Note, options: &mut Options) -> Result<(), String> {
    if note.members.is_empty() {
        return Ok(());
    }
    let names: Vec<&str> = note.members.iter().map(|(name, _)| name.as_str()).collect();
    if !names.contains(&options.name.as_str()) {
        return Err(format!(
            "etcd's files in {} are those of the members {}, and --name is {}. Nothing was changed",
            options.data_dir,
            names.join(", "),
            options.name
        ));
    }
    let parse = |(name, url): &(String, String)| -> Result<(String, Url), String> {
        let url = values::urls(url)?.into_iter().next().ok_or_else(|| format!("{name} has no peer URL"))?;
        Ok((name.clone(), url))
    };
    options.initial_cluster = note.members.iter().map(parse).collect::<Result<_, _>>()?;
    options.discovery = None;
    options.advertise_peer.clear();
    Ok(())
}

/// Lets a member that has lost its data ask etcd's members for its cluster, if the flags name none.
fn remember_members(note: &Note, options: &mut Options) {
    let advertised = options.advertise_peer.first().cloned();
    // The member may have been renamed or moved since the import.
    if options.initial_cluster.is_empty()
        && options.discovery.is_none()
        && take_members(note, options).is_ok()
    {
        let own = options.initial_cluster.iter_mut().find(|(name, _)| *name == options.name);
        if let (Some((_, url)), Some(advertised)) = (own, advertised) {
            *url = advertised;
        }
    }
}

fn read_note(path: &Path) -> Result<Option<Note>, String> {
    let note = match read_small_file(&RealFiles, path, limits::IDENTITY_BYTES) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        read => read.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    note.map(Some).map_err(|error| format!("{} cannot be read: {error}", path.display()))
}

/// Stores the note about new files, in place of that about earlier ones.
fn write_note(note: &Note, importing: &Path, imported: &Path) -> std::io::Result<()> {
    if RealFiles.exists(imported)? {
        RealFiles.remove_file(imported)?;
    }
    replace_file(&RealFiles, importing, &serde_json::to_vec(note)?)
}

/// Checks that the database is sound, and has every change in the log.
fn check(store: &Path, log: &Path, database: Stamp) -> Result<Note, String> {
    let of_store = |error: BackupError| format!("{}: {error}", store.display());
    // The reader keeps etcd from starting meanwhile.
    let mut content = etcd::Reader::open(&RealFiles, store).map_err(of_store)?;
    let (applied, mut members) = read_cluster(store).map_err(of_store)?;
    let reach = wal::reach(log).map_err(|why| format!("its log may hold more than its database ({why})"))?;
    if reach.last_change > applied {
        return Err(format!(
            "its log has changes up to entry {}, and its database only up to entry {applied}",
            reach.last_change
        ));
    }
    if reach.last < applied {
        return Err(format!(
            "its log ends with entry {}, before entry {applied} of its database",
            reach.last
        ));
    }
    if reach.founders.len() as u64 == applied {
        // Nothing has happened since the restore. That of etcd 3.4 leaves the former members in the database.
        let logged = reach.founders.iter().map(|member| serde_json::from_slice(member));
        members = logged.collect::<Result<_, _>>().map_err(|_| "the members in its log cannot be read")?;
    }
    let members = founders(members)?;
    let token = describe(&mut content, &members).map_err(of_store)?;
    Ok(Note { database, token, members })
}

/// A value in etcd's bucket `members`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Member {
    name: String,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(rename = "isLearner")]
    is_learner: bool,
}

/// Returns the index of the last entry that a database has applied, and its members.
fn read_cluster(store: &Path) -> Result<(u64, Vec<Member>), BackupError> {
    let file = RealFiles.open(store, Open::Read)?;
    let length = file.length()?;
    let database = Database::open(file, length)?;
    let (mut applied, mut members) = (0, Vec::new());
    if let Some(mut pairs) = database.read(b"meta")? {
        while let Some((key, value)) = pairs.next_pair()? {
            if key == "consistent_index" {
                applied = value[..].try_into().map_or(0, u64::from_be_bytes);
            }
        }
    }
    if let Some(mut pairs) = database.read(b"members")? {
        while let Some((_, value)) = pairs.next_pair()? {
            let member = serde_json::from_slice(&value).ok().filter(|_| members.len() < limits::PEERS);
            members.push(member.ok_or_else(|| BackupError::Damaged("its members cannot be read".into()))?);
        }
    }
    Ok((applied, members))
}

/// Returns the names and peer URLs of several members, sorted; nothing for a single one.
fn founders(members: Vec<Member>) -> Result<Vec<(String, String)>, String> {
    match members.len() {
        0 => return Err("its database names no member".into()),
        1 => return Ok(Vec::new()),
        _ => {}
    }
    let founder = |Member { name, peer_urls, is_learner }| match peer_urls.into_iter().next() {
        Some(url) if !name.is_empty() && !is_learner => Ok((name, url)),
        _ => Err("one of its members is a learner, or has never started".to_owned()),
    };
    let mut founders = members.into_iter().map(founder).collect::<Result<Vec<_>, _>>()?;
    founders.sort();
    Ok(founders)
}

/// Reads the content to its end. The result is the same for all directories that were restored alike, although their bytes
/// may differ.
fn describe(content: &mut dyn Content, members: &[(String, String)]) -> Result<String, BackupError> {
    let head = *content.head();
    let mut digest = Sha256::new();
    digest.update(format!("{} {} {}\n", head.compacted, head.auth_enabled, head.auth_revision));
    for (name, url) in members {
        digest.update(format!("{name}={url}\n"));
    }
    while let Some(item) = content.next()? {
        digest.update(item.encode_length_delimited_to_vec());
    }
    let short = digest.finalize().iter().take(8).fold(0, |short, byte| short << 8 | u64::from(*byte));
    Ok(format!("data of etcd at revision {} with digest {short:016x}", head.revision))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_the_seed_until_the_member_has_data_and_new_ones_never_replace_data() {
        let now = Stamp { bytes: 4_096, modified: 9 };
        let note = |database| Note { database, token: String::new(), members: Vec::new() };
        let (this, older) = (|| Some(note(now)), || Some(note(Stamp { modified: 8, ..now })));
        for (importing, imported, has_identity, expected) in [
            (None, None, false, Decision::Check(now)),
            (older(), None, false, Decision::Check(now)),
            (None, older(), false, Decision::Check(now)),
            (this(), None, false, Decision::Seed(note(now))),
            (this(), None, true, Decision::Seed(note(now))),
            (None, this(), true, Decision::Ignore(note(now))),
            (None, this(), false, Decision::JoinOnly(note(now))),
            (this(), this(), false, Decision::JoinOnly(note(now))),
            (None, None, true, Decision::Conflict),
            (older(), None, true, Decision::Conflict),
            (None, older(), true, Decision::Conflict),
        ] {
            assert_eq!(decide(importing, imported, Some(now), has_identity), expected);
        }
        assert_eq!(decide(None, None, None, false), Decision::Nothing);
        assert_eq!(decide(None, this(), None, true), Decision::Ignore(note(now)));
        assert_eq!(decide(None, this(), None, false), Decision::JoinOnly(note(now)));
        assert_eq!(decide(this(), None, None, false), Decision::JoinOnly(note(now)));
    }

    #[test]
    fn only_voters_that_have_started_found_a_cluster() {
        let of = |text: &str| founders(serde_json::from_str(text).unwrap());
        let (a, b) = (r#"{"id":9,"name":"a","peerURLs":["x","y"]}"#, r#"{"name":"b","peerURLs":["z"]}"#);
        assert_eq!(of(&format!("[{b},{a}]")), Ok(vec![("a".into(), "x".into()), ("b".into(), "z".into())]));
        assert_eq!(of(&format!("[{a}]")), Ok(Vec::new()));
        of("[]").unwrap_err();
        for other in [r#"{"peerURLs":["z"]}"#, r#"{"name":"b","peerURLs":["z"],"isLearner":true}"#] {
            of(&format!("[{a},{other}]")).unwrap_err();
        }
    }
}
