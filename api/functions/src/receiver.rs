//! What a trigger's calls say of their receiver: whether it takes changes at all, or refuses one of
//! them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// For how long a change that is refused holds up later ones of its document. Then it goes to the
/// outbox, which tries on for days.
const HELD_UP_MAX: Duration = Duration::from_secs(600);
/// Attempts at which it was refused, while others were taken in between.
const REFUSALS_MIN: u32 = 10;
/// A receiver that has taken nothing for so long was away: all that waits is sent again at once.
const AWAY_MIN: Duration = Duration::from_secs(5);

/// The receiver of one trigger's calls.
pub(super) struct TriggerReceiver {
    /// Calls that it has taken.
    taken: AtomicU64,
    last: Mutex<LastCalls>,
    /// Notified when it is back.
    back: Notify,
}

struct LastCalls {
    taken_at: Instant,
    /// Why the last call has failed, if none was taken since.
    error: Option<String>,
}

impl TriggerReceiver {
    pub(super) fn new() -> Self {
        let last = Mutex::new(LastCalls { taken_at: Instant::now(), error: None });
        Self { taken: AtomicU64::new(0), last, back: Notify::new() }
    }

    /// It has taken a call.
    pub(super) fn took(&self) {
        self.taken.fetch_add(1, Ordering::Relaxed);
        let mut last = self.last.lock();
        let was_away = last.error.take().is_some() && last.taken_at.elapsed() >= AWAY_MIN;
        last.taken_at = Instant::now();
        if was_away {
            self.back.notify_waiters();
        }
    }

    /// A call has failed.
    pub(super) fn failed(&self, error: &str) {
        self.last.lock().error = Some(error.chars().take(300).collect());
    }

    /// Why calls fail, unless the last one was taken.
    pub(super) fn error(&self) -> Option<String> {
        self.last.lock().error.clone()
    }

    /// Waits until the receiver takes calls again, after it has taken none for a while.
    pub(super) async fn is_back(&self) {
        self.back.notified().await;
    }
}

/// The receivers of the triggers that this node follows, by the ids of the triggers' positions.
#[derive(Default)]
pub(super) struct ReceiverRegistry(Mutex<HashMap<String, Weak<TriggerReceiver>>>);

impl ReceiverRegistry {
    /// Lists a receiver for as long as its trigger is followed.
    pub(super) fn add(&self, position: &str, receiver: &Arc<TriggerReceiver>) {
        let mut known = self.0.lock();
        known.retain(|_, receiver| receiver.strong_count() > 0);
        known.insert(position.to_owned(), Arc::downgrade(receiver));
    }

    /// Whether this node runs the trigger.
    pub(super) fn contains(&self, position: &str) -> bool {
        self.0.lock().get(position).is_some_and(|receiver| receiver.strong_count() > 0)
    }

    /// Has what waits for a function or webhook sent again now.
    pub(super) fn send_again(&self, function: &str) {
        let known = self.0.lock();
        // A position is named after its function and a digest without a dot.
        let of_function = known.iter().filter(|(position, _)| {
            position.rsplit_once('.').is_some_and(|(owner, _)| owner == function)
        });
        for receiver in of_function.filter_map(|(_, receiver)| receiver.upgrade()) {
            receiver.back.notify_waiters();
        }
    }
}

/// The failed attempts to hand over one change.
pub(super) struct FailedAttempts {
    begun: Instant,
    refusals: u32,
    /// What the receiver had taken at the last attempt.
    taken: u64,
    /// The change before of the same document was refused for good: this one must not hold up the
    /// trigger for as long again.
    follows_refused: bool,
}

impl FailedAttempts {
    pub(super) fn none(receiver: &TriggerReceiver, follows_refused: bool) -> Self {
        let taken = receiver.taken.load(Ordering::Relaxed);
        Self { begun: Instant::now(), refusals: 0, taken, follows_refused }
    }

    /// Another attempt has failed. Returns whether the receiver refuses this change for good: it
    /// takes others. As long as it takes none, all of them wait.
    pub(super) fn add(&mut self, receiver: &TriggerReceiver) -> bool {
        let taken = receiver.taken.load(Ordering::Relaxed);
        if taken != self.taken {
            (self.taken, self.refusals) = (taken, self.refusals + 1);
        }
        match self.follows_refused {
            true => self.refusals > 0,
            false => self.refusals >= REFUSALS_MIN && self.begun.elapsed() >= HELD_UP_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn change_is_refused_only_by_a_receiver_that_takes_others() {
        let receiver = TriggerReceiver::new();
        let mut attempts = FailedAttempts::none(&receiver, false);
        for _ in 0..200 {
            advance(Duration::from_secs(60)).await;
            receiver.failed("no connection");
            assert!(!attempts.add(&receiver), "the receiver is away");
        }
        assert_eq!(receiver.error().as_deref(), Some("no connection"));
        for refusal in 1..=REFUSALS_MIN {
            receiver.took();
            assert_eq!(receiver.error(), None);
            assert_eq!(attempts.add(&receiver), refusal == REFUSALS_MIN);
        }
        let mut attempts = FailedAttempts::none(&receiver, false);
        for _ in 0..20 {
            receiver.took();
            assert!(!attempts.add(&receiver), "it may be taken yet");
        }
        advance(HELD_UP_MAX).await;
        assert!(attempts.add(&receiver));
        // The next one of this document.
        let mut attempts = FailedAttempts::none(&receiver, true);
        assert!(!attempts.add(&receiver));
        receiver.took();
        assert!(attempts.add(&receiver));
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_changes_are_sent_when_the_receiver_is_back() {
        let receiver = Arc::new(TriggerReceiver::new());
        let waiting = receiver.clone();
        let waiting = tokio::spawn(async move { waiting.is_back().await });
        tokio::task::yield_now().await;
        receiver.failed("busy");
        receiver.took();
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished(), "it was not away");
        receiver.failed("no connection");
        advance(AWAY_MIN).await;
        receiver.took();
        waiting.await.unwrap();

        let registry = ReceiverRegistry::default();
        registry.add("webhook.orders.d1", &receiver);
        let again = receiver.clone();
        let again = tokio::spawn(async move { again.is_back().await });
        tokio::task::yield_now().await;
        registry.send_again("webhook");
        tokio::task::yield_now().await;
        assert!(!again.is_finished(), "another function is meant");
        registry.send_again("webhook.orders");
        again.await.unwrap();
    }
}
