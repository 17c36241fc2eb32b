//! Joins each `COPY ... FROM stdin` of a script and the lines after it into one statement,
//! `COPY ... FROM ROWS 'lines'`. The interpreter reads those lines when the statement runs.

use std::borrow::Cow;
use std::collections::BTreeMap;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::syntax::commands::protocol_commands::ProtocolCommand;
use aerodb_sql::value::wire::copy::{CopyDirection, CopyFormat, CopyOption};
use aerodb_sql::{RowType, SourcePosition, SqlError, SqlResult};

use super::routing::contains_text;
use crate::rendering::quote_always;
use crate::syntax::cursor::refuse;
use crate::syntax::statement_scanner::StatementScanner;
use crate::syntax::targets::{RowTarget, copy_target};

/// A `COPY ... FROM stdin` statement of a script, with the lines of data that follow it.
struct CopyBlock<'s> {
    /// The quoted table and columns.
    target: String,
    options: Vec<CopyOption>,
    /// The line breaks between the start of the statement and its first row.
    line_breaks: String,
    rows: Vec<&'s str>,
}

fn locate_line(mut error: SqlError, line: u64) -> SqlError {
    error.position = Some(SourcePosition { line, column: 1 });
    error
}

/// A script in which each `COPY` and its rows are one statement.
pub(super) struct ExpandedCopies<'s> {
    pub(super) script: Cow<'s, str>,
    /// Each `COPY` with its rows, by the byte offset of its statement in `script`.
    pub(super) originals: BTreeMap<usize, &'s str>,
}

/// Joins each `COPY ... FROM stdin` with its rows, and removes psql's `\restrict` commands.
/// Line numbers are preserved, so that errors point to the original file.
pub(super) fn expand_copies(script: &str) -> SqlResult<ExpandedCopies<'_>> {
    let mut originals = BTreeMap::new();
    if !contains_text(script, "stdin") && !contains_text(script, "\\restrict") {
        return Ok(ExpandedCopies { script: Cow::Borrowed(script), originals });
    }
    let mut scanner = StatementScanner::default();
    let mut lines = (1..).zip(script.split_inclusive('\n'));
    // The script is copied to `output` line by line. `start` is the offset there at which the
    // current statement begins.
    let mut output = String::with_capacity(script.len());
    let mut start = None;
    while let Some((number, line)) = lines.next() {
        let offset = output.len();
        let mut at = 0;
        output += line;
        // Each iteration handles one statement that ends on this line. The line is already in
        // `output`, so a `COPY` is cut off again and replaced.
        loop {
            if start.is_none() {
                at = scanner.skip_blanks(line.as_bytes(), at);
                if ["\\restrict ", "\\unrestrict "].iter().any(|it| line[at..].starts_with(it)) {
                    output.replace_range(offset + at.., "\n");
                    break;
                }
                start = (at < line.len()).then_some(offset + at);
            }
            let Some(first) = start else { break };
            let Some(end) = scanner.find_end(line.as_bytes(), at) else { break };
            scanner.next_statement();
            start = None;
            at = end + 1;
            let Some((target, options)) = copy_target(&output[first..offset + end]) else {
                continue;
            };
            if line[at..].trim_end().contains('\r') {
                let message = "the lines of this COPY end in CR: save the file with LF or CRLF \
                               line endings";
                let error = SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message);
                return Err(locate_line(error, number));
            }
            if !line[at..].trim().is_empty() {
                return Err(locate_line(refuse_copy(), number));
            }
            let options = if options.is_empty() {
                Vec::new()
            } else {
                read_options(&output[first..offset + end]).map_err(|it| locate_line(it, number))?
            };
            let block = CopyBlock {
                target: quote_target(&target),
                options,
                line_breaks: "\n".repeat(output[first..].matches('\n').count()),
                rows: take_rows(&mut lines).map_err(|it| locate_line(it, number))?,
            };
            // A `COPY` without rows leaves only its line breaks.
            let statement = if block.rows.is_empty() {
                block.line_breaks + "\n"
            } else {
                // Find the block's range in `script`. Each line is a slice of `script`, so the
                // difference of their addresses is the line's offset.
                let locate = |line: &str| line.as_ptr().addr() - script.as_ptr().addr();
                let copy_start = locate(line) + line.len() - output[first..].len();
                let copy_end = lines.clone().next().map_or(script.len(), |(_, next)| locate(next));
                originals.insert(first, &script[copy_start..copy_end]);
                render_copy(&block)
            };
            output.truncate(first);
            output += &statement;
            break;
        }
    }
    Ok(ExpandedCopies { script: Cow::Owned(output), originals })
}

fn refuse_copy() -> SqlError {
    refuse("COPY in this form", "Use `aerodb import`, or a connection.")
}

/// Parses the options of a `COPY`. It refuses the binary format, and options that name columns.
fn read_options(statement: &str) -> SqlResult<Vec<CopyOption>> {
    let command = ProtocolCommand::parse(statement)?;
    let ProtocolCommand::CopyFrom { options, condition: None, .. } = command else {
        return Err(refuse_copy());
    };
    let is_supported = |option: &CopyOption| match option.name.as_str() {
        "delimiter" | "null" | "encoding" | "freeze" | "header" | "quote" | "escape" => true,
        "format" => option.values == ["text"] || option.values == ["csv"],
        _ => false,
    };
    if !options.iter().all(is_supported) {
        return Err(refuse_copy());
    }
    let row_type = RowType::new(Vec::new())?;
    // Building the format validates the values of the options.
    CopyFormat::new(&options, &row_type, CopyDirection::FromClient)?;
    Ok(options)
}

/// Whether each line is one row under the `options` of a `COPY`, so that it can be divided there.
pub(super) fn has_plain_lines(options: &str) -> bool {
    !contains_text(options, "csv") && !contains_text(options, "header")
}

/// Consumes the lines up to the end marker, and returns those before it.
fn take_rows<'s>(lines: &mut impl Iterator<Item = (u64, &'s str)>) -> SqlResult<Vec<&'s str>> {
    let mut rows = Vec::new();
    for (_, line) in lines {
        match line.trim_end_matches(['\r', '\n']) {
            "\\." => return Ok(rows),
            row => rows.push(row),
        }
    }
    let message = "the rows of this COPY do not end with `\\.`: the file is incomplete, or that \
                   line was changed";
    Err(SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message))
}

fn quote_target(target: &RowTarget) -> String {
    let quote_all = |names: Vec<&String>, separator: &str| {
        names.into_iter().map(|it| quote_always(it)).collect::<Vec<_>>().join(separator)
    };
    let table = quote_all(target.schema.iter().chain([&target.table]).collect(), ".");
    let columns = quote_all(target.columns.iter().collect(), ", ");
    if columns.is_empty() { table } else { format!("{table} ({columns})") }
}

/// Joins `rows` into the string literal that follows `FROM ROWS`.
pub(super) fn quote_rows(rows: &[&str]) -> String {
    let rows: Vec<_> = rows.iter().copied().map(escape_row).collect();
    quote_string(&(rows.join("\n") + "\n"))
}

/// Escapes the carriage returns and a final backslash in `row`. In a script both are data, but the
/// decoder would end the row at a carriage return, and join two rows at a final backslash.
fn escape_row(row: &str) -> Cow<'_, str> {
    if !row.contains('\r') && !row.ends_with('\\') {
        return Cow::Borrowed(row);
    }
    let mut escaped = String::new();
    let mut characters = row.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => escaped.extend(['\\', characters.next().unwrap_or('\\')]),
            '\r' => escaped.push_str("\\r"),
            other => escaped.push(other),
        }
    }
    Cow::Owned(escaped)
}

/// Renders the statement that replaces `block`. It takes as many lines as the block did.
fn render_copy(block: &CopyBlock<'_>) -> String {
    let CopyBlock { target, line_breaks, .. } = block;
    let render_option = |option: &CopyOption| match option.values.first() {
        Some(value) => format!("{} {}", option.name, quote_string(value)),
        None => option.name.clone(),
    };
    let options = block.options.iter().map(render_option).collect::<Vec<_>>().join(", ");
    let rows = if contains_text(&options, "csv") {
        quote_string(&(block.rows.join("\n") + "\n"))
    } else {
        quote_rows(&block.rows)
    };
    format!("copy {target} from rows{line_breaks}{rows} ({options});\n")
}
