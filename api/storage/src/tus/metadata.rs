//! `Upload-Metadata`: what a client says of the file.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::object::StoredObject;

/// Upload metadata as sent by supabase-js and tus-js-client.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TusMetadata {
    pub(super) bucket: Option<String>,
    pub(super) name: Option<String>,
    pub(super) content_type: Option<String>,
    pub(super) cache_control: Option<String>,
    /// The user's own, a JSON object.
    pub(super) metadata: Option<Value>,
}

impl TusMetadata {
    /// What a client could have said of `object`.
    pub(super) fn of(object: &StoredObject) -> Self {
        Self {
            bucket: Some(object.bucket_id.clone()),
            name: Some(object.name.clone()),
            content_type: Some(object.content_type.clone()),
            cache_control: Some(object.cache_control.clone()),
            metadata: Some(object.metadata.clone()).filter(Value::is_object),
        }
    }

    /// Reads `bucketName YXZhdGFycw==,objectName …`. Other keys are ignored, as TUS allows any.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut read = Self::default();
        for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
            let (key, value) = pair.split_once(' ').unwrap_or((pair, ""));
            let place = match key {
                "bucketName" => &mut read.bucket,
                "objectName" => &mut read.name,
                "contentType" => &mut read.content_type,
                "cacheControl" => &mut read.cache_control,
                "metadata" => {
                    let text = decode(key, value)?;
                    let value = serde_json::from_str(&text).ok().filter(Value::is_object);
                    read.metadata = Some(value.ok_or("metadata: expected a JSON object")?);
                    continue;
                }
                _ => continue,
            };
            *place = Some(decode(key, value)?).filter(|value| !value.is_empty());
        }
        // Clients send seconds, as in the form of `POST /object`.
        read.cache_control = read
            .cache_control
            .map(|text| if is_seconds(&text) { format!("max-age={text}") } else { text });
        Ok(read)
    }
}

fn is_seconds(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

impl fmt::Display for TusMetadata {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let metadata = self.metadata.as_ref().map(Value::to_string);
        let cache_control = self.cache_control.as_ref().map(|text| {
            text.strip_prefix("max-age=").filter(|age| is_seconds(age)).unwrap_or(text).to_owned()
        });
        let pairs = [
            ("bucketName", &self.bucket),
            ("objectName", &self.name),
            ("contentType", &self.content_type),
            ("cacheControl", &cache_control),
            ("metadata", &metadata),
        ];
        let given = pairs.iter().filter_map(|(key, value)| Some((key, value.as_ref()?)));
        for (at, (key, value)) in given.enumerate() {
            let comma = if at == 0 { "" } else { "," };
            write!(f, "{comma}{key} {}", STANDARD.encode(value))?;
        }
        Ok(())
    }
}

fn decode(key: &str, value: &str) -> Result<String, String> {
    let bytes = STANDARD.decode(value.trim()).map_err(|_| format!("{key}: invalid base64"))?;
    String::from_utf8(bytes).map_err(|_| format!("{key}: invalid UTF-8"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tus_metadata_is_parsed() {
        let pair = |key: &str, value: &str| format!("{key} {}", STANDARD.encode(value));
        let text = [
            pair("bucketName", "avatars"),
            pair("objectName", "ä/1.png"),
            pair("contentType", "image/png"),
            pair("cacheControl", "3600"),
            pair("metadata", r#"{"a":1}"#),
            "filename".to_owned(),
        ];
        let read = TusMetadata::parse(&text.join(",")).unwrap();
        let expected = TusMetadata {
            bucket: Some("avatars".into()),
            name: Some("ä/1.png".into()),
            content_type: Some("image/png".into()),
            cache_control: Some("max-age=3600".into()),
            metadata: Some(json!({"a": 1})),
        };
        assert_eq!(read, expected);
        assert_eq!(format!("{read},filename"), text.join(","));
        assert_eq!(TusMetadata::parse("").unwrap(), TusMetadata::default());
        for bad in ["bucketName ?", "objectName /w==", "metadata MQ=="] {
            assert!(TusMetadata::parse(bad).is_err(), "{bad}");
        }
    }
}
