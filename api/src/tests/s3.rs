//! The protocol of S3, with requests signed by hand. Real clients are asked in `cluster-tests`.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use super::*;

fn mac(key: &[u8], text: &str) -> Vec<u8> {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).unwrap();
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().to_vec()
}

/// The text of an element.
fn within(text: &str, element: &str) -> Option<String> {
    let (_, rest) = text.split_once(&format!("<{element}>"))?;
    Some(rest.split_once('<')?.0.to_owned())
}

/// Where a signature of `day` is valid.
fn scope(day: &str) -> String {
    format!("{day}/us-east-1/s3/aws4_request")
}

/// A client with a key.
struct SignedClient<'a> {
    api: &'a TestApi,
    id: String,
    secret: String,
}

impl<'a> SignedClient<'a> {
    async fn new(api: &'a TestApi, key: &str) -> Self {
        let answer = api.send(
            Method::POST,
            "/admin/s3-keys",
            &[("content-type", "application/json")],
            key.to_owned(),
        );
        let made = answer.await.json();
        let text = |name: &str| made[name].as_str().unwrap().to_owned();
        Self { api, id: text("access_key_id"), secret: text("secret_access_key") }
    }

    /// The signature of a request at `time`, as version 4 has it.
    fn signature(&self, time: &str, request: &str) -> String {
        let day = &time[..8];
        let request = hex::encode(Sha256::digest(request));
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{}\n{request}", scope(day));
        let key = mac(format!("AWS4{}", self.secret).as_bytes(), day);
        let key = ["us-east-1", "s3", "aws4_request"].iter().fold(key, |key, part| mac(&key, part));
        hex::encode(mac(&key, &text))
    }

    /// Reads by a URL that is signed for `seconds`.
    async fn read_signed(&self, path: &str, seconds: u64) -> TestResponse {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let credential = format!("{}/{}", self.id, scope(&time[..8])).replace('/', "%2F");
        let query = format!(
            "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={credential}&X-Amz-Date={time}\
             &X-Amz-Expires={seconds}&X-Amz-SignedHeaders=host"
        );
        let path = format!("/storage/v1/s3{path}");
        let request = format!("GET\n{path}\n{query}\nhost:node\n\nhost\nUNSIGNED-PAYLOAD");
        let signature = self.signature(&time, &request);
        let request = Request::get(format!("{path}?{query}&X-Amz-Signature={signature}"));
        let request = request.header("host", "node").body(Body::empty()).unwrap();
        let (parts, body) = self.api.service.answer(request).await.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
        TestResponse { status: parts.status, headers: parts.headers, body }
    }

    async fn send(&self, method: Method, path: &str, body: &'static str) -> TestResponse {
        self.send_with(method, path, &[], body).await
    }

    /// Sends a request that is signed as version 4 has it, with more headers.
    async fn send_with(
        &self,
        method: Method,
        path: &str,
        more: &[(&str, &str)],
        body: &'static str,
    ) -> TestResponse {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let day = &time[..8];
        let hash = hex::encode(Sha256::digest(body));
        let path = format!("/storage/v1/s3{path}");
        let (plain, query) = path.split_once('?').unwrap_or((&path, ""));
        let query = if query.is_empty() || query.contains('=') {
            query.to_owned()
        } else {
            format!("{query}=")
        };
        let mut sent =
            vec![("host", "node"), ("x-amz-content-sha256", &hash), ("x-amz-date", &time)];
        sent.extend(more);
        let mut covered = sent.clone();
        covered.retain(|(name, _)| *name == "host" || name.starts_with("x-amz-"));
        covered.sort_unstable();
        let signed = covered.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(";");
        let headers = covered.iter().map(|(name, value)| format!("{name}:{value}\n"));
        let headers = headers.collect::<Vec<_>>().concat();
        // As the signature has them.
        let mut parameters: Vec<_> = query.split('&').collect();
        parameters.sort_unstable();
        let query = parameters.join("&");
        let request = format!("{method}\n{plain}\n{query}\n{headers}\n{signed}\n{hash}");
        let scope = scope(day);
        let signature = self.signature(&time, &request);
        let credential = format!("Credential={}/{scope}, SignedHeaders={signed}", self.id);
        let authorization = format!("AWS4-HMAC-SHA256 {credential}, Signature={signature}");
        let request = Request::builder().method(method.clone()).uri(&path);
        let request =
            sent.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let request =
            request.header("authorization", authorization).header("content-length", body.len());
        let answer = self.api.service.answer(request.body(body.into()).unwrap()).await;
        let (parts, body) = answer.into_parts();
        let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.unwrap();
        TestResponse { status: parts.status, headers: parts.headers, body }
    }

    /// The status, and the code of an error.
    async fn result(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: &'static str,
    ) -> (u16, String) {
        let answer = self.send_with(method, path, headers, body).await;
        let text = String::from_utf8_lossy(&answer.body).into_owned();
        (answer.status.as_u16(), within(&text, "Code").unwrap_or_default())
    }

    /// Begins an upload in parts, and returns the path of the object with the upload's id.
    async fn begin_parts(&self, path: &str, headers: &[(&str, &str)]) -> String {
        let begun = self.send_with(Method::POST, &format!("{path}?uploads"), headers, "").await;
        let text = String::from_utf8_lossy(&begun.body).into_owned();
        format!("{path}?uploadId={}", within(&text, "UploadId").unwrap())
    }

    async fn check(
        &self,
        method: Method,
        path: &str,
        body: &'static str,
        status: u16,
        within: &str,
    ) -> TestResponse {
        let answer = self.send(method.clone(), path, body).await;
        let text = String::from_utf8_lossy(&answer.body);
        assert!(
            answer.status.as_u16() == status && text.contains(within),
            "{method} {path}: {answer:?}"
        );
        answer
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_keys_sign_requests_for_buckets_and_objects() {
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/b", "", 200, "").await;
    client.check(Method::PUT, "/b", "", 409, "<Code>BucketAlreadyOwnedByYou</Code>").await;
    client.check(Method::GET, "/", "", 200, "<Name>b</Name>").await;
    let put = client.check(Method::PUT, "/b/a/b%20c.txt", "hello", 200, "").await;
    assert_eq!(put.header("etag"), r#""5d41402abc4b2a76b9719d911017c592""#);
    let got = client.check(Method::GET, "/b/a/b%20c.txt", "", 200, "hello").await;
    assert_eq!(
        (got.header("content-length"), got.header("x-content-type-options")),
        ("5", "nosniff")
    );
    client.check(Method::GET, "/b?delimiter=%2F", "", 200, "<Prefix>a/</Prefix>").await;
    client.check(Method::DELETE, "/b", "", 409, "<Code>BucketNotEmpty</Code>").await;
    client.check(Method::GET, "/b/nowhere", "", 404, "<Code>NoSuchKey</Code>").await;
    // The storage API has the same object.
    assert_eq!(api.get("/storage/v1/object/b/a/b%20c.txt").await.body, "hello");

    let reader =
        SignedClient::new(&api, r#"{"name":"reader","buckets":["b"],"read_only":true}"#).await;
    reader.check(Method::GET, "/b/a/b%20c.txt", "", 200, "hello").await;
    reader.check(Method::PUT, "/b/a", "x", 403, "<Code>AccessDenied</Code>").await;
    reader.check(Method::GET, "/other/a", "", 403, "<Code>AccessDenied</Code>").await;
    let stranger = SignedClient { secret: client.secret.clone(), api: &api, id: reader.id.clone() };
    stranger.check(Method::GET, "/", "", 403, "<Code>SignatureDoesNotMatch</Code>").await;
    let unsigned =
        Request::get("/storage/v1/s3/b/a").header("host", "node").body(Body::empty()).unwrap();
    assert_eq!(api.service.answer(unsigned).await.status(), StatusCode::FORBIDDEN);

    api.write(Method::DELETE, &format!("/admin/s3-keys/{}", client.id), "").await;
    client.check(Method::GET, "/", "", 403, "<Code>InvalidAccessKeyId</Code>").await;
    let listed = api.get("/admin/s3-keys").await;
    let text = String::from_utf8_lossy(&listed.body);
    assert!(text.contains(&reader.id) && !text.contains(&reader.secret), "{text}");
    api.end().await;
}

/// As with S3, by which tools tell that they have to sign again.
#[tokio::test(flavor = "multi_thread")]
async fn s3_urls_are_signed_for_a_week_at_most() {
    const WEEK: u64 = 7 * 86_400;
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/b", "", 200, "").await;
    client.check(Method::PUT, "/b/a", "hello", 200, "").await;
    let read = client.read_signed("/b/a", WEEK).await;
    assert_eq!((read.status, &read.body[..]), (StatusCode::OK, &b"hello"[..]));
    for seconds in [WEEK + 1, 100 * 366 * 86_400] {
        let refused = client.read_signed("/b/a", seconds).await;
        let text = String::from_utf8_lossy(&refused.body);
        assert_eq!(refused.status, StatusCode::BAD_REQUEST, "{text}");
        assert!(text.contains("<Code>AuthorizationQueryParametersError</Code>"), "{text}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_parts_count_against_quotas_until_their_upload_ends() {
    let api = TestApi::start().await;
    api.write(Method::POST, "/storage/v1/bucket", r#"{"id":"b","quota_bytes":10}"#).await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    let upload = client.begin_parts("/b/a", &[]).await;
    let part = |number: u8| format!("{upload}&partNumber={number}");
    client.check(Method::PUT, &part(1), "123456", 200, "").await;
    client.check(Method::PUT, &part(2), "12345", 413, "<Code>QuotaExceeded</Code>").await;
    client.check(Method::PUT, "/b/c", "12345", 413, "<Code>QuotaExceeded</Code>").await;
    // What was refused does not count.
    client.check(Method::PUT, &part(2), "1234", 200, "").await;
    client.check(Method::DELETE, &upload, "", 204, "").await;
    client.check(Method::PUT, "/b/c", "1234567890", 200, "").await;
    api.end().await;
}

const OK: (u16, &str) = (200, "");
const FAILED: (u16, &str) = (412, "PreconditionFailed");
const MISSING: (u16, &str) = (404, "NoSuchKey");

fn text(found: &(u16, String)) -> (u16, &str) {
    (found.0, &found.1)
}

/// Of several writers that have read one version, one may replace it: whatever they write with.
#[tokio::test(flavor = "multi_thread")]
async fn s3_conditions_are_decided_with_the_write() {
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/user_files", "", 200, "").await;
    client.check(Method::PUT, "/user_files/source", "copied", 200, "").await;
    let copied = ("x-amz-copy-source", "/user_files/source");
    for round in 0..4 {
        let object = format!("/user_files/{round}");
        let mut uploads = Vec::new();
        for _ in 0..2 {
            let upload = client.begin_parts(&object, &[]).await;
            client.check(Method::PUT, &format!("{upload}&partNumber=1"), "part", 200, "").await;
            uploads.push(upload);
        }
        let parts = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part>\
                     </CompleteMultipartUpload>";
        let race = async |condition: (&str, &str), uploads: &[String]| {
            let conditional = [condition];
            let writes = (0..4).map(|_| client.result(Method::PUT, &object, &conditional, "put"));
            let with_source = [condition, copied];
            let copies = (0..2).map(|_| client.result(Method::PUT, &object, &with_source, ""));
            let ends = uploads
                .iter()
                .map(|upload| client.result(Method::POST, upload, &conditional, parts));
            let (writes, copies, ends) = tokio::join!(
                futures::future::join_all(writes),
                futures::future::join_all(copies),
                futures::future::join_all(ends),
            );
            let mut results = [writes, copies, ends].concat();
            results.sort();
            let expected: Vec<_> =
                std::iter::once(OK).chain((1..results.len()).map(|_| FAILED)).collect();
            let results: Vec<_> = results.iter().map(text).collect();
            assert_eq!(results, expected, "{condition:?}");
        };
        race(("if-none-match", "*"), &uploads[..1]).await;
        let etag = client.check(Method::GET, &object, "", 200, "").await;
        let etag = etag.header("etag").to_owned();
        // Another content, so that the tag of each write differs from this one.
        client.check(Method::PUT, &object, "between", 200, "").await;
        let stale = [("if-match", &*etag)];
        assert_eq!(text(&client.result(Method::PUT, &object, &stale, "x").await), FAILED);
        let etag = client.check(Method::GET, &object, "", 200, "between").await;
        let etag = etag.header("etag").to_owned();
        race(("if-match", &etag), &uploads[1..]).await;
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_deletes_only_what_is_as_the_request_has_it() {
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/b", "", 200, "").await;
    let hello = r#""5d41402abc4b2a76b9719d911017c592""#;
    client.check(Method::PUT, "/b/a", "hello", 200, "").await;
    let delete = async |tag: &str| {
        let deleted = client.result(Method::DELETE, "/b/a", &[("if-match", tag)], "").await;
        (deleted.0, deleted.1)
    };
    assert_eq!(text(&delete("\"0\"").await), FAILED);
    client.check(Method::GET, "/b/a", "", 200, "hello").await;
    assert_eq!(text(&delete(hello).await), (204, ""));
    assert_eq!(text(&delete(hello).await), MISSING);
    assert_eq!(text(&delete("*").await), FAILED);
    // Without a condition nothing needs to be there.
    client.check(Method::DELETE, "/b/a", "", 204, "").await;

    for name in ["a", "b", "c", "d"] {
        client.check(Method::PUT, &format!("/b/{name}"), "hello", 200, "").await;
    }
    let body = "<Delete><Object><Key>a</Key><ETag>\"5d41402abc4b2a76b9719d911017c592\"</ETag>\
                </Object><Object><Key>b</Key><ETag>\"0\"</ETag></Object>\
                <Object><Key>c</Key></Object>\
                <Object><Key>d</Key><VersionId>1</VersionId></Object>\
                <Object><Key>gone</Key><ETag>\"0\"</ETag></Object></Delete>";
    let answer = client.check(Method::POST, "/b?delete", body, 200, "").await;
    let said = String::from_utf8_lossy(&answer.body).into_owned();
    let part = |element: &str| {
        let begins = format!("<{element}>");
        let parts = said.split(&begins).skip(1);
        parts
            .map(|part| (within(part, "Key").unwrap(), within(part, "Code").unwrap_or_default()))
            .map(|(key, code)| format!("{key} {code}").trim().to_owned())
            .collect::<Vec<_>>()
    };
    let (mut deleted, mut refused) = (part("Deleted"), part("Error"));
    deleted.sort();
    refused.sort();
    // A deleted object is followed by others, whose codes are not its own.
    let deleted: Vec<_> = deleted.iter().map(|one| one.split(' ').next().unwrap()).collect();
    assert_eq!(deleted, ["a", "c"], "{said}");
    assert_eq!(refused, ["b PreconditionFailed", "d NotImplemented", "gone NoSuchKey"], "{said}");
    for (name, status) in [("a", 404), ("b", 200), ("c", 404), ("d", 200)] {
        client.check(Method::GET, &format!("/b/{name}"), "", status, "").await;
    }
    api.end().await;
}

/// A file that its owner believes encrypted, locked or shared must not be stored as any other.
#[tokio::test(flavor = "multi_thread")]
async fn s3_refuses_features_that_are_not_there() {
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/private", "", 200, "").await;
    let public = [("x-amz-acl", "public-read")];
    assert_eq!(text(&client.result(Method::PUT, "/public", &public, "").await), OK);
    let refused = (501, "NotImplemented");
    for (name, value) in [
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        ("x-amz-server-side-encryption", "aws:kms"),
        ("x-amz-tagging", "a=b"),
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-acl", "public-read"),
        ("x-amz-acl", "authenticated-read"),
        ("x-amz-grant-read", "id=1"),
        ("x-amz-website-redirect-location", "/a"),
    ] {
        let found = client.result(Method::PUT, "/private/a", &[(name, value)], "secret").await;
        assert_eq!(text(&found), refused, "{name}: {value}");
        let found = client.result(Method::POST, "/private/a?uploads", &[(name, value)], "").await;
        assert_eq!(text(&found), refused, "{name}: {value}");
    }
    client.check(Method::GET, "/private/a", "", 404, "").await;
    assert_eq!(text(&client.result(Method::PUT, "/public/a", &public, "all").await), OK);
    // A key learns nothing of other buckets.
    let other = SignedClient::new(&api, r#"{"name":"other","buckets":["other"]}"#).await;
    for object in ["/public/a", "/private/a"] {
        let found = other.result(Method::PUT, object, &public, "x").await;
        assert_eq!(text(&found), (403, "AccessDenied"), "{object}");
    }
    let usual = [
        ("x-amz-acl", "private"),
        ("x-amz-storage-class", "STANDARD"),
        ("x-amz-server-side-encryption", "AES256"),
        ("x-amz-sdk-checksum-algorithm", "CRC32"),
        ("x-amz-checksum-crc32", "NhCmhg=="),
    ];
    assert_eq!(text(&client.result(Method::PUT, "/private/a", &usual, "hello").await), OK);
    client.check(Method::GET, "/private/a?versionId=null", "", 200, "hello").await;
    client.check(Method::GET, "/private/a?versionId=1", "", 501, "NotImplemented").await;
    client.check(Method::DELETE, "/private/a?versionId=1", "", 501, "NotImplemented").await;
    client.check(Method::GET, "/private/a", "", 200, "hello").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_compares_checksums_of_objects_in_parts() {
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/user_files", "", 200, "").await;
    client.check(Method::PUT, "/user_files/source", "hello", 200, "").await;
    let parts = "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber></Part><Part>\
                 <PartNumber>2</PartNumber></Part></CompleteMultipartUpload>";
    // Of all bytes: `hellohello`.
    let (crc32, full) = ("x-amz-checksum-crc32", "9YyXaA==");
    for (began_with, sent, expected) in [
        (&[][..], &[(crc32, full)][..], OK),
        (&[], &[(crc32, "NhCmhg==")], (400, "BadDigest")),
        (&[("x-amz-checksum-type", "FULL_OBJECT")], &[(crc32, full)], OK),
        (
            &[("x-amz-checksum-type", "COMPOSITE"), ("x-amz-checksum-algorithm", "CRC32")],
            &[(crc32, full)],
            (400, "BadDigest"),
        ),
        (
            &[("x-amz-checksum-type", "COMPOSITE")],
            &[("x-amz-checksum-type", "FULL_OBJECT")],
            (400, "BadDigest"),
        ),
        (&[], &[("x-amz-checksum-sha256", "AAAA")], (400, "InvalidRequest")),
        (
            &[("x-amz-checksum-algorithm", "SHA256")],
            &[("x-amz-checksum-sha256", "AAAA-2")],
            (400, "BadDigest"),
        ),
    ] {
        let upload = client.begin_parts("/user_files/a", began_with).await;
        client.check(Method::PUT, &format!("{upload}&partNumber=1"), "hello", 200, "").await;
        let second = format!("{upload}&partNumber=2");
        let copy = ("x-amz-copy-source", "/user_files/source");
        let beyond = [copy, ("x-amz-copy-source-range", "bytes=0-5")];
        let refused = client.result(Method::PUT, &second, &beyond, "").await;
        assert_eq!(text(&refused), (416, "InvalidRange"));
        let other = [copy, ("x-amz-copy-source-if-match", "\"0\"")];
        assert_eq!(text(&client.result(Method::PUT, &second, &other, "").await), FAILED);
        let whole = [copy, ("x-amz-copy-source-range", "bytes=0-4")];
        assert_eq!(text(&client.result(Method::PUT, &second, &whole, "").await), OK);
        let done = client.result(Method::POST, &upload, sent, parts).await;
        assert_eq!(text(&done), expected, "{began_with:?} {sent:?}");
        // The client has lost the answer, and asks again.
        let again = client.result(Method::POST, &upload, sent, parts).await;
        assert_eq!(text(&again), expected, "{began_with:?} {sent:?}");
    }
    client.check(Method::GET, "/user_files/a", "", 200, "hellohello").await;
    let upload =
        client.begin_parts("/user_files/b", &[("x-amz-checksum-algorithm", "CRC32")]).await;
    client.check(Method::PUT, &format!("{upload}&partNumber=1"), "oh ", 200, "").await;
    client.check(Method::PUT, &format!("{upload}&partNumber=2"), "hello", 200, "").await;
    client.check(Method::POST, &upload, parts, 200, "").await;
    let mode = [("x-amz-checksum-mode", "ENABLED")];
    let part = client.send_with(Method::GET, "/user_files/b?partNumber=2", &mode, "").await;
    assert_eq!((part.status.as_u16(), &part.body[..]), (206, &b"hello"[..]));
    assert_eq!(part.headers["x-amz-mp-parts-count"], "2");
    assert_eq!(part.headers[crc32], "NhCmhg==");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limits_slow_s3_clients_down() {
    let api = TestApi::start().await;
    let client = SignedClient::new(&api, r#"{"name":"all"}"#).await;
    client.check(Method::PUT, "/b", "", 200, "").await;
    api.set_rate_limit("files", &rate_limits::rule("bucket", "b", &[], 2)).await;
    client.check(Method::PUT, "/b/a", "hello", 200, "").await;
    client.check(Method::GET, "/b/a", "", 200, "hello").await;
    for method in [Method::GET, Method::PUT, Method::DELETE] {
        let response = client.check(method, "/b/a", "", 429, "<Code>SlowDown</Code>").await;
        rate_limits::assert_limited(&response);
    }
    api.end().await;
}
