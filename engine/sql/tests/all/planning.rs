//! Tests cost-based planning: optimized queries return the same rows as unoptimized (*plain*) ones,
//! and read few rows.

use aerodb_sql::testing::MemoryDatabase;
use aerodb_sql::{SqlLimits, SqlValue};

const TABLES: [(&str, usize); 4] = [("t0", 6), ("t1", 15), ("t2", 25), ("t3", 40)];
const COLUMNS: [&str; 4] = ["id", "k", "m", "v"];
const SEEDS: u64 = 200;
const MEMORY_BYTES: usize = 64 << 20;

/// Generates queries. A seed gives the same query with and without `is_plain`.
struct QueryGenerator {
    state: u64,
    /// Hides each condition in a volatile expression, which the optimizer leaves where it is.
    is_plain: bool,
}

impl QueryGenerator {
    /// Returns a pseudo-random number below `bound`, from a linear congruential generator.
    fn draw(&mut self, bound: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % bound
    }

    /// Hides `condition` from the optimizer if the query is plain.
    fn guard(&self, condition: String) -> String {
        if self.is_plain {
            format!("case when random() < 2 then {condition} end")
        } else {
            condition
        }
    }

    fn write_relation(&mut self) -> String {
        let table = TABLES[self.draw(TABLES.len())].0;
        match self.draw(8) {
            0 => format!(
                "(select k as id, min(m) as k, max(v) as m, count(*) as v from {table} group by {table}.k)"
            ),
            1 => format!("(select id, m as k, k as m, v + 1 as v from {table})"),
            2 => "shared".to_owned(),
            _ => table.to_owned(),
        }
    }

    /// A column of one of the first `count` relations.
    fn write_column(&mut self, count: usize) -> String {
        format!("r{}.{}", self.draw(count), COLUMNS[self.draw(4)])
    }

    fn write_filter(&mut self, count: usize) -> String {
        let test = ["< 9", "> 3", "in (1, 2, 5, 8)", "is null", "<> 4"][self.draw(5)];
        format!("{} {test}", self.write_column(count))
    }

    /// A condition that links `alias` to the first `count` relations.
    fn write_link(&mut self, alias: &str, count: usize) -> String {
        let key = format!("{alias}.{} = {}", COLUMNS[self.draw(3)], self.write_column(count));
        let condition = match self.draw(8) {
            0 => format!("{key} and {alias}.v <> {}", self.write_column(count)),
            1 => format!("{key} and {alias}.m = {}", self.write_column(count)),
            2 => format!("{key} and {alias}.v < 9"),
            3 => format!(
                "({key} and {alias}.v < 7 and {}) or ({alias}.m > 2 and {} and {key})",
                self.write_filter(count),
                self.write_filter(count)
            ),
            _ => key,
        };
        self.guard(condition)
    }

    fn write_subquery_test(&mut self, count: usize) -> String {
        let rows =
            format!("from {} s where {}", self.write_relation(), self.write_link("s", count));
        let value = self.write_column(count);
        match self.draw(8) {
            0 => format!("exists (select * {rows})"),
            1 => format!("not exists (select 1 {rows})"),
            2 => format!("{value} in (select s.v {rows})"),
            3 => format!("{value} not in (select s.v {rows})"),
            4 => format!("(select count(*) {rows}) % 2 = 0"),
            5 => format!("{value} < (select 1.5 * avg(s.v) {rows})"),
            6 => format!("{value} > (select s.v {rows} order by s.id desc limit 1)"),
            _ => format!("1 in (select count(s.v) {rows} group by s.m)"),
        }
    }

    fn write_query(&mut self) -> String {
        let count = 1 + self.draw(5);
        let mut from = format!("{} r0", self.write_relation());
        for position in 1..count {
            let kind = ["join", "join", "join", "left join"][self.draw(4)];
            let alias = format!("r{position}");
            from += &format!(
                " {kind} {} {alias} on {}",
                self.write_relation(),
                self.write_link(&alias, position)
            );
        }
        let filter = match self.draw(3) {
            0 => self.write_subquery_test(count),
            1 => format!(
                "{} and {} or {}",
                self.write_filter(count),
                self.write_filter(count),
                self.write_filter(count)
            ),
            _ => "true".to_owned(),
        };
        format!(
            "with shared as (select * from t2) select r0.id, {}, {} from {from} where {}",
            self.write_column(count),
            self.write_subquery_test(count),
            self.guard(filter),
        )
    }
}

fn create_database(script: &str) -> MemoryDatabase {
    let mut database = MemoryDatabase { limits: SqlLimits::LARGE, ..MemoryDatabase::default() };
    database.run(script).unwrap();
    database.limits = SqlLimits::timed(MEMORY_BYTES);
    database
}

fn run_sorted(database: &mut MemoryDatabase, query: &str) -> Vec<String> {
    let mut rows = database.run(query).unwrap_or_else(|error| panic!("{query}: {error:?}"));
    rows.sort();
    rows
}

#[test]
fn rewritten_plans_give_the_results_of_plain_ones() {
    let scripts = TABLES.map(|(name, rows)| {
        format!(
            "create table {name} (id int primary key, k int, m int, v int, index (k));
             insert into {name} select n, nullif(n * 7 % 13, 0), nullif(n * 5 % 17, 3),
               nullif(n * n % 19, 1) from generate_series(1, {rows}) n;"
        )
    });
    let mut database = create_database(&scripts.concat());
    let mut nonempty_results = 0;
    for seed in 0..SEEDS {
        database.host.size_factors.clear();
        let plain = QueryGenerator { state: seed, is_plain: true }.write_query();
        let expected = run_sorted(&mut database, &plain);
        nonempty_results += u64::from(!expected.is_empty());
        let mut generator = QueryGenerator { state: seed, is_plain: false };
        let query = generator.write_query();
        // Exaggerated sizes lead to other orders and methods.
        for factors in [[1, 1, 1], [1, 1, 200], [1, 50, 5_000]] {
            for (name, _) in TABLES {
                database.host.size_factors.insert(name.to_owned(), factors[generator.draw(3)]);
            }
            assert_eq!(run_sorted(&mut database, &query), expected, "seed {seed}: {query}");
        }
    }
    assert!(nonempty_results > SEEDS / 2, "{nonempty_results}");
}

fn create_shop() -> MemoryDatabase {
    let mut database = create_database(
        "create table items (id int primary key, label text);
         create table sales (id int primary key, item int, buyer int, cents int, index (item));
         insert into items select n, 'item ' || n from generate_series(1, 200) n;
         insert into sales select n, n % 200 + 1, n % 150, n from generate_series(1, 2000) n",
    );
    database.host.size_factors.extend(["items", "sales"].map(|name| (name.to_owned(), 1)));
    database
}

#[test]
fn reports_read_few_rows_however_they_are_written() {
    let mut database = create_shop();
    let either = "(i.id = item and label = 'item 7' and cents > 0)
        or (item = i.id and label = 'item 8' and cents < 0)";
    // Each item has 10 sales, which the index finds after a scan of the 200 items. The 51 IDs from
    // 150 to 200 match no buyer, and scanning `sales` for each item would read 400,000 rows.
    for (rows, count, examined_max) in [
        ("sales join items i on i.id = item where label = 'item 7'", 10, 300),
        ("items i join sales on i.id = item where label = 'item 7'", 10, 300),
        (
            "(select from sales join items i on i.id = item where label = 'item 7' limit 20) s",
            10,
            300,
        ),
        (format!("sales, items i where {either}").as_str(), 10, 300),
        ("items i where (select count(*) from sales where buyer = i.id) = 0", 51, 7_000),
        ("items i where i.id not in (select cents from sales where buyer = i.id)", 51, 7_000),
        (
            "items i where not exists (select from sales where buyer = i.id and cents > i.id)",
            51,
            7_000,
        ),
    ] {
        database.host.examined_rows = 0;
        let query = format!("select count(*) from {rows}");
        assert_eq!(run_sorted(&mut database, &query), [format!("({count})")], "{query}");
        let examined = database.host.examined_rows;
        assert!(examined <= examined_max, "{query} read {examined} rows");
    }
}

#[test]
fn rows_that_a_query_does_not_need_cannot_fail_it() {
    let mut database = create_shop();
    // Buyer 0 would cause a division by zero, but no item has that ID.
    let divided = "select count((select sum(1 / buyer) from sales where buyer = i.id))
        from items i where id < 6";
    assert_eq!(run_sorted(&mut database, divided), ["(5)"]);
    let guarded = "select (select count(*) from items where n <> 0 and id = 1 / n)
        from generate_series(0, 1) n";
    assert_eq!(run_sorted(&mut database, guarded), ["(0)", "(1)"]);

    // Planning must not call `spy` on rows that the policy hides. It would recurse up to a limit,
    // which is the one error that planning does not ignore.
    let function = "create function spy(id int) returns boolean language plpgsql stable as $$
        begin if id > 5 then return spy(id); end if; return true; end $$";
    database.run(function).unwrap();
    database.host.caller.is_owner = false;
    database.host.policies.insert("items".to_owned(), |_, _, row| row[0] <= SqlValue::Int(5));
    let spying = "select count(*) from sales join items i on i.id = item where spy(i.id)";
    assert_eq!(run_sorted(&mut database, spying), ["(50)"]);
}

#[test]
fn equal_constants_are_not_interchangeable() {
    let mut database =
        create_database("create table t (day date); insert into t values ('2026-01-01')");
    // The two intervals compare as equal, but give different dates, because January has 31 days.
    let either = "select count(*) from t
        where day + interval '30 days' > '2026-01-31' or day + interval '1 month' > '2026-01-31'";
    assert_eq!(run_sorted(&mut database, either), ["(1)"]);
    assert_eq!(run_sorted(&mut database, "select sum(1.0), sum(1.00) from t"), ["(1.0,1.00)"]);
}

#[test]
fn a_nested_join_keeps_its_keys_when_it_is_planned_again() {
    let mut database = create_shop();
    let query = "select count(*) from sales a join (
          select s.id from sales s join (select id as code, label from items) i on i.code = s.item
          where i.label = 'item 7'
        ) b on b.id = a.id";
    assert_eq!(run_sorted(&mut database, query), ["(10)"]);
}
