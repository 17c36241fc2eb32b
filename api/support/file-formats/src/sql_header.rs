//! Finds the header of a CSV file for a SQL table, and matches it with the table's columns.

use super::dialect::{self, CsvDialect, DialectOptions, SEPARATORS};
use super::examine::TableOptions;
use super::rows::{CsvReader, CsvRow};
use super::sql_columns::{CellKind, SqlFileColumn, find_column};
use super::types::shown;
use super::{FileFormatError, FilePosition, foreign};

/// The rows in which the header is searched by its names.
const SEARCHED_ROWS_MAX: usize = 20;
/// The cells of a header. It is the width of a spreadsheet.
const HEADER_CELLS_MAX: usize = 16_384;
/// The name under which any table accepts its key.
pub(super) const ID: &str = "id";

/// Finds the separator and the header: the first row that consists of column names under some
/// separator. Falls back to generic detection if there is no such row.
pub(super) fn find_dialect(
    sample: &[u8],
    options: &TableOptions,
) -> Result<CsvDialect, FileFormatError> {
    let start = dialect::behind_lines(sample, options.skip_lines.unwrap_or(0));
    let rest = &sample[usize::try_from(start.offset).unwrap_or_default()..];
    let rows_max = if options.skip_lines.is_some() { 1 } else { SEARCHED_ROWS_MAX };
    // A separator that the user has chosen replaces every candidate.
    let separators = SEPARATORS.map(|(known, _)| options.separator.unwrap_or(known));
    let candidates = separators.into_iter().filter_map(|separator| {
        let mut reader = CsvReader::new(rest, start.clone(), separator);
        let rows = std::iter::from_fn(|| reader.next().ok().flatten()).take(rows_max);
        // Below the first row, a single name is more likely a value.
        let mut rows = rows.enumerate();
        let (_, row) = rows.find(|(index, row)| {
            let names_min = if *index == 0 { 1 } else { 2 };
            count_names(row, options) >= names_min
        })?;
        Some(CsvDialect { separator, names: FilePosition { offset: row.start, line: row.line } })
    });
    match candidates.min_by_key(|found| found.names.offset) {
        Some(found) => Ok(found),
        None => {
            let asked =
                DialectOptions { separator: options.separator, skip_lines: options.skip_lines };
            dialect::detect(sample, sample.len() < dialect::SAMPLE_BYTES, asked)
        }
    }
}

/// The number of columns that `row` names, or 0 if it has any other value.
fn count_names(row: &CsvRow, options: &TableOptions) -> usize {
    let columns = &options.sql_columns;
    let mut cells = row.fields.iter().filter(|field| !field.bytes.is_empty());
    let count = cells.clone().count();
    let are_names =
        count <= columns.len() && cells.all(|cell| find_column(columns, &cell.text()).is_some());
    if are_names { count } else { 0 }
}

fn refuse(why: String) -> FileFormatError {
    FileFormatError::new("invalid CSV header row", why)
}

pub(super) fn read_names(row: &CsvRow) -> Result<Vec<String>, FileFormatError> {
    if row.fields.len() > HEADER_CELLS_MAX {
        return Err(refuse(format!("it has more than {HEADER_CELLS_MAX} columns")));
    }
    Ok(row.fields.iter().map(|field| field.text().into_owned()).collect())
}

/// Whether the header describes documents instead of rows: it has the `_revision` of an export, or
/// a path into a column, such as `address.city`.
pub(super) fn has_documents(names: &[&str], columns: &[SqlFileColumn]) -> bool {
    let is_path = |name: &str| {
        let outer = name.split_once('.').map(|(outer, _)| outer);
        let is_nested = |it: &SqlFileColumn| matches!(it.kind(), CellKind::Json | CellKind::Text);
        columns.iter().any(|it| Some(it.name.as_str()) == outer && is_nested(it))
    };
    // A name proves nothing if the table has such a column, as with `address_city`.
    let mut candidates = names.iter().filter(|name| **name == "_revision" || is_path(name));
    candidates
        .any(|name| columns.iter().all(|it| it.name != *name && it.name != name.replace('.', "_")))
}

/// The column of each name, or `None` for an empty name. `id_field` names the key.
pub(super) fn match_names(
    names: &[&str],
    columns: &[SqlFileColumn],
    id_field: Option<&str>,
) -> Result<Vec<Option<SqlFileColumn>>, FileFormatError> {
    let key = SqlFileColumn { name: ID.to_owned(), sql_type: "text".to_owned(), not_null: true };
    let mut matched: Vec<Option<SqlFileColumn>> = Vec::new();
    for name in names {
        if name.trim().is_empty() {
            matched.push(None);
            continue;
        }
        // The key may be named `id`, `_id` or `id_field` even if the table has no such column.
        let is_key = [Some(ID), Some(foreign::ID), id_field].contains(&Some(name.trim()));
        let Some(column) = find_column(columns, name).or(is_key.then_some(&key)) else {
            let known: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
            return Err(refuse(format!(
                "'{}' does not identify a column of the table; use these names: {}",
                shown(name),
                known.join(", ")
            )));
        };
        if matched.iter().flatten().any(|earlier| earlier.name == column.name) {
            return Err(refuse(format!("two columns stand for '{}'; remove one", column.name)));
        }
        matched.push(Some(column.clone()));
    }
    Ok(matched)
}
