//! Validates the model after the last statement of a change. Earlier, a table may be incomplete,
//! for example if it references one that a later statement creates.
//!
//! Expressions are checked by *probes*: queries that run against a database without rows, so that
//! they report unknown names and type errors but read nothing.

use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{SqlColumnSource, SqlTableSchema};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{
    CatalogHost, CompiledJsonSchema, ConnectionSettings, FullName, QueryResult, RoleHost, ScanHost,
    ScanPage, ScanRequest, SessionZone, SqlCaller, SqlError, SqlHost, SqlLimits, SqlMeter,
    SqlResult, SqlSession, SqlStatement, SqlType, SqlValue, SystemCatalog, SystemContext,
    TextOrder, WithoutCursors, WithoutDefinitions, WithoutLocks, WithoutSequences, WithoutServices,
    WithoutSession, WithoutStatements, WithoutStatistics, WithoutTransactions, WithoutWrites,
};

use super::foreign_keys::is_service_key;
use crate::model::names::{EXTENSIONS_SCHEMA, is_id_name};
use crate::model::{
    DefinitionModel, ElementType, ModelTable, ValueSource, describe_key, is_key,
    report_missing_relation,
};
use crate::rendering::{quote_key, render_type};
use crate::syntax::cursor::refuse;
use crate::translation::references::has_integer_ids;

/// The limits of one probe.
const PROBE_LIMITS: SqlLimits = SqlLimits { steps_max: 20_000, ..SqlLimits::READING };
/// The hint for a column name that cannot name the document ID.
const NAME_RULE: &str = "Use ASCII letters, digits and _, starting with a letter.";

/// Refuses what a collection cannot store as PostgreSQL does.
pub(crate) fn check_storage(model: &DefinitionModel, table: &ModelTable) -> SqlResult<()> {
    for column in &table.columns {
        let name = column.name.as_str();
        let is_id = table.primary_key == [column.name.as_str()];
        if is_id && !is_id_name(name) {
            return Err(refuse(&format!("the column name \"{name}\""), NAME_RULE));
        }
        let base = render_type(model.resolve_type(&column.column_type));
        if base.starts_with("reg")
            && aerodb_sql::ScalarExpression::parse_type(&base).is_ok_and(|it| it.has_object_names())
        {
            return Err(refuse(&format!("a column of type {base}"), "Use text."));
        }
        if base == "citext" && table.primary_key.contains(&column.name) {
            return Err(refuse("retyping a primary key to citext", "Drop the key first."));
        }
        let Some(sequence) = column.source.sequence() else { continue };
        if !model.sequences().contains_key(sequence) {
            return Err(report_missing_relation(sequence));
        }
    }
    for column in table.primary_key.iter().filter_map(|name| table.find_column(name)) {
        if model.is_composite(&column.column_type) {
            return Err(refuse("a primary key of a composite type", "Use a unique constraint."));
        }
        if model.resolve_type(&column.column_type).is_array {
            let what = format!("a primary key on the array column \"{}\"", column.name);
            return Err(refuse(&what, "Put the key on a generated text column."));
        }
    }
    check_collations(table)?;
    check_foreign_keys(model, table)
}

/// Refuses the keys that would compare stored strings although their collation says otherwise.
fn check_collations(table: &ModelTable) -> SqlResult<()> {
    let has_nondeterministic = |table: &ModelTable, names: &[String]| {
        let mut columns = names.iter().filter_map(|name| table.find_column(name));
        columns.any(|column| !column.collation.is_deterministic())
    };
    let mut primary_indexes = table.indexes.iter().filter(|index| index.is_primary);
    if has_nondeterministic(table, &table.primary_key)
        || primary_indexes.any(|index| table.has_nondeterministic_key(index))
    {
        let what = "a primary key with a nondeterministic collation";
        return Err(refuse(what, "Use a unique constraint."));
    }
    if let Some(partitioning) = &table.partitioning
        && table
            .list_read_collations(&partitioning.key)
            .iter()
            .any(|it| it.order != TextOrder::Bytes)
    {
        return Err(refuse("a partition key with an ICU collation", "Use the default collation."));
    }
    Ok(())
}

/// Whether a column, attribute or domain has the built-in type `wanted`.
fn stores_type(model: &DefinitionModel, wanted: &str) -> bool {
    let fields = model.composite_types().values().flatten().map(|field| &field.1);
    let columns = model.tables().values().flat_map(|it| &it.columns).map(|it| &it.column_type);
    let mut types = fields.chain(columns).chain(model.domains().values().map(|it| &it.base));
    types.any(|it| matches!(&it.element, ElementType::BuiltIn(name) if name == wanted))
}

/// Refuses an object that hides the type of an extension from its columns, which name it without a
/// schema.
pub(crate) fn refuse_hidden_types(model: &DefinitionModel) -> SqlResult<()> {
    for name in ["hstore", "lquery", "ltree"] {
        let is_hidden = ["public", EXTENSIONS_SCHEMA].into_iter().any(|schema| {
            let key = FullName::new(schema, name);
            model.has_type(&key)
                || model.tables().contains_key(&key)
                || model.views().contains_key(&key)
                || model.is_native(&key)
        });
        if is_hidden && stores_type(model, name) {
            let what =
                format!("using the type {name} together with a type or relation of that name");
            return Err(refuse(&what, "Rename the type or relation."));
        }
    }
    Ok(())
}

fn check_foreign_keys(model: &DefinitionModel, table: &ModelTable) -> SqlResult<()> {
    for key in &table.foreign_keys {
        let target = model.tables().get(&key.table);
        if is_service_key(key) {
            continue;
        }
        if target.is_none() && !model.is_native(&key.table) && !is_key(&key.table, "auth", "users")
        {
            return Err(report_missing_relation(&key.table));
        }
        if key.referred.is_empty() && target.is_some_and(|it| it.primary_key.is_empty()) {
            let message =
                format!("there is no primary key for referenced table {}", key.table.name);
            return Err(SqlError::new(sqlstate::INVALID_FOREIGN_KEY, message));
        }
        // `check_key_targets` checks the keys that do not reference an ID.
        let is_to_id = super::foreign_keys::is_key_to_id(model, key);
        let ([name], true) = (&key.columns[..], is_to_id) else { continue };
        let Some(column) = table.find_column(name) else { continue };
        let column_type = model.resolve_type(&column.column_type);
        if column_type.is_array || column_type.is_integer() != has_integer_ids(model, &key.table) {
            let message = format!(
                "foreign key constraint \"{}\" cannot be implemented: column \"{name}\" and the \
                 key of {} have incompatible types",
                key.name,
                describe_key(&key.table)
            );
            return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
        }
        if key.on_delete == "set null" && matches!(column.source, ValueSource::Generated(_)) {
            return Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                "a generated column cannot be set to null",
            ));
        }
    }
    Ok(())
}

/// Resolves the names and types in a table's expressions. The interpreter would otherwise do so
/// only at the first write.
pub(crate) fn bind_expressions(
    compiled: &SqlSchema,
    key: &FullName,
    table: &ModelTable,
    record: &SqlTableSchema,
) -> SqlResult<()> {
    let name = quote_key(key);
    let bind = |subject: String, query: String| {
        run_probe(compiled, &query).map(drop).map_err(|mut error| {
            error.message = format!("{subject} of table {}: {}", describe_key(key), error.message);
            error.position = None;
            error
        })
    };
    // The queries return no rows, so they evaluate no expression.
    for column in record.columns.iter().filter(|column| !column.expression.is_empty()) {
        let value = format!("({})::{}", column.expression, column.sql_type);
        let query = if column.source() == SqlColumnSource::Generated {
            // Like a generated column, a condition cannot have aggregates or return a set.
            format!("select 1 from {name} where {value} is null")
        } else {
            format!("select {value} where false")
        };
        bind(format!("column {}", column.name), query)?;
    }
    for check in &record.checks {
        bind(
            format!("check {}", check.name),
            format!("select not ({}) from {name}", check.expression),
        )?;
    }
    // Other indexes are simply not built if they use an unsupported function.
    for index in table.indexes.iter().filter(|index| index.restricts_rows()) {
        let keys = index.keys.iter().filter(|key| key.is_expression).map(|key| &key.source);
        for expression in keys.chain(&index.condition) {
            bind(format!("index {}", index.name), format!("select ({expression}) from {name}"))?;
        }
    }
    super::partitions::check_bounds(compiled, key, table)?;
    if table.origin.is_some() {
        refuse_whole_rows(key, table)?;
    }
    Ok(())
}

/// Refuses an expression that uses the table's name as a value, as in `CHECK (is_valid(books))`. A
/// probe accepts it, but during a write only the single columns are available.
fn refuse_whole_rows(key: &FullName, table: &ModelTable) -> SqlResult<()> {
    if table.find_column(&key.name).is_some() {
        return Ok(());
    }
    let mut sources: Vec<_> = table.checks.iter().map(|check| &check.expression).collect();
    for column in &table.columns {
        if let ValueSource::Generated(source) = &column.source {
            sources.push(source);
        }
    }
    for index in table.indexes.iter().filter(|index| index.restricts_rows()) {
        let expressions = index.keys.iter().filter(|part| part.is_expression);
        sources.extend(expressions.map(|part| &part.source).chain(&index.condition));
    }
    for source in sources {
        if list_row_references(source)?.iter().any(|reference| reference.name == key.name) {
            return Err(refuse(&format!("the whole row in {source}"), "Name its columns."));
        }
    }
    Ok(())
}

/// Runs a query as if all tables were empty.
pub(crate) fn run_probe(compiled: &SqlSchema, query: &str) -> SqlResult<QueryResult> {
    run_probe_within(compiled, query, PROBE_LIMITS)
}

pub(super) fn run_probe_within(
    compiled: &SqlSchema,
    query: &str,
    limits: SqlLimits,
) -> SqlResult<QueryResult> {
    EmptyHost::new(DefiningSession::default()).run(compiled, query, limits)
}

/// The value of a query. `None` if it fails, reads a table or uses randomness.
pub(crate) fn evaluate_constant(
    compiled: &SqlSchema,
    query: &str,
    now_micros: i64,
) -> Option<SqlValue> {
    DefiningSession { now_micros, ..DefiningSession::default() }.evaluate(compiled, query)
}

/// What the expressions of a definition see of the session that has sent it.
#[derive(Clone, Default)]
pub(crate) struct DefiningSession {
    pub(crate) now_micros: i64,
    pub(crate) zone: SessionZone,
    pub(crate) settings: ConnectionSettings,
    /// The login role, unless the session has the owner's rights.
    pub(crate) login: Option<String>,
}

impl DefiningSession {
    /// Like [`evaluate_constant`], in this session.
    pub(crate) fn evaluate(&self, compiled: &SqlSchema, query: &str) -> Option<SqlValue> {
        let mut host = EmptyHost::new(self.clone());
        let result = host.run(compiled, query, PROBE_LIMITS).ok()?;
        if host.is_volatile {
            return None;
        }
        result.rows.first()?.first().cloned()
    }
}

/// A database without rows.
struct EmptyHost {
    caller: SqlCaller,
    session: DefiningSession,
    /// Whether the query has read data or randomness, so that its result is not a constant.
    is_volatile: bool,
}

impl EmptyHost {
    fn new(session: DefiningSession) -> Self {
        let role = session.login.as_deref().unwrap_or("postgres").to_owned();
        let caller = SqlCaller { role, claims: None, is_owner: session.login.is_none() };
        Self { caller, session, is_volatile: false }
    }

    fn run(
        &mut self,
        compiled: &SqlSchema,
        query: &str,
        limits: SqlLimits,
    ) -> SqlResult<QueryResult> {
        let statement = SqlStatement::parse(query)?;
        let DefiningSession { zone, settings, login, .. } = self.session.clone();
        let mut session = SqlSession::new(compiled.catalog(), self, limits);
        if let Some(login) = &login {
            session.confine_to(login);
        }
        session.set_zone(zone);
        session.show_settings(&settings);
        session.execute(&statement, &[])
    }
}

impl SqlHost for EmptyHost {
    fn now_micros(&self) -> i64 {
        self.session.now_micros
    }

    fn find_spill_disk(&self) -> Option<Arc<dyn aerodb_sql::SpoolDisk>> {
        None
    }

    fn fill_random(&mut self, bytes: &mut [u8]) {
        self.is_volatile = true;
        bytes.fill(0);
    }

    fn caller(&self) -> &SqlCaller {
        &self.caller
    }

    fn authorize_fields(&self, _uses: &[aerodb_sql::FieldUse]) -> SqlResult<()> {
        Ok(())
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        Ok(())
    }

    fn set_definer(&mut self, _is_definer: bool) {}

    fn allows_relative_times(&self) -> bool {
        true
    }

    fn report_notice(&mut self, _: &str, _: &str) {}

    fn open_savepoint(&mut self) {}

    fn close_savepoint(&mut self, _: bool) {}
}

impl ScanHost for EmptyHost {
    fn scan(&mut self, _request: &ScanRequest<'_>, _meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        self.is_volatile = true;
        Ok(ScanPage::default())
    }
}

impl RoleHost for EmptyHost {
    fn has_role_policies(&self, _table: &aerodb_sql::SqlTable) -> bool {
        false
    }

    fn set_function_owner(&mut self, _role: Option<&str>) -> SqlResult<()> {
        self.is_volatile = true;
        Ok(())
    }

    fn is_service_request(&self) -> bool {
        false
    }

    fn can_list_definitions(&self) -> bool {
        false
    }

    fn function_owner(&self) -> Option<&str> {
        None
    }

    fn list_role_grantees(&self) -> Option<&[String]> {
        None
    }

    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()> {
        if caller.is_some() {
            return Err(SqlError::unsupported(
                "setting the role in this context",
                "Set it in a statement of its own.",
            ));
        }
        Ok(())
    }
}

impl CatalogHost for EmptyHost {
    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn SystemCatalog>> {
        self.is_volatile = true;
        Ok(Arc::new(EmptyCatalog))
    }

    fn accept_inexact_definition(&mut self, _: &SqlError) -> SqlResult<()> {
        Ok(())
    }

    fn compile_json_schema(
        &self,
        _: &str,
        _: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn CompiledJsonSchema>> {
        Err(SqlError::unsupported(
            "validating a JSON Schema in this context",
            "Do it in a query or a function.",
        ))
    }
}

impl WithoutStatistics for EmptyHost {}
impl WithoutSession for EmptyHost {}
impl WithoutDefinitions for EmptyHost {}
impl WithoutWrites for EmptyHost {}
impl WithoutStatements for EmptyHost {}
impl WithoutTransactions for EmptyHost {}
impl WithoutCursors for EmptyHost {}
impl WithoutLocks for EmptyHost {}
impl WithoutSequences for EmptyHost {}
impl WithoutServices for EmptyHost {}

/// A catalog without rows, for queries that run only to check their names and types.
pub(crate) struct EmptyCatalog;

impl SystemCatalog for EmptyCatalog {
    fn scan(&self, _: &ScanRequest<'_>, _: &mut dyn SystemContext) -> SqlResult<ScanPage> {
        Ok(ScanPage::default())
    }

    fn estimate_rows(&self, _: &ScanRequest<'_>) -> SqlResult<usize> {
        Ok(0)
    }

    fn call(
        &self,
        _: &str,
        _: &[SqlValue],
        _: &SqlType,
        _: &mut dyn SystemContext,
    ) -> SqlResult<SqlValue> {
        Ok(SqlValue::Null)
    }
}
