//! Selects the types, functions, sequences, views and schemas to restore along with some tables of
//! a backup.
//!
//! Names in a partial backup cannot be resolved, because its functions and views can use tables
//! that are left out. So every identifier in a statement counts as a use. At worst, this restores
//! more than is needed.

use std::collections::BTreeSet;

use aerodb_sql::FullName;
use aerodb_sql::split_script;

use crate::planning::lenient::{ObjectKind, StatementSubject};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenCursor, flatten_tokens, tokenize};

/// Returns every identifier in a statement, including in function bodies. The result is empty for
/// `COMMENT ON`.
pub fn list_spelled_names(statement: &str) -> BTreeSet<String> {
    let tokens = flatten_tokens(statement);
    if TokenCursor(&tokens).starts_with("comment on") {
        return BTreeSet::new();
    }
    // The tokenizer keeps `name%rowtype` together.
    let names = tokens.iter().filter_map(|token| token.name());
    names.flat_map(|name| name.split('%').chain([name])).map(str::to_owned).collect()
}

/// Returns the statements of the script `definitions` that `statements` may need, directly or
/// indirectly. Objects that the script `present` already defines are left out.
pub fn select_definitions<'s>(
    definitions: &'s str,
    mut statements: Vec<&'s str>,
    present: &str,
) -> Vec<&'s str> {
    let present: BTreeSet<_> = list_subjects(present).into_iter().map(|(key, _)| key).collect();
    let mut candidates = list_subjects(definitions);
    candidates.retain(|(key, _)| !present.contains(key));
    let mut selected = BTreeSet::new();
    // Each selected definition joins `statements`, so that its own dependencies are selected too.
    while let Some(statement) = statements.pop() {
        let names = list_spelled_names(statement);
        for (position, (FullName { schema, name }, candidate)) in candidates.iter().enumerate() {
            // The key of a schema has an empty name.
            let identifier = if name.is_empty() { schema } else { name };
            if names.contains(identifier) && selected.insert(position) {
                statements.push(*candidate);
            }
        }
    }
    selected.into_iter().map(|position| candidates[position].1).collect()
}

fn list_subjects(script: &str) -> Vec<(FullName, &str)> {
    let statements = split_script(script).unwrap_or_default().into_iter();
    statements.filter_map(|statement| Some((find_subject(statement)?, statement))).collect()
}

/// The function, type, collation, sequence or view that a statement is about. A schema has an empty
/// name.
fn find_subject(statement: &str) -> Option<FullName> {
    let tokens = tokenize(statement);
    let mut cursor = StatementCursor::new(statement, &tokens);
    if cursor.eat("comment on constraint") {
        cursor.read_name().ok()?;
        cursor.expect("on domain").ok()?;
        return cursor.read_key().ok();
    }
    if cursor.eat_any(&["comment on column", "create collation"]).is_some() {
        return cursor.read_key().ok();
    }
    // `DROP` names an object in the same way as `COMMENT ON`.
    let subject = if cursor.eat("comment on") {
        StatementSubject::read(&format!("drop {}", cursor.take_until(&["is"])))
    } else {
        StatementSubject::read(statement)
    };
    // The privileges on `public` concern the whole cluster.
    let is_own_schema = subject.kind == ObjectKind::Schema && subject.key.schema != "public";
    (subject.kind.is_whole() || is_own_schema).then_some(subject.key)
}

#[cfg(test)]
mod tests {
    use super::select_definitions;

    #[test]
    fn objects_are_identified_by_their_schemas_and_quoted_names() {
        let needed = [
            "create schema shop",
            r#"create type shop."Order state" as enum ('open')"#,
            r#"comment on type shop."Order state" is 'unused'"#,
        ];
        let definitions = needed.join(";") + "; create sequence public.unused";
        let table = r#"create table public.orders (state shop."Order state")"#;
        let present = r#"create type public."Order state" as enum ('open')"#;
        assert_eq!(select_definitions(&definitions, vec![table], present), needed);
    }
}
