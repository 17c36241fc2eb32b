//! The routes of this crate, by their first part: `/api`, `/admin`, `/cluster`, the dashboard,
//! health and metrics, logs. Those of the services are in crates of their own.

pub(crate) mod admin;
pub(crate) mod cluster;
pub(crate) mod dashboard;
pub(crate) mod documents;
pub(crate) mod manual;
pub(crate) mod observability;
pub(crate) mod snapshots;
pub(crate) mod telemetry;
