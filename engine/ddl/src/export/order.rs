//! Sorts the objects of a dump so that each follows its dependencies (a topological sort).

use std::collections::BTreeMap;

use aerodb_sql::names::CatalogObject;

use super::objects::{ObjectKind, SchemaObject};

/// Sorts by kind, except that an object comes early if one of an earlier kind needs it.
pub(super) fn sort_objects(mut objects: Vec<SchemaObject>) -> Vec<SchemaObject> {
    objects.sort_by(|a, b| a.identity().cmp(&b.identity()));
    // Only the kinds up to views can depend on each other in any order. The later kinds, such as
    // indexes and policies, keep their sorted positions at the end.
    let count = objects.partition_point(|object| object.kind <= ObjectKind::View);
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for (index, object) in objects[..count].iter().enumerate() {
        by_key.entry(&object.key).or_default().push(index);
    }
    let list_needed = |index: usize| {
        let needs = &objects[index].needs;
        let names = needs.relations.iter().chain(needs.functions.iter().map(CatalogObject::key));
        let found = names.filter_map(|key| by_key.get(key)).flatten().copied();
        found.filter(|other| needs.contains(&objects[*other])).collect::<Vec<_>>()
    };
    let mut ranks = vec![usize::MAX; objects.len()];
    let mut is_visited = vec![false; count];
    // Depth-first search. An object is pushed twice: with `false` to visit its dependencies, and
    // with `true` to get its rank after them.
    let mut stack: Vec<_> = (0..count).rev().map(|index| (index, false)).collect();
    let mut next_rank = 0;
    while let Some((index, is_ready)) = stack.pop() {
        if is_ready {
            ranks[index] = next_rank;
            next_rank += 1;
        } else if !is_visited[index] {
            is_visited[index] = true;
            stack.push((index, true));
            stack.extend(list_needed(index).into_iter().map(|other| (other, false)));
        }
    }
    let mut ranked: Vec<_> = ranks.into_iter().zip(objects).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, object)| object).collect()
}
