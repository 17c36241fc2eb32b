//! The signatures of the functions for system information.

use super::SessionFunction::Server;
use crate::builtins::FunctionRegistry;

#[derive(Clone, Copy, Debug)]
pub(crate) enum ServerFunction {
    IsValidInput,
    TransactionId,
    ProcessId,
    ControlSystem,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.declare_recent(
        "pg_input_is_valid",
        "text, text -> bool",
        Server(ServerFunction::IsValidInput),
    );
    r.declare("txid_current", "-> int8", Server(ServerFunction::TransactionId));
    r.declare("pg_current_xact_id", "unprinted -> int8", Server(ServerFunction::TransactionId));

    // A request without a PostgreSQL connection gets an ID derived from its start time.
    r.declare("pg_backend_pid", "-> int4", Server(ServerFunction::ProcessId));

    // Its `system_identifier` is the same in every cluster.
    r.declare(
        "pg_control_system",
        "-> row pg_control_version:int4 catalog_version_no:int4 system_identifier:int8 \
         pg_control_last_modified:timestamptz",
        Server(ServerFunction::ControlSystem),
    );
}
