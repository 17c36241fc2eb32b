//! Options of `aerodb bench`.

use std::net::SocketAddr;
use std::time::Duration;

use aerodb_load::{KeyDistribution, LoadOptions};
use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::shared::client::{ConnectArgs, TrustedCas};
use crate::shared::exit::UserError;
use crate::shared::secret::Secret;
use crate::shared::units;

/// Kind of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum BenchMode {
    /// Replace documents; each write is acknowledged by a quorum
    Write,
    /// Insert new documents
    Insert,
    /// Read documents with linearizable consistency
    Read,
    /// Read documents from any node's local state, which may be stale
    StaleRead,
    /// Mix linearizable reads with writes that replace documents
    Mixed,
}

/// How documents are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum KeysArg {
    /// Skewed distribution: a few documents receive most requests
    Zipfian,
    /// All documents are equally likely
    Uniform,
}

/// Arguments of `aerodb bench`.
#[derive(Debug, Args)]
pub(crate) struct BenchCommand {
    /// Workload type
    #[arg(long, short, value_enum, default_value = "mixed")]
    mode: BenchMode,
    /// Number of connections, distributed across the nodes in --url
    #[arg(long, short, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=20_000))]
    connections: u32,
    /// Target requests per second (open-loop load) [default: as fast as the cluster responds]
    #[arg(long, value_name = "N")]
    rate: Option<f64>,
    /// Duration of the measurement
    #[arg(long, short, value_name = "TIME", default_value = "30s", value_parser = units::parse_duration)]
    duration: Duration,
    /// Warm-up time before the measurement
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = units::parse_duration)]
    warmup: Duration,
    /// Timeout for each request
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = units::parse_duration)]
    timeout: Duration,
    /// Number of documents
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    documents: u64,
    /// Size of each document as JSON, in bytes
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = clap::value_parser!(u32).range(64..=1_000_000))]
    value_bytes: u32,
    /// Key distribution
    #[arg(long, value_enum, default_value = "zipfian")]
    keys: KeysArg,
    /// Percentage of requests that are reads, with --mode mixed
    #[arg(long, value_name = "PERCENT", default_value_t = 50, value_parser = clap::value_parser!(u8).range(0..=100))]
    reads: u8,
    /// Collection to use; created if it does not exist
    #[arg(long, value_name = "NAME", default_value = "bench")]
    collection: String,
    /// Number of load generator threads
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=256))]
    threads: u32,
    #[command(flatten)]
    pub(super) connect: ConnectArgs,
}

/// Validated options.
#[derive(Debug, Serialize)]
pub(super) struct BenchSettings {
    pub(super) mode: BenchMode,
    pub(super) connections: u32,
    pub(super) rate: Option<f64>,
    #[serde(rename = "duration_seconds", serialize_with = "seconds")]
    pub(super) duration: Duration,
    #[serde(rename = "warmup_seconds", serialize_with = "seconds")]
    pub(super) warmup: Duration,
    #[serde(rename = "timeout_seconds", serialize_with = "seconds")]
    pub(super) timeout: Duration,
    pub(super) documents: u64,
    pub(super) value_bytes: u32,
    pub(super) keys: KeyDistribution,
    pub(super) reads_percent: u8,
    pub(super) collection: String,
    pub(super) threads: u32,
    /// Base URLs of the nodes that connections are spread over.
    pub(super) urls: Vec<String>,
    #[serde(skip)]
    pub(super) token: Option<Secret>,
    /// The CAs behind the certificates of nodes.
    #[serde(skip)]
    pub(super) cas: TrustedCas,
    /// Where hosts in the URLs are that DNS need not know.
    #[serde(skip)]
    addresses: Vec<(String, SocketAddr)>,
}

impl BenchSettings {
    /// The load that a command asks for.
    pub(super) fn from_command(command: &BenchCommand) -> Result<Self, UserError> {
        if command.rate.is_some_and(|rate| !rate.is_finite() || rate <= 0.0 || rate > 10_000_000.0)
        {
            return Err(UserError::usage(
                "invalid --rate: expected a positive number of requests per second",
            )
            .remedy("omit --rate to send requests as fast as possible"));
        }
        if command.duration.is_zero() {
            return Err(UserError::usage("--duration must be greater than zero"));
        }
        let options = command.connect.options(&|name| std::env::var(name).ok())?;
        Ok(Self {
            mode: command.mode,
            connections: command.connections,
            rate: command.rate,
            duration: command.duration,
            warmup: command.warmup,
            timeout: command.timeout,
            documents: command.documents,
            value_bytes: command.value_bytes,
            keys: match command.keys {
                KeysArg::Zipfian => KeyDistribution::Zipfian,
                KeysArg::Uniform => KeyDistribution::Uniform,
            },
            reads_percent: match command.mode {
                BenchMode::Read | BenchMode::StaleRead => 100,
                BenchMode::Write | BenchMode::Insert => 0,
                BenchMode::Mixed => command.reads,
            },
            collection: command.collection.clone(),
            threads: command.threads.min(command.connections),
            urls: if command.connect.has_urls() { options.urls } else { reachable(options.urls) },
            token: options.token,
            cas: options.cas,
            addresses: options.addresses,
        })
    }

    /// Where the node at `url` is, if DNS is not to be asked.
    pub(super) fn address_of(&self, url: &str) -> Option<SocketAddr> {
        let url = reqwest::Url::parse(url).ok()?;
        let found =
            self.addresses.iter().find(|(host, _)| url.host_str() == Some(host.as_str()))?;
        Some(found.1)
    }

    /// Load for the generator.
    pub(super) fn load(&self) -> LoadOptions {
        LoadOptions {
            connections: self.connections,
            threads: self.threads,
            rate: self.rate,
            warmup: self.warmup,
            duration: self.duration,
            timeout: self.timeout,
            reads_percent: self.reads_percent,
            inserts: self.mode == BenchMode::Insert,
            documents: self.documents,
            value_bytes: self.value_bytes,
            keys: self.keys,
        }
    }

    /// Whether reads may be as old as the node has them.
    pub(super) fn is_stale(&self) -> bool {
        self.mode == BenchMode::StaleRead
    }

    /// Consistency of reads, for the report.
    pub(super) fn read_consistency(&self) -> &'static str {
        if self.is_stale() { "stale" } else { "linearizable" }
    }
}

/// Of the URLs that are only a guess, those at which something listens; all of them if nothing
/// does.
fn reachable(urls: Vec<String>) -> Vec<String> {
    let answers = |url: &&String| {
        let addr = url.trim_start_matches("http://").parse();
        addr.is_ok_and(|addr| {
            std::net::TcpStream::connect_timeout(&addr, Duration::from_millis(200)).is_ok()
        })
    };
    let found: Vec<String> = urls.iter().filter(answers).cloned().collect();
    if found.is_empty() { urls } else { found }
}

fn seconds<S: serde::Serializer>(time: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(time.as_secs_f64())
}
