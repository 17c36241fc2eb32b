//! The syntax tree of queries. Names are case-folded but not resolved.

use std::collections::BTreeSet;

use super::window_frame::WindowFrame;
pub use crate::base::QualifiedName;
use crate::base::{SourcePosition, SqlError};
use crate::syntax::keywords::RowOperation;
pub use crate::value::SortDirection;
use crate::value::{SqlType, SqlValue};

/// The operator for a `COLLATE` clause. After the value, it has literals with the name and the
/// optional schema of the collation. Like all operators in brackets, it keeps the column name of
/// the value.
pub(crate) const COLLATE_OPERATOR: &str = "[collate]";

#[derive(Clone, Debug)]
pub(crate) enum TypeSyntax {
    BuiltIn(SqlType),
    /// A type that resolves to `text`.
    String(crate::value::StringType),
    Named(QualifiedName, SourcePosition),
    Array(Box<TypeSyntax>),
    /// `name%TYPE`, of a variable or column.
    TypeOf(Vec<String>, SourcePosition),
}

/// The references found by parsing, before name resolution.
#[derive(Clone, Debug, Default)]
pub(crate) struct SyntaxSummary {
    /// The parser adds to these if they are present. Most statements only run, and need none.
    pub(crate) facts: Option<Box<super::facts::CodeFacts>>,
    pub(crate) calls: BTreeSet<QualifiedName>,
    pub(crate) has_writes: bool,
    /// Whether it has `LOCK` or a locking clause.
    pub(crate) has_locks: bool,
    /// The tables, views and CTEs that the SQL names.
    pub(crate) relations: BTreeSet<QualifiedName>,
    /// The relations that follow `ONLY`, and where they do.
    pub(crate) only_relations: BTreeSet<(QualifiedName, SourcePosition)>,
    /// The temporary tables and views that it creates.
    pub(crate) temporary_tables: BTreeSet<String>,
    /// Whether it has `EXECUTE`, which can compute any name.
    pub(crate) is_dynamic: bool,
    /// Whether it has the name `old` or `new`.
    pub(crate) names_row_versions: bool,
    /// The first words of statements such as `CREATE` and `GRANT`, which a function can run only
    /// for a connection or a script.
    pub(crate) refused_verbs: BTreeSet<&'static str>,
    /// Whether the SQL is a PL/pgSQL function body, whose names are resolved only when it runs.
    pub(crate) is_resolved_late: bool,
}

#[derive(Debug)]
pub(crate) enum SyntaxExpr {
    /// Only a string literal that is written in the source has a position.
    Constant(SqlValue, SqlType, SourcePosition),
    Name(Vec<String>, SourcePosition),
    Parameter(usize),
    /// `DEFAULT` in `VALUES` or `SET`.
    Default,
    Call(Box<CallSyntax>),
    /// An operator, including those that are words, such as `and` and `is null`.
    Operator(String, Vec<SyntaxExpr>, SourcePosition),
    Cast(Box<SyntaxExpr>, TypeSyntax),
    Case {
        operand: Option<Box<SyntaxExpr>>,
        arms: Vec<(SyntaxExpr, SyntaxExpr)>,
        otherwise: Box<SyntaxExpr>,
    },
    Array(Vec<SyntaxExpr>),
    Row(Vec<SyntaxExpr>),
    Field(Box<SyntaxExpr>, String, SourcePosition),
    /// `left operator ANY (right)`, where `right` is an array or a [`SubqueryKind::Rows`].
    Quantified {
        left: Box<SyntaxExpr>,
        operator: String,
        is_all: bool,
        right: Box<SyntaxExpr>,
    },
    Subquery(SubqueryKind, Box<QuerySyntax>),
    /// One of the `count` values of `SET (a, b) = row`. Only the first has the `row`.
    AssignedField {
        row: Option<Box<SyntaxExpr>>,
        index: usize,
        count: usize,
    },
}

impl SyntaxExpr {
    pub(crate) fn constant(value: SqlValue, result: SqlType) -> Self {
        Self::Constant(value, result, SourcePosition::default())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubqueryKind {
    Scalar,
    /// At most one row of any width, which is assigned or compared with a row constructor.
    Row,
    Exists,
    Array,
    /// The operand of `IN`, `ANY` or `ALL`.
    Rows,
}

#[derive(Debug)]
pub(crate) struct CallSyntax {
    pub(crate) name: QualifiedName,
    pub(crate) arguments: Vec<SyntaxExpr>,
    /// The names of the named arguments, which follow the positional ones.
    pub(crate) argument_names: Vec<String>,
    pub(crate) is_star: bool,
    pub(crate) is_distinct: bool,
    pub(crate) order: Vec<OrderSyntax>,
    pub(crate) has_within_group: bool,
    pub(crate) filter: Option<SyntaxExpr>,
    pub(crate) window: Option<WindowSyntax>,
    pub(crate) position: SourcePosition,
}

impl CallSyntax {
    /// Whether it names an aggregate that takes `WITHIN GROUP`.
    pub(crate) fn is_ordered_set(&self) -> bool {
        ["percentile_cont", "percentile_disc", "mode"].contains(&&*self.name.name)
    }

    /// Whether it asks for the rank that its arguments would have among the rows of a group.
    pub(crate) fn is_hypothetical_set(&self) -> bool {
        self.has_within_group
            && ["rank", "dense_rank", "percent_rank", "cume_dist"].contains(&&*self.name.name)
    }

    pub(crate) fn is_row_constructor(&self) -> bool {
        self.name.schema.is_none() && self.name.name == "row"
    }
}

#[derive(Debug, Default)]
pub(crate) struct WindowSyntax {
    pub(crate) partition: Vec<SyntaxExpr>,
    pub(crate) order: Vec<OrderSyntax>,
    pub(crate) frame: Option<WindowFrame>,
    /// The offsets of the frame's start and end, if they have any.
    pub(crate) offsets: Vec<SyntaxExpr>,
    /// Whether it copies a named window in a way that PostgreSQL forbids.
    pub(crate) overrides_base: bool,
}

pub(crate) type OrderSyntax = (SyntaxExpr, SortDirection);

/// A query, or a statement that modifies rows.
#[derive(Debug)]
pub(crate) struct QuerySyntax {
    pub(crate) ctes: Vec<(AliasSyntax, QuerySyntax)>,
    pub(crate) is_recursive: bool,
    pub(crate) body: QueryBody,
    pub(crate) order: Vec<OrderSyntax>,
    pub(crate) limit: Option<SyntaxExpr>,
    /// Whether the limit also keeps the rows that sort equal to its last one.
    pub(crate) has_ties: bool,
    pub(crate) offset: Option<SyntaxExpr>,
    pub(crate) locks: Vec<super::locking::LockingClause>,
}

impl From<QueryBody> for QuerySyntax {
    fn from(body: QueryBody) -> Self {
        let (ctes, order) = (Vec::new(), Vec::new());
        Self {
            ctes,
            is_recursive: false,
            body,
            order,
            limit: None,
            has_ties: false,
            offset: None,
            locks: Vec::new(),
        }
    }
}

#[derive(Debug)]
pub(crate) enum QueryBody {
    Select(Box<SelectSyntax>),
    Values(Vec<Vec<SyntaxExpr>>),
    Nested(Box<QuerySyntax>),
    SetOperation {
        operator: SetOperator,
        is_all: bool,
        sides: Box<[QuerySyntax; 2]>,
    },
    /// The operands of a chain of `UNION` that is too long to nest.
    UnionList {
        is_all: bool,
        operands: Vec<QuerySyntax>,
    },
    Modify(Box<ModifySyntax>),
    /// A statement of a PL/pgSQL function that raises this error when it is reached.
    Invalid(SqlError),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetOperator {
    Union,
    Intersect,
    Except,
}

#[derive(Debug, Default)]
pub(crate) struct SelectSyntax {
    /// An empty list is `DISTINCT` without `ON`.
    pub(crate) distinct: Option<Vec<SyntaxExpr>>,
    pub(crate) items: Vec<SelectItem>,
    pub(crate) from: Option<FromSyntax>,
    pub(crate) filter: Option<SyntaxExpr>,
    pub(crate) group: GroupingSyntax,
    pub(crate) having: Option<SyntaxExpr>,
    /// The position of the word `SELECT`.
    pub(crate) position: SourcePosition,
}

#[derive(Debug, Default)]
pub(crate) struct GroupingSyntax {
    pub(crate) keys: Vec<SyntaxExpr>,
    /// The grouping sets, as positions in `keys`. A plain `GROUP BY` has one.
    pub(crate) sets: Vec<Vec<usize>>,
    /// Whether duplicate sets are removed.
    pub(crate) is_distinct: bool,
}

#[derive(Debug)]
pub(crate) enum SelectItem {
    Expr(SyntaxExpr, Option<String>),
    /// `*`, or `row.*`.
    Star(Option<SyntaxExpr>, SourcePosition),
}

impl SelectItem {
    pub(crate) fn as_expr(&self) -> Option<&SyntaxExpr> {
        if let Self::Expr(expr, _) = self { Some(expr) } else { None }
    }
}

#[derive(Debug)]
pub(crate) struct AliasSyntax {
    pub(crate) name: String,
    pub(crate) columns: Vec<(String, Option<TypeSyntax>)>,
}

#[derive(Debug)]
pub(crate) enum FromSyntax {
    Table(QualifiedName, Option<AliasSyntax>, SourcePosition),
    Subquery {
        query: Box<QuerySyntax>,
        alias: Option<AliasSyntax>,
        is_lateral: bool,
    },
    /// A function call in `FROM`. `unnest(a, b)` becomes one call for each array.
    Functions {
        calls: Vec<CallSyntax>,
        alias: Option<AliasSyntax>,
        has_ordinality: bool,
    },
    Join {
        sides: Box<[FromSyntax; 2]>,
        kind: JoinKind,
        on: Option<SyntaxExpr>,
        /// `None` is `NATURAL`.
        using: Option<Vec<String>>,
    },
    /// `(join) AS alias`, which hides the relations of the join.
    AliasedJoin(Box<FromSyntax>, AliasSyntax),
    /// `join USING (columns) AS alias`, which adds a relation with those `column_count` columns.
    AliasedUsing {
        join: Box<FromSyntax>,
        alias: String,
        column_count: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

#[derive(Debug)]
pub(crate) struct ModifySyntax {
    pub(crate) table: QualifiedName,
    pub(crate) alias: Option<String>,
    pub(crate) action: ModifyAction,
    pub(crate) returning: Option<Vec<SelectItem>>,
    pub(crate) position: SourcePosition,
}

impl ModifyAction {
    /// The actions of a `MERGE`, or else this action.
    pub(crate) fn list_actions(&self) -> Vec<&Self> {
        match self {
            Self::Merge(merge) => merge.clauses.iter().flat_map(|clause| &clause.action).collect(),
            single => vec![single],
        }
    }

    pub(crate) fn list_operations(&self) -> Vec<RowOperation> {
        let classify = |action: &Self| match action {
            Self::Change { change, .. } => change.operation(),
            _ => RowOperation::Insert,
        };
        self.list_actions().into_iter().map(classify).collect()
    }
}

impl ChangeSyntax {
    pub(crate) fn operation(&self) -> RowOperation {
        if self.assignments.is_empty() { RowOperation::Delete } else { RowOperation::Update }
    }
}

#[derive(Debug)]
pub(crate) enum ModifyAction {
    Insert {
        columns: Vec<String>,
        /// `None` is `DEFAULT VALUES`.
        source: Option<QuerySyntax>,
        overrides_identity: bool,
        conflict: Option<Box<ConflictSyntax>>,
    },
    /// `UPDATE`, or `DELETE` if there are no assignments.
    Change {
        change: ChangeSyntax,
        from: Option<FromSyntax>,
    },
    Merge(Box<MergeSyntax>),
    Copy(Box<super::commands::copy_from::CopyFromSyntax>),
}

#[derive(Debug)]
pub(crate) struct MergeSyntax {
    pub(crate) source: FromSyntax,
    pub(crate) on: SyntaxExpr,
    pub(crate) clauses: Vec<MergeClauseSyntax>,
}

#[derive(Debug)]
pub(crate) struct MergeClauseSyntax {
    pub(crate) rows: MergedRows,
    pub(crate) condition: Option<SyntaxExpr>,
    /// `None` is `DO NOTHING`.
    pub(crate) action: Option<ModifyAction>,
}

/// The rows to which a `WHEN` clause of `MERGE` applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MergedRows {
    Matched,
    /// `NOT MATCHED [BY TARGET]`.
    SourceOnly,
    /// `NOT MATCHED BY SOURCE`.
    TargetOnly,
}

#[derive(Debug)]
pub(crate) struct ChangeSyntax {
    pub(crate) assignments: Vec<(String, SyntaxExpr)>,
    pub(crate) filter: Option<SyntaxExpr>,
}

#[derive(Debug)]
pub(crate) struct ConflictSyntax {
    pub(crate) columns: Vec<String>,
    pub(crate) constraint: Option<String>,
    /// The `WHERE` clause of the target, which a partial index needs.
    pub(crate) predicate: Option<SyntaxExpr>,
    /// `None` is `DO NOTHING`.
    pub(crate) update: Option<ChangeSyntax>,
}
