//! The small commands: each asks a cluster one thing and shows the answer.

pub(crate) mod admin;
pub(crate) mod api_key;
pub(crate) mod audit;
pub(crate) mod bulk;
pub(crate) mod cert;
pub(crate) mod cluster;
pub(crate) mod collection;
pub(crate) mod dashboard;
pub(crate) mod db;
pub(crate) mod explain;
pub(crate) mod function;
pub(crate) mod index;
pub(crate) mod job;
pub(crate) mod logs;
mod members;
mod node_settings;
pub(crate) mod policy;
pub(crate) mod project;
pub(crate) mod query;
pub(crate) mod query_args;
pub(crate) mod rate_limit;
mod readdress;
mod role_changes;
mod scrub;
mod service_key;
pub(crate) mod snapshot;
pub(crate) mod sql;
pub(crate) mod sql_migration;
mod stats;
mod status;
pub(crate) mod test_db;
mod text;
pub(crate) mod transaction;
pub(crate) mod types;
pub(crate) mod vacuum;
mod wait_ready;

use serde_json::Value;

/// The list in an answer: the answer itself, or its member `items` (or the other name that is
/// given).
fn items<'a>(answer: &'a Value, name: &str) -> &'a [Value] {
    let list = answer
        .as_array()
        .or_else(|| answer["items"].as_array())
        .or_else(|| answer[name].as_array());
    list.map_or(&[], Vec::as_slice)
}
