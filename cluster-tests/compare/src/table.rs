//! Results, for people and for programs.

use std::collections::BTreeMap;
use std::fmt::Write;

use aerodb_load::{MachineInfo, describe};
use serde::Serialize;
use serde_json::Value;

/// Everything that one run found.
#[derive(Serialize)]
pub(crate) struct ComparisonReport {
    machine: MachineInfo,
    versions: BTreeMap<String, String>,
    settings: Value,
    tables: Vec<ComparisonTable>,
    /// What should have been the same, and is not.
    differences: Vec<String>,
}

/// A table of figures.
#[derive(Serialize)]
pub(crate) struct ComparisonTable {
    title: String,
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
    /// Each single measurement.
    measured: Vec<Value>,
}

impl ComparisonReport {
    /// Begins, with the machine as it is before anything was started.
    pub(crate) fn begin() -> Self {
        Self {
            machine: describe(),
            versions: BTreeMap::new(),
            settings: Value::Null,
            tables: Vec::new(),
            differences: Vec::new(),
        }
    }

    pub(crate) fn version(&mut self, product: &str, version: &str) {
        self.versions.insert(product.to_owned(), version.to_owned());
    }

    pub(crate) fn settings(&mut self, settings: Value) {
        self.settings = settings;
    }

    pub(crate) fn add(&mut self, table: ComparisonTable) {
        self.tables.push(table);
    }

    /// Adds a difference: then the program ends with an error, behind the whole report.
    pub(crate) fn differ(&mut self, difference: String) {
        eprintln!("{difference}");
        self.differences.push(difference);
    }

    /// How many differences there are.
    pub(crate) fn differences(&self) -> usize {
        self.differences.len()
    }

    pub(crate) fn markdown(&self) -> String {
        let versions: Vec<String> =
            self.versions.iter().map(|(product, version)| format!("{product} {version}")).collect();
        let mut text = format!("{}. {}.\n", self.machine.text(), versions.join(", "));
        for table in &self.tables {
            // Writing to memory cannot fail.
            let _ = write!(text, "\n{}", table.markdown());
        }
        for difference in &self.differences {
            let _ = write!(text, "\n{difference}");
        }
        text
    }
}

impl ComparisonTable {
    pub(crate) fn new(title: &str, columns: &[&str]) -> Self {
        let columns = columns.iter().map(|column| (*column).to_owned()).collect();
        Self { title: title.to_owned(), columns, rows: Vec::new(), measured: Vec::new() }
    }

    /// Adds a row, and prints it at once: a run that is interrupted has told what it found.
    pub(crate) fn row(&mut self, cells: Vec<String>) {
        let named = self.columns.iter().zip(&cells).map(|(name, cell)| {
            let name = name.trim();
            format!("{name}: {cell}")
        });
        eprintln!("{}: {}", self.title, named.collect::<Vec<_>>().join(", "));
        self.rows.push(cells);
    }

    /// Adds rows with the geometric mean and the median of `ratios` in the last column.
    pub(crate) fn summarize_ratios(&mut self, ratios: &[f64]) {
        let count = ratios.len();
        let mean = (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / count as f64).exp();
        let median = MedianSpread::of(ratios.iter().copied()).median;
        for (name, value) in [("Geometric mean", mean), ("Median", median)] {
            let mut cells = vec![format!("{name} of {count}")];
            cells.resize(self.columns.len() - 1, String::new());
            cells.push(format!("{value:.2}"));
            self.row(cells);
        }
    }

    pub(crate) fn measured(&mut self, value: Value) {
        self.measured.push(value);
    }

    fn markdown(&self) -> String {
        let line = |cells: &[String]| format!("| {} |\n", cells.join(" | "));
        let rule: Vec<String> = self
            .columns
            .iter()
            .map(|name| if name.starts_with(' ') { "---" } else { "--:" }.to_owned())
            .collect();
        let names: Vec<String> = self.columns.iter().map(|name| name.trim().to_owned()).collect();
        let rows: String = self.rows.iter().map(|row| line(row)).collect();
        format!("**{}**\n\n{}{}{rows}", self.title, line(&names), line(&rule))
    }
}

/// The middle one, the least and the most of some figures.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct MedianSpread {
    pub(crate) median: f64,
    pub(crate) least: f64,
    pub(crate) most: f64,
}

impl MedianSpread {
    /// Of none, zeros. Of an even number, the median is the upper one of the two in the middle.
    pub(crate) fn of(figures: impl IntoIterator<Item = f64>) -> Self {
        let mut sorted: Vec<f64> = figures.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let at = |place: usize| sorted.get(place).copied().unwrap_or(0.0);
        Self {
            median: at(sorted.len() / 2),
            least: at(0),
            most: at(sorted.len().saturating_sub(1)),
        }
    }

    /// As whole numbers: `median (least–most)`.
    pub(crate) fn whole(&self) -> String {
        format!("{} ({}–{})", thousands(self.median), thousands(self.least), thousands(self.most))
    }

    /// As rates, which may be slow: `median (least–most)`.
    pub(crate) fn rates(&self) -> String {
        let rate = |rate: f64| match rate {
            ..10.0 => format!("{rate:.2}"),
            10.0..100.0 => format!("{rate:.1}"),
            _ => thousands(rate),
        };
        format!("{} ({}–{})", rate(self.median), rate(self.least), rate(self.most))
    }
}

/// A number with its thousands apart.
pub(crate) fn thousands(number: f64) -> String {
    let digits = format!("{number:.0}");
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Milliseconds out of microseconds, with as many digits as mean something.
pub(crate) fn millis(micros: f64) -> String {
    match micros {
        ..10_000.0 => format!("{:.2}", micros / 1e3),
        _ => format!("{:.1}", micros / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_formatted() {
        assert_eq!(MedianSpread::of([3.0, 1.0, 2000.4]).whole(), "3 (1–2,000)");
        assert_eq!(MedianSpread::of([]).whole(), "0 (0–0)");
        assert_eq!(MedianSpread::of([0.456, 45.67, 4567.0]).rates(), "45.7 (0.46–4,567)");
        assert_eq!((millis(1_234.0), millis(12_345.0)), ("1.23".to_owned(), "12.3".to_owned()));
        let mut table = ComparisonTable::new("t", &[" what", "n"]);
        table.row(vec!["a".to_owned(), "1".to_owned()]);
        assert_eq!(table.markdown(), "**t**\n\n| what | n |\n| --- | --: |\n| a | 1 |\n");
    }
}
