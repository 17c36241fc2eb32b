//! Adapts a Supabase project's `roles.sql`. Some of its roles can exist already, and a project that
//! was written for AeroDB 0.4.0, which did not run the file, also creates them in migrations.

use aerodb_sql::catalog::names::apply_edits;

use super::script::classify_script;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenCursor, tokenize};

const CREATE_ROLE: [&str; 2] = ["create role", "create user"];

/// The roles that the top-level statements of `script` create.
pub fn list_created_roles(script: &str) -> Vec<String> {
    let statements = classify_script(script).unwrap_or_default();
    statements.into_iter().filter_map(|it| read_role(it.text, &CREATE_ROLE)).collect()
}

/// The name that follows one of `commands` at the start of `statement`.
fn read_role(statement: &str, commands: &[&'static str]) -> Option<String> {
    let tokens = tokenize(statement);
    let mut cursor = StatementCursor::new(statement, &tokens);
    cursor.eat_any(commands)?;
    cursor.read_name().ok()
}

/// Returns `script` in a form that alters the roles that exist already, and neither creates nor
/// alters the `omitted` ones. A script with a syntax error is unchanged, so that the cluster
/// reports it.
pub fn adapt_role_script(script: &str, omitted: &[String]) -> String {
    let mut edits = Vec::new();
    for statement in classify_script(script).unwrap_or_default() {
        let text = statement.text;
        // The statement is a slice of the script.
        let start = text.as_ptr().addr() - script.as_ptr().addr();
        let end = start + text.len();
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        let role = read_role(text, &["create role", "create user", "alter role", "alter user"]);
        if role.is_some_and(|role| omitted.contains(&role)) {
            edits.push((start..end, "reset all".to_owned()));
        } else if cursor.eat_any(&CREATE_ROLE).is_some() {
            let change = render_change(cursor);
            let handler = format!("exception when duplicate_object then {change};");
            edits.push((start..end, format!("do $roles$ begin {text}; {handler} end $roles$")));
        } else if TokenCursor(&tokens).starts_with("grant set on parameter") {
            // Dumps of Supabase's roles have it, and parameters have no privileges here.
            edits.push((start..end, "reset all".to_owned()));
        }
    }
    apply_edits(script, edits)
}

/// The `ALTER ROLE` for the name and options at `cursor`. It keeps the password, because that of
/// the file is for development.
fn render_change(mut cursor: StatementCursor<'_>) -> String {
    let keywords = ["encrypted password", "password"];
    let before = cursor.take_until(&keywords);
    if cursor.eat_any(&keywords).is_some() && !cursor.eat("null") {
        let _ = cursor.read_string();
    }
    format!("alter role {before} {}", cursor.take_until(&[]))
}

#[cfg(test)]
mod tests {
    use super::adapt_role_script;

    #[test]
    fn an_existing_role_gets_the_options_but_not_the_password() {
        let adapted =
            adapt_role_script("-- roles\ncreate role a login password 'p' noinherit;\n", &[]);
        let expected = "-- roles\ndo $roles$ begin create role a login password 'p' noinherit; \
            exception when duplicate_object then alter role a login noinherit; end $roles$;\n";
        assert_eq!(adapted, expected);
    }
}
