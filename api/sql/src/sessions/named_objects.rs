//! The prepared statements and cursors of a script. A cursor computes all its rows at once, because
//! no client can pause it.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_api_session::{DescriptionUse, ResultSink, SessionStatement, StatementDescription};
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::syntax::commands::protocol_commands::{
    CursorDeclaration, CursorFetch, FetchedRange, ProtocolCommand,
};
use aerodb_engine::sql::interpreter::{DeclaredType, SqlError, SqlResult, SqlState, SqlValue};

use super::results::{ResponseRows, ValueRows, check_held_bytes};
use super::runner::{BoundParameters, ScriptRunner};

/// What a script has prepared or declared.
#[derive(Clone, Default)]
pub(crate) struct NamedObjects {
    statements: BTreeMap<String, Arc<(Arc<SessionStatement>, StatementDescription)>>,
    cursors: BTreeMap<String, ScriptCursor>,
}

#[derive(Clone)]
struct ScriptCursor {
    rows: Arc<ValueRows>,
    position: usize,
    is_holdable: bool,
}

impl NamedObjects {
    /// Closes the cursors that have been declared since `earlier`.
    pub(crate) fn restore_cursors(&mut self, earlier: &Self) {
        self.cursors.retain(|name, _| earlier.cursors.contains_key(name));
    }

    /// Closes the cursors that last only for their transaction.
    pub(crate) fn end_transaction(&mut self) {
        self.cursors.retain(|_, cursor| cursor.is_holdable);
    }
}

fn refuse_name(code: SqlState, kind: &str, name: &str, reason: &str) -> SqlError {
    SqlError::new(code, format!("{kind} \"{name}\" {reason}"))
}

fn report_missing_statement(name: &str) -> SqlError {
    refuse_name(sqlstate::INVALID_SQL_STATEMENT_NAME, "prepared statement", name, "does not exist")
}

fn report_missing_cursor(name: &str) -> SqlError {
    refuse_name(sqlstate::INVALID_CURSOR_NAME, "cursor", name, "does not exist")
}

impl ScriptRunner<'_> {
    /// Runs a statement about prepared statements or cursors. Returns `sink`, and the row count.
    pub(super) async fn run_protocol_command(
        &mut self,
        text: &str,
        mut sink: ResponseRows,
    ) -> SqlResult<(ResponseRows, u64)> {
        let mut row_count = 0;
        match ProtocolCommand::parse(text)? {
            ProtocolCommand::Prepare { name, types, query } => {
                self.prepare_named(name, &types, &query).await?;
            }
            ProtocolCommand::Execute { name, arguments } => {
                return self.execute_named(&name, &arguments, sink).await;
            }
            ProtocolCommand::Deallocate(None) => self.named.statements.clear(),
            ProtocolCommand::Deallocate(Some(name)) => {
                self.named
                    .statements
                    .remove(&name)
                    .ok_or_else(|| report_missing_statement(&name))?;
            }
            ProtocolCommand::Declare(declaration) => self.declare_cursor(declaration).await?,
            ProtocolCommand::Fetch(fetch) => row_count = self.fetch_rows(&fetch, &mut sink)?,
            ProtocolCommand::Close(None) => self.named.cursors.clear(),
            ProtocolCommand::Close(Some(name)) => {
                self.named.cursors.remove(&name).ok_or_else(|| report_missing_cursor(&name))?;
            }
            ProtocolCommand::CopyFrom { .. } | ProtocolCommand::CopyTo { .. } => {
                return Err(SqlError::unsupported("this COPY in a script", "Use a connection."));
            }
        }
        Ok((sink, row_count))
    }

    async fn prepare_named(
        &mut self,
        name: String,
        types: &[String],
        query: &str,
    ) -> SqlResult<()> {
        if self.named.statements.contains_key(&name) {
            let code = sqlstate::DUPLICATE_PREPARED_STATEMENT;
            return Err(refuse_name(code, "prepared statement", &name, "already exists"));
        }
        let mut declared = Vec::new();
        let mut details = Vec::new();
        for written in types {
            let (resolved, detail) = match self.session.resolve_type(written).await? {
                Some((resolved, detail)) => (Some(resolved), detail),
                None => (None, DeclaredType::default()),
            };
            declared.push(resolved);
            details.push(detail);
        }
        let statement = self.parse_single(query).await?;
        let usage = DescriptionUse::Lasting;
        let description = self.session.describe(&statement, &declared, &details, usage).await?;
        self.named.statements.insert(name, Arc::new((statement, description)));
        Ok(())
    }

    async fn execute_named(
        &mut self,
        name: &str,
        arguments: &[String],
        sink: ResponseRows,
    ) -> SqlResult<(ResponseRows, u64)> {
        let prepared =
            self.named.statements.get(name).ok_or_else(|| report_missing_statement(name));
        let (statement, description) = &*prepared?.clone();
        if arguments.len() != description.parameters.len() {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
        let mut values: Vec<SqlValue> = Vec::new();
        if !arguments.is_empty() {
            let evaluated =
                self.read_values(&format!("select ({})", arguments.join("), ("))).await?;
            let fields = evaluated.columns.as_ref().map(|it| it.fields()).unwrap_or_default();
            let decoder = self.session.build_decoder();
            let row = evaluated.rows.first().cloned().unwrap_or_default();
            for ((value, (_, source)), target) in
                row.into_iter().zip(fields).zip(&description.parameters)
            {
                values.push(decoder.convert_argument(value, source, target)?);
            }
        }
        let parameters = BoundParameters::new(description.clone(), values);
        self.execute(statement, Some(&parameters), sink).await
    }

    async fn read_values(&mut self, query: &str) -> SqlResult<ValueRows> {
        let statement = self.parse_single(query).await?;
        Ok(self.execute(&statement, None, ValueRows::default()).await?.0)
    }

    async fn declare_cursor(&mut self, declaration: CursorDeclaration) -> SqlResult<()> {
        let CursorDeclaration { name, is_holdable, query, .. } = declaration;
        if self.named.cursors.contains_key(&name) {
            return Err(refuse_name(sqlstate::DUPLICATE_CURSOR, "cursor", &name, "already exists"));
        }
        let rows = self.read_values(&query).await?;
        if rows.columns.is_none() {
            let message = "a cursor needs a statement that returns rows";
            return Err(SqlError::new(sqlstate::INVALID_CURSOR_DEFINITION, message));
        }
        let cursors = &mut self.named.cursors;
        cursors.insert(name, ScriptCursor { rows: Arc::new(rows), position: 0, is_holdable });
        check_held_bytes(cursors.values().map(|cursor| cursor.rows.bytes).sum())
    }

    /// Runs `FETCH` or `MOVE`, and returns the number of rows.
    fn fetch_rows(&mut self, fetch: &CursorFetch, sink: &mut ResponseRows) -> SqlResult<u64> {
        let cursor = self.named.cursors.get_mut(&fetch.name);
        let cursor = cursor.ok_or_else(|| report_missing_cursor(&fetch.name))?;
        let FetchedRange { skipped, rows_max } = FetchedRange::new(fetch, cursor.position as u64)?;
        let ValueRows { columns, rows, .. } = &*cursor.rows;
        let advance = |position: usize, count: u64| {
            position.saturating_add(usize::try_from(count).unwrap_or(usize::MAX)).min(rows.len())
        };
        let start = advance(cursor.position, skipped);
        cursor.position = advance(start, rows_max);
        let fetched = &rows[start..cursor.position];
        if let Some(columns) = columns.as_ref().filter(|_| !fetch.is_move) {
            sink.begin(columns)?;
            fetched.iter().try_for_each(|row| sink.push(row))?;
        }
        Ok(fetched.len() as u64)
    }
}
