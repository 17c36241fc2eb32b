//! The size limit of a response. A response repeats a whole document as often as the request names
//! it, so a request of a few KB could ask for gigabytes. Such a command is rejected before anything
//! is written.

use aerodb_proto as proto;
use proto::{Command, outcome};

use super::error::DecideError;
use crate::decide::base::{OperationDecision, refusal};

/// Rejects a decision whose response would contain more than `bytes_max` of documents.
pub(in crate::decide) fn check_response_size(
    mut decision: OperationDecision,
    command: &Command,
    bytes_max: usize,
) -> Result<OperationDecision, DecideError> {
    // One statement names each row once, so `transaction_bytes_max` bounds its response.
    if matches!(&command.op, Some(proto::command::Op::Transaction(it)) if it.is_one_statement)
        || matches!(command.op, Some(proto::command::Op::Bulk(_)))
    {
        return Ok(decision);
    }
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
