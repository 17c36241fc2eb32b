//! Sends database changes to the client.

use tokio::time::sleep;

use super::WebSocketConnection;
use crate::changes::ChangeSubscription;
use crate::channel::{JoinedChannel, reason};
use crate::connections::ConnectionCommand;
use crate::limits::{PROGRESS_BYTES, RETRY};
use crate::socket::SocketClose;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;

/// The progress message for a client that can resume.
const COMPLETE: &str = "all changes up to `revision` have been sent";
/// The message for a client whose resume revision has been compacted.
pub(crate) const COMPACTED: &str = "changes since the requested revision are no longer retained: \
     reload the documents; the channel resumes from `revision`";

impl WebSocketConnection {
    /// Subscribes to database changes again, because the caller's access has changed.
    pub(super) async fn resubscribe(&mut self, at: usize) -> Result<(), SocketClose> {
        let (state, woken) = (self.open.connections.state(), &self.open.entry.woken);
        let Some(JoinedChannel { changes: Some(changes), caller, .. }) = self.channels.get_mut(at)
        else {
            return Ok(());
        };
        let was_waiting = changes.is_waiting();
        match Box::pin(changes.renew(state, caller, woken)).await {
            Ok(()) => Ok(()),
            // The client was already notified.
            Err(problem)
                if was_waiting
                    && problem.code().status() < 500
                    && problem.code() != Code::Compacted =>
            {
                Ok(())
            }
            Err(problem) => self.handle_interruption(at, &problem).await,
        }
    }

    /// Sends the next database changes of a channel.
    pub(super) async fn send_changes(&mut self, at: usize) -> Result<(), SocketClose> {
        if self.channels[at].changes.as_ref().is_some_and(ChangeSubscription::is_outdated) {
            self.resubscribe(at).await?;
        }
        let state = self.open.connections.state();
        let Some(JoinedChannel { changes: Some(changes), topic, caller, .. }) =
            self.channels.get_mut(at)
        else {
            return Ok(());
        };
        let taken = changes.take(state, caller, self.queue.backlog()).await;
        let (taken, batch) = match taken {
            Ok(None) => return Ok(()),
            Ok(Some(taken)) => taken,
            Err(problem) => return self.handle_interruption(at, &problem).await,
        };
        let (topic, count) = (topic.clone(), taken.len());
        let (mut unsaid, mut last) = (0, 0);
        for change in taken {
            if unsaid > PROGRESS_BYTES && change.revision > last {
                unsaid = 0;
                self.report_partial_progress(at, last).await?;
            }
            (unsaid, last) = (unsaid + change.data.len(), change.revision);
            // Documents are JSON, so this is valid UTF-8.
            let data = std::str::from_utf8(&change.data).unwrap_or("null");
            let payload = [r#"{"ids":"#, &change.ids, r#","data":"#, data, "}"];
            self.send(None, None, &topic, "postgres_changes", &payload).await?;
        }
        self.open.connections.count(|metrics| metrics.changes.inc_by(count as u64));
        if batch.more {
            // Yield to other work before sending more.
            self.open.entry.woken.notify_one();
        }
        if count > 0 { self.report_progress(at).await } else { Ok(()) }
    }

    /// Reports progress up to `revision` in the middle of a batch of changes, if the client can
    /// resume.
    async fn report_partial_progress(
        &mut self,
        at: usize,
        revision: u64,
    ) -> Result<(), SocketClose> {
        let channel = &mut self.channels[at];
        let Some(progress) = channel.progress.as_mut().filter(|_| !channel.member.is_persistent())
        else {
            return Ok(());
        };
        progress.told = revision;
        let (topic, name) = (channel.topic.clone(), channel.id.topic.clone());
        self.send_system_message(&topic, &name, "postgres_changes", Ok(COMPLETE), Some(revision))
            .await?;
        self.socket.flush().await
    }

    /// Handles an error in a database change subscription.
    async fn handle_interruption(
        &mut self,
        at: usize,
        problem: &Problem,
    ) -> Result<(), SocketClose> {
        let (state, woken) = (self.open.connections.state(), &self.open.entry.woken);
        let Some(JoinedChannel { changes: Some(changes), caller, topic, id, .. }) =
            self.channels.get_mut(at)
        else {
            return Ok(());
        };
        let (topic, name) = (topic.clone(), id.topic.clone());
        let is_compacted = problem.code() == Code::Compacted;
        if is_compacted && Box::pin(changes.skip(state, caller, woken)).await.is_ok() {
            let revision = changes.since();
            if let Some(progress) = &mut self.channels[at].progress {
                progress.told = revision;
            }
            return self
                .send_system_message(
                    &topic,
                    &name,
                    "postgres_changes",
                    Ok(COMPACTED),
                    Some(revision),
                )
                .await;
        }
        if let Some(cause) = problem.cause() {
            tracing::warn!(
                code = problem.code().name(),
                cause,
                "database change subscription was interrupted"
            );
        }
        if is_compacted || problem.code().status() >= 500 {
            // Retry later from the same revision.
            let (entry, order) = (self.open.entry.clone(), ConnectionCommand::Follow);
            panics::spawn(async move {
                sleep(RETRY).await;
                entry.send_command(order);
            });
            return Ok(());
        }
        self.send_system_message(&topic, &name, "postgres_changes", Err(&reason(problem)), None)
            .await
    }

    /// Reports progress if the client requested it and it has advanced.
    pub(super) async fn report_progress(&mut self, at: usize) -> Result<(), SocketClose> {
        let Some(channel) = self.channels.get_mut(at) else { return Ok(()) };
        let Some(revision) = channel.unreported_revision() else { return Ok(()) };
        let (topic, name) = (channel.topic.clone(), channel.id.topic.clone());
        self.send_system_message(&topic, &name, "postgres_changes", Ok(COMPLETE), Some(revision))
            .await
    }
}
