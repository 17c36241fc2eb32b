//! Update rules that ask what a request writes.

use serde_json::{Map, Value, json};

use super::access::RuleScope;
use super::operands::body_path;
use super::syntax::{RuleExpression, RuleOperand, RuleSign, RuleTest};
use super::{RuleAccess, UntranslatedClause};

/// What an update rule opens, and what the documents have to match afterwards. `is_only`: there is
/// no alternative that would allow more.
pub(super) fn update_access(
    scope: RuleScope<'_>,
    rule: &RuleExpression,
    is_only: bool,
) -> Result<(RuleAccess, Option<Value>), UntranslatedClause> {
    let items = match rule {
        RuleExpression::All(items) => items.as_slice(),
        other => std::slice::from_ref(other),
    };
    let (written, found): (Vec<_>, Vec<_>) = items.iter().cloned().partition(asks_for_body);
    let access = scope.access(&RuleExpression::All(found))?;
    let filter = match &access {
        RuleAccess::Nothing => return Ok((access, None)),
        RuleAccess::Where(filter) => filter.clone(),
        RuleAccess::Everything => json!({}),
    };
    let mut check = Map::new();
    for item in &written {
        // Whoever may change the document is named in the field, before and after.
        let kept = unchanged_field(item).and_then(|name| scope.collection.field(name));
        let kept =
            kept.filter(|field| is_only && filter.get(&field.target) == Some(&json!("$auth.uid")));
        let Some(field) = kept else {
            let mut texts = Vec::new();
            item.each_test(&mut |test| texts.push(test.text.as_str()));
            let reason = "the rule compares the request body with the stored record";
            let advice = "store fields that users must not change in a separate collection";
            return Err(UntranslatedClause::new(reason, advice).of(&texts.join(" … ")));
        };
        check.insert(field.target.clone(), json!("$auth.uid"));
    }
    Ok((access, Some(check.into())))
}

/// Whether it asks what a request writes.
pub(super) fn asks_for_body(expression: &RuleExpression) -> bool {
    let mut asks = false;
    let is_body = |operand: &RuleOperand| matches!(operand, RuleOperand::Path(path) if body_path(path).is_some());
    expression.each_test(&mut |test| asks |= is_body(&test.left) || is_body(&test.right));
    asks
}

/// The field that an update must leave as it is: `@request.body.owner:isset = false`, or also
/// `(@request.body.owner:isset = false || @request.body.owner = @request.auth.id)`.
fn unchanged_field(expression: &RuleExpression) -> Option<&str> {
    let items = match expression {
        RuleExpression::Any(items) => items.as_slice(),
        other => std::slice::from_ref(other),
    };
    let (mut field, mut is_kept) = (None, false);
    for item in items {
        let RuleExpression::Test(RuleTest { left, sign: RuleSign::Equal, right, .. }) = item else {
            return None;
        };
        let (RuleOperand::Path(left), RuleOperand::Path(right)) = (left, right) else {
            return None;
        };
        let written = body_path(left)?;
        let (name, modifier) = written.split_once(':').unwrap_or((written, ""));
        match (modifier, right.as_str()) {
            ("isset" | "changed", "false") => is_kept = true,
            ("", "@request.auth.id") => {}
            _ => return None,
        }
        if field.replace(name).is_some_and(|other| other != name) {
            return None;
        }
    }
    field.filter(|_| is_kept)
}
