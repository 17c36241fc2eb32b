//! What stands on the sides of a comparison: a field of the document, or a value that the caller
//! brings.

use serde_json::{Value, json};

use super::syntax::RuleOperand;
use super::{AUTH, RuleCaller, UntranslatedClause};
use crate::pocketbase::collections::ProjectCollection;
use crate::pocketbase::documents::time_of;
use crate::pocketbase::fields::{FieldKind, ProjectField};

/// One side of a comparison.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RuleValue {
    /// A path into the document.
    Document(String),
    /// Null, or an empty text.
    Empty,
    /// Something that only users have, asked of a guest.
    Absent,
    Text(String),
    Number(f64),
    Bool(bool),
    Now,
    /// The id of the user.
    UserId,
    /// Whether the user's address is confirmed.
    Verified,
    /// Another field of the user's record.
    Profile(String),
}

/// Where a request has the fields that it writes, since 0.23 and before.
const BODIES: [&str; 2] = ["@request.body.", "@request.data."];

/// The field of the document that a request writes, of a path such as `@request.body.owner`.
pub(super) fn body_path(path: &str) -> Option<&str> {
    BODIES.into_iter().find_map(|body| path.strip_prefix(body))
}

impl RuleValue {
    /// Reads an operand for a caller. `is_insert`: what the request writes is the document.
    pub(super) fn of(
        operand: &RuleOperand,
        caller: RuleCaller<'_>,
        is_insert: bool,
    ) -> Result<Self, UntranslatedClause> {
        let path = match operand {
            RuleOperand::Text(text) if text.is_empty() => return Ok(Self::Empty),
            RuleOperand::Text(text) => return Ok(Self::Text(text.clone())),
            RuleOperand::Number(number) => {
                return Ok(Self::Number(number.parse().unwrap_or_default()));
            }
            RuleOperand::Call(_) => {
                return Err(UntranslatedClause::new(
                    "the rule calls a function, which policies do not support",
                    "write a function that enforces this rule",
                ));
            }
            RuleOperand::Path(path) => path.as_str(),
        };
        if let Some(field) = path.strip_prefix(AUTH) {
            return Ok(match (caller, field) {
                (RuleCaller::Guest, _) => Self::Absent,
                (_, "id") => Self::UserId,
                (_, "verified") => Self::Verified,
                (_, field) => Self::Profile(field.to_owned()),
            });
        }
        match (path.to_ascii_lowercase().as_str(), body_path(path)) {
            ("null", _) => Ok(Self::Empty),
            ("true", _) => Ok(Self::Bool(true)),
            ("false", _) => Ok(Self::Bool(false)),
            ("@now", _) => Ok(Self::Now),
            (_, Some(field)) if is_insert => Ok(Self::Document(field.to_owned())),
            (_, Some(_)) => Err(UntranslatedClause::new(
                "the rule compares the request body with the stored record",
                "store fields that users must not change in a separate collection",
            )),
            (path, _) if path.starts_with('@') => Err(UntranslatedClause::new(
                "policies can access the user and the current time, but no other request data",
                "handle these requests in a function",
            )),
            _ => Ok(Self::Document(path.to_owned())),
        }
    }

    /// The value as an operand of a filter, for comparisons with `field`.
    pub(super) fn json(&self, field: &ProjectField) -> Result<Value, UntranslatedClause> {
        let is_text = matches!(
            field.kind,
            FieldKind::Text
                | FieldKind::LimitedText { .. }
                | FieldKind::Select { .. }
                | FieldKind::Email
                | FieldKind::Url
                | FieldKind::Relation { .. }
        );
        let json = match (self, &field.kind) {
            (Self::Text(text), FieldKind::Date | FieldKind::AutoDate { .. }) => {
                time_of(text).map(Value::from)
            }
            // `$` begins variables.
            (Self::Text(text), _) if is_text && text.starts_with('$') => {
                Some(json!(format!("${text}")))
            }
            (Self::Text(text), _) if is_text => Some(json!(text)),
            (Self::Number(number), FieldKind::Number { .. }) => Some(whole_or_float(*number)),
            (Self::Number(number), FieldKind::Bool) if matches!(*number, 0.0 | 1.0) => {
                Some(json!(*number == 1.0))
            }
            (Self::Bool(is), FieldKind::Bool) => Some(json!(is)),
            (Self::Now, FieldKind::Date | FieldKind::AutoDate { .. }) => Some(json!("$now")),
            (Self::UserId, _) if is_text => Some(json!("$auth.uid")),
            _ => None,
        };
        json.ok_or_else(|| {
            UntranslatedClause::new(
                "the rule compares values of different types",
                "compare values of the same type",
            )
        })
    }
}

fn whole_or_float(number: f64) -> Value {
    match number.fract() == 0.0 && number.abs() < 9e15 {
        true => json!(number as i64),
        false => json!(number),
    }
}

/// The path of a field that holds ids or other texts, alone or as a list: `owner`, `owner.id`,
/// `members.id`, `tags:each`, `id`.
pub(super) fn text_path(collection: &ProjectCollection, path: &str) -> Option<String> {
    if path == "id" {
        return Some("id".to_owned());
    }
    let plain = path.strip_suffix(".id").or_else(|| path.strip_suffix(":each"));
    let field = collection.field(plain.unwrap_or(path))?;
    let is_relation = matches!(field.kind, FieldKind::Relation { .. });
    let is_text = is_relation
        || matches!(
            field.kind,
            FieldKind::Text | FieldKind::LimitedText { .. } | FieldKind::Select { .. }
        );
    let is_asked_well = match plain {
        Some(_) => is_relation || path.ends_with(":each"),
        None => !field.multiple,
    };
    (is_text && is_asked_well).then(|| field.target.clone())
}
