//! Stages the notifications of `NOTIFY` as short-lived documents. They commit and roll back with
//! their transaction, and reach the listeners on all nodes in commit order.

use aerodb_sql::SqlHost;

use super::host::{HostError, OverlayHost, stage_system_document};
use crate::base::time::rfc3339;
use crate::catalog::sql::SQL_NOTIFICATIONS;
use crate::decide::target::TargetCollection;
use crate::document::json::Value;

impl OverlayHost<'_, '_> {
    pub(super) fn stage_notification(
        &mut self,
        channel: &str,
        payload: &str,
    ) -> Result<(), HostError> {
        let name = SQL_NOTIFICATIONS.name;
        let target = TargetCollection::find_any(self.writer.overlay, name, "run LISTEN first")?;
        let connection = self.request.and_then(|request| request.connection.as_deref());
        let process_id = connection.map_or(0, |call| call.process_id);
        let fields = Value::Object(vec![
            ("channel".to_owned(), Value::from(channel)),
            ("payload".to_owned(), Value::from(payload)),
            ("process_id".to_owned(), Value::Int(process_id.into())),
            ("sent_at".to_owned(), Value::String(rfc3339(self.writer.stamp.time_ms))),
        ]);
        // The clock orders the IDs of one transaction, and the suffix separates concurrent ones.
        let mut suffix = [0; 8];
        self.fill_random(&mut suffix);
        let id = format!("{:017}-{:016x}", self.advance_clock(0), u64::from_be_bytes(suffix));
        Ok(stage_system_document(self.writer, &target, (id, fields.to_bytes()), None)?)
    }
}
