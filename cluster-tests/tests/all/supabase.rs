//! Apps that are written for Supabase, with its own client libraries, against three nodes.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use cluster_tests::{Cluster, Options, SERVICE_KEY, binary, skip_test};
use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::Command;

/// Where the packages are; `deploy/test` fetches them.
pub(crate) fn packages() -> Option<PathBuf> {
    let folder = PathBuf::from(std::env::var_os("AERODB_NPM")?).join("node_modules");
    folder.join("@supabase/supabase-js").is_dir().then_some(folder)
}

/// The scripts that define SQL objects, and expect Supabase's default grants on them.
const SQL_SCRIPTS: [&str; 4] =
    ["auth_hooks.cjs", "old_rows_and_roles.cjs", "sql.cjs", "write_policies.cjs"];

/// The interpreter that has the library for Python; `deploy/test all` makes it.
fn python() -> Option<PathBuf> {
    std::env::var_os("AERODB_PYTHON").map(PathBuf::from).filter(|program| program.is_file())
}

/// Runs a script of `clients/` against three nodes.
async fn run(script: &str) {
    run_all(&[script]).await;
}

/// Runs one script after the other against the same three nodes.
async fn run_all(scripts: &[&str]) {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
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
    if SQL_SCRIPTS.contains(&script) {
        cluster.define_sql("select 1").await.unwrap();
    }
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
    let options = Options { postgres: true, ..Options::unproxied() };
    let cluster = Cluster::start(3, options).await.unwrap();
    let Some(mut command) = client(&cluster, "write_policies.cjs").await else { return };
    let login = cluster.create_login("app", "service").await.unwrap();
    command.env("DATABASE_URL", login.url(cluster.node(1)));
    let output = command.stdin(Stdio::null()).output().await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    cluster.check_alive().unwrap();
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
async fn supabase_js_signs_in_by_phone_through_javascript_hooks() {
    run("auth_hooks.cjs").await;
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
async fn supabase_js_uses_sql_functions_and_triggers() {
    run("sql.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_rows_are_closed_and_roles_are_separate() {
    run("old_rows_and_roles.cjs").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn edge_functions_run_with_their_packages() {
    // The services that they call listen on this machine.
    let args = vec!["--private-networks=127.0.0.0/8".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    run_at(&Cluster::start(1, options).await.unwrap(), &["edge_functions.cjs"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn javascript_runtime_behaves_as_node_does() {
    let args = vec!["--private-networks=127.0.0.0/8".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    run_at(&Cluster::start(1, options).await.unwrap(), &["javascript_runtime.cjs"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn functions_get_the_package_versions_that_they_name() {
    run_at(&Cluster::start(1, Options::unproxied()).await.unwrap(), &["package_versions.cjs"])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_services_work_below_a_path_of_a_proxy() {
    let args = vec!["--path-prefix=/db".to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    run_at(&Cluster::start(1, options).await.unwrap(), &["below_path.cjs"]).await;
}

async fn start_with_collection() -> Cluster {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({ "name": "c" })).await.unwrap().ok().unwrap();
    client.post("/api/c", &json!({ "id": "a", "kind": "x" })).await.unwrap().ok().unwrap();
    cluster
}

async fn connect(cluster: &Cluster) -> TcpStream {
    TcpStream::connect(cluster.node(1).url().trim_start_matches("http://")).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn rest_parameters_are_not_ignored() {
    let cluster = start_with_collection().await;
    let client = cluster.client(1);
    for (method, path, (name, value), code) in [
        (Method::GET, "c?_distance=lt.1", ("accept", "*/*"), "42703"),
        (Method::GET, "c?select=kind,n:count()&n=gt.0", ("accept", "*/*"), "42803"),
        (Method::DELETE, "c?id=eq.a", ("prefer", "handling=strict,max-affected=0"), "PGRST124"),
        (Method::POST, "rpc/f", ("prefer", "handling=strict,max-affected=1"), "PGRST128"),
        (Method::POST, "rpc/f", ("content-profile", "personal"), "PGRST106"),
    ] {
        let request = client.request(method, &format!("/rest/v1/{path}")).header(name, value);
        let response = request.send().await.unwrap();
        assert_eq!(response.code(), Some(code), "{path}: {response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unescaped_urls_get_an_explanation() {
    let cluster = start_with_collection().await;
    let mut stream = connect(&cluster).await;
    stream.write_all(b"GET /rest/v1/c?select=a->>b HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 400") && response.contains("%3E"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_embedded_rows_are_not_copied_in_memory() {
    const LINKS: usize = 250;
    let cluster = start_with_collection().await;
    let client = cluster.client(1);
    let links = json!({ "name": "links", "references": [{ "field": "c", "collection": "c" }] });
    client.post("/admin/collections", &links).await.unwrap().ok().unwrap();
    let large = json!({ "id": "large", "text": "x".repeat(1_000_000) });
    client.post("/api/c", &large).await.unwrap().ok().unwrap();
    let rows = json!(vec![json!({ "c": "large" }); LINKS]);
    client.post("/api/links", &rows).await.unwrap().ok().unwrap();
    let before = cluster.node(1).peak_bytes().unwrap();
    let mut stream = connect(&cluster).await;
    let request = format!(
        "GET /rest/v1/links?select=c(*) HTTP/1.1\r\nhost: x\r\napikey: {SERVICE_KEY}\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let received = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.unwrap();
    assert!(received > LINKS as u64 * 1_000_000, "{received} bytes");
    let growth = cluster.node(1).peak_bytes().unwrap().saturating_sub(before);
    assert!(growth < received / 2, "peak memory grew by {growth} bytes");
}
