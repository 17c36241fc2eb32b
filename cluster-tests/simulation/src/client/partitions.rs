//! The `partitions` workload: transactions move rows between partitions, and truncate, rewrite,
//! detach and attach them. [`crate::check::partitions`] has the checks.

use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::sql::FORMER_COLUMN;
use aerodb_proto as proto;
use aerodb_raft::StatementControl;
use proto::catalog_change::Change;
use proto::command::Op;
use proto::sql_partition::{Bound, RangeBound};
use proto::sql_transaction_step::Action;
use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::command::wrap_operation;
use super::{SimClient, references};
use crate::check::hidden_writes::is_expected;
use crate::check::observed_history::ObservedWriteEnd;
use crate::check::partitions::{
    COLLECTIONS, CheckFailure, PARENT, PARTITION_WIDTH, PARTITIONS, ROWS, SubscriberProgress,
    TableSubscriber, check_placement, find_stored_pair, is_attached,
};
use crate::check::references::check_references;
use crate::connection::{SimStatement, SimTransaction, SimTransactionEnd};
use crate::run::DEADLINE;

const RETENTION_SECONDS: u64 = 3_600;
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The error of a row whose partition is detached.
const NO_PARTITION: &str = "23514";

/// What one transaction does.
#[derive(Clone, Copy)]
enum TableChange {
    /// Changes the partition key of all rows.
    Update,
    /// Truncates the table, and fills it again.
    Truncation,
    /// Detaches the last partition, or attaches it.
    Switch,
    /// Converts a column, as a change of its type does.
    Rewrite,
    /// Checks a foreign key to each row.
    KeyCheck,
    /// Adds documents that refer to the rows of another table.
    NewReferences,
    /// Truncates that table.
    ReferencedTruncation,
}

fn build_column(name: &str, sql_type: &str) -> proto::SqlColumn {
    proto::SqlColumn { name: name.to_owned(), sql_type: sql_type.to_owned(), ..Default::default() }
}

/// The record of one of [`COLLECTIONS`]. A partition is attached.
fn build_record(table: &str) -> proto::SqlTableSchema {
    let columns = [("name", "text"), ("n", "integer"), ("parity", "text")];
    let columns = columns.map(|(name, sql_type)| build_column(name, sql_type)).to_vec();
    let mut record = proto::SqlTableSchema { columns, ..Default::default() };
    let Some((number, _)) = (0..).zip(PARTITIONS).find(|(_, name)| *name == table) else {
        record.partitioning = Some(proto::SqlPartitioning {
            method: "range".to_owned(),
            key: "n".to_owned(),
            key_parts: vec!["n".to_owned()],
            storage: proto::SqlPartitionStorage::Separate.into(),
            ..Default::default()
        });
        return record;
    };
    let [from, to] = [number, number + 1].map(|it| vec![(it * PARTITION_WIDTH).to_string()]);
    let partition = proto::SqlPartition {
        name: Some(proto::SqlName { schema: "public".to_owned(), name: PARENT.to_owned() }),
        bound: Some(Bound::Range(RangeBound { from, to })),
        ..Default::default()
    };
    let collection = PARENT.to_owned();
    record.partition_of = Some(proto::SqlPartitionLink { partition: Some(partition), collection });
    record
}

fn change_records(catalog_revision: u64, records: Vec<(&str, proto::SqlTableSchema)>) -> Change {
    let tables = records.into_iter().map(|(name, record)| proto::ChangeSqlTable {
        collection: name.to_owned(),
        table: Some(record),
        ..Default::default()
    });
    Change::ChangeSql(proto::ChangeSql {
        catalog_revision,
        definitions: Some(proto::SqlDefinitions::default()),
        tables: tables.collect(),
        ..Default::default()
    })
}

fn build_command(changes: impl IntoIterator<Item = Change>) -> proto::ChangeCatalog {
    let changes = changes.into_iter().map(|change| proto::CatalogChange { change: Some(change) });
    proto::ChangeCatalog { changes: changes.collect(), ..Default::default() }
}

fn build_definitions(catalog_revision: u64) -> Op {
    let collections = COLLECTIONS.map(|name| {
        Change::CreateCollection(proto::CreateCollection {
            name: name.to_owned(),
            history_retention_seconds: RETENTION_SECONDS,
            ..Default::default()
        })
    });
    let collections = collections.into_iter().chain(references::list_collections());
    let mut records = COLLECTIONS.map(|name| (name, build_record(name))).to_vec();
    records.extend(references::list_records());
    let records = change_records(catalog_revision, records);
    Op::ChangeCatalog(build_command(collections.chain([records])))
}

fn build_steps(view: &StateView, actions: Vec<Action>) -> SimStatement {
    let steps =
        actions.into_iter().map(|action| proto::SqlTransactionStep { action: Some(action) });
    let catalog_revision = view.catalog_revision();
    SimStatement::Define(proto::SqlTransaction {
        steps: steps.collect(),
        catalog_revision,
        ..Default::default()
    })
}

fn define(view: &StateView, records: Vec<(&str, proto::SqlTableSchema)>) -> Action {
    Action::Define(build_command([change_records(view.catalog_revision(), records)]))
}

fn build_switch(view: &StateView) -> SimStatement {
    let partition = PARTITIONS[1];
    let mut record = build_record(partition);
    if is_attached(view, partition) {
        record.partition_of = None;
    }
    build_steps(view, vec![define(view, vec![(partition, record)])])
}

fn build_rewrite(view: &StateView) -> SimStatement {
    let tables = COLLECTIONS.into_iter().filter(|name| *name == PARENT || is_attached(view, name));
    let records: Vec<_> = tables.map(|name| (name, build_record(name))).collect();
    let mut converting = records.clone();
    for (_, record) in &mut converting {
        let former = build_column(FORMER_COLUMN, "text");
        record.columns.push(proto::SqlColumn { field: "parity".to_owned(), ..former });
    }
    let update = proto::SqlStatementStep {
        statements: vec![format!("update {PARENT} set parity = {FORMER_COLUMN}")],
        skips_triggers: true,
        is_internal: true,
        ..Default::default()
    };
    build_steps(view, vec![define(view, converting), Action::Run(update), define(view, records)])
}

fn render_parity(n: &str) -> String {
    format!("case ({n}) % 2 when 0 then 'even' else 'odd' end")
}

fn build_truncation(tables: &str) -> SimStatement {
    SimStatement::Sql(format!("do $$ begin execute 'truncate {tables}'; end $$"))
}

impl SimClient {
    /// Changes the table and follows it, until the simulation stops injecting faults.
    pub(super) async fn change_partitions(mut self) {
        self.define_sql(PARENT, build_definitions).await;
        let mut reader = Self::new(self.world.clone());
        let writes = async {
            while !self.is_over() {
                self.change_table().await;
                self.pause().await;
            }
        };
        let reads = async {
            let mut subscriber = TableSubscriber::default();
            while !reader.is_over() {
                reader.follow_table(&mut subscriber);
                let pause = reader.rng.random_range(1..300);
                sleep(Duration::from_millis(pause)).await;
            }
        };
        futures::future::join(writes, reads).await;
    }

    fn follow_table(&mut self, subscriber: &mut TableSubscriber) {
        let Some(view) = self.draw_view() else { return };
        let limit = self.rng.random_range(1..3 * ROWS);
        let checked = check_placement(&view).and_then(|()| check_references(&view));
        let progress = checked.and_then(|()| subscriber.advance(&view, limit));
        let mut checker = self.world.checker.lock();
        match progress {
            Ok(SubscriberProgress::Rebuilt) => checker.coverage.tables_rebuilt += 1,
            Ok(SubscriberProgress::Reloaded) => checker.coverage.tables_reloaded += 1,
            Ok(SubscriberProgress::Unchanged) | Err(CheckFailure::Unavailable) => {}
            Err(CheckFailure::Violation(problem)) => {
                checker.violate(format!("at revision {}: {problem}", view.revision()));
            }
        }
    }

    fn build_statements(&mut self, change: TableChange, view: &StateView) -> Vec<SimStatement> {
        let range = PARTITIONS.len() as i64 * PARTITION_WIDTH;
        let shift = self.rng.random_range(1..range);
        match change {
            TableChange::Update => {
                let n = format!("(n + {shift}) % {range}");
                let parity = render_parity(&n);
                vec![SimStatement::Sql(format!("update {PARENT} set n = {n}, parity = {parity}"))]
            }
            // Both partitions receive rows, so this fails while one is detached.
            TableChange::Truncation => {
                let n = format!("(number * {} + {shift}) % {range}", range / ROWS as i64);
                let insert = format!(
                    "insert into {PARENT} select 'r' || number, {n}, {}
                     from generate_series(1, {ROWS}) number",
                    render_parity(&n)
                );
                vec![build_truncation(PARENT), SimStatement::Sql(insert)]
            }
            TableChange::Switch => vec![build_switch(view)],
            TableChange::Rewrite => vec![build_rewrite(view)],
            TableChange::KeyCheck => references::build_key_check(),
            TableChange::NewReferences => {
                self.count += 1;
                references::build_pets(&format!("{}-{}", self.number, self.count))
            }
            TableChange::ReferencedTruncation => {
                vec![build_steps(view, vec![references::truncate_owners()])]
            }
        }
    }

    async fn change_table(&mut self) {
        let Some(view) = self.draw_view().filter(|it| it.collection(PARENT).is_some()) else {
            return;
        };
        let change = match self.rng.random_range(0..15) {
            0 => TableChange::Switch,
            1..4 if !is_attached(&view, PARTITIONS[1]) => TableChange::Switch,
            1..4 => TableChange::Truncation,
            4..6 => TableChange::Rewrite,
            6 => TableChange::KeyCheck,
            7 => TableChange::NewReferences,
            8 => TableChange::ReferencedTruncation,
            _ => TableChange::Update,
        };
        let statements = self.build_statements(change, &view);
        let end = match self.rng.random_range(0..8) {
            0 => SimTransactionEnd::RollBack,
            1 => SimTransactionEnd::Disconnect,
            _ => SimTransactionEnd::Commit,
        };
        if self.run_statements(statements, end).await {
            let coverage = &mut self.world.checker.lock().coverage;
            match change {
                TableChange::Update => coverage.partition_updates += 1,
                TableChange::Truncation => coverage.partition_truncations += 1,
                TableChange::Switch => coverage.partition_switches += 1,
                TableChange::Rewrite => coverage.partition_rewrites += 1,
                TableChange::KeyCheck => coverage.partition_key_checks += 1,
                TableChange::NewReferences => {}
                TableChange::ReferencedTruncation => coverage.referenced_truncations += 1,
            }
        }
    }

    /// Returns whether the transaction is known to have committed.
    async fn run_statements(
        &mut self,
        statements: Vec<SimStatement>,
        end: SimTransactionEnd,
    ) -> bool {
        let transaction = SimTransaction {
            caller: wrap_operation(Op::RunSql(proto::RunSql::default()), None).caller,
            isolation: proto::IsolationLevel::ReadCommitted,
            statements,
            pause: Duration::from_millis(self.rng.random_range(0..20)),
            control: StatementControl {
                statement_timeout: Some(Duration::from_millis(self.rng.random_range(1..3_000))),
                ..StatementControl::default()
            },
            end,
        };
        let ObservedWriteEnd::Answered(outcome) = self.send_transaction(transaction).await else {
            return false;
        };
        let Some(proto::outcome::Result::Refusal(refusal)) = outcome.result else { return true };
        let lacks_partition = refusal.sql.as_ref().is_some_and(|it| it.sqlstate == NO_PARTITION);
        if !is_expected(&refusal) && !lacks_partition {
            self.world.checker.lock().violate(format!("a change of {PARENT} failed: {refusal:?}"));
        }
        false
    }

    /// Empties the tables, and expires their history. No row, generation or chunk of a large value
    /// may then remain on any node.
    pub(crate) async fn check_leaks(mut self) {
        let deadline = Instant::now() + DEADLINE;
        let shorten_history = COLLECTIONS.map(|name| {
            Change::ChangeSettings(proto::ChangeSettings {
                collection: name.to_owned(),
                history_retention_seconds: Some(1),
                ..Default::default()
            })
        });
        let mut is_emptied = false;
        while let Some(leak) = self.find_leak() {
            if Instant::now() >= deadline {
                return self.world.checker.lock().violate(leak);
            }
            if !is_emptied && let Some(view) = self.draw_view() {
                let settings = Action::Define(build_command(shorten_history.clone()));
                // Discarding a truncated generation would also remove the chunks that have leaked.
                let deletions = PARTITIONS.map(|it| SimStatement::Sql(format!("delete from {it}")));
                let mut statements = Vec::from(deletions);
                statements.push(build_steps(&view, vec![settings]));
                is_emptied = self.run_statements(statements, SimTransactionEnd::Commit).await;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    fn find_leak(&self) -> Option<String> {
        self.world.plan.list_final_hosts().into_iter().find_map(|node| {
            let host = self.world.places.get(&node)?;
            let view = host.handle.lock().clone()?.local_view().ok()?;
            let state = host.disk.read_state()?;
            COLLECTIONS.into_iter().find_map(|name| {
                let pair = find_stored_pair(&state, view.collection(name)?.id)?;
                Some(format!("n{node} still stores {pair} of the empty table {name}"))
            })
        })
    }
}
