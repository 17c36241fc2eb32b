//! Handles commands from admins and from the periodic access checks.

use super::WebSocketConnection;
use crate::channel::{JoinedChannel, reason};
use crate::connections::ConnectionCommand;
use crate::frame::quoted;
use crate::join;
use crate::rights::ChannelRights;
use crate::socket::SocketClose;
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::Problem;

impl WebSocketConnection {
    pub(super) async fn handle_command(
        &mut self,
        order: ConnectionCommand,
    ) -> Result<(), SocketClose> {
        match order {
            ConnectionCommand::Disconnect => {
                Err(SocketClose::Closed(1008, "the connection was closed by an admin"))
            }
            ConnectionCommand::Send { topic, event, payload } => {
                let is_meant = |channel: &&JoinedChannel| {
                    topic.as_ref().is_none_or(|topic| *topic == channel.id.topic)
                };
                let topics: Vec<_> = self
                    .channels
                    .iter()
                    .filter(is_meant)
                    .map(|channel| channel.topic.clone())
                    .collect();
                let payload = format!(
                    r#"{{"type":"broadcast","event":{},"payload":{payload}}}"#,
                    quoted(&event)
                );
                for topic in topics {
                    self.send(None, None, &topic, "broadcast", &[&payload]).await?;
                }
                Ok(())
            }
            ConnectionCommand::Renew { topic: None, caller: Ok(caller) } => {
                self.open.entry.set_caller(caller.clone());
                self.caller = caller;
                Ok(())
            }
            // The error is probably transient, such as a leader election.
            ConnectionCommand::Renew { topic: None, caller: Err(problem) }
                if problem.code().status() >= 500 =>
            {
                Ok(())
            }
            ConnectionCommand::Renew { topic: None, .. }
                if self.caller.has_expired() && !self.channels.is_empty() =>
            {
                Ok(())
            }
            ConnectionCommand::Renew { topic: None, .. } => {
                Err(SocketClose::Closed(1008, "the API key is invalid or has been revoked"))
            }
            ConnectionCommand::Renew { topic: Some(topic), caller } => {
                match self.channels.iter().position(|channel| channel.topic == topic) {
                    Some(at) => {
                        let is_other = caller.is_ok();
                        self.reauthorize_channel(at, caller).await?;
                        // The caller's access may have changed with the user's document.
                        if is_other { self.resubscribe(at).await } else { Ok(()) }
                    }
                    None => Ok(()),
                }
            }
            ConnectionCommand::Follow => {
                for at in (0..self.channels.len()).rev() {
                    if self.channels[at].id.private {
                        let caller = self.channels[at].caller.clone();
                        self.reauthorize_channel(at, Ok(caller)).await?;
                    }
                    self.resubscribe(at).await?;
                }
                Ok(())
            }
        }
    }

    /// Re-authorizes a channel after its caller has changed, and closes it if that fails.
    pub(super) async fn reauthorize_channel(
        &mut self,
        at: usize,
        caller: Result<Caller, Problem>,
    ) -> Result<(), SocketClose> {
        let Some(channel) = self.channels.get_mut(at) else { return Ok(()) };
        let state = self.open.connections.state();
        let allowed = match caller {
            Ok(caller) => ChannelRights::to_join(state, &caller, &channel.id)
                .await
                .map(|rights| (caller, rights)),
            Err(problem) => Err(problem),
        };
        let (caller, rights) = match allowed {
            Ok(allowed) => allowed,
            Err(problem) => return self.close_channel(at, &problem).await,
        };
        let is_same = channel.caller.id() == caller.id() && channel.caller.role() == caller.role();
        (channel.caller, channel.rights) = (caller, rights);
        self.open.entry.join(join::build_channel_entry(
            &self.channels[at],
            self.open.connections.state().now_ms(),
        ));
        match is_same {
            true => Ok(()),
            false => self.resubscribe(at).await,
        }
    }

    /// Closes a channel. The client rejoins unless it must sign in first.
    async fn close_channel(&mut self, at: usize, problem: &Problem) -> Result<(), SocketClose> {
        let channel = self.channels.swap_remove(at);
        self.open.entry.leave(&channel.topic);
        let (topic, join_ref, name) =
            (channel.topic.clone(), channel.join_ref.clone(), channel.id.topic.clone());
        let is_over = !channel.caller.has_expired() && problem.code().status() < 500;
        drop(channel);
        let reason = reason(problem);
        self.send_system_message(&topic, &name, "system", Err(&reason), None).await?;
        let payload = format!(r#"{{"reason":{}}}"#, quoted(&reason));
        let event = if is_over { "phx_close" } else { "phx_error" };
        self.send(join_ref.as_deref(), join_ref.as_deref(), &topic, event, &[&payload]).await
    }
}
