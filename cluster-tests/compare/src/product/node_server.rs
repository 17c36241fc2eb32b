//! An HTTP server on Node.js, as the baseline for functions.

use std::path::Path;

use aerodb_load::http::HttpEndpoint;
use anyhow::{Context, Error, Result, ensure};
use cluster_tests::{PortLease, wait_until};
use tempfile::TempDir;

use super::{ProductProcess, READY_WITHIN};

/// Returns the same response to every request.
const CONSTANT_SERVER: &str = r#"
const [host, port] = process.argv[1].split(":");
const answer = (_, response) => response.end("hello\n");
require("http").createServer(answer).listen(Number(port), host);
"#;

pub(crate) struct NodeServer {
    server: ProductProcess,
    url: String,
    _port: PortLease,
    _folder: TempDir,
}

impl NodeServer {
    /// Starts a server that returns a constant.
    pub(crate) async fn start(node: &Path) -> Result<Self> {
        Self::start_script(node, CONSTANT_SERVER, Vec::new()).await
    }

    /// Runs `script`, which must listen on the host and port in its first argument.
    pub(crate) async fn start_script(
        node: &Path,
        script: &str,
        env: Vec<(String, String)>,
    ) -> Result<Self> {
        let folder = tempfile::Builder::new().prefix("aerodb-compare-node-").tempdir()?;
        let port = PortLease::take()?;
        let args = vec!["-e".to_owned(), script.to_owned(), port.addr()];
        let server = ProductProcess::start_as(node, args, env, None, &folder.path().join("log"))?;
        let url = format!("http://{}", port.addr());
        let http = cluster_tests::http().no_proxy().build()?;
        wait_until(READY_WITHIN, "Node.js to serve", || async {
            let status = http.get(&url).send().await?.status();
            ensure!(status.is_success(), "{status}");
            Ok(())
        })
        .await
        .with_context(|| server.read_log_tail())?;
        Ok(Self { server, url, _port: port, _folder: folder })
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.server.pid().into_iter().collect()
    }

    pub(crate) fn endpoint(&self) -> Result<HttpEndpoint> {
        HttpEndpoint::new(&self.url, &[]).map_err(Error::msg)
    }
}
