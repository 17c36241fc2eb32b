//! Converts a command's staged documents into effects for the log, including their index changes,
//! and enforces the limits on index entries.

use aerodb_proto as proto;
use bytes::Bytes;
use proto::effect::Kind;
use proto::{Effect, IndexChange};

use super::Overlay;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::index_entries;
use crate::decide::write::references;
use crate::storage::state::record::DocumentRecord;

/// Changes to indexes by the command, by document.
type StagedIndexes = Vec<(String, index_entries::IndexChangeSet)>;

impl Overlay {
    /// The command's effects: one net effect per document, however often it was written. Also
    /// stages unique values.
    ///
    /// # Errors
    /// If an index is violated.
    pub(in crate::decide) fn staged_effects(&mut self) -> Result<Vec<Effect>, DecideError> {
        let (effects, unique_changes) = self.staged_changes()?;
        index_entries::claim_unique_values(self, &unique_changes)?;
        Ok(effects)
    }

    /// The effects of a restore batch. Uniqueness is not checked, because it need only hold at the
    /// end of the restore, and nothing else writes to the collection until then.
    ///
    /// # Errors
    /// When a document does not fit an index.
    pub(in crate::decide) fn restored_effects(&mut self) -> Result<Vec<Effect>, DecideError> {
        Ok(self.staged_changes()?.0)
    }

    /// The command's effects, and what they do to unique values.
    fn staged_changes(&mut self) -> Result<(Vec<Effect>, StagedIndexes), DecideError> {
        let (mut effects, mut unique_changes) = (Vec::with_capacity(self.staged.len()), Vec::new());
        let mut added_references = Vec::new();
        let mut precomputed = std::mem::take(&mut self.index_changes).into_iter();
        // Index changes are precomputed if the command ran on the worker thread for large writes.
        // The worker has then already checked the limits.
        let is_limited = precomputed.len() == 0;
        let limits = self.limits();
        let mut field_reader = index_entries::IndexFieldReader::default();
        let (mut bytes, bytes_max) = (0, limits.command_entries_bytes_max);
        let (mut entries, entries_max) = (0, limits.command_entries_max);
        let (mut substrings, substrings_max) = (0, limits.command_substring_entries_max);
        for ((collection, id), staged) in &self.staged {
            let (base, now) = (staged.base.as_ref(), staged.now.as_ref());
            let logged_id = field_reader.copy_id(id);
            if let Some(Some(indexes)) = precomputed.next() {
                effects.extend(describe_write(*collection, logged_id, (base, now), indexes));
                continue;
            }
            let changes =
                index_entries::compute_changes(self, &mut field_reader, *collection, id, base, now);
            let mut changes = changes.map_err(|error| error.with_document_id(id))?;
            let indexes = std::mem::take(&mut changes.indexes);
            references::list_added_references(
                self.catalog(),
                *collection,
                id,
                &indexes,
                &mut added_references,
            );
            // Entries of substring indexes count against a separate limit.
            let compiled = self.catalog().indexes(*collection);
            for change in &indexes {
                if compiled
                    .iter()
                    .any(|it| it.is_for_substrings() && it.definition.id == change.index_id)
                {
                    substrings += change.removed.len() + change.added.len();
                } else {
                    bytes += index_entries::measure_bytes(change);
                    // A conversion must not push a write over the limit.
                    if !compiled.iter().any(|it| {
                        it.definition.is_conversion && it.definition.id == change.index_id
                    }) {
                        entries += index_entries::count_weighted_entries(change);
                    }
                }
            }
            if is_limited && (entries > entries_max || substrings > substrings_max) {
                let entries_max = if entries > entries_max { entries_max } else { substrings_max };
                let detail = format!(
                    "the write produces more than {entries_max} index entries: write fewer \
                     documents per request"
                );
                return Err(DecideError::from(refusal("too_large", detail)).with_document_id(id));
            }
            if is_limited && bytes > bytes_max {
                let detail = format!(
                    "the write produces more than {bytes_max} bytes of index entries: write fewer \
                     documents per request"
                );
                return Err(DecideError::from(refusal("too_large", detail)).with_document_id(id));
            }
            effects.extend(describe_write(*collection, logged_id, (base, now), indexes));
            if changes.is_unique() {
                unique_changes.push((id.clone(), changes));
            }
        }
        self.referrers.stage(added_references);
        Ok((effects, unique_changes))
    }
}

/// The effect of a document's change from `base` to `now`.
#[inline]
pub(super) fn describe_write(
    collection_id: u32,
    id: Bytes,
    (base, now): (Option<&DocumentRecord>, Option<&DocumentRecord>),
    indexes: Vec<IndexChange>,
) -> Option<Effect> {
    let previous_revision = base.map_or(0, |base| base.revision);
    let kind = match (base, now) {
        // The document was inserted and then deleted, so no reader saw it.
        (None, None) => return None,
        (Some(_), None) => {
            Kind::DeleteDoc(proto::DeleteDoc { collection_id, id, previous_revision, indexes })
        }
        (_, Some(now)) => Kind::PutDoc(now.to_put(collection_id, id, base, indexes)),
    };
    Some(Effect { kind: Some(kind) })
}
