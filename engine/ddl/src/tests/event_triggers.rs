//! Event triggers on new tables.

use aerodb_sql::base::sqlstate;

use super::exports::diff_change;
use super::*;
use crate::planning::{SqlFile, StoredCatalog, plan_files};
use crate::rendering::render_definitions_file;

const ENABLE: &str =
    "execute format('alter table %s enable row level security', made.object_identity)";

/// A trigger that runs `action` for each new table in `public`, and ignores its errors.
fn define_trigger(action: &str) -> String {
    format!(
        "create function protect() returns event_trigger language plpgsql security definer
           set search_path = pg_catalog as $$
         declare made record; name text;
         begin
           for made in select * from pg_catalog.pg_event_trigger_ddl_commands()
             where command_tag = tg_tag and object_type in ('table', 'partitioned table')
           loop
             if made.schema_name <> 'public' or made.in_extension then return; end if;
             begin
               {action};
             exception when others then raise log 'skipped %', made.object_identity;
             end;
           end loop;
         end; $$;
         create event trigger protect on ddl_command_end
           when tag in ('create table', 'CREATE TABLE AS') execute function protect();"
    )
}

/// Whether the one table that `script` creates has row-level security.
fn is_protected(stored: &StoredCatalog, script: &str) -> bool {
    let plan = apply(&mut stored.clone(), script);
    plan.collections[0].table.as_ref().unwrap().source.contains("enable row level security")
}

#[test]
fn the_function_decides_which_tables_are_protected() {
    for (action, expected) in [
        (ENABLE, true),
        (
            "execute 'alter table ' || made.objid::regclass || ' enable row' || ' level security'",
            true,
        ),
        (
            "select relname into name from pg_class where oid = made.objid;
             execute format('alter table if exists public.%I enable row level security', name)",
            true,
        ),
        ("raise notice 'remember to enable row level security'", false),
    ] {
        let mut stored = StoredCatalog::default();
        apply(&mut stored, &define_trigger(action));
        assert_eq!(
            is_protected(&stored, "create table \"Odd name\" (a int)"),
            expected,
            "{action}"
        );
    }
}

#[test]
fn a_trigger_fires_until_it_is_disabled_or_dropped() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &define_trigger(ENABLE));
    for (script, expected) in [
        ("create table t as select 1 as a with no data", true),
        ("do $$ begin create table t (a int); end $$", true),
        (
            "create table t (a int) partition by list (a); create table p partition of t default",
            true,
        ),
        ("alter function protect rename to guard; create table t (a int)", true),
        ("create schema other; create table other.t (a int)", false),
        (
            "create table t (a int); alter table t disable row level security;
             create table if not exists t (a int)",
            false,
        ),
        ("alter event trigger protect disable; create table t (a int)", false),
        ("drop event trigger protect; create table t (a int)", false),
        ("drop function protect cascade; create table t (a int)", false),
    ] {
        assert_eq!(is_protected(&stored, script), expected, "{script}");
    }
    let error = try_plan(&stored, "drop function protect").unwrap_err().error;
    assert_eq!(error.code, sqlstate::DEPENDENT_OBJECTS_STILL_EXIST);
}

#[test]
fn a_trigger_that_cannot_be_honored_is_refused() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table log (line text)");
    for script in [
        define_trigger(ENABLE).replace("ddl_command_end", "sql_drop"),
        define_trigger(ENABLE).replace("CREATE TABLE AS", "ALTER TABLE"),
        define_trigger("insert into public.log values (made.object_identity)"),
        define_trigger("name := pg_identify_object_as_address(made.classid, made.objid, 0)"),
        define_trigger("create table public.more (a int)"),
    ] {
        let error = try_plan(&stored, &script).expect_err(&script).error;
        assert_eq!(error.code, sqlstate::FEATURE_NOT_SUPPORTED, "{error}");
    }
    apply(&mut stored, &define_trigger(ENABLE));
}

#[test]
fn diffs_and_project_files_keep_event_triggers() {
    let base = define_trigger(ENABLE);
    assert!(diff_change("", &base).script.contains("create event trigger"));
    diff_change(&base, "alter event trigger protect disable");
    diff_change(&base, "alter event trigger protect enable always");
    diff_change(&base, "drop function protect cascade");
    diff_change(&base, "create table t (a int); alter table t disable row level security");

    let mut stored = StoredCatalog::default();
    apply(&mut stored, &base);
    let content = render_definitions_file(&stored.definitions);
    let files = [SqlFile { name: "definitions.sql", content: &content }];
    let pushed = plan_files(&StoredCatalog::default(), &files).unwrap().definitions.unwrap();
    assert_eq!(pushed.event_triggers, stored.definitions.event_triggers);
}
