//! What a table becomes.

use serde_json::{Map, Value, json};

use super::checks::add_check;
use super::columns::{columns_with, json_schema};
use super::defaults::{DefaultValue, default_value};
use super::indexes::indexes;
use super::policies::{DatabaseFacts, open_table, policies, restricted_access};
use super::sql::readable;
use crate::model::columns::CollectionColumn;
use crate::model::names::{RowKey, base_type, id_name};
use crate::model::plan::{CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::source_schema::{TableCheck, TableColumn, TableSchema};

fn define_fields<'f>(
    facts: &'f DatabaseFacts<'f>,
    table: &'f TableSchema,
    columns: &[CollectionColumn],
) -> FieldDefinitions<'f> {
    let mut fields = FieldDefinitions::new(facts, table);
    for (column, field) in table.columns.iter().zip(columns) {
        fields.add(column, field);
    }
    for check in &table.checks {
        fields.check(check, columns);
    }
    fields
}

/// The checks of a table and of its domains that a JSON Schema cannot enforce.
pub(super) fn list_lost_checks(facts: &DatabaseFacts<'_>, table: &TableSchema) -> Vec<TableCheck> {
    define_fields(facts, table, &columns_with(table, facts.schema, &facts.references)).lost_checks
}

/// The collection of a table, without notes about its foreign keys.
pub(super) fn collection(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    name: &str,
    closed: &mut Vec<aerodb_proto::SqlClosedAccess>,
) -> CollectionPlan {
    let columns = columns_with(table, facts.schema, &facts.references);
    let mut fields = define_fields(facts, table, &columns);
    fields.about_key(&columns);
    let (definition, mut notes) = fields.finish();
    if name != table.name {
        notes.push(about(
            table,
            NoteKind::Differs,
            &format!("renamed to {name}"),
            "use this name in the app",
        ));
    }
    let (indexes, more) = indexes(facts, table, &columns);
    notes.extend(more);
    let (access, more) = restricted_access(facts, table);
    notes.extend(more);
    let mut policies = if table.row_security {
        let (bodies, more) = policies(facts, table, &access);
        notes.extend(more);
        bodies
    } else {
        let (bodies, note) = open_table(table, &access);
        // Of a dump without grants one note tells of all these tables.
        notes.extend((!facts.schema.lacks_grants).then_some(note));
        bodies
    };
    super::policies::add_field_policies(table, &access, &mut policies);
    super::policies::hide_unexposed(&access, &mut policies);
    if facts.schema.runs_in_server {
        let target = (table, name);
        closed.extend(super::policies::list_closed_access(facts, target, &access, &policies));
    }
    let own = facts.references.iter().filter(|reference| std::ptr::eq(reference.table, table));
    CollectionPlan {
        name: name.to_owned(),
        source: format!("{}.{}", table.schema, table.name),
        definition,
        references: own.map(|reference| reference.definition.clone()).collect(),
        indexes,
        policies,
        documents: None,
        notes,
    }
}

/// The definition of a collection while columns are added.
struct FieldDefinitions<'s> {
    facts: &'s DatabaseFacts<'s>,
    table: &'s TableSchema,
    properties: Map<String, Value>,
    required: Vec<Value>,
    defaults: Map<String, Value>,
    notes: Vec<PlanNote>,
    lost_checks: Vec<TableCheck>,
}

impl<'s> FieldDefinitions<'s> {
    fn new(facts: &'s DatabaseFacts<'s>, table: &'s TableSchema) -> Self {
        let (properties, required, defaults) = (Map::new(), Vec::new(), Map::new());
        Self {
            facts,
            table,
            properties,
            required,
            defaults,
            notes: Vec::new(),
            lost_checks: Vec::new(),
        }
    }

    fn add(&mut self, column: &TableColumn, field: &CollectionColumn) {
        if field.name == "id" {
            return;
        }
        let domain = self.facts.schema.domains.iter().find(|domain| domain.name == column.sql_type);
        let not_null = column.not_null || domain.is_some_and(|domain| domain.not_null);
        // Dumps do not have the values of generated columns.
        let is_required = not_null && !column.generated;
        let schema = json_schema(&column.sql_type, &field.kind, !is_required, self.facts.schema);
        self.properties.insert(field.name.clone(), schema);
        for check in domain.iter().flat_map(|domain| &domain.checks) {
            // The condition of a domain is about a column of this name.
            let value = TableColumn { name: "value".to_owned(), ..column.clone() };
            let one = TableSchema { columns: vec![value], ..TableSchema::default() };
            if !add_check(
                &check.expression,
                &one,
                std::slice::from_ref(field),
                &mut self.properties,
            ) {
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
        self.about_type(column);
    }

    fn add_default(&mut self, column: &TableColumn, field: &CollectionColumn, is_required: bool) {
        let consequence = if is_required {
            "new documents must provide a value"
        } else {
            "the field is null in new documents"
        };
        if column.counts_up {
            let text = format!("only IDs can auto-increment; {consequence}");
            self.note(
                column,
                NoteKind::Missing,
                &text,
                "assign the number in a function, or sort by `_created_at`",
            );
        }
        let Some(default) = &column.default else { return };
        if column.generated {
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
    fn about_type(&mut self, column: &TableColumn) {
        let base = base_type(&column.sql_type, self.facts.schema);
        let name = base.rsplit('.').next().unwrap_or(base);
        let (cause, text, advice) = match name.split('(').next().unwrap_or_default() {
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

    fn check(&mut self, check: &TableCheck, columns: &[CollectionColumn]) {
        if check.is_unvalidated {
            self.lost_checks.push(check.clone());
            let text = "the constraint is NOT VALID, and a JSON Schema would reject the existing \
                        rows that violate it";
            let note = PlanNote::new(NoteKind::Missing, format!("check {}", check.name), text);
            self.notes.push(note.at(&check.place).advise("fix the rows, and validate it"));
        } else if !add_check(&check.expression, self.table, columns, &mut self.properties) {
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

    fn about_key(&mut self, columns: &[CollectionColumn]) {
        let id = self.table.columns.iter().zip(columns).find(|(_, field)| field.name == "id");
        let key = RowKey::of(self.table);
        let default = id.and_then(|(column, _)| column.default.as_deref()).unwrap_or_default();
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
            (RowKey::Integer, Some((column, _))) if !column.counts_up => (
                NoteKind::Differs,
                "new documents get sequential IDs; only the service key can set an ID that has \
                 not been assigned yet"
                    .to_owned(),
                "",
            ),
            (RowKey::Text, _) if !default.is_empty() && !default.contains("uuid") => (
                NoteKind::Differs,
                format!("new documents without an ID get a UUID instead of {}", readable(default)),
                "set the ID in the app",
            ),
            _ => return,
        };
        self.notes.push(about(self.table, kind, &text, advice).because(cause));
    }

    fn finish(self) -> (Map<String, Value>, Vec<PlanNote>) {
        let mut definition = Map::new();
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
        if RowKey::of(self.table) == RowKey::Integer {
            definition.insert("ids".to_owned(), "integer".into());
        }
        if let Some(name) = id_name(self.table) {
            definition.insert("id_name".to_owned(), name.into());
        }
        (definition, self.notes)
    }

    fn note(&mut self, column: &TableColumn, kind: NoteKind, text: &str, advice: &str) {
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

fn about(table: &TableSchema, kind: NoteKind, text: &str, advice: &str) -> PlanNote {
    PlanNote {
        kind,
        cause: NoteCause::Other,
        subject: NoteSubject::Table(format!("{}.{}", table.schema, table.name)),
        place: table.place.clone(),
        text: text.to_owned(),
        advice: advice.to_owned(),
    }
}
