//! Applies the changes of a table's [storage generations](crate::storage::generations). They write
//! only its record and its counters, so their cost does not depend on the table's size.

use aerodb_proto::{DiscardGeneration, IndexCounts, RetiredGeneration, TableGenerations};
use prost::Message;

use super::effects::{EffectWriter, put_counters};
use crate::storage::error::Error;
use crate::storage::generations::decode_generations;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::marks::read_counters;
use crate::storage::state::stored_event::{EVENT_BYTES_MIN, RowSpan};
use crate::storage::state::{CHANGE, INDEX_HISTORY, keys};

/// The size that an index entry of a retired generation is assumed to have.
const RETIRED_ENTRY_BYTES: u64 = 48;

/// Resets the counts of an index whose entries `revision` removes.
fn empty_index(counts: &mut IndexCounts, revision: u64) {
    counts.entries = 0;
    let roles =
        [&mut counts.members, &mut counts.unsortable, &mut counts.untold, &mut counts.whole_floats];
    for role in roles.into_iter().flatten().filter(|role| role.entries != 0) {
        role.entries = 0;
        role.gone_revision = revision;
    }
}

impl EffectWriter<'_> {
    /// Empties `collection` by retiring its current generation. `raw` has its counters, because no
    /// earlier command of this run has written to it.
    pub(super) fn retire_generation(
        &mut self,
        raw: &dyn KvSnapshot,
        collection: u32,
    ) -> Result<(), Error> {
        let revision = self.meta.revision;
        let mut entry_count = 0;
        for counter in read_counters(raw, collection)? {
            if keys::index_counts_parts(&counter.key).is_some() {
                let mut counts = IndexCounts::decode(counter.value)
                    .map_err(|error| Error::malformed("index statistics", error))?;
                entry_count += counts.entries;
                empty_index(&mut counts, revision);
                put_counters(&mut self.batch, counter.key.to_vec(), &counts);
            }
        }

        let counts = self.load_counts(collection)?;
        let rows = std::mem::take(&mut counts.documents);
        let bytes = std::mem::take(&mut counts.bytes)
            + rows * EVENT_BYTES_MIN
            + entry_count * RETIRED_ENTRY_BYTES;
        counts.history_bytes_written += bytes;
        let event = RowSpan { bytes, written: counts.history_bytes_written };
        self.batch.put(CHANGE, keys::change(collection, revision, 0), event.encode_truncation());

        let mut generations = self.get_generations(collection)?;
        let first_revision = std::mem::replace(&mut generations.current, revision);
        let retired = RetiredGeneration { first_revision, retired_revision: revision, rows, bytes };
        generations.retired.push(retired);
        self.put_generations(collection, &generations);
        self.truncated = Some(collection);
        if crate::planted!("truncate-changes-catalog") {
            self.meta.record_catalog_change();
        }
        Ok(())
    }

    /// Reverts the truncation at `revision`, whose later writes have been reverted already.
    pub(super) fn reinstate_generation(
        &mut self,
        collection: u32,
        revision: u64,
    ) -> Result<(), Error> {
        let mut generations = self.get_generations(collection)?;
        let Some(retired) = generations.retired.pop_if(|it| it.retired_revision == revision) else {
            return Err(Error::Inconsistent(format!(
                "collection {collection} lacks the generation that revision {revision} has retired"
            )));
        };
        generations.current = retired.first_revision;
        self.put_generations(collection, &generations);
        Ok(())
    }

    /// Deletes the retired generation that `discard` names, if it still exists.
    pub(super) fn discard_generation(&mut self, discard: DiscardGeneration) -> Result<(), Error> {
        let mut generations = self.get_generations(discard.collection_id)?;
        let is_discarded =
            |it: &mut RetiredGeneration| it.retired_revision == discard.retired_revision;
        for discarded in generations.retired.extract_if(.., is_discarded) {
            // No value outlives the generation in which it was stored.
            let lifetime = discarded.first_revision..discarded.retired_revision;
            let (from, to) = keys::value_range(discard.collection_id, lifetime);
            self.batch.delete_range(INDEX_HISTORY, from, to);
        }
        self.put_generations(discard.collection_id, &generations);
        Ok(())
    }

    /// Deletes the record of a collection that is being dropped.
    pub(super) fn drop_generations(&mut self, collection: u32) -> Result<(), Error> {
        if self.get_meta(&keys::generations(collection))?.is_some() {
            self.delete_meta(keys::generations(collection));
        }
        Ok(())
    }

    fn get_generations(&self, collection: u32) -> Result<TableGenerations, Error> {
        let stored = self.get_meta(&keys::generations(collection))?;
        Ok(decode_generations(&stored.unwrap_or_default())?)
    }

    fn put_generations(&mut self, collection: u32, generations: &TableGenerations) {
        if *generations == TableGenerations::default() {
            self.delete_meta(keys::generations(collection));
        } else {
            self.put_meta(keys::generations(collection), generations.encode_to_vec());
        }
    }
}
