//! Describes the reader's model as tables, for the conversion of rows and for the translation
//! that applies where SQL is not installed.

use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::report::{describe_closure, describe_part};
use super::source::{CLIENT_ROLES, SourceDatabase};
use crate::derivation::translate::{describe_index, describe_type};
use crate::model::columns::{CollectionColumn, ColumnKind};
use crate::model::names::is_app_schema;
use crate::model::plan::{NoteKind, PlanNote};
use crate::model::roles::is_server_role;
use crate::model::source_schema::{
    DomainType, PolicyStatement, ROW_OPERATIONS, Routine, SchemaGrant, SqlStatement, TableCheck,
    TableColumn, TableGrant, TableIndex, TableSchema, TableTrigger, TriggerAction,
};
use crate::model::{ModelCheck, ModelColumn, ModelTable, ValueSource, is_key};
use crate::planning::lenient::{
    LenientReader, ObjectKind, SkippedPart, StatementAction, StatementSubject, list_column_names,
};
use crate::rendering::{quote_key, quote_name};
use crate::syntax::names::ObjectKey;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::triggers::{DISABLED, RULE_PREFIX};
use crate::translation::columns::kind_of;
use crate::translation::sql::type_text;

/// The name, arguments and body in a `CREATE FUNCTION` statement, which need not be supported.
pub(super) fn read_routine(text: &str, place: &str) -> Option<Routine> {
    let tokens = tokenize(text);
    let mut cursor = TokenCursor(&tokens);
    (cursor.eat_any(&["create or replace", "create"])
        && cursor.eat_any(&["function", "procedure"]))
    .then_some(())?;
    let (name, parameters) = (cursor.qualified_name()?.resolve(), cursor.parenthesized()?);
    let quoted = cursor.after_each("as").find_map(|body| body.literals().next());
    let inline = || cursor.0.first().and_then(|token| text.get(token.offset..));
    let language = cursor.after_each("language").find_map(|rest| rest.0.first());
    Some(Routine {
        name,
        arguments: parameters.iter().filter(|it| !it.starts_with("out")).count(),
        body: quoted.or_else(inline).unwrap_or_default().to_owned(),
        language: language.map_or("sql".to_owned(), |token| token.text.to_lowercase()),
        source: SqlStatement { text: text.to_owned(), place: place.to_owned() },
        ..Routine::default()
    })
}

/// Describes a trigger or a `DO INSTEAD` rule. `None` for another rule.
fn read_trigger(subject: &StatementSubject, text: &str, place: &str) -> Option<TableTrigger> {
    let tokens = tokenize(text);
    let (mut cursor, rule) = (TokenCursor(&tokens), subject.name.strip_prefix(RULE_PREFIX));
    let is_rule = subject.kind == ObjectKind::Rule;
    let events = cursor.take_until(&[if is_rule { "to" } else { "on" }]);
    let action = if is_rule || rule.is_some() {
        (!is_rule || cursor.contains("do instead")).then_some(TriggerAction::Instead)?
    } else {
        let called = cursor.after_each("execute").last().and_then(|mut call| {
            call.eat_any(&["function", "procedure"]);
            call.qualified_name()
        });
        // A function that is unknown counts as a guard.
        TriggerAction::Function(called.map_or_else(ObjectKey::default, |name| name.resolve()))
    };
    Some(TableTrigger {
        name: rule.unwrap_or(&subject.name).to_owned(),
        operations: ROW_OPERATIONS.into_iter().filter(|it| events.contains(it)).collect(),
        is_before_row: events.contains("before") && cursor.contains("row"),
        is_disabled: false,
        action,
        place: place.to_owned(),
    })
}

/// The skipped statements that would create an object of this kind.
fn list_created(lenient: &LenientReader, kind: ObjectKind) -> impl Iterator<Item = &SkippedPart> {
    lenient.list_current(kind).filter(|part| part.subject.action == StatementAction::Create)
}

/// Whether a skipped statement would have replaced or changed this object.
pub(super) fn is_skipped(lenient: &LenientReader, subject: &StatementSubject) -> bool {
    lenient.list_current(subject.kind).any(|part| {
        let other = &part.subject;
        other.key == subject.key
            && match other.action {
                StatementAction::Grant | StatementAction::Revoke => false,
                _ if subject.kind.is_whole() => true,
                action => action == StatementAction::Create && other.name == subject.name,
            }
    })
}

/// A table of which only the names of the columns are known, and which is closed to callers.
fn describe_columns(key: &ObjectKey, names: &[String], place: &str) -> TableSchema {
    let describe = |name: &String| TableColumn {
        name: name.clone(),
        sql_type: "text".to_owned(),
        ..TableColumn::default()
    };
    TableSchema {
        schema: key.0.clone(),
        name: key.1.clone(),
        columns: names.iter().map(describe).collect(),
        row_security: true,
        place: place.to_owned(),
        ..TableSchema::default()
    }
}

/// The table `key` among `tables`, which is added if it is missing.
fn edit_table<'t>(tables: &'t mut Vec<TableSchema>, key: &ObjectKey) -> &'t mut TableSchema {
    let known = tables.iter().position(|table| is_key(key, &table.schema, &table.name));
    let at = known.unwrap_or_else(|| {
        tables.push(describe_columns(key, &[], ""));
        tables.len() - 1
    });
    &mut tables[at]
}

impl SourceDatabase {
    /// The file and line of the statement with the index `origin`.
    pub(super) fn find_place(&self, origin: usize) -> &str {
        self.statements.get(origin).map_or("", |statement| statement.place.as_str())
    }

    fn locate(&self, kind: ObjectKind, key: &ObjectKey, name: &str) -> String {
        self.find_place(self.lenient.find_origin(&StatementSubject::new(kind, key, name)))
            .to_owned()
    }

    /// Whether a statement, and not Supabase's default, grants or revokes this privilege.
    pub(super) fn is_stated(
        &self,
        key: &ObjectKey,
        role: &str,
        operation: &str,
        is_granted: bool,
    ) -> bool {
        let mut scopes = self.privileges.iter().filter(|scope| scope.is_granted == is_granted);
        scopes.any(|scope| scope.covers(key, role, operation))
    }

    /// Whether Supabase's default grants are all that would open this table to callers.
    pub(super) fn assumes_grants(&self, key: &ObjectKey, table: &ModelTable) -> bool {
        !self.schema.has_all_grants && key.0 == "public" && !table.has_row_security
    }

    /// The triggers and rules that `lenient` has left out, with their tables.
    pub(super) fn list_skipped_triggers(
        &self,
        lenient: &LenientReader,
    ) -> Vec<(ObjectKey, TableTrigger)> {
        let parts = [ObjectKind::Trigger, ObjectKind::Rule].map(|kind| list_created(lenient, kind));
        let describe = |part: &SkippedPart| {
            let trigger = read_trigger(&part.subject, &part.text, self.find_place(part.origin))?;
            Some((part.subject.key.clone(), trigger))
        };
        parts.into_iter().flatten().filter_map(describe).collect()
    }

    /// The checks of a table that `lenient` has left out.
    pub(super) fn list_skipped_checks(
        &self,
        lenient: &LenientReader,
        key: &ObjectKey,
    ) -> Vec<TableCheck> {
        let describe = |part: &SkippedPart| {
            let tokens = tokenize(&part.text);
            let condition = TokenCursor(&tokens).after_each("check (").next();
            let condition = condition.map(|mut rest| rest.take_until(&[")"]).0).unwrap_or_default();
            let bounds = condition.first().zip(condition.last());
            let expression = bounds.map(|(first, last)| &part.text[first.offset..last.end]);
            TableCheck {
                name: part.subject.name.clone(),
                expression: expression.unwrap_or(&part.text).to_owned(),
                is_unvalidated: false,
                place: self.find_place(part.origin).to_owned(),
            }
        };
        let parts = list_created(lenient, ObjectKind::Check);
        parts.filter(|part| part.subject.key == *key).map(describe).collect()
    }

    fn describe_check(&self, kind: ObjectKind, key: &ObjectKey, check: &ModelCheck) -> TableCheck {
        TableCheck {
            name: check.name.clone(),
            expression: check.expression.clone(),
            is_unvalidated: check.is_unvalidated,
            place: self.locate(kind, key, if kind.is_whole() { "" } else { &check.name }),
        }
    }

    fn describe_policies(&self, policies: &[PolicyStatement]) -> Vec<PolicyStatement> {
        let describe = |policy: &PolicyStatement| {
            let place = policy.place.parse().map_or("", |origin| self.find_place(origin));
            PolicyStatement { place: place.to_owned(), ..policy.clone() }
        };
        policies.iter().map(describe).collect()
    }

    fn describe_column(&self, key: &ObjectKey, column: &ModelColumn) -> TableColumn {
        let written = self.lenient.replaced_types.get(&(key.clone(), column.name.clone()));
        let own = describe_type(&column.column_type);
        let written = written.filter(|_| ["text", "text[]"].contains(&own.as_str()));
        let written = written.and_then(|written| {
            Parser::new(&PostgreSqlDialect {}).try_with_sql(written).ok()?.parse_data_type().ok()
        });
        let default = match &column.source {
            ValueSource::Default(source) | ValueSource::Generated(source) => Some(source.clone()),
            _ => None,
        };
        TableColumn {
            name: column.name.clone(),
            sql_type: written.map_or(own, |it| type_text(&it)),
            not_null: column.is_not_null,
            default,
            generated: matches!(column.source, ValueSource::Generated(_)),
            counts_up: column.source.sequence().is_some(),
            is_inexact: false,
            stored_form: None,
        }
    }

    fn describe_table(&self, key: &ObjectKey, table: &ModelTable) -> TableSchema {
        let checks = table.checks.iter().map(|it| self.describe_check(ObjectKind::Check, key, it));
        let (mut indexes, mut notes) = (Vec::new(), Vec::new());
        for index in &table.indexes {
            let place = self.locate(ObjectKind::Index, key, &index.name);
            if index.operators.is_empty() {
                let nulls_equal = index.has_equal_nulls;
                indexes.push(TableIndex { nulls_equal, place, ..describe_index(table, index) });
            } else {
                let (subject, text) =
                    (format!("constraint {}", index.name), "only SQL can enforce it");
                notes.push(PlanNote::new(NoteKind::Missing, subject, text).at(&place));
            }
        }
        TableSchema {
            schema: key.0.clone(),
            name: key.1.clone(),
            columns: table.columns.iter().map(|it| self.describe_column(key, it)).collect(),
            primary_key: table.primary_key.clone(),
            foreign_keys: table.foreign_keys.clone(),
            indexes,
            checks: checks.chain(self.list_skipped_checks(&self.lenient, key)).collect(),
            row_security: table.has_row_security,
            policies: self.describe_policies(&table.policies),
            triggers: Vec::new(),
            notes,
            place: self.locate(ObjectKind::Table, key, ""),
        }
    }

    /// The privileges on a table. The translation opens a table without row-level security only as
    /// far as these grant it, so Supabase's defaults are left out for those.
    fn describe_grants(&self, key: &ObjectKey, table: &ModelTable) -> Vec<TableGrant> {
        let describe = |role: &str, operation: &'static str, revoked: bool| TableGrant {
            schema: key.0.clone(),
            table: Some(key.1.clone()),
            roles: vec![role.to_owned()],
            operations: vec![operation],
            columns: Vec::new(),
            revoked,
        };
        let mut grants = Vec::new();
        let custom = table.policies.iter().flat_map(|policy| &policy.roles).map(String::as_str);
        for role in CLIENT_ROLES.into_iter().chain(custom.filter(|role| *role != "public")) {
            let is_revoked = |operation: &&'static str| {
                !table.grants.contains(&(role.to_owned(), *operation))
                    && (CLIENT_ROLES.contains(&role) || self.is_stated(key, role, operation, false))
            };
            let operations = ROW_OPERATIONS.into_iter().filter(is_revoked);
            grants.extend(operations.map(|operation| describe(role, operation, true)));
        }
        for (role, operation) in table.grants.iter().filter(|(role, _)| !is_server_role(role)) {
            if !self.assumes_grants(key, table) || self.is_stated(key, role, operation, true) {
                grants.push(describe(role, operation, false));
            }
        }
        grants.extend(table.column_grants.describe(key));
        grants
    }

    /// The functions. A skipped version precedes the one that it would have replaced.
    fn describe_routines(&self) -> Vec<Routine> {
        let (lenient, mut routines) = (&self.lenient, Vec::new());
        for part in list_created(lenient, ObjectKind::Function) {
            let routine = read_routine(&part.text, self.find_place(part.origin));
            let executors = ["public".to_owned()].into();
            routines.extend(routine.map(|it| Routine { is_skipped: true, executors, ..it }));
        }
        for function in &lenient.reader.model.functions {
            let subject = StatementSubject::read(&function.source);
            let routine =
                read_routine(&function.source, self.find_place(lenient.find_origin(&subject)));
            routines.extend(routine.map(|routine| Routine {
                is_uncertain: is_skipped(lenient, &subject),
                executors: function.grantees.iter().cloned().collect(),
                ..routine
            }));
        }
        routines
    }

    /// The statements of the functions, views, triggers and extensions, which need SQL.
    fn list_code(&self, routines: &[Routine]) -> Vec<SqlStatement> {
        let (lenient, model) = (&self.lenient, &self.lenient.reader.model);
        let mut code: Vec<_> = routines.iter().map(|routine| routine.source.clone()).collect();
        for (key, view) in &model.views {
            let names: Vec<_> = view.columns.iter().map(|name| quote_name(name)).collect();
            let names =
                if names.is_empty() { String::new() } else { format!("({})", names.join(", ")) };
            // A view that may have changed must not become a stored query.
            let is_known = !is_skipped(lenient, &StatementSubject::new(ObjectKind::View, key, ""));
            let query = if is_known { view.query.as_str() } else { "select" };
            let text = format!("create view {}{names} as {query}", quote_key(key));
            code.push(SqlStatement { text, place: self.locate(ObjectKind::View, key, "") });
        }
        for text in lenient.list_triggers() {
            let subject = StatementSubject::read(&text);
            if !subject.name.starts_with(RULE_PREFIX) && !is_skipped(lenient, &subject) {
                let place = self.find_place(lenient.find_origin(&subject)).to_owned();
                code.push(SqlStatement { text, place });
            }
        }
        for name in &model.extensions {
            let place = self.locate(ObjectKind::Extension, &("public".into(), String::new()), name);
            code.push(SqlStatement {
                text: format!("create extension {}", quote_name(name)),
                place,
            });
        }
        for kind in [ObjectKind::Trigger, ObjectKind::Rule, ObjectKind::Extension] {
            code.extend(list_created(lenient, kind).map(|part| SqlStatement {
                text: part.text.clone(),
                place: self.find_place(part.origin).to_owned(),
            }));
        }
        code
    }

    /// The triggers and rules, with their tables.
    fn list_triggers(&self) -> Vec<(ObjectKey, TableTrigger)> {
        let mut triggers = self.list_skipped_triggers(&self.lenient);
        for text in self.lenient.list_triggers() {
            let subject = StatementSubject::read(&text);
            let place = self.find_place(self.lenient.find_origin(&subject));
            let trigger = read_trigger(&subject, &text, place);
            if let Some(mut trigger) = trigger.filter(|_| !is_skipped(&self.lenient, &subject)) {
                trigger.is_disabled = text.contains(DISABLED);
                triggers.push((subject.key, trigger));
            }
        }
        triggers
    }

    fn list_tables(&self) -> Vec<TableSchema> {
        let model = &self.lenient.reader.model;
        let mut tables: Vec<_> =
            model.tables.iter().map(|(key, it)| self.describe_table(key, it)).collect();
        // The rows of a table that is refused entirely are still copied.
        for part in list_created(&self.lenient, ObjectKind::Table) {
            let (key, place) = (&part.subject.key, self.find_place(part.origin));
            let names = list_column_names(&part.text).filter(|_| !model.has_relation(key));
            tables.extend(names.map(|names| describe_columns(key, &names, place)));
        }
        for (key, names) in &self.service_tables {
            edit_table(&mut tables, key).columns = describe_columns(key, names, "").columns;
        }
        let files = ("storage".to_owned(), "objects".to_owned());
        for (key, policies) in model.service_policies.iter().chain([(&files, &model.file_policies)])
        {
            if !policies.is_empty() {
                edit_table(&mut tables, key).policies = self.describe_policies(policies);
            }
        }
        tables
    }
}

/// Completes `source.schema` from the model.
pub(super) fn describe_model(source: &mut SourceDatabase) {
    source.lenient.reader.collect_routines();
    let (mut schema, source_ref) = (source.schema.clone(), &*source);
    let model = &source_ref.lenient.reader.model;
    let qualify = |key: &ObjectKey| format!("{}.{}", key.0, key.1);
    schema.tables = source_ref.list_tables();
    schema.enums = model.enums.iter().map(|(key, labels)| (qualify(key), labels.clone())).collect();
    for (key, domain) in &model.domains {
        let checks =
            domain.checks.iter().map(|it| source_ref.describe_check(ObjectKind::Type, key, it));
        schema.domains.push(DomainType {
            name: qualify(key),
            sql_type: describe_type(&domain.base),
            not_null: domain.is_not_null,
            checks: checks.collect(),
        });
    }
    for (key, fields) in model.order_composite_types() {
        let fields = fields.iter().map(|(name, field_type)| CollectionColumn {
            name: name.clone(),
            kind: kind_of(&describe_type(field_type), &schema),
        });
        let kind = ColumnKind::Row(fields.collect());
        schema.composite_types.insert(qualify(key), kind);
    }
    let grants =
        model.tables.iter().flat_map(|(key, table)| source_ref.describe_grants(key, table));
    schema.grants = grants.collect();
    // The model lists every grant, so none on `public` must be assumed.
    let revoked = ["public", "anon", "authenticated"].map(|role| ("public", role, true));
    let granted =
        model.schema_usage.iter().map(|(name, role)| (name.as_str(), role.as_str(), false));
    for (name, role, revoked) in revoked.into_iter().chain(granted) {
        let (name, role) = (name.to_owned(), role.to_owned());
        schema.schema_grants.push(SchemaGrant { schema: name, role, revoked });
    }
    schema.routines = source_ref.describe_routines();
    schema.others = source_ref.list_code(&schema.routines);
    for (key, trigger) in source_ref.list_triggers() {
        if model.tables.contains_key(&key) || is_key(&key, "storage", "objects") {
            edit_table(&mut schema.tables, &key).triggers.push(trigger);
        } else if !is_app_schema(&key.0) {
            schema.service_triggers.push((key, trigger));
        }
    }
    // The translation itself reports code, checks and the policies that have a name.
    let is_left = |part: &&SkippedPart| match part.subject.kind {
        ObjectKind::Policy => part.subject.name.is_empty(),
        ObjectKind::Function | ObjectKind::Trigger | ObjectKind::Rule => false,
        ObjectKind::Check | ObjectKind::Extension => false,
        _ => true,
    };
    let parts = source_ref.lenient.skipped.iter().filter(is_left);
    let parts =
        parts.filter_map(|part| Some((&part.subject.key, describe_part(source_ref, part)?)));
    let closures = source_ref.closures.iter().map(|it| (&it.key, describe_closure(source_ref, it)));
    for (key, note) in parts.chain(closures) {
        match schema.tables.iter_mut().find(|table| is_key(key, &table.schema, &table.name)) {
            Some(table) => table.notes.push(note),
            None => schema.notes.push(note),
        }
    }
    source.schema = schema;
}
