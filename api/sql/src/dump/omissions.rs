//! What a cluster has besides its SQL definitions and rows, and a dump therefore lacks.

use aerodb_api_http::error::Problem;
use aerodb_ddl::{NativeRestriction, StoredCatalog, name_operation};
use aerodb_engine::StateView;
use aerodb_engine::delayed_jobs::PENDING_JOBS;
use aerodb_proto::{Collection, NativeTable};

use super::rows::{OTHER_USERS, RowFindings};
use crate::catalog::changes::OBJECTS;
use crate::catalog::stored::read_translations;

/// System collections, with what their documents are.
const SERVICE_DATA: [(&str, &str); 9] = [
    (OBJECTS, "the contents of files"),
    (aerodb_engine::sql::VAULT_SECRETS.name, "Vault secrets"),
    ("_functions", "deployed functions"),
    ("_function_secrets", "the secrets of functions"),
    ("_webhooks", "webhooks that SQL did not define"),
    ("_stored_queries", "stored queries"),
    ("_rate_limits", "rate limit rules"),
    ("_topics", "persistent realtime topics"),
    (PENDING_JOBS.name, "delayed jobs"),
];
/// What every cluster has.
const CLUSTER_DATA: &str = "settings, API keys, the rights and passwords of admins, sessions, \
    history, snapshots and the audit log";

#[derive(Default)]
pub(super) struct NativeDefinitions {
    pub(super) omissions: Vec<String>,
    pub(super) restrictions: Vec<NativeRestriction>,
}

impl NativeDefinitions {
    pub(super) fn find(view: &StateView, catalog: &StoredCatalog) -> Result<Self, Problem> {
        let mut found =
            Self::find_in_collections(view, catalog, "; its operations are closed to clients")?;
        for (name, what) in SERVICE_DATA {
            if let Some(collection) = view.system_collection(name) {
                let count = view.stats(&collection)?.documents;
                found.omissions.extend((count > 0).then(|| format!("{what} ({count})")));
            }
        }
        found.omissions.push(CLUSTER_DATA.to_owned());
        Ok(found)
    }

    /// `remark` follows the name of each restrictive policy.
    fn find_in_collections(
        view: &StateView,
        catalog: &StoredCatalog,
        remark: &str,
    ) -> Result<Self, Problem> {
        let mut found = Self::default();
        let translated = read_translations(catalog)?;
        let services = [OBJECTS, "_messages"].map(|name| view.system_collection(name));
        for collection in view.collections().into_iter().chain(services.into_iter().flatten()) {
            found.add_collection(&collection, translated.get(&collection.name), remark);
        }
        Ok(found)
    }

    /// `plan` is what SQL defines in `collection`.
    fn add_collection(
        &mut self,
        collection: &Collection,
        plan: Option<&NativeTable>,
        remark: &str,
    ) {
        let name = &collection.name;
        for policy in collection.policies.iter().filter(|policy| !policy.disabled) {
            if plan.is_some_and(|plan| plan.policies.iter().any(|it| it.name == policy.name)) {
                continue;
            }
            let effect = if policy.restrictive { remark } else { "" };
            self.omissions.push(format!("native policy {} on {name}{effect}", policy.name));
            self.restrictions.extend(policy.restrictive.then(|| NativeRestriction {
                collection: name.clone(),
                name: policy.name.clone(),
                operation: name_operation(policy),
            }));
        }
        if name.starts_with('_') {
            return;
        }
        for index in collection.indexes.iter().filter(|index| index.replaces == 0) {
            let field = index.fields.first().map_or("", |field| field.path.as_str());
            if index.reference.is_none() {
                let is_native =
                    plan.is_none_or(|plan| plan.indexes.iter().all(|it| it.name != index.name));
                self.omissions.extend(is_native.then(|| format!("index {} on {name}", index.name)));
            } else if plan.is_none_or(|plan| plan.references.iter().all(|it| it.field != field)) {
                self.omissions.push(format!("reference {field} of {name}"));
            }
        }
        if plan.is_none() {
            let parts = [
                ("JSON Schema", collection.schema.is_some()),
                ("defaults", collection.defaults.is_some()),
            ];
            let present = parts.into_iter().filter(|(_, is_present)| *is_present);
            self.omissions.extend(present.map(|(what, _)| format!("the {what} of {name}")));
        }
    }
}

/// Names the policies, indexes and other parts of collections that SQL did not define.
pub(crate) fn list_native_parts(
    view: &StateView,
    catalog: &StoredCatalog,
) -> Result<Vec<String>, Problem> {
    Ok(NativeDefinitions::find_in_collections(view, catalog, "")?.omissions)
}

pub(super) fn describe_findings(findings: &RowFindings) -> impl Iterator<Item = String> {
    let other_users = format!("users whose IDs are not UUIDs, who are in {OTHER_USERS} instead");
    let counts = [
        (findings.users_with_factors, "the MFA factors and passkeys of users".to_owned()),
        (findings.other_users, other_users),
        (findings.replaced_nuls, "NUL characters, which have become U+FFFD".to_owned()),
    ];
    let found = counts.into_iter().filter(|(count, _)| *count > 0);
    let repeated = findings.repeated_keys.iter().map(|key| {
        format!("the uniqueness of the key {key}: merge its rows before loading the dump")
    });
    let lagging = findings.key_sequences.values().filter(|it| it.last_value < it.highest_key);
    let lagging = lagging.map(|it| {
        format!(
            "the skipping of taken keys, so inserts can fail: after loading, run \
             select setval({}, {})",
            it.expression, it.highest_key
        )
    });
    found.map(|(count, it)| format!("{it} ({count})")).chain(repeated).chain(lagging)
}
