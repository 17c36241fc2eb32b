//! Everything besides policies and table grants that restricts access to a table. If it is not
//! migrated, the operations that it affects stay closed, and the report says why.

use std::collections::BTreeSet;

use aerodb_sql::{CodeFacts, CodeFeature, QualifiedName};

use super::denials::{PolicyFailure, list_policy_failures};
use super::describe_callers;
use super::facts::DatabaseFacts;
use super::grants::{CALLERS, TableAccess};
use super::guards::{guard_checks, guard_triggers};
use crate::model::names::{is_app_schema, is_app_table};
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::source_schema::{AccessRestriction, DatabaseSchema, ROW_OPERATIONS, TableSchema};
use crate::syntax::tokens::WrittenName;
use crate::translation::routines::{find_routines, may_use_schema};

/// What policies may open on a table, and a note for each restriction that keeps something closed.
pub(in crate::translation) fn restricted_access(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
) -> (TableAccess, Vec<PlanNote>) {
    let schema = facts.schema;
    let mut access = TableAccess::of(table, schema);
    let mut found = if facts.has_interpreter() { Vec::new() } else { hidden_keys(table, &access) };
    let (unexposed, mut failures) = (unexposed_schema(table, schema), Vec::<PolicyFailure>::new());
    // SQL can read such a table with its caller's rights.
    access.is_unexposed = unexposed.is_some() && facts.has_interpreter();
    if unexposed.is_some() && !access.is_unexposed {
        found.extend(unexposed.clone());
    } else {
        let own_roles = facts.user_roles.iter().map(String::as_str);
        for role in CALLERS.into_iter().chain(own_roles) {
            if may_use_schema(schema, &table.schema, role) {
                let own = list_policy_failures(facts, table, &access, role);
                if facts.has_interpreter() {
                    failures.extend(own);
                } else {
                    found.extend(own.into_iter().map(|failure| failure.restriction));
                }
            } else {
                let reason = format!("`{role}` has no `USAGE` on it");
                let restriction =
                    of_schema(table, reason, "write policies if these callers need access");
                found.push(AccessRestriction { role: Some(role.to_owned()), ..restriction });
            }
        }
        found.extend(pre_request_check(table, schema));
        found.extend(guard_triggers(facts, table));
        found.extend(guard_checks(facts, table));
    }
    access.restrictions.extend(found);
    // The server passes only restrictions that PostgreSQL enforces too, so nothing is missing.
    let kind = if schema.runs_in_server { NoteKind::Differs } else { NoteKind::Missing };
    let restricted = access.restrictions.iter().map(|restriction| {
        // Nobody can name a table in an unexposed schema without `USAGE`, in PostgreSQL either.
        let is_usage = access.is_unexposed && matches!(restriction.subject, NoteSubject::Schema(_));
        note(restriction, if is_usage { NoteKind::Differs } else { kind })
    });
    let mirrored = failures.iter().map(|failure| &failure.restriction);
    let mirrored = unexposed.iter().filter(|_| access.is_unexposed).chain(mirrored);
    let mirrored = mirrored.map(|restriction| note(restriction, NoteKind::Differs));
    let notes = table.notes.iter().cloned().chain(restricted).chain(mirrored).collect();
    access.failures = failures;
    (access, notes)
}

/// What a table's triggers, rules and checks guard, and what a check before each request guards.
pub(in crate::translation) fn list_table_guards(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
) -> Vec<AccessRestriction> {
    let guards = guard_triggers(facts, table).into_iter().chain(guard_checks(facts, table));
    guards.chain(pre_request_check(table, facts.schema)).collect()
}

fn note(restriction: &AccessRestriction, kind: NoteKind) -> PlanNote {
    let operations = match &restriction.operations[..] {
        all if all.len() == ROW_OPERATIONS.len() => "all operations are".to_owned(),
        [one] => format!("{one} is"),
        several => format!("{} are", several.join(" and ")),
    };
    let callers = restriction.role.as_deref().map_or("the app's callers".into(), describe_callers);
    PlanNote {
        kind,
        cause: NoteCause::AccessDenied,
        subject: restriction.subject.clone(),
        place: restriction.place.clone(),
        text: format!("{}, so {operations} denied to {callers}", restriction.reason),
        advice: restriction.advice.clone(),
    }
}

fn of_schema(table: &TableSchema, reason: String, advice: &str) -> AccessRestriction {
    AccessRestriction {
        operations: ROW_OPERATIONS.to_vec(),
        role: None,
        subject: NoteSubject::Schema(table.schema.clone()),
        reason,
        advice: advice.to_owned(),
        place: table.place.clone(),
    }
}

/// Supabase serves only the schemas that a project exposes, and a dump does not list them. Grants
/// in other schemas usually exist so that policies can read their tables.
fn unexposed_schema(table: &TableSchema, schema: &DatabaseSchema) -> Option<AccessRestriction> {
    let name = &table.schema;
    let is_served = schema.served_schemas.as_ref().is_none_or(|served| served.contains(name));
    if !is_app_table(schema, table) || schema.is_exposed(name) {
        return None;
    }
    let reason = if is_served {
        "Supabase does not expose this schema by default"
    } else {
        "`pgrst.db_schemas` does not list this schema"
    };
    let advice = format!("if the app queries it directly, add `--expose-schema {name}`");
    Some(of_schema(table, reason.to_owned(), &advice))
}

/// Whether `role` can select some columns of `table`, but not all of its primary key.
pub(super) fn is_key_hidden(table: &TableSchema, access: &TableAccess, role: &str) -> bool {
    access
        .find_column_limit(role, "select")
        .is_some_and(|columns| table.primary_key.iter().any(|key| !columns.contains(&key.as_str())))
}

/// Only SQL can read rows without their IDs, so a native collection cannot hide the primary key.
fn hidden_keys(table: &TableSchema, access: &TableAccess) -> Vec<AccessRestriction> {
    let hides_key = |role: &&str| is_key_hidden(table, access, role);
    let own_roles = access.list_roles().into_iter().filter(|role| super::is_user_role(role));
    let roles = CALLERS.into_iter().chain(own_roles).filter(hides_key);
    roles
        .map(|role| AccessRestriction {
            operations: vec!["select"],
            role: Some(role.to_owned()),
            subject: "column privileges".into(),
            reason: format!("`{role}` can select some columns, but not the primary key"),
            advice: "grant select on the primary key, or read the table through a view".to_owned(),
            place: table.place.clone(),
        })
        .collect()
}

/// PostgREST's `db_pre_request` function can reject any request.
fn pre_request_check(table: &TableSchema, schema: &DatabaseSchema) -> Option<AccessRestriction> {
    let setting = schema.pre_request.as_ref().filter(|_| is_app_schema(&table.schema))?;
    can_reject(schema, &setting.text).then(|| AccessRestriction {
        operations: ROW_OPERATIONS.to_vec(),
        role: None,
        subject: format!("function {}", setting.text).into(),
        reason: "`pgrst.db_pre_request` may run this function before each request, and the \
                 function can reject requests"
            .to_owned(),
        advice:
            "write policies that make the same checks. If the setting is not needed, add a file \
                 with `alter role authenticator reset pgrst.db_pre_request;` to the sources"
                .to_owned(),
        place: setting.place.clone(),
    })
}

/// Whether `function` is unknown, or it or a function that it calls raises an error on purpose.
fn can_reject(schema: &DatabaseSchema, function: &str) -> bool {
    let find_called = |facts: CodeFacts| {
        let names = facts
            .calls
            .into_iter()
            .map(|QualifiedName { schema, name }| WrittenName { schema, name });
        names.flat_map(|name| find_routines(schema, &name)).collect::<Vec<_>>()
    };
    let mut pending = find_called(CodeFacts::of_expression(&format!("{function}()")));
    let is_unknown = pending.is_empty();
    let mut seen = BTreeSet::new();
    while let Some(routine) = pending.pop() {
        if is_app_schema(&routine.name.0) && seen.insert(&routine.source.text) {
            let facts = CodeFacts::of_script(&routine.source.text);
            if facts.has(CodeFeature::DeliberateError) || facts.has(CodeFeature::InvalidSyntax) {
                return true;
            }
            pending.extend(find_called(facts));
        }
    }
    is_unknown
}
