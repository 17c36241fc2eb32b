//! A document of the app's own for each new user: the usual collection `profiles`.

use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::account::UserAccount;
use super::error::AuthFailure;
use super::notices::with_welcome;
use super::settings::AuthSettings;

/// The field that holds the user's id, for references to `_users`.
const USER_FIELD: &str = "user_id";

/// Settings for creating a profile document for each new user. The document's ID and its `user_id`
/// field are the user's ID.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Profiles {
    /// The collection, which must exist.
    pub(super) collection: String,
    /// User metadata fields to copy into the document. Users can set these to any value at sign-up.
    #[serde(default)]
    fields: Vec<String>,
}

impl Profiles {
    /// A merge patch that gives a document what the user's metadata holds now.
    fn changes(&self, account: &UserAccount) -> Map<String, Value> {
        let value = |name: &String| account.user_metadata.get(name).cloned().unwrap_or_default();
        self.fields.iter().map(|name| (name.clone(), value(name))).collect()
    }

    fn document(&self, account: &UserAccount) -> Map<String, Value> {
        let given = |name: &String| Some((name.clone(), account.user_metadata.get(name)?.clone()));
        let mut document: Map<String, Value> = self.fields.iter().filter_map(given).collect();
        document.insert(USER_FIELD.to_owned(), account.id.as_str().into());
        document
    }
}

/// `write`, which also creates the user, with all that new users get. Whose address is not
/// confirmed yet is welcomed once it is.
pub(super) fn insert_user(
    write: SystemWrite,
    account: &UserAccount,
    (view, settings, now_ms): (&StateView, &AuthSettings, u64),
) -> Result<SystemWrite, AuthFailure> {
    let write = with_welcome(write, account, (view, settings, now_ms))?;
    import_user(write, account, settings)
}

/// `write`, which also creates a user that the app has had elsewhere: no mail welcomes it.
pub(super) fn import_user(
    write: SystemWrite,
    account: &UserAccount,
    settings: &AuthSettings,
) -> Result<SystemWrite, AuthFailure> {
    let write = write.insert(&USERS, &account.id, account)?;
    match &settings.profiles {
        Some(profiles) => Ok(write.insert(
            profiles.collection.as_str(),
            &account.id,
            &profiles.document(account),
        )?),
        None => Ok(write),
    }
}

/// `write`, which also gives a user that is not confirmed yet new metadata, and the user's document
/// what it takes from there.
pub(super) fn renew_user(
    write: SystemWrite,
    account: &UserAccount,
    view: &StateView,
    settings: &AuthSettings,
) -> Result<SystemWrite, AuthFailure> {
    let unchanged = Condition::IfRevision(account.revision);
    let write = write.put(&USERS, &account.id, account)?.when(unchanged);
    let Some(profiles) = &settings.profiles else { return Ok(write) };
    let has_document = match view.collection(&profiles.collection) {
        Some(collection) => view.get(&collection, &account.id)?.is_some(),
        None => false,
    };
    match has_document && !profiles.fields.is_empty() {
        true => Ok(write.patch(
            profiles.collection.as_str(),
            &account.id,
            &profiles.changes(account),
        )?),
        false => Ok(write),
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
