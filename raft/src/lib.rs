//! Replication: a single Raft group on top of the storage engine. This is the only crate that
//! depends on openraft.
//!
//! A write enters through [`Handle::write`] on any node and is forwarded to the leader
//! ([`submit`]). The leader orders and evaluates it ([`propose`]) and appends the result to the
//! Raft log ([`storage::log`]), and every node applies it ([`storage::state_machine`]). A read gets
//! a view of the state at the requested consistency level ([`Handle::read`], [`read`]). Database
//! connections keep transactions open on the leader ([`connections`]).
//!
//! The clock, randomness, network, storage and threads are injected ([`Services`]), so the crate
//! also runs under deterministic simulation.
//!
//! # Terms
//!
//! - To *decide* a command is to evaluate it on the leader, which yields the effects to log.
//! - An entry is *void* if it was decided against a different state. Every node ignores it.
//! - A *fenced* node cannot trust its data, so it stops serving and exits.
//! - A node *relearns* when it catches up after losing log entries or its vote.
//! - Invariants A1 to A10 are in `ARCHITECTURE.md`, and rules 1 to 9 in
//!   `docs/design/replication.md`.
//! - `planted!` guards a deliberate bug that checks the tests. It is false in normal builds.

mod base;
mod checkpoint;
mod connections;
#[doc(hidden)]
pub mod fuzzing;
mod handle;
mod integrity;
mod leadership;
mod members;
mod messages;
mod network;
mod node;
mod peer_handler;
mod propose;
mod read;
mod start;
mod storage;
mod submit;
#[cfg(test)]
mod tests;
mod upkeep;

pub use base::error::Error;
pub use base::fence::Fence;
pub use base::fence::{REMOVED, SUPERSEDED};
pub use base::runtime::Random;
pub use base::runtime::directory_meter::DirectoryMeter;
pub use base::runtime::disk_space::{DiskPurpose, DiskSpace};
pub use base::runtime::openraft_runtime::seed_this_thread;
pub use base::runtime::process_stats::{ResourceMonitor, SystemResourceMonitor};
pub use base::runtime::spawn::{Spawner, TaskSpawner, ThreadSpawner};
pub use base::runtime::temporary_file::TemporaryFile;
pub use base::start_error::StartError;
pub use base::startup_status::StartupStatus;
pub use base::time::clock::{Clock, SystemClock};
pub use checkpoint::Checkpoint;
pub use connections::{
    CopyRows, LeaderConnection, LockWatch, ObstructionWatch, SLEEPING_REQUESTS_MAX, SpoolDirectory,
    StatementControl, TransactionError, UNLIMITED_TIME,
};
pub use handle::{Handle, Readiness};
pub use integrity::ScrubExtension;
pub use members::promotion::{EligibilityCheck, LeaderPromotion, PromoteError, Promotion};
pub use members::topology::{FileStatus, Lag, LagSample, NodeStatus, Quorum, Topology};
pub use members::{MembershipError, PauseError};
pub use messages::{Inbox, MESSAGE_BYTES_MAX, Message, MessageError, Messages};
pub use network::{BoxedIo, Connector, PeerListener, Refusals, RemotePeer, TcpConnector, Traffic};
pub use node::maintenance::MaintenanceKind;
pub use node::options::Options;
pub use propose::{CommandObserver, LeaderStages};
pub use read::fresh_view::{FreshView, ReadConsistency};
pub use start::disaster_recovery::{RecoveryError, SurvivingState, recover};
pub use start::readdress::{AddressChange, readdress};
pub use start::{Services, start};
pub use storage::collection_watches::CollectionWatch;
pub use storage::log::LogOptions;
pub use storage::retention::ArchiveNeed;
