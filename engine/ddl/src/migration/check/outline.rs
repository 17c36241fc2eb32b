//! Divides a file into statements, so that `aerodb check` can report more than its first error.
//!
//! When a range of statements fails, the check divides it and tries each piece, until the failing
//! statement stands alone. The statements around that one are still applied.
//!
//! Each piece is a migration of its own, which would drop its temporary tables. They are therefore
//! created as ordinary tables, and dropped after the last piece.

use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_sql::SqlResult;

use crate::commands::script::{StatementKind, classify_script};
use crate::commands::table_copies::{
    creates_temporary_object, expand_table, release_temporary_names, render_drops,
};
use crate::migration::copies::{ExpandedCopies, expand_copies};

/// The statements of a file, without transaction control.
pub struct FileOutline {
    pub(super) statements: Vec<OutlinedStatement>,
    /// The temporary tables that the applied parts have left.
    temporary: BTreeSet<String>,
}

#[derive(Clone)]
pub(super) struct OutlinedStatement {
    pub(super) file: String,
    pub(super) line: u64,
    pub(super) text: String,
    /// The original statement and rows, if it is a `COPY`.
    copy: Option<String>,
    pub(super) role: StatementRole,
    /// PostgreSQL's command tag.
    command: String,
}

impl OutlinedStatement {
    /// Updates the `temporary` tables. If the statement creates one, returns its lasting form.
    fn expand(&self, temporary: &mut BTreeSet<String>) -> Option<String> {
        if self.command == "CREATE TABLE" && creates_temporary_object(&self.text) {
            return expand_table(&self.text, temporary);
        }
        release_temporary_names(&self.command, &self.text, temporary);
        None
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StatementRole {
    /// It applies to the rest of the file.
    Setting,
    Definition,
    /// A `DO` block that only reads and writes rows.
    DataBlock,
    /// A `SELECT`, a `CALL` or another `DO` block, which can create definitions.
    Call,
    Data,
}

impl FileOutline {
    /// Fails if the file cannot be split.
    pub fn read(name: &str, content: &str) -> SqlResult<Self> {
        let ExpandedCopies { script, originals } = expand_copies(content)?;
        let mut statements = Vec::new();
        for statement in classify_script(&script)? {
            let role = match (statement.kind, statement.command.as_str()) {
                (StatementKind::Begin | StatementKind::Commit | StatementKind::Rollback, _) => {
                    continue;
                }
                (_, "SET" | "RESET") => StatementRole::Setting,
                (StatementKind::Data, "DO") => StatementRole::DataBlock,
                (_, "SELECT" | "CALL" | "DO") => StatementRole::Call,
                (StatementKind::Definition, _) => StatementRole::Definition,
                _ => StatementRole::Data,
            };
            statements.push(OutlinedStatement {
                file: name.to_owned(),
                line: statement.position.line,
                text: statement.text.to_owned(),
                copy: originals.get(&statement.offset_in(&script)).copied().map(str::to_owned),
                role,
                command: statement.command,
            });
        }
        Ok(Self { statements, temporary: BTreeSet::new() })
    }

    /// The positions of all statements.
    pub fn span(&self) -> Range<usize> {
        0..self.statements.len()
    }

    /// A script with the statements of `part` and the settings before them. Blank lines keep each
    /// statement at its original line number.
    pub fn render(&self, part: &Range<usize>) -> String {
        let mut script = String::new();
        let mut line = 1;
        let mut temporary = self.temporary.clone();
        for (position, statement) in self.statements[..part.end].iter().enumerate() {
            if position < part.start && statement.role != StatementRole::Setting {
                continue;
            }
            script.extend((line..statement.line).map(|_| '\n'));
            let text = match (&statement.copy, statement.expand(&mut temporary)) {
                (Some(copy), _) => copy.clone(),
                (None, Some(expanded)) => format!("{expanded};"),
                (None, None) => format!("{};", statement.text),
            };
            script.push_str(&text);
            line = line.max(statement.line) + text.matches('\n').count() as u64;
        }
        script
    }

    /// Records that `part` has been applied.
    pub fn accept(&mut self, part: Range<usize>) {
        for statement in &self.statements[part] {
            statement.expand(&mut self.temporary);
        }
    }

    /// A script that drops the temporary tables of the applied parts, if there are any.
    pub fn render_cleanup(&self) -> Option<String> {
        (!self.temporary.is_empty()).then(|| render_drops(&self.temporary))
    }

    /// Divides a `part` that has failed, so that the statement on `line` stands alone. Without a
    /// line, the one in the middle does.
    pub fn divide(&self, part: Range<usize>, line: Option<u64>) -> Vec<Range<usize>> {
        let on_line =
            line.and_then(|line| part.clone().rfind(|at| self.statements[*at].line <= line));
        let suspect = on_line.unwrap_or(part.start.midpoint(part.end));
        let parts =
            [part.start..suspect, suspect..part.end.min(suspect + 1), suspect + 1..part.end];
        parts.into_iter().filter(|it| !it.is_empty()).collect()
    }
}
