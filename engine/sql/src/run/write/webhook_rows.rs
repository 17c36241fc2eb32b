//! The rows in the payload of a database webhook.

use std::sync::Arc;

use super::RowChange;
use crate::base::{SqlResult, choose_omitted_columns};
use crate::value::JsonValue;

/// The JSON of both rows together. With the URL and the headers, it must fit into a queued request.
const ROWS_BYTES_MAX: usize = 240 << 10;
/// Rows that take less memory fit, however many escapes their JSON has.
const MEASURED_BYTES_MIN: usize = ROWS_BYTES_MAX / 8;

/// The members `record` and `old_record`. If they are too large, they lack the columns that
/// `omitted_columns` names.
pub(super) fn describe_rows(change: &RowChange) -> SqlResult<Vec<(Arc<str>, JsonValue)>> {
    let mut rows = [change.new.to_json()?, change.old.to_json()?];
    let mut members = Vec::new();
    if rows.iter().map(|row| row.measure().0).sum::<usize>() > MEASURED_BYTES_MIN {
        let values = rows.iter().flat_map(JsonValue::members);
        let sizes = values.map(|(name, value)| (&**name, value.to_string().len()));
        let omitted = choose_omitted_columns(sizes, ROWS_BYTES_MAX);
        for row in rows.iter_mut().filter(|row| **row != JsonValue::Null) {
            let kept =
                row.members().iter().filter(|(name, _)| !omitted.iter().any(|it| *it == **name));
            *row = JsonValue::object(kept.cloned().collect());
        }
        if !omitted.is_empty() {
            let names = omitted.into_iter().map(|name| JsonValue::String(name.into()));
            members.push(("omitted_columns".into(), JsonValue::array(names.collect())));
        }
    }
    let [record, old_record] = rows;
    members.extend([("record".into(), record), ("old_record".into(), old_record)]);
    Ok(members)
}
