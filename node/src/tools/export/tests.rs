//! Exports from a fake cluster.

use std::path::Path;

use aerodb_file_formats::{CsvSource, FilePosition, RecordSource, ValueConversion};
use clap::Parser;

use super::*;
use crate::shared::client::tests::{FakeNode, ScriptedReply};

#[derive(Parser)]
#[command(no_binary_name = true, args_override_self = true)]
struct ExportCommandLine {
    #[command(flatten)]
    command: ExportCommand,
}

async fn node(pages: &[&str]) -> FakeNode {
    FakeNode::start(
        pages.iter().map(|page| ScriptedReply::Say(200, "", (*page).to_owned())).collect(),
    )
    .await
}

/// Runs an export to `out` and returns its error, if there is one.
async fn export(node: &FakeNode, out: &Path, flags: &[&str]) -> Result<(), anyhow::Error> {
    let connect = ["--url", &node.url, "--request-timeout", "300ms"];
    let flags = [&["c", "--out", out.to_str().unwrap()], flags, &connect].concat();
    run(
        ExportCommandLine::try_parse_from(flags).unwrap().command,
        CommandOutput::new(crate::shared::output::OutputFormat::Json),
    )
    .await
}

fn files(folder: &Path) -> Vec<String> {
    let names = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

/// Exports to a file and returns what is in it, or the error.
async fn check(node: &FakeNode, format: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    match export(node, &out, &["--format", format]).await {
        Ok(()) => {
            assert_eq!(files(folder.path()), ["out"], "only the file itself is left");
            Ok(std::fs::read_to_string(out).unwrap())
        }
        Err(error) => {
            assert!(!out.exists(), "a broken export is not under its name");
            Err(error.to_string())
        }
    }
}

const FIRST: &str = r#"{"items":[{"id":"a","n":1.50,"_revision":3},{"id":"b","t":"x,\"y\""}],"next_cursor":"k/1","revision":7,"count":3}"#;
const LAST: &str =
    r#"{"items":[{"id":"c","o":{"p":[1,null]},"n":null}],"next_cursor":null,"revision":7}"#;

#[tokio::test]
async fn export_writes_all_pages_as_json_lines() {
    let node = node(&[FIRST, LAST]).await;
    let expected = "{\"id\":\"a\",\"n\":1.50,\"_revision\":3}\n{\"id\":\"b\",\"t\":\"x,\\\"y\\\"\"}\n{\"id\":\"c\",\"o\":{\"p\":[1,null]},\"n\":null}\n";
    assert_eq!(check(&node, "jsonl").await.unwrap(), expected);
    let requests = node.requests.lock().unwrap();
    assert!(
        requests[0].contains("limit=1000") && !requests[0].contains("cursor="),
        "{}",
        requests[0]
    );
    assert!(requests[1].contains("cursor=k%2F1"), "{}", requests[1]);
}

/// An export requests no counts, and smaller pages if a node runs out of time.
#[tokio::test]
async fn an_export_asks_for_no_more_than_a_node_can_do() {
    let counted = async |flags: &[&str]| {
        let (node, folder) = (node(&[LAST]).await, tempfile::tempdir().unwrap());
        export(&node, &folder.path().join("out"), flags).await.unwrap();
        let asked = node.requests.lock().unwrap()[0].clone();
        asked.contains("count=exact")
    };
    assert!(counted(&[]).await && counted(&["--select", "n"]).await);
    assert!(!counted(&["--filter", r#"{"n":1}"#]).await && !counted(&["--as-of", "7"]).await);

    let expensive = |more: &str| {
        ScriptedReply::Say(400, "", format!(r#"{{"code":"query_too_expensive"{more}}}"#))
    };
    let fewer = |items: u32| expensive(&format!(r#","page_items":{items}"#));
    let page = |text: &str| ScriptedReply::Say(200, "", text.into());
    let node =
        FakeNode::start(vec![page(FIRST), fewer(120), fewer(7), page(MIDDLE), page(LAST)]).await;
    assert_eq!(check(&node, "jsonl").await.unwrap().lines().count(), 4);
    let requests = node.requests.lock().unwrap().clone();
    for (request, limit) in requests.iter().zip(["1000", "1000", "120", "7", "7"]) {
        assert!(request.contains(&format!("limit={limit} ")), "{request}");
    }
    let node = FakeNode::start(vec![expensive("")]).await;
    let error = check(&node, "jsonl").await.unwrap_err();
    assert!(error.contains("query_too_expensive") && node.count() == 1, "{error}");
}

#[tokio::test]
async fn export_writes_a_json_array() {
    let text = check(&node(&[FIRST, LAST]).await, "json").await.unwrap();
    assert_eq!(
        serde_json::from_str::<serde_json::Value>(&text).unwrap().as_array().unwrap().len(),
        3
    );
    assert_eq!(
        check(&node(&[r#"{"items":[],"next_cursor":null,"revision":1}"#]).await, "json")
            .await
            .unwrap(),
        "[]\n"
    );
}

#[tokio::test]
async fn csv_has_the_columns_of_all_documents() {
    let text = check(&node(&[FIRST, LAST]).await, "csv").await.unwrap();
    assert_eq!(
        text,
        "id,n,o,t,_revision\na,1.50,,,3\nb,,,\"x,\"\"y\"\"\",\nc,null,\"{\"\"p\"\":[1,null]}\",,\n"
    );
}

#[tokio::test]
async fn csv_is_read_as_the_documents_that_it_was_written_from() {
    let documents = [
        r#"{"id":"42","a,b":"42","c":"","d":null}"#,
        r#"{"id":"null","c":[],"d":{"e":["1",1,1.0]}}"#,
        r#"{"id":"[1]","a,b":"[1]","c":" x\r\n","d":"true"}"#,
        r#"{"id":"x","d":true}"#,
    ];
    let page = format!(r#"{{"items":[{}],"next_cursor":null,"revision":1}}"#, documents.join(","));
    let text = check(&node(&[&page]).await, "csv").await.unwrap();
    let mut csv =
        CsvSource::new(text.as_bytes(), FilePosition::START, None, ValueConversion::Inferred, None)
            .unwrap();
    for document in documents {
        let record = csv.next().unwrap().unwrap();
        assert_eq!(String::from_utf8(record.content.unwrap().json).unwrap(), document, "{text}");
    }
    assert!(csv.next().unwrap().is_none());
}

#[tokio::test]
async fn an_export_is_whole_or_not_there() {
    let refused = || ScriptedReply::Say(410, "", r#"{"code":"compacted"}"#.into());
    let node = FakeNode::start(vec![ScriptedReply::Say(200, "", FIRST.into()), refused()]).await;
    let error = check(&node, "csv").await.unwrap_err();
    assert!(
        error.contains("compacted") && error.contains("revision 7") && error.contains("--restart"),
        "{error}"
    );
    let other = LAST.replace("\"revision\":7", "\"revision\":8");
    let node = FakeNode::start(vec![
        ScriptedReply::Say(200, "", FIRST.into()),
        ScriptedReply::Say(200, "", other),
    ])
    .await;
    assert!(check(&node, "jsonl").await.unwrap_err().contains("different revisions"));
    let folder = tempfile::tempdir().unwrap();
    let node = FakeNode::start(vec![refused()]).await;
    export(&node, &folder.path().join("out"), &[]).await.unwrap_err();
    assert!(files(folder.path()).is_empty(), "an error of the first request leaves nothing");
}

const MIDDLE: &str = r#"{"items":[{"id":"bb","extra":"å"}],"next_cursor":"k/2","revision":7}"#;
const AWAY: &str = r#"{"code":"no_leader"}"#;

/// Interrupted behind each page, and continued: the bytes are those of one run.
#[tokio::test]
async fn an_interrupted_export_goes_on_and_ends_with_the_same_bytes() {
    let pages = [FIRST, MIDDLE, LAST];
    for format in ["jsonl", "json", "csv"] {
        let whole = check(&node(&pages).await, format).await.unwrap();
        for cut in 1..pages.len() {
            let folder = tempfile::tempdir().unwrap();
            let out = folder.path().join("out");
            let mut script: Vec<ScriptedReply> = pages[..cut]
                .iter()
                .map(|page| ScriptedReply::Say(200, "", (*page).into()))
                .collect();
            script.push(ScriptedReply::Say(503, "", AWAY.into()));
            let error = export(&FakeNode::start(script).await, &out, &["--format", format])
                .await
                .unwrap_err();
            assert_eq!(
                crate::shared::exit::code_of(&error),
                crate::shared::exit::Exit::Unavailable
            );
            assert!(error.to_string().contains("rerun the command"), "{error}");
            assert_eq!(files(folder.path()), ["out.part", "out.part.json"]);
            // Behind what was noted there may be half a page, by a process that was killed.
            let mut part = std::fs::OpenOptions::new()
                .append(true)
                .open(folder.path().join("out.part"))
                .unwrap();
            part.write_all(b"{\"id\":\"half").unwrap();
            drop(part);

            let rest = node(&pages[cut..]).await;
            export(&rest, &out, &["--format", format]).await.unwrap();
            assert_eq!(
                std::fs::read_to_string(&out).unwrap(),
                whole,
                "{format} cut behind page {cut}"
            );
            assert_eq!(files(folder.path()), ["out"]);
            let asked = rest.requests.lock().unwrap()[0].clone();
            assert!(
                asked.contains(&format!("cursor=k%2F{cut}")) && !asked.contains("count="),
                "{asked}"
            );
        }
    }
}

#[tokio::test]
async fn only_the_same_export_is_continued() {
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("out");
    let broken = || {
        vec![ScriptedReply::Say(200, "", FIRST.into()), ScriptedReply::Say(503, "", AWAY.into())]
    };
    export(&FakeNode::start(broken()).await, &out, &[]).await.unwrap_err();

    let rest = node(&[LAST]).await;
    let error = export(&rest, &out, &["--filter", "{}"]).await.unwrap_err();
    assert!(error.to_string().contains("different settings"), "{error}");
    assert_eq!(
        (rest.count(), crate::shared::exit::code_of(&error)),
        (0, crate::shared::exit::Exit::Usage)
    );

    // A revision that is gone, or a cursor that is no longer good, is final, and said.
    for code in ["compacted", "invalid_cursor"] {
        let gone = format!(r#"{{"code":"{code}"}}"#);
        let error =
            export(&FakeNode::start(vec![ScriptedReply::Say(410, "", gone)]).await, &out, &[])
                .await
                .unwrap_err();
        assert!(error.to_string().contains("must be restarted"), "{error}");
    }

    std::fs::write(folder.path().join("out.part"), "short").unwrap();
    let error = export(&rest, &out, &[]).await.unwrap_err();
    assert!(error.to_string().contains("the file has 5 bytes"), "{error}");
    std::fs::remove_file(folder.path().join("out.part.json")).unwrap();
    let error = export(&rest, &out, &[]).await.unwrap_err();
    assert!(
        error.to_string().contains(".part.json is missing"),
        "what is not ours is not overwritten: {error}"
    );

    export(&node(&[FIRST, LAST]).await, &out, &["--restart"]).await.unwrap();
    assert_eq!(
        std::fs::read_to_string(&out).unwrap(),
        check(&node(&[FIRST, LAST]).await, "jsonl").await.unwrap()
    );
}

#[tokio::test]
async fn two_exports_do_not_write_one_file() {
    let folder = tempfile::tempdir().unwrap();
    let paths = ExportPaths::of(Some(&folder.path().join("out"))).unwrap();
    let first = ExportTarget::part(&paths, 0).unwrap();
    let error = export(&node(&[FIRST, LAST]).await, &paths.out, &[]).await.unwrap_err();
    assert!(error.to_string().contains("another export"), "{error}");
    drop(first);
    export(&node(&[FIRST, LAST]).await, &paths.out, &[]).await.unwrap();
}
