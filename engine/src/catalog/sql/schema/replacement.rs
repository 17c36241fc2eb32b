//! Updates a compiled SQL schema incrementally after existing tables have changed, without
//! compiling the other tables again.

use std::sync::{Arc, OnceLock};

use aerodb_proto::{Collection, SqlForeignKey};
use aerodb_sql::{SqlTable, SqlType};

use super::SqlSchema;

impl SqlSchema {
    /// Returns what [`Self::compile`] would if only the `changed` collections differed. Returns
    /// `None` if more than their tables and triggers may have to be compiled again.
    pub fn replace_tables(&self, changed: &[Arc<Collection>]) -> Option<Self> {
        if !self.problems.is_empty() || self.late_composite_count > 0 {
            return None;
        }
        let mut schema = self.clone();
        schema.owned_bounds = OnceLock::new();
        schema.reads_request = OnceLock::new();
        schema.has_notifying_policy = OnceLock::new();
        schema.notifying_collections = OnceLock::new();
        for collection in changed {
            let input = self.table_inputs.get(&collection.id)?;
            // Other objects depend on the name and the foreign keys. For example, the view of a
            // service's collection lists the tables that reference it.
            if input.name != collection.name || list_keys(input) != list_keys(collection) {
                return None;
            }
            let old = &self.table(collection.id)?.table;
            schema.catalog.remove_table(old);
            schema.add_collection(collection, Some(self));
            let new = &schema.table(collection.id)?.table;
            if !Arc::ptr_eq(old, new) && !self.is_isolated_change(old, new) {
                return None;
            }
            schema.add_triggers(collection, Some(self));
        }
        schema.problems.is_empty().then_some(schema)
    }

    /// Whether the table `new` can replace `old` without affecting any other compiled object, such
    /// as a view or a function signature.
    fn is_isolated_change(&self, old: &SqlTable, new: &SqlTable) -> bool {
        let is_read_by_view = self.stored.views.iter().any(|stored| {
            let view = self.catalog.view(&stored.schema, &stored.name);
            view.is_none_or(|view| self.catalog.may_view_read(view, &stored.query, old))
        });
        // Columns of row types need a full compilation, because whether such a type resolves
        // depends on the order in which objects are added.
        let mut types = new.definition.columns.iter().map(|column| &column.column_type);
        old.definition.schema == new.definition.schema
            && old.definition.name == new.definition.name
            && old.definition.id_sequence == new.definition.id_sequence
            && !types.any(|it| matches!(it.element().unwrap_or(it), SqlType::Row(_)))
            && !is_read_by_view
            && !self.catalog.may_signature_use(old)
    }
}

fn list_keys(collection: &Collection) -> Option<&[SqlForeignKey]> {
    collection.sql_table.as_ref().map(|table| table.foreign_keys.as_slice())
}
