//! Configuration of a node: flags override the environment, the file and the defaults, in this
//! order.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::acme::{AcmeConfig, check_unused_settings};
use super::limits::{Limits, add_shared_cache_limit, take_removed_limits};
use super::validate;
use crate::shared::address;
use crate::shared::exit::UserError;
use crate::shared::node_config::{ConfigLayer, LogFormat, own_number, read_file};
use crate::shared::secret::Secret;
use crate::shared::tls::{CA_FILE, CERTIFICATE_FILE, KEY_FILE, LOCAL_CERTIFICATE_FILE, PeerTls};

/// Kind of node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NodeMode {
    /// A node of a cluster.
    Server,
    /// A node on its own, for development.
    Dev,
}

/// The whole configuration of a node. It is validated.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ServerConfig {
    /// A node of a cluster, or one on its own.
    #[serde(skip)]
    pub(crate) mode: NodeMode,
    /// Set for the node of `aerodb start`. No flag, variable or file of `aerodb server` sets it.
    #[serde(skip)]
    pub(crate) local_mode: Option<aerodb_api::LocalMode>,
    /// Where a development node saves the migrations that the dashboard creates.
    #[serde(skip)]
    pub(crate) migrations_dir: Option<PathBuf>,
    /// The number of this node in its cluster; 0: the data folder knows it, or the node joins and
    /// gets it from the cluster.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) node_id: u64,
    /// Where this node keeps its data.
    pub(crate) data_dir: PathBuf,
    /// Where it listens for clients.
    pub(crate) http_addr: SocketAddr,
    /// Where it listens for PostgreSQL connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) postgres_addr: Option<SocketAddr>,
    /// Where it listens for the other nodes.
    pub(crate) peer_addr: SocketAddr,
    /// Where clients find it.
    pub(crate) advertise_http: String,
    /// Where the other nodes find it. The same as its entry in `peers`.
    pub(crate) advertise_peer: String,
    /// Members of the cluster that it joins if it has no data: their peer addresses.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) join: Vec<String>,
    /// Whether it stays a read replica after it has joined.
    pub(crate) learner: bool,
    /// The node whose place it takes when it joins.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replace: Option<u64>,
    /// The folder with the certificates for the other nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cert_dir: Option<PathBuf>,
    /// The certificate for clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) https_cert: Option<PathBuf>,
    /// Its private key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) https_key: Option<PathBuf>,
    /// How the cluster orders that certificate itself.
    #[serde(flatten)]
    pub(crate) acme: Option<AcmeConfig>,
    /// Names in the certificates of nodes that may join, where the CA signs for others, too.
    pub(crate) peer_names: Vec<String>,
    /// What nodes need to join such a cluster.
    #[serde(skip)]
    pub(crate) join_token: Option<Secret>,
    /// The file with the key of Vault, unless it is the default one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) vault_key_file: Option<PathBuf>,
    /// Whether it was said that running without TLS is meant.
    pub(crate) insecure: bool,
    /// The failure domain that it is in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) zone: Option<String>,
    /// The zone that leadership returns to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leader_zone: Option<String>,
    /// Whether it holds and grants leader leases.
    pub(crate) leader_leases: bool,
    /// The origins whose pages may use it from a browser.
    pub(crate) cors_origins: Vec<String>,
    /// The proxies whose `X-Forwarded-For` is believed.
    pub(crate) trusted_proxies: Vec<String>,
    /// The path below which clients reach the node, without a slash at its end.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) path_prefix: String,
    /// Private addresses that functions may reach.
    pub(crate) private_networks: Vec<String>,
    /// The service key for the first start of the cluster. Without one the cluster generates its
    /// own.
    #[serde(skip)]
    pub(crate) service_key: Option<Secret>,
    /// Files that hold private keys, service keys or tokens.
    #[serde(skip)]
    pub(crate) secret_files: Vec<PathBuf>,
    /// Which log lines are written.
    pub(crate) log: String,
    /// The form of log lines.
    pub(crate) log_format: LogFormat,
    /// How often the leader is heard from.
    pub(crate) heartbeat_ms: u64,
    /// The shortest silence after which a node stands for election.
    pub(crate) election_min_ms: u64,
    /// The longest silence after which a node stands for election.
    pub(crate) election_max_ms: u64,
    /// How long it goes on serving, not ready, before it stops or is drained.
    pub(crate) drain_wait_ms: u64,
    /// The nodes that the cluster starts with, this one too: peer addresses by id.
    pub(crate) peers: BTreeMap<u64, String>,
    /// Bounds on what this node takes.
    pub(crate) limits: Limits,
    /// A warning for each configured limit that no longer exists.
    #[serde(skip)]
    pub(crate) removed_limit_warnings: Vec<String>,
}

impl ServerConfig {
    /// The members to ask for a place in their cluster. The list may name this node, too: one list
    /// fits all nodes.
    pub(crate) fn others_to_join(&self) -> impl Iterator<Item = &String> {
        self.join.iter().filter(|addr| **addr != self.advertise_peer)
    }

    /// Where clients find this node.
    pub(crate) fn url(&self) -> String {
        match (&self.acme, &self.https_cert) {
            (Some(acme), _) => acme.url(&self.advertise_http),
            (None, Some(_)) => format!("https://{}", self.advertise_http),
            (None, None) => format!("http://{}", self.advertise_http),
        }
    }

    /// The certificate that commands on this machine are shown; `None`: they speak plain HTTP.
    pub(crate) fn local_certificate(&self) -> Option<PathBuf> {
        match self.acme {
            Some(_) => Some(self.data_dir.join(LOCAL_CERTIFICATE_FILE)),
            None => self.https_cert.clone(),
        }
    }

    /// The cluster's CA, if clients that use this node's own name get its peer certificate.
    pub(crate) fn client_ca_file(&self) -> Option<PathBuf> {
        let directory = self.cert_dir.as_ref()?;
        let serves_peer_certificate =
            self.acme.is_some() || self.https_cert == Some(directory.join(CERTIFICATE_FILE));
        serves_peer_certificate.then(|| directory.join(CA_FILE))
    }

    /// Whether the data folder knows this node's number and its cluster.
    pub(crate) fn is_folder_used(&self) -> bool {
        is_folder_used(&self.data_dir)
    }
}

/// Whether a node has run on this folder, or a backup was restored to it.
fn is_folder_used(data_dir: &Path) -> bool {
    data_dir.join("state").is_dir()
}

fn is_zero(value: &u64) -> bool {
    *value == 0
}

/// Puts the layers on top of each other, fills in defaults, and checks what results.
///
/// `top` holds flags and what the command line reader took from the environment for them; `env` is
/// asked for what has no flag.
pub(crate) fn resolve(
    top: ConfigLayer,
    file: Option<&Path>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<ServerConfig, UserError> {
    let mut top = top;
    for pair in std::mem::take(&mut top.limit) {
        let (name, value) = Limits::parse_pair(&pair)?;
        top.limits.insert(name, value);
    }
    top.service_key = env("AERODB_SERVICE_KEY")
        .map(|key| Secret::new(&key))
        .filter(|key| !key.expose().is_empty());
    let mut own_secrets = None;
    let layer = match file {
        Some(path) => {
            let layer = read_file(path)?;
            own_secrets = layer.service_key.is_some().then(|| path.to_owned());
            top.with_fallback(layer)
        }
        None => top,
    };
    let mut config = fill(layer)?;
    config.secret_files.extend(own_secrets);
    validate::check(&config)?;
    Ok(config)
}

fn fill(layer: ConfigLayer) -> Result<ServerConfig, UserError> {
    let http_addr = bind("http_addr", layer.http_addr.as_deref().unwrap_or("127.0.0.1:7400"))?;
    let postgres_addr = layer.postgres_addr.as_deref().filter(|addr| !addr.is_empty());
    let postgres_addr = postgres_addr.map(|addr| bind("postgres_addr", addr)).transpose()?;
    let acme = AcmeConfig::of(&layer, http_addr)?;
    let data_dir = layer.data_dir.clone().unwrap_or_else(|| "./aerodb-data".into());
    // An upgraded node must still start. It warns that it has no TLS.
    if !is_folder_used(&data_dir) {
        check_unused_settings(&layer, http_addr)?;
    }
    let join: Vec<String> =
        layer.join.unwrap_or_default().into_iter().filter(|addr| !addr.is_empty()).collect();
    let peers = layer.peers.unwrap_or_default().0;
    let needs_no_id = !join.is_empty() || (peers.is_empty() && is_folder_used(&data_dir));
    let by_certificate = || match &layer.cert_dir {
        Some(folder) if !peers.is_empty() => own_number(&peers, folder).map(Some),
        _ => Ok(None),
    };
    let node_id = match layer.node_id.or(needs_no_id.then_some(0)) {
        None => by_certificate()?,
        given => given,
    };
    let node_id = node_id.ok_or_else(|| {
        UserError::usage("this node has no ID")
            .why("each node in a cluster needs a unique, permanent ID")
            .remedy(
                "specify --node-id 1 (AERODB_NODE_ID, or node_id in the file), or --join with \
                 the address of a member; for a single node, use `aerodb dev`",
            )
    })?;
    let peer_addr = bind("peer_addr", layer.peer_addr.as_deref().unwrap_or("127.0.0.1:7500"))?;
    let node_key = layer.cert_dir.as_ref().map(|folder| folder.join(KEY_FILE));
    let named = [
        &node_key,
        &layer.https_key,
        &layer.service_key_file,
        &layer.join_token_file,
        &layer.vault_key_file,
    ];
    let secret_files = named.into_iter().flatten().cloned().collect();
    let service_key = match (layer.service_key, layer.service_key_file) {
        (Some(key), _) => Some(key),
        (None, Some(path)) => Some(Secret::from_file(&path)?),
        (None, None) => None,
    };
    let join_token = layer.join_token_file.map(|path| Secret::from_file(&path)).transpose()?;
    // With TLS nodes usually know each other by name, and listen on all addresses.
    let listed = peers.get(&node_id).filter(|_| layer.cert_dir.is_some());
    // One that joins is listed nowhere yet: its certificate says how others reach it.
    let certified = || {
        let folder = layer.cert_dir.as_deref().filter(|_| peer_addr.ip().is_unspecified())?;
        Some(format!("{}:{}", PeerTls::name_in(folder)?, peer_addr.port()))
    };
    let advertise_peer = layer.advertise_peer.or_else(|| listed.cloned()).or_else(certified);
    let advertise_peer = advertise_peer.unwrap_or_else(|| peer_addr.to_string());
    let host = advertise_peer.rsplit_once(':').map(|(host, _)| host);
    let named = host.filter(|_| layer.cert_dir.is_some() && http_addr.ip().is_unspecified());
    let advertise_http =
        layer.advertise_http.or_else(|| named.map(|host| format!("{host}:{}", http_addr.port())));
    let advertise_http = advertise_http.unwrap_or_else(|| http_addr.to_string());
    // Members that reach each other over loopback run on one machine. A joining node has no peers.
    let shares_machine = peers.len() != 1 && address::is_loopback(&advertise_peer);
    let mut limits =
        if shares_machine { add_shared_cache_limit(layer.limits) } else { layer.limits };
    let removed_limit_warnings = take_removed_limits(&mut limits);
    Ok(ServerConfig {
        mode: NodeMode::Server,
        local_mode: None,
        migrations_dir: None,
        node_id,
        data_dir,
        http_addr,
        postgres_addr,
        peer_addr,
        join,
        learner: layer.learner.unwrap_or(false),
        replace: layer.replace,
        advertise_http,
        advertise_peer,
        cert_dir: layer.cert_dir,
        https_cert: layer.https_cert,
        https_key: layer.https_key,
        acme,
        peer_names: layer
            .peer_names
            .unwrap_or_default()
            .into_iter()
            .filter(|name| !name.is_empty())
            .collect(),
        join_token,
        vault_key_file: layer.vault_key_file,
        insecure: layer.insecure.unwrap_or(false),
        zone: layer.zone.filter(|zone| !zone.is_empty()),
        leader_zone: layer.leader_zone.filter(|zone| !zone.is_empty()),
        leader_leases: layer.leader_leases.unwrap_or(false),
        cors_origins: layer
            .cors_origins
            .unwrap_or_default()
            .into_iter()
            .filter(|origin| !origin.is_empty())
            .collect(),
        trusted_proxies: layer
            .trusted_proxies
            .unwrap_or_default()
            .into_iter()
            .filter(|one| !one.is_empty())
            .collect(),
        path_prefix: layer.path_prefix.unwrap_or_default().trim_end_matches('/').to_owned(),
        private_networks: layer
            .private_networks
            .unwrap_or_default()
            .into_iter()
            .filter(|range| !range.is_empty())
            .collect(),
        service_key,
        secret_files,
        log: layer.log.unwrap_or_else(|| "info,openraft=warn,s3s=off".into()),
        log_format: layer.log_format.unwrap_or_default(),
        heartbeat_ms: layer.heartbeat_ms.unwrap_or(200),
        election_min_ms: layer.election_min_ms.unwrap_or(250),
        election_max_ms: layer.election_max_ms.unwrap_or(400),
        drain_wait_ms: layer.drain_wait_ms.unwrap_or(0),
        peers,
        limits: Limits::with(&limits)?,
        removed_limit_warnings,
    })
}

fn bind(key: &str, addr: &str) -> Result<SocketAddr, UserError> {
    address::to_bind(addr).map_err(|why| {
        UserError::usage(format!("{key} is not a valid address"))
            .why(why)
            .remedy("use an address such as 127.0.0.1:7400")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(list: &[&str]) -> ConfigLayer {
        use clap::{Args, FromArgMatches};
        let command = ConfigLayer::augment_args(
            clap::Command::new("server").no_binary_name(true).args_override_self(true),
        );
        ConfigLayer::from_arg_matches(&command.get_matches_from(list)).unwrap()
    }

    const ONE: [&str; 2] = ["--node-id=1", "--peers=1=127.0.0.1:7500"];

    fn check(flag_list: &[&str], toml: &str, key: Option<&str>) -> Result<ServerConfig, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("aerodb.toml");
        std::fs::write(&path, toml).unwrap();
        resolve(flags(flag_list), Some(&path), &|name| {
            (name == "AERODB_SERVICE_KEY").then(|| key.map(str::to_owned))?
        })
        .map_err(|advice| advice.to_string())
    }

    fn refused(flag_list: &[&str], toml: &str, says: &[&str]) {
        let error = check(&[&ONE[..], flag_list].concat(), toml, None).unwrap_err();
        for word in says {
            assert!(error.contains(word), "'{word}' is missing in: {error}");
        }
    }

    #[test]
    fn configuration_has_defaults() {
        let config = check(&ONE, "", None).unwrap();
        assert_eq!(config.http_addr.to_string(), "127.0.0.1:7400");
        assert_eq!(config.advertise_peer, "127.0.0.1:7500");
        assert_eq!(
            (config.heartbeat_ms, config.election_min_ms, config.election_max_ms),
            (200, 250, 400)
        );
        assert_eq!(config.limits.body_bytes_max, 8 << 20);
    }

    #[test]
    fn configuration_prefers_flags_then_file_then_defaults() {
        let toml = "http_addr = '127.0.0.1:9001'\nzone = 'a'\nlog = 'debug'\n[limits]\nbody_bytes_max = 1\ndrain_ms_max = 2";
        let config =
            check(&[&ONE[..], &["--zone=b", "--limit=drain_ms_max=3"]].concat(), toml, None)
                .unwrap();
        assert_eq!(config.http_addr.port(), 9001);
        assert_eq!(
            config.advertise_http, "127.0.0.1:9001",
            "what is advertised follows what is bound"
        );
        assert_eq!(config.zone.as_deref(), Some("b"));
        assert_eq!(config.log, "debug");
        assert_eq!((config.limits.body_bytes_max, config.limits.drain_ms_max), (1, 3));
    }

    #[test]
    fn origins_are_a_list_and_the_higher_layer_has_the_word() {
        let toml = "cors_origins = ['https://a.example']";
        assert_eq!(check(&ONE, "", None).unwrap().cors_origins, Vec::<String>::new());
        assert_eq!(check(&ONE, toml, None).unwrap().cors_origins, ["https://a.example"]);
        let flags = [&ONE[..], &["--cors-origins=http://localhost:3000,*"]].concat();
        assert_eq!(check(&flags, toml, None).unwrap().cors_origins, ["http://localhost:3000", "*"]);
        let none = [&ONE[..], &["--cors-origins="]].concat();
        assert!(check(&none, toml, None).unwrap().cors_origins.is_empty());
    }

    #[test]
    fn peers_in_the_file_are_a_table_or_a_text() {
        for toml in [
            "peers = '1=127.0.0.1:7501,2=127.0.0.1:7502'",
            "[peers]\n1 = '127.0.0.1:7501'\n2 = '127.0.0.1:7502'",
        ] {
            let config = check(&["--node-id=2", "--peer-addr=127.0.0.1:7502"], toml, None).unwrap();
            assert_eq!(config.peers[&1], "127.0.0.1:7501");
            assert_eq!(config.peers.len(), 2);
        }
    }

    #[test]
    fn certificates_allow_addresses_beyond_loopback() {
        let toml = "cert_dir = '/etc/aerodb/certs'\nhttp_addr = '0.0.0.0:7400'\npeer_addr = '0.0.0.0:7500'\n\
                    peers = '1=db1:7500,2=db2:7500'";
        let config = check(&["--node-id=2"], toml, None).unwrap();
        assert_eq!(
            (config.advertise_peer.as_str(), config.advertise_http.as_str()),
            ("db2:7500", "db2:7400")
        );
        let both = format!("{toml}\ninsecure = true");
        refused(&["--node-id=2"], &both, &["insecure", "certificates"]);
        refused(&["--https-cert=a.crt"], "", &["https_key"]);
        refused(&["--https-email=a@example.com"], toml, &["https_domain is missing"]);
        let domain = "https_domain = 'db.example.com'\nhttps_cert = 'a.crt'\nhttps_key = 'a.key'";
        refused(&[], domain, &["https_domain", "https_cert", "remove either"]);
        refused(&["--https-domain=db.example.com", "--insecure"], "", &["insecure"]);
    }

    #[test]
    fn the_service_key_comes_from_environment_or_file() {
        let toml = "service_key = 'from-the-config-file-0123'";
        assert_eq!(
            check(&ONE, toml, None).unwrap().service_key.unwrap().expose(),
            "from-the-config-file-0123"
        );
        let config = check(&ONE, toml, Some("from-the-environment-0123")).unwrap();
        assert_eq!(config.service_key.unwrap().expose(), "from-the-environment-0123");
        assert!(check(&ONE, "", Some(" ")).unwrap().service_key.is_none(), "an empty one is none");
        refused(&[], "service_key = 'with space'", &["service key", "no spaces"]);
        refused(&[], &format!("service_key = '{}'", "x".repeat(1_025)), &["1024"]);
        let unquoted = "node_id = 1\nservice_key = my-secret";
        refused(&[], unquoted, &["line 2", "`service_key`"]);
        assert!(
            !check(&ONE, unquoted, None).unwrap_err().contains("my-secret"),
            "keys are not for logs"
        );
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("key");
        std::fs::write(&file, "from-a-file-0123456789\n").unwrap();
        let flag = format!("--service-key-file={}", file.display());
        let config = check(&[&ONE[..], &[&flag]].concat(), toml, None).unwrap();
        assert_eq!(
            config.service_key.unwrap().expose(),
            "from-a-file-0123456789",
            "a flag hides the file's key"
        );
    }

    #[test]
    fn unknown_configuration_keys_are_named() {
        refused(&[], "htp_addr = 'x'", &["`htp_addr`, did you mean `http_addr`?"]);
        refused(&[], "[limits]\nbody = 1", &["'body'", "did you mean 'body_bytes_max'?"]);
        refused(&[], "heartbeat_ms = 'soon'", &["heartbeat_ms", "string"]);
    }

    #[test]
    fn a_wrong_configuration_says_why_and_what_to_do() {
        refused(&["--peer-addr=0.0.0.0:7500"], "", &["peer_addr", "TLS", "do:"]);
        refused(&["--peers=1=127.0.0.1:7500,2=10.0.0.2:7500"], "", &["node 2", "TLS"]);
        refused(&["--peers=2=127.0.0.1:7502"], "", &["node 1", "peers"]);
        refused(&["--peers=1=127.0.0.1:7501"], "", &["127.0.0.1:7501", "127.0.0.1:7500"]);
        refused(&["--peers=1=127.0.0.1:7500,2=127.0.0.1:7500"], "", &["same address"]);
        refused(&["--http-addr=127.0.0.1:7500"], "", &["http_addr", "peer_addr"]);
        refused(&["--http-addr=0.0.0.0:7400"], "", &["advertise_http"]);
        refused(&["--limit=command_bytes_max=67108864"], "", &["command_bytes_max", "33554432"]);
        refused(
            &["--limit=document_bytes_max=16777216"],
            "",
            &["document_bytes_max", "raise command_bytes_max"],
        );
        refused(&["--limit=body_bytes_max=1073741824"], "", &["body_bytes_max"]);
        refused(&["--limit=query_ms_max=86400001"], "", &["query_ms_max", "86400000"]);
        refused(&["--private-networks=10.0.0.0/40"], "", &["private_networks", "10.0.0.0/8"]);
        refused(&["--path-prefix=db"], "", &["path_prefix", "/db"]);
        refused(&["--path-prefix=/api/db"], "", &["path_prefix", "/api"]);
        refused(&["--cors-origins=app.example"], "", &["cors_origins", "https://"]);
        refused(
            &["--cors-origins=https://app.example/"],
            "",
            &["cors_origins", "https://app.example/"],
        );
        refused(&["--postgres-addr=0.0.0.0:5432"], "", &["postgres_addr", "https_cert"]);
        refused(&["--http-addr=nowhere"], "", &["http_addr", "host:port"]);
        refused(
            &["--trusted-proxies=10.0.0.7,proxy.example"],
            "",
            &["trusted_proxies", "proxy.example"],
        );
        refused(&["--election-min-ms=60"], "", &["election_min_ms", "heartbeat_ms"]);
        refused(&["--leader-zone=a"], "", &["--zone"]);
        refused(&["--election-max-ms=200"], "", &["election_max_ms"]);
        refused(
            &["--insecure", "--http-addr=0.0.0.0:7400", "--advertise-http=db:7400"],
            "",
            &["insecure", "http_addr"],
        );
        let none = check(&["--node-id=1"], "", None).unwrap_err();
        assert!(none.contains("--peers"), "{none}");
        let no_id = check(&[], "", None).unwrap_err();
        assert!(no_id.contains("--node-id"), "{no_id}");
    }

    #[test]
    fn a_used_folder_needs_no_number_and_one_join_list_fits_all_nodes() {
        let folder = tempfile::tempdir().unwrap();
        let dir = format!("--data-dir={}", folder.path().display());
        let (list, itself) = ("--join=127.0.0.1:7500,127.0.0.1:7501", "--join=127.0.0.1:7500");
        let others =
            |config: ServerConfig| config.others_to_join().cloned().collect::<Vec<_>>().join(",");
        assert_eq!(others(check(&[&dir, list], "", None).unwrap()), "127.0.0.1:7501");
        assert!(check(&[&dir, itself], "", None).unwrap_err().contains("itself"));
        assert!(check(&[&dir], "", None).unwrap_err().contains("--node-id"));

        std::fs::create_dir(folder.path().join("state")).unwrap();
        for flags in [&[&*dir][..], &[&dir, itself], &[&dir, "--learner"]] {
            let config = check(flags, "", None).unwrap();
            assert_eq!((config.node_id, others(config)), (0, String::new()), "{flags:?}");
        }
        let zero = check(&[&dir, "--node-id=0", "--peers=1=127.0.0.1:7500"], "", None);
        assert!(zero.unwrap_err().contains("invalid node_id 0"));
    }

    #[test]
    fn manual_starts_the_nodes_of_a_restored_quickstart() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("1/state")).unwrap();
        let restored = format!("{}/", folder.path().display());
        let page = include_str!("../../../docs/operations/disaster-recovery.md")
            .replace("restored/", &restored);
        let commands = page.lines().filter_map(|line| line.strip_prefix("aerodb server "));
        let nodes = commands.map(|flags| {
            let flags: Vec<_> = flags.split(' ').collect();
            let config = check(&flags, "", None).unwrap();
            (config.http_addr.port(), config.peer_addr.port(), config.join.join(","))
        });
        let first = "127.0.0.1:7501".to_owned();
        let expected =
            [(7401, 7501, String::new()), (7402, 7502, first.clone()), (7403, 7503, first)];
        assert_eq!(nodes.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_node_that_joins_has_no_number_and_no_peers() {
        let config =
            check(&["--join=127.0.0.1:7501,127.0.0.1:7502", "--replace=3"], "", None).unwrap();
        assert_eq!((config.node_id, config.join.len(), config.replace), (0, 2, Some(3)));
        let refusals: [(&[&str], &str); 7] = [
            (&["--join=127.0.0.1:7500"], "itself"),
            (&["--join=127.0.0.1:7501", "--node-id=4"], "remove --node-id"),
            (&["--join=127.0.0.1:7501", "--peers=1=127.0.0.1:7501"], "remove --peers"),
            (&["--join=10.0.0.1:7501"], "TLS"),
            (&["--join=nowhere"], "host:port"),
            (&["--node-id=1", "--peers=1=127.0.0.1:7500", "--replace=3"], "--join"),
            (&["--node-id=1", "--peers=1=127.0.0.1:7500", "--learner"], "--join"),
        ];
        for (flags, says) in refusals {
            let error = check(flags, "", None).unwrap_err();
            assert!(error.contains(says), "{flags:?}: {error}");
        }
    }

    #[test]
    fn a_removed_limit_is_ignored_with_a_warning() {
        let config = check(
            &["--node-id=1", "--peers=1=127.0.0.1:7500"],
            "[limits]\nlog_keep_entries = 50",
            None,
        )
        .unwrap();
        let warnings = validate::warnings(&config);
        assert!(warnings.iter().any(|it| it.contains("'log_keep_entries'")), "{warnings:?}");
    }

    #[test]
    fn files_with_secrets_that_others_may_read_are_warned_of() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("service.key");
        std::fs::write(&path, "0123456789abcdef0123").unwrap();
        let flag = format!("--service-key-file={}", path.display());
        let flags = [&ONE[..], &[&flag]].concat();
        let set = |path: &Path, mode: u32| {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
        };
        for (folder_mode, mode, is_warned) in [
            (0o755, 0o666, true),
            (0o755, 0o644, true),
            (0o755, 0o660, false),
            (0o755, 0o640, false),
            (0o750, 0o644, false),
        ] {
            set(folder.path(), folder_mode);
            set(&path, mode);
            let warnings = validate::warnings(&check(&flags, "", None).unwrap());
            let found = warnings.iter().any(|warning| warning.contains("chmod"));
            assert_eq!(found, is_warned, "{folder_mode:o} {mode:o}: {warnings:?}");
        }
    }
}
