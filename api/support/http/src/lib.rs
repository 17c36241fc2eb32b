//! The HTTP layer shared by all services: connections, TLS, memory budgets, error codes and common
//! headers. It does not depend on documents.

// This crate is not part of the replicated state machine, so it may use the clock and randomness.
#![allow(clippy::disallowed_methods)]

pub mod address;
pub mod budget;
pub mod client;
pub mod clock;
pub mod compression;
pub mod connection_slots;
pub mod draining_body;
pub mod error;
pub mod headers;
pub mod https;
pub mod idle;
pub mod metrics;
pub mod outgoing;
pub mod panics;
mod parse_errors;
pub mod path_prefix;
pub mod percent;
pub mod request_id;
pub mod response;
pub mod route;
pub mod serve;
pub(crate) mod small_writes;
pub mod streams;
pub mod unread;
pub mod upgrade;
