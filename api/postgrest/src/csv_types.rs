//! Converts the values of a CSV response according to their SQL types. Rows are built as JSON, but
//! as in PostgREST, CSV cells use PostgreSQL's text format, which `COPY` can read.

use std::collections::BTreeMap;

use aerodb_engine::Catalog;
use aerodb_engine::sql::interpreter::{JsonValue, SqlType, SqlValue};

use crate::profiles::split_name;
use crate::request::RowFormat;
use aerodb_api_core::postgrest_query::{SelectItem, SelectedColumn};
use aerodb_api_core::state::ApiState;

/// The known types of a response's columns, by name.
#[derive(Default)]
pub(super) struct CsvTypes(BTreeMap<String, SqlType>);

impl CsvTypes {
    /// Returns the types of the columns that `items` select from a SQL table or view. The result is
    /// empty unless `form` is CSV.
    pub(super) fn of_relation(
        state: &ApiState,
        form: RowFormat,
        name: &str,
        items: &[SelectItem],
    ) -> Self {
        if form != RowFormat::Csv {
            return Self::default();
        }
        let catalog = state.catalog();
        let (schema, name) = split_name(&catalog, name);
        let sql = catalog.sql();
        let row_type = match (sql.catalog().view(schema, name), sql.catalog().table(schema, name)) {
            (Some(view), _) => view.row_type.clone(),
            (None, Some(table)) if !table.definition.is_schemaless => table.row_type.clone(),
            _ => return Self::default(),
        };
        Self::select(&catalog, row_type.fields(), items)
    }

    /// Returns the types of the columns that `items` select from rows with `fields`.
    pub(super) fn select(
        catalog: &Catalog,
        fields: &[(String, SqlType)],
        items: &[SelectItem],
    ) -> Self {
        let mut types = BTreeMap::new();
        for item in items {
            match item {
                SelectItem::Everything => types.extend(fields.iter().cloned()),
                SelectItem::Column(column) => {
                    let found = find_type(catalog, fields, column);
                    types.insert(column.name.clone(), found.unwrap_or(SqlType::Text));
                }
                SelectItem::Embedded(embedded) if embedded.is_shown() => {
                    types.remove(&embedded.name);
                }
                SelectItem::Embedded(_) | SelectItem::Aggregate(_) => {}
            }
        }
        Self(types)
    }

    /// Converts a JSON value of `column` to PostgreSQL's text format. Returns `None` if the value
    /// needs no conversion or cannot be converted.
    pub(super) fn convert(&self, column: &str, json: &str) -> Option<String> {
        match self.0.get(column)? {
            SqlType::Json => Some(json.to_owned()),
            // Edit the string, because parsing would lose the offset of `Prefer: timezone`.
            SqlType::Timestamp | SqlType::TimestampTz | SqlType::RoundedTimestamp { .. } => {
                let (date, time) = json.trim_matches('"').split_once('T')?;
                let (clock, offset) = time.split_at(time.find(['+', '-']).unwrap_or(time.len()));
                Some(format!("{date} {clock}{}", offset.strip_suffix(":00").unwrap_or(offset)))
            }
            target @ (SqlType::Bool
            | SqlType::Float4
            | SqlType::Float8
            | SqlType::Jsonb
            | SqlType::Array(_)
            | SqlType::Row(_)) => {
                Some(SqlValue::from_json(&JsonValue::parse(json).ok()?, target).ok()?.to_string())
            }
            _ => None,
        }
    }
}

fn find_type(
    catalog: &Catalog,
    fields: &[(String, SqlType)],
    column: &SelectedColumn,
) -> Option<SqlType> {
    if let Some(cast) = &column.conversion.cast {
        return catalog.sql().catalog().parse_type(cast).ok();
    }
    if column.as_text {
        return Some(SqlType::Text);
    }
    match fields.iter().find(|(name, _)| *name == column.path) {
        Some((_, field_type)) => Some(field_type.clone()),
        None => column.path.contains('.').then_some(SqlType::Jsonb),
    }
}
