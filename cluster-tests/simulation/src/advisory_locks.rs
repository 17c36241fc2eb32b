//! Takes an advisory lock on a simulated node, in any of the ways that the API offers, and records
//! the grant in the [ledger](crate::check::advisory_locks), which detects conflicting holders.

use std::time::Duration;

use aerodb_engine::sql::interpreter::{AdvisoryKey, LockMode, LockScope};
use aerodb_proto as proto;
use aerodb_raft::{Handle, LeaderConnection, ReadConsistency, StatementControl};
use proto::command::Op;
use proto::interactive_request::Action;
use proto::outcome::Result as CommandResult;
use tokio::time::{sleep, timeout};

use crate::check::advisory_locks::{HolderState, SimAdvisoryLock};
use crate::world::SimWorld;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Who asks for a lock.
#[derive(Clone, Copy, Debug)]
pub enum SimLockTaker {
    /// An HTTP write, whose locks end with it.
    Command,
    /// An HTTP read, which holds no lock and only checks the leader's list for a conflicting one.
    Read,
    /// A connection, which keeps the lock for this long and then commits.
    Connection(HolderState, Duration),
}

/// A call of one of the advisory lock functions.
#[derive(Clone, Debug)]
pub struct SimLockCall {
    /// The credentials.
    pub caller: Option<proto::Caller>,
    /// The lock.
    pub lock: SimAdvisoryLock,
    /// Whether the lock lasts for the transaction or for the session.
    pub scope: LockScope,
    /// Whether the call returns false instead of waiting.
    pub is_try: bool,
    /// Who calls.
    pub taker: SimLockTaker,
}

/// An entry in the ledger. Dropping it removes the entry, so a simulated crash of the node, which
/// closes the connection, also ends the client's reliance on the lock.
struct RecordedHolder<'a> {
    world: &'a SimWorld,
    id: u64,
}

impl RecordedHolder<'_> {
    fn leave(&self) -> Option<HolderState> {
        self.world.advisory_locks.lock().remove_holder(self.id)
    }
}

impl Drop for RecordedHolder<'_> {
    fn drop(&mut self) {
        self.leave();
    }
}

/// Returns `None` for a refusal, and for a try-lock that has returned false.
fn require_success(outcome: proto::Outcome) -> Option<()> {
    let Some(CommandResult::Sql(sql)) = outcome.result else { return None };
    sql.results.iter().all(|result| &result.json[..] != b"[[false]]").then_some(())
}

impl SimLockCall {
    /// Makes the call. Returns `None` if any request fails.
    pub(crate) async fn run(&self, world: &SimWorld, handle: &Handle) -> Option<()> {
        let last_prior_id = world.advisory_locks.lock().last_id();
        match self.taker {
            SimLockTaker::Command => {
                let command = proto::Command {
                    op: Some(Op::RunSql(self.build_call())),
                    ..self.build_command()
                };
                require_success(handle.write(command, REQUEST_TIMEOUT).await.ok()?)?;
            }
            SimLockTaker::Read => {
                handle.read(ReadConsistency::Linearizable, REQUEST_TIMEOUT).await.ok()?;
                let held = handle.list_advisory_locks(REQUEST_TIMEOUT).await.ok()??;
                let key = AdvisoryKey { value: self.lock.key.cast_signed(), is_pair: false };
                let mode = if self.lock.is_shared { LockMode::Share } else { LockMode::Exclusive };
                held.is_free(key, mode).then_some(())?;
            }
            SimLockTaker::Connection(state, time) => {
                return self.hold(world, handle, state, time).await;
            }
        }
        self.record_grant(world, last_prior_id);
        Some(())
    }

    /// Takes the lock on a connection, relies on it for `time`, and then commits. A frozen holder
    /// does not notice that it has lost the lock, in which case its commit must fail.
    async fn hold(
        &self,
        world: &SimWorld,
        handle: &Handle,
        state: HolderState,
        time: Duration,
    ) -> Option<()> {
        let mut connection = handle.open_connection(1);
        self.run_request(&mut connection, self.build_call()).await?;
        if self.scope == LockScope::Session {
            self.commit(&mut connection).await?;
        }
        connection.claim_locks().ok()?;
        // The lock is held right now, so it must not conflict with any current holder.
        self.record_grant(world, u64::MAX);
        let id = world.advisory_locks.lock().add_holder(self.lock, state);
        let holder = RecordedHolder { world, id };

        if state == HolderState::Frozen {
            sleep(time).await;
        } else if timeout(time, connection.watch_locks().wait_for_loss()).await.is_ok() {
            world.checker.lock().coverage.holders_disconnected += 1;
            return None;
        }
        let is_superseded = holder.leave() == Some(HolderState::Superseded);
        world.checker.lock().coverage.holders_superseded += u64::from(is_superseded);
        if self.scope == LockScope::Session {
            let run =
                proto::RunSql { statements: vec!["select 1".to_owned()], ..Default::default() };
            self.run_request(&mut connection, run).await?;
        }
        self.commit(&mut connection).await?;
        if is_superseded {
            world.checker.lock().violate(format!("{self:?} committed after it lost its lock"));
        }
        Some(())
    }

    /// Records that the lock was granted, and reports a violation if the ledger has a conflicting
    /// holder. `last_prior_id` is the ID of the last holder that was added before the call began.
    fn record_grant(&self, world: &SimWorld, last_prior_id: u64) {
        let mut checker = world.checker.lock();
        checker.coverage.advisory_grants += 1;
        if !world.advisory_locks.lock().record_grant(self.lock, last_prior_id) {
            checker.violate(format!("{self:?} was granted while a client relied on that lock"));
        }
    }

    fn build_call(&self) -> proto::RunSql {
        let policy = if self.is_try { "try_" } else { "" };
        let scope = if self.scope == LockScope::Transaction { "xact_" } else { "" };
        let mode = if self.lock.is_shared { "_shared" } else { "" };
        let call = format!("select pg_{policy}advisory_{scope}lock{mode}({})", self.lock.key);
        proto::RunSql { statements: vec![call], ..Default::default() }
    }

    fn build_command(&self) -> proto::Command {
        proto::Command { caller: self.caller.clone(), ..Default::default() }
    }

    async fn run_request(
        &self,
        connection: &mut LeaderConnection,
        run: proto::RunSql,
    ) -> Option<()> {
        let action = Some(Action::Run(run));
        let request =
            proto::InteractiveRequest { caller: self.caller.clone(), action, ..Default::default() };
        let control =
            StatementControl { statement_timeout: Some(REQUEST_TIMEOUT), ..Default::default() };
        require_success(
            connection
                .run_request(request, proto::IsolationLevel::ReadCommitted, &control)
                .await
                .ok()?,
        )
    }

    async fn commit(&self, connection: &mut LeaderConnection) -> Option<()> {
        require_success(
            connection.commit(self.build_command(), &StatementControl::default()).await.ok()?,
        )
    }
}
