//! Follows code through functions and views, to determine whether a call can observe the rows that
//! its own statement has already written, as a volatile function does in PostgreSQL.
//!
//! A body is bound only when it runs, under its caller's search path. An unqualified name therefore
//! stands for the objects of that name in every schema, which errs towards true.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::call_analysis::summarize;
use super::{SqlCatalog, SqlFunction, TriggerAction};
use crate::base::FullName;
use crate::catalog::SqlTable;
use crate::catalog::view::find_program;
use crate::syntax::tree::{QualifiedName, SyntaxSummary};

/// The functions and relations that code can use, directly or through functions and views.
#[derive(Default)]
pub(super) struct CodeReach<'c> {
    functions: Vec<&'c SqlFunction>,
    pub(super) calls: BTreeSet<&'c QualifiedName>,
    pub(super) relations: BTreeSet<&'c QualifiedName>,
    /// Whether any of the code runs dynamic SQL, whose names are unknown.
    pub(super) is_dynamic: bool,
}

/// Whether `name` can refer to the object `key` under some search path.
pub(super) fn can_mean(name: &QualifiedName, key: &FullName) -> bool {
    name.name == key.name && name.schema.as_ref().is_none_or(|schema| *schema == key.schema)
}

impl SqlCatalog {
    /// Whether `called` leads to a volatile function that can read `table`, or a table that the
    /// `BEFORE` triggers of `table` write.
    pub fn can_see_own_writes(&self, called: &[Arc<SqlFunction>], table: &SqlTable) -> bool {
        // Only volatile functions see the statement's writes. Find those, and then what they read.
        let mut volatile = self.follow_calls(called.iter().map(|it| &**it).collect()).functions;
        volatile.retain(|function| !function.is_stable());
        let read = self.follow_calls(volatile);
        let own_key = table.full_name();
        let related = self.list_related_tables(table);
        if read.is_dynamic
            || read
                .relations
                .iter()
                .any(|it| can_mean(it, &own_key) || related.iter().any(|key| can_mean(it, key)))
        {
            return true;
        }
        if read.relations.is_empty() {
            return false;
        }

        // The function can also see the rows that a `BEFORE` trigger has written to another table.
        let triggers = self.triggers(table).iter().filter(|trigger| trigger.syntax.is_before);
        let triggered = triggers.filter_map(|trigger| match &trigger.action {
            TriggerAction::Function(key) => self.find_trigger_function(key).map(|it| &**it),
            _ => None,
        });
        let is_read = |name: &QualifiedName| read.relations.iter().any(|it| it.name == name.name);
        self.follow_calls(triggered.collect()).functions.into_iter().any(|function| {
            let summary = &function.syntax.program.summary;
            (summary.is_dynamic || summary.relations.iter().any(is_read))
                && self.can_call_write(function)
        })
    }

    /// Collects everything that `functions` can use, including themselves.
    fn follow_calls<'c>(&'c self, functions: Vec<&'c SqlFunction>) -> CodeReach<'c> {
        let summaries = functions.iter().copied().flat_map(|function| summarize(&function.syntax));
        let mut reach = self.follow_names(summaries.collect());
        reach.functions.extend(functions);
        reach
    }

    /// Collects the names in `pending`, and recursively those in the functions and views they name.
    pub(super) fn follow_names<'c>(&'c self, mut pending: Vec<&'c SyntaxSummary>) -> CodeReach<'c> {
        let mut reach = CodeReach::default();
        while let Some(summary) = pending.pop() {
            reach.is_dynamic |= summary.is_dynamic;
            for name in &summary.calls {
                if !reach.calls.insert(name) {
                    continue;
                }
                let named = self.functions.iter().filter(|(key, _)| can_mean(name, key));
                for function in named.flat_map(|(_, overloads)| overloads) {
                    reach.functions.push(function);
                    pending.extend(summarize(&function.syntax));
                }
            }
            for name in &summary.relations {
                if reach.relations.insert(name) {
                    let named = self.views.iter().filter(|(key, _)| can_mean(name, key));
                    let queries = named.filter_map(|(_, view)| find_program(&view.query).ok());
                    pending.extend(queries.map(|program| &program.summary));
                }
            }
        }
        reach
    }
}
