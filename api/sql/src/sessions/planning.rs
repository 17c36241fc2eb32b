//! Plans consecutive statements of one transaction. The planner divides them into steps, which
//! identify their statements by line.

use std::collections::BTreeSet;
use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::{
    BlockContext, CollectionSet, DefinitionAuthor, DefinitionPlan, JoinedStatements,
    MigrationInputs, MigrationSteps, StatementSource, StoredCatalog, UnappliedStatements,
    plan_migration,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{ConnectionSettings, SqlError, SqlResult, SqlState};

use crate::base::dependencies::get_dependencies;
use crate::base::errors::{STATEMENT, convert_error, sql_problem};
use crate::catalog::{changes, stored};

/// What the origin of statements means for their definitions.
#[derive(Clone)]
pub(crate) struct PlanningRules {
    pub(crate) source: StatementSource,
    pub(crate) author: DefinitionAuthor,
    pub(crate) unapplied: UnappliedStatements,
}

/// The session that has sent definitions.
#[derive(Clone, Copy)]
pub(crate) struct DefinitionSender<'s> {
    pub(crate) caller: &'s Caller,
    pub(crate) settings: &'s ConnectionSettings,
    pub(crate) rules: &'s PlanningRules,
}

impl DefinitionSender<'_> {
    /// The definitions in `view`, for planning this sender's statements.
    pub(crate) fn read_catalog(self, view: &StateView) -> StoredCatalog {
        let Self { caller, settings, rules } = self;
        // Recognize a dump by this setting, which `pg_dump` turns off at the start of every file.
        let is_dump = rules.source == StatementSource::Connection
            && settings.get("check_function_bodies") == Some("off");
        // The role passwords that a dump sets take effect only after an owner confirms them.
        let author = match &rules.author {
            DefinitionAuthor::Owner(_) if is_dump => DefinitionAuthor::Script,
            author => author.clone(),
        };
        StoredCatalog {
            author,
            unapplied: if is_dump { UnappliedStatements::Warn } else { rules.unapplied },
            zone: settings.zone(),
            settings: settings.clone(),
            ..stored::read_catalog_for(view, caller.login())
        }
    }
}

/// Checks each step of definitions while statements are planned, and collects what they change.
pub(crate) struct PlanReview<'a> {
    state: &'a ApiState,
    view: &'a StateView,
    /// The changed collections and the notices of all steps.
    pub(crate) summary: DefinitionPlan,
}

impl<'a> PlanReview<'a> {
    pub(crate) fn new(state: &'a ApiState, view: &'a StateView) -> Self {
        Self { state, view, summary: DefinitionPlan::default() }
    }

    /// Returns the catalog that `plan` leaves.
    pub(crate) fn accept(
        &mut self,
        before: &StoredCatalog,
        plan: &DefinitionPlan,
    ) -> SqlResult<StoredCatalog> {
        changes::check_definitions(self.state, self.view, before, plan).map_err(|problem| {
            let code = problem.sql().map(|failure| SqlState::decode(&failure.sqlstate));
            SqlError::new(code.unwrap_or(sqlstate::INVALID_OBJECT_DEFINITION), problem.detail())
        })?;
        self.summary.collections.extend(plan.collections.iter().cloned());
        self.summary.notices.extend(plan.notices.iter().cloned());
        Ok(stored::apply_plan(before, plan))
    }

    /// Plans `statements`, and changes `catalog` to their result. An error has [`STATEMENT`], and
    /// its line and column refer to that statement.
    pub(crate) fn plan(
        &mut self,
        catalog: &mut StoredCatalog,
        inputs: &mut MigrationInputs,
        statements: &JoinedStatements,
    ) -> Result<MigrationSteps, Problem> {
        inputs.is_transaction = true;
        let mut review = |before: &StoredCatalog, plan: &DefinitionPlan| self.accept(before, plan);
        let planned = plan_migration(catalog, inputs, statements.text(), &mut review);
        let planned = planned.map_err(|mut error| {
            let statement = statements.locate_error(&mut error);
            convert_error(&error).with(STATEMENT, statement)
        })?;
        check_buckets(&planned, inputs.source)?;
        Ok(planned)
    }
}

/// Refuses changes of buckets, unless a migration file makes them.
pub(crate) fn check_buckets(
    planned: &MigrationSteps,
    source: StatementSource,
) -> Result<(), Problem> {
    if planned.buckets.is_empty() || source == StatementSource::File {
        return Ok(());
    }
    let message = "a transaction cannot change storage.buckets; use a migration";
    Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

/// What the planner needs to know about `view` besides its definitions.
pub(crate) fn read_inputs(
    state: &ApiState,
    caller: &Caller,
    view: &Arc<StateView>,
) -> Result<MigrationInputs, Problem> {
    let counted = view.clone();
    // A table whose rows cannot be counted is not assumed to be empty.
    let populated = CollectionSet::matching(move |name| {
        counted.collection(name).is_some_and(|it| counted.has_documents(&it).unwrap_or(true))
    });
    let buckets =
        get_dependencies(state).buckets.files(view)?.into_iter().filter_map(|(path, file)| {
            Some((path.split_once('/')?.1.to_owned(), file.as_object()?.clone()))
        });
    let blocks = BlockContext {
        now_micros: state.now_ms().cast_signed() * 1_000,
        seed: rand::random(),
        buckets: buckets.collect(),
        written_tables: BTreeSet::new(),
        row_assumptions: 0,
        sampler: Some(super::samples::create_sampler(state, caller, view)),
    };
    Ok(MigrationInputs { populated, blocks, ..MigrationInputs::default() })
}
