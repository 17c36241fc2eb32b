//! Cron expressions with a time zone, for functions, backups and SQL jobs.

use cronexpr::{Crontab, MakeTimestamp};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

/// The largest shift of daylight saving time.
const SHIFT_MAX: SignedDuration = SignedDuration::from_hours(2);

/// A cron expression of five fields, in a time zone.
///
/// A schedule with specific hours still runs once a day across daylight saving changes. A skipped
/// time runs later by the size of the shift, and a repeated time runs only the first time. A
/// schedule for all hours follows elapsed time.
#[derive(Clone, Debug)]
pub struct CronSchedule {
    /// The parsed expression. With fixed hours, it is evaluated in UTC, and its results are
    /// reinterpreted as wall-clock times in `time_zone`. Otherwise it is evaluated in `time_zone`.
    crontab: Crontab,
    time_zone: TimeZone,
    has_fixed_hours: bool,
}

/// Why a schedule cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSchedule(String);

impl CronSchedule {
    /// Parses an expression such as `0 3 * * *` and a time zone such as `Europe/Oslo`.
    ///
    /// # Errors
    /// If either is invalid.
    pub fn parse(expression: &str, time_zone: &str) -> Result<Self, InvalidSchedule> {
        let expression = match expression.trim() {
            "@hourly" => "0 * * * *",
            "@daily" | "@midnight" => "0 0 * * *",
            "@weekly" => "0 0 * * 0",
            "@monthly" => "0 0 1 * *",
            "@yearly" | "@annually" => "0 0 1 1 *",
            other => other,
        };
        if expression.split_whitespace().count() != 5 {
            let message = "expected five fields (minute, hour, day, month, day of week), such as \
                 `0 3 * * *`";
            return Err(InvalidSchedule(message.to_owned()));
        }
        let found = TimeZone::get(time_zone).map_err(|_| {
            InvalidSchedule(format!(
                "unknown time zone {time_zone:?}: expected a name such as `Europe/Oslo` \
                 or `UTC`"
            ))
        })?;
        let has_fixed_hours =
            !expression.split_whitespace().nth(1).is_some_and(|hours| hours.starts_with('*'));
        let counted_in = if has_fixed_hours { "UTC" } else { time_zone };
        let crontab = cronexpr::parse_crontab(&format!("{expression} {counted_in}"));
        let crontab = crontab.map_err(|error| {
            // The reason is on the last line, after a caret that points into the expression.
            let text = error.to_string();
            let reason = text.lines().last().unwrap_or_default().trim_start_matches([' ', '^']);
            InvalidSchedule(format!("invalid schedule {expression:?}: {reason}"))
        })?;
        Ok(Self { crontab, time_zone: found, has_fixed_hours })
    }

    /// The first time after `ms`, both in milliseconds since the epoch; `None` if there is none.
    pub fn next_after_ms(&self, ms: u64) -> Option<u64> {
        let after = Timestamp::from_millisecond(i64::try_from(ms).ok()?).ok()?;
        let next = if self.has_fixed_hours {
            self.find_next_by_wall_clock(after)?
        } else {
            self.next(after)?
        };
        u64::try_from(next.as_millisecond()).ok()
    }

    fn next(&self, after: Timestamp) -> Option<Timestamp> {
        Some(self.crontab.find_next(MakeTimestamp(after)).ok()?.timestamp())
    }

    fn find_next_by_wall_clock(&self, after: Timestamp) -> Option<Timestamp> {
        // Just after clocks went forward, skipped times are still due, so use the earlier offset.
        let earlier = self.time_zone.to_offset(after.checked_sub(SHIFT_MAX).ok()?);
        let local = earlier.min(self.time_zone.to_offset(after)).to_datetime(after);
        let mut wall_clock = local.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp();
        loop {
            wall_clock = self.next(wall_clock)?;
            let next = wall_clock
                .to_zoned_datetime(TimeZone::UTC)
                .datetime()
                .to_zoned_datetime(self.time_zone.clone())
                .ok()?
                .timestamp();
            // A repeated wall-clock time may already have passed.
            if next > after {
                return Some(next);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(expression: &str, time_zone: &str, after: &str, count: usize) -> Vec<String> {
        let schedule = CronSchedule::parse(expression, time_zone).unwrap();
        let first = after.parse::<Timestamp>().unwrap().as_millisecond() as u64;
        let next = |ms: &u64| schedule.next_after_ms(*ms);
        let times = std::iter::successors(Some(first), next).skip(1).take(count);
        times.map(|ms| Timestamp::from_millisecond(ms as i64).unwrap().to_string()).collect()
    }

    /// In 2026 clocks in Oslo go forward on 29 March at 2:00 and back on 25 October at 3:00.
    #[test]
    fn cron_schedule_runs_once_a_day_when_clocks_change() {
        let spring = times("0 3 * * *", "Europe/Oslo", "2026-03-27T12:00:00Z", 3);
        assert_eq!(
            spring,
            ["2026-03-28T02:00:00Z", "2026-03-29T01:00:00Z", "2026-03-30T01:00:00Z"]
        );
        let autumn = times("0 3 * * *", "Europe/Oslo", "2026-10-23T12:00:00Z", 3);
        assert_eq!(
            autumn,
            ["2026-10-24T01:00:00Z", "2026-10-25T02:00:00Z", "2026-10-26T02:00:00Z"]
        );
        let left_out = times("30 2 * * *", "Europe/Oslo", "2026-03-28T12:00:00Z", 2);
        assert_eq!(left_out, ["2026-03-29T01:30:00Z", "2026-03-30T00:30:00Z"]);
        let both_skipped = times("0,30 2 * * *", "Europe/Oslo", "2026-03-28T12:00:00Z", 2);
        assert_eq!(both_skipped, ["2026-03-29T01:00:00Z", "2026-03-29T01:30:00Z"]);
        let comes_twice = times("30 2 * * *", "Europe/Oslo", "2026-10-24T12:00:00Z", 2);
        assert_eq!(comes_twice, ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]);
        let hourly = times("@hourly", "Europe/Oslo", "2026-10-24T23:30:00Z", 3);
        assert_eq!(
            hourly,
            ["2026-10-25T00:00:00Z", "2026-10-25T01:00:00Z", "2026-10-25T02:00:00Z"]
        );
    }

    #[test]
    fn cron_schedule_errors_give_advice() {
        for (expression, time_zone, advice) in [
            ("* * * *", "UTC", "five fields"),
            ("0 3 * * *", "Oslo", "Europe/Oslo"),
            ("61 * * * *", "UTC", "0..=59; found 61"),
        ] {
            let refused = CronSchedule::parse(expression, time_zone).unwrap_err().to_string();
            assert!(refused.contains(advice), "{refused}");
        }
    }
}
