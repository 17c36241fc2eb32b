//! Stages the notifications of `NOTIFY` as short-lived documents. They commit and roll back with
//! their transaction, and reach the listeners on all nodes in commit order.

use aerodb_sql::{SqlHost, TransactionHost};

use crate::base::time::rfc3339;
use crate::catalog::sql::SQL_NOTIFICATIONS;
use crate::decide::overlay::{HeldMessage, MessageQueue};
use crate::decide::sql::host::{HostError, OverlayHost, stage_system_document};
use crate::decide::sql::staging::check_unspilled_memory;
use crate::decide::write::target::TargetCollection;
use crate::document::json::Value;

impl OverlayHost<'_, '_> {
    /// Takes over the messages that policies have sent since the last call.
    pub(in crate::decide::sql) fn stage_policy_messages(&mut self) -> Result<(), HostError> {
        let pending = self.writer.overlay.sql.policy_messages.get_mut();
        if pending.is_empty() {
            return Ok(());
        }
        let messages = pending.take();
        self.notices.append(messages.notices);
        for notification in messages.notifications {
            self.stage_notification(&notification.channel, &notification.payload)?;
        }
        Ok(())
    }

    pub(in crate::decide::sql) fn stage_notification(
        &mut self,
        channel: &str,
        payload: &str,
    ) -> Result<(), HostError> {
        let name = SQL_NOTIFICATIONS.name;
        let target = TargetCollection::find_any(self.writer.overlay, name, "run LISTEN first")?;
        let connection = self.request.and_then(|request| request.connection.as_deref());
        // A sender without a PostgreSQL connection, such as an HTTP request, has the process ID 0.
        let process_id = connection.map_or(0, |call| call.process_id);
        let fields = Value::Object(vec![
            ("channel".to_owned(), Value::from(channel)),
            ("payload".to_owned(), Value::from(payload)),
            ("process_id".to_owned(), Value::Int(process_id.into())),
            ("sent_at".to_owned(), Value::String(rfc3339(self.writer.stamp.time_ms))),
        ]);
        // Each call of `advance_clock` returns a later time, so the IDs of one transaction sort in
        // the order of sending. The random suffix separates concurrent transactions.
        let mut suffix = [0; 8];
        self.fill_random(&mut suffix);
        let elapsed_micros = 0;
        let clock_micros = self.advance_clock(self.now_micros() + elapsed_micros);
        let id = format!("{clock_micros:017}-{:016x}", u64::from_be_bytes(suffix));
        let fields = fields.to_bytes();
        let overlay = &mut *self.writer.overlay;
        if overlay.spill.is_allowed {
            overlay.hold_message(MessageQueue::Notifications, HeldMessage { id, fields })?;
            check_unspilled_memory(overlay.measure_memory())?;
        } else {
            let existing = None;
            stage_system_document(self.writer, &target, (id, fields), existing)?;
        }
        Ok(())
    }
}
