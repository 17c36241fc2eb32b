//! Prepared statements: inference of parameter types, and the cache.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::testing::MemoryDatabase;
use aerodb_sql::{SqlResult, SqlType, SqlValue};

fn create_database() -> MemoryDatabase {
    let mut database = MemoryDatabase::default();
    let script = "create table t (id int primary key, price numeric(8,2), day date, tags text[]);
        insert into t values (1, 2.5, '2026-01-01', '{a}');
        create function twice(n bigint) returns bigint language sql stable as 'select 2 * n'";
    database.run(script).unwrap();
    database
}

fn run_with(database: &mut MemoryDatabase, source: &str, parameter: &str) -> SqlResult<String> {
    let prepared = database.catalog.prepare(source, &[], None)?;
    database.with_session(|session| {
        let value = session.parse_parameter(&prepared, 0, parameter)?;
        Ok(session.execute_prepared(&prepared, &[value])?.rows[0][0].to_string())
    })
}

#[test]
fn parameters_get_the_types_that_postgres_infers() {
    let database = create_database();
    let mut differences = Vec::new();
    for (source, expected) in [
        ("select $1", "text"),
        ("select $1::int, $1", "integer"),
        ("select * from t where id = $1 limit $2 offset $3", "integer,bigint,bigint"),
        ("select * from t where id = any($1) and $2 = any(tags)", "integer[],text"),
        ("select * from t where id in ($1, $2) or $3", "integer,integer,boolean"),
        ("select * from t where day between $1 and $2", "date,date"),
        ("select * from t where (day, id) > ($1, $2)", "date,integer"),
        ("select * from t where (day, id) in (($1, $2))", "date,integer"),
        ("select coalesce($1, price), twice($2), id + $3 from t", "numeric,bigint,integer"),
        ("select case when $1 then $2 else day end from t", "boolean,date"),
        ("select price + $1, count(*) from t group by price + $1", "numeric"),
        ("select distinct coalesce(day, $1) from t order by coalesce(day, $1)", "date"),
        ("select id from t union select $1", "integer"),
        ("insert into t values ($1, $2), ($3, $4)", "integer,numeric,integer,numeric"),
        ("insert into t (id, day) select $1, $2 where true", "integer,date"),
        ("insert into t values ($1) on conflict (id) do update set day = $2", "integer,date"),
        ("update t set tags = $1, (day, price) = ($2, $3)", "text[],date,numeric"),
        ("select $2", sqlstate::INDETERMINATE_DATATYPE.as_str()),
        ("select missing from t where id = $1", sqlstate::UNDEFINED_COLUMN.as_str()),
    ] {
        let prepared = database.catalog.prepare(source, &[], None).unwrap();
        let types: Vec<_> = prepared.parameter_types().iter().map(ToString::to_string).collect();
        let found =
            prepared.describe().map_or_else(|error| error.code.to_string(), |_| types.join(","));
        if found != expected {
            differences.push((source, found));
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}

#[test]
fn plans_are_shared_by_source_types_and_path_until_a_definition_changes() {
    let mut database = create_database();
    let source = "select twice($1)";
    let first = database.catalog.prepare(source, &[], None).unwrap();
    let is_shared = |types: &[SqlType], path: Option<&[String]>| {
        Arc::ptr_eq(&first, &database.catalog.prepare(source, types, path).unwrap())
    };
    assert!(is_shared(&[], None));
    assert!(!is_shared(&[SqlType::Int4], None));
    assert!(!is_shared(&[], Some(&["other".to_owned()])));
    let replacement =
        "create or replace function twice(n bigint) returns bigint language sql return -n";
    database.run(replacement).unwrap();
    assert_eq!(run_with(&mut database, source, "4").unwrap(), "-4");
}

#[test]
fn a_cached_plan_costs_the_same_work_and_checks_privileges() {
    let mut database = create_database();
    database.run("revoke execute on function twice from public, anon").unwrap();
    let source = "select twice(id) from t where day = $1";
    // The first run builds the plan, and the second finds it in the cache.
    let units = [(); 2].map(|()| {
        assert_eq!(run_with(&mut database, source, "2026-01-01").unwrap(), "2");
        database.last_units
    });
    assert_eq!(units[0], units[1]);
    database.host.caller.is_owner = false;
    database.host.caller.role = "anon".to_owned();
    let error = run_with(&mut database, source, "2026-01-01").unwrap_err();
    assert_eq!(error.code, sqlstate::INSUFFICIENT_PRIVILEGE);
}

#[test]
fn the_cache_is_bounded_and_keeps_what_is_used() {
    let catalog = create_database().catalog;
    let used = catalog.prepare("select 1", &[], None).unwrap();
    let padding = "x".repeat(20_000);
    for number in 0..80 {
        catalog.prepare(&format!("select {number}, '{padding}'"), &[], None).unwrap();
        assert!(Arc::ptr_eq(&used, &catalog.prepare("select 1", &[], None).unwrap()));
    }
    // The large statements have filled the cache, but it stays within 32 MiB.
    assert!((16 << 20..=32 << 20).contains(&catalog.count_prepared_bytes()));
}

#[test]
fn short_reads_use_a_unique_key_and_call_no_functions() {
    let catalog = create_database().catalog;
    for (source, expected) in [
        ("select price from t where id = 1", true),
        ("select * from t where id = $1 limit 1", true),
        ("select price from t where id > 1", false),
        ("select sum(id) from t where id between $1 and $2", true),
        ("select distinct price from t where id between $1 and $2 order by price", true),
        ("select price from t where id between $1 and 1000", false),
        ("select price from t where day = $1", false),
        ("select twice(id) from t where id = 1", false),
        ("select price from t where id = (select max(id) from t)", false),
        ("select price from t where id = 1 for update", false),
        ("delete from t where id = 1 returning price", false),
    ] {
        let prepared = catalog.prepare(source, &[], None).unwrap();
        let values = [SqlValue::Int(1), SqlValue::Int(100)];
        assert_eq!(prepared.is_short_read(&values), expected, "{source}");
    }
}

#[test]
fn point_writes_change_one_row_without_cascades() {
    let catalog = create_database().catalog;
    for (source, is_referenced, expected) in [
        ("insert into t (id) values ($1)", true, true),
        ("insert into t (id) values (2), (3)", false, false),
        ("update t set price = price + 1 where id = $1", true, true),
        ("update t set id = 2 where id = $1", true, false),
        ("delete from t where id = $1", false, true),
        ("delete from t where id = $1", true, false),
        ("delete from t where id > $1", false, false),
    ] {
        let prepared = catalog.prepare(source, &[], None).unwrap();
        assert_eq!(prepared.is_point_write(&catalog, |_| is_referenced), expected, "{source}");
    }
}

#[test]
fn long_names_of_schemaless_tables_and_their_fields_are_not_truncated() {
    let table = "t".repeat(64);
    let field = "f".repeat(80);
    let mut database = MemoryDatabase::default();
    let script = format!(
        "create schemaless table {table} (id text primary key);
         insert into {table} (id, {field}) values ('a', 7)"
    );
    database.run(&script).unwrap();
    let query = format!("select {field}::int from {table} where id = $1");
    assert_eq!(run_with(&mut database, &query, "a").unwrap(), "7");
}

#[test]
fn stored_routines_keep_their_long_names() {
    let name = "f".repeat(70);
    let create = format!("create function {name}() returns int language sql as 'select 1'");
    let caller = format!("create function caller() returns int language sql as 'select {name}()'");
    let empty = aerodb_sql::SqlCatalog::default();
    for statement in [&create, &caller, &format!("do $$ begin perform {name}(); end $$")] {
        assert!(!empty.truncate_identifiers(statement).contains(&name), "{statement}");
        for stored in [&create, &caller] {
            let catalog = empty.with_routine(stored).unwrap();
            assert_eq!(catalog.truncate_identifiers(statement), statement.as_str());
        }
    }
}

#[test]
fn parameters_that_are_compared_with_names_are_truncated() {
    let mut database = MemoryDatabase::default();
    let long = "a".repeat(70);
    let list = format!("{{{long}}}");
    for (test, parameter, expected) in
        [("= $1", &long, "1"), ("= any ($1)", &list, "1"), ("= $1::text", &long, "0")]
    {
        let query = format!("select (repeat('a', 63)::name {test})::int");
        assert_eq!(run_with(&mut database, &query, parameter).unwrap(), expected, "{test}");
    }
}
