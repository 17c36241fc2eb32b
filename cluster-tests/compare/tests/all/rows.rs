//! `/rest/v1` beside PostgreSQL, with few questions.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Whether the peer is here.
fn has_postgres() -> bool {
    let found = Path::new("/usr/lib/postgresql/15/bin/postgres").is_file();
    if !found {
        cluster_tests::skip_test("PostgreSQL 15 is not installed (Debian package: postgresql-15)");
    }
    found
}

fn compare(args: &[&str]) -> Result<()> {
    let output =
        Command::new(env!("CARGO_BIN_EXE_compare")).args(args).output().context("starting it")?;
    let said = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&said));
    Ok(())
}

#[test]
fn postgrest_rows_equal_those_of_postgresql() -> Result<()> {
    match has_postgres() {
        true => compare(&["rows", "--questions", "200", "--rows", "100"]),
        false => Ok(()),
    }
}

#[test]
fn related_rows_of_supabase_js_equal_those_of_postgresql() -> Result<()> {
    let packages = std::env::var_os("AERODB_NPM")
        .map(|folder| Path::new(&folder).join("node_modules/@supabase/supabase-js").is_dir());
    if packages != Some(true) {
        cluster_tests::skip_test("supabase-js is not installed in AERODB_NPM");
        return Ok(());
    }
    match has_postgres() {
        true => compare(&["relations"]),
        false => Ok(()),
    }
}

#[test]
fn moved_project_equals_that_of_postgresql() -> Result<()> {
    let sizes = ["--rows", "1000", "--users", "50", "--files", "0", "--questions", "100"];
    match has_postgres() {
        true => compare(&[&["moves"][..], &sizes[..]].concat()),
        false => Ok(()),
    }
}

#[test]
fn mixed_app_load_runs_without_errors() -> Result<()> {
    if !has_postgres() {
        return Ok(());
    }
    let workload = concat!(env!("CARGO_MANIFEST_DIR"), "/src/app");
    let mut args = vec!["app", "--mixed", "--workload", workload, "--rows", "2000", "--users", "4"];
    args.extend(["--rounds", "1", "--time", "1", "--warmup", "0"]);
    compare(&args)
}
