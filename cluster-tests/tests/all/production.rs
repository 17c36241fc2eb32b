//! Tests the manual's tutorial and step-by-step guides. The scripts in `clients/production` run
//! their commands.

use std::path::Path;
use std::process::Command;

use cluster_tests::{PortLease, PostgresServer, binary, process, skip_test};

use crate::supabase::packages;

#[test]
fn the_production_guide_gives_clusters_the_local_behavior() {
    run_supabase_script("guide.cjs");
}

#[test]
fn the_app_of_the_tutorial_survives_a_failover() {
    run_supabase_script("tutorial.cjs");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_postgres_app_survives_a_failover() {
    let binaries = PostgresServer::find_binaries().inspect_err(|it| skip_test(&it.to_string()));
    let Ok(binaries) = binaries else { return };
    let postgres = PostgresServer::start(binaries.clone(), &[]).await.unwrap();
    let mut node = Command::new("node");
    node.env("OLD", postgres.url()).env("POSTGRES_BIN", binaries);
    run_script(node, "postgres-app.cjs");
}

fn run_supabase_script(name: &str) {
    let Some(packages) = packages() else {
        skip_test("supabase-js is not in AERODB_NPM");
        return;
    };
    let ports =
        ["LOCAL_PORT", "HTTPS_PORT", "PEER_PORT"].map(|it| (it, PortLease::take().unwrap()));
    let mut node = Command::new("node");
    node.env("NODE_PATH", packages)
        .envs(ports.iter().map(|(name, lease)| (name, lease.port().to_string())));
    run_script(node, name);
}

fn run_script(mut node: Command, name: &str) {
    node.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients/production").join(name))
        .env("AERODB_BIN", binary().unwrap());
    let output = process::run(node).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
