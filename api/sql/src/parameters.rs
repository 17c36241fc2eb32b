//! Converts the `params` of a request into the parameters of its statement.

use aerodb_api_http::error::Problem;
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::SqlType;
use aerodb_proto::SqlParameter;
use serde_json::value::RawValue;

use super::script::CheckedScript;

/// A string is the text format of a value. Any other JSON stands for its own text, so that numbers
/// keep all their digits. Beside a schemaless field, a value keeps its JSON type.
pub(super) fn convert_parameters(
    values: &[Box<RawValue>],
    script: &CheckedScript,
    view: &StateView,
) -> Result<Vec<SqlParameter>, Problem> {
    let is_one_statement = script.statements.len() == 1 && script.is_one_data_transaction();
    if values.is_empty() {
        return Ok(Vec::new());
    }
    if !is_one_statement {
        let message = "parameters need a script that is one query or write; split the script";
        return Err(Problem::parameter("params", message));
    }
    // The statement's errors are reported when it runs.
    let untyped = vec![SqlType::Unknown; values.len()];
    let prepared = view.sql_schema().catalog().prepare(&script.statements[0].text, &untyped, None);
    let inferred = prepared.as_ref().map_or(&[][..], |it| it.parameter_types());
    let mut parameters = Vec::with_capacity(values.len());
    for (position, value) in values.iter().enumerate() {
        let sql_type = match inferred.get(position) {
            Some(SqlType::Dynamic) if value.get().starts_with('"') => "text",
            Some(SqlType::Dynamic) if value.get() != "null" => "jsonb",
            _ => "",
        };
        let text = match value.get() {
            "null" => None,
            json if json.starts_with('"') => serde_json::from_str(json)
                .map_err(|error| Problem::parameter("params", error.to_string()))?,
            json => Some(json.to_owned()),
        };
        parameters.push(SqlParameter { text, sql_type: sql_type.to_owned() });
    }
    Ok(parameters)
}
