//! Declares the internal functions that implement the system columns `xmin` and `ctid`.

use super::SessionFunction::Relation;
use crate::builtins::FunctionRegistry;

/// Takes a schema, a table and the key of a scanned row, and returns that row's `xmin`.
pub(crate) const XMIN_FUNCTION: &str = "pg_catalog.xmin";

/// Returns the `xmin` of the rows that the current transaction writes.
pub(crate) const WRITTEN_XMIN_FUNCTION: &str = "pg_catalog.written_xmin";

/// Takes a schema, a table and the key of a scanned row, and returns that row's `ctid`.
pub(crate) const CTID_FUNCTION: &str = "pg_catalog.ctid";

/// Takes a schema, a table and a `ctid`, and returns the key of that row. For an array of `ctid`
/// values, it returns an array of keys.
pub(crate) const RESOLVE_CTID_FUNCTION: &str = "pg_catalog.resolve_ctid";

#[derive(Clone, Copy, Debug)]
pub(crate) enum RelationFunction {
    Xmin,
    WrittenXmin,
    Ctid,
    ResolveCtid,
    ResolveCtids,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.declare(XMIN_FUNCTION, "text, text, text -> int8", Relation(RelationFunction::Xmin));
    r.declare(WRITTEN_XMIN_FUNCTION, "-> int8", Relation(RelationFunction::WrittenXmin));
    r.declare(CTID_FUNCTION, "text, text, text -> text", Relation(RelationFunction::Ctid));
    r.declare(
        RESOLVE_CTID_FUNCTION,
        "text, text, text -> text",
        Relation(RelationFunction::ResolveCtid),
    );
    r.declare(
        RESOLVE_CTID_FUNCTION,
        "text, text, text[] -> text[]",
        Relation(RelationFunction::ResolveCtids),
    );
}
