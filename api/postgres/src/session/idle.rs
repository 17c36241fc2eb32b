//! What can happen to a session while it waits for its client: notifications and timeouts.

use std::time::Duration;

use aerodb_raft::{TRANSACTION_IDLE_MAX, TRANSACTION_TIME_MAX};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlState};
use tokio::time::Instant;

use super::{ChannelNotification, DatabaseSession};

const IDLE_TIMEOUT: &str = "idle_in_transaction_session_timeout";
const TRANSACTION_TIMEOUT: &str = "transaction_timeout";

/// A timeout that closes the connection once `limit` has elapsed after `since`.
struct SessionDeadline {
    since: Instant,
    limit: Duration,
    sqlstate: SqlState,
    /// The name of the timeout in the error message.
    name: &'static str,
}

impl DatabaseSession {
    /// Starts a wait for the client's next command. A wait for the data of `COPY` is not idle time.
    pub(crate) fn begin_idle(&mut self) {
        self.idle_since = Some(Instant::now());
    }

    /// Ends the wait that [`Self::begin_idle`] has started.
    pub(crate) fn end_idle(&mut self) {
        if let Some(since) = self.idle_since.take()
            && let Some(start) = &mut self.transaction.start
        {
            start.idle_time += since.elapsed();
        }
    }

    /// When `statement_timeout` or `transaction_timeout` interrupts a statement that starts now.
    pub(super) fn find_statement_deadline(&self) -> Option<Instant> {
        let settings = &self.variables.settings;
        let of_statement = settings.read_timeout("statement_timeout").map(|it| Instant::now() + it);
        let of_transaction = settings.read_timeout(TRANSACTION_TIMEOUT).map(|limit| {
            self.transaction.start.as_ref().map_or_else(Instant::now, |it| it.instant) + limit
        });
        of_statement.into_iter().chain(of_transaction).min()
    }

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
            if let Some(wakeup) = wakeup {
                self.idle_timer.as_mut().reset(wakeup);
            }
            tokio::select! {
                () = self.idle_timer.as_mut(), if wakeup.is_some() => {}
                Ok(()) = changed.changed(), if self.listener.is_listening() => {}
                else => std::future::pending::<()>().await,
            }
        }
    }

    /// Tells the leader that the transaction is not idle while its client sends or reads data.
    pub async fn note_activity(&mut self) {
        self.keep_transaction_alive().await;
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
    /// transaction is open on the leader, which needs full rights.
    fn find_idle_deadline(&self) -> Option<SessionDeadline> {
        let settings = &self.variables.settings;
        if self.transaction.start.is_none() {
            return Some(SessionDeadline {
                since: self.idle_since?,
                limit: settings.read_timeout("idle_session_timeout")?,
                sqlstate: sqlstate::IDLE_SESSION_TIMEOUT,
                name: "idle-session",
            });
        }
        let limit =
            if self.leader.is_in_transaction() && settings.keeps_built_in_limit(IDLE_TIMEOUT) {
                TRANSACTION_IDLE_MAX
            } else {
                settings.read_timeout(IDLE_TIMEOUT)?
            };
        Some(SessionDeadline {
            since: self.idle_since?,
            limit,
            sqlstate: sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT,
            name: "idle-in-transaction",
        })
    }

    /// Returns the timeout for the whole transaction, if any. The built-in limit applies only if
    /// the transaction holds a snapshot on this node, or is open on the leader.
    fn find_transaction_deadline(&self) -> Option<SessionDeadline> {
        let start = self.transaction.start.as_ref()?;
        let settings = &self.variables.settings;
        let holds_resources = self.leader.is_in_transaction() || self.transaction.view().is_some();
        let built_in = holds_resources.then_some(TRANSACTION_TIME_MAX);
        let configured = settings.read_timeout(TRANSACTION_TIMEOUT);
        let (since, limit) = if !self.caller.can_run_transactions() {
            (start.instant, built_in.into_iter().chain(configured).min()?)
        } else if settings.keeps_built_in_limit(TRANSACTION_TIMEOUT) {
            // Only idle time counts, so that a long load can finish and then commit.
            (self.idle_since? - start.idle_time, built_in?)
        } else {
            (start.instant, configured?)
        };
        Some(SessionDeadline {
            since,
            limit,
            sqlstate: sqlstate::TRANSACTION_TIMEOUT,
            name: "transaction",
        })
    }
}
