//! What a rule opens to a caller, as a filter of documents.

use serde_json::{Map, Value, json};

use super::comparison::FieldComparison;
use super::operands::RuleValue;
use super::relations::{ForeignRecords, through_relation};
use super::roles::{COLLECTION_NAME, UserRoles, only_users, role_test};
use super::syntax::{RuleExpression, RuleSign, RuleTest};
use super::{RuleAccess, RuleCaller, UntranslatedClause};
use crate::pocketbase::collections::{CollectionKind, ProjectCollection};
use crate::pocketbase::fields::{FieldKind, ProjectField};

/// What a rule is read against.
#[derive(Clone, Copy)]
pub(super) struct RuleScope<'a> {
    pub(super) collections: &'a [ProjectCollection],
    /// The collection of the documents that the rule is about.
    pub(super) collection: &'a ProjectCollection,
    pub(super) caller: RuleCaller<'a>,
    pub(super) roles: &'a UserRoles,
    /// The rule is about new documents.
    pub(super) is_insert: bool,
}

type Translated = Result<RuleAccess, UntranslatedClause>;

impl<'a> RuleScope<'a> {
    /// What an expression opens.
    pub(super) fn access(self, expression: &'a RuleExpression) -> Translated {
        match expression {
            RuleExpression::Test(_) => self.all(std::slice::from_ref(expression)),
            RuleExpression::All(items) => self.all(items),
            RuleExpression::Any(items) => {
                let parts = items.iter().map(|item| self.access(item));
                let parts = parts.collect::<Result<Vec<_>, _>>()?;
                Ok(RuleAccess::any(parts))
            }
        }
    }

    fn all(self, items: &'a [RuleExpression]) -> Translated {
        let (mut parts, mut foreign) = (Vec::new(), ForeignRecords::default());
        for item in items {
            match item {
                RuleExpression::Test(test) if foreign.take(self, test) => {}
                RuleExpression::Test(test) => {
                    parts.push(self.test(test).map_err(|clause| clause.of(&test.text)));
                }
                _ => parts.push(self.access(item)),
            }
        }
        parts.extend(foreign.filters(self));
        // What never holds hides what cannot be translated.
        if parts.contains(&Ok(RuleAccess::Nothing)) {
            return Ok(RuleAccess::Nothing);
        }
        Ok(RuleAccess::all(parts.into_iter().collect::<Result<_, _>>()?))
    }

    fn test(self, test: &RuleTest) -> Translated {
        if let RuleCaller::User { role } = self.caller
            && let Some((field, value)) = role_test(test)
            && let Some(asked) = self.roles.asked(field, value)
        {
            return Ok(RuleAccess::when(role == Some(asked)));
        }
        if let RuleCaller::User { .. } = self.caller
            && let Some((COLLECTION_NAME, value)) = role_test(test)
            && let Some(users) = only_users(self.collections)
        {
            return Ok(RuleAccess::when(users.name == value));
        }
        let value = |operand| RuleValue::of(operand, self.caller, self.is_insert);
        let (left, right) = (value(&test.left)?, value(&test.right)?);
        match (left, right) {
            (RuleValue::Document(_), RuleValue::Document(_)) => Err(UntranslatedClause::new(
                "a filter cannot compare a field with another field",
                "store the result of the comparison in a field",
            )),
            (RuleValue::Document(path), value) => {
                self.document_test(&path, test.sign, test.any, &value)
            }
            (value, RuleValue::Document(path)) => match test.sign.turned() {
                Some(sign) => self.document_test(&path, sign, test.any, &value),
                None => Err(UntranslatedClause::new(
                    "filters do not support a field as the pattern of `~` or `!~`",
                    "write a policy without this comparison",
                )),
            },
            (left, right) => caller_test(&left, test.sign, &right),
        }
    }

    /// A comparison of what `path` leads to.
    pub(super) fn document_test(
        self,
        path: &str,
        sign: RuleSign,
        any: bool,
        value: &RuleValue,
    ) -> Translated {
        let (first, rest) = path.split_once('.').unwrap_or((path, ""));
        let (name, modifier) = first.split_once(':').unwrap_or((first, ""));
        let id = ProjectField { required: true, ..ProjectField::text("id") };
        let field = if name == "id" { Some(&id) } else { self.collection.field(name) };
        let field = field.ok_or_else(|| {
            UntranslatedClause::new(&format!("the migrated documents have no field `{name}`"), "")
        })?;
        let is_relation = matches!(field.kind, FieldKind::Relation { .. });
        let modifier = match rest {
            "" => modifier,
            "id" if is_relation => "id",
            _ if is_relation => return through_relation(self, field, rest, (sign, any, value)),
            _ => {
                let reason = "the rule uses a path into a JSON field, which could grant more \
                    access in AeroDB because paths also match array elements";
                return Err(UntranslatedClause::new(reason, "write the policy manually"));
            }
        };
        if let RuleValue::Profile(name) = value {
            return self.profile_test(field, sign, name);
        }
        FieldComparison { field, modifier, sign, any, value }.filter()
    }

    /// A field that equals one of the user's record, which is looked up with each request.
    fn profile_test(self, field: &ProjectField, sign: RuleSign, name: &str) -> Translated {
        let name = name.strip_suffix(".id").unwrap_or(name);
        let users = |one: &&ProjectCollection| {
            one.kind == CollectionKind::Auth && one.field(name).is_some_and(|field| !field.multiple)
        };
        let mut found = self.collections.iter().filter(users);
        match (found.next(), found.next()) {
            (Some(users), None) if sign == RuleSign::Equal && !field.multiple => {
                let profile = users.field(name).map_or(name, |field| &field.target);
                let values = json!({ "$from": users.target, "field": profile,
                                     "where": { "id": "$auth.uid" } });
                Ok(RuleAccess::Where(json!({ &field.target: { "$in": values } })))
            }
            _ => Err(UntranslatedClause::new(
                &format!("filters do not support this comparison with the user's `{name}`"),
                "look up the user's field with `$from` in a policy",
            )),
        }
    }
}

/// A comparison that no document has part in.
fn caller_test(left: &RuleValue, sign: RuleSign, right: &RuleValue) -> Translated {
    let is_equal = match (left, right) {
        (RuleValue::Empty | RuleValue::Absent, RuleValue::Empty | RuleValue::Absent) => Some(true),
        (RuleValue::Empty | RuleValue::Absent, RuleValue::Profile(_))
        | (RuleValue::Profile(_), RuleValue::Empty | RuleValue::Absent) => None,
        // A user has an id, and it is yes or no whether the address is confirmed.
        (RuleValue::Empty | RuleValue::Absent, _) | (_, RuleValue::Empty | RuleValue::Absent) => {
            Some(false)
        }
        (RuleValue::Verified, RuleValue::Bool(wanted))
        | (RuleValue::Bool(wanted), RuleValue::Verified)
            if [RuleSign::Equal, RuleSign::NotEqual].contains(&sign)
                && *wanted == (sign == RuleSign::Equal) =>
        {
            // `$auth.email` has a value only if it is confirmed, and without one nothing holds.
            return Ok(RuleAccess::Where(json!({ "id": { "$ne": "$auth.email" } })));
        }
        (RuleValue::Text(_) | RuleValue::Number(_) | RuleValue::Bool(_), other)
            if std::mem::discriminant(left) == std::mem::discriminant(other) =>
        {
            Some(left == right)
        }
        _ => None,
    };
    match (is_equal, sign) {
        (Some(is_equal), RuleSign::Equal) => Ok(RuleAccess::when(is_equal)),
        (Some(is_equal), RuleSign::NotEqual) => Ok(RuleAccess::when(!is_equal)),
        _ => Err(UntranslatedClause::new(
            "the rule depends only on the user, but a policy must filter documents",
            "assign these users a role, and list it in the policy's `roles`",
        )),
    }
}

impl RuleAccess {
    fn when(is_open: bool) -> Self {
        if is_open { Self::Everything } else { Self::Nothing }
    }

    /// What one of the parts opens.
    pub(super) fn any(parts: Vec<Self>) -> Self {
        let mut filters = Vec::new();
        for part in parts {
            match part {
                Self::Everything => return part,
                Self::Where(filter) if !filters.contains(&filter) => filters.push(filter),
                Self::Where(_) | Self::Nothing => {}
            }
        }
        match filters.len() {
            0 => Self::Nothing,
            1 => Self::Where(filters.remove(0)),
            _ => Self::Where(json!({ "$or": filters })),
        }
    }

    /// What all parts open: one object where no field is asked twice, which indexes serve best.
    pub(super) fn all(parts: Vec<Self>) -> Self {
        let (mut merged, mut others) = (Map::new(), Vec::new());
        for part in parts {
            match part {
                Self::Nothing => return part,
                Self::Everything => {}
                Self::Where(Value::Object(filter))
                    if filter.keys().all(|name| !merged.contains_key(name)) =>
                {
                    merged.extend(filter);
                }
                Self::Where(filter) => others.push(filter),
            }
        }
        match (merged.is_empty(), others.is_empty()) {
            // Every filter asks for something, so the first one was merged.
            (true, _) => Self::Everything,
            (false, true) => Self::Where(merged.into()),
            (false, false) => {
                others.insert(0, merged.into());
                Self::Where(json!({ "$and": others }))
            }
        }
    }
}
