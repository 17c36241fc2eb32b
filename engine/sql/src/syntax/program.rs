//! The syntax tree of a function body. SQL functions and single statements use it too.

use std::ops::Range;
use std::sync::Arc;

use super::commands::table_commands::TableCommand;
use super::tree::{QuerySyntax, SyntaxSummary, TypeSyntax};
use crate::base::{SourcePosition, SqlState};

/// The implicit variables of a trigger function, in the order in which they are declared after
/// `found`.
pub(crate) const TRIGGER_VARIABLES: [&str; 12] = [
    "new",
    "old",
    "tg_op",
    "tg_name",
    "tg_when",
    "tg_level",
    "tg_table_name",
    "tg_relname",
    "tg_table_schema",
    "tg_nargs",
    "tg_argv",
    TRANSITION_TABLES,
];

/// The name of a hidden record variable that has a field for each transition table of the trigger.
/// Its type is an array of the rows, but its value is the table's index in the session.
pub(crate) const TRANSITION_TABLES: &str = "transition tables";

/// An index into [`ProgramSyntax::queries`]. An expression is a query with one column.
pub(crate) type QueryId = usize;

/// How a name that is both a column and a variable is resolved (`#variable_conflict`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum NameConflict {
    #[default]
    Error,
    UseColumn,
    UseVariable,
}

/// A parsed function body. Statements refer to variables and queries by their index in this struct.
///
/// The variables in scope form a linked list through [`VariableSyntax::previous`]. A *scope* is the
/// head of that list: the index of the last declared variable that is visible.
#[derive(Debug, Default)]
pub(crate) struct ProgramSyntax {
    /// The parameters come first, then `found`.
    pub(crate) variables: Vec<VariableSyntax>,
    /// The types of a function's parameters, as they are written.
    pub(crate) parameter_types: Vec<TypeSyntax>,
    /// The declared types of the variables, if they are columns, the value of a domain or the
    /// parameters of a statement.
    pub(crate) column_types: Vec<crate::value::DeclaredType>,
    /// The variables that `$1`, `$2` and so on refer to.
    pub(crate) positional: Vec<usize>,
    /// The position of the variable `FOUND`.
    pub(crate) found: usize,
    /// Each query, with the scope in which it appears.
    pub(crate) queries: Vec<(QuerySyntax, Option<usize>)>,
    pub(crate) body: Vec<ProgramStatement>,
    pub(crate) name_conflict: NameConflict,
    pub(crate) summary: SyntaxSummary,
    /// The unparsed source and the scope of each query in a delegated block: a migration's `DO`
    /// block, whose queries the host runs. Such a block uses this instead of `queries`.
    pub(crate) delegated: Vec<(String, Option<usize>)>,
    /// Whether PostgreSQL resolves the names at definition, as in `RETURN expression`.
    pub(crate) is_resolved_early: bool,
    /// Whether it belongs to a temporary table. The catalog must not cache its plans.
    pub(crate) is_transient: bool,
    /// Whether it is a prepared statement. A client cannot declare the type of a schemaless field,
    /// so a parameter of that type is untyped.
    pub(crate) is_prepared: bool,
    /// The lines of the source that precede the body.
    pub(crate) lines_before: u64,
    /// Whether it reads `PG_EXCEPTION_CONTEXT`.
    pub(crate) reads_error_context: bool,
    /// Whether it reads `ROW_COUNT`.
    pub(crate) reads_row_count: bool,
    /// The value of a leading `SET LOCAL search_path`.
    pub(crate) search_path: Option<Vec<String>>,
}

impl ProgramSyntax {
    /// Finds the variable `name` in `scope`. With a `label`, searches only the block of that name.
    pub(crate) fn find_variable(
        &self,
        scope: Option<usize>,
        label: Option<&str>,
        name: &str,
    ) -> Option<usize> {
        let slot =
            std::iter::successors(scope, |&slot| self.variables[slot].previous).find(|&slot| {
                let variable = &self.variables[slot];
                variable.name == name && (label.is_none() || variable.label.as_deref() == label)
            })?;
        Some(self.variables[slot].alias_of.unwrap_or(slot))
    }

    /// Resolves `[label.]variable[.field..]` to the variable's index and the remaining field names.
    pub(crate) fn resolve_path<'p>(
        &self,
        scope: Option<usize>,
        path: &'p [String],
    ) -> Option<(usize, &'p [String])> {
        if let Some(number) = path.first()?.strip_prefix('$') {
            let index = number.parse::<usize>().ok()?.checked_sub(1)?;
            return Some((*self.positional.get(index)?, &path[1..]));
        }
        let labelled = path.get(1).and_then(|name| self.find_variable(scope, Some(&path[0]), name));
        match labelled {
            Some(slot) => Some((slot, &path[2..])),
            None => self.find_variable(scope, None, path.first()?).map(|slot| (slot, &path[1..])),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct VariableSyntax {
    pub(crate) name: String,
    /// The label of its block, or the function's name.
    pub(crate) label: Option<String>,
    /// The next variable to search in a name lookup: the head of the scope before this declaration.
    pub(crate) previous: Option<usize>,
    /// The declared type. Without one, the variable takes the type of the assigned value.
    pub(crate) declared: Option<TypeSyntax>,
    pub(crate) initial: Option<QueryId>,
    /// The line of its declaration in the source.
    pub(crate) line: u64,
    /// The variable that the name stands for, if it was declared with `ALIAS FOR`.
    pub(crate) alias_of: Option<usize>,
    pub(crate) is_constant: bool,
    pub(crate) is_not_null: bool,
}

/// A variable, a field of it, or an element of either.
#[derive(Debug)]
pub(crate) struct AssignTarget {
    pub(crate) variable: usize,
    pub(crate) field: Option<String>,
    /// The path inside `field`, or inside the variable.
    pub(crate) steps: Vec<crate::value::parts::PartStep<QueryId>>,
}

impl From<usize> for AssignTarget {
    fn from(variable: usize) -> Self {
        Self { variable, field: None, steps: Vec::new() }
    }
}

/// `CALL` in PL/pgSQL. Only the procedure's definition tells which arguments receive outputs.
#[derive(Debug)]
pub(crate) struct ProcedureCall {
    pub(crate) query: QueryId,
    pub(crate) name: crate::syntax::tree::QualifiedName,
    pub(crate) arguments: Vec<CallArgument>,
}

#[derive(Debug)]
pub(crate) struct CallArgument {
    /// The name of its parameter, unless it is positional.
    pub(crate) name: Option<String>,
    /// Set if the argument is a variable that can be assigned.
    pub(crate) variable: Option<AssignTarget>,
}

/// A statement that can produce rows.
#[derive(Debug)]
pub(crate) enum RowCommand {
    Static(QueryId),
    /// `EXECUTE`, with the expressions for its source and its parameters.
    Dynamic(QueryId, Vec<QueryId>),
}

pub(crate) type StatementList = Vec<ProgramStatement>;

#[derive(Debug)]
pub(crate) struct ProgramStatement {
    pub(crate) kind: StatementKind,
    pub(crate) position: SourcePosition,
    /// The SQL that it runs, for the context of errors.
    pub(crate) sql: Option<StatementSql>,
}

#[derive(Clone, Debug)]
pub(crate) struct StatementSql {
    pub(crate) source: Arc<str>,
    /// How PostgreSQL names this kind of statement.
    pub(crate) activity: &'static str,
}

/// How `FETCH` or `MOVE` uses its count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum CursorMotion {
    Absolute,
    Relative,
    Forward,
    Backward,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum MotionCount {
    Fixed(i64),
    Computed(QueryId),
}

/// `FETCH`, or `MOVE` if it has no targets.
#[derive(Debug)]
pub(crate) struct FetchSyntax {
    pub(crate) cursor: usize,
    pub(crate) motion: CursorMotion,
    pub(crate) count: MotionCount,
    pub(crate) targets: Vec<AssignTarget>,
}

#[derive(Debug)]
pub(crate) enum StatementKind {
    Block(Box<BlockSyntax>),
    Assign(AssignTarget, QueryId),
    /// `IF` or `CASE`. `selector` is the hidden variable and the expression of `CASE expression`.
    /// `otherwise` is `None` for a `CASE` without `ELSE`.
    Branch {
        selector: Option<(usize, QueryId)>,
        arms: Vec<(QueryId, StatementList)>,
        otherwise: Option<StatementList>,
    },
    Loop {
        label: Option<String>,
        source: LoopSource,
        body: StatementList,
    },
    Exit {
        label: Option<String>,
        is_continue: bool,
        condition: Option<QueryId>,
    },
    Return(Option<QueryId>),
    ReturnNext(Option<QueryId>),
    /// `RETURN QUERY`, or the last statement of an SQL function.
    ReturnQuery(RowCommand),
    /// A statement such as `CREATE` or `GRANT`, which fails unless the session can run
    /// definitions. Holds its first word.
    Refused(&'static str),
    /// The source of a DDL statement in a migration's `DO` block, which the host runs.
    Definition(String),
    Table(Box<TableCommand>),
    /// `OPEN`. Here and in `CLOSE`, the number is the index of the cursor variable.
    Open(usize, RowCommand),
    Fetch(FetchSyntax),
    Close(usize),
    Query {
        query: RowCommand,
        into: Vec<AssignTarget>,
        is_strict: bool,
        discards_rows: bool,
    },
    Call(Box<ProcedureCall>),
    /// A statement such as `LOCK` or `SET`, which runs as a query but does not change `FOUND`.
    Utility(QueryId),
    Raise(Box<RaiseSyntax>),
    /// `RAISE` alone, in a handler.
    Reraise,
    Assert(QueryId, Option<QueryId>),
    Diagnostics(Vec<(AssignTarget, &'static str)>),
}

#[derive(Debug, Default)]
pub(crate) struct BlockSyntax {
    pub(crate) label: Option<String>,
    pub(crate) variables: Range<usize>,
    pub(crate) body: StatementList,
    /// The SQLSTATEs or classes that each handler catches. `None` is `OTHERS`.
    pub(crate) handlers: Vec<(Vec<Option<SqlState>>, StatementList)>,
    /// The index of the variable `sqlstate`. `sqlerrm` has the next index.
    pub(crate) sqlstate_slot: usize,
}

#[derive(Debug)]
pub(crate) enum LoopSource {
    While(Option<QueryId>),
    Range {
        variable: usize,
        from: QueryId,
        to: QueryId,
        step: Option<QueryId>,
        is_reverse: bool,
    },
    Rows(Vec<AssignTarget>, RowCommand),
    /// The rows of a declared cursor.
    Cursor(Vec<AssignTarget>, RowCommand),
    /// `FOREACH`. `slice` is the number of dimensions of each item.
    Elements {
        targets: Vec<AssignTarget>,
        array: QueryId,
        slice: usize,
    },
}

#[derive(Debug, Default)]
pub(crate) struct RaiseSyntax {
    /// `None` is `EXCEPTION`.
    pub(crate) level: Option<&'static str>,
    pub(crate) code: Option<SqlState>,
    /// The parts of the format around its placeholders.
    pub(crate) format: Vec<String>,
    pub(crate) arguments: Vec<QueryId>,
    pub(crate) options: Vec<(&'static str, QueryId)>,
}

/// The error for reaching a statement that starts with `verb`, which a function cannot run.
pub(crate) fn refuse_in_function(verb: &str) -> crate::base::SqlError {
    let what = format!("{} in a function", verb.to_uppercase());
    crate::base::SqlError::unsupported(what, "Use a migration.")
}
