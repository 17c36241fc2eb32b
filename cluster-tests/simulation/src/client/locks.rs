//! The `locks` workload: interactive transactions and ordinary commands contend for rows,
//! constraints and the outbox. [`crate::check::locks`] checks the result.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::SQL_OUTBOX;
use aerodb_proto as proto;
use aerodb_raft::{StatementControl, TransactionError};
use parking_lot::Mutex;
use proto::IsolationLevel;
use proto::catalog_change::Change;
use proto::command::Op;
use rand::RngExt;

use super::command::wrap_operation;
use super::{SimClient, attempt};
use crate::call::{SimReply, SimRequest};
use crate::check::locks::{COLLECTIONS, LockingWork, ObservedLocking, RESERVATIONS};
use crate::check::observed_history::ObservedWriteEnd;
use crate::check::results::{ObservedResult, ResultDelivery};
use crate::connection::{SimStatement, SimTransaction, SimTransactionEnd};
use crate::results::SimQuery;
use crate::world::now;

/// The concurrent connections of each client.
const CONNECTIONS: usize = 3;
const COUNTERS: u64 = 3;
/// How long all clients do the same kind of work, so that they contend.
const PHASE_MS: u128 = 400;
/// How long they compete for one slot.
const SLOT_MS: u128 = 50;

/// An exclusion constraint, in the form to which `engine/ddl` translates one.
const REFUSE_OVERLAP: &str =
    "create function pg_constraints.refuse_overlap() returns trigger language plpgsql as $$
    begin
      if (select count(*) from reservations r where r.n = new.n) > 1 then
        raise exception using errcode = '23P01';
      end if;
      return null;
    end $$";
const OVERLAP_TRIGGER: &str = r#"create trigger "!overlap" after insert on reservations
    for each row execute function pg_constraints.refuse_overlap()"#;

/// Only the lock on the team, which is never changed, keeps a slot from being taken twice.
const JOIN_TEAM: &str = "create function join_team(who text, slot int) returns void
    language plpgsql as $$
    begin
      insert into teams values ('team', 0) on conflict do nothing;
      perform 1 from teams where id = 'team' for update;
      if exists (select 1 from players where n = slot) then raise exception 'taken'; end if;
      insert into players values (who, slot);
    end $$";

/// A table with the columns `id` and `n`.
pub(super) fn build_table(name: &str) -> proto::ChangeSqlTable {
    let columns = [("id", "text"), ("n", "integer")].map(|(name, sql_type)| proto::SqlColumn {
        name: name.to_owned(),
        sql_type: sql_type.to_owned(),
        not_null: name == "id",
        ..Default::default()
    });
    let table = proto::SqlTableSchema {
        columns: columns.to_vec(),
        primary_key: vec!["id".to_owned()],
        triggers: if name == RESERVATIONS { vec![OVERLAP_TRIGGER.to_owned()] } else { Vec::new() },
        ..Default::default()
    };
    proto::ChangeSqlTable { collection: name.to_owned(), table: Some(table), ..Default::default() }
}

fn build_definitions(catalog_revision: u64) -> Op {
    let functions = [REFUSE_OVERLAP, JOIN_TEAM].map(|source| proto::SqlFunctionSource {
        source: source.to_owned(),
        grantees: vec!["public".to_owned()],
        ..Default::default()
    });
    let definitions = proto::SqlDefinitions { functions: functions.to_vec(), ..Default::default() };
    let tables = COLLECTIONS.map(build_table).to_vec();
    let sql = proto::ChangeSql {
        catalog_revision,
        definitions: Some(definitions),
        tables,
        ..Default::default()
    };
    let collections = COLLECTIONS.map(|name| {
        let name = name.to_owned();
        Change::CreateCollection(proto::CreateCollection { name, ..Default::default() })
    });
    let changes = collections.into_iter().chain([Change::ChangeSql(sql)]);
    let changes = changes.map(|change| proto::CatalogChange { change: Some(change) }).collect();
    Op::ChangeCatalog(proto::ChangeCatalog { changes, ..Default::default() })
}

impl SimClient {
    /// Runs transactions until the world is healed.
    pub(super) async fn contend_for_locks(mut self) {
        self.define_sql(RESERVATIONS, build_definitions).await;
        let connections = (0..CONNECTIONS).map(|_| {
            let mut client = Self::new(self.world.clone());
            async move {
                while !client.is_over() {
                    client.run_locking_work().await;
                    client.pause().await;
                }
            }
        });
        futures::future::join_all(connections).await;
    }

    fn draw_statements(&mut self, work: LockingWork, token: &str) -> Vec<String> {
        let slot = now().as_millis() / SLOT_MS;
        let increment = |counter: u64| {
            format!(
                "insert into counters values ('c{}', 1)
                 on conflict (id) do update set n = counters.n + 1",
                counter % COUNTERS
            )
        };
        let mut statements = match work {
            LockingWork::Increment => {
                let first = self.rng.random_range(0..COUNTERS);
                vec![increment(first), increment(first + self.rng.random_range(1..COUNTERS))]
            }
            LockingWork::Reserve => {
                vec![format!("insert into reservations values ('{token}', {slot})")]
            }
            LockingWork::Join => vec![format!("select join_team('{token}', {slot})")],
            LockingWork::Enqueue => vec!["select realtime.send('{}', 'event', 'topic')".to_owned()],
        };
        statements.push(format!("insert into tokens values ('{token}', 0)"));
        statements
    }

    async fn run_locking_work(&mut self) {
        self.count += 1;
        let token = format!("{}-{}", self.number, self.count);
        let phase = (now().as_millis() / PHASE_MS) as usize;
        let work = LockingWork::ALL[phase % LockingWork::ALL.len()];
        let statements = self.draw_statements(work, &token);
        let run = proto::RunSql { statements: statements.clone(), ..Default::default() };
        let command = wrap_operation(Op::RunSql(run), None);

        // The highest revision that any client has seen. The commit must come after it.
        let floor = *self.world.floor.lock();
        let mut result = None;
        let end = if self.rng.random_bool(0.3) {
            // Send all statements as one ordinary command, in a single attempt.
            self.send_command(&command, 1).await.0
        } else {
            let mut transaction = self.draw_transaction(work, command.caller, statements);
            if work == LockingWork::Increment && self.rng.random_bool(0.4) {
                let query = self.draw_query();
                result = Some(query.result.clone());
                transaction.statements.insert(0, SimStatement::Query(query));
            }
            self.send_transaction(transaction).await
        };
        if let ObservedWriteEnd::Answered(outcome) = &end {
            self.world.raise_floor(outcome.revision);
        }
        let observed = ObservedLocking { token, work, floor, end, result };
        observed.count_coverage(&mut self.world.checker.lock().coverage);
        self.world.history.lock().lockings.push(observed);
    }

    fn draw_query(&mut self) -> SimQuery {
        // Parts are rarer, because their padding takes CPU time.
        let delivery =
            if self.rng.random_bool(0.25) { ResultDelivery::Parts } else { ResultDelivery::Portal };
        let pause = Duration::from_millis(self.rng.random_range(0..40));
        SimQuery { pause, result: Arc::new(Mutex::new(ObservedResult::new(delivery))) }
    }

    fn draw_transaction(
        &mut self,
        work: LockingWork,
        caller: Option<proto::Caller>,
        statements: Vec<String>,
    ) -> SimTransaction {
        let isolation = match self.rng.random_range(0..10) {
            0 => IsolationLevel::RepeatableRead,
            1 => IsolationLevel::Serializable,
            _ => IsolationLevel::ReadCommitted,
        };
        let end = match self.rng.random_range(0..20) {
            0 => SimTransactionEnd::RollBack,
            1 => SimTransactionEnd::Disconnect,
            _ => SimTransactionEnd::Commit,
        };
        // Jobs have distinct IDs, so only the creation of the outbox makes one wait for another.
        let never_waits = work == LockingWork::Enqueue && self.has_outbox();
        let control = StatementControl {
            statement_timeout: Some(Duration::from_millis(self.rng.random_range(1..1_500))),
            lock_timeout: never_waits.then_some(Duration::ZERO),
            ..StatementControl::default()
        };
        let pause = Duration::from_millis(self.rng.random_range(0..20));
        let statements = statements.into_iter().map(SimStatement::Sql).collect();
        SimTransaction { caller, isolation, statements, pause, control, end }
    }

    fn has_outbox(&self) -> bool {
        let mut handles = self.world.places.values().filter_map(|host| host.handle.lock().clone());
        handles.any(|handle| handle.catalog().get(SQL_OUTBOX.name).is_some())
    }

    pub(super) async fn send_transaction(
        &mut self,
        transaction: SimTransaction,
    ) -> ObservedWriteEnd {
        let node = self.draw_node();
        let reply = self.ask(node, SimRequest::Transact(Box::new(transaction))).await;
        let mut checker = self.world.checker.lock();
        match &reply {
            // Only the transactions that enqueue a job have a lock timeout.
            Some(SimReply::Aborted(TransactionError::LockTimeout)) => {
                checker
                    .violate("two transactions contended for the ID of an outbox job".to_owned());
            }
            Some(SimReply::Aborted(TransactionError::Lost)) => {
                checker.coverage.transactions_lost += 1;
            }
            Some(SimReply::Outcome(outcome)) => {
                checker.coverage.transactions_committed += u64::from(outcome.changed);
            }
            _ => {}
        }
        attempt(reply)
    }
}
