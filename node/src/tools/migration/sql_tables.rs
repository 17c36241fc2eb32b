//! Installs a PostgreSQL project's SQL definitions after its data has been copied.

use std::collections::BTreeSet;

use aerodb_migration::{AdoptionPlan, CollectionPlan, IdCounter, NoteKind, PlanNote, ProjectPlan};
use serde_json::{Value, json};

use super::cluster::PlanConflict;
use super::compare::GENERATED;
use super::ledger::{EarlierMoves, MoveLedger, SettledParts};
use super::result::MoveResult;
use crate::shared::client::{ApiRequest, ClusterClient, Error};

/// Where the ledger records that the jobs have been scheduled.
const JOBS: &str = "_cron";
/// Where the ledger records the scripts of definitions that the cluster has had.
const SCRIPTS: &str = "_sql";

/// The state of a project's SQL definitions in the cluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SqlState {
    /// They are not installed yet, and the cluster accepts them.
    Pending,
    /// This or an earlier run has installed them.
    Installed,
    /// The cluster rejects them, for this reason.
    Refused(String),
}

/// The SQL definitions of a migration.
pub(super) struct SqlMigration {
    pub(super) adoption: AdoptionPlan,
    pub(super) state: SqlState,
    /// The collections that are SQL tables in the cluster.
    pub(super) tables: BTreeSet<String>,
}

/// The reason why the cluster refuses a request, or the error if repeating the request can help.
fn explain_refusal(error: Error) -> anyhow::Result<String> {
    let reason = error.problem().and_then(|problem| {
        [400, 403, 409, 413, 422].contains(&problem.status).then(|| problem.reason())
    });
    reason.ok_or_else(|| error.into())
}

/// The note on a plan that is migrated without its SQL definitions.
pub(super) fn describe_refusal(reason: &str) -> PlanNote {
    let text = format!("SQL tables, functions and triggers are not created or changed: {reason}");
    PlanNote::new(NoteKind::Missing, "SQL definitions", text)
        .advise("migrate into a new cluster, or apply the definitions with `aerodb sql`")
}

impl SqlMigration {
    pub(super) fn new(adoption: AdoptionPlan) -> Self {
        Self { adoption, state: SqlState::Pending, tables: BTreeSet::new() }
    }

    /// Asks the cluster whether it accepts the definitions. A collection whose schema is kept
    /// because of one of the `conflicts` cannot become a table.
    pub(super) async fn check(
        &mut self,
        client: &ClusterClient,
        conflicts: &mut Vec<PlanConflict>,
    ) -> anyhow::Result<()> {
        match client.send(&ApiRequest::get("/admin/sql/definitions")).await {
            Ok(response) => {
                let listed: Value = response.json()?;
                let tables = listed["tables"].as_array().into_iter().flatten();
                let names = tables.filter_map(|table| table["collection"].as_str());
                self.tables = names.map(str::to_owned).collect();
            }
            Err(error) => {
                self.state = SqlState::Refused(explain_refusal(error)?);
                return Ok(());
            }
        }
        conflicts.retain(|conflict| conflict.blocks || !self.tables.contains(&conflict.name));
        let mut kept = conflicts.iter().filter(|conflict| !conflict.blocks);
        self.state = match kept.find(|it| self.adoption.collections.contains(&it.name)) {
            Some(conflict) => SqlState::Refused(format!("{} has another schema", conflict.name)),
            None => self.send(client, true).await?,
        };
        Ok(())
    }

    async fn send(&self, client: &ClusterClient, is_dry_run: bool) -> anyhow::Result<SqlState> {
        // A dry run omits the sequence start values: it compares the script with the installed
        // definitions, whose original start values have been restored.
        let starts = if is_dry_run { "" } else { self.adoption.sequence_starts.as_str() };
        let body = json!({
            "sql": format!("{}{starts}", self.adoption.script),
            "collections": self.adoption.collections,
            "native_collections": self.adoption.native_collections,
            "dry_run": is_dry_run,
        });
        Ok(match client.send(&ApiRequest::post("/admin/sql/adopt").json(&body)?).await {
            Ok(response) => {
                let result: Value = response.json()?;
                let is_pending = is_dry_run && result["was_installed"] != true;
                if is_pending { SqlState::Pending } else { SqlState::Installed }
            }
            Err(error) => SqlState::Refused(explain_refusal(error)?),
        })
    }

    /// Installs the definitions, unless one of their collections is `missing`.
    pub(super) async fn install(
        &mut self,
        client: &ClusterClient,
        missing: &BTreeSet<String>,
    ) -> anyhow::Result<()> {
        self.state = match self.adoption.collections.iter().find(|name| missing.contains(*name)) {
            Some(name) => SqlState::Refused(format!("collection {name} could not be created")),
            None => self.send(client, false).await?,
        };
        if self.state == SqlState::Installed {
            self.tables.extend(self.adoption.collections.iter().cloned());
        }
        Ok(())
    }

    /// Has the cluster pack the rows that were copied before their tables existed. That continues
    /// in the background, and keeps the revisions on which the ledger relies.
    pub(super) async fn pack_rows(
        &self,
        client: &ClusterClient,
        result: &mut MoveResult,
    ) -> anyhow::Result<()> {
        let collections = &self.adoption.collections;
        // An empty list would vacuum the whole database.
        if collections.is_empty() {
            return Ok(());
        }
        let request =
            ApiRequest::post("/admin/vacuum").json(&json!({ "collections": collections }))?;
        if let Err(error) = client.send(&request).await {
            let reason = explain_refusal(error)?;
            result.remark(format!("the rows take more space until `aerodb vacuum`: {reason}"));
        }
        Ok(())
    }

    /// Whether the cluster keeps the definitions of an earlier run, which differ from these.
    pub(super) fn is_outdated(&self) -> bool {
        matches!(self.state, SqlState::Refused(_))
            && self.adoption.collections.iter().any(|it| self.tables.contains(it))
    }

    /// Fails the run if the source has changed its definitions and the cluster has not followed. A
    /// change that was made only in the cluster is the user's choice.
    pub(super) async fn compare_with_earlier_runs(
        &self,
        client: &ClusterClient,
        result: &mut MoveResult,
    ) -> anyhow::Result<()> {
        let script = &self.adoption.script;
        if EarlierMoves::read(client, SCRIPTS, 0).await?.have_moved(script) {
            return Ok(());
        }
        if self.is_outdated() {
            let why = "they differ from the cluster's, which are kept, so a new policy or REVOKE \
                       would not apply; make the same change in the cluster, or use a new one";
            result.refuse("SQL definitions", why);
        } else if self.state == SqlState::Installed {
            let mut ledger = MoveLedger::new(SCRIPTS, 0);
            ledger.note_document(script);
            ledger.save(client).await?;
        }
        Ok(())
    }

    /// Adapts the plan without SQL to a cluster that refuses the definitions. If an earlier
    /// migration has installed tables, they and the files keep their policies.
    pub(super) fn adapt_fallback(&self, plan: &mut ProjectPlan) {
        let SqlState::Refused(reason) = &self.state else { return };
        plan.notes.insert(0, describe_refusal(reason));
        let was_installed = self.is_outdated();
        for collection in &mut plan.collections {
            let is_files = collection.name == "_objects";
            if self.tables.contains(&collection.name) || (was_installed && is_files) {
                collection.policies.clear();
            }
        }
    }

    /// The plan of a table whose generated columns the cluster computes, if it has any.
    pub(super) fn mark_generated(&self, planned: &CollectionPlan) -> Option<CollectionPlan> {
        let columns = self.adoption.generated_columns.get(&planned.name);
        let columns = columns.filter(|_| self.tables.contains(&planned.name))?;
        let mut marked = planned.clone();
        let defaults = marked.definition.entry("defaults").or_insert_with(|| json!({}));
        for column in columns {
            defaults[column.as_str()] = GENERATED.into();
        }
        Some(marked)
    }

    /// The source's counter of a collection's integer IDs.
    pub(super) fn find_counter(&self, planned: &CollectionPlan) -> Option<IdCounter> {
        self.adoption.id_counters.get(&planned.name).copied()
    }

    /// Reports the rows that violate a foreign key which only SQL enforces.
    pub(super) async fn verify_keys(
        &self,
        client: &ClusterClient,
        result: &mut MoveResult,
    ) -> anyhow::Result<()> {
        if self.state != SqlState::Installed {
            return Ok(());
        }
        for check in &self.adoption.key_checks {
            let body = json!({ "sql": check.query, "read_only": true });
            match client.send(&ApiRequest::post("/admin/sql").json(&body)?).await {
                Ok(response) => {
                    let found: Value = response.json()?;
                    if let Some(values) = found["results"][0]["rows"].get(0) {
                        let why = format!(
                            "the key {values} references no row; the constraint is enforced for \
                             new writes, so fix or delete such rows"
                        );
                        result.refuse(check.subject.as_str(), why);
                    }
                }
                // A large table exceeds the limits of one query.
                Err(Error::Problem(problem)) => {
                    let (subject, reason) = (&check.subject, problem.reason());
                    result.remark(format!("{subject}: the rows could not be verified: {reason}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Schedules the source's jobs. Unless `replaces` is set, that happens only once, so that a job
    /// which was unscheduled in the cluster does not come back.
    pub(super) async fn schedule_jobs(
        &self,
        client: &ClusterClient,
        replaces: bool,
        result: &mut MoveResult,
    ) -> anyhow::Result<()> {
        if self.state != SqlState::Installed || self.adoption.jobs.is_empty() {
            return Ok(());
        }
        if !replaces && EarlierMoves::read(client, JOBS, 0).await?.settled.all {
            result.remark("jobs: an earlier run scheduled them; use --replace to do so again");
            return Ok(());
        }
        let refused = result.refused_count;
        for (name, sql) in &self.adoption.jobs {
            let call = ApiRequest::post("/admin/sql").json(&json!({ "sql": sql }))?;
            match client.send(&call).await {
                Ok(_) => result.remark(format!("job {name} is scheduled")),
                Err(error) => result.refuse(format!("job {name}"), explain_refusal(error)?),
            }
        }
        if result.refused_count > refused {
            return Ok(());
        }
        MoveLedger::new(JOBS, 0).settle(client, SettledParts { policies: true, all: true }).await
    }

    /// Advances the cluster's sequences to their values in the source.
    pub(super) async fn advance_sequences(
        &self,
        client: &ClusterClient,
        result: &mut MoveResult,
    ) -> anyhow::Result<()> {
        if self.state != SqlState::Installed && self.tables.is_empty() {
            return Ok(());
        }
        for sql in &self.adoption.sequence_updates {
            let call = ApiRequest::post("/admin/sql").json(&json!({ "sql": sql }))?;
            if let Err(error) = client.send(&call).await {
                result.refuse(sql.as_str(), explain_refusal(error)?);
            }
        }
        Ok(())
    }
}
