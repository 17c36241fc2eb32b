//! Stores the conversion of definitions that an earlier release stored with
//! `aerodb.postgres_rules` off. The planner converts them; clients wait until that is stored.

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{
    CollectionChange, DefinitionPlan, StoredCatalog, encode_translation, plan_statements,
};
use aerodb_engine::StateView;
use aerodb_proto::catalog_change::Change;
use aerodb_proto::{Index, NativeTable};

use super::steps::{UpgradeCommand, UpgradeStep};
use crate::base::errors::convert_error;
use crate::catalog::migration_records::check_idle;
use crate::catalog::{changes, stored};

/// The plan that stores the conversion of `catalog`.
pub(crate) fn plan_conversion(catalog: &StoredCatalog) -> Result<DefinitionPlan, Problem> {
    plan_statements(catalog, &[]).map_err(|failure| convert_error(&failure.error))
}

/// Plans the conversion as one command, so that no node serves a part of it.
pub(super) fn plan_steps(state: &ApiState, view: &StateView) -> Result<Vec<UpgradeStep>, Problem> {
    // Without these roles, their users would lose access for good.
    let catalog =
        StoredCatalog { user_roles: stored::list_user_roles(view)?, ..stored::read_catalog(view) };
    let mut plan = plan_conversion(&catalog)?;
    plan.collections.iter_mut().for_each(preserve_storage);
    if check_idle(view).is_err() {
        preserve_migration(&catalog, &mut plan);
    }
    let mut changes = changes::list_changes(state, view, &plan)?;
    let Some(Change::ChangeSql(records)) = changes.pop() else { return Ok(Vec::new()) };
    let command = UpgradeCommand { changes, records, findings: Vec::new() };
    Ok(vec![UpgradeStep { command, fallbacks: Vec::new() }])
}

/// Limits `change` to the policies and text indexes. A table can have kept the IDs and constraints
/// of an earlier release, which only a statement that checks its rows may replace.
fn preserve_storage(change: &mut CollectionChange) {
    change.is_recreated = false;
    change.requires_empty = None;
    change.columns = None;
    let Some((before, after)) = change.before.as_ref().zip(change.after.as_mut()) else { return };
    let is_text = |index: &&Index| index.text.is_some();
    let list_others = |table: &NativeTable| -> Vec<_> {
        table.indexes.iter().filter(|it| !is_text(it)).cloned().collect()
    };
    let mut indexes = list_others(before);
    if indexes == list_others(after) {
        indexes.clone_from(&after.indexes);
    } else {
        indexes.extend(after.indexes.iter().filter(is_text).cloned());
    }
    *after = NativeTable { policies: after.policies.clone(), indexes, ..before.clone() };
    if let Some(recorded) = change.table.as_mut().and_then(|it| it.translation.as_deref_mut()) {
        *recorded = encode_translation(after, recorded.findings.clone());
    }
}

/// Keeps what an unfinished migration has closed or added temporarily. Its closed tables get only
/// their converted declarations, which it translates when it finishes or is reverted.
fn preserve_migration(catalog: &StoredCatalog, plan: &mut DefinitionPlan) {
    let unavailable = &catalog.definitions.unavailable;
    if let Some(definitions) = &mut plan.definitions {
        definitions.unavailable.clone_from(unavailable);
    }
    plan.file_policies_after.clone_from(&plan.file_policies_before);
    for change in plan.collections.iter_mut().filter(|it| unavailable.contains_key(&it.name)) {
        change.before = None;
        change.after = None;
        let stored = catalog.collections.get(&change.name);
        if let Some(stored) = stored.and_then(|it| it.table.as_ref())
            && let Some(table) = &mut change.table
        {
            table.columns.clone_from(&stored.columns);
            table.checks.clone_from(&stored.checks);
            table.domain_columns.clone_from(&stored.domain_columns);
            table.translation.clone_from(&stored.translation);
        }
    }
}
