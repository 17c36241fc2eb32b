//! `/rest/v1` beside PostgreSQL: the same random rows, filters and orders must give the same rows
//! in the same order. Nothing is measured.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use cluster_tests::SeededDice;
use serde_json::{Map, Value, json};
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable};

/// Tests of a filter are nested at most this deep.
const DEPTH_MAX: u64 = 3;
/// The columns in SQL, without the id.
pub(crate) const COLUMNS: &str = r#"n bigint, f double precision, s text COLLATE "C", b boolean,
    tags text[] COLLATE "C", data jsonb"#;
/// Texts with what the query language, LIKE and regular expressions give a meaning.
const TEXTS: [&str; 16] = [
    "", "a", "A", "ab", "b%", "a_b", "a,b", "(a)", "\"q\"", "\\", "5", "Ærø", "true", "null",
    "a.b", "\n",
];
const PATTERNS: [&str; 10] = ["a%", "%b", "_", "a\\_b", "%", "%,%", "(%)", "A_", "%\\\\%", ""];
const REGEXES: [&str; 8] = ["^a", "b$", "a|5", "[AÆ]", "^.$", "a.b", "\\s", "(a|b)+$"];
/// Differences that are shown.
const SHOWN_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub(crate) struct RowComparisonArgs {
    /// Number of queries to compare
    #[arg(long, default_value_t = 500)]
    questions: u32,
    /// Number of rows
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u64).range(1..=1_000))]
    rows: u64,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<std::path::PathBuf>,
}

pub(crate) async fn run(args: &RowComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    let postgres = Postgres::start(0, &[]).await?;
    report.version("PostgreSQL", &postgres.version);
    let sql = postgres.connect().await?;
    let dice = &mut SeededDice(args.seed);
    fill(&aerodb, &sql, dice, args.rows).await?;
    let mut different = Vec::new();
    for number in 0..args.questions {
        let question = ComparedQuery::draw(dice);
        let expected = ask_postgres(&sql, &question).await?;
        // With a schema values have a type; without one they are compared with all that they look
        // like.
        let collection = if number % 2 == 0 { "typed" } else { "untyped" };
        let node = u64::from(number % 3) + 1;
        let request = aerodb
            .cluster
            .client(node)
            .request(reqwest::Method::GET, &format!("/rest/v1/{collection}"));
        let parameters: Vec<(&str, &str)> = question
            .parameters
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let answer = request.query(&parameters).send().await?;
        if answer.status != 200 || ids(&answer.body) != expected {
            let found = if answer.status == 200 {
                format!("{:?}", ids(&answer.body))
            } else {
                answer.body.to_string()
            };
            different.push(format!(
                "question {number}, to `{collection}`: {:?}\n  {}\n  PostgreSQL: {expected:?}\n  AeroDB:     {found}",
                question.parameters, question.sql
            ));
        }
    }
    ensure!(
        different.is_empty(),
        "{} of {} results differ with seed {}:\n{}",
        different.len(),
        args.questions,
        args.seed,
        different[..different.len().min(SHOWN_MAX)].join("\n")
    );
    let mut table = ComparisonTable::new(
        "Rows compared with PostgreSQL",
        &[" questions", "rows", "mismatches"],
    );
    table.row(vec![args.questions.to_string(), args.rows.to_string(), different.len().to_string()]);
    report.add(table);
    Ok(())
}

/// Fills AeroDB and PostgreSQL with the same rows.
async fn fill(aerodb: &Aerodb, sql: &Client, dice: &mut SeededDice, rows: u64) -> Result<()> {
    let client = aerodb.cluster.client(1);
    let typed = json!({ "name": "typed", "schema": schema() });
    client.post("/admin/collections", &typed).await?.ok()?;
    client.post("/admin/collections", &json!({ "name": "untyped" })).await?.ok()?;
    let id = r#"id text COLLATE "C" PRIMARY KEY"#;
    sql.batch_execute(&format!("CREATE TABLE rows ({id}, {COLUMNS})")).await?;
    let (mut documents, mut values) = (Vec::new(), Vec::new());
    for id in 0..rows {
        let row = draw_row(dice, json!(format!("r{id}")));
        let cell = |column: &str| row.get(column).map_or_else(|| "NULL".to_owned(), literal);
        values
            .push(format!("({})", ["id", "n", "f", "s", "b", "tags", "data"].map(cell).join(", ")));
        documents.push(Value::Object(row));
    }
    sql.batch_execute(&format!("INSERT INTO rows VALUES {}", values.join(", "))).await?;
    for collection in ["typed", "untyped"] {
        client
            .post(&format!("/rest/v1/{collection}"), &Value::Array(documents.clone()))
            .await?
            .ok()?;
    }
    Ok(())
}

/// The schema of the columns.
pub(crate) fn schema() -> Value {
    let or_null = |name: &str| json!({ "type": [name, "null"] });
    json!({ "type": "object", "properties": {
        "n": or_null("integer"), "f": or_null("number"), "s": or_null("string"), "b": or_null("boolean"),
        "tags": { "type": ["array", "null"], "items": { "type": "string" } }, "data": or_null("object"),
    }})
}

/// A row with this id and random values.
pub(crate) fn draw_row(dice: &mut SeededDice, id: Value) -> Map<String, Value> {
    let mut row = Map::from_iter([("id".to_owned(), id)]);
    for column in ["n", "f", "s", "b", "tags", "data"] {
        match dice.below(8) {
            0 => drop(row.insert(column.to_owned(), Value::Null)),
            // A field that is missing is null too.
            1 => {}
            _ => drop(row.insert(column.to_owned(), value(dice, column))),
        }
    }
    row
}

fn value(dice: &mut SeededDice, column: &str) -> Value {
    match column {
        "n" => json!(dice.below(8) as i64 - 3),
        "f" => json!((dice.below(12) as f64 - 4.0) / 2.0),
        "s" => json!(one_of(dice, &TEXTS)),
        "b" => json!(dice.below(2) == 0),
        "tags" => (0..dice.below(4)).map(|_| one_of(dice, &TEXTS)).collect(),
        _ => json!({ "k": one_of(dice, &TEXTS), "deep": { "n": dice.below(4) } }),
    }
}

pub(crate) fn one_of<T: Copy>(dice: &mut SeededDice, all: &[T]) -> T {
    all[dice.below(all.len() as u64) as usize]
}

/// A value in SQL.
pub(crate) fn literal(value: &Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(text) => format!("'{}'", text.replace('\'', "''")),
        Value::Array(items) => {
            format!("ARRAY[{}]::text[]", items.iter().map(literal).collect::<Vec<_>>().join(", "))
        }
        Value::Object(_) => format!("'{}'::jsonb", value.to_string().replace('\'', "''")),
    }
}

async fn ask_postgres(sql: &Client, question: &ComparedQuery) -> Result<Vec<String>> {
    let messages = sql.simple_query(&question.sql).await.with_context(|| question.sql.clone())?;
    let rows = messages.iter().filter_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    Ok(rows.collect())
}

fn ids(rows: &Value) -> Vec<String> {
    let rows = rows.as_array().into_iter().flatten();
    rows.filter_map(|row| row["id"].as_str()).map(str::to_owned).collect()
}

/// One question in both languages.
struct ComparedQuery {
    parameters: Vec<(String, String)>,
    sql: String,
}

impl ComparedQuery {
    fn draw(dice: &mut SeededDice) -> Self {
        let mut parameters = vec![("select".to_owned(), "id".to_owned())];
        let mut tests = Vec::new();
        for _ in 0..dice.below(4) {
            let test = ComparedCondition::draw(dice, 0);
            parameters.push(test.parameter());
            tests.push(test.sql());
        }
        let mut sql = "SELECT id FROM rows".to_owned();
        if !tests.is_empty() {
            let _ = write!(sql, " WHERE {}", tests.join(" AND "));
        }
        let (mut order, mut order_sql) = (Vec::new(), Vec::new());
        for _ in 0..dice.below(3) {
            let column = one_of(dice, &["n", "f", "s", "b"]);
            let (direction, nulls) =
                (one_of(dice, &["", "asc", "desc"]), one_of(dice, &["", "first", "last"]));
            let part = |text: &str, before: &str| {
                if text.is_empty() { String::new() } else { format!("{before}{text}") }
            };
            order.push(format!("{column}{}{}", part(direction, "."), part(nulls, ".nulls")));
            order_sql.push(format!("{column}{}{}", part(direction, " "), part(nulls, " NULLS ")));
        }
        order.push("id".to_owned());
        order_sql.push("id".to_owned());
        parameters.push(("order".to_owned(), order.join(",")));
        let _ = write!(sql, " ORDER BY {}", order_sql.join(", "));
        if dice.below(4) == 0 {
            let (limit, offset) = (dice.below(20) + 1, dice.below(5));
            parameters.extend([
                ("limit".to_owned(), limit.to_string()),
                ("offset".to_owned(), offset.to_string()),
            ]);
            let _ = write!(sql, " LIMIT {limit} OFFSET {offset}");
        }
        Self { parameters, sql }
    }
}

/// A condition of a row.
pub(crate) enum ComparedCondition {
    Tree {
        negated: bool,
        any: bool,
        tests: Vec<ComparedCondition>,
    },
    Column {
        negated: bool,
        column: &'static str,
        operator: String,
        operand: ComparedOperand,
        sql: String,
    },
}

pub(crate) enum ComparedOperand {
    /// A value, which a list needs in quotes.
    Value(String),
    /// A list, whose values have their quotes.
    List(String),
}

impl ComparedCondition {
    pub(crate) fn draw(dice: &mut SeededDice, depth: u64) -> Self {
        let negated = dice.below(4) == 0;
        if depth < DEPTH_MAX && dice.below(3) == 0 {
            let tests = (0..=dice.below(3)).map(|_| Self::draw(dice, depth + 1)).collect();
            return Self::Tree { negated, any: dice.below(2) == 0, tests };
        }
        let (column, name, kind) = one_of(
            dice,
            &[
                ("n", "n", "n"),
                ("f", "f", "f"),
                ("s", "s", "s"),
                ("s", "s", "s"),
                ("b", "b", "b"),
                ("tags", "tags", "tags"),
                ("data->>k", "data->>'k'", "s"),
            ],
        );
        let (operator, operand, sql) = match (kind, dice.below(9)) {
            (_, 0) => ("is", ComparedOperand::Value("null".to_owned()), format!("{name} IS NULL")),
            ("tags", _) => arrays(dice),
            ("b", 1..4) => {
                let truth = one_of(dice, &["true", "false"]);
                ("is", ComparedOperand::Value(truth.to_owned()), format!("{name} IS {truth}"))
            }
            ("s", 1 | 2) => {
                let (operator, like) = one_of(dice, &[("like", "LIKE"), ("ilike", "ILIKE")]);
                let pattern = one_of(dice, &PATTERNS);
                (
                    operator,
                    ComparedOperand::Value(pattern.to_owned()),
                    format!("{name} {like} {}", literal(&json!(pattern))),
                )
            }
            ("s", 3) => {
                let (operator, like) = one_of(dice, &[("match", "~"), ("imatch", "~*")]);
                let pattern = one_of(dice, &REGEXES);
                (
                    operator,
                    ComparedOperand::Value(pattern.to_owned()),
                    format!("{name} {like} {}", literal(&json!(pattern))),
                )
            }
            (_, 4) => {
                let values: Vec<Value> = (0..=dice.below(3)).map(|_| value(dice, kind)).collect();
                let list =
                    values.iter().map(|value| quoted(&plain(value))).collect::<Vec<_>>().join(",");
                let sql = values.iter().map(literal).collect::<Vec<_>>().join(", ");
                ("in", ComparedOperand::List(format!("({list})")), format!("{name} IN ({sql})"))
            }
            _ => {
                let (operator, sign) = one_of(
                    dice,
                    &[
                        ("eq", "="),
                        ("neq", "<>"),
                        ("gt", ">"),
                        ("gte", ">="),
                        ("lt", "<"),
                        ("lte", "<="),
                        ("isdistinct", "IS DISTINCT FROM"),
                    ],
                );
                let value = value(dice, kind);
                // The collation of a jsonb member is the database's, which is C here.
                (
                    operator,
                    ComparedOperand::Value(plain(&value)),
                    format!("{name} {sign} {}", literal(&value)),
                )
            }
        };
        Self::Column { negated, column, operator: operator.to_owned(), operand, sql }
    }

    /// As a parameter of its own.
    fn parameter(&self) -> (String, String) {
        match self {
            Self::Tree { .. } => {
                let text = self.within_list();
                let (name, list) = text.split_at(text.find('(').unwrap_or(text.len()));
                (name.to_owned(), list.to_owned())
            }
            Self::Column { negated, column, operator, operand, .. } => {
                let (ComparedOperand::Value(operand) | ComparedOperand::List(operand)) = operand;
                let not = if *negated { "not." } else { "" };
                ((*column).to_owned(), format!("{not}{operator}.{operand}"))
            }
        }
    }

    /// As a call of supabase-js, for rows at `place`: its method and its arguments.
    pub(crate) fn call(&self, place: &str, options: &Value) -> Value {
        match self {
            Self::Tree { .. } => json!(["or", self.within_list(), options]),
            Self::Column { .. } => {
                let (column, test) = self.parameter();
                let (operator, operand) = operator_and_operand(&test);
                let column = if place.is_empty() { column } else { format!("{place}.{column}") };
                json!(["filter", column, operator, operand])
            }
        }
    }

    /// As part of a list.
    fn within_list(&self) -> String {
        match self {
            Self::Tree { negated, any, tests } => {
                let (not, name) =
                    (if *negated { "not." } else { "" }, if *any { "or" } else { "and" });
                let tests = tests.iter().map(Self::within_list).collect::<Vec<_>>().join(",");
                format!("{not}{name}({tests})")
            }
            Self::Column { negated, column, operator, operand, .. } => {
                let not = if *negated { "not." } else { "" };
                let operand = match operand {
                    ComparedOperand::Value(value) => quoted(value),
                    ComparedOperand::List(list) => list.clone(),
                };
                format!("{column}.{not}{operator}.{operand}")
            }
        }
    }

    pub(crate) fn sql(&self) -> String {
        let (negated, sql) = match self {
            Self::Tree { negated, any, tests } => {
                let operator = if *any { " OR " } else { " AND " };
                (negated, tests.iter().map(Self::sql).collect::<Vec<_>>().join(operator))
            }
            Self::Column { negated, sql, .. } => (negated, sql.clone()),
        };
        if *negated { format!("NOT ({sql})") } else { format!("({sql})") }
    }
}

/// Splits `not.eq.5` before the operand.
fn operator_and_operand(test: &str) -> (&str, &str) {
    let negation = if test.starts_with("not.") { 4 } else { 0 };
    let end = test[negation..].find('.').map_or(test.len(), |dot| negation + dot);
    (&test[..end], test.get(end + 1..).unwrap_or_default())
}

fn arrays(dice: &mut SeededDice) -> (&'static str, ComparedOperand, String) {
    let (operator, sign) = one_of(dice, &[("cs", "@>"), ("cd", "<@"), ("ov", "&&")]);
    let tags = value(dice, "tags");
    let items =
        tags.as_array().into_iter().flatten().map(|item| quoted(&plain(item))).collect::<Vec<_>>();
    (
        operator,
        ComparedOperand::List(format!("{{{}}}", items.join(","))),
        format!("tags {sign} {}", literal(&tags)),
    )
}

/// A value as text.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}
