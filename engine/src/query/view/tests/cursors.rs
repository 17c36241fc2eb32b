//! Tests that a cursor is bound to one query, one caller and one cluster epoch.

use super::*;
use crate::storage::kv::WriteBatch;
use prost::Message;

/// Five documents, and the cursor after the first.
fn start(query: &ListQuery) -> (TestLeader, String) {
    let mut leader = TestLeader::new();
    leader.submit(&create("d"));
    for (n, id) in IDS.iter().enumerate() {
        leader.submit(&put("c", id, &format!(r#"{{"n":{n}}}"#)));
    }
    let cursor = list(&leader, "c", query).unwrap().next_cursor.expect("there is more");
    (leader, cursor)
}

/// The fingerprint and the MAC in `cursor.rs` enforce this.
#[test]
fn a_cursor_serves_its_query_only() {
    for order in ["", "n.desc"] {
        let base = ListQuery {
            order: SortOrder::parse(order).unwrap(),
            filter: filter(r#"{"n":{"$gte":0}}"#),
            ..query(1)
        };
        let (leader, cursor) = start(&base);
        let with = |change: &dyn Fn(&mut ListQuery)| {
            let mut query = ListQuery { cursor: Some(cursor.clone()), ..base.clone() };
            change(&mut query);
            query
        };
        let check = |name: &str, query: ListQuery, expected: &str| {
            assert_eq!(word(list(&leader, name, &query)), expected, "{query:?}");
        };
        check("c", with(&|_| {}), "fine");
        check("c", with(&|query| query.limit = 3), "fine");
        check("c", with(&|query| query.count = CountMode::Exact), "fine");
        check("c", with(&|query| query.filter = filter(r#"{"n":{"$gte":1}}"#)), "invalid cursor");
        check("c", with(&|query| query.filter = None), "invalid cursor");
        check("c", with(&|query| query.order = SortOrder::parse("n").unwrap()), "invalid cursor");
        check(
            "c",
            with(&|query| query.select = Some(Projection::parse("n").unwrap())),
            "invalid cursor",
        );
        check("c", with(&|query| query.caller = "you".into()), "invalid cursor");
        check("c", with(&|query| query.as_of = Some(1)), "invalid cursor");
        check("d", with(&|_| {}), "invalid cursor");
        for made_up in [
            "",
            "a",
            "AAAAAAAAAAAAAAAAAAAAAAAAAAAA",
            "ü",
            &cursor[..cursor.len() - 1],
            &format!("{cursor}A"),
        ] {
            check("c", with(&|query| query.cursor = Some(made_up.into())), "invalid cursor");
        }
        for at in 0..cursor.len() {
            let mut tampered = cursor.clone().into_bytes();
            tampered[at] = if tampered[at] == b'A' { b'B' } else { b'A' };
            let tampered = String::from_utf8(tampered).unwrap();
            check("c", with(&|query| query.cursor = Some(tampered.clone())), "invalid cursor");
        }
    }
}

/// Recovery and restore raise the epoch, which invalidates old cursors.
#[test]
fn a_cursor_dies_with_its_epoch() {
    let (leader, cursor) = start(&query(1));
    let next = ListQuery { cursor: Some(cursor), ..query(1) };
    assert_eq!(word(list(&leader, "c", &next)), "fine");
    let meta = StateMeta { epoch: 1, ..*leader.node.engine().meta() };
    let mut batch = WriteBatch::new();
    batch.put(META, keys::STATE, meta.encode_to_vec());
    leader.node.engine().write_raw(batch);
    assert_eq!(word(list(&leader, "c", &next)), "invalid cursor");
}

/// Another cluster has another secret.
#[test]
fn a_cursor_is_sealed_with_the_secret() {
    let (leader, cursor) = start(&query(1));
    let next = ListQuery { cursor: Some(cursor), ..query(1) };
    let identity = aerodb_proto::Identity { cluster_id: "test".into(), secret: vec![8; 32].into() };
    let mut batch = WriteBatch::new();
    batch.put(META, keys::IDENTITY, identity.encode_to_vec());
    leader.node.engine().write_raw(batch);
    assert_eq!(word(list(&leader, "c", &next)), "invalid cursor");
}

/// A cursor fails if its revision has been compacted, or if a lagging node has not reached it.
#[test]
fn a_cursor_lives_as_long_as_its_history() {
    let (mut leader, cursor) = start(&query(1));
    let next = ListQuery { cursor: Some(cursor), ..query(1) };
    let revision = leader.node.view().revision();
    advance_watermark(&mut leader, "c", revision);
    assert_eq!(word(list(&leader, "c", &next)), "fine");
    leader.submit(&put("c", "a", "{}"));
    advance_watermark(&mut leader, "c", revision + 1);
    assert_eq!(word(list(&leader, "c", &next)), format!("compacted {}", revision + 1));

    let lagging = crate::testing::TestEngine::new();
    let cut = leader.log.len() as u64 - 4;
    lagging.apply(&leader.log, cut);
    let view = lagging.view();
    let page = view.list(&view.collection("c").unwrap(), &next, &|| false);
    assert_eq!(word(page), format!("ahead {}", revision - 1));
}

/// Page size and query time are bounded, and no result is silently omitted.
#[test]
fn page_bytes_and_query_time_are_bounded() {
    let filled = |query_bytes_max| {
        let mut leader =
            TestLeader::with(Limits { page_bytes_max: 400, query_bytes_max, ..Limits::default() });
        for n in 0..300 {
            leader.decide(&put("c", &format!("{n:03}"), &format!(r#"{{"n":{n}}}"#)));
        }
        leader.append();
        leader.apply();
        leader
    };
    let (leader, roomy) = (filled(800), filled(100_000));
    for (leader, order, offset) in [(&leader, "", 0), (&leader, "n", 0), (&roomy, "n.desc", 3)] {
        let mut next =
            ListQuery { order: SortOrder::parse(order).unwrap(), offset, ..query(1_000) };
        let mut found = 0;
        loop {
            let page = list(leader, "c", &next).unwrap();
            assert!(!page.items.is_empty() && page.items.len() < 10, "{}", page.items.len());
            found += page.items.len();
            next.cursor = page.next_cursor;
            if next.cursor.is_none() {
                break;
            }
        }
        assert_eq!(found, 300 - offset, "by {order}");
    }
    // With an offset, the end of the page is unknown until all matches have been read.
    let skipping = ListQuery { order: SortOrder::parse("n").unwrap(), offset: 3, ..query(1_000) };
    assert_eq!(word(list(&leader, "c", &skipping)), "too expensive");
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let none = ListQuery { filter: filter(r#"{"n":-1}"#), ..query(10) };
    assert_eq!(word(view.list(&collection, &none, &|| true)), "too expensive");
    assert_eq!(word(view.list(&collection, &none, &|| false)), "fine");
}

/// The former entry of a page's last document is skipped too, because `IndexScan::behind` appends a
/// byte to the ID.
#[test]
fn a_cursor_in_the_order_of_an_index_passes_over_what_has_changed_since() {
    CHEAP.set(TestCosts::Fetches);
    for (order, pages) in [("n", [["a", "b"], ["d", "e"]]), ("n.desc", [["e", "d"], ["b", "a"]])] {
        let mut leader = check(
            r#"
            insert c [{"id":"a","n":1},{"id":"b","n":2},{"id":"d","n":3},{"id":"e","n":4}] => changed 3 a@3 b@3 d@3 e@3 created
            index c {"name":"n","fields":["n"]} => changed 4 collection 2
            append  => seq 3
            apply   => [Effective]
            build   => changed 5 collection 2
            append  => seq 4
            apply   => [Effective]
            "#,
        );
        let mut ask = ListQuery { order: SortOrder::parse(order).unwrap(), ..query(2) };
        for expected in pages {
            let page = list(&leader, "c", &ask).unwrap();
            let ids: Vec<_> = page
                .items
                .iter()
                .map(|item| model::parse(item).get("id").unwrap().clone())
                .collect();
            assert_eq!(ids, expected.map(Value::from), "{order}");
            leader.submit(&put("c", expected[1], r#"{"n":9}"#));
            ask.cursor = page.next_cursor;
        }
        assert_eq!(ask.cursor, None);
    }
}

/// A cursor omits a long sort key, but no document is skipped or repeated despite later writes.
#[test]
fn cursors_are_short_whatever_the_order() {
    let mut leader = TestLeader::new();
    let long = "x".repeat(5_000);
    let text = |n: usize| format!("{}{long}{}", n % 2, n / 2 % 3);
    fill(&mut leader, 12, |n| {
        format!(r#""n":{},"t":"{}","a":["{}",{n}]"#, n % 3, text(n), text(n))
    });
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let documents: Vec<Value> = view
        .list(&collection, &query(100), &|| false)
        .unwrap()
        .items
        .iter()
        .map(|body| model::parse(body))
        .collect();
    for order in ["t", "t.desc", "t,id.desc", "n.desc,t", "a"] {
        let query = ListQuery {
            order: SortOrder::parse(order).unwrap(),
            filter: filter(r#"{"n":{"$lt":2}}"#),
            ..query(3)
        };
        let (mut found, mut next) = (Vec::new(), query.clone());
        loop {
            let page = list(&leader, "c", &next).unwrap();
            found.extend(
                page.items
                    .iter()
                    .map(|body| model::parse(body).get("id").unwrap().as_str().unwrap().to_owned()),
            );
            let Some(cursor) = page.next_cursor else { break };
            assert!(cursor.len() <= cursor::CURSOR_BYTES_MAX, "{} bytes by {order}", cursor.len());
            next.cursor = Some(cursor);
            // Delete the page's last document, and recreate it with another sort key.
            let last = found.last().unwrap();
            leader.submit(&delete("c", last));
            leader.submit(&put("c", last, r#"{"n":0,"t":"0"}"#));
        }
        assert_eq!(found, ids_in_order(&documents, &query), "by {order}");
        // Restore the documents for the next order.
        for document in &documents {
            let fields = crate::prepare::fields_of(document.clone()).to_string();
            leader.submit(&put("c", document.get("id").unwrap().as_str().unwrap(), &fields));
        }
    }
}

/// Cursors of groups omit long sort keys too, for both fields and aggregates.
#[test]
fn cursors_of_groups_are_short() {
    let mut leader = TestLeader::new();
    let long = "x".repeat(5_000);
    fill(&mut leader, 20, |n| format!(r#""t":"{long}{}","n":{n}"#, n / 2));
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let path = |text: &str| crate::document::json::FieldPath::parse(text).unwrap();
    let aggregates = vec![
        ("n".to_owned(), Aggregate::Sum(path("n"))),
        ("last".to_owned(), Aggregate::Max(path("t"))),
    ];
    let grouping = Some(Grouping { group_by: vec![path("t")], aggregates });
    for order in ["", "t.desc", "last", "n.desc"] {
        let query = ListQuery {
            grouping: grouping.clone(),
            order: SortOrder::parse(order).unwrap(),
            ..query(3)
        };
        let whole = ListQuery { limit: 100, ..query.clone() };
        let whole = view.list(&collection, &whole, &|| false).unwrap().items;
        let (mut found, mut next) = (Vec::new(), query);
        loop {
            let page = view.list(&collection, &next, &|| false).unwrap();
            found.extend(page.items);
            next.cursor = page.next_cursor;
            let Some(cursor) = &next.cursor else { break };
            assert!(cursor.len() <= cursor::CURSOR_BYTES_MAX, "{} bytes by {order}", cursor.len());
        }
        assert_eq!((found.len(), found), (10, whole), "by {order}");
    }
}
