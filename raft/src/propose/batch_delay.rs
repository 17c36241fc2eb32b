//! Decides whether to delay an entry for commands that are about to arrive.
//!
//! Clients often send their next request as soon as they get a response. An entry that is sent
//! before they do contains only the commands that arrived while the previous entry was in flight.
//! The clients then split into two groups that use alternate entries, which doubles the number of
//! entries. So an entry waits until most of those clients are back (anticipatory scheduling: Iyer
//! and Druschel, 2001). It waits no longer than the latency of an entry, rounded up to tokio's next
//! timer tick, which adds up to 2 ms if nothing arrives. If clients do not come back in time
//! because they do not wait for responses, the delay is only tried occasionally.

use std::time::Duration;

use tokio::time::Instant;

/// The fraction of the expected commands that an entry waits for. Expected are those already in the
/// entry, plus one for each response just sent. The result is rounded up, so two clients always
/// share an entry. Waiting for all of many clients would take too long.
const AWAITED_FRACTION: f64 = 0.75;
/// The maximum delay, regardless of the latency of entries.
const WAIT_MAX: Duration = Duration::from_millis(3);
/// The weight of the latest wait in the moving average.
const SMOOTHING: f64 = 1.0 / 16.0;
/// If a smaller fraction of waits succeeds, only one entry in [`PROBE_EVERY`] waits.
const SUCCESS_RATE_MIN: f64 = 0.5;
const PROBE_EVERY: u32 = 16;

pub(super) struct BatchDelay {
    /// The fraction of recent waits that reached their target.
    success_rate: f64,
    /// The number of entries completed since a wait last updated `success_rate`.
    entries_since_probe: u32,
    wait: Option<BatchWait>,
}

struct BatchWait {
    /// The number of responses just sent. Each of those clients is expected to send a command.
    answered: usize,
    /// The number of commands to wait for. The first call of `is_entry_ready` sets it, because it
    /// depends on how many commands arrived while the previous entry was in flight.
    target: Option<usize>,
    until: Instant,
}

impl BatchDelay {
    pub(super) fn new() -> Self {
        Self { success_rate: 1.0, entries_since_probe: 0, wait: None }
    }

    /// Starts a wait after responses to `commands` commands were sent, unless recent waits have
    /// mostly failed. `latency` is the average time that an entry takes.
    pub(super) fn record_responses(&mut self, commands: usize, latency: Duration) {
        self.entries_since_probe += 1;
        if self.success_rate >= SUCCESS_RATE_MIN || self.entries_since_probe >= PROBE_EVERY {
            self.wait = Some(BatchWait {
                answered: commands,
                target: None,
                until: Instant::now() + latency.min(WAIT_MAX),
            });
        }
    }

    /// Whether to send the entry under construction, which has `commands` commands.
    pub(super) fn is_entry_ready(&mut self, commands: usize) -> bool {
        let Some(wait) = &mut self.wait else { return true };
        let is_first_check = wait.target.is_none();
        let target = *wait
            .target
            .get_or_insert(((wait.answered + commands) as f64 * AWAITED_FRACTION).ceil() as usize);
        let has_timed_out = Instant::now() >= wait.until;
        if commands < target && !has_timed_out {
            return false;
        }
        self.wait = None;
        // Update the success rate, counting a timeout as a failure. Skip waits that ended at the
        // first check or expected at most one command, because they say nothing about the clients.
        if !is_first_check && target > 1 {
            self.success_rate +=
                (f64::from(u8::from(!has_timed_out)) - self.success_rate) * SMOOTHING;
            self.entries_since_probe = 0;
        }
        true
    }

    /// Ends the wait, because the entry has been sent.
    pub(super) fn entry_sent(&mut self) {
        self.wait = None;
    }

    /// The deadline of the current wait, if there is one.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.wait.as_ref().map(|wait| wait.until)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const TOOK: Duration = Duration::from_millis(2);

    #[tokio::test(start_paused = true)]
    async fn batch_delay_waits_for_most_of_the_answered_clients() {
        let mut gather = BatchDelay::new();
        assert!(gather.is_entry_ready(1), "nobody was answered");
        gather.record_responses(28, TOOK);
        // 36 arrived in the meantime, so the entry waits for 48 of 64.
        assert!(!gather.is_entry_ready(36));
        advance(Duration::from_millis(1)).await;
        assert!(!gather.is_entry_ready(47));
        assert!(gather.is_entry_ready(48));
        assert!(gather.is_entry_ready(1), "a wait is over once an entry has gone off");
    }

    #[tokio::test(start_paused = true)]
    async fn batch_delay_never_holds_up_a_lone_client() {
        let mut gather = BatchDelay::new();
        gather.record_responses(1, TOOK);
        assert!(!gather.is_entry_ready(0), "there is nothing to go");
        assert!(gather.is_entry_ready(1));
    }

    #[tokio::test(start_paused = true)]
    async fn batch_delay_is_bounded_by_the_time_of_an_entry_and_a_maximum() {
        for (latency, bound) in [(TOOK, TOOK), (Duration::from_secs(1), WAIT_MAX)] {
            let mut gather = BatchDelay::new();
            gather.record_responses(8, latency);
            assert!(!gather.is_entry_ready(1));
            assert_eq!(gather.deadline(), Some(Instant::now() + bound));
            advance(bound - Duration::from_micros(1)).await;
            assert!(!gather.is_entry_ready(1));
            advance(Duration::from_micros(1)).await;
            assert!(gather.is_entry_ready(1));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn batch_delay_is_rare_while_clients_do_not_return() {
        let mut gather = BatchDelay::new();
        // Entries are mostly not delayed when answered clients send no next request.
        let mut waits = 0;
        for _ in 0..320 {
            gather.record_responses(8, TOOK);
            if !gather.is_entry_ready(1) {
                waits += 1;
                advance(TOOK).await;
                assert!(gather.is_entry_ready(1));
            }
        }
        assert!((20..=40).contains(&waits), "{waits}");
        // If all clients come back, soon every entry waits.
        for _ in 0..320 {
            gather.record_responses(8, TOOK);
            let _ = gather.is_entry_ready(1) || gather.is_entry_ready(8);
        }
        gather.record_responses(8, TOOK);
        assert!(!gather.is_entry_ready(1));
    }

    #[tokio::test(start_paused = true)]
    async fn batch_delay_does_not_pay_for_late_clients() {
        let mut gather = BatchDelay::new();
        for _ in 0..16 {
            gather.record_responses(8, TOOK);
            if !gather.is_entry_ready(0) {
                advance(10 * TOOK).await;
                assert!(gather.is_entry_ready(8), "all at once, long after");
            }
        }
        assert!(gather.success_rate < SUCCESS_RATE_MIN, "{}", gather.success_rate);
    }

    #[tokio::test(start_paused = true)]
    async fn batch_delay_ends_when_the_entry_is_sent() {
        let mut gather = BatchDelay::new();
        gather.record_responses(8, TOOK);
        assert!(!gather.is_entry_ready(1));
        gather.entry_sent();
        assert!(gather.is_entry_ready(1) && gather.deadline().is_none());
    }
}
