//! Advances the cluster's integer ID counters far beyond the source's IDs. The app can then be
//! tested on the cluster between runs without both sides assigning the same ID.

use aerodb_engine::decide::NUMBER_MAX;
use aerodb_engine::ids::{format_integer_id, parse_integer_id};
use aerodb_migration::{CollectionPlan, IdCounter};
use serde_json::{Value, json};

use super::documents::MovedDocument;
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::keys::random_key;

/// The factor by which the source's highest ID can grow before the final run.
const GROWTH: u64 = 10;
/// The bounds of a counter's starting value. JavaScript cannot represent all integers above 2^53.
const BEGIN_MIN: u64 = 1_000_000;
const BEGIN_MAX: u64 = 1_000_000_000_000_000;

/// Whether the collection has auto-incrementing integer IDs.
pub(super) fn are_counted(planned: &CollectionPlan) -> bool {
    planned.definition.get("ids").is_some_and(|ids| ids == "integer")
}

/// The greatest number among the IDs of documents, within the range of the counter.
pub(super) fn greatest(documents: &[MovedDocument]) -> u64 {
    let numbers = documents.iter().filter_map(|it| u64::try_from(parse_integer_id(&it.id)?).ok());
    numbers.filter(|number| *number <= NUMBER_MAX).max().unwrap_or_default()
}

/// The lowest power of ten within the bounds that allows for [`GROWTH`], if any.
fn begin_behind(greatest: u64) -> Option<u64> {
    let wanted = greatest.saturating_mul(GROWTH);
    let powers = std::iter::successors(Some(BEGIN_MIN), |power| Some(power * 10));
    powers.take_while(|power| *power <= BEGIN_MAX).find(|power| *power >= wanted)
}

/// The ID after which new documents are numbered. `greatest` is that of the source's rows. It skips
/// ahead unless `continues` is set, or the column's type has too few values for that.
pub(super) fn choose_begin(greatest: u64, counter: Option<IdCounter>, continues: bool) -> u64 {
    let last = greatest.max(counter.map_or(0, |counter| counter.last));
    let fits = |begin: &u64| counter.is_none_or(|counter| *begin <= counter.maximum / 2);
    begin_behind(last).filter(|begin| !continues && fits(begin)).unwrap_or(last)
}

/// Makes the cluster number new documents after `begin`. Returns the ID of the next one if this
/// changes it.
pub(super) async fn begin(
    client: &ClusterClient,
    planned: &CollectionPlan,
    begin: u64,
) -> anyhow::Result<Option<u64>> {
    if begin == 0 || begin > BEGIN_MAX {
        return Ok(None);
    }
    let (name, id) = (&planned.name, format_integer_id(begin.cast_signed()));
    let counted = json!({ "id": { "$lte": format_integer_id(NUMBER_MAX.cast_signed()) } });
    let call = ApiRequest::get(format!("/api/{}", segment(name)))
        .query("filter", counted.to_string())
        .query("order", "id.desc")
        .query("limit", "1");
    let last: Value = client.send(&call).await?.json()?;
    if last["items"][0]["id"].as_str() >= Some(&*id) {
        return Ok(None);
    }
    let next = begin + 1;
    let call = ApiRequest::patch(format!("/admin/collections/{}", segment(name)))
        .json(&json!({ "next_id": next }))?
        .idempotency_key(random_key());
    client.send(&call).await?;
    Ok(Some(next))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::client::tests::{FakeNode, ScriptedReply, client};

    #[test]
    fn new_numbers_are_far_behind_those_of_the_source() {
        for (greatest, expected) in [
            (0, Some(1_000_000)),
            (100_000, Some(1_000_000)),
            (100_001, Some(10_000_000)),
            (100_000_000_000_000, Some(BEGIN_MAX)),
            (100_000_000_000_001, None),
            (u64::MAX, None),
        ] {
            assert_eq!(begin_behind(greatest), expected, "{greatest}");
        }
    }

    #[test]
    fn ids_follow_the_sequence_and_fit_their_type() {
        let counter = |last, maximum| Some(IdCounter { last, maximum });
        assert_eq!(choose_begin(7, None, false), 1_000_000);
        assert_eq!(choose_begin(7, counter(500_000, u64::MAX), false), 10_000_000);
        assert_eq!(choose_begin(7, counter(9, u64::MAX), true), 9);
        assert_eq!(choose_begin(7, counter(0, 32_767), false), 7);
    }

    /// Only the counter changes, so the schema stays enforced even if the run is killed.
    #[tokio::test]
    async fn counting_goes_on_behind_the_source_by_one_change() {
        let planned = CollectionPlan {
            name: "posts".into(),
            definition: json!({ "ids": "integer", "schema": { "required": ["title"] } })
                .as_object()
                .cloned()
                .unwrap(),
            ..CollectionPlan::default()
        };
        let last = json!({ "id": "0000000000000101", "_revision": 7, "title": "A" });
        let later = json!({ "id": "0000000001000001", "_revision": 9, "title": "B" });
        for (items, expected) in
            [(json!([last]), Some(1_000_001)), (json!([]), Some(1_000_001)), (json!([later]), None)]
        {
            let answer = json!({ "items": items }).to_string();
            let node = FakeNode::start(vec![ScriptedReply::Say(200, "", answer)]).await;
            let next = begin(&client(&[&node.url]), &planned, 1_000_000).await.unwrap();
            assert_eq!(next, expected, "{items}");
            let sent = node.requests.lock().unwrap();
            let changes: Vec<Value> = sent
                .iter()
                .filter_map(|request| request.split_once("\r\n\r\n"))
                .filter(|(head, _)| !head.starts_with("GET "))
                .map(|(_, body)| serde_json::from_str(body).unwrap())
                .collect();
            let wanted: Vec<Value> =
                expected.iter().map(|next| json!({ "next_id": next })).collect();
            assert_eq!(changes, wanted, "{items}");
        }
    }
}
