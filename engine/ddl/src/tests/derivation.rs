//! Tests incremental derivation, in which the planner compiles and translates only the tables that
//! a change affects. The result must equal a derivation from scratch, and unaffected tables must
//! stay shared with the cached result.

use std::sync::Arc;

use aerodb_proto::FEATURE_LEVEL_12;
use aerodb_sql::FullName;

use super::*;
use crate::planning::changes::plan_changes;
use crate::planning::stored_state::{PlannerCache, StoredState};
use crate::planning::{StoredCatalog, apply_plan, run_guarded};

const TABLES: [&str; 4] = ["teams", "members", "\"Team Notes\"", "\"表\""];
const FUNCTIONS: [&str; 2] = ["is_member", "can_read"];
const ROLES: [&str; 3] = ["anon", "authenticated", "editor"];

/// `$t` and `$u` are tables, `$f` and `$g` functions, `$r` is a role and `$p` a name.
const STATEMENTS: &[&str] = &[
    "create table $t (id serial primary key, who uuid, team int)",
    "create table $t (id int primary key, who uuid, team int references $u on update cascade)",
    "drop table $t cascade",
    "alter table $t rename to $u",
    "alter table $t enable row level security",
    "alter table $t disable row level security",
    "alter table $t add foreign key (team) references $u on update cascade",
    "alter table $t add column $p mood",
    "alter table $t drop column $p",
    "alter table $t alter who set not null",
    "alter table $t alter team set default nextval('teams_id_seq')",
    "alter sequence teams_id_seq increment by 2",
    "create unique index on $t (who)",
    "alter type mood add value '$p'",
    "create policy $p on $t to $r using (who = auth.uid())",
    "create policy $p on $t using (team in (select team from $u where who = auth.uid()))",
    "create policy $p on $t to $r using ($f(team))",
    "create policy $p on $t using (team in (select team from visible))",
    "create policy $p on storage.objects using (exists (select 1 from $t where who = owner))",
    "create policy $p on $t using (exists (select 1 from storage.objects where owner = who))",
    "drop policy $p on $t",
    "create or replace view visible with (security_invoker) as select team from $t",
    "create or replace function $f(wanted int) returns boolean language sql stable as
       'select exists (select 1 from $t where team = wanted and who = auth.uid())'",
    "create or replace function $f(wanted int) returns boolean language sql as 'select $g(wanted)'",
    "alter function $f security definer",
    "alter function $f volatile",
    "create or replace function touch() returns trigger language plpgsql as
       'begin delete from $t; return new; end'",
    "revoke execute on function $f from public, $r",
    "grant execute on function $f to $r",
    "revoke select on $t from $r",
    "grant all on $t to $r",
    "create trigger $p before update on $t for each row execute function touch()",
    "drop trigger $p on $t",
    "alter table $t add column $p serial",
    "alter table $t rename who to $p",
    "alter table $t rename team to $p",
    "alter table $t alter team type bigint",
    "alter table $t alter id type bigint",
    "alter table $t rename id to $p",
    "alter table $t add foreign key (id) references $u",
    "alter table $t set schema $p",
    "alter function $f rename to $g",
    "alter view visible rename to $p",
    "alter table $t add foreign key (who) references $u (who) on update cascade",
    "alter table $t add foreign key (who) references auth.users on update cascade",
    "alter table $t owner to editor",
    "alter table $t force row level security",
    "grant usage on all sequences in schema public to $r",
    "alter publication supabase_realtime add table $t",
    "create schema $p",
    "create table $p.teams (id serial primary key, team int references $t)",
    "drop schema $p cascade",
];

const INITIAL_SCHEMA: &str = "
    create role editor;
    grant editor to authenticator;
    create type mood as enum ('calm');
    create table teams (id serial primary key, who uuid, team int);
    create table members (like teams);
    create table \"Team Notes\" (like teams);
    alter table teams enable row level security;
    alter table \"Team Notes\" enable row level security;
    create function is_member(wanted int) returns boolean language sql as 'select wanted = 1';
    create function touch() returns trigger language plpgsql as 'begin return new; end';";

/// A linear congruential generator.
struct SeededRandom(u64);

impl SeededRandom {
    fn choose(&mut self, options: &[&'static str]) -> &'static str {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        options[(self.0 >> 33) as usize % options.len()]
    }
}

fn describe_derivation(state: &StoredState<'_>) -> String {
    let collections: Vec<_> =
        state.tables.values().map(|it| (&it.collection, &it.translation)).collect();
    format!("{collections:?}\n{:?}\n{:?}", state.files, state.notes)
}

/// What the compiled catalog has besides the definitions and triggers of its tables.
fn describe_catalog(state: &StoredState<'_>) -> String {
    let compiled = &state.compiled;
    let tables: Vec<_> = compiled.tables().map(|it| (&it.collection, it.referenced_by())).collect();
    let logins = &compiled.catalog().logins;
    let owners: Vec<_> = logins.owners.iter().filter(|(_, owners)| !owners.is_empty()).collect();
    format!("{tables:?}\n{:?}\n{owners:?}\n{:?}", compiled.sequences(), logins.sequence_grantees)
}

/// Asserts that loading `stored` gives the same result with and without the cache, and that
/// planning all tables again changes nothing. `history` is printed on failure.
fn assert_fully_derived(stored: &StoredCatalog, history: &str) {
    let uncached = StoredCatalog { cache: PlannerCache::default(), ..stored.clone() };
    let plan = run_guarded(|| {
        let incremental = StoredState::load(stored)?;
        let complete = StoredState::load(&uncached)?;
        assert_eq!(incremental.model, complete.model, "{history}");
        assert_eq!(describe_derivation(&incremental), describe_derivation(&complete));
        assert_eq!(describe_catalog(&incremental), describe_catalog(&complete), "{history}");
        for (reused, new) in incremental.compiled.tables().zip(complete.compiled.tables()) {
            assert_eq!(reused.table.definition, new.table.definition);
            let triggers = incremental.compiled.list_stored_triggers(&new.collection);
            assert_eq!(triggers, complete.compiled.list_stored_triggers(&new.collection));
        }
        let mut reader = complete.start_reader();
        // That would also convert the tables that still have their entries in the shared record.
        reader.revalidates_all = !has_unconverted_tables(stored);
        plan_changes(&complete, reader, None)
    });
    let plan = plan.unwrap_or_else(|failure| panic!("{}{history}", failure.error));
    assert!(plan.collections.is_empty() && plan.definitions.is_none(), "{plan:?}{history}");
}

fn has_unconverted_tables(stored: &StoredCatalog) -> bool {
    let mut records = stored.collections.iter().flat_map(|it| &it.table);
    stored.feature_level >= FEATURE_LEVEL_12 && records.any(|record| record.access.is_none())
}

#[test]
fn random_changes_leave_what_a_complete_derivation_produces() {
    let mut applied = 0;
    for seed in 0..10 {
        let mut random = SeededRandom(seed);
        let mut stored = StoredCatalog::default();
        apply(&mut stored, INITIAL_SCHEMA);
        let mut history = format!("\nseed {seed}");
        for step in 0..50 {
            // The cluster reaches the level at another time in each run.
            if step == seed * 4 {
                stored.feature_level = FEATURE_LEVEL_12;
            }
            if step == seed * 4 + 10 {
                convert_entries(&mut stored);
            }
            let statement = random
                .choose(STATEMENTS)
                .replace("$t", random.choose(&TABLES))
                .replace("$u", random.choose(&TABLES))
                .replace("$f", random.choose(&FUNCTIONS))
                .replace("$g", random.choose(&FUNCTIONS))
                .replace("$r", random.choose(&ROLES))
                .replace("$p", random.choose(&["one", "two", "three"]));
            if let Ok(plan) = try_plan(&stored, &statement) {
                stored = apply_plan(&stored, &plan);
                history += &format!("\n{statement};");
                assert_fully_derived(&stored, &history);
                applied += 1;
            }
        }
    }
    assert!(applied > 150, "only {applied} statements were valid");
}

#[test]
fn a_change_derives_only_its_table_and_the_tables_that_depend_on_it() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, NOTES);
    apply(&mut stored, "create table unrelated (id int primary key)");
    let before = StoredState::load(&stored).unwrap().derivation;
    apply(&mut stored, "alter table members add column since date");
    let after = StoredState::load(&stored).unwrap().derivation;

    let key = |name: &str| FullName::new("public", name);
    assert!(!after.shares_table(&before, &key("members")));
    assert!(!after.shares_table(&before, &key("notes")), "a function in its policy reads members");
    assert!(after.shares_table(&before, &key("unrelated")));
    let id = after.tables[&key("unrelated")].collection.id;
    assert!(Arc::ptr_eq(before.compiled.table(id).unwrap(), after.compiled.table(id).unwrap()));
}

#[test]
fn checks_plain_indexes_and_plain_references_affect_no_other_table() {
    let mut stored = StoredCatalog::default();
    apply(
        &mut stored,
        "create table teams (id int primary key, size int);
         create table members (id int primary key, team int references teams);
         alter table members enable row level security;
         create policy large on members using (team in (select id from teams where size > 9))",
    );
    for (statement, derived_count) in [
        ("alter table teams add check (size > 0)", 1),
        ("create index on teams (size)", 1),
        ("alter publication supabase_realtime add table teams", 1),
        ("alter table members add since date", 1),
        ("create unique index on teams (size)", 2),
        ("alter table members add other int references teams on update cascade", 2),
        ("alter table members drop other", 2),
    ] {
        let before = StoredState::load(&stored).unwrap().derivation;
        stored = apply_plan(&stored, &try_plan(&stored, statement).unwrap());
        let after = StoredState::load(&stored).unwrap().derivation;
        assert_eq!(after.list_unshared(&before).count(), derived_count, "{statement}");
        assert_fully_derived(&stored, statement);
    }
}

#[test]
fn a_new_column_leaves_the_other_tables_and_views_of_a_large_catalog_shared() {
    let create = |number| {
        format!(
            "create table t{number} (id uuid primary key, who uuid references auth.users);
             alter table t{number} enable row level security;
             create policy own on t{number} to authenticated using (who = auth.uid());"
        )
    };
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &(0..400).map(create).collect::<String>());
    apply(&mut stored, "create view v0 as select * from t0; create view v1 as select * from t1");
    let before = StoredState::load(&stored).unwrap().derivation;
    for number in 0..50 {
        let plan = try_plan(&stored, &format!("alter table t0 add c{number} int")).unwrap();
        stored = apply_plan(&stored, &plan);
    }
    let after = StoredState::load(&stored).unwrap().derivation;

    assert_eq!(after.list_unshared(&before).count(), 1);
    let views = before.compiled.catalog().views().zip(after.compiled.catalog().views());
    let shared: Vec<_> = views.map(|(old, new)| Arc::ptr_eq(&old.table, &new.table)).collect();
    assert_eq!(shared, [false, true]);
}

#[test]
fn only_the_names_in_a_function_body_are_inputs_of_a_policy() {
    for (body, derived_count) in [
        ("select exists (table teams)", 2),
        ("select exists (select 1 from public.TEAMS)", 2),
        ("select auth.role() = 'teams' /* from teams */", 1),
    ] {
        let mut stored = StoredCatalog::default();
        let schema = format!(
            "create table teams (id int primary key);
             create table notes (id int primary key);
             create function can_read() returns boolean language sql stable as $$ {body} $$;
             alter table notes enable row level security;
             create policy readers on notes using (can_read())"
        );
        apply(&mut stored, &schema);
        let before = StoredState::load(&stored).unwrap().derivation;
        let statement = "alter table teams add size int";
        stored = apply_plan(&stored, &try_plan(&stored, statement).unwrap());
        let after = StoredState::load(&stored).unwrap().derivation;
        assert_eq!(after.list_unshared(&before).count(), derived_count, "{body}");
        assert_fully_derived(&stored, body);
    }
}

#[test]
fn dropping_a_serial_table_checks_other_tables_only_if_they_use_its_sequence() {
    let mut stored = StoredCatalog::default();
    apply(
        &mut stored,
        "create table orders (id serial primary key);
         create table drafts (id serial primary key);
         create table labels (name text default 'no. ' || nextval('ORDERS_id_seq'))",
    );
    for (table, is_used) in [("drafts", false), ("orders", true)] {
        let mut reader = StoredState::load(&stored).unwrap().start_reader();
        reader.model.objects.tables_mut().remove(&FullName::new("public", table));
        reader.drop_owned_sequences(&FullName::new("public", table), None);
        assert_eq!(reader.revalidates_all, is_used, "{table}");
    }
}

#[test]
fn a_changed_column_revalidates_only_the_tables_that_can_use_it() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, INITIAL_SCHEMA);
    apply(&mut stored, "alter table members add foreign key (team) references teams");
    let mut reader = StoredState::load(&stored).unwrap().start_reader();
    reader.revalidate_column(&FullName::new("public", "teams"), "who");
    let names: Vec<_> = reader.revalidated.iter().map(|key| key.name.as_str()).collect();
    assert_eq!(names, ["members", "teams"]);
    assert!(!reader.revalidates_all);
}

#[test]
fn a_rename_or_a_new_key_type_revalidates_only_the_linked_tables() {
    let mut stored = StoredCatalog::default();
    apply(
        &mut stored,
        "create table teams (id int primary key);
         create table budgets (id int primary key references teams);
         create table costs (id int primary key, budget int references budgets);
         create table receipts (id int primary key, cost int references costs);
         create table unrelated (id int primary key)",
    );
    for (statement, expected) in [
        ("alter table teams rename to groups", &["budgets", "groups"][..]),
        ("alter table teams alter id type bigint", &["budgets", "costs", "teams"]),
        ("alter table teams force row level security", &["teams"]),
    ] {
        let revalidated = run_guarded(|| {
            let mut reader = StoredState::load(&stored)?.start_reader();
            reader.origin = Some(0);
            reader.apply(statement)?;
            assert!(!reader.revalidates_all, "{statement}");
            Ok(reader.revalidated)
        });
        let names: Vec<_> = revalidated.unwrap().into_iter().map(|key| key.name).collect();
        assert_eq!(names, expected, "{statement}");
        assert_fully_derived(
            &apply_plan(&stored, &try_plan(&stored, statement).unwrap()),
            statement,
        );
    }
}

#[test]
fn a_repeated_plan_derives_nothing_again() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, INITIAL_SCHEMA);
    let [first, second] = [(); 2].map(|()| {
        let plan = try_plan(&stored, "alter table teams add size int").unwrap();
        assert_eq!(plan.definitions, None);
        StoredState::load(&apply_plan(&stored, &plan)).unwrap().derivation
    });
    assert!(Arc::ptr_eq(&first, &second));
}

#[test]
fn a_new_owner_restricts_a_sequence_whose_grants_stay_the_same() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, INITIAL_SCHEMA);
    apply(&mut stored, "create sequence tickets; grant all on sequence tickets to editor");
    let plan = try_plan(&stored, "alter sequence tickets owner to editor").unwrap();
    stored = apply_plan(&stored, &plan);
    assert!(stored.definitions.sequence_usage.iter().any(|it| it.sequence == "public.tickets"));
    assert_fully_derived(&stored, "");
}

fn convert_entries(stored: &mut StoredCatalog) {
    let conversion = crate::plan_entry_conversion(stored).unwrap();
    for (name, table) in conversion.tables {
        let known = stored.collections.get(&name).unwrap();
        let converted = StoredCollection { table: Some(table), ..StoredCollection::clone(known) };
        stored.collections.insert(converted.into());
    }
    stored.definitions = conversion.definitions.into();
}

#[test]
fn the_conversion_moves_each_entry_to_its_table() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, INITIAL_SCHEMA);
    apply(&mut stored, "alter publication supabase_realtime add table teams");
    apply(&mut stored, "revoke all on members from anon; create sequence tickets");
    let before = stored.definitions.clone();
    stored.feature_level = FEATURE_LEVEL_12;
    convert_entries(&mut stored);

    let after = &stored.definitions;
    let is_named =
        |name: &str| after.sequences.iter().any(|it| format!("{}.{}", it.schema, it.name) == name);
    assert!(after.sequence_usage.iter().all(|it| is_named(&it.sequence)));
    assert!(after.client_rules.is_empty() && after.closed_access.is_empty());
    let records = stored.collections.iter().flat_map(|it| &it.table);
    let tables: Vec<_> = records.map(|it| it.access.as_deref().unwrap()).collect();
    let rules: Vec<_> = tables.iter().flat_map(|it| it.client_rules.clone()).collect();
    assert!(!rules.is_empty() && rules == before.client_rules);
    let closed: Vec<_> = tables.iter().flat_map(|it| &it.closed_access).collect();
    assert!(!closed.is_empty() && before.closed_access.iter().all(|it| closed.contains(&it)));
    let usage = tables.iter().flat_map(|it| &it.sequence_usage).chain(&after.sequence_usage);
    let mut usage: Vec<_> = usage.cloned().collect();
    usage.sort_by(|left, right| left.sequence.cmp(&right.sequence));
    assert_eq!(usage, before.sequence_usage);
    assert_fully_derived(&stored, "");
}

/// The native API drops only the table's record, and a sequence without entries is open.
#[test]
fn the_entries_of_a_sequence_outlast_the_table_that_owns_it() {
    let mut stored = StoredCatalog { feature_level: FEATURE_LEVEL_12, ..StoredCatalog::default() };
    apply(&mut stored, "create table tickets (id uuid primary key, number serial)");
    let shared = &stored.definitions.sequence_usage;
    assert!(shared.iter().any(|it| it.sequence == "public.tickets_number_seq"));
}

#[test]
fn the_definitions_of_a_table_rewrite_no_other_record() {
    let mut stored = StoredCatalog { feature_level: FEATURE_LEVEL_12, ..StoredCatalog::default() };
    apply(&mut stored, INITIAL_SCHEMA);
    apply(&mut stored, "create schema tenant; create table tenant.extra (id serial primary key)");
    for statement in [
        "create table extra (id serial primary key, team int)",
        "alter table extra add foreign key (team) references teams",
        "revoke all on extra from anon",
        "alter publication supabase_realtime add table extra",
        "alter table extra owner to editor",
        "drop table extra",
    ] {
        let before = run_guarded(|| Ok(StoredState::load(&stored)?.derivation)).unwrap();
        let plan = apply(&mut stored, statement);
        assert_eq!(plan.definitions, None, "{statement}");
        assert!(plan.collections.iter().map(|it| &it.name).eq(["extra"]), "{statement}");
        let after = run_guarded(|| Ok(StoredState::load(&stored)?.derivation)).unwrap();
        let derived = after.list_unshared(&before).map(|(key, _)| key);
        assert!(
            derived.into_iter().all(|key| *key == FullName::new("public", "extra")),
            "{statement}"
        );
    }
}
