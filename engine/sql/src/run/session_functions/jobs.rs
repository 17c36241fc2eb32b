//! Delayed jobs: `jobs.schedule` and `jobs.cancel`. The host stores the jobs and runs them.

use super::SessionCall;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::session::jobs::JobFunction;
use crate::plan::host::NewJob;
use crate::value::SqlValue::*;
use crate::value::datetime::time::add_interval;
use crate::value::{SqlValue, TimeInterval};

/// Allows only the database owner and `SECURITY DEFINER` functions. A job invokes its target
/// regardless of the target's `access` setting, and all users share the same job keys, so the
/// project's own code must decide what a user can schedule and cancel.
fn authorize(context: &SessionCall<'_, '_>) -> SqlResult<()> {
    if context.session.has_owner_rights() {
        return Ok(());
    }
    let mut error = error!(sqlstate::INSUFFICIENT_PRIVILEGE, "permission denied for schema jobs");
    error.hint = Some("Call it from a security definer function.".to_owned());
    Err(error)
}

/// `jobs.schedule(target, payload, run_at, delay, key, replace)`. Returns the job's key.
fn schedule_job(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    authorize(context)?;
    // Reject a null time. It often comes from an empty column, and must not run the job at once.
    let (Text(target), TimestampTz(run_at), Interval(delay)) = (&a[0], &a[2], &a[3]) else {
        bail!(
            sqlstate::NULL_VALUE_NOT_ALLOWED,
            "the target, run_at and delay of a job must not be null"
        )
    };
    if a.iter().any(SqlValue::is_infinite) {
        refuse!("a job with an infinite run_at or delay", "Use a finite time.");
    }
    a[2].check_storable()?;
    let session = &mut *context.session;
    // `run_at` defaults to the epoch (0), which stands for an omitted argument.
    let due_micros = if *delay == TimeInterval::default() {
        *run_at
    } else if *run_at == 0 {
        let due = add_interval(session.host.now_micros(), *delay)?;
        TimestampTz(due).check_storable()?;
        due
    } else {
        bail!(sqlstate::INVALID_PARAMETER_VALUE, "a job can have run_at or delay, but not both")
    };
    session.meter.count_message(SqlValue::count_bytes(a))?;
    let key = if a[4].is_null() {
        let mut bytes = [0; 16];
        session.host.fill_random(&mut bytes);
        SqlValue::text(format!("{:032x}", u128::from_be_bytes(bytes)))
    } else {
        a[4].clone()
    };
    let job = NewJob {
        target,
        key: key.str(),
        payload: a[1].to_json()?.to_string(),
        due_ms: due_micros.max(0).cast_unsigned().div_ceil(1_000),
        replaces: a[5].is_true(),
    };
    session.host.schedule_job(job, &mut session.meter)?;
    Ok(key)
}

fn cancel_job(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    authorize(context)?;
    let (Text(target), Text(key)) = (&a[0], &a[1]) else { return Ok(Bool(false)) };
    let session = &mut *context.session;
    session.meter.count_write(0)?;
    session.host.cancel_job(target, key, &mut session.meter).map(Bool)
}

pub(super) fn call(
    function: JobFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        JobFunction::Schedule => schedule_job(c, a),
        JobFunction::Cancel => cancel_job(c, a),
    }
}
