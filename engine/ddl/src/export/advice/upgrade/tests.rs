//! The upgrade advisor reports affected SQL, and ignores SQL that only looks similar.

use super::{POSTGRES_RULES_ON, list_upgrade_advice};

const SCHEMA: &str = "create table public.events (id int) partition by range (id);
    create function public.touch(id int) returns void as 'delete from t';";

fn list_kinds(script: &str) -> Vec<&'static str> {
    list_upgrade_advice(&[script, SCHEMA]).unwrap().iter().map(|advice| advice.kind).collect()
}

#[test]
fn affected_definitions_are_reported() {
    for (kind, script) in [
        (
            "definer_truncate",
            "create function f() returns int security definer as $$ execute 'TRUNCATE t' $$",
        ),
        ("only_partitioned", "create view v as select * from only public.events"),
        ("generated_always_key", "create table t (id int generated always as identity)"),
        ("write_semantics", "create domain d as int check (value > 0)"),
        (
            "exception_block",
            "create function f() returns int as $$ begin exception when others then end $$",
        ),
        ("trigger_arguments", "create function f() returns trigger as $$ names := TG_ARGV[1:2] $$"),
        (
            "partition_trigger",
            "create trigger t after insert on events for each row execute function f()",
        ),
        ("jsonb_array_argument", "create function f(items jsonb[]) returns int as 'select 1'"),
        ("void_result", "create view v as select public.touch(abs(1)) is null"),
        (
            "temporary_table",
            "create procedure p() as 'create temp table t on commit drop as select 1'",
        ),
        ("advisory_lock", "create procedure p() as 'select pg_try_advisory_xact_lock(1)'"),
        (
            "cursor_effects",
            "create procedure p() as 'for r in select touch(id) from t loop exit; end loop'",
        ),
        ("regex_class", "create table t (zip text check (zip ~ '^\\d+$'))"),
        ("name_type", "create table t (face text default ':)', label name)"),
        ("c_collation", "create view v as select lower(a collate \"C\") from t"),
        ("text_search", "create view v as select a @@ b from t"),
        ("json_column", "create table t (body json)"),
        ("unaccent_result", "create view v as select extensions.unaccent(a) from t"),
        ("tsvector_column", "create table t (words tsvector)"),
    ] {
        assert_eq!(list_kinds(script), [kind], "{script}");
    }
}

#[test]
fn similar_definitions_are_not_reported() {
    for script in [
        "create procedure p() as 'truncate t'",
        "create procedure p() security definer as 'select 1 -- truncate'",
        "create view v as select * from only notes where lower(a) is null",
        "create function f() returns trigger as $$ raise exception '%', tg_argv[0] $$",
        "create procedure p() as 'for r in select 1 loop perform touch(1) for update; end loop'",
        "create table t (name text, body jsonb)",
        "comment on table t is 'on conflict'",
    ] {
        assert!(list_kinds(script).is_empty(), "{script}");
    }
}

#[test]
fn findings_depend_on_postgres_rules() {
    let script = "create policy due on app.tasks using (deadline > current_date);
        create domain d as int check (value > 0);";
    assert_eq!(list_kinds(script), ["write_semantics"]);
    let advice = list_upgrade_advice(&[script, POSTGRES_RULES_ON]).unwrap();
    let found: Vec<_> = advice.iter().map(|it| (it.kind, it.object.as_str())).collect();
    assert_eq!(found, [("policy_time_zone", "policy due on app.tasks")]);
}
