//! What the SQL predicates of policies exchange with the request that they serve. They run in
//! interpreter sessions of their own, which take its time zone and return their messages to it.

use std::collections::BTreeMap;

use aerodb_proto::RunSql;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, SessionZone, SqlCatalog, SqlError};

use super::fail_policy;
use crate::document::query_error::QueryError;
use crate::query::sql::NoticeLog;

/// The total size of the notifications that the policies of one request can send.
const NOTIFICATION_BYTES_MAX: usize = 1 << 20;
/// The size of a notification besides its channel and payload.
const NOTIFICATION_OVERHEAD_BYTES: usize = 64;

/// The state of the request's session.
#[derive(Clone, Default)]
pub(crate) struct PolicySession {
    /// The time zone in which policies run. `None` stands for the database's.
    pub(crate) zone: Option<SessionZone>,
    /// Whether the response has notices.
    pub(crate) returns_notices: bool,
    /// False outside a transaction, as for the change feed.
    pub(crate) sends_notifications: bool,
}

impl PolicySession {
    /// The session at the start of a transaction. `request` is `None` for a document write.
    pub(crate) fn begin(request: Option<&RunSql>) -> Self {
        Self {
            zone: None,
            returns_notices: request.is_some_and(|run| run.call.is_none() && !run.is_generated),
            sends_notifications: true,
        }
    }

    /// A cache key for the time zone.
    pub(crate) fn to_zone_key(&self) -> Option<String> {
        self.zone.as_ref().map(|zone| zone.to_key().unwrap_or_default())
    }

    /// The time zone in which the policies of `catalog` are evaluated.
    pub(crate) fn choose_zone<'a>(&'a self, catalog: &'a SqlCatalog) -> &'a SessionZone {
        self.zone.as_ref().unwrap_or(catalog.default_zone())
    }
}

/// The time zone that the `settings` of an HTTP request name.
pub(crate) fn read_zone(settings: &BTreeMap<String, String>) -> Option<SessionZone> {
    settings.get("timezone").and_then(|name| SessionZone::find(name).ok())
}

/// A call of `pg_notify`.
#[derive(PartialEq)]
pub(crate) struct PolicyNotification {
    pub(crate) channel: String,
    pub(crate) payload: String,
}

/// The messages of predicates that the request has yet to take.
#[derive(Default)]
pub(crate) struct PolicyMessages {
    pub(crate) notices: NoticeLog,
    pub(crate) notifications: Vec<PolicyNotification>,
    /// The size of all notifications so far, including those that were taken.
    notification_bytes: usize,
}

impl PolicyMessages {
    pub(crate) fn is_empty(&self) -> bool {
        self.notices.is_empty() && self.notifications.is_empty()
    }

    /// Adds a notification, unless it repeats the last one. Listeners receive equal ones only once.
    pub(super) fn notify(&mut self, notification: PolicyNotification) -> Result<(), QueryError> {
        if self.notifications.last() == Some(&notification) {
            return Ok(());
        }
        self.notification_bytes +=
            NOTIFICATION_OVERHEAD_BYTES + notification.channel.len() + notification.payload.len();
        if self.notification_bytes > NOTIFICATION_BYTES_MAX {
            let message = format!(
                "policies exceed notification_bytes_max ({NOTIFICATION_BYTES_MAX}): use fewer rows"
            );
            let error = SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message);
            return Err(fail_policy(&error.with_kind(ErrorKind::Limit)));
        }
        self.notifications.push(notification);
        Ok(())
    }

    pub(crate) fn append(&mut self, later: Self) -> Result<(), QueryError> {
        if later.is_empty() {
            return Ok(());
        }
        self.notices.append(later.notices);
        later.notifications.into_iter().try_for_each(|notification| self.notify(notification))
    }

    /// Removes the messages. They still count against the limit.
    pub(crate) fn take(&mut self) -> Self {
        let rest = Self { notification_bytes: self.notification_bytes, ..Self::default() };
        std::mem::replace(self, rest)
    }
}
