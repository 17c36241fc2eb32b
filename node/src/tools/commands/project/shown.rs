//! Differences between a folder and a cluster in words.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::shared::output::{Align, TextTable};

/// Members of one file that are shown.
const MEMBERS_MAX: usize = 50;

/// What a push changes, as the cluster says it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct SetupDifferences {
    pub(super) changes: Vec<SetupChange>,
    /// The resources that have no file and stay in the cluster.
    #[serde(default)]
    pub(super) kept: Vec<String>,
    /// The snapshots that were taken before the push.
    #[serde(default)]
    pub(super) snapshots: Vec<String>,
    pub(super) missing_secrets: Vec<String>,
    pub(super) warnings: Vec<SetupWarning>,
}

/// A warning about a policy.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct SetupWarning {
    pub(super) file: String,
    pub(super) policy: String,
    code: String,
    pub(super) message: String,
}

/// What a push changes by one file.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct SetupChange {
    pub(super) file: String,
    /// `create`, `change` or `delete`.
    pub(super) action: String,
    pub(super) members: Vec<SetupMember>,
    pub(super) new_secret: bool,
    /// What is lost by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) danger: Option<String>,
    /// The ways in which it widens access.
    #[serde(default)]
    pub(super) opens: Vec<String>,
}

/// A member that differs.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct SetupMember {
    pub(super) path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    from: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    to: Option<Value>,
}

impl SetupDifferences {
    /// A row for each file and each member that differs.
    pub(super) fn table(&self) -> TextTable {
        let names = ["action", "file", "field", "cluster", "local"];
        let mut table = TextTable::new(names.map(|name| (name, Align::Left)));
        let value =
            |value: &Option<Value>| value.as_ref().map(Value::to_string).unwrap_or_default();
        for change in &self.changes {
            let (action, file) = (change.action.as_str(), change.file.as_str());
            if change.members.is_empty() && !change.new_secret {
                table.row([action, file, "", "", ""]);
            }
            for member in change.members.iter().take(MEMBERS_MAX) {
                table.row([action, file, &member.path, &value(&member.from), &value(&member.to)]);
            }
            if change.members.len() > MEMBERS_MAX {
                let more = format!("{} more", change.members.len() - MEMBERS_MAX);
                table.row([action, file, &more, "", ""]);
            }
            if change.new_secret && change.action == "change" {
                table.row([action, file, "a secret", "new value", ""]);
            } else if change.new_secret && change.members.is_empty() {
                table.row([action, file, "", "", ""]);
            }
        }
        table
    }

    /// Collections whose documents from before are looked at once the push is done.
    pub(super) fn checked_collections(&self) -> Vec<&str> {
        let is_checked = |member: &SetupMember| {
            let parts = ["/schema", "/validation", "/references", "/indexes"];
            parts.iter().any(|part| member.path.starts_with(part))
        };
        let changed = self.changes.iter().filter(|change| change.members.iter().any(is_checked));
        changed.filter_map(|change| change.file.strip_prefix("collections/")).collect()
    }

    /// The warnings about exposed tables that lose their row-level security.
    pub(super) fn list_row_security_losses(&self) -> impl Iterator<Item = String> {
        let losses = self.warnings.iter().filter(|warning| warning.code == "row_security_disabled");
        losses.map(|warning| warning.message.clone())
    }

    /// What is lost, a line for each file.
    pub(super) fn dangers(&self) -> Vec<String> {
        let danger =
            |change: &SetupChange| Some(format!("{}: {}", change.file, change.danger.as_ref()?));
        self.changes.iter().filter_map(danger).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_are_rows() {
        let differences: SetupDifferences = serde_json::from_value(json!({
            "missing_secrets": [], "warnings": [], "revision": 7,
            "changes": [
                { "file": "collections/a", "action": "create", "members": [], "new_secret": false },
                { "file": "collections/b", "action": "delete", "members": [], "new_secret": false,
                  "danger": "the collection goes with its 3 documents" },
                { "file": "webhooks/c", "action": "change", "new_secret": true,
                  "members": [{ "path": "/url", "from": "https://a", "to": "https://b" }] },
            ],
        }))
        .unwrap();
        let expected = "\
ACTION  FILE           FIELD     CLUSTER      LOCAL
create  collections/a
delete  collections/b
change  webhooks/c     /url      \"https://a\"  \"https://b\"
change  webhooks/c     a secret  new value";
        assert_eq!(differences.table().to_string(), expected);
        assert!(differences.checked_collections().is_empty());
        assert_eq!(
            differences.dangers(),
            ["collections/b: the collection goes with its 3 documents"]
        );
    }
}
