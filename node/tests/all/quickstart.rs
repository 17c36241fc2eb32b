//! `aerodb quickstart` as a new user runs it: with nothing but the program, in a folder of theirs.

use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

/// The cities of the world in the program.
const CITIES: u64 = 27_394;

/// Stops the nodes with the test, however that ends.
struct QuickstartGuard<'a>(&'a Path);

impl QuickstartGuard<'_> {
    fn aerodb(&self, words: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_aerodb"));
        command.current_dir(self.0).env_clear().env("AERODB_OUTPUT", "json").args(words);
        command.output().unwrap()
    }

    /// Runs a command that has to succeed, and reads its answer.
    fn answer(&self, words: &[&str]) -> Value {
        let output = self.aerodb(words);
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{words:?}: {said}");
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

impl Drop for QuickstartGuard<'_> {
    fn drop(&mut self) {
        drop(self.aerodb(&["quickstart", "stop"]));
    }
}

/// The first of six ports in a row at which no program listens.
fn free_ports() -> u16 {
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    // Tests that run at the same time begin at different places.
    let begin = 20_000 + std::process::id() as u16 % 1_000 * 10;
    (begin..32_000).step_by(6).find(|first| (*first..first + 6).all(is_free)).unwrap()
}

#[test]
fn quickstart_runs_three_nodes_with_data_until_it_is_told_to_stop() {
    let folder = tempfile::tempdir().unwrap();
    let user = QuickstartGuard(folder.path());
    assert_eq!(user.answer(&["quickstart", "stop"])["stopped"], false);
    assert_eq!(user.aerodb(&["quickstart", "link"]).status.code(), Some(3));

    let first = free_ports();
    let (http, peer) = (first.to_string(), (first + 3).to_string());
    let started = user.answer(&["quickstart", "--http-port", &http, "--peer-port", &peer]);
    assert_eq!(started["documents"], CITIES);
    let key = started["service_key_file"].as_str().unwrap();
    let count = ["query", "cities", "--limit=1", "--count", "--token-file", key, "--url"];
    let urls: Vec<_> = started["urls"].as_array().unwrap().iter().flat_map(Value::as_str).collect();
    assert_eq!(urls.len(), 3);
    for url in &urls {
        assert_eq!(user.answer(&[&count[..], &[url]].concat())["count"], CITIES, "{url}");
    }

    // The folder knows the ports.
    let again = user.answer(&["quickstart"]);
    assert_eq!([&again["urls"], &again["documents"]], [&started["urls"], &started["documents"]]);
    let leader = user.answer(&["quickstart", "leader-pid"])["pid"].as_u64().unwrap();
    assert!(Path::new(&format!("/proc/{leader}")).exists());

    assert_eq!(user.answer(&["quickstart", "stop"])["stopped"], true);
    assert!(!Path::new(&format!("/proc/{leader}")).exists(), "a node goes on");
    assert_eq!(user.answer(&["quickstart", "stop"])["stopped"], false);

    // The user deletes what looks like clutter.
    for node in ["node-1", "node-2"] {
        std::fs::remove_dir_all(folder.path().join("aerodb-quickstart").join(node)).unwrap();
    }
    let refused = user.aerodb(&["quickstart"]);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert_eq!(refused.status.code(), Some(1), "{said}");
    assert!(said.contains("the data directories of nodes 1 and 2 are missing"), "{said}");
}
