//! Collects the notifications of a read. As in PostgreSQL, `pg_notify` is allowed in a read-only
//! transaction. A read has no other effects, so its node sends them once it has succeeded.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::{SqlError, SqlResult};

/// The total size of one read's notifications.
const NOTIFICATION_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct PendingNotifications {
    /// The rows of a `VALUES` list, each followed by a comma.
    rows: String,
    /// The length of `rows` at each open savepoint.
    savepoints: Vec<usize>,
}

impl PendingNotifications {
    pub(crate) fn push(&mut self, channel: &str, payload: &str) -> SqlResult<()> {
        let row = format!("({},{}),", quote_string(channel), quote_string(payload));
        if self.rows.len() + row.len() > NOTIFICATION_BYTES_MAX {
            let message = format!(
                "the query exceeds notification_bytes_max ({NOTIFICATION_BYTES_MAX}): send the \
                 notifications with several queries"
            );
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).restricted());
        }
        self.rows.push_str(&row);
        Ok(())
    }

    pub(crate) fn open_savepoint(&mut self) {
        self.savepoints.push(self.rows.len());
    }

    pub(crate) fn close_savepoint(&mut self, is_kept: bool) {
        if let Some(length) = self.savepoints.pop()
            && !is_kept
        {
            self.rows.truncate(length);
        }
    }

    /// A statement that sends them when it runs on the leader. `None` if there are none.
    pub(crate) fn render_statement(&self) -> Option<String> {
        let rows = self.rows.strip_suffix(',')?;

        // The filter only serves to call `pg_notify` for each row, and `count` keeps the result
        // small.
        Some(format!(
            "select pg_catalog.count(*) from (values {rows}) as sent (channel, payload) \
             where pg_catalog.pg_notify(sent.channel, sent.payload) is null"
        ))
    }
}
