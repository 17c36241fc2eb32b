//! Limits the backlog of the SQL outbox, the queue of jobs such as HTTP requests from SQL.
//!
//! One large transaction, such as a backfill, can commit more jobs than the limit. That must not
//! make other writes fail, so its jobs raise the limit until they are delivered.
//!
//! Once a transaction's jobs are too large for the log entry of its commit, each further job gets a
//! *bulk ID*, which encodes the number and size of the transaction's jobs so far. Jobs run in ID
//! order, so the ID with the final totals stays in the outbox until the other jobs are gone.

use crate::catalog::sql::OUTBOX_COLLECTION;
use crate::decide::overlay::{MessageTotals, Overlay};
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::{self, DOC, META, keys};

/// The maximum size of one job.
pub(super) const REQUEST_BYTES_MAX: usize = 256 << 10;
/// The permanently failed jobs that the API's worker retains. They do not count as backlog.
const FAILED_JOBS_MAX: u64 = 1_000;
/// The maximum number and total size of queued jobs, including an allowance for failed ones.
const BACKLOG_JOBS_MAX: u64 = 100_000 + FAILED_JOBS_MAX;
const BACKLOG_BYTES_MAX: u64 = (1 << 30) + FAILED_JOBS_MAX * REQUEST_BYTES_MAX as u64;
/// The prefix of bulk IDs. It sorts after ordinary job IDs, which start with a digit.
const BULK_PREFIX: &str = "bulk-";
/// The maximum number of transactions that raise the limit. Each costs a seek.
const BULK_TRANSACTIONS_MAX: usize = 16;

/// Returns the prefix that the bulk IDs of one transaction share, and the totals in `id`.
fn parse_bulk_id(id: &[u8]) -> Option<(&str, MessageTotals)> {
    let (rest, bytes) = str::from_utf8(id).ok()?.rsplit_once('-')?;
    let (transaction, count) = rest.rsplit_once('-')?;
    Some((transaction, MessageTotals { count: count.parse().ok()?, bytes: bytes.parse().ok()? }))
}

/// Adds up the totals in the last bulk ID of each transaction, starting at the newest one.
fn sum_bulk_jobs(stored: &dyn KvSnapshot, outbox: u32) -> Result<MessageTotals, Error> {
    let from = keys::doc(outbox, BULK_PREFIX.as_bytes());
    let mut end = keys::collection_end(outbox);
    let mut sum = MessageTotals::default();
    let is_reversed = true;
    for _ in 0..BULK_TRANSACTIONS_MAX {
        let mut jobs = stored.scan(DOC, &from, &end, is_reversed);
        let Some((key, _)) = jobs.next()? else { break };
        let Some((transaction, totals)) = parse_bulk_id(keys::doc_id(key)) else { break };
        sum.count += totals.count;
        sum.bytes += totals.bytes;
        end = keys::doc(outbox, transaction.as_bytes());
    }
    Ok(sum)
}

impl Overlay {
    /// Returns the bulk ID for the transaction's next job. `earlier` has the totals of its previous
    /// jobs.
    pub(super) fn format_bulk_id(&self, earlier: MessageTotals) -> String {
        let MessageTotals { count, bytes } = earlier;
        let revision = self.spill.first_revision;
        format!("{BULK_PREFIX}{revision:016}{}{count:012}-{bytes}", self.describe_origin())
    }

    /// Returns the number of jobs and bytes by which large transactions currently raise the limit.
    pub(in crate::decide) fn measure_bulk_jobs(&self, outbox: u32) -> Result<MessageTotals, Error> {
        let sum = || sum_bulk_jobs(&*self.snapshot(), outbox);
        match &self.detached {
            // Keep this scan out of the read set. Otherwise, delivering a job would conflict with
            // the transaction that is queuing jobs.
            Some(run) => run.snapshot.read_unrecorded(sum),
            None => sum(),
        }
    }

    pub(super) fn is_outbox_full(&self) -> Result<bool, Error> {
        let Some(outbox) = self.catalog().get(OUTBOX_COLLECTION) else { return Ok(false) };
        let stored = self.snapshot();
        let counts = state::collection_counts(&|key| stored.get(META, key), outbox.id)?;
        let exceeds = |exempt: MessageTotals| {
            counts.documents >= BACKLOG_JOBS_MAX + exempt.count as u64
                || counts.bytes >= BACKLOG_BYTES_MAX + exempt.bytes as u64
        };
        Ok(exceeds(MessageTotals::default()) && exceeds(self.measure_bulk_jobs(outbox.id)?))
    }
}
