//! Runs each file in `cases` as a test on its own node. With `AERODB_RECORD_SQL=1`, it first
//! records the file's expected results from PostgreSQL. `README.md` describes the format.
//!
//! `sqllogictest` parses and prints the files, but its runner is not used: that one does not pass
//! connection names to the database, records error messages instead of SQLSTATEs, and ignores
//! whitespace in values.

mod aerodb;
mod connection;
mod migrations;
mod outcome;
mod postgres;
mod rest;
mod role;
mod script;
mod self_test;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use cluster_tests::SPILL_EARLY_FLAG;
use sqllogictest::harness::{self, Arguments, Failed, Trial};

use crate::script::Script;

/// The server flag that stores about half of all rows as JSON, and packs the others.
const MIXED_ROWS_FLAG: &str = "--limit=packed_rows_percent=50";

/// The server flag that stores nearly all strings apart from their rows.
const LARGE_VALUES_FLAG: &str = "--limit=inline_value_bytes_max=2";

/// The server flag that moves the rows of every SQL operator to temporary files.
const SPILL_OPERATORS_FLAG: &str = "--limit=query_memory_rows_max=3";

fn main() -> Result<ExitCode> {
    // Cargo sets the variable at run time too, which is right even if the checkout has moved.
    let package = std::env::var("CARGO_MANIFEST_DIR");
    let root = Path::new(package.as_deref().unwrap_or(env!("CARGO_MANIFEST_DIR"))).join("cases");
    let mut trials = vec![Trial::test("runner_self_test", || block_on(self_test::run()))];
    for path in find_cases(&root)? {
        let name = path.strip_prefix(&root)?.display().to_string();
        trials.push(Trial::test(name, move || block_on(run_case(&path))));
    }
    for case in migrations::CASES {
        let path = root.join(format!("{case}.slt"));
        let test = move || block_on(migrations::compare_dumps(&path));
        trials.push(Trial::test(format!("as_migrations/{case}"), test));
    }
    Ok(harness::run(&Arguments::from_args(), trials).exit_code())
}

fn block_on(test: impl Future<Output = Result<()>>) -> Result<(), Failed> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(test).map_err(|error| format!("{error:#}").into())
}

fn find_cases(directory: &Path) -> Result<Vec<PathBuf>> {
    let name = directory.display();
    let mut cases = Vec::new();
    for entry in directory.read_dir().with_context(|| format!("cannot read {name}"))? {
        let path = entry?.path();
        if path.is_dir() {
            cases.extend(find_cases(&path)?);
        } else if !path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b".")) {
            let is_case = path.extension().is_some_and(|it| it == "slt");
            ensure!(is_case, "{} would not run: expected the extension .slt", path.display());
            cases.push(path);
        }
    }
    ensure!(!cases.is_empty(), "{name} has no cases");
    cases.sort();
    Ok(cases)
}

async fn run_case(path: &Path) -> Result<()> {
    let name = path.display().to_string();
    let mut text = std::fs::read_to_string(path)?;
    if std::env::var("AERODB_RECORD_SQL").is_ok_and(|it| it == "1") {
        text = postgres::record(Script::parse(&name, &text)?).await?;
        std::fs::write(path, &text)?;
    }
    let script = Script::parse(&name, &text)?;
    let users = script.list_users();
    aerodb::Node::start(&users, &[]).await?.replay(&script).await?;
    let mut node = aerodb::Node::start(&users, &[]).await?;
    node.use_connections().await?;
    node.replay(&script).await.context("over connections")?;
    drop(node);
    let mut flags = Vec::new();
    if has_transaction_block(&text) {
        flags.extend([SPILL_EARLY_FLAG, MIXED_ROWS_FLAG, LARGE_VALUES_FLAG]);
    }
    if can_test_spilling(&text) {
        flags.push(SPILL_OPERATORS_FLAG);
    }
    if !flags.is_empty() {
        let node = aerodb::Node::start(&users, &flags).await?;
        node.replay(&script).await.with_context(|| format!("with {}", flags.join(" ")))?;
    }
    Ok(())
}

/// Whether `file` has operators that collect rows, and no `EXPLAIN`, whose report would change.
fn can_test_spilling(file: &str) -> bool {
    let file = file.to_lowercase();
    let clauses = ["order by", "group by", "distinct", "join ", "union", "over (", "in (select"];
    clauses.iter().any(|clause| file.contains(*clause)) && !file.contains("explain")
}

fn has_transaction_block(file: &str) -> bool {
    let file = file.to_lowercase();
    ["begin;", "begin isolation", "start transaction"].iter().any(|start| file.contains(*start))
}
