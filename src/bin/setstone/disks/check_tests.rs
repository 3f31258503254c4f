#![allow(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::path::Path;

use bytes::Bytes;
use setstone_storage::engine::Batch;
use setstone_storage::engine::state::EngineKind;
use setstone_types::identity::{ClusterId, NodeId};

use super::*;

fn global() -> Global {
    let timeout = std::time::Duration::from_secs(1);
    Global {
        endpoint_check: std::sync::Arc::default(),
        endpoints: String::new(),
        json: false,
        timeout,
        user: None,
        password: None,
        password_file: None,
        tls: crate::inputs::tls::TlsOptions::default(),
        etcdctl: crate::etcdctl::options::GlobalOptions::default(),
    }
}

fn checked(directory: &Path) -> (Result<Exit, Failure>, String) {
    let mut out = Vec::new();
    let exit = run(&Arguments { directory: Some(directory.to_owned()), etcdctl: None }, &global(), &mut out);
    (exit, String::from_utf8(out).unwrap())
}

fn identity(state: DiskState) -> DiskIdentity {
    DiskIdentity {
        cluster: ClusterId(7),
        supersedes: vec![],
        node_id: NodeId::new(2, 1),
        ordinal: 2,
        state,
        boot: 3,
        last_stop: None,
    }
}

#[test]
fn a_directory_that_is_not_there_is_not_made() {
    let root = tempfile::tempdir().unwrap();
    let missing = root.path().join("missing");
    assert_eq!(checked(&missing).0.unwrap_err().exit, Exit::Failed);
    assert!(!missing.exists());
}

#[test]
fn an_empty_directory_is_blank() {
    let root = tempfile::tempdir().unwrap();
    let (exit, text) = checked(root.path());
    assert_eq!(exit.unwrap(), Exit::Ok);
    assert!(text.contains("is blank"), "{text}");
    assert_eq!(content(root.path()), [], "not even a lock file");
}

#[test]
fn a_directory_in_use_is_not_read() {
    let root = tempfile::tempdir().unwrap();
    let lock = RealFiles.lock(&root.path().join("lock")).unwrap();
    assert_eq!(checked(root.path()).0.unwrap_err().exit, Exit::Locked);
    drop(lock);
    assert_eq!(checked(root.path()).0.unwrap(), Exit::Ok);
}

#[test]
fn a_member_without_a_log_is_damaged() {
    let root = tempfile::tempdir().unwrap();
    IdentityFile::new(Arc::new(RealFiles), root.path()).store(&identity(DiskState::Member)).unwrap();
    let (exit, text) = checked(root.path());
    assert_eq!(exit.unwrap(), Exit::Disk);
    assert!(text.contains("there is no log"), "{text}");
    assert!(text.contains("cluster 0000000000000007, node 2#1, ordinal 2, boot 3"), "{text}");
}

#[test]
fn what_remains_without_an_identity_is_damaged() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("something"), "x").unwrap();
    let (exit, text) = checked(root.path());
    assert_eq!(exit.unwrap(), Exit::Disk);
    assert!(text.contains("missing, but the directory is not blank"), "{text}");
}

fn files() -> Arc<dyn Files> {
    Arc::new(RealFiles)
}

#[test]
fn a_clean_state_is_read_and_no_file_changes() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("state");
    let kind = EngineKind::Disk { cache_bytes: 1 << 20 };
    let opened = state::open_state(&files(), &Threads, &path, kind).unwrap();
    state::close_state(&RealFiles, &path, kind, &*opened.engine).unwrap();
    let before = content(&path);
    let copy = scratch().unwrap();
    assert_eq!(scan_state(&files(), &path, Ok(copy.clone())).unwrap(), "revision 1, never compacted");
    assert!(content(&path) == before, "a file has changed");
    assert!(!copy.exists());
}

#[test]
fn a_damaged_state_is_reported_each_time() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("state");
    let kind = EngineKind::Disk { cache_bytes: 1 << 20 };
    let opened = state::open_state(&files(), &Threads, &path, kind).unwrap();
    let (from, _) = setstone_mvcc::layout::small_span();
    let garbage = Bytes::from([&from[..], b"\xff\xff"].concat());
    opened.engine.commit(Batch { puts: vec![(garbage, "x".into())], deletes: vec![] }).unwrap();
    state::close_state(&RealFiles, &path, kind, &*opened.engine).unwrap();
    for _ in 0..2 {
        assert!(scan_state(&files(), &path, scratch()).unwrap_err().contains("is damaged"));
    }
}

#[test]
fn without_room_for_a_copy_the_history_is_read_and_the_rest_named() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("state");
    let kind = EngineKind::Disk { cache_bytes: 1 << 20 };
    let opened = state::open_state(&files(), &Threads, &path, kind).unwrap();
    let puts = (0..100_u8).map(|number| (Bytes::from(vec![b'h', number]), Bytes::from(vec![number; 1_000])));
    opened.engine.commit(Batch { puts: puts.collect(), deletes: vec![] }).unwrap();
    opened.engine.flush().unwrap();
    let killed = root.path().join("killed");
    copy(&path, &killed);
    let (before, no_room) = (content(&killed), || Err(io::ErrorKind::ReadOnlyFilesystem.into()));
    let text = scan_state(&files(), &killed, no_room()).unwrap();
    assert!(text.contains("pages of the history are sound, 10") && text.contains("NOT checked"), "{text}");
    assert!(content(&killed) == before, "a file has changed");
    let pages = std::fs::read_dir(killed.join("pages")).unwrap().map(|entry| entry.unwrap().path());
    let largest = pages.max_by_key(|path| std::fs::metadata(path).unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&largest).unwrap();
    bytes[50_000] ^= 1;
    std::fs::write(&largest, bytes).unwrap();
    let error = scan_state(&files(), &killed, no_room()).unwrap_err();
    assert!(error.contains("a page has a wrong checksum"), "{error}");
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (path, name) = (entry.as_ref().unwrap().path(), entry.unwrap().file_name());
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else {
            std::fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

/// Returns the files below a directory, each with its time of change and its bytes.
fn content(directory: &Path) -> Vec<(PathBuf, u64, Vec<u8>)> {
    let of = |path: PathBuf| {
        if path.is_dir() {
            return content(&path);
        }
        let (about, bytes) = (RealFiles.about(&path).unwrap(), std::fs::read(&path).unwrap());
        vec![(path, about.modified_millis, bytes)]
    };
    RealFiles.list(directory).unwrap().iter().flat_map(|name| of(directory.join(name))).collect()
}
