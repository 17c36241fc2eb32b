//! Tracks the privileges revoked from `service_role`. That role can use all views and sequences,
//! and all tables in `public`, without a grant, so the model records its revocations instead.

use super::DefinitionModel;

/// Updates the sorted list `revoked`: a grant removes `operations`, and a revocation adds them.
pub(crate) fn change_revocations(revoked: &mut Vec<String>, operations: &[&str], is_granted: bool) {
    revoked.retain(|known| !operations.contains(&known.as_str()));
    if !is_granted {
        revoked.extend(operations.iter().map(|operation| (*operation).to_owned()));
        revoked.sort();
    }
}

impl DefinitionModel {
    /// The revocations that a new table or view in `schema` starts with.
    pub(crate) fn list_default_revocations(&self, schema: &str) -> Vec<String> {
        if schema == "public" { self.default_service_revocations.clone() } else { Vec::new() }
    }

    /// Removes all revocations, and returns whether there were any.
    pub(crate) fn clear_service_revocations(&mut self) -> bool {
        let tables = self.tables.values_mut().filter(|it| !it.service_revocations.is_empty());
        let tables = tables.map(|table| &mut table.service_revocations);
        let views = self.views.values_mut().map(|view| &mut view.service_revocations);
        let sequences = self.sequences.values_mut().map(|it| &mut it.service_revocations);
        let mut had_any = false;
        for revoked in
            tables.chain(views).chain(sequences).chain([&mut self.default_service_revocations])
        {
            had_any |= !std::mem::take(revoked).is_empty();
        }
        had_any
    }
}
