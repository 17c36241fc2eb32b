//! One layer of a node's configuration: flags and environment, or the TOML file. Both have the same
//! keys.

mod file;
mod log_format;
mod peers;

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use serde::Deserialize;

pub(crate) use file::read_file;
pub(crate) use log_format::LogFormat;
pub(crate) use peers::{InitialPeers, own_number};

use crate::shared::secret::Secret;

/// Settings of a node from one source. Absent settings come from the next source.
#[derive(Debug, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct ConfigLayer {
    /// ID of this node in the cluster, starting at 1 [default: the position of the --peers entry
    /// that matches the node's certificate]
    #[arg(long, env = "AERODB_NODE_ID", value_name = "N")]
    pub(crate) node_id: Option<u64>,
    /// Data directory [default: ./aerodb-data]
    #[arg(long, env = "AERODB_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Address to listen on for client traffic [default: 127.0.0.1:7400]
    #[arg(long, env = "AERODB_HTTP_ADDR", value_name = "HOST:PORT")]
    pub(crate) http_addr: Option<String>,
    /// Address to listen on for PostgreSQL connections. Beyond loopback, it requires the HTTPS
    /// certificate [default: none]
    #[arg(long, env = "AERODB_POSTGRES_ADDR", value_name = "HOST:PORT")]
    pub(crate) postgres_addr: Option<String>,
    /// Address to listen on for peer traffic [default: 127.0.0.1:7500]
    #[arg(long, env = "AERODB_PEER_ADDR", value_name = "HOST:PORT")]
    pub(crate) peer_addr: Option<String>,
    /// Address to advertise to clients, if different from --http-addr
    #[arg(long, env = "AERODB_ADVERTISE_HTTP", value_name = "HOST:PORT")]
    pub(crate) advertise_http: Option<String>,
    /// Address to advertise to other nodes, if different from --peer-addr
    #[arg(long, env = "AERODB_ADVERTISE_PEER", value_name = "HOST:PORT")]
    pub(crate) advertise_peer: Option<String>,
    /// Initial cluster members, including this node, as host names (db1,db2,db3) or by node ID
    /// (1=host:port,2=host:port,3=host:port)
    #[arg(long, env = "AERODB_PEERS", value_name = "LIST")]
    pub(crate) peers: Option<InitialPeers>,
    /// Peer addresses of an existing cluster to join if this node has no data yet. The cluster
    /// assigns the node ID
    #[arg(long, env = "AERODB_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    pub(crate) join: Option<Vec<String>>,
    /// Join as a non-voting read replica; requires --join
    #[arg(long, env = "AERODB_LEARNER", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub(crate) learner: Option<bool>,
    /// ID of the node to replace. That node is removed once this node has caught up; requires
    /// --join
    #[arg(long, env = "AERODB_REPLACE", value_name = "NODE")]
    pub(crate) replace: Option<u64>,
    /// Directory that contains ca.crt, node.crt and node.key for mutual TLS between nodes. Create
    /// it with `aerodb cert node`
    #[arg(long, env = "AERODB_CERT_DIR", value_name = "DIR")]
    pub(crate) cert_dir: Option<PathBuf>,
    /// Certificate names that are allowed to join, if the CA also signs certificates for other
    /// purposes [default: none]
    #[arg(long, env = "AERODB_PEER_NAMES", value_name = "NAME", value_delimiter = ',')]
    pub(crate) peer_names: Option<Vec<String>>,
    /// File that contains the secret required to join a cluster whose CA also signs certificates
    /// for other purposes. Must be the same on all nodes
    #[arg(long, env = "AERODB_JOIN_TOKEN_FILE", value_name = "FILE")]
    pub(crate) join_token_file: Option<PathBuf>,
    /// File with the key that encrypts the secrets of Vault. Must be the same on all nodes, and is
    /// not part of backups. Defaults to $AERODB_VAULT_KEY, or vault-key in the data directory
    #[arg(long, env = "AERODB_VAULT_KEY_FILE", value_name = "FILE")]
    pub(crate) vault_key_file: Option<PathBuf>,
    /// PEM file with the server certificate followed by its CA chain. Enables HTTPS on --http-addr
    #[arg(long, env = "AERODB_HTTPS_CERT", value_name = "FILE")]
    pub(crate) https_cert: Option<PathBuf>,
    /// Private key for --https-cert
    #[arg(long, env = "AERODB_HTTPS_KEY", value_name = "FILE")]
    pub(crate) https_key: Option<PathBuf>,
    /// Comma-separated domains that resolve to the nodes, such as db.example.com. The cluster
    /// obtains and renews a certificate through ACME and serves HTTPS on --http-addr
    #[arg(long, env = "AERODB_HTTPS_DOMAIN", value_name = "NAME")]
    pub(crate) https_domain: Option<String>,
    /// Contact email address for the ACME account (optional). Let's Encrypt sends no expiry
    /// warnings
    #[arg(long, env = "AERODB_HTTPS_EMAIL", value_name = "ADDRESS")]
    pub(crate) https_email: Option<String>,
    /// Directory URL of the ACME server [default: Let's Encrypt]
    #[arg(long, env = "AERODB_ACME_DIRECTORY", value_name = "URL")]
    pub(crate) acme_directory: Option<String>,
    /// PEM file with the CA certificate of a private ACME server [default: the system trust store]
    #[arg(long, env = "AERODB_ACME_CA", value_name = "FILE")]
    pub(crate) acme_ca: Option<PathBuf>,
    /// Address to listen on for ACME HTTP-01 challenges, which arrive on port 80 of the domain
    /// [default: 0.0.0.0:80]
    #[arg(long, env = "AERODB_ACME_HTTP_ADDR", value_name = "HOST:PORT")]
    pub(crate) acme_http_addr: Option<String>,
    /// Run without TLS; loopback addresses only
    #[arg(long, env = "AERODB_INSECURE", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub(crate) insecure: Option<bool>,
    /// Failure domain of this node, such as a rack or data center; shown in /cluster
    #[arg(long, env = "AERODB_ZONE", value_name = "NAME")]
    pub(crate) zone: Option<String>,
    /// Zone that leadership returns to once a node there is healthy; requires --zone
    #[arg(long, env = "AERODB_LEADER_ZONE", value_name = "NAME")]
    pub(crate) leader_zone: Option<String>,
    /// Serve linearizable reads on the leader without a round trip. Assumes that the clocks of all
    /// nodes run within 10% of real time
    #[arg(long, env = "AERODB_LEADER_LEASES", num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub(crate) leader_leases: Option<bool>,
    /// Allowed CORS origins, such as https://app.example,https://admin.example, or * for all
    /// [default: any for the Supabase-compatible APIs, and none for the others]
    #[arg(long, env = "AERODB_CORS_ORIGINS", value_name = "ORIGIN", value_delimiter = ',')]
    pub(crate) cors_origins: Option<Vec<String>>,
    /// IP addresses or networks of proxies whose X-Forwarded-For header is trusted, such as
    /// 10.0.0.7,10.1.0.0/16 [default: none]
    #[arg(long, env = "AERODB_TRUSTED_PROXIES", value_name = "ADDRESS", value_delimiter = ',')]
    pub(crate) trusted_proxies: Option<Vec<String>>,
    /// Path prefix under which a reverse proxy serves this node, such as /db for
    /// https://app.example/db/ [default: none]
    #[arg(long, env = "AERODB_PATH_PREFIX", value_name = "PATH")]
    pub(crate) path_prefix: Option<String>,
    /// Private networks that functions may connect to, such as 10.1.0.0/16 [default: none]
    #[arg(long, env = "AERODB_PRIVATE_NETWORKS", value_name = "RANGE", value_delimiter = ',')]
    pub(crate) private_networks: Option<Vec<String>>,
    /// File that contains the initial service key (or set AERODB_SERVICE_KEY)
    #[arg(long, env = "AERODB_SERVICE_KEY_FILE", value_name = "FILE")]
    pub(crate) service_key_file: Option<PathBuf>,
    /// Interval between leader heartbeats, in milliseconds [default: 200]
    #[arg(long, env = "AERODB_HEARTBEAT_MS", value_name = "MS")]
    pub(crate) heartbeat_ms: Option<u64>,
    /// Minimum random delay before a node starts an election, in milliseconds. The delay begins
    /// after --election-max-ms without a heartbeat [default: 250]
    #[arg(long, env = "AERODB_ELECTION_MIN_MS", value_name = "MS")]
    pub(crate) election_min_ms: Option<u64>,
    /// Maximum random delay before a node starts an election, in milliseconds. Also sets how long a
    /// node waits for a heartbeat before the delay begins [default: 400]
    #[arg(long, env = "AERODB_ELECTION_MAX_MS", value_name = "MS")]
    pub(crate) election_max_ms: Option<u64>,
    /// How long a node keeps serving requests after it starts failing readiness checks during a
    /// shutdown or drain, so that load balancers can stop routing to it [default: 0]
    #[arg(long, env = "AERODB_DRAIN_WAIT_MS", value_name = "MS")]
    pub(crate) drain_wait_ms: Option<u64>,
    /// Override a limit, such as query_ms_max=60000 or query_bytes_max=134217728; --print-config
    /// lists all limits (repeatable; [limits] in the configuration file)
    #[arg(long = "limit", env = "AERODB_LIMITS", value_name = "NAME=VALUE", value_delimiter = ',')]
    #[serde(skip)]
    pub(crate) limit: Vec<String>,

    /// Limit overrides from the configuration file, keyed by limit name.
    #[arg(skip)]
    pub(crate) limits: BTreeMap<String, u64>,
    /// The service key, from the configuration file or the environment. It has no flag, because
    /// other users can read a process's arguments.
    #[arg(skip)]
    pub(crate) service_key: Option<Secret>,
    /// Log filter.
    #[arg(skip)]
    pub(crate) log: Option<String>,
    /// Log format.
    #[arg(skip)]
    pub(crate) log_format: Option<LogFormat>,
}

impl ConfigLayer {
    /// This layer, with whatever it leaves open taken from a lower one.
    pub(crate) fn with_fallback(self, lower: Self) -> Self {
        let mut limits = lower.limits;
        limits.extend(self.limits);
        // A key and a file with a key are one setting in two forms: a layer that has either hides
        // both of the lower.
        let has_key = self.service_key.is_some() || self.service_key_file.is_some();
        let (lower_key, lower_key_file) =
            if has_key { (None, None) } else { (lower.service_key, lower.service_key_file) };
        Self {
            node_id: self.node_id.or(lower.node_id),
            data_dir: self.data_dir.or(lower.data_dir),
            http_addr: self.http_addr.or(lower.http_addr),
            postgres_addr: self.postgres_addr.or(lower.postgres_addr),
            peer_addr: self.peer_addr.or(lower.peer_addr),
            advertise_http: self.advertise_http.or(lower.advertise_http),
            advertise_peer: self.advertise_peer.or(lower.advertise_peer),
            peers: self.peers.or(lower.peers),
            join: self.join.or(lower.join),
            learner: self.learner.or(lower.learner),
            replace: self.replace.or(lower.replace),
            cert_dir: self.cert_dir.or(lower.cert_dir),
            peer_names: self.peer_names.or(lower.peer_names),
            join_token_file: self.join_token_file.or(lower.join_token_file),
            vault_key_file: self.vault_key_file.or(lower.vault_key_file),
            https_cert: self.https_cert.or(lower.https_cert),
            https_key: self.https_key.or(lower.https_key),
            https_domain: self.https_domain.or(lower.https_domain),
            https_email: self.https_email.or(lower.https_email),
            acme_directory: self.acme_directory.or(lower.acme_directory),
            acme_ca: self.acme_ca.or(lower.acme_ca),
            acme_http_addr: self.acme_http_addr.or(lower.acme_http_addr),
            insecure: self.insecure.or(lower.insecure),
            zone: self.zone.or(lower.zone),
            leader_zone: self.leader_zone.or(lower.leader_zone),
            leader_leases: self.leader_leases.or(lower.leader_leases),
            cors_origins: self.cors_origins.or(lower.cors_origins),
            trusted_proxies: self.trusted_proxies.or(lower.trusted_proxies),
            path_prefix: self.path_prefix.or(lower.path_prefix),
            private_networks: self.private_networks.or(lower.private_networks),
            service_key_file: self.service_key_file.or(lower_key_file),
            heartbeat_ms: self.heartbeat_ms.or(lower.heartbeat_ms),
            election_min_ms: self.election_min_ms.or(lower.election_min_ms),
            election_max_ms: self.election_max_ms.or(lower.election_max_ms),
            drain_wait_ms: self.drain_wait_ms.or(lower.drain_wait_ms),
            limit: Vec::new(),
            limits,
            service_key: self.service_key.or(lower_key),
            log: self.log.or(lower.log),
            log_format: self.log_format.or(lower.log_format),
        }
    }
}
