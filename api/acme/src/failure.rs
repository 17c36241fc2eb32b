//! Why an order failed, in a sentence that says what to do.

use std::error::Error;

use aerodb_api_http::error::Problem;
use instant_acme::{Error as AcmeError, Problem as AcmeProblem};

use crate::AcmeOptions;

/// How the types of ACME's problems begin (RFC 8555, 6.7).
const TYPE: &str = "urn:ietf:params:acme:error:";

/// An order that failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OrderFailure {
    /// What happened, and what to do about it.
    pub(crate) message: String,
    /// The ACME server has taken too many orders.
    pub(crate) is_rate_limited: bool,
}

impl OrderFailure {
    pub(crate) fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), is_rate_limited: false }
    }

    /// The cluster could not write what the order needs.
    pub(crate) fn of_cluster(problem: &Problem) -> Self {
        Self::new(format!(
            "cannot store the certificate order in the cluster: {}",
            problem.detail()
        ))
    }

    /// What the library reports.
    pub(crate) fn of_acme(error: &AcmeError, options: &AcmeOptions) -> Self {
        let directory = &options.directory;
        match error {
            AcmeError::Api(problem) => Self {
                message: refusal(problem, &options.domains.join(", "), directory),
                is_rate_limited: kind(problem) == "rateLimited",
            },
            AcmeError::Json(error) => Self::new(format!(
                "{directory} did not return a valid ACME response ({error}); check acme_directory"
            )),
            AcmeError::Timeout(_) => Self::new(format!(
                "timed out waiting for the ACME server {directory} to complete the order"
            )),
            error => Self::new(format!(
                "request to the ACME server {directory} failed ({}); check that this node can \
                 reach it, and set acme_ca if it uses a private CA",
                root_cause(error)
            )),
        }
    }
}

/// Whether the ACME server does not know the account any more.
pub(crate) fn is_account_unknown(error: &AcmeError) -> bool {
    matches!(error, AcmeError::Api(problem) if kind(problem) == "accountDoesNotExist")
}

fn kind(problem: &AcmeProblem) -> &str {
    let kind = problem.r#type.as_deref().unwrap_or_default();
    kind.strip_prefix(TYPE).unwrap_or(kind)
}

fn refusal(problem: &AcmeProblem, domains: &str, directory: &str) -> String {
    let mut details: Vec<_> = problem.detail.iter().map(String::as_str).collect();
    details.extend(problem.subproblems.iter().filter_map(|part| part.detail.as_deref()));
    let kind = kind(problem);
    let detail = if details.is_empty() { kind.to_owned() } else { details.join("; ") };
    match kind {
        "connection" | "dns" | "incorrectResponse" | "tls" | "unauthorized" => format!(
            "the ACME server could not validate {domains} on port 80 ({detail}); point the \
             domain's DNS records at the nodes and open port 80"
        ),
        "rateLimited" => format!(
            "the ACME server rate-limited orders for {domains} ({detail}); the cluster will retry \
             automatically, but if the server has paused the domain, you must unpause it first"
        ),
        "invalidContact" | "unsupportedContact" => {
            format!(
                "the ACME server rejected the email address in https_email ({detail}); use a \
                 different address"
            )
        }
        "caa" | "rejectedIdentifier" | "unsupportedIdentifier" => format!(
            "the ACME server refused to issue a certificate for {domains} ({detail}); check \
             https_domain and the domain's CAA records"
        ),
        _ => format!("the ACME server {directory} rejected the order ({detail})"),
    }
}

/// The innermost error: those around it only say that a request failed.
fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_say_what_to_do() {
        let check = |kind: &str, says: &str| {
            let problem =
                format!(r#"{{"type":"{TYPE}{kind}","detail":"THE DETAIL","status":403}}"#);
            let problem: AcmeProblem = serde_json::from_str(&problem).unwrap();
            let message = refusal(&problem, "db.example", "https://ca.example/dir");
            assert!(message.contains("THE DETAIL") && message.contains(says), "{message}");
        };
        check("connection", "open port 80");
        check("dns", "point the domain's DNS records at the nodes");
        check("unauthorized", "db.example on port 80");
        check("rateLimited", "will retry automatically");
        check("invalidContact", "https_email");
        check("rejectedIdentifier", "https_domain");
        check("serverInternal", "https://ca.example/dir");
    }
}
