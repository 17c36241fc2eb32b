//! Rules and the policies that they become. What PocketBase answers to the same rules was compared
//! with what these policies open.

use serde_json::{Value, json};

use super::*;
use crate::pocketbase::collections::CollectionRules;
use crate::pocketbase::fields::ProjectField;

fn collection(name: &str, kind: CollectionKind, fields: &[Value]) -> ProjectCollection {
    ProjectCollection {
        id: format!("id_{name}"),
        name: name.to_owned(),
        target: name.to_owned(),
        kind,
        fields: fields.iter().map(ProjectField::read).collect(),
        ..ProjectCollection::default()
    }
}

fn project(rules: CollectionRules) -> Vec<ProjectCollection> {
    let relation = |name: &str, to: &str, several: u64| {
        json!({ "name": name, "type": "relation", "collectionId": format!("id_{to}"),
                "maxSelect": several })
    };
    let posts = [
        json!({ "name": "title", "type": "text", "required": true }),
        json!({ "name": "live", "type": "bool" }),
        json!({ "name": "views", "type": "number" }),
        json!({ "name": "day", "type": "date" }),
        json!({ "name": "kind", "type": "select", "values": ["x", "y"] }),
        json!({ "name": "tags", "type": "select", "values": ["a", "b"], "maxSelect": 2 }),
        relation("owner", "users", 1),
        relation("editors", "users", 9),
        relation("team", "teams", 1),
    ];
    let users = [
        json!({ "name": "role", "type": "select", "values": ["editor", "admin"] }),
        relation("team", "teams", 1),
    ];
    let members = [relation("user", "users", 1), relation("team", "teams", 1)];
    vec![
        collection("users", CollectionKind::Auth, &users),
        collection("teams", CollectionKind::Base, &[relation("members", "users", 9)]),
        collection("members", CollectionKind::Base, &members),
        ProjectCollection { rules, ..collection("posts", CollectionKind::Base, &posts) },
    ]
}

/// The roles and filters of the policies of a rule, and the clauses that have none.
fn translated(rules: CollectionRules) -> (Vec<Value>, Vec<String>) {
    let collections = project(rules);
    let roles = UserRoles::of(&collections);
    let mut notes = Vec::new();
    let policies = policies(&collections, &collections[3], &roles, &mut notes);
    (policies, notes.into_iter().map(|note| note.subject.to_string()).collect())
}

#[track_caller]
fn check(rule: &str, expected: &Value) {
    let rules = CollectionRules {
        list: Some(rule.to_owned()),
        view: Some(rule.to_owned()),
        ..CollectionRules::default()
    };
    let (policies, notes) = translated(rules);
    let opened: serde_json::Map<String, Value> = policies
        .iter()
        .flat_map(|policy| {
            let roles = policy["roles"].as_array().cloned().unwrap_or_default();
            let using = &policy["using"];
            roles.into_iter().map(|role| (role.as_str().unwrap().to_owned(), using.clone()))
        })
        .collect();
    let found = if notes.is_empty() { json!(opened) } else { json!([opened, notes]) };
    assert_eq!(found, *expected, "{rule}");
}

#[test]
fn rules_become_policies_of_the_same_meaning() {
    let own = json!({ "owner": "$auth.uid" });
    let from = |collection: &str, field: &str, inner: Value| json!({ "$in": { "$from": collection, "field": field, "where": inner } });
    for (rule, expected) in [
        ("", json!({ "anon": {}, "authenticated": {} })),
        ("@request.auth.id != ''", json!({ "authenticated": {} })),
        ("owner = @request.auth.id", json!({ "authenticated": own })),
        ("@request.auth.id != '' && owner.id = @request.auth.id", json!({ "authenticated": own })),
        ("@request.auth.id = owner", json!({ "authenticated": own })),
        (
            "live = true || owner = @request.auth.id",
            json!({ "anon": { "live": true },
                    "authenticated": { "$or": [{ "live": true }, own] } }),
        ),
        (
            "@request.auth.role = 'editor' || owner = @request.auth.id",
            json!({ "authenticated": own, "editor": {} }),
        ),
        ("@request.auth.role = 'admin' && live = true", json!({ "app-admin": { "live": true } })),
        ("editors.id ?= @request.auth.id", json!({ "authenticated": { "editors": "$auth.uid" } })),
        ("editors ~ @request.auth.id", json!({ "authenticated": { "editors": "$auth.uid" } })),
        (
            "team.members.id ?= @request.auth.id",
            json!({ "authenticated": { "team": from("teams", "id", json!({ "members": "$auth.uid" })) } }),
        ),
        (
            "@collection.members.user ?= @request.auth.id && @collection.members.team ?= team",
            json!({ "authenticated": { "team": from("members", "team", json!({ "user": "$auth.uid" })) } }),
        ),
        (
            "@request.auth.team = team",
            json!({ "authenticated": { "team": from("users", "team", json!({ "id": "$auth.uid" })) } }),
        ),
        (
            "kind != 'x' && views >= 3 && title != '$5'",
            json!({ "anon": { "kind": { "$ne": "x" }, "views": { "$gte": 3 }, "title": { "$ne": "$$5" } },
                    "authenticated": { "kind": { "$ne": "x" }, "views": { "$gte": 3 },
                                       "title": { "$ne": "$$5" } } }),
        ),
        (
            "@request.auth.id != '' && live != false && views != 0 && tags:length > 0",
            json!({ "authenticated": { "live": { "$nin": [false, null] }, "views": { "$nin": [0, null] },
                                       "tags": { "$type": "array", "$not": { "$size": 0 } } } }),
        ),
        (
            "@request.auth.id != '' && day <= @now",
            json!({ "authenticated": { "$or": [{ "day": { "$lte": "$now" } }, { "day": null }] } }),
        ),
        (
            "@request.auth.verified = true && tags:each ?= 'a'",
            json!({ "authenticated": { "id": { "$ne": "$auth.email" }, "tags": "a" } }),
        ),
    ] {
        check(rule, &expected);
    }
}

#[test]
fn rules_without_a_policy_name_their_clause() {
    for (rule, opened, clause) in [
        ("title ~ 'a'", json!({}), "title ~ 'a'"),
        (
            "owner = @request.auth.id || title ~ 'a'",
            json!({ "authenticated": { "owner": "$auth.uid" } }),
            "title ~ 'a'",
        ),
        ("@collection.members.user ?= @request.auth.id", json!({}), ""),
        ("team.members ?= @request.auth.id", json!({}), ""),
        ("@request.auth.role != 'editor'", json!({ "anon": {} }), ""),
        ("@request.headers.x_key = 'a'", json!({}), ""),
        ("owner = editors.id", json!({}), ""),
        ("secret = 1", json!({}), ""),
        ("title =", json!({}), ""),
    ] {
        let clause = if clause.is_empty() { rule } else { clause };
        check(rule, &json!([opened, [format!("list rule `{clause}`")]]));
    }
}

#[test]
fn policies_leave_hidden_fields_as_they_are() {
    let rule = || Some("title != ''".to_owned());
    let rules = CollectionRules { create: rule(), update: rule(), ..CollectionRules::default() };
    let fields = [
        json!({ "name": "title", "type": "text" }),
        json!({ "name": "approved", "type": "bool", "hidden": true }),
        json!({ "name": "made", "type": "autodate", "hidden": true }),
    ];
    let posts = collection("posts", CollectionKind::Base, &fields);
    let collections = [ProjectCollection { rules, ..posts }];
    let mut notes = Vec::new();
    let policies = policies(&collections, &collections[0], &UserRoles::default(), &mut notes);
    let check = json!({ "title": { "$nin": ["", null] }, "approved": { "$in": [false, null] } });
    assert_eq!((policies.len(), &policies[0]["check"]), (1, &check));
    assert_eq!(notes[0].subject.to_string(), "update rule");
}

#[test]
fn update_rules_are_asked_of_the_document_as_it_was() {
    let rules = |update: &str, create: &str| CollectionRules {
        list: Some(String::new()),
        view: Some(String::new()),
        create: Some(create.to_owned()),
        update: Some(update.to_owned()),
        delete: None,
    };
    let own = json!({ "owner": "$auth.uid" });
    let (policies, notes) = translated(rules(
        "owner = @request.auth.id",
        "@request.body.owner = @request.auth.id && @request.body.live:isset = false",
    ));
    assert_eq!(notes, [""; 0]);
    assert_eq!(
        policies[1]["check"],
        json!({ "owner": "$auth.uid", "live": { "$in": [false, null] } })
    );
    assert_eq!((&policies[2]["using"], &policies[2]["check"]), (&own, &json!({})));
    let kept = "owner = @request.auth.id && (@request.data.owner:isset = false || \
                @request.data.owner = @request.auth.id)";
    let (policies, notes) = translated(rules(kept, ""));
    assert_eq!(notes, [""; 0]);
    assert_eq!((&policies[2]["using"], &policies[2]["check"]), (&own, &own));
    let changed = "owner = @request.auth.id && @request.body.live:isset = false";
    let (policies, notes) = translated(rules(changed, ""));
    assert_eq!((policies.len(), notes.len()), (2, 1));
}
