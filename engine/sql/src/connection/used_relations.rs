//! Records the tables and views that a statement uses, including those of its functions and
//! triggers. PostgreSQL would lock them until the transaction ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::plan::BoundQuery;
use crate::{SqlSession, SqlTable};

impl SqlSession<'_> {
    /// Starts to record the relations that queries use.
    pub fn track_relations(&mut self) {
        self.used_relations = Some(BTreeMap::new());
    }

    /// Returns the recorded relations by ID. A view is represented by its synthetic table.
    pub fn take_used_relations(&mut self) -> BTreeMap<u32, Arc<SqlTable>> {
        self.used_relations.take().unwrap_or_default()
    }

    pub(crate) fn record_relations(&mut self, query: &BoundQuery) {
        let Some(used) = &mut self.used_relations else { return };
        for table in query.tables.iter().chain(query.views.iter().map(|it| &it.view.table)) {
            used.entry(table.definition.id).or_insert_with(|| table.clone());
        }
    }
}
