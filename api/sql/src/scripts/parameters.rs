//! Converts the `params` of a request into the parameters of its statement.

use aerodb_api_http::error::Problem;
use aerodb_api_session::DescriptionUse;
use aerodb_ddl::{RoutedStatement, StatementRoute};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::value::wire::WireFormat;
use aerodb_engine::sql::interpreter::{SqlError, SqlResult, SqlType, limit_conversion};
use aerodb_proto::SqlParameter;
use serde_json::value::RawValue;

use super::check::CheckedScript;
use super::inspection::{EXPLAIN, strip_explain};
use crate::sessions::runner::{BoundParameters, ScriptRunner};

/// A string is the text format of a value. Any other JSON stands for its own text, so that numbers
/// keep all their digits. Beside a schemaless field, a value keeps its JSON type.
pub(super) fn convert_parameters(
    values: &[Box<RawValue>],
    script: &CheckedScript,
    view: &StateView,
) -> Result<Vec<SqlParameter>, Problem> {
    let is_one_statement = matches!(
        &script.statements[..],
        [only] if only.route == StatementRoute::Query || only.command == EXPLAIN
    );
    if values.is_empty() {
        return Ok(Vec::new());
    }
    if !is_one_statement {
        let message = "parameters need a script that is one query or write; split the script";
        return Err(Problem::parameter("params", message));
    }
    // The statement's errors are reported when it runs.
    let untyped = vec![SqlType::Unknown; values.len()];
    let mut query = script.statements[0].text.clone();
    strip_explain(&mut query);
    let prepared = view.sql_schema().catalog().prepare(&query, &untyped, None);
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

/// Converts `parameters` to the types that `statement` gives them.
pub(super) async fn bind_parameters(
    runner: &mut ScriptRunner<'_>,
    statement: &RoutedStatement,
    parameters: &[SqlParameter],
) -> SqlResult<BoundParameters> {
    let declare = |parameter: &SqlParameter| match parameter.sql_type.as_str() {
        "text" => Some(SqlType::Text),
        "jsonb" => Some(SqlType::Jsonb),
        _ => None,
    };
    let declared: Vec<_> = parameters.iter().map(declare).collect();
    let statement = runner.parse_routed(statement).await?;
    let usage = DescriptionUse::Immediate;
    let mut description = runner.session.describe(&statement, &declared, &[], usage).await?;
    // The sender has not seen the columns, so they can still change.
    description.columns = None;
    if description.parameters.len() > parameters.len() {
        let message = format!("there is no parameter ${}", description.parameters.len());
        return Err(SqlError::new(sqlstate::UNDEFINED_PARAMETER, message));
    }
    let decoder = runner.session.build_decoder();
    let mut charge = limit_conversion();
    let mut values = Vec::new();
    for (parameter, target) in parameters.iter().zip(&description.parameters) {
        let text = parameter.text.as_deref().map(str::as_bytes);
        values.push(decoder.decode_parameter(text, target, WireFormat::Text, &mut charge)?);
    }
    Ok(BoundParameters::new(description, values))
}
