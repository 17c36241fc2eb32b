//! Rules as policies of the same meaning. What has none stays out, and a note names the clause: a
//! collection is closed where no policy opens it.
//!
//! A rule is read once for each kind of caller: for guests, for users, and for users with each role
//! that it asks for. What it says of the caller is then known, and the rest is a filter.

mod access;
mod comparison;
mod operands;
mod relations;
mod roles;
mod sign_in;
mod syntax;
mod translation;
mod updates;

#[cfg(test)]
mod tests;

use serde_json::{Value, json};

use super::collections::{CollectionKind, ProjectCollection};
use super::fields::{FieldKind, ProjectField};
use crate::{NoteCause, NoteKind, PlanNote};
use comparison::empty_test;
use translation::RulePolicies;

pub(super) use roles::UserRoles;
pub(super) use sign_in::SignInRule;

/// What a path to something of the user begins with.
const AUTH: &str = "@request.auth.";

/// What a rule opens to a caller.
#[derive(Clone, Debug, PartialEq)]
enum RuleAccess {
    Nothing,
    Everything,
    /// The documents that match a filter.
    Where(Value),
}

/// The kinds of callers that a rule is read for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum RuleCaller<'a> {
    Guest,
    /// A user with this role, or with none that the rule asks for.
    User {
        role: Option<&'a str>,
    },
}

impl<'a> RuleCaller<'a> {
    /// The role that policies for this caller name.
    fn role_name(self) -> &'a str {
        match self {
            Self::Guest => "anon",
            Self::User { role } => role.unwrap_or("authenticated"),
        }
    }
}

/// A part of a rule that no filter means, and why.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UntranslatedClause {
    clause: String,
    reason: String,
    advice: String,
}

impl UntranslatedClause {
    fn new(reason: &str, advice: &str) -> Self {
        Self { clause: String::new(), reason: reason.to_owned(), advice: advice.to_owned() }
    }

    /// The same, with the clause as it is written.
    fn of(self, clause: &str) -> Self {
        if self.clause.is_empty() { Self { clause: clause.to_owned(), ..self } } else { self }
    }
}

/// The rules of a collection that policies are made of, each with what it is called.
fn rules_of(collection: &ProjectCollection) -> impl Iterator<Item = (&'static str, &str)> {
    let rules = &collection.rules;
    let rules = [
        ("list rule", &rules.list),
        ("create rule", &rules.create),
        ("update rule", &rules.update),
        ("delete rule", &rules.delete),
    ];
    rules.into_iter().filter_map(|(name, rule)| Some((name, rule.as_deref()?)))
}

/// A check of new documents in which these fields are taken for missing.
fn leaving_empty(fields: &[&ProjectField], check: Value) -> Value {
    let is_written = |field: &&&ProjectField| !matches!(field.kind, FieldKind::AutoDate { .. });
    let empty = fields.iter().filter(is_written).map(|field| {
        let test = empty_test(field);
        RuleAccess::Where(json!({ &field.target: test }))
    });
    let asked = if check == json!({}) { RuleAccess::Everything } else { RuleAccess::Where(check) };
    match RuleAccess::all(std::iter::once(asked).chain(empty).collect()) {
        RuleAccess::Where(filter) => filter,
        _ => json!({}),
    }
}

/// Bodies of requests that create the policies of a collection.
pub(super) fn policies(
    collections: &[ProjectCollection],
    collection: &ProjectCollection,
    roles: &UserRoles,
    notes: &mut Vec<PlanNote>,
) -> Vec<Value> {
    let mut note = |kind, subject: &str, text: &str, advice: &str| {
        notes.push(PlanNote {
            kind,
            cause: NoteCause::Other,
            subject: subject.into(),
            place: format!("data.db: {}", collection.name),
            text: text.to_owned(),
            advice: advice.to_owned(),
        });
    };
    let hidden: Vec<&ProjectField> =
        collection.fields.iter().filter(|field| field.hidden).collect();
    let mut policies = Vec::new();
    for (name, rule) in rules_of(collection) {
        let is_account = collection.kind == CollectionKind::Auth;
        if name == "list rule" && !hidden.is_empty() {
            let names: Vec<&str> = hidden.iter().map(|field| field.name.as_str()).collect();
            let text = format!(
                "`{}` is hidden from users in PocketBase, but a policy exposes whole documents",
                names.join("`, `")
            );
            let advice = "move hidden fields to a separate collection, then create the policy";
            note(NoteKind::Missing, name, &text, advice);
            continue;
        }
        if name == "update rule" && !hidden.is_empty() {
            let text = "users cannot write hidden fields in PocketBase, but a policy would make \
                them writable";
            let advice = "move hidden fields to a separate collection, then create the policy";
            note(NoteKind::Missing, name, text, advice);
            continue;
        }
        if is_account && name == "create rule" {
            let text = "sign-up is controlled by a setting, not by a policy";
            let advice = "see `signup` and `profiles` in `/admin/settings/auth`";
            note(NoteKind::Differs, name, text, advice);
            continue;
        }
        if is_account && name == "delete rule" {
            let text = "the rule allows deleting accounts, but a policy would delete only profiles";
            note(NoteKind::Missing, name, text, "delete the user in a function");
            continue;
        }
        let mut translated =
            RulePolicies { collections, collection, roles, name, rule }.translate();
        if name == "create rule" {
            for policy in &mut translated.policies {
                policy["check"] = leaving_empty(&hidden, policy["check"].take());
            }
        }
        policies.extend(translated.policies);
        for clause in translated.untranslated {
            let subject = format!("{name} `{}`", clause.clause);
            note(NoteKind::Missing, &subject, &clause.reason, &clause.advice);
        }
    }
    let rules = &collection.rules;
    if let Some(view) = rules.view.as_deref().filter(|_| rules.view != rules.list) {
        let text = "AeroDB applies the same policies to listing and reading by ID, so only the \
            list rule is migrated";
        let advice = "add a `select` policy if the documents that this rule allows may also appear \
            in lists";
        note(NoteKind::Differs, &format!("view rule `{view}`"), text, advice);
    }
    if rules.list.is_none() && (rules.update.is_some() || rules.delete.is_some()) {
        let text = "users can update and delete only documents that they can read, and no rule allows \
             listing";
        note(NoteKind::Differs, "update and delete rules", text, "add a `select` policy");
    }
    policies
}
