//! The indexes of each kind of table, their operator classes and their definitions.

use aerodb_sql::{IndexKind, TableField};

use super::derive_oid;
use super::namespaces::SearchPath;
use super::relations::{RelationEntry, RelationKind};
use crate::model::{IndexKey, ModelIndex, ModelTable, choose_name};
use crate::system_catalog::declarations::Oid;
use crate::system_catalog::quoting::{list_names, quote_key, quote_name};
use crate::system_catalog::snapshot::CatalogSnapshot;
use crate::system_catalog::texts::{PrintedText, TextStyle};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OperatorClass {
    pub(crate) method: String,
    pub(crate) name: String,
    pub(crate) is_default: bool,
}

impl OperatorClass {
    pub(crate) fn oid(&self) -> Oid {
        derive_oid(&["operator class", &self.method, &self.name])
    }
}

fn describe_index(name: &str, columns: &[String], kind: IndexKind) -> ModelIndex {
    let keys = columns.iter().map(|it| IndexKey { source: it.clone(), ..IndexKey::default() });
    ModelIndex {
        name: name.to_owned(),
        keys: keys.collect(),
        is_unique: kind != IndexKind::Plain,
        is_constraint: kind == IndexKind::Primary,
        is_primary: kind == IndexKind::Primary,
        method: "btree".to_owned(),
        ..ModelIndex::default()
    }
}

fn list_declared(table: &ModelTable) -> Vec<ModelIndex> {
    let mut indexes = table.indexes.clone();
    if !table.primary_key.is_empty() {
        indexes.insert(
            0,
            describe_index(&table.primary_key_name, &table.primary_key, IndexKind::Primary),
        );
    }
    indexes
}

/// The name that PostgreSQL generates for the copy of `index` in a partition.
fn name_inherited(partition: &str, index: &ModelIndex, earlier: &[ModelIndex]) -> String {
    let is_taken = |name: &str| earlier.iter().any(|other| other.name == name);
    if index.is_primary {
        return choose_name(partition, "", "pkey", is_taken);
    }
    let (columns, label) = index.list_name_parts();
    choose_name(partition, &columns, label, is_taken)
}

impl CatalogSnapshot {
    /// The indexes of a table, including its primary key.
    pub(super) fn collect_indexes(&self, relation: &RelationEntry) -> Vec<ModelIndex> {
        let mut indexes = Vec::new();
        let (schema, name) = &relation.key;
        if let Some(table) = self.find_table(relation) {
            indexes = list_declared(table);
        } else if relation.is_partition()
            && let Some(table) =
                self.model.tables.values().find(|it| it.has_partition(&relation.key))
        {
            for index in list_declared(table) {
                let name = name_inherited(name, &index, &indexes);
                indexes.push(ModelIndex { name, ..index });
            }
        } else if relation.kind.is_table()
            && let Some(table) = self.compiled.table(schema, name)
        {
            let columns = &table.definition.columns;
            if !self.model.is_native(&relation.key) {
                let keys = ["id", "runid", "jobid", "version"];
                let key = keys.into_iter().find(|key| table.row_type.find(key).is_some());
                let key = key.map(str::to_owned);
                return vec![describe_index(
                    &format!("{name}_pkey"),
                    key.as_slice(),
                    IndexKind::Primary,
                )];
            }
            for index in &table.definition.indexes {
                let fields = index.fields.iter().map(|field| match field {
                    TableField::Column(position) => columns[*position].name.clone(),
                    TableField::Undeclared(name) => name.clone(),
                });
                indexes.push(describe_index(&index.name, &fields.collect::<Vec<_>>(), index.kind));
            }
        }
        indexes
    }

    pub(crate) fn list_indexes(&self, table: &RelationEntry) -> Vec<(Oid, &ModelIndex)> {
        let entries = table.index_oids.iter().filter_map(|oid| self.relations().get(*oid));
        entries.filter_map(|entry| Some((entry.oid, entry.index.as_ref()?))).collect()
    }

    pub(crate) fn find_operator_class(
        &self,
        table: &RelationEntry,
        index: &ModelIndex,
        key: &IndexKey,
    ) -> OperatorClass {
        let column = self.find_column(table, &key.source);
        let family = match column.map(|it| self.describe_base_type(it.column_type)) {
            Some(entry) if entry.element != 0 => "array",
            Some(entry) if entry.kind == "e" => "enum",
            Some(entry) if entry.kind == "r" => "range",
            Some(entry) if entry.key.1 != "varchar" => entry.key.1.as_str(),
            _ => "text",
        };
        let default = format!("{family}_ops");
        let is_default = key.operator_class.is_empty() || key.operator_class == default;
        let name = if is_default { default } else { key.operator_class.clone() };
        OperatorClass { method: index.method.clone(), name, is_default }
    }

    /// A column or an expression, without its options.
    pub(crate) fn print_index_key(&self, table: &RelationEntry, key: &IndexKey) -> PrintedText {
        if key.is_expression {
            self.mark_approximate(&table.key, key.source.clone())
        } else {
            PrintedText::exact(quote_name(&key.source))
        }
    }

    /// The part of a definition that starts with `USING`.
    pub(super) fn print_index_body(
        &self,
        table: &RelationEntry,
        index: &ModelIndex,
    ) -> PrintedText {
        let keys = index.keys.iter().enumerate().map(|(position, key)| {
            let mut printed = self.print_index_key(table, key);
            if key.is_collated {
                printed.append("", PrintedText::approximate("", "collate"));
            }
            let class = self.find_operator_class(table, index, key);
            if !class.is_default {
                printed.append(" ", PrintedText::approximate(class.name, "with"));
            }
            if key.is_descending {
                printed.text += " DESC";
            }
            if let Some(operator) = index.operators.get(position) {
                printed.append(" WITH ", PrintedText::exact(operator));
            }
            printed
        });
        let mut body = PrintedText::join(keys).enclose(&format!("USING {} (", index.method), ")");
        if !index.included.is_empty() {
            body.text += &format!(" INCLUDE ({})", list_names(&index.included));
        }
        body
    }

    /// PostgreSQL's `pg_get_indexdef`.
    pub(crate) fn print_index(
        &self,
        table: &RelationEntry,
        index: &ModelIndex,
        style: TextStyle,
        path: SearchPath<'_>,
    ) -> PrintedText {
        let target = match style {
            TextStyle::Plain => quote_key(&table.key),
            TextStyle::Pretty => self.print_relation(&table.key, path),
        };
        let unique = if index.is_unique { "UNIQUE " } else { "" };
        let only = if table.kind == RelationKind::PartitionedTable { "ONLY " } else { "" };
        let head = format!("CREATE {unique}INDEX {} ON {only}{target} ", quote_name(&index.name));
        let nulls = if index.has_equal_nulls { " NULLS NOT DISTINCT" } else { "" };
        let plain = ModelIndex { operators: Vec::new(), ..index.clone() };
        let mut printed = self.print_index_body(table, &plain).enclose(&head, nulls);
        if let Some(condition) = &index.condition {
            printed.append(" WHERE ", self.print_condition(&table.key, condition).restyle(style));
        }
        printed
    }
}
