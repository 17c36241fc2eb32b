//! Commands on the machine of a node: its own configuration tells them where it is, whose
//! certificate it shows and which key it has. And the way back from a lost service key.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{
    Cluster, Options, PortLease, SERVICE_KEY, binary, make_certificates, spawn, wait_until,
};
use serde_json::{Value, json};

const SOON: Duration = Duration::from_secs(30);

/// A node that speaks HTTPS, and its configuration. It ends with the test.
struct ConfiguredNode {
    process: Child,
    folder: tempfile::TempDir,
    url: String,
    _ports: [PortLease; 2],
}

impl ConfiguredNode {
    fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name).display().to_string();
        // No DNS knows the name.
        let subject = ["db1=127.0.0.1".to_owned()];
        make_certificates(&binary().unwrap(), &folder.path().join("certs"), subject).unwrap();
        let ports = [PortLease::take().unwrap(), PortLease::take().unwrap()];
        let settings = format!(
            "node_id = 1\ndata_dir = {:?}\nhttp_addr = \"127.0.0.1:{}\"\npeer_addr = \"127.0.0.1:{}\"\n\
             cert_dir = {:?}\nhttps_cert = {:?}\nhttps_key = {:?}\nservice_key_file = {:?}\n\
             [peers]\n1 = \"127.0.0.1:{}\"\n",
            path("data"),
            ports[0].port(),
            ports[1].port(),
            path("certs/db1"),
            path("certs/db1/node.crt"),
            path("certs/db1/node.key"),
            path("service-key"),
            ports[1].port(),
        );
        std::fs::write(path("aerodb.toml"), settings).unwrap();
        std::fs::write(path("service-key"), SERVICE_KEY).unwrap();
        let log = std::fs::File::create(path("log")).unwrap();
        let mut command = aerodb(&folder.path().join("aerodb.toml"), &["server"]);
        command.env("AERODB_ADMIN_EMAIL", "ada@example.com");
        command.env("AERODB_ADMIN_PASSWORD", "correct horse battery staple");
        command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log);
        let url = format!("https://127.0.0.1:{}", ports[0].port());
        Self { process: spawn(command).unwrap(), folder, url, _ports: ports }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Runs a command that knows nothing but the configuration; what it says, if it succeeds.
    fn run(&self, args: &[&str]) -> anyhow::Result<String> {
        let output = aerodb(&self.path("aerodb.toml"), args).output()?;
        let said = String::from_utf8_lossy(&output.stdout).into_owned();
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{args:?}: {said}{error}");
        Ok(said)
    }
}

impl Drop for ConfiguredNode {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        if std::thread::panicking() {
            eprintln!("{}", std::fs::read_to_string(self.path("log")).unwrap_or_default());
        }
    }
}

/// `aerodb` with this configuration, and no other variable of ours.
pub(crate) fn aerodb(config: &Path, args: &[&str]) -> Command {
    let mut command = Command::new(binary().unwrap());
    let ours =
        std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("AERODB_"));
    for (name, _) in ours {
        command.env_remove(name);
    }
    command.args(args).env("AERODB_CONFIG", config);
    command
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_reach_the_node_that_their_machine_configures() {
    let node = ConfiguredNode::start();
    node.run(&["cluster", "wait-ready", "--timeout", "30s"]).unwrap();
    let backups = node.path("backups").display().to_string();
    std::fs::create_dir(&backups).unwrap();
    let commands: [(&[&str], &str); 7] = [
        (&["cluster", "status"], "node 1 leads"),
        (&["collection", "create", "notes"], "notes"),
        (&["query", "notes"], ""),
        (&["dashboard"], "https://"),
        (&["bench", "-c", "2", "-d", "300ms", "--warmup", "100ms", "--documents", "20"], "P99"),
        // What the packaged service runs.
        (&["backup", "create", &backups, "--keep", "7"], "wrote"),
        // The cluster's CA is known for other nodes, too; the key is for the own one only.
        (&["cluster", "status", "--url", &node.url, "--token", SERVICE_KEY], "node 1 leads"),
    ];
    for (args, says) in commands {
        let said = node.run(args).unwrap();
        assert!(said.contains(says), "{args:?}: {said}");
    }
    let json = |args: &[&str]| -> Value {
        serde_json::from_str(&node.run(&[args, &["--output", "json"]].concat()).unwrap()).unwrap()
    };
    let (program, cluster) = (json(&["version"]), json(&["cluster", "status"]));
    for field in ["version", "commit", "committed_at", "optimized"] {
        assert_eq!(cluster["nodes"][0][field], program[field], "{field}");
    }
    let other = node.run(&["cluster", "status", "--url", &node.url]).unwrap_err().to_string();
    assert!(other.contains("401"), "{other}");
    let admin = || async { node.run(&["admin", "reset-password", "ada@example.com"]) };
    wait_until(SOON, "the first admin, who is made over HTTPS", admin).await.unwrap();

    std::fs::write(node.path("service-key"), "nobody-remembers-the-real-one").unwrap();
    let lost = node.run(&["cluster", "status"]).unwrap_err().to_string();
    assert!(lost.contains("401"), "{lost}");
    let made = json(&["admin", "new-service-key"]);
    let kept = std::fs::read_to_string(node.path("service-key")).unwrap();
    assert_eq!(made["key"], kept, "commands of this machine use it from now on");
    node.run(&["cluster", "status"]).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_service_key_is_replaced_on_the_machine_of_any_node() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let (follower, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let data = cluster.node(follower).data_dir().display().to_string();
    let run = |timeout: &str| {
        let args = ["admin", "new-service-key", "--data-dir", &data, "--timeout", timeout];
        let mut command = Command::new(binary().unwrap());
        command.args(args).env_remove("AERODB_CONFIG").output().unwrap()
    };
    let made = run("30s");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let key = String::from_utf8(made.stdout).unwrap().lines().next().unwrap().to_owned();
    let url = cluster.node(other).url();
    let mut status = Command::new(binary().unwrap());
    status.args(["cluster", "status", "--url", &url, "--token", &key]);
    assert!(status.output().unwrap().status.success(), "it is good on every node");

    // Without the node nothing happens, later either.
    cluster.node(follower).kill().unwrap();
    let refused = run("300ms");
    assert_eq!(refused.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("no node processed the request"));
    assert!(!cluster.node(follower).data_dir().join("new-service-key").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_a_revoked_service_key_says_so_in_its_log() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    cluster.wait_leader(SOON).await.unwrap();
    let former = cluster.client(1);
    let keys = former.get("/admin/api-keys").await.unwrap().ok().unwrap().body;
    let id = keys["items"][0]["id"].as_str().unwrap();
    let new = json!({"name": "new", "kind": "service"});
    let made = former.post("/admin/api-keys", &new).await.unwrap().ok().unwrap().body;
    let client = former.with_token(made["key"].as_str());
    client.delete(&format!("/admin/api-keys/{id}")).await.unwrap().ok().unwrap();
    cluster.node(1).restart().unwrap();
    let look = || async {
        let log = std::fs::read_to_string(cluster.node(1).log_path())?;
        ensure!(log.contains("the service key in this node's configuration is revoked"));
        Ok(())
    };
    wait_until(SOON, "the log names the revoked key", look).await.unwrap();
}
