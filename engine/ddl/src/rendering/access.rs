//! Renders roles, and the privileges on columns and sequences.

use super::{quote_key, quote_name};
use crate::model::column_grants::ColumnGrants;
use crate::model::sequence_grants::{SequenceGrants, list_default_grants};
use crate::model::{DefinitionModel, ModelSequence};
use crate::syntax::names::ObjectKey;

impl ModelSequence {
    /// The statements that give the sequence exactly its privileges. They start with `REVOKE ALL`,
    /// because creating the sequence applies the default privileges.
    pub(crate) fn render_grants(&self, model: &DefinitionModel, key: &ObjectKey) -> Vec<String> {
        let grants = self.list_grants();
        let mut restored = model.list_sequence_revocations(&key.0);
        restored.retain(|privilege| !self.service_revocations.contains(privilege));
        if self.grants.is_none()
            && restored.is_empty()
            && self.service_revocations.is_empty()
            && model.list_sequence_defaults(&key.0) == grants
        {
            return Vec::new();
        }
        let name = quote_key(key);
        let mut statements =
            vec![format!("revoke all on sequence {name} from public, anon, authenticated")];
        statements.extend(grants.iter().map(|(role, privilege)| {
            format!("grant {privilege} on sequence {name} to {}", quote_name(role))
        }));
        if !restored.is_empty() {
            let restored = restored.join(", ");
            statements.push(format!("grant {restored} on sequence {name} to service_role"));
        }
        if !self.service_revocations.is_empty() {
            let revoked = self.service_revocations.join(", ");
            statements.push(format!("revoke {revoked} on sequence {name} from service_role"));
        }
        statements
    }
}

impl DefinitionModel {
    /// The roles and privileges that a new sequence in `schema` gets.
    pub(crate) fn list_sequence_defaults(&self, schema: &str) -> SequenceGrants {
        if !self.postgres_rules {
            return list_default_grants();
        }
        let own = self.sequence_defaults.iter().filter(|it| it.0.is_empty() || it.0 == schema);
        let own = own.filter(|(_, role, _)| role != "service_role");
        own.map(|(_, role, privilege)| (role.clone(), *privilege)).collect()
    }
}

/// The statements that define the memberships of roles, and their privileges on files.
pub(super) fn render_role_access(model: &DefinitionModel) -> Vec<String> {
    let mut statements = Vec::new();
    for role in &model.non_inheriting_roles {
        statements.push(format!("alter role {} noinherit", quote_name(role)));
    }
    for role in &model.bypassing_roles {
        statements.push(format!("alter role {} bypassrls", quote_name(role)));
    }
    for (role, member) in &model.memberships {
        statements.push(format!("grant {} to {}", quote_name(role), quote_name(member)));
    }
    for role in &model.assumable_roles {
        statements.push(format!("grant {} to authenticator", quote_name(role)));
    }
    for role in &model.revoked_roles {
        statements.push(format!("revoke {} from authenticator", quote_name(role)));
    }
    for (role, operation) in &model.file_revocations {
        let target = if *operation == "usage" { "schema storage" } else { "storage.objects" };
        statements.push(format!("revoke {operation} on {target} from {role}"));
    }
    for (role, operation) in &model.file_grants {
        statements.push(format!("grant {operation} on storage.objects to {}", quote_name(role)));
    }
    statements
}

impl ColumnGrants {
    /// The statements that grant these privileges on `table`.
    pub(crate) fn render(&self, table: &ObjectKey) -> Vec<String> {
        let table = quote_key(table);
        let statements = self.0.iter().map(|((role, operation), columns)| {
            let columns: Vec<_> = columns.iter().map(|column| quote_name(column)).collect();
            let columns = columns.join(", ");
            let role = quote_name(role);
            format!("grant {operation} ({columns}) on table {table} to {role}")
        });
        statements.collect()
    }
}
