//! Computes the transitive closure of [`CodeFacts`], which list the tables that SQL code reads and
//! writes and the functions that it calls.
//!
//! If a statement inserts into `orders`, whose trigger writes `audit_log`, the closure includes
//! that write. Each loop repeats until it finds no new name.

use std::collections::BTreeSet;

use super::{SqlCatalog, SqlFunction};
use crate::base::FullName;
use crate::syntax::facts::CodeFacts;
use crate::syntax::tree::QualifiedName;

impl SqlFunction {
    /// Returns the facts of the body and the parameter defaults, without those of called functions.
    pub fn facts(&self) -> &CodeFacts {
        &self.syntax.facts
    }
}

impl SqlCatalog {
    /// The functions that `facts` call directly. A call stands for all overloads.
    pub fn list_called_functions(&self, facts: &CodeFacts) -> Vec<&SqlFunction> {
        let is_called =
            |key: &FullName| facts.calls.iter().any(|it| it.can_mean(&key.schema, &key.name));
        let called = self.functions.iter().filter(|(key, _)| is_called(key));
        called.flat_map(|(_, overloads)| overloads).map(|function| &**function).collect()
    }

    /// Adds the facts of the functions that `facts` call, directly or indirectly.
    pub fn add_called_code(&self, facts: &mut CodeFacts) {
        let mut known_calls = 0;
        while known_calls < facts.calls.len() {
            known_calls = facts.calls.len();
            for function in self.list_called_functions(facts) {
                facts.merge(function.facts());
            }
        }
    }

    /// Adds the tables whose partitions `facts` write, and the partitions with triggers of the
    /// tables that they write.
    pub fn add_partitioned_tables(&self, facts: &mut CodeFacts) {
        let qualify = |key: &FullName| QualifiedName {
            schema: Some(key.schema.clone()),
            name: key.name.clone(),
        };
        for (parent, group) in &self.partitions {
            let is_written = has_name(&facts.writes, &parent.schema, &parent.name);
            for (key, partition) in &group.members {
                if has_name(&facts.writes, &key.schema, &key.name) {
                    facts.writes.insert(qualify(parent));
                } else if is_written && !self.triggers(partition).is_empty() {
                    facts.writes.insert(qualify(key));
                }
            }
        }
    }

    /// Like [`Self::add_called_code`], but also follows views, and the triggers of written tables.
    pub fn add_reachable_code(&self, facts: &mut CodeFacts) {
        let count_names = |it: &CodeFacts| it.calls.len() + it.reads.len() + it.writes.len();
        let mut known_names = 0;
        while known_names < count_names(facts) {
            known_names = count_names(facts);
            self.add_called_code(facts);
            self.add_partitioned_tables(facts);
            for trigger in self.all_triggers() {
                let QualifiedName { schema, name } = &trigger.syntax.table;
                if has_name(&facts.writes, schema.as_deref().unwrap_or("public"), name) {
                    facts.calls.insert(trigger.syntax.function.clone());
                }
            }
            for (FullName { schema, name }, view) in &self.views {
                let Ok(program) = crate::catalog::view::find_program(&view.query) else { continue };
                let summary = &program.summary;
                let is_written = has_name(&facts.writes, schema, name);
                if is_written {
                    facts.writes.extend(summary.relations.iter().cloned());
                }
                if is_written || has_name(&facts.reads, schema, name) {
                    facts.reads.extend(summary.relations.iter().cloned());
                    facts.calls.extend(summary.calls.iter().cloned());
                }
            }
        }
    }
}

fn has_name(names: &BTreeSet<QualifiedName>, schema: &str, name: &str) -> bool {
    names.iter().any(|written| written.can_mean(schema, name))
}
