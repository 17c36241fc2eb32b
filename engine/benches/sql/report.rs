//! Prints measurements, compares them with a baseline, and saves them as JSON.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::costs::Costs;
use crate::{Result, read_file};

/// The totals of a case's measured runs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Measurement {
    pub(crate) runs: u64,
    /// The rows that the statements have returned or changed.
    pub(crate) rows: u64,
    pub(crate) costs: Costs,
    pub(crate) checksum: u64,
}

impl Measurement {
    pub(crate) fn has_same_result(&self, other: &Self) -> bool {
        self.checksum == other.checksum && self.rows == other.rows
    }

    /// The costs of one run, in the order and the units of the report's columns.
    fn average_costs(&self) -> [f64; 4] {
        let Costs { cpu_ns, allocations, log_bytes, state_bytes } = self.costs;
        [cpu_ns / 1_000, allocations, log_bytes, state_bytes]
            .map(|total| total as f64 / self.runs as f64)
    }
}

#[derive(Serialize, Deserialize)]
struct Results {
    table_rows: u64,
    cases: BTreeMap<String, Measurement>,
}

pub(crate) struct Report {
    results: Results,
    baseline: Option<Results>,
    /// The cases whose results differ from the baseline.
    differing: Vec<String>,
}

impl Report {
    pub(crate) fn begin(table_rows: u64, baseline: Option<&Path>) -> Result<Self> {
        let baseline = baseline.map(|path| read_baseline(path, table_rows)).transpose()?;
        println!("Tables of {table_rows} rows. Rows and costs are averages per run.");
        print_line(
            "case",
            "runs",
            "rows",
            ["CPU µs", "allocations", "log bytes", "state bytes"].map(String::from),
            "checksum",
        );
        let results = Results { table_rows, cases: BTreeMap::new() };
        Ok(Self { results, baseline, differing: Vec::new() })
    }

    pub(crate) fn add(&mut self, name: String, measurement: Measurement) {
        let Measurement { runs, rows, checksum, .. } = measurement;
        let costs = measurement.average_costs();
        let cells = costs.map(|cost| format!("{cost:.1}"));
        print_line(
            &name,
            &runs.to_string(),
            &(rows / runs).to_string(),
            cells,
            &format!("{checksum:016x}"),
        );
        match self.baseline.as_ref().map(|baseline| baseline.cases.get(&name)) {
            Some(Some(before)) => {
                let old = before.average_costs();
                let changes =
                    std::array::from_fn(|column| format_change(old[column], costs[column]));
                let is_same = measurement.has_same_result(before);
                print_line(
                    "  against the baseline",
                    "",
                    "",
                    changes,
                    if is_same { "same" } else { "DIFFERS" },
                );
                if !is_same {
                    self.differing.push(name.clone());
                }
            }
            Some(None) => println!("  not in the baseline"),
            None => {}
        }
        self.results.cases.insert(name, measurement);
    }

    /// Saves the results to `save`, if given. If a result differs from the baseline, this fails
    /// without saving, because `save` may be the baseline's own file.
    pub(crate) fn finish(self, save: Option<&Path>) -> Result<()> {
        if !self.differing.is_empty() {
            return Err(
                format!("results differ from the baseline: {}", self.differing.join(", ")).into()
            );
        }
        if let Some(path) = save {
            std::fs::write(path, serde_json::to_vec_pretty(&self.results)?)
                .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        }
        Ok(())
    }
}

fn read_baseline(path: &Path, table_rows: u64) -> Result<Results> {
    let baseline: Results = serde_json::from_slice(&read_file(path)?)
        .map_err(|error| format!("invalid baseline {}: {error}", path.display()))?;
    if baseline.table_rows != table_rows {
        let saved = baseline.table_rows;
        return Err(format!("the baseline has tables of {saved} rows: use the same --scale").into());
    }
    Ok(baseline)
}

fn format_change(old: f64, new: f64) -> String {
    if old == new { "=".to_owned() } else { format!("{:+.1}%", (new / old - 1.0) * 100.0) }
}

fn print_line(name: &str, runs: &str, rows: &str, costs: [String; 4], checksum: &str) {
    let costs = costs.map(|cell| format!(" {cell:>11}")).concat();
    println!("{name:<23} {runs:>5} {rows:>6}{costs}  {checksum}");
}
