//! Handles channel joins.

use std::sync::atomic::Ordering;

use super::access_checks::expired_token;
use super::changes::ChangeSubscription;
use super::channel::{JoinedChannel, PREFIX, ResumePoint, reason};
use super::config::JoinPayload;
use super::connection::WebSocketConnection;
use super::connection::database_changes::COMPACTED;
use super::connections::ChannelEntry;
use super::frame::{ClientMessage, MessageBody};
use super::hub::{ChannelId, JoinOptions};
use super::limits::CHANNELS_MAX;
use super::position::ResumePosition;
use super::rights::ChannelRights;
use super::socket::SocketClose;
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::request::authenticate;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_engine::view::RevisionOrigin;

/// Any caller can open a socket. Access is checked per channel and collection.
const ACCESS: RouteAccess = RouteAccess::OPEN;

/// A channel whose join has not been confirmed yet.
struct OpenedChannel {
    channel: JoinedChannel,
    /// The revision from which the channel continues, if it cannot resume where the client asked.
    gap_end: Option<u64>,
    /// Whether the client expects a readiness message.
    awaits_replication: bool,
}

/// Authenticates an API key or access token.
pub(super) async fn caller(state: &ApiState, secret: Option<&str>) -> Result<Caller, Problem> {
    authenticate::caller(state, secret, ACCESS).await
}

/// Joins the channel that `received` names, and replies.
pub(super) async fn join(
    connection: &mut WebSocketConnection,
    received: ClientMessage,
) -> Result<(), SocketClose> {
    match open_channel(connection, &received).await {
        Ok(OpenedChannel { channel, gap_end, awaits_replication }) => {
            connection.open.connections.count(|metrics| metrics.joined.inc());
            let (topic, name) = (channel.topic.clone(), channel.id.topic.clone());
            confirm_join(connection, &received, channel, gap_end).await?;
            if awaits_replication {
                // There is no separate replication connection, so the channel is ready immediately.
                let message = Ok("Replication connection established");
                connection.send_system_message(&topic, &name, "system", message, None).await?;
            }
            Ok(())
        }
        Err(problem) => {
            connection.open.connections.count(|metrics| metrics.refused.inc());
            if let Some(cause) = problem.cause() {
                tracing::warn!(code = problem.code().name(), cause, "failed to join a channel");
            }
            connection.reply_with_error(&received, &reason(&problem)).await
        }
    }
}

/// Sets up the channel.
async fn open_channel(
    connection: &mut WebSocketConnection,
    received: &ClientMessage,
) -> Result<OpenedChannel, Problem> {
    let Some(name) = received.topic.strip_prefix(PREFIX).filter(|name| !name.is_empty()) else {
        let detail =
            format!("unmatched topic: expected `{PREFIX}<name>`, got {:?}", received.topic);
        return Err(Problem::new(Code::BadRequest, detail));
    };
    // A repeated join replaces the earlier membership.
    if let Some(at) = connection.channels.iter().position(|channel| channel.topic == received.topic)
    {
        connection.channels.swap_remove(at);
        connection.open.entry.leave(&received.topic);
    }
    if connection.channels.len() >= CHANNELS_MAX {
        let detail =
            format!("a connection can join at most {CHANNELS_MAX} channels: leave one first");
        return Err(Problem::new(Code::Overloaded, detail));
    }
    let MessageBody::Json(payload) = &received.payload else {
        return Err(Problem::new(Code::BadRequest, "a join message requires a JSON payload"));
    };
    let mut join = JoinPayload::read(payload.clone())?;
    let state = connection.open.connections.state().clone();
    let caller = match join.token() {
        Some(token) => caller(&state, Some(token)).await?,
        None => match &connection.refusal {
            Some(problem) => return Err(problem.clone()),
            None if connection.caller.has_expired() => return Err(expired_token()),
            None => connection.caller.clone(),
        },
    };
    let id = ChannelId { topic: name.to_owned(), private: join.is_private() };
    let rights = ChannelRights::to_join(&state, &caller, &id).await?;
    let bindings = join.bindings()?;
    let meter = state.meter_for_caller(&caller, || connection.open.entry.address)?;
    for binding in &bindings {
        meter.count_read(binding.interest.collection.as_deref())?;
    }
    let restarted_at = restart_after_restore(&state, &mut join)?;
    let changes = match bindings.is_empty() {
        true => None,
        false => {
            let since = join.resume.and_then(|resume| resume.since);
            Some(
                ChangeSubscription::begin(
                    &state,
                    &caller,
                    bindings,
                    since,
                    &connection.open.entry.woken,
                )
                .await?,
            )
        }
    };
    let gap_end = match &changes {
        Some(changes) if changes.has_gap => Some(changes.since()),
        _ => restarted_at,
    };
    let options = JoinOptions {
        own: join.receives_own_messages(),
        presence: join.shows_presence(),
        replay: join.replay(),
    };
    let member = connection.open.connections.hub().join(id.clone(), &options, &connection.queue)?;
    let key = join.presence_key().map_or_else(|| uuid::Uuid::new_v4().to_string(), str::to_owned);
    let channel = JoinedChannel {
        topic: received.topic.clone(),
        join_ref: received.join_ref.clone().or_else(|| received.reference.clone()),
        id,
        caller,
        rights,
        member,
        acknowledges: join.acknowledges(),
        presence_key: key,
        progress: join.resume.map(|_| ResumePoint::default()),
        changes,
    };
    Ok(OpenedChannel { channel, gap_end, awaits_replication: join.awaits_replication() })
}

/// Replaces a resume position from before a restore with the current revision, and returns that.
/// Even a position that the backup contains is unsafe, because progress reports trail the events.
fn restart_after_restore(state: &ApiState, join: &mut JoinPayload) -> Result<Option<u64>, Problem> {
    let Some(since) = join.resume.as_mut().and_then(|resume| resume.since.as_mut()) else {
        return Ok(None);
    };
    if state.find_revision_origin(since.revision)? == RevisionOrigin::Own {
        return Ok(None);
    }
    *since = ResumePosition::bare(state.read_local_revision()?);
    Ok(Some(since.revision))
}

async fn confirm_join(
    connection: &mut WebSocketConnection,
    received: &ClientMessage,
    mut channel: JoinedChannel,
    gap_end: Option<u64>,
) -> Result<(), SocketClose> {
    let bindings = channel.changes.as_ref().map(ChangeSubscription::bindings).unwrap_or_default();
    let response = serde_json::json!({ "postgres_changes": bindings }).to_string();
    let (topic, name) = (channel.topic.clone(), channel.id.topic.clone());
    let changes = channel.changes.as_ref().map(|it| it.unpublished.clone());
    let revision = channel.unreported_revision();
    connection
        .open
        .entry
        .join(build_channel_entry(&channel, connection.open.connections.state().now_ms()));
    connection.open.entry.has_joined.store(true, Ordering::Relaxed);
    connection.channels.push(channel);
    connection.reply(received, &response).await?;
    let extension = if changes.is_some() { "postgres_changes" } else { "broadcast" };
    if let Some(unpublished) = changes {
        let failure = unpublished.map(|table| {
            format!(
                "Unable to subscribe to changes: add table {table:?} to the publication \
                 supabase_realtime"
            )
        });
        let message = failure.as_deref().map_or(Ok("Subscribed to PostgreSQL"), Err);
        // A client that misses the next message must not resume after the gap.
        let revision = revision.filter(|_| gap_end.is_none());
        connection.send_system_message(&topic, &name, extension, message, revision).await?;
    }
    if gap_end.is_some() {
        connection.send_system_message(&topic, &name, extension, Ok(COMPACTED), gap_end).await?;
    }
    Ok(())
}

/// Builds the channel's entry in the connection registry.
pub(super) fn build_channel_entry(channel: &JoinedChannel, now_ms: u64) -> ChannelEntry {
    ChannelEntry {
        topic: channel.topic.clone(),
        private: channel.id.private,
        since_ms: now_ms,
        caller: channel.caller.clone(),
        may_change: channel.rights.may_change
            || channel.changes.as_ref().is_some_and(ChangeSubscription::may_change),
        changes: channel.changes.as_ref().map(ChangeSubscription::bindings).unwrap_or_default(),
    }
}
