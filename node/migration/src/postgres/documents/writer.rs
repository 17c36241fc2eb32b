//! Documents of a table's rows.

use aerodb_ddl::{ColumnField, ColumnKind, SourceTable};

use crate::postgres::documents::ids::document_id;
use crate::postgres::documents::value::{restore_spelling, write_value};
use crate::postgres::equal_rows::EqualRows;
use crate::postgres::rows::{RowPart, RowValues};
use crate::storable::{ConversionLog, DocumentConversion};
use crate::{SourceDocument, SourceError};

/// Letters of a value that an error shows.
const SHOWN_CHARACTERS: usize = 60;

/// Removes trailing zeros from the fraction of `number`, but leaves it one digit.
fn trim_zeros(number: &str) -> &str {
    let point = number.find('.').filter(|_| !number.contains(['e', 'E']));
    let end = point.map(|point| number.trim_end_matches('0').len().max(point + 2));
    end.and_then(|end| number.get(..end)).unwrap_or(number)
}

/// Makes documents of the rows of one table.
pub(crate) struct DocumentWriter {
    table: SourceTable,
    /// Each field's name as JSON with its colon, before the value.
    labels: Vec<String>,
    /// Where the row has the value of each column.
    positions: Vec<Option<usize>>,
    /// The columns of the id in the row: the primary key's, or all of them.
    id_positions: Vec<Option<usize>>,
    /// How many values the rows have.
    given: usize,
    json: Vec<u8>,
    equal_rows: EqualRows,
}

impl DocumentWriter {
    pub(crate) fn new(table: &SourceTable) -> Self {
        let label = |column: &ColumnField| format!(",{}:", serde_json::json!(column.name));
        Self {
            labels: table.fields.iter().map(label).collect(),
            positions: Vec::new(),
            id_positions: Vec::new(),
            given: 0,
            table: table.clone(),
            json: Vec::new(),
            equal_rows: EqualRows::default(),
        }
    }

    /// Takes over the order of the columns in a part. Those that no definition has are left out.
    pub(crate) fn begin_part(&mut self, part: &RowPart) {
        let columns = &self.table.columns;
        let given = part.columns_of(&self.table);
        let position = |name: &String| given.iter().position(|column| column == name);
        self.given = given.len();
        self.positions = columns.iter().map(|column| position(&column.name)).collect();
        self.id_positions = match self.table.primary_key.is_empty() {
            true => self.positions.clone(),
            false => self.table.primary_key.iter().map(position).collect(),
        };
    }

    /// The document of a row, which is the `number`th of its table. What it cannot have as the
    /// database does is added to `log`.
    pub(crate) fn write(
        &mut self,
        part: &RowPart,
        row: &RowValues,
        number: u64,
        log: &mut ConversionLog,
    ) -> Result<SourceDocument, SourceError> {
        let place = format!("{}{}", part.place, row.number);
        let wanted = self.given;
        if row.len() != wanted {
            let problem = format!("the row has {} values for {wanted} columns", row.len());
            return Err(SourceError::new(problem).at(place));
        }
        let mut document = DocumentConversion { log, place: &place };
        let number = number.to_string();
        let value = |position: &Option<usize>| position.and_then(|at| row.get(at));
        let mut id: Vec<Option<&str>> = self.id_positions.iter().map(value).collect();
        let count;
        if self.table.primary_key.is_empty() {
            count = self.equal_rows.count(&id, number);
            id.push(Some(&count));
        }
        let id = document_id(self.table.row_key, &id);
        self.json.clear();
        self.json.extend_from_slice(b"{\"id\":");
        // Writing to memory does not fail.
        let _ = serde_json::to_writer(&mut self.json, &id);
        let fields = self.table.fields.iter().zip(&self.labels).zip(&self.positions);
        for ((column, label), position) in fields {
            // A generated column has no values in a dump.
            let Some(position) = position else { continue };
            if column.name == "id" || row.is_default(*position) {
                continue;
            }
            self.json.extend_from_slice(label.as_bytes());
            let Some(text) = row.get(*position) else {
                self.json.extend_from_slice(b"null");
                continue;
            };
            // The column restores its scale, and indexes hold the value of a float but no decimal.
            let has_scale = column.kind == ColumnKind::Number && column.type_name.contains(',');
            let text = if has_scale { trim_zeros(text) } else { text };
            let start = self.json.len();
            let written = write_value(&column.kind, text, 2, &mut document, &mut self.json);
            let mut change = written.map_err(|problem| {
                let mut shown: String = text.chars().take(SHOWN_CHARACTERS).collect();
                if shown.len() < text.len() {
                    shown.push('…');
                }
                let name = &column.name;
                SourceError::new(format!("column {name}, value {shown}: {problem}"))
                    .at(&place)
                    .advise(
                        "change the value or the column's type in the database, then dump again",
                    )
            })?;
            if column.type_name == "json" {
                change = restore_spelling(text, start, &mut self.json);
            }
            if let Some(change) = change {
                document.changed(&format!("column {}", column.name), change, "");
            }
        }
        self.json.push(b'}');
        let json = String::from_utf8(self.json.clone()).map_err(SourceError::new)?;
        Ok(SourceDocument { json, place })
    }
}
