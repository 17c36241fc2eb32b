//! Reads a table's rows in pages, along the access path that the planner chooses. Read-only SQL,
//! SQL that writes and policy predicates all scan through this module.
//!
//! `planning` turns a request into a query, `cursor` keeps the scan between pages, `key_walk` and
//! `gather` produce its keys, and `page` and `columns` turn those into rows. `parallel` and
//! `prefetch` let other threads help with a large scan, and `column_cache` serves repeated ones.
//! `partitions` combines the scans of a table's partitions.
//!
//! On the leader, a scan also sees *changed* documents, which are not applied yet: *pending* ones
//! from earlier commands, and *staged* ones from the running command.

mod column_cache;
mod column_tests;
mod columns;
mod cursor;
mod gather;
mod key_walk;
mod page;
mod parallel;
mod partitions;
mod planning;
mod prefetch;
mod sample;
mod statistics;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ErrorKind, ScanCursor, ScanPage, ScanPath, ScanRequest, SqlError, SqlMeter, SqlResult,
};

pub(crate) use self::columns::decode_row;
use self::cursor::TableScan;
use self::planning::ScannedTable;
pub(crate) use self::planning::describe_access;
use self::statistics::MeteredStatistics;
use crate::base::packed_keys::PackedKeys;
use crate::base::vault_key::VaultKey;
use crate::base::work::WorkExceeded;
use crate::catalog::Catalog;
use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::errors::{unsupported, with_hint};
use crate::catalog::sql::tables::MappedTable;
use crate::catalog::sql::{BUCKET_POLICY_FUNCTION, TableKind, vault};
use crate::document::index::{CompiledIndex, EntryRole};
use crate::document::query_error::QueryError;
use crate::query::index_usage::IndexUsage;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::body::RecordBody;
use crate::storage::state::{self, META, keys};

/// The SQL work units for seeking to a key or reading a document by its ID.
const SEEK_UNITS: usize = 40;
/// The SQL work units for advancing by one key.
const KEY_UNITS: usize = 2;
/// The SQL work units for decrypting a secret, whose bytes are charged when they are read.
const DECRYPTION_UNITS: usize = 100;

/// The documents that a scan reads: applied state, and what has changed since.
pub(crate) trait ScanSource {
    fn catalog(&self) -> &Catalog;

    /// The settings of the HTTP request, if policies can read them on this route.
    fn request_settings(&self) -> Option<&BTreeMap<String, String>>;

    /// The node's key for the secrets of Vault.
    fn vault_key(&self) -> Option<&VaultKey>;

    fn index_usage(&self) -> &IndexUsage;

    /// The applied state and its revision.
    fn applied(&self) -> (u64, Arc<dyn KvSnapshot>);

    /// The current body of a document.
    fn read_document(&self, collection: u32, id: &str) -> Result<Option<RecordBody>, Error>;

    /// The current bodies of the documents with these keys.
    fn read_documents(
        &self,
        collection: u32,
        batch: &PackedKeys,
    ) -> Result<Vec<Option<RecordBody>>, Error> {
        let ids = batch.iter().map(|key| key_walk::parse_id(keys::doc_id(key)));
        ids.map(|id| self.read_document(collection, id?)).collect()
    }

    /// The underlying snapshot, unless this source can also have changed documents.
    fn as_view(&self) -> Option<&StateView> {
        None
    }

    /// Whether a document is pending or staged, so that its applied keys do not count.
    fn is_changed(&self, collection: u32, id: &str) -> bool;

    /// Whether changed documents have entries in `index` for array elements (`Member`) or for
    /// values that it cannot sort (`Unsortable`). Such entries restrict how the planner uses it.
    fn list_changed_roles(
        &self,
        _collection: u32,
        _index: &Arc<CompiledIndex>,
    ) -> Result<Vec<EntryRole>, Error> {
        Ok(Vec::new())
    }

    /// The first `limit` keys that changed documents have in `from..to`, in descending order if
    /// `reverse`. They are document keys, or entries of `index`, in the form of the store.
    fn list_changed_keys(
        &self,
        collection: u32,
        index: Option<u32>,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Error>;
}

/// Why a scan failed.
#[derive(Debug)]
pub(crate) enum ScanError {
    /// The call fails.
    Sql(SqlError),
    /// The storage failed or is corrupted.
    Storage(Error),
}

impl From<SqlError> for ScanError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<Error> for ScanError {
    fn from(error: Error) -> Self {
        Self::Storage(error)
    }
}

impl From<QueryError> for ScanError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Storage(error) => Self::Storage(error),
            other => Self::Sql(
                SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, other.to_string())
                    .with_kind(ErrorKind::Limit),
            ),
        }
    }
}

impl From<WorkExceeded> for ScanError {
    fn from(_: WorkExceeded) -> Self {
        let error = SqlError::new(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            "the call exceeded steps_max while evaluating a policy",
        );
        Self::Sql(error.with_kind(ErrorKind::Limit))
    }
}

/// `None` if the table has no rows that `access` could admit.
fn open_table<'a>(
    source: &'a dyn ScanSource,
    table: &'a MappedTable,
    access: &DocumentAccess,
) -> Option<ScannedTable<'a>> {
    let collection = source.catalog().get(&table.collection).filter(|_| !access.is_closed())?;
    Some(ScannedTable { source, table, collection })
}

/// The next rows of `request` among the documents that `access` admits.
pub(crate) fn scan_page(
    source: &dyn ScanSource,
    table: &MappedTable,
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<ScanPage, ScanError> {
    table.check_readable()?;
    let Some(scanned) = open_table(source, table, access) else {
        let (schema, name) = BUCKET_POLICY_FUNCTION;
        // Fail if buckets have policies, instead of returning no rows. An empty result would omit
        // visible buckets, so a `NOT EXISTS` check could wrongly pass.
        if table.kind == TableKind::StorageBuckets
            && access.is_closed()
            && source.catalog().sql().has_function(schema, name)
        {
            let message = "SQL cannot apply the policies of storage.buckets";
            return Err(unsupported(message, "Read it in a security definer function.").into());
        }
        meter.report_path(ScanPath { access: "not read", index: None });
        return Ok(ScanPage::default());
    };
    match scanned.list_partitions(request)? {
        Some(partitions) => partitions::read_page(scanned, partitions, request, access, meter),
        None => read_collection_page(scanned, request, access, meter),
    }
}

/// The next rows of `request` in one collection.
fn read_collection_page(
    scanned: ScannedTable<'_>,
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<ScanPage, ScanError> {
    let ScannedTable { source, table, .. } = scanned;
    if source.catalog().is_restoring(scanned.collection.id) {
        let message = format!("table \"{}\" is being restored", table.table.definition.name);
        let error = SqlError::new(sqlstate::OBJECT_IN_USE, message).with_kind(ErrorKind::Limit);
        return Err(with_hint(error, "Retry when the restore has finished.").into());
    }
    // Check only on the first page of a plain read. `purpose` is set for writes and row locks.
    if request.cursor.is_none() && request.purpose.is_none() {
        super::population::check_populated(source, table)?;
    }
    let cursor: ScanCursor = match &request.cursor {
        Some(cursor) => cursor.clone(),
        None => Rc::new(RefCell::new(TableScan::open(scanned, request, access, meter)?)),
    };
    let Some(scan) = cursor.downcast_ref::<RefCell<TableScan>>() else {
        return Err(SqlError::new(
            sqlstate::INTERNAL_ERROR,
            "a scan was resumed with a foreign cursor",
        )
        .into());
    };
    let ordered_keys = scan.borrow().ordered_keys;
    // If the scan satisfies only a prefix of the order, the interpreter sorts each group of rows
    // that tie on that prefix. It needs one more row to see that the last group has ended.
    let sorts_ties = request.order.is_some_and(|it| (1..it.keys.len()).contains(&ordered_keys));
    let rows_wanted = request.rows_wanted.saturating_add(usize::from(sorts_ties));
    let (mut page, is_complete) =
        scan.borrow_mut().read_page(scanned, rows_wanted, request, meter)?;
    if table.kind == TableKind::DecryptedSecrets
        && request.columns.is_none_or(|it| it[vault::PLAINTEXT_COLUMN])
    {
        page.bytes = None;
        for row in &mut page.rows {
            meter.spend(DECRYPTION_UNITS)?;
            row.values[vault::PLAINTEXT_COLUMN] = vault::decrypt_secret(source.vault_key(), row)?;
        }
    }
    page.next = (!is_complete).then_some(cursor);
    Ok(page)
}

/// A sample for the planner. `None` if the table cannot be read, or forbids full scans.
pub(crate) fn sample_rows(
    source: &dyn ScanSource,
    table: &MappedTable,
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<Option<aerodb_sql::TableSample>, ScanError> {
    let Some(scanned) = open_table(source, table, access) else { return Ok(None) };
    if table.check_readable().is_err() || scanned.collection.full_scans_forbidden {
        return Ok(None);
    }
    match scanned.list_partitions(request)? {
        Some(partitions) => {
            partitions::read_sample(scanned, &partitions, request, access, meter).map(Some)
        }
        None => scanned.read_sample(request, access, meter).map(Some),
    }
}

/// The number of documents in the applied state of the collection `id`, if it exists.
pub(crate) fn count_applied_rows(source: &dyn ScanSource, id: u32) -> SqlResult<Option<u64>> {
    if source.catalog().by_id(id).is_none() {
        return Ok(None);
    }
    let (_, snapshot) = source.applied();
    let counts = state::collection_counts(&|key| snapshot.get(META, key), id)
        .map_err(|error| SqlError::new(sqlstate::INTERNAL_ERROR, error.to_string()))?;
    Ok(Some(counts.documents))
}

/// About how many rows a complete scan for `request` examines. Counting can stop at `rows_max`.
/// `None` if the scan would be refused.
pub(crate) fn estimate_rows(
    source: &dyn ScanSource,
    table: &MappedTable,
    (request, rows_max): (&ScanRequest<'_>, usize),
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<Option<usize>, ScanError> {
    let Some(scanned) = open_table(source, table, access) else { return Ok(Some(0)) };
    let collections = scanned.list_partitions(request)?.unwrap_or_else(|| vec![scanned.collection]);
    let mut rows = 0;
    for collection in collections {
        let scanned = ScannedTable { collection, ..scanned };
        let query = scanned.build_query(request, access, meter)?;
        let path = scanned.choose_access(&query, None, meter)?.access;
        if scanned.forbids(&path) {
            return Ok(None);
        }
        let statistics = MeteredStatistics::new(source, collection);
        rows += statistics.estimate_access(&path, (rows_max - rows) as u64)? as usize;
        meter.spend(statistics.units.get())?;
        if rows >= rows_max {
            break;
        }
    }
    Ok(Some(rows))
}
