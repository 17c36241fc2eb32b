//! Imports of small files into a fake cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};

use clap::Parser;
use serde_json::json;

use super::*;
use crate::shared::client::tests::{FakeNode, ScriptedReply};
use crate::shared::output::OutputFormat;

#[derive(Parser)]
#[command(no_binary_name = true, args_override_self = true)]
struct ImportCommandLine {
    #[command(flatten)]
    command: ImportCommand,
}

/// The command for a file, as it is by default.
pub(super) fn command(file: &Path) -> ImportCommand {
    ImportCommandLine::try_parse_from([file.to_str().unwrap(), "--collection", "c"])
        .unwrap()
        .command
}

/// A node that keeps documents, knows idempotency keys, and refuses documents with a field `bad`.
#[derive(Default)]
struct FakeStore {
    documents: BTreeMap<String, String>,
    answers: BTreeMap<String, String>,
    revision: u64,
    /// After this many more writes the node is gone.
    writes_left: Option<u32>,
    /// It takes no more documents at once.
    documents_max: Option<usize>,
    /// The fields of the collection that refer to others.
    references: &'static [&'static str],
    /// Its schema.
    schema: serde_json::Value,
}

impl FakeStore {
    fn answer(&mut self, request: &str) -> Option<ScriptedReply> {
        let (head, body) = request.split_once("\r\n\r\n")?;
        let mut line = head.lines().next()?.split(' ');
        let (method, path) = (line.next()?, line.next()?);
        let header = |name: &str| {
            head.lines().find_map(|line| line.strip_prefix(&format!("{name}: ")).map(str::to_owned))
        };
        if method == "GET" {
            let body = if path == "/cluster" {
                r#"{"cluster_id":"one"}"#.to_owned()
            } else {
                let references: Vec<_> =
                    self.references.iter().map(|field| json!({ "field": field })).collect();
                json!({
                    "id": 1, "revision": self.revision, "references": references, "schema": self.schema,
                    "validation": "strict",
                })
                .to_string()
            };
            return Some(ScriptedReply::Say(200, "", body));
        }
        if let Some(left) = &mut self.writes_left {
            *left = left.checked_sub(1)?;
        }
        let key = format!("{method} {path} {}", header("idempotency-key")?);
        if let Some(first) = self.answers.get(&key) {
            return Some(ScriptedReply::Say(201, first.clone().leak(), "{}".into()));
        }
        let replaces = path.ends_with("?upsert=true");
        if body.contains("\"bad\"") {
            return Some(ScriptedReply::Say(
                422,
                "",
                r#"{"title":"Schema","code":"schema_violation","detail":"bad is not allowed"}"#
                    .into(),
            ));
        }
        let documents: serde_json::Value = serde_json::from_str(body).unwrap();
        let list = documents.as_array().cloned().unwrap_or_else(|| vec![documents]);
        if self.documents_max.is_some_and(|max| list.len() > max) {
            return Some(ScriptedReply::Say(
                413,
                "",
                r#"{"title":"Too many","code":"too_many_documents"}"#.into(),
            ));
        }
        let ids: Vec<String> = list
            .iter()
            .enumerate()
            .map(|(number, document)| {
                document["id"]
                    .as_str()
                    .map_or_else(|| format!("made-{}-{number}", self.revision), str::to_owned)
            })
            .collect();
        let taken = ids.iter().any(|id| self.documents.contains_key(id));
        if taken && method == "POST" && !replaces {
            return Some(ScriptedReply::Say(
                409,
                "",
                r#"{"title":"Conflict","code":"already_exists","detail":"the id is taken"}"#.into(),
            ));
        }
        if taken && header("if-none-match").is_some() {
            return Some(ScriptedReply::Say(
                412,
                "",
                r#"{"title":"Precondition","code":"precondition_failed"}"#.into(),
            ));
        }
        self.revision += 1;
        self.documents.extend(ids.into_iter().zip(list.iter().map(ToString::to_string)));
        let answer = format!("aerodb-revision: {}\r\n", self.revision);
        self.answers.insert(key, answer.clone());
        Some(ScriptedReply::Say(201, answer.leak(), "{}".into()))
    }
}

/// A cluster of one fake node, and a folder for files.
struct ImportFixture {
    store: Arc<Mutex<FakeStore>>,
    node: FakeNode,
    folder: tempfile::TempDir,
}

impl ImportFixture {
    async fn new() -> Self {
        let store = Arc::new(Mutex::new(FakeStore::default()));
        let answering = store.clone();
        let node =
            FakeNode::answering(move |request| answering.lock().unwrap().answer(request)).await;
        Self { store, node, folder: tempfile::tempdir().unwrap() }
    }

    fn file(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Runs an import as the command line would. Returns its error, or nothing.
    async fn import(&self, file: &str, flags: &[&str]) -> String {
        let fixed =
            [file, "--collection", "c", "--url", &self.node.url, "--request-timeout", "500ms"];
        let state = ["--state-dir", self.folder.path().to_str().unwrap()];
        let command = ImportCommandLine::try_parse_from(fixed.iter().chain(&state).chain(flags))
            .unwrap()
            .command;
        run(command, CommandOutput::new(OutputFormat::Json))
            .await
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    }

    fn documents(&self) -> usize {
        self.store.lock().unwrap().documents.len()
    }
}

fn lines(from: u32, to: u32) -> String {
    (from..=to).map(|number| format!("{{\"n\":{number}}}\n")).collect()
}

#[tokio::test]
async fn a_file_is_imported_as_often_as_asked() {
    let world = ImportFixture::new().await;
    let file = world.file("a.jsonl", &lines(1, 25));
    for times in 1..=2 {
        assert_eq!(world.import(&file, &["--batch", "10"]).await, "");
        assert_eq!(world.documents(), times * 25);
    }
    let file = world.file("b.csv", "id,v\na,1\nb,1\n");
    assert_eq!(world.import(&file, &["--upsert"]).await, "");
    world.store.lock().unwrap().documents.remove("a");
    assert_eq!(world.import(&file, &["--upsert"]).await, "");
    assert_eq!(world.documents(), 52, "what was deleted is there again");
    let error = world.import(&file, &[]).await;
    assert!(error.contains("the id is taken") && error.contains("--upsert"), "{error}");
}

#[tokio::test]
async fn an_import_goes_on_behind_a_record_that_was_corrected() {
    for bad in ["{\"bad\":1}", "not json"] {
        let world = ImportFixture::new().await;
        let text = |bad: &str| format!("{}{bad}\n{}", lines(1, 14), lines(15, 30));
        let file = world.file("a.jsonl", &text(bad));
        let error = world.import(&file, &["--batch", "10"]).await;
        assert!(error.contains("line 15") && error.contains("rerun the command"), "{error}");
        assert_eq!(world.documents(), 14);
        world.file("a.jsonl", &text("{\"good\":1}"));
        assert_eq!(world.import(&file, &["--batch", "7"]).await, "", "also with other batches");
        assert_eq!(world.documents(), 31);

        world.file("a.jsonl", &text(bad));
        assert!(world.import(&file, &[]).await.contains("line 15"));
        world.file("a.jsonl", &format!("{{}}\n{}", text("{}")));
        let error = world.import(&file, &[]).await;
        assert!(error.contains("before that line") && error.contains("--restart"), "{error}");
        assert_eq!(world.import(&file, &["--restart"]).await, "");
        assert_eq!(world.documents(), 31 + 14 + 32);
    }
}

#[tokio::test]
async fn nothing_is_left_of_an_import_that_stopped_at_its_first_record() {
    let world = ImportFixture::new().await;
    let file = world.file("a.csv", "id,v\na,1\n");
    world.store.lock().unwrap().documents.insert("a".into(), "{}".into());
    let error = world.import(&file, &[]).await;
    assert!(error.contains("nothing was imported: fix"), "{error}");
    assert_eq!(
        world.import(&file, &["--on-conflict", "replace"]).await,
        "",
        "no word of an earlier import"
    );
}

#[tokio::test]
async fn import_reads_reference_columns_as_ids() {
    let world = ImportFixture::new().await;
    world.store.lock().unwrap().references = &["author_id"];
    let file = world.file("posts.csv", "id,author_id,price\n10,1,3.5\n11,2,4\n12,,5\n");
    assert_eq!(world.import(&file, &[]).await, "");
    let store = world.store.lock().unwrap();
    let found = ["10", "11", "12"]
        .map(|id| serde_json::from_str::<serde_json::Value>(&store.documents[id]).unwrap());
    let expected = [
        json!({"id": "10", "author_id": "1", "price": 3.5}),
        json!({"id": "11", "author_id": "2", "price": 4}),
        json!({"id": "12", "price": 5}),
    ];
    assert_eq!(found, expected);
}

#[tokio::test]
async fn import_takes_types_from_the_schema() {
    let world = ImportFixture::new().await;
    world.store.lock().unwrap().schema = json!({"properties": {"age": {"type": "integer"}}});
    let file = world.file("a.csv", "id,age\na,7\nb,n/a\nc,9\n");
    assert_eq!(world.import(&file, &["--on-error", "skip"]).await, "");
    let store = world.store.lock().unwrap();
    assert_eq!(store.documents["a"], r#"{"age":7,"id":"a"}"#);
    assert_eq!(store.documents.keys().collect::<Vec<_>>(), ["a", "c"]);
}

#[tokio::test]
async fn import_refuses_an_open_quote_before_it_sends_anything() {
    let world = ImportFixture::new().await;
    let file = world.file("open.csv", "id,zip\na,1\nb,\"2\nc,03\n");
    let error = world.import(&file, &[]).await;
    assert!(
        error.contains("cannot parse the file at line 3") && error.contains("--on-error skip"),
        "{error}"
    );
    assert_eq!(world.documents(), 0);
    let error = world.import(&file, &["--on-error", "skip"]).await;
    assert!(error.contains("stopped at line 3"), "{error}");
    assert_eq!(world.documents(), 1);
}

#[tokio::test]
async fn import_refuses_unknown_encodings_before_it_sends_anything() {
    let world = ImportFixture::new().await;
    let file = world.file("a.csv", "");
    std::fs::write(&file, b"id,name\n1,Ann\n2,\xc5se\n").unwrap();
    let lines = world.file("a.jsonl", "");
    std::fs::write(&lines, b"{}\n{}\n{\"name\":\"\xc5se\"}\n").unwrap();
    for file in [&file, &lines] {
        let error = world.import(file, &["--on-error", "skip"]).await;
        assert!(error.contains("line 3 is not valid UTF-8"), "{error}");
        assert!(error.contains("--encoding"), "{error}");
    }
    assert_eq!(world.documents(), 0);
    assert_eq!(world.import(&file, &["--encoding", "windows-1252"]).await, "");
    assert_eq!(world.store.lock().unwrap().documents["2"], r#"{"id":"2","name":"Åse"}"#);
}

#[tokio::test]
async fn a_bad_record_stops_the_import_at_its_line() {
    let world = ImportFixture::new().await;
    let file = world.file("a.jsonl", &format!("{}{{\"bad\":1}}\n{}", lines(1, 4), lines(5, 9)));
    let error = world.import(&file, &[]).await;
    assert!(error.contains("line 5") && error.contains("bad is not allowed"), "{error}");
    assert_eq!(world.documents(), 4, "those before it are in");
    let error = world.import(&file, &["--on-error", "skip"]).await;
    assert_eq!(error, "");
    assert_eq!(world.documents(), 9, "it went on behind them");
}

#[tokio::test]
async fn import_skips_bad_records_if_asked() {
    let world = ImportFixture::new().await;
    let file =
        world.file("a.jsonl", &format!("{}{{\"bad\":1}}\nnot json\n{}", lines(1, 4), lines(5, 9)));
    assert_eq!(world.import(&file, &["--on-error", "skip"]).await, "");
    assert_eq!(world.documents(), 9);
}

#[tokio::test]
async fn import_fails_if_all_records_are_refused() {
    let world = ImportFixture::new().await;
    let file = world.file("a.jsonl", "{\"bad\":1}\nnot json\n");
    let error = world.import(&file, &["--on-error", "skip"]).await;
    assert!(error.contains("nothing was imported"), "{error}");
    let empty = world.file("empty.jsonl", "");
    assert_eq!(world.import(&empty, &["--on-error", "skip"]).await, "");
}

#[tokio::test]
async fn import_names_the_way_from_a_workbook() {
    let world = ImportFixture::new().await;
    let error = world.import(&world.file("a.xlsx", "PK"), &[]).await;
    assert!(error.contains("save the sheet as CSV") && !error.contains("--format"), "{error}");
}

#[tokio::test]
async fn import_on_conflict_skips_or_replaces_documents() {
    let world = ImportFixture::new().await;
    let old = world.file("old.csv", "id,v\na,1\nb,1\n");
    let new = world.file("new.csv", "id,v\nb,2\nc,2\n");
    assert_eq!(world.import(&old, &[]).await, "");
    let error = world.import(&new, &[]).await;
    assert!(error.contains("line 2") && error.contains("the id is taken"), "{error}");
    assert_eq!(world.import(&new, &["--on-conflict", "skip", "--restart"]).await, "");
    assert_eq!(world.store.lock().unwrap().documents["b"], r#"{"id":"b","v":1}"#);
    assert_eq!(world.documents(), 3);
    for (version, flags) in
        [&["--on-conflict", "replace"][..], &["--upsert"]].into_iter().enumerate()
    {
        let newer = world.file("newer.csv", &format!("id,v\nb,{version}\nd,{version}\n"));
        assert_eq!(world.import(&newer, flags).await, "");
        for id in ["b", "d"] {
            let expected = format!(r#"{{"id":"{id}","v":{version}}}"#);
            assert_eq!(world.store.lock().unwrap().documents[id], expected);
        }
    }
    assert_eq!(world.documents(), 4);
}

#[tokio::test]
async fn import_splits_batches_that_are_too_large_for_a_node() {
    let nodes = aerodb_engine::Limits::default().insert_documents_max;
    assert_eq!(nodes, usize::try_from(options::BATCH_RECORDS_MAX).unwrap());
    let world = ImportFixture::new().await;
    world.store.lock().unwrap().documents_max = Some(3);
    let file = world.file("a.jsonl", &lines(1, 25));
    assert_eq!(world.import(&file, &["--batch", "10"]).await, "");
    assert_eq!(world.documents(), 25);
    let requests = world.node.requests.lock().unwrap();
    let writes = requests.iter().filter(|request| request.starts_with("POST"));
    // Ten and five are refused, twice; of the last five only those.
    assert_eq!(writes.count(), 2 * (2 + 5) + 1 + 3, "two at a time, not one by one");
}

#[tokio::test]
async fn an_import_goes_on_where_the_cluster_went_away() {
    let world = ImportFixture::new().await;
    let file = world.file("a.json", &format!("[{}]", lines(1, 25).trim_end().replace('\n', ",\n")));
    world.store.lock().unwrap().writes_left = Some(1);
    let error = world.import(&file, &["--batch", "10"]).await;
    assert!(error.contains("stopped at line 10"), "{error}");
    assert_eq!(world.documents(), 10);
    world.store.lock().unwrap().writes_left = None;
    let error = world.import(&file, &["--batch", "7"]).await;
    assert!(error.contains("different settings") && error.contains("--restart"), "{error}");
    assert_eq!(world.import(&file, &["--batch", "10"]).await, "");
    assert_eq!(world.documents(), 25);
    let writes = world
        .node
        .requests
        .lock()
        .unwrap()
        .iter()
        .filter(|request| request.starts_with("POST"))
        .count();
    assert!(writes >= 4, "the first batch was not sent again: {writes}");
}

/// Some records of a refused batch may have been sent that the run which stopped did not hear of.
#[tokio::test]
async fn import_resumes_within_a_batch_that_was_sent_one_by_one() {
    // Of 14 writes: the second is a batch that is refused, and ten single ones follow, side by
    // side.
    for writes_left in [2, 7, 10, 11, 13] {
        let world = ImportFixture::new().await;
        let file =
            world.file("a.jsonl", &format!("{}{{\"bad\":1}}\n{}", lines(1, 14), lines(15, 30)));
        let flags = ["--batch", "10", "--on-error", "skip"];
        world.store.lock().unwrap().writes_left = Some(writes_left);
        let error = world.import(&file, &flags).await;
        assert!(error.contains("stopped at line"), "{error}");
        world.store.lock().unwrap().writes_left = None;
        assert_eq!(world.import(&file, &flags).await, "");
        assert_eq!(world.documents(), 30, "with {writes_left} writes before the node was gone");
    }
}

#[tokio::test]
async fn import_reports_the_line_of_a_broken_file() {
    let world = ImportFixture::new().await;
    let file = world.file("a.json", "[{\"n\":1},\n{\"n\":2}");
    let error = world.import(&file, &[]).await;
    assert!(error.contains("line 2") && error.contains("unexpected end of file"), "{error}");
    assert_eq!(world.documents(), 2);
}
