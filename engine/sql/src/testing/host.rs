//! A host that keeps rows in memory. It filters where a real host would use an index, and charges
//! only for the rows that the index would return.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::{QueryProfile, SqlError, SqlResult, sqlstate};
use crate::catalog::{SqlTable, TableField};
use crate::plan::host::{
    CascadeAction, ChannelMessage, CronChange, HttpRequest, NewJob, ScanCondition, ScanHost,
    ScanOperator, ScanPage, ScanRequest, ScanSearch, ScanTest, SecretChange, SequenceHost,
    SequenceRow, ServiceHost, SqlCaller, SqlHost, StatementHost, StatisticsHost, StoredRow,
    WithoutCatalog, WithoutCursors, WithoutDefinitions, WithoutLocks, WithoutRoles, WithoutSession,
    WithoutTransactions, WriteHost,
};
use crate::syntax::keywords::{IndexKind, RowOperation};
use crate::value::{JsonValue, SqlMeter, SqlValue};

/// Decides whether the caller can read (no operation) or write a row.
pub type RowPolicy = fn(&SqlCaller, Option<RowOperation>, &[SqlValue]) -> bool;

/// A reference to the first column of another table.
pub(super) struct ForeignKey {
    pub(super) table: Arc<SqlTable>,
    pub(super) column: usize,
    pub(super) target: u32,
    /// `cascade` or `set null`.
    pub(super) on_delete: Option<&'static str>,
}

/// An entry of the undo log, which savepoints, cascades and constraint checks read.
struct LoggedWrite {
    table: u32,
    key: Arc<str>,
    old: Option<Vec<SqlValue>>,
    /// The referencing rows that cascades were returned for, by foreign key.
    cascaded: Vec<(usize, Arc<str>)>,
}

/// The data of a [`super::MemoryDatabase`].
pub struct MemoryHost {
    /// The caller. An owner bypasses policies.
    pub caller: SqlCaller,
    /// Whether the caller can call `security definer` functions.
    pub allows_definers: bool,
    /// The time, in microseconds since 1970.
    pub now_micros: i64,
    /// The policy of each table that has one, by name.
    pub policies: BTreeMap<String, RowPolicy>,
    /// The outbox.
    pub requests: Vec<HttpRequest>,
    /// The rows that scans have examined.
    pub examined_rows: usize,
    /// The tables that have statistics, by name, with a factor that exaggerates their size.
    pub size_factors: BTreeMap<String, usize>,
    /// Where operators spill, if the limits allow that.
    pub spill_disk: Arc<dyn crate::base::spool::SpoolDisk>,
    /// Where the queued triggers of a streaming call overflow.
    pub spool: Option<crate::value::SpoolTarget<'static>>,
    pub(super) tables: Vec<Arc<SqlTable>>,
    pub(super) foreign_keys: Vec<ForeignKey>,
    rows: BTreeMap<(u32, Arc<str>), Vec<SqlValue>>,
    sequences: BTreeMap<String, i64>,
    log: Vec<LoggedWrite>,
    /// The length of the log at the start of each running statement.
    statement_starts: Vec<usize>,
    /// The lengths of the log and the outbox.
    savepoints: Vec<(usize, usize)>,
    is_definer: bool,
    /// The source of row keys and of deterministic random bytes.
    counter: u64,
}

impl Default for MemoryHost {
    fn default() -> Self {
        Self {
            caller: SqlCaller { role: "postgres".to_owned(), claims: None, is_owner: true },
            allows_definers: true,
            now_micros: 1_772_359_200_000_000,
            policies: BTreeMap::new(),
            requests: Vec::new(),
            examined_rows: 0,
            spool: None,
            spill_disk: Arc::new(super::MemoryDisk),
            size_factors: BTreeMap::new(),
            tables: Vec::new(),
            foreign_keys: Vec::new(),
            rows: BTreeMap::new(),
            sequences: BTreeMap::new(),
            log: Vec::new(),
            statement_starts: Vec::new(),
            savepoints: Vec::new(),
            is_definer: false,
            counter: 0,
        }
    }
}

fn read_field(row: &[SqlValue], field: &TableField) -> SqlValue {
    match (field, row.last()) {
        (TableField::Column(at), _) => row[*at].clone(),
        (TableField::Undeclared(name), Some(SqlValue::Json(rest))) => rest
            .get(name)
            .filter(|it| **it != JsonValue::Null)
            .cloned()
            .map_or(SqlValue::Null, SqlValue::Json),
        (TableField::Undeclared(_), _) => SqlValue::Null,
    }
}

fn meets(row: &[SqlValue], ScanTest { field, operator, value, .. }: &ScanTest<'_>) -> bool {
    let field = read_field(row, field);
    if *operator == ScanOperator::IsNull {
        return field.is_null();
    }
    !field.is_null()
        && match operator {
            ScanOperator::Equal => field == *value,
            ScanOperator::Less => field.collate(value).is_lt(),
            ScanOperator::LessOrEqual => field.collate(value).is_le(),
            ScanOperator::Greater => field.collate(value).is_gt(),
            ScanOperator::GreaterOrEqual => field.collate(value).is_ge(),
            ScanOperator::In => value.items().contains(&field),
            ScanOperator::NotEqual => field != *value,
            _ => true,
        }
}

/// Whether `row` meets the conditions on indexed fields.
fn is_candidate(table: &SqlTable, row: &[SqlValue], conditions: &[ScanCondition<'_>]) -> bool {
    conditions.iter().all(|condition| match condition {
        ScanCondition::AnyOf(branches) => branches.iter().any(|it| is_candidate(table, row, it)),
        ScanCondition::Test(test) => {
            let is_plain = test.functions.is_empty() && !matches!(test.value, SqlValue::Bytes(_));
            !is_plain || !is_indexed(table, test.field) || meets(row, test)
        }
    })
}

fn is_indexed(table: &SqlTable, field: &TableField) -> bool {
    table.definition.indexes.iter().any(|index| index.fields.contains(field))
}

fn copy_row((key, values): (&Arc<str>, &Vec<SqlValue>)) -> StoredRow {
    StoredRow { key: key.clone(), values: values.clone() }
}

impl MemoryHost {
    /// Makes a signed-in user the caller, or an anonymous one.
    pub fn sign_in(&mut self, user: Option<&str>) {
        let role = if user.is_some() { "authenticated" } else { "anon" };
        let claims = [("role", role)].into_iter().chain(user.map(|user| ("sub", user)));
        let claims = claims.map(|(name, value)| (name.into(), JsonValue::String(value.into())));
        self.caller = SqlCaller {
            role: role.to_owned(),
            claims: Some(JsonValue::object(claims.collect())),
            is_owner: false,
        };
    }

    fn list_rows(&self, table: u32) -> impl Iterator<Item = (&Arc<str>, &Vec<SqlValue>)> {
        self.rows
            .range((table, "".into())..(table + 1, "".into()))
            .map(|((_, key), row)| (key, row))
    }

    /// The rows of `table` before the innermost statement.
    fn list_visible_rows(&self, table: u32) -> BTreeMap<&Arc<str>, &Vec<SqlValue>> {
        let mut rows: BTreeMap<_, _> = self.list_rows(table).collect();
        let hidden = self.statement_starts.last().and_then(|start| self.log.get(*start..));
        for write in hidden.unwrap_or_default().iter().rev().filter(|it| it.table == table) {
            rows.remove(&write.key);
            rows.extend(write.old.as_ref().map(|old| (&write.key, old)));
        }
        rows
    }

    fn list_collisions<'h>(
        &'h self,
        table: &'h SqlTable,
        index: usize,
        values: &'h [SqlValue],
    ) -> impl Iterator<Item = (&'h Arc<str>, &'h Vec<SqlValue>)> {
        let fields = &table.definition.indexes[index].fields;
        self.list_rows(table.definition.id).filter(move |(_, row)| {
            fields.iter().all(|field| {
                !read_field(row, field).is_null()
                    && read_field(row, field) == read_field(values, field)
            })
        })
    }

    fn allows(&self, table: &SqlTable, operation: Option<RowOperation>, row: &[SqlValue]) -> bool {
        self.is_definer
            || self.caller.is_owner
            || self
                .policies
                .get(&table.definition.name)
                .is_none_or(|policy| policy(&self.caller, operation, row))
    }

    fn require(
        &self,
        table: &SqlTable,
        operation: RowOperation,
        row: &[SqlValue],
        is_read: bool,
    ) -> SqlResult<()> {
        if !self.allows(table, Some(operation), row) || is_read && !self.allows(table, None, row) {
            bail!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "the row violates the row-level security policy for table \"{}\"",
                table.definition.name
            );
        }
        Ok(())
    }

    fn is_dangling(&self, key: &ForeignKey, value: &SqlValue) -> bool {
        !value.is_null() && !self.list_rows(key.target).any(|(_, target)| target[0] == *value)
    }
}

impl SqlHost for MemoryHost {
    fn now_micros(&self) -> i64 {
        self.now_micros
    }

    fn find_spill_disk(&self) -> Option<Arc<dyn crate::base::spool::SpoolDisk>> {
        Some(self.spill_disk.clone())
    }

    fn fill_random(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(32) {
            self.counter += 1;
            chunk.copy_from_slice(
                &<sha2::Sha256 as sha2::Digest>::digest(self.counter.to_le_bytes())[..chunk.len()],
            );
        }
    }

    fn caller(&self) -> &SqlCaller {
        &self.caller
    }

    fn authorize_fields(&self, _uses: &[crate::plan::host::FieldUse]) -> SqlResult<()> {
        Ok(())
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        if self.allows_definers {
            Ok(())
        } else {
            Err(error!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "this key cannot call security definer functions"
            ))
        }
    }

    fn set_definer(&mut self, is_definer: bool) {
        self.is_definer = is_definer;
    }

    fn open_savepoint(&mut self) {
        self.savepoints.push((self.log.len(), self.requests.len()));
    }

    fn close_savepoint(&mut self, is_kept: bool) {
        if let Some((writes, requests)) = self.savepoints.pop().filter(|_| !is_kept) {
            self.requests.truncate(requests);
            for LoggedWrite { table, key, old, .. } in self.log.drain(writes..).rev() {
                match old {
                    Some(old) => self.rows.insert((table, key), old),
                    None => self.rows.remove(&(table, key)),
                };
            }
        }
        if self.savepoints.is_empty() {
            self.log.clear();
        }
    }

    fn allows_relative_times(&self) -> bool {
        true
    }

    fn report_notice(&mut self, _: &str, _: &str) {}
}

impl ScanHost for MemoryHost {
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        let table = request.table;
        let mut rows: Vec<_> = self
            .list_visible_rows(table.definition.id)
            .into_iter()
            .filter(|(_, row)| is_candidate(table, row, request.conditions))
            .collect();
        let order = request.order.filter(|order| order.encoded_columns.is_empty());
        let keys = order.into_iter().flat_map(|order| order.keys.iter().copied());
        let keys: Vec<_> =
            keys.take_while(|key| is_indexed(table, &TableField::Column(key.0))).collect();
        rows.sort_by(|a, b| crate::run::compare_rows(&keys, a.1, b.1));
        let start =
            request.cursor.as_deref().and_then(|it| it.downcast_ref::<usize>()).map_or(0, |it| *it);
        let end = rows.len().min(start + request.rows_wanted);
        let mut page = ScanPage {
            ordered_keys: keys.len(),
            bytes: None,
            rows: Vec::new(),
            next: (end < rows.len())
                .then(|| std::rc::Rc::new(end) as crate::plan::host::ScanCursor),
        };
        for &row in &rows[start..end] {
            meter.count_read(SqlValue::count_bytes(row.1))?;
            if self.allows(table, None, row.1) && self.allows(table, request.purpose, row.1) {
                let mut row = copy_row(row);
                for (value, is_read) in row.values.iter_mut().zip(request.columns.unwrap_or(&[])) {
                    if !is_read {
                        *value = SqlValue::Null;
                    }
                }
                page.rows.push(row);
            }
        }
        self.examined_rows += end - start;
        Ok(page)
    }
}

impl StatisticsHost for MemoryHost {
    fn is_populated(&mut self, _: &SqlTable) -> SqlResult<Option<bool>> {
        Ok(None)
    }

    fn estimate_rows(
        &mut self,
        request: &ScanRequest<'_>,
        _: usize,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<usize>> {
        let rows = self.list_rows(request.table.definition.id);
        let candidates =
            rows.filter(|(_, row)| is_candidate(request.table, row, request.conditions));
        let factor = self.size_factors.get(&request.table.definition.name);
        Ok(factor.map(|factor| factor * candidates.count()))
    }

    fn sample_rows(
        &mut self,
        request: &ScanRequest<'_>,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<crate::plan::host::TableSample>> {
        let Some(factor) = self.size_factors.get(&request.table.definition.name) else {
            return Ok(None);
        };
        let all: Vec<_> = self.list_rows(request.table.definition.id).map(|(_, row)| row).collect();
        let drawn_rows = request.rows_wanted.min(all.len());
        let drawn = (0..drawn_rows).map(|index| all[index * all.len() / drawn_rows]);
        let rows = drawn.filter(|row| self.allows(request.table, None, row)).cloned().collect();
        Ok(Some(crate::plan::host::TableSample {
            table_rows: factor * all.len(),
            drawn_rows,
            rows,
        }))
    }

    fn count_committed_rows(&self, _: u32) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    fn measure_table(&self, _: u32) -> SqlResult<u64> {
        refuse!("the size of a table here", "Read it in a query that writes nothing.")
    }

    fn can_search(&self, _: &SqlTable, _: &ScanSearch<'_>) -> bool {
        false
    }

    fn profile(&mut self) -> Option<&mut QueryProfile> {
        None
    }
}

impl WriteHost for MemoryHost {
    fn read_row(&mut self, table: &SqlTable, key: &str) -> SqlResult<Option<StoredRow>> {
        Ok(self
            .rows
            .get(&(table.definition.id, key.into()))
            .map(|values| copy_row((&key.into(), values))))
    }

    fn find_conflict(
        &mut self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        meter
            .count_read(0)
            .map(|()| self.list_collisions(table, index, values).next().map(copy_row))
    }

    fn authorize_conflict(
        &mut self,
        table: &SqlTable,
        operation: RowOperation,
        row: &StoredRow,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        self.require(table, operation, &row.values, true)
    }

    fn authorize_write(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        values: &[SqlValue],
        is_returned: bool,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        self.require(table, RowOperation::classify(old, Some(values)), values, is_returned)
    }

    fn authorize_copy(&self, _: &SqlTable) -> SqlResult<()> {
        Ok(())
    }

    fn write_row(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        self.counter += 1;
        let (table, key) = (
            table.definition.id,
            old.map_or_else(|| format!("{:016}", self.counter).into(), |old| old.key.clone()),
        );
        let old = match new {
            Some(new) => self.rows.insert((table, key.clone()), new.to_vec()),
            None => self.rows.remove(&(table, key.clone())),
        };
        self.log.push(LoggedWrite { table, key, old, cascaded: Vec::new() });
        Ok(())
    }
}

impl StatementHost for MemoryHost {
    fn find_spool(&self) -> Option<crate::value::SpoolTarget<'_>> {
        self.spool
    }

    fn begin_statement(&mut self) {
        self.statement_starts.push(self.log.len());
    }

    fn is_in_statement(&self) -> bool {
        !self.statement_starts.is_empty()
    }

    fn end_statement(&mut self) {
        self.statement_starts.pop();
    }

    fn mark_writes(&self) -> usize {
        self.log.len()
    }

    fn next_cascade(
        &mut self,
        writes: std::ops::Range<usize>,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<CascadeAction>> {
        let find = |at: usize| {
            let write = &self.log[at];
            let deleted = write
                .old
                .as_ref()
                .filter(|_| !self.rows.contains_key(&(write.table, write.key.clone())))?;
            let mut keys = self
                .foreign_keys
                .iter()
                .enumerate()
                .filter(|(_, key)| key.target == write.table && key.on_delete.is_some());
            keys.find_map(|(number, key)| {
                let mut rows = self.list_rows(key.table.definition.id);
                let row = rows.find(|(id, row)| {
                    row[key.column] == deleted[0]
                        && !write.cascaded.contains(&(number, (*id).clone()))
                })?;
                let assignments = (key.on_delete == Some("set null"))
                    .then(|| vec![(TableField::Column(key.column), Some(SqlValue::Null))]);
                Some((
                    at,
                    number,
                    CascadeAction {
                        table: key.table.clone(),
                        row: Some(copy_row(row)),
                        assignments,
                    },
                ))
            })
        };
        Ok((writes.start..writes.end.min(self.log.len())).find_map(find).map(
            |(at, number, action)| {
                self.log[at]
                    .cascaded
                    .extend(action.row.iter().map(|row| (number, row.key.clone())));
                action
            },
        ))
    }

    fn check_constraints(&mut self, mark: usize, _: &mut SqlMeter) -> SqlResult<()> {
        let read_current = |write: &LoggedWrite| self.rows.get(&(write.table, write.key.clone()));
        for (write, row) in
            self.log[mark..].iter().filter_map(|write| Some((write, read_current(write)?)))
        {
            let table = &self.tables[write.table as usize];
            for (at, index) in table.definition.indexes.iter().enumerate() {
                if index.kind != IndexKind::Plain
                    && self.list_collisions(table, at, row).count() > 1
                {
                    let error = error!(
                        sqlstate::UNIQUE_VIOLATION,
                        "duplicate key value violates unique constraint \"{}\"", index.name
                    );
                    return Err(error.with_constraint(&index.name));
                }
            }
        }
        for (write, key) in self.log[mark..]
            .iter()
            .flat_map(|write| self.foreign_keys.iter().map(move |key| (write, key)))
        {
            let source = key.table.definition.id;
            let new =
                read_current(write).filter(|_| write.table == source).map(|row| &row[key.column]);
            let is_referenced = |value: &&SqlValue| {
                self.list_rows(source).any(|(_, row)| row[key.column] == **value)
            };
            let old = write
                .old
                .as_ref()
                .filter(|_| write.table == key.target)
                .map(|row| &row[0])
                .filter(is_referenced);
            if new.into_iter().chain(old).any(|value| self.is_dangling(key, value)) {
                bail!(
                    sqlstate::FOREIGN_KEY_VIOLATION,
                    "the statement violates a foreign key of \"{}\"",
                    key.table.definition.name
                );
            }
        }
        Ok(())
    }
}

impl SequenceHost for MemoryHost {
    fn advance_sequence(&mut self, sequence: &str, restart: Option<(i64, bool)>) -> SqlResult<i64> {
        let restart = restart.map(|(value, is_called)| value.saturating_add(is_called.into()));
        let next = self.sequences.entry(sequence.to_owned()).or_insert(1);
        Ok(std::mem::replace(next, restart.unwrap_or(next.saturating_add(1))))
    }

    fn authorize_sequence(&mut self, _: &str, _: RowOperation) -> SqlResult<()> {
        Ok(())
    }

    fn read_sequence(&mut self, name: &str) -> SqlResult<SequenceRow> {
        Err(error!(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "sequence \"{name}\" cannot be read in a policy or definition"
        )
        .restricted())
    }
}

impl ServiceHost for MemoryHost {
    fn enqueue_request(&mut self, request: HttpRequest) -> SqlResult<i64> {
        self.requests.push(request);
        Ok(self.requests.len() as i64)
    }

    fn change_cron_job(&mut self, _: &CronChange<'_>, _: &mut SqlMeter) -> SqlResult<i64> {
        Err(SqlError::read_only())
    }

    fn store_secret(&mut self, _: SecretChange<'_>, _: &mut SqlMeter) -> SqlResult<SqlValue> {
        Err(SqlError::read_only())
    }

    fn schedule_job(&mut self, _: NewJob<'_>, _: &mut SqlMeter) -> SqlResult<()> {
        Err(SqlError::read_only())
    }

    fn cancel_job(&mut self, _: &str, _: &str, _: &mut SqlMeter) -> SqlResult<bool> {
        Err(SqlError::read_only())
    }

    fn enqueue_broadcast(&mut self, _: &ChannelMessage<'_>) -> SqlResult<()> {
        Err(SqlError::read_only())
    }
}

impl WithoutRoles for MemoryHost {}
impl WithoutSession for MemoryHost {}
impl WithoutCatalog for MemoryHost {}
impl WithoutDefinitions for MemoryHost {}
impl WithoutTransactions for MemoryHost {}
impl WithoutCursors for MemoryHost {}
impl WithoutLocks for MemoryHost {}
