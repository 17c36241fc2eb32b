//! supabase-js beside PostgreSQL: random selections of related, filtered and summed up rows must
//! give what SQL gives. Nothing is measured.

mod selection;
mod tables;

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cluster_tests::{SERVICE_KEY, SeededDice, TestNode};
use serde_json::Value;

use self::selection::RowQuestion;
use self::tables::fill;
use crate::product::{Aerodb, Postgres};
use crate::table::{ComparisonReport, ComparisonTable};

/// The program that asks with supabase-js.
const ASK: &str = include_str!("ask.cjs");
/// Differences that are shown.
const SHOWN_MAX: usize = 5;
/// How far two numbers may lie apart, relatively: an average has more digits in SQL.
const TOLERANCE: f64 = 1e-9;

#[derive(Debug, clap::Args)]
pub(crate) struct RelationComparisonArgs {
    /// Number of queries to compare
    #[arg(long, default_value_t = 300)]
    questions: usize,
    /// Random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The directory whose node_modules contains @supabase/supabase-js and ws
    #[arg(long, env = "AERODB_NPM", value_name = "FOLDER")]
    packages: PathBuf,
    /// The AeroDB binary [default: the one built beside this binary]
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
}

pub(crate) async fn run(
    args: &RelationComparisonArgs,
    report: &mut ComparisonReport,
) -> Result<()> {
    let aerodb = Aerodb::start(args.binary.as_ref(), 3, &[]).await?;
    let postgres = Postgres::start(0, &[]).await?;
    report.version("PostgreSQL", &postgres.version);
    let sql = postgres.connect().await?;
    let dice = &mut SeededDice(args.seed);
    fill(&aerodb, &sql, dice).await?;
    let questions: Vec<RowQuestion> =
        (0..args.questions).map(|_| RowQuestion::draw(dice)).collect();
    let calls: Vec<Value> = questions.iter().map(RowQuestion::call).collect();
    let nodes: Vec<String> = aerodb.cluster.nodes().iter().map(TestNode::url).collect();
    let (packages, asked) = (args.packages.join("node_modules"), Value::from(calls.clone()));
    let asking = tokio::task::spawn_blocking(move || ask(&nodes.join(","), &packages, &asked));
    let answers = asking.await??;
    ensure!(answers.len() == questions.len(), "{} answers", answers.len());
    let mut different = Vec::new();
    for (number, (question, answer)) in questions.iter().zip(&answers).enumerate() {
        let statement = question.sql();
        let row = sql.query_one(&statement, &[]).await.with_context(|| statement.clone())?;
        let expected: Value = serde_json::from_str(row.get(0))?;
        let is_equal = match question.is_unordered() {
            true => have_same_items(&answer["data"], &expected),
            false => is_same(&answer["data"], &expected),
        };
        if !is_equal {
            different.push(format!(
                "question {number}: {}\n  {statement}\n  PostgreSQL: {expected}\n  AeroDB:     {answer}",
                calls[number]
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
        "Related rows compared with PostgreSQL",
        &[" questions", "mismatches"],
    );
    table.row(vec![args.questions.to_string(), different.len().to_string()]);
    report.add(table);
    Ok(())
}

/// The answers of AeroDB to all questions.
fn ask(nodes: &str, packages: &Path, questions: &Value) -> Result<Vec<Value>> {
    let mut asking = Command::new("node")
        .args(["-e", ASK])
        .env("NODE_PATH", packages)
        .env("NODES", nodes)
        .env("SERVICE_KEY", SERVICE_KEY)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .context("starting node")?;
    let mut input = asking.stdin.take().context("it has no input")?;
    input.write_all(questions.to_string().as_bytes())?;
    drop(input);
    let output = asking.wait_with_output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(serde_json::from_slice(&output.stdout)?)
}

fn is_same(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => {
            let (a, b) = (a.as_f64().unwrap_or(f64::NAN), b.as_f64().unwrap_or(f64::NAN));
            (a - b).abs() <= TOLERANCE * a.abs().max(1.0)
        }
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b))
        }
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len()
                && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_same(a, b)))
        }
        _ => a == b,
    }
}

/// Whether two arrays have the same elements, in whatever order.
fn have_same_items(a: &Value, b: &Value) -> bool {
    let (Some(a), Some(b)) = (a.as_array(), b.as_array()) else { return false };
    let mut left: Vec<&Value> = b.iter().collect();
    let takes = |item: &Value| {
        left.iter().position(|other| is_same(item, other)).map(|at| left.swap_remove(at)).is_some()
    };
    a.len() == b.len() && a.iter().all(takes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn averages_may_have_more_digits() {
        let (a, b) =
            (json!([{ "n": 1.0 / 3.0, "s": "a" }]), json!([{ "s": "a", "n": 0.333333333333333 }]));
        assert!(is_same(&a, &b) && !is_same(&a, &json!([{ "s": "a", "n": 0.334 }])));
        assert!(have_same_items(&json!([1, 2, 2]), &json!([2, 1, 2])));
        assert!(!have_same_items(&json!([1, 1, 2]), &json!([2, 1, 2])));
    }
}
