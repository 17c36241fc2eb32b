//! Compares searches in a text index with evaluating each document individually.

use aerodb_search::text::{RelevanceScale, TermGroup};

use super::*;
use crate::document::index::{
    CompiledIndex, EntryRole, IndexEntries, SearchIndex, list_term_ranges,
};
use crate::document::json::FieldPath;

const WORDS: [&str; 12] = [
    "raft",
    "rafts",
    "log",
    "logging",
    "happy",
    "the",
    "node",
    "東京都庁",
    "dying",
    "paxos",
    "a",
    "elections",
];
const SEARCHES: [&str; 14] = [
    "raft",
    "logs",
    "raft log",
    "raft -log",
    "node or paxos",
    "\"raft log\"",
    "elect*",
    "dyi*",
    "都庁",
    "the",
    "the raft",
    "-raft",
    "happy node or log",
    "nothing",
];

pub(super) fn build(leader: &mut TestLeader) {
    while leader.build_batch(7).is_some() {
        leader.append();
        leader.apply();
    }
}

fn random_text(dice: &mut SeededRandom) -> String {
    let words: Vec<&str> = (0..dice.below(6)).map(|_| *dice.one_of(&WORDS)).collect();
    words.join(" ")
}

/// The documents that a search finds, most relevant first, each evaluated individually.
fn ranked(index: &CompiledIndex, documents: &[Value], filter: &Filter) -> Vec<String> {
    let entries: Vec<IndexEntries> =
        documents.iter().map(|document| index.entries(document).unwrap()).collect();
    let scale = RelevanceScale {
        documents: documents.len() as u64,
        entries: entries.iter().map(|entries| entries.len() as u64).sum(),
    };
    let Some(SearchIndex::Text(text)) = &index.search else { panic!("{index:?}") };
    let words: Vec<TermGroup> =
        text.searches(&filter.conditions).iter().flat_map(|(search, _)| search.words()).collect();
    let score_word = |entries: &IndexEntries, word: &TermGroup| {
        let ranges = list_term_ranges(&word.ranges);
        let found = entries
            .iter()
            .filter(|(key, _)| ranges.iter().any(|(from, to)| (from..to).contains(key)));
        found
            .filter_map(|(_, role)| match role {
                EntryRole::Word(weight) => Some(*weight),
                _ => None,
            })
            .collect::<Vec<_>>()
    };
    let relevance = |at: usize| {
        let of = |word: &TermGroup| {
            let found: usize = entries.iter().map(|entries| score_word(entries, word).len()).sum();
            let weight = score_word(&entries[at], word).into_iter().max();
            weight.map_or(0, |weight| scale.score_word(weight, found as u64))
        };
        words.iter().map(of).sum::<i64>()
    };
    let id = |document: &Value| document.get("id").and_then(Value::as_str).unwrap().to_owned();
    let matching = (0..documents.len()).filter(|at| filter.matches(&documents[*at]));
    let mut found: Vec<_> =
        matching.map(|at| (std::cmp::Reverse(relevance(at)), id(&documents[at]))).collect();
    found.sort();
    found.into_iter().map(|(_, id)| id).collect()
}

#[test]
fn searches_find_what_the_texts_say() {
    let dice = &mut SeededRandom::new(11);
    let mut leader = TestLeader::new();
    let mut revisions = Vec::new();
    for round in 0..120 {
        let id = format!("d{:02}", dice.below(40));
        let body = format!(
            r#"{{"title":{},"tags":[{}],"n":{}}}"#,
            Value::from(random_text(dice).as_str()),
            Value::from(random_text(dice).as_str()),
            dice.below(3)
        );
        match dice.below(5) {
            0 => drop(leader.submit(&delete("c", &id))),
            _ => drop(leader.submit(&put("c", &id, &body))),
        }
        if round == 30 {
            let texts =
                r#"{"name":"words","text":{"fields":[{"path":"title","weight":3},"tags"]}}"#;
            leader.submit(&create_index("c", texts));
            build(&mut leader);
        }
        if round > 30 && round % 15 == 0 {
            revisions.push(leader.node.view().revision());
        }
    }
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let index = view.storage().1.indexes(collection.id)[0].clone();
    revisions.push(view.revision());
    for revision in revisions {
        let all = ListQuery { as_of: Some(revision), ..query(100) };
        let page = view.list(&collection, &all, &|| false).unwrap();
        let documents: Vec<Value> = page.items.iter().map(|body| model::parse(body)).collect();
        for search in SEARCHES {
            for text in [
                format!(r#"{{"$text":{}}}"#, Value::from(search)),
                format!(r#"{{"title":{{"$text":{}}},"n":{{"$lt":2}}}}"#, Value::from(search)),
                format!(r#"{{"$or":[{{"tags":{{"$text":{}}}}},{{"n":1}}]}}"#, Value::from(search)),
            ] {
                let by_id = ListQuery { filter: filter(&text), as_of: Some(revision), ..query(3) };
                let resolved = by_id.bind_to_collection(&collection).into_owned();
                let expected = ids_in_order(&documents, &resolved);
                assert_eq!(
                    ids_by_page(&view, &collection, &by_id).0,
                    expected,
                    "{text} at {revision}"
                );
                // Statistics of earlier revisions are not kept, so ranking uses the latest ones.
                let by_relevance =
                    ListQuery { order: SortOrder::parse("_relevance").unwrap(), ..by_id };
                if revision < view.revision() || text.contains("$or") {
                    continue;
                }
                let ranked = ranked(&index, &documents, resolved.filter.as_ref().unwrap());
                let found = ids_by_page(&view, &collection, &by_relevance).0;
                assert_eq!(found, ranked, "{text} by relevance");
            }
        }
    }
    assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new());
}

#[test]
fn searches_need_their_index() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"title":"Rafts"}"#));
    let search = |text: &str, order: &str| ListQuery {
        filter: filter(text),
        order: SortOrder::parse(order).unwrap(),
        ..query(9)
    };
    assert_eq!(word(list(&leader, "c", &search(r#"{"$text":"raft"}"#, ""))), "no text index");
    assert_eq!(word(list(&leader, "c", &search(r#"{"title":{"$text":"raft"}}"#, ""))), "fine");
    let by_relevance = search(r#"{"title":{"$text":"raft"}}"#, "_relevance");
    assert_eq!(word(list(&leader, "c", &by_relevance)), "invalid order");
    for order in ["_relevance", "_distance"] {
        let without_search = search(r#"{"id":"a"}"#, order);
        assert_eq!(word(list(&leader, "c", &without_search)), "invalid order");
    }
    leader.submit(&create_index("c", r#"{"name":"fts","text":["title"]}"#));
    build(&mut leader);
    assert_eq!(list(&leader, "c", &by_relevance).unwrap().items.len(), 1);
    // The index's name can be searched like a `tsvector` column in PostgreSQL.
    let by_name = search(r#"{"fts":{"$text":"raft"}}"#, "");
    assert_eq!(list(&leader, "c", &by_name).unwrap().items.len(), 1);
}

#[test]
fn excerpts_show_what_was_found() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "a", r#"{"title":"Rafts","body":["no","a <log>"],"n":1}"#));
    let excerpts = vec![FieldPath::parse("body").unwrap(), FieldPath::parse("title").unwrap()];
    let text = r#"{"$or":[{"body":{"$text":"logs"}},{"title":{"$text":"paxos"}}]}"#;
    let select = Projection::from_value(&json::tests::value(r#"["n"]"#)).ok();
    let search = ListQuery { filter: filter(text), select, excerpts, ..query(9) };
    let page = list(&leader, "c", &search).unwrap();
    let found = model::parse(&page.items[0]);
    let shown = found.get("_excerpts").unwrap().to_bytes();
    assert_eq!(shown, br#"{"body":"a &lt;<mark>log</mark>&gt;"}"#);
    assert!(found.get("body").is_none() && found.get("n").is_some(), "{found:?}");
}

#[test]
fn a_wrong_letter_is_forgiven_where_asked() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    build(&mut leader);
    for (id, title) in [("a", "The elections"), ("b", "Elections now"), ("c", "A selection")] {
        leader.submit(&put("c", id, &format!(r#"{{"title":"{title}"}}"#)));
    }
    let found = |search: &str| {
        let text = format!(r#"{{"$text":{search}}}"#);
        let search = ListQuery { filter: filter(&text), ..query(9) };
        list(&leader, "c", &search).unwrap().items.len()
    };
    assert_eq!(found(r#""electoins""#), 0);
    assert_eq!(found(r#"{"search":"electoins","fuzzy":true}"#), 2);
    // The name in filters that earlier releases stored.
    assert_eq!(found(r#"{"search":"selection","forgiving":true}"#), 1);
    assert_eq!(found(r#"{"search":"nothing","fuzzy":true}"#), 0);
    assert_eq!(found(r#"{"search":"electoins","fuzzy":true}"#), 2);
    assert_eq!(found(r#"{"search":"electoins","fuzzy":false}"#), 0);
    for (typed, expected) in [
        ("electoin*", 2),
        ("elcet*", 2),
        ("electio*", 2),
        ("selecti*", 1),
        ("slect*", 2),
        ("nothing*", 0),
    ] {
        assert_eq!(found(&format!(r#"{{"search":"{typed}","fuzzy":true}}"#)), expected, "{typed}");
    }
    // Filters are forwarded with the name that older nodes know.
    let forwarded = filter(r#"{"$text":{"search":"a","fuzzy":true}}"#).unwrap().to_string();
    assert!(forwarded.contains(r#""fuzzy":true"#), "{forwarded}");
}

/// Candidates that exceed a query's memory are processed in batches.
#[test]
fn deep_pages_of_searches_go_on_behind_each_other() {
    let limits = crate::Limits { query_bytes_max: 1_000, ..crate::Limits::default() };
    let mut leader = TestLeader::with(limits);
    fill(&mut leader, 300, |n| format!(r#""title":"raft","at":[{},0]"#, n as f64 / 10.0));
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    build(&mut leader);
    for (text, order) in [
        (r#"{"title":{"$text":"raft"}}"#, "_relevance"),
        (r#"{"at":{"$near":{"place":[0,0]}}}"#, "_distance"),
    ] {
        let order = SortOrder::parse(order).unwrap();
        let search = ListQuery { filter: filter(text), order, offset: 290, ..query(5) };
        let page = list(&leader, "c", &search).unwrap();
        let first = model::parse(&page.items[0]);
        assert_eq!(first.get("id").and_then(Value::as_str), Some("d00290"), "{text}");
        assert_eq!((page.items.len(), page.next_cursor.is_some()), (5, true), "{text}");
    }
}

/// Writes between two pages do not change the search's words.
#[test]
fn pages_have_the_words_of_the_first_one() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    build(&mut leader);
    leader.submit(&put("c", "a", r#"{"title":"The elections"}"#));
    leader.submit(&put("c", "b", r#"{"title":"Elections now"}"#));
    for order in ["", "_relevance"] {
        let first = ListQuery {
            filter: filter(r#"{"$text":{"search":"electoins","fuzzy":true}}"#),
            order: SortOrder::parse(order).unwrap(),
            ..query(1)
        };
        let cursor = list(&leader, "c", &first).unwrap().next_cursor;
        assert!(cursor.is_some(), "{order}");
        leader.submit(&put("c", "c", r#"{"title":"electoins"}"#));
        let second = list(&leader, "c", &ListQuery { cursor, ..first }).unwrap();
        assert_eq!((second.items.len(), second.next_cursor), (1, None), "{order}");
        leader.submit(&delete("c", "c"));
    }
}

#[test]
fn negated_vector_searches_use_the_distance_of_the_index() {
    let mut leader = TestLeader::new();
    // These point in one direction, so their cosine distances are all zero.
    fill(&mut leader, 3, |n| format!(r#""v":[{},0]"#, n + 1));
    let index = r#"{"name":"v","vector":{"path":"v","dimensions":2,"distance":"euclidean"}}"#;
    leader.submit(&create_index("c", index));
    build(&mut leader);
    let far = filter(r#"{"v":{"$not":{"$near":{"vector":[1,0],"max_distance":0.5}}}}"#);
    assert_eq!(list(&leader, "c", &ListQuery { filter: far, ..query(9) }).unwrap().items.len(), 2);
}

/// If a policy also has a search, only the caller's search ranks documents.
#[test]
fn policies_do_not_rank_documents() {
    let mut leader = TestLeader::new();
    fill(&mut leader, 3, |n| format!(r#""at":[{n},0]"#));
    let access = crate::catalog::policy::DocumentAccess::Where(
        filter(r#"{"at":{"$near":{"place":[0,0],"max_distance":150000}}}"#).unwrap(),
    );
    let order = SortOrder::parse("_distance").unwrap();
    let search =
        ListQuery { filter: filter(r#"{"at":{"$near":{"place":[2,0]}}}"#), order, ..query(9) };
    let found = list(&leader, "c", &search.clone().within(&access)).unwrap().items;
    let id = |item: &bytes::Bytes| model::parse(item).get("id").cloned();
    let ids: Vec<Option<Value>> = found.iter().map(id).collect();
    assert_eq!(ids, ["d00001", "d00000"].map(|id| Some(Value::from(id))));
    let without_search = ListQuery { filter: None, ..search }.within(&access);
    assert_eq!(word(list(&leader, "c", &without_search)), "invalid order");
}

#[test]
fn corrections_tell_nothing_of_hidden_documents() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    build(&mut leader);
    leader.submit(&put("c", "a", r#"{"title":"A tale","of":"me"}"#));
    for id in ["b", "d"] {
        leader.submit(&put("c", id, r#"{"title":"A table","of":"you"}"#));
    }
    let search =
        ListQuery { filter: filter(r#"{"$text":{"search":"tble","fuzzy":true}}"#), ..query(9) };
    let access = crate::catalog::policy::DocumentAccess::Where(filter(r#"{"of":"me"}"#).unwrap());
    let mine = search.clone().within(&access);
    let found = |leader: &TestLeader, query| list(leader, "c", query).unwrap().items.len();
    assert_eq!((found(&leader, &search), found(&leader, &mine)), (2, 1), "the most frequent");
    leader.submit(&put("c", "e", r#"{"title":"tble","of":"you"}"#));
    assert_eq!((found(&leader, &search), found(&leader, &mine)), (1, 1), "the word itself");
    leader.submit(&delete("c", "a"));
    assert_eq!(found(&leader, &mine), 0);
}

#[test]
fn prefix_corrections_ignore_hidden_documents() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    build(&mut leader);
    leader.submit(&put("c", "a", r#"{"title":"Consensus","of":"me"}"#));
    let access = crate::catalog::policy::DocumentAccess::Where(filter(r#"{"of":"me"}"#).unwrap());
    let filter = filter(r#"{"$text":{"search":"cosne*","fuzzy":true}}"#);
    let mine = ListQuery { filter, ..query(9) }.within(&access);
    assert_eq!(list(&leader, "c", &mine).unwrap().items.len(), 1);
    leader.submit(&put("c", "b", r#"{"title":"Cosnefroy","of":"you"}"#));
    assert_eq!(list(&leader, "c", &mine).unwrap().items.len(), 1);
}

#[test]
fn two_searches_make_one_order() {
    let mut leader = TestLeader::new();
    // Later documents are nearer, and every third one has the word.
    fill(&mut leader, 30, |n| {
        let title = if n % 3 == 0 { "raft" } else { "paxos" };
        format!(r#""title":"{title}","v":[1,{}]"#, 30 - n)
    });
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    leader.submit(&create_index("c", r#"{"name":"v","vector":{"path":"v","dimensions":2}}"#));
    build(&mut leader);
    let ids = |text: &str, offset: usize, limit: usize| {
        let order = SortOrder::parse("_relevance,_distance").unwrap();
        let search = ListQuery { filter: filter(text), order, offset, ..query(limit) };
        let page = list(&leader, "c", &search).unwrap();
        let id = |item: &bytes::Bytes| {
            model::parse(item).get("id").and_then(Value::as_str).unwrap().to_owned()
        };
        page.items.iter().map(id).collect::<Vec<_>>()
    };
    let near = r#""v":{"$near":{"vector":[1,0]}}"#;
    let both = ids(&format!(r#"{{"$text":"raft",{near}}}"#), 0, 20);
    assert_eq!(both.len(), 10, "{both:?}");
    let either = format!(r#"{{"$or":[{{"$text":"raft"}},{{{near}}}]}}"#);
    // Documents that both searches find come first, then the nearest of the others.
    let first = ids(&either, 0, 11);
    assert!(both.iter().all(|id| first[..10].contains(id)), "{first:?}");
    assert_eq!(first[10], "d00029");
    assert_eq!(ids(&either, 0, 99).len(), 30);
    assert_eq!(ids(&either, 4, 7), first[4..]);
}

#[test]
fn hybrid_pages_are_slices_of_one_order() {
    let mut leader = TestLeader::new();
    fill(&mut leader, 600, |n| {
        let title = if n.is_multiple_of(7) { "paxos" } else { "raft" };
        format!(r#""title":"{title}","v":[1,{}]"#, (n * 37 % 600) as f64 / 600.0)
    });
    leader.submit(&create_index("c", r#"{"name":"words","text":["title"]}"#));
    leader.build(1_000);
    let read_page = |offset: usize, limit: usize| {
        let filter = filter(r#"{"$or":[{"$text":"raft"},{"v":{"$near":{"vector":[1,0]}}}]}"#);
        let order = SortOrder::parse("_relevance,_distance").unwrap();
        list(&leader, "c", &ListQuery { filter, order, offset, ..query(limit) }).unwrap().items
    };
    let all = read_page(0, 1_000);
    assert_eq!(all.iter().collect::<std::collections::BTreeSet<_>>().len(), 600);
    let pages: Vec<_> = (0..700).step_by(125).flat_map(|offset| read_page(offset, 125)).collect();
    assert_eq!(pages, all);
}

#[test]
fn orders_of_searches_are_not_taken_for_fields() {
    let mut leader = TestLeader::new();
    fill(&mut leader, 2, |n| format!(r#""title":"raft","distance":{n},"at":[{n},0]"#));
    let (near, text) = (r#"{"at":{"$near":{"place":[0,0]}}}"#, r#"{"title":{"$text":"raft"}}"#);
    let answer = |leader: &TestLeader, text: &str, order: &str| {
        let order = SortOrder::parse(order).unwrap();
        word(list(leader, "c", &ListQuery { filter: filter(text), order, ..query(9) }))
    };
    for (text, order, expected) in [
        (near, "distance", "invalid order"),
        (near, "_distance", "fine"),
        (text, "relevance.desc", "invalid order"),
        (text, "distance", "fine"),
        ("{}", "relevance", "fine"),
    ] {
        assert_eq!(answer(&leader, text, order), expected, "{text} by {order}");
    }
    leader.submit(&create_index("c", r#"{"name":"own","fields":["distance"]}"#));
    assert_eq!(answer(&leader, near, "distance"), "fine");
}

/// No document could be compared with such a vector.
#[test]
fn vectors_of_another_length_are_refused() {
    let mut leader = TestLeader::new();
    fill(&mut leader, 3, |n| format!(r#""v":[1,{n}]"#));
    leader.submit(&create_index("c", r#"{"name":"v","vector":{"path":"v","dimensions":2}}"#));
    build(&mut leader);
    for (text, expected) in [
        (r#"{"v":{"$near":{"vector":[1,0]}}}"#, "fine"),
        (r#"{"v":{"$near":{"vector":[1,0,0]}}}"#, "3 numbers, not 2"),
        (r#"{"$or":[{"id":"a"},{"v":{"$not":{"$near":{"vector":[1]}}}}]}"#, "1 numbers, not 2"),
        (r#"{"other":{"$near":{"vector":[1]}}}"#, "fine"),
    ] {
        for order in ["", "_distance"] {
            if text.contains("$or") && !order.is_empty() {
                continue;
            }
            let order = SortOrder::parse(order).unwrap();
            let search = ListQuery { filter: filter(text), order, ..query(9) };
            assert_eq!(word(list(&leader, "c", &search)), expected, "{text}");
        }
    }
}

/// If the index serves only one of several conditions, counts and bulk writes must check the others
/// too.
#[test]
fn searches_beside_other_conditions_keep_them() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"fts","text":["title"]}"#));
    build(&mut leader);
    fill(&mut leader, 6, |n| format!(r#""title":"raft","n":{n}"#));
    for (text, expected) in [
        (r#"{"title":{"$text":"raft"}}"#, 6),
        (r#"{"title":{"$text":"raft"},"n":{"$lt":2}}"#, 2),
        (r#"{"$and":[{"title":{"$text":"raft"}},{"n":{"$lt":2}}]}"#, 2),
        (r#"{"$and":[{"$and":[{"$text":"raft"}]},{"n":{"$lt":2}}]}"#, 2),
    ] {
        let counted = ListQuery { filter: filter(text), count: CountMode::Exact, ..query(1) };
        assert_eq!(list(&leader, "c", &counted).unwrap().count, Some(expected), "{text}");
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        let (found, _) = view.matching(&collection, filter(text).unwrap(), &|| false).unwrap();
        assert_eq!(found.len() as u64, expected, "{text}");
    }
}

#[test]
fn relevance_tells_nothing_of_hidden_documents() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"fts","text":["title"]}"#));
    build(&mut leader);
    leader.submit(&put("c", "a", r#"{"title":"raft","of":"me"}"#));
    leader.submit(&put("c", "b", r#"{"title":"log","of":"me"}"#));
    let access = crate::catalog::policy::DocumentAccess::Where(filter(r#"{"of":"me"}"#).unwrap());
    let search = ListQuery {
        filter: filter(r#"{"title":{"$text":"raft or log"}}"#),
        order: SortOrder::parse("_relevance").unwrap(),
        ..query(9)
    };
    let mine = search.clone().within(&access);
    let found = |leader: &TestLeader, query| list(leader, "c", query).unwrap().items;
    let (all_before, mine_before) = (found(&leader, &search), found(&leader, &mine));
    leader.submit(&put("c", "hidden", r#"{"title":"raft","of":"you"}"#));
    assert_eq!(found(&leader, &mine), mine_before);
    assert_ne!(found(&leader, &search)[..2], all_before[..]);
}

/// The ids of the first documents by distance, and the distances that they show.
fn nearest(leader: &TestLeader, near: &str, limit: usize) -> Vec<(String, f64)> {
    let by_distance = ListQuery {
        filter: filter(near),
        order: SortOrder::parse("_distance").unwrap(),
        ..query(limit)
    };
    let page = list(leader, "c", &by_distance).unwrap();
    let shown = |body: &bytes::Bytes| {
        let document = model::parse(body);
        let id = document.get("id").and_then(Value::as_str).unwrap().to_owned();
        match document.get("_distance") {
            Some(Value::Float(distance)) => (id, *distance),
            other => panic!("{other:?}"),
        }
    };
    page.items.iter().map(shown).collect()
}

#[test]
fn nearest_documents_come_first() {
    let dice = &mut SeededRandom::new(12);
    let mut leader = TestLeader::new();
    let mut number = |least: i32, most: i32| {
        f64::from(least) + dice.below(1_000_000) as f64 / 1e6 * f64::from(most - least)
    };
    let bodies: Vec<String> = (0..1_200)
        .map(|n| {
            // The vectors form twenty clusters, like embeddings of real text.
            let group = (n % 20) as f64;
            let vector: Vec<String> = (0..8)
                .map(|place| {
                    ((group * f64::from(place + 1)).sin() + number(0, 1) / 4.0).to_string()
                })
                .collect();
            let (longitude, latitude) = (number(-180, 180), number(-90, 90));
            format!(r#""at":[{longitude},{latitude}],"v":[{}]"#, vector.join(","))
        })
        .collect();
    fill(&mut leader, bodies.len(), |n| bodies[n].clone());
    let places = [
        r#"{"at":{"$near":{"place":[10,59]}}}"#,
        r#"{"at":{"$near":{"place":[179.9,-17],"max_distance":3000000}}}"#,
        r#"{"at":{"$near":{"place":[0,90],"max_distance":1e300}},"id":{"$lt":"d00600"}}"#,
    ];
    let vectors = [
        r#"{"v":{"$near":{"vector":[0.1,0.2,0.3,0.4,0.5,0.6,0.7,0.8]}}}"#,
        r#"{"v":{"$near":{"vector":[0.9,0.1,-0.3,0.4,-0.5,0.6,0.7,-0.8]}},"id":{"$lt":"d00100"}}"#,
    ];
    let look = |leader: &TestLeader| {
        { places }
            .into_iter()
            .chain(vectors)
            .map(|near| nearest(leader, near, 10))
            .collect::<Vec<_>>()
    };
    let without_index = look(&leader);
    assert!(without_index.iter().all(|found| found.is_sorted_by_key(|(_, distance)| *distance)));
    leader.submit(&create_index("c", r#"{"name":"at","place":"at"}"#));
    leader.submit(&create_index("c", r#"{"name":"v","vector":{"path":"v","dimensions":8}}"#));
    build(&mut leader);
    assert_eq!(look(&leader), without_index);
    // A paginated search within a bounding box.
    let in_box = filter(r#"{"at":{"$within":{"box":[0,40,40,70]}}}"#);
    let all = ListQuery { filter: in_box, ..query(3) };
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let plan = view.explain(&collection, &all, true, &|| false).unwrap();
    assert!(plan.actual.unwrap().examined < 200, "{plan:?}");
    let by_distance = ListQuery {
        filter: filter(places[0]),
        order: SortOrder::parse("_distance").unwrap(),
        ..query(7)
    };
    let (found, _) = ids_by_page(&view, &collection, &by_distance);
    assert_eq!(found.len(), 1_200);
    // After the index is rebuilt with IVF lists, most of the nearest vectors are still found.
    let centers = view.train_due_centroids(&|| false).unwrap().expect("there are many vectors");
    drop(view);
    leader.submit(&crate::testing::index_upkeep(centers));
    build(&mut leader);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let index = view.storage().1.indexes(collection.id)[1].clone();
    let Some(SearchIndex::Vector(own)) = &index.search else { panic!("{index:?}") };
    assert!(own.centers.len() > 10 && index.definition.replaces == 0);
    assert!(view.train_due_centroids(&|| false).unwrap().is_none());
    let found = look(&leader);
    for (found, expected) in found.iter().zip(&without_index) {
        let met = expected.iter().filter(|one| found.contains(one)).count();
        assert!(met >= 9, "{met} of {expected:?}");
    }
    let exact = vectors[0].replace("]}", r#"],"exact":true}"#);
    assert_eq!(nearest(&leader, &exact, 10), without_index[places.len()]);
    assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new());
}

#[test]
fn vectors_that_an_index_cannot_tell_apart_keep_their_order() {
    let mut leader = TestLeader::new();
    // The second component is less than half a quantization step.
    fill(&mut leader, 120, |n| format!(r#""v":[1,{}]"#, (n * 37 % 120) as f64 / 1e5));
    let near = r#"{"v":{"$near":{"vector":[0,1]}}}"#;
    let look = |leader: &TestLeader| [1, 10, 70].map(|limit| nearest(leader, near, limit));
    let without_index = look(&leader);
    leader.submit(&create_index("c", r#"{"name":"v","vector":{"path":"v","dimensions":2}}"#));
    build(&mut leader);
    assert_eq!(look(&leader), without_index);
}

#[test]
fn vectors_of_any_length_come_page_by_page() {
    let mut leader = TestLeader::new();
    fill(&mut leader, 300, |n| {
        let (angle, length) = (n as f64, [1.0, 10.0, 100.0, 1_000.0][n % 4]);
        format!(r#""v":[{},{},{}]"#, angle.sin() * length, angle.cos() * length, length / 3.0)
    });
    for distance in ["cosine", "product", "euclidean"] {
        let near = format!(
            r#"{{"v":{{"$near":{{"vector":[100,20,-3],"distance":"{distance}","exact":true}}}}}}"#
        );
        let by_distance = ListQuery {
            filter: filter(&near),
            order: SortOrder::parse("_distance").unwrap(),
            ..query(7)
        };
        let pages = |leader: &TestLeader| {
            let view = leader.node.view();
            let collection = view.collection("c").unwrap();
            ids_by_page(&view, &collection, &by_distance).0
        };
        let without_index = pages(&leader);
        assert_eq!(without_index.len(), 300);
        let index = format!(
            r#"{{"name":"{distance}","vector":{{"path":"v","dimensions":3,"distance":"{distance}"}}}}"#
        );
        leader.submit(&create_index("c", &index));
        build(&mut leader);
        assert_eq!(pages(&leader), without_index, "{distance}");
    }
}
