//! Tracks the privileges revoked from `service_role`. That role can use all views and sequences,
//! and all tables in `public`, without a grant, so the model records its revocations instead.

use super::DefinitionModel;
use super::sequence_grants::SEQUENCE_PRIVILEGES;

/// Updates the sorted list `revoked`: a grant removes `operations`, and a revocation adds them.
pub(crate) fn change_revocations(revoked: &mut Vec<String>, operations: &[&str], is_granted: bool) {
    revoked.retain(|known| !operations.contains(&known.as_str()));
    if !is_granted {
        revoked.extend(operations.iter().map(|operation| (*operation).to_owned()));
        revoked.sort();
    }
}

impl DefinitionModel {
    /// Whether the implied grant of `service_role` on `schema` was revoked.
    pub(crate) fn is_service_usage_revoked(&self, schema: &str) -> bool {
        schema == "public" && self.is_public_revoked_from_service
    }

    /// The revocations that a new table or view in `schema` starts with.
    pub(crate) fn list_default_revocations(&self, schema: &str) -> Vec<String> {
        if schema == "public" { self.default_service_revocations.clone() } else { Vec::new() }
    }

    /// The revocations that a new sequence in `schema` starts with.
    pub(crate) fn list_sequence_revocations(&self, schema: &str) -> Vec<String> {
        let mut revoked = Vec::new();
        for privilege in SEQUENCE_PRIVILEGES {
            let local = (schema.to_owned(), "service_role".to_owned(), privilege);
            let global = (String::new(), "service_role".to_owned(), privilege);
            // A global revocation does not undo Supabase's default grant in `public`.
            let is_revoked = self.revoked_sequence_defaults.contains(&local)
                || (schema != "public" && self.revoked_sequence_defaults.contains(&global));
            let is_granted =
                self.sequence_defaults.contains(&local) || self.sequence_defaults.contains(&global);
            if is_revoked && !is_granted {
                revoked.push(privilege.to_owned());
            }
        }
        revoked
    }

    /// Removes all revocations with the grants that soften them, and returns whether there were
    /// any revocations.
    pub(crate) fn clear_service_revocations(&mut self) -> bool {
        self.sequence_defaults.retain(|(_, role, _)| role != "service_role");
        for table in self.tables.values_mut() {
            if table.column_grants.list_grantees().any(|role| role == "service_role") {
                table.column_grants.0.retain(|(role, _), _| role != "service_role");
            }
        }
        let tables = self.tables.values_mut().filter(|it| !it.service_revocations.is_empty());
        let tables = tables.map(|table| &mut table.service_revocations);
        let views = self.views.values_mut().map(|view| &mut view.service_revocations);
        let sequences = self.sequences.values_mut().map(|it| &mut it.service_revocations);
        let mut had_any = !std::mem::take(&mut self.revoked_sequence_defaults).is_empty();
        had_any |= std::mem::take(&mut self.is_public_revoked_from_service);
        for revoked in
            tables.chain(views).chain(sequences).chain([&mut self.default_service_revocations])
        {
            had_any |= !std::mem::take(revoked).is_empty();
        }
        had_any
    }
}
