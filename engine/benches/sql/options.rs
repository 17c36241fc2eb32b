//! The command line.

use std::path::PathBuf;

use crate::Result;

pub(crate) const USAGE: &str = "\
Usage: deploy/bench sql [OPTIONS] [FILTER]...

Runs the cases in engine/benches/sql/cases.sql whose names contain a FILTER, or all of them.

  --scale N             Thousands of rows in each large table [default: 30]
  --smoke               Check quickly that the cases work; the same as --scale 1
  --repeat N            Measure each case N times, as for a profiler, and report the fastest
  --save FILE           Save the results as a baseline
  --compare FILE        Compare with a baseline, and fail if a checksum differs
  --record-catalog DIR  Rewrite catalog.bin from the data directory of a stopped node";

const ROWS_PER_SCALE: u64 = 1_000;
const DEFAULT_SCALE: u64 = 30;

#[derive(Default)]
pub(crate) struct Options {
    pub(crate) filters: Vec<String>,
    pub(crate) rows: u64,
    pub(crate) repeat: u32,
    pub(crate) save: Option<PathBuf>,
    pub(crate) compare: Option<PathBuf>,
    pub(crate) record_catalog: Option<PathBuf>,
    pub(crate) shows_help: bool,
}

impl Options {
    pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Self> {
        let mut options =
            Self { rows: DEFAULT_SCALE * ROWS_PER_SCALE, repeat: 1, ..Self::default() };
        while let Some(name) = arguments.next() {
            let mut value = || {
                let next = arguments.next().filter(|next| !next.starts_with("--"));
                next.ok_or_else(|| format!("{name} needs a value"))
            };
            match name.as_str() {
                "--scale" => {
                    options.rows = u64::from(parse_count(&name, &value()?)?) * ROWS_PER_SCALE
                }
                "--smoke" => options.rows = ROWS_PER_SCALE,
                "--repeat" => options.repeat = parse_count(&name, &value()?)?,
                "--save" => options.save = Some(value()?.into()),
                "--compare" => options.compare = Some(value()?.into()),
                "--record-catalog" => options.record_catalog = Some(value()?.into()),
                "--help" | "-h" => options.shows_help = true,
                // `cargo bench` adds this.
                "--bench" => {}
                _ if name.starts_with('-') => {
                    return Err(format!("unknown option {name}\n\n{USAGE}").into());
                }
                _ => options.filters.push(name),
            }
        }
        Ok(options)
    }
}

fn parse_count(name: &str, value: &str) -> Result<u32> {
    match value.parse() {
        Ok(count) if count > 0 => Ok(count),
        _ => Err(format!("invalid {name} {value:?}: expected a positive integer").into()),
    }
}
