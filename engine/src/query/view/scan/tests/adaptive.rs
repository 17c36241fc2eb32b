//! Tests that adaptive scans fill a page quickly, wherever the matches are.

use super::gathered::{ask, documents, written};
use super::*;
use crate::testing::{at_least, seeds};

/// Flags for a document's position: the last fifth is `late`, the first is `early`, and so on.
fn members(n: usize) -> String {
    let places = [
        ("late", n >= 1_600),
        ("early", n < 400),
        ("even", n.is_multiple_of(5)),
        ("lumps", n / 100 % 5 == 1),
    ];
    let field = |(name, is_there): (&str, bool)| format!(r#""{name}":{},"#, u8::from(is_there));
    format!(r#"{}"p":{}"#, places.map(field).concat(), n % 7)
}

#[test]
fn adaptive_page_costs_at_most_twice_the_better_path() {
    let mut leader = TestLeader::new();
    for name in ["late", "early", "even", "lumps"] {
        leader
            .submit(&create_index("c", &format!(r#"{{"name":"{name}","fields":["{name}","p"]}}"#)));
        leader.build(100);
    }
    fill(&mut leader, 2_000, members);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let all = view.list(&collection, &query(2_000), &|| false).unwrap();
    let all: Vec<Value> = all.items.iter().map(|body| model::parse(body)).collect();
    let check = |text: &str, order: &str, examined: u64, switched: bool| {
        let query = ListQuery {
            filter: filter(text),
            order: SortOrder::parse(order).unwrap(),
            ..query(10)
        };
        let explained = view.explain(&collection, &query, true, &|| false).unwrap();
        let scan = explained.candidates.iter().find(|path| path.chosen).unwrap();
        let actual = explained.actual.unwrap();
        assert_eq!(
            (&scan.path, actual.examined, actual.switched),
            (&AccessPath::Scan, examined, switched),
            "{text} by {order}"
        );
        // Gathering 400 IDs costs 200, and fetching 11 documents costs 44.
        let note = if switched {
            "after examining 244 non-matching documents; the switch occurred in this execution"
        } else {
            "non-matching documents"
        };
        assert!(scan.reason.ends_with(note), "{text} by {order}: {}", scan.reason);
        assert_eq!(
            ids_by_page(&view, &collection, &query).0,
            ids_in_order(&all, &query),
            "{text} by {order}"
        );
    };
    // Ten items, plus one to detect the next page.
    check(r#"{"late":1}"#, "", 244 + 11, true);
    check(r#"{"late":1}"#, "id.desc", 11, false);
    check(r#"{"early":1}"#, "", 11, false);
    check(r#"{"early":1}"#, "id.desc", 244 + 11, true);
    check(r#"{"even":1}"#, "", 51, false);
    check(r#"{"even":1}"#, "id.desc", 55, false);
    check(r#"{"lumps":1}"#, "", 100 + 11, false);
    check(r#"{"lumps":1}"#, "id.desc", 244 + 11, true);
    // Nothing matches. The index reads 122 documents, at twice the cost of the first turn, and the
    // scan resumes after them.
    check(r#"{"late":1,"x":1}"#, "", 244 + 122 + 278, true);

    // A read from memory that gives up does not count as a use of the index.
    let uses = || view.indexes(&collection).unwrap()[0].uses;
    let (before, late) = (uses(), ListQuery { filter: filter(r#"{"late":1}"#), ..query(10) });
    assert_eq!(view.list_from_memory::<bytes::Bytes>(&collection, &late).unwrap(), None);
    assert_eq!(uses(), before);
    view.list(&collection, &late, &|| false).unwrap();
    assert_eq!(uses(), before + 1);
}

#[test]
fn adaptive_paths_return_all_matches() {
    let mut switched = 0;
    for seed in seeds(8) {
        let (mut dice, mut leader) = (SeededRandom::new(seed), gathered::leader());
        let mut documents = documents(&mut dice);
        // Cluster the documents with equal values.
        documents.sort();
        let revisions = written(&mut leader, &mut dice, &documents);
        let view = leader.node.view();
        for _ in 0..60 {
            switched += usize::from(ask(&view, &mut dice, &revisions).actual.unwrap().switched);
        }
    }
    assert!(switched > at_least(20), "{switched} pages switched");
}
