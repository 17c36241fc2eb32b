//! The entries of the production readiness list. Each service checks its own configuration, and
//! `/admin/advisors` serves the combined list.
//!
//! Every admin role and read-only keys can read it. An entry therefore names settings, functions
//! and jobs, but never contains a setting's value or a stored error message.

use serde::Serialize;
use utoipa::ToSchema;

/// Something that a production cluster still lacks.
#[derive(Debug, Serialize, ToSchema)]
pub struct ReadinessIssue {
    /// What it concerns.
    pub kind: ReadinessKind,
    /// The problem, in one line.
    pub title: String,
    /// Its effect, and what to do about it.
    pub detail: String,
}

/// The subject of a readiness issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReadinessKind {
    /// Anonymous callers can use SQL objects that no policy protects.
    OpenObjects,
    /// Clients can read the overwritten and deleted documents of collections.
    OpenHistory,
    /// A login has more rights than the SQL role of the same name.
    LoginRoles,
    /// An upgrade has set a policy or grant aside, because it had no effect before.
    DormantAccess,
    /// Clients connect without HTTPS.
    Tls,
    /// Emails are not delivered, or email addresses are not verified.
    Email,
    /// `site_url` or `public_url` is missing or local.
    Urls,
    /// A function reads a variable that has no value.
    MissingSecrets,
    /// The last run of a cron job failed.
    FailingCronJob,
    /// HTTP requests from SQL failed.
    FailingSqlRequests,
    /// Backups are missing, old or failing.
    Backups,
    /// A node runs an unoptimized binary.
    DevelopmentBuild,
}

impl ReadinessIssue {
    /// Creates an issue.
    pub fn new(kind: ReadinessKind, title: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { kind, title: title.into(), detail: detail.into() }
    }
}
