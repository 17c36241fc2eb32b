//! Decides `ApplyMigration`, which runs a SQL migration atomically. The catalog change (DDL) is
//! staged first, so that the data statements see it. That change also writes the entry in the
//! migration history, so everything commits together.

use aerodb_proto::{ApplyMigration, Command, RunSql};

use super::catalog_change;
use crate::decide::base::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::overlay::{Overlay, recent_changes};
use crate::decide::sql;
use crate::decide::write::writer::OverlayWriter;

pub(in crate::decide) fn apply(
    writer: &mut OverlayWriter<'_>,
    migration: &ApplyMigration,
    command: &Command,
) -> Result<OperationDecision, DecideError> {
    for name in &migration.unchanged_collections {
        check_unchanged(writer.overlay, name, migration.checked_revision)?;
    }
    let Some(change) = &migration.catalog else {
        return Err(refusal("invalid_request", "the migration has no catalog change").into());
    };
    let ddl_decision = catalog_change::change(writer, change)?;
    let request = RunSql { statements: migration.statements.clone(), ..RunSql::default() };
    let dml_result = sql::run(writer, &request, command);
    // Clear the cached index keys of unapplied documents. They were computed for the staged
    // catalog, which may be discarded.
    writer.overlay.forget_changed_keys();
    // Log the effects of the definitions first. Collections must be created in ID order, and system
    // collections that the statements create have higher IDs than the new tables.
    Ok(match (ddl_decision, writer.overlay.sql.add_catalog_effects(dml_result?)) {
        (
            OperationDecision::Change { mut effects, .. },
            OperationDecision::Change { effects: documents, result },
        ) => {
            effects.extend(documents);
            OperationDecision::Change { effects, result }
        }
        (ddl_decision @ OperationDecision::Change { .. }, _) => ddl_decision,
        (_, dml_decision) => dml_decision,
    })
}

fn check_unchanged(overlay: &Overlay, name: &str, revision: u64) -> Result<(), DecideError> {
    let Some(collection) = overlay.catalog().get(name) else { return Ok(()) };
    // With a limit of zero events, `list_written` refuses if anything was written after `revision`.
    match recent_changes::list_written(overlay, collection.id, revision, 0) {
        Ok(_) if overlay.pending_since(collection.id, revision).next().is_none() => Ok(()),
        Err(DecideError::Failed(error)) => Err(error.into()),
        _ => {
            let detail = format!("collection {name:?} has changed since revision {revision}");
            Err(refusal("conflict", detail).into())
        }
    }
}
