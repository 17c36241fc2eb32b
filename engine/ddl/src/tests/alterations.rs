//! Renames with dependents, constraints without a native form, and copied tables.

use super::*;
use crate::commands::script::classify_script;
use crate::commands::table_copies::expand_script;
use crate::planning::{StoredCatalog, apply_plan};
use crate::rendering::{render_definitions_file, render_table_file};

const SHOP: &str = "
    create type state as enum ('new', 'paid');
    create table shops (id uuid primary key, owner uuid, name text);
    create table sales (
      id uuid primary key, shop uuid references shops, owner uuid, total int, note text,
      state state default 'new' check (state <> 'new' or note <> 'new'));
    alter table sales enable row level security;
    create function is_open(wanted state) returns boolean language sql as 'select true';
    create policy staff on sales using (
      exists (select 1 from shops where shops.id = sales.shop and owner = auth.uid()));
    create policy buyers on sales for select using (owner = auth.uid() and is_open('new'::state));
    create view totals as select owner, sum(total) as total from sales group by owner;
    create function keep() returns trigger language plpgsql as 'begin return new; end';
    create trigger keep before update of note on sales for each row when (new.note is null)
      execute function keep();";

fn define_shop() -> StoredCatalog {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, SHOP);
    stored
}

/// All project files, after `script`.
pub(super) fn render_after(stored: &mut StoredCatalog, script: &str) -> String {
    apply(stored, script);
    let tables = stored.collections.iter().filter_map(|it| it.table.as_ref());
    tables.map(render_table_file).collect::<String>()
        + &render_definitions_file(&stored.definitions)
}

#[test]
fn dependents_follow_what_is_renamed() {
    for (script, expected) in [
        ("alter table shops rename to stores", "from public.stores as shops where shops.id"),
        ("alter table sales rename to deals", "shops.id = deals.shop"),
        ("alter table sales rename to deals", "from public.deals as sales group by"),
        ("alter table shops rename owner to boss", "and boss = auth.uid()"),
        ("alter table shops rename owner to boss", "using (owner = auth.uid() and"),
        ("alter table sales rename owner to buyer", "sales.shop and owner = auth.uid()"),
        ("alter table sales rename owner to buyer", "select buyer as owner,"),
        ("alter table sales rename note to memo", "of memo on sales for each row when (new.memo"),
        ("alter type state rename to phase", "is_open('new'::public.phase)"),
        ("alter type state rename to phase", "is_open(wanted public.phase)"),
        ("alter type state rename value 'new' to 'due'", "state <> 'due' or note <> 'new'"),
        ("alter type state rename value 'new' to 'due'", "default 'due'"),
        ("create schema s; alter function is_open set schema s", "and s.is_open('new'"),
        ("alter function keep rename to hold", "execute function public.hold()"),
        ("alter function is_open stable cost 5", "\nstable\ncost 5"),
        ("alter index sales_pkey rename to by_id", "constraint by_id primary key"),
        ("alter trigger keep on sales rename to hold", "create trigger hold before"),
        ("alter table sales disable trigger user", "/* disabled */ and (new.note is null))"),
    ] {
        let files = render_after(&mut define_shop(), script);
        assert!(files.contains(expected), "{script}: {files}");
    }
}

#[test]
fn a_trigger_that_is_enabled_again_has_its_condition() {
    let mut stored = define_shop();
    apply(&mut stored, "alter table sales disable trigger keep");
    let files = render_after(&mut stored, "alter table sales enable trigger keep");
    assert!(files.contains("for each row when (new.note is null) execute"), "{files}");
}

#[test]
fn a_new_column_captures_no_name_in_a_policy() {
    let script = "create policy own on sales using (exists (select 1 from shops where id = shop));
        alter table shops add column shop uuid";
    assert!(render_after(&mut define_shop(), script).contains("where id = \"sales\".shop"));
}

#[test]
fn only_real_dependents_block_a_drop() {
    let mut stored = define_shop();
    for script in ["alter table shops drop owner", "alter table sales drop note"] {
        assert_eq!(try_plan(&stored, script).unwrap_err().error.code, "2BP01", "{script}");
    }
    let files = render_after(&mut stored, "alter table sales drop owner cascade");
    assert!(files.contains("policy staff") && !files.contains("policy buyers"), "{files}");
    let files = render_after(&mut stored, "drop schema public cascade; create schema public");
    assert!(
        stored.collections.iter().next().is_none() && !files.contains("create function"),
        "{files}"
    );
}

#[test]
fn constraints_without_a_native_form_get_hidden_triggers() {
    let mut stored = define_shop();
    let script = "create unique index once on sales (owner, coalesce(note, ''));
        alter table sales add unique nulls not distinct (shop, total);
        alter table shops add exclude (owner with =) where (name is null)";
    let plan = try_plan(&stored, script).unwrap();
    let sales = find_change(&plan, "sales");
    assert!(sales.requires_empty.is_some());
    assert!(format!("{:?}", sales.after).contains("total.$nulls"));
    let files = render_after(&mut stored, script);
    assert!(!files.contains("pg_constraints") && files.contains("shops_owner_excl"), "{files}");
    assert_eq!(stored.definitions.functions.len(), 4);
    assert!(apply(&mut stored, "create schema s").collections.is_empty());
    apply(&mut stored, "drop index once; alter table shops drop constraint shops_owner_excl");
    assert_eq!(stored.definitions.functions.len(), 2);
}

#[test]
fn a_column_can_have_several_foreign_keys_and_a_table_many_referrers() {
    let mut script = "create table people (id uuid primary key references auth.users);
        create table posts (author uuid references auth.users references people references people);"
        .to_owned();
    script.extend((0..40).map(|at| format!("create table t{at} (who uuid references people);")));
    let plan = apply(&mut StoredCatalog::default(), &script);
    assert_eq!(find_change(&plan, "posts").after.as_ref().unwrap().references.len(), 2);
}

#[test]
fn long_generated_names_are_shortened_as_in_postgresql() {
    let (table, column) = ("t".repeat(40), "c".repeat(40));
    let script = format!(
        "create table {table} ({column} int unique check ({column} > 0));
        alter table {table} drop constraint {}_{}_key, drop constraint {}_{}_check",
        &table[..29],
        &column[..29],
        &table[..28],
        &column[..28]
    );
    assert!(!render_after(&mut StoredCatalog::default(), &script).contains("constraint"));
}

#[test]
fn tables_copy_the_columns_of_tables_and_queries() {
    let script = "create table old_sales (like sales including all, reason text);
        create table sums as select shop, sum(total) from sales group by 1 with no data";
    let files = render_after(&mut define_shop(), script);
    for expected in ["old_sales_pkey primary key (id)", "public.sums (\n  shop uuid,\n  sum bigint"]
    {
        assert!(files.contains(expected), "{files}");
    }
    let script = "create temp table _t on commit drop as -- all\n select 1 as a; select 2";
    let expanded = expand_script(script).unwrap();
    let statements = classify_script(&expanded).unwrap();
    let commands: Vec<_> = statements.iter().map(|it| (&*it.command, it.position.line)).collect();
    let expected = [("CREATE TABLE", 1), ("REVOKE", 1), ("INSERT", 1), ("SELECT", 2)];
    assert_eq!((&commands[..4], commands[4].0), (&expected[..], "DROP TABLE"));
}

#[test]
fn only_tables_that_are_still_temporary_are_dropped_at_the_end() {
    for (changes, dropped) in [
        ("alter table work rename a to b", Some("work")),
        ("alter table work rename to old; alter table sales rename to work", Some("old")),
        ("drop table work; alter table sales rename to work", None),
        ("drop table if exists other, work cascade", None),
        ("do $$ begin drop table work; alter table sales rename to work; end $$", None),
        ("do $$ begin if false then alter table work rename to sales; end if; end $$", None),
    ] {
        let script = format!("create temp table work (a int); {changes}");
        let expanded = expand_script(&script).unwrap();
        let cleanup = expanded.split_once(changes).unwrap().1;
        let expected = dropped.map(|name| format!("\n;drop table if exists public.{name} cascade"));
        assert_eq!(cleanup, expected.unwrap_or_default(), "{changes}");
    }
}

#[test]
fn statements_about_the_cluster_are_accepted() {
    let mut stored = define_shop();
    let script = "create role editor nologin; grant editor to authenticator;
        alter role anon set statement_timeout = '5s'; set work_mem = '64MB';
        drop publication if exists supabase_realtime; create publication supabase_realtime;
        grant usage on schema cron to postgres; grant all on all tables in schema cron to postgres;
        alter table storage.buckets enable row level security;
        create policy closed on storage.buckets using (false);
        drop policy closed on storage.buckets;
        create function on_ddl() returns event_trigger language plpgsql set lock_timeout = '1s'
          as $$ begin perform pg_event_trigger_ddl_commands(); end $$;
        grant all on function on_ddl() to anon with grant option;
        create extension vector; grant all on function public.vector_out(vector) to anon;
        create trigger t after delete on storage.objects execute function storage.tidy();
        alter table sales alter note set statistics 50, cluster on sales_pkey";
    assert!(render_after(&mut stored, script).contains("create role editor;"));
    for (script, code) in [
        ("create role editor", "42710"),
        ("alter role authenticator set pgrst.db_pre_request = 'f'", "0A000"),
        ("create event trigger t on ddl_command_end execute function on_ddl()", "0A000"),
    ] {
        assert_eq!(try_plan(&stored, script).unwrap_err().error.code, code, "{script}");
    }
}

#[test]
fn valid_definitions_are_never_syntax_errors() {
    let (stored, _) = create_catalog();
    for script in [
        "alter table notes add twice int generated always as (position * 2) virtual",
        "alter table notes add not null body",
        "alter table notes add unique (author, body without overlaps)",
        "alter index notes_pkey set tablespace fast",
        "alter database postgres rename to other",
        "create type shell",
        "create table parts (a int) partition by hash (a int4_ops)",
        "grant usage on language c to anon",
    ] {
        assert_eq!(try_plan(&stored, script).unwrap_err().error.code, "0A000", "{script}");
    }
}

#[test]
fn a_push_keeps_an_index_name_that_omits_included_columns() {
    let content = "create table t (a int, b int, unique (a) include (b))";
    let push = |stored: &StoredCatalog| {
        let plan = plan_files(stored, &[SqlFile { name: "t", content }]).unwrap();
        let pushed = apply_plan(stored, &plan);
        render_table_file(pushed.collections.iter().next().unwrap().table.as_ref().unwrap())
    };
    let mut stored = StoredCatalog::default();
    assert!(push(&stored).contains("t_a_b_key"));
    apply(&mut stored, "create table t (a int, b int, constraint t_a_key unique (a) include (b))");
    assert!(push(&stored).contains("t_a_key"));
}
