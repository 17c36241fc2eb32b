//! Declares the catalog functions that act on client connections, such as `pg_cancel_backend`.
//!
//! Connections are not replicated state, so the node that runs a read-only query supplies the real
//! implementations. The placeholders here provide the signatures, and fail if they are called.

use aerodb_sql::SqlError;

use super::{FunctionBody, FunctionTable};
use crate::syntax::cursor::refuse;

/// The system views whose rows describe connections, and are also supplied by the node.
pub(crate) const CONNECTION_RELATIONS: [&str; 4] =
    ["pg_cursors", "pg_locks", "pg_prepared_statements", "pg_stat_activity"];

pub(crate) fn refuse_connection_state() -> SqlError {
    refuse(
        "access to the state of connections from this statement",
        "Use a separate query that only reads it, on a connection or in the SQL editor.",
    )
}

pub(super) fn register(table: &mut FunctionTable) {
    let placeholder: FunctionBody = |_| Err(refuse_connection_state());
    let refuse_export: FunctionBody = |_| {
        let hint = "Call it on a connection, in a REPEATABLE READ, READ ONLY transaction.";
        Err(refuse("exporting the snapshot of this transaction", hint))
    };
    table.add("pg_export_snapshot", "unprinted -> text", refuse_export).reads_definitions = false;
    for (name, signature) in [
        ("pg_blocking_pids", "int4 -> int4[]"),
        ("pg_cancel_backend", "int4 -> bool"),
        ("pg_terminate_backend", "int4 -> bool"),
    ] {
        table.add(name, signature, placeholder).reads_definitions = false;
    }
}
