//! Finds what denies access to a table besides its grants and the conditions of its policies: a
//! schema that is not exposed or lacks `USAGE`, a policy that always fails, or a guard such as a
//! trigger that `aerodb move` could not migrate.
//!
//! The affected operations get no native policy, and a note tells the user why.
//!
//! The rules depend on whether the SQL interpreter is available. It is for SQL tables, but not for
//! the plain collections that `aerodb move` creates, where more operations must be denied.

use super::denials::{PolicyFailure, list_policy_failures};
use super::describe_callers;
use super::facts::DatabaseFacts;
use super::grants::{CALLERS, TableAccess};
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::table_parts::ROW_OPERATIONS;
use crate::translation::layout::TableLayout;

/// A reason to deny some operations on a table, whatever its policies allow.
#[derive(Clone, Debug)]
pub(crate) struct AccessRestriction {
    /// The operations that it affects.
    pub(crate) operations: Vec<&'static str>,
    /// The role that it affects; `None` for all callers.
    pub(crate) role: Option<String>,
    /// What it is, such as `trigger keep_role`.
    pub(crate) subject: NoteSubject,
    /// How it restricts access.
    pub(crate) reason: String,
    /// What to do about it.
    pub(crate) advice: String,
    /// Where it is defined.
    pub(crate) place: String,
}

/// Returns the table's privileges with all restrictions added, and a note for each restriction.
/// `served_schemas` is the setting `pgrst.db_schemas`. `guards` are restrictions that the caller
/// has already found.
pub(crate) fn restrict_access(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    served_schemas: Option<&[String]>,
    guards: Vec<AccessRestriction>,
) -> (TableAccess, Vec<PlanNote>) {
    let mut access = table.access.clone();
    let mut restrictions =
        if facts.has_interpreter() { Vec::new() } else { restrict_hidden_keys(table, &access) };
    let unexposed = restrict_unexposed_schema(facts, table, served_schemas);
    let mut failures = Vec::<PolicyFailure>::new();

    // With the interpreter, functions and policies can still read an unexposed table with their
    // caller's rights, so it keeps its policies. Without it, the table is denied to everyone.
    access.is_unexposed = unexposed.is_some() && facts.has_interpreter();
    if unexposed.is_some() && !facts.has_interpreter() {
        restrictions.extend(unexposed.clone());
    } else {
        let custom_roles = facts.user_roles.iter().map(String::as_str);
        for role in CALLERS.into_iter().chain(custom_roles) {
            if facts.may_use_schema(&table.key.schema, role) {
                let role_failures = list_policy_failures(facts, table, &access, role);
                if facts.has_interpreter() {
                    failures.extend(role_failures);
                } else {
                    restrictions
                        .extend(role_failures.into_iter().map(|failure| failure.restriction));
                }
            } else {
                let reason = format!("`{role}` has no `USAGE` on it");
                let restriction =
                    restrict_schema(table, reason, "write policies if these callers need access");
                restrictions.push(AccessRestriction { role: Some(role.to_owned()), ..restriction });
            }
        }
        restrictions.extend(guards);
    }
    access.restrictions.extend(restrictions);
    access.failures = failures;
    let notes = list_notes(facts, &access, unexposed.as_ref());
    (access, notes)
}

/// Returns a note for each restriction and each policy failure in `access`.
fn list_notes(
    facts: &DatabaseFacts<'_>,
    access: &TableAccess,
    unexposed: Option<&AccessRestriction>,
) -> Vec<PlanNote> {
    // With the interpreter, PostgreSQL enforces the same restrictions, so no feature is missing.
    let kind = if facts.has_interpreter() { NoteKind::Differs } else { NoteKind::Missing };
    let mut notes = Vec::new();
    for restriction in &access.restrictions {
        notes.push(describe_restriction(restriction, kind));
    }

    // These denials match PostgreSQL's own behavior, but the user may not expect them.
    if access.is_unexposed
        && let Some(restriction) = unexposed
    {
        notes.push(describe_restriction(restriction, NoteKind::Differs));
    }
    for failure in &access.failures {
        notes.push(describe_restriction(&failure.restriction, NoteKind::Differs));
    }
    notes
}

fn describe_restriction(restriction: &AccessRestriction, kind: NoteKind) -> PlanNote {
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

/// A restriction of all operations for all callers, caused by the table's schema.
fn restrict_schema(table: &TableLayout, reason: String, advice: &str) -> AccessRestriction {
    AccessRestriction {
        operations: ROW_OPERATIONS.to_vec(),
        role: None,
        subject: NoteSubject::Schema(table.key.schema.clone()),
        reason,
        advice: advice.to_owned(),
        place: table.place.clone(),
    }
}

/// The restriction for a table whose schema the API does not serve. Grants do not prove that it
/// should be served: they often exist only so that policies can read the table.
fn restrict_unexposed_schema(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    served_schemas: Option<&[String]>,
) -> Option<AccessRestriction> {
    let name = &table.key.schema;
    let is_served = served_schemas.is_none_or(|served| served.contains(name));
    // A built-in table, such as `storage.objects`, has no collection name and is exempt.
    if table.collection.is_empty() || facts.model.is_exposed(name) {
        return None;
    }
    let reason = if is_served {
        "Supabase does not expose this schema by default"
    } else {
        "`pgrst.db_schemas` does not list this schema"
    };
    let advice = format!("if the app queries it directly, add `--expose-schema {name}`");
    Some(restrict_schema(table, reason.to_owned(), &advice))
}

/// Whether `role` can select some columns of `table`, but not all of its primary key.
pub(super) fn is_key_hidden(table: &TableLayout, access: &TableAccess, role: &str) -> bool {
    access
        .find_column_limit(role, "select")
        .is_some_and(|columns| table.primary_key.iter().any(|key| !columns.contains(&key.as_str())))
}

/// Denies `SELECT` to each role whose column privileges exclude the primary key. A document always
/// reveals its ID, so a collection without SQL cannot hide that key.
fn restrict_hidden_keys(table: &TableLayout, access: &TableAccess) -> Vec<AccessRestriction> {
    let hides_key = |role: &&str| is_key_hidden(table, access, role);
    let custom_roles = access.list_roles().into_iter().filter(|role| super::is_user_role(role));
    let roles = CALLERS.into_iter().chain(custom_roles).filter(hides_key);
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
