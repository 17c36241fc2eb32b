//! Renders results as JSON, as PostgREST does: the members of a row are in column order.

use std::sync::Arc;

use aerodb_proto::{SqlResultColumn, SqlResultSet};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ErrorKind, JsonValue, RowType, SessionZone, SqlError, SqlResult, SqlType, SqlValue,
    UNDECLARED_FIELDS,
};
use prost::Message;

use crate::catalog::sql::errors::with_hint;
use crate::document::json::write_string;

/// Writes the JSON of all results of one request, within one size limit.
pub(super) struct ResultWriter {
    json: Vec<u8>,
    /// The size of the earlier results, which have left the buffer.
    taken_bytes: usize,
    bytes_max: usize,
}

impl ResultWriter {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { json: Vec::new(), taken_bytes: 0, bytes_max }
    }

    /// Adds `bytes` to the size of the results, and checks the limit. With 0, it only checks.
    pub(super) fn count_bytes(&mut self, bytes: usize) -> SqlResult<()> {
        self.taken_bytes += bytes;
        if self.taken_bytes + self.json.len() <= self.bytes_max {
            return Ok(());
        }
        let message = format!("the result exceeds result_bytes_max ({})", self.bytes_max);
        let error =
            SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_kind(ErrorKind::Limit);
        Err(with_hint(error, "Return fewer rows or columns."))
    }

    /// Starts a result that counts against what the limit has left.
    pub(super) fn begin_rows(&self, row_type: Arc<RowType>, zone: SessionZone) -> JsonRows {
        JsonRows::new(row_type, zone, self.taken_bytes, self.bytes_max)
    }

    /// The JSON that was written since the last call.
    pub(super) fn take_json(&mut self) -> SqlResult<Vec<u8>> {
        let json = std::mem::take(&mut self.json);
        self.count_bytes(json.len()).map(|()| json)
    }

    fn write_list<T>(
        &mut self,
        brackets: [u8; 2],
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> SqlResult<()>,
    ) -> SqlResult<()> {
        self.json.push(brackets[0]);
        for (position, item) in items.into_iter().enumerate() {
            if position > 0 {
                self.json.push(b',');
            }
            write(self, item)?;
            self.count_bytes(0)?;
        }
        self.json.push(brackets[1]);
        Ok(())
    }

    fn write_name(&mut self, name: &str) {
        write_string(name, &mut self.json);
        self.json.push(b':');
    }

    pub(super) fn write_value(&mut self, value: &SqlValue) -> SqlResult<()> {
        match value {
            SqlValue::Array(items) => self.write_list(*b"[]", items.iter(), Self::write_value),
            SqlValue::Row(row_type, values) => {
                let mut members = Vec::with_capacity(values.len());
                for ((name, _), value) in row_type.fields().iter().zip(values.iter()) {
                    match value {
                        // This pseudo-column holds a document's other fields, which become members
                        // of the row itself.
                        SqlValue::Json(rest) if name == UNDECLARED_FIELDS => {
                            let rest =
                                rest.members().iter().filter(|it| row_type.find(&it.0).is_none());
                            members.extend(
                                rest.map(|(name, json)| (&**name, SqlValue::Json(json.clone()))),
                            );
                        }
                        _ if name == UNDECLARED_FIELDS => {}
                        _ => members.push((name.as_str(), value.clone())),
                    }
                }
                self.write_list(*b"{}", members, |writer, (name, value)| {
                    writer.write_name(name);
                    writer.write_value(&value)
                })
            }
            SqlValue::JsonText(json) => {
                self.json.extend_from_slice(json.to_compact()?.as_bytes());
                Ok(())
            }
            // The patterns also match `-0`, whose sign `jsonb` would lose.
            SqlValue::Float(0.0) | SqlValue::Real(0.0) => {
                self.json.extend_from_slice(value.to_string().as_bytes());
                Ok(())
            }
            other => self.write_json(&other.to_json()?),
        }
    }

    fn write_json(&mut self, json: &JsonValue) -> SqlResult<()> {
        match json {
            JsonValue::Array(items) => {
                return self.write_list(*b"[]", items.iter(), Self::write_json);
            }
            JsonValue::Object(_) => {
                return self.write_list(*b"{}", json.members(), |writer, (name, json)| {
                    writer.write_name(name);
                    writer.write_json(json)
                });
            }
            JsonValue::String(text) => write_string(text, &mut self.json),
            scalar => self.json.extend_from_slice(scalar.to_string().as_bytes()),
        }
        Ok(())
    }
}

/// Renders the result of one statement as an array with one array of values for each row.
pub struct JsonRows {
    row_type: Arc<RowType>,
    zone: SessionZone,
    writer: ResultWriter,
}

impl JsonRows {
    /// Starts a result whose instants are shown in `zone`. Together with the `earlier_bytes` of
    /// other results, it can have `bytes_max`.
    pub fn new(
        row_type: Arc<RowType>,
        zone: SessionZone,
        earlier_bytes: usize,
        bytes_max: usize,
    ) -> Self {
        let writer = ResultWriter { json: vec![b'['], taken_bytes: earlier_bytes, bytes_max };
        Self { row_type, zone, writer }
    }

    /// Appends a row.
    ///
    /// # Errors
    /// If the results exceed their limit.
    pub fn push(&mut self, row: &[SqlValue]) -> SqlResult<()> {
        if self.writer.json.len() > 1 {
            self.writer.json.push(b',');
        }
        let cells = row.iter().zip(self.row_type.fields());
        self.writer.write_list(*b"[]", cells, |writer, (value, (_, column_type))| {
            // HTTP clients expect a `void` column to be null.
            if *column_type == SqlType::Void {
                writer.write_value(&SqlValue::Null)
            } else {
                writer.write_value(&*value.localize_json(&self.zone)?)
            }
        })
    }

    /// Returns the columns and rows of a statement that has returned or written `row_count` rows.
    ///
    /// # Errors
    /// If the results exceed their limit.
    pub fn finish(mut self, row_count: u64) -> SqlResult<SqlResultSet> {
        let columns = self.row_type.fields().iter().map(|(name, column_type)| SqlResultColumn {
            name: name.clone(),
            sql_type: column_type.to_string(),
        });
        let columns: Vec<_> = columns.collect();
        self.writer.count_bytes(columns.iter().map(Message::encoded_len).sum())?;
        self.writer.json.push(b']');
        let json = self.writer.take_json()?.into();
        Ok(SqlResultSet { columns, json, row_count, ..SqlResultSet::default() })
    }
}
