//! Limits of a query: time and memory are checked for skipped and for kept documents.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::*;

/// More than are read between two checks of the deadline.
const MANY: usize = 10_000;

#[test]
fn history_read_is_fast_among_very_many_versions() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"n":"a"}"#));
    let first = leader.node.view().revision() + 1;
    for from in (0..MANY).step_by(500) {
        (from..from + 500)
            .for_each(|n| drop(leader.decide(&put("c", "b", &format!(r#"{{"n":{n}}}"#)))));
        leader.append();
        leader.apply();
    }
    leader.submit(&put("c", "d", r#"{"n":"d"}"#));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    for n in [0, 1, 77, MANY as u64 - 1] {
        for order in ["", "id.desc"] {
            let query = ListQuery {
                as_of: Some(first + n),
                order: SortOrder::parse(order).unwrap(),
                ..query(10)
            };
            // The query ends when it checks the clock.
            let page = view.list(&collection, &query, &|| true).unwrap();
            let found: Vec<Value> = page
                .items
                .iter()
                .map(|item| model::parse(item).get("n").unwrap().clone())
                .collect();
            let mut expected = vec![Value::from("a"), Value::from(n)];
            if !order.is_empty() {
                expected.reverse();
            }
            assert_eq!(found, expected, "{n} by {order:?}");
        }
    }
}

/// Newer versions are skipped before the first result, by id and through an index.
#[test]
fn query_timeout_counts_skipped_versions() {
    CHEAP.set(TestCosts::Fetches);
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    leader.build(100);
    leader.submit(&put("c", "a", r#"{"n":0}"#));
    let as_of = Some(leader.node.view().revision());
    fill(&mut leader, MANY, |n| format!(r#""n":{n}"#));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    for order in ["", "id.desc", "n", "n.desc"] {
        let (filter, order) = (filter(r#"{"n":{"$gte":0}}"#), SortOrder::parse(order).unwrap());
        let query = ListQuery { as_of, filter, order, ..query(10) };
        assert_eq!(
            word(view.list(&collection, &query, &|| true)),
            "too expensive",
            "by {}",
            query.order
        );
        assert_eq!(
            view.list(&collection, &query, &|| false).unwrap().items.len(),
            1,
            "by {}",
            query.order
        );
    }
}

/// The documents found in time suggest a page size that can be served. There is none if nothing was
/// found or all matches must be read.
#[test]
fn query_timeout_suggests_a_page_size() {
    let mut leader = TestLeader::new();
    fill(&mut leader, MANY, |n| format!(r#""n":{n},"k":{}"#, n % 100));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let ask = |text: &str, order: &str, count: CountMode, limit: usize| {
        // Enough for a quarter of the documents.
        let looks = AtomicUsize::new(0);
        let expired = || looks.fetch_add(1, Relaxed) >= 10;
        let query = ListQuery {
            filter: filter(text),
            order: SortOrder::parse(order).unwrap(),
            count,
            ..query(limit)
        };
        view.list(&collection, &query, &expired)
    };
    let page_items =
        |text: &str, order: &str, count: CountMode| match ask(text, order, count, 1_000) {
            Err(QueryError::OutOfTime { page_items }) => page_items,
            other => panic!("{text} by {order:?}: {other:?}"),
        };
    let few = page_items(r#"{"k":7}"#, "", CountMode::None);
    let page = ask(r#"{"k":7}"#, "", CountMode::None, few).unwrap();
    assert!(few > 0 && page.items.len() == few && page.next_cursor.is_some(), "{few}");
    assert_eq!(page_items(r#"{"k":7}"#, "n", CountMode::None), 0);
    assert_eq!(page_items(r#"{"k":7}"#, "", CountMode::Exact), 0);
    assert_eq!(page_items(r#"{"n":9999}"#, "", CountMode::None), 0);
}

/// Gathered IDs and sorted rows share one memory limit. IDs alone never exceed it, because more
/// passes are used. Neither do rows without an offset, because the page ends earlier.
#[test]
fn query_memory_limit_counts_ids_and_rows() {
    // The IDs of 500 documents take 27 KB. A row takes 0.3 KB, or 0.2 KB with an offset, when its
    // document is not kept.
    let check = |cheap: TestCosts,
                 query_bytes_max: usize,
                 text: &str,
                 (offset, limit): (usize, usize),
                 expected: &str| {
        CHEAP.set(cheap);
        let mut leader = TestLeader::with(Limits { query_bytes_max, ..Limits::default() });
        for name in ["n", "m", "k"] {
            leader
                .submit(&create_index("c", &format!(r#"{{"name":"{name}","fields":["{name}"]}}"#)));
            leader.build(100);
        }
        fill(&mut leader, 500, |n| format!(r#""n":{n},"m":{n},"k":[{n}]"#));
        let order = SortOrder::parse("_revision,n").unwrap();
        let query = ListQuery { filter: filter(text), order, offset, ..query(limit) };
        let found = match list(&leader, "c", &query) {
            Ok(page) if page.items.len() == limit => "whole".to_owned(),
            Ok(page) if !page.items.is_empty() && page.next_cursor.is_some() => "a part".to_owned(),
            other => other.map_or_else(
                |error| error.to_string(),
                |page| format!("{} items", page.items.len()),
            ),
        };
        assert!(
            found.contains(expected),
            "{text} within {query_bytes_max}, {limit} behind {offset}: {found}"
        );
    };
    let any = r#"{"$or":[{"n":{"$gte":0}},{"m":{"$gte":0}},{"k":{"$gte":0}}]}"#;
    check(TestCosts::Merges, 80_000, any, (0, 50), "whole");
    check(TestCosts::Merges, 80_000, any, (0, 150), "a part");
    check(TestCosts::Merges, 4_000, any, (0, 50), "a part");
    check(TestCosts::Merges, 60_000, any, (80, 50), "whole");
    check(TestCosts::Merges, 60_000, any, (200, 50), "the sort exceeds");
    let members = r#"{"k":{"$gte":0}}"#;
    check(TestCosts::Fetches, 4_000, members, (0, 50), "a part");
    check(TestCosts::Fetches, 60_000, members, (200, 50), "the sort exceeds");
    // Documents that the filter rejects take no rows.
    check(TestCosts::Fetches, 20_000, r#"{"k":{"$gte":0},"x":1}"#, (200, 50), "0 items");
    check(TestCosts::Nothing, 60_000, "{}", (200, 50), "whole");
    check(TestCosts::Nothing, 60_000, "{}", (400, 50), "the sort exceeds");
}

/// The deadline is checked within one document, too.
#[test]
fn query_timeout_interrupts_an_expensive_filter() {
    let (mut leader, mut dice) = (TestLeader::new(), crate::testing::SeededRandom::new(1));
    let text: String = (0..100_000).map(|_| *dice.one_of(&['a', 'b'])).collect();
    let document = serde_json::json!({ "text": text, "list": vec![0; 100_000], "points": vec![[1, 1]; 5_000] });
    leader.submit(&put("c", "a", &document.to_string()));
    let view = leader.node.view();
    let tests = vec![r#"{"list":{"$gt":0}}"#; 100].join(",");
    let mut ring: Vec<[f64; 2]> = (0..2_000).map(|n| [10.0 + f64::from(n) / 1e3, 10.0]).collect();
    ring.extend([[11.0, 11.0], [10.0, 10.0]]);
    let polygon = serde_json::json!({ "type": "Polygon", "coordinates": [ring] });
    let within = serde_json::json!({ "points": { "$within": polygon } }).to_string();
    let regex = r#"{"text":{"$regex":"a[ab]{900}c"}}"#;
    for text in [regex, &format!(r#"{{"$or":[{tests}]}}"#), &within] {
        let checks = AtomicUsize::new(0);
        let expired = || checks.fetch_add(1, Relaxed) >= 5;
        let query = ListQuery { filter: filter(text), ..query(10) };
        let result = view.list(&view.collection("c").unwrap(), &query, &expired);
        assert!(matches!(result, Err(QueryError::OutOfTime { .. })), "{text}");
    }
}
