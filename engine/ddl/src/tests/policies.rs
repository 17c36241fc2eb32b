//! Tests the translation of policy and partial-index conditions into native JSON filters. A policy
//! condition without an exact filter must become a `$sql` predicate, which the interpreter runs.

use serde_json::Value;

use super::*;
use crate::model::plan::CollectionPlan;
use crate::planning::StoredCatalog;

const TABLES: &str = "
    create schema private;
    create table members (who uuid primary key, team int not null, level numeric);
    create table private.members (who uuid primary key, team int not null);
    create table docs (
      id uuid primary key, owner uuid, team int not null, title text, score real, is_open boolean
    );
    alter table docs enable row level security;";

fn plan_docs(script: &str) -> CollectionPlan {
    let plan = apply(&mut StoredCatalog::default(), &format!("{TABLES} {script}"));
    render_bodies(&plan, "docs")
}

/// Applies `definitions`, and returns the filter of a `SELECT` policy on `docs` with `condition`.
/// The result is null if no native policy is created, which denies all reads.
fn translate(definitions: &str, condition: &str) -> Value {
    let policy = format!("create policy p on docs for select to authenticated using ({condition})");
    json!(plan_docs(&format!("{definitions} {policy}")).policies)[0]["using"].clone()
}

/// Returns the filter for `team IN (SELECT team FROM collection WHERE who = auth.uid())`.
fn look_up_team(collection: &str) -> Value {
    let list = json!({ "$from": collection, "field": "team", "where": { "id": "$auth.uid" } });
    json!({ "team": { "$in": list } })
}

#[test]
fn calls_inline_the_overload_and_the_tables_that_the_binder_chose() {
    let functions = "
        create function allows(t int) returns boolean language sql stable as
          'select exists (select from members where team = t and who = auth.uid())';
        create function allows(u uuid) returns boolean language sql stable as
          'select u = auth.uid()';
        create function allows_privately(t int) returns boolean language sql stable
          security definer set search_path = private, public as 'select allows(t)';";
    assert_eq!(translate(functions, "allows(owner)"), json!({ "owner": "$auth.uid" }));
    assert_eq!(translate(functions, "allows(team)"), look_up_team("members"));
    assert_eq!(translate(functions, "allows_privately(team)"), look_up_team("private_members"));
}

#[test]
fn conditions_that_a_filter_would_change_become_predicates() {
    let functions = "
        create function own_level() returns int language sql stable as
          'select level from members where who = auth.uid()';
        create function own_team() returns int language sql stable as
          'select team from members where who = auth.uid()';";
    for condition in [
        // These two round a `numeric` to an integer.
        "own_level() <> 1",
        "(select level from members where who = auth.uid())::int <> 1",
        // Without a matching member the function returns null, which is not an empty list.
        "team not in (select own_team())",
        "team in (select team from members where who = auth.uid() for update)",
        // SQL widens the `real` column, after which a stored 0.1 is greater than 0.1.
        "score <= 0.1",
        // A UUID prints in lowercase, so this differs from a comparison of UUIDs.
        "owner::text = 'AAAAAAAA-0000-0000-0000-000000000000'",
        // A filter would compare these claims without converting them.
        "title <> auth.jwt() -> 'app_metadata' ->> 'office'",
        "owner = (auth.jwt() -> 'app_metadata' ->> 'owner')::uuid",
        "owner = auth.email()::uuid",
    ] {
        assert!(translate(functions, condition)["$sql"].is_string(), "{condition}");
    }
}

#[test]
fn claims_with_a_fixed_type_keep_their_filters() {
    assert_eq!(translate("", "title = auth.email()"), json!({ "title": "$auth.email" }));
    let lookup = "team in (select team from members where who = (auth.jwt() ->> 'sub')::uuid)";
    assert_eq!(translate("", lookup), look_up_team("members"));
}

#[test]
fn constants_are_compared_in_their_type() {
    assert_eq!(translate("", "1 <> 1.0 or is_open"), json!({ "is_open": true }));
}

#[test]
fn strings_of_different_types_stay_comparable() {
    let function = "create function is_me(u uuid) returns boolean language sql as
        'select u = auth.uid()';";
    for condition in ["title = auth.uid()", "is_me(title)"] {
        assert_eq!(translate(function, condition), json!({ "title": "$auth.uid" }), "{condition}");
    }
}

#[test]
fn names_that_resemble_a_table_or_a_hidden_column_deny_nothing() {
    // This `docs` is the CTE, so the policy is not recursive.
    let shadowed = "exists (with docs as (select 1) select from docs)";
    assert!(translate("", shadowed)["$sql"].is_string());
    let grants = "revoke select on members from authenticated;
        grant select (who, team) on members to authenticated;";
    // The column `level` is not granted. An alias of that name is allowed, but reading it is not.
    let aliased = "team in (select team as level from members where who = auth.uid())";
    assert_eq!(translate(grants, aliased), look_up_team("members"));
    let hidden = "team in (select team from members where who = auth.uid() and level = 1)";
    assert_eq!(translate(grants, hidden), Value::Null);
}

/// A different filter would rebuild the index in an upgrade. Null means that it has no filter.
#[test]
fn partial_indexes_keep_the_filters_of_released_versions() {
    for (condition, filter) in [
        ("title in ('$a')", json!({ "title": { "$in": ["$a"] } })),
        ("title = 'a'::varchar(5)", json!({ "title": "a" })),
        ("score > 1.0", json!({ "score": { "$gt": 1.0 } })),
        ("is_open is not true", json!({ "is_open": { "$ne": true } })),
        ("is_open is distinct from true", Value::Null),
        ("coalesce(title, 'a'::varchar) = 'b'", Value::Null),
        ("title = any ('{a,b}')", Value::Null),
    ] {
        let docs = plan_docs(&format!("create index on docs (team) where {condition}"));
        assert_eq!(docs.indexes[0]["filter"], filter, "{condition}");
    }
}

#[test]
fn only_a_table_with_a_notifying_read_policy_has_its_hidden_changes_tested() {
    let script = "create function report(note text) returns bool language plpgsql as $$
          begin perform pg_notify('jobs', note); return true; end $$;
        create table loud (id text primary key);
        create table quiet (id text primary key);
        create policy reads on loud for select using (report(id));
        create policy reads on quiet for select using (length(id) > 1);
        create policy writes on quiet for insert with check (report(id))";
    let mut stored = StoredCatalog::default();
    apply(&mut stored, script);
    let collections = [(100, "loud"), (101, "quiet")].map(|(id, name)| {
        let found = stored.collections.iter().find(|it| it.name == name).unwrap();
        let sql_table = found.table.clone().map(Into::into);
        std::sync::Arc::new(aerodb_proto::Collection {
            id,
            name: name.to_owned(),
            sql_table,
            ..Default::default()
        })
    });
    let schema = aerodb_engine::sql::SqlSchema::compile(&collections, &stored.definitions, None);
    assert!(schema.can_collection_notify(100));
    assert!(!schema.can_collection_notify(101));
}
