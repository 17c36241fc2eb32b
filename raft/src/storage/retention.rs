//! What log maintenance (`upkeep/log.rs`) shares with the log's readers. They declare what they
//! need, and learn which entries are no longer kept.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use super::snapshot::transfer::TransferProgress;

/// How long an interrupted transfer may take to resume, which allows for a reboot.
const RESUME_TIME_MAX: Duration = Duration::from_secs(120);

/// The entries that the log archive still has to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ArchiveNeed {
    /// The cluster has no archive.
    #[default]
    Nothing,
    /// Another node archives the log, or this one has not looked at the archive yet.
    Unknown,
    /// This index and all later ones.
    From(u64),
}

/// A member that was sent a snapshot, from the start of the transfer until it has caught up.
#[derive(Clone, Debug)]
pub(crate) struct CatchUp {
    /// The first entry after the snapshot.
    pub(crate) next_index: u64,
    /// The size of the entries that already followed the snapshot when the transfer began. `None`
    /// until log maintenance has measured it.
    backlog_bytes: Option<u64>,
    progress: Arc<TransferProgress>,
    /// When log maintenance last saw the transfer run, on the monotonic clock.
    active_at: Option<Duration>,
    /// Whether the writes have outrun an earlier transfer to this member.
    is_retry: bool,
}

impl CatchUp {
    /// Whether the transfer runs, or may still resume.
    pub(crate) fn is_active(&self, now: Duration) -> bool {
        self.active_at.is_none_or(|at| now.saturating_sub(at) <= RESUME_TIME_MAX)
    }

    /// How far the member may be behind, given the ordinary budget. Keeping as much log as the
    /// snapshot has is cheaper than sending another. A member that was too slow before is credited
    /// only with what it has received, so that it does not hold that much log over and over.
    pub(crate) fn extend_budget(&self, budget_bytes: u64) -> u64 {
        let (sent_bytes, total_bytes) = self.progress.bytes();
        let credit_bytes = if self.is_retry { sent_bytes } else { total_bytes };
        budget_bytes.max(credit_bytes).saturating_add(self.backlog_bytes.unwrap_or(0))
    }
}

#[derive(Debug, Default)]
struct CatchUps {
    running: BTreeMap<u64, CatchUp>,
    /// The members whose latest catch-up failed.
    outrun: BTreeSet<u64>,
}

/// The needs of the log's readers, and the first entry that is kept for them.
#[derive(Debug, Default)]
pub(crate) struct LogRetention {
    first_kept: watch::Sender<u64>,
    catch_ups: Mutex<CatchUps>,
    archive: Mutex<ArchiveNeed>,
}

impl LogRetention {
    /// The first entry that is neither purged nor about to be.
    pub(crate) fn first_kept(&self) -> u64 {
        *self.first_kept.borrow()
    }

    /// Gives up the entries before `index`, which ends the streams and transfers that need them.
    pub(crate) fn release_before(&self, index: u64) {
        self.first_kept.send_if_modified(|first_kept| {
            let has_advanced = index > *first_kept;
            *first_kept = index.max(*first_kept);
            has_advanced
        });
    }

    /// Completes once the entry `index` is no longer kept.
    pub(crate) async fn wait_until_released(&self, index: u64) {
        // This cannot fail, because `self` holds the sender.
        drop(self.first_kept.subscribe().wait_for(|first_kept| *first_kept > index).await);
    }

    pub(crate) fn archive_need(&self) -> ArchiveNeed {
        *self.archive.lock()
    }

    pub(crate) fn set_archive_need(&self, need: ArchiveNeed) {
        *self.archive.lock() = need;
    }

    /// Records that `member` receives a snapshot that ends before `next_index`. The record outlives
    /// the transfer, which may be resumed and is followed by the entries written meanwhile.
    pub(crate) fn begin_catch_up(
        &self,
        member: u64,
        next_index: u64,
        progress: Arc<TransferProgress>,
    ) {
        let CatchUps { running, outrun } = &mut *self.catch_ups.lock();
        let resumed = running.get(&member).filter(|former| former.next_index == next_index);
        let backlog_bytes = resumed.and_then(|former| former.backlog_bytes);
        let is_retry = outrun.contains(&member);
        let catch_up = CatchUp { next_index, backlog_bytes, progress, active_at: None, is_retry };
        running.insert(member, catch_up);
    }

    /// Sets the backlog of new catch-ups, and notes that the transfers to `receivers` still run.
    pub(crate) fn observe_transfers(&self, now: Duration, backlog_bytes: u64, receivers: &[u64]) {
        for (member, catch_up) in &mut self.catch_ups.lock().running {
            catch_up.backlog_bytes.get_or_insert(backlog_bytes);
            if catch_up.active_at.is_none() || receivers.contains(member) {
                catch_up.active_at = Some(now);
            }
        }
    }

    pub(crate) fn find_catch_up(&self, member: u64) -> Option<CatchUp> {
        self.catch_ups.lock().running.get(&member).cloned()
    }

    /// Ends the catch-up of `member` from the snapshot before `next_index`, unless a newer transfer
    /// has replaced it.
    pub(crate) fn end_catch_up(&self, member: u64, next_index: u64, end: CatchUpEnd) {
        let CatchUps { running, outrun } = &mut *self.catch_ups.lock();
        if running.get(&member).is_some_and(|current| current.next_index == next_index) {
            running.remove(&member);
        }
        if end == CatchUpEnd::Outrun {
            outrun.insert(member);
        } else {
            outrun.remove(&member);
        }
    }
}

/// How a [`CatchUp`] has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CatchUpEnd {
    /// The member is within the ordinary budget again.
    CaughtUp,
    /// The member stopped receiving, and can no longer continue from its snapshot.
    Abandoned,
    /// The writes have exceeded the member's budget although it kept receiving.
    Outrun,
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_transfer_extends_the_budget_by_its_size_and_a_retry_by_its_progress() {
        let retention = LogRetention::default();
        let begin = |next_index, sent_bytes| {
            let progress = Arc::new(TransferProgress::new(1_000, sent_bytes));
            retention.begin_catch_up(2, next_index, progress);
        };
        let extend = |bytes| retention.find_catch_up(2).unwrap().extend_budget(bytes);
        begin(10, 0);
        retention.observe_transfers(Duration::ZERO, 7, &[2]);
        assert_eq!([extend(100), extend(5_000)], [1_007, 5_007]);

        begin(10, 300);
        retention.observe_transfers(Duration::ZERO, 50, &[2]);
        assert_eq!(extend(100), 1_007, "a resumed transfer gains nothing");

        retention.end_catch_up(2, 10, CatchUpEnd::Outrun);
        assert!(retention.find_catch_up(2).is_none());
        begin(20, 300);
        assert_eq!([extend(100), extend(400)], [300, 400]);

        retention.end_catch_up(2, 20, CatchUpEnd::CaughtUp);
        begin(30, 0);
        retention.end_catch_up(2, 20, CatchUpEnd::Abandoned);
        assert_eq!(extend(100), 1_000, "the end of an earlier catch-up leaves this one alone");
    }

    #[test]
    fn an_interrupted_transfer_is_awaited_only_for_a_while() {
        let retention = LogRetention::default();
        retention.begin_catch_up(2, 10, Arc::default());
        for (times, receivers, is_active) in
            [(0, &[2][..], true), (5, &[2], true), (6, &[], true), (7, &[3], false)]
        {
            let now = RESUME_TIME_MAX * times;
            retention.observe_transfers(now, 0, receivers);
            assert_eq!(retention.find_catch_up(2).unwrap().is_active(now), is_active, "{times}");
        }
    }

    #[test]
    fn released_entries_stay_released() {
        let retention = LogRetention::default();
        retention.release_before(5);
        retention.release_before(3);
        assert!(retention.wait_until_released(4).now_or_never().is_some());
        assert!(retention.wait_until_released(5).now_or_never().is_none());
    }
}
