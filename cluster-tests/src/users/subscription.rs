//! A user's realtime subscription to updated rows.
//!
//! Messages use the Phoenix format `[join_ref, ref, topic, event, payload]`. Heartbeats and their
//! replies have the topic `phoenix`.

use futures::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::UserFailureKind::{Incorrect, NodeAway, Unavailable};
use super::{UserFailure, UserFailureKind};

const TOPIC: &str = "realtime:app";

/// A WebSocket with one channel.
pub(super) struct RowSubscription {
    /// The URL of its node.
    pub(super) url: String,
    socket: WebSocketStream<TcpStream>,
}

pub(super) enum SubscriptionEvent {
    /// The node has responded to [`RowSubscription::renew`].
    Renewed,
    /// A row has changed.
    Updated { table: String, row: Value },
}

impl RowSubscription {
    /// Subscribes to the updates of `tables` after the revision `since`, or from now on.
    pub(super) async fn open(
        url: &str,
        token: &str,
        tables: &[&str],
        since: Option<u64>,
    ) -> Result<Self, UserFailure> {
        let host = url.trim_start_matches("http://");
        let stream = TcpStream::connect(host).await.map_err(|error| NodeAway.because(error))?;
        stream.set_nodelay(true).map_err(|error| NodeAway.because(error))?;
        let endpoint = format!("ws://{host}/realtime/v1/websocket?vsn=2.0.0&apikey={token}");
        let (socket, _) = client_async(endpoint, stream).await.map_err(classify_error)?;
        let changes: Vec<Value> = tables
            .iter()
            .map(|table| json!({ "event": "UPDATE", "schema": "public", "table": table }))
            .collect();
        let resume = since.map_or_else(|| json!({}), |since| json!({ "since": since }));
        let join = json!({
            "access_token": token, "resume": resume, "config": { "postgres_changes": changes },
        });
        let mut subscription = Self { url: url.to_owned(), socket };
        subscription.send(json!(["1", "1", TOPIC, "phx_join", join])).await?;
        // The first system message confirms that changes are being delivered.
        while subscription.receive().await?.event != "system" {}
        Ok(subscription)
    }

    /// Sends the current access token and a heartbeat.
    pub(super) async fn renew(&mut self, token: &str) -> Result<(), UserFailure> {
        self.send(json!(["1", null, TOPIC, "access_token", { "access_token": token }])).await?;
        self.send(json!([null, "2", "phoenix", "heartbeat", {}])).await
    }

    pub(super) async fn next_event(&mut self) -> Result<SubscriptionEvent, UserFailure> {
        loop {
            let ChannelMessage { topic, event, mut payload } = self.receive().await?;
            if topic == "phoenix" {
                return Ok(SubscriptionEvent::Renewed);
            }
            if event == "postgres_changes" {
                let change = &mut payload["data"];
                let table = change["table"].as_str().unwrap_or_default().to_owned();
                return Ok(SubscriptionEvent::Updated { table, row: change["record"].take() });
            }
        }
    }

    async fn send(&mut self, message: Value) -> Result<(), UserFailure> {
        self.socket.send(Message::text(message.to_string())).await.map_err(classify_error)
    }

    async fn receive(&mut self) -> Result<ChannelMessage, UserFailure> {
        loop {
            match self.socket.next().await.transpose().map_err(classify_error)? {
                Some(Message::Text(text)) => return ChannelMessage::parse(text.as_str()),
                Some(Message::Close(Some(frame))) if frame.code != CloseCode::Restart => {
                    return Err(Unavailable.because(format!("the WebSocket was closed: {frame}")));
                }
                end @ (Some(Message::Close(_)) | None) => {
                    return Err(NodeAway.because(format!("the WebSocket was closed: {end:?}")));
                }
                Some(_) => {}
            }
        }
    }
}

struct ChannelMessage {
    topic: String,
    event: String,
    payload: Value,
}

impl ChannelMessage {
    /// Fails if the message reports an error or ends the channel.
    fn parse(text: &str) -> Result<Self, UserFailure> {
        let (_, _, topic, event, payload): (Value, Value, String, String, Value) =
            serde_json::from_str(text).map_err(|_| Incorrect.because(text))?;
        if payload["status"] == "error" || matches!(event.as_str(), "phx_error" | "phx_close") {
            return Err(Unavailable.because(text));
        }
        Ok(Self { topic, event, payload })
    }
}

fn classify_error(error: Error) -> UserFailure {
    let Error::Http(response) = error else { return NodeAway.because(error) };
    let body = response.body().as_deref().unwrap_or_default();
    let problem: Value = serde_json::from_slice(body).unwrap_or_default();
    let status = response.status();
    UserFailureKind::from_response(status, problem["code"].as_str())
        .because(format!("{status} {problem}"))
}
