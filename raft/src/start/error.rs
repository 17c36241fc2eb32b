//! Why a node does not start.

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data folder cannot be used.
    #[error("the data in {dir} cannot be opened: {reason}")]
    Data {
        /// The folder.
        dir: String,
        /// Why.
        reason: String,
    },
    /// The data folder is that of another node.
    #[error("{dir} contains the data of node {id}, but this node is configured as node {wanted}")]
    OtherNode {
        /// The folder.
        dir: String,
        /// The node that it belongs to.
        id: u64,
        /// The node that the options name.
        wanted: u64,
    },
    /// The peer address cannot be listened on.
    #[error("cannot listen for peers on {addr}: {reason}")]
    Listen {
        /// The address.
        addr: String,
        /// Why.
        reason: String,
    },
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// This program is older than what the node or its cluster has come to.
    #[error("{0}")]
    OlderProgram(String),
    /// The cluster does not take this node.
    #[error("{0}")]
    Refused(String),
    /// Raft did not start.
    #[error("replication did not start: {0}")]
    Raft(String),
}
