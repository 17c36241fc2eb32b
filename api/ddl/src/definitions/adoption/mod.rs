//! Selects the definitions of a migration's source that the server can run as SQL.
//!
//! A dump's own statements are installed if possible ([`dump`]). Otherwise, and for migration
//! files, the definitions are rebuilt: the final state of the source is rendered as a script, and
//! the server's planner checks it. Each part that the planner refuses is left out, together with
//! everything that needs it, until the rest is accepted. A part that is left out keeps its native
//! translation.
//!
//! In rebuilt definitions, the native translation alone decides who can access a table. Policies
//! become SQL policies only if the server translates them to exactly the same native ones.

mod client_access;
mod dump;
mod dump_report;
mod dump_statements;
#[cfg(test)]
mod dump_tests;
mod policies;
mod report;
mod routines;
mod rows;
mod script;
mod sequence_grants;
mod settings;
#[cfg(test)]
mod tests;
mod unenforced;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::names::collections;
use super::policies::{list_guarded_operations, restricted_access, user_roles};
use super::project::{collect_facts, plan_project};
use super::references::{is_sql_key, references};
use crate::{
    CollectionPlan, DatabaseSchema, DefinitionPlan, NoteKind, ProjectPlan, SqlStatement,
    StoredCatalog, StoredCollection, TableSchema, TableTrigger, classify_script, plan_statements,
};
pub(super) use report::returns;
pub use rows::{IdCounter, KeyCheck};
use script::{CLOSING_TRIGGER, PartStatement};

/// How often the script is planned. Each round leaves out at least one part.
const ROUNDS_MAX: usize = 1_000;
/// The subject of the part that is a whole table.
const TABLE: &str = "table";
/// The subject of the part that has all grants and policies of a table.
const ACCESS: &str = "policies";

/// A schema and a name.
type ObjectKey = (String, String);
/// An object, and the subject by which the report names a part of it, such as `check positive`.
type SourcePart = (ObjectKey, String);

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

/// What a table allows without the guards that are left out.
#[derive(Default)]
struct TableRights {
    /// Pairs of a role and an operation, which can have a list of columns.
    grants: Vec<(&'static str, String)>,
    /// The operations whose guards are left out.
    guarded: Vec<&'static str>,
}

/// The search for the largest script that the server accepts.
#[derive(Clone)]
struct PartSelection<'s> {
    schema: &'s DatabaseSchema,
    /// The tables that are migrated, with their collections.
    tables: Vec<(&'s TableSchema, String)>,
    /// The translation without any SQL.
    native: ProjectPlan,
    /// The parts that are left out, with the reasons.
    rejected: BTreeMap<SourcePart, String>,
}

/// Plans the SQL definitions of `schema`, which was read from `source`. `base` is its
/// [`plan_project`], to which notes may have been appended. `absent` names the collections or
/// tables that are not migrated.
pub fn plan_adoption(
    source: &[SqlStatement],
    schema: &DatabaseSchema,
    base: &ProjectPlan,
    absent: &[String],
) -> Result<AdoptionPlan, String> {
    let mut tables = collections(schema);
    tables.retain(|(table, name)| {
        !absent.contains(name) && !absent.contains(&format!("{}.{}", table.schema, table.name))
    });
    let native = plan_project(schema, String::new());
    let mut selection = PartSelection { schema, tables, native, rejected: BTreeMap::new() };
    let mut refusal = None;
    if absent.is_empty() {
        match dump::plan_dump(selection.clone(), source, base) {
            Ok(adoption) => return Ok(adoption),
            Err(note) => refusal = note,
        }
    }
    selection.reject_untranslated();
    selection.reject_unreadable_routines();
    for _ in 0..ROUNDS_MAX {
        if let Some(mut adoption) = selection.try_script(source, base)? {
            adoption.plan.notes.extend(refusal.map(|note| *note));
            return Ok(adoption);
        }
    }
    Err(format!("more than {ROUNDS_MAX} definitions are not supported"))
}

fn key_of(table: &TableSchema) -> ObjectKey {
    (table.schema.clone(), table.name.clone())
}

fn name_part(table: &TableSchema, subject: impl Into<String>) -> SourcePart {
    (key_of(table), subject.into())
}

fn name_trigger(table: &ObjectKey, trigger: &TableTrigger) -> SourcePart {
    (table.clone(), format!("trigger {}", trigger.name))
}

/// Whether `subject` is an index of `key` that the server may build as a text or vector index.
fn is_search_index(schema: &DatabaseSchema, key: &ObjectKey, subject: &str) -> bool {
    let tables = schema.tables.iter().filter(|table| key_of(table) == *key);
    tables.flat_map(|table| &table.indexes).any(|index| {
        subject.strip_prefix("index ") == Some(index.name.as_str())
            && matches!(index.method.as_str(), "gin" | "gist" | "hnsw" | "ivfflat")
    })
}

fn is_objects(table: &TableSchema) -> bool {
    table.schema == "storage" && table.name == "objects"
}

fn find_collection<'p>(plan: &'p ProjectPlan, name: &str) -> Option<&'p CollectionPlan> {
    plan.collections.iter().find(|collection| collection.name == name)
}

fn find_defined<'p>(plan: &'p DefinitionPlan, name: &str) -> Option<&'p CollectionPlan> {
    plan.collections.iter().find(|change| change.name == name)?.after.as_ref()
}

/// A field that has another JSON type, or the ID if it has another form, in `defined`.
fn find_misread_field(native: &CollectionPlan, defined: &CollectionPlan) -> Option<String> {
    if native.definition.get("ids") != defined.definition.get("ids") {
        return Some("id".to_owned());
    }
    let stored = native.definition.get("schema")?["properties"].as_object()?;
    let expected = &defined.definition.get("schema")?["properties"];
    // A nullable type is a list that starts with the type itself.
    let name_type = |property: &Value| {
        let name = &property["type"];
        name.get(0).unwrap_or(name).as_str().map(str::to_owned)
    };
    let mut fields = stored.iter();
    let found = fields.find(|(field, property)| {
        let types = name_type(property).zip(name_type(&expected[field.as_str()]));
        types.is_some_and(|(stored, expected)| stored != expected)
    });
    found.map(|(field, _)| field.clone())
}

fn list_rights(schema: &DatabaseSchema) -> BTreeMap<ObjectKey, TableRights> {
    let facts = collect_facts(schema, references(schema).0, user_roles(schema).0);
    let tables = facts.collections.iter().map(|(table, _)| *table);
    let rights = tables.chain(schema.tables.iter().filter(|it| is_objects(it))).map(|table| {
        let grants = restricted_access(&facts, table).0.list_grants(table);
        (key_of(table), TableRights { grants, guarded: list_guarded_operations(&facts, table) })
    });
    rights.collect()
}

/// An empty catalog of the target. Only a move under PostgreSQL's rules implies feature level 9.
fn assume_catalog(schema: &DatabaseSchema) -> StoredCatalog {
    StoredCatalog { is_below_level_9: !schema.fails_closed, ..StoredCatalog::default() }
}

impl<'s> PartSelection<'s> {
    fn has(&self, part: &SourcePart) -> bool {
        !self.rejected.contains_key(part)
    }

    fn reject(&mut self, part: SourcePart, reason: impl Into<String>) {
        self.rejected.entry(part).or_insert_with(|| reason.into());
    }

    /// The tables that become SQL tables, with their collections.
    fn list_adopted(&self) -> Vec<(&'s TableSchema, String)> {
        self.tables
            .iter()
            .filter(|(table, _)| self.has(&name_part(table, TABLE)))
            .cloned()
            .collect()
    }

    /// Whether SQL can read the table with its columns.
    fn has_table(&self, key: &ObjectKey) -> bool {
        let is_it = |table: &TableSchema| table.schema == key.0 && table.name == key.1;
        matches!((key.0.as_str(), key.1.as_str()), ("auth", "users") | ("storage", "objects"))
            || (self.tables.iter().any(|(table, _)| is_it(table))
                && self.has(&(key.clone(), TABLE.to_owned())))
    }

    fn list_native(&self) -> BTreeMap<String, bool> {
        let native = self.tables.iter().filter(|(table, _)| !self.has(&name_part(table, TABLE)));
        let plans = native.filter_map(|(_, name)| find_collection(&self.native, name));
        plans.map(|plan| (plan.name.clone(), plan.definition.contains_key("ids"))).collect()
    }

    /// The foreign keys that only SQL can enforce, if their targets become SQL tables.
    fn list_sql_keys(&self) -> BTreeSet<SourcePart> {
        let mut parts = BTreeSet::new();
        for (table, _) in &self.tables {
            for key in &table.foreign_keys {
                if is_sql_key(self.schema, key) && self.has_table(&key.table) {
                    parts.insert(name_part(table, format!("foreign key {}", key.name)));
                }
            }
        }
        parts
    }

    /// Leaves out the keys and indexes that have no native form, which the server needs.
    fn reject_untranslated(&mut self) {
        let sql_keys = self.list_sql_keys();
        let tables = self.tables.iter().filter_map(|(table, name)| {
            Some((key_of(table), &find_collection(&self.native, name)?.notes))
        });
        let objects = (("storage".to_owned(), "objects".to_owned()), &self.native.file_notes);
        let kinds = ["foreign key ", "index ", "unique index "];
        for (key, notes) in tables.chain([objects]) {
            for note in notes.iter().filter(|note| note.kind == NoteKind::Missing) {
                if kinds.iter().any(|kind| note.subject.starts_with(kind))
                    && !report::closes_access(note)
                    && !is_search_index(self.schema, &key, &note.subject)
                    && !sql_keys.contains(&(key.clone(), note.subject.clone()))
                {
                    self.rejected.insert((key.clone(), note.subject.clone()), note.text.clone());
                }
            }
        }
    }

    /// SQL replaces a collection's schema and defaults, so a table stays native if it would lose a
    /// default or check that has a native form.
    fn reject_weakened_tables(&mut self) {
        for (table, name) in self.list_adopted() {
            let (key, native) = (key_of(table), find_collection(&self.native, &name));
            let is_native = |subject: &str| {
                let mut notes = native.iter().flat_map(|plan| &plan.notes);
                (subject.starts_with("column ") || subject.starts_with("check "))
                    && !notes.any(|note| note.kind == NoteKind::Missing && note.subject == subject)
            };
            let lost = self.rejected.iter().find(|(part, _)| part.0 == key && is_native(&part.1));
            if let Some(reason) = lost.map(|(_, reason)| reason.clone()) {
                self.reject(name_part(table, TABLE), reason);
            }
        }
    }

    /// Rows are stored as the native translation describes them. A table stays native if SQL would
    /// store a column differently, as it does for a foreign key that is left out.
    fn reject_misread_tables(&mut self, defined: &DefinitionPlan) {
        for (table, name) in self.list_adopted() {
            let plans = find_collection(&self.native, &name).zip(find_defined(defined, &name));
            if let Some(field) = plans.and_then(|(native, it)| find_misread_field(native, it)) {
                let reason = format!("SQL would store {field} in another form");
                self.reject(name_part(table, TABLE), reason);
            }
        }
    }

    /// The source without the triggers and checks that the server runs.
    fn remove_adopted(&self) -> DatabaseSchema {
        let mut rest = self.schema.clone();
        for (qualified, source) in &self.schema.composite_types {
            let (schema, name) = qualified.split_once('.').unwrap_or_default();
            if self.has(&((schema.to_owned(), name.to_owned()), "type".to_owned())) {
                rest.others.retain(|statement| statement.text != *source);
            }
        }
        for table in &mut rest.tables {
            let key = key_of(table);
            if self.has_table(&key) {
                table.triggers.retain(|trigger| !self.has(&name_trigger(&key, trigger)));
                table.checks.retain(|it| !self.has(&(key.clone(), format!("check {}", it.name))));
                rest.installed_tables.insert(key);
            }
        }
        rest.others.retain(|statement| !self.creates_installed_view(statement));
        let functions = self.list_functions().into_iter().filter(|it| it.name.0 == "public");
        rest.policy_problems = Some(self.list_policy_problems());
        rest.installed_functions = Some(functions.map(|it| it.name.1.clone()).collect());
        rest
    }

    /// Plans the current selection. `None` means that more parts had to be left out.
    fn try_script(
        &mut self,
        source: &[SqlStatement],
        base: &ProjectPlan,
    ) -> Result<Option<AdoptionPlan>, String> {
        self.reject_weakened_tables();
        self.reject_incomplete_views();
        self.reject_incomplete_routines();
        let known = self.rejected.len();
        self.reject_unguarded_views();
        self.reject_unsupported_policies();
        let rest = self.remove_adopted();
        let rights = list_rights(&rest);
        self.reject_unguarded_writers(&rights);
        if self.rejected.len() > known {
            return Ok(None);
        }
        let statements = self.render_script(&rights);
        let Some(defined) = self.plan_script(&statements)? else { return Ok(None) };
        self.reject_missing_calls(&defined);
        self.reject_misread_tables(&defined);
        if self.rejected.len() > known {
            return Ok(None);
        }
        let wanted = plan_project(&rest, String::new());
        self.compare_policies(&defined, &wanted);
        if self.rejected.len() > known {
            return Ok(None);
        }
        let mut script: String =
            statements.iter().flat_map(|it| [it.text.as_str(), "\n;\n"]).collect();
        script += &settings::render_closed_defaults(self.schema, source);
        script += &self.render_publication(source);
        let sequences = defined.definitions.iter().flat_map(|all| &all.sequences);
        let sequences = sequences.map(|it| (it.schema.clone(), it.name.clone()));
        script += &sequence_grants::render_sequence_grants(self.schema, sequences, source);
        let mut plan = self.revise_plan(base, wanted, &defined);
        plan.notes.extend(sequence_grants::describe_serial_columns(self.schema, source));
        for ((schema, table), operations) in self.list_closed_writes(&rights) {
            let text = format!(
                "a guard is not migrated, so every {} fails, even with the service key",
                operations.join(" or ")
            );
            let advice = format!(
                "replace the guard, then run `drop trigger {CLOSING_TRIGGER} on {schema}.{table}`"
            );
            let subject = format!("writes to {schema}.{table}");
            plan.notes.push(crate::PlanNote::new(NoteKind::Missing, subject, text).advise(&advice));
        }
        Ok(Some(self.complete_plan(script, &defined, plan, source)))
    }

    /// Adds what the rows need to an accepted `script`, whose result is `defined`.
    fn complete_plan(
        &self,
        mut script: String,
        defined: &DefinitionPlan,
        mut plan: ProjectPlan,
        source: &[SqlStatement],
    ) -> AdoptionPlan {
        script.extend(settings::render_settings(self.schema).into_iter().map(|it| it + ";\n"));
        for guards in [&mut plan.lost_sign_up_guards, &mut plan.lost_account_guards] {
            guards.retain(|name| {
                let mut triggers = self.schema.service_triggers.iter();
                triggers.any(|(table, it)| it.name == *name && !self.has(&name_trigger(table, it)))
            });
        }
        for name in defined.definitions.iter().flat_map(|it| &it.exposed_schemas) {
            let text = "it is exposed: `/rest/v1` serves it under its grants and policies, and \
                        other routes name its tables `schema_table`";
            plan.notes.push(crate::PlanNote::new(
                NoteKind::Differs,
                format!("schema {name}"),
                text,
            ));
        }
        plan.notes.extend(self.describe_unknown_memberships());
        unenforced::describe_unenforced(source, &mut plan.notes);
        unenforced::describe_auth_hooks(self.schema, &mut plan.notes);
        let adopted = self.list_adopted();
        let objects = (("storage".to_owned(), "objects".to_owned()), "_objects".to_owned());
        let owners = adopted.iter().map(|(table, name)| (key_of(table), name.clone()));
        let owners =
            owners.chain([objects]).filter(|(key, _)| self.has(&(key.clone(), ACCESS.to_owned())));
        let generated = adopted.iter().map(|(table, name)| {
            let columns = table.columns.iter().filter(|column| column.generated);
            (name.clone(), columns.map(|column| column.name.clone()).collect::<Vec<_>>())
        });
        let (sequence_starts, sequence_updates) = self.render_sequence_updates(defined);
        AdoptionPlan {
            script: script + &self.render_memberships(source),
            collections: adopted.iter().map(|(_, name)| name.clone()).collect(),
            native_collections: self.list_native(),
            policy_owners: owners.map(|(_, name)| name).collect(),
            sequence_starts,
            sequence_updates,
            generated_columns: generated.filter(|(_, columns)| !columns.is_empty()).collect(),
            id_counters: self.list_id_counters(source),
            key_checks: self.list_key_checks(),
            jobs: Vec::new(),
            plan,
        }
    }

    /// Runs the server's planner. If it fails, the part that is to blame is left out.
    fn plan_script(
        &mut self,
        statements: &[PartStatement],
    ) -> Result<Option<DefinitionPlan>, String> {
        let mut script = Vec::new();
        for statement in statements {
            match classify_script(&statement.text) {
                Ok(one) if one.len() == 1 => script.extend(one),
                _ => return self.blame(statement, "the statement cannot be parsed"),
            }
        }
        let describe = |(name, has_integer_ids)| StoredCollection {
            name,
            has_integer_ids,
            ..StoredCollection::default()
        };
        let collections = self.list_native().into_iter().map(describe).collect();
        let catalog = StoredCatalog { collections, ..assume_catalog(self.schema) };
        let failure = match plan_statements(&catalog, &script) {
            Ok(plan) => return Ok(Some(plan)),
            Err(failure) => failure,
        };
        let message = failure.error.message.as_str();
        let mut labelled = statements.iter().filter(|statement| !statement.label.is_empty());
        let named = labelled.find(|statement| message.starts_with(&statement.label));
        match named.or_else(|| statements.get(failure.statement?)) {
            Some(statement) => self.blame(statement, message),
            None => Err(message.to_owned()),
        }
    }

    fn blame(
        &mut self,
        statement: &PartStatement,
        reason: &str,
    ) -> Result<Option<DefinitionPlan>, String> {
        let part = statement.part.clone().filter(|part| self.has(part));
        self.reject(part.ok_or_else(|| reason.to_owned())?, reason);
        Ok(None)
    }

    /// Keeps the policies of a table native unless SQL defines exactly the `wanted` ones.
    fn compare_policies(&mut self, defined: &DefinitionPlan, wanted: &ProjectPlan) {
        let list = |plan: Option<&CollectionPlan>| -> Vec<Value> {
            plan.map(|plan| plan.policies.clone()).unwrap_or_default()
        };
        for (table, name) in self.list_adopted() {
            let policies = list(find_defined(defined, &name));
            if self.has(&name_part(table, ACCESS)) {
                if policies != list(find_collection(wanted, &name)) {
                    self.reject(name_part(table, ACCESS), "");
                }
            } else if !policies.is_empty() {
                self.reject(name_part(table, TABLE), "its policies cannot be defined in SQL");
            }
        }
        if defined.file_policies_after != wanted.file_policies {
            self.reject((("storage".to_owned(), "objects".to_owned()), ACCESS.to_owned()), "");
        }
    }

    /// The names of the schemas that the script has to create.
    fn list_schemas(&self) -> BTreeSet<&'s str> {
        let schema = self.schema;
        let types = schema.enums.iter().map(|(name, _)| name);
        let types = types.chain(schema.domains.iter().map(|domain| &domain.name));
        let types = types.chain(schema.composite_types.keys());
        let names = types.filter_map(|name| Some(name.split_once('.')?.0));
        let names = names.chain(schema.tables.iter().map(|table| table.schema.as_str()));
        let names = names.chain(schema.routines.iter().map(|routine| routine.name.0.as_str()));
        let names = names.chain(schema.views.iter().map(|view| view.key.0.as_str()));
        names.chain(schema.sequences.keys().map(|key| key.0.as_str())).collect()
    }
}
