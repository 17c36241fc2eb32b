//! JSON Schema validation, as in the extension `pg_jsonschema`.
//!
//! The schema is interpreted keyword by keyword, so that all work is metered. An unimplemented
//! keyword is refused when a value reaches it.

use std::cmp::Ordering;

use super::{CallContext, FunctionRegistry, patterns};
use crate::limits::{too_complex, with_stack};
use crate::{ExactDecimal, JsonValue, SqlError, SqlResult, SqlValue};

/// The nesting of subschemas, including those that `$ref` leads to.
const SCHEMA_DEPTH_MAX: usize = 256;
/// The keywords that restrict values but are not implemented.
const REFUSED_KEYWORDS: [&str; 4] =
    ["$dynamicRef", "$recursiveRef", "unevaluatedItems", "unevaluatedProperties"];

fn report_invalid(keyword: &str) -> SqlError {
    error!("22023", "invalid JSON schema: \"{keyword}\" has an invalid value")
}

fn read_list<'s>(keyword: &str, operand: &'s JsonValue) -> SqlResult<&'s [JsonValue]> {
    let JsonValue::Array(items) = operand else { return Err(report_invalid(keyword)) };
    Ok(&items[..])
}

fn read_number<'s>(keyword: &str, operand: &'s JsonValue) -> SqlResult<&'s ExactDecimal> {
    let JsonValue::Number(number) = operand else { return Err(report_invalid(keyword)) };
    Ok(number)
}

fn read_string<'s>(keyword: &str, operand: &'s JsonValue) -> SqlResult<&'s str> {
    let JsonValue::String(text) = operand else { return Err(report_invalid(keyword)) };
    Ok(&**text)
}

/// Whether `count` is within the bound of a keyword that starts with `min` or `max`.
fn is_within(keyword: &str, operand: &JsonValue, count: usize) -> SqlResult<bool> {
    let bound = read_number(keyword, operand)?.to_float();
    Ok(if keyword.starts_with("min") { count as f64 >= bound } else { count as f64 <= bound })
}

fn has_type(value: &JsonValue, name: &JsonValue) -> SqlResult<bool> {
    match read_string("type", name)? {
        "integer" => Ok(matches!(value, JsonValue::Number(number) if number.is_integer())),
        name @ ("null" | "boolean" | "number" | "string" | "array" | "object") => {
            Ok(value.kind().1 == name)
        }
        _ => Err(report_invalid("type")),
    }
}

struct SchemaValidator<'v, 'c, 'a> {
    context: &'v mut CallContext<'c, 'a>,
    root: &'v JsonValue,
    depth: usize,
}

impl SchemaValidator<'_, '_, '_> {
    /// Counts one pass over `value` against the call's work limit.
    fn spend_on(&mut self, value: &JsonValue) -> SqlResult<()> {
        self.context.meter().spend(2 + value.measure().0 / 16)
    }

    fn accepts(&mut self, schema: &JsonValue, value: &JsonValue) -> SqlResult<bool> {
        self.context.meter().spend(4 + 2 * schema.members().len())?;
        self.context.session.poll_interrupt()?;
        match schema {
            JsonValue::Bool(accepts_all) => return Ok(*accepts_all),
            JsonValue::Object(_) => {}
            _ => bail!("22023", "invalid JSON schema: expected an object or a Boolean"),
        }
        if self.depth >= SCHEMA_DEPTH_MAX {
            return Err(too_complex("schema_depth_max", SCHEMA_DEPTH_MAX));
        }
        self.depth += 1;
        let mut is_valid = true;
        for (keyword, operand) in schema.members() {
            is_valid = is_valid && with_stack(|| self.test(schema, keyword, operand, value))?;
        }
        self.depth -= 1;
        Ok(is_valid)
    }

    fn count_accepting(&mut self, schemas: &[JsonValue], value: &JsonValue) -> SqlResult<usize> {
        schemas.iter().map(|schema| self.accepts(schema, value).map(usize::from)).sum()
    }

    /// Whether `value` satisfies the member `keyword: operand` of `schema`.
    fn test(
        &mut self,
        schema: &JsonValue,
        keyword: &str,
        operand: &JsonValue,
        value: &JsonValue,
    ) -> SqlResult<bool> {
        Ok(match (keyword, value) {
            ("type", _) => {
                self.spend_on(operand)?;
                let names = read_list(keyword, operand).unwrap_or(std::slice::from_ref(operand));
                let mut is_valid = false;
                for name in names {
                    self.spend_on(if value.is_scalar() { value } else { name })?;
                    is_valid |= has_type(value, name)?;
                }
                is_valid
            }
            ("const", _) => self.spend_on(operand).map(|()| operand == value)?,
            ("enum", _) => {
                self.spend_on(operand)?;
                read_list(keyword, operand)?.contains(value)
            }
            ("allOf" | "anyOf" | "oneOf", _) => {
                let schemas = read_list(keyword, operand)?;
                let count = self.count_accepting(schemas, value)?;
                match keyword {
                    "allOf" => count == schemas.len(),
                    "anyOf" => count > 0,
                    _ => count == 1,
                }
            }
            ("not", _) => !self.accepts(operand, value)?,
            ("if", _) => {
                let branch = if self.accepts(operand, value)? { "then" } else { "else" };
                schema.get(branch).map_or(Ok(true), |it| self.accepts(it, value))?
            }
            ("$ref", _) => self.follow_reference(operand, value)?,
            _ if REFUSED_KEYWORDS.contains(&keyword) => {
                refuse!(format!("the JSON Schema keyword {keyword}"), "Use other keywords.")
            }
            (_, JsonValue::Number(number)) => self.test_number(keyword, operand, number)?,
            (_, JsonValue::String(text)) => self.test_string(keyword, operand, text)?,
            (_, JsonValue::Array(items)) => self.test_array(schema, keyword, operand, items)?,
            (_, JsonValue::Object(_)) => self.test_object(schema, keyword, operand, value)?,
            _ => true,
        })
    }

    fn follow_reference(&mut self, reference: &JsonValue, value: &JsonValue) -> SqlResult<bool> {
        let pointer = read_string("$ref", reference)?;
        self.context.meter().spend(pointer.len())?;
        let mut parts = pointer.split('/');
        let mut target = Some(self.root).filter(|_| parts.next() == Some("#"));
        for part in parts {
            target = target.and_then(|it| it.get(&part.replace("~1", "/").replace("~0", "~")));
        }
        let Some(target) = target else {
            refuse!("this $ref", "Point to a member of the same schema, such as #/$defs/name.");
        };
        self.accepts(target, value)
    }

    fn test_number(
        &mut self,
        keyword: &str,
        operand: &JsonValue,
        number: &ExactDecimal,
    ) -> SqlResult<bool> {
        let accepts: fn(Ordering) -> bool = match keyword {
            "minimum" => Ordering::is_ge,
            "maximum" => Ordering::is_le,
            "exclusiveMinimum" => Ordering::is_gt,
            "exclusiveMaximum" => Ordering::is_lt,
            "multipleOf" => Ordering::is_eq,
            _ => return Ok(true),
        };
        let bound = read_number(keyword, operand)?;
        self.context.meter().spend(4 + number.weight() + bound.weight())?;
        Ok(accepts(if keyword == "multipleOf" {
            number.remainder(bound)?.sign().cmp(&0)
        } else {
            number.cmp(bound)
        }))
    }

    fn matches_pattern(&mut self, pattern: &str, text: &str) -> SqlResult<bool> {
        self.context.meter().spend((pattern.len() + text.len()) / 16)?;
        patterns::is_match(self.context, &[SqlValue::text(text), SqlValue::text(pattern)], "")
    }

    fn test_string(&mut self, keyword: &str, operand: &JsonValue, text: &str) -> SqlResult<bool> {
        match keyword {
            "minLength" | "maxLength" => {
                self.context.meter().spend(text.len() / 16)?;
                is_within(keyword, operand, text.chars().count())
            }
            "pattern" => self.matches_pattern(read_string(keyword, operand)?, text),
            // Refuse `format`: whether it is enforced varies by draft and extension version.
            "format" => refuse!("the JSON Schema keyword format", "Use pattern."),
            _ => Ok(true),
        }
    }

    fn test_array(
        &mut self,
        schema: &JsonValue,
        keyword: &str,
        operand: &JsonValue,
        items: &[JsonValue],
    ) -> SqlResult<bool> {
        let count_listed = |name: &str| Some(read_list(name, schema.get(name)?).ok()?.len());
        let pairs: Vec<(&JsonValue, &JsonValue)> = match (keyword, operand) {
            ("minItems" | "maxItems", _) => return is_within(keyword, operand, items.len()),
            ("uniqueItems", JsonValue::Bool(true)) => return self.has_unique_items(items),
            ("contains", _) => return self.test_contains(schema, operand, items),
            ("prefixItems" | "items", JsonValue::Array(schemas)) => {
                schemas.iter().zip(items).collect()
            }
            ("items" | "additionalItems", _) => {
                // Skip the leading items that a list of positional schemas covers.
                let first = match keyword {
                    "items" => count_listed("prefixItems").unwrap_or(0),
                    _ => count_listed("items").unwrap_or(items.len()),
                };
                items.iter().skip(first).map(|item| (operand, item)).collect()
            }
            _ => Vec::new(),
        };
        self.context.meter().spend(pairs.len() / 4)?;
        for (schema, item) in pairs {
            if !self.accepts(schema, item)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn has_unique_items(&mut self, items: &[JsonValue]) -> SqlResult<bool> {
        let weight: usize = items.iter().map(|item| 1 + item.measure().0 / 16).sum();
        self.context.meter().spend(weight * (1 + items.len().max(1).ilog2() as usize))?;
        let mut sorted: Vec<_> = items.iter().collect();
        sorted.sort_unstable();
        Ok(sorted.windows(2).all(|pair| pair[0] != pair[1]))
    }

    fn test_contains(
        &mut self,
        schema: &JsonValue,
        item_schema: &JsonValue,
        items: &[JsonValue],
    ) -> SqlResult<bool> {
        let mut count = 0;
        for item in items {
            count += usize::from(self.accepts(item_schema, item)?);
        }
        let test = |name: &str, default: bool| {
            schema.get(name).map_or(Ok(default), |bound| is_within(name, bound, count))
        };
        Ok(test("minContains", count > 0)? && test("maxContains", true)?)
    }

    fn has_members(&mut self, names: &JsonValue, object: &JsonValue) -> SqlResult<bool> {
        let mut has_all = true;
        for name in read_list("required", names)? {
            self.spend_on(name)?;
            has_all &= object.get(read_string("required", name)?).is_some();
        }
        Ok(has_all)
    }

    fn test_object(
        &mut self,
        schema: &JsonValue,
        keyword: &str,
        operand: &JsonValue,
        object: &JsonValue,
    ) -> SqlResult<bool> {
        match keyword {
            "required" => return self.has_members(operand, object),
            "minProperties" | "maxProperties" => {
                return is_within(keyword, operand, object.members().len());
            }
            "properties"
            | "patternProperties"
            | "additionalProperties"
            | "propertyNames"
            | "dependencies"
            | "dependentRequired"
            | "dependentSchemas" => {}
            _ => return Ok(true),
        }
        for (name, member) in object.members() {
            self.context.meter().spend(2 + name.len() / 16)?;
            let is_valid = match (keyword, operand.get(name)) {
                ("propertyNames", _) => self.accepts(operand, &JsonValue::String(name.clone()))?,
                ("patternProperties", _) => {
                    let mut is_valid = true;
                    for (pattern, member_schema) in operand.members() {
                        is_valid &= !self.matches_pattern(pattern, name)?
                            || self.accepts(member_schema, member)?;
                    }
                    is_valid
                }
                ("additionalProperties", _) => {
                    self.is_declared(schema, name)? || self.accepts(operand, member)?
                }
                (_, None) => true,
                ("properties", Some(member_schema)) => self.accepts(member_schema, member)?,
                // The dependency keywords: this member requires other members, or a further schema.
                (_, Some(names @ JsonValue::Array(_))) => self.has_members(names, object)?,
                (_, Some(dependent)) => self.accepts(dependent, object)?,
            };
            if !is_valid {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether `properties` or `patternProperties` applies to the member `name`.
    fn is_declared(&mut self, schema: &JsonValue, name: &str) -> SqlResult<bool> {
        for (pattern, _) in schema.get("patternProperties").into_iter().flat_map(JsonValue::members)
        {
            if self.matches_pattern(pattern, name)? {
                return Ok(true);
            }
        }
        Ok(schema.get("properties").is_some_and(|all| all.get(name).is_some()))
    }
}

pub(super) fn register(r: &mut FunctionRegistry) {
    for (name, signature) in [
        ("json_matches_schema", "schema: json, instance: json -> bool"),
        ("jsonb_matches_schema", "schema: json, instance: jsonb -> bool"),
    ] {
        r.add_extension(name, signature, |context, arguments| {
            let (root, value) = (arguments[0].to_json()?, arguments[1].to_json()?);
            let mut validator = SchemaValidator { context, root: &root, depth: 0 };
            validator.accepts(&root, &value).map(SqlValue::Bool)
        });
    }
}
