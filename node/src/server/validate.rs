//! Validation of a configuration before the node starts.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use aerodb_api::{IpNetwork, KEY_BYTES_MAX, LocalKeyVerifier, is_path_prefix};

use super::config::{NodeMode, ServerConfig};
use super::limits::Limits;
use crate::server::logs;
use crate::shared::exit::UserError;
use crate::shared::local_keys::LocalKeys;
use crate::shared::{address, secret};

/// Service keys shorter than this can be guessed: they are taken, with a warning.
const SERVICE_KEY_CHARS_MIN: usize = 16;
/// Rights of all users to read or write a file. Those of its group are given on purpose: volumes of
/// Kubernetes are writable by a group.
const EXPOSED_FILE_MODE: u32 = 0o006;
/// The right of all users to open files in a folder.
const OPEN_FOLDER_MODE: u32 = 0o001;
/// The highest node id. Ids are numbers in JSON, which carries integers exactly up to here.
const NODE_ID_MAX: u64 = (1 << 53) - 1;
/// The most that one command may be allowed to have. Nodes refuse each other's messages far above
/// it (64 MiB), and an entry that no follower takes would stop all writes for ever.
const COMMAND_BYTES_MAX: u64 = 32 << 20;
/// The most that one body may be allowed to have: so much is kept of all bodies together.
const BODY_BYTES_MAX: u64 = 256 << 20;
/// The longest that a query may be allowed to run, a day: what it reads stays on disk until it
/// ends.
const QUERY_MS_MAX: u64 = 86_400_000;
/// The most that a query may be allowed to keep in memory: 32 run at one time.
const QUERY_BYTES_MAX: u64 = 64 << 30;
/// The longest time between scrubs: ten years.
const SCRUB_INTERVAL_SECONDS_MAX: u64 = 3_650 * 86_400;
/// The shortest heartbeat that makes sense beside the time that a fsync takes.
const HEARTBEAT_MS_MIN: u64 = 5;
/// How many heartbeats in a row must be missed before an election may begin.
const SILENCE_HEARTBEATS_MIN: u64 = 3;

/// Refuses a configuration that cannot work or is not safe.
pub(crate) fn check(config: &ServerConfig) -> Result<(), UserError> {
    check_identity(config)?;
    check_exposure(config)?;
    check_addresses(config)?;
    match config.join.is_empty() {
        // The data folder knows the rest.
        true if config.node_id == 0 => {}
        true => check_peers(config)?,
        false => check_join(config)?,
    }
    check_timing(config)?;
    check_limits(&config.limits)?;
    check_origins(config)?;
    check_path_prefix(config)?;
    check_networks(config)?;
    check_service_key(config)?;
    logs::check_filter(&config.log)
}

/// Warnings about a valid configuration.
pub(crate) fn warnings(config: &ServerConfig) -> Vec<String> {
    let mut warnings = config.removed_limit_warnings.clone();
    let has_https = config.https_cert.is_some() || config.acme.is_some();
    if !config.http_addr.ip().is_loopback() && !has_https {
        warnings.push(format!(
            "http_addr {} is reachable from other machines without TLS, so keys and documents \
             are sent in plaintext. Set https_domain, or https_cert and https_key, or use a \
             proxy that terminates TLS",
            config.http_addr
        ));
    }
    if config.service_key.as_ref().is_some_and(|key| key.expose().len() < SERVICE_KEY_CHARS_MIN) {
        warnings.push(format!(
            "the service key has fewer than {SERVICE_KEY_CHARS_MIN} characters and can be \
             guessed: use a longer key in production"
        ));
    }
    if config.mode == NodeMode::Server && config.peers.len() == 2 {
        warnings.push(
            "a two-node cluster becomes unavailable if either node fails; run one or three nodes"
                .to_owned(),
        );
    }
    warnings.extend(config.secret_files.iter().filter_map(|file| exposed_secret(file)));
    warnings
}

/// A warning if others than the owner and the group may read or write the file, and its folder lets
/// them in.
fn exposed_secret(file: &Path) -> Option<String> {
    // A file that is missing is told where it is read.
    let found = file.canonicalize().ok()?;
    let mode_of = |path: &Path| Some(std::fs::metadata(path).ok()?.permissions().mode() & 0o777);
    let (mode, folder_mode) = (mode_of(&found)?, mode_of(found.parent()?)?);
    let is_exposed = mode & EXPOSED_FILE_MODE != 0 && folder_mode & OPEN_FOLDER_MODE != 0;
    is_exposed.then(|| {
        let file = file.display();
        format!(
            "{file} contains a secret and is accessible to other users (mode {mode:o}); run: \
             chmod o= '{file}'"
        )
    })
}

fn check_identity(config: &ServerConfig) -> Result<(), UserError> {
    if config.leader_zone.is_some() && config.zone.is_none() {
        return Err(UserError::usage("leader_zone is set, but this node has no zone")
            .remedy("set --zone on every node"));
    }
    let may_lack_id =
        !config.join.is_empty() || (config.peers.is_empty() && config.is_folder_used());
    if (config.node_id == 0 && !may_lack_id) || config.node_id > NODE_ID_MAX {
        return Err(UserError::usage(format!("invalid node_id {}", config.node_id))
            .why(format!("node IDs range from 1 to {NODE_ID_MAX}"))
            .remedy("assign each node a unique ID, such as 1, 2 or 3"));
    }
    Ok(())
}

fn check_addresses(config: &ServerConfig) -> Result<(), UserError> {
    if let Some(addr) = config.postgres_addr
        && !addr.ip().is_loopback()
        && config.https_cert.is_none()
        && config.acme.is_none()
    {
        return Err(UserError::usage(format!("postgres_addr {addr} is not a loopback address"))
            .why("connections from other hosts require TLS, and this node has no certificate")
            .remedy("set https_domain, or https_cert and https_key, or listen on 127.0.0.1"));
    }
    if config.http_addr == config.peer_addr {
        return Err(UserError::usage(format!(
            "http_addr and peer_addr are both {}",
            config.http_addr
        ))
        .why("client and peer traffic use different protocols and need separate ports")
        .remedy("use different ports for http_addr and peer_addr"));
    }
    for (key, addr) in
        [("advertise_http", &config.advertise_http), ("advertise_peer", &config.advertise_peer)]
    {
        address::split(addr)
            .map_err(|why| UserError::usage(format!("{key} is not a valid address")).why(why))?;
        if address::is_unspecified(addr) {
            return Err(UserError::usage(format!("{key} is {addr}"))
                .why("other machines cannot connect to a wildcard address")
                .remedy(format!(
                    "set {key} to the host name or IP address at which this node is reachable"
                )));
        }
    }
    Ok(())
}

/// Nothing that is not encrypted leaves the machine between nodes.
fn check_exposure(config: &ServerConfig) -> Result<(), UserError> {
    const WHY: &str =
        "without certificates, anyone who can reach the peer port can act as a cluster member";
    const REMEDY: &str = "create certificates with `aerodb cert node` and specify this node's directory with \
         --cert-dir; without certificates, nodes can use only loopback addresses";
    if config.https_cert.is_some() != config.https_key.is_some() {
        return Err(UserError::usage("https_cert and https_key must be set together")
            .remedy("specify the certificate with https_cert and its private key with https_key"));
    }
    let has_https = config.https_cert.is_some() || config.acme.is_some();
    if config.https_cert.is_some() && config.acme.is_some() {
        return Err(UserError::usage("https_domain and https_cert are both set")
            .why("with https_domain, the cluster obtains its own certificate")
            .remedy("remove either https_domain, or https_cert and https_key"));
    }
    if config.insecure && (config.cert_dir.is_some() || has_https) {
        return Err(UserError::usage("insecure cannot be combined with certificates")
            .why("--insecure disables TLS")
            .remedy("remove --insecure"));
    }
    if config.insecure && !config.http_addr.ip().is_loopback() {
        return Err(UserError::usage(format!(
            "insecure is set and http_addr {} is not a loopback address",
            config.http_addr
        ))
        .why("--insecure is only for nodes that other machines cannot reach")
        .remedy("listen on 127.0.0.1, or remove --insecure and set https_cert and https_key"));
    }
    let has_tls = config.cert_dir.is_some();
    if !has_tls && !config.peer_addr.ip().is_loopback() {
        let what = format!(
            "peer_addr {} is not a loopback address, and TLS is not configured",
            config.peer_addr
        );
        return Err(UserError::usage(what).why(WHY).remedy(REMEDY));
    }
    for addr in &config.join {
        address::split(addr).map_err(|why| {
            UserError::usage("join contains an invalid address")
                .why(why)
                .remedy("use --join host:port")
        })?;
        if !has_tls && !address::is_loopback(addr) {
            let what =
                format!("join address {addr} is not a loopback address, and TLS is not configured");
            return Err(UserError::usage(what).why(WHY).remedy(REMEDY));
        }
    }
    for (id, addr) in &config.peers {
        address::split(addr).map_err(|why| {
            UserError::usage(format!("invalid address for node {id} in peers"))
                .why(why)
                .remedy("use the form 1=host:port")
        })?;
        if !has_tls && !address::is_loopback(addr) {
            let what = format!(
                "the address of node {id} in peers, {addr}, is not a loopback address, and TLS \
                 is not configured"
            );
            return Err(UserError::usage(what).why(WHY).remedy(REMEDY));
        }
    }
    Ok(())
}

/// A node that joins gets its id and the other members from the cluster.
fn check_join(config: &ServerConfig) -> Result<(), UserError> {
    if config.node_id != 0 {
        return Err(UserError::usage(format!(
            "--join cannot be combined with --node-id {}",
            config.node_id
        ))
        .why("the cluster assigns an ID to a joining node")
        .remedy("remove --node-id, or remove --join if this node is an initial member"));
    }
    if !config.peers.is_empty() {
        return Err(UserError::usage("--join cannot be combined with --peers")
            .remedy("remove --peers, or remove --join if this node is an initial member"));
    }
    if config.others_to_join().next().is_none() && !config.is_folder_used() {
        return Err(UserError::usage(format!(
            "this node cannot join itself at {}",
            config.advertise_peer
        ))
        .remedy(
            "set --join to the peer address of another node, or use a different port for \
             --peer-addr",
        ));
    }
    Ok(())
}

fn check_peers(config: &ServerConfig) -> Result<(), UserError> {
    if config.learner || config.replace.is_some() {
        return Err(UserError::usage("--learner and --replace require --join")
            .remedy("add --join with the address of a member, or remove these flags"));
    }
    if config.peers.is_empty() {
        return Err(UserError::usage("no initial cluster members are configured")
            .why("all initial members must start with the same member list")
            .remedy(format!(
                "specify --peers 1=host:port,2=host:port,3=host:port, including this node; for a \
                 single node, use --peers {}={} or `aerodb dev`",
                config.node_id, config.advertise_peer
            )));
    }
    if config.peers.keys().any(|id| *id == 0 || *id > NODE_ID_MAX) {
        return Err(
            UserError::usage("peers contains an invalid node ID").why("node IDs start at 1")
        );
    }
    let Some(own) = config.peers.get(&config.node_id) else {
        return Err(UserError::usage(format!(
            "peers does not list this node (node {})",
            config.node_id
        ))
        .why("every initial member must start with the same list, which includes itself")
        .remedy("use the same --peers on all nodes, and check --node-id"));
    };
    if *own != config.advertise_peer {
        return Err(UserError::usage(format!(
            "peers lists this node at {own}, but it advertises {}",
            config.advertise_peer
        ))
        .why("the addresses must match so that all nodes connect to the same one")
        .remedy("change peers, or set advertise_peer (which defaults to peer_addr)"));
    }
    let distinct: BTreeSet<&String> = config.peers.values().collect();
    if distinct.len() != config.peers.len() {
        return Err(UserError::usage("two nodes in peers have the same address")
            .remedy("give each node a unique address"));
    }
    Ok(())
}

fn check_timing(config: &ServerConfig) -> Result<(), UserError> {
    if config.heartbeat_ms < HEARTBEAT_MS_MIN {
        return Err(UserError::usage(format!("heartbeat_ms is too low: {}", config.heartbeat_ms))
            .why("the leader would spend most of its time sending heartbeats")
            .remedy(format!("use at least {HEARTBEAT_MS_MIN}; the default is 200")));
    }
    let silence_min_ms = config.election_max_ms.saturating_add(config.election_min_ms);
    if config.election_min_ms <= config.heartbeat_ms
        || silence_min_ms < config.heartbeat_ms.saturating_mul(SILENCE_HEARTBEATS_MIN)
    {
        return Err(UserError::usage(format!(
            "the election timeout (election_min_ms {}, election_max_ms {}) is too short for \
             heartbeat_ms {}",
            config.election_min_ms, config.election_max_ms, config.heartbeat_ms
        ))
        .why(
            "a few late heartbeats would trigger an election, which starts after election_min_ms \
             plus election_max_ms without a heartbeat",
        )
        .remedy(format!(
            "set election_min_ms above heartbeat_ms, and election_min_ms plus election_max_ms to \
             at least {SILENCE_HEARTBEATS_MIN} times heartbeat_ms"
        )));
    }
    if config.election_max_ms <= config.election_min_ms {
        return Err(UserError::usage(format!(
            "election_max_ms ({}) must be greater than election_min_ms ({})",
            config.election_max_ms, config.election_min_ms
        ))
        .why("each node waits a random time between the two values to avoid split votes")
        .remedy("set election_max_ms above election_min_ms"));
    }
    Ok(())
}

/// Bounds that would let through what another part cannot carry.
pub(super) fn check_limits(limits: &Limits) -> Result<(), UserError> {
    let beyond = |name: &str, value: u64, max: u64, why: &str| match value > max {
        true => {
            Err(UserError::usage(format!("the limit '{name}' is {value}; it can be at most {max}"))
                .why(why))
        }
        false => Ok(()),
    };
    let carried = "each Raft log command must fit in a single replication message";
    beyond("command_bytes_max", limits.command_bytes_max, COMMAND_BYTES_MAX, carried)?;
    let within = "a document must fit in one command: also raise command_bytes_max";
    beyond("document_bytes_max", limits.document_bytes_max, limits.command_bytes_max, within)?;
    beyond(
        "query_ms_max",
        limits.query_ms_max,
        QUERY_MS_MAX,
        "data that a query reads cannot be freed until the query ends",
    )?;
    beyond(
        "query_bytes_max",
        limits.query_bytes_max,
        QUERY_BYTES_MAX,
        "the limit applies to each query, and many queries can run concurrently",
    )?;
    beyond(
        "scrub_interval_seconds",
        limits.scrub_interval_seconds,
        SCRUB_INTERVAL_SECONDS_MAX,
        "the interval is limited to ten years",
    )?;
    beyond(
        "body_bytes_max",
        limits.body_bytes_max,
        BODY_BYTES_MAX,
        "this is the node's memory limit for all request bodies combined",
    )
}

/// A browser sends an origin as scheme, host and port; anything else would never match and look as
/// if it did.
fn check_origins(config: &ServerConfig) -> Result<(), UserError> {
    let sound = |origin: &str| {
        let parsed = reqwest::Url::parse(origin);
        origin == "*" || parsed.is_ok_and(|url| url.origin().ascii_serialization() == origin)
    };
    match config.cors_origins.iter().find(|origin| !sound(origin)) {
        None => Ok(()),
        Some(origin) => Err(UserError::usage(format!("invalid origin '{origin}' in cors_origins"))
            .why("an origin consists of a lowercase scheme, host and optional port, with no path")
            .remedy(
                "use an origin such as https://app.example or http://localhost:3000, or * for all",
            )),
    }
}

/// The first steps of the API's own paths.
const API_PATHS: [&str; 14] = [
    "_",
    "admin",
    "api",
    "auth",
    "client.js",
    "cluster",
    "functions",
    "health",
    "metrics",
    "openapi.json",
    "realtime",
    "rest",
    "storage",
    "transactions",
];

/// Requests that come without the prefix have to be told from those that have it.
fn check_path_prefix(config: &ServerConfig) -> Result<(), UserError> {
    let prefix = &config.path_prefix;
    if prefix.is_empty() {
        return Ok(());
    }
    if !is_path_prefix(prefix) {
        return Err(UserError::usage(format!("path_prefix: '{prefix}' is not a valid path"))
            .remedy(
                "use a path such as /db, with only letters, digits and `-_.~` between slashes",
            ));
    }
    let first = prefix.split('/').nth(1).unwrap_or_default();
    match API_PATHS.contains(&first) {
        false => Ok(()),
        true => {
            Err(UserError::usage(format!("path_prefix: '{prefix}' cannot begin with /{first}"))
                .why("that path is reserved by the API")
                .remedy("choose another prefix, or configure the proxy to strip it from requests"))
        }
    }
}

fn check_networks(config: &ServerConfig) -> Result<(), UserError> {
    for (key, networks) in [
        ("trusted_proxies", &config.trusted_proxies),
        ("private_networks", &config.private_networks),
    ] {
        for network in networks {
            if let Err(shape) = network.parse::<IpNetwork>() {
                let advice =
                    UserError::usage(format!("invalid IP address or network '{network}' in {key}"));
                return Err(advice.why(shape));
            }
        }
    }
    Ok(())
}

fn check_service_key(config: &ServerConfig) -> Result<(), UserError> {
    let Some(key) = &config.service_key else { return Ok(()) };
    if key.expose().is_empty() || !secret::is_header_safe(key.expose()) {
        return Err(UserError::usage("invalid service key")
            .why("a key must contain only printable ASCII characters and no spaces")
            .remedy("omit the service key on the first start to have one generated"));
    }
    if LocalKeys::new(None).find_role(key.expose()).is_some() {
        return Err(UserError::usage("the service key is a local key of the Supabase CLI")
            .why("that key is public, so anyone could take over the cluster")
            .remedy("use a random key, or run `aerodb start` for local development"));
    }
    if key.expose().len() > KEY_BYTES_MAX {
        return Err(UserError::usage(format!(
            "the service key has more than {KEY_BYTES_MAX} characters"
        ))
        .why("requests with this key would be rejected")
        .remedy("use a shorter key; 32 random characters are enough"));
    }
    Ok(())
}
