//! Declares the functions about connections. They and their relations are not replicated state, so
//! the node that runs a read adds them to this catalog.

use aerodb_sql::SqlError;

use super::{FunctionBody, FunctionTable};
use crate::syntax::cursor::refuse;

pub(crate) const CONNECTION_RELATIONS: [&str; 4] =
    ["pg_cursors", "pg_locks", "pg_prepared_statements", "pg_stat_activity"];

pub(crate) fn refuse_connection_state() -> SqlError {
    refuse(
        "access to the state of connections from this statement",
        "Use a separate query that only reads it, on a connection or in the SQL editor.",
    )
}

pub(super) fn register(table: &mut FunctionTable) {
    let body: FunctionBody = |_| Err(refuse_connection_state());
    table.add("pg_blocking_pids", "int4 -> int4[]", body).reads_definitions = false;
    table.add("pg_cancel_backend", "int4 -> bool", body).reads_definitions = false;
    table.add("pg_terminate_backend", "int4 -> bool", body).reads_definitions = false;
}
