//! Runs SQL on the session that connections use too: it plans the definitions of all sessions, and
//! feeds one the statements of a script or a migration file.

pub(crate) mod named_objects;
pub(crate) mod planning;
pub(crate) mod results;
pub(crate) mod runner;
mod samples;
pub(crate) mod staged;
pub(crate) mod steps;
