//! Checks that a transaction never confirms a result from stale data.
//!
//! A *probe* is a transaction that pauses until another client has replaced an old row by a new
//! one. Its next statement reveals which of the two it sees.
//!
//! From a transaction's first write on, its statements skip the ReadIndex round that confirms
//! leadership, so a deposed leader may return stale rows for them. However, it must not report a
//! constraint violation, grant an advisory lock, or commit on the basis of those rows.
//!
//! The protocol's `Parse` message also skips that round on a leader that has recently heard from a
//! quorum. Probes check that a deposed leader soon stops doing so.

use std::time::Duration;

use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto as proto;
use aerodb_raft::{Handle, LeaderConnection, StatementControl};
use futures::future::join;
use proto::outcome::Result as CommandResult;
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use crate::connection::build_sql_request;
use crate::world::SimWorld;

/// The table of the probes. The reference model ignores it.
pub(crate) const PROBES: &str = "probes";
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long after its successor's election a deposed leader may still handle `Parse` without a
/// ReadIndex round.
const LOCAL_PARSE_TIME_MAX: Duration = Duration::from_secs(1);

/// What a probe does before its row is replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProbeOpening {
    Nothing,
    Read,
    Write,
    /// An `UPDATE` that matches no row.
    EmptyWrite,
}

impl ProbeOpening {
    pub(crate) const ALL: [Self; 4] = [Self::Nothing, Self::Read, Self::Write, Self::EmptyWrite];

    fn build_sql(self, name: &str) -> Option<String> {
        match self {
            Self::Nothing => None,
            Self::Read => Some(format!("select n from {PROBES} where id = '{name}'")),
            Self::Write => Some(format!("insert into {PROBES} values ('{name}', 0)")),
            Self::EmptyWrite => Some(format!("update {PROBES} set n = 1 where id = '{name}'")),
        }
    }
}

/// What a probe does after its row is replaced.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProbeStatement {
    SelectNew,
    UpdateNew,
    InsertOld,
    /// Takes an advisory lock if the old row exists.
    LockIfOld,
}

impl ProbeStatement {
    pub(crate) const ALL: [Self; 4] =
        [Self::SelectNew, Self::UpdateNew, Self::InsertOld, Self::LockIfOld];

    fn build_sql(self, name: &str) -> String {
        match self {
            Self::SelectNew => format!("select n from {PROBES} where id = '{name}-new'"),
            Self::UpdateNew => format!("update {PROBES} set n = 1 where id = '{name}-new'"),
            Self::InsertOld => format!("insert into {PROBES} values ('{name}-old', 1)"),
            Self::LockIfOld => format!(
                "select pg_advisory_xact_lock_shared(1) from {PROBES} where id = '{name}-old'"
            ),
        }
    }

    /// The row count that the statement reports if it sees the replacement.
    fn count_fresh_rows(self) -> u64 {
        match self {
            Self::SelectNew | Self::UpdateNew | Self::InsertOld => 1,
            Self::LockIfOld => 0,
        }
    }
}

/// Checks that a deposed leader no longer handles `Parse` from its own catalog once
/// `LOCAL_PARSE_TIME_MAX` has passed since the row was `replaced`.
async fn check_parse(world: &SimWorld, handle: &Handle, mut replaced: watch::Receiver<()>) {
    if replaced.changed().await.is_err() {
        return;
    }
    let election = world.checker.lock().find_last_election();
    sleep(LOCAL_PARSE_TIME_MAX).await;
    let id = handle.node_id();
    // The node is certainly deposed if another one had won the last election, and there has been no
    // election since.
    let is_deposed = election.is_some_and(|(leader, _)| leader != id)
        && world.checker.lock().find_last_election() == election;
    if is_deposed && handle.open_connection(1).is_on_recent_leader() {
        world.checker.lock().violate(format!("the deposed leader n{id} parses without a round"));
    }
}

/// One probe. No other probe uses its rows, so it waits for no row lock.
#[derive(Clone, Debug)]
pub struct FreshnessProbe {
    pub(crate) caller: Option<proto::Caller>,
    /// Its rows have the IDs `NAME`, `NAME-old` and `NAME-new`.
    pub(crate) name: String,
    pub(crate) opening: ProbeOpening,
    pub(crate) statement: ProbeStatement,
    /// Dropped after the opening statement, which tells the client that it can replace the row.
    pub(crate) opening_guard: Option<mpsc::Sender<()>>,
    /// Changes once a client has read the new row, and closes if none does.
    pub(crate) replaced: watch::Receiver<()>,
}

impl FreshnessProbe {
    /// Runs the transaction and reports violations. Returns `None` unless it commits.
    pub(crate) async fn run(self, world: &SimWorld, handle: &Handle) -> Option<()> {
        let parse = check_parse(world, handle, self.replaced.clone());
        join(self.run_transaction(world, handle), parse).await.0
    }

    async fn run_transaction(mut self, world: &SimWorld, handle: &Handle) -> Option<()> {
        let mut connection = handle.open_connection(1);
        if let Some(sql) = self.opening.build_sql(&self.name) {
            self.run_request(world, &mut connection, sql).await?;
        }
        drop(self.opening_guard.take());
        self.replaced.changed().await.ok()?;

        let sql = self.statement.build_sql(&self.name);
        let rows = self.run_request(world, &mut connection, sql).await?;
        let is_stale = rows != self.statement.count_fresh_rows();
        if is_stale {
            world.checker.lock().coverage.stale_statements += 1;
            if !self.allows_stale_rows() {
                self.violate(world, "returned a stale result");
            }
        }

        let command = proto::Command { caller: self.caller.clone(), ..Default::default() };
        let outcome = connection.commit(command, &StatementControl::default()).await.ok()?;
        self.require_success(world, outcome)?;
        world.checker.lock().coverage.probes_committed += 1;
        if is_stale {
            self.violate(world, "committed after a stale result");
        }
        Some(())
    }

    /// Whether the statement may see stale rows, provided that the commit then fails.
    fn allows_stale_rows(&self) -> bool {
        match self.statement {
            ProbeStatement::SelectNew => {
                matches!(self.opening, ProbeOpening::Write | ProbeOpening::EmptyWrite)
            }
            ProbeStatement::UpdateNew => true,
            ProbeStatement::InsertOld | ProbeStatement::LockIfOld => false,
        }
    }

    /// Returns the number of rows that the statement has returned or changed.
    async fn run_request(
        &self,
        world: &SimWorld,
        connection: &mut LeaderConnection,
        sql: String,
    ) -> Option<u64> {
        let request = build_sql_request(self.caller.clone(), sql);
        let control =
            StatementControl { statement_timeout: Some(STATEMENT_TIMEOUT), ..Default::default() };
        let isolation = proto::IsolationLevel::ReadCommitted;
        let outcome = connection.run_request(request, isolation, &control).await.ok()?;
        let CommandResult::Sql(sql) = self.require_success(world, outcome)? else { return None };
        sql.results.first().map(|result| result.row_count)
    }

    /// Returns the result of a successful request. Any SQL error that is not transient is reported
    /// as a violation, because every statement of a probe succeeds on current data.
    fn require_success(&self, world: &SimWorld, outcome: proto::Outcome) -> Option<CommandResult> {
        let failure = match outcome.result? {
            CommandResult::Refusal(refusal) => refusal.sql?,
            result => return Some(result),
        };
        let is_transient = matches!(
            SqlState::parse(&failure.sqlstate),
            Some(
                sqlstate::SERIALIZATION_FAILURE
                    | sqlstate::LOCK_NOT_AVAILABLE
                    | sqlstate::QUERY_CANCELED
            )
        );
        if !is_transient {
            self.violate(world, &format!("failed with {}: {}", failure.sqlstate, failure.message));
        }
        None
    }

    fn violate(&self, world: &SimWorld, problem: &str) {
        let Self { name, opening, statement, .. } = self;
        world
            .checker
            .lock()
            .violate(format!("probe {name} ({opening:?}, {statement:?}) {problem}"));
    }
}
