//! Renders the SQL statements that recreate roles, owners, and the privileges on columns,
//! sequences, languages and files.

use aerodb_sql::FullName;

use super::{quote_key, quote_name, render_default_action};
use crate::model::grants::{FutureKind, GrantObject, GrantSet, GrantState};
use crate::model::roles::SERVICE_ROLE;
use crate::model::{DefinitionModel, ModelSequence, ObjectName};

impl ModelSequence {
    /// The statements that give the sequence exactly its privileges, or none if it already has them
    /// when it is created. They start with `REVOKE ALL`, because creating the sequence applies the
    /// default privileges.
    pub(crate) fn render_grants(&self, model: &DefinitionModel, key: &FullName) -> Vec<String> {
        let revoked = self.grants.list_service_revocations();
        // `restored` has the privileges of `service_role` that the defaults would revoke from a new
        // sequence, but that this one has. They must be granted again.
        let mut restored = model.list_default_revocations(FutureKind::Sequences, &key.schema);
        restored.retain(|privilege| !revoked.contains(privilege));
        if restored.is_empty()
            && self.grants == GrantSet::of_open_sequence()
            && list_sequence_defaults(model, &key.schema) == self.grants
        {
            return Vec::new();
        }
        let name = quote_key(key);
        let mut statements =
            vec![format!("revoke all on sequence {name} from public, anon, authenticated")];
        statements.extend(self.grants.list(GrantObject::Itself).map(|(role, privilege)| {
            format!("grant {privilege} on sequence {name} to {}", quote_name(role))
        }));
        if !restored.is_empty() {
            let restored = restored.join(", ");
            statements.push(format!("grant {restored} on sequence {name} to service_role"));
        }
        if !revoked.is_empty() {
            let revoked = revoked.join(", ");
            statements.push(format!("revoke {revoked} on sequence {name} from service_role"));
        }
        statements
    }
}

/// The grants that a new sequence in `schema` gets .
fn list_sequence_defaults(model: &DefinitionModel, schema: &str) -> GrantSet {
    let defaults = model.grants.list_defaults().filter(|it| {
        it.kind == FutureKind::Sequences && it.applies_in(schema) && it.role != SERVICE_ROLE
    });
    let mut grants = GrantSet::EMPTY;
    grants.grant(GrantObject::Itself, defaults.map(|it| (it.role, it.privilege)));
    grants
}

/// The statements that define the attributes, memberships and default privileges of roles, and
/// their privileges on languages, on files, and to create objects in schemas.
pub(super) fn render_role_access(model: &DefinitionModel) -> Vec<String> {
    let mut statements = Vec::new();
    for role in model.roles.select(|role| !role.inherits) {
        statements.push(format!("alter role {} noinherit", quote_name(role)));
    }
    for role in model.roles.select(|role| role.bypasses_policies) {
        statements.push(format!("alter role {} bypassrls", quote_name(role)));
    }
    for role in model.roles.select(|role| role.can_log_in) {
        statements.push(format!("alter role {} login", quote_name(role)));
    }
    for role in model.roles.select(|role| role.connection_limit.is_some()) {
        let limit = model.roles.get(role).show_connection_limit();
        statements.push(format!("alter role {} connection limit {limit}", quote_name(role)));
    }
    for (schema, role) in model.grants.list_on_schemas("create") {
        statements.push(format!(
            "grant create on schema {} to {}",
            quote_name(schema),
            quote_name(role)
        ));
    }
    statements.extend(render_language_grants(model).into_iter().map(|(change, _)| change));
    statements.extend(render_role_defaults(model));
    for (role, member) in model.roles.list_memberships() {
        statements.push(format!("grant {} to {}", quote_name(role), quote_name(member)));
    }
    for role in model.roles.list_assumable() {
        statements.push(format!("grant {} to authenticator", quote_name(role)));
    }
    for role in model.roles.list_revoked() {
        statements.push(format!("revoke {} from authenticator", quote_name(role)));
    }
    for (role, operation) in model.list_file_revocations() {
        let target = if operation == "usage" { "schema storage" } else { "storage.objects" };
        statements.push(format!("revoke {operation} on {target} from {role}"));
    }
    for (role, operation) in model.grants.list(GrantObject::Files) {
        statements.push(format!("grant {operation} on storage.objects to {}", quote_name(role)));
    }
    statements
}

/// The statements that define the privileges on languages, each with the one that undoes it.
pub(crate) fn render_language_grants(model: &DefinitionModel) -> Vec<(String, String)> {
    let mut statements = Vec::new();
    for (entry, state) in model.grants.entries() {
        let GrantObject::Language(language) = &entry.object else { continue };
        let role = quote_name(&entry.role);
        let grant = format!("grant usage on language {language} to {role}");
        let revoke = format!("revoke usage on language {language} from {role}");
        let is_revoked = state == GrantState::Revoked;
        statements.push(if is_revoked { (revoke, grant) } else { (grant, revoke) });
    }
    statements
}

impl GrantSet {
    /// The statements that grant the privileges on the columns of `table`.
    pub(crate) fn render_columns(&self, table: &FullName) -> Vec<String> {
        let table = quote_key(table);
        let statements = self.group_columns().into_iter().map(|((role, operation), columns)| {
            let columns: Vec<_> = columns.iter().map(|column| quote_name(column)).collect();
            let columns = columns.join(", ");
            let role = quote_name(role);
            format!("grant {operation} ({columns}) on table {table} to {role}")
        });
        statements.collect()
    }
}

/// The statements that define the default privileges of the objects that custom roles create.
pub(crate) fn render_role_defaults(model: &DefinitionModel) -> Vec<String> {
    let mut statements = Vec::new();
    for creator in model.roles.names() {
        for default in model.roles.get(creator).grants.list_default_entries() {
            let verb = if default.state == GrantState::Revoked { "revoke" } else { "grant" };
            let action = render_default_action(verb, default);
            statements
                .push(format!("alter default privileges for role {}{action}", quote_name(creator)));
        }
    }
    statements
}

/// The statement that gives a schema, relation or type to `owner`. Returns `None` if the object has
/// no owner of its own.
pub(crate) fn render_owner(
    model: &DefinitionModel,
    object: &ObjectName,
    owner: &str,
) -> Option<String> {
    let (keyword, name) = match object {
        ObjectName::Schema(name) => ("schema", quote_name(name)),
        ObjectName::Type(key) if model.domains().contains_key(key) => ("domain", quote_key(key)),
        ObjectName::Type(key) => ("type", quote_key(key)),
        ObjectName::Relation(key) if model.tables().contains_key(key) => ("table", quote_key(key)),
        ObjectName::Relation(key) if model.views().contains_key(key) => ("view", quote_key(key)),
        // The sequence of a column follows its table.
        ObjectName::Relation(key) if model.sequences().get(key)?.owner.is_none() => {
            ("sequence", quote_key(key))
        }
        _ => return None,
    };
    Some(format!("alter {keyword} {name} owner to {}", quote_name(owner)))
}
