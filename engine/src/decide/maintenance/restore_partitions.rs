//! Restores partitioned tables from snapshots. A restore copies rows without routing them, so it is
//! refused if they could end up in a collection in which no query would look for them.

use std::collections::BTreeSet;

use aerodb_proto::{BeginRestore, Collection, Refusal, SqlPartitionLink};

use crate::catalog::Catalog;
use crate::catalog::snapshots::{NamedSnapshot, SnapshotCollection};
use crate::decide::base::refusal;

const COPY_ADVICE: &str = "restore it under a new name, and insert its rows from there";

fn find_link(collection: &Collection) -> Option<&SqlPartitionLink> {
    collection.sql_table.as_deref()?.partition_of.as_ref()
}

/// Adds the partitions of the `requested` tables, and checks that all rows will fit their bounds.
pub(super) fn add_partitions<'s>(
    catalog: &Catalog,
    snapshot: &'s NamedSnapshot,
    begin: &BeginRestore,
    requested: &mut Vec<&'s SnapshotCollection>,
) -> Result<(), Refusal> {
    let is_parent =
        |saved: &SnapshotCollection| saved.settings().is_some_and(|it| it.is_partitioned());
    let parents: BTreeSet<&str> =
        requested.iter().filter(|it| is_parent(it)).map(|it| &*it.name).collect();
    if !begin.new_name.is_empty() {
        let Some(parent) = parents.first() else { return Ok(()) };
        let detail =
            format!("{parent:?} is partitioned: restore each of its partitions under a new name");
        return Err(refusal("invalid_parameter", detail));
    }
    for parent in parents.into_iter().filter(|_| !begin.collections.is_empty()) {
        let saved = snapshot.list_partitions(parent);
        if let Some(current) = catalog.get(parent) {
            let current: BTreeSet<_> =
                catalog.list_partitions(current.id).iter().map(|it| it.id).collect();
            if saved.iter().map(|it| it.id).collect::<BTreeSet<_>>() != current {
                let detail = format!(
                    "{parent:?} has other partitions than in the snapshot: name the partitions \
                     to restore"
                );
                return Err(refusal("invalid_parameter", detail));
            }
        }
        requested.extend(saved.into_iter().filter(|it| !begin.collections.contains(&it.name)));
    }
    for saved in requested.iter() {
        let Some(earlier) = saved.settings() else { continue };
        if let Some(problem) =
            find_problem(catalog, snapshot, &earlier, catalog.get(&saved.name).map(|it| &**it))
        {
            let detail = format!("{:?} {problem}: {COPY_ADVICE}", saved.name);
            return Err(refusal("invalid_parameter", detail));
        }
    }
    Ok(())
}

/// Why the rows that a collection had as `earlier` may not fit it now.
fn find_problem(
    catalog: &Catalog,
    snapshot: &NamedSnapshot,
    earlier: &Collection,
    current: Option<&Collection>,
) -> Option<&'static str> {
    let link = find_link(current.unwrap_or(earlier))?;
    if current.is_some() && find_link(earlier) != Some(link) {
        return Some("was attached after the snapshot");
    }
    let siblings = catalog.list_partitions(catalog.get(&link.collection)?.id);
    let is_default = |it: &Collection| {
        find_link(it).and_then(|it| it.partition.as_ref()).is_some_and(|it| it.bound.is_none())
    };
    if is_default(earlier) {
        let is_newer = |it: &Collection| {
            it.created_revision > snapshot.revision
                || snapshot
                    .collection(&it.name)
                    .and_then(|saved| saved.settings())
                    .is_some_and(|saved| find_link(&saved) != find_link(it))
        };
        return siblings
            .iter()
            .any(|it| is_newer(it))
            .then_some("is the default partition of a table that has newer partitions");
    }
    // The default partition has received the keys of a dropped one since.
    let has_default = siblings.iter().any(|it| is_default(it));
    (current.is_none() && has_default)
        .then_some("was a partition of a table that has a default partition")
}
