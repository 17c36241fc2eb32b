//! Tests of the commands that write documents.

pub(super) mod bulk;
pub(super) mod documents;
pub(super) mod references;
pub(super) mod references_model;
pub(super) mod system;
pub(super) mod transactions;
pub(super) mod upserts;
