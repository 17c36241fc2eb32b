//! Classifies, hashes and describes SQL without its literal values, so that slow query statistics
//! group the calls that differ only in values.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};

use aerodb_engine::sql::interpreter::RowOperation;
use aerodb_engine::sql::{SqlOrigin, SqlTrace};
use aerodb_proto::{RunSql, SqlCall};

use super::{QueryKind, SHAPE_BYTES_MAX};
use crate::redaction::{RedactedValues, redact_literals};

/// The multiplier of the 64-bit FNV hash.
const FNV_PRIME: u64 = 0x0100_0000_01b3;
/// The number of statements whose shapes each thread remembers.
const RECENT_SHAPES_MAX: usize = 128;

#[derive(Clone, Copy)]
struct RecentShape {
    source_hash: u64,
    shape_hash: u64,
}

thread_local! {
    static RECENT_SHAPES: RefCell<[Option<RecentShape>; RECENT_SHAPES_MAX]> =
        const { RefCell::new([None; RECENT_SHAPES_MAX]) };
}

/// The function that `run` calls, unless it only selects from the rows of an earlier call.
fn find_call(run: &RunSql) -> Option<&SqlCall> {
    run.call.as_ref().filter(|_| run.returned_rows.is_empty())
}

pub(super) fn classify_origin(origin: SqlOrigin<'_>) -> QueryKind {
    match origin {
        SqlOrigin::Write(..) => QueryKind::Write,
        SqlOrigin::Job(_) => QueryKind::Job,
        SqlOrigin::Request(run) if find_call(run).is_some() => QueryKind::Function,
        SqlOrigin::Request(run) if run.is_generated => QueryKind::Rest,
        SqlOrigin::Request(_) => QueryKind::Sql,
    }
}

/// Identifies a shape. For the requests of applications, this allocates nothing.
pub(super) fn hash_origin(origin: SqlOrigin<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    match origin {
        SqlOrigin::Write(table, operation) => {
            return (u64::from(table.definition.id) << 2) | operation as u64;
        }
        SqlOrigin::Request(run) | SqlOrigin::Job(run) => match find_call(run) {
            Some(call) => (&call.schema, &call.name).hash(&mut hasher),
            None if run.is_generated => {
                run.statements.iter().for_each(|it| hasher.write_u64(hash_generated(it)));
            }
            None => return hash_statements(origin, &run.statements),
        },
    }
    hasher.finish()
}

fn hash_value(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Hashes the redacted `statements` of `origin`. A short one that repeats is redacted only once.
fn hash_statements(origin: SqlOrigin<'_>, statements: &[String]) -> u64 {
    let hash_shape = || hash_value((classify_origin(origin), describe_origin(origin)));
    if !matches!(statements, [source] if source.len() <= SHAPE_BYTES_MAX) {
        return hash_shape();
    }
    let source_hash = hash_value((classify_origin(origin), statements));
    RECENT_SHAPES.with_borrow_mut(|shapes| {
        let slot = &mut shapes[source_hash as usize % RECENT_SHAPES_MAX];
        slot.take_if(|recent| recent.source_hash != source_hash);
        slot.get_or_insert_with(|| RecentShape { source_hash, shape_hash: hash_shape() }).shape_hash
    })
}

/// Hashes generated SQL without its values. It has no comments or escape strings.
fn hash_generated(sql: &str) -> u64 {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(FNV_PRIME);
    let (mut hash, mut bytes) = (0, sql.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'0'..=b'9' | b'$' => {}
            b'\'' => while bytes.next().is_some_and(|it| it != b'\'') {},
            b'"' => hash = bytes.by_ref().take_while(|it| *it != b'"').fold(hash, mix),
            _ => hash = mix(hash, byte),
        }
    }
    hash
}

pub(super) fn describe_origin(origin: SqlOrigin<'_>) -> String {
    let mut text = match origin {
        SqlOrigin::Write(table, operation) => {
            let verb = match operation {
                RowOperation::Insert => "insert into",
                RowOperation::Update => "update",
                RowOperation::Delete => "delete from",
            };
            format!("{verb} {}", table.qualified_name())
        }
        SqlOrigin::Request(run) | SqlOrigin::Job(run) => match find_call(run) {
            Some(call) => format!("{}.{}()", call.schema, call.name),
            None => redact_statements(&run.statements),
        },
    };
    text.truncate(text.floor_char_boundary(SHAPE_BYTES_MAX));
    text
}

/// Reads only the start of a long script, which bounds the cost for the decide task.
fn redact_statements(statements: &[String]) -> String {
    let mut redacted = String::new();
    let mut bytes_left = 4 * SHAPE_BYTES_MAX;
    for (position, statement) in statements.iter().enumerate() {
        if position > 0 {
            redacted.push_str("; ");
        }
        let start = &statement[..statement.floor_char_boundary(bytes_left)];
        redacted.push_str(redact_literals(start, RedactedValues::All).trim());
        bytes_left = bytes_left.saturating_sub(statement.len());
        if bytes_left == 0 {
            break;
        }
    }
    redacted
}

/// Summarizes how each table was read.
pub(super) fn describe_plan(trace: &SqlTrace) -> String {
    let scans = trace.scans.iter().map(|scan| match &scan.path.index {
        Some(index) => format!("{}: {} {index}", scan.collection, scan.path.access),
        None => format!("{}: {}", scan.collection, scan.path.access),
    });
    let mut plan = scans.collect::<Vec<_>>().join("; ");
    plan.truncate(plan.floor_char_boundary(SHAPE_BYTES_MAX));
    if plan.is_empty() { "no scan".to_owned() } else { plan }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_statements_differ_by_names_but_not_by_values() {
        let hash = hash_generated(r#"select "a'1" from t where b = 'x' limit 5"#);
        assert_eq!(hash, hash_generated(r#"select "a'1" from t where b = 'it''s "' limit 70"#));
        assert_ne!(hash, hash_generated(r#"select "a'2" from t where b = 'x' limit 5"#));
        assert_ne!(hash, hash_generated(r#"select "a'1" from t where b > 'x' limit 5"#));
    }

    #[test]
    fn remembered_shapes_equal_computed_ones() {
        let hash = |source: String| {
            let run = RunSql { statements: vec![source], ..RunSql::default() };
            hash_origin(SqlOrigin::Request(&run))
        };
        for number in 0..2 * RECENT_SHAPES_MAX {
            assert_eq!(hash(format!("select {number}")), hash("select 0".to_owned()));
            assert_ne!(hash(format!("select a, {number}")), hash("select 0".to_owned()));
        }
    }

    #[test]
    fn a_literal_that_is_cut_off_is_still_removed() {
        let long = format!("select '{}'", "é".repeat(4 * SHAPE_BYTES_MAX));
        let statements = ["select 12".to_owned(), long, "select 3".to_owned()];
        assert_eq!(redact_statements(&statements), "select ?; select '?'");
    }
}
