//! Finds the planned collections that already exist in the cluster, and their conflicts with the
//! migration plan.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_migration::{CollectionPlan, ProjectPlan};
use serde::Serialize;
use serde_json::Value;

use super::ledger::EarlierMoves;
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::units;

pub(super) const COLLECTIONS: &str = "/admin/collections";
/// Immutable collection settings, with their defaults.
const FIXED_SETTINGS: [(&str, &str); 2] = [("ids", "text"), ("id_name", "id")];

/// Maximum fields listed in a schema difference.
const NAMED_FIELDS_MAX: usize = 10;

/// A collection that exists in the cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownCollection {
    /// The response of `GET /admin/collections/{collection}`.
    pub(super) description: Value,
    pub(super) documents: u64,
    /// Whether an earlier run has written to it.
    pub(super) was_moved: bool,
}

/// The planned collections that exist in the cluster, by name.
pub(super) type KnownCollections = BTreeMap<String, KnownCollection>;

/// A conflict between an existing collection and the plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct PlanConflict {
    /// The collection.
    pub(super) name: String,
    pub(super) text: String,
    pub(super) advice: String,
    /// Whether the conflict prevents the migration.
    pub(super) blocks: bool,
}

impl KnownCollection {
    /// The creation revision, which distinguishes collections that have had the same name.
    pub(super) fn created_revision(&self) -> u64 {
        self.description["created_revision"].as_u64().unwrap_or_default()
    }
}

/// Whether `name` is a system collection, such as `_objects`. A plan has only policies for those.
pub(super) fn is_system(name: &str) -> bool {
    name.starts_with('_')
}

/// Fetches the planned collections that exist in the cluster.
pub(super) async fn known_collections(
    client: &ClusterClient,
    plan: &ProjectPlan,
) -> anyhow::Result<KnownCollections> {
    let listed: Value = client.send(&ApiRequest::get(COLLECTIONS)).await?.json()?;
    let mut known = KnownCollections::new();
    for description in listed["items"].as_array().into_iter().flatten() {
        let name = description["name"].as_str().unwrap_or_default();
        if !plan.collections.iter().any(|planned| planned.name == name) {
            continue;
        }
        let mut found = KnownCollection {
            description: description.clone(),
            documents: documents(client, name).await?,
            was_moved: false,
        };
        if found.documents > 0 {
            found.was_moved =
                EarlierMoves::are_known(client, name, found.created_revision()).await?;
        }
        known.insert(name.to_owned(), found);
    }
    Ok(known)
}

/// Fetches a collection's document count.
pub(super) async fn documents(client: &ClusterClient, name: &str) -> anyhow::Result<u64> {
    let call = ApiRequest::get(format!("{COLLECTIONS}/{}/stats", segment(name)));
    let stats: Value = client.send(&call).await?.json()?;
    Ok(stats["documents"].as_u64().unwrap_or_default())
}

/// Lists the conflicts. With `merges`, documents from another source are not a conflict.
pub(super) fn conflicts(
    plan: &ProjectPlan,
    known: &KnownCollections,
    merges: bool,
) -> Vec<PlanConflict> {
    let found = plan.collections.iter().filter_map(|planned| {
        let known = known.get(&planned.name)?;
        conflict(planned, known, merges)
    });
    found.collect()
}

fn conflict(
    planned: &CollectionPlan,
    known: &KnownCollection,
    merges: bool,
) -> Option<PlanConflict> {
    let conflict = |text: String, advice: String, blocks| {
        Some(PlanConflict { name: planned.name.clone(), text, advice, blocks })
    };
    let name = &planned.name;
    for (setting, default) in FIXED_SETTINGS {
        let value =
            |given: Option<&Value>| given.and_then(Value::as_str).unwrap_or(default).to_owned();
        let (here, there) =
            (value(known.description.get(setting)), value(planned.definition.get(setting)));
        if here != there {
            let text = format!(
                "`{setting}` is {here} in the cluster but {there} in the source, and it cannot \
                 be changed"
            );
            let advice = format!(
                "run `aerodb collection drop {name}`, or skip the collection with --without {name}"
            );
            return conflict(text, advice, true);
        }
    }
    if known.documents > 0 && !known.was_moved && !merges {
        let text = format!(
            "already contains {} from another source",
            units::plural(known.documents, "document")
        );
        let advice = format!(
            "use --merge to add to the existing documents, or --without {name} to skip the \
                 collection"
        );
        return conflict(text, advice, true);
    }
    let (here, there) = (known.description.get("schema"), planned.definition.get("schema"));
    if here != there {
        let advice =
            format!("keep the existing schema, or change it with PATCH {COLLECTIONS}/{name}");
        let text =
            format!("has a different schema, which is kept: {}", schema_difference(here, there));
        return conflict(text, advice, false);
    }
    None
}

/// Describes by field how the cluster's schema (`here`) differs from the source's (`there`).
fn schema_difference(here: Option<&Value>, there: Option<&Value>) -> String {
    let field = |schema: Option<&Value>, name: &str| {
        let schema = schema?;
        let is_required =
            schema["required"].as_array().into_iter().flatten().any(|one| one == name);
        Some((schema["properties"].get(name)?.clone(), is_required))
    };
    let names = |schema: Option<&Value>| {
        let fields = schema.and_then(|schema| schema["properties"].as_object());
        fields.into_iter().flat_map(|fields| fields.keys().cloned()).collect::<BTreeSet<_>>()
    };
    let (own, wanted) = (names(here), names(there));
    let differing = own.union(&wanted).filter(|name| field(here, name) != field(there, name));
    let mut texts: Vec<String> = differing
        .map(|name| match (own.contains(name), wanted.contains(name)) {
            (true, true) => format!("{name} differs"),
            (true, false) => format!("{name} exists only in the cluster"),
            _ => format!("{name} exists only in the source"),
        })
        .collect();
    let more = texts.len().saturating_sub(NAMED_FIELDS_MAX);
    texts.truncate(NAMED_FIELDS_MAX);
    match (texts.is_empty(), more) {
        (true, _) => "the fields are the same, but other rules differ".to_owned(),
        (false, 0) => texts.join(", "),
        (false, more) => format!("{}, and {more} more", texts.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_content_from_elsewhere_blocks_a_move() {
        let planned = CollectionPlan {
            name: "todos".into(),
            definition: json!({ "ids": "integer" }).as_object().cloned().unwrap(),
            ..CollectionPlan::default()
        };
        let check = |description: Value, documents, was_moved, merges, blocks: Option<bool>| {
            let known = KnownCollection { description, documents, was_moved };
            let found = conflict(&planned, &known, merges);
            assert_eq!(found.as_ref().map(|found| found.blocks), blocks, "{found:?}");
        };
        let same = json!({ "ids": "integer" });
        check(same.clone(), 0, false, false, None);
        check(same.clone(), 5, true, false, None);
        check(same.clone(), 5, false, true, None);
        check(same, 5, false, false, Some(true));
        check(json!({ "ids": "text" }), 0, false, true, Some(true));
        check(json!({ "ids": "integer", "schema": {} }), 0, false, false, Some(false));
    }

    #[test]
    fn other_schema_is_told_by_its_fields() {
        let schema = |properties: Value, required: Value| {
            Some(json!({ "properties": properties, "required": required }))
        };
        let here = schema(json!({ "a": {}, "b": {}, "c": {}, "old": {} }), json!(["b"]));
        let check = |there: Option<Value>, expected: &str| {
            assert_eq!(schema_difference(here.as_ref(), there.as_ref()), expected);
        };
        let there = json!({ "a": {}, "b": {}, "c": { "type": "string" }, "new": {} });
        let expected =
            "b differs, c differs, new exists only in the source, old exists only in the cluster";
        check(schema(there, json!([])), expected);
        let many = (0..20).map(|n| (format!("f{n:02}"), json!({}))).collect();
        let all = schema_difference(None, schema(Value::Object(many), json!([])).as_ref());
        assert!(all.ends_with("f09 exists only in the source, and 10 more"), "{all}");
        let mut strict = here.clone();
        strict.as_mut().unwrap()["additionalProperties"] = false.into();
        check(strict, "the fields are the same, but other rules differ");
    }
}
