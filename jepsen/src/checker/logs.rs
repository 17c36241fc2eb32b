//! Log lines that nodes must never write, whatever the faults.

use super::{Checker, Finding, RecordedRun};

/// A panic, which may have ended a task but not the process; an unexplained void entry; and a state
/// digest that differs between replicas.
const NEVER: [&str; 3] = ["panicked at", "was voided although no earlier", "state_diverged"];

/// Whether this line of a log is one that no node may write.
pub(crate) fn is_complaint(line: &str) -> bool {
    NEVER.iter().any(|words| line.contains(words))
}

/// The nodes' logs.
#[derive(Debug)]
pub struct LogChecker;

impl Checker for LogChecker {
    fn name(&self) -> &'static str {
        "logs"
    }

    fn check(&self, run: &RecordedRun) -> Finding {
        let mut finding = Finding::new(self.name());
        for line in &run.complaints {
            finding.wrong("never to be logged", line.clone(), Vec::new());
        }
        finding
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::CheckerVerdict;

    #[test]
    fn a_panic_is_wrong_even_if_the_process_went_on() {
        let check = |complaints: &[&str]| {
            let complaints = complaints.iter().map(|line| (*line).to_owned()).collect();
            LogChecker.check(&RecordedRun { complaints, ..RecordedRun::default() }).verdict
        };
        assert_eq!(check(&[]), CheckerVerdict::Valid);
        assert_eq!(
            check(&["node-1.log: thread 'tokio' panicked at raft/src/lib.rs:1:1"]),
            CheckerVerdict::Invalid
        );
        assert!(is_complaint(
            "ERROR an entry was voided although no earlier entry was rejected seq=4"
        ));
        assert!(!is_complaint("INFO a snapshot was installed"));
    }
}
