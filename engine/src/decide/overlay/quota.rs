//! Size quotas of collections. A command that would grow a collection beyond its quota is refused.
//! The size counts every command decided so far, so the verdict does not depend on how far the
//! leader has applied its log.

use aerodb_proto as proto;
use proto::command::Op;
use proto::operation::Action;

use super::Overlay;
use crate::base::hash_maps::HashMap;
use crate::catalog::Catalog;
use crate::catalog::CollectionProperty;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{self, DOC, META, keys};

/// A document that a command writes: its collection, and its versions before and after.
pub(in crate::decide) type StagedVersions<'a> =
    (u32, Option<&'a DocumentRecord>, Option<&'a DocumentRecord>);

/// Sizes of the collections that have a quota.
pub(in crate::decide) struct CollectionSizes {
    /// False if no collection has a quota, so that writes skip the check.
    has_quotas: bool,
    /// Document bytes after all decided commands, by collection. Filled on first use.
    bytes: HashMap<u32, u64>,
}

impl CollectionSizes {
    pub(in crate::decide) fn new(catalog: &Catalog) -> Self {
        let has_quotas = catalog.count_with(CollectionProperty::Quota) > 0;
        Self { has_quotas, bytes: HashMap::default() }
    }

    /// Makes the next check read the size of `collection` again.
    pub(in crate::decide) fn forget(&mut self, collection: u32) {
        self.bytes.remove(&collection);
    }

    /// Adds the writes of an accepted command.
    pub(in crate::decide) fn commit<'a>(
        &mut self,
        writes: impl Iterator<Item = StagedVersions<'a>>,
    ) {
        if self.bytes.is_empty() {
            return;
        }
        for (collection, before, after) in writes {
            if let Some(bytes) = self.bytes.get_mut(&collection) {
                *bytes = (*bytes + stored_bytes(after)).saturating_sub(stored_bytes(before));
            }
        }
    }
}

/// Refuses the staged writes of `op` and of its SQL if they grow a collection beyond its quota.
pub(in crate::decide) fn check_staged_writes(
    overlay: &mut Overlay,
    op: &Op,
) -> Result<(), DecideError> {
    // Expiry is exempt, because rejecting it for what its triggers write would block it forever.
    if !overlay.sizes.has_quotas || matches!(op, Op::Expire(_)) {
        return Ok(());
    }
    let written_by_sql = overlay.sql.take_written_collections().into_iter();
    let written_by_sql: Vec<String> =
        written_by_sql.filter_map(|id| Some(overlay.catalog().by_id(id)?.name.clone())).collect();
    for name in written_collections(op).into_iter().chain(written_by_sql.iter().map(String::as_str))
    {
        let found = overlay.catalog().get(name).map(|found| (found.id, found.quota_bytes));
        let Some((id, quota_bytes @ 1..)) = found else { continue };
        let mut removed = 0_u64;
        let mut added = 0_u64;
        let mut growth = overlay.hidden.measure_growth(id);
        for (_, before, after) in
            overlay.staged_versions().filter(|(collection, ..)| *collection == id)
        {
            removed += stored_bytes(before);
            added += stored_bytes(after);
            growth += measure_growth(before, after);
        }
        if growth > 0 && (decided_bytes(overlay, id)? + added).saturating_sub(removed) > quota_bytes
        {
            let detail = format!(
                "the write would exceed the quota of collection {name:?} ({quota_bytes} bytes): \
                 delete documents, or raise `quota_bytes`"
            );
            return Err(refusal("quota_exceeded", detail).into());
        }
    }
    Ok(())
}

/// The collections in which `op` inserts or updates documents. Deletes, with what they do to
/// referring documents, and snapshot restores are never refused.
fn written_collections(op: &Op) -> Vec<&str> {
    match op {
        Op::Insert(insert) | Op::Upsert(insert) => vec![insert.collection.as_str()],
        Op::Put(put) => vec![put.collection.as_str()],
        Op::Patch(patch) | Op::PatchOrCreate(patch) => vec![patch.collection.as_str()],
        Op::Bulk(bulk) if matches!(bulk.action, Some(proto::bulk_write::Action::Patch(_))) => {
            vec![bulk.collection.as_str()]
        }
        Op::Transaction(transaction) => written_by_transaction(transaction),
        Op::System(write) => {
            write.transaction.as_ref().map(written_by_transaction).unwrap_or_default()
        }
        Op::RestoreDocuments(restore) => {
            let mut names: Vec<&str> =
                restore.documents.iter().map(|saved| saved.collection.as_str()).collect();
            names.sort_unstable();
            names.dedup();
            names
        }
        _ => Vec::new(),
    }
}

fn written_by_transaction(transaction: &proto::Transaction) -> Vec<&str> {
    let mut names: Vec<&str> = transaction
        .operations
        .iter()
        .filter(|operation| !matches!(operation.action, Some(Action::Delete(_) | Action::Get(_))))
        .map(|operation| operation.collection.as_str())
        .collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// The size of a collection after all decided commands, and the hidden batches that are committing.
fn decided_bytes(overlay: &mut Overlay, collection: u32) -> Result<u64, Error> {
    if overlay.hidden.has_marked(collection) {
        return overlay.read_marked_bytes(collection);
    }
    if let Some(bytes) = overlay.sizes.bytes.get(&collection) {
        return Ok(*bytes);
    }
    // Some pending writes may be applied already, so each is compared with the same snapshot that
    // the total comes from.
    let snapshot = overlay.snapshot();
    let mut bytes = state::collection_counts(&|key| snapshot.get(META, key), collection)?.bytes;
    for (id, pending) in overlay.pending_since(collection, 0) {
        let applied = snapshot.get(DOC, &keys::doc(collection, id.as_bytes()))?;
        let applied = applied
            .map(|it| DocumentRecord::decode(&*snapshot, collection, id.as_bytes(), it))
            .transpose()?;
        bytes = (bytes + stored_bytes(pending)).saturating_sub(stored_bytes(applied.as_ref()));
    }
    // Cache the size only if it can be kept up to date. After a column change, documents are
    // converted when read, so decide does not see the stored size of the versions that it replaces.
    if overlay.catalog().column_changes(collection).is_empty() {
        overlay.sizes.bytes.insert(collection, bytes);
    }
    Ok(bytes)
}

/// By how many bytes a write grows a document. Only growth can exceed a quota.
pub(in crate::decide) fn measure_growth(
    before: Option<&DocumentRecord>,
    after: Option<&DocumentRecord>,
) -> i64 {
    content_bytes(after).cast_signed() - content_bytes(before).cast_signed()
}

/// The bytes that a document adds to the statistics of its collection.
fn stored_bytes(document: Option<&DocumentRecord>) -> u64 {
    document.map_or(0, |document| document.body.len() as u64)
}

/// Like [`stored_bytes`], without the digits of `_revision`: an update does not count as growth
/// only because its revision is a longer number.
fn content_bytes(document: Option<&DocumentRecord>) -> u64 {
    let digits = document.and_then(|document| document.revision.checked_ilog10());
    stored_bytes(document).saturating_sub(digits.map_or(0, |log| u64::from(log) + 1))
}
