//! Descriptions of collections: their settings, and what is being built or checked.

use aerodb_engine::StateView;
use aerodb_engine::view;
use aerodb_proto as proto;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::references;
use super::settings::{SchemaChange, SchemaCheck, ValidationMode, raw};
use super::sql_literals::{hides_literals, redact_collection};
use aerodb_api_core::caller::Caller;
use aerodb_api_http::error::Problem;

/// A collection.
#[derive(Serialize, ToSchema)]
#[schema(as = Collection)]
pub(crate) struct CollectionDescription {
    /// A unique ID that is never reused, even for a collection with the same name.
    id: u32,
    name: String,
    /// The creation time, in RFC 3339 format.
    created_at: String,
    created_revision: u64,
    history: HistorySettings,
    /// Whether users and anonymous callers can read overwritten and deleted documents. Absent for a
    /// SQL table, which has the storage parameter `aerodb.client_history`.
    #[serde(skip_serializing_if = "Option::is_none")]
    client_history: Option<bool>,
    ids: IdType,
    /// The name of the ID column in `/rest/v1`. If absent, the column is `id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    id_name: Option<String>,
    /// Whether queries that require a full collection scan are allowed.
    full_scans: bool,
    /// The maximum total size of the documents, in bytes of JSON. Absent if there is no quota.
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<u64>,
    /// Which document operations are recorded in the audit log.
    audit: AuditSetting,
    /// The JSON Schema for the documents. If absent, any JSON object is accepted.
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    schema: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    validation: Option<ValidationMode>,
    /// A schema change that is pending or has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_change: Option<SchemaChange>,
    /// The result of validating existing documents against a schema in `warn` mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_check: Option<SchemaCheck>,
    /// References (foreign keys): fields that contain the IDs of other documents.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    references: Vec<references::ReferenceDescription>,
    /// Default values for fields that a new document omits.
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    defaults: Option<Box<RawValue>>,
    /// Indexes and references that are being built.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    builds: Vec<BuildProgress>,
    /// Whether `CREATE TABLE` created the collection. If so, only SQL can change its columns and
    /// the indexes, references and policies that SQL defined. Absent if false.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    defined_in_sql: bool,
    /// The names of the collection's SQL triggers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sql_triggers: Vec<String>,
}

/// The build progress of an index, including an index that backs a reference.
#[derive(Serialize, ToSchema)]
#[schema(as = Build)]
struct BuildProgress {
    /// The index name.
    index: String,
    /// The fraction of documents processed by the build, from 0 to 1.
    progress: f64,
}

/// Which document operations are recorded in the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum AuditSetting {
    /// Document operations are not recorded.
    None,
    /// Writes are recorded.
    Writes,
    /// Reads and writes are recorded.
    ReadsAndWrites,
}

impl From<proto::AuditScope> for AuditSetting {
    fn from(scope: proto::AuditScope) -> Self {
        match scope {
            proto::AuditScope::None => Self::None,
            proto::AuditScope::Writes => Self::Writes,
            proto::AuditScope::ReadsAndWrites => Self::ReadsAndWrites,
        }
    }
}

impl From<AuditSetting> for proto::AuditScope {
    fn from(setting: AuditSetting) -> Self {
        match setting {
            AuditSetting::None => Self::None,
            AuditSetting::Writes => Self::Writes,
            AuditSetting::ReadsAndWrites => Self::ReadsAndWrites,
        }
    }
}

/// The type of a collection's document IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Ids)]
pub(super) enum IdType {
    /// String IDs. A UUID is generated if an insert does not supply an ID.
    #[default]
    Text,
    /// Auto-incrementing integers, stored as 16-digit strings. `/rest/v1` returns them as numbers.
    Integer,
}

/// Retention limits for a collection's earlier document versions and change events. History that
/// exceeds any limit is deleted.
#[derive(Serialize, ToSchema)]
pub(crate) struct HistorySettings {
    /// The retention period in seconds. Defaults to 3600.
    retention_seconds: u64,
    /// The maximum number of revisions to retain, counted back from the cluster's latest revision.
    /// Null means no limit.
    revisions_max: Option<u64>,
    /// The maximum uncompressed size of earlier versions, change events and old index entries, in
    /// bytes. Null means no limit.
    bytes_max: Option<u64>,
}

impl CollectionDescription {
    /// The collection, and how far the check of its schema has come.
    pub(super) fn of(
        collection: &proto::Collection,
        progress: &proto::WalkProgress,
    ) -> Result<Self, Problem> {
        let schema = collection.schema.as_ref();
        let next = collection.next_schema.as_ref();
        // One at a time is checked, a new one first.
        let check =
            schema.filter(|schema| !schema.awaits_check() || next.is_none_or(|next| next.failed));
        let change = next.map(|next| SchemaChange::of(next, progress));
        Ok(Self {
            id: collection.id,
            name: collection.name.clone(),
            created_at: rfc3339(collection.created_ms),
            created_revision: collection.created_revision,
            history: HistorySettings {
                retention_seconds: collection.history_retention_seconds,
                revisions_max: Some(collection.history_revisions_max).filter(|max| *max != 0),
                bytes_max: Some(collection.history_bytes_max).filter(|max| *max != 0),
            },
            client_history: (!collection.is_sql_table())
                .then_some(collection.client_history() != aerodb_proto::ClientHistory::Off),
            ids: if collection.integer_ids { IdType::Integer } else { IdType::Text },
            id_name: Some(collection.id_name.clone()).filter(|name| !name.is_empty()),
            full_scans: !collection.full_scans_forbidden,
            quota_bytes: Some(collection.quota_bytes).filter(|bytes| *bytes != 0),
            audit: collection.audit().into(),
            schema: schema.map(|schema| raw(&schema.json)).transpose()?,
            validation: schema.map(|schema| schema.validation().into()),
            schema_change: change.transpose()?,
            schema_check: check.and_then(|schema| SchemaCheck::of(schema, progress)),
            references: references::of(collection),
            defaults: collection
                .defaults
                .as_ref()
                .map(|defaults| raw(&defaults.json))
                .transpose()?,
            builds: Vec::new(),
            defined_in_sql: collection.is_sql_table(),
            sql_triggers: Vec::new(),
        })
    }

    /// The collection as `view` has it, and how far its indexes are that are being built.
    pub(super) fn described(
        view: &StateView,
        collection: &proto::Collection,
    ) -> Result<Self, Problem> {
        let warns = collection.schema.as_ref().is_some_and(|schema| schema.awaits_check());
        let progress = match collection.next_schema {
            None if !warns => proto::WalkProgress::default(),
            _ => view.schema_progress(collection)?,
        };
        let build = |build: view::IndexBuildProgress| BuildProgress {
            index: build.index,
            progress: build.part,
        };
        let builds = view.builds_of(collection)?.into_iter().map(build).collect();
        let sql_triggers = list_sql_triggers(view, collection);
        Ok(Self { builds, sql_triggers, ..Self::of(collection, &progress)? })
    }

    /// Like [`Self::described`], without the literals that `caller` must not see.
    pub(super) fn describe_for(
        caller: &Caller,
        view: &StateView,
        collection: &proto::Collection,
    ) -> Result<Self, Problem> {
        if !hides_literals(caller, collection) {
            return Self::described(view, collection);
        }
        let mut shown = Self::described(view, &redact_collection(caller, collection)?)?;
        shown.schema_change.iter_mut().for_each(SchemaChange::redact_messages);
        shown.schema_check.iter_mut().for_each(SchemaCheck::redact_messages);
        Ok(shown)
    }
}

fn list_sql_triggers(view: &StateView, collection: &proto::Collection) -> Vec<String> {
    if collection.sql_table.as_ref().is_none_or(|table| table.triggers.is_empty()) {
        return Vec::new();
    }
    let schema = view.sql_schema();
    let triggers = schema.table(collection.id).map(|found| schema.catalog().triggers(&found.table));
    triggers.into_iter().flatten().map(|trigger| trigger.name().to_owned()).collect()
}

fn rfc3339(unix_ms: u64) -> String {
    let ms = i64::try_from(unix_ms).unwrap_or(i64::MAX);
    let time = jiff::Timestamp::from_millisecond(ms).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        assert_eq!(rfc3339(1_700_000_000_120), "2023-11-14T22:13:20.120Z");
    }
}
