//! JSON Schema validation, as in the extension `pg_jsonschema`. The host provides the validator
//! that it uses for the schemas of collections.

use crate::base::SqlResult;
use crate::run::builtins::{CallContext, FunctionRegistry};
use crate::syntax::tokens::with_parser_stack;
use crate::value::SqlValue;

fn match_schema(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let source = a[0].to_string();
    let instance = context.format(&a[1])?;
    let session = &mut *context.session;
    // The validator recurses through references without growing its stack.
    with_parser_stack(|| {
        if !session.json_schemas.contains_key(&source) {
            let schema = session.host.compile_json_schema(&source, &mut session.meter)?;
            session.meter.hold_for_session(schema.count_bytes())?;
            session.json_schemas.insert(source.clone(), schema);
        }
        session.json_schemas[&source].accepts(&instance, &mut session.meter).map(SqlValue::Bool)
    })
}

pub(in crate::run::builtins) fn register(r: &mut FunctionRegistry) {
    r.add_extension("json_matches_schema", "schema: json, instance: json -> bool", match_schema);
    r.add_extension("jsonb_matches_schema", "schema: json, instance: jsonb -> bool", match_schema);
}
