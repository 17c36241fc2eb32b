//! Quotas while uploads last.

use aerodb_api_blobs::{UPLOADS, UploadId};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::channel::mpsc;
use serde_json::json;

use super::*;

const RESUMABLE: &str = "/storage/v1/upload/resumable";

impl TestApi {
    async fn with_quota(bytes: u64) -> Self {
        let api = Self::start().await;
        let bucket = json!({ "id": "b", "quota_bytes": bytes });
        api.write(Method::POST, "/storage/v1/bucket", bucket.to_string()).await;
        api
    }

    /// Uploads a file of `bytes` in one request, and returns the code of a refusal.
    async fn upload_whole(&self, name: &str, bytes: usize) -> String {
        let path = format!("/storage/v1/object/b/{name}");
        let length = ("content-length", &*bytes.to_string());
        let answer = self.send(Method::POST, &path, &[length], vec![7; bytes]).await;
        answer.json()["code"].as_str().unwrap_or_default().to_owned()
    }

    /// Begins a resumable upload, and says where it is.
    async fn begin_resumable(&self, name: &str, length: (&str, &str)) -> TestResponse {
        let (bucket, name) = (STANDARD.encode("b"), STANDARD.encode(name));
        let metadata = format!("bucketName {bucket},objectName {name}");
        let headers = [length, ("upload-metadata", &metadata)];
        self.send(Method::POST, RESUMABLE, &headers, Body::empty()).await
    }

    async fn resume(&self, place: &str, offset: &str, bytes: usize) -> u16 {
        let kind = ("content-type", "application/offset+octet-stream");
        let headers = [kind, ("upload-offset", offset)];
        self.send(Method::PATCH, place, &headers, vec![7; bytes]).await.status.as_u16()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn resumable_uploads_count_against_quotas_until_they_end() {
    let api = TestApi::with_quota(100).await;
    let begun = api.begin_resumable("a", ("upload-length", "80")).await;
    let place = begun.header("location").to_owned();
    assert_eq!(api.upload_whole("early", 10).await, "", "nothing has arrived yet");
    assert_eq!(api.resume(&place, "0", 60).await, 204);
    assert_eq!(api.upload_whole("b", 31).await, "QuotaExceeded");
    assert_eq!(api.begin_resumable("b", ("upload-length", "31")).await.status.as_u16(), 413);
    assert_eq!(api.upload_whole("b", 20).await, "");

    // One whose length is not known is given up once it is too long.
    let begun = api.begin_resumable("c", ("upload-defer-length", "1")).await;
    let other = begun.header("location").to_owned();
    assert_eq!(api.resume(&other, "0", 5).await, 204);
    assert_eq!(api.resume(&other, "5", 6).await, 413);
    assert_eq!(api.send(Method::HEAD, &other, &[], Body::empty()).await.status.as_u16(), 404);

    assert_eq!(api.send(Method::DELETE, &place, &[], Body::empty()).await.status.as_u16(), 204);
    assert_eq!(api.upload_whole("d", 70).await, "");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_uploads_count_no_longer() {
    let api = TestApi::with_quota(100).await;
    let begun = api.begin_resumable("a", ("upload-length", "80")).await;
    let place = begun.header("location").to_owned();
    assert_eq!(api.resume(&place, "0", 60).await, 204);
    assert_eq!(api.upload_whole("b", 60).await, "QuotaExceeded");
    let id: UploadId = place.rsplit('/').next().unwrap().parse().unwrap();
    let past = json!({ "$set": { "expires_at": "2020-01-01T00:00:00Z" } });
    let write = SystemWrite::new().patch(&UPLOADS, &id.document.simple().to_string(), &past);
    api.state.write_as_service(write.unwrap(), None).await.unwrap();
    let freed = async {
        while !api.upload_whole("b", 60).await.is_empty() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(PATIENCE, freed).await.expect("its bytes are given back");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_of_one_request_count_against_quotas_as_they_arrive() {
    let api = TestApi::with_quota(100).await;
    let (mut sender, body) = mpsc::channel::<Result<Bytes, std::convert::Infallible>>(1);
    // 10 bytes as JSON.
    let metadata = json!({ "a": "bc" });
    let encoded = STANDARD.encode(metadata.to_string());
    let headers = [("content-length", "50"), ("x-metadata", &*encoded)];
    let path = "/storage/v1/object/b/slow";
    let slow = api.send(Method::POST, path, &headers, Body::from_stream(body));
    let others = async {
        let is_counted = || {
            let view = api.state.local().unwrap();
            let uploads = view.system_collection(UPLOADS.name)?;
            let found = view.list(&uploads, &ListQuery::of(1), &|| false).unwrap();
            let upload: Value = serde_json::from_slice(found.items.first()?).unwrap();
            assert!(upload["properties"]["metadata"].is_null(), "only the object stores it");
            upload["arriving_bytes"].as_u64().filter(|bytes| *bytes > 0)
        };
        let waiting = async {
            while is_counted().is_none() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, waiting).await.expect("the slow one counts");
        assert_eq!(api.upload_whole("b", 50).await, "QuotaExceeded");
        assert_eq!(api.upload_whole("b", 40).await, "");
        sender.try_send(Ok(vec![7; 50].into())).unwrap();
        drop(sender);
    };
    assert_eq!(tokio::join!(slow, others).0.status.as_u16(), 200);
    assert_eq!(api.get("/storage/v1/object/info/b/slow").await.json()["metadata"], metadata);

    // What is only announced keeps no room from others.
    let roomy = TestApi::with_quota(100 << 20).await;
    let (sender, body) = mpsc::channel::<Result<Bytes, std::convert::Infallible>>(1);
    let headers = [("content-length", "94371840")];
    let stalled = roomy.send(Method::POST, path, &headers, Body::from_stream(body));
    let other = async {
        assert_eq!(roomy.upload_whole("b", 12 << 20).await, "");
        drop(sender);
    };
    assert_eq!(tokio::join!(stalled, other).0.status.as_u16(), 400);
    roomy.end().await;

    // Of those that come at one time, as many succeed as there is room for.
    let api_of_many = TestApi::with_quota(100).await;
    let names: Vec<String> = (0..10).map(|n| n.to_string()).collect();
    let many = names.iter().map(|name| api_of_many.upload_whole(name, 30));
    let refused = futures::future::join_all(many).await;
    assert_eq!(refused.iter().filter(|code| code.is_empty()).count(), 3, "{refused:?}");
    api_of_many.end().await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_uploads_of_a_user_count_in_all_buckets() {
    let api = TestApi::with_quota(1 << 30).await;
    api.write(Method::POST, "/storage/v1/bucket", r#"{"id":"other"}"#).await;
    api.done("PATCH", "/admin/storage", Some(KEY), &json!({ "quota_bytes": 100 })).await;
    let all = json!({ "name": "all", "operation": "all", "roles": ["authenticated"], "using": {} });
    api.done("POST", "/admin/collections/_objects/policies", Some(KEY), &all).await;
    let new = json!({ "email": "u@x.example", "password": "correct horse", "email_confirm": true });
    api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
    let session = api.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
    let token = format!("Bearer {}", session["access_token"].as_str().unwrap());
    let caller = ("authorization", &*token);
    let metadata =
        format!("bucketName {},objectName {}", STANDARD.encode("b"), STANDARD.encode("a"));
    let kind = ("content-type", "application/offset+octet-stream");
    let headers = [caller, kind, ("upload-length", "90"), ("upload-metadata", &metadata)];
    let begun = api.send(Method::POST, RESUMABLE, &headers, vec![7; 60]).await;
    assert_eq!(begun.status.as_u16(), 201, "{begun:?}");
    let path = "/storage/v1/object/other/c";
    let refused = api.send(Method::POST, path, &[caller], vec![7; 50]).await.json();
    assert_eq!(refused["code"], "QuotaExceeded", "{refused}");
    let other = api.send(Method::POST, path, &[], vec![7; 50]).await;
    assert_eq!(other.status.as_u16(), 200, "it is not of this user: {other:?}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_counts_against_quotas() {
    let api = TestApi::with_quota(100).await;
    // 60 bytes as JSON.
    let metadata = STANDARD.encode(json!({ "note": "x".repeat(49) }).to_string());
    let headers = [("x-metadata", &*metadata)];
    let send = async |path: &str, body: String| {
        let response = api.send(Method::POST, &format!("/storage/v1/{path}"), &headers, body).await;
        response.json()["code"].as_str().unwrap_or_default().to_owned()
    };
    let used = async || api.get("/admin/storage").await.json()["bytes"].clone();
    assert_eq!(send("object/b/a", String::new()).await, "");
    assert_eq!(used().await, 60);
    let revision = async || api.get("/admin/project").await.json()["revision"].as_u64().unwrap();
    let before = revision().await;
    assert_eq!(send("object/b/b", String::new()).await, "QuotaExceeded");
    assert_eq!(revision().await, before, "an upload that cannot fit writes nothing");
    let route = json!({ "bucketId": "b", "sourceKey": "a", "destinationKey": "c" }).to_string();
    assert_eq!(send("object/copy", route.clone()).await, "QuotaExceeded");
    let (name, note) = (STANDARD.encode("b"), &metadata);
    let tus = format!("bucketName {name},objectName {name},metadata {note}");
    let tus = [("upload-defer-length", "1"), ("upload-metadata", &tus)];
    assert_eq!(api.send(Method::POST, RESUMABLE, &tus, Body::empty()).await.status, 413);

    assert_eq!(api.upload_whole("rest", 40).await, "");
    assert_eq!(api.upload_whole("empty", 0).await, "QuotaExceeded");
    assert_eq!(send("object/move", route).await, "", "a move needs no capacity");
    api.done("DELETE", "/storage/v1/object/b/c", Some(KEY), &json!({})).await;
    assert_eq!(used().await, 40);
    api.end().await;
}
