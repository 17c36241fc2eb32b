//! Decodes a response into one of the server's types, whichever version of the server sent it.
//!
//! `#[serde(default)]` cannot do this, because it would also mark the fields as optional in the
//! OpenAPI document.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::{Error, Value};

use crate::shared::output::{CommandOutput, OutputFormat};

/// Ignores unknown fields, and reads a missing field as `None`, zero, false or empty. An enum in
/// `T` must be optional and have a `#[serde(other)]` variant, and `T` must not use `flatten` or
/// `alias`; otherwise decoding can fail, which prints a warning and returns `T::default()`.
pub(crate) fn decode<T: DeserializeOwned + Default>(response: &Value) -> T {
    T::deserialize(LenientValue(response)).unwrap_or_else(|error| {
        CommandOutput::new(OutputFormat::Table).note(format_args!(
            "warning: cannot read the server's response, so the output is incomplete ({error}); \
             use the CLI of the server's version"
        ));
        T::default()
    })
}

struct LenientValue<'de>(&'de Value);

impl<'de> IntoDeserializer<'de, Error> for LenientValue<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! deserialize_or_default {
    ($method:ident, $visit:ident, $read:ident) => {
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit(self.0.$read().unwrap_or_default())
        }
    };
}

impl<'de> Deserializer<'de> for LenientValue<'de> {
    type Error = Error;

    deserialize_or_default!(deserialize_bool, visit_bool, as_bool);
    deserialize_or_default!(deserialize_u32, visit_u64, as_u64);
    deserialize_or_default!(deserialize_u64, visit_u64, as_u64);
    deserialize_or_default!(deserialize_i64, visit_i64, as_i64);
    deserialize_or_default!(deserialize_f64, visit_f64, as_f64);
    deserialize_or_default!(deserialize_string, visit_str, as_str);

    serde::forward_to_deserialize_any! {
        i8 i16 i32 u8 u16 f32 char str bytes byte_buf unit unit_struct tuple tuple_struct map
        identifier ignored_any
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let items = self.0.as_array().into_iter().flatten().map(LenientValue);
        visitor.visit_seq(SeqDeserializer::<_, Error>::new(items))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let object: &'de Value = self.0;
        let entries = fields.iter().map(move |&name| (name, LenientValue(&object[name])));
        visitor.visit_map(MapDeserializer::<_, Error>::new(entries))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_newtype_struct(name, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }
}

#[cfg(test)]
mod tests {
    use aerodb_api::responses::{IndexDescription, RecoveryState, ScheduledBackups};
    use serde_json::json;

    use super::*;

    #[test]
    fn responses_of_older_and_newer_servers_are_decoded() {
        let schedule = json!({"keep": {"last": 3, "yearly": 1}});
        let status: ScheduledBackups = decode(&json!({"schedule": schedule, "recovery": "new"}));
        assert_eq!(status.recovery, Some(RecoveryState::Other));
        assert_eq!(status.schedule.map(|it| (it.keep.last, it.keep.daily)), Some((3, 0)));
        let index = json!({"name": "a", "filter": {"b": 1}, "reference": {"on_delete": "new"}});
        let index: IndexDescription = decode(&index);
        assert_eq!((index.name.as_str(), index.entries, index.progress), ("a", 0, None));
        assert!(index.filter.is_some() && index.reference.is_some());
    }
}
