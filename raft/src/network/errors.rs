//! Maps failed calls to openraft's errors: `Unreachable` backs off, `Network` is retried at once.

use std::time::Duration;

use openraft::RPCTypes;
use openraft::errors::{NetworkError, RPCError, Timeout, Unreachable};
use tonic::{Code, Status};

use crate::base::types::TypeConfig;

pub(crate) type RpcError = RPCError<TypeConfig>;

/// A stream or connection that broke mid-call is retried immediately. Errors that are likely to
/// persist (a closed port, a rejection, an unsupported message) back off.
pub(crate) fn from_status(status: &Status) -> RpcError {
    let describe = || format!("{:?}: {}", status.code(), status.message());
    match status.code() {
        Code::Cancelled | Code::Unknown | Code::Internal | Code::Aborted | Code::DataLoss => {
            broken(describe())
        }
        _ => RPCError::Unreachable(Unreachable::from_string(describe())),
    }
}

/// The error for a call that broke in flight.
pub(crate) fn broken(detail: impl ToString) -> RpcError {
    RPCError::Network(NetworkError::from_string(detail))
}

/// The error for a call that timed out.
pub(crate) fn timeout(action: RPCTypes, from: u64, to: u64, timeout: Duration) -> RpcError {
    RPCError::Timeout(Timeout { action, id: from, target: to, timeout })
}
