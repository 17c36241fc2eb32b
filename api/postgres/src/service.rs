//! The state that the connections of a node share.

use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};

use aerodb_api_core::caller::Caller;
use aerodb_api_core::sql::{CatalogExtensionCell, RoleDisconnectorCell};
use aerodb_api_core::state::ApiState;
use aerodb_api_session::planners::DefinitionService;
use aerodb_api_session::quota::{ByteLimit, ByteQuota};
use aerodb_api_session::shares::{LoginRights, LoginUsages};
use aerodb_api_session::{ActivitySource, ListedScript, ScriptHost, ScriptHostCell};
use aerodb_raft::{SpoolDirectory, SystemResourceMonitor};
use prometheus::Registry;

use crate::activity::{
    ActivityExtension, ActivityRegistry, ActivityViewer, disconnect_roles, register_script,
    serve_peer_requests,
};
use crate::limits::{
    CONNECTION_MEMORY_BYTES_MAX, CONNECTION_SPOOL_BYTES_MAX, NODE_MEMORY_BYTES, NODE_SPOOL_BYTES,
};
use crate::logins::LoginGuard;
use crate::metrics::ConnectionMetrics;
use crate::wire::spool::ConnectionStorage;

/// The services that every connection of a node uses.
pub(crate) struct PostgresService {
    pub(crate) definitions: Arc<dyn DefinitionService>,
    pub(crate) metrics: ConnectionMetrics,
    pub(crate) logins: LoginGuard,
    usages: LoginUsages,
}

type ServiceCell = OnceLock<Arc<PostgresService>>;

/// Prepares this node for connections. It opens no port.
pub fn start(state: &ApiState, definitions: Arc<dyn DefinitionService>) {
    state.service::<ServiceCell>().get_or_init(|| {
        let metrics = ConnectionMetrics::new(state.front().registry()).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot register the metrics of PostgreSQL connections");
            ConnectionMetrics::new(&Registry::new()).expect("the metrics are valid")
        });
        let extension = ActivityExtension(tokio::runtime::Handle::current());
        state.service::<CatalogExtensionCell>().get_or_init(|| Box::new(extension));
        state.service::<RoleDisconnectorCell>().get_or_init(|| disconnect_roles);
        tokio::spawn(serve_peer_requests(state.clone()));
        let service = Arc::new(PostgresService {
            definitions,
            metrics,
            logins: LoginGuard::default(),
            usages: LoginUsages::default(),
        });
        state.service::<ScriptHostCell>().get_or_init(|| service.clone());
        service
    });
}

/// Refuses new connections on the port, so that drivers try their next host, and closes each open
/// one as soon as it is outside a transaction.
pub fn drain_connections(state: &ApiState) {
    state.service::<ActivityRegistry>().drain();
}

/// Accepts connections again after [`drain_connections`].
pub fn resume_connections(state: &ApiState) {
    state.service::<ActivityRegistry>().resume();
}

impl PostgresService {
    pub(crate) fn find(state: &ApiState) -> Option<Arc<Self>> {
        state.service::<ServiceCell>().get().cloned()
    }

    /// Creates the memory and disk quotas of a new connection.
    pub(crate) fn open_storage(
        &self,
        state: &ApiState,
        user: &str,
        rights: LoginRights,
    ) -> Arc<ConnectionStorage> {
        let login = self.usages.find(user);
        let memory = ByteQuota {
            used: AtomicUsize::new(0),
            limit: ByteLimit {
                name: "connection_memory_bytes_max",
                bytes: CONNECTION_MEMORY_BYTES_MAX,
            },
            used_on_node: self.metrics.memory_bytes.clone(),
            capacity: NODE_MEMORY_BYTES,
            rights,
            login: login.clone(),
            select: |login| &login.memory_bytes,
        };
        let disk = ByteQuota {
            used: AtomicUsize::new(0),
            limit: ByteLimit {
                name: "connection_spool_bytes_max",
                bytes: CONNECTION_SPOOL_BYTES_MAX,
            },
            used_on_node: self.metrics.spool_bytes.clone(),
            capacity: NODE_SPOOL_BYTES,
            rights,
            login,
            select: |login| &login.spool_bytes,
        };
        let copy_directory = (rights != LoginRights::ReadOnly).then(|| {
            let path = state.options().spool_dir.clone();
            Arc::new(SpoolDirectory::new(path, Arc::new(SystemResourceMonitor)))
        });
        Arc::new(ConnectionStorage {
            memory: Arc::new(memory),
            disk: Arc::new(disk),
            directory: state.options().spool_dir.as_path().into(),
            copy_directory,
        })
    }
}

impl ScriptHost for PostgresService {
    fn open_quota(&self, state: &ApiState, caller: &Caller) -> Arc<ByteQuota> {
        let rights =
            if caller.is_developer() { LoginRights::Service } else { LoginRights::ReadOnly };
        self.open_storage(state, caller.id(), rights).memory.clone()
    }

    fn view_activity(&self, state: &ApiState, caller: &Caller) -> Arc<dyn ActivitySource> {
        Arc::new(ActivityViewer {
            state: state.clone(),
            caller: caller.clone(),
            connection: None,
            runtime: tokio::runtime::Handle::current(),
        })
    }

    fn list_script(&self, state: &ApiState) -> Box<dyn ListedScript> {
        register_script(state)
    }
}
