//! The `hidden` workload: transactions spill their uncommitted rows to the log, while other clients
//! read and write the same tables. [`crate::check::hidden_writes`] checks the result.

use std::time::Duration;

use aerodb_proto as proto;
use aerodb_raft::{ReadConsistency, StatementControl};
use proto::IsolationLevel;
use proto::catalog_change::Change;
use proto::command::Op;
use proto::savepoint_change::Change as SavepointChange;
use rand::RngExt;
use tokio::time::sleep;

use super::SimClient;
use super::command::{command, wrap_operation};
use super::locks::build_table;
use crate::call::{SimReadResult, SimReadSubject, SimRefusalReason, SimReply, SimRequest};
use crate::check::hidden_writes::{
    COLLECTIONS, CounterAction, CounterChange, LOADS, ObservedTableContent, ObservedTableRead,
    ObservedTableWrite, TABLES, TOKENS, describe_parity, parse_row,
};
use crate::check::model::query::OracleQuery;
use crate::check::model::{
    OracleFields, OracleValue, SimOperation, SimPrecondition, SimStepAction, SimTransactionStep,
};
use crate::check::observed_history::ObservedWriteEnd;
use crate::connection::{SimCopy, SimStatement, SimTransaction, SimTransactionEnd};

/// The number of distinct IDs in each table.
const ROWS: usize = 12;
/// How many revisions back history and the feed are read, at most.
const LOOKBACK_MAX: u64 = 60;
const RETENTION_SECONDS: u64 = 3_600;
const READ_TIMEOUT: Duration = Duration::from_millis(300);

fn build_definitions(catalog_revision: u64) -> Op {
    let sql = proto::ChangeSql {
        catalog_revision,
        definitions: Some(proto::SqlDefinitions::default()),
        tables: COLLECTIONS.map(build_counter_table).to_vec(),
        ..Default::default()
    };
    let collections = COLLECTIONS.map(|name| {
        Change::CreateCollection(proto::CreateCollection {
            name: name.to_owned(),
            history_retention_seconds: RETENTION_SECONDS,
            ..Default::default()
        })
    });
    let changes = collections.into_iter().chain([Change::ChangeSql(sql)]);
    let changes = changes.map(|change| proto::CatalogChange { change: Some(change) }).collect();
    Op::ChangeCatalog(proto::ChangeCatalog { changes, ..Default::default() })
}

/// A table with the columns `id`, `n` and `parity`. The last is stored as a large value, which half
/// of the updates keep.
fn build_counter_table(name: &str) -> proto::ChangeSqlTable {
    let mut change = build_table(name);
    let parity = proto::SqlColumn {
        name: "parity".to_owned(),
        sql_type: "text".to_owned(),
        ..Default::default()
    };
    change.table.get_or_insert_default().columns.push(parity);
    change
}

fn build_statement(change: &CounterChange) -> SimStatement {
    let CounterChange { table, ids, action } = change;
    SimStatement::Sql(match action {
        CounterAction::Add(amount) => {
            let parity = describe_parity(*amount);
            let rows: Vec<_> =
                ids.iter().map(|id| format!("('{id}', {amount}, '{parity}')")).collect();
            format!(
                "insert into {table} values {}
                 on conflict (id) do update set n = {table}.n + {amount},
                   parity = case ({table}.n + {amount}) % 2 when 0 then 'even' else 'odd' end",
                rows.join(", ")
            )
        }
        CounterAction::Delete => {
            format!("delete from {table} where id in ('{}')", ids.join("', '"))
        }
        CounterAction::Truncate => format!("do $$ begin execute 'truncate {table}'; end $$"),
    })
}

fn insert_token(token: &str) -> SimStatement {
    SimStatement::Sql(format!("insert into {TOKENS} values ('{token}', 0)"))
}

fn build_put(table: &str, id: &str, value: i64) -> SimTransactionStep {
    SimTransactionStep {
        collection: table.to_owned(),
        id: id.to_owned(),
        pre: SimPrecondition::Any,
        act: SimStepAction::Put(OracleFields::from([("n".to_owned(), OracleValue::Whole(value))])),
    }
}

impl SimClient {
    /// Runs transactions, small writes and reads until the simulation stops injecting faults.
    pub(super) async fn spill_transactions(mut self) {
        self.define_sql(TOKENS, build_definitions).await;
        let mut writer = Self::new(self.world.clone());
        let mut reader = Self::new(self.world.clone());
        let transactions = async {
            while !self.is_over() {
                self.run_spilling_transaction().await;
                self.pause().await;
            }
        };
        let writes = async {
            while !writer.is_over() {
                if writer.rng.random_bool(0.7) {
                    writer.increment_after_read().await;
                } else {
                    writer.increment_from_old_snapshot().await;
                }
                let pause = writer.rng.random_range(0..400);
                sleep(Duration::from_millis(pause)).await;
            }
        };
        let reads = async {
            while !reader.is_over() {
                reader.read_table().await;
                reader.read_table_feed().await;
                if let Some(view) = reader.draw_view() {
                    reader.world.history.lock().catalog_revisions.insert(view.catalog_revision());
                }
                reader.pause().await;
            }
        };
        futures::future::join3(transactions, writes, reads).await;
    }

    fn draw_table(&mut self) -> &'static str {
        TABLES[self.rng.random_range(0..TABLES.len())]
    }

    fn draw_recent_revision(&mut self) -> u64 {
        let latest = *self.world.floor.lock();
        latest.saturating_sub(self.rng.random_range(0..LOOKBACK_MAX))
    }

    fn allocate_token(&mut self) -> String {
        self.count += 1;
        format!("{}-{}", self.number, self.count)
    }

    /// Draws an upsert of random rows, sometimes with a `DELETE` or `TRUNCATE`. The `DELETE` covers
    /// only rows that the upsert has just locked, so the order of the commits determines the result
    /// at every isolation level.
    fn draw_counter_changes(&mut self, isolation: IsolationLevel) -> Vec<CounterChange> {
        let table = self.draw_table();
        let first = self.rng.random_range(0..ROWS - 1);
        let ids: Vec<_> = (first..ROWS).map(|row| format!("r{row}")).collect();
        let deleted = ids.iter().step_by(2).cloned().collect();
        let action = CounterAction::Add(self.rng.random_range(1..1_000));
        let mut changes = vec![CounterChange { table, ids, action }];
        if self.rng.random_bool(0.3) {
            changes.push(CounterChange { table, ids: deleted, action: CounterAction::Delete });
        }
        // At other levels, `TRUNCATE` of a small table deletes only the rows of the snapshot.
        if isolation == IsolationLevel::ReadCommitted && self.rng.random_bool(0.15) {
            let action = CounterAction::Truncate;
            let position = self.rng.random_range(0..=changes.len());
            changes.insert(position, CounterChange { table, ids: Vec::new(), action });
        }
        changes
    }

    /// Draws a `COPY` of new rows, whose last one is sometimes repeated. It becomes a load, so it
    /// waits for the lock on the table behind others.
    fn draw_copy(&mut self, token: &str) -> SimCopy {
        let count = self.rng.random_range(1..ROWS);
        let mut ids: Vec<_> = (0..count).map(|row| format!("{token}-{row}")).collect();
        if self.rng.random_bool(0.2) {
            ids.extend_from_within(count - 1..);
        }
        let pause = Duration::from_millis(self.rng.random_range(0..20));
        SimCopy { table: LOADS, ids, value: self.rng.random_range(1..1_000), pause }
    }

    /// Runs and records one random transaction. It may use `COPY` and a savepoint, and ends with a
    /// commit, a rollback or a disconnect.
    async fn run_spilling_transaction(&mut self) {
        let token = self.allocate_token();
        let isolation = match self.rng.random_range(0..10) {
            0 => IsolationLevel::RepeatableRead,
            1 => IsolationLevel::Serializable,
            _ => IsolationLevel::ReadCommitted,
        };
        let mut changes = self.draw_counter_changes(isolation);
        let mut statements: Vec<_> = changes.iter().map(build_statement).collect();
        if self.rng.random_bool(0.4) {
            let copy = self.draw_copy(&token);
            let action = CounterAction::Add(copy.value);
            changes.push(CounterChange { table: LOADS, ids: copy.ids.clone(), action });
            // Only the first request is sent again after a failover.
            statements.insert(0, SimStatement::Copy(copy));
        }
        if self.rng.random_bool(0.4) {
            statements.push(SimStatement::Savepoint(SavepointChange::Create(true)));
            let nested = self.draw_counter_changes(isolation);
            statements.extend(nested.iter().map(build_statement));
            if self.rng.random_bool(0.6) {
                statements.push(SimStatement::Savepoint(SavepointChange::RollBackTo(0)));
            } else {
                statements.push(SimStatement::Savepoint(SavepointChange::Release(0)));
                changes.extend(nested);
            }
        }
        if self.rng.random_bool(0.3) {
            let last = self.draw_counter_changes(isolation);
            statements.extend(last.iter().map(build_statement));
            changes.extend(last);
        }
        statements.push(insert_token(&token));
        let transaction = SimTransaction {
            caller: wrap_operation(Op::RunSql(proto::RunSql::default()), None).caller,
            isolation,
            statements,
            pause: Duration::from_millis(self.rng.random_range(0..20)),
            control: StatementControl {
                statement_timeout: Some(Duration::from_millis(self.rng.random_range(1..3_000))),
                ..StatementControl::default()
            },
            end: match self.rng.random_range(0..8) {
                0 => SimTransactionEnd::RollBack,
                1 => SimTransactionEnd::Disconnect,
                _ => SimTransactionEnd::Commit,
            },
        };
        let end = self.send_transaction(transaction).await;
        let copy = changes.iter().find(|change| change.table == LOADS);
        let copied_id = copy.and_then(|change| change.ids.last().cloned());
        self.record_table_write(ObservedTableWrite { token, changes, end });
        if let Some(id) = copied_id {
            self.pause().await;
            self.read_copied_row(id).await;
        }
    }

    async fn read_copied_row(&mut self, id: String) {
        let subject =
            SimReadSubject::Get { collection: LOADS.to_owned(), id: id.clone(), as_of: None };
        let Some(seen) = self.read_any_node(subject).await else { return };
        let content = ObservedTableContent::Row(id, seen.bodies);
        let read = ObservedTableRead { table: LOADS, revision: seen.revision, content };
        self.world.history.lock().table_reads.push(read);
    }

    /// Increments a row by reading it and then replacing it. This takes no lock, so only the
    /// leader's validation of the read revision prevents a lost update.
    async fn increment_after_read(&mut self) {
        let table = self.draw_table();
        let id = format!("r{}", self.rng.random_range(0..ROWS));
        let subject =
            SimReadSubject::Get { collection: table.to_owned(), id: id.clone(), as_of: None };
        let Some(seen) = self.read_any_node(subject).await else { return };
        let revision = seen.revision;
        // An invalid row can be ignored here, because the checker reports it with the recorded
        // read.
        let value = seen.bodies.first().and_then(|body| parse_row(body).ok()).map_or(0, |it| it.n);
        let content = ObservedTableContent::Row(id.clone(), seen.bodies);
        self.world.history.lock().table_reads.push(ObservedTableRead { table, revision, content });

        let token = self.allocate_token();
        let steps = vec![build_put(table, &id, value + 1), build_put(TOKENS, &token, 0)];
        let operation = SimOperation::Transact { steps, read_revision: revision };
        let (end, _) = self.send_command(&command(&operation, None), 1).await;
        if let ObservedWriteEnd::Answered(outcome) = &end {
            self.world.checker.lock().coverage.validated_increments += u64::from(outcome.changed);
        }
        let changes = vec![CounterChange { table, ids: vec![id], action: CounterAction::Add(1) }];
        self.record_table_write(ObservedTableWrite { token, changes, end });
    }

    /// Increments a row in a transaction that takes its snapshot long before. A `TRUNCATE` can
    /// commit in between without locking that row.
    async fn increment_from_old_snapshot(&mut self) {
        let token = self.allocate_token();
        let table = self.draw_table();
        let ids = vec![format!("r{}", self.rng.random_range(0..ROWS))];
        let change = CounterChange { table, ids, action: CounterAction::Add(1) };
        let transaction = SimTransaction {
            caller: wrap_operation(Op::RunSql(proto::RunSql::default()), None).caller,
            isolation: IsolationLevel::RepeatableRead,
            statements: vec![insert_token(&token), build_statement(&change)],
            pause: Duration::from_millis(self.rng.random_range(100..400)),
            control: StatementControl {
                statement_timeout: Some(Duration::from_secs(3)),
                ..StatementControl::default()
            },
            end: SimTransactionEnd::Commit,
        };
        let end = self.send_transaction(transaction).await;
        self.record_table_write(ObservedTableWrite { token, changes: vec![change], end });
    }

    fn record_table_write(&self, write: ObservedTableWrite) {
        if let ObservedWriteEnd::Answered(outcome) = &write.end {
            self.world.raise_floor(outcome.revision);
        }
        self.world.history.lock().table_writes.push(write);
    }

    async fn read_table(&mut self) {
        let table = self.draw_table();
        let as_of = self.rng.random_bool(0.5).then(|| self.draw_recent_revision());
        let subject = SimReadSubject::List {
            collection: table.to_owned(),
            query: OracleQuery::default(),
            limit: ROWS + 1,
            cursor: None,
            as_of,
            count: true,
        };
        let Some(seen) = self.read_any_node(subject).await else { return };
        let revision = as_of.unwrap_or(seen.revision);
        let content = ObservedTableContent::Rows(seen.bodies, seen.count);
        self.world.history.lock().table_reads.push(ObservedTableRead { table, revision, content });
    }

    async fn read_table_feed(&mut self) {
        let table = if self.rng.random_bool(0.3) { LOADS } else { self.draw_table() };
        let revision = self.draw_recent_revision();
        let limit = self.rng.random_range(1..3 * ROWS);
        let subject =
            SimReadSubject::Changes { collection: table.to_owned(), since: revision, limit };
        let Some(seen) = self.read_any_node(subject).await else { return };
        let last = match seen.changes.last() {
            Some(event) if seen.more => event.revision,
            _ => seen.revision,
        };
        let content = ObservedTableContent::Events(seen.changes, last);
        self.world.history.lock().table_reads.push(ObservedTableRead { table, revision, content });
    }

    /// Does a stale read on a random node. It needs no quorum, so it also runs while the hidden
    /// rows of a failed leader are still waiting to be reverted.
    async fn read_any_node(&mut self, subject: SimReadSubject) -> Option<SimReadResult> {
        let node = self.draw_node();
        let consistency = ReadConsistency::Stale { max_staleness: None };
        match self.ask(node, SimRequest::Read(subject, consistency, READ_TIMEOUT)).await? {
            SimReply::Seen(seen) => Some(seen),
            SimReply::No(refused) if matches!(refused.why, SimRefusalReason::Other(_)) => {
                self.world.checker.lock().violate(format!("n{node} refused a read: {refused:?}"));
                None
            }
            _ => None,
        }
    }
}
