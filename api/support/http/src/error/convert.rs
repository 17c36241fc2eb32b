//! Converts errors of the lower crates to published error codes.

use aerodb_engine::{filter, json, order, prepare, projection, view};
use aerodb_proto as proto;

use crate::error::{Code, Problem};

/// The published code called `name`. A word that is not published is a bug of ours, not the
/// client's.
fn published(name: &str, fallback: Code) -> Code {
    Code::from_name(name).unwrap_or_else(|| {
        tracing::error!(code = name, "error code is missing from the published list");
        fallback
    })
}

impl From<prepare::Error> for Problem {
    fn from(error: prepare::Error) -> Self {
        let code = published(
            error.code,
            match error.kind {
                prepare::InputErrorKind::Malformed => Code::BadRequest,
                prepare::InputErrorKind::TooLarge => Code::TooLarge,
                prepare::InputErrorKind::Invalid => Code::InvalidFieldName,
            },
        );
        let problem =
            Problem::new(code, error.message.as_str()).with_mistake(error.path, error.message);
        match error.index {
            Some(index) => problem.with("index", index),
            None => problem,
        }
    }
}

impl From<json::Error> for Problem {
    fn from(error: json::Error) -> Self {
        Problem::new(published(error.code(), Code::InvalidJson), error.to_string())
            .with("offset", error.offset)
    }
}

/// A filter that is none; `at` names where it stands in the request.
pub fn bad_filter(at: &str, error: filter::Error) -> Problem {
    let code = published(error.code(), Code::InvalidFilter);
    Problem::new(code, error.to_string()).with_mistake(format!("{at}{}", error.path), error.message)
}

impl From<projection::Error> for Problem {
    fn from(error: projection::Error) -> Self {
        Problem::new(Code::InvalidSelect, error.to_string())
            .with_mistake("select", error.to_string())
    }
}

impl From<order::Error> for Problem {
    fn from(error: order::Error) -> Self {
        Problem::new(Code::InvalidOrder, error.to_string()).with_mistake("order", error.to_string())
    }
}

impl From<view::QueryError> for Problem {
    fn from(error: view::QueryError) -> Self {
        use view::QueryError::{
            Compacted, FullScan, InvalidCursor, InvalidGroup, InvalidOrder, OutOfTime,
            RevisionAhead, Storage, TextIndexMissing, TooExpensive, VectorLength,
        };
        let detail = error.to_string();
        match error {
            Compacted { oldest } => Problem::new(Code::Compacted, detail).with("oldest", oldest),
            RevisionAhead { current } => {
                Problem::new(Code::RevisionAhead, detail).with("current", current)
            }
            InvalidCursor(_) => {
                Problem::new(Code::InvalidCursor, detail.as_str()).with_mistake("cursor", detail)
            }
            InvalidOrder(_) => {
                Problem::new(Code::InvalidOrder, detail.as_str()).with_mistake("order", detail)
            }
            InvalidGroup(_) => {
                Problem::new(Code::InvalidGroup, detail.as_str()).with_mistake("group_by", detail)
            }
            FullScan { .. } => Problem::new(Code::FullScanForbidden, detail),
            TextIndexMissing { .. } => Problem::new(Code::TextIndexMissing, detail),
            VectorLength { .. } => {
                Problem::new(Code::InvalidFilter, detail.as_str()).with_mistake("filter", detail)
            }
            TooExpensive(_) | OutOfTime { page_items: 0 } => {
                Problem::new(Code::QueryTooExpensive, detail)
            }
            OutOfTime { page_items } => {
                Problem::new(Code::QueryTooExpensive, detail).with("page_items", page_items)
            }
            view::QueryError::Policy(refusal) => refusal_problem(*refusal, 0),
            Storage(error) => {
                Problem::new(Code::StorageError, "storage error: retry on another node")
                    .with_cause(error)
            }
        }
    }
}

impl From<aerodb_raft::Error> for Problem {
    fn from(error: aerodb_raft::Error) -> Self {
        use aerodb_raft::Error;
        let code = published(error.code(), Code::Internal);
        let retry = error.retry_after();
        let problem = match &error {
            // Its words are for the operator: they may name files.
            Error::Fenced(why) => {
                Problem::new(code, "this node is fenced: retry on another node").with_cause(why)
            }
            Error::TooStale { age } if *age == std::time::Duration::MAX => {
                Problem::new(code, "the staleness of this node's data is unknown")
            }
            Error::RevisionAhead { current } => {
                Problem::new(code, error.to_string()).with("current", *current)
            }
            _ => Problem::new(code, error.to_string()),
        };
        problem.with_retry_after(retry)
    }
}

/// The typed cause of a refusal, or that of its first violation.
fn find_reason(refusal: &proto::Refusal) -> Option<proto::refusal_reason::Kind> {
    let own = refusal.reason.clone().and_then(|it| it.kind);
    own.or_else(|| refusal.violations.first()?.reason.clone()?.kind)
}

/// Converts a refusal decided at `revision`.
pub fn refusal_problem(refusal: proto::Refusal, revision: u64) -> Problem {
    let Some(code) = Code::from_name(&refusal.code) else {
        return Problem::internal(format!(
            "rejected with the unpublished error code {}: {}",
            refusal.code, refusal.detail
        ));
    };
    let wait = Some(std::time::Duration::from_millis(refusal.retry_after_ms));
    let reason = find_reason(&refusal);
    let mut problem = Problem::new(code, refusal.detail.as_str())
        .with_reason(reason)
        .with_retry_after(wait.filter(|wait| !wait.is_zero()));
    if let Some(failure) = refusal.sql {
        problem = problem.with_sql(*failure);
    }
    if let Some(index) = refusal.index {
        problem = problem.with("index", index);
        if refusal.violations.is_empty() {
            problem = problem.with_mistake(format!("/{index}"), refusal.detail);
        }
    }
    if !refusal.document_id.is_empty() {
        problem = problem.with("document_id", refusal.document_id);
    }
    // Places within the document; of several documents, that of the one at `index`.
    let within = refusal.index.map_or(String::new(), |index| format!("/{index}"));
    for violation in refusal.violations {
        problem = problem.with_violation(
            format!("{within}{}", violation.path),
            violation.keyword,
            violation.message,
        );
    }
    problem.at_revision(revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schema_violations_name_every_path() {
        let violation = |path: &str, keyword: &str| proto::Violation {
            path: path.into(),
            keyword: keyword.into(),
            message: "no".into(),
            reason: None,
        };
        let refusal = proto::Refusal {
            code: "schema_violation".into(),
            index: Some(3),
            violations: vec![violation("/age", "minimum"), violation("", "required")],
            ..Default::default()
        };
        let body = refusal_problem(refusal, 7).to_json(None);
        assert_eq!((&body["status"], &body["index"]), (&422.into(), &3.into()));
        let expected = serde_json::json!([
            {"path": "/3/age", "code": "minimum", "message": "no"},
            {"path": "/3", "code": "required", "message": "no"},
        ]);
        assert_eq!(body["errors"], expected);
    }

    #[test]
    fn conflict_refusals_name_the_existing_document() {
        let refusal = proto::Refusal {
            code: "already_exists".into(),
            detail: "there is one".into(),
            index: Some(3),
            document_id: "a".into(),
            ..Default::default()
        };
        let body = refusal_problem(refusal, 7).to_json(None);
        assert_eq!(
            (&body["status"], &body["index"], &body["document_id"]),
            (&409.into(), &3.into(), &"a".into())
        );
        assert_eq!(body["errors"][0]["path"], "/3");
        let unknown = proto::Refusal { code: "no_such_word".into(), ..Default::default() };
        assert_eq!(refusal_problem(unknown, 7).code(), Code::Internal);
    }
}
