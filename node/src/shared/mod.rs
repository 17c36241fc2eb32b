//! Code that both `server` and `tools` use. It imports neither.

pub(crate) mod accounts;
pub(crate) mod address;
pub(crate) mod client;
pub(crate) mod dashboard;
pub(crate) mod data_folder;
pub(crate) mod dev_project;
pub(crate) mod exit;
pub(crate) mod fork;
pub(crate) mod keys;
pub(crate) mod local_keys;
pub(crate) mod local_node;
pub(crate) mod node_config;
pub(crate) mod os;
pub(crate) mod output;
pub(crate) mod secret;
pub(crate) mod similar;
pub(crate) mod tls;
pub(crate) mod units;
pub(crate) mod vault_key;
pub(crate) mod version;
