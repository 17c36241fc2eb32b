//! The parts that several responses share.

use serde::Serialize;
use utoipa::ToSchema;

/// A column of a result.
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlTypedName {
    pub(crate) name: String,
    /// The SQL type, such as `integer` or `text[]`.
    #[serde(rename = "type")]
    pub(crate) sql_type: String,
}
