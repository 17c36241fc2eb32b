//! Under streaming limits, the memory of a write does not depend on the number of its rows.

use std::sync::Arc;

use aerodb_sql::testing::{FullDisk, MemoryDatabase, MemoryDisk};
use aerodb_sql::value::wire::{pack_values, unpack_values};
use aerodb_sql::{JsonValue, SpoolTarget, SpooledList, SqlLimits, SqlValue};

use crate::{check, set_up};

const OUT_OF_MEMORY: &str = "53200";
const CARDINALITY_VIOLATION: &str = "21000";

/// Creates a table of 6 MB, with a memory limit of 2 MiB.
fn set_up_wide_table() -> MemoryDatabase {
    let mut db = set_up(
        "create table t (n int, body text);
         create function ignore_row() returns trigger language plpgsql
           as $$ begin return null; end $$",
    );
    db.limits = SqlLimits { memory_bytes_max: 2 << 20, ..SqlLimits::STREAMING };
    db.run("insert into t select g, repeat('x', 10000) || g from generate_series(1, 600) g")
        .unwrap();
    db
}

#[test]
fn writes_larger_than_the_memory_limit_succeed() {
    let db = &mut set_up_wide_table();
    for (statement, expected) in [
        ("update t set n = n + 1, body = body || 'y'", "(600,2,601)"),
        ("insert into t select n + 600, body from t", "(1200,2,1201)"),
        ("delete from t where n > 601", "(600,2,601)"),
        ("update t set n = n - 1 from generate_series(1, 2) g", "(600,1,600)"),
        (
            "merge into t using generate_series(1, 600) g on false
             when not matched then insert values (-g, repeat('x', 10000) || g)",
            "(1200,-600,600)",
        ),
        ("with gone as (delete from t returning body) select 1", "(0,,)"),
        (
            "do $$ begin for i in 1..600 loop
               insert into t values (i, repeat('x', 10000));
             end loop; end $$",
            "(600,1,600)",
        ),
    ] {
        // A join buffers its right side, which must fit in memory.
        let is_join = statement.contains("generate_series");
        db.limits.memory_bytes_max = if is_join { 8 << 20 } else { 2 << 20 };
        check(db, &format!("{statement}; select count(*), min(n), max(n) from t"), expected);
    }
}

#[test]
fn a_series_is_generated_on_demand() {
    let db = &mut MemoryDatabase { limits: SqlLimits::STREAMING, ..MemoryDatabase::default() };
    check(db, "select * from generate_series(1, 2000000000) limit 2", "(1) (2)");
    check(db, "select generate_series(1, 2000000000), unnest(array[7]) limit 2", "(1,7) (2,)");
    check(db, "select generate_series(2, 1, -1), generate_series(1, 3)", "(2,1) (1,2) (,3)");
    check(db, "select generate_series(1, null::int)", "");
}

#[test]
fn an_upsert_finds_a_repeated_row_in_an_earlier_slice() {
    let db = &mut set_up_wide_table();
    db.run("create table u (n int primary key, body text)").unwrap();
    let upsert = |key: &str| {
        format!(
            "insert into u select {key}, body from t where n <= 300
             on conflict (n) do update set body = excluded.body; select count(*) from u"
        )
    };
    check(db, &upsert("n"), "(300)");
    check(db, &upsert("n"), "(300)");
    // Rows 50 and 300 get the same key. They are more than 1 MiB apart, so they are written in
    // different batches (slices).
    check(db, &upsert("case n when 300 then 50 else n end"), CARDINALITY_VIOLATION);
}

#[test]
fn rows_that_triggers_need_count_as_memory_without_a_disk() {
    for trigger in [
        "trigger a after delete on t for each row",
        "trigger a after delete on t referencing old table as gone for each statement",
        "constraint trigger a after delete on t deferrable initially deferred for each row",
    ] {
        let db = &mut set_up_wide_table();
        db.run(&format!("create {trigger} execute function ignore_row()")).unwrap();
        check(db, "delete from t", OUT_OF_MEMORY);
        check(db, "delete from t where n <= 50; select count(*) from t", "(550)");
    }
}

#[test]
fn rows_that_triggers_need_overflow_to_a_disk() {
    let by_row = "values (old.n, old.body = repeat('x', 10000) || old.n)";
    let by_table = "select n, body = repeat('x', 10000) || n from gone";
    for (trigger, rows) in [
        ("trigger a after delete on t for each row", by_row),
        ("trigger a after delete on t referencing old table as gone for each statement", by_table),
        (
            "constraint trigger a after delete on t deferrable initially deferred for each row",
            by_row,
        ),
    ] {
        let db = &mut set_up_wide_table();
        db.host.spool = Some(SpoolTarget { disk: &MemoryDisk, batch_bytes: 64 << 10 });
        let script = format!(
            "create table seen (n int, is_intact boolean);
             create function record_rows() returns trigger language plpgsql
               as $$ begin insert into seen {rows}; return null; end $$;
             create {trigger} execute function record_rows();
             delete from t; select count(*), sum(n) from seen where is_intact"
        );
        // 180,300 is the sum of 1 to 600, so every row arrived intact.
        check(db, &script, "(600,180300)");
    }
}

#[test]
fn a_clone_of_a_spooled_list_survives_truncation_and_appends() {
    let target = Some(SpoolTarget { disk: &MemoryDisk, batch_bytes: 100 });
    let append = |list: &mut SpooledList<String>, letters: &str| {
        for letter in letters.chars() {
            list.push(letter.to_string());
            list.overflow(target).unwrap();
            assert!(list.recent().len() < 4);
        }
    };
    let join = |list: &mut SpooledList<String>| -> String {
        (0..list.len()).map(|at| list.read(at).unwrap().clone()).collect()
    };
    let letters = "abcdefghij";
    for length in 0..=letters.len() {
        let mut list = SpooledList::default();
        append(&mut list, letters);
        let mut saved = list.clone();
        assert_eq!(list.read(0).unwrap(), "a");
        list.truncate(length);
        append(&mut list, "UVWXYZ");
        append(&mut saved, "klmn");
        assert_eq!(join(&mut list), format!("{}UVWXYZ", &letters[..length]));
        assert_eq!(join(&mut saved), "abcdefghijklmn");
    }
}

#[test]
fn packed_jsonb_keeps_nul() {
    let values = vec![SqlValue::Json(JsonValue::String("a\0b".into()))];
    let mut bytes = Vec::new();
    pack_values(&values, &mut bytes);
    assert_eq!(unpack_values(&bytes).unwrap(), values);
}

#[test]
fn rows_that_triggers_need_count_as_memory_on_a_full_disk() {
    let db = &mut set_up_wide_table();
    db.host.spool = Some(SpoolTarget { disk: &FullDisk, batch_bytes: 64 << 10 });
    db.run("create trigger a after delete on t for each row execute function ignore_row()")
        .unwrap();
    check(db, "delete from t where n <= 50; select count(*) from t", "(550)");
    check(db, "delete from t", OUT_OF_MEMORY);
}

#[test]
fn two_alternating_readers_do_not_reload_their_batches() {
    let mut list = SpooledList::default();
    for letter in ["a", "b", "c"] {
        list.push(Arc::new(letter.to_owned()));
    }
    list.overflow(Some(SpoolTarget { disk: &MemoryDisk, batch_bytes: 1 })).unwrap();
    let first = list.read(0).unwrap().clone();
    for (at, letter) in [(1, "b"), (2, "c")] {
        let other = list.read(at).unwrap().clone();
        assert_eq!(other.as_str(), letter);
        assert!(Arc::ptr_eq(&other, list.read(at).unwrap()));
        assert!(Arc::ptr_eq(&first, list.read(0).unwrap()));
    }
}
