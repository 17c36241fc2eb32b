//! Finds the documents that a cascading delete removes, without changing anything.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};

use super::OPERATIONS_MAX;
use super::order::order_components;
use super::schema::{OnDelete, Reference, ReferenceSchema, USERS};
use crate::shared::client::{ApiRequest, ClusterClient, segment};
use crate::shared::exit::UserError;
use crate::shared::units;

/// The server's limits on the values of `$in` and on the documents of a page.
const LOOKUP_IDS_MAX: usize = 1_000;
const PAGE_DOCUMENTS_MAX: usize = 1_000;
/// The `set_null` actions of one reference that are left to the deletion of their target. If there
/// are more, they run in batches before it.
const SET_NULL_DOCUMENTS_MAX: usize = 1_000;

/// A document to delete.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct PlannedDocument<'s> {
    pub(super) collection: &'s str,
    pub(super) id: String,
}

/// Documents that must be deleted in one transaction: a single one, or a cycle.
pub(super) struct DeletionGroup<'p> {
    pub(super) documents: Vec<&'p PlannedDocument<'p>>,
    /// The `set_null` references to clear first, each with the ID to remove.
    pub(super) cleared: Vec<(&'p Reference, &'p str)>,
}

/// The documents to delete, and the references between them. Numbers are indexes into `documents`.
#[derive(Default)]
pub(super) struct DeletionPlan<'s> {
    /// The documents that match the filter, followed by their descendants.
    pub(super) documents: Vec<PlannedDocument<'s>>,
    /// How many match the filter.
    pub(super) matched: usize,
    indexes: HashMap<PlannedDocument<'s>, usize>,
    /// For each document, those that have a `cascade` or `restrict` reference to it.
    referrers: Vec<Vec<usize>>,
    /// The `set_null` references within the plan, as target and referrer.
    nullable: Vec<(usize, usize)>,
    /// The `set_null` references that too many documents have to a document.
    cleared: HashMap<usize, Vec<&'s Reference>>,
}

impl<'s> DeletionPlan<'s> {
    /// Reads the documents of `collection` that match `filter`, and their descendants. Fails if a
    /// document that would remain restricts their deletion.
    pub(super) async fn read(
        client: &ClusterClient,
        schema: &'s ReferenceSchema,
        collection: &'s str,
        filter: &RawValue,
    ) -> anyhow::Result<Self> {
        let mut plan = Self::default();
        for id in find_matching(client, collection, filter).await? {
            plan.add(PlannedDocument { collection, id });
        }
        plan.matched = plan.documents.len();
        let (cascading, others): (Vec<&Reference>, Vec<&Reference>) =
            schema.references.iter().partition(|it| it.on_delete == OnDelete::Cascade);
        let mut searched = 0;
        while searched < plan.documents.len() {
            let level = searched..plan.documents.len();
            searched = level.end;
            for &reference in &cascading {
                let found = plan.find_referrers(client, reference, &level).await?;
                for (referrer, targets) in found {
                    let referrer = plan.add(referrer);
                    for target in targets {
                        plan.referrers[target].push(referrer);
                    }
                }
            }
        }
        let collections: BTreeSet<&str> = plan.documents.iter().map(|it| it.collection).collect();
        for collection in collections {
            schema.check_foreign_keys(collection)?;
        }
        for reference in others {
            let found = plan.find_referrers(client, reference, &(0..searched)).await?;
            if reference.on_delete == OnDelete::Restrict {
                plan.add_restrictions(reference, found)?;
            } else {
                plan.add_nullable(reference, found);
            }
        }
        Ok(plan)
    }

    /// Returns the index of `document`, adding it if it is new.
    fn add(&mut self, document: PlannedDocument<'s>) -> usize {
        if let Some(&index) = self.indexes.get(&document) {
            return index;
        }
        let index = self.documents.len();
        self.indexes.insert(document.clone(), index);
        self.documents.push(document);
        self.referrers.push(Vec::new());
        index
    }

    /// A document that is deleted too restricts nothing, provided that it is deleted first.
    fn add_restrictions(
        &mut self,
        reference: &Reference,
        found: Vec<Referrer<'s>>,
    ) -> Result<(), UserError> {
        for (referrer, targets) in found {
            let Some(&index) = self.indexes.get(&referrer) else {
                let Reference { source, field, target, .. } = reference;
                return Err(UserError::failed("nothing was deleted")
                    .why(format!(
                        "document {:?} of {source} references a document of {target} that would \
                         be deleted, and its field {field:?} restricts the deletion",
                        referrer.id
                    ))
                    .remedy("delete or change the referencing documents first"));
            };
            for target in targets {
                self.referrers[target].push(index);
            }
        }
        Ok(())
    }

    fn add_nullable(&mut self, reference: &'s Reference, found: Vec<Referrer<'s>>) {
        let mut counts: HashMap<usize, usize> = HashMap::new();
        for (referrer, targets) in found {
            let index = self.indexes.get(&referrer).copied();
            for target in targets {
                *counts.entry(target).or_default() += 1;
                self.nullable.extend(index.map(|index| (target, index)));
            }
        }
        for (target, count) in counts {
            // An update cannot express the action on a nested field, which may pass through arrays.
            if count > SET_NULL_DOCUMENTS_MAX && !reference.field.contains('.') {
                self.cleared.entry(target).or_default().push(reference);
            }
        }
    }

    /// The documents that have `reference` to one of the documents in `range`.
    async fn find_referrers(
        &self,
        client: &ClusterClient,
        reference: &'s Reference,
        range: &Range<usize>,
    ) -> anyhow::Result<Vec<Referrer<'s>>> {
        let (source, field) = (reference.source.as_str(), reference.field.as_str());
        let targets: Vec<(&str, usize)> = range
            .clone()
            .filter(|&index| self.documents[index].collection == reference.target)
            .map(|index| (self.documents[index].id.as_str(), index))
            .collect();
        let mut found = Vec::new();
        for chunk in targets.chunks(LOOKUP_IDS_MAX) {
            let indexes: HashMap<&str, usize> = chunk.iter().copied().collect();
            let ids: Vec<&str> = chunk.iter().map(|(id, _)| *id).collect();
            let filter = to_raw_value(&json!({field: {"$in": ids}}))?;
            let convert = |id: String, document: &Value| -> Referrer<'s> {
                let ids = reference.find_ids(document);
                let targets = ids.into_iter().filter_map(|id| indexes.get(id).copied()).collect();
                (PlannedDocument { collection: source, id }, targets)
            };
            let select = field.split('.').next().unwrap_or(field);
            // In ID order, every page would sort the referrers of all IDs again.
            let order = (chunk.len() > 1).then_some(field);
            let query =
                Query { filter: &filter, select, order, limit: PAGE_DOCUMENTS_MAX, cursor: None };
            found.extend(read_all(client, source, query, convert).await?);
        }
        Ok(found)
    }

    /// The groups in the order of deletion. Fails if a cycle exceeds one transaction.
    pub(super) fn list_groups(&self) -> Result<Vec<DeletionGroup<'_>>, UserError> {
        // `set_null` referrers also go first, which saves their updates, unless they close a cycle.
        let mut edges = self.referrers.clone();
        for &(target, referrer) in &self.nullable {
            edges[target].push(referrer);
        }
        let preferred = order_components(&edges, 0..edges.len());
        let mut groups = Vec::new();
        for component in order_components(&self.referrers, preferred.into_iter().flatten()) {
            let mut group = DeletionGroup { documents: Vec::new(), cleared: Vec::new() };
            for index in component {
                let document = &self.documents[index];
                group.documents.push(document);
                for &reference in self.cleared.get(&index).into_iter().flatten() {
                    group.cleared.push((reference, document.id.as_str()));
                }
            }
            if group.documents.len() > OPERATIONS_MAX {
                return Err(refuse_cycle(&group));
            }
            groups.push(group);
        }
        Ok(groups)
    }
}

/// A referencing document, and the indexes of the documents that it references.
type Referrer<'s> = (PlannedDocument<'s>, Vec<usize>);

fn refuse_cycle(group: &DeletionGroup<'_>) -> UserError {
    let collections: BTreeSet<&str> = group.documents.iter().map(|it| it.collection).collect();
    UserError::failed("nothing was deleted")
        .why(format!(
            "{} of {} reference each other in a cycle, and a batch holds at most {}",
            units::plural(group.documents.len() as u64, "document"),
            Vec::from_iter(collections).join(", "),
            units::count(OPERATIONS_MAX as u64)
        ))
        .remedy("clear one of the references of the cycle with `aerodb update`")
}

/// The IDs of the documents that match `filter`.
async fn find_matching(
    client: &ClusterClient,
    collection: &str,
    filter: &RawValue,
) -> anyhow::Result<Vec<String>> {
    if collection != USERS {
        let query =
            Query { filter, select: "id", order: None, limit: PAGE_DOCUMENTS_MAX, cursor: None };
        return read_all(client, collection, query, |id, _| id).await;
    }
    let Ok(UserFilter { id }) = serde_json::from_str::<UserFilter>(filter.get()) else {
        return Err(UserError::usage("a user can be selected only by ID")
            .remedy(r#"pass --filter '{"id": "USER_ID"}'"#)
            .into());
    };
    match client.send(&ApiRequest::get(format!("/auth/v1/admin/users/{}", segment(&id)))).await {
        Ok(_) => Ok(vec![id]),
        Err(error) if super::is_missing(&error) => Ok(Vec::new()),
        Err(error) => Err(error.into()),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserFilter {
    id: String,
}

#[derive(Serialize)]
struct Query<'a> {
    filter: &'a RawValue,
    select: &'a str,
    /// An order that makes paging cheaper. The result does not depend on it.
    #[serde(skip_serializing_if = "Option::is_none")]
    order: Option<&'a str>,
    limit: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
}

#[derive(Deserialize)]
struct QueryPage {
    items: Vec<Value>,
    next_cursor: Option<String>,
}

/// Reads every page of `query`, and converts each document, given with its ID.
async fn read_all<T>(
    client: &ClusterClient,
    collection: &str,
    mut query: Query<'_>,
    convert: impl Fn(String, &Value) -> T,
) -> anyhow::Result<Vec<T>> {
    let mut found = Vec::new();
    loop {
        let request = ApiRequest::read_with_body(format!("/api/{}/query", segment(collection)));
        let page: QueryPage = match client.send(&request.json(&query)?).await {
            Ok(response) => response.json()?,
            // A field that holds arrays cannot be sorted.
            Err(error) if query.order.is_some() && error.problem().is_some() => {
                (query.order, query.cursor) = (None, None);
                found.clear();
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        for document in &page.items {
            let Some(id) = document["id"].as_str() else {
                anyhow::bail!("the server returned a document of {collection} without an ID");
            };
            found.push(convert(id.to_owned(), document));
        }
        query.cursor = page.next_cursor;
        if query.cursor.is_none() {
            return Ok(found);
        }
    }
}
