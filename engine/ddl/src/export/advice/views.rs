//! Finds views and materialized views that show clients rows which row-level security hides.
//!
//! A view normally reads its tables with its owner's rights (`as_owner`), which bypasses their
//! policies. The [`PlanFacts`] of a view list its table scans, and the filters on each.

use std::collections::BTreeSet;

use aerodb_engine::sql::TableKind;
use aerodb_sql::{CallerFilter, FullName, PlanFacts, ScanFacts, SqlView};

use super::usage::{FollowedCalls, PolicyCondition, bind_condition, bind_relation, build_key};
use super::{CLIENT_ROLES, SchemaAdvisor, SchemaFinding};
use crate::model::describe_key;
use crate::rendering::quote_key;

/// What a view or materialized view reveals.
pub struct ViewExposure {
    /// The view and its fix.
    pub finding: SchemaFinding,
    /// Whether it is a materialized view.
    pub is_materialized: bool,
    /// Whether it reveals `auth.users`.
    pub exposes_users: bool,
    /// The roles that it reveals rows to.
    pub roles: Vec<&'static str>,
    /// The names of the protected tables.
    pub tables: Vec<String>,
}

impl SchemaAdvisor<'_> {
    /// Returns the views that bypass a table's row-level security. A view is not listed if it
    /// filters by the caller, or returns only rows that a policy allows anyway.
    pub fn list_exposing_views(&self) -> Vec<ViewExposure> {
        self.view_facts.iter().filter_map(|(key, facts)| self.find_exposure(key, facts)).collect()
    }

    fn find_exposure(&self, key: &FullName, facts: &PlanFacts) -> Option<ViewExposure> {
        let mut roles = Vec::new();
        let mut tables = BTreeSet::new();
        for role in CLIENT_ROLES.into_iter().filter(|role| self.can_request(key, role)) {
            let revealed = self.list_revealed_tables(facts, role);
            if !revealed.is_empty() {
                roles.push(role);
                tables.extend(revealed);
            }
        }
        if roles.is_empty() {
            return None;
        }
        let mut finding = SchemaFinding { object: quote_key(key), ..SchemaFinding::default() };
        finding.needed_by = self.find_reading_policy(key, facts).map(PolicyCondition::describe);
        if finding.needed_by.is_none() {
            finding.sql = self.render_view_fix(key, facts, &roles);
        }
        Some(ViewExposure {
            finding,
            is_materialized: self.materialized_queries.contains_key(key),
            exposes_users: tables.iter().any(|it| self.find_kind(it) == Some(TableKind::AuthUsers)),
            roles,
            tables: tables.iter().map(describe_key).collect(),
        })
    }

    fn find_kind(&self, key: &FullName) -> Option<TableKind> {
        let table = self.schema.catalog().table(&key.schema, &key.name)?;
        Some(self.schema.table(table.definition.id)?.kind)
    }

    /// Returns the tables whose hidden rows `role` can read through the view that has `facts`.
    fn list_revealed_tables(&self, facts: &PlanFacts, role: &str) -> BTreeSet<FullName> {
        let mut revealed = BTreeSet::new();

        // The queries of the materialized views that this view reads.
        let mut pending = Vec::new();

        // A scan is safe if it requires a signed-in caller (for `anon`) or filters by the caller's
        // identity; `CallerFilter` is ordered from weakest to strongest. A scan that is only part
        // of a filter returns no rows to the client.
        let sufficient =
            if role == "anon" { CallerFilter::SignedIn } else { CallerFilter::Identity };
        for scan in
            facts.scans.iter().filter(|it| !it.is_in_filter && it.caller_filter < sufficient)
        {
            let key = build_key(&scan.table);
            if let Some(query) = self.materialized_queries.get(&key) {
                if scan.as_owner || self.can_select(&key, role) {
                    pending.push(query);
                }
            } else if scan.as_owner && self.is_protected(scan, facts, role) {
                revealed.insert(key);
            }
        }
        // The owner refreshes a materialized view, so no policy applies to any of its scans.
        let mut seen = BTreeSet::new();
        while let Some(query) = pending.pop() {
            if !seen.insert(query) {
                continue;
            }
            let stored = bind_relation(self.schema.catalog(), query);
            for scan in stored.scans.iter().filter(|it| !it.is_in_filter) {
                let key = build_key(&scan.table);
                pending.extend(self.materialized_queries.get(&key));
                if self.is_protected(scan, &stored, role) {
                    revealed.insert(key);
                }
            }
        }
        revealed
    }

    /// Whether `scan`, which is part of `view`, can return a row that policies hide from `role`.
    fn is_protected(&self, scan: &ScanFacts, view: &PlanFacts, role: &str) -> bool {
        let key = build_key(&scan.table);
        let has_row_security = match self.model.tables().get(&key) {
            Some(table) => table.has_row_security,
            // Of the tables that SQL did not create, only built-in ones such as `auth.users` count.
            None => self.find_kind(&key) != Some(TableKind::Collection),
        };
        if !has_row_security {
            return false;
        }
        // Policies often use these conditions in place of `TO role`.
        let user_test = if role == "anon" { "is null" } else { "is not null" };
        let assumed = [format!("auth.role() = '{role}'"), format!("auth.uid() {user_test}")]
            .map(|source| bind_condition(self.schema.catalog(), &key, &source));
        let is_satisfied = |condition: &PolicyCondition| {
            scan.implies(&condition.facts, &assumed) || repeats_lookups(view, &condition.facts)
        };

        // Nothing is hidden if the view's own filters satisfy one permissive policy and all
        // restrictive ones.
        let conditions = self.usage.list_read_conditions(&key, role);
        let is_open = conditions.iter().any(|it| !it.is_restrictive && is_satisfied(it))
            && conditions.iter().all(|it| !it.is_restrictive || is_satisfied(it));
        !is_open
    }

    /// Finds a policy that reads the view or one of its nested views, and that a fix could break.
    fn find_reading_policy(&self, key: &FullName, facts: &PlanFacts) -> Option<&PolicyCondition> {
        let views: BTreeSet<_> = facts.views.iter().map(|view| build_key(&view.table)).collect();
        self.usage.conditions.iter().find(|condition| {
            let reached = self.usage.expand(&condition.facts, FollowedCalls::Invokers);
            let mut read_views = reached.into_iter().flat_map(|facts| &facts.views);
            read_views.any(|view| views.contains(&build_key(&view.table)))
                || self.usage.list_read_tables(condition).contains(key)
        })
    }

    /// Whether the views in `changed` can become `security_invoker` without a permission error:
    /// each client that uses one, even through another view, must have `SELECT` on all it reads.
    fn can_become_invokers(&self, changed: &PlanFacts) -> bool {
        let changed: BTreeSet<_> = changed.views.iter().map(|it| build_key(&it.table)).collect();
        self.view_facts.iter().all(|(key, facts)| {
            let mut used: BTreeSet<_> = facts.views.iter().map(|it| build_key(&it.table)).collect();
            if used.is_disjoint(&changed) {
                return true;
            }
            used.extend(facts.scans.iter().map(|scan| build_key(&scan.table)));
            let mut readers = CLIENT_ROLES.into_iter().filter(|role| self.can_request(key, role));
            readers.all(|role| used.iter().all(|relation| self.can_select(relation, role)))
        })
    }

    /// Renders the fix for a view: `security_invoker = on` if possible, or else `REVOKE SELECT`.
    /// Returns `None` if revoking would also hide rows that a policy allows.
    fn render_view_fix(&self, key: &FullName, facts: &PlanFacts, roles: &[&str]) -> Option<String> {
        let tables: BTreeSet<_> = facts.scans.iter().map(|scan| build_key(&scan.table)).collect();
        let has_stored_rows = tables.iter().any(|it| self.materialized_queries.contains_key(it));
        if !has_stored_rows && self.can_become_invokers(facts) {
            let definers = facts.views.iter().filter(|view| !view.definition.is_invoker);
            let statements: BTreeSet<_> = definers.map(|view| render_invoker(view)).collect();
            return Some(Vec::from_iter(statements).join("\n"));
        }
        let has_policy = |table: &FullName| {
            roles.iter().any(|role| !self.usage.list_read_conditions(table, role).is_empty())
        };
        if tables.iter().any(has_policy) {
            return None;
        }
        let privilege = format!("select on {}", quote_key(key));
        Some(self.render_revoke(&privilege, &self.list_readers(key), roles))
    }
}

/// Guesses whether `view` enforces the subqueries of a policy `condition` through joins. It is
/// assumed to if no subquery depends on the caller, and the view filters each table that they read.
fn repeats_lookups(view: &PlanFacts, condition: &PlanFacts) -> bool {
    let is_repeated = |lookup: &ScanFacts| {
        let id = lookup.table.definition.id;
        lookup.caller_filter == CallerFilter::Absent
            && view.scans.iter().any(|scan| scan.table.definition.id == id && scan.has_filters())
    };
    !condition.scans.is_empty() && condition.scans.iter().all(is_repeated)
}

fn render_invoker(view: &SqlView) -> String {
    format!("alter view {} set (security_invoker = on);", quote_key(&build_key(&view.table)))
}
