//! The privileges on each object. They are stated in full, so that they do not depend on the
//! default privileges of the database that runs the statements.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{BACKEND_ROLE, FullName};

use super::needs::ObjectNeeds;
use super::objects::{ObjectKind, SchemaObject, name_global};
use crate::derivation::service_policies::list_channel_denials;
use crate::model::grants::{FutureKind, GrantObject, GrantSet, Privilege, SEQUENCE_PRIVILEGES};
use crate::model::roles::{BUILT_IN_MARK, SERVICE_ROLE};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::{API_ROLES, DefinitionModel, ObjectName};
use crate::rendering::access::{render_language_grants, render_owner, render_role_defaults};
use crate::rendering::{list_names, quote_key, quote_name, render_default_revocations};
use crate::syntax::trigger_events::TriggerEvents;
use crate::syntax::triggers::TriggerParts;

/// Pairs of a role and a privilege.
type AccessList = BTreeSet<(String, &'static str)>;

/// Moves the grants of `BACKEND_ROLE` to each role that it stands for. Memberships would not do,
/// because a role such as `service_role` has `NOINHERIT` in PostgreSQL.
pub(super) fn name_backend_roles(model: &mut DefinitionModel) {
    let roles: Vec<_> = model.list_backend_roles().into_iter().map(str::to_owned).collect();
    let replace = |grants: &mut GrantSet| {
        let shared = grants.iter_recorded().filter(|grant| grant.role == BACKEND_ROLE);
        for grant in shared.cloned().collect::<Vec<_>>() {
            grants.grant(grant.object, roles.iter().map(|role| (role, grant.privilege)));
        }
        grants.remove_if(|grant| grant.role == BACKEND_ROLE);
    };
    for sequence in model.objects.sequences_mut().values_mut() {
        sequence.grants.remove_closure_mark();
    }
    model.edit_all_grants(replace);
    model.roles.edit_all(|role| replace(&mut role.grants));
    for function in model.functions.iter_mut() {
        replace(&mut function.grants);
    }
}

/// One statement for each list of privileges, with the roles that have exactly these.
fn render_grants(target: &str, grants: &AccessList) -> Vec<String> {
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
pub(super) fn describe_privileges(
    key: &FullName,
    target: &str,
    grants: AccessList,
) -> SchemaObject {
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

/// The privileges on a relation, including the `implied` ones that `service_role` has kept.
/// `keyword` is `table` or `sequence`.
fn describe_relation_privileges(
    keyword: &str,
    key: &FullName,
    implied: &[Privilege],
    held: &GrantSet,
) -> SchemaObject {
    let revoked = held.list_service_revocations();
    let mut grants = grant_to_service(implied);
    grants.retain(|(_, privilege)| !revoked.contains(privilege));
    grants.extend(held.list(GrantObject::Itself).map(|(role, it)| (role.to_owned(), it)));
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

fn grant_to_service(privileges: &[&'static str]) -> AccessList {
    privileges.iter().map(|privilege| (SERVICE_ROLE.to_owned(), *privilege)).collect()
}

/// Whether an `INSTEAD OF` trigger replaces `operation` on a view.
fn is_replaced(model: &DefinitionModel, view: &FullName, operation: &str) -> bool {
    model.service_triggers.iter().map(|trigger| &trigger.source).any(|source| {
        TriggerParts::read(source).is_ok_and(|trigger| trigger.table == *view)
            && TriggerEvents::read(source).is_ok_and(|it| it.has_event(operation))
    })
}

/// Adds all privileges except those on functions. The model does not track `service_role` where it
/// has every privilege.
pub(super) fn add_privileges(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    for schema in model.schemas.iter().map(String::as_str).chain(["public"]) {
        let is_granted =
            model.can_service_use(schema) && !model.is_usage_revoked(schema, SERVICE_ROLE);
        let mut grants = grant_to_service(if is_granted { &["usage"] } else { &[] });
        grants.extend(
            model.grants.list(GrantObject::schema(schema)).map(|(role, it)| (role.to_owned(), it)),
        );
        let target = format!("schema {}", quote_name(schema));
        objects.push(describe_privileges(&name_global(schema), &target, grants));
    }
    for (key, table) in model.tables() {
        let implied: &[Privilege] = if key.schema == "public" { &ROW_OPERATIONS } else { &[] };
        let mut object = describe_relation_privileges("table", key, implied, &table.grants);
        object.create.extend(table.grants.render_columns(key));
        let on_columns = table.grants.iter().filter(|it| it.object != GrantObject::Itself);
        revoke_from_custom_roles(&mut object, on_columns.map(|grant| &grant.role));
        objects.push(object);
    }
    for (key, view) in model.views().iter().filter(|(key, _)| !model.tables().contains_key(key)) {
        let mut grants = view.grants.clone();
        // Clients cannot write to the table of a definer view here, but in PostgreSQL they could.
        let is_safe = |operation: &str| {
            operation == "select" || view.is_invoker || is_replaced(model, key, operation)
        };
        grants.remove_if(|grant| !is_safe(grant.privilege));
        objects.push(describe_relation_privileges("table", key, &ROW_OPERATIONS, &grants));
    }
    for (key, sequence) in model.sequences() {
        let grants = &sequence.grants;
        objects.push(describe_relation_privileges("sequence", key, &SEQUENCE_PRIVILEGES, grants));
    }
    let messages = FullName::new("realtime", "messages");
    for (role, operation) in list_channel_denials(model) {
        objects.push(SchemaObject::new(
            (ObjectKind::Privileges, &messages, &format!("{operation} {role}")),
            format!("revoke {operation} on realtime.messages from {role}"),
            format!("grant {operation} on realtime.messages to {role}"),
        ));
    }
    let languages = FullName::new("pg_catalog", "pg_language");
    for (create, drop) in render_language_grants(model) {
        let identity = (ObjectKind::Privileges, &languages, create.as_str());
        objects.push(SchemaObject::new(identity, create.clone(), drop));
    }
    add_storage_privileges(model, objects);
    add_owners(model, objects);
}

fn add_owners(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    for (object, owner) in model.list_owners() {
        let key = match object {
            ObjectName::Schema(name) => name_global(name),
            ObjectName::Relation(key) | ObjectName::Type(key) => key.clone(),
            _ => continue,
        };
        let Some((create, drop)) =
            render_owner(model, object, owner).zip(render_owner(model, object, "postgres"))
        else {
            continue;
        };
        objects.push(SchemaObject::new((ObjectKind::Privileges, &key, "owner"), create, drop));
        if model.is_row_security_forced(&key) {
            let name = quote_key(&key);
            objects.push(SchemaObject::new(
                (ObjectKind::Privileges, &key, "forced policies"),
                format!("alter table {name} force row level security"),
                format!("alter table {name} no force row level security"),
            ));
        }
    }
}

/// Adds the privileges on `storage.objects` and its schema that differ from the initial ones.
fn add_storage_privileges(model: &DefinitionModel, objects: &mut Vec<SchemaObject>) {
    let files = FullName::new("storage", "objects");
    for (role, operation) in model.list_file_revocations() {
        let is_on_schema = operation == "usage";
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
    for role in model.grants.list_schema_users("storage") {
        let name = quote_name(role);
        objects.push(SchemaObject::new(
            (ObjectKind::Privileges, &files, &format!("usage {name}")),
            format!("grant usage on schema storage to {name}"),
            format!("revoke usage on schema storage from {name}"),
        ));
    }
    for (role, operation) in model.grants.list(GrantObject::Files) {
        let name = quote_name(role);
        objects.push(SchemaObject::new(
            (ObjectKind::Privileges, &files, &format!("{operation} {name}")),
            format!("grant {operation} on storage.objects to {name}"),
            format!("revoke {operation} on storage.objects from {name}"),
        ));
    }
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
    statements.extend(render_role_defaults(model));
    if !model.grants.has(GrantObject::future(FutureKind::Functions, ""), "public", "execute") {
        statements.push(format!("{head} revoke execute on functions from public"));
    }
    let mut groups = BTreeMap::<_, AccessList>::new();
    for default in model.grants.list_defaults() {
        let head =
            if default.is_built_in() { format!("{head} {BUILT_IN_MARK}") } else { head.to_owned() };
        let group = groups.entry((default.schema, default.kind.keyword(), head)).or_default();
        group.insert((default.role.to_owned(), default.privilege));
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
