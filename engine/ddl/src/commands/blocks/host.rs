//! The database that the interpreter sees while the planner runs a `DO` block.
//!
//! DDL changes the model at once, and writes are deferred. Both are collected as the block's
//! *effects*: the plain statements that replace it in the migration.
//!
//! The system catalog and the buckets are current, but tables have their rows from before the
//! migration, or none. A query such as `IF EXISTS (SELECT FROM t)` is therefore an *assumption*. It
//! adds an effect that fails the migration if the result is different by then.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::quote_string;
use aerodb_sql::{
    BlockQuery, CatalogHost, CodeFacts, CodeFeature, DefinitionHost, ErrorKind, FieldUse, FullName,
    LockCall, LockHost, QualifiedName, QueryResult, RowOperation, RowType, RowVersion, ScanHost,
    ScanPage, ScanRequest, SqlCaller, SqlCatalog, SqlError, SqlHost, SqlLimits, SqlMeter,
    SqlResult, SqlSession, SqlState, SqlTable, SqlType, SqlValue, StoredRow, SystemCatalog,
    WithoutCursors, WithoutRoles, WithoutSequences, WithoutServices, WithoutSession,
    WithoutStatements, WithoutStatistics, WithoutTransactions, WriteHost,
};
use sha2::{Digest, Sha256};

use super::BlockContext;
use super::bucket_table::{BUCKET_TABLE, is_bucket_table};
use super::deferral::{DividedBlock, MARKER, divide_block};
use super::statements::{insert_parameters, render_scan, render_statements};
use crate::commands::buckets::{build_row, write_row};
use crate::commands::data_statements::check_statement;
use crate::commands::materialized_views::split_creation;
use crate::commands::reader::DefinitionReader;
use crate::commands::script::{StatementKind, classify_script, find_definition_block};
use crate::model::DefinitionModel;
use crate::rendering::quote_key;
use crate::syntax::cursor::{advise, exceed, refuse};
use crate::syntax::tokens::{TokenCursor, flatten_tokens, tokenize};
use crate::system_catalog::{CatalogSnapshot, uses_buckets, uses_catalog, uses_printed_text};

/// The limits for a block's control flow, and separately for each of its queries.
const BLOCK_LIMITS: SqlLimits =
    SqlLimits { steps_max: 20_000_000, written_rows_max: 1_000, ..SqlLimits::READING };
/// The work units of the interpreter that count as one unit of the planner.
const UNITS_PER_PLANNER_UNIT: u64 = 64;
/// The planner's work units for parsing one query.
const QUERY_UNITS: usize = 16;
/// The maximum number of scans in a query that are verified with their conditions. Further ones
/// verify their whole table.
const NARROWED_SCANS_MAX: usize = 16;
/// The maximum nesting of blocks that execute blocks.
const EXECUTE_DEPTH_MAX: usize = 8;
/// The maximum total size of the statements that one block produces.
const EXPANSION_BYTES_MAX: usize = 8 << 20;
/// The errors of a name that only the app's definitions can have.
const UNKNOWN_NAME_CODES: [SqlState; 4] = [
    sqlstate::UNDEFINED_TABLE,
    sqlstate::UNDEFINED_OBJECT,
    sqlstate::UNDEFINED_FUNCTION,
    sqlstate::INVALID_SCHEMA_NAME,
];
/// The statement that fails a migration whose assumption was wrong.
const WRONG_ASSUMPTION: &str = "raise exception 'the definitions of this DO block depend on rows, \
    which differ from those that it was planned for' using errcode = '0A000', hint = 'Move the definitions out \
    of the condition or loop that reads the rows.';";

/// The state that is restored when an `EXCEPTION` handler catches an error.
#[derive(Default)]
struct BlockSavepoint {
    effect_count: usize,
    /// Saved before the first change, because most savepoints see none.
    state: Option<Rc<(DefinitionModel, Option<BlockContext>)>>,
}

pub(super) struct BlockHost<'h> {
    reader: &'h mut DefinitionReader,
    /// `None` outside a migration.
    context: Option<&'h mut BlockContext>,
    /// The definitions and data statements so far.
    pub(super) effects: Vec<String>,
    effect_bytes: usize,
    /// The running blocks, innermost last.
    blocks: Vec<Rc<DividedBlock>>,
    savepoints: Vec<BlockSavepoint>,
    /// This and the next two fields are caches, which each DDL statement clears.
    catalog: Option<Rc<SqlCatalog>>,
    system_catalog: Option<Arc<CatalogSnapshot>>,
    sampled_rows: BTreeMap<String, Vec<Vec<SqlValue>>>,
    /// Whether the leader can repeat the running query.
    is_repeatable: bool,
    /// The scans of tables that the running query has made, each as a query.
    assumed_scans: BTreeSet<String>,
    /// Whether the running query has read the clock or drawn random bytes.
    is_volatile: Cell<bool>,
    /// Set once a query has read a definition that PostgreSQL prints differently.
    inexact_definition: Option<SqlError>,
    caller: SqlCaller,
}

/// `aerodb sql` runs a script as a migration when it fails with this SQLSTATE.
fn require_migration() -> SqlError {
    let error = SqlError::new(
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        "this DO block needs rows, buckets or the current time",
    );
    let hint = "Run it with `aerodb sql` or `aerodb migration up`, which apply it in steps.";
    advise(error, hint).with_kind(ErrorKind::Unsupported)
}

fn refuse_mixed_write() -> SqlError {
    let what = "a write in a statement that also reads the catalog or executes definitions";
    refuse(what, "Read the catalog into a variable, and write in another statement.")
}

/// The error of a definition, as a block receives it. PostgreSQL may accept syntax that the planner
/// rejects, so a handler that caught such an error could silently skip a constraint or a policy.
fn classify_failure(mut error: SqlError, definition: &str) -> SqlError {
    error.position = None;
    if error.code == sqlstate::SYNTAX_ERROR && !has_invalid_existence_test(definition) {
        return error.with_kind(ErrorKind::Unsupported);
    }
    error
}

/// Whether a definition has `IF NOT EXISTS` where PostgreSQL rejects it too.
fn has_invalid_existence_test(definition: &str) -> bool {
    let tokens = tokenize(definition);
    let mut cursor = TokenCursor(&tokens);
    if cursor.eat_any(&["create policy", "create trigger", "create type"]) {
        return cursor.starts_with("if not exists");
    }
    if !cursor.eat_any(&["alter table if exists", "alter table"]) {
        return false;
    }
    cursor.eat("only");
    cursor.qualified_name();
    cursor.split(",").iter().any(|action| action.starts_with("add constraint if not exists"))
}

fn build_result(value: Option<bool>) -> SqlResult<QueryResult> {
    let row_type =
        RowType::new(value.iter().map(|_| ("result".to_owned(), SqlType::Bool)).collect())?;
    let rows: Vec<_> = value.into_iter().map(|it| vec![SqlValue::Bool(it)]).collect();
    Ok(QueryResult { row_type, row_count: u64::from(value.is_some()), rows })
}

impl<'h> BlockHost<'h> {
    pub(super) fn new(
        reader: &'h mut DefinitionReader,
        context: Option<&'h mut BlockContext>,
    ) -> Self {
        let login = reader.author.login();
        let caller = SqlCaller {
            role: login.unwrap_or("postgres").to_owned(),
            claims: None,
            is_owner: login.is_none(),
        };
        Self {
            reader,
            context,
            effects: Vec::new(),
            effect_bytes: 0,
            blocks: Vec::new(),
            savepoints: Vec::new(),
            catalog: None,
            system_catalog: None,
            sampled_rows: BTreeMap::new(),
            is_repeatable: false,
            assumed_scans: BTreeSet::new(),
            is_volatile: Cell::new(false),
            inexact_definition: None,
            caller,
        }
    }

    pub(super) fn run_body(&mut self, body: &str) -> SqlResult<()> {
        self.reader.spend(self.reader.model.functions.len() + body.len() / 64)?;
        let catalog = self.reader.compile()?.catalog();
        let divided = divide_block(&catalog.truncate_identifiers(body), catalog)?;
        self.run_divided(divided)
    }

    pub(super) fn run_divided(&mut self, block: DividedBlock) -> SqlResult<()> {
        if self.blocks.len() >= EXECUTE_DEPTH_MAX {
            return Err(exceed("execute_depth_max", EXECUTE_DEPTH_MAX));
        }
        // Only the types of variables are resolved in this catalog.

        let block = Rc::new(block);
        let full = self.load_catalog()?;
        self.blocks.push(block.clone());
        let result = self.open_session(&full).run_delegated(&block.body);
        self.blocks.pop();
        result
    }

    fn open_session<'s>(&'s mut self, catalog: &'s SqlCatalog) -> SqlSession<'s> {
        let zone = self.reader.zone.clone();
        let settings = self.reader.settings.clone();
        let author = self.reader.author.clone();
        let mut session = SqlSession::new(catalog, self, BLOCK_LIMITS);
        if let Some(login) = author.login() {
            session.confine_to(login);
        }
        session.set_zone(zone);
        session.show_settings(&settings);
        session
    }

    fn load_catalog(&mut self) -> SqlResult<Rc<SqlCatalog>> {
        if let Some(catalog) = &self.catalog {
            return Ok(catalog.clone());
        }
        let mut catalog = self.reader.compile()?.catalog().clone();
        catalog.replace_table(BUCKET_TABLE.clone())?;
        if let Some(command) = &self.reader.firing_command {
            catalog = catalog.with_system_function(&command.render_commands_function())?;
        }
        Ok(self.catalog.insert(Rc::new(catalog)).clone())
    }

    /// Saves the state in the open savepoints that lack it. Call this before any change.
    fn save_state(&mut self) -> SqlResult<()> {
        // The outermost one is the statement's own. If it fails, the whole plan is discarded.
        if self.savepoints.iter().skip(1).any(|it| it.state.is_none()) {
            self.reader.collect_routines();
            self.reader.spend(self.reader.measure_model())?;
            let state = Rc::new((self.reader.model.clone(), self.context.as_deref().cloned()));
            for savepoint in self.savepoints.iter_mut().skip(1) {
                savepoint.state.get_or_insert_with(|| state.clone());
            }
        }
        Ok(())
    }

    fn add_effect(&mut self, statement: String) -> SqlResult<()> {
        self.effect_bytes += statement.len();
        if self.effect_bytes > EXPANSION_BYTES_MAX {
            return Err(exceed("expansion_bytes_max", EXPANSION_BYTES_MAX));
        }
        self.effects.push(statement);
        Ok(())
    }

    /// Adds data statements. Unknown names fail now, so that a handler can catch the error.
    fn defer(&mut self, statements: Vec<String>) -> SqlResult<()> {
        let context = self.context.as_mut().ok_or_else(require_migration)?;
        context
            .written_tables
            .extend(statements.iter().flat_map(|it| CodeFacts::of_script(it).writes));
        for statement in statements {
            self.check_inexact_definition(&statement)?;
            // The block has ended when the statement runs, so it could not see such an output.
            let facts = CodeFacts::of_script(&statement);
            let called = self.reader.compile()?.catalog().list_called_functions(&facts);
            if called.iter().any(|it| it.is_procedure_with_outputs()) {
                let what = "a procedure with outputs that writes in a block with definitions";
                return Err(refuse(what, "Call it in a block of its own."));
            }
            check_statement(self.reader.compile()?, &statement).map_err(|mut error| {
                error.position = None;
                error
            })?;
            self.add_effect(statement)?;
        }
        Ok(())
    }

    /// Defers a write that `EXECUTE` computed, or whose row count the block uses later.
    fn defer_write(&mut self, query: &BlockQuery<'_>, facts: &CodeFacts) -> SqlResult<()> {
        if facts.has(CodeFeature::Returning) {
            let what = "RETURNING a value on which definitions depend";
            return Err(refuse(what, "Write the rows and the definitions in separate blocks."));
        }
        let variables = query.variables();
        let mut statements = vec![insert_parameters(query.source(), &variables) + ";"];
        if self.blocks.last().is_some_and(|block| block.reads_row_count) {
            statements.push(self.assume_false("found"));
        }
        self.defer(render_statements(&statements, &variables))
    }

    /// Returns a statement that fails if `condition` on rows is true.
    fn assume_false(&mut self, condition: &str) -> String {
        if let Some(context) = &mut self.context {
            context.row_assumptions += 1;
        }
        format!("if {condition} then {WRONG_ASSUMPTION} end if;")
    }

    fn run_in(
        &mut self,
        catalog: &SqlCatalog,
        query: &BlockQuery<'_>,
        source: &str,
    ) -> SqlResult<QueryResult> {
        let mut session = self.open_session(catalog);
        let result = query.run(&mut session, source);
        let units = usize::try_from(session.meter().units() / UNITS_PER_PLANNER_UNIT);
        drop(session);
        self.reader.spend(units.unwrap_or(usize::MAX / 2))?;
        result.map_err(|mut error| {
            // The position is one in the query, and not in the block.
            error.position = None;
            if error.code == sqlstate::READ_ONLY_SQL_TRANSACTION {
                refuse_mixed_write()
            } else {
                error
            }
        })
    }

    /// Most queries name nothing of the app, and so need not wait for its definitions to compile.
    fn run_query(&mut self, query: &BlockQuery<'_>, source: &str) -> SqlResult<QueryResult> {
        // An empty catalog would return null for a setting of the database.
        let has_settings = self.reader.model.list_custom_settings().next().is_some();
        if self.catalog.is_none() && !has_settings {
            match self.run_in(&SqlCatalog::default(), query, source) {
                Err(error) if UNKNOWN_NAME_CODES.contains(&error.code) => {}
                result => return result,
            }
        }
        let catalog = self.load_catalog()?;
        let result = self.run_in(&catalog, query, source);
        result.map_err(|error| self.reader.escalate_in_event_trigger(error))
    }

    /// Adds a statement that fails unless the query has the result that it has now. If the leader
    /// cannot repeat the query, the statement verifies the rows that the query has read.
    fn verify_assumption(&mut self, query: &BlockQuery<'_>, is_repeatable: bool) -> SqlResult<()> {
        let scans = std::mem::take(&mut self.assumed_scans);
        let variables = query.variables();
        let mut conditions = Vec::new();
        if is_repeatable {
            let source = insert_parameters(query.source(), &variables);
            let digest = format!(
                "select coalesce(string_agg(aerodb_row::text, ','), '') from ({source}) aerodb_row"
            );
            conditions.push(self.render_change_test(query, &digest)?);
        } else {
            self.is_repeatable = false;
            for scan in scans {
                let digest = format!(
                    "select md5(coalesce(string_agg(aerodb_row::text, ',' \
                     order by aerodb_row::text), '')) from ({scan}) aerodb_row"
                );
                conditions.push(self.render_change_test(query, &digest)?);
            }
        }
        let statement = self.assume_false(&conditions.join(" or "));
        self.defer(render_statements(&[statement], &variables))
    }

    /// A condition that holds if the query `digest` returns another string than it does now.
    fn render_change_test(&mut self, query: &BlockQuery<'_>, digest: &str) -> SqlResult<String> {
        let expected = self.run_query(query, digest)?.rows.concat();
        let expected = expected.first().map(ToString::to_string).unwrap_or_default();
        self.assumed_scans.clear();
        Ok(format!("({digest}) <> {}", quote_string(&expected)))
    }

    /// The rows that `table` had before the migration. It is assumed to be empty if those are
    /// unavailable, or if the file has written to it.
    fn sample_rows(&mut self, table: &SqlTable) -> Vec<StoredRow> {
        let names_table = |name: &QualifiedName| {
            name.is_computed() || name.can_mean(&table.definition.schema, &table.definition.name)
        };
        // A sample lacks undeclared fields, which the verification of a scan would not notice.
        if table.definition.is_schemaless && !self.is_repeatable {
            return Vec::new();
        }
        let context = self.context.as_ref().filter(|it| !it.written_tables.iter().any(names_table));
        let sampler = context.and_then(|context| context.sampler.as_ref());
        let Some(sampler) = sampler else { return Vec::new() };
        let definition = &table.definition;
        let fields = table.row_type.fields();
        let parse_row = |row: Vec<Option<String>>| {
            let texts = row.into_iter().chain(std::iter::repeat(None));
            let values = texts.zip(fields).map(|(text, (_, field_type))| {
                text.and_then(|it| SqlValue::parse(&it, field_type).ok()).unwrap_or_default()
            });
            values.collect::<Vec<_>>()
        };
        let key = quote_key(&FullName::new(definition.schema.clone(), definition.name.clone()));
        let rows = self.sampled_rows.entry(key);
        let rows = rows.or_insert_with(|| sampler(definition).into_iter().map(parse_row).collect());
        rows.iter().map(|row| StoredRow { key: "".into(), values: row.clone() }).collect()
    }

    /// Fails if `source` may use the text of a definition that AeroDB prints differently than
    /// PostgreSQL. Merely fetching that text, as `SELECT *` does, is allowed.
    fn check_inexact_definition(&mut self, source: &str) -> SqlResult<()> {
        let Some(reason) = &self.inexact_definition else { return Ok(()) };
        let mut facts = CodeFacts::of_script(source);
        self.reader.compile()?.catalog().add_reachable_code(&mut facts);
        // The facts do not include the columns that a view uses.
        let mut views = self.reader.model.views().keys();
        let reads_view = views.any(|FullName { schema, name }| {
            facts.reads.iter().any(|read| read.can_mean(schema, name))
        });
        if reads_view || uses_printed_text(&facts) { Err(reason.clone()) } else { Ok(()) }
    }

    fn list_buckets(&self) -> SqlResult<Vec<StoredRow>> {
        let context = self.context.as_ref().ok_or_else(require_migration)?;
        Ok(context.buckets.iter().map(|(id, settings)| build_row(id, settings)).collect())
    }
}

impl SqlHost for BlockHost<'_> {
    fn open_savepoint(&mut self) {
        self.savepoints.push(BlockSavepoint { effect_count: self.effects.len(), state: None });
    }

    fn close_savepoint(&mut self, is_kept: bool) {
        let Some(savepoint) = self.savepoints.pop() else { return };
        if is_kept {
            return;
        }
        self.effects.truncate(savepoint.effect_count);
        let Some((model, saved)) = savepoint.state.map(Rc::unwrap_or_clone) else { return };
        self.reader.model = model;
        self.reader.has_new_routines = false;
        self.reader.is_stale = true;
        self.catalog = None;
        self.system_catalog = None;
        self.sampled_rows.clear();
        if let Some((context, saved)) = self.context.as_mut().zip(saved) {
            context.buckets = saved.buckets;
        }
    }

    fn report_notice(&mut self, level: &str, message: &str) {
        self.reader.notify(level, message.to_owned());
    }

    fn now_micros(&self) -> i64 {
        self.is_volatile.set(true);
        self.context.as_ref().map_or(0, |context| context.now_micros)
    }

    fn find_spill_disk(&self) -> Option<Arc<dyn aerodb_sql::SpoolDisk>> {
        None
    }

    fn fill_random(&mut self, bytes: &mut [u8]) {
        self.is_volatile.set(true);
        let Some(context) = &mut self.context else { return };
        for chunk in bytes.chunks_mut(context.seed.len()) {
            let derive = |purpose: u8| Sha256::digest([&context.seed[..], &[purpose]].concat());
            let output = derive(0);
            let next = derive(1);
            chunk.copy_from_slice(&output[..chunk.len()]);
            context.seed.copy_from_slice(&next);
        }
    }

    fn caller(&self) -> &SqlCaller {
        &self.caller
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        Ok(())
    }

    fn authorize_fields(&self, _uses: &[FieldUse]) -> SqlResult<()> {
        Ok(())
    }

    fn set_definer(&mut self, _is_definer: bool) {}

    fn allows_relative_times(&self) -> bool {
        true
    }
}

impl ScanHost for BlockHost<'_> {
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        if is_bucket_table(request.table) {
            return Ok(ScanPage { rows: self.list_buckets()?, ..ScanPage::default() });
        }
        let is_narrowed = self.assumed_scans.len() < NARROWED_SCANS_MAX;
        let conditions = if is_narrowed { request.conditions } else { &[] };
        self.assumed_scans.insert(render_scan(request, conditions));
        let rows = self.sample_rows(request.table);
        rows.iter().try_for_each(|row| meter.count_read(SqlValue::count_bytes(&row.values)))?;
        Ok(ScanPage { rows, ..ScanPage::default() })
    }
}

impl CatalogHost for BlockHost<'_> {
    fn compile_json_schema(
        &self,
        source: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn aerodb_sql::CompiledJsonSchema>> {
        aerodb_engine::sql::compile_json_schema(source, meter)
    }

    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn SystemCatalog>> {
        if let Some(snapshot) = &self.system_catalog {
            return Ok(snapshot.clone());
        }
        self.reader.collect_routines();
        self.reader.spend(self.reader.measure_model())?;
        let (model, compiled) = self.reader.compile_model()?;
        let mut snapshot = CatalogSnapshot::new(model.clone(), compiled);
        snapshot.is_in_planner = true;
        let snapshot = Arc::new(snapshot);
        self.system_catalog = Some(snapshot.clone());
        Ok(snapshot)
    }

    fn accept_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()> {
        self.inexact_definition = Some(reason.clone());
        Ok(())
    }
}

impl DefinitionHost for BlockHost<'_> {
    fn run_block_query(&mut self, query: &BlockQuery<'_>) -> SqlResult<QueryResult> {
        let source = query.source();
        let tokens = tokenize(query.source());
        self.reader.spend(QUERY_UNITS + tokens.len() / 8)?;
        // A marker, `select aerodb_deferred(index)`, stands for statements that must run later.
        if let [_, marker, _, index, _] = &tokens[..]
            && marker.is(MARKER)
            && let Some(block) = self.blocks.last().cloned()
            && let Some(part) = index.text.parse().ok().and_then(|at: usize| block.parts.get(at))
        {
            self.defer(render_statements(part, &query.variables()))?;
            return build_result(Some(false));
        }
        if TokenCursor(&tokens).starts_with("lock") {
            self.apply_definition(source)?;
            return build_result(None);
        }
        let effect_count = self.effects.len();
        let facts = CodeFacts::of_script(source);
        let is_write = !facts.writes.is_empty();
        if is_write && !uses_buckets(&facts) {
            self.defer_write(query, &facts)?;
            return build_result(None);
        }
        self.is_repeatable = !is_write && !uses_catalog(&facts);
        let was_repeatable = self.is_repeatable;
        let result = self.run_query(query, source);
        self.check_inexact_definition(source)?;
        if self.is_volatile.take() && self.context.is_none() {
            return Err(require_migration());
        }
        if !self.assumed_scans.is_empty() {
            let is_pure = was_repeatable && self.effects.len() == effect_count && result.is_ok();
            self.verify_assumption(query, is_pure)?;
        }
        // A missing column of a view is a missing feature, which no handler may hide.
        result.map_err(|error| match error.code {
            sqlstate::UNDEFINED_COLUMN if uses_catalog(&facts) => {
                let what = format!("this query of the catalog ({})", error.message);
                refuse(&what, "Use the views and columns that the SQL reference lists.")
            }
            _ => error,
        })
    }

    fn apply_definition(&mut self, source: &str) -> SqlResult<()> {
        for statement in classify_script(source)? {
            let text = statement.text;
            if let Some(body) = find_definition_block(text) {
                self.run_body(&body.code)?;
            } else if let Some(both) = split_creation(text) {
                self.apply_definition(&both.join("; "))?;
            } else if statement.kind == StatementKind::Definition {
                self.save_state()?;
                self.catalog = None;
                self.system_catalog = None;
                self.sampled_rows.clear();
                let resolved = self.reader.resolve_local_times(text)?;
                self.reader.apply(&resolved).map_err(|error| classify_failure(error, text))?;
                self.add_effect(resolved)?;
            } else {
                self.defer(vec![text.to_owned()])?;
            }
        }
        Ok(())
    }

    fn ignores_last_values(&self) -> bool {
        // A string can name the column too, as a JSON key or in dynamic SQL.
        let names_column = |source: &str| {
            flatten_tokens(source).iter().any(|token| token.name() == Some("last_value"))
        };
        let is_sequence_view = |name: &QualifiedName| {
            name.is_computed() || name.can_mean("pg_catalog", "pg_sequences")
        };
        let mut parts = self.blocks.iter().flat_map(|block| block.parts.iter().flatten());
        // No function can run until the catalog is loaded.
        let functions = self.catalog.iter().flat_map(|catalog| catalog.functions());
        let mut readers = functions.filter(|it| it.facts().reads.iter().any(is_sequence_view));
        !(self.blocks.iter().any(|block| names_column(&block.body))
            || parts.any(|part| names_column(part))
            || readers.any(|it| names_column(it.source())))
    }
}

impl WriteHost for BlockHost<'_> {
    fn read_row(&mut self, _table: &SqlTable, key: &str) -> SqlResult<Option<StoredRow>> {
        Ok(self.list_buckets()?.into_iter().find(|row| *row.key == *key))
    }

    fn find_conflict(
        &mut self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        if !is_bucket_table(table) {
            return Err(refuse_mixed_write());
        }
        // The two unique indexes are on the first two columns.
        Ok(self.list_buckets()?.into_iter().find(|row| row.values[index] == values[index]))
    }

    fn authorize_conflict(
        &mut self,
        _table: &SqlTable,
        _operation: RowOperation,
        _row: &StoredRow,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Ok(())
    }

    fn authorize_write(
        &mut self,
        _table: &SqlTable,
        _old: Option<&StoredRow>,
        _values: &[SqlValue],
        _is_returned: bool,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Ok(())
    }

    fn authorize_copy(&self, _: &SqlTable) -> SqlResult<()> {
        Ok(())
    }

    fn write_row(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        if !is_bucket_table(table) {
            return Err(refuse_mixed_write());
        }
        self.save_state()?;
        let context = self.context.as_mut().ok_or_else(require_migration)?;
        let old = old.map(|row| &*row.key);
        let warning = write_row(&mut context.buckets, old, new.as_deref())?;
        warning.into_iter().for_each(|message| self.reader.notify("warning", message));
        Ok(())
    }
}

impl LockHost for BlockHost<'_> {
    /// The `LOCK` of a function that the block calls is taken later, in the strongest mode.
    fn lock(&mut self, call: LockCall<'_>) -> SqlResult<bool> {
        if let LockCall::Table(table, ..) = call {
            let key = table.full_name();
            self.apply_definition(&format!("lock table {}", quote_key(&key)))?;
        }
        Ok(true)
    }

    fn read_scanned_version(
        &mut self,
        _: &SqlTable,
        _: &str,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>> {
        Ok(None)
    }
}

impl WithoutStatistics for BlockHost<'_> {}
impl WithoutRoles for BlockHost<'_> {}
impl WithoutSession for BlockHost<'_> {}
impl WithoutStatements for BlockHost<'_> {}
impl WithoutTransactions for BlockHost<'_> {}
impl WithoutCursors for BlockHost<'_> {}
impl WithoutSequences for BlockHost<'_> {}
impl WithoutServices for BlockHost<'_> {}
