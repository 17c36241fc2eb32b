//! Converts and checks values that clients send to SQL columns: relative times such as `now`,
//! `tsvector` literals, and numbers that could lose digits.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SessionZone, SqlError, SqlResult, SqlType, SqlValue, StoredRow};

use super::tables::{ID_FIELD, MappedTable};
use crate::base::levels;
use crate::document::json::Value;
use crate::document::sql_values::{StoredForm, write_value};
use crate::document::update::DocumentUpdate;

/// The smallest float whose integer part may have lost digits in parsing.
const INEXACT_FLOAT_MIN: f64 = 1e15;

fn resolve_times(value: &mut Value, column_type: &SqlType, now_micros: i64) {
    match value {
        // A quick test before parsing: `now`, `today`, `tomorrow` and `yesterday` each contain one
        // of these letters, and an ISO 8601 timestamp contains none.
        Value::String(text) if text.contains(['o', 'O', 'y', 'Y']) => {
            if let Some(resolved) = column_type.resolve_relative_times(text, now_micros) {
                *text = resolved;
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| resolve_times(item, column_type, now_micros));
        }
        _ => {}
    }
}

/// Reads the times without an offset in `value` as local times of `zone`.
pub(crate) fn resolve_in_zone(
    value: &mut Value,
    column_type: &SqlType,
    zone: &SessionZone,
    now_micros: i64,
) -> SqlResult<()> {
    match (value, column_type) {
        (Value::String(text), _) => {
            // `now` is an instant, whereas `today` is a local date.
            let is_instant = column_type.has_time_zone() && text.trim().eq_ignore_ascii_case("now");
            let offset = if is_instant { 0 } else { zone.find_offset(now_micros) };
            let absolute = column_type.resolve_relative_times(text, now_micros + offset);
            *text = zone
                .resolve_literal(absolute.as_deref().unwrap_or(text), column_type)?
                .into_owned();
        }
        (Value::Array(items), SqlType::Array(element)) => {
            for item in items {
                let item_type = if matches!(item, Value::Array(_)) { column_type } else { element };
                resolve_in_zone(item, item_type, zone, now_micros)?;
            }
        }
        (Value::Object(members), SqlType::Row(row)) => {
            for (name, member) in members {
                if let Some(at) = row.find(name) {
                    resolve_in_zone(member, &row.fields()[at].1, zone, now_micros)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

impl MappedTable {
    /// Reads the times without an offset in a request's `fields` as local times of `zone`. A new
    /// `id` that is a time becomes one of the fields.
    pub(crate) fn resolve_local_times(
        &self,
        fields: &mut Value,
        id: Option<&str>,
        zone: &SessionZone,
        now_ms: u64,
    ) -> SqlResult<()> {
        let definition = &self.table.definition;
        let (Value::Object(members), false) = (fields, definition.is_schemaless) else {
            return Ok(());
        };
        let now_micros = now_ms.cast_signed().saturating_mul(1_000);
        for (column, storage) in definition.columns.iter().zip(&self.columns) {
            if storage.field == ID_FIELD && column.column_type.has_time_zone() {
                members.extend(id.map(|id| (ID_FIELD.to_owned(), Value::from(id))));
            }
            if let Some((_, value)) = members.iter_mut().find(|(name, _)| *name == storage.field) {
                resolve_in_zone(value, &column.column_type, zone, now_micros)?;
            }
        }
        Ok(())
    }

    /// Replaces words such as `now` in the date and time columns of a request's `fields`.
    pub(crate) fn resolve_relative_times(&self, fields: &mut Value, now_ms: u64) {
        let definition = &self.table.definition;
        let (Value::Object(members), false) = (fields, definition.is_schemaless) else { return };
        let now_micros = now_ms.cast_signed().saturating_mul(1_000);
        for (column, storage) in definition.columns.iter().zip(&self.columns) {
            if let Some((_, value)) = members.iter_mut().find(|(name, _)| *name == storage.field) {
                resolve_times(value, &column.column_type, now_micros);
            }
        }
    }

    /// Checks that each changed `tsvector` value is a valid literal, and normalizes it. Older rows
    /// can hold plain text in such a column, so unchanged values are skipped.
    pub(crate) fn parse_changed_tsvectors(
        &self,
        old: Option<&StoredRow>,
        new: &mut [SqlValue],
    ) -> SqlResult<()> {
        for (at, column) in self.table.definition.columns.iter().enumerate() {
            if column.column_type == SqlType::TEXT_VECTOR
                && !new[at].is_null()
                && old.is_none_or(|old| old.values[at] != new[at])
            {
                new[at] = SqlValue::parse(&new[at].to_string(), &column.column_type)?;
            }
        }
        Ok(())
    }

    /// Keeps the old value of each column that `fields` repeat. A client that writes back a
    /// document cannot express JSON `null`, the text of `json` or the bounds of an array.
    pub(crate) fn keep_unchanged_json(
        &self,
        old: &[SqlValue],
        new: &mut [SqlValue],
        fields: &Value,
    ) {
        let columns = self.table.definition.columns.iter().zip(&self.columns);
        for (at, (column, storage)) in columns.enumerate() {
            let column_type = &column.column_type;
            if (column_type.holds(&SqlType::Json)
                || column_type.holds(&SqlType::Jsonb)
                || old[at].has_explicit_bounds())
                && let Some(sent) = fields.get(&storage.field)
                && write_value(&old[at], column_type, storage.form)
                    .is_ok_and(|plain| plain == *sent)
            {
                new[at] = old[at].clone();
            }
        }
    }

    /// Recomputes each `$inc` of a `numeric` column in decimal arithmetic, because `update` used
    /// floats.
    pub(crate) fn add_exactly(
        &self,
        update: &DocumentUpdate,
        old: &[SqlValue],
        new: &mut [SqlValue],
    ) -> SqlResult<()> {
        let columns = self.table.definition.columns.iter().zip(&self.columns);
        for (at, (column, storage)) in columns.enumerate() {
            if let SqlValue::Numeric(before) = &old[at]
                && let Some(by) = update.find_increment(&storage.field).and_then(Value::to_decimal)
            {
                new[at] = SqlValue::parse(&before.add(&by)?.to_string(), &column.column_type)?;
            }
        }
        Ok(())
    }

    /// Checks that all nodes of a cluster at `feature_level` understand the numbers of a row.
    ///
    /// # Errors
    /// The detail of an `upgrade_unfinished` refusal.
    #[cold]
    pub(crate) fn check_number_level(
        &self,
        values: &[SqlValue],
        feature_level: u32,
    ) -> Result<(), String> {
        let columns = self.table.definition.columns.iter().zip(&self.columns);
        for ((column, storage), value) in columns.zip(values) {
            let needs_level = if storage.form == StoredForm::TextId {
                // Version 0.4.0 stores every float as a key, but only a finite `numeric`.
                matches!(value, SqlValue::Numeric(_)) && value.is_non_finite()
            } else {
                value.has_infinite_number()
            };
            if needs_level {
                let what = format!("A number that is not finite in column \"{}\"", column.name);
                return levels::check(feature_level, aerodb_proto::FEATURE_LEVEL_12, &what);
            }
        }
        Ok(())
    }

    /// Returns an error message for each `numeric` value in a row that would be rounded when
    /// stored.
    pub(crate) fn describe_rounding(&self, values: &[SqlValue]) -> Vec<String> {
        let is_rounded = |at: &usize| {
            let (storage, column) = (&self.columns[*at], &self.table.definition.columns[*at]);
            let element = match &column.column_type {
                SqlType::Array(element) => &**element,
                other => other,
            };
            !storage.is_exact
                && matches!(element, SqlType::Numeric(_))
                && write_value(&values[*at], &column.column_type, storage.form)
                    .is_ok_and(|stored| stored.has_decimal(|_| true))
        };
        (0..self.columns.len()).filter(is_rounded).map(|at| self.describe_limit(at)).collect()
    }

    fn describe_limit(&self, at: usize) -> String {
        let (table, column) = (&self.table.definition.name, &self.table.definition.columns[at]);
        format!(
            "column \"{0}\" of \"{table}\" stores 64-bit numbers, which cannot hold this value \
             exactly: round it, or convert the column with ALTER COLUMN \"{0}\" TYPE {1}",
            column.name, column.column_type
        )
    }

    /// Rejects numbers in a request's `fields` that would lose digits. `new` is the row built from
    /// those fields.
    pub(crate) fn check_sent_numbers(
        &self,
        fields: &Value,
        old: Option<&StoredRow>,
        new: &[SqlValue],
    ) -> SqlResult<()> {
        let refuse =
            |message: String| Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        let columns = self.table.definition.columns.iter().zip(&self.columns);
        for (at, (column, storage)) in columns.enumerate() {
            let sent = || fields.get(&storage.field).unwrap_or(&Value::Null);
            // Reject a large float for `numeric(p, 0)` with `p >= 16`: the column can hold digits
            // that the float may already have lost.
            if matches!(column.column_type, SqlType::Numeric(Some((16.., 0))))
                && matches!(sent(), Value::Float(float) if float.abs() >= INEXACT_FLOAT_MIN)
                && old.is_none_or(|old| old.values[at] != new[at])
            {
                return refuse(format!(
                    "the value of column \"{}\" may have been rounded: send it as an integer \
                     without a fraction or an exponent, or as a string",
                    column.name
                ));
            }
            // In a JSON column, refuse only integers that would be rounded. Fractions are accepted,
            // because clients print floats with surplus digits.
            if matches!(column.column_type, SqlType::Json | SqlType::Jsonb)
                && !storage.is_exact
                && sent().has_decimal(|it| !it.digits().contains('.'))
            {
                return refuse(self.describe_limit(at));
            }
        }
        self.describe_rounding(new).pop().map_or(Ok(()), refuse)
    }
}
