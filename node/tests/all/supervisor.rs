//! `aerodb cluster up` restarts its nodes.

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::starting::{ChildGuard, LOOK, PATIENCE, free_port, wait_for};

const BINARY: &str = env!("CARGO_BIN_EXE_aerodb");

/// Waits until the supervisor has logged `count` node starts, and returns the last one's process.
fn wait_for_start(log: &Path, count: usize) -> Pid {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let output = fs::read_to_string(log).unwrap();
        let events = output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        if let Some(event) = events.filter(|event| event["event"] == "started").nth(count - 1) {
            let pid = i32::try_from(event["pid"].as_u64().unwrap()).unwrap();
            return Pid::from_raw(pid).unwrap();
        }
        assert!(Instant::now() < deadline, "start {count} is missing: {output}");
        std::thread::sleep(LOOK);
    }
}

#[test]
fn node_restarts_after_its_binary_is_replaced_or_removed() {
    // A hard link needs the binary's file system, and is much faster than a copy.
    let directory = tempfile::tempdir_in(Path::new(BINARY).parent().unwrap()).unwrap();
    let [installed, upgrade, marker, log] =
        ["aerodb", "aerodb.new", "upgraded", "events.log"].map(|name| directory.path().join(name));
    fs::hard_link(BINARY, &installed).unwrap();
    let port = free_port();
    let mut command = Command::new(&installed);
    command.args(["cluster", "up", "--nodes=1"]);
    command.args([format!("--http-port={port}"), format!("--peer-port={}", free_port())]);
    command.current_dir(directory.path()).env_clear().env("AERODB_OUTPUT", "json");
    let _supervisor = ChildGuard(command.stdout(File::create(&log).unwrap()).spawn().unwrap());
    let wait_for_node = |count| {
        let pid = wait_for_start(&log, count);
        wait_for(port, "/health/ready", 200, "");
        pid
    };
    let first = wait_for_node(1);

    // The new version is a script, so that it can record that it ran.
    fs::write(&upgrade, format!("#!/bin/sh\n: > upgraded\nexec '{BINARY}' \"$@\"\n")).unwrap();
    fs::set_permissions(&upgrade, Permissions::from_mode(0o755)).unwrap();
    fs::rename(&upgrade, &installed).unwrap();
    kill_process(first, Signal::KILL).unwrap();
    let second = wait_for_node(2);
    assert!(marker.exists(), "the node restarted from the old binary");

    fs::remove_file(&installed).unwrap();
    kill_process(second, Signal::KILL).unwrap();
    wait_for_node(3);
}
