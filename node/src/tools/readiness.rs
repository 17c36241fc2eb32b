//! Fetches and prints the production readiness list of `/admin/advisors`.

use serde::{Deserialize, Serialize};

use crate::shared::client::{ApiRequest, ClusterClient, Error};
use crate::shared::output::CommandOutput;
use crate::shared::units;

/// Something that a production cluster still lacks.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct ReadinessIssue {
    kind: String,
    title: String,
    detail: String,
}

/// The parts of the advisors' response that tell whether a cluster is ready.
#[derive(Deserialize)]
pub(crate) struct ReadinessReport {
    readiness: Vec<ReadinessIssue>,
    items: Vec<FindingSummary>,
}

#[derive(Deserialize)]
struct FindingSummary {
    severity: String,
}

impl ReadinessReport {
    /// Formats the readiness list.
    pub(crate) fn render(&self) -> String {
        if self.readiness.is_empty() {
            return "Production readiness: nothing is missing".to_owned();
        }
        let mut text = "Still missing for production:".to_owned();
        for issue in &self.readiness {
            text += &format!("\n- {}\n  {}", join_lines(&issue.title), join_lines(&issue.detail));
        }
        text
    }
}

/// Puts `text` on one line. It can contain untrusted names, which could otherwise use line breaks
/// to imitate a recommended fix.
pub(crate) fn join_lines(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn fetch_report(client: &ClusterClient) -> Result<ReadinessReport, Error> {
    client.send(&ApiRequest::get("/admin/advisors")).await?.json()
}

/// Prints the list to standard error, and returns it for JSON output. A failure is only printed,
/// because the calling command has already done its work.
pub(crate) async fn print_readiness(
    client: &ClusterClient,
    output: CommandOutput,
) -> Option<Vec<ReadinessIssue>> {
    let report = match fetch_report(client).await {
        Ok(report) => report,
        Err(error) => {
            output.note(format!("cannot check readiness; run `aerodb db advisors`: {error}"));
            return None;
        }
    };
    output.note(format!("\n{}", report.render()));
    let problems = report.items.iter().filter(|finding| finding.severity != "info").count();
    if problems > 0 {
        let problems = units::plural(problems as u64, "security or performance problem");
        output.note(format!("The advisors found {problems}; run `aerodb db advisors`."));
    }
    Some(report.readiness)
}
