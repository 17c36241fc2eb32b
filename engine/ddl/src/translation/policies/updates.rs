//! What an update may leave. PostgreSQL refuses a changed row that its writer could not read,
//! beside what the policies for updates say. Where these do not see to it, a restrictive policy
//! does.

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

/// Callers of one kind, and the roles that policies know them by.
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
    let own = table.policies.iter().flat_map(|policy| &policy.roles).map(String::as_str);
    let own = own.filter(|role| {
        !matches!(*role, "public" | "anon" | "authenticated") && !SERVICE_ROLES.contains(role)
    });
    let users = std::iter::once("authenticated").chain(own);
    let to_class = |role: &str| CallerClass::User(role.to_owned());
    let mut kinds = vec![("anon", vec![CallerClass::Anonymous])];
    if facts.model.postgres_rules {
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
    /// What updates have to leave, and their own policies do not ask for.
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
        if readable == Formula::NEVER || written.iter().all(|one| *one == Formula::NEVER) {
            return None;
        }
        let mut missing = self.list_required(translate);
        if !written.iter().all(|one| implies(one, &readable)) {
            // A restrictive policy does not hold for callers without one of its variables.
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
            let Some(text) = policy.using.as_deref().filter(|_| is_unchecked) else { continue };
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
                let check = policy.check.as_deref().filter(|_| operation == "update");
                let text = check.or(policy.using.as_deref());
                let condition = text.and_then(|text| translate(&translation, text));
                conditions.extend(condition.map(|condition| match caller {
                    _ if facts.model.postgres_rules => condition,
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

/// Whether all that satisfies `asked` satisfies `rule`, as far as that can be seen.
fn implies(asked: &Formula, rule: &Formula) -> bool {
    if let Formula::Any(parts) = asked {
        return parts.iter().all(|part| implies(part, rule));
    }
    let is_seen = match rule {
        Formula::All(parts) => parts.iter().all(|part| implies(asked, part)),
        Formula::Any(parts) => parts.iter().any(|part| implies(asked, part)),
        Formula::Test(test) => asked
            .conjuncts()
            .iter()
            .any(|part| matches!(part, Formula::Test(part) if is_narrower(part, test))),
    };
    let has_alternatives = |part: &Formula| matches!(part, Formula::Any(_)) && implies(part, rule);
    is_seen || asked.conjuncts().iter().any(has_alternatives)
}

/// Whether a test is the other one, or lists fewer values of the same collection.
fn is_narrower(test: &FieldCondition, other: &FieldCondition) -> bool {
    if test == other {
        return true;
    }
    let list = |one: &FieldCondition| one.test.get("$in").and(membership(&one.test)).cloned();
    let (Some(listed), Some(others)) = (list(test), list(other)) else { return false };
    let (Some(asked), Some(wanted)) = (listed["where"].as_object(), others["where"].as_object())
    else {
        return false;
    };
    test.field == other.field
        && ["$from", "field"].iter().all(|name| listed[*name] == others[*name])
        && wanted.iter().all(|(name, value)| asked.get(name) == Some(value))
}
