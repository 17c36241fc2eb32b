//! Returns to the definitions from before an online change or a migration in steps.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{CollectionOrigins, DefinitionPlan, SqlFile, StoredCatalog, plan_earlier_files};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use serde_json::json;

use super::planned_change::DefinitionPlanner;
use super::reinstate;
use crate::base::errors::{convert_error, sql_problem};
use crate::catalog::stored::SqlScripts;
use crate::catalog::{changes, stored};

/// The definitions that a transaction changes, before and after it.
pub(crate) struct DefinitionUndo {
    before: SqlScripts,
    after: SqlScripts,
    /// The revision at which the transaction was planned.
    revision: u64,
    /// The name that it has left to each table that kept its rows.
    origins: CollectionOrigins,
}

impl DefinitionUndo {
    /// Refuses a plan that may have to be undone, but drops data that an undo cannot bring back.
    pub(crate) fn check_reversible(
        view: &StateView,
        catalog: &StoredCatalog,
        plan: &DefinitionPlan,
    ) -> Result<(), Problem> {
        Self::check_dropped_columns(view, plan)?;
        let mut dropped = None;
        let mut constrained = None;
        for change in &plan.collections {
            let (Some(_), Some(live)) = (&change.before, view.collection(change.stored_name()))
            else {
                continue;
            };
            if view.stats(&live)?.documents == 0 {
                continue;
            }
            if change.after.is_none() || change.is_recreated {
                dropped = Some(&change.name);
            } else if change.adds_constraint() {
                constrained = Some(&change.name);
            }
        }
        // An undo restores only the SQL files, which do not have this setting.
        if let Some((name, constrained)) = plan.native_histories.keys().next().zip(constrained) {
            let message = format!(
                "one transaction cannot change the history of \"{name}\" and add a constraint to \
                 the rows of \"{constrained}\"; run the statements separately"
            );
            return Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        let mut sequences = catalog.definitions.sequences.iter();
        let sequence = sequences.find(|old| plan.drops_sequence(&old.schema, &old.name));
        let (Some(dropped), Some(constrained)) =
            (dropped.or(sequence.map(|it| &it.name)), constrained)
        else {
            return Ok(());
        };
        let message = format!(
            "one transaction cannot drop \"{dropped}\" and add a constraint to the rows of \
             \"{constrained}\", because it could not be undone if they violate it; put the drop \
             between BEGIN and COMMIT"
        );
        Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
    }

    /// Refuses a plan that may have to be undone and drops a column. Rows that are written until
    /// then would lose their values.
    pub(crate) fn check_dropped_columns(
        view: &StateView,
        plan: &DefinitionPlan,
    ) -> Result<(), Problem> {
        let mut drops = false;
        let mut constrains = false;
        for change in &plan.collections {
            if changes::has_rows(view, change.stored_name())? {
                drops |= change.drops_column();
                constrains |= change.adds_constraint();
            }
        }
        if drops && constrains {
            let message = "dropping a column and validating a constraint in one transaction \
                           requires a migration (`aerodb sql --batched`); otherwise put the drop \
                           between BEGIN and COMMIT";
            return Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(())
    }

    pub(crate) fn new(catalog: &StoredCatalog, plan: &DefinitionPlan, revision: u64) -> Self {
        let names: BTreeSet<_> =
            plan.collections.iter().flat_map(|it| [it.name.as_str(), it.stored_name()]).collect();
        let collections = names.into_iter().filter_map(|name| catalog.collections.get(name));
        let mut changed =
            StoredCatalog { collections: collections.cloned().collect(), ..Default::default() };
        if plan.definitions.is_some() {
            changed.definitions.clone_from(&catalog.definitions);
        }
        let after = stored::render_scripts(&stored::apply_plan(&changed, plan));
        let kept = plan.collections.iter().filter(|it| it.before.is_some() && it.after.is_some());
        let kept = kept.filter(|it| !it.is_recreated);
        let origins = kept.map(|it| (it.stored_name().to_owned(), it.name.clone())).collect();
        Self { before: stored::render_scripts(&changed), after, revision, origins }
    }

    /// Restores the earlier definitions, unless another request has changed the same ones since.
    pub(crate) async fn apply(self, state: &ApiState, caller: &Caller) -> Result<(), Problem> {
        let planner = DefinitionPlanner::new(move |catalog| self.plan(catalog));
        reinstate(state, caller, planner, "sql_undone", json!({})).await.map(drop)
    }

    fn plan(&self, catalog: &StoredCatalog) -> Result<DefinitionPlan, Problem> {
        let scripts = stored::render_scripts(catalog);
        let names = self.before.keys().chain(self.after.keys());
        let changed: Vec<_> =
            names.filter(|name| self.before.get(*name) != self.after.get(*name)).collect();
        if changed.iter().any(|name| scripts.get(*name) != self.after.get(*name)) {
            return Err(sql_problem(
                sqlstate::SERIALIZATION_FAILURE,
                "another request has changed the same definitions",
            ));
        }
        let originals: BTreeMap<_, _> = changed
            .into_iter()
            .map(|name| (name.clone(), self.before.get(name).cloned()))
            .collect();
        let mut plan = plan_originals(catalog, &originals, &self.origins)?;
        // The rows satisfied the earlier definitions a moment ago.
        for change in plan.collections.iter_mut().filter(|change| !change.is_recreated) {
            change.requires_empty = None;
        }
        plan.revert_columns(self.revision);
        Ok(plan)
    }
}

/// Plans the return to the scripts in `originals`, where `None` stands for one that did not exist.
/// All other definitions of `catalog` stay.
pub(crate) fn plan_originals(
    catalog: &StoredCatalog,
    originals: &BTreeMap<String, Option<String>>,
    origins: &CollectionOrigins,
) -> Result<DefinitionPlan, Problem> {
    let mut scripts = stored::render_scripts(catalog);
    for (name, original) in originals {
        match original {
            Some(script) => scripts.insert(name.clone(), script.clone()),
            None => scripts.remove(name),
        };
    }
    let files: Vec<_> = scripts.iter().map(|(name, content)| SqlFile { name, content }).collect();
    plan_earlier_files(catalog, &files, origins).map_err(|failure| convert_error(&failure.error))
}
