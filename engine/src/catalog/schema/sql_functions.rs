//! The validator behind `json_matches_schema` and `jsonb_matches_schema`.
//!
//! As in `pg_jsonschema`, and unlike for collections, `$schema` selects the draft, which decides
//! whether `format` is asserted.
//!
//! SQL statements have a work budget. Compiling a schema and validating a value are both charged to
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{CompiledJsonSchema, SqlError, SqlMeter, SqlResult};
use jsonschema::Draft;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::pattern::{PATTERN_KEYWORD, SchemaPattern};
use super::validator::{BoundedValidator, ValidatorOptions};
use super::{describe_error, pattern_options};
use crate::base::work::WorkMeter;
use crate::catalog::sql::errors::unsupported;

/// The work units of a validation that make one unit of the interpreter.
const UNITS_PER_SQL_UNIT: u64 = 8;
/// The bytes of a compiled schema that are built in one work unit of the interpreter.
const COMPILED_BYTES_PER_UNIT: usize = 64;
/// The estimated memory of a compiled schema for each byte of its source, besides its patterns.
const SCHEMA_EXPANSION: usize = 8;
/// The size of a schema. Unlike that of a collection, it is not stored in the catalog.
const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The memory of the compiled schemas that a process keeps.
const CACHED_BYTES_MAX: usize = 16 << 20;
const CACHED_SCHEMAS_MAX: usize = 256;
/// How lookaround and back references start, which the patterns of `pg_jsonschema` can have.
const BACKTRACKING_SYNTAX: [&str; 7] = ["(?=", "(?!", "(?<=", "(?<!", r"\1", r"\2", r"\k<"];

/// Compiled schemas by their source. A call is charged alike whether or not it finds one here.
static CACHE: Mutex<BTreeMap<String, Arc<FunctionSchema>>> = Mutex::new(BTreeMap::new());

struct FunctionSchema {
    validator: BoundedValidator,
    bytes: usize,
}

impl CompiledJsonSchema for FunctionSchema {
    fn count_bytes(&self) -> usize {
        self.bytes
    }

    fn accepts(&self, json: &str, meter: &mut SqlMeter) -> SqlResult<bool> {
        let instance = parse_json(json)?;
        let work =
            WorkMeter::with_limit(meter.remaining_units().saturating_mul(UNITS_PER_SQL_UNIT));
        let outcome = self.validator.is_valid(&instance, &work);
        let units = match outcome {
            Ok(_) => work.spent() / UNITS_PER_SQL_UNIT,
            // The validation ran out of work units. Overspend, so that `meter` raises its limit
            // error.
            Err(_) => meter.remaining_units().saturating_add(1),
        };
        meter.spend(units as usize)?;
        Ok(outcome == Ok(true))
    }
}

fn parse_json(json: &str) -> SqlResult<Value> {
    serde_json::from_str(json).map_err(|error| {
        SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("cannot validate the JSON: {error}"),
        )
    })
}

/// Implements [`aerodb_sql::CatalogHost::compile_json_schema`].
///
/// # Errors
/// When the schema is invalid, or compiling it exceeds the limits of `meter`.
pub fn compile_json_schema(
    source: &str,
    meter: &mut SqlMeter,
) -> SqlResult<Arc<dyn CompiledJsonSchema>> {
    if let Some(schema) = CACHE.lock().get(source).cloned() {
        charge_compilation(schema.bytes, meter)?;
        return Ok(schema);
    }
    let mut bytes = charge_compilation(source.len() * SCHEMA_EXPANSION, meter)?;
    let mut schema = parse_json(source)?;
    if schema.to_string().len() > SCHEMA_BYTES_MAX {
        let message =
            format!("a JSON schema of more than {SCHEMA_BYTES_MAX} bytes is not supported");
        return Err(unsupported(message.as_str(), "Split it into several checks."));
    }
    bytes += prepare_patterns(&mut schema, meter)?;
    let schema = Arc::new(FunctionSchema { validator: build_validator(&schema)?, bytes });
    let mut cache = CACHE.lock();
    let cached_bytes: usize = cache.values().map(|it| it.bytes).sum();
    if cache.len() >= CACHED_SCHEMAS_MAX || cached_bytes + bytes > CACHED_BYTES_MAX {
        cache.clear();
    }
    if bytes <= CACHED_BYTES_MAX {
        cache.insert(source.to_owned(), schema.clone());
    }
    Ok(schema)
}

/// Charges for compiling `bytes`, and returns them rounded up to whole work units.
fn charge_compilation(bytes: usize, meter: &mut SqlMeter) -> SqlResult<usize> {
    let units = bytes.div_ceil(COMPILED_BYTES_PER_UNIT);
    meter.spend(units).map(|()| units * COMPILED_BYTES_PER_UNIT)
}

fn build_validator(schema: &Value) -> SqlResult<BoundedValidator> {
    let options = || -> ValidatorOptions {
        jsonschema::options_for().with_pattern_options(pattern_options())
    };
    let error = match BoundedValidator::compile(schema, options) {
        Ok(validator) => return Ok(validator),
        Err(error) => describe_error(&error),
    };
    // Earlier AeroDB releases accepted a list as `items` in any draft. Retry with 2019-09, the last
    // draft that allows this.
    BoundedValidator::compile(schema, || options().with_draft(Draft::Draft201909)).map_err(|_| {
        let source = schema.to_string();
        SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("invalid JSON schema: {error}"))
            .restricted_if(BACKTRACKING_SYNTAX.iter().any(|syntax| source.contains(*syntax)))
    })
}

/// Rewrites the regular expressions in `schema` for a matcher that has no lookahead: `^(?=a)b`
/// becomes `^b`, and `allOf` gets a test for `^a`. Charges for compiling all patterns, and returns
/// their estimated memory.
fn prepare_patterns(schema: &mut Value, meter: &mut SqlMeter) -> SqlResult<usize> {
    let mut bytes = 0;
    // Move each leading lookahead into `allOf`.
    if let Some(mut pattern) = schema[PATTERN_KEYWORD].as_str().map(str::to_owned) {
        let mut tests = schema["allOf"].as_array().cloned().unwrap_or_default();
        while let Some((test, rest)) = split_lookahead(&pattern) {
            bytes += charge_compilation(pattern.len(), meter)?;
            tests.push(test);
            pattern = rest;
        }
        if schema[PATTERN_KEYWORD] != pattern {
            schema[PATTERN_KEYWORD] = pattern.into();
            schema["allOf"] = tests.into();
        }
    }
    let names = schema["patternProperties"].as_object().into_iter().flat_map(|all| all.keys());
    for source in names.map(String::as_str).chain(schema[PATTERN_KEYWORD].as_str()) {
        bytes += charge_compilation(SchemaPattern::estimate_bytes(source), meter)?;
    }
    let children: Vec<_> = match schema {
        Value::Array(items) => items.iter_mut().collect(),
        Value::Object(members) => members.values_mut().collect(),
        _ => Vec::new(),
    };
    for child in children {
        bytes += prepare_patterns(child, meter)?;
        meter.check_memory(bytes)?;
    }
    Ok(bytes)
}

/// Splits `^(?=a)b` or `^(?!a)b` into a schema that tests `a`, and the pattern `^b`.
fn split_lookahead(pattern: &str) -> Option<(Value, String)> {
    let body = pattern.strip_prefix("^(?")?.strip_prefix(['=', '!'])?;
    let mut depth = 1_usize;
    let mut is_in_class = false;
    let mut end = None;
    let mut characters = body.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '\\' => _ = characters.next(),
            '[' | ']' => is_in_class = character == '[',
            _ if is_in_class => {}
            '(' => depth += 1,
            ')' => depth = depth.checked_sub(1)?,
            // The lookahead would apply to the first alternative only.
            '|' if depth == 0 => return None,
            _ => {}
        }
        // Remember the lookahead's `)`, but keep scanning for a top-level `|`.
        if depth == 0 && end.is_none() {
            end = Some(at);
        }
    }
    let (ahead, rest) = body.split_at(end?);
    let ahead = format!("^(?:{ahead})");
    let test = if pattern.starts_with("^(?=") {
        json!({ PATTERN_KEYWORD: ahead })
    } else {
        json!({ "not": { "type": "string", PATTERN_KEYWORD: ahead } })
    };
    Some((test, format!("^{}", &rest[1..])))
}
