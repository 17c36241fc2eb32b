//! The order in which foreign keys were created, which is also the order of their enforcement.
//!
//! It matters if a row references the same parent through a `CASCADE` key and a `RESTRICT` key. As
//! in PostgreSQL, deleting the parent succeeds only if the cascade comes first.

use super::DefinitionModel;

impl DefinitionModel {
    /// The `creation_order` of the next foreign key.
    pub(crate) fn rank_new_foreign_key(&self) -> u32 {
        self.find_latest_key_order().unwrap_or(0).saturating_add(1)
    }

    /// Copies each key's `creation_order` from `stored`, or sets it to 0 (unknown). This is for a
    /// model that was read from files, whose statements are not in the order of creation.
    pub(crate) fn inherit_key_order(&mut self, stored: Option<&Self>) {
        let names: Vec<_> = self.tables().keys().cloned().collect();
        for name in &names {
            let Some(table) = self.objects.tables_mut().get_mut(name) else { continue };
            let known = stored.and_then(|stored| stored.tables().get(name));
            for key in &mut table.foreign_keys {
                let mut known = known.iter().flat_map(|table| &table.foreign_keys);
                let same = known.find(|it| it.name == key.name);
                key.creation_order = same.map_or(0, |it| it.creation_order);
            }
        }
    }
}
