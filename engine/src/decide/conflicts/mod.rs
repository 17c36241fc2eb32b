//! Detects conflicts between the reads of a write on a snapshot, and later writes of others.
//!
//! Optimistic writes on the worker and serializable transactions are both validated in this way.

pub(super) mod journal;
pub(super) mod read_set;
