//! Collections that forbid full scans, and statistics on the use of indexes.

use super::*;

fn asked(filter_text: &str, order: &str, count: CountMode) -> ListQuery {
    let filter = if filter_text.is_empty() { None } else { filter(filter_text) };
    ListQuery { filter, order: SortOrder::parse(order).unwrap(), count, ..query(2) }
}

fn grouped() -> ListQuery {
    let aggregates = vec![("n".to_owned(), Aggregate::Count(None))];
    ListQuery { grouping: Some(Grouping { group_by: vec![], aggregates }), ..query(2) }
}

/// Bulk writes find their documents in the same way.
fn matched(leader: &TestLeader, text: &str) -> String {
    let view = leader.node.view();
    word(view.matching(&view.collection("c").unwrap(), filter(text).unwrap(), &|| false))
}

#[test]
fn full_scans_are_refused_when_forbidden() {
    let mut leader = TestLeader::new();
    for id in IDS {
        leader.submit(&put("c", id, r#"{"n":1,"m":2}"#));
    }
    for name in ["n", "m"] {
        leader.submit(&create_index("c", &format!(r#"{{"name":"{name}","fields":["{name}"]}}"#)));
        leader.build(100);
    }
    leader.apply();
    let as_of = Some(leader.node.view().revision());
    let everything = [
        (asked(r#"{"x":1}"#, "", CountMode::None), "full scan"),
        (asked("", "x", CountMode::None), "full scan"),
        (asked(r#"{"x":1}"#, "n", CountMode::None), "full scan"),
        (asked(r#"{"x":1}"#, "", CountMode::Exact), "full scan"),
        (grouped(), "full scan"),
        (asked("", "", CountMode::None), "fine"),
        (asked("", "", CountMode::Exact), "fine"),
        (asked("", "n", CountMode::None), "fine"),
        (ListQuery { as_of, ..asked("", "", CountMode::Exact) }, "full scan"),
        (ListQuery { as_of, ..asked("", "", CountMode::Estimated) }, "fine"),
        (asked(r#"{"n":1}"#, "", CountMode::Exact), "fine"),
        (asked(r#"{"n":1,"x":1}"#, "x", CountMode::None), "fine"),
        (ListQuery { filter: filter(r#"{"n":1}"#), ..grouped() }, "fine"),
    ];
    for (query, expected) in &everything {
        assert_eq!(word(list(&leader, "c", query)), "fine", "{query:?}");
        allow_full_scans(&mut leader, false);
        assert_eq!(word(list(&leader, "c", query)), *expected, "{query:?}");
        allow_full_scans(&mut leader, true);
    }
    allow_full_scans(&mut leader, false);
    assert_eq!(
        (matched(&leader, r#"{"x":1}"#), matched(&leader, r#"{"n":1}"#)),
        ("full scan".into(), "fine".into())
    );
    // A refused scan can still be explained.
    let view = leader.node.view();
    let explained =
        view.explain(&view.collection("c").unwrap(), &everything[0].0, false, &|| false).unwrap();
    let scan = explained.candidates.iter().find(|path| path.chosen).unwrap();
    assert!(
        scan.path == AccessPath::Scan && scan.cost.is_infinite() && scan.reason.contains("forbids"),
        "{scan:?}"
    );
}

#[test]
fn index_usage_is_counted() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":1}"#));
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    let statistics = |leader: &TestLeader| {
        let view = leader.node.view();
        let index = view.indexes(&view.collection("c").unwrap()).unwrap().remove(0);
        (index.uses, index.built_documents.zip(index.built_part), view.builds().unwrap().len())
    };
    leader.apply();
    assert_eq!(statistics(&leader), (0, Some((0, 0.0)), 1));
    leader.build(100);
    leader.apply();
    assert_eq!(statistics(&leader), (0, None, 0));
    CHEAP.set(TestCosts::Fetches);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    for _ in 0..3 {
        view.list(&collection, &asked(r#"{"n":1}"#, "", CountMode::None), &|| false).unwrap();
        view.list(&collection, &asked("", "", CountMode::None), &|| false).unwrap();
    }
    assert_eq!(statistics(&leader), (3, None, 0));
}

#[test]
fn distinct_values_are_counted_or_estimated() {
    let mut leader = TestLeader::new();
    for name in ["few", "many", "all"] {
        leader.submit(&create_index("c", &format!(r#"{{"name":"{name}","fields":["{name}"]}}"#)));
        leader.build(100);
    }
    let found = |leader: &TestLeader| -> Vec<u64> {
        let view = leader.node.view();
        view.distinct_values(&view.collection("c").unwrap()).unwrap()
    };
    assert_eq!(found(&leader), [0, 0, 0]);
    fill(&mut leader, 20_000, |n| format!(r#""few":{},"many":"{}","all":{n}"#, n % 7, n % 2_500));
    for flushed in [false, true] {
        let [few, many, all] = found(&leader)[..] else { panic!("three indexes") };
        assert!(
            few == 7 && (2_000..3_000).contains(&many) && (19_000..=20_000).contains(&all),
            "{flushed}: {many} {all}"
        );
        leader.node.engine().flush().unwrap();
    }
}

/// Seeking from one value to the next does not skip values that only one document has.
#[test]
fn distinct_values_include_those_of_single_documents() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    leader.build(100);
    fill(&mut leader, 5, |n| format!(r#""n":{n}"#));
    let view = leader.node.view();
    assert_eq!(view.distinct_values(&view.collection("c").unwrap()).unwrap(), [5]);
}

#[test]
fn key_range_estimate_uses_its_size() {
    const DOCUMENTS: usize = 20_000;
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    leader.build(100);
    for from in (0..DOCUMENTS).step_by(500) {
        let documents: Vec<String> =
            (from..from + 500).map(|n| format!(r#"{{"id":"d{n:05}","n":{n}}}"#)).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
        leader.apply();
    }
    let estimated = |leader: &TestLeader, text: &str| {
        let view = leader.node.view();
        // Use an order that requires reading all matches.
        let query = asked(text, "x", CountMode::None);
        let explained =
            view.explain(&view.collection("c").unwrap(), &query, false, &|| false).unwrap();
        explained
            .candidates
            .iter()
            .find(|path| matches!(path.path, AccessPath::Index(_)))
            .unwrap()
            .rows
    };
    // RocksDB estimates in-memory pairs from its skip list, whose heights are random. One estimate
    // in forty is off by half, and none in thousands by a factor of 2. Estimates for data on disk
    // are more accurate.
    for factor in [2.5, 1.15] {
        for (text, expected) in [
            (r#"{"n":{"$lt":5000}}"#, 5_000.0),
            (r#"{"n":{"$gte":2000}}"#, 18_000.0),
            (r#"{"n":{"$gte":0}}"#, 20_000.0),
        ] {
            let rows = estimated(&leader, text);
            let is_near = rows > expected / factor && rows < expected * factor;
            assert!(is_near, "{text}: {rows}, and not {expected}");
        }
        leader.node.engine().flush().unwrap();
        // A view caches its estimates, so write something to get a new view.
        let last = format!(r#"[{{"id":"after {factor}","n":{DOCUMENTS}}}]"#);
        leader.submit(&crate::testing::insert("c", &last));
        leader.apply();
    }
    assert_eq!(estimated(&leader, r#"{"n":{"$lt":700}}"#), 700.0);
}
