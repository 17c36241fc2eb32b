//! Options of `aerodb import`.

use std::path::PathBuf;

use aerodb_file_formats::{ColumnType, DateOrder, DecimalSeparator, TextEncoding};
use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::shared::client::ConnectArgs;
use crate::shared::exit::UserError;

/// The form of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ImportFormat {
    /// A sequence or an array of JSON objects; an object may span several lines
    Jsonl,
    /// Same as jsonl
    Json,
    /// CSV with a header row. Each column has one type, and a header such as b.c denotes a nested
    /// field
    Csv,
}

/// The most records in one request: what a node takes, unless its records are large.
pub(super) const BATCH_RECORDS_MAX: i64 = 1_000;

/// Treatment of refused records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum OnError {
    /// Stop the import; earlier records remain imported
    Stop,
    /// Report the rejected record and continue
    Skip,
}

/// Treatment of records with an existing id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OnConflict {
    /// Treat the record as an error
    Error,
    /// Keep the existing document
    Skip,
    /// Replace the existing document
    Replace,
}

/// Arguments of `aerodb import`.
#[derive(Debug, Args)]
pub(crate) struct ImportCommand {
    /// Input file, or - for standard input
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,
    /// Collection to import into
    #[arg(long, short, value_name = "NAME")]
    pub(super) collection: String,
    /// Input format [default: inferred from the file extension]
    #[arg(long, short, value_enum)]
    pub(super) format: Option<ImportFormat>,
    /// Field to use as the document ID. Numbers are converted to strings, and an existing `id`
    /// field is replaced [default: id, or _id in MongoDB and CouchDB exports]
    #[arg(long, value_name = "FIELD")]
    pub(super) id_field: Option<String>,
    /// Number of records per request
    #[arg(long, value_name = "N", default_value_t = 500)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=BATCH_RECORDS_MAX))]
    pub(super) batch: u16,
    /// How to handle rejected records
    #[arg(long, value_enum, default_value = "stop")]
    pub(super) on_error: OnError,
    /// How to handle records whose ID already exists
    #[arg(long, value_enum, default_value = "error")]
    on_conflict: OnConflict,
    /// Replace documents whose ID already exists; same as --on-conflict replace
    #[arg(long, conflicts_with = "on_conflict")]
    upsert: bool,
    /// Create the collection if it does not exist
    #[arg(long)]
    pub(super) create: bool,
    /// Start over instead of resuming an interrupted import
    #[arg(long)]
    pub(super) restart: bool,
    /// Directory for import progress files [default: aerodb/imports in the user's state directory]
    #[arg(long, env = "AERODB_STATE_DIR", value_name = "DIR")]
    pub(super) state_dir: Option<PathBuf>,
    /// Character encoding, such as windows-1252 or utf-16le. A byte order mark overrides it
    /// [default: UTF-8]
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<TextEncoding>,
    /// Import every CSV value as a string instead of detecting numbers and booleans
    #[arg(long, help_heading = "CSV")]
    pub(super) csv_strings: bool,
    /// Field separator: comma, semicolon, tab, pipe or any single character [default: detected]
    #[arg(long, value_name = "CHARACTER", value_parser = separator, help_heading = "CSV")]
    pub(super) separator: Option<u8>,
    /// Number of lines to skip before the header row [default: detected]
    #[arg(long, value_name = "N", help_heading = "CSV")]
    pub(super) skip_lines: Option<u64>,
    /// Decimal separator: point (1,234.5) or comma (1.234,5) [default: detected]
    #[arg(long, value_name = "MARK", value_parser = decimal, help_heading = "CSV")]
    pub(super) decimal: Option<DecimalSeparator>,
    /// Convert dates such as 31.12.2024 (day-first) or 12/31/2024 (month-first) to 2024-12-31
    /// [default: detected for the date columns of a SQL table, otherwise no conversion]
    #[arg(long, value_name = "ORDER", value_parser = dates, help_heading = "CSV")]
    pub(super) dates: Option<DateOrder>,
    /// Column type: text, number, boolean or json (repeatable) [default: number, boolean or json if
    /// every value in the column has that type, otherwise text]
    #[arg(long = "type", value_name = "COLUMN=TYPE", value_parser = column_type, help_heading = "CSV")]
    pub(super) types: Vec<(String, ColumnType)>,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

/// Options that decide the documents of a file and the ends of batches. A run can only be continued
/// with equal options.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ImportSettings {
    pub(super) format: ImportFormat,
    pub(super) id_field: Option<String>,
    pub(super) batch: u16,
    pub(super) on_conflict: OnConflict,
    pub(super) csv_strings: bool,
}

impl ImportSettings {
    /// Whether a file becomes the same documents with other settings.
    pub(super) fn parses_like(&self, other: &Self) -> bool {
        (self.format, &self.id_field, self.csv_strings)
            == (other.format, &other.id_field, other.csv_strings)
    }
}

impl ImportCommand {
    /// Treatment of records with an existing id.
    pub(super) fn on_conflict(&self) -> OnConflict {
        if self.upsert { OnConflict::Replace } else { self.on_conflict }
    }

    /// Options for tables say nothing of JSON.
    pub(super) fn refuse_table_options(&self) -> Result<(), UserError> {
        let options = [
            ("--separator", self.separator.is_some()),
            ("--skip-lines", self.skip_lines.is_some()),
            ("--decimal", self.decimal.is_some()),
            ("--dates", self.dates.is_some()),
            ("--type", !self.types.is_empty()),
        ];
        match options.iter().find(|(_, is_given)| *is_given) {
            Some((name, _)) => {
                Err(UserError::usage(format!("{name} applies only to CSV, but the input is JSON"))
                    .remedy("omit the option, or specify --format csv if the file is CSV"))
            }
            None => Ok(()),
        }
    }

    /// The settings of this run.
    pub(super) fn settings(&self, format: ImportFormat) -> ImportSettings {
        ImportSettings {
            format,
            id_field: self.id_field.clone(),
            batch: self.batch,
            on_conflict: self.on_conflict(),
            csv_strings: self.csv_strings,
        }
    }
}

fn encoding(name: &str) -> Result<TextEncoding, String> {
    TextEncoding::by_name(name)
        .ok_or_else(|| "unknown encoding; try utf-8, utf-16le or windows-1252".to_owned())
}

fn separator(name: &str) -> Result<u8, String> {
    match name.to_ascii_lowercase().as_str() {
        "comma" => Ok(b','),
        "semicolon" => Ok(b';'),
        "tab" | "\\t" => Ok(b'\t'),
        "pipe" => Ok(b'|'),
        "space" => Ok(b' '),
        _ => match name.as_bytes() {
            [byte] if !matches!(byte, b'"' | b'\r' | b'\n') && !byte.is_ascii_alphanumeric() => {
                Ok(*byte)
            }
            _ => Err("expected comma, semicolon, tab, pipe or a single character".to_owned()),
        },
    }
}

fn decimal(name: &str) -> Result<DecimalSeparator, String> {
    match name.to_ascii_lowercase().as_str() {
        "point" | "dot" | "." => Ok(DecimalSeparator::Point),
        "comma" | "," => Ok(DecimalSeparator::Comma),
        _ => Err("expected point or comma".to_owned()),
    }
}

fn dates(name: &str) -> Result<DateOrder, String> {
    match name.to_ascii_lowercase().as_str() {
        "day-first" => Ok(DateOrder::DayFirst),
        "month-first" => Ok(DateOrder::MonthFirst),
        _ => Err("expected day-first or month-first".to_owned()),
    }
}

fn column_type(text: &str) -> Result<(String, ColumnType), String> {
    let known = text.rsplit_once('=').and_then(|(column, name)| {
        let found = match name.to_ascii_lowercase().as_str() {
            "text" | "string" => ColumnType::Text,
            "number" => ColumnType::Number,
            "boolean" | "bool" => ColumnType::Boolean,
            "json" => ColumnType::Json,
            _ => return None,
        };
        Some((column.to_owned(), found))
    });
    known.ok_or_else(|| {
        "expected COLUMN=TYPE, such as zip=text, where TYPE is text, number, boolean or json"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn import_options_accept_names_and_characters() {
        assert_eq!(
            ["comma", "\\t", "TAB", "|", ";"].map(|name| separator(name).unwrap()),
            *b",\t\t|;"
        );
        assert!(separator("\"").is_err() && separator(";;").is_err() && separator("x").is_err());
        assert_eq!(
            [decimal(",").unwrap(), decimal("Point").unwrap()],
            [DecimalSeparator::Comma, DecimalSeparator::Point]
        );
        assert_eq!(column_type("a=b=text").unwrap(), ("a=b".to_owned(), ColumnType::Text));
        assert!(column_type("a").is_err() && column_type("a=date").is_err());
    }
}
