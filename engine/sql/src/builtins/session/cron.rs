//! The signatures of the functions for `pg_cron`.

use super::SessionFunction::Cron;
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum CronFunction {
    Schedule,
    Alter,
    Unschedule,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    for (name, signatures, body) in [
        (
            "cron.schedule",
            "schedule: text, command: text -> int8; \
             job_name: text, schedule: text, command: text -> int8",
            Cron(CronFunction::Schedule),
        ),
        (
            "cron.alter_job",
            "job_id: int8, schedule: text = null, command: text = null, database: text = null, \
             username: text = null, active: bool = null -> void",
            Cron(CronFunction::Alter),
        ),
        (
            "cron.unschedule",
            "job_id: int8 -> bool; job_name: text -> bool",
            Cron(CronFunction::Unschedule),
        ),
    ] {
        r.register(name, signatures, FunctionBody::Session(body), |it| {
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, false);
        });
    }
}
