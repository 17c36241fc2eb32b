//! Fuzz targets for parsers of external input. Each target takes a byte slice and panics if an
//! invariant is violated. `deploy/checks/fuzz` runs the targets with libFuzzer. On every test run,
//! `tests/corpus.rs` replays the examples and earlier findings in `corpus/TARGET/`.
//!
//! Targets check properties (such as round trips) or compare results with a simple reference
//! implementation, so they find incorrect results as well as panics.

// A broken promise is told by a panic: that is what a fuzzer looks for.
#![allow(clippy::unwrap_used)]

mod command;
mod dumps;
mod filter;
mod import;
mod keys;
mod naive;
mod path;
mod postgrest;
mod realtime;
mod sql_definitions;
mod update;
mod value;
mod webauthn;

/// A target: what is given bytes.
pub type FuzzTarget = fn(&[u8]);

/// All targets, by name.
pub const TARGETS: [(&str, FuzzTarget); 16] = [
    ("bson", dumps::run_bson),
    ("command", command::run),
    ("filter", filter::run),
    ("import", import::run),
    ("keys", keys::run),
    ("path", path::run),
    ("pg_archive", dumps::run_postgres),
    ("pg_dump", dumps::run_postgres),
    ("postgres_wire", aerodb_api_postgres::fuzzing::fuzz_protocol),
    ("postgrest", postgrest::run),
    ("realtime", realtime::run),
    ("sql_ddl", sql_definitions::run),
    ("sql_interpreter", aerodb_sql::fuzzing::fuzz_interpreter),
    ("sql_parser", aerodb_sql::fuzzing::fuzz_parser),
    ("update", update::run),
    ("webauthn", webauthn::run),
];

/// The target called `name`.
pub fn target(name: &str) -> Option<FuzzTarget> {
    TARGETS.into_iter().find(|(known, _)| *known == name).map(|(_, target)| target)
}

/// Two texts, of which the first ends with the first line.
fn two_texts(data: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = data.iter().position(|byte| *byte == b'\n')?;
    Some((&data[..at], &data[at + 1..]))
}
