//! The privileges on each object. They are stated in full, so that they do not depend on the
//! default privileges of the database that runs the statements.

use std::collections::{BTreeMap, BTreeSet};

use super::needs::ObjectNeeds;
use super::objects::{ObjectKind, SchemaObject, list_policies, name_global};
use crate::derivation::service_policies::list_channel_denials;
use crate::model::roles::{BUILT_IN_MARK, is_built_in_default};
use crate::model::sequence_grants::{SEQUENCE_PRIVILEGES, list_default_grants};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::view_grants::list_view_grants;
use crate::model::{API_ROLES, DefinitionModel};
use crate::rendering::{list_names, quote_key, quote_name, render_default_revocations};
use crate::syntax::names::ObjectKey;
use crate::syntax::trigger_events::TriggerEvents;
use crate::syntax::triggers::TriggerParts;

const SERVICE_ROLE: &str = "service_role";

/// Pairs of a role and a privilege.
type GrantSet = BTreeSet<(String, &'static str)>;

/// One statement for each list of privileges, with the roles that have exactly these.
fn render_grants(target: &str, grants: &GrantSet) -> Vec<String> {
    let mut by_role = BTreeMap::<_, Vec<_>>::new();
    for (role, privilege) in grants {
        by_role.entry(role).or_default().push(*privilege);
    }
    let mut by_privileges = BTreeMap::<_, Vec<_>>::new();
    for (role, privileges) in by_role {
        by_privileges.entry(privileges.join(", ")).or_default().push(role);
    }
    let render = |(privileges, roles): (String, Vec<&String>)| {
        format!("grant {privileges} on {target} to {}", list_names(roles))
    };
    by_privileges.into_iter().map(render).collect()
}

/// `target` is what follows `ON`, such as `table public.notes`.
pub(super) fn describe_privileges(key: &ObjectKey, target: &str, grants: GrantSet) -> SchemaObject {
    let is_held = |name: &str| grants.iter().any(|(role, _)| role == name);
    let reset = API_ROLES.into_iter().filter(|role| *role != SERVICE_ROLE || !is_held(role));
    let revoke = format!("revoke all on {target} from {}", reset.collect::<Vec<_>>().join(", "));
    let mut create = vec![revoke];
    create.extend(render_grants(target, &grants));
    let mut object = SchemaObject {
        kind: ObjectKind::Privileges,
        key: key.clone(),
        detail: target.to_owned(),
        create,
        drop: Vec::new(),
        needs: ObjectNeeds::default(),
    };
    revoke_from_custom_roles(&mut object, grants.iter().map(|(role, _)| role));
    object
}

/// The privileges on a relation, without those that were `revoked` from `service_role`. `keyword`
/// is `table` or `sequence`.
fn describe_relation_privileges(
    keyword: &str,
    key: &ObjectKey,
    mut grants: GrantSet,
    revoked: &[String],
) -> SchemaObject {
    grants.retain(|(role, held)| role != SERVICE_ROLE || revoked.iter().all(|it| it != held));
    let target = format!("{keyword} {}", quote_key(key));
    let mut object = describe_privileges(key, &target, grants);
    if !revoked.is_empty() {
        // This includes `TRUNCATE`, which the default privileges of the target may have granted.
        object.create[0] = format!("revoke all on {target} from {}", API_ROLES.join(", "));
    }
    object
}

/// The new privileges of an object replace only those of Supabase's roles.
fn revoke_from_custom_roles<'r>(
    privileges: &mut SchemaObject,
    roles: impl Iterator<Item = &'r String>,
) {
    let custom: BTreeSet<_> = roles.filter(|role| !API_ROLES.contains(&role.as_str())).collect();
    if !custom.is_empty() {
        let (target, roles) = (&privileges.detail, list_names(custom));
        privileges.drop.push(format!("revoke all on {target} from {roles}"));
    }
}

fn grant_to_service(privileges: &[&'static str]) -> GrantSet {
    privileges.iter().map(|privilege| (SERVICE_ROLE.to_owned(), *privilege)).collect()
}

/// Whether an `INSTEAD OF` trigger replaces `operation` on a view.
fn is_replaced(model: &DefinitionModel, view: &ObjectKey, operation: &str) -> bool {
    model.service_triggers.iter().map(|trigger| &trigger.source).any(|source| {
        TriggerParts::read(source).is_ok_and(|trigger| trigger.table == *view)
            && TriggerEvents::read(source).is_ok_and(|it| it.has_event(operation))
    })
}

/// Adds all privileges except those on functions. The model does not track `service_role` where it
/// has every privilege.
pub(super) fn add_privileges(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    for schema in model.schemas.iter().map(String::as_str).chain(["public"]) {
        let usage = model.schema_usage.iter().filter(|(name, _)| name == schema);
        let is_granted = model.can_service_use(schema) && !model.is_service_usage_revoked(schema);
        let mut grants = grant_to_service(if is_granted { &["usage"] } else { &[] });
        grants.extend(usage.map(|(_, role)| (role.clone(), "usage")));
        let target = format!("schema {}", quote_name(schema));
        objects.push(describe_privileges(&name_global(schema), &target, grants));
    }
    for (key, table) in &model.tables {
        let mut grants = grant_to_service(if key.0 == "public" { &ROW_OPERATIONS } else { &[] });
        grants.extend(table.grants.iter().cloned());
        let mut object =
            describe_relation_privileges("table", key, grants, &table.service_revocations);
        object.create.extend(table.column_grants.render(key));
        revoke_from_custom_roles(&mut object, table.column_grants.list_holders().map(|it| &it.0));
        objects.push(object);
    }
    for (key, view) in model.views.iter().filter(|(key, _)| !model.tables.contains_key(*key)) {
        let mut grants = grant_to_service(&ROW_OPERATIONS);
        // Clients cannot write to the table of a definer view here, but in PostgreSQL they could.
        let is_safe = |operation: &str| {
            operation == "select" || view.is_invoker || is_replaced(model, key, operation)
        };
        grants.extend(list_view_grants(view).into_iter().filter(|(_, it)| is_safe(it)));
        objects.push(describe_relation_privileges("table", key, grants, &view.service_revocations));
    }
    for (key, sequence) in &model.sequences {
        let mut grants = grant_to_service(&SEQUENCE_PRIVILEGES);
        grants.extend(sequence.grants.clone().unwrap_or_else(list_default_grants));
        let revoked = &sequence.service_revocations;
        objects.push(describe_relation_privileges("sequence", key, grants, revoked));
    }
    let messages = ("realtime".to_owned(), "messages".to_owned());
    for (role, operation) in list_channel_denials(model) {
        objects.push(SchemaObject::new(
            (ObjectKind::Privileges, &messages, &format!("{operation} {role}")),
            format!("revoke {operation} on realtime.messages from {role}"),
            format!("grant {operation} on realtime.messages to {role}"),
        ));
    }
    add_storage_privileges(model, objects);
}

/// Adds the privileges on `storage.objects` and its schema that differ from the initial ones.
fn add_storage_privileges(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    let files = ("storage".to_owned(), "objects".to_owned());
    for (role, operation) in &model.file_revocations {
        let is_on_schema = *operation == "usage";
        let target = if is_on_schema { "schema storage" } else { "storage.objects" };
        let mut object = SchemaObject::new(
            (ObjectKind::Privileges, &files, &format!("{operation} {role}")),
            format!("revoke {operation} on {target} from {role}"),
            format!("grant {operation} on {target} to {role}"),
        );
        // Where a dump creates the schema, it also grants it to `public`.
        if is_on_schema && !model.can_use_storage(role) {
            object.create.push("revoke usage on schema storage from public".to_owned());
        }
        objects.push(object);
    }
    for (_, role) in model.schema_usage.iter().filter(|(schema, _)| schema == "storage") {
        let name = quote_name(role);
        objects.push(SchemaObject::new(
            (ObjectKind::Privileges, &files, &format!("usage {name}")),
            format!("grant usage on schema storage to {name}"),
            format!("revoke usage on schema storage from {name}"),
        ));
    }
    for (role, operation) in &model.file_grants {
        let name = quote_name(role);
        objects.push(SchemaObject::new(
            (ObjectKind::Privileges, &files, &format!("{operation} {name}")),
            format!("grant {operation} on storage.objects to {name}"),
            format!("revoke {operation} on storage.objects from {name}"),
        ));
    }
}

/// Every role that a definition names. Some were never created.
pub(super) fn list_named_roles(model: &DefinitionModel) -> BTreeSet<String> {
    let mut roles = model.roles.clone();
    for table in model.tables.values() {
        let holders = table.grants.iter().chain(table.column_grants.list_holders());
        roles.extend(holders.map(|(role, _)| role.clone()));
    }
    let sequences = model.sequences.values().flat_map(|it| it.grants.iter().flatten());
    roles.extend(sequences.chain(&model.file_grants).map(|(role, _)| role.clone()));
    roles.extend(model.views.values().flat_map(list_view_grants).map(|(role, _)| role));
    roles.extend(model.functions.iter().flat_map(|function| function.grantees.clone()));
    roles.extend(list_policies(model).flat_map(|(_, policy)| policy.roles.clone()));
    roles.extend(model.schema_usage.iter().map(|(_, role)| role.clone()));
    roles.extend(model.memberships.iter().flat_map(|(a, b)| [a.clone(), b.clone()]));
    roles.extend(model.assumable_roles.iter().chain(model.statement_timeouts_ms.keys()).cloned());
    let defaults = model.default_privileges.iter().chain(&model.sequence_defaults);
    roles.extend(defaults.map(|(_, role, _)| role.clone()));
    roles.retain(|role| !API_ROLES.contains(&role.as_str()) && !role.starts_with("pg_"));
    roles
}

/// The statements that give new objects the default privileges of `model`.
pub(super) fn render_default_privileges(model: &DefinitionModel) -> Vec<String> {
    let head = "alter default privileges";
    let mut statements = Vec::new();
    for kind in ["tables", "sequences", "functions"] {
        statements
            .push(format!("{head} in schema public revoke all on {kind} from anon, authenticated"));
        statements.push(format!("{head} in schema public grant all on {kind} to service_role"));
    }
    statements.extend(render_default_revocations(model));
    if !model.default_privileges.contains(&(String::new(), "public".to_owned(), "execute")) {
        statements.push(format!("{head} revoke execute on functions from public"));
    }
    let others = model.default_privileges.iter();
    let others = others.map(|it| (it, if it.2 == "execute" { "functions" } else { "tables" }));
    let mut groups = BTreeMap::<_, GrantSet>::new();
    for (default, kind) in others.chain(model.sequence_defaults.iter().map(|it| (it, "sequences")))
    {
        let declared = match kind {
            "sequences" => &model.declared_sequence_defaults,
            _ => &model.declared_defaults,
        };
        let head = if is_built_in_default(default) && !declared.contains(default) {
            format!("{head} {BUILT_IN_MARK}")
        } else {
            head.to_owned()
        };
        let (schema, role, privilege) = default;
        groups.entry((schema.as_str(), kind, head)).or_default().insert((role.clone(), *privilege));
    }
    for ((schema, kind, head), grants) in groups {
        let scope = match schema {
            "" => String::new(),
            _ if schema == "public" || model.schemas.contains(schema) => {
                format!(" in schema {}", quote_name(schema))
            }
            _ => continue,
        };
        let grants = render_grants(kind, &grants).into_iter();
        statements.extend(grants.map(|grant| format!("{head}{scope} {grant}")));
    }
    statements
}
