//! [`SequenceHost`], and the behavior of a host that lacks it.

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::syntax::keywords::RowOperation;

/// Reads and advances sequences.
pub trait SequenceHost {
    /// Fails if the sequence `schema.name` is outside the scope of the caller's key. `operation` is
    /// an insert for `nextval`, and an update for `setval`. It is not called in triggers.
    fn authorize_sequence(&mut self, name: &str, operation: RowOperation) -> SqlResult<()>;

    /// Advances the sequence `schema.name`, or sets it to the value and the `is_called` flag of
    /// `setval`. Savepoints do not undo this.
    fn advance_sequence(&mut self, name: &str, restart: Option<(i64, bool)>) -> SqlResult<i64>;

    /// Reads the sequence `schema.name`. The interpreter has checked the privilege.
    fn read_sequence(&mut self, name: &str) -> SqlResult<SequenceRow>;
}

/// A host that refuses to read or advance a sequence.
pub trait WithoutSequences {}

impl<Host: WithoutSequences> SequenceHost for Host {
    fn authorize_sequence(&mut self, _: &str, _: RowOperation) -> SqlResult<()> {
        Ok(())
    }

    fn advance_sequence(&mut self, _: &str, _: Option<(i64, bool)>) -> SqlResult<i64> {
        Err(SqlError::read_only())
    }

    fn read_sequence(&mut self, name: &str) -> SqlResult<SequenceRow> {
        Err(error!(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "sequence \"{name}\" cannot be read in a policy or definition"
        )
        .restricted())
    }
}

/// What `SELECT` reads from a sequence.
#[derive(Clone, Copy, Debug)]
pub struct SequenceRow {
    /// The latest value, or the next one unless `is_called`.
    pub last_value: i64,
    /// Whether `last_value` has been used.
    pub is_called: bool,
}
