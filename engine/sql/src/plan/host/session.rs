//! [`SessionHost`], the host capability for settings, cancellation, notifications and sleeps, and
//! its fallback for the hosts that implement `WithoutSession`.

use std::time::Duration;

use crate::base::{SqlError, SqlResult};
use crate::value::SessionZone;

/// Connects a call to its request: settings, cancellation, notifications and sleeps.
pub trait SessionHost {
    /// Reads the monotonic clock that advances `clock_timestamp()`. If this returns `None`, the
    /// elapsed time is estimated from the work units so far.
    fn read_clock(&self) -> Option<std::time::Instant>;

    /// The value of `txid_current()`, which no two transactions share.
    fn identify_transaction(&mut self) -> SqlResult<i64>;

    /// Fails if the request was cancelled or its deadline has passed. It is called periodically.
    fn check_interrupt(&self) -> SqlResult<()>;

    /// The value of `current_setting(name)`, such as `request.headers`.
    fn read_setting(&self, name: &str) -> Option<String>;

    /// Reports a change of the session's time zone, on which policies can depend.
    fn set_zone(&mut self, zone: &SessionZone);

    /// Fails if the request cannot set the custom parameter `name`.
    fn authorize_setting(&mut self, name: &str) -> SqlResult<()>;

    /// Tells the host whether a volatile function is running. Such a function sees the writes of
    /// the statement that calls it. Returns the previous value.
    fn set_volatile(&mut self, is_volatile: bool) -> bool;

    /// Queues a notification, which listeners receive after the commit. Returns whether that has
    /// written a row.
    fn send_notification(&mut self, channel: &str, payload: &str) -> SqlResult<bool>;

    /// Blocks the thread for `duration`. Fails if the request is cancelled meanwhile.
    fn sleep(&mut self, duration: Duration) -> SqlResult<()>;

    /// Makes the statements that begin from now on see the latest commits, if the isolation level
    /// is `READ COMMITTED`. The running statements keep their snapshots.
    fn renew_snapshot(&mut self) -> SqlResult<()>;
}

impl SqlError {
    /// The refusal of `pg_sleep` where no thread may block.
    pub fn unsupported_sleep() -> Self {
        let hint = "Wait in the client, or use a PostgreSQL connection.";
        Self::unsupported("the function pg_sleep", hint)
    }
}

/// A host that serves no request. It has no settings, and discards notifications.
pub trait WithoutSession {}

impl<Host: WithoutSession> SessionHost for Host {
    fn read_clock(&self) -> Option<std::time::Instant> {
        None
    }

    fn identify_transaction(&mut self) -> SqlResult<i64> {
        refuse!("the ID of the transaction in this context", "Read it in a query or a function.")
    }

    fn check_interrupt(&self) -> SqlResult<()> {
        Ok(())
    }

    fn read_setting(&self, _: &str) -> Option<String> {
        None
    }

    fn set_zone(&mut self, _: &SessionZone) {}

    fn authorize_setting(&mut self, _: &str) -> SqlResult<()> {
        Ok(())
    }

    fn set_volatile(&mut self, _: bool) -> bool {
        false
    }

    fn send_notification(&mut self, _: &str, _: &str) -> SqlResult<bool> {
        Ok(false)
    }

    fn sleep(&mut self, _: Duration) -> SqlResult<()> {
        Err(SqlError::unsupported_sleep())
    }

    fn renew_snapshot(&mut self) -> SqlResult<()> {
        Ok(())
    }
}
