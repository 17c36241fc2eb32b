//! Default privileges must not reach the objects that generated SQL creates.

use std::collections::BTreeSet;

use aerodb_engine::view::InitialGrants;
use aerodb_sql::FullName;

use super::exports::diff_change;
use super::*;
use crate::model::{AnnotationKind, ObjectName};
use crate::planning::load::load_stored;
use crate::planning::{apply_plan, run_guarded};

const SCHEMA: &str = r#"create role "Editor";
    create table earlier (id serial primary key);
    create view earlier_ids as select id from earlier;
    create function one() returns int language sql as 'select 1';
    alter default privileges grant select on tables to "Editor", dashboard_user;
    alter default privileges grant usage on sequences to "Editor";
    alter default privileges grant execute on functions to "Editor";
    alter default privileges in schema public revoke all on sequences from service_role;
    create table later (id serial primary key);
    revoke select on later from service_role;
    grant select (id) on later to service_role"#;

#[test]
fn project_files_keep_the_privileges_of_older_objects() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, SCHEMA);
    let content = stored_records::render_files(&stored);
    assert!(content.contains(r#"grant select on table public.later to "Editor""#), "{content}");
    let empty = StoredCatalog::default();
    let plan = plan_files(&empty, &[SqlFile { name: "_sql", content: &content }]).unwrap();
    let pushed = apply_plan(&empty, &plan);
    assert_eq!(stored_records::render_files(&pushed), content);
}

#[test]
fn a_diff_creates_a_table_without_the_default_privileges() {
    diff_change(SCHEMA, r#"create table closed (id int); revoke all on closed from "Editor""#);
    diff_change(SCHEMA, r#"alter default privileges revoke all on tables from "Editor""#);
}

#[test]
fn a_temporary_table_is_closed_to_custom_roles() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, SCHEMA);
    let script = "create temporary table scratch (id int)";
    let expanded =
        crate::commands::table_copies::expand_table(script, &mut BTreeSet::new()).unwrap();
    apply(&mut stored, &expanded);
    let model = run_guarded(|| load_stored(&stored)).unwrap();
    assert!(
        model.tables().expect(&FullName::new("public", "scratch")).grants.iter().next().is_none()
    );
}

#[test]
fn project_files_store_privileges_on_types_and_the_database() {
    let content = "alter default privileges grant usage on types to anon;
        create type grade as enum ('a');
        grant create on database postgres to anon";
    let empty = StoredCatalog::default();
    let plan = plan_files(&empty, &[SqlFile { name: "_sql", content }]).unwrap();
    let pushed = apply_plan(&empty, &plan);
    let model = run_guarded(|| load_stored(&pushed)).unwrap();
    let grade = ObjectName::Type(FullName::new("public", "grade"));
    for (object, kind, expected) in [
        (grade, AnnotationKind::TypePrivileges, "usage anon"),
        (ObjectName::of_database(), AnnotationKind::DatabasePrivileges, "create anon"),
    ] {
        let entries = model.objects.list_values(&object, kind);
        assert!(entries.iter().any(|entry| entry == expected), "{entries:?}");
    }
}

#[test]
fn a_grant_on_files_that_includes_an_internal_role_loads_again() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "grant all on storage.objects to authenticated, supabase_storage_admin");
    stored_records::check_round_trip(&stored);
}

#[test]
fn files_and_diffs_keep_the_schema_public_revoked_from_service_role() {
    let revoke = "revoke usage on schema public from service_role";
    diff_change(SCHEMA, revoke);

    let mut stored = StoredCatalog::default();
    apply(&mut stored, SCHEMA);
    apply(&mut stored, revoke);
    let content = stored_records::render_files(&stored);
    let empty = StoredCatalog::default();
    let plan = plan_files(&empty, &[SqlFile { name: "_sql", content: &content }]).unwrap();
    assert!(apply_plan(&empty, &plan).definitions.source.contains(revoke));
}

#[test]
fn a_moved_table_is_closed_to_the_custom_roles_of_its_target() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, SCHEMA);
    let before = run_guarded(|| load_stored(&stored)).unwrap();
    let moved = "create table moved (id int); revoke all on moved from anon, authenticated;";
    let script = crate::suspend_custom_defaults(&stored, moved).unwrap();
    apply(&mut stored, &script);
    let after = run_guarded(|| load_stored(&stored)).unwrap();
    assert!(
        after.tables().expect(&FullName::new("public", "moved")).grants.iter().next().is_none()
    );
    assert_eq!(after.grants, before.grants);
}

#[test]
fn records_and_diffs_keep_privileges_on_languages() {
    let change =
        r#"revoke all on language sql from public; grant usage on language sql to "Editor""#;
    assert_eq!(diff_change(SCHEMA, change).script.matches("on language sql").count(), 2);

    let mut stored = StoredCatalog::default();
    apply(&mut stored, SCHEMA);
    apply(&mut stored, change);
    let model = run_guarded(|| load_stored(&stored)).unwrap();
    assert_eq!(model.grants.list_language_users("sql"), ["Editor"]);
    assert_eq!(model.grants.list_language_users("plpgsql"), ["public"]);
}

#[test]
fn inert_privileges_are_recorded_but_never_in_force() {
    let change = r#"alter default privileges grant trigger on tables to "Editor";
        create table closed (id int);
        revoke all on closed from anon, authenticated, dashboard_user;
        grant all on closed, earlier_ids to anon;
        grant references (id) on closed to authenticated;
        revoke select, insert, update, delete on closed from anon, "Editor""#;
    let mut stored = StoredCatalog::default();
    apply(&mut stored, SCHEMA);
    apply(&mut stored, change);
    let model = run_guarded(|| load_stored(&stored)).unwrap();
    let grants = &model.tables().expect(&FullName::new("public", "closed")).grants;
    assert_eq!(grants.iter_recorded().count(), 6);
    assert_eq!(grants.iter().next(), None);
    assert!(!diff_change(SCHEMA, change).script.contains("truncate"));
}

/// Pushes `content`, and returns what `anon` can then do with the table `notes`.
fn push_notes(stored: &mut StoredCatalog, content: &str) -> Vec<&'static str> {
    let plan = plan_files(stored, &[SqlFile { name: "notes", content }]).unwrap();
    *stored = apply_plan(stored, &plan);
    let model = run_guarded(|| load_stored(stored)).unwrap();
    let grants = model.tables().expect(&FullName::new("public", "notes")).grants.iter();
    grants.filter(|grant| grant.role == "anon").map(|grant| grant.privilege).collect()
}

#[test]
fn a_file_opens_a_new_table_only_as_far_as_it_grants() {
    let table = "create table notes (id int primary key);";
    let initial_grants = InitialGrants::OfProject;
    let mut stored = StoredCatalog { initial_grants, ..StoredCatalog::default() };
    assert!(push_notes(&mut stored, table).is_empty());
    let open =
        format!("{table} grant select, insert, update, delete on notes to anon, authenticated");
    for _ in 0..2 {
        assert_eq!(push_notes(&mut stored, &open).len(), 4);
    }
    assert!(push_notes(&mut stored, table).is_empty());
}

#[test]
fn existing_objects_keep_the_grants_that_their_file_omits() {
    let content = "create table notes (id serial primary key);
        revoke delete on notes from anon;
        create view ids as select id from notes;
        create function one() returns int language sql as 'select 1';";
    let mut stored = StoredCatalog::default();
    push_notes(&mut stored, content);
    let released = stored_records::render_files(&stored);

    stored.initial_grants = InitialGrants::OfProject;
    push_notes(&mut stored, content);
    assert_eq!(stored_records::render_files(&stored), released);
    let closed = format!("{content} revoke all on notes from anon");
    assert!(push_notes(&mut stored, &closed).is_empty());
}

/// A table as release 0.4.0 pulled it with `aerodb.postgres_rules` off.
const OLDER_TABLE: &str = "create sequence public.notes_id_seq;
create table public.notes (
  id integer not null default nextval('public.notes_id_seq'),
  constraint notes_pkey primary key (id)
);
alter sequence public.notes_id_seq owned by public.notes.id;
revoke all on table public.notes from public, anon, authenticated;
grant select, insert on table public.notes to authenticated;
alter table public.notes enable row level security;
create policy edit on public.notes for all to editor
  using (true);
";

fn create_project_catalog() -> StoredCatalog {
    StoredCatalog { initial_grants: InitialGrants::OfProject, ..StoredCatalog::default() }
}

fn push_sequences(stored: &mut StoredCatalog, content: &str) -> Vec<String> {
    let plan = plan_files(stored, &[SqlFile { name: "notes", content }]).unwrap();
    list_open_sequences(stored, plan)
}

fn push_older(stored: &mut StoredCatalog, content: &str) -> Vec<String> {
    let plan = crate::plan_older_files(stored, &[SqlFile { name: "notes", content }]).unwrap();
    list_open_sequences(stored, plan)
}

/// Applies `plan`, and returns the sequences on which `anon` then has a privilege.
fn list_open_sequences(stored: &mut StoredCatalog, plan: crate::DefinitionPlan) -> Vec<String> {
    *stored = apply_plan(stored, &plan);
    let model = run_guarded(|| load_stored(stored)).unwrap();
    let sequences = model.sequences().iter();
    let open = sequences.filter(|(_, it)| it.grants.list_roles().any(|role| role == "anon"));
    open.map(|(key, _)| key.name.clone()).collect()
}

#[test]
fn a_sequence_in_a_file_starts_closed_unless_an_older_release_has_pulled_it() {
    let written = "create table tags (id serial primary key); create sequence public.tickets;";
    assert!(push_sequences(&mut create_project_catalog(), written).is_empty());

    let rules = "alter database postgres set aerodb.postgres_rules = on;";
    let older = format!("{OLDER_TABLE}{rules} create table tags (id serial primary key);");
    let mut stored = create_project_catalog();
    assert_eq!(push_older(&mut stored, &older), ["notes_id_seq"]);

    let pulled = stored_records::render_files(&stored);
    let edited = format!("{pulled} create sequence public.tickets;");
    assert_eq!(push_sequences(&mut create_project_catalog(), &edited), ["notes_id_seq"]);
}

#[test]
fn older_files_convert_on_a_new_cluster() {
    let channels = "create policy dormant on realtime.messages for select using (true);";
    let content = &format!("{OLDER_TABLE}{channels}");
    let mut stored = create_project_catalog();
    assert_eq!(push_older(&mut stored, content), ["notes_id_seq"]);
    let converted = stored_records::render_files(&stored);
    for statement in [
        "alter publication supabase_realtime add table public.notes",
        "grant editor to authenticator",
        "create policy dormant on realtime.dormant_messages",
    ] {
        assert!(converted.contains(statement), "{statement} in {converted}");
    }
    push_older(&mut stored, content);
    assert_eq!(stored_records::render_files(&stored), converted);

    let mut current = create_project_catalog();
    push_sequences(&mut current, content);
    assert!(!stored_records::render_files(&current).contains("alter publication"));
    let refused =
        crate::plan_older_files(&current, &[SqlFile { name: "notes", content }]).unwrap_err();
    assert_eq!(refused.error.code, "0A000");
}
