//! Converts the `params` of a request into the parameters of its statement.

use aerodb_api_http::error::Problem;
use aerodb_proto::SqlParameter;
use serde_json::value::RawValue;

use super::script::CheckedScript;

/// A string is the text format of a value. Any other JSON stands for its own text, so that numbers
/// keep all their digits.
pub(super) fn convert_parameters(
    values: &[Box<RawValue>],
    script: &CheckedScript,
) -> Result<Vec<SqlParameter>, Problem> {
    let is_one_statement = script.statements.len() == 1 && script.is_one_data_transaction();
    if !values.is_empty() && !is_one_statement {
        let message = "parameters need a script that is one query or write; split the script";
        return Err(Problem::parameter("params", message));
    }
    let mut parameters = Vec::with_capacity(values.len());
    for value in values {
        let text = match value.get() {
            "null" => None,
            json if json.starts_with('"') => serde_json::from_str(json)
                .map_err(|error| Problem::parameter("params", error.to_string()))?,
            json => Some(json.to_owned()),
        };
        parameters.push(SqlParameter { text, sql_type: String::new() });
    }
    Ok(parameters)
}
