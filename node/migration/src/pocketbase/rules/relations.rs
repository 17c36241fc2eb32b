//! Rules about records of other collections: memberships, which a policy lists with `$from`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::access::RuleScope;
use super::operands::{RuleValue, text_path};
use super::syntax::{RuleOperand, RuleSign, RuleTest};
use super::{RuleAccess, UntranslatedClause};
use crate::pocketbase::collections::ProjectCollection;
use crate::pocketbase::fields::{FieldKind, ProjectField};

type Translated = Result<RuleAccess, UntranslatedClause>;

/// Comparisons of records that are not the document itself: `@collection.members.user`, or
/// `comments_via_post.author`. Those with one name are about one record.
#[derive(Default)]
pub(super) struct ForeignRecords<'a>(BTreeMap<String, ForeignRecord<'a>>);

struct ForeignRecord<'a> {
    collection: &'a ProjectCollection,
    /// The path in it that holds what a path of the document holds.
    link: Option<(String, String)>,
    /// Comparisons of the record: its path, and the test turned so that the path is on the left.
    tests: Vec<(String, RuleSign, &'a RuleOperand)>,
    /// As it is written.
    text: String,
    problem: Option<UntranslatedClause>,
}

/// A path into another record: a name for the record, its collection, the field that refers back,
/// and the rest of the path.
type ForeignPath<'a> = (String, &'a ProjectCollection, Option<String>, String);

fn foreign_path<'a>(scope: RuleScope<'a>, operand: &RuleOperand) -> Option<ForeignPath<'a>> {
    let RuleOperand::Path(path) = operand else { return None };
    if let Some(rest) = path.strip_prefix("@collection.") {
        let (record, rest) = rest.split_once('.')?;
        let name = record.split(':').next().unwrap_or(record);
        let found = scope.collections.iter().find(|one| one.name == name || one.id == name);
        let found = found.filter(|one| one.is_table())?;
        return Some((record.to_owned(), found, None, rest.to_owned()));
    }
    let (record, rest) = path.split_once('.')?;
    let (name, field) = record.split_once("_via_")?;
    if scope.collection.field(record).is_some() {
        return None;
    }
    let found = scope.collections.iter().find(|one| one.name == name && one.is_table())?;
    let link = text_path(found, field).or_else(|| text_path(found, &format!("{field}.id")))?;
    Some((record.to_owned(), found, Some(link), rest.to_owned()))
}

impl<'a> ForeignRecords<'a> {
    /// Takes a comparison, if it is about another record.
    pub(super) fn take(&mut self, scope: RuleScope<'a>, test: &'a RuleTest) -> bool {
        let (path, other, sign) = match foreign_path(scope, &test.left) {
            Some(path) => (path, &test.right, Some(test.sign)),
            None => match foreign_path(scope, &test.right) {
                Some(path) => (path, &test.left, test.sign.turned()),
                None => return false,
            },
        };
        let (name, collection, link, inner) = path;
        let record = self.0.entry(name).or_insert_with(|| ForeignRecord {
            collection,
            link: link.map(|link| (link, "id".to_owned())),
            tests: Vec::new(),
            text: String::new(),
            problem: None,
        });
        if !record.text.is_empty() {
            record.text.push_str(" && ");
        }
        record.text.push_str(&test.text);
        let Some(sign) = sign.filter(|_| test.any) else {
            record.problem = Some(UntranslatedClause::new(
                "the rule requires all related records to match, but a policy can test only \
                 whether any record matches",
                "if one match is enough, write the policy with `$from`",
            ));
            return true;
        };
        let document = match other {
            RuleOperand::Path(path) => text_path(scope.collection, path),
            _ => None,
        };
        match (document, text_path(collection, &inner)) {
            (Some(document), Some(inner)) if sign == RuleSign::Equal && record.link.is_none() => {
                record.link = Some((inner, document));
            }
            _ => record.tests.push((inner, sign, other)),
        }
        true
    }

    /// The filters for the records that were taken.
    pub(super) fn filters(self, scope: RuleScope<'a>) -> Vec<Translated> {
        let filter = |record: ForeignRecord<'a>| {
            let text = record.text.clone();
            record.filter(scope).map_err(|clause| clause.of(&text))
        };
        self.0.into_values().map(filter).collect()
    }
}

impl<'a> ForeignRecord<'a> {
    fn filter(self, scope: RuleScope<'a>) -> Translated {
        let inner = RuleScope { collection: self.collection, is_insert: false, ..scope };
        let mut parts = Vec::new();
        for (path, sign, other) in &self.tests {
            let value = RuleValue::of(other, scope.caller, false)?;
            if value == RuleValue::Absent {
                return Ok(RuleAccess::Nothing);
            }
            parts.push(inner.document_test(path, *sign, true, &value)?);
        }
        if let Some(problem) = self.problem {
            return Err(problem);
        }
        let (field, document) = self.link.ok_or_else(|| {
            UntranslatedClause::new(
                "the rule depends only on the user, but a policy must filter documents",
                "assign these users a role, and list it in the policy's `roles`",
            )
        })?;
        membership(&document, self.collection, &field, RuleAccess::all(parts))
    }
}

/// A comparison through a relation: of documents whose relation leads to a record that fits.
pub(super) fn through_relation(
    scope: RuleScope<'_>,
    field: &ProjectField,
    rest: &str,
    (sign, any, value): (RuleSign, bool, &RuleValue),
) -> Translated {
    let FieldKind::Relation { collection, .. } = &field.kind else {
        return Ok(RuleAccess::Nothing);
    };
    let target = scope.collections.iter().find(|one| one.id == *collection && one.is_table());
    let target = target
        .ok_or_else(|| UntranslatedClause::new("the related collection is not migrated", ""))?;
    if *value == RuleValue::Absent && sign != RuleSign::NotEqual {
        return Ok(RuleAccess::Nothing);
    }
    let is_list = field.multiple && !any;
    let asks_for_one = matches!(sign, RuleSign::Equal | RuleSign::Like) && !is_list;
    if !asks_for_one || matches!(value, RuleValue::Empty | RuleValue::Absent) {
        return Err(UntranslatedClause::new(
            "the rule also matches documents whose relation is empty, so it cannot be converted \
             automatically",
            "write the policy with `$from`",
        ));
    }
    let inner = RuleScope { collection: target, is_insert: false, ..scope };
    let access = inner.document_test(rest, sign, any, value)?;
    membership(&field.target, target, "id", access)
}

/// Documents whose field `document` holds a value that `field` has in records that `access` opens.
fn membership(
    document: &str,
    collection: &ProjectCollection,
    field: &str,
    access: RuleAccess,
) -> Translated {
    let filter = match access {
        RuleAccess::Nothing => return Ok(RuleAccess::Nothing),
        RuleAccess::Everything => Value::Null,
        RuleAccess::Where(filter) => filter,
    };
    let text = filter.to_string();
    if text.contains("\"$from\"") {
        return Err(UntranslatedClause::new(
            "the rule traverses more than one relation, but a policy supports only one",
            "copy the related field into the documents",
        ));
    }
    // A policy lists at most 1,000 values: as many as belong to one user, not all that there are.
    if !text.contains("\"$auth.") {
        return Err(UntranslatedClause::new(
            "a condition on related records must refer to the authenticated user",
            "copy the field that the condition uses into this collection's documents",
        ));
    }
    let values = json!({ "$from": collection.target, "field": field, "where": filter });
    Ok(RuleAccess::Where(json!({ document: { "$in": values } })))
}
