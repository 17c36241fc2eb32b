//! Tests the steps that are planned for a migration of tables that already have rows.
//!
//! An integer column that references a primary key is stored as a document ID instead of a JSON
//! number. This *stored form* must not change when a foreign key is added to or dropped from a
//! populated table.

use aerodb_proto::SqlTableSchema;
use aerodb_sql::SqlState;
use aerodb_sql::base::sqlstate;

use super::*;
use crate::migration::{MigrationInputs, StepAction, plan_migration};
use crate::planning::upgrade::read_translations;
use crate::planning::{DefinitionPlan, SqlFile, StoredCatalog, apply_plan, plan_files};

const LIBRARY: &str = "
    create table authors (id bigint primary key);
    create table books (id bigint primary key, author bigint, editor bigint references authors)";
const SWAP_KEYS: &str = "alter table books add foreign key (author) references authors,
    drop constraint books_editor_fkey";

fn define(script: &str) -> StoredCatalog {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, script);
    stored
}

/// Plans `script` as if every table had rows.
fn migrate(stored: &mut StoredCatalog, script: &str) -> SqlResult<Vec<StepAction>> {
    let collections = stored.collections.clone();
    let populated = crate::CollectionSet::matching(move |name| collections.get(name).is_some());
    let mut inputs = MigrationInputs { populated, ..MigrationInputs::default() };
    let mut review =
        |before: &StoredCatalog, plan: &DefinitionPlan| SqlResult::Ok(apply_plan(before, plan));
    let planned = plan_migration(stored, &mut inputs, script, &mut review)?;
    Ok(planned.steps.into_iter().map(|step| step.action).collect())
}

/// The table of each step that verifies rows and fails with `code`.
fn list_verified(actions: &[StepAction], code: SqlState) -> Vec<&str> {
    let tables = actions.iter().filter_map(|action| match action {
        StepAction::Verify { rows, sqlstate, .. } if *sqlstate == code => Some(rows.table.as_str()),
        _ => None,
    });
    tables.collect()
}

fn find_record<'s>(stored: &'s StoredCatalog, name: &str) -> &'s SqlTableSchema {
    stored.collections.iter().find(|it| it.name == name).unwrap().table.as_ref().unwrap()
}

#[test]
fn integer_columns_keep_their_stored_form_when_keys_change() {
    let mut stored = define(LIBRARY);
    let actions = migrate(&mut stored, SWAP_KEYS).unwrap();
    assert_eq!(list_verified(&actions, sqlstate::FOREIGN_KEY_VIOLATION), ["public.books"; 2]);
    apply(&mut stored, "alter table books rename editor to reviewer");
    let books = find_record(&stored, "books");
    // `author` remains a number, and `reviewer` a document ID. A native reference needs an ID, so
    // SQL enforces the new key on `author`, with the help of an index.
    assert!(!books.columns[1].stores_integer_id && books.columns[2].stores_integer_id);
    assert!(!books.foreign_keys[0].has_reference);
    assert_eq!(find_record(&stored, "authors").referenced_by, ["books"]);
    let translated = read_translations(&stored).unwrap();
    assert!(translated["books"].references.is_empty());
    assert_eq!(translated["books"].indexes[0].name, "books_author_fkey_rows");

    // A restore creates the tables from their sources.
    let files = ["authors", "books"]
        .map(|name| SqlFile { name, content: &find_record(&stored, name).source });
    let restored = plan_files(&StoredCatalog::default(), &files).unwrap();
    // Sources do not state the order in which keys were created.
    let mut expected = books.clone();
    expected.declaration.as_mut().unwrap().foreign_keys[0].creation_order = 0;
    assert_eq!(find_change(&restored, "books").table, Some(expected));

    // Resetting the option would change the stored form of the existing rows.
    let reset = "alter table books alter reviewer reset (aerodb.stored_as)";
    assert_eq!(
        migrate(&mut stored, reset).unwrap_err().code,
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE
    );
}

#[test]
fn a_type_change_moves_composite_values_with_null_fields() {
    let mut stored =
        define("create type pair as (a int, b int); create table t (id int primary key, n text)");
    let actions = migrate(&mut stored, "alter table t alter n type pair using n::pair").unwrap();
    assert!(actions.iter().any(|action| {
        matches!(action, StepAction::Write { rows, .. } if rows.filter.starts_with("num_nulls"))
    }));
}

#[test]
fn a_type_change_writes_each_row_twice() {
    let mut stored = define("create table t (id int primary key, n int)");
    let actions = migrate(&mut stored, "alter table t alter n type text").unwrap();
    let writes = actions.iter().filter(|it| matches!(it, StepAction::Write { .. }));
    assert_eq!(writes.count(), 2);
}

#[test]
fn a_column_is_converted_after_those_that_read_it() {
    let mut stored = define("create table bills (id int primary key, net int, tax int)");
    let net = "alter net type numeric using net / 100.0";
    let tax = "alter tax type numeric using net * tax";
    let mut defined = Vec::new();
    for action in migrate(&mut stored, &format!("alter table bills {net}, {tax}")).unwrap() {
        if let StepAction::Define { statements, .. } = action {
            defined.extend(statements);
        }
    }
    assert_eq!(defined, [tax, net].map(|action| format!("alter table bills {action}")));

    // Each conversion reads the other column, so no order works.
    let swap = "alter table bills alter net type int using tax, alter tax type int using net";
    assert_eq!(
        migrate(&mut stored, swap).unwrap_err().code,
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE
    );
}

#[test]
fn the_columns_of_a_query_are_found_without_running_it() {
    let stored = define("create table t as select n from generate_series(1, 99999) n with no data");
    assert_eq!(find_record(&stored, "t").columns[0].name, "n");
}

#[test]
fn a_changed_domain_applies_to_every_table_that_uses_it() {
    let mut stored =
        define("create domain score as int; create table a (x score); create table b (x score)");
    for (action, code) in [
        ("add check (value <= 100)", sqlstate::CHECK_VIOLATION),
        ("set not null", sqlstate::NOT_NULL_VIOLATION),
    ] {
        let actions = migrate(&mut stored, &format!("alter domain score {action}")).unwrap();
        let verified = list_verified(&actions, code);
        assert!(verified.contains(&"public.a") && verified.contains(&"public.b"), "{action}");
    }
    for action in [
        "rename constraint score_check to capped",
        "validate constraint capped",
        "drop constraint capped",
        "drop constraint if exists capped",
        "drop not null",
        "set default 5",
    ] {
        let actions = migrate(&mut stored, &format!("alter domain score {action}")).unwrap();
        // No row can violate these changes, so the definition is the only step.
        assert_eq!(actions.len(), 1, "{action}");
    }
    let record = find_record(&stored, "a");
    assert!(record.checks.is_empty() && !record.columns[0].not_null);
    assert_eq!(record.columns[0].expression, "5");
}

#[test]
fn only_a_trigger_on_truncate_prevents_it() {
    for (events, is_refused) in [("update of truncate", false), ("insert or truncate", true)] {
        let mut stored = define(&format!(
            "create table t (truncate int);
             create function f() returns trigger language plpgsql as 'begin return null; end';
             create trigger audit after {events} on t execute function f()"
        ));
        assert_eq!(migrate(&mut stored, "truncate t").is_err(), is_refused, "{events}");
    }
}

#[test]
fn truncate_empties_each_table_once_and_a_cycle_in_one_step() {
    let mut stored = define(LIBRARY);
    assert_eq!(migrate(&mut stored, "truncate books, books").unwrap().len(), 1);
    apply(&mut stored, "alter table authors add debut bigint references books");
    let actions = migrate(&mut stored, "truncate authors, books").unwrap();
    assert!(matches!(actions[..], [StepAction::Truncate { .. }]), "{actions:?}");
}

/// A statement trigger fires even if no row is deleted, so the planner must then assume that
/// `authors` has rows.
#[test]
fn a_statement_trigger_of_an_empty_table_can_fill_another() {
    for (level, can_fill) in [("row", false), ("statement", true)] {
        let mut stored = define(&format!(
            "{LIBRARY};
            create function fill() returns trigger language plpgsql as
              'begin insert into authors values (1); return null; end';
            create trigger fill after delete on books for each {level} execute function fill()"
        ));
        let mut inputs = MigrationInputs::default();
        let mut review =
            |before: &StoredCatalog, plan: &DefinitionPlan| SqlResult::Ok(apply_plan(before, plan));
        plan_migration(&mut stored, &mut inputs, "delete from books", &mut review).unwrap();
        assert_eq!(inputs.populated.contains("authors"), can_fill, "{level}");
    }
}

/// The runner can halve a batch that exceeds a limit only between statements.
#[test]
fn replica_mode_divides_an_insert_whose_constraint_searches_the_table() {
    let rows: Vec<_> = (0..25).map(|at| format!("('[{at},{at}]')")).collect();
    let rows = rows.join(", ");
    let seed = format!("set session_replication_role = replica; insert into t values {rows}");
    for (constraint, count) in [("", 1), (", exclude using gist (during with &&)", 3)] {
        let mut stored = define(&format!("create table t (during int4range{constraint})"));
        let actions = migrate(&mut stored, &seed).unwrap();
        let [StepAction::Load(statements)] = &actions[..] else { panic!("{actions:?}") };
        assert_eq!(statements.len(), count);
    }
}

#[test]
fn replica_mode_divides_an_upsert_whose_constraint_searches_the_table() {
    let table = "create table t (id int unique, span int4range, exclude using gist (span with &&))";
    for (row_count, action) in [(30, "nothing"), (1_000, "update set span = excluded.span")] {
        let rows: Vec<_> = (0..row_count).map(|at| format!("({at}, '[{at},{at}]')")).collect();
        let rows = rows.join(", ");
        let seed = format!(
            "set session_replication_role = replica;
            insert into t values {rows} on conflict (id) do {action}"
        );
        let actions = migrate(&mut define(table), &seed).unwrap();
        let counts = actions.iter().map(|step| match step {
            StepAction::Load(statements) => statements.len(),
            _ => 0,
        });
        assert_eq!(counts.sum::<usize>(), row_count / 10);
    }
}
