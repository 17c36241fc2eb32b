//! The engine's limits (A6). Each name includes its unit, unless it is a count.

use std::sync::LazyLock;

use super::vault_key::VaultKey;

/// Computed once, because counting the cores reads cgroup files, and every write to a system
/// collection creates default limits.
static DEFAULT_QUERY_HELPERS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(0, |cores| cores.get() - 1));

/// The default of [`Limits::collections_max`], which also limits the tables of one SQL plan.
pub const COLLECTIONS_MAX: usize = 25_000;

/// The total length of the large values of one SQL row. With the rest of the row, they must fit
/// into [`Limits::large_bytes_max`].
pub(crate) const LARGE_VALUES_BYTES_MAX: usize = 40 << 20;

/// Limits of a request. A request that exceeds one fails and changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The size of a stored document. That of a SQL row excludes its large values.
    pub document_bytes_max: usize,
    /// A longer value of a SQL row is *large*, and is stored apart from the row. Tests lower it.
    pub inline_value_bytes_max: usize,
    /// The size of a command as it is sent to the leader.
    pub command_bytes_max: usize,
    /// The nesting depth of a JSON document.
    pub json_depth_max: usize,
    /// Whether names below the top level can contain `.` or start with `$`, as the keys in a JSON
    /// column can. A field path cannot address such a member. This also allows any text primary key
    /// as a document ID.
    pub allows_any_nested_names: bool,
    /// Whether numbers keep all of their digits instead of being rounded to 64 bits.
    pub keeps_digits: bool,
    /// Whether documents keep their [`VerbatimJson`](crate::json::VerbatimJson), as those of a
    /// backup or a migration do.
    pub keeps_verbatim: bool,
    /// Documents of one insert.
    pub insert_documents_max: usize,
    /// Operations of one transaction.
    pub transaction_operations_max: usize,
    /// The total size of the documents that one transaction reads and writes.
    pub transaction_bytes_max: usize,
    /// The total size of the documents in the response to one command. Commands are far smaller, so
    /// only a response that repeats a document can reach it.
    pub answer_bytes_max: usize,
    /// Documents that one command may change by a filter.
    pub bulk_documents_max: usize,
    /// Documents that a large write (one that runs outside the decide task) may change: 100,000
    /// rows, and an allowance for their parents and for the documents of services.
    pub large_documents_max: usize,
    /// The size of a large write's log entry. It must stay well below the peers' message size.
    pub large_bytes_max: usize,
    /// A large write of more documents commits through hidden batches, however small they are.
    pub entry_documents_max: usize,
    /// The changed rows that a transaction with full rights keeps in memory. Beyond that, it locks
    /// its largest tables and moves their rows to the log.
    pub transaction_memory_rows_max: usize,
    /// The share of written SQL rows that are packed. Tests lower it to mix in JSON rows.
    pub packed_rows_percent: u64,
    /// The total size of the index entries that one command adds and removes. Together with its
    /// documents, they must fit in a log entry.
    pub command_entries_bytes_max: usize,
    /// The number of index entries that one command adds and removes. Each needs its own lookup and
    /// write.
    pub command_entries_max: usize,
    /// The number of substring index entries that one command adds and removes. They do not count
    /// toward the two limits above. It allows for `bulk_documents_max` documents in one index.
    pub command_substring_entries_max: usize,
    /// Work that one command may spend on filters, policies, patches and schemas, in the work units
    /// of [`crate::base::work`].
    pub command_steps_max: u64,
    /// Changes of collections, indexes, settings and policies that one command makes.
    pub catalog_changes_max: usize,
    /// The total size of what such a command writes: collection records with their schemas, indexes
    /// and policies, snapshots of them, and documents.
    pub catalog_change_bytes_max: usize,
    /// The page size if the request specifies none.
    pub page_items_default: usize,
    /// The maximum page size.
    pub page_items_max: usize,
    /// Items that `offset` may skip.
    pub page_offset_max: usize,
    /// The total size of a page's documents. At this limit, the page ends early with a cursor.
    pub page_bytes_max: usize,
    /// Events in one page of the change feed.
    pub changes_page_max: usize,
    /// The running time of one query.
    pub query_ms_max: u64,
    /// A query's memory for IDs, groups and rows to sort, in addition to its page.
    pub query_bytes_max: usize,
    /// The rows that a SQL operator keeps in memory before it spills. Tests lower it.
    pub query_memory_rows_max: usize,
    /// The total size of the temporary files of all queries.
    pub query_disk_bytes_max: u64,
    /// Helper threads for parallel scans, shared by all queries.
    pub query_helpers_max: usize,
    /// Collections of a cluster.
    pub collections_max: usize,
    /// Indexes of a collection.
    pub indexes_max: usize,
    /// References (foreign keys) from one collection.
    pub references_max: usize,
    /// References to one collection. Every delete there checks each of them.
    pub referrers_max: usize,
    /// IDs and index entries that one command looks up for references. All later commands wait for
    /// these lookups.
    pub reference_lookups_max: usize,
    /// The total size of stored idempotency keys.
    pub idempotency_bytes_max: u64,
    /// How long an idempotency key is stored.
    pub idempotency_ms: u64,
    /// The size of the cache of recently written or read documents.
    pub document_cache_bytes_max: usize,
    /// Memory for the structures of text and vector searches, and for the column cache, in bytes.
    /// With 0, every search and scan reads the store.
    pub derived_cache_bytes_max: usize,
    /// The history retention of a collection that specifies none.
    pub history_seconds_default: u64,
    /// How long changes are kept that a trigger has not received.
    pub trigger_history_seconds: u64,
    /// The size of a collection's history that is kept for its triggers.
    pub trigger_history_bytes_max: u64,
    /// Named snapshots.
    pub snapshots_max: usize,
    /// Automatic snapshots, which are taken before destructive changes. The oldest is evicted
    /// first, and 0 disables them.
    pub automatic_snapshots_max: usize,
    /// How long automatic snapshots are kept.
    pub automatic_snapshot_seconds: u64,
    /// The total size of the earlier versions that automatic snapshots retain.
    pub automatic_snapshot_bytes_max: u64,
    /// A command that changes or deletes this many documents of a collection takes a snapshot
    /// first.
    pub snapshot_documents_min: usize,
    /// The minimum interval between the automatic snapshots that large changes cause.
    pub snapshot_pause_seconds: u64,
    /// The key that encrypts Vault's secrets. Without it, requests can neither store nor decrypt
    /// them.
    pub vault_key: Option<VaultKey>,
}

/// The index entries and reference lookups of a large write, for each document that it can change.
const LARGE_ENTRIES_PER_DOCUMENT: usize = 10;
const LARGE_LOOKUPS_PER_DOCUMENT: usize = 40;

impl Limits {
    /// Returns the raised limits for a write that runs outside the decide task.
    #[must_use]
    pub fn for_large_write(&self) -> Self {
        let entries_max = self.large_documents_max * LARGE_ENTRIES_PER_DOCUMENT;
        let lookups_max = self.large_documents_max * LARGE_LOOKUPS_PER_DOCUMENT;
        Self {
            bulk_documents_max: self.large_documents_max,
            transaction_bytes_max: self.large_bytes_max,
            command_entries_bytes_max: self.large_bytes_max,
            command_entries_max: self.command_entries_max.max(entries_max),
            command_substring_entries_max: self.command_substring_entries_max.max(entries_max),
            reference_lookups_max: self.reference_lookups_max.max(lookups_max),
            ..self.clone()
        }
    }

    /// Returns a copy that allows any nested member name and keeps all digits of numbers. It is
    /// used for rows of SQL tables, and for documents that are already stored.
    #[must_use]
    pub fn with_any_nested_names(&self) -> Self {
        Self { allows_any_nested_names: true, keeps_digits: true, ..self.clone() }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            document_bytes_max: 1 << 20,
            inline_value_bytes_max: 8 << 10,
            command_bytes_max: 8 << 20,
            json_depth_max: 64,
            allows_any_nested_names: false,
            keeps_digits: false,
            keeps_verbatim: false,
            insert_documents_max: 1_000,
            transaction_operations_max: 1_000,
            transaction_bytes_max: 8 << 20,
            answer_bytes_max: 16 << 20,
            bulk_documents_max: 2_000,
            large_documents_max: 101_000,
            large_bytes_max: 48 << 20,
            entry_documents_max: 16_384,
            transaction_memory_rows_max: 101_000,
            packed_rows_percent: 100,
            command_entries_bytes_max: 6 << 20,
            command_entries_max: 50_000,
            command_substring_entries_max: 600_000,
            command_steps_max: crate::base::work::WORK_UNITS_MAX,
            catalog_changes_max: 50_000,
            catalog_change_bytes_max: 16 << 20,
            page_items_default: 100,
            page_items_max: 1_000,
            page_offset_max: 100_000,
            page_bytes_max: 32 << 20,
            changes_page_max: 1_000,
            query_ms_max: 30_000,
            query_bytes_max: 64 << 20,
            query_memory_rows_max: 1_000_000_000,
            query_disk_bytes_max: 64 << 30,
            query_helpers_max: *DEFAULT_QUERY_HELPERS,
            collections_max: COLLECTIONS_MAX,
            indexes_max: 64,
            references_max: 32,
            referrers_max: 512,
            reference_lookups_max: 20_000,
            idempotency_bytes_max: 256 << 20,
            idempotency_ms: 24 * 3_600 * 1_000,
            document_cache_bytes_max: 32 << 20,
            derived_cache_bytes_max: 64 << 20,
            history_seconds_default: 3_600,
            trigger_history_seconds: 7 * 24 * 3_600,
            trigger_history_bytes_max: 4 << 30,
            snapshots_max: 100,
            automatic_snapshots_max: 50,
            automatic_snapshot_seconds: 24 * 3_600,
            automatic_snapshot_bytes_max: 8 << 30,
            snapshot_documents_min: 100,
            snapshot_pause_seconds: 600,
            vault_key: None,
        }
    }
}
