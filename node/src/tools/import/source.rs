//! How the records of an import are read: its beginning shows the form of JSON, a look at all of it
//! the columns of CSV.

use aerodb_file_formats::{
    CsvAnalysis, CsvColumns, CsvSource, FileFormatError, FilePosition, JsonArraySource,
    JsonlSource, RecordReadError, RecordSource, SqlCsvAnalysis, SqlCsvLayout, SqlCsvSource,
    SqlFileColumn, TableOptions, TextEncoding, ValueConversion, examine, examine_sql_rows,
    is_array,
};

use super::identity::ImportCollection;
use super::input::{ImportInput, unreadable};
use super::options::{ImportCommand, ImportFormat, OnError};
use crate::shared::exit::UserError;

/// How records are read.
#[derive(Debug)]
pub(super) struct ParsePlan {
    form: InputForm,
    /// Options that decide how records become documents: the same for each run that may go on with
    /// another.
    pub(super) manner: String,
    /// Notes about the file for the user.
    pub(super) notes: Vec<String>,
}

#[derive(Debug)]
enum InputForm {
    /// JSON objects, one after the other, and the columns of the SQL table that receives them.
    Objects(Vec<SqlFileColumn>),
    /// A JSON array of objects, and the same columns.
    Array(Vec<SqlFileColumn>),
    /// A table.
    Table(Box<CsvColumns>),
    /// The rows of a SQL table.
    Rows(SqlCsvLayout),
}

impl ParsePlan {
    /// Finds out how the records of a file are to be read.
    pub(super) fn of(
        input: &ImportInput,
        command: &ImportCommand,
        target: &ImportCollection,
    ) -> Result<Self, UserError> {
        input.check_encoding().map_err(|error| unreadable(&command.file, &error))?;
        if input.format == ImportFormat::Csv {
            return Self::of_table(input, command, target);
        }
        command.refuse_table_options()?;
        let beginning = input.beginning().map_err(|error| unreadable(&command.file, &error))?;
        // Lines of JSON may be none; an array has brackets at least.
        if input.format == ImportFormat::Json && beginning.trim_ascii().is_empty() {
            return Err(UserError::usage("there is nothing to import").why("the file is empty"));
        }
        let (form, manner) = if is_array(&beginning) {
            (InputForm::Array(target.sql_columns.clone()), "array")
        } else {
            (InputForm::Objects(target.sql_columns.clone()), "objects")
        };
        Ok(Self { form, manner: in_encoding(manner, command), notes: Vec::new() })
    }

    fn of_table(
        input: &ImportInput,
        command: &ImportCommand,
        target: &ImportCollection,
    ) -> Result<Self, UserError> {
        let options = TableOptions {
            separator: command.separator,
            skip_lines: command.skip_lines,
            decimal: command.decimal,
            dates: command.dates,
            types: command.types.iter().cloned().collect(),
            references: target.references.iter().cloned().collect(),
            schema: target.schema.clone(),
            texts: command.csv_strings,
            sql_columns: target.sql_columns.clone(),
        };
        let open = |offset| input.text_from(offset);
        if let Some(analysis) = examine_sql_rows(&open, &options, command.id_field.as_deref())? {
            let SqlCsvAnalysis { layout, notes, broken } = analysis;
            check_readable(command, broken)?;
            let manner = in_encoding(&serde_json::json!(layout).to_string(), command);
            return Ok(Self { form: InputForm::Rows(layout), manner, notes });
        }
        let CsvAnalysis { columns, mut notes, broken } = examine(&open, &options)?;
        let has_id = command.id_field.is_some() || columns.names().iter().any(|name| name == "id");
        if let Some(name) =
            columns.names().iter().find(|name| !has_id && name.eq_ignore_ascii_case("id"))
        {
            notes.push(format!(
                "{name} is imported as a regular field; use --id-field {name} to make it the ID"
            ));
        }
        check_readable(command, broken)?;
        let manner = in_encoding(&columns.manner(), command);
        Ok(Self { form: InputForm::Table(Box::new(columns)), manner, notes })
    }

    /// The value of the parameter `form` for its records, unless they are documents.
    pub(super) fn find_row_form(&self, target: &ImportCollection) -> Option<&'static str> {
        match self.form {
            InputForm::Rows(_) => Some("text"),
            _ if target.sql_columns.is_empty() => None,
            _ => Some("row"),
        }
    }

    /// The records from a position on.
    pub(super) fn open(
        &self,
        input: &ImportInput,
        command: &ImportCommand,
        at: FilePosition,
    ) -> Result<Box<dyn RecordSource>, UserError> {
        let at = match &self.form {
            InputForm::Table(columns) if at.offset == 0 => columns.records().clone(),
            InputForm::Rows(layout) if at.offset == 0 => layout.records.clone(),
            _ => at,
        };
        let text = input.text_from(at.offset).map_err(|error| unreadable(&command.file, &error))?;
        let id_field = command.id_field.clone();
        Ok(match &self.form {
            InputForm::Objects(columns) => {
                Box::new(JsonlSource::new(text, at, id_field).with_columns(columns))
            }
            InputForm::Array(columns) => {
                Box::new(JsonArraySource::new(text, at, id_field).with_columns(columns))
            }
            InputForm::Rows(layout) => Box::new(SqlCsvSource::new(text, at, layout.clone())),
            InputForm::Table(columns) => {
                let values = if command.csv_strings {
                    ValueConversion::Texts
                } else {
                    ValueConversion::Inferred
                };
                Box::new(CsvSource::new(text, at, Some((**columns).clone()), values, id_field)?)
            }
        })
    }
}

/// Nothing is sent of a file that cannot be read to its end: the types of its columns may change
/// with the correction.
fn check_readable(
    command: &ImportCommand,
    broken: Option<RecordReadError>,
) -> Result<(), UserError> {
    if command.on_error == OnError::Skip {
        return Ok(());
    }
    let Some(RecordReadError { line, why }) = broken else { return Ok(()) };
    Err(UserError::usage(format!("cannot parse the file at line {line}")).why(why).remedy(
        "nothing was imported: fix that line and rerun the command, or use --on-error skip to \
         import the rows before it",
    ))
}

fn in_encoding(manner: &str, command: &ImportCommand) -> String {
    format!("{} {manner}", command.encoding.map_or("", TextEncoding::name))
}

impl From<FileFormatError> for UserError {
    fn from(unusable: FileFormatError) -> Self {
        UserError::usage(unusable.what).why(unusable.why)
    }
}
