//! Divides a migration into steps that each fit into one transaction or a series of batches.
//!
//! A transaction has a size limit, so a change of many rows takes several steps. For example,
//! `ALTER TABLE t ADD n int NOT NULL DEFAULT random()` defines the column, fills it in batches, and
//! verifies that no null remains. Such a series is called a *rewrite*.
//!
//! A *definition* is a DDL statement. While a migration is unfinished, the tables that it affects
//! are *closed* to clients. Its last definition step opens them again.

mod actions;
mod check;
mod collection_set;
mod copies;
mod data;
mod dumps;
mod enum_labels;
mod expansion;
pub(crate) mod files;
pub(crate) mod forecast;
mod identity;
mod integer_keys;
pub(crate) mod joined;
mod key_changes;
mod locks;
mod partitions;
mod pending;
mod reloads;
pub(crate) mod restore_checks;
mod retyping;
mod rewrite;
pub(crate) mod routing;
pub(crate) mod row_selections;
pub(crate) mod script_parts;
mod suspended_keys;
pub(crate) mod test_script;
mod transaction;
mod truncation;

use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_proto::{SqlNotice, SqlTableSchema};
use aerodb_sql::{FullName, SourcePosition, SqlResult, TriggerMode};
use serde::{Deserialize, Serialize};

pub use check::{
    CheckReport, CodeFindings, FileOutline, ReportedError, SqlDiagnostic, inspect_code,
};

use crate::commands::blocks::BlockContext;
use crate::commands::buckets::MigrationBucket;
use crate::commands::event_triggers::mark_as_replica;
use crate::commands::script::{
    ScriptStatement, StatementKind, classify_constraint_modes, classify_script, classify_statement,
};
use crate::commands::table_copies::expand_script;
use crate::commands::tables::COLUMN_OPTIONS;
use crate::commands::unapplied::UnappliedStatements;
use crate::planning::stored_state::StoredState;
use crate::planning::{
    DefinitionError, DefinitionPlan, StoredCatalog, plan_statements, run_guarded,
};
use crate::syntax::cursor::{START, StatementCursor, refuse};
use crate::syntax::tokens::tokenize;
pub use collection_set::CollectionSet;
use dumps::{ReplicaSections, SkippedStatement};
use forecast::SessionForecast;
use pending::PendingDefinitions;
pub use retyping::RetypedColumn;
use routing::StatementSource;

/// The maximum number of steps in one migration.
const STEPS_MAX: usize = 5_000;

/// A statement and its position in the script.
type PlacedStatement = (String, SourcePosition);

/// One step, with the line of the statement that it comes from.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MigrationStep {
    /// The line in the script.
    pub line: u64,
    /// What it does.
    pub action: StepAction,
    /// The planner wrote the statements of this `Run`, so they run as the owner even in a
    /// transaction that has set a role.
    #[serde(skip)]
    pub is_internal: bool,
    /// This `Load` runs with `session_replication_role = replica`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_replica: bool,
    /// This `Load` runs under `DISABLE TRIGGER ALL`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_disabled_triggers: bool,
    /// Which statements of this `Run` or `Load` are an `INSERT` that stands for `COPY ... FROM`.
    /// Only an unfinished migration that was planned below feature level 11 has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copy_positions: Vec<u32>,
}

impl MigrationStep {
    fn new(line: u64, action: StepAction) -> Self {
        Self {
            line,
            action,
            is_internal: false,
            is_replica: false,
            has_disabled_triggers: false,
            copy_positions: Vec::new(),
        }
    }

    /// The [`Self::copy_positions`] that are in the range of statements `batch`, counted from the
    /// start of that range. It serves a request that sends only those statements.
    pub fn list_copies_in(&self, batch: Range<usize>) -> Vec<u32> {
        let copies = self.copy_positions.iter().filter(|at| batch.contains(&(**at as usize)));
        copies.map(|at| at - batch.start as u32).collect()
    }

    /// Which triggers its writes fire.
    pub fn trigger_mode(&self) -> TriggerMode {
        match self.action {
            StepAction::Load(_) if self.is_replica => TriggerMode::Replica,
            StepAction::Load(_) if self.has_disabled_triggers => TriggerMode::Disabled,
            StepAction::Load(_) | StepAction::Write { fires_triggers: false, .. } => {
                TriggerMode::Off
            }
            _ => TriggerMode::Origin,
        }
    }
}

/// What a step does.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StepAction {
    /// One atomic change of the catalog.
    Define {
        /// The definitions. Without any, the step only updates temporary columns and access.
        statements: Vec<String>,
        /// Later steps rewrite and validate the existing rows, so the table need not be empty.
        is_rewrite: bool,
        /// A column that exists until the next definition.
        temporary: Option<TemporaryColumn>,
    },
    /// Like `Define` of a rewrite, for a statement that changes a column's type in a transaction.
    /// The next step converts the rows, and the one after it is a `Define`.
    Retype {
        /// The `ALTER TABLE`.
        statement: String,
        /// The column that it changes.
        column: RetypedColumn,
    },
    /// One transaction of data statements.
    Run(Vec<String>),
    /// Like `Run`, without ordinary triggers.
    Load(Vec<String>),
    /// An `UPDATE` or `DELETE`, in batches.
    Write {
        /// The rows.
        rows: RowSelection,
        /// The statement up to its `WHERE`.
        head: String,
        /// True for the user's own statement, and false for one that the planner generated.
        fires_triggers: bool,
    },
    /// Empties tables at one revision, without firing triggers.
    Truncate {
        /// Their quoted names, including those that `CASCADE` adds.
        tables: Vec<String>,
        /// The collections that store them.
        collections: Vec<String>,
        /// Set only in an unfinished migration of feature level 11, whose step is refused.
        partitions: Vec<String>,
    },
    /// Fails if there is such a row.
    Verify {
        /// The rows that violate a constraint.
        rows: RowSelection,
        /// The code of the error.
        sqlstate: String,
        /// The message of the error.
        message: String,
    },
}

/// Rows that are visited in ranges of a key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RowSelection {
    /// The quoted name of the table.
    pub table: String,
    /// The quoted name by which `filter` refers to the table.
    pub alias: String,
    /// The quoted first column of the primary key. Without one, all rows are one batch.
    pub key: Option<String>,
    /// Whether `key` is text, whose ranges an index serves only in the order of its bytes.
    #[serde(default)]
    pub is_key_text: bool,
    /// The condition.
    pub filter: String,
}

/// A column that holds values while they move in batches. Its table has no `NOT NULL` meanwhile,
/// and its only check is that `vacated` is null.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TemporaryColumn {
    /// The collection.
    pub collection: String,
    /// The column's name.
    pub name: String,
    /// Its type.
    pub sql_type: String,
    /// Whether its integers are stored as IDs.
    pub stores_integer_id: bool,
    /// The column that the values are leaving. Writes that leave a value in it are refused, because
    /// the move would overwrite or miss them.
    pub vacated: String,
}

impl TemporaryColumn {
    /// Whether the table `record` in `collection` gets the column, as partitions do with their
    /// parent.
    pub fn belongs_to(&self, collection: &str, record: &SqlTableSchema) -> bool {
        is_part_of(&self.collection, collection, record)
    }
}

/// Whether the table `record` in `collection` is the one in `whole`, or one of its partitions.
fn is_part_of(whole: &str, collection: &str, record: &SqlTableSchema) -> bool {
    whole == collection || record.partition_of.as_ref().is_some_and(|it| it.collection == whole)
}

/// The steps of a script.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MigrationSteps {
    /// In the order of the script. The last one is a definition if any is.
    pub steps: Vec<MigrationStep>,
    /// The buckets to change after the last step.
    pub buckets: Vec<MigrationBucket>,
    /// Whether the planner replaced a block or another statement by its results.
    #[serde(default)]
    pub has_expansions: bool,
    /// Whether the script has a `LOCK`, which cannot last from one step to the next.
    #[serde(skip)]
    pub locks_tables: bool,
    /// What the script has that works only in one transaction, such as a savepoint.
    #[serde(skip)]
    pub atomic_feature: Option<String>,
    /// Whether later statements are missing, because one has effects that only running it reveals.
    #[serde(skip)]
    pub is_partial: bool,
    /// Whether the script has `CREATE INDEX CONCURRENTLY`.
    #[serde(skip)]
    pub builds_concurrently: bool,
    /// The collections whose writers a top-level `LOCK` blocks.
    #[serde(skip)]
    pub locked_collections: BTreeSet<String>,
}

/// What the planner knows besides the definitions. Planning a script updates it.
#[derive(Clone, Default)]
pub struct MigrationInputs {
    /// The collections that may have rows.
    pub populated: CollectionSet,
    /// Those of `populated` that may also be empty. A change that needs one of them empty is
    /// planned, and fails when it runs if there are rows.
    pub uncertain: CollectionSet,
    /// The time, randomness and buckets.
    pub blocks: BlockContext,
    /// The steps only ever run as one transaction.
    pub is_transaction: bool,
    /// Where the statements of that transaction come from.
    pub source: StatementSource,
}

impl MigrationInputs {
    /// Marks all tables of `catalog` as possibly empty and possibly not, as after a write that can
    /// fill or empty any of them through functions and triggers.
    pub fn assume_any_rows(&mut self, catalog: &StoredCatalog) {
        let collections = catalog.collections.clone();
        self.populated = CollectionSet::matching(move |name| collections.get(name).is_some());
        self.uncertain = self.populated.clone();
    }
}

/// Checks a plan, and returns the catalog that it leaves.
pub type PlanReviewer<'r> =
    dyn FnMut(&StoredCatalog, &DefinitionPlan) -> SqlResult<StoredCatalog> + 'r;

/// Plans `script`, and changes `catalog` to its result.
pub fn plan_migration(
    catalog: &mut StoredCatalog,
    inputs: &mut MigrationInputs,
    script: &str,
    review: &mut PlanReviewer<'_>,
) -> SqlResult<MigrationSteps> {
    let usual = catalog.unapplied;
    if usual == UnappliedStatements::Refuse {
        catalog.unapplied = UnappliedStatements::of_script(script);
    }
    let planned = plan_file(catalog, inputs, script, review);
    catalog.unapplied = usual;
    planned
}

/// Plans `source` as steps, or as a forecast if it is a file that needs a session.
fn plan_file(
    catalog: &mut StoredCatalog,
    inputs: &mut MigrationInputs,
    source: &str,
    review: &mut PlanReviewer<'_>,
) -> SqlResult<MigrationSteps> {
    if inputs.is_transaction {
        return plan_steps(catalog, inputs, source, review);
    }
    let script = copies::expand_copies(source)?.script;
    let statements = classify_script(&script)?;
    let Some(found) = forecast::find_session_use(&statements, StatementSource::File) else {
        return plan_steps(catalog, inputs, source, review);
    };
    let mut session = SessionForecast::new(catalog)?;
    let planned = session.plan_transaction(catalog, inputs, &files::route_file(source)?, review);
    let planned = planned.map_err(|failure| failure.error)?;
    Ok(MigrationSteps {
        atomic_feature: Some(format!("the {} in line {}", found.command, found.position.line)),
        is_partial: !session.is_complete(),
        has_expansions: planned.has_expansions || script != source,
        ..planned
    })
}

fn plan_steps(
    catalog: &mut StoredCatalog,
    inputs: &mut MigrationInputs,
    script: &str,
    review: &mut PlanReviewer<'_>,
) -> SqlResult<MigrationSteps> {
    let mut planner = MigrationPlanner {
        catalog,
        inputs,
        review,
        planned: MigrationSteps::default(),
        awaits_builds: false,
        replica_sections: ReplicaSections::default(),
        identity: identity::IdentitySection::default(),
    };
    let result = run_guarded(|| planner.plan_script(script).map_err(DefinitionError::from));
    result.map_err(|failure| failure.error)?;
    Ok(planner.planned)
}

struct MigrationPlanner<'p, 'r> {
    catalog: &'p mut StoredCatalog,
    inputs: &'p mut MigrationInputs,
    review: &'p mut PlanReviewer<'r>,
    planned: MigrationSteps,
    /// Whether the latest definitions add a constraint that is validated in the background.
    awaits_builds: bool,
    replica_sections: ReplicaSections,
    identity: identity::IdentitySection,
}

impl MigrationPlanner<'_, '_> {
    fn plan_script(&mut self, source: &str) -> SqlResult<()> {
        let script = copies::expand_copies(source)?.script;
        self.planned.has_expansions |= script != source;
        let script = expand_script(&script)?;
        let mut statements = classify_script(&script)?;
        self.planned.locks_tables = statements.iter().any(ScriptStatement::locks_tables);
        self.planned.builds_concurrently =
            statements.iter().any(ScriptStatement::builds_concurrently);
        let starts_as_replica = self.catalog.settings.is_replica();
        let sets_replica_role = starts_as_replica || dumps::sets_replica_role(&statements);
        let mut loads = Vec::new();
        if !self.inputs.is_transaction && !sets_replica_role {
            loads = dumps::replace_trigger_switches(&mut statements);
        }
        let suspensions = suspended_keys::list_suspensions(&statements);
        for suspension in &suspensions {
            statements[suspension.statement_index].text = &suspension.replacement;
        }
        self.replica_sections = ReplicaSections::extract(&mut statements, starts_as_replica);
        self.replica_sections.are_explicit = sets_replica_role;
        if !self.inputs.is_transaction {
            self.skip_service_rows(&mut statements)?;
        }
        let commits = statements.iter().filter(|it| it.kind == StatementKind::Commit);
        self.identity.commits = commits.map(|it| it.position).collect();
        // A failed migration is reverted as a whole, so `BEGIN` and `COMMIT` add nothing.
        statements.retain(|it| !matches!(it.kind, StatementKind::Begin | StatementKind::Commit));
        let mut expanded = self.expand_statements(&statements)?;
        for (text, position) in &mut expanded {
            if self.replica_sections.contains(*position) {
                mark_as_replica(text);
            }
        }
        let rest = expanded.iter().map(|(text, position)| {
            let (kind, command) = classify_statement(text);
            ScriptStatement { text, position: *position, kind, command: command.to_uppercase() }
        });
        let mut rest = classify_constraint_modes(rest.collect());
        if self.inputs.is_transaction {
            transaction::keep_constraint_modes(&mut rest);
        }
        // Consecutive statements of the same kind and trigger mode are planned together. A load
        // separates the statements around it even if it has no rows.
        let count_loads_before =
            |it: &ScriptStatement<'_>| loads.partition_point(|load| load.end < it.position);
        let classify = |it: &ScriptStatement<'_>| {
            let is_replica = self.replica_sections.contains(it.position);
            (it.kind, is_replica, if is_replica { 0 } else { count_loads_before(it) })
        };
        let groups: Vec<_> = rest.chunk_by(|a, b| classify(a) == classify(b)).collect();
        let mut finished_loads = 0;
        for group in groups {
            let earlier_loads = count_loads_before(&group[0]).max(finished_loads);
            self.finish_loads(&loads[finished_loads..earlier_loads])?;
            finished_loads = earlier_loads;
            if group[0].kind != StatementKind::Definition {
                self.check_suspended_keys(&suspensions, group)?;
            }
            if group[0].kind == StatementKind::Definition {
                self.plan_locks_and_definitions(group)?;
            } else if !self.inputs.is_transaction
                && self.replica_sections.contains(group[0].position)
            {
                self.plan_load(group)?;
            } else {
                self.plan_data(group)?;
            }
            if self.planned.steps.len() > STEPS_MAX {
                let what = format!("a migration of more than {STEPS_MAX} steps");
                return Err(refuse(&what, "Split the file."));
            }
        }
        self.finish_loads(&loads[finished_loads..])?;
        self.add_access_steps();
        Ok(())
    }

    /// Adds the empty definition steps that close and open tables, where the script has none.
    fn add_access_steps(&mut self) {
        let is_definition = |it: &MigrationStep| {
            matches!(it.action, StepAction::Define { .. } | StepAction::Retype { .. })
        };
        let writes = |it: &MigrationStep| {
            !is_definition(it) && !matches!(it.action, StepAction::Verify { .. })
        };
        // Tables must close before rows are written that a later definition protects.
        let steps = &mut self.planned.steps;
        if let Some(first) = steps.iter().position(is_definition)
            && let Some(at) = steps[..first].iter().position(writes)
        {
            let line = steps[at].line;
            let statements = Vec::new();
            let action = StepAction::Define { statements, is_rewrite: true, temporary: None };
            steps.insert(at, MigrationStep::new(line, action));
        }
        let steps = &self.planned.steps;
        // The last step opens access, so constraints must be enforced before it.
        if let Some(last) = steps.last().filter(|last| self.awaits_builds || !is_definition(last))
            && steps.iter().any(is_definition)
        {
            let position = SourcePosition { line: last.line, ..START };
            self.push_definition(position, Vec::new(), None);
        }
    }

    /// Plans data statements in `replica` mode, in which rows can precede those that they
    /// reference. Those can be in a later step, so the affected foreign keys are dropped meanwhile.
    fn plan_load(&mut self, group: &[ScriptStatement<'_>]) -> SqlResult<()> {
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        let (drops, additions) = dumps::list_postponed_keys(&stored.model, group);
        let mut ordered = group.to_vec();
        dumps::order_deletions(&stored.model, &mut ordered);
        self.plan_alterations(&drops, group[0].position)?;
        self.plan_data(&ordered)?;
        self.plan_alterations(&additions, group[0].position)
    }

    /// Plans the `ENABLE TRIGGER ALL` that ends each of `loads`, where it changes a trigger.
    fn finish_loads(&mut self, loads: &[dumps::TableLoad]) -> SqlResult<()> {
        let Some(last) = loads.last() else { return Ok(()) };
        let stored = StoredState::load(self.catalog).map_err(|failure| failure.error)?;
        self.plan_alterations(&dumps::list_trigger_resets(&stored.model, loads)?, last.end)
    }

    fn plan_alterations(&mut self, texts: &[String], position: SourcePosition) -> SqlResult<()> {
        let statements = texts.iter().map(|text| ScriptStatement {
            text,
            position,
            kind: StatementKind::Definition,
            command: "ALTER TABLE".to_owned(),
        });
        if texts.is_empty() {
            Ok(())
        } else {
            self.plan_definitions(&statements.collect::<Vec<_>>())
        }
    }

    fn skip_service_rows(&mut self, statements: &mut Vec<ScriptStatement<'_>>) -> SqlResult<()> {
        let mut warnings = BTreeSet::new();
        statements.retain(|it| {
            let skipped =
                SkippedStatement::recognize(it, self.replica_sections.contains(it.position));
            if let Some(SkippedStatement::Rows(warning)) = &skipped {
                warnings.insert(warning.clone());
            }
            skipped.is_none()
        });
        warnings.into_iter().try_for_each(|message| self.warn(message))
    }

    /// Reports a warning, by passing an otherwise empty plan to the reviewer.
    fn warn(&mut self, message: String) -> SqlResult<()> {
        let mut plan = self.plan(&[])?;
        plan.notices.push(SqlNotice { level: "warning".to_owned(), message });
        (self.review)(self.catalog, &plan).map(drop)
    }

    fn push(&mut self, position: SourcePosition, action: StepAction) {
        let is_load = matches!(action, StepAction::Load(_));
        self.planned.steps.push(MigrationStep {
            is_replica: is_load && self.replica_sections.are_explicit,
            has_disabled_triggers: is_load && !self.replica_sections.are_explicit,
            ..MigrationStep::new(position.line, action)
        });
    }

    /// Adds a definition that is part of a rewrite.
    fn push_definition(
        &mut self,
        position: SourcePosition,
        statements: Vec<String>,
        temporary: Option<TemporaryColumn>,
    ) {
        self.push(position, StepAction::Define { statements, is_rewrite: true, temporary });
    }

    fn plan(&self, statements: &[PlacedStatement]) -> SqlResult<DefinitionPlan> {
        let statements = statements.iter().map(|(text, position)| ScriptStatement {
            text: text.as_str(),
            position: *position,
            kind: StatementKind::Definition,
            command: String::new(),
        });
        let statements: Vec<_> = statements.collect();
        plan_statements(self.catalog, &statements).map_err(|failure| failure.error)
    }

    /// The collections whose rows `plan` would have to rewrite, with the reasons.
    fn list_rewrites(&self, plan: &DefinitionPlan) -> Vec<(String, String)> {
        let changes = plan.collections.iter().filter(|it| self.inputs.populated.contains(&it.name));
        changes.filter_map(|it| Some((it.name.clone(), it.requires_empty.clone()?))).collect()
    }

    /// Applies `plan` to the planner's catalog, and tracks which collections have rows.
    fn commit(&mut self, plan: &DefinitionPlan) -> SqlResult<()> {
        *self.catalog = (self.review)(self.catalog, plan)?;
        let MigrationInputs { populated, uncertain, .. } = &mut *self.inputs;
        for names in [populated, uncertain] {
            let renamed = plan.collections.iter().filter(|it| it.renamed_from.is_some());
            let moved: Vec<_> = renamed.filter(|it| names.remove(it.stored_name())).collect();
            for change in moved {
                names.insert(change.name.clone());
            }
        }
        self.track_attached_rows(plan);
        let mut changes = plan.collections.iter();
        self.awaits_builds =
            changes.any(|it| it.adds_constraint() && self.inputs.populated.contains(&it.name));
        for change in plan.collections.iter().filter(|it| it.before.is_some()) {
            if change.is_recreated || change.after.is_none() {
                self.inputs.populated.remove(&change.name);
            }
        }
        Ok(())
    }

    /// Adds definitions that need no rewrite as one step.
    fn flush(&mut self, statements: Vec<PlacedStatement>) -> SqlResult<()> {
        if statements.is_empty() {
            return Ok(());
        }
        let plan = self.plan(&statements)?;
        self.push_plan(statements, &plan)
    }

    /// Adds the statements of `plan` as one step. Fails if that needs an empty table which
    /// certainly has rows.
    fn push_plan(&mut self, all: Vec<PlacedStatement>, plan: &DefinitionPlan) -> SqlResult<()> {
        let position = all.first().map_or(START, |first| first.1);
        let mut rewrites = self.list_rewrites(plan).into_iter();
        if let Some((_, reason)) = rewrites.rfind(|it| !self.inputs.uncertain.contains(&it.0)) {
            return Err(rewrite::refuse_rewrite(reason, position));
        }
        let statements = all.into_iter().map(|(text, _)| text).collect();
        self.push(position, StepAction::Define { statements, is_rewrite: false, temporary: None });
        self.commit(plan)
    }

    /// Whether an `ALTER TABLE` or `CREATE INDEX` can concern a table with rows.
    fn can_change_populated_table(&self, text: &str) -> bool {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        // A change of a key also concerns the tables at the other end of its references.
        if eat_table_head(&mut cursor) {
            return cursor.eat_any(&["enable", "disable", "force", "owner to"]).is_none();
        }
        cursor.take_until(&["on"]);
        cursor.eat_any(&["on only", "on"]);
        let Ok(key) = cursor.read_key() else { return false };
        let Ok(stored) = StoredState::load(self.catalog) else { return true };
        stored
            .tables
            .get(&key)
            .is_some_and(|it| self.inputs.populated.contains(&it.collection.name))
    }

    /// Plans consecutive definitions as one step if no rows must be rewritten. Otherwise, collects
    /// them one by one, and gives each statement that needs a rewrite its own steps.
    fn plan_definitions(&mut self, group: &[ScriptStatement<'_>]) -> SqlResult<()> {
        let all: Vec<_> = group.iter().map(|it| (it.text.to_owned(), it.position)).collect();
        let plan = self.plan(&all)?;
        if self.list_rewrites(&plan).is_empty() {
            return self.push_plan(all, &plan);
        }
        let has_renames = all.iter().any(|(text, _)| {
            let tokens = tokenize(text);
            let mut cursor = StatementCursor::new(text, &tokens);
            eat_table_head(&mut cursor) && cursor.eat_any(&["rename to", "set schema"]).is_some()
        });
        let mut pending = PendingDefinitions::default();
        let mut statements = group.iter().peekable();
        while let Some(statement) = statements.next() {
            let next = statements.peek();
            let joined =
                next.and_then(|it| key_changes::join_key_statements(statement.text, it.text));
            statements.next_if(|_| joined.is_some());
            // Planning after every statement is slow, so those that never rewrite rows skip it.
            let can_rewrite =
                match statement.command.as_str() {
                    "ALTER TABLE" | "CREATE INDEX" => {
                        // An earlier statement may have given the rows another name.
                        has_renames || self.can_change_populated_table(statement.text)
                    }
                    // The default partition must have no rows for a new one.
                    command if command.starts_with("CREATE") => {
                        partitions::creates_partition(statement.text)
                    }
                    command => command.starts_with("DROP") || command.starts_with("ALTER"),
                } && !["POLICY", "TRIGGER"].iter().any(|it| statement.command.ends_with(it));
            for text in actions::split_actions(joined.as_deref().unwrap_or(statement.text)) {
                pending.statements.push((text, statement.position));
                // Statements that are invalid on their own may be completed by later ones.
                if can_rewrite
                    && pending.may_need_rewrite(self.catalog, &self.inputs.populated)
                    && self
                        .plan(&pending.statements)
                        .is_ok_and(|plan| !self.list_rewrites(&plan).is_empty())
                    && let Some(last) = pending.statements.pop()
                {
                    self.flush(std::mem::take(&mut pending).statements)?;
                    self.plan_rewrite(last)?;
                }
            }
        }
        self.flush(pending.statements)
    }
}

/// Reads `ALTER TABLE name`, up to the first action.
fn eat_table_head(cursor: &mut StatementCursor<'_>) -> bool {
    read_table_head(cursor).is_some()
}

fn read_table_head(cursor: &mut StatementCursor<'_>) -> Option<FullName> {
    if !cursor.eat("alter table") {
        return None;
    }
    cursor.eat("if exists");
    cursor.read_table().ok()
}

/// Whether one of the actions of an `ALTER TABLE` adds a primary key, or a column with one.
fn adds_primary_key(actions: StatementCursor<'_>) -> bool {
    actions.tokens.split(",").into_iter().any(|tokens| {
        let mut action = StatementCursor { tokens, ..actions };
        let mut has_clause = action.eat("add");
        while has_clause && !action.is_at("primary key") {
            has_clause = !action.take_until(&COLUMN_OPTIONS).is_empty();
        }
        has_clause
    })
}
