//! Indexes with functions, under random writes, an online build and a replay of the log.

use super::*;
use crate::testing::{index_upkeep, replay};

const PARTS: [&str; 10] = ["a", "aa", "B", "ab", "İ", "Σ", "ς", "é", " ", "Kab"];
const FUNCTIONS: [&str; 3] = ["substrings", "lower", "collate1"];

fn build_text(dice: &mut SeededRandom) -> String {
    let parts = *dice.one_of(&[0, 2, 3, 6, 12, 12, 900]);
    (0..parts).map(|_| *dice.one_of(&PARTS)).collect()
}

fn define_index(function: &str) -> aerodb_proto::Command {
    create_index("c", &format!(r#"{{"name":"{function}","fields":[{{"path":"a.${function}"}}]}}"#))
}

#[test]
fn indexes_with_functions_are_complete_and_deterministic() {
    let (mut leader, dice) = (TestLeader::new(), &mut SeededRandom::new(1));
    for round in 0..150 {
        let id = format!("d{}", dice.below(40));
        let body = format!(r#"{{"a":"{}"}}"#, build_text(dice));
        leader.submit(&if round % 7 == 6 { delete("c", &id) } else { put("c", &id, &body) });
        if round == 50 {
            for function in FUNCTIONS {
                leader.submit(&define_index(function));
            }
        } else if round == 70 {
            leader.build(7);
        }
    }
    let page = list(&leader, "c", &query(100)).unwrap();
    let documents: Vec<Value> = page.items.iter().map(|body| model::parse(body)).collect();
    allow_full_scans(&mut leader, false);
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    assert_eq!(collection.indexes.iter().filter(|it| it.ready_revision > 0).count(), 3);
    assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new());
    for text in documents.iter().filter_map(|document| document.get("a")?.as_str()) {
        let mut tests = vec![format!(r#""$eq":"{text}""#)];
        let characters: Vec<char> = text.chars().take(12).collect();
        for part in [3, 10].into_iter().flat_map(|length| characters.windows(length)) {
            let part: String = part.iter().collect();
            tests.push(format!(r#""$contains":"{part}""#));
            tests.push(format!(r#""$regex":"(?i){}a?""#, part.to_uppercase()));
        }
        for test in tests {
            let asked = ListQuery { filter: filter(&format!(r#"{{"a":{{{test}}}}}"#)), ..query(9) };
            let found = ids_by_page(&view, &collection, &asked).0;
            assert_eq!(found, ids_in_order(&documents, &asked), "{test}");
        }
    }
    assert_eq!(replay(&leader.log, dice).digest(), leader.node.digest());
}

#[test]
fn prefix_sort_keys_of_an_earlier_version_are_replaced() {
    let build_body = |end: &str| format!(r#"{{"a":"{}{end}"}}"#, "x".repeat(20_000));
    let list_formats = |leader: &TestLeader| -> Vec<bool> {
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        assert_eq!(view.index_problems(&collection).unwrap(), Vec::<String>::new());
        assert_eq!(view.find_due_rebuild().unwrap(), None);
        collection.indexes.iter().map(|index| index.collates_whole_strings).collect()
    };
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "first", &build_body("a")));
    leader.submit_as_earlier_version(&define_index("collate1"), |collection| {
        collection.indexes.truncate(1);
        collection.indexes[0].collates_whole_strings = false;
    });
    let due = leader.node.view().find_due_rebuild().unwrap().expect("the keys are outdated");
    leader.submit(&index_upkeep(due));
    assert!(leader.submit(&put("c", "first", &build_body("B"))).changed);
    leader.build(10);
    assert_eq!(list_formats(&leader), [true]);
}

#[test]
fn a_substring_index_accepts_the_largest_insert() {
    let mut leader = TestLeader::new();
    leader.submit(&put("c", "first", "{}"));
    leader.submit(&define_index("substrings"));
    let text: String = (100..200).map(|number| number.to_string()).collect();
    let documents: Vec<_> =
        (0..1_000).map(|n| format!(r#"{{"id":"d{n}","a":"{text}"}}"#)).collect();
    let insert = crate::testing::insert("c", &format!("[{}]", documents.join(",")));
    assert!(leader.submit(&insert).changed);
}
