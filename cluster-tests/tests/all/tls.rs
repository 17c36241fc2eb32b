//! TLS between nodes and for clients: which connections are refused, and that no other node or
//! client notices.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::users::{UserFailureKind, UserLoad};
use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{
    CERTIFICATES, ChildGuard, Cluster, Exposition, Options, PortLease, SERVICE_KEY, binary,
    make_certificates, spawn,
};
use serde_json::json;

const SOON: Duration = Duration::from_secs(20);

/// A process that ends with the test.
pub(crate) struct SeparateServer(ChildGuard);

impl SeparateServer {
    /// Starts `aerodb server` with `args`; its output goes to `log`.
    pub(crate) fn start(args: &[(&str, String)], log: &Path) -> Self {
        let log = std::fs::File::create(log).unwrap();
        let mut command = Command::new(binary().unwrap());
        command.arg("server").args(args.iter().flat_map(|(flag, value)| [*flag, value.as_str()]));
        command
            .env("AERODB_SERVICE_KEY", SERVICE_KEY)
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        Self(ChildGuard(spawn(command).unwrap()))
    }

    /// How it ended by itself; an error while it runs.
    pub(crate) fn exit_code(&mut self) -> Result<i32> {
        let ended = self.0.0.try_wait()?.context("it runs")?;
        ended.code().context("a signal has ended it")
    }
}

/// Waits until the file has a line with `text`.
async fn logged(cluster: &Cluster, log: &Path, text: &str) {
    let look = || async {
        let found = std::fs::read_to_string(log)?;
        ensure!(found.contains(text), "not in {log:?}: {text}");
        Ok(())
    };
    cluster.wait_until(SOON, &format!("a log line with '{text}'"), look).await.unwrap();
}

async fn days_left(cluster: &Cluster, id: u64) -> Result<f64> {
    let answer = cluster.client(id).get("/metrics").await?.ok()?;
    Exposition::parse(answer.body.as_str().unwrap_or_default())?
        .value("aerodb_certificate_days_left{for=\"nodes\"}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_refuses_foreign_nodes_and_heartbeats_go_on() {
    // Other tests may keep the processors busy for longer than usual elections wait.
    let patient = ["--election-min-ms=1000", "--election-max-ms=2000"].map(str::to_owned).to_vec();
    let options = Options { proxy: false, tls: true, args: patient, ..Options::default() };
    let cluster = Cluster::start(3, options).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap();
    let (port, log) =
        (cluster.node(leader.id).peer_addr(), cluster.node(leader.id).log_path().to_owned());
    let certificates = cluster.folder().join(CERTIFICATES);
    cluster
        .client(1)
        .post("/admin/collections", &json!({"name": "notes"}))
        .await
        .unwrap()
        .ok()
        .unwrap();

    let mut plain = TcpStream::connect(&port).unwrap();
    plain.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    let _ = plain.read(&mut [0; 64]);
    logged(&cluster, &log, "the peer is not using TLS").await;

    // A node of another CA, which trusts this one.
    let foreign = cluster.folder().join("foreign");
    make_certificates(&binary().unwrap(), &foreign, ["n9=127.0.0.9".to_owned()]).unwrap();
    let ca = |folder: &Path| std::fs::read_to_string(folder.join("ca.crt")).unwrap();
    std::fs::write(foreign.join("n9/ca.crt"), ca(&foreign) + &ca(&certificates)).unwrap();
    let ports = [PortLease::take().unwrap(), PortLease::take().unwrap()];
    let own = format!("127.0.0.9:{}", ports[0].port());
    let stranger = SeparateServer::start(
        &[
            ("--node-id", "9".to_owned()),
            ("--data-dir", foreign.join("data").display().to_string()),
            ("--http-addr", ports[1].addr()),
            ("--peer-addr", own.clone()),
            ("--peers", format!("9={own},{}={port}", leader.id)),
            ("--cert-dir", foreign.join("n9").display().to_string()),
        ],
        &foreign.join("log"),
    );
    logged(&cluster, &log, "the certificate is not signed by a CA in ca.crt").await;
    drop(stranger);

    // A node that comes back gets in past 1,000 connections that never finish the handshake. A
    // process may have 1,024 files open, so the first ones are closed.
    let idle: Vec<_> = (0..1_000).map(|_| TcpStream::connect(&port).unwrap()).skip(100).collect();
    let other = leader.id % 3 + 1;
    cluster.node(other).restart().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    cluster.client(other).put("/api/notes/a", &json!({"n": 1})).await.unwrap().ok().unwrap();
    logged(&cluster, &log, "handshakes are in progress").await;
    drop(idle);

    // Another cluster is founded in the place of a node, with its certificate.
    cluster.node(other).kill().unwrap();
    let (folder, log) = (cluster.folder().join("another"), cluster.folder().join("another.log"));
    let found = |addr: String| {
        let args = [
            ("--node-id", other.to_string()),
            ("--data-dir", folder.display().to_string()),
            ("--http-addr", ports[1].addr()),
            ("--peer-addr", addr.clone()),
            ("--peers", format!("{other}={addr}")),
            ("--cert-dir", certificates.join(format!("n{other}")).display().to_string()),
        ];
        SeparateServer::start(&args, &log)
    };
    let founding = found(ports[0].addr());
    logged(&cluster, &log, "ready to serve requests").await;
    drop(founding);
    let another = found(cluster.node(other).peer_addr());
    logged(&cluster, &log, "belongs to another cluster").await;
    drop(another);
    cluster.node(other).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();

    // A renewed certificate is taken over by the running node.
    assert!(days_left(&cluster, leader.id).await.unwrap() > 700.0);
    let renewed = Command::new(binary().unwrap())
        .args(["cert", "node", "--days", "100", "--dir"])
        .arg(&certificates)
        .arg(format!("n{}={}", leader.id, port.rsplit_once(':').unwrap().0))
        .status();
    assert!(renewed.unwrap().success());
    let taken_over = || async {
        let left = days_left(&cluster, leader.id).await?;
        ensure!(left <= 100.0, "{left} days are left");
        Ok(())
    };
    cluster.wait_until(SOON, "the new certificate to be in use", taken_over).await.unwrap();
    cluster.node(other).restart().unwrap();
    cluster.wait_ready(SOON).await.unwrap();

    assert_eq!(cluster.wait_leader(SOON).await.unwrap(), leader, "no heartbeat was late");
}

/// Nodes get new certificates and restart one after the other. Clients see refused connections, and
/// nodes that say that they are starting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_with_new_certificates_fails_no_request() {
    let cluster =
        Cluster::start(3, Options { proxy: false, tls: true, ..Options::default() }).await.unwrap();
    let users = UserLoad::start(&cluster, cluster.install_user_app(6).await.unwrap());
    let work = Work { clients: 4, rest: Some(Duration::from_millis(10)), ..Work::default() };
    let load = BackgroundLoad::start(&cluster, work).await.unwrap();
    let subjects = cluster.nodes().iter().map(|node| {
        let addr = node.peer_addr();
        format!("n{}={}", node.id(), addr.rsplit_once(':').unwrap().0)
    });
    make_certificates(&binary().unwrap(), &cluster.folder().join(CERTIFICATES), subjects).unwrap();
    let urls: Vec<_> = cluster.nodes().iter().map(|node| node.url()).collect();
    let mut restart = tokio::process::Command::new(binary().unwrap());
    restart.args(["cluster", "restart", "--url", &urls.join(",")]).env("AERODB_TOKEN", SERVICE_KEY);
    let restarted = restart.output().await.unwrap();
    assert!(restarted.status.success(), "{}", String::from_utf8_lossy(&restarted.stderr));
    users.finish(|failed| failed.failure.kind == UserFailureKind::NodeAway).await.unwrap();
    load.wait_progress(50, SOON).await.unwrap();
    let report = load.stop().await;
    eprintln!("{}", report.figures());
    report.assert_only_failures(&["connect", "starting"]);
    assert!(report.unresolved.is_empty(), "{:?}", report.unresolved);
}

/// Whenever the node stops, a busy keep-alive connection is told so in a response.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_node_announces_the_end_of_a_busy_connection() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.get("/health/live").await.unwrap().ok().unwrap();
    let requests = async {
        while client.get("/health/live").await?.header("connection") != Some("close") {
            // The connection is idle most of the time, as in a client's pool.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        anyhow::Ok(())
    };
    let node = cluster.node(1);
    let (announced, stopped) = tokio::join!(requests, node.terminate(SOON));
    announced.unwrap();
    assert!(stopped.unwrap().success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn https_serves_clients_of_a_node_with_a_certificate() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| -> PathBuf { folder.path().join(name) };
    make_certificates(&binary().unwrap(), &path("certs"), ["db=127.0.0.1".to_owned()]).unwrap();
    let ports = [PortLease::take().unwrap(), PortLease::take().unwrap()];
    let (http, peer) = (ports[0].addr(), ports[1].addr());
    let node = SeparateServer::start(
        &[
            ("--node-id", "1".to_owned()),
            ("--data-dir", path("data").display().to_string()),
            ("--http-addr", http.clone()),
            ("--peer-addr", peer.clone()),
            ("--peers", format!("1={peer}")),
            ("--https-cert", path("certs/db/node.crt").display().to_string()),
            ("--https-key", path("certs/db/node.key").display().to_string()),
        ],
        &path("log"),
    );
    let ask = |url: String, more: &[&str]| {
        let mut command = Command::new(binary().unwrap());
        command
            .args(["cluster", "wait-ready", "--url", &url])
            .args(more)
            .env("AERODB_TOKEN", SERVICE_KEY);
        let output = command.output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let ca = path("certs/ca.crt").display().to_string();
    let (ready, said) = ask(format!("https://{http}"), &["--ca", &ca]);
    assert!(ready, "{said}\n{}", std::fs::read_to_string(path("log")).unwrap());
    let (ready, said) = ask(format!("https://{http}"), &["--timeout", "1s"]);
    assert!(!ready && said.contains("--ca"), "{said}");

    let ca = reqwest::Certificate::from_pem(&std::fs::read(path("certs/ca.crt")).unwrap()).unwrap();
    for http1_only in [true, false] {
        let builder = cluster_tests::http().no_proxy().tls_certs_only([ca.clone()]);
        let client = if http1_only { builder.http1_only() } else { builder }.build().unwrap();
        let answer = client.get(format!("https://{http}/health/live")).send().await.unwrap();
        let version = if http1_only { reqwest::Version::HTTP_11 } else { reqwest::Version::HTTP_2 };
        assert_eq!((answer.status().as_u16(), answer.version()), (200, version));
    }
    let plain = cluster_tests::http().no_proxy().build().unwrap();
    let answer = plain.get(format!("http://{http}/health/live")).send().await.unwrap();
    assert_eq!(answer.status().as_u16(), 400);
    assert!(answer.text().await.unwrap().contains("https://"));
    drop(node);
}
