//! Finds policies that look up the caller's rows without an index. SQL policies are examined in
//! their translated form. The scans of SQL predicates appear in the query statistics instead.

use aerodb_engine::StateView;
use aerodb_engine::view::{ADVISED_ROWS_MIN, IndexAdvice};
use aerodb_proto::PolicyOperation;
use serde_json::Value;

use aerodb_api_http::error::Problem;

/// A collection, and the fields of which one needs an index.
type PolicyLookup<'p> = (&'p str, Vec<&'p str>);

/// Returns the fields that `filter` requires to equal a value of the caller. Adds the branches of
/// `$or`, and the filters of `$from`, to `lookups`. Without a `collection`, the filter only tests
/// rows that were already found.
fn collect_fields<'p>(
    collection: Option<&'p str>,
    filter: &'p Value,
    lookups: &mut Vec<PolicyLookup<'p>>,
) -> Vec<&'p str> {
    let (mut fields, mut branches, mut pending) = (Vec::new(), Vec::new(), vec![filter]);
    while let Some(filter) = pending.pop() {
        for (name, test) in filter.as_object().into_iter().flatten() {
            let operand = test.get("$eq").or(test.get("$in")).unwrap_or(test);
            let source = operand["$from"].as_str();
            if source.is_some() {
                collect_lookups(source, &operand["where"], lookups);
            }
            let is_claim = operand.as_str().is_some_and(|it| it.starts_with("$auth."));
            match name.as_str() {
                "$and" => pending.extend(test.as_array().into_iter().flatten()),
                "$or" => branches.extend(test.as_array().into_iter().flatten()),
                field if !field.starts_with('$') && (is_claim || source.is_some()) => {
                    fields.push(field);
                }
                _ => {}
            }
        }
    }
    for branch in branches {
        collect_lookups(collection.filter(|_| fields.is_empty()), branch, lookups);
    }
    fields
}

fn collect_lookups<'p>(
    collection: Option<&'p str>,
    filter: &'p Value,
    lookups: &mut Vec<PolicyLookup<'p>>,
) {
    let fields = collect_fields(collection, filter, lookups);
    lookups.extend(collection.map(|collection| (collection, fields)));
}

/// Describes each such policy, with the index that it lacks. Small collections need none.
pub(super) fn list_unindexed_policies(
    view: &StateView,
) -> Result<Vec<(String, IndexAdvice)>, Problem> {
    let mut found = Vec::new();
    for collection in view.collections() {
        for policy in collection.policies.iter().filter(|policy| !policy.disabled) {
            let [using, check] = [&policy.using, &policy.check]
                .map(|json| serde_json::from_slice::<Value>(json).unwrap_or_default());
            let finds_rows = !policy.restrictive
                && matches!(policy.operation(), PolicyOperation::Select | PolicyOperation::All);
            let mut lookups = Vec::new();
            collect_lookups(finds_rows.then_some(collection.name.as_str()), &using, &mut lookups);
            collect_lookups(None, &check, &mut lookups);
            for (name, fields) in lookups {
                let advise = |field: &str| IndexAdvice::for_lookup(name, vec![field.to_owned()]);
                if let (Some(first), Some(read)) = (fields.first(), view.collection(name))
                    && fields.iter().all(|field| *field != "id" && view.lacks_index(&advise(field)))
                    && view.stats(&read)?.documents >= ADVISED_ROWS_MIN
                {
                    found
                        .push((format!("{:?} on {}", policy.name, collection.name), advise(first)));
                }
            }
        }
    }
    Ok(found)
}
