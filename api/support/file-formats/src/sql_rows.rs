//! Reads a CSV file as the rows of a SQL table. Each record is a JSON object of strings in the text
//! format of their columns' types, which the server parses.
//!
//! What PostgreSQL's `COPY` wrote passes unchanged. Local spellings of numbers and dates are
//! settled for each column in a first pass over the whole file.

use std::io::{self, Read};

use serde::Serialize;

use super::date_order::{DateEvidence, normalize_date};
use super::dates::DateOrder;
use super::document::{ImportDocument, quoted};
use super::examine::{TableOptions, common_decimal, two_kinds, unnamed};
use super::number::{self, DecimalSeparator};
use super::rows::{CsvReader, CsvRow, KeptLayout};
use super::sql_columns::{CellKind, SqlFileColumn};
use super::sql_header::{self, ID};
use super::types::{ColumnStatistics, NumberFormat, plain};
use super::{FileFormatError, FilePosition, ImportRecord, RecordReadError, RecordSource, dialect};

/// What other tools write for `NULL`. They count only in columns that have no such value.
const NULL_WORDS: [&str; 6] = ["null", "NULL", "\\N", "NA", "N/A", "#N/A"];

/// Which unquoted cell is `NULL` in a column of any type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum NullSyntax {
    /// An empty one, as for `COPY`.
    Empty,
    /// The word `NULL`, as for PostgREST.
    Word,
}

/// How the cells of a column are normalized before the server parses them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum CellSpelling {
    Verbatim,
    Scalar,
    Number(DecimalSeparator),
    Date(DateOrder),
}

/// A column of the table, and the position of its cell in each row.
#[derive(Clone, Debug, Serialize)]
struct CellMapping {
    position: usize,
    column: String,
    spelling: CellSpelling,
}

/// How the rows of one file are read.
#[derive(Clone, Debug, Serialize)]
pub struct SqlCsvLayout {
    /// Where the first row may begin.
    pub records: FilePosition,
    /// Which cells are `NULL`.
    pub nulls: NullSyntax,
    separator: u8,
    /// Whether padding and empty rows count as data.
    kept: KeptLayout,
    /// The number of cells in the header.
    width: usize,
    cells: Vec<CellMapping>,
}

/// The result of the first pass.
#[derive(Debug)]
pub struct SqlCsvAnalysis {
    /// How to read the rows.
    pub layout: SqlCsvLayout,
    /// What the user should know before the import.
    pub notes: Vec<String>,
    /// The error after which no row can be read.
    pub broken: Option<RecordReadError>,
}

/// What the values of each column show about their spelling.
struct SpellingEvidence {
    numbers: Vec<ColumnStatistics>,
    dates: Vec<DateEvidence>,
    null_words: Vec<Option<String>>,
}

/// Makes the first pass over a file. `open` returns its content from a byte offset, and `id_field`
/// is the header of the key. Returns `None` if the target is not a SQL table, or the file has
/// documents instead of rows.
///
/// # Errors
/// When the header does not match the table, or the file can be read in several ways.
pub fn examine_sql_rows<R: Read>(
    open: &dyn Fn(u64) -> io::Result<R>,
    options: &TableOptions,
    id_field: Option<&str>,
) -> Result<Option<SqlCsvAnalysis>, FileFormatError> {
    if options.sql_columns.is_empty() {
        return Ok(None);
    }
    let unreadable = |why: String| FileFormatError::new("cannot read the CSV file", why);
    let mut sample = Vec::new();
    open(0)
        .and_then(|text| text.take(dialect::SAMPLE_BYTES as u64).read_to_end(&mut sample))
        .map_err(|error| unreadable(error.to_string()))?;
    let dialect = sql_header::find_dialect(&sample, options)?;
    // Start at the header (`names`). Keep its padding, which `choose_kept_layout` inspects.
    let text = open(dialect.names.offset).map_err(|error| unreadable(error.to_string()))?;
    let mut rows = CsvReader::new(text, dialect.names, dialect.separator);
    rows.kept.has_white_space = true;

    let header = rows.next().map_err(|broken| unreadable(broken.why))?;
    let header = header.ok_or_else(|| unreadable("the file is empty".to_owned()))?;
    let names = sql_header::read_names(&header)?;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    if sql_header::has_documents(&names, &options.sql_columns) {
        return Ok(None);
    }
    let columns = sql_header::match_names(&names, &options.sql_columns, id_field)?;
    rows.kept = choose_kept_layout(&names, &columns);

    let layout = SqlCsvLayout {
        records: rows.position(),
        nulls: NullSyntax::Empty,
        separator: dialect.separator,
        kept: rows.kept,
        width: names.len(),
        cells: Vec::new(),
    };
    let mut analysis = SqlCsvAnalysis { layout, notes: Vec::new(), broken: None };
    if header.line > 1 && options.skip_lines.is_none() {
        analysis
            .notes
            .push(format!("the header row is on line {}; earlier lines are skipped", header.line));
    }
    if options.texts || !options.types.is_empty() {
        analysis.notes.push("the table's column types replace --type and --csv-strings".to_owned());
    }

    let evidence = analysis.read_evidence(&mut rows, &columns);
    analysis.settle_spellings(&evidence, &columns, options)?;
    if let Some(id_field) = id_field {
        analysis.layout.map_id_field(&names, id_field, options)?;
    }
    Ok(Some(analysis))
}

/// Decides what the reader keeps. Cells are trimmed if the header is padded with white space. An
/// empty row is kept as a row of nulls if all columns are nullable.
fn choose_kept_layout(names: &[&str], columns: &[Option<SqlFileColumn>]) -> KeptLayout {
    let is_padded = names.iter().zip(columns).any(|(name, column)| {
        name.trim() != *name && column.as_ref().is_none_or(|column| column.name != *name)
    });
    let are_nullable = columns.iter().all(|it| it.as_ref().is_some_and(|it| !it.not_null));
    KeptLayout { has_white_space: !is_padded, empty_row_width: are_nullable.then_some(names.len()) }
}

impl SqlCsvAnalysis {
    /// Reads all rows, and collects how each column writes its numbers, dates and nulls.
    fn read_evidence(
        &mut self,
        rows: &mut CsvReader<impl Read>,
        columns: &[Option<SqlFileColumn>],
    ) -> SpellingEvidence {
        let kinds: Vec<_> = columns.iter().map(|it| it.as_ref().map(SqlFileColumn::kind)).collect();
        let mut evidence = SpellingEvidence {
            numbers: vec![ColumnStatistics::default(); kinds.len()],
            dates: vec![DateEvidence::default(); kinds.len()],
            null_words: vec![None; kinds.len()],
        };
        let mut empty_line = None;
        // A read error ends the pass, and is kept in `broken` for the caller.
        while let Ok(Some(row)) = rows.next().map_err(|broken| self.broken = Some(broken)) {
            if row.fields.iter().all(|field| !field.quoted && field.bytes.is_empty()) {
                empty_line.get_or_insert(row.line);
            }
            for (at, (field, kind)) in row.fields.iter().zip(&kinds).enumerate() {
                match (field.text().trim(), kind) {
                    (_, Some(CellKind::Text | CellKind::Json)) => {}
                    (text, _) if NULL_WORDS.contains(&text) => {
                        evidence.null_words[at].get_or_insert_with(|| text.to_owned());
                    }
                    (_, Some(CellKind::Scalar)) => {}
                    (text, Some(CellKind::Date)) => evidence.dates[at].add(row.line, text),
                    // A numeric column, or one without a header, which may number the rows.
                    (text, _) => {
                        let unpadded = plain(text);
                        let needs_quotes = false;
                        evidence.numbers[at].add(row.line, unpadded, needs_quotes, field.quoted);
                    }
                }
            }
        }
        self.notes.extend(
            empty_line
                .map(|line| format!("empty rows, as on line {line}, are rows of NULL values")),
        );
        evidence
    }

    /// Chooses the decimal separator or date order of each column, and adds notes for the user.
    fn settle_spellings(
        &mut self,
        evidence: &SpellingEvidence,
        columns: &[Option<SqlFileColumn>],
        options: &TableOptions,
    ) -> Result<(), FileFormatError> {
        let separator = self.layout.separator;
        let decimal = options.decimal.or_else(|| common_decimal(&evidence.numbers, separator));
        // The column type is known, so quotes do not turn a number into a string.
        let format = NumberFormat { decimal, separator, quotes_tell: false };
        // A column with only ambiguous dates follows the other columns, if these all agree.
        let mut orders = evidence.dates.iter().filter_map(DateEvidence::find_order);
        let common_order = orders.next().filter(|first| orders.all(|other| other == *first));
        for (position, column) in columns.iter().enumerate() {
            let numbers = &evidence.numbers[position];
            let dates = &evidence.dates[position];
            let Some(column) = column else {
                // A column without a header is skipped if it is empty or numbers the rows.
                unnamed(position, Some(numbers), &mut self.notes)?;
                continue;
            };
            let name = &column.name;
            let spelling = match column.kind() {
                CellKind::Text | CellKind::Json => CellSpelling::Verbatim,
                CellKind::Scalar => CellSpelling::Scalar,
                CellKind::Date => {
                    CellSpelling::Date(dates.settle(name, options.dates, common_order)?)
                }
                kind @ (CellKind::Integer | CellKind::Decimal) => {
                    let decimal = numbers.decimal_of_numbers(format, kind == CellKind::Integer);
                    // Fail if a value such as `1,234` can have a decimal or a thousands separator.
                    let extra_advice = "";
                    CellSpelling::Number(
                        decimal.map_err(|example| two_kinds(name, example, extra_advice))?,
                    )
                }
            };
            if let Some(example) = dates.find_example()
                && let Ok(Some(date)) = spelling.normalize(&example.text)
            {
                self.notes.push(format!("{name}: {} is read as {date}", example.text));
            }
            if let Some(word) = &evidence.null_words[position] {
                self.notes.push(format!("{name}: {word} is read as NULL"));
            }
            self.layout.cells.push(CellMapping { position, column: name.clone(), spelling });
        }
        Ok(())
    }
}

impl CellSpelling {
    /// The value in its type's text format, or `None` for `NULL`.
    fn normalize(self, text: &str) -> Result<Option<String>, String> {
        let trimmed = text.trim();
        Ok(Some(match self {
            Self::Verbatim => text.to_owned(),
            _ if trimmed.is_empty() || NULL_WORDS.contains(&trimmed) => return Ok(None),
            Self::Scalar => trimmed.to_owned(),
            Self::Number(decimal) => {
                number::read(plain(trimmed), decimal).unwrap_or(trimmed.into()).into_owned()
            }
            Self::Date(order) => normalize_date(trimmed, order)?,
        }))
    }
}

impl SqlCsvLayout {
    /// Fills the table's column `id`, if it has one, from the cells below the header `id_field`.
    fn map_id_field(
        &mut self,
        names: &[&str],
        id_field: &str,
        options: &TableOptions,
    ) -> Result<(), FileFormatError> {
        let Some(position) = names.iter().position(|name| name.trim() == id_field) else {
            let why = format!("available columns: {}", names.join(", "));
            return Err(FileFormatError::new(format!("ID column '{id_field}' not found"), why));
        };
        if options.sql_columns.iter().any(|column| column.name == ID) {
            self.cells.retain(|cell| cell.column != ID);
            self.cells.push(CellMapping {
                position,
                column: ID.to_owned(),
                spelling: CellSpelling::Verbatim,
            });
        }
        Ok(())
    }

    /// Converts a row to a JSON object of normalized strings.
    fn convert(&self, row: &CsvRow) -> Result<ImportDocument, String> {
        let mut surplus = row.fields.iter().skip(self.width);
        if self.cells.iter().any(|cell| cell.position >= row.fields.len())
            || surplus.any(|field| field.quoted || !field.bytes.is_empty())
        {
            let count = row.fields.len();
            return Err(format!(
                "the row has {count} values, but there are {} columns",
                self.width
            ));
        }
        let null_cell = if self.nulls == NullSyntax::Word { "NULL" } else { "" };
        let mut members = Vec::with_capacity(self.cells.len());
        for CellMapping { position, column, spelling } in &self.cells {
            let field = &row.fields[*position];
            let value = if !field.quoted && field.bytes == null_cell.as_bytes() {
                None
            } else {
                let value = spelling.normalize(&field.text());
                value.map_err(|why| format!("invalid value in column '{column}': {why}"))?
            };
            members.push(format!("{}:{}", quoted(column), serde_json::Value::from(value)));
        }
        Ok(ImportDocument { json: format!("{{{}}}", members.join(",")).into_bytes(), id: None })
    }
}

/// The records of a file that was examined.
pub struct SqlCsvSource<R> {
    rows: CsvReader<R>,
    layout: SqlCsvLayout,
}

impl<R: Read> SqlCsvSource<R> {
    /// Reads `input`, which starts at the position `at` after the header or a record.
    pub fn new(input: R, at: FilePosition, layout: SqlCsvLayout) -> Self {
        let mut rows = CsvReader::new(input, at, layout.separator);
        rows.kept = layout.kept;
        Self { rows, layout }
    }
}

impl<R: Read + Send> RecordSource for SqlCsvSource<R> {
    fn next(&mut self) -> Result<Option<ImportRecord>, RecordReadError> {
        while let Some(row) = self.rows.next()? {
            let is_blank_line = row.fields.len() < self.layout.width
                && row.fields.iter().all(|it| !it.quoted && it.bytes.trim_ascii().is_empty());
            if !is_blank_line {
                let content = self.layout.convert(&row);
                let CsvRow { line, last_line, start, .. } = row;
                let next = self.rows.position();
                return Ok(Some(ImportRecord { line, last_line, start, next, content }));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: &str) -> String {
        let columns =
            [("note", "text"), ("due", "date"), ("paid", "date"), ("unit_price", "numeric")];
        let columns = columns.map(|(name, sql_type)| SqlFileColumn {
            name: name.to_owned(),
            sql_type: sql_type.to_owned(),
            not_null: name == "unit_price",
        });
        let options = TableOptions { sql_columns: columns.into(), ..TableOptions::default() };
        let open = |offset: u64| Ok(&file.as_bytes()[usize::try_from(offset).unwrap()..]);
        match examine_sql_rows(&open, &options, None) {
            Err(error) => error.why,
            Ok(None) => "documents".to_owned(),
            Ok(Some(SqlCsvAnalysis { layout, .. })) => {
                let at = layout.records.clone();
                let mut source = SqlCsvSource::new(open(at.offset).unwrap(), at, layout);
                crate::transcript(&mut source).join(" ").replace('"', "'")
            }
        }
    }

    #[test]
    fn cells_are_exact_unless_they_have_a_local_spelling() {
        for (file, expected) in [
            ("note\n a;b \n\n\"\"\n", "2: {'note':' a;b '} 3: {'note':null} 4: {'note':''}"),
            ("note,due\nNULL,NULL\n\n", "2: {'note':'NULL','due':null}"),
            ("due, note\n, a\n", "2: {'due':null,'note':'a'}"),
            ("Prices\nNOTE;Unit Price\na;1.234,50\n;\n", "3: {'note':'a','unit_price':'1234.50'}"),
            ("due,paid\n4/3/2026,25.3.2026\n", "2: {'due':'2026-03-04','paid':'2026-03-25'}"),
            ("id,note,_revision\n1,a,2\n", "documents"),
        ] {
            assert_eq!(read(file), expected);
        }
    }

    #[test]
    fn ambiguous_files_are_refused_before_their_first_row() {
        for (file, expected) in [
            ("due\n04/03/2026\n", "04/03/2026 on line 2 can be either"),
            ("due\n25/03/2026\n03/25/2026\n", "25/03/2026 on line 2 starts with the day"),
            ("note;unit_price\na;1,234\n", "1,234 on line 2 could contain"),
            ("note,colour\na,b\n", "'colour' does not identify a column"),
            ("note,NOTE\na,b\n", "two columns stand for 'note'"),
        ] {
            assert!(read(file).starts_with(expected), "{}", read(file));
        }
    }
}
