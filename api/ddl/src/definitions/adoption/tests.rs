//! What is installed for sources in which a mistake would open or misread data.

use super::{AdoptionPlan, find_collection, plan_adoption};
use crate::{SqlStatement, plan_project, read_schema};

/// A table that signed-in users can read and write.
const DOCS: &str = "create table docs (id uuid primary key, owner uuid, role text)

alter table docs enable row level security

create policy everything on docs to authenticated using (true)";
/// A trigger that rejects updates of `docs`.
const GUARD: &str = "create function keep() returns trigger language plpgsql as $$
begin raise exception 'no'; end $$

create trigger keep before update on docs for each row execute function keep()";
/// A table whose read policy is not migrated.
const BANS: &str = "create table bans (id uuid primary key)

alter table bans enable row level security

create function native_code() returns boolean language c as 'native_code'

create policy sample on bans for select using (native_code())";

/// Plans statements that empty lines separate.
fn adopt(parts: &[&str], absent: &[String]) -> AdoptionPlan {
    let statements = parts.iter().flat_map(|part| part.split("\n\n")).zip(1..);
    let statements = statements.map(|(text, line): (&str, u32)| SqlStatement {
        text: text.to_owned(),
        place: format!("schema.sql:{line}"),
    });
    let statements: Vec<_> = statements.collect();
    let schema = read_schema(&statements);
    plan_adoption(&statements, &schema, &plan_project(&schema, String::new()), absent).unwrap()
}

fn allows_updates(adoption: &AdoptionPlan, name: &str) -> bool {
    let policies = &find_collection(&adoption.plan, name).unwrap().policies;
    policies.iter().any(|it| it["operation"] == "all" || it["operation"] == "update")
}

#[test]
fn service_key_keeps_only_its_privileges_in_an_exposed_schema() {
    let statements = [
        "create schema api",
        "create table api.reports (id uuid primary key)",
        "revoke all on table api.reports from service_role",
        "grant select on table api.reports to service_role",
    ];
    let statements =
        statements.map(|text| SqlStatement { text: text.to_owned(), place: String::new() });
    let mut schema = read_schema(&statements);
    schema.exposed_schemas.extend(["api".to_owned()]);
    let plan = plan_project(&schema, String::new());
    let script = plan_adoption(&statements, &schema, &plan, &[]).unwrap().script;
    let grants: Vec<_> = script.lines().filter(|line| line.ends_with("to service_role")).collect();
    let on_tables: Vec<_> = grants.iter().filter(|line| line.contains(" on table ")).collect();
    assert!(matches!(on_tables[..], [only] if only.starts_with("grant select on")), "{script}");
}

#[test]
fn functions_that_skipped_code_may_change_are_left_out() {
    let function = "create function peek() returns int language sql security definer as 'select 1'";
    assert!(adopt(&[function], &[]).script.contains("peek"));
    for change in [
        "drop function if exists public.peek()",
        "alter function peek() security invoker",
        "execute format('alter function %s set search_path = public', name)",
        "create or replace function peek() returns int language sql as 'select 1'",
    ] {
        let block = format!("do $$ begin if true then {change}; end if; end $$");
        assert!(!adopt(&[function, &block], &[]).script.contains("peek"), "{change}");
    }
    let change = "alter routine peek() security invoker";
    let script = adopt(&[function, change], &[]).script;
    assert!(!script.contains("peek") || script.contains(change), "{script}");
}

#[test]
fn views_and_predicates_need_the_overload_that_skipped_code_may_change() {
    let code = "create function is_open(n int) returns boolean language plpgsql as $$
begin return true; end $$

create function is_open(n bigint) returns boolean language plpgsql as $$ begin return true; end $$

create view listed as select id from docs where is_open(1)

create policy gate on docs as restrictive for update to authenticated using (is_open(1))";
    let script = adopt(&[DOCS, code], &[]).script;
    assert!(script.contains("create view") && script.contains("gate"), "{script}");
    let block = "do $$ begin if true then
        create or replace function is_open(n int) returns boolean language sql as 'select false';
        end if; end $$";
    let script = adopt(&[DOCS, code, block], &[]).script;
    assert!(!script.contains("is_open(1)"), "{script}");
}

#[test]
fn guards_that_skipped_code_may_switch_keep_writes_closed() {
    assert!(allows_updates(&adopt(&[DOCS, GUARD], &[]), "docs"));
    for (before, change) in [
        ("alter table docs disable trigger keep", "alter table docs enable trigger all"),
        ("", "alter table docs disable trigger keep"),
        ("", "drop trigger if exists keep on public.docs"),
    ] {
        let block = format!("do $$ begin if true then {change}; end if; end $$");
        let adoption = adopt(&[DOCS, GUARD, before, &block], &[]);
        assert!(!adoption.script.contains("create trigger"), "{change}");
        assert!(!allows_updates(&adoption, "docs"), "{change}");
    }
}

#[test]
fn rules_that_skipped_code_may_switch_keep_writes_closed() {
    let rule = "create rule keep as on update to docs do instead nothing";
    for (before, change) in [
        ("alter table docs disable rule keep", "alter table docs enable rule keep"),
        ("", "alter table docs disable rule keep"),
        ("", "drop rule if exists keep on public.docs"),
    ] {
        let block = format!("do $$ begin if true then {change}; end if; end $$");
        let adoption = adopt(&[DOCS, rule, before, &block], &[]);
        assert!(!adoption.script.contains("do_nothing()"), "{change}");
        assert!(adoption.script.contains("refuse_write()"), "{change}");
        assert!(!allows_updates(&adoption, "docs"), "{change}");
    }
}

#[test]
fn a_guard_is_not_installed_on_the_successor_of_its_table() {
    let renaming = "alter table docs rename to papers\n\ncreate table docs (id uuid primary key)";
    let adoption = adopt(&[DOCS, GUARD, renaming], &[]);
    assert!(!adoption.script.contains("create trigger"));
    assert!(!allows_updates(&adoption, "papers"));
}

#[test]
fn code_that_would_miss_hidden_rows_is_left_out() {
    let code = "create function is_allowed() returns boolean language sql as $$
        select not exists (select 1 from bans where id = auth.uid()) $$

alter table docs add constraint allowed check (is_allowed())

create view listed as select id from docs where is_allowed()

create function private.pay() returns int language sql security definer as 'select 1'

create function claim() returns int language sql as 'select private.pay() where is_allowed()'";
    let adoption = adopt(&[DOCS, BANS, code], &[]);
    assert!(!adoption.script.contains("check (is_allowed())"), "{}", adoption.script);
    assert!(!adoption.script.contains("create view"), "{}", adoption.script);
    assert!(!adoption.script.contains("claim"), "{}", adoption.script);
    assert!(!allows_updates(&adoption, "docs"));
}

#[test]
fn definers_cannot_cascade_past_a_missing_guard() {
    let code = "create table teams (id uuid primary key)

create table desks (id uuid primary key, team uuid references teams on delete cascade)

alter table docs add foreign key (owner) references desks on delete set null

create function purge() returns void language sql security definer as 'delete from teams'";
    assert!(adopt(&[DOCS, GUARD, code], &[]).script.contains("purge"));
    let skipped = "do $$ begin if true then drop trigger keep on docs; end if; end $$";
    assert!(!adopt(&[DOCS, GUARD, code, skipped], &[]).script.contains("purge"));
}

#[test]
fn definers_cannot_update_a_key_past_a_missing_guard() {
    let code = "create table ranks (id uuid primary key, name text unique)

alter table docs add foreign key (role) references ranks (name) on update cascade

create function relabel() returns void language sql security definer as $$
update ranks set name = upper(name) $$";
    assert!(adopt(&[DOCS, GUARD, code], &[]).script.contains("relabel"));
    let skipped = "do $$ begin if true then drop trigger keep on docs; end if; end $$";
    assert!(!adopt(&[DOCS, GUARD, code, skipped], &[]).script.contains("relabel"));
}

#[test]
fn a_table_stays_native_if_sql_would_misread_its_references() {
    let tables = "create table teams (id bigint primary key)

create table desks (id uuid primary key, team bigint references teams)";
    assert_eq!(adopt(&[tables], &[]).collections, ["teams", "desks"]);
    assert!(adopt(&[tables], &["teams".to_owned()]).collections.is_empty());
}

#[test]
fn sequences_start_after_their_values() {
    let adoption = adopt(&["create sequence tickets", "select setval('tickets', 70)"], &[]);
    assert_eq!(adoption.sequence_starts, "alter sequence \"public\".\"tickets\" start with 71;\n");
    assert!(adoption.sequence_updates[0].ends_with("start with 1"));
}

#[test]
fn private_functions_keep_their_grants_without_schema_usage() {
    let function = "create function private.one() returns int language sql as 'select 1'";
    let script = adopt(&[function], &[]).script;
    assert!(script.contains("grant execute on function private.one() to public"), "{script}");
    assert!(!script.contains("grant usage"), "{script}");
}

#[test]
fn logic_that_does_not_run_is_reported() {
    let code = "create rule log as on update to docs do also notify docs

create trigger screen before insert on auth.users for each row execute function auth.screen()

alter role authenticator set pgrst.db_schemas = 'public, api'

create function api.one() returns int language sql as 'select 1'";
    let notes = adopt(&[DOCS, code], &[]).plan.notes;
    for subject in ["create rule log", "trigger screen", "function one"] {
        assert!(notes.iter().any(|note| note.subject.starts_with(subject)), "{subject}: {notes:?}");
    }
}

#[test]
fn only_unconditional_rules_that_do_nothing_are_installed() {
    let rule = "create rule keep as on update to docs do instead nothing";
    let adoption = adopt(&[DOCS, rule], &[]);
    assert!(adoption.script.contains("do_nothing()"), "{}", adoption.script);
    let both = adopt(&[DOCS, GUARD, rule], &[]).script;
    assert!(both.contains("do_nothing()") && both.contains("create trigger keep"), "{both}");
    let adoption = adopt(&[DOCS, &rule.replace(" do ", " where old.role = 'a' do ")], &[]);
    assert!(!adoption.script.contains("do_nothing()") && !allows_updates(&adoption, "docs"));
}

#[test]
fn rebuilt_definitions_keep_the_publication_and_memberships() {
    let statements = [
        DOCS,
        "do $$ begin if true then alter publication supabase_realtime add table docs; end if; end $$",
        "alter table docs replica identity full",
        "create role aloof noinherit",
        "grant authenticated to clerk, aloof",
        "revoke anon from authenticator",
    ];
    let script = adopt(&statements, &[]).script.replace('"', "");
    for kept in ["add table public.docs", "identity full", "to clerk", "anon from authenticator"] {
        assert!(script.contains(kept), "{kept}: {script}");
    }
    assert!(!script.contains("to aloof"), "{script}");
}
