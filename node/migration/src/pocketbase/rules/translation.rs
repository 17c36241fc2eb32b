//! One rule as policies: for guests, for all users, and for those with a role.

use serde_json::{Value, json};

use super::access::RuleScope;
use super::roles::{UserRoles, role_test};
use super::syntax::RuleExpression;
use super::updates::{asks_for_body, update_access};
use super::{RuleAccess, RuleCaller, UntranslatedClause};
use crate::pocketbase::collections::ProjectCollection;

/// One rule, to be translated.
pub(super) struct RulePolicies<'a> {
    pub(super) collections: &'a [ProjectCollection],
    pub(super) collection: &'a ProjectCollection,
    pub(super) roles: &'a UserRoles,
    /// What it is called, such as `list rule`.
    pub(super) name: &'static str,
    pub(super) rule: &'a str,
}

/// What a rule became.
#[derive(Default)]
pub(super) struct TranslatedRule {
    pub(super) policies: Vec<Value>,
    pub(super) untranslated: Vec<UntranslatedClause>,
}

impl RulePolicies<'_> {
    pub(super) fn translate(&self) -> TranslatedRule {
        let mut translated = TranslatedRule::default();
        if self.rule.trim().is_empty() {
            let everybody = vec!["anon", "authenticated"];
            translated.policies.push(self.policy(&everybody, &json!({}), None));
            return translated;
        }
        let expression = match RuleExpression::parse(self.rule) {
            Ok(expression) => expression,
            Err(reason) => {
                let clause = UntranslatedClause::new(&reason, "fix the rule in PocketBase");
                translated.untranslated.push(clause.of(self.rule));
                return translated;
            }
        };
        // An alternative that has no policy does not keep the others out.
        let alternatives = match &expression {
            RuleExpression::Any(items) => items.as_slice(),
            other => std::slice::from_ref(other),
        };
        let mut asked = Vec::new();
        expression.each_test(&mut |test| {
            let role = role_test(test).and_then(|(field, value)| self.roles.asked(field, value));
            asked.extend(role.filter(|role| !asked.contains(role)));
        });
        let callers = [RuleCaller::Guest, RuleCaller::User { role: None }];
        let with_role = asked.iter().copied().map(|role| RuleCaller::User { role: Some(role) });
        let mut opened: Vec<(Vec<&str>, OpenedDocuments)> = Vec::new();
        for caller in callers.into_iter().chain(with_role) {
            let parts = alternatives.iter().map(|one| self.opened(one, caller, alternatives.len()));
            let (mut accesses, mut check) = (Vec::new(), None);
            for part in parts {
                match part {
                    Ok((access, checked)) => {
                        accesses.push(access);
                        check = check.or(checked);
                    }
                    Err(clause) => translated.untranslated.push(clause),
                }
            }
            let using = match RuleAccess::any(accesses) {
                RuleAccess::Nothing => continue,
                RuleAccess::Everything => json!({}),
                RuleAccess::Where(filter) => filter,
            };
            let documents = OpenedDocuments { using, check };
            // A policy for all users is also for those with a role.
            match opened.iter_mut().find(|(_, known)| *known == documents) {
                Some((roles, _)) if roles.contains(&"authenticated") => {}
                Some((roles, _)) => roles.push(caller.role_name()),
                None => opened.push((vec![caller.role_name()], documents)),
            }
        }
        for (roles, documents) in &opened {
            let policy = self.policy(roles, &documents.using, documents.check.as_ref());
            translated.policies.push(policy);
        }
        translated.untranslated.sort();
        translated.untranslated.dedup();
        translated
    }

    /// What an alternative of the rule opens, and what an update has to leave.
    fn opened<'e>(
        &'e self,
        alternative: &'e RuleExpression,
        caller: RuleCaller<'e>,
        alternatives: usize,
    ) -> Result<(RuleAccess, Option<Value>), UntranslatedClause> {
        let scope = RuleScope {
            collections: self.collections,
            collection: self.collection,
            caller,
            roles: self.roles,
            is_insert: self.name == "create rule",
        };
        match self.name == "update rule" && asks_for_body(alternative) {
            true => update_access(scope, alternative, alternatives == 1),
            false => scope.access(alternative).map(|access| (access, None)),
        }
    }

    fn policy(&self, roles: &[&str], using: &Value, check: Option<&Value>) -> Value {
        let operation = match self.name {
            "list rule" => "select",
            "create rule" => "insert",
            "update rule" => "update",
            _ => "delete",
        };
        let name = match roles {
            ["anon"] => format!("{} of guests", self.name),
            ["anon" | "authenticated", ..] | [] => self.name.to_owned(),
            [role, ..] => format!("{} of {role}", self.name),
        };
        let mut policy = json!({ "name": name, "operation": operation, "roles": roles });
        match operation {
            "insert" => policy["check"] = using.clone(),
            // PocketBase asks an update rule only of the record as it was.
            "update" => {
                policy["using"] = using.clone();
                policy["check"] = check.cloned().unwrap_or_else(|| json!({}));
            }
            _ => policy["using"] = using.clone(),
        }
        policy
    }
}

/// The documents that a caller may use, and what an update has to leave.
#[derive(PartialEq)]
struct OpenedDocuments {
    using: Value,
    check: Option<Value>,
}
