//! Admin queries and actions, on this node and across the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value, json};

use super::ChannelHub;
use super::limits::ANSWER_TIME_MAX;
use super::wire::{self, ConnectionAction, HubMessage, OperatorQuery};

/// Access to this node's WebSocket connections.
pub trait ConnectionControl: Send + Sync {
    /// Lists the connections, each with its `id` and its `channels` with their subscriptions.
    fn list(&self) -> Vec<Value>;
    /// Closes a connection. Returns false if it does not exist.
    fn disconnect(&self, id: &str) -> bool;
    /// Sends a message to a connection, on the channel `topic` or on all joined channels. Returns
    /// false if the connection or channel does not exist.
    fn send(&self, id: &str, topic: Option<&str>, event: &str, payload: Value) -> bool;
}

impl ChannelHub {
    /// Makes these connections available to admin requests.
    pub(crate) fn attach(&self, clients: Arc<dyn ConnectionControl>) {
        // A second call would attach the same node's connections.
        let _ = self.0.clients.set(clients);
    }

    /// Performs an action on a connection on any node. Returns false if no responding node has it.
    pub(crate) async fn act_on_connection(&self, reach: ConnectionAction) -> bool {
        let question = HubMessage::Reach(reach.clone()).encode();
        if self.act_on_local_connection(reach) {
            return true;
        }
        let answers = self.0.messages.ask_others(wire::TOPIC, question, ANSWER_TIME_MAX).await;
        answers.into_values().flatten().any(|answer| answer == "true")
    }

    /// Performs an action on a local connection. Returns false if this node does not have it.
    pub(super) fn act_on_local_connection(
        &self,
        ConnectionAction { connection, message }: ConnectionAction,
    ) -> bool {
        let Some(clients) = self.0.clients.get() else { return false };
        match message {
            Some(message) => {
                clients.send(&connection, message.topic.as_deref(), &message.event, message.payload)
            }
            None => clients.disconnect(&connection),
        }
    }

    /// Queries all nodes. Returns their responses and the nodes that did not respond.
    pub(crate) async fn query_nodes(
        &self,
        subject: OperatorQuery,
    ) -> (BTreeMap<u64, Value>, Vec<u64>) {
        let question = HubMessage::Show(subject).encode();
        let asked = self.0.messages.ask_others(wire::TOPIC, question, ANSWER_TIME_MAX).await;
        let mut answers =
            BTreeMap::from([(self.0.state.node_id(), self.query_local_node(subject))]);
        let mut unanswered = Vec::new();
        for (node, answer) in asked {
            match answer.ok().and_then(|answer| serde_json::from_slice(&answer).ok()) {
                Some(answer) => drop(answers.insert(node, answer)),
                None => unanswered.push(node),
            }
        }
        (answers, unanswered)
    }

    /// Runs the query on this node.
    pub(super) fn query_local_node(&self, subject: OperatorQuery) -> Value {
        match subject {
            OperatorQuery::Connections => {
                self.0.clients.get().map_or_else(Vec::new, |clients| clients.list()).into()
            }
            OperatorQuery::Channels => self.show_channels(),
            OperatorQuery::Stats => self.show_stats(),
        }
    }

    fn show_channels(&self) -> Value {
        let present: BTreeMap<_, _> = self
            .0
            .presence
            .lock()
            .counts()
            .map(|(channel, count)| (channel.clone(), count))
            .collect();
        let channels = self.channels().into_iter().map(|channel| {
            let present = present.get(&channel.id).copied().unwrap_or(0);
            let (id, members) = (&channel.id, channel.len());
            json!({ "topic": id.topic, "private": id.private, "members": members, "present": present })
        });
        channels.collect()
    }

    fn show_stats(&self) -> Value {
        let channels = self.channels();
        let members: usize = channels.iter().map(|channel| channel.len()).sum();
        let (present, _) = self.0.presence.lock().totals();
        let metrics = &self.0.metrics;
        json!({
            "connections": self.0.clients.get().map_or(0, |clients| clients.list().len()),
            "channels": channels.len(),
            "members": members,
            "present": present,
            "messages_sent": metrics.sent.get(),
            "messages_received": metrics.received.get(),
            "messages_missed": metrics.missed.get(),
        })
    }
}
