//! Converts the failures of the host to SQL errors, and those of a run to refusals.

use aerodb_proto::Refusal;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, SqlError, SqlResult};

use super::OverlayHost;
use crate::decide::base::error::DecideError;
use crate::query::sql::{self, ScanError};
use crate::storage::error::Error;

/// A failure inside the host.
pub(in crate::decide::sql) enum HostError {
    Sql(SqlError),
    Native(DecideError),
    /// The refusal of a native request, which reaches the caller as it is.
    Request(Refusal),
}

impl From<SqlError> for HostError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<DecideError> for HostError {
    fn from(error: DecideError) -> Self {
        Self::Native(error)
    }
}

impl From<Refusal> for HostError {
    fn from(refusal: Refusal) -> Self {
        Self::Native(refusal.into())
    }
}

impl From<Error> for HostError {
    fn from(error: Error) -> Self {
        Self::Native(error.into())
    }
}

impl From<ScanError> for HostError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Sql(error) => error.into(),
            ScanError::Storage(error) => error.into(),
        }
    }
}

impl OverlayHost<'_, '_> {
    /// Stages the sequences and requests of a run that succeeded, or returns why it failed.
    pub(in crate::decide::sql) fn finish<T>(
        mut self,
        result: SqlResult<T>,
    ) -> Result<T, DecideError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        let error = match result {
            Ok(value) => {
                self.stage_sequences()?;
                self.stage_requests()?;
                return Ok(value);
            }
            Err(error) => error,
        };
        let refused = sql::to_refusal(&error);
        Err(DecideError::Refused(match self.last_refusal {
            Some((native, raised))
                if (&raised.code, &raised.message) == (&error.code, &error.message) =>
            {
                Refusal { sql: refused.sql, ..native }
            }
            _ => refused,
        }))
    }

    /// Runs `work`, and converts its failure for the interpreter.
    pub(in crate::decide::sql) fn attempt<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, HostError>,
    ) -> SqlResult<T> {
        let result = work(self);
        let staged = self.stage_policy_messages();
        let failure = match result.and_then(|value| staged.map(|()| value)) {
            Ok(value) => return Ok(value),
            Err(HostError::Sql(error)) => return Err(error),
            Err(HostError::Request(refusal)) => return Err(self.abort(refusal.into())),
            Err(HostError::Native(failure)) if self.statement.requested.is_some() => {
                return Err(self.abort(failure));
            }
            // Remove the document ID: the caller did not name it, and may not be allowed to know
            // it.
            Err(HostError::Native(failure)) => failure.with_document_id(""),
        };
        // SQL can catch an ordinary refusal, such as a violated constraint. Anything else ends the
        // run.
        if let DecideError::Refused(refusal) = &failure
            && let error = sql::from_refusal(refusal)
            && error.kind == ErrorKind::Ordinary
        {
            self.last_refusal = Some((refusal.clone(), error.clone()));
            return Err(error);
        }
        Err(self.abort(failure))
    }

    /// Ends the run with `failure`, and returns an error that SQL cannot catch.
    pub(in crate::decide::sql) fn abort(&mut self, failure: DecideError) -> SqlError {
        self.fail(failure);
        SqlError::new(sqlstate::SYSTEM_ERROR, "the host ended the call").with_kind(ErrorKind::Host)
    }

    pub(super) fn fail(&mut self, failure: DecideError) {
        // Never overwrite a storage error, because it must stop the node (A7).
        if !matches!(self.failure, Some(DecideError::Failed(_))) {
            self.failure = Some(failure);
        }
    }
}
