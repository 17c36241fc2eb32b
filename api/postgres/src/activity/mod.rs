//! What the connections of all nodes are doing, and how to interrupt them.

mod catalog;
mod peers;
mod registry;
mod scripts;

pub(crate) use catalog::{ActivityExtension, ActivityViewer};
pub(crate) use peers::{
    ConnectionList, describe_transactions, disconnect_roles, list_connections, serve_peer_requests,
    signal_connection,
};
pub(crate) use registry::{
    ActivityEntry, ActivityRegistry, ActivityState, ConnectionActivity, ConnectionSignal, ListedRow,
};
pub(crate) use scripts::register_script;
