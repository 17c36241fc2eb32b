//! Who could sign in: a rule of each collection of users, which is asked once of each record.

use serde_json::Value;

use super::syntax::{RuleExpression, RuleOperand, RuleSign, RuleTest};
use crate::pocketbase::collections::ProjectCollection;
use crate::pocketbase::database::quoted_name;

/// What versions before 0.23 have as the option `onlyVerified`.
const VERIFIED: &str = "verified = true";

/// Which users of a collection could sign in.
pub(in crate::pocketbase) struct SignInRule {
    /// A condition of SQL on the record `one`.
    pub(in crate::pocketbase) condition: String,
    /// What becomes of the others, for people.
    pub(in crate::pocketbase) remark: Option<String>,
}

impl SignInRule {
    pub(in crate::pocketbase) fn of(collection: &ProjectCollection) -> Self {
        let options = &collection.options;
        let only_verified = options.get("onlyVerified").and_then(Value::as_bool) == Some(true);
        let rule = match options.get("authRule") {
            Some(Value::Null) => {
                let remark = "sign-in was disabled, so these users are banned".to_owned();
                return Self { condition: "0".to_owned(), remark: Some(remark) };
            }
            Some(Value::String(rule)) => rule.trim(),
            _ if only_verified => VERIFIED,
            _ => "",
        };
        if rule.is_empty() {
            return Self { condition: "1".to_owned(), remark: None };
        }
        let condition = RuleExpression::parse(rule).ok();
        let condition = condition.and_then(|rule| condition_of(collection, &rule));
        let what = match condition.as_deref() {
            Some("1") => {
                "email verification requires an SMTP server, and `autoconfirm` must be off"
            }
            Some(_) => "all other users are banned, even if their records change later",
            None => "the rule cannot be evaluated, so all users are banned",
        };
        let remark = Some(format!("only users with `{rule}` could sign in: {what}"));
        Self { condition: condition.unwrap_or_else(|| "0".to_owned()), remark }
    }
}

fn condition_of(collection: &ProjectCollection, rule: &RuleExpression) -> Option<String> {
    let joined = |items: &[RuleExpression], word: &str| {
        let items = items.iter().map(|item| condition_of(collection, item));
        Some(format!("({})", items.collect::<Option<Vec<_>>>()?.join(word)))
    };
    match rule {
        RuleExpression::All(items) => joined(items, " AND "),
        RuleExpression::Any(items) => joined(items, " OR "),
        RuleExpression::Test(test) => comparison(collection, test),
    }
}

fn comparison(collection: &ProjectCollection, test: &RuleTest) -> Option<String> {
    let operator = match test.sign {
        RuleSign::Equal => "IS",
        RuleSign::NotEqual => "IS NOT",
        _ => return None,
    };
    let RuleOperand::Path(name) = &test.left else { return None };
    let value = match &test.right {
        RuleOperand::Text(text) => format!("'{}'", text.replace('\'', "''")),
        RuleOperand::Number(number) => {
            let is_plain = number.bytes().all(|one| one.is_ascii_digit() || b"-.".contains(&one));
            is_plain.then(|| number.clone())?
        }
        RuleOperand::Path(word) => match word.to_ascii_lowercase().as_str() {
            "true" => "1".to_owned(),
            "false" => "0".to_owned(),
            "null" => "''".to_owned(),
            _ => return None,
        },
        RuleOperand::Call(_) => return None,
    };
    if name == "verified" {
        // Users with an unconfirmed address do not sign in here either.
        let is_asked = (test.sign == RuleSign::Equal) == (value == "1");
        return is_asked.then(|| "1".to_owned());
    }
    let field = collection.field(name).filter(|field| !field.multiple)?;
    Some(format!("COALESCE(one.{}, '') {operator} {value}", quoted_name(&field.name)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::pocketbase::fields::ProjectField;

    #[test]
    fn rules_for_signing_in_become_conditions() {
        for (options, expected) in [
            (json!({}), "1"),
            (json!({ "authRule": "" }), "1"),
            (json!({ "authRule": null }), "0"),
            (json!({ "authRule": "verified = true" }), "1"),
            (json!({ "onlyVerified": true }), "1"),
            (json!({ "authRule": "verified = true && (state != 'it''s' || state = null)" }), "0"),
            (
                json!({ "authRule": "verified = true && (state != \"it's\" || state = null)" }),
                "(1 AND (COALESCE(one.\"state\", '') IS NOT 'it''s' OR COALESCE(one.\"state\", '') IS ''))",
            ),
            (json!({ "authRule": "other = 1" }), "0"),
            (json!({ "authRule": "@request.context = 'oauth2'" }), "0"),
        ] {
            let collection = ProjectCollection {
                fields: vec![ProjectField::text("state")],
                options: options.as_object().unwrap().clone(),
                ..ProjectCollection::default()
            };
            let rule = SignInRule::of(&collection);
            assert_eq!(rule.condition, expected, "{options}");
            let is_open = options["authRule"] == "" || options == json!({});
            assert_eq!(rule.remark.is_none(), is_open, "{options}");
        }
    }
}
