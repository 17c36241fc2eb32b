//! `aerodb mcp` with the official TypeScript client, and the manual that nodes serve.

use std::path::Path;
use std::process::Stdio;

use cluster_tests::{Cluster, Options, SERVICE_KEY, binary, skip_test};
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread")]
async fn mcp_client_calls_every_tool_and_cannot_write_in_read_only_mode() {
    let packages = std::env::var_os("AERODB_NPM").map(|npm| Path::new(&npm).join("node_modules"));
    let Some(packages) = packages.filter(|it| it.join("@modelcontextprotocol/client").is_dir())
    else {
        return skip_test("the MCP client SDK is not installed in AERODB_NPM");
    };
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    // This enables the default grants.
    cluster.define_sql("select 1").await.unwrap();
    let nodes: Vec<_> = cluster.nodes().iter().map(|node| node.url()).collect();
    let output = Command::new("node")
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients/mcp.cjs"))
        .env("NODE_PATH", packages)
        .env("NODES", nodes.join(","))
        .env("SERVICE_KEY", SERVICE_KEY)
        .env("BINARY", binary().unwrap())
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && printed.contains("all tools were called"), "{printed}");
    cluster.check_alive().unwrap();
}
