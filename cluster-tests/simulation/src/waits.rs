//! The scenarios of the `waits` workload. In each, transactions sleep, stall or stay idle on a
//! healthy cluster. They must delay nobody else, and nothing may end them without a reason.

use std::time::Duration;

use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use aerodb_raft::{Handle, LeaderConnection, ObstructionWatch, StatementControl, TransactionError};
use futures::future::{join, select_all};
use proto::IsolationLevel::ReadCommitted;
use proto::command::Op;
use proto::interactive_request::Action;
use proto::outcome::Result as CommandResult;
use proto::savepoint_change::Change;
use tokio::time::{sleep, timeout};

use crate::connection::{SimCopy, SimStatement, SimTransaction, SimTransactionEnd};
use crate::freshness::PROBES;

/// How many statements run on the leader's threads at once in this workload.
pub(crate) const RUNNING_REQUESTS_MAX: usize = 2;
/// Enough for a statement to reach the leader and begin to wait there.
const START_TIME: Duration = Duration::from_millis(400);
/// A request that takes longer is waiting for something. It spans several renewals of a lease.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(3);
/// Longer than a promotion that does not wait for transactions, and shorter than its wait.
const PROMOTION_OVERLAP: Duration = Duration::from_millis(1_500);
/// Longer than any run.
const STALL_TIME: Duration = Duration::from_secs(3_600);
/// The commit of so many rows needs a thread.
const THREADED_COMMIT_ROWS: u32 = 300;

/// The violation, if there is one.
type Verdict = Result<(), String>;

/// A way in which transactions wait.
#[derive(Clone, Copy, Debug)]
pub enum WaitScenario {
    /// A command calls `pg_sleep`. Decide must refuse it.
    SleepingCommand,
    /// As many statements sleep as can run at once. Another must still run.
    SleepingStatements,
    /// Stalled loads take all threads. Commits and rollbacks must still release their locks.
    BusyLeader,
    /// A transaction is open when a promotion begins. It must still commit.
    Promotion,
    /// An idle transaction must be told when a request waits for its lock, and only then.
    IdleTransaction,
}

impl WaitScenario {
    pub(crate) const ALL: [Self; 5] = [
        Self::SleepingCommand,
        Self::SleepingStatements,
        Self::BusyLeader,
        Self::Promotion,
        Self::IdleTransaction,
    ];
}

/// One run of a scenario.
#[derive(Clone, Debug)]
pub struct WaitProbe {
    pub(crate) scenario: WaitScenario,
    pub(crate) caller: Option<proto::Caller>,
    /// The node to promote.
    pub(crate) follower: u64,
}

fn build_run(sql: &str) -> proto::RunSql {
    let statements = vec![sql.to_owned()];
    proto::RunSql { statements, connection: Some(Box::default()), ..Default::default() }
}

fn require_success(result: Result<proto::Outcome, TransactionError>) -> Verdict {
    match result.map(|outcome| outcome.result) {
        Ok(Some(CommandResult::Refusal(refusal))) => Err(format!("refused: {refusal:?}")),
        Ok(_) => Ok(()),
        Err(error) => Err(format!("failed: {error:?}")),
    }
}

async fn require_in_time(subject: &str, request: impl Future<Output = Verdict>) -> Verdict {
    let verdict = timeout(RESPONSE_TIME_MAX, request).await.map_err(|_| "has waited".to_owned());
    verdict.flatten().map_err(|problem| format!("{subject} {problem}"))
}

async fn is_obstruction_reported(watch: &ObstructionWatch) -> bool {
    timeout(RESPONSE_TIME_MAX, watch.sample()).await.is_ok()
}

/// Runs `check` once all `waiters` have begun to wait, and then closes their connections.
async fn check_beside(
    waiters: Vec<impl Future<Output = Verdict>>,
    check: impl Future<Output = Verdict>,
) -> Verdict {
    let waiting = select_all(waiters.into_iter().map(Box::pin).collect::<Vec<_>>());
    let checking = async {
        sleep(START_TIME).await;
        check.await
    };
    tokio::select! {
        biased;
        (verdict, ..) = waiting => Err(format!("a statement that must wait ended with {verdict:?}")),
        verdict = checking => verdict,
    }
}

impl WaitProbe {
    pub(crate) async fn run(&self, handle: &Handle) -> Verdict {
        match self.scenario {
            WaitScenario::SleepingCommand => self.check_sleeping_command(handle).await,
            WaitScenario::SleepingStatements => self.check_sleeping_statements(handle).await,
            WaitScenario::BusyLeader => self.check_busy_leader(handle).await,
            WaitScenario::Promotion => self.check_promotion(handle).await,
            WaitScenario::IdleTransaction => self.check_idle_transaction(handle).await,
        }
    }

    async fn check_sleeping_command(&self, handle: &Handle) -> Verdict {
        let sql =
            format!("insert into {PROBES} select 'slept', 0 where pg_sleep(0.01) is not null");
        let outcome = self
            .send_command(handle, build_run(&sql))
            .await
            .map_err(|error| format!("{error:?}"))?;
        if let Some(CommandResult::Refusal(proto::Refusal { sql: Some(failure), .. })) =
            &outcome.result
            && SqlState::parse(&failure.sqlstate) == Some(sqlstate::NO_ACTIVE_SQL_TRANSACTION)
        {
            return Ok(());
        }
        Err("a command was not sent back to sleep in a transaction".to_owned())
    }

    async fn check_sleeping_statements(&self, handle: &Handle) -> Verdict {
        let sleeping = format!("select pg_sleep({})", STALL_TIME.as_secs());
        let sleepers: Vec<_> =
            (0..RUNNING_REQUESTS_MAX).map(|_| self.run_alone(handle, &sleeping)).collect();
        let query = require_in_time("a query", self.run_alone(handle, "select 1"));
        check_beside(sleepers, query).await?;
        require_in_time("a short sleep", self.run_alone(handle, "select pg_sleep(0.1)")).await
    }

    async fn check_busy_leader(&self, handle: &Handle) -> Verdict {
        let mut writer = handle.open_connection(1);
        let insert = format!(
            "insert into {PROBES} select 'row' || n, n
             from generate_series(1, {THREADED_COMMIT_ROWS}) n"
        );
        self.run_statement(&mut writer, &insert).await?;
        let loads: Vec<_> =
            (0..RUNNING_REQUESTS_MAX).map(|number| self.stall_copy(handle, number)).collect();
        let check = async {
            if timeout(START_TIME, self.run_alone(handle, "select 1")).await.is_ok() {
                return Err("a query has run although all threads were taken".to_owned());
            }
            require_in_time("ROLLBACK TO", self.roll_back_to_savepoint(&mut writer)).await?;
            require_in_time("COMMIT", self.commit(&mut writer)).await
        };
        check_beside(loads, check).await
    }

    async fn check_promotion(&self, handle: &Handle) -> Verdict {
        let mut writer = handle.open_connection(1);
        self.run_statement(&mut writer, &format!("insert into {PROBES} values ('open', 0)"))
            .await?;
        let committing = async {
            sleep(PROMOTION_OVERLAP).await;
            require_in_time("the commit during a promotion", self.commit(&mut writer)).await
        };
        let (promoted, committed) =
            join(handle.promote(self.follower, RESPONSE_TIME_MAX * 2), committing).await;
        promoted.map_err(|error| format!("the promotion has failed: {error}"))?;
        committed
    }

    async fn check_idle_transaction(&self, handle: &Handle) -> Verdict {
        let upsert =
            format!("insert into {PROBES} values ('held', 0) on conflict (id) do update set n = 1");
        let mut idle = handle.open_connection(1);
        self.run_statement(&mut idle, &upsert).await?;
        let watch = idle.watch_obstruction().clone();

        let expect_silence = async {
            if is_obstruction_reported(&watch).await {
                return Err("a connection that waits counts as a request".to_owned());
            }
            Ok(())
        };
        check_beside(vec![self.run_alone(handle, &upsert)], expect_silence).await?;

        // Unlike an autocommit statement, an HTTP request waits for the lock as a command.
        let request = proto::RunSql { connection: None, ..build_run(&upsert) };
        let end_when_reported = async {
            let is_reported = is_obstruction_reported(&watch).await;
            idle.roll_back().await;
            is_reported
        };
        let (written, is_reported) =
            join(self.send_command(handle, request), end_when_reported).await;
        if !is_reported {
            return Err("an idle transaction was not told that a request waits for it".to_owned());
        }
        require_success(written)
    }

    async fn send_command(
        &self,
        handle: &Handle,
        run: proto::RunSql,
    ) -> Result<proto::Outcome, TransactionError> {
        let op = Some(Op::RunSql(run));
        let command = proto::Command { caller: self.caller.clone(), op, ..Default::default() };
        Ok(handle.write(command, RESPONSE_TIME_MAX * 2).await?)
    }

    async fn send_request(
        &self,
        connection: &mut LeaderConnection,
        request: proto::InteractiveRequest,
    ) -> Verdict {
        let request = proto::InteractiveRequest { caller: self.caller.clone(), ..request };
        let control = StatementControl::default();
        require_success(connection.run_request(request, ReadCommitted, &control).await)
    }

    async fn run_statement(&self, connection: &mut LeaderConnection, sql: &str) -> Verdict {
        let action = Some(Action::Run(build_run(sql)));
        let is_write = sql.starts_with("insert ");
        let request = proto::InteractiveRequest { action, is_write, ..Default::default() };
        self.send_request(connection, request).await
    }

    /// Runs `sql` in a transaction of its own, and disconnects.
    async fn run_alone(&self, handle: &Handle, sql: &str) -> Verdict {
        self.run_statement(&mut handle.open_connection(2), sql).await
    }

    async fn roll_back_to_savepoint(&self, connection: &mut LeaderConnection) -> Verdict {
        let changes = [Change::Create(true), Change::RollBackTo(0)];
        let savepoints = changes.map(|it| proto::SavepointChange { change: Some(it) }).to_vec();
        let request = proto::InteractiveRequest { savepoints, ..Default::default() };
        self.send_request(connection, request).await
    }

    async fn commit(&self, connection: &mut LeaderConnection) -> Verdict {
        let command = proto::Command { caller: self.caller.clone(), ..Default::default() };
        require_success(connection.commit(command, &StatementControl::default()).await)
    }

    /// Runs a `COPY` whose client stalls after the first row.
    async fn stall_copy(&self, handle: &Handle, number: usize) -> Verdict {
        let ids = vec![format!("copied{number}")];
        let copy = SimCopy { table: PROBES, ids, value: 0, pause: STALL_TIME };
        let transaction = SimTransaction {
            caller: self.caller.clone(),
            isolation: ReadCommitted,
            statements: vec![SimStatement::Copy(copy)],
            pause: Duration::ZERO,
            control: StatementControl::default(),
            end: SimTransactionEnd::RollBack,
        };
        require_success(transaction.run(handle).await)
    }
}
