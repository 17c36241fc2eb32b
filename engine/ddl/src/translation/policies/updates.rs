//! Makes sure that an updated row stays readable for the caller, as PostgreSQL does.
//!
//! With `FOR SELECT USING (NOT is_deleted)`, an update that sets `is_deleted` fails, even if the
//! update policies allow it. Native policies have no such rule. So unless the update policies
//! already imply the read policies, a restrictive update policy is added that checks them.

use std::collections::BTreeSet;

use serde_json::json;

use super::facts::{CallerClass, DatabaseFacts};
use super::formula::{FieldCondition, Formula, about_roles, membership};
use super::grants::TableAccess;
use super::predicates::PolicyTranslation;
use super::visibility::is_for;
use super::{PolicyRule, SERVICE_ROLES};
use crate::model::table_parts::PolicyStatement;
use crate::translation::layout::TableLayout;

/// Translates a condition of a policy, if it can.
type ConditionTranslator<'f> = &'f dyn Fn(&PolicyTranslation<'_>, &str) -> Option<Formula>;

/// The callers that one added policy covers. On a plain collection, the policy for `authenticated`
/// also covers all custom roles.
struct UpdateScope<'s> {
    facts: &'s DatabaseFacts<'s>,
    table: &'s TableLayout,
    access: &'s TableAccess,
    roles: Vec<CallerClass>,
}

/// Restrictive policies that keep changed documents readable, with the role that each is for.
pub(super) fn readable_updates<'t>(
    facts: &DatabaseFacts<'_>,
    table: &'t TableLayout,
    access: &TableAccess,
) -> Vec<(&'t str, PolicyRule)> {
    let custom_roles = table.policies.iter().flat_map(|policy| &policy.roles).map(String::as_str);
    let custom_roles = custom_roles.filter(|role| {
        !matches!(*role, "public" | "anon" | "authenticated") && !SERVICE_ROLES.contains(role)
    });
    let users = std::iter::once("authenticated").chain(custom_roles);
    let to_class = |role: &str| CallerClass::User(role.to_owned());
    let mut kinds = vec![("anon", vec![CallerClass::Anonymous])];
    if facts.has_interpreter() {
        let users: BTreeSet<&str> = users.collect();
        kinds.extend(users.into_iter().map(|role| (role, vec![to_class(role)])));
    } else {
        kinds.push(("authenticated", users.map(to_class).collect()));
    }
    let policy = |(role, roles)| {
        let scope = UpdateScope { facts, table, access, roles };
        let rule = PolicyRule {
            operation: "update".to_owned(),
            using: Some(Formula::ALWAYS),
            check: Some(scope.missing_condition()?),
        };
        Some((role, rule))
    };
    kinds.into_iter().filter_map(policy).collect()
}

impl UpdateScope<'_> {
    /// The condition that an updated row must satisfy besides the update policies, if any. If it is
    /// too long as a filter, it uses predicates. If it is still too long, updates are denied.
    fn missing_condition(&self) -> Option<Formula> {
        let translate =
            |policy: &PolicyTranslation<'_>, text: &str| policy.translate_condition(text).ok();
        let mut missing = self.build_missing(&translate)?;
        if missing.too_long().is_some() && self.facts.has_interpreter() {
            missing = self.build_missing(&|policy, text| policy.build_predicate(text).ok())?;
        }
        Some(if missing.too_long().is_some() { Formula::NEVER } else { missing })
    }

    fn build_missing(&self, translate: ConditionTranslator<'_>) -> Option<Formula> {
        let readable = Formula::any(self.list_permitted("select", translate));
        let written = self.list_permitted("update", translate);
        // Callers who can read nothing or update nothing need no further check.
        if readable == Formula::NEVER || written.iter().all(|one| *one == Formula::NEVER) {
            return None;
        }
        let mut missing = self.list_required(translate);
        if !written.iter().all(|one| implies(one, &readable)) {
            // A restrictive policy denies everything to a caller who lacks one of its variables, so
            // alternatives with optional variables are left out if others remain.
            let certain = readable.branches().unwrap_or_default();
            let certain = Formula::any(certain.into_iter().filter(|branch| !branch.may_lack()));
            missing.push(if certain == Formula::NEVER { readable } else { certain });
        }
        Some(Formula::all(missing)).filter(|missing| *missing != Formula::ALWAYS)
    }

    /// The conditions of restrictive read policies that updates are not checked against anyway.
    fn list_required(&self, translate: ConditionTranslator<'_>) -> Vec<Formula> {
        let Self { facts, table, .. } = *self;
        let mut conditions = Vec::new();
        for policy in table.policies.iter().filter(|it| it.restrictive && it.unknown.is_none()) {
            let is_unchecked = policy.operation == "select"
                || (policy.operation == "all" && policy.check.is_some());
            if !is_unchecked {
                continue;
            }
            let Some(text) = policy.using.as_deref() else { continue };
            for caller in self.roles.iter().filter(|caller| is_for(policy, caller.role())) {
                // Without a translation, the policy hides all rows from these callers.
                let condition = translate(&PolicyTranslation { facts, table, caller }, text);
                conditions.extend(condition.map(|condition| match caller {
                    CallerClass::User(role) if role != "authenticated" => {
                        Formula::any([about_roles([role], false), condition])
                    }
                    _ => condition,
                }));
            }
        }
        conditions
    }

    /// The conditions that permissive policies for `operation` put on a new row.
    fn list_permitted(&self, operation: &str, translate: ConditionTranslator<'_>) -> Vec<Formula> {
        let is_wanted = |policy: &PolicyStatement| {
            !policy.restrictive && (policy.operation == operation || policy.operation == "all")
        };
        let mut conditions = Vec::new();
        for caller in self.roles.iter().filter(|it| self.access.allows(it.role(), operation)) {
            let policies = self.table.policies.iter().filter(|it| it.unknown.is_none());
            for policy in policies.filter(|it| is_wanted(it) && is_for(it, caller.role())) {
                let Self { facts, table, .. } = *self;
                let translation = PolicyTranslation { facts, table, caller };
                let check = if operation == "update" { policy.check.as_deref() } else { None };
                let text = check.or(policy.using.as_deref());
                let condition = text.and_then(|text| translate(&translation, text));
                conditions.extend(condition.map(|condition| match caller {
                    _ if facts.has_interpreter() => condition,
                    CallerClass::User(role) if role != "authenticated" => {
                        let has_role = Formula::test("$auth.role", json!({ "$eq": role }));
                        Formula::all([has_role, condition])
                    }
                    CallerClass::User(_) => {
                        let others = self.facts.user_roles.iter();
                        let others = others.filter(|own| !is_for(policy, own));
                        Formula::all([about_roles(others, false), condition])
                    }
                    CallerClass::Anonymous => condition,
                }));
            }
        }
        conditions
    }
}

/// Whether every row that satisfies `premise` satisfies `rule`. This compares only their structure,
/// so it can miss an implication, which merely adds a redundant check.
fn implies(premise: &Formula, rule: &Formula) -> bool {
    if let Formula::Any(parts) = premise {
        return parts.iter().all(|part| implies(part, rule));
    }
    let is_seen = match rule {
        Formula::All(parts) => parts.iter().all(|part| implies(premise, part)),
        Formula::Any(parts) => parts.iter().any(|part| implies(premise, part)),
        Formula::Test(test) => premise
            .conjuncts()
            .iter()
            .any(|part| matches!(part, Formula::Test(part) if is_narrower(part, test))),
    };
    let has_alternatives = |part: &Formula| matches!(part, Formula::Any(_)) && implies(part, rule);
    is_seen || premise.conjuncts().iter().any(has_alternatives)
}

/// Whether `test` equals `other`, or is the same lookup with additional conditions.
fn is_narrower(test: &FieldCondition, other: &FieldCondition) -> bool {
    if test == other {
        return true;
    }
    let list = |one: &FieldCondition| one.test.get("$in").and(membership(&one.test)).cloned();
    let (Some(listed), Some(others)) = (list(test), list(other)) else { return false };
    let (Some(conditions), Some(other_conditions)) =
        (listed["where"].as_object(), others["where"].as_object())
    else {
        return false;
    };
    test.field == other.field
        && ["$from", "field"].iter().all(|name| listed[*name] == others[*name])
        && other_conditions.iter().all(|(name, value)| conditions.get(name) == Some(value))
}
