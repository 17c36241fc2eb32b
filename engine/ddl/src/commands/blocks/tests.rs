//! Plans migrations with blocks, and looks at the statements that they become.

use aerodb_sql::SqlResult;
use serde_json::json;

use crate::commands::script::classify_script;
use crate::migration::{MigrationInputs, MigrationSteps, StepAction, plan_migration};
use crate::planning::{DefinitionPlan, StoredCatalog, StoredCollection, plan_statements};

const TABLES: &str = "
    create type stage as enum ('open', 'done');
    create table teams (id int primary key, title varchar(40) not null, edited_at timestamptz);
    create table tasks (id int primary key, team_id int references teams on delete cascade,
      stage stage default 'open', tags text[], cost numeric(8, 2) check (cost >= 0));
    alter table tasks enable row level security;
    create policy seen on tasks for select to authenticated using (true);
    revoke delete on tasks from anon;
    create function add_up(a int, b text) returns int language sql as 'select a';
    revoke execute on function add_up from public, anon;";

#[derive(Default)]
struct TestCluster(StoredCatalog, MigrationInputs);

impl TestCluster {
    fn create() -> Self {
        let mut cluster = Self::default();
        cluster.migrate(TABLES).unwrap();
        cluster
    }

    fn migrate(&mut self, script: &str) -> SqlResult<MigrationSteps> {
        let mut review = |before: &StoredCatalog, plan: &DefinitionPlan| {
            let mut after = before.clone();
            for change in &plan.collections {
                after.collections.retain(|it| it.name != change.name);
                after.collections.extend(change.after.as_ref().map(|it| {
                    StoredCollection {
                        name: change.name.clone(),
                        table: change.table.clone(),
                        has_integer_ids: it.integer_ids,
                    }
                    .into()
                }));
            }
            after.definitions = plan.definitions.clone().map_or(after.definitions, Into::into);
            SqlResult::Ok(after)
        };
        plan_migration(&mut self.0, &mut self.1, script, &mut review)
    }

    fn assert_true(&mut self, condition: &str) {
        let script = format!("do $$ begin if {condition} then raise 'true'; end if; end $$");
        assert_eq!(self.migrate(&script).expect_err(condition).message, "true", "{condition}");
    }

    fn list_statements(&mut self, script: &str) -> Vec<String> {
        let steps = self.migrate(script).unwrap_or_else(|error| panic!("{script}: {error}")).steps;
        let list = steps.into_iter().flat_map(|step| match step.action {
            StepAction::Define { statements, .. } | StepAction::Run(statements) => statements,
            StepAction::Retype { statement, .. } => vec![statement],
            StepAction::Write { head, .. } => vec![head.trim().to_owned()],
            StepAction::Truncate { tables, .. } => vec![format!("truncate {}", tables.join(", "))],
            StepAction::Verify { .. } | StepAction::Load(_) => Vec::new(),
        });
        list.collect()
    }
}

#[test]
fn locks_precede_adjacent_definitions() {
    let script = "create table fresh (id int); lock fresh, only teams in share mode nowait";
    let creation = "create table fresh (id int)";
    let lock = "lock table public.teams in share mode nowait";
    assert_eq!(TestCluster::create().list_statements(script), [lock, creation]);
}

#[test]
fn loops_execute_definitions() {
    let statements = TestCluster::create().list_statements(
        "do $$ declare t text; r record; begin
           foreach t in array array['teams', 'tasks'] loop
             execute format('create policy %I on public.%I using (false)', t || '_none', t);
           end loop;
           for r in select c.oid::regclass as name from pg_catalog.pg_class c
             join pg_attribute a on a.attrelid = c.oid where a.attname = 'edited_at' loop
             execute 'alter table ' || r.name || ' enable row level security';
           end loop;
           select conname into t from pg_constraint where conrelid = 'public.tasks'::regclass
             and pg_get_constraintdef(oid) like 'CHECK%cost%';
           if found then execute format('alter table tasks drop constraint %I', t); end if;
         end $$",
    );
    assert_eq!(
        statements,
        [
            "create policy teams_none on public.teams using (false)",
            "create policy tasks_none on public.tasks using (false)",
            "alter table teams enable row level security",
            "alter table tasks drop constraint tasks_cost_check",
        ]
    );
}

#[test]
fn a_function_is_patched_through_its_definition() {
    let mut cluster = TestCluster::create();
    let script =
        "do $$ declare source text := pg_get_functiondef('add_up(int, text)'::regprocedure);
        begin execute replace(source, 'select a', 'select a + 1'); end $$";
    cluster.list_statements(script);
    assert!(cluster.0.definitions.functions[0].source.ends_with("$select a + 1$function$"));
}

#[test]
fn the_catalog_describes_the_definitions() {
    let mut cluster = TestCluster::create();
    for condition in [
        "to_regclass('Public.Tasks') is not null and to_regclass('nothing') is null",
        "to_regprocedure('public.add_up(int4, text)') is not null",
        "to_regtype('stage') = 'public.stage'::regtype",
        "has_table_privilege('anon', 'tasks', 'SELECT')",
        "not has_table_privilege('anon', 'public.tasks', 'delete')",
        "not has_function_privilege('anon', 'add_up(integer,text)', 'execute')",
        "has_function_privilege('authenticated', 'add_up(integer,text)', 'execute')",
        "(select 'authenticated' = any (roles) and cmd = 'SELECT' from pg_policies)",
        "(select relrowsecurity from pg_class where oid = ('public.' || 'tasks')::regclass)",
        r#"(select relrowsecurity from pg_class where oid = '"public"."tasks"'::"regclass")"#,
        "(select confdeltype = 'c' and conkey[1] = 2 from pg_constraint where contype = 'f')",
        "(select data_type = 'ARRAY' and udt_name = '_text' from information_schema.columns
          where column_name = 'tags')",
        "(select format_type(atttypid, atttypmod) = 'numeric(8,2)' from pg_attribute
          where attname = 'cost')",
        "(select pg_get_function_identity_arguments(oid) = 'a integer, b text' from pg_proc
          where pronamespace = 'public'::regnamespace)",
        "(select count(*) = 2 from pg_enum e join pg_type t on t.oid = e.enumtypid)",
        "exists (select 1 from pg_roles where rolname = 'anon')",
        "not exists (select 1 from pg_extension where extname = 'pg_cron')",
    ] {
        cluster.assert_true(condition);
    }
    assert!(cluster.list_statements("select * from pg_policies").is_empty());
}

#[test]
fn handlers_undo_definitions_and_never_hide_missing_features() {
    let mut cluster = TestCluster::create();
    let statements = cluster.list_statements(
        "do $$ begin
           begin create schema undone; create policy seen on tasks using (true);
           exception when others then create schema handled; end;
           if to_regnamespace('undone') is not null then raise 'kept'; end if;
           begin update nowhere set a = 1; create schema skipped;
           exception when undefined_table then null; end;
         end $$",
    );
    assert_eq!(statements, ["create schema handled"]);
    let script = "do $$ begin perform ev_qual from pg_rewrite; exception when others then end $$";
    assert_eq!(cluster.migrate(script).unwrap_err().code, "0A000");
    let unrecorded = script.replace("ev_qual from pg_rewrite", "extversion from pg_extension");
    assert_eq!(cluster.migrate(&unrecorded).unwrap_err().code, "0A000");
}

#[test]
fn statements_about_rows_run_between_the_definitions() {
    let script = "do $$ declare label text := 'it''s'; n int; begin
          alter table teams add column note text;
          update teams set note = title;
          create index on teams (note);
          select count(*) into n from teams where title = label;
          if n > 0 then raise 'taken'; end if;
        end $$";
    let mut cluster = TestCluster::create();
    let failure = plan_statements(&cluster.0, &classify_script(script).unwrap()).unwrap_err();
    assert_eq!(failure.error.code, "55000");
    let statements = cluster.list_statements(script);
    assert_eq!(statements.len(), 4, "{statements:?}");
    assert_eq!(statements[1], "update teams set note = title");
    assert!(statements[3].contains("'it''s'") && statements[3].contains("'taken'"));
}

#[test]
fn a_condition_on_rows_is_verified_before_its_definitions() {
    let statements = TestCluster::create().list_statements(
        "do $$ declare n int; begin
           select count(*) into n from tasks where cost is null;
           if n = 0 then alter table tasks alter column cost set not null; end if;
         end $$",
    );
    assert!(statements[0].contains("<> '(0)'"), "{statements:?}");
    assert_eq!(statements[1..], ["alter table tasks alter column cost set not null"]);
}

#[test]
fn buckets_accept_every_form_of_write() {
    let mut cluster = TestCluster::create();
    let script = "
        insert into storage.buckets values ('a', 'a');
        insert into storage.buckets (id, name, public) select 'b', 'B', true
          where not exists (select 1 from storage.buckets where id = 'b');
        do $$ begin if exists (select 1 from storage.buckets where id = 'a') then
          update storage.buckets set file_size_limit = 2 * 1024 where not public; end if; end $$";
    let buckets = cluster.migrate(script).unwrap().buckets;
    let expected =
        json!({ "id": "a", "public": false, "file_size_limit": 2048, "allowed_mime_types": null });
    assert_eq!((buckets.len(), json!(buckets[0].settings)), (2, expected));
    let script = "delete from storage.buckets where id = 'a';
        insert into storage.buckets (id, name, public) values ('b', 'B', false)
          on conflict (id) do update set public = excluded.public";
    let buckets = cluster.migrate(script).unwrap().buckets;
    assert_eq!(json!(buckets[0].updates), json!({ "public": false }));
    assert!(buckets[1].is_deleted);
}

#[test]
fn long_inserts_are_divided_and_updates_fill_no_table() {
    let mut cluster = TestCluster::create();
    cluster.migrate("update tasks set cost = 1").unwrap();
    assert!(!cluster.1.populated.contains("tasks"));
    let rows: Vec<_> = (1..=1_000).map(|id| format!("({id}, 'a), (b')")).collect();
    let script =
        format!("insert into teams (id, title) values {} on conflict do nothing", rows.join(",\n"));
    let statements = cluster.list_statements(&script);
    assert_eq!(statements.len(), 10);
    assert!(statements[9].ends_with("(1000, 'a), (b') on conflict do nothing"));
    assert!(cluster.1.populated.contains("teams"));
}

#[test]
fn truncation_includes_referencing_tables() {
    let mut cluster = TestCluster::create();
    assert_eq!(cluster.migrate("truncate teams").unwrap_err().code, "0A000");
    let statements = cluster.list_statements("truncate table teams restart identity cascade");
    assert_eq!(statements, ["truncate public.teams, public.tasks"]);
}

#[test]
fn truncation_restarts_sequences_and_id_counters() {
    let mut cluster = TestCluster::default();
    let table = "create table slips (
        id serial primary key, turn int generated by default as identity (start with 5))";
    cluster.migrate(table).unwrap();
    let truncation = "truncate slips restart identity";
    let restart = "select setval('public.slips_turn_seq', 5, false)";
    let counter = "select setval('public.slips_id_seq', 1, false)";
    assert_eq!(cluster.list_statements(truncation), ["truncate public.slips", counter, restart]);
    assert_eq!(
        cluster.list_statements("do $$ begin alter table slips alter turn restart; end $$"),
        [restart]
    );
}

#[test]
fn a_handler_cannot_hide_syntax_that_the_planner_lacks() {
    let script = "do $$ begin
        alter table tasks add constraint apart exclude using gist (team_id with <>);
        exception when others then null; end $$";
    assert_eq!(TestCluster::create().migrate(script).unwrap_err().code, "0A000");
}

#[test]
fn a_called_function_can_define_and_write() {
    let mut cluster = TestCluster::default();
    let script = "create function add_log(n int) returns void language plpgsql as $$ begin
          create table log (id int primary key); insert into log values (n);
        end $$;
        select add_log(1)";
    cluster.migrate(script).unwrap();
    cluster.assert_true("to_regclass('log') is not null");
}

#[test]
fn temporary_functions_last_until_the_end_of_their_file() {
    let mut cluster = TestCluster::create();
    let before = cluster.0.definitions.clone();
    let script = "create function pg_temp.one() returns int language sql as 'select 1';
        create or replace function pg_temp.two(n int = 2) returns int language sql as 'select n';
        insert into teams values (pg_temp.one(), pg_temp.two())";
    cluster.migrate(script).unwrap();
    assert_eq!(cluster.0.definitions.source, before.source);
    assert_eq!(cluster.0.definitions.functions.len(), before.functions.len());
    let failure = plan_statements(&cluster.0, &classify_script(script).unwrap()[..1]);
    assert_eq!(failure.unwrap_err().error.code, "55000");
}

#[test]
fn pg_depend_lists_the_members_of_extensions() {
    let build = |condition: &str| {
        format!(
            "do $$ declare f text; begin
               for f in select p.oid::regprocedure::text from pg_proc p
               where pronamespace in ('public'::regnamespace, 'extensions'::regnamespace)
               and not exists (
                 select 1 from pg_depend d where d.objid = p.oid and {condition})
               loop execute format('revoke all on function %s from authenticated', f); end loop;
             end $$"
        )
    };
    let mut cluster = TestCluster::create();
    let statements = cluster.list_statements(&build("d.deptype = 'e'"));
    assert_eq!(statements, ["revoke all on function add_up(integer,text) from authenticated"]);
    assert!(cluster.list_statements(&build("d.deptype in ('e', 'n')")).is_empty());
}

#[test]
fn a_deletion_of_files_becomes_a_check_that_there_are_none() {
    let statements =
        TestCluster::default().list_statements("delete from storage.objects o where o.name = 'a'");
    let check = "if exists (select 1 from storage.objects o where o.name = ''a'') then raise";
    assert!(matches!(&statements[..], [only] if only.contains(check)), "{statements:?}");
}

#[test]
fn a_hypertable_is_an_ordinary_table_whose_time_is_not_null() {
    let mut cluster = TestCluster::create();
    let statements = cluster.list_statements(
        "create extension timescaledb;
         select create_hypertable('teams', 'edited_at', chunk_time_interval => interval '1 day')",
    );
    assert_eq!(statements[1], "alter table public.teams alter column edited_at set not null");
}

#[test]
fn migrations_create_queues_and_materialized_views_also_in_blocks() {
    let mut cluster = TestCluster::create();
    let script = "create extension if not exists pgmq;
        select from pgmq.create('mail');
        do $$ begin perform pgmq.create('Reports'); exception when others then null; end $$;
        grant select on pgmq.q_reports to service_role;
        do $$ begin create materialized view backlog as select count(*) from pgmq.q_mail; end $$;
        create materialized view history as select msg_id from pgmq.a_mail with no data;";
    cluster.migrate(script).unwrap();
    cluster
        .migrate("create extension if not exists pgmq; select pgmq.drop_queue('Reports')")
        .unwrap();
    let has = |name: &str| cluster.0.collections.iter().any(|it| it.name == name);
    assert!(has("pgmq_q_mail") && has("backlog") && has("history") && !has("pgmq_q_reports"));
}

#[test]
fn the_catalog_lists_the_objects_of_the_platform() {
    let mut cluster = TestCluster::create();
    cluster.assert_true("to_regnamespace('cron') is null and to_regclass('cron.job') is null");
    let script = "create extension pg_cron;
        create view titles as select title from teams;
        create policy listens on realtime.messages for select using (true)";
    cluster.migrate(script).unwrap();
    for condition in [
        "to_regprocedure('auth.uid()') is not null",
        "to_regprocedure('cron.unschedule(text)') is not null",
        "to_regprocedure('digest(text, text)') = 'extensions.digest(text,text)'::regprocedure",
        "to_regproc('gen_random_uuid') is not null and to_regproc('public.lower') is null",
        "exists (select 1 from pg_proc p join pg_namespace n on n.oid = p.pronamespace
          where nspname = 'realtime' and proname = 'send')",
        "has_function_privilege('anon', 'auth.jwt()', 'execute')",
        "has_schema_privilege('anon', 'storage', 'usage')",
        "to_regclass('cron.job') is not null and to_regclass('vault.secrets') is not null",
        "exists (select 1 from pg_attribute
          where attrelid = 'auth.identities'::regclass and attname = 'provider_id')",
        "exists (select 1 from pg_attribute where attrelid = 'titles'::regclass)",
        "exists (select 1 from pg_policies where schemaname = 'realtime')",
        "to_regtype('teams') is not null",
        "to_regclass('storage.objects')::text = 'storage.objects'",
    ] {
        cluster.assert_true(condition);
    }
}

#[test]
fn a_condition_can_read_both_the_catalog_and_rows() {
    let mut cluster = TestCluster::create();
    let sample =
        |_: &aerodb_sql::TableDefinition| vec![vec![Some("1".to_owned()), Some("core".to_owned())]];
    cluster.1.blocks.sampler = Some(std::sync::Arc::new(sample));
    let statements = cluster.list_statements(
        "do $$ begin
           if to_regclass('teams') is not null and exists (select 1 from teams where title = 'core')
           then create schema core; end if;
         end $$",
    );
    assert_eq!(cluster.1.blocks.row_assumptions, 1, "{statements:?}");
    assert_eq!(statements[1..], ["create schema core"]);
}

#[test]
fn a_block_can_test_for_a_foreign_server() {
    let statements = TestCluster::default().list_statements(
        "do $$ begin if not exists (select 1 from pg_foreign_server where srvname = 'remote') then
           create server remote foreign data wrapper files; end if; end $$",
    );
    assert_eq!(statements, ["create server remote foreign data wrapper files"]);
}

#[test]
fn the_catalog_shows_disabled_triggers_and_the_order_of_keys() {
    let mut cluster = TestCluster::create();
    let script = "create index newest on teams (edited_at desc);
        create function pass() returns trigger language plpgsql as 'begin return new; end';
        create trigger passes before insert on teams for each row execute function pass();
        alter table teams disable trigger passes";
    cluster.migrate(script).unwrap();
    cluster.assert_true("(select tgenabled = 'D' from pg_trigger where tgname = 'passes')");
    cluster.assert_true("pg_get_indexdef('newest'::regclass) like '%(edited_at DESC)'");
}

#[test]
fn simple_conditions_are_printed_as_in_postgres() {
    let mut cluster = TestCluster::create();
    let script = "create policy staff on teams
        using (auth.role() in ('a', 'b') and id != 0 and not edited_at is null)";
    cluster.migrate(script).unwrap();
    cluster.assert_true(
        "exists (select 1 from pg_policies where qual = '((auth.role() = ANY \
         (ARRAY[''a''::text, ''b''::text])) AND (id <> 0) AND (NOT (edited_at IS NULL)))')",
    );
}

#[test]
fn blocks_and_functions_can_branch_on_the_text_of_a_policy() {
    let mut cluster = TestCluster::create();
    let script = "create policy named on teams using (title = 'core');
        create function is_broad() returns boolean language sql as $$
          select exists (select from pg_policies where qual = '((title)::text = ''core''::text)')
        $$;
        do $$ begin if is_broad() then drop policy named on teams; end if; end $$";
    cluster.migrate(script).unwrap();
    cluster.assert_true("not exists (select from pg_policies where policyname = 'named')");
}

#[test]
fn an_unprintable_definition_fails_only_the_queries_that_use_its_text() {
    let mut cluster = TestCluster::create();
    let script = "create view plain as select id from teams;
        create view sorted as values (2), (1) order by 1";
    cluster.migrate(script).unwrap();
    cluster.assert_true("(select definition ~ 'teams' from pg_views where viewname ~ '^plain')");
    let build_block = |body: &str| {
        format!("do $$ declare r record; begin {body}; exception when others then null; end $$")
    };
    for body in [
        "perform 1 from pg_views where definition like '%teams%'",
        "perform pg_get_viewdef('sorted')",
        "for r in select * from pg_views loop
           if r.definition ~ 'ORDER' then drop view plain; end if; end loop",
    ] {
        let error = cluster.migrate(&build_block(body)).expect_err(body);
        assert!(error.message.contains("printing a definition"), "{body}: {error}");
    }
    let body = "for r in select * from pg_views where schemaname = 'public' loop
        execute format('drop view %I', r.viewname); end loop";
    cluster.migrate(&build_block(body)).unwrap();
    cluster.assert_true("to_regclass('sorted') is null");
}

#[test]
fn a_write_that_reads_the_catalog_runs_on_the_leader() {
    let mut cluster = TestCluster::create();
    let write = "insert into teams select 1, policyname from pg_policies";
    assert_eq!(cluster.list_statements(write), [write]);
}

#[test]
fn names_and_strings_do_not_decide_where_a_statement_runs() {
    let mut cluster = TestCluster::create();
    for statement in [
        "select 1 / id as pg_class from teams",
        "do $$ declare pg_type int := 1; begin delete from teams where id = pg_type; end $$",
        "do $$ begin raise notice 'drop them'; execute 'delete from teams'; end $$",
    ] {
        assert_eq!(cluster.list_statements(statement), [statement]);
    }
}
