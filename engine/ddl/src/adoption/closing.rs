//! Closes what skipped statements may have restricted. Whatever they may open is ignored.
//!
//! This code does not parse, is in another language, or is assembled at run time, so it has no
//! syntax tree. Its tokens are searched instead, and a false match only closes too much.

use std::collections::BTreeSet;

use aerodb_sql::FullName;

use super::routines::SourceRoutine;
use super::skipped::find_check_condition;
use crate::model::grants::{GrantObject, GrantSet};
use crate::model::is_key;
use crate::model::names::is_app_schema;
use crate::model::table_parts::{PolicyStatement, ROW_OPERATIONS};
use crate::planning::lenient::{
    LenientReader, ObjectKind, SkippedPart, StatementAction, StatementSubject,
};
use crate::rendering::{quote_always, quote_key};
use crate::syntax::tokens::{SqlToken, TokenCursor, TokenKind, flatten_tokens, tokenize};
use crate::syntax::triggers::RULE_PREFIX;
use crate::translation::USE_DUMP;

/// The phrases with which a statement can hide rows of a table, or the table itself.
const TABLE_RESTRICTIONS: [&str; 9] = [
    "alter policy",
    "as restrictive",
    "drop column",
    "drop policy",
    "drop schema",
    "drop table",
    "enable row level security",
    "rename to",
    "set schema",
];
const VIEW_CHANGES: [&str; 5] =
    ["alter view", "drop schema", "drop view", "replace view", "security_invoker"];
const FUNCTION_CHANGES: [&str; 10] = [
    "alter function",
    "alter procedure",
    "alter routine",
    "create function",
    "drop function",
    "drop procedure",
    "drop routine",
    "drop schema",
    "replace function",
    "replace procedure",
];
const TRIGGER_CHANGES: [&str; 8] = [
    "disable rule",
    "disable trigger",
    "drop rule",
    "drop trigger",
    "enable always",
    "enable replica",
    "enable rule",
    "enable trigger",
];
const NEW_TRIGGERS: [&str; 6] = [
    "create constraint trigger",
    "create or replace constraint trigger",
    "create or replace rule",
    "create or replace trigger",
    "create rule",
    "create trigger",
];

/// Operations on a table or view that are denied to the app's callers.
#[derive(Clone, Debug)]
pub(super) struct AccessClosure {
    pub(super) key: FullName,
    pub(super) operations: Vec<&'static str>,
    pub(super) reason: String,
    /// The index of the statement that is the reason.
    pub(super) origin: Option<usize>,
}

/// The objects that a statement may name. Schemas are ignored, as the search path is unknown.
#[derive(Debug)]
struct NamedObjects {
    names: BTreeSet<String>,
    /// The schemas of which it affects all objects.
    schemas: Vec<String>,
    /// It computes names at run time.
    is_dynamic: bool,
}

/// What a `GRANT` or `REVOKE` may be about.
#[derive(Debug)]
pub(super) struct PrivilegeScope {
    pub(super) is_granted: bool,
    /// `tables`, `functions`, `sequences` or `schema`.
    pub(super) objects: &'static str,
    /// A privilege is limited to some columns.
    pub(super) has_columns: bool,
    privileges: Vec<String>,
    roles: Vec<String>,
    named: NamedObjects,
}

fn list_names(tokens: TokenCursor<'_>) -> impl Iterator<Item = String> {
    tokens.0.iter().filter_map(SqlToken::name).map(str::to_owned)
}

impl NamedObjects {
    fn read(tokens: TokenCursor<'_>, is_dynamic: bool) -> Self {
        let phrases = ["in schema", "on schema", "drop schema", "drop schema if exists"];
        let lists = phrases.into_iter().flat_map(|phrase| tokens.after_each(phrase));
        let schemas = lists.flat_map(TokenCursor::names).collect();
        Self { names: list_names(tokens).collect(), schemas, is_dynamic }
    }

    fn contains(&self, key: &FullName) -> bool {
        // Code reaches Supabase's tables only if it names their schema.
        let is_spared = !is_app_schema(&key.schema) && !self.names.contains(&key.schema);
        (self.is_dynamic && !is_spared)
            || self.names.contains(&key.name)
            || self.schemas.contains(&key.schema)
    }
}

impl PrivilegeScope {
    /// Reads a statement. `None` if it is about the members of a role or changes no access.
    pub(super) fn read(mut cursor: TokenCursor<'_>, is_dynamic: bool) -> Option<Self> {
        let is_granted = cursor.name()? == "grant";
        (!cursor.starts_with("grant option for")).then_some(())?;
        let listed = cursor.take_until(&["on"]);
        let has_columns =
            listed.split(",").iter().any(|it| it.0.last().is_some_and(|end| end.is(")")));
        let privileges = list_names(listed).collect();
        let mut kind = cursor.take_until(&["to", "from"]);
        let named = NamedObjects::read(kind, is_dynamic);
        kind.eat("on").then_some(())?;
        kind.eat("all");
        let objects =
            match kind.0.first().filter(|it| it.kind == TokenKind::Word).map(|it| &*it.text) {
                Some(
                    "function" | "functions" | "procedure" | "procedures" | "routine" | "routines",
                ) => "functions",
                Some("sequence" | "sequences") => "sequences",
                Some("schema") => "schema",
                _ => "tables",
            };
        Some(Self {
            is_granted,
            objects,
            has_columns,
            privileges,
            roles: list_names(cursor).collect(),
            named,
        })
    }

    pub(super) fn includes(&self, privilege: &str) -> bool {
        let is_computed = self.named.is_dynamic && self.privileges.is_empty();
        is_computed
            || self.privileges.iter().any(|it| it == privilege || it == "all" || it.contains('%'))
    }

    pub(super) fn names_role(&self, role: &str) -> bool {
        self.roles.iter().any(|it| it == role)
    }

    /// Whether it names this privilege of a role on a table.
    pub(super) fn covers(&self, table: &FullName, role: &str, operation: &str) -> bool {
        self.objects == "tables"
            && self.named.contains(table)
            && self.names_role(role)
            && self.includes(operation)
    }
}

/// Whether it is a role that requests of the app's callers can have.
pub(super) fn is_client(role: &str) -> bool {
    role != "service_role"
}

/// Denies `operations` on a table, a view or the files to the roles that `is_revoked` selects.
/// Returns whether any role had one of them.
pub(super) fn revoke_rows(
    lenient: &mut LenientReader,
    key: &FullName,
    operations: &[&'static str],
    is_revoked: &dyn Fn(&str) -> bool,
) -> bool {
    lenient.reader.is_stale = true;
    let model = &mut lenient.reader.model;
    if is_key(key, "storage", "objects") {
        let known = model.file_policies.len();
        for role in super::source::CLIENT_ROLES.into_iter().filter(|role| is_revoked(role)) {
            for operation in operations {
                let (name, is_insert) =
                    (format!("!unmigrated {operation} by {role}"), *operation == "insert");
                if model.file_policies.iter().all(|policy| policy.name != name) {
                    model.file_policies.push(PolicyStatement {
                        name,
                        operation: (*operation).to_owned(),
                        restrictive: true,
                        roles: vec![role.to_owned()],
                        using: (!is_insert).then(|| "false".to_owned()),
                        check: is_insert.then(|| "false".to_owned()),
                        ..PolicyStatement::default()
                    });
                }
            }
        }
        return model.file_policies.len() > known;
    }
    // The privileges on Supabase's other tables are fixed, and only policies open them.
    if let Some(policies) = model.service_policies.get_mut(key) {
        return policies.extract_if(.., |policy| !policy.restrictive).count() > 0;
    }
    let revoke = |grants: &mut GrantSet| {
        grants.remove_if(|it| is_revoked(&it.role) && operations.contains(&it.privilege))
    };
    if let Some(view) = model.objects.views_mut().get_mut(key) {
        return revoke(&mut view.grants);
    }
    model.objects.tables_mut().get_mut(key).is_some_and(|table| revoke(&mut table.grants))
}

/// Denies the functions that `is_named` selects to the roles that `is_revoked` selects.
pub(super) fn revoke_calls(
    lenient: &mut LenientReader,
    is_named: &dyn Fn(&FullName) -> bool,
    is_revoked: &dyn Fn(&str) -> bool,
) {
    lenient.reader.collect_routines();
    lenient.reader.is_stale = true;
    for function in lenient.reader.model.functions.iter_mut() {
        if is_named(&StatementSubject::read(&function.source).key) {
            let was_public = function.grants.has(GrantObject::Itself, "public", "execute");
            function.grants.remove_if(|grant| is_revoked(&grant.role));
            if was_public {
                function.grants.grant(GrantObject::Itself, [("service_role", "execute")]);
            }
        }
    }
}

/// Writes tokens as SQL again.
fn join_tokens(tokens: TokenCursor<'_>) -> String {
    let write = |token: &SqlToken| match token.kind {
        TokenKind::Quoted => quote_always(&token.text),
        _ => token.text.clone(),
    };
    tokens.0.iter().map(write).collect::<Vec<_>>().join(" ")
}

/// One statement of skipped code.
struct SkippedStatement<'p> {
    part: &'p SkippedPart,
    tokens: TokenCursor<'p>,
    named: NamedObjects,
}

impl SkippedStatement<'_> {
    fn has_any(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|phrase| self.tokens.contains(phrase))
    }

    /// The tables that it may name, including those of Supabase that can have the app's rules.
    fn list_tables(&self, lenient: &LenientReader) -> Vec<FullName> {
        let services = [("storage", "objects"), ("realtime", "messages"), ("auth", "users")];
        // Many conditions name `auth` too.
        let services = services.into_iter().filter(|(schema, name)| {
            self.named.names.contains(*schema)
                && (*schema != "auth" || self.named.names.contains(*name))
        });
        let services = services.map(|(schema, name)| FullName::new(schema, name));
        let tables = lenient.reader.model.tables().keys().cloned().chain(services);
        tables.filter(|key| self.named.contains(key)).collect()
    }

    /// Records that it may create or change an object, which is then left out.
    fn doubt(&self, lenient: &mut LenientReader, subject: StatementSubject, text: String) {
        let own = &self.part.subject;
        if own.kind.is_whole() && (own.kind, &own.key) == (subject.kind, &subject.key) {
            return;
        }
        let mut part = SkippedPart { subject, text, cause: None, ..self.part.clone() };
        part.error.message = "a statement that was skipped may create or change it".to_owned();
        part.error.hint = Some(USE_DUMP.to_owned());
        lenient.skipped.push(part);
    }

    fn close(&self, key: FullName, operations: &[&'static str], closures: &mut Vec<AccessClosure>) {
        let reason = "a statement that was skipped may restrict access".to_owned();
        let (operations, origin) = (operations.to_vec(), Some(self.part.origin));
        closures.push(AccessClosure { key, operations, reason, origin });
    }

    fn close_tables(&self, lenient: &mut LenientReader, closures: &mut Vec<AccessClosure>) {
        let drops_column = self.part.subject.is(StatementAction::Drop, ObjectKind::Column);
        for key in self.list_tables(lenient) {
            if (drops_column || self.has_any(&TABLE_RESTRICTIONS))
                && revoke_rows(lenient, &key, &ROW_OPERATIONS, &is_client)
            {
                self.close(key.clone(), &ROW_OPERATIONS, closures);
            }
            // Without a permissive policy, code that reads the table as the caller misses rows.
            if self.tokens.contains("create policy") && !self.tokens.contains("as restrictive") {
                let subject = StatementSubject::new(ObjectKind::Policy, &key, "");
                self.doubt(lenient, subject, join_tokens(self.tokens));
            }
            if self.tokens.contains("alter table") && self.tokens.contains("check (") {
                let subject = StatementSubject::new(ObjectKind::Check, &key, "");
                self.doubt(lenient, subject, join_tokens(self.tokens));
            }
            let mut starts = self.tokens.positions();
            if let Some(start) = starts.find(|at| NEW_TRIGGERS.iter().any(|it| at.starts_with(it)))
            {
                let text = join_tokens(start);
                let mut subject = StatementSubject::read(&text);
                subject.key = key;
                self.doubt(lenient, subject, text);
            }
        }
    }

    /// Leaves out the views, functions and triggers that it may change.
    fn doubt_code(&self, lenient: &mut LenientReader) {
        lenient.reader.collect_routines();
        let (model, mut doubted) = (&lenient.reader.model, Vec::new());
        if self.has_any(&VIEW_CHANGES) || self.has_any(&["rename to", "set schema"]) {
            for key in model.views().keys().filter(|key| self.named.contains(key)) {
                doubted.push((StatementSubject::new(ObjectKind::View, key, ""), String::new()));
            }
        }
        if self.has_any(&FUNCTION_CHANGES) {
            let subjects = model.functions.iter().map(|it| StatementSubject::read(&it.source));
            doubted.extend(subjects.map(|subject| (subject, String::new())));
            doubted.retain(|(subject, _)| self.named.contains(&subject.key));
        }
        for (subject, _) in &mut doubted {
            subject.action = StatementAction::Alter;
        }
        if self.has_any(&NEW_TRIGGERS) && self.tokens.contains("instead") {
            for key in model.views().keys().filter(|key| self.named.contains(key)) {
                let subject = StatementSubject::new(ObjectKind::Trigger, key, "");
                doubted.push((subject, join_tokens(self.tokens)));
            }
        }
        for source in lenient.list_triggers().into_iter().filter(|_| self.has_any(&TRIGGER_CHANGES))
        {
            let subject = StatementSubject::read(&source);
            let name = subject.name.strip_prefix(RULE_PREFIX).unwrap_or(&subject.name);
            let is_named = self.named.is_dynamic
                || self.named.names.contains(name)
                || self.has_any(&["trigger all", "trigger user"]);
            if is_named && self.named.contains(&subject.key) {
                doubted.push((subject, source));
            }
        }
        for (subject, text) in doubted {
            self.doubt(lenient, subject, text);
        }
    }

    fn apply_revocation(&self, lenient: &mut LenientReader, closures: &mut Vec<AccessClosure>) {
        let Some(start) = self.tokens.positions().find(|at| at.starts_with("revoke")) else {
            return;
        };
        // Default privileges concern any later object.
        let is_dynamic = self.named.is_dynamic || self.tokens.contains("default privileges");
        let Some(scope) = PrivilegeScope::read(start, is_dynamic) else { return };
        let is_schema = scope.objects == "schema" && scope.includes("usage");
        let is_revoked = |role: &str| {
            is_client(role) && (self.named.is_dynamic || is_schema || scope.names_role(role))
        };
        let is_named = |key: &FullName| scope.named.contains(key);
        if is_schema || scope.objects == "functions" {
            revoke_calls(lenient, &is_named, &is_revoked);
        }
        if is_schema || matches!(scope.objects, "sequences" | "tables") {
            for (_, sequence) in
                lenient.reader.model.objects.sequences_mut().into_iter().filter(|it| is_named(it.0))
            {
                sequence.grants.remove_if(|grant| is_revoked(&grant.role));
            }
        }
        if is_schema || scope.objects == "tables" {
            let mut operations = ROW_OPERATIONS.to_vec();
            operations.retain(|operation| is_schema || scope.includes(operation));
            let (model, files) = (&lenient.reader.model, FullName::new("storage", "objects"));
            let keys = model.tables().keys().chain(model.views().keys()).chain([&files]);
            let keys = keys.chain(model.service_policies.keys());
            for key in keys.filter(|key| is_named(key)).cloned().collect::<Vec<_>>() {
                if revoke_rows(lenient, &key, &operations, &is_revoked) {
                    self.close(key, &operations, closures);
                }
            }
        }
    }
}

/// Whether the reader cannot tell what a skipped part would have restricted. For the others, it has
/// the object, which is then left out or closed.
fn has_unknown_effect(lenient: &LenientReader, part: &SkippedPart) -> bool {
    let subject = &part.subject;
    match (subject.action, subject.kind) {
        (StatementAction::Grant | StatementAction::SetOwner, _) | (_, ObjectKind::Role) => false,
        // The search path may have given it another table.
        (
            StatementAction::Create,
            ObjectKind::Policy | ObjectKind::Trigger | ObjectKind::Rule | ObjectKind::Check,
        ) => {
            let (key, model) = (&subject.key, &lenient.reader.model);
            is_app_schema(&key.schema)
                && !model.tables().contains_key(key)
                && !model.views().contains_key(key)
        }
        (action, _) => action != StatementAction::Create,
    }
}

/// Records the checks of skipped domains for the tables that have such a column.
fn skip_domain_checks(lenient: &mut LenientReader) {
    let domains = lenient
        .list_current(ObjectKind::Type)
        .filter(|it| find_check_condition(&it.text).is_some());
    let mut checks = Vec::new();
    for part in domains {
        let (domain, model) = (&part.subject.key, &lenient.reader.model);
        let replaced = lenient.replaced_types.iter().filter(|(_, written)| {
            TokenCursor(&tokenize(written))
                .qualified_name()
                .is_some_and(|it| it.name == domain.name)
        });
        let typed = model.tables().iter().filter(|(_, table)| {
            table.columns.iter().any(|column| column.column_type.named() == Some(domain))
        });
        for table in replaced.map(|it| &it.0.0).chain(typed.map(|it| it.0)) {
            let name = format!("of {}", quote_key(domain));
            let subject = StatementSubject::new(ObjectKind::Check, table, &name);
            checks.push(SkippedPart { subject, ..part.clone() });
        }
    }
    lenient.skipped.extend(checks);
}

/// Applies the restrictions that the skipped statements may impose.
pub(super) fn close_skipped(lenient: &mut LenientReader) -> Vec<AccessClosure> {
    let parts =
        lenient.skipped.iter().filter(|it| it.is_current && has_unknown_effect(lenient, it));
    let (parts, mut closures): (Vec<_>, _) = (parts.cloned().collect(), Vec::new());
    for part in &parts {
        let tokens = flatten_tokens(&part.text);
        let code = TokenCursor(&tokens);
        let computes = code.contains("| |")
            || tokens.iter().any(|it| it.text.contains('%') || it.is("concat") || it.is("replace"));
        let executes = code
            .after_each("execute")
            .any(|mut rest| !rest.eat_any(&["function", "on", "procedure"]));
        let is_dynamic = part.subject.kind == ObjectKind::Code && executes && computes;
        for tokens in tokens.split(|token| token.is(";")).map(TokenCursor) {
            let mut named = NamedObjects::read(tokens, is_dynamic);
            // A loop can select Supabase's tables in one statement, and change them in another.
            let services = ["realtime", "storage"].into_iter();
            named
                .names
                .extend(services.filter(|it| is_dynamic && code.contains(it)).map(str::to_owned));
            let statement = SkippedStatement { part, tokens, named };
            statement.apply_revocation(lenient, &mut closures);
            statement.close_tables(lenient, &mut closures);
            statement.doubt_code(lenient);
        }
    }
    skip_domain_checks(lenient);
    closures
}

/// The bodies of the functions that `text` can call, directly or through others.
pub(super) fn list_called_bodies(lenient: &mut LenientReader, text: &str) -> String {
    lenient.reader.collect_routines();
    let defined = lenient.reader.model.functions.iter().map(|it| it.source.as_str());
    let skipped = lenient.list_current(ObjectKind::Function).map(|it| it.text.as_str());
    let name = |source: &str| {
        StatementSubject::read(source.split('(').next().unwrap_or_default()).key.name
    };
    let mut unread: Vec<_> = defined.chain(skipped).map(|it| (name(it), it)).collect();
    let (mut pending, mut bodies) = (vec![text.to_owned()], Vec::new());
    while let Some(code) = pending.pop() {
        let tokens = flatten_tokens(&code);
        let calls: BTreeSet<_> = TokenCursor(&tokens).calls().map(|call| call.name).collect();
        let called = unread.extract_if(.., |it| calls.contains(&it.0));
        for routine in called.filter_map(|it| SourceRoutine::read(it.1, "")) {
            bodies.push(routine.body.clone());
            pending.push(routine.body);
        }
    }
    bodies.join(";\n")
}
