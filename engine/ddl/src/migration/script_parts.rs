//! Divides a script of any size into parts, in bounded memory.
//!
//! A part ends between statements, or between the rows of a long `INSERT` or `COPY`. It starts with
//! the settings of earlier parts, which it needs only if it commits by itself. Each piece of an
//! `INSERT` needs the clauses after its last row, so a script is read twice: for its
//! [`ScriptSummary`], and then for its parts.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, CodeFeature, SourcePosition, SqlError, SqlResult};

use super::copies::has_plain_lines;
use super::routing::contains_text;
use crate::commands::script::{ScriptStatement, StatementKind, classify_script};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::statement_scanner::StatementScanner;
use crate::syntax::targets::{InsertStart, copy_target, insert_start};
use crate::syntax::tokens::tokenize;

/// The size at which a part ends. It is chosen so that a part of twice this size, which a long last
/// statement can cause, still runs atomically.
const PART_BYTES: usize = 448 << 10;
/// The maximum size of a script for the planner, and so of a statement that cannot be divided.
const SCRIPT_BYTES_MAX: usize = 4 << 20;
/// The maximum size of the settings that every part repeats.
const SETTINGS_BYTES_MAX: usize = 64 << 10;

/// A part, which is a complete script.
#[derive(Debug)]
pub struct ScriptPart {
    /// Its statements.
    pub sql: String,
    /// Adding this to a line number of `sql` gives the line number in the whole script.
    pub line_offset: i64,
    /// The size of the repeated settings at the start of `sql`.
    pub repeated_bytes: usize,
}

/// The result of the first pass over a script.
#[derive(Clone, Debug, Default)]
pub struct ScriptSummary {
    /// The script's definitions, which can be checked before any part runs.
    pub definitions: String,
    /// Whether it has a `BEGIN`.
    pub has_transaction: bool,
    /// Whether it has a `LOCK`.
    pub locks_tables: bool,
    /// Why its parts cannot commit separately, if a setting prevents that.
    pub unrepeatable_setting: Option<String>,
    /// The number of its parts.
    pub part_count: usize,
    /// Its size, with the rows of each `COPY` counted like those of an `INSERT`.
    expanded_bytes: usize,
    /// What follows the rows of each `INSERT` that is divided.
    insert_tails: Vec<String>,
}

impl ScriptSummary {
    /// Whether the planner accepts the script undivided.
    pub fn fits_one_migration(&self) -> bool {
        self.expanded_bytes <= SCRIPT_BYTES_MAX
    }
}

/// The statement that is being read. Its positions are in [`ScriptSplitter::text`].
#[derive(Default)]
struct OpenStatement {
    start: usize,
    line: u64,
    /// What precedes the rows of an `INSERT ... VALUES`.
    insert_head: Option<String>,
    /// The end of its latest row.
    row_end: usize,
    is_divided: bool,
}

/// Takes the bytes of a script, and returns its parts.
#[derive(Default)]
pub struct ScriptSplitter {
    scanner: StatementScanner,
    /// The bytes since the last parenthesis, semicolon or line break.
    segment: Vec<u8>,
    /// The current part.
    text: String,
    /// The bytes that the `COPY` rows of `text` would gain as an `INSERT`. Counting them gives a
    /// part the same number of rows in either form.
    expansion_bytes: usize,
    line_offset: i64,
    repeated_bytes: usize,
    /// The line breaks so far.
    lines: u64,
    statement: Option<OpenStatement>,
    /// The `COPY` statement whose rows are being read. The next part repeats it.
    copy_head: Option<String>,
    /// The statements that have changed a setting so far.
    settings: Vec<String>,
    /// The `insert_tails` of the first pass, such as `ON CONFLICT DO NOTHING;`.
    known_tails: Vec<String>,
    summary: ScriptSummary,
    parts: Vec<ScriptPart>,
}

impl ScriptSplitter {
    /// The splitter for the second pass. The first uses the default one, and discards its parts.
    pub fn with_summary(summary: &ScriptSummary) -> Self {
        Self { known_tails: summary.insert_tails.clone(), ..Self::default() }
    }

    /// Takes the next bytes, and returns the parts that they complete.
    pub fn push(&mut self, mut bytes: &[u8]) -> SqlResult<Vec<ScriptPart>> {
        while !bytes.is_empty() {
            // Cut after each byte at which a statement or a row can start or end. In `COPY` data
            // and in a `--` comment, only the line break matters.
            let end = if self.copy_head.is_some() || self.scanner.has_line_comment {
                memchr::memchr(b'\n', bytes)
            } else {
                bytes.iter().position(|byte| matches!(byte, b'\n' | b'(' | b')' | b';'))
            };
            let (taken, rest) = bytes.split_at(end.map_or(bytes.len(), |at| at + 1));
            self.segment.extend_from_slice(taken);
            bytes = rest;
            if self.text.len() + self.segment.len() > SCRIPT_BYTES_MAX {
                return Err(self.locate(exceed("one statement", SCRIPT_BYTES_MAX)));
            }
            if end.is_some() {
                self.take_segment().map_err(|error| self.locate(error))?;
            }
        }
        Ok(std::mem::take(&mut self.parts))
    }

    /// Ends the script, and returns its remaining parts.
    pub fn finish(mut self) -> SqlResult<(Vec<ScriptPart>, ScriptSummary)> {
        let mut parts = self.push(b"\n")?;
        if self.statement.is_some() {
            parts.extend(self.push(b";")?);
        }
        if self.statement.is_some()
            || self.copy_head.is_some()
            || self.scanner.open_context().is_some()
        {
            let message =
                "the file ends inside a statement or the rows of a COPY: it is incomplete";
            return Err(self.locate(SqlError::new(sqlstate::SYNTAX_ERROR, message)));
        }
        self.end_part("");
        parts.append(&mut self.parts);
        Ok((parts, self.summary))
    }

    fn locate(&self, mut error: SqlError) -> SqlError {
        error.position = Some(SourcePosition { line: self.lines + 1, column: 1 });
        error
    }

    /// Moves the completed segment to the current part, and ends the part if it is full.
    fn take_segment(&mut self) -> SqlResult<()> {
        let segment = String::from_utf8(std::mem::take(&mut self.segment)).ok();
        let Some(segment) = segment.filter(|text| !text.contains('\0')) else {
            let message = "the line is not valid UTF-8; save the file as UTF-8";
            return Err(SqlError::new(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, message));
        };
        self.text += &segment;
        self.summary.expanded_bytes += segment.len();
        let is_copy_row = self.copy_head.is_some();
        if !is_copy_row && !self.scanner.has_line_comment {
            self.read_code(&segment)?;
        }
        if segment.ends_with('\n') {
            self.lines += 1;
            self.scanner.has_line_comment = false;
        }
        if is_copy_row {
            self.read_copy_row(&segment);
        }
        let is_in_comment = self.scanner.has_line_comment || self.scanner.open_context().is_some();
        if self.statement.is_none() && self.copy_head.is_none() && !is_in_comment && self.is_full()
        {
            self.end_part("");
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.text.len() + self.expansion_bytes >= PART_BYTES
    }

    /// Completes the current part, and starts the next with the settings and `head`.
    fn end_part(&mut self, head: &str) {
        let settings = self.settings.concat();
        let repeated_bytes = std::mem::replace(&mut self.repeated_bytes, settings.len());
        let next = settings + head;
        let next_offset = self.lines.cast_signed() - next.matches('\n').count() as i64;
        let sql = std::mem::replace(&mut self.text, next);
        self.parts.push(ScriptPart { sql, line_offset: self.line_offset, repeated_bytes });
        self.line_offset = next_offset;
        self.expansion_bytes = 0;
        self.summary.part_count += 1;
    }

    fn read_copy_row(&mut self, row: &str) {
        if row.trim_end_matches(['\r', '\n']) == "\\." {
            self.copy_head = None;
            return;
        }
        // Estimate the row's growth as `('a','b'),`: 5 bytes for the parentheses, the comma and the
        // first cell's quotes, 2 for each further cell's quotes, and 1 for each doubled quote.
        let gained = 5 + 2 * row.matches('\t').count() + row.matches('\'').count();
        self.expansion_bytes += gained;
        self.summary.expanded_bytes += gained;
        if self.is_full()
            && let Some(head) = self.copy_head.clone()
            && copy_target(&head).is_some_and(|(_, options)| has_plain_lines(options))
        {
            self.text += "\\.\n";
            self.end_part(&head);
        }
    }

    /// Scans `segment`, which was just appended to `text`, for the start or end of a statement or
    /// of a `VALUES` row.
    fn read_code(&mut self, segment: &str) -> SqlResult<()> {
        let mut at = 0;
        if self.statement.is_none() {
            at = self.scanner.skip_blanks(segment.as_bytes(), 0);
            // A psql command such as `\connect` ends with its line, so skip it like a comment.
            self.scanner.has_line_comment |= segment[at..].starts_with('\\');
            if at == segment.len() || self.scanner.has_line_comment {
                return Ok(());
            }
        }
        let mut statement = self.statement.take().unwrap_or_else(|| OpenStatement {
            start: self.text.len() - segment.len() + at,
            line: self.lines + 1,
            ..OpenStatement::default()
        });
        let rows = self.scanner.rows();
        if self.scanner.find_end(segment.as_bytes(), at).is_some() {
            self.scanner.next_statement();
            return self.end_statement(&statement);
        }
        if self.scanner.rows() > rows {
            self.begin_row(&mut statement);
        } else if segment.ends_with(')')
            && self.scanner.is_between_rows()
            && !self.scanner.has_line_comment
        {
            statement.row_end = self.text.len();
        }
        self.statement = Some(statement);
        Ok(())
    }

    /// Called after the parenthesis that opens a row of `VALUES`. If the `INSERT` has become too
    /// long, ends it after the previous row, and repeats its head in the next part.
    fn begin_row(&mut self, statement: &mut OpenStatement) {
        let source = &self.text[statement.start..];
        if self.scanner.rows() == 1 {
            let is_insert = matches!(insert_start(source), InsertStart::Rows(_));
            statement.insert_head = is_insert.then(|| source.to_owned());
        } else if source.len() >= PART_BYTES
            && let Some(head) = &statement.insert_head
            && tokenize(&self.text[statement.row_end..]).first().is_some_and(|it| it.is(","))
        {
            // The number of divided inserts so far is this one's index. The first pass knows no
            // tails yet, but its parts are discarded.
            let tail = self.known_tails.get(self.summary.insert_tails.len());
            self.text.replace_range(statement.row_end.., tail.map_or(";", String::as_str));
            self.end_part(head);
            statement.start = self.text.len() - head.len();
            statement.is_divided = true;
        }
    }

    /// Handles the semicolon of `statement`: saves the tail of a divided `INSERT`, starts reading
    /// the rows of a `COPY`, or records any other statement.
    fn end_statement(&mut self, statement: &OpenStatement) -> SqlResult<()> {
        if statement.is_divided {
            let tail = &self.text[statement.row_end..];
            if !starts_with_any(tail, &[";", "on conflict", "returning"]) {
                return Err(refuse(
                    "this clause in an INSERT of this size",
                    "Split the statement.",
                ));
            }
            self.summary.insert_tails.push(tail.to_owned());
        }
        if statement.insert_head.is_some() {
            return Ok(());
        }
        let source = self.text[statement.start..].to_owned();
        if copy_target(&source).is_some() {
            self.copy_head = Some(source + "\n");
            return Ok(());
        }
        classify_script(&source)?.iter().try_for_each(|it| self.record(it, statement.line))
    }

    /// Records `BEGIN` and DDL in the summary, and saves settings for later parts to repeat.
    fn record(&mut self, statement: &ScriptStatement<'_>, line: u64) -> SqlResult<()> {
        let facts = match statement.command.as_str() {
            "SELECT" => CodeFacts::of_script(statement.text),
            _ => CodeFacts::default(),
        };
        let is_setting = starts_with_any(statement.text, &["set", "reset"])
            || !facts.changed_settings.is_empty();
        let source = format!("{}\n;", statement.text);
        self.summary.locks_tables |= statement.locks_tables();
        match statement.kind {
            StatementKind::Rollback => {
                return Err(refuse("ROLLBACK in a large file", "Remove it."));
            }
            StatementKind::Begin => self.summary.has_transaction = true,
            // `COMMIT` is repeated with the settings, because it ends the `SET LOCAL`s before it.
            kind if kind == StatementKind::Commit || is_setting => {
                // The check of the definitions needs the search path.
                if contains_text(statement.text, "search_path") && !is_computed_setting(&facts) {
                    self.add_definition(&source, line)?;
                }
                self.settings.retain(|known| *known != source);
                self.settings.push(source);
                let bytes: usize = self.settings.iter().map(String::len).sum();
                if is_computed_setting(&facts) || bytes > SETTINGS_BYTES_MAX {
                    self.settings.pop();
                    self.summary.unrepeatable_setting.get_or_insert_with(|| {
                        format!("each part would have to repeat the setting in line {line}")
                    });
                }
            }
            StatementKind::Definition => self.add_definition(&source, line)?,
            _ => {}
        }
        Ok(())
    }

    fn add_definition(&mut self, source: &str, line: u64) -> SqlResult<()> {
        self.summary.definitions += &format!("/* line {line} */ {source}\n");
        if self.summary.definitions.len() > SCRIPT_BYTES_MAX {
            return Err(exceed("the definitions of a file", SCRIPT_BYTES_MAX));
        }
        Ok(())
    }
}

fn exceed(what: &str, bytes_max: usize) -> SqlError {
    let message = format!("{what} can have at most {bytes_max} bytes");
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
}

/// Whether a statement that changes a setting can have another effect when it is repeated.
fn is_computed_setting(facts: &CodeFacts) -> bool {
    facts.relations().next().is_some()
        || facts.has(CodeFeature::RelativeTime)
        || facts.calls.iter().any(|call| !call.can_mean("pg_catalog", "set_config"))
}

fn starts_with_any(text: &str, phrases: &[&'static str]) -> bool {
    StatementCursor::new(text, &tokenize(text)).eat_any(phrases).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(script: &str) -> SqlResult<Vec<ScriptPart>> {
        let mut first = ScriptSplitter::default();
        first.push(script.as_bytes())?;
        let mut second = ScriptSplitter::with_summary(&first.finish()?.1);
        let mut parts = Vec::new();
        for chunk in script.as_bytes().chunks(1_001) {
            parts.extend(second.push(chunk)?);
        }
        parts.extend(second.finish()?.0);
        Ok(parts)
    }

    #[test]
    fn each_piece_of_an_insert_has_its_settings_and_clauses() {
        let row = format!("('é); -- {}', f(1))", "x".repeat(100_000));
        let rows = [row.as_str(); 12].join(", -- (a);\n");
        let script = format!("set a = 1;\ninsert into t values {rows} on conflict (a) do nothing");
        let parts = split(&script).unwrap();
        let counts: Vec<_> = parts.iter().map(|part| part.sql.matches(&row).count()).collect();

        // Five rows of 100 kB exceed `PART_BYTES`.
        assert_eq!(counts, [5, 5, 2]);
        for part in &parts {
            let statements = classify_script(&part.sql).unwrap();
            assert_eq!(statements[0].text.trim(), "set a = 1");
            assert!(statements[1].text.trim().ends_with("f(1)) on conflict (a) do nothing"));
        }
        assert_eq!(parts[1].line_offset, 5);
        assert!(parts[1].sql[parts[1].repeated_bytes..].starts_with("insert"));
    }

    #[test]
    fn each_piece_of_a_copy_is_complete() {
        let rows = format!("it's;\t{}\n", "x".repeat(100_000)).repeat(7);
        let parts = split(&format!("\\restrict a\ncopy t from stdin;\n{rows}\\.\n")).unwrap();
        assert_eq!(parts.len(), 2);
        for part in parts {
            assert!(part.sql.contains("copy t from stdin;\nit's") && part.sql.contains("x\n\\.\n"));
        }
    }

    #[test]
    fn only_constant_settings_are_repeated() {
        let is_repeatable = |script: &str| {
            let mut splitter = ScriptSplitter::default();
            splitter.push(script.as_bytes()).unwrap();
            splitter.finish().unwrap().1.unrepeatable_setting.is_none()
        };
        assert!(is_repeatable("SELECT pg_catalog.set_config('search_path', '', false);"));
        assert!(!is_repeatable("select set_config('seed.id', random()::text, false);"));
    }

    #[test]
    fn scripts_that_must_not_run_partly_are_refused_in_the_first_pass() {
        for script in ["begin; select 1; rollback;", "select 'a", "copy t from stdin;\n1\n"] {
            assert!(split(script).is_err(), "{script}");
        }
    }
}
