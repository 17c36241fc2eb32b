//! `https_domain`: the cluster orders its certificate, with Debian's `pebble` as the ACME server.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{
    ChildGuard, PortLease, SERVICE_KEY, binary, http, make_certificates, skip_test, wait_until,
};
use reqwest::tls::TlsInfo;
use reqwest::{Certificate, Client};
use serde_json::json;

use crate::local_node::aerodb;
use crate::machines::{HUB, MachineNetwork};
use crate::tls::SeparateServer;

const DOMAIN: &str = "db.example.com";
const NODES: usize = 3;
/// The life of a certificate: it is renewed after two thirds.
const VALID_SECONDS: u64 = 24;
const SOON: Duration = Duration::from_secs(30);
const RENEWED: Duration = Duration::from_secs(VALID_SECONDS + 10);

/// Whether a program of this name can be run.
fn is_there(program: &str) -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&folders).any(|folder| folder.join(program).is_file())
}

/// Pebble generates its keys before it listens, and a node waits a minute after a failed order.
async fn wait_for_acme_server() -> Result<()> {
    let connect = || async {
        tokio::net::TcpStream::connect(format!("{HUB}:14000")).await?;
        Ok(())
    };
    wait_until(SOON, "the ACME server", connect).await
}

/// Three machines whose nodes share a domain, and an ACME server.
struct DomainCluster {
    machines: MachineNetwork,
    nodes: Vec<Option<ChildGuard>>,
    folder: tempfile::TempDir,
    _servers: [ChildGuard; 2],
}

impl DomainCluster {
    fn start(machines: MachineNetwork) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let path = |name: &str| folder.path().join(name);
        let nodes = (1..=NODES).map(|id| format!("db{id}=10.0.0.{id}"));
        make_certificates(&binary()?, &path("certs"), nodes)?;
        make_certificates(&binary()?, &path("ca"), [format!("pebble={HUB}")])?;
        std::fs::write(path("service-key"), SERVICE_KEY)?;
        let settings = json!({"pebble": {
            "listenAddress": format!("{HUB}:14000"),
            "managementListenAddress": format!("{HUB}:15000"),
            "certificate": path("ca/pebble/node.crt"),
            "privateKey": path("ca/pebble/node.key"),
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": VALID_SECONDS,
        }});
        std::fs::write(path("pebble.json"), settings.to_string())?;
        let mut names = machines.command(0, Path::new("pebble-challtestsrv"));
        names.args(["-dns01", &format!("{HUB}:53"), "-management", &format!("{HUB}:8055")]);
        names.args(["-defaultIPv4", "", "-defaultIPv6", ""]);
        names.args(["-http01", "", "-https01", "", "-tlsalpn01", ""]);
        let mut pebble = machines.command(0, Path::new("pebble"));
        pebble.arg("-config").arg(path("pebble.json")).args(["-dnsserver", &format!("{HUB}:53")]);
        // It would wait up to 15 seconds before it asks, and refuse every twentieth request.
        pebble.env("PEBBLE_VA_NOSLEEP", "1").env("PEBBLE_WFE_NONCEREJECT", "0");
        // Each order has to prove the domain anew.
        pebble.env("PEBBLE_AUTHZREUSE", "0");
        let servers = [
            MachineNetwork::spawn(names, &path("names.log"))?,
            MachineNetwork::spawn(pebble, &path("pebble.log"))?,
        ];
        let nodes = (0..NODES).map(|_| None).collect();
        Ok(Self { machines, nodes, folder, _servers: servers })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Lets the domain lead to these nodes, and to no others.
    async fn name_nodes(&self, ids: impl Iterator<Item = usize>) -> Result<()> {
        let addresses: Vec<_> = ids.map(|id| format!("10.0.0.{id}")).collect();
        let host = format!("{DOMAIN}.");
        let client = http().no_proxy().build()?;
        let set = || async {
            // The name server adds addresses to those that it has.
            for (path, record) in [
                ("clear-a", json!({"host": host})),
                ("add-a", json!({"host": host, "addresses": addresses})),
            ] {
                let request = client.post(format!("http://{HUB}:8055/{path}"));
                request.body(record.to_string()).send().await?.error_for_status()?;
            }
            Ok(())
        };
        wait_until(SOON, "the name server", set).await
    }

    fn start_node(&mut self, id: usize) -> Result<()> {
        let config = self.path(&format!("db{id}.toml"));
        let peers: Vec<_> = (1..=NODES).map(|id| format!("{id}=10.0.0.{id}:7500")).collect();
        let settings = format!(
            "node_id = {id}\ndata_dir = {:?}\nhttp_addr = '0.0.0.0:443'\npeer_addr = '0.0.0.0:7500'\npeers = {:?}\n\
             cert_dir = {:?}\nservice_key_file = {:?}\nhttps_domain = {DOMAIN:?}\nhttps_email = 'admin@example.com'\n\
             acme_directory = 'https://{HUB}:14000/dir'\nacme_ca = {:?}\n",
            self.path(&format!("data-{id}")),
            peers.join(","),
            self.path(&format!("certs/db{id}")),
            self.path("service-key"),
            self.path("ca/pebble/ca.crt"),
        );
        std::fs::write(&config, settings)?;
        let mut command = self.machines.command(id, &binary()?);
        command.arg("server").env("AERODB_CONFIG", config);
        let log = self.path(&format!("db{id}.log"));
        self.nodes[id - 1] = Some(MachineNetwork::spawn(command, &log)?);
        Ok(())
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (1..=NODES).filter(|id| self.nodes[id - 1].is_some())
    }

    /// Orders that the node has finished well.
    fn orders(&self, id: usize) -> usize {
        let log = std::fs::read_to_string(self.path(&format!("db{id}.log"))).unwrap_or_default();
        log.matches("certificate issued").count()
    }

    /// A client that trusts pebble's CA, and finds the domain at the machine `id`.
    async fn client(&self, id: usize) -> Result<Client> {
        let own = std::fs::read(self.path("ca/pebble/ca.crt"))?;
        let pebble = http().no_proxy().tls_certs_only([Certificate::from_pem(&own)?]).build()?;
        let root = pebble.get(format!("https://{HUB}:15000/roots/0")).send().await?.bytes().await?;
        let at = SocketAddr::from(([10, 0, 0, u8::try_from(id)?], 443));
        let client = http().no_proxy().resolve(DOMAIN, at).tls_info(true);
        let client = client.tls_certs_only([Certificate::from_pem(&root)?]);
        // Each request has a handshake of its own.
        Ok(client.pool_max_idle_per_host(0).timeout(SOON).build()?)
    }

    /// The certificate that all running nodes show, once it is another than `former`.
    async fn certificate(&self, former: &[u8], within: Duration) -> Result<Vec<u8>> {
        let look = || async {
            let mut shown = Vec::new();
            for id in self.running() {
                let url = format!("https://{DOMAIN}/health/live");
                let answer = self.client(id).await?.get(url).send().await?;
                let tls = answer.extensions().get::<TlsInfo>();
                let certificate = tls.and_then(TlsInfo::peer_certificate);
                shown.push(certificate.context("no certificate")?.to_vec());
            }
            ensure!(shown.iter().all(|one| *one == shown[0]), "the nodes show different ones");
            ensure!(shown[0] != former, "it is the former one");
            Ok(shown.swap_remove(0))
        };
        wait_until(within, "one certificate on all nodes", look).await
    }
}

impl Drop for DomainCluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for log in ["db1.log", "db2.log", "db3.log", "pebble.log", "names.log"] {
                let text = std::fs::read_to_string(self.path(log)).unwrap_or_default();
                let lines: Vec<_> = text.lines().collect();
                eprintln!("--- {log}\n{}", lines[lines.len().saturating_sub(40)..].join("\n"));
            }
        }
    }
}

/// Writes through the nodes in turns until it is told to stop. A write may fail only at a node that
/// was killed.
async fn write(clients: &[Client], stopped: &AtomicBool, killed: &AtomicU64) -> Result<u64> {
    let mut written = 0;
    while !stopped.load(Ordering::Relaxed) {
        for (id, client) in (1..).zip(clients) {
            let request = client.put(format!("https://{DOMAIN}/api/notes/n{written}"));
            let sent = request.bearer_auth(SERVICE_KEY).json(&json!({"n": written})).send().await;
            match sent.and_then(|answer| answer.error_for_status()) {
                Ok(_) => written += 1,
                Err(_) if killed.load(Ordering::Relaxed) == id => {}
                Err(error) => return Err(error).context(format!("write {written} at node {id}")),
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(written)
}

#[test]
fn cluster_orders_and_renews_one_certificate_while_clients_write() {
    if !is_there("pebble") || !is_there("pebble-challtestsrv") {
        return skip_test("pebble is not installed (Debian package: pebble)");
    }
    let machines = match MachineNetwork::start(NODES) {
        Ok(machines) => machines,
        Err(error) => return skip_test(&format!("cannot create network namespaces: {error:#}")),
    };
    // Its threads are in the machines' network, as this one is.
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut cluster = DomainCluster::start(machines).unwrap();
        cluster.name_nodes(1..=NODES).await.unwrap();
        wait_for_acme_server().await.unwrap();
        (1..=NODES).for_each(|id| cluster.start_node(id).unwrap());
        let first = cluster.certificate(&[], SOON).await.unwrap();
        let orders =
            |cluster: &DomainCluster| (1..=NODES).map(|id| cluster.orders(id)).sum::<usize>();
        assert_eq!(orders(&cluster), 1, "one node orders for all");

        let mut clients = Vec::new();
        for id in 1..=NODES {
            clients.push(cluster.client(id).await.unwrap());
        }
        let create = clients[0].post(format!("https://{DOMAIN}/admin/collections"));
        let create = create.bearer_auth(SERVICE_KEY).json(&json!({"name": "notes"}));
        create.send().await.unwrap().error_for_status().unwrap();
        let (stopped, killed) = (AtomicBool::new(false), AtomicU64::new(0));
        let work = async {
            let renewed = cluster.certificate(&first, RENEWED).await?;
            // The node that orders dies, and another one goes on.
            let orderer = (1..=NODES).max_by_key(|id| cluster.orders(*id)).context("no node")?;
            killed.store(orderer as u64, Ordering::Relaxed);
            cluster.nodes[orderer - 1] = None;
            // An order fails if the ACME server asks the dead node, and the next one is made after
            // a minute: longer than these certificates live.
            cluster.name_nodes(cluster.running()).await?;
            let next = cluster.certificate(&renewed, RENEWED).await;
            stopped.store(true, Ordering::Relaxed);
            next.map(|_| orderer)
        };
        let (orderer, written) =
            tokio::try_join!(work, write(&clients, &stopped, &killed)).unwrap();
        assert!(written > 100, "{written} writes");
        assert!(orders(&cluster) >= 3 && cluster.orders(orderer) < orders(&cluster));

        // No key shows where the private key is.
        let hidden = clients[orderer % NODES].get(format!("https://{DOMAIN}/api/_certificates"));
        let hidden = hidden.bearer_auth(SERVICE_KEY).send().await.unwrap();
        assert_eq!(hidden.status(), 404);

        // Everybody else is sent to HTTPS.
        let at = SocketAddr::from(([10, 0, 0, (orderer % NODES + 1) as u8], 80));
        let plain = http().no_proxy().redirect(reqwest::redirect::Policy::none());
        let plain = plain.resolve(DOMAIN, at).build().unwrap();
        let answer = plain.get(format!("http://{DOMAIN}/api/notes?limit=1")).send().await.unwrap();
        let location = answer.headers()["location"].to_str().unwrap();
        assert_eq!(location, format!("https://{DOMAIN}/api/notes?limit=1"));
    });
}

/// A node whose ACME server is away.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_certificate_serves_the_commands_of_its_machine() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let ports: Vec<_> = (0..5).map(|_| PortLease::take().unwrap()).collect();
    let [http_addr, peer_addr, acme_addr, nobody, other] =
        [0, 1, 2, 3, 4].map(|n: usize| ports[n].addr());
    make_certificates(&binary().unwrap(), &path("ca"), ["acme=127.0.0.1".to_owned()]).unwrap();
    std::fs::write(path("service-key"), SERVICE_KEY).unwrap();
    let settings = format!(
        "node_id = 1\ndata_dir = {:?}\nhttp_addr = {http_addr:?}\npeer_addr = {peer_addr:?}\npeers = '1={peer_addr}'\n\
         service_key_file = {:?}\nhttps_domain = {DOMAIN:?}\nacme_directory = 'https://{nobody}/dir'\n\
         acme_ca = {:?}\nacme_http_addr = {acme_addr:?}\n",
        path("data"),
        path("service-key"),
        path("ca/acme/ca.crt"),
    );
    std::fs::write(path("aerodb.toml"), settings).unwrap();
    let config = ("--config", path("aerodb.toml").display().to_string());
    let _node = SeparateServer::start(std::slice::from_ref(&config), &path("log"));
    let run = |args: &[&str]| {
        let output = aerodb(&path("aerodb.toml"), args).output()?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(output.status.success(), "{args:?}: {said}");
        Ok(said)
    };
    run(&["cluster", "wait-ready", "--timeout", "30s"]).unwrap();
    assert!(run(&["cluster", "status"]).unwrap().contains("node 1 leads"));
    let printed = run(&["server", "--print-config"]).unwrap();
    assert!(printed.contains(&format!("https_domain = {DOMAIN:?}")), "{printed}");

    // Clients of the domain are refused, and the log says why there is no certificate.
    let at: SocketAddr = http_addr.parse().unwrap();
    let client = http().no_proxy().resolve(DOMAIN, at).tls_danger_accept_invalid_certs(true);
    let url = format!("https://{DOMAIN}:{}/health/live", at.port());
    client.build().unwrap().get(url).send().await.unwrap_err();
    for text in ["has no certificate for it yet", "check that this node can reach it"] {
        let look = || async {
            let log = std::fs::read_to_string(path("log"))?;
            ensure!(log.contains(text), "{log}");
            Ok(())
        };
        wait_until(SOON, text, look).await.unwrap();
    }

    // A port that is taken ends in a sentence.
    let data = path("other").display().to_string();
    let args = ["server", "--http-addr", &other, "--data-dir", &data];
    let taken = aerodb(&path("aerodb.toml"), &args).output().unwrap();
    let said = String::from_utf8_lossy(&taken.stderr).into_owned();
    assert!(said.contains(&acme_addr) && said.contains("acme_http_addr"), "{said}");
}
