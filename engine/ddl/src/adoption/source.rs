//! Reads the statements of a migration's source with the lenient reader. Statements about
//! Supabase's own objects, its roles and PostgREST's settings are handled here.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, CodeFeature, FullName, QualifiedName, SqlError};

use super::closing::{
    AccessClosure, PrivilegeScope, close_skipped, list_called_bodies, revoke_rows,
};
use super::omitted_settings::record_omitted_settings;
use super::routines::SourceRoutine;
use super::settings::{PreRequestFunction, SourceSettings};
use super::tables::SourceTable;
use super::triggers::SourceTrigger;
use crate::commands::ownership::DefinitionAuthor;
use crate::commands::reader::DefinitionReader;
use crate::model::extensions::QUEUE_EXTENSION;
use crate::model::names::is_app_schema;
use crate::model::plan::PlanNote;
use crate::model::table_parts::ROW_OPERATIONS;
use crate::model::{DefinitionModel, is_key};
use crate::planning::lenient::{
    LenientReader, ObjectKind, StatementAction, StatementSubject, list_column_names,
};
use crate::planning::{DefinitionError, run_guarded};
use crate::rendering::settings::{AGGREGATES, MAX_ROWS, SCHEMAS};
use crate::rendering::{quote_key, quote_name};
use crate::syntax::cursor::refuse;
use crate::syntax::tokens::{TokenCursor, WrittenName, tokenize};
use crate::translation::policies::{is_policy_role, list_inherited_roles};

/// The statements that withdraw the privileges which Supabase gives to new objects.
const NO_DEFAULT_GRANTS: [&str; 3] = [
    "alter default privileges in schema public revoke all on tables from anon, authenticated",
    "alter default privileges in schema public revoke all on sequences from anon, authenticated",
    "alter default privileges in schema public revoke all on functions from anon, authenticated",
];
/// A dump lists privileges relative to PostgreSQL's defaults, which also lack these. It restores
/// those that the project still has.
const NO_SUPABASE_GRANTS: [&str; 2] = [
    "alter default privileges in schema public revoke all on functions from service_role",
    "revoke usage on schema public from anon, authenticated",
];
/// The settings that can change what later statements mean.
const MEANINGFUL_SETTINGS: [&str; 4] =
    ["authorization", "role", "search_path", "standard_conforming_strings"];
/// The roles that stand for the owner of all objects.
const OWNERS: [&str; 3] = ["pg_database_owner", "postgres", "supabase_admin"];
/// The roles of the app's callers.
pub(super) const CLIENT_ROLES: [&str; 2] = ["anon", "authenticated"];

/// A statement of a dump, with its place.
#[derive(Clone, Debug, Default)]
pub struct SqlStatement {
    /// The text, without the semicolon.
    pub text: String,
    /// The file and the line where it begins, such as `schema.sql:120`.
    pub place: String,
}

/// Where the statements of a source come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceKind {
    /// Files that people wrote, which omit the grants that Supabase makes by itself.
    Files,
    /// The output of `pg_dump`, which omits roles and settings.
    Dump,
    /// The catalog of a running database.
    Database,
}

/// What decides about access besides the source itself.
#[derive(Clone, Debug, Default)]
pub struct AccessOptions {
    /// The schemas to expose whatever the project configures.
    pub exposed_schemas: Vec<String>,
    /// The schemas that the project's configuration file exposes, if it says so.
    pub configured_schemas: Option<Vec<String>>,
    /// The project does not grant new tables to the app's callers.
    pub has_no_default_grants: bool,
}

/// The definitions of a migration's source.
pub struct SourceDatabase {
    /// Its settings and roles.
    pub settings: SourceSettings,
    /// Its tables, including those of Supabase.
    pub tables: Vec<SourceTable>,
    /// Its functions and procedures.
    pub routines: Vec<SourceRoutine>,
    /// Its triggers and rules.
    pub triggers: Vec<SourceTrigger>,
    /// What it was read from.
    pub statements: Vec<SqlStatement>,
    /// The notes about the custom settings that become unreadable.
    pub notes: Vec<PlanNote>,
    pub(super) lenient: LenientReader,
    /// The access that is closed because a skipped statement may restrict it.
    pub(super) closures: Vec<AccessClosure>,
    /// The grants and revocations that the statements spell out.
    pub(super) privileges: Vec<PrivilegeScope>,
    /// The columns of the tables in Supabase's schemas.
    pub(super) service_tables: Vec<(FullName, Vec<String>)>,
    /// The reader has accepted `pgrst.db_pre_request`.
    pub(super) applies_pre_request: bool,
}

struct SourceReader {
    source: SourceDatabase,
    kind: SourceKind,
    /// The grants and revocations on `storage.objects` and on its schema.
    file_privileges: Vec<PrivilegeScope>,
    /// The file that is being read and the first schema of its `search_path`, unless that is
    /// `public`.
    search_path: Option<(String, String)>,
    /// The statements that give a function to another role, which matters only to a definer.
    function_owners: Vec<(usize, String)>,
}

/// Reads `statements`. What is unsupported is skipped, and the access that it restricts is closed.
pub fn read_source(
    statements: Vec<SqlStatement>,
    kind: SourceKind,
    options: &AccessOptions,
) -> Result<SourceDatabase, String> {
    run_guarded(|| read_statements(statements, kind, options))
        .map_err(|failure| failure.error.message.clone())
}

fn read_statements(
    statements: Vec<SqlStatement>,
    kind: SourceKind,
    options: &AccessOptions,
) -> Result<SourceDatabase, DefinitionError> {
    let texts: Vec<_> = statements.iter().map(|it| trim_comments(&it.text).to_owned()).collect();
    let subjects: Vec<_> = texts.iter().map(|text| StatementSubject::read(text)).collect();
    let lacks_grants = kind == SourceKind::Dump && !subjects.iter().any(is_about_privileges);
    let settings = SourceSettings {
        has_all_grants: kind != SourceKind::Files && !lacks_grants,
        lacks_grants,
        has_no_default_grants: options.has_no_default_grants || lacks_grants,
        ..SourceSettings::default()
    };
    let mut lenient = LenientReader::new(DefinitionReader::new(DefinitionModel::new()));
    lenient.reader.author = DefinitionAuthor::Import;
    lenient.has_foreign_rows = true;
    lenient.start_statement(0);
    if settings.has_all_grants || settings.has_no_default_grants {
        NO_DEFAULT_GRANTS.into_iter().try_for_each(|text| lenient.reader.apply(text))?;
    }
    if settings.has_all_grants {
        NO_SUPABASE_GRANTS.into_iter().try_for_each(|text| lenient.reader.apply(text))?;
    }
    let source = SourceDatabase {
        settings,
        tables: Vec::new(),
        routines: Vec::new(),
        triggers: Vec::new(),
        statements,
        notes: Vec::new(),
        lenient,
        closures: Vec::new(),
        privileges: Vec::new(),
        service_tables: Vec::new(),
        applies_pre_request: false,
    };
    let mut reader = SourceReader {
        source,
        kind,
        file_privileges: Vec::new(),
        search_path: None,
        function_owners: Vec::new(),
    };
    let order = match kind {
        SourceKind::Files => (0..texts.len()).collect(),
        SourceKind::Dump | SourceKind::Database => order_dump(&texts, &subjects),
    };
    for origin in order {
        reader.read_statement(origin, &texts[origin]);
    }
    Ok(reader.finish(options))
}

/// A statement without the comments around it.
fn trim_comments(text: &str) -> &str {
    let tokens = tokenize(text);
    tokens.first().zip(tokens.last()).map_or("", |(first, last)| &text[first.offset..last.end])
}

fn is_comment(statement: &str) -> bool {
    statement.split_whitespace().next().is_some_and(|verb| verb.eq_ignore_ascii_case("comment"))
}

fn is_about_privileges(subject: &StatementSubject) -> bool {
    matches!(subject.action, StatementAction::Grant | StatementAction::Revoke)
        && subject.kind != ObjectKind::Role
}

/// The indexes of the statements of dumps that describe the database, in an order that applies.
fn order_dump(texts: &[String], subjects: &[StatementSubject]) -> Vec<usize> {
    let is_creation = |it: &StatementSubject| it.action == StatementAction::Create;
    let created: BTreeSet<_> =
        subjects.iter().filter(|it| is_creation(it)).map(|it| &it.key).collect();
    let (mut order, mut seen, mut has_created) = (Vec::new(), BTreeSet::new(), false);
    for (origin, (text, subject)) in texts.iter().zip(subjects).enumerate() {
        let is_left_out = match subject.action {
            // `pg_dump --clean` starts by dropping everything.
            StatementAction::Drop | StatementAction::Alter
                if !has_created && subject.kind != ObjectKind::Role =>
            {
                true
            }
            // `pg_dump --disable-triggers` surrounds the rows of each table with these.
            StatementAction::Alter if subject.kind == ObjectKind::Trigger => subject.name == "all",
            // Several dumps can contain the same object.
            StatementAction::Create => !seen.insert(text),
            // A dump also lists the privileges on the objects of extensions.
            StatementAction::Grant | StatementAction::Revoke => {
                matches!(subject.kind, ObjectKind::Function | ObjectKind::Table | ObjectKind::Type)
                    && is_app_schema(&subject.key.schema)
                    && !created.contains(&subject.key)
            }
            _ => false,
        };
        has_created |= is_creation(subject) && subject.kind != ObjectKind::Role;
        order.extend((!is_left_out).then_some(origin));
    }
    // These come from a file of their own, which can precede the functions that they call.
    order.sort_by_key(|origin| !is_app_schema(&subjects[*origin].key.schema));
    order.sort_by_key(|origin| is_comment(&texts[*origin]));
    order
}

/// The items of a setting's value: `a, b` or `'a, b'`.
fn list_items(value: TokenCursor<'_>) -> Vec<String> {
    let text: String = value.0.iter().map(|token| token.text.as_str()).collect();
    text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

/// The sequence and the arguments of `SELECT setval(...)`.
fn read_sequence_value(mut statement: TokenCursor<'_>) -> Option<(FullName, (i64, bool))> {
    statement.eat_any(&["select pg_catalog . setval", "select setval"]).then_some(())?;
    let arguments = statement.parenthesized()?;
    let name = tokenize(arguments.first()?.literals().next()?);
    let key = TokenCursor(&name).qualified_name().map(WrittenName::resolve)?;
    let value: String = arguments.get(1)?.0.iter().map(|it| it.text.as_str()).collect();
    let is_used = arguments.get(2).is_none_or(|flag| !flag.starts_with("false"));
    Some((key, (value.parse().ok()?, is_used)))
}

/// A statement without the partitioning of the table that it creates. The rows of all partitions
/// are given to their table, so a partition only needs its columns.
fn remove_partitioning(
    subject: &StatementSubject,
    text: &str,
    mut cursor: TokenCursor<'_>,
) -> String {
    cursor.take_until(&["partition"]);
    let start = cursor.0.first().map_or(text.len(), |token| token.offset);
    let is_table = subject.is(StatementAction::Create, ObjectKind::Table);
    if is_table && cursor.starts_with("partition by") {
        text[..start].to_owned()
    } else if is_table
        && cursor.eat("partition of")
        && let Some(parent) = cursor.qualified_name()
    {
        format!("{}(like {})", &text[..start], quote_key(&parent.resolve()))
    } else {
        text.to_owned()
    }
}

/// Whether an `ALTER` statement attaches a partition to a table or an index.
fn attaches_partition(mut cursor: TokenCursor<'_>) -> bool {
    cursor.eat_any(&["alter table", "alter index"]);
    cursor.eat("if exists");
    cursor.eat("only");
    cursor.qualified_name();
    cursor.starts_with("attach partition")
}

/// Whether a `CREATE` statement names the schema of its table, view or function.
fn names_schema(mut cursor: TokenCursor<'_>) -> bool {
    cursor.take_until(&["table", "view", "function", "procedure", "aggregate"]);
    cursor.name();
    cursor.eat("if not exists");
    cursor.qualified_name().is_some_and(|name| name.schema.is_some())
}

/// The role that `CREATE ROLE` or `ALTER ROLE` gives the option `NOINHERIT`.
fn find_non_inheriting(mut cursor: TokenCursor<'_>) -> Option<&str> {
    cursor.eat_any(&["create", "alter"]);
    cursor.eat_any(&["role", "user", "group"]);
    let role = cursor.name()?;
    let options = cursor.take_until(&["set", "reset", "rename"]);
    options.0.iter().any(|option| option.is("noinherit")).then_some(role)
}

impl SourceReader {
    fn find_file(&self, origin: usize) -> &str {
        self.source.statements[origin].place.rsplit_once(':').map_or("", |(file, _)| file)
    }

    fn read_statement(&mut self, origin: usize, text: &str) {
        self.source.lenient.start_statement(origin);
        let (subject, tokens) = (self.source.lenient.identify(text), tokenize(text));
        let cursor = TokenCursor(&tokens);
        if !is_app_schema(&subject.key.schema) || subject.key.schema == QUEUE_EXTENSION {
            return self.read_service_statement(&subject, text, cursor);
        }
        match (subject.action, subject.kind) {
            (StatementAction::SetOwner, _) => self.read_owner(origin, &subject, text),
            (StatementAction::Grant | StatementAction::Revoke, ObjectKind::Role) => {
                self.read_membership(text, cursor);
            }
            (_, ObjectKind::Role) => self.read_role(origin, text, cursor),
            // Dumps can lack its queues, so the functions that use them have to be reported.
            (StatementAction::Create, ObjectKind::Extension) if subject.name == QUEUE_EXTENSION => {
                let error = refuse("moving queues", "Create them with a migration afterwards.");
                self.source.lenient.refuse(text, error);
            }
            (_, ObjectKind::Code) => self.read_code(text, cursor),
            // A comment on a skipped object fails, which restricts nothing.
            (StatementAction::Other, _) if is_comment(text) => {
                let _ = self.source.lenient.try_apply(text);
            }
            (StatementAction::Other, _) => self.read_setting(origin, text, cursor),
            // Clients use neither the database itself, nor its languages or large objects.
            (_, ObjectKind::Inert)
                if cursor.starts_with("grant") || cursor.starts_with("revoke") => {}
            (_, ObjectKind::Inert) if cursor.starts_with("create event trigger") => {
                self.read_event_trigger(text, cursor);
            }
            // The rows of partitions are given to their table.
            (StatementAction::Alter, _) if attaches_partition(cursor) => {}
            _ => self.read_definition(origin, &subject, text, cursor),
        }
    }

    fn read_definition(
        &mut self,
        origin: usize,
        subject: &StatementSubject,
        text: &str,
        cursor: TokenCursor<'_>,
    ) {
        let path = self.search_path.clone().filter(|path| path.0 == self.find_file(origin));
        let (lenient, schema) = (&mut self.source.lenient, &subject.key.schema);
        // A dump of some schemas need not create them.
        if matches!(subject.action, StatementAction::Create | StatementAction::Grant)
            && schema != "public"
        {
            lenient.reader.is_stale |= lenient.reader.model.schemas.insert(schema.clone());
        }
        if subject.is(StatementAction::Create, ObjectKind::Schema) {
            return;
        }
        lenient.read(&remove_partitioning(subject, text, cursor));
        if is_about_privileges(subject) && !cursor.starts_with("alter") {
            self.source.privileges.extend(PrivilegeScope::read(cursor, false));
        }
        let word = match subject.kind {
            ObjectKind::Table => "table",
            ObjectKind::View => "view",
            ObjectKind::Function => "function",
            _ => return,
        };
        if let Some((_, other)) = path
            && subject.action == StatementAction::Create
            && !names_schema(cursor)
        {
            let (name, target) = (quote_key(&subject.key), quote_name(&other));
            let what = format!("creating it in the schema {other} through `search_path`");
            let error = refuse(&what, "Write the schema before the name.");
            self.source.lenient.refuse(&format!("alter {word} {name} set schema {target}"), error);
        }
    }

    /// Reads a statement about an object in one of Supabase's schemas. Few belong to the app.
    fn read_service_statement(
        &mut self,
        subject: &StatementSubject,
        text: &str,
        cursor: TokenCursor<'_>,
    ) {
        let (key, lenient) = (&subject.key, &mut self.source.lenient);
        let (is_users, is_files) =
            (is_key(key, "auth", "users"), is_key(key, "storage", "objects"));
        let is_own = match subject.kind {
            ObjectKind::Policy => matches!(key.schema.as_str(), "auth" | "realtime" | "storage"),
            ObjectKind::Trigger if subject.action == StatementAction::Create => {
                let trigger = SourceTrigger::read(subject, text, "");
                let is_apps = |FullName { schema, .. }: &FullName| {
                    is_app_schema(schema) || schema == "supabase_functions"
                };
                is_users || trigger.function().is_some_and(is_apps)
            }
            ObjectKind::Trigger | ObjectKind::Rule => is_users || is_files,
            _ => false,
        };
        if is_own {
            lenient.read(text);
        } else if subject.kind == ObjectKind::Function && self.kind == SourceKind::Files {
            // Whatever calls a refused function is refused too, unless the function is built in.
            let _ = lenient.try_apply(text);
        } else if subject.is(StatementAction::Create, ObjectKind::Table) {
            self.source.service_tables.extend(list_column_names(text).map(|it| (key.clone(), it)));
        } else if subject.action == StatementAction::Revoke
            && is_key(key, "realtime", "messages")
            && PrivilegeScope::read(cursor, false)
                .is_some_and(|scope| CLIENT_ROLES.iter().any(|role| scope.names_role(role)))
        {
            lenient.refuse(text, refuse("revoking access to channels", "Use policies."));
        } else if is_about_privileges(subject)
            && (is_files || (key.schema == "storage" && subject.kind == ObjectKind::Schema))
        {
            let scope = PrivilegeScope::read(cursor, false);
            if let Some(mut scope) = scope.filter(|it| ["schema", "tables"].contains(&it.objects)) {
                // A privilege on some columns of files cannot be enforced.
                scope.is_granted &= !scope.has_columns;
                self.file_privileges.push(scope);
            }
        }
    }

    fn is_definer(&mut self, key: &FullName) -> bool {
        let Ok(compiled) = self.source.lenient.reader.compile() else { return true };
        compiled.catalog().list_overloads(&key.schema, &key.name).iter().any(|it| it.is_definer())
    }

    /// The owner matters if code runs with its rights, or if it is a role of clients.
    fn read_owner(&mut self, origin: usize, subject: &StatementSubject, text: &str) {
        let owner = subject.name.as_str();
        if OWNERS.contains(&owner) {
            return;
        }
        let is_function = subject.kind == ObjectKind::Function;
        if CLIENT_ROLES.contains(&owner) || subject.kind == ObjectKind::View {
            self.source.lenient.read(text);
        } else if is_function && self.is_definer(&subject.key) {
            // Roles are not moved.
            let alternative = "Create the role and the function with a migration afterwards.";
            self.source.lenient.refuse(text, refuse(&format!("the owner {owner}"), alternative));
        } else if is_function {
            self.function_owners.push((origin, text.to_owned()));
        }
    }

    fn read_membership(&mut self, text: &str, whole: TokenCursor<'_>) {
        let mut cursor = whole;
        let is_granted = cursor.name() == Some("grant");
        let roles = cursor.take_until(&["to", "from"]).names();
        cursor.eat_any(&["to", "from"]);
        let members = cursor.take_until(&["with", "granted"]).names();
        for member in &members {
            for role in &roles {
                let membership = (role.clone(), member.clone());
                self.source.settings.memberships.remove(&membership);
                self.source.settings.memberships.extend(is_granted.then_some(membership));
            }
        }
        let mut options = cursor;
        options.eat("with");
        let is_inherited = !options.split(",").iter().any(|it| it.starts_with("inherit false"));
        if !is_inherited && members != ["authenticator"] {
            return;
        }
        // The other options say who can change the membership.
        let plain = &text[..cursor.0.first().map_or(text.len(), |token| token.offset)];
        let is_of_clients = members.iter().any(|it| CLIENT_ROLES.contains(&it.as_str()))
            && roles.iter().any(|it| is_policy_role(it) && !it.starts_with("pg"));
        if let Err(error) = self.source.lenient.try_apply(plain)
            && is_of_clients
        {
            self.source.lenient.refuse(text, error);
        }
    }

    /// Reads a statement about a role or the database. Most concern only the server.
    fn read_role(&mut self, origin: usize, text: &str, whole: TokenCursor<'_>) {
        let mut cursor = whole;
        cursor.take_until(&["set", "reset"]);
        cursor.eat_any(&["set", "reset"]);
        let name: String = cursor.take_until(&["to", "="]).0.iter().map(|it| &*it.text).collect();
        let has_value = cursor.eat_any(&["to", "="]) && !cursor.eat("default");
        let items = if has_value { list_items(cursor) } else { Vec::new() };
        let SourceDatabase { settings, lenient, statements, applies_pre_request, .. } =
            &mut self.source;
        if name == SCHEMAS {
            settings.served_schemas = has_value.then_some(items);
            return;
        }
        if name == MAX_ROWS || name == AGGREGATES {
            settings.api_limits.remove(&name);
            settings.api_limits.extend(items.into_iter().next().map(|value| (name, value)));
            return;
        }
        let is_applied = lenient.try_apply(text).is_ok();
        if name == "pgrst.db_pre_request" {
            let place = statements[origin].place.clone();
            settings.pre_request =
                items.into_iter().next().map(|name| PreRequestFunction { name, place });
            *applies_pre_request = is_applied && settings.pre_request.is_some();
        } else if !is_applied && let Some(role) = find_non_inheriting(whole) {
            let _ = lenient.try_apply(&format!("alter role {} noinherit", quote_name(role)));
        }
    }

    /// Reads a statement that defines nothing. Only a few settings of the session matter.
    fn read_setting(&mut self, origin: usize, text: &str, mut cursor: TokenCursor<'_>) {
        let is_setting = cursor.eat_any(&["set local", "set session", "set", "reset"]);
        let Some(name) = cursor.name().filter(|it| is_setting && MEANINGFUL_SETTINGS.contains(it))
        else {
            return;
        };
        if name != "search_path" {
            self.source.lenient.read(text);
            return;
        }
        cursor.eat_any(&["to", "="]);
        let first = list_items(cursor).into_iter().find(|name| name != "$user");
        let other = first.filter(|name| !["public", "default"].contains(&name.as_str()));
        self.search_path = other.map(|schema| (self.find_file(origin).to_owned(), schema));
    }

    fn read_event_trigger(&mut self, text: &str, mut cursor: TokenCursor<'_>) {
        cursor.take_until(&["execute"]);
        cursor.eat_any(&["execute function", "execute procedure"]);
        if cursor
            .qualified_name()
            .and_then(|call| call.schema)
            .is_some_and(|schema| !is_app_schema(&schema))
        {
            return;
        }
        super::settings::secure_new_tables(&mut self.source.lenient.reader);
        let error = refuse("moving an event trigger", "Create it with a migration afterwards.");
        self.source.lenient.refuse(text, error);
    }

    /// Reads a block, a query or a call. Its statements about rows are not run.
    fn read_code(&mut self, text: &str, cursor: TokenCursor<'_>) {
        if let Some((key, value)) = read_sequence_value(cursor) {
            self.source.settings.sequence_values.insert(key, value);
            return;
        }
        let is_inert = |call: &QualifiedName| {
            call.name.starts_with("lo_") || ["lowrite", "set_config"].contains(&call.name.as_str())
        };
        let code = CodeFacts::of_script(text);
        if cursor.starts_with("select")
            && !code.has(CodeFeature::InvalidSyntax)
            && code.calls.iter().all(is_inert)
        {
            return;
        }
        let bodies = list_called_bodies(&mut self.source.lenient, text);
        let lenient = &mut self.source.lenient;
        let (known, data) = (lenient.skipped.len(), lenient.read(text));
        if !data.is_empty() {
            let error = refuse("running statements about rows in a source", "Use a dump.");
            let subject = StatementSubject::read(text);
            // The definitions of the block, and of the functions that it calls, have been applied.
            let data = data.join(";\n");
            let bodies = list_called_bodies(&mut self.source.lenient, &data);
            self.source.lenient.skip(subject, &format!("{data};\n{bodies}"), error);
        } else {
            let parts = lenient.skipped[known..].iter_mut();
            for part in parts.filter(|part| part.subject.kind == ObjectKind::Code) {
                part.text = format!("{text};\n{bodies}");
            }
        }
    }

    /// Closes the operations on files that the source does not grant, because the reader's
    /// privileges on them are fixed.
    fn close_revoked_files(&mut self) {
        let (schemas, tables): (Vec<_>, Vec<_>) =
            self.file_privileges.iter().partition(|scope| scope.objects == "schema");
        // A dump that has some grants on files has all of them.
        let is_complete = self.kind != SourceKind::Files && tables.iter().any(|it| it.is_granted);
        let objects = FullName::new("storage", "objects");
        for role in CLIENT_ROLES {
            let find_last = |scopes: &[&PrivilegeScope], privilege: &str| {
                let last = scopes.iter().rfind(|it| {
                    it.includes(privilege)
                        && (it.names_role(role) || it.is_granted && it.names_role("public"))
                });
                last.map(|it| it.is_granted)
            };
            let mut operations = ROW_OPERATIONS.to_vec();
            operations.retain(|operation| {
                find_last(&schemas, "usage") == Some(false)
                    || !find_last(&tables, operation).unwrap_or(!is_complete)
            });
            if revoke_rows(&mut self.source.lenient, &objects, &operations, &|it| it == role) {
                let reason = format!("`{role}` lacks these privileges in the source");
                let key = objects.clone();
                self.source.closures.push(AccessClosure { key, operations, reason, origin: None });
            }
        }
    }

    /// A restrictive policy also binds the members of its roles.
    fn extend_restrictive_policies(&mut self) {
        let SourceDatabase { settings, lenient, .. } = &mut self.source;
        let model = &mut lenient.reader.model;
        let policies =
            model.objects.tables_mut().values_mut().flat_map(|table| &mut table.policies);
        let policies = policies.chain(model.service_policies.values_mut().flatten());
        for policy in policies.chain(&mut model.file_policies).filter(|it| it.restrictive) {
            for caller in CLIENT_ROLES {
                let groups = list_inherited_roles(&settings.memberships, caller);
                if policy.roles.iter().any(|it| it != "public" && groups.contains(it.as_str()))
                    && policy.roles.iter().all(|role| role != caller)
                {
                    policy.roles.push(caller.to_owned());
                }
            }
        }
    }

    /// If both the database and the configuration file list schemas, only those in both lists are
    /// exposed.
    fn choose_exposed_schemas(&mut self, options: &AccessOptions) {
        let SourceDatabase { settings, lenient, .. } = &mut self.source;
        let model = &mut lenient.reader.model;
        // A block has changed the setting.
        if model.api_settings.hides_public || !model.exposed_schemas.is_empty() {
            let listed = model.api_settings.list_schemas(&model.exposed_schemas);
            settings.served_schemas = Some(listed.into_iter().map(str::to_owned).collect());
            model.exposed_schemas.clear();
            (model.api_settings.hides_public, model.api_settings.default_schema) = (false, None);
        }
        settings.exposed_schemas.clone_from(&options.exposed_schemas);
        if let Some(configured) = &options.configured_schemas {
            let served = settings.served_schemas.get_or_insert_with(|| configured.clone());
            // The others stay, so that the report names them.
            served.retain(|name| name != "public" || configured.contains(name));
            let shared = configured.iter().filter(|name| served.contains(name)).cloned();
            settings.exposed_schemas.extend(shared);
        }
    }

    fn finish(mut self, options: &AccessOptions) -> SourceDatabase {
        for (origin, text) in std::mem::take(&mut self.function_owners) {
            if self.is_definer(&StatementSubject::read(&text).key) {
                self.source.lenient.start_statement(origin);
                let error = SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "it runs with the rights of another owner",
                );
                self.source.lenient.refuse(&text, error);
            }
        }
        self.source.closures = close_skipped(&mut self.source.lenient);
        self.close_revoked_files();
        self.extend_restrictive_policies();
        self.choose_exposed_schemas(options);
        let mut source = self.source;
        source.lenient.reader.collect_routines();
        source.routines = source.list_routines();
        source.triggers = source.list_triggers();
        source.tables = source.list_tables();
        record_omitted_settings(&mut source, self.kind);
        source
    }
}
