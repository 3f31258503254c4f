use std::io::{Read as _, Write as _};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, mknodat};
use setstone_fakes::simulated_files::{Crash, SimulatedFiles};

use super::*;
use crate::env::files::Open;
use crate::limits;

const FILE: &str = "/backups/a.snapshot";

pub(super) fn place(text: &str) -> Place {
    text.parse().unwrap()
}

/// Access to a disk in memory with the directory `/backups`.
fn in_memory() -> (Places, SimulatedFiles) {
    let files = SimulatedFiles::new(1);
    files.create_dir_all(Path::new("/backups")).unwrap();
    (Places::new(Arc::new(files.clone()), Arc::new(Threads)), files)
}

pub(super) async fn save(places: &Places, at: &Place, content: &[u8]) -> Result<(), PlaceError> {
    let mut upload = places.create(at, content.len() as u64).await?;
    for piece in content.chunks(limits::SNAPSHOT_PIECE_BYTES) {
        upload.write(piece).await?;
    }
    upload.finish().await
}

pub(super) async fn content(places: &Places, at: &Place) -> Result<Vec<u8>, PlaceError> {
    let mut stream = places.read(at).await?;
    let mut all = Vec::new();
    while let Some(bytes) = stream.next().await {
        all.extend_from_slice(&bytes?);
    }
    Ok(all)
}

pub(super) fn bytes(count: usize) -> Vec<u8> {
    (0..count).map(|at| (at % 251) as u8).collect()
}

/// Returns bytes that begin as a backup does.
pub(super) fn backup(count: usize) -> Vec<u8> {
    [b"SETSNAP\0".to_vec(), bytes(count - 8)].concat()
}

pub(super) fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

pub(super) fn whole(fetched: &Fetched) -> Vec<u8> {
    crate::env::files::read_small(fetched, fetched.path(), u64::MAX).unwrap()
}

/// Returns an access that sees these variables, and none of the process.
#[cfg(feature = "clouds")]
pub(super) fn with_variables(pairs: &[(&str, &str)]) -> Places {
    let variables =
        Some(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect());
    Places { buckets: Arc::new(bucket::Buckets { variables, ..Default::default() }), ..Places::real() }
}

/// A temporary directory of this machine.
pub(super) struct OnDisk {
    pub(super) places: Places,
    directory: tempfile::TempDir,
}

impl OnDisk {
    pub(super) fn new() -> Self {
        Self { places: Places::real(), directory: tempfile::tempdir().unwrap() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn place(&self, name: &str) -> Place {
        Place::of_path(self.path(name))
    }

    pub(super) fn write(&self, name: &str, content: &[u8]) -> Place {
        std::fs::write(self.path(name), content).unwrap();
        self.place(name)
    }

    pub(super) fn names(&self) -> Vec<String> {
        RealFiles.list(self.directory.path()).unwrap()
    }

    pub(super) fn spool(&self) -> Spool {
        Spool { files: Arc::new(RealFiles), directory: self.directory.path().to_owned() }
    }
}

/// Checks what every kind of folder must do. `folder` has no files yet.
pub(super) async fn holds_folders(places: &Places, folder: &Place) {
    assert_eq!(folders_after_removal(places, folder).await, ["b-c", "c"]);
}

/// Fills and checks the subfolders `b`, `b-c` and `c`, removes `b`, and returns those that are still listed.
pub(super) async fn folders_after_removal(places: &Places, folder: &Place) -> Vec<String> {
    let names = |found: Result<Vec<Found>, PlaceError>| -> Vec<String> {
        found.unwrap().into_iter().map(|found| found.name).collect()
    };
    for name in ["a/b/3", "a/b/1", "a/b/4", "a/b/2", "a/b/0", "a/b-c/0", "a/c/d/0", "a/own", "top", "top"] {
        places.put(&folder.join(name), Bytes::from(name)).await.unwrap();
    }
    let chain = folder.join("a/b");
    assert_eq!(places.get(&chain.join("3"), 5).await.unwrap(), "a/b/3");
    assert!(places.get(&chain.join("3"), 4).await.unwrap_err().reason.contains("limit of 4 bytes"));
    assert_eq!(places.get(&chain.join("9"), 5).await.unwrap_err().remedy, Remedy::Change);
    assert_eq!(names(places.contents(folder).await.map(|all| all.files)), ["top"]);
    assert_eq!(
        places.contents(&chain).await.unwrap().files.iter().map(|found| found.bytes).collect::<Vec<_>>(),
        [5; 5]
    );
    assert_eq!(places.contents(&folder.join("a")).await.unwrap().folders, ["b", "b-c", "c"]);
    assert_eq!(names(places.list_after(&chain, "").await), ["0", "1", "2", "3", "4"]);
    assert_eq!(names(places.list_after(&chain, "2").await), ["3", "4"]);
    assert_eq!(names(places.list_after(&chain, "25").await), ["3", "4"]);
    assert_eq!(names(places.list_after(&folder.join("a"), "b").await), ["own"]);
    assert_eq!(places.list_after(&folder.join("none/yet"), "2").await.unwrap(), []);
    for (name, is_folder) in [("a", true), ("a/b", true), ("a/b/", true), ("top", false)] {
        assert_eq!(places.is_folder(&folder.join(name)).await, Ok(is_folder), "{name}");
    }
    places.put(&chain.join("empty"), Bytes::new()).await.unwrap();
    assert_eq!(places.get(&chain.join("empty"), 0).await.unwrap(), "");
    places.remove(&chain.join("empty")).await.unwrap();
    assert_eq!(names(places.list_after(&chain, "3").await), ["4"]);
    // The second time, it does not exist. The folder above keeps its subfolders.
    for removed in [&chain, &chain, &folder.join("a")] {
        places.remove_folder(removed).await.unwrap();
    }
    assert_eq!(places.contents(&folder.join("a")).await.unwrap().files, []);
    places.contents(&folder.join("a")).await.unwrap().folders
}

#[tokio::test]
async fn a_directory_holds_folders() {
    let disk = OnDisk::new();
    holds_folders(&disk.places, &disk.place("new")).await;
    holds_folders(&in_memory().0, &place("/backups")).await;
    for other in [place("-"), disk.place("none"), place("/dev/null")] {
        assert_eq!(disk.places.is_folder(&other).await, Ok(false));
    }
}

#[tokio::test]
async fn a_save_to_a_directory_gets_a_dated_name_and_creates_no_directory() {
    let (places, _) = in_memory();
    let file_for = async |at: &Place| places.file_for(at, 1_769_839_200_250).await.map(|it| it.to_string());
    for folder in ["/backups", "/backups/"].map(place) {
        assert_eq!(file_for(&folder).await.unwrap(), "/backups/manual-20260131T060000.250Z.db");
        assert!(file_for(&folder.with_encryption(true)).await.unwrap().ends_with("250Z.age"));
    }
    for file in [FILE, "-"] {
        assert_eq!(file_for(&place(file)).await.unwrap(), file);
    }
    assert_eq!(file_for(&place("/missing/")).await.unwrap_err().remedy, Remedy::Change);
}

#[tokio::test]
async fn a_directory_that_cannot_be_listed_is_not_empty() {
    let disk = OnDisk::new();
    let file = disk.write("file", b"");
    for folder in [&disk.place("none"), &file] {
        assert!(disk.places.contents(folder).await.is_err() && disk.places.contents(folder).await.is_err());
    }
    assert!(disk.places.list_after(&file, "").await.is_err());
    assert!(disk.places.remove_folder(&file).await.is_err());
    assert!(disk.places.is_folder(&file.join("below")).await.is_err());
    assert_eq!(disk.names(), ["file"]);
}

#[tokio::test]
async fn a_small_file_and_its_new_directories_survive_a_crash() {
    let (places, files) = in_memory();
    files.sync_dir(Path::new("/")).unwrap();
    let piece = place("/backups/a/b/piece");
    places.put(&piece, Bytes::from_static(b"content")).await.unwrap();
    files.crash(Crash::LoseAll);
    assert_eq!(places.get(&piece, 7).await.unwrap(), "content");
    assert_eq!(files.list(Path::new("/backups/a/b")).unwrap(), ["piece"]);
}

#[test]
fn places_are_told_apart() {
    assert!(place("-").is_standard());
    assert_eq!(place("backup.db").to_string(), "backup.db");
    assert_eq!(place("file:///var/backup.db"), place("/var/backup.db"));
    for (wrong, said) in [("", "empty"), ("ftp://a/b", "ftp:// is not supported"), ("://x", "not supported")]
    {
        assert!(wrong.parse::<Place>().is_err_and(|text| text.contains(said)), "{wrong}");
    }
    assert_eq!(place("/backups").join("a.snapshot"), place(FILE));
    assert!(!place("-").may_be_folder());
}

#[tokio::test]
async fn a_file_has_its_name_only_when_it_is_whole() {
    let (places, files) = in_memory();
    let all = bytes(3 * limits::BACKUP_WRITE_BYTES + 77);
    save(&places, &place(FILE), b"before").await.unwrap();
    let mut upload = places.create(&place(FILE), 0).await.unwrap();
    upload.write(&all).await.unwrap();
    assert_eq!(content(&places, &place(FILE)).await.unwrap(), b"before");
    assert_eq!(
        places.contents(&place("/backups")).await.unwrap().files.len(),
        1,
        "the incomplete file is not listed"
    );
    drop(upload);
    assert_eq!(files.list(Path::new("/backups")).unwrap(), ["a.snapshot"]);
    assert_eq!(content(&places, &place(FILE)).await.unwrap(), b"before");
    save(&places, &place(FILE), &all).await.unwrap();
    assert!(content(&places, &place(FILE)).await.unwrap() == all);
    let found = places.contents(&place("/backups")).await.unwrap().files;
    assert_eq!((found[0].name.as_str(), found[0].bytes), ("a.snapshot", all.len() as u64));
    places.remove(&place(FILE)).await.unwrap();
    assert_eq!(places.contents(&place("/backups")).await.unwrap().files, []);
}

#[tokio::test]
async fn a_fetched_backup_leaves_no_name() {
    let (places, files) = in_memory();
    save(&places, &place(FILE), b"content").await.unwrap();
    let spool = Spool { files: Arc::new(files.clone()), directory: "/backups".into() };
    let fetched = places.fetch(&place(FILE), &spool).await.unwrap();
    assert_eq!(fetched.path(), Path::new(FILE));
    for _ in 0..2 {
        assert_eq!(fetched.open(fetched.path(), Open::Read).unwrap().length().unwrap(), 7);
    }
    assert!(fetched.open(fetched.path(), Open::Write).is_err());
    assert!(fetched.open(Path::new("/other"), Open::Read).is_err());
    assert_eq!(files.list(Path::new("/backups")).unwrap(), ["a.snapshot"]);
}

#[tokio::test]
async fn errors_say_whether_waiting_helps() {
    let (places, _) = in_memory();
    let missing = content(&places, &place("/backups/b")).await.unwrap_err();
    assert_eq!((missing.remedy, missing.place.as_str()), (Remedy::Change, "/backups/b"));
    let nowhere = save(&places, &place("/none/b"), b"x").await.unwrap_err();
    assert_eq!(nowhere.remedy, Remedy::Change);
    assert_eq!(places.contents(&place("-")).await.unwrap_err().remedy, Remedy::Change);
}

/// `/dev/full` is a disk without space.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_device_is_written_to() {
    let error = save(&Places::real(), &place("/dev/full"), &bytes(9)).await.unwrap_err();
    assert!(error.to_string().starts_with("/dev/full: No space left"), "{error}");
    save(&Places::real(), &place("/dev/null"), &bytes(9)).await.unwrap();
    assert_eq!(RealFiles.about(Path::new("/dev/null")).unwrap().kind, crate::env::files::Kind::Stream);
}

#[tokio::test]
async fn a_pipe_carries_a_backup_in_both_directions() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("pipe");
    mknodat(CWD, &path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    let (places, at, all) = (Places::real(), place(path.to_str().unwrap()), bytes(300_000));
    let (from, expected) = (path.clone(), all.clone());
    let reading = tokio::task::spawn_blocking(move || {
        let mut read = Vec::new();
        std::fs::File::open(from).unwrap().read_to_end(&mut read).unwrap();
        assert!(read == expected);
    });
    let saved = save(&places, &at, &all);
    tokio::time::timeout(Duration::from_mins(1), saved).await.unwrap().unwrap();
    reading.await.unwrap();
    let (to, sent) = (path.clone(), all.clone());
    let writing = tokio::task::spawn_blocking(move || {
        std::fs::OpenOptions::new().write(true).open(to).unwrap().write_all(&sent).unwrap();
    });
    let spool = Spool { files: Arc::new(RealFiles), directory: directory.path().to_owned() };
    let fetched = places.fetch(&at, &spool);
    let fetched = tokio::time::timeout(Duration::from_mins(1), fetched).await.unwrap().unwrap();
    let file = fetched.open(fetched.path(), Open::Read).unwrap();
    writing.await.unwrap();
    let mut read = vec![0; 300_001];
    assert_eq!(file.read_at(&mut read, 0).unwrap(), 300_000);
    assert!(read[..300_000] == all);
    assert_eq!(
        RealFiles.list(directory.path()).unwrap(),
        ["pipe"],
        "the pipe is still there, and nothing else"
    );
}

#[tokio::test]
async fn a_file_that_cannot_be_examined_is_not_left_out_of_a_list() {
    let directory = tempfile::tempdir().unwrap();
    let folder = place(directory.path().to_str().unwrap());
    std::os::unix::fs::symlink("nothing", directory.path().join("dangling")).unwrap();
    assert_eq!(Places::real().contents(&folder).await.unwrap().files.len(), 0);
    std::os::unix::fs::symlink("circle", directory.path().join("circle")).unwrap();
    let refusal =
        Places::real().contents(&folder).await.map(|all| all.files).map(drop).unwrap_err().to_string();
    assert!(refusal.contains("circle"), "{refusal}");
}
