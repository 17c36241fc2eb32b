//! Large reads: what each row costs, and what limits them.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use aerodb_sql::{ScalarExpression, SqlLimits, SqlValue, ValueDecoder};
use serde_json::json;

use super::*;
use crate::Limits;
use crate::document::json::{Value, convert_cell};
use crate::document::query_error::QueryError;
use crate::document::sql_values::{StoredForm, read_value};
use crate::storage::state::row_cell::RowCell;
use crate::testing::{count_allocations, create_index, delete, insert, patch, sign_in};

/// Several pages, so that rows are reused.
const ROWS: usize = 1_500;

fn add_sales(leader: &mut TestLeader, numbers: Range<usize>) {
    let build_row = |n: usize| {
        let mut row = json!({
            "id": format!("r{n:05}"), "n": n, "price": (n % 100) as f64 / 4.0,
            "day": format!("2026-{:02}-15", n % 12 + 1), "flag": format!("{:<3}", n % 3),
        });
        if !n.is_multiple_of(5) {
            row["note"] = json!(format!("{}{}", "é".repeat(n % 4), n % 7));
            row["quote"] = json!(format!("\"{}\"\n", n % 20));
            row["tags"] = json!(["a", "b,\"", "cc"][..n % 4]);
        }
        row
    };
    for rows in numbers.map(build_row).collect::<Vec<_>>().chunks(500) {
        accept(leader, &insert("c", &json!(rows).to_string()));
    }
}

fn create_sales(limits: Limits) -> TestLeader {
    let mut leader = TestLeader::with(limits);
    add_sales(&mut leader, 0..ROWS);

    // `!` marks a column as `NOT NULL`.
    let columns = [
        ("id", "text"),
        ("n", "int!"),
        ("price", "numeric(15,2)!"),
        ("day", "date!"),
        ("note", "text"),
        ("quote", "text"),
        ("tags", "text[]"),
        ("flag", "character(3)!"),
    ];
    define(&mut leader, None, &[("c", table(&columns, &["id"]))]);
    leader
}

#[test]
fn filters_joins_and_aggregates_do_not_allocate_for_each_row() {
    // A string that a hash table keeps needs its own memory, so these tables keep few strings.
    let sources = [
        "select count(*) from c where price between 1 and 20 and length(note) > 1 and flag <> '2'",
        "select flag, note, sum(price * (1 - price)), avg(n), max(day) from c group by 1, 2",
        "select date_trunc('month', day), count(distinct n) from c group by rollup (1)",
        "select count(*) from (select n, sum(price) from c group by n) totals",
        "select count(*) from (select distinct n, day from c) pairs",
        "select sum(a.price + b.price) from c a left join c b on b.n = a.n * 2",
        "select count(*) from c where note like '%é%' and id like 'r0%' and note not like '%3'",
        "select n from c where n % 5000 = 7 and price * 2 > 1",
        "select sum(distinct n), cardinality(array_agg(price order by day, n)) from c",
        "select count(*) from (select n from c union select -n from c except select 2 from c) u",
        "with cheap as (select n, price from c where price < 20) select sum(price) from cheap",
        "select count(*) from c where note ilike 'É%'",
        "select quote, count(*) from c where quote <> 'x' group by 1",
        "select sum(cardinality(tags)) from c where tags @> '{a}' and 'cc' = any(tags)",
        "select max(a.note) from c a join c b on b.n = a.n and b.day = a.day",
        // The first probes each open a scan. Their matches come late, so that few are needed
        // before the subquery is loaded, whatever the size of the table.
        "select count(*) from c a where exists (select from c b where b.n = 1400 - a.n)",
        "select count(*) from c a where exists (select from c where n = 1400 - a.n and day > a.day)",
        "select count(*) from c a where price >= (select avg(price) from c b where b.n = a.n)",
    ];
    let count_all = |leader: &TestLeader| {
        sources.map(|source| {
            // The first run also prepares the statement.
            let expected = query(leader, source);
            assert!(expected.starts_with("[["), "{source}: {expected}");
            count_allocations(|| assert_eq!(query(leader, source), expected))
        })
    };
    let mut leader = create_sales(Limits::default());
    let before = count_all(&leader);
    add_sales(&mut leader, ROWS..2 * ROWS);
    for ((source, before), after) in sources.iter().zip(before).zip(count_all(&leader)) {
        // Each page allocates a few times.
        assert!(after < before + ROWS / 2, "{source}: {before} allocations, then {after}");
    }
}

#[test]
fn batches_give_the_results_and_errors_of_single_rows() {
    let leader = create_sales(Limits::default());

    // Each query comes with the start of its JSON result, or with its SQLSTATE: 22003 for an
    // overflow, and 22012 for a division by zero.
    let cases = [
        ("select flag, sum(price * (1 - price)), min(note) from c group by rollup (1)", "[["),
        ("select count(distinct note), sum(n) filter (where price > 3) from c", "[["),
        ("select sum(a.n - b.n) from c a join c b on b.price = a.price and b.n < a.n", "[["),
        ("select count(*), count(b.note) from c a left join c b on b.n = a.n * 2", "[[1500,600"),
        ("select count(*) from c where n % 9 <> 0 and 9 / (n % 9) > 0", "[[1333"),
        ("select count(*) from (select from c where 1 / (n - 9) < 5 limit 9) head", "[[9"),
        ("select sum(n) from (select n / 2 as n from c except all select n / 3 from c) u", "[["),
        ("select count(*) from (select distinct note from c union select id from c) u", "[["),
        ("with w as (select n from c) select sum(a.n) from w a join w b on b.n = a.n * 3", "[["),
        // The overflow is in an earlier row than the division by zero, but a later expression.
        ("select sum(1 / (n - 9)), sum(n * 1000000000) from c", "22003"),
        ("select sum(n * 1000000000) from c where 1 / (n - 9) < 5", "22003"),
        ("select sum(n * 1000000000) from c where 1 / (n - 2) < 5", "22012"),
    ];
    for (source, start) in cases {
        let batched = query(&leader, source);
        assert!(batched.starts_with(start), "{source}: {batched}");
        // A volatile function turns batches off.
        assert_eq!(query(&leader, &format!("{source} having random() < 2")), batched, "{source}");
    }
}

#[test]
fn parallel_and_serial_scans_give_equal_results() {
    let mut leader = create_sales(Limits { query_helpers_max: 3, ..Limits::default() });
    add_sales(&mut leader, ROWS..6 * ROWS);
    let view = leader.node.view();
    let all_ids = crate::storage::state::keys::ids_after(None);
    assert!(view.find_middle_id(view.collection("c").unwrap().id, &all_ids).unwrap().is_some());
    let cases = [
        ("select id, note from c", "[["),
        ("select n from c where price < 2 or note like 'é%3'", "[["),
        ("select n from c where id > 'r00100' and id < 'r08000' and price > 20", "[["),
        ("select flag, sum(price), sum(1 / (n + 0.3)::float8) from c group by 1", "[["),
        ("select sum(a.n) from c a join c b on b.n = a.n where b.price = 1", "[["),
        ("select n from c offset 6000 limit 1", "[[6000]]"),
        // The product overflows from row 7159 on, and the error of the earlier row is raised.
        ("select sum(1 / (n - 7100)), sum(n * 300000) from c", "22012"),
        ("select sum(1 / (n - 7200)), sum(n * 300000) from c", "22003"),
    ];
    for (source, start) in cases {
        let parallel = query(&leader, source);
        assert!(parallel.starts_with(start), "{source}: {parallel}");
        let helpers: Vec<_> = std::iter::from_fn(|| view.reserve_helper()).collect();
        assert_eq!(helpers.len(), 3, "{source} has left a helper running");
        assert_eq!(query(&leader, source), parallel, "{source}");
    }

    // Without helpers the scan is still split, so check separately that its parts are complete.
    let numbers: Vec<_> = (0..6 * ROWS).map(|n| [n]).collect();
    assert_eq!(query(&leader, "select n from c"), json!(numbers).to_string());
}

#[test]
fn cached_columns_give_the_rows_of_the_store() {
    // The first has no cache.
    let mut leaders = [0, 64 << 20].map(|derived_cache_bytes_max| {
        let mut leader = create_sales(Limits { derived_cache_bytes_max, ..Limits::default() });
        accept(&mut leader, &create_index("c", r#"{"name":"by_n","fields":["n"]}"#));
        leader.build(ROWS);
        add_sales(&mut leader, ROWS..7 * ROWS);
        leader
    });
    let compare = |leaders: &[TestLeader; 2]| {
        for source in [
            "select id, n, price, day, note, quote, tags from c where n % 3 <> 2",
            "select id from c where day > '2026-03-15' and day <= '2026-05-15' and flag <> '1'",
            "select n from c where note is null or price < 2 and (id = 'r05001' or quote <> 'x')",
            "select count(*), sum(price) from c where n >= 4000 and n < 5500",
            "select sum(a.n) from c a join c b on b.day = a.day where b.n % 9000 = 1",
            "select sum(b.price) from c a left join c b on b.n = a.n * 3 where a.n % 20 = 0",
            "select (select sum(price) from c where n = a.n + 1 and flag <> '0') from c a
             where a.n % 89 = 0",
        ] {
            let expected = query(&leaders[0], source);
            assert!(expected.starts_with("[["), "{source}: {expected}");
            assert!(query(&leaders[1], source) == expected, "{source}");
        }
    };
    compare(&leaders);
    let total = "select count(*), sum(n), sum(price) from c";
    let old_total = query(&leaders[0], total);
    let old_view = leaders[1].node.view();
    for leader in &mut leaders {
        accept(leader, &delete("c", "r00000"));
        accept(leader, &delete("c", "r04096"));
        accept(leader, &patch("c", "r04095", r#"{"n":1,"day":"2026-12-15"}"#));
        accept(leader, &patch("c", "r09000", r#"{"n":4500,"day":"2026-04-15"}"#));
        add_sales(leader, 7 * ROWS..7 * ROWS + 5);
    }
    compare(&leaders);

    let is_cancelled = &|| false;
    let context =
        SqlReadContext { who: &Principal::Service, now_ms: START_MS, seed: [7; 32], is_cancelled };
    assert_eq!(show(&old_view.run_sql(&statement(total), &context).unwrap()), old_total);
    let figures = leaders[1].node.engine().figures();
    assert!(figures.contains(&("derived_cache_builds", 1.0)), "{figures:?}");
    assert!(!figures.contains(&("derived_cache_hits", 0.0)), "{figures:?}");
}

#[test]
fn reused_rows_change_no_value_that_is_kept() {
    let leader = create_sales(Limits::default());
    let source =
        "select count(*) from (select * from c where n % 2 = 0 order by -n limit 9999) kept
        where id = 'r' || lpad(n::text, 5, '0') and flag::text = (n % 3)::text
          and note is not distinct from case when n % 5 > 0 then repeat('é', n % 4) || n % 7 end";
    assert_eq!(query(&leader, source), format!("[[{}]]", ROWS / 2));
}

#[test]
fn batched_lookups_find_the_rows_of_a_hash_join() {
    let mut leader = create_sales(Limits::default());
    accept(&mut leader, &create_index("c", r#"{"name":"by_n","fields":["n"]}"#));
    leader.build(ROWS);

    // `hidden` equals the indexed column, but cannot use the index, and so forces a hash join. The
    // keys repeat, and some are null or have no match.
    for (indexed, hidden, key) in [
        ("c.n", "c.n + 0", "nullif(g / 16 * 23, 230)"),
        ("c.id", "c.id || ''", "'r' || lpad(nullif(g / 16 * 23, 230)::text, 5, '0')"),
    ] {
        let [found, expected] = [indexed, hidden].map(|column| {
            let source = format!(
                "select g, c.note, c.n from generate_series(1, 1200) g
                 left join c on {column} = {key} and c.price > 3"
            );
            query(&leader, &source)
        });
        assert!(expected.starts_with("[[1,"), "{expected}");
        assert_eq!(found, expected);
    }
}

#[test]
fn inequalities_do_not_multiply_the_dimensions_of_a_star_join() {
    let leader = create_sales(Limits::default());
    let mut source = "select count(*) from c fact".to_owned();
    for n in 0..9 {
        source.push_str(&format!(
            " join c d{n} on d{n}.id = 'r0000' || (fact.n + {n}) % 10 and d{n}.id < 'r00010'"
        ));
        source.extend((0..n).map(|earlier| format!(" and d{n}.n <> d{earlier}.n")));
    }
    let outcome = run(&leader, &Principal::Service, &statement(&source));
    assert_eq!(show(&outcome), format!("[[{ROWS}]]"));
    assert!(outcome.units < 10_000_000, "{}", outcome.units);
}

#[test]
fn a_scan_tests_disjunctions_as_the_interpreter_does() {
    let leader = create_sales(Limits::default());
    for condition in [
        "flag = '1' and n between 5 and 90 or flag = '2' and n > 1400",
        "n > 9 and (note is null or price < 2 and (id = 'r00101' or quote <> 'x'))",
        "note like 'é%' or n in (4, 5) and length(note) = 1",
    ] {
        let count = |clause: String| query(&leader, &format!("select count(*) {clause}"));
        let expected = count(format!("filter (where {condition}) from c"));
        assert!(expected.starts_with("[["), "{expected}");
        assert_eq!(count(format!("from c where {condition}")), expected, "{condition}");
    }
}

#[test]
fn a_join_stops_at_an_empty_side() {
    let leader = create_sales(Limits::default());
    // Only a late row of `c` divides by zero, and the second branch must still run.
    let source = "select c.n from c join (select g from generate_series(1, 0) g) s
        on s.g = 1 / (c.n - 1400) union all select 7";
    assert_eq!(query(&leader, source), "[[7]]");
}

#[test]
fn key_filters_skip_only_rows_without_a_match() {
    let leader = create_sales(Limits::default());
    for (kind, column) in [("inner", "n"), ("inner", "note"), ("inner", "day"), ("left", "n")] {
        // Each run of the join has other keys.
        let [filtered, unfiltered] = ["", "where random() < 2"].map(|clause| {
            let source = format!(
                "select (select sum(a.n) from c a {kind} join c b
                   on a.{column} = b.{column} and b.n % 700 = g)
                 from generate_series(1, 3) g {clause}"
            );
            query(&leader, &source)
        });
        assert!(unfiltered.starts_with("[["), "{unfiltered}");
        assert_eq!(filtered, unfiltered, "{kind} join on {column}");
    }
}

#[test]
fn a_scan_of_many_ranges_resumes_between_pages() {
    let mut leader = create_sales(Limits::default());
    accept(&mut leader, &create_index("c", r#"{"name":"by_price","fields":["price"]}"#));
    leader.build(ROWS);
    let prices: Vec<_> = (-50..100).map(|price: i32| price.to_string()).collect();
    let source = format!("select count(*), sum(n) from c where price in ({})", prices.join(","));

    // Every fourth row has a whole price: those with `n` = 0, 4, ..., 1496.
    assert_eq!(query(&leader, &source), "[[375,280500]]");
}

#[test]
fn a_long_index_scan_fetches_rows_in_stored_order() {
    crate::query::view::CHEAP.set(crate::query::view::TestCosts::Fetches);
    let mut leader = create_sales(Limits::default());
    accept(&mut leader, &create_index("c", r#"{"name":"by_price","fields":["price"]}"#));
    leader.build(ROWS);
    let read_numbers = |clause: &str| -> Vec<usize> {
        let rows = query(&leader, &format!("select n from c where price >= 1 {clause}"));
        serde_json::from_str::<Vec<Vec<usize>>>(&rows).unwrap().concat()
    };
    let expected: Vec<_> = (0..ROWS).filter(|n| n % 100 >= 4).collect();

    // The first pages follow the index, and the rest follows the IDs, which ascend with `n`.
    let mut numbers = read_numbers("");
    assert!(!numbers[..100].is_sorted());
    assert!(numbers[numbers.len() - 100..].is_sorted());
    numbers.sort_unstable();
    assert_eq!(numbers, expected);

    let by_price = read_numbers("order by price");
    assert_eq!(by_price.len(), expected.len());
    assert!(by_price.is_sorted_by_key(|n| n % 100));
}

#[test]
fn direct_decoding_agrees_with_the_general_conversion() {
    let stored = r#"null|true|0|-0|0.0|-0.0|7|-32768|32768|2147483648|999999999999999999|26.0|1.50
        |0.005|-99.99|999.99|1000|1e21|0.30000000000000004|99999999999999.99e0|[1]|""|"a  "|"abcd"
        |"é  "|"a\n"|"0000000000000042"|"0.5"|"2024-02-29"|"2023-02-29"|"2024-01-02T03:04:05.6Z"
        |"\"é\\\/\t"|"\u0001"|[]|[1,null,-3]|["a,\"]",null,"\\",""]|[[1],[2]]|[["a"]]|[1.5]|[{}]"#;
    let types = "bool|int2|int4|int8|real|float8|numeric|numeric(5,2)|numeric(38,10)|text\
        |varchar(3)|char(3)|date|timestamptz|int4[]|text[]|numeric(5,2)[]|jsonb[]";
    let mut decoder = ValueDecoder::default();
    let mut decoded = SqlValue::Null;
    for name in types.split('|') {
        let column = ScalarExpression::parse_type(name).unwrap();
        for text in stored.split('|').map(str::trim) {
            if decoder.decode_json(text.as_bytes(), &column, &mut decoded) {
                let mut value = Value::Null;
                convert_cell(RowCell::Json(text.as_bytes()), &mut value).unwrap();
                let expected = read_value(&value, &column, StoredForm::Plain).unwrap();
                assert_eq!(format!("{decoded:?}"), format!("{expected:?}"), "{text} as {name}");
            }
        }
    }
}

#[test]
fn invalid_utf8_never_reaches_a_reused_string() {
    let column = ScalarExpression::parse_type("text").unwrap();
    let mut decoded = SqlValue::text("é");
    assert!(!ValueDecoder::default().decode_string(b"\xc3\x28", &column, &mut decoded));
    assert_eq!(decoded, SqlValue::text("é"));
}

#[test]
fn long_lists_are_sorted_in_parts() {
    // Multiplying by a prime shuffles 0..20000. Sorted in descending order, `n` has rank 20000 - n.
    let source = "select count(*) from (select n, row_number() over (order by -n) as place
        from (select g * 7919 % 20000 as n from generate_series(1, 20000) g group by 1) grouped
        ) ranked where n + place = 20000";
    assert_eq!(query(&TestLeader::new(), source), "[[20000]]");
}

#[test]
fn only_trusted_callers_read_without_a_work_limit() {
    let mut leader = TestLeader::new();
    accept(&mut leader, &sign_in(ANN, "authenticated", "{}"));
    accept(&mut leader, &sign_in(BOB, "admin", "{}"));
    // Comparing a long string is charged by its size, but ends at its first byte.
    let source = "create function compare() returns bigint language plpgsql as $$
        declare long text := repeat('x', 1000000);
        begin return (select count(*) from generate_series(1, 10000) n where n::text <> long); end $$";
    define(&mut leader, Some(functions(&[source])), &[]);
    for who in [Principal::Service, identify(&leader, BOB)] {
        let outcome = run(&leader, &who, &rpc("compare"));
        assert_eq!(show(&outcome), "10000");
        assert!(outcome.units > SqlLimits::timed(Limits::default().query_bytes_max).steps_max);
    }
    for who in [Principal::Anonymous, identify(&leader, ANN)] {
        assert_eq!(call(&leader, &who, "compare"), "54000");
    }
}

#[test]
fn timed_reads_stop_at_their_deadline_and_their_memory_limit() {
    let leader = create_sales(Limits { query_bytes_max: 1 << 20, ..Limits::default() });

    // Both queries build 6 kB for each row, but only `DISTINCT` keeps the strings in memory.
    let passing = "select count(*) from c where repeat(id, 1000) <> ''";
    assert_eq!(query(&leader, passing), format!("[[{ROWS}]]"));
    assert_eq!(query(&leader, "select count(distinct repeat(id, 1000)) from c"), "53200");

    let checks = AtomicUsize::new(0);
    let is_cancelled = &|| checks.fetch_add(1, Ordering::Relaxed) > 50;
    let context =
        SqlReadContext { who: &Principal::Service, now_ms: START_MS, seed: [7; 32], is_cancelled };
    let endless = statement("select count(*) from c x, c y, c z");
    let outcome = leader.node.view().run_sql(&endless, &context);
    assert!(matches!(outcome, Err(QueryError::OutOfTime { .. })), "{outcome:?}");
}
