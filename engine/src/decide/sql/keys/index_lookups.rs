//! Finds documents by their index entries, including those that are not applied yet. The lookups
//! bypass policies.
//!
//! The leader's *overlay* holds the writes that are not in the store yet. Each lookup searches it
//! first, and then ignores the stored entries of the documents that it has changed.

use std::sync::Arc;

use aerodb_sql::{SqlMeter, SqlResult};

use crate::decide::sql::host::{HostError, OverlayHost};
use crate::decide::write::references::check_not_restoring;
use crate::document::index::CompiledIndex;
use crate::query::sql::ScanSource;
use crate::storage::error::Error;
use crate::storage::state::entry_id::decode_id;
use crate::storage::state::keys;

/// SQL work units for one lookup in the store.
pub(in crate::decide::sql) const LOOKUP_UNITS: usize = 48;
/// SQL work units for each index entry that a lookup passes.
const ENTRY_UNITS: usize = 4;
/// Bytes of a document that count as one SQL work unit when its indexed fields are read.
pub(in crate::decide::sql) const READ_BYTES_PER_UNIT: usize = 64;

impl OverlayHost<'_, '_> {
    /// Lists the IDs of up to `limit` unapplied documents that have an index entry starting with
    /// `key`.
    fn list_unapplied_ids(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        key: &[u8],
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        // The rest of an entry's key is its document's encoded ID, which never starts with 0xff.
        let end = [key, &[u8::MAX]].concat();
        let overlay = &*self.writer.overlay;
        let is_reversed = false;
        let found = overlay.list_changed_keys(
            (collection, Some(index)),
            (key, &end),
            is_reversed,
            limit,
        )?;
        found.iter().map(|found| decode_id(&found[key.len()..])).collect()
    }

    /// Returns the ID of a document other than `except` that has `values` in a unique index.
    pub(in crate::decide::sql) fn find_conflicting_id(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        values: &[u8],
        except: &str,
        meter: &mut SqlMeter,
    ) -> Result<Option<String>, HostError> {
        meter.spend(LOOKUP_UNITS)?;
        let key = keys::index_position(collection, index.definition.id, values);

        // Two IDs are enough, because at most one of them is `except`.
        let changed = self.list_unapplied_ids((collection, index), &key, 2)?;
        if let Some(conflicting_id) = changed.into_iter().find(|id| id != except) {
            return Ok(Some(conflicting_id));
        }
        let overlay = &*self.writer.overlay;

        let owner = overlay.owner(&key)?;
        // Hidden batches can store a value several times before it is checked.
        if owner.is_some() && overlay.hidden.has_marked(collection) {
            let ids = self.list_indexed_ids((collection, index), &key, 2, meter)?;
            return Ok(ids.into_iter().find(|id| id != except));
        }
        // `owner` is the document that has the value, which is outdated if it has changed.
        Ok(owner.filter(|id| !overlay.is_changed(collection, id)))
    }

    /// Up to `limit` documents of `collection` that refer to `target` through `index`.
    pub(in crate::decide::sql) fn list_referrers(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        target: &str,
        limit: usize,
        meter: &mut SqlMeter,
    ) -> Result<Vec<String>, HostError> {
        check_not_restoring(self.writer.overlay, collection)?;
        self.list_indexed_ids(
            (collection, index),
            &index.referrers_key(collection, target),
            limit,
            meter,
        )
    }

    /// Up to `limit` documents whose entry in `index` is `key` followed by their ID.
    pub(in crate::decide::sql) fn list_indexed_ids(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        key: &[u8],
        limit: usize,
        meter: &mut SqlMeter,
    ) -> Result<Vec<String>, HostError> {
        let mut ids = Vec::new();
        self.visit_indexed_ids((collection, index), key, limit, meter, |id| {
            ids.push(id);
            Ok(())
        })?;
        Ok(ids)
    }

    /// Passes the IDs of [`Self::list_indexed_ids`] to `visit`, in ascending order.
    pub(in crate::decide::sql) fn visit_indexed_ids(
        &self,
        (collection, index): (u32, &Arc<CompiledIndex>),
        key: &[u8],
        limit: usize,
        meter: &mut SqlMeter,
        mut visit: impl FnMut(String) -> SqlResult<()>,
    ) -> Result<(), HostError> {
        let overlay = &*self.writer.overlay;
        let unapplied = self.list_unapplied_ids((collection, index), key, limit)?;
        let mut count = unapplied.len();
        let mut unapplied = unapplied.into_iter().peekable();
        meter.spend(LOOKUP_UNITS + count * ENTRY_UNITS)?;
        let (_, snapshot) = self.source().applied();
        let mut others = overlay.referrers(&*snapshot, key);
        while count < limit
            && let Some(id) = others.next()?
        {
            meter.spend(ENTRY_UNITS)?;
            if !overlay.is_changed(collection, &id) {
                // The order must not depend on how far the log is applied.
                while let Some(earlier) = unapplied.next_if(|it| *it < id) {
                    visit(earlier)?;
                }
                visit(id)?;
                count += 1;
            }
        }
        Ok(unapplied.try_for_each(visit)?)
    }
}
