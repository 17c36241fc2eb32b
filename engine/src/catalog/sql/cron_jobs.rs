//! The stored form of the jobs of `pg_cron`, and their schedules.

use serde::{Deserialize, Serialize};

use crate::base::schedule::CronSchedule;
use crate::document::input::SystemCollection;

/// The jobs, by their integer IDs.
pub const CRON_JOBS: SystemCollection =
    SystemCollection { name: "_cron_jobs", indexes: &[], history_seconds: 0 };

/// The results of recent runs.
pub const CRON_RUNS: SystemCollection = SystemCollection {
    name: "_cron_runs",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

/// The maximum number of jobs in a cluster.
pub const CRON_JOBS_MAX: usize = 100;
/// After an outage, due times that are older than this are skipped, except for the first.
const MISSED_MS_MAX: u64 = 3_600_000;

/// The document of a job.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct CronJob {
    /// Its ID, with 16 digits.
    #[serde(default, skip_serializing)]
    pub id: String,
    /// The revision of the document.
    #[serde(rename = "_revision", default, skip_serializing)]
    pub revision: u64,
    /// Its unique name, if it has one.
    pub name: Option<String>,
    /// The source of its [`JobSchedule`].
    pub schedule: String,
    /// The SQL statements that it runs as one transaction.
    pub command: String,
    /// Whether it runs.
    pub active: bool,
    /// When it runs next.
    pub due_ms: Option<u64>,
    /// How often it has run.
    pub runs: u64,
}

/// When a job runs.
#[derive(Clone, Debug)]
pub enum JobSchedule {
    /// At a fixed interval, in milliseconds.
    Interval(u64),
    /// At the times of a cron expression, in UTC.
    Calendar(Box<CronSchedule>),
}

/// Rewrites each `*/n` whose step exceeds its field's range so that it matches only the first
/// value, as in `pg_cron`.
fn shorten_steps(expression: &str) -> String {
    // The first and last value of each field.
    let mut ranges = [(0, 59), (0, 23), (1, 31), (1, 12), (0, 7)].into_iter();
    let fields = expression.split_whitespace().map(|field| {
        let step = field.strip_prefix("*/").and_then(|step| step.parse::<u32>().ok());
        match (step, ranges.next()) {
            // For day of month and month, cap the step but keep the asterisk: cron combines day of
            // month and day of week differently if either starts with one.
            (Some(step), Some((1, last))) if step > last => format!("*/{last}"),
            // For minute and hour, use 0. `last > 7` excludes the day of week.
            (Some(step), Some((first, last))) if step > last && last > 7 => first.to_string(),
            _ => field.to_owned(),
        }
    });
    fields.collect::<Vec<_>>().join(" ")
}

impl JobSchedule {
    /// Reads a cron expression, or an interval such as `30 seconds`.
    ///
    /// # Errors
    /// The reason why it is invalid.
    pub fn parse(source: &str) -> Result<Self, String> {
        let source = source.trim().to_ascii_lowercase();
        if let Some(count) = source.trim_end_matches('s').strip_suffix("second") {
            let seconds = count.trim().parse().ok().filter(|it: &u64| (1..60).contains(it));
            let seconds = seconds.ok_or("an interval must be 1 to 59 seconds")?;
            return Ok(Self::Interval(seconds * 1_000));
        }
        // `$` is the last day of the month.
        let expression = if source.starts_with('@') {
            source
        } else {
            shorten_steps(&source).to_uppercase().replace('$', "L")
        };
        let schedule = CronSchedule::parse(&expression, "UTC").map_err(|it| it.to_string())?;
        Ok(Self::Calendar(Box::new(schedule)))
    }

    /// The due time that follows `previous_ms`. Intervals that were missed are not made up for.
    pub fn find_next_ms(&self, previous_ms: u64, now_ms: u64) -> Option<u64> {
        match self {
            Self::Interval(ms) if previous_ms + ms > now_ms => Some(previous_ms + ms),
            Self::Interval(ms) => Some(now_ms + ms),
            Self::Calendar(schedule) => {
                schedule.next_after_ms(previous_ms.max(now_ms.saturating_sub(MISSED_MS_MAX)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const DAY_MS: u64 = 86_400_000;

    #[test]
    fn schedules_give_each_due_time_once() {
        for (source, previous_ms, now_ms, next_ms) in [
            ("*/5 * * * *", 0, 0, 5 * MINUTE_MS),
            ("*/5 * * * *", 5 * MINUTE_MS, 30 * MINUTE_MS, 10 * MINUTE_MS),
            ("*/5 * * * *", 0, DAY_MS, DAY_MS - 55 * MINUTE_MS),
            ("0 0 $ * *", 0, 0, 30 * DAY_MS),
            ("0 0 * * sun", 0, 0, 3 * DAY_MS),
            ("@daily", 0, 0, DAY_MS),
            ("0 0 */100 * *", 0, 0, 31 * DAY_MS),
            ("*/90 * * * *", 0, 0, 60 * MINUTE_MS),
            ("10 seconds", 1_000, 1_500, 11_000),
            ("1 second", 1_000, 9_000, 10_000),
        ] {
            let schedule = JobSchedule::parse(source).unwrap();
            assert_eq!(schedule.find_next_ms(previous_ms, now_ms), Some(next_ms), "{source}");
        }
        for source in ["0 seconds", "60 seconds", "5 minutes", "* * * *", "61 * * * *"] {
            assert!(JobSchedule::parse(source).is_err(), "{source}");
        }
    }
}
