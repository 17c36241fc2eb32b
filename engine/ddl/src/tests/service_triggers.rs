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
        (create_trigger("auth.sessions"), "auth.users"),
        (create_trigger("storage.buckets"), "storage.objects"),
        (format!("create function storage.{function}"), "public"),
    ] {
        let error = try_plan(&stored, &script).unwrap_err().error;
        assert_eq!(error.code, aerodb_sql::base::sqlstate::FEATURE_NOT_SUPPORTED, "{script}");
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains(alternative)), "{error}");
    }
}

#[test]
fn triggers_on_service_tables_and_views_can_be_changed() {
    for (timing, relation) in
        [("after", "auth.identities"), ("after", "auth.mfa_factors"), ("instead of", "numbers")]
    {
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
