//! The functions of `pg_cron`. The host stores the jobs and runs them.

use crate::base::{SqlResult, sqlstate};
use crate::plan::host::{CronChange, CronJobKey};
use crate::run::builtins::{CallContext, FunctionBody, FunctionRegistry, ScalarBody};
use crate::value::SqlValue;
use crate::value::SqlValue::*;

/// The only database and role that jobs run in.
const OWNER: &str = "postgres";

fn change_job(context: &mut CallContext<'_, '_>, change: &CronChange<'_>) -> SqlResult<i64> {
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

fn schedule_job(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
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
fn alter_job(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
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

fn unschedule_job(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let key = match &a[0] {
        Text(name) => CronJobKey::Name(name),
        Int(id) => CronJobKey::Id(*id),
        _ => return Ok(Null),
    };
    change_job(context, &CronChange::Unschedule(key)).map(|_| Bool(true))
}

pub(in crate::run::builtins) fn register(r: &mut FunctionRegistry) {
    for (name, signatures, body) in [
        (
            "cron.schedule",
            "schedule: text, command: text -> int8; \
             job_name: text, schedule: text, command: text -> int8",
            schedule_job as ScalarBody,
        ),
        (
            "cron.alter_job",
            "job_id: int8, schedule: text = null, command: text = null, database: text = null, \
             username: text = null, active: bool = null -> void",
            alter_job,
        ),
        ("cron.unschedule", "job_id: int8 -> bool; job_name: text -> bool", unschedule_job),
    ] {
        r.register(name, signatures, FunctionBody::Scalar(body), |it| {
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, false);
        });
    }
}
