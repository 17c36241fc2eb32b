//! Statements that decide whether the API serves a table at all: the schema that it ends up in, and
//! the settings of PostgREST.

use sqlparser::ast::ObjectName;

use super::SchemaReader;
use super::routines::altered_table;
use super::skipped::close_table;
use crate::definitions::tokens::TokenCursor;
use crate::server::api_settings::{AGGREGATES, MAX_ROWS, SCHEMAS};
use crate::{SqlStatement, TableSchema};

impl SchemaReader {
    pub(super) fn read_settings(
        &mut self,
        mut statement: TokenCursor<'_>,
        source: &SqlStatement,
    ) -> Option<()> {
        if statement.eat_any(&["set local", "set session", "set", "reset"]) {
            if statement.name()? == "search_path" {
                statement.eat_any(&["to", "="]);
                let first = setting_items(statement).into_iter().find(|name| name != "$user");
                let other = first.filter(|name| !["public", "default"].contains(&name.as_str()));
                self.search_path = other.map(|schema| (file_of(source).to_owned(), schema));
            }
        } else if statement.eat_any(&["alter role", "alter user", "alter database"]) {
            statement.take_until(&["set", "reset"]);
            statement.eat_any(&["set", "reset"]);
            let name = statement.take_until(&["to", "="]).0.iter().map(|token| token.text.as_str());
            let name: String = name.collect();
            let has_value = statement.eat_any(&["to", "="]) && !statement.eat("default");
            let items = if has_value { setting_items(statement) } else { Vec::new() };
            if name == SCHEMAS {
                self.schema.served_schemas = has_value.then_some(items);
            } else if name == MAX_ROWS || name == AGGREGATES {
                self.schema.api_limits.remove(&name);
                self.schema.api_limits.extend(items.into_iter().next().map(|value| (name, value)));
            } else if name == "pgrst.db_pre_request" {
                let call = |text| SqlStatement { text, place: source.place.clone() };
                self.schema.pre_request = items.into_iter().next().map(call);
            }
        } else if statement.eat("alter table") {
            let table = altered_table(&mut statement)?.resolve();
            let schema = statement.eat("set schema").then(|| statement.name())??;
            let reason = format!("the table is moved to the schema {schema}");
            close_table(self.table_named(&table)?, &reason, source);
        }
        Some(())
    }

    /// Closes a table that is read as one of `public`, but that `search_path` puts elsewhere.
    pub(super) fn close_if_misplaced(
        &self,
        table: &mut TableSchema,
        written: &ObjectName,
        source: &SqlStatement,
    ) {
        if let Some((file, schema)) = &self.search_path
            && file == file_of(source)
            && written.0.len() == 1
        {
            close_table(table, &format!("`search_path` puts it in the schema {schema}"), source);
        }
    }
}

/// The items of a setting's value: `a, b` or `'a, b'`.
fn setting_items(value: TokenCursor<'_>) -> Vec<String> {
    let text: String = value.0.iter().map(|token| token.text.as_str()).collect();
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

pub(super) fn file_of(source: &SqlStatement) -> &str {
    source.place.rsplit_once(':').map_or("", |(file, _)| file)
}
