//! What the engine of a simulation keeps.

use std::path::Path;

use setstone_env::files::{Files as _, Open};
use setstone_fakes::simulated_files::SimulatedFiles;
use setstone_storage::engine::state::{EngineKind, open_state};
use setstone_storage::engine::{Batch, Engine as _, EngineError};
use setstone_world::journal::{self, JournalEngine, NAME};
use setstone_world::{World, apply, dice, story};

fn put(key: &'static str, value: &'static str) -> Batch {
    Batch { puts: vec![(key.into(), value.into())], deletes: Vec::new() }
}

#[test]
fn comes_back_whole_shorter_or_not_at_all() {
    let files = SimulatedFiles::new(1);
    let root = Path::new("/");
    let engine = JournalEngine::open(&files, root).unwrap();
    engine.commit(put("a", "1")).unwrap();
    let first = engine.size_on_disk().unwrap();
    engine.commit(Batch { deletes: vec!["a".into()], ..put("b", "") }).unwrap();
    let end = engine.size_on_disk().unwrap();
    engine.close().unwrap();
    assert!(matches!(engine.get(b"b"), Err(EngineError::Closed)));

    let again = JournalEngine::open(&files, root).unwrap();
    assert_eq!((again.get(b"a").unwrap(), again.get(b"b").unwrap()), (None, Some("".into())));
    again.close().unwrap();

    files.corrupt(&root.join(NAME), end - 1).unwrap();
    assert!(matches!(JournalEngine::open(&files, root), Err(EngineError::Damaged(_))));

    files.open(&root.join(NAME), Open::Write).unwrap().set_length(end - 1).unwrap();
    let earlier = JournalEngine::open(&files, root).unwrap();
    assert_eq!(earlier.get(b"a").unwrap(), Some("1".into()));
    assert_eq!(earlier.size_on_disk().unwrap(), first);
}

#[apply(story!)]
async fn the_value_chooses_the_engine_and_sled_is_refused_on_virtual_time() {
    let env = World::new(1, &dice()).hosts[0].env();
    let real = tempfile::tempdir().unwrap();
    let open = |kind| open_state(&env.files, &*env.tasks, real.path(), kind);
    let refusal = open(EngineKind::Disk { cache_bytes: 0 }).unwrap_err();
    assert!(refusal.to_string().contains("sled needs threads"), "{refusal}");
    let engine = open(journal::engine(0)).unwrap().engine;
    engine.commit(put("a", "1")).unwrap();
    // This waits for the writer, which has no thread.
    engine.close().unwrap();
    assert!(env.files.exists(&real.path().join("sled").join(NAME)).unwrap());
    assert_eq!(std::fs::read_dir(real.path()).unwrap().count(), 0);
}
