//! Validates the model after the last statement of a change. Earlier, a table may be incomplete,
//! for example if it references one that a later statement creates.
//!
//! Expressions are checked by *probes*: queries that run against a database without rows, so that
//! they report unknown names and type errors but read nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_proto::{SqlColumnSource, SqlTableSchema};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::list_row_references;
use aerodb_sql::{
    CatalogHost, CodeFacts, CodeFeature, CompiledJsonSchema, FullName, QueryResult, RoleHost,
    ScanHost, ScanPage, ScanRequest, SessionZone, SqlCaller, SqlError, SqlHost, SqlLimits,
    SqlMeter, SqlResult, SqlSession, SqlStatement, SqlType, SqlValue, SystemCatalog, SystemContext,
    TriggerState, WithoutCursors, WithoutDefinitions, WithoutLocks, WithoutSequences,
    WithoutServices, WithoutSession, WithoutStatements, WithoutStatistics, WithoutTransactions,
    WithoutWrites,
};

use super::foreign_keys::is_service_key;
use crate::model::names::{EXTENSIONS_SCHEMA, is_id_name, name_field};
use crate::model::{
    DefinitionModel, ElementType, ModelColumn, ModelTable, ValueSource, describe_key, is_key,
    report_missing_relation,
};
use crate::rendering::{quote_key, render_type};
use crate::syntax::cursor::refuse;
use crate::syntax::signatures::TEMPORARY_SCHEMA;
use crate::syntax::tokens::{TokenCursor, flatten_tokens, tokenize};
use crate::syntax::trigger_events::TriggerEvents;
use crate::translation::references::has_integer_ids;

/// The limits of one probe.
const PROBE_LIMITS: SqlLimits = SqlLimits { steps_max: 20_000, ..SqlLimits::READING };
/// The hint for a column name that cannot name the document ID.
const NAME_RULE: &str = "Use ASCII letters, digits and _, starting with a letter.";

/// Refuses what a collection cannot store as PostgreSQL does.
pub(crate) fn check_storage(model: &DefinitionModel, table: &ModelTable) -> SqlResult<()> {
    let mut fields = BTreeMap::new();
    for column in &table.columns {
        let name = column.name.as_str();
        let is_id = table.primary_key == [column.name.as_str()];
        let field = if is_id { name.to_owned() } else { name_field(name) };
        if let Some(other) = fields.insert(field.clone(), name) {
            let what = format!("storing both \"{other}\" and \"{name}\" as the field {field}");
            return Err(refuse(&what, "Rename one of them."));
        }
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
        if !model.sequences.contains_key(sequence) {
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
    table.check_partitions()?;
    check_foreign_keys(model, table)
}

/// Whether a column, attribute or domain has the type `hstore` of the extension.
fn stores_hstore(model: &DefinitionModel) -> bool {
    let fields = model.composite_types.values().flatten().map(|field| &field.1);
    let columns = model.tables.values().flat_map(|it| &it.columns).map(|it| &it.column_type);
    let mut types = fields.chain(columns).chain(model.domains.values().map(|it| &it.base));
    types.any(|it| matches!(&it.element, ElementType::BuiltIn(name) if name == "hstore"))
}

/// Refuses an object that hides the type `hstore` from its columns, which name it without a schema.
pub(crate) fn refuse_hidden_hstore(model: &DefinitionModel) -> SqlResult<()> {
    let is_hidden = ["public", EXTENSIONS_SCHEMA].into_iter().any(|schema| {
        let key = FullName::new(schema, "hstore");
        model.has_type(&key)
            || model.tables.contains_key(&key)
            || model.views.contains_key(&key)
            || model.is_native(&key)
    });
    if is_hidden && stores_hstore(model) {
        let what = "using the extension hstore together with a type or relation of that name";
        return Err(refuse(what, "Rename the type or relation."));
    }
    Ok(())
}

/// Refuses the definitions that nodes below feature level 9 cannot read back.
pub(crate) fn refuse_level_9_forms(model: &DefinitionModel) -> SqlResult<()> {
    let fields = model.composite_types.values().flatten().map(|field| &field.1);
    let mut named = fields.clone().filter_map(|it| it.named());
    let columns = model.tables.values().flat_map(|it| &it.columns).map(|it| &it.column_type);
    let mut types = fields.chain(columns).chain(model.domains.values().map(|it| &it.base));
    let has_column = |test: &dyn Fn(&ModelColumn) -> bool| {
        model.tables.values().flat_map(|it| &it.columns).any(test)
    };
    let functions: Vec<_> =
        model.functions.iter().map(|it| CodeFacts::of_script(&it.source)).collect();
    let what = if named.any(|key| !model.enums.contains_key(key)) {
        "a nested composite type"
    } else if model.domains.values().any(|it| model.is_composite(&it.base))
        || has_column(&|it| model.is_composite(&it.column_type))
    {
        "a column or domain of a composite type"
    } else if has_column(&|it| {
        it.column_type.is_array && model.find_domain(&it.column_type).is_some()
    }) {
        "an array of a domain"
    } else if has_column(&|it| it.name != "id" && name_field(&it.name) != it.name) {
        "a column name that starts with _ or $, or contains a dot,"
    } else if types.any(|it| matches!(&it.element, ElementType::BuiltIn(name) if name == "oid")) {
        "the type oid"
    } else if model.tables.values().flat_map(|it| &it.foreign_keys).any(is_service_key) {
        "a foreign key to storage or Vault"
    } else if model.tables.values().flat_map(|it| &it.foreign_keys).any(|key| {
        !key.assigned_on_delete.is_empty()
            || key.on_delete == "set default"
            || key.on_update == "set default"
    }) {
        "SET DEFAULT, or SET NULL with a list of columns,"
    } else if model.sequences.values().any(|it| it.bounds.is_some()) {
        "a sequence with CYCLE or MAXVALUE"
    } else if model.tables.values().flat_map(|it| &it.indexes).any(|it| it.is_primary) {
        "a primary key of type citext or with a name such as _id"
    } else if functions.iter().any(|it| it.has(CodeFeature::RelationVariable)) {
        "the type regclass"
    } else if functions.iter().any(|it| it.has(CodeFeature::CallStack)) {
        "GET DIAGNOSTICS with PG_CONTEXT"
    } else if model.schemas.contains(TEMPORARY_SCHEMA) {
        "a temporary function"
    } else if model.tables.values().any(|table| table.partitioning.is_some()) {
        "a partitioned table"
    } else if model.views.keys().any(|key| key.schema == aerodb_sql::MATERIALIZED_SCHEMA) {
        "a materialized view"
    } else if model
        .service_triggers
        .iter()
        .any(|trigger| TriggerEvents::read(&trigger.source).is_ok_and(|it| it.is_instead))
    {
        "an INSTEAD OF trigger"
    } else {
        return Ok(());
    };
    Err(refuse(&format!("{what} below feature level 9"), "Finish the upgrade of all nodes."))
}

/// Whether stored code has a list that nodes below feature level 11 cannot parse.
fn has_long_lists(model: &DefinitionModel) -> bool {
    let is_newer = |source: &str| CodeFacts::of_script(source).has(CodeFeature::Level11Syntax);
    let functions = model.functions.iter().map(|function| &function.source);
    let mut code = functions.chain(model.views.values().map(|view| &view.query));
    let lists =
        model.tables.values().map(|table| &table.policies).chain(model.service_policies.values());
    let policies = lists.flatten().chain(&model.file_policies);
    let checks = model.tables.values().flat_map(|table| &table.checks).map(|it| &it.expression);
    let mut conditions = policies.flat_map(|it| it.using.iter().chain(&it.check)).chain(checks);
    code.any(|it| is_newer(it)) || conditions.any(|it| is_newer(&format!("select ({it})")))
}

/// Counts the definitions that name the built-in type or function `hstore`.
fn count_hstore_uses(model: &DefinitionModel) -> usize {
    let can_name = |source: &str| source.to_ascii_lowercase().contains("hstore");
    let types = model.enums.keys().chain(model.domains.keys()).chain(model.composite_types.keys());
    let has_own_type =
        types.chain(model.tables.keys()).chain(model.views.keys()).any(|key| key.name == "hstore");
    let has_own_function = model
        .functions
        .iter()
        .filter(|it| can_name(&it.source))
        .filter_map(|it| SqlStatement::parse(&it.source).ok()?.created_name())
        .any(|key| key.name == "hstore");
    let is_use = |facts: &CodeFacts| {
        (!has_own_type && facts.types.iter().any(|it| it.name == "hstore"))
            || (!has_own_function && facts.calls.iter().any(|it| it.name == "hstore"))
    };
    let definitions = model.list_definitions(|_, source| can_name(source));
    definitions.iter().filter(|it| is_use(&it.collect_facts())).count()
}

/// Refuses the function `source` if it sets a parameter that nodes below feature level 11 lack.
pub(crate) fn refuse_level_11_settings(source: &str) -> SqlResult<()> {
    let header = tokenize(source);
    let body = flatten_tokens(source);
    let mut clauses: Vec<_> =
        TokenCursor(&header).take_until(&["begin"]).after_each("set").collect();
    // Elsewhere in a body, `SET` belongs to an `UPDATE`.
    for start in ["; set", "as set", "begin set", "then set", "else set", "loop set"] {
        clauses.extend(TokenCursor(&body).after_each(start));
    }
    for mut clause in clauses {
        clause.eat("local");
        if let Some(name) = clause.name()
            && aerodb_sql::is_level_11_setting(&name.to_ascii_lowercase())
        {
            let what = format!("SET {name} in a function below feature level 11");
            return Err(refuse(&what, "Remove it, or finish the upgrade of all nodes."));
        }
    }
    Ok(())
}

/// Refuses the definitions that nodes below feature level 10 cannot read back.
pub(crate) fn refuse_level_10_forms(model: &DefinitionModel) -> SqlResult<()> {
    let mut columns = model.tables.values().flat_map(|table| &table.columns);
    let lists =
        model.tables.values().map(|table| &table.policies).chain(model.service_policies.values());
    let mut policies = lists.flatten().chain(&model.file_policies);
    let functions = model.functions.iter().map(|function| &function.source);
    let mut code = functions.chain(model.views.values().map(|view| &view.query));
    let mut triggers = model.triggers.values().flatten().chain(&model.service_triggers);
    let what = if code.any(|source| CodeFacts::of_script(source).has(CodeFeature::Level10Syntax)) {
        "a function or view with newer syntax, such as MERGE or grouping sets,"
    } else if columns.any(|column| column.stored_form.is_some()) {
        "adding or dropping an integer foreign key on a table with rows (aerodb.stored_as)"
    } else if !super::service_policies::list_channel_denials(model).is_empty() {
        "REVOKE on realtime.messages"
    } else if triggers.any(|trigger| trigger.state == TriggerState::Replica) {
        "ENABLE REPLICA"
    } else if !model.list_file_revocations().is_empty() {
        "REVOKE on storage.objects or its schema"
    } else if model.tables.values().any(|table| table.collection.is_some()) {
        "a table whose collection name is taken (aerodb.collection)"
    } else if policies.any(|policy| policy.name.contains(char::is_control)) {
        "a line break or tab in the name of a policy"
    } else if model
        .tables
        .keys()
        .chain(model.sequences.keys())
        .any(|it| it.schema == EXTENSIONS_SCHEMA)
    {
        "a table or sequence in the schema extensions"
    } else {
        return Ok(());
    };
    Err(refuse(&format!("{what} below feature level 10"), "Finish the upgrade of all nodes."))
}

/// Refuses the definitions that nodes below feature level 11 cannot read back.
pub(crate) fn refuse_level_11_forms(
    old: &DefinitionModel,
    model: &DefinitionModel,
) -> SqlResult<()> {
    let what = if model.tables.values().any(|table| table.columns.is_empty()) {
        "a table without columns"
    } else if has_long_lists(model) {
        "a list of AND, OR or UNION of this length"
    } else if stores_hstore(model) || count_hstore_uses(model) > count_hstore_uses(old) {
        // Older nodes accept a function that makes unknown calls, so existing ones can stay.
        "the type hstore"
    } else {
        return Ok(());
    };
    Err(refuse(&format!("{what} below feature level 11"), "Finish the upgrade of all nodes."))
}

fn check_foreign_keys(model: &DefinitionModel, table: &ModelTable) -> SqlResult<()> {
    for key in &table.foreign_keys {
        let target = model.tables.get(&key.table);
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
    if table.origin.is_some() {
        super::partitions::check_new_bounds(compiled, key, table)?;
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
    EmptyHost::new(0).run(compiled, query, limits)
}

/// The value of a query. `None` if it fails, reads a table or uses randomness.
pub(crate) fn evaluate_constant(
    compiled: &SqlSchema,
    query: &str,
    now_micros: i64,
) -> Option<SqlValue> {
    evaluate_in_zone(compiled, query, now_micros, &SessionZone::default())
}

/// Like [`evaluate_constant`], for a session in `zone`.
pub(crate) fn evaluate_in_zone(
    compiled: &SqlSchema,
    query: &str,
    now_micros: i64,
    zone: &SessionZone,
) -> Option<SqlValue> {
    let mut host = EmptyHost { zone: zone.clone(), ..EmptyHost::new(now_micros) };
    let result = host.run(compiled, query, PROBE_LIMITS).ok()?;
    if host.is_volatile {
        return None;
    }
    result.rows.first()?.first().cloned()
}

/// A database without rows.
struct EmptyHost {
    caller: SqlCaller,
    now_micros: i64,
    zone: SessionZone,
    /// Whether the query has read data or randomness, so that its result is not a constant.
    is_volatile: bool,
}

impl EmptyHost {
    fn new(now_micros: i64) -> Self {
        let caller = SqlCaller { role: "postgres".to_owned(), claims: None, is_owner: true };
        Self { caller, now_micros, zone: SessionZone::default(), is_volatile: false }
    }

    fn run(
        &mut self,
        compiled: &SqlSchema,
        query: &str,
        limits: SqlLimits,
    ) -> SqlResult<QueryResult> {
        let statement = SqlStatement::parse(query)?;
        let zone = self.zone.clone();
        let mut session = SqlSession::new(compiled.catalog(), self, limits);
        session.set_zone(zone);
        session.execute(&statement, &[])
    }
}

impl SqlHost for EmptyHost {
    fn now_micros(&self) -> i64 {
        self.now_micros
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
