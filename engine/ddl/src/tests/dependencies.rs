//! Tests how schema changes affect the views, policies and functions that depend on an object.
//!
//! These are stored as SQL text, so a new column or overload could *capture* a name that referred
//! to something else. The planner must rewrite (*pin*) such SQL to keep its meaning, or refuse the
//! change. A `DROP` must affect only the objects that really use the dropped one.

use aerodb_sql::SqlState;
use aerodb_sql::base::sqlstate::{DEPENDENT_OBJECTS_STILL_EXIST, FEATURE_NOT_SUPPORTED};

use super::alterations::render_after;
use super::*;
use crate::planning::StoredCatalog;

const SCHEMA: &str = "
    create type status as enum ('open', 'done');
    create table teams (id int primary key, size int, lead uuid, state status);
    create table tasks (id int primary key, team int, length int, date int, status int, code text);
    alter table tasks enable row level security;
    create view sizes as select size from teams;
    create function is_big(size bigint) returns boolean immutable language sql as 'select $1 > 9';";

fn define(definition: &str) -> StoredCatalog {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &format!("{SCHEMA} {definition}"));
    stored
}

/// Applies `definition` and then `change`, and asserts that the stored SQL contains `expected`.
#[track_caller]
fn expect_source(definition: &str, change: &str, expected: &str) {
    let sources = render_after(&mut define(definition), change);
    assert!(sources.contains(expected), "{sources}");
}

/// Applies `definition`, and asserts that `change` fails with an error that names `dependent`.
#[track_caller]
fn expect_error(definition: &str, change: &str, sqlstate: SqlState, dependent: &str) {
    let error = try_plan(&define(definition), change).unwrap_err().error;
    assert!(error.code == sqlstate && error.message.contains(dependent), "{error}");
}

#[test]
fn a_new_column_captures_no_name() {
    let add = "alter table teams add column team int";
    // `team` means `tasks.team`. It needs a qualifier only once `sizes` has such a column too.
    let policy = "create policy p on tasks using (exists (select from sizes where size = team))";
    expect_source(policy, add, "where size = team)");
    let widen = "create or replace view sizes as select size, 1 as team from teams";
    expect_source(policy, widen, "where size = \"tasks\".team)");
    expect_source(
        "create function f(team int) returns int return (select size from teams where id = team)",
        add,
        "where id = $1)",
    );
    expect_source(
        "create function f() returns json
         begin atomic select json_agg(x) from (select * from teams) x; end",
        add,
        "\"teams\".\"state\" from teams",
    );
    // `GROUP BY` prefers a column to an output alias, so the alias becomes a position.
    let grouped = "create view v as select size / 2 as team from teams group by team";
    expect_source(grouped, add, "group by 1");
    expect_source(
        "create policy p on realtime.messages
           using (exists (select from teams where id::text = topic))",
        "alter table teams add column topic text",
        "\"messages\".topic",
    );
}

#[test]
fn a_new_overload_captures_no_call() {
    let overload = "create function is_big(size int) returns boolean immutable return true";
    expect_source("create policy p on tasks using (is_big(id))", overload, "is_big((id)::bigint)");
    let check = "alter table tasks add check (is_big(size => team + 1))";
    expect_source(check, overload, "is_big(size => (team + 1)::bigint)");
    // The rewritten check has the same meaning, so a table with rows can accept it.
    let plan = try_plan(&define(check), overload).unwrap();
    assert_eq!(find_change(&plan, "tasks").requires_empty, None);
    expect_source(
        "create view v as select sqrt(size) from teams",
        "create function sqrt(int) returns int return 0",
        "pg_catalog.sqrt(size)",
    );
}

#[test]
fn a_change_is_refused_if_no_rewrite_keeps_the_meaning() {
    expect_error(
        "create view v as select to_json(t) from teams t",
        "alter table teams add column t int",
        FEATURE_NOT_SUPPORTED,
        "view v",
    );
    expect_error(
        "create policy p on tasks using (code = 'a')",
        "alter table tasks alter code type citext",
        FEATURE_NOT_SUPPORTED,
        "policy \"p\"",
    );
}

#[test]
fn a_check_cannot_read_the_whole_row() {
    let check = "alter table tasks add check (to_json(tasks) is not null)";
    expect_error("", check, FEATURE_NOT_SUPPORTED, "the whole row");
}

#[test]
fn a_pinned_policy_keeps_its_native_filter() {
    let mut stored = define(
        "alter table tasks add foreign key (team) references teams;
         create policy p on tasks for select
           using (exists (select * from teams t where t.id = team and lead = auth.uid()))",
    );
    let plan = apply(&mut stored, "alter table teams add column team int");
    // `$sql` would mean that the policy had fallen back from a JSON filter to the interpreter.
    assert!(!list_policies(&plan, "tasks").contains("$sql"));
    let change = find_change(&plan, "tasks");
    assert_eq!(change.before.as_ref().unwrap().policies, change.after.as_ref().unwrap().policies);
}

/// The columns `length`, `date` and `status` share their names with a function and two types.
#[test]
fn a_dropped_column_takes_only_what_reads_it() {
    let mut stored = define(
        "alter table tasks add check (length(code) < 9 and code::status <> 'done');
         alter table tasks add constraint gone check (length > id);
         create unique index kept on tasks (lower(code)) where code::date > '2020-01-01';
         create index gone_too on tasks using gist (ll_to_earth(length, id))",
    );
    let sources =
        render_after(&mut stored, "alter table tasks drop length, drop date, drop status");
    assert!(sources.contains("tasks_code_check") && sources.contains("index kept"), "{sources}");
    assert!(!sources.contains("gone"), "{sources}");
}

#[test]
fn a_drop_follows_overloads_and_standard_bodies() {
    let chain = "
        create function is_big(size int) returns boolean return size in (select * from sizes);
        create policy chained on tasks using (is_big(team))";
    expect_source(chain, "drop function is_big(bigint)", "chained");
    expect_error(chain, "drop function is_big(int)", DEPENDENT_OBJECTS_STILL_EXIST, "chained");
    expect_error(chain, "drop view sizes", DEPENDENT_OBJECTS_STILL_EXIST, "function is_big");
    let sources = render_after(&mut define(chain), "alter table teams drop size cascade");
    assert!(!sources.contains("chained") && !sources.contains("sizes"), "{sources}");
    assert!(sources.contains("is_big(size bigint)"), "{sources}");
}

#[test]
fn equal_enums_in_two_schemas_are_different_types() {
    expect_source(
        "create schema archive; create type archive.status as enum ('open', 'done');
         alter table teams add constraint kept check (state <> 'done')",
        "drop schema archive cascade",
        "kept",
    );
}

#[test]
fn renames_reach_every_kind_of_use() {
    let rename = "alter table teams rename size to total";
    expect_source(
        "create function f() returns json
         begin atomic select json_agg(x) from (select * from teams) x; end",
        rename,
        "\"teams\".total as size",
    );
    expect_source(
        "alter table teams add edited timestamptz;
         create trigger t before update on teams for each row execute function moddatetime(edited)",
        "alter table teams rename edited to changed",
        "moddatetime(changed)",
    );
    let cast = "create view v as select cast(size as text), id from teams";
    expect_source(cast, rename, "cast(total as text) as size, id");
    expect_source("create function f(t teams) returns int return t.size", rename, "t.total");
    expect_source(
        "create view v as select size from sizes",
        "alter view sizes rename size to total",
        "select total as size from sizes",
    );
    expect_source(
        "create view v as select id from teams where state = any ('{open,done}')",
        "alter type status rename value 'open' to 'in work'",
        "'{\"in work\",done}'",
    );
    expect_source(
        "create function is_big(int) returns boolean return true;
         create view v as select is_big(1), is_big(1::bigint) b",
        "alter function is_big(int) rename to is_any",
        "public.is_any(1) as is_big, is_big(1::bigint) b",
    );
}

/// The aliases are positional: `e` is `tasks.id`, but would become the new fifth column of `teams`.
#[test]
fn a_new_column_cannot_shift_the_aliases_of_a_join() {
    let stored =
        define("create view v as select e from (teams cross join tasks) j (a, b, c, d, e)");
    let failure = try_plan(&stored, "alter table teams add secret int").unwrap_err();
    assert_eq!(failure.error.code, FEATURE_NOT_SUPPORTED);
}

#[test]
fn a_label_is_found_in_a_string_that_spans_lines() {
    expect_source(
        "create view v as select id from teams where state = 'op'\n'en'",
        "alter type status rename value 'open' to 'started'",
        "'started'",
    );
}

#[test]
fn dependencies_follow_changes_that_another_node_has_planned() {
    let mut stored = define("create policy p on tasks using (is_big(id))");
    assert!(try_plan(&stored, "drop function is_big").is_err());

    // The policy keeps its source, but is bound to another overload.
    let cache = std::mem::take(&mut stored.cache);
    apply(
        &mut stored,
        "drop policy p on tasks;
         create function is_big(size int) returns boolean immutable return true;
         create policy p on tasks using (is_big(id))",
    );
    stored.cache = cache;
    try_plan(&stored, "drop function is_big(bigint)").unwrap();
    let failure = try_plan(&stored, "drop function is_big(int)").unwrap_err();
    assert_eq!(failure.error.code, DEPENDENT_OBJECTS_STILL_EXIST);
}

#[test]
fn a_column_of_a_returned_row_captures_no_name() {
    expect_source(
        "create function all_teams() returns setof teams stable language sql
           as 'select * from teams';
         create policy p on tasks using (exists (select from all_teams() where team = 1))",
        "alter table teams add column team int",
        "\"tasks\".team",
    );
}

#[test]
fn a_field_keeps_its_meaning_when_its_table_is_reused() {
    let mut stored = define(
        "create type address as (zip int, city text);
         alter table teams add office address check ((office).zip > 0)",
    );
    apply(&mut stored, "create table unrelated (id int primary key)");
    let sources = render_after(&mut stored, "alter table teams add founded date");
    assert!(sources.contains("(office).zip"), "{sources}");
}
