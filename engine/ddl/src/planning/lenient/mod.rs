//! The lenient mode of [`DefinitionReader`], which skips a refused statement instead of stopping.
//!
//! A refused table is defined part by part ([`salvage`]), and [`settle`] removes what the planner
//! would refuse after the last statement. This mode only records what it skips. The caller must
//! close the access that the skipped parts restrict.
//!
//! `aerodb move` uses it to migrate as much of a database as possible, and `aerodb check` to
//! explain one error by an earlier one. Skipped objects are tracked through later renames and
//! drops, so that the report lists only those that the final schema lacks.

mod salvage;
mod settle;
mod subject;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::base::sqlstate;
use aerodb_sql::{CodeFacts, FullName, SqlError, SqlResult, SqlState, contain_panics};

pub use subject::find_defined_object;
pub(crate) use subject::{ObjectKind, StatementAction, StatementSubject, list_column_names};

use crate::commands::blocks::BlockContext;
use crate::commands::reader::DefinitionReader;
use crate::commands::script::{ScriptStatement, StatementKind, classify_statement};
use crate::commands::type_changes::read_new_key;
use crate::model::is_key;
use crate::model::names::is_app_schema;
use crate::model::roles::is_built_in;
use crate::model::table_parts::{PolicyStatement, ROW_OPERATIONS};
use crate::rendering::{quote_key, render_policy};
use crate::syntax::cursor::{START, StatementCursor, refuse};
use crate::syntax::tokens::{TokenCursor, flatten_tokens, tokenize};
use crate::translation::is_policy_role;
use subject::split_alteration;

/// A statement, or a part of a table, that is not in the model.
#[derive(Clone, Debug)]
pub(crate) struct SkippedPart {
    pub(crate) subject: StatementSubject,
    /// The index of its statement.
    pub(crate) origin: usize,
    /// A statement that defines it.
    pub(crate) text: String,
    /// The position is relative to the statement `origin`.
    pub(crate) error: SqlError,
    /// The skipped object that it needs, if that is why it is skipped.
    pub(crate) cause: Option<String>,
    /// No later statement has dropped or replaced its object.
    pub(crate) is_current: bool,
}

#[derive(Clone)]
pub(crate) struct LenientReader {
    pub(crate) reader: DefinitionReader,
    pub(crate) context: BlockContext,
    /// Whether the statements describe another database, whose rows will be copied. `DO` blocks
    /// cannot see those rows, and a refused table remains as a collection without SQL.
    pub(crate) has_foreign_rows: bool,
    pub(crate) skipped: Vec<SkippedPart>,
    /// The written types of the columns that are defined as text, by table and column.
    pub(crate) replaced_types: BTreeMap<(FullName, String), String>,
    /// The index of the statement that defined each object, by kind, relation and name of the part.
    origins: BTreeMap<(ObjectKind, FullName, String), usize>,
    /// The index of the latest statement.
    origin: usize,
}

impl SkippedPart {
    pub(crate) fn describe(&self) -> String {
        self.subject.describe(&self.text)
    }
}

impl LenientReader {
    pub(crate) fn new(reader: DefinitionReader) -> Self {
        Self {
            reader,
            context: BlockContext::default(),
            has_foreign_rows: false,
            skipped: Vec::new(),
            replaced_types: BTreeMap::new(),
            origins: BTreeMap::new(),
            origin: 0,
        }
    }

    /// Attributes what follows to the statement with the index `origin`.
    pub(crate) fn start_statement(&mut self, origin: usize) {
        self.origin = origin;
        self.reader.origin = Some(origin);
    }

    /// Applies as much of a statement as possible. Returns its data statements, which are not run.
    pub(crate) fn read(&mut self, text: &str) -> Vec<String> {
        let subject = self.identify(text);
        if subject.is(StatementAction::Create, ObjectKind::Policy)
            && let Some(policies) = self.edit_policies(&subject.key)
        {
            // Remove the placeholder of a skipped policy, so that its name is free again.
            policies.retain(|it| it.name != subject.name || it.unknown.is_none());
        }
        self.try_apply(text).unwrap_or_else(|error| {
            if !self.salvage(text, &error) {
                self.refuse(text, error);
            }
            Vec::new()
        })
    }

    /// Applies a statement entirely or not at all. Returns its data statements, which are not run.
    pub(crate) fn try_apply(&mut self, text: &str) -> SqlResult<Vec<String>> {
        let (kind, command) = classify_statement(text);
        // The state is copied for rollback. That is skipped for statements that are harmless when
        // applied in part, because a dump has thousands of them.
        let needs_copy = !matches!(command.as_str(), "grant" | "revoke" | "comment");
        let saved = needs_copy.then(|| (self.reader.clone(), self.context.clone()));
        let statement =
            ScriptStatement { text, position: START, kind, command: command.to_uppercase() };
        let effects = self.expand(&statement);
        if let Some(saved) = saved
            && effects.is_err()
        {
            (self.reader, self.context) = saved;
        }
        let (definitions, data): (Vec<_>, Vec<_>) = effects?
            .into_iter()
            .partition(|it| classify_statement(it).0 == StatementKind::Definition);
        definitions.iter().for_each(|definition| self.follow(definition));
        Ok(data)
    }

    fn expand(&mut self, statement: &ScriptStatement<'_>) -> SqlResult<Vec<String>> {
        self.reader.units = 0;
        self.context.row_assumptions = 0;
        let effects = contain_panics(|| self.reader.expand_statement(statement, &mut self.context));
        let effects = effects?.unwrap_or_else(|| vec![statement.text.to_owned()]);
        if self.has_foreign_rows && self.context.row_assumptions > 0 {
            let what = "a block whose definitions depend on rows";
            return Err(refuse(what, "Migrate from a dump of the database, or from its URL."));
        }
        Ok(effects)
    }

    /// The subject of a statement. Statements about tables can also name views.
    pub(crate) fn identify(&self, text: &str) -> StatementSubject {
        let mut subject = StatementSubject::read(text);
        let is_view = || {
            self.reader.model.views().contains_key(&subject.key)
                || self.list_current(ObjectKind::View).any(|it| it.subject.key == subject.key)
        };
        if subject.kind == ObjectKind::Table
            && subject.action != StatementAction::Create
            && is_view()
        {
            subject.kind = ObjectKind::View;
        }
        subject
    }

    /// The skipped parts of one kind that no later statement has dropped or replaced.
    pub(crate) fn list_current(&self, kind: ObjectKind) -> impl Iterator<Item = &SkippedPart> {
        self.skipped.iter().filter(move |it| it.is_current && it.subject.kind == kind)
    }

    /// The index of the statement that defined an object.
    pub(crate) fn find_origin(&self, subject: &StatementSubject) -> usize {
        let key = (subject.kind.find_family(), subject.key.clone(), subject.name.clone());
        let of_table = || self.reader.model.tables().get(&subject.key)?.origin;
        self.origins.get(&key).copied().or_else(of_table).unwrap_or(self.origin)
    }

    /// Records that the current statement, or the part of it that `text` defines, is refused.
    pub(crate) fn refuse(&mut self, text: &str, error: SqlError) {
        let subject = self.identify(text);
        let cause = self.find_cause(&subject, text, &error);
        let is_obsolete = subject.action == StatementAction::Drop
            && (self.forget_dropped(&subject, text) || self.lacks_policy(&subject));
        if subject.action == StatementAction::Create {
            self.forget_replaced(&subject);
        }
        let origin = self.origin;
        let text = text.to_owned();
        let part = SkippedPart { subject, origin, text, error, cause, is_current: !is_obsolete };
        if part.subject.kind == ObjectKind::Policy && part.subject.action != StatementAction::Drop {
            self.refuse_policy(part);
        } else {
            self.skipped.push(part);
        }
    }

    /// Records that an object of an earlier statement is left out. The caller removes it.
    pub(crate) fn skip(&mut self, subject: StatementSubject, text: &str, mut error: SqlError) {
        error.position = None;
        let origin = self.find_origin(&subject);
        let cause = self.find_cause(&subject, text, &error);
        let part =
            SkippedPart { subject, origin, text: text.to_owned(), error, cause, is_current: true };
        if part.subject.kind == ObjectKind::Policy {
            self.close_policy(part);
        } else {
            self.skipped.push(part);
        }
    }

    /// Guesses which skipped object explains `error`: the latest one that `text` names and whose
    /// kind fits the SQLSTATE.
    pub(crate) fn find_cause(
        &self,
        subject: &StatementSubject,
        text: &str,
        error: &SqlError,
    ) -> Option<String> {
        let tokens = flatten_tokens(text);
        let names: BTreeSet<&str> = tokens.iter().filter_map(|token| token.name()).collect();
        let code = error.code;
        // The refusal of a policy has one code, whatever it lacks.
        let is_policy =
            subject.kind == ObjectKind::Policy && code == sqlstate::FEATURE_NOT_SUPPORTED;
        let explains = |part: &&SkippedPart| {
            let StatementSubject { action, kind, key, name } = &part.subject;
            let lacks = |expected: SqlState, name: &str| {
                (code == expected || is_policy) && names.contains(name)
            };
            match kind {
                ObjectKind::Code => {
                    let object_name =
                        if subject.kind.is_whole() { &subject.key.name } else { &subject.name };
                    matches!(
                        code,
                        sqlstate::UNDEFINED_TABLE
                            | sqlstate::UNDEFINED_COLUMN
                            | sqlstate::UNDEFINED_OBJECT
                            | sqlstate::UNDEFINED_FUNCTION
                    ) && subject.action != StatementAction::Create
                        && flatten_tokens(&part.text).iter().any(|it| it.text == *object_name)
                }
                _ if *action != StatementAction::Create => false,
                ObjectKind::Function => lacks(sqlstate::UNDEFINED_FUNCTION, &key.name),
                ObjectKind::Table | ObjectKind::View | ObjectKind::Sequence => {
                    lacks(sqlstate::UNDEFINED_TABLE, &key.name)
                        || (*key == subject.key && subject.action != StatementAction::Create)
                }
                ObjectKind::Type => lacks(sqlstate::UNDEFINED_OBJECT, &key.name),
                ObjectKind::Schema => {
                    code == sqlstate::INVALID_SCHEMA_NAME && names.contains(key.schema.as_str())
                }
                _ => {
                    code == sqlstate::UNDEFINED_OBJECT && !name.is_empty() && *name == subject.name
                }
            }
        };
        self.skipped.iter().rev().filter(|it| it.is_current).find(explains).map(|it| it.describe())
    }

    /// Updates the origins and the skipped parts after the definition `text` has been applied.
    pub(crate) fn follow(&mut self, text: &str) {
        let statements = match split_alteration(text) {
            Some((key, actions)) => {
                let table = quote_key(&key);
                actions.into_iter().map(|it| format!("alter table {table} {}", &text[it])).collect()
            }
            None => vec![text.to_owned()],
        };
        for text in statements {
            let subject = self.identify(&text);
            let origin_key =
                (subject.kind.find_family(), subject.key.clone(), subject.name.clone());
            match subject.action {
                StatementAction::Create => {
                    self.forget_replaced(&subject);
                    self.origins.insert(origin_key, self.origin);
                }
                StatementAction::Alter if subject.kind.is_whole() => {
                    self.follow_rename(&subject, &text);
                }
                StatementAction::Alter => {
                    self.origins.insert(origin_key, self.origin);
                }
                StatementAction::Drop => {
                    self.forget_dropped(&subject, &text);
                    self.origins.remove(&origin_key);
                }
                _ => continue,
            }
            let Some(table) = self.reader.model.tables().get(&subject.key) else { continue };
            let checks = table.checks.iter().map(|it| &it.name);
            let keys = table.foreign_keys.iter().map(|it| &it.name);
            let indexes = table.indexes.iter().map(|it| &it.name);
            let parts = checks.chain(keys).chain(indexes).map(|it| (ObjectKind::Constraint, it));
            for (kind, name) in
                parts.chain(table.columns.iter().map(|it| (ObjectKind::Column, &it.name)))
            {
                self.origins
                    .entry((kind, subject.key.clone(), name.clone()))
                    .or_insert(self.origin);
            }
        }
    }

    fn follow_rename(&mut self, subject: &StatementSubject, text: &str) {
        let tokens = tokenize(text);
        let mut cursor = StatementCursor::new(text, &tokens);
        cursor.eat_any(&["alter materialized", "alter foreign", "alter"]);
        cursor.tokens.name();
        cursor.eat("if exists");
        cursor.eat("only");
        cursor.tokens.qualified_name();
        cursor.tokens.parenthesized();
        let Ok(Some(to)) = read_new_key(&mut cursor, &subject.key) else { return };
        let namespace = subject.kind.find_namespace();
        let rename = |kind: ObjectKind, key: &mut FullName| {
            if kind.find_namespace() == namespace && *key == subject.key {
                key.clone_from(&to);
            }
        };
        self.skipped.iter_mut().for_each(|it| rename(it.subject.kind, &mut it.subject.key));
        for ((kind, mut key, name), origin) in std::mem::take(&mut self.origins) {
            rename(kind, &mut key);
            self.origins.insert((kind, key, name), origin);
        }
        for ((mut key, column), written) in std::mem::take(&mut self.replaced_types) {
            rename(ObjectKind::Table, &mut key);
            self.replaced_types.insert((key, column), written);
        }
    }

    /// Forgets the earlier versions of an object that is created again. A skipped revocation or
    /// change of owner would outlast the replacement, and so stays.
    fn forget_replaced(&mut self, subject: &StatementSubject) {
        for part in &mut self.skipped {
            let other = &part.subject;
            let is_same = other.kind == subject.kind && other.key == subject.key;
            let is_replaced = match other.action {
                StatementAction::Create => {
                    other.name == subject.name
                        && (subject.kind.is_whole() || !other.name.is_empty())
                }
                StatementAction::Alter => subject.kind.is_whole() && part.cause.is_some(),
                _ => false,
            };
            part.is_current &= !(is_same && is_replaced);
        }
    }

    /// Forgets the skipped parts of a dropped object. Returns whether it was itself skipped.
    fn forget_dropped(&mut self, subject: &StatementSubject, text: &str) -> bool {
        let is_dropped = |other: &StatementSubject| {
            if subject.kind.is_whole() {
                other.key == subject.key
                    && other.kind.find_namespace() == subject.kind.find_namespace()
            } else {
                (other.key == subject.key || subject.kind == ObjectKind::Index)
                    && other.kind.find_family() == subject.kind.find_family()
                    && other.name == subject.name
                    && !other.name.is_empty()
            }
        };
        let parts = self.skipped.iter().filter(|it| it.is_current && is_dropped(&it.subject));
        let parts: Vec<_> = parts.map(|it| it.subject.clone()).collect();
        let created = parts.iter().filter(|it| it.action == StatementAction::Create);
        let overloads = created.filter(|it| it.kind == subject.kind || !subject.kind.is_whole());
        let overloads = overloads.count();
        // Nothing resolves the signature of a skipped function, so it must be the only one.
        let is_ambiguous = subject.kind == ObjectKind::Function && overloads > 1;
        if parts.is_empty() || is_ambiguous || self.defines(subject) {
            return false;
        }
        for part in self.skipped.iter_mut().filter(|it| is_dropped(&it.subject)) {
            part.is_current = false;
        }
        self.replaced_types.retain(|(key, column), _| {
            !is_dropped(&StatementSubject::new(ObjectKind::Column, key, column))
        });
        let cascades =
            tokenize(text).iter().rfind(|it| !it.is(";")).is_some_and(|it| it.is("cascade"));
        if overloads > 0 && subject.kind.is_whole() && cascades {
            self.close_dropped_policies(subject);
        }
        overloads > 0
    }

    /// Whether the model has a table, view, sequence, type or function of this name.
    fn defines(&mut self, subject: &StatementSubject) -> bool {
        let key = &subject.key;
        match subject.kind {
            ObjectKind::Function => match self.reader.compile() {
                Ok(compiled) => compiled.has_function(&key.schema, &key.name),
                Err(_) => true,
            },
            ObjectKind::Type => self.reader.model.has_type(key),
            kind => kind.is_whole() && self.reader.model.has_relation(key),
        }
    }

    /// The policies of a table. `None` if the app lacks it.
    pub(crate) fn edit_policies(&mut self, key: &FullName) -> Option<&mut Vec<PolicyStatement>> {
        if is_key(key, "storage", "objects") {
            return Some(&mut self.reader.model.file_policies);
        }
        if !is_app_schema(&key.schema) {
            return Some(self.reader.model.service_policies.entry(key.clone()).or_default());
        }
        Some(&mut self.reader.model.objects.tables_mut().get_mut(key)?.policies)
    }

    /// The policies that are in force, with their tables.
    pub(crate) fn list_policies(&self) -> Vec<(FullName, PolicyStatement)> {
        let model = &self.reader.model;
        let objects = FullName::new("storage", "objects");
        let tables = model.tables().iter().map(|(key, table)| (key, &table.policies));
        let mut all = Vec::new();
        for (key, policies) in
            tables.chain(&model.service_policies).chain([(&objects, &model.file_policies)])
        {
            let known = policies.iter().filter(|policy| policy.unknown.is_none());
            all.extend(known.map(|policy| (key.clone(), policy.clone())));
        }
        all
    }

    pub(super) fn skip_policy(
        &mut self,
        key: &FullName,
        policy: &PolicyStatement,
        error: SqlError,
    ) {
        let subject = StatementSubject::new(ObjectKind::Policy, key, &policy.name);
        self.skip(subject, &render_policy(policy, &quote_key(key)), error);
    }

    fn lacks_policy(&mut self, subject: &StatementSubject) -> bool {
        subject.kind == ObjectKind::Policy
            && self
                .edit_policies(&subject.key)
                .is_some_and(|all| all.iter().all(|it| it.name != subject.name))
    }

    /// `CASCADE` has dropped the policies that use the skipped object `dropped`.
    fn close_dropped_policies(&mut self, dropped: &StatementSubject) {
        let FullName { schema, name } = &dropped.key;
        let is_dependent = |condition: &String| {
            let facts = CodeFacts::of_expression(condition);
            match dropped.kind {
                ObjectKind::Function => facts.calls.iter().any(|it| it.can_mean(schema, name)),
                ObjectKind::Table | ObjectKind::View => {
                    facts.reads.iter().any(|it| it.can_mean(schema, name))
                }
                _ => facts.identifiers.contains(name),
            }
        };
        for (key, policy) in self.list_policies() {
            if policy.using.iter().chain(&policy.check).any(is_dependent) {
                let message = format!("`CASCADE` drops the policy together with {name}");
                self.skip_policy(
                    &key,
                    &policy,
                    SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message),
                );
            }
        }
    }

    /// Records a refused `CREATE POLICY` or `ALTER POLICY`. Its kind, operation and roles are still
    /// read, so that a placeholder can deny what a restrictive policy might have denied.
    fn refuse_policy(&mut self, mut part: SkippedPart) {
        let tokens = tokenize(&part.text);
        let mut head = TokenCursor(&tokens).take_until(&["using", "with"]);
        head.take_until(&["on"]);
        head.eat("on");
        head.qualified_name();
        let restrictive = head.eat("as") && head.name() != Some("permissive");
        let operation = if head.eat("for") { head.name() } else { None };
        let operation = ROW_OPERATIONS.into_iter().find(|it| Some(*it) == operation);
        let mut header = PolicyStatement {
            name: part.subject.name.clone(),
            operation: operation.unwrap_or("all").to_owned(),
            restrictive,
            ..PolicyStatement::default()
        };
        head.take_until(&["to"]);
        let has_roles = head.eat("to");
        header.roles = head.names();
        let is_new = part.subject.action == StatementAction::Create;
        let table = quote_key(&part.subject.key);
        if let Some(policies) = self.edit_policies(&part.subject.key) {
            if is_new {
                policies.retain(|it| it.name != header.name);
                policies.push(header);
            } else if let Some(policy) = policies.iter_mut().find(|it| it.name == header.name) {
                // If the statement changes the roles, the placeholder applies to all of them.
                policy.roles.retain(|_| !has_roles);
                part.text = render_policy(policy, &table);
                part.subject.action = StatementAction::Create;
            }
        }
        self.close_policy(part);
    }

    /// Makes a skipped policy false, so that it allows nothing, or denies everything if it is
    /// restrictive. It stays in the model, where later statements can drop or rename it.
    fn close_policy(&mut self, part: SkippedPart) {
        let policies = self.edit_policies(&part.subject.key).into_iter().flatten();
        for policy in policies.filter(|it| it.name == part.subject.name) {
            let never = || "false".to_owned();
            let is_insert = policy.operation == "insert";
            policy.using = (!is_insert).then(never);
            policy.check = is_insert.then(never);
            // A native policy cannot name such a role, so the placeholder covers all users.
            for role in policy.roles.iter_mut().filter(|it| !is_built_in(it) && !is_policy_role(it))
            {
                "authenticated".clone_into(role);
            }
            policy.unknown = Some(part.error.message.clone());
            policy.place = part.origin.to_string();
        }
        self.skipped.push(part);
    }
}
