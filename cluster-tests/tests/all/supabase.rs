//! Apps that are written for Supabase, with its own client libraries, against three nodes.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use cluster_tests::{Cluster, Options, SERVICE_KEY, binary, skip_test};
use serde_json::json;
use tokio::process::Command;

/// Where the packages are; `deploy/test` fetches them.
fn packages() -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os("AERODB_NPM")?).join("node_modules");
    folder.join("@supabase/supabase-js").is_dir().then_some(folder)
}

/// The interpreter that has the library for Python; `deploy/test` makes it.
fn python() -> Option<PathBuf> {
    std::env::var_os("AERODB_PYTHON").map(PathBuf::from).filter(|program| program.is_file())
}

/// Runs a script of `clients/` against three nodes.
async fn run(script: &str) {
    run_all(&[script]).await;
}

/// Runs one script after the other against the same three nodes.
async fn run_all(scripts: &[&str]) {
    let cluster = Cluster::start(3, Options { proxy: false, ..Options::default() }).await.unwrap();
    run_at(&cluster, scripts).await;
}

async fn run_at(cluster: &Cluster, scripts: &[&str]) {
    for script in scripts {
        let Some(mut command) = client(cluster, script).await else { continue };
        let output = command.stdin(Stdio::null()).output().await.unwrap();
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{script}: {said}");
    }
    cluster.check_alive().unwrap();
}

/// The command that runs a script of `clients/` against `cluster`; `None` where the packages are
/// missing.
pub(crate) async fn client(cluster: &Cluster, script: &str) -> Option<Command> {
    let runs = match script.ends_with(".py") {
        true => python().map(|program| (program, PathBuf::new())),
        false => packages().map(|packages| ("node".into(), packages)),
    };
    let Some((program, packages)) = runs else {
        skip_test(&format!(
            "the client library for {script} is not in AERODB_NPM or AERODB_PYTHON"
        ));
        return None;
    };
    let new = json!({ "name": "web", "kind": "publishable" });
    // A cluster may need a moment until all nodes are known to run this version.
    let make =
        || async { cluster.client(1).post("/admin/api-keys", &new).await?.expect_status(201) };
    let made = cluster.wait_until(Duration::from_secs(20), "a key", make).await.unwrap();
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.url()).collect();
    let mut command = Command::new(program);
    command
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients").join(script))
        .env("NODE_PATH", packages)
        .env("NODES", nodes.join(","))
        .env("PUBLISHABLE_KEY", made.body["key"].as_str().unwrap())
        .env("SERVICE_KEY", SERVICE_KEY)
        .env("AERODB_BIN", binary().unwrap())
        .kill_on_drop(true);
    Some(command)
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_js_reads_and_writes_rows() {
    run("rest.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_js_relates_and_summarizes_rows() {
    run("relations.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_filters_find_the_rows_of_postgresql() {
    run("filters.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_policies_give_the_verdicts_of_postgresql() {
    run("write_policies.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_py_reads_and_writes_rows() {
    run("rest.py").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_policies_give_users_their_own_documents_at_every_node() {
    run("policies.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_js_and_py_sign_users_in() {
    run_all(&["auth.cjs", "passkeys.cjs", "auth.py"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn whole_apps_for_supabase_run() {
    run_all(&["apps/accounts.cjs", "apps/chat.cjs", "apps/shop.cjs"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_calls_of_the_supabase_reference_work() {
    run_all(&["reference.cjs", "reference.py"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn supabase_js_calls_functions() {
    run("functions.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edge_functions_run_with_their_packages() {
    // The services that they call listen on this machine.
    let args = vec!["--private-networks=127.0.0.0/8".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    run_at(&Cluster::start(1, options).await.unwrap(), &["edge_functions.cjs"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_services_work_below_a_path_of_a_proxy() {
    let args = vec!["--path-prefix=/db".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    run_at(&Cluster::start(1, options).await.unwrap(), &["below_path.cjs"]).await;
}
