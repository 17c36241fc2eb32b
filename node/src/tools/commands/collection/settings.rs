//! Settings of a collection as flags: `aerodb collection create` sets it, `aerodb collection
//! update` changes it.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::shared::exit::UserError;
use crate::shared::units;
use crate::tools::commands::text;

/// Settings of a collection.
#[derive(Debug, Args)]
pub(super) struct CollectionSettingsArgs {
    /// Retention period for earlier versions and changes, such as 10m or 7d. New collections retain
    /// them for one hour
    #[arg(long, value_name = "TIME", value_parser = units::parse_seconds)]
    history: Option<u64>,
    /// Maximum number of revisions of history to retain, or none for no limit
    #[arg(long, value_name = "N", value_parser = bound)]
    history_revisions: Option<OptionalBound>,
    /// Maximum size of the retained history in bytes, or none for no limit
    #[arg(long, value_name = "BYTES", value_parser = bound)]
    history_bytes: Option<OptionalBound>,
    /// Whether users and anonymous callers can read overwritten and deleted documents, as offline
    /// sync and the change feed need [default: false]
    #[arg(long, value_name = "BOOL")]
    client_history: Option<bool>,
    /// Reject writes that would increase the total size of the documents beyond this many bytes, or
    /// none for no quota
    #[arg(long, value_name = "BYTES", value_parser = bound)]
    quota_bytes: Option<OptionalBound>,
    /// File that contains the JSON Schema (2020-12) for documents, or - for standard input
    #[arg(long, value_name = "FILE")]
    schema: Option<PathBuf>,
    /// How to handle documents that violate the schema [default: strict]
    #[arg(long, value_enum, value_name = "MODE")]
    validation: Option<Validation>,
    /// Foreign key, given as field, referenced collection and on-delete action:
    /// author_id:users:cascade (repeatable; replaces all existing references)
    #[arg(long = "reference", value_name = "FIELD:COLLECTION[:restrict|cascade|set_null]", value_parser = reference)]
    references: Vec<ReferenceArg>,
    /// Reject queries that require a full collection scan
    #[arg(long)]
    no_full_scans: bool,
    /// Document operations to record in the audit log [default: none]
    #[arg(long, value_enum, value_name = "WHAT")]
    audit: Option<AuditArg>,
}

/// What of a collection's documents the audit log tells.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
enum AuditArg {
    /// Do not record document operations
    None,
    /// Record writes
    Writes,
    /// Record reads and writes
    ReadsAndWrites,
}

/// Treatment of a document that does not fit the schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Validation {
    /// Reject the write
    Strict,
    /// Accept the write and return a warning
    Warn,
    /// Do not validate documents
    Off,
}

/// A bound, or that there is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct OptionalBound(Option<u64>);

fn bound(text: &str) -> Result<OptionalBound, String> {
    if text == "none" {
        return Ok(OptionalBound(None));
    }
    let number = text.parse::<u64>().ok().filter(|number| *number > 0);
    let number = number.ok_or("expected a positive integer or none")?;
    Ok(OptionalBound(Some(number)))
}

/// A reference to be made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct ReferenceArg {
    field: String,
    collection: String,
    on_delete: &'static str,
}

/// Reads `author_id:users:cascade`. A path may have colons in it, a collection's name has none.
fn reference(text: &str) -> Result<ReferenceArg, String> {
    let (rest, on_delete) = match text.rsplit_once(':') {
        Some((rest, "restrict")) => (rest, "restrict"),
        Some((rest, "cascade")) => (rest, "cascade"),
        Some((rest, "set_null")) => (rest, "set_null"),
        _ => (text, "restrict"),
    };
    match rest.rsplit_once(':') {
        Some((field, collection)) if !field.is_empty() && !collection.is_empty() => {
            Ok(ReferenceArg {
                field: field.to_owned(),
                collection: collection.to_owned(),
                on_delete,
            })
        }
        _ => {
            Err("expected a field and the collection it references, such as author_id:users"
                .to_owned())
        }
    }
}

/// How history is kept, as a request has it.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct HistoryBody {
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_seconds: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revisions_max: Option<OptionalBound>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_max: Option<OptionalBound>,
}

/// The settings as a request has them; what was not given is left out.
#[derive(Debug, Serialize)]
pub(super) struct CollectionBody<'a> {
    /// The name of a new collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<HistoryBody>,
    /// Null for none any more.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<Option<Box<RawValue>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    validation: Option<Validation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) references: Option<&'a [ReferenceArg]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) full_scans: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    audit: Option<AuditArg>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_history: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quota_bytes: Option<OptionalBound>,
    /// `integer`, for a new collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ids: Option<&'static str>,
    /// For a new collection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) id_name: Option<&'a str>,
}

impl CollectionBody<'_> {
    /// Whether nothing was given.
    pub(super) fn is_empty(&self) -> bool {
        let Self {
            name,
            history,
            schema,
            validation,
            references,
            full_scans,
            audit,
            client_history,
            quota_bytes,
            ids,
            id_name,
        } = self;
        let given = [
            name.is_some(),
            history.is_some(),
            schema.is_some(),
            validation.is_some(),
            references.is_some(),
            full_scans.is_some(),
            audit.is_some(),
            client_history.is_some(),
            quota_bytes.is_some(),
            ids.is_some(),
            id_name.is_some(),
        ];
        !given.contains(&true)
    }
}

impl CollectionSettingsArgs {
    /// Request body for these flags.
    pub(super) fn body(&self) -> Result<CollectionBody<'_>, UserError> {
        let history = HistoryBody {
            retention_seconds: self.history,
            revisions_max: self.history_revisions,
            bytes_max: self.history_bytes,
        };
        Ok(CollectionBody {
            name: None,
            history: Some(history).filter(|history| *history != HistoryBody::default()),
            schema: self.schema.as_deref().map(schema).transpose()?.map(Some),
            validation: self.validation,
            references: Some(&self.references[..]).filter(|references| !references.is_empty()),
            full_scans: self.no_full_scans.then_some(false),
            audit: self.audit,
            client_history: self.client_history,
            quota_bytes: self.quota_bytes,
            ids: None,
            id_name: None,
        })
    }
}

/// The schema that a file holds, as it is written there. Whether it is one is the node's to judge.
fn schema(file: &Path) -> Result<Box<RawValue>, UserError> {
    serde_json::from_str(&text::read(file)?).map_err(|error| {
        UserError::usage(format!("{} is not valid JSON", text::name_of(file)))
            .why(error.to_string())
            .remedy(r#"provide a schema such as {"type":"object","properties":{"age":{"type":"integer"}}}"#)
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct SettingsCommandLine {
        #[command(flatten)]
        settings: CollectionSettingsArgs,
    }

    fn check(flags: &[&str], expected: &str) {
        let alone = SettingsCommandLine::try_parse_from(["x"].iter().chain(flags)).unwrap();
        assert_eq!(
            serde_json::to_string(&alone.settings.body().unwrap()).unwrap(),
            expected,
            "{flags:?}"
        );
    }

    #[test]
    fn collection_flags_become_a_request_body() {
        check(&[], "{}");
        check(&["--client-history", "true"], r#"{"client_history":true}"#);
        check(&["--quota-bytes", "1000"], r#"{"quota_bytes":1000}"#);
        check(&["--quota-bytes", "none"], r#"{"quota_bytes":null}"#);
        check(&["--history", "7d"], r#"{"history":{"retention_seconds":604800}}"#);
        check(
            &["--history-revisions", "none", "--history-bytes", "9"],
            r#"{"history":{"revisions_max":null,"bytes_max":9}}"#,
        );
        let references = r#""references":[{"field":"a","collection":"b","on_delete":"restrict"}]"#;
        check(
            &["--reference", "a:b", "--no-full-scans"],
            &format!(r#"{{{references},"full_scans":false}}"#),
        );
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("schema.json");
        // Numbers stay as they are written.
        std::fs::write(&file, r#" {"maximum":1.50} "#).unwrap();
        let file = file.to_str().unwrap();
        check(
            &["--schema", file, "--validation", "warn"],
            r#"{"schema":{"maximum":1.50},"validation":"warn"}"#,
        );
        for flags in [["--history", "10ms"], ["--history-bytes", "0"], ["--validation", "maybe"]] {
            assert!(
                SettingsCommandLine::try_parse_from(["x"].iter().chain(&flags)).is_err(),
                "{flags:?}"
            );
        }
    }

    #[test]
    fn reference_flags_are_parsed() {
        let read =
            |text: &str| reference(text).map(|read| (read.field, read.collection, read.on_delete));
        let is = |field: &str, collection: &str, on_delete| {
            Ok((field.to_owned(), collection.to_owned(), on_delete))
        };
        assert_eq!(read("author_id:users"), is("author_id", "users", "restrict"));
        assert_eq!(read("a.b:users:set_null"), is("a.b", "users", "set_null"));
        assert_eq!(read("a:b:users:cascade"), is("a:b", "users", "cascade"));
        for text in ["author_id", ":users", "a:", "a:cascade", ""] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
