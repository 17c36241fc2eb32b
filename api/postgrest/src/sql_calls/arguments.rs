//! The arguments of a call, and the overload that their names select.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlCatalog, SqlFunction, SqlType};
use bytes::Bytes;
use http::request::Parts;
use http::{Method, header};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::error::{RestError, RestFailure};
use crate::stored_queries::{function_not_found, is_argument};
use aerodb_api_core::request::params;

/// The number of argument names that an error repeats.
const NAMES_SHOWN_MAX: usize = 100;
/// The name under which the engine takes the value of an unnamed parameter.
const UNNAMED: &str = "";

/// What a request passes to a function, and what it asks of the result.
pub(super) struct CallArguments {
    values: ArgumentValues,
    /// The query parameters that are not arguments.
    pub(super) row_parameters: Vec<(String, String)>,
}

enum ArgumentValues {
    /// From a query string or a form. Each value is in the text form of its type.
    Strings(BTreeMap<String, String>),
    /// A JSON body, with the names of its members if it is an object.
    Json(Bytes, Option<Vec<String>>),
    /// A `text/plain` or binary body, in the text form of its type.
    Unnamed(SqlType, String),
}

impl CallArguments {
    pub(super) fn read(parts: &Parts, body: &Bytes) -> Result<Self, RestFailure> {
        let pairs = params::pairs(parts.uri.query())?;
        if parts.method == Method::POST {
            let content_type = parts.headers.get(header::CONTENT_TYPE);
            let content_type = content_type.and_then(|it| it.to_str().ok()).unwrap_or_default();
            return Ok(Self { values: read_body(content_type, body)?, row_parameters: pairs });
        }
        let (arguments, row_parameters): (Vec<_>, Vec<_>) =
            pairs.into_iter().partition(|(name, value)| is_argument(name, value, &BTreeSet::new()));
        Ok(Self {
            values: ArgumentValues::Strings(arguments.into_iter().collect()),
            row_parameters,
        })
    }

    /// Returns the overload and its arguments as a JSON object. An overload whose parameter names
    /// match takes precedence over one that takes the whole body in an unnamed parameter.
    pub(super) fn choose_overload<'c>(
        &self,
        catalog: &'c SqlCatalog,
        schema: &str,
        name: &str,
    ) -> Result<(&'c Arc<SqlFunction>, Bytes), RestError> {
        let overloads = catalog.list_overloads(schema, name).iter();
        let overloads: Vec<_> =
            overloads.filter(|it| !it.is_trigger() && it.has_rpc_inputs()).collect();
        let names = self.values.list_names();
        let by_name = names.as_ref().map(|names| catalog.match_rpc(schema, name, names));
        let mut by_name = by_name.unwrap_or_default();
        if names.as_ref().is_some_and(|names| names.contains(&UNNAMED)) {
            by_name.retain(|function| !self.values.fits_unnamed(function));
        }
        let by_body: Vec<_> =
            overloads.iter().copied().filter(|it| self.values.fits_unnamed(it)).collect();
        match (&by_name[..], &by_body[..]) {
            ([function], _) => Ok((*function, self.values.encode_named(function)?)),
            ([], [function]) => Ok((*function, self.values.encode_unnamed())),
            ([], []) => Err(self.refuse_unmatched(schema, name, names.as_deref(), &overloads)),
            ([], candidates) | (candidates, _) => Err(refuse_ambiguous(candidates)),
        }
    }

    fn refuse_unmatched(
        &self,
        schema: &str,
        name: &str,
        names: Option<&[&str]>,
        overloads: &[&Arc<SqlFunction>],
    ) -> RestError {
        let names = names.unwrap_or_default();
        let has_json = matches!(self.values, ArgumentValues::Json(..));
        let error =
            function_not_found(schema, name, &names[..names.len().min(NAMES_SHOWN_MAX)], has_json);
        match (&self.values, overloads.first()) {
            (ArgumentValues::Json(_, None), Some(_)) => refuse_body(),
            (ArgumentValues::Unnamed(sql_type, _), _) => error.hint(format!(
                "This Content-Type needs a function with one unnamed {sql_type} parameter. Send \
                 named arguments as application/json."
            )),
            (_, Some(function)) => {
                let known: Vec<&str> = function.inputs().map(|(name, ..)| name).collect();
                let known = known.join(", ");
                error.hint(format!(
                    "Perhaps you meant to call the function {schema}.{name}({known})"
                ))
            }
            (_, None) => error,
        }
    }
}

fn read_body(content_type: &str, body: &Bytes) -> Result<ArgumentValues, RestFailure> {
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let text = || std::str::from_utf8(body).map_err(|_| refuse_body());
    Ok(match media_type.as_str() {
        "text/plain" => ArgumentValues::Unnamed(SqlType::Text, text()?.to_owned()),
        "application/octet-stream" => {
            ArgumentValues::Unnamed(SqlType::Bytea, format!("\\x{}", hex::encode(body)))
        }
        "application/x-www-form-urlencoded" => {
            ArgumentValues::Strings(params::pairs(Some(text()?))?.into_iter().collect())
        }
        "" | "application/json" => match text()?.trim_ascii() {
            "" | "null" => ArgumentValues::Json(Bytes::from_static(b"{}"), Some(Vec::new())),
            json if json.starts_with('{') => {
                let members: BTreeMap<String, IgnoredAny> =
                    serde_json::from_str(json).map_err(|_| refuse_body())?;
                ArgumentValues::Json(body.clone(), Some(members.into_keys().collect()))
            }
            json if is_json(json) => ArgumentValues::Json(body.clone(), None),
            _ => return Err(refuse_body().into()),
        },
        other => {
            let error =
                RestError::new(415, "PGRST107", format!("Content-Type not acceptable: {other}"));
            return Err(error.hint("send the arguments as application/json").into());
        }
    })
}

impl ArgumentValues {
    fn list_names(&self) -> Option<Vec<&str>> {
        match self {
            Self::Strings(values) => Some(values.keys().map(String::as_str).collect()),
            Self::Json(_, names) => Some(names.as_ref()?.iter().map(String::as_str).collect()),
            Self::Unnamed(..) => None,
        }
    }

    /// Whether `function` takes the whole body in its only parameter.
    fn fits_unnamed(&self, function: &SqlFunction) -> bool {
        let mut inputs = function.inputs();
        let (Some((UNNAMED, input, _)), None) = (inputs.next(), inputs.next()) else {
            return false;
        };
        match self {
            Self::Strings(_) => false,
            Self::Json(..) => is_json_type(input),
            Self::Unnamed(sql_type, _) => input == sql_type,
        }
    }

    fn encode_named(&self, function: &SqlFunction) -> Result<Bytes, RestError> {
        let values = match self {
            Self::Strings(values) => values,
            Self::Json(body, _) => return Ok(body.clone()),
            Self::Unnamed(..) => return Ok(self.encode_unnamed()),
        };
        let mut members = Vec::with_capacity(values.len());
        for (name, input, _) in function.inputs() {
            let Some(text) = values.get(name) else { continue };
            // The engine parses a string as the parameter's type, but would take it for a JSON
            // string if that type is JSON.
            let value = if !is_json_type(input) {
                Value::from(text.as_str()).to_string()
            } else if is_json(text) {
                text.clone()
            } else {
                let error = RestError::new(
                    400,
                    sqlstate::INVALID_TEXT_REPRESENTATION.as_str(),
                    "invalid input syntax for type json",
                );
                return Err(error.details(format!("The argument {name} is not valid JSON.")));
            };
            members.push(format!("{}:{value}", Value::from(name)));
        }
        Ok(format!("{{{}}}", members.join(",")).into())
    }

    fn encode_unnamed(&self) -> Bytes {
        let wrap = |value: &[u8]| [&br#"{"":"#[..], value, b"}"].concat().into();
        match self {
            Self::Strings(_) => Bytes::from_static(b"{}"),
            Self::Json(body, _) => wrap(body),
            Self::Unnamed(_, text) => wrap(Value::from(text.as_str()).to_string().as_bytes()),
        }
    }
}

fn is_json_type(sql_type: &SqlType) -> bool {
    matches!(sql_type, SqlType::Json | SqlType::Jsonb)
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

fn refuse_body() -> RestError {
    RestError::new(400, "PGRST102", "Empty or invalid json")
        .hint("the body must be a JSON object of arguments, in UTF-8")
}

fn refuse_ambiguous(candidates: &[&Arc<SqlFunction>]) -> RestError {
    let signatures = candidates.iter().map(|function| {
        let inputs = function.inputs().zip(function.name_input_types());
        let inputs = inputs.map(|((name, ..), input)| format!("{name} => {input}"));
        let (schema, name) = function.name();
        format!("{schema}.{name}({})", inputs.collect::<Vec<_>>().join(", "))
    });
    let mut signatures: Vec<_> = signatures.collect();
    signatures.sort_by_key(|it| (it.matches("=>").count(), it.clone()));
    let signatures = signatures.join(", ");
    let message = format!("Could not choose the best candidate function between: {signatures}");
    RestError::new(300, "PGRST203", message).hint(
        "Try renaming the parameters or the function itself in the database so function \
         overloading can be resolved",
    )
}
