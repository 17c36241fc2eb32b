//! Runs a benchmark case: warms it up, measures it, and computes its checksum. A case consists of
//! *runs*, each of which executes its statements once with one row of parameters.

use std::ops::Range;

use aerodb_sql::value::wire::copy::CopyBatch;
use aerodb_sql::value::wire::{ValueDecoder, WireFormat};
use aerodb_sql::{ParameterSpool, SessionZone, SqlType, SqlValue};

use crate::cases::{Binding, Case};
use crate::connection::{Connection, Query};
use crate::leader::Leader;
use crate::report::Measurement;
use crate::rows::{Checksum, CollectedRows};
use crate::{Result, costs};

/// The runs of a case. They are generated in advance, so that this work is not measured.
struct Workload {
    types: Vec<SqlType>,
    runs: Vec<Run>,
}

struct Run {
    statements: Vec<String>,
    values: Vec<SqlValue>,
    batches: Option<Vec<u8>>,
}

impl Workload {
    fn generate(leader: &mut Leader, case: &Case) -> Result<Self> {
        // A case without parameters has one run.
        let mut parameters = CollectedRows { types: Vec::new(), rows: vec![Vec::new()] };
        Connection::open(leader).run_script(&case.parameters, &mut parameters)?;
        let sources = aerodb_sql::split_script(&case.measure)?;
        let statements: Vec<_> = sources.into_iter().map(str::to_owned).collect();
        let runs = parameters.rows.into_iter().map(|values| Run {
            statements: statements.clone(),
            values,
            batches: None,
        });
        Ok(match case.binding {
            Binding::Parameters => Self { types: parameters.types, runs: runs.collect() },
            Binding::CopyBatch => {
                Self { types: Vec::new(), runs: runs.map(pack_batches).collect::<Result<_>>()? }
            }
            Binding::Literals => {
                Self { types: Vec::new(), runs: runs.map(paste_literals).collect::<Result<_>>()? }
            }
        })
    }

    /// Returns the number of rows that `runs` have returned or changed.
    fn execute(
        &self,
        connection: &mut Connection<'_>,
        runs: Range<usize>,
        checksum: &mut Checksum,
    ) -> Result<u64> {
        let mut rows = 0;
        for Run { statements, values, batches } in &self.runs[runs] {
            for source in statements {
                let query =
                    Query { source, types: &self.types, values, batches: batches.as_deref() };
                rows += connection.execute(&query, checksum)?;
            }
        }
        Ok(rows)
    }

    fn measure(&self, connection: &mut Connection<'_>, runs: Range<usize>) -> Result<Measurement> {
        let mut checksum = Checksum::default();
        let mut rows = 0;
        let costs = costs::measure(&mut || {
            rows = self.execute(connection, runs.clone(), &mut checksum)?;
            Ok(())
        })?;
        Ok(Measurement { runs: runs.len() as u64, rows, costs, checksum: checksum.hash })
    }
}

/// Replaces the placeholders in a run's statements with its values, as SQL literals.
fn paste_literals(Run { mut statements, values, .. }: Run) -> Result<Run> {
    // In reverse, because `$1` is a prefix of `$10`.
    for (position, value) in values.iter().enumerate().rev() {
        let literal = match value {
            SqlValue::Int(number) => number.to_string(),
            SqlValue::Text(string) => aerodb_sql::catalog::names::quote_string(string),
            _ => return Err(format!("invalid literal {value:?}: cast it to text").into()),
        };
        for statement in &mut statements {
            *statement = statement.replace(&format!("${}", position + 1), &literal);
        }
    }
    Ok(Run { statements, values: Vec::new(), batches: None })
}

/// Converts a run's only parameter, an array of rows, to the packed rows of `COPY FROM`.
fn pack_batches(Run { statements, values, .. }: Run) -> Result<Run> {
    let [SqlValue::Array(rows)] = &values[..] else { return Err("expected one array".into()) };
    let decoder = ValueDecoder { zone: SessionZone::default(), now_micros: 0 };
    let mut batch = None;
    for row in rows.iter() {
        let SqlValue::Row(row_type, fields) = row else { return Err("expected a row".into()) };
        let batch = batch.get_or_insert_with(|| CopyBatch::new(row_type));
        for ((_, value_type), value) in row_type.fields().iter().zip(fields.iter()) {
            let text = (!value.is_null()).then(|| value.to_string().into_bytes());
            batch.push_field(
                &decoder,
                text.as_deref(),
                value_type,
                WireFormat::Text,
                &mut |_| Ok(()),
            )?;
        }
    }
    let mut spool = ParameterSpool::default();
    spool.append_batch(&batch.ok_or("expected a row")?)?;
    // Wrap the statements in a transaction, because a single command cannot receive row batches.
    let statements = [vec!["begin".to_owned()], statements, vec!["commit".to_owned()]].concat();
    Ok(Run { statements, values: Vec::new(), batches: Some(spool.read(0..spool.len())?) })
}

fn connect<'a>(leader: &'a mut Leader, case: &Case) -> Result<Connection<'a>> {
    let mut connection = Connection::open(leader);
    connection.run_script(&case.setup, &mut Checksum::default())?;
    Ok(connection)
}

/// Runs a case only for its effect.
pub(crate) fn load(leader: &mut Leader, case: &Case) -> Result<()> {
    let workload = Workload::generate(leader, case)?;
    let runs = 0..workload.runs.len();
    workload.execute(&mut connect(leader, case)?, runs, &mut Checksum::default()).map(drop)
}

/// Measures a case `repeat` times on copies of `loaded`, and returns the fastest measurement.
pub(crate) fn run_case(loaded: &Leader, case: &Case, repeat: u32) -> Result<Measurement> {
    let mut leader = loaded.fork()?;
    let workload = Workload::generate(&mut leader, case)?;
    let count = workload.runs.len();
    let is_read = case.check.is_empty();

    let mut measurement = if is_read && case.binding == Binding::Parameters {
        let mut connection = connect(&mut leader, case)?;
        workload.execute(&mut connection, 0..count, &mut Checksum::default())?;
        find_fastest(repeat, |_| workload.measure(&mut connection, 0..count))?
    } else {
        // A write cannot run twice on the same data, and literals must be new to the plan cache.
        // The warm-up therefore uses up a tenth of the runs, and each repetition needs a new copy.
        find_fastest(repeat, |repetition| {
            if repetition > 0 {
                leader = loaded.fork()?;
            }
            let mut connection = connect(&mut leader, case)?;
            workload.execute(&mut connection, 0..count / 10, &mut Checksum::default())?;
            workload.measure(&mut connection, count / 10..count)
        })?
    };
    if is_read != (measurement.costs.log_bytes == 0) {
        return Err("a case needs `-- check:` if it commits a write, and only then".into());
    }

    let mut effect = Checksum::default();
    Connection::open(&mut leader).run_script(&case.check, &mut effect)?;
    measurement.checksum = measurement.checksum.wrapping_add(effect.hash);
    Ok(measurement)
}

/// Calls `measure` with each repetition's number, and returns the result with the least CPU time.
/// Fails if the repetitions return different rows.
fn find_fastest(
    repeat: u32,
    mut measure: impl FnMut(u32) -> Result<Measurement>,
) -> Result<Measurement> {
    let mut fastest = measure(0)?;
    for repetition in 1..repeat {
        let next = measure(repetition)?;
        if !next.has_same_result(&fastest) {
            return Err("the result differs between repetitions".into());
        }
        if next.costs.cpu_ns < fastest.costs.cpu_ns {
            fastest = next;
        }
    }
    Ok(fastest)
}
