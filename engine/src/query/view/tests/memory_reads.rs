//! Tests that reads from memory equal ordinary reads and never wait for the disk.

use super::*;

fn leader_on_disk() -> (TestLeader, Arc<Collection>) {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    // Long enough that a page spans several blocks.
    let long = "x".repeat(400);
    for n in 0..300 {
        leader.submit(&put("c", &format!("{n:03}"), &format!(r#"{{"n":{n},"long":"{long}"}}"#)));
    }
    leader.build(1_000);
    leader.node.engine().flush().unwrap();
    // Restart, to read from disk with empty caches.
    leader.node.crash();
    // RocksDB compacts its files after opening. If that happened later, it would empty the caches
    // again.
    leader.node.engine().current().store.wait_for_compactions();
    let collection = leader.node.view().collection("c").unwrap();
    (leader, collection)
}

#[test]
fn memory_reads_leave_data_on_disk_to_blocking_reads() {
    let (leader, collection) = leader_on_disk();
    let view = leader.node.view();
    assert_eq!(
        view.get_from_memory::<bytes::Bytes>(&collection, "007", None).unwrap(),
        None,
        "it is on disk"
    );
    let found = view.get(&collection, "007").unwrap();
    assert!(found.is_some());
    assert_eq!(
        view.get_from_memory::<bytes::Bytes>(&collection, "007", None).unwrap(),
        Some(found),
        "it was just read"
    );

    let query = ListQuery {
        order: SortOrder::parse("n").unwrap(),
        filter: filter(r#"{"n":{"$gte":20}}"#),
        ..query(50)
    };
    assert_eq!(view.list_from_memory::<bytes::Bytes>(&collection, &query).unwrap(), None);
    // Load only the index into the cache, with another query.
    let counting = ListQuery { count: CountMode::Exact, limit: 1, ..query.clone() };
    assert_eq!(view.list(&collection, &counting, &|| false).unwrap().count, Some(280));
    assert_eq!(
        view.list_from_memory::<bytes::Bytes>(&collection, &query).unwrap(),
        None,
        "its documents are still on disk"
    );
    let page = view.list(&collection, &query, &|| false).unwrap();
    assert_eq!(view.list_from_memory::<bytes::Bytes>(&collection, &query).unwrap(), Some(page));

    // A filter that lists IDs matches few documents, regardless of the page size.
    let named = r#"{"id":{"$in":["007","008"]},"m":{"$exists":false}}"#;
    let query = ListQuery { filter: filter(named), ..self::query(1_000) };
    let page = view.list(&collection, &query, &|| false).unwrap();
    assert_eq!(page.items.len(), 2);
    assert_eq!(view.list_from_memory::<bytes::Bytes>(&collection, &query).unwrap(), Some(page));
}

/// Tests existing keys, and missing ones between two blocks or two keys. A read from memory may
/// give up, but never returns a wrong result.
#[test]
fn memory_reads_of_many_keys_never_report_false_results() {
    const COUNT: usize = 20_000;
    let (dir, env) = (tempfile::tempdir().unwrap(), crate::testing::env());
    let open = || {
        crate::storage::kv::StoreEnv::open(&*env, dir.path(), &crate::storage::state::SPEC).unwrap()
    };
    let key = |n: usize| format!("{n:06}").into_bytes();
    {
        let store = open();
        let mut batch = crate::storage::kv::WriteBatch::new();
        (0..COUNT).step_by(2).for_each(|n| batch.put(DOC, key(n), vec![n as u8; 100]));
        store.write(batch, false).unwrap();
        store.flush().unwrap();
    }
    let store = open();
    store.wait_for_compactions();
    let (snapshot, in_memory) = (store.snapshot(), store.snapshot().in_memory());
    // Load the SST file's index, its filter and one block into memory.
    assert!(snapshot.get(DOC, &key(0)).unwrap().is_some());
    let (mut answered, mut left) = (0, 0);
    for first in (0..COUNT - 64).step_by(64) {
        let keys: Vec<_> =
            (first..first + 64).flat_map(|n| [key(n), [&key(n)[..], b"x"].concat()]).collect();
        let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
        for asked in keys.chunks(2).chain([&keys[..]]) {
            match in_memory.get_many(DOC, asked) {
                Ok(found) => {
                    answered += 1;
                    assert_eq!(found, snapshot.get_many(DOC, asked).unwrap(), "{first}");
                }
                Err(error) => {
                    left += 1;
                    assert_eq!(error.kind, crate::storage::kv::StoreErrorKind::NotInMemory);
                }
            }
        }
    }
    assert!(answered > 0 && left > 0, "{answered} answered, {left} left");
}

#[test]
fn memory_reads_refuse_expensive_queries() {
    let (leader, collection) = leader_on_disk();
    let view = leader.node.view();
    let long: [(&str, ListQuery); 4] = [
        ("looks at all", ListQuery { filter: filter(r#"{"x":1}"#), ..query(10) }),
        ("sorts", ListQuery { order: SortOrder::parse("x").unwrap(), ..query(10) }),
        ("counts", ListQuery { count: CountMode::Exact, ..query(10) }),
        ("skips", ListQuery { offset: 250, ..query(10) }),
    ];
    for (what, query) in long {
        view.list(&collection, &query, &|| false).unwrap();
        assert_eq!(
            view.list_from_memory::<bytes::Bytes>(&collection, &query).unwrap(),
            None,
            "{what}"
        );
    }
    let used = |view: &StateView| view.uses.use_count(collection.id, 1);
    let before = used(&view);
    let short = ListQuery {
        filter: filter(r#"{"n":{"$gte":20}}"#),
        order: SortOrder::parse("n").unwrap(),
        ..query(10)
    };
    view.list(&collection, &short, &|| false).unwrap();
    assert!(view.list_from_memory::<bytes::Bytes>(&collection, &short).unwrap().is_some());
    assert_eq!(used(&view), before + 2, "each is one use of the index");
}

#[test]
fn memory_reads_report_errors_at_once() {
    let (leader, collection) = leader_on_disk();
    let ahead = ListQuery { as_of: Some(leader.node.view().revision() + 1), ..query(1) };
    let error =
        leader.node.view().list_from_memory::<bytes::Bytes>(&collection, &ahead).unwrap_err();
    assert!(matches!(error, QueryError::RevisionAhead { .. }), "{error}");
    assert!(
        leader
            .node
            .view()
            .get_from_memory::<bytes::Bytes>(&collection, "none", None)
            .unwrap()
            .is_none_or(|found| found.is_none())
    );
}
