//! The signatures of the functions for the system columns `xmin` and `ctid`.

use super::SessionFunction::Relation;
use crate::builtins::FunctionRegistry;

/// `(schema, table, key)`: the `xmin` of a scanned row.
pub(crate) const XMIN_FUNCTION: &str = "pg_catalog.xmin";

/// The `xmin` of the rows that the transaction writes.
pub(crate) const WRITTEN_XMIN_FUNCTION: &str = "pg_catalog.written_xmin";

/// `(schema, table, key)`: the `ctid` of a scanned row.
pub(crate) const CTID_FUNCTION: &str = "pg_catalog.ctid";

/// `(schema, table, value)`: the row key for a `ctid`, or for each in an array.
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
