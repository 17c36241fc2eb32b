//! Plans DDL statements that write no rows as one catalog change, which can then commit either in a
//! transaction or online (see the module `online`).

use std::sync::Arc;

use aerodb_ddl::{DefinitionPlan, StoredCatalog};
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use proto::catalog_change::Change;
use serde_json::Value;

use super::builds::{list_unenforced, starts_build};
use super::changes::{build_command, check_plan, list_changes};
use super::errors::OBJECT;
use super::online::OnlineChange;
use super::online::undo::DefinitionUndo;
use super::transaction::PlannedTransaction;
use super::{migrations, run_planner, stored};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::error::convert::refusal_problem;

/// A function that plans DDL against a given catalog. It is called again for each retry, because
/// the catalog may have changed.
#[derive(Clone)]
pub(super) struct DefinitionPlanner(Arc<PlanFunction>);

type PlanFunction = dyn Fn(&StoredCatalog) -> Result<DefinitionPlan, Problem> + Send + Sync;

impl DefinitionPlanner {
    pub(super) fn new(
        plan: impl Fn(&StoredCatalog) -> Result<DefinitionPlan, Problem> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(plan))
    }
}

/// One catalog change that has not been committed.
pub(super) struct PlannedChange {
    /// The state on which it was planned.
    pub(super) view: Arc<StateView>,
    pub(super) changes: Vec<Change>,
    pub(super) undo: DefinitionUndo,
    pub(super) notices: Vec<proto::SqlNotice>,
}

impl PlannedChange {
    /// Runs `planner` on the current catalog.
    pub(super) async fn plan(
        state: &ApiState,
        caller: &Caller,
        planner: DefinitionPlanner,
    ) -> Result<Self, Problem> {
        let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
        migrations::check_idle(&view)?;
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
    pub(super) fn starts_build(&self) -> bool {
        self.changes.iter().any(|change| starts_build(&self.changes, change))
    }

    pub(super) fn to_online(&self) -> OnlineChange {
        OnlineChange {
            changes: self.changes.clone(),
            record: SystemWrite::new(),
            additions: proto::ApplyMigration::default(),
        }
    }

    pub(super) fn to_transaction(&self) -> Result<PlannedTransaction, Problem> {
        let command = build_command(self.changes.clone(), SystemWrite::new())?;
        Ok(PlannedTransaction::of_change(&self.view, command))
    }

    /// Replaces the `index` member of `problem`, which is the position of the refused change, with
    /// the name of that change's collection.
    pub(super) fn attribute(&self, problem: Problem) -> Problem {
        let index = problem.member("index").and_then(Value::as_u64);
        let change = index.and_then(|index| self.changes.get(usize::try_from(index).ok()?));
        problem.with("index", Value::Null).with(OBJECT, change.and_then(name_collection))
    }

    /// Like [`Self::attribute`], but for a change that was committed as a transaction. There,
    /// `index` identifies only the transaction's step, so this replays the changes on a local
    /// preview of the catalog to find the one that is refused.
    pub(super) async fn attribute_step(
        self,
        state: &ApiState,
        caller: &Caller,
        problem: Problem,
    ) -> Result<Problem, Problem> {
        if problem.member("index").is_none() {
            return Ok(problem);
        }
        let planning = state.clone();
        run_planner(state, caller, move || {
            let command = build_command(self.changes.clone(), SystemWrite::new())?;
            let mut preview = planning.handle().preview_catalog(self.view.clone());
            Ok(match preview.apply(&command).map_err(QueryError::from)? {
                Ok(()) => problem.with("index", Value::Null),
                Err(refusal) => self.attribute(refusal_problem(refusal, self.view.revision())),
            })
        })
        .await
    }
}

fn name_collection(change: &Change) -> Option<String> {
    match change {
        Change::CreateCollection(create) => Some(create.name.clone()),
        Change::DropCollection(drop) => Some(drop.name.clone()),
        Change::ChangeSettings(change) => Some(change.collection.clone()),
        Change::CreateIndex(create) => Some(create.collection.clone()),
        Change::DropIndex(drop) => Some(drop.collection.clone()),
        Change::ChangePolicies(change) => Some(change.collection.clone()),
        Change::ChangeSql(_) | Change::RenameCollections(_) => None,
    }
}
