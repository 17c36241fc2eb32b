//! Applies the caller's privileges and policies to the table that a lookup reads.

use serde_json::Value;

use super::facts::FilterObstacle;
use super::formula::{Formula, LISTS_DEEP_MAX, membership};
use super::translator::{DEPTH_MAX, FilterTranslator};
use crate::model::table_parts::PolicyStatement;
use crate::translation::layout::TableLayout;

const UNKNOWN_ROWS: FilterObstacle = FilterObstacle::new(
    "the rows that the caller can see in that table depend on its own policies",
)
.advise("read the table in a function with `security definer`, or write a simpler policy for it");

impl<'s> FilterTranslator<'s> {
    pub(super) fn require_select(&self, table: &TableLayout) -> Result<(), FilterObstacle> {
        if self.is_definer {
            return Ok(());
        }
        let role = self.caller.role();
        let access = &table.access;
        // The privileges that a policy itself needs are checked for the whole statement.
        let needs_all = self.is_exact() && self.depth > 0;
        let has_all = access.find_column_limit(role, "select").is_none()
            && self.facts.may_use_schema(&table.key.0, role);
        if access.allows(role, "select") && (has_all || !needs_all) {
            return Ok(());
        }
        Err(FilterObstacle::new(
            "the subquery reads a table that these callers have no privilege to read",
        )
        .advise("read the table in a function with `security definer`"))
    }

    /// What the policies of `table` require of the tested row, given that it satisfies `asked`.
    pub(super) fn find_visible(
        &self,
        table: &'s TableLayout,
        collection: &str,
        asked: &Formula,
    ) -> Result<Formula, FilterObstacle> {
        if self.is_definer || !table.has_row_security {
            return Ok(Formula::ALWAYS);
        }
        let policies = table.policies.iter().filter(|policy| {
            matches!(&*policy.operation, "select" | "all") && is_for(policy, self.caller.role())
        });
        if self.depth >= DEPTH_MAX || policies.clone().any(|policy| policy.restrictive) {
            return Err(UNKNOWN_ROWS);
        }
        let translator = Self { depth: self.depth + 1, ..self.clone() };
        let mut visible = Vec::new();
        let mut is_known = true;
        let mut is_implied = false;
        for policy in policies {
            let rule = match &policy.using {
                _ if policy.unknown.is_some() => None,
                Some(using) => translator.translate(table, using).ok(),
                None => Some(Formula::NEVER),
            };
            match rule {
                // Such a policy can raise an error, even if another one admits the row.
                None if self.is_exact() => return Err(UNKNOWN_ROWS),
                Some(rule) if follows(&rule, asked, collection) => is_implied = true,
                Some(rule) if rule.lists_deep() < LISTS_DEEP_MAX => visible.push(rule),
                _ => is_known = false,
            }
            if is_implied && !self.is_exact() {
                break;
            }
        }
        if is_implied {
            return Ok(Formula::ALWAYS);
        }
        if is_known { Ok(Formula::any(visible)) } else { Err(UNKNOWN_ROWS) }
    }
}

/// Whether a policy is for a role.
pub(super) fn is_for(policy: &PolicyStatement, role: &str) -> bool {
    policy.roles.is_empty() || policy.roles.iter().any(|known| known == "public" || known == role)
}

/// Whether a row that satisfies `asked` satisfies `rule`, as far as that can be seen.
fn follows(rule: &Formula, asked: &Formula, collection: &str) -> bool {
    match rule {
        Formula::All(parts) => parts.iter().all(|part| follows(part, asked, collection)),
        Formula::Any(parts) => parts.iter().any(|part| follows(part, asked, collection)),
        Formula::Test(test) => {
            // The row itself is in the list: members see the members of their teams.
            let is_in_list = || {
                membership(&test.test)?;
                let list = test.test.get("$in")?;
                let conditions = list["where"].as_object()?;
                let asked = asked.to_filter();
                let is_asked = |(name, value): (&String, &Value)| asked.get(name) == Some(value);
                Some(
                    list["$from"] == collection
                        && list["field"] == test.field.as_str()
                        && conditions.iter().all(is_asked),
                )
            };
            asked.conjuncts().contains(rule) || is_in_list() == Some(true)
        }
    }
}
