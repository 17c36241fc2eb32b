//! The partitions of a table, and the search for the one that accepts a key.
//!
//! A partition is a table with the same columns as its parent, in the same order. The catalog only
//! lists the partitions. Their bounds are evaluated and sorted when a statement first needs them
//! (`run/partitions`), because adding each of many partitions would otherwise repeat that.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use crate::base::{FullName, SharedMap, SqlResult, sqlstate};
use crate::builtins::partition_hashes::hash_key;
use crate::catalog::{SqlCatalog, SqlTable, TableDefinition};
use crate::syntax::program::ProgramSyntax;
use crate::value::{SqlType, SqlValue, build_sort_key};

/// How keys are assigned to partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionMethod {
    /// By the remainder of their hash.
    Hash,
    /// By lists of values.
    List,
    /// By ranges of values.
    Range,
}

/// The `PARTITION BY` clause of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionScheme {
    /// The method.
    pub method: PartitionMethod,
    /// The columns and expressions of the key, as SQL.
    pub key: Vec<String>,
    /// Whether the table still has its rows, which each update moves to their partition.
    pub is_converting: bool,
}

/// Which keys a partition accepts. The values are constant SQL expressions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionBound {
    /// Those that no other partition accepts.
    Default,
    /// These values.
    List(Vec<String>),
    /// A range. Its ends can have `MINVALUE` and `MAXVALUE`.
    Range {
        /// The first key.
        from: Vec<String>,
        /// The key after the last one.
        to: Vec<String>,
    },
    /// Those whose hash has this remainder.
    Hash {
        /// The divisor.
        modulus: i64,
        /// The remainder.
        remainder: i64,
    },
}

/// What makes a table a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLink {
    /// The partitioned table.
    pub parent: FullName,
    /// The keys of its rows.
    pub bound: PartitionBound,
}

/// A partition of feature level 11 or below, whose rows its table stores. Row triggers see its
/// name, and foreign keys can be limited to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedPartition {
    /// The name.
    pub name: FullName,
    /// The SQL condition for its rows; `None` for the default partition.
    pub condition: Option<String>,
}

impl SharedPartition {
    /// The condition of a default partition, given those of the `others`.
    pub fn render_default_condition(others: impl Iterator<Item = String>) -> String {
        let branches: Vec<_> = others.map(|it| format!("when {it} then false")).collect();
        if branches.is_empty() {
            return "true".to_owned();
        }
        format!("case {} else true end", branches.join(" "))
    }
}

/// The partitions of one table.
#[derive(Debug, Default)]
pub(crate) struct PartitionGroup {
    pub(crate) members: SharedMap<FullName, Arc<SqlTable>>,
    pub(crate) set: OnceLock<SqlResult<PartitionSet>>,
}

/// One part of a key or bound. `Ord` is the order of the partition key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum KeyValue {
    Minimum,
    /// A value, preceded by its sort key if it is a string in the linguistic order.
    Value(Vec<u8>, SqlValue),
    /// Only a list can contain it.
    Null,
    Maximum,
}

/// A column or expression of a partition key.
#[derive(Debug)]
pub(crate) struct KeyPart {
    pub(crate) expression: ProgramSyntax,
    /// Set if the expression is just this column.
    pub(crate) column: Option<usize>,
    pub(crate) value_type: SqlType,
    /// Whether strings are compared by their sort keys.
    pub(crate) is_linguistic: bool,
}

impl KeyPart {
    pub(crate) fn encode(&self, value: SqlValue) -> KeyValue {
        match &value {
            SqlValue::Null => KeyValue::Null,
            SqlValue::Text(text) if self.is_linguistic => {
                KeyValue::Value(build_sort_key(text), value)
            }
            SqlValue::Citext(text) if self.is_linguistic => {
                KeyValue::Value(build_sort_key(&text.to_lowercase()), value)
            }
            _ => KeyValue::Value(Vec::new(), value),
        }
    }
}

/// The range that contains exactly the keys that start with `prefix`.
pub(crate) fn cover_prefix(prefix: Vec<KeyValue>) -> Range<Vec<KeyValue>> {
    let end = [&prefix[..], &[KeyValue::Maximum]].concat();
    prefix..end
}

/// The partitions of a table, indexed by their bounds. A *position* is an index into `tables`.
#[derive(Debug)]
pub struct PartitionSet {
    pub(crate) method: PartitionMethod,
    pub(crate) key: Vec<KeyPart>,
    /// In the order of their bounds, with the default partition last.
    pub(crate) tables: Vec<Arc<SqlTable>>,
    /// The sorted, disjoint ranges of keys, with the positions of their partitions.
    pub(crate) ranges: Vec<(Range<Vec<KeyValue>>, usize)>,
    /// The positions of hash partitions, by modulus and remainder.
    pub(crate) remainders: BTreeMap<u64, BTreeMap<u64, usize>>,
    pub(crate) default: Option<usize>,
}

impl PartitionSet {
    /// The partitions in the order of their bounds, with the default partition last.
    pub fn tables(&self) -> &[Arc<SqlTable>] {
        &self.tables
    }

    /// The partition that accepts a row with `key` which is written to `table`.
    pub(crate) fn require_partition(
        &self,
        table: &SqlTable,
        key: &[SqlValue],
    ) -> SqlResult<&Arc<SqlTable>> {
        let TableDefinition { id, schema, name, partition_of, .. } = &table.definition;
        let error = match self.locate(key).map(|at| &self.tables[at]) {
            Some(found) if partition_of.is_none() || found.definition.id == *id => {
                return Ok(found);
            }
            _ if partition_of.is_some() => {
                error!(
                    sqlstate::CHECK_VIOLATION,
                    "new row for relation \"{name}\" violates partition constraint"
                )
            }
            _ => error!(
                sqlstate::CHECK_VIOLATION,
                "no partition of relation \"{name}\" found for row"
            ),
        };
        Err(error.with_table(schema, name))
    }

    /// The position of the partition that accepts `key`.
    pub(crate) fn locate(&self, key: &[SqlValue]) -> Option<usize> {
        if self.method == PartitionMethod::Hash {
            let hash = hash_key(key);
            let mut moduli = self.remainders.iter();
            return moduli.find_map(|(modulus, tables)| tables.get(&(hash % modulus)).copied());
        }
        if self.method == PartitionMethod::Range && key.iter().any(SqlValue::is_null) {
            return self.default;
        }
        let parts = self.key.iter().zip(key);
        let key: Vec<_> = parts.map(|(part, value)| part.encode(value.clone())).collect();
        let at = self.ranges.partition_point(|(range, _)| range.end <= key);
        match self.ranges.get(at) {
            Some((range, position)) if range.start <= key => Some(*position),
            _ => self.default,
        }
    }
}

impl SqlCatalog {
    /// Records that `table` was added as `member`, or removed. That invalidates the bounds of its
    /// partitioned table.
    pub(super) fn set_partition_member(
        &mut self,
        table: &SqlTable,
        member: Option<&Arc<SqlTable>>,
    ) {
        let Some(root) = &table.partition_root else { return };
        let known = self.partitions.get(root).map(|group| group.members.clone());
        let mut members = known.unwrap_or_default();
        if table.definition.partition_of.is_some() {
            members.set(table.full_name(), member.cloned());
        }
        let is_used = member.is_some() || !members.is_empty() || self.tables.contains_key(root);
        let group = PartitionGroup { members, set: OnceLock::new() };
        self.partitions.set(root.clone(), is_used.then(|| Arc::new(group)));
    }

    /// The partitioned table that `table` is or belongs to, and its partitions.
    pub(crate) fn find_partition_group(
        &self,
        table: &SqlTable,
    ) -> Option<(&Arc<SqlTable>, &PartitionGroup)> {
        let root = table.partition_root.as_ref()?;
        Some((self.tables.get(root)?, self.partitions.get(root)?))
    }

    /// The other tables through which the rows of `table` can be read.
    pub(super) fn list_related_tables(&self, table: &SqlTable) -> Vec<&FullName> {
        let root = table.partition_root.as_ref().and_then(|it| self.partitions.get_key_value(it));
        match root {
            Some((parent, _)) if table.definition.partition_of.is_some() => vec![parent],
            Some((_, group)) => group.members.keys().collect(),
            None => Vec::new(),
        }
    }
}
