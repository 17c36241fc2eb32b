//! Clients: they write, read, page, subscribe and retry through any node, and write down what they
//! saw. Behaviour of every run is here; that of some runs has modules of its own.

mod advisory_locks;
mod append;
mod command;
mod disk_space;
mod freshness;
mod hidden_writes;
mod indexes;
mod large_writes;
mod locks;
mod partitions;
mod queries;
mod references;
mod seats;
mod unique;
mod waits;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::disk_budget::STORAGE_FULL;
use aerodb_proto as proto;
use aerodb_raft::{Error, ReadConsistency};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::time::{sleep, timeout};

use crate::call::{
    SimReadResult, SimReadSubject, SimRefusalReason, SimRefusedRead, SimReply, SimRequest,
};
use crate::check::model::query::{OracleComparison, OracleFilter as Holds, OracleQuery};
use crate::check::model::{OracleFields, OraclePatch, SimOperation, SimPrecondition};
use crate::check::observed_history::{
    AnsweringNode, ObservedFeedPage, ObservedKeyUse, ObservedRead, ObservedReadSubject,
    ObservedRefusal, ObservedWrite, ObservedWriteEnd,
};
use crate::clocks;
use crate::plan::SimWorkload;
use crate::trace;
use crate::world::{SimWorld, now};
use command::command;

/// Documents with indexes, for plans.
pub(crate) mod indexed {
    pub(crate) use super::append::LIST;
    pub(crate) use super::indexes::{DOCUMENTS, index};
    pub(crate) use super::unique::unique_index;
}

/// The collections, and the seconds of history that each keeps. The second is short, so that
/// history is collected and reads below the watermark are refused.
pub const COLLECTIONS: [(&str, u64); 2] = [("long", 3_600), ("short", 3)];

/// Attempts of a write under one idempotency key.
const ATTEMPTS_MAX: u32 = 12;

/// Chance that a key whose request has succeeded is used for another one.
const REUSED: f64 = 0.1;

/// Reads of a leader that has just begun to lead.
const LOOKS_AT_A_LEADER: u32 = 60;

/// Commands for a leader that was replaced.
const ASKED_OF_THE_DEPOSED: u32 = 5;

/// Data that a node showed, and the lowest revision that it may have.
pub(crate) struct ObservedAnswer {
    pub(crate) seen: SimReadResult,
    pub(crate) floor: u64,
    pub(crate) by: AnsweringNode,
}

/// One client.
pub struct SimClient {
    world: Arc<SimWorld>,
    rng: SmallRng,
    number: u64,
    /// Operations so far; with the client's number it marks what each write wrote.
    count: u64,
    /// The highest revision that this client has seen.
    seen: u64,
    /// Revisions of documents that it has seen, for preconditions.
    known: BTreeMap<(String, String), u64>,
}

impl SimClient {
    /// The next client; all that chance decides for it follows from the world's seed and its
    /// number.
    pub fn new(world: Arc<SimWorld>) -> Self {
        let number = {
            let mut clients = world.clients.lock();
            *clients += 1;
            *clients
        };
        let rng = SmallRng::seed_from_u64(world.plan.seed.wrapping_mul(7_919).wrapping_add(number));
        Self { world, rng, number, count: 0, seen: 0, known: BTreeMap::new() }
    }

    /// Makes the collections, and what the workload of this run begins with.
    pub async fn prepare(&mut self) {
        for (name, retention_seconds) in self.world.plan.collections() {
            self.insist(&SimOperation::Create { name: name.to_owned(), retention_seconds }).await;
        }
        let expiring =
            if self.world.plan.turns_clocks() { clocks::initial_operations() } else { Vec::new() };
        for op in self
            .world
            .plan
            .workload
            .initial_operations(&self.world.plan)
            .into_iter()
            .chain(expiring)
        {
            self.insist(&op).await;
        }
    }

    /// Asks until it is done, or refused as done before.
    async fn insist(&mut self, op: &SimOperation) {
        let mut keyed = true;
        loop {
            match self.write(op.clone(), keyed).await {
                // No key expires during a run, so a full key store stays full.
                ObservedWriteEnd::Answered(proto::Outcome {
                    result: Some(proto::outcome::Result::Refusal(refusal)),
                    ..
                }) if refusal.code == "idempotency_full" => keyed = false,
                // Until the cluster has its first key it refuses every caller.
                ObservedWriteEnd::Answered(outcome) if outcome.revision > 0 => break,
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
    }

    /// Writes and reads until the world is healed.
    pub async fn work(mut self) {
        while !self.is_over() {
            match self.rng.random_range(0..100) {
                0..55 => {
                    let (op, keyed) = (self.draw_op(), self.rng.random_bool(0.5));
                    self.write(op, keyed).await;
                }
                55..75 => self.get().await,
                75..90 => self.list().await,
                90..97 => self.get_as_of().await,
                // A burst: more than the small bounds take.
                _ => self.burst().await,
            }
            self.pause().await;
        }
    }

    /// Does what this run's workload is, until the world is healed.
    pub async fn work_at(self, workload: SimWorkload) {
        match workload {
            SimWorkload::Documents | SimWorkload::Retention => self.work().await,
            SimWorkload::Append => self.append().await,
            SimWorkload::Unique => self.contend_for_values().await,
            SimWorkload::Indexes => self.index().await,
            SimWorkload::Queries => self.query().await,
            SimWorkload::Sql => self.book_seats().await,
            SimWorkload::Locks => self.contend_for_locks().await,
            SimWorkload::Advisory => self.contend_for_advisory_locks().await,
            SimWorkload::Deposed => self.probe_freshness().await,
            SimWorkload::Waits => self.run_wait_scenarios().await,
            SimWorkload::Hidden => self.spill_transactions().await,
            SimWorkload::Partitions => self.change_partitions().await,
            SimWorkload::Disk => self.fill_disks().await,
            SimWorkload::Large => self.write_families().await,
        }
    }

    fn is_over(&self) -> bool {
        *self.world.healed.lock()
    }

    async fn pause(&mut self) {
        let pause = self.rng.random_range(0..self.world.plan.pace_ms);
        sleep(Duration::from_millis(pause)).await;
    }

    /// Looks at each new leader, again and again in its first moments, at whatever it has: it may
    /// not claim to know more than it can.
    pub async fn watch_leaders(mut self) {
        let (mut known, mut looks) = (None, 0);
        while !self.is_over() {
            let leadership = self.world.checker.lock().leadership();
            if leadership != known {
                (known, looks) = (leadership, LOOKS_AT_A_LEADER);
            }
            match known {
                Some((leader, _)) if looks > 0 => {
                    looks -= 1;
                    let (collection, id) = self.draw_place();
                    let wanted = SimReadSubject::Get {
                        collection: collection.clone(),
                        id: id.clone(),
                        as_of: None,
                    };
                    let (stale, patience) = (
                        ReadConsistency::Stale { max_staleness: None },
                        Duration::from_millis(200),
                    );
                    self.read_at(
                        leader,
                        wanted,
                        stale,
                        patience,
                        0,
                        ObservedReadSubject::Get { collection, id },
                    )
                    .await;
                }
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    }

    /// Asks each leader that another one has replaced for what it is likely to refuse: it may not
    /// know that it is no leader any more, and then it may not refuse either.
    pub async fn query_deposed_leaders(mut self) {
        let mut known = None;
        while !self.is_over() {
            let now = self.world.checker.lock().leadership();
            if let (Some((deposed, _)), Some((leader, _))) = (known, now)
                && known != now
                && deposed != leader
            {
                for _ in 0..ASKED_OF_THE_DEPOSED {
                    let (collection, id) = self.draw_place();
                    let op = SimOperation::Put {
                        collection,
                        id,
                        fields: self.mark(),
                        pre: SimPrecondition::Absent,
                    };
                    self.write_at(deposed, op, Duration::from_millis(100)).await;
                }
            }
            known = now;
            sleep(Duration::from_millis(20)).await;
        }
    }

    /// Follows the feed of a collection, from node to node, until the world is healed and beyond:
    /// to `end`.
    pub async fn subscribe(mut self, collection: &'static str) {
        let mut since = 0;
        loop {
            let done = *self.world.healed.lock();
            let node = self.draw_node();
            let limit = self.rng.random_range(1..20);
            let (consistency, floor) = match self.rng.random_range(0..3) {
                0 => (ReadConsistency::Stale { max_staleness: None }, 0),
                1 => (ReadConsistency::Session { min_revision: since }, since),
                _ => (ReadConsistency::Linearizable, *self.world.floor.lock()),
            };
            let patience = Duration::from_millis(800);
            match self.follow(node, collection, since, limit, (consistency, floor), patience).await
            {
                Some(Ok(Some(next))) => since = next,
                // The revision is no longer kept: start over at the current one.
                Some(Err(SimRefusalReason::Compacted(_))) => {
                    since = (since + 1).max(*self.world.floor.lock())
                }
                _ if done => return,
                _ => sleep(Duration::from_millis(40)).await,
            }
        }
    }

    /// A piece of the feed of a collection. Gives the revision of its last event, if there is one;
    /// `None`: no answer.
    pub(crate) async fn follow(
        &mut self,
        node: u64,
        collection: &str,
        since: u64,
        limit: usize,
        fresh: (ReadConsistency, u64),
        patience: Duration,
    ) -> Option<Result<Option<u64>, SimRefusalReason>> {
        let wanted = SimReadSubject::Changes { collection: collection.to_owned(), since, limit };
        let ObservedAnswer { seen, floor, by } =
            match self.observe_read(node, wanted, fresh, patience).await? {
                Ok(sight) => sight,
                Err(why) => return Some(Err(why)),
            };
        let SimReadResult { revision, changes: events, more, .. } = seen;
        let last = events.last().map(|event| event.revision);
        self.world.raise_floor(last.unwrap_or(0));
        let piece = ObservedFeedPage {
            collection: collection.to_owned(),
            since,
            limit,
            revision,
            floor,
            events,
            more,
            by,
        };
        self.world.history.lock().pieces.push(piece);
        Some(Ok(last))
    }

    fn draw_node(&mut self) -> u64 {
        self.rng.random_range(1..=self.world.plan.count_hosts())
    }

    fn draw_place(&mut self) -> (String, String) {
        let collection = COLLECTIONS[usize::from(self.rng.random_bool(0.3))].0.to_owned();
        (collection, format!("d{}", self.rng.random_range(0..self.world.plan.documents)))
    }

    fn draw_pre(&mut self, place: &(String, String)) -> SimPrecondition {
        match (self.rng.random_range(0..10), self.known.get(place)) {
            (0..3, Some(revision)) => SimPrecondition::Revision(*revision),
            (3, _) => SimPrecondition::Exists,
            (4, _) => SimPrecondition::Absent,
            _ => SimPrecondition::Any,
        }
    }

    /// Fields that no other operation writes.
    fn mark(&mut self) -> OracleFields {
        self.count += 1;
        let mark = (self.number * 1_000_000 + self.count) as i64;
        let mut fields = OracleFields::from([("w".to_owned(), mark.into())]);
        for name in ["a", "b"] {
            if self.rng.random_bool(0.6) {
                fields.insert(name.to_owned(), self.rng.random_range::<i64, _>(0..20).into());
            }
        }
        fields
    }

    fn draw_op(&mut self) -> SimOperation {
        let place = self.draw_place();
        let pre = self.draw_pre(&place);
        let (collection, id) = place;
        match self.rng.random_range(0..100) {
            0..40 => SimOperation::Put { collection, id, fields: self.mark(), pre },
            40..60 => {
                let mut changes: OraclePatch =
                    self.mark().into_iter().map(|(name, value)| (name, Some(value))).collect();
                if self.rng.random_bool(0.3) {
                    changes.insert("b".to_owned(), None);
                }
                // Now and then one that changes nothing.
                let changes = if self.rng.random_bool(0.15) { OraclePatch::new() } else { changes };
                SimOperation::Patch { collection, id, changes, pre }
            }
            60..80 => {
                let count = self.rng.random_range(1..=3);
                let mut documents: BTreeMap<String, OracleFields> = BTreeMap::new();
                for _ in 0..count {
                    let id = self.draw_place().1;
                    let fields = self.mark();
                    documents.insert(id, fields);
                }
                SimOperation::Insert { collection, documents: documents.into_iter().collect() }
            }
            _ => SimOperation::Delete { collection, id, pre },
        }
    }

    async fn burst(&mut self) {
        let ops: Vec<_> = (0..self.rng.random_range(5..25)).map(|_| self.draw_op()).collect();
        let clients = ops.into_iter().enumerate().map(|(n, op)| {
            let mut client = SimClient::new(self.world.clone());
            client.known = self.known.clone();
            async move { client.write(op, n % 2 == 0).await }
        });
        futures::future::join_all(clients).await;
    }

    /// Sends a write until it is answered or given up, and writes down how it ended.
    pub async fn write(&mut self, op: SimOperation, keyed: bool) -> ObservedWriteEnd {
        self.count += 1;
        let key = keyed.then(|| format!("{}-{}", self.number, self.count));
        let kind = if keyed { ObservedKeyUse::Own } else { ObservedKeyUse::None };
        let end = self.write_under(op.clone(), key.clone(), kind).await;
        // A key whose request has succeeded is used up: another request under it is no retry.
        if let (Some(key), ObservedWriteEnd::Answered(outcome)) = (key, &end)
            && self.world.plan.reuses_keys
            && !matches!(outcome.result, Some(proto::outcome::Result::Refusal(_)))
            && self.rng.random_bool(REUSED)
        {
            let another = self.draw_op();
            // The same request once more would be a retry.
            if another != op {
                self.write_under(another, Some(key), ObservedKeyUse::Used).await;
                self.world.checker.lock().coverage.reused += 1;
            }
        }
        end
    }

    async fn write_under(
        &mut self,
        op: SimOperation,
        key: Option<String>,
        kind: ObservedKeyUse,
    ) -> ObservedWriteEnd {
        let floor = *self.world.floor.lock();
        let attempts = if key.is_some() { ATTEMPTS_MAX } else { 1 };
        // Where keys are not used again it says nothing, and takes no bytes.
        let digest =
            if self.world.plan.reuses_keys { format!("{op:?}").into_bytes() } else { Vec::new() };
        let key = key.map(|key| proto::IdempotencyKey {
            key,
            body_digest: digest.into(),
            ..Default::default()
        });
        let (end, sent) = self.send_command(&command(&op, key), attempts).await;
        self.took_note(&op, &end);
        self.world.history.lock().writes.push(ObservedWrite {
            op,
            key: kind,
            again: sent > 1,
            floor,
            end: end.clone(),
        });
        end
    }

    /// Sends a command to random nodes until one responds. Also returns the number of attempts.
    async fn send_command(
        &mut self,
        command: &proto::Command,
        attempts: u32,
    ) -> (ObservedWriteEnd, u32) {
        let (mut end, mut sent) = (ObservedWriteEnd::Nothing, 0);
        while sent < attempts {
            sent += 1;
            let node = self.draw_node();
            let patience = Duration::from_millis(self.rng.random_range(200..3_000));
            let reply =
                self.ask(node, SimRequest::Write(Box::new(command.clone()), patience)).await;
            match attempt(reply) {
                ObservedWriteEnd::Answered(outcome) => {
                    end = ObservedWriteEnd::Answered(outcome);
                    break;
                }
                ObservedWriteEnd::Unknown => end = ObservedWriteEnd::Unknown,
                // The outcome of an earlier attempt stays unknown.
                ObservedWriteEnd::Nothing => {}
            }
            let pause = self.rng.random_range(1..200);
            sleep(Duration::from_millis(pause)).await;
        }
        (end, sent)
    }

    /// Sends a write once, to one node.
    pub async fn write_at(
        &mut self,
        node: u64,
        op: SimOperation,
        patience: Duration,
    ) -> ObservedWriteEnd {
        let floor = *self.world.floor.lock();
        let end = attempt(
            self.ask(node, SimRequest::Write(Box::new(command(&op, None)), patience)).await,
        );
        self.took_note(&op, &end);
        self.world.history.lock().writes.push(ObservedWrite {
            op,
            key: ObservedKeyUse::None,
            again: false,
            floor,
            end: end.clone(),
        });
        end
    }

    fn took_note(&mut self, op: &SimOperation, end: &ObservedWriteEnd) {
        let checker = &mut *self.world.checker.lock();
        let outcome = match end {
            ObservedWriteEnd::Answered(outcome) => outcome,
            ObservedWriteEnd::Nothing => return,
            ObservedWriteEnd::Unknown => {
                checker.coverage.unknown += 1;
                return;
            }
        };
        if outcome.revision > checker.canon.revision() {
            checker.violate(format!(
                "{op:?} was answered before its revision {} is committed",
                outcome.revision
            ));
        }
        trace::fold(&[6, self.number, outcome.revision, u64::from(outcome.changed)]);
        match &outcome.result {
            Some(proto::outcome::Result::Refusal(_)) => checker.coverage.refused += 1,
            _ => checker.coverage.acknowledged += 1,
        }
        self.seen = self.seen.max(outcome.revision);
        self.world.raise_floor(outcome.revision);
        if let Some(proto::outcome::Result::Documents(documents)) = &outcome.result {
            for document in &documents.documents {
                self.known
                    .insert((documents.collection.clone(), document.id.clone()), document.revision);
            }
        }
        match (&outcome.result, op) {
            (Some(proto::outcome::Result::Refusal(refusal)), _) => match refusal.code.as_str() {
                "conflict" => checker.coverage.conflicts += 1,
                "unique_violation" => checker.coverage.unique_refused += 1,
                _ => {}
            },
            (
                Some(proto::outcome::Result::Transacted(transacted)),
                SimOperation::Transact { steps, .. },
            ) => {
                for (step, operated) in steps.iter().zip(&transacted.operations) {
                    let place = (step.collection.clone(), step.id.clone());
                    self.known.extend(
                        operated.document.as_ref().map(|document| (place, document.revision)),
                    );
                }
            }
            _ => {}
        }
    }

    /// How fresh a read is asked to be, and the revision that it may not be older than.
    fn draw_consistency(&mut self) -> (ReadConsistency, u64) {
        match self.rng.random_range(0..4) {
            0 => (ReadConsistency::Session { min_revision: self.seen }, self.seen),
            1 => (ReadConsistency::Stale { max_staleness: None }, 0),
            _ => (ReadConsistency::Linearizable, *self.world.floor.lock()),
        }
    }

    async fn get(&mut self) {
        let (collection, id) = self.draw_place();
        let (consistency, floor) = self.draw_consistency();
        let wanted =
            SimReadSubject::Get { collection: collection.clone(), id: id.clone(), as_of: None };
        self.read(wanted, consistency, floor, ObservedReadSubject::Get { collection, id }).await;
    }

    async fn get_as_of(&mut self) {
        let (collection, id) = self.draw_place();
        let revision = self.rng.random_range(0..=self.seen);
        let wanted = SimReadSubject::Get {
            collection: collection.clone(),
            id: id.clone(),
            as_of: Some(revision),
        };
        self.read(
            wanted,
            ReadConsistency::AtLeast { revision },
            revision,
            ObservedReadSubject::Get { collection, id },
        )
        .await;
    }

    async fn read(
        &mut self,
        wanted: SimReadSubject,
        consistency: ReadConsistency,
        floor: u64,
        what: ObservedReadSubject,
    ) {
        let node = self.draw_node();
        let patience = Duration::from_millis(self.rng.random_range(100..2_000));
        self.read_at(node, wanted, consistency, patience, floor, what).await;
    }

    async fn read_at(
        &mut self,
        node: u64,
        wanted: SimReadSubject,
        consistency: ReadConsistency,
        patience: Duration,
        floor: u64,
        what: ObservedReadSubject,
    ) {
        let as_of = matches!(wanted, SimReadSubject::Get { as_of: Some(_), .. });
        if let Some(Ok(ObservedAnswer { seen, floor, by })) =
            self.observe_read(node, wanted, (consistency, floor), patience).await
        {
            self.note_read(
                ObservedRead {
                    what,
                    revision: seen.revision,
                    floor,
                    bodies: seen.bodies,
                    count: None,
                    by,
                },
                as_of,
            );
        }
    }

    /// Reads from a node, `fresh` enough: what it may not be older than follows from that, and from
    /// the age that the answer names. An answer that is no is written down as well. `None`: no
    /// answer.
    pub(crate) async fn observe_read(
        &mut self,
        node: u64,
        wanted: SimReadSubject,
        (consistency, floor): (ReadConsistency, u64),
        patience: Duration,
    ) -> Option<Result<ObservedAnswer, SimRefusalReason>> {
        let asked = match (&wanted, consistency) {
            (SimReadSubject::Get { as_of, .. }, _) => *as_of,
            (SimReadSubject::List { as_of: Some(revision), .. }, _) => Some(*revision),
            (
                SimReadSubject::List { cursor: Some(_), .. },
                ReadConsistency::AtLeast { revision },
            ) => Some(revision),
            (SimReadSubject::List { .. }, _) => None,
            (SimReadSubject::Changes { since, .. }, _) => Some(*since),
        };
        let collection = wanted.collection().to_owned();
        let asked_at = now();
        match self.ask(node, SimRequest::Read(wanted, consistency, patience)).await? {
            SimReply::Seen(seen) => {
                self.world.checker.lock().coverage.by_index += u64::from(seen.by_index);
                let by = AnsweringNode { node, asked_at, age: seen.age };
                Some(Ok(ObservedAnswer { floor: floor.max(self.floor_by_age(&by)), by, seen }))
            }
            SimReply::No(SimRefusedRead { revision, age, why }) => {
                let by = AnsweringNode { node, asked_at, age };
                let floor = floor.max(self.floor_by_age(&by));
                trace::fold(&[8, self.number, revision]);
                self.world.checker.lock().coverage.denied += 1;
                let denial =
                    ObservedRefusal { collection, asked, revision, floor, why: why.clone(), by };
                self.world.history.lock().denials.push(denial);
                Some(Err(why))
            }
            _ => None,
        }
    }

    /// The revision that an answer may not be older than if the age that it names is honest: the
    /// highest that any client had seen so long before it was asked for.
    fn floor_by_age(&self, by: &AnsweringNode) -> u64 {
        let Some(age) = by.age else { return 0 };
        self.world.checker.lock().coverage.ages += 1;
        by.asked_at.checked_sub(age).map_or(0, |then| self.world.floor_at(then))
    }

    fn note_read(&mut self, read: ObservedRead, as_of: bool) {
        trace::fold(&[7, self.number, read.revision, read.bodies.len() as u64]);
        if !as_of {
            self.seen = self.seen.max(read.revision);
            self.world.raise_floor(read.revision);
        }
        self.world.checker.lock().coverage.reads += 1;
        self.world.history.lock().reads.push(read);
    }

    /// A list by one bound, or by none.
    async fn list(&mut self) {
        let collection = self.draw_place().0;
        let least = self.rng.random_bool(0.5).then(|| self.rng.random_range(0..20));
        let by_a = self.rng.random_bool(0.4);
        let limit = self.rng.random_range(1..8);
        let wanted = least
            .map(|least| Holds::Field("a".to_owned(), OracleComparison::Gte(least)))
            .into_iter()
            .collect();
        let order = by_a.then(|| ("a".to_owned(), true)).into_iter().collect();
        let fresh = self.draw_consistency();
        self.pages(
            SimReadSubject::List {
                collection,
                query: OracleQuery { wanted, order },
                limit,
                cursor: None,
                as_of: None,
                count: false,
            },
            fresh,
        )
        .await;
    }

    /// All pages of a list, each through another node, all at the revision of the first. Gives what
    /// was read, if it came to an end.
    async fn pages(
        &mut self,
        wanted: SimReadSubject,
        (first, mut floor): (ReadConsistency, u64),
    ) -> Option<ObservedRead> {
        let SimReadSubject::List { collection, query, limit, as_of, count: counted, .. } = wanted
        else {
            return None;
        };
        let (mut cursor, mut bodies, mut at, mut count) = (None, Vec::new(), None, None);
        let what =
            ObservedReadSubject::List { collection: collection.clone(), query: query.clone() };
        for _ in 0..200 {
            let node = self.draw_node();
            let wanted = SimReadSubject::List {
                collection: collection.clone(),
                query: query.clone(),
                limit,
                cursor: cursor.clone(),
                as_of,
                count: counted,
            };
            let fresh = at.map_or((first, floor), |revision| {
                (ReadConsistency::AtLeast { revision }, floor.max(revision))
            });
            let patience = Duration::from_millis(1_000);
            let Some(Ok(sight)) = self.observe_read(node, wanted, fresh, patience).await else {
                return None;
            };
            let ObservedAnswer { seen, by, .. } = sight;
            if at.is_some_and(|at| at != seen.revision || count != seen.count) {
                let problem = format!(
                    "a page of {collection} is of {} and counts {:?}, the first one is of {at:?} and counts {count:?}",
                    seen.revision, seen.count
                );
                self.world.checker.lock().violate(problem);
                return None;
            }
            (at, count) = (Some(seen.revision), seen.count);
            // How old the node was says nothing of a read in the past.
            floor = if as_of.is_some() { floor } else { floor.max(sight.floor) };
            bodies.extend(seen.bodies);
            cursor = seen.cursor;
            if cursor.is_none() {
                let read = ObservedRead { what, revision: seen.revision, floor, bodies, count, by };
                self.note_read(read.clone(), as_of.is_some());
                return Some(read);
            }
        }
        None
    }

    /// Asks a node over the clients' own network, which delays and never loses. `None`: no answer,
    /// for whatever reason.
    pub async fn ask(&mut self, node: u64, ask: SimRequest) -> Option<SimReply> {
        let (there, back) = (self.rng.random_range(0..8), self.rng.random_range(0..8));
        sleep(Duration::from_millis(there)).await;
        // Every request has its own deadline in the node; this one is for a node that does not even
        // say no.
        let answer = match self.world.send(node, ask) {
            Some(answer) => timeout(Duration::from_secs(20), answer).await,
            None => return Some(SimReply::Failed(Error::NoLeader)),
        };
        sleep(Duration::from_millis(back)).await;
        answer.ok()?.ok()
    }
}

/// Outcome of a write according to the answer to one attempt.
fn attempt(reply: Option<SimReply>) -> ObservedWriteEnd {
    match reply {
        // The model has no disks. The oracle checks that such a write has had no effect.
        Some(SimReply::Outcome(proto::Outcome {
            result: Some(proto::outcome::Result::Refusal(refusal)),
            ..
        })) if refusal.code == STORAGE_FULL => ObservedWriteEnd::Nothing,
        Some(SimReply::Outcome(outcome)) => ObservedWriteEnd::Answered(outcome),
        Some(SimReply::Failed(
            Error::NoLeader
            | Error::QuorumLost
            | Error::Overloaded
            | Error::DeadlineExceeded(_)
            | Error::TooLarge(_),
        )) => ObservedWriteEnd::Nothing,
        Some(SimReply::Aborted(error)) if !error.is_fatal() => ObservedWriteEnd::Nothing,
        _ => ObservedWriteEnd::Unknown,
    }
}
