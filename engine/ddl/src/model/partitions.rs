//! Partitioned tables. A partition is a table that has its parent's columns, and a copy of each of
//! its parent's constraints and indexes. Nothing links a copy to its original: it has the same
//! name, or for an index the same definition.
//!
//! A table from feature level 11 or below is *shared* until the leader converts it. It stores all
//! rows itself, and its partitions are only names and bounds.

use std::collections::BTreeMap;

use aerodb_proto::SqlPartitionStorage;
use aerodb_sql::catalog::names::{apply_edits, list_row_references};
use aerodb_sql::{FullName, IndexKind};
pub(crate) use aerodb_sql::{PartitionBound, PartitionLink};

use super::implied_indexes::describe_index;
use super::table_parts::ForeignKey;
use super::{DefinitionModel, IndexKey, ModelIndex, ModelTable, TableDeclaration};
use crate::syntax::tokens::tokenize;

/// The name of the check with which a shared table refuses rows that no partition accepts.
pub(crate) const BOUNDS_CHECK: &str = "partition bounds";

/// How a table is partitioned.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TablePartitioning {
    /// `range`, `list` or `hash`.
    pub(crate) method: &'static str,
    /// The partition key as SQL.
    pub(crate) key: String,
    pub(crate) storage: SqlPartitionStorage,
    /// The partitions of a shared table.
    pub(crate) shared_bounds: BTreeMap<FullName, PartitionBound>,
}

/// Removes the table's name from the columns of `expression`, so that it also fits a partition.
pub(crate) fn remove_qualifiers(expression: &str) -> String {
    let references = list_row_references(expression).into_iter().flatten();
    let edits = references.filter_map(|it| {
        let qualifier = it.qualifier?;
        let dot = expression[qualifier.end..].find('.')?;
        Some((qualifier.start..qualifier.end + dot + 1, String::new()))
    });
    apply_edits(expression, edits.collect())
}

/// The tokens of `expression`, without the parentheses that a dump adds.
pub(crate) fn normalize(expression: &str) -> Vec<String> {
    let expression = remove_qualifiers(expression);
    let tokens = tokenize(&expression).into_iter().filter(|token| !token.is("(") && !token.is(")"));
    tokens.map(|token| token.text).collect()
}

impl ModelIndex {
    /// Whether this index of a partition can be the copy of its parent's `original`.
    pub(crate) fn is_equivalent(&self, original: &Self) -> bool {
        let is_same_key = |(own, other): (&IndexKey, &IndexKey)| {
            let is_same_source = own.source == other.source
                || (own.is_expression && normalize(&own.source) == normalize(&other.source));
            is_same_source
                && own.is_expression == other.is_expression
                && own.is_descending == other.is_descending
                && own.collation == other.collation
        };
        self.keys.len() == original.keys.len()
            && self.keys.iter().zip(&original.keys).all(is_same_key)
            && self.included == original.included
            && self.is_unique == original.is_unique
            && self.is_constraint == original.is_constraint
            && self.is_primary == original.is_primary
            && self.has_equal_nulls == original.has_equal_nulls
            && self.operators == original.operators
            && self.method == original.method
            && self.condition.as_deref().map(normalize)
                == original.condition.as_deref().map(normalize)
    }
}

impl TableDeclaration {
    /// Whether its partitions are tables.
    pub(crate) fn is_partitioned(&self) -> bool {
        self.partitioning.as_ref().is_some_and(|it| it.storage != SqlPartitionStorage::Shared)
    }

    /// Enforces the primary key by an index, so that it does not determine the IDs of rows.
    pub(crate) fn move_key_to_index(&mut self) {
        if !self.primary_key.is_empty() {
            let name = std::mem::take(&mut self.primary_key_name);
            let columns = std::mem::take(&mut self.primary_key);
            self.indexes.insert(0, describe_index(&name, &columns, IndexKind::Primary));
        }
    }

    /// Whether its partition key reads a column of the type `key`.
    pub(crate) fn is_partitioned_by(&self, key: &FullName) -> bool {
        let Some(partitioning) = &self.partitioning else { return false };
        let references =
            list_row_references(&format!("row({})", partitioning.key)).unwrap_or_default();
        let mut columns = references.iter().filter_map(|it| self.find_column(&it.name));
        columns.any(|column| column.column_type.named() == Some(key))
    }

    pub(crate) fn is_in_partition_tree(&self) -> bool {
        self.is_partitioned() || self.partition_of.is_some()
    }

    /// The foreign keys that apply to all rows, and not only to one shared partition.
    pub(crate) fn list_whole_keys(&self) -> impl Iterator<Item = &ForeignKey> {
        self.foreign_keys.iter().filter(|key| key.partition.is_none())
    }

    pub(crate) fn list_shared_partitions(&self) -> impl Iterator<Item = &FullName> {
        self.partitioning.iter().flat_map(|it| it.shared_bounds.keys())
    }

    /// Whether it stores the rows of its partitions itself.
    pub(crate) fn is_shared(&self) -> bool {
        self.partitioning.is_some() && !self.is_partitioned()
    }
}

impl ModelTable {
    /// For each index of `parent`, including that of its primary key: the index, and the name of
    /// its copy in this table.
    pub(crate) fn match_indexes(&self, parent: &ModelTable) -> Vec<(ModelIndex, Option<String>)> {
        let mut own = self.list_declared_indexes();
        let mut find_copy = |original: &ModelIndex| {
            let at = own.iter().position(|it| it.is_equivalent(original))?;
            Some(own.remove(at).name)
        };
        let originals = parent.list_declared_indexes().into_iter();
        originals
            .map(|original| {
                let copy = find_copy(&original);
                (original, copy)
            })
            .collect()
    }
}

impl DefinitionModel {
    /// The table of which `table` is a partition.
    pub(crate) fn find_parent(&self, table: &TableDeclaration) -> Option<(&FullName, &ModelTable)> {
        self.tables().get_key_value(&table.partition_of.as_ref()?.parent)
    }

    /// The name of the index or constraint of its parent of which `name` of `table` is the copy.
    pub(crate) fn find_original(&self, table: &ModelTable, name: &str) -> Option<String> {
        let (_, parent) = self.find_parent(table)?;
        if table.has_index(name) {
            let mut pairs = table.match_indexes(parent).into_iter();
            return pairs.find(|(_, copy)| copy.as_deref() == Some(name)).map(|(it, _)| it.name);
        }
        let is_inherited = parent.checks.iter().any(|it| it.name == name)
            || parent.foreign_keys.iter().any(|it| it.name == name);
        is_inherited.then(|| name.to_owned())
    }

    /// Whether `key` is a foreign key of a partition that its parent lacks.
    pub(crate) fn is_partition_key(&self, table: &ModelTable, key: &ForeignKey) -> bool {
        self.find_parent(table).is_some_and(|(_, parent)| {
            parent.foreign_keys.iter().all(|it| it.columns != key.columns || it.table != key.table)
        })
    }

    /// Whether the rows of `old`, which becomes the partition `new`, can have the same IDs as those
    /// of other partitions, because they derive from a key that only this partition has.
    pub(crate) fn may_share_ids(&self, old: &ModelTable, new: &ModelTable) -> bool {
        old.partition_of.is_none()
            && new.partition_of.is_some()
            && !old.primary_key.is_empty()
            && self.find_original(new, &old.primary_key_name).is_none()
    }

    /// The default partition of `parent`.
    pub(crate) fn find_default_partition(&self, parent: &FullName) -> Option<&FullName> {
        let mut partitions = self.list_partitions(parent).into_iter();
        let is_default = |table: &ModelTable| {
            table.partition_of.as_ref().is_some_and(|it| it.bound == PartitionBound::Default)
        };
        partitions.find(|(_, table)| is_default(table)).map(|(key, _)| key)
    }
}
