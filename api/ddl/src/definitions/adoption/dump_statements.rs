//! Finds the statements of a dump that define the app, and the object that each one is about.

use std::collections::BTreeSet;

use super::ObjectKey;
use super::routines::{is_named, list_relations};
use crate::SqlStatement;
use crate::definitions::names::is_app_schema;
use crate::definitions::statements::beginning;
use crate::definitions::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};

/// How the statements start that define nothing, or that concern the server or the session.
const IGNORED_STARTS: [&str; 23] = [
    "\\",
    "alter database",
    "alter event trigger",
    "alter large object",
    "alter role",
    "alter user",
    "analyze",
    "begin",
    "comment",
    "commit",
    "create database",
    "create role",
    "create user",
    "insert",
    "notify",
    "refresh",
    "security label",
    "select pg_catalog . lo_close",
    "select pg_catalog . lo_create",
    "select pg_catalog . lo_open",
    "select pg_catalog . lowrite",
    "select pg_catalog . setval",
    "select setval",
];
/// The settings that can change what later statements mean.
const MEANINGFUL_SETTINGS: [&str; 4] =
    ["authorization", "role", "search_path", "standard_conforming_strings"];
/// The roles that stand for the owner of all objects.
const OWNERS: [&str; 3] = ["pg_database_owner", "postgres", "supabase_admin"];

/// What a statement is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ObjectKind {
    /// A function, procedure or aggregate.
    Function,
    /// A view, or one of its triggers or indexes.
    View,
    /// A table or a type.
    Table,
    Trigger,
    Policy,
    /// An index that is not unique.
    Index,
    Extension,
    Schema,
    /// Something whose omission opens nothing, such as a publication.
    Inert,
    Other,
}

/// What a statement does to its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StatementAction {
    Create,
    Grant,
    Revoke,
    SetOwner(String),
    Alter,
}

/// A definition in a dump.
#[derive(Debug)]
pub(super) struct DumpStatement<'d> {
    pub(super) source: &'d SqlStatement,
    pub(super) action: StatementAction,
    pub(super) kind: ObjectKind,
    /// The object, or the table of a trigger, policy or index. A schema has an empty name.
    pub(super) key: ObjectKey,
    /// The name of a trigger, policy, index or extension.
    pub(super) name: String,
    /// The functions that it names, including those in a function's body.
    pub(super) calls: Vec<WrittenName>,
    /// The tables and views that it reads or writes.
    pub(super) relations: Vec<WrittenName>,
    /// It creates a function that can catch errors.
    pub(super) has_handler: bool,
    /// It makes a function `SECURITY DEFINER`.
    is_definer: bool,
}

impl DumpStatement<'_> {
    /// Whether it needs the function or view that `other` is about.
    pub(super) fn uses(&self, other: &Self) -> bool {
        let names = if other.kind == ObjectKind::Function { &self.calls } else { &self.relations };
        names.iter().any(|written| is_named(written, &other.key))
    }

    /// How the report names it.
    pub(super) fn name_subject(&self) -> String {
        match self.kind {
            _ if self.action == StatementAction::Grant => beginning(&self.source.text),
            ObjectKind::Function => format!("function {}", self.key.1),
            ObjectKind::View => format!("view {}", self.key.1),
            ObjectKind::Index => format!("index {}", self.name),
            ObjectKind::Extension => format!("extension {}", self.name),
            ObjectKind::Trigger => format!("trigger {} on {}", self.name, self.key.1),
            ObjectKind::Policy => format!("policy {:?} on {}", self.name, self.key.1),
            _ => beginning(&self.source.text),
        }
    }

    /// Whether it belongs to the app, although its object is in one of Supabase's schemas.
    fn extends_service(&self) -> bool {
        let is_users = self.key.0 == "auth" && self.key.1 == "users";
        match self.kind {
            ObjectKind::Policy => matches!(self.key.0.as_str(), "auth" | "realtime" | "storage"),
            ObjectKind::Trigger => is_users || self.runs_app_function(),
            ObjectKind::Table if self.action == StatementAction::Alter => {
                let tokens = tokenize(&self.source.text);
                let is_objects = self.key.0 == "storage" && self.key.1 == "objects";
                (is_users || is_objects) && TokenCursor(&tokens).contains("trigger")
            }
            _ => false,
        }
    }

    /// Whether a trigger calls one of the app's functions or a webhook.
    fn runs_app_function(&self) -> bool {
        let tokens = tokenize(&self.source.text);
        TokenCursor(&tokens).after_each("execute").any(|mut call| {
            call.eat_any(&["function", "procedure"])
                && call.qualified_name().map(WrittenName::resolve).is_some_and(|(schema, _)| {
                    is_app_schema(&schema) || schema == "supabase_functions"
                })
        })
    }
}

/// The app's definitions, in an order in which they can be applied. `None` if `source` is a history
/// of changes, as migration files are, and not the description of one state.
pub(super) fn select_statements(source: &[SqlStatement]) -> Option<Vec<DumpStatement<'_>>> {
    let (mut statements, mut has_created) = (Vec::new(), false);
    for statement in source {
        let tokens = tokenize(&statement.text);
        let cursor = TokenCursor(&tokens);
        // `pg_dump --clean` starts by dropping everything.
        let cleans = cursor.starts_with("drop") || cursor.starts_with("alter table");
        if is_ignored(cursor) || (cleans && !has_created) {
            continue;
        }
        let read = read_statement(statement, cursor)?;
        has_created |= read.action == StatementAction::Create;
        statements.push(read);
    }
    let list_keys = |is_wanted: fn(&DumpStatement<'_>) -> bool| -> BTreeSet<ObjectKey> {
        statements.iter().filter(|it| is_wanted(it)).map(|it| it.key.clone()).collect()
    };
    let created = list_keys(|it| it.action == StatementAction::Create);
    let views = list_keys(|it| it.kind == ObjectKind::View);
    let definers = list_keys(|it| it.is_definer);
    let (mut own, mut service): (Vec<DumpStatement<'_>>, Vec<DumpStatement<'_>>) =
        Default::default();
    for mut statement in statements {
        use ObjectKind::{Function, Index, Other, Schema, Table, Trigger, View};
        if !is_app_schema(&statement.key.0) {
            let is_repeated = service.iter().any(|it| it.source.text == statement.source.text);
            if statement.extends_service() && !is_repeated {
                service.push(statement);
            }
            continue;
        }
        if matches!(statement.kind, Table | Trigger | Index | Other)
            && views.contains(&statement.key)
        {
            statement.kind = View;
        }
        let is_needed = match (&statement.action, statement.kind) {
            (StatementAction::Create, Schema) => statement.key.0 != "public",
            // A dump also lists the privileges on the objects of extensions.
            (StatementAction::Grant | StatementAction::Revoke, Function | Table) => {
                created.contains(&statement.key)
            }
            (StatementAction::SetOwner(owner), kind) => {
                let runs_as_owner =
                    kind == View || (kind == Function && definers.contains(&statement.key));
                matches!(owner.as_str(), "anon" | "authenticated")
                    || (runs_as_owner && !OWNERS.contains(&owner.as_str()))
            }
            _ => true,
        };
        own.extend(is_needed.then_some(statement));
    }
    // These come from a file of their own, which can precede the functions that they call.
    own.extend(service);
    Some(own)
}

fn is_ignored(mut statement: TokenCursor<'_>) -> bool {
    if statement.eat_any(&["set local", "set session", "set", "reset"]) {
        return !statement.name().is_some_and(|name| MEANINGFUL_SETTINGS.contains(&name));
    }
    if statement.eat_any(&["grant", "revoke"]) {
        // Without an object, it is about the members of a role.
        statement.take_until(&["on"]);
        let objects = ["on database", "on foreign", "on language", "on large object"];
        return statement.0.is_empty() || statement.eat_any(&objects);
    }
    if statement.eat("select pg_catalog . set_config") {
        return statement.literals().eq(["search_path", ""]);
    }
    if statement.eat("create event trigger") {
        let mut schemas = statement.calls().filter_map(|call| call.schema);
        return schemas.any(|schema| !is_app_schema(&schema));
    }
    // `pg_dump --disable-triggers` surrounds the rows of each table with these.
    if statement.starts_with("alter table") && statement.contains("trigger all") {
        return !statement.contains(",");
    }
    statement.0.is_empty() || statement.eat_any(&IGNORED_STARTS)
}

fn read_statement<'d>(
    source: &'d SqlStatement,
    whole: TokenCursor<'_>,
) -> Option<DumpStatement<'d>> {
    let mut cursor = whole;
    let action = match cursor.name()? {
        "create" => StatementAction::Create,
        "grant" => StatementAction::Grant,
        "revoke" => StatementAction::Revoke,
        "alter" if whole.contains("rename") || whole.contains("set schema") => return None,
        "alter" if whole.starts_with("alter default privileges") && whole.contains("grant") => {
            if whole.contains("revoke") {
                StatementAction::Revoke
            } else {
                StatementAction::Grant
            }
        }
        "alter" | "set" | "reset" => match whole.0 {
            [.., owner, to, role] if owner.is("owner") && to.is("to") && !whole.contains(",") => {
                StatementAction::SetOwner(role.text.clone())
            }
            // The commas of a function's arguments do not separate actions.
            [.., end, owner, to, role] if end.is(")") && owner.is("owner") && to.is("to") => {
                StatementAction::SetOwner(role.text.clone())
            }
            _ => StatementAction::Alter,
        },
        _ => return None,
    };
    let (kind, key, name) = if whole.starts_with("grant") || whole.starts_with("revoke") {
        read_privilege_object(cursor).map(|(kind, key)| (kind, key, String::new()))
    } else {
        read_object(cursor).filter(|_| whole.starts_with("create") || whole.starts_with("alter"))
    }
    .unwrap_or((ObjectKind::Other, name_schema("public"), String::new()));
    // Default privileges affect only objects that are created later.
    let is_default = action == StatementAction::Grant && whole.starts_with("alter");
    let kind = if is_default { ObjectKind::Inert } else { kind };
    let mut code: Vec<SqlToken> = Vec::new();
    if matches!(action, StatementAction::Create | StatementAction::Alter) {
        code.extend_from_slice(whole.0);
        code.extend(whole.literals().filter(|_| kind == ObjectKind::Function).flat_map(tokenize));
    }
    Some(DumpStatement {
        source,
        action,
        kind,
        key,
        name,
        calls: TokenCursor(&code).calls().collect(),
        relations: list_relations(&code),
        has_handler: TokenCursor(&code).contains("exception when"),
        is_definer: whole.contains("security definer"),
    })
}

fn name_schema(schema: &str) -> ObjectKey {
    (schema.to_owned(), String::new())
}

/// Reads what follows `CREATE` or `ALTER`.
fn read_object(mut cursor: TokenCursor<'_>) -> Option<(ObjectKind, ObjectKey, String)> {
    if cursor.eat("default privileges") {
        let mut schemas = cursor.after_each("in schema").next()?;
        let schema = schemas.name().filter(|_| !schemas.starts_with(","))?;
        return Some((ObjectKind::Other, name_schema(schema), String::new()));
    }
    cursor.eat("or replace");
    let is_unique = cursor.eat("unique");
    cursor.eat_any(&["constraint", "foreign", "materialized", "recursive", "unlogged"]);
    let word = cursor.name()?;
    cursor.eat("concurrently");
    cursor.eat_any(&["if not exists", "if exists"]);
    cursor.eat("only");
    let kind = match word {
        "aggregate" | "function" | "procedure" | "routine" => ObjectKind::Function,
        "domain" | "table" | "type" => ObjectKind::Table,
        "view" => ObjectKind::View,
        "trigger" => ObjectKind::Trigger,
        "policy" => ObjectKind::Policy,
        "index" if !is_unique => ObjectKind::Index,
        "schema" => return Some((ObjectKind::Schema, name_schema(cursor.name()?), String::new())),
        "extension" => {
            return Some((ObjectKind::Extension, name_schema("public"), cursor.name()?.to_owned()));
        }
        "event" | "publication" | "statistics" => {
            return Some((ObjectKind::Inert, name_schema("public"), String::new()));
        }
        _ => ObjectKind::Other,
    };
    let mut name = String::new();
    if matches!(word, "index" | "policy" | "trigger") && cursor.contains("on") {
        name.push_str(cursor.take_until(&["on"]).name().unwrap_or_default());
        cursor.eat_any(&["on only", "on"]);
    }
    Some((kind, cursor.qualified_name()?.resolve(), name))
}

/// Reads what follows `GRANT` or `REVOKE`. `None` if it has several objects.
fn read_privilege_object(mut cursor: TokenCursor<'_>) -> Option<(ObjectKind, ObjectKey)> {
    cursor.take_until(&["on"]);
    cursor.eat("on");
    let [mut object] = cursor.take_until(&["to", "from"]).split(",")[..] else { return None };
    if object.eat("all") {
        object.take_until(&["schema"]);
    }
    if object.eat("schema") {
        return Some((ObjectKind::Schema, name_schema(object.name()?)));
    }
    let kind = if object.eat_any(&["function", "procedure", "routine"]) {
        ObjectKind::Function
    } else if object.eat("sequence") {
        ObjectKind::Other
    } else {
        object.eat_any(&["domain", "table", "type"]);
        ObjectKind::Table
    };
    Some((kind, object.qualified_name()?.resolve()))
}
