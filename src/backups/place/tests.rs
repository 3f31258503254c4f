use std::io::{Read as _, Write as _};
use std::path::Path;
use std::time::Duration;

use rustix::fs::{CWD, FileType, Mode, mknodat};

use super::*;
use crate::env::files::Open;
use crate::env::simulated_files::SimulatedFiles;

const FILE: &str = "/backups/a.snapshot";

fn place(text: &str) -> Place {
    text.parse().unwrap()
}

/// Access to a disk in memory with the directory `/backups`.
fn in_memory() -> (Places, SimulatedFiles) {
    let files = SimulatedFiles::new(1);
    files.create_dir_all(Path::new("/backups")).unwrap();
    (Places::new(Arc::new(files.clone()), Arc::new(Threads)), files)
}

async fn save(places: &Places, at: &Place, content: &[u8]) -> Result<(), PlaceError> {
    let mut upload = places.create(at, content.len() as u64).await?;
    for piece in content.chunks(limits::SNAPSHOT_PIECE_BYTES) {
        upload.write(piece).await?;
    }
    upload.finish().await
}

async fn content(places: &Places, at: &Place) -> Result<Vec<u8>, PlaceError> {
    let mut stream = places.read(at).await?;
    let mut all = Vec::new();
    while let Some(bytes) = stream.next().await {
        all.extend_from_slice(&bytes?);
    }
    Ok(all)
}

fn bytes(count: usize) -> Vec<u8> {
    (0..count).map(|at| (at % 251) as u8).collect()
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
    assert_eq!(places.list(&place("/backups")).await.unwrap().len(), 1, "the incomplete file is not listed");
    drop(upload);
    assert_eq!(files.list(Path::new("/backups")).unwrap(), ["a.snapshot"]);
    assert_eq!(content(&places, &place(FILE)).await.unwrap(), b"before");
    save(&places, &place(FILE), &all).await.unwrap();
    assert!(content(&places, &place(FILE)).await.unwrap() == all);
    let found = places.list(&place("/backups")).await.unwrap();
    assert_eq!((found[0].name.as_str(), found[0].bytes), ("a.snapshot", all.len() as u64));
    places.remove(&place(FILE)).await.unwrap();
    assert_eq!(places.list(&place("/backups")).await.unwrap(), []);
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
    assert_eq!(places.list(&place("-")).await.unwrap_err().remedy, Remedy::Change);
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
    assert_eq!(Places::real().list(&folder).await.unwrap().len(), 0);
    std::os::unix::fs::symlink("circle", directory.path().join("circle")).unwrap();
    let refusal = Places::real().list(&folder).await.map(drop).unwrap_err().to_string();
    assert!(refusal.contains("circle"), "{refusal}");
}
