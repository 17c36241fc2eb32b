//! Sends batches, and falls back to parts of them or to single records where a batch is refused.

use aerodb_file_formats::{FilePosition, ImportRecord};

use super::fallback::{self, RecordOutcome};
use super::identity::ImportIdentity;
use super::input::ImportInput;
use super::options::{ImportCommand, OnConflict, OnError};
use super::progress::ImportProgress;
use super::report::ImportReport;
use super::stopped::{ImportRemainder, StopCause, StoppedImport};
use crate::shared::client::{ApiRequest, ApiResponse, ClusterClient, Error, segment};
use crate::shared::exit::{self, Exit};

/// The statuses that say that something is wrong with what was sent, so that its parts may fare
/// better alone.
const REFUSALS_OF_CONTENT: [u16; 5] = [400, 409, 412, 413, 422];
/// The status of what is more than a node takes at once.
const TOO_MUCH: u16 = 413;

/// The import while it runs.
pub(super) struct BatchSender<'a> {
    pub(super) client: &'a ClusterClient,
    pub(super) command: &'a ImportCommand,
    pub(super) input: &'a ImportInput,
    pub(super) identity: ImportIdentity,
    pub(super) progress: ImportProgress,
    pub(super) report: ImportReport,
    /// The cluster's revision before anything was sent.
    pub(super) revision_before: Option<u64>,
    /// The form of the records, if they are rows of a SQL table.
    pub(super) row_form: Option<&'static str>,
}

impl BatchSender<'_> {
    /// Sends a batch. When this returns well, all of it is dealt with.
    ///
    /// How that is done follows from the batch alone, and from where an earlier run stopped within
    /// it: so whatever is sent again has the key that it had.
    pub(super) async fn send(&mut self, batch: &[ImportRecord]) -> anyhow::Result<()> {
        let Some(last) = batch.last() else { return Ok(()) };
        match self.progress.within() {
            Some(place) => {
                let done = batch.partition_point(|record| record.start < place.offset);
                self.send_each(&batch[done..]).await?;
            }
            None => self.send_parts(batch).await?,
        }
        self.advance(last.next.clone());
        Ok(())
    }

    /// Sends a batch as a whole, or in as large parts as a node takes. From one that is refused on
    /// it is sent one by one.
    async fn send_parts(&mut self, batch: &[ImportRecord]) -> anyhow::Result<()> {
        let (mut rest, mut records_max) = (batch, batch.len());
        while !rest.is_empty() {
            let (part, behind) = rest.split_at(records_max.min(rest.len()));
            match self.send_at_once(part).await {
                Ok(()) => rest = behind,
                Err(error) if is_too_much(&error) && part.len() > 1 => records_max = part.len() / 2,
                Err(error) if is_refusal(&error) => {
                    // A later run must not send them together again: what stood against them may be
                    // gone by then.
                    let first = &rest[0];
                    self.progress
                        .advance_within(FilePosition { offset: first.start, line: first.line });
                    return self.send_each(rest).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Sends records in one request, which inserts all of them or none.
    async fn send_at_once(&mut self, records: &[ImportRecord]) -> Result<(), Error> {
        let (Some(first), Some(last)) = (records.first(), records.last()) else { return Ok(()) };
        let replaces = self.command.on_conflict() == OnConflict::Replace;
        let call = ApiRequest::post(format!("/api/{}", segment(&self.command.collection)))
            .maybe_query("upsert", replaces.then_some("true"))
            .maybe_query("form", self.row_form)
            .raw_json(body(records))
            // The answer is not read, and would be stored with the key.
            .header("prefer", "return=minimal")
            .idempotency_key(self.identity.key("batch", first.start, last.next.offset));
        let answer = self.client.send(&call).await?;
        self.count(&answer, records.len() as u64);
        Ok(())
    }

    /// Sends the rest of a refused batch one by one, to find out which records are to blame.
    async fn send_each(&mut self, batch: &[ImportRecord]) -> anyhow::Result<()> {
        use futures::StreamExt;
        let row_form = self.row_form;
        // Only the node knows which rows have the same key.
        let at_once = if row_form.is_some() {
            1
        } else {
            fallback::records_in_flight_max(batch, self.command)
        };
        let (client, command, identity) = (self.client, self.command, self.identity.clone());
        let outcomes =
            futures::stream::iter(batch).map(|record| {
                let identity = identity.clone();
                async move {
                    (record, fallback::send(client, command, &identity, record, row_form).await)
                }
            });
        let mut outcomes = std::pin::pin!(outcomes.buffered(at_once));
        while let Some((record, outcome)) = outcomes.next().await {
            match outcome? {
                RecordOutcome::Done(answer) => self.count(&answer, 1),
                RecordOutcome::Skipped => self.report.skipped += 1,
                RecordOutcome::Refused(why) => self.refused(record, &why)?,
            }
            self.report.moved_to(&record.next);
            self.progress.advance_within(record.next.clone());
        }
        Ok(())
    }

    /// A record that cannot even be sent.
    pub(super) fn bad_record(&mut self, record: &ImportRecord) -> anyhow::Result<()> {
        if let Err(why) = &record.content {
            self.refused(record, why)?;
        }
        self.advance(record.next.clone());
        Ok(())
    }

    fn refused(&mut self, record: &ImportRecord, why: &str) -> anyhow::Result<()> {
        let goes_on = self.command.on_error == OnError::Skip;
        self.report.failed(record.line, why, goes_on);
        match self.command.on_error {
            OnError::Skip => Ok(()),
            // The record at which it stopped is named once, in the error.
            OnError::Stop => Err(BadRecord { line: record.line, why: why.to_owned() }.into()),
        }
    }

    fn count(&mut self, answer: &ApiResponse, records: u64) {
        // A write has a revision above all earlier ones. Below that, the answer is the one that an
        // earlier run got.
        let replayed = matches!((answer.revision, self.revision_before), (Some(now), Some(before)) if now <= before);
        if replayed {
            self.report.already_there += records;
        } else {
            self.report.imported += records;
            self.report.revision = self.report.revision.max(answer.revision);
        }
    }

    fn advance(&mut self, position: FilePosition) {
        self.report.moved_to(&position);
        self.progress.advance(position);
    }

    /// The end of the file.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        self.progress.remove();
        let refused = self.report.all_refused();
        self.report.finish(refused)
    }

    /// The user pressed Ctrl-C.
    pub(super) fn interrupted(self) -> anyhow::Result<()> {
        let (line, why) = (self.progress.reached().line, "interrupted by a signal".to_owned());
        self.leave(StoppedImport { cause: StopCause::Outside, line, why, exit: Exit::Failed })
    }

    /// The file cannot be read on.
    pub(super) fn broken(self, line: u64, why: String) -> anyhow::Result<()> {
        self.leave(StoppedImport { cause: StopCause::File, line, why, exit: Exit::Failed })
    }

    /// Sending failed.
    pub(super) fn stopped(self, error: anyhow::Error) -> anyhow::Result<()> {
        let exit = exit::code_of(&error);
        let stopped = match error.downcast::<BadRecord>() {
            Ok(BadRecord { line, why }) => {
                StoppedImport { cause: StopCause::Record, line, why, exit }
            }
            Err(error) => {
                let why = error.to_string().replace('\n', "\n       ");
                StoppedImport {
                    cause: StopCause::Outside,
                    line: self.progress.reached().line,
                    why,
                    exit,
                }
            }
        };
        self.leave(stopped)
    }

    fn leave(mut self, stopped: StoppedImport) -> anyhow::Result<()> {
        let left = match stopped.cause {
            // The last batch may be done without an answer.
            StopCause::Outside => {
                self.progress.save();
                if self.progress.is_resumable() {
                    ImportRemainder::Resumable
                } else {
                    ImportRemainder::Piped
                }
            }
            StopCause::Record | StopCause::File
                if self.progress.is_new() && !self.report.has_documents() =>
            {
                self.progress.remove();
                ImportRemainder::Nothing
            }
            StopCause::Record | StopCause::File => {
                self.progress.save_checked_position(self.input);
                if self.progress.is_resumable() {
                    ImportRemainder::Resumable
                } else {
                    ImportRemainder::Piped
                }
            }
        };
        self.report.finish(Some(stopped.advice(left)))
    }
}

fn is_refusal(error: &Error) -> bool {
    error.problem().is_some_and(|problem| REFUSALS_OF_CONTENT.contains(&problem.status))
}

/// Whether it may be well with fewer records. One that is too large by itself has to be found.
fn is_too_much(error: &Error) -> bool {
    error.problem().is_some_and(|problem| {
        problem.status == TOO_MUCH
            && !matches!(problem.code().as_str(), "document_too_large" | "quota_exceeded")
    })
}

/// The record that an import stopped at.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {why}")]
struct BadRecord {
    line: u64,
    why: String,
}

fn body(batch: &[ImportRecord]) -> Vec<u8> {
    let documents = batch.iter().filter_map(|record| record.content.as_ref().ok());
    let mut body = vec![b'['];
    for document in documents {
        if body.len() > 1 {
            body.push(b',');
        }
        body.extend_from_slice(&document.json);
    }
    body.push(b']');
    body
}
