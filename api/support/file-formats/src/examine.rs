//! A look at a whole CSV file before any of it is imported: how it is written, and of which type
//! each column is. Memory is bounded by the beginning of the file, its longest row, and a few
//! values of each column.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};

use super::columns::{CsvColumns, UnnamedColumn, no_name};
use super::dates::DateOrder;
use super::dialect::{self, DialectOptions};
use super::number::DecimalSeparator;
use super::rows::{CsvReader, CsvRow};
use super::schema::ColumnSchema;
use super::sql_columns::{CellKind, SqlFileColumn};
use super::types::{ColumnFormat, ColumnStatistics, ColumnType, NumberFormat, SampleValue};
use super::{FileFormatError, FilePosition, RecordReadError};

/// How many notes there are at most; further ones are counted.
const NOTES_MAX: usize = 20;

/// First words of a totals row.
const TOTALS: [&str; 5] = ["total", "totals", "grand total", "sum", "total:"];

/// Options of a CSV file. The rest is detected.
#[derive(Clone, Debug, Default)]
pub struct TableOptions {
    /// Separator of values.
    pub separator: Option<u8>,
    /// Lines above the names of the columns.
    pub skip_lines: Option<u64>,
    /// Decimal separator.
    pub decimal: Option<DecimalSeparator>,
    /// How dates are written that are to become ISO 8601. Without it they stay as they are.
    pub dates: Option<DateOrder>,
    /// Types of columns, by name.
    pub types: BTreeMap<String, ColumnType>,
    /// Fields that hold ids of other documents.
    pub references: BTreeSet<String>,
    /// Types by the schema of the collection, by name of the column. Values of another type are
    /// faults of their rows.
    pub schema: BTreeMap<String, ColumnSchema>,
    /// All values are texts.
    pub texts: bool,
    /// The columns of the target, if it is a SQL table.
    pub sql_columns: Vec<SqlFileColumn>,
}

/// Result of examining a file.
#[derive(Debug)]
pub struct CsvAnalysis {
    /// The columns.
    pub columns: CsvColumns,
    /// Notes that the user should read before the import.
    pub notes: Vec<String>,
    /// Where rows can no longer be told apart, if there is such a place.
    pub broken: Option<RecordReadError>,
}

/// Looks at a file, of which `open` gives the text from a place on.
///
/// # Errors
/// When the file cannot be read as a table, or may be read in several ways.
pub fn examine<R: Read>(
    open: &dyn Fn(u64) -> io::Result<R>,
    options: &TableOptions,
) -> Result<CsvAnalysis, FileFormatError> {
    let unreadable =
        |error: io::Error| FileFormatError::new("cannot read the CSV file", error.to_string());
    let mut sample = Vec::new();
    let text = open(0).map_err(unreadable)?;
    text.take(dialect::SAMPLE_BYTES as u64).read_to_end(&mut sample).map_err(unreadable)?;
    let asked = DialectOptions { separator: options.separator, skip_lines: options.skip_lines };
    let dialect = dialect::detect(&sample, sample.len() < dialect::SAMPLE_BYTES, asked)?;
    let names = dialect.names;
    let mut rows =
        CsvReader::new(open(names.offset).map_err(unreadable)?, names.clone(), dialect.separator);
    let columns = CsvColumns::read(&mut rows, dialect.separator, UnnamedColumn::Kept)?;
    let mut examined = CsvAnalysis { columns, notes: Vec::new(), broken: None };
    if names != FilePosition::START && options.skip_lines.is_none() {
        examined
            .notes
            .push(format!("the header row is on line {}; earlier lines are skipped", names.line));
    }
    check_options(&examined.columns, options)?;
    let is_export = examined.columns.names.iter().any(|name| name == "_revision");
    let needs_values =
        !(is_export || options.texts) || examined.columns.names.iter().any(String::is_empty);
    let values =
        if needs_values { Some(TableStatistics::read(&mut rows, &mut examined)) } else { None };
    decide(&mut examined, values, options, is_export)?;
    let more = examined.notes.len().saturating_sub(NOTES_MAX);
    if more > 0 {
        examined.notes.truncate(NOTES_MAX);
        examined.notes.push(format!("and {more} more columns with similar notes"));
    }
    Ok(examined)
}

fn check_options(columns: &CsvColumns, options: &TableOptions) -> Result<(), FileFormatError> {
    match options.types.keys().find(|name| !columns.names.contains(name)) {
        Some(name) => Err(FileFormatError::new(
            format!("cannot set the type of unknown column '{name}'"),
            format!("available columns: {}", columns.names.join(", ")),
        )),
        None => Ok(()),
    }
}

/// The values of all columns.
struct TableStatistics {
    columns: Vec<ColumnStatistics>,
    /// Numbers stand without quotes somewhere: then quotes around a number say that it is a text.
    has_bare_numbers: bool,
    /// The line of the last row, if it looks like totals.
    totals: Option<u64>,
}

impl TableStatistics {
    /// Looks at all rows, as far as they can be read.
    fn read(rows: &mut CsvReader<impl Read>, examined: &mut CsvAnalysis) -> Self {
        let columns = &examined.columns;
        let values = vec![ColumnStatistics::default(); columns.names.len()];
        let mut table = Self { columns: values, has_bare_numbers: false, totals: None };
        loop {
            let row = match rows.next() {
                Ok(Some(row)) => row,
                Ok(None) => break,
                Err(broken) => {
                    examined.broken = Some(broken);
                    break;
                }
            };
            let begins_with = row.fields.first().map_or(&[][..], |field| field.bytes.as_slice());
            let is_total =
                TOTALS.iter().any(|word| begins_with.eq_ignore_ascii_case(word.as_bytes()));
            table.totals = is_total.then_some(row.line);
            if row.fields.len() >= columns.names.len() {
                table.add(&row, columns);
            }
        }
        if let Some(line) = table.totals {
            examined.notes.push(format!(
                "line {line} looks like a totals row, but is imported as a document"
            ));
        }
        table
    }

    fn add(&mut self, row: &CsvRow, columns: &CsvColumns) {
        for (values, field) in self.columns.iter_mut().zip(&row.fields) {
            let text = &*field.text();
            let needs_quotes = field
                .bytes
                .iter()
                .any(|byte| [columns.separator, b'"', b'\r', b'\n'].contains(byte));
            self.has_bare_numbers |=
                values.add(row.line, text, needs_quotes, field.quoted) && !field.quoted;
        }
    }
}

/// Decides how each column is read.
fn decide(
    examined: &mut CsvAnalysis,
    table: Option<TableStatistics>,
    options: &TableOptions,
    is_export: bool,
) -> Result<(), FileFormatError> {
    let CsvAnalysis { columns, notes, .. } = examined;
    let context = table.as_ref().map(|table| NumberFormat {
        decimal: options.decimal.or_else(|| common_decimal(&table.columns, columns.separator)),
        separator: columns.separator,
        quotes_tell: !columns.all_quoted || table.has_bare_numbers,
    });
    for column in 0..columns.names.len() {
        let name = columns.names[column].clone();
        let seen =
            table.as_ref().zip(context).map(|(table, context)| (&table.columns[column], context));
        let reading = match (options.types.get(&name), seen) {
            _ if !columns.is_named(column) => {
                unnamed(column, seen.map(|(values, _)| values), notes)?
            }
            (Some(ColumnType::Text), _) => ColumnFormat::Text,
            (Some(ColumnType::Number), _) => ColumnFormat::Number(decimal_of(seen, options)),
            (Some(ColumnType::Boolean), _) => ColumnFormat::Boolean,
            (Some(ColumnType::Json), _) => ColumnFormat::Json,
            _ if is_export
                && options
                    .sql_columns
                    .iter()
                    .any(|it| it.name == name && it.kind() == CellKind::Json) =>
            {
                ColumnFormat::JsonCell
            }
            _ if options.texts || is_export || name == "id" => ColumnFormat::Cell,
            _ if options.references.contains(&name) => ColumnFormat::Id,
            (None, None) => ColumnFormat::Cell,
            (None, Some((values, context))) if options.schema.contains_key(&name) => {
                of_schema(options.schema[&name], values, context)
                    .map_err(|example| two_kinds(&name, example, ""))?
            }
            (None, Some((values, context))) => {
                let or_text = format!(" or --type {name}=text");
                let reading = values
                    .reading(context)
                    .map_err(|example| two_kinds(&name, example, &or_text))?;
                notes.extend(values.note(&name, reading, context));
                notes.extend(match options.dates {
                    None => values.note_of_dates(&name),
                    Some(order) => values.note_of_kept_dates(&name, order),
                });
                reading
            }
        };
        let is_asked = options.types.contains_key(&name);
        let dates = seen.filter(|_| reading == ColumnFormat::Text && !is_asked);
        // The schema says it of the column, whatever one row has.
        let is_date = options.schema.get(&name).is_some_and(|expected| expected.is_date);
        let dates = dates.and_then(|(values, _)| {
            options.dates.filter(|dates| is_date || values.are_dates(*dates))
        });
        if let (Some(order), Some((values, _))) = (dates, seen) {
            notes.extend(values.note_of_centuries(&name, order));
        }
        let reading = dates.map_or(reading, ColumnFormat::Date);
        if name == "id" && !is_export {
            notes.extend(seen.and_then(|(values, _)| values.note_of_ids()));
        }
        columns.readings[column] = reading;
    }
    Ok(())
}

/// How a column is read whose type the schema names.
fn of_schema(
    expected: ColumnSchema,
    values: &ColumnStatistics,
    context: NumberFormat,
) -> Result<ColumnFormat, &SampleValue> {
    Ok(match expected.kind {
        ColumnType::Text => ColumnFormat::Text,
        ColumnType::Number => {
            ColumnFormat::Number(values.decimal_of_numbers(context, expected.is_integer)?)
        }
        ColumnType::Boolean => ColumnFormat::Boolean,
        ColumnType::Json => ColumnFormat::Json,
    })
}

pub(super) fn two_kinds(name: &str, example: &SampleValue, or: &str) -> FileFormatError {
    let SampleValue { line, text } = example;
    FileFormatError::new(
        format!("the number format of column '{name}' is ambiguous"),
        format!(
            "{text} on line {line} could contain a decimal or a thousands separator; \
             use --decimal comma, --decimal point{or}"
        ),
    )
}

/// The decimal mark of all columns that have only one.
pub(super) fn common_decimal(
    columns: &[ColumnStatistics],
    separator: u8,
) -> Option<DecimalSeparator> {
    // Between commas, numbers with a decimal comma stand in quotes, as lists do: they say nothing.
    let says_something =
        |mark: &DecimalSeparator| separator != b',' || *mark == DecimalSeparator::Point;
    let mut marks = columns.iter().filter_map(ColumnStatistics::decimal).filter(says_something);
    let mark = marks.next()?;
    marks.all(|other| other == mark).then_some(mark)
}

fn decimal_of(
    seen: Option<(&ColumnStatistics, NumberFormat)>,
    options: &TableOptions,
) -> DecimalSeparator {
    let found = seen.and_then(|(values, context)| values.decimal().or(context.decimal));
    options.decimal.or(found).unwrap_or(DecimalSeparator::Point)
}

/// A column without a name is left out where it is empty, or numbers the rows.
pub(super) fn unnamed(
    column: usize,
    values: Option<&ColumnStatistics>,
    notes: &mut Vec<String>,
) -> Result<ColumnFormat, FileFormatError> {
    match values {
        Some(values) if values.is_empty() => {}
        Some(values) if values.are_row_numbers() => {
            notes.push(format!(
                "column {} has no name and contains row numbers; it is skipped",
                column + 1
            ));
        }
        _ => {
            let but = " but contains values; name it in the file, or use --skip-lines if the \
                header row is further down";
            return Err(no_name(column, but));
        }
    }
    Ok(ColumnFormat::Ignored)
}

#[cfg(test)]
mod tests {
    use super::super::{CsvSource, Utf8Reader, ValueConversion, transcript};
    use super::*;

    /// The documents of a file, and the notes; or why it cannot be read.
    fn read(bytes: &[u8], options: &TableOptions) -> Result<(Vec<String>, String), String> {
        let open = |offset| Utf8Reader::for_import(bytes, None, offset);
        let examined = examine(&open, options).map_err(|unusable| unusable.to_string())?;
        let at = examined.columns.records().clone();
        let text = open(at.offset).unwrap();
        let mut csv =
            CsvSource::new(text, at, Some(examined.columns), ValueConversion::Inferred, None)
                .unwrap();
        let lines =
            transcript(&mut csv).into_iter().map(|line| line.split_once(' ').unwrap().1.to_owned());
        Ok((lines.collect(), examined.notes.join("\n")))
    }

    #[track_caller]
    fn check(text: &str, documents: &[&str], note: &str) {
        let (found, notes) = read(text.as_bytes(), &TableOptions::default()).unwrap();
        assert_eq!(found, documents, "{text}");
        assert!(notes.contains(note) && notes.is_empty() == note.is_empty(), "{text}: {notes}");
    }

    #[test]
    fn csv_variants_are_recognized() {
        let people = [r#"{"id":"1","name":"Ann"}"#, r#"{"id":"2","name":"Bob"}"#];
        check("id\tname\n1\tAnn\n2\tBob\n", &people, "");
        check("Sales 2024\n\nid,name\n1,Ann\n2,Bob\n", &people, "on line 3");
        check("id,name,,\r1,Ann,,\r2,Bob,,\r,,,\r", &people, "");
        check(
            ",id,name\n0,1,Ann\n1,2,Bob\n",
            &people,
            "column 1 has no name and contains row numbers",
        );
        check("\"id\",\"name\"\n\"1\",\"Ann\"\n\"2\",\"Bob\"\n", &people, "");
        check("_id,name\nObjectId(1),Ann\n2,Bob\n", &people, "");
        let prices =
            [r#"{"id":"1","name":"Ann","price":3.50}"#, r#"{"id":"2","name":"Bob","price":4.00}"#];
        check("id;name;price\n1;Ann;3,50\n2;Bob;4,00\n", &prices, "--type price=text");
        let utf16: Vec<u8> =
            "\u{feff}id,name\r\n1,Åse\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(
            read(&utf16, &TableOptions::default()).unwrap().0,
            [r#"{"id":"1","name":"Åse"}"#]
        );
        let dated = "id;born\n1;31.12.1999\n2;\n3;1.2.2000 7:30\n";
        let (kept, notes) = read(dated.as_bytes(), &TableOptions::default()).unwrap();
        assert_eq!(kept[0], r#"{"id":"1","born":"31.12.1999"}"#);
        assert!(
            notes.contains("31.12.1999") && notes.contains("; use --dates day-first"),
            "{notes}"
        );
        let options = TableOptions { dates: Some(DateOrder::DayFirst), ..TableOptions::default() };
        let dates = [
            r#"{"id":"1","born":"1999-12-31"}"#,
            r#"{"id":"2"}"#,
            r#"{"id":"3","born":"2000-02-01T07:30:00"}"#,
        ];
        assert_eq!(read(dated.as_bytes(), &options).unwrap().0, dates);
        let (short, notes) = read(b"id;born\n1;31.12.84\n", &options).unwrap();
        assert_eq!(short, [r#"{"id":"1","born":"1984-12-31"}"#]);
        assert!(notes.contains("31.12.84 becomes 1984-12-31"), "{notes}");
        let no_name = read(b"id,,n\n1,x,2\n2,y,3\n", &TableOptions::default()).unwrap_err();
        assert!(
            no_name.contains("column 2 has no name") && no_name.contains("--skip-lines"),
            "{no_name}"
        );
    }

    #[test]
    fn csv_column_has_one_type() {
        let codes = "id,python,code,zip\n1,3.9,3A7,02134\n2,3.10,12E5,90210\n3,3.11,7E2,60601\n";
        let expected = |python: [&str; 3]| {
            let rest = [
                r#""code":"3A7","zip":"02134""#,
                r#""code":"12E5","zip":"90210""#,
                r#""code":"7E2","zip":"60601""#,
            ];
            let rows = (1..).zip(python).zip(rest);
            rows.map(|((id, python), rest)| format!(r#"{{"id":"{id}","python":{python},{rest}}}"#))
                .collect::<Vec<_>>()
        };
        let (found, notes) = read(codes.as_bytes(), &TableOptions::default()).unwrap();
        assert_eq!(found, expected(["3.9", "3.10", "3.11"]));
        assert!(notes.contains("--type python=text"), "{notes}");
        let options = TableOptions {
            types: [("python".to_owned(), ColumnType::Text)].into(),
            ..TableOptions::default()
        };
        assert_eq!(
            read(codes.as_bytes(), &options).unwrap(),
            (expected([r#""3.9""#, r#""3.10""#, r#""3.11""#]), String::new())
        );
        let options =
            TableOptions { references: ["author_id".to_owned()].into(), ..TableOptions::default() };
        let (posts, _) = read(b"id,author_id,price\n10,1,3.5\n12,,5\n", &options).unwrap();
        assert_eq!(
            posts,
            [r#"{"id":"10","author_id":"1","price":3.5}"#, r#"{"id":"12","price":5}"#]
        );
    }

    #[test]
    fn schema_decides_the_types_of_its_columns() {
        let schema = r#"{"properties":{
            "age":{"type":"integer"},"price":{"type":"number"},"zip":{"type":"string"},"paid":{"type":"boolean"}}}"#;
        let schema = crate::column_schemas(&serde_json::from_str(schema).unwrap());
        let file =
            b"id;age;price;zip;paid;n\na;1.200;3,5;90210;t;1\nb;n/a;4;10115;0;x\nc;7;?;;yes;2\nd;8;5;1;maybe;3\n";
        let options = TableOptions { schema, ..TableOptions::default() };
        let expected = [
            r#"{"id":"a","age":1200,"price":3.5,"zip":"90210","paid":true,"n":"1"}"#,
            "invalid value in column 'age': 'n/a' is not a number",
            "invalid value in column 'price': '?' is not a number",
            "invalid value in column 'paid': 'maybe' is neither true nor false",
        ];
        assert_eq!(read(file, &options).unwrap().0, expected);
        // A fraction of zeros is no group of digits.
        assert_eq!(read(b"id,age\na,3.000\n", &options).unwrap().0, [r#"{"id":"a","age":3.000}"#]);
        assert_eq!(
            read(b"id,age\na,\"1,200\"\n", &options).unwrap().0,
            [r#"{"id":"a","age":1200}"#]
        );
        let point = TableOptions { decimal: Some(DecimalSeparator::Point), ..options.clone() };
        assert_eq!(read(b"id;age\na;3.000\n", &point).unwrap().0, [r#"{"id":"a","age":3.000}"#]);
        let ambiguous = read(b"id;price\na;1.234\n", &options).unwrap_err();
        assert!(
            ambiguous.contains("line 2") && ambiguous.ends_with("--decimal point"),
            "{ambiguous}"
        );
        // An export has its types, and options come first.
        assert_eq!(
            read(b"id,zip,_revision\na,7,1\n", &options).unwrap().0,
            [r#"{"id":"a","zip":7,"_revision":1}"#]
        );
        let options =
            TableOptions { types: [("age".to_owned(), ColumnType::Text)].into(), ..options };
        assert_eq!(read(b"id,age\na,7\n", &options).unwrap().0, [r#"{"id":"a","age":"7"}"#]);
    }

    #[test]
    fn schema_decides_that_a_column_holds_dates() {
        let schema = r#"{"properties":{"born":{"type":"string","format":"date"}}}"#;
        let options = TableOptions {
            schema: crate::column_schemas(&serde_json::from_str(schema).unwrap()),
            dates: Some(DateOrder::DayFirst),
            ..TableOptions::default()
        };
        let file = b"id;born\n1;31.12.1984\n2;31.02.2001\n3;2001-02-03\n4;\n";
        let expected = [
            r#"{"id":"1","born":"1984-12-31"}"#,
            "invalid value in column 'born': '31.02.2001' is not a date",
            r#"{"id":"3","born":"2001-02-03"}"#,
            r#"{"id":"4"}"#,
        ];
        assert_eq!(read(file, &options).unwrap().0, expected);
    }

    #[test]
    fn csv_exports_keep_a_type_for_each_value() {
        let export = "id,v,_revision\na,1,7\nb,\"1\",7\nc,007,7\nd,[1],7\n";
        let documents = ["1", r#""1""#, r#""007""#, "[1]"];
        let documents: Vec<String> = "abcd"
            .chars()
            .zip(documents)
            .map(|(id, v)| format!(r#"{{"id":"{id}","v":{v},"_revision":7}}"#))
            .collect();
        check(export, &documents.iter().map(String::as_str).collect::<Vec<_>>(), "");
    }

    #[test]
    fn ambiguous_csv_is_an_error_with_its_option() {
        for (text, says) in [
            ("id;n\na;1.234\nb;2.500\n", "--decimal comma"),
            ("a;b,c\n1;2,3\n", "--separator"),
            ("name\nann,lee\nbob,kay\n", "--skip-lines 1"),
            ("", "empty"),
        ] {
            let why = read(text.as_bytes(), &TableOptions::default()).unwrap_err();
            assert!(why.contains(says), "{text}: {why}");
        }
        let options =
            TableOptions { decimal: Some(DecimalSeparator::Comma), ..TableOptions::default() };
        assert_eq!(read(b"id;n\na;1.234\n", &options).unwrap().0, [r#"{"id":"a","n":1234}"#]);
    }
}
