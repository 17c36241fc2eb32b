//! Inserts that send `NULL` for a SQL table's single-column primary key. Its default then does not
//! apply, so the row fails `NOT NULL` unless a BEFORE trigger provides the key.

use aerodb_engine::json::Value;

use super::RowWrite;

impl RowWrite<'_> {
    /// Whether the key of the inserted `document` is null: as sent, or because `columns` names the
    /// key and the document lacks it.
    pub(super) fn has_null_key(&self, document: &Value) -> bool {
        let Some([column]) = self.sql_key.as_deref() else { return false };
        match document.get("id") {
            Some(id) => id.is_null(),
            None => {
                !self.preferences.has_defaults
                    && self.query.columns.as_ref().is_some_and(|named| named.contains(column))
            }
        }
    }
}

/// Removes a null ID from the document of an insert `operation`, because no document can have one.
/// Returns whether there was one.
pub(super) fn take_null_id(operation: &mut Value) -> bool {
    let Value::Object(members) = operation else { return false };
    let document = members.iter_mut().find(|(name, _)| name == "document");
    let Some((_, Value::Object(fields))) = document else { return false };
    let count = fields.len();
    fields.retain(|(name, value)| name != "id" || !value.is_null());
    fields.len() < count
}
