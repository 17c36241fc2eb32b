//! The signatures of the functions for background jobs.

use super::SessionFunction::Job;
use crate::builtins::{FunctionBody, FunctionRegistry};

#[derive(Clone, Copy, Debug)]
pub(crate) enum JobFunction {
    Schedule,
    Cancel,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    for (name, signature, body) in [
        (
            "jobs.schedule",
            "target: text, payload: jsonb = {}, run_at: timestamptz = 1970-01-01, \
             delay: interval = 0, key: text = null, replace: bool = false -> text",
            Job(JobFunction::Schedule),
        ),
        ("jobs.cancel", "target: text, key: text -> bool", Job(JobFunction::Cancel)),
    ] {
        r.register(name, signature, FunctionBody::Session(body), |it| {
            (it.is_volatile, it.is_writing, it.is_strict) = (true, true, false);
            // Let a project's own function in a schema named `jobs` take precedence.
            it.is_extension = true;
        });
    }
}
