//! [`SequenceHost`], the host capability for sequences, and its fallback for the hosts that
//! implement `WithoutSequences`.

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::syntax::keywords::RowOperation;

/// Reads and advances sequences.
pub trait SequenceHost {
    /// Fails if the caller uses a scoped API key whose scope excludes the sequence `schema.name`.
    /// `operation` is an insert for `nextval`, and an update for `setval`. It is not called in
    /// triggers.
    fn authorize_sequence(&mut self, name: &str, operation: RowOperation) -> SqlResult<()>;

    /// Advances the sequence `schema.name`. If `restart` is given, this instead sets the value and
    /// the `is_called` flag, as `setval` does. Savepoints do not undo this.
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
