//! Finds the partition that has a document, for callers that know only its ID and its partitioned
//! table.

use super::Overlay;
use crate::storage::error::Error;

impl Overlay {
    /// The first result of `find` for the partitions of `collection`. The partition that was used
    /// last is tried first, so a statement rarely has to try the others.
    #[inline]
    pub(super) fn search_partitions<T>(
        &self,
        collection: u32,
        find: impl Fn(u32) -> Result<Option<T>, Error>,
    ) -> Result<Option<T>, Error> {
        let catalog = self.catalog();
        if !catalog.is_partitioned(collection) {
            return Ok(None);
        }
        let recent = catalog.by_id(self.sql.recent_partition.get());
        let recent =
            recent.filter(|it| catalog.find_parent(it).is_some_and(|it| it.id == collection));
        if let Some(recent) = recent
            && let Some(found) = find(recent.id)?
        {
            return Ok(Some(found));
        }
        for partition in catalog.list_partitions(collection) {
            if let Some(found) = find(partition.id)? {
                self.sql.recent_partition.set(partition.id);
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The partitions of `collection` that the command may have written.
    pub(super) fn list_staged_partitions(&self, collection: u32) -> impl Iterator<Item = u32> {
        let catalog = self.catalog();
        self.staged_collections.iter().copied().filter(move |id| {
            let parent = catalog.by_id(*id).and_then(|it| catalog.find_parent(it));
            parent.is_some_and(|it| it.id == collection)
        })
    }

    /// The collection that has the document `id` of `collection`, or had it when the statement
    /// began. That is `collection` itself unless it is one of its partitions.
    #[inline]
    pub(in crate::decide) fn locate_document(
        &self,
        collection: u32,
        id: &str,
    ) -> Result<u32, Error> {
        let current =
            self.search_partitions(collection, |it| Ok(self.document(it, id)?.map(|_| it)))?;
        if let Some(partition) = current {
            return Ok(partition);
        }
        let former = self
            .search_partitions(collection, |it| Ok(self.before_statement(it, id)?.map(|_| it)))?;
        Ok(former.unwrap_or(collection))
    }
}
