//! Built-in functions that read or change the state of the session or its transaction.

pub(super) mod connections;
pub(super) mod context;
pub(crate) mod identity;
pub(crate) mod locks;
pub(crate) mod relations;
pub(super) mod sequences;
pub(super) mod server;
pub(super) mod settings;
