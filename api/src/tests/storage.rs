//! Files on one node. A cluster test covers clients on three nodes.

use std::collections::BTreeMap;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::*;

impl TestApi {
    /// Uploads `content` as `photos/{name}`, and says what came of it.
    async fn upload(&self, name: &str, headers: &[(&str, &str)], content: &[u8]) -> TestResponse {
        self.send(
            Method::POST,
            &format!("/storage/v1/object/photos/{name}"),
            headers,
            content.to_vec(),
        )
        .await
    }

    async fn bucket(&self, settings: Value) {
        let answer = self.send(Method::POST, "/storage/v1/bucket", &[], settings.to_string()).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_need_a_read_policy_only_if_sql_defines_policies() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    let policy = json!({ "name": "clean", "operation": "delete", "roles": ["anon"], "using": {} });
    api.done("POST", "/admin/collections/_objects/policies", Some(KEY), &policy).await;
    let can_delete = async |name: &str| {
        assert_eq!(api.upload(name, &[], b"1").await.status, 200);
        let path = format!("/storage/v1/object/photos/{name}");
        api.ask("DELETE", &path, None, "").await.status.is_success()
    };
    assert!(can_delete("a").await);
    api.run_sql("create policy remove on storage.objects for delete using (true)").await;
    assert!(!can_delete("b").await);
    api.run_sql("create policy see on storage.objects for select using (true)").await;
    assert!(can_delete("c").await);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrites_need_the_insert_select_and_update_policies_of_sql() {
    let api = TestApi::start().await;
    let bearer = format!("Bearer {}", api.sign_up("ann@x.example", "authenticated").await);
    let headers = [("authorization", bearer.as_str()), ("x-upsert", "true")];
    // Each bucket is named after the policy that it lacks.
    api.run_sql(
        "create policy i on storage.objects for insert with check (bucket_id <> 'insert');
         create policy s on storage.objects for select using (bucket_id <> 'select');
         create policy u on storage.objects for update using (bucket_id <> 'update')",
    )
    .await;
    for bucket in ["insert", "select", "update", "none"] {
        api.bucket(json!({ "id": bucket, "public": true })).await;
        for name in ["a", "b"] {
            let path = format!("/storage/v1/object/{bucket}/{name}");
            assert_eq!(api.send(Method::POST, &path, &[], "old").await.status, 200);
        }
        for (method, path, destination, optional) in [
            (Method::POST, format!("{bucket}/a"), "", "none"),
            (Method::PUT, format!("{bucket}/a"), "", "none"),
            (Method::POST, format!("upload/sign/{bucket}/a"), "", "none"),
            (Method::POST, format!("{bucket}/new"), "", "update"),
            (Method::POST, "copy".to_owned(), "b", "none"),
            (Method::POST, "move".to_owned(), "c", "insert"),
        ] {
            let body =
                json!({ "bucketId": bucket, "sourceKey": "a", "destinationKey": destination });
            let path = format!("/storage/v1/object/{path}");
            let response = api.send(method, &path, &headers, body.to_string()).await;
            if ["none", optional].contains(&bucket) {
                assert_eq!(response.status, 200, "{bucket} {path}: {response:?}");
            } else {
                assert_eq!(response.json()["statusCode"], "403", "{bucket} {path}");
            }
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refused_uploads_leave_nothing_behind() {
    let api = TestApi::start().await;
    let quota = json!({ "id": "photos", "file_size_limit": 100, "quota_bytes": 250, "allowed_mime_types": ["text/*"] });
    api.bucket(quota).await;
    let text = ("content-type", "text/plain");
    let long = "x".repeat(901);
    for (name, headers, bytes, code) in [
        ("a", &[text][..], 100, ""),
        ("a", &[text], 10, "KeyAlreadyExists"),
        ("b", &[text], 101, "EntityTooLarge"),
        ("b", &[("content-type", "image/png")], 10, "InvalidMimeType"),
        ("b", &[], 10, "InvalidMimeType"),
        ("b%0a", &[text], 10, "InvalidKey"),
        ("b/..%2Fc", &[text], 10, "InvalidKey"),
        (&long, &[text], 10, "InvalidKey"),
        ("b", &[text, ("x-metadata", "e30")], 10, ""),
        ("c", &[text, ("x-metadata", "[]")], 10, "InvalidRequest"),
        ("c", &[text], 100, ""),
        ("d", &[text], 100, "QuotaExceeded"),
        ("a", &[text, ("x-upsert", "true")], 40, ""),
        ("d", &[text], 100, ""),
        ("e", &[text], 1, "QuotaExceeded"),
    ] {
        let answer = api.upload(name, headers, &vec![7; bytes]).await;
        let found = answer.json()["code"].as_str().unwrap_or_default().to_owned();
        assert_eq!(
            (found.as_str(), answer.status.as_u16()),
            (code, if code.is_empty() { 200 } else { 400 }),
            "{name}"
        );
    }
    // Also of those whose length was not announced.
    let parts =
        futures::stream::iter([Ok::<_, std::convert::Infallible>(Bytes::from(vec![1; 101]))]);
    let path = "/storage/v1/object/photos/f";
    assert_eq!(
        api.send(Method::POST, path, &[text], Body::from_stream(parts)).await.json()["statusCode"],
        "413"
    );
    let used = api.get("/admin/storage").await.json();
    assert_eq!((&used["objects"], &used["bytes"]), (&4.into(), &250.into()), "{used}");
    assert_eq!(api.state.content().remove_now().await.unwrap(), 4);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn encoded_files_are_delivered_with_their_encoding() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    assert_eq!(api.upload("a", &[("content-encoding", "gzip")], b"zipped").await.status, 200);
    for (name, metadata) in [("b", json!({})), ("c", json!({ "contentEncoding": "" }))] {
        let copy = json!({
            "bucketId": "photos", "sourceKey": "a", "destinationKey": name, "metadata": metadata,
        });
        let copied = api.send(Method::POST, "/storage/v1/object/copy", &[], copy.to_string()).await;
        assert_eq!(copied.status, 200, "{copied:?}");
    }
    for (name, encoding) in [("a", Some("gzip")), ("b", Some("gzip")), ("c", None)] {
        let read = api.get(&format!("/storage/v1/object/photos/{name}")).await;
        let found = read.headers.get("content-encoding").map(|value| value.to_str().unwrap());
        assert_eq!((found, &read.body[..]), (encoding, &b"zipped"[..]), "{name}");
    }
    api.end().await;
}

/// Settings of an object store whose content stays in this process.
fn in_memory() -> Value {
    aerodb_api_blobs::keep_stores_in_memory();
    json!({ "type": "s3", "bucket": "b", "access_key_id": "a", "secret_access_key": "s" })
}

/// Nothing that an object refers to is ever removed, and nothing else stays.
async fn keeps_content_as_long_as_an_object_refers_to_it(store: Option<&str>) {
    let api = TestApi::start().await;
    if let Some(store) = store {
        let path = format!("/admin/storage/stores/{store}");
        assert_eq!(api.send(Method::PUT, &path, &[], in_memory().to_string()).await.status, 201);
    }
    api.bucket(json!({ "id": "photos", "store": store })).await;
    let view = api.state.local().unwrap();
    let bucket: Value = view
        .system_collection("_buckets")
        .and_then(|buckets| view.get(&buckets, "photos").unwrap())
        .map(|stored| serde_json::from_slice(&stored.body).unwrap())
        .unwrap();
    let place = api.state.content().place(bucket["store"].as_str());
    for seed in 0..4 {
        let mut random = SmallRng::seed_from_u64(seed);
        // Content of each object.
        let mut model: BTreeMap<String, Vec<u8>> = BTreeMap::new();
        // Uploads that broke off, whose content is stored.
        let mut broken = Vec::new();
        for step in 0..40 {
            let name = |random: &mut SmallRng| {
                format!("{}/{}", random.random_range(0..2), random.random_range(0..4))
            };
            let (from, to) = (name(&mut random), name(&mut random));
            let route = json!({ "bucketId": "photos", "sourceKey": from, "destinationKey": to })
                .to_string();
            match random.random_range(0..7) {
                0 | 1 => {
                    let content = format!("{seed} {step}").into_bytes();
                    let answer = api.upload(&to, &[("x-upsert", "true")], &content).await;
                    assert_eq!(answer.status, 200, "{answer:?}");
                    model.insert(to, content);
                }
                2 => {
                    let copied = api
                        .send(
                            Method::POST,
                            "/storage/v1/object/copy",
                            &[("x-upsert", "true")],
                            route,
                        )
                        .await;
                    assert_eq!(copied.status == 200, model.contains_key(&from), "{copied:?}");
                    if let Some(content) = model.get(&from).cloned() {
                        model.insert(to, content);
                    }
                }
                3 => {
                    let moved = api.send(Method::POST, "/storage/v1/object/move", &[], route).await;
                    let may = from != to && model.contains_key(&from) && !model.contains_key(&to);
                    assert_eq!(moved.status == 200, may, "{moved:?}");
                    if may {
                        let content = model.remove(&from).unwrap();
                        model.insert(to, content);
                    }
                }
                4 => {
                    let deleted = api
                        .send(Method::DELETE, &format!("/storage/v1/object/photos/{from}"), &[], "")
                        .await;
                    assert_eq!(deleted.status == 200, model.remove(&from).is_some(), "{deleted:?}");
                }
                5 => {
                    let contents = api.state.content();
                    let upload = contents.begin(json!({}), Duration::from_secs(60)).await.unwrap();
                    let mut writing = contents.write(upload, &place, 100);
                    writing.push(format!("{seed} {step}").into()).await.unwrap();
                    writing.finish().await.unwrap();
                    broken.push(upload);
                }
                _ => {
                    if let Some(upload) = broken.pop() {
                        api.state.content().abandon(upload).await.unwrap();
                    }
                }
            }
            if step % 8 == 7 {
                let contents: std::collections::BTreeSet<_> = model.values().collect();
                let parts = contents.len() + broken.len();
                let kept = match store {
                    None => api.state.content().remove_now().await.unwrap(),
                    Some(_) => api.state.content().tidy_stores_now().await.unwrap(),
                };
                assert_eq!(kept, parts, "seed {seed}, step {step}");
            }
        }
        for (name, content) in &model {
            assert_eq!(
                api.get(&format!("/storage/v1/object/photos/{name}")).await.body,
                content[..],
                "{name}"
            );
        }
        let bytes: usize = model.values().map(Vec::len).sum();
        let used = api.get("/admin/storage").await.json();
        assert_eq!(
            (&used["objects"], &used["bytes"]),
            (&model.len().into(), &bytes.into()),
            "{used}"
        );
        let emptied = api.send(Method::POST, "/storage/v1/bucket/photos/empty", &[], "").await;
        assert_eq!(emptied.status, 200, "{emptied:?}");
        for upload in broken {
            api.state.content().abandon(upload).await.unwrap();
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_keep_content_as_long_as_an_object_refers_to_it() {
    keeps_content_as_long_as_an_object_refers_to_it(None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn object_stores_keep_content_as_long_as_an_object_refers_to_it() {
    keeps_content_as_long_as_an_object_refers_to_it(Some("memory")).await;
}

/// A bucket keeps its files in the store that it names, wherever they come from.
#[tokio::test(flavor = "multi_thread")]
async fn buckets_keep_files_in_their_object_store() {
    let api = TestApi::start().await;
    let put = async |name: &str, body: Value| {
        let answer = api
            .send(Method::PUT, &format!("/admin/storage/stores/{name}"), &[], body.to_string())
            .await;
        (answer.status.as_u16(), answer.json())
    };
    let memory = in_memory();
    assert_eq!(put("a.b", memory.clone()).await.1["code"], "invalid_parameter");
    assert_eq!(put("away", json!({ "type": "ftp" })).await.1["code"], "invalid_parameter");
    assert_eq!((put("away", memory.clone()).await.0, put("away", memory).await.0), (201, 200));
    let unknown = json!({ "id": "lost", "store": "elsewhere" }).to_string();
    assert_eq!(
        api.send(Method::POST, "/storage/v1/bucket", &[], unknown).await.json()["code"],
        "InvalidRequest"
    );
    api.bucket(json!({ "id": "photos" })).await;
    api.bucket(json!({ "id": "archive", "store": "away" })).await;
    let long = vec![7; 5 << 20];
    assert_eq!(api.upload("a", &[], &long).await.status, 200);
    let counts = async || {
        (
            api.state.content().remove_now().await.unwrap(),
            api.state.content().tidy_stores_now().await.unwrap(),
        )
    };
    assert_eq!(counts().await, (2, 0));
    let route = json!({ "bucketId": "photos", "sourceKey": "a", "destinationBucket": "archive", "destinationKey": "b" });
    let send = async |way: &str| {
        let path = format!("/storage/v1/object/{way}");
        api.send(Method::POST, &path, &[], route.to_string()).await.json()
    };
    assert_eq!(send("copy").await["Key"], "archive/b");
    assert_eq!(counts().await, (2, 2));
    assert_eq!(send("move").await["code"], "KeyAlreadyExists");
    assert_eq!(api.send(Method::DELETE, "/storage/v1/object/archive/b", &[], "").await.status, 200);
    assert_eq!(send("move").await["message"], "Successfully moved");
    assert_eq!(counts().await, (0, 2));
    assert_eq!(api.get("/storage/v1/object/archive/b").await.body, long);
    // A store is deleted when no bucket uses it, and a bucket keeps the one that it has.
    let status = async |method, path: &str, body: Value| {
        api.send(method, path, &[], body.to_string()).await.status
    };
    let (store, bucket) = ("/admin/storage/stores/away", "/storage/v1/bucket/archive");
    assert_eq!(status(Method::DELETE, store, json!({})).await, 409);
    assert_eq!(status(Method::PUT, bucket, json!({ "store": "other" })).await, 400);
    assert_eq!(status(Method::POST, "/admin/snapshots", json!({ "name": "s" })).await, 201);
    assert_eq!(status(Method::POST, &format!("{bucket}/empty"), json!({})).await, 200);
    assert_eq!(status(Method::DELETE, bucket, json!({})).await, 200);
    // The bucket can still come back.
    assert_eq!(status(Method::DELETE, store, json!({})).await, 409);
    assert_eq!(status(Method::DELETE, "/admin/snapshots/s", json!({})).await, 204);
    assert_eq!(status(Method::DELETE, store, json!({})).await, 204);
    assert_eq!(api.get("/admin/storage/stores").await.json()["items"], json!([]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn folders_are_listed_without_what_is_in_them() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    // More in a folder than is read together.
    for n in 0..40 {
        api.upload(&format!("b/{n:02}"), &[], b"x").await;
    }
    for name in ["a", "b", "b/c/d", "b0", "c/x"] {
        assert_eq!(api.upload(name, &[], b"x").await.status, 200, "{name}");
    }
    let list = async |body: Value| {
        let page = api
            .send(Method::POST, "/storage/v1/object/list-v2/photos", &[], body.to_string())
            .await
            .json();
        let names = |kind: &str| {
            let entries = page[kind].as_array().unwrap_or_else(|| panic!("{page}"));
            entries
                .iter()
                .map(|entry| entry["name"].as_str().unwrap().to_owned())
                .collect::<Vec<_>>()
        };
        (
            names("folders").join(" "),
            names("objects").join(" "),
            page["nextCursor"].as_str().map(str::to_owned),
        )
    };
    let found = |folders: &str, objects: &str, next: Option<&str>| {
        (folders.to_owned(), objects.to_owned(), next.map(str::to_owned))
    };
    assert_eq!(list(json!({ "with_delimiter": true })).await, found("b/ c/", "a b b0", None));
    let cut = list(json!({ "with_delimiter": true, "limit": 3 })).await;
    assert_eq!(cut, found("b/", "a b", Some("b/")));
    let rest = list(json!({ "with_delimiter": true, "cursor": "b/" })).await;
    assert_eq!(rest, found("c/", "b0", None));
    assert_eq!(
        list(json!({ "prefix": "b/3", "limit": 2 })).await,
        found("", "b/30 b/31", Some("b/31"))
    );
    let newest = json!({ "sortBy": { "column": "created_at", "order": "desc" }, "limit": 2 });
    assert_eq!(list(newest).await, found("", "c/x b0", Some("2")));
    let last = json!({ "sortBy": { "column": "name", "order": "desc" }, "limit": 2, "with_delimiter": true });
    assert_eq!(list(last).await, found("c/", "b0", Some("b0")));
    let folder = async |body: Value| {
        let path = "/storage/v1/object/list/photos";
        let entries = api.send(Method::POST, path, &[], body.to_string()).await.json();
        let entries = entries.as_array().unwrap_or_else(|| panic!("{entries}"));
        let names = entries.iter().map(|entry| entry["name"].as_str().unwrap());
        names.collect::<Vec<_>>().join(" ")
    };
    assert_eq!(folder(json!({ "prefix": "", "offset": 1 })).await, "b b b0 c");
    assert_eq!(folder(json!({ "prefix": "b", "limit": 2, "offset": 1 })).await, "01 02");
    assert_eq!(folder(json!({ "prefix": "b", "search": "C" })).await, "c");
    let last =
        json!({ "prefix": "b", "limit": 2, "sortBy": { "column": "name", "order": "desc" } });
    assert_eq!(folder(last).await, "c 39");
    // Supabase Storage, too, gives the page that it has.
    assert_eq!(folder(json!({ "prefix": "b", "limit": 5_000 })).await.split(' ').count(), 41);
    api.end().await;
}

/// supabase-js uploads `/a//b` as `a/b`, and asks for it as it was named.
#[tokio::test(flavor = "multi_thread")]
async fn slashes_that_separate_nothing_do_not_count() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos", "public": true })).await;
    assert_eq!(api.upload("a/b", &[], b"x").await.status, 200);
    let object = "/storage/v1/object";
    for path in
        ["photos/a//b", "public/photos//a/b", "info/photos/a/b/", "authenticated/photos/a//b"]
    {
        assert_eq!(api.get(&format!("{object}/{path}")).await.status, 200, "{path}");
    }
    let route = |from: &str, to: &str| {
        json!({ "bucketId": "photos", "sourceKey": from, "destinationKey": to }).to_string()
    };
    let send = async |method, path: &str, body: String| {
        api.send(method, &format!("{object}/{path}"), &[], body).await
    };
    assert_eq!(
        send(Method::POST, "move", route("/a//b", "a/b")).await.json()["code"],
        "KeyAlreadyExists"
    );
    assert_eq!(
        send(Method::POST, "copy", route("/a//b", "/c//d/")).await.json()["Key"],
        "photos/c/d"
    );
    let signed = send(Method::POST, "upload/sign/photos/e//f", String::new()).await.json();
    let place = format!("upload/sign/photos/e/f?token={}", signed["token"].as_str().unwrap());
    assert_eq!(send(Method::PUT, &place, "x".into()).await.status, 200);
    let deleted =
        send(Method::DELETE, "photos", json!({ "prefixes": ["/a/b", "c//d", "a/b"] }).to_string())
            .await;
    assert_eq!(deleted.json().as_array().unwrap().len(), 2, "{deleted:?}");
    api.end().await;
}

/// Policies of `_objects` say what users may do; without one, nothing.
#[tokio::test(flavor = "multi_thread")]
async fn storage_policies_open_objects_to_users() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    let (ada, bob) = (
        api.sign_up("ada@x.example", "authenticated").await,
        api.sign_up("bob@x.example", "authenticated").await,
    );
    let id = api.done("GET", "/auth/v1/user", Some(&ada), &json!({})).await["id"]
        .as_str()
        .unwrap()
        .to_owned();
    let own = format!("/storage/v1/object/photos/{id}/a.txt");
    let other = "/storage/v1/object/photos/common/a.txt";
    let status = async |method: &str, path: &str, who: &str| {
        let answer = api.ask(method, path, Some(who), "hello").await;
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        body["statusCode"].as_str().map_or(answer.status.as_u16(), |status| status.parse().unwrap())
    };
    assert_eq!(status("POST", &own, &ada).await, 403, "there is no policy yet");
    let policy = json!({ "name": "own", "operation": "all", "roles": ["authenticated"], "using": { "folders.0": "$auth.uid" } });
    api.done("POST", "/admin/collections/_objects/policies", Some(KEY), &policy).await;
    for (method, path, who, expected) in [
        ("POST", &*own, &*ada, 200),
        ("POST", other, &ada, 403),
        ("POST", other, KEY, 200),
        ("GET", &own, &ada, 200),
        ("GET", &own, &bob, 404),
        ("GET", other, &ada, 404),
        ("PUT", &own, &bob, 403),
        ("DELETE", &own, &bob, 404),
    ] {
        assert_eq!(status(method, path, who).await, expected, "{method} {path}");
    }
    let listed = async |who: &str| {
        let page =
            api.done("POST", "/storage/v1/object/list-v2/photos", Some(who), &json!({})).await;
        page["objects"].as_array().unwrap().len()
    };
    assert_eq!((listed(&ada).await, listed(&bob).await, listed(KEY).await), (1, 0, 2));
    let used = api.get("/admin/storage").await.json();
    assert_eq!(
        (&used["users"][0]["id"], &used["users"][0]["bytes"]),
        (&id.into(), &5.into()),
        "{used}"
    );
    // A signed URL works for every caller, until it expires.
    let sign = own.replace("/object/", "/object/sign/");
    // As Supabase's Python client sends it.
    let signed = api.done("POST", &sign, Some(&ada), &json!({ "expiresIn": "60" })).await;
    let url = format!("/storage/v1{}", signed["signedURL"].as_str().unwrap());
    assert_eq!(api.ask("GET", &url, None, "").await.body, "hello");
    assert_eq!(
        api.ask("POST", &sign, Some(&bob), r#"{"expiresIn":60}"#).await.json()["statusCode"],
        "404"
    );
    api.end().await;
}

/// `If-Match` and `If-None-Match` hold for writes and deletes, too, and tell nothing of objects
/// that the caller may not read.
#[tokio::test(flavor = "multi_thread")]
async fn storage_writes_and_deletes_keep_to_their_conditions() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    let path = "/storage/v1/object/photos/a";
    let result = async |method: Method, key: &str, name: &str, value: &str, body: &'static str| {
        let bearer = format!("Bearer {key}");
        let headers = [("authorization", &*bearer), ("x-upsert", "true"), (name, value)];
        let answer = api.send(method, path, &headers, body).await;
        let answer = answer.json();
        answer["code"].as_str().unwrap_or_default().to_owned()
    };
    let write = Method::POST;
    assert_eq!(result(write.clone(), KEY, "if-match", "\"0\"", "x").await, "NoSuchKey");
    assert_eq!(result(write.clone(), KEY, "if-none-match", "*", "one").await, "");
    assert_eq!(result(write.clone(), KEY, "if-none-match", "*", "two").await, "PreconditionFailed");
    let etag = api.get(path).await.header("etag").to_owned();
    assert_eq!(result(write.clone(), KEY, "if-match", &etag, "two").await, "");
    assert_eq!(result(write.clone(), KEY, "if-match", &etag, "three").await, "PreconditionFailed");
    let deleted = result(Method::DELETE, KEY, "if-match", &etag, "").await;
    assert_eq!((deleted.as_str(), api.get(path).await.body), ("PreconditionFailed", "two".into()));

    // A user that may replace objects, and not read them.
    let blind = json!({ "name": "blind", "operation": "update", "using": {} });
    api.done("POST", "/admin/collections/_objects/policies", Some(KEY), &blind).await;
    let ann = api.sign_up("ann@x.example", "authenticated").await;
    let etag = api.get(path).await.header("etag").to_owned();
    assert_eq!(result(write.clone(), &ann, "if-match", &etag, "x").await, "PreconditionFailed");
    assert_eq!(result(write, &ann, "x-other", "", "three").await, "");
    let etag = api.get(path).await.header("etag").to_owned();
    assert_eq!(result(Method::DELETE, KEY, "if-match", &etag, "").await, "");
    api.end().await;
}

/// A folder moves with all that is in it, and what cannot move stays and is named.
#[tokio::test(flavor = "multi_thread")]
async fn folders_move_and_names_are_found_by_any_part() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    for name in ["a/1.txt", "a/b/Fjord.jpg", "a/b/b/3.txt", "c/1.txt", "a0"] {
        assert_eq!(api.upload(name, &[], b"x").await.status, 200, "{name}");
    }
    let used = api.get("/admin/storage").await.json();
    let folder = async |from: &str, to: &str| {
        let route = json!({ "bucketId": "photos", "sourceFolder": from, "destinationFolder": to });
        let answer =
            api.ask("POST", "/storage/v1/folder/move", Some(KEY), &route.to_string()).await;
        let answer = answer.json();
        (answer["moved"].as_u64(), answer["refused"][0]["name"].as_str().map(str::to_owned))
    };
    assert_eq!(folder("a", "c").await, (Some(2), Some("a/1.txt".into())));
    assert_eq!(folder("a/", "d/e").await, (Some(1), None));
    assert_eq!(folder("c/b", "c").await, (Some(1), Some("c/b/b/3.txt".into())));
    assert_eq!(folder("c", "c/x").await, (None, None));
    assert_eq!(folder("nowhere", "x").await, (Some(0), None));
    let search = async |body: Value| {
        let found = api.done("POST", "/storage/v1/search/photos", Some(KEY), &body).await;
        let names = found["objects"].as_array().unwrap().iter();
        let names: Vec<_> = names.map(|object| object["name"].as_str().unwrap()).collect();
        (names.join(" "), found["nextCursor"].as_str().map(str::to_owned))
    };
    let all = "a0 c/1.txt c/Fjord.jpg c/b/b/3.txt d/e/1.txt";
    let pages = search(json!({ "text": ".TXT", "limit": 2 })).await;
    assert_eq!(pages, ("c/1.txt c/b/b/3.txt".into(), Some("c/b/b/3.txt".into())));
    let rest = json!({ "text": ".txt", "cursor": "c/b/b/3.txt" });
    assert_eq!(search(rest).await, ("d/e/1.txt".into(), None));
    assert_eq!(search(json!({ "text": "jord", "prefix": "c/" })).await.0, "c/Fjord.jpg");
    for name in all.split(' ') {
        assert_eq!(api.get(&format!("/storage/v1/object/photos/{name}")).await.body, "x", "{name}");
    }
    let now = api.get("/admin/storage").await.json();
    assert_eq!((&now["objects"], &now["bytes"]), (&used["objects"], &used["bytes"]));
    api.end().await;
}

/// A revocation ends all URLs that were signed before it, also those without a document.
#[tokio::test(flavor = "multi_thread")]
async fn signed_urls_of_any_length_are_revoked() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    for name in ["a", "b"] {
        assert_eq!(api.upload(name, &[], b"x").await.status, 200, "{name}");
    }
    let sign = async |name: &str, seconds: u64| {
        let path = format!("/storage/v1/object/sign/photos/{name}");
        let signed = api.done("POST", &path, Some(KEY), &json!({ "expiresIn": seconds })).await;
        format!("/storage/v1{}", signed["signedURL"].as_str().unwrap())
    };
    let opens = async |url: &str| api.ask("GET", url, None, "").await.status == 200;
    let revoke = async |query: &str| {
        let path = format!("/admin/storage/signed-urls?{query}");
        api.done("DELETE", &path, Some(KEY), &Value::Null).await
    };
    let (short, long, other) = (sign("a", 60).await, sign("a", 9_999).await, sign("b", 60).await);
    let upload = "/storage/v1/object/upload/sign/photos/new";
    let upload = api.done("POST", upload, Some(KEY), &Value::Null).await;
    let upload = format!("/storage/v1{}", upload["url"].as_str().unwrap());
    assert!(opens(&short).await && opens(&long).await && opens(&other).await);

    revoke("bucket=photos&name=a").await;
    assert!(!opens(&short).await && !opens(&long).await && opens(&other).await);
    let listed = api.get("/admin/storage/signed-urls").await.json();
    assert_eq!(listed["items"], json!([]));
    let new = sign("a", 60).await;
    assert!(opens(&new).await);

    revoke("bucket=photos").await;
    assert!(!opens(&new).await && !opens(&other).await && opens(&sign("b", 60).await).await);
    assert_eq!(api.ask("PUT", &upload, None, "y").await.json()["code"], "InvalidSignature");
    let kept = sign("b", 9_999).await;
    for (query, status) in [("", 400), ("?bucket=nowhere", 404), ("?bucket=photos&name=", 400)] {
        let path = format!("/admin/storage/signed-urls{query}");
        assert_eq!(api.ask("DELETE", &path, Some(KEY), "").await.status, status, "{path}");
    }
    assert!(opens(&kept).await);
    api.end().await;
}

/// A document may name `x//a`, which is not there: `x/a` may belong to another one.
#[tokio::test(flavor = "multi_thread")]
async fn lost_files_are_deleted_by_their_exact_names() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    let file = json!({ "x-file": { "bucket": "photos", "delete_with_document": true } });
    let notes = json!({ "name": "notes", "schema": { "properties": { "photo": file } } });
    api.done("POST", "/admin/collections", Some(KEY), &notes).await;
    for name in ["notes/photo/x/a", "notes/photo/b", "notes/photo/c"] {
        assert_eq!(api.upload(name, &[], b"x").await.status, 200, "{name}");
    }
    api.done("POST", "/api/notes", Some(KEY), &json!({ "photo": "notes/photo/c" })).await;

    let lost = ["notes/photo/x//a", "notes/photo/b", "notes/photo/c"];
    let lost = lost.map(|name| json!({ "field": "photo", "bucket": "photos", "name": name }));
    let job = json!({
        "kind": "lost_files", "data": { "collection": "notes", "files": lost },
        "created_ms": 0, "attempts": 1,
    });
    let [(_, delete)] = aerodb_api_storage::outbox_jobs();
    let outcome = delete(api.state.clone(), serde_json::from_value(job).unwrap()).await;
    assert_eq!(outcome, aerodb_api_core::outbox::JobOutcome::Done);
    for (name, is_there) in [("x/a", true), ("b", false), ("c", true)] {
        let read = api.get(&format!("/storage/v1/object/photos/notes/photo/{name}")).await;
        assert_eq!(read.status == 200, is_there, "{name}");
    }
    api.end().await;
}

/// Where files go with their documents, whoever names a file could have it deleted.
#[tokio::test(flavor = "multi_thread")]
async fn documents_name_no_files_of_other_users() {
    let api = TestApi::start().await;
    api.bucket(json!({ "id": "photos" })).await;
    let file = json!({ "x-file": { "bucket": "photos", "delete_with_document": true } });
    let notes = json!({ "name": "notes", "schema": { "properties": { "photo": file } } });
    api.done("POST", "/admin/collections", Some(KEY), &notes).await;
    let own = json!({
        "name": "own", "operation": "all", "roles": ["authenticated"], "using": { "owner": "$auth.uid" },
    });
    let open = json!({
        "name": "open", "operation": "select", "roles": ["authenticated"], "using": { "open": true },
    });
    for (collection, policy) in [("_objects", &own), ("notes", &own), ("notes", &open)] {
        let path = format!("/admin/collections/{collection}/policies");
        api.done("POST", &path, Some(KEY), policy).await;
    }
    let (ann, bob) = (
        api.sign_up("ann@x.example", "authenticated").await,
        api.sign_up("bob@x.example", "authenticated").await,
    );
    for (name, who) in [("ann", &ann), ("shown", &ann), ("bob", &bob)] {
        let path = format!("/storage/v1/object/photos/notes/photo/{name}");
        assert_eq!(api.ask("POST", &path, Some(who), "x").await.status, 200, "{name}");
    }
    let write = async |who: &str, id: &str, photo: &str, open: bool| {
        let user = api.done("GET", "/auth/v1/user", Some(who), &json!({})).await;
        let photo = format!("notes/photo/{photo}");
        let note = json!({ "owner": user["id"], "photo": photo, "open": open }).to_string();
        api.ask("PUT", &format!("/api/notes/{id}"), Some(who), &note).await.status.as_u16()
    };
    for (who, id, photo, open, is_allowed) in [
        (&bob, "b", "ann", false, false),
        (&bob, "b", "missing", false, false),
        (&bob, "b", "bob", false, true),
        (&bob, "b", "ann", false, false),
        (&ann, "a", "ann", false, true),
        // A note that he cannot read tells him nothing of its file.
        (&bob, "b", "ann", false, false),
        (&ann, "s", "shown", true, true),
        // It stays for as long as her note has it.
        (&bob, "b", "shown", false, true),
        (&bob, "b", "shown", true, true),
    ] {
        let status = write(who, id, photo, open).await;
        assert_eq!(status < 300, is_allowed, "{id} {photo}: {status}");
        assert!(is_allowed || status == 403, "{id} {photo}: {status}");
    }
    api.end().await;
}
