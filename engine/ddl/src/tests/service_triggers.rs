//! Triggers in the schemas of Supabase's services.

use super::*;
use crate::planning::StoredCatalog;

#[test]
fn a_trigger_that_would_never_fire_is_refused_with_an_alternative() {
    let mut stored = StoredCatalog::default();
    let function = "f() returns trigger language plpgsql as 'begin return new; end'";
    apply(&mut stored, &format!("create function {function}"));
    let create_trigger = |table: &str| {
        format!("create trigger t before insert on {table} for each row execute function f()")
    };
    for (script, alternative) in [
        (create_trigger("auth.refresh_tokens"), "auth.users"),
        (create_trigger("storage.buckets"), "storage.objects"),
    ] {
        let error = try_plan(&stored, &script).unwrap_err().error;
        assert_eq!(error.code, aerodb_sql::base::sqlstate::FEATURE_NOT_SUPPORTED, "{script}");
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains(alternative)), "{error}");
    }
}

#[test]
fn triggers_on_service_tables_and_views_can_be_changed() {
    for (timing, relation) in [
        ("after", "auth.identities"),
        ("after", "auth.mfa_factors"),
        ("after", "auth.sessions"),
        ("instead of", "numbers"),
    ] {
        let mut stored = StoredCatalog::default();
        let script = format!(
            "create view numbers as select 1 as n;
            create function f() returns trigger language plpgsql as 'begin return new; end';
            create trigger t {timing} insert on {relation} for each row execute function f()"
        );
        apply(&mut stored, &script);
        apply(&mut stored, &format!("alter trigger t on {relation} rename to renamed"));
        assert!(stored.definitions.service_triggers[0].contains("renamed"), "{relation}");
        // PostgreSQL cannot disable the triggers of a view.
        if relation != "numbers" {
            apply(&mut stored, &format!("alter table {relation} disable trigger user"));
            assert!(stored.definitions.service_triggers[0].contains("disabled"), "{relation}");
        }
    }
}

#[test]
fn a_pulled_storage_schema_keeps_only_the_triggers_of_the_app() {
    let mut stored = StoredCatalog::default();
    let body = "returns trigger language plpgsql as 'begin return old; end'";
    let firing = "before delete on storage.objects for each row execute function";
    let script = format!(
        "create or replace function storage.extension(name text) returns text return name;
        create function storage.protect_delete() {body};
        create function storage.log_removal() {body};
        create trigger repeated {firing} storage.protect_delete();
        create trigger undefined {firing} storage.added_later();
        create trigger own {firing} storage.log_removal()"
    );
    apply(&mut stored, &script);
    assert_eq!(stored.definitions.functions.len(), 2);
    assert_eq!(stored.definitions.service_triggers.len(), 1);
    assert!(stored.definitions.service_triggers[0].contains("log_removal"));
}
