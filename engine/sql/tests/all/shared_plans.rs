//! Tests which statements share a plan when they differ only in their literals, and that sharing
//! does not change their results.

use std::sync::Arc;

use aerodb_sql::testing::MemoryDatabase;
use aerodb_sql::{PreparedStatement, SavedTables, SqlResult, parse_session_script};

use crate::{describe, set_up};

const SCHEMA: &str = "
    create table t (id int primary key, n int, price numeric(4,2), label varchar(4), code char(3),
        note text, tag name, day date, seen timestamptz, doc jsonb);
    create schemaless table loose (id text primary key);
    insert into t values (1, 10, 2.5, 'a', 'a', 'it''s', 'a', '2026-01-01', null, '[1]');
    insert into t (id, n) values (2, -20)";

fn prepare(database: &MemoryDatabase, source: &str) -> SqlResult<Arc<PreparedStatement>> {
    database.catalog.prepare_with_tables(source, &[], &[], None, &SavedTables::default())
}

/// Everything that a client learns from preparing and running a statement.
fn observe(database: &mut MemoryDatabase, prepared: &PreparedStatement) -> SqlResult<String> {
    let columns = prepared.describe()?;
    let result = database.with_session(|session| session.execute_prepared(prepared, &[]))?;
    let parameters = prepared.parameter_types();
    Ok(format!("{parameters:?} {columns:?} {result:?} {}", prepared.is_short_read(&[])))
}

/// Runs `pattern` twice, with each of the `literals` in place of `?`. Checks that the results equal
/// those of a database that shares no plans. Returns whether the two statements share a plan.
fn compare_runs(pattern: &str, literals: [&str; 2]) -> bool {
    let mut database = set_up(SCHEMA);
    let mut reference = set_up(SCHEMA);
    let [first, second] = literals.map(|literal| {
        let source = pattern.replace('?', literal);
        let prepared = prepare(&database, &source);
        let written = reference.catalog.prepare(&source, &[], None);
        let found = prepared.clone().and_then(|it| observe(&mut database, &it));
        assert_eq!(found, written.and_then(|it| observe(&mut reference, &it)), "{source}");
        let all = "select * from t order by id";
        assert_eq!(describe(&mut database, all), describe(&mut reference, all), "{source}");
        prepared.ok()
    });
    first.zip(second).is_some_and(|(first, second)| first.shares_plan_with(&second))
}

#[test]
fn compared_and_written_values_share_a_plan() {
    for (pattern, literals) in [
        ("SELECT n FROM t WHERE id=?", ["1", "2"]),
        ("select 5, 'x', n from t where n between ? and 99 order by 3 limit 1", ["-20", "0"]),
        ("select sum(n) from t where id in (?, 7) and note like 'i%'", ["1", "2"]),
        ("select id from t where id < ?", ["3000000000", "-9223372036854775808"]),
        ("select id from t where price = ?", ["2.50", "2.504"]),
        ("select id from t where price = ?", ["'2.50'", "'2.504'"]),
        ("select id from t where note = ? /* = 1 */", ["'it''s'", "'\\'"]),
        ("select id from t where code = ? and label <> ?", ["'a  '", "'too long'"]),
        ("select id from t where day >= ?::date", ["'2026-01-01'", "'2026-01-02'"]),
        ("update t set n = n + ? where id = 1 returning n, 1", ["-5", "2147483647"]),
        ("update t set price = ?", ["1.005", "100.0"]),
        ("update t set label = ?, code = ?, doc = ?", ["'1'", "'[]     '"]),
        ("update t set label = ?::varchar(2)", ["'a'", "'too long'"]),
        ("insert into t (id, note) values (?, 'a'), (9, lower('B'))", ["3", "1"]),
        ("insert into t (id) values (?) on conflict (id) do update set n = ?", ["1", "3"]),
        ("delete from t where id = ?", ["'1'", "'5'"]),
    ] {
        assert!(compare_runs(pattern, literals), "{pattern}");
    }
}

#[test]
fn values_that_affect_the_plan_or_fail_are_bound_as_written() {
    for (pattern, literals) in [
        ("select id, n from t where id > 0 order by ?", ["1", "2"]),
        ("select id from t where id > 0 limit ?", ["1", "2"]),
        ("select id from t where id > 0 and note like ?", ["'i%'", "'%s'"]),
        ("select id from t where id = ?", ["1", "1.5"]),
        ("select id from t where id = ?", ["1e+0", "2e+0"]),
        ("select id from t where id = ?", ["'1'", "'one'"]),
        ("select id from t where id = ? and missing", ["1", "1000000"]),
        ("select id from t where id = ? and and", ["1", "1000000"]),
        ("select \"$1\" from t where id = ?", ["1", "2"]),
        ("select id from t where note = ?::text", ["-1", "-2"]),
        ("select id from t where note = ?\n'''s'", ["'it'", "'he'"]),
        ("select id from t where tag = ?", ["'a'", "'b'"]),
        ("select id from t where ctid = ?", ["'a'", "'(0,1)'"]),
        ("select id from t where day < ?", ["'2026-01-02'", "'today'"]),
        ("select id from t where seen < ?", ["'2026-01-01 00:00+00'", "'2026-01-01 00:00'"]),
        ("select id from loose where size = ?", ["'1'", "'2'"]),
        ("update t set label = ? where id = 0", ["'a'", "'too long'"]),
    ] {
        assert!(!compare_runs(pattern, literals), "{pattern}");
    }
}

#[test]
fn plain_queries_are_split_as_the_tokenizer_splits_them() {
    for script in [
        " SELECT c FROM t WHERE id=$1 ;\n",
        "update t set a = ';', \"b;\" = -1.5;;",
        "select 1; delete from t",
        "select pgmq.create('jobs')",
        "select 1 -- ;",
        "select ';",
    ] {
        // A comment disables the fast path for plain queries, so this uses the tokenizer.
        let commented = format!("{script}/**/");
        assert_eq!(parse_session_script(script), parse_session_script(&commented), "{script}");
    }
}
