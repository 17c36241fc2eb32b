//! Sends generated filters to `/rest/v1`, and the SQL that PostgREST makes of them to PostgreSQL.
//! `AERODB_TEST_SEED` selects other filters.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, TestClient};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use reqwest::Method;
use serde_json::{Value, json};

use super::oracle::{quote, read_seed, start_postgres};

const ROWS: usize = 12;
const OPERATORS: [(&str, &str); 22] = [
    ("eq", "="),
    ("neq", "<>"),
    ("lt", "<"),
    ("lte", "<="),
    ("gt", ">"),
    ("gte", ">="),
    ("isdistinct", "is distinct from"),
    ("in", ""),
    ("is", ""),
    ("eq(any)", ""),
    ("like", "like"),
    ("ilike", "ilike"),
    ("match", "~"),
    ("imatch", "~*"),
    ("cs", "@>"),
    ("cd", "<@"),
    ("ov", "&&"),
    ("sl", "<<"),
    ("sr", ">>"),
    ("nxr", "&<"),
    ("nxl", "&>"),
    ("adj", "-|-"),
];
pub(super) const SEARCHES: [(&str, &str); 4] = [
    ("fts", "to_tsquery"),
    ("plfts", "plainto_tsquery"),
    ("phfts", "phraseto_tsquery"),
    ("wfts", "websearch_to_tsquery"),
];
/// The columns that are searched: one with sentences, and some types that have no search.
const SEARCHED_TYPES: [&str; 4] = ["varchar(80)", "integer", "date", "uuid"];
const JSON_PATHS: [(&str, &str); 6] = [
    ("", ""),
    ("->a", "->'a'"),
    ("->>a", "->>'a'"),
    ("->a->>b", "->'a'->>'b'"),
    ("->>0", "->>0"),
    ("->a->-1", "->'a'->(-1)"),
];
/// What clients send by mistake.
const STRAY_VALUES: [&str; 5] = ["undefined", "null", "", "[object Object]", "{}"];
pub(super) const ORACLE: &str = "
    create function find(condition text) returns jsonb language plpgsql as $$
    declare ids jsonb;
    begin
      execute 'select jsonb_agg(id order by id) from plain where ' || condition into ids;
      return coalesce(ids, '[]');
    exception when others then return to_jsonb(sqlstate);
    end $$;";

struct TestColumn<'a> {
    name: String,
    sql_type: &'a str,
    stored: Vec<&'a str>,
    values: Vec<&'a str>,
}

#[derive(Debug)]
struct GeneratedFilter {
    name: String,
    value: String,
    sql: String,
    /// It needs an operator that the interpreter lacks.
    may_be_refused: bool,
}

fn read_columns(text: &str) -> Vec<TestColumn<'_>> {
    let lines = text.lines().skip(1).enumerate();
    let columns = lines.map(|(at, line)| {
        let parts: Vec<_> = line.split(" | ").collect();
        let stored: Vec<_> = parts[1].split(" ; ").collect();
        let values = stored.iter().copied().chain(parts[2].split(" ; ")).collect();
        TestColumn { name: format!("c{at}"), sql_type: parts[0], stored, values }
    });
    columns.collect()
}

/// The same rows in a table, a view, a function's result, and an indexed table for each column.
fn build_schema(columns: &[TestColumn<'_>]) -> String {
    let define = |it: &TestColumn<'_>| format!("{} {}", it.name, it.sql_type);
    let mut definitions = format!(
        "create extension citext;
         create type stage as enum ('draft', 'review', 'live');
         create domain positive as integer check (value > 0);
         create table parents (id bigint primary key);
         create table plain (id int primary key, mark int, {});
         create view viewed as select * from plain;
         create function listed() returns setof plain language sql stable as 'select * from plain';",
        columns.iter().map(define).collect::<Vec<_>>().join(", ")
    );
    let mut rows = "insert into parents values (1), (2), (10);".to_owned();
    for row in 0..ROWS {
        let values =
            columns.iter().map(|it| it.stored.get(row).map_or("default".into(), |it| quote(it)));
        let values = values.collect::<Vec<_>>().join(", ");
        rows += &format!("insert into plain values ({}, null, {values});", row + 1);
    }
    for column in columns {
        let name = &column.name;
        let key = if column.sql_type.starts_with("json") {
            format!("({name}->>'a')")
        } else if column.sql_type == "point" {
            // PostgreSQL has no B-tree for it.
            "id".to_owned()
        } else {
            name.clone()
        };
        definitions += &format!(
            "create table indexed_{name} (id int primary key, {}); create index on indexed_{name} ({key});",
            define(column)
        );
        rows += &format!("insert into indexed_{name} select id, {name} from plain;");
    }
    definitions + &rows
}

fn generate_filter(
    rng: &mut StdRng,
    column: &TestColumn<'_>,
    (path, sql_path): (&str, &str),
    (operator, symbol): (&str, &str),
) -> GeneratedFilter {
    let [first, second] = [(); 2].map(|()| {
        let values = if rng.random_bool(0.1) { &STRAY_VALUES[..] } else { &column.values[..] };
        *values.choose(rng).unwrap()
    });
    let list = format!("{},{}", json!(first), json!(second));
    let match_any = |list: &str| format!("= any({})", quote(&format!("{{{list}}}")));
    let (operand, test) = match operator {
        // AeroDB also has `=` for points.
        "eq" | "in" | "eq(any)" | "isdistinct" if column.sql_type == "point" => {
            return generate_filter(rng, column, (path, sql_path), OPERATORS[1]);
        }
        "fts" | "plfts" | "phfts" | "wfts" => {
            (first.to_owned(), format!("@@ {symbol}('english', {})", quote(first)))
        }
        "in" if rng.random_bool(0.2) => ("()".to_owned(), match_any("")),
        "in" => (format!("({list})"), match_any(&list)),
        "eq(any)" if !column.sql_type.ends_with(']') => {
            (format!("{{{list},NULL}}"), match_any(&format!("{list},NULL")))
        }
        "eq(any)" => return generate_filter(rng, column, (path, sql_path), OPERATORS[0]),
        "is" => {
            let word = *["null", "not_null", "true", "false", "unknown"].choose(rng).unwrap();
            (word.to_owned(), format!("is {}", word.replace('_', " ")))
        }
        "like" | "ilike" => {
            (first.to_owned(), format!("{symbol} {}", quote(&first.replace('*', "%"))))
        }
        _ => (first.to_owned(), format!("{symbol} {}", quote(first))),
    };
    let (prefix, negation) = if rng.random_bool(0.3) { ("not.", "not") } else { ("", "") };
    GeneratedFilter {
        name: format!("{}{path}", column.name),
        value: format!("{prefix}{operator}.{operand}"),
        sql: format!("{negation} ({}{sql_path} {test})", column.name),
        may_be_refused: matches!(
            (column.sql_type, operator),
            ("bytea", "like") | ("point", "cd" | "sl" | "sr") | ("integer[][]", "cs" | "cd" | "ov")
        ) || (column.sql_type == "bit(3)" && [first, second].contains(&"")),
    }
}

/// The IDs of the rows that the filter selects, or the code of the error.
pub(super) async fn read_ids(
    client: &TestClient,
    relation: &str,
    filter: (&str, &str),
) -> Result<Value> {
    let request = client.request(Method::GET, &format!("/rest/v1/{relation}?select=id&order=id"));
    let response = request.query(&[filter]).send().await?;
    ensure!(!response.status.is_server_error(), "{relation} {filter:?}: {response}");
    let ids =
        response.body.as_array().map(|rows| rows.iter().map(|row| row["id"].clone()).collect());
    Ok(ids.unwrap_or_else(|| response.body["code"].clone()))
}

/// The IDs of the rows that the leader updates, or the code of the error.
pub(super) async fn update_ids(
    client: &TestClient,
    mark: usize,
    filter: (&str, &str),
) -> Result<Value> {
    let request = client.request(Method::PATCH, "/rest/v1/plain").query(&[filter]);
    let response = request.json(&json!({ "mark": mark })).send().await?;
    match response.code() {
        Some(code) => Ok(json!(code)),
        None => read_ids(client, "plain", ("mark", &format!("eq.{mark}"))).await,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_select_the_rows_that_postgresql_selects() -> Result<()> {
    let Some(postgres) = start_postgres().await? else { return Ok(()) };
    let seed = read_seed()?;
    let (mut rng, columns) =
        (StdRng::seed_from_u64(seed), std::fs::read_to_string("tests/all/sql/filter_columns.txt")?);
    let columns = read_columns(&columns);
    postgres.run_sql(&(build_schema(&columns) + ORACLE))?;
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(&build_schema(&columns)).await?;
    let client = cluster.client(1);
    let (mut differences, mut total, mut with_rows) = (Vec::new(), 0, 0);
    for column in &columns {
        let paths =
            if column.sql_type.starts_with("json") { &JSON_PATHS[..] } else { &JSON_PATHS[..1] };
        let mut filters = Vec::new();
        for path in paths {
            // Most types have only the first operators, so those are used twice.
            for operator in OPERATORS.iter().chain(&OPERATORS[..9]) {
                filters.push(generate_filter(&mut rng, column, *path, *operator));
            }
        }
        if SEARCHED_TYPES.contains(&column.sql_type) {
            for search in SEARCHES.repeat(if column.sql_type == "varchar(80)" { 12 } else { 4 }) {
                filters.push(generate_filter(&mut rng, column, JSON_PATHS[0], search));
            }
        }
        let calls: Vec<_> = filters.iter().map(|it| format!("find({})", quote(&it.sql))).collect();
        let results = postgres.run_sql(&format!("select to_json(array[{}])", calls.join(",")))?;
        let results: Vec<Value> = serde_json::from_str(&results).context(results)?;
        for (filter, expected) in filters.iter().zip(results) {
            total += 1;
            with_rows += usize::from(expected.get(0).is_some());
            let (pair, indexed) =
                ((&*filter.name, &*filter.value), format!("indexed_{}", column.name));
            let mut seen = vec![("update", update_ids(&client, total, pair).await?)];
            for relation in ["plain", &indexed, "viewed", "rpc/listed"] {
                seen.push((relation, read_ids(&client, relation, pair).await?));
            }
            let may_fail = expected.is_string() || filter.may_be_refused;
            seen.retain(|(_, found)| *found != expected && !(may_fail && found.is_string()));
            if !seen.is_empty() {
                let (sql_type, seen) = (column.sql_type, json!(seen));
                differences.push(format!("{sql_type} {pair:?}: expected {expected}, got {seen}"));
            }
        }
    }
    println!("{total} filters, of which {with_rows} select rows in PostgreSQL");
    ensure!(with_rows > total / 4, "too few filters select rows");
    ensure!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));
    Ok(())
}
