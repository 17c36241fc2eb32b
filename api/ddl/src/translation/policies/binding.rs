//! Asks the binder for conditions and function bodies, each once and only when it is needed.

use std::rc::Rc;
use std::sync::Arc;

use aerodb_sql::logical::{LogicalSource, TypeRules};
use aerodb_sql::{SqlCatalog, SqlFunction};

use super::facts::DatabaseFacts;
use super::source_catalog::SourceCatalog;
use crate::model::source_schema::{Routine, TableSchema};
use crate::translation::routines::may_execute;

/// The size of a function that the server inlines.
const INLINED_SOURCE_BYTES_MAX: usize = 16 << 10;

impl DatabaseFacts<'_> {
    fn source_catalog(&self) -> &SourceCatalog {
        self.cache.source_catalog.get_or_init(|| SourceCatalog::build(self.schema))
    }

    fn catalog(&self) -> &SqlCatalog {
        self.schema.interpreter.as_ref().unwrap_or_else(|| &self.source_catalog().catalog)
    }

    /// The functions of a migration's source that have this name, and whose definition is unknown
    /// to the binder. A call could mean one of them instead of the function that it is bound to.
    pub(super) fn list_unknown_routines(&self, name: &str) -> Vec<&Routine> {
        if self.has_interpreter() {
            return Vec::new();
        }
        let unknown = self.source_catalog().unknown_routines.iter();
        unknown.filter(|routine| routine.name.1 == name).collect()
    }

    /// Whether `role` can execute `function`, by a grant or as its owner.
    pub(super) fn may_call(&self, function: &SqlFunction, role: &str) -> bool {
        let is_held = |owner: &str| may_execute(self.schema, &[owner.to_owned()].into(), role);
        may_execute(self.schema, function.grantees(), role) || function.owner().is_some_and(is_held)
    }

    pub(super) fn bind_condition(&self, table: &TableSchema, source: &str) -> Rc<LogicalSource> {
        let key = (table.schema.clone(), table.name.clone());
        self.cache.conditions.find_or((key.0.clone(), key.1.clone(), source.to_owned()), || {
            Rc::new(self.catalog().bind_logical_condition(&key, source, TypeRules::Lenient))
        })
    }

    /// The body of `function`, if it is one query.
    pub(super) fn bind_body(
        &self,
        function: &Arc<SqlFunction>,
        caller_path: Option<&[String]>,
    ) -> Option<Rc<LogicalSource>> {
        if self.has_interpreter() && function.source().len() > INLINED_SOURCE_BYTES_MAX {
            return None;
        }
        // PostgreSQL raises the type errors of a body when it runs.
        let is_strict = self.has_interpreter() && self.schema.has_postgres_rules;
        let rules = if is_strict { TypeRules::Strict } else { TypeRules::Lenient };
        let key = (Arc::as_ptr(function).addr(), caller_path.map(<[String]>::to_vec));
        self.cache.bodies.find_or(key, || {
            self.catalog().bind_logical_body(function, caller_path, rules).map(Rc::new)
        })
    }
}
