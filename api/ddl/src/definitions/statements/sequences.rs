//! Sequences and their values.

use super::SchemaReader;
use crate::SqlStatement;
use crate::definitions::tokens::{TokenCursor, WrittenName, tokenize};

impl SchemaReader {
    /// Records what a statement does to sequences.
    pub(super) fn read_sequence(
        &mut self,
        mut statement: TokenCursor<'_>,
        text: &str,
        source: &SqlStatement,
    ) -> Option<()> {
        let written = || SqlStatement { text: text.to_owned(), place: source.place.clone() };
        if statement.eat_any(&["create sequence", "create unlogged sequence"]) {
            statement.eat("if not exists");
            let key = statement.qualified_name()?.resolve();
            self.schema.sequences.entry(key).or_insert_with(|| vec![written()]);
        } else if statement.eat("alter sequence") {
            statement.eat("if exists");
            let key = statement.qualified_name()?.resolve();
            if !statement.starts_with("owner to") {
                self.schema.sequences.get_mut(&key)?.push(written());
            }
        } else if statement.eat("drop sequence") {
            statement.eat("if exists");
            for mut name in statement.split(",") {
                let key = name.qualified_name()?.resolve();
                self.schema.sequences.remove(&key);
                self.schema.sequence_values.remove(&key);
            }
        } else if statement.eat_any(&["select pg_catalog . setval", "select setval"]) {
            let arguments = statement.parenthesized()?;
            let name = tokenize(arguments.first()?.literals().next()?);
            let key = TokenCursor(&name).qualified_name().map(WrittenName::resolve)?;
            let value: String = arguments.get(1)?.0.iter().map(|it| it.text.as_str()).collect();
            let is_used = arguments.get(2).is_none_or(|flag| !flag.starts_with("false"));
            self.schema.sequence_values.insert(key, (value.parse().ok()?, is_used));
        }
        Some(())
    }
}
