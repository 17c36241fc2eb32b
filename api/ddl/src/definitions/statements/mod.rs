//! Statements that define a database, as dumps have them and as people write migrations.

mod alter;
mod cascade;
mod create;
mod grants;
mod routines;
mod salvage;
mod sequences;
mod settings;
mod signatures;
mod skipped;
mod unread;
mod views;

use aerodb_sql::MeteredDialect;
use sqlparser::ast::{ObjectName, ObjectType, Statement};
use sqlparser::parser::{Parser, ParserError};

pub(super) use skipped::USE_DUMP;

use super::routines::inherited_roles;
use super::sql::{name_of, table_name};
use super::tokens::{TokenCursor, tokenize};
use crate::plan::{NoteKind, PlanNote};
use crate::{DatabaseSchema, SqlStatement, TableGrant, TableSchema};
use grants::DefaultExecutors;
pub(super) use grants::PrivilegeChange;

/// Beginnings of statements that say nothing about what a database consists of.
const PASSED_OVER: [&str; 24] = [
    "set", "reset", "select", "insert", "update", "delete", "copy", "comment", "begin", "start",
    "commit", "end", "rollback", "analyze", "vacuum", "truncate", "lock", "notify", "refresh",
    "security", "reindex", "with", "values", "\\",
];

/// The schema that these statements make, one after the other.
pub fn read_schema(statements: &[SqlStatement]) -> DatabaseSchema {
    let mut reader = SchemaReader::default();
    for statement in statements {
        reader.read(statement);
    }
    reader.extend_restrictive_policies();
    reader.schema
}

/// Statements that have been read so far.
#[derive(Default)]
struct SchemaReader {
    schema: DatabaseSchema,
    /// What is granted on tables of a schema when they are made.
    new_tables: Vec<TableGrant>,
    new_functions: DefaultExecutors,
    /// The file that is being read, and the first schema of its `search_path` unless that is
    /// `public`.
    search_path: Option<(String, String)>,
}

impl SchemaReader {
    fn read(&mut self, source: &SqlStatement) {
        let text = without_comments(&source.text);
        let first = text.split(|one: char| !one.is_ascii_alphabetic()).next().unwrap_or_default();
        let is_passed_over = PASSED_OVER.iter().any(|word| first.eq_ignore_ascii_case(word));
        let is_word = |word: &str| first.eq_ignore_ascii_case(word);
        if text.is_empty()
            || text.starts_with('\\')
            || (is_passed_over && !["select", "set", "reset"].into_iter().any(is_word))
        {
            return;
        }
        let tokens = tokenize(text);
        let statement = TokenCursor(&tokens);
        self.read_settings(statement, source);
        self.read_sequence(statement, text, source);
        self.read_view(statement, text, source);
        if is_word("select") || is_word("call") {
            return self.assume_restrictions(text, source);
        }
        if is_passed_over || self.read_privileges(statement) {
            return;
        }
        if is_word("do") {
            return self.read_block(statement, text, source);
        }
        self.read_code(statement, text, source);
        self.drop_dependent_policies(statement, source);
        let text = without_sequence(text);
        if let Err(error) = self.apply_sql(text, source) {
            self.unread(text, source, &error.to_string());
        }
    }

    fn apply_sql(&mut self, text: &str, source: &SqlStatement) -> Result<(), ParserError> {
        for statement in Parser::parse_sql(&MeteredDialect::default(), text)? {
            self.apply(statement, source);
        }
        Ok(())
    }

    /// A restrictive policy also binds the members of its roles.
    fn extend_restrictive_policies(&mut self) {
        let inherited = ["anon", "authenticated"].map(|caller| {
            let roles = inherited_roles(&self.schema, caller).into_iter();
            (caller, roles.filter(|role| *role != "public").map(str::to_owned).collect::<Vec<_>>())
        });
        let policies = self.schema.tables.iter_mut().flat_map(|table| &mut table.policies);
        for policy in policies.filter(|policy| policy.restrictive) {
            for (caller, roles) in &inherited {
                if policy.roles.iter().any(|role| roles.contains(role))
                    && policy.roles.iter().all(|role| role != caller)
                {
                    policy.roles.push((*caller).to_owned());
                }
            }
        }
    }

    fn apply(&mut self, statement: Statement, source: &SqlStatement) {
        match statement {
            Statement::CreateTable(table) => self.create_table(table, source),
            Statement::AlterTable(change) => self.alter_table(change, source),
            Statement::CreateIndex(index) => self.create_index(index, source),
            Statement::CreateType { name, representation } => {
                self.create_type(&name, representation, source);
            }
            Statement::AlterType(change) => self.alter_type(change),
            Statement::CreateDomain(domain) => self.create_domain(domain, source),
            Statement::CreatePolicy(policy) => self.create_policy(policy, source),
            Statement::AlterPolicy(change) => self.alter_policy(change, source),
            Statement::DropPolicy(dropped) => {
                let name = name_of(&dropped.name);
                if let Some(table) = self.table(&dropped.table_name) {
                    table.policies.retain(|policy| policy.name != name);
                }
            }
            Statement::Drop { object_type, names, .. } => {
                self.drop_all(object_type, &names, source)
            }
            Statement::AlterIndex { .. }
            | Statement::CreateSequence { .. }
            | Statement::CreateSchema { .. }
            | Statement::CreateRole(_)
            | Statement::AlterRole { .. } => {}
            _ => self.schema.others.push(source.clone()),
        }
    }

    fn note(&mut self, source: &SqlStatement, subject: &str, text: &str, advice: &str) {
        self.schema.notes.push(PlanNote {
            kind: NoteKind::Missing,
            subject: subject.to_owned(),
            place: source.place.clone(),
            text: text.to_owned(),
            advice: advice.to_owned(),
        });
    }

    fn table(&mut self, name: &ObjectName) -> Option<&mut TableSchema> {
        self.table_named(&table_name(name))
    }

    fn table_named(&mut self, (schema, name): &(String, String)) -> Option<&mut TableSchema> {
        self.schema.tables.iter_mut().find(|table| table.schema == *schema && table.name == *name)
    }

    /// A table. `storage.objects` exists in every project, even if no statement creates it.
    fn table_or_objects(
        &mut self,
        table: &(String, String),
        place: &str,
    ) -> Option<&mut TableSchema> {
        if table.0 == "storage" && table.1 == "objects" && self.table_named(table).is_none() {
            self.schema.tables.push(TableSchema {
                schema: table.0.clone(),
                name: table.1.clone(),
                row_security: true,
                place: place.to_owned(),
                ..TableSchema::default()
            });
        }
        self.table_named(table)
    }

    fn drop_all(&mut self, object_type: ObjectType, names: &[ObjectName], source: &SqlStatement) {
        for name in names {
            let (schema, name) = table_name(name);
            match object_type {
                ObjectType::Table | ObjectType::ForeignTable => {
                    self.schema.tables.retain(|table| table.schema != schema || table.name != name);
                    for table in &mut self.schema.tables {
                        table
                            .foreign_keys
                            .retain(|key| key.table != (schema.clone(), name.clone()));
                    }
                    self.schema.grants.retain(|grant| {
                        grant.schema != schema || grant.table.as_deref() != Some(&*name)
                    });
                }
                ObjectType::Index => {
                    for table in
                        self.schema.tables.iter_mut().filter(|table| table.schema == schema)
                    {
                        table.indexes.retain(|index| index.name != name);
                    }
                }
                ObjectType::Type => {
                    let name = format!("{schema}.{name}");
                    self.schema.enums.retain(|(known, _)| *known != name);
                }
                ObjectType::Schema => {
                    self.schema.tables.retain(|table| table.schema != name);
                    self.schema.grants.retain(|grant| grant.schema != name);
                    self.new_tables.retain(|grant| grant.schema != name);
                    self.schema.routines.retain(|routine| routine.name.0 != name);
                    let callers = ["public", "anon", "authenticated"].map(str::to_owned);
                    self.change_schema_usage(&[name], &callers, true);
                }
                ObjectType::View | ObjectType::MaterializedView => {
                    self.schema.others.push(source.clone());
                }
                _ => {}
            }
        }
    }
}

/// A statement without the comments and blanks before it.
pub(super) fn without_comments(text: &str) -> &str {
    let mut text = text.trim();
    loop {
        let rest = if text.starts_with("--") {
            text.split_once(['\n', '\r']).map_or("", |(_, rest)| rest)
        } else if text.starts_with("/*") {
            text.split_once("*/").map_or("", |(_, rest)| rest)
        } else {
            return text;
        };
        text = rest.trim_start();
    }
}

/// A statement without the settings of the sequence behind a column: the parser knows none.
fn without_sequence(text: &str) -> &str {
    let is_identity = |before: &str| {
        let words: Vec<_> = before.split_whitespace().map(str::to_lowercase).collect();
        words.starts_with(&["alter".to_owned(), "table".to_owned()])
            && words.ends_with(&["as".to_owned(), "identity".to_owned()])
    };
    text.split_once('(').map(|(before, _)| before).filter(|it| is_identity(it)).unwrap_or(text)
}

/// As much of a statement as a note shows.
pub(super) fn beginning(text: &str) -> String {
    let words: Vec<_> = text.split_whitespace().take(8).collect();
    words.join(" ").chars().take(80).collect()
}
