//! Collects the `pg_notify` calls of policies during a read that runs no SQL statement.

use std::sync::Arc;

use aerodb_sql::SqlResult;
use parking_lot::Mutex;

use super::StateView;
use crate::query::predicates::PolicyMessages;
use crate::query::sql::PendingNotifications;

/// The notifications of one read. Clones share them.
#[derive(Clone, Default)]
pub struct ReadNotifications(Arc<Mutex<PolicyMessages>>);

impl ReadNotifications {
    /// Removes the notifications, and returns the statement that sends them, if there are any.
    ///
    /// # Errors
    /// If they are too large for one statement.
    pub fn take_statement(&self) -> SqlResult<Option<String>> {
        let messages = self.0.lock().take();
        let mut pending = PendingNotifications::default();
        for notification in messages.notifications {
            pending.push(&notification.channel, &notification.payload)?;
        }
        Ok(pending.render_statement())
    }
}

impl StateView {
    /// A copy of this view whose policies add to `notifications`.
    #[must_use]
    pub fn with_notifications(&self, notifications: &ReadNotifications) -> Self {
        let mut view = self.with_snapshot(self.snapshot.clone());
        view.policy_session.sends_notifications = true;
        view.policy_messages = Some(notifications.0.clone());
        view
    }
}
