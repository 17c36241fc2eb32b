//! Collects the values of a generated query as parameters, so that requests of one shape share a
//! prepared plan.

use aerodb_engine::sql::quote_string;
use aerodb_proto::SqlParameter;

/// The values of a query. The default writes them as literals.
#[derive(Debug, Default)]
pub struct QueryParameters {
    /// The number of the first parameter, or `None` to write literals instead.
    first_number: Option<usize>,
    values: Vec<SqlParameter>,
}

impl QueryParameters {
    /// Numbers the values from `$first_number` on.
    pub fn starting_at(first_number: usize) -> Self {
        Self { first_number: Some(first_number), values: Vec::new() }
    }

    /// Returns the SQL for `text`, whose type is inferred like that of a string literal.
    pub fn add(&mut self, text: &str) -> String {
        let Some(first_number) = self.first_number else { return quote_string(text) };
        let number = first_number + self.values.len();
        self.values.push(SqlParameter { text: Some(text.to_owned()), sql_type: String::new() });
        format!("${number}")
    }

    /// The parameters to send with the query.
    pub fn into_values(self) -> Vec<SqlParameter> {
        self.values
    }
}
