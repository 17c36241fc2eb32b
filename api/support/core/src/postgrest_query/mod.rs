//! Translates PostgREST query syntax, which supabase-js uses, into document filters, sort orders
//! and projections.
//!
//! SQL's three-valued logic applies: a comparison with null or a missing field is unknown, so its
//! negation does not match either. Negations are therefore pushed down to the comparisons
//! ([`RowCondition::filter`]).

mod arguments;
mod condition;
mod literal;
mod order;
mod parameters;
mod parsed_schema;
mod scan;
mod select;
mod similar;
mod sql;

use aerodb_engine::sql::interpreter::SqlError;

pub use arguments::{MissingArgument, QueryArguments, bind_text, parameters};
pub use condition::RowCondition;
pub use literal::TableSchema;
pub use order::{EmbeddedOrder, EmbeddedOrderColumn, embedded_order, order, order_on_columns};
pub use parameters::QueryParameters;
pub use select::{
    AggregateCast, AggregateFunction, EmbeddedResource, SelectItem, SelectedAggregate,
    SelectedColumn, ValueConversion, has_aggregates, items, with_own_count,
};
pub use similar::find_similar_name;
pub use sql::{SortKey, SqlRelation, quote_name, split_order};

/// An error in PostgREST query syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuerySyntaxError {
    /// The PostgREST error code, such as `PGRST100` for a syntax error or `22P02` for a type
    /// mismatch.
    pub code: &'static str,
    /// The input that failed to parse.
    pub at: String,
    /// A description of the error.
    pub message: String,
    /// A suggested correction.
    pub hint: Option<String>,
}

impl QuerySyntaxError {
    fn new(at: &str, message: impl Into<String>) -> Self {
        Self { code: "PGRST100", at: shortened(at), message: message.into(), hint: None }
    }

    /// The error for a value that is invalid for the column at `path`.
    fn value(path: &str, message: String) -> Self {
        Self { code: "22P02", at: shortened(path), message: shortened(&message), hint: None }
    }

    /// The error of the SQL binder for a condition on `path`.
    fn from_sql(path: &str, error: &SqlError) -> Self {
        const CODES: [&str; 17] = [
            "0A000", "22000", "22003", "22007", "22008", "2201B", "22023", "22025", "22026",
            "22P05", "42704", "42725", "42804", "42883", "54000", "54001", "XX000",
        ];
        let invalid = Self::value(path, error.message.clone());
        let code = CODES.into_iter().find(|code| *code == error.code).unwrap_or(invalid.code);
        Self { code, hint: error.hint.clone(), ..invalid }
    }

    /// Prefixes a syntax error's message with the name of the query parameter.
    pub fn within(mut self, parameter: &str) -> Self {
        if self.code == "PGRST100" {
            self.message
                .insert_str(0, &format!("failed to parse `{}`: expected ", shortened(parameter)));
        }
        self
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(200).collect()
}

/// The names in a list of columns, such as `"a","b,c",d`.
pub fn column_list(text: &str) -> Result<Vec<String>, QuerySyntaxError> {
    let names = scan::names(text)?.into_iter();
    Ok(names.map(|name| scan::unquoted(name.trim()).into_owned()).collect())
}

/// Converts a column to an engine field path: `data->a->>b` becomes `data.a.b`.
fn path(column: &str) -> Result<String, QuerySyntaxError> {
    let path = column.replace("->>", ".").replace("->", ".");
    let path = path.trim().trim_matches('"');
    match path.is_empty() || path.split('.').any(str::is_empty) {
        true => {
            Err(QuerySyntaxError::new(column, "a column, or a path such as `data->address->>city`"))
        }
        false => Ok(path.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_lists_have_quoted_names() {
        assert_eq!(column_list(r#""a","b,c", d"#).unwrap(), ["a", "b,c", "d"]);
        assert_eq!(column_list("").unwrap(), [""; 0]);
        assert!(column_list(r#""a"#).is_err());
    }
}
