//! Formatting and parsing by a template: `to_char`, `to_date`, `to_timestamp` and `to_number`.
//! Names and symbols are those of the locale `C`.

mod date_input;
mod date_output;
mod date_patterns;
mod number_input;
mod number_output;
mod number_patterns;
mod words;

pub(super) use date_output::format_time_value;

use self::number_patterns::NumberTemplate;
use super::{CallContext, FunctionRegistry};
use crate::base::SqlResult;
use crate::value::SqlValue::{self, Date, Null, Numeric, TimestampTz};

// The work and the memory that are charged for each byte of a template.
const TEMPLATE_UNITS_PER_BYTE: usize = 8;
const TEMPLATE_EXPANSION: usize = 32;

/// Charges for the template, which is the second argument, and returns it.
fn charge_template<'a>(context: &mut CallContext<'_, '_>, a: &'a [SqlValue]) -> SqlResult<&'a str> {
    let template = a[1].str();
    context.meter().spend(template.len() * TEMPLATE_UNITS_PER_BYTE)?;
    context.meter().check_memory(template.len() * TEMPLATE_EXPANSION)?;
    Ok(template)
}

pub(super) fn register(r: &mut FunctionRegistry) {
    r.add(
        "to_char",
        "timestamp, text -> text; timestamptz, text -> text; interval, text -> text",
        |c, a| {
            let template = charge_template(c, a)?;
            if template.is_empty() || a[0].is_infinite() {
                return Ok(Null);
            }
            format_time_value(&a[0], template, c.zone()).map(SqlValue::text)
        },
    );
    r.add(
        "to_char",
        "int8, text -> text; numeric, text -> text; float4, text -> text; float8, text -> text",
        |c, a| {
            let template = NumberTemplate::parse(charge_template(c, a)?)?;
            number_output::format_number(&a[0], &template).map(SqlValue::text)
        },
    );
    r.add("to_char", "int4, text -> text", |c, a| {
        let template = NumberTemplate::parse(charge_template(c, a)?)?;
        number_output::format_integer(a[0].int(), &template).map(SqlValue::text)
    });
    r.add("to_date", "text, text -> date", |c, a| {
        date_input::read_by_template(a[0].str(), charge_template(c, a)?)?.to_date().map(Date)
    });
    r.add("to_timestamp", "text, text -> timestamptz", |c, a| {
        let fields = date_input::read_by_template(a[0].str(), charge_template(c, a)?)?;
        fields.to_instant(c.zone()).map(TimestampTz)
    });
    r.add("to_number", "text, text -> numeric", |c, a| match charge_template(c, a)? {
        "" => Ok(Null),
        template => number_input::read_number(a[0].str(), template, c.meter()).map(Numeric),
    });
}
