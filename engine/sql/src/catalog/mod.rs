//! [`SqlCatalog`]: the tables, types, functions, triggers and grants that SQL can name, and the
//! cache of plans that are bound to them.
//!
//! The host builds a catalog with the `add_` methods and [`SqlCatalog::define`]. Sessions then
//! share it without changing its definitions.

pub mod absent;
mod call_analysis;
mod condition_inputs;
mod define;
pub(crate) mod domains;
pub(crate) mod expression_keys;
mod function;
pub mod grant_hints;
mod identity;
pub mod logins;
pub(crate) mod long_names;
mod lookup;
pub mod names;
mod own_writes;
pub(crate) mod partitions;
mod reachable_code;
pub mod system;
pub(crate) mod table;
pub(crate) mod temporary_definitions;
pub(crate) mod temporary_functions;
pub(crate) mod temporary_views;
pub(crate) mod trigger_modes;
mod type_variant;
mod vector_trigger;
mod versions;
pub(crate) mod view;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, RwLock};

pub use self::expression_keys::ExpressionKey;
pub use self::partitions::{
    PartitionBound, PartitionLink, PartitionMethod, PartitionScheme, PartitionSet, SharedPartition,
};
pub use self::table::{
    ColumnDefinition, DOCUMENT_ID_COLUMN, DomainColumn, IndexDefinition, ScanFunction, SqlTable,
    TableDefinition, TableField,
};
pub use self::trigger_modes::{TriggerMode, TriggerState};
pub use self::view::{MATERIALIZED_SCHEMA, SqlView, ViewDefinition};
pub use condition_inputs::ConditionInputs;
pub use function::SqlFunction;

pub(crate) use self::type_variant::TypeVariant;
pub(crate) use self::vector_trigger::VectorTrigger;
use crate::base::{FullName, SharedMap, SqlResult, sqlstate};
use crate::builtins::RegexCache;
use crate::syntax::commands::definitions::TriggerSyntax;
use crate::syntax::keywords::ColumnSource;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::{QualifiedName, TypeSyntax};
use crate::value::{DeclaredType, EnumType, RowType, SqlType};

/// Starts the name of a generated trigger that enforces an exclusion or unique constraint.
const CONSTRAINT_TRIGGER_PREFIX: char = '!';
/// The schema of the functions of those triggers. No statement can create an object in it.
const CONSTRAINT_FUNCTION_SCHEMA: &str = "pg_constraints";
/// The roles that can execute a new function, as in a Supabase project.
const DEFAULT_GRANTEES: [&str; 4] = ["public", "anon", "authenticated", "service_role"];
/// The grantee that stands for `PUBLIC` without the API's clients. Revoking a privilege from
/// `PUBLIC` also revokes it from this role.
pub const BACKEND_ROLE: &str = "aerodb_backend";
/// The predefined role whose members can read all tables, views and sequences of the app.
pub const READ_ALL_ROLE: &str = "pg_read_all_data";
/// The setting that opens the objects that connections create to the API's clients.
pub const EXPOSE_CONNECTION_OBJECTS: &str = "aerodb.expose_connection_objects";
/// The setting that gives Supabase's default grants to the objects that scripts, migrations and
/// project files create. It is on if the names of the database's custom settings include it.
pub const SUPABASE_DEFAULT_GRANTS: &str = "aerodb.supabase_default_grants";

/// The schemas in which unqualified names are looked up. `None` is the default, `public`.
pub(crate) type SearchPath<'a> = Option<&'a [String]>;

/// Tables, types, functions and triggers. Clones are cheap and can be shared between threads. A
/// change starts with an empty plan cache.
#[derive(Clone, Debug, Default)]
pub struct SqlCatalog {
    tables: SharedMap<FullName, Arc<SqlTable>>,
    pub(crate) views: BTreeMap<FullName, Arc<SqlView>>,
    types: SharedMap<FullName, SqlType>,
    /// The domains that have constraints, each as a one-column table with those constraints.
    pub(crate) domains: BTreeMap<FullName, Arc<SqlTable>>,
    /// All domains, with or without constraints.
    pub(crate) declared_domains: BTreeMap<FullName, DeclaredType>,
    /// The collations that `CREATE COLLATION` has defined.
    pub collations: BTreeMap<FullName, crate::value::TextOrder>,
    sequences: SharedMap<FullName, ()>,
    /// The partitions of each table.
    partitions: SharedMap<FullName, Arc<partitions::PartitionGroup>>,
    functions: SharedMap<FullName, Vec<Arc<SqlFunction>>>,
    /// By table ID. Each list is sorted by name, which is the firing order.
    triggers: SharedMap<u32, Vec<SqlTrigger>>,
    /// The executor's `CatalogPlans`. They are opaque here: the catalog only discards them.
    pub(crate) plan_cache: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
    /// The search paths of connections. The plan cache identifies a path by its address.
    pub(crate) connection_paths: Arc<RwLock<BTreeSet<Arc<[String]>>>>,
    pub(crate) regexes: Arc<RegexCache>,
    /// Replaces [`DEFAULT_GRANTEES`].
    default_grantees: Option<Vec<String>>,
    /// The custom role that owns new functions.
    default_owner: Option<String>,
    /// The roles that `CREATE ROLE` has defined.
    pub created_roles: BTreeSet<String>,
    /// The login roles and the owners of objects.
    pub logins: Arc<logins::LoginCatalog>,
    /// The roles with `USAGE`, by schema. A schema without an entry is open to every role.
    pub(crate) schema_grantees: SharedMap<String, BTreeSet<String>>,
    /// The lowercase names of the settings whose database-wide values are unknown.
    pub(crate) database_settings: BTreeSet<String>,
    /// The database's default for `TimeZone`.
    pub(crate) default_zone: crate::value::SessionZone,
    /// Whether a connection has ever run `LISTEN`. Until then, notifications are discarded.
    pub has_listeners: bool,
    /// The extensions that the app has created.
    extensions: Vec<String>,
    /// Maps each role to the roles whose grants apply to it.
    pub(crate) role_grantees: BTreeMap<String, BTreeSet<String>>,
    /// The roles that can call a function such as `nextval`, by sequence and function name. A pair
    /// without an entry is open to every role.
    pub(crate) sequence_grantees: SharedMap<(String, String), BTreeSet<String>>,
    /// The pairs of a sequence and a function name that `service_role` cannot use.
    pub(crate) service_sequence_denials: SharedMap<(String, String), ()>,
}

/// A trigger.
#[derive(Clone, Debug)]
pub struct SqlTrigger {
    pub(crate) syntax: Arc<TriggerSyntax>,
    pub(crate) action: TriggerAction,
    pub(crate) state: TriggerState,
}

/// What a trigger runs: a user-defined function, or a built-in one.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum TriggerAction {
    Function(FullName),
    /// `moddatetime`, which sets the column at this position to the current time.
    SetTimestamp(usize),
    /// `tsvector_update_trigger` or `tsvector_update_trigger_column`.
    SetTextVector(VectorTrigger),
    /// `supabase_functions.http_request`.
    Webhook,
    /// `aerodb_guards.do_nothing`, the stored form of a `DO INSTEAD NOTHING` rule.
    DoNothing,
    /// `aerodb_guards.refuse_write`, which blocks writes to a migrated table because a rule that
    /// protected it in the source database could not be migrated.
    RefuseWrite,
    /// `aerodb_guards.materialized_view`, which lets only `REFRESH` write.
    Materialized,
}

impl SqlTrigger {
    /// The name.
    pub fn name(&self) -> &str {
        &self.syntax.name
    }

    /// The statement that defined it.
    pub fn source(&self) -> &str {
        &self.syntax.source
    }

    /// The modes in which it fires if its condition is true.
    pub fn state(&self) -> TriggerState {
        self.state
    }

    /// Whether it calls a function that a user has defined, or that enforces a constraint.
    pub fn runs_function(&self) -> bool {
        matches!(self.action, TriggerAction::Function(_))
    }

    /// The name of the exclusion or unique constraint that it was generated to enforce.
    pub(crate) fn enforced_constraint(&self) -> Option<&str> {
        let TriggerAction::Function(FullName { schema, .. }) = &self.action else { return None };
        let name = self.name().strip_prefix(CONSTRAINT_TRIGGER_PREFIX)?;
        (schema == CONSTRAINT_FUNCTION_SCHEMA).then_some(name)
    }

    /// Whether it is a constraint trigger that `SET CONSTRAINTS` affects.
    pub fn is_deferrable(&self) -> bool {
        self.syntax.firing.is_deferrable
    }

    /// Whether it fires for each row, instead of once for each statement.
    pub fn is_per_row(&self) -> bool {
        self.syntax.firing.is_per_row
    }

    /// Whether this kind of write can fire it.
    pub fn fires_on(&self, operation: crate::syntax::keywords::RowOperation) -> bool {
        self.syntax.operations.contains(&operation)
    }
}

/// The schema-qualified names that `name` can refer to, in search order.
pub(crate) fn expand_search_path<'a>(
    name: &'a QualifiedName,
    path: SearchPath<'a>,
) -> impl Iterator<Item = FullName> + 'a {
    let schemas = match (&name.schema, path) {
        (Some(schema), _) => vec![schema.clone()],
        // Only functions can be in `pg_temp`, and PostgreSQL never searches it for them.
        (None, Some(path)) => path.iter().filter(|it| *it != "pg_temp").cloned().collect(),
        (None, None) => vec!["public".to_owned()],
    };
    schemas.into_iter().map(|schema| FullName::new(schema, name.name.clone()))
}

fn parse_type_syntax(source: &str) -> SqlResult<TypeSyntax> {
    let tokens = tokenize(source)?;
    let mut cursor = TokenCursor::new(&tokens);
    let syntax = cursor.read_type()?;
    cursor.expect_end().map(|()| syntax)
}

impl SqlCatalog {
    fn clear_plans(&mut self) {
        self.plan_cache = Arc::default();
    }

    /// Adds a table. To change one, build a new catalog: functions keep the row types they saw.
    pub fn add_table(&mut self, definition: TableDefinition) -> SqlResult<Arc<SqlTable>> {
        self.share_table(Arc::new(crate::base::contain_panics(|| SqlTable::new(definition))?))
    }

    /// Adds a table of another catalog without parsing its expressions again.
    pub fn share_table(&mut self, table: Arc<SqlTable>) -> SqlResult<Arc<SqlTable>> {
        let key = table.full_name();
        self.add_type(&key.schema, &key.name, SqlType::Row(table.row_type.clone()))?;
        self.set_partition_member(&table, Some(&table));
        self.tables.insert(key, table.clone());
        Ok(table)
    }

    /// Puts `table` in the place of the table with the same name.
    pub fn replace_table(&mut self, table: Arc<SqlTable>) -> SqlResult<Arc<SqlTable>> {
        self.types.remove(&table.full_name());
        self.share_table(table)
    }

    /// Resolves a type as SQL writes it, such as `numeric(10,2)` or `public.mood[]`.
    pub fn parse_type(&self, source: &str) -> SqlResult<SqlType> {
        self.resolve_type(&parse_type_syntax(source)?, None)
    }

    /// Completes the result of [`Self::parse_type`].
    pub fn parse_declared_type(&self, source: &str) -> SqlResult<DeclaredType> {
        Ok(self.resolve_declared(&parse_type_syntax(source)?, None))
    }

    /// Sets who can execute the functions that are created from now on.
    pub fn set_default_grantees(&mut self, roles: Vec<String>) {
        self.default_grantees = Some(roles);
    }

    /// Sets the custom role that owns the functions that are created from now on.
    pub fn set_default_owner(&mut self, role: Option<String>) {
        self.default_owner = role;
    }

    /// Lets only `roles` name the functions of `schema`.
    pub fn restrict_schema(&mut self, schema: &str, roles: &[String]) {
        self.schema_grantees.insert(schema.to_owned(), roles.iter().cloned().collect());
    }

    /// Lets only `roles` call `function`, such as `nextval`, on the sequence `schema.name`.
    pub fn restrict_sequence(&mut self, sequence: &str, function: &str, roles: &[String]) {
        let key = (sequence.to_owned(), function.to_owned());
        self.sequence_grantees.insert(key, roles.iter().cloned().collect());
    }

    /// Forbids `service_role` to call `function` on the sequence `schema.name`.
    pub fn deny_sequence_to_service(&mut self, sequence: &str, function: &str) {
        self.service_sequence_denials.insert((sequence.to_owned(), function.to_owned()), ());
    }

    /// Undoes [`Self::restrict_sequence`] and [`Self::deny_sequence_to_service`].
    pub fn forget_sequence_usage(&mut self, sequence: &str, function: &str) {
        let key = (sequence.to_owned(), function.to_owned());
        self.sequence_grantees.remove(&key);
        self.service_sequence_denials.remove(&key);
    }

    /// The roles that can call `function` on the sequence `schema.name`. `None` if all can.
    pub fn find_sequence_grantees(
        &self,
        sequence: &str,
        function: &str,
    ) -> Option<&BTreeSet<String>> {
        self.sequence_grantees.get(&(sequence.to_owned(), function.to_owned()))
    }

    /// Whether `service_role` cannot call `nextval` on a sequence.
    pub fn denies_next_value_to_service(&self, schema: &str, name: &str) -> bool {
        let denials = &self.service_sequence_denials;
        !denials.is_empty()
            && denials.contains_key(&(format!("{schema}.{name}"), "nextval".to_owned()))
    }

    /// Gives `role` exactly the privileges of `grantees`.
    pub fn add_role(&mut self, role: &str, grantees: &[String]) {
        self.role_grantees.insert(role.to_owned(), grantees.iter().cloned().collect());
    }

    /// Sets the extensions that the app has created.
    pub fn set_extensions(&mut self, names: &[String]) {
        self.extensions = names.to_vec();
    }

    /// Sets the time zone of the requests that name none.
    pub fn set_default_zone(&mut self, zone: crate::value::SessionZone) {
        self.default_zone = zone;
    }

    /// The time zone of the requests that name none. A connection has its own setting.
    pub fn default_zone(&self) -> &crate::value::SessionZone {
        &self.default_zone
    }

    /// Makes `current_setting` fail for a setting whose database-wide value is not stored.
    pub fn add_database_setting(&mut self, name: &str) {
        self.database_settings.insert(name.to_ascii_lowercase());
    }

    /// Restores the default owner and grants of a Supabase project for new functions.
    pub fn reset_default_grantees(&mut self) {
        self.default_grantees = None;
        self.default_owner = None;
    }

    /// Adds an enum with these labels.
    pub fn add_enum(&mut self, schema: &str, name: &str, labels: Vec<String>) -> SqlResult<()> {
        self.add_type(
            schema,
            name,
            SqlType::Enum(Arc::new(EnumType {
                schema: schema.to_owned(),
                name: name.to_owned(),
                labels,
            })),
        )
    }

    /// Adds a name for a type, such as a composite type.
    pub fn add_type(&mut self, schema: &str, name: &str, named: SqlType) -> SqlResult<()> {
        let key = FullName::new(schema, name);
        if self.types.contains_key(&key) {
            bail!(sqlstate::DUPLICATE_OBJECT, "a table or type \"{name}\" already exists");
        }
        self.types.insert(key, named);
        self.clear_plans();
        Ok(())
    }

    /// Adds a sequence, whose state the host keeps.
    pub fn add_sequence(&mut self, schema: &str, name: &str) {
        self.sequences.insert(FullName::new(schema, name), ());
    }

    /// Removes a sequence.
    pub fn remove_sequence(&mut self, schema: &str, name: &str) {
        self.sequences.remove(&FullName::new(schema, name));
    }

    /// The table with this name.
    pub fn table(&self, schema: &str, name: &str) -> Option<&Arc<SqlTable>> {
        self.tables.get(&FullName::new(schema, name))
    }

    /// The generated columns of the table that `name` means on `path`, if it is one.
    pub fn list_generated_columns(
        &self,
        name: &crate::syntax::tree::QualifiedName,
        path: Option<&[String]>,
    ) -> Vec<String> {
        let Ok(table) = self.find_table(name, path) else { return Vec::new() };
        let columns = table.definition.columns.iter();
        let generated = columns.filter(|it| matches!(it.source, ColumnSource::Generated(_)));
        generated.map(|column| column.name.clone()).collect()
    }

    /// All functions.
    pub fn functions(&self) -> impl Iterator<Item = &Arc<SqlFunction>> {
        self.functions.values().flatten()
    }

    /// Whether a function has this name.
    pub fn has_function(&self, schema: &str, name: &str) -> bool {
        !self.list_overloads(schema, name).is_empty()
    }

    /// Whether an enabled `DO INSTEAD NOTHING` rule replaces this operation on a table.
    pub fn has_rule(
        &self,
        table: &SqlTable,
        operation: crate::syntax::keywords::RowOperation,
    ) -> bool {
        self.has_rule_in(table, operation, TriggerMode::Origin)
    }

    /// Like [`Self::has_rule`], for a session in `mode`.
    pub(crate) fn has_rule_in(
        &self,
        table: &SqlTable,
        operation: crate::syntax::keywords::RowOperation,
        mode: TriggerMode,
    ) -> bool {
        self.triggers(table).iter().any(|trigger| {
            trigger.action == TriggerAction::DoNothing
                && trigger.syntax.condition.is_none()
                && trigger.state.fires_in(mode.for_rules())
                && trigger.fires_on(operation)
        })
    }

    /// The triggers of all tables and views.
    pub fn all_triggers(&self) -> impl Iterator<Item = &SqlTrigger> {
        self.triggers.values().flatten()
    }

    /// Whether a built-in function, or a function in any schema, has this name.
    pub fn is_function_name(&self, name: &str) -> bool {
        !crate::builtins::find_overloads(name).is_empty()
            || self.functions().any(|function| function.name().1 == name)
    }

    pub(crate) fn all_tables(&self) -> impl Iterator<Item = &Arc<SqlTable>> {
        self.tables.values()
    }

    /// The triggers of a table.
    pub fn triggers(&self, table: &SqlTable) -> &[SqlTrigger] {
        self.triggers.get(&table.definition.id).map_or(&[], Vec::as_slice)
    }

    /// The functions with this name.
    pub fn list_overloads(&self, schema: &str, name: &str) -> &[Arc<SqlFunction>] {
        self.functions.get(&FullName::new(schema, name)).map_or(&[], Vec::as_slice)
    }

    /// The triggers that call `function`, each with the row type of its table or view.
    pub(crate) fn list_calling_triggers(
        &self,
        function: &SqlFunction,
    ) -> Vec<(&SqlTrigger, Arc<RowType>)> {
        let (schema, name) = function.name();
        let action = TriggerAction::Function(FullName::new(schema, name));
        let all = self.triggers.values().flatten();
        let calling = all.filter(|trigger| function.is_trigger() && trigger.action == action);
        let typed = calling.filter_map(|trigger| {
            let row_type = match self.find_view(&trigger.syntax.table, None) {
                Some(view) => &view.row_type,
                None => &self.find_table(&trigger.syntax.table, None).ok()?.row_type,
            };
            Some((trigger, row_type.clone()))
        });
        typed.collect()
    }

    pub(crate) fn find_trigger_function(&self, key: &FullName) -> Option<&Arc<SqlFunction>> {
        self.functions.get(key)?.iter().find(|function| function.inputs.is_empty())
    }

    /// Whether `function` is this catalog's own, and not one of another version.
    pub(crate) fn owns_function(&self, function: &Arc<SqlFunction>) -> bool {
        let (schema, name) = function.name();
        let overloads = self.functions.get(&FullName::new(schema, name));
        overloads.is_some_and(|all| all.iter().any(|own| Arc::ptr_eq(own, function)))
    }
}
