//! Reports a test that cannot run because a prerequisite is missing. `skip_check` in
//! `deploy/lib.sh` follows the same rules. The tests of `node` include this file by path, so it
//! depends only on the standard library.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;

/// Reports that the current test, or a part of it, does not run. `reason` names what is missing.
/// `deploy/test` lists it in its summary.
///
/// # Panics
/// With `CI=true`, unless `reason` contains the value of `AERODB_ALLOW_SKIP`.
pub fn skip_test(reason: &str) {
    let policy = SkipPolicy {
        is_ci: std::env::var("CI").is_ok_and(|value| value == "true"),
        allowed: std::env::var("AERODB_ALLOW_SKIP").unwrap_or_default(),
        log: std::env::var_os("AERODB_SKIP_LOG").map(PathBuf::from),
    };
    // The test harness names each test's thread after the test.
    let thread = std::thread::current();
    if let Err(error) = policy.report_skip(thread.name().unwrap_or("unnamed test"), reason) {
        panic!("{error}");
    }
}

/// What happens when a test is skipped.
struct SkipPolicy {
    /// Whether a missing prerequisite is a failure.
    is_ci: bool,
    /// If not empty, a reason that contains this string is not a failure.
    allowed: String,
    /// The file that collects one line per skipped test.
    log: Option<PathBuf>,
}

impl SkipPolicy {
    fn report_skip(&self, test: &str, reason: &str) -> Result<(), String> {
        let is_allowed = !self.allowed.is_empty() && reason.contains(&self.allowed);
        if self.is_ci && !is_allowed {
            return Err(format!("a missing prerequisite is a failure with CI=true: {reason}"));
        }
        let line = format!("{test}: {}\n", reason.replace('\n', "; "));
        eprint!("skipped {line}");
        let Some(log) = &self.log else { return Ok(()) };
        // A single write, so that the lines of concurrent tests do not interleave.
        let file = File::options().create(true).append(true).open(log);
        file.and_then(|mut file| file.write_all(line.as_bytes()))
            .map_err(|error| format!("cannot write to {}: {error}", log.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::SkipPolicy;

    #[test]
    fn skips_fail_in_ci_and_are_logged_elsewhere() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("skipped");
        let is_accepted = |is_ci: bool, allowed: &str, test: &str| {
            let policy = SkipPolicy { is_ci, allowed: allowed.to_owned(), log: Some(log.clone()) };
            policy.report_skip(test, "no moto\nno root").is_ok()
        };
        assert!(is_accepted(false, "", "local"));
        assert!(!is_accepted(true, "", "strict"));
        assert!(!is_accepted(true, "rclone", "other"));
        assert!(is_accepted(true, "moto", "allowed"));
        let logged = std::fs::read_to_string(&log).unwrap();
        assert_eq!(logged, "local: no moto; no root\nallowed: no moto; no root\n");
    }
}
