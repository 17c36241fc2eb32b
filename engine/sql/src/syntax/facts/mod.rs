//! What code reads, writes and calls, according to its syntax trees.
//!
//! A body in a string is bound only when it runs, and a migration can create the objects that its
//! later statements use. These facts therefore need no catalog, and have names as they are written.

mod scripts;
mod templates;
#[cfg(test)]
mod tests;
mod visitor;

use std::collections::{BTreeMap, BTreeSet};

use super::tree::QualifiedName;
use crate::base::SourcePosition;
use templates::COMPUTED_NAME;

/// Something that code has or does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CodeFeature {
    /// A statement such as `CREATE` or `GRANT`, which can also be in a string for `EXECUTE`.
    Definition,
    /// `EXECUTE`.
    DynamicSql,
    /// `DELETE`, `TRUNCATE`, or a `MERGE` that deletes.
    Deletion,
    /// A query inside another query.
    Subquery,
    /// A write with `RETURNING`.
    Returning,
    /// An `INSERT` of the rows of a query, of which there may be none.
    InsertedQuery,
    /// `RAISE EXCEPTION`, `ASSERT` or `INTO STRICT`.
    DeliberateError,
    /// A cast of a literal such as `'now'`, whose value can depend on the time.
    RelativeTime,
    /// A statement that does not parse, so the facts are incomplete.
    InvalidSyntax,
}

/// The facts about a statement, a function or a script.
#[derive(Clone, Debug, Default)]
pub struct CodeFacts {
    /// The tables, views and CTEs in `FROM` and `USING`.
    pub reads: BTreeSet<QualifiedName>,
    /// The targets of writes.
    pub writes: BTreeSet<QualifiedName>,
    /// The called functions.
    pub calls: BTreeSet<QualifiedName>,
    /// The further functions that special syntax stands for, such as `position(a IN b)`.
    pub implied_calls: BTreeSet<String>,
    /// The types of its parameters, result and variables, and the non-standard types of its casts.
    pub types: BTreeSet<QualifiedName>,
    /// The columns that an `UPDATE` assigns.
    pub assigned_columns: BTreeSet<String>,
    /// All identifiers of its queries, which include the columns and variables that they read.
    pub identifiers: BTreeSet<String>,
    /// The lowercase names that it passes to `current_setting`. `None` is a computed one.
    pub read_settings: BTreeSet<Option<String>>,
    /// Likewise for `set_config`.
    pub changed_settings: BTreeSet<Option<String>>,
    /// The settings that `ALTER ROLE` changes, each with whether its last change is a `SET`.
    pub role_settings: BTreeMap<String, bool>,
    /// The sequences that it passes to `nextval` as literals.
    pub sequences: BTreeSet<QualifiedName>,
    /// The first configuration that it passes to `to_tsvector` as a literal.
    pub search_configuration: Option<String>,
    /// The table of each `schema.table.column`, by its position in the statement.
    pub(crate) column_qualifiers: BTreeMap<SourcePosition, QualifiedName>,
    pub(super) features: BTreeSet<CodeFeature>,
    /// The strings that the code builds, with a placeholder for each computed part. They are kept
    /// until [`Self::add_executed_strings`] has parsed them.
    templates: Vec<String>,
    /// The template of the first query's value, if that is a string.
    first_value: Option<String>,
}

impl CodeFacts {
    /// Whether the code has `feature`.
    pub fn has(&self, feature: CodeFeature) -> bool {
        self.features.contains(&feature)
    }

    /// The relations that it reads or writes.
    pub fn relations(&self) -> impl Iterator<Item = &QualifiedName> {
        self.reads.iter().chain(&self.writes)
    }

    /// Whether it can call `nextval` on the sequence `schema.name`.
    pub fn can_advance(&self, schema: &str, name: &str) -> bool {
        self.sequences.iter().any(|sequence| sequence.can_mean(schema, name))
    }

    /// Adds the facts of further code.
    pub fn merge(&mut self, other: &Self) {
        self.reads.extend(other.reads.iter().cloned());
        self.writes.extend(other.writes.iter().cloned());
        self.calls.extend(other.calls.iter().cloned());
        self.implied_calls.extend(other.implied_calls.iter().cloned());
        self.types.extend(other.types.iter().cloned());
        self.assigned_columns.extend(other.assigned_columns.iter().cloned());
        self.identifiers.extend(other.identifiers.iter().cloned());
        self.read_settings.extend(other.read_settings.iter().cloned());
        self.changed_settings.extend(other.changed_settings.iter().cloned());
        self.role_settings.extend(other.role_settings.clone());
        self.sequences.extend(other.sequences.iter().cloned());
        if self.search_configuration.is_none() {
            self.search_configuration.clone_from(&other.search_configuration);
        }
        self.features.extend(&other.features);
        self.templates.extend_from_slice(&other.templates);
    }
}

impl QualifiedName {
    /// Whether it names the object `schema.name` under some search path.
    pub fn can_mean(&self, schema: &str, name: &str) -> bool {
        let is_schema = |written: &str| written == schema || written.contains(COMPUTED_NAME);
        self.name == name && self.schema.as_deref().is_none_or(is_schema)
    }

    /// Whether dynamic SQL computes a part of the name, so that it can be that of any object.
    pub fn is_computed(&self) -> bool {
        self.name.contains(COMPUTED_NAME)
    }
}
