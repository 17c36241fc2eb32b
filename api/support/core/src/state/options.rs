//! The options and limits of the API, with their defaults.

use std::path::PathBuf;
use std::time::Duration;

use aerodb_telemetry::Telemetry;
use aerodb_wasm::Options as FunctionOptions;

use super::{LOCAL_VERSION_SUFFIX, LocalMode, NodeSettings};
use aerodb_api_http::address::IpNetwork;

/// API settings and limits. The defaults suit a node with a few gigabytes of memory.
#[derive(Clone, Debug)]
pub struct ApiOptions {
    /// The version reported in `/openapi.json`.
    pub version: String,
    /// The pages of the manual: their paths below `/docs`, and their content.
    pub manual: &'static [(&'static str, &'static str)],
    /// The allowed CORS origins, or `*` for all.
    pub cors_origins: Vec<String>,
    /// Whether clients connect over HTTPS.
    pub https: bool,
    /// The domains of the certificate that the cluster orders through ACME.
    pub https_domains: Option<Vec<String>>,
    /// The cluster's CA, if clients need it to verify this node under its own name.
    pub client_ca_file: Option<PathBuf>,
    /// Proxies whose `X-Forwarded-For` header is trusted.
    pub trusted_proxies: Vec<IpNetwork>,
    /// The URL path prefix under which clients reach the node, such as `/db`. Usually empty.
    pub path_prefix: String,
    /// How long a request waits for the cluster (a commit, a read index or a revision) before it
    /// fails with 503 or 504.
    pub request_timeout: Duration,
    /// How long a read waits for a leader or for this node to catch up. It is longer than an
    /// election, but shorter than the write timeout, because a failed read can be retried on any
    /// node.
    pub read_timeout: Duration,
    /// The timeout for a promotion, including catch-up.
    pub promote_timeout: Duration,
    /// The timeout for receiving a request body. For streamed bodies, it applies between chunks.
    pub body_timeout: Duration,
    /// Maximum concurrent requests. Further requests fail with 503 `overloaded`.
    pub requests_in_flight_max: usize,
    /// Maximum size of a buffered request body on any route. Larger bodies fail with 413. NDJSON
    /// streams are limited per line instead.
    pub body_bytes_max: usize,
    /// The memory budget for request bodies and their parsed forms. Each caller gets a share.
    pub body_bytes_in_flight_max: usize,
    /// Bytes of responses over 64 KiB that their clients have not read yet. Each caller gets a
    /// share.
    pub answer_bytes_unread_max: usize,
    /// Bytes of file content that downloads hold in memory. Each caller gets a share.
    pub download_bytes_max: usize,
    /// Maximum concurrent queries, exports and digests. Further ones are queued.
    pub queries_running_max: usize,
    /// Maximum open change feeds, event streams, exports and NDJSON inserts on this node.
    pub streams_open_max: usize,
    /// Maximum size of a request body that describes a query or a collection.
    pub request_body_bytes_max: usize,
    /// Maximum size of an imported CSV file, and of any file in an import dry run.
    pub import_bytes_max: u64,
    /// Maximum lines of an NDJSON insert that are in flight at once.
    pub ndjson_lines_in_flight_max: usize,
    /// Maximum result lines of an NDJSON insert that are buffered until the client reads them.
    pub ndjson_reports_buffered_max: usize,
    /// Bytes of documents that a change feed reads at a time. It also holds a serialized copy, and
    /// may read up to twice as much to finish a revision.
    pub feed_page_bytes_max: usize,
    /// Maximum concurrent disk reads by change feeds. Further ones are queued without a timeout.
    pub feed_reads_running_max: usize,
    /// Bytes of new changes read in one batch for all subscribers of a collection. It is small
    /// because each subscriber filters the batch on its own task.
    pub feed_batch_bytes_max: usize,
    /// Bytes of recent changes cached for all subscribers. Subscribers that are further behind read
    /// from disk.
    pub feed_recent_bytes_max: usize,
    /// Bytes of recent events cached for realtime channels with identical filters.
    pub feed_events_bytes_max: usize,
    /// Documents that an export reads at a time.
    pub export_page_items: usize,
    /// The approximate page size of an export that sorts or groups, and so repeats the whole query
    /// for each page. A query can hold eight times as much.
    pub export_sorted_page_bytes: usize,
    /// Maximum columns that a CSV export detects automatically. Beyond that, `select` must list
    /// them.
    pub csv_columns_max: usize,
    /// The idle time after which a stream sends a keep-alive.
    pub keep_alive: Duration,
    /// The function runtime options. `None` disables functions.
    pub functions: Option<FunctionOptions>,
    /// The executable and arguments that verify backups in a separate process. `None` disables
    /// verification.
    pub backup_prover: Option<(PathBuf, Vec<String>)>,
    /// Private IP ranges that functions can connect to.
    pub private_networks: Vec<IpNetwork>,
    /// Whether `aerodb dev` or a local project started the node.
    pub is_dev_node: bool,
    /// Set for a local development node.
    pub local_mode: Option<LocalMode>,
    /// Where a development node saves the migrations that the dashboard creates.
    pub migrations_dir: Option<PathBuf>,
    /// Where large results of PostgreSQL connections wait in temporary files.
    pub spool_dir: PathBuf,
    /// The maximum history retention of a collection, in seconds.
    pub history_seconds_max: u64,
    /// How long unreferenced file content is kept.
    pub unused_content: Duration,
    /// Whether the node is a fork: a temporary copy of a cluster that cannot open connections.
    pub is_fork: bool,
    /// Requests that take longer than this are logged as slow.
    pub slow_request: Duration,
    /// The node's logs, metric history and traces.
    pub telemetry: Telemetry,
    /// The node's startup settings, for display.
    pub node_settings: NodeSettings,
}

impl ApiOptions {
    /// The version in the header of this node's backups.
    pub fn backup_version(&self) -> String {
        let suffix = if self.local_mode.is_some() { LOCAL_VERSION_SUFFIX } else { "" };
        format!("{}{suffix}", self.version)
    }
}

impl Default for ApiOptions {
    fn default() -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            manual: &[],
            cors_origins: Vec::new(),
            https: false,
            https_domains: None,
            client_ca_file: None,
            trusted_proxies: Vec::new(),
            path_prefix: String::new(),
            request_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(3),
            promote_timeout: Duration::from_secs(15),
            body_timeout: Duration::from_secs(30),
            requests_in_flight_max: 4_096,
            body_bytes_max: 8 << 20,
            body_bytes_in_flight_max: 256 << 20,
            answer_bytes_unread_max: 256 << 20,
            download_bytes_max: 256 << 20,
            queries_running_max: 32,
            streams_open_max: 1_024,
            request_body_bytes_max: 1 << 20,
            import_bytes_max: 1 << 30,
            ndjson_lines_in_flight_max: 128,
            ndjson_reports_buffered_max: 65_536,
            feed_page_bytes_max: 4 << 20,
            feed_reads_running_max: 8,
            feed_batch_bytes_max: 256 << 10,
            feed_recent_bytes_max: 32 << 20,
            feed_events_bytes_max: 32 << 20,
            export_page_items: 500,
            export_sorted_page_bytes: 8 << 20,
            csv_columns_max: 1_000,
            keep_alive: Duration::from_secs(15),
            functions: None,
            backup_prover: None,
            private_networks: Vec::new(),
            local_mode: None,
            migrations_dir: None,
            spool_dir: std::env::temp_dir(),
            history_seconds_max: 366 * 86_400,
            unused_content: Duration::from_secs(60),
            is_fork: false,
            is_dev_node: false,
            slow_request: Duration::from_secs(1),
            telemetry: Telemetry::default(),
            node_settings: NodeSettings::default(),
        }
    }
}
