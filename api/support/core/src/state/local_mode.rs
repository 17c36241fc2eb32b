//! The settings of a node that `aerodb start` or `aerodb dev --ephemeral` runs.
//!
//! They exist only in the process. Nothing here is replicated or stored, so no backup and no data
//! directory accepts a well-known key.

use std::fmt;
use std::sync::Arc;

use aerodb_api_http::outgoing::OwnFunctions;
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;

/// The version suffix in the header of a local node's backup. Restore rejects such backups.
pub const LOCAL_VERSION_SUFFIX: &str = "+local";

/// The role that a well-known key grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalKeyRole {
    /// A publishable key.
    Anonymous,
    /// The node's service key.
    Service,
}

/// Recognizes the well-known keys.
pub trait LocalKeyVerifier: Send + Sync {
    /// The role of `secret`, if it is a well-known key.
    fn find_role(&self, secret: &str) -> Option<LocalKeyRole>;
}

/// Local mode: the node accepts apps on its own machine and rejects other web origins.
#[derive(Clone)]
pub struct LocalMode {
    /// The name that the dashboard shows.
    pub project_name: String,
    /// Origins that are allowed besides those on this machine.
    pub origins: Vec<String>,
    /// The URLs of the node's own functions.
    pub own_functions: OwnFunctions,
    /// The well-known keys, if the node accepts them.
    pub keys: Option<Arc<dyn LocalKeyVerifier>>,
    /// The service key that a well-known secret key maps to.
    pub service_key: String,
}

impl LocalMode {
    /// Resolves `secret` to a caller, if it is a well-known key.
    pub(crate) fn find_caller(&self, secret: &str) -> Option<proto::Caller> {
        Some(match self.keys.as_ref()?.find_role(secret)? {
            LocalKeyRole::Anonymous => proto::Caller::default(),
            LocalKeyRole::Service => {
                proto::Caller { key_id: api_key_id(&self.service_key), ..Default::default() }
            }
        })
    }
}

impl fmt::Debug for LocalMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalMode").field("origins", &self.origins).finish_non_exhaustive()
    }
}
