//! An in-process leader for tests. It decides commands into a log, which a test applies on demand.

use aerodb_proto as proto;
use prost::Message;
use proto::bulk_write::Action;
use proto::{Command, LogId, Outcome};

use super::{TestEngine, bootstrap, create};
use crate::apply::{ApplyEntry, ApplyPayload, ApplyResult};
use crate::base::limits::Limits;
use crate::catalog::snapshots::RestoreJob;
use crate::decide::{CommandNumber, CommandVerdict, Decider, DetachedRun, WriteHold};
use crate::document::filter::Filter;
use crate::document::json;
use crate::prepare;
use crate::query::view::{IndexBuilder, RestoreWork};

/// Start of the leader's clock, in milliseconds since the epoch.
pub(crate) const START_MS: u64 = 1_700_000_000_000;

/// One node that leads, with its log.
pub(crate) struct TestLeader {
    // Dropped before the node, so that no engine uses its directory when that is deleted.
    pub(crate) decider: Decider,
    pub(crate) node: TestEngine,
    /// All entries; the first one has index 1.
    pub(crate) log: Vec<ApplyEntry>,
    pub(crate) term: u64,
    pub(crate) clock_ms: u64,
    pub(crate) builder: IndexBuilder,
}

impl TestLeader {
    /// A cluster with its identity, its service key and a collection `c`: at `seq` 2 and revision
    /// 2.
    pub(crate) fn new() -> Self {
        Self::with(Limits::default())
    }

    /// The cluster of [`TestLeader::new`] at an earlier feature level. Below the lowest supported
    /// one, it has no collection.
    pub(crate) fn at_level(feature_level: u32) -> Self {
        Self::begin(Limits::default(), feature_level)
    }

    pub(crate) fn with(limits: Limits) -> Self {
        Self::begin(limits, proto::FEATURE_LEVEL)
    }

    fn begin(limits: Limits, feature_level: u32) -> Self {
        let node = TestEngine::with(limits);
        let decider = Decider::begin(node.engine().clone(), 0).unwrap();
        let mut leader = Self {
            decider,
            node,
            log: Vec::new(),
            term: 0,
            clock_ms: START_MS,
            builder: IndexBuilder::default(),
        };
        leader.new_term();
        leader.submit(&bootstrap(feature_level));
        leader.submit(&create("c"));
        leader
    }

    pub(crate) fn decide(&mut self, command: &Command) -> CommandVerdict {
        self.decider.decide(None, command, self.clock_ms).unwrap()
    }

    pub(crate) fn decide_as(&mut self, number: CommandNumber, command: &Command) -> CommandVerdict {
        self.decider.decide(Some(number), command, self.clock_ms).unwrap()
    }

    /// Decides, replicates and applies.
    pub(crate) fn submit(&mut self, command: &Command) -> Outcome {
        let verdict = self.decide(command);
        self.append();
        self.apply();
        outcome(verdict)
    }

    /// Stores what an earlier version would have for `command`: like [`Self::submit`], but `edit`
    /// changes each collection record. Index builds then run to their end in the same way.
    pub(crate) fn submit_as_earlier_version(
        &mut self,
        command: &Command,
        edit: impl Fn(&mut proto::Collection),
    ) {
        let mut next = Some(command.clone());
        while let Some(command) = next {
            self.decide(&command);
            let (_, mut batch) = self.decider.close().expect("the command has an effect");
            for effect in batch.effects.iter_mut().flat_map(|it| &mut it.effects) {
                if let Some(proto::effect::Kind::ChangeCollection(change)) = &mut effect.kind {
                    edit(change.collection.as_mut().expect("the effect has a record"));
                }
            }
            self.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
            self.apply();
            // The decider still has the unedited record.
            self.new_term();
            let prepared = self.builder.prepare_next(&self.node.view(), 1_000).unwrap();
            next =
                prepared.map(|prepared| super::command(proto::command::Op::BuildIndex(prepared)));
        }
    }

    /// Begins a journal, applies all earlier commands, and runs `command` as the worker would.
    pub(crate) fn run_detached(&mut self, command: &Command, hold: WriteHold) -> DetachedRun {
        self.run_with_xmin(command, hold, None)
    }

    /// Like [`Self::run_detached`], with the revision that an earlier run has reserved.
    pub(crate) fn run_with_xmin(
        &mut self,
        command: &Command,
        hold: WriteHold,
        xmin: Option<u64>,
    ) -> DetachedRun {
        self.decider.begin_journal(command, hold);
        self.append();
        self.apply();
        let inputs = (self.clock_ms, [self.log.len() as u8; 32]);
        let locks = self.decider.locks();
        DetachedRun::run(self.node.engine(), command, inputs, locks, xmin, Default::default())
            .unwrap()
    }

    pub(crate) fn push(&mut self, payload: ApplyPayload) {
        let log_id = LogId { term: self.term, index: self.log.len() as u64 + 1 };
        self.log.push(ApplyEntry { log_id, payload });
    }

    /// Closes the entry under construction and appends it to the log; its `seq`.
    pub(crate) fn append(&mut self) -> Option<u64> {
        let (seq, batch) = self.decider.close()?;
        self.push(ApplyPayload::Batch(batch.encode_to_vec().into()));
        Some(seq)
    }

    /// Closes the entry under construction and discards it, as if Raft had rejected it.
    pub(crate) fn lose(&mut self) {
        assert!(self.decider.close().is_some(), "there is nothing to lose");
    }

    /// Applies the next `count` entries.
    pub(crate) fn apply_some(&mut self, count: u64) -> Vec<ApplyResult> {
        let index = (self.node.applied_index() + count).min(self.log.len() as u64);
        let applied = self.node.apply(&self.log, index);
        self.decider.applied(self.node.engine().meta().seq);
        applied
    }

    /// Applies the whole log.
    pub(crate) fn apply(&mut self) -> Vec<ApplyResult> {
        self.apply_some(u64::MAX / 2)
    }

    /// A patch, or without a body a deletion, of the documents that match in the applied state.
    pub(crate) fn bulk(&self, name: &str, filter: &str, body: Option<&str>) -> Command {
        let view = self.node.view();
        let collection = view.collection(name).expect("the collection is applied");
        let parsed = Filter::parse(&json::tests::value(filter)).unwrap();
        let action = match body {
            Some(body) => {
                Action::Patch(prepare::patch_many(body.as_bytes(), &Limits::default()).unwrap())
            }
            None => Action::Delete(true),
        };
        let search_indexes = parsed.search_indexes(&collection);
        let (candidates, more) = view.matching(&collection, parsed, &|| false).unwrap();
        super::command(proto::command::Op::Bulk(proto::BulkWrite {
            collection: name.into(),
            collection_id: collection.id,
            filter: filter.as_bytes().to_vec().into(),
            read_revision: view.revision(),
            candidates,
            more,
            search_indexes,
            max_affected: 0,
            action: Some(action),
            listed: None,
        }))
    }

    /// Proposes the next batch of the build that is under way, of up to `limit` documents, or in
    /// key order four times as many entries. Returns `None` if there is none.
    pub(crate) fn build_batch(&mut self, limit: usize) -> Option<CommandVerdict> {
        let batch = self.builder.prepare_next(&self.node.view(), limit).unwrap()?;
        Some(self.decide(&super::command(proto::command::Op::BuildIndex(batch))))
    }

    /// Proposes the deletion of expired documents among `limit` entries of the first TTL index.
    /// Returns `None` if none has expired.
    pub(crate) fn expire(&mut self, limit: usize) -> Option<CommandVerdict> {
        let view = self.node.view();
        let index = *view.expiring().first()?;
        let expired = view.find_expired(index, None, self.clock_ms, limit).unwrap();
        let command = super::command(proto::command::Op::Expire(expired.command.clone()));
        (!expired.command.documents.is_empty()).then(|| self.decide(&command))
    }

    /// Proposes the next batch of the check of a schema, of up to `limit` documents; `None` when
    /// there is none.
    pub(crate) fn schema_batch(&mut self, limit: u64) -> Option<CommandVerdict> {
        let batch = self.node.view().schema_batch(limit, usize::MAX).unwrap()?;
        Some(self.decide(&super::command(proto::command::Op::CheckSchema(batch))))
    }

    /// Proposes the next batch of the running restore, of up to `limit` documents. Returns `None`
    /// if there is none.
    pub(crate) fn restore_batch(&mut self, limit: usize) -> Option<CommandVerdict> {
        let view = self.node.view();
        let job = view.running_restore().unwrap()?;
        let op = match view.restore_work(&job, limit).unwrap() {
            RestoreWork::Batch(batch) => proto::command::Op::RestoreBatch(batch),
            RestoreWork::End(end) => proto::command::Op::EndRestore(end),
        };
        Some(self.decide(&super::command(op)))
    }

    /// Runs the restore to completion, and returns its job.
    pub(crate) fn restore(&mut self, limit: usize) -> RestoreJob {
        self.append();
        self.apply();
        let job = self.node.view().running_restore().unwrap().expect("a restore is under way");
        while self.restore_batch(limit).is_some() {
            self.append();
            self.apply();
        }
        self.node.view().restore_job(&job.id).unwrap().expect("the job has a document")
    }

    /// Runs all index builds to completion.
    pub(crate) fn build(&mut self, limit: usize) {
        self.append();
        self.apply();
        while self.build_batch(limit).is_some() {
            self.append();
            self.apply();
        }
    }

    /// Starts a new epoch of the same term, after everything that was appended.
    pub(crate) fn new_epoch(&mut self) {
        self.apply();
        self.decider = Decider::begin(self.node.engine().clone(), self.term).unwrap();
        self.decider.set_secret(std::array::from_fn(|at| (self.log.len() >> at) as u8));
    }

    pub(crate) fn new_term(&mut self) {
        self.term += 1;
        self.push(ApplyPayload::Blank);
        self.new_epoch();
    }

    /// Reports how many more bytes the disks can take.
    pub(crate) fn set_headroom(&self, growth_bytes: u64, deletion_bytes: u64) {
        let budget = self.node.engine().disk_budget();
        let headroom = crate::disk_budget::DiskHeadroom { growth_bytes, deletion_bytes };
        budget.renew(headroom, budget.spent_bytes());
    }
}

/// The outcome in a verdict.
#[track_caller]
pub(crate) fn outcome(verdict: CommandVerdict) -> Outcome {
    match verdict {
        CommandVerdict::Proposed(outcome) | CommandVerdict::Read { outcome, .. } => outcome,
        other => panic!("{other:?} is no answer"),
    }
}
