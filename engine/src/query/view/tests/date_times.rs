//! Checks filters and orders on a `date-time` field, in many formats, against numeric comparison.

use std::collections::BTreeMap;

use aerodb_proto::Validation;
use aerodb_proto::outcome::Result as Answer;

use super::times::{OPERATORS, written};
use super::*;
use crate::document::json::FieldPath;
use crate::testing::{START_MS, outcome, seeds, set_schema};

const SCHEMA: &str = r#"{"properties":{"at":{"format":"date-time"}}}"#;
const INDEXES: [&str; 4] = [
    r#"{"name":"at","fields":["at"]}"#,
    r#"{"name":"late","fields":["at.desc","n"]}"#,
    r#"{"name":"n","fields":["n"]}"#,
    r#"{"name":"some","fields":["n"],"filter":{"at":{"$gte":"2023-11-14T23:13:20+01:00"}}}"#,
];
/// Time offsets in nanoseconds.
const STEPS: [i128; 7] = [-1_000_000_000, -1_000_000, -1, 0, 1, 1_000, 1_000_000];

/// A timestamp near the bound of the partial index.
fn near(dice: &mut SeededRandom) -> i128 {
    START_MS as i128 * 1_000_000 + dice.one_of(&STEPS) + dice.one_of(&STEPS)
}

#[test]
fn date_times_are_compared_as_moments_on_every_access_path() {
    let (mut indexed, mut found) = (0, 0);
    for seed in seeds(24) {
        CHEAP.set(*[TestCosts::Nothing, TestCosts::Fetches].get(seed as usize % 2).unwrap());
        let (mut dice, mut leader) = (SeededRandom::new(seed), TestLeader::new());
        // If the schema is set after the indexes are created, they must be replaced.
        let comes_first = dice.once_in(2);
        if comes_first {
            leader.submit(&set_schema("c", SCHEMA, Validation::Off));
        }
        for index in INDEXES.iter().filter(|_| !dice.once_in(4)) {
            leader.submit(&create_index("c", index));
            leader.build(100);
        }
        let mut times = BTreeMap::new();
        for number in 0..30 {
            let (id, time) = (format!("d{number:02}"), near(&mut dice));
            let text = written(time, &mut dice);
            let text = if dice.once_in(3) { crate::rfc3339(START_MS) } else { text };
            let time =
                if text == crate::rfc3339(START_MS) { START_MS as i128 * 1_000_000 } else { time };
            leader.submit(&put("c", &id, &format!(r#"{{"n":{},"at":"{text}"}}"#, dice.below(3))));
            times.insert(id, time);
        }
        if !comes_first {
            leader.submit(&set_schema("c", SCHEMA, Validation::Off));
            leader.build(7);
        }
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        assert_eq!(collection.date_time_fields(), ["at"], "seed {seed}");
        for _ in 0..40 {
            let ((operator, holds), wanted) = (*dice.one_of(&OPERATORS), near(&mut dice));
            let text = format!(
                r#"{{"at":{{"{operator}":"{}"}},"n":{{"$gte":0}}}}"#,
                written(wanted, &mut dice)
            );
            let mut expected: Vec<(i128, &String)> = times
                .iter()
                .filter(|(_, time)| holds(time, &wanted))
                .map(|(id, time)| (*time, id))
                .collect();
            let order = *dice.one_of(&["", "at", "at.desc"]);
            match order {
                "at" => expected.sort(),
                "at.desc" => expected.sort_by_key(|(time, id)| (-time, *id)),
                _ => {}
            }
            let expected: Vec<&String> = expected.into_iter().map(|(_, id)| id).collect();
            let order = SortOrder::parse(order).unwrap();
            let query =
                ListQuery { filter: filter(&text), order, count: CountMode::Exact, ..query(3) };
            let (ids, counts) = ids_by_page(&view, &collection, &query);
            assert_eq!(ids.iter().collect::<Vec<_>>(), expected, "seed {seed}: {text}");
            let count = Some(expected.len() as u64);
            assert!(counts.iter().all(|found| *found == count), "seed {seed}: {text}: {counts:?}");
            let explained = view.explain(&collection, &query, false, &|| false).unwrap();
            let is_chosen = |path: &PlanCandidate| {
                path.chosen && !matches!(path.path, AccessPath::Scan | AccessPath::Ids)
            };
            indexed += u32::from(explained.candidates.iter().any(is_chosen));
            found += expected.len();
            // A bulk write evaluates the original filter again in decide.
            let affected =
                outcome(leader.decide(&leader.bulk("c", &text, Some(r#"{"m":0}"#)))).result;
            let Some(Answer::Affected(affected)) = affected else {
                panic!("seed {seed}: {text}: {affected:?}")
            };
            assert_eq!(Some(affected.matched), count, "seed {seed}: {text}");
            leader.new_epoch();
        }
    }
    assert!(indexed > 100 && found > 500, "{indexed} through indexes, {found} found");
}

/// Equal timestamps form one group, which shows the first of their strings.
#[test]
fn groups_compare_date_times_as_moments() {
    let mut leader = TestLeader::new();
    leader.submit(&set_schema("c", SCHEMA, Validation::Off));
    let documents = [
        ("a", "2026-03-01T13:00:00+02:00"),
        ("b", "2026-03-01T11:00:00Z"),
        ("d", "2026-03-01T12:30:00+02:00"),
    ];
    for (id, at) in documents {
        leader.submit(&put("c", id, &format!(r#"{{"at":"{at}"}}"#)));
    }
    let groups = |group_by: &str, order: &str| {
        let path = |text: &str| FieldPath::parse(text).unwrap();
        let grouping = Grouping {
            group_by: group_by.split_terminator(',').map(path).collect(),
            aggregates: vec![
                ("n".to_owned(), Aggregate::Count(None)),
                ("first".to_owned(), Aggregate::Min(path("at"))),
                ("last".to_owned(), Aggregate::Max(path("at"))),
            ],
        };
        let order = SortOrder::parse_for_groups(order).unwrap();
        let query = ListQuery { grouping: Some(grouping), order, ..query(9) };
        let page = list(&leader, "c", &query).unwrap();
        page.items
            .iter()
            .map(|item| String::from_utf8(item.to_vec()).unwrap())
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(
        groups("", ""),
        r#"{"n":3,"first":"2026-03-01T12:30:00+02:00","last":"2026-03-01T11:00:00Z"}"#
    );
    assert_eq!(
        groups("at", "at.desc"),
        [
            r#"{"at":"2026-03-01T11:00:00Z","n":2,"first":"2026-03-01T11:00:00Z","last":"2026-03-01T11:00:00Z"}"#,
            r#"{"at":"2026-03-01T12:30:00+02:00","n":1,"first":"2026-03-01T12:30:00+02:00","last":"2026-03-01T12:30:00+02:00"}"#
        ]
        .join(" ")
    );
}
