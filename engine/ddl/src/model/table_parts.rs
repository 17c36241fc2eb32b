//! The foreign keys and policies of a table, and the operations on its rows.

use aerodb_sql::FullName;

/// The operations on rows that policies and grants distinguish.
pub const ROW_OPERATIONS: [&str; 4] = ["select", "insert", "update", "delete"];

/// The operations that can be granted on single columns.
pub(crate) const COLUMN_OPERATIONS: [&str; 3] = ["select", "insert", "update"];

/// How documents store the values of an integer column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IntegerForm {
    /// As JSON numbers.
    Number,
    /// As document IDs, which a native reference requires.
    Id,
}

/// A foreign key.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ForeignKey {
    /// The name of the constraint.
    pub(crate) name: String,
    /// Its columns.
    pub(crate) columns: Vec<String>,
    /// The schema and name of the table that they refer to.
    pub(crate) table: FullName,
    /// The referenced columns. An empty list means the primary key.
    pub(crate) referred: Vec<String>,
    /// The `ON DELETE` action in lowercase, such as `cascade`, `set null` or `no action`.
    pub(crate) on_delete: String,
    /// The `ON UPDATE` action in lowercase.
    pub(crate) on_update: String,
    /// The column list of `ON DELETE SET NULL` or `SET DEFAULT`, unless it has all columns.
    pub(crate) assigned_on_delete: Vec<String>,
    /// When it is checked.
    pub(crate) timing: ConstraintTiming,
    /// Keys are enforced in the order of their creation. This is 0 if that order is unknown.
    pub(crate) creation_order: u32,
    /// The partition to whose rows it is limited.
    pub(crate) partition: Option<FullName>,
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ConstraintTiming {
    /// After each statement.
    #[default]
    Immediate,
    /// After each statement, unless `SET CONSTRAINTS` defers it.
    Deferrable,
    /// When the transaction ends, unless `SET CONSTRAINTS` makes it immediate.
    Deferred,
}

impl ConstraintTiming {
    /// What follows the definition of the constraint.
    pub(crate) fn clause(self) -> &'static str {
        match self {
            Self::Immediate => "",
            Self::Deferrable => " deferrable",
            Self::Deferred => " deferrable initially deferred",
        }
    }
}

/// A policy of row-level security.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PolicyStatement {
    /// The name.
    pub(crate) name: String,
    /// `all`, `select`, `insert`, `update` or `delete`.
    pub(crate) operation: String,
    /// Whether the policy is `AS RESTRICTIVE`.
    pub(crate) restrictive: bool,
    /// The roles that it is for; empty for all.
    pub(crate) roles: Vec<String>,
    /// The expression of `USING`.
    pub(crate) using: Option<String>,
    /// The expression of `WITH CHECK`.
    pub(crate) check: Option<String>,
    /// The reason why a statement about this policy was skipped during an import, if one was. The
    /// policy's real conditions are then unknown, so it is not translated.
    pub(crate) unknown: Option<String>,
    /// Where the policy is defined, for error messages. It is empty for a stored policy.
    pub(crate) place: String,
}

impl ForeignKey {
    /// Whether it references the document ID of a table with this primary key.
    pub(crate) fn references_id(&self, primary_key: &[String]) -> bool {
        self.columns.len() == 1
            && primary_key.len() == 1
            && (self.referred.is_empty() || self.referred == primary_key)
    }
}
