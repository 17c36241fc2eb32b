//! Tests of pages in ID order from an index with a different order. Gathering IDs in passes gives
//! the same result as a scan.

use super::*;
use crate::base::limits::Limits;
use crate::testing::seeds;

const DOCUMENTS: usize = 400;

fn members(dice: &mut SeededRandom) -> String {
    let (k, p, x) = (dice.below(4), dice.below(50), dice.below(3));
    format!(r#""k":{k},"p":{p},"t":[{},{}],"x":{x}"#, dice.below(9), dice.below(9))
}

/// Filters that an index serves fully, partly, or with several values per document.
fn random_filter(dice: &mut SeededRandom) -> String {
    let (k, p, t) = (dice.below(5), dice.below(50), dice.below(9));
    match dice.below(7) {
        0 => format!(r#"{{"k":{k}}}"#),
        1 => format!(r#"{{"k":{k},"p":{{"$lt":{p}}}}}"#),
        2 => format!(r#"{{"k":{k},"x":1}}"#),
        3 => format!(r#"{{"k":{{"$gte":{k}}},"x":{{"$ne":1}}}}"#),
        4 => format!(r#"{{"t":{{"$gte":{t}}}}}"#),
        5 => format!(r#"{{"k":{{"$in":[{k},3]}},"t":{{"$lt":{t}}}}}"#),
        _ => format!(r#"{{"$or":[{{"k":{k}}},{{"t":{{"$gt":{t}}}}}]}}"#),
    }
}

/// A leader on which one pass holds fewer than twenty IDs.
pub(super) fn leader() -> TestLeader {
    let mut leader = TestLeader::with(Limits { query_bytes_max: 2_000, ..Limits::default() });
    for (name, fields) in [("k_p", r#""k","p""#), ("t", r#""t""#)] {
        leader.submit(&create_index("c", &format!(r#"{{"name":"{name}","fields":[{fields}]}}"#)));
        leader.build(100);
    }
    leader
}

pub(super) fn documents(dice: &mut SeededRandom) -> Vec<String> {
    (0..DOCUMENTS).map(|_| members(dice)).collect()
}

/// Writes `documents` and then overwrites them. Returns the states at several revisions.
pub(super) fn written(
    leader: &mut TestLeader,
    dice: &mut SeededRandom,
    documents: &[String],
) -> Vec<(u64, Vec<Value>)> {
    fill(leader, documents.len(), |n| documents[n].clone());
    let mut revisions = Vec::new();
    for _ in 0..3 {
        let view = leader.node.view();
        let all = view.list(&view.collection("c").unwrap(), &query(1_000), &|| false).unwrap();
        revisions
            .push((view.revision(), all.items.iter().map(|body| model::parse(body)).collect()));
        for _ in 0..60 {
            let id = format!("d{:05}", dice.below(DOCUMENTS as u64 + 20));
            let body = format!("{{{}}}", members(dice));
            leader.submit(&if dice.once_in(3) { delete("c", &id) } else { put("c", &id, &body) });
        }
    }
    revisions
}

/// Checks all pages of a random query in ID order against `revisions`, and returns the plan of the
/// first page.
pub(super) fn ask(
    view: &StateView,
    dice: &mut SeededRandom,
    revisions: &[(u64, Vec<Value>)],
) -> QueryPlan {
    let collection = view.collection("c").unwrap();
    let (text, order) = (random_filter(dice), *dice.one_of(&["", "id.desc"]));
    let (as_of, all) = dice.one_of(revisions);
    let query = ListQuery {
        filter: filter(&text),
        order: SortOrder::parse(order).unwrap(),
        as_of: Some(*as_of),
        offset: *dice.one_of(&[0, 0, 30]),
        count: *dice.one_of(&[CountMode::None, CountMode::Exact]),
        ..query(3 + dice.below(40) as usize)
    };
    let expected = ids_in_order(all, &query);
    let count = (query.count == CountMode::Exact).then_some(expected.len() as u64);
    let expected: Vec<_> = expected.into_iter().skip(query.offset).collect();
    let (found, counts) = ids_by_page(view, &collection, &query);
    assert_eq!(found, expected, "{text} at {as_of} by {order}");
    assert!(counts.iter().all(|found| *found == count), "{text} at {as_of}: {counts:?}");
    view.explain(&collection, &query, true, &|| false).unwrap()
}

#[test]
fn gathered_ids_equal_the_result_of_a_scan() {
    for seed in seeds(4) {
        let (mut dice, mut leader) = (SeededRandom::new(seed), leader());
        let documents = documents(&mut dice);
        let revisions = written(&mut leader, &mut dice, &documents);
        // Forbid full scans, so that only gathering remains.
        allow_full_scans(&mut leader, false);
        let view = leader.node.view();
        for _ in 0..60 {
            let explained = ask(&view, &mut dice, &revisions);
            assert!(explained.gathered && explained.ordered, "{:?}", explained.candidates);
        }
    }
}

/// Matches at the end of the collection are found without reading the other documents. If matches
/// are frequent enough to be found early, a scan by ID is used.
#[test]
fn gathered_page_reads_only_its_documents() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"k_p","fields":["k","p"]}"#));
    leader.build(100);
    fill(&mut leader, 2_000, |n| {
        let k = match n {
            1_960.. => "late",
            _ if n % 10 == 0 => "some",
            _ => "many",
        };
        format!(r#""k":"{k}","p":{}"#, n % 7)
    });
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let check = |text: &str, order: &str, expected: AccessPath, examined: u64| {
        let query = ListQuery {
            filter: filter(text),
            order: SortOrder::parse(order).unwrap(),
            ..query(10)
        };
        let explained = view.explain(&collection, &query, true, &|| false).unwrap();
        let chosen = explained.candidates.iter().find(|path| path.chosen).unwrap();
        let actual = explained.actual.unwrap();
        assert_eq!(
            (&chosen.path, actual.examined),
            (&expected, examined),
            "{text} by {order}: {chosen:?}"
        );
    };
    let index = || AccessPath::Index("k_p".into());
    check(r#"{"k":"late"}"#, "", index(), 11);
    check(r#"{"k":"late"}"#, "id.desc", index(), 11);
    check(r#"{"k":"late","x":null}"#, "", index(), 11);
    check(r#"{"k":"late","id":{"$gt":"d00005"}}"#, "", index(), 11);
    // These matches are evenly distributed.
    check(r#"{"k":"some"}"#, "", AccessPath::Scan, 101);
    check(r#"{"k":"many"}"#, "", AccessPath::Scan, 13);
}
