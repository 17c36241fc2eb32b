//! Limits a node's commands in flight to what the leader can process.
//!
//! The window shrinks when the leader rejects commands or too many are queued, and otherwise grows
//! (additive increase, multiplicative decrease, as in TCP). Excess commands are rejected by the
//! node that received them, before they cost anything, and the nodes converge to a fair share of
//! the cluster's capacity.
//!
//! The queue length is estimated from latency, as in TCP Vegas: if the latency is `n` times the
//! minimum, then `1 - 1/n` of the commands are queued. An outdated minimum, as after the leader has
//! moved far away, does little harm, because latency alone never shrinks the window below
//! [`WAITING_MAX`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::time::min_latency::MinLatency;

/// The window never shrinks below this.
const SLOTS_MIN: f64 = 16.0;
/// The number of slots added per round trip of the whole window.
const GROWTH: f64 = 16.0;
/// Factor by which the window shrinks when the leader refuses a command.
const SHRINK_FACTOR: f64 = 0.75;
/// The window shrinks if more commands than this are queued.
const WAITING_MAX: f64 = 512.0;
/// The weight of the latest command in the average latency.
const SMOOTHING: f64 = 1.0 / 64.0;
/// The minimum time between two reductions of the window. Responses within that time belong to
/// commands that were sent before the reduction.
const SHRINK_COOLDOWN: Duration = Duration::from_millis(100);

/// The window of a node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SubmitWindow {
    state: Arc<Mutex<WindowState>>,
}

struct WindowState {
    in_flight: usize,
    in_flight_max: usize,
    bytes: usize,
    bytes_max: usize,
    /// The current size of the window, in commands.
    slots: f64,
    last_shrink: Option<Instant>,
    /// The average latency of commands in seconds. Initially 0.
    latency: f64,
    min_latency: MinLatency,
}

/// A command's slot in the window, which is released on drop.
pub(super) struct WindowPermit {
    window: SubmitWindow,
    bytes: usize,
}

impl SubmitWindow {
    /// A window of at most `in_flight_max` commands of `bytes_max` bytes in all.
    pub(crate) fn new(in_flight_max: usize, bytes_max: usize) -> Self {
        let state = WindowState {
            in_flight: 0,
            in_flight_max,
            bytes: 0,
            bytes_max,
            slots: in_flight_max as f64,
            last_shrink: None,
            latency: 0.0,
            min_latency: MinLatency::default(),
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Whether the window has a slot for a command of minimal size.
    pub(super) fn has_room(&self) -> bool {
        self.state.lock().has_room(0)
    }

    /// Takes a slot for a command of `bytes`, or returns `None` if the window is full.
    pub(super) fn enter(&self, bytes: usize) -> Option<WindowPermit> {
        let mut state = self.state.lock();
        if !state.has_room(bytes) {
            return None;
        }
        state.in_flight += 1;
        state.bytes += bytes;
        drop(state);
        Some(WindowPermit { window: self.clone(), bytes })
    }

    /// Records that the leader has decided a command that was sent at `began`.
    pub(super) fn record_decision(&self, began: Instant) {
        let now = Instant::now();
        let latency = now.duration_since(began).as_secs_f64();
        let mut state = self.state.lock();
        state.latency += (latency - state.latency) * SMOOTHING;
        let min_latency = state.min_latency.record(now, latency);
        if state.estimate_queued(min_latency) > WAITING_MAX {
            state.shrink(now, WAITING_MAX);
        } else if (state.in_flight as f64) >= state.slots / 2.0 {
            // Grow only if the window is at least half full.
            state.slots = (state.slots + GROWTH / state.slots).min(state.in_flight_max as f64);
        }
    }

    /// Records that the leader has rejected a command as overloaded.
    pub(super) fn record_rejection(&self) {
        self.state.lock().shrink(Instant::now(), SLOTS_MIN);
    }
}

impl WindowState {
    /// The estimated number of commands that are queued.
    fn estimate_queued(&self, min_latency: f64) -> f64 {
        self.in_flight as f64
            * (1.0 - min_latency / self.latency.max(min_latency).max(f64::MIN_POSITIVE))
    }

    fn shrink(&mut self, now: Instant, floor: f64) {
        if self
            .last_shrink
            .is_none_or(|last_shrink| now.duration_since(last_shrink) >= SHRINK_COOLDOWN)
        {
            let used_slots = self.slots.min(self.in_flight as f64);
            self.slots = (used_slots * SHRINK_FACTOR).max(floor.min(self.slots));
            self.last_shrink = Some(now);
        }
    }

    fn has_room(&self, bytes: usize) -> bool {
        // A command that exceeds the byte limit is allowed if it is the only one.
        (self.in_flight as f64) < self.slots
            && (self.bytes == 0 || self.bytes + bytes <= self.bytes_max)
    }
}

impl Drop for WindowPermit {
    fn drop(&mut self) {
        let mut state = self.window.state.lock();
        state.in_flight -= 1;
        state.bytes -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn fill(window: &SubmitWindow) -> Vec<WindowPermit> {
        std::iter::from_fn(|| window.enter(1)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn submit_window_shrinks_with_the_leaders_refusals_and_grows_again() {
        let window = SubmitWindow::new(100, 1_000);
        let slots = fill(&window);
        assert_eq!(slots.len(), 100);
        assert!(!window.has_room());
        // Simultaneous rejections shrink the window only once.
        (0..10).for_each(|_| window.record_rejection());
        drop(slots);
        assert_eq!(fill(&window).len(), 75);
        for _ in 0..50 {
            advance(SHRINK_COOLDOWN).await;
            let slots = fill(&window);
            window.record_rejection();
            drop(slots);
        }
        assert_eq!(fill(&window).len(), SLOTS_MIN as usize);
        for _ in 0..2_000 {
            let slots = fill(&window);
            window.record_decision(Instant::now());
            drop(slots);
        }
        assert_eq!(fill(&window).len(), 100);
    }

    /// Repeatedly fills the window with commands whose latency is `latency`, and returns its final
    /// size.
    async fn settle(window: &SubmitWindow, latency: impl Fn(usize) -> Duration) -> usize {
        for _ in 0..400 {
            let slots = fill(window);
            let began = Instant::now();
            advance(latency(slots.len())).await;
            slots.iter().for_each(|_| window.record_decision(began));
        }
        fill(window).len()
    }

    #[tokio::test(start_paused = true)]
    async fn submit_window_shrinks_by_queueing_and_not_by_distance() {
        // A distant leader: all latency is transit time.
        let window = SubmitWindow::new(4_096, usize::MAX);
        assert_eq!(settle(&window, |_| Duration::from_millis(100)).await, 4_096);
        // A leader that decides ten commands per millisecond: all but the first ten are queued.
        let window = SubmitWindow::new(4_096, usize::MAX);
        window.record_decision(Instant::now() - Duration::from_millis(1));
        let settled =
            settle(&window, |in_flight| Duration::from_micros(100 * in_flight as u64)).await;
        assert!((384..=700).contains(&settled), "{settled}");
    }

    #[test]
    fn submit_window_bounds_bytes_and_admits_a_larger_command_alone() {
        let window = SubmitWindow::new(100, 1_000);
        let alone = window.enter(5_000).unwrap();
        assert!(window.enter(1).is_none());
        drop(alone);
        let _half = window.enter(600).unwrap();
        assert!(window.enter(600).is_none());
        assert!(window.enter(400).is_some());
    }
}
