//! Dumps of one database in every form, as `pg_dump` 15 has written them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};

use aerodb_ddl::FullName;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use tempfile::TempDir;

use crate::damage_tests::fixture_path;
use crate::postgres::dump::DumpContent;
use crate::postgres::open_dump;
use crate::postgres::sources::read_paths;
use crate::postgres::table_reader::TableReader;
use crate::{NoteKind, SourceError, SourceProject};

mod access;
mod adopted_dumps;
mod adoption;

/// The rows of each table, with their values.
type TableTexts = BTreeMap<String, Vec<Vec<String>>>;

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/postgres/fixtures").join(name)
}

/// A file with this content in a folder of its own.
fn file(name: &str, content: &[u8]) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(name);
    fs::write(&path, content).unwrap();
    (folder, path)
}

fn rows(content: &DumpContent) -> TableTexts {
    let mut found = TableTexts::new();
    for (FullName { schema, name: table }, parts) in &content.rows {
        let mut reader = TableReader::new(parts, Vec::new());
        let rows = std::iter::from_fn(|| {
            reader.next_with(|_, row, _, _| {
                let value = |at| match row.get(at) {
                    Some("true") => "t".to_owned(),
                    Some("false") => "f".to_owned(),
                    other => other.unwrap_or("∅").to_owned(),
                };
                Ok((0..row.len()).map(value).collect())
            })
        });
        found.insert(format!("{schema}.{table}"), rows.map(Result::unwrap).collect());
    }
    found
}

fn read(paths: &[PathBuf]) -> TableTexts {
    rows(&read_paths(paths).unwrap())
}

#[test]
fn every_form_of_a_dump_has_the_same_rows() {
    let plain = read(&[fixture("plain.sql")]);
    assert_eq!(plain.len(), 8);
    assert_eq!(plain["public.todos"][0][2], "milk\tand\nhoney\\ \\N");
    assert_eq!(plain["public.todos"][1][2], "it's\\.\r\n\\.\nend");
    assert_eq!(plain["public.lists"][1], ["2", "Grüße; 'quoted'", "∅"]);
    assert_eq!(read(&[fixture("custom.dump")]), plain);
    // By `pg_dump -Fc --column-inserts`.
    assert_eq!(read(&[fixture("inserts.dump")]), plain);
    assert_eq!(read(&[fixture("data.sql"), fixture("schema.sql")]), plain);
    assert_eq!(read(&[fixture("archive.tar.gz")]), plain);

    let text = fs::read_to_string(fixture("plain.sql")).unwrap();
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(text.as_bytes()).unwrap();
    let utf_16 = [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes);
    let latin = text.replace("'UTF8'", "'LATIN1'");
    let latin = encoding_rs::WINDOWS_1252.encode(&latin).0.into_owned();
    for (name, content) in [
        ("dump.sql.gz", packed.finish().unwrap()),
        ("crlf.sql", text.replace('\n', "\r\n").into_bytes()),
        ("powershell.sql", utf_16.collect()),
        ("latin1.sql", latin),
        ("mark.sql", format!("\u{feff}{text}").into_bytes()),
        ("dump.sql.zst", zstd::encode_all(text.as_bytes(), 1).unwrap()),
    ] {
        let (_folder, path) = file(name, &content);
        assert_eq!(read(&[path]), plain, "{name}");
    }
}

#[test]
fn every_format_of_pg_dump_18_is_read() {
    for (name, has_checksum) in [
        ("plain.sql", false),
        ("plain.sql.gz", true),
        ("plain.sql.zst", false),
        ("gzip.dump", true),
        ("redirected.dump", true),
        ("zstd.dump", false),
        ("none.dump", false),
        ("archive.tar", false),
        ("directory", true),
    ] {
        let mut project = open_dump(&[fixture_path("postgres").join(name)]).unwrap();
        let plan = project.plan().unwrap();
        let found: BTreeMap<_, _> = plan
            .collections
            .iter()
            .map(|it| (it.name.as_str(), (it.documents, it.policies.len())))
            .collect();
        // The policy needs the grant that includes `MAINTAIN`.
        let expected = [("jars", (Some(20), 1)), ("sales", (Some(5), 0))];
        assert_eq!(found, BTreeMap::from(expected), "{name}");
        let subjects = |kind: NoteKind| -> Vec<String> {
            let notes = plan.notes.iter().filter(|note| note.kind == kind);
            notes.map(|note| note.subject.to_string()).collect()
        };
        assert_eq!(subjects(NoteKind::Missing), ["large objects"], "{name}");
        assert_eq!(subjects(NoteKind::Unverified).len(), usize::from(!has_checksum), "{name}");
        let jar = project.documents("jars").unwrap().next().unwrap().unwrap();
        let jar: serde_json::Value = serde_json::from_str(&jar.json).unwrap();
        assert_eq!(jar["labels"], serde_json::json!(["plum\u{a0}", "null\u{3000}"]));
        assert_eq!(jar["shelves"], serde_json::json!(["(1,1),(0,0)", "(3,3),(2,2)"]));
    }
}

#[test]
fn script_without_an_end_marker_is_reported() {
    let (_, notes) = moved("CREATE TABLE t (id text PRIMARY KEY);\n", "t");
    assert!(notes.iter().any(|note| note.contains("dump.sql: no end marker")), "{notes:#?}");
}

#[test]
fn folders_are_read() {
    let mut tar = Vec::new();
    GzDecoder::new(fs::File::open(fixture("archive.tar.gz")).unwrap())
        .read_to_end(&mut tar)
        .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut at = 0;
    while tar[at] != 0 {
        let name = std::str::from_utf8(&tar[at..at + 100]).unwrap().trim_end_matches('\0');
        let bytes = std::str::from_utf8(&tar[at + 124..at + 135]).unwrap();
        let bytes = usize::from_str_radix(bytes, 8).unwrap();
        fs::write(folder.path().join(name), &tar[at + 512..at + 512 + bytes]).unwrap();
        at += 512 + bytes.next_multiple_of(512);
    }
    let plain = read(&[fixture("plain.sql")]);
    assert_eq!(read(&[folder.path().to_owned()]), plain);
    // Without its table of contents it is a folder of scripts: `restore.sql` has no rows.
    fs::remove_file(folder.path().join("toc.dat")).unwrap();
    fs::copy(fixture("data.sql"), folder.path().join("data.sql")).unwrap();
    fs::remove_file(folder.path().join("restore.sql")).unwrap();
    assert_eq!(read(&[folder.path().to_owned()]), plain);
}

#[test]
fn dumps_that_end_early_are_errors() {
    let refused = |name: &str, content: &[u8]| -> SourceError {
        let (_folder, path) = file(name, content);
        read_paths(&[path]).expect_err(name)
    };
    let text = fs::read_to_string(fixture("plain.sql")).unwrap();
    for (end, wanted) in [
        ("milk", "without `\\.`"),
        ("CREATE INDEX todos", "without `PostgreSQL database dump complete`"),
        ("INDEX todos", "inside a statement"),
        ("-- PostgreSQL database dump complete", "without `PostgreSQL database dump complete`"),
    ] {
        let error = refused("cut.sql", &text.as_bytes()[..text.find(end).unwrap()]);
        assert!(error.problem.contains(wanted), "{end}: {error}");
        assert!(error.place.starts_with("cut.sql:") && !error.advice.is_empty(), "{end}: {error}");
    }
    let archive = fs::read(fixture("custom.dump")).unwrap();
    for bytes in [3, 40, 700, archive.len() / 2, archive.len() - 300, archive.len() - 1] {
        let error = refused("cut.dump", &archive[..bytes]);
        assert!(!error.advice.is_empty(), "{bytes}: {error}");
    }
    let packed = fs::read(fixture("archive.tar.gz")).unwrap();
    assert!(refused("cut.tar.gz", &packed[..3_000]).to_string().contains("is truncated"));
    // A TAR archive whose file has 2^64 - 1 bytes.
    let mut endless = [0; 1024];
    endless[..7].copy_from_slice(b"toc.dat");
    endless[124] = 0x80;
    endless[128..136].fill(0xff);
    endless[257..262].copy_from_slice(b"ustar");
    let others: [(&[u8], &str); 5] = [
        (&endless, "file length is out of range"),
        (b"id,name\n1,a\n", "not a PostgreSQL dump"),
        (b"-- MySQL dump 10.13\n", "MySQL"),
        (b"SQLite format 3\0", "SQLite"),
        (b"", "no table"),
    ];
    for (content, wanted) in others {
        assert!(refused("other", content).to_string().contains(wanted), "{wanted}");
    }
}

#[test]
fn rows_become_documents() {
    let mut project = open_dump(&[fixture("custom.dump")]).unwrap();
    let plan = project.plan().unwrap();
    assert!(plan.origin.starts_with("PostgreSQL 15.18, dump of 2026-12-22"), "{}", plan.origin);
    let counts: BTreeMap<_, _> =
        plan.collections.iter().map(|it| (it.name.as_str(), it.documents)).collect();
    let wanted = [("lists", Some(2)), ("todos", Some(2)), ("visits", Some(2))];
    assert_eq!(counts, BTreeMap::from(wanted));
    let mut documents = project.documents("todos").unwrap();
    let first = documents.next().unwrap().unwrap();
    assert!(first.json.contains("\"big\":9007199254740993"), "{}", first.json);
    let found: serde_json::Value = serde_json::from_str(&first.json).unwrap();
    let wanted = serde_json::json!({
        "id": "55555555-5555-4555-8555-555555555555",
        "list_id": "0000000000000001",
        "text": "milk\tand\nhoney\\ \\N",
        "doneAt": "2026-01-05T06:07:08.9Z",
        "price": 1.5,
        "tags": ["a,b", null, "c\"d"],
        "data": { "n": [1, 2.5] },
        "mood": "so; so",
        "done": true,
        "big": 9_007_199_254_740_993_u64,
    });
    assert_eq!(found, wanted);
    assert_eq!(documents.count(), 1);
}

/// The documents of a collection, and the notes about it and the project.
fn moved(script: &str, collection: &str) -> (Vec<Result<String, SourceError>>, Vec<String>) {
    let (_folder, path) = file("dump.sql", script.as_bytes());
    let mut project = open_dump(&[path]).unwrap();
    let plan = project.plan().unwrap();
    let planned = plan.collections.iter().find(|planned| planned.name == collection).unwrap();
    let notes = planned.notes.iter().chain(&plan.notes);
    let notes = notes.map(|note| format!("{} {}: {}", note.place, note.subject, note.text));
    let documents = project.documents(collection).unwrap();
    (documents.map(|document| document.map(|it| it.json)).collect(), notes.collect())
}

#[test]
fn rows_that_cannot_come_do_not_hide_others() {
    let script = "CREATE TABLE t (id text PRIMARY KEY, at timestamp with time zone);\n\
                  COPY t (id, at) FROM stdin;\na\t12026-01-02 00:00:00+00\nb\t2026-01-02 03:04:05+00\nc\n\\.\n\
                  INSERT INTO t VALUES ('d', now()), ('e', NULL);\n";
    let (documents, _) = moved(script, "t");
    let shown = documents.iter().map(|document| match document {
        Ok(json) => json.clone(),
        Err(error) => format!("{} {}", error.place, error.problem),
    });
    let wanted = [
        ("dump.sql:3 ", "after the year 9999"),
        (r#"{"id":"b","at":"2026-01-02T03:04:05Z"}"#, ""),
        ("dump.sql:5 ", "1 values for 2 columns"),
        ("dump.sql:7 ", "`now`"),
        (r#"{"id":"e","at":null}"#, ""),
    ];
    assert_eq!(documents.len(), wanted.len());
    for (shown, (beginning, part)) in shown.zip(wanted) {
        assert!(shown.starts_with(beginning) && shown.contains(part), "{shown}");
    }
}

#[test]
fn what_differs_in_rows_is_noted() {
    let script = "CREATE TABLE e (id text PRIMARY KEY, until date);\n\
                  INSERT INTO e VALUES ('a', 'infinity');\n";
    let (documents, notes) = moved(script, "e");
    assert_eq!(documents[0].as_ref().unwrap(), r#"{"id":"a","until":"9999-12-31"}"#);
    assert!(notes.iter().any(|note| note.contains("column until: is infinite")), "{notes:#?}");

    let script = "CREATE TABLE t (id text PRIMARY KEY, j jsonb, n numeric,\n\
                  g integer GENERATED ALWAYS AS (length(id)) STORED);\n\
                  COPY t FROM stdin;\na\t{\"a.b\": 1}\t0.12345678901234567890\n\\.\n\
                  INSERT INTO t (id) SELECT 'b';\n";
    let (documents, notes) = moved(script, "t");
    let json = r#"{"id":"a","j":{"a.b":1},"n":0.12345678901234567890}"#;
    assert_eq!(documents.into_iter().map(Result::unwrap).collect::<Vec<_>>(), [json]);
    for wanted in ["column g: dumps do not include", "dump.sql:6 an INSERT: the statement's rows"] {
        assert!(notes.iter().any(|note| note.contains(wanted)), "{wanted}: {notes:#?}");
    }
}

#[test]
fn large_keys_stay_integers() {
    let script = "CREATE TABLE guilds (id bigint PRIMARY KEY);\n\
                  CREATE TABLE members (id bigint PRIMARY KEY, guild bigint);\n\
                  ALTER TABLE members ADD FOREIGN KEY (guild) REFERENCES guilds (id);\n\
                  COPY guilds (id) FROM stdin;\n175928847299117063\n\\.\n\
                  INSERT INTO members VALUES (1, 175928847299117063);\n";
    for (collection, wanted) in [
        ("guilds", r#"{"id":":0175928847299117063"}"#),
        ("members", r#"{"id":"0000000000000001","guild":":0175928847299117063"}"#),
    ] {
        assert_eq!(moved(script, collection).0[0].as_ref().unwrap(), wanted);
    }
}

#[test]
fn partitions_may_have_their_own_order_of_columns() {
    let script = "CREATE TABLE m (a integer, b text) PARTITION BY LIST (a);\n\
                  CREATE TABLE m1 (b text, a integer);\n\
                  ALTER TABLE ONLY m ATTACH PARTITION m1 FOR VALUES IN (1);\n\
                  INSERT INTO m1 VALUES ('x', 1);\n";
    let (documents, _) = moved(script, "m");
    let [Ok(json)] = &documents[..] else { panic!("{documents:?}") };
    assert!(json.ends_with(r#","a":1,"b":"x"}"#), "{json}");
}

#[test]
fn tables_are_closed_where_a_dump_has_grants_for_others() {
    let table = "CREATE TABLE public.t (id text PRIMARY KEY);\n\
                 ALTER TABLE public.t ENABLE ROW LEVEL SECURITY;\n\
                 CREATE POLICY p ON public.t USING (true);\n\
                 CREATE TABLE public.u (id text PRIMARY KEY);\n\
                 GRANT anon TO authenticator;\n";
    let dump = format!("SELECT pg_catalog.set_config('search_path', '', false);\n{table}");
    let granted = format!("{dump}GRANT SELECT ON TABLE public.t TO anon;\n");
    let others = format!("{dump}GRANT USAGE ON SCHEMA public TO anon;\n");
    let defaults = format!(
        "{dump}ALTER DEFAULT PRIVILEGES FOR ROLE postgres IN SCHEMA public GRANT ALL ON TABLES TO \
         postgres;\n"
    );
    for (script, policies, notes) in [
        (table, 1, 0),
        // `pg_dump --no-privileges`
        (&dump[..], 0, 1),
        (&granted[..], 1, 0),
        (&others[..], 0, 0),
        (&defaults[..], 0, 0),
    ] {
        let (_folder, path) = file("schema.sql", script.as_bytes());
        let plan = open_dump(&[path]).unwrap().plan().unwrap();
        let count = |name: &str| {
            let found = plan.collections.iter().find(|collection| collection.name == name);
            found.unwrap().policies.len()
        };
        assert_eq!((count("t"), count("u")), (policies, 0), "{script}");
        let found: Vec<_> =
            plan.notes.iter().filter(|note| note.subject.to_string() == "grants").collect();
        assert_eq!(found.len(), notes, "{script}");
        assert!(found.iter().all(|note| note.text.ends_with("get no privileges")), "{found:?}");
        let about_tables = plan.collections.iter().map(|collection| collection.notes.len());
        assert_eq!(about_tables.sum::<usize>() == 0, notes == 1, "{script}");
    }
}

#[test]
fn roles_of_users_are_known_to_policies() {
    let script = "CREATE TABLE t (id text PRIMARY KEY);\n\
                  ALTER TABLE t ENABLE ROW LEVEL SECURITY;\n\
                  CREATE POLICY p ON t FOR SELECT TO authenticated USING (true);\n\
                  INSERT INTO auth.users (id, role) VALUES ('a', 'suspended'), ('b', 'admin'),\n\
                  ('c', 'authenticated');\n";
    let (_folder, path) = file("dump.sql", script.as_bytes());
    let plan = open_dump(&[path]).unwrap().plan().unwrap();
    let wanted = serde_json::json!({ "$auth.role": { "$nin": ["suspended", "unmigrated"] } });
    assert_eq!(plan.collections[0].policies[0]["using"], wanted);
    for role in ["suspended", "admin"] {
        let subject = format!("users with the role {role:?}");
        assert!(
            plan.notes.iter().any(|note| note.subject.to_string() == subject),
            "{:?}",
            plan.notes
        );
    }
}

#[test]
fn files_of_windows_are_read() {
    let script = "\u{feff}CREATE TABLE t (id text PRIMARY KEY);\r\n\
                  COPY t (id) FROM stdin;\r\na\r\n\\.\r\n";
    let (_folder, joined) = file("dump.sql", script.repeat(2).as_bytes());
    let error = open_dump(&[joined]).err().unwrap().to_string();
    assert!(error.contains("dump.sql:5") && error.contains("were joined"), "{error}");
    let (documents, notes) = moved(script, "t");
    assert_eq!(documents[0].as_ref().unwrap(), r#"{"id":"a"}"#);
    assert!(!notes.iter().any(|note| note.contains("PowerShell")));
    let utf_16: Vec<u8> = script.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (_folder, path) = file("dump.sql", &utf_16);
    let plan = open_dump(&[path]).unwrap().plan().unwrap();
    assert!(plan.notes.iter().any(|note| note.text.contains("PowerShell")), "{:?}", plan.notes);
}

#[test]
fn dumps_that_would_lose_rows_are_refused_with_the_cause() {
    let table = "CREATE TABLE t (id text PRIMARY KEY);\n";
    let (copy, insert) = ("COPY t (id) FROM stdin;\na\n\\.\n", "INSERT INTO t VALUES ('a');\n");
    let message = "pg_dump: dumping contents of table t\n";
    for (script, cause) in [
        (format!("{table}{message}{copy}RESET ALL;"), "line 2 is not a SQL statement"),
        (format!("{table}{message}{insert}"), "line 2 is not a SQL statement"),
        (format!("{table}{copy}").replace('\n', "\r"), "end in CR"),
    ] {
        let (_folder, path) = file("dump.sql", script.as_bytes());
        let error = open_dump(&[path]).err().unwrap().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn rows_come_without_columns_that_no_definition_has() {
    let script = "CREATE TABLE t (id text PRIMARY KEY);\n\
                  INSERT INTO t (later, id) VALUES (1, 'a');\n";
    let (documents, notes) = moved(script, "t");
    assert_eq!(documents[0].as_ref().unwrap(), r#"{"id":"a"}"#);
    assert!(notes.iter().any(|note| note.starts_with("dump.sql:2 column later")), "{notes:#?}");
}

#[test]
fn rows_follow_the_search_path() {
    for (script, collection) in [
        ("SET search_path = app;\nCREATE TABLE t (id text PRIMARY KEY);\n", "t"),
        ("CREATE TABLE app.t (id text PRIMARY KEY);\nSET search_path TO app, public;\n", "app_t"),
    ] {
        let (documents, _) = moved(&format!("{script}INSERT INTO t VALUES ('a');\n"), collection);
        assert_eq!(documents[0].as_ref().unwrap(), r#"{"id":"a"}"#, "{script}");
    }
}

#[test]
fn rows_in_several_files_are_noted() {
    let mut project = open_dump(&[fixture("plain.sql"), fixture("data.sql")]).unwrap();
    let plan = project.plan().unwrap();
    let noted: Vec<_> =
        plan.notes.iter().filter(|note| note.text.contains("another file")).collect();
    assert_eq!((noted.len(), noted[0].subject.to_string().as_str()), (8, "table auth.identities"));
    let mut project = open_dump(&[fixture("schema.sql"), fixture("data.sql")]).unwrap();
    assert!(!project.plan().unwrap().notes.iter().any(|note| note.text.contains("another file")));
}

#[test]
fn users_without_names_of_columns_are_an_error() {
    let (_folder, path) = file("data.sql", b"INSERT INTO auth.users VALUES ('a', 'b');\n");
    let error = open_dump(&[path]).unwrap().plan().unwrap_err();
    assert!(error.advice.contains("--column-inserts") && error.place == "data.sql:1", "{error}");
}

#[test]
fn rows_without_definitions_are_an_error() {
    let error = open_dump(&[fixture("data.sql")]).err().unwrap();
    assert!(error.problem.contains("public.lists") && error.advice.contains("schema.sql"));
    assert!(error.place.starts_with("data.sql:"), "{error}");
}

#[test]
fn users_and_files_are_read() {
    // Supabase's own tables come without definitions; the app's do not matter here.
    let text = fs::read_to_string(fixture("data.sql")).unwrap();
    let (_folder, path) = file("data.sql", text.replace("\"public\"", "\"realtime\"").as_bytes());
    let mut project = open_dump(&[path]).unwrap();
    let plan = project.plan().unwrap();
    assert_eq!((plan.users, plan.buckets.len()), (Some(2), 2));
    assert_eq!((plan.buckets[0].files, plan.buckets[0].bytes), (Some(1), Some(42)));
    assert_eq!(plan.buckets[0].definition["allowed_mime_types"][1], "image/jpeg");
    assert!(plan.notes.iter().any(|note| note.subject.to_string() == "deleted users"));

    let users: Vec<_> = project.users().unwrap().map(Result::unwrap).collect();
    assert_eq!(users.len(), 2);
    assert!(users[0].password_hash.as_deref().unwrap().starts_with("$2a$10$"));
    assert_eq!(users[0].email_confirmed_at.as_deref(), Some("2026-01-02T03:04:05.678Z"));
    assert!(users[0].identities.is_empty() && users[0].role.is_none());
    assert_eq!(users[1].password_hash, None);
    assert_eq!(users[1].identities[0].subject, "4711");
    assert_eq!(users[1].identities[0].data["user_name"], "bob");

    let files: Vec<_> = project.files().unwrap().map(Result::unwrap).collect();
    assert_eq!((&files[0].name[..], files[0].bytes), ("ada/cat.png", Some(42)));
    assert_eq!(files[0].content_type.as_deref(), Some("image/png"));
    assert_eq!(files[0].metadata["alt"], "cat");
}

#[test]
fn custom_settings_are_reported_without_their_values() {
    let script = r#"ALTER ROLE anon SET "app.tier" TO 'hush';
ALTER ROLE anon SET statement_timeout TO '3s';
ALTER ROLE postgres SET "pgaudit.log" TO 'none';
\connect template1
ALTER DATABASE template1 SET "app.other" TO 'hush';
\connect postgres
ALTER DATABASE postgres SET "App.Settings.Key" TO 'hush';
\connect postgres
CREATE TABLE public.items (id text PRIMARY KEY);
ALTER ROLE ALL SET app.region = 'hush';
ALTER ROLE editor IN DATABASE postgres SET app.mode TO 'hush';
ALTER DATABASE postgres SET app.old = 'hush';
ALTER DATABASE postgres RESET app.old;
ALTER DATABASE postgres SET app.older = 'hush';
ALTER DATABASE postgres SET app.older TO DEFAULT;
ALTER USER guest SET app.mode = 'hush';
ALTER USER guest RESET ALL;
"#;
    let (_folder, path) = file("all.sql", script.as_bytes());
    let mut project = open_dump(&[path]).unwrap();
    for plan in [project.plan().unwrap(), project.plan_sql(&[]).unwrap().unwrap().plan] {
        let missing = plan.notes.iter().filter(|note| note.kind == NoteKind::Missing);
        let settings: Vec<_> = missing
            .filter_map(|note| note.subject.to_string().strip_prefix("setting ").map(str::to_owned))
            .collect();
        let expected = [
            "app.tier of role anon",
            "app.settings.key of the database",
            "app.region of all roles",
            "app.mode of role editor",
        ];
        assert_eq!(settings, expected);
        assert!(!format!("{plan:?}").contains("hush"), "{plan:?}");
    }
}
