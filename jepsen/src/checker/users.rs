//! Signed-in users get no incorrect response under any fault, and promotions fail no request.

use cluster_tests::users::UserAction;
use serde::{Deserialize, Serialize};

use super::{Checker, Finding, RecordedRun};

/// The name of the notes that contain a [`UserActionNote`].
pub const USER_ACTION: &str = "user action";
/// The nemeses under which every request must succeed.
const HARMLESS_NEMESES: [&str; 2] = ["none", "promotions"];

/// An action of a user, who has verified the response.
#[derive(Debug, Serialize, Deserialize)]
pub struct UserActionNote {
    /// The name of the [`UserAction`].
    pub action: String,
    /// The node that got the request.
    pub node: u64,
    /// How it ended.
    pub outcome: UserActionOutcome,
    /// Whether this was the last attempt, after all faults were healed.
    pub is_final: bool,
}

/// How an action ended.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserActionOutcome {
    /// The response was correct.
    Succeeded,
    /// The node was unavailable.
    Failed(String),
    /// No fault can justify the response.
    Incorrect(String),
}

/// Judges the requests of signed-in users.
#[derive(Debug)]
pub struct UserChecker;

impl Checker for UserChecker {
    fn name(&self) -> &'static str {
        "users"
    }

    fn check(&self, run: &RecordedRun) -> Finding {
        let mut finding = Finding::new(self.name());
        let must_succeed = HARMLESS_NEMESES.contains(&run.nemesis.as_str());
        for (_, _, detail) in run.history.notes.iter().filter(|(name, ..)| name == USER_ACTION) {
            let Ok(note) = UserActionNote::deserialize(detail) else {
                finding.unknown(format!("cannot read the note {detail}"));
                continue;
            };
            match note.outcome {
                UserActionOutcome::Succeeded => finding.count(&note.action),
                UserActionOutcome::Failed(_) if must_succeed || note.is_final => {
                    finding.wrong("failed request", detail.to_string(), Vec::new());
                }
                UserActionOutcome::Failed(_) => finding.count("failures under faults"),
                UserActionOutcome::Incorrect(_) => {
                    finding.wrong("incorrect response", detail.to_string(), Vec::new());
                }
            }
        }
        for operation in &run.history.operations {
            if must_succeed && let Some(error) = &operation.error {
                finding.wrong("failed request", error, vec![operation.begin]);
            }
        }
        for action in UserAction::ALL {
            finding.require_checked(&format!("{action:?}"));
        }
        finding
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checker::testing::rules;

    fn check(nemesis: &str, outcome: UserActionOutcome) -> Finding {
        let note = UserActionNote { action: "Read".into(), node: 1, outcome, is_final: false };
        let mut run = RecordedRun { nemesis: nemesis.into(), ..RecordedRun::default() };
        run.history.notes.push((USER_ACTION.into(), 0, json!(note)));
        UserChecker.check(&run)
    }

    #[test]
    fn only_real_faults_excuse_failed_requests_of_users() {
        let failed = || UserActionOutcome::Failed("503".into());
        assert!(rules(&check("kill", failed())).is_empty());
        assert_eq!(rules(&check("promotions", failed())), ["failed request"]);
        let incorrect = UserActionOutcome::Incorrect("401".into());
        assert_eq!(rules(&check("kill", incorrect)), ["incorrect response"]);
    }
}
