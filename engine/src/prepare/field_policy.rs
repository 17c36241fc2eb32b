//! Parses and validates a policy's `fields` list, which turns it into a [field-level
//! permission](crate::catalog::field_access).

use aerodb_proto::{Policy, PolicyOperation};

use super::{Error, InputErrorKind};
use crate::catalog::field_access::POLICY_FIELDS_MAX;
use crate::document::json::{PATH_BYTES_MAX, Value};

fn invalid(path: &str, message: impl Into<String>) -> Error {
    Error::new(InputErrorKind::Malformed, "invalid_policy", path, message)
}

/// Reads a list of top-level fields.
pub(super) fn read_fields(value: &Value) -> Result<Vec<String>, Error> {
    let items = value.as_array().filter(|items| (1..=POLICY_FIELDS_MAX).contains(&items.len()));
    let items = items.ok_or_else(|| {
        let message = format!(
            "`fields` must be an array of 1 to {POLICY_FIELDS_MAX} field names; use `[\"*\"]` for \
             all fields, or `[\"id\"]` for none"
        );
        invalid("/fields", message)
    })?;
    let is_name = |name: &&str| {
        (1..=PATH_BYTES_MAX).contains(&name.len())
            && !name.contains('.')
            && !name.starts_with(['$', '_'])
    };
    let read = |(at, item): (usize, &Value)| {
        item.as_str().filter(is_name).map(str::to_owned).ok_or_else(|| {
            let message = "expected the name of a top-level field: field policies do not apply to \
                           nested paths or system fields";
            invalid(&format!("/fields/{at}"), message)
        })
    };
    items.iter().enumerate().map(read).collect()
}

/// Marks a policy with `fields` as restrictive. Such a policy applies to every document, so this
/// fails if the request body, `members`, has a document filter or another `kind`.
pub(super) fn complete_policy(
    policy: &mut Policy,
    members: &[(String, Value)],
) -> Result<(), Error> {
    for (name, value) in members {
        let is_neutral = match name.as_str() {
            "using" | "check" => value.is_null() || value.as_object().is_some_and(<[_]>::is_empty),
            "kind" => value.as_str() == Some("restrictive"),
            _ => true,
        };
        if !is_neutral {
            let message = "a policy with `fields` applies to all documents and allows access to \
                           none of them: create a separate policy for the documents";
            return Err(invalid(&format!("/{name}"), message));
        }
    }
    if policy.operation() == PolicyOperation::Delete {
        let message = "a policy with `fields` must be for `select`, `insert`, `update` or `all`";
        return Err(invalid("/operation", message));
    }
    policy.restrictive = true;
    Ok(())
}
