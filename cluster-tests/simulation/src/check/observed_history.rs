//! What clients saw: their requests, how each ended, and the answers, for the oracle to judge.

use std::time::Duration;

use aerodb_engine::view::FeedEvent;
use aerodb_proto as proto;

use super::append::ObservedTransaction as Appended;
use super::hidden_writes::{ObservedTableRead, ObservedTableWrite};
use super::large_writes::ObservedFamilyWrite;
use super::locks::ObservedLocking;
use super::model::SimOperation;
use super::model::query::OracleQuery;
use super::seats::ObservedBooking;
use crate::call::SimRefusalReason;

/// How a write ended for its client.
#[derive(Clone, Debug, PartialEq)]
pub enum ObservedWriteEnd {
    /// It was answered.
    Answered(proto::Outcome),
    /// The error says that nothing happened.
    Nothing,
    /// It may have happened, or may yet.
    Unknown,
}

/// Whether a write carried an idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObservedKeyUse {
    /// It had none.
    None,
    /// It had its own, and was sent again under it where its fate was unknown.
    Own,
    /// It had one under which another request had succeeded.
    Used,
}

/// A write as its client saw it.
#[derive(Clone, Debug)]
pub struct ObservedWrite {
    /// The request.
    pub op: SimOperation,
    /// Its idempotency key.
    pub key: ObservedKeyUse,
    /// It was sent more than once, under its key.
    pub again: bool,
    /// The highest revision that any client had seen when it was first asked for.
    pub floor: u64,
    /// How it ended.
    pub end: ObservedWriteEnd,
}

/// Subject of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObservedReadSubject {
    /// One document.
    Get {
        /// Where.
        collection: String,
        /// Which.
        id: String,
    },
    /// All that a query finds, over as many pages as it took.
    List {
        /// Where.
        collection: String,
        /// What.
        query: OracleQuery,
    },
}

/// A read as its client saw it.
#[derive(Clone, Debug)]
pub struct ObservedRead {
    /// The request.
    pub what: ObservedReadSubject,
    /// The revision that the answer says it was read at.
    pub revision: u64,
    /// The least revision that it may have been read at.
    pub floor: u64,
    /// The bodies, in their order.
    pub bodies: Vec<bytes::Bytes>,
    /// How many there are, where the answer says so.
    pub count: Option<u64>,
    /// The answering node, and the reported age of the answer.
    pub by: AnsweringNode,
}

/// The answering node of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnsweringNode {
    /// The node, of several pages the last one.
    pub node: u64,
    /// When it was asked.
    pub asked_at: Duration,
    /// Reported age of a stale read.
    pub age: Option<Duration>,
}

/// A piece of the feed as a subscriber got it, be it an empty one.
#[derive(Clone, Debug)]
pub struct ObservedFeedPage {
    /// Whose feed.
    pub collection: String,
    /// From where.
    pub since: u64,
    /// A piece ends with the revision in which it reaches so many events.
    pub limit: usize,
    /// The revision that the answer says it was read at.
    pub revision: u64,
    /// The least revision that it may have been read at.
    pub floor: u64,
    /// Received events.
    pub events: Vec<FeedEvent>,
    /// Whether the answer says that there is more.
    pub more: bool,
    /// The answering node.
    pub by: AnsweringNode,
}

/// A read that was answered with no.
#[derive(Clone, Debug)]
pub struct ObservedRefusal {
    /// Whose data was asked for.
    pub collection: String,
    /// The revision that was asked for: that of a cursor, of a read in the past, or where the feed
    /// was left.
    pub asked: Option<u64>,
    /// The revision at which the node looked.
    pub revision: u64,
    /// The least revision at which it may have looked.
    pub floor: u64,
    /// The reported reason.
    pub why: SimRefusalReason,
    /// The node that answered.
    pub by: AnsweringNode,
}

/// All that clients saw.
#[derive(Default)]
pub struct ObservedHistory {
    /// Writes.
    pub writes: Vec<ObservedWrite>,
    /// Reads.
    pub reads: Vec<ObservedRead>,
    /// The feed.
    pub pieces: Vec<ObservedFeedPage>,
    /// Reads that were answered with no.
    pub denials: Vec<ObservedRefusal>,
    /// Appends to lists, and reads of them.
    pub appended: Vec<Appended>,
    /// The requests of the `sql` workload.
    pub bookings: Vec<ObservedBooking>,
    /// The requests of the `large` workload.
    pub family_writes: Vec<ObservedFamilyWrite>,
    /// The requests of the `locks` workload.
    pub lockings: Vec<ObservedLocking>,
    /// The writes of the `hidden` workload.
    pub table_writes: Vec<ObservedTableWrite>,
    /// Its reads.
    pub table_reads: Vec<ObservedTableRead>,
    /// The revisions of the catalogs that its readers have seen.
    pub catalog_revisions: std::collections::BTreeSet<u64>,
}
