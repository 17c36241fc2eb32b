//! Computes the document that an insert or update would store, for dry runs of policies.

use super::defaults::add_defaults;
use crate::base::limits::Limits;
use crate::catalog::credential::Principal;
use crate::catalog::policy::PolicyVariables;
use crate::decide::base::change::DocumentPatch;
use crate::document::json::Value;

/// `document` with the `defaults` that an insert by `principal` at `now_ms` adds.
pub fn preview_insert(
    mut document: Value,
    defaults: &Value,
    principal: &Principal,
    now_ms: u64,
    limits: &Limits,
) -> Value {
    if let Value::Object(fields) = &mut document {
        add_defaults(fields, defaults, &PolicyVariables::of(principal, now_ms), limits);
    }
    document
}

/// `document` after `change`, which is a merge patch or an object of update operators.
///
/// # Errors
/// When the change is invalid or cannot be applied to this document.
pub fn preview_update(
    mut document: Value,
    change: &Value,
    limits: &Limits,
) -> Result<Value, String> {
    let patch =
        DocumentPatch::parse(&change.to_bytes(), limits).map_err(|refusal| refusal.detail)?;
    // As in a write, the `json` columns that the change does not name keep their text.
    let assigned = patch.list_fields();
    let mut verbatim = document.take_verbatim_fields();
    verbatim.retain(|(name, _)| !assigned.contains(&name.as_str()));
    let mut updated = patch.apply(document, limits).map_err(|refusal| refusal.detail)?;
    updated.add_verbatim_fields(verbatim);
    Ok(updated)
}
