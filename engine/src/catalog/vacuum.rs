//! The replicated record of vacuums, which erase unreadable data from the files of every node.
//!
//! A request is identified by the revision at which it was made, and runs in two phases:
//!
//! 1. The leader expires the history that is due, removes the values of dropped columns from the
//!    rows, and packs the JSON rows of tables. A new leader repeats the phase.
//! 2. Each node compacts its own files, and stores locally which request it has completed. A node
//!    that was down therefore does so when it returns.

use serde::{Deserialize, Serialize};

use aerodb_proto::precondition::Kind as Condition;

use crate::document::input::{self, SystemCollection, SystemWrite};

/// The collection of the single [`VacuumRecord`].
pub const VACUUM: SystemCollection =
    SystemCollection { name: "_vacuum", indexes: &[], history_seconds: 0 };
pub(crate) const VACUUM_ID: &str = "requests";
/// The maximum number of collections in the record. A request that would exceed it covers the whole
/// database instead.
const LISTED_COLLECTIONS_MAX: usize = 2_000;

/// What a vacuum covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VacuumScope {
    /// All collections, including system collections and dropped ones.
    Database,
    /// The collections with these IDs.
    Collections(Vec<u32>),
}

impl VacuumScope {
    /// Whether it covers the collection with this ID.
    pub fn covers(&self, collection: u32) -> bool {
        match self {
            Self::Database => true,
            Self::Collections(ids) => ids.contains(&collection),
        }
    }
}

/// The requests so far.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct VacuumRecord {
    /// The revision of the document, or 0 if it does not exist.
    #[serde(rename = "_revision", skip_serializing)]
    revision: u64,
    /// The revision of the latest request.
    pub requested: u64,
    /// The revision of the latest request whose first phase is complete.
    pub rewritten: u64,
    /// The revision of the latest request for the whole database.
    database: u64,
    /// The requests for single collections since then.
    collections: Vec<CollectionRequest>,
}

/// The latest request for one collection.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct CollectionRequest {
    id: u32,
    requested: u64,
}

impl VacuumRecord {
    /// Adds a request. `requested` is the revision of the view that this record was read from.
    pub fn add_request(&mut self, scope: &VacuumScope, requested: u64) {
        self.requested = requested;
        self.collections.retain(|it| !scope.covers(it.id));
        if let VacuumScope::Collections(ids) = scope
            && self.collections.len() + ids.len() <= LISTED_COLLECTIONS_MAX
        {
            self.collections.extend(ids.iter().map(|&id| CollectionRequest { id, requested }));
        } else {
            self.database = requested;
            self.collections.clear();
        }
    }

    /// What the requests after `completed` cover.
    pub fn find_scope_after(&self, completed: u64) -> VacuumScope {
        if self.database > completed {
            return VacuumScope::Database;
        }
        let pending = self.collections.iter().filter(|it| it.requested > completed);
        VacuumScope::Collections(pending.map(|it| it.id).collect())
    }

    /// The write that stores this record, unless another has been stored since it was read.
    ///
    /// # Errors
    /// If the record cannot be serialized.
    pub fn prepare_write(&self) -> Result<SystemWrite, input::Error> {
        let unchanged = match self.revision {
            0 => Condition::IfAbsent(true),
            revision => Condition::IfRevision(revision),
        };
        Ok(SystemWrite::new().put(&VACUUM, VACUUM_ID, self)?.when(unchanged))
    }
}
