//! The signatures of the functions for advisory, row and table locks.

use super::SessionFunction::Lock;
use crate::base::QualifiedName;
use crate::builtins::{FunctionBody, FunctionRegistry};

/// The function into whose calls the parser rewrites `LOCK TABLE`.
pub(crate) const LOCK_TABLE: &str = "aerodb_guards.lock_table";

/// Locks one row, for `SELECT ... FOR UPDATE` and similar clauses. User SQL cannot call this
/// function or [`PROBE_ROW`] by name, so it can lock only the rows that its policies let it update.
pub(crate) const LOCK_ROW: &str = "pg_catalog.lock_row";

/// Tests whether a row could be locked, for `SKIP LOCKED`.
pub(crate) const PROBE_ROW: &str = "pg_catalog.probe_row";

/// Whether the function `name` takes or releases an advisory lock.
pub(crate) fn is_advisory(name: &QualifiedName) -> bool {
    ["pg_advisory_", "pg_try_advisory_"].iter().any(|prefix| name.name.starts_with(prefix))
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum LockFunction {
    Session,
    SessionShared,
    Transaction,
    TransactionShared,
    TrySession,
    TrySessionShared,
    TryTransaction,
    TryTransactionShared,
    Release,
    ReleaseShared,
    ReleaseAll,
    Table,
    Row,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const VOID: &str = "int8 -> void; int4, int4 -> void";
    const BOOL: &str = "int8 -> bool; int4, int4 -> bool";
    r.declare_volatile("pg_advisory_lock", VOID, Lock(LockFunction::Session));
    r.declare_volatile("pg_advisory_lock_shared", VOID, Lock(LockFunction::SessionShared));
    r.declare_volatile("pg_advisory_xact_lock", VOID, Lock(LockFunction::Transaction));
    r.declare_volatile("pg_advisory_xact_lock_shared", VOID, Lock(LockFunction::TransactionShared));
    r.declare_volatile("pg_try_advisory_lock", BOOL, Lock(LockFunction::TrySession));
    r.declare_volatile("pg_try_advisory_lock_shared", BOOL, Lock(LockFunction::TrySessionShared));
    r.declare_volatile("pg_try_advisory_xact_lock", BOOL, Lock(LockFunction::TryTransaction));
    r.declare_volatile(
        "pg_try_advisory_xact_lock_shared",
        BOOL,
        Lock(LockFunction::TryTransactionShared),
    );
    r.declare_volatile("pg_advisory_unlock", BOOL, Lock(LockFunction::Release));
    r.declare_volatile("pg_advisory_unlock_shared", BOOL, Lock(LockFunction::ReleaseShared));
    r.declare_volatile("pg_advisory_unlock_all", "-> void", Lock(LockFunction::ReleaseAll));
    r.declare_volatile(LOCK_TABLE, "text, text, int4, int4 -> void", Lock(LockFunction::Table));
    for (name, signature) in [
        (PROBE_ROW, "text, text, text, int4 -> bool"),
        (LOCK_ROW, "text, text, text, int4, int4 -> bool"),
    ] {
        r.register(name, signature, FunctionBody::Session(Lock(LockFunction::Row)), |function| {
            function.is_volatile = true;
            function.is_strict = false;
        });
    }
}
