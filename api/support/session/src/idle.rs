//! What can happen to a session while it waits for its client: notifications and timeouts.
//!
//! Unless a client sets timeouts, its transaction is ended only when it harms others. It
//! *obstructs* them while an HTTP request, or a definition of another role, waits for its locks.

use std::time::Duration;

use aerodb_proto::IsolationLevel;
use aerodb_raft::ObstructionWatch;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlState};
use tokio::time::{Instant, sleep_until};

use crate::limits::{OBSTRUCTION_TIME_MAX, SNAPSHOT_AGE_MAX};
use crate::{ChannelNotification, DatabaseSession};

const IDLE_TIMEOUT: &str = "idle_in_transaction_session_timeout";
const TRANSACTION_TIMEOUT: &str = "transaction_timeout";

/// A timeout that closes the connection once `limit` has elapsed after `since`.
#[derive(Clone, Copy)]
struct SessionDeadline {
    since: Instant,
    limit: Duration,
    sqlstate: SqlState,
    /// The name of the timeout in the error message.
    name: &'static str,
}

impl SessionDeadline {
    fn end(&self) -> Instant {
        self.since + self.limit
    }

    fn for_snapshot(taken: Instant) -> Self {
        let sqlstate = sqlstate::TRANSACTION_TIMEOUT;
        Self { since: taken, limit: SNAPSHOT_AGE_MAX, sqlstate, name: "transaction snapshot" }
    }

    fn to_error(self) -> SqlError {
        let Self { limit, name, .. } = self;
        let message = format!("terminating connection due to {name} timeout ({limit:?})");
        SqlError::new(self.sqlstate, message)
    }
}

/// Adds to `time` while the transaction obstructs others, and returns the error at its limit.
async fn limit_obstruction(watch: &ObstructionWatch, time: &mut Duration) -> SqlError {
    while *time < OBSTRUCTION_TIME_MAX {
        *time += watch.sample().await;
    }
    let message = "terminating connection due to idle-in-transaction timeout";
    let mut error = SqlError::new(sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, message);
    error.detail = Some(format!(
        "An HTTP request, or a definition of another role, has waited {} seconds for the locks of \
         the idle transaction.",
        OBSTRUCTION_TIME_MAX.as_secs()
    ));
    error.hint = Some("Commit or roll back before the application pauses.".to_owned());
    error
}

/// The limits of a client that pauses during `COPY FROM`. They do not borrow the session, which
/// runs the statement meanwhile.
pub struct PauseLimits {
    deadline: Option<SessionDeadline>,
    /// Absent if the client has turned this limit off.
    obstruction: Option<ObstructionWatch>,
    /// For how long pauses have obstructed others during the current batch. Messages alone do not
    /// reset it, or a client could hold its locks with a trickle of bytes.
    obstruction_time: Duration,
}

impl PauseLimits {
    /// Records that the client has sent a whole batch.
    pub fn note_progress(&mut self) {
        self.obstruction_time = Duration::ZERO;
    }

    /// Completes when a pause that starts now must end the session.
    pub async fn wait_for_timeout(&mut self) -> SqlError {
        let expired = async {
            let deadline = self.deadline?;
            sleep_until(deadline.end()).await;
            Some(deadline.to_error())
        };
        let time = &mut self.obstruction_time;
        let obstructed = async { Some(limit_obstruction(self.obstruction.as_ref()?, time).await) };
        tokio::select! {
            biased;
            Some(error) = expired => error,
            Some(error) = obstructed => error,
            else => std::future::pending().await,
        }
    }
}

impl DatabaseSession {
    /// Returns the limits for a `COPY FROM` that starts now, and so takes a snapshot.
    pub fn find_pause_limits(&self) -> PauseLimits {
        let of_statement = self
            .has_built_in_limit(TRANSACTION_TIMEOUT)
            .then(|| SessionDeadline::for_snapshot(Instant::now()));
        let deadlines = self.find_transaction_deadline().into_iter().chain(of_statement);
        // The client's own timeout does not count these pauses, so it cannot replace the limit.
        let limits_obstruction = self.has_built_in_limit(IDLE_TIMEOUT)
            || self.variables.settings.read_timeout(IDLE_TIMEOUT).is_some();
        PauseLimits {
            deadline: deadlines.min_by_key(SessionDeadline::end),
            obstruction: limits_obstruction.then(|| self.leader.watch_obstruction().clone()),
            obstruction_time: Duration::ZERO,
        }
    }

    /// Starts a wait for the client's next command. The client's own timeouts count only this as
    /// idle time.
    pub fn begin_idle(&mut self) {
        self.idle_since = Some(Instant::now());
    }

    /// Ends the wait that [`Self::begin_idle`] has started.
    pub fn end_idle(&mut self) {
        self.idle_since = None;
    }

    /// Records that the client has sent or read something.
    pub fn note_activity(&mut self) {
        self.obstruction_time = Duration::ZERO;
    }

    /// When `statement_timeout` or `transaction_timeout` interrupts a statement that starts now.
    pub(crate) fn find_statement_deadline(&self) -> Option<Instant> {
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
            let is_listening = self.listener.is_listening();
            tokio::select! {
                biased;
                error = self.wait_for_timeout() => return Err(error),
                Ok(()) = changed.changed(), if is_listening => {}
            }
        }
    }

    /// Ends the session once it has waited too long for its client to send or read. It is safe to
    /// drop the future.
    pub async fn wait_for_timeout(&mut self) -> SqlError {
        let deadlines =
            self.find_idle_deadline().into_iter().chain(self.find_transaction_deadline());
        let deadline = deadlines.min_by_key(SessionDeadline::end);
        let limits_obstruction = self.has_built_in_limit(IDLE_TIMEOUT);
        let timer = &mut self.idle_timer;
        let expired = async {
            let Some(deadline) = deadline else { return std::future::pending().await };
            timer.as_mut().reset(deadline.end());
            timer.as_mut().await;
            deadline.to_error()
        };
        let obstructed =
            limit_obstruction(self.leader.watch_obstruction(), &mut self.obstruction_time);
        let error = tokio::select! {
            biased;
            error = expired => error,
            error = obstructed, if limits_obstruction => error,
        };
        self.is_closed = true;
        error
    }

    pub(crate) fn check_transaction_time(&mut self) -> SqlResult<()> {
        match self.find_transaction_deadline() {
            Some(deadline) if deadline.end() <= Instant::now() => {
                self.is_closed = true;
                Err(deadline.to_error())
            }
            _ => Ok(()),
        }
    }

    /// Whether the limit that belongs to the parameter `timeout` applies. It protects others, so
    /// only a service login can replace it by setting that parameter.
    fn has_built_in_limit(&self, timeout: &str) -> bool {
        !self.caller.is_service() || self.variables.settings.keeps_built_in_limit(timeout)
    }

    /// Returns the timeout that the client has set for its idle time, if any.
    fn find_idle_deadline(&self) -> Option<SessionDeadline> {
        let (parameter, sqlstate, name) = if self.transaction.start.is_some() {
            (IDLE_TIMEOUT, sqlstate::IDLE_IN_TRANSACTION_SESSION_TIMEOUT, "idle-in-transaction")
        } else {
            ("idle_session_timeout", sqlstate::IDLE_SESSION_TIMEOUT, "idle-session")
        };
        let limit = self.variables.settings.read_timeout(parameter)?;
        Some(SessionDeadline { since: self.idle_since?, limit, sqlstate, name })
    }

    /// Returns the earlier of the client's timeout for the transaction, and that of its snapshot.
    fn find_transaction_deadline(&self) -> Option<SessionDeadline> {
        let start = self.transaction.start.as_ref()?.instant;
        let sqlstate = sqlstate::TRANSACTION_TIMEOUT;
        let build = |since, limit, name| SessionDeadline { since, limit, sqlstate, name };
        let configured = self.variables.settings.read_timeout(TRANSACTION_TIMEOUT);
        let mut deadline = configured.map(|limit| build(start, limit, "transaction"));
        if let Some(taken) = self.find_snapshot_time(start)
            && self.has_built_in_limit(TRANSACTION_TIMEOUT)
        {
            let of_snapshot = SessionDeadline::for_snapshot(taken);
            deadline = deadline.into_iter().chain([of_snapshot]).min_by_key(SessionDeadline::end);
        }
        deadline
    }

    /// When the transaction that began at `start` has taken its snapshot at the earliest, if it has
    /// one. Under `READ COMMITTED`, each statement takes a new one.
    fn find_snapshot_time(&self, start: Instant) -> Option<Instant> {
        if self.transaction.view().is_some() {
            return Some(start);
        }
        if !self.leader.is_in_transaction() {
            return None;
        }
        let leader = self.transaction.leader.as_ref()?;
        Some(if self.isolation() == IsolationLevel::ReadCommitted {
            leader.last_request
        } else {
            start
        })
    }
}
