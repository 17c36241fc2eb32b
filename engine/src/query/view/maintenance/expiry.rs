//! Finds expired documents through TTL indexes, and builds the command that deletes them.

use std::collections::HashSet;

use aerodb_proto::{ExpireDocuments, SeenDocument};

use crate::catalog::CollectionProperty;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::scan::entries::IndexWalk;
use crate::storage::error::Error;

/// A search through an index with `ttl_seconds`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ExpirySearch {
    /// A command that deletes the expired documents found; it may be empty.
    pub command: ExpireDocuments,
    /// Where the search continues; `None` at the end.
    pub next: Option<Vec<u8>>,
}

impl StateView {
    /// Indexes with `ttl_seconds`, as ids of collection and index.
    pub fn expiring(&self) -> Vec<(u32, u32)> {
        let list_ttl_indexes = |collection: u32| {
            let indexes = self.catalog.indexes(collection).iter().filter(|index| index.expires());
            indexes.map(move |index| (collection, index.definition.id))
        };
        // Documents of a dropped collection do not expire, so that it can be restored unchanged.
        let expiring = self.catalog.list_with(CollectionProperty::ExpiringIndex);
        let live = expiring.filter(|collection| collection.dropped().is_none());
        let unmarked = live.filter(|it| self.catalog.marks().find_open(it.id).is_none());
        unmarked.flat_map(|collection| list_ttl_indexes(collection.id)).collect()
    }

    /// Reads up to `limit` entries of an index, starting at `from`, and finds documents that have
    /// expired by `now_ms`. Finds nothing if the index is not among [`StateView::expiring`].
    ///
    /// # Errors
    /// When the storage fails.
    pub fn find_expired(
        &self,
        (collection_id, index_id): (u32, u32),
        from: Option<&[u8]>,
        now_ms: u64,
        limit: usize,
    ) -> Result<ExpirySearch, QueryError> {
        let mut expired = ExpirySearch::default();
        let indexes = self.catalog.indexes(collection_id);
        let index = indexes.iter().find(|index| index.definition.id == index_id && index.expires());
        let (Some(index), Some(collection)) = (index, self.catalog.by_id(collection_id)) else {
            return Ok(expired);
        };
        expired.command = ExpireDocuments { collection_id, index_id, documents: Vec::new() };
        let Some((begin, end)) = index.expired_range(now_ms) else { return Ok(expired) };
        let begin = from.map_or(begin, <[u8]>::to_vec);
        if begin >= end {
            return Ok(expired);
        }
        let (mut walk, mut seen) = (
            IndexWalk::new(self, collection_id, index, self.revision(), vec![(begin, end)], false),
            HashSet::new(),
        );
        for _ in 0..limit {
            if !walk.advance()? {
                return Ok(expired);
            }
            // The smallest key after this one.
            expired.next = Some([walk.key()?, &[0]].concat());
            if !index.may_determine_expiry(walk.key()?) {
                continue;
            }
            let id =
                String::from_utf8(walk.id()?.to_vec()).map_err(|e| Error::malformed("an id", e))?;
            // A document with several timestamps has an entry for each.
            if !seen.insert(id.clone()) {
                continue;
            }
            let Some(stored) = self.read_settled_record(collection, &id)? else { continue };
            let document = crate::document::body::read_view(stored.body.view(), &index.members);
            let document = document.map_err(|e| Error::malformed("a document", e))?;
            if index.expires_ms(&document).is_some_and(|end_ms| end_ms <= now_ms) {
                expired.command.documents.push(SeenDocument { id, revision: stored.revision });
            }
        }
        Ok(expired)
    }
}
