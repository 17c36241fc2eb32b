//! The graph of a JSON Schema's subschemas and `$ref`s. It bounds how often validation can visit
//! one value, which decides whether the schema needs [memoized references](super::memoized).

use std::collections::HashMap;

use jsonschema::{Draft, Registry};
use serde_json::Value;

/// The keywords that refer to another subschema.
pub(super) const REFERENCE_KEYWORDS: [&str; 2] = ["$ref", "$dynamicRef"];

/// The base URI of a schema without `$id`.
const BASE_URI: &str = "json-schema:///";

/// Beyond this nesting depth, the number of visits counts as unbounded.
const DEPTH_MAX: usize = 256;

/// Subschemas by their JSON pointers; the root is `""`.
pub(super) struct ReferenceGraph(HashMap<String, Subschema>);

#[derive(Default)]
struct Subschema {
    /// Each reference keyword and its target.
    references: Vec<(&'static str, String)>,
    /// The subschemas of `properties`, of which at most one applies to a given value.
    properties: Vec<String>,
    /// All other subschemas that it applies.
    applied: Vec<String>,
}

impl ReferenceGraph {
    /// Builds the graph of the subschemas that are reachable from the root. Returns `None` if a
    /// reference cannot be resolved.
    pub(super) fn build(schema: &Value) -> Option<Self> {
        let draft = Draft::Draft202012;
        let root = draft.create_resource_ref(schema);
        let registry = Registry::new().draft(draft).add(BASE_URI, root).ok()?.prepare().ok()?;
        let resolver = registry.resolver(jsonschema::uri::from_str(BASE_URI).ok()?);
        let mut pointers = HashMap::new();
        add_pointers(schema, String::new(), &mut pointers);
        let pointer_of = |value: &Value| pointers.get(&std::ptr::from_ref(value));
        let mut graph = HashMap::new();
        let mut pending = vec![(schema, resolver.in_subresource(root).ok()?)];
        while let Some((value, resolver)) = pending.pop() {
            let pointer = pointer_of(value)?;
            if graph.contains_key(pointer) {
                continue;
            }
            let mut subschema = Subschema::default();
            for keyword in REFERENCE_KEYWORDS {
                let Some(reference) = value[keyword].as_str() else { continue };
                let (target, resolver, _) = resolver.lookup(reference).ok()?.into_inner();
                // The only target outside the schema is a meta-schema.
                if let Some(target_pointer) = pointer_of(target) {
                    subschema.references.push((keyword, target_pointer.clone()));
                    pending.push((target, resolver));
                }
            }
            for child in draft.subresources_of(value) {
                let child_pointer = pointer_of(child)?;
                // Classify the child by the keyword that contains it. Definitions apply only
                // through references.
                match child_pointer[pointer.len()..].split('/').nth(1) {
                    Some("$defs" | "definitions") => continue,
                    Some("properties") => subschema.properties.push(child_pointer.clone()),
                    _ => subschema.applied.push(child_pointer.clone()),
                }
                pending
                    .push((child, resolver.in_subresource(draft.create_resource_ref(child)).ok()?));
            }
            graph.insert(pointer.clone(), subschema);
        }
        Some(Self(graph))
    }

    /// The location, keyword and target of each reference.
    pub(super) fn references(&self) -> impl Iterator<Item = (&str, &'static str, &str)> {
        self.0.iter().flat_map(|(pointer, subschema)| {
            let references = subschema.references.iter();
            references.map(move |(keyword, target)| (&**pointer, *keyword, &**target))
        })
    }

    /// Returns an upper bound on the number of subschema evaluations along the path to any one
    /// value. Cycles are not followed, because the `jsonschema` crate memoizes them.
    pub(super) fn visits_max(&self) -> u64 {
        self.count_visits("", 0, &mut HashMap::new())
    }

    fn count_visits<'g>(
        &'g self,
        pointer: &'g str,
        depth: usize,
        known: &mut HashMap<&'g str, u64>,
    ) -> u64 {
        if let Some(visits) = known.get(pointer) {
            return *visits;
        }
        let Some(subschema) = self.0.get(pointer).filter(|_| depth < DEPTH_MAX) else {
            return u64::MAX;
        };
        // Store a provisional count, so that a cycle back to this subschema ends here.
        known.insert(pointer, 1);
        let mut count = |child: &'g String| self.count_visits(child, depth + 1, known);
        let property = subschema.properties.iter().map(&mut count).max().unwrap_or(0);
        let targets = subschema.references.iter().map(|(_, target)| target);
        let others = subschema.applied.iter().chain(targets).map(count);
        let visits = others.fold(property.saturating_add(1), u64::saturating_add);
        known.insert(pointer, visits);
        visits
    }
}

/// Records the JSON pointers of `value` and its descendants, keyed by memory address.
fn add_pointers(value: &Value, pointer: String, pointers: &mut HashMap<*const Value, String>) {
    match value {
        Value::Object(members) => members.iter().for_each(|(name, member)| {
            let name = name.replace('~', "~0").replace('/', "~1");
            add_pointers(member, format!("{pointer}/{name}"), pointers);
        }),
        Value::Array(items) => items.iter().enumerate().for_each(|(index, item)| {
            add_pointers(item, format!("{pointer}/{index}"), pointers);
        }),
        _ => {}
    }
    pointers.insert(value, pointer);
}
