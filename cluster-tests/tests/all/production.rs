//! The manual's tutorial and its production guide. `clients/production` runs their commands.

use std::path::Path;
use std::process::Command;

use cluster_tests::{PortLease, binary, process, skip_test};

use crate::supabase::packages;

#[test]
fn the_production_guide_gives_clusters_the_local_behavior() {
    run_script("guide.cjs");
}

#[test]
fn the_app_of_the_tutorial_survives_a_failover() {
    run_script("tutorial.cjs");
}

fn run_script(name: &str) {
    let Some(packages) = packages() else {
        skip_test("supabase-js is not in AERODB_NPM");
        return;
    };
    let ports =
        ["LOCAL_PORT", "HTTPS_PORT", "PEER_PORT"].map(|it| (it, PortLease::take().unwrap()));
    let mut command = Command::new("node");
    command
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients/production").join(name))
        .env("NODE_PATH", packages)
        .env("AERODB_BIN", binary().unwrap())
        .envs(ports.iter().map(|(name, lease)| (name, lease.port().to_string())));
    let output = process::run(command).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
