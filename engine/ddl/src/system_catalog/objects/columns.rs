//! The columns of each kind of relation.

use aerodb_sql::{FullName, RowType, SqlType};

use super::derive_oid;
use super::namespaces::derive_collation_oid;
use super::relations::{RelationEntry, RelationKind};
use super::types::{C_COLLATION_OID, DEFAULT_COLLATION_OID, TypeUse};
use crate::model::collations::{BUILT_IN_SCHEMA, ColumnCollation};
use crate::model::{ModelIndex, ModelTable, ObjectName, ObjectPart, PartKind, ValueSource, is_key};
use crate::rendering::render_type;
use crate::system_catalog::declarations::{Oid, find_declaration};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// The value of `atttypmod` for a type without a length or precision.
const NO_MODIFIER: i32 = -1;
const SEQUENCE_COLUMNS: [(&str, SqlType); 3] =
    [("last_value", SqlType::Int8), ("log_cnt", SqlType::Int8), ("is_called", SqlType::Bool)];
const MESSAGE_COLUMNS: [(&str, SqlType); 8] = [
    ("topic", SqlType::Text),
    ("extension", SqlType::Text),
    ("payload", SqlType::Jsonb),
    ("event", SqlType::Text),
    ("private", SqlType::Bool),
    ("updated_at", SqlType::Timestamp),
    ("inserted_at", SqlType::Timestamp),
    ("id", SqlType::Uuid),
];

pub(crate) struct ColumnEntry {
    pub(crate) name: String,
    pub(crate) number: i32,
    pub(crate) column_type: TypeUse,
    pub(super) collation: ColumnCollation,
    pub(crate) is_not_null: bool,
    pub(crate) source: ValueSource,
}

impl ColumnEntry {
    /// Whether it has a row in `pg_attrdef`.
    pub(crate) fn has_expression(&self) -> bool {
        !matches!(self.source, ValueSource::Plain | ValueSource::Identity { .. })
    }

    pub(crate) fn is_generated(&self) -> bool {
        matches!(self.source, ValueSource::Generated(_))
    }

    /// Returns the OID of the column's default expression in `pg_attrdef`.
    pub(crate) fn default_oid(&self, relation: &RelationEntry) -> Oid {
        derive_oid(&["default", &relation.oid.to_string(), &self.number.to_string()])
    }
}

fn number_columns<'n>(fields: impl IntoIterator<Item = (&'n str, TypeUse)>) -> Vec<ColumnEntry> {
    let columns = fields.into_iter().zip(1..).map(|((name, column_type), number)| ColumnEntry {
        name: name.to_owned(),
        number,
        column_type,
        collation: ColumnCollation::OfType,
        is_not_null: false,
        source: ValueSource::Plain,
    });
    columns.collect()
}

impl CatalogSnapshot {
    pub(crate) fn list_columns<'r>(&self, relation: &'r RelationEntry) -> &'r [ColumnEntry] {
        relation.columns.get_or_init(|| self.collect_columns(relation))
    }

    pub(crate) fn find_column<'r>(
        &self,
        relation: &'r RelationEntry,
        name: &str,
    ) -> Option<&'r ColumnEntry> {
        self.list_columns(relation).iter().find(|column| column.name == name)
    }

    /// The OID of the collation of `column`, or 0 if its type has none.
    pub(crate) fn find_collation_oid(&self, column: &ColumnEntry) -> Oid {
        match (self.describe_base_type(column.column_type).collation, &column.collation) {
            (0, _) => 0,
            (oid, ColumnCollation::OfType) => oid,
            (_, ColumnCollation::Linguistic) => DEFAULT_COLLATION_OID,
            (_, ColumnCollation::Bytes) => C_COLLATION_OID,
            (_, ColumnCollation::Named(named)) => derive_collation_oid(&named.key),
        }
    }

    /// The name of the collation of `column`, unless that is the default or its type has none.
    pub(crate) fn name_collation(&self, column: &ColumnEntry) -> Option<FullName> {
        if let Some(named) = column.collation.as_named() {
            return Some(named.key.clone());
        }
        (self.find_collation_oid(column) == C_COLLATION_OID)
            .then(|| FullName::new(BUILT_IN_SCHEMA, "C"))
    }

    /// Returns the column number of each name, or 0 for a non-column such as an index expression.
    pub(crate) fn list_numbers(&self, relation: &RelationEntry, names: &[String]) -> Vec<i32> {
        names
            .iter()
            .map(|name| self.find_column(relation, name).map_or(0, |it| it.number))
            .collect()
    }

    fn collect_columns(&self, relation: &RelationEntry) -> Vec<ColumnEntry> {
        let key = &relation.key;
        if let Some(index) = &relation.index {
            self.collect_index_columns(self.find_root(relation), index)
        } else if let Some(table) = self.find_table(relation) {
            let mut table = table.clone();
            // A partition shares the identity columns of its parent.
            if let Some((_, parent)) = self.model.find_parent(&table) {
                for (own, original) in table.columns.iter_mut().zip(&parent.columns) {
                    if matches!(original.source, ValueSource::Identity { .. }) {
                        own.source = original.source.clone();
                    }
                }
            }
            self.collect_table_columns(relation, &table)
        } else if let Some(fields) = self.model.composite_types().get(key) {
            number_columns(
                fields
                    .iter()
                    .map(|(name, it)| (name.as_str(), self.resolve_type(&render_type(it)))),
            )
        } else if relation.is_system {
            let table = find_declaration(&key.name).and_then(|it| it.table.as_ref());
            table.map(|table| self.number_fields(&table.row_type)).unwrap_or_default()
        } else if relation.kind == RelationKind::Sequence {
            number_columns(SEQUENCE_COLUMNS.map(|(name, it)| (name, self.convert_type(&it))))
        } else if is_key(key, "realtime", "messages") {
            number_columns(MESSAGE_COLUMNS.map(|(name, it)| (name, self.convert_type(&it))))
        } else {
            self.collect_compiled_columns(relation)
        }
    }

    fn collect_table_columns(
        &self,
        relation: &RelationEntry,
        table: &ModelTable,
    ) -> Vec<ColumnEntry> {
        let object = ObjectName::Relation(relation.key.clone());
        let columns = table.columns.iter().map(|column| {
            let part = ObjectPart::new(PartKind::Column, &column.name);
            ColumnEntry {
                name: column.name.clone(),
                number: self.identities.find_id(&object, &part).unwrap_or(0).cast_signed(),
                column_type: self.resolve_type(&render_type(&column.column_type)),
                collation: column.collation.clone(),
                is_not_null: column.is_not_null || table.primary_key.contains(&column.name),
                source: column.source.clone(),
            }
        });
        columns.collect()
    }

    fn collect_index_columns(&self, table: &RelationEntry, index: &ModelIndex) -> Vec<ColumnEntry> {
        let names = index.keys.iter().map(|key| &key.source).chain(&index.included);
        let mut entries =
            number_columns(names.clone().map(|name| match self.find_column(table, name) {
                Some(column) => (name.as_str(), column.column_type),
                None => ("expr", self.convert_type(&SqlType::Unknown)),
            }));
        for (entry, name) in entries.iter_mut().zip(names) {
            if let Some(column) = self.find_column(table, name) {
                entry.collation.clone_from(&column.collation);
            }
        }
        entries
    }

    /// The columns of a view, a schemaless collection or a service's table.
    fn collect_compiled_columns(&self, relation: &RelationEntry) -> Vec<ColumnEntry> {
        let FullName { schema, name } = &relation.key;
        let view = self.compiled.view(schema, name).map(|view| &view.table);
        let Some(table) = view.or_else(|| self.compiled.table(schema, name)) else {
            return Vec::new();
        };
        let mut columns = self.number_fields(&table.row_type);
        let indexes = self.list_indexes(relation);
        let primary = indexes.iter().map(|(_, index)| index).find(|index| index.is_primary);
        for (column, declared) in columns.iter_mut().zip(&table.definition.columns) {
            column.is_not_null = declared.is_not_null
                || primary.is_some_and(|index| index.list_columns().any(|it| it == declared.name));
        }
        columns
    }

    /// Converts the fields of a compiled row type to columns, numbered from 1. Each reports its
    /// declared type, such as a domain, instead of the type that the interpreter resolved it to.
    pub(super) fn number_fields(&self, row_type: &RowType) -> Vec<ColumnEntry> {
        let fields = row_type.fields().iter().zip(row_type.declared_types());
        let mut columns = number_columns(fields.map(|((name, resolved), declared)| {
            let domain = declared
                .domain
                .as_ref()
                .and_then(|it| self.types().find(&it.key.schema, &it.key.name));
            let used = match domain {
                Some(domain) if declared.domain.as_ref().is_some_and(|it| it.is_array) => {
                    TypeUse { oid: domain.array, modifier: NO_MODIFIER }
                }
                Some(domain) => TypeUse { oid: domain.oid, modifier: NO_MODIFIER },
                None => {
                    let wire_type = self.find_wire_type(resolved, declared);
                    TypeUse { oid: wire_type.oid, modifier: wire_type.modifier }
                }
            };
            (name.as_str(), used)
        }));
        for (column, declared) in columns.iter_mut().zip(row_type.declared_types()) {
            column.collation = self.model.derive_collation(declared);
        }
        columns
    }
}
