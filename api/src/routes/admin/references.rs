//! References between collections, as a collection's owner writes and reads them.

use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::{self, SystemWrite};
use aerodb_proto as proto;
use proto::IndexState;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// A reference (foreign key): a field that contains a document ID, an array of IDs, or null.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct NewReference {
    /// The field path, such as `author_id` or `lines.product_id`.
    field: String,
    /// The referenced collection. It can be the same collection or `_users`.
    collection: String,
    /// Defaults to `restrict`.
    on_delete: Option<OnDelete>,
}

/// The action to take when a referenced document is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnDelete {
    /// Rejects the delete.
    Restrict,
    /// Also deletes the referencing documents.
    Cascade,
    /// Sets the field to null, or removes the element if the field is an array.
    SetNull,
}

/// A reference.
#[derive(Serialize, ToSchema)]
#[schema(as = Reference)]
pub(crate) struct ReferenceDescription {
    field: String,
    collection: String,
    on_delete: OnDelete,
    /// `building`: the reference is enforced for new writes while existing documents are validated.
    /// `ready`: every referenced document exists. `failed`: an existing document violates the
    /// reference, so it is not enforced.
    state: &'static str,
    /// The index that backs the reference. Queries can also use it.
    index: String,
    /// The reason for the failure. Fix the document and set the references again.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<String>,
}

impl From<proto::OnDelete> for OnDelete {
    fn from(on_delete: proto::OnDelete) -> Self {
        match on_delete {
            proto::OnDelete::Restrict => Self::Restrict,
            proto::OnDelete::Cascade => Self::Cascade,
            proto::OnDelete::SetNull => Self::SetNull,
        }
    }
}

/// Name of an index state.
pub(super) fn state_name(state: IndexState) -> &'static str {
    match state {
        IndexState::Building => "building",
        IndexState::Ready => "ready",
        IndexState::Failed => "failed",
    }
}

/// The references of a collection.
pub(super) fn of(collection: &proto::Collection) -> Vec<ReferenceDescription> {
    let reference = |index: &proto::Index| {
        let reference = index.reference.as_ref()?;
        Some(ReferenceDescription {
            field: index.fields.first().map(|field| field.path.clone()).unwrap_or_default(),
            collection: reference.collection.clone(),
            on_delete: reference.on_delete().into(),
            state: state_name(index.state()),
            index: index.name.clone(),
            failure: Some(index.failure.clone()).filter(|failure| !failure.is_empty()),
        })
    };
    collection.indexes.iter().filter_map(reference).collect()
}

/// The references in a body; none where there is none.
pub(super) fn read(
    references: Option<&RawValue>,
    state: &ApiState,
) -> Result<Vec<proto::NewReference>, Problem> {
    match references {
        Some(references) => Ok(prepare::references(references.get().as_bytes(), state.limits())?),
        None => Ok(Vec::new()),
    }
}

/// Creates the collection of users if `references` lead there: otherwise it comes with the first
/// user.
pub(super) async fn create_users(
    references: &[proto::NewReference],
    state: &ApiState,
    caller: &Caller,
) -> Result<(), Problem> {
    let has_users = references.iter().any(|reference| reference.collection == USERS.name);
    if has_users && state.local()?.system_collection(USERS.name).is_none() {
        state.write_as_service(SystemWrite::new().create(&USERS)?, Some(caller)).await?;
    }
    Ok(())
}

/// The reference that an index backs.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = ReferenceOf)]
pub struct IndexReference {
    collection: String,
    // `OnDelete` also parses requests, so it would reject an action from a newer server.
    #[schema(value_type = OnDelete)]
    on_delete: serde_json::Value,
}

impl From<&proto::Reference> for IndexReference {
    fn from(reference: &proto::Reference) -> Self {
        let on_delete = serde_json::json!(OnDelete::from(reference.on_delete()));
        Self { collection: reference.collection.clone(), on_delete }
    }
}
