//! The security and performance advisor for SQL definitions. It finds problems such as tables
//! without row-level security or unused indexes, and suggests the SQL that fixes each one.

mod dormant_access;
mod open_objects;
mod policies;
mod usage;
mod views;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::sql::SqlSchema;
use aerodb_sql::{FullName, PlanFacts, SqlFunction, SqlResult};

pub use usage::NativePredicate;
pub use views::ViewExposure;

use super::join_materialized_views;
use super::routines::describe_function;
use crate::model::grants::GrantObject;
use crate::model::names::free_name;
use crate::model::plan::{NoteCause, NoteKind, NoteSubject};
use crate::model::roles::CLIENT_ROLES;
use crate::model::{DefinitionModel, describe_key};
use crate::planning::load::load_stored;
use crate::planning::stored_state::StoredState;
use crate::planning::{StoredCatalog, run_guarded};
use crate::rendering::{quote_key, quote_name};
use usage::{FollowedCalls, SchemaUsage, bind_relation};

/// An object that has a problem.
#[derive(Clone, Debug, Default)]
pub struct SchemaFinding {
    /// Its quoted name or signature.
    pub object: String,
    /// The collection that it belongs to.
    pub collection: Option<String>,
    /// The statements that fix the problem, if there is a safe fix.
    pub sql: Option<String>,
    /// The policy or view that the usual fix would break.
    pub needed_by: Option<String>,
}

/// Examines the stored definitions.
pub struct SchemaAdvisor<'s> {
    stored: &'s StoredCatalog,
    schema: &'s SqlSchema,
    model: DefinitionModel,
    /// For each materialized view, the view that holds its query.
    materialized_queries: BTreeMap<FullName, FullName>,
    /// The tables, views and functions that a query of each view or materialized view uses.
    view_facts: BTreeMap<FullName, PlanFacts>,
    usage: SchemaUsage<'s>,
}

impl<'s> SchemaAdvisor<'s> {
    /// Reads the definitions. `schema` is their compiled form.
    pub fn load(
        stored: &'s StoredCatalog,
        schema: &'s SqlSchema,
        predicates: Vec<NativePredicate>,
    ) -> SqlResult<Self> {
        let mut model = run_guarded(|| load_stored(stored)).map_err(|failure| failure.error)?;
        let find_query = |key: &FullName| Some((key.clone(), model.find_query_view(key)?));
        let materialized_queries = model.tables().keys().filter_map(find_query).collect();
        join_materialized_views(&mut model);
        let usage = SchemaUsage::bind(&model, schema.catalog(), predicates);
        let bind_view = |key: &FullName| (key.clone(), bind_relation(schema.catalog(), key));
        let view_facts = model.views().keys().map(bind_view).collect();
        Ok(Self { stored, schema, model, materialized_queries, view_facts, usage })
    }

    /// Whether `role` can reach an object in `schema` that is granted to `grantee`.
    fn can_reach(&self, role: &str, schema: &str, grantee: &str) -> bool {
        let applies = |other: &str| other == role || other == "public";
        applies(grantee)
            && self.model.is_exposed(schema)
            && !self.model.roles.is_revoked(role)
            && self.model.grants.list_schema_users(schema).any(applies)
    }

    /// The grantees of `SELECT` on all columns of a table or view.
    fn list_readers(&self, key: &FullName) -> BTreeSet<String> {
        if let Some(view) = self.schema.catalog().view(&key.schema, &key.name) {
            return view.definition.grantees.clone();
        }
        let grants = self
            .model
            .tables()
            .get(key)
            .into_iter()
            .flat_map(|table| table.grants.list(GrantObject::Itself));
        grants
            .filter(|(_, operation)| *operation == "select")
            .map(|(role, _)| role.to_owned())
            .collect()
    }

    fn can_select(&self, key: &FullName, role: &str) -> bool {
        let readers = self.list_readers(key);
        readers.contains(role) || readers.contains("public")
    }

    /// Whether `role` can read a table or view through the API.
    fn can_request(&self, key: &FullName, role: &str) -> bool {
        self.list_readers(key).iter().any(|grantee| self.can_reach(role, &key.schema, grantee))
    }

    /// Revokes `privilege` from `roles`. The other roles keep what they had through `PUBLIC`.
    fn render_revoke(
        &self,
        privilege: &str,
        grantees: &BTreeSet<String>,
        roles: &[&str],
    ) -> String {
        let mut sql = format!("revoke {privilege} from public, {};", roles.join(", "));
        if grantees.contains("public") {
            let custom = self.model.roles.names().map(String::as_str);
            let all = CLIENT_ROLES.into_iter().chain(["service_role"]).chain(custom);
            let kept: Vec<_> = all.filter(|role| !roles.contains(role)).map(quote_name).collect();
            sql += &format!("\ngrant {privilege} to {};", kept.join(", "));
        }
        sql
    }

    /// The tables without row-level security that anonymous callers or all users can access.
    pub fn list_unprotected_tables(&self) -> Vec<SchemaFinding> {
        // For each table, find a policy that reads it. Enabling row-level security would hide the
        // table's rows from that policy, so no fix is suggested for such a table.
        let mut readers = BTreeMap::new();
        for condition in &self.usage.conditions {
            let tables = self.usage.list_read_tables(condition);
            readers.extend(tables.into_iter().map(|table| (table, condition)));
        }
        let mut findings = Vec::new();
        for (key, table) in self.model.tables() {
            let is_reachable = table.grants.list_roles().any(|grantee| {
                CLIENT_ROLES.iter().any(|role| self.can_reach(role, &key.schema, grantee))
            });
            // A materialized view cannot have row-level security.
            if is_reachable && !table.has_row_security && !self.model.views().contains_key(key) {
                let object = quote_key(key);
                let needed_by = readers.get(key).map(|condition| condition.describe());
                let enable = format!("alter table {object} enable row level security;");
                let sql = needed_by.is_none().then_some(enable);
                let collection = Some(self.model.name_collection(key));
                findings.push(SchemaFinding { object, collection, sql, needed_by });
            }
        }
        findings
    }

    /// The `SECURITY DEFINER` functions that anonymous callers can call.
    pub fn list_anonymous_definers(&self) -> SqlResult<Vec<SchemaFinding>> {
        let catalog = self.schema.catalog();
        let is_open = |function: &SqlFunction| {
            function.grantees().iter().any(|it| self.can_reach("anon", function.name().0, it))
        };
        // A helper such as `is_admin()` tells callers only about themselves.
        let is_harmless = |function: &SqlFunction| {
            function.inputs().next().is_none()
                && !catalog.can_call_write(function)
                && catalog.depends_on_caller(function)
        };
        let mut dependents = self.list_anonymous_calls();
        let mut findings = Vec::new();
        for function in catalog.functions() {
            if !function.is_definer() || function.is_trigger() || !is_open(function) {
                continue;
            }
            // Skip procedures. For a function, `described.detail` is its signature.
            let ("function", described) = describe_function(function.source())? else { continue };
            let needed_by = dependents.remove(function.source());
            if needed_by.is_some() && is_harmless(function) {
                continue;
            }
            let object = described.detail;
            let privilege = format!("execute on function {object}");
            let revoke = self.render_revoke(&privilege, function.grantees(), &["anon"]);
            let sql = needed_by.is_none().then_some(revoke);
            findings.push(SchemaFinding { object, collection: None, sql, needed_by });
        }
        Ok(findings)
    }

    /// The sources of the functions that anonymous callers must be able to execute, each with a
    /// policy or view that needs it.
    fn list_anonymous_calls(&self) -> BTreeMap<String, String> {
        let catalog = self.schema.catalog();
        let mut dependents = BTreeMap::new();
        let mut add = |facts: &PlanFacts, dependent: String| {
            let reached = self.usage.expand(facts, FollowedCalls::Invokers);
            for function in reached.into_iter().flat_map(|facts| &facts.functions) {
                dependents.entry(function.source().to_owned()).or_insert_with(|| dependent.clone());
            }
        };
        for condition in self.usage.conditions.iter().filter(|it| it.applies_to("anon")) {
            add(&condition.facts, condition.describe());
            // A write that the policy allows also needs the functions that the table calls.
            if condition.is_for_writes
                && let Some(table) = catalog.table(&condition.table.schema, &condition.table.name)
            {
                add(&catalog.inspect_writes(table), condition.describe());
            }
        }
        for (key, facts) in self.view_facts.iter().filter(|(key, _)| self.can_request(key, "anon"))
        {
            add(facts, format!("view {}", describe_key(key)));
        }
        dependents
    }

    /// The SQL indexes that are not built or can serve no query, each with the reason.
    pub fn list_skipped_indexes(&self) -> SqlResult<Vec<(SchemaFinding, String)>> {
        let derivation = run_guarded(|| Ok(StoredState::load(self.stored)?.derivation))
            .map_err(|failure| failure.error)?;
        let mut findings = Vec::new();
        for (key, table) in derivation.tables.iter() {
            for note in &table.translation.notes {
                let NoteSubject::Index(name) = &note.subject else { continue };
                let reason = match (note.kind, note.cause) {
                    (NoteKind::Missing, _) => format!("{}; {}", note.text, note.advice),
                    (_, NoteCause::UnusedIndex) => note.text.clone(),
                    _ => continue,
                };
                let object = quote_key(&FullName::new(key.schema.clone(), name.clone()));
                let collection = Some(table.collection.name.clone());
                findings.push((SchemaFinding { object, collection, ..Default::default() }, reason));
            }
        }
        Ok(findings)
    }

    /// Returns the SQL indexes that enforce no constraint and that no query uses. `is_unused` maps
    /// the collection and name of each storage-level index to whether it is unused.
    pub fn list_unused_indexes(
        &self,
        is_unused: &BTreeMap<(String, String), bool>,
    ) -> Vec<SchemaFinding> {
        let mut fixes = Vec::new();
        for (key, table) in self.model.tables() {
            let collection = self.model.name_collection(key);
            for index in table.indexes.iter().filter(|index| !index.restricts_rows()) {
                // The storage-level (*native*) name is the SQL name without invalid characters.
                let native_name = free_name(&index.name, |_| false);
                let native_key = (collection.clone(), native_name.clone());
                // A SQL index can have further native indexes, such as a collated one. Their names
                // add a suffix, and all of them must be unused.
                let mut forms =
                    is_unused.range(native_key.clone()..).take_while(|((other, name), _)| {
                        *other == collection && name.starts_with(&native_name)
                    });
                if is_unused.contains_key(&native_key) && forms.all(|(_, is_unused)| *is_unused) {
                    let object = quote_key(&FullName::new(key.schema.clone(), index.name.clone()));
                    let sql = Some(format!("drop index {object};"));
                    fixes.push(SchemaFinding {
                        object,
                        collection: Some(collection.clone()),
                        sql,
                        needed_by: None,
                    });
                }
            }
        }
        fixes
    }
}
