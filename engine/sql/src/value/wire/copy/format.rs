//! Validates the options of `COPY`.

use std::collections::BTreeMap;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::wire::WireFormat;
use crate::value::wire::copy::CopyOption;
use crate::value::{RowType, SqlType, SqlValue};

/// Which side sends the rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CopyDirection {
    /// `COPY FROM`.
    FromClient,
    /// `COPY TO`.
    ToClient,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CopySyntax {
    Text,
    Csv,
    Binary,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HeaderLine {
    Absent,
    Present,
    /// `HEADER MATCH`: the first line must have the names of the columns.
    Matching,
}

#[derive(Clone, Default)]
pub(super) struct CopyColumn {
    pub(super) name: String,
    /// `FORCE_QUOTE`: every value except null is written in quotes.
    pub(super) is_always_quoted: bool,
    /// `FORCE_NOT_NULL`: the null string is read as an ordinary value.
    pub(super) is_never_null: bool,
    /// `FORCE_NULL`: the null string is read as null even in quotes.
    pub(super) is_null_when_quoted: bool,
}

/// The validated options of one `COPY`, with defaults for those that were omitted.
#[derive(Clone)]
pub struct CopyFormat {
    pub(super) syntax: CopySyntax,
    pub(super) header: HeaderLine,
    pub(super) delimiter: u8,
    pub(super) quote: u8,
    pub(super) escape: u8,
    /// The string that represents null.
    pub(super) null: Vec<u8>,
    pub(super) columns: Vec<CopyColumn>,
}

fn reject_value(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}

fn refuse_option(name: &str, reason: &str) -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("COPY option \"{name}\" {reason}"))
}

fn read_string(option: &CopyOption) -> SqlResult<&str> {
    match option.values.as_slice() {
        [value] => Ok(value),
        _ => Err(SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("{} requires a parameter", option.name),
        )),
    }
}

fn read_byte(option: &CopyOption) -> SqlResult<u8> {
    match read_string(option)?.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err(refuse_option(&option.name, "must be a single one-byte character")),
    }
}

fn read_header(option: &CopyOption, direction: CopyDirection) -> SqlResult<HeaderLine> {
    let value = option.values.first().map_or("true", String::as_str);
    if value.eq_ignore_ascii_case("match") && direction == CopyDirection::FromClient {
        return Ok(HeaderLine::Matching);
    }
    let is_present = SqlValue::parse(value, &SqlType::Bool)? == SqlValue::Bool(true);
    Ok(if is_present { HeaderLine::Present } else { HeaderLine::Absent })
}

impl CopyFormat {
    /// The text format without options, as `pg_dump` writes it. Its columns are unknown, so it
    /// only serves [`Self::read_fields`].
    pub fn of_dump() -> Self {
        Self::with_defaults(CopySyntax::Text, Vec::new())
    }

    fn with_defaults(syntax: CopySyntax, columns: Vec<CopyColumn>) -> Self {
        Self {
            syntax,
            header: HeaderLine::Absent,
            delimiter: if syntax == CopySyntax::Csv { b',' } else { b'\t' },
            quote: b'"',
            escape: b'"',
            null: if syntax == CopySyntax::Csv { Vec::new() } else { b"\\N".to_vec() },
            columns,
        }
    }

    /// Validates `options` for rows of `row_type`.
    pub fn new(
        options: &[CopyOption],
        row_type: &RowType,
        direction: CopyDirection,
    ) -> SqlResult<Self> {
        let by_name: BTreeMap<_, _> = options.iter().map(|it| (it.name.as_str(), it)).collect();
        if by_name.len() < options.len() {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        let syntax = match by_name.get("format").copied().map(read_string).transpose()? {
            None | Some("text") => CopySyntax::Text,
            Some("csv") => CopySyntax::Csv,
            Some("binary") => CopySyntax::Binary,
            Some(other) => {
                return Err(reject_value(format!("COPY format \"{other}\" not recognized")));
            }
        };
        let names = row_type.fields().iter().map(|(name, _)| name.clone());
        let columns = names.map(|name| CopyColumn { name, ..CopyColumn::default() }).collect();
        let mut format = Self::with_defaults(syntax, columns);
        for option in options {
            format.apply(option, direction)?;
        }
        if !by_name.contains_key("escape") {
            format.escape = format.quote;
        }
        format.check_separators()?;
        Ok(format)
    }

    /// How each value is encoded.
    pub fn value_format(&self) -> WireFormat {
        if self.syntax == CopySyntax::Binary { WireFormat::Binary } else { WireFormat::Text }
    }

    fn apply(&mut self, option: &CopyOption, direction: CopyDirection) -> SqlResult<()> {
        let has_lines = self.syntax != CopySyntax::Binary;
        let is_csv = self.syntax == CopySyntax::Csv;
        let is_input = direction == CopyDirection::FromClient;
        let name = option.name.as_str();
        match name {
            // `new` has read the format. `FREEZE` concerns only PostgreSQL's storage, and
            // `LOG_VERBOSITY` only skipped rows, of which there are none.
            "format" | "freeze" | "log_verbosity" => {}
            "on_error" if read_string(option)? == "stop" => {}
            "encoding" if read_string(option)?.replace('-', "").eq_ignore_ascii_case("utf8") => {}
            "header" if has_lines => self.header = read_header(option, direction)?,
            "delimiter" if has_lines => self.delimiter = read_byte(option)?,
            "null" if has_lines => self.null = read_string(option)?.into(),
            "quote" if is_csv => self.quote = read_byte(option)?,
            "escape" if is_csv => self.escape = read_byte(option)?,
            "force_quote" if is_csv && !is_input => {
                self.mark_columns(option, |column| column.is_always_quoted = true)?;
            }
            "force_not_null" if is_csv && is_input => {
                self.mark_columns(option, |column| column.is_never_null = true)?;
            }
            "force_null" if is_csv && is_input => {
                self.mark_columns(option, |column| column.is_null_when_quoted = true)?;
            }
            "header" | "delimiter" | "null" | "quote" | "escape" | "force_quote"
            | "force_not_null" | "force_null" => {
                return Err(refuse_option(name, "cannot be used in this format and direction"));
            }
            "default" | "encoding" | "on_error" | "reject_limit" => {
                return Err(refuse_option(name, "is not supported: convert the data first"));
            }
            _ => {
                let message = format!("option \"{name}\" not recognized");
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
            }
        }
        Ok(())
    }

    /// Calls `mark` on the columns that `option` lists, or on all columns if it lists none.
    fn mark_columns(&mut self, option: &CopyOption, mark: fn(&mut CopyColumn)) -> SqlResult<()> {
        if option.values.is_empty() {
            self.columns.iter_mut().for_each(mark);
        }
        for name in &option.values {
            let Some(column) = self.columns.iter_mut().find(|column| column.name == *name) else {
                let message = format!("{} column \"{name}\" not referenced by COPY", option.name);
                return Err(SqlError::new(sqlstate::INVALID_COLUMN_REFERENCE, message));
            };
            mark(column);
        }
        Ok(())
    }

    /// Rejects the options that would make the data ambiguous.
    fn check_separators(&self) -> SqlResult<()> {
        let is_csv = self.syntax == CopySyntax::Csv;
        let is_reserved =
            |byte: u8| matches!(byte, b'\r' | b'\n') || (is_csv && byte == self.quote);
        // The text format escapes a delimiter with a backslash, which for these characters could
        // have another meaning, as in `\n`.
        let is_escape =
            !is_csv && matches!(self.delimiter, b'\\' | b'.' | b'a'..=b'z' | b'0'..=b'9');
        if is_reserved(self.delimiter) || is_escape {
            let delimiter = char::from(self.delimiter);
            return Err(reject_value(format!("COPY delimiter cannot be {delimiter:?}")));
        }
        if self.null.iter().any(|byte| is_reserved(*byte) || *byte == self.delimiter) {
            return Err(reject_value(
                "COPY null string cannot contain a delimiter, quote or line break",
            ));
        }
        Ok(())
    }
}
