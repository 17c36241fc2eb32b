//! Tests of estimated counts, which read no more than the page.

use super::*;

#[test]
fn count_estimate_costs_no_more_than_the_page() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"n","fields":["n"]}"#));
    leader.build(100);
    fill(&mut leader, 2_000, |n| format!(r#""n":{},"x":{}"#, n / 4, n % 2));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let check = |text: &str, order: &str, as_of: Option<u64>, expected: u64| {
        let filter = if text.is_empty() { None } else { filter(text) };
        let plain =
            ListQuery { filter, order: SortOrder::parse(order).unwrap(), as_of, ..query(10) };
        let estimated = ListQuery { count: CountMode::Estimated, ..plain.clone() };
        let (page, took) = view.run(&collection, &estimated, &|| false).unwrap();
        assert_eq!(page.count, Some(expected), "{text} by {order}");
        let (plain, took_plain) = view.run(&collection, &plain, &|| false).unwrap();
        assert_eq!((page.items, took), (plain.items, took_plain), "{text} by {order}");
    };
    check("", "", None, 2_000);
    // That revision had fewer documents, but the estimate uses the current count.
    check("", "", Some(view.revision() - 1), 2_000);
    // An index covers all, part or none of the filter.
    check(r#"{"n":{"$lt":50}}"#, "", None, 200);
    check(r#"{"n":{"$lt":50}}"#, "n.desc", None, 200);
    check(r#"{"n":{"$lt":50},"x":1}"#, "", None, 200);
    check(r#"{"x":1}"#, "", None, 2_000);
    // The page has read all matches anyway.
    check(r#"{"n":3,"x":1}"#, "", None, 2);
    check(r#"{"x":7}"#, "", None, 0);
    check(r#"{"x":1}"#, "x,id.desc", None, 1_000);
}

/// RocksDB's on-disk sizes do not include the most recent writes.
#[test]
fn count_estimate_includes_unflushed_data() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"k","fields":["k"]}"#));
    leader.build(100);
    fill(&mut leader, 8_000, |n| format!(r#""k":"{}""#, if n < 3_000 { "old" } else { "new" }));
    // One of the many values matches all documents.
    let many: Vec<_> = (0..99).map(|n| format!(r#""m{n}""#)).collect();
    let many = format!(r#"{{"k":{{"$in":[{},"new"]}}}}"#, many.join(","));
    let check = |leader: &TestLeader| {
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        for (text, exact) in [
            (r#"{"k":"old"}"#, 3_000_u64),
            (r#"{"k":"new"}"#, 5_000),
            (r#"{"k":{"$gte":"new"}}"#, 8_000),
            (r#"{"id":{"$gte":"d03000"}}"#, 5_000),
            (&many, 5_000),
        ] {
            let query =
                ListQuery { filter: filter(text), count: CountMode::Estimated, ..query(10) };
            let estimated = list(leader, "c", &query).unwrap().count.unwrap();
            // RocksDB extrapolates from the random levels of a skip list.
            assert!(
                (exact / 2..=exact * 4).contains(&estimated),
                "{estimated} of {exact} match {text}"
            );
            // The planner uses the same number when the order requires reading all matches.
            let sorted = ListQuery {
                order: SortOrder::parse("x").unwrap(),
                count: CountMode::None,
                ..query
            };
            let explained = view.explain(&collection, &sorted, false, &|| false).unwrap();
            let paths = explained.candidates.iter().filter(|path| path.cost.is_finite());
            let rows = paths.map(|path| path.rows).fold(f64::INFINITY, f64::min);
            assert!(rows >= exact as f64 / 2.0, "{rows} rows for {text}");
        }
    };
    check(&leader);
    leader.node.engine().flush().unwrap();
    check(&leader);
    // All entries of one value are on disk, and all of the other are in memory.
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"k","fields":["k"]}"#));
    leader.build(100);
    fill(&mut leader, 3_000, |_| r#""k":"old""#.to_owned());
    leader.node.engine().flush().unwrap();
    for from in (3_000..8_000).step_by(500) {
        let documents: Vec<_> =
            (from..from + 500).map(|n| format!(r#"{{"id":"d{n:05}","k":"new"}}"#)).collect();
        leader.submit(&crate::testing::insert("c", &format!("[{}]", documents.join(","))));
    }
    check(&leader);
}

#[test]
fn estimates_of_a_view_end_with_it() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"k","fields":["k"]}"#));
    leader.build(100);
    let sorted = ListQuery {
        filter: filter(r#"{"k":1}"#),
        order: SortOrder::parse("x").unwrap(),
        ..query(10)
    };
    let rows = |view: &StateView| {
        let collection = view.collection("c").unwrap();
        let explained = view.explain(&collection, &sorted, false, &|| false).unwrap();
        let is_index = |path: &&PlanCandidate| path.path == AccessPath::Index("k".to_owned());
        explained.candidates.iter().find(is_index).unwrap().rows
    };
    let mut former = Vec::new();
    for count in 1..5 {
        leader.submit(&put("c", &format!("d{count}"), r#"{"k":1}"#));
        former.push(leader.node.view());
        for (at, view) in former.iter().enumerate() {
            assert_eq!(rows(view), (at + 1) as f64, "after {count} documents");
        }
    }
}
