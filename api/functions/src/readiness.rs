//! The readiness checks of the app's code: secrets, cron jobs and HTTP requests from SQL.

use aerodb_engine::StateView;
use aerodb_engine::decide::SQL_HTTP_JOB;

use super::cron_jobs::list_failing_jobs;
use super::secrets::{MissingSecret, list_missing_secrets};
use aerodb_api_core::outbox;
use aerodb_api_core::readiness::{ReadinessIssue, ReadinessKind};
use aerodb_api_http::error::Problem;

/// How long a failed HTTP request is reported. A day includes the last run of a nightly job.
const FAILURE_AGE_MS_MAX: u64 = 86_400_000;

/// Lists what keeps functions and scheduled SQL from working.
pub fn list_readiness_issues(
    view: &StateView,
    now_ms: u64,
) -> Result<Vec<ReadinessIssue>, Problem> {
    let mut issues = Vec::new();
    for MissingSecret { name, functions } in list_missing_secrets(view)? {
        issues.push(ReadinessIssue::new(
            ReadinessKind::MissingSecrets,
            format!("The secret {name} is not set"),
            format!(
                "It is read by {}. Run `aerodb secrets set {name}=VALUE`.",
                functions.join(", ")
            ),
        ));
    }
    for job in list_failing_jobs(view)? {
        let id = job.id.trim_start_matches('0');
        issues.push(ReadinessIssue::new(
            ReadinessKind::FailingCronJob,
            format!("The last run of cron job {} failed", job.name.as_deref().unwrap_or(id)),
            format!("Run `select return_message from cron.job_run_details where jobid = {id}`."),
        ));
    }
    // A cron job that calls a function succeeds even if its request fails later.
    let failures = outbox::failed(view, SQL_HTTP_JOB)?;
    if failures.iter().any(|job| now_ms.saturating_sub(job.created_ms) <= FAILURE_AGE_MS_MAX) {
        issues.push(ReadinessIssue::new(
            ReadinessKind::FailingSqlRequests,
            "HTTP requests from SQL failed in the last 24 hours",
            "Cron jobs and triggers do not see these errors. GET /admin/sql/failures lists them, \
             and DELETE discards them.",
        ));
    }
    Ok(issues)
}
