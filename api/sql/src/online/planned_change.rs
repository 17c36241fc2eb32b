//! Plans DDL statements that write no rows as one catalog change, which commits online.

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{DefinitionPlan, StoredCatalog};
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use proto::catalog_change::Change;
use serde_json::Value;

use super::OnlineChange;
use super::undo::DefinitionUndo;
use crate::base::errors::OBJECT;
use crate::base::planner_threads::run_planner;
use crate::catalog::builds::{list_unenforced, starts_build};
use crate::catalog::changes::{check_definitions, list_changes, name_collection};
use crate::catalog::migration_records::check_idle;
use crate::catalog::stored;

/// A function that plans DDL against a given catalog. It is called again for each retry, because
/// the catalog may have changed.
#[derive(Clone)]
pub(crate) struct DefinitionPlanner(Arc<PlanFunction>);

type PlanFunction = dyn Fn(&StoredCatalog) -> Result<DefinitionPlan, Problem> + Send + Sync;

impl DefinitionPlanner {
    pub(crate) fn new(
        plan: impl Fn(&StoredCatalog) -> Result<DefinitionPlan, Problem> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(plan))
    }
}

/// One catalog change that has not been committed.
pub(crate) struct PlannedChange {
    /// The state on which it was planned.
    pub(crate) view: Arc<StateView>,
    pub(crate) changes: Vec<Change>,
    pub(crate) undo: DefinitionUndo,
    pub(crate) notices: Vec<proto::SqlNotice>,
}

impl PlannedChange {
    /// Runs `planner` on the current catalog.
    pub(crate) async fn plan(
        state: &ApiState,
        caller: &Caller,
        planner: DefinitionPlanner,
    ) -> Result<Self, Problem> {
        let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
        check_idle(&view)?;
        let planning = state.clone();
        let author = caller.clone();
        run_planner(state, caller, move || {
            let catalog = stored::read_catalog_for(&view, author.login());
            let plan = (planner.0)(&catalog)?;
            check_plan(&planning, &view, &catalog, &plan)?;
            let changes = list_changes(&planning, &view, &plan)?;
            let undo = DefinitionUndo::new(&catalog, &plan, view.revision());
            let notices = [plan.notices, list_unenforced(&view)].concat();
            Ok(Self { view, changes, undo, notices })
        })
        .await
    }

    /// Whether it indexes or validates an existing table.
    pub(crate) fn starts_build(&self) -> bool {
        self.changes.iter().any(|change| starts_build(&self.changes, change))
    }

    pub(crate) fn to_online(&self) -> OnlineChange {
        OnlineChange {
            changes: self.changes.clone(),
            record: SystemWrite::new(),
            additions: proto::ApplyMigration::default(),
        }
    }

    /// Replaces the `index` member of `problem`, which is the position of the refused change, with
    /// the name of that change's collection.
    pub(crate) fn attribute(&self, problem: Problem) -> Problem {
        let index = problem.member("index").and_then(Value::as_u64);
        let change = index.and_then(|index| self.changes.get(usize::try_from(index).ok()?));
        problem.with("index", Value::Null).with(OBJECT, change.and_then(name_collection))
    }
}

/// Checks definitions that commit online, and so have no snapshot to return to.
pub(crate) fn check_plan(
    state: &ApiState,
    view: &StateView,
    catalog: &StoredCatalog,
    plan: &DefinitionPlan,
) -> Result<(), Problem> {
    check_definitions(state, view, catalog, plan)?;
    DefinitionUndo::check_reversible(view, catalog, plan)
}
