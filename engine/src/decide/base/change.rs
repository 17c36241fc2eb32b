//! A prepared change of a document's fields: a merge patch or update operators.

use aerodb_proto::Refusal;
use bytes::Bytes;

use crate::base::limits::Limits;
use crate::decide::base::refusal;
use crate::document::json::{SpliceResult, Value};
use crate::document::update::DocumentUpdate;
use crate::document::{body, json, patch};
use crate::prepare;

/// Work units that applying a patch costs for each of its bytes.
const PATCH_BYTE_UNITS: usize = 8;

pub(in crate::decide) struct DocumentPatch {
    kind: PatchKind,
    pub(in crate::decide) json: Bytes,
}

enum PatchKind {
    Merge(Value),
    Update(DocumentUpdate),
}

impl DocumentPatch {
    /// Parses a patch. The node that prepared it may have different limits, so a failure here is a
    /// refusal and not corruption.
    pub(in crate::decide) fn parse(bytes: &[u8], limits: &Limits) -> Result<Self, Refusal> {
        let change = json::parse_restored(bytes, &prepare::command_limits(limits));
        let change = change.map_err(|error| refusal(error.code(), error.to_string()))?;
        let kind = match change.as_object().filter(|change| DocumentUpdate::is_meant(change)) {
            None => PatchKind::Merge(change),
            Some(update) => PatchKind::Update(
                DocumentUpdate::parse(update)
                    .map_err(|error| refusal(error.code, error.message))?,
            ),
        };
        Ok(Self { kind, json: Bytes::copy_from_slice(bytes) })
    }

    /// Estimates the work units for applying the patch to a document of `document_bytes`.
    pub(in crate::decide) fn estimate_units(&self, document_bytes: usize) -> usize {
        let passes = match &self.kind {
            PatchKind::Merge(_) => 1,
            PatchKind::Update(update) => 1 + update.pull_tests_max(),
        };
        self.json.len() * PATCH_BYTE_UNITS + document_bytes * passes
    }

    /// Its operators, unless it is a merge patch.
    pub(in crate::decide) fn as_update(&self) -> Option<&DocumentUpdate> {
        if let PatchKind::Update(update) = &self.kind { Some(update) } else { None }
    }

    /// Whether it assigns the primary key of a SQL table.
    pub(in crate::decide) fn assigns_id(&self) -> bool {
        let PatchKind::Update(update) = &self.kind else { return false };
        update.writes().any(|(path, _)| path.segments().first().is_some_and(|it| it.name() == "id"))
    }

    /// The top-level fields that the change names.
    pub(in crate::decide) fn list_fields(&self) -> Vec<&str> {
        match &self.kind {
            PatchKind::Merge(change) => {
                change.as_object().unwrap_or_default().iter().map(|(name, _)| &**name).collect()
            }
            PatchKind::Update(update) => update
                .writes()
                .filter_map(|(path, _)| Some(path.segments().first()?.name()))
                .collect(),
        }
    }

    /// The top-level fields whose values decide whether the change can be applied.
    pub(in crate::decide) fn list_read_fields(&self) -> Vec<&str> {
        match &self.kind {
            PatchKind::Merge(_) => Vec::new(),
            PatchKind::Update(update) => {
                update.reads().filter_map(|path| Some(path.segments().first()?.name())).collect()
            }
        }
    }

    /// Applies a merge patch directly to the serialized document. Returns `None` if the document
    /// must be parsed instead.
    pub(in crate::decide) fn splice(&self, body: &[u8]) -> Option<SpliceResult> {
        match &self.kind {
            PatchKind::Merge(change) => body::splice(body, change.as_object()?),
            PatchKind::Update(_) => None,
        }
    }

    /// Applies the change to `fields`.
    pub(in crate::decide) fn apply(
        &self,
        mut fields: Value,
        limits: &Limits,
    ) -> Result<Value, Refusal> {
        match &self.kind {
            PatchKind::Merge(change) => patch::merge(&mut fields, change),
            PatchKind::Update(update) => {
                update
                    .apply(&mut fields)
                    .map_err(|unfit| refusal("update_not_applicable", unfit.to_string()))?;
                let depth_max = prepare::json_limits(limits).depth_max;
                if fields.depth() > depth_max {
                    let detail = format!(
                        "arrays and objects would be nested more than {depth_max} levels deep"
                    );
                    return Err(refusal("nesting_too_deep", detail));
                }
            }
        }
        Ok(fields)
    }
}
