//! Definitions of new collections: what a request may say, and what commands make of it.

use aerodb_engine::json::Value;
use aerodb_proto as proto;
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::description::{AuditSetting, IdType};
use super::history::{HistoryChange, check_history};
use super::references::{self, NewReference};
use super::settings::{ValidationMode, new_schema};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The definition of a new collection.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewCollection {
    /// 1 to 64 letters, digits, `_` or `-`, starting with a letter.
    name: String,
    /// Retention limits for document history and change events.
    #[serde(default)]
    history: Option<HistoryChange>,
    /// Whether to allow queries that require a full collection scan. Defaults to true.
    #[serde(default)]
    full_scans: Option<bool>,
    /// Which document operations are recorded in the audit log. Defaults to `none`.
    #[serde(default)]
    pub(super) audit: Option<AuditSetting>,
    /// A JSON Schema (2020-12) for the documents, excluding system fields.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    schema: Option<Box<RawValue>>,
    /// How the schema is enforced. Defaults to `strict`.
    #[serde(default)]
    validation: Option<ValidationMode>,
    /// References (foreign keys): fields that contain the IDs of other documents.
    #[serde(default)]
    #[schema(value_type = Option<Vec<NewReference>>)]
    references: Option<Box<RawValue>>,
    /// The type of the document IDs. Defaults to `text`. Immutable.
    #[serde(default)]
    ids: IdType,
    /// The name of the ID column in `/rest/v1`, such as `user_id`. Immutable.
    #[serde(default)]
    pub(super) id_name: Option<String>,
    /// Default values for fields that a new document omits, such as `{"owner":"$auth.uid"}`.
    #[serde(default)]
    #[schema(value_type = Option<Object>)]
    pub(super) defaults: Option<Box<RawValue>>,
    /// The maximum total size of the documents, in bytes of JSON. Writes that would exceed it are
    /// rejected. Null means no quota.
    #[serde(default)]
    pub(super) quota_bytes: Option<u64>,
    /// Whether users and anonymous callers can read overwritten and deleted documents, as the
    /// change feed and offline sync need. Defaults to false.
    #[serde(default, deserialize_with = "read_client_history")]
    #[schema(value_type = Option<bool>)]
    pub(super) client_history: Option<proto::ClientHistory>,
}

/// Besides a Boolean, accepts `inherited`, which a restore sends for a collection that is older
/// than the setting.
fn read_client_history<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<proto::ClientHistory>, D::Error> {
    match serde_json::Value::deserialize(deserializer)? {
        serde_json::Value::Null => Ok(None),
        serde_json::Value::Bool(is_on) => Ok(Some(proto::ClientHistory::chosen(is_on))),
        value if value == "inherited" => Ok(Some(proto::ClientHistory::Inherited)),
        _ => Err(serde::de::Error::custom("`client_history` must be true or false")),
    }
}

impl NewCollection {
    /// The collection as commands have it.
    pub(super) fn definition(self, state: &ApiState) -> Result<proto::CreateCollection, Problem> {
        let (revisions_max, bytes_max) =
            self.history.as_ref().map(HistoryChange::bounds).unwrap_or_default();
        let defaults = self.defaults.as_deref().map(|wanted| defaults(wanted, state));
        Ok(proto::CreateCollection {
            name: self.name,
            // Zero is the cluster's own default.
            history_retention_seconds: self
                .history
                .and_then(|history| history.retention_seconds)
                .unwrap_or(0),
            history_revisions_max: revisions_max.unwrap_or(0),
            history_bytes_max: bytes_max.unwrap_or(0),
            schema: new_schema(self.schema.as_deref(), self.validation, state)?,
            references: references::read(self.references.as_deref(), state)?,
            full_scans_forbidden: self.full_scans == Some(false),
            audit: self.audit.map_or(0, |audit| proto::AuditScope::from(audit).into()),
            integer_ids: self.ids == IdType::Integer,
            defaults: defaults.transpose()?.unwrap_or_default(),
            id_name: self.id_name.unwrap_or_default(),
            quota_bytes: stored_quota(self.quota_bytes)?,
            client_history: self.client_history.map(Into::into),
        })
    }
}

/// A size quota as commands have it, where 0 stands for none.
pub(super) fn stored_quota(quota_bytes: Option<u64>) -> Result<u64, Problem> {
    if quota_bytes == Some(0) {
        return Err(Problem::parameter(
            "/quota_bytes",
            "expected at least 1 byte, or null for no quota",
        ));
    }
    Ok(quota_bytes.unwrap_or(0))
}

/// The defaults in a body.
pub(super) fn defaults(defaults: &RawValue, state: &ApiState) -> Result<bytes::Bytes, Problem> {
    Ok(aerodb_engine::prepare::defaults(defaults.get().as_bytes(), state.limits())?)
}

pub(super) fn new_collection(body: &[u8], state: &ApiState) -> Result<NewCollection, Problem> {
    check_object(body, state)?;
    let new: NewCollection = serde_json::from_slice(body)
        .map_err(|error| Problem::new(Code::InvalidParameter, shape(&error)))?;
    aerodb_engine::prepare::check_collection_name(&new.name)?;
    check_history(new.history.as_ref(), state)?;
    match new.id_name.as_deref().is_none_or(is_id_name) {
        true => Ok(new),
        false => {
            let what = "expected 1 to 64 letters, digits or `_`, starting with a letter; `id` is \
                        not allowed";
            Err(Problem::parameter("/id_name", what))
        }
    }
}

/// Whether rows can have a column of this name in the place of `id`.
fn is_id_name(name: &str) -> bool {
    let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    is_word
        && name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.len() <= 64
        && name != "id"
}

/// Reads a body strictly before serde does. Serde would take the last of two equal keys, and round
/// numbers. It would take the elements of an array for fields in their order: those of a JSON
/// Patch, too.
pub(super) fn check_object(body: &[u8], state: &ApiState) -> Result<(), Problem> {
    match aerodb_engine::prepare::body(body, state.limits())? {
        Value::Object(_) => Ok(()),
        _ => Err(Problem::new(
            Code::InvalidParameter,
            "the collection definition must be a JSON object",
        )),
    }
}

/// serde's message about a body of the wrong shape, without the position.
pub(super) fn shape(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.split(" at line ").next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn collection_descriptions_are_validated() {
        let read = |body: &str| serde_json::from_str::<NewCollection>(body);
        assert!(read(r#"{"name":"a","history":{"retention_seconds":60}}"#).is_ok());
        for bad in
            [r#"{"name":7}"#, "{}", "[1]", r#"{"name":"a","history":{"retention_seconds":-1}}"#]
        {
            assert!(read(bad).is_err(), "{bad}");
        }
        let unknown = read(r#"{"name":"a","schemas":{}}"#)
            .err()
            .map(|error| shape(&error))
            .unwrap_or_default();
        assert_eq!(
            unknown,
            "unknown field `schemas`, expected one of `name`, `history`, `full_scans`, `audit`, `schema`, `validation`, `references`, `ids`, `id_name`, `defaults`, `quota_bytes`, `client_history`"
        );
    }
}
