//! Reports a command's SQL to the query statistics, including how close it came to each limit.
//!
//! A command that exceeds the limits of the decide task is retried on a worker thread with higher
//! limits. Only those can make it fail, so the statistics compare its work with them.

use aerodb_proto::Command;
use aerodb_proto::command::Op;
use aerodb_sql::SqlLimits;

use crate::base::work::WorkMeter;
use crate::catalog::credential::Principal;
use crate::catalog::is_system;
use crate::decide::base::detachable::{can_detach, may_write_large};
use crate::decide::decider::Decider;
use crate::query::sql::SqlOrigin;

impl Decider {
    /// Reports the command that was just evaluated, if it has run SQL.
    #[inline]
    pub(in crate::decide) fn report_sql(
        &mut self,
        command: &Command,
        principal: Option<&Principal>,
        meter: &WorkMeter<'_>,
    ) {
        let Some(mut trace) = self.overlay.sql.trace.take() else { return };
        let overlay = &self.overlay;
        let Some(observer) = overlay.index_usage().sql_observer() else { return };
        let origin = match (&command.op, overlay.sql.native.first_write) {
            // The read that has asked for the sequence is reported by its own node.
            (Some(Op::RunSql(run)), _) if !run.inspected_sequence.is_empty() => return,
            (Some(Op::RunSql(run)), _) if command.cron_run.is_some() => SqlOrigin::Job(run),
            (Some(Op::RunSql(run)), _) => SqlOrigin::Request(run),
            (_, Some((id, operation))) if can_detach(command) => {
                let Some(table) = overlay.catalog().sql().table(id) else { return };
                SqlOrigin::Write(&table.table, operation)
            }
            // Migrations, restores and expiry are not queries of the application.
            _ => return,
        };
        let may_be_large = may_write_large(principal);
        let limits = if may_be_large { SqlLimits::LARGE } else { SqlLimits::DETACHED };
        let written = overlay.staged_count() as u64;
        // Audit entries and other system documents are not rows of the query.
        let target = overlay.sql.native.first_write.map(|(id, _)| id);
        let is_row = |id: u32| {
            target == Some(id) || overlay.catalog().by_id(id).is_some_and(|it| !is_system(&it.name))
        };
        trace.returned = overlay.staged_documents().filter(|(id, ..)| is_row(*id)).count() as u64;
        trace.compare_session_limits(&limits);
        let (units, steps_max) = overlay.sql.budget.measure_units(&limits);
        trace.compare_limit("steps_max", units, steps_max);
        if may_be_large {
            let documents_max = self.limits.large_documents_max as u64;
            trace.compare_limit("large_documents_max", written, documents_max);
        }
        if overlay.detached.is_some() {
            let spent = meter.spent();
            trace.compare_limit("command_steps_max", spent, spent + meter.remaining());
        }
        observer.record_sql(overlay.catalog(), origin, &trace);
    }
}
