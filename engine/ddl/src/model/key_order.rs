//! The order in which foreign keys were created. As in PostgreSQL, it decides whether a cascade
//! deletes a row before another key can refuse the delete because of that row.

use super::DefinitionModel;

impl DefinitionModel {
    /// The `creation_order` of the next foreign key.
    pub(crate) fn rank_new_foreign_key(&self) -> u32 {
        let keys = self.tables.values().flat_map(|table| &table.foreign_keys);
        keys.map(|key| key.creation_order).max().unwrap_or(0).saturating_add(1)
    }

    /// Gives each key the rank that it has in `stored`, or none. This is for a model that was read
    /// from files, whose order means nothing.
    pub(crate) fn inherit_key_order(&mut self, stored: Option<&Self>) {
        let names: Vec<_> = self.tables.keys().cloned().collect();
        for name in &names {
            let Some(table) = self.tables.get_mut(name) else { continue };
            let known = stored.and_then(|stored| stored.tables.get(name));
            for key in &mut table.foreign_keys {
                let mut known = known.iter().flat_map(|table| &table.foreign_keys);
                let same = known.find(|it| it.name == key.name);
                key.creation_order = same.map_or(0, |it| it.creation_order);
            }
        }
    }
}
