//! The response to a script.

use aerodb_api_http::error::Problem;
use aerodb_ddl::RoutedStatement;
use aerodb_proto as proto;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::base::shapes::SqlTypedName;

/// The results of a script.
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlScriptResults {
    /// One result for each statement.
    results: Vec<SqlStatementResult>,
    pub(super) notices: Vec<SqlScriptNotice>,
    /// The revision after the last statement.
    pub(super) revision: u64,
}

/// The result of one statement.
#[derive(Serialize, ToSchema)]
struct SqlStatementResult {
    /// The type of the statement, such as `SELECT` or `CREATE TABLE`.
    command: String,
    /// Empty if the statement does not return rows.
    columns: Vec<SqlTypedName>,
    /// One array of values for each row.
    #[schema(value_type = Vec<Vec<Value>>)]
    rows: Box<RawValue>,
    /// The number of rows that were returned or written.
    row_count: u64,
}

/// A message from `RAISE NOTICE`, or about a definition.
#[derive(Serialize, ToSchema)]
pub(super) struct SqlScriptNotice {
    /// Such as `notice` or `warning`.
    level: String,
    pub(super) message: String,
}

/// What a script has produced so far.
pub(super) struct ScriptOutput {
    /// One for each statement.
    pub(super) results: Vec<proto::SqlResultSet>,
    pub(super) notices: Vec<proto::SqlNotice>,
    revision: u64,
}

impl ScriptOutput {
    pub(super) fn new(statement_count: usize, revision: u64) -> Self {
        let results = vec![proto::SqlResultSet::default(); statement_count];
        Self { results, notices: Vec::new(), revision }
    }

    /// Records a transaction that has ended at `revision`, and whose first statement is at `start`.
    pub(super) fn add_transaction(&mut self, revision: u64, start: usize, sql: proto::SqlResults) {
        for (set, result) in self.results[start..].iter_mut().zip(sql.results) {
            *set = result;
        }
        self.notices.extend(sql.notices);
        self.revision = self.revision.max(revision);
    }

    /// The size of the rows.
    pub(super) fn count_bytes(&self) -> usize {
        self.results.iter().map(|set| set.json.len()).sum()
    }

    pub(super) fn into_response(
        self,
        statements: &[RoutedStatement],
    ) -> Result<SqlScriptResults, Problem> {
        let results = statements.iter().zip(self.results);
        let results =
            results.map(|(statement, set)| SqlStatementResult::new(&statement.command, set));
        let convert = |proto::SqlNotice { level, message }| SqlScriptNotice { level, message };
        Ok(SqlScriptResults {
            results: results.collect::<Result<_, _>>()?,
            notices: self.notices.into_iter().map(convert).collect(),
            revision: self.revision,
        })
    }
}

impl SqlStatementResult {
    fn new(command: &str, set: proto::SqlResultSet) -> Result<Self, Problem> {
        let rows: &[u8] = if set.json.is_empty() { b"[]" } else { &set.json };
        let convert = |proto::SqlResultColumn { name, sql_type }| SqlTypedName { name, sql_type };
        Ok(Self {
            command: command.to_owned(),
            rows: serde_json::from_slice(rows).map_err(Problem::internal)?,
            columns: set.columns.into_iter().map(convert).collect(),
            row_count: set.row_count,
        })
    }
}
