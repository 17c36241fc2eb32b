//! The functions of `pg_cron`. The host stores the jobs and runs them.

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::cron::CronFunction;
use crate::plan::host::{CronChange, CronJobKey};
use crate::value::SqlValue;
use crate::value::SqlValue::*;

/// The only database and role that jobs run in.
const OWNER: &str = "postgres";

fn change_job(context: &mut SessionCall<'_, '_>, change: &CronChange<'_>) -> SqlResult<i64> {
    let session = &mut *context.session;
    // Require the owner's rights, because the job will run with them.
    if !session.has_owner_rights() {
        bail!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for schema cron");
    }
    session.meter.count_write(0)?;
    session.host.change_cron_job(change, &mut session.meter)
}

fn read_optional(value: &SqlValue) -> Option<&str> {
    (!value.is_null()).then(|| value.str())
}

fn schedule_job(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let (name, schedule, command) = match a {
        [Text(schedule), Text(command)] => (None, schedule, command),
        [Text(name), Text(schedule), Text(command)] => (Some(&**name), schedule, command),
        _ => bail!(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            "the name, schedule and command of a job must not be null"
        ),
    };
    change_job(context, &CronChange::Schedule { name, schedule, command }).map(Int)
}

/// `cron.alter_job(job_id, schedule, command, database, username, active)`. A null argument leaves
/// that property unchanged.
fn alter_job(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let Int(id) = a[0] else { bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "job_id must not be null") };
    let argument = |at: usize| a.get(at).unwrap_or(&Null);
    if [3, 4].into_iter().any(|at| read_optional(argument(at)).is_some_and(|it| it != OWNER)) {
        refuse!("another database or user for a job", "Omit database and username.");
    }
    let change = CronChange::Alter {
        id,
        schedule: read_optional(argument(1)),
        command: read_optional(argument(2)),
        is_active: (!argument(5).is_null()).then(|| argument(5).is_true()),
    };
    change_job(context, &change).map(|_| Null)
}

fn unschedule_job(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let key = match &a[0] {
        Text(name) => CronJobKey::Name(name),
        Int(id) => CronJobKey::Id(*id),
        _ => return Ok(Null),
    };
    change_job(context, &CronChange::Unschedule(key)).map(|_| Bool(true))
}

pub(super) fn call(
    function: CronFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        CronFunction::Schedule => schedule_job(c, a),
        CronFunction::Alter => alter_job(c, a),
        CronFunction::Unschedule => unschedule_job(c, a),
    }
}
