//! Binds the SQL/JSON functions: checks their clauses, and passes them as arguments to the
//! functions of `builtins::json::sql_json`.

use super::casts::{assign, convert};
use crate::base::{SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::sql_json::{
    FORMATTED_JSON, JSON_BEHAVIORS, JsonBehavior, JsonClause, SQL_JSON_FUNCTIONS,
};
use crate::syntax::tree::{CallSyntax, SyntaxExpr};
use crate::value::types::{CastContext, TypeCategory};
use crate::value::{RowType, SqlType, SqlValue};

/// What a path is evaluated on.
pub(in crate::bind) struct PathInput {
    pub(in crate::bind) document: BoundExpr,
    /// A row with one field for each variable.
    pub(in crate::bind) variables: BoundExpr,
}

pub(in crate::bind) fn make_flag(value: bool) -> BoundExpr {
    BoundExpr::constant(SqlValue::Bool(value), SqlType::Bool)
}

/// The name in each occurrence of `clause`, such as `x` in `PASSING 1 AS x`.
pub(in crate::bind) fn list_names(
    call: &CallSyntax,
    clause: JsonClause,
) -> impl Iterator<Item = String> {
    call.list_clauses(clause).map(|name| match name {
        SyntaxExpr::Constant(name, ..) => name.to_string(),
        _ => String::new(),
    })
}

/// The behavior of `ON EMPTY` or `ON ERROR`, with the value of `DEFAULT`.
pub(in crate::bind) fn find_behavior(
    call: &CallSyntax,
    event: fn(JsonBehavior) -> JsonClause,
) -> Option<(JsonBehavior, &SyntaxExpr)> {
    JSON_BEHAVIORS.iter().find_map(|(_, it)| Some((*it, call.list_clauses(event(*it)).next()?)))
}

fn is_string(sql_type: &SqlType) -> bool {
    sql_type.category().0 == TypeCategory::String
}

impl QueryBinder<'_> {
    /// Binds `call` if it is a SQL/JSON function. Without clauses, an app's own function of that
    /// name takes precedence.
    pub(in crate::bind) fn bind_sql_json(
        &mut self,
        call: &CallSyntax,
    ) -> SqlResult<Option<BoundExpr>> {
        let name = call.name.name.as_str();
        if call.name.schema.is_some() || !SQL_JSON_FUNCTIONS.contains(&name) {
            return Ok(None);
        }
        let is_ordinary = matches!(name, "json" | "json_object")
            || !call.argument_names.is_empty()
            || !self.catalog.find_functions(&call.name, self.path).is_empty();
        if is_ordinary && !call.has_json_clauses() {
            return Ok(None);
        }
        Ok(Some(match (name, call.list_operands()) {
            (FORMATTED_JSON, [value]) => self.bind_json_input(value)?,
            ("json" | "json_serialize", [value]) => self.bind_serialization(call, value)?,
            ("json_value" | "json_query" | "json_exists", [document, path]) => {
                let input = self.bind_path_input(call, document)?;
                self.bind_path_query(name, call, input, path)?
            }
            ("json_array" | "json_object", _)
            | ("json_arrayagg", [_])
            | ("json_objectagg", [_, _]) => self.bind_constructor(call)?,
            _ => return Ok(None),
        }))
    }

    /// Binds JSON, or a string that holds it.
    fn bind_json_input(&mut self, value: &SyntaxExpr) -> SqlResult<BoundExpr> {
        let value = self.bind_expr(value)?;
        match &value.result {
            SqlType::Json | SqlType::Jsonb => Ok(value),
            SqlType::Bytea => {
                let encoding = BoundExpr::constant(SqlValue::text("UTF8"), SqlType::Text);
                convert(self.call_built_in("convert_from", vec![value, encoding])?, &SqlType::Json)
            }
            other if other.is_untyped() || is_string(other) => convert(value, &SqlType::Json),
            other => bail!(sqlstate::DATATYPE_MISMATCH, "cannot read the type {other} as JSON"),
        }
    }

    /// Resolves the type in the `RETURNING` clause, if the call has one.
    pub(in crate::bind) fn bind_returned_type(
        &mut self,
        call: &CallSyntax,
    ) -> SqlResult<Option<SqlType>> {
        let Some(SyntaxExpr::Cast(_, declared)) = call.list_clauses(JsonClause::Returning).next()
        else {
            return Ok(None);
        };
        self.note_type(declared);
        let result = self.catalog.resolve_type(declared, self.path)?;
        let holds_text = result.is_json() || is_string(&result) || result == SqlType::Bytea;
        if matches!(result, SqlType::Record | SqlType::Void)
            || (call.has_clause(JsonClause::FormatJson) && !holds_text)
        {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "the SQL/JSON function cannot return the type {result}"
            );
        }
        Ok(Some(result))
    }

    /// Binds `JSON(value)` or `JSON_SERIALIZE(value)`.
    fn bind_serialization(
        &mut self,
        call: &CallSyntax,
        value: &SyntaxExpr,
    ) -> SqlResult<BoundExpr> {
        let result = match self.bind_returned_type(call)? {
            None if call.name.name == "json" => SqlType::Json,
            None => SqlType::Text,
            Some(result) if is_string(&result) || result == SqlType::Bytea => result,
            Some(other) => {
                bail!(sqlstate::DATATYPE_MISMATCH, "JSON_SERIALIZE cannot return the type {other}")
            }
        };
        let json = convert(self.bind_json_input(value)?, &SqlType::Json)?;
        let arguments = vec![json, make_flag(call.has_clause(JsonClause::UniqueKeys))];
        Ok(BoundExpr { result, ..self.call_built_in("pg_catalog.json_serialize", arguments)? })
    }

    /// Binds `JSON_ARRAY`, `JSON_OBJECT` or their aggregates. The null and uniqueness clauses
    /// select a variant of an aggregate, and become the first two arguments of the other functions.
    fn bind_constructor(&mut self, call: &CallSyntax) -> SqlResult<BoundExpr> {
        let mut values = self.bind_all(call.list_operands())?;
        let is_query = call.has_clause(JsonClause::Query);
        // `JSON_ARRAY(SELECT ...)` receives the rows of its query as one array.
        let jsonb = if is_query { SqlType::Jsonb.to_array() } else { SqlType::Jsonb };
        let result = match self.bind_returned_type(call)? {
            None if values.iter().any(|value| value.result == jsonb) => SqlType::Jsonb,
            None => SqlType::Json,
            Some(it) if it.is_json() || is_string(&it) || it == SqlType::Bytea => it,
            Some(other) => bail!(sqlstate::CANNOT_COERCE, "cannot cast type json to {other}"),
        };
        let skips_nulls = !call.has_clause(JsonClause::NullOnNull);
        let is_unique = call.has_clause(JsonClause::UniqueKeys);
        let strict = if skips_nulls { "_strict" } else { "" };
        let function = match call.name.name.as_str() {
            _ if is_query => "pg_catalog.json_array_query".to_owned(),
            "json_arrayagg" => format!("json_agg{strict}"),
            "json_objectagg" if is_unique => format!("json_object_agg_unique{strict}"),
            "json_objectagg" => format!("json_object_agg{strict}"),
            name => {
                values.splice(0..0, [skips_nulls, is_unique].map(make_flag));
                format!("pg_catalog.{name}")
            }
        };
        Ok(BoundExpr { result, ..self.call_built_in(&function, values)? })
    }

    /// Binds the document and the `PASSING` clause of a call.
    pub(in crate::bind) fn bind_path_input(
        &mut self,
        call: &CallSyntax,
        document: &SyntaxExpr,
    ) -> SqlResult<PathInput> {
        let document = convert(self.bind_json_input(document)?, &SqlType::Jsonb)?;
        let mut fields = Vec::new();
        let mut values = Vec::new();
        for (name, value) in
            list_names(call, JsonClause::VariableName).zip(call.list_clauses(JsonClause::Passing))
        {
            let value = self.bind_expr(value)?;
            fields.push((name, value.result.or_text()));
            values.push(value);
        }
        let row_type = RowType::new(fields)?;
        let variables =
            BoundExpr::new(ExprKind::Row(row_type.clone()), values, SqlType::Row(row_type));
        Ok(PathInput { document, variables })
    }

    /// Binds `function`, which is `json_value`, `json_query` or `json_exists`, with the clauses of
    /// `call`.
    ///
    /// The built-in function takes the document, the path and the variables; then, for `ON ERROR`
    /// and for `ON EMPTY`, whether to raise an error and what to return otherwise; then the minimum
    /// number of items that get an array wrapper, and whether to omit quotes.
    pub(in crate::bind) fn bind_path_query(
        &mut self,
        function: &str,
        call: &CallSyntax,
        input: PathInput,
        path: &SyntaxExpr,
    ) -> SqlResult<BoundExpr> {
        let result = self.bind_returned_type(call)?.unwrap_or(match function {
            "json_value" => SqlType::Text,
            "json_query" => SqlType::Jsonb,
            _ => SqlType::Bool,
        });
        let wrappers = [(JsonClause::Wrapper, 1), (JsonClause::ConditionalWrapper, 2)];
        let wrapper = wrappers.into_iter().find(|(clause, _)| call.has_clause(*clause));
        let omits_quotes = call.has_clause(JsonClause::OmitQuotes);
        if wrapper.is_some() && omits_quotes {
            bail!(sqlstate::SYNTAX_ERROR, "OMIT QUOTES cannot be combined with WITH WRAPPER");
        }
        if function == "json_value" && call.has_clause(JsonClause::FormatJson) {
            bail!(sqlstate::SYNTAX_ERROR, "JSON_VALUE cannot return FORMAT JSON");
        }
        let path = assign(self.bind_expr(path)?, &SqlType::JSON_PATH, "a JSON path")?;
        let mut arguments = vec![input.document, path, input.variables];
        let on_error = find_behavior(call, JsonClause::OnError);
        for behavior in [on_error, find_behavior(call, JsonClause::OnEmpty)] {
            arguments.push(make_flag(matches!(behavior, Some((JsonBehavior::Error, _)))));
            arguments.push(self.bind_fallback(function, behavior, &result)?);
        }
        let wrapped_items_min = wrapper.map_or(SqlValue::Null, |(_, count)| SqlValue::Int(count));
        arguments.extend([
            BoundExpr::constant(wrapped_items_min, SqlType::Int4),
            make_flag(omits_quotes),
        ]);
        Ok(BoundExpr {
            result,
            ..self.call_built_in(&format!("pg_catalog.{function}"), arguments)?
        })
    }

    /// The value that an `ON EMPTY` or `ON ERROR` clause returns, such as `[]` for `EMPTY ARRAY`.
    fn bind_fallback(
        &mut self,
        function: &str,
        behavior: Option<(JsonBehavior, &SyntaxExpr)>,
        result: &SqlType,
    ) -> SqlResult<BoundExpr> {
        let is_test = function == "json_exists";
        let is_query = function == "json_query";
        let make_literal = |text: &str| BoundExpr::constant(SqlValue::text(text), SqlType::Unknown);
        // A boolean can be cast to `integer`, but the string `true` cannot.
        let make_truth = |truth: bool| {
            if *result == SqlType::Int4 {
                make_flag(truth)
            } else {
                make_literal(&truth.to_string())
            }
        };
        let null = BoundExpr::constant(SqlValue::Null, SqlType::Unknown);
        let value = match behavior {
            None | Some((JsonBehavior::False, _)) if is_test => make_truth(false),
            Some((JsonBehavior::True, _)) if is_test => make_truth(true),
            Some((JsonBehavior::Unknown, _)) if is_test => null,
            Some((JsonBehavior::Null, _)) if !is_test => null,
            None | Some((JsonBehavior::Error, _)) => null,
            Some((JsonBehavior::EmptyArray, _)) if is_query && result.element().is_none() => {
                make_literal("[]")
            }
            // `{}` is both an empty JSON object and an empty SQL array.
            Some((JsonBehavior::EmptyArray | JsonBehavior::EmptyObject, _)) if is_query => {
                make_literal("{}")
            }
            Some((JsonBehavior::Default, value)) if !is_test => {
                self.bind_fallback_value(value, result)?
            }
            Some(_) => bail!(
                sqlstate::SYNTAX_ERROR,
                "invalid ON EMPTY or ON ERROR behavior for {function}"
            ),
        };
        convert(value, result)
    }

    /// Binds the expression in `DEFAULT value ON EMPTY` or `ON ERROR`.
    fn bind_fallback_value(
        &mut self,
        value: &SyntaxExpr,
        result: &SqlType,
    ) -> SqlResult<BoundExpr> {
        let value = self.bind_expr(value)?;
        if value.any(&mut |kind| matches!(kind, ExprKind::Slot(_) | ExprKind::Subquery(_))) {
            bail!(
                sqlstate::DATATYPE_MISMATCH,
                "DEFAULT can only use constants, functions and operators"
            );
        }
        if !value.result.casts_to(result, CastContext::Assignment) && value.result != SqlType::Jsonb
        {
            bail!(
                sqlstate::CANNOT_COERCE,
                "cannot cast the DEFAULT of type {} to {result}",
                value.result
            );
        }
        // It is evaluated even if it is not needed.
        if value.is_volatile() {
            refuse!("a volatile DEFAULT in a SQL/JSON function", "Use COALESCE.");
        }
        Ok(value)
    }
}
