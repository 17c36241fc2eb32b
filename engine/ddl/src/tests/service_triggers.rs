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
        assert_eq!(error.code, aerodb_sql::sqlstate::FEATURE_NOT_SUPPORTED, "{script}");
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains(alternative)), "{error}");
    }
}
