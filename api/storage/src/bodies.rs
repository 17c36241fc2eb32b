//! Bodies of requests: files as streams, and JSON.

use axum::extract::Request;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use http::request::Parts;
use http::{HeaderMap, HeaderName, header};
use multer::{Constraints, Field, Multipart, SizeLimit};
use serde::de::{self, DeserializeOwned};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use super::conditions::WriteConditions;
use super::error::{StorageFailure, StorageResult};
use super::files::FileAccess;
use super::object::StoredObject;
use super::upload::{ObjectProperties, Upload, UploadCompletion};
use aerodb_api_blobs::ChunkList;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;

/// Bytes of a JSON body of this service.
const JSON_BYTES_MAX: usize = 2 << 20;
/// Bytes of a field of a form that is no file.
const FIELD_BYTES_MAX: u64 = 128 << 10;

/// Reads a JSON body, whatever its type is called. One that is empty has no members.
pub(super) async fn read_json<T: DeserializeOwned>(
    state: &ApiState,
    request: Request,
) -> StorageResult<T> {
    let (parts, body) = request.into_parts();
    let body = body::read_body(state, &parts.headers, body, JSON_BYTES_MAX).await?;
    let text = if body.bytes.trim_ascii().is_empty() { b"{}" } else { &body.bytes[..] };
    serde_json::from_slice(text)
        .map_err(|error| StorageFailure::invalid(format!("Could not read the body: {error}")))
}

/// Reads a whole number. Supabase's Python client sends some of them as text.
pub(super) fn number<'de, D: Deserializer<'de>>(from: D) -> std::result::Result<u64, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum NumberOrText {
        Number(u64),
        Text(String),
    }
    let number = match NumberOrText::deserialize(from) {
        Ok(NumberOrText::Number(number)) => Some(number),
        Ok(NumberOrText::Text(text)) => text.parse().ok(),
        Err(_) => None,
    };
    number.ok_or_else(|| de::Error::custom("expected an integer"))
}

/// Stores the file that `request` brings. It is taken to its end also if the client has gone: then
/// its body breaks off, and nothing is left of it.
pub(super) async fn store(
    files: FileAccess,
    bucket: String,
    name: String,
    upsert: bool,
    request: Request,
) -> StorageResult<StoredObject> {
    let (parts, body) = request.into_parts();
    // A `?` in a name that was not encoded.
    let mut params = QueryParams::parse(parts.uri.query())?;
    params.take("token");
    params.finish_with(|_, _| "encode a question mark in an object name as `%3F`".to_owned())?;
    let storing = async move {
        let boundary = form_boundary(content_type(&parts.headers).unwrap_or_default())?;
        let body = body.into_data_stream();
        match boundary {
            Some(boundary) => form(&files, (&bucket, &name), upsert, &parts, body, boundary).await,
            None => raw(&files, (&bucket, &name), upsert, &parts, body).await,
        }
    };
    panics::spawn(storing).await.map_err(Problem::from_join_error)?
}

/// The line between the parts of a form, if `content_type` is that of one. Some clients write signs
/// in it that belong in quotes, such as `/`.
fn form_boundary(content_type: &str) -> StorageResult<Option<String>> {
    let (kind, parameters) = content_type.split_once(';').unwrap_or((content_type, ""));
    if !kind.trim().eq_ignore_ascii_case("multipart/form-data") {
        return Ok(None);
    }
    let parameters = parameters.split(';').filter_map(|one| one.split_once('='));
    let boundary = parameters
        .filter(|(name, _)| name.trim().eq_ignore_ascii_case("boundary"))
        .map(|(_, value)| value.trim().trim_matches('"'))
        .find(|value| !value.is_empty());
    match boundary {
        Some(boundary) => Ok(Some(boundary.to_owned())),
        None => Err(StorageFailure::invalid(
            "The multipart Content-Type has no boundary: let the HTTP client set this header",
        )),
    }
}

async fn raw(
    files: &FileAccess,
    (bucket, name): (&str, &str),
    upsert: bool,
    parts: &Parts,
    mut body: axum::body::BodyDataStream,
) -> StorageResult<StoredObject> {
    let size = text(&parts.headers, &header::CONTENT_LENGTH).and_then(|size| size.parse().ok());
    let metadata = metadata(&parts.headers)?;
    let properties = ObjectProperties {
        content_type: content_type(&parts.headers).map(str::to_owned),
        cache_control: text(&parts.headers, &header::CACHE_CONTROL).map(str::to_owned),
        content_encoding: text(&parts.headers, &header::CONTENT_ENCODING).map(str::to_owned),
        metadata,
        upsert,
        size,
        conditions: WriteConditions::of(&parts.headers),
        ..ObjectProperties::default()
    };
    let upload = files.begin_whole(bucket, name, properties).await?;
    let stored = upload.write_whole(&mut body, upload.bytes_max()).await;
    end(upload, stored).await
}

async fn form(
    files: &FileAccess,
    (bucket, name): (&str, &str),
    upsert: bool,
    parts: &Parts,
    body: axum::body::BodyDataStream,
    boundary: String,
) -> StorageResult<StoredObject> {
    let limits = SizeLimit::new()
        .for_field("cacheControl", FIELD_BYTES_MAX)
        .for_field("contentEncoding", FIELD_BYTES_MAX)
        .for_field("metadata", FIELD_BYTES_MAX);
    let mut form =
        Multipart::with_constraints(body, boundary, Constraints::new().size_limit(limits));
    let mut properties = ObjectProperties {
        cache_control: text(&parts.headers, &header::CACHE_CONTROL).map(str::to_owned),
        upsert,
        conditions: WriteConditions::of(&parts.headers),
        ..ObjectProperties::default()
    };
    let mut begun: Option<(Upload, ChunkList)> = None;
    loop {
        let mut field = match form.next_field().await {
            Ok(Some(field)) => field,
            Ok(None) => break,
            Err(error) => return give_up(begun, broken(&error)).await,
        };
        let is_file = field.file_name().is_some() || field.name().unwrap_or_default().is_empty();
        if !is_file {
            if let Err(failure) = read_field(field, &mut properties).await {
                return give_up(begun, failure).await;
            }
            continue;
        }
        if begun.is_some() {
            return give_up(begun, StorageFailure::invalid("The form must contain only one file"))
                .await;
        }
        properties.content_type = field.content_type().map(ToString::to_string);
        let upload = files.begin_whole(bucket, name, properties.clone()).await?;
        match upload.write_whole(&mut field, upload.bytes_max()).await {
            Ok(chunks) => begun = Some((upload, chunks)),
            Err(failure) => return end(upload, Err(failure)).await,
        }
    }
    let Some((mut upload, chunks)) = begun else {
        return Err(StorageFailure::invalid("The form does not contain a file"));
    };
    // Fields after the file count, too.
    *upload.properties_mut() = properties;
    end(upload, Ok(chunks)).await
}

async fn give_up(
    begun: Option<(Upload, ChunkList)>,
    failure: StorageFailure,
) -> StorageResult<StoredObject> {
    match begun {
        Some((upload, _)) => end(upload, Err(failure)).await,
        None => Err(failure),
    }
}

/// Ends an upload whose content is stored, or gives it up.
async fn end(upload: Upload, stored: StorageResult<ChunkList>) -> StorageResult<StoredObject> {
    let left = upload.clone();
    let failure = match stored {
        Ok(chunks) => {
            match upload
                .finish(UploadCompletion { chunks: Some(chunks), ..UploadCompletion::default() })
                .await
            {
                Ok(object) => return Ok(object),
                Err(failure) => failure,
            }
        }
        Err(failure) => failure,
    };
    if let Err(failure) = left.abort().await {
        tracing::debug!(code = failure.code(), "failed to abort an upload; it will expire");
    }
    Err(failure)
}

async fn read_field(field: Field<'static>, properties: &mut ObjectProperties) -> StorageResult<()> {
    let name = field.name().unwrap_or_default().to_owned();
    let value = match &*name {
        "cacheControl" | "metadata" | "contentType" | "contentEncoding" => {
            field.text().await.map_err(|error| broken(&error))?
        }
        // Whatever else an app keeps in its form.
        _ => return Ok(()),
    };
    match &*name {
        "metadata" => properties.metadata = Some(parsed(&value)?),
        "contentType" => properties.content_type = Some(value),
        "contentEncoding" => properties.content_encoding = Some(value),
        _ if value.bytes().all(|byte| byte.is_ascii_digit()) => {
            properties.cache_control = Some(format!("max-age={value}"));
        }
        _ => properties.cache_control = Some(value),
    }
    Ok(())
}

fn broken(error: &multer::Error) -> StorageFailure {
    StorageFailure::invalid(format!("Could not read the form: {error}"))
}

/// The metadata that a user gives an object by `x-metadata`.
pub(super) fn metadata(headers: &HeaderMap) -> StorageResult<Option<Value>> {
    text(headers, &HeaderName::from_static("x-metadata")).map(decoded).transpose()
}

/// A JSON object as base64.
fn decoded(text: &str) -> StorageResult<Value> {
    let bytes = STANDARD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text));
    let text = bytes.ok().and_then(|bytes| String::from_utf8(bytes).ok());
    parsed(&text.ok_or_else(|| {
        StorageFailure::invalid("x-metadata: expected a base64-encoded JSON object")
    })?)
}

fn parsed(text: &str) -> StorageResult<Value> {
    serde_json::from_str(text).map_err(|error| {
        StorageFailure::invalid(format!("metadata: expected a JSON object: {error}"))
    })
}

fn content_type(headers: &HeaderMap) -> Option<&str> {
    text(headers, &header::CONTENT_TYPE)
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forms_have_any_boundary_that_clients_write() {
        let found = |content_type: &str| form_boundary(content_type).ok().flatten();
        for (content_type, boundary) in [
            ("multipart/form-data; boundary=----a/b+c", "----a/b+c"),
            ("multipart/form-data; charset=utf-8; boundary=\"a b?=\"", "a b?="),
            ("Multipart/Form-Data;Boundary=a", "a"),
        ] {
            assert_eq!(found(content_type).as_deref(), Some(boundary), "{content_type}");
        }
        assert_eq!(found("image/png"), None);
        assert!(form_boundary("image/png; boundary=a").is_ok());
        assert!(form_boundary("multipart/form-data").is_err());
    }
}
