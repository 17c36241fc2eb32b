//! `/storage/v1/s3`: buckets and objects in the protocol of S3, for any tool that speaks it. The
//! crate `s3s` reads requests and writes answers.
//!
//! A client signs the whole path, and `s3s` takes the first part of a path for the bucket. So a
//! request passes through it twice: first with its whole path, which checks the signature and
//! decodes the body, then without the path of this service.

mod buckets;
mod complete;
mod copy_source;
mod digests;
mod error;
pub(crate) mod keys;
mod list;
mod multipart;
mod object_checksums;
mod object_parts;
mod objects;
mod operations;
pub(crate) mod parts;
mod unsupported;
mod uploads;
mod versions;

use std::net::IpAddr;
use std::sync::Arc;

use async_trait::async_trait;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, Uri, header};
use s3s::auth::{S3Auth, SecretKey};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::route::S3Route;
use s3s::service::S3ServiceBuilder;
use s3s::validation::NameValidation;
use s3s::{S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, s3_error};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::conditions::WriteConditions;
use crate::files::FileAccess;
use aerodb_api_core::rate_limits::RateLimitClient;
use aerodb_api_core::request::params::pairs;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::address;
use aerodb_api_http::budget::{self, BudgetCaller};
use aerodb_api_http::error::Problem;
use aerodb_api_http::path_prefix::{ClientPathPrefix, restored};
use aerodb_api_http::response::untrusted;
use aerodb_api_http::streams::unbuffered;
use copy_source::CopiedObject;
use digests::AnnouncedChecksums;
use error::refusal;
use keys::S3SigningKey;
use operations::S3Operations;

pub(crate) use keys::routes as key_routes;

/// The path of this service: the endpoint that tools are given.
const PATH: &str = "/storage/v1/s3";
/// Region in answers. Requests may name any.
const REGION: &str = "us-east-1";
/// How long a signed URL is good at most: a week, as with S3.
const SIGNED_SECONDS_MAX: u64 = 7 * 86_400;
/// By how much the clock of a client may be ahead, which `s3s` allows, too.
const SKEW_SECONDS_MAX: u64 = 900;

/// The routes. Requests are signed, not sent with a key.
pub(crate) fn open_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(buckets))
        .route("/storage/v1/s3/", axum::routing::get(buckets))
        .routes(routes!(get, put, post, delete))
}

/// Whether `path` belongs to the S3 API.
pub fn is_s3_path(path: &str) -> bool {
    path.strip_prefix(PATH).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns `problem` as the XML that S3 clients read.
pub fn render_s3_error(problem: Problem) -> Response {
    refused(refusal(problem.into()))
}

/// Lists buckets through the S3 API. All S3 requests must be signed with a key from
/// `/admin/s3-keys`.
#[utoipa::path(
    get, path = "/storage/v1/s3", tag = "storage", operation_id = "s3Buckets", security(()),
    responses((status = 200, description = "An S3 `ListBuckets` response", content_type = "application/xml", body = String))
)]
async fn buckets(State(state): State<ApiState>, request: Request) -> Response {
    answer(state, request).await
}

/// Reads a bucket or object through the S3 API.
#[utoipa::path(
    get, path = "/storage/v1/s3/{*path}", tag = "storage", operation_id = "s3Get", security(()),
    params(("path" = String, Path, description = "The bucket name, optionally followed by an object key")),
    responses((status = 200, description = "An S3 response", content_type = "application/xml", body = String))
)]
async fn get(State(state): State<ApiState>, request: Request) -> Response {
    answer(state, request).await
}

/// Creates a bucket, or uploads an object or part, through the S3 API.
#[utoipa::path(
    put, path = "/storage/v1/s3/{*path}", tag = "storage", operation_id = "s3Put", security(()),
    params(("path" = String, Path, description = "The bucket name, optionally followed by an object key")),
    responses((status = 200, description = "An S3 response", content_type = "application/xml", body = String))
)]
async fn put(State(state): State<ApiState>, request: Request) -> Response {
    answer(state, request).await
}

/// Creates or completes a multipart upload, or deletes multiple objects, through the S3 API.
#[utoipa::path(
    post, path = "/storage/v1/s3/{*path}", tag = "storage", operation_id = "s3Post", security(()),
    params(("path" = String, Path, description = "The bucket name, optionally followed by an object key")),
    responses((status = 200, description = "An S3 response", content_type = "application/xml", body = String))
)]
async fn post(State(state): State<ApiState>, request: Request) -> Response {
    answer(state, request).await
}

/// Deletes a bucket or object, or aborts a multipart upload, through the S3 API.
#[utoipa::path(
    delete, path = "/storage/v1/s3/{*path}", tag = "storage", operation_id = "s3Delete", security(()),
    params(("path" = String, Path, description = "The bucket name, optionally followed by an object key")),
    responses((status = 204, description = "An S3 response"))
)]
async fn delete(State(state): State<ApiState>, request: Request) -> Response {
    answer(state, request).await
}

async fn answer(state: ApiState, mut request: Request) -> Response {
    if is_form(&request) {
        return refused(s3_error!(
            NotImplemented,
            "browser-based POST uploads are not supported: use a presigned PUT URL instead"
        ));
    }
    if lasts_too_long(request.uri(), state.now_ms() / 1_000) {
        return refused(s3_error!(
            AuthorizationQueryParametersError,
            "a presigned URL can be valid for at most {SIGNED_SECONDS_MAX} seconds (one week)"
        ));
    }
    let mut service = configure_service(NoOperations);
    service.set_auth(S3Secrets(state.clone()));
    let (signed, before) = match signed_path(&request) {
        Ok(signed) => signed,
        Err(error) => return refused(error),
    };
    *request.uri_mut() = signed;
    let proxies = &state.options().trusted_proxies;
    let address = address::client(request.extensions(), request.headers(), proxies);
    service.set_route(SignedRoute { state, before, address });
    match service.build().call(request.map(s3s::Body::http_body_unsync)).await {
        // Never compressed: tools compare lengths. And a signed URL can be opened as a page.
        Ok(answer) => untrusted(unbuffered(answer.map(Body::new))),
        Err(error) => {
            Problem::internal(format!("failed to build the S3 response: {error:?}")).into_response()
        }
    }
}

/// The URL of a request as its client has signed it, and what its path has before the bucket.
fn signed_path(request: &Request) -> S3Result<(Uri, String)> {
    let uri = request.uri();
    // A URL that boto3 signs by the second version, its default, is signed without this path.
    if is_signed_by_v2(uri) {
        return Ok((behind(PATH, uri)?, String::new()));
    }
    let Some(prefix) = request.extensions().get::<ClientPathPrefix>() else {
        return Ok((uri.clone(), PATH.to_owned()));
    };
    let signed =
        restored(uri, prefix).ok_or_else(|| s3_error!(InvalidURI, "invalid request path"))?;
    Ok((signed, [&*prefix.0, PATH].concat()))
}

fn refused(error: S3Error) -> Response {
    match error.to_http_response() {
        Ok(answer) => answer.map(Body::new),
        Err(error) => Problem::internal(format!("failed to build the S3 error response: {error}"))
            .into_response(),
    }
}

/// Whether a browser sends a form: all of its file would be in memory.
fn is_form(request: &Request) -> bool {
    let content_type =
        request.headers().get(header::CONTENT_TYPE).map(HeaderValue::as_bytes).unwrap_or_default();
    request.method() == Method::POST
        && content_type.to_ascii_lowercase().starts_with(b"multipart/form-data")
}

/// Whether the parameters of `uri` are a signature of the second version.
fn is_signed_by_v2(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|part| part.starts_with("AWSAccessKeyId="))
}

/// Whether `uri` is signed for a longer time than a signed URL may be good.
fn lasts_too_long(uri: &Uri, now_seconds: u64) -> bool {
    let is_v2 = is_signed_by_v2(uri);
    uri.query().unwrap_or_default().split('&').any(|part| {
        // What cannot be read is refused with the signature.
        let pair = pairs(Some(part)).ok().and_then(|pairs| pairs.into_iter().next());
        let Some((name, value)) = pair else { return false };
        let seconds_max = match name.as_str() {
            "X-Amz-Expires" => SIGNED_SECONDS_MAX,
            // The time of the end. When the URL was signed is not known.
            "Expires" if is_v2 => now_seconds + SIGNED_SECONDS_MAX + SKEW_SECONDS_MAX,
            _ => return false,
        };
        value.parse::<u64>().is_ok_and(|seconds| seconds > seconds_max)
    })
}

/// `uri` without `before`, with which its path begins.
fn behind(before: &str, uri: &Uri) -> S3Result<Uri> {
    let path = uri.path().strip_prefix(before).filter(|path| !path.is_empty()).unwrap_or("/");
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    format!("{path}{query}").parse().map_err(|_| s3_error!(InvalidURI, "invalid request path"))
}

/// The settings that both passes share.
fn configure_service(operations: impl S3) -> S3ServiceBuilder {
    let mut config = S3Config::default();
    // Uploads pass through a custom route, and the limits of their bucket apply.
    config.custom_route_max_body_size = None;
    config.put_object_max_size = None;
    // boto3 presigns URLs with this version by default.
    config.enable_sig_v2 = true;
    // That version does not sign `x-id`, so the holder of a URL could choose its operation.
    config.operation_id_routing = false;
    // CloudFront adds this header.
    config.unsigned_amz_header_allowlist = vec!["x-amz-cf-id".to_owned()];
    let mut service = S3ServiceBuilder::new(operations);
    service.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
    service.set_validation(AnyBucketName);
    service
}

/// The first pass has no operations.
struct NoOperations;

impl S3 for NoOperations {}

/// The secrets that requests are signed with.
struct S3Secrets(ApiState);

#[async_trait]
impl S3Auth for S3Secrets {
    async fn get_secret_key(&self, access_key: &str) -> S3Result<SecretKey> {
        Ok(find_key(&self.0, access_key).await?.secret().into())
    }
}

async fn find_key(state: &ApiState, id: &str) -> S3Result<S3SigningKey> {
    let found = S3SigningKey::find(state, id).await.map_err(|problem| refusal(problem.into()))?;
    found.ok_or_else(|| {
        s3_error!(InvalidAccessKeyId, "S3 key {id:?} not found: list keys at /admin/s3-keys")
    })
}

/// Where every request whose signature is right goes on.
struct SignedRoute {
    state: ApiState,
    /// With what paths begin.
    before: String,
    /// The IP address of the client.
    address: Option<IpAddr>,
}

#[async_trait]
impl S3Route for SignedRoute {
    fn is_match(&self, _: &Method, _: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        true
    }

    async fn call(&self, request: S3Request<s3s::Body>) -> S3Result<S3Response<s3s::Body>> {
        let Some(credentials) = &request.credentials else { return Err(s3_error!(AccessDenied)) };
        let key = find_key(&self.state, &credentials.access_key).await?;
        let meter = self.state.meter_for_client(|| RateLimitClient::s3_key(key.id(), self.address));
        let meter = meter.map_err(|problem| refusal(problem.into()))?;
        budget::charge_to(BudgetCaller::Service(credentials.access_key.as_str().into()));
        // Only version 4 names a region.
        let version =
            if request.region.is_some() { SignatureVersion::V4 } else { SignatureVersion::V2 };
        let mut inner = http::Request::new(request.input);
        *inner.method_mut() = request.method;
        (*inner.uri_mut(), *inner.headers_mut()) =
            unsigned(&behind(&self.before, &request.uri)?, request.headers, version)?;
        let announced = AnnouncedChecksums::of(inner.headers(), request.trailing_headers);
        let files = FileAccess::trusted(&self.state, None).with_exact_names();
        let (path, query) = (inner.uri().path(), inner.uri().query().unwrap_or_default());
        unsupported::refuse(&files, &key, path, query, inner.headers()).await?;
        let conditions = WriteConditions::of(inner.headers());
        let copied = CopiedObject::take(inner.headers_mut())?;
        let service =
            configure_service(S3Operations { files, key, meter, announced, conditions, copied });
        let answered = service.build().call(inner).await;
        let answer = answered
            .map_err(|error| S3Error::with_source(S3ErrorCode::InternalError, error.into()))?;
        let (parts, body) = answer.into_parts();
        Ok(S3Response {
            output: body,
            status: Some(parts.status),
            headers: parts.headers,
            extensions: parts.extensions,
        })
    }
}

/// Buckets have other names than those of AWS, too. One that cannot be is refused when it is made.
struct AnyBucketName;

impl NameValidation for AnyBucketName {
    fn validate_bucket_name(&self, name: &str) -> bool {
        !name.is_empty()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum SignatureVersion {
    /// Covers the `x-amz-` headers, but no parameters with such names.
    V2,
    V4,
}

/// A request without its signature.
fn unsigned(
    uri: &Uri,
    mut headers: HeaderMap,
    version: SignatureVersion,
) -> S3Result<(Uri, HeaderMap)> {
    headers.remove(header::AUTHORIZATION);
    // How the body was sent is no property of the object.
    let encoding = headers.remove(header::CONTENT_ENCODING);
    let encoding = encoding.as_ref().and_then(|value| value.to_str().ok()).unwrap_or_default();
    let encoding: Vec<_> = encoding
        .split(',')
        .map(str::trim)
        .filter(|one| !matches!(*one, "" | "aws-chunked"))
        .collect();
    if let (false, Ok(encoding)) = (encoding.is_empty(), HeaderValue::try_from(encoding.join(",")))
    {
        headers.insert(header::CONTENT_ENCODING, encoding);
    }
    let mut kept = Vec::new();
    for part in uri.query().unwrap_or_default().split('&').filter(|part| !part.is_empty()) {
        let name = part.split('=').next().unwrap_or_default();
        if matches!(name, "Signature" | "AWSAccessKeyId" | "Expires") {
            continue;
        }
        let Some(rest) = name.to_ascii_lowercase().strip_prefix("x-amz-").map(str::to_owned) else {
            kept.push(part);
            continue;
        };
        // A signed URL can bring headers as parameters. The checksum in one is that of an empty
        // body: the client did not have another when it signed.
        if version == SignatureVersion::V4
            && !SIGNATURE.contains(&&*rest)
            && !rest.contains("checksum")
        {
            let pair = pairs(Some(part)).ok().and_then(|pairs| pairs.into_iter().next());
            let header = pair.and_then(|(name, value)| {
                Some((
                    HeaderName::from_bytes(name.as_bytes()).ok()?,
                    HeaderValue::from_bytes(value.as_bytes()).ok()?,
                ))
            });
            let (name, value) = header.ok_or_else(|| {
                s3_error!(InvalidArgument, "{name}: invalid header name or value")
            })?;
            headers.entry(name).or_insert(value);
        }
    }
    let path = uri.path();
    let target =
        if kept.is_empty() { path.to_owned() } else { format!("{path}?{}", kept.join("&")) };
    let uri = target.parse().map_err(|_| s3_error!(InvalidURI, "invalid request path"))?;
    Ok((uri, headers))
}

/// Parameters that sign a URL, behind `X-Amz-`.
const SIGNATURE: [&str; 8] = [
    "algorithm",
    "content-sha256",
    "credential",
    "date",
    "expires",
    "security-token",
    "signature",
    "signedheaders",
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signed_url_is_good_for_a_week_at_most() {
        const NOW: u64 = 1_700_000_000;
        let v2 = |seconds: u64| format!("AWSAccessKeyId=a&Signature=b&Expires={}", NOW + seconds);
        for (query, expected) in [
            ("X-Amz-Expires=604800".to_owned(), false),
            ("X-Amz-Expires=604801".to_owned(), true),
            ("X-Amz-Signature=b&X-Amz-%45xpires=3155760000".to_owned(), true),
            (v2(604_800), false),
            (v2(606_000), true),
            // A parameter of an operation, not of a signature.
            ("Expires=99999999999".to_owned(), false),
            (String::new(), false),
        ] {
            let uri = format!("/storage/v1/s3/b/a?{query}").parse().unwrap();
            assert_eq!(lasts_too_long(&uri, NOW), expected, "{query}");
        }
    }

    #[test]
    fn s3_request_loses_its_path_prefix_and_signature() {
        let check = |uri: &str| {
            let headers = HeaderMap::from_iter([
                (header::AUTHORIZATION, HeaderValue::from_static("AWS4-HMAC-SHA256 x")),
                (header::CONTENT_ENCODING, HeaderValue::from_static("aws-chunked, gzip")),
            ]);
            let (uri, headers) = unsigned(
                &behind(PATH, &uri.parse().unwrap()).unwrap(),
                headers,
                SignatureVersion::V4,
            )
            .unwrap();
            assert!(
                !headers.contains_key(header::AUTHORIZATION)
                    && headers[header::CONTENT_ENCODING] == "gzip"
            );
            let user = headers.get("x-amz-meta-a").map(|value| value.to_str().unwrap().to_owned());
            (uri.to_string(), user)
        };
        assert_eq!(check("/storage/v1/s3"), ("/".into(), None));
        assert_eq!(check("/storage/v1/s3/?x-id=ListBuckets"), ("/?x-id=ListBuckets".into(), None));
        assert_eq!(
            check("/storage/v1/s3/b/a%2Fb%20c?uploads"),
            ("/b/a%2Fb%20c?uploads".into(), None)
        );
        let signed = "X-Amz-Algorithm=AWS4&X-Amz-Signature=ab&X-Amz-Expires=9&x-amz-checksum-crc32=AA%3D&x-amz-meta-a=x%20y";
        let signed = format!("/storage/v1/s3/b/c?{signed}&partNumber=2");
        assert_eq!(check(&signed), ("/b/c?partNumber=2".into(), Some("x y".into())));
    }
}
