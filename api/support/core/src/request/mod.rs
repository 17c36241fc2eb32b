//! Parts of a request: caller, path, parameters, headers, body.

pub mod as_of;
pub mod authenticate;
pub mod body;
pub mod consistency;
pub mod described;
pub mod idempotency;
pub mod negotiate;
pub mod params;
pub mod path;
pub mod precondition;
pub mod prefer;
pub mod sql_settings;
