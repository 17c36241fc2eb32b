//! One node, from its configuration to its end.

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use aerodb_api::postgres::{self, PostgresListener};
use aerodb_api::telemetry::Telemetry;
use aerodb_api::telemetry::metrics::{MetricHistory, MetricLimits, ProcessorTime};
use aerodb_api::{
    ApiOptions, ApiState, ClientListener, FunctionCompiler, FunctionOptions, NodeInfo,
    NodeSettings, SwitchService,
};
use aerodb_engine::Limits as EngineLimits;
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_raft::{
    Connector, Fence, Handle, MaintenanceKind, Options, ReadConsistency, Services, StartError,
    SystemClock, SystemResourceMonitor, TcpConnector, ThreadSpawner,
};
use anyhow::Context;
use prometheus::Registry;
use rand::Rng;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use super::admin::{self, FirstAdmin};
use super::cache_sizes::CacheSizes;
use super::certificates::{Certificates, ClientCertificate};
use super::freed_memory::return_freed_memory;
use super::vault_key::load_vault_key;
use super::{COMPILE, NodeMode, PROVE, ServerConfig, acme, ballast, service_key};
use crate::shared::client::LocalNode;
use crate::shared::exit::{Exit, UserError};
use crate::shared::output::{CommandOutput, OutputFormat};
use crate::shared::secret::Secret;
use crate::shared::tls::TlsConnector;
use crate::shared::{dashboard, data_folder, version};

/// Bytes of randomness in a generated service key.
const KEY_BYTES: usize = 24;
/// How long the keys of the cluster are waited for, to compare the configured one.
const KEYS_TIMEOUT: Duration = Duration::from_secs(10);
/// Threads that functions run on at least; there is one for each processor.
const FUNCTION_THREADS_MIN: usize = 2;

/// The node's storage failed it.
#[derive(Debug, thiserror::Error)]
#[error("this node stopped after a fatal storage or replication error: {0}")]
pub(super) struct NodeFenced(Arc<str>);

/// How a node ended that was not to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShutdownReason {
    /// It was told to stop.
    Stopped,
    /// Its process restarts.
    Restart,
    /// The others remove it.
    Removed,
}

/// Runs a node until it is told to stop.
pub(super) async fn run(
    config: ServerConfig,
    node_settings: NodeSettings,
    telemetry: Telemetry,
    project_ready: Option<CancellationToken>,
) -> anyhow::Result<ShutdownReason> {
    let lacking = crate::shared::os::lacking_instructions();
    if !lacking.is_empty() {
        return Err(UserError::failed(
            "this CPU does not support instructions that AeroDB requires",
        )
        .why(lacking.join(", "))
        .remedy("in a virtual machine, select a CPU model that supports them, such as `host`")
        .into());
    }
    crate::shared::os::use_small_pages();
    aerodb_allocator::configure();
    crate::shared::os::keep_freed_memory();
    crate::shared::os::raise_open_files();
    // Ports first: a node that cannot be reached must not touch data.
    let listener = TcpListener::bind(config.http_addr).await.map_err(|error| {
        let what = format!("cannot listen for clients on {}", config.http_addr);
        let option = match config.mode {
            NodeMode::Dev => "--http-port",
            NodeMode::Server => "--http-addr",
        };
        cannot_listen(what, &error, option)
    })?;
    let challenges = match &config.acme {
        Some(acme) => Some(acme::listen(acme).await?),
        None => None,
    };
    let (key, generated) = match &config.service_key {
        Some(key) => (key.expose().to_owned(), false),
        None => (generate_key(), true),
    };
    let (registry, fence, stop) = (Registry::new(), Fence::default(), CancellationToken::new());
    let process = prometheus::process_collector::ProcessCollector::for_self();
    registry.register(Box::new(process)).context("registering process metrics")?;
    let processor = ProcessorTime::new().and_then(|time| registry.register(Box::new(time)));
    processor.context("registering the CPU time metric")?;
    let certificates = Certificates::load(&config, &registry)?;
    let https = certificates.clients.as_ref().map(ClientCertificate::server).transpose()?;
    let postgres_listener = listen_for_postgres(&config, https.clone()).await?;
    let acme = match (&config.acme, challenges, &certificates.clients) {
        (Some(acme), Some(listener), Some(ClientCertificate::Ordered(tls))) => {
            let (tls, stop) = (tls.clone(), stop.clone());
            Some(acme::serve(acme, &config, listener, &registry, tls, stop)?)
        }
        _ => None,
    };
    let connector: Arc<dyn Connector> = match certificates.peers.clone() {
        Some(tls) => Arc::new(TlsConnector::new(tls)),
        None => Arc::new(TcpConnector),
    };
    let https_expires_ms = certificates.https_expires_ms.clone();
    tokio::spawn(certificates.watch());
    tokio::spawn(return_freed_memory(config.limits.cache_bytes_max));
    telemetry.records.register(&registry).context("registering log metrics")?;
    telemetry.traces.register(&registry).context("registering trace metrics")?;
    let folder = config.data_dir.join("metrics");
    let metrics = MetricHistory::open(&folder, registry.clone(), MetricLimits::default());
    let metrics = metrics.unwrap_or_else(|error| {
        tracing::warn!(%error, "metric history will not be stored");
        MetricHistory::default()
    });
    let telemetry = Telemetry { metrics, ..telemetry };
    let api_options = ApiOptions { telemetry, node_settings, ..api_options(&config) };
    let front = NodeInfo::new(config.node_id, registry.clone(), api_options, stop.clone());
    let front = front.context("registering API metrics")?;
    let limits = EngineLimits { vault_key: load_vault_key(&config)?, ..engine_limits(&config) };
    let caches = CacheSizes::divide(config.limits.cache_bytes_max);
    let services = Services {
        env: Arc::new(
            RocksEnv::new(caches.block_bytes).with_state_memtables(caches.memtable_bytes),
        ),
        clock: Arc::new(SystemClock::new()),
        random: Arc::new(|bytes| rand::rng().fill_bytes(bytes)),
        connector,
        spawner: Arc::new(ThreadSpawner::default()),
        machine: Arc::new(SystemResourceMonitor),
        registry,
        limits: limits.clone(),
        fence: fence.clone(),
    };
    let options = Options { https_expires_ms, ..replication(&config, &key) };
    // A node may wait long for the others: from the first moment on it says why.
    let door = SwitchService::new(aerodb_api::starting(front.clone(), options.starting.clone()));
    let drain = Duration::from_millis(config.limits.drain_ms_max);
    let serving = tokio::spawn(aerodb_api::serve(
        ClientListener::new(listener, https),
        door.clone(),
        stop.clone(),
        drain,
    ));
    let starting = aerodb_raft::start(options, services);
    let handle = tokio::select! {
        started = starting => started.map_err(|error| not_started(error, config.mode))?,
        () = wait_for_stop_signal() => return Ok(ShutdownReason::Stopped),
        reason = fence.fenced() => return Err(ended(reason)),
    };
    let state = ApiState::new(front, handle.clone(), limits);
    tokio::spawn(service_key::watch(state.clone(), config.data_dir.clone()));
    // The nodes of `aerodb dev` and `aerodb start` are many and short-lived, and need no ballast.
    if config.mode == NodeMode::Server {
        tokio::spawn(ballast::maintain(handle.clone()));
    }
    if let Some(acme) = acme {
        acme.start(state.clone());
    }
    door.open(aerodb_api::service(state.clone()));
    let postgres_task = postgres_listener
        .map(|listener| tokio::spawn(postgres::serve(listener, state.clone(), drain)));
    handle.set_serving(true);
    tokio::spawn(announce(config.clone(), handle.clone(), key, generated, project_ready));

    let wait = Duration::from_millis(config.drain_wait_ms);
    let mut outcome = tokio::select! {
        ended = until_it_ends(&state, &door, wait) => Ok(ended),
        reason = fence.fenced() => Err(ended(reason)),
    };
    if outcome.is_ok() {
        state.drain_deliveries(drain).await;
    }
    tracing::info!("shutting down: waiting for in-flight requests to finish");
    stop.cancel();
    if outcome.is_ok() {
        // The drain comes first: requests under way still need replication.
        serving.await.context("serving clients")??;
        if let Some(task) = postgres_task {
            task.await.context("serving PostgreSQL connections")?;
        }
        handle.set_serving(false);
        if matches!(outcome, Ok(ShutdownReason::Removed)) {
            tracing::info!(
                "all in-flight requests have finished: the other nodes are now removing this node"
            );
            outcome = tokio::select! {
                reason = fence.fenced() => Err(ended(reason)),
                () = wait_for_stop_signal() => Ok(ShutdownReason::Stopped),
            };
        }
    }
    if outcome.is_ok() {
        handle.shutdown().await;
    }
    tracing::info!(event = "node_stopped", "stopped");
    outcome
}

async fn listen_for_postgres(
    config: &ServerConfig,
    https: Option<Arc<rustls::ServerConfig>>,
) -> Result<Option<PostgresListener>, UserError> {
    let Some(addr) = config.postgres_addr else { return Ok(None) };
    let tcp = TcpListener::bind(addr).await.map_err(|error| {
        let what = format!("cannot listen for PostgreSQL connections on {addr}");
        cannot_listen(what, &error, "--postgres-addr")
    })?;
    let advertised_address = match config.advertise_http.rsplit_once(':') {
        Some((host, _)) if !addr.ip().is_loopback() => format!("{host}:{}", addr.port()),
        _ => addr.to_string(),
    };
    Ok(Some(PostgresListener { tcp, https, advertised_address }))
}

/// The error of a port that cannot be had. `setting` chooses another one.
pub(super) fn cannot_listen(what: String, error: &std::io::Error, setting: &str) -> UserError {
    let remedy = match error.kind() {
        std::io::ErrorKind::PermissionDenied => format!(
            "allow the node to bind ports below 1024 (AmbientCapabilities=CAP_NET_BIND_SERVICE \
             in its systemd unit), or choose another port with {setting}"
        ),
        _ => format!(
            "stop the process that is using the port, or choose another port with {setting}"
        ),
    };
    UserError::failed(what).why(error.to_string()).remedy(remedy)
}

fn ended(reason: Arc<str>) -> anyhow::Error {
    match &*reason {
        // Restarting the node would not help.
        aerodb_raft::REMOVED | aerodb_raft::SUPERSEDED => {
            UserError::usage(reason.to_string()).into()
        }
        _ => NodeFenced(reason).into(),
    }
}

/// Serves, and does what is planned, until the node is told to stop or restart. No client needs it
/// then.
async fn until_it_ends(state: &ApiState, door: &SwitchService, wait: Duration) -> ShutdownReason {
    let handle = state.handle();
    let mut drained = false;
    loop {
        let planned = tokio::select! {
            () = wait_for_stop_signal() => None,
            planned = handle.wait_for_maintenance() => Some(planned),
        };
        if let Some(MaintenanceKind::Pause | MaintenanceKind::Resume) = planned {
            pause(state, door, wait, planned == Some(MaintenanceKind::Pause)).await;
            continue;
        }
        if !drained {
            tracing::info!(
                event = "node_draining",
                planned = planned.map_or("stop", MaintenanceKind::name),
                wait_ms = wait.as_millis() as u64,
                "this node is being drained"
            );
            handle.begin_leaving();
            tokio::time::sleep(wait).await;
        }
        handle.hand_over().await;
        match planned {
            None => return ShutdownReason::Stopped,
            Some(MaintenanceKind::Restart) => return ShutdownReason::Restart,
            Some(MaintenanceKind::Leave) => return ShutdownReason::Removed,
            Some(MaintenanceKind::Drain) => {
                door.close_connections();
                postgres::drain_connections(state);
                drained = true;
                tracing::info!("this node is drained: it reports not ready until it is stopped");
            }
            // Done above.
            Some(MaintenanceKind::Pause | MaintenanceKind::Resume) => {}
        }
    }
}

/// Refuses requests of apps from now on, or takes them again. As before a drain, proxies see for
/// `wait` that the node is not ready.
async fn pause(state: &ApiState, door: &SwitchService, wait: Duration, is_paused: bool) {
    state.handle().set_paused(is_paused);
    if !is_paused {
        door.set_paused(false);
        postgres::resume_connections(state);
        tracing::info!(event = "node_resumed", "node resumed: serving application traffic");
        return;
    }
    tracing::info!(
        event = "node_paused",
        "node paused: not serving application traffic until it is resumed"
    );
    tokio::time::sleep(wait).await;
    door.set_paused(true);
    door.close_connections();
    postgres::drain_connections(state);
}

fn engine_limits(config: &ServerConfig) -> EngineLimits {
    let caches = CacheSizes::divide(config.limits.cache_bytes_max);
    EngineLimits {
        document_bytes_max: config.limits.document_bytes_max as usize,
        command_bytes_max: config.limits.command_bytes_max as usize,
        query_ms_max: config.limits.query_ms_max,
        query_bytes_max: config.limits.query_bytes_max as usize,
        query_memory_rows_max: config.limits.query_memory_rows_max as usize,
        query_disk_bytes_max: config.limits.query_disk_bytes_max,
        transaction_memory_rows_max: config.limits.transaction_memory_rows_max as usize,
        inline_value_bytes_max: config.limits.inline_value_bytes_max as usize,
        packed_rows_percent: config.limits.packed_rows_percent,
        idempotency_bytes_max: config.limits.idempotency_bytes_max,
        history_seconds_default: config.limits.history_seconds,
        trigger_history_seconds: config.limits.trigger_history_seconds,
        trigger_history_bytes_max: config.limits.trigger_history_bytes_max,
        document_cache_bytes_max: caches.document_bytes,
        derived_cache_bytes_max: caches.search_bytes,
        ..EngineLimits::default()
    }
}

fn replication(config: &ServerConfig, key: &str) -> Options {
    Options {
        http_addr: config.advertise_http.clone(),
        peer_addr: config.advertise_peer.clone(),
        listen_peer: config.peer_addr.to_string(),
        zone: config.zone.clone().unwrap_or_default(),
        is_in_leader_zone: config.zone.is_some() && config.zone == config.leader_zone,
        leader_leases: config.leader_leases,
        version: version::PROGRAM.to_string(),
        is_optimized: Some(version::IS_OPTIMIZED),
        peers: config.peers.clone(),
        join: config.others_to_join().cloned().collect(),
        learner: config.learner,
        replaces: config.replace.unwrap_or(0),
        peer_names: config.peer_names.clone(),
        join_token: config.join_token.as_ref().map_or("", Secret::expose).to_owned(),
        service_key: key.to_owned(),
        shared_settings: super::shared_settings::fingerprint_settings(config),
        heartbeat: Duration::from_millis(config.heartbeat_ms),
        election_min: Duration::from_millis(config.election_min_ms),
        election_max: Duration::from_millis(config.election_max_ms),
        snapshot_log_bytes: config.limits.snapshot_log_bytes,
        snapshot_log_entries: config.limits.snapshot_log_entries,
        log_keep_bytes: config.limits.log_keep_bytes,
        archive_need: aerodb_raft::ArchiveNeed::Unknown,
        scrub_interval: Duration::from_secs(config.limits.scrub_interval_seconds),
        scrub_bytes_per_second: config.limits.scrub_bytes_per_second,
        repairs_per_hour_max: u32::try_from(config.limits.repairs_per_hour_max).unwrap_or(u32::MAX),
        ..Options::new(config.node_id, &config.data_dir)
    }
}

fn api_options(config: &ServerConfig) -> ApiOptions {
    let defaults = ApiOptions::default();
    ApiOptions {
        version: version::NUMBER.to_owned(),
        manual: super::manual::PAGES,
        request_timeout: Duration::from_millis(config.limits.request_ms_max),
        requests_in_flight_max: config.limits.requests_in_flight_max as usize,
        body_bytes_max: config.limits.body_bytes_max as usize,
        download_bytes_max: (config.limits.memory_bytes / 4) as usize,
        slow_request: Duration::from_millis(config.limits.slow_request_ms),
        // In local mode, requests from other origins are refused before CORS applies.
        cors_origins: match config.local_mode {
            Some(_) => vec!["*".to_owned()],
            None => config.cors_origins.clone(),
        },
        is_dev_node: config.mode == NodeMode::Dev,
        local_mode: config.local_mode.clone(),
        migrations_dir: config.migrations_dir.clone(),
        spool_dir: config.data_dir.clone(),
        https: config.acme.is_some() || config.https_cert.is_some(),
        https_domains: config.acme.as_ref().map(|acme| acme.domains.clone()),
        client_ca_file: config.client_ca_file(),
        // They have been checked, as private_networks have.
        trusted_proxies: config
            .trusted_proxies
            .iter()
            .filter_map(|proxy| proxy.parse().ok())
            .collect(),
        path_prefix: config.path_prefix.clone(),
        is_fork: crate::shared::fork::is_fork(&config.data_dir),
        functions: Some(FunctionOptions {
            dir: config.data_dir.join("functions"),
            // The program that runs, also where its file was replaced by a newer one.
            compiler: FunctionCompiler::Process("/proc/self/exe".into(), vec![COMPILE.to_owned()]),
            threads: std::thread::available_parallelism()
                .map_or(1, usize::from)
                .max(FUNCTION_THREADS_MIN),
            memory_bytes_max: config.limits.function_memory_bytes_max as usize,
        }),
        backup_prover: Some(("/proc/self/exe".into(), vec![PROVE.to_owned()])),
        private_networks: config
            .private_networks
            .iter()
            .filter_map(|range| range.parse().ok())
            .collect(),
        unused_content: Duration::from_secs(
            config.limits.unused_content_seconds.clamp(1, defaults.history_seconds_max),
        ),
        ..defaults
    }
}

fn not_started(error: StartError, mode: NodeMode) -> anyhow::Error {
    if let StartError::Data { dir, reason } = &error
        && let Some(refused) = data_folder::access_error(Path::new(dir), reason)
    {
        return refused.into();
    }
    let advice = UserError::failed("the node did not start").why(error.to_string());
    match error {
        StartError::Data { .. } => advice.remedy(
            "check the disk, and whether another node is using this directory. It may have the \
             only copy of the data: keep it and see docs/operations/disk-corruption.md",
        ),
        StartError::OtherNode { id, .. } => advice.remedy(match mode {
            NodeMode::Dev => {
                "choose another directory with --data-dir; this one belongs to `aerodb server`"
                    .to_owned()
            }
            NodeMode::Server => format!(
                "start the node with --node-id {id}, or omit --node-id and --peers to use the \
                 ID stored in the data directory"
            ),
        }),
        StartError::Listen { .. } => {
            let option = match mode {
                NodeMode::Dev => "--peer-port",
                NodeMode::Server => "--peer-addr",
            };
            advice.remedy(format!(
                "stop the process that is using the port, or choose another port with {option}"
            ))
        }
        StartError::BinaryTooOld(_) => advice.remedy(
            "install the version that last used this data directory, or a newer one; the data \
             is unchanged",
        ),
        StartError::OlderMembers(_) => advice.with_exit(Exit::Usage).remedy(
            "start this node with its previous binary again, which can still use its data. Then \
             upgrade one node at a time to 0.4.0 first, or stop all nodes and start them with \
             this version",
        ),
        StartError::Refused(_) => advice.with_exit(Exit::Usage),
        StartError::Options(_) | StartError::Raft(_) => advice,
    }
    .into()
}

/// Says, once it serves, where this node is and what to try next.
async fn announce(
    config: ServerConfig,
    handle: Handle,
    key: String,
    generated: bool,
    project_ready: Option<CancellationToken>,
) {
    let named_here = handle.wait_cluster_id().await;
    handle.wait_recovered().await;
    let url = config.url();
    tracing::info!(
        event = "node_started", node = handle.node_id(), url, data = %config.data_dir.display(), version = version::LINE.as_str(),
        "ready to serve requests"
    );
    // The parent process sets up a local node, and prints its banner.
    if let (Some(_), Some(ready)) = (&config.local_mode, &project_ready) {
        ready.cancel();
        return;
    }
    if let Some(configured) = &config.service_key {
        warn_of_revoked_key(&handle, configured.expose()).await;
    }
    let is_named = std::env::var_os(admin::EMAIL_VARIABLE).is_some_and(|email| !email.is_empty());
    let admin = match named_here && (config.mode == NodeMode::Dev || is_named) {
        true => first_admin(&config, &key).await,
        false => None,
    };
    let shown = (generated && named_here).then_some(key);
    let output = CommandOutput::new(OutputFormat::Table);
    if config.mode == NodeMode::Dev {
        let key = shown.as_deref().or(config.service_key.as_ref().map(Secret::expose));
        let link = match key {
            Some(key) => dashboard::own_link(&LocalNode::plain(config.http_addr), key).await.ok(),
            None => None,
        };
        let link = link.unwrap_or_else(|| format!("{url}/_/"));
        let has_project = project_ready.is_some();
        output.note(dev_banner(
            &url,
            &link,
            &config,
            shown.as_deref(),
            admin.as_ref(),
            has_project,
        ));
        if let Some(ready) = project_ready {
            ready.cancel();
        }
        return;
    }
    if let Some(key) = shown {
        output.note(format!("\nService key for this cluster (shown only once):\n\n  {key}\n"));
    }
    if let Some(admin) = admin.filter(|admin| admin.password.is_some()) {
        output.note(format!(
            "\nInitial admin account for this cluster:\n\n  {}\n",
            admin.summary_line()
        ));
    }
}

/// Says so if the cluster does not take the service key of the configuration: commands on this
/// machine use it.
async fn warn_of_revoked_key(handle: &Handle, key: &str) {
    let Ok(fresh) = handle.read(ReadConsistency::Linearizable, KEYS_TIMEOUT).await else { return };
    if let Ok(false) = fresh.view.has_api_key(&aerodb_engine::view::api_key_id(key)) {
        tracing::warn!(
            "the service key in this node's configuration is revoked or belongs to another \
             cluster, so local commands that use it are rejected. Configure a valid key, or run \
             `aerodb admin new-service-key`"
        );
    }
}

/// Creates the first admin of a new cluster. A cluster that cannot have one yet serves all the
/// same.
async fn first_admin(config: &ServerConfig, key: &str) -> Option<FirstAdmin> {
    let created = async {
        let certificate = config.local_certificate();
        let node =
            LocalNode::of(config.http_addr, certificate.as_deref(), config.cert_dir.as_deref())?;
        if config.mode == NodeMode::Dev
            && let Err(error) = admin::store_mails_locally(&node, key).await
        {
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot configure email capture for development"
            );
        }
        FirstAdmin::create(&node, key).await
    };
    created
        .await
        .inspect_err(|error| {
            tracing::warn!(error = format!("{error:#}"), "cannot create the initial admin account")
        })
        .ok()
}

fn dev_banner(
    url: &str,
    link: &str,
    config: &ServerConfig,
    key: Option<&str>,
    admin: Option<&FirstAdmin>,
    has_project: bool,
) -> String {
    let (key_line, token) = match key {
        Some(key) => (format!("\n  service key   {key}   (shown only once; save it)"), key),
        // On a restart the user already has the key, so only its variable is named.
        None => (String::new(), "$AERODB_SERVICE_KEY"),
    };
    let admin_line = admin
        .map_or_else(String::new, |admin| format!("\n  admin         {}", admin.summary_line()));
    // A project prints its own next steps.
    let examples = if has_project {
        String::new()
    } else {
        format!(
            "Try:\n  export AERODB_URL={url} AERODB_TOKEN={token}\n  aerodb collection create \
             notes\n  curl -s -H \"Authorization: Bearer $AERODB_TOKEN\" -H 'Content-Type: \
             application/json' \\\n       -d '{{\"text\":\"hello\"}}' {url}/api/notes\n\n"
        )
    };
    format!(
        "\nAeroDB is ready.\n\n  dashboard     {link}\n  API           {url}\n  data          \
         {}{key_line}{admin_line}\n\n{examples}Press Ctrl-C to stop. The data is kept.\n",
        config.data_dir.display()
    )
}

fn generate_key() -> String {
    let mut bytes = [0_u8; KEY_BYTES];
    rand::rng().fill_bytes(&mut bytes);
    format!("aero_sk_{}", hex::encode(bytes))
}

/// Returns once the process has received a stop signal, also one from between two calls. A second
/// signal ends the process at once.
pub(super) async fn wait_for_stop_signal() {
    static TOLD: OnceLock<CancellationToken> = OnceLock::new();
    let listen = || {
        let told = CancellationToken::new();
        tokio::spawn(listen_for_signals(told.clone()));
        told
    };
    TOLD.get_or_init(listen).cancelled().await;
}

async fn listen_for_signals(told: CancellationToken) {
    let (Ok(mut terminate), Ok(mut interrupt)) =
        (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        tracing::warn!("cannot install signal handlers: use SIGKILL to stop this node");
        return;
    };
    for _ in 0..2 {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        if told.is_cancelled() {
            std::process::exit(130);
        }
        told.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_of_another_node_is_explained_with_options_that_the_command_has() {
        let advice = |mode: NodeMode| {
            let dir = "data".to_owned();
            not_started(StartError::OtherNode { dir, id: 2, wanted: 1 }, mode).to_string()
        };
        assert!(advice(NodeMode::Server).contains("--node-id 2"));
        let dev = advice(NodeMode::Dev);
        assert!(dev.contains("--data-dir") && !dev.contains("--node-id"), "{dev}");
    }
}
