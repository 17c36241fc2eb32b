//! Scans a partitioned table: skips the partitions that the conditions exclude, and scans each of
//! the others with its own indexes and the parent's columns and policies.
//!
//! If every partition provides a prefix of the requested order, their rows are merged, so that a
//! `LIMIT` can stop the scan. Otherwise one partition follows another.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use aerodb_proto::Collection;
use aerodb_sql::base::{MemoryLease, sqlstate};
use aerodb_sql::{
    ScanCursor, ScanOrder, ScanPage, ScanPath, ScanRequest, SqlError, SqlMeter, SqlResult,
    SqlValue, StoredRow, TableSample,
};

use super::planning::ScannedTable;
use super::{ScanError, count_applied_rows, read_collection_page};
use crate::catalog::policy::DocumentAccess;

/// A partition without a fitting index is sorted in memory if it has at most this many matches, so
/// that one small partition does not cost the whole scan its order.
const SORTED_ROWS_MAX: usize = 256;
/// The number of partitions from which a sample draws its rows.
const SAMPLED_PARTITIONS_MAX: usize = 8;

/// The scan of one partition.
struct PartitionRows {
    collection: u32,
    rows: VecDeque<StoredRow>,
    /// The size of the rows that were last read.
    bytes: usize,
    cursor: Option<ScanCursor>,
    is_complete: bool,
    /// The sort key of the first of `rows`, in a merge.
    first_key: Vec<SqlValue>,
}

/// The position of a scan of several partitions.
struct PartitionScan {
    /// The partitions that have rows left. The next row comes from the last one.
    inputs: Vec<PartitionRows>,
    /// The number of leading keys by which rows are merged.
    ordered_keys: usize,
    /// Keeps the buffered rows counted against the memory budget.
    lease: MemoryLease,
    buffered_bytes: usize,
}

/// What all reads for one page share.
struct PageReader<'r> {
    parent: ScannedTable<'r>,
    request: &'r ScanRequest<'r>,
    access: &'r DocumentAccess,
}

impl<'a> ScannedTable<'a> {
    /// The partitions that can have rows for `request`, or `None` if the table has its rows itself.
    /// Later pages get an empty list, because their cursor has the partitions.
    pub(super) fn list_partitions(
        self,
        request: &ScanRequest<'_>,
    ) -> SqlResult<Option<Vec<&'a Collection>>> {
        let table = &self.table.table;
        if table.definition.partitioning.as_ref().is_none_or(|it| it.is_converting) {
            return Ok(None);
        }
        if request.cursor.is_some() {
            return Ok(Some(Vec::new()));
        }
        let catalog = self.source.catalog();
        let tables = catalog.sql().catalog().load_partitions(table)?.prune(request.conditions);
        let collections = tables.into_iter().map(|it| self.find_partition(it.definition.id));
        collections.collect::<SqlResult<_>>().map(Some)
    }

    fn find_partition(self, id: u32) -> SqlResult<&'a Collection> {
        self.source.catalog().by_id(id).map(|it| &**it).ok_or_else(|| {
            let name = &self.table.table.definition.name;
            SqlError::new(
                sqlstate::UNDEFINED_TABLE,
                format!("a partition of \"{name}\" was dropped during its scan"),
            )
        })
    }
}

impl PageReader<'_> {
    /// Adds a page of about `rows_wanted` rows to `input`. Returns its `ordered_keys`.
    fn fill(
        &self,
        input: &mut PartitionRows,
        rows_wanted: usize,
        meter: &mut SqlMeter,
    ) -> Result<usize, ScanError> {
        let request = ScanRequest {
            key_filters: self.request.key_filters.clone(),
            rows_wanted,
            cursor: input.cursor.take(),
            spare_rows: RefCell::new(self.request.spare_rows.take()),
            ..*self.request
        };
        let scanned = ScannedTable {
            collection: self.parent.find_partition(input.collection)?,
            ..self.parent
        };
        let page = read_collection_page(scanned, &request, self.access, meter)?;
        input.rows.extend(page.rows);
        input.is_complete = page.next.is_none();
        input.cursor = page.next;
        Ok(page.ordered_keys)
    }

    /// Reads the first rows of `input`, and returns how many keys of `order` it is sorted by.
    fn open_ordered(
        &self,
        input: &mut PartitionRows,
        order: &ScanOrder,
        rows_wanted: usize,
        meter: &mut SqlMeter,
    ) -> Result<usize, ScanError> {
        let ordered_keys = self.fill(input, rows_wanted, meter)?;
        if ordered_keys == 0 && !input.is_complete {
            self.fill(input, SORTED_ROWS_MAX, meter)?;
        }
        if !input.is_complete {
            return Ok(ordered_keys);
        }
        meter.spend(input.rows.len() * order.keys.len())?;
        let mut keyed: Vec<_> =
            input.rows.drain(..).map(|row| (order.read_key(&row.values), row)).collect();
        keyed.sort_by(|(left, _), (right, _)| order.compare(left, right));
        input.rows.extend(keyed.into_iter().map(|(_, row)| row));
        Ok(order.keys.len())
    }
}

impl PartitionScan {
    fn open(
        reader: &PageReader<'_>,
        partitions: &[&Collection],
        meter: &mut SqlMeter,
    ) -> Result<Self, ScanError> {
        let inputs = partitions.iter().rev().map(|partition| PartitionRows {
            collection: partition.id,
            rows: VecDeque::new(),
            bytes: 0,
            cursor: None,
            is_complete: false,
            first_key: Vec::new(),
        });
        let mut scan = Self {
            inputs: inputs.collect(),
            ordered_keys: 0,
            lease: MemoryLease::default(),
            buffered_bytes: 0,
        };
        let Some(order) = reader.request.order else { return Ok(scan) };
        scan.ordered_keys = order.count_comparable_keys(reader.request.table);
        if scan.ordered_keys == 0 {
            return Ok(scan);
        }
        let rows_wanted = reader.request.rows_wanted.div_ceil(partitions.len().max(1));
        let mut inputs = std::mem::take(&mut scan.inputs);
        for input in inputs.iter_mut().rev() {
            scan.ordered_keys =
                scan.ordered_keys.min(reader.open_ordered(input, order, rows_wanted, meter)?);
            scan.count_buffered(input)?;
            if scan.ordered_keys == 0 {
                break;
            }
        }
        if scan.ordered_keys == 0 {
            scan.inputs = inputs;
        } else {
            for input in inputs {
                scan.enqueue(reader, input, meter)?;
            }
        }
        Ok(scan)
    }

    fn count_buffered(&mut self, input: &mut PartitionRows) -> SqlResult<()> {
        self.buffered_bytes -= input.bytes;
        input.bytes = input.rows.iter().map(|row| SqlValue::count_bytes(&row.values)).sum();
        self.buffered_bytes += input.bytes;
        self.lease.cover(self.buffered_bytes)
    }

    /// Puts `input` at its position in a merge, unless it has no rows left.
    fn enqueue(
        &mut self,
        reader: &PageReader<'_>,
        mut input: PartitionRows,
        meter: &mut SqlMeter,
    ) -> Result<(), ScanError> {
        while input.rows.is_empty() && !input.is_complete {
            reader.fill(&mut input, reader.request.rows_wanted, meter)?;
            self.count_buffered(&mut input)?;
        }
        let Some((order, row)) = reader.request.order.zip(input.rows.front()) else {
            self.buffered_bytes -= input.bytes;
            return Ok(());
        };
        input.first_key = order.read_key(&row.values);
        input.first_key.truncate(self.ordered_keys);
        let at = self
            .inputs
            .partition_point(|other| order.compare(&other.first_key, &input.first_key).is_ge());
        self.inputs.insert(at, input);
        Ok(())
    }

    fn read_merged(
        &mut self,
        reader: &PageReader<'_>,
        meter: &mut SqlMeter,
    ) -> Result<Vec<StoredRow>, ScanError> {
        let mut rows = Vec::new();
        while rows.len() < reader.request.rows_wanted
            && let Some(mut input) = self.inputs.pop()
        {
            meter.spend(self.ordered_keys)?;
            rows.extend(input.rows.pop_front());
            // A partition limits the size of its pages, so ending with one also limits this page.
            let ends_page = input.rows.is_empty() && !input.is_complete;
            self.enqueue(reader, input, meter)?;
            if ends_page {
                break;
            }
        }
        Ok(rows)
    }

    fn read_appended(
        &mut self,
        reader: &PageReader<'_>,
        meter: &mut SqlMeter,
    ) -> Result<Vec<StoredRow>, ScanError> {
        let mut rows = Vec::new();
        while rows.is_empty()
            && let Some(input) = self.inputs.last_mut()
        {
            if input.rows.is_empty() && !input.is_complete {
                reader.fill(input, reader.request.rows_wanted, meter)?;
            }
            rows = std::mem::take(&mut input.rows).into();
            if !input.is_complete {
                break;
            }
            self.inputs.pop();
        }
        Ok(rows)
    }
}

/// The next rows of `request` in the `partitions` of `parent`.
pub(super) fn read_page(
    parent: ScannedTable<'_>,
    partitions: Vec<&Collection>,
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<ScanPage, ScanError> {
    let reader = PageReader { parent, request, access };
    let cursor: ScanCursor = match &request.cursor {
        Some(cursor) => cursor.clone(),
        None => {
            meter.report_path(ScanPath { access: "not read", index: None });
            meter.spend(partitions.len())?;
            Rc::new(RefCell::new(PartitionScan::open(&reader, &partitions, meter)?))
        }
    };
    let Some(scan) = cursor.downcast_ref::<RefCell<PartitionScan>>() else {
        return Err(SqlError::new(
            sqlstate::INTERNAL_ERROR,
            "a scan was resumed with a foreign cursor",
        )
        .into());
    };
    let mut scan = scan.borrow_mut();
    let rows = if scan.ordered_keys > 0 {
        scan.read_merged(&reader, meter)?
    } else {
        scan.read_appended(&reader, meter)?
    };
    let next = (!scan.inputs.is_empty()).then(|| cursor.clone());
    Ok(ScanPage { rows, bytes: None, next, ordered_keys: scan.ordered_keys })
}

/// Draws rows from the largest of `partitions`, and counts those of all.
pub(super) fn read_sample(
    parent: ScannedTable<'_>,
    partitions: &[&Collection],
    request: &ScanRequest<'_>,
    access: &DocumentAccess,
    meter: &mut SqlMeter,
) -> Result<TableSample, ScanError> {
    meter.spend(partitions.len())?;
    let mut sizes = Vec::new();
    for partition in partitions {
        sizes.push((
            count_applied_rows(parent.source, partition.id)?.unwrap_or(0) as usize,
            *partition,
        ));
    }
    sizes.sort_by_key(|(rows, _)| std::cmp::Reverse(*rows));
    let mut sample = TableSample {
        table_rows: sizes.iter().map(|(rows, _)| rows).sum(),
        ..TableSample::default()
    };
    sizes.truncate(SAMPLED_PARTITIONS_MAX);
    for &(_, collection) in &sizes {
        let request = ScanRequest {
            rows_wanted: request.rows_wanted.div_ceil(sizes.len()),
            columns: request.columns,
            ..ScanRequest::new(request.table, request.conditions)
        };
        let part = ScannedTable { collection, ..parent }.read_sample(&request, access, meter)?;
        sample.drawn_rows += part.drawn_rows;
        sample.rows.extend(part.rows);
    }
    Ok(sample)
}
