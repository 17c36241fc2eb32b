//! Lists the indexes that the system catalog reports for a table, and determines the collation,
//! operator class and null ordering of each index key.

use aerodb_sql::{FullName, IndexDefinition, IndexKind, TableDefinition, TableField};

use super::derive_oid;
use super::relations::RelationEntry;
use crate::model::implied_indexes::describe_index;
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::model::{AnnotationKind, IndexKey, ModelIndex, ObjectPart, PartKind};
use crate::system_catalog::declarations::{Oid, PG_CATALOG};
use crate::system_catalog::snapshot::CatalogSnapshot;

/// Operator classes that are the default for every type that they accept.
const DEFAULT_CLASSES: [&str; 9] = [
    "array_ops",
    "bool_ops",
    "date_ops",
    "int4_ops",
    "int8_ops",
    "jsonb_ops",
    "numeric_ops",
    "tsvector_ops",
    "uuid_ops",
];

/// The options of one index key, as in `title COLLATE "C" text_pattern_ops NULLS FIRST`.
pub(crate) struct KeyOptions<'k> {
    /// The name after `COLLATE`, or an empty string if the key has the collation of its column.
    pub(crate) collation: &'k str,
    pub(crate) class: OperatorClass,
    /// `name=value` pairs, separated by commas.
    pub(crate) class_options: &'k str,
    pub(crate) nulls_first: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OperatorClass {
    pub(crate) method: String,
    pub(crate) name: String,
    pub(crate) is_default: bool,
}

impl OperatorClass {
    pub(crate) fn schema(&self) -> &'static str {
        let is_extension = self.name.starts_with("vector_") || self.name.ends_with("_trgm_ops");
        if is_extension { EXTENSIONS_SCHEMA } else { PG_CATALOG }
    }

    pub(crate) fn oid(&self) -> Oid {
        derive_oid(&["operator class", &self.method, &self.name])
    }
}

/// Converts an index of the interpreter's `table`.
pub(super) fn describe_compiled_index(
    table: &TableDefinition,
    index: &IndexDefinition,
) -> ModelIndex {
    let fields = index.fields.iter().map(|field| match field {
        TableField::Column(position) => table.columns[*position].name.clone(),
        TableField::Undeclared(name) => name.clone(),
    });
    describe_index(&index.name, &fields.collect::<Vec<_>>(), index.kind)
}

impl CatalogSnapshot {
    /// The indexes of a table, including its primary key.
    pub(super) fn collect_indexes(&self, relation: &RelationEntry) -> Vec<ModelIndex> {
        let mut indexes = Vec::new();
        let FullName { schema, name } = &relation.key;
        if let Some(table) = self.find_table(relation) {
            // A table that SQL created. The `INCLUDE` columns of its constraints are annotations.
            indexes = table.list_declared_indexes();
            for index in indexes.iter_mut().filter(|index| index.is_constraint) {
                let included =
                    self.find_index_clause(relation, index, AnnotationKind::IncludedColumns);
                index.included = included.unwrap_or_default().to_vec();
            }
        } else if relation.kind.is_table()
            && let Some(table) = self.compiled.table(schema, name)
        {
            if !self.model.is_native(&relation.key) {
                // A built-in table such as `auth.users` or `cron.job` reports only a primary key,
                // on the first of these columns that it has.
                let keys = ["id", "runid", "jobid", "version"];
                let key = keys.into_iter().find(|key| table.row_type.find(key).is_some());
                let key = key.map(str::to_owned);
                return vec![describe_index(
                    &format!("{name}_pkey"),
                    key.as_slice(),
                    IndexKind::Primary,
                )];
            }
            // A collection that was created without SQL reports its native indexes.
            for index in &table.definition.indexes {
                indexes.push(describe_compiled_index(&table.definition, index));
            }
        }
        indexes
    }

    pub(crate) fn list_indexes(&self, table: &RelationEntry) -> Vec<(Oid, &ModelIndex)> {
        let entries = table.index_oids.iter().filter_map(|oid| self.relations().get(*oid));
        entries.filter_map(|entry| Some((entry.oid, entry.index.as_ref()?))).collect()
    }

    /// The index of a partitioned table from which a partition has inherited `index`.
    pub(crate) fn find_parent_index(&self, index: &RelationEntry) -> Option<Oid> {
        let table = self.find_root(index);
        let original = self.model.find_original(self.find_table(table)?, index.name())?;
        let parent = self.relations().get(table.parent?)?;
        self.list_indexes(parent)
            .into_iter()
            .find(|(_, it)| it.name == original)
            .map(|(oid, _)| oid)
    }

    /// Returns the recorded values of the clause `kind` of `index`. An inherited index takes them
    /// from its original.
    fn find_index_clause(
        &self,
        table: &RelationEntry,
        index: &ModelIndex,
        kind: AnnotationKind,
    ) -> Option<&[String]> {
        let inherited = self.find_table(table).and_then(|it| {
            Some((self.model.find_parent(it)?.0, self.model.find_original(it, &index.name)?))
        });
        let (key, name) = inherited.unwrap_or_else(|| (&table.key, index.name.clone()));
        self.find_annotation(key, &ObjectPart::new(PartKind::Index, &name), kind)
    }

    /// Returns the options of the key at `position`, with defaults for those that were not written.
    pub(crate) fn describe_key(
        &self,
        table: &RelationEntry,
        index: &ModelIndex,
        position: usize,
    ) -> KeyOptions<'_> {
        let key = &index.keys[position];
        // The annotation has three strings for each key. An omitted option is an empty string.
        let recorded = self.find_index_clause(table, index, AnnotationKind::KeyOptions);
        let written = recorded.and_then(|values| values.as_chunks::<3>().0.get(position));
        let [collation, class, nulls] =
            written.map_or([""; 3], |it| it.each_ref().map(String::as_str));
        let (class, class_options) = class.split_once(' ').unwrap_or((class, ""));

        // The class that the user wrote takes precedence over the one in the index definition.
        let default = self.name_default_class(table, index, key);
        let name = match (class, key.operator_class.as_str()) {
            // The planner marks keys with these classes, although nobody wrote them.
            ("", "" | "text_ops" | "citext_ops") => default.clone(),
            ("", name) | (name, _) => name.to_owned(),
        };
        // The type of an expression is unknown here, so `default` may be wrong for such a key.
        let is_default =
            name == default || (key.is_expression && DEFAULT_CLASSES.contains(&name.as_str()));
        let column = self.find_column(table, &key.source);
        let implied = column.and_then(|it| self.name_collation(it));
        let implied = implied.as_ref().map_or("default", |it| it.name.as_str());
        KeyOptions {
            collation: if collation == implied { "" } else { collation },
            class: OperatorClass { method: index.method.clone(), name, is_default },
            class_options,
            nulls_first: if nulls.is_empty() { key.is_descending } else { nulls == "nulls first" },
        }
    }

    /// Returns the operator class that applies to `key` if none is written, such as `int4_ops`.
    fn name_default_class(
        &self,
        table: &RelationEntry,
        index: &ModelIndex,
        key: &IndexKey,
    ) -> String {
        let column = self.find_column(table, &key.source);
        let family = match column.map(|it| self.describe_base_type(it.column_type)) {
            _ if index.method == "ivfflat" => "vector_l2",
            Some(entry) if entry.element != 0 => "array",
            // `kind` is the value of `pg_type.typtype`.
            Some(entry) if entry.kind == "e" => "enum",
            Some(entry) if entry.kind == "r" => "range",
            Some(entry) if entry.key.name == "inet" && index.method == "gist" => "gist_inet",
            Some(entry) if entry.key.name == "ltree" && index.method == "gist" => "gist_ltree",
            Some(entry) if entry.key.name != "varchar" => entry.key.name.as_str(),
            // `varchar` has no default class of its own. An expression is assumed to be text.
            _ => "text",
        };
        format!("{family}_ops")
    }
}
