//! The form in which the `jsonschema` crate sees a document: every access counts against a work
//! budget.
//!
//! The crate offers no way to stop a validation, so an exhausted budget unwinds out of it.
//! `resume_unwind` does not run the panic hook, and a validation changes no shared state.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use jsonschema::JsonType;
use jsonschema::json::{self, Json, NodeIdentity, SerdeJson};
use serde_json::{Map, Number, Value};

use super::memoized::{ReferenceMemo, ReferenceTargets};
use super::pattern::SchemaPattern;
use crate::base::work::{WORK_UNITS_MAX, WorkExceeded, WorkMeter};

/// Work units that one access to a value costs.
const ACCESS_UNITS: usize = 4;
/// Work units that it costs to build one validation error.
const ERROR_UNITS: usize = 500;
/// Work units that `uniqueItems` costs for each value below the array.
const UNIQUE_UNITS: usize = 32;

/// One validation of one document.
pub(super) struct ValidationRun<'a> {
    pub(super) meter: &'a WorkMeter<'a>,
    /// The patterns that member names may be matched against.
    name_patterns: &'a [SchemaPattern],
    /// The subschemas behind `$ref`, if the schema is validated with memoization.
    pub(super) targets: Option<&'a ReferenceTargets>,
    pub(super) memo: ReferenceMemo,
    /// Whether only the first error is wanted.
    stops_at_first_error: bool,
    /// Set after that error, and makes every value read as null. A failed `oneOf` or `anyOf` would
    /// otherwise collect the unused errors of all its branches, which takes exponential time in a
    /// recursive schema.
    is_finished: Cell<bool>,
}

impl<'a> ValidationRun<'a> {
    pub(super) fn new(meter: &'a WorkMeter<'a>, targets: Option<&'a ReferenceTargets>) -> Self {
        let (memo, is_finished) = (ReferenceMemo::default(), Cell::new(false));
        Self { meter, name_patterns: &[], targets, memo, stops_at_first_error: false, is_finished }
    }

    pub(super) fn with_name_patterns(self, name_patterns: &'a [SchemaPattern]) -> Self {
        Self { name_patterns, ..self }
    }

    pub(super) fn until_first_error(self) -> Self {
        Self { stops_at_first_error: true, ..self }
    }

    /// Calls `validate` with `value`, unless the budget runs out first.
    pub(super) fn validate<T>(
        &'a self,
        value: &'a Value,
        validate: impl FnOnce(MeteredValue<'a>) -> T,
    ) -> Result<T, WorkExceeded> {
        self.is_finished.set(false);
        let node = MeteredValue { value, run: self };
        catch_unwind(AssertUnwindSafe(|| validate(node))).map_err(|payload| {
            if payload.is::<WorkExceeded>() { WorkExceeded } else { resume_unwind(payload) }
        })
    }

    pub(super) fn spend(&self, units: usize) {
        if self.meter.spend(units).is_err() {
            self.abort();
        }
    }

    /// Ends the validation as too expensive.
    pub(super) fn abort(&self) -> ! {
        resume_unwind(Box::new(WorkExceeded))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.is_finished.get()
    }
}

/// Tells the `jsonschema` crate to access documents through [`MeteredValue`].
pub(super) struct MeteredJson;

/// A value, or a part of one, that belongs to a validation.
#[derive(Clone, Copy)]
pub(super) struct Metered<'a, T> {
    pub(super) value: T,
    pub(super) run: &'a ValidationRun<'a>,
}

pub(super) type MeteredValue<'a> = Metered<'a, &'a Value>;

impl Json for MeteredJson {
    type Node<'a> = MeteredValue<'a>;
    type PreparedKey = String;
    type StringBuffer = ();

    const KEYS_PER_LOOKUP: usize = SerdeJson::KEYS_PER_LOOKUP;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>((): &mut (), name: &str, f: impl FnOnce(MeteredValue<'_>) -> T) -> T {
        let meter = WorkMeter::with_limit(WORK_UNITS_MAX);
        f(Metered { value: &Value::from(name), run: &ValidationRun::new(&meter, None) })
    }
}

impl<'a> MeteredValue<'a> {
    fn read(&self) -> &'a Value {
        self.run.spend(ACCESS_UNITS);
        if self.run.is_finished() { &Value::Null } else { self.value }
    }
}

impl<'a> json::Node<'a, MeteredJson> for MeteredValue<'a> {
    type Object = Metered<'a, &'a Map<String, Value>>;
    type Array = Metered<'a, &'a [Value]>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Self::Object> {
        self.read().as_object().map(|value| Metered { value, run: self.run })
    }

    fn as_array(&self) -> Option<Self::Array> {
        self.read().as_array().map(|items| Metered { value: items.as_slice(), run: self.run })
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let text = self.read().as_str()?;
        // Count one work unit per byte, because a pattern, format or length check will scan the
        // string.
        self.run.spend(text.len());
        Some(Cow::Borrowed(text))
    }

    fn as_number(&self) -> Option<&'a Number> {
        self.read().as_number()
    }

    fn as_boolean(&self) -> Option<bool> {
        self.read().as_bool()
    }

    fn is_null(&self) -> bool {
        self.read().is_null()
    }

    fn json_type(&self) -> JsonType {
        json::Node::<SerdeJson>::json_type(&self.read())
    }

    fn equals_value(&self, expected: &Value) -> bool {
        json::cmp::equal(self.read(), expected)
    }

    /// The crate calls this when it builds an error.
    fn to_value(&self) -> Cow<'a, Value> {
        let value = self.read();
        self.run.spend(ERROR_UNITS);
        self.run.is_finished.set(self.run.stops_at_first_error);
        Cow::Borrowed(value)
    }

    fn identity(&self) -> Option<NodeIdentity> {
        self.run.spend(ACCESS_UNITS);
        Some(NodeIdentity::new(std::ptr::from_ref(self.value).addr()))
    }
}

impl<'a> json::Object<'a, MeteredJson> for Metered<'a, &'a Map<String, Value>> {
    type Node = MeteredValue<'a>;
    type MemberName = &'a str;
    type MembersIter = Metered<'a, serde_json::map::Iter<'a>>;

    fn len(&self) -> usize {
        self.value.len()
    }

    fn get(&self, key: &String) -> Option<MeteredValue<'a>> {
        self.run.spend(ACCESS_UNITS);
        self.value.get(key).map(|value| Metered { value, run: self.run })
    }

    fn members(&self) -> Self::MembersIter {
        Metered { value: self.value.iter(), run: self.run }
    }

    fn try_for_each_name_node<B>(
        &self,
        (): &mut (),
        mut f: impl FnMut(MeteredValue<'_>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        for name in self.value.keys() {
            self.run.spend(ACCESS_UNITS + name.len());
            // Validate each name in a separate run. Results are cached by memory address, and the
            // temporary values of all names have the same address.
            let run = ValidationRun::new(self.run.meter, self.run.targets);
            f(Metered { value: &Value::from(name.as_str()), run: &run })?;
        }
        ControlFlow::Continue(())
    }
}

impl<'a> Iterator for Metered<'a, serde_json::map::Iter<'a>> {
    type Item = (&'a str, MeteredValue<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.value.next()?;
        self.run.spend(ACCESS_UNITS + name.len());
        for pattern in self.run.name_patterns {
            if pattern.charge_name(name, self.run.meter).is_err() {
                self.run.abort();
            }
        }
        Some((name, Metered { value, run: self.run }))
    }
}

impl<'a> json::Array<'a, MeteredJson> for Metered<'a, &'a [Value]> {
    type Node = MeteredValue<'a>;
    type ElementsIter = Metered<'a, std::slice::Iter<'a, Value>>;

    fn len(&self) -> usize {
        self.value.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        Metered { value: self.value.iter(), run: self.run }
    }

    fn is_unique(&self) -> bool {
        self.run.spend(self.value.iter().map(count_values).sum::<usize>() * UNIQUE_UNITS);
        json::unique::is_unique(self.value)
    }
}

impl<'a> Iterator for Metered<'a, std::slice::Iter<'a, Value>> {
    type Item = MeteredValue<'a>;

    fn next(&mut self) -> Option<Self::Item> {
        let value = self.value.next()?;
        self.run.spend(ACCESS_UNITS);
        Some(Metered { value, run: self.run })
    }
}

fn count_values(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) => items.iter().map(count_values).sum(),
        Value::Object(members) => members.values().map(count_values).sum(),
        _ => 0,
    }
}
