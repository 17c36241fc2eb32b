//! The report of `aerodb check`, which tests whether migration files work in AeroDB. A temporary
//! node applies the files and analyzes their functions and views. This module attributes the node's
//! errors to files, lines and objects.

mod findings;
mod outline;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlState, SqlStatement};
use serde::Serialize;

use crate::commands::blocks::is_defining;
use crate::commands::reader::DefinitionReader;
use crate::model::DefinitionModel;
use crate::planning::lenient::{LenientReader, ObjectKind, StatementAction, StatementSubject};
use crate::syntax::tokens::beginning;
use findings::{CodeFinding, CodeOwner};
pub use findings::{CodeFindings, ReportedError, inspect_code};
pub use outline::FileOutline;
use outline::{OutlinedStatement, StatementRole};

/// One statement that fails, or deserves a warning.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SqlDiagnostic {
    /// The name of the file. It is empty for an object that no statement creates directly.
    pub file: String,
    /// The line in the file.
    pub line: u64,
    /// The object, or the first words of the statement.
    pub object: String,
    /// The code of the error.
    pub sqlstate: String,
    /// What is unsupported or wrong.
    pub message: String,
    /// What to do instead.
    pub alternative: Option<String>,
    /// The earlier refused object whose absence causes this error, if any.
    pub caused_by: Option<String>,
}

/// What a check has found so far.
pub struct CheckReport {
    /// The statements that stop a migration, in the order of the files.
    pub refused: Vec<SqlDiagnostic>,
    /// The statements of functions and blocks that fail if they are reached.
    pub failing: Vec<SqlDiagnostic>,
    /// The statements that work here, but not in PostgreSQL.
    pub warnings: Vec<SqlDiagnostic>,
    /// How many functions were bound.
    pub function_count: usize,
    /// The file after which the check could not continue.
    pub stopped_at: Option<String>,
    /// The accepted statements that define or call something.
    statements: Vec<OutlinedStatement>,
    /// Remembers the refused objects, which explain later errors.
    refusals: LenientReader,
}

impl Default for CheckReport {
    fn default() -> Self {
        Self {
            refused: Vec::new(),
            failing: Vec::new(),
            warnings: Vec::new(),
            function_count: 0,
            stopped_at: None,
            statements: Vec::new(),
            refusals: LenientReader::new(DefinitionReader::new(DefinitionModel::default())),
        }
    }
}

impl SqlDiagnostic {
    fn new(file: &str, line: u64, object: String, error: ReportedError) -> Self {
        let default_hint = match SqlState::decode(&error.sqlstate) {
            sqlstate::UNDEFINED_FUNCTION => {
                Some("Use a supported function or operator, or define a function in SQL.")
            }
            sqlstate::UNDEFINED_OBJECT => {
                Some("Create it first. For the type of an extension, use text or jsonb.")
            }
            _ => None,
        };
        Self {
            file: file.to_owned(),
            line,
            object,
            sqlstate: error.sqlstate,
            message: error.message,
            alternative: error.hint.or(default_hint.map(str::to_owned)),
            caused_by: None,
        }
    }
}

impl CheckReport {
    /// Records an error that no single statement of `file` causes.
    pub fn refuse_file(&mut self, file: &str, error: ReportedError) {
        let line = error.line.unwrap_or(1);
        self.refused.push(SqlDiagnostic::new(file, line, "the file".to_owned(), error));
    }

    /// Records that the node has refused the statement at `position`. It is reclassified as plain
    /// data in `outline`, so that it no longer counts as a setting or a definition.
    pub fn refuse_statement(
        &mut self,
        outline: &mut FileOutline,
        position: usize,
        error: ReportedError,
    ) {
        let statement = &mut outline.statements[position];
        statement.role = StatementRole::Data;
        let subject = StatementSubject::read(&statement.text);
        let cause = SqlError::new(SqlState::decode(&error.sqlstate), &error.message);
        let caused_by = self.refusals.find_cause(&subject, &statement.text, &cause);
        self.refusals.refuse(&statement.text, cause);
        let line = statement.line.max(error.line.unwrap_or_default());
        let diagnostic =
            SqlDiagnostic::new(&statement.file, line, subject.describe(&statement.text), error);
        self.refused.push(SqlDiagnostic { caused_by, ..diagnostic });
    }

    /// Remembers where an applied file has its definitions.
    pub fn add_file(&mut self, outline: FileOutline) {
        self.statements
            .extend(outline.statements.into_iter().filter(|it| it.role != StatementRole::Data));
    }

    /// The `DO` blocks to pass to [`inspect_code`].
    pub fn list_blocks(&self) -> Vec<&str> {
        self.blocks().map(|block| block.text.as_str()).collect()
    }

    fn blocks(&self) -> impl Iterator<Item = &OutlinedStatement> {
        self.statements.iter().filter(|it| it.role == StatementRole::DataBlock)
    }

    /// Records what [`inspect_code`] has found after the last file.
    pub fn add_findings(&mut self, code: CodeFindings) {
        self.function_count = code.function_count;
        let mut found: Vec<_> =
            code.findings.into_iter().filter_map(|it| self.locate(it)).collect();
        found.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
        (self.warnings, self.failing) =
            found.into_iter().partition(|it| it.sqlstate == sqlstate::WARNING);
    }

    /// Finds the file and line of a finding. Returns `None` if it should not be reported.
    fn locate(&self, finding: CodeFinding) -> Option<SqlDiagnostic> {
        let CodeFinding { owner, error } = finding;
        let mut caused_by = None;
        let (statement, object) = match &owner {
            CodeOwner::Function { schema, name, source } => {
                // DDL in a function fails at run time, but works when a migration file calls the
                // function, because the planner then runs it.
                if is_defining(source) && self.is_called_by_file(name) {
                    return None;
                }
                let cause = SqlError::new(SqlState::decode(&error.sqlstate), &error.message);
                caused_by =
                    self.refusals.find_cause(&StatementSubject::read(source), source, &cause);
                let exact = self.statements.iter().rfind(|it| it.text == *source);
                let statement =
                    exact.or_else(|| self.find_creation(ObjectKind::Function, schema, name));
                (statement, format!("function {schema}.{name}"))
            }
            CodeOwner::View { schema, name } => (
                self.find_creation(ObjectKind::View, schema, name),
                format!("view {schema}.{name}"),
            ),
            CodeOwner::Block { position } => {
                let block = self.blocks().nth(*position)?;
                (Some(block), beginning(&block.text))
            }
        };
        let file = statement.map_or("", |it| &it.file);
        // The error's line is counted from the start of the statement, beginning at 1.
        let line = statement.map_or(1, |it| it.line + error.line.unwrap_or(1).saturating_sub(1));
        Some(SqlDiagnostic { caused_by, ..SqlDiagnostic::new(file, line, object, error) })
    }

    fn is_called_by_file(&self, function: &str) -> bool {
        let callers = self
            .statements
            .iter()
            .filter(|it| matches!(it.role, StatementRole::Call | StatementRole::DataBlock));
        callers
            .filter_map(|it| SqlStatement::parse(&it.text).ok())
            .any(|it| it.has_call_of(function))
    }

    /// The latest statement that creates an object of this name.
    fn find_creation(
        &self,
        kind: ObjectKind,
        schema: &str,
        name: &str,
    ) -> Option<&OutlinedStatement> {
        self.statements.iter().rfind(|statement| {
            let subject = StatementSubject::read(&statement.text);
            subject.is(StatementAction::Create, kind)
                && subject.key.schema == schema
                && subject.key.name == name
        })
    }
}
