//! JSON Schema validation, as in the extension `pg_jsonschema`. The host provides the validator
//! that it uses for the schemas of collections.

use super::SessionCall;
use crate::base::SqlResult;
use crate::builtins::session::json_schemas::JsonSchemaFunction;
use crate::syntax::tokens::with_parser_stack;
use crate::value::SqlValue;

fn match_schema(context: &mut SessionCall<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let source = a[0].to_string();
    let instance = context.narrow().format(&a[1])?;
    let session = &mut *context.session;
    // The validator recurses through references without growing its stack.
    with_parser_stack(|| {
        if !session.json_schemas.contains_key(&source) {
            let schema = session.host.compile_json_schema(&source, &mut session.meter)?;
            session.meter.hold_for_call(schema.count_bytes())?;
            session.json_schemas.insert(source.clone(), schema);
        }
        session.json_schemas[&source].accepts(&instance, &mut session.meter).map(SqlValue::Bool)
    })
}

pub(super) fn call(
    function: JsonSchemaFunction,
    c: &mut SessionCall<'_, '_>,
    a: &[SqlValue],
) -> SqlResult<SqlValue> {
    match function {
        JsonSchemaFunction::Matches => match_schema(c, a),
    }
}
