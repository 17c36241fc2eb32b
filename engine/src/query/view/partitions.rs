//! Reads a partitioned collection through its partitions, for the document API.
//!
//! Attaching, detaching and dropping a partition write no events. The table's history therefore
//! starts at the last such change, and a reader of an earlier revision must load it again.

use std::sync::Arc;

use aerodb_proto::{Collection, PartitionRevisions};
use prost::Message;

use super::{QueryError, StateView};
use crate::storage::error::Error;
use crate::storage::state::keys;

impl StateView {
    /// The partitions of `collection`, newest first.
    pub fn list_partitions(&self, collection: &Collection) -> Vec<&Arc<Collection>> {
        self.catalog.list_partitions(collection.id)
    }

    /// Whether a collection that SQL did not create has a reference to `collection`.
    pub fn has_native_referrers(&self, collection: &Collection) -> bool {
        let mut referrers = self.catalog.referrers(collection.id).iter();
        referrers.any(|(id, _)| self.catalog.by_id(*id).is_some_and(|it| !it.is_sql_table()))
    }

    /// The first result of `find` for the partitions of `collection`.
    #[inline]
    pub(super) fn search_partitions<T>(
        &self,
        collection: u32,
        find: impl Fn(u32) -> Result<Option<T>, QueryError>,
    ) -> Result<Option<T>, QueryError> {
        let mut partitions = self.catalog.list_partitions(collection).into_iter();
        partitions.find_map(|partition| find(partition.id).transpose()).transpose()
    }

    /// The partition of `collection` that has the latest version of the document `id`.
    pub(super) fn find_last_partition(
        &self,
        collection: u32,
        id: &[u8],
    ) -> Result<Option<&Arc<Collection>>, QueryError> {
        let mut last = None;
        for partition in self.catalog.list_partitions(collection) {
            if let Some(version) = self.last_version(partition.id, id)?
                && last.is_none_or(|(revision, _)| revision < version.revision)
            {
                last = Some((version.revision, partition));
            }
        }
        Ok(last.map(|(_, partition)| partition))
    }

    pub(super) fn read_partition_revisions(
        &self,
        collection: &Collection,
    ) -> Result<PartitionRevisions, QueryError> {
        let stored =
            self.statistic(&keys::partition_revisions(&collection.name)).map_err(Error::from)?;
        let revisions = PartitionRevisions::decode(&*stored.unwrap_or_default());
        Ok(revisions.map_err(|error| Error::malformed("a partition", error))?)
    }

    /// Whether the rows that the collection `id` had at `revision` are in its partitions. Those
    /// from before its conversion are in its own history.
    #[inline]
    pub(super) fn has_rows_in_partitions(
        &self,
        id: u32,
        revision: u64,
    ) -> Result<bool, QueryError> {
        if !self.catalog.is_partitioned(id) {
            return Ok(false);
        }
        match self.catalog.by_id(id).filter(|_| revision < self.revision()) {
            // A drop discards the revision of the conversion.
            Some(parent) if parent.dropped().is_some() => {
                Ok(!self.documents_at(id, revision, &keys::ids_after(None), false).advance()?)
            }
            Some(parent) => Ok(revision >= self.read_partition_revisions(parent)?.converted),
            None => Ok(true),
        }
    }

    /// Fails unless the current partitions of `parent` show its rows at `revision`.
    pub(super) fn check_partitions_readable(
        &self,
        parent: &Collection,
        revision: u64,
    ) -> Result<(), QueryError> {
        let is_dropped = self.keeps_dropped(parent);
        if is_dropped || revision < self.read_partition_revisions(parent)?.changed {
            return Err(QueryError::Compacted { oldest: self.oldest_revision(parent)? });
        }
        for partition in self.list_partitions(parent) {
            if partition.created_revision <= revision {
                self.readable_revision(partition, revision)?;
            }
        }
        Ok(())
    }

    /// The revision at which a read of the parent at `revision` reads `partition`.
    pub(super) fn find_partition_revision(&self, partition: &Collection, revision: u64) -> u64 {
        if revision >= self.revision() {
            self.settled_revision(partition)
        } else {
            self.catalog.settled_revision(partition.id, revision)
        }
    }

    /// The number of documents in `collection` and its partitions.
    pub(super) fn count_documents(&self, collection: &Collection) -> Result<u64, QueryError> {
        let mut documents = self.counts(collection)?.documents;
        for partition in self.list_partitions(collection) {
            documents += self.counts(partition)?.documents;
        }
        Ok(documents)
    }
}
