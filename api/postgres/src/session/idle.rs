//! What can happen to a session while it waits for its client: notifications and timeouts.

use std::time::Duration;

use aerodb_raft::{TRANSACTION_IDLE_MAX, TRANSACTION_TIME_MAX};
use aerodb_sql::{SqlError, SqlResult, SqlState, sqlstate};
use futures::future::OptionFuture;
use tokio::time::{Instant, sleep_until};

use super::{ChannelNotification, DatabaseSession};

/// A timeout that closes the connection once `limit` has elapsed after `since`.
struct SessionDeadline {
    since: Instant,
    limit: Duration,
    sqlstate: SqlState,
    /// The name of the timeout in the error message.
    name: &'static str,
}

impl DatabaseSession {
    /// Waits for a notification. An error ends the session. It is safe to drop the future.
    pub async fn wait_idle(&mut self) -> SqlResult<ChannelNotification> {
        let mut changed = self.state.changed();
        loop {
            changed.mark_unchanged();
            if let Some(notification) = self.take_notification()? {
                return Ok(notification);
            }
            let deadlines = [self.find_idle_deadline(), self.find_transaction_deadline()];
            for deadline in deadlines.iter().flatten() {
                self.enforce_deadline(deadline)?;
            }
            let wakeup = deadlines.iter().flatten().map(|it| it.since + it.limit).min();
            tokio::select! {
                Some(()) = OptionFuture::from(wakeup.map(sleep_until)) => {}
                Ok(()) = changed.changed(), if self.listener.is_listening() => {}
                else => std::future::pending::<()>().await,
            }
        }
    }

    /// Records that the client is sending or reading data, so that its transaction is not idle.
    pub async fn note_activity(&mut self) {
        self.keep_transaction_alive().await;
        self.idle_since = Instant::now();
    }

    pub(super) fn check_transaction_time(&mut self) -> SqlResult<()> {
        self.find_transaction_deadline().map_or(Ok(()), |it| self.enforce_deadline(&it))
    }

    fn enforce_deadline(&mut self, deadline: &SessionDeadline) -> SqlResult<()> {
        let SessionDeadline { since, limit, sqlstate, name } = deadline;
        if since.elapsed() < *limit {
            return Ok(());
        }
        self.is_closed = true;
        let message = format!("terminating connection due to {name} timeout ({limit:?})");
        Err(SqlError::new(*sqlstate, message))
    }

    /// Returns the timeout for an idle client, if any. The built-in limit applies only while a
    /// transaction is open on the leader.
    fn find_idle_deadline(&self) -> Option<SessionDeadline> {
        let settings = &self.variables.settings;
        if self.transaction.start.is_none() {
            return Some(SessionDeadline {
                since: self.idle_since,
                limit: settings.read_timeout("idle_session_timeout")?,
                sqlstate: sqlstate::IDLE_SESSION_TIMEOUT,
                name: "idle-session",
            });
        }
        let built_in = self.leader.is_in_transaction().then_some(TRANSACTION_IDLE_MAX);
        let configured = settings.read_timeout("idle_in_transaction_session_timeout");
        Some(SessionDeadline {
            since: self.idle_since,
            limit: built_in.into_iter().chain(configured).min()?,
            sqlstate: sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
            name: "idle-in-transaction",
        })
    }

    /// Returns the timeout for the whole transaction, if any. The built-in limit applies here only
    /// if the transaction holds a snapshot on this node; the leader enforces its own.
    fn find_transaction_deadline(&self) -> Option<SessionDeadline> {
        let since = self.transaction.start.as_ref()?.instant;
        let built_in = self.transaction.view().map(|_| TRANSACTION_TIME_MAX);
        let configured = self.variables.settings.read_timeout("transaction_timeout");
        Some(SessionDeadline {
            since,
            limit: built_in.into_iter().chain(configured).min()?,
            sqlstate: sqlstate::TRANSACTION_TIMEOUT,
            name: "transaction",
        })
    }
}
