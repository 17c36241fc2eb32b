//! Adds the relations and functions that describe connections to the system catalog, such as
//! `pg_stat_activity`. They wait for other nodes, so they are available only on query threads.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};

use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::CatalogExtension;
use aerodb_api_core::state::ApiState;
use aerodb_api_session::{ActivitySource, ExportedSnapshots, TransactionCounts, convert_problem};
use aerodb_engine::StateView;
use aerodb_proto as proto;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::system::{RELATION_OID_FUNCTION, SourceAccess};
use aerodb_sql::value::wire::{WireColumn, WireType};
use aerodb_sql::{
    DeclaredType, ScanPage, ScanRequest, SqlError, SqlResult, SqlTable, SqlType, SqlValue,
    StoredRow, StructuredType, SystemCatalog, SystemContext,
};
use tokio::runtime::Handle;

use super::peers::{describe_transactions, list_connections, signal_connection};
use super::registry::{
    ActivityState, ConnectionActivity, ConnectionSignal, NamedValues, SharedConnection,
};
use crate::logins::DATABASE_NAME;

/// The OID in `pg_database`.
const DATABASE_OID: u32 = 5;
/// The work that signaling a connection counts against the query's work limit.
const SIGNAL_UNITS: usize = 5_000;

/// The caller that queries these relations, and its connection unless it uses HTTP.
#[derive(Clone)]
pub(crate) struct ActivityViewer {
    pub(crate) state: ApiState,
    pub(crate) caller: Caller,
    pub(crate) connection: Option<Arc<SharedConnection>>,
    pub(crate) runtime: Handle,
}

impl ActivitySource for ActivityViewer {
    fn wrap_catalog(
        &self,
        inner: Arc<dyn SystemCatalog>,
        snapshot: Option<Weak<StateView>>,
    ) -> Arc<dyn SystemCatalog> {
        Arc::new(ActivityCatalog {
            inner,
            viewer: self.clone(),
            snapshot,
            connections: OnceLock::new(),
            transactions: OnceLock::new(),
        })
    }
}

/// Shows the connections to queries over HTTP.
pub(crate) struct ActivityExtension(pub(crate) Handle);

impl CatalogExtension for ActivityExtension {
    fn extend(
        &self,
        state: &ApiState,
        caller: &Caller,
        inner: Arc<dyn SystemCatalog>,
    ) -> Arc<dyn SystemCatalog> {
        let viewer = ActivityViewer {
            state: state.clone(),
            caller: caller.clone(),
            connection: None,
            runtime: self.0.clone(),
        };
        viewer.wrap_catalog(inner, None)
    }
}

/// The system catalog of one statement. It fetches the connections and locks of the cluster at most
/// once, and delegates all other relations to `inner`.
struct ActivityCatalog {
    inner: Arc<dyn SystemCatalog>,
    viewer: ActivityViewer,
    snapshot: Option<Weak<StateView>>,
    connections: OnceLock<Vec<ConnectionActivity>>,
    transactions: OnceLock<SqlResult<proto::ConnectionResponse>>,
}

fn deny_access(name: &str) -> SqlError {
    SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, format!("permission denied for {name}"))
}

fn convert_time(ms: u64) -> SqlValue {
    SqlValue::TimestampTz(ms as i64 * 1_000)
}

fn convert_count(count: Option<u64>) -> SqlValue {
    count.map(|count| SqlValue::Int(count as i64)).unwrap_or_default()
}

impl ActivityCatalog {
    fn load_transactions(&self) -> SqlResult<&proto::ConnectionResponse> {
        let ActivityViewer { state, runtime, .. } = &self.viewer;
        let load =
            || runtime.block_on(describe_transactions(state)).map_err(|it| convert_problem(&it));
        self.transactions.get_or_init(load).as_ref().map_err(SqlError::clone)
    }

    fn load_locks(&self) -> SqlResult<&[proto::ConnectionLock]> {
        Ok(self.load_transactions()?.locks.as_slice())
    }

    fn fetch_connections(&self) -> Vec<ConnectionActivity> {
        let ActivityViewer { state, runtime, .. } = &self.viewer;
        let mut list = runtime.block_on(list_connections(state));
        // Without a leader, the progress is unknown, but idle connections can still be listed.
        if list.connections.iter().any(|it| it.state != ActivityState::Idle)
            && let Ok(report) = self.load_transactions()
        {
            list.add_transactions(report);
        }
        list.connections
    }

    fn find_awaited_lock(&self, process_id: i32) -> SqlResult<Option<&proto::ConnectionLock>> {
        let mut own = self.load_locks()?.iter().filter(|it| it.process_id == process_id as u32);
        Ok(own.find(|it| it.lock.as_ref().is_some_and(|lock| !lock.is_granted)))
    }

    /// Whether both the caller and its current role have an owner's rights.
    fn has_owner_rights(&self, context: &dyn SystemContext) -> bool {
        self.viewer.caller.is_owner() && context.source_access() == SourceAccess::Full
    }

    /// Returns the rows of `pg_stat_activity`. Only owners see literals and row counts.
    fn describe_connections(&self, context: &dyn SystemContext) -> SqlResult<Vec<NamedValues>> {
        let mut connections = self.connections.get_or_init(|| self.fetch_connections()).clone();
        if let Some(role) = self.viewer.caller.login_role() {
            connections.retain(|connection| connection.user == role);
        }
        if !self.has_owner_rights(context) {
            connections.iter_mut().for_each(ConnectionActivity::redact);
        }
        connections.into_iter().map(|connection| self.describe_connection(connection)).collect()
    }

    fn describe_connection(&self, connection: ConnectionActivity) -> SqlResult<NamedValues> {
        let mut row = vec![
            ("datid", SqlValue::oid(DATABASE_OID)),
            ("datname", SqlValue::text(DATABASE_NAME)),
            ("pid", SqlValue::Int(connection.pid.into())),
            ("usename", SqlValue::text(connection.user)),
            ("application_name", SqlValue::text(connection.application_name)),
            ("client_port", SqlValue::Int(connection.client_port.map_or(-1, i64::from))),
            ("backend_start", convert_time(connection.connected_ms)),
            ("xact_start", connection.transaction_started_ms.map(convert_time).unwrap_or_default()),
            ("query_start", connection.query_started_ms.map(convert_time).unwrap_or_default()),
            ("state_change", convert_time(connection.state_changed_ms)),
            ("state", SqlValue::text(connection.state.name())),
            ("query", SqlValue::text(connection.query)),
            ("backend_type", SqlValue::text("client backend")),
            ("rows_written", convert_count(connection.rows_written)),
            ("rows_received", convert_count(connection.rows_received)),
        ];
        if let Some(address) = &connection.client_address {
            let inet = SqlType::Structured(StructuredType::Inet);
            row.push(("client_addr", SqlValue::parse(address, &inet)?));
        }
        if connection.state != ActivityState::Active {
            row.push(("wait_event_type", SqlValue::text("Client")));
            row.push(("wait_event", SqlValue::text("ClientRead")));
        } else if let Some(lock) =
            self.find_awaited_lock(connection.pid)?.and_then(|it| it.lock.as_ref())
        {
            row.push(("wait_event_type", SqlValue::text("Lock")));
            row.push(("wait_event", SqlValue::text(lock.lock_type.as_str())));
        }
        Ok(row)
    }

    /// Returns the rows of `pg_locks`.
    fn describe_locks(&self, context: &mut dyn SystemContext) -> SqlResult<Vec<NamedValues>> {
        let catalog = self.viewer.state.catalog();
        let definitions = catalog.sql().tables().map(|mapped| &mapped.table.definition);
        let tables: BTreeMap<_, _> = definitions.map(|table| (table.id, table)).collect();
        let mut rows = Vec::new();
        for entry in self.load_locks()? {
            let Some(lock) = &entry.lock else { continue };
            let mut row = vec![
                ("locktype", SqlValue::text(lock.lock_type.as_str())),
                ("database", SqlValue::oid(DATABASE_OID)),
                ("virtualtransaction", SqlValue::text(format!("0/{}", lock.owner))),
                ("pid", SqlValue::Int(entry.process_id.into())),
                ("mode", SqlValue::text(lock.mode.as_str())),
                ("granted", SqlValue::Bool(lock.is_granted)),
                ("fastpath", SqlValue::Bool(false)),
            ];
            if lock.lock_type == "advisory" {
                // PostgreSQL shows the key in two halves, and in `objsubid` whether it was given
                // as one `bigint` or as two integers.
                row.push(("classid", SqlValue::oid((lock.advisory_key >> 32) as u32)));
                row.push(("objid", SqlValue::oid(lock.advisory_key as u32)));
                row.push(("objsubid", SqlValue::Int(if lock.is_key_pair { 2 } else { 1 })));
            } else if let Some(table) = tables.get(&lock.collection_id) {
                let name = [table.schema.as_str(), table.name.as_str()].map(SqlValue::text);
                let oid = self.inner.call(RELATION_OID_FUNCTION, &name, &SqlType::OID, context)?;
                row.push(("relation", oid));
            }
            rows.push(row);
        }
        Ok(rows)
    }

    /// Adds the counters to the row of `pg_stat_database`.
    fn add_database_counters(&self, table: &SqlTable, row: &mut StoredRow) {
        let transactions = self.viewer.state.service::<TransactionCounts>();
        let connections = self.connections.get_or_init(|| self.fetch_connections());
        for (name, count) in [
            ("numbackends", connections.len() as u64),
            ("xact_commit", transactions.committed.load(Ordering::Relaxed)),
            ("xact_rollback", transactions.rolled_back.load(Ordering::Relaxed)),
        ] {
            let position = table.row_type.find(name).expect("a declared column");
            row.values[position] = convert_count(Some(count));
        }
    }

    /// Returns this connection's rows of `pg_cursors` or `pg_prepared_statements`.
    fn list_own_rows(&self, relation: &str) -> Vec<NamedValues> {
        let Some(connection) = &self.viewer.connection else { return Vec::new() };
        let rows = connection.listed_rows.lock();
        rows.iter()
            .filter(|((listed_in, _), _)| *listed_in == relation)
            .map(|(_, row)| row.clone())
            .collect()
    }

    /// Cancels or terminates a connection on any node, and returns whether it exists.
    fn send_signal(&self, process_id: i32, signal: ConnectionSignal) -> SqlResult<bool> {
        let ActivityViewer { state, caller, runtime, .. } = &self.viewer;
        let sent = runtime.block_on(signal_connection(state, process_id, signal));
        let exists = sent.map_err(|problem| convert_problem(&problem))?;
        if exists && matches!(signal, ConnectionSignal::Terminate) {
            let target = process_id.to_string();
            let detail = serde_json::Value::Null;
            runtime.block_on(record_action(
                state,
                caller,
                "connection_terminated",
                &target,
                detail,
            ));
        }
        Ok(exists)
    }
}

impl SystemCatalog for ActivityCatalog {
    fn scan(
        &self,
        request: &ScanRequest<'_>,
        context: &mut dyn SystemContext,
    ) -> SqlResult<ScanPage> {
        let relation = request.table.definition.name.as_str();
        let rows = match relation {
            "pg_stat_activity" | "pg_locks" if context.source_access() == SourceAccess::Denied => {
                return Err(deny_access(relation));
            }
            "pg_stat_activity" => self.describe_connections(context)?,
            "pg_locks" => self.describe_locks(context)?,
            "pg_cursors" | "pg_prepared_statements" => self.list_own_rows(relation),
            "pg_stat_database" if context.source_access() != SourceAccess::Denied => {
                let mut page = self.inner.scan(request, context)?;
                page.rows.iter_mut().for_each(|row| self.add_database_counters(request.table, row));
                return Ok(page);
            }
            _ => return self.inner.scan(request, context),
        };
        let row_type = &request.table.row_type;
        let mut page = ScanPage::default();
        for row in rows {
            let mut values = vec![SqlValue::Null; row_type.fields().len()];
            for (name, value) in row {
                values[row_type.find(name).expect("a declared column")] = value;
            }
            context.meter().count_read(SqlValue::count_bytes(&values))?;
            page.rows.push(StoredRow { key: "".into(), values });
        }
        Ok(page)
    }

    fn estimate_rows(&self, request: &ScanRequest<'_>) -> SqlResult<usize> {
        self.inner.estimate_rows(request)
    }

    fn identify_type(&self, resolved: &SqlType, declared: &DeclaredType) -> WireType {
        self.inner.identify_type(resolved, declared)
    }

    fn identify_column(&self, table: &SqlTable, name: &str) -> Option<WireColumn> {
        self.inner.identify_column(table, name)
    }

    fn find_type(&self, oid: u32) -> SqlResult<SqlType> {
        self.inner.find_type(oid)
    }

    fn find_declared_type(&self, oid: u32) -> DeclaredType {
        self.inner.find_declared_type(oid)
    }

    fn call(
        &self,
        name: &str,
        arguments: &[SqlValue],
        result: &SqlType,
        context: &mut dyn SystemContext,
    ) -> SqlResult<SqlValue> {
        if let ("pg_export_snapshot", Some(snapshot)) = (name, &self.snapshot) {
            let exported = self.viewer.state.service::<ExportedSnapshots>();
            return Ok(SqlValue::text(exported.export(snapshot)));
        }
        // Each function below takes a process ID. No connection has the ID 0.
        let process_id =
            if let Some(SqlValue::Int(id)) = arguments.first() { *id as i32 } else { 0 };
        let signal = match name {
            "pg_cancel_backend" => ConnectionSignal::Cancel,
            "pg_terminate_backend" => ConnectionSignal::Terminate,
            "pg_blocking_pids" if context.source_access() == SourceAccess::Denied => {
                return Err(deny_access(name));
            }
            "pg_blocking_pids" => {
                context.meter().spend(self.load_locks()?.len())?;
                let awaited = self.find_awaited_lock(process_id)?;
                let blockers = awaited.into_iter().flat_map(|lock| &lock.blocking_process_ids);
                return Ok(SqlValue::array(
                    blockers.map(|id| SqlValue::Int((*id).into())).collect(),
                ));
            }
            _ => return self.inner.call(name, arguments, result, context),
        };
        if !self.has_owner_rights(context) {
            return Err(deny_access(name));
        }
        context.meter().spend(SIGNAL_UNITS)?;
        self.send_signal(process_id, signal).map(SqlValue::Bool)
    }
}
