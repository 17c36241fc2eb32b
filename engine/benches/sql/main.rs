//! Benchmarks SQL on the engine alone: planning, execution and storage, without the network, Raft
//! or fsync. Run it with `deploy/bench sql`, and add cases to `cases.sql`.

#![allow(clippy::print_stdout, reason = "a benchmark prints its results")]

mod cases;
mod catalog;
mod connection;
mod costs;
mod counting_store;
mod leader;
mod options;
mod report;
mod rows;
mod runner;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use aerodb_engine::vacuum::VacuumScope;
use aerodb_engine::{CompactionResult, VacuumCursor};

use leader::Leader;
use options::Options;
use report::Report;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

fn main() -> ExitCode {
    let thread = std::thread::Builder::new().stack_size(aerodb_sql::SQL_THREAD_STACK_BYTES);
    match thread.spawn(run).expect("cannot start a thread").join() {
        Ok(Ok(())) => return ExitCode::SUCCESS,
        Ok(Err(error)) => eprintln!("error: {error}"),
        Err(panic) => std::panic::resume_unwind(panic),
    }
    ExitCode::FAILURE
}

fn run() -> Result<()> {
    let options = Options::parse(std::env::args().skip(1))?;
    if options.shows_help {
        println!("{}", options::USAGE);
        return Ok(());
    }
    if let Some(data_dir) = &options.record_catalog {
        return catalog::record(data_dir);
    }
    let cases = cases::select(cases::read("cases.sql", options.rows)?, &options.filters)?;
    let mut report = Report::begin(options.rows, options.compare.as_deref())?;

    let mut loaded = Leader::bootstrap()?;
    catalog::create_tables(&mut loaded)?;
    for case in cases::read("load.sql", options.rows)? {
        runner::load(&mut loaded, &case).map_err(|error| format!("{}: {error}", case.name))?;
    }
    // Compact now. Otherwise each case's copy could start a compaction during its measurement.
    let mut cursor = VacuumCursor::new(&VacuumScope::Database);
    while loaded.engine.vacuum_batch(&mut cursor, u64::MAX)? == CompactionResult::Compacted {}

    for case in cases {
        let measurement = runner::run_case(&loaded, &case, options.repeat)
            .map_err(|error| format!("{}: {error}", case.name))?;
        report.add(case.name, measurement);
    }
    report.finish(options.save.as_deref())
}

/// The path of one of the benchmark's files. They are read at run time, so edits need no build.
fn locate(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "benches/sql", name].iter().collect()
}

fn read_file(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()).into())
}
