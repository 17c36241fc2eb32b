//! Reads the little DDL that tests need, so that one script sets up PostgreSQL and the memory host.
//! A server describes its collections with [`TableDefinition`] instead.

use super::MemoryDatabase;
use super::host::ForeignKey;
use crate::base::SqlResult;
use crate::catalog::{ColumnDefinition, IndexDefinition, TableDefinition, TableField};
use crate::syntax::keywords::{ColumnSource, IndexKind};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// Returns false if `source` does not create a table, enum or sequence.
pub(super) fn apply_schema_change(database: &mut MemoryDatabase, source: &str) -> SqlResult<bool> {
    let tokens = tokenize(source)?;
    let mut cursor = TokenCursor::new(&tokens);
    let Some(kind) = cursor.eat_any(&[
        "create table",
        "create schemaless table",
        "create type",
        "create sequence",
    ]) else {
        return Ok(false);
    };
    let name = cursor.read_qualified()?;
    let (schema, name) = (name.schema.unwrap_or("public".to_owned()), name.name);
    match kind {
        "create sequence" => database.catalog.add_sequence(&schema, &name),
        "create type" => {
            cursor.expect("as enum")?;
            database.catalog.add_enum(
                &schema,
                &name,
                cursor.read_group(TokenCursor::read_string)?,
            )?;
        }
        _ => {
            let (id, is_schemaless) = (database.host.tables.len() as u32, kind != "create table");
            let mut reader = TableReader {
                definition: TableDefinition {
                    id,
                    schema,
                    name,
                    is_schemaless,
                    ..Default::default()
                },
                references: Vec::new(),
            };
            cursor.read_group(|cursor| reader.read_element(cursor, database))?;
            let table = database.catalog.add_table(reader.definition)?;
            let keys = reader.references.into_iter().map(|(column, target, on_delete)| {
                ForeignKey { table: table.clone(), column, target, on_delete }
            });
            database.host.foreign_keys.extend(keys);
            database.host.tables.push(table);
        }
    }
    cursor.expect_end().map(|()| true)
}

struct TableReader {
    definition: TableDefinition,
    references: Vec<(usize, u32, Option<&'static str>)>,
}

fn read_source(cursor: &mut TokenCursor<'_>) -> String {
    let tokens = cursor.take_until(&[
        ",",
        ")",
        "not null",
        "primary",
        "unique",
        "check",
        "references",
        "stored",
    ]);
    let words = tokens.chunks(1).map(|token| match TokenCursor::new(token).read_string() {
        Ok(text) => crate::base::quoting::quote_string(&text),
        Err(_) => token[0].token.to_string(),
    });
    words.collect::<Vec<_>>().join(" ")
}

impl TableReader {
    /// Reads a constraint on `column`, or on the table. Returns false if there is none.
    fn read_constraint(
        &mut self,
        cursor: &mut TokenCursor<'_>,
        column: Option<usize>,
    ) -> SqlResult<bool> {
        let table = &mut self.definition;
        let kind = match cursor.eat_any(&["primary key", "unique", "index", "check"]) {
            None => return Ok(false),
            Some("check") => {
                table.checks.push((
                    format!("{}_check{}", table.name, table.checks.len()),
                    read_source(cursor),
                ));
                return Ok(true);
            }
            Some("unique") => IndexKind::Unique,
            Some("index") => IndexKind::Plain,
            Some(_) => IndexKind::Primary,
        };
        let find = |name: String| {
            table
                .columns
                .iter()
                .position(|it| it.name == name)
                .map_or(TableField::Undeclared(name), TableField::Column)
        };
        let fields = match column {
            Some(column) => vec![TableField::Column(column)],
            None => cursor.read_group(TokenCursor::read_name)?.into_iter().map(find).collect(),
        };
        for (at, column) in table.columns.iter_mut().enumerate() {
            column.is_not_null |=
                kind == IndexKind::Primary && fields.contains(&TableField::Column(at));
        }
        table.indexes.push(IndexDefinition {
            name: format!("{}_key{}", table.name, table.indexes.len()),
            fields,
            kind,
            is_partial: false,
        });
        Ok(true)
    }

    fn read_element(
        &mut self,
        cursor: &mut TokenCursor<'_>,
        database: &mut MemoryDatabase,
    ) -> SqlResult<()> {
        if self.read_constraint(cursor, None)? {
            return Ok(());
        }
        let (name, at) = (cursor.read_name()?, self.definition.columns.len());
        let written = cursor.read_type()?;
        let column_type = database.catalog.resolve_type(&written, None)?;
        self.definition.declared_types.push(database.catalog.resolve_declared(&written, None));
        self.definition.columns.push(ColumnDefinition {
            name,
            column_type,
            is_not_null: false,
            source: ColumnSource::Plain,
        });
        loop {
            let column = &mut self.definition.columns[at];
            if let Some(kind) = cursor
                .eat_any(&["generated always as identity", "generated by default as identity"])
            {
                let sequence = format!("{}_{}_seq", self.definition.name, column.name);
                database.catalog.add_sequence("public", &sequence);
                let source = format!("nextval('{sequence}')");
                column.source = if kind.contains("always") {
                    ColumnSource::Identity(source)
                } else {
                    ColumnSource::Default(source)
                };
            } else if cursor.eat("generated always as") {
                column.source = ColumnSource::Generated(read_source(cursor));
                cursor.expect("stored")?;
            } else if cursor.eat("default") {
                column.source = ColumnSource::Default(read_source(cursor));
            } else if cursor.eat("not null") {
                column.is_not_null = true;
            } else if cursor.eat("references") {
                let target =
                    database.catalog.find_table(&cursor.read_qualified()?, None)?.definition.id;
                cursor.eat("on delete");
                self.references.push((at, target, cursor.eat_any(&["cascade", "set null"])));
            } else if !self.read_constraint(cursor, Some(at))? {
                return Ok(());
            }
        }
    }
}
