//! A simplified form of bound SQL, from which row-level security policies are translated into
//! document filters.
//!
//! Names and overloads are resolved, casts are explicit, and nothing is optimized. A query or
//! expression that these types cannot describe exactly is marked as *opaque*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::base::{FullName, SqlLimits, contain_panics};
use crate::catalog::SqlFunction;
use crate::value::{SqlMeter, SqlType, SqlValue, StructuredType};

/// The [`LogicalTable::id`] of the table whose rows a condition tests.
pub const OWN_TABLE: usize = 0;

/// How operands of different types are bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TypeRules {
    /// As in a statement that runs.
    Strict,
    /// Values without a common type are compared as strings, and a function without overloads
    /// accepts arguments of any type. Policies of released versions rely on both.
    Lenient,
}

/// A bound condition, or the body of a function that is one query.
#[derive(Debug)]
pub struct LogicalSource {
    /// The query that computes the result. A condition is a query without tables.
    pub query: Result<LogicalQuery, OpaqueQuery>,
    /// The objects that the source uses, including those in opaque parts.
    pub uses: SourceUses,
    /// The search path that called functions inherit.
    pub search_path: Option<Vec<String>>,
}

/// What a source uses directly, and not through views or functions.
#[derive(Debug, Default)]
pub struct SourceUses {
    /// The tables and views in its `FROM` clauses, with the columns that it reads.
    pub relations: BTreeMap<FullName, BTreeSet<String>>,
    /// The user-defined functions that it calls, in written order.
    pub functions: Vec<Arc<SqlFunction>>,
    /// The schemas on which its calls need `USAGE` when it runs.
    pub called_schemas: Vec<String>,
    /// The names of the calls that match no function.
    pub unknown_calls: BTreeSet<String>,
    /// The constant arguments of `current_setting`.
    pub settings: BTreeSet<String>,
    /// Whether it has a subquery, with or without tables.
    pub has_subquery: bool,
}

/// `SELECT output FROM tables WHERE conditions`, in any order and with or without duplicates.
#[derive(Clone, Debug)]
pub struct LogicalQuery {
    /// The tables of an inner join.
    pub tables: Vec<LogicalTable>,
    /// The conjuncts of `ON` and `WHERE`.
    pub conditions: Vec<LogicalExpr>,
    /// The only column. Without tables, it can be a call that returns a set.
    pub output: LogicalExpr,
    /// Whether it returns only some of its rows, but at least one if there are any.
    pub is_limited: bool,
}

/// The reason why a query cannot be represented as a [`LogicalQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpaqueQuery {
    /// It does not parse, or has an unknown name or a type error.
    Unbound,
    /// It computes aggregates, or selects calls under `EXISTS`.
    Computed,
    /// `OFFSET`, `DISTINCT ON` or its `LIMIT` can skip any row.
    Sliced,
    /// It does more than filter an inner join of tables.
    Complex,
}

/// An item of a `FROM` clause.
#[derive(Clone, Debug)]
pub struct LogicalTable {
    /// Unique within its [`LogicalSource`].
    pub id: usize,
    /// The schema and name of the table.
    pub key: FullName,
}

/// A bound expression.
#[derive(Clone, Debug)]
pub enum LogicalExpr {
    /// A typed constant.
    Constant(SqlValue),
    /// A declared column.
    Column {
        /// Its [`LogicalTable::id`].
        table: usize,
        /// Its name in the table, whatever an alias calls it.
        name: String,
    },
    /// An input of the function, by position.
    Parameter(usize),
    /// An explicit or implicit cast.
    Cast(Box<Self>, TypeCast),
    /// A built-in function or operator, by its registered name.
    BuiltIn(&'static str, Vec<Self>),
    /// A user-defined function, with all of its inputs in order.
    Call(Arc<SqlFunction>, Vec<Self>),
    /// A comparison, which is null if an operand is.
    Compare(LogicalComparison, Box<[Self; 2]>),
    /// `IS TRUE` or `IS FALSE`.
    Is(Box<Self>, bool),
    /// `value = ANY (array)` or `value IN (...)`.
    In(Box<[Self; 2]>),
    /// `AND`.
    And(Vec<Self>),
    /// `OR`.
    Or(Vec<Self>),
    /// `NOT`.
    Not(Box<Self>),
    /// `COALESCE`.
    Coalesce(Vec<Self>),
    /// `ARRAY[...]`.
    Array(Vec<Self>),
    /// A subquery.
    Subquery(SubqueryUse, Box<Result<LogicalQuery, OpaqueQuery>>),
    /// Anything else.
    Opaque,
}

/// How the rows of a subquery become a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubqueryUse {
    /// Its only row, or null.
    Scalar,
    /// Whether it has a row.
    Exists,
    /// An array of all rows.
    Rows,
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogicalComparison {
    /// `=`.
    Equal,
    /// `<>`.
    Different,
    /// `<`.
    Less,
    /// `<=`.
    LessOrEqual,
    /// `>`.
    Greater,
    /// `>=`.
    GreaterOrEqual,
}

impl LogicalComparison {
    /// The operator that is true where this one is false.
    #[must_use]
    pub fn invert(self) -> Self {
        match self {
            Self::Equal => Self::Different,
            Self::Different => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
        }
    }

    /// The operator for swapped operands.
    #[must_use]
    pub fn mirror(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
            Self::Equal | Self::Different => self,
        }
    }
}

/// A conversion between two types.
#[derive(Clone, Debug)]
pub struct TypeCast {
    /// The type of the operand.
    pub source: SqlType,
    /// The type of the result.
    pub target: SqlType,
}

impl TypeCast {
    /// The cast that this one applies to each element of an array.
    #[must_use]
    pub fn for_elements(&self) -> Self {
        Self {
            source: self.source.element().unwrap_or(&self.source).clone(),
            target: self.target.element().unwrap_or(&self.target).clone(),
        }
    }

    /// Converts a constant. Returns `None` if that fails, or could depend on the session.
    pub fn apply(&self, value: SqlValue) -> Option<SqlValue> {
        let is_fixed = |it: &SqlType| match it.element().unwrap_or(it).base() {
            SqlType::Structured(kind) => matches!(kind, StructuredType::Char(_)),
            SqlType::TimestampTz | SqlType::Row(_) | SqlType::Record => false,
            _ => true,
        };
        if !is_fixed(&self.source) || !is_fixed(&self.target) {
            return None;
        }
        let mut meter = SqlMeter::new(SqlLimits::READING);
        contain_panics(|| value.cast(&self.source, &self.target, &mut meter)).ok()
    }
}

impl LogicalQuery {
    /// The output of a query without `FROM` and `WHERE`, such as `(select auth.uid())`.
    pub fn as_value(&self) -> Option<&LogicalExpr> {
        (self.tables.is_empty() && self.conditions.is_empty()).then_some(&self.output)
    }
}

impl LogicalExpr {
    /// The expressions directly inside this one, including those of a subquery.
    pub fn list_operands(&self) -> Vec<&Self> {
        match self {
            Self::Constant(_) | Self::Column { .. } | Self::Parameter(_) | Self::Opaque => {
                Vec::new()
            }
            Self::Cast(operand, _) | Self::Is(operand, _) | Self::Not(operand) => vec![&**operand],
            Self::Compare(_, operands) | Self::In(operands) => operands.iter().collect(),
            Self::BuiltIn(_, operands)
            | Self::Call(_, operands)
            | Self::And(operands)
            | Self::Or(operands)
            | Self::Coalesce(operands)
            | Self::Array(operands) => operands.iter().collect(),
            Self::Subquery(_, query) => match &**query {
                Ok(query) => query.conditions.iter().chain([&query.output]).collect(),
                Err(_) => Vec::new(),
            },
        }
    }
}
