//! The stored form and the limits of delayed jobs, which SQL and the HTTP API schedule.
//!
//! A job is in [`PENDING_JOBS`] until it is due. One write then deletes it there and inserts it
//! into [`STARTED_JOBS`], and only after that write has committed does the job run. Cancelling is
//! a delete from [`PENDING_JOBS`] too. The log orders the two deletes and only one can succeed, so
//! a cancelled job never runs, whichever nodes act and whoever leads.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::base::limits::Limits;
use crate::document::input::SystemCollection;

/// The jobs that have not started, by [`compute_job_id`].
pub const PENDING_JOBS: SystemCollection = SystemCollection {
    name: "_jobs",
    indexes: &[
        r#"{"name":"position","fields":["position"]}"#,
        r#"{"name":"target","fields":["target","position"]}"#,
    ],
    history_seconds: 0,
};

/// The outbox of the jobs that are running, wait for a retry or have failed permanently.
pub const STARTED_JOBS: SystemCollection = SystemCollection {
    name: "_job_outbox",
    indexes: &[
        r#"{"name":"due","fields":["due_ms"]}"#,
        r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#,
        r#"{"name":"function","fields":["data.function"]}"#,
    ],
    history_seconds: 0,
};

/// The kind of the outbox jobs in [`STARTED_JOBS`].
pub const DELAYED_JOB: &str = "delayed_job";

/// The maximum number and total size of a cluster's pending and started jobs.
const JOBS_MAX: u64 = 2_000_000;
const JOBS_BYTES_MAX: u64 = 4 << 30;
const PAYLOAD_BYTES_MAX: usize = 64 << 10;
const KEY_BYTES_MAX: usize = 255;
/// Ten years.
const DELAY_MS_MAX: u64 = 3_653 * 86_400_000;
/// The longest name of a function or webhook.
const NAME_BYTES_MAX: usize = 64;

/// An argument that a job cannot have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidJob {
    /// The name of the argument.
    pub argument: &'static str,
    /// What is expected instead.
    pub message: String,
}

/// The function or webhook that a job invokes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JobTarget<'a> {
    /// `function` or `webhook`.
    pub kind: &'static str,
    /// The system collection that has its document.
    pub collection: &'static str,
    /// The ID of that document.
    pub name: &'a str,
}

impl<'a> JobTarget<'a> {
    /// Parses the name of a function, or `webhook.` and the name of a webhook.
    ///
    /// # Errors
    /// If no function or webhook can have this name.
    pub fn parse(target: &'a str) -> Result<Self, InvalidJob> {
        let (kind, collection, name) = match target.strip_prefix("webhook.") {
            Some(name) => ("webhook", "_webhooks", name),
            None => ("function", "_functions", target),
        };
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_valid) {
            return Ok(Self { kind, collection, name });
        }
        let message = "expected the name of a function, or `webhook.` and the name of a webhook";
        Err(InvalidJob { argument: "target", message: message.to_owned() })
    }

    /// The error message for a target that does not exist.
    pub fn describe_missing(&self) -> String {
        format!("{} {:?} not found: create it before scheduling a job", self.kind, self.name)
    }
}

/// The document of a job that has not started.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PendingJob {
    /// See [`compute_job_id`].
    #[serde(default, skip_serializing)]
    pub id: String,
    /// The revision of the document.
    #[serde(rename = "_revision", default, skip_serializing)]
    pub revision: u64,
    /// See [`JobTarget::parse`].
    pub target: String,
    /// Unique among the pending jobs of the target.
    pub key: String,
    /// JSON text. As a string, it keeps its numbers and is exempt from the rules for documents.
    pub payload: String,
    /// When it was scheduled.
    pub created_ms: u64,
    /// When it starts at the earliest.
    pub due_ms: u64,
    /// The due time and the ID: a unique sort key, which also serves as a cursor.
    pub position: String,
}

impl PendingJob {
    /// A job that is due at `due_ms`, or now if that has passed.
    ///
    /// # Errors
    /// If the key, the payload or the time exceeds its limit.
    pub fn new(
        (target, key): (&str, &str),
        payload: String,
        (due_ms, now_ms): (u64, u64),
        limits: &Limits,
    ) -> Result<Self, InvalidJob> {
        let refuse = |argument, message| Err(InvalidJob { argument, message });
        // The key must be usable as a segment of a URL path.
        if !(1..=KEY_BYTES_MAX).contains(&key.len())
            || key.chars().any(char::is_control)
            || matches!(key, "." | "..")
        {
            let message = format!(
                "expected 1 to {KEY_BYTES_MAX} bytes without control characters, and not `.` or `..`"
            );
            return refuse("key", message);
        }
        // Keep the payload well below the document limit: escaping can double its size, and the
        // outbox adds fields.
        let bytes_max = PAYLOAD_BYTES_MAX.min(limits.document_bytes_max / 4);
        if payload.len() > bytes_max {
            return refuse("payload", format!("exceeds {bytes_max} bytes: send an ID instead"));
        }
        if due_ms.saturating_sub(now_ms) > DELAY_MS_MAX {
            return refuse("run_at", "a job can be scheduled at most 10 years ahead".to_owned());
        }
        let (id, due_ms) = (compute_job_id(target, key), due_ms.max(now_ms));
        Ok(Self {
            position: format!("{}{id}", format_first_position(due_ms)),
            id,
            revision: 0,
            target: target.to_owned(),
            key: key.to_owned(),
            payload,
            created_ms: now_ms,
            due_ms,
        })
    }
}

/// The ID of the pending job with this target and key. Keys can be longer than IDs.
pub fn compute_job_id(target: &str, key: &str) -> String {
    let digest = Sha256::new()
        .chain_update((target.len() as u64).to_be_bytes())
        .chain_update(target)
        .chain_update(key)
        .finalize();
    let mut id = hex::encode(digest);
    id.truncate(32);
    id
}

/// A position after those of all jobs that are due before `due_ms`, and before all others.
pub fn format_first_position(due_ms: u64) -> String {
    format!("{due_ms:016}_")
}

/// Checks that a cluster with `jobs` pending and started jobs of `bytes` can store another one.
///
/// # Errors
/// The message that names the limits.
pub fn check_job_capacity(jobs: u64, bytes: u64) -> Result<(), String> {
    if jobs < JOBS_MAX && bytes < JOBS_BYTES_MAX {
        return Ok(());
    }
    Err(format!(
        "the cluster has reached its limit of {JOBS_MAX} unfinished jobs or {} GiB: cancel jobs, \
         or fix the targets that fail",
        JOBS_BYTES_MAX >> 30
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;

    fn create(key: &str, payload_bytes: usize, due_ms: u64) -> Result<PendingJob, InvalidJob> {
        let payload = "1".repeat(payload_bytes);
        PendingJob::new(("remind", key), payload, (due_ms, NOW_MS), &Limits::default())
    }

    #[test]
    fn delayed_jobs_have_limits() {
        let longest_key = "k".repeat(KEY_BYTES_MAX);
        create(&longest_key, PAYLOAD_BYTES_MAX, NOW_MS + DELAY_MS_MAX).unwrap();
        for (key, payload_bytes, due_ms, argument) in [
            ("", 1, 0, "key"),
            ("..", 1, 0, "key"),
            ("a\nb", 1, 0, "key"),
            (format!("{longest_key}k").as_str(), 1, 0, "key"),
            ("k", PAYLOAD_BYTES_MAX + 1, 0, "payload"),
            ("k", 1, NOW_MS + DELAY_MS_MAX + 1, "run_at"),
        ] {
            assert_eq!(create(key, payload_bytes, due_ms).unwrap_err().argument, argument);
        }
        check_job_capacity(JOBS_MAX - 1, JOBS_BYTES_MAX - 1).unwrap();
        assert!(check_job_capacity(JOBS_MAX, 0).is_err());
        assert!(check_job_capacity(0, JOBS_BYTES_MAX).is_err());
    }

    #[test]
    fn delayed_jobs_sort_by_due_time_and_cannot_be_backdated() {
        let job = create("k", 1, 0).unwrap();
        assert_eq!(job.due_ms, NOW_MS);
        assert!(format_first_position(NOW_MS) < job.position);
        assert!(job.position < format_first_position(NOW_MS + 1));
        assert_ne!(compute_job_id("ab", "c"), compute_job_id("a", "bc"));
    }
}
