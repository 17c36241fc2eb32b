//! Composite types, and the order in which they depend on each other.

use std::collections::BTreeSet;

use aerodb_sql::FullName;

use super::{ColumnType, DefinitionModel};

pub(crate) type CompositeField = (String, ColumnType);

impl DefinitionModel {
    /// Whether values of this type are stored as objects, or as arrays of them.
    pub(crate) fn is_composite(&self, column_type: &ColumnType) -> bool {
        self.resolve_type(column_type)
            .named()
            .is_some_and(|key| self.composite_types().contains_key(key))
    }

    /// Sorts the composite types so that each follows those that it contains. A type that contains
    /// itself, directly or not, is omitted.
    pub(crate) fn order_composite_types(&self) -> Vec<(&FullName, &Vec<CompositeField>)> {
        let mut ordered = Vec::new();
        let mut listed = BTreeSet::<&FullName>::new();
        loop {
            let count = ordered.len();
            for (key, fields) in self.composite_types() {
                let is_ready = fields
                    .iter()
                    .filter_map(|field| field.1.named())
                    .all(|it| listed.contains(it) || !self.composite_types().contains_key(it));
                if is_ready && listed.insert(key) {
                    ordered.push((key, fields));
                }
            }
            if ordered.len() == count {
                return ordered;
            }
        }
    }
}
