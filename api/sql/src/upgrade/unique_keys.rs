//! Converts unique keys on intervals and JSON paths from below feature level 10, so that they
//! compare as SQL does.
//!
//! 1. The new indexes are [staged](Index::is_staged), and built online beside the old ones.
//! 2. Once all are ready, one command drops the old ones, adopts the new ones and updates the
//!    table's record. The keys are thus enforced throughout.
//! 3. If a build finds duplicates instead, the table keeps its indexes and gets a finding.
//!
//! The next step follows from the catalog alone, so a new leader resumes the conversion.

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{KeyConversion, plan_key_conversion};
use aerodb_engine::{StateView, prepare};
use aerodb_proto::catalog_change::Change;
use aerodb_proto::{
    Collection, CreateIndex, DropIndex, Index, IndexState, REPLACES_LATER, SqlUpgradeFinding,
    SqlUpgradeOutcome,
};

use super::list_tables_with;
use super::steps::{UpgradeCommand, UpgradeStep, list_findings};
use crate::base::errors::convert_error;
use crate::catalog::{ownership, stored};

/// The subject of the findings.
const SUBJECT: &str = "unique keys";
/// The detail of the finding if the definitions, and not the rows, prevent the conversion.
const UNSUPPORTED: &str =
    "They cannot be converted in place. Drop all of them, and then create them again.";

/// Plans the next step for each table whose conversion is not waiting for a build.
pub(super) fn plan_steps(state: &ApiState, view: &StateView) -> Result<Vec<UpgradeStep>, Problem> {
    let mut steps = Vec::new();
    for table in list_tables_with(view, SqlUpgradeOutcome::KeysPending) {
        let command =
            if let Some(Index { name, failure, .. }) = find_staged(&table, IndexState::Failed) {
                let detail = format!(
                    "Converting {name} failed: {failure}. Correct the rows, and then apply the fix."
                );
                keep_keys(&table, &detail)
            } else if find_staged(&table, IndexState::Building).is_some() {
                continue;
            } else {
                plan_command(state, view, &table)?
            };
        steps.push(UpgradeStep { command, fallbacks: vec![keep_keys(&table, UNSUPPORTED)] });
    }
    Ok(steps)
}

fn find_staged(table: &Collection, state: IndexState) -> Option<&Index> {
    table.indexes.iter().find(|index| index.is_staged() && index.state() == state)
}

/// Stages the new indexes, or switches to them if all are built.
fn plan_command(
    state: &ApiState,
    view: &StateView,
    table: &Collection,
) -> Result<UpgradeCommand, Problem> {
    let recorded = ownership::read_recorded(view, &table.name).unwrap_or_default().indexes;
    let conversion = plan_key_conversion(&stored::read_catalog(view), &table.name, &recorded);
    let wanted = match conversion.map_err(|error| convert_error(&error))? {
        KeyConversion::Unnecessary => return Ok(finish_unchanged(table, Vec::new())),
        KeyConversion::Unsupported => return Ok(keep_keys(table, UNSUPPORTED)),
        KeyConversion::Indexes(indexes) => indexes,
    };
    let mut added = Vec::new();
    for index in wanted.iter().filter(|index| !recorded.contains(index)) {
        let Ok(index) = prepare::derived_index(index.clone(), state.limits()) else {
            return Ok(keep_keys(table, UNSUPPORTED));
        };
        added.push(index);
    }

    let create = |index: Index| {
        Change::CreateIndex(CreateIndex { collection: table.name.clone(), index: Some(index) })
    };
    let mut changes = Vec::new();
    for index in &added {
        if !table.indexes.iter().any(|it| it.is_staged() && it.has_same_key(index)) {
            changes.push(create(Index { replaces: REPLACES_LATER, ..index.clone() }));
        }
    }
    if !changes.is_empty() {
        return Ok(UpgradeCommand { changes, ..UpgradeCommand::default() });
    }

    for live in table.indexes.iter().filter(|index| index.replaces == 0) {
        let is_obsolete = recorded.iter().any(|it| it.name == live.name && !wanted.contains(it));
        // A restore can bring back an outdated record for a table that has the new indexes.
        if is_obsolete || added.iter().any(|it| it.has_same_key(live)) {
            let drop = DropIndex { collection: table.name.clone(), name: live.name.clone() };
            changes.push(Change::DropIndex(drop));
        }
    }
    changes.extend(added.into_iter().map(create));
    Ok(UpgradeCommand { changes, ..finish_converted(table, wanted) })
}

/// Records that the keys are converted, and that `indexes` implement the table.
fn finish_converted(table: &Collection, indexes: Vec<Index>) -> UpgradeCommand {
    let mut record = table.sql_table.as_deref().cloned().unwrap_or_default();
    if let Some(declaration) = &mut record.declaration {
        declaration.has_normalized_keys = true;
    }
    if let Some(native) = record.translation.as_mut().and_then(|it| it.table.as_mut()) {
        native.indexes = indexes;
    }
    let findings = list_findings(SqlUpgradeOutcome::Rebuilt, &[SUBJECT.to_owned()]);
    UpgradeCommand::replace_findings(
        &table.name,
        record,
        &[SqlUpgradeOutcome::KeysPending],
        findings,
    )
}

/// Records why the table keeps its keys.
fn keep_keys(table: &Collection, detail: &str) -> UpgradeCommand {
    let finding = SqlUpgradeFinding {
        outcome: SqlUpgradeOutcome::KeysKept.into(),
        policy: SUBJECT.to_owned(),
        detail: detail.to_owned(),
    };
    finish_unchanged(table, vec![finding])
}

/// Ends the conversion with `findings`. Storing the record discards any staged indexes.
fn finish_unchanged(table: &Collection, findings: Vec<SqlUpgradeFinding>) -> UpgradeCommand {
    let record = table.sql_table.as_deref().cloned().unwrap_or_default();
    UpgradeCommand::replace_findings(
        &table.name,
        record,
        &[SqlUpgradeOutcome::KeysPending],
        findings,
    )
}
