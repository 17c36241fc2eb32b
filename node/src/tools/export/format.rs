//! The forms in which documents are written.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, Write};

use aerodb_file_formats::{SqlFileColumn, cell};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tempfile::NamedTempFile;

use super::csv;
use super::file::{ExportPaths, ExportTarget};
use super::progress::ExportCounts;
use crate::shared::exit::UserError;
use crate::shared::output::data_output;

/// The form of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ExportFormat {
    /// One document per line
    Jsonl,
    /// A single JSON array
    Json,
    /// One column per field; importing the file recreates the same documents
    Csv,
}

/// What the export of a SQL table contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ExportForm {
    /// Stored documents, with their IDs and system fields
    #[default]
    Document,
    /// Rows of a SQL table, as PostgreSQL's COPY and to_jsonb write them
    Row,
}

/// Writes documents to a target.
pub(super) struct ExportWriter {
    format: ExportFormat,
    form: ExportForm,
    target: ExportTarget,
    written: ExportCounts,
}

impl ExportWriter {
    /// Goes on behind what is `written`; at the beginning that is nothing.
    pub(super) fn new(
        format: ExportFormat,
        form: ExportForm,
        target: ExportTarget,
        written: ExportCounts,
    ) -> Self {
        Self { format, form, target, written }
    }

    /// Output written so far.
    pub(super) fn written(&self) -> &ExportCounts {
        &self.written
    }

    /// Adds the documents or rows of a page. Only rows have `columns`.
    pub(super) fn write_page(
        &mut self,
        items: &[Box<RawValue>],
        columns: &[SqlFileColumn],
    ) -> anyhow::Result<()> {
        if self.format != ExportFormat::Csv || self.form == ExportForm::Document {
            return items.iter().try_for_each(|item| self.write(item));
        }
        let names = || columns.iter().map(|column| &column.name);
        let mut lines = Vec::new();
        if self.written.bytes == 0 {
            self.written.header = names().cloned().collect();
            cell::write_copy_row(names().map(|name| Some(name.as_str())), &mut lines);
        } else if !names().eq(&self.written.header) {
            let error = UserError::failed("the table's columns changed during the export");
            return Err(error.remedy("use --restart to start over").into());
        }
        for item in items {
            let row: BTreeMap<String, Option<String>> = serde_json::from_str(item.get())?;
            cell::write_copy_row(names().map(|name| row.get(name)?.as_deref()), &mut lines);
        }
        self.target.write_all(&lines)?;
        self.written.bytes += lines.len() as u64;
        self.written.documents += items.len() as u64;
        Ok(())
    }

    /// Adds a document.
    fn write(&mut self, document: &RawValue) -> anyhow::Result<()> {
        let bytes = match self.format {
            ExportFormat::Jsonl => write_line(&mut self.target, document)?,
            ExportFormat::Json => {
                let before: &[u8] = if self.written.documents == 0 { b"[\n" } else { b",\n" };
                self.target.write_all(before)?;
                self.target.write_all(document.get().as_bytes())?;
                before.len() + document.get().len()
            }
            ExportFormat::Csv => {
                csv::note_columns(document, &mut self.written.columns)?;
                write_line(&mut self.target, document)?
            }
        };
        self.written.bytes += bytes as u64;
        self.written.documents += 1;
        Ok(())
    }

    /// Makes what was written so far safe.
    pub(super) fn settle(&mut self) -> io::Result<()> {
        self.target.settle()
    }

    /// Ends the export: with `paths` the file is there afterwards, under its name and on disk.
    pub(super) fn finish(mut self, paths: Option<&ExportPaths>) -> anyhow::Result<()> {
        if self.format == ExportFormat::Csv && self.form == ExportForm::Document {
            return self.finish_csv(paths);
        }
        if self.format == ExportFormat::Json {
            self.target.write_all(if self.written.documents == 0 { b"[]\n" } else { b"\n]\n" })?;
        }
        self.target.settle()?;
        paths.map_or(Ok(()), ExportPaths::publish)
    }

    fn finish_csv(self, paths: Option<&ExportPaths>) -> anyhow::Result<()> {
        let columns: BTreeSet<String> = self.written.columns;
        let lines = self.target.into_file()?;
        let Some(paths) = paths else {
            return csv::write_rows(lines, columns, &mut BufWriter::new(data_output()));
        };
        let mut file = BufWriter::with_capacity(
            1 << 18,
            NamedTempFile::with_prefix_in(".aerodb-export-", paths.folder())?,
        );
        csv::write_rows(lines, columns, &mut file)?;
        paths.publish_instead(file.into_inner().map_err(|error| error.into_error())?)
    }
}

/// A document on a line of its own, whatever white space a node put into it. Returns the bytes of
/// the line.
fn write_line(to: &mut impl Write, document: &RawValue) -> io::Result<usize> {
    let text = document.get();
    if text.contains('\n') {
        // Within JSON a line break is white space only: in texts it is written as \n.
        to.write_all(text.replace(['\n', '\r'], " ").as_bytes())?;
    } else {
        to.write_all(text.as_bytes())?;
    }
    to.write_all(b"\n")?;
    Ok(text.len() + 1)
}
