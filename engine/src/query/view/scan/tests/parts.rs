//! Tests that parallel scans find the same documents as single-threaded ones.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::Mutex;

use super::*;
use crate::base::limits::Limits;
use crate::query::scan_threads::is_helper_thread;
use crate::query::view::aggregate::{Aggregate, Grouping};
use crate::query::view::scan::parts::DividedRange;

fn text(dice: &mut SeededRandom, n: u64) -> String {
    let value = match dice.below(5) {
        0 => "null".to_owned(),
        1 => dice.below(1_000).to_string(),
        // The floating-point sum of these values depends on their order.
        2 => format!("{}e{}", dice.below(1_000_000), dice.below(40)),
        3 => format!("-0.{}", dice.below(1_000_000)),
        _ => r#""x""#.to_owned(),
    };
    let id = ["a", "user/", "ü", ""][dice.below(4) as usize];
    format!(r#"{{"id":"{id}{n:x}","g":{},"v":{value}}}"#, dice.below(50))
}

#[test]
fn parallel_scan_equals_a_scan_by_one_thread() {
    let mut leader = TestLeader::with(Limits { query_helpers_max: 3, ..Limits::default() });
    let mut dice = SeededRandom::new(1);
    for from in (0..6_000).step_by(500) {
        let documents: Vec<String> = (from..from + 500).map(|n| text(&mut dice, n)).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
        leader.apply();
    }
    let before = leader.node.view().revision();
    leader.submit(&delete("c", "a0"));
    leader.apply();
    leader.node.engine().flush().unwrap();
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let path = |text: &str| json::FieldPath::parse(text).unwrap();
    let aggregates = vec![
        ("n".to_owned(), Aggregate::Count(None)),
        ("sum".to_owned(), Aggregate::Sum(path("v"))),
        ("mean".to_owned(), Aggregate::Avg(path("v"))),
        ("least".to_owned(), Aggregate::Min(path("v"))),
        ("greatest".to_owned(), Aggregate::Max(path("v"))),
    ];
    let grouped = |group_by: &[&str]| {
        Some(Grouping {
            group_by: group_by.iter().map(|text| path(text)).collect(),
            aggregates: aggregates.clone(),
        })
    };
    let mut parted = 0;
    for (filter_text, grouping, order) in [
        (r#"{"g":{"$ne":7}}"#, grouped(&["g"]), "sum.desc"),
        ("{}", grouped(&[]), ""),
        ("{}", grouped(&["v"]), "n.desc"),
        (r#"{"v":{"$gte":0}}"#, None, "v.desc"),
        ("{}", None, "g,v"),
    ] {
        for as_of in [None, Some(before), Some(before - 3)] {
            let (filter, order) = (filter(filter_text), SortOrder::parse(order).unwrap());
            let (grouping, count) = (grouping.clone(), CountMode::Exact);
            let query = ListQuery { filter, order, grouping, count, as_of, ..query(60) };
            let expired = &|| false;
            let (together, took) = view.run(&collection, &query, expired).unwrap();
            parted += usize::from(view.helpers.take(9).threads() == 3);
            let _nobody_helps = view.helpers.take(9);
            let (alone, took_alone) = view.run(&collection, &query, expired).unwrap();
            assert_eq!((together.items, together.count), (alone.items, alone.count), "{query:?}");
            assert_eq!(took, took_alone, "{query:?}");
            // A cursor resumes at the same position with any number of threads.
            let next = ListQuery { cursor: together.next_cursor, ..query.clone() };
            let other = ListQuery { cursor: alone.next_cursor, ..query };
            assert_eq!(
                word(view.list(&collection, &next, expired)),
                word(view.list(&collection, &other, expired))
            );
        }
    }
    assert_eq!(parted, 15, "helpers come back");
}

/// Index-only scans run in parallel too.
#[test]
fn parallel_index_only_scan_equals_one_by_one_thread() {
    let mut leader = TestLeader::with(Limits { query_helpers_max: 3, ..Limits::default() });
    leader.submit(&create_index("c", r#"{"name":"i","fields":["v","g"]}"#));
    leader.build(100);
    fill(&mut leader, 6_000, |n| format!(r#""g":{},"v":{n}.5"#, n % 50));
    leader.node.engine().flush().unwrap();
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let path = |text: &str| json::FieldPath::parse(text).unwrap();
    let aggregates = vec![("sum".to_owned(), Aggregate::Sum(path("v")))];
    let query = ListQuery {
        grouping: Some(Grouping { group_by: vec![path("g")], aggregates }),
        ..query(100)
    };
    let (prefix, all) = (keys::index_prefix(collection.id, 1), (Vec::new(), vec![u8::MAX]));
    let whole = DividedRange { cf: crate::storage::state::INDEX, prefix, range: &all, byte_min: 0 };
    assert!(!view.find_boundaries(&whole, 4).unwrap().is_empty(), "there are parts");
    assert!(view.explain(&collection, &query, false, &|| false).unwrap().index_only);
    let together = view.run(&collection, &query, &|| false).unwrap();
    let _nobody_helps = view.helpers.take(9);
    assert_eq!(together, view.run(&collection, &query, &|| false).unwrap());
}

/// Whether a query fits in memory does not depend on the number of threads, and the error names the
/// real cause.
#[test]
fn parallel_scan_shares_one_memory_limit() {
    let answered = |query_bytes_max| {
        let mut leader =
            TestLeader::with(Limits { query_helpers_max: 3, query_bytes_max, ..Limits::default() });
        for from in (0..4_000).step_by(500) {
            let document = |n| format!(r#"{{"id":"{n:04}","g":{},"v":{n}.5}}"#, n % 50);
            let documents: Vec<String> = (from..from + 500).map(document).collect();
            leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
            leader.apply();
        }
        leader.node.engine().flush().unwrap();
        let path = |text: &str| json::FieldPath::parse(text).unwrap();
        let sums = (0..5).map(|n| (format!("s{n}"), Aggregate::Sum(path("v"))));
        let grouping = Some(Grouping { group_by: vec![path("g")], aggregates: sums.collect() });
        list(&leader, "c", &ListQuery { grouping, ..query(100) })
    };
    // Every part has all groups, which would not fit in a quarter of this limit.
    assert_eq!(answered(250_000).unwrap().items.len(), 50);
    let error = answered(100_000).unwrap_err().to_string();
    assert!(error.contains("the groups exceed the query memory limit"), "{error}");
}

#[test]
fn parallel_scan_parts_have_similar_sizes() {
    let mut leader = TestLeader::with(Limits { query_helpers_max: 3, ..Limits::default() });
    let mut dice = SeededRandom::new(2);
    for from in (0..20_000).step_by(500) {
        let documents: Vec<String> = (from..from + 500).map(|n| text(&mut dice, n)).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
        leader.apply();
    }
    leader.node.engine().flush().unwrap();
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let all = keys::ids_after(None);
    let whole = DividedRange {
        cf: DOC,
        prefix: keys::collection_prefix(collection.id),
        range: &all,
        byte_min: b' ',
    };
    let parts = view.find_boundaries(&whole, 4).unwrap();
    assert_eq!(parts.len(), 3, "{parts:?}");
    let all = view.list(&collection, &query(20_000), &|| false).unwrap().items;
    let id = |body: &bytes::Bytes| {
        model::parse(body).get("id").and_then(Value::as_str).unwrap().as_bytes().to_vec()
    };
    let ids: Vec<_> = all.iter().map(id).collect();
    for (at, part) in parts.iter().enumerate() {
        let before = ids.iter().filter(|id| *id < part).count() as f64 / ids.len() as f64;
        assert!(
            (before - (at + 1) as f64 / 4.0).abs() < 0.1,
            "{before} of all before part {}",
            at + 1
        );
    }
    // An error in one part fails the query without waiting for the others.
    let mut calls = std::sync::atomic::AtomicUsize::new(0);
    let expired = || calls.fetch_add(1, std::sync::atomic::Ordering::Relaxed) > 2;
    let sorted = ListQuery { order: SortOrder::parse("v").unwrap(), ..query(3) };
    assert_eq!(word(view.list(&collection, &sorted, &expired)), "too expensive");
    assert!(*calls.get_mut() > 2);
    assert_eq!(view.helpers.take(9).threads(), 3, "helpers come back");
}

/// The panic hook decides what to do based on the thread, so the panic must be on the request's.
#[test]
fn parallel_scan_panics_on_the_thread_of_its_query() {
    let mut leader = TestLeader::with(Limits { query_helpers_max: 3, ..Limits::default() });
    let mut dice = SeededRandom::new(3);
    for from in (0..20_000).step_by(500) {
        let documents: Vec<String> = (from..from + 500).map(|n| text(&mut dice, n)).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
        leader.apply();
    }
    leader.node.engine().flush().unwrap();
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let sorted = ListQuery { order: SortOrder::parse("v").unwrap(), ..query(3) };
    let own = std::thread::current().id();
    let judged = Arc::new(Mutex::new(Vec::new()));
    let hook = judged.clone();
    std::panic::set_hook(Box::new(move |_| {
        hook.lock().push((is_helper_thread(), std::thread::current().id() == own));
    }));
    let answered = catch_unwind(AssertUnwindSafe(|| {
        view.list(&collection, &sorted, &|| {
            assert!(!is_helper_thread(), "on purpose");
            false
        })
    }));
    drop(std::panic::take_hook());
    let panic = answered.map(drop).unwrap_err();
    assert_eq!(panic.downcast_ref::<String>().map(String::as_str), Some("on purpose"));
    let judged = judged.lock();
    assert!(judged.contains(&(true, false)), "a helper panics: {judged:?}");
    assert!(judged.contains(&(false, true)), "then the thread of the query: {judged:?}");
    assert_eq!(view.helpers.take(9).threads(), 3, "helpers come back");
}
