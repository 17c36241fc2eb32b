//! Writes single documents to the overlay, with their defaults, IDs, references and audit entries.

pub(super) mod audit;
pub(super) mod defaults;
pub(super) mod free_numbers;
pub(super) mod numbers;
pub(super) mod preconditions;
pub(super) mod preview;
pub(super) mod references;
pub(super) mod sizes;
pub(super) mod target;
pub(super) mod writer;
