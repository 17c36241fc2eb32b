//! Compiles the stored SQL definitions into a [`SqlSchema`], which describes the whole database to
//! the SQL interpreter. A `schema` string, in contrast, is a PostgreSQL namespace such as `public`.
//! A *service view* presents a system collection as a table, such as `auth.users`; other views come
//! from `CREATE VIEW`.
//!
//! Compiling never fails. A definition that does not compile is reported as a problem and kept, so
//! that it is stored again unchanged until a statement replaces or drops it.

mod layers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use aerodb_proto::{
    Collection, RunSql, SqlCall, SqlDefinitions, SqlFunctionSource, SqlSequence, SqlSequenceBounds,
    SqlViewSource,
};
use aerodb_sql::base::{SharedMap, sqlstate};
use aerodb_sql::{
    DefinitionName, JsonValue, RowOperation, SqlCatalog, SqlError, SqlFunction, SqlResult,
    SqlStatement, SqlTable, SqlType, TriggerState, ViewDefinition,
};

pub use self::layers::SchemaChange;
use self::layers::SchemaLayers;
use super::cache::is_same_input;
use super::logins;
use super::request_use::{is_request_read, is_request_read_by_table};
use super::sequence_limits::{list_owned_bounds, list_standalone_bounds};
use super::service_views::{SERVICE_VIEWS, describe_view};
use super::stored_trigger::StoredTrigger;
use super::table_access::find_own_access;
use super::tables::{MappedTable, TableDraft, TableKind};
use crate::catalog::is_system;
use crate::catalog::policy::OwnerRole;

/// The namespace in which a table is registered if another object already has its name.
const CONFLICTS_SCHEMA: &str = "pg_conflicts";

/// A stored definition that does not compile.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefinitionProblem {
    /// What it defines, such as `function public.book`.
    pub object: String,
    /// Why it does not compile.
    pub error: SqlError,
}

/// What a stored statement belongs to.
#[derive(Clone, Debug)]
enum StatementOwner {
    /// It defines a function with these privileges and this owner.
    Function(SqlFunctionSource),
    /// It defines a trigger on the collection with this ID.
    Collection(u32, TriggerState),
    /// It defines a trigger on `auth.users`, `storage.objects` or a view.
    Services(TriggerState),
}

/// A stored function or trigger that does not compile.
#[derive(Clone, Debug)]
struct BrokenStatement {
    source: String,
    owner: StatementOwner,
    /// `None` if it does not parse.
    name: Option<DefinitionName>,
    problem: DefinitionProblem,
}

/// The default of `TimeZone` for all roles. As on a connection, that of the database takes
/// precedence over that of `ALTER ROLE ALL`.
fn find_default_zone(definitions: &SqlDefinitions) -> Option<&str> {
    [None, Some("all")].into_iter().find_map(|role| {
        let mut defaults = definitions.parameter_defaults.iter();
        let found = defaults.find(|it| it.name == "timezone" && it.role.as_deref() == role)?;
        Some(found.value.as_str())
    })
}

type ParsedStatements = SharedMap<Arc<str>, SqlResult<Arc<SqlStatement>>>;

/// Tables, types, sequences, functions and triggers, ready to run.
#[derive(Clone, Debug, Default)]
pub struct SqlSchema {
    catalog: SqlCatalog,
    tables: SharedMap<u32, Arc<MappedTable>>,
    /// The IDs of the service views among `tables`, in ascending order.
    service_views: Vec<u32>,
    /// The ID of each user collection, by its name.
    collection_ids: SharedMap<String, u32>,
    /// The ID of the table whose counter stands for each sequence `schema.name`.
    counter_tables: SharedMap<String, u32>,
    /// What this schema was compiled from. Absent in an empty schema and in the lower layer.
    layers: Option<Arc<SchemaLayers>>,
    /// What each valid table of a user collection was compiled from.
    table_inputs: SharedMap<u32, Arc<Collection>>,
    /// The definitions that [`Self::definitions`] returns as they are. Functions and triggers are
    /// left out, because it takes their current versions from `catalog`.
    stored: Arc<SqlDefinitions>,
    /// The API settings of `stored`, or the defaults.
    api_settings: aerodb_proto::SqlApiSettings,
    /// By `schema.name`.
    sequences: SharedMap<String, SqlSequence>,
    /// The implied bounds of the sequences that no column owns, by `schema.name`.
    standalone_bounds: SharedMap<String, SqlSequenceBounds>,
    /// Those of the other sequences.
    owned_bounds: SharedMap<String, SqlSequenceBounds>,
    /// Parsed statements by their source, which the next compilation reuses.
    parsed: ParsedStatements,
    /// The number of composite types that were added after the tables, which they can contain.
    late_composite_count: usize,
    broken: Vec<BrokenStatement>,
    /// The problems of types, tables and views, followed by one for each of `broken`.
    problems: Vec<DefinitionProblem>,
    /// Computed at its first use, because it parses the policies.
    reads_request: OnceLock<bool>,
    has_notifying_policy: OnceLock<bool>,
    notifying_collections: OnceLock<BTreeSet<u32>>,
    /// The custom roles that own functions, by name.
    owner_roles: BTreeMap<String, Arc<OwnerRole>>,
}

impl SqlSchema {
    /// Adds the shared settings and types, the service views, and the tables of `collections`,
    /// which it sorts.
    fn add_types_and_tables(
        &mut self,
        collections: &mut [Arc<Collection>],
        definitions: &SqlDefinitions,
        previous: Option<&Self>,
    ) {
        // If names collide, a table that SQL defined keeps its name, and then the older one.
        collections.sort_by_key(|collection| (collection.sql_table.is_none(), collection.id));
        let previous_catalog = previous.map(Self::catalog);
        self.add_settings_and_basic_objects(definitions);
        // Composite types that do not resolve yet are retried after the tables have been added.
        let unresolved_composites = super::named_types::add_early_composites(
            &mut self.catalog,
            definitions,
            previous_catalog,
        );
        self.late_composite_count = unresolved_composites.len();
        self.problems.extend(super::named_types::add_domains(&mut self.catalog, definitions));
        let referrers = list_service_referrers(collections);
        let (services, collections): (Vec<_>, Vec<_>) =
            collections.iter().partition(|it| is_system(&it.name));
        self.catalog.has_listeners =
            services.iter().any(|it| it.name == super::SQL_NOTIFICATIONS.name);
        for (position, (kind, _, _, name)) in SERVICE_VIEWS.into_iter().enumerate() {
            let collection = services.iter().copied().find(|it| it.name == name).map(Arc::as_ref);
            let mut view = describe_view(position, collection);
            view.referenced_by = referrers.get(name).cloned().unwrap_or_default();
            let id = view.table.id;
            // Only a table of the lower layer can have taken the name, because enums with the name
            // of a service view were refused above.
            match self.add_table(view, (name, kind), None, previous) {
                Ok(()) => self.service_views.push(id),
                Err(error) => {
                    self.problems
                        .push(DefinitionProblem { object: format!("table {name}"), error });
                }
            }
        }
        self.service_views.sort_unstable();
        for collection in collections {
            self.add_collection(collection, previous);
        }
        let problems = super::named_types::add_late_composites(
            &mut self.catalog,
            unresolved_composites,
            previous_catalog,
        );
        self.problems.extend(problems);
    }

    /// Adds the functions, views and shared triggers, and the triggers of `collections`.
    fn add_code(
        &mut self,
        collections: &[Arc<Collection>],
        definitions: &SqlDefinitions,
        previous: Option<&Self>,
    ) {
        self.add_functions_and_views(definitions, previous);
        for collection in collections.iter().filter(|it| !is_system(&it.name)) {
            self.add_triggers(collection, previous);
        }
        for StoredTrigger { source, state } in StoredTrigger::decode_shared(definitions) {
            self.add_statement(&source, StatementOwner::Services(state), previous);
        }
        self.catalog.reset_default_grantees();
        self.update_trigger_failures();
    }

    /// Whether any definition can read an HTTP request setting, such as `request.headers`. Reads
    /// build these settings only then.
    pub fn reads_request(&self) -> bool {
        let is_read_by = |input: &Arc<Collection>| {
            let analyze = || input.sql_table.as_deref().is_some_and(is_request_read_by_table);
            self.table(input.id).is_some_and(|table| *table.reads_request.get_or_init(analyze))
        };
        *self.reads_request.get_or_init(|| {
            is_request_read(&self.catalog, &self.stored)
                || self.table_inputs.values().any(is_read_by)
        })
    }

    /// Whether a connection has listened, and a table's read policy can call `pg_notify`.
    pub fn can_reads_notify(&self) -> bool {
        self.catalog.has_listeners
            && *self.has_notifying_policy.get_or_init(|| {
                let tables = self.table_inputs.values().filter_map(|it| it.sql_table.as_deref());
                super::request_use::has_notifying_policy(&self.catalog, tables)
            })
    }

    /// Whether a read policy of the collection with this ID may call `pg_notify`.
    pub fn can_collection_notify(&self, collection: u32) -> bool {
        let notifying = self.notifying_collections.get_or_init(|| {
            let collections = self.table_inputs.values().filter(|it| {
                let table = it.sql_table.as_deref();
                super::request_use::has_notifying_policy(&self.catalog, table.into_iter())
            });
            collections.map(|it| it.id).collect()
        });
        notifying.contains(&collection)
    }

    /// The database's time zone as `ALTER DATABASE` has stored it, or else `UTC`.
    pub fn default_zone_name(&self) -> &str {
        find_default_zone(&self.stored).unwrap_or("UTC")
    }

    /// The settings that limit what the API serves.
    pub fn api_settings(&self) -> &aerodb_proto::SqlApiSettings {
        &self.api_settings
    }

    /// Registers the settings on which every table depends.
    fn add_table_settings(&mut self, definitions: &SqlDefinitions) {
        self.api_settings = definitions.api_settings.clone().unwrap_or_default();
        self.catalog.set_extensions(&definitions.extensions);
    }

    /// Registers what tables can depend on: settings, extensions, roles, privileges, enums and
    /// sequences.
    fn add_settings_and_basic_objects(&mut self, definitions: &SqlDefinitions) {
        self.add_table_settings(definitions);
        self.standalone_bounds = list_standalone_bounds(definitions).collect();
        self.stored = Arc::new(SqlDefinitions {
            enums: definitions.enums.clone(),
            statement_timeouts_ms: definitions.statement_timeouts_ms.clone(),
            parameter_defaults: definitions.parameter_defaults.clone(),
            domains: definitions.domains.clone(),
            composite_types: definitions.composite_types.clone(),
            collations: definitions.collations.clone(),
            sequences: definitions.sequences.clone(),
            source: definitions.source.clone(),
            schemas: definitions.schemas.clone(),
            api_settings: definitions.api_settings.clone(),
            exposed_schemas: definitions.exposed_schemas.clone(),
            database_settings: definitions.database_settings.clone(),
            postgres_rules: definitions.postgres_rules,
            extensions: definitions.extensions.clone(),
            views: definitions.views.clone(),
            ..SqlDefinitions::default()
        });
        if let Some(name) = find_default_zone(definitions) {
            self.catalog.set_default_zone(aerodb_sql::SessionZone::of_connection(name));
        }
        for name in &definitions.database_settings {
            self.catalog.add_database_setting(name);
        }
        self.problems.extend(super::named_types::add_collations(&mut self.catalog, definitions));
        for role in &definitions.roles {
            self.catalog.add_role(&role.name, &role.grantees);
        }
        let declared = definitions.declaration.as_ref().map(|shared| shared.read_access());
        let created = declared.iter().flat_map(|it| &it.roles).filter(|role| role.is_created);
        self.catalog.created_roles = created.map(|role| role.name.clone()).collect();
        if let Some(access) = &definitions.login_access {
            logins::add_logins(Arc::make_mut(&mut self.catalog.logins), access);
        }
        for role in &definitions.owner_roles {
            self.owner_roles.insert(role.name.clone(), Arc::new(OwnerRole::new(role.clone())));
        }
        logins::restrict_sequences(&mut self.catalog, &definitions.sequence_usage);
        for usage in &definitions.schemas {
            self.catalog.restrict_schema(&usage.schema, &usage.grantees);
        }
        for it in &definitions.enums {
            let added = match (it.schema.as_str(), it.name.as_str()) {
                (schema, name)
                    if schema == CONFLICTS_SCHEMA
                        || SERVICE_VIEWS.iter().any(|view| (view.1, view.2) == (schema, name)) =>
                {
                    Err(SqlError::new(sqlstate::RESERVED_NAME, "the name is reserved"))
                }
                (schema, name) => self.catalog.add_enum(schema, name, it.labels.clone()),
            };
            if let Err(error) = added {
                let object = format!("type {}.{}", it.schema, it.name);
                self.problems.push(DefinitionProblem { object, error });
            }
        }
        for sequence in &definitions.sequences {
            self.catalog.add_sequence(&sequence.schema, &sequence.name);
            let name = format!("{}.{}", sequence.schema, sequence.name);
            self.sequences.insert(name, sequence.clone());
        }
    }

    /// Registers a table, reusing its compiled form from `previous` if the definition is unchanged.
    /// `column_failure` makes it a placeholder that refuses reads and writes.
    fn add_table(
        &mut self,
        draft: TableDraft,
        (collection, kind): (&str, TableKind),
        column_failure: Option<SqlError>,
        previous: Option<&Self>,
    ) -> SqlResult<()> {
        let definition = &draft.table;
        let known = previous.and_then(|previous| previous.table(definition.id));
        let known = known.filter(|known| {
            let mut columns = known.table.definition.columns.iter().zip(&definition.columns);
            known.table.definition == *definition
                && columns.all(|(old, new)| old.column_type.is_identical(&new.column_type))
        });
        let mut mapped = draft.compile(|definition| match known {
            Some(known) => self.catalog.share_table(known.table.clone()),
            None => self.catalog.add_table(definition),
        })?;
        mapped.collection = collection.to_owned();
        mapped.kind = kind;
        mapped.is_internal =
            mapped.table.definition.schema != "public" || self.api_settings.hides_public;
        mapped.column_failure = column_failure;
        self.register_table(Arc::new(mapped));
        Ok(())
    }

    /// Lists a table that `catalog` already has.
    fn register_table(&mut self, mapped: Arc<MappedTable>) {
        if let Some((schema, name)) = mapped.id_sequence() {
            self.catalog.add_sequence(schema, name);
            self.counter_tables.insert(format!("{schema}.{name}"), mapped.id());
        }
        if mapped.kind == TableKind::Collection {
            self.collection_ids.insert(mapped.collection.clone(), mapped.id());
        }
        self.tables.insert(mapped.id(), mapped);
    }

    /// Removes a valid table of a user collection, with its triggers.
    fn remove_collection(&mut self, id: u32) -> Option<()> {
        let input = self.table_inputs.remove(&id)?;
        let mapped = self.tables.remove(&id)?;
        self.catalog.remove_table(&mapped.table);
        self.collection_ids.remove(&mapped.collection);
        if let Some((schema, name)) = mapped.id_sequence() {
            self.catalog.remove_sequence(schema, name);
            self.counter_tables.remove(&format!("{schema}.{name}"));
        }
        for (name, _) in input.sql_table.iter().flat_map(|table| list_owned_bounds(table)) {
            self.owned_bounds.remove(&name);
        }
        logins::remove_table_access(&mut self.catalog, find_own_access(&input)?);
        Some(())
    }

    /// Registers the table of `previous`, if neither the collection nor its types have changed.
    fn share_collection(&mut self, collection: &Arc<Collection>, previous: &Self) -> Option<()> {
        let input = previous.table_inputs.get(&collection.id)?;
        let mapped = previous.table(collection.id)?;
        if !is_same_input(input, collection) || previous.api_settings != self.api_settings {
            return None;
        }
        let declared = collection.sql_table.iter().flat_map(|table| &table.columns);
        for (declared, column) in declared.zip(&mapped.table.definition.columns) {
            if is_user_defined(&declared.sql_type, &column.column_type)
                && !self
                    .catalog
                    .parse_type(&declared.sql_type)
                    .ok()?
                    .is_identical(&column.column_type)
            {
                return None;
            }
        }
        self.catalog.share_table(mapped.table.clone()).ok()?;
        self.register_table(mapped.clone());
        Some(())
    }

    /// Adds the table of a user collection, or fails without changing anything.
    fn try_add_collection(
        &mut self,
        collection: &Arc<Collection>,
        previous: Option<&Self>,
    ) -> SqlResult<()> {
        if previous.and_then(|previous| self.share_collection(collection, previous)).is_none() {
            let draft = TableDraft::describe(collection, &self.catalog)?;
            self.add_table(draft, (&collection.name, TableKind::Collection), None, previous)?;
        }
        self.table_inputs.insert(collection.id, collection.clone());
        self.owned_bounds.extend(collection.sql_table.iter().flat_map(|it| list_owned_bounds(it)));
        if let Some(access) = find_own_access(collection) {
            logins::add_table_access(&mut self.catalog, access);
        }
        Ok(())
    }

    fn add_collection(&mut self, collection: &Arc<Collection>, previous: Option<&Self>) {
        let Err(error) = self.try_add_collection(collection, previous) else { return };
        // Its sequences can still exist, and must stay restricted.
        if let Some(access) = find_own_access(collection) {
            logins::add_table_access(&mut self.catalog, access);
        }
        let target = (collection.name.as_str(), TableKind::Collection);
        // Register a placeholder table, which refuses reads and writes with this error.
        let placeholder = TableDraft::describe_schemaless(collection);
        if self.add_table(placeholder, target, Some(error.clone()), None).is_err() {
            let renamed = TableDraft::new(collection.id, CONFLICTS_SCHEMA, &collection.name);
            // Collection names are unique, and a table without columns always compiles.
            let _ = self.add_table(renamed, target, Some(error.clone()), None);
        }
        self.problems
            .push(DefinitionProblem { object: format!("table {}", collection.name), error });
    }

    fn add_triggers(&mut self, collection: &Collection, previous: Option<&Self>) {
        let Some(table) = &collection.sql_table else { return };
        for StoredTrigger { source, state } in StoredTrigger::decode_table(table) {
            self.add_statement(&source, StatementOwner::Collection(collection.id, state), previous);
        }
    }

    /// Adds functions and views, retrying those that fail until a round makes no progress. No fixed
    /// order works: a view can call functions and read views, and a function can return a view's
    /// rows.
    fn add_functions_and_views(&mut self, definitions: &SqlDefinitions, previous: Option<&Self>) {
        let mut functions: Vec<_> = definitions.functions.iter().collect();
        let mut views: Vec<_> = definitions.views.iter().collect();
        while !views.is_empty() {
            let waiting = functions.len() + views.len();
            functions.retain(|function| !self.try_add_function(function, previous));
            views.retain(|view| self.compile_view(view, previous).is_err());
            if functions.len() + views.len() == waiting {
                break;
            }
        }
        // Try the remaining definitions once more, and this time record their errors.
        for view in views {
            if let Err(error) = self.compile_view(view, previous) {
                let object = format!("view {}.{}", view.schema, view.name);
                self.problems.push(DefinitionProblem { object, error });
            }
        }
        for function in functions {
            let owner = StatementOwner::Function(function.clone());
            self.add_statement(&function.source, owner, previous);
        }
    }

    fn try_add_function(&mut self, function: &SqlFunctionSource, previous: Option<&Self>) -> bool {
        self.catalog.set_default_grantees(function.grantees.clone());
        self.catalog.set_default_owner(function.owner.clone());
        self.parse(&function.source, previous).is_ok_and(|statement| {
            statement.created_name().is_some_and(|name| name.trigger.is_none())
                && self.catalog.define(&statement).is_ok()
        })
    }

    fn compile_view(&mut self, view: &SqlViewSource, previous: Option<&Self>) -> SqlResult<()> {
        let find_service = |operation: &str| {
            let is_revoked = view.service_revocations.iter().any(|it| it == operation);
            (!is_revoked).then(|| "service_role".to_owned())
        };
        let definition = ViewDefinition {
            schema: view.schema.clone(),
            name: view.name.clone(),
            columns: view.columns.clone(),
            is_invoker: view.is_invoker,
            grantees: view.grantees.iter().cloned().chain(find_service("select")).collect(),
            // Each write grant is stored as an operation and a role, such as `insert anon`.
            writers: ["insert ", "update ", "delete "].map(|operation| {
                let roles = view.write_grants.iter().filter_map(|it| it.strip_prefix(operation));
                roles.map(str::to_owned).chain(find_service(operation.trim_end())).collect()
            }),
            has_check_option: view.has_check_option,
            is_check_local: view.is_check_local,
        };
        let query = self.parse(&view.query, previous)?;
        match previous {
            Some(previous) => {
                self.catalog.share_view(definition, &view.query, query, &previous.catalog)
            }
            None => self.catalog.add_view(definition, query),
        }
    }

    /// Adds a new view.
    ///
    /// # Errors
    /// When its query is invalid, or its name is taken.
    pub fn add_view(&mut self, view: &SqlViewSource) -> SqlResult<()> {
        self.compile_view(view, None)?;
        Arc::make_mut(&mut self.stored).views.push(view.clone());
        Ok(())
    }

    /// Why the stored view `schema.name` does not compile.
    pub fn find_view_problem(&self, schema: &str, name: &str) -> Option<&SqlError> {
        let object = format!("view {schema}.{name}");
        self.problems.iter().find(|problem| problem.object == object).map(|it| &it.error)
    }

    fn parse(&mut self, source: &str, previous: Option<&Self>) -> SqlResult<Arc<SqlStatement>> {
        let known = self.parsed.get_key_value(source);
        let (key, parsed) = match known.or_else(|| previous?.parsed.get_key_value(source)) {
            Some((key, parsed)) => (key.clone(), parsed.clone()),
            None => (source.into(), SqlStatement::parse(source).map(Arc::new)),
        };
        self.parsed.insert(key, parsed.clone());
        parsed
    }

    /// Defines a stored function or trigger, or records it in `broken` if it does not compile.
    fn add_statement(&mut self, source: &str, owner: StatementOwner, previous: Option<&Self>) {
        let statement = self.parse(source, previous);
        let name = statement.as_ref().ok().and_then(|statement| statement.created_name());
        let defined = statement.and_then(|statement| {
            if !name.as_ref().is_some_and(|name| self.belongs_to(name, &owner)) {
                let message = "the statement does not define a function, or a trigger on its table";
                return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
            }
            match &owner {
                StatementOwner::Function(function) => {
                    self.catalog.set_default_grantees(function.grantees.clone());
                    self.catalog.set_default_owner(function.owner.clone());
                    self.catalog.define(&statement)
                }
                StatementOwner::Collection(_, state) | StatementOwner::Services(state) => {
                    self.catalog.define_trigger(&statement, *state)
                }
            }
        });
        let Err(error) = defined else { return };
        let object = match (&name, &owner) {
            (Some(DefinitionName { schema, name, trigger: Some(trigger) }), _) => {
                format!("trigger {trigger} on {schema}.{name}")
            }
            (Some(DefinitionName { schema, name, .. }), _) => format!("function {schema}.{name}"),
            (None, _) => format!("statement {:?}", super::errors::truncate_text(source, 80)),
        };
        let problem = DefinitionProblem { object, error };
        self.problems.push(problem.clone());
        self.broken.push(BrokenStatement { source: source.to_owned(), owner, name, problem });
    }

    /// Whether `name` is an object that `owner` may define: a function, or a trigger on the right
    /// table.
    fn belongs_to(&self, name: &DefinitionName, owner: &StatementOwner) -> bool {
        let table = self.catalog.table(&name.schema, &name.name).filter(|_| name.trigger.is_some());
        let table = table.and_then(|table| self.table(table.definition.id));
        match owner {
            StatementOwner::Function(_) => name.trigger.is_none(),
            StatementOwner::Collection(id, _) => table.is_some_and(|table| table.id() == *id),
            StatementOwner::Services(_) => {
                let view = self.catalog.view(&name.schema, &name.name);
                table.is_some_and(|it| it.kind != TableKind::Collection)
                    || (name.trigger.is_some() && view.is_some())
            }
        }
    }

    /// Updates each table's `trigger_failure`, which blocks writes while a trigger is broken.
    fn update_trigger_failures(&mut self) {
        // The tables of the lower layer have no triggers.
        let dependent = self.layers.iter().flat_map(|layers| layers.dependent.keys());
        for id in dependent.chain(&self.service_views) {
            let Some(table) = self.tables.get(id) else { continue };
            let definition = &table.table.definition;
            let is_on_table = |broken: &&BrokenStatement| match (&broken.owner, &broken.name) {
                (StatementOwner::Function(_), _) => false,
                (StatementOwner::Collection(id, _), _) => *id == definition.id,
                (StatementOwner::Services(_), _) if table.kind == TableKind::Collection => false,
                // Fail closed: block every service view in the trigger's namespace, or all of them
                // if the statement does not parse.
                (StatementOwner::Services(_), name) => {
                    name.as_ref().is_none_or(|name| name.schema == definition.schema)
                }
            };
            let failure = self.broken.iter().find(is_on_table).map(|it| it.problem.error.clone());
            if failure != table.trigger_failure
                && let Some(table) = self.tables.get_mut(id)
            {
                Arc::make_mut(table).trigger_failure = failure;
            }
        }
    }

    /// The stored definitions that do not compile.
    pub fn problems(&self) -> &[DefinitionProblem] {
        &self.problems
    }

    /// Checks that a change introduces no new problems. Existing ones are tolerated, so that they
    /// can be repaired one at a time.
    ///
    /// # Errors
    /// The first problem of an object that had none in `previous`.
    pub fn check_against(&self, previous: &Self) -> SqlResult<()> {
        let is_new = |problem: &&DefinitionProblem| {
            previous.problems.iter().all(|known| known.object != problem.object)
        };
        let Some(DefinitionProblem { object, error }) = self.problems.iter().find(is_new) else {
            return Ok(());
        };
        let mut error = error.clone();
        error.message = format!("{object}: {}", error.message);
        error.position = None;
        Err(error)
    }

    /// Sets who can execute the functions that [`Self::define`] creates.
    pub fn set_default_grantees(&mut self, roles: Vec<String>) {
        self.catalog.set_default_grantees(roles);
    }

    /// Applies `CREATE` or `DROP` of a function or trigger, `GRANT` or `REVOKE`. It can also
    /// replace or drop a definition that does not compile.
    ///
    /// # Errors
    /// When the statement is invalid, or is not one of these.
    pub fn define(&mut self, source: &str) -> SqlResult<()> {
        let statement = self.parse(source, None)?;
        if let Some(DefinitionName { schema, name, trigger: Some(_) }) = statement.created_name()
            && let Some(table) = self.catalog.table(&schema, &name)
            && !self.mapped(table)?.kind.can_have_triggers()
        {
            let message = format!("triggers on {schema}.{name} are not supported");
            return Err(super::errors::unsupported(message, "Use a trigger on another table."));
        }
        let mut names = statement.dropped_names();
        let is_drop = !names.is_empty();
        names.extend(statement.created_name());
        let is_superseded =
            |it: &BrokenStatement| it.name.as_ref().is_some_and(|it| names.contains(it));
        // A broken definition is not in `catalog`, so dropping it reports an undefined function
        // (42883) or object (42704). Ignore that error if `broken` has the name.
        match self.catalog.define(&statement) {
            Err(error)
                if is_drop
                    && matches!(
                        error.code,
                        sqlstate::UNDEFINED_FUNCTION | sqlstate::UNDEFINED_OBJECT
                    )
                    && names.len() == 1 =>
            {
                if !self.broken.iter().any(is_superseded) {
                    return Err(error);
                }
            }
            other => other?,
        }
        // Rebuild `broken` and its entries at the end of `problems`, without the definitions that
        // this statement replaced or dropped.
        if !self.broken.is_empty() {
            self.problems.truncate(self.problems.len() - self.broken.len());
            for broken in
                std::mem::take(&mut self.broken).into_iter().filter(|it| !is_superseded(it))
            {
                if let StatementOwner::Function(_) = broken.owner {
                    self.problems.push(broken.problem.clone());
                    self.broken.push(broken);
                } else {
                    // Compile the trigger again, because the statement may have created its
                    // function.
                    self.add_statement(&broken.source, broken.owner, None);
                }
            }
            self.update_trigger_failures();
        }
        Ok(())
    }

    /// The definitions to store.
    pub fn definitions(&self) -> SqlDefinitions {
        let mut definitions = SqlDefinitions::clone(&self.stored);
        definitions.functions.extend(self.catalog.functions().map(|function| SqlFunctionSource {
            source: function.source().to_owned(),
            grantees: function.grantees().iter().cloned().collect(),
            owner: function.owner().map(str::to_owned),
        }));
        let mut triggers: Vec<StoredTrigger> = Vec::new();
        for kind in [
            TableKind::AuthUsers,
            TableKind::StorageObjects,
            TableKind::AuthIdentities,
            TableKind::AuthFactors,
            TableKind::AuthSessions,
        ] {
            let views = self.list_service_views().filter(|table| table.kind == kind);
            triggers.extend(views.flat_map(|view| self.list_triggers(view)));
        }
        let view_triggers =
            self.catalog.views().flat_map(|view| self.catalog.triggers(&view.table));
        triggers.extend(view_triggers.map(StoredTrigger::from));
        for BrokenStatement { source, owner, .. } in self.broken.iter().cloned() {
            match owner {
                StatementOwner::Function(function) => definitions.functions.push(function),
                StatementOwner::Services(state) => triggers.push(StoredTrigger { source, state }),
                StatementOwner::Collection(..) => {}
            }
        }
        definitions.service_triggers = StoredTrigger::encode_sources(&triggers);
        definitions.service_trigger_states = StoredTrigger::encode_states(&triggers);
        definitions
    }

    fn list_triggers(&self, table: &MappedTable) -> Vec<StoredTrigger> {
        self.catalog.triggers(&table.table).iter().map(StoredTrigger::from).collect()
    }

    /// The triggers to store with a user collection.
    pub fn list_stored_triggers(&self, collection: &str) -> Vec<StoredTrigger> {
        let Some(table) = self.find_table(collection) else {
            return Vec::new();
        };
        let mut triggers = self.list_triggers(table);
        for broken in &self.broken {
            if let StatementOwner::Collection(id, state) = broken.owner
                && id == table.id()
            {
                triggers.push(StoredTrigger { source: broken.source.clone(), state });
            }
        }
        triggers
    }

    /// The interpreter's catalog.
    pub fn catalog(&self) -> &SqlCatalog {
        &self.catalog
    }

    /// The tables of all user collections, and the views of system collections.
    pub fn tables(&self) -> impl Iterator<Item = &Arc<MappedTable>> {
        self.tables.values()
    }

    /// The table of the collection with this ID.
    pub fn table(&self, id: u32) -> Option<&Arc<MappedTable>> {
        self.tables.get(&id)
    }

    /// The table of the user collection `name`.
    pub fn find_table(&self, collection: &str) -> Option<&Arc<MappedTable>> {
        self.table(*self.collection_ids.get(collection)?)
    }

    /// The table whose ID counter SQL sees as the sequence `schema.name`.
    pub(crate) fn find_counter_table(&self, qualified: &str) -> Option<&Arc<MappedTable>> {
        self.table(*self.counter_tables.get(qualified)?)
    }

    /// The views of system collections.
    pub fn list_service_views(&self) -> impl Iterator<Item = &Arc<MappedTable>> {
        self.service_views.iter().filter_map(|id| self.table(*id))
    }

    /// The view of a system collection that has this kind.
    pub fn find_service_view(&self, kind: TableKind) -> Option<&Arc<MappedTable>> {
        self.list_service_views().find(|view| view.kind == kind)
    }

    /// The user collections whose triggers may differ from those of `other`.
    pub fn list_retriggered(&self, other: &Self) -> BTreeSet<&str> {
        let changed = self.catalog.list_retriggered(&other.catalog).into_iter();
        let broken = self.broken.iter().chain(&other.broken).filter_map(|it| match it.owner {
            StatementOwner::Collection(id, _) => Some(id),
            StatementOwner::Function(_) | StatementOwner::Services(_) => None,
        });
        let tables = changed.chain(broken).filter_map(|id| self.table(id));
        tables.filter(|it| it.kind == TableKind::Collection).map(|it| &*it.collection).collect()
    }

    /// Finds the mapping of a table that the interpreter passed to its host.
    ///
    /// # Errors
    /// If the table is not part of this `SqlSchema`.
    pub fn mapped(&self, table: &SqlTable) -> SqlResult<&Arc<MappedTable>> {
        self.table(table.definition.id).ok_or_else(|| {
            let message = format!("relation \"{}\" does not exist", table.definition.name);
            SqlError::new(sqlstate::UNDEFINED_TABLE, message)
        })
    }

    /// The partition that accepts a document which is written to `table` without a statement.
    pub(crate) fn route_document(
        &self,
        table: &MappedTable,
        id: &str,
        fields: &crate::document::json::Value,
    ) -> SqlResult<&Arc<MappedTable>> {
        let row = table.read_values(Some(id), fields)?;
        self.mapped(self.catalog().route_row(&table.table, &row)?)
    }

    /// The custom role `name`, if it owns a function.
    pub(crate) fn find_owner_role(&self, name: &str) -> Option<&Arc<OwnerRole>> {
        self.owner_roles.get(name)
    }

    /// The bounds of the sequence or ID counter `schema.name` that apply unless it stores any.
    pub(crate) fn find_implied_bounds(&self, qualified: &str) -> Option<SqlSequenceBounds> {
        self.owned_bounds.get(qualified).or_else(|| self.standalone_bounds.get(qualified)).copied()
    }

    /// The maximum of those bounds, if it is below that of `bigint`.
    pub fn find_implied_maximum(&self, qualified: &str) -> Option<i64> {
        self.find_implied_bounds(qualified).map(|it| it.maximum).filter(|it| *it < i64::MAX)
    }

    /// The sequences, except the ID counters of collections.
    pub fn sequences(&self) -> &[SqlSequence] {
        &self.stored.sequences
    }

    /// The sequence `schema.name`.
    pub fn sequence(&self, qualified: &str) -> Option<&SqlSequence> {
        self.sequences.get(qualified)
    }

    /// Whether a trigger can fire for this write, or one of the table's triggers is broken.
    pub(crate) fn has_triggers(&self, collection: u32, operation: RowOperation) -> bool {
        self.table(collection).is_none_or(|table| {
            table.trigger_failure.is_some()
                || self.catalog.triggers(&table.table).iter().any(|it| it.fires_on(operation))
        })
    }

    /// Returns the views `auth.identities` and `auth.mfa_factors`, omitting any without triggers.
    pub(crate) fn list_user_views_with_triggers(&self) -> impl Iterator<Item = &Arc<MappedTable>> {
        let views = self.list_service_views();
        views.filter(|it| it.kind.is_part_of_user() && !self.catalog.triggers(&it.table).is_empty())
    }

    fn find_broken_function(&self, schema: &str, name: &str) -> Option<&BrokenStatement> {
        let has_name = |it: &DefinitionName| {
            it.trigger.is_none() && (it.schema.as_str(), it.name.as_str()) == (schema, name)
        };
        self.broken.iter().find(|broken| broken.name.as_ref().is_some_and(has_name))
    }

    /// Whether a function has this name, even one that does not compile.
    pub fn has_function(&self, schema: &str, name: &str) -> bool {
        self.catalog.has_function(schema, name) || self.find_broken_function(schema, name).is_some()
    }

    /// The overload that `call` selects, and its arguments, whose values are not parsed yet.
    ///
    /// # Errors
    /// `42883` if no overload matches, and `42725` if several do.
    pub fn find_function<'c>(&self, call: &'c SqlCall) -> SqlResult<(&Arc<SqlFunction>, &'c str)> {
        let schema = if call.schema.is_empty() { "public" } else { &call.schema };
        let arguments = match std::str::from_utf8(&call.arguments) {
            Ok("") => "{}",
            Ok(text) => text,
            Err(_) => {
                return Err(SqlError::new(
                    sqlstate::INVALID_PARAMETER_VALUE,
                    "the arguments must be a JSON object",
                ));
            }
        };
        let names = JsonValue::list_member_names(arguments)?;
        let names: Vec<&str> = names.iter().map(|name| &**name).collect();
        let function = self.catalog.find_rpc(schema, &call.name, &names).map_err(|error| {
            let Some(broken) = self.find_broken_function(schema, &call.name) else { return error };
            let DefinitionProblem { object, error } = &broken.problem;
            SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("{object} does not compile: {}", error.message),
            )
        })?;
        Ok((function, arguments))
    }

    /// Whether `run` can write, and so has to run on the leader.
    ///
    /// # Errors
    /// When its function does not exist, or a statement does not parse.
    pub fn can_write(&self, run: &RunSql) -> SqlResult<bool> {
        if let Some(call) = &run.call {
            let function = self.find_function(call)?.0;
            return Ok(run.returned_rows.is_empty() && self.catalog.can_call_write(function));
        }
        let mut can_write = false;
        // Skip statements that the API generated, because it knows which of them write. If a
        // generated read calls a computed column that writes, it fails with `25006` (read-only
        // transaction).
        for source in run.statements.iter().filter(|_| !run.is_generated) {
            can_write |= self.catalog.can_source_write(source)?;
        }
        Ok(can_write)
    }
}

/// The system collection of each foreign key that `collection` has to one.
fn list_service_keys(collection: &Collection) -> impl Iterator<Item = &str> {
    let keys = collection.sql_table.iter().flat_map(|table| &table.foreign_keys);
    keys.map(|key| key.collection.as_str()).filter(|target| is_system(target))
}

/// The tables that have a foreign key to each system collection.
fn list_service_referrers(collections: &[Arc<Collection>]) -> BTreeMap<&str, Vec<String>> {
    let mut referrers = BTreeMap::<_, Vec<_>>::new();
    for collection in collections {
        for target in list_service_keys(collection) {
            referrers.entry(target).or_default().push(collection.name.clone());
        }
    }
    referrers.values_mut().for_each(Vec::dedup);
    referrers
}

/// Whether the name of a column's type can resolve differently in another catalog.
fn is_user_defined(name: &str, resolved: &SqlType) -> bool {
    match resolved {
        SqlType::Array(element) => is_user_defined(name, element),
        SqlType::Enum(_) | SqlType::Row(_) => true,
        // A domain resolves to its base type.
        _ => name.contains('.'),
    }
}
