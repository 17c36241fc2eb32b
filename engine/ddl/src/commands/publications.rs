//! DDL for the publication `supabase_realtime`. Realtime sends clients only the changes of its
//! tables. `inert_publications` handles all others.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult};

use super::reader::{DefinitionReader, read_owner};
use crate::model::publications::{PUBLICATION, PUBLISHED_OPERATIONS, RealtimePublication};
use crate::model::{DefinitionModel, describe_key, report_missing_relation};
use crate::rendering::quote_name;
use crate::syntax::cursor::{StatementCursor, refuse};

impl RealtimePublication {
    /// The `CREATE PUBLICATION` statement, or `None` if all options have their defaults.
    pub(crate) fn render(&self) -> Option<String> {
        let schemas: Vec<_> = self.schemas.iter().map(|name| quote_name(name)).collect();
        let tables = if self.has_all_tables {
            " for all tables".to_owned()
        } else if schemas.is_empty() {
            String::new()
        } else {
            format!(" for tables in schema {}", schemas.join(", "))
        };
        let operations = self.list_operations().join(", ");
        (*self != Self::default()).then(|| {
            format!("create publication {PUBLICATION}{tables} with (publish = '{operations}')")
        })
    }
}

impl DefinitionModel {
    fn unpublish_tables(&mut self) {
        self.publication.has_all_tables = false;
        self.publication.schemas.clear();
        self.objects.tables_mut().values_mut().for_each(|table| table.is_published = false);
    }
}

impl DefinitionReader {
    pub(super) fn create_publication(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let name = cursor.read_name()?;
        if name != PUBLICATION {
            return self.create_inert_publication(cursor, &name);
        }
        if cursor.eat("for all tables") {
            self.model.publication.has_all_tables = true;
        } else if cursor.eat("for") {
            self.read_published_tables(cursor, true)?;
        }
        if cursor.eat("with") { self.read_publication_options(cursor) } else { Ok(()) }
    }

    pub(super) fn alter_publication(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let name = cursor.read_name()?;
        let Some(action) = cursor.eat_any(&["add", "set", "drop"]) else {
            return read_owner(cursor);
        };
        if name != PUBLICATION {
            return self.alter_inert_publication(cursor, &name, action);
        }
        if action == "set" && cursor.is_at("(") {
            return self.read_publication_options(cursor);
        }
        if action == "set" {
            self.model.unpublish_tables();
        }
        self.read_published_tables(cursor, action != "drop")
    }

    pub(super) fn drop_publications(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.eat("if exists");
        for name in cursor.read_list(StatementCursor::read_name)? {
            if name == PUBLICATION {
                self.model.unpublish_tables();
                self.model.publication.withheld.clear();
            }
            self.forget_publication(name);
        }
        cursor.read_cascade();
        Ok(())
    }

    fn read_published_tables(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_added: bool,
    ) -> SqlResult<()> {
        let mut kind = "table";
        let items = cursor.read_list(|cursor| {
            kind = cursor.eat_any(&["tables in schema", "table"]).unwrap_or(kind);
            if kind == "table" {
                return self.read_published_table(cursor, is_added);
            }
            let schemas = &mut self.model.publication.schemas;
            let name = cursor.read_name()?;
            schemas.remove(&name);
            schemas.extend(is_added.then_some(name));
            Ok(())
        });
        items.map(drop)
    }

    fn read_published_table(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_added: bool,
    ) -> SqlResult<()> {
        let key = cursor.read_table()?;
        if !self.has_table(&key) {
            return Err(report_missing_relation(&key));
        }
        if cursor.is_at("(") || cursor.is_at("where") {
            let what = "a publication with a column list or a row filter";
            return Err(cursor.locate(refuse(what, "Use column privileges and policies.")));
        }
        if let Some(table) = self.model.objects.tables_mut().get_mut(&key) {
            table.is_published = is_added;
        }
        if !is_added && self.model.is_published(&key) {
            let name = describe_key(&key);
            let message = format!("{PUBLICATION} publishes all tables of the schema of {name}");
            return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        Ok(())
    }

    fn read_publication_options(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let options = cursor.read_group(|cursor| {
            let name = cursor.read_name()?;
            let value = if cursor.eat("=") { cursor.take_until(&[","]) } else { "" }.to_lowercase();
            if name == "publish" {
                let withheld = PUBLISHED_OPERATIONS.into_iter().filter(|it| !value.contains(it));
                self.model.publication.withheld = withheld.collect();
            }
            Ok(())
        });
        options.map(drop)
    }
}
