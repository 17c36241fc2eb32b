//! Scheduled backups to an S3-compatible store that requires checksums, as buckets with Object Lock
//! do, has no bulk deletion, and may deny deletions or expire objects.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use anyhow::Result;
use cluster_tests::{Cluster, Options};
use reqwest::Url;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::backup_target::whole_backup;
use crate::backups::check;
use crate::mock_http::{MockConnection, read_request, start_server};

const SCHEDULE: &str = "/admin/backups/schedule";

/// The bucket `acme`.
#[derive(Default)]
struct StrictBucket {
    objects: BTreeMap<String, Vec<u8>>,
    denies_deletion: bool,
}

impl StrictBucket {
    /// Returns the status and the body of the response.
    fn respond(&mut self, method: &str, url: &Url, head: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        let error = |status: u16, code: &str, message: &str| {
            let xml = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
            (status, xml.into_bytes())
        };
        let key = url.path().strip_prefix("/acme/").unwrap_or_default();
        match method {
            "PUT" if !head.contains("\nx-amz-checksum-sha256:") => {
                error(400, "InvalidRequest", "Object Lock needs Content-MD5 or a checksum")
            }
            "PUT" => {
                self.objects.insert(key.to_owned(), body);
                (200, Vec::new())
            }
            "DELETE" if self.denies_deletion => error(403, "AccessDenied", "no deletions"),
            "DELETE" => {
                self.objects.remove(key);
                (204, Vec::new())
            }
            "GET" if key.is_empty() => (200, self.list(url).into_bytes()),
            "GET" | "HEAD" => match self.objects.get(key) {
                Some(object) => (200, object.clone()),
                None => error(404, "NoSuchKey", "no such object"),
            },
            _ => error(400, "NotImplemented", "no bulk deletion"),
        }
    }

    fn list(&self, url: &Url) -> String {
        let query: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
        let prefix = query.get("prefix").cloned().unwrap_or_default();
        let mut entries = BTreeSet::new();
        for (key, object) in &self.objects {
            let Some(rest) = key.strip_prefix(prefix.as_str()) else { continue };
            entries.insert(
                match rest.split_once('/').filter(|_| query.contains_key("delimiter")) {
                    Some((name, _)) => {
                        format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>")
                    }
                    None => format!(
                        "<Contents><Key>{key}</Key><Size>{}</Size>\
                     <LastModified>2099-01-01T00:00:00Z</LastModified></Contents>",
                        object.len()
                    ),
                },
            );
        }
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries))
    }
}

async fn serve_request(mut stream: MockConnection, bucket: Arc<Mutex<StrictBucket>>) -> Result<()> {
    let (head, body) = read_request(&mut stream).await?;
    let mut words = head.split(' ');
    let (method, target) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    let url = Url::parse(&format!("http://127.0.0.1{target}"))?;
    let (status, body) = bucket.lock().unwrap().respond(method, &url, &head, body);
    let response = format!(
        "HTTP/1.1 {status} Status\r\ncontent-length: {}\r\netag: \"1\"\r\n\
         last-modified: Thu, 01 Jan 2099 00:00:00 GMT\r\nconnection: close\r\n\r\n",
        body.len()
    );
    stream.write_all(response.as_bytes()).await?;
    if method != "HEAD" {
        stream.write_all(&body).await?;
    }
    Ok(())
}

/// Serves `bucket`, and returns the endpoint.
async fn start_store(bucket: Arc<Mutex<StrictBucket>>) -> String {
    start_server(move |stream| serve_request(stream, bucket.clone())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_survive_a_strict_object_store_and_report_failed_deletions() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    let bucket = Arc::new(Mutex::new(StrictBucket::default()));
    let endpoint = start_store(bucket.clone()).await;
    let schedule = json!({
        "target": {
            "type": "s3", "bucket": "acme", "endpoint": endpoint, "access_key_id": "a",
            "secret_access_key": "s", "session_token": "t",
        },
        "schedule": "0 0 1 1 *", "keep": { "last": 1, "daily": 0, "weekly": 0, "monthly": 0 },
    });
    bucket.lock().unwrap().denies_deletion = true;
    let refused = client.put(SCHEDULE, &schedule).await.unwrap().expect_status(400).unwrap();
    assert!(refused.body["detail"].as_str().unwrap().contains("cannot delete"), "{refused}");
    bucket.lock().unwrap().denies_deletion = false;
    let accepted = client.put(SCHEDULE, &schedule).await.unwrap().ok().unwrap();
    assert!(accepted.body["warnings"][0].as_str().unwrap().contains("session token"), "{accepted}");
    let first = whole_backup(&cluster, 1, "done").await;
    assert!(first["proven_ms"].is_u64(), "{first}");

    // A lifecycle rule deletes the base of the backup, and an expired backup cannot be deleted.
    let status = cluster.status(1).await.unwrap();
    let expired = format!(
        "aerodb-backups/{}/backups/00000000000000000000-0-0",
        status["cluster_id"].as_str().unwrap()
    );
    {
        let mut bucket = bucket.lock().unwrap();
        bucket.objects.retain(|key, _| !key.contains("/ranges/"));
        bucket.objects.insert(expired, Vec::new());
        bucket.denies_deletion = true;
    }
    check(&cluster, &["backup", "now"], 0, &[]).await;
    whole_backup(&cluster, 2, "").await;
    let warning = ["failed to delete expired backups", "AccessDenied"];
    check(&cluster, &["backup", "schedule"], 0, &warning).await;
    let mut verify = crate::backups::aerodb(&cluster, &["backup", "verify", "--from", "s3://acme"]);
    verify.env("AWS_ENDPOINT_URL_S3", &endpoint);
    verify.env("AWS_ACCESS_KEY_ID", "a").env("AWS_SECRET_ACCESS_KEY", "s");
    let verified = verify.output().await.unwrap();
    assert!(verified.status.success(), "{verified:?}");
}
