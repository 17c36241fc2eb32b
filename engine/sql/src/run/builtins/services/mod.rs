//! Built-in functions that call the host's services.

pub(super) mod cron;
pub(crate) mod http;
pub(super) mod jobs;
pub(super) mod realtime;
pub(super) mod vault;
