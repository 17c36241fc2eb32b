//! Copies OIDs and column numbers from the stored model to one that was read from project files,
//! which do not contain them. This is unrelated to PostgreSQL's table inheritance.

use std::collections::BTreeMap;

use super::DefinitionModel;
use super::identities::{ObjectIdentity, ObjectName, ObjectPart, PartKind};

impl DefinitionModel {
    /// Copies IDs and `inexact_columns`, which project files do not contain, from the matching
    /// objects of `stored`. `origins` maps the new collection of a renamed table to its old one.
    pub(crate) fn inherit_stored(&mut self, stored: &Self, origins: &BTreeMap<String, String>) {
        let stored_keys: BTreeMap<_, _> =
            stored.tables().keys().map(|key| (stored.name_collection(key), key)).collect();
        for (key, table) in self.objects.clone().tables() {
            let collection = table.name_collection(key);
            let origin = match origins.get(&collection) {
                Some(origin) => origin,
                // This is a new table that reuses the old name of a renamed one.
                None if origins.values().any(|taken| *taken == collection) => continue,
                None => &collection,
            };
            let Some(&stored_key) = stored_keys.get(origin) else { continue };
            if let Some(table) = self.objects.tables_mut().get_mut(key) {
                table
                    .inexact_columns
                    .clone_from(&stored.tables().expect(stored_key).inexact_columns);
            }
            if let Some(known) = stored.objects.get(&ObjectName::Relation(stored_key.clone())) {
                self.objects.update(&ObjectName::Relation(key.clone()), |identity| {
                    identity.inherit_ids(known);
                    identity.inherit_column_numbers(known, table.columns.iter().map(|it| &it.name));
                });
            }
        }
        // Copy the IDs of all other objects. Tables were handled above.
        for (object, known) in stored.objects.iter() {
            match object {
                ObjectName::Relation(key)
                    if stored.tables().contains_key(key) || self.tables().contains_key(key) => {}
                ObjectName::Collation(_) => {}
                ObjectName::Type(key) => {
                    let fields = self.composite_types().get(key).cloned().unwrap_or_default();
                    self.objects.update(object, |identity| {
                        identity.inherit_ids(known);
                        identity.inherit_column_numbers(known, fields.iter().map(|(name, _)| name));
                    });
                }
                // The columns of a view are numbered by their positions.
                _ => self.objects.update(object, |identity| identity.inherit_ids(known)),
            }
        }
    }
}

impl ObjectIdentity {
    /// Copies the OIDs of `stored`, and any annotations that this identity lacks. Column numbers
    /// are not copied.
    fn inherit_ids(&mut self, stored: &Self) {
        // Project files omit the clauses that have no effect, so keep the stored ones.
        for (part, known) in &stored.parts {
            for (kind, values) in &known.annotations {
                let annotations = &mut self.parts.entry(part.clone()).or_default().annotations;
                annotations.entry(*kind).or_insert_with(|| values.clone());
            }
        }
        for (part, known) in stored.parts.iter().filter(|(part, _)| part.kind != PartKind::Column) {
            self.parts.entry(part.clone()).or_default().id = known.id;
        }
    }

    /// Numbers the `columns`, keeping their stored numbers where possible. The numbers must ascend,
    /// so some change if a project file has reordered the columns.
    fn inherit_column_numbers<'c>(
        &mut self,
        stored: &Self,
        columns: impl Iterator<Item = &'c String>,
    ) {
        let parts: Vec<_> = columns.map(|name| ObjectPart::new(PartKind::Column, name)).collect();

        // The position of the last column that already has a stored number.
        let last_known = parts.iter().rposition(|part| stored.parts.contains_key(part));
        let mut number = 0;
        for (position, part) in parts.into_iter().enumerate() {
            number = match stored.parts.get(&part) {
                Some(known) => known.id.max(number + 1),
                // A new column before a stored one takes the next number. So a dropped column that
                // a revert brings back fills the gap that it left.
                None if Some(position) < last_known => number + 1,
                // A column at the end never reuses the number of a dropped one.
                None => number.max(stored.last_column_number) + 1,
            };
            self.parts.entry(part).or_default().id = number;
        }
        self.last_column_number = number.max(stored.last_column_number);
    }
}
