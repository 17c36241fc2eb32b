//! Streams documents and users from the reader thread to the cluster, in bounded memory.
//!
//! Document batches are sent concurrently. A document that references a missing one is deferred,
//! and retried after all collections have been copied.

use std::cell::Cell;
use std::pin::pin;

use aerodb_migration::CollectionPlan;
use futures::StreamExt;
use indicatif::ProgressBar;
use serde_json::{Map, Value};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use super::deletions::{AbsentRecords, RecordKind};
use super::documents::{
    BatchOutcome, DocumentSender, MovedDocument, ReadDocuments, read_documents,
};
use super::early_keys::EarlyKeys;
use super::ledger::{EarlierMoves, MoveLedger, SettledParts};
use super::new_numbers;
use super::reader::{ProjectReader, unreadable};
use super::result::{MoveResult, RecordCounts, RefusedRecord, USER_COUNTS};
use super::taken_ids::{SourceReference, TakenIds};
use super::users::{read_users, send_users};
use crate::shared::client::ClusterClient;
use crate::shared::output::{CommandOutput, set_progress_message};
use crate::tools::progress_bar::build_bar;

/// Maximum concurrent batches.
const IN_FLIGHT_MAX: usize = 8;
/// Batches that are read ahead.
const READ_AHEAD_MAX: usize = 4;
/// Maximum total size of deferred documents.
const WAITING_BYTES_MAX: usize = 256 << 20;
/// The batch size for retrying deferred documents.
const RETRIED_DOCUMENTS_MAX: usize = 1_000;
/// Maximum IDs collected as examples of documents modified in the cluster.
const NAMED_MAX: usize = 10;
/// The name under which the ledger records users.
pub(super) const USERS: &str = "_users";

/// The connections and progress of one run.
pub(super) struct ProjectTransfer {
    pub(super) reader: ProjectReader,
    /// One for each node, if the user has named several.
    pub(super) clients: Vec<ClusterClient>,
    /// Whether to overwrite changes made in the cluster.
    pub(super) replaces: bool,
    pub(super) stop: CancellationToken,
    pub(super) output: CommandOutput,
    pub(super) result: MoveResult,
    pub(super) waiting: Vec<WaitingDocuments>,
    pub(super) waiting_bytes: usize,
    /// IDs that identify different documents in the cluster and the source.
    pub(super) taken: TakenIds,
    /// What earlier runs have migrated and this one has not found, in the order of copying.
    pub(super) absent: Vec<AbsentRecords>,
}

/// One collection's deferred documents, and the state needed to retry them.
pub(super) struct WaitingDocuments {
    collection: String,
    /// The collection's index in [`MoveResult::records`].
    counts: usize,
    defaults: Map<String, Value>,
    earlier: EarlierMoves,
    /// Fields that hold ids of other documents.
    references: Vec<SourceReference>,
    ledger: MoveLedger,
    documents: Vec<MovedDocument>,
}

/// The user has stopped the move.
#[derive(Debug, thiserror::Error)]
#[error("the migration was interrupted")]
pub(super) struct MoveInterrupted;

/// Running totals for one collection, or for users.
#[derive(Default)]
struct StreamTotals {
    counts: RecordCounts,
    /// Examples of records modified in the cluster.
    kept: Vec<String>,
    waiting: Vec<MovedDocument>,
    /// The size of the deferred documents of all collections.
    waiting_bytes: usize,
}

impl ProjectTransfer {
    pub(super) fn client(&self) -> &ClusterClient {
        &self.clients[0]
    }

    /// Copies a collection's documents. Returns the definitions that earlier runs completed, and
    /// the source's highest integer ID.
    pub(super) async fn move_documents(
        &mut self,
        planned: &CollectionPlan,
        created_revision: u64,
        is_empty: bool,
        early_keys: Option<&EarlyKeys>,
    ) -> anyhow::Result<(SettledParts, u64)> {
        let name = planned.name.clone();
        let earlier = EarlierMoves::read(self.client(), &name, created_revision).await?;
        let mut ledger = MoveLedger::new(&name, created_revision);
        if earlier.are_none() {
            ledger.begin(self.client()).await?;
        }
        let defaults = planned
            .definition
            .get("defaults")
            .and_then(Value::as_object)
            .cloned()
            .unwrap_or_default();
        let references = SourceReference::all_of(planned);
        let greatest = Cell::new(0_u64);
        let has_unreadable = Cell::new(false);
        let sender = DocumentSender {
            collection: &name,
            defaults: &defaults,
            earlier: &earlier,
            references: &references,
            taken: &self.taken,
            early_keys,
            is_new: Cell::new(is_empty && earlier.are_none()),
            replaces: self.replaces,
        };
        let (batches, read) = mpsc::channel(READ_AHEAD_MAX);
        let collection = name.clone();
        let reading =
            self.reader.run(move |project| read_documents(project, &collection, &batches));
        let bar = progress(self.output, &name, planned.documents);
        let waiting_bytes = self.waiting_bytes;
        let mut totals = StreamTotals { waiting_bytes, ..StreamTotals::default() };
        let moved = {
            let send = |(number, read): (usize, ReadDocuments)| {
                let (client, sender) = (&self.clients[number % self.clients.len()], &sender);
                match &read {
                    ReadDocuments::Batch(batch) => {
                        greatest.set(greatest.get().max(new_numbers::greatest(batch)));
                        batch.iter().for_each(|document| earlier.note_in_source(&document.id));
                    }
                    ReadDocuments::Refused(_) => has_unreadable.set(true),
                }
                async move {
                    match read {
                        ReadDocuments::Batch(batch) => sender.send(client, batch).await,
                        ReadDocuments::Refused(refused) => Ok(refusal(refused)),
                    }
                }
            };
            // After an interruption, the batches in flight still finish and are recorded.
            let read = ReceiverStream::new(read).take_until(self.stop.cancelled());
            let outcomes = read.enumerate().map(send).buffer_unordered(IN_FLIGHT_MAX);
            let mut outcomes = pin!(outcomes);
            loop {
                match outcomes.next().await {
                    None if self.stop.is_cancelled() => break Err(MoveInterrupted.into()),
                    None => break Ok(()),
                    Some(Err(error)) => break Err(error),
                    Some(Ok(outcome)) => {
                        note(&mut ledger, &outcome);
                        totals.add(outcome, &mut self.result);
                        bar.set_position(totals.counts.source);
                    }
                }
                if let Err(error) = ledger.save_sometimes(&self.clients[0]).await {
                    break Err(error);
                }
            }
        };
        bar.finish_and_clear();
        // Flush the ledger even after a failure.
        let saved = ledger.save(&self.clients[0]).await;
        totals.counts.name.clone_from(&name);
        self.result.remark_kept(&totals.counts, &totals.kept);
        self.result.records.push(totals.counts);
        moved?;
        saved?;
        reading.await?.map_err(unreadable)?;
        self.absent.push(AbsentRecords {
            kind: RecordKind::Documents { collection: name.clone(), created_revision },
            digests: earlier.list_absent(),
            has_unreadable: has_unreadable.get(),
        });
        let settled = earlier.settled;
        self.waiting_bytes = totals.waiting_bytes;
        if !totals.waiting.is_empty() {
            self.waiting.push(WaitingDocuments {
                collection: name,
                counts: self.result.records.len() - 1,
                defaults,
                earlier,
                references,
                ledger,
                documents: totals.waiting,
            });
        }
        Ok((settled, greatest.get()))
    }

    /// Retries deferred documents until a pass makes no progress, then reports the rest as
    /// rejected.
    pub(super) async fn move_waiting(&mut self) -> anyhow::Result<()> {
        let mut groups = std::mem::take(&mut self.waiting);
        let count = |groups: &[WaitingDocuments]| -> usize {
            groups.iter().map(|group| group.documents.len()).sum()
        };
        let mut left = count(&groups);
        while left > 0 {
            for group in &mut groups {
                self.retry(group).await?;
            }
            let now = count(&groups);
            if now == left {
                break;
            }
            left = now;
        }
        for group in groups {
            let counts = &mut self.result.records[group.counts];
            counts.refused += group.documents.len() as u64;
            for document in group.documents {
                let place = match document.place.is_empty() {
                    true => format!("{} {}", group.collection, document.id),
                    false => format!("{} ({} {})", document.place, group.collection, document.id),
                };
                let why = match self.taken.referred(&group.collection, &group.references, &document)
                {
                    Some(row) => {
                        format!(
                            "the document references {row} in the source, which was not \
                             migrated"
                        )
                    }
                    None => "the referenced document does not exist".to_owned(),
                };
                self.result.refuse(place, why);
            }
        }
        Ok(())
    }

    async fn retry(&mut self, group: &mut WaitingDocuments) -> anyhow::Result<()> {
        let mut documents = std::mem::take(&mut group.documents);
        while !documents.is_empty() {
            if self.stop.is_cancelled() {
                return Err(MoveInterrupted.into());
            }
            let rest = documents.split_off(documents.len().min(RETRIED_DOCUMENTS_MAX));
            let sender = DocumentSender {
                collection: &group.collection,
                defaults: &group.defaults,
                earlier: &group.earlier,
                references: &group.references,
                taken: &self.taken,
                early_keys: None,
                is_new: Cell::new(false),
                replaces: self.replaces,
            };
            let outcome = sender.send(&self.clients[0], documents).await?;
            note(&mut group.ledger, &outcome);
            group.ledger.save_sometimes(&self.clients[0]).await?;
            let mut totals = StreamTotals::default();
            totals.add(outcome, &mut self.result);
            let counts = &mut self.result.records[group.counts];
            counts.created += totals.counts.created;
            counts.updated += totals.counts.updated;
            counts.unchanged += totals.counts.unchanged;
            counts.kept += totals.counts.kept;
            counts.deleted += totals.counts.deleted;
            counts.refused += totals.counts.refused;
            group.documents.append(&mut totals.waiting);
            documents = rest;
        }
        group.ledger.save(&self.clients[0]).await
    }

    /// Copies the users, and returns those that only earlier runs have found.
    pub(super) async fn move_users(&mut self, users: Option<u64>) -> anyhow::Result<AbsentRecords> {
        let earlier = EarlierMoves::read(self.client(), USERS, 0).await?;
        let mut ledger = MoveLedger::new(USERS, 0);
        let (batches, mut read) = mpsc::channel(READ_AHEAD_MAX);
        let reading = self.reader.run(move |project| read_users(project, &batches));
        let bar = progress(self.output, "users", users);
        let mut totals = StreamTotals::default();
        let mut has_unreadable = false;
        let moved = loop {
            let batch = tokio::select! {
                batch = read.recv() => batch,
                () = self.stop.cancelled() => break Err(MoveInterrupted.into()),
            };
            let sent = match batch {
                None => break Ok(()),
                Some(Err(refused)) => {
                    has_unreadable = true;
                    Ok((refusal(refused), Vec::new()))
                }
                Some(Ok(batch)) => {
                    batch.iter().for_each(|user| earlier.note_in_source(&user.id));
                    send_users(&self.clients[0], &batch, &earlier, self.replaces).await
                }
            };
            match sent {
                Err(error) => break Err(error),
                Ok((outcome, remarks)) => {
                    note(&mut ledger, &outcome);
                    totals.add(outcome, &mut self.result);
                    remarks.into_iter().for_each(|remark| self.result.remark(remark));
                    bar.set_position(totals.counts.source);
                }
            }
            // Flush after every batch, so that resuming a killed run does not restore a user who
            // was deleted in the cluster.
            if let Err(error) = ledger.save(&self.clients[0]).await {
                break Err(error);
            }
        };
        bar.finish_and_clear();
        let saved = ledger.save(&self.clients[0]).await;
        totals.counts.name = USER_COUNTS.to_owned();
        self.result.remark_kept(&totals.counts, &totals.kept);
        self.result.records.push(totals.counts);
        moved?;
        saved?;
        reading.await?.map_err(unreadable)?;
        Ok(AbsentRecords {
            kind: RecordKind::Users,
            digests: earlier.list_absent(),
            has_unreadable,
        })
    }
}

impl StreamTotals {
    fn add(&mut self, outcome: BatchOutcome, result: &mut MoveResult) {
        let counts = &mut self.counts;
        let (kept, refused) = (outcome.kept.len() as u64, outcome.refused.len() as u64);
        counts.created += outcome.created;
        counts.updated += outcome.updated;
        counts.unchanged += outcome.unchanged;
        counts.deleted += outcome.deleted;
        counts.kept += kept;
        counts.refused += refused;
        counts.source += outcome.created
            + outcome.updated
            + outcome.unchanged
            + outcome.deleted
            + kept
            + refused
            + outcome.waiting.len() as u64;
        let room = NAMED_MAX.saturating_sub(self.kept.len());
        self.kept.extend(outcome.kept.into_iter().take(room));
        for document in outcome.waiting {
            let bytes = self.waiting_bytes + document.json.len();
            if bytes > WAITING_BYTES_MAX {
                self.counts.refused += 1;
                let why = "the referenced document does not exist yet: migrate again";
                result.refuse(format!("document {}", document.id), why);
            } else {
                self.waiting_bytes = bytes;
                self.waiting.push(document);
            }
        }
        outcome.refused.into_iter().for_each(|refused| result.add_refused(refused));
    }
}

fn note(ledger: &mut MoveLedger, outcome: &BatchOutcome) {
    outcome.moved.iter().for_each(|id| ledger.note_document(id));
    outcome.same.iter().for_each(|(id, revision)| ledger.note_same(id, *revision));
}

fn refusal(refused: RefusedRecord) -> BatchOutcome {
    BatchOutcome { refused: vec![refused], ..BatchOutcome::default() }
}

/// Creates a progress bar, or a counter if the total is unknown.
pub(super) fn progress(output: CommandOutput, name: &str, records: Option<u64>) -> ProgressBar {
    if !output.shows_progress() {
        return ProgressBar::hidden();
    }
    let template = match records {
        Some(_) => "{msg:20} {bar:30} {percent:>3} %  {human_pos}  {per_sec}  {eta} left",
        None => "{msg:20} {spinner} {human_pos}  {per_sec}",
    };
    let bar = build_bar(records, template);
    set_progress_message(&bar, name);
    bar
}
