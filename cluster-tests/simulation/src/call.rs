//! Requests of clients to a node, answered as `api/` does, without HTTP.

use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use aerodb_engine::order::SortOrder;
use aerodb_engine::view::{AccessPath, CountMode, FeedEvent, ListQuery, QueryError};
use aerodb_proto as proto;
use aerodb_raft::{Error, Handle, ReadConsistency, TransactionError};
use bytes::Bytes;

use crate::advisory_locks::SimLockCall;
use crate::check::model::query::OracleQuery;
use crate::connection::SimTransaction;
use crate::freshness::FreshnessProbe;
use crate::waits::WaitProbe;
use crate::world::SimWorld;

/// A request.
#[derive(Clone, Debug)]
pub enum SimRequest {
    /// Have a command decided.
    Write(Box<proto::Command>, Duration),
    /// Run an interactive transaction.
    Transact(Box<SimTransaction>),
    /// Take an advisory lock.
    Lock(Box<SimLockCall>),
    /// Run a transaction that detects stale data.
    Probe(Box<FreshnessProbe>),
    /// Run a scenario in which transactions wait.
    Wait(Box<WaitProbe>),
    /// Read something.
    Read(SimReadSubject, ReadConsistency, Duration),
    /// Make a node the leader.
    Promote(u64, Duration),
    /// A digest of everything that this node has.
    Digest,
    /// Whether the indexes that this node has are as they must be.
    Indexes,
}

/// The subject of a read.
#[derive(Clone, Debug)]
pub enum SimReadSubject {
    /// A document, as of a revision or as it is.
    Get {
        /// Where.
        collection: String,
        /// Which.
        id: String,
        /// When.
        as_of: Option<u64>,
    },
    /// A page of a collection.
    List {
        /// Where.
        collection: String,
        /// The query.
        query: OracleQuery,
        /// Items of the page.
        limit: usize,
        /// Where an earlier page ended.
        cursor: Option<String>,
        /// When.
        as_of: Option<u64>,
        /// Whether all that match are counted.
        count: bool,
    },
    /// Events of a collection.
    Changes {
        /// Where.
        collection: String,
        /// From where.
        since: u64,
        /// About how many.
        limit: usize,
    },
}

impl SimReadSubject {
    /// Whose data it is.
    pub fn collection(&self) -> &str {
        let (Self::Get { collection, .. }
        | Self::List { collection, .. }
        | Self::Changes { collection, .. }) = self;
        collection
    }
}

/// An answer.
#[derive(Debug)]
pub enum SimReply {
    /// A write was decided.
    Outcome(proto::Outcome),
    /// An interactive transaction ended without an outcome.
    Aborted(TransactionError),
    /// An advisory lock was granted and kept, or not.
    Locked(bool),
    /// A probe has committed, or not.
    Probed(bool),
    /// A scenario has ended, with a violation or not.
    Waited(Result<(), String>),
    /// A read was answered.
    Seen(SimReadResult),
    /// A node was made the leader, or not.
    Promoted(bool),
    /// A digest, and the index that it is of.
    Digest(u64, String),
    /// Indexes that are still being built, and what is wrong with any.
    Indexes(Vec<String>, Vec<String>),
    /// The node could not.
    Failed(Error),
    /// The storage failed while reading: the node is fenced, as the API does it.
    Broken(String),
    /// There is an answer to a read, and it is no.
    No(SimRefusedRead),
}

/// A read that a node answered with no.
#[derive(Debug)]
pub struct SimRefusedRead {
    /// At which revision the node looked.
    pub revision: u64,
    /// Reported age of a stale read: it contains every write older than this.
    pub age: Option<Duration>,
    /// Why not.
    pub why: SimRefusalReason,
}

/// Why a read was answered with no.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SimRefusalReason {
    /// Revisions before this one are no longer kept.
    Compacted(u64),
    /// The revision is not reached yet.
    Ahead,
    /// There is no such collection.
    NoCollection,
    /// A reason that no client here gives cause for.
    Other(String),
}

/// Result of a read.
#[derive(Debug)]
pub struct SimReadResult {
    /// At which revision.
    pub revision: u64,
    /// The bodies.
    pub bodies: Vec<Bytes>,
    /// Where the next page begins.
    pub cursor: Option<String>,
    /// How many there are, where it was asked.
    pub count: Option<u64>,
    /// Whether an index, or ids, led to them.
    pub by_index: bool,
    /// Events.
    pub changes: Vec<FeedEvent>,
    /// Whether there are more events behind them.
    pub more: bool,
    /// Reported age of a stale read: it contains every write older than this.
    pub age: Option<Duration>,
}

/// Answers `ask` on the node of `handle`.
pub async fn answer(world: &SimWorld, handle: &Handle, ask: SimRequest) -> SimReply {
    match ask {
        SimRequest::Write(command, timeout) => match handle.write(*command, timeout).await {
            Ok(outcome) => SimReply::Outcome(outcome),
            Err(error) => SimReply::Failed(error),
        },
        SimRequest::Transact(transaction) => {
            transaction.run(handle).await.map_or_else(SimReply::Aborted, SimReply::Outcome)
        }
        SimRequest::Lock(call) => SimReply::Locked(call.run(world, handle).await.is_some()),
        SimRequest::Probe(probe) => SimReply::Probed(probe.run(world, handle).await.is_some()),
        SimRequest::Wait(probe) => SimReply::Waited(probe.run(handle).await),
        SimRequest::Read(wanted, consistency, timeout) => {
            match handle.read(consistency, timeout).await {
                Ok(read) => {
                    let no = |why| {
                        SimReply::No(SimRefusedRead {
                            revision: read.view.revision(),
                            age: read.age,
                            why,
                        })
                    };
                    match look(&read.view, &wanted) {
                        Ok(Some(seen)) => SimReply::Seen(SimReadResult { age: read.age, ..seen }),
                        Ok(None) => no(SimRefusalReason::NoCollection),
                        Err(error @ QueryError::Storage(_)) => broken(handle, &error),
                        Err(error) => no(why_not(&error)),
                    }
                }
                Err(Error::RevisionAhead { current }) => SimReply::No(SimRefusedRead {
                    revision: current,
                    age: None,
                    why: SimRefusalReason::Ahead,
                }),
                Err(error) => SimReply::Failed(error),
            }
        }
        SimRequest::Promote(node, timeout) => {
            SimReply::Promoted(handle.promote(node, timeout).await.is_ok())
        }
        SimRequest::Digest => match handle.local_view() {
            Ok(view) => match view.digest() {
                Ok(digest) => SimReply::Digest(digest.applied_index, digest.digest),
                Err(error) => broken(handle, &error),
            },
            Err(error) => SimReply::Failed(error),
        },
        SimRequest::Indexes => match handle.local_view() {
            Ok(view) => match indexes(&view) {
                Ok((building, problems)) => SimReply::Indexes(building, problems),
                Err(error) => broken(handle, &error),
            },
            Err(error) => SimReply::Failed(error),
        },
    }
}

/// Indexes that are being built, and what is wrong with any.
pub fn indexes(view: &StateView) -> Result<(Vec<String>, Vec<String>), QueryError> {
    let (mut building, mut problems) = (Vec::new(), Vec::new());
    for collection in view.collections() {
        problems.extend(view.index_problems(&collection)?);
        let own = view.indexes(&collection)?.into_iter();
        building.extend(
            own.filter(|index| index.built_documents.is_some()).map(|index| index.definition.name),
        );
    }
    Ok((building, problems))
}

fn look(view: &StateView, wanted: &SimReadSubject) -> Result<Option<SimReadResult>, QueryError> {
    let Some(found) = view.collection(wanted.collection()) else { return Ok(None) };
    let nothing = SimReadResult {
        revision: view.revision(),
        bodies: Vec::new(),
        cursor: None,
        count: None,
        by_index: false,
        changes: Vec::new(),
        more: false,
        age: None,
    };
    Ok(Some(match wanted {
        SimReadSubject::Get { id, as_of, .. } => {
            let stored = match as_of {
                Some(revision) => view.get_at(&found, id, *revision)?,
                None => view.get(&found, id)?,
            };
            let bodies = stored.map(|stored| stored.body).into_iter().collect();
            SimReadResult { revision: as_of.unwrap_or(view.revision()), bodies, ..nothing }
        }
        SimReadSubject::List { query, limit, cursor, as_of, count, .. } => {
            let query = list_query(query, *limit, cursor.clone(), *as_of, *count);
            let page = view.list(&found, &query, &|| false)?;
            let by_index = match !found.indexes.is_empty() {
                true => {
                    let candidates = view.explain(&found, &query, false, &|| false)?.candidates;
                    candidates
                        .iter()
                        .any(|candidate| candidate.chosen && candidate.path != AccessPath::Scan)
                }
                false => false,
            };
            let (revision, count) = (page.revision, page.count);
            SimReadResult {
                revision,
                bodies: page.items,
                cursor: page.next_cursor,
                count,
                by_index,
                ..nothing
            }
        }
        SimReadSubject::Changes { since, limit, .. } => {
            let page = view.changes(&found, *since, *limit, 1 << 20)?;
            SimReadResult { changes: page.items, more: page.more, ..nothing }
        }
    }))
}

fn why_not(error: &QueryError) -> SimRefusalReason {
    match error {
        QueryError::Compacted { oldest } => SimRefusalReason::Compacted(*oldest),
        QueryError::RevisionAhead { .. } => SimRefusalReason::Ahead,
        other => SimRefusalReason::Other(other.to_string()),
    }
}

fn broken(handle: &Handle, error: &QueryError) -> SimReply {
    handle.fence().fence(&error.to_string());
    SimReply::Broken(error.to_string())
}

fn list_query(
    query: &OracleQuery,
    limit: usize,
    cursor: Option<String>,
    as_of: Option<u64>,
    count: bool,
) -> ListQuery {
    let filter = query.filter().and_then(|text| {
        let limits = aerodb_engine::json::Limits { depth_max: 8, ..Default::default() };
        let value: Option<Value> = aerodb_engine::json::parse(text.as_bytes(), &limits).ok();
        value.and_then(|value| Filter::parse(&value).ok())
    });
    ListQuery {
        filter,
        order: SortOrder::parse(&query.order()).unwrap_or_default(),
        cursor,
        as_of,
        count: if count { CountMode::Exact } else { CountMode::None },
        caller: "simulation".to_owned(),
        ..ListQuery::of(limit)
    }
}
