//! Finds out whether a definition depends on the parameters of its session.

use aerodb_sql::{CodeFacts, QualifiedName, SqlCatalog};

use crate::syntax::tokens::{TokenCursor, tokenize};

/// The functions in `auth` that read the claims, which a connection sets as parameters.
const CLAIM_FUNCTIONS: [&str; 4] = ["email", "jwt", "role", "uid"];

/// Whether an expression in the definition `text` can read a parameter, itself or in a function.
pub fn reads_parameters(catalog: &SqlCatalog, text: &str) -> bool {
    let tokens = tokenize(text);
    let mut facts = CodeFacts::default();
    for call in TokenCursor(&tokens).calls() {
        facts.calls.insert(QualifiedName { schema: call.schema, name: call.name });
    }
    catalog.add_reachable_code(&mut facts);
    facts.calls.iter().any(|QualifiedName { schema, name }| match schema.as_deref() {
        Some("auth") => CLAIM_FUNCTIONS.contains(&name.as_str()),
        _ => name == "current_setting",
    })
}
