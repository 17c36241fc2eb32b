//! Binds policy conditions and function bodies, which resolves their names and types. Each is bound
//! on first use and then cached.

use std::rc::Rc;
use std::sync::Arc;

use aerodb_sql::SqlFunction;
use aerodb_sql::plan::logical::{LogicalSource, TypeRules};

use super::facts::{DatabaseFacts, UnknownFunction};
use crate::translation::layout::TableLayout;

/// The maximum source size of a function that is inlined, if the interpreter can run it instead.
const INLINED_SOURCE_BYTES_MAX: usize = 16 << 10;

impl DatabaseFacts<'_> {
    /// The functions called `name` whose definitions could not be read.
    pub(super) fn list_unknown_routines(&self, name: &str) -> Vec<&UnknownFunction> {
        self.unknown_functions.iter().filter(|function| function.name == name).collect()
    }

    /// Whether `role` can execute `function`, by a grant or as its owner.
    pub(super) fn may_call(&self, function: &SqlFunction, role: &str) -> bool {
        let is_held = |owner: &str| self.may_execute(&[owner.to_owned()].into(), role);
        self.may_execute(function.grantees(), role) || function.owner().is_some_and(is_held)
    }

    pub(super) fn bind_condition(&self, table: &TableLayout, source: &str) -> Rc<LogicalSource> {
        let key = table.key.clone();
        self.cache
            .conditions
            .find_or((key.schema.clone(), key.name.clone(), source.to_owned()), || {
                Rc::new(self.catalog.bind_logical_condition(&key, source, TypeRules::Lenient))
            })
    }

    /// Binds the body of `function` under its caller's search path. Returns `None` unless the body
    /// is a single query.
    pub(super) fn bind_body(
        &self,
        function: &Arc<SqlFunction>,
        caller_path: Option<&[String]>,
    ) -> Option<Rc<LogicalSource>> {
        if self.has_interpreter() && function.source().len() > INLINED_SOURCE_BYTES_MAX {
            return None;
        }
        // PostgreSQL raises the type errors of a body when it runs. Earlier releases ignored them,
        // and the functions from that time (`lenient_helpers`) keep that behavior.
        let is_strict =
            self.has_interpreter() && !self.model.lenient_helpers.contains(function.source());
        let rules = if is_strict { TypeRules::Strict } else { TypeRules::Lenient };
        let key = (Arc::as_ptr(function).addr(), caller_path.map(<[String]>::to_vec));
        self.cache.bodies.find_or(key, || {
            self.catalog.bind_logical_body(function, caller_path, rules).map(Rc::new)
        })
    }
}
