//! What a project holds: documents, users and files.

use serde::Serialize;
use serde_json::{Map, Value};

/// A document of a collection.
#[derive(Clone, Debug)]
pub struct SourceDocument {
    /// A JSON object with its id, as `POST /api/{collection}` takes it.
    pub json: String,
    /// Where it stands, such as `data.sql:812`; empty if it has no place.
    pub place: String,
}

/// Somebody who can sign in. Times are in RFC 3339.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SourceUser {
    /// The id, which documents refer to.
    pub id: String,
    /// The mail address.
    pub email: Option<String>,
    /// When the address was proved.
    pub email_confirmed_at: Option<String>,
    /// The phone number.
    pub phone: Option<String>,
    /// When the phone number was confirmed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phone_confirmed_at: Option<String>,
    /// The hash of the password: bcrypt or argon2, in their usual text.
    pub password_hash: Option<String>,
    /// The role, if it is not that of every user.
    pub role: Option<String>,
    /// What admins have written about the user.
    pub app_metadata: Map<String, Value>,
    /// What the user has written.
    pub user_metadata: Map<String, Value>,
    /// Accounts at other services.
    pub identities: Vec<SourceIdentity>,
    /// When the account was made.
    pub created_at: Option<String>,
    /// Until when the user may not sign in.
    pub banned_until: Option<String>,
    /// A guest without address and password.
    pub is_anonymous: bool,
}

/// A user's account at another service.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SourceIdentity {
    /// The service, such as `github`.
    pub provider: String,
    /// The user's id there.
    pub subject: String,
    /// What the service told about the user.
    pub data: Map<String, Value>,
}

/// A file of a bucket, without its content.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SourceFile {
    /// The bucket.
    pub bucket: String,
    /// The name in the bucket, with folders.
    pub name: String,
    /// Where the source finds the content: a path, or a key of its storage service.
    pub key: String,
    /// Bytes, if they are known.
    pub bytes: Option<u64>,
    /// The media type.
    pub content_type: Option<String>,
    /// What browsers are told about keeping it.
    pub cache_control: Option<String>,
    /// The id of the user who owns it.
    pub owner: Option<String>,
    /// What the app has written about it.
    pub metadata: Map<String, Value>,
    /// When it was made.
    pub created_at: Option<String>,
}
