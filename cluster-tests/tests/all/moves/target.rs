//! A cluster, and `aerodb move` into it.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options, SERVICE_KEY, binary};
use serde_json::{Map, Value, json};
use tokio::process::{Child, Command};

const SOON: Duration = Duration::from_secs(60);

/// A cluster, and the command that moves a project into it.
pub(super) struct MoveTarget {
    pub(super) cluster: Cluster,
    pub(super) source: PathBuf,
    storage: Option<String>,
}

impl MoveTarget {
    pub(super) async fn start(source: &Path, storage: Option<String>) -> Self {
        let options = Options::unproxied();
        let cluster = Cluster::start(3, options).await.unwrap();
        Self { cluster, source: source.to_owned(), storage }
    }

    fn log(&self) -> PathBuf {
        self.cluster.folder().join("move.log")
    }

    fn spawn(&self) -> Child {
        let log = File::create(self.log()).unwrap();
        let mut command = Command::new(binary().unwrap());
        command.arg("move").arg(&self.source).arg("--yes");
        if let Some(storage) = &self.storage {
            command.args(["--storage", storage]);
        }
        command
            .env("AERODB_URL", self.cluster.node(2).url())
            .env("AERODB_TOKEN", SERVICE_KEY)
            .env("AERODB_STATE_DIR", self.cluster.folder().join("state"))
            .env("AWS_ACCESS_KEY_ID", "a")
            .env("AWS_SECRET_ACCESS_KEY", "s")
            .env("AWS_REGION", "eu-west-1")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .kill_on_drop(true);
        command.spawn().unwrap()
    }

    /// Runs it to its end, and returns its output.
    pub(super) async fn run(&self) -> String {
        let status = self.spawn().wait().await.unwrap();
        let said = std::fs::read_to_string(self.log()).unwrap();
        assert!(status.success(), "{status}: {said}");
        said
    }

    /// Runs it to an end at which something was not migrated, and returns its output.
    pub(super) async fn run_to_failure(&self) -> String {
        let status = self.spawn().wait().await.unwrap();
        let output = std::fs::read_to_string(self.log()).unwrap();
        assert_eq!(status.code(), Some(1), "{output}");
        output
    }

    /// Kills it once a collection has documents.
    pub(super) async fn kill_behind(&self, collection: &str) {
        let mut child = self.spawn();
        let path = format!("/api/{collection}?limit=1");
        let client = self.cluster.client(1);
        let begun = || async {
            let answer = client.get(&path).await?;
            ensure!(answer.body["items"][0].is_object(), "{answer}");
            Ok(())
        };
        tokio::select! {
            begun = self.cluster.wait_until(SOON, "the first documents", begun) => begun.unwrap(),
            status = child.wait() => {
                let said = std::fs::read_to_string(self.log()).unwrap();
                panic!("it ended before it was killed, {status:?}: {said}");
            }
        }
        child.kill().await.unwrap();
    }

    /// The rows of a collection as the service, or a user with this token, sees them.
    pub(super) async fn rows(
        &self,
        collection: &str,
        token: Option<&str>,
    ) -> Vec<Map<String, Value>> {
        let client = self.cluster.client(3).with_token(Some(token.unwrap_or(SERVICE_KEY)));
        let answer = client.get(&format!("/rest/v1/{collection}")).await.unwrap().ok().unwrap();
        serde_json::from_value(answer.body).unwrap()
    }

    /// Signs a user in: the token and the id.
    pub(super) async fn sign_in(&self, email: &str, password: &str) -> (String, String) {
        let client = self.cluster.client(1).with_token(None);
        let body = json!({ "email": email, "password": password });
        let answer = client.post("/auth/v1/token?grant_type=password", &body).await.unwrap();
        let body = answer.ok().unwrap().body;
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        (text(&body["access_token"]), text(&body["user"]["id"]))
    }
}
