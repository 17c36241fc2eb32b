//! A `$ref` that validates each value against its target at most once.
//!
//! The `jsonschema` crate memoizes recursive references only. A schema whose references branch and
//! meet again, such as an `allOf` of two references that each do the same, would take exponential
//! time. Such a schema is compiled with this keyword in place of the crate's.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use jsonschema::{Keyword, ValidationError, ValidatorMap};
use serde_json::{Map, Value};

use super::metered::{MeteredJson, MeteredValue};
use super::reference_graph::{REFERENCE_KEYWORDS, ReferenceGraph};
use super::validator::ValidatorOptions;

/// The work units that following a reference costs. Each reference adds at most one cached result,
/// so this also limits the cache to about 100 MB.
const REFERENCE_UNITS: usize = 200;

/// The maximum nesting of references, which bounds the stack.
const NESTING_MAX: usize = 512;

/// A validator for each subschema, by `#` and its JSON pointer.
pub(super) type ReferenceTargets = ValidatorMap<MeteredJson>;

/// The cached results of one validation, keyed by the memory addresses of the subschema's validator
/// and of the value.
#[derive(Default)]
pub(super) struct ReferenceMemo {
    results: RefCell<HashMap<(usize, usize), bool>>,
    nesting: Cell<usize>,
}

struct MemoizedReference {
    /// The key of its validator in [`ReferenceTargets`].
    target: String,
}

/// Compiles `schema` with memoized references; `None` if it refers to a meta-schema.
pub(super) fn compile(
    schema: &Value,
    graph: &ReferenceGraph,
    mut options: ValidatorOptions,
) -> Option<ReferenceTargets> {
    // A custom keyword sees the object that contains it, so store each resolved target there.
    let mut annotated = schema.clone();
    for (pointer, keyword, target) in graph.references() {
        annotated.pointer_mut(pointer)?[annotation(keyword)] = format!("#{target}").into();
    }
    for keyword in REFERENCE_KEYWORDS {
        options = options.with_keyword(keyword, move |parent: &Map<String, Value>, _, _| {
            let target = parent.get(&annotation(keyword)).and_then(Value::as_str);
            let target = target.ok_or_else(|| ValidationError::custom("unresolved"))?.to_owned();
            Ok(Box::new(MemoizedReference { target }))
        });
    }
    let targets = options.build_map(&annotated).ok()?;
    let is_compiled = |target: &str| targets.contains_key(&format!("#{target}"));
    let is_complete = graph.references().all(|(_, _, target)| is_compiled(target));
    (is_complete && is_compiled("")).then_some(targets)
}

/// The sibling member of a reference that holds its resolved target.
fn annotation(keyword: &str) -> String {
    format!("x-target-of-{keyword}")
}

impl<'i> Keyword<'i, MeteredJson> for MemoizedReference {
    /// On failure, the error's message is the key of the referenced subschema.
    /// `BoundedValidator::first_violation` validates against that subschema to find the cause.
    fn validate(&self, instance: MeteredValue<'i>) -> Result<(), ValidationError<'i>> {
        if self.is_valid(instance) { Ok(()) } else { Err(ValidationError::custom(&self.target)) }
    }

    fn is_valid(&self, instance: MeteredValue<'i>) -> bool {
        let run = instance.run;
        run.spend(REFERENCE_UNITS);
        if run.is_finished() {
            return true;
        }
        let Some(target) = run.targets.and_then(|targets| targets.get(&self.target)) else {
            run.abort();
        };
        let key = (std::ptr::from_ref(target).addr(), std::ptr::from_ref(instance.value).addr());
        let ReferenceMemo { results, nesting } = &run.memo;
        if let Some(known) = results.borrow().get(&key) {
            return *known;
        }
        if nesting.replace(nesting.get() + 1) == NESTING_MAX {
            run.abort();
        }
        // A reference that recurs on the same value is valid, as with the crate's keyword.
        results.borrow_mut().insert(key, true);
        let is_valid = target.is_valid(instance);
        results.borrow_mut().insert(key, is_valid);
        nesting.set(nesting.get() - 1);
        is_valid
    }
}
