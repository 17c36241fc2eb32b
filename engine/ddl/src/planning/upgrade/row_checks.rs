//! Plans the parts of an upgrade that depend on a table's rows:
//!
//! - Unique keys on intervals and JSON paths are converted to compare as SQL does. That fails if
//!   the table has values that are then equal, such as `1 day` and `24 hours`.
//! - Generated columns are compared with their expressions, whose functions a release may have
//!   corrected.
//!
//! A *pending* finding in the table's record requests each check. The leader replaces it with the
//! result.

use aerodb_proto::{Index, SqlUpgradeFinding, SqlUpgradeOutcome};
use aerodb_sql::SqlResult;

use crate::derivation::CatalogDerivation;
use crate::model::{DefinitionModel, ModelColumn, ModelTable};
use crate::planning::index_forms::has_outdated_keys;
use crate::planning::stored_state::StoredState;
use crate::planning::{StoredCatalog, run_guarded};

/// How the unique keys of a table come to compare as SQL does.
#[derive(Debug)]
pub enum KeyConversion {
    /// They already do.
    Unnecessary,
    /// These indexes replace those of the table's translation.
    Indexes(Vec<Index>),
    /// Replacing indexes could leave a key unenforced, for example one that now needs a trigger.
    Unsupported,
}

fn request_check(outcome: SqlUpgradeOutcome) -> SqlUpgradeFinding {
    SqlUpgradeFinding { outcome: outcome.into(), ..SqlUpgradeFinding::default() }
}

/// The pending findings for a table that an earlier release has written.
pub(super) fn list_row_checks(
    model: &DefinitionModel,
    table: &ModelTable,
) -> Vec<SqlUpgradeFinding> {
    let mut findings = Vec::new();
    if has_outdated_keys(model, table) {
        findings.push(request_check(SqlUpgradeOutcome::KeysPending));
    }
    if table.columns.iter().any(ModelColumn::is_generated) {
        findings.push(request_check(SqlUpgradeOutcome::ValuesPending));
    }
    findings
}

/// Makes each failed check pending again after `REINDEX TABLE`, or if its subject is gone.
pub(crate) fn repeat_row_checks(
    model: &DefinitionModel,
    table: &ModelTable,
    findings: &mut [SqlUpgradeFinding],
) {
    let is_generated = |name: &str| table.find_column(name).is_some_and(ModelColumn::is_generated);
    for finding in findings {
        match finding.outcome() {
            SqlUpgradeOutcome::KeysKept
                if table.is_reindexed || !has_outdated_keys(model, table) =>
            {
                *finding = request_check(SqlUpgradeOutcome::KeysPending);
            }
            // The field `policy` has the name of the column.
            SqlUpgradeOutcome::ValuesStale
                if table.is_reindexed || !is_generated(&finding.policy) =>
            {
                *finding = request_check(SqlUpgradeOutcome::ValuesPending);
            }
            _ => {}
        }
    }
}

/// Plans the conversion of the keys of `collection`, whose translation has the indexes `recorded`.
pub fn plan_key_conversion(
    stored: &StoredCatalog,
    collection: &str,
    recorded: &[Index],
) -> SqlResult<KeyConversion> {
    run_guarded(|| Ok(convert_keys(&StoredState::load(stored)?.derivation, collection, recorded)))
        .map_err(|failure| failure.error)
}

fn convert_keys(old: &CatalogDerivation, collection: &str, recorded: &[Index]) -> KeyConversion {
    let Some((key, before)) = old.find_table(collection) else { return KeyConversion::Unnecessary };
    if !has_outdated_keys(&old.model, old.model.tables().expect(key)) {
        return KeyConversion::Unnecessary;
    }
    let mut model = old.model.clone();
    if let Some(table) = model.objects.tables_mut().get_mut(key) {
        table.has_normalized_keys = true;
    }
    let converted = old.derive_variant(model, &old.compiled);
    let after = &converted.tables[key].translation;
    if before.native.indexes == recorded && before.row_constraints == after.row_constraints {
        KeyConversion::Indexes(after.native.indexes.clone())
    } else {
        KeyConversion::Unsupported
    }
}
