//! Drives a migration through `/admin/sql/migrations`, with its snapshot and buckets.

use std::time::Duration;

use serde_json::{Value, json};

use super::files::{CurrentMigration, MigrationFile, MigrationStatus};
use crate::shared::client::{ApiRequest, ClusterClient, Error, Problem, segment};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::commands::sql::render_error;
use crate::tools::progress_bar::start_spinner;

pub(super) const MIGRATIONS: &str = "/admin/sql/migrations";
const SNAPSHOTS: &str = "/admin/snapshots";
pub(super) const BUCKETS: &str = "/storage/v1/bucket";
/// How long the snapshot from before a run is retained.
const RUN_SNAPSHOT_RETENTION: Duration = Duration::from_secs(24 * 60 * 60);
/// How often a restore is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The advice after a failure that has left nothing behind.
pub(super) const UNCHANGED: &str = "it was rolled back; fix the cause and run it again";

pub(super) struct MigrationSession<'a> {
    pub(super) client: &'a ClusterClient,
    pub(super) output: CommandOutput,
}

/// The storage API has its status in the body.
fn has_status(error: &Error, status: u16) -> bool {
    let in_body = status.to_string();
    error
        .problem()
        .is_some_and(|it| it.status == status || it.body["statusCode"] == in_body.as_str())
}

/// Whether the cluster, and not the file, has caused the error.
pub(super) fn is_temporary(error: &Error) -> bool {
    error.problem().is_none_or(|problem| [429, 503, 504].contains(&problem.status))
}

fn describe_failure(version: &str, problem: &Problem) -> UserError {
    let line = problem.body["step_line"].as_u64().map(|line| format!(" at line {line}"));
    let what = format!("migration {version} failed{}", line.unwrap_or_default());
    UserError::failed(what).why(match problem.body["sql"]["sqlstate"].as_str() {
        Some(sqlstate) => format!("{} (SQLSTATE {sqlstate})", problem.reason()),
        None => problem.reason(),
    })
}

impl MigrationSession<'_> {
    pub(super) async fn read(&self) -> anyhow::Result<MigrationStatus> {
        Ok(self.client.send(&ApiRequest::get(MIGRATIONS)).await?.json()?)
    }

    pub(super) async fn require_current(&self) -> anyhow::Result<CurrentMigration> {
        let current = self.read().await?.current;
        Ok(current.ok_or_else(|| UserError::failed("no migration is unfinished"))?)
    }

    pub(super) async fn post(&self, body: &Value) -> Result<MigrationStatus, Error> {
        // Every action can be repeated.
        let request = ApiRequest::read_with_body(MIGRATIONS).raw_json(body.to_string());
        self.client.send(&request.with_script_timeout()).await?.json()
    }

    async fn act(&self, action: &str, version: &str) -> Result<MigrationStatus, Error> {
        let _spinner = start_spinner(self.output, &format!("migration {version}"));
        self.post(&json!({ "action": action, "version": version })).await
    }

    /// Sends a request about `files`, and shows an error with its position in one of them.
    pub(super) async fn send(
        &self,
        body: &Value,
        files: &[MigrationFile],
    ) -> anyhow::Result<MigrationStatus> {
        let _spinner = start_spinner(self.output, "checking the migrations");
        self.post(body).await.map_err(|error| self.locate_error(error, files))
    }

    fn locate_error(&self, error: Error, files: &[MigrationFile]) -> anyhow::Error {
        let located = error.problem().filter(|_| !self.output.is_json()).and_then(|problem| {
            let file = files.iter().find(|file| problem.body["version"] == file.version)?;
            Some(format!("{}: {}", file.label(), render_error(problem, &file.sql)))
        });
        match located {
            Some(message) => UserError::failed(message).into(),
            None => error.into(),
        }
    }

    async fn take_snapshot(&self, prefix: &str, until: Option<String>) -> anyhow::Result<String> {
        let name = format!("{prefix}-{:08x}", rand::random::<u32>());
        let mut body = json!({ "name": name });
        if let Some(until) = until {
            body["until"] = until.into();
        }
        // The name is new, so only a repetition of this request can have taken it.
        match self.client.send(&ApiRequest::read_with_body(SNAPSHOTS).json(&body)?).await {
            Err(error) if !error.problem().is_some_and(|it| it.code().ends_with("exists")) => {
                Err(error.into())
            }
            _ => Ok(name),
        }
    }

    pub(super) async fn take_run_snapshot(&self) -> anyhow::Result<String> {
        let until = jiff::Timestamp::now().checked_add(RUN_SNAPSHOT_RETENTION)?;
        self.take_snapshot("migrations", Some(format!("{until:.0}"))).await
    }

    async fn delete_snapshot(&self, name: &str) {
        let request = ApiRequest::delete(format!("{SNAPSHOTS}/{}", segment(name)));
        if let Err(error) = self.client.send(&request).await
            && error.problem().is_none_or(|problem| problem.status != 404)
        {
            self.output.note(format!("warning: cannot delete the snapshot {name}: {error}"));
        }
    }

    /// Starts a file. The inner error is the cluster's refusal.
    pub(super) async fn start(
        &self,
        file: &MigrationFile,
    ) -> anyhow::Result<Result<MigrationStatus, Error>> {
        let snapshot = self.take_snapshot("migration-step", None).await?;
        let start = json!({ "action": "start", "file": file, "snapshot": snapshot });
        let spinner = start_spinner(self.output, &format!("running {}", file.label()));
        let started = self.post(&start).await;
        spinner.finish_and_clear();
        if self.read().await?.current.is_none_or(|current| current.snapshot != snapshot) {
            self.delete_snapshot(&snapshot).await;
        }
        Ok(started)
    }

    /// Applies a file to a temporary node. If that refuses it, undoes it and returns the error.
    pub(super) async fn attempt(&self, file: &MigrationFile) -> anyhow::Result<Option<Error>> {
        if let Err(error) = self.start(file).await? {
            return Ok(Some(error));
        }
        let Some(error) = self.run_steps(&file.version).await? else { return Ok(None) };
        // A migration that has written rows cannot be abandoned, and is reverted below.
        let _ = self.act("abandon", &file.version).await;
        if let Some(current) = self.read().await?.current {
            self.revert(&current).await?;
        }
        Ok(Some(error))
    }

    /// Applies a file, or joins the run that has started it.
    pub(super) async fn apply(&self, file: &MigrationFile) -> anyhow::Result<()> {
        if let Some(script) = &file.streamed {
            return self.apply_streamed(file, script).await;
        }
        let started = self.start(file).await?.map_err(|error| match error.problem() {
            // An atomic file has failed.
            Some(problem) if problem.body["step_line"].is_u64() && !is_temporary(&error) => {
                describe_failure(&file.version, problem).remedy(UNCHANGED).into()
            }
            _ => self.locate_error(error, std::slice::from_ref(file)),
        });
        for notice in started?.notices {
            self.output.note(format!("WARNING:  {notice}"));
        }
        self.complete(&file.version).await
    }

    /// Runs the remaining steps of a migration that has started.
    pub(super) async fn complete(&self, version: &str) -> anyhow::Result<()> {
        match self.run_steps(version).await? {
            Some(error) => Err(self.explain_failure(version, error).await),
            None => Ok(()),
        }
    }

    /// Returns the error of the step that fails, if any.
    pub(super) async fn run_steps(&self, version: &str) -> anyhow::Result<Option<Error>> {
        loop {
            let status = match self.act("advance", version).await {
                Ok(status) => status,
                Err(error) => return Ok(Some(error)),
            };
            if status.applied.iter().any(|applied| applied.version == version) {
                return Ok(None);
            }
            let current =
                status.current.filter(|it| it.version == version && it.phase != "reverting");
            let Some(current) = current else {
                let error =
                    UserError::failed(format!("migration {version} was reverted or abandoned"));
                return Err(error.remedy("run `aerodb migration status`").into());
            };
            if current.phase == "running" {
                self.output.hint(current.describe());
                continue;
            }
            for bucket in &status.buckets {
                self.change_bucket(bucket).await?;
            }
            self.act("finish", version).await?;
            self.delete_snapshot(&current.snapshot).await;
            return Ok(None);
        }
    }

    /// Has the cluster undo the migration if that is safe.
    pub(super) async fn explain_failure(&self, version: &str, error: Error) -> anyhow::Error {
        let Some(problem) = error.problem().filter(|_| !is_temporary(&error)) else {
            self.output.note("The migration is unfinished; run `aerodb migration resume`.");
            return error.into();
        };
        let failure = describe_failure(version, problem);
        if let Ok(current) = self.require_current().await
            && current.version == version
        {
            let abandoned = self.act("abandon", version).await;
            if self.read().await.is_ok_and(|status| status.current.is_none()) {
                self.delete_snapshot(&current.snapshot).await;
                let remedy =
                    abandoned.map_or_else(|error| error.to_string(), |_| UNCHANGED.to_owned());
                return failure.remedy(remedy).into();
            }
        }
        let remedy = if ["index_failed", "reference_failed"].contains(&problem.code().as_str()) {
            "run `aerodb migration revert`, fix the rows and apply the file again. The table stays \
             unavailable until then"
        } else {
            "fix the rows and run `aerodb migration resume`, or run `aerodb migration revert`. \
             Tables and functions whose access it changes stay unavailable until then"
        };
        failure.remedy(remedy).into()
    }

    async fn change_bucket(&self, bucket: &Value) -> anyhow::Result<()> {
        let (settings, updates) = (&bucket["settings"], &bucket["updates"]);
        let path = format!("{BUCKETS}/{}", segment(settings["id"].as_str().unwrap_or_default()));
        if bucket["is_deleted"] == true {
            return match self.client.send(&ApiRequest::delete(path)).await {
                Err(error) if has_status(&error, 404) => Ok(()),
                result => Ok(result.map(drop)?),
            };
        }
        match self.client.send(&ApiRequest::read_with_body(BUCKETS).json(settings)?).await {
            Err(error) if has_status(&error, 409) => {}
            result => return Ok(result.map(drop)?),
        }
        Ok(self.client.send(&ApiRequest::put(path).json(updates)?).await.map(drop)?)
    }

    pub(super) async fn revert(&self, current: &CurrentMigration) -> anyhow::Result<()> {
        let collections = self.act("revert", &current.version).await?.restores;
        if !collections.is_empty() {
            self.restore_rows(&current.snapshot, &collections).await?;
        }
        self.act("finish_revert", &current.version).await?;
        self.delete_snapshot(&current.snapshot).await;
        Ok(())
    }

    async fn restore_rows(&self, snapshot: &str, collections: &[String]) -> anyhow::Result<()> {
        let path = format!("{SNAPSHOTS}/{}/restore", segment(snapshot));
        let request = ApiRequest::post(path).json(&json!({ "collections": collections }))?;
        let mut job: Value = self.client.send(&request).await?.json()?;
        let path = format!("/admin/restores/{}", segment(job["id"].as_str().unwrap_or_default()));
        while job["state"] != "done" {
            if job["state"] == "refused" {
                let error =
                    UserError::failed("cannot restore the rows").why(job["problems"].to_string());
                return Err(error
                    .remedy("fix them, and run `aerodb migration revert` again")
                    .into());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
            job = self.client.send(&ApiRequest::get(path.as_str())).await?.json()?;
        }
        let (names, undo) = (collections.join(", "), job["undo"].as_str().unwrap_or_default());
        self.output.note(format!("restored {names}; the snapshot {undo} has the replaced rows"));
        Ok(())
    }
}
