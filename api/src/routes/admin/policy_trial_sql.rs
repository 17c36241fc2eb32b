//! Explains the result of a policy test with the SQL policies that the user wrote, instead of the
//! filters that they were translated into.

use aerodb_ddl::find_policy_source;
use aerodb_engine::StateView;
use aerodb_engine::policy::{PolicySide, READABLE_POLICY, TrialVerdict};
use aerodb_engine::sql::OBJECTS_COLLECTION;
use aerodb_proto::{Policy, SqlPolicyDeclaration};

/// The SQL policies of one collection.
pub(super) struct SqlPolicies {
    declared: Vec<SqlPolicyDeclaration>,
    translated: Vec<Policy>,
}

impl SqlPolicies {
    /// Returns `None` if SQL does not define `collection`.
    pub(super) fn find(view: &StateView, collection: &str) -> Option<Self> {
        let (declared, translation) = if collection == OBJECTS_COLLECTION {
            let definitions = view.sql_definitions();
            (
                definitions.declaration.as_ref()?.file_policies.clone(),
                definitions.file_translation.clone()?,
            )
        } else {
            let collection = view.collection(collection)?;
            let table = collection.sql_table.as_ref()?;
            (table.declaration.as_ref()?.policies.clone(), table.translation.clone()?)
        };
        Some(Self { declared, translated: translation.table?.policies })
    }

    /// Rewrites the findings of `verdict` that come from translated policies, so that they show the
    /// name and the SQL condition of the original policy instead of its filter.
    pub(super) fn explain(&self, verdict: &mut TrialVerdict) {
        for finding in &mut verdict.findings {
            if self.translated.iter().all(|policy| policy.name != finding.policy) {
                continue;
            }
            if let Some(source) = find_policy_source(&self.declared, &finding.policy) {
                finding.policy.clone_from(&source.name);
                finding.sql = match verdict.side {
                    PolicySide::Before => source.using.clone(),
                    PolicySide::After => source.check.as_ref().or(source.using.as_ref()).cloned(),
                };
            } else if !finding.policy.starts_with(READABLE_POLICY) {
                continue;
            }
            finding.clause = None;
            finding.unmet = None;
        }
        verdict.findings.dedup();
    }
}
