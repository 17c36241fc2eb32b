//! The JSON Schema and the defaults of a table's collection.

use aerodb_ddl::expressions::readable;
use aerodb_ddl::{
    ColumnField, DomainConstraints, ModelColumn, RowKey, SourceDatabase, SourceTable, TableCheck,
};
use serde_json::{Map, Value, json};

use super::checks::{CheckedColumns, add_check};
use super::defaults::{DefaultValue, default_value, generates_uuid};
use crate::{CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote};

/// The definition of a collection while columns are added.
pub(super) struct FieldDefinitions<'s> {
    table: &'s SourceTable,
    properties: Map<String, Value>,
    required: Vec<Value>,
    defaults: Map<String, Value>,
    notes: Vec<PlanNote>,
    /// The checks of the table and of its domains that a JSON Schema cannot enforce.
    pub(super) lost_checks: Vec<TableCheck>,
}

impl<'s> FieldDefinitions<'s> {
    pub(super) fn new(source: &SourceDatabase, table: &'s SourceTable) -> Self {
        let mut fields = Self {
            table,
            properties: Map::new(),
            required: Vec::new(),
            defaults: Map::new(),
            notes: Vec::new(),
            lost_checks: Vec::new(),
        };
        for (column, field) in table.columns.iter().zip(&table.fields) {
            fields.add(column, field, &source.find_domain(column).unwrap_or_default());
        }
        let names = table.columns.iter().map(|column| column.name.as_str());
        let columns: Vec<_> = names.zip(&table.fields).collect();
        for check in source.list_checks(table) {
            fields.check(&check, &columns);
        }
        fields.about_key();
        if table.collection != table.key.name {
            let text = format!("renamed to {}", table.collection);
            fields.notes.push(about(table, NoteKind::Differs, &text, "use this name in the app"));
        }
        fields
    }

    fn add(&mut self, column: &ModelColumn, field: &ColumnField, domain: &DomainConstraints) {
        if field.name == "id" {
            return;
        }
        let not_null = column.is_not_null || domain.is_not_null;
        // Dumps do not have the values of generated columns.
        let is_required = not_null && !column.is_generated();
        let mut schema = field.describe_values();
        if is_required {
            forbid_null(&mut schema);
        }
        self.properties.insert(field.name.clone(), schema);
        for check in &domain.checks {
            // The condition of a domain is about a column of this name.
            if !add_check(&check.expression, &[("value", field)], &mut self.properties) {
                self.lost_check(check);
            }
        }
        if is_required {
            self.required.push(json!(field.name));
        }
        if field.name != column.name {
            self.note(
                column,
                NoteKind::Differs,
                &format!("the field is renamed to {}", field.name),
                "use this name in the app",
            );
        }
        self.add_default(column, field, is_required);
        self.about_type(column, field);
    }

    fn add_default(&mut self, column: &ModelColumn, field: &ColumnField, is_required: bool) {
        let consequence = if is_required {
            "new documents must provide a value"
        } else {
            "the field is null in new documents"
        };
        if column.has_sequence() {
            let text = format!("only IDs can auto-increment; {consequence}");
            self.note(
                column,
                NoteKind::Missing,
                &text,
                "assign the number in a function, or sort by `_created_at`",
            );
        }
        let Some(default) = column.expression() else { return };
        if column.is_generated() {
            let text = format!(
                "the column is no longer generated from other fields: {}",
                readable(default)
            );
            return self.note(
                column,
                NoteKind::Missing,
                &text,
                "compute the value in the app, in a trigger or in a stored query",
            );
        }
        match default_value(default, &field.kind) {
            DefaultValue::Value(value) => drop(self.defaults.insert(field.name.clone(), value)),
            DefaultValue::Null => {}
            DefaultValue::Unknown => {
                let default = readable(default);
                let text = format!("the default {default} has no equivalent; {consequence}");
                self.note(
                    column,
                    NoteKind::Missing,
                    &text,
                    "set the value in the app or a function",
                );
            }
        }
    }

    /// Notes what values of a type no longer do.
    fn about_type(&mut self, column: &ModelColumn, field: &ColumnField) {
        let (cause, text, advice) = match field.name_plain_type() {
            "citext" => (
                NoteCause::Other,
                "comparisons become case-sensitive",
                "store the values in lowercase",
            ),
            "tsvector" => (
                NoteCause::Other,
                "the column is stored as a string; full-text search uses a text index on the \
                 source fields instead",
                "create a text index with `aerodb index create COLLECTION --text FIELDS`",
            ),
            "vector" | "halfvec" | "sparsevec" => (
                NoteCause::Other,
                "the column is stored as a string, which a vector index can read",
                "create a vector index with `aerodb index create COLLECTION --vector \
                 FIELD:DIMENSIONS`",
            ),
            "geometry" | "geography" => (
                NoteCause::GeometryAsText,
                "the column is stored as a string, which a geospatial index cannot read",
                "store points as `[longitude, latitude]`, and create an index with `--geo`",
            ),
            _ => return,
        };
        let note = PlanNote::new(NoteKind::Differs, NoteSubject::Column(column.name.clone()), text);
        self.notes.push(note.because(cause).at(&self.table.place).advise(advice));
    }

    fn check(&mut self, check: &TableCheck, columns: &CheckedColumns<'_>) {
        if check.is_unvalidated {
            self.lost_checks.push(check.clone());
            let text = "the constraint is NOT VALID, and a JSON Schema would reject the existing \
                        rows that violate it";
            let note = PlanNote::new(NoteKind::Missing, format!("check {}", check.name), text);
            self.notes.push(note.at(&check.place).advise("fix the rows, and validate it"));
        } else if !add_check(&check.expression, columns, &mut self.properties) {
            self.lost_check(check);
        }
    }

    fn lost_check(&mut self, check: &TableCheck) {
        self.lost_checks.push(check.clone());
        self.notes.push(PlanNote {
            kind: NoteKind::Missing,
            cause: NoteCause::Other,
            subject: format!("check {}", check.name).into(),
            place: check.place.clone(),
            text: format!(
                "the constraint cannot be expressed in a JSON Schema: {}",
                readable(&check.expression)
            ),
            advice: "enforce the constraint in a function that performs the write".to_owned(),
        });
    }

    fn about_key(&mut self) {
        let id =
            self.table.columns.iter().zip(&self.table.fields).find(|(_, field)| field.name == "id");
        let key = self.table.row_key;
        let default = id.and_then(|(column, _)| column.expression()).unwrap_or_default();
        let has_derived_ids = matches!(key, RowKey::Absent | RowKey::Several);
        let cause = if has_derived_ids { NoteCause::DerivedIds } else { NoteCause::Other };
        let (kind, text, advice) = match (key, id) {
            (RowKey::Absent, _) => (
                NoteKind::Differs,
                "the table has no primary key: IDs are derived from the row values, so a later \
                 migration imports a changed row as an additional document"
                    .to_owned(),
                "",
            ),
            (RowKey::Several, _) => (
                NoteKind::Differs,
                format!("document IDs are derived from {}", self.table.primary_key.join(" and ")),
                "query and update documents by these fields, which have a unique index",
            ),
            (RowKey::Integer, Some((column, _))) if !column.has_sequence() => (
                NoteKind::Differs,
                "new documents get sequential IDs; only the service key can set an ID that has \
                 not been assigned yet"
                    .to_owned(),
                "",
            ),
            (RowKey::Text, _) if !default.is_empty() && !generates_uuid(default) => (
                NoteKind::Differs,
                format!("new documents without an ID get a UUID instead of {}", readable(default)),
                "set the ID in the app",
            ),
            _ => return,
        };
        self.notes.push(about(self.table, kind, &text, advice).because(cause));
    }

    pub(super) fn add_to(self, collection: &mut CollectionPlan) {
        let definition = &mut collection.definition;
        if !self.properties.is_empty() {
            let mut schema = json!({ "type": "object", "properties": self.properties });
            if !self.required.is_empty() {
                schema["required"] = self.required.into();
            }
            definition.insert("schema".to_owned(), schema);
        }
        if !self.defaults.is_empty() {
            definition.insert("defaults".to_owned(), self.defaults.into());
        }
        collection.notes.splice(..0, self.notes);
    }

    fn note(&mut self, column: &ModelColumn, kind: NoteKind, text: &str, advice: &str) {
        self.notes.push(PlanNote {
            kind,
            cause: NoteCause::Other,
            subject: NoteSubject::Column(column.name.clone()),
            place: self.table.place.clone(),
            text: text.to_owned(),
            advice: advice.to_owned(),
        });
    }
}

fn about(table: &SourceTable, kind: NoteKind, text: &str, advice: &str) -> PlanNote {
    PlanNote {
        kind,
        cause: NoteCause::Other,
        subject: NoteSubject::Table(format!("{}.{}", table.key.schema, table.key.name)),
        place: table.place.clone(),
        text: text.to_owned(),
        advice: advice.to_owned(),
    }
}

fn forbid_null(schema: &mut Value) {
    for keyword in ["type", "enum"] {
        let null = if keyword == "type" { json!("null") } else { Value::Null };
        if let Some(Value::Array(allowed)) = schema.get_mut(keyword) {
            allowed.retain(|it| *it != null);
        }
    }
    if schema["type"].as_array().is_some_and(|types| types.len() == 1) {
        schema["type"] = schema["type"][0].take();
    }
}
