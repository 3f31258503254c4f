//! The bucket can neither read nor alter encrypted backups, and their key can be rotated.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use age::pq::Identity;
use age::secrecy::ExposeSecret as _;
use harness::{Dice, files};
use tokio::task::spawn_blocking;

use super::clients::PLANTED;
use super::growth::Growth;
use super::schedule::{Event, Round};
use super::site::Site;
use super::{Life, events, green, insist, say};

// The key files in the folder of each site.
pub const OLD: &str = "old.key";
pub const BOTH: &str = "both.key";
pub const NEW: &str = "new.key";

const AGE: &[u8] = b"age-encryption.org/v1\n";
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
/// Name of the copy of a site's backups, in its folder.
const COPY: &str = "copy";

/// Turns encryption on, rotates the key, and returns from a total loss with only the new key.
pub async fn introduce(life: &Life, dice: &mut Dice, growth: &mut Growth) {
    let key = Identity::generate();
    let [old, new] =
        [&Identity::generate(), &key].map(|key| format!("{}\n", key.to_string().expose_secret()));
    for site in &life.sites {
        for (file, keys) in [(OLD, &old), (BOTH, &format!("{old}{new}")), (NEW, &new)] {
            fs::write(site.folder.join(file), keys).unwrap();
        }
    }
    let mut round = |event| Round { events: vec![event], seed: dice.roll(), ..Round::default() };
    for event in [Event::Encrypt, Event::RotateKey] {
        events::happen(life, round(event)).await;
        green::verify(life).await;
        growth.check(life).await;
    }
    check_refusals(life.primary(), &key).await;
    for site in &life.sites {
        for file in [OLD, BOTH] {
            fs::remove_file(site.folder.join(file)).unwrap();
        }
    }
    events::happen(life, round(Event::TotalLoss)).await;
    green::verify(life).await;
    growth.check(life).await;
}

/// Gives each site a key file by a rollout. Then waits until the key file `enough` restores the newest state.
pub async fn roll_out(life: &Life, file: &str, enough: &str) {
    for site in &life.sites {
        site.ready().await;
        say(format!("{} rolls out {file}", site.name));
        site.choose_keys(file);
        site.roll().await;
        site.searched.borrow_mut().get_or_insert_with(|| site.objects().into_iter().collect());
    }
    for site in &life.sites {
        // Plain backups pass with any key.
        let has_backup = || sorted(&site.objects(), "snapshot").last().is_some_and(|path| is_encrypted(path));
        insist("a full backup", async || has_backup().then_some(()).ok_or("the newest one is plain")).await;
        insist("the key restores", async || status(site, "$BACKUPS", enough).await).await;
    }
}

async fn status(site: &Site, place: &str, keys: &str) -> Result<(), String> {
    site.operate(&format!(r#"setstone snapshot status "{place}" --backup-key-file {keys}"#)).await
}

fn is_encrypted(path: &Path) -> bool {
    fs::read(path).is_ok_and(|bytes| bytes.starts_with(AGE))
}

/// Checks the objects that a site has uploaded since it encrypts, each one once.
pub async fn search(site: &Site) {
    let new = match &mut *site.searched.borrow_mut() {
        Some(searched) => {
            Vec::from_iter(site.objects().into_iter().filter(|path| searched.insert(path.clone())))
        }
        None => return,
    };
    let count = new.len();
    let is_readable = |path: &PathBuf| {
        // Notes are empty, and retention may have removed the object.
        let bytes = fs::read(path).unwrap_or_default();
        !bytes.is_empty() && (!bytes.starts_with(AGE) || reveals(&bytes))
    };
    let readable = spawn_blocking(move || Vec::from_iter(new.into_iter().filter(is_readable))).await.unwrap();
    assert!(readable.is_empty(), "EXPOSED: {readable:#?}");
    say(format!("{count} new objects of {} reveal nothing", site.name));
}

/// Returns whether the planted value is in these bytes, or in a zstd frame anywhere among them.
fn reveals(bytes: &[u8]) -> bool {
    let unpack = |frame: &[u8]| {
        let mut content = Vec::new();
        // The bytes before an error count too.
        let _ = zstd::Decoder::with_buffer(frame).unwrap().single_frame().read_to_end(&mut content);
        content
    };
    let mut rests = (0..bytes.len()).map(|at| &bytes[at..]);
    rests.any(|rest| rest.starts_with(PLANTED) || rest.starts_with(ZSTD) && reveals(&unpack(rest)))
}

/// Returns the revision of a full backup, or the one before a piece.
fn revision(path: &Path) -> i64 {
    name(path).split('-').find_map(|part| part.strip_prefix('r')?.parse().ok()).unwrap()
}

fn name(path: &Path) -> &str {
    path.file_name().unwrap().to_str().unwrap()
}

/// Returns the objects with this extension, oldest first.
fn sorted(objects: &[PathBuf], kind: &str) -> Vec<PathBuf> {
    let mut found = objects.to_vec();
    found.retain(|path| path.extension().is_some_and(|one| one == kind));
    found.sort_by_cached_key(|path| (revision(path), name(path).to_owned()));
    found
}

/// Copies a site's backups. Returns the encrypted full backups in the copy, and the pieces after the newest one.
async fn copy(site: &Site) -> Result<[Vec<PathBuf>; 2], String> {
    // It fails if a member removes an object meanwhile.
    site.operate(&format!("rm -rf {COPY}; cp -r '{}' {COPY}", site.backups().display())).await?;
    let objects = files::files_below(&site.folder.join(COPY));
    let [mut backups, mut pieces] = ["snapshot", "piece"].map(|kind| sorted(&objects, kind));
    backups.retain(|path| is_encrypted(path));
    let newest = revision(backups.last().unwrap());
    pieces.retain(|path| revision(path) >= newest);
    if revision(&backups[0]) == newest || pieces.len() < 5 {
        return Err("the copy has too few objects".into());
    }
    status(site, COPY, BOTH).await?;
    Ok([backups, pieces])
}

/// Checks in a copy that a restore refuses the old key, and a newest backup or piece that was cut, changed or swapped.
async fn check_refusals(site: &Site, key: &Identity) {
    let kinds = insist("a copy of the backups", async || copy(site).await).await;
    let said = status(site, COPY, OLD).await.expect_err("EXPOSED: the old key reads new backups");
    assert!(said.contains("lacks its key"), "NOT REFUSED: the error does not name the key: {said}");
    for objects in kinds {
        let decrypt = |path: &PathBuf| age::decrypt(key, &fs::read(path).unwrap()).ok();
        let contents = Vec::from_iter(objects.iter().rev().take(5).filter_map(decrypt));
        let is_found = spawn_blocking(move || contents.iter().any(|content| reveals(content))).await.unwrap();
        assert!(is_found, "the search misses the planted value after decrypting {objects:#?}");

        let path = objects.last().unwrap();
        let (sound, other) = (fs::read(path).unwrap(), fs::read(&objects[0]).unwrap());
        // Before the last tag, which has 16 bytes.
        let (at, mut changed) = (sound.len() - 20, sound.clone());
        changed[at] ^= 1;
        for (harm, bytes) in [("cut", &sound[..at]), ("changed", &changed[..]), ("swapped", &other[..])] {
            fs::write(path, bytes).unwrap();
            let said = status(site, COPY, BOTH).await.err().unwrap_or_default();
            assert!(said.contains(name(path)), "NOT REFUSED: {} was {harm}: {said}", path.display());
        }
        fs::write(path, sound).unwrap();
    }
    status(site, COPY, NEW).await.unwrap();
}

#[test]
fn the_search_unpacks_frames_inside_an_object() {
    let object = |value: &[u8]| {
        let text = [&harness::prose(1, 4 << 10)[..], value].concat();
        [&b"before"[..], ZSTD, &zstd::bulk::compress(&text, 1).unwrap(), b"after"].concat()
    };
    assert!(!object(PLANTED).windows(PLANTED.len()).any(|bytes| bytes == PLANTED));
    assert!(reveals(PLANTED) && reveals(&object(PLANTED)) && !reveals(&object(b"")));
}
