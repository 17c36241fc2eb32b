//! The signatures of the functions for `pg_jsonschema`.

use super::SessionFunction::JsonSchema;
use crate::builtins::FunctionRegistry;

#[derive(Clone, Copy, Debug)]
pub(crate) enum JsonSchemaFunction {
    Matches,
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.declare_extension(
        "json_matches_schema",
        "unprinted schema: json, instance: json -> bool",
        JsonSchema(JsonSchemaFunction::Matches),
    );
    r.declare_extension(
        "jsonb_matches_schema",
        "unprinted schema: json, instance: jsonb -> bool",
        JsonSchema(JsonSchemaFunction::Matches),
    );
}
