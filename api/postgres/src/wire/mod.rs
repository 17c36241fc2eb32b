//! The bytes of a connection: messages, rows and the buffers that hold them.

pub(crate) mod errors;
pub(crate) mod messages;
pub(crate) mod rows;
pub(crate) mod socket;
pub(crate) mod spool;
pub(crate) mod transport;
