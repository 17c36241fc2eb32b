//! Runs the steps of the current migration: online changes, and batches of rows between them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::redaction::contains_word;
use aerodb_api_core::sql::{SqlMode, SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{DefinitionPlan, MigrationStep, RowSelection, StepAction};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SessionZone, SqlState, TriggerMode};
use aerodb_engine::sql::{require_vault_key, to_failure};
use aerodb_engine::{StateView, VaultKey};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use proto::command::Op;
use serde_json::{Value, json};

use super::online_request::LOCK_WARNING;
use super::{SqlMigrationFile, definitions, planning, vault_use};
use crate::base::errors::{STEP_LINE, exceeds_limit, sql_problem};
use crate::base::planner_threads::run_planner;
use crate::base::retries;
use crate::catalog::migration_records::{
    MigrationLedger, MigrationPhase, MigrationPlan, MigrationProgress, OnlineRequest, RunState,
    compute_checksum, report_unfinished,
};
use crate::catalog::{builds, changes};
use crate::online::{CommittedChange, OnlineChange};

/// A request starts no further step after this time.
const ADVANCE_TIME_MAX: Duration = Duration::from_secs(2);
/// How often a step that waits for an index build or a validation looks again.
pub(super) const BUILD_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The rows of a batch that writes. A batch that exceeds a limit is halved.
const WRITE_BATCH_ROWS_MAX: u64 = 256;
/// The size of statements above which a timeout is attributed to them, and not to other load.
const SLOW_BATCH_BYTES_MIN: usize = 16 << 10;
/// The rows of a batch that only reads.
const VERIFY_BATCH_ROWS_MAX: u64 = 8_192;

/// The current migration in one view.
#[derive(Clone)]
pub(super) struct CurrentMigration {
    pub(super) view: Arc<StateView>,
    pub(super) run: RunState,
    pub(super) plan: Arc<MigrationPlan>,
}

/// Serves one request.
pub(super) struct MigrationRunner<'a> {
    pub(super) state: &'a ApiState,
    pub(super) caller: &'a Caller,
}

impl MigrationRunner<'_> {
    pub(super) async fn submit(&self, write: SystemWrite) -> Result<(), Problem> {
        self.state.submit(self.caller, write.command(Some(self.caller.identity()))).await.map(drop)
    }

    async fn read_run(&self, version: &str) -> Result<Option<(Arc<StateView>, RunState)>, Problem> {
        let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
        let run = RunState::read(&view)?.filter(|run| run.progress.version == version);
        Ok(run.map(|run| (view, run)))
    }

    pub(super) async fn read_current(
        &self,
        version: &str,
    ) -> Result<Option<CurrentMigration>, Problem> {
        let Some((view, run)) = self.read_run(version).await? else { return Ok(None) };
        let plan = Arc::new(run.read_plan(&view, self.state.limits().vault_key.as_ref())?);
        Ok(Some(CurrentMigration { view, run, plan }))
    }

    /// Does nothing if the file has been started or applied. Returns warnings.
    pub(super) async fn start(
        &self,
        mut view: Arc<StateView>,
        file: SqlMigrationFile,
        snapshot: String,
        time_zone: &str,
    ) -> Result<Vec<String>, Problem> {
        let checksum = compute_checksum(&file.sql);
        let mut attempts = 0;
        let progress = MigrationProgress {
            version: file.version.clone(),
            name: file.name.clone(),
            checksum: checksum.clone(),
            snapshot,
            ..MigrationProgress::default()
        };
        // An error means nothing if another request has started the file in the meantime.
        let mut failure: Option<Problem> = None;
        while !is_started(&view, &file.version, &checksum)? {
            if let Some(problem) = failure.take()
                && (problem.code() != Code::Conflict || attempts == retries::ATTEMPTS_MAX)
            {
                return Err(problem);
            }
            match self.try_start(view, &file, progress.clone(), time_zone).await {
                Ok(warnings) => return Ok(warnings),
                Err(problem) => failure = Some(problem),
            }
            tokio::time::sleep(retries::RETRY_STEP * attempts).await;
            attempts += 1;
            view = self.state.read(self.caller, ReadConsistency::Linearizable).await?.0;
        }
        Ok(Vec::new())
    }

    async fn try_start(
        &self,
        view: Arc<StateView>,
        file: &SqlMigrationFile,
        mut progress: MigrationProgress,
        time_zone: &str,
    ) -> Result<Vec<String>, Problem> {
        let sql = &file.sql;
        // Only the plan of the whole file shows whether it can do without its foreign key actions.
        let may_suspend_keys = contains_word(sql, "disable");
        if !OnlineRequest::is_possible(sql) && !may_suspend_keys {
            return self.apply_atomically(view, sql, &progress).await;
        }
        let state = self.state.clone();
        let caller = self.caller.clone();
        let planned = view.clone();
        let file = file.clone();
        let zone = SessionZone::of_connection(time_zone);
        let plan = move || planning::plan_start(&state, &caller, &planned, &file, zone);
        let plan = run_planner(self.state, self.caller, plan).await?;
        if plan.online_request.is_none() {
            return self.apply_atomically(view, sql, &progress).await;
        }
        // A refused bucket must fail the file before its first step.
        self.add_bucket_changes(&view, plan.script.buckets.clone(), SystemWrite::new()).await?;
        let mut warnings = Vec::new();
        if plan.script.locks_tables {
            warnings.push(format!("migration {}: {LOCK_WARNING}", progress.version));
        }
        let key = self.find_sealing_key(&view, sql)?;
        progress.step_count = plan.script.steps.len();
        progress.affected = plan.affected.iter().cloned().collect();
        let login = self.caller.login().map(str::to_owned);
        let creation = RunState::create(progress, &plan, key, time_zone.to_owned(), login)?;
        // The ledger's condition fails if another client has applied a file since the view.
        self.submit(MigrationLedger::read(&view)?.save(creation)?).await?;
        Ok(warnings)
    }

    /// The key that encrypts the stored steps of `sql`, if these can contain secrets.
    fn find_sealing_key(&self, view: &StateView, sql: &str) -> Result<Option<&VaultKey>, Problem> {
        if !vault_use::may_store_secrets(view, sql) {
            return Ok(None);
        }
        let key = self.state.limits().vault_key.as_ref();
        if !vault_use::calls_vault(view, sql) {
            return Ok(key);
        }
        Ok(Some(require_vault_key(key).map_err(|error| to_failure(&error))?))
    }

    /// Runs steps for a while. Returns the buckets to create once all have run.
    pub(super) async fn advance(&self, version: &str) -> Result<Vec<Value>, Problem> {
        let started = Instant::now();
        let Some(mut current) = self.read_current(version).await? else { return Ok(Vec::new()) };
        if current.plan.sealed_script.is_some() {
            let message = "this node cannot decrypt the steps of the migration: start it with the \
                           original Vault key, or run `aerodb migration revert`";
            return Err(sql_problem(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                message.to_owned(),
            ));
        }
        while current.run.progress.phase == MigrationPhase::Running
            && started.elapsed() < ADVANCE_TIME_MAX
        {
            let result = self.run_step(&current).await;
            let Some((view, run)) = self.read_run(version).await? else { return Ok(Vec::new()) };
            if run.progress.snapshot != current.run.progress.snapshot {
                // The file was reverted and started again, with another plan.
                return Ok(Vec::new());
            }
            // An error means nothing if another request has run the step in the meantime.
            if let Err(problem) = result
                && run.revision == current.run.revision
                && problem.code() != Code::Conflict
            {
                let steps = &current.plan.script.steps;
                let line = steps.get(run.progress.step).or(steps.last()).map(|step| step.line);
                return Err(problem.with(STEP_LINE, line));
            }
            (current.view, current.run) = (view, run);
        }
        if current.run.progress.phase != MigrationPhase::Ready {
            return Ok(Vec::new());
        }
        Ok(current.plan.script.buckets.iter().map(|bucket| json!(bucket)).collect())
    }

    async fn run_step(&self, current: &CurrentMigration) -> Result<(), Problem> {
        let CurrentMigration { view, run, plan } = current;
        // Later steps may depend on a constraint, and one that fails must stop the migration.
        for name in plan.originals.keys() {
            if run.progress.has_changes
                && let Some(collection) = view.collection(name)
                && builds::is_building(&collection)?
            {
                tokio::time::sleep(BUILD_POLL_INTERVAL).await;
                return Ok(());
            }
        }
        let Some(step) = plan.script.steps.get(run.progress.step) else {
            let mut ready = run.clone();
            ready.progress.phase = MigrationPhase::Ready;
            return self.submit(ready.save()?).await;
        };
        let result = match step.action.clone() {
            StepAction::Define { statements, is_rewrite, temporary } => {
                let plan_step = move |current: &CurrentMigration| {
                    let step = (&statements[..], is_rewrite, temporary.as_ref());
                    let (plan, next) = definitions::plan_step(
                        &current.view,
                        &current.plan,
                        current.run.clone(),
                        step,
                    )?;
                    Ok((plan, next.save()?))
                };
                return self.define(current, "sql_defined", Vec::new(), plan_step).await.map(drop);
            }
            StepAction::Retype { .. } => unreachable!("only a transaction converts rows in place"),
            StepAction::Run(statements) => {
                let sql = build_request(run, statements);
                let mut texts = sql.statements.iter();
                let has_inserts =
                    texts.any(|it| it.get(..6).is_some_and(|it| it.eq_ignore_ascii_case("insert")));
                if has_inserts || view.sql_schema().can_write(&sql) != Ok(false) {
                    return self.run_statements(run, sql.statements, step).await;
                }
                // Assertions can read far more rows outside the leader's transaction.
                let request = SqlRequest { mode: SqlMode::ReadOnly, ..SqlRequest::new(sql) };
                run_sql(self.state, self.caller, request).await?;
                return self.submit(run.clone().finish_step().save()?).await;
            }
            StepAction::Load(statements) if step.trigger_mode().is_load() => {
                return self.run_load(run, &statements, step).await;
            }
            StepAction::Load(statements) => {
                return self.run_statements(run, statements, step).await;
            }
            StepAction::Write { rows, head, .. }
                if !run.is_batched && run.progress.batches == 0 =>
            {
                return self.write_all(run, &rows, &head, step.trigger_mode()).await;
            }
            StepAction::Write { rows, head, .. } => {
                self.write_batch(run, &rows, &head, step.trigger_mode()).await
            }
            StepAction::Truncate { collections, partitions, .. } => {
                let truncation = proto::SqlTruncation { collections, partitions };
                return Box::pin(self.truncate(current, truncation)).await;
            }
            StepAction::Verify { rows, sqlstate, message } => {
                self.verify_batch(run, &rows, SqlState::decode(&sqlstate), &message).await
            }
        };
        match result {
            Err(problem)
                if exceeds_limit(&problem) && (WRITE_BATCH_ROWS_MAX >> run.halvings) > 1 =>
            {
                let mut smaller = run.clone();
                smaller.halvings += 1;
                self.submit(smaller.save()?).await
            }
            result => result,
        }
    }

    /// Commits a catalog change together with the write that `plan` returns, and then
    /// `statements`.
    async fn define(
        &self,
        current: &CurrentMigration,
        action: &str,
        statements: Vec<String>,
        plan: impl FnOnce(&CurrentMigration) -> Result<(DefinitionPlan, SystemWrite), Problem>
        + Send
        + 'static,
    ) -> Result<CommittedChange, Problem> {
        let state = self.state.clone();
        let planned = current.clone();
        let change = run_planner(self.state, self.caller, move || {
            let (plan, record) = plan(&planned)?;
            let changes = changes::list_changes(&state, &planned.view, &plan)?;
            let additions = proto::ApplyMigration { statements, ..Default::default() };
            Ok(OnlineChange { changes, record, additions })
        })
        .await?;
        let detail = describe_for_audit(&current.run.progress);
        change.commit(self.state, self.caller, action, detail).await
    }

    /// Runs a step's statements in one transaction, or each alone if that exceeds a limit.
    async fn run_statements(
        &self,
        run: &RunState,
        all: Vec<String>,
        step: &MigrationStep,
    ) -> Result<(), Problem> {
        let mode = step.trigger_mode();
        let mut next = run.clone();
        let count = all.len();
        if run.halvings == 0 {
            return match self
                .write(all, &step.copy_positions, mode, next.clone().finish_step())
                .await
            {
                Err(problem) if exceeds_limit(&problem) && count > 1 => {
                    next.halvings = 1;
                    self.submit(next.save()?).await
                }
                result => result,
            };
        }
        let done = usize::try_from(run.progress.batches).map_err(Problem::internal)?;
        next.progress.batches += 1;
        let next = if done + 1 < count { next } else { next.finish_step() };
        let copies = step.list_copies_in(done..done + 1);
        self.write(all.into_iter().skip(done).take(1).collect(), &copies, mode, next).await
    }

    /// Like [`Self::run_statements`], but halves a batch that exceeds a limit, because a deletion
    /// in replica mode may have to commit with the statements after it.
    async fn run_load(
        &self,
        run: &RunState,
        all: &[String],
        step: &MigrationStep,
    ) -> Result<(), Problem> {
        let mode = step.trigger_mode();
        let done = usize::try_from(run.progress.batches).map_err(Problem::internal)?;
        let count_max = (all.len() >> run.halvings).max(1);
        let batch: Vec<String> = all.iter().skip(done).take(count_max).cloned().collect();
        let count = batch.len();
        let is_large = batch.iter().map(String::len).sum::<usize>() > SLOW_BATCH_BYTES_MIN;
        let mut next = run.clone();
        next.progress.batches += u64::try_from(count).map_err(Problem::internal)?;
        let next = if done + count < all.len() { next } else { next.finish_step() };
        match self.write(batch, &step.list_copies_in(done..done + count), mode, next).await {
            Err(problem)
                if count > 1
                    && (exceeds_limit(&problem) || (is_large && is_too_slow(&problem))) =>
            {
                let mut smaller = run.clone();
                smaller.halvings += 1;
                self.submit(smaller.save()?).await
            }
            result => result,
        }
    }

    /// Runs data statements, and stores `next` in the same transaction.
    async fn write(
        &self,
        statements: Vec<String>,
        copy_positions: &[u32],
        mode: TriggerMode,
        mut next: RunState,
    ) -> Result<(), Problem> {
        self.state.acquire_write()?;
        let unchanged = next.save()?;
        (next.progress.has_changes, next.progress.has_writes) = (true, true);
        next.only_drops_columns = false;
        let mut write = next.save()?;
        // In a load, `batches` counts statements, so it does not identify the first batch.
        if next.progress.batches <= 1 || mode.is_load() {
            let detail = describe_for_audit(&next.progress);
            write = with_audit_entry(write, self.caller, "sql_executed", "sql", detail)?;
        }
        let mut sql = build_request(&next, statements);
        sql.copy_positions = copy_positions.to_vec();
        sql.settings.extend(mode.list_settings());
        let command = proto::Command {
            op: Some(Op::RunSql(sql)),
            skips_triggers: mode != TriggerMode::Origin,
            audit: Some(write.message()),
            ..Default::default()
        };
        self.state.submit(self.caller, command).await?;
        // The leader skips `audit` if the statements changed nothing.
        match self.read_run(&next.progress.version).await? {
            Some((_, run)) if run.revision == next.revision => self.submit(unchanged).await,
            _ => Ok(()),
        }
    }

    /// The first value of a query's first row, which must be a string.
    pub(super) async fn query_string(&self, query: String) -> Result<Option<String>, Problem> {
        query_string(self.state, self.caller, query).await
    }

    /// The condition for the next batch of `rows`, and the state after that batch.
    async fn select_batch(
        &self,
        run: &RunState,
        rows: &RowSelection,
        rows_max: u64,
    ) -> Result<(String, RunState), Problem> {
        let after = run.cursor.as_deref();
        let Some(query) = rows.render_bound_query(after, rows_max >> run.halvings) else {
            return Ok((format!("({})", rows.filter), run.clone().finish_step()));
        };
        let bound = self.query_string(query).await?;
        let condition = rows.render_batch(after, bound.as_deref());
        let mut next = run.clone();
        next.progress.batches += 1;
        next.cursor = bound;
        Ok((condition, if next.cursor.is_none() { next.finish_step() } else { next }))
    }

    /// Writes all rows of a step in one transaction, or switches the step to batches. An attempt
    /// that timed out cannot commit after that, because the progress has changed.
    async fn write_all(
        &self,
        run: &RunState,
        rows: &RowSelection,
        head: &str,
        mode: TriggerMode,
    ) -> Result<(), Problem> {
        let statement = format!("{head} where ({})", rows.filter);
        match self.write(vec![statement], &[], mode, run.clone().finish_step()).await {
            Err(problem) if exceeds_limit(&problem) || is_too_slow(&problem) => {
                let mut batched = run.clone();
                batched.is_batched = true;
                self.submit(batched.save()?).await
            }
            result => result,
        }
    }

    async fn write_batch(
        &self,
        run: &RunState,
        rows: &RowSelection,
        head: &str,
        mode: TriggerMode,
    ) -> Result<(), Problem> {
        let (condition, next) = self.select_batch(run, rows, WRITE_BATCH_ROWS_MAX).await?;
        self.write(vec![format!("{head} where {condition}")], &[], mode, next).await
    }

    async fn verify_batch(
        &self,
        run: &RunState,
        rows: &RowSelection,
        sqlstate: SqlState,
        message: &str,
    ) -> Result<(), Problem> {
        let (condition, next) = self.select_batch(run, rows, VERIFY_BATCH_ROWS_MAX).await?;
        let RowSelection { table, alias, key, .. } = rows;
        let key = key.as_deref().unwrap_or("'unknown'");
        let query = format!("select {key}::text from {table} {alias} where {condition} limit 1");
        match fetch_string(self.state, self.caller, build_request(run, vec![query])).await? {
            Some(found) => Err(sql_problem(sqlstate, format!("{message} (key {found})"))),
            None => self.submit(next.save()?).await,
        }
    }

    pub(super) async fn finish(&self, version: &str) -> Result<(), Problem> {
        let Some((view, run)) = self.read_run(version).await? else { return Ok(()) };
        let progress = &run.progress;
        if progress.phase != MigrationPhase::Ready {
            return Err(report_unfinished(progress));
        }
        let mut ledger = MigrationLedger::read(&view)?;
        ledger.record(progress.to_applied(self.state.now_ms()));
        let write = ledger.save(run.remove()?)?;
        let detail = describe_for_audit(progress);
        let write = with_audit_entry(write, self.caller, "sql_migration_applied", "sql", detail)?;
        let result = self.submit(write).await;
        // Another client may have finished it first.
        if self.read_run(version).await?.is_none() { Ok(()) } else { result }
    }

    /// Restores the definitions, and returns the collections whose rows have to be restored.
    pub(super) async fn revert(&self, version: &str) -> Result<Vec<String>, Problem> {
        let Some(current) = self.read_current(version).await? else { return Ok(Vec::new()) };
        let has_writes = current.run.progress.has_writes;
        let plan_revert = move |current: &CurrentMigration| {
            let CurrentMigration { view, run, plan } = current;
            let mut next = run.clone();
            next.progress.phase = MigrationPhase::Reverting;
            next.withheld.clear();
            next.dropped_sequences.clear();
            next.restarted_sequences.clear();
            let mut reverted = definitions::plan_revert(view, plan, run, has_writes)?;
            if has_writes {
                next.withheld = definitions::close_functions(plan, &mut reverted);
            }
            Ok((reverted, next.save()?))
        };
        let restores =
            definitions::list_sequence_restores(&current.view, &current.plan, &current.run)?;
        let reverted = self.define(&current, "sql_defined", restores, plan_revert).await?;
        reverted.wait(self.state).await?;
        Ok(current.plan.affected.iter().filter(|_| has_writes).cloned().collect())
    }

    pub(super) async fn finish_revert(&self, version: &str) -> Result<(), Problem> {
        let Some(current) = self.read_current(version).await? else { return Ok(()) };
        if current.run.progress.phase != MigrationPhase::Reverting {
            return Err(report_unfinished(&current.run.progress));
        }
        let plan_revert = |current: &CurrentMigration| {
            let CurrentMigration { view, run, plan } = current;
            Ok((definitions::plan_revert(view, plan, run, false)?, run.remove()?))
        };
        let reverted =
            self.define(&current, "sql_migration_reverted", Vec::new(), plan_revert).await?;
        self.wait_for_constraints(&reverted).await
    }

    /// Waits until the constraints that a revert has restored are enforced.
    pub(super) async fn wait_for_constraints(
        &self,
        reverted: &CommittedChange,
    ) -> Result<(), Problem> {
        // Rows that were written while a constraint was missing can violate it.
        let advice = "the migration was reverted, but this constraint is not enforced; drop it, \
                      fix the rows and create it again";
        reverted.wait(self.state).await.map(drop).map_err(|it| it.advising(advice))
    }
}

/// Runs a read-only query, and returns the first value of its first row if that is a string.
pub(crate) async fn query_string(
    state: &ApiState,
    caller: &Caller,
    query: String,
) -> Result<Option<String>, Problem> {
    let sql = proto::RunSql { statements: vec![query], ..Default::default() };
    fetch_string(state, caller, sql).await
}

/// The request for `statements` in the time zone of `run`.
fn build_request(run: &RunState, statements: Vec<String>) -> proto::RunSql {
    let mut sql = proto::RunSql { statements, ..Default::default() };
    if SessionZone::of_connection(&run.time_zone).is_default() {
        sql.settings.insert("timezone".to_owned(), "UTC".to_owned());
    } else {
        sql.settings.insert(SessionZone::CONNECTION_SETTING.to_owned(), run.time_zone.clone());
    }
    sql
}

async fn fetch_string(
    state: &ApiState,
    caller: &Caller,
    sql: proto::RunSql,
) -> Result<Option<String>, Problem> {
    let request = SqlRequest { mode: SqlMode::ReadOnly, ..SqlRequest::new(sql) };
    let outcome = run_sql(state, caller, request).await?;
    let json = outcome.results.results.first().map_or(&b"[]"[..], |set| &set.json[..]);
    let rows: Value = serde_json::from_slice(json).map_err(Problem::internal)?;
    Ok(rows[0][0].as_str().map(str::to_owned))
}

/// Whether the file is current or applied. Fails if it differs, or another file is current.
pub(super) fn is_started(view: &StateView, version: &str, checksum: &str) -> Result<bool, Problem> {
    let applied = MigrationLedger::read(view)?.applied.into_iter().find(|it| it.version == version);
    let known = match (applied, RunState::read(view)?) {
        (Some(applied), _) => applied.checksum,
        (None, Some(run)) if run.progress.version == version => run.progress.checksum,
        (None, Some(run)) => return Err(report_unfinished(&run.progress)),
        (None, None) => return Ok(false),
    };
    if known == checksum {
        return Ok(true);
    }
    Err(sql_problem(
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("migration {version} has already run with other content"),
    ))
}

/// Whether a large transaction could not commit in time, as on a table that others keep writing to.
fn is_too_slow(problem: &Problem) -> bool {
    [429, 504].contains(&problem.status().as_u16())
}

pub(super) fn describe_for_audit(progress: &MigrationProgress) -> Value {
    json!({ "migration": progress.version, "name": progress.name, "checksum": progress.checksum })
}
