//! The bank workload over PostgreSQL connections and HTTP together. Connections transfer money
//! between the [`accounts`] that HTTP requests also change, and stay open across faults.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use cluster_tests::SPILL_EARLY_FLAG;
use rand::RngExt;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_postgres::error::{Severity, SqlState};
use tokio_postgres::{Client, Config, NoTls};
use tokio_util::task::AbortOnDropHandle;

use super::bank::BankWorkload;
use super::{Workload, WorkloadClient, accounts};
use crate::checker::Checker;
use crate::checker::accounts::{AUDIT, CONNECTION_TRANSFER};
use crate::client::{JepsenAnswer, JepsenOperation};
use crate::history::JepsenEventKind;

const USER: &str = "bank";
/// How long a login or a transaction may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Enough rows to spill twice under [`SPILL_EARLY_FLAG`].
const SPILLED_PAYERS: u64 = 10;

/// How a transfer avoids a lost update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransferMethod {
    /// Each statement adds to the balance.
    Increments,
    /// The client reads each balance with `FOR UPDATE`, and writes the new one.
    RowLocks,
    /// The same without `FOR UPDATE`, under `REPEATABLE READ`.
    Snapshot,
    /// One statement outside a transaction.
    Autocommit,
    /// [`SPILLED_PAYERS`] accounts pay, so a reader that sees a hidden batch gets a wrong total.
    Spilled,
}

struct BankTransfer {
    method: TransferMethod,
    from: u64,
    to: u64,
    amount: i32,
    token: String,
}

impl BankTransfer {
    fn draw(worker: &mut WorkloadClient, methods: &[TransferMethod]) -> Self {
        Self {
            method: methods[worker.rng.random_range(0..methods.len())],
            from: accounts::draw_busy_account(worker),
            to: accounts::draw_busy_account(worker),
            amount: worker.rng.random_range(1..100),
            token: worker.tag(),
        }
    }

    async fn run(&self, client: &mut Client) -> Result<(), tokio_postgres::Error> {
        let Self { method, from, to, amount, token } = self;
        // The token shows the checker whether this transfer has committed.
        let record = format!("insert into fee_runs (token) values ('{token}')");
        if matches!(method, TransferMethod::Autocommit) {
            let block =
                format!("do $$ begin perform move_money({from}, {to}, {amount}); {record}; end $$");
            return client.batch_execute(&block).await;
        }
        let transaction = client.transaction().await?;
        if matches!(method, TransferMethod::Spilled) {
            let script = format!(
                "update accounts set balance = balance - {amount}
                 where id > {from} - {SPILLED_PAYERS} and id <= {from};
                 update accounts set balance = balance + {amount} * {SPILLED_PAYERS}
                 where id = {to};
                 {record}"
            );
            transaction.batch_execute(&script).await?;
            return transaction.commit().await;
        }
        let mut locking = "for update";
        if matches!(method, TransferMethod::Snapshot) {
            transaction.batch_execute("set transaction isolation level repeatable read").await?;
            locking = "";
        }
        for (id, change) in [(from, -*amount), (to, *amount)] {
            let balance = if matches!(method, TransferMethod::Increments) {
                "balance".to_owned()
            } else {
                let read = format!("select balance from accounts where id = {id} {locking}");
                transaction.query_one(&read, &[]).await?.try_get::<_, i32>(0)?.to_string()
            };
            let write = format!("update accounts set balance = {balance} + $1 where id = {id}");
            transaction.execute(&write, &[&change]).await?;
        }
        transaction.batch_execute(&record).await?;
        transaction.commit().await
    }
}

/// A connection, whose socket closes when it is dropped.
struct BankConnection {
    client: Client,
    _socket: AbortOnDropHandle<Result<(), tokio_postgres::Error>>,
}

impl BankConnection {
    /// Runs `transfer`, or else reads the total. Returns the response to record.
    async fn run(
        &mut self,
        transfer: Option<&BankTransfer>,
    ) -> Result<Value, tokio_postgres::Error> {
        if let Some(transfer) = transfer {
            return transfer.run(&mut self.client).await.map(|()| json!({}));
        }
        let row = self.client.query_one("select sum(balance), count(*) from accounts", &[]).await?;
        let total: i64 = row.try_get(0)?;
        let count: i64 = row.try_get(1)?;
        Ok(json!({ "result": { "total": total, "accounts": count } }))
    }
}

/// The bank workload, with half of its operations replaced by those of connections.
pub(super) struct ConnectionBankWorkload {
    methods: Vec<TransferMethod>,
    http: BankWorkload,
    password: OnceLock<String>,
    /// The idle connections of each node.
    idle: Mutex<BTreeMap<u64, Vec<BankConnection>>>,
}

impl Default for ConnectionBankWorkload {
    fn default() -> Self {
        use TransferMethod::{Autocommit, Increments, RowLocks, Snapshot};
        Self {
            methods: vec![Increments, RowLocks, Snapshot, Autocommit],
            http: BankWorkload::default(),
            password: OnceLock::new(),
            idle: Mutex::default(),
        }
    }
}

#[async_trait]
impl Workload for ConnectionBankWorkload {
    fn collections(&self) -> Vec<String> {
        self.http.collections()
    }

    fn uses_connections(&self) -> bool {
        true
    }

    fn server_args(&self) -> Vec<String> {
        if self.methods.contains(&TransferMethod::Spilled) {
            vec![SPILL_EARLY_FLAG.to_owned()]
        } else {
            Vec::new()
        }
    }

    async fn setup(&self, worker: &mut WorkloadClient) -> Result<()> {
        self.http.setup(worker).await?;
        let login = json!({ "name": USER, "kind": "service", "database_user": USER });
        // Retry while the cluster is unavailable. The test runner limits the time of the setup.
        loop {
            let node = worker.any_node();
            let path = ["admin", "api-keys"];
            let (status, body) =
                worker.client().raw(node, Method::POST, &path, Some(login.clone())).await?;
            if let Some(key) = body["key"].as_str() {
                self.password.get_or_init(|| key.to_owned());
                return Ok(());
            }
            ensure!(status == 503, "cannot create a database login: {status} {body}");
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn step(&self, worker: &mut WorkloadClient) {
        if worker.chance(50) {
            return self.http.step(worker).await;
        }
        // 97 % of these operations are transfers, and the others read the total balance.
        let transfer = worker.chance(97).then(|| BankTransfer::draw(worker, &self.methods));
        let op = match &transfer {
            Some(BankTransfer { method, token, .. }) => {
                let arguments = json!({ "ticket": token, "method": format!("{method:?}") });
                let writes = true;
                accounts::build_call(CONNECTION_TRANSFER, arguments, writes)
            }
            None => {
                let writes = false;
                accounts::build_call(AUDIT, json!({}), writes)
            }
        };
        let node = worker.node();
        worker.begin(&op, node);
        // If connecting fails, nothing is sent, so the operation has definitely failed.
        let was_sent = false;
        let response = match timeout(RESPONSE_TIMEOUT, self.take_connection(worker, node)).await {
            Ok(Ok(connection)) => self.send(connection, node, &op, transfer.as_ref()).await,
            Ok(Err(error)) => JepsenAnswer::broken(&op, node, format!("{error:#}"), was_sent),
            Err(_) => JepsenAnswer::broken(&op, node, "timeout".to_owned(), was_sent),
        };
        worker.end(&op, response).await;
    }

    async fn finish(&self, worker: &mut WorkloadClient) {
        self.idle.lock().await.clear();
        self.http.finish(worker).await;
    }

    fn checkers(&self) -> Vec<Box<dyn Checker>> {
        self.http.checkers()
    }
}

impl ConnectionBankWorkload {
    pub(super) fn with_spills() -> Self {
        let mut workload = Self::default();
        workload.methods.push(TransferMethod::Spilled);
        workload
    }

    async fn take_connection(&self, worker: &WorkloadClient, node: u64) -> Result<BankConnection> {
        while let Some(connection) = self.idle.lock().await.entry(node).or_default().pop() {
            if !connection.client.is_closed() {
                return Ok(connection);
            }
        }
        let stream = worker.client().postgres.connect(node).await?;
        let mut config = Config::new();
        config.user(USER).dbname("postgres").password(self.password.get().context("no login")?);
        let (client, socket) = config.connect_raw(stream, NoTls).await?;
        Ok(BankConnection { client, _socket: AbortOnDropHandle::new(tokio::spawn(socket)) })
    }

    /// Runs `op`, and keeps the connection unless the outcome is unknown.
    async fn send(
        &self,
        mut connection: BankConnection,
        node: u64,
        op: &JepsenOperation,
        transfer: Option<&BankTransfer>,
    ) -> JepsenAnswer {
        // Without a definite response, a request that was sent may have committed.
        let was_sent = true;
        let (kind, body, error) = match timeout(RESPONSE_TIMEOUT, connection.run(transfer)).await {
            Ok(Ok(body)) => (JepsenEventKind::Ok, body, None),
            Ok(Err(error)) => match find_definite_sqlstate(&error) {
                Some(code) => (JepsenEventKind::Fail, Value::Null, Some(code.to_owned())),
                None => return JepsenAnswer::broken(op, node, error.to_string(), was_sent),
            },
            Err(_) => return JepsenAnswer::broken(op, node, "timeout".to_owned(), was_sent),
        };
        self.idle.lock().await.entry(node).or_default().push(connection);
        JepsenAnswer { kind, error, node, revision: None, body, cursor: None, reached: true }
    }
}

/// The SQLSTATE of an error that promises that the transaction had no effect.
fn find_definite_sqlstate(error: &tokio_postgres::Error) -> Option<&str> {
    let error = error.as_db_error()?;
    let is_unknown = *error.code() == SqlState::T_R_STATEMENT_COMPLETION_UNKNOWN
        || error.parsed_severity() == Some(Severity::Fatal);
    if is_unknown { None } else { Some(error.code().code()) }
}
