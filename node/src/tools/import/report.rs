//! Output of an import: a bar while it runs, bad records as they are met, a summary at the end.

use std::time::{Duration, Instant};

use aerodb_file_formats::FilePosition;
use indicatif::ProgressBar;
use serde_json::json;

use super::input::ImportInput;
use crate::shared::exit::UserError;
use crate::shared::output::{CommandOutput, set_progress_message};
use crate::shared::units;
use crate::tools::progress_bar::build_bar;

/// How many bad records are named; more are only counted.
const FAILURES_SHOWN_MAX: u64 = 100;

/// The counts of an import.
#[derive(Debug)]
pub(super) struct ImportReport {
    /// Documents that came of records.
    pub(super) imported: u64,
    /// Records that the interrupted run had brought in.
    pub(super) already_there: u64,
    /// Records whose id was taken, left out as asked.
    pub(super) skipped: u64,
    /// The last revision that was written.
    pub(super) revision: Option<u64>,
    failures: u64,
    named: Vec<(u64, String)>,
    begun: Instant,
    resumed_from: Option<u64>,
    /// Notes about the file for the user.
    notes: Vec<String>,
    bar: ProgressBar,
    output: CommandOutput,
}

impl ImportReport {
    /// Begins counting, and draws a bar if the output shows progress.
    pub(super) fn start(
        output: CommandOutput,
        input: &ImportInput,
        at: &FilePosition,
        notes: Vec<String>,
    ) -> Self {
        for note in &notes {
            output.hint(format!("note: {note}"));
        }
        Self {
            notes,
            imported: 0,
            already_there: 0,
            skipped: 0,
            revision: None,
            failures: 0,
            named: Vec::new(),
            begun: Instant::now(),
            resumed_from: (at.offset > 0).then_some(at.line),
            bar: bar(output, input, at),
            output,
        }
    }

    /// Counts a record that was refused, and names it at once if asked to.
    pub(super) fn failed(&mut self, line: u64, why: &str, say: bool) {
        self.failures += 1;
        if self.failures <= FAILURES_SHOWN_MAX {
            self.named.push((line, why.to_owned()));
        }
        let text = match self.failures {
            _ if !say => return,
            ..=FAILURES_SHOWN_MAX => format!("line {line}: {why}"),
            number if number == FAILURES_SHOWN_MAX + 1 => {
                "further rejected records are counted but not shown".to_owned()
            }
            _ => return,
        };
        self.bar.suspend(|| self.output.hint(text));
    }

    /// Whether any record was dealt with.
    pub(super) fn has_documents(&self) -> bool {
        self.imported + self.already_there + self.skipped > 0
    }

    /// Moves the bar.
    pub(super) fn moved_to(&mut self, position: &FilePosition) {
        self.bar.set_position(position.offset);
        set_progress_message(&self.bar, &units::count(self.imported + self.already_there));
    }

    /// The error of an import that came to its end without any record.
    pub(super) fn all_refused(&self) -> Option<UserError> {
        let is_empty = self.failures > 0 && !self.has_documents() && self.resumed_from.is_none();
        is_empty.then(|| {
            UserError::failed("nothing was imported")
                .why("every record was rejected")
                .remedy("fix the lines listed above and rerun the command")
        })
    }

    /// Says how it went. An import that stopped ends with the reason.
    pub(super) fn finish(self, stopped: Option<UserError>) -> anyhow::Result<()> {
        self.bar.finish_and_clear();
        let seconds = self.begun.elapsed().as_secs_f64();
        let rate = self.imported as f64 / seconds.max(1e-3);
        let value = json!({
            "complete": stopped.is_none(),
            "imported": self.imported,
            "already_there": self.already_there,
            "skipped": self.skipped,
            "failed": self.failures,
            "errors": self.named.iter().map(|(line, why)| json!({"line": line, "reason": why})).collect::<Vec<_>>(),
            "notes": self.notes,
            "revision": self.revision,
            "resumed_from_line": self.resumed_from,
            "seconds": seconds,
            "per_second": rate,
        });
        let text = || {
            let mut text = format!(
                "imported {}, skipped {}, failed {}; {} ({}/s)",
                units::count(self.imported),
                units::count(self.skipped),
                units::count(self.failures),
                units::millis(seconds * 1e3),
                units::count(rate as u64),
            );
            if self.already_there > 0 {
                text.push_str(&format!(
                    "\n{} already imported by the interrupted run",
                    units::count(self.already_there)
                ));
            }
            text
        };
        self.output.result(&value, text)?;
        stopped.map_or(Ok(()), |advice| Err(advice.into()))
    }
}

fn bar(output: CommandOutput, input: &ImportInput, at: &FilePosition) -> ProgressBar {
    if !output.shows_progress() {
        return ProgressBar::hidden();
    }
    let length = input.file.as_ref().map(|file| file.bytes);
    let template = match length {
        Some(_) => "{bar:30} {percent:>3} %  {msg} records  {bytes_per_sec}  {eta} left",
        None => "{spinner} {bytes}  {msg} records  {bytes_per_sec}",
    };
    let bar = build_bar(length, template);
    bar.set_position(at.offset);
    bar.reset_eta();
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}
