//! Searches among the few documents that another index leaves.

use super::searches::build;
use super::*;
use crate::catalog::policy::DocumentAccess;

const DOCUMENTS: usize = 2_400;
const SEARCHES: [(&str, &str); 5] = [
    (r#""$text":"raft""#, "_relevance"),
    (r#""$text":"log or paxos""#, "_relevance"),
    (r#""$text":"raft el*""#, "_relevance"),
    (r#""at":{"$near":{"place":[3,4]}}"#, "_distance"),
    (r#""v":{"$near":{"vector":[1,2,-1,0.5]}}"#, "_distance"),
];

/// Documents of 200 owners, 16 teams and 8 parts, with all three kinds of search.
fn searchable() -> TestLeader {
    let mut leader = TestLeader::new();
    fill(&mut leader, DOCUMENTS, |n| {
        let words = ["raft log", "raft raft elections", "paxos", "raft", "node", "a log", "else"];
        let number = |factor: f64| (n as f64 * factor).sin();
        format!(
            r#""owner":{},"team":{},"part":{},"title":"{}","at":[{},{}],"v":[{},{},{},{}]"#,
            n % 200,
            n % 16,
            n % 8,
            words[n % words.len()],
            number(1.1) * 20.0,
            number(1.7) * 20.0,
            number(0.3),
            number(0.7),
            number(1.3),
            number(2.9),
        )
    });
    for index in [
        r#"{"name":"words","text":["title"]}"#,
        r#"{"name":"at","place":"at"}"#,
        r#"{"name":"v","vector":{"path":"v","dimensions":4}}"#,
    ] {
        leader.submit(&create_index("c", index));
    }
    build(&mut leader);
    leader
}

fn add_indexes(leader: &mut TestLeader) {
    for field in ["owner", "team", "part"] {
        leader.submit(&create_index("c", &format!(r#"{{"name":"{field}","fields":["{field}"]}}"#)));
    }
    build(leader);
}

fn search((search, order): (&str, &str), others: &str, limit: usize) -> ListQuery {
    let filter = filter(&format!(r#"{{"$and":[{{{search}}},{others}]}}"#));
    ListQuery { filter, order: SortOrder::parse(order).unwrap(), ..query(limit) }
}

fn all_pages(leader: &TestLeader, query: &ListQuery) -> Vec<String> {
    let view = leader.node.view();
    ids_by_page(&view, &view.collection("c").unwrap(), query).0
}

#[test]
fn preselection_changes_no_result() {
    let mut leader = searchable();
    let others = [
        r#"{"owner":7}"#,
        r#"{"owner":{"$in":[3,4,900]},"team":{"$ne":3}}"#,
        r#"{"$or":[{"owner":5},{"team":5}]}"#,
        r#"{"part":2}"#,
        r#"{"owner":-1}"#,
    ];
    let queries: Vec<ListQuery> =
        SEARCHES.iter().flat_map(|one| others.map(|others| search(*one, others, 50))).collect();
    let look = |leader: &TestLeader, as_of| -> Vec<Vec<String>> {
        queries
            .iter()
            .map(|query| all_pages(leader, &ListQuery { as_of, ..query.clone() }))
            .collect()
    };
    let without = look(&leader, None);
    assert_eq!(without.iter().filter(|found| found.is_empty()).count(), SEARCHES.len());
    add_indexes(&mut leader);
    assert_eq!(look(&leader, None), without);
    // A read at an earlier revision uses the owners of that revision.
    let revision = leader.node.view().revision();
    let before = list(&leader, "c", &search(SEARCHES[3], others[0], 50)).unwrap().items;
    leader.submit(&put("c", "d00007", r#"{"owner":8,"at":[3,4]}"#));
    leader.submit(&put("c", "d00008", r#"{"owner":7,"at":[3,4]}"#));
    let past = ListQuery { as_of: Some(revision), ..search(SEARCHES[3], others[0], 50) };
    assert_eq!(list(&leader, "c", &past).unwrap().items, before);
}

/// Documents that do not match are ranked by their entries alone.
#[test]
fn filters_without_an_index_leave_the_order_of_vectors() {
    let leader = searchable();
    let all = all_pages(&leader, &search(SEARCHES[4], "{}", 1_000));
    for (field, modulus) in [("owner", 200), ("part", 8)] {
        let is_seventh = |id: &&String| id[1..].parse::<usize>().unwrap() % modulus == 7;
        let expected: Vec<String> = all.iter().filter(is_seventh).cloned().collect();
        let filtered = search(SEARCHES[4], &format!(r#"{{"{field}":7}}"#), 30);
        assert_eq!(all_pages(&leader, &filtered), expected, "{field}");
    }
}

#[test]
fn listed_ids_need_not_exist() {
    let leader = searchable();
    for one in [SEARCHES[0], SEARCHES[3], SEARCHES[4]] {
        let listed = search(one, r#"{"id":{"$in":["a","d00003","z"]}}"#, 9);
        assert_eq!(all_pages(&leader, &listed), ["d00003"], "{one:?}");
    }
}

#[test]
fn searches_under_policies_read_only_documents_of_the_caller() {
    let mut leader = searchable();
    add_indexes(&mut leader);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    for own in [r#"{"owner":7}"#, r#"{"team":7}"#, r#"{"part":7}"#] {
        let access = DocumentAccess::Where(filter(own).unwrap());
        for one in SEARCHES {
            let mine = search(one, "{}", 10).within(&access);
            let cost = view.explain(&collection, &mine, true, &|| false).unwrap().actual.unwrap();
            assert!(cost.returned > 0 && cost.examined == cost.matched, "{one:?} {own}: {cost:?}");
        }
    }
}

#[test]
fn few_vectors_are_ordered_exactly_in_whatever_groups() {
    let mut leader = searchable();
    let queries = [r#"{"owner":7}"#, r#"{"team":7}"#].map(|others| search(SEARCHES[4], others, 40));
    let look = |leader: &TestLeader| queries.each_ref().map(|query| all_pages(leader, query));
    let exact = look(&leader);
    add_indexes(&mut leader);
    let centers = leader.node.view().train_due_centroids(&|| false).unwrap().unwrap();
    leader.submit(&crate::testing::index_upkeep(centers));
    build(&mut leader);
    assert_eq!(look(&leader), exact);
}
