//! Import and export by the program itself, each time through another of three nodes: the documents
//! stay the same in every form, also where the program was stopped in the middle. With
//! `AERODB_TEST_FULL=1` they are a million.

use std::collections::hash_map::DefaultHasher;
use std::fs::File;
use std::hash::{Hash, Hasher};
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::ensure;
use cluster_tests::{Cluster, Options, SERVICE_KEY, binary, figure, rounds};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::process::Command;

const SOON: Duration = Duration::from_secs(60);
/// How often an export is begun until one is killed before its end.
const KILLS_MAX: usize = 20;
const CITIES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/data/cities.jsonl");

/// Texts that may be taken for something else on their way.
const ODD: &[&str] = &[
    "",
    " ",
    "42",
    "-0",
    "1.0",
    "1e5",
    "007",
    "true",
    "FALSE",
    "null",
    "[]",
    "{}",
    "[1,\"x\"]",
    "{\"a\":null}",
    "\"[1]\"",
    "\"",
    "\"quoted\"",
    "a,b",
    "line\nbreak",
    "line\r\nbreak\r",
    "\ttab",
    "behind ",
    "=1+1",
    "'",
    "\\",
    "\0\u{1f}",
    "\u{feff}mark",
    "\u{2028}",
    "ÆØÅ",
    "漢字",
    "🦀",
    "e\u{301}",
    "\u{202e}left",
];

/// A cluster, and the files that come out of it and go in.
struct RoundTripCluster {
    cluster: Cluster,
    folder: tempfile::TempDir,
}

impl RoundTripCluster {
    async fn start() -> Self {
        let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
        Self { cluster, folder: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    /// The program, talking to one node.
    fn command(&self, node: u64, args: &[&str]) -> Command {
        let mut command = Command::new(binary().unwrap());
        command
            .args(args)
            .env("AERODB_URL", self.cluster.node(node).url())
            .env("AERODB_SERVICE_KEY", SERVICE_KEY);
        command.env("AERODB_STATE_DIR", self.folder.path().join("state"));
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        command
    }

    async fn run(&self, node: u64, args: &[&str]) {
        let output = self.command(node, args).output().await.unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Exports a collection to a file of this name, and returns its path.
    async fn export(&self, node: u64, collection: &str, name: &str, flags: &[&str]) -> String {
        let file = self.path(name);
        self.run(node, &[&["export", collection, "--out", &file][..], flags].concat()).await;
        file
    }

    async fn import(&self, node: u64, file: &str, collection: &str, flags: &[&str]) {
        self.run(
            node,
            &[&["import", file, "--collection", collection, "--create"][..], flags].concat(),
        )
        .await;
    }

    /// Kills an export once a part of it is written, and lets the same command go on with that.
    async fn export_in_two_runs(&self, node: u64, collection: &str, file: &str) {
        let args = ["export", collection, "--out", file];
        let state = format!("{file}.part.json");
        let (state, file) = (Path::new(&state), Path::new(file));
        for _ in 0..KILLS_MAX {
            let mut export = self.command(node, &args).spawn().unwrap();
            let begun = || async {
                ensure!(state.exists() || file.exists(), "nothing is written");
                Ok(())
            };
            self.cluster.wait_until(SOON, "a part of an export", begun).await.unwrap();
            export.kill().await.unwrap();
            if !file.exists() {
                return self.run(node, &args).await;
            }
            // It was done before it was killed.
            std::fs::remove_file(file).unwrap();
            let _ = std::fs::remove_file(state);
        }
        panic!("none of {KILLS_MAX} exports was killed before its end");
    }

    /// Interrupts an import once there are documents, and lets the same command go on.
    async fn import_in_two_runs(&self, node: u64, file: &str, collection: &str) {
        // Small batches, so that it takes a while.
        let args = ["import", file, "--collection", collection, "--create", "--batch", "100"];
        let import = self.command(node, &args).spawn().unwrap();
        let (client, path) = (self.cluster.client(node), format!("/api/{collection}?limit=1"));
        let begun = || async {
            ensure!(client.get(&path).await?.body["items"][0].is_object(), "no document is there");
            Ok(())
        };
        self.cluster.wait_until(SOON, "a part of an import", begun).await.unwrap();
        let interrupt = format!("kill -INT {}", import.id().unwrap());
        assert!(Command::new("sh").args(["-c", &interrupt]).status().await.unwrap().success());
        let output = import.wait_with_output().await.unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains("stopped at line"), "{said}");
        self.run(node, &args).await;
    }
}

/// Writes the cities `copies` times, each time with other ids and more people, and the odd
/// documents. Returns how many.
fn write_documents(path: &str, copies: usize) -> usize {
    let mut file = BufWriter::new(File::create(path).unwrap());
    let mut count = 0;
    let mut write = |document: &Value| {
        writeln!(file, "{document}").unwrap();
        count += 1;
    };
    for copy in 0..copies {
        for line in BufReader::new(File::open(CITIES).unwrap()).lines() {
            let mut city: Value = serde_json::from_str(&line.unwrap()).unwrap();
            if copy > 0 {
                city["id"] = format!("{}-{copy}", city["id"].as_str().unwrap()).into();
                city["population"] = (city["population"].as_u64().unwrap() + copy as u64).into();
            }
            write(&city);
        }
    }
    odd_documents().iter().for_each(&mut write);
    file.flush().unwrap();
    count
}

/// Documents of all types, with texts, names and ids that may be taken for something else.
fn odd_documents() -> Vec<Value> {
    let values = json!([
        0, -1, 1.0, 1.5e300, 5e-324, -0.0, u64::MAX, i64::MIN, true, false, null, "1", [], {}, [[null], {"x": {"": []}}]
    ]);
    let values = values.as_array().unwrap();
    let mut documents = Vec::new();
    for (i, text) in ODD.iter().enumerate() {
        for (j, other) in ODD.iter().enumerate().step_by(3) {
            let value = &values[(i + j) % values.len()];
            let mut document = json!({
                "id": format!("odd-{i:02}-{j:02}"), "odd": true, "text": text, "value": value,
                "list": [other, text, value], "nested": {"other": other, "value": value},
            });
            if (i + j) % 2 == 0 {
                document["at times"] = (*other).into();
            }
            documents.push(document);
        }
        if !text.is_empty() && !text.contains(char::is_control) {
            documents.push(json!({"id": text, "odd": true, "of": "an odd id"}));
        }
    }
    documents.push(json!({"id": "names", "odd": true, "a,b": 1, " c ": 2, "\"d\"": 3, "1": 4, "e\nf": 5, "null": 6}));
    documents
}

/// A document without what the system says of it.
fn canonical(line: &str) -> Value {
    let mut document: Value = serde_json::from_str(line).unwrap();
    let members = document.as_object_mut().unwrap();
    members.retain(|name, _| !["_revision", "_created_at", "_updated_at"].contains(&name.as_str()));
    document
}

fn documents(path: &str) -> impl Iterator<Item = Value> + use<> {
    BufReader::new(File::open(path).unwrap()).lines().map(|line| canonical(&line.unwrap()))
}

/// Checks that two exports have the same documents, line by line. Returns how many.
#[track_caller]
fn same(one: &str, other: &str) -> usize {
    let (mut one, mut other, mut count) = (documents(one), documents(other), 0);
    loop {
        let (one, other) = (one.next(), other.next());
        assert_eq!(one, other, "document {count}");
        if one.is_none() {
            return count;
        }
        count += 1;
    }
}

/// A hash over the documents of an export, whatever their order.
fn sum(path: &str) -> u64 {
    let hash = |document: Value| {
        let mut hasher = DefaultHasher::new();
        document.to_string().hash(&mut hasher);
        hasher.finish()
    };
    documents(path).map(hash).fold(0, u64::wrapping_add)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_and_import_keep_documents_the_same() {
    let begun = Instant::now();
    let world = RoundTripCluster::start().await;
    let source = world.path("source.jsonl");
    let count = write_documents(&source, rounds(1, 37));
    world.import(1, &source, "first", &[]).await;

    let lines = world.path("first.jsonl");
    world.export_in_two_runs(2, "first", &lines).await;
    assert_eq!(sum(&source), sum(&lines));
    world.import_in_two_runs(3, &lines, "of_lines").await;
    assert_eq!(same(&lines, &world.export(1, "of_lines", "again.jsonl", &[]).await), count);

    let rows = world.export(2, "first", "first.csv", &["--format", "csv"]).await;
    world.import(3, &rows, "of_rows", &[]).await;
    assert_eq!(same(&lines, &world.export(1, "of_rows", "again.jsonl", &[]).await), count);
    figure("round_trip", json!({"documents": count, "seconds": begun.elapsed().as_secs_f64()}));

    // The rows that a node writes itself.
    let odd = ["--filter", r#"{"odd":true}"#];
    let request =
        world.cluster.client(1).request(Method::GET, "/api/first").query(&[("filter", odd[1])]);
    let answer = request.header("accept", "text/csv").send().await.unwrap().ok().unwrap();
    let rows = world.path("odd.csv");
    std::fs::write(&rows, answer.body.as_str().unwrap()).unwrap();
    world.import(2, &rows, "of_a_node", &[]).await;
    let expected = world.export(3, "first", "odd.jsonl", &odd).await;
    let found = world.export(3, "of_a_node", "again.jsonl", &[]).await;
    assert_eq!(same(&expected, &found), odd_documents().len());

    // Documents that are there are replaced where that is asked for.
    let newer = world.path("newer.jsonl");
    std::fs::write(&newer, "{\"id\":\"names\",\"new\":1}\n{\"id\":\"other\",\"new\":2}\n").unwrap();
    world.import(1, &newer, "of_a_node", &["--upsert"]).await;
    let client = world.cluster.client(2);
    for (id, new) in [("names", 1), ("other", 2)] {
        let document =
            client.get(&format!("/api/of_a_node/{id}")).await.unwrap().ok().unwrap().body;
        assert_eq!((&document["new"], &document["odd"]), (&new.into(), &Value::Null), "{document}");
    }
}
