//! An in-process leader that applies each command at once, without Raft. Unlike `BenchLeader`, it
//! gives its commands sequence numbers and work budgets as the proposer in `raft` does, and its
//! state can be copied for each case.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use aerodb_engine::apply::{ApplyEntry, ApplyPayload, ApplyResult};
use aerodb_engine::decide::{
    CommandNumber, CommandVerdict, Decider, OpenTransaction, RequestProgress, TransactionOptions,
    WorkGrant,
};
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::{Engine, Limits, view};
use aerodb_proto as proto;
use prost::Message;
use proto::command::Op;
use proto::{Command, LogId, Outcome, Refusal, outcome};
use tempfile::TempDir;

use crate::Result;
use crate::costs::LOG_BYTES;
use crate::counting_store::CountingEnv;

/// The clock stands still, so that results are reproducible.
pub(crate) const NOW_MS: u64 = 1_700_000_000_000;
pub(crate) const SEED: [u8; 32] = [7; 32];
const TERM: u64 = 1;

// The caches of a node with 2 GiB of memory, as in `node/src/server/cache_sizes.rs`.
pub(crate) const BLOCK_CACHE_BYTES: usize = 160 << 20;
const DOCUMENT_CACHE_BYTES: usize = 240 << 20;
const DERIVED_CACHE_BYTES: usize = 96 << 20;

pub(crate) struct Leader {
    pub(crate) engine: Arc<Engine>,
    /// The service key.
    pub(crate) caller: proto::Caller,
    decider: Decider,
    log_index: u64,
    /// The number of the next command, once the node's session is open.
    next_number: Option<CommandNumber>,
    _dir: TempDir,
}

impl Leader {
    /// Starts an empty cluster in a temporary directory.
    pub(crate) fn bootstrap() -> Result<Self> {
        let dir = TempDir::new()?;
        let engine = open_engine(&dir)?;
        let log_id = LogId { term: TERM, index: 1 };
        engine.apply(&[ApplyEntry { log_id, payload: ApplyPayload::Blank }])?;
        let mut leader = Self::begin(engine, dir)?;
        let fields = r#"{"role":"service"}"#.into();
        leader.submit(Op::Bootstrap(proto::Bootstrap {
            cluster_id: "bench".into(),
            secret: SEED.to_vec().into(),
            service_key: Some(proto::NewDocument { id: leader.caller.key_id.clone(), fields }),
            feature_level: proto::FEATURE_LEVEL,
        }))?;
        Ok(leader)
    }

    /// Opens an independent copy of the state, with empty caches and a new session.
    pub(crate) fn fork(&self) -> Result<Self> {
        let dir = TempDir::new()?;
        let checkpoint = dir.path().join("checkpoint");
        self.engine.checkpoint(&checkpoint)?;
        let engine = open_engine(&dir)?;
        engine.install(&checkpoint)?;
        let mut leader = Self::begin(engine, dir)?;
        let opened = leader.submit(Op::OpenSession(proto::OpenSession { node_id: 1 }))?;
        let outcome::Result::Session(proto::SessionOpened { session }) = opened else {
            return Err(format!("expected a session, but got {opened:?}").into());
        };
        leader.next_number = Some(CommandNumber { session, number: 1, first_attempt: true });
        Ok(leader)
    }

    fn begin(engine: Arc<Engine>, dir: TempDir) -> Result<Self> {
        let mut decider = Decider::begin(engine.clone(), TERM)?;
        decider.set_secret(SEED);
        let caller = proto::Caller { key_id: view::api_key_id("bench"), ..Default::default() };
        let log_index = engine.view()?.applied_index();
        Ok(Self { engine, caller, decider, log_index, next_number: None, _dir: dir })
    }

    /// Decides and applies a command. A refusal is an error.
    pub(crate) fn submit(&mut self, op: Op) -> Result<outcome::Result> {
        require_success(self.propose(op, WorkGrant::Large)?)
    }

    /// Decides and applies a command, whose outcome can be a refusal.
    pub(crate) fn propose(&mut self, op: Op, grant: WorkGrant) -> Result<Outcome> {
        let caller = match op {
            Op::Bootstrap(_) | Op::OpenSession(_) | Op::BuildIndex(_) => None,
            _ => Some(self.caller.clone()),
        };
        let command = Command { caller, op: Some(op), ..Command::default() };
        let decided = self.decider.decide_within(self.next_number, &command, NOW_MS, grant)?;
        match decided.verdict {
            Ok(CommandVerdict::Proposed(outcome)) => self.apply().map(|()| outcome),
            Ok(CommandVerdict::Read { outcome, .. }) => Ok(outcome),
            other => Err(format!("the command was not decided: {other:?}").into()),
        }
    }

    /// Closes the batch of decided commands, counts its bytes, and applies it as one log entry.
    fn apply_entry(&mut self) -> Result<()> {
        let (seq, batch) = self.decider.close().ok_or("the command has no log entry")?;
        let entry = batch.encode_to_vec();
        LOG_BYTES.fetch_add(entry.len() as u64, Relaxed);
        self.log_index += 1;
        let log_id = LogId { term: TERM, index: self.log_index };
        let payload = ApplyPayload::Batch(entry.into());
        assert_eq!(self.engine.apply(&[ApplyEntry { log_id, payload }])?, [ApplyResult::Effective]);
        self.decider.applied(seq);
        Ok(())
    }

    /// Applies a command, and acknowledges its outcome.
    fn apply(&mut self) -> Result<()> {
        self.apply_entry()?;
        if let Some(next) = &mut self.next_number {
            let range = proto::NumberRange { first: next.number, last: next.number };
            self.decider.acknowledge(next.session, &[range])?;
            next.number += 1;
        }
        Ok(())
    }

    pub(crate) fn begin_transaction(&self) -> Result<OpenTransaction> {
        // Transactions with equal secrets would generate equal IDs.
        let mut secret = SEED;
        secret[..8].copy_from_slice(&self.engine.meta().revision.to_le_bytes());
        let isolation = proto::IsolationLevel::ReadCommitted;
        let options = TransactionOptions { owner: 1, isolation, now_ms: NOW_MS, secret };
        Ok(OpenTransaction::begin(&self.engine, self.decider.locks(), options)?
            .map_err(describe_refusal)?)
    }

    pub(crate) fn run_request(
        &self,
        transaction: &mut OpenTransaction,
        request: proto::RunSql,
        is_point: bool,
    ) -> Result<Outcome> {
        let interactive = proto::InteractiveRequest {
            caller: Some(self.caller.clone()),
            action: Some(proto::interactive_request::Action::Run(request)),
            is_point,
            ..Default::default()
        };
        // As on a real leader, a short statement is first tried inline, under tight limits. If it
        // needs the disk or more work, it is undone and runs again below without those limits.
        if transaction.can_attempt_inline(&interactive)
            && let RequestProgress::Done(outcome) =
                transaction.attempt_request(&interactive, NOW_MS, Arc::default())?
        {
            return Ok(outcome);
        }
        require_done(transaction.attempt_request(&interactive, NOW_MS, Arc::default())?)
    }

    /// Runs `work` on another thread. Meanwhile, this thread decides and applies the log entries in
    /// which a large transaction spills its rows (hidden batches), because `work` waits for them.
    fn serve_hidden_batches<T: Send>(&mut self, work: impl FnOnce() -> T + Send) -> Result<T> {
        std::thread::scope(|scope| {
            let worker = scope.spawn(work);
            while !worker.is_finished() {
                if self.decider.has_work() {
                    self.apply_entry()?;
                } else if self.decider.locks().has_hidden_batch() {
                    self.decider.decide_hidden_batch(NOW_MS)?;
                } else {
                    std::thread::sleep(std::time::Duration::from_micros(100));
                }
            }
            worker.join().map_err(|_| "the commit has panicked".into())
        })
    }

    pub(crate) fn commit(&mut self, mut transaction: OpenTransaction) -> Result<()> {
        let is_large = transaction.needs_hidden_batches();
        let mut prepare = || transaction.prepare_commit(None, NOW_MS, Arc::default());
        let progress = if is_large { self.serve_hidden_batches(prepare)? } else { prepare() };
        let prepared = require_done(progress?)?;
        let grant = WorkGrant::Commit(prepared.map_err(describe_refusal)?);
        // The grant already holds the prepared commit, so the ticket's number is arbitrary.
        let ticket = 1;
        require_success(self.propose(Op::CommitTransaction(ticket), grant)?).map(drop)
    }
}

fn open_engine(dir: &TempDir) -> Result<Arc<Engine>> {
    let env = Arc::new(CountingEnv(RocksEnv::new(BLOCK_CACHE_BYTES)));
    let limits = Limits {
        document_cache_bytes_max: DOCUMENT_CACHE_BYTES,
        derived_cache_bytes_max: DERIVED_CACHE_BYTES,
        // The counts must not depend on how threads are scheduled.
        query_helpers_max: 0,
        ..Limits::default()
    };
    Ok(Arc::new(Engine::open(env, &dir.path().join("state"), limits)?))
}

fn require_done<T>(progress: RequestProgress<T>) -> Result<T> {
    match progress {
        RequestProgress::Done(result) => Ok(result),
        RequestProgress::Blocked(_) => Err("the transaction waits for a lock or an xmin".into()),
    }
}

pub(crate) fn require_success(outcome: Outcome) -> Result<outcome::Result> {
    match outcome.result.ok_or("the outcome has no result")? {
        outcome::Result::Refusal(refusal) => Err(describe_refusal(refusal).into()),
        result => Ok(result),
    }
}

pub(crate) fn describe_refusal(refusal: Refusal) -> String {
    match refusal.sql {
        Some(failure) => format!("{}: {}", failure.sqlstate, failure.message),
        None => format!("{}: {}", refusal.code, refusal.detail),
    }
}
