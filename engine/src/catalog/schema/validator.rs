//! Validation within a work budget.
//!
//! The verdict is found first, without building errors. Explaining a failure is a separate step
//! with its own budget, and falls back to a shorter explanation: it never changes the verdict.

use std::collections::HashSet;
use std::sync::Arc;

use aerodb_proto::Violation;
use aerodb_proto::refusal_reason::Kind as ReasonKind;
use jsonschema::error::ValidationErrorKind;
use jsonschema::{Retrieve, ValidationError, ValidationOptions, Validator};
use serde_json::{Map, Value};

use super::memoized::{self, ReferenceTargets};
use super::metered::{MeteredJson, ValidationRun};
use super::pattern::{PATTERN_KEYWORD, SchemaPattern};
use super::reference_graph::ReferenceGraph;
use super::{describe_error, truncate_text};
use crate::base::work::{WorkExceeded, WorkMeter};

/// The most violations that are reported for one document.
pub(super) const VIOLATIONS_MAX: usize = 20;

/// Steps for listing all violations. If that takes more, only the first one is reported.
const LISTING_STEPS_MAX: u64 = 200_000;

/// A schema that can visit one value more often than this gets memoized references.
const VISITS_MAX: u64 = 10_000;

pub(super) type ValidatorOptions = ValidationOptions<'static, Arc<dyn Retrieve>, MeteredJson>;

/// A compiled schema.
pub(super) struct BoundedValidator {
    plain: Validator<MeteredJson>,
    /// Used instead of `plain` if the schema's references branch.
    memoized: Option<ReferenceTargets>,
    name_patterns: Vec<SchemaPattern>,
}

impl BoundedValidator {
    pub(super) fn compile(
        schema: &Value,
        options: impl Fn() -> ValidatorOptions,
    ) -> Result<Self, ValidationError<'static>> {
        // The crate's own keywords decide which schemas are accepted, and explain mistakes.
        options().build(schema)?;
        let options = || {
            options().with_keyword(PATTERN_KEYWORD, |_: &Map<String, Value>, source: &Value, _| {
                let pattern = source.as_str().and_then(SchemaPattern::compile);
                let unsupported = || {
                    ValidationError::custom(
                        "the schema's `pattern` is not a supported regular expression",
                    )
                };
                Ok(Box::new(pattern.ok_or_else(unsupported)?))
            })
        };
        let plain = options().build(schema)?;
        let graph = ReferenceGraph::build(schema).filter(|graph| graph.visits_max() > VISITS_MAX);
        let memoized = graph.and_then(|graph| memoized::compile(schema, &graph, options()));
        Ok(Self { plain, memoized, name_patterns: SchemaPattern::of_member_names(schema) })
    }

    fn begin_run<'a>(&'a self, meter: &'a WorkMeter<'a>) -> ValidationRun<'a> {
        ValidationRun::new(meter, self.memoized.as_ref()).with_name_patterns(&self.name_patterns)
    }

    /// The validator of a subschema, by `#` and its JSON pointer.
    fn subschema(&self, key: &str) -> &Validator<MeteredJson> {
        self.memoized.as_ref().and_then(|targets| targets.get(key)).unwrap_or(&self.plain)
    }

    pub(super) fn is_valid(
        &self,
        document: &Value,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, WorkExceeded> {
        let run = self.begin_run(meter);
        run.validate(document, |document| self.subschema("#").is_valid(document))
    }

    /// The violations of an invalid document; `None` if there are too many to list quickly.
    pub(super) fn list_violations(&self, document: &Value) -> Option<Vec<Violation>> {
        if self.memoized.is_some() {
            return None;
        }
        let meter = WorkMeter::with_limit(LISTING_STEPS_MAX);
        let run = self.begin_run(&meter);
        let listed = run.validate(document, |document| {
            let errors = self.plain.iter_errors(document).take(VIOLATIONS_MAX);
            errors.map(|error| to_violation("", &error)).collect::<Vec<_>>()
        });
        listed.ok().filter(|listed| !listed.is_empty())
    }

    /// The first violation of an invalid document.
    pub(super) fn first_violation(&self, document: &Value, meter: &WorkMeter<'_>) -> Violation {
        let run = self.begin_run(meter).until_first_error();
        let (mut target, mut path) = ("#".to_owned(), String::new());
        let mut visited = HashSet::new();
        while visited.insert((target.clone(), path.clone()))
            && let Some(value) = document.pointer(&path)
            && let Ok(Err(error)) =
                run.validate(value, |value| self.subschema(&target).validate(value))
        {
            match error.kind() {
                // The other custom keywords are memoized references.
                ValidationErrorKind::Custom { keyword, message } if keyword != PATTERN_KEYWORD => {
                    target.clone_from(message);
                }
                _ => return to_violation(&path, &error),
            }
            path.push_str(error.instance_path().as_str());
        }
        let message = "the value does not match the schema".to_owned();
        Violation { path: truncate_text(&path), keyword: String::new(), message, reason: None }
    }
}

/// `error`, which was found in the value at the JSON pointer `base`.
fn to_violation(base: &str, error: &ValidationError<'_>) -> Violation {
    let reason = match error.kind() {
        ValidationErrorKind::Required { property } => {
            property.as_str().map(|name| ReasonKind::MissingProperty(truncate_text(name)))
        }
        ValidationErrorKind::Type { .. } if error.instance().is_null() => {
            Some(ReasonKind::NullValue(true))
        }
        _ => None,
    };
    Violation {
        reason: reason.and_then(ReasonKind::into_field),
        path: truncate_text(&format!("{base}{}", error.instance_path().as_str())),
        keyword: truncate_text(error.schema_path().as_str().rsplit('/').next().unwrap_or_default()),
        message: describe_error(error),
    }
}
