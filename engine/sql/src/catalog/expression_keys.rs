//! Describes unique and exclusion constraints by their SQL expressions, for `ON CONFLICT`.
//!
//! The target in `ON CONFLICT (lower(email))` is matched against each [`ExpressionKey`]. If a
//! constraint has no index, a [`KeySearch`] finds the conflicting row with a query.

use crate::base::SqlResult;
use crate::base::quoting::quote_always;
use crate::catalog::names::list_subexpressions;
use crate::catalog::{DOCUMENT_ID_COLUMN, TableDefinition};
use crate::syntax::commands::definitions::parse_standalone;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::tokenize;
use crate::syntax::tree::{COLLATE_OPERATOR, SyntaxExpr, TypeSyntax};
use crate::value::SqlType;

/// A constraint that has an expression among its keys, a condition, or no index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpressionKey {
    /// The name of the constraint, and of its index if it has one.
    pub name: String,
    /// The SQL of each key.
    pub expressions: Vec<String>,
    /// The operator of each key of an exclusion constraint. Empty for a unique one.
    pub operators: Vec<String>,
    /// The condition of a partial constraint.
    pub predicate: Option<String>,
    /// `NULLS NOT DISTINCT`.
    pub has_equal_nulls: bool,
}

/// The parsed expressions and queries that find the row with which a proposed row conflicts under
/// one constraint.
#[derive(Debug)]
pub(crate) struct KeySearch {
    pub(crate) name: String,
    pub(crate) is_exclusion: bool,
    /// The condition of a partial constraint, over the columns of the proposed row.
    pub(crate) predicate: Option<ProgramSyntax>,
    /// The key expressions, over the columns of the proposed row.
    pub(crate) keys: Vec<ProgramSyntax>,
    /// Returns the storage key of a conflicting row. Its variables are the values of `keys`.
    pub(crate) query: ProgramSyntax,
    /// Like `query`, but returns an array of up to two storage keys. It is for a row that is
    /// already stored, which the search finds as one of the two.
    pub(crate) pair_query: ProgramSyntax,
    /// The positions in `keys` of the values that identify the lock on a search. These are compared
    /// for equality and depend on no session setting, so two sessions that write conflicting rows
    /// always compute the same values.
    pub(crate) locked_keys: Vec<usize>,
    pub(crate) definition: ExpressionKey,
}

/// Functions that are common in keys, and whose results depend only on their arguments.
const PURE_FUNCTIONS: &str = "abs btrim coalesce concat concat_ws digest encode greatest least \
    left length lower ltrim md5 nullif regexp_replace replace right rtrim split_part substr \
    substring translate trim unaccent upper";

/// Whether no setting affects how values of this type are parsed, printed or computed.
fn ignores_settings(value_type: &SqlType) -> bool {
    use SqlType::{Bool, Citext, Int2, Int4, Int8, Json, Jsonb, Numeric, Text, Uuid};
    matches!(
        value_type.element().unwrap_or(value_type).base(),
        Bool | Int2 | Int4 | Int8 | Numeric(_) | Text | Citext | Uuid | Json | Jsonb
    )
}

/// Whether `key` is known to have the same value under any setting, such as `TimeZone`. Unlike in
/// PostgreSQL, a key need not be immutable, so it can be `created_at::date`.
fn is_session_independent(table: &TableDefinition, key: &ProgramSyntax) -> bool {
    let parts = list_subexpressions(key);
    parts.iter().all(|part| match part {
        SyntaxExpr::Name(names, _) => {
            let column = table.columns.iter().find(|it| Some(&it.name) == names.last());
            // A key that is only a column involves no conversion, so its type does not matter.
            parts.len() == 1 || column.is_some_and(|it| ignores_settings(&it.column_type))
        }
        SyntaxExpr::Call(call) => PURE_FUNCTIONS.split(' ').any(|it| it == call.name.name),
        SyntaxExpr::Cast(_, TypeSyntax::BuiltIn(target)) => ignores_settings(target),
        SyntaxExpr::Cast(_, target) => matches!(target, TypeSyntax::String(_)),
        _ => true,
    })
}

/// Whether different values of `key` may be equal, because of a nondeterministic collation.
fn may_be_nondeterministic(table: &TableDefinition, key: &ProgramSyntax) -> bool {
    list_subexpressions(key).iter().any(|part| match part {
        SyntaxExpr::Name(names, _) => {
            let mut columns = table.columns.iter().zip(&table.declared_types);
            columns.any(|(column, declared)| {
                Some(&column.name) == names.last() && declared.collation.is_nondeterministic()
            })
        }
        SyntaxExpr::Operator(symbol, ..) => symbol == COLLATE_OPERATOR,
        _ => false,
    })
}

impl KeySearch {
    /// Builds the search for `key`. `parse` must parse an expression over a row of `table`.
    pub(crate) fn new(
        table: &TableDefinition,
        key: &ExpressionKey,
        parse: impl Fn(&str) -> SqlResult<ProgramSyntax>,
    ) -> SqlResult<Self> {
        let equals = if key.has_equal_nulls { "is not distinct from" } else { "=" };
        let mut conditions: Vec<_> = key.predicate.iter().map(|it| format!("({it})")).collect();
        let keys = key.expressions.iter().map(|it| parse(it)).collect::<SqlResult<Vec<_>>>()?;
        let mut variables = Vec::new();
        let mut locked_keys = Vec::new();
        for (at, expression) in key.expressions.iter().enumerate() {
            let operator = key.operators.get(at).map_or(equals, String::as_str);
            // The spaces make it unlikely that a column has the same name.
            let variable = format!("aerodb key {at}");
            conditions.push(format!("(({expression}) {operator} {})", quote_always(&variable)));
            variables.push(variable);
            if operator == equals
                && is_session_independent(table, &keys[at])
                && !may_be_nondeterministic(table, &keys[at])
            {
                locked_keys.push(at);
            }
        }
        let query = format!(
            "select {} from {}.{} where {}",
            quote_always(DOCUMENT_ID_COLUMN),
            quote_always(&table.schema),
            quote_always(&table.name),
            conditions.join(" and ")
        );
        let variables: Vec<_> = variables.iter().map(String::as_str).collect();
        Ok(Self {
            name: key.name.clone(),
            is_exclusion: !key.operators.is_empty(),
            predicate: key.predicate.as_deref().map(&parse).transpose()?,
            keys,
            query: parse_standalone(&tokenize(&format!("({query} limit 1)"))?, &variables)?,
            pair_query: parse_standalone(
                &tokenize(&format!("array({query} limit 2)"))?,
                &variables,
            )?,
            locked_keys,
            definition: key.clone(),
        })
    }
}
