//! Records which tables each policy and function reads, and which functions it calls. The schema
//! advisor uses these [`PlanFacts`] to withhold a fix that would break a policy.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{FullName, PlanFacts, SqlCatalog, SqlFunction, SqlTable};

use crate::derivation::service_policies::render_channel_query;
use crate::model::table_parts::PolicyStatement;
use crate::model::{DefinitionModel, describe_key, is_key};
use crate::rendering::quote_key;

/// The `$sql` predicate of a policy on a collection that SQL did not create.
pub struct NativePredicate {
    /// The collection's schema and name in SQL.
    pub table: FullName,
    /// The name of the policy.
    pub policy: String,
    /// The roles that the policy applies to.
    pub roles: Vec<String>,
    /// The expression.
    pub source: String,
}

/// The `USING` or `WITH CHECK` condition of a policy.
pub(super) struct PolicyCondition {
    pub(super) table: FullName,
    name: String,
    roles: Vec<String>,
    pub(super) is_restrictive: bool,
    /// Whether it decides which rows of a SQL table can be read.
    is_for_reads: bool,
    pub(super) is_for_writes: bool,
    pub(super) facts: PlanFacts,
}

impl PolicyCondition {
    pub(super) fn applies_to(&self, role: &str) -> bool {
        self.roles.is_empty() || self.roles.iter().any(|it| it == role || it == "public")
    }

    pub(super) fn describe(&self) -> String {
        format!("policy {:?} on {}", self.name, describe_key(&self.table))
    }
}

/// The function calls that [`SchemaUsage::expand`] follows.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum FollowedCalls {
    All,
    /// Only those that run with the caller's rights.
    Invokers,
}

/// The bound policies and function bodies.
pub(super) struct SchemaUsage<'s> {
    pub(super) conditions: Vec<PolicyCondition>,
    /// The facts of each function body, keyed by the function's source.
    bodies: BTreeMap<&'s str, PlanFacts>,
}

impl<'s> SchemaUsage<'s> {
    pub(super) fn bind(
        model: &DefinitionModel,
        catalog: &'s SqlCatalog,
        predicates: Vec<NativePredicate>,
    ) -> Self {
        let objects = FullName::new("storage", "objects");
        // Policies count even while row-level security is off, because another fix enables it.
        let tables = model.tables().iter().map(|(key, table)| (key, &table.policies));
        let tables =
            tables.chain(&model.service_policies).chain([(&objects, &model.file_policies)]);
        let mut conditions = Vec::new();
        for (table, policies) in tables {
            conditions.extend(policies.iter().flat_map(|it| bind_policy(catalog, table, it)));
        }
        conditions.extend(predicates.into_iter().map(|predicate| PolicyCondition {
            facts: bind_condition(catalog, &predicate.table, &predicate.source),
            table: predicate.table,
            name: predicate.policy,
            roles: predicate.roles,
            is_restrictive: false,
            is_for_reads: false,
            is_for_writes: false,
        }));
        let bodies = catalog.functions().map(|it| (it.source(), catalog.inspect_function(it)));
        Self { conditions, bodies: bodies.collect() }
    }

    pub(super) fn find_body(&self, function: &SqlFunction) -> Option<&PlanFacts> {
        self.bodies.get(function.source())
    }

    /// `root`, and the bodies of the functions that it calls directly or indirectly.
    pub(super) fn expand<'a>(
        &'a self,
        root: &'a PlanFacts,
        followed: FollowedCalls,
    ) -> Vec<&'a PlanFacts> {
        let mut seen = BTreeSet::new();
        let mut reached = Vec::new();
        let mut pending = vec![root];
        while let Some(facts) = pending.pop() {
            reached.push(facts);
            for function in &facts.functions {
                let is_followed = followed == FollowedCalls::All || !function.is_definer();
                if is_followed && seen.insert(function.source()) {
                    pending.extend(self.find_body(function));
                }
            }
        }
        reached
    }

    /// The tables that `condition` reads under their own policies.
    pub(super) fn list_read_tables(&self, condition: &PolicyCondition) -> BTreeSet<FullName> {
        let reached = self.expand(&condition.facts, FollowedCalls::Invokers);
        let scans = reached.into_iter().flat_map(|facts| &facts.scans);
        scans.filter(|scan| !scan.as_owner).map(|scan| build_key(&scan.table)).collect()
    }

    /// The conditions that decide which rows of `table` a role can read.
    pub(super) fn list_read_conditions(
        &self,
        table: &FullName,
        role: &str,
    ) -> Vec<&PolicyCondition> {
        let reading = self.conditions.iter().filter(|it| it.is_for_reads && it.table == *table);
        reading.filter(|it| it.applies_to(role)).collect()
    }
}

fn bind_policy(
    catalog: &SqlCatalog,
    table: &FullName,
    policy: &PolicyStatement,
) -> Vec<PolicyCondition> {
    let bind = |source: &String| PolicyCondition {
        table: table.clone(),
        name: policy.name.clone(),
        roles: policy.roles.clone(),
        is_restrictive: policy.restrictive,
        is_for_reads: false,
        is_for_writes: policy.operation != "select",
        facts: bind_condition(catalog, table, source),
    };
    let is_for_reads = matches!(policy.operation.as_str(), "select" | "all");
    let using = policy.using.iter().map(|it| PolicyCondition { is_for_reads, ..bind(it) });
    using.chain(policy.check.iter().map(bind)).collect()
}

/// Returns the tables and functions that a policy condition on `table` uses. The result is empty
/// for an invalid condition, which admits no rows.
pub(super) fn bind_condition(catalog: &SqlCatalog, table: &FullName, source: &str) -> PlanFacts {
    if is_key(table, "realtime", "messages") {
        return catalog.inspect_query(&render_channel_query(source)).unwrap_or_default();
    }
    let query = format!("select ({source}\n) from {}", quote_key(table));
    let mut facts = catalog.inspect_query(&query).unwrap_or_default();
    // The last scan is that of `FROM`, which only provides the row.
    facts.scans.pop();
    facts
}

/// Returns the tables and functions that reading the view `key` uses, or none if it is invalid.
pub(super) fn bind_relation(catalog: &SqlCatalog, key: &FullName) -> PlanFacts {
    catalog.inspect_query(&format!("select * from {}", quote_key(key))).unwrap_or_default()
}

pub(super) fn build_key(table: &SqlTable) -> FullName {
    table.full_name()
}
