//! Validates a document against a JSON Schema within a work budget, using the `jsonschema` crate.
//!
//! Whether the document is valid is decided first, without building errors. Describing the
//! violations is a separate step. If it runs out of budget, the description is less detailed, but
//! the document stays invalid.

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

/// The work budget for listing all violations. If it runs out, only the first violation is
/// reported.
const LISTING_UNITS_MAX: u64 = 200_000;

/// If a schema's `$ref`s can lead to one value more often than this, they are *memoized*: the
/// result for each subschema and value is cached, which avoids exponential validation time.
const VISITS_MAX: u64 = 10_000;

pub(super) type ValidatorOptions = ValidationOptions<'static, Arc<dyn Retrieve>, MeteredJson>;

/// A compiled schema.
pub(super) struct BoundedValidator {
    /// The validator of the whole schema, with the crate's own implementation of `$ref`.
    standard: Validator<MeteredJson>,
    /// A validator with memoized `$ref`s for each subschema. It is present, and replaces
    /// `standard`, only if the schema exceeds [`VISITS_MAX`].
    memoized: Option<ReferenceTargets>,
    /// The patterns of `patternProperties`. Matching member names against them counts toward the
    /// budget.
    name_patterns: Vec<SchemaPattern>,
}

impl BoundedValidator {
    pub(super) fn compile(
        schema: &Value,
        options: impl Fn() -> ValidatorOptions,
    ) -> Result<Self, ValidationError<'static>> {
        // Compile once with the unmodified crate, only to reject an invalid schema with its error
        // message.
        options().build(schema)?;
        // Replace the `pattern` keyword with an implementation that respects the work budget.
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
        let standard = options().build(schema)?;
        let graph = ReferenceGraph::build(schema).filter(|graph| graph.visits_max() > VISITS_MAX);
        let memoized = graph.and_then(|graph| memoized::compile(schema, &graph, options()));
        Ok(Self { standard, memoized, name_patterns: SchemaPattern::of_member_names(schema) })
    }

    fn begin_run<'a>(&'a self, meter: &'a WorkMeter<'a>) -> ValidationRun<'a> {
        ValidationRun::new(meter, self.memoized.as_ref()).with_name_patterns(&self.name_patterns)
    }

    /// The validator for `key`, which is `#` followed by the JSON pointer of a subschema. Without
    /// memoization, the only key in use is `#`, the whole schema.
    fn subschema(&self, key: &str) -> &Validator<MeteredJson> {
        self.memoized.as_ref().and_then(|targets| targets.get(key)).unwrap_or(&self.standard)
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
        // A memoized `$ref` reports only that it failed, not the violations behind it.
        if self.memoized.is_some() {
            return None;
        }
        let meter = WorkMeter::with_limit(LISTING_UNITS_MAX);
        let run = self.begin_run(&meter);
        let violations = run.validate(document, |document| {
            let errors = self.standard.iter_errors(document).take(VIOLATIONS_MAX);
            errors.map(|error| to_violation("", &error)).collect::<Vec<_>>()
        });
        violations.ok().filter(|violations| !violations.is_empty())
    }

    /// The first violation of an invalid document.
    pub(super) fn first_violation(&self, document: &Value, meter: &WorkMeter<'_>) -> Violation {
        let run = self.begin_run(meter).until_first_error();
        let (mut subschema_key, mut path) = ("#".to_owned(), String::new());
        // A failed memoized `$ref` names its subschema but not the cause. Validate the failing
        // value, at `path`, against that subschema, and repeat until an ordinary keyword fails.
        // `visited` stops cycles.
        let mut visited = HashSet::new();
        while visited.insert((subschema_key.clone(), path.clone()))
            && let Some(value) = document.pointer(&path)
            && let Ok(Err(error)) =
                run.validate(value, |value| self.subschema(&subschema_key).validate(value))
        {
            match error.kind() {
                // Any custom keyword except `pattern` is a memoized `$ref`, whose error message is
                // the key of its subschema.
                ValidationErrorKind::Custom { keyword, message } if keyword != PATTERN_KEYWORD => {
                    subschema_key.clone_from(message);
                }
                _ => return to_violation(&path, &error),
            }
            path.push_str(error.instance_path().as_str());
        }
        // No cause was found, for example because the budget ran out.
        let message = "the value does not match the schema".to_owned();
        Violation { path: truncate_text(&path), keyword: String::new(), message, reason: None }
    }
}

/// Converts `error`, whose path is relative to the value at the JSON pointer `base`.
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
