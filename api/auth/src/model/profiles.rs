//! The `profiles` setting, which maps user metadata to a profile document.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::account::UserAccount;

/// The field that holds the user's id, for references to `_users`.
const USER_FIELD: &str = "user_id";

/// Settings for creating a profile document for each new user. The document's ID and its `user_id`
/// field are the user's ID.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profiles {
    /// The collection, which must exist.
    pub(crate) collection: String,
    /// User metadata fields to copy into the document. Users can set these to any value at sign-up.
    #[serde(default)]
    pub(crate) fields: Vec<String>,
}

impl Profiles {
    /// A merge patch that gives a document what the user's metadata holds now.
    pub(crate) fn changes(&self, account: &UserAccount) -> Map<String, Value> {
        let value = |name: &String| account.user_metadata.get(name).cloned().unwrap_or_default();
        self.fields.iter().map(|name| (name.clone(), value(name))).collect()
    }

    pub(crate) fn document(&self, account: &UserAccount) -> Map<String, Value> {
        let given = |name: &String| Some((name.clone(), account.user_metadata.get(name)?.clone()));
        let mut document: Map<String, Value> = self.fields.iter().filter_map(given).collect();
        document.insert(USER_FIELD.to_owned(), account.id.as_str().into());
        document
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn profile_has_only_the_listed_fields() {
        let mut account = UserAccount::new("u1".into(), None, 0);
        account
            .merge_user_metadata(json!({ "name": "Ada", "role": "admin" }).as_object().unwrap())
            .unwrap();
        let profiles: Profiles =
            serde_json::from_value(json!({ "collection": "profiles", "fields": ["name", "city"] }))
                .unwrap();
        assert_eq!(
            Value::from(profiles.document(&account)),
            json!({ "name": "Ada", "user_id": "u1" })
        );
    }
}
