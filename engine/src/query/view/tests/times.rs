//! Checks filters on system timestamps, in many formats, against numeric comparison.

use aerodb_proto::outcome::Result as IndexOnly;
use jiff::Timestamp;
use jiff::tz::Offset;

use super::*;
use crate::testing::{START_MS, outcome, seeds};

const INDEXES: [&str; 3] = [
    r#"{"name":"updated","fields":["_updated_at"]}"#,
    r#"{"name":"created","fields":["_created_at.desc","n"]}"#,
    r#"{"name":"n","fields":["n"]}"#,
];

/// The lower bound of the partial index, in nanoseconds.
const LATE: i128 = (START_MS as i128 + 90_000) * 1_000_000;

pub(super) type TimePredicate = fn(&i128, &i128) -> bool;
pub(super) const OPERATORS: [(&str, TimePredicate); 6] = [
    ("$gt", i128::gt),
    ("$gte", i128::ge),
    ("$lt", i128::lt),
    ("$lte", i128::le),
    ("$eq", i128::eq),
    ("$ne", i128::ne),
];

/// A time as a client may write it.
pub(super) fn written(nanoseconds: i128, dice: &mut SeededRandom) -> String {
    let time = Timestamp::from_nanosecond(nanoseconds).unwrap();
    let offsets = [
        (0, "Z"),
        (0, "z"),
        (0, ""),
        (120, "+02:00"),
        (120, "+0200"),
        (120, " 02:00"),
        (-210, "-03:30"),
    ];
    let (minutes, offset) = *dice.one_of(&offsets);
    let local = Offset::from_seconds(minutes * 60).unwrap().to_datetime(time).to_string();
    let local = if dice.once_in(3) { local.to_lowercase() } else { local };
    format!("{}{offset}", local.strip_suffix(":00").unwrap_or(&local))
}

/// The system timestamp in a document's field, in nanoseconds.
fn nanoseconds(document: &Value, field: &str) -> i128 {
    document
        .get(field)
        .and_then(Value::as_str)
        .unwrap()
        .parse::<Timestamp>()
        .unwrap()
        .as_nanosecond()
}

#[test]
fn system_times_are_compared_as_instants_on_every_access_path() {
    let (mut scan, mut found) = (0, 0);
    for seed in seeds(24) {
        CHEAP.set(*[TestCosts::Nothing, TestCosts::Fetches].get(seed as usize % 2).unwrap());
        let (mut dice, mut leader) = (SeededRandom::new(seed), TestLeader::new());
        for index in INDEXES.iter().filter(|_| !dice.once_in(4)) {
            leader.submit(&create_index("c", index));
            leader.build(100);
        }
        let late = format!(r#"{{"_updated_at":{{"$gte":"{}"}}}}"#, written(LATE, &mut dice));
        leader.submit(&create_index(
            "c",
            &format!(r#"{{"name":"late","fields":["n"],"filter":{late}}}"#),
        ));
        leader.build(100);
        for _ in 0..30 {
            leader.clock_ms += *dice.one_of(&[0, 1, 139, 1_000, 60_000]);
            let (id, body) = (*dice.one_of(&IDS), format!(r#"{{"n":{}}}"#, dice.below(3)));
            leader.submit(&put("c", id, &body));
        }
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        let documents = view.list(&collection, &query(100), &|| false).unwrap().items;
        let documents: Vec<Value> = documents.iter().map(|body| model::parse(body)).collect();
        for _ in 0..40 {
            let field = *dice.one_of(&["_created_at", "_updated_at"]);
            let near = nanoseconds(dice.one_of(&documents), field);
            let wanted = near + dice.one_of(&[-1_000_000, -1, 0, 0, 1, 500_000, 1_000_000]);
            let (operator, holds) = *dice.one_of(&OPERATORS);
            // Sometimes use the condition of the partial index, in another format.
            let (field, wanted, operator, holds) = match dice.once_in(4) {
                true => ("_updated_at", LATE, "$gte", i128::ge as TimePredicate),
                false => (field, wanted, operator, holds),
            };
            let text = format!(
                r#"{{"{field}":{{"{operator}":"{}"}},"n":{{"$gte":0}}}}"#,
                written(wanted, &mut dice)
            );
            let matching =
                documents.iter().filter(|document| holds(&nanoseconds(document, field), &wanted));
            let expected: Vec<_> =
                matching.map(|document| document.get("id").unwrap().as_str().unwrap()).collect();
            let query = ListQuery { filter: filter(&text), count: CountMode::Exact, ..query(2) };
            let (ids, counts) = ids_by_page(&view, &collection, &query);
            assert_eq!(ids, expected, "seed {seed}: {text}");
            assert!(
                counts.iter().all(|count| *count == Some(expected.len() as u64)),
                "seed {seed}: {text}: {counts:?}"
            );
            let explained = view.explain(&collection, &query, false, &|| false).unwrap();
            let is_chosen = |path: &PlanCandidate| {
                path.chosen && !matches!(path.path, AccessPath::Scan | AccessPath::Ids)
            };
            scan += u32::from(explained.candidates.iter().any(is_chosen));
            found += expected.len();
            // A bulk write evaluates the original filter again in decide.
            let affected =
                outcome(leader.decide(&leader.bulk("c", &text, Some(r#"{"n":0}"#)))).result;
            let Some(IndexOnly::Affected(affected)) = affected else {
                panic!("seed {seed}: {text}: {affected:?}")
            };
            assert_eq!(affected.matched, expected.len() as u64, "seed {seed}: {text}");
            leader.new_epoch();
        }
    }
    assert!(scan > 100 && found > 500, "{scan} through indexes, {found} found");
}
