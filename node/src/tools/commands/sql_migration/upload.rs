//! Streams a large SQL file to a node, which applies it as one transaction. The request body is
//! NDJSON with one line for each *part* of the file. A final line has the file's *record* for the
//! migration history.

use std::convert::Infallible;
use std::io;
use std::sync::{Arc, OnceLock};

use reqwest::{Body, RequestBuilder};
use serde_json::{Value, json};

use super::content::{PartCommits, PartReader, StreamedScript};
use super::files::{MigrationFile, MigrationStatus};
use super::parts::PartFailure;
use super::session::{MIGRATIONS, MigrationSession, UNCHANGED, is_temporary};
use crate::shared::client::{ApiRequest, Error};
use crate::shared::exit::UserError;
use crate::tools::progress_bar::start_spinner;

/// The result of [`MigrationSession::upload`].
pub(super) enum UploadOutcome {
    /// It has committed, with these warnings.
    Applied(Vec<String>),
    Failed(PartFailure),
    /// Nothing has changed, because the file cannot be applied atomically. The string says why.
    NeedsParts(String),
}

/// The lines of a request: each part, and then the file's record.
struct UploadLines {
    parts: PartReader,
    checksum: String,
    record: Option<Value>,
}

impl UploadLines {
    fn read_next(&mut self) -> io::Result<Option<Value>> {
        if let Some(part) = self.parts.read_next()? {
            let mut line = json!({ "sql": part.sql, "line_offset": part.line_offset });
            if part.repeated_bytes > 0 {
                line["repeated_bytes"] = part.repeated_bytes.into();
            }
            return Ok(Some(line));
        }
        if self.parts.compute_checksum() != self.checksum {
            return Err(io::Error::other("it changed while it was sent"));
        }
        Ok(self.record.take())
    }
}

/// Builds the streamed request body. If the file cannot be read, the body stores the error in
/// `failure` and ends normally, but without the record. The node then refuses the upload. Aborting
/// the request instead would cause a retry.
fn build_body(
    file: &MigrationFile,
    script: &StreamedScript,
    failure: Arc<OnceLock<io::Error>>,
) -> Body {
    let report = move |error: io::Error| drop(failure.set(error));
    let parts = script.read_parts();
    let record = Some(json!(file.to_record()));
    let mut lines = UploadLines { parts, checksum: script.checksum.clone(), record };
    let chunks = std::iter::from_fn(move || {
        let line = lines.read_next().map_err(&report).ok()??;
        Some(Ok::<_, Infallible>(format!("{line}\n")))
    });
    Body::wrap_stream(futures::stream::iter(chunks.fuse()))
}

/// Whether the request was refused for its size. A proxy may refuse the whole file, but still
/// accept its parts one at a time.
fn is_too_large(error: &Error) -> bool {
    error.problem().is_some_and(|it| it.status == 413 && it.code() != "quota_exceeded")
}

impl MigrationSession<'_> {
    /// Applies `file` as one transaction if possible, and otherwise part by part.
    pub(super) async fn apply_streamed(
        &self,
        file: &MigrationFile,
        script: &StreamedScript,
    ) -> anyhow::Result<()> {
        if script.commits == PartCommits::Separately {
            return self.commit_separately(file, script).await;
        }
        match self.upload(file, script).await? {
            UploadOutcome::Applied(warnings) => {
                for warning in warnings {
                    self.output.note(format!("WARNING:  {warning}"));
                }
                Ok(())
            }
            UploadOutcome::Failed(PartFailure { error, line, .. }) => match error.problem() {
                Some(problem) if problem.body["step_line"].is_u64() && !is_temporary(&error) => {
                    let what = format!("{} failed at or after line {line}", file.label());
                    Err(UserError::failed(what).why(problem.reason()).remedy(UNCHANGED).into())
                }
                _ => Err(error.into()),
            },
            UploadOutcome::NeedsParts(reason) if script.commits == PartCommits::Together => {
                let error = UserError::usage("the script has BEGIN, but cannot be atomic");
                Err(error.why(reason).remedy("use --batched to commit it in parts").into())
            }
            UploadOutcome::NeedsParts(reason) => {
                self.output.note(format!("WARNING:  {} is not atomic: {reason}", file.label()));
                self.commit_separately(file, script).await
            }
        }
    }

    /// Applies all of `file` and records it in the migration history, as one transaction.
    pub(super) async fn upload(
        &self,
        file: &MigrationFile,
        script: &StreamedScript,
    ) -> anyhow::Result<UploadOutcome> {
        let request = ApiRequest::repeatable_put(MIGRATIONS)
            .header("content-type", "application/x-ndjson")
            .with_script_timeout();
        let failure = Arc::new(OnceLock::<io::Error>::new());
        let add_body = |it: RequestBuilder| it.body(build_body(file, script, failure.clone()));
        let _spinner = start_spinner(self.output, &format!("loading {}", file.label()));
        let status: MigrationStatus = match self.client.send_with(&request, &add_body).await {
            Ok(response) => response.json()?,
            Err(error) => {
                return match failure.get() {
                    Some(cause) => Err(anyhow::anyhow!("cannot read {}: {cause}", file.label())),
                    None if is_too_large(&error) => {
                        Ok(UploadOutcome::NeedsParts(error.to_string()))
                    }
                    None => Ok(UploadOutcome::Failed(PartFailure::new(error, 0, None))),
                };
            }
        };
        Ok(if status.is_applied(&file.version) {
            UploadOutcome::Applied(status.notices)
        } else {
            UploadOutcome::NeedsParts(status.notices.join("; "))
        })
    }
}
