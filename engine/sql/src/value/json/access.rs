//! Reads the parts of a `json` or `jsonb` value, and converts them to other types. The parts of
//! `json` keep their text.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::{ConversionCharge, SqlResult, sqlstate};
use crate::value::{JsonText, JsonValue, RowType, SqlType, SqlValue, UNDECLARED_FIELDS};

impl SqlType {
    /// Whether it is `json` or `jsonb`.
    pub fn is_json(&self) -> bool {
        matches!(self, Self::Json | Self::Jsonb)
    }

    /// Whether it is `json[]` or `jsonb[]`, or has fields of those types at any depth.
    pub fn holds_json_array(&self) -> bool {
        match self {
            Self::Array(element) => element.is_json() || element.holds_json_array(),
            Self::Row(row) => row.fields.iter().any(|(_, field)| field.holds_json_array()),
            _ => false,
        }
    }

    /// Whether it is `wanted`, or has elements or fields of that type.
    pub fn holds(&self, wanted: &Self) -> bool {
        match self {
            Self::Array(element) => element.holds(wanted),
            Self::Row(row) => row.fields.iter().any(|(_, field)| field.holds(wanted)),
            other => other == wanted,
        }
    }
}

impl SqlValue {
    /// A `json` value from a part of another one.
    pub(crate) fn json_text(text: &str) -> SqlResult<Self> {
        JsonText::parse(text).map(Self::JsonText)
    }

    /// The result of `json_typeof` or `jsonb_typeof`.
    pub(crate) fn json_type_name(&self) -> &'static str {
        match self {
            Self::JsonText(text) => text.type_name(),
            other => other.json().kind().1,
        }
    }

    pub(crate) fn require_json_type(&self, expected: &str) -> SqlResult<()> {
        let found = self.json_type_name();
        if found != expected {
            bail!(sqlstate::INVALID_PARAMETER_VALUE, "expected a JSON {expected}, not {found}");
        }
        Ok(())
    }

    pub(crate) fn count_json_entries(&self) -> usize {
        match self {
            Self::JsonText(text) => text.list_entries().len(),
            Self::Json(JsonValue::Array(items)) => items.len(),
            other => other.json().members().len(),
        }
    }

    /// The members of an object, or the elements of an array with empty keys.
    pub(crate) fn list_json_entries(&self) -> SqlResult<Vec<(&str, Self)>> {
        match self {
            Self::JsonText(text) => {
                text.list_entries().map(|(key, value)| Ok((key, Self::json_text(value)?))).collect()
            }
            Self::Json(JsonValue::Array(items)) => {
                Ok(items.iter().map(|item| ("", Self::Json(item.clone()))).collect())
            }
            other => {
                let members = other.json().members().iter();
                Ok(members.map(|(key, value)| (&**key, Self::Json(value.clone()))).collect())
            }
        }
    }

    /// The value as `->>` returns it.
    pub(crate) fn unquote_json(&self) -> SqlResult<Self> {
        match self {
            Self::JsonText(text) if !matches!(text.type_name(), "string" | "null") => {
                Ok(Self::text(text.as_str().trim_ascii()))
            }
            other => Ok(other.to_json()?.to_text().map_or(Self::Null, Self::Text)),
        }
    }

    /// Converts JSON to `target` as `json_populate_record` converts a field. The fields that an
    /// object lacks are copied from the row `base`.
    pub fn populate(
        &self,
        target: &SqlType,
        base: &Self,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        match (self.json_type_name(), target) {
            ("null", _) => Ok(Self::Null),
            // A `json` field takes the text unchanged, including the quotes of a string.
            (_, SqlType::Json) => Self::parse_within(&self.to_string(), target, charge),
            ("string", _) => self.convert_json(target, charge),
            (_, SqlType::Array(element)) => self.populate_array(element, charge),
            (_, SqlType::Row(row_type)) => self.populate_row(row_type, base, charge),
            // A number, boolean, array or object is converted through its JSON text.
            (_, SqlType::Text | SqlType::Varchar(_) | SqlType::Citext | SqlType::Bytea) => {
                Self::parse_within(&self.to_string(), target, charge)
            }
            _ => self.convert_json(target, charge),
        }
    }

    fn convert_json(&self, target: &SqlType, charge: ConversionCharge<'_>) -> SqlResult<Self> {
        let json = match self {
            Self::JsonText(text) => JsonValue::parse_within(text.as_str(), charge)?,
            other => other.json().clone(),
        };
        Self::from_json_within(&json, target, charge)
    }

    /// Converts a JSON array to a SQL array. Nested arrays become further dimensions.
    fn populate_array(&self, element: &SqlType, charge: ConversionCharge<'_>) -> SqlResult<Self> {
        if self.json_type_name() != "array" {
            bail!(sqlstate::INVALID_TEXT_REPRESENTATION, "expected JSON array");
        }
        charge(self.count_json_entries() * size_of::<Self>() + self.count_scanned_bytes())?;
        let entries = self.list_json_entries()?;
        // For a vector or a dynamically typed element, an inner array is one value.
        let is_nested = !matches!(element, SqlType::Vector(_) | SqlType::Dynamic)
            && entries.first().is_some_and(|(_, first)| first.json_type_name() == "array");
        let items = entries.iter().map(|(_, item)| {
            if is_nested {
                item.populate_array(element, charge)
            } else {
                item.populate(element, &Self::Null, charge)
            }
        });
        Self::build_rectangular(items.collect::<SqlResult<_>>()?)
    }

    /// Parses JSON text as a value of `target`. Unlike with [`Self::from_json_within`], elements
    /// and fields of the type `json` keep their original text.
    pub fn parse_rendered(
        text: &str,
        target: &SqlType,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        if !target.holds(&SqlType::Json) {
            return Self::from_json_within(&JsonValue::parse_within(text, charge)?, target, charge);
        }
        let json = JsonText::parse_within(text, charge)?;
        match (json.type_name(), target) {
            ("array", SqlType::Array(element)) => {
                let items = json.list_entries().map(|(_, item)| {
                    // A row is written as an object, so an inner array is a further dimension.
                    let is_dimension = element.is_row() && item.starts_with('[');
                    Self::parse_rendered(item, if is_dimension { target } else { element }, charge)
                });
                items.collect::<SqlResult<_>>().map(Self::array)
            }
            // A row of a schemaless collection takes the last arm, which collects the members that
            // have no column into `UNDECLARED_FIELDS`.
            ("object", SqlType::Row(row)) if row.find(UNDECLARED_FIELDS).is_none() => {
                charge(row.fields.len() * (size_of::<Self>() + json.list_entries().len()))?;
                let values = row.fields.iter().map(|(name, field_type)| {
                    Self::parse_rendered(
                        json.find_member(name).unwrap_or("null"),
                        field_type,
                        charge,
                    )
                });
                Ok(Self::row(row, values.collect::<SqlResult<_>>()?))
            }
            _ => Self::JsonText(json).populate(target, &Self::Null, charge),
        }
    }

    pub(crate) fn populate_row(
        &self,
        row_type: &Arc<RowType>,
        base: &Self,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<Self> {
        self.require_json_type("object")?;
        charge(row_type.fields.len() * size_of::<Self>() + row_type.name_bytes)?;
        charge(self.count_scanned_bytes())?;
        let mut members = BTreeMap::new();
        members.extend(self.list_json_entries()?);
        let mut values = Vec::with_capacity(row_type.fields.len());
        for (at, (name, field_type)) in row_type.fields.iter().enumerate() {
            let fallback = base.items().get(at).unwrap_or(&Self::Null);
            values.push(match members.get(name.as_str()) {
                // In a schemaless collection, this column collects the members that have no column.
                _ if name == UNDECLARED_FIELDS => row_type.collect_undeclared(&self.to_json()?),
                Some(member) => member.populate(field_type, fallback, charge)?,
                None => fallback.clone(),
            });
        }
        Ok(Self::row(row_type, row_type.truncate_fields(values)))
    }

    /// Returns the bytes to charge for listing the entries. `jsonb` shares them, and costs nothing.
    pub(crate) fn count_scanned_bytes(&self) -> usize {
        if let Self::JsonText(text) = self { text.measure().0 } else { 0 }
    }
}
