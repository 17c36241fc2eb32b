//! `aerodb cluster init`. A cluster test starts nodes from its files.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

/// Runs a command that must exit with `code`, and returns its standard output and error.
fn run(directory: &Path, line: &str, code: i32) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_aerodb"));
    let output = command.current_dir(directory).env_clear().args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text
}

#[test]
fn cluster_init_writes_valid_configurations_and_keeps_its_keys() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let init = "cluster init db1 db2=10.0.0.2 db3=fd00::3 --domain db.example.com --dir .";
    fs::write(root.join(".gitignore"), "dist").unwrap();
    let printed = run(root, init, 0);
    let read = |file: &str| fs::read_to_string(root.join(file)).unwrap();
    for (name, peer) in [("db1", "db1:7500"), ("db2", "10.0.0.2:7500"), ("db3", "[fd00::3]:7500")] {
        let print = format!(
            "server --print-config -o json --config {name}.toml --cert-dir {name} \
             --service-key-file service-key"
        );
        let config: Value = serde_json::from_str(&run(root, &print, 0)).unwrap();
        assert_eq!(config["advertise_peer"], peer);
        assert_eq!(config["https_domain"], "db.example.com");
        assert_eq!(read(&format!("{name}/vault-key")), read("vault-key"));
    }

    assert!(read("haproxy.cfg").contains("server node3 [fd00::3]:443 check"));

    let key_files = ["service-key", "vault-key", "ca.key"];
    for file in key_files {
        assert_eq!(root.join(file).metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert!(!printed.contains(&read(file)), "{printed}");
    }
    let keys = key_files.map(read);
    run(root, init, 0);
    assert_eq!(key_files.map(read), keys);
    assert!(run(root, "cluster init db1 --dir .", 2).contains("exists with other settings"));
    assert!(run(root, "cluster init staging --dir .", 2).contains("belongs to another node"));
    assert_eq!(read(".gitignore"), "dist\nca.key\nnode.key\nservice-key\nvault-key\n");
}

#[test]
fn cluster_init_writes_nothing_for_invalid_arguments() {
    let directory = tempfile::tempdir().unwrap();
    for (arguments, expected) in [
        ("a b", "one, three or five"),
        ("a=h b=h c", "two nodes have the host h"),
        ("a=h a=i c", "same name"),
        ("a --http-port 7500", "different ports"),
        ("a --postgres-port 7400", "different ports"),
        ("a --domain=", "--domain is empty"),
        ("a --domain https://db.example.com", "invalid https_domain"),
    ] {
        let error = run(directory.path(), &format!("cluster init {arguments}"), 2);
        assert!(error.contains(expected), "{arguments}: {error}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0, "{arguments}");
    }
}
