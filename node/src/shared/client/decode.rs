//! Decodes a response into one of the server's types, whichever version of the server sent it.
//!
//! `#[serde(default)]` cannot do this, because it would also mark the fields as optional in the
//! OpenAPI document.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::{Error, Value};

use crate::shared::exit::UserError;

/// Ignores unknown fields, and reads a missing field as `None`, zero, false or empty. A value of
/// the wrong type is an error. An enum in `T` must be optional and have a `#[serde(other)]`
/// variant, and `T` must not use `flatten` or `alias`.
pub(crate) fn decode<T: DeserializeOwned>(response: &Value) -> Result<T, UserError> {
    T::deserialize(LenientValue(response)).map_err(|error| {
        UserError::failed("cannot read the server's response")
            .why(error.to_string())
            .remedy("use the CLI of the server's version")
    })
}

struct LenientValue<'de>(&'de Value);

impl<'de> IntoDeserializer<'de, Error> for LenientValue<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Implements methods that pass `$default` to the visitor in place of null.
macro_rules! deserialize_or_default {
    ($visit:ident($default:expr): $($method:ident),+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            if self.0.is_null() { visitor.$visit($default) } else { self.0.$method(visitor) }
        }
    )+};
}

impl<'de> Deserializer<'de> for LenientValue<'de> {
    type Error = Error;

    deserialize_or_default!(visit_bool(false): deserialize_bool);
    deserialize_or_default!(visit_u64(0): deserialize_u32, deserialize_u64, deserialize_i64);
    deserialize_or_default!(visit_f64(0.0): deserialize_f64);
    deserialize_or_default!(visit_str(""): deserialize_string);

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
        if !self.0.is_array() && !self.0.is_null() {
            return self.0.deserialize_seq(visitor);
        }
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
        if !object.is_object() && !object.is_null() {
            return object.deserialize_map(visitor);
        }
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
    use aerodb_api::responses::{IndexDescription, RecoveryState, ScheduledBackups, Topology};
    use serde_json::json;

    use super::*;

    #[test]
    fn responses_of_older_and_newer_servers_are_decoded() {
        let schedule = json!({"keep": {"last": 3, "yearly": 1}});
        let status: ScheduledBackups =
            decode(&json!({"schedule": schedule, "recovery": "new"})).unwrap();
        assert_eq!(status.recovery, Some(RecoveryState::Other));
        assert_eq!(status.schedule.map(|it| (it.keep.last, it.keep.daily)), Some((3, 0)));
        let index = json!({"name": "a", "filter": {"b": 1}, "reference": {"on_delete": "new"}});
        let index: IndexDescription = decode(&index).unwrap();
        assert_eq!((index.name.as_str(), index.entries, index.progress), ("a", 0, None));
        assert!(index.filter.is_some() && index.reference.is_some());
    }

    #[test]
    fn value_of_the_wrong_type_is_an_error() {
        for response in [
            json!("ok"),
            json!([]),
            json!({"term": "4"}),
            json!({"term": -1}),
            json!({"cluster_id": 7}),
            json!({"quorum": true}),
            json!({"quorum": {"ok": "yes"}}),
            json!({"nodes": {"1": {}}}),
            json!({"nodes": [{"lag": {"seconds": "0.5"}}]}),
        ] {
            let error = decode::<Topology>(&response).err().map(|error| error.to_string());
            assert!(error.is_some_and(|text| text.contains("cannot read")), "{response}");
        }
    }
}
