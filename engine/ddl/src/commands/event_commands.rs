//! The rows of `pg_event_trigger_ddl_commands()`. PostgreSQL runs `CREATE TABLE` as a series of
//! commands for the table, its sequences, indexes and foreign keys, and reports each of them.

use aerodb_sql::FullName;

use crate::model::DefinitionModel;
use crate::rendering::{quote_key, quote_string};

/// What a `LIKE` clause has copied besides columns.
#[derive(Clone)]
pub(crate) struct CopiedParts {
    /// Whether there is a default, a generated column or a check.
    pub(super) has_expressions: bool,
    /// The names of the new indexes.
    pub(super) indexes: Vec<String>,
}

/// A statement that creates a table.
#[derive(Clone)]
pub(crate) struct TableCreation {
    pub(super) tag: &'static str,
    pub(super) table: FullName,
    /// Its commands, as rows of a `VALUES` list.
    commands: Vec<String>,
}

fn render_command(tag: &str, object_type: &str, key: &FullName) -> String {
    let relation = quote_string(&quote_key(key));
    let schema = quote_string(&key.schema);
    let name = quote_string(&key.name);
    format!("('{tag}', '{object_type}', {relation}, {schema}, {name})")
}

impl TableCreation {
    pub(super) fn new(tag: &'static str, table: FullName) -> Self {
        Self { tag, commands: vec![render_command(tag, "table", &table)], table }
    }

    /// Adds the commands for the parts of the table, once `model` has it.
    pub(super) fn add_subcommands(&mut self, model: &DefinitionModel, copies: &[CopiedParts]) {
        let key = &self.table;
        let Some(table) = model.tables().get(key) else { return };
        let mut sequences: Vec<_> =
            table.columns.iter().filter_map(|column| column.source.sequence()).collect();
        sequences.retain(|name| {
            let owner = model.sequences().get(name).and_then(|sequence| sequence.owner.as_ref());
            owner.is_some_and(|(owning_table, _)| owning_table == key)
        });
        let mut indexes = Vec::new();
        if !table.primary_key.is_empty() {
            indexes.push(&table.primary_key_name);
        }
        for index in &table.indexes {
            indexes.insert(if index.is_primary { 0 } else { indexes.len() }, &index.name);
        }
        indexes.retain(|name| !copies.iter().any(|copy| copy.indexes.contains(*name)));

        let alter_table = || render_command("ALTER TABLE", "table", key);
        let create_index = |name: &String| {
            render_command(
                "CREATE INDEX",
                "index",
                &FullName::new(key.schema.clone(), name.clone()),
            )
        };
        let mut commands: Vec<_> =
            sequences.iter().map(|it| render_command("CREATE SEQUENCE", "sequence", it)).collect();
        commands.append(&mut self.commands);
        commands.extend(indexes.into_iter().map(create_index));
        for copy in copies {
            commands.extend(copy.has_expressions.then(alter_table));
            commands.extend(copy.indexes.iter().map(create_index));
        }
        if !table.foreign_keys.is_empty() {
            commands.push(alter_table());
        }
        commands
            .extend(sequences.iter().map(|it| render_command("ALTER SEQUENCE", "sequence", it)));
        self.commands = commands;
    }

    /// The definition of `pg_event_trigger_ddl_commands()` while the statement's triggers run.
    pub(super) fn render_commands_function(&self) -> String {
        let query = format!(
            "select 'pg_catalog.pg_class'::regclass::oid, pg_catalog.to_regclass(c.quoted)::oid, \
             0, c.tag, c.kind, c.nspname, pg_catalog.format('%I.%I', c.nspname, c.relname), false \
             from (values {}) as c (tag, kind, quoted, nspname, relname)",
            self.commands.join(", ")
        );
        format!(
            "create function pg_event_trigger_ddl_commands() returns table (classid oid, \
             objid oid, objsubid int, command_tag text, object_type text, schema_name text, \
             object_identity text, in_extension boolean) language sql stable as {}",
            quote_string(&query)
        )
    }
}
