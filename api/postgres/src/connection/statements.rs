//! Prepared statements: `Parse` and `Describe`, and SQL's `PREPARE`, `EXECUTE` and `DEALLOCATE`.

use std::sync::Arc;

use aerodb_api_core::sql::wait_for_definitions;
use aerodb_api_session::quota::QuotaLease;
use aerodb_api_session::{DescriptionUse, SessionStatement, StatementDescription, convert_problem};
use aerodb_sql::base::lexer::take_lexeme;
use aerodb_sql::base::sqlstate;
use aerodb_sql::syntax::commands::protocol_commands::ProtocolCommand;
use aerodb_sql::value::wire::WireType;
use aerodb_sql::{
    DeclaredType, ObjectClass, RowType, SqlError, SqlResult, SqlType, SqlValue, StringType,
};
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{Parse, ParseComplete};

use super::execution::{StatementInput, StatementResult};
use super::sink::{RowDelivery, RowOutput, read_packed_row};
use super::{ClientConnection, convert_input};
use crate::activity::ListedRow;
use crate::wire::errors::ConnectionResult;
use crate::wire::rows::{FormatList, ResultColumns};

/// The estimated memory of a statement or portal, apart from its text, columns and parameters.
const STATEMENT_BYTES: usize = 1_024;
/// The estimated memory of a column or parameter.
const FIELD_BYTES: usize = 192;
/// The estimated memory of an item of a list, such as a value of `VALUES`, in a running statement.
const LIST_ITEM_BYTES: usize = 192;
/// A statement up to this size is charged neither while it is parsed nor for its lists.
const SMALL_SOURCE_BYTES_MAX: usize = 256 << 10;
/// The OIDs of `name` and `name[]`.
const NAME_OIDS: [u32; 2] = [19, 1003];
/// The OIDs of `"char"` and `"char"[]`.
const CHAR_OIDS: [u32; 2] = [18, 1002];

/// A parsed statement. The description, parameters and columns are set only if it has been
/// prepared, so they are empty in a simple query.
#[derive(Default)]
pub(crate) struct ClientStatement {
    /// `None` for an empty query.
    pub(super) source: Option<Arc<SessionStatement>>,
    /// Set if the connection runs the statement instead of the session, as for `COPY` or `FETCH`.
    pub(super) command: Option<ProtocolCommand>,
    /// The types that the session inferred. For `DECLARE`, they describe the cursor's query.
    pub(super) description: Option<StatementDescription>,
    pub(super) parameters: Vec<StatementParameter>,
    pub(super) columns: Option<Arc<ResultColumns>>,
    /// The estimated memory of a large statement's plan. It exists only while the statement runs,
    /// because the plan cache does not keep it.
    pub(super) plan_bytes: usize,
}

/// A parameter as the client sends it.
pub(super) struct StatementParameter {
    pub(super) value_type: SqlType,
    oid: u32,
}

/// Clients send the value for a schemaless field as `text`, because it need not be valid JSON.
fn to_client_type(value_type: &SqlType) -> SqlType {
    if *value_type == SqlType::Dynamic { SqlType::Text } else { value_type.clone() }
}

impl StatementParameter {
    /// Truncates a `name` or a `"char"`, which has been decoded as `text`.
    pub(super) fn truncate(&self, value: SqlValue) -> SqlValue {
        if NAME_OIDS.contains(&self.oid) {
            StringType::Name.truncate(&value)
        } else if CHAR_OIDS.contains(&self.oid) {
            StringType::Char.truncate(&value)
        } else {
            value
        }
    }
}

/// A prepared statement. Dropping it releases its memory and its row in `pg_prepared_statements`.
pub(super) struct StoredStatement {
    statement: Arc<ClientStatement>,
    _memory: QuotaLease,
    _listed: Option<ListedRow>,
}

fn estimate_plan_bytes(mut source: &str) -> usize {
    if source.len() <= SMALL_SOURCE_BYTES_MAX {
        return 0;
    }
    let lexemes = std::iter::from_fn(|| take_lexeme(&mut source));
    LIST_ITEM_BYTES * lexemes.filter(|lexeme| lexeme.text == ",").count()
}

impl ClientStatement {
    pub(super) fn new(source: Arc<SessionStatement>) -> SqlResult<Self> {
        convert_input(source.text().len(), || {
            let command = if source.is_for_protocol() {
                Some(ProtocolCommand::parse(source.text())?)
            } else {
                None
            };
            let plan_bytes = estimate_plan_bytes(source.text());
            Ok(Self { source: Some(source), command, plan_bytes, ..Self::default() })
        })
    }

    pub(super) fn text(&self) -> &str {
        self.source.as_ref().map_or("", |source| source.text())
    }

    pub(super) fn estimate_bytes(&self) -> usize {
        let columns = self.columns.as_ref().map_or(0, |columns| columns.row_type.weight());
        // A command such as `EXECUTE` keeps each item of its lists as a string.
        let items = if self.command.is_some() { self.text().matches(',').count() } else { 0 };
        let fields = columns + self.parameters.len() + items;
        STATEMENT_BYTES + 2 * self.text().len() + FIELD_BYTES * fields
    }
}

impl ClientConnection<'_> {
    /// Handles `Parse`, which prepares a statement and stores it under its name.
    pub(super) async fn parse_statement(&mut self, message: Parse) -> SqlResult<()> {
        let name = message.name.unwrap_or_default();
        let usage = if name.is_empty() {
            self.statements.remove("");
            DescriptionUse::Immediate
        } else {
            DescriptionUse::Lasting
        };
        let (declared, details) = self.resolve_oids(&message.type_oids).await?;
        let mut statement = self.parse_single(&message.query).await?;
        if let Err(error) = self.describe_types(&mut statement, &declared, &details, usage).await {
            if let (Some(source), None) = (&statement.source, &statement.command) {
                self.error_position = source.locate_error(&error);
            }
            return Err(error);
        }
        // `Describe` must repeat the OIDs that the client declared, even where several of them map
        // to one internal type, as `varchar` and `text` do.
        for (parameter, oid) in statement.parameters.iter_mut().zip(message.type_oids) {
            if is_declared(oid) {
                parameter.oid = oid;
            }
        }
        self.store_statement(name, statement, StatementOrigin::Message(&message.query))?;
        self.transport.send(&ParseComplete::new());
        Ok(())
    }

    /// Converts the parameter OIDs of a `Parse` message. `None` leaves a type to be inferred.
    async fn resolve_oids(
        &mut self,
        oids: &[u32],
    ) -> SqlResult<(Vec<Option<SqlType>>, Vec<DeclaredType>)> {
        let mut details = vec![DeclaredType::default(); oids.len()];
        let mut types = vec![None; oids.len()];
        for (position, oid) in oids.iter().enumerate() {
            if !is_declared(*oid) {
                continue;
            }
            let mut found = self.session.system_catalog()?.find_type(*oid);
            if found.is_err() {
                // The type may have just been created through another node.
                wait_for_definitions(self.state).await.map_err(|it| convert_problem(&it))?;
                found = self.session.system_catalog()?.find_type(*oid);
            }
            types[position] = Some(found?);
            details[position] = self.session.system_catalog()?.find_declared_type(*oid);
        }
        Ok((types, details))
    }

    /// Splits a query string into its statements, unless the connection lacks the memory for that.
    pub(super) async fn split_query(
        &mut self,
        text: &str,
    ) -> SqlResult<Vec<Arc<SessionStatement>>> {
        // The tokens and the statements each copy the string.
        let is_large = text.len() > SMALL_SOURCE_BYTES_MAX;
        let _memory = is_large.then(|| self.storage.memory.lease(2 * text.len())).transpose()?;
        self.session.parse(text).await
    }

    /// Parses a string that must contain at most one statement.
    pub(super) async fn parse_single(&mut self, text: &str) -> SqlResult<ClientStatement> {
        let mut sources = self.split_query(text).await?;
        if sources.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
        sources.pop().map_or_else(|| Ok(ClientStatement::default()), ClientStatement::new)
    }

    /// Parses and describes one statement, without storing it.
    pub(super) async fn prepare_text(&mut self, text: &str) -> SqlResult<ClientStatement> {
        self.prepare_with_details(text, &[], &[]).await
    }

    /// Like [`Self::prepare_text`], with `declared` parameter types. `details` has what they omit.
    pub(super) async fn prepare_with_details(
        &mut self,
        text: &str,
        declared: &[Option<SqlType>],
        details: &[DeclaredType],
    ) -> SqlResult<ClientStatement> {
        let mut statement = self.parse_single(text).await?;
        Box::pin(self.describe_types(&mut statement, declared, details, DescriptionUse::Lasting))
            .await?;
        Ok(statement)
    }

    /// Prepares the `COPY ... FROM STDIN` that the session runs while the rows arrive.
    pub(super) async fn prepare_copy(&mut self, text: String) -> SqlResult<ClientStatement> {
        let mut statement = ClientStatement::new(Arc::new(SessionStatement::for_copy(text)))?;
        Box::pin(self.describe_types(&mut statement, &[], &[], DescriptionUse::Lasting)).await?;
        Ok(statement)
    }

    /// Determines the parameters and columns of `statement`.
    async fn describe_types(
        &mut self,
        statement: &mut ClientStatement,
        declared: &[Option<SqlType>],
        details: &[DeclaredType],
        usage: DescriptionUse,
    ) -> SqlResult<()> {
        let source = match &statement.command {
            None => statement.source.clone(),
            Some(ProtocolCommand::Declare(cursor)) => {
                self.parse_single(&cursor.query).await?.source
            }
            Some(_) => None,
        };
        let Some(source) = source else { return Ok(()) };
        let description = self.session.describe(&source, declared, details, usage).await?;
        statement.parameters = self.identify_parameters(&description)?;
        if let Some(row_type) = &description.columns {
            let columns = self.identify_columns(&source, &description, row_type).await?;
            statement.columns = Some(columns);
        }
        statement.description = Some(description);
        Ok(())
    }

    /// Looks up the type OID and the source table of each result column.
    pub(super) async fn identify_columns(
        &mut self,
        source: &SessionStatement,
        description: &StatementDescription,
        row_type: &Arc<RowType>,
    ) -> SqlResult<Arc<ResultColumns>> {
        let traced = self.session.trace_columns(source, description, row_type).await?;
        let catalog = self.session.system_catalog()?;
        Ok(ResultColumns::identify(&traced.row_type, traced.origins, &*catalog))
    }

    /// Chooses the type and OID with which the client must send each parameter.
    fn identify_parameters(
        &self,
        description: &StatementDescription,
    ) -> SqlResult<Vec<StatementParameter>> {
        if description.parameters.is_empty() {
            return Ok(Vec::new());
        }
        let catalog = self.session.system_catalog()?;
        let plain = DeclaredType::default();
        let parameters = description.parameters.iter().enumerate().map(|(position, inferred)| {
            let declared = description.declared_parameters.get(position).unwrap_or(&plain);
            let oid = catalog.identify_type(&to_client_type(inferred), declared).oid;
            StatementParameter { oid, value_type: inferred.clone() }
        });
        Ok(parameters.collect())
    }

    /// Keeps a prepared statement within the connection's memory quota. A named one is also listed
    /// in `pg_prepared_statements`.
    fn store_statement(
        &mut self,
        name: String,
        statement: ClientStatement,
        origin: StatementOrigin<'_>,
    ) -> SqlResult<()> {
        if self.statements.contains_key(&name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(sqlstate::DUPLICATE_PREPARED_STATEMENT, message));
        }
        let (StatementOrigin::Message(text) | StatementOrigin::Sql(text)) = origin;
        let memory =
            self.storage.memory.lease(statement.estimate_bytes() + text.len() + 4 * name.len())?;
        let listed = (!name.is_empty()).then(|| {
            let types = statement.parameters.iter().map(|parameter| {
                SqlValue::object_name(
                    ObjectClass::Type,
                    parameter.oid,
                    to_client_type(&parameter.value_type).to_string(),
                )
            });
            let row = vec![
                ("statement", SqlValue::text(text)),
                ("prepare_time", self.now_value()),
                ("parameter_types", SqlValue::array(types.collect())),
                ("from_sql", SqlValue::Bool(matches!(origin, StatementOrigin::Sql(_)))),
            ];
            self.entry.list_row("pg_prepared_statements", &name, row)
        });
        let statement = Arc::new(statement);
        self.statements
            .insert(name, StoredStatement { statement, _memory: memory, _listed: listed });
        Ok(())
    }

    pub(super) fn find_statement(&self, name: &str) -> SqlResult<Arc<ClientStatement>> {
        self.statements.get(name).map(|stored| stored.statement.clone()).ok_or_else(|| {
            let message = format!("prepared statement \"{name}\" does not exist");
            SqlError::new(sqlstate::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    /// The columns that `statement` would return now, if they are known before it runs.
    pub(super) fn find_columns(&self, statement: &ClientStatement) -> Option<Arc<ResultColumns>> {
        match &statement.command {
            None => statement.columns.clone(),
            Some(ProtocolCommand::Execute { name, .. }) => {
                self.statements.get(name)?.statement.columns.clone()
            }
            Some(ProtocolCommand::Fetch(fetch)) if !fetch.is_move => {
                self.portals.get(&fetch.name)?.columns.clone()
            }
            Some(_) => None,
        }
    }

    pub(super) fn describe_statement(&mut self, name: &str) -> SqlResult<()> {
        let statement = self.find_statement(name)?;
        let oids = statement.parameters.iter().map(|parameter| parameter.oid);
        self.transport.send(&ParameterDescription::new(oids.collect()));
        match self.find_columns(&statement) {
            Some(columns) => self.transport.send(&columns.describe(&FormatList::default())),
            None => self.transport.send(&NoData::new()),
        }
        Ok(())
    }

    /// Runs `PREPARE name (types) AS query`. `text` is the whole statement.
    pub(super) async fn prepare_named(
        &mut self,
        name: &str,
        types: &[String],
        query: &str,
        text: &str,
    ) -> SqlResult<()> {
        let mut declared = Vec::new();
        let mut oids = Vec::new();
        let mut details = Vec::new();
        for written in types {
            if written.eq_ignore_ascii_case("unknown") {
                declared.push(None);
                oids.push(None);
                details.push(DeclaredType::default());
                continue;
            }
            // A query resolves the name on the session's search path.
            let cast = self.prepare_text(&format!("select cast(null as {written})")).await?;
            oids.push(cast.columns.as_ref().and_then(|it| it.wire_types.first()).map(|it| it.oid));
            let detail = cast.columns.as_ref().and_then(|it| it.row_type.declared_types().first());
            details.push(detail.cloned().unwrap_or_default());
            declared.push(cast.columns.and_then(|it| Some(it.row_type.fields().first()?.1.base())));
        }
        let mut statement = self.prepare_with_details(query, &declared, &details).await?;
        for (parameter, oid) in statement.parameters.iter_mut().zip(oids) {
            parameter.oid = oid.unwrap_or(parameter.oid);
        }
        self.store_statement(name.to_owned(), statement, StatementOrigin::Sql(text))
    }

    /// Runs `EXECUTE name (arguments)`. The arguments are expressions, so `EXECUTE p (1 + 1,
    /// now())` first evaluates `select (1 + 1), (now())`.
    pub(super) async fn execute_prepared(
        &mut self,
        name: &str,
        arguments: &[String],
        mut input: StatementInput,
    ) -> ConnectionResult<StatementResult> {
        let statement = self.find_statement(name)?;
        if arguments.len() != statement.parameters.len() {
            let message = format!("wrong number of parameters for prepared statement \"{name}\"");
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message).into());
        }
        if !arguments.is_empty() {
            let query = self.parse_single(&format!("select ({})", arguments.join("), ("))).await?;
            let evaluation = StatementInput {
                parameters: Vec::new(),
                output: RowOutput::Packed,
                delivery: RowDelivery::Whole,
                is_last: false,
                rows_max: None,
                fetch: None,
            };
            let mut rows = self.run_in_session(&query, evaluation).await?.rows;
            let values = read_packed_row(&mut rows.spool).await?.unwrap_or_default();
            let fields = rows.row_type.as_ref().map(|it| it.fields()).unwrap_or_default();
            let decoder = self.build_decoder();
            for ((value, (_, source)), parameter) in
                values.into_iter().zip(fields).zip(&statement.parameters)
            {
                let value = decoder.convert_argument(value, source, &parameter.value_type)?;
                input.parameters.push(parameter.truncate(value));
            }
        }
        self.run_in_session(&statement, input).await
    }

    /// `DEALLOCATE`. Returns the command tag.
    pub(super) fn deallocate(&mut self, name: Option<&str>) -> SqlResult<&'static str> {
        let Some(name) = name else {
            // `DEALLOCATE ALL` keeps the protocol's unnamed statement.
            self.statements.retain(|name, _| name.is_empty());
            return Ok("DEALLOCATE ALL");
        };
        self.find_statement(name)?;
        self.statements.remove(name);
        Ok("DEALLOCATE")
    }
}

/// How a statement was prepared, with the text that the client sent.
#[derive(Clone, Copy)]
enum StatementOrigin<'t> {
    Message(&'t str),
    Sql(&'t str),
}

/// Whether a `Parse` message names a type with this OID, instead of leaving it to be inferred.
fn is_declared(oid: u32) -> bool {
    oid != 0 && oid != WireType::UNKNOWN.oid
}
