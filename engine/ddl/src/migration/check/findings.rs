//! The static analysis of `aerodb check`. It resolves (*binds*) the names and types in functions,
//! views and `DO` blocks without running them, and lists the statements that would fail.

use std::collections::BTreeSet;

use aerodb_engine::sql::{SqlSchema, check_write_support};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{PlanFacts, SqlError, SqlResult, SqlStatement};
use serde::{Deserialize, Serialize};

/// The schemas whose functions AeroDB supplies.
const SUPPLIED_SCHEMAS: [&str; 2] = ["aerodb_guards", "pgmq"];

/// The result of [`inspect_code`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct CodeFindings {
    pub(super) function_count: usize,
    pub(super) findings: Vec<CodeFinding>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CodeFinding {
    pub(super) owner: CodeOwner,
    pub(super) error: ReportedError,
}

/// The function, view or block that contains a failing statement.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum CodeOwner {
    Function {
        schema: String,
        name: String,
        source: String,
    },
    View {
        schema: String,
        name: String,
    },
    /// A `DO` block, by its position among the inspected ones.
    Block {
        position: usize,
    },
}

/// A SQL error in the form in which a node reports it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ReportedError {
    /// The code.
    pub sqlstate: String,
    /// What is unsupported or wrong.
    pub message: String,
    /// What to do instead.
    pub hint: Option<String>,
    /// The line in the script or definition.
    pub line: Option<u64>,
}

impl From<SqlError> for ReportedError {
    fn from(error: SqlError) -> Self {
        Self {
            sqlstate: error.code.to_string(),
            message: error.message.clone(),
            hint: error.hint.clone(),
            line: error.position.map(|position| position.line),
        }
    }
}

/// Binds every function and view of `compiled`, and the `DO` statements in `blocks`.
pub fn inspect_code(compiled: &SqlSchema, blocks: &[String]) -> CodeFindings {
    let catalog = compiled.catalog();
    let mut findings = Vec::new();
    let mut add =
        |owner, error: SqlError| findings.push(CodeFinding { owner, error: error.into() });
    let mut function_count = 0;
    for function in catalog.functions() {
        let (schema, name) = function.name();
        if SUPPLIED_SCHEMAS.contains(&schema) {
            continue;
        }
        function_count += 1;
        let mut seen = BTreeSet::new();
        for error in catalog.list_body_errors(function, &|facts| check_plan(compiled, facts)) {
            if seen.insert(error.message.clone()) {
                let source = function.source().to_owned();
                add(
                    CodeOwner::Function { schema: schema.into(), name: name.into(), source },
                    error,
                );
            }
        }
    }
    for view in catalog.views() {
        let checked = catalog.inspect_view(view).and_then(|facts| check_plan(compiled, &facts));
        if let Err(error) = checked {
            let schema = view.definition.schema.clone();
            add(CodeOwner::View { schema, name: view.definition.name.clone() }, error);
        }
    }
    for (position, block) in blocks.iter().enumerate() {
        let Ok(statement) = SqlStatement::parse(block) else { continue };
        // Later statements may have dropped what the block used, so only unsupported features are
        // reported.
        for error in catalog.list_statement_errors(&statement) {
            if error.code == sqlstate::FEATURE_NOT_SUPPORTED {
                add(CodeOwner::Block { position }, error);
            }
        }
    }
    CodeFindings { function_count, findings }
}

/// Fails if a statement makes an unsupported write. A call that only AeroDB accepts is returned as
/// an error too, with the SQLSTATE of a warning.
fn check_plan(compiled: &SqlSchema, facts: &PlanFacts) -> SqlResult<()> {
    for (table, operation) in &facts.writes {
        // A temporary table has no collection.
        if let Ok(mapped) = compiled.mapped(table) {
            check_write_support(mapped, *operation)?;
        }
    }
    let Some(call) = facts.unportable_calls.first() else { return Ok(()) };
    let mut warning = SqlError::new(sqlstate::WARNING, format!("PostgreSQL has no {call}"));
    warning.hint = Some("Cast the argument to text.".to_owned());
    Err(warning)
}
