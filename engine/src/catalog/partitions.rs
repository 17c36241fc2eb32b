//! Partitioned tables. Each partition is a collection, and the collection of their parent has its
//! policies and settings, but no rows. A row has the same fields and stored forms in all of them.

use std::sync::Arc;

use aerodb_proto::sql_partition::Bound;
use aerodb_proto::{
    AuditScope, Collection, SqlPartition, SqlPartitionLink, SqlPartitionStorage, SqlPartitioning,
};
use aerodb_sql::base::SharedMap;
use aerodb_sql::{FullName, PartitionBound, PartitionLink, PartitionMethod, PartitionScheme};

use super::Catalog;

/// The partitioned collections of a catalog, and their partitions.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionIndex {
    parents: SharedMap<u32, ()>,
    /// The tables that store the rows of their partitions themselves.
    unconverted: SharedMap<u32, ()>,
    /// The IDs of the partitions, by the name of their parent.
    members: SharedMap<String, SharedMap<u32, ()>>,
}

fn find_declared_partitioning(collection: &Collection) -> Option<&SqlPartitioning> {
    collection.sql_table.as_ref()?.declaration.as_ref()?.partitioning.as_ref()
}

impl PartitionIndex {
    pub(super) fn add(&mut self, collection: &Collection) {
        if collection.is_partitioned() {
            self.parents.insert(collection.id, ());
        } else if find_declared_partitioning(collection).is_some() && collection.dropped().is_none()
        {
            self.unconverted.insert(collection.id, ());
        }
        if let Some(parent) = collection.parent_name() {
            self.members.get_or_default(parent.to_owned()).insert(collection.id, ());
        }
    }

    pub(super) fn remove(&mut self, collection: &Collection) {
        if collection.is_partitioned() {
            self.parents.remove(&collection.id);
        } else if find_declared_partitioning(collection).is_some() {
            self.unconverted.remove(&collection.id);
        }
        if let Some(parent) = collection.parent_name()
            && let Some(members) = self.members.get_mut(parent)
        {
            members.remove(&collection.id);
            if members.is_empty() {
                self.members.remove(parent);
            }
        }
    }
}

impl Catalog {
    /// Whether the rows of the collection `id` are in its partitions.
    #[inline]
    pub(crate) fn is_partitioned(&self, id: u32) -> bool {
        let parents = &self.partitions.parents;
        !parents.is_empty() && parents.contains_key(&id)
    }

    /// The partitions of the collection `id`, newest first.
    #[inline]
    pub(crate) fn list_partitions(&self, id: u32) -> Vec<&Arc<Collection>> {
        if !self.is_partitioned(id) {
            return Vec::new();
        }
        let members = self.by_id(id).and_then(|it| self.partitions.members.get(&it.name));
        let ids = members.into_iter().flat_map(SharedMap::keys);
        let mut partitions: Vec<_> = ids.filter_map(|id| self.by_id(*id)).collect();
        partitions.reverse();
        partitions
    }

    /// The partitioned tables of feature level 11, which store the rows of their partitions.
    pub fn list_unconverted_tables(&self) -> impl Iterator<Item = &Arc<Collection>> {
        self.partitions.unconverted.keys().filter_map(|id| self.by_id(*id))
    }

    /// The unqualified names of the partitions of those tables.
    pub fn list_unconverted_partitions(&self) -> impl Iterator<Item = &str> {
        let tables = self.list_unconverted_tables().filter_map(|it| find_declared_partitioning(it));
        tables.flat_map(|it| &it.partitions).filter_map(|it| Some(it.name.as_ref()?.name.as_str()))
    }

    /// The collection `id`, followed by its partitions.
    pub(crate) fn list_with_partitions(&self, id: u32) -> Vec<u32> {
        let partitions = self.list_partitions(id).into_iter().map(|it| it.id);
        std::iter::once(id).chain(partitions).collect()
    }

    /// The collection of which `collection` is a partition.
    pub(crate) fn find_parent(&self, collection: &Collection) -> Option<&Arc<Collection>> {
        self.get(collection.parent_name()?)
    }

    /// Whether the writes to `collection` are audited, by its own setting or its parent's.
    pub(crate) fn audits_writes(&self, collection: &Collection) -> bool {
        collection.audit() != AuditScope::None
            || self.find_parent(collection).is_some_and(|it| it.audit() != AuditScope::None)
    }
}

/// The bound of a stored partition.
pub fn decode_bound(partition: &SqlPartition) -> PartitionBound {
    match partition.bound.clone() {
        None => PartitionBound::Default,
        Some(Bound::List(list)) => PartitionBound::List(list.values),
        Some(Bound::Range(range)) => PartitionBound::Range { from: range.from, to: range.to },
        Some(Bound::Hash(hash)) => {
            PartitionBound::Hash { modulus: hash.modulus, remainder: hash.remainder }
        }
    }
}

/// The parent and the bound of a stored partition.
pub fn decode_link(link: &SqlPartitionLink) -> PartitionLink {
    let partition = link.partition.clone().unwrap_or_default();
    let parent = partition.name.clone().unwrap_or_default();
    PartitionLink {
        parent: FullName::new(parent.schema, parent.name),
        bound: decode_bound(&partition),
    }
}

pub(super) fn decode_scheme(record: &SqlPartitioning) -> PartitionScheme {
    let method = match record.method.as_str() {
        "hash" => PartitionMethod::Hash,
        "list" => PartitionMethod::List,
        _ => PartitionMethod::Range,
    };
    let is_converting = record.storage() == SqlPartitionStorage::Converting;
    PartitionScheme { method, key: record.key_parts.clone(), is_converting }
}
