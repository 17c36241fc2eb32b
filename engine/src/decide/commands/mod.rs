//! Decides the commands that write documents.

pub(super) mod bulk;
pub(super) mod documents;
pub(super) mod system;
pub(super) mod transaction;
pub(super) mod upsert;
