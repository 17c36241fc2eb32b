//! Finds what each object needs by the names in its statements, and sorts objects accordingly. A
//! function body in a string is not examined: PostgreSQL does not record its dependencies either.

use std::collections::{BTreeMap, BTreeSet};

use super::super::model::ObjectKey;
use super::super::query_names::QueryNames;
use super::objects::{ObjectKind, SchemaObject};
use crate::definitions::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};

/// The names in the statements of an object.
#[derive(Default)]
pub(super) struct ObjectNeeds {
    /// The relations in `FROM` clauses.
    pub(super) relations: BTreeSet<ObjectKey>,
    pub(super) calls: BTreeSet<ObjectKey>,
    /// Every name that could be a type.
    pub(super) mentions: BTreeSet<ObjectKey>,
}

impl ObjectNeeds {
    pub(super) fn read(sql: &str) -> Self {
        let tokens = tokenize(sql);
        let relations = QueryNames::read(&tokens, None).relations.into_iter();
        Self {
            relations: relations.filter_map(|relation| relation.key).collect(),
            calls: TokenCursor(&tokens).calls().map(WrittenName::resolve).collect(),
            mentions: (1..tokens.len()).filter_map(|at| read_mention(&tokens, at)).collect(),
        }
    }

    pub(super) fn of(object: &SchemaObject) -> Self {
        let mut needs = object.create.first().map(|sql| Self::read(sql)).unwrap_or_default();
        // Its own name can precede a parenthesis.
        needs.calls.remove(&object.key);
        needs
    }

    /// Whether an object of the kind `own` with these names needs `other`.
    pub(super) fn contains(&self, own: ObjectKind, other: &SchemaObject) -> bool {
        match other.kind {
            ObjectKind::Function => self.calls.contains(&other.key),
            ObjectKind::Type => self.mentions.contains(&other.key),
            ObjectKind::Table | ObjectKind::View => {
                self.relations.contains(&other.key)
                    || matches!(own, ObjectKind::Function | ObjectKind::Type)
                        && self.mentions.contains(&other.key)
            }
            _ => false,
        }
    }
}

/// The name that starts at `tokens[at]`, unless it declares a parameter or a column.
fn read_mention(tokens: &[SqlToken], at: usize) -> Option<ObjectKey> {
    let (before, mut cursor) = (&tokens[at - 1], TokenCursor(&tokens[at..]));
    let name = cursor.qualified_name().filter(|_| !before.is("."))?;
    let starts_item = ["(", ",", "in", "out", "inout"].iter().any(|word| before.is(word));
    let is_declared = name.schema.is_none() && starts_item && cursor.name().is_some();
    (!is_declared).then(|| name.resolve())
}

/// Sorts by kind, except that an object comes early if one of an earlier kind needs it.
pub(super) fn sort_objects(mut objects: Vec<SchemaObject>) -> Vec<SchemaObject> {
    objects.sort_by(|a, b| a.identity().cmp(&b.identity()));
    let count = objects.partition_point(|object| object.kind <= ObjectKind::View);
    let mut by_key = BTreeMap::<_, Vec<_>>::new();
    for (index, object) in objects[..count].iter().enumerate() {
        by_key.entry(&object.key).or_default().push(index);
    }
    let list_needed = |index: usize| {
        let (needs, kind) = (ObjectNeeds::of(&objects[index]), objects[index].kind);
        let names = needs.relations.iter().chain(&needs.calls).chain(&needs.mentions);
        let found = names.filter_map(|key| by_key.get(key)).flatten().copied();
        found.filter(|other| needs.contains(kind, &objects[*other])).collect::<Vec<_>>()
    };
    let (mut ranks, mut is_visited) = (vec![usize::MAX; objects.len()], vec![false; count]);
    // Each entry is an object, and whether those that it needs have their ranks.
    let mut stack: Vec<_> = (0..count).rev().map(|index| (index, false)).collect();
    let mut next_rank = 0;
    while let Some((index, is_ready)) = stack.pop() {
        if is_ready {
            (ranks[index], next_rank) = (next_rank, next_rank + 1);
        } else if !std::mem::replace(&mut is_visited[index], true) {
            stack.push((index, true));
            stack.extend(list_needed(index).into_iter().map(|other| (other, false)));
        }
    }
    let mut ranked: Vec<_> = ranks.into_iter().zip(objects).collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, object)| object).collect()
}
