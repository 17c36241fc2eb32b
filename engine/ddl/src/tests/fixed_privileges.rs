//! Warnings about changes of access that have no effect.

use super::{apply, try_plan};
use crate::planning::StoredCatalog;

fn create_catalog_with_role() -> StoredCatalog {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create role editor");
    stored
}

fn join_warnings(stored: &StoredCatalog, script: &str) -> String {
    let notices = try_plan(stored, script).unwrap().notices;
    let warnings = notices.iter().filter(|notice| notice.level == "warning");
    warnings.map(|notice| notice.message.as_str()).collect::<Vec<_>>().join("\n")
}

#[test]
fn ignored_changes_of_access_get_a_warning() {
    let stored = create_catalog_with_role();
    for (script, expected) in [
        ("grant select on all tables in schema auth to authenticated", "objects in auth"),
        ("grant select (id) on auth.users to editor", "no privileges on auth.users"),
        ("grant select on vault.secrets to supabase_auth_admin", "on vault.secrets"),
        ("grant usage on schema cron to authenticated", "the schema cron"),
        ("grant execute on all functions in schema vault to anon", "objects in vault"),
        ("grant execute on function vault.create_secret to anon", "vault.create_secret"),
        ("grant select on all tables in schema realtime to editor", "private channels"),
        ("alter default privileges in schema extensions grant all on tables to anon", "no effect"),
        ("create policy p on auth.users using (true)", "open nothing"),
        ("create policy p on storage.buckets for delete using (true)", "open nothing"),
    ] {
        let warnings = join_warnings(&stored, script);
        assert!(warnings.contains(expected), "{script}: {warnings}");
    }
}

#[test]
fn an_ignored_revocation_fails_except_in_a_dump() {
    let stored = StoredCatalog { has_native_policies: true, ..create_catalog_with_role() };
    let dump = StoredCatalog { unapplied: crate::UnappliedStatements::Warn, ..stored.clone() };
    for script in [
        "revoke usage on schema auth from anon",
        "revoke all on database postgres from public",
        "revoke all on all tables in schema public from anon",
        "revoke all on all tables in schema storage from anon",
        "revoke select on pg_catalog.pg_proc from public",
        "revoke all on all functions in schema auth from public",
        "revoke all on all functions in schema vault from service_role",
    ] {
        assert_eq!(try_plan(&stored, script).unwrap_err().error.code, "0A000", "{script}");
        assert!(join_warnings(&dump, script).contains("access remains"), "{script}");
    }
}

#[test]
fn a_project_file_can_grant_to_an_unknown_role_but_not_revoke_from_it() {
    let plan = |statement: &str| {
        let content = &format!("create table notes (id int primary key); {statement}");
        crate::plan_files(&StoredCatalog::default(), &[crate::SqlFile { name: "notes", content }])
    };
    plan("grant select on notes to editor").unwrap();
    assert_eq!(plan("revoke select on notes from annon").unwrap_err().error.code, "42704");
}

#[test]
fn repeating_the_privileges_of_supabase_gets_no_warning() {
    let script = "grant usage on schema auth, extensions, graphql_public, net, realtime to anon;
        grant usage on schema storage to anon, authenticated, service_role;
        grant usage on schema vault to service_role;
        grant usage on schema pgsodium to public;
        grant all on all tables in schema cron to postgres;
        grant all on all tables in schema auth to supabase_auth_admin;
        grant all on table storage.buckets, storage.objects to anon;
        grant select on table storage.s3_multipart_uploads, realtime.subscription to anon;
        grant usage on sequence realtime.subscription_id_seq to anon;
        grant all on table vault.decrypted_secrets to pgsodium_keyiduser;
        grant all on function auth.uid() to anon;
        alter default privileges for role postgres in schema storage grant all on functions to anon;
        revoke all on all tables in schema auth from anon;
        revoke all on schema auth, vault from public";
    for stored in [StoredCatalog::default(), create_catalog_with_role()] {
        assert_eq!(join_warnings(&stored, script), "");
    }
}

#[test]
fn postgres_rules_cannot_be_turned_off() {
    let stored = create_catalog_with_role();
    let change = |action: &str| try_plan(&stored, &format!("alter database postgres {action}"));
    for action in ["set aerodb.postgres_rules = on", "reset aerodb.postgres_rules", "reset all"] {
        assert!(change(action).unwrap().definitions.is_none(), "{action}");
    }
    assert_eq!(change("set aerodb.postgres_rules = off").unwrap_err().error.code, "0A000");
}
