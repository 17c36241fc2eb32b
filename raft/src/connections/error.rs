//! Failures of an interactive transaction that do not come from its SQL.

use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto::ConnectionFailure;

use super::limits::LEASES_MAX;
use crate::base::error::Error;

/// Why a request or a commit failed. Only [`TransactionError::OutcomeUnknown`] may have committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// The client cancelled the statement.
    #[error("canceling statement due to user request")]
    Cancelled,
    /// The statement exceeded its timeout.
    #[error("canceling statement due to statement timeout")]
    StatementTimeout,
    /// A wait for a lock exceeded its timeout.
    #[error("canceling statement due to lock timeout")]
    LockTimeout,
    /// The leader no longer has the transaction.
    #[error(
        "the transaction was rolled back because the leader changed or became unreachable: retry \
         the transaction"
    )]
    Lost,
    /// The leader no longer has the connection's session-level locks.
    #[error(
        "the advisory locks of this connection were released because the leader changed or became \
         unreachable: reconnect and acquire them again"
    )]
    LocksLost,
    /// No leader has responded to the commit.
    #[error(
        "the transaction may or may not have committed, because no leader responded in time: check \
         its effects before you retry it"
    )]
    OutcomeUnknown,
    /// The leader has no capacity for another transaction.
    #[error(
        "the cluster has reached its limit of {LEASES_MAX} open transactions that write or \
         lock: retry later, or use fewer connections"
    )]
    TooManyTransactions,
    /// The request could not be sent to a leader.
    #[error(transparent)]
    Unavailable(#[from] Error),
}

impl TransactionError {
    /// The SQLSTATE to report.
    pub fn sqlstate(&self) -> SqlState {
        match self {
            Self::Cancelled | Self::StatementTimeout => sqlstate::QUERY_CANCELED,
            Self::LockTimeout => sqlstate::LOCK_NOT_AVAILABLE,
            Self::Lost => sqlstate::SERIALIZATION_FAILURE,
            Self::LocksLost => sqlstate::CONNECTION_FAILURE,
            Self::OutcomeUnknown | Self::Unavailable(Error::OutcomeUnknown) => {
                sqlstate::STATEMENT_COMPLETION_UNKNOWN
            }
            Self::Unavailable(Error::TooLarge(_)) => sqlstate::PROGRAM_LIMIT_EXCEEDED,
            Self::TooManyTransactions => sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
            Self::Unavailable(Error::Overloaded) => sqlstate::INSUFFICIENT_RESOURCES,
            Self::Unavailable(_) => sqlstate::CANNOT_CONNECT_NOW,
        }
    }

    /// Whether the connection must be closed.
    pub fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::LocksLost | Self::OutcomeUnknown | Self::Unavailable(Error::OutcomeUnknown)
        )
    }

    /// Converts the `failure` of a response. An unknown one counts as a lost transaction.
    pub(super) fn from_wire(failure: i32) -> Option<Self> {
        match ConnectionFailure::try_from(failure) {
            Ok(ConnectionFailure::None) => None,
            Ok(ConnectionFailure::Cancelled) => Some(Self::Cancelled),
            Ok(ConnectionFailure::LockTimeout) => Some(Self::LockTimeout),
            Ok(ConnectionFailure::TooManyTransactions) => Some(Self::TooManyTransactions),
            Ok(ConnectionFailure::RoleBusy) => Some(Self::Unavailable(Error::Overloaded)),
            Ok(ConnectionFailure::Lost) | Err(_) => Some(Self::Lost),
        }
    }
}
