//! Rewrites each `COPY ... FROM stdin` of a script as an `INSERT`, because a leader below feature
//! level 11 cannot run it as a `COPY`.

use std::ops::Range;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::value::wire::copy::CopyFormat;
use aerodb_sql::{SqlError, SqlResult};

use crate::commands::script::ScriptStatement;
use crate::migration::copies::{
    CopyBlock, ExpandedCopies, build_format, locate_line, replace_blocks,
};
use crate::migration::{MigrationPlanner, MigrationStep, StepAction};

/// Like `expand_copies`, but each `COPY` becomes an `INSERT`.
pub(in crate::migration) fn expand_to_inserts(script: &str) -> SqlResult<ExpandedCopies<'_>> {
    replace_blocks(script, render_insert)
}

fn render_insert(block: &CopyBlock<'_>) -> SqlResult<String> {
    let CopyBlock { target, line_breaks, .. } = block;
    let format = build_format(&block.options)?;
    let mut rows = Vec::new();
    for (line, row) in (block.first_row_line..).zip(&block.rows) {
        rows.push(convert_row(&format, row).map_err(|error| locate_line(error, line))?);
    }
    let rows = rows.join(",\n");
    Ok(format!("insert into {target} overriding system value values{line_breaks}{rows}\n;\n"))
}

/// Converts one line of `COPY` data to a row of `VALUES`.
fn convert_row(format: &CopyFormat, row: &str) -> SqlResult<String> {
    let mut values = Vec::new();
    for field in format.read_fields(row.as_bytes()) {
        let text = field.as_deref().map(std::str::from_utf8).transpose();
        let text = text.ok().filter(|it| it.is_none_or(|it| !it.contains('\0')));
        let invalid = || {
            SqlError::new(
                sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
                "invalid byte sequence for encoding \"UTF8\"",
            )
        };
        values.push(text.ok_or_else(invalid)?.map_or("null".to_owned(), quote_on_one_line));
    }
    Ok(format!("({})", values.join(",")))
}

/// Quotes `text` as a string literal with escaped line breaks, so that the script keeps its line
/// numbers.
fn quote_on_one_line(text: &str) -> String {
    let text = quote_string(text);
    if !text.contains(['\n', '\r']) {
        return text;
    }
    format!("e{}", text.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r"))
}

impl MigrationStep {
    /// The [`Self::copy_positions`] that are in the range of statements `batch`, counted from the
    /// start of that range. It serves a request that sends only those statements.
    pub fn list_copies_in(&self, batch: Range<usize>) -> Vec<u32> {
        let copies = self.copy_positions.iter().filter(|at| batch.contains(&(**at as usize)));
        copies.map(|at| at - batch.start as u32).collect()
    }
}

impl MigrationPlanner<'_, '_> {
    /// Adds the statement that was planned last to its step's `copy_positions`, if `source` is an
    /// `INSERT` that replaces a `COPY ... FROM`.
    pub(in crate::migration) fn note_copy(&mut self, source: &ScriptStatement<'_>) {
        if self.catalog.is_below_level_11
            && self.copies.contains(&source.position)
            && let Some(step) = self.planned.steps.last_mut()
            && let StepAction::Run(statements) | StepAction::Load(statements) = &step.action
        {
            step.copy_positions.push(statements.len() as u32 - 1);
        }
    }
}
