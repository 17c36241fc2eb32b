//! Reads a file of cases. The header of `cases.sql` describes the format.

use crate::{Result, locate, read_file};

/// The maximum of the placeholder `:count`, so that a larger scale measures the same number of
/// writes on more data.
const COUNT_MAX: u64 = 5_000;

/// How the values of a run (one execution of a case's statements) are passed to those statements.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) enum Binding {
    /// As bound parameters.
    #[default]
    Parameters,
    /// Pasted into the SQL as literals.
    Literals,
    /// As the rows of `COPY FROM`.
    CopyBatch,
}

/// A case, with the SQL of each section.
#[derive(Default)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) binding: Binding,
    pub(crate) parameters: String,
    pub(crate) setup: String,
    pub(crate) measure: String,
    pub(crate) check: String,
}

pub(crate) fn read(file: &str, rows: u64) -> Result<Vec<Case>> {
    let source = String::from_utf8(read_file(&locate(file))?)?
        .replace(":rows", &rows.to_string())
        .replace(":count", &(rows / 10).min(COUNT_MAX).to_string());
    let mut cases: Vec<Case> = Vec::new();
    for block in source.split("\n-- case:").skip(1) {
        let case = parse(block)?;
        if cases.iter().any(|other| other.name == case.name) {
            return Err(format!("{file} has two cases named {}", case.name).into());
        }
        cases.push(case);
    }
    Ok(cases)
}

fn parse(block: &str) -> Result<Case> {
    let mut lines = block.lines().map(str::trim);
    let name = lines.next().unwrap_or_default();
    let mut case = Case { name: name.to_owned(), ..Case::default() };
    let mut stray = String::new();
    let mut section = &mut stray;
    for line in lines {
        match line {
            "-- parameters:" => section = &mut case.parameters,
            "-- literals:" => {
                case.binding = Binding::Literals;
                section = &mut case.parameters;
            }
            "-- copy:" => {
                case.binding = Binding::CopyBatch;
                section = &mut case.parameters;
            }
            "-- setup:" => section = &mut case.setup,
            "-- measure:" => section = &mut case.measure,
            "-- check:" => section = &mut case.check,
            _ if line.is_empty() || line.starts_with("--") => {}
            _ => section.extend([line, "\n"]),
        }
    }
    if !stray.is_empty() || case.measure.is_empty() {
        return Err(format!("{name}: expected `-- measure:`, and no SQL outside a section").into());
    }
    Ok(case)
}

/// Keeps the cases whose names contain one of `filters`, or all if there is no filter.
pub(crate) fn select(mut cases: Vec<Case>, filters: &[String]) -> Result<Vec<Case>> {
    for filter in filters {
        if !cases.iter().any(|case| case.name.contains(filter)) {
            let names: Vec<_> = cases.iter().map(|case| case.name.as_str()).collect();
            return Err(
                format!("no case matches {filter:?}: choose from {}", names.join(", ")).into()
            );
        }
    }
    if !filters.is_empty() {
        cases.retain(|case| filters.iter().any(|filter| case.name.contains(filter)));
    }
    Ok(cases)
}
