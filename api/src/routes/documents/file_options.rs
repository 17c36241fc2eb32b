//! How an imported file is written, where it does not tell by itself: parameters of the request.

use aerodb_file_formats::{DateOrder, DecimalSeparator, TableOptions};

use aerodb_api_core::request::params::QueryParams;
use aerodb_api_http::error::Problem;

/// Lines above the names of columns that can be passed over.
const SKIPPED_LINES_MAX: u64 = 10_000;

/// Options of a file. What is missing is detected.
#[derive(Clone, Debug, Default)]
pub(super) struct FileOptions {
    separator: Option<u8>,
    skip_lines: Option<u64>,
    decimal: Option<DecimalSeparator>,
    dates: Option<DateOrder>,
    /// The field that becomes the id.
    pub(super) id_field: Option<String>,
}

impl FileOptions {
    /// Takes the options out of a request's parameters.
    pub(super) fn take(params: &mut QueryParams) -> Result<Self, Problem> {
        let separators = [("comma", b','), ("semicolon", b';'), ("tab", b'\t'), ("pipe", b'|')];
        let decimals = [("point", DecimalSeparator::Point), ("comma", DecimalSeparator::Comma)];
        let dates = [("day-first", DateOrder::DayFirst), ("month-first", DateOrder::MonthFirst)];
        Ok(Self {
            separator: take_named(params, "separator", &separators)?,
            skip_lines: params.take_number("skip_lines", 0, SKIPPED_LINES_MAX)?,
            decimal: take_named(params, "decimal", &decimals)?,
            dates: take_named(params, "dates", &dates)?,
            id_field: params.take("id_field"),
        })
    }

    /// Takes the one option that JSON has, too.
    pub(super) fn take_id_field(params: &mut QueryParams) -> Self {
        Self { id_field: params.take("id_field"), ..Self::default() }
    }

    /// `table` with these options.
    pub(super) fn apply(&self, table: TableOptions) -> TableOptions {
        let Self { separator, skip_lines, decimal, dates, .. } = *self;
        TableOptions { separator, skip_lines, decimal, dates, ..table }
    }
}

/// The value of a parameter that has one of a few names.
fn take_named<T: Copy>(
    params: &mut QueryParams,
    name: &str,
    values: &[(&str, T)],
) -> Result<Option<T>, Problem> {
    let Some(given) = params.take(name) else { return Ok(None) };
    match values.iter().find(|(value, _)| *value == given) {
        Some((_, value)) => Ok(Some(*value)),
        None => {
            let known: Vec<&str> = values.iter().map(|(value, _)| *value).collect();
            Err(Problem::parameter(name, format!("expected one of: {}", known.join(", "))))
        }
    }
}
