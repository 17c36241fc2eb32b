//! Operators return the same rows from temporary files as from memory.

use std::sync::Arc;

use aerodb_sql::testing::{FullDisk, MemoryDatabase};
use aerodb_sql::{SpillThreshold, SqlLimits};

use crate::{check, set_up};

const AMPLE_BYTES: usize = 64 << 20;
const SCARCE_BYTES: usize = 64 << 10;

/// Each needs more than [`SCARCE_BYTES`] for the table of [`set_up_rows`].
const QUERIES: [&str; 27] = [
    "select n, word from t order by word desc nulls last, k",
    "select n from t order by k nulls first, word offset 2900 limit 20",
    "select word, count(*), sum(n), min(k), array_agg(n order by k, n) from t group by 1",
    "select k, word, grouping(k), avg(n) filter (where n > 9) from t group by cube (k, word)",
    "select count(distinct word), sum(distinct n / 2), max(n) from t",
    "select k, count(distinct word), string_agg(distinct left(word, 1), '') from t group by k",
    "select percentile_cont(0.3) within group (order by n), mode() within group (order by k),
       dense_rank(70) within group (order by n / 2), stddev(n), corr(n, k) from t",
    "select distinct word from t",
    "select distinct on (word) word, n from t order by word, n desc",
    "select word from t union select upper(word) from t",
    "select word from t intersect select word from t where n > 500",
    "select word from t intersect all select word from t where n > 500",
    "select word from t except all select word from t where n > 500",
    "select a.n, b.n from t a join t b using (word)",
    "select a.n, b.n from t a left join t b on a.word = b.word and a.n < b.n",
    "select a.n, b.n from t a full join t b on a.word = b.word and a.n < b.n order by 1, 2",
    "select g, n from generate_series(0, 2) g left join t on n * 0 = g",
    "select g, n from generate_series(0, 2) g left join t on n > g",
    "select rank() over (partition by k order by word), lag(n, 2, 0) over (order by n desc) from t",
    "select sum(n) filter (where k > 1) over (order by n / 3 range 2 preceding) from t",
    "select ntile(7) over (), stddev(n) over (), last_value(word) over (order by k) from t",
    "select count(*) over (order by n / 2 groups 1 preceding exclude ties) from t",
    "with c as (select n, word from t) select * from c union all select * from c",
    "with recursive r as (select n from t union select (n + 1000) % 5000 from r) select n from r",
    "select n from t where n in (select n * 2 from t group by 1)",
    "select upper(word) not in (select word from t offset 1) from t",
    "select g > all (select n from t) from generate_series(2999, 3001) g",
];

pub(crate) fn spill_after_three_rows() -> SqlLimits {
    SqlLimits::DETACHED.with_spilling(SpillThreshold { memory_bytes: AMPLE_BYTES, rows_max: 3 })
}

/// Limits under which operators spill only for lack of memory, whatever their number of rows.
fn spill_beyond(memory_bytes: usize) -> SqlLimits {
    SqlLimits::timed(memory_bytes)
        .with_spilling(SpillThreshold { memory_bytes, rows_max: usize::MAX })
}

/// Creates the table `t` with `count` rows. `n` is unique. `k` and `word` have duplicates and
/// nulls, and `word` mixes cases and accents to exercise the collation.
fn set_up_rows(count: usize) -> MemoryDatabase {
    let mut db = set_up("create table t (n int, k int, word text)");
    db.limits = SqlLimits::STREAMING;
    let word = "substr('aBéA', 1 + g % 4, 1) || nullif(g * 7 % 1200, 7)";
    db.run(&format!(
        "insert into t select g, nullif(g % 5, 0), {word} from generate_series(1, {count}) g"
    ))
    .unwrap();
    db
}

/// Checks that `query` returns the same rows in the same order under `limits` as in memory. The
/// result is a checksum, because the rows themselves would count as memory.
fn compare(db: &mut MemoryDatabase, query: &str, limits: SqlLimits) {
    let query = format!(
        "select count(*), sum(ascii(md5(line)) * ordinal), max(md5(line || ordinal))
         from (select q::text as line, row_number() over () as ordinal from ({query}) q) numbered"
    );
    db.limits = SqlLimits::timed(AMPLE_BYTES);
    let expected = db.run(&query).expect(&query).join(" ");
    db.limits = limits;
    check(db, &query, &expected);
}

#[test]
fn operators_return_the_same_rows_when_memory_forces_a_spill() {
    let db = &mut set_up_rows(3_000);
    for query in QUERIES {
        compare(db, query, spill_beyond(SCARCE_BYTES));
    }
}

#[test]
fn operators_spill_after_three_rows() {
    let db = &mut set_up_rows(60);
    for query in QUERIES {
        compare(db, query, spill_after_three_rows());
    }
}

#[test]
fn each_type_keeps_its_order_and_its_equal_values() {
    let db = &mut MemoryDatabase::default();
    for (name, values) in [
        ("numeric", "1.0|1.00|-1.5|-1.55|0|0.00|0.01|1e30|-1e30|10|NaN|Infinity|-Infinity"),
        ("float8", "0|-0|NaN|Infinity|-Infinity|-1.5|-2|0.1"),
        ("text", "a|A|ab||é|e|B|_|10|9"),
        ("citext", "a|A|b|É|é"),
        ("char(3)", "a|a |B|ab"),
        ("bytea", r"\x|\x00|\x0000|\x0001|\xff"),
        ("interval", "1 mon|30 days|-1 hour|2 days"),
        ("jsonb", r#"[]|null|1|1.0|"a"|"B"|[2]|[1,1]|{}|{"a":[]}|true"#),
        ("text[]", "{}|{a}|{B}|{a,NULL}|{a,b}|{{a},{b}}|[0:0]={a}"),
        ("int4range", "empty|[1,3)|[1,2]|(,2)|[1,)"),
    ] {
        let rows = format!(
            "(select x::{name} as v from unnest(string_to_array('{values}|?', '|', '?')) x) s"
        );
        for query in [
            format!("select v from {rows} order by v"),
            format!("select v from {rows} order by v desc nulls last"),
            format!("select s from {rows} order by s"),
            format!("select distinct v from {rows}"),
            format!("select v, count(*) from {rows} group by v"),
        ] {
            compare(db, &query, spill_after_three_rows());
        }
    }
}

#[test]
fn a_subquery_that_outgrows_memory_does_not_rescan_for_each_row() {
    let db = &mut set_up_rows(3_000);
    db.host.size_factors.insert("t".to_owned(), 1);
    for condition in [
        "exists (select 1 from t b where b.n + 1 = a.n)",
        "(select count(*) from t b where b.n + 1 = a.n and b.n < a.n) > 0",
    ] {
        db.limits = spill_beyond(SCARCE_BYTES);
        db.host.examined_rows = 0;
        check(db, &format!("select count(*) from t a where {condition}"), "(2999)");
        // A scan for each outer row would read the table 3,000 times.
        assert!(db.host.examined_rows < 100 * 3_000, "{condition}: {}", db.host.examined_rows);
    }
}

#[test]
fn a_full_disk_fails_each_operator() {
    let db = &mut set_up_rows(3_000);
    db.limits = spill_beyond(SCARCE_BYTES);
    db.host.spill_disk = Arc::new(FullDisk);
    for query in QUERIES {
        // 53100 is `disk_full`.
        check(db, &format!("select max(q::text) from ({query}) q"), "53100");
    }
}
