//! Plans the SQL definitions that `aerodb move` installs after it has copied the rows.
//!
//! The lenient reader applies the statements of the source ([`source`]). What a skipped statement
//! may restrict is closed ([`closing`]), and the code that needs a skipped object is left out too
//! ([`dependents`]). The rest is rendered as a script, which creates objects and drops none.

mod closing;
mod custom_settings;
mod dependents;
mod guards;
mod objects;
mod omitted_settings;
mod report;
mod routines;
mod rows;
mod settings;
mod skipped;
mod source;
mod source_catalog;
mod tables;
mod trigger_effects;
mod triggers;
mod unenforced;
mod without_sql;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::{NativeTable, SqlDefinitions, SqlTableSchema};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};
use serde_json::Value;

pub use custom_settings::describe_custom_settings;
pub use objects::{DomainConstraints, SourceView};
pub use routines::{RoutineResult, SourceRoutine};
pub use rows::{IdCounter, KeyCheck};
pub use settings::SourceSettings;
pub use skipped::TableCheck;
pub use source::{AccessOptions, SourceDatabase, SourceKind, SqlStatement, read_source};
pub use tables::SourceTable;
pub use triggers::{SourceTrigger, TriggerAction};
pub use without_sql::LostChecks;

use crate::commands::reader::DefinitionReader;
use crate::commands::script::classify_script;
use crate::commands::unapplied::UnappliedStatements;
use crate::derivation::foreign_keys::is_service_key;
use crate::derivation::records::{describe_definitions, describe_table, list_sequences};
use crate::export::comments::render_app_comments;
use crate::model::is_key;
use crate::model::plan::{CollectionPlan, ProjectPlan};
use crate::model::table_parts::{ForeignKey, ROW_OPERATIONS};
use crate::planning::lenient::{LenientReader, ObjectKind, StatementSubject};
use crate::planning::load::{apply_files, load_native, order_statements};
use crate::planning::stored_state::StoredState;
use crate::planning::{
    DefinitionError, DefinitionPlan, SqlFile, StoredCatalog, StoredCollection, plan_statements,
    run_guarded,
};
use crate::rendering::{
    quote_key, render_custom_defaults, render_definitions, render_definitions_file, render_table,
    render_table_file,
};
use crate::syntax::cursor::refuse;
use crate::syntax::tokens::{TokenCursor, tokenize};
use closing::{AccessClosure, is_client, revoke_calls, revoke_rows};
use guards::GuardSearch;
use source::CLIENT_ROLES;

/// The quoted name of the trigger that stands in for the missing guards of a table.
const CLOSING_TRIGGER: &str = "\"!unmigrated\"";
const WRITE_OPERATIONS: [&str; 3] = ["insert", "update", "delete"];

/// The SQL definitions that turn migrated collections into tables.
#[derive(Clone, Debug)]
pub struct AdoptionPlan {
    /// The statements that define everything.
    pub script: String,
    /// The collections that the script defines as tables.
    pub collections: Vec<String>,
    /// The collections whose policies the script defines, which can include `_objects`.
    pub policy_owners: BTreeSet<String>,
    /// The other collections, and whether their IDs are integers.
    pub native_collections: BTreeMap<String, bool>,
    /// Statements to append to `script` when it is installed. They make each sequence start after
    /// its value in the source, because clients can write before `sequence_updates` have run.
    pub sequence_starts: String,
    /// Scripts that advance each sequence to its value in the source, and restore its start. They
    /// can be repeated.
    pub sequence_updates: Vec<String>,
    /// The generated columns of each collection that has any.
    pub generated_columns: BTreeMap<String, Vec<String>>,
    /// The counter of each collection that has integer IDs.
    pub id_counters: BTreeMap<String, IdCounter>,
    /// The foreign keys to verify once the rows are in place.
    pub key_checks: Vec<KeyCheck>,
    /// The name of each `pg_cron` job, and the statement that schedules it. Jobs are rows of the
    /// source, so its reader adds them.
    pub jobs: Vec<(String, String)>,
    /// The project's plan. Its policies are safe only after the script has been installed.
    pub plan: ProjectPlan,
}

/// The definitions of a source, while they are reduced to those that can be installed.
struct AdoptionPlanner<'s> {
    source: &'s SourceDatabase,
    lenient: LenientReader,
    /// The tables that are migrated.
    tables: Vec<&'s SourceTable>,
    /// The other tables of the model: partitions, and those that the user leaves out.
    absent: BTreeSet<FullName>,
    /// The translation without any SQL.
    native: &'s ProjectPlan,
    lost_checks: &'s LostChecks,
    closures: Vec<AccessClosure>,
    /// The operations that are refused for everyone, because their guards are left out.
    closed_writes: BTreeMap<FullName, Vec<&'static str>>,
    /// The functions that fail when they reach a missing name, with that name.
    failing: Vec<(StatementSubject, String)>,
}

/// What a source becomes without any SQL.
pub struct NativeFallback {
    /// Its collections, with their JSON Schemas and defaults.
    pub plan: ProjectPlan,
    /// What those schemas do not enforce.
    pub lost_checks: LostChecks,
}

/// Plans the SQL definitions of `source`. `base` is the plan of `fallback`, to which notes may have
/// been appended. `absent` names the collections or tables that are not migrated.
pub fn plan_adoption(
    source: &SourceDatabase,
    fallback: &NativeFallback,
    base: &ProjectPlan,
    absent: &[String],
) -> Result<AdoptionPlan, String> {
    let mut tables: Vec<_> = source.list_app_tables().collect();
    tables.retain(|table| {
        !absent.contains(&table.collection)
            && !absent.contains(&format!("{}.{}", table.key.schema, table.key.name))
    });
    let mut absent: BTreeSet<_> = source.lenient.reader.model.tables().keys().cloned().collect();
    absent.retain(|key| tables.iter().all(|table| table.key != *key));
    let planner = AdoptionPlanner {
        source,
        lenient: source.lenient.clone(),
        tables,
        absent,
        native: &fallback.plan,
        lost_checks: &fallback.lost_checks,
        closures: source.closures.clone(),
        closed_writes: BTreeMap::new(),
        failing: Vec::new(),
    };
    run_guarded(|| planner.plan(base)).map_err(|failure| failure.error.message.clone())
}

fn find_collection<'p>(plan: &'p ProjectPlan, name: &str) -> Option<&'p CollectionPlan> {
    plan.collections.iter().find(|collection| collection.name == name)
}

fn find_defined<'p>(plan: &'p DefinitionPlan, name: &str) -> Option<&'p NativeTable> {
    plan.collections.iter().find(|change| change.name == name)?.after.as_ref()
}

/// A field that has another JSON type, or the ID if it has another form, in `defined`.
fn find_misread_field(native: &CollectionPlan, defined: &CollectionPlan) -> Option<String> {
    if ["ids", "id_name"].iter().any(|it| native.definition.get(*it) != defined.definition.get(*it))
    {
        return Some("id".to_owned());
    }
    let stored = native.definition.get("schema")?["properties"].as_object()?;
    let expected = &defined.definition.get("schema")?["properties"];
    // A nullable type is a list that starts with the type itself.
    let name_type = |property: &Value| {
        let name = &property["type"];
        name.get(0).unwrap_or(name).as_str().map(str::to_owned)
    };
    let found = stored.iter().find(|(field, property)| {
        expected.get(field.as_str()).is_none_or(|expected| {
            name_type(property).zip(name_type(expected)).is_some_and(|(own, other)| own != other)
        })
    });
    found.map(|(field, _)| field.clone())
}

/// Whether a statement about one column gives it a generation expression.
fn defines_generated_column(statement: &str) -> bool {
    let tokens = tokenize(statement);
    let clauses = TokenCursor(&tokens).split("generated");
    clauses.iter().any(|clause| clause.starts_with("always as ("))
}

impl AdoptionPlanner<'_> {
    fn plan(mut self, base: &ProjectPlan) -> Result<AdoptionPlan, DefinitionError> {
        self.lenient.reader.units = 0;
        settings::apply_settings(&mut self.lenient.reader, &self.source.settings)?;
        for key in &self.absent {
            self.lenient.remove_table(key);
        }
        self.skip_service_keys();
        self.close_unknown_grants();
        let mut catalog = StoredCatalog::default();
        self.reduce(&StoredState::load(&catalog)?)?;
        self.relax_plain_columns();
        self.close_guarded_writes()?;
        self.close_view_writes()?;
        let native = self.list_native();
        catalog.collections.extend(native.iter().map(|(name, has_integer_ids)| {
            StoredCollection { name: name.clone(), table: None, has_integer_ids: *has_integer_ids }
                .into()
        }));
        let script = self.render_script(&catalog)?;
        // Roles are not migrated, but grants and policies name them.
        catalog.unapplied = UnappliedStatements::Warn;
        let defined = plan_statements(&catalog, &classify_script(&script)?)?;
        let plan = self.describe_plan(base, &defined, catalog)?;
        let names = plan.collections.iter().map(|collection| collection.name.clone());
        let collections: Vec<_> =
            names.filter(|name| find_defined(&defined, name).is_some()).collect();
        let (sequence_starts, sequence_updates) = self.render_sequence_updates(&defined);
        Ok(AdoptionPlan {
            script,
            policy_owners: collections.iter().cloned().chain(["_objects".to_owned()]).collect(),
            collections,
            native_collections: native,
            sequence_starts,
            sequence_updates,
            generated_columns: self.list_generated_columns(),
            id_counters: self.list_id_counters(),
            key_checks: self.list_key_checks(),
            jobs: Vec::new(),
            plan,
        })
    }

    fn is_sql_table(&self, table: &SourceTable) -> bool {
        self.lenient.reader.model.tables().contains_key(&table.key)
    }

    /// The collections that do not become SQL tables, and whether their IDs are integers.
    fn list_native(&self) -> BTreeMap<String, bool> {
        let native = self.tables.iter().filter(|table| !self.is_sql_table(table));
        let plans = native.filter_map(|table| find_collection(self.native, &table.collection));
        plans.map(|plan| (plan.name.clone(), plan.definition.contains_key("ids"))).collect()
    }

    /// Whether it is unknown which clients could call the source's functions and read its views.
    fn has_uncertain_grants(&self) -> bool {
        let settings = &self.source.settings;
        settings.lacks_grants
            || (settings.pre_request.is_some() && !self.source.applies_pre_request)
    }

    fn close(&mut self, key: &FullName, operations: &[&'static str], reason: &str) {
        if revoke_rows(&mut self.lenient, key, operations, &is_client) {
            let (key, operations, reason) = (key.clone(), operations.to_vec(), reason.to_owned());
            self.closures.push(AccessClosure { key, operations, reason, origin: None });
        }
    }

    /// Leaves out the foreign keys to storage, which allow only null and would refuse the rows.
    fn skip_service_keys(&mut self) {
        let mut skipped = Vec::new();
        for (key, table) in self.lenient.reader.model.objects.tables_mut() {
            let removed = table.foreign_keys.extract_if(.., |it| is_service_key(it));
            let name =
                |it: ForeignKey| StatementSubject::new(ObjectKind::Constraint, key, &it.name);
            skipped.extend(removed.map(name));
        }
        for subject in skipped {
            self.lenient.reader.is_stale = true;
            let error =
                refuse("a foreign key to storage or Vault", "Check the reference in your app.");
            self.lenient.skip(subject, "", error);
        }
    }

    /// Withdraws the privileges that the source may not have.
    fn close_unknown_grants(&mut self) {
        let source = self.source;
        if self.has_uncertain_grants() {
            revoke_calls(&mut self.lenient, &|_| true, &is_client);
            let reason = "the dump has no grants or PostgREST's settings restrict requests";
            for key in source.lenient.reader.model.views().keys() {
                self.close(key, &ROW_OPERATIONS, reason);
            }
        }
        // A write through such a view bypasses the privileges and policies of its table.
        let views = source.lenient.reader.model.views().iter();
        for (key, _) in views.filter(|it| !it.1.is_invoker && !source.settings.has_all_grants) {
            for operation in WRITE_OPERATIONS {
                let is_assumed = |role: &str| !source.is_stated(key, role, operation, true);
                revoke_rows(&mut self.lenient, key, &[operation], &is_assumed);
            }
        }
        for (key, table) in source.lenient.reader.model.tables() {
            // The source need not be a Supabase project, so its tables are not opened to everyone.
            let mut operations = Vec::new();
            for operation in
                ROW_OPERATIONS.into_iter().filter(|_| source.assumes_grants(key, table))
            {
                let is_assumed = |role: &str| {
                    CLIENT_ROLES.contains(&role) && !source.is_stated(key, role, operation, true)
                };
                let was_held = revoke_rows(&mut self.lenient, key, &[operation], &is_assumed);
                operations.extend(was_held.then_some(operation));
            }
            if !operations.is_empty() {
                let reason = "row-level security is disabled and no statement grants this access";
                let (key, reason) = (key.clone(), reason.to_owned());
                self.closures.push(AccessClosure { key, operations, reason, origin: None });
            }
        }
    }

    /// Leaves objects out until the server accepts the rest, and none needs what is missing.
    fn reduce(&mut self, empty: &StoredState<'_>) -> Result<(), DefinitionError> {
        loop {
            self.failing = dependents::skip_dependents(&mut self.lenient, &self.absent)?;
            let known = self.lenient.skipped.len();
            let defined = self.lenient.settle(empty)?;
            // Rows are converted as the native translation describes them. SQL can store a column
            // differently, as it does for a foreign key that is left out.
            for table in &self.tables {
                let name = &table.collection;
                let plans = find_collection(self.native, name).zip(find_defined(&defined, name));
                if let Some(field) =
                    plans.and_then(|(native, it)| find_misread_field(native, &it.into()))
                {
                    let message = format!("SQL would store {field} in another form");
                    self.lenient.skip_table(
                        &table.key,
                        SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message),
                    );
                }
            }
            if self.lenient.skipped.len() == known {
                return Ok(());
            }
        }
    }

    /// The columns whose generation is left out.
    fn list_plain_columns(&self) -> Vec<StatementSubject> {
        let parts = self.lenient.list_current(ObjectKind::Column);
        let generated = parts.filter(|it| defines_generated_column(&it.text));
        generated.map(|part| part.subject.clone()).collect()
    }

    /// Allows null in the columns that are no longer generated, because dumps lack their values.
    fn relax_plain_columns(&mut self) {
        for StatementSubject { key, name, .. } in self.list_plain_columns() {
            let Some(table) = self.lenient.reader.model.objects.tables_mut().get_mut(&key) else {
                continue;
            };
            let is_in_key = table.primary_key.contains(&name);
            for column in table.columns.iter_mut().filter(|it| it.name == name) {
                column.is_not_null &= is_in_key;
            }
            self.lenient.reader.is_stale = true;
        }
    }

    /// The operations that skipped guards restrict, by table, each with the reason.
    fn list_guarded_operations(&self) -> Vec<(FullName, Vec<&'static str>, String)> {
        let source = self.source;
        let search = GuardSearch::new(source);
        let skipped = source.list_skipped_triggers(&self.lenient);
        let mut guarded = Vec::new();
        for table in &source.tables {
            let key = &table.key;
            let (triggers, checks) =
                if self.is_sql_table(table) || is_key(key, "storage", "objects") {
                    (&skipped, source.list_skipped_checks(&self.lenient, key))
                } else {
                    (&source.triggers, self.lost_checks.get(key).cloned().unwrap_or_default())
                };
            let mut guards = search.list_trigger_guards(key, triggers);
            guards.extend(search.list_check_guards(&checks));
            if !source.applies_pre_request {
                guards.extend(search.find_request_guard(key));
            }
            for guard in guards {
                let reason = format!("{}: {}", guard.subject, guard.reason);
                guarded.push((key.clone(), guard.operations, reason));
            }
        }
        // Callers could write a column that is no longer generated, although a policy trusts it.
        for StatementSubject { key, name, .. } in self.list_plain_columns() {
            if search.is_trusted(&key, &name) {
                let reason = format!("a policy reads {name}, which is no longer generated");
                guarded.push((key, vec!["insert", "update"], reason));
            }
        }
        guarded
    }

    /// Denies the operations whose guards are left out. Privileges bind neither the service key nor
    /// definers and cascades, so a trigger refuses the writes too.
    fn close_guarded_writes(&mut self) -> SqlResult<()> {
        for (key, operations, reason) in self.list_guarded_operations() {
            if !is_key(&key, "storage", "objects") {
                self.close(&key, &operations, &reason);
            }
            // A check before each request restricts only requests.
            if !operations.contains(&"select") && !self.absent.contains(&key) {
                self.closed_writes.entry(key).or_default().extend(operations);
            }
        }
        self.lenient.reader.units = 0;
        for (key, operations) in &mut self.closed_writes {
            *operations = ROW_OPERATIONS.into_iter().filter(|it| operations.contains(it)).collect();
            let reader = &mut self.lenient.reader;
            if reader.has_table(key) && !reader.model.is_native(key) {
                reader.apply(&format!(
                    "create or replace trigger {CLOSING_TRIGGER} before {} on {} for each row \
                     execute function aerodb_guards.refuse_write()",
                    operations.join(" or "),
                    quote_key(key)
                ))?;
            }
        }
        Ok(())
    }

    /// Denies the writes to views whose trigger or rule is left out. They would reach the table.
    fn close_view_writes(&mut self) -> SqlResult<()> {
        let lenient = &self.lenient;
        let parts =
            lenient.list_current(ObjectKind::Trigger).chain(lenient.list_current(ObjectKind::Rule));
        let mut views: BTreeSet<FullName> = parts.map(|it| it.subject.key.clone()).collect();
        views.retain(|key| lenient.reader.model.views().contains_key(key));
        for key in views {
            self.close(&key, &WRITE_OPERATIONS, "a trigger or rule of the view is not migrated");
            self.lenient.reader.apply(&format!(
                "create or replace trigger {CLOSING_TRIGGER} instead of insert or update or \
                     delete on {} for each row execute function aerodb_guards.refuse_write()",
                quote_key(&key)
            ))?;
        }
        Ok(())
    }

    /// The statements that create the model in `catalog`, each after those that it needs.
    fn render_script(&mut self, catalog: &StoredCatalog) -> Result<String, DefinitionError> {
        self.lenient.reader.collect_routines();
        let model = &mut self.lenient.reader.model;
        let policies = model.objects.tables_mut().values_mut().map(|table| &mut table.policies);
        let policies = policies.chain(model.service_policies.values_mut());
        for policies in policies.chain([&mut model.file_policies]) {
            policies.retain(|policy| policy.restrictive || policy.unknown.is_none());
        }
        let model = &*model;
        let shared = SqlDefinitions {
            source: render_definitions(model),
            ..describe_definitions(model, list_sequences(model, model.sequences().keys()))
        };
        let mut contents = vec![("_sql".to_owned(), render_definitions_file(&shared))];
        for (key, table) in model.tables() {
            let source = render_table(model, key, table);
            let record = SqlTableSchema { source, ..describe_table(model, key, table) };
            contents.push((model.name_collection(key), render_table_file(&record)));
        }
        let files: Vec<_> =
            contents.iter().map(|(name, content)| SqlFile { name, content }).collect();
        let (statements, mut script) = (order_statements(&files)?, String::new());
        let custom_defaults = render_custom_defaults(model, "grant");
        let mut order = apply_files(&mut DefinitionReader::new(load_native(catalog)), &statements)?;
        // These come last, so that they do not apply to the objects that are older than them.
        order
            .sort_by_cached_key(|at| custom_defaults.iter().any(|it| it == statements[*at].1.text));
        for at in order {
            let text = statements[at].1.text;
            // The cluster can have a schema of the same name.
            match text.strip_prefix("create schema ") {
                Some(name) => script.extend(["create schema if not exists ", name]),
                None => script.push_str(text),
            }
            script.push_str("\n;\n");
        }
        let (model, compiled) = self.lenient.reader.compile_model()?;
        for statement in render_app_comments(model, compiled.catalog())? {
            script.extend([statement.as_str(), "\n;\n"]);
        }
        Ok(script)
    }
}
