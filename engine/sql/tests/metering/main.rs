//! Calls every built-in function and cast with extreme arguments, and checks that CPU time and
//! memory stay proportional to what is charged. It is a separate binary because of its allocator.

#![allow(clippy::unwrap_used)]

mod samples;
mod usage;

use std::sync::Arc;

use aerodb_sql::testing::{BuiltInOverload, MemoryDatabase, cast_value};
use aerodb_sql::{
    EnumType, ErrorKind, RowType, SqlLimits, SqlResult, SqlSession, SqlStatement, SqlType,
    SqlValue, StructuredType, TimeKind,
};

use samples::list_samples;

const LIMITS: SqlLimits = SqlLimits { steps_max: 50_000, ..SqlLimits::WRITING };
/// A work unit stands for 50 ns in a fully optimized build.
const UNIT_NS_MAX: u64 = if cfg!(debug_assertions) { 20_000 } else { 2_000 };
/// Allocated bytes for each byte that is charged or passed as an argument.
const MEMORY_RATIO_MAX: usize = 12;
/// What any call may use without being charged.
const FREE_UNITS: u64 = 1_000;
const FREE_BYTES: usize = 512 << 10;
/// The combinations of arguments for one signature. It covers all pairs of strings.
const COMBINATIONS_MAX: usize = 600;
/// A prime by which combinations are numbered, so that a part of them varies every argument.
const COMBINATION_STRIDE: usize = 1_000_003;
/// A call must exceed a bound this many times in a row, which rules out noise and lazy statics.
const ATTEMPTS: usize = 3;

const PADDED: SqlType = SqlType::Structured(StructuredType::Char(Some(1_024)));

fn build_wide_row() -> SqlType {
    let fields = (0..200).map(|n| (format!("k{n}"), SqlType::Text));
    let fields = fields.chain([("a".to_owned(), PADDED.to_array())]);
    SqlType::Row(RowType::new(fields.collect()).unwrap())
}

fn list_overloads() -> Vec<BuiltInOverload> {
    use SqlType::*;
    let labels = (0..1_000).map(|n| format!("label{n}")).collect();
    let labels =
        Enum(Arc::new(EnumType { schema: String::new(), name: "labels".to_owned(), labels }));
    let elements = [Citext, Numeric(None), Jsonb, Float8.to_array(), labels, build_wide_row()];
    BuiltInOverload::list_all(&elements, &build_wide_row()).unwrap()
}

/// The types of all parameters and those with a modifier, with their samples.
fn list_types(overloads: &[BuiltInOverload]) -> Vec<(SqlType, Vec<SqlValue>)> {
    use SqlType::*;
    let (scaled, rounded) =
        (Numeric(Some((1_000, 900))), RoundedTimestamp { has_zone: true, digits: 0 });
    let others = [
        Dynamic,
        Varchar(9),
        PADDED.to_array(),
        PADDED,
        scaled.to_array(),
        scaled,
        rounded,
        RoundedTime { kind: TimeKind::Interval, digits: 0 },
        Structured(StructuredType::Bits(1)),
        Structured(StructuredType::MacAddress),
        Structured(StructuredType::MacAddress8),
        Structured(StructuredType::TimeTz),
    ];
    let mut types = Vec::new();
    for sql_type in overloads.iter().flat_map(|it| &it.parameters).chain(&others) {
        if types.iter().all(|(known, _)| known != sql_type) {
            types.push((sql_type.clone(), list_samples(sql_type)));
        }
    }
    types
}

/// Describes what `call` used, if that is out of proportion or it panicked.
fn find_excess(
    arguments: &[SqlValue],
    call: impl Fn(&mut SqlSession<'_>) -> SqlResult<()>,
) -> Option<String> {
    let attempts = (0..ATTEMPTS).map(|_| {
        MemoryDatabase { limits: LIMITS, ..Default::default() }.with_session(|session| {
            let (result, ns, bytes) = usage::measure(|| call(session));
            // A charge beyond the limit must have prevented its work.
            let units = session.meter().units().min(LIMITS.steps_max);
            let charged = session.meter().peak_bytes() + SqlValue::count_bytes(arguments);
            if let Some(panic) = result.err().filter(|error| error.kind == ErrorKind::Panic) {
                return Some(panic.to_string());
            }
            let is_excessive = ns > (FREE_UNITS + units) * UNIT_NS_MAX
                || bytes > FREE_BYTES + charged * MEMORY_RATIO_MAX;
            is_excessive.then(|| {
                format!("{} µs for {units} work units, {bytes} bytes for {charged}", ns / 1_000)
            })
        })
    });
    let excess = attempts.collect::<Option<Vec<_>>>()?.pop()?;
    let shown: Vec<_> = arguments.iter().map(|it| format!("{:.16}", it.to_string())).collect();
    Some(format!("{shown:?}: {excess}"))
}

#[test]
fn built_ins_are_charged_for_their_work() {
    let overloads = list_overloads();
    let (types, mut failures) = (list_types(&overloads), Vec::new());
    for overload in &overloads {
        let find = |wanted: &SqlType| &types.iter().find(|it| it.0 == *wanted).unwrap().1;
        let choices: Vec<_> = overload.parameters.iter().map(find).collect();
        let count: usize = choices.iter().map(|samples| samples.len()).product();
        let excess = (0..count.min(COMBINATIONS_MAX)).find_map(|number| {
            let (mut rest, mut arguments) = (number * COMBINATION_STRIDE, Vec::new());
            for samples in &choices {
                arguments.push(samples[rest % samples.len()].clone());
                rest /= samples.len();
            }
            find_excess(&arguments, |session| overload.call(session, &arguments))
        });
        failures.extend(excess.map(|excess| format!("{} {excess}", overload.name)));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn casts_are_charged_for_their_work() {
    let (types, mut failures) = (list_types(&list_overloads()), Vec::new());
    for (source, samples) in &types {
        for (target, _) in &types {
            let excess = samples.chunks(1).find_map(|value| {
                find_excess(value, |session| {
                    cast_value(session, &value[0], (source, target)).map(drop)
                })
            });
            failures.extend(excess.map(|excess| format!("{source} to {target} {excess}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn hash_tables_use_about_the_memory_that_they_count() {
    // Just over a power of two, where an array that doubles is half empty.
    let numbers =
        "(select a * 129 + b as n from generate_series(0, 128) a, generate_series(0, 128) b)";
    for source in [
        format!("select count(*) from (select n, sum(n), max(n) from {numbers} x group by n) y"),
        format!("select count(*) from (select distinct n, -n from {numbers} x) y"),
        format!("select count(y.n) from {numbers} x left join {numbers} y on y.n = x.n"),
    ] {
        let statement = SqlStatement::parse(&source).unwrap();
        MemoryDatabase { limits: SqlLimits::READING, ..Default::default() }.with_session(
            |session| {
                let (result, _, bytes) = usage::measure(|| session.execute(&statement, &[]));
                assert_eq!(result.unwrap().rows, [[SqlValue::Int(129 * 129)]]);
                let counted = session.meter().peak_bytes();
                assert!(bytes < counted * 5 / 4, "{source}: {bytes} bytes for {counted}");
            },
        );
    }
}
