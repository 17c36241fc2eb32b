//! Tests through the crate's public interface.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod behavior;
mod differential;
mod library;
mod limits;
mod manual;
mod planning;
mod prepared;
mod shared_plans;
#[path = "../../../../cluster-tests/src/skip.rs"]
#[allow(unreachable_pub)]
mod skip;
mod sorter;
mod spilling;
mod streaming;
mod views;

use aerodb_sql::testing::MemoryDatabase;

/// The rows of a script, joined by spaces, or its SQLSTATE.
fn describe(database: &mut MemoryDatabase, script: &str) -> String {
    database.run(script).map_or_else(|error| error.code.to_string(), |rows| rows.join(" "))
}

fn set_up(script: &str) -> MemoryDatabase {
    let mut database = MemoryDatabase::default();
    database.run(script).unwrap();
    database
}

#[track_caller]
fn check(database: &mut MemoryDatabase, script: &str, expected: &str) {
    match database.run(script) {
        Ok(rows) => assert_eq!(rows.join(" "), expected, "{script}"),
        Err(error) => assert_eq!(error.code, expected, "{script}: {error}"),
    }
}
