//! The files with which a cluster is deployed: the systemd unit, the Compose file, the Helm chart
//! and the configuration in the guide. Each is checked by the tool that reads it, and by the
//! program.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::Value;

use crate::skip::skip_test;

/// The most exposure that `systemd-analyze security` may find, of 10.
const EXPOSURE_MAX: f32 = 1.5;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").canonicalize().unwrap()
}

/// What a command said.
fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

fn aerodb(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_aerodb"));
    command.args(args).env_clear();
    command
}

/// The configuration of a node with these settings, as the program understands it.
fn configuration(command: &mut Command) -> Value {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Makes certificates for machines, each in a folder of its name.
fn certify(folder: &Path, machines: &[&str]) {
    let made = aerodb(&["cert", "node", "--dir"]).arg(folder).args(machines).output().unwrap();
    assert!(made.status.success(), "{}", text(&made));
}

/// What `manifests.py` finds; `None` without Python.
fn manifests(folder: &Path) -> Option<Value> {
    let python = std::env::var("AERODB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let script = root().join("node/tests/all/manifests.py");
    let Ok(output) = Command::new(&python).arg(script).arg(root()).arg(folder).output() else {
        skip_test(&format!("cannot run {python}"));
        return None;
    };
    assert!(output.status.success(), "{}", text(&output));
    let found: Value = serde_json::from_slice(&output.stdout).unwrap();
    for part in ["compose", "chart"] {
        if found[part].is_null() {
            let errors = String::from_utf8_lossy(&output.stderr);
            skip_test(&format!("cannot check the {part} manifest: {}", errors.trim()));
        }
    }
    Some(found)
}

fn environment(value: &Value) -> BTreeMap<String, String> {
    serde_json::from_value(value.clone()).unwrap()
}

#[test]
fn service_may_use_low_ports_and_little_else() {
    let folder = tempfile::tempdir().unwrap();
    let unit = folder.path().join("aerodb.service");
    let shipped = std::fs::read_to_string(root().join("deploy/packaging/aerodb.service")).unwrap();
    // The program has to be there.
    let installed = shipped.replace("/usr/bin/aerodb", env!("CARGO_BIN_EXE_aerodb"));
    std::fs::write(&unit, installed).unwrap();
    let analyze = |args: &[&str]| Command::new("systemd-analyze").args(args).arg(&unit).output();
    let Ok(verified) = analyze(&["verify", "--man=no"]) else {
        return skip_test("systemd-analyze is not installed (Debian package: systemd)");
    };
    assert!(verified.status.success(), "{}", text(&verified));
    assert!(!text(&verified).contains("aerodb.service"), "{}", text(&verified));
    let security = text(&analyze(&["security", "--offline=true"]).unwrap());
    let exposure = security.split("exposure level for aerodb.service: ").nth(1);
    let exposure = exposure.and_then(|rest| rest.split(' ').next()?.parse::<f32>().ok());
    assert!(exposure.is_some_and(|exposure| exposure <= EXPOSURE_MAX), "{security}");
    assert!(shipped.contains("\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n"));
}

#[test]
fn deployment_files_supervise_and_upgrade_nodes() {
    const EXIT_MISSING_PACKAGE: i32 = 77;
    let python = std::env::var("AERODB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let script = root().join("node/tests/all/deployment_files.py");
    let Ok(output) = Command::new(&python).arg(script).output() else {
        return skip_test(&format!("cannot run {python}"));
    };
    if output.status.code() == Some(EXIT_MISSING_PACKAGE) {
        return skip_test(&format!("cannot check the deployment files: {}", text(&output).trim()));
    }
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn manifests_give_each_node_what_it_needs() {
    let folder = tempfile::tempdir().unwrap();
    let Some(found) = manifests(folder.path()) else { return };
    let print = ["server", "--print-config", "--output", "json"];

    let compose = &found["compose"];
    if !compose.is_null() {
        certify(folder.path(), &["db1", "db2=10.0.0.2", "db3"]);
        let key = folder.path().join("key");
        std::fs::write(&key, "a-key-for-the-test-of-manifests").unwrap();
        let mut env = environment(&compose["env"]);
        for (name, file) in
            [("AERODB_CERT_DIR", folder.path().join("db2")), ("AERODB_SERVICE_KEY_FILE", key)]
        {
            assert!(env[name].starts_with("/etc/aerodb/"), "the folder that the file mounts");
            env.insert(name.to_owned(), file.display().to_string());
        }
        let config = configuration(aerodb(&print).envs(&env));
        assert_eq!((&config["node_id"], &config["advertise_http"]), (&2.into(), &"db2:443".into()));
        let refusals = serde_json::from_value::<Vec<String>>(compose["refusals"].clone()).unwrap();
        assert_eq!(refusals.len(), 2, "{refusals:?}");
        assert!(refusals.iter().all(|refusal| refusal.contains("such as")), "{refusals:?}");
    }

    let chart = &found["chart"];
    if !chart.is_null() {
        assert_eq!(chart["version"], env!("CARGO_PKG_VERSION"), "appVersion names the image");
        for (env, id) in chart["envs"].as_array().unwrap().iter().zip(1_u64..) {
            let config = configuration(aerodb(&print).envs(environment(env)));
            assert_eq!(config["node_id"], id);
            assert_eq!(config["service_key"], "(set, hidden)");
        }
        let refusals = chart["refusals"].as_array().unwrap();
        let says = [
            "such as --set domain=db.example.com",
            "such as --set domain=db.example.com",
            "such as --set email=you@example.com",
            "2 different names",
            "kubectl get nodes",
            "'machine' not allowed",
            "'HOME' not allowed",
        ];
        assert_eq!(refusals.len(), says.len());
        for (refusal, says) in refusals.iter().zip(says) {
            assert!(refusal.as_str().unwrap().contains(says), "'{says}' is missing in: {refusal}");
        }
    }
}

#[test]
fn configuration_in_the_guide_fits_all_machines() {
    let guide = std::fs::read_to_string(root().join("docs/operations/three-machines.md")).unwrap();
    let template = guide.split("cat >aerodb.toml <<END\n").nth(1).unwrap();
    let template = template.split("\nEND\n").next().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    certify(folder.path(), &["db1", "db2", "db3", "db4"]);
    std::fs::write(path("key"), "a-key-for-the-test-of-the-guide").unwrap();
    let print = |machines: &str, own: &str| {
        let config = template
            .replace("${MACHINES// /,}", machines)
            .replace("$DOMAIN", "db.example.com")
            .replace("$EMAIL", "you@example.com")
            .replace("/etc/aerodb/certs", &path(own))
            .replace("/etc/aerodb/service-key", &path("key"));
        std::fs::write(path("aerodb.toml"), config).unwrap();
        aerodb(&["server", "--print-config", "--output", "json", "--config"])
            .arg(path("aerodb.toml"))
            .output()
            .unwrap()
    };
    for (own, id) in [("db1", 1), ("db2", 2), ("db3", 3)] {
        let printed = print("db1,db2,db3", own);
        assert!(printed.status.success(), "{}", text(&printed));
        let config: Value = serde_json::from_slice(&printed.stdout).unwrap();
        assert_eq!(config["node_id"], id);
        assert_eq!(config["peers"]["3"], "db3:7500");
    }
    for (machines, own, says) in [
        ("db1,db2,db3", "db4", "peers does not list this machine"),
        ("db1,db2,db2", "db1", "two nodes in peers have the same address"),
        ("db1,db2,db2", "db2", "list each machine once"),
        ("db1,db 2,db3", "db1", "invalid address for node 2 in peers"),
        ("", "db1", "no ID"),
    ] {
        let refused = print(machines, own);
        assert_eq!(refused.status.code(), Some(2), "{machines}: {}", text(&refused));
        assert!(text(&refused).contains(says), "'{says}' is missing in: {}", text(&refused));
    }
}
