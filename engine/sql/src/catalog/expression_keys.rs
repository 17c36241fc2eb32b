//! Describes unique and exclusion constraints by their SQL expressions, for `ON CONFLICT`.
//!
//! The target in `ON CONFLICT (lower(email))` is matched against each [`ExpressionKey`]. If a
//! constraint has no index, a [`KeySearch`] finds the conflicting row with a query.

use crate::base::SqlResult;
use crate::base::quoting::quote_always;
use crate::catalog::{DOCUMENT_ID_COLUMN, TableDefinition};
use crate::syntax::commands::definitions::parse_standalone;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::tokenize;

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

/// Finds the row that a proposed one conflicts with.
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
    /// Like `query`, but returns an array of up to two keys, because a stored row finds itself.
    pub(crate) pair_query: ProgramSyntax,
    pub(crate) definition: ExpressionKey,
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
        let mut variables = Vec::new();
        for (at, expression) in key.expressions.iter().enumerate() {
            let operator = key.operators.get(at).map_or(equals, String::as_str);
            let variable = format!("aerodb key {at}");
            conditions.push(format!("(({expression}) {operator} {})", quote_always(&variable)));
            variables.push(variable);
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
            keys: key.expressions.iter().map(|it| parse(it)).collect::<SqlResult<_>>()?,
            query: parse_standalone(&tokenize(&format!("({query} limit 1)"))?, &variables)?,
            pair_query: parse_standalone(
                &tokenize(&format!("array({query} limit 2)"))?,
                &variables,
            )?,
            definition: key.clone(),
        })
    }
}
