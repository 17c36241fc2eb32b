//! What is installed for sources in which a mistake would open or misread data.

use aerodb_ddl::{
    AccessOptions, AdoptionPlan, SourceKind, SqlStatement, plan_adoption, read_source,
};
use serde_json::{Value, json};

use super::access::collection;
use crate::postgres::fallback::plan_fallback;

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
fn adopt_with(parts: &[&str], options: &AccessOptions, absent: &[String]) -> AdoptionPlan {
    let statements = parts.iter().flat_map(|part| part.split("\n\n")).zip(1..);
    let statements = statements.map(|(text, line): (&str, u32)| SqlStatement {
        text: text.to_owned(),
        place: format!("schema.sql:{line}"),
    });
    let source = read_source(statements.collect(), SourceKind::Files, options).unwrap();
    let fallback = plan_fallback(&source);
    plan_adoption(&source, &fallback, &fallback.plan, absent).unwrap()
}

fn adopt(parts: &[&str], absent: &[String]) -> AdoptionPlan {
    adopt_with(parts, &AccessOptions::default(), absent)
}

/// A block that may run `change`. It is skipped, because its condition depends on rows.
fn skip(change: &str) -> String {
    format!("do $$ begin if exists (select 1 from docs) then {change}; end if; end $$")
}

fn list_policies<'a>(adoption: &'a AdoptionPlan, name: &str) -> &'a [Value] {
    &collection(&adoption.plan, name).policies
}

/// Whether a trigger refuses every update of `docs`, also by definers and cascades.
fn refuses_updates(adoption: &AdoptionPlan) -> bool {
    let trigger = "update on public.docs for each row execute function aerodb_guards.refuse_write";
    adoption.script.contains(trigger)
}

fn allows_updates(adoption: &AdoptionPlan, name: &str) -> bool {
    list_policies(adoption, name)
        .iter()
        .any(|it| it["operation"] == "all" || it["operation"] == "update")
}

#[test]
fn service_key_keeps_only_its_privileges_in_an_exposed_schema() {
    let statements = [
        "create schema api",
        "create table api.reports (id uuid primary key)",
        "revoke all on table api.reports from service_role",
        "grant select on table api.reports to service_role",
    ];
    let options = AccessOptions { exposed_schemas: vec!["api".to_owned()], ..Default::default() };
    let script = adopt_with(&statements, &options, &[]).script;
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
        let block = skip(change);
        assert!(!adopt(&[DOCS, function, &block], &[]).script.contains("peek"), "{change}");
    }
    let change = "alter routine peek() security invoker";
    let script = adopt(&[function, change], &[]).script;
    assert!(script.contains("security invoker") && !script.contains("definer"), "{script}");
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
    let block = skip(
        "create or replace function is_open(n int) returns boolean language sql as 'select false'",
    );
    let script = adopt(&[DOCS, code, &block], &[]).script;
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
        let block = skip(change);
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
        let block = skip(change);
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
    let triggers = adoption.script.lines().filter(|line| line.starts_with("create trigger"));
    let triggers: Vec<_> = triggers.collect();
    assert!(matches!(triggers[..], [only] if only.contains("on public.papers")), "{triggers:?}");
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
    assert!(!refuses_updates(&adopt(&[DOCS, GUARD, code], &[])));
    assert!(refuses_updates(&adopt(&[DOCS, GUARD, code, &skip("drop trigger keep on docs")], &[])));
}

#[test]
fn definers_cannot_update_a_key_past_a_missing_guard() {
    let code = "create table ranks (id uuid primary key, name text unique)

alter table docs add foreign key (role) references ranks (name) on update cascade

create function relabel() returns void language sql security definer as $$
update ranks set name = upper(name) $$";
    assert!(!refuses_updates(&adopt(&[DOCS, GUARD, code], &[])));
    assert!(refuses_updates(&adopt(&[DOCS, GUARD, code, &skip("drop trigger keep on docs")], &[])));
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
    assert_eq!(adoption.sequence_starts, "alter sequence public.tickets start with 71;\n");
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
    for subject in ["rule log", "trigger screen", "function one"] {
        assert!(
            notes.iter().any(|note| note.subject.to_string().starts_with(subject)),
            "{subject}: {notes:?}"
        );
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
fn comments_on_migrated_objects_are_kept() {
    let statements = [
        DOCS,
        GUARD,
        BANS,
        "comment on column docs.role is 'kept'",
        "comment on function keep() is 'kept'",
        "comment on policy everything on docs is 'kept'",
        "comment on function native_code() is 'omitted'",
        "comment on table bans is 'omitted'",
        "comment on table auth.users is 'omitted'",
    ];
    let script = adopt(&statements, &["bans".to_owned()]).script;
    assert_eq!(script.matches("'kept'").count(), 3, "{script}");
    assert!(!script.contains("'omitted'"), "{script}");
}

#[test]
fn the_publication_and_memberships_are_kept() {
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
    assert!(script.contains("alter role aloof noinherit"), "{script}");
}

#[test]
fn skipped_code_closes_the_tables_that_it_may_restrict() {
    let other = DOCS.replace("docs", "notes");
    for (change, spares_others) in [
        ("drop policy everything on docs", true),
        ("alter policy everything on docs using (false)", true),
        ("create policy no on docs as restrictive using (false)", true),
        ("revoke all on docs from authenticated", true),
        ("alter table docs set schema private", true),
        ("execute 'drop policy everything on ' || current_user", false),
        ("execute format('alter table %I enable row level security', current_user)", false),
        ("alter default privileges revoke all on tables from authenticated", false),
    ] {
        let adoption = adopt(&[DOCS, &other, &skip(change)], &[]);
        assert!(list_policies(&adoption, "docs").is_empty(), "{change}");
        assert_eq!(allows_updates(&adoption, "notes"), spares_others, "{change}");
    }
}

#[test]
fn a_skipped_revocation_outlasts_the_replacement_of_its_function() {
    let statements = [
        "create function peek() returns int language c as 'peek'",
        "revoke all on function peek() from public, anon",
        "create or replace function peek() returns int language sql as 'select 1'",
    ];
    let script = adopt(&statements, &[]).script;
    let grant = "grant execute on function peek() to authenticated, service_role";
    assert!(script.contains(grant), "{script}");
}

#[test]
fn what_a_later_statement_drops_or_replaces_closes_nothing() {
    let history = "create function keep() returns trigger language c as 'keep'

create trigger keep before update on docs for each row execute function keep()

create policy gate on docs as restrictive using (is ??? this)

alter table docs rename to papers

drop trigger keep on papers

drop policy gate on papers

drop function keep()";
    let adoption = adopt(&[DOCS, history], &[]);
    assert!(adoption.plan.notes.is_empty(), "{:?}", adoption.plan.notes);
    let papers = collection(&adoption.plan, "papers");
    assert!(papers.notes.is_empty() && papers.policies.len() == 1, "{papers:?}");
    assert!(!adoption.script.contains("drop "), "{}", adoption.script);
}

#[test]
fn an_unsupported_clause_leaves_the_rest_of_its_table() {
    let table = "create table docs (id uuid primary key, path no_such_type not null,
  owner uuid check (owner in (select auth.uid())), title text default no_such_function())

alter table docs enable row level security

create policy everything on docs to authenticated using (true)";
    let adoption = adopt(&[table], &[]);
    assert!(adoption.script.contains("path text not null"), "{}", adoption.script);
    assert!(refuses_updates(&adoption) && !allows_updates(&adoption, "docs"));
    let notes = &collection(&adoption.plan, "docs").notes;
    for subject in ["column path", "check docs_owner_check", "column title"] {
        assert!(
            notes.iter().any(|note| note.subject.to_string() == subject),
            "{subject}: {notes:?}"
        );
    }
}

#[test]
fn tables_without_row_security_are_opened_only_by_their_own_grants() {
    let table = "create table docs (id uuid primary key)";
    assert!(list_policies(&adopt(&[table], &[]), "docs").is_empty());
    let adoption = adopt(&[table, "grant select on docs to anon"], &[]);
    let [only] = list_policies(&adoption, "docs") else { panic!("{}", adoption.script) };
    assert_eq!(only["name"], "granted select to anon");
}

#[test]
fn privileges_that_are_revoked_on_files_stay_revoked() {
    let policy = "create policy files on storage.objects using (bucket_id = 'photos')";
    let adoption = adopt(&[policy, "revoke delete on storage.objects from anon"], &[]);
    let denial = "on storage.objects as restrictive for delete to anon\n  using (false)";
    assert!(adoption.script.contains(denial), "{}", adoption.script);
}

/// The plan of a table `cards` whose only policy has this condition.
fn adopt_cards(condition: &str) -> AdoptionPlan {
    let policy =
        format!("create policy p on cards for select to authenticated using ({condition})");
    let statements = [
        "create type grade as enum ('lead', 'guest')",
        "create table cards (id text primary key, holder uuid)",
        "alter table cards enable row level security",
        "create function is_lead(r grade) returns boolean language sql as $$ select r = 'lead' $$",
        "create function is_lead(r text) returns boolean language sql as 'select false'",
        "create function native_code() returns boolean language c as 'native_code'",
        &policy,
    ];
    adopt(&statements, &[])
}

#[test]
fn a_policy_keeps_its_filter_and_inlines_an_overloaded_helper() {
    let adoption = adopt_cards("holder = auth.uid() and is_lead('lead'::grade)");
    let using = json!({ "holder": "$auth.uid" });
    assert_eq!(list_policies(&adoption, "cards")[0]["using"], using);
    let notes = &adoption.plan.collections[0].notes;
    assert!(notes.iter().all(|note| !note.subject.to_string().starts_with("polic")), "{notes:?}");
}

#[test]
fn a_policy_that_calls_a_missing_function_is_reported() {
    let adoption = adopt_cards("native_code()");
    assert!(list_policies(&adoption, "cards").is_empty(), "{}", adoption.script);
    let notes = &adoption.plan.collections[0].notes;
    assert!(notes.iter().any(|it| it.text.contains("it uses function native_code")), "{notes:?}");
}
