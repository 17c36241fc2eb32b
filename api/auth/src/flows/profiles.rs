//! A document of the app's own for each new user: the usual collection `profiles`.

use aerodb_api_core::state::ApiState;
use aerodb_engine::StateView;
use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::Outcome;
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;

use super::notices::with_welcome;
use super::service::read;
use crate::model::account::UserAccount;
use crate::model::error::AuthFailure;
use crate::model::settings::AuthSettings;

/// `write`, which also creates the user, with all that new users get. Whose address is not
/// confirmed yet is welcomed once it is.
pub(crate) fn insert_user(
    write: SystemWrite,
    account: &UserAccount,
    (view, settings, now_ms): (&StateView, &AuthSettings, u64),
) -> Result<SystemWrite, AuthFailure> {
    let write = with_welcome(write, account, (view, settings, now_ms))?;
    import_user(write, account, settings)
}

/// `write`, which also creates a user that the app has had elsewhere: no mail welcomes it.
pub(crate) fn import_user(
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

/// Gives `account` the metadata that the write with this `outcome` stored. Triggers can change it,
/// typically to assign a role or a tenant that the first access token must already carry.
pub(crate) async fn adopt_stored_metadata(
    account: &mut UserAccount,
    state: &ApiState,
    mut outcome: Outcome,
) -> Result<(), AuthFailure> {
    if outcome.documents_mut().all(|(_, document)| document.body.is_empty()) {
        return Ok(());
    }
    // A follower may not have applied the triggers yet, or the creation of `_users` by this write.
    state.fresh(ReadConsistency::AtLeast { revision: outcome.revision }).await?;
    let catalog = state.catalog();
    let Some(users) = catalog.get(USERS.name).filter(|_| catalog.sql_definitions().is_some())
    else {
        return Ok(());
    };
    let written = outcome.documents_mut().filter(|(collection, document)| {
        *collection == users.id && document.id == account.id && !document.body.is_empty()
    });
    if let Some((_, document)) = written.last() {
        let stored: UserAccount = read(&document.body)?;
        account.app_metadata = stored.app_metadata;
        account.user_metadata = stored.user_metadata;
    }
    Ok(())
}

/// `write`, which also gives a user that is not confirmed yet new metadata, and the user's document
/// what it takes from there.
pub(crate) fn renew_user(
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
