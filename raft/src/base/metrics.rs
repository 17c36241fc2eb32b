//! Prometheus metrics of replication.

use prometheus::{
    Gauge, GaugeVec, Histogram, HistogramOpts, IntCounter, IntGauge, IntGaugeVec, Opts, Registry,
};

use crate::base::transaction_metrics::TransactionMetrics;

/// Replication metrics. Created once per process.
pub(crate) struct Metrics {
    pub(crate) term: IntGauge,
    pub(crate) is_leader: IntGauge,
    pub(crate) has_quorum: IntGauge,
    pub(crate) commit_index: IntGauge,
    pub(crate) applied_index: IntGauge,
    pub(crate) durable_index: IntGauge,
    pub(crate) revision: IntGauge,
    pub(crate) lag_entries: IntGaugeVec,
    pub(crate) lag_seconds: GaugeVec,
    pub(crate) peer_silent_seconds: GaugeVec,
    pub(crate) apply_seconds: Histogram,
    pub(crate) apply_entries: Histogram,
    pub(crate) entry_commands: Histogram,
    pub(crate) entry_bytes: Histogram,
    pub(crate) entries_in_flight: IntGauge,
    pub(crate) intake_depth: IntGauge,
    pub(crate) intake_bytes: IntGauge,
    pub(crate) session_open: IntGauge,
    pub(crate) storage: GaugeVec,
    pub(crate) skipped_keys: IntCounter,
    pub(crate) index_build: GaugeVec,
    pub(crate) feature_level: IntGauge,
    pub(crate) program_feature_level: IntGaugeVec,
    pub(crate) mismatched_settings: IntGauge,
    pub(crate) clock_ahead_seconds: Gauge,
    pub(crate) disk_size_bytes: IntGauge,
    pub(crate) disk_free_bytes: IntGauge,
    pub(crate) disk_headroom_bytes: IntGauge,
    pub(crate) backup_time: Gauge,
    pub(crate) messages_dropped: IntCounter,
    pub(crate) lease_reads: IntCounter,
    pub(crate) snapshot_transfers_outrun: IntCounter,
    pub(crate) transactions: TransactionMetrics,
}

/// Histogram buckets from 50 µs to 1 s.
const SECONDS: &[f64] = &[
    0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5,
    1.0,
];
const COUNTS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];
const BYTES: &[f64] =
    &[256.0, 1024.0, 4096.0, 16_384.0, 65_536.0, 262_144.0, 1_048_576.0, 4_194_304.0, 16_777_216.0];

impl Metrics {
    /// Creates and registers the metrics.
    pub(crate) fn new(registry: &Registry) -> prometheus::Result<Self> {
        let gauge = |name: &str, help: &str| register(registry, IntGauge::new(name, help)?);
        let histogram = |name: &str, help: &str, buckets: &[f64]| {
            let options = HistogramOpts::new(name, help).buckets(buckets.to_vec());
            register(registry, Histogram::with_opts(options)?)
        };
        Ok(Self {
            transactions: TransactionMetrics::new(registry)?,
            lease_reads: register(
                registry,
                IntCounter::new(
                    "aerodb_raft_lease_reads_total",
                    "Linearizable reads that the leader served under its lease.",
                )?,
            )?,
            snapshot_transfers_outrun: register(
                registry,
                IntCounter::new(
                    "aerodb_snapshot_transfers_outrun_total",
                    "Snapshots that this node sent in vain, because the writes exceeded the log's \
                     budget before the receiver caught up.",
                )?,
            )?,
            messages_dropped: register(
                registry,
                IntCounter::new(
                    "aerodb_messages_dropped_total",
                    "Messages between nodes that were dropped because a node was unreachable or \
                     a queue was full.",
                )?,
            )?,
            term: gauge("aerodb_raft_term", "Current Raft term of this node.")?,
            is_leader: gauge(
                "aerodb_raft_is_leader",
                "1 if this node is the leader and has a quorum, otherwise 0.",
            )?,
            has_quorum: gauge(
                "aerodb_raft_has_quorum",
                "1 if this node knows of a leader that has a quorum, otherwise 0.",
            )?,
            commit_index: gauge(
                "aerodb_raft_commit_index",
                "Index of the last log entry known to be committed.",
            )?,
            applied_index: gauge(
                "aerodb_raft_applied_index",
                "Index of the last log entry applied on this node.",
            )?,
            durable_index: gauge(
                "aerodb_raft_durable_index",
                "Index of the last log entry whose effects on the state are durable on disk.",
            )?,
            revision: gauge("aerodb_revision", "The revision of the data applied on this node.")?,
            lag_entries: register(
                registry,
                IntGaugeVec::new(
                    Opts::new(
                        "aerodb_replication_lag_entries",
                        "Replication lag in log entries. The leader reports every peer; other \
                         nodes report their own lag.",
                    ),
                    &["peer"],
                )?,
            )?,
            lag_seconds: register(
                registry,
                GaugeVec::new(
                    Opts::new(
                        "aerodb_replication_lag_seconds",
                        "Replication lag in time. The leader reports every peer; other nodes \
                         report their own lag.",
                    ),
                    &["peer"],
                )?,
            )?,
            peer_silent_seconds: register(
                registry,
                GaugeVec::new(
                    Opts::new(
                        "aerodb_peer_silent_seconds",
                        "Time since the last contact with a peer. Reported by the leader.",
                    ),
                    &["peer"],
                )?,
            )?,
            apply_seconds: histogram(
                "aerodb_apply_duration_seconds",
                "Time to apply one batch of entries.",
                SECONDS,
            )?,
            apply_entries: histogram(
                "aerodb_apply_batch_entries",
                "Entries applied in one batch.",
                COUNTS,
            )?,
            entry_commands: histogram(
                "aerodb_entry_commands",
                "Number of commands per log entry.",
                COUNTS,
            )?,
            entry_bytes: histogram("aerodb_entry_bytes", "Size of a log entry, in bytes.", BYTES)?,
            entries_in_flight: gauge(
                "aerodb_entries_in_flight",
                "Entries that this leader has proposed and that are not yet applied.",
            )?,
            intake_depth: gauge(
                "aerodb_intake_depth",
                "Number of commands queued on this leader.",
            )?,
            intake_bytes: gauge("aerodb_intake_bytes", "Bytes of commands queued on this leader.")?,
            session_open: gauge(
                "aerodb_session_open_commands",
                "Commands accepted by this node that are awaiting a response.",
            )?,
            storage: register(
                registry,
                GaugeVec::new(
                    Opts::new(
                        "aerodb_storage",
                        "Storage engine statistics. The name of each statistic includes its unit.",
                    ),
                    &["store", "figure"],
                )?,
            )?,
            skipped_keys: register(
                registry,
                IntCounter::new(
                    "aerodb_storage_skipped_keys_total",
                    "Deleted keys and old versions that scans have stepped over.",
                )?,
            )?,
            index_build: register(
                registry,
                GaugeVec::new(
                    Opts::new(
                        "aerodb_index_build_ratio",
                        "Fraction of the collection's documents that a running index build has \
                         processed.",
                    ),
                    &["collection", "index"],
                )?,
            )?,
            feature_level: gauge(
                "aerodb_feature_level",
                "Feature level of the cluster. It increases once all members support a higher \
                 level.",
            )?,
            program_feature_level: register(
                registry,
                IntGaugeVec::new(
                    Opts::new(
                        "aerodb_program_feature_level",
                        "Highest feature level that a member supports, as last reported to this \
                         node.",
                    ),
                    &["peer"],
                )?,
            )?,
            backup_time: register(
                registry,
                Gauge::new(
                    "aerodb_last_backup_timestamp_seconds",
                    "Unix time of the state in the cluster's last successful backup, or 0 if \
                     there is none.",
                )?,
            )?,
            mismatched_settings: gauge(
                "aerodb_mismatched_settings",
                "Number of settings that must be the same on all nodes but differ on this node.",
            )?,
            clock_ahead_seconds: register(
                registry,
                Gauge::new(
                    "aerodb_clock_ahead_seconds",
                    "Offset of this node's clock from the majority's: positive if ahead, \
                     negative if behind, 0 if unknown.",
                )?,
            )?,
            disk_size_bytes: gauge(
                "aerodb_disk_size_bytes",
                "Size of the data disk, excluding space reserved for root, or 0 if unknown.",
            )?,
            disk_free_bytes: gauge("aerodb_disk_free_bytes", "Free space on the data disk.")?,
            disk_headroom_bytes: gauge(
                "aerodb_disk_headroom_bytes",
                "Free space that writes can still take before only the disk's reserve is left.",
            )?,
        })
    }
}

pub(crate) fn register<C: prometheus::core::Collector + Clone + 'static>(
    registry: &Registry,
    metric: C,
) -> prometheus::Result<C> {
    registry.register(Box::new(metric.clone()))?;
    Ok(metric)
}
