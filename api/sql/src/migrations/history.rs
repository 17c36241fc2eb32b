//! The SQL, author, duration and error of recent migrations, for people to read.
//!
//! Only the ledger decides whether a file is applied. The history is written after each action, so
//! that it can have the duration of a commit and the error of one that was rolled back.

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::redaction::{RedactedValues, contains_word, redact_literals};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::classify_script;
use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::{SqlMigrationFile, vault_use};
use crate::catalog::migration_records::{MigrationLedger, compute_checksum, read_progress};

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::routes::admin::sql::migrations::history";

/// The list of runs, and the SQL of each under the checksum of its version.
const HISTORY: SystemCollection =
    SystemCollection { name: "_sql_migration_runs", indexes: &[], history_seconds: 0 };
const LIST_ID: &str = "runs";
/// The size of the list, which fits about 1,500 runs. The oldest ones are removed.
const LIST_BYTES_MAX: usize = 256 << 10;
/// The part of a file that is kept. It fits into a document even if every byte is escaped.
const SQL_BYTES_MAX: usize = 128 << 10;
const MESSAGE_CHARACTERS_MAX: usize = 1_000;
/// The files in one write.
pub(super) const WRITE_FILES_MAX: usize = 4;
/// How often a write is tried while other clients change the list.
const ATTEMPTS_MAX: usize = 3;

/// The latest attempt to apply a migration.
#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct MigrationRun {
    version: String,
    name: String,
    /// The email address of the admin who started it. Null for a service key.
    author: Option<String>,
    started_at_ms: u64,
    /// The time until it was applied, including any interruption.
    duration_ms: Option<u64>,
    /// Whether only the start of its SQL was kept.
    is_truncated: bool,
    failure: Option<MigrationFailure>,
}

/// Why a migration failed.
#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
struct MigrationFailure {
    /// Only for owners, developers and the service key, because it can quote values.
    message: Option<String>,
    sqlstate: Option<String>,
    /// The line in the file.
    line: Option<u64>,
}

#[derive(Default, Serialize, Deserialize)]
struct StoredRuns {
    runs: Vec<MigrationRun>,
    #[serde(rename = "_revision", default, skip_serializing)]
    revision: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct StoredSql {
    sql: String,
    /// Whether the file's errors can quote a Vault secret.
    #[serde(default)]
    uses_vault: bool,
}

/// What a request has done.
#[derive(Clone, Copy)]
pub(super) enum MigrationEvent<'a> {
    /// It started or marked these files.
    Started(&'a [SqlMigrationFile]),
    /// It ran steps of this version.
    Continued(&'a str),
}

/// Records the events of one request.
pub(super) struct HistoryRecorder<'a> {
    pub(super) state: &'a ApiState,
    pub(super) caller: &'a Caller,
    pub(super) started_at_ms: u64,
}

impl HistoryRecorder<'_> {
    /// Does not fail, because the client must learn the result of the migration itself.
    pub(super) async fn record(&self, event: MigrationEvent<'_>, error: Option<&Problem>) {
        // The client retries these, and they say nothing about the file.
        if error.is_some_and(|it| [429, 503, 504].contains(&it.status().as_u16())) {
            return;
        }
        for attempt in 1..=ATTEMPTS_MAX {
            let Err(problem) = self.try_record(event, error).await else { return };
            if attempt == ATTEMPTS_MAX || problem.status().is_server_error() {
                tracing::warn!(
                    target: LOG_TARGET,
                    error = problem.detail(),
                    "cannot update the migration history"
                );
                return;
            }
        }
    }

    async fn try_record(
        &self,
        event: MigrationEvent<'_>,
        error: Option<&Problem>,
    ) -> Result<(), Problem> {
        let (view, _) = self.state.read(self.caller, ReadConsistency::Linearizable).await?;
        let mut list: StoredRuns = HISTORY.get(&view, LIST_ID)?.unwrap_or_default();
        let before = list.runs.clone();
        let mut write = SystemWrite::new();
        let applied = MigrationLedger::read(&view)?.applied;
        let update = |run: &mut MigrationRun, uses_vault: bool| {
            let entry = applied.iter().find(|it| it.version == run.version);
            run.failure =
                error.filter(|_| entry.is_none()).map(|it| describe_failure(it, uses_vault));
            if entry.is_some_and(|it| !it.is_marked) && run.duration_ms.is_none() {
                run.duration_ms = Some(self.state.now_ms().saturating_sub(run.started_at_ms));
            }
        };
        match event {
            MigrationEvent::Started(files) => {
                for file in files {
                    let stored = prepare_sql(&view, &file.sql);
                    let id = compute_checksum(&file.version);
                    write = write.put(&HISTORY, &id, &stored)?;
                    let mut run = self.describe_start(&view, file)?;
                    update(&mut run, stored.uses_vault);
                    list.runs.retain(|it| it.version != file.version);
                    list.runs.push(run);
                }
            }
            MigrationEvent::Continued(version) => {
                // A reverted migration keeps its error.
                let is_live = applied.iter().any(|it| it.version == version)
                    || read_progress(&view)?.is_some_and(|it| it.version == version);
                let stored = HISTORY.get::<StoredSql>(&view, &compute_checksum(version))?;
                for run in list.runs.iter_mut().filter(|it| is_live && it.version == version) {
                    update(run, stored.as_ref().is_none_or(|it| it.uses_vault));
                }
                if list.runs == before {
                    return Ok(());
                }
            }
        }
        while serde_json::to_vec(&list).map_err(Problem::internal)?.len() > LIST_BYTES_MAX {
            write = write.delete(&HISTORY, &compute_checksum(&list.runs.remove(0).version))?;
        }
        let condition = list.revision.map_or(Condition::IfAbsent(true), Condition::IfRevision);
        let write = write.put(&HISTORY, LIST_ID, &list)?.when(condition);
        self.state.write_as_service(write, None).await.map(drop)
    }

    fn describe_start(
        &self,
        view: &StateView,
        file: &SqlMigrationFile,
    ) -> Result<MigrationRun, Problem> {
        let id = self.caller.user_id();
        let user = id.map(|id| USERS.get::<Value>(view, id)).transpose()?.flatten();
        Ok(MigrationRun {
            version: file.version.clone(),
            name: file.name.clone(),
            author: user.as_ref().and_then(|it| it["email"].as_str()).or(id).map(str::to_owned),
            started_at_ms: self.started_at_ms,
            duration_ms: None,
            is_truncated: file.sql.len() > SQL_BYTES_MAX,
            failure: None,
        })
    }
}

/// A file that can store a Vault secret loses all literals, because a variable, a table or a
/// function can carry one to the statement that stores it.
fn prepare_sql(view: &StateView, sql: &str) -> StoredSql {
    let kept = &sql[..sql.floor_char_boundary(SQL_BYTES_MAX)];
    if vault_use::may_store_secrets(view, sql) {
        return StoredSql { sql: remove_values(kept), uses_vault: true };
    }
    StoredSql { sql: remove_secrets(kept), uses_vault: vault_use::may_read_secrets(view, sql) }
}

/// Removes the strings of statements whose values the cluster otherwise discards: database
/// settings, passwords of roles and the credentials of foreign servers.
fn remove_secrets(sql: &str) -> String {
    let markers = ["alter database", "role password", "user password", "server options"];
    let redact = |text: &str| {
        if markers.iter().any(|words| words.split(' ').all(|word| contains_word(text, word))) {
            redact_literals(text, RedactedValues::Strings)
        } else {
            text.to_owned()
        }
    };
    let mut kept = String::new();
    let mut rest = sql;
    // A script that cannot be split counts as one statement.
    for statement in classify_script(sql).unwrap_or_default() {
        let Some((before, after)) = rest.split_once(statement.text) else { break };
        kept.extend([redact(before), redact(statement.text)]);
        rest = after;
    }
    kept + &redact(rest)
}

fn describe_failure(problem: &Problem, uses_vault: bool) -> MigrationFailure {
    let planned_line = problem.sql().map(|it| it.line).filter(|line| *line > 0);
    MigrationFailure {
        message: Some(
            problem.describe_for_storage(uses_vault).chars().take(MESSAGE_CHARACTERS_MAX).collect(),
        ),
        sqlstate: problem.sql().map(|it| it.sqlstate.clone()),
        line: problem.member("step_line").and_then(Value::as_u64).or(planned_line),
    }
}

/// The runs as `caller` may see them, oldest first. Read-only keys cannot learn who the admins are.
pub(super) fn list_runs(view: &StateView, caller: &Caller) -> Result<Vec<MigrationRun>, Problem> {
    let stored = HISTORY.get::<StoredRuns>(view, LIST_ID)?.filter(|_| !caller.is_read_only_key());
    let mut runs = stored.unwrap_or_default().runs;
    if !caller.is_developer() {
        runs.iter_mut().filter_map(|run| run.failure.as_mut()).for_each(|it| it.message = None);
    }
    Ok(runs)
}

/// The SQL of a run as `caller` may see it. Empty if it is hidden or was not kept.
pub(super) fn read_sql(
    view: &StateView,
    caller: &Caller,
    version: &str,
) -> Result<String, Problem> {
    let Some(StoredSql { sql, .. }) = HISTORY.get(view, &compute_checksum(version))? else {
        return Ok(String::new());
    };
    if caller.is_developer() {
        return Ok(sql);
    }
    // In a file that is not valid, a value can look like a name, as in `values ("secret")`.
    if MigrationLedger::read(view)?.applied.iter().all(|it| it.version != version || it.is_marked) {
        return Ok(String::new());
    }
    Ok(remove_values(&sql))
}

fn remove_values(sql: &str) -> String {
    let mut redacted = redact_literals(sql, RedactedValues::All);
    // The rows after `COPY ... FROM stdin` are values without quotes.
    if let Some(start) = redacted.to_ascii_lowercase().find("stdin") {
        redacted.replace_range(start.., "stdin;\n-- The rest of the file is hidden.");
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_kept() {
        for sql in [
            "select 'a';\ncreate role r password 'hush';\nselect 'b';\n",
            "ALTER DATABASE postgres SET app.key = 'hush'",
        ] {
            assert_eq!(remove_secrets(sql), sql.replace("hush", "?"));
        }
    }
}
