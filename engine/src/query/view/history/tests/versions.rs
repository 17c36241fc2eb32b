//! The versions of a document and the change feed, page by page.

use super::*;

fn page(leader: &TestLeader, query: &VersionsQuery) -> Result<VersionsPage, QueryError> {
    let view = leader.node.view();
    view.history(&view.collection("c").unwrap(), query, &|| false)
}

/// The revisions of the versions of a page.
fn spans(page: &VersionsPage) -> Vec<(u64, Option<u64>)> {
    page.items.iter().map(|version| (version.from, version.to)).collect()
}

/// A document with versions at 3, 4, 5, 7 and 8; it did not exist at 6.
fn five() -> TestLeader {
    check(
        r#"
        put c a {"n":1}
        put c a {"n":2}
        put c a {"n":3}
        delete c a
        put c a {"n":4}
        put c a {"n":5}
        append
        apply
        "#,
    )
}

/// Writes between two pages appear in neither; the replaced version is still shown.
#[test]
fn version_pages_are_read_at_one_revision() {
    let mut leader = five();
    let mut next = versions_query("a", 2);
    let mut found = Vec::new();
    loop {
        let page = page(&leader, &next).unwrap();
        assert_eq!(page.revision, 8);
        found.extend(spans(&page));
        leader.submit(&put("c", "a", "{}"));
        next.cursor = page.next_cursor;
        if next.cursor.is_none() {
            break;
        }
    }
    assert_eq!(found, [(3, Some(4)), (4, Some(5)), (5, Some(6)), (7, Some(8)), (8, None)]);
}

/// Newest-first pages have the same versions as oldest-first ones, despite writes between pages.
#[test]
fn version_pages_begin_with_the_newest_if_asked() {
    for limit in 1..7 {
        let mut leader = five();
        let mut next = VersionsQuery { newest_first: true, ..versions_query("a", limit) };
        let mut found = Vec::new();
        loop {
            let page = page(&leader, &next).unwrap();
            assert!(page.revision == 8 && (1..=limit).contains(&page.items.len()), "{page:?}");
            found.extend(spans(&page));
            leader.submit(&put("c", "a", "{}"));
            next.cursor = page.next_cursor;
            if next.cursor.is_none() {
                break;
            }
        }
        let expected = [(8, None), (7, Some(8)), (5, Some(6)), (4, Some(5)), (3, Some(4))];
        assert_eq!(found, expected, "{limit} a page");
    }
}

/// Compacted versions would have come last, so the pages just end earlier.
#[test]
fn newest_versions_end_where_history_is_removed() {
    for (watermark, expected) in
        [(4, vec![(5, Some(6)), (4, Some(5))]), (5, vec![(5, Some(6))]), (6, vec![])]
    {
        let mut leader = five();
        let newest = VersionsQuery { newest_first: true, ..versions_query("a", 2) };
        let first = page(&leader, &newest).unwrap();
        assert_eq!(spans(&first), [(8, None), (7, Some(8))]);
        advance_watermark(&mut leader, "c", watermark);
        for _ in 0..2 {
            let next = VersionsQuery { cursor: first.next_cursor.clone(), ..newest.clone() };
            assert_eq!(spans(&page(&leader, &next).unwrap()), expected, "behind {watermark}");
            collect_garbage(&leader);
        }
    }
}

#[test]
fn version_cursor_belongs_to_one_document_and_caller() {
    let mut leader = five();
    leader.submit(&put("c", "b", "{}"));
    let cursor = page(&leader, &versions_query("a", 2)).unwrap().next_cursor;
    assert!(cursor.is_some());
    let check = |query: VersionsQuery, expected: &str| {
        let query = VersionsQuery { cursor: cursor.clone(), ..query };
        assert_eq!(word(page(&leader, &query)), expected, "{query:?}");
    };
    check(versions_query("a", 1), "fine");
    check(versions_query("b", 2), "invalid cursor");
    check(VersionsQuery { caller: "you".into(), ..versions_query("a", 2) }, "invalid cursor");
    check(VersionsQuery { newest_first: true, ..versions_query("a", 2) }, "invalid cursor");
    let of_list = list(&leader, "c", &query(1)).unwrap().next_cursor;
    let as_versions = VersionsQuery { cursor: of_list, ..versions_query("a", 2) };
    assert_eq!(word(page(&leader, &as_versions)), "invalid cursor");
}

/// A watermark that rises between two pages must not leave a hole between them.
#[test]
fn version_pages_report_removed_history() {
    for (watermark, expected) in [(4, "fine"), (5, "fine"), (6, "compacted 6"), (8, "compacted 8")]
    {
        let mut leader = five();
        // The page ends with the version that was current until 5.
        let first = page(&leader, &versions_query("a", 2)).unwrap();
        assert_eq!(spans(&first), [(3, Some(4)), (4, Some(5))]);
        let next = VersionsQuery { cursor: first.next_cursor, ..versions_query("a", 9) };
        advance_watermark(&mut leader, "c", watermark);
        collect_garbage(&leader);
        let second = page(&leader, &next);
        if let Ok(second) = &second {
            assert_eq!(
                spans(second),
                [(5, Some(6)), (7, Some(8)), (8, None)],
                "behind {watermark}"
            );
        }
        assert_eq!(word(second), expected);
    }
}

#[test]
fn version_pages_are_bounded_in_bytes_and_time() {
    let mut leader = TestLeader::with(Limits { page_bytes_max: 400, ..Limits::default() });
    for n in 0..600 {
        leader.decide(&put("c", "a", &format!(r#"{{"n":{n}}}"#)));
    }
    leader.append();
    leader.apply();
    let mut query = versions_query("a", 1_000);
    let mut found = Vec::new();
    loop {
        let page = page(&leader, &query).unwrap();
        assert!(!page.items.is_empty() && page.items.len() < 10, "{}", page.items.len());
        found.extend(page.items.iter().map(|version| version.from));
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            break;
        }
    }
    assert!(found.is_sorted_by(|a, b| a + 1 == *b) && found.len() == 600, "{found:?}");
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    advance_watermark(&mut leader, "c", view.revision());
    let behind = leader.node.view();
    // All versions but the latest are below the watermark. The deadline is checked although nothing
    // fills the page.
    assert_eq!(
        word(behind.history(&collection, &versions_query("a", 9), &|| true)),
        "too expensive"
    );
    assert_eq!(all_versions(&behind, &collection, "a", 9).len(), 1);

    // Each page of the feed ends at the byte limit and reports that more follows.
    let (mut since, mut seen) = (view.revision() - 600, 0);
    loop {
        let piece = view.changes(&collection, since, usize::MAX, 400).unwrap();
        assert!((1..10).contains(&piece.items.len()), "{}", piece.items.len());
        seen += piece.items.len();
        since = piece.items[piece.items.len() - 1].revision;
        if !piece.more {
            break;
        }
    }
    assert_eq!((seen, since), (600, view.revision()));
}

/// A subscriber reads nothing while the mark is unchanged, so it must change even if a write
/// restores earlier values.
#[test]
fn events_mark_changes_with_every_event_of_its_collection() {
    let mut leader = TestLeader::new();
    leader.submit(&create("d"));
    let marks = |leader: &TestLeader| {
        let view = leader.node.view();
        let mark = |name: &str| view.events_mark(&view.collection(name).unwrap()).unwrap();
        (mark("c"), mark("d"), view.keys_mark().unwrap())
    };
    let mut before = marks(&leader);
    assert!(before.2 > 0, "there is a key");
    for command in [
        put("c", "a", r#"{"n":1}"#),
        put("c", "a", r#"{"n":2}"#),
        delete("c", "a"),
        put("c", "a", r#"{"n":1}"#),
    ] {
        leader.submit(&command);
        let now = marks(&leader);
        assert!(
            now.0 > before.0 && (now.1, now.2) == (before.1, before.2),
            "{before:?}, then {now:?}: {command:?}"
        );
        before = now;
    }
}
