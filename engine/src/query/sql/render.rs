//! Renders results as JSON, as PostgREST does: the members of a row are in column order.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, JsonValue, SqlError, SqlResult, SqlValue, UNDECLARED_FIELDS};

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

    /// Writes an array with one array of values for each row.
    pub(super) fn write_rows(&mut self, rows: &[Vec<SqlValue>]) -> SqlResult<()> {
        self.write_list(*b"[]", rows, |writer, row| {
            writer.write_list(*b"[]", row, Self::write_value)
        })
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
