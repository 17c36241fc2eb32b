//! Records where the work of a call goes, for `EXPLAIN` and for the error of an exceeded limit.

use std::sync::Arc;

use crate::{
    ErrorCause, ScanCondition, ScanOperator, ScanPath, ScanRequest, SqlError, SqlTable, TableField,
};

/// A scan that read fewer rows is not reported as the cause of an exceeded limit.
const BLAMED_ROWS_MIN: u64 = 100;

/// The work of one operator, summed over its runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct OperatorWork {
    /// How often it ran.
    pub runs: u64,
    /// The rows that it examined or received.
    pub rows_read: u64,
    /// The rows that it passed on.
    pub rows_returned: u64,
    /// The steps of a scan.
    pub steps: u64,
}

impl std::ops::AddAssign for OperatorWork {
    fn add_assign(&mut self, other: Self) {
        self.runs += other.runs;
        self.rows_read += other.rows_read;
        self.rows_returned += other.rows_returned;
        self.steps += other.steps;
    }
}

/// The total work of one scan, join or sort method on one table.
#[derive(Debug)]
pub struct ProfileEntry {
    /// The table that is scanned, or that a join adds.
    pub table: Option<Arc<SqlTable>>,
    /// The method.
    pub path: ScanPath,
    /// The work.
    pub work: OperatorWork,
    /// The keys of a missing index that would narrow the scan.
    missing_index: Option<String>,
}

/// The operators of a call, in the order of their first use.
#[derive(Debug, Default)]
pub struct QueryProfile {
    /// The scans.
    pub scans: Vec<ProfileEntry>,
    /// The joins and sorts.
    pub operators: Vec<ProfileEntry>,
}

fn add_work<'e>(
    entries: &'e mut Vec<ProfileEntry>,
    table: Option<&Arc<SqlTable>>,
    path: ScanPath,
    work: OperatorWork,
) -> &'e mut ProfileEntry {
    let is_same = |it: &ProfileEntry| {
        it.table.as_ref().map(Arc::as_ptr) == table.map(Arc::as_ptr) && it.path == path
    };
    let at = entries.iter().position(is_same).unwrap_or(entries.len());
    if at == entries.len() {
        entries.push(ProfileEntry { table: table.cloned(), path, work, missing_index: None });
    } else {
        entries[at].work += work;
    }
    &mut entries[at]
}

/// Suggests the key list of a `CREATE INDEX` for a scan: the columns of its equalities, followed by
/// one range or sort column. Without such columns, it suggests a GIN index or an index for a branch
/// of an `OR`. Returns `None` if an index already starts with the columns.
fn suggest_index(request: &ScanRequest<'_>, conditions: &[ScanCondition<'_>]) -> Option<String> {
    use ScanOperator::*;
    let table = request.table;
    // A key is a pair of an index field and its SQL text.
    let (mut keys, mut trailing_key, mut fallback) = (Vec::new(), None, None);
    for condition in conditions {
        let test = match condition {
            ScanCondition::Test(test) => test,
            ScanCondition::AnyOf(branches) => {
                fallback =
                    fallback.or_else(|| branches.iter().find_map(|it| suggest_index(request, it)));
                continue;
            }
        };
        let name = table.name_field(test.field).to_owned();
        let source = test.functions.iter().fold(name, |key, it| format!("{}({key})", it.name()));
        let key = (table.find_index_field(test.field, test.functions), source);
        match test.operator {
            Equal | In | IsNull if !keys.contains(&key) => keys.push(key),
            Less | LessOrEqual | Greater | GreaterOrEqual => trailing_key = Some(key),
            Contains | Overlaps => fallback = Some(format!("using gin ({})", key.1)),
            Like | ILike => fallback = Some(format!("using gin ({} gin_trgm_ops)", key.1)),
            _ => {}
        }
    }
    let ordered = request.limit.and(request.order).and_then(|order| order.keys.first());
    let ordered = ordered
        .map(|(at, _)| (TableField::Column(*at), table.definition.columns[*at].name.clone()));
    let trailing_key = trailing_key.or(ordered).filter(|key| !keys.contains(key));
    keys.extend(trailing_key);
    if keys.is_empty() {
        return fallback;
    }
    let mut prefixes = table.definition.indexes.iter().filter_map(|it| it.fields.get(..keys.len()));
    let exists = prefixes.any(|fields| keys.iter().all(|key| fields.contains(&key.0)));
    let sources: Vec<_> = keys.into_iter().map(|(_, source)| source).collect();
    (!exists).then(|| format!("({})", sources.join(", ")))
}

impl QueryProfile {
    pub(crate) fn record_page(
        &mut self,
        table: &Arc<SqlTable>,
        request: &ScanRequest<'_>,
        path: ScanPath,
        work: OperatorWork,
    ) {
        let entry = add_work(&mut self.scans, Some(table), path, work);
        if work.rows_read >= BLAMED_ROWS_MIN && entry.missing_index.is_none() {
            entry.missing_index = suggest_index(request, request.conditions);
        }
    }

    pub(crate) fn record_operator(
        &mut self,
        table: Option<&Arc<SqlTable>>,
        access: &'static str,
        work: OperatorWork,
    ) {
        add_work(&mut self.operators, table, ScanPath { access, index: None }, work);
    }

    /// If `error` is an exceeded limit, adds the most expensive scan to it, provided that the scan
    /// took at least a quarter of the call's `steps`. Row counts are omitted, because they include
    /// rows that policies hide.
    pub(crate) fn explain_limit(&self, error: &mut SqlError, steps: u64) {
        let is_about_reads = matches!(
            error.cause,
            ErrorCause::Limit("steps_max" | "read_rows_max" | "memory_bytes_max")
        );
        let Some(scan) = self.scans.iter().max_by_key(|it| it.work.steps) else { return };
        let is_large = scan.work.rows_read >= BLAMED_ROWS_MIN && scan.work.steps >= steps / 4;
        let Some(table) = scan.table.as_ref().filter(|_| is_about_reads && is_large) else {
            return;
        };
        let (table, access) = (table.qualified_name(), scan.path.access);
        let index = scan.path.index.as_ref().map(|it| format!(" on {it}")).unwrap_or_default();
        error.detail = Some(format!("The largest scan read {table} ({access}{index})."));
        if let Some(keys) = &scan.missing_index {
            error.hint = Some(format!("This index may help: create index on {table} {keys};"));
        }
    }
}
