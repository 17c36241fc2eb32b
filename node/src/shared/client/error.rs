//! Errors between a command and a cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

use super::retry::AttemptFailure;
use crate::shared::exit::Exit;
use crate::shared::units;

/// Why a request has no good answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A node answered, and the answer is no.
    #[error("{0}")]
    Problem(Box<Problem>),
    /// No node took the request in time.
    #[error("{}", unavailable(.tried, *.waited, *.url_variable))]
    Unavailable {
        /// The nodes that were asked, and what each one's last word was.
        tried: Vec<(String, AttemptFailure)>,
        /// How long it was tried.
        waited: Duration,
        /// The environment variable that supplied the URLs, if one did.
        url_variable: Option<&'static str>,
    },
    /// The connection broke after the request was sent, and repeating it would not be safe.
    #[error(
        "the outcome of the request is unknown: {why} ({url})\n  do:  check whether it was \
         applied before you retry"
    )]
    OutcomeUnknown {
        /// The node that was asked.
        url: String,
        /// The cause.
        why: String,
    },
    /// Something answered that does not speak as AeroDB does.
    #[error("{0}")]
    Strange(String),
}

impl Error {
    /// The exit code that belongs to it.
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Unavailable { .. } => Exit::Unavailable,
            Self::Problem(_) | Self::OutcomeUnknown { .. } | Self::Strange(_) => Exit::Failed,
        }
    }

    /// The node's answer, if a node refused the request.
    pub(crate) fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Problem(problem) => Some(problem),
            _ => None,
        }
    }
}

fn unavailable(
    tried: &[(String, AttemptFailure)],
    waited: Duration,
    url_variable: Option<&str>,
) -> String {
    let mut text = format!(
        "no node could handle the request (tried for {})",
        units::millis(waited.as_secs_f64() * 1e3)
    );
    for (url, why) in tried {
        text.push_str(&format!("\n  {url}: {}", why.to_string().replace('\n', "\n    ")));
    }
    if let Some(variable) = url_variable {
        text.push_str(&format!("\n  the URL comes from the environment variable {variable}"));
    }
    let remedies: BTreeSet<_> = tried.iter().map(|(_, why)| why.remedy()).collect();
    for remedy in remedies {
        text.push_str(&format!("\n  do:  {remedy}"));
    }
    text
}

/// An error answer as RFC 9457 has it, with AeroDB's own members.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Problem {
    /// The HTTP status.
    #[serde(skip)]
    pub(crate) status: u16,
    /// Kind of problem, for people.
    pub(crate) title: Option<String>,
    /// A stable word for it.
    pub(crate) code: Option<String>,
    /// Details of this case. Health routes call it `reason`, auth routes `message`.
    #[serde(alias = "reason", alias = "message")]
    pub(crate) detail: Option<String>,
    /// The number under which the node's logs have it.
    pub(crate) request_id: Option<String>,
    /// Where in the request something is wrong.
    pub(crate) errors: Vec<FieldError>,
    /// The whole answer, for what only some problems have.
    #[serde(skip)]
    pub(crate) body: Value,
}

/// One thing that is wrong with what was sent.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct FieldError {
    /// Where.
    pub(crate) path: String,
    /// What, for people.
    pub(crate) message: String,
}

impl Problem {
    /// Reads an error answer. Whatever the body is, the result says what is known.
    pub(crate) fn from_answer(status: u16, request_id: Option<String>, body: &[u8]) -> Self {
        let mut problem: Self = serde_json::from_slice(body).unwrap_or_default();
        problem.body = serde_json::from_slice(body).unwrap_or_default();
        problem.status = status;
        problem.request_id = problem.request_id.or(request_id);
        problem
    }

    /// The stable word, or the status where there is none.
    pub(crate) fn code(&self) -> String {
        self.code.clone().unwrap_or_else(|| format!("http_{}", self.status))
    }

    /// The reason in one line, without the frame around it.
    pub(crate) fn reason(&self) -> String {
        let mut text = match (&self.detail, &self.title) {
            (Some(detail), _) => detail.clone(),
            (None, Some(title)) => title.clone(),
            (None, None) => format!("HTTP {}", self.status),
        };
        for error in &self.errors {
            let place =
                if error.path.is_empty() { String::new() } else { format!("{}: ", error.path) };
            text.push_str(&format!("; {place}{}", error.message));
        }
        format!("{text} ({})", self.code())
    }

    fn hint(&self) -> Option<&'static str> {
        match self.status {
            400 if self.code.as_deref() == Some("query_too_expensive") => Some(
                "inspect the query plan with `aerodb explain`, and create an index for the \
                 filter (`aerodb index create`)",
            ),
            401 => Some(
                "provide a valid token with --token, --token-file, AERODB_TOKEN or \
                 AERODB_SERVICE_KEY; root on a node's machine needs no token",
            ),
            403 => Some("use a token with the required permission, such as a service key"),
            409 if self.code.as_deref() == Some("policy_exists") => {
                Some("use --replace to overwrite the existing policy")
            }
            _ => None,
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.title, &self.detail) {
            (Some(title), Some(detail)) => write!(f, "{title}: {detail}")?,
            (Some(text), None) | (None, Some(text)) => f.write_str(text)?,
            (None, None) => f.write_str("the node rejected the request")?,
        }
        write!(f, " ({}, HTTP {}", self.code(), self.status)?;
        if let Some(id) = &self.request_id {
            write!(f, ", request {id}")?;
        }
        f.write_str(")")?;
        // Text that the detail contains already is not repeated.
        let said = |text: &str| self.detail.as_ref().is_some_and(|detail| detail.contains(text));
        for error in &self.errors {
            let place = if error.path.is_empty() { "(whole)" } else { &error.path };
            match said(&error.message) {
                false => write!(f, "\n  {place}: {}", error.message)?,
                true if error.path.starts_with('/') && !said(&error.path) => {
                    write!(f, "\n  at:  {place}")?
                }
                true => {}
            }
        }
        if let Some(hint) = self.hint() {
            write!(f, "\n  do:  {hint}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_is_shown_with_code_status_and_fields() {
        let body =
            br#"{"title":"Schema violation","status":422,"code":"schema_violation","detail":"2 fields are wrong",
            "request_id":"r-1","errors":[{"path":"/age","code":"type","message":"is not a number"}]}"#;
        let problem = Problem::from_answer(422, None, body);
        assert_eq!(
            problem.to_string(),
            "Schema violation: 2 fields are wrong (schema_violation, HTTP 422, request r-1)\n  /age: is not a number"
        );
        assert_eq!(
            problem.reason(),
            "2 fields are wrong; /age: is not a number (schema_violation)"
        );
    }

    #[test]
    fn problem_text_repeats_nothing_and_takes_a_reason_as_detail() {
        let body = br#"{"title":"Invalid parameter","code":"invalid_parameter","detail":"limit: at least 1",
            "errors":[{"path":"limit","code":"invalid_parameter","message":"at least 1"}]}"#;
        let text = Problem::from_answer(400, None, body).to_string();
        assert_eq!(text, "Invalid parameter: limit: at least 1 (invalid_parameter, HTTP 400)");
        let body = br#"{"title":"Invalid filter","code":"invalid_filter","detail":"`$uid` is not a variable",
            "errors":[{"path":"/using/$or/1/owner","code":"invalid_filter","message":"`$uid` is not a variable"}]}"#;
        let text = Problem::from_answer(400, None, body).to_string();
        assert!(text.ends_with("HTTP 400)\n  at:  /using/$or/1/owner"), "{text}");
        let health = Problem::from_answer(
            503,
            None,
            br#"{"status":"failing","reason":"no leader is known"}"#,
        );
        assert!(health.to_string().starts_with("no leader is known"), "{health}");
    }

    #[test]
    fn problem_is_made_of_any_error_body() {
        for body in [&b"<html>"[..], b"", b"[1]", b"{\"errors\":7}"] {
            let problem = Problem::from_answer(401, Some("r-2".into()), body);
            let text = problem.to_string();
            assert!(
                text.contains("HTTP 401") && text.contains("r-2") && text.contains("AERODB_TOKEN"),
                "{text}"
            );
        }
    }
}
