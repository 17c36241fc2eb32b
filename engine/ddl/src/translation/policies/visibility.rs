//! Applies the caller's privileges and policies to a table that a policy's subquery reads.
//!
//! In PostgreSQL, `team IN (SELECT team FROM members)` sees only the members that the caller may
//! read. A native lookup sees all documents, so the read policies of `members` are added to its
//! conditions. None of this applies inside a `SECURITY DEFINER` function.

use super::facts::FilterObstacle;
use super::formula::{FieldCondition, Formula, LISTS_DEEP_MAX, membership};
use super::translator::{DEPTH_MAX, FilterTranslator};
use crate::model::table_parts::PolicyStatement;
use crate::translation::layout::TableLayout;

const UNKNOWN_ROWS: FilterObstacle = FilterObstacle::new(
    "the rows that the caller can see in that table depend on its own policies",
)
.advise("read the table in a function with `security definer`, or write a simpler policy for it");

impl<'s> FilterTranslator<'s> {
    /// Fails unless the caller has the privilege to read `table`.
    pub(super) fn require_select(&self, table: &TableLayout) -> Result<(), FilterObstacle> {
        if self.is_definer {
            return Ok(());
        }
        let role = self.caller.role();
        let access = &table.access;
        // For a table that the policy reads directly, `denials` checks the columns and the schema.
        // At greater depth, an exact filter is safe only if neither is limited.
        let needs_all = self.is_exact() && self.depth > 0;
        let has_all = access.find_column_limit(role, "select").is_none()
            && self.facts.may_use_schema(&table.key.schema, role);
        if access.allows(role, "select") && (has_all || !needs_all) {
            return Ok(());
        }
        Err(FilterObstacle::new(
            "the subquery reads a table that these callers have no privilege to read",
        )
        .advise("read the table in a function with `security definer`"))
    }

    /// The condition that the read policies of `table` add to a subquery whose own conditions are
    /// `premise`. It is `ALWAYS` if `premise` already implies one of the policies.
    pub(super) fn find_visible(
        &self,
        table: &'s TableLayout,
        collection: &str,
        premise: &Formula,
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
        let mut are_all_translated = true;
        let mut is_implied = false;
        for policy in policies {
            // The rule is `None` if it cannot be translated. A policy without `USING` admits no
            // rows.
            let rule = match &policy.using {
                _ if policy.unknown.is_some() => None,
                Some(using) => translator.translate(table, using).ok(),
                None => Some(Formula::NEVER),
            };
            match rule {
                // An untranslated policy could raise an error, even if another admits the row.
                None if self.is_exact() => return Err(UNKNOWN_ROWS),
                Some(rule) if follows_from(&rule, premise, collection) => is_implied = true,
                Some(rule) if rule.lists_deep() < LISTS_DEEP_MAX => visible.push(rule),
                // The policy has no filter, or its lookups are nested too deeply.
                _ => are_all_translated = false,
            }
            if is_implied && !self.is_exact() {
                break;
            }
        }
        if is_implied {
            return Ok(Formula::ALWAYS);
        }
        if are_all_translated { Ok(Formula::any(visible)) } else { Err(UNKNOWN_ROWS) }
    }
}

/// Whether `policy` applies to `role`, by name or through `PUBLIC`.
pub(super) fn is_for(policy: &PolicyStatement, role: &str) -> bool {
    policy.roles.is_empty() || policy.roles.iter().any(|known| known == "public" || known == role)
}

/// Whether every row of `collection` that satisfies `premise` satisfies `rule`. This compares only
/// their structure, so it can miss an implication.
fn follows_from(rule: &Formula, premise: &Formula, collection: &str) -> bool {
    match rule {
        Formula::All(parts) => parts.iter().all(|part| follows_from(part, premise, collection)),
        Formula::Any(parts) => parts.iter().any(|part| follows_from(part, premise, collection)),
        Formula::Test(test) => {
            premise.conjuncts().contains(rule) || lookup_includes_row(test, premise, collection)
        }
    }
}

/// Whether `condition` is a lookup in `collection` that finds the tested row itself, given that the
/// row satisfies `premise`. For example, the caller's own membership always satisfies "members of
/// the teams that the caller is in".
fn lookup_includes_row(condition: &FieldCondition, premise: &Formula, collection: &str) -> bool {
    if membership(&condition.test).is_none() {
        return false;
    }
    let Some(lookup) = condition.test.get("$in") else { return false };
    let Some(lookup_conditions) = lookup["where"].as_object() else { return false };
    let premise = premise.to_filter();
    lookup["$from"] == collection
        && lookup["field"] == condition.field.as_str()
        && lookup_conditions.iter().all(|(name, value)| premise.get(name) == Some(value))
}
