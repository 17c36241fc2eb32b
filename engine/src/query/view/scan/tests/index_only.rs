//! Tests that groups computed from index entries alone are identical to those from documents.

use super::*;
use crate::document::json::FieldPath;
use crate::query::view::aggregate::{Aggregate, Grouping};
use crate::testing::{at_least, seeds};

/// Values that entries hold exactly.
const PLAIN: [&str; 12] = [
    "null",
    "0",
    "1",
    "1.0",
    "1.5",
    "2",
    "2.0",
    r#""""#,
    r#""x\u0000y""#,
    "true",
    "9007199254740993",
    "[]",
];
/// Few enough that documents share them. Equal values are also identical.
const FEW: [&str; 3] = ["null", "1", r#""x\u0000y""#];
/// Values that entries do not hold exactly, and multiple values.
const OTHERS: [&str; 5] = ["-0.0", r#"{"y":1,"x":2}"#, "[1,2]", "[1.0]", r#"[{"p":1}]"#];

fn random_document(dice: &mut SeededRandom, values: &[&str]) -> String {
    let mut field = |name: &str| {
        let value = *dice.one_of(values);
        if dice.once_in(5) { String::new() } else { format!(r#""{name}":{value},"#) }
    };
    let (n, m, p) = (field("n"), field("m"), field("p"));
    format!(r#"{{{n}{m}"o":{{{}"q":1}},"on":{}}}"#, p, dice.below(2))
}

fn random_grouping(dice: &mut SeededRandom) -> Grouping {
    let path = |text: &str| FieldPath::parse(text).unwrap();
    let fields = ["n", "m", "o.p"];
    let group_by = match dice.below(6) {
        0 => vec![],
        1..=3 => vec![*dice.one_of(&fields)],
        _ => vec!["n", *dice.one_of(&["m", "o.p"])],
    };
    let all = [
        ("docs", Aggregate::Count(None)),
        ("count", Aggregate::Count(Some(path("n")))),
        ("sum", Aggregate::Sum(path("n"))),
        ("mean", Aggregate::Avg(path("m"))),
        ("least", Aggregate::Min(path("n"))),
        ("greatest", Aggregate::Max(path("m"))),
    ];
    // Half of the groups have no aggregates.
    let count = if group_by.is_empty() { 1 + dice.below(3) } else { *dice.one_of(&[0, 0, 1, 2]) };
    let aggregates = (0..count).map(|at| {
        let (name, aggregate) = dice.one_of(&all);
        (format!("{name}{at}"), aggregate.clone())
    });
    let aggregates = aggregates.collect();
    Grouping { group_by: group_by.into_iter().map(path).collect(), aggregates }
}

const FILTERS: [&str; 10] = [
    "{}",
    r#"{"n":{"$gte":1}}"#,
    r#"{"n":1}"#,
    r#"{"m":{"$ne":1}}"#,
    r#"{"m":{"$not":{"$gt":1}},"n":{"$in":[1,2,"",null]}}"#,
    r#"{"$or":[{"n":1},{"m":{"$type":"string"}}]}"#,
    r#"{"n":{"$exists":true}}"#,
    r#"{"o.p":{"$exists":false}}"#,
    r#"{"on":1}"#,
    r#"{"on":1,"n":{"$size":0}}"#,
];

#[test]
fn index_only_groups_equal_groups_by_scan() {
    let indexes = [
        r#"{"name":"i","fields":["n"]}"#,
        r#"{"name":"i","fields":["n.desc","m"]}"#,
        r#"{"name":"i","fields":["m","n"]}"#,
        r#"{"name":"i","fields":["o.p.desc","n","m.desc"]}"#,
        r#"{"name":"i","fields":["n","m","o.p"],"filter":{"on":1}}"#,
        r#"{"name":"i","fields":["o","n"]}"#,
    ];
    let all = [&PLAIN[..], &OTHERS].concat();
    let (mut index_only, mut distinct) = (0, 0);
    for seed in seeds(90) {
        let (mut dice, mut leader) = (SeededRandom::new(seed), TestLeader::new());
        // Vary these independently, so that each index sees all values, and is created both before
        // and after the documents.
        let index = create_index("c", indexes[seed as usize / 6 % indexes.len()]);
        let mut revisions = Vec::new();
        // Two collections with the same documents, only one of which has an index.
        leader.submit(&create("plain"));
        if seed % 2 == 0 {
            leader.submit(&index);
            leader.build(100);
        }
        for step in 0..50 {
            let values = match seed % 3 {
                // Inexact entries exist for a while.
                0 if step < 25 => &all[..],
                0 | 1 => &PLAIN,
                _ => &FEW,
            };
            let (id, body) = (*dice.one_of(&IDS), random_document(&mut dice, values));
            let deletes = dice.once_in(8);
            for collection in ["c", "plain"] {
                leader.submit(&if deletes {
                    delete(collection, id)
                } else {
                    put(collection, id, &body)
                });
            }
            if step % 5 == 0 {
                revisions.push(leader.node.view().revision());
            }
        }
        if seed % 2 == 1 {
            leader.submit(&index);
            leader.build(3);
            revisions = vec![leader.node.view().revision()];
        }
        let view = leader.node.view();
        for _ in 0..60 {
            let (filter_text, grouping) = (*dice.one_of(&FILTERS), random_grouping(&mut dice));
            let query = ListQuery {
                filter: filter(filter_text),
                grouping: Some(grouping),
                as_of: Some(*dice.one_of(&revisions)),
                count: CountMode::Exact,
                ..query(100)
            };
            let of = |name: &str| view.run(&view.collection(name).unwrap(), &query, &|| false);
            let explained =
                view.explain(&view.collection("c").unwrap(), &query, false, &|| false).unwrap();
            match (of("c"), of("plain")) {
                (Ok((c, took)), Ok((plain, by_id))) => {
                    assert_eq!(
                        (c.items, c.count),
                        (plain.items, plain.count),
                        "seed {seed}: {query:?}"
                    );
                    assert!(
                        !explained.index_only || took.examined_bytes == 0,
                        "seed {seed}: {query:?}"
                    );
                    index_only += usize::from(explained.index_only);
                    distinct += usize::from(took.examined < by_id.matched);
                }
                (c, plain) => assert_eq!(word(c), word(plain), "seed {seed}: {query:?}"),
            }
        }
    }
    assert!(
        index_only > at_least(1_000) && distinct > at_least(5),
        "{index_only} queries read no document, {distinct} passed over some that match"
    );
}

/// If one entry can represent all equal ones, the others are skipped. None is skipped if equal
/// values can be written differently.
#[test]
fn index_only_groups_skip_equal_entries() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"i","fields":["n","m"]}"#));
    leader.build(100);
    fill(&mut leader, 60, |n| format!(r#""n":{},"m":{}"#, n % 3, n % 4));
    // Returns the number of groups and of entries read.
    let met = |leader: &TestLeader, group_by: &[&str], text: &str, as_of: Option<u64>| {
        let view = leader.node.view();
        let group_by = group_by.iter().map(|text| FieldPath::parse(text).unwrap()).collect();
        let grouping = Some(Grouping { group_by, aggregates: Vec::new() });
        let query = ListQuery { filter: filter(text), grouping, as_of, ..query(100) };
        let (page, took) = view.run(&view.collection("c").unwrap(), &query, &|| false).unwrap();
        (page.items.len(), took.examined)
    };
    assert_eq!(met(&leader, &["n"], "{}", None), (3, 3));
    assert_eq!(met(&leader, &["m", "n"], "{}", None), (12, 12));
    assert_eq!(met(&leader, &["n"], r#"{"n":{"$gte":1}}"#, None), (2, 2));
    // Nothing is skipped when grouping by the second field alone, or when the filter rejects
    // entries.
    assert_eq!(met(&leader, &["m"], "{}", None), (4, 60));
    assert_eq!(met(&leader, &["n"], r#"{"m":{"$ne":1}}"#, None), (3, 60));
    leader.submit(&put("c", "x", r#"{"n":1.0,"m":0}"#));
    let with_float = leader.node.view().revision();
    assert_eq!(met(&leader, &["n"], "{}", None), (3, 61));
    leader.submit(&delete("c", "x"));
    assert_eq!(met(&leader, &["n"], "{}", None), (3, 3));
    assert_eq!(met(&leader, &["n"], "{}", Some(with_float)), (3, 61));
}

/// A patch may keep the encoded values of an entry and change the exact ones.
#[test]
fn index_only_scan_returns_the_last_written_value() {
    let mut leader = TestLeader::new();
    leader.submit(&create_index("c", r#"{"name":"i","fields":["n"]}"#));
    leader.build(100);
    leader.submit(&put("c", "a", r#"{"n":0}"#));
    for value in ["0.0", "-0.0", "0.0", "0", "-0.0", "0"] {
        let text = format!(r#"{{"n":{value}}}"#);
        leader.submit(&crate::testing::patch("c", "a", &text));
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new(), "{value}");
        let grouping = Some(Grouping {
            group_by: vec![FieldPath::parse("n").unwrap()],
            aggregates: Vec::new(),
        });
        let query = ListQuery { grouping, ..query(10) };
        let page = view.list(&collection, &query, &|| false).unwrap();
        assert_eq!(page.items.iter().map(|item| &item[..]).collect::<Vec<_>>(), [text.as_bytes()]);
        let explained = view.explain(&collection, &query, false, &|| false).unwrap();
        assert_eq!(explained.index_only, value != "-0.0", "{value}");
    }
}

/// Adjacent entries form one group if they are equal, such as 1 and 1.0, but not if they only share
/// a prefix.
#[test]
fn index_only_groups_tell_neighbouring_values_apart() {
    let values = [
        "1",
        "1.0",
        "1",
        "2.0",
        r#""a""#,
        r#""a\u0000""#,
        r#""a\u0000\u0001@b""#,
        r#""ab""#,
        r#""a""#,
    ];
    let groups = [
        ("1", 3),
        ("2.0", 1),
        (r#""a""#, 2),
        (r#""a\u0000""#, 1),
        (r#""a\u0000\u0001@b""#, 1),
        (r#""ab""#, 1),
    ];
    let expected = groups
        .map(|(value, docs)| json::tests::value(&format!(r#"{{"n":{value},"docs":{docs}}}"#)));
    for fields in [r#"["n","m"]"#, r#"["n.desc","m"]"#, r#"["m","n"]"#] {
        let mut leader = TestLeader::new();
        leader.submit(&create_index("c", &format!(r#"{{"name":"i","fields":{fields}}}"#)));
        leader.build(100);
        for (at, value) in values.iter().enumerate() {
            leader.submit(&put(
                "c",
                &format!("d{at}"),
                &format!(r#"{{"n":{value},"m":{}}}"#, at % 2),
            ));
        }
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        let aggregates = vec![("docs".to_owned(), Aggregate::Count(None))];
        let grouping =
            Some(Grouping { group_by: vec![FieldPath::parse("n").unwrap()], aggregates });
        let query = ListQuery { grouping, ..query(10) };
        assert!(
            view.explain(&collection, &query, false, &|| false).unwrap().index_only,
            "{fields}"
        );
        let page = view.list(&collection, &query, &|| false).unwrap();
        let found: Vec<_> = page.items.iter().map(|item| model::parse(item)).collect();
        assert_eq!(found, expected, "{fields}");
    }
}

#[test]
fn index_only_scan_needs_exact_entries() {
    let check = |documents: &[&str], group_by: &str, filter_text: &str, expected: bool| {
        let mut leader = TestLeader::new();
        leader.submit(&create_index("c", r#"{"name":"i","fields":["n","m"]}"#));
        leader.build(100);
        documents.iter().zip(IDS).for_each(|(body, id)| drop(leader.submit(&put("c", id, body))));
        let view = leader.node.view();
        let grouping = Grouping {
            group_by: vec![FieldPath::parse(group_by).unwrap()],
            aggregates: Vec::new(),
        };
        let query =
            ListQuery { filter: filter(filter_text), grouping: Some(grouping), ..query(10) };
        let explained =
            view.explain(&view.collection("c").unwrap(), &query, false, &|| false).unwrap();
        assert_eq!(
            explained.index_only, expected,
            "{documents:?} by {group_by} where {filter_text}"
        );
    };
    let plain = [r#"{"n":1,"m":1.0}"#, r#"{"m":"x"}"#, "{}"];
    check(&plain, "m", "{}", true);
    check(&plain, "m", r#"{"n":{"$ne":5}}"#, true);
    check(&plain, "o", "{}", false);
    check(&plain, "m", r#"{"o":1}"#, false);
    // Null and missing values have equal entries.
    check(&plain, "m", r#"{"n":{"$exists":true}}"#, false);
    check(&plain, "m", r#"{"n":{"$type":"null"}}"#, false);
    for other in OTHERS {
        check(&[plain[0], &format!(r#"{{"n":{other}}}"#)], "m", "{}", false);
    }
}
