//! Plans the migration of a PostgreSQL database (the *source*) to plain collections, for when its
//! SQL definitions are not installed. Foreign keys, indexes and policies are translated to their
//! native equivalents, and each loss is reported as a note.
//!
//! The translation fails closed: a native policy may admit fewer rows than the SQL policy, and an
//! operation is denied if a trigger or check that restricts it (a *guard*) is lost.
//!
//! `lenient` is the reader that has applied the source's statements and recorded the skipped ones.
//! Its *model* holds the definitions that it accepted.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::COLLECTIONS_MAX;
use aerodb_proto::{Index, NativeTable, Policy};
use aerodb_sql::FullName;

use super::guards::GuardSearch;
use super::report::{describe_closure, describe_part};
use super::skipped::TableCheck;
use super::source::{CLIENT_ROLES, SourceDatabase};
use super::source_catalog::SourceCatalog;
use super::tables::SourceTable;
use crate::model::DefinitionModel;
use crate::model::api_bodies::render_policy_body;
use crate::model::grants::GrantObject;
use crate::model::plan::{CollectionPlan, NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan};
use crate::model::roles::AUTHENTICATOR;
use crate::planning::lenient::{ObjectKind, SkippedPart};
use crate::translation::indexes::{IndexRequest, translate_indexes};
use crate::translation::policies::{
    DatabaseFacts, FilterUse, SERVICE_ROLES, describe_user_role, is_user_role, list_user_roles,
    restrict_access, translate_access,
};
use crate::translation::references::order_collections;

/// For each table, the checks that its collection's JSON Schema does not enforce.
pub type LostChecks = BTreeMap<FullName, Vec<TableCheck>>;

struct SourceTranslator<'s> {
    source: &'s SourceDatabase,
    facts: DatabaseFacts<'s>,
    guards: GuardSearch<'s>,
    lost_checks: &'s LostChecks,
    /// The notes about skipped statements, each with its object.
    omissions: Vec<(&'s FullName, PlanNote)>,
}

impl SourceDatabase {
    /// Plans the collections. The plan has no JSON Schemas, defaults or stored queries yet.
    pub fn plan_without_sql(&self, lost_checks: &LostChecks) -> ProjectPlan {
        let (user_roles, role_notes) = self.list_user_roles();
        let model = self.configure_model(&user_roles);
        let SourceCatalog { catalog, unknown_functions } = SourceCatalog::build(self);
        let facts = DatabaseFacts {
            model: &model,
            catalog: &catalog,
            find_layout: &|key| self.find_table(key).cloned(),
            // This mode allows a filter that is stricter than its SQL policy.
            policy_use: FilterUse::Fallback,
            memberships: self.settings.memberships.clone(),
            user_roles,
            unknown_functions,
            units_left: Cell::new(usize::MAX),
            cache: Default::default(),
        };
        let translator = SourceTranslator {
            source: self,
            facts,
            guards: GuardSearch::new(self),
            lost_checks,
            omissions: self.list_omissions(),
        };
        let mut plan = translator.plan_tables();
        translator.add_services(&mut plan);
        plan.notes.extend(role_notes);
        plan.notes.extend(self.settings.lacks_grants.then(describe_absent_grants));
        plan
    }

    /// Returns an unprivileged replacement for `role` if AeroDB cannot store that role. Its users
    /// would otherwise gain the rights of `authenticated`.
    pub fn find_substitute_role(&self, role: &str) -> Option<&'static str> {
        let is_safe = role.is_empty()
            || is_user_role(role)
            || SERVICE_ROLES.contains(&role)
            || role == "authenticated";
        (!is_safe).then_some("unmigrated")
    }

    /// The roles that users have or policies name, besides `authenticated`, with notes about them.
    fn list_user_roles(&self) -> (BTreeSet<String>, Vec<PlanNote>) {
        let mut roles = list_user_roles(self.tables.iter().flat_map(|table| &table.policies));
        let mut notes = Vec::new();
        for role in
            self.settings.user_roles.iter().filter(|it| !SERVICE_ROLES.contains(&it.as_str()))
        {
            let mut note = |effect: &str, advice: &str| {
                let text = format!("this role is not valid in AeroDB: {effect}");
                notes.push(
                    PlanNote::new(NoteKind::Differs, NoteSubject::RoleUsers(role.clone()), text)
                        .advise(advice),
                );
            };
            if is_user_role(role) {
                roles.insert(role.clone());
            } else if let Some(substitute) = self.find_substitute_role(role) {
                roles.insert(substitute.to_owned());
                note(
                    &format!("they get the role `{substitute}`, which has no privileges"),
                    "assign them another role",
                );
            }
        }
        notes.extend(roles.iter().map(|role| describe_user_role(role)));
        (roles, notes)
    }

    /// The model with the settings that native policies assume.
    fn configure_model(&self, user_roles: &BTreeSet<String>) -> DefinitionModel {
        let mut model = self.lenient.reader.model.clone();
        for role in CLIENT_ROLES {
            model.roles.change_membership(role, AUTHENTICATOR, true);
        }
        model.exposed_schemas = self.settings.exposed_schemas.iter().cloned().collect();
        model.api_settings.hides_public = !self.settings.is_exposed("public");
        // The source does not list all grants, so assume that custom roles may use `public`.
        if !self.settings.has_all_grants {
            let groups = self.settings.memberships.iter().map(|(group, _)| group);
            let custom =
                groups.chain(user_roles).filter(|role| !CLIENT_ROLES.contains(&role.as_str()));
            model.grants.grant(GrantObject::schema("public"), custom.map(|role| (role, "usage")));
        }
        model
    }

    /// Returns notes about the skipped statements, and about the access that was revoked because of
    /// them (`closures`). Each note is paired with the object that it concerns.
    fn list_omissions(&self) -> Vec<(&FullName, PlanNote)> {
        // Code, checks and named policies are reported where they are translated.
        let needs_note = |part: &&SkippedPart| match part.subject.kind {
            ObjectKind::Policy => part.subject.name.is_empty(),
            ObjectKind::Function
            | ObjectKind::Trigger
            | ObjectKind::Rule
            | ObjectKind::Check
            | ObjectKind::Extension => false,
            _ => true,
        };
        let parts = self.lenient.skipped.iter().filter(needs_note);
        let parts = parts.filter_map(|part| Some((&part.subject.key, describe_part(self, part)?)));
        parts.chain(self.closures.iter().map(|it| (&it.key, describe_closure(self, it)))).collect()
    }
}

impl SourceTranslator<'_> {
    /// Plans one collection for each of the app's tables.
    fn plan_tables(&self) -> ProjectPlan {
        let mut plan = ProjectPlan::default();
        let defined = self.source.lenient.reader.model.tables();
        // Notes that belong to no table go to the plan itself.
        let others = self
            .omissions
            .iter()
            .filter(|(key, _)| !defined.contains_key(key) && self.source.find_table(key).is_none());
        plan.notes.extend(others.map(|(_, note)| note.clone()));
        let tables: Vec<_> =
            self.source.list_app_tables().map(|it| (it, it.describe_collection())).collect();
        if tables.len() > COLLECTIONS_MAX {
            let count = tables.len();
            let text = format!(
                "{count} tables exceed the limit of {COLLECTIONS_MAX} collections per cluster"
            );
            let note = PlanNote::new(NoteKind::Missing, "collections", text);
            plan.notes.push(note.advise("exclude tables that the app does not use"));
        }
        for (table, native) in order_collections(tables, |(_, native)| native) {
            let mut notes = Vec::new();
            let indexes = self.translate_indexes(table, &mut notes);
            let policies = self.translate_access(table, &mut notes);
            notes.extend_from_slice(&table.key_notes);
            let source = format!("{}.{}", table.key.schema, table.key.name);
            let native = NativeTable { indexes, policies, ..native };
            plan.collections.push(CollectionPlan {
                source,
                notes,
                ..CollectionPlan::from(&native)
            });
        }
        plan
    }

    fn translate_indexes(&self, table: &SourceTable, notes: &mut Vec<PlanNote>) -> Vec<Index> {
        let mut requests = Vec::new();
        for index in &table.indexes {
            let place = self.source.locate(ObjectKind::Index, &table.key, &index.name);
            // Only an `EXCLUDE` constraint has operators.
            if !index.operators.is_empty() {
                let subject = format!("constraint {}", index.name);
                notes.push(
                    PlanNote::new(NoteKind::Missing, subject, "only SQL can enforce it").at(&place),
                );
                continue;
            }
            let request = IndexRequest { place, ..IndexRequest::new(table, index) };
            if index.is_unique && index.has_equal_nulls {
                let text = "multiple documents can have null in the indexed fields";
                notes.push(
                    request.note(NoteKind::Differs, text).advise("require a value in the schema"),
                );
            }
            requests.push(request);
        }
        translate_indexes(&self.facts, table, requests, notes)
    }

    /// Returns the native policies of `table`, which deny the operations whose guards are lost.
    fn translate_access(&self, table: &SourceTable, notes: &mut Vec<PlanNote>) -> Vec<Policy> {
        let SourceDatabase { settings, triggers, .. } = self.source;
        let own = self.omissions.iter().filter(|(key, _)| **key == table.key);
        notes.extend(own.map(|(_, note)| note.clone()));
        let mut guards = Vec::from_iter(self.guards.find_request_guard(&table.key));
        guards.extend(self.guards.list_trigger_guards(&table.key, triggers));
        if let Some(lost) = self.lost_checks.get(&table.key) {
            guards.extend(self.guards.list_check_guards(lost));
        }
        let (access, mut access_notes) =
            restrict_access(&self.facts, table, settings.served_schemas.as_deref(), guards);
        let policies = translate_access(&self.facts, table, &access, &mut access_notes);
        if settings.lacks_grants {
            // One note describes the grants of all tables.
            access_notes.retain(|it| {
                it.cause != NoteCause::Informational && !matches!(it.subject, NoteSubject::Table(_))
            });
        }
        notes.extend(access_notes);
        policies
    }

    /// Adds the policies of `storage.objects`, and reports the policies and triggers on other
    /// service tables that are not migrated.
    fn add_services(&self, plan: &mut ProjectPlan) {
        // The tables of Supabase's services are those without a collection.
        for table in self.source.tables.iter().filter(|table| table.collection.is_empty()) {
            let FullName { schema, name } = &table.key;
            let has_rules = !table.policies.is_empty()
                || self.omissions.iter().any(|(key, _)| **key == table.key);
            let advice = match schema.as_str() {
                "storage" if name == "objects" && has_rules => {
                    let policies = self.translate_access(table, &mut plan.file_notes);
                    plan.file_policies = policies.iter().map(render_policy_body).collect();
                    continue;
                }
                _ if table.policies.is_empty() => continue,
                "realtime" => "set policies on the collection `_messages`",
                _ => "only admins and the service key can create and update buckets and users",
            };
            let text = "these policies are not migrated, because AeroDB has its own access rules \
                        for this service";
            let subject = NoteSubject::Policies(format!("{schema}.{name}"));
            plan.notes.push(PlanNote::new(NoteKind::Missing, subject, text).advise(advice));
        }
        // A sign-up inserts a user and an identity. An identity can also be added to an
        // existing account, so its guards are in both lists.
        plan.lost_sign_up_guards = self.guards.list_auth_guards(|table, operation| {
            matches!(table, "users" | "identities") && operation == "insert"
        });
        plan.lost_account_guards = self
            .guards
            .list_auth_guards(|table, operation| table != "users" || operation != "insert");
    }
}

/// Returns the single note that covers all tables of a dump without grants.
fn describe_absent_grants() -> PlanNote {
    let text = "the dump contains no grants, so the app's callers get no privileges";
    PlanNote::new(NoteKind::Missing, NoteSubject::Grants, text)
        .advise("dump without `--no-privileges`, or run GRANT with `aerodb sql` afterwards")
}
