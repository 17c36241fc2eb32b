//! Tests that clients fail over when a node stops responding without closing its connections.
//!
//! The script runs in its own network namespace. There it can drop packets, and can use the
//! quickstart's default ports with the unmodified `haproxy.cfg`.

use std::path::Path;
use std::process::Command;

use cluster_tests::{binary, process, skip_test};

use crate::supabase::packages;

#[test]
fn clients_leave_a_frozen_leader_and_a_frozen_follower() {
    run_with_fault("freeze");
}

#[test]
fn clients_leave_a_node_whose_packets_are_dropped() {
    run_with_fault("drop");
}

fn run_with_fault(fault: &str) {
    let Some(packages) = packages() else {
        skip_test("supabase-js is not in AERODB_NPM");
        return;
    };
    for prerequisite in ["haproxy -v", "psql --version", "unshare --net nft list ruleset"] {
        let output = Command::new("sh").args(["-c", prerequisite]).output().unwrap();
        if !output.status.success() {
            skip_test(&format!("`{prerequisite}` fails"));
            return;
        }
    }
    let mut command = Command::new("unshare");
    command
        .args(["--net", "node"])
        .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/all/clients/silent_nodes.cjs"))
        .arg(fault)
        .env("NODE_PATH", packages)
        .env("AERODB_BIN", binary().unwrap());
    let output = process::run(command).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
