//! Comparisons of a document's field, as filters that hold for the same documents.

use serde_json::{Value, json};

use super::operands::RuleValue;
use super::syntax::RuleSign;
use super::{RuleAccess, UntranslatedClause};
use crate::pocketbase::fields::{FieldKind, ProjectField};

/// A comparison whose left side is a field.
#[derive(Clone, Copy)]
pub(super) struct FieldComparison<'a> {
    pub(super) field: &'a ProjectField,
    /// What stands behind a colon: `each`, `length`, `isset`; `id` for the ids of a relation.
    pub(super) modifier: &'a str,
    pub(super) sign: RuleSign,
    /// One of several values is enough.
    pub(super) any: bool,
    pub(super) value: &'a RuleValue,
}

type Translated = Result<RuleAccess, UntranslatedClause>;

impl FieldComparison<'_> {
    /// The filter of the comparison.
    pub(super) fn filter(self) -> Translated {
        let is_list = self.field.multiple;
        match self.modifier {
            "each" | "id" if is_list => self.of_elements(),
            "" | "each" | "id" if !is_list => self.of_value(),
            "" => self.of_whole_list(),
            "length" => self.of_length(),
            // A new document: the request did not bring the field, so it has its default.
            "isset" | "changed" if *self.value == RuleValue::Bool(false) && self.is_equal() => {
                Ok(self.where_is(empty_test(self.field)))
            }
            other => Err(UntranslatedClause::new(
                &format!("the `:{other}` modifier is not supported"),
                "store the value to compare in a separate field, and use that field in a policy",
            )),
        }
    }

    fn is_equal(self) -> bool {
        self.sign == RuleSign::Equal
    }

    fn where_is(self, test: Value) -> RuleAccess {
        RuleAccess::Where(json!({ &self.field.target: test }))
    }

    fn of_length(self) -> Translated {
        let count = match *self.value {
            RuleValue::Number(count) if count >= 0.0 && count.fract() == 0.0 => count,
            _ => {
                return Err(UntranslatedClause::new(
                    "the rule compares a length with a value that is not a non-negative integer",
                    "",
                ));
            }
        };
        let size = json!({ "$size": count as u64 });
        let none = json!({ "$size": 0 });
        // A document without the field has an empty list in PocketBase.
        let some = json!({ "$type": "array", "$not": none });
        Ok(self.where_is(match (self.sign, count) {
            (RuleSign::Equal, _) => size,
            (RuleSign::NotEqual | RuleSign::Greater, 0.0) | (RuleSign::GreaterOrEqual, 1.0) => some,
            (RuleSign::NotEqual, _) => json!({ "$not": size }),
            (RuleSign::Less, 1.0) | (RuleSign::LessOrEqual, 0.0) => none,
            _ => {
                return Err(UntranslatedClause::new(
                    "filters can test only for an exact array length",
                    "store the length in a separate field",
                ));
            }
        }))
    }

    /// A list without `:each` is compared as its JSON text: only `~` with an id means something.
    fn of_whole_list(self) -> Translated {
        let target = &self.field.target;
        match (self.sign, self.value, &self.field.kind) {
            (_, RuleValue::Absent, _) => Ok(RuleAccess::Nothing),
            (RuleSign::Like, RuleValue::UserId, FieldKind::Relation { .. }) => {
                Ok(self.where_is(json!("$auth.uid")))
            }
            _ => Err(UntranslatedClause::new(
                "the rule compares a whole list with a single value, which never matches in \
                 PocketBase either",
                &format!(
                    "to match any element of the list, use the filter \
                     {{\"{target}\":\"$auth.uid\"}}"
                ),
            )),
        }
    }

    fn of_elements(self) -> Translated {
        match (self.value, self.sign) {
            (RuleValue::Absent, RuleSign::Equal) => Ok(RuleAccess::Nothing),
            (RuleValue::Empty | RuleValue::Absent, _) | (_, RuleSign::NotEqual) => {
                Err(UntranslatedClause::new(
                    "the rule's result for an empty list depends on the PocketBase version",
                    "use `$ne` or `$size` in a policy",
                ))
            }
            (value, RuleSign::Equal) => {
                let value = value.json(self.field)?;
                Ok(self.where_is(match self.any {
                    true => value,
                    // One is equal, and none is different.
                    false => json!({ "$eq": value, "$not": { "$elemMatch": { "$ne": value } } }),
                }))
            }
            _ => Err(no_like(&self.field.target)),
        }
    }

    fn of_value(self) -> Translated {
        let is_time = matches!(self.field.kind, FieldKind::Date | FieldKind::AutoDate { .. });
        let is_relation = matches!(self.field.kind, FieldKind::Relation { .. });
        if matches!(self.field.kind, FieldKind::Json | FieldKind::GeoPoint | FieldKind::File { .. })
        {
            let reason = "the rule compares an entire JSON, geo point or file field, which is not \
                 supported";
            return Err(UntranslatedClause::new(
                reason,
                "write a policy with a path to the nested value",
            ));
        }
        match (self.value, self.sign) {
            (RuleValue::Empty, RuleSign::Equal | RuleSign::NotEqual) => self.of_emptiness(),
            // What a guest lacks equals no document, though an empty field equals it there.
            (RuleValue::Absent, RuleSign::NotEqual) => self.of_emptiness(),
            (RuleValue::Absent, _) => Ok(RuleAccess::Nothing),
            (RuleValue::UserId, RuleSign::Like) if is_relation => {
                Ok(self.where_is(json!("$auth.uid")))
            }
            (_, RuleSign::Like | RuleSign::NotLike) => Err(no_like(&self.field.target)),
            (value, RuleSign::Equal) => value.json(self.field).map(|value| self.where_is(value)),
            (value, RuleSign::NotEqual) => {
                let value = value.json(self.field)?;
                // What a document lacks is 0 or false in PocketBase.
                let is_empty = value == json!(0) || value == json!(false);
                let test = if is_empty {
                    json!({ "$nin": [value, null] })
                } else {
                    json!({ "$ne": value })
                };
                Ok(self.where_is(test))
            }
            (value, sign) if is_time || matches!(self.field.kind, FieldKind::Number { .. }) => {
                let (operator, holds_for_empty) = match sign {
                    RuleSign::Less => ("$lt", is_time),
                    RuleSign::LessOrEqual => ("$lte", is_time),
                    RuleSign::Greater => ("$gt", false),
                    _ => ("$gte", false),
                };
                let name = &self.field.target;
                let test = json!({ name: { operator: value.json(self.field)? } });
                // An empty time is less than any other.
                Ok(RuleAccess::Where(match holds_for_empty {
                    true => json!({ "$or": [test, { name: null }] }),
                    false => test,
                }))
            }
            _ => Err(UntranslatedClause::new(
                "the rule compares strings by sort order, which cannot be converted to a policy",
                "",
            )),
        }
    }

    fn of_emptiness(self) -> Translated {
        let is_number = matches!(self.field.kind, FieldKind::Number { .. } | FieldKind::Bool);
        if is_number {
            return Err(UntranslatedClause::new(
                "the rule tests whether a number or boolean field is empty, but such fields \
                 always have a value",
                "",
            ));
        }
        let is_text = !self.field.is_nullable();
        Ok(self.where_is(match (self.sign, is_text) {
            (RuleSign::Equal, _) => empty_test(self.field),
            (_, true) => json!({ "$nin": ["", null] }),
            (_, false) => json!({ "$ne": null }),
        }))
    }
}

/// What an empty value of a field is equal to.
pub(super) fn empty_test(field: &ProjectField) -> Value {
    match field.kind {
        _ if field.multiple => json!({ "$size": 0 }),
        FieldKind::Text | FieldKind::LimitedText { .. } => json!({ "$in": ["", null] }),
        FieldKind::Number { .. } => json!({ "$in": [0, null] }),
        FieldKind::Bool => json!({ "$in": [false, null] }),
        _ => Value::Null,
    }
}

fn no_like(field: &str) -> UntranslatedClause {
    UntranslatedClause::new(
        "`~` is case-insensitive, but policies are case-sensitive",
        &format!("if that is acceptable, use the filter {{\"{field}\":{{\"$contains\":\"…\"}}}}"),
    )
}
