//! Decides whether a member is healthy, and estimates when one that is behind will have caught up.

use aerodb_proto::StatusResponse;

use super::reports::SILENCE_MAX;
use super::topology::{Lag, MemberReport};
use crate::node::RaftNode;

/// Under load, every follower is behind for a moment, so a shorter lag never counts.
const LAG_SECONDS_MIN: f64 = 1.0;
/// A longer lag counts however little is missing.
const LAG_SECONDS_MAX: f64 = 10.0;
/// The missing bytes from which a lag counts, however few entries they are.
const LAG_BYTES_MAX: u64 = 8 << 20;
/// The period over which the rate of catching up is measured.
const RATE_PERIOD_MS: u64 = 60_000;
/// The period over which a lag must decrease. It spans several batches of a bursty writer.
const TREND_PERIOD_MS: u64 = 300_000;

/// The state of a member that responds. `entries_max` is the lag that a new leader may have.
pub(crate) fn classify(status: &StatusResponse, lag: &Lag, entries_max: u64) -> &'static str {
    let is_far = lag.entries > entries_max || lag.bytes > LAG_BYTES_MAX;
    let seconds_max = if is_far { LAG_SECONDS_MIN } else { LAG_SECONDS_MAX };
    if status.recovering {
        "recovering"
    } else if status.paused {
        "paused"
    } else if status.is_catching_up || lag.snapshot_bytes > 0 || lag.seconds > seconds_max {
        "lagging"
    } else if status.is_drained {
        "drained"
    } else {
        "healthy"
    }
}

impl RaftNode {
    /// The sent and total bytes of the snapshot that member `id` is receiving. A starting node does
    /// not report them, so only its sender knows them.
    pub(crate) fn find_snapshot_progress(&self, id: u64) -> Option<(u64, u64)> {
        if id == self.options.node_id {
            return self.network.incoming.progress();
        }
        let sending = self.network.transfers.running();
        if let Some(&(_, sent, total)) = sending.iter().find(|(to, ..)| *to == id) {
            return Some((sent, total));
        }
        let MemberReport { status, at, .. } = self.upkeep.member_report(id)?;
        let is_recent = self.upkeep.clock.monotonic().saturating_sub(at) <= SILENCE_MAX;
        (is_recent && status.snapshot_total_bytes > 0)
            .then_some((status.snapshot_received_bytes, status.snapshot_total_bytes))
    }

    /// The bytes of that snapshot which the member still lacks.
    pub(crate) fn count_missing_snapshot_bytes(&self, id: u64) -> u64 {
        self.find_snapshot_progress(id).map_or(0, |(sent, total)| total.saturating_sub(sent))
    }

    /// The seconds until member `id`, which is `lag` behind, has its snapshot or has caught up.
    pub(crate) fn estimate_catch_up(&self, id: u64, lag: &Lag) -> Option<f64> {
        let now_ms = self.upkeep.clock.now_ms();
        let samples = self.upkeep.lag_samples.lock();
        let aged = samples.iter().rev().map(|it| (now_ms.saturating_sub(it.time_ms), it));
        let recent = aged.take_while(|(age_ms, _)| *age_ms <= RATE_PERIOD_MS);
        extrapolate(lag, recent.filter_map(|(age_ms, it)| Some((age_ms, it.nodes.get(&id)?))))
    }

    /// Whether member `id`, which is `lag` behind, makes no lasting progress.
    pub(crate) fn is_falling_behind(&self, id: u64, lag: &Lag) -> bool {
        if lag.snapshot_bytes > 0 {
            return self.estimate_catch_up(id, lag).is_none();
        }
        let start_ms = self.upkeep.clock.now_ms().saturating_sub(TREND_PERIOD_MS);
        let samples = self.upkeep.lag_samples.lock();
        let recent = samples.iter().filter(|it| it.time_ms >= start_ms);
        let lags: Vec<_> = recent.filter_map(|it| Some(it.nodes.get(&id)?.entries)).collect();
        lag.entries > 0 && !has_decreased(&lags)
    }
}

/// Whether the later half of `lags` reaches a lower value than the earlier half. A lag dips between
/// batches of writes even while it grows, so single samples say nothing.
fn has_decreased(lags: &[u64]) -> bool {
    let (earlier, later) = lags.split_at(lags.len() / 2);
    later.iter().min() < earlier.iter().min()
}

/// Extrapolates from the largest of the `earlier` lags, which have their ages in milliseconds. A
/// lag also grows while its member is down, so smaller ones say nothing about the rate. Returns
/// `None` if the lag has not decreased.
fn extrapolate<'a>(lag: &Lag, earlier: impl Iterator<Item = (u64, &'a Lag)>) -> Option<f64> {
    let measure = |it: &Lag| if lag.snapshot_bytes > 0 { it.snapshot_bytes } else { it.entries };
    let (age_ms, largest) = earlier.max_by_key(|(_, it)| measure(it))?;
    let progress = measure(largest).checked_sub(measure(lag)).filter(|progress| *progress > 0)?;
    Some(age_ms as f64 / 1e3 * measure(lag) as f64 / progress as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn behind(entries: u64, bytes: u64, seconds: f64) -> Lag {
        Lag { entries, bytes, seconds, snapshot_bytes: 0 }
    }

    #[test]
    fn a_member_that_is_behind_or_drained_is_not_healthy() {
        let plain = StatusResponse::default();
        for (lag, expected) in [
            (behind(5_000, 20 << 20, 0.2), "healthy"),
            (behind(3, 900, 2.0), "healthy"),
            (behind(5_000, 900, 2.0), "lagging"),
            (behind(3, 20 << 20, 2.0), "lagging"),
            (behind(3, 900, 11.0), "lagging"),
            (Lag { snapshot_bytes: 1, ..Lag::default() }, "lagging"),
        ] {
            assert_eq!(classify(&plain, &lag, 1_000), expected, "{lag:?}");
        }
        let started = StatusResponse { is_catching_up: true, ..plain.clone() };
        assert_eq!(classify(&started, &Lag::default(), 1_000), "lagging");
        let drained = StatusResponse { is_drained: true, ..plain };
        assert_eq!(classify(&drained, &Lag::default(), 1_000), "drained");
    }

    #[test]
    fn dips_between_batches_are_no_progress() {
        let sawtooth = |start: u64, trend: i64| -> Vec<u64> {
            let base = |at: i64| start.saturating_add_signed(trend * at);
            (0..60).map(|at| base(at) + 600 - 100 * (at % 6).unsigned_abs()).collect()
        };
        assert!(sawtooth(1_000, 5).windows(30).all(|lags| !has_decreased(lags)));
        assert!(sawtooth(1_000, -5).windows(30).all(has_decreased));
    }

    #[test]
    fn the_remaining_time_follows_the_rate_since_the_largest_lag() {
        let estimate = |now: Lag, earlier: &[(u64, Lag)]| {
            extrapolate(&now, earlier.iter().map(|(age_ms, lag)| (*age_ms, lag)))
        };
        let entries = |count: u64| behind(count, 0, 0.0);
        let earlier = [(10_000, entries(800)), (20_000, entries(1_000)), (30_000, entries(900))];
        assert_eq!(estimate(entries(600), &earlier), Some(30.0));
        assert_eq!(estimate(entries(1_200), &earlier), None);
        assert_eq!(estimate(entries(600), &[]), None);

        // The log falls further behind during a transfer, which is no reason to give no estimate.
        let copying = |snapshot_bytes: u64, count: u64| Lag { snapshot_bytes, ..entries(count) };
        assert_eq!(estimate(copying(300, 2_000), &[(10_000, copying(400, 1_000))]), Some(30.0));
    }
}
