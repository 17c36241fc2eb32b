//! Settings of the database.

use aerodb_proto::SqlNotice;

use super::*;
use crate::planning::StoredCatalog;
use crate::rendering::render_definitions_file;

#[test]
fn a_custom_setting_is_stored_without_its_value() {
    let mut stored = StoredCatalog::default();
    let plan = apply(
        &mut stored,
        r#"alter database postgres set app.settings.mail_key to 'hush';
        alter database postgres set "Shop.Region" = 'north';
        alter database postgres set hnsw.ef_search = 80"#,
    );
    let is_warning = |it: &SqlNotice| it.message.contains("app.settings.mail_key is not stored");
    assert!(plan.notices.iter().any(is_warning), "{:?}", plan.notices);
    assert!(!render_definitions_file(&stored.definitions).contains("hush"));
    apply(&mut stored, "create schema later");
    assert_eq!(stored.definitions.database_settings, ["app.settings.mail_key", "shop.region"]);
    apply(&mut stored, "alter database postgres set shop.region to default");
    assert_eq!(stored.definitions.database_settings, ["app.settings.mail_key"]);
    apply(&mut stored, "alter database postgres reset app.settings.mail_key");
    assert!(stored.definitions.database_settings.is_empty());
}

#[test]
fn a_refused_setting_is_named_in_full_with_fitting_advice() {
    for (script, name, advice) in [
        ("alter role anon set app.settings.mode = 'x'", "app.settings.mode", "set_config"),
        ("alter database postgres set pgrst.db_pre_request = 'f'", "db_pre_request", "cannot"),
        ("alter database postgres set request.jwt.claim.sub = 'x'", "jwt.claim.sub", "cannot"),
        ("alter role anon set search_path = shop", "search_path", "qualify"),
    ] {
        let error = try_plan(&StoredCatalog::default(), script).expect_err(script).error;
        assert_eq!(error.code, "0A000", "{script}");
        assert!(error.message.contains(name), "{script}: {error}");
        assert!(error.hint.as_ref().is_some_and(|hint| hint.contains(advice)), "{script}");
    }
}

#[test]
fn a_script_can_restate_a_default_in_any_spelling() {
    for (setting, is_accepted) in [
        ("client_encoding = 'utf-8'", true),
        ("names 'UNICODE'", true),
        ("datestyle = iso, us", true),
        ("extra_float_digits = 3", true),
        ("synchronize_seqscans = off", true),
        ("datestyle = dmy", false),
        ("client_encoding = 'LATIN1'", false),
    ] {
        let planned = try_plan(&StoredCatalog::default(), &format!("set {setting}"));
        assert_eq!(planned.is_ok(), is_accepted, "{setting}");
    }
}

#[test]
fn a_function_can_set_tuning_parameters() {
    for rest in [
        "set commit_delay = 1 as 'begin null; end'",
        "as 'begin set local commit_delay = 1; end'",
        "set work_mem = 64 set jit_provider = a as 'begin null; end'",
    ] {
        let script = format!("create function f() returns void language plpgsql {rest}");
        assert!(try_plan(&StoredCatalog::default(), &script).is_ok(), "{rest}");
    }
}
