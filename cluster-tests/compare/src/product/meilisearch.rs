//! One Meilisearch server, with telemetry disabled.

use aerodb_load::http::HttpEndpoint;
use anyhow::{Context, Error, Result, ensure};
use cluster_tests::{PortLease, TestAnswer, TestClient, give_up, wait_until};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{ProductProcess, READY_WITHIN};
use crate::conda;
use crate::search::BUILT_WITHIN;

/// All documents are sent in one request, because indexing them together is fastest.
const PAYLOAD_BYTES_MAX: u64 = 16 << 30;

pub(crate) struct MeilisearchServer {
    pub(crate) version: String,
    pub(crate) client: TestClient,
    server: ProductProcess,
    url: String,
    _port: PortLease,
    _directory: TempDir,
}

impl MeilisearchServer {
    pub(crate) async fn start() -> Result<Self> {
        let program = conda::MEILISEARCH.find_or_install()?;
        let directory = tempfile::Builder::new().prefix("aerodb-compare-meilisearch-").tempdir()?;
        let port = PortLease::take()?;
        let inside = |name: &str| directory.path().join(name).display().to_string();
        let settings = [
            ("MEILI_NO_ANALYTICS", "true".to_owned()),
            ("MEILI_HTTP_ADDR", port.addr()),
            ("MEILI_DB_PATH", inside("data")),
            ("MEILI_DUMP_DIR", inside("dumps")),
            ("MEILI_SNAPSHOT_DIR", inside("snapshots")),
            ("MEILI_HTTP_PAYLOAD_SIZE_LIMIT", PAYLOAD_BYTES_MAX.to_string()),
            // The default uses half of the cores.
            ("MEILI_MAX_INDEXING_THREADS", std::thread::available_parallelism()?.to_string()),
            // The default logs every request.
            ("MEILI_LOG_LEVEL", "WARN".to_owned()),
        ];
        let env = settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let log = directory.path().join("log");
        let server = ProductProcess::start_as(&program, Vec::new(), env, None, &log)?;
        let url = format!("http://{}", port.addr());
        let client = TestClient::new(url.clone(), None)?;
        let about = wait_until(READY_WITHIN, "Meilisearch to serve", || async {
            client.get("/version").await?.ok()
        })
        .await
        .with_context(|| server.read_log_tail())?;
        let version = about.body["pkgVersion"].as_str().unwrap_or_default().to_owned();
        Ok(Self { version, client, server, url, _port: port, _directory: directory })
    }

    /// Creates an index and waits until these documents are searchable.
    pub(crate) async fn load_index(
        &self,
        index: &str,
        settings: &Value,
        documents: impl Iterator<Item = Value>,
    ) -> Result<()> {
        let definition = json!({ "uid": index, "primaryKey": "id" });
        self.wait_for_task(self.client.post("/indexes", &definition).await?).await?;
        let path = format!("/indexes/{index}/settings");
        self.wait_for_task(self.client.patch(&path, settings).await?).await?;
        let mut lines = Vec::new();
        for document in documents {
            serde_json::to_writer(&mut lines, &document)?;
            lines.push(b'\n');
        }
        let request = self.client.request(Method::POST, &format!("/indexes/{index}/documents"));
        let request = request.bytes("application/x-ndjson", lines).timeout(BUILT_WITHIN);
        self.wait_for_task(request.send().await?).await
    }

    /// Waits for the asynchronous task that a response refers to.
    async fn wait_for_task(&self, accepted: TestAnswer) -> Result<()> {
        let number = accepted.ok()?.body["taskUid"].as_u64().context("no task was created")?;
        let path = format!("/tasks/{number}");
        wait_until(BUILT_WITHIN, "a Meilisearch task to finish", || async {
            // Without this, a server that has crashed would be awaited until the deadline.
            let task = self.client.get(&path).await.map_err(give_up)?.body;
            if task["status"] == "failed" {
                return Err(give_up(task));
            }
            ensure!(task["status"] == "succeeded", "{task}");
            Ok(())
        })
        .await
        .with_context(|| self.server.read_log_tail())
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.server.pid().into_iter().collect()
    }

    pub(crate) fn endpoint(&self) -> Result<HttpEndpoint> {
        HttpEndpoint::new(&self.url, &[]).map_err(Error::msg)
    }
}
