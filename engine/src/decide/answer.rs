//! How much an answer may carry. An answer names a document as often as the request does, each time
//! with all of it, so a request of a few KB can ask for gigabytes. That is refused before anything
//! is written.

use aerodb_proto as proto;
use proto::{Command, outcome};

use super::documents::DecideError;
use super::{OperationDecision, refusal};

/// Refuses a decision whose answer would carry more than `bytes_max` of documents.
pub(super) fn check_answer_size(
    mut decision: OperationDecision,
    command: &Command,
    bytes_max: usize,
) -> Result<OperationDecision, DecideError> {
    let (OperationDecision::Change { result, .. }
    | OperationDecision::Internal { result, .. }
    | OperationDecision::Noop { result, .. }) = &mut decision;
    let advice = match result {
        outcome::Result::Documents(_) if command.minimal => return Ok(decision),
        outcome::Result::Documents(_) => {
            "omit them with `Prefer: return=minimal`, or write fewer documents per request"
        }
        _ => "split the request",
    };
    let bytes: usize = proto::documents_of(result).map(|(_, document)| document.body.len()).sum();
    if bytes <= bytes_max {
        return Ok(decision);
    }
    let detail = format!(
        "the response would contain up to {bytes} bytes of documents, which exceeds the limit of \
         {bytes_max}: {advice}. Nothing was written"
    );
    Err(refusal("too_large", detail).into())
}
