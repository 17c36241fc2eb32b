//! The errors of an index build inside a transaction.

use aerodb_proto::Collection;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlState};

use crate::base::levels::UPGRADE_UNFINISHED;
use crate::catalog::sql::to_refusal;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::document::index::{CompiledIndex, IndexingError};

/// Fails if the transaction was cancelled. Storage reads check this themselves, so only loops over
/// rows that are already in memory need to call it.
pub(super) fn check_cancelled(overlay: &Overlay) -> Result<(), DecideError> {
    if overlay.detached.as_ref().is_some_and(|state| state.snapshot.is_cancelled()) {
        return Err(refusal("conflict", "the transaction was cancelled").into());
    }
    Ok(())
}

pub(super) fn refuse_unindexable(
    index: &CompiledIndex,
    id: &str,
    error: &IndexingError,
) -> DecideError {
    let name = &index.definition.name;
    let detail = format!("could not build index {name:?}: {error} (row {id:?})");
    match error {
        IndexingError::NeedsUpgrade(_) => refusal(UPGRADE_UNFINISHED, detail).into(),
        _ => refusal("index_entry_too_large", detail).into(),
    }
}

pub(super) fn refuse_duplicate(
    overlay: &Overlay,
    table: &Collection,
    index: &CompiledIndex,
    first: &str,
    second: &str,
) -> DecideError {
    let reason = format!("rows {first:?} and {second:?} have duplicate values");
    refuse_constraint(overlay, table, index, sqlstate::UNIQUE_VIOLATION, "unique index", &reason)
}

pub(super) fn refuse_dangling(
    overlay: &Overlay,
    table: &Collection,
    index: &CompiledIndex,
    reason: &str,
) -> DecideError {
    refuse_constraint(overlay, table, index, sqlstate::FOREIGN_KEY_VIOLATION, "foreign key", reason)
}

fn refuse_constraint(
    overlay: &Overlay,
    table: &Collection,
    index: &CompiledIndex,
    code: SqlState,
    kind: &str,
    reason: &str,
) -> DecideError {
    let native = index.definition.name.as_str();
    let mapped = overlay.catalog().sql().table(table.id);
    let name = mapped.map_or(native, |mapped| mapped.constraint_name(native));
    let message = format!("could not create {kind} \"{name}\" of {:?}: {reason}", table.name);
    to_refusal(&SqlError::new(code, message).with_constraint(name)).into()
}
