//! Identifies what a statement is about from its first words, even if the rest is unsupported.
//!
//! For `CREATE POLICY p ON notes ...`, the action is `Create`, the kind is `Policy`, the key is
//! `public.notes` and the name is `p`. Reports use this to say what was skipped.

use aerodb_sql::{FullName, SqlResult};

use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{beginning, tokenize};
use crate::syntax::triggers::RULE_PREFIX;

/// How a table constraint starts, after its name.
const CONSTRAINT_STARTS: [&str; 6] =
    ["check", "primary key", "unique", "foreign key", "exclude using", "exclude ("];

/// The kind of object that a statement is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectKind {
    /// A function, procedure or aggregate.
    Function,
    View,
    Table,
    Sequence,
    Type,
    Column,
    Check,
    /// A key, an exclusion constraint or a unique index.
    Constraint,
    /// An index that is not unique.
    Index,
    Trigger,
    Rule,
    Policy,
    Schema,
    Extension,
    /// A role, its members, or the settings of a role or database.
    Role,
    /// Something that can be skipped without granting any access, such as a publication.
    Inert,
    /// A block, a query or a call, which can execute any statement.
    Code,
    Other,
}

/// What a statement does to its object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StatementAction {
    Create,
    Alter,
    Drop,
    Grant,
    Revoke,
    SetOwner,
    Other,
}

/// The object of a statement. If it has several, this is the first one or none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StatementSubject {
    pub(crate) action: StatementAction,
    pub(crate) kind: ObjectKind,
    /// The object, or the table that it is a part of. A schema has an empty name.
    pub(crate) key: FullName,
    /// The name of a part, an extension or a new owner, or the parameters of a function.
    pub(crate) name: String,
}

impl ObjectKind {
    /// Whether this is a standalone object in a schema, as opposed to a part of a table.
    pub(crate) fn is_whole(self) -> bool {
        matches!(self, Self::Function | Self::View | Self::Table | Self::Sequence | Self::Type)
    }

    /// Functions, types and relations have separate namespaces. This returns one kind for each.
    pub(super) fn find_namespace(self) -> Self {
        if matches!(self, Self::Function | Self::Type) { self } else { Self::Table }
    }

    /// Groups checks, indexes and other constraints, because `DROP` does not tell them apart.
    pub(super) fn find_family(self) -> Self {
        if matches!(self, Self::Check | Self::Index) { Self::Constraint } else { self }
    }
}

impl StatementSubject {
    /// The subject of the statement that creates an object.
    pub(crate) fn new(kind: ObjectKind, key: &FullName, name: &str) -> Self {
        Self { action: StatementAction::Create, kind, key: key.clone(), name: name.to_owned() }
    }

    pub(crate) fn read(text: &str) -> Self {
        let unnamed = Self::new(ObjectKind::Other, &FullName::new("public", String::new()), "");
        let mut subject = Self { action: StatementAction::Other, ..unnamed };
        let tokens = tokenize(text);
        // A statement that cannot be read further keeps what is known so far.
        let _ = subject.read_statement(&mut StatementCursor::new(text, &tokens));
        subject
    }

    pub(crate) fn is(&self, action: StatementAction, kind: ObjectKind) -> bool {
        self.action == action && self.kind == kind
    }

    /// How a report names it. `text` is the statement.
    pub(crate) fn describe(&self, text: &str) -> String {
        let Self { key: FullName { schema, name: object }, name, .. } = self;
        match self.kind {
            _ if matches!(self.action, StatementAction::Grant | StatementAction::Revoke) => {
                beginning(text)
            }
            ObjectKind::Function => format!("function {object}"),
            ObjectKind::View => format!("view {object}"),
            ObjectKind::Table => format!("table {schema}.{object}"),
            ObjectKind::Sequence => format!("sequence {object}"),
            ObjectKind::Type => format!("type {object}"),
            ObjectKind::Schema => format!("schema {schema}"),
            ObjectKind::Extension => format!("extension {name}"),
            _ if name.is_empty() || self.action == StatementAction::SetOwner => beginning(text),
            ObjectKind::Column => format!("column {name}"),
            ObjectKind::Check => format!("check {name}"),
            ObjectKind::Constraint => format!("constraint {name}"),
            ObjectKind::Index => format!("index {name}"),
            ObjectKind::Policy => format!("policy {name:?}"),
            ObjectKind::Rule => format!("rule {name} on {schema}.{object}"),
            ObjectKind::Trigger => match name.strip_prefix(RULE_PREFIX) {
                Some(rule) => format!("rule {rule} on {schema}.{object}"),
                None => format!("trigger {name} on {schema}.{object}"),
            },
            _ => beginning(text),
        }
    }

    fn read_statement(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        if cursor.eat("alter default privileges") {
            self.action = StatementAction::Revoke;
            while let Some(clause) = cursor.eat_any(&["for role", "for user", "in schema"]) {
                let names = cursor.read_list(StatementCursor::read_name)?;
                if let ("in schema", [schema]) = (clause, &names[..]) {
                    self.key.schema.clone_from(schema);
                }
            }
            if cursor.is_at("grant") {
                self.action = StatementAction::Grant;
                self.kind = ObjectKind::Inert;
            }
            return Ok(());
        }
        let verbs = ["create", "alter", "drop", "grant", "revoke", "do", "select", "call"];
        self.action = match cursor.eat_any(&verbs) {
            Some("create") => StatementAction::Create,
            Some("alter") => StatementAction::Alter,
            Some("drop") => StatementAction::Drop,
            Some("grant") => StatementAction::Grant,
            Some("revoke") => StatementAction::Revoke,
            Some(_) => {
                self.kind = ObjectKind::Code;
                return Ok(());
            }
            None => return Ok(()),
        };
        if matches!(self.action, StatementAction::Grant | StatementAction::Revoke) {
            return self.read_privilege_object(cursor);
        }
        let result = self.read_object(cursor);
        if self.action == StatementAction::Alter
            && let Some(role) = self.read_new_owner(*cursor)
        {
            self.action = StatementAction::SetOwner;
            self.name = role;
        }
        result
    }

    /// Reads `OWNER TO`, if that is the only action of the statement.
    fn read_new_owner(&self, mut cursor: StatementCursor<'_>) -> Option<String> {
        // The names of these kinds have not been read.
        if matches!(self.kind, ObjectKind::Role | ObjectKind::Inert | ObjectKind::Other) {
            cursor.take_until(&["owner to"]);
        }
        cursor.expect("owner to").ok()?;
        let role = cursor.read_name().ok()?;
        cursor.is_done().then_some(role)
    }

    /// Reads what follows `CREATE`, `ALTER` or `DROP`.
    fn read_object(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.eat("or replace");
        if cursor.eat_any(&["temporary", "temp"]).is_some() {
            self.kind = ObjectKind::Inert;
            return Ok(());
        }
        let modifiers =
            ["unique", "constraint", "foreign", "materialized", "recursive", "unlogged"];
        let modifier = cursor.eat_any(&modifiers);
        let word = cursor.read_name()?;
        cursor.eat("concurrently");
        cursor.eat_any(&["if not exists", "if exists"]);
        cursor.eat("only");
        self.kind = match word.as_str() {
            "aggregate" | "function" | "procedure" | "routine" => ObjectKind::Function,
            "table" if modifier == Some("foreign") => ObjectKind::View,
            "table" => ObjectKind::Table,
            "view" => ObjectKind::View,
            "sequence" => ObjectKind::Sequence,
            "domain" | "type" => ObjectKind::Type,
            "index" if modifier == Some("unique") => ObjectKind::Constraint,
            "index" => ObjectKind::Index,
            "trigger" => ObjectKind::Trigger,
            "rule" => ObjectKind::Rule,
            "policy" => ObjectKind::Policy,
            "schema" => ObjectKind::Schema,
            "extension" => ObjectKind::Extension,
            "database" | "group" | "role" | "user" => ObjectKind::Role,
            "event" | "publication" | "statistics" => ObjectKind::Inert,
            _ => ObjectKind::Other,
        };
        match self.kind {
            ObjectKind::Role | ObjectKind::Inert | ObjectKind::Other => {}
            ObjectKind::Schema => self.key.schema = cursor.read_name()?,
            ObjectKind::Extension => self.name = cursor.read_name()?,
            ObjectKind::Index if self.action != StatementAction::Create => {
                self.key = cursor.read_key()?;
                self.name.clone_from(&self.key.name);
            }
            kind if kind.is_whole() => {
                self.key = cursor.read_key()?;
                if kind == ObjectKind::Function {
                    self.name = read_parameters(cursor);
                } else if kind == ObjectKind::Table && self.action == StatementAction::Alter {
                    self.read_table_action(*cursor)?;
                }
            }
            _ => {
                if !cursor.is_at("on") {
                    self.name = cursor.read_label()?;
                }
                let is_new_rule = self.is(StatementAction::Create, ObjectKind::Rule);
                let keyword = if is_new_rule { "to" } else { "on" };
                cursor.tokens.take_until(&[keyword]);
                cursor.expect(keyword)?;
                cursor.eat("only");
                self.key = cursor.read_key()?;
            }
        }
        Ok(())
    }

    /// Narrows the subject of an `ALTER TABLE` with one action to the part that it changes.
    fn read_table_action(&mut self, mut cursor: StatementCursor<'_>) -> SqlResult<()> {
        let mut rest = cursor;
        rest.take_until(&[","]);
        if rest.is_at(",") {
            return Ok(());
        }
        if cursor.eat("add") {
            self.action = StatementAction::Create;
            if cursor.eat("constraint") {
                self.name = cursor.read_name()?;
            }
            self.kind = match cursor.eat_any(&CONSTRAINT_STARTS) {
                Some("check") => ObjectKind::Check,
                None if self.name.is_empty() => ObjectKind::Column,
                _ => ObjectKind::Constraint,
            };
            if self.kind != ObjectKind::Column {
                return Ok(());
            }
        } else if let Some(verb) = cursor.eat_any(&["drop", "alter", "validate"]) {
            if verb == "drop" {
                self.action = StatementAction::Drop;
            }
            let is_constraint = cursor.eat("constraint");
            self.kind = if is_constraint { ObjectKind::Constraint } else { ObjectKind::Column };
        } else if cursor.eat_any(&["enable", "disable"]).is_some() {
            cursor.eat_any(&["always", "replica"]);
            self.kind = match cursor.eat_any(&["trigger", "rule"]) {
                Some("trigger") => ObjectKind::Trigger,
                Some(_) => ObjectKind::Rule,
                None => return Ok(()),
            };
        } else {
            return Ok(());
        }
        cursor.eat("column");
        cursor.eat_any(&["if not exists", "if exists"]);
        self.name = cursor.read_name()?;
        Ok(())
    }

    /// Reads what follows `GRANT` or `REVOKE`.
    fn read_privilege_object(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        cursor.tokens.take_until(&["on"]);
        if !cursor.eat("on") {
            self.kind = ObjectKind::Role;
            return Ok(());
        }
        let of_server = ["database", "foreign", "language", "large object", "tablespace"];
        if cursor.eat_any(&of_server).is_some() {
            self.kind = ObjectKind::Inert;
            return Ok(());
        }
        cursor.tokens = cursor.tokens.take_until(&["to", "from"]);
        if cursor.tokens.split(",").len() > 1 {
            return Ok(());
        }
        if cursor.eat("all") {
            cursor.tokens.take_until(&["schema"]);
        }
        let kinds =
            ["schema", "function", "procedure", "routine", "sequence", "domain", "type", "table"];
        self.kind = match cursor.eat_any(&kinds) {
            Some("schema") => {
                (self.kind, self.key.schema) = (ObjectKind::Schema, cursor.read_name()?);
                return Ok(());
            }
            Some("table") | None => ObjectKind::Table,
            Some("sequence") => ObjectKind::Sequence,
            Some("domain" | "type") => ObjectKind::Type,
            Some(_) => ObjectKind::Function,
        };
        self.key = cursor.read_key()?;
        Ok(())
    }
}

/// The parameters of a function as they are written, without their defaults.
fn read_parameters(cursor: &mut StatementCursor<'_>) -> String {
    let mut words = Vec::new();
    for mut parameter in cursor.tokens.parenthesized().unwrap_or_default() {
        let declared = parameter.take_until(&["default", "="]);
        words.extend(declared.0.iter().map(|token| token.text.as_str()));
    }
    words.join(" ")
}

/// The names of the columns in a `CREATE TABLE` statement, which need not be supported.
pub(crate) fn list_column_names(text: &str) -> Option<Vec<String>> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    cursor.eat_any(&["create table", "create unlogged table"])?;
    cursor.eat("if not exists");
    cursor.read_key().ok()?;
    let items = cursor.read_group(|cursor| Ok(cursor.take_until(&[","]))).ok()?;
    let parts =
        items.iter().map(|item| StatementSubject::read(&format!("alter table t add {item}")));
    Some(
        parts
            .filter(|it| it.kind == ObjectKind::Column && !it.name.is_empty())
            .map(|it| it.name)
            .collect(),
    )
}

/// The table and the actions of an `ALTER TABLE` statement.
pub(super) fn split_alteration(text: &str) -> Option<(FullName, Vec<std::ops::Range<usize>>)> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    if !cursor.eat("alter table") {
        return None;
    }
    cursor.eat("if exists");
    cursor.eat("only");
    let key = cursor.read_key().ok()?;
    let actions = cursor.read_list(|cursor| Ok(take_item(cursor))).ok()?;
    cursor.is_done().then_some((key, actions))
}

/// The bytes of the next item of a list.
pub(super) fn take_item(cursor: &mut StatementCursor<'_>) -> std::ops::Range<usize> {
    let start = cursor.offset();
    start..start + cursor.take_until(&[","]).len()
}

/// The schema and name of the table, function or other object that a definition is about.
pub fn find_defined_object(statement: &str) -> FullName {
    StatementSubject::read(statement).key
}
