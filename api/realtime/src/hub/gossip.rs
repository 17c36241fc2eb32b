//! Sends messages between hubs and handles received ones.

use aerodb_raft::Inbox;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::ChannelHub;
use super::limits::{ANSWER_TIME_MAX, BEAT, GATHER, SILENCE_MS_MAX, UPDATE_BYTES_MAX};
use super::presence::RosterUpdate;
use super::wire::{self, HubMessage};

/// Starts the tasks of `hub`.
pub(super) fn start(hub: &ChannelHub) {
    let inbox = hub.0.messages.inbox(wire::TOPIC);
    hub.spawn(handle_peer_messages(hub.clone(), inbox));
    hub.spawn(publish_presence_changes(hub.clone()));
    let (hub, stopped) = (hub.clone(), hub.0.state.shutdown().clone());
    tokio::spawn(async move {
        stopped.run_until_cancelled(send_heartbeats(hub.clone())).await;
        let _ = hub.0.messages.send_to_others(wire::TOPIC, HubMessage::Leaving.encode());
    });
}

/// Handles messages from other nodes.
async fn handle_peer_messages(hub: ChannelHub, mut inbox: Inbox) {
    while let Some(message) = inbox.next().await {
        let from = message.from;
        let Some((told, payload)) = HubMessage::decode(message.body.clone()) else {
            tracing::debug!(from, "ignored a realtime peer message in an unknown format");
            continue;
        };
        let now_ms = hub.now_ms();
        match told {
            HubMessage::Broadcast { channel, event, binary } => {
                hub.0.metrics.received.inc();
                hub.deliver(&channel, &event, wire::payload(binary, payload), None);
            }
            HubMessage::Presence(update) => {
                let misses = hub.0.presence.lock().apply_update(from, update, now_ms);
                hub.0.presence_changed.notify_one();
                repair_if(misses, &hub, from);
            }
            HubMessage::Beat(sent) => {
                let misses = hub.0.presence.lock().note_beat(from, sent, now_ms);
                repair_if(misses, &hub, from);
            }
            HubMessage::Leaving => {
                hub.0.presence.lock().forget(from);
                hub.0.presence_changed.notify_one();
            }
            HubMessage::PresenceSince(place) => {
                let update = hub.0.presence.lock().since(place, UPDATE_BYTES_MAX);
                message.answer(serde_json::to_vec(&update).unwrap_or_default());
            }
            HubMessage::KnowTopics(revision) => {
                let knowing = hub.clone();
                hub.spawn(async move {
                    if timeout(
                        ANSWER_TIME_MAX,
                        knowing.0.persistent_topics.wait_for_revision(revision),
                    )
                    .await
                    .is_ok()
                    {
                        message.answer("true");
                    }
                });
            }
            HubMessage::Show(subject) => message.answer(hub.query_local_node(subject).to_string()),
            HubMessage::Reach(reached) => {
                message.answer(hub.act_on_local_connection(reached).to_string())
            }
        }
    }
}

/// Requests missing presence changes from `node`, unless a repair is already running.
fn repair_if(misses: bool, hub: &ChannelHub, node: u64) {
    if misses && hub.0.repairing.lock().insert(node) {
        let repairing = hub.clone();
        hub.spawn(async move {
            repair(&repairing, node).await;
            repairing.0.repairing.lock().remove(&node);
        });
    }
}

async fn repair(hub: &ChannelHub, node: u64) {
    loop {
        let question = HubMessage::PresenceSince(hub.0.presence.lock().asks_from(node));
        // The next heartbeat triggers a retry.
        let Ok(answer) =
            hub.0.messages.ask(node, wire::TOPIC, question.encode(), ANSWER_TIME_MAX).await
        else {
            return;
        };
        let Ok(update) = serde_json::from_slice::<RosterUpdate>(&answer) else { return };
        let more = update.more;
        let misses = hub.0.presence.lock().apply_update(node, update, hub.now_ms());
        hub.0.presence_changed.notify_one();
        if misses || !more {
            return;
        }
    }
}

/// Sends batched presence changes to local members and other nodes.
async fn publish_presence_changes(hub: ChannelHub) {
    loop {
        hub.0.presence_changed.notified().await;
        sleep(GATHER).await;
        let mut presence = hub.0.presence.lock();
        while let Some(update) = presence.take_unsent(UPDATE_BYTES_MAX) {
            let _ =
                hub.0.messages.send_to_others(wire::TOPIC, HubMessage::Presence(update).encode());
        }
        for (id, diff) in presence.take_diffs() {
            if let Some(channel) = hub.channel(&id) {
                channel.send_presence_diff(|| diff.render());
            }
        }
    }
}

/// Sends periodic heartbeats and detects unresponsive nodes.
async fn send_heartbeats(hub: ChannelHub) {
    let mut ticks = interval(BEAT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = Instant::now();
    loop {
        ticks.tick().await;
        let since_last = last.elapsed();
        last = Instant::now();
        let sent = hub.0.presence.lock().sent();
        let _ = hub.0.messages.send_to_others(wire::TOPIC, HubMessage::Beat(sent).encode());
        // After a stall, this node has not yet processed the heartbeats that arrived meanwhile.
        if since_last < 2 * BEAT {
            forget_silent(&hub);
        }
        for channel in hub.channels().into_iter().filter(|channel| channel.has_lagging_members()) {
            let mut presence = hub.0.presence.lock();
            let state = presence.state(&channel.id);
            channel.catch_up(state);
        }
    }
}

fn forget_silent(hub: &ChannelHub) {
    let silent = hub.0.presence.lock().forget_silent(hub.now_ms().saturating_sub(SILENCE_MS_MAX));
    if !silent.is_empty() {
        tracing::info!(nodes = ?silent, "removed the presence entries of unresponsive nodes");
        hub.0.presence_changed.notify_one();
    }
}
