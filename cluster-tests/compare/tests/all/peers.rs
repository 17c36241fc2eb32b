//! Runs `compare peers` on the rows that need no download, with one binary as both builds.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

const ROWS: [&str; 6] = ["ycsb-a", "ycsb-e", "counter", "insert-single", "get-session", "vector"];

#[test]
fn selected_rows_are_measured_for_both_builds() -> Result<()> {
    let directory = tempfile::tempdir()?;
    let json = directory.path().join("figures.json");
    let output = Command::new(env!("CARGO_BIN_EXE_compare"))
        .args(["peers", "--alone", "--rounds", "1", "--time", "0.3", "--warmup", "0.1"])
        .args(["--documents", "200", "--vectors", "100", "--rows", &ROWS.join(",")])
        .arg("--before")
        .arg(cluster_tests::binary()?)
        .arg("--json")
        .arg(&json)
        .output()
        .context("starting compare")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let report: Value = serde_json::from_slice(&std::fs::read(&json)?)?;
    let summary = report["tables"][0]["rows"].as_array().context("no summary")?;
    ensure!(summary.len() == ROWS.len(), "{report}");
    let measured = report["tables"][1]["measured"].as_array().context("no measurements")?;
    for row in ROWS {
        for product in ["AeroDB", "AeroDB before"] {
            let found = measured.iter().find(|one| one["row"] == row && one["product"] == product);
            let rate = found.and_then(|one| one["per_second"].as_f64());
            ensure!(rate.is_some_and(|rate| rate > 0.0), "{row} on {product}: {report}");
        }
    }
    Ok(())
}
