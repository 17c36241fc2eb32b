//! The signatures of the built-in functions, as PostgreSQL's catalog lists them.

use super::{FunctionBody, TypePattern, list_overloads};

/// One overload of a built-in function.
#[derive(Debug)]
pub struct BuiltInSignature {
    /// The schema that has it in a Supabase project.
    pub schema: &'static str,
    /// The name, without the schema.
    pub name: &'static str,
    /// The parameters as `(name, type)`. An unnamed parameter has an empty name.
    pub parameters: Vec<(&'static str, String)>,
    /// The type of the result.
    pub result: String,
    /// Whether it returns a set.
    pub returns_set: bool,
    /// Whether a null argument gives null.
    pub is_strict: bool,
    /// Whether calls with the same arguments can differ within a statement.
    pub is_volatile: bool,
    /// The value of `pg_proc.prokind`.
    pub kind: &'static str,
}

fn name_type(pattern: &TypePattern) -> String {
    match pattern {
        TypePattern::Exact(exact) => exact.to_string(),
        TypePattern::Element => "anyelement".to_owned(),
        TypePattern::Array => "anyarray".to_owned(),
        TypePattern::Any => "\"any\"".to_owned(),
    }
}

/// Lists the built-in functions, without operators.
pub fn list_built_in_signatures() -> Vec<BuiltInSignature> {
    let mut signatures = Vec::new();
    for (registered, function) in list_overloads().chain(crate::builtins::system::list_overloads())
    {
        // Skip operators, such as `+` and `is null`.
        if !registered.starts_with(char::is_alphabetic) || registered.contains(' ') {
            continue;
        }
        // Supabase installs extensions in the schema `extensions`. `uuid_generate_v4` belongs there
        // too, but is registered as an alias of the core function `gen_random_uuid`. System catalog
        // functions always stay in `pg_catalog`.
        let is_in_extensions_schema = registered == "uuid_generate_v4"
            || (function.is_extension && !matches!(function.body, FunctionBody::System(_)));
        let default_schema = if is_in_extensions_schema { "extensions" } else { "pg_catalog" };
        let (schema, name) = registered.split_once('.').unwrap_or((default_schema, registered));
        let all = &function.parameters;
        // Supabase's functions, which are registered with a schema, have real defaults. For the
        // others, a default stands for a shorter overload, so each argument count is listed.
        let count_min = if registered.contains('.') {
            all.len()
        } else {
            all.iter().take_while(|it| it.default.is_none()).count()
        };
        for count in count_min..=all.len() {
            let parameters = all[..count].iter().map(|it| (it.name, name_type(&it.pattern)));
            signatures.push(BuiltInSignature {
                schema,
                name,
                parameters: parameters.collect(),
                result: name_type(&function.result),
                returns_set: function.returns_set,
                is_strict: function.is_strict,
                is_volatile: function.is_volatile,
                kind: match function.body {
                    FunctionBody::Scalar(_)
                    | FunctionBody::Session(_)
                    | FunctionBody::System(_) => "f",
                    FunctionBody::Aggregate(_) => "a",
                    FunctionBody::Window(_) => "w",
                },
            });
        }
    }
    signatures
}
