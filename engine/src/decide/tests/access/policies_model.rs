//! Compares reads and writes under random policies, users, documents and indexes with a naive model
//! that evaluates every policy on every document.

use std::collections::BTreeMap;

use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::PolicySide;
use crate::decide::tests::*;
use crate::document::filter::Filter;
use crate::document::json::Value;
use crate::document::json::tests::value;
use crate::query::view::{Aggregate, CountMode, Grouping, ListQuery, VersionsQuery};
use crate::testing::{
    at_least, create_index, delete, drop_policy, insert, patch, policy, seeds, sign_in, upsert,
    user_caller,
};

const USERS: [(&str, &str, &str); 3] = [
    ("ann", "authenticated", r#"{"team":"red"}"#),
    ("bob", "editor", r#"{"team":"blue"}"#),
    ("", "anon", "{}"),
];
const FILTERS: [&str; 10] = [
    r#"{}"#,
    r#"{"owner":"$auth.uid"}"#,
    r#"{"open":true}"#,
    r#"{"team":"$auth.claims.app_metadata.team"}"#,
    r#"{"$not":{"team":"$auth.claims.app_metadata.team"}}"#,
    r#"{"owner":"$auth.uid","open":true}"#,
    r#"{"$or":[{"owner":"$auth.uid"},{"n":{"$gte":2}}]}"#,
    r#"{"n":{"$lt":2}}"#,
    r#"{"owner":{"$ne":"$auth.uid"}}"#,
    r#"{"for":{"$in":["$auth.role"]}}"#,
];
const OPERATIONS: [&str; 5] = ["select", "insert", "update", "delete", "all"];
const ROLES: [&str; 4] =
    [r#"["anon","authenticated"]"#, r#"["authenticated"]"#, r#"["editor"]"#, r#"["anon"]"#];

/// A policy as the model has it.
#[derive(Clone)]
struct ModelPolicy {
    operation: &'static str,
    roles: &'static str,
    using: &'static str,
    check: Option<&'static str>,
    restrictive: bool,
}

/// A caller in the model.
struct ModelCaller {
    id: &'static str,
    role: &'static str,
    team: Option<&'static str>,
}

impl ModelCaller {
    /// `template` with this caller's values; `None` if one is missing.
    fn filter(&self, template: &str) -> Option<Filter> {
        let mut text = template.to_owned();
        let id = Some(self.id).filter(|id| !id.is_empty());
        let values = [
            ("$auth.uid", id),
            ("$auth.role", Some(self.role)),
            ("$auth.claims.app_metadata.team", self.team),
        ];
        for (name, known) in values {
            if text.contains(name) {
                text = text.replace(name, known?);
            }
        }
        Some(Filter::parse(&value(&text)).unwrap())
    }

    /// Whether the policies admit `document`, or `None` if no policy allows the operation.
    fn may(
        &self,
        policies: &BTreeMap<String, ModelPolicy>,
        operation: &str,
        after: bool,
        document: &Value,
    ) -> Option<bool> {
        let counts = |policy: &&ModelPolicy| {
            let has_role = policy.roles.contains(&format!("\"{}\"", self.role))
                || (!self.id.is_empty() && policy.roles.contains("authenticated"));
            has_role && [operation, "all"].contains(&policy.operation)
        };
        let holds = |policy: &ModelPolicy| {
            let template = policy.check.filter(|_| after).unwrap_or(policy.using);
            self.filter(template).is_some_and(|filter| filter.matches(document))
        };
        let (restrictive, permissive): (Vec<_>, Vec<_>) =
            policies.values().filter(counts).partition(|one| one.restrictive);
        (!permissive.is_empty())
            .then(|| permissive.into_iter().any(holds) && restrictive.into_iter().all(holds))
    }
}

fn random_policy(dice: &mut SeededRandom) -> ModelPolicy {
    ModelPolicy {
        operation: dice.one_of::<&str>(&OPERATIONS),
        roles: dice.one_of::<&str>(&ROLES),
        using: dice.one_of::<&str>(&FILTERS),
        check: dice.once_in(4).then(|| *dice.one_of(&FILTERS)),
        restrictive: dice.once_in(4),
    }
}

fn body(name: &str, policy: &ModelPolicy) -> String {
    let check = policy.check.map_or(String::new(), |check| format!(r#","check":{check}"#));
    let kind = if policy.restrictive { "restrictive" } else { "permissive" };
    format!(
        r#"{{"name":"{name}","operation":"{}","roles":{},"using":{}{check},"kind":"{kind}"}}"#,
        policy.operation, policy.roles, policy.using
    )
}

fn random_fields(dice: &mut SeededRandom) -> String {
    let mut fields = vec![format!(r#""n":{}"#, dice.below(4))];
    for (name, values) in [
        ("owner", &[r#""ann""#, r#""bob""#, r#"["ann","bob"]"#, "null"][..]),
        ("team", &[r#""red""#, r#""blue""#, "null"]),
        ("open", &["true", "false"]),
        ("for", &[r#""anon""#, r#""editor""#]),
    ] {
        if !dice.once_in(3) {
            fields.push(format!(r#""{name}":{}"#, dice.one_of(values)));
        }
    }
    fields.join(",")
}

fn who(leader: &TestLeader, id: &str) -> Principal {
    leader.node.view().identify_caller(&user_caller(id), leader.clock_ms).unwrap().unwrap()
}

/// The documents of `c`, by id.
fn documents(leader: &TestLeader) -> BTreeMap<String, Value> {
    let view = leader.node.view();
    let page = view.list(&view.collection("c").unwrap(), &ListQuery::of(1_000), &|| false).unwrap();
    let parse = |item: &bytes::Bytes| value(std::str::from_utf8(item).unwrap());
    let items = page.items.iter().map(parse);
    items.map(|item| (item.get("id").and_then(Value::as_str).unwrap().to_owned(), item)).collect()
}

/// Reads of `caller` in `c` equal the model, counts and groups included.
fn check_reads(
    leader: &TestLeader,
    policies: &BTreeMap<String, ModelPolicy>,
    caller: &ModelCaller,
    filter: Option<&str>,
) -> usize {
    let view = leader.node.view();
    let collection = view.collection("c").unwrap();
    let asked = filter.map(|filter| Filter::parse(&value(filter)).unwrap());
    let who = who(leader, caller.id);
    let access = view
        .access(&collection, &who, AccessOperation::Select, PolicySide::Before, leader.clock_ms)
        .unwrap();
    let all = documents(leader);
    let expected: Vec<&String> = all
        .iter()
        .filter(|(_, document)| caller.may(policies, "select", false, document) == Some(true))
        .filter(|(_, document)| asked.as_ref().is_none_or(|filter| filter.matches(document)))
        .map(|(id, _)| id)
        .collect();
    assert_eq!(access.is_closed(), caller.may(policies, "select", false, &Value::Null).is_none());
    let query = ListQuery { filter: asked, count: CountMode::Exact, ..ListQuery::of(2) };
    let (mut found, mut cursor) = (Vec::new(), None);
    loop {
        let page = ListQuery { cursor: cursor.take(), ..query.clone() }.within(&access);
        let page = view.list(&collection, &page, &|| false).unwrap();
        assert_eq!(page.count, Some(expected.len() as u64));
        let id = |item: &bytes::Bytes| {
            value(std::str::from_utf8(item).unwrap())
                .get("id")
                .and_then(Value::as_str)
                .unwrap()
                .to_owned()
        };
        found.extend(page.items.iter().map(id));
        match page.next_cursor {
            Some(next) => cursor = Some(next),
            None => break,
        }
    }
    assert_eq!(found.iter().collect::<Vec<_>>(), expected, "{access:?}");
    let grouping = Some(Grouping {
        group_by: Vec::new(),
        aggregates: vec![("n".into(), Aggregate::Count(None))],
    });
    let groups = ListQuery { grouping, count: CountMode::None, ..query }.within(&access);
    let groups = view.list(&collection, &groups, &|| false).unwrap();
    assert_eq!(groups.items, [format!(r#"{{"n":{}}}"#, expected.len())]);
    for id in all.keys() {
        for newest_first in [false, true] {
            let (id, caller_id) = (id.clone(), String::new());
            let query =
                VersionsQuery { id, limit: 3, newest_first, cursor: None, caller: caller_id };
            let page = view.history_within(&access, &collection, &query, &|| false).unwrap();
            for version in page.items {
                let version = value(std::str::from_utf8(&version.body).unwrap());
                assert_eq!(caller.may(policies, "select", false, &version), Some(true));
            }
        }
    }
    found.len()
}

/// Expected result of a write: the code of the refusal, or `None`.
fn expected(
    policies: &BTreeMap<String, ModelPolicy>,
    caller: &ModelCaller,
    operation: &str,
    (before, after): (Option<&Value>, Option<&Value>),
) -> &'static str {
    let forbidden = if caller.id.is_empty() { "unauthorized" } else { "forbidden" };
    if caller.may(policies, operation, false, &Value::Null).is_none() {
        return forbidden;
    }
    match (operation, before) {
        ("insert", _) => {}
        (_, None) => return "not_found",
        (_, Some(before)) if caller.may(policies, "select", false, before) != Some(true) => {
            return "not_found";
        }
        (_, Some(before)) if caller.may(policies, operation, false, before) != Some(true) => {
            return "forbidden";
        }
        _ => {}
    }
    match after {
        Some(after) if caller.may(policies, operation, true, after) != Some(true) => "forbidden",
        _ if operation == "insert" && before.is_some() => "already_exists",
        _ => "",
    }
}

#[test]
fn policies_match_the_model_for_reads_and_writes() {
    let (mut seen, mut written, mut refused) = (0, 0, 0);
    for seed in seeds(60) {
        let (mut dice, mut leader) = (SeededRandom::new(seed), TestLeader::new());
        let callers = USERS.map(|(id, role, metadata)| {
            if !id.is_empty() {
                leader.submit(&sign_in(id, role, metadata));
            }
            let team = [("ann", "red"), ("bob", "blue")]
                .iter()
                .find(|(user, _)| *user == id)
                .map(|(_, team)| *team);
            ModelCaller { id, role, team }
        });
        for (name, field) in [("by_owner", "owner"), ("by_n", "n")] {
            if dice.once_in(2) {
                leader.submit(&create_index(
                    "c",
                    &format!(r#"{{"name":"{name}","fields":["{field}"]}}"#),
                ));
                leader.build(100);
            }
        }
        let mut policies = BTreeMap::new();
        for _ in 0..60 {
            let (id, fields) = (format!("{}", dice.below(8)), random_fields(&mut dice));
            let caller = dice.one_of(&callers);
            match dice.below(8) {
                0 | 1 => {
                    let name = format!("p{}", dice.below(5));
                    let new = random_policy(&mut dice);
                    leader.submit(&policy("c", &body(&name, &new)));
                    policies.insert(name, new);
                }
                2 => {
                    if let Some((name, _)) = policies.pop_first() {
                        leader.submit(&drop_policy("c", &name));
                    }
                }
                3 => drop(leader.submit(&upsert("c", &format!(r#"{{"id":"{id}",{fields}}}"#)))),
                4 | 5 => {
                    let before = documents(&leader).get(&id).cloned();
                    let (operation, mut command, after) = match dice.below(3) {
                        0 => {
                            let document = format!(r#"{{"id":"{id}",{fields}}}"#);
                            ("insert", insert("c", &document), Some(value(&document)))
                        }
                        1 => {
                            // No value is null, so the fields are stored as they are.
                            let change = format!(r#"{{"$set":{{{fields}}}}}"#);
                            let mut after = before.clone();
                            if let (Some(Value::Object(members)), Value::Object(new)) =
                                (&mut after, value(&format!("{{{fields}}}")))
                            {
                                members
                                    .retain(|(name, _)| new.iter().all(|(other, _)| other != name));
                                members.extend(new);
                            }
                            ("update", patch("c", &id, &change), after)
                        }
                        _ => ("delete", delete("c", &id), None),
                    };
                    command.caller = Some(user_caller(caller.id));
                    let expected =
                        expected(&policies, caller, operation, (before.as_ref(), after.as_ref()));
                    let came = leader.submit(&command);
                    let code = match came.result {
                        Some(proto::outcome::Result::Refusal(refusal)) => refusal.code,
                        _ => String::new(),
                    };
                    assert_eq!(
                        code, expected,
                        "seed {seed}: {operation} {id} by {:?}: {before:?} {after:?}",
                        caller.id
                    );
                    if code.is_empty() { written += 1 } else { refused += 1 }
                }
                _ => {
                    let filter = *dice.one_of(&[
                        None,
                        Some(r#"{"n":{"$gte":1}}"#),
                        Some(r#"{"owner":"ann"}"#),
                    ]);
                    seen += check_reads(&leader, &policies, caller, filter);
                }
            }
        }
    }
    assert!(
        seen >= at_least(300) && written >= at_least(60) && refused >= at_least(300),
        "{seen} {written} {refused}"
    );
}
