//! Conflict detection for detached runs. The journal records the keys that other commands write
//! during a run, and is compared with the run's read set at commit. A *hold* makes conflicting
//! writes wait, so that a retry of the run can succeed.

use std::collections::BTreeSet;

use aerodb_proto::effect::Kind;
use aerodb_proto::{Effect, IndexChange, KeyForm};
use bytes::Bytes;

use super::read_set::{KeySpace, PLANNED_ROLES, ReadSet, role_key};
use crate::base::hash_maps::HashMap;
use crate::base::work::WorkMeter;
use crate::decide::base::error::DecideError;
use crate::document::matcher::FilterMatcher;
use crate::storage::error::Error;
use crate::storage::state::body::RecordBody;
use crate::storage::state::entry_run::visit_batch_keys;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, INDEX, META, keys};

/// The maximum size of a journal. If it overflows, the run conflicts.
const JOURNAL_BYTES_MAX: usize = 64 << 20;
/// The memory of a record besides its key or document.
const RECORD_BYTES: usize = 48;
/// The work budget for testing written documents against a run's filter. Exceeding it counts as a
/// conflict.
const FILTER_UNITS_MAX: u64 = 50_000_000;

/// The writes that wait while a run is in progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum WriteHold {
    /// No write waits.
    #[default]
    Nothing,
    /// Those that change the catalog or a collection with one of these IDs.
    Collections(BTreeSet<u32>),
    /// Every write waits.
    All,
}

/// What has been decided since a run was scheduled. Each record has the revision of its command.
pub(in crate::decide) struct WriteJournal {
    hold: WriteHold,
    keys: HashMap<KeySpace, Vec<(u64, Vec<u8>)>>,
    /// The ID of the target collection, if the run is an update or delete by filter.
    filtered: Option<u32>,
    /// The new document versions in `filtered`. One that matches the filter is a conflict.
    documents: Vec<(u64, RecordBody)>,
    bytes: usize,
    /// The revision of the latest change that is not tracked by key, such as a catalog change.
    /// Every run that has not seen it conflicts.
    barrier: u64,
    /// The latest revision that counts as a write of all keys of a collection: a commit of hidden
    /// writes, or a version that cannot be tested against the filter.
    whole_writes: HashMap<u32, u64>,
}

impl WriteJournal {
    pub(in crate::decide) fn new(hold: WriteHold, filtered: Option<u32>) -> Self {
        Self {
            hold,
            keys: HashMap::new(),
            filtered,
            documents: Vec::new(),
            bytes: 0,
            barrier: 0,
            whole_writes: HashMap::new(),
        }
    }

    pub(in crate::decide) fn hold(&self) -> &WriteHold {
        &self.hold
    }

    /// Frees the keys of the revisions up to `revision`, which every reader has seen.
    pub(in crate::decide) fn forget_until(&mut self, revision: u64) {
        self.keys.retain(|_, written| {
            let count = written.partition_point(|(written_at, _)| *written_at <= revision);
            for (_, key) in written.drain(..count) {
                self.bytes -= RECORD_BYTES + key.len();
            }
            !written.is_empty()
        });
    }

    /// Whether a command with these effects has to wait.
    pub(in crate::decide) fn holds(&self, effects: &[Effect]) -> bool {
        match &self.hold {
            WriteHold::Nothing => false,
            WriteHold::All => true,
            WriteHold::Collections(held) => effects.iter().any(|effect| match &effect.kind {
                Some(Kind::PutDoc(put)) => held.contains(&put.collection_id),
                Some(Kind::DeleteDoc(delete)) => held.contains(&delete.collection_id),
                Some(Kind::IndexBatch(batch)) => held.contains(&batch.collection_id),
                _ => true,
            }),
        }
    }

    /// Whether a command with these effects would conflict with `reads`.
    pub(in crate::decide) fn would_conflict(&self, effects: &[Effect], reads: &ReadSet) -> bool {
        let revision = 1;
        let mut probe = Self::new(WriteHold::Nothing, self.filtered);
        probe.record(effects, revision);
        !matches!(probe.find_conflicts(reads, revision), Ok(WriteHold::Nothing))
    }

    /// Makes every run that has not seen `revision` conflict, and frees the records collected so
    /// far.
    pub(in crate::decide) fn record_barrier(&mut self, revision: u64) {
        self.barrier = revision;
        (self.keys, self.documents, self.bytes) = Default::default();
    }

    /// Records the effects of a command. For a command without a revision, pass the next revision.
    pub(in crate::decide) fn record(&mut self, effects: &[Effect], revision: u64) {
        for kind in effects.iter().filter_map(|effect| effect.kind.as_ref()) {
            match kind {
                Kind::PutDoc(put) => {
                    self.record_document((put.collection_id, &put.id), &put.indexes, revision);
                    if self.filtered == Some(put.collection_id) {
                        match DocumentRecord::from_put(put, revision, None) {
                            Ok(DocumentRecord { body, .. }) => {
                                self.bytes += RECORD_BYTES + body.len();
                                self.documents.push((revision, body));
                            }
                            // The row keeps a large value that is not logged, or apply will report
                            // that it is damaged.
                            Err(_) => {
                                self.whole_writes.insert(put.collection_id, revision);
                            }
                        }
                    }
                }
                Kind::DeleteDoc(it) => {
                    self.record_document((it.collection_id, &it.id), &it.indexes, revision);
                }
                Kind::IndexBatch(batch) => {
                    let recorded = visit_batch_keys(batch, |key, role| {
                        self.record_key((INDEX, batch.collection_id), key.to_vec(), revision);
                        if PLANNED_ROLES.contains(&role) {
                            let key = role_key(batch.index_id, role);
                            self.record_key((META, batch.collection_id), key, revision);
                        }
                    });
                    if recorded.is_err() {
                        self.record_barrier(revision);
                    }
                }
                Kind::CreateCollection(_)
                | Kind::ChangeCollection(_)
                | Kind::ChangeSqlObjects(_)
                | Kind::DropCollection(_)
                | Kind::Identity(_) => self.record_barrier(revision),
                Kind::CommitHidden(collection) => {
                    self.whole_writes.insert(*collection, revision);
                }
                Kind::NewSession(_)
                | Kind::HiddenBatch(_)
                | Kind::RowRun(_)
                | Kind::ForgetRange(_)
                | Kind::DiscardGeneration(_)
                | Kind::RewriteDoc(_)
                | Kind::Watermark(_)
                | Kind::ForgetIdempotency(_)
                | Kind::RedateIdempotency(_)
                | Kind::Release(_)
                | Kind::Backup(_) => {}
            }
            if self.bytes > JOURNAL_BYTES_MAX {
                self.record_barrier(revision);
            }
        }
    }

    fn record_document(&mut self, document: (u32, &[u8]), changes: &[IndexChange], revision: u64) {
        let (collection, id) = document;
        self.record_key((DOC, collection), keys::doc(collection, id), revision);
        for change in changes {
            let index = (collection, change.index_id);
            self.record_entries(index, change.id_form(), id, &change.removed, revision);
            self.record_entries(index, change.id_form(), id, &change.added, revision);
        }
    }

    fn record_entries(
        &mut self,
        index: (u32, u32),
        id_form: KeyForm,
        id: &[u8],
        entries: &[Bytes],
        revision: u64,
    ) {
        let (collection, index) = index;
        // An entry's first byte is its role, such as "array element". A plan can rely on an index
        // having no entries of the `PLANNED_ROLES`, so also record a synthetic key for the role.
        // Runs that relied on its absence have that key in their read set.
        for (role, values) in entries.iter().filter_map(|entry| entry.split_first()) {
            let key = keys::index_entry(collection, index, values, id, id_form);
            self.record_key((INDEX, collection), key, revision);
            if let Some(role) = PLANNED_ROLES.into_iter().find(|it| it.byte() == *role) {
                self.record_key((META, collection), role_key(index, role), revision);
            }
        }
    }

    fn record_key(&mut self, space: KeySpace, key: Vec<u8>, revision: u64) {
        self.bytes += RECORD_BYTES + key.len();
        self.keys.entry(space).or_default().push((revision, key));
    }

    /// Returns the hold that would have prevented all conflicts with `reads`, or
    /// [`WriteHold::Nothing`] if there are none. `first_revision` is the first revision that the
    /// run did not see.
    pub(in crate::decide) fn find_conflicts(
        &self,
        reads: &ReadSet,
        first_revision: u64,
    ) -> Result<WriteHold, Error> {
        if self.barrier >= first_revision {
            return Ok(WriteHold::All);
        }
        let mut collections = BTreeSet::new();
        for (collection, revision) in &self.whole_writes {
            if *revision >= first_revision && reads.has_collection(*collection) {
                collections.insert(*collection);
            }
        }
        for (space, written) in &self.keys {
            let later =
                written.iter().rev().take_while(|(revision, _)| *revision >= first_revision);
            let mut later: Vec<&[u8]> = later.map(|(_, key)| &key[..]).collect();
            later.sort_unstable();
            if !later.is_empty() && reads.intersects(*space, &later) {
                collections.insert(space.1);
            }
        }
        if let Some((collection, filter)) = &reads.filter {
            let mut matcher = FilterMatcher::new(filter);
            let meter = WorkMeter::with_limit(FILTER_UNITS_MAX);
            for (_, body) in self.documents.iter().filter(|it| it.0 >= first_revision) {
                match matcher.matches_view(body.view(), &meter) {
                    Ok(false) => {}
                    Err(DecideError::Failed(error)) => return Err(error),
                    Ok(true) | Err(DecideError::Refused(_)) => {
                        collections.insert(*collection);
                        break;
                    }
                }
            }
        }
        Ok(if collections.is_empty() {
            WriteHold::Nothing
        } else {
            WriteHold::Collections(collections)
        })
    }
}
