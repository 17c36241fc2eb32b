//! Files by unmodified clients of TUS and S3, against three nodes. Each reads what the others
//! wrote.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use cluster_tests::{Cluster, Options, SERVICE_KEY, skip_test};
use serde_json::json;
use tokio::process::Command;

/// The folder of the npm packages; `deploy/test` fetches them.
fn packages() -> Option<String> {
    let folder = Path::new(&std::env::var_os("AERODB_NPM")?).join("node_modules");
    let has = |package: &str| folder.join(package).is_dir();
    let all =
        has("tus-js-client") && has("@aws-sdk/lib-storage") && has("@aws-sdk/s3-request-presigner");
    all.then(|| folder.to_string_lossy().into_owned())
}

/// Whether `command` is here and works.
async fn is_here(command: &str, arguments: &[&str]) -> bool {
    let mut asked = Command::new(command);
    let ended = asked
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status()
        .await;
    ended.is_ok_and(|status| status.success())
}

struct StorageClientRunner {
    environment: Vec<(&'static str, String)>,
}

impl StorageClientRunner {
    async fn run(&self, command: &str, arguments: &[&str]) {
        let mut asked = Command::new(command);
        asked
            .args(arguments)
            .envs(self.environment.iter().cloned())
            .stdin(Stdio::null())
            .kill_on_drop(true);
        // rclone takes none.
        asked.env_remove("AWS_CA_BUNDLE");
        let output = asked.output().await.unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{command} {arguments:?}: {said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn s3_and_tus_clients_share_files() {
    let Some(packages) = packages() else {
        return skip_test("tus-js-client and the AWS SDK are not installed in AERODB_NPM");
    };
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let new = json!({ "name": "tools" });
    // A cluster may need a moment until all nodes are known to run this version.
    let make =
        || async { cluster.client(1).post("/admin/s3-keys", &new).await?.expect_status(201) };
    let key = cluster.wait_until(Duration::from_secs(20), "a key", make).await.unwrap().body;
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.url()).collect();
    let pids: Vec<_> =
        cluster.nodes().iter().filter_map(|node| node.pid()).map(|pid| pid.to_string()).collect();
    let secret = |name: &str| key[name].as_str().unwrap().to_owned();
    let clients = StorageClientRunner {
        environment: vec![
            ("NODE_PATH", packages),
            ("NODES", nodes.join(",")),
            ("PIDS", pids.join(",")),
            ("SERVICE_KEY", SERVICE_KEY.to_owned()),
            ("AWS_ACCESS_KEY_ID", secret("access_key_id")),
            ("AWS_SECRET_ACCESS_KEY", secret("secret_access_key")),
            ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
            ("RCLONE_CONFIG", "/dev/null".to_owned()),
            ("RCLONE_S3_PROVIDER", "Other".to_owned()),
            ("RCLONE_S3_ENV_AUTH", "true".to_owned()),
            ("RCLONE_S3_ENDPOINT", format!("{}/storage/v1/s3", nodes[2])),
        ],
    };
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients");
    let script = |name: &str| scripts.join(name).to_string_lossy().into_owned();

    // It kills the node that takes its upload.
    clients.run("node", &[&script("tus.cjs")]).await;
    let killed = cluster.nodes().iter().find(|node| !node.is_running()).unwrap();
    killed.restart().unwrap();
    cluster.wait_ready(Duration::from_secs(30)).await.unwrap();

    clients.run("node", &[&script("s3.cjs")]).await;
    let python = std::env::var("AERODB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    if is_here(&python, &["-c", "import boto3"]).await {
        clients.run(&python, &[&script("s3.py")]).await;
    } else {
        skip_test("boto3 is not installed for AERODB_PYTHON");
    }
    if is_here(&python, &["-c", "import supabase"]).await {
        clients.run(&python, &[&script("files.py")]).await;
    } else {
        skip_test("supabase-py is not installed for AERODB_PYTHON");
    }
    if !is_here("rclone", &["version"]).await {
        return skip_test("rclone is not installed");
    }
    let folder = scripts.to_string_lossy().into_owned();
    clients.run("rclone", &["sync", &folder, ":s3:shared/rclone"]).await;
    clients.run("rclone", &["check", &folder, ":s3:shared/rclone"]).await;
    // Objects of all other clients, with the checksums that rclone knows.
    let back = cluster.folder().join("files");
    let back = back.to_string_lossy();
    clients.run("rclone", &["copy", ":s3:shared", &back]).await;
    clients.run("rclone", &["check", "--download", ":s3:shared", &back]).await;
    let read = std::fs::read_to_string(Path::new(&*back).join("js/ä b+c.txt")).unwrap();
    assert_eq!(read, "from javascript");
}
