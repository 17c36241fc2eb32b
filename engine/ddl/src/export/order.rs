//! Sorts the objects of a dump so that each follows its dependencies (a topological sort).

use std::collections::BTreeMap;

use aerodb_sql::catalog::names::CatalogObject;

use super::objects::{ObjectKind, SchemaObject};

/// A step of the depth-first search, with the index of its object.
enum SearchStep {
    VisitDependencies(usize),
    /// The dependencies have been visited, so the object can take the next position.
    AssignRank(usize),
}

/// Sorts by kind, but moves dependencies forward. For example, tables precede functions, except
/// for a function that a column's default calls.
pub(super) fn sort_objects(mut objects: Vec<SchemaObject>) -> Vec<SchemaObject> {
    objects.sort_by(|a, b| a.identity().cmp(&b.identity()));
    // Only the kinds up to views can depend on each other in any order. The later kinds, such as
    // indexes and policies, keep their sorted positions at the end.
    let reorderable_count = objects.partition_point(|object| object.kind <= ObjectKind::View);
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for (index, object) in objects[..reorderable_count].iter().enumerate() {
        by_key.entry(&object.key).or_default().push(index);
    }
    let list_needed = |index: usize| {
        let needs = &objects[index].needs;
        let names = needs.relations.iter().chain(needs.functions.iter().map(CatalogObject::key));
        let found = names.filter_map(|key| by_key.get(key)).flatten().copied();
        found.filter(|other| needs.contains(&objects[*other])).collect::<Vec<_>>()
    };
    let mut ranks = vec![usize::MAX; objects.len()];
    let mut is_visited = vec![false; reorderable_count];
    let mut stack: Vec<_> =
        (0..reorderable_count).rev().map(SearchStep::VisitDependencies).collect();
    let mut next_rank = 0;
    while let Some(step) = stack.pop() {
        match step {
            SearchStep::AssignRank(index) => {
                ranks[index] = next_rank;
                next_rank += 1;
            }
            SearchStep::VisitDependencies(index) => {
                if is_visited[index] {
                    continue;
                }
                is_visited[index] = true;
                stack.push(SearchStep::AssignRank(index));
                stack.extend(list_needed(index).into_iter().map(SearchStep::VisitDependencies));
            }
        }
    }
    let mut ranked: Vec<_> = ranks.into_iter().zip(objects).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, object)| object).collect()
}
