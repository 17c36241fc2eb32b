//! Vacuums, which `/admin/vacuum` and `VACUUM FULL` request.

pub(crate) mod requests;
pub(crate) mod statement;
