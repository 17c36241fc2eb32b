//! Tests the SQL that is generated from catalogs: a diff migrates one schema to another, and a dump
//! recreates a schema in PostgreSQL.

use super::*;
use crate::export::{SchemaDiff, describe_remainder, diff_catalogs, plan_dump};
use crate::planning::StoredCatalog;

/// The catalogs before and after `change`.
fn build_catalogs(base: &str, change: &str) -> (StoredCatalog, StoredCatalog) {
    let mut old = StoredCatalog::default();
    apply(&mut old, base);
    let mut new = old.clone();
    apply(&mut new, change);
    (old, new)
}

/// Returns the diff for `change`, after asserting that its script has the same effect as `change`.
pub(super) fn diff_change(base: &str, change: &str) -> SchemaDiff {
    let (mut old, new) = build_catalogs(base, change);
    let diff = diff_catalogs(&old, &new).unwrap();
    apply(&mut old, &diff.script);
    let remainder = describe_remainder(&old, &new).unwrap();
    assert!(remainder.is_empty(), "{remainder:?} after {}", diff.script);
    diff
}

#[test]
fn a_diff_never_truncates_and_warns_about_conversions() {
    let base = "create domain short as varchar(3);
        create table plans (id int primary key, price numeric(8, 2), code varchar(9))";
    // Each case has a change, the end of its script and the number of warnings. A shorter string
    // type gets no `USING` cast, because an explicit cast would truncate silently.
    for (change, ending, warnings) in [
        ("code type text", "type text;\n", 0),
        ("code type varchar(3)", "type character varying(3);\n", 1),
        ("code type short", "type public.short;\n", 1),
        ("price type int using price * 100", "using price::integer;\n", 1),
    ] {
        let diff = diff_change(base, &format!("alter table plans alter {change}"));
        assert!(diff.script.ends_with(ending), "{diff:?}");
        assert_eq!(diff.warnings.len(), warnings, "{diff:?}");
    }
}

#[test]
fn a_diff_renames_an_enum() {
    let base = "create type mood as enum ('calm', 'busy');
        create table days (id int primary key, mood mood default 'calm')";
    let diff = diff_change(base, "alter type mood rename to day_mood");
    assert_eq!(diff.script, "alter type public.mood rename to day_mood;\n");
}

#[test]
fn what_a_diff_cannot_express_is_reported() {
    let base =
        "create table tickets (id uuid primary key, number bigint generated always as identity)";
    for (change, expected) in [
        ("alter publication supabase_realtime set (publish = 'insert')", "publish = 'insert'"),
        ("alter sequence tickets_number_seq increment by 10", "increment by 10"),
        ("alter table tickets set (aerodb.client_history = on)", "client_history"),
        ("alter role anon set statement_timeout = '2s'", "statement_timeout"),
        ("alter default privileges in schema public revoke all on tables from anon", "from anon"),
    ] {
        let (old, new) = build_catalogs(base, change);
        let warnings = describe_remainder(&old, &new).unwrap().concat();
        assert!(warnings.contains(expected), "{change}: {warnings}");
    }
}

#[test]
fn a_diff_ignores_line_endings() {
    let base = "create or replace function one() returns int language sql as $$\nselect 1\n$$";
    let (old, new) = build_catalogs(base, &base.replace('\n', "\r\n"));
    assert_eq!(diff_catalogs(&old, &new).unwrap().script, "");
}

#[test]
fn dumped_queues_lock_the_messages_that_they_take() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create extension pgmq");
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    assert_eq!(script.matches("for update skip locked").count(), 2, "{script}");
}

#[test]
fn a_dump_has_stand_ins_only_for_the_extensions_in_use() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create view secret_names as select name from vault.decrypted_secrets");
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    assert!(script.contains("create view vault.decrypted_secrets"), "{script}");
    assert!(!script.contains("cron.job"), "{script}");
}

#[test]
fn a_diff_recreates_exactly_the_dependent_objects() {
    let base = "create table notes (id int primary key, length int, body text,
          constraint short check (length(body) < 9));
        create view live with (security_invoker) as select id from notes;
        create function hide() returns trigger language plpgsql as $$ begin return old; end $$;
        create trigger hide instead of delete on live for each row execute function hide()";
    let diff = diff_change(base, "alter table notes drop column length");
    assert_eq!(diff.script, "alter table public.notes drop column length;\n");
    let view = "create or replace view live with (security_invoker) as select id, body from notes";
    let diff = diff_change(base, view);
    assert!(diff.script.contains("instead of delete"), "{diff:?}");
}

#[test]
fn a_dump_orders_overloads_by_their_calls() {
    let mut stored = StoredCatalog::default();
    let functions = "create function weigh(b text) returns int language sql return length(b);
        create function weigh(a int) returns int language sql return weigh(a::text)";
    apply(&mut stored, functions);
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    assert!(script.find("(b text)").unwrap() < script.find("(a int)").unwrap(), "{script}");
}

#[test]
fn a_dump_creates_the_extensions_whose_objects_are_used() {
    let mut stored = StoredCatalog::default();
    // `unaccent` is only a column name here, and `cron.job` only a string.
    let script = "create table words (id int primary key, word citext, unaccent text);
        create function near(extensions.vector) returns text language sql as $$select 'cron.job'$$";
    apply(&mut stored, script);
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    assert!(script.contains("citext schema public") && script.contains("vector schema extensions"));
    assert!(!script.contains("extension unaccent") && !script.contains("extension pg_cron"));
}

#[test]
fn a_dump_infers_hashids_and_pgjwt_from_calls() {
    let mut stored = StoredCatalog::default();
    // `id_encode` belongs to `pg_hashids`. `sign` is built in for a number, but belongs to `pgjwt`
    // with two arguments.
    apply(&mut stored, "create view codes as select id_encode(1) as code, sign(1.5) as direction");
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    assert!(script.contains("extension pg_hashids") && !script.contains("pgjwt"), "{script}");
    apply(&mut stored, "create view tokens as select extensions.sign('[]', 'key') as token");
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    assert!(script.contains("pgjwt schema extensions"), "{script}");
}

#[test]
fn a_dump_keeps_the_collations_of_columns() {
    let columns = [r#"code text collate "C""#, r#"tag name collate "default""#];
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &format!("create table codes (id int primary key, {})", columns.join(", ")));
    let script = plan_dump(&stored, &[]).unwrap().before_rows;
    for column in columns {
        assert!(script.contains(column), "{script}");
    }
}

#[test]
fn the_foreign_key_of_a_partition_is_exported() {
    let (old, new) = build_catalogs(
        "create table payers (id int primary key);
         create table fees (day int, payer int) partition by range (day);
         create table early_fees partition of fees for values from (1) to (10)",
        "alter table early_fees add constraint early_payer foreign key (payer) references payers",
    );
    let dump = plan_dump(&new, &[]).unwrap();
    assert!(dump.after_rows.contains("early_payer"), "{}", dump.after_rows);
    let script = diff_catalogs(&old, &new).unwrap().script;
    assert!(script.contains("early_payer"), "{script}");
}

#[test]
fn a_dump_gives_the_grants_of_connections_to_the_roles_that_had_them() {
    let initial_grants = aerodb_engine::view::InitialGrants::Declared;
    let mut stored = StoredCatalog { initial_grants, ..StoredCatalog::default() };
    apply(
        &mut stored,
        "create role reporter; create role editor; grant editor to authenticator;
         create table notes (id int primary key); grant select on notes to public;
         create function one() returns int language sql as 'select 1'",
    );
    let plan = plan_dump(&stored, &[]).unwrap();
    let dump = plan.before_rows + &plan.after_rows;
    assert!(!dump.contains("aerodb_backend"), "{dump}");
    for statement in [
        "grant select on table public.notes to reporter, supabase_auth_admin;",
        "grant execute on function public.one() to reporter, service_role, supabase_auth_admin;",
    ] {
        assert!(dump.contains(statement), "{statement} in {dump}");
    }
}
