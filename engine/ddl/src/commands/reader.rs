//! [`DefinitionReader`] parses DDL statements and applies them to the model, raising PostgreSQL's
//! errors. This file has its state and dispatches each statement. The sibling modules add the
//! methods for each kind of object.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::sql::SqlSchema;
use aerodb_engine::view::InitialGrants;
use aerodb_proto::SqlNotice;
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::absent::{LARGE_OBJECT_HINT, REPLICATION_HINT};
use aerodb_sql::catalog::names::has_long_identifier;
use aerodb_sql::syntax::DATABASE_NAME;
use aerodb_sql::{
    ConnectionSettings, FullName, SessionZone, SqlError, SqlResult, is_tuning_setting,
};

use super::database_settings::read_setting_name;
use super::dependencies::SharedDependencies;
use super::ownership::{DefinitionAuthor, DependentViews};
use super::script::{clears_search_path, find_definition_block, shift_error};
use super::unapplied::UnappliedStatements;
use crate::derivation::{CatalogDerivation, ModelCompilation};
use crate::model::extensions::{BUILT_IN_EXTENSIONS, DEFAULT_EXTENSIONS, QUEUE_EXTENSION};
use crate::model::names::{EXTENSIONS_SCHEMA, is_app_schema};
use crate::model::{
    CopyOnWrite, DefinitionModel, ModelIndex, ModelTable, ObjectName, StatementOrigin,
    describe_key, is_key, report_missing_relation,
};
use crate::syntax::current_path::capture_current_path;
use crate::syntax::cursor::{StatementCursor, advise, exceed, refuse};
use crate::syntax::names::remove_database;
use crate::syntax::object_kinds::check_object_kind;
use crate::syntax::signatures::TEMPORARY_SCHEMA;
use crate::syntax::tokens::{TokenKind, tokenize};
use crate::syntax::vacuum::read_full_vacuum;
use crate::translation::custom_settings::is_custom_setting;

/// The maximum size of one statement.
const STATEMENT_BYTES_MAX: usize = 1 << 20;
/// The maximum work for one list of statements. A work unit is a visit of one column, function or
/// table.
const DEFINITION_STEPS_MAX: usize = 5_000_000;
/// The maximum number of notices in one plan.
const NOTICES_MAX: usize = 200;
/// Only the steps of a transaction can take locks.
pub(crate) const IGNORED_LOCK_WARNING: &str =
    "LOCK is ignored here, and does not wait for open transactions; stop the writers first";

/// Settings that are accepted and ignored, in addition to PostgreSQL's tuning settings.
const INERT_SETTINGS: [&str; 6] = [
    "check_function_bodies",
    "default_table_access_method",
    "default_tablespace",
    "default_with_oids",
    "row_security",
    "xmloption",
];
/// Extensions that AeroDB lacks. Creating one only warns, but using its functions or types fails.
const ABSENT_EXTENSIONS: &str = "autoinc cube dblink earthdistance fuzzystrmatch hypopg \
    index_advisor insert_username intarray pg_buffercache pg_prewarm pg_repack \
    pg_stat_monitor pg_tle pgaudit pgmq pgroonga pgtap plpgsql_check postgis postgres_fdw rum \
    tablefunc timescaledb tsm_system_rows wrappers";
/// More extensions that only cause a warning. Dumps create these even if the app does not use them.
const INERT_EXTENSIONS: &[&str] =
    &["btree_gin", "btree_gist", "http", "pg_graphql", "pg_stat_statements", "pgsodium"];

#[derive(Clone)]
pub(crate) struct DefinitionReader {
    pub(crate) model: DefinitionModel,
    /// The interpreter's catalog, which is compiled from `model` on demand.
    pub(crate) compiled: Option<CopyOnWrite<SqlSchema>>,
    /// A derivation of similar definitions, whose unchanged tables `compiled` shares.
    pub(crate) earlier: Option<Arc<CatalogDerivation>>,
    /// The last compilation of `model`, from which the next one starts.
    pub(super) last_compilation: Option<Arc<ModelCompilation>>,
    pub(crate) dependencies: SharedDependencies,
    /// `compiled` has newer functions or triggers than `model`.
    pub(crate) has_new_routines: bool,
    /// A table or type has changed since `compiled` was built.
    pub(crate) is_stale: bool,
    /// The index of the current statement, or `None` while stored definitions are loaded.
    pub(crate) origin: StatementOrigin,
    pub(crate) notices: Vec<SqlNotice>,
    /// Something was dropped or retyped that an unchanged table may depend on.
    pub(crate) revalidates_all: bool,
    /// The tables to check and record again even if they seem unchanged.
    pub(crate) revalidated: BTreeSet<FullName>,
    /// The stored name of each sequence that statements have renamed, or `None` for a new one.
    pub(crate) sequence_origins: BTreeMap<FullName, Option<FullName>>,
    /// The former collections of renamed tables.
    pub(crate) renamed_collections: Vec<String>,
    /// The values that statements have given to `aerodb.client_history` of native collections.
    pub(crate) native_histories: BTreeMap<String, bool>,
    /// `DROP SCHEMA public` has emptied it, and it has not been created again.
    pub(crate) is_public_dropped: bool,
    /// The statements come from project files, which list every constraint inside its table.
    pub(crate) is_reading_files: bool,
    /// The sequences that start with Supabase's default grants, because generated SQL omits those.
    pub(crate) open_sequences: BTreeSet<FullName>,
    /// The files were converted from the former access rules, for a cluster that never had them.
    pub(crate) has_converted_files: bool,
    /// See `StoredCatalog::has_native_policies`.
    pub(crate) has_native_policies: bool,
    /// See `StoredCatalog::feature_level`.
    pub(crate) feature_level: u32,
    /// The statement is being expanded with `session_replication_role = replica`.
    pub(crate) is_replica: bool,
    pub(crate) initial_grants: InitialGrants,
    pub(crate) author: DefinitionAuthor,
    /// See `StoredCatalog::connection_login`.
    pub(crate) connection_login: Option<String>,
    pub(crate) unapplied: UnappliedStatements,
    /// The columns of each stored primary key that stays the document ID even if a project file
    /// declares it `DEFERRABLE`. Earlier releases ignored that clause.
    pub(crate) kept_keys: BTreeMap<FullName, Vec<String>>,
    /// The stored indexes of each table, while project files replace them. An unnamed index keeps
    /// the name that an earlier release generated without its `INCLUDE` columns.
    pub(crate) stored_indexes: BTreeMap<FullName, Vec<ModelIndex>>,
    /// The stored tables that have shared partitions, while project files replace them.
    pub(crate) shared_tables: BTreeSet<FullName>,
    /// The time zone of the session.
    pub(crate) zone: SessionZone,
    /// The parameters of the connection that has sent the statements.
    pub(crate) settings: ConnectionSettings,
    /// The command whose event trigger is running.
    pub(crate) firing_command: Option<super::event_commands::TableCreation>,
    /// One entry for each `LIKE` clause of the current statement.
    pub(crate) copied_parts: Vec<super::event_commands::CopiedParts>,
    /// The views that the current statement has changed only because they depend on its target.
    pub(crate) dependent_views: DependentViews,
    /// The `search_path` that an earlier statement has set.
    pub(super) search_path: Option<Vec<String>>,
    /// The work so far, which counts against [`DEFINITION_STEPS_MAX`].
    pub(crate) units: usize,
}

impl DefinitionReader {
    pub(crate) fn new(model: DefinitionModel) -> Self {
        Self {
            model,
            compiled: None,
            earlier: None,
            last_compilation: None,
            dependencies: SharedDependencies::default(),
            has_new_routines: false,
            is_stale: false,
            origin: None,
            notices: Vec::new(),
            revalidates_all: false,
            revalidated: BTreeSet::new(),
            sequence_origins: BTreeMap::new(),
            renamed_collections: Vec::new(),
            native_histories: BTreeMap::new(),
            is_public_dropped: false,
            is_reading_files: false,
            open_sequences: BTreeSet::new(),
            has_converted_files: false,
            has_native_policies: false,
            feature_level: 0,
            is_replica: false,
            initial_grants: InitialGrants::All,
            author: DefinitionAuthor::Script,
            connection_login: None,
            unapplied: UnappliedStatements::Refuse,
            kept_keys: BTreeMap::new(),
            stored_indexes: BTreeMap::new(),
            shared_tables: BTreeSet::new(),
            zone: SessionZone::default(),
            settings: ConnectionSettings::default(),
            firing_command: None,
            copied_parts: Vec::new(),
            dependent_views: DependentViews::default(),
            search_path: None,
            units: 0,
        }
    }

    /// Whether stored definitions are being read. A table that returns from a snapshot may have
    /// outlived its schema or types, and must still load so that a statement can repair it.
    pub(super) fn is_loading(&self) -> bool {
        self.origin.is_none()
    }

    /// Whether the statement is written for this change. Stored definitions and project files can
    /// have what an earlier version accepted, although PostgreSQL rejects it.
    pub(super) fn is_strict(&self) -> bool {
        !self.is_loading() && !self.is_reading_files
    }

    pub(crate) fn spend(&mut self, units: usize) -> SqlResult<()> {
        self.units += units;
        if self.units > DEFINITION_STEPS_MAX {
            return Err(exceed("definition_steps_max", DEFINITION_STEPS_MAX));
        }
        Ok(())
    }

    pub(crate) fn notify(&mut self, level: &str, message: String) {
        let notice = SqlNotice { level: level.to_owned(), message };
        if self.notices.len() < NOTICES_MAX && !self.notices.contains(&notice) {
            self.notices.push(notice);
        }
    }

    /// Fails, or only reports the error if the statement has `IF [NOT] EXISTS`.
    pub(super) fn fail_unless(&mut self, is_optional: bool, error: SqlError) -> SqlResult<()> {
        if !is_optional {
            return Err(error);
        }
        self.notify("notice", format!("{}, skipping", error.message));
        Ok(())
    }

    /// Applies one statement. The position of an error is relative to `text`.
    pub(crate) fn apply(&mut self, text: &str) -> SqlResult<()> {
        if text.len() > STATEMENT_BYTES_MAX {
            return Err(exceed("statement_bytes_max", STATEMENT_BYTES_MAX));
        }
        match find_definition_block(text) {
            Some(body) => {
                self.apply_block(&body.code).map_err(|error| shift_error(error, body.start))
            }
            None => {
                let local = self.localize_names(text);
                let text: &str = &local;
                let truncated = self.truncate_identifiers(text)?;
                self.apply_with_event_triggers(&truncated)?;
                if truncated != text {
                    self.annotate_written_body(text, &truncated)?;
                }
                Ok(())
            }
        }
    }

    /// Removes the database from the names of a new statement, so that an export loads into any
    /// database. If a schema has the same name, three parts can also mean a column.
    fn localize_names<'t>(&self, text: &'t str) -> Cow<'t, str> {
        if self.is_loading() || self.model.schemas.contains(DATABASE_NAME) {
            return Cow::Borrowed(text);
        }
        Cow::Owned(remove_database(text))
    }

    /// Truncates the identifiers of a new statement. Stored definitions keep their long names.
    fn truncate_identifiers<'t>(&mut self, text: &'t str) -> SqlResult<Cow<'t, str>> {
        if self.is_loading() || !has_long_identifier(text) {
            return Ok(Cow::Borrowed(text));
        }
        // Project files are read into an empty model, so only `earlier` has the stored names.
        if self.is_reading_files
            && let Some(earlier) = &self.earlier
        {
            let stored = earlier.compiled.catalog();
            if stored.functions().any(|function| function.source() == text) {
                return Ok(Cow::Borrowed(text));
            }
            return Ok(stored.truncate_identifiers(text));
        }
        // A stale catalog has the stored names too. Compiling for each long name of a constraint or
        // policy would exhaust the budget of a large migration.
        if let Some(compiled) = &self.compiled {
            return Ok(compiled.catalog().truncate_identifiers(text));
        }
        Ok(self.compile()?.catalog().truncate_identifiers(text))
    }

    /// Remembers the path if the statement sets or resets it.
    fn track_search_path(&mut self, mut cursor: StatementCursor<'_>) {
        const SETTERS: [&str; 3] =
            ["set search_path", "set local search_path", "set session search_path"];
        // The statements of project files do not run in their written order.
        if !self.is_strict() {
            return;
        }
        if clears_search_path(cursor.tokens) {
            self.search_path = Some(Vec::new());
        } else if cursor.eat_any(&["reset search_path", "reset all"]).is_some() {
            self.search_path = None;
        } else if cursor.eat_any(&SETTERS).is_some() {
            cursor.eat_any(&["to", "="]);
            let schemas = cursor.tokens.0.iter().filter(|token| token.kind != TokenKind::Symbol);
            let path: Vec<_> = schemas.map(|token| token.text.clone()).collect();
            self.search_path = if cursor.is_at("default") { None } else { Some(path) };
        }
    }

    /// Applies a statement that is not a `DO` block, without firing event triggers.
    pub(super) fn apply_plain(&mut self, text: &str) -> SqlResult<()> {
        self.spend(1)?;
        let replaced = self.replace_key_login(text);
        let text = replaced.as_deref().unwrap_or(text);
        let captured = self.search_path.as_ref().map(|path| capture_current_path(text, path));
        let text = captured.as_deref().unwrap_or(text);
        let tokens = tokenize(text);
        let cursor = &mut StatementCursor::new(text, &tokens);
        check_object_kind(*cursor)?;
        self.track_search_path(*cursor);
        if clears_search_path(cursor.tokens) {
            return Ok(());
        }
        let assigns_ids = self.is_strict() && (cursor.is_at("create") || cursor.is_at("alter"));
        let is_new_index = !self.is_loading()
            && (cursor.is_at("create index") || cursor.is_at("create unique index"));
        if !assigns_ids && !is_new_index && !cursor.is_at("alter") && !cursor.is_at("drop") {
            return self.dispatch_statement(cursor);
        }
        let before = self.model.clone();
        self.dispatch_statement(cursor)?;
        if !self.is_loading() {
            self.update_partitions(&before)?;
        }
        for object in self.model.list_changed_objects(&before) {
            self.model.release_record(&object);
            if assigns_ids {
                self.model.complete_record(&object);
            }
        }
        Ok(())
    }

    fn dispatch_statement(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        if self.apply_foreign_statement(cursor)? || self.apply_partition_statement(cursor)? {
            return cursor.expect_end();
        }
        let verbs = [
            "create",
            "alter",
            "drop",
            "grant",
            "revoke",
            "comment on",
            "set constraints",
            "set",
            "reset",
            "analyze",
            "vacuum",
            "reindex",
            "reassign owned by",
            "lock",
        ];
        match cursor.eat_any(&verbs) {
            Some("create") => self.create_object(cursor)?,
            Some("alter") => self.alter_object(cursor)?,
            Some("drop") => self.drop_objects(cursor)?,
            Some("comment on") => self.set_comment(cursor)?,
            Some("reassign owned by") => self.reassign_owned(cursor)?,
            Some("reindex") => self.reindex(cursor)?,
            Some("vacuum") if read_full_vacuum(cursor.text)?.is_some() => {
                let message = "VACUUM FULL has no effect in a migration or block; run it by itself";
                self.notify("warning", message.to_owned());
                cursor.take_until(&[]);
            }
            Some("lock") if self.is_strict() => {
                self.notify("warning", IGNORED_LOCK_WARNING.to_owned());
                cursor.take_until(&[]);
            }
            Some("set") => {
                self.report_planner_setting(*cursor);
                accept_setting(cursor)?;
            }
            Some(verb @ ("grant" | "revoke")) => self.change_privileges(cursor, verb == "grant")?,
            // The remaining commands, such as `ANALYZE` and `LOCK`, change no definition.
            Some(_) => drop(cursor.take_until(&[])),
            // PostgREST reloads its schema cache on this signal. Definitions apply at once here.
            None if cursor.eat("notify pgrst") => drop(cursor.take_until(&[])),
            None => return Err(cursor.refuse_next("Only definitions are allowed here.")),
        }
        cursor.expect_end()
    }

    fn create_object(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let replaces = cursor.eat("or replace");
        if cursor.eat_any(&["function", "procedure"]).is_some() {
            return self.create_function(cursor);
        }
        if cursor.eat("aggregate") {
            return self.create_aggregate(cursor);
        }
        if cursor.eat("view") {
            return self.create_view(cursor, replaces);
        }
        if cursor.eat("recursive view") {
            return self.create_recursive_view(cursor, replaces);
        }
        if cursor.is_at("trigger") || cursor.is_at("constraint trigger") {
            return self.create_trigger(cursor);
        }
        if cursor.is_at("rule") {
            return self.create_rule(cursor);
        }
        let kinds = [
            "table",
            "unlogged table",
            "index",
            "unique index",
            "policy",
            "type",
            "domain",
            "collation",
            "sequence",
            "schema",
            "extension",
            "role",
            "user",
            "publication",
            "statistics",
            "event trigger",
            "materialized view",
        ];
        match if replaces { None } else { cursor.eat_any(&kinds) } {
            Some("table") => self.create_table(cursor),
            Some("unlogged table") => self.create_unlogged_table(cursor),
            Some("materialized view") => self.create_materialized_view(cursor),
            Some("policy") => self.create_policy(cursor),
            Some("type") => self.create_type(cursor),
            Some("domain") => self.create_domain(cursor),
            Some("collation") => self.create_collation(cursor),
            Some("sequence") => self.create_sequence(cursor),
            Some("schema") => self.create_schema(cursor),
            Some("extension") => self.accept_extension(cursor),
            Some("role") => self.create_role(cursor),
            Some("user") => self.create_user(cursor),
            Some("event trigger") => self.create_event_trigger(cursor),
            Some("publication") => self.create_publication(cursor),
            Some("statistics") => self.create_statistics(cursor),
            Some(kind) => self.create_index(cursor, kind != "index"),
            None => Err(refuse_object(cursor)),
        }
    }

    fn alter_object(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let kinds = [
            "table",
            "policy",
            "type",
            "domain",
            "collation",
            "sequence",
            "function",
            "schema",
            "default privileges",
            "publication",
            "view",
            "index",
            "trigger",
            "procedure",
            "aggregate",
            "routine",
            "role",
            "user",
            "database",
            "event trigger",
            "extension",
            "materialized view",
        ];
        match cursor.eat_any(&kinds) {
            Some("table" | "materialized view") => self.alter_table(cursor),
            Some("view") => self.alter_view(cursor),
            Some("policy") => self.alter_policy(cursor),
            Some("type") => self.alter_type(cursor),
            Some("domain") => self.alter_domain(cursor),
            Some("collation") => self.alter_collation(cursor),
            Some("sequence") => self.alter_sequence(cursor),
            Some("function" | "procedure" | "aggregate" | "routine") => self.alter_function(cursor),
            Some("index") => self.alter_index(cursor),
            Some("trigger") => self.rename_trigger(cursor),
            Some("role" | "user") => self.alter_role(cursor),
            Some("event trigger") => self.alter_event_trigger(cursor),
            Some("database") => self.alter_database(cursor),
            Some("extension") => self.alter_extension(cursor),
            Some("default privileges") => self.alter_default_privileges(cursor),
            Some("schema") => {
                let name = cursor.read_name()?;
                self.require_known_schema(&name)?;
                self.change_owner(cursor, &ObjectName::Schema(name))
            }
            Some(_) => self.alter_publication(cursor),
            None => Err(refuse_object(cursor)),
        }
    }

    fn create_schema(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if not exists");
        // Without a name, the schema has that of its owner.
        let mut ahead = *cursor;
        let name = if ahead.eat("authorization") {
            self.author.read_role(&mut ahead)?
        } else {
            cursor.read_name()?
        };
        let owner = if cursor.eat("authorization") { self.read_new_owner(cursor)? } else { None };
        // `DROP SCHEMA public` only empties it, possibly in an earlier statement of a connection.
        let was_dropped = name == "public" && std::mem::take(&mut self.is_public_dropped);
        let has_tables = self.model.tables().has_any_in(&name);
        if was_dropped || (name == "public" && !has_tables && !is_optional) {
            if owner.is_some() {
                self.set_owner(&ObjectName::Schema(name), owner.as_deref());
            }
            return Ok(());
        }
        if name != TEMPORARY_SCHEMA && self.require_known_schema(&name).is_ok() {
            let error = SqlError::new(
                sqlstate::DUPLICATE_SCHEMA,
                format!("schema \"{name}\" already exists"),
            );
            // A dump creates `extensions` before the extensions that it puts there.
            return self.fail_unless(is_optional || name == EXTENSIONS_SCHEMA, error);
        }
        self.model.schemas.insert(name.clone());
        self.set_owner(&ObjectName::Schema(name), owner.as_deref());
        Ok(())
    }

    /// Fails unless the schema is the app's or one of Supabase's.
    pub(super) fn require_known_schema(&self, name: &str) -> SqlResult<()> {
        if name == "public" || !is_app_schema(name) || self.model.schemas.contains(name) {
            return Ok(());
        }
        Err(SqlError::new(
            sqlstate::INVALID_SCHEMA_NAME,
            format!("schema \"{name}\" does not exist"),
        ))
    }

    /// Fails unless objects can be created in the schema.
    pub(super) fn require_own_schema(&self, name: &str) -> SqlResult<()> {
        if !is_app_schema(name) {
            let error = SqlError::new(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                format!("permission denied for schema {name}"),
            );
            return Err(advise(error, "Use public, or create a schema."));
        }
        if self.is_loading() { Ok(()) } else { self.require_known_schema(name) }
    }

    /// Fails unless tables and sequences can be created in the schema.
    pub(super) fn require_table_schema(&self, name: &str) -> SqlResult<()> {
        if name == EXTENSIONS_SCHEMA { Ok(()) } else { self.require_own_schema(name) }
    }

    /// Whether SQL can name this table, whoever created it.
    pub(crate) fn has_table(&self, key: &FullName) -> bool {
        self.model.tables().contains_key(key)
            || self.model.is_native(key)
            || is_key(key, "auth", "users")
            || is_key(key, "storage", "objects")
    }

    /// A table that SQL created, which the statement is about to change. `alternative` says how
    /// to make the same change to a native collection.
    pub(crate) fn edit_table(
        &mut self,
        key: &FullName,
        alternative: &str,
    ) -> SqlResult<&mut ModelTable> {
        let name = describe_key(key);
        if self.model.is_native(key) {
            let what = format!("this statement on \"{name}\", which SQL did not create,");
            return Err(refuse(&what, alternative));
        }
        if self.model.is_service_relation(key) {
            let alternative = "Only triggers on auth.users and storage.objects, and policies on \
                               storage.objects, can be defined in Supabase's schemas.";
            return Err(refuse(&format!("this statement on {name}"), alternative));
        }
        if !self.model.tables().contains_key(key)
            && let Some((parent, _)) = self.model.find_shared_table(key)
        {
            return Err(super::partitions::report_unconverted(parent));
        }
        let table = self
            .model
            .objects
            .tables_mut()
            .get_mut(key)
            .ok_or_else(|| report_missing_relation(key))?;
        table.origin = self.origin;
        Ok(table)
    }

    /// Every dump sets timeouts and the level of messages, so those get no notice.
    fn report_planner_setting(&mut self, mut cursor: StatementCursor<'_>) {
        cursor.eat_any(&["local", "session"]);
        let name = read_setting_name(&mut cursor).unwrap_or_default();
        if is_tuning_setting(&name) && !name.ends_with("timeout") && !name.ends_with("messages") {
            self.notify("notice", format!("the setting {name} has no effect"));
        }
    }

    fn accept_extension(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.eat("if not exists");
        let name = cursor.read_name()?;
        // Earlier versions stored the name and installed nothing.
        if name == QUEUE_EXTENSION && !self.is_loading() {
            cursor.take_until(&[]);
            return self.install_queues();
        }
        let is_absent = ABSENT_EXTENSIONS.split(' ').any(|known| known == name);
        if is_absent || INERT_EXTENSIONS.contains(&name.as_str()) {
            let message = format!(
                "extension {name} is not installed: its functions and types do not exist, so SQL \
                 that uses them fails"
            );
            self.notify("warning", message);
        } else if !BUILT_IN_EXTENSIONS.contains(&name.as_str()) {
            let alternative =
                format!("Remove it. Built in are {}.", BUILT_IN_EXTENSIONS.join(", "));
            return Err(refuse(&format!("extension \"{name}\""), &alternative));
        }
        if self.model.extensions.insert(name.clone())
            && !DEFAULT_EXTENSIONS.contains(&name.as_str())
        {
            self.annotate_new_extension(cursor, name)?;
        }
        cursor.take_until(&[]);
        Ok(())
    }
}

/// Refuses a kind of object.
pub(super) fn refuse_object(cursor: &StatementCursor<'_>) -> SqlError {
    let is_any = |kinds: &[&str]| kinds.iter().any(|kind| cursor.is_at(kind));
    cursor.refuse_next(if is_any(&["operator", "cast"]) {
        "Use a function."
    } else if is_any(&["database"]) {
        "A cluster has one database. Give each application its own schema and login role."
    } else if is_any(&["subscription"]) {
        REPLICATION_HINT
    } else if is_any(&["large object"]) {
        LARGE_OBJECT_HINT
    } else if is_any(&["rule"]) {
        "Drop the rule and create it again."
    } else if is_any(&["temp", "temporary"]) {
        "Use a CTE, or run the script with `aerodb migration`."
    } else {
        "Define tables, views, indexes, policies, types, sequences, functions or triggers."
    })
}

/// Reads `OWNER TO`, and refuses anything else. Callers try it as the last action of an `ALTER`.
pub(crate) fn read_owner(cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
    if !cursor.eat("owner to") {
        return Err(cursor.refuse_next("Drop the object and create it again."));
    }
    read_owner_role(cursor)
}

/// Accepts only the database owner.
pub(super) fn read_owner_role(cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
    let start = *cursor;
    let role = cursor.read_name()?;
    let owners = [
        "postgres",
        "supabase_admin",
        "pg_database_owner",
        "current_role",
        "current_user",
        "session_user",
    ];
    if owners.contains(&role.as_str()) {
        return Ok(());
    }
    Err(start.locate(refuse(
        &format!("the owner {role}"),
        "A role from CREATE ROLE can own schemas, relations, types and functions.",
    )))
}

/// Reads what follows `SET`. Nothing is stored, so it accepts only settings without an effect, and
/// values that restate the default.
pub(crate) fn accept_setting(cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
    cursor.eat_any(&["local", "session"]);
    let start = *cursor;
    let name = if cursor.eat("time zone") { "timezone".into() } else { read_setting_name(cursor)? };
    cursor.eat_any(&["to", "="]);
    let values = cursor.tokens.0.iter().flat_map(|token| token.text.split(','));
    let values: Vec<_> = values.map(|value| value.trim().to_lowercase()).collect();
    let allowed: &[&str] = match name.as_str() {
        "search_path" => &["", "$user", "default", "extensions", "pg_catalog", "pg_temp", "public"],
        "timezone" => &["utc", "default"],
        "role" => &["postgres", "none"],
        "authorization" => &["default"],
        "session_replication_role" => &["origin", "default"],
        _ => &[],
    };
    let is_default = !allowed.is_empty() && values.iter().all(|it| allowed.contains(&it.as_str()));
    if !is_default
        && !super::parameter_defaults::restates_default(start)
        && !is_tuning_setting(&name)
        && !INERT_SETTINGS.contains(&name.as_str())
    {
        let alternative = if name == "search_path" {
            "Remove it, and qualify names that are not in public."
        } else if is_custom_setting(&name) {
            "Keep the value in a table, or call set_config in the function that reads it."
        } else {
            "Remove it; this setting cannot be changed."
        };
        return Err(start.locate(refuse(&format!("this SET {name}"), alternative)));
    }
    cursor.take_until(&[]);
    Ok(())
}
