//! Statements that cannot be read. What they say of the app's tables must not be missed.

use super::{SchemaReader, beginning, salvage};
use crate::definitions::names::is_app_schema;
use crate::definitions::routines::depends_on_caller;
use crate::definitions::sql::table_name;
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::{SqlStatement, TableCheck};

/// Words of a statement that tell what it is about.
const WORDS_MAX: usize = 12;
/// Beginnings of statements that define tables and their rules.
const DEFINITIONS: [&[&str]; 8] = [
    &["create", "table"],
    &["create", "unlogged"],
    &["create", "policy"],
    &["create", "domain"],
    &["create", "type"],
    &["create", "index"],
    &["create", "unique"],
    &["alter", "table"],
];

/// Keywords of statements in a block that are applied like those outside of it.
const UNCONDITIONAL: [&str; 6] = ["create", "alter", "drop", "grant", "revoke", "comment"];
const SIMPLIFY: &str = "simplify the statement, or define it in AeroDB";

impl SchemaReader {
    /// Keeps a statement, with a note if it is about tables. Of a table comes what can be read.
    pub(super) fn unread(&mut self, text: &str, source: &SqlStatement, error: &str) {
        if let Some((table, lost)) = salvage::salvaged(text) {
            let (schema, name) = table_name(&table.name);
            let subject = format!("table {schema}.{name}");
            for part in &lost {
                let problem = format!("this part cannot be parsed and is not migrated: {part}");
                self.note(source, &subject, &problem, "define it in AeroDB");
            }
            self.create_table(table, source);
            // A check on the caller restricts access, even if it cannot be parsed.
            let guards = lost.into_iter().filter_map(|part| {
                let tokens = tokenize(part);
                let mut constraint = TokenCursor(&tokens);
                let is_guard = constraint.contains("check (") && depends_on_caller(&tokens);
                constraint.eat("constraint");
                let name = constraint.name().filter(|_| is_guard)?.to_owned();
                let (expression, place) = (part.to_owned(), source.place.clone());
                Some(TableCheck { name, expression, place, is_unvalidated: false })
            });
            if let Some(table) = self.table_named(&(schema, name)) {
                table.checks.extend(guards);
            }
            return;
        }
        self.schema.others.push(source.clone());
        self.assume_unparsed(text, source);
        let words: Vec<_> =
            text.split_whitespace().take(WORDS_MAX).map(str::to_lowercase).collect();
        let begins = |with: &&[&str]| {
            with.iter().zip(&words).filter(|(one, word)| one == word).count() == with.len()
        };
        let is_foreign = words
            .iter()
            .filter_map(|word| word.split_once('.'))
            .any(|(schema, _)| !is_app_schema(schema.trim_matches('"')));
        let is_policy = words.get(1).is_some_and(|word| word == "policy");
        let is_owner = words.iter().any(|word| word == "owner");
        if !DEFINITIONS.iter().any(begins) || is_owner || (is_foreign && !is_policy) {
            return;
        }
        let problem =
            format!("this statement cannot be parsed, so what it defines is not migrated: {error}");
        self.note(source, &beginning(text), &problem, SIMPLIFY);
    }

    /// Reads a `DO` block. Leading statements that only define objects are applied, because some
    /// tools wrap each statement of a migration in a block. The remainder is skipped.
    pub(super) fn read_block(&mut self, block: TokenCursor<'_>, text: &str, source: &SqlStatement) {
        let body = block.literals().max_by_key(|literal| literal.len()).unwrap_or_default();
        let tokens = tokenize(body);
        let mut rest = TokenCursor(&tokens);
        let offset = |cursor: TokenCursor<'_>| cursor.0.first().map_or(body.len(), |it| it.offset);
        let mut definitions = Vec::new();
        if rest.eat("begin") {
            while UNCONDITIONAL.iter().any(|word| rest.starts_with(word)) {
                let start = offset(rest);
                rest.take_until(&[";"]);
                definitions.push(&body[start..offset(rest)]);
                rest.eat(";");
            }
        }
        // An error undoes the whole block, so after a handler nothing but additions is certain.
        let is_addition = |sql: &&str| {
            let tokens = tokenize(sql);
            ["create", "alter"].iter().any(|word| TokenCursor(&tokens).starts_with(word))
        };
        let is_certain = rest.starts_with("end")
            || (rest.starts_with("exception") && definitions.iter().all(is_addition));
        if is_certain {
            for sql in definitions {
                self.read(&SqlStatement { text: sql.to_owned(), place: source.place.clone() });
            }
            return self.assume_restrictions(&body[offset(rest)..], source);
        }
        self.assume_restrictions(body, source);
        let problem = "a code block may create tables and rules, but it is not executed";
        self.note(source, &beginning(text), problem, SIMPLIFY);
    }
}
