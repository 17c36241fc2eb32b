//! Reads an untyped parameter that is compared with, or assigned to, a schemaless field.

use crate::base::{ConversionCharge, ErrorKind, SqlResult};
use crate::value::{JsonValue, SqlType, SqlValue};

impl SqlType {
    /// Whether this is the type of a schemaless field, or an array of it.
    pub fn is_dynamic(&self) -> bool {
        *self.element().unwrap_or(self) == Self::Dynamic
    }
}

impl SqlValue {
    /// Reads `text` as JSON if it is valid JSON, and otherwise as a string. If `target` is an
    /// array, that applies to each element.
    pub fn parse_dynamic_parameter(
        text: &str,
        target: &SqlType,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        Self::parse_within(text, target, &mut *charge)?.parse_json_strings(charge)
    }

    fn parse_json_strings(&self, charge: ConversionCharge<'_>) -> SqlResult<Self> {
        match self {
            Self::Json(JsonValue::String(text)) => match JsonValue::parse_within(text, charge) {
                // A field that holds JSON's null is SQL's null too.
                Ok(JsonValue::Null) => Ok(Self::Null),
                Ok(json) => Ok(Self::Json(json)),
                Err(error) if error.kind == ErrorKind::Ordinary => Ok(self.clone()),
                Err(error) => Err(error),
            },
            Self::Array(items) => {
                let parsed = items.iter().map(|item| item.parse_json_strings(&mut *charge));
                Ok(Self::array(parsed.collect::<SqlResult<_>>()?))
            }
            _ => Ok(self.clone()),
        }
    }
}
