//! Startup errors.

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory cannot be used.
    #[error("the data in {dir} cannot be opened: {reason}")]
    Data {
        /// The data directory.
        dir: String,
        /// The cause.
        reason: String,
    },
    /// The data directory belongs to another node.
    #[error("{dir} contains the data of node {id}, but this node is configured as node {wanted}")]
    OtherNode {
        /// The data directory.
        dir: String,
        /// The node that it belongs to.
        id: u64,
        /// The configured node ID.
        wanted: u64,
    },
    /// The peer address cannot be bound.
    #[error("cannot listen for peers on {addr}: {reason}")]
    Listen {
        /// The address.
        addr: String,
        /// The cause.
        reason: String,
    },
    /// The options contradict each other.
    #[error("{0}")]
    Options(String),
    /// This binary is too old for the node's data or its cluster.
    #[error("{0}")]
    BinaryTooOld(String),
    /// The node's data is below the lowest supported feature level, and these members still run a
    /// binary that cannot reach it.
    #[error("this version cannot run beside members with a version before 0.4.0: {0}")]
    OlderMembers(String),
    /// The cluster rejected this node.
    #[error("{0}")]
    Refused(String),
    /// Raft did not start.
    #[error("replication did not start: {0}")]
    Raft(String),
}
