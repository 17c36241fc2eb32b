//! Delivers events to a channel's members on this node.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::event::{ChannelEvent, ChannelEventKind, ChannelId};
use super::queue::QueueSender;

/// A channel that has members on this node.
#[derive(Debug)]
pub(super) struct ChannelMembers {
    pub(super) id: ChannelId,
    members: Mutex<HashMap<u64, ChannelListener>>,
    /// The last presence state sent to a member, cached with its frames.
    shown: Mutex<Option<Arc<ChannelEvent>>>,
    /// Whether any member has missed events and has not been notified.
    lags: AtomicBool,
}

/// A channel's state for one member.
#[derive(Debug)]
pub(super) struct ChannelListener {
    queue: QueueSender,
    /// Whether the member receives its own messages.
    own: bool,
    /// Whether the member receives presence events.
    presence: bool,
    /// The member's position in a persistent topic.
    progress: TopicProgress,
    /// The number of dropped messages not yet reported to the member.
    missed: u64,
    /// Whether the member missed a presence diff and needs the full state.
    needs_state: bool,
}

/// A member's position in a persistent topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicProgress {
    /// The member has all messages up to this revision and receives new ones directly.
    Live(u64),
    /// The member is catching up on stored messages after this revision.
    Behind(u64),
}

impl ChannelListener {
    pub(super) fn new(
        queue: QueueSender,
        own: bool,
        presence: bool,
        progress: TopicProgress,
    ) -> Self {
        Self { queue, own, presence, progress, missed: 0, needs_state: false }
    }

    /// Reports dropped messages to the member if its queue has space. Returns false if the report
    /// is still pending.
    fn report_missed(&mut self, channel: &ChannelId) -> bool {
        if self.missed > 0 && self.queue.has_room() {
            let event = ChannelEventKind::Missed(std::mem::take(&mut self.missed));
            self.queue.offer(&Arc::new(ChannelEvent::new(channel.clone(), event)));
        }
        self.missed == 0
    }
}

impl ChannelMembers {
    pub(super) fn new(id: ChannelId) -> Self {
        Self {
            id,
            members: Mutex::default(),
            shown: Mutex::default(),
            lags: AtomicBool::new(false),
        }
    }

    pub(super) fn join(&self, member: u64, listener: ChannelListener) {
        self.members.lock().insert(member, listener);
    }

    /// Adds a member that receives presence, starting with `state`.
    pub(super) fn show_presence(&self, mut listener: ChannelListener, member: u64, state: Bytes) {
        listener.needs_state = !listener.queue.offer(&self.state(state));
        self.lags.fetch_or(listener.needs_state, Ordering::Relaxed);
        self.join(member, listener);
    }

    /// Returns the event for `state`, shared by all members that receive the same state.
    fn state(&self, state: Bytes) -> Arc<ChannelEvent> {
        let mut shown = self.shown.lock();
        if let Some(heard) = &*shown
            && matches!(&heard.event, ChannelEventKind::PresenceState(known) if known.as_ptr() == state.as_ptr())
        {
            return heard.clone();
        }
        shown
            .insert(Arc::new(ChannelEvent::new(
                self.id.clone(),
                ChannelEventKind::PresenceState(state),
            )))
            .clone()
    }

    /// Removes a member. Returns whether any members remain.
    pub(super) fn leave(&self, member: u64) -> bool {
        let mut members = self.members.lock();
        members.remove(&member);
        !members.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.members.lock().len()
    }

    /// Queues a message for all members, except a `sender` that has not opted in to its own
    /// messages. Returns the number of members that missed it.
    pub(super) fn broadcast(&self, heard: &Arc<ChannelEvent>, sender: Option<u64>) -> u64 {
        let mut missed = 0;
        for (id, listener) in &mut *self.members.lock() {
            let is_wanted = listener.own || sender != Some(*id);
            // Report a gap before delivering later messages.
            if is_wanted && !(listener.report_missed(&self.id) && listener.queue.offer(heard)) {
                listener.missed += 1;
                missed += 1;
            }
        }
        self.lags.fetch_or(missed > 0, Ordering::Relaxed);
        missed
    }

    /// Sends a presence diff to the members that receive presence.
    pub(super) fn send_presence_diff(&self, diff: impl FnOnce() -> Bytes) {
        let mut members = self.members.lock();
        let mut wanted = members
            .values_mut()
            .filter(|listener| listener.presence && !listener.needs_state)
            .peekable();
        if wanted.peek().is_none() {
            return;
        }
        let heard =
            Arc::new(ChannelEvent::new(self.id.clone(), ChannelEventKind::PresenceDiff(diff())));
        for listener in wanted {
            listener.needs_state = listener.missed > 0 || !listener.queue.offer(&heard);
            self.lags.fetch_or(listener.needs_state, Ordering::Relaxed);
        }
    }

    /// Whether any member has missed events and has not been notified.
    pub(super) fn has_lagging_members(&self) -> bool {
        self.lags.load(Ordering::Relaxed)
    }

    /// Reports dropped messages and resends the presence `state` to members whose queues have
    /// drained.
    pub(super) fn catch_up(&self, state: Bytes) {
        let mut lags = false;
        let mut members = self.members.lock();
        for listener in
            members.values_mut().filter(|listener| listener.missed > 0 || listener.needs_state)
        {
            if listener.queue.has_room() && listener.report_missed(&self.id) {
                listener.needs_state =
                    listener.needs_state && !listener.queue.offer(&self.state(state.clone()));
            }
            lags |= listener.missed > 0 || listener.needs_state;
        }
        self.lags.store(lags, Ordering::Relaxed);
    }

    /// Queues a persistent message for the members that are up to date. Returns those whose queues
    /// are full, which must catch up from storage.
    pub(super) fn deliver(
        &self,
        heard: &Arc<ChannelEvent>,
        revision: u64,
        sender: Option<u64>,
    ) -> Vec<u64> {
        let mut behind = Vec::new();
        for (id, listener) in &mut *self.members.lock() {
            let TopicProgress::Live(reached) = listener.progress else { continue };
            if reached >= revision {
                continue;
            }
            let is_wanted = listener.own || sender != Some(*id);
            if is_wanted && !listener.queue.offer(heard) {
                listener.progress = TopicProgress::Behind(revision - 1);
                behind.push(*id);
            } else {
                listener.progress = TopicProgress::Live(revision);
            }
        }
        behind
    }

    /// Switches all live members to catching up, because messages after `reached` were not
    /// delivered. Returns their IDs.
    pub(super) fn fall_behind(&self, reached: u64) -> Vec<u64> {
        let mut behind = Vec::new();
        for (id, listener) in &mut *self.members.lock() {
            if let TopicProgress::Live(own) = listener.progress {
                listener.progress = TopicProgress::Behind(own.max(reached));
                behind.push(*id);
            }
        }
        behind
    }

    /// Returns a member's catch-up position, or `None` if it is live or has left.
    pub(super) fn reader(&self, member: u64) -> Option<TopicReader> {
        let members = self.members.lock();
        let listener = members.get(&member)?;
        match listener.progress {
            TopicProgress::Behind(after) => {
                Some(TopicReader { after, own: listener.own, queue: listener.queue.clone() })
            }
            TopicProgress::Live(_) => None,
        }
    }

    /// Records that a member has caught up to `revision`.
    pub(super) fn record_progress(&self, member: u64, revision: u64) {
        if let Some(listener) = self.members.lock().get_mut(&member) {
            listener.progress = TopicProgress::Behind(revision);
        }
    }

    /// Switches a member that has caught up to `revision` to live delivery. Returns false if
    /// delivery of later messages, up to `begun`, has already started.
    pub(super) fn go_live(&self, member: u64, revision: u64, begun: &AtomicU64) -> bool {
        let mut members = self.members.lock();
        let Some(listener) = members.get_mut(&member) else { return true };
        // Check under the lock, so that any later delivery sees the member as live.
        let is_complete = revision >= begun.load(Ordering::SeqCst);
        listener.progress = if is_complete {
            TopicProgress::Live(revision)
        } else {
            TopicProgress::Behind(revision)
        };
        is_complete
    }

    /// Queues a [`ChannelEventKind::CaughtUp`] marker for `revision`. Returns false if the member
    /// is still catching up or its queue is full.
    pub(super) fn mark(&self, member: u64, revision: u64) -> bool {
        let members = self.members.lock();
        let Some(ChannelListener { progress: TopicProgress::Live(reached), queue, .. }) =
            members.get(&member)
        else {
            return false;
        };
        queue.offer(&Arc::new(ChannelEvent::new(
            self.id.clone(),
            ChannelEventKind::CaughtUp(revision.max(*reached)),
        )))
    }
}

/// A member that is catching up on a persistent topic.
pub(super) struct TopicReader {
    /// The member has all messages up to this revision.
    pub(super) after: u64,
    pub(super) own: bool,
    pub(super) queue: QueueSender,
}
