//! Finds the policies and grants that the [conversion](crate::planning::access_conversion) of the
//! access rules has set aside, and that nobody has restated or dropped since.

use aerodb_sql::FullName;

use super::{SchemaAdvisor, SchemaFinding};
use crate::planning::access_conversion::{DORMANT_POLICIES, DORMANT_ROLE_PREFIX, DormantPolicies};
use crate::rendering::{quote_key, quote_name, render_policy};

impl SchemaAdvisor<'_> {
    /// Returns one finding for each such policy and role, with the SQL that puts it in force.
    pub fn list_dormant_access(&self) -> Vec<SchemaFinding> {
        let model = &self.model;
        let mut findings = Vec::new();
        let mut add = |object: String, sql: String| {
            findings.push(SchemaFinding { object, sql: Some(sql), ..Default::default() });
        };
        for DormantPolicies { schema, table, holder } in DORMANT_POLICIES {
            let table = FullName::new(schema, table);
            let holder = FullName::new(schema, holder);
            for policy in model.list_policies_on(&holder) {
                if model.list_policies_on(&table).iter().all(|it| it.name != policy.name) {
                    let name = quote_name(&policy.name);
                    let creation = render_policy(policy, &quote_key(&table));
                    add(
                        format!("policy {name} on {}", quote_key(&table)),
                        format!("{creation}; drop policy {name} on {}", quote_key(&holder)),
                    );
                }
            }
        }
        for holder in model.roles.names() {
            let Some(role) = holder.strip_prefix(DORMANT_ROLE_PREFIX) else { continue };
            let mut tables = Vec::new();
            for (key, table) in model.tables() {
                if table.grants.list_roles().any(|grantee| grantee == holder) {
                    tables.push(quote_key(key));
                }
            }
            if !tables.is_empty() && !model.roles.get(role).groups.contains(holder) {
                add(
                    format!("grant on {} to {}", tables.join(", "), quote_name(role)),
                    format!("grant {} to {}", quote_name(holder), quote_name(role)),
                );
            }
        }
        findings
    }
}
