//! Describes and executes statements, by passing each to the module that implements it.

use std::sync::Arc;

use aerodb_api_core::state::QueryParking;
use aerodb_proto::SqlPortalFetch;
use aerodb_raft::CopyRows;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    DeclaredType, RowType, SessionCommand, SqlError, SqlResult, SqlType, SqlValue,
    TemporaryFunctions,
};
use futures::FutureExt;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::interrupt::{StatementInterrupt, StatementSender};
use crate::queries::{BoundQuery, returns_rows, shows_columns};
use crate::reads::describe_explain;
use crate::running_reads::ReadPace;
use crate::settings::describe_show;
use crate::statement::StatementAction;
use crate::{DatabaseSession, DescriptionUse, RunningRead, SessionStatement};

/// The types of a statement's parameters and result.
#[derive(Clone, Debug, Default)]
pub struct StatementDescription {
    /// The types of `$1`, `$2` and so on.
    pub parameters: Vec<SqlType>,
    /// Details of each parameter that its [`SqlType`] lacks, such as `varchar` instead of `text`.
    pub declared_parameters: Vec<DeclaredType>,
    /// `None` if it returns no rows.
    pub columns: Option<Arc<RowType>>,
}

/// Receives the rows of a statement, possibly on a query thread.
pub trait ResultSink: Send + 'static {
    /// Receives the columns, if the statement returns rows. A second call means that the statement
    /// has restarted, so the rows received so far must be discarded.
    fn begin(&mut self, columns: &Arc<RowType>) -> SqlResult<()>;

    /// Receives a row.
    fn push(&mut self, row: &[SqlValue]) -> SqlResult<()>;

    /// Receives the last row, counted from 1, for which a function in the query has written
    /// something, or 0. The end of the result counts as one more row.
    fn set_last_writing_row(&mut self, _row: u64) {}

    /// Learns that those writes are the notifications or settings of a read on this node.
    fn mark_local_effects(&mut self) {}

    /// Learns whether a later fetch can compute further rows.
    fn set_suspended(&mut self, _is_suspended: bool) {}

    /// Learns that its rows may leave while the query runs. When the first ones do, the returned
    /// channel gets a second sink, which the session returns in place of this one.
    fn allow_streaming(&mut self, _: QueryParking, _: ReadPace) -> Option<oneshot::Receiver<Self>>
    where
        Self: Sized,
    {
        None
    }

    /// Learns that the query has ended.
    fn end_stream(&mut self) {}
}

/// A statement to execute.
pub struct StatementRun<'a> {
    /// The statement.
    pub statement: &'a Arc<SessionStatement>,
    /// The rows, if it is `COPY ... FROM`. The statement cannot succeed before they are complete.
    pub copy: Option<&'a CopyRows>,
    /// The types that the client received when it prepared the statement. `None` in a simple query.
    pub description: Option<&'a StatementDescription>,
    /// The values of the parameters.
    pub parameters: Vec<SqlValue>,
    /// Whether this is the last statement of its query string or pipeline, so that an implicit
    /// transaction commits after it.
    pub is_last: bool,
    /// The most rows that the client can fetch before the transaction ends.
    pub rows_max: Option<u32>,
    /// Set if the client reads the rows in parts.
    pub fetch: Option<SqlPortalFetch>,
    /// Triggered by a cancel request from the client.
    pub cancel: &'a CancellationToken,
}

/// A statement that has succeeded.
pub struct StatementOutcome<S> {
    /// The sink that has received its rows.
    pub sink: S,
    /// The command tag, such as `INSERT 0 1`.
    pub tag: String,
    /// The rows that it returned or wrote.
    pub row_count: u64,
    /// Set if the query has further rows to compute. `tag` and `row_count` then count none.
    pub running: Option<RunningRead<S>>,
}

impl<S> StatementOutcome<S> {
    /// The outcome of a statement that has ended. If `verb` can return rows, its tag counts them.
    pub(crate) fn new(sink: S, verb: &str, row_count: u64) -> Self {
        let tag = match verb {
            "INSERT" => format!("INSERT 0 {row_count}"),
            verb if returns_rows(verb) => format!("{verb} {row_count}"),
            verb => verb.to_owned(),
        };
        Self { sink, tag, row_count, running: None }
    }
}

/// Passes a complete result to `sink`, and returns the number of rows.
pub(crate) fn send_rows(
    sink: &mut impl ResultSink,
    columns: &Arc<RowType>,
    rows: &[Vec<SqlValue>],
) -> SqlResult<u64> {
    sink.begin(columns)?;
    rows.iter().try_for_each(|row| sink.push(row))?;
    Ok(rows.len() as u64)
}

impl DatabaseSession {
    /// Binds a statement without running it. Parameters that are not `declared` are inferred.
    /// `details` has what the declared types omit, such as `varchar` for `text`.
    pub async fn describe(
        &mut self,
        statement: &Arc<SessionStatement>,
        declared: &[Option<SqlType>],
        details: &[DeclaredType],
        usage: DescriptionUse,
    ) -> SqlResult<StatementDescription> {
        self.undescribed_read = None;
        if !statement.can_run_after_failure() {
            self.check_usable()?;
        }
        let mut description = StatementDescription {
            parameters: declared.iter().map(|it| it.clone().unwrap_or(SqlType::Text)).collect(),
            declared_parameters: vec![DeclaredType::default(); declared.len()],
            columns: None,
        };
        let command = match &statement.action {
            StatementAction::Command(command) => command,
            StatementAction::DefiningCall { query, .. } => {
                return self
                    .describe_query(query, declared, details, DescriptionUse::Lasting)
                    .await;
            }
            _ => return Ok(description),
        };
        match command {
            SessionCommand::Query(verb) => {
                description =
                    self.describe_query(statement.text(), declared, details, usage).await?;
                description.columns.take_if(|columns| !shows_columns(verb, columns));
                if usage == DescriptionUse::Lasting && description.columns.is_some() {
                    self.record_description(statement)?;
                }
            }
            SessionCommand::Explain { options, query_offset } => {
                description = self
                    .describe_query(
                        &statement.text()[*query_offset..],
                        declared,
                        details,
                        DescriptionUse::Lasting,
                    )
                    .await?;
                description.columns = Some(describe_explain(*options)?);
            }
            SessionCommand::Show(name) => {
                description.columns = Some(describe_show(name.as_deref())?);
            }
            _ => {}
        }
        Ok(description)
    }

    /// The interrupt of a statement that starts now.
    pub(crate) fn build_interrupt(&self, cancel: &CancellationToken) -> StatementInterrupt {
        let sender = if self.script.is_some() {
            StatementSender::Script
        } else {
            StatementSender::Connection
        };
        StatementInterrupt {
            cancel: cancel.clone(),
            deadline: self.find_statement_deadline(),
            sender,
        }
    }

    /// Executes a statement. If this future is dropped early, the session must be dropped too,
    /// because the state of its transaction is then unknown.
    pub async fn execute<S: ResultSink>(
        &mut self,
        run: StatementRun<'_>,
        sink: S,
    ) -> SqlResult<StatementOutcome<S>> {
        self.has_committed = false;
        self.undescribed_read = None;
        self.interrupt = self.build_interrupt(run.cancel);
        // Boxed, so that an idle connection does not hold the memory of this future.
        // Erasing its type also keeps its callers within the compiler's recursion limit.
        let mut result = self.execute_in_transaction(&run, sink).boxed().await;
        self.require_catch_up();
        result = self.claim_locks().and(result);
        self.interrupt = StatementInterrupt::default();
        result = result.map_err(|error| self.attribute_timeout(error));
        if result.is_ok()
            && let Err(error) = self.account_for_state()
        {
            result = Err(error);
        }
        if result.is_err() {
            self.fail();
        }
        result
    }

    /// Runs a statement in the open transaction or a new implicit one, and commits an implicit
    /// transaction after its last statement.
    async fn execute_in_transaction<S: ResultSink>(
        &mut self,
        run: &StatementRun<'_>,
        sink: S,
    ) -> SqlResult<StatementOutcome<S>> {
        if run.statement.can_run_after_failure() {
            self.check_login()?;
        } else {
            self.check_usable()?;
        }
        self.check_transaction_time()?;
        self.begin_statement(run.is_last);
        let mut outcome = match &run.statement.action {
            StatementAction::Command(command) => self.run_command(command, run, sink).await?,
            StatementAction::Definition(tag) => {
                let text = run.statement.text();
                let sink = if let Some(block) =
                    self.variables.temporary_tables.redirect_definition(text)?
                {
                    let query = BoundQuery {
                        verb: "DO",
                        text: &block,
                        statement: Some(run.statement.as_ref()),
                        ..BoundQuery::default()
                    };
                    Box::pin(self.run_query(&query, sink)).await?.sink
                } else if TemporaryFunctions::is_changed_by(text) {
                    Box::pin(self.define_temporary_function(text, tag)).await?;
                    sink
                } else {
                    Box::pin(self.run_definition(text, tag)).await?;
                    sink
                };
                StatementOutcome { sink, tag: tag.clone(), row_count: 0, running: None }
            }
            StatementAction::DefiningCall { definition, query } => {
                self.authorize_definition("SELECT")?;
                let planned = Box::pin(self.plan_definitions(vec![definition.clone()])).await?;
                Box::pin(self.stage_definition(planned)).await?;
                let query =
                    BoundQuery { text: query, statement: None, ..BoundQuery::new("SELECT", run) };
                Box::pin(self.run_query(&query, sink)).await?
            }
            StatementAction::Vacuum { is_full } => {
                self.refuse_in_transaction("VACUUM")?;
                if *is_full {
                    self.authorize_definition("VACUUM")?;
                    Box::pin(self.run_without_transaction(run.statement.text())).await?;
                }
                StatementOutcome::new(sink, "VACUUM", 0)
            }
            StatementAction::Analyze => StatementOutcome::new(sink, "ANALYZE", 0),
        };
        if run.is_last && !self.transaction.is_block {
            match &mut outcome.running {
                Some(read) => read.ends_transaction = true,
                None => self.commit().await?,
            }
        }
        Ok(outcome)
    }

    async fn run_command<S: ResultSink>(
        &mut self,
        command: &SessionCommand,
        run: &StatementRun<'_>,
        mut sink: S,
    ) -> SqlResult<StatementOutcome<S>> {
        let mut row_count = 0;
        let tag = match command {
            SessionCommand::Query(verb) => {
                return self.run_query(&BoundQuery::new(verb, run), sink).await;
            }
            SessionCommand::Explain { options, query_offset } => {
                let text = &run.statement.text()[*query_offset..];
                let query = BoundQuery { text, columns: None, ..BoundQuery::new("EXPLAIN", run) };
                return Box::pin(self.explain(&query, *options, sink)).await;
            }
            SessionCommand::Transaction(command) => self.control_transaction(command).await?,
            SessionCommand::Set(changes) => self.run_set(changes).await.map(|()| "SET")?,
            SessionCommand::ImportSnapshot(id) => self.import_snapshot(id).map(|()| "SET")?,
            SessionCommand::Reset(name) => {
                self.run_reset(name.as_deref()).await.map(|()| "RESET")?
            }
            SessionCommand::Show(name) => {
                let rows = self.list_shown_rows(name.as_deref())?;
                row_count = send_rows(&mut sink, &describe_show(name.as_deref())?, &rows)?;
                "SHOW"
            }
            SessionCommand::Discard(target) => Box::pin(self.discard(*target)).await?,
            SessionCommand::Listen(channel) => {
                Box::pin(self.listen(channel)).await.map(|()| "LISTEN")?
            }
            SessionCommand::Unlisten(channel) => {
                self.unlisten(channel.as_deref());
                "UNLISTEN"
            }
            SessionCommand::Checkpoint => "CHECKPOINT",
            SessionCommand::Planned | SessionCommand::Protocol => {
                let message = "this statement cannot be part of another one";
                return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
            }
        };
        Ok(StatementOutcome::new(sink, tag, row_count))
    }
}
