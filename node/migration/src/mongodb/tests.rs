//! Dumps whose documents were written by the `bson` package of MongoDB's Python driver.

use std::fs;
use std::io::Write;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::open;
use crate::damage_tests::fixture_path;
use crate::{NoteKind, SourceFile, SourceProject};

/// A document with a value of each type.
const TYPES: &str = "\
    13010000075f696400507d95d5719dbef170f15bf91069640007000000126e000100000000002000106900030000\
    00016600000000000000f03f13640036010000000000000000000000003c301362696700d20a1feb8ca954ab0000\
    000000002c30096174007bc198338f01000005750010000000040123456789abcdef0123456789abcdef05620002\
    00000000010204612e62001c0000000a3000083100010332000d0000001024780001000000000003720026000000\
    022472656600060000007573657273000724696400507d95d5719dbef170f15bf9000b7265005e61006900117400\
    02000000010000000d63000400000066282900105f5f760000000000ff6d0001696e6600000000000000f07f00\
    ";
const FILES: &str = "\
    8a000000075f696400507d95d5719dbef170f15bf9126c656e677468000500000000000000106368756e6b53697a\
    6500030000000975706c6f61644461746500007073318f0100000266696c656e616d6500080000006120622e7478\
    7400036d65746164617461002100000002636f6e74656e7454797065000b000000746578742f706c61696e000000\
    40000000025f69640004000000782f7900106c656e6774680002000000106368756e6b53697a6500030000000266\
    696c656e616d6500050000006c6f73740000\
    ";
const CHUNKS: &str = "\
    38000000105f696400010000000766696c65735f696400507d95d5719dbef170f15bf9106e000100000005646174\
    610002000000006c6f0039000000105f696400020000000766696c65735f696400507d95d5719dbef170f15bf910\
    6e0000000000056461746100030000000068656c00\
    ";
const COMPOUND: &str = "\
    26000000035f69640015000000106100010000000262000200000078000010760001000000001a000000105f6964\
    000500000002696400040000006f776e0000\
    ";

fn packed(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

/// The dump of a database `shop`.
fn dump(files: &[(&str, &[u8])]) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let database = folder.path().join("shop");
    fs::create_dir_all(&database).unwrap();
    for (name, content) in files {
        fs::write(database.join(name), content).unwrap();
    }
    folder
}

fn documents(folder: &Path, collection: &str) -> Vec<Value> {
    let mut project = open(folder).unwrap();
    let documents = project.documents(collection).unwrap();
    documents.map(|document| serde_json::from_str(&document.unwrap().json).unwrap()).collect()
}

#[test]
fn every_bson_type_is_converted() {
    let description = json!({ "indexes": [{ "name": "_id_", "key": { "_id": 1 } }],
                              "collectionName": "all types" });
    let folder = dump(&[
        ("all%20types.bson.gz", &packed(&hex::decode(TYPES).unwrap())),
        ("all%20types.metadata.json.gz", &packed(description.to_string().as_bytes())),
        ("prelude.json", b"{}"),
    ]);
    let plan = open(folder.path()).unwrap().plan().unwrap();
    let collection = &plan.collections[0];
    assert_eq!((&*collection.name, collection.documents), ("all_types", Some(1)));
    let notes: Vec<String> = collection.notes.iter().map(|note| note.subject.to_string()).collect();
    let expected = [
        "decimal numbers",
        "field `$id`",
        "field `$ref`",
        "field `$x`",
        "field `__v`",
        "field `a.b`",
        "field `id`",
        "name",
    ];
    assert_eq!(notes, expected);
    let id = "507d95d5719dbef170f15bf9";
    assert_eq!(
        documents(folder.path(), "all_types"),
        [json!({
            "id": id, "id_": 7, "n": 9_007_199_254_740_993_u64, "i": 3, "f": 1.0, "d": 3.10,
            "big": "1234567890.1234567890", "at": "2024-05-01T10:00:00.123Z",
            "u": "01234567-89ab-cdef-0123-456789abcdef", "b": "AQI=",
            "a_b": [null, true, { "x_": 1 }], "r": { "ref_": "users", "id_": id }, "v__": 0,
            "re": { "pattern": "^a", "options": "i" },
            "t": { "t": 1, "i": 2 }, "c": "f()", "m": "minKey", "inf": "Infinity",
        })]
    );
}

#[test]
fn ids_become_texts() {
    let folder = dump(&[("a.bson", &hex::decode(COMPOUND).unwrap())]);
    // The folder of the database itself.
    let found = documents(&folder.path().join("shop"), "a");
    let id = r#"{"a":1,"b":"x"}"#;
    assert_eq!(
        found,
        [
            json!({ "id": id, "id_": { "a": 1, "b": "x" }, "v": 1 }),
            json!({ "id": "5", "id_": "own" })
        ]
    );
    let plan = open(folder.path()).unwrap().plan().unwrap();
    assert!(
        !plan.collections[0].notes.iter().any(|note| note.subject.to_string() == "values of `_id`")
    );
}

#[test]
fn documents_that_would_share_an_id_are_told() {
    // `_id` 5, "5", "6" and 5 again.
    let five = "0e000000105f6964000500000000";
    let texts = ["35", "36"].map(|digit| format!("10000000025f69640002000000{digit}0000"));
    let content = hex::decode(format!("{five}{}{}{five}", texts[0], texts[1])).unwrap();
    let folder = dump(&[("a.bson", &content)]);
    let mut project = open(folder.path()).unwrap();
    let plan = project.plan().unwrap();
    let note =
        plan.collections[0].notes.iter().find(|note| note.subject.to_string() == "values of `_id`");
    assert!(note.unwrap().text.contains(r#"("5" and 5)"#), "{note:?}");
    let documents: Vec<_> = project.documents("a").unwrap().collect();
    let [Ok(_), Err(error), Ok(other), Ok(_)] = &documents[..] else { panic!("{documents:?}") };
    assert!(error.problem.contains(r#"`_id` "5" converts to the same string as 5"#), "{error}");
    assert_eq!(other.json, r#"{"id":"6"}"#);
}

#[test]
fn files_come_whole_or_are_named() {
    for is_packed in [false, true] {
        let (name, chunks) = match is_packed {
            true => ("fs.chunks.bson.gz", packed(&hex::decode(CHUNKS).unwrap())),
            false => ("fs.chunks.bson", hex::decode(CHUNKS).unwrap()),
        };
        let folder = dump(&[("fs.files.bson", &hex::decode(FILES).unwrap()), (name, &chunks)]);
        let mut project = open(folder.path()).unwrap();
        let plan = project.plan().unwrap();
        assert_eq!((plan.collections.len(), plan.buckets[0].bytes), (0, Some(5)));
        assert!(plan.notes.iter().any(|note| note.text.contains("1 files have missing chunks")));
        let files: Vec<SourceFile> = project.files().unwrap().map(Result::unwrap).collect();
        let [file] = files.as_slice() else { panic!("{files:?}") };
        assert_eq!(file.name, "507d95d5719dbef170f15bf9/a b.txt");
        assert_eq!(file.content_type.as_deref(), Some("text/plain"));
        let mut content = String::new();
        project.open_file(file).unwrap().unwrap().read_to_string(&mut content).unwrap();
        assert_eq!(content, "hello");
    }
}

#[test]
fn damaged_dumps_are_named_with_their_place() {
    let whole = hex::decode(COMPOUND).unwrap();
    let mut garbled = whole.clone();
    garbled[4] = 0x55;
    let more = [&whole[..], &whole[..9]].concat();
    for (content, problem) in [
        (&more[..], "shop/a.bson: document 3, byte"),
        (&more[..whole.len() + 2], "ends in the middle of this document"),
        (b"{\"a\":1}", "invalid BSON document"),
        (&garbled[..], "this document is corrupt"),
    ] {
        let folder = dump(&[("a.bson", content)]);
        let error = open(folder.path()).unwrap().plan().unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
    let folder = dump(&[("notes.txt", b"none")]);
    let error = |path: &Path| open(path).err().unwrap().to_string();
    assert!(error(folder.path()).contains("no MongoDB dump"));
    assert!(
        error(&folder.path().join("shop/notes.txt"))
            .contains("not a `mongodump --archive` archive")
    );
}

#[test]
fn every_format_of_mongodump_is_read() {
    for (name, has_oplog, is_verified) in [
        ("shop.archive", false, true),
        ("shop.archive.gz", false, true),
        ("oplog.archive", true, true),
        ("gzip", true, true),
        ("gzip/shop", true, true),
        ("plain", false, false),
    ] {
        let plan = open(&fixture_path("mongodb").join(name)).unwrap().plan().unwrap();
        let found: Vec<_> =
            plan.collections.iter().map(|one| (one.name.as_str(), one.documents)).collect();
        assert_eq!(found, [("empty", Some(0)), ("orders", Some(5)), ("payments", Some(1))]);
        assert_eq!(
            plan.notes.iter().any(|note| note.subject.to_string() == "oplog"),
            has_oplog,
            "{name}"
        );
        let is_unverified = plan.notes.iter().any(|note| note.kind == NoteKind::Unverified);
        assert_ne!(is_unverified, is_verified, "{name}");
    }
}

#[test]
fn dates_keep_their_order_and_type_fields_are_kept() {
    let path = fixture_path("mongodb/shop.archive");
    let dates: Vec<Value> =
        documents(&path, "orders").iter().map(|order| order["at"].clone()).collect();
    let expected = ["000", "100", "120", "123", "500"];
    assert_eq!(dates, expected.map(|millis| json!(format!("2026-01-01T00:00:00.{millis}Z"))));
    let payment = &documents(&path, "payments")[0];
    assert_eq!(payment["class_"], "Refund");
    assert_eq!(payment["order"], json!({ "ref_": "orders", "id_": 1 }));
}

#[test]
fn ttl_on_strings_and_other_dropped_options_are_reported() {
    let plan = open(&fixture_path("mongodb/shop.archive")).unwrap().plan().unwrap();
    let [empty, orders, payments] = &plan.collections[..] else { panic!("{plan:?}") };
    assert_eq!(orders.indexes[0]["ttl_seconds"], i32::MAX);
    assert_eq!(payments.indexes[0].get("ttl_seconds"), None);
    for (collection, expected) in
        [(empty, "`collation`"), (orders, "`hidden`"), (payments, "`steps.at` is a string")]
    {
        let notes = &collection.notes;
        assert!(notes.iter().any(|note| note.text.contains(expected)), "{expected}: {notes:?}");
    }
}

#[test]
fn collection_named_oplog_is_migrated() {
    let folder =
        dump(&[("oplog.bson", &hex::decode(COMPOUND).unwrap()), ("oplog.metadata.json", b"{}")]);
    assert_eq!(documents(folder.path(), "oplog").len(), 2);
}

#[test]
fn views_and_time_series_stay_behind() {
    let series = json!({ "options": { "timeseries": { "timeField": "at" } }, "indexes": [] });
    let view = json!({ "options": { "viewOn": "a", "pipeline": [] }, "indexes": null });
    let folder = dump(&[
        ("weather.metadata.json", series.to_string().as_bytes()),
        ("system.buckets.weather.bson", b""),
        ("best.metadata.json", view.to_string().as_bytes()),
        ("system.views.bson", b""),
    ]);
    let plan = open(folder.path()).unwrap().plan().unwrap();
    let notes: Vec<String> = plan.notes.iter().map(|note| note.subject.to_string()).collect();
    assert!(plan.collections.is_empty());
    assert_eq!(notes, ["collection `best`", "collection `weather`", "dump"]);
}
