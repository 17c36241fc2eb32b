//! Plans scripts against a catalog in memory.

mod alterations;
mod channels;
mod collection_names;
mod default_privileges;
mod deferrable_keys;
mod dependencies;
mod derivation;
mod event_triggers;
mod exports;
mod extension_tables;
mod fixed_privileges;
mod function_owners;
mod indexes;
mod policies;
mod populated;
mod released_access;
mod sequences;
mod service_triggers;
mod settings;
mod stored_records;
mod trigger_states;
mod views;

use aerodb_proto::{SqlDefinitions, SqlNotice};
use aerodb_sql::SqlResult;
use serde_json::json;

use crate::commands::script::{StatementKind, classify_script};
use crate::migration::plan_migration;
use crate::model::plan::CollectionPlan;
use crate::planning::{
    CollectionChange, DefinitionError, DefinitionPlan, SqlFile, StoredCatalog, StoredCollection,
    plan_files, plan_statements,
};
use crate::rendering::{render_definitions_file, render_table_file};

const NOTES: &str = "
    create type mood as enum ('calm', 'busy');
    create domain handle as text not null check (length(value) > 2);
    create table boards (id bigint generated always as identity primary key, name handle unique);
    create table notes (
      id uuid primary key default gen_random_uuid(),
      board_id bigint not null references boards on delete cascade,
      author uuid not null default auth.uid() references auth.users,
      position serial,
      mood mood default 'calm',
      tags text[] default array['new', 'open'],
      \"order\" numeric(6, 2) check (\"order\" >= 0), -- in cents
      body varchar(80),
      size int generated always as (length(body)) stored,
      edited_at timestamptz not null default now()
    );
    create index on notes (author, edited_at desc) where body is not null;
    create table members (board_id bigint references boards, who uuid, primary key (board_id, who));
    alter table notes enable row level security;
    alter table members enable row level security;
    create function is_member(board bigint) returns boolean language sql security definer as $$
      select exists (select 1 from members where board_id = board and who = auth.uid()) $$;
    create policy \"Members read\" on notes for select to authenticated using (is_member(board_id));
    create policy authors on notes for insert with check (author = auth.uid());
    create function touch() returns trigger language plpgsql as $$
      begin new.edited_at := now(); return new; end $$;
    create trigger touch before update on notes for each row execute function touch();
    create function enroll() returns trigger language plpgsql security definer as $$
      begin insert into members values (1, new.id); return new; end $$;
    create trigger enroll after insert on auth.users for each row execute function enroll();
    create policy avatars on storage.objects for select using (bucket_id = 'avatars');";

fn try_plan(stored: &StoredCatalog, script: &str) -> Result<DefinitionPlan, DefinitionError> {
    plan_statements(stored, &classify_script(script)?)
}

fn apply(stored: &mut StoredCatalog, script: &str) -> DefinitionPlan {
    let plan = try_plan(stored, script).unwrap_or_else(|failure| panic!("{}", failure.error));
    let renamed: Vec<_> =
        plan.collections.iter().filter_map(|it| it.renamed_from.as_ref()).collect();
    stored.collections.retain(|collection| !renamed.contains(&&collection.name));
    for change in &plan.collections {
        let is_native = change.before.is_none() && change.after.is_none();
        stored.collections.retain(|collection| collection.name != change.name);
        if is_native || change.after.is_some() {
            stored.collections.insert(
                StoredCollection {
                    name: change.name.clone(),
                    table: change.table.clone(),
                    has_integer_ids: change.after.iter().any(|it| it.integer_ids),
                }
                .into(),
            );
        }
    }
    if let Some(definitions) = &plan.definitions {
        stored.definitions = definitions.clone().into();
    }
    stored_records::check_round_trip(stored);
    plan
}

/// The tables of [`NOTES`], and the native collection `events`.
fn create_catalog() -> (StoredCatalog, DefinitionPlan) {
    let events = StoredCollection { name: "events".to_owned(), ..Default::default() }.into();
    let mut stored =
        StoredCatalog { collections: [events].into_iter().collect(), ..Default::default() };
    let plan = apply(&mut stored, NOTES);
    (stored, plan)
}

fn find_change<'p>(plan: &'p DefinitionPlan, name: &str) -> &'p CollectionChange {
    plan.collections.iter().find(|change| change.name == name).unwrap()
}

fn render_bodies(plan: &DefinitionPlan, name: &str) -> CollectionPlan {
    find_change(plan, name).after.as_ref().unwrap().into()
}

fn list_policies(plan: &DefinitionPlan, name: &str) -> String {
    json!(render_bodies(plan, name).policies).to_string()
}

#[test]
fn a_stored_column_becomes_exact_only_when_its_type_is_altered() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table t (a numeric)");
    let mut stored = stored_records::remove_typed_records(&stored);
    stored.collections.iter_mut().next().unwrap().table.as_mut().unwrap().columns[0].is_exact =
        false;
    for (change, expected) in
        [("add b numeric", [false, true]), ("alter a type numeric", [true, true])]
    {
        let plan = apply(&mut stored, &format!("alter table t {change}"));
        let planned = find_change(&plan, "t");
        let columns = &planned.table.as_ref().unwrap().columns;
        assert_eq!([columns[0].is_exact, columns[1].is_exact], expected, "{change}");
        assert_eq!(planned.requires_empty, None);
    }
}

#[test]
fn statements_are_classified_and_located() {
    let script = "begin;\n  create or replace function f() returns int language sql as 'select 1';
        with a as (select 1) delete from t; do $$ begin perform 1; end $$;
        do $$ begin create schema s; end $$; rollback to x; end";
    let statements = classify_script(script).unwrap();
    let found: Vec<_> = statements.iter().map(|it| (it.kind, it.command.as_str())).collect();
    use StatementKind::{Begin, Commit, Data, Definition};
    assert_eq!(
        found,
        [
            (Begin, "BEGIN"),
            (Definition, "CREATE FUNCTION"),
            (Data, "DELETE"),
            (Data, "DO"),
            (Definition, "DO"),
            (Data, "ROLLBACK"),
            (Commit, "COMMIT"),
        ]
    );
    assert_eq!((statements[1].position.line, statements[1].position.column), (2, 3));
}

#[test]
fn tables_get_a_native_form_and_a_record() {
    let (stored, plan) = create_catalog();
    assert_eq!(plan.collections[0].name, "boards");
    let change = find_change(&plan, "notes");
    let native = render_bodies(&plan, "notes");
    let record = change.table.as_ref().unwrap();
    assert_eq!(
        native.references,
        [
            json!({ "field": "board_id", "collection": "boards", "on_delete": "cascade" }),
            json!({ "field": "author", "collection": "_users", "on_delete": "restrict" }),
        ]
    );
    assert_eq!(native.indexes[0]["name"], "notes_author_edited_at_idx");
    // The interpreter alone applies defaults and `NOT NULL`.
    assert!(!native.definition.contains_key("defaults"));
    assert_eq!(native.definition["schema"].get("required"), None);
    assert!(record.columns[1].stores_integer_id && record.columns[1].not_null);
    assert_eq!(record.columns[3].expression, "nextval('public.notes_position_seq')");
    assert_eq!(record.columns[5].expression, "array['new', 'open']");
    assert_eq!((record.checks[0].name.as_str(), record.triggers.len()), ("notes_order_check", 1));
    let boards = find_change(&plan, "boards").table.as_ref().unwrap();
    assert_eq!(boards.columns[0].expression, "");
    assert_eq!(boards.checks[0].expression, "length(\"name\") > 2");
    assert!(list_policies(&plan, "notes").contains(r#""$from":"members""#));
    assert!(list_policies(&plan, "boards").contains("granted all to anon and authenticated"));
    assert!(plan.notices.iter().any(|it| it.message.contains("disabled on table boards")));
    assert_eq!(plan.file_policies_after.len(), 1);
    assert_eq!(stored.definitions.service_triggers.len(), 1);
    assert_eq!(stored.definitions.sequences.len(), 1);
}

#[test]
fn rendered_files_read_back_in_any_order() {
    let (mut stored, _) = create_catalog();
    apply(
        &mut stored,
        "create schema private;
        create sequence private.numbers start 10 increment 5;
        create table private.\"Log\" (line text default 'it''s', n int default nextval('private.numbers'));
        alter default privileges in schema public revoke all on tables from anon;
        alter default privileges revoke execute on functions from public;
        revoke all on function touch from public, anon;
        alter function touch() set search_path = '';
        alter table notes add constraint short check (size < 50) not valid;
        create trigger touch before insert on events for each row execute function touch();",
    );
    let tables = stored.collections.iter().filter_map(|it| it.table.as_ref());
    let mut contents: Vec<_> = tables.map(render_table_file).collect();
    contents.push(render_definitions_file(&stored.definitions));
    for names in [["a", "b", "c", "d", "e", "f"], ["f", "e", "d", "c", "b", "a"]] {
        assert_eq!(contents.len(), names.len());
        let files = names.into_iter().zip(&contents);
        let files: Vec<_> = files.map(|(name, content)| SqlFile { name, content }).collect();
        let plan = plan_files(&stored, &files).unwrap();
        assert!(plan.collections.is_empty() && plan.definitions.is_none(), "{plan:#?}");
        assert_eq!(plan.file_policies_before, plan.file_policies_after);
    }
    let emptied = plan_files(&stored, &[]).unwrap();
    assert_eq!(emptied.collections.len(), 5);
    assert!(emptied.collections.iter().all(|it| it.after.is_none() && it.table.is_none()));
}

#[test]
fn policies_follow_the_functions_that_they_call() {
    let (mut stored, _) = create_catalog();
    let replaced = apply(
        &mut stored,
        "create or replace function is_member(board bigint) returns boolean language sql
        as $$ select board = 7 $$",
    );
    assert!(!list_policies(&replaced, "notes").contains("$from"));
    assert!(list_policies(&replaced, "notes").contains("Members read"));
    let revoke = "revoke execute on function is_member from public, authenticated";
    assert!(!list_policies(&apply(&mut stored, revoke), "notes").contains("Members read"));
    let dropped = apply(&mut stored, "drop function is_member cascade");
    assert!(!find_change(&dropped, "notes").table.as_ref().unwrap().source.contains("Members"));
}

#[test]
fn privileges_decide_what_is_open() {
    let (mut stored, _) = create_catalog();
    let plan = apply(
        &mut stored,
        "alter default privileges in schema public revoke all on tables from anon, authenticated;
        create table closed (a int);
        create table readable (a int);
        grant select on readable to anon;
        create schema private;
        create table private.secrets (a int);
        grant usage on schema private to anon;
        grant all on private.secrets to anon;",
    );
    assert_eq!(list_policies(&plan, "closed"), "[]");
    assert!(list_policies(&plan, "private_secrets").contains("schema is not exposed"));
    assert!(list_policies(&plan, "readable").contains("granted select to anon"));
}

#[test]
fn the_statements_of_a_dump_are_accepted() {
    let mut stored = StoredCatalog::default();
    let plan = apply(
        &mut stored,
        r#"SET statement_timeout = 0;
        SELECT pg_catalog.set_config('search_path', '', false);
        CREATE EXTENSION IF NOT EXISTS "uuid-ossp" WITH SCHEMA "extensions";
        COMMENT ON SCHEMA "public" IS 'the default';
        DO $$ BEGIN CREATE TYPE size AS ENUM ('s'); EXCEPTION WHEN duplicate_object THEN null; END $$;
        DO $$ BEGIN CREATE TYPE size AS ENUM ('m'); EXCEPTION WHEN duplicate_object THEN null; END $$;
        CREATE TABLE IF NOT EXISTS "public"."items" ("id" integer NOT NULL, "label" "text");
        ALTER TABLE "public"."items" OWNER TO "postgres";
        CREATE SEQUENCE "public"."items_id_seq" AS integer START WITH 1 NO MINVALUE CACHE 1;
        ALTER SEQUENCE "public"."items_id_seq" OWNED BY "public"."items"."id";
        ALTER TABLE ONLY items ALTER COLUMN "id" SET DEFAULT "nextval"('"items_id_seq"'::"regclass");
        CREATE UNIQUE INDEX items_pkey ON public.items USING btree (id);
        ALTER TABLE items ADD CONSTRAINT "items_pkey" PRIMARY KEY USING INDEX "items_pkey";
        CREATE INDEX items_label ON items (md5(label));
        ALTER TABLE items REPLICA IDENTITY FULL;
        ALTER PUBLICATION supabase_realtime ADD TABLE ONLY public.items;
        GRANT ALL ON SEQUENCE "public"."items_id_seq" TO "anon";
        DROP POLICY IF EXISTS old ON items;
        NOTIFY pgrst, 'reload schema';"#,
    );
    assert!(plan.collections[0].after.as_ref().unwrap().integer_ids);
    assert_eq!(stored.definitions.enums[0].labels, ["s"]);
    assert!(stored.definitions.sequences.is_empty());
    assert!(plan.notices.iter().any(|notice| notice.message.contains("is not built")));
}

#[test]
fn only_changes_to_existing_rows_require_an_empty_table() {
    let (stored, _) = create_catalog();
    for (action, requires_empty) in [
        ("add column color text", false),
        ("add column color text check (color in ('red', 'blue'))", false),
        ("add column color text check (color is not null)", true),
        ("add column color text not null default 'red' check (color <> '')", false),
        ("add column color text default 'red' check (color <> 'red')", true),
        ("add column color text default 'red', alter color drop default", false),
        ("add column color text, alter color set default 'red', alter color set not null", true),
        ("add column color varchar(2) default 'red'", true),
        ("add column color text not null", true),
        ("add column seen timestamptz not null default now()", false),
        ("add column code uuid default gen_random_uuid()", true),
        ("add column number serial", true),
        ("add column weight float8 default 'NaN'", false),
        ("rename column size to weight", false),
        ("alter column body set default ''", false),
        ("alter column body set not null", true),
        ("drop size, alter column body type text", false),
        ("drop size, alter column body type varchar(10)", true),
        ("add check (size < 9)", true),
        ("add check (size < 9) not valid", false),
        ("add unique (body)", false),
        ("drop column tags", false),
        ("drop column tags, add column tags text[]", false),
        ("add foreign key (position) references boards", true),
        ("add foreign key (body) references boards (name)", true),
        ("add column label text references boards (name)", false),
    ] {
        let plan = try_plan(&stored, &format!("alter table notes {action}")).unwrap();
        assert_eq!(
            find_change(&plan, "notes").requires_empty.is_some(),
            requires_empty,
            "{action}"
        );
    }
    let plan = try_plan(&stored, "alter type mood add value 'idle' before 'busy'").unwrap();
    assert_eq!(find_change(&plan, "notes").requires_empty, None);
    let plan = try_plan(&stored, "drop table notes; create table notes (a int)").unwrap();
    let change = find_change(&plan, "notes");
    assert!(change.is_recreated && change.table.as_ref().unwrap().triggers.is_empty());
}

#[test]
fn column_grants_become_field_policies_and_follow_their_columns() {
    let mut stored = StoredCatalog::default();
    let mut list_fields = |script: &str| {
        let plan = apply(&mut stored, script);
        let policies = render_bodies(&plan, "cards").policies;
        let lists = policies.iter().filter(|policy| policy["fields"].is_array());
        lists.map(|it| json!([it["operation"], it["roles"], it["fields"]])).collect::<Vec<_>>()
    };
    let create = "create table cards (code uuid primary key, bio text, rank int);
        revoke all on cards from anon, authenticated;
        grant select (code, bio) on cards to anon;
        grant select, update (bio, rank) on cards to authenticated;";
    let select = |field: &str| json!(["select", ["anon"], ["id", field]]);
    let all = json!(["select", ["authenticated-only"], ["*"]]);
    let update = |fields: &[&str]| json!(["update", ["authenticated-only"], fields]);
    assert_eq!(list_fields(create), [select("bio"), all.clone(), update(&["bio", "rank"])]);
    let change = "alter table cards rename bio to motto; alter table cards drop rank";
    assert_eq!(list_fields(change), [select("motto"), all.clone(), update(&["motto"])]);
    assert_eq!(list_fields("revoke update on cards from authenticated"), [select("motto"), all]);
}

#[test]
fn a_renamed_table_keeps_its_definitions_and_its_rows() {
    let (stored, _) = create_catalog();
    for script in ["", "; create table notes (a int)"] {
        let script = format!("alter table notes rename to memos{script}");
        let plan = try_plan(&stored, &script).unwrap();
        assert!(plan.collections.iter().all(|it| it.requires_empty.is_none() && !it.is_recreated));
        assert_eq!(find_change(&plan, "memos").stored_name(), "notes");
        let memos = find_change(&plan, "memos").table.as_ref().unwrap();
        assert!(memos.triggers[0].contains("on public.memos for each row"), "{memos:?}");
        assert!(list_policies(&plan, "memos").contains("author"));
    }
}

#[test]
fn what_cannot_be_exact_is_refused() {
    let (stored, _) = create_catalog();
    let nested =
        format!("create policy p on notes using ({}true{})", "(".repeat(9_000), ")".repeat(9_000));
    let chained = format!("create table t (a int default 1{})", " + 1".repeat(50_000));
    for (script, code) in [
        ("create table notes (a int)", "42P07"),
        ("create table events (a int)", "42P07"),
        ("create table t (a int, a int)", "42701"),
        ("create table t (a nothing)", "42704"),
        ("create table t (a money)", "0A000"),
        ("create table t (a int check (b > 0))", "42703"),
        ("create table t (a int default nothing())", "42883"),
        ("create table t (a int references nothing)", "42P01"),
        ("create table t (a uuid references boards)", "42804"),
        ("create table t (a text references notes (body))", "42830"),
        ("create table t (a int references boards (name))", "42804"),
        ("create table t (a text references events (kind))", "0A000"),
        ("create table t (a int) inherits (notes)", "0A000"),
        ("create rule r as on insert to notes do instead (select 1; select 2)", "0A000"),
        ("create table nowhere.t (a int)", "3F000"),
        ("create table auth.t (a int)", "42501"),
        ("create materialized view v as select 1", "0A000"),
        ("create extension plv8", "0A000"),
        ("create unique index on notes (nothing(body))", "42883"),
        ("create index on events (kind)", "0A000"),
        ("create policy p on events using (true)", "0A000"),
        ("create policy authors on notes using (true)", "42710"),
        ("create policy p on notes using (no_such_helper(body))", "0A000"),
        ("grant update (missing) on notes to anon", "42703"),
        ("grant delete (body) on notes to anon", "0LP01"),
        ("grant authenticated to anon", "0A000"),
        ("do $$ begin if not exists (select from t) then create schema s; end if; end $$", "42P01"),
        (
            "do $$ begin if not exists (select 1 from pg_type where typname = 'mood') then
             create type mood as enum ('a'); else drop type mood; end if; end $$",
            "2BP01",
        ),
        ("alter table notes rename to boards", "42P07"),
        ("alter table notes drop column body", "2BP01"),
        ("alter table notes drop column author", "2BP01"),
        ("drop table boards", "2BP01"),
        ("drop type mood", "2BP01"),
        ("drop function is_member", "2BP01"),
        ("drop table nothing", "42P01"),
        ("set search_path = private", "0A000"),
    ] {
        let failure = try_plan(&stored, script).expect_err(script);
        assert_eq!(failure.error.code, code, "{script}: {}", failure.error);
        assert!(failure.error.position.is_some(), "{script}");
        assert!(code != "0A000" || failure.error.hint.is_some(), "{script}");
    }
    for script in [nested, chained] {
        assert_eq!(
            try_plan(&stored, &script).unwrap_err().error.kind,
            aerodb_sql::ErrorKind::Limit
        );
    }
    let failure =
        try_plan(&stored, "create schema s;\ncreate table t (\n  a int collate c)").unwrap_err();
    let position = failure.error.position.unwrap();
    assert_eq!((failure.statement, position.line, position.column), (Some(1), 3, 9));
}

#[test]
fn a_table_that_outlived_its_type_can_be_repaired() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create type mood as enum ('calm'); create table days (mood mood)");
    stored.definitions = SqlDefinitions::default().into();
    apply(&mut stored, "create type mood as enum ('calm')");
    assert_eq!(stored.definitions.enums.len(), 1);
}

#[test]
fn inlining_functions_is_bounded() {
    let mut script = "create table t (a int); alter table t enable row level security;
        create function f0(x int) returns boolean language sql as 'select x = 1';"
        .to_owned();
    for level in 1..4 {
        let calls = vec![format!("f{}(x)", level - 1); 150].join(" or ");
        script += &format!(
            "create function f{level}(x int) returns boolean language sql as 'select {calls}';"
        );
    }
    let failure =
        try_plan(&StoredCatalog::default(), &(script + "create policy p on t using (f3(a))"));
    assert!(failure.unwrap_err().error.message.contains("too complex"));
}

#[test]
fn what_is_accepted_without_its_effect_gets_a_warning() {
    let (stored, _) = create_catalog();
    for (script, expected) in [
        ("create policy p on storage.buckets for delete using (true)", "open nothing"),
        ("create table t (a int, check (a > 0) initially deferred)", "cannot be deferred"),
        ("create extension pgsodium", "pgsodium is not installed"),
        ("create publication audit for all tables", "publication audit publishes nothing"),
        ("alter publication audit add table notes", "publication audit publishes nothing"),
        ("grant select on notes to anon with grant option", "GRANT OPTION has no effect"),
        ("alter default privileges grant all on tables to anon with grant option", "GRANT OPTION"),
        ("grant execute on function touch to anon with grant option", "GRANT OPTION has no effect"),
        (
            "create table visits (site text) partition by list (site);
             create table other_visits partition of visits default;
             grant select on other_visits to anon",
            "grants on partitions have no effect",
        ),
        (
            "create role clerk; alter default privileges for role clerk grant all on types to anon",
            "FOR ROLE clerk",
        ),
        (
            "create function peek() returns text language plpgsql as $$
             begin return (select min(name) from pgsodium.key); end $$",
            "peek uses pgsodium.key",
        ),
        ("revoke connect on database postgres from public", "database is not enforced"),
        ("revoke usage on type mood from public", "types is not enforced"),
        ("alter default privileges revoke all on types from public", "types is not enforced"),
        ("revoke all on auth.users from service_role", "service_role keeps"),
    ] {
        let notices = try_plan(&stored, script).unwrap().notices;
        let is_expected = |it: &SqlNotice| it.level == "warning" && it.message.contains(expected);
        assert!(notices.iter().any(is_expected), "{script}: {notices:?}");
    }
}

#[test]
fn the_internal_statements_of_a_supabase_dump_get_no_warning() {
    let script = "grant usage on schema public to postgres, supabase_auth_admin;
        grant all on schema auth to dashboard_user;
        grant all on table auth.users to dashboard_user;
        alter default privileges for role supabase_auth_admin in schema auth
          grant all on tables to dashboard_user;
        create publication supabase_realtime_messages_publication";
    let notices = try_plan(&StoredCatalog::default(), script).unwrap().notices;
    assert!(notices.iter().all(|it| it.level != "warning"), "{notices:?}");
}

#[test]
fn a_role_without_usage_on_public_loses_its_tables_and_functions() {
    let (mut stored, _) = create_catalog();
    let plan = apply(
        &mut stored,
        "revoke all on database postgres from anon;
        revoke select on auth.schema_migrations from postgres;
        revoke all on schema public from public, anon",
    );
    let policies = list_policies(&plan, "boards");
    assert!(policies.contains("authenticated") && !policies.contains("anon"), "{policies}");
    assert_eq!(stored.definitions.schemas[0].grantees, ["authenticated", "service_role"]);
}

#[test]
fn a_block_creates_an_object_unless_the_catalog_has_it() {
    let mut stored = StoredCatalog::default();
    for label in ["first", "second"] {
        let script = format!(
            "do $$ begin
              if not exists (select 1 from pg_type t where t.typname = 'size') then
                create type size as enum ('{label}');
              end if;
              if not exists (select 1 from pg_proc where proname = 'pick') then
                create or replace function pick() returns text language sql
                  as $f$ select '{label}' $f$;
              end if;
            end $$"
        );
        apply(&mut stored, &script);
        assert_eq!(stored.definitions.enums[0].labels, ["first"]);
        assert!(stored.definitions.functions[0].source.contains("first"));
    }
}

#[test]
fn transaction_options_need_an_atomic_migration() {
    let content = "begin read only; create table t (a int); commit";
    let failure = plan_files(&StoredCatalog::default(), &[SqlFile { name: "t", content }]);
    assert_eq!(failure.unwrap_err().error.code, "0A000");
    let (mut stored, mut populated) = (StoredCatalog::default(), Default::default());
    let mut review = |before: &StoredCatalog, _: &DefinitionPlan| -> SqlResult<StoredCatalog> {
        Ok(before.clone())
    };
    let planned = plan_migration(&mut stored, &mut populated, content, &mut review).unwrap();
    assert_eq!(planned.atomic_feature.unwrap(), "the BEGIN in line 1");
}
