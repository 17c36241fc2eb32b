//! Field-level permissions for writes that do not come from SQL.
//!
//! The checks apply to what the caller sends. Defaults, generated columns, triggers and references
//! can write any field. Whether a write is refused never depends on the value of a hidden field.

use std::collections::BTreeMap;

use aerodb_proto::{NewDocument, Refusal, outcome};

use crate::catalog::Catalog;
use crate::catalog::credential::AccessOperation;
use crate::catalog::field_access::{FieldAccess, FieldDenied, has_field_policies};
use crate::decide::base::change::DocumentPatch;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::base::stored::parse_stored;
use crate::decide::sql::native::InsertOptions;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::body::estimate_parse_units;
use crate::document::filter::Filter;
use crate::document::json::{self, Value};
use crate::prepare::fields_of;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;

/// Schema keywords whose messages name fields and quote no values.
const NAMING_KEYWORDS: [&str; 2] = ["required", "dependentRequired"];

impl From<FieldDenied> for DecideError {
    fn from(denied: FieldDenied) -> Self {
        let forbidden = refusal("forbidden", denied.to_string());
        Self::Refused(Refusal { reason: denied.into_reason().into_field(), ..forbidden })
    }
}

/// Whether `result` has documents of a collection with fields that clients may not read.
pub(in crate::decide) fn may_hide_fields(catalog: &Catalog, result: &outcome::Result) -> bool {
    let has_policies = |id| {
        catalog.by_id(id).is_some_and(|found| {
            has_field_policies(found)
                || !found.dropped_fields.is_empty()
                || catalog.find_client_rules(found).is_some()
        })
    };
    match result {
        outcome::Result::Documents(documents) => has_policies(documents.collection_id),
        outcome::Result::Transacted(transacted) => {
            transacted.operations.iter().any(|operated| has_policies(operated.collection_id))
        }
        _ => false,
    }
}

fn into_members(value: Value) -> Vec<(String, Value)> {
    if let Value::Object(members) = value { members } else { Vec::new() }
}

impl OverlayWriter<'_> {
    pub(in crate::decide) fn find_field_access(
        &self,
        target: &TargetCollection,
        operation: AccessOperation,
    ) -> FieldAccess {
        let Some(guard) = self.guard(target) else { return FieldAccess::default() };
        let collection = self.overlay.catalog().by_id(target.id);
        collection
            .map(|found| FieldAccess::of(found, guard.principal(), operation))
            .unwrap_or_default()
    }

    fn parse_submitted_fields(
        &self,
        document: &NewDocument,
    ) -> Result<Vec<(String, Value)>, DecideError> {
        self.meter.spend(estimate_parse_units(&document.fields))?;
        let fields = json::parse(&document.fields, &json::STORED);
        Ok(into_members(fields.map_err(|error| Error::malformed("a document", error))?))
    }

    /// Refuses a new document with a field that the caller cannot insert.
    pub(in crate::decide) fn check_inserted_fields(
        &self,
        target: &TargetCollection,
        document: &NewDocument,
        options: InsertOptions<'_>,
    ) -> Result<(), DecideError> {
        let mut required = vec![self.find_field_access(target, AccessOperation::Insert)];
        if options.on_conflict.is_some_and(|conflict| !conflict.ignores_duplicates) {
            // PostgreSQL requires these for `SET c = excluded.c`, even if no row conflicts.
            required.push(self.find_field_access(target, AccessOperation::Update));
            required.push(self.find_field_access(target, AccessOperation::Select));
        }
        required.retain(|access| !access.is_all());
        if required.is_empty() {
            return Ok(());
        }
        // Any caller can choose the ID of a document, but a table's key is a column like any other.
        let names_key = !options.is_id_generated
            && !target.integer_ids
            && target.may_run_sql
            && self.overlay.catalog().sql().table(target.id).is_some_and(|table| {
                !table.table.definition.is_schemaless && table.id_column().is_some()
            });
        let names_key = names_key || options.is_key_null;
        let sent = self.parse_submitted_fields(document)?;
        for name in sent.iter().map(|(name, _)| name.as_str()).chain(names_key.then_some("id")) {
            required.iter().try_for_each(|access| access.check(name))?;
        }
        Ok(())
    }

    /// Refuses a patch that writes a field that the caller cannot update, or whose operators read a
    /// hidden one.
    pub(in crate::decide) fn check_patched_fields(
        &self,
        target: &TargetCollection,
        patch: &DocumentPatch,
    ) -> Result<(), DecideError> {
        let writable = self.find_field_access(target, AccessOperation::Update);
        if !writable.is_all() {
            patch.list_fields().into_iter().try_for_each(|name| writable.check(name))?;
        }
        let readable = self.find_field_access(target, AccessOperation::Select);
        if !readable.is_all() {
            patch.list_read_fields().into_iter().try_for_each(|name| readable.check(name))?;
        }
        Ok(())
    }

    /// Whether `patch` writes a hidden field. It must then create a new version even if nothing
    /// changes, or the caller would learn that it has guessed the value.
    pub(in crate::decide) fn writes_hidden_field(
        &self,
        target: &TargetCollection,
        patch: &DocumentPatch,
    ) -> bool {
        let readable = self.find_field_access(target, AccessOperation::Select);
        !readable.is_all() && patch.list_fields().into_iter().any(|name| !readable.allows(name))
    }

    /// Checks the field permissions for replacing `existing` with `document`. Returns `document`
    /// plus the hidden fields that it omits, or `None` if the caller can read and update all
    /// fields.
    pub(in crate::decide) fn complete_replacement(
        &self,
        target: &TargetCollection,
        document: &NewDocument,
        existing: &DocumentRecord,
    ) -> Result<Option<NewDocument>, DecideError> {
        let readable = self.find_field_access(target, AccessOperation::Select);
        let writable = self.find_field_access(target, AccessOperation::Update);
        if readable.is_all() && writable.is_all() {
            return Ok(None);
        }
        let mut sent = self.parse_submitted_fields(document)?;
        self.meter.spend(estimate_parse_units(&existing.body))?;
        let stored = into_members(fields_of(parse_stored(existing)?));
        let mut omitted: BTreeMap<&str, &Value> =
            stored.iter().map(|(name, value)| (name.as_str(), value)).collect();
        for (name, value) in &mut sent {
            // Accept a read-only field if its value is unchanged, because a client that writes back
            // what it has read sends those too.
            match omitted.remove(name.as_str()) {
                Some(old)
                    if !writable.allows(name) && readable.allows(name) && old.equals(value) =>
                {
                    value.clone_from(old);
                }
                _ => writable.check(name)?,
            }
        }
        // Omitting a visible field removes it, which is a write. A hidden field keeps its value.
        for (name, value) in stored.iter().filter(|(name, _)| omitted.contains_key(name.as_str())) {
            if readable.allows(name) {
                writable.check(name)?;
            } else {
                sent.push((name.clone(), value.clone()));
            }
        }
        let fields = Value::Object(sent).to_bytes().into();
        Ok(Some(NewDocument { id: document.id.clone(), fields }))
    }

    /// Refuses a precondition or a bulk filter that reads a hidden field.
    pub(in crate::decide) fn check_filtered_fields(
        &self,
        target: &TargetCollection,
        filter: &Filter,
    ) -> Result<(), DecideError> {
        let readable = self.find_field_access(target, AccessOperation::Select);
        match self.overlay.catalog().by_id(target.id) {
            Some(table)
                if self.guard(target).is_some()
                    && self.overlay.catalog().find_client_rules(table).is_some() =>
            {
                Ok(readable.hide_stamps(table).check_filter(table, filter)?)
            }
            Some(collection) => Ok(readable.check_filter(collection, filter)?),
            None => Ok(()),
        }
    }

    /// Removes from a schema violation whatever could quote a hidden field.
    pub(in crate::decide) fn redact_violations(
        &self,
        target: &TargetCollection,
        error: DecideError,
    ) -> DecideError {
        let readable = self.find_field_access(target, AccessOperation::Select);
        let mut found = match error {
            DecideError::Refused(found) if !readable.is_all() && !found.violations.is_empty() => {
                found
            }
            other => return other,
        };
        for violation in &mut found.violations {
            // The path is a JSON pointer. Its first segment is the escaped name of a top-level
            // field.
            let top = violation.path.split('/').nth(1).map(str::to_owned);
            let is_shown = match &top {
                Some(name) => readable.allows(&name.replace("~1", "/").replace("~0", "~")),
                None => NAMING_KEYWORDS.contains(&violation.keyword.as_str()),
            };
            if !is_shown {
                violation.reason = None;
                violation.path = top.map(|name| format!("/{name}")).unwrap_or_default();
                violation.message = format!("the value violates `{}`", violation.keyword);
            }
        }
        let first = found.violations.first().map_or("", |violation| violation.message.as_str());
        let detail =
            format!("the document does not match the schema of {:?}: {first}", target.name);
        DecideError::Refused(Refusal { detail, ..found })
    }
}
