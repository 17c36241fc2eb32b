//! The documents of `_sql_migrations`: the ledger, and the current migration's plan and progress.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api_core::access::TypedCollection;
use aerodb_api_http::error::Problem;
use aerodb_ddl::MigrationSteps;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::{MIGRATION_LEDGER_ID, MIGRATIONS};
use aerodb_engine::{StateView, VaultKey};
use aerodb_proto::precondition::Kind as Condition;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};
use utoipa::ToSchema;

use crate::base::errors::sql_problem;

/// Only one migration can insert this document.
const PROGRESS_ID: &str = "progress";
/// The part of a plan that one document holds. Escaping can double it.
const CHUNK_BYTES_MAX: usize = 256 << 10;
/// The start of the versions of scripts that are not files.
pub(crate) const SCRIPT_PREFIX: &str = "script-";
/// The start of the versions of the parts in which a client applies a large file. They have the
/// file's name, and are forgotten once the file itself is recorded.
pub(crate) const PART_PREFIX: &str = "part-";
/// The scripts that the ledger remembers, so that their clients can see that they were applied.
const SCRIPTS_MAX: usize = 100;

/// A value as JSON in a string, because its keys need not be valid field names.
#[derive(Serialize, Deserialize)]
struct StoredJson {
    json: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: u64,
}

/// A migration that was applied.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub(crate) struct AppliedMigration {
    pub(crate) version: String,
    pub(crate) name: String,
    /// The SHA-256 digest of the script.
    pub(crate) checksum: String,
    pub(crate) applied_at: String,
    /// Whether it was recorded without being run.
    pub(crate) is_marked: bool,
}

/// The applied migrations.
#[derive(Clone)]
pub(crate) struct MigrationLedger {
    pub(crate) applied: Vec<AppliedMigration>,
    revision: Option<u64>,
}

/// The phase of an unfinished migration.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MigrationPhase {
    #[default]
    Running,
    /// All steps have run.
    Ready,
    Reverting,
}

/// How far the current migration is.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub(crate) struct MigrationProgress {
    pub(crate) version: String,
    pub(crate) name: String,
    pub(crate) checksum: String,
    /// The snapshot from before the first step.
    pub(crate) snapshot: String,
    pub(crate) phase: MigrationPhase,
    /// The number of finished steps.
    pub(crate) step: usize,
    pub(crate) step_count: usize,
    /// The number of finished batches of the current step.
    pub(crate) batches: u64,
    /// Whether a step has changed definitions or rows.
    pub(crate) has_changes: bool,
    /// Whether a step has written or dropped rows.
    pub(crate) has_writes: bool,
    /// The collections that a revert restores from the snapshot if `has_writes` is true.
    pub(crate) affected: Vec<String>,
}

/// The progress, with what only the runner needs.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct RunState {
    pub(crate) progress: MigrationProgress,
    /// The last key that the current step has covered.
    pub(crate) cursor: Option<String>,
    /// How often the batches of the current step were halved.
    pub(crate) halvings: u32,
    /// Whether the current step did not fit into one transaction.
    #[serde(default)]
    pub(crate) is_batched: bool,
    /// Whether `has_writes` is true only because of dropped columns, which the catalog can restore
    /// in rows that have not been written since.
    #[serde(default)]
    pub(crate) only_drops_columns: bool,
    /// The last values of the earlier sequences that were dropped, by their quoted names.
    #[serde(default)]
    pub(crate) dropped_sequences: BTreeMap<String, i64>,
    /// The next values of those that had been restarted, whose last value can be out of bounds.
    #[serde(default)]
    pub(crate) restarted_sequences: BTreeMap<String, i64>,
    /// The grantees of closed functions, by the checksum of their source.
    pub(crate) withheld: BTreeMap<String, Vec<String>>,
    /// The `TimeZone` of the connection that has started the migration. Empty means UTC.
    #[serde(default)]
    pub(crate) time_zone: String,
    /// The user name of that connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) login: Option<String>,
    chunk_count: usize,
    #[serde(skip)]
    pub(crate) revision: u64,
}

/// What is known about a migration before its first step.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct MigrationPlan {
    pub(crate) script: MigrationSteps,
    /// Replaces `script` in the stored plan of a file that can contain Vault secrets, and stays set
    /// on a node that cannot decrypt it. A revert needs no steps, so it works without the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sealed_script: Option<String>,
    /// The earlier SQL files that the migration changes; `None` for those that it creates.
    pub(crate) originals: BTreeMap<String, Option<String>>,
    /// The collections that clients cannot access until the last step.
    pub(crate) closed: BTreeSet<String>,
    /// The fingerprints of the functions and views that stay available.
    pub(crate) open_functions: BTreeSet<String>,
    /// The earlier policies of files, which stay in effect until the last step.
    #[serde(with = "super::policy_bodies")]
    pub(crate) file_policies: Vec<aerodb_proto::Policy>,
    /// The existing collections whose rows the migration can change.
    pub(crate) affected: BTreeSet<String>,
    /// Set if the file runs in steps even if it fits into one transaction.
    #[serde(skip)]
    pub(crate) online_request: Option<OnlineRequest>,
    /// The collections that its definitions lock if it runs as one transaction.
    #[serde(skip)]
    pub(crate) altered: BTreeSet<String>,
    /// The revision on which the migration was planned.
    #[serde(default)]
    pub(crate) start_revision: u64,
    /// The schema and name of each sequence at that revision.
    #[serde(default)]
    pub(crate) sequences: BTreeSet<(String, String)>,
    /// The same for those that were ID counters, by the ID of their collection.
    #[serde(default)]
    pub(crate) counters: BTreeMap<String, (String, String)>,
    /// The IDs that the collections in `originals` had then, by which a revert finds renamed ones.
    #[serde(default)]
    pub(crate) collection_ids: BTreeMap<String, u32>,
}

/// Why a file runs in steps although it could be one transaction.
#[derive(Clone, Copy)]
pub(crate) enum OnlineRequest {
    NoTransaction,
    ConcurrentIndex,
    Batched,
}

/// Refuses other definitions during a migration, whose stored steps assume its own.
pub fn check_idle(view: &StateView) -> Result<(), Problem> {
    match read_progress(view)? {
        Some(progress) => Err(report_unfinished(&progress)),
        None => Ok(()),
    }
}

pub(crate) fn report_unfinished(progress: &MigrationProgress) -> Problem {
    let message = format!(
        "migration {} is unfinished; run `aerodb migration resume` or `aerodb migration revert`",
        progress.version
    );
    sql_problem(sqlstate::OBJECT_IN_USE, message)
}

pub(crate) fn compute_checksum(text: &str) -> String {
    hex::encode(Sha256::digest(text))
}

fn encode(value: &impl Serialize) -> Result<StoredJson, Problem> {
    Ok(StoredJson { json: serde_json::to_string(value).map_err(Problem::internal)?, revision: 0 })
}

fn read<T: DeserializeOwned>(view: &StateView, id: &str) -> Result<Option<(T, u64)>, Problem> {
    let Some(stored) = MIGRATIONS.get::<StoredJson>(view, id)? else { return Ok(None) };
    Ok(Some((serde_json::from_str(&stored.json).map_err(Problem::internal)?, stored.revision)))
}

pub(crate) fn read_progress(view: &StateView) -> Result<Option<MigrationProgress>, Problem> {
    Ok(RunState::read(view)?.map(|run| run.progress))
}

impl MigrationLedger {
    pub(crate) fn read(view: &StateView) -> Result<Self, Problem> {
        let (applied, revision) = read::<Vec<AppliedMigration>>(view, MIGRATION_LEDGER_ID)?.unzip();
        Ok(Self { applied: applied.unwrap_or_default(), revision })
    }

    pub(crate) fn record(&mut self, migration: AppliedMigration) {
        self.applied.retain(|it| it.version != migration.version);
        if !migration.version.starts_with(PART_PREFIX) {
            self.applied
                .retain(|it| !it.version.starts_with(PART_PREFIX) || it.name != migration.name);
        }
        self.applied.push(migration);
        let is_script = |it: &AppliedMigration| it.version.starts_with(SCRIPT_PREFIX);
        if self.applied.iter().filter(|it| is_script(it)).count() > SCRIPTS_MAX
            && let Some(oldest) = self.applied.iter().position(is_script)
        {
            self.applied.remove(oldest);
        }
    }

    /// Stores the ledger, unless it has changed since it was read.
    pub(crate) fn save(&self, write: SystemWrite) -> Result<SystemWrite, Problem> {
        let condition = self.revision.map_or(Condition::IfAbsent(true), Condition::IfRevision);
        Ok(write.put(&MIGRATIONS, MIGRATION_LEDGER_ID, &encode(&self.applied)?)?.when(condition))
    }
}

impl MigrationProgress {
    /// The entry of the ledger for this migration.
    pub(crate) fn to_applied(&self, now_ms: u64) -> AppliedMigration {
        AppliedMigration {
            version: self.version.clone(),
            name: self.name.clone(),
            checksum: self.checksum.clone(),
            applied_at: aerodb_engine::rfc3339(now_ms),
            is_marked: false,
        }
    }
}

impl RunState {
    /// A write that fails if there is a current migration.
    pub(crate) fn require_none() -> Result<SystemWrite, Problem> {
        Ok(SystemWrite::new().get(&MIGRATIONS, PROGRESS_ID)?.when(Condition::IfAbsent(true)))
    }

    pub(crate) fn read(view: &StateView) -> Result<Option<Self>, Problem> {
        Ok(read::<Self>(view, PROGRESS_ID)?.map(|(run, revision)| Self { revision, ..run }))
    }

    /// Stores a new migration, unless there is a current one.
    pub(crate) fn create(
        progress: MigrationProgress,
        plan: &MigrationPlan,
        sealing_key: Option<&VaultKey>,
        time_zone: String,
        login: Option<String>,
    ) -> Result<SystemWrite, Problem> {
        let mut stored = serde_json::to_value(plan).map_err(Problem::internal)?;
        if let Some(key) = sealing_key {
            let script = std::mem::replace(&mut stored["script"], json!(MigrationSteps::default()));
            let sealed = key.encrypt(&progress.checksum, script.to_string());
            stored["sealed_script"] =
                sealed.ok_or_else(|| Problem::internal("cannot encrypt the plan"))?.into();
        }
        let encoded = encode(&stored)?;
        let mut write = SystemWrite::new();
        let mut chunk_count = 0_usize;
        let mut rest = encoded.json.as_str();
        while !rest.is_empty() {
            let (chunk, after) = rest.split_at(rest.floor_char_boundary(CHUNK_BYTES_MAX));
            let document = StoredJson { json: chunk.to_owned(), revision: 0 };
            write = write.put(&MIGRATIONS, &format!("plan-{chunk_count}"), &document)?;
            (rest, chunk_count) = (after, chunk_count + 1);
        }
        let run = Self { progress, time_zone, login, chunk_count, ..Self::default() };
        Ok(write.insert(&MIGRATIONS, PROGRESS_ID, &encode(&run)?)?)
    }

    pub(crate) fn read_plan(
        &self,
        view: &StateView,
        key: Option<&VaultKey>,
    ) -> Result<MigrationPlan, Problem> {
        let mut json = String::new();
        for chunk in 0..self.chunk_count {
            let stored = MIGRATIONS.get::<StoredJson>(view, &format!("plan-{chunk}"))?;
            json.extend(stored.map(|it| it.json));
        }
        let mut plan: MigrationPlan = serde_json::from_str(&json).map_err(Problem::internal)?;
        let sealed = plan.sealed_script.as_ref();
        if let Some(script) = sealed.and_then(|it| key?.decrypt(&self.progress.checksum, it)) {
            plan.script = serde_json::from_str(&script).map_err(Problem::internal)?;
            plan.sealed_script = None;
        }
        Ok(plan)
    }

    /// The state after the current step.
    pub(crate) fn finish_step(mut self) -> Self {
        self.progress.step += 1;
        (self.progress.batches, self.cursor, self.halvings) = (0, None, 0);
        self.is_batched = false;
        self
    }

    /// Stores the state, unless another request has since it was read.
    pub(crate) fn save(&self) -> Result<SystemWrite, Problem> {
        let write = SystemWrite::new().put(&MIGRATIONS, PROGRESS_ID, &encode(self)?)?;
        Ok(write.when(Condition::IfRevision(self.revision)))
    }

    /// Deletes the state and the plan, under the same condition.
    pub(crate) fn remove(&self) -> Result<SystemWrite, Problem> {
        let write = SystemWrite::new().delete(&MIGRATIONS, PROGRESS_ID)?;
        let mut write = write.when(Condition::IfRevision(self.revision));
        for chunk in 0..self.chunk_count {
            write = write.delete(&MIGRATIONS, &format!("plan-{chunk}"))?;
        }
        Ok(write)
    }
}
