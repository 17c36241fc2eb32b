//! Tests of checkpoints and snapshot installation, including crashes.

use std::fs;

use aerodb_proto as proto;
use proto::command::Op;
use tempfile::TempDir;

use super::*;
use crate::storage::kv;
use crate::testing::{
    SeededRandom, TestEngine, TestLeader, command, copy_dir, create, env, put, random,
};

/// A leader with some history; the last writes are not flushed.
fn leader(seed: u64) -> TestLeader {
    let mut dice = SeededRandom::new(seed);
    let mut leader = TestLeader::new();
    for n in 0..60 {
        leader.clock_ms += 1;
        let revision = leader.node.engine().meta().revision;
        leader.submit(&random(&mut dice, revision));
        if n == 40 {
            leader.node.engine().flush().unwrap();
        }
    }
    leader
}

/// The first release ignores a state's feature level, but refuses a state whose directory name it
/// does not recognize.
#[test]
fn pointer_advises_older_programs_from_level_7_on() {
    let dir = TempDir::new().unwrap();
    let pointer = || fs::read_to_string(dir.path().join("CURRENT")).unwrap();
    let folder = StateDir::open(dir.path()).unwrap();
    let first = folder.current().unwrap();
    folder.lock_out_older_binaries(proto::FEATURE_LEVEL_7 - 1).unwrap();
    assert_eq!(pointer(), "g-1");
    for _ in 0..2 {
        folder.lock_out_older_binaries(proto::FEATURE_LEVEL_7).unwrap();
        assert_eq!(pointer(), "g-1: install the newer program, keep this folder");
        assert_eq!(folder.current().unwrap(), first);
    }
    let next = folder.next().unwrap();
    fs::create_dir(&next).unwrap();
    folder.activate(&next, proto::FEATURE_LEVEL_7).unwrap();
    assert_eq!((folder.current().unwrap(), pointer().starts_with("g-2: install")), (next, true));
}

#[test]
fn checkpoint_contains_the_whole_state() {
    let source = leader(1);
    let dir = TempDir::new().unwrap();
    let snapshot = dir.path().join("snapshot");
    let contents = source.node.engine().checkpoint(&snapshot).unwrap();
    let engine = source.node.engine();
    assert_eq!(contents.meta, *engine.meta());
    assert_eq!(contents.membership, engine.membership().unwrap());
    assert_eq!(contents.cluster_id, "test");
    assert_eq!(
        engine.durable_log_id().unwrap(),
        engine.meta().applied,
        "what a checkpoint holds is durable here too"
    );
    assert!(engine.checkpoint(&snapshot).is_err(), "the folder exists");

    let mut target = TestEngine::new();
    target.engine().install(&snapshot).unwrap();
    assert_eq!(
        target.engine().inspect(&snapshot).unwrap(),
        contents,
        "installing leaves the snapshot as it is"
    );
    assert_eq!(target.digest(), source.node.digest());
    assert_eq!(target.engine().meta(), engine.meta());
    assert_eq!(target.engine().durable_log_id().unwrap(), engine.meta().applied);
    assert_eq!(target.view().collections(), source.node.view().collections());
    target.crash();
    assert_eq!(target.digest(), source.node.digest(), "an install is durable");
}

/// The installed state continues from the end of the snapshot, and can be replaced again.
#[test]
fn snapshot_install_continues_the_log() {
    let mut source = leader(2);
    let dir = TempDir::new().unwrap();
    let target = TestEngine::new();
    for round in 0..3 {
        let snapshot = dir.path().join(round.to_string());
        source.node.engine().checkpoint(&snapshot).unwrap();
        target.engine().install(&snapshot).unwrap();
        for n in 0..5 {
            source.submit(&put("c", "a", &format!(r#"{{"round":{round},"n":{n}}}"#)));
        }
        target.apply(&source.log, source.log.len() as u64);
        assert_eq!(target.digest(), source.node.digest());
    }
    assert_eq!(generations(&target), ["g-4"]);
}

/// A reader that started before an install keeps its original state.
#[test]
fn snapshot_install_keeps_earlier_readers() {
    let target = leader(3).node;
    target.engine().flush().unwrap();
    let (view, digest) = (target.view(), target.digest());
    let source = leader(4);
    let dir = TempDir::new().unwrap();
    let snapshot = dir.path().join("snapshot");
    source.node.engine().checkpoint(&snapshot).unwrap();
    target.engine().install(&snapshot).unwrap();
    // Files that no reader has opened yet must not be deleted.
    assert_eq!(generations(&target), ["g-1", "g-2"]);
    assert_eq!(view.digest().unwrap(), digest);
    drop(view);
    assert_eq!(generations(&target), ["g-2"]);
    assert_eq!(target.digest(), source.node.digest());
}

fn generations(node: &TestEngine) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(node.dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.starts_with("g-"))
        .collect();
    names.sort();
    names
}

/// A crash at any step of an install leaves the old state or the new one.
#[test]
fn snapshot_install_is_atomic() {
    let (old, new) = (leader(5), leader(6));
    old.node.engine().flush().unwrap();
    let dir = TempDir::new().unwrap();
    let snapshot = dir.path().join("snapshot");
    new.node.engine().checkpoint(&snapshot).unwrap();
    let (before, after) = (old.node.digest(), new.node.digest());
    type Crash<'a> = &'a dyn Fn(&Path);
    let half_copied: Crash<'_> = &|home| {
        state_dir::copy_store(&snapshot, &home.join("g-2")).unwrap();
        fs::remove_file(home.join("g-2/CURRENT")).unwrap();
    };
    let copied: Crash<'_> = &|home| state_dir::copy_store(&snapshot, &home.join("g-2")).unwrap();
    let pointer_written: Crash<'_> = &|home| {
        state_dir::copy_store(&snapshot, &home.join("g-2")).unwrap();
        fs::write(home.join("CURRENT.new"), "g-2").unwrap();
    };
    let pointer_torn: Crash<'_> = &|home| fs::write(home.join("CURRENT.new"), "").unwrap();
    let flipped: Crash<'_> = &|home| {
        state_dir::copy_store(&snapshot, &home.join("g-2")).unwrap();
        fs::write(home.join("CURRENT"), "g-2").unwrap();
    };
    let half_removed: Crash<'_> = &|home| {
        flipped(home);
        fs::remove_file(home.join("g-1/CURRENT")).unwrap();
    };
    for (name, crash, expected) in [
        ("half copied", half_copied, &before),
        ("copied", copied, &before),
        ("pointer written", pointer_written, &before),
        ("pointer torn", pointer_torn, &before),
        ("flipped", flipped, &after),
        ("half removed", half_removed, &after),
    ] {
        let home = TempDir::new().unwrap();
        copy_dir(old.node.dir.path(), home.path());
        crash(home.path());
        let open = || Engine::open(env(), home.path(), Limits::default()).unwrap();
        assert_eq!(open().view().unwrap().digest().unwrap(), *expected, "{name}");
        // The install can be repeated.
        let engine = open();
        engine.install(&snapshot).unwrap();
        assert_eq!(engine.view().unwrap().digest().unwrap(), after, "{name}, installed again");
        drop(engine);
        assert_eq!(
            open().view().unwrap().digest().unwrap(),
            after,
            "{name}, installed again and opened"
        );
    }
}

/// An install that fails changes nothing.
#[test]
fn snapshot_install_refuses_damaged_files() {
    let (target, source) = (leader(7).node, leader(8));
    let before = target.digest();
    let dir = TempDir::new().unwrap();
    assert!(target.engine().install(&dir.path().join("nowhere")).is_err());
    let snapshot = dir.path().join("snapshot");
    source.node.engine().checkpoint(&snapshot).unwrap();
    for entry in fs::read_dir(&snapshot).unwrap() {
        let path = entry.unwrap().path();
        if path.file_name().unwrap().to_str().unwrap().starts_with("MANIFEST") {
            fs::write(path, "damaged").unwrap();
        }
    }
    assert!(target.engine().inspect(&snapshot).is_err());
    assert!(target.engine().install(&snapshot).is_err());
    assert_eq!(target.digest(), before);
    let empty = dir.path().join("empty");
    fs::create_dir(&empty).unwrap();
    assert!(target.engine().install(&empty).is_err(), "a folder without a store is no snapshot");
    assert_eq!(target.digest(), before);
}

/// A node that cannot identify its state reports an error (A7). It neither creates an empty state
/// nor deletes anything.
#[test]
fn missing_state_is_an_error_and_not_empty() {
    let old = leader(9);
    old.node.engine().flush().unwrap();
    for (name, pointer) in [
        ("none", None),
        ("empty", Some("")),
        ("elsewhere", Some("..")),
        ("of a state that is not there", Some("g-7")),
    ] {
        let home = TempDir::new().unwrap();
        copy_dir(old.node.dir.path(), home.path());
        match pointer {
            Some(pointer) => fs::write(home.path().join("CURRENT"), pointer).unwrap(),
            None => fs::remove_file(home.path().join("CURRENT")).unwrap(),
        }
        for _ in 0..2 {
            let opened = Engine::open(env(), home.path(), Limits::default()).map(|_| ());
            assert!(opened.as_ref().is_err_and(Error::is_corruption), "{name}: {opened:?}");
        }
        assert!(home.path().join("g-1/CURRENT").exists(), "{name}: nothing is removed");
    }
}

/// A second process is rejected before it changes anything.
#[test]
fn state_folder_in_use_is_not_opened_twice() {
    let node = leader(10).node;
    let next = node.dir.path().join("g-2");
    fs::create_dir(&next).unwrap();
    let opened = Engine::open(env(), node.dir.path(), Limits::default()).map(|_| ());
    assert!(
        matches!(opened, Err(Error::Storage(kv::Error { kind: kv::StoreErrorKind::Busy, .. }))),
        "{opened:?}"
    );
    assert!(next.exists(), "the state that the first process is about to install");
}

/// Everything up to the durable index survives a kill, because the log is purged up to there.
#[test]
fn durable_index_survives_a_kill() {
    for seed in 0..6 {
        let mut dice = SeededRandom::new(seed);
        let mut leader = TestLeader::new();
        let mut flushed = None;
        for n in 0..40u64 {
            let body = format!(r#"{{"n":{n},"s":"{}"}}"#, "x".repeat(dice.below(2_000) as usize));
            leader.submit(&put("c", &dice.below(9).to_string(), &body));
            if dice.once_in(8) {
                leader.node.engine().flush().unwrap();
                flushed = leader.node.engine().meta().applied;
            }
            if dice.once_in(8) {
                let durable = leader.node.engine().durable_log_id().unwrap();
                assert_eq!(durable, flushed);
                let copy = TempDir::new().unwrap();
                copy_dir(leader.node.dir.path(), copy.path());
                let engine = Engine::open(env(), copy.path(), Limits::default()).unwrap();
                assert_eq!(engine.meta().applied, durable);
                assert_eq!(engine.durable_log_id().unwrap(), durable);
            }
        }
    }
}

/// Flipping any byte of a document file gives an error or the correct result, never a wrong one.
#[test]
fn corruption_of_any_byte_is_detected() {
    let mut leader = TestLeader::new();
    for n in 0..200 {
        leader.decide(&put(
            "c",
            &format!("{n:03}"),
            &format!(r#"{{"n":{n},"text":"number {n} of two hundred"}}"#),
        ));
    }
    leader.append();
    leader.apply();
    leader.node.engine().flush().unwrap();
    let expected = leader.node.digest();
    let still = TempDir::new().unwrap();
    copy_dir(leader.node.dir.path(), still.path());
    let home = still.path();
    let mut noticed = 0;
    let mut dice = SeededRandom::new(1);
    for file in ssts(&home.join("g-1")) {
        let size = fs::metadata(&file).unwrap().len();
        let positions =
            (0..12).map(|_| dice.below(size)).chain([0, size / 2, size - 1]).collect::<Vec<_>>();
        for position in positions {
            let copy = TempDir::new().unwrap();
            copy_dir(home, copy.path());
            let file = copy.path().join(file.strip_prefix(home).unwrap());
            let mut bytes = fs::read(&file).unwrap();
            bytes[position as usize] ^= 0x20;
            fs::write(&file, bytes).unwrap();
            let digest = Engine::open(env(), copy.path(), Limits::default())
                .and_then(|engine| engine.view())
                .map_err(crate::document::query_error::QueryError::from)
                .and_then(|view| view.digest());
            match digest {
                Ok(digest) => assert_eq!(digest, expected, "{file:?} at {position} of {size}"),
                Err(crate::document::query_error::QueryError::Storage(Error::Storage(_))) => {
                    noticed += 1
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
    assert!(noticed > 20, "only {noticed} were noticed");
}

fn ssts(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "sst")).collect()
}

/// The former cluster's own data is removed, documents are kept, and the log continues after any
/// index that a former member can have.
#[test]
fn new_cluster_starts_from_an_existing_state() {
    let mut source = leader(7);
    source.submit(&create("_sessions"));
    source.submit(&command(Op::OpenSession(proto::OpenSession { node_id: 1 })));
    let node = source.node;
    let (digest, before) = (node.view().collections_digest().unwrap(), *node.engine().meta());
    let dir = TempDir::new().unwrap();
    let copy = dir.path().join("copy");
    node.engine().checkpoint(&copy).unwrap();
    assert_eq!(node.engine().digest_checkpoint(&copy, &mut || {}).unwrap(), digest);

    let mut node = node;
    let identity = proto::Identity { cluster_id: "new".into(), secret: vec![1; 32].into() };
    node.engine().convert_to_new_cluster(&identity).unwrap();
    node.crash();
    let engine = node.engine();
    assert!(engine.lacks_members().unwrap());
    let after = *engine.meta();
    assert!(
        after.revision > before.revision + u64::from(u32::MAX) && after.epoch == before.epoch + 1,
        "{after:?}"
    );
    let index = |meta: &StateMeta| meta.applied.map(|id| id.index);
    assert!(index(&after) > index(&before) && after.outside_effects_held, "{after:?}");
    assert_eq!(engine.cluster_id().unwrap(), "new");
    assert_eq!(node.view().collections_digest().unwrap(), digest);
    assert!(engine.catalog().get("_sessions").is_none() && engine.catalog().get("c").is_some());

    let voters = vec![proto::VoterSet { ids: vec![7] }];
    engine
        .set_first_membership(proto::Membership { configs: voters, ..Default::default() })
        .unwrap();
    node.crash();
    assert!(!node.engine().lacks_members().unwrap());
}

#[test]
fn collection_version_ignores_writes_to_other_collections() {
    let mut leader = TestLeader::new();
    let mut known = leader.node.engine().find_collection_version("queue");
    for (change, is_new) in [
        (create("other"), true),
        (put("other", "a", "{}"), false),
        (create("queue"), true),
        (put("queue", "a", "{}"), true),
        (put("other", "b", "{}"), false),
        (put("queue", "a", r#"{"n":1}"#), true),
    ] {
        leader.submit(&change);
        let version = leader.node.engine().find_collection_version("queue");
        assert_eq!(version != known, is_new, "{change:?}");
        known = version;
    }
}
