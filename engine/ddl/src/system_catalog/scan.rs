//! Scans a system relation. Equality conditions select the relations whose rows are built, and then
//! the rows within that set: `attrelid = 16384` builds only one table's rows of `pg_attribute`. The
//! relation that a row describes is its *subject*.
//!
//! Built rows are cached, but a scan is charged as if they were not, so that a query reaches its
//! limits equally on all nodes.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, PoisonError};

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::system::SourceAccess;
use aerodb_sql::{
    ScanCondition, ScanOperator, ScanPage, ScanPath, ScanRequest, ScanTest, SqlError, SqlResult,
    SqlValue, StoredRow, SystemContext, TableField,
};

use super::declarations::{INFORMATION_SCHEMA, SystemRelation, find_declaration};
use super::functions::connections::{CONNECTION_RELATIONS, refuse_connection_state};
use super::live_columns::LiveColumn;
use super::objects::RelationEntry;
use super::printing::REDACTED_MARK;
use super::row_set::{CatalogRow, RowSet};
use super::rows::{build_rows, build_settings};
use super::snapshot::CatalogSnapshot;
use super::source_access::{authorize_source, can_read_literals, redact_value};
use crate::syntax::cursor::refuse;

/// The cost of checking a client's privileges on the subject of a row.
const VISIBILITY_UNITS: usize = 32;
/// The bytes of source text that are redacted in one work unit.
const REDACTED_BYTES_PER_UNIT: usize = 2;
/// The relation whose columns, except the first, depend on the time and are not cached.
const TIME_ZONES: &str = "pg_timezone_names";
/// The work units for computing those columns of one row.
const TIME_ZONE_UNITS: usize = 64;
/// The source columns of publications. They are usually null, which any caller may read.
const ROW_FILTERS: [&str; 2] = ["prqual", "rowfilter"];

/// A condition `column = value` or `column IN (values)`.
struct KeyTest<'r> {
    column: usize,
    values: BTreeSet<&'r SqlValue>,
}

impl KeyTest<'_> {
    /// Whether this test limits the scan to the rows about specific relations. A test for the OID 0
    /// does not: `conrelid = 0` matches the constraints that belong to no relation.
    fn selects_subjects(&self, relation: &SystemRelation) -> bool {
        relation.columns[self.column].is_subject
            && self.values.iter().all(|value| value.as_oid() != Some(0))
    }
}

/// The rows that a scan examines, each as a position in its set.
type Candidates = Vec<(Arc<RowSet>, usize)>;

/// The cursor from which the next page resumes.
#[derive(Clone)]
struct ScanPosition {
    candidates: Rc<Candidates>,
    next: usize,
}

fn find_scanned_relation(request: &ScanRequest<'_>) -> &'static SystemRelation {
    find_declaration(&request.table.definition.name).expect("a declared relation")
}

/// Returns the `=` and `IN` conditions that can narrow the scan. Conditions on source text are left
/// out, because their effect could reveal a redacted literal.
fn list_key_tests<'r>(request: &'r ScanRequest<'_>) -> Vec<KeyTest<'r>> {
    let relation = find_scanned_relation(request);
    let mut tests = Vec::new();
    for condition in request.conditions {
        let ScanCondition::Test(ScanTest {
            field: TableField::Column(column),
            functions: [],
            operator,
            value,
        }) = condition
        else {
            continue;
        };
        let values: BTreeSet<_> = match (operator, value) {
            (ScanOperator::Equal, _) => BTreeSet::from([value]),
            (ScanOperator::In, SqlValue::Array(items)) => items.iter().collect(),
            _ => continue,
        };
        let is_key = |value: &&SqlValue| {
            matches!(value, SqlValue::Text(_) | SqlValue::Int(_) | SqlValue::Structured(_))
        };
        // Of these relations, only the key in column 0 is cached and can be looked up.
        let is_cached = (![TIME_ZONES, "pg_stat_database"].contains(&relation.name)
            || *column == 0)
            && LiveColumn::find(relation.columns[*column].name).is_none();
        if is_cached && !relation.columns[*column].is_source && values.iter().all(is_key) {
            tests.push(KeyTest { column: *column, values });
        }
    }
    tests
}

/// Returns the rows of `relation` that describe `subject`, or all of its rows for `None`.
fn load_rows(
    catalog: &CatalogSnapshot,
    relation: &'static SystemRelation,
    subject: Option<&RelationEntry>,
) -> Arc<RowSet> {
    let key = (relation.oid, subject.map(|entry| entry.oid));
    let lock = || catalog.row_sets.lock().unwrap_or_else(PoisonError::into_inner);
    let cached = lock().get(&key).cloned();
    cached.unwrap_or_else(|| {
        // Build without the lock, so that a reader never delays a write on the leader.
        let rows = Arc::new(build_rows(catalog, relation, subject));
        lock().insert(key, rows.clone());
        rows
    })
}

/// The sets that have all matching rows. A query about one table builds only that table's rows.
fn select_sets(
    catalog: &CatalogSnapshot,
    relation: &'static SystemRelation,
    tests: &[KeyTest<'_>],
) -> Vec<Arc<RowSet>> {
    let Some(test) = tests.iter().find(|test| test.selects_subjects(relation)) else {
        return vec![load_rows(catalog, relation, None)];
    };
    let mut subjects: Vec<&RelationEntry> = Vec::new();
    for value in &test.values {
        match value.as_oid() {
            Some(oid) => subjects.extend(catalog.relations().get(oid)),
            None => subjects.extend(catalog.relations().list_named(&value.to_string())),
        }
    }
    subjects.into_iter().map(|subject| load_rows(catalog, relation, Some(subject))).collect()
}

fn count_matches(rows: &RowSet, test: &KeyTest<'_>) -> usize {
    test.values.iter().map(|value| rows.look_up(test.column, value).len()).sum()
}

pub(super) fn estimate_rows(catalog: &CatalogSnapshot, request: &ScanRequest<'_>) -> usize {
    let tests = list_key_tests(request);
    let relation = find_scanned_relation(request);
    // Do not build the rows of all tables for a join order that is unlikely to be chosen.
    if relation.columns.iter().any(|column| column.is_subject)
        && !tests.iter().any(|test| test.selects_subjects(relation))
    {
        return catalog.relations().iter().len();
    }
    let count = |set: Arc<RowSet>| {
        tests.iter().map(|test| count_matches(&set, test)).min().unwrap_or(set.rows.len())
    };
    select_sets(catalog, relation, &tests).into_iter().map(count).sum()
}

/// Returns the rows of each set that pass its most selective test, or all rows without tests.
fn list_candidates(sets: Vec<Arc<RowSet>>, tests: &[KeyTest<'_>]) -> Candidates {
    let mut candidates = Vec::new();
    for set in sets {
        let mut positions = Vec::new();
        if let Some(test) = tests.iter().min_by_key(|test| count_matches(&set, test)) {
            for value in &test.values {
                positions.extend_from_slice(set.look_up(test.column, value));
            }
            positions.sort_unstable();
        } else {
            positions.extend(0..set.rows.len());
        }
        candidates.extend(positions.into_iter().map(|position| (set.clone(), position)));
    }
    candidates
}

/// Whether the query reads `column`. A request without a column mask reads all columns.
fn is_read(request: &ScanRequest<'_>, column: usize) -> bool {
    request.columns.is_none_or(|read| read[column])
}

/// Fails if the query reads a relation or a column that is unavailable to this caller.
fn authorize_scan(
    catalog: &CatalogSnapshot,
    request: &ScanRequest<'_>,
    access: SourceAccess,
) -> SqlResult<()> {
    let relation = find_scanned_relation(request);
    if CONNECTION_RELATIONS.contains(&relation.name) {
        return Err(refuse_connection_state());
    }
    if relation.name == "pg_authid" && access != SourceAccess::Full {
        let message = "permission denied for table pg_authid";
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    for (position, column) in relation.columns.iter().enumerate() {
        if column.is_source && is_read(request, position) && !ROW_FILTERS.contains(&column.name) {
            authorize_source(access, &format!("{}.{}", relation.name, column.name))?;
        }
        // PostgreSQL's value of such a column depends on the installation, so a migration that
        // tests it could take the wrong branch.
        if column.is_unrecorded
            && request.columns.is_some_and(|read| read[position])
            && catalog.is_in_planner
        {
            let what = format!("a migration that depends on {}.{}", relation.name, column.name);
            return Err(refuse(&what, "Its value is not recorded. Remove the test."));
        }
    }
    Ok(())
}

/// Returns the next page of matching rows. The first call selects the candidate rows, and later
/// calls resume from the position in the request's cursor.
pub(super) fn read_page(
    catalog: &CatalogSnapshot,
    request: &ScanRequest<'_>,
    context: &mut dyn SystemContext,
) -> SqlResult<ScanPage> {
    let relation = find_scanned_relation(request);
    let access = context.source_access();
    authorize_scan(catalog, request, access)?;

    let tests = list_key_tests(request);
    context.meter().report_path(ScanPath { access: "catalog scan", index: None });
    context.meter().spend(tests.iter().map(|test| test.values.len()).sum())?;
    let resumed = request.cursor.as_deref().and_then(|it| it.downcast_ref::<ScanPosition>());
    let mut position = if let Some(position) = resumed {
        position.clone()
    } else {
        catalog.charge_loading(context)?;
        let sets = if relation.name == "pg_settings" {
            vec![Arc::new(build_settings(relation, context)?)]
        } else {
            select_sets(catalog, relation, &tests)
        };
        for set in &sets {
            context.charge_build((relation.oid, set.described), set.build_units)?;
        }
        let candidates = list_candidates(sets, &tests);
        context.meter().spend(candidates.len())?;
        ScanPosition { candidates: Rc::new(candidates), next: 0 }
    };

    let mut page = ScanPage::default();
    while page.rows.len() < request.rows_wanted.max(1) {
        let Some((set, index)) = position.candidates.get(position.next) else { return Ok(page) };
        position.next += 1;
        let row = &set.rows[*index];
        if !tests.iter().all(|test| test.values.contains(&row.values[test.column])) {
            continue;
        }
        // `information_schema` shows an unprivileged role only the objects that it can use.
        if matches!(access, SourceAccess::Denied | SourceAccess::Owned)
            && relation.schema == INFORMATION_SCHEMA
        {
            context.meter().spend(VISIBILITY_UNITS)?;
            if !catalog.can_see(context.role(), row.subject) {
                continue;
            }
        }
        page.rows.push(copy_row(catalog, request, row, context)?);
    }
    page.next = Some(Rc::new(position));
    Ok(page)
}

/// Copies the columns that the query reads, and redacts SQL source unless the caller has full
/// access. Unread columns stay null, because `authorize_scan` has not checked them.
fn copy_row(
    catalog: &CatalogSnapshot,
    request: &ScanRequest<'_>,
    row: &CatalogRow,
    context: &mut dyn SystemContext,
) -> SqlResult<StoredRow> {
    let columns = &find_scanned_relation(request).columns;
    // Values are shared, so their size does not matter.
    context.meter().count_read(0)?;
    let mut values = vec![SqlValue::Null; columns.len()];
    for (position, value) in row.values.iter().enumerate() {
        if !is_read(request, position) {
            continue;
        }
        let column = &columns[position];
        if column.is_source && !value.is_null() && ROW_FILTERS.contains(&column.name) {
            authorize_source(context.source_access(), column.name)?;
        }
        let subject = if column.is_printed { value } else { &row.values[0] };
        let is_redacted = column.is_source && !can_read_literals(catalog, context, subject);
        values[position] = if is_redacted && column.is_printed && !value.is_null() {
            // The value is only a reference, which the query later expands into SQL. The mark tells
            // that expansion to hide the literals.
            SqlValue::text(format!("{value}{REDACTED_MARK}"))
        } else if is_redacted {
            let bytes = SqlValue::count_bytes(std::slice::from_ref(value));
            context.meter().spend(bytes / REDACTED_BYTES_PER_UNIT)?;
            redact_value(column.name, value)
        } else if let Some(live) = LiveColumn::find(column.name) {
            live.read(catalog, row, context)?.unwrap_or_else(|| value.clone())
        } else {
            value.clone()
        };
    }
    // Compute the time-dependent columns of a time zone from its name, which is column 0.
    if request.table.definition.name == TIME_ZONES
        && (1..columns.len()).any(|it| is_read(request, it))
    {
        context.meter().spend(TIME_ZONE_UNITS)?;
        let zone = aerodb_sql::SessionZone::find(&row.values[0].to_string())?;
        values[1..].clone_from_slice(&zone.describe(context.now_micros()));
    }
    Ok(StoredRow { key: "".into(), values })
}
