//! `aerodb move` into three nodes: killed on its way and started again, it brings a project with
//! all rows, users, files and policies.

mod dump;
mod integrity;
mod mongoexport;
mod own_statements;
mod postgres;
mod sql_logic;
mod target;

use std::path::Path;

use cluster_tests::{S3Server, SupabaseProject, credentials, file_content, skip_test, url_path};
use serde_json::{Map, Value, json};

use self::dump::{DumpedTable, dumped_tables};
use self::target::MoveTarget;

const POCKETBASE: &str = include_str!("projects/pocketbase.sql");
/// A project of these sizes. `compare moves --dumps FOLDER` with the same sizes writes it anew.
const SUPABASE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/all/projects/supabase.sql.gz");
const SUPABASE_SIZE: SupabaseProject = SupabaseProject { rows: 5_000, users: 50, files: 20 };

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn supabase_project_comes_whole_though_its_move_is_killed() {
    let tables = dumped_tables(Path::new(SUPABASE));
    let table = |name: &str| tables.iter().find(|table| table.name == name).unwrap();
    let mut files = project_files(table("storage.objects"));
    // One is empty, and one takes several requests.
    let unbounded = files.iter_mut().filter(|(bucket, ..)| bucket == "documents");
    for ((_, name, content), bytes) in unbounded.zip([0, 6 << 20]) {
        *content = file_content(name, bytes);
    }
    let Some(server) = S3Server::start(&["avatars", "documents"]).await.unwrap() else {
        return skip_test("moto is not installed for AERODB_PYTHON");
    };
    for (bucket, name, content) in &files {
        server.put(bucket, name, content.clone()).await.unwrap();
    }
    let target = MoveTarget::start(Path::new(SUPABASE), Some(server.endpoint())).await;
    target.kill_behind("products").await;
    target.run().await;
    // What is there already stays as it is, and comes no second time.
    target.run().await;

    for table in tables.iter().filter(|table| table.name.starts_with("public.")) {
        let collection = table.name.trim_start_matches("public.");
        table.check_rows(target.rows(collection, None).await);
    }
    for user in SUPABASE_SIZE.signing_in() {
        let (email, password) = credentials(user);
        let (token, id) = target.sign_in(&email, password).await;
        assert_eq!(
            table("auth.users").find("id", "email", &[email.as_str()]),
            [id.as_str()],
            "{email}"
        );
        let notes = table("public.private_notes").find("id", "user_id", &[id.as_str()]);
        check_ids(&target.rows("private_notes", Some(&token)).await, notes);
        let teams = table("public.team_members").find("team_id", "user_id", &[id.as_str()]);
        let projects = table("public.projects").find("id", "team_id", &teams);
        check_ids(&target.rows("projects", Some(&token)).await, projects);
    }
    for (bucket, name, content) in files {
        let path = format!("/storage/v1/object/{bucket}/{}", url_path(&name));
        let answer = target.cluster.client(2).get(&path).await.unwrap().ok().unwrap();
        let content = String::from_utf8(content).unwrap();
        assert_eq!(answer.body.as_str().unwrap_or_default(), content, "{bucket}/{name}");
    }
    target.cluster.check_alive().unwrap();
}

/// A database that PocketBase has written, and a dump as `mongodump` writes it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pocketbase_and_mongodb_come_with_their_users_and_files() {
    let folder = tempfile::tempdir().unwrap();
    let (pocketbase, mongodb) = (folder.path().join("pb_data"), folder.path().join("dump"));
    let files = pocketbase.join("storage/pbc_1125843985/0vui7oquqowz5zb");
    std::fs::create_dir_all(&files).unwrap();
    for name in ["cat_kzyk6ygptg.txt", "one_3lqhxnsmww.txt", "two_7qv3cl86nw.txt"] {
        std::fs::write(files.join(name), name).unwrap();
    }
    let database = rusqlite::Connection::open(pocketbase.join("data.db")).unwrap();
    database.execute_batch(POCKETBASE).unwrap();
    drop(database);
    let mut target = MoveTarget::start(&pocketbase, None).await;
    target.run().await;
    let (token, id) = target.sign_in("ann@example.com", "correct horse").await;
    assert_eq!(id, "v85tkdremt67mk9");
    assert_eq!(target.rows("posts", None).await.len(), 2);
    // The other one is neither hers nor live.
    let posts = target.rows("posts", Some(&token)).await;
    check_ids(&posts, vec!["0vui7oquqowz5zb"]);
    assert_eq!((&posts[0]["title"], &posts[0]["views"]), (&json!("One"), &json!(5)));
    let photo = "/storage/v1/object/files/posts/photo/0vui7oquqowz5zb/cat_kzyk6ygptg.txt";
    let client = target.cluster.client(1);
    let found = client.get(photo).await.unwrap().ok().unwrap();
    assert_eq!(found.body, "cat_kzyk6ygptg.txt");

    // What has changed or gone here since stays so, and what has changed there comes.
    client.delete(photo).await.unwrap().ok().unwrap();
    let change = json!({ "title": "Here" });
    client.patch("/api/posts/0vui7oquqowz5zb", &change).await.unwrap().ok().unwrap();
    let database = rusqlite::Connection::open(pocketbase.join("data.db")).unwrap();
    database.execute_batch("UPDATE posts SET title = 'There ' || title").unwrap();
    drop(database);
    target.run().await;
    let posts = target.rows("posts", None).await;
    let mut titles: Vec<&str> = posts.iter().map(|post| post["title"].as_str().unwrap()).collect();
    titles.sort_unstable();
    assert_eq!(titles, ["Here", "There Two"]);
    assert!(client.get(photo).await.unwrap().ok().is_err(), "the photo has come back");

    std::fs::create_dir_all(mongodb.join("app")).unwrap();
    let notes = ["first", "\"second\"\n🦀"].map(mongodb_note).concat();
    std::fs::write(mongodb.join("app/notes.bson"), notes).unwrap();
    let description = json!({ "collectionName": "notes", "type": "collection", "options": {},
        "indexes": [{ "v": { "$numberInt": "2" }, "key": { "_id": { "$numberInt": "1" } }, "name": "_id_" }] });
    let file = mongodb.join("app/notes.metadata.json");
    std::fs::write(file, description.to_string()).unwrap();
    target.source = mongodb;
    target.run().await;
    let notes = target.rows("notes", None).await;
    let id = |text: &str| format!("{:024x}", text.len());
    let note = |text: &str| notes.iter().any(|note| note["id"] == id(text) && note["text"] == text);
    assert!(notes.len() == 2 && note("first") && note("\"second\"\n🦀"), "{notes:?}");
    target.cluster.check_alive().unwrap();
}

/// A document in BSON: its text, and the length of that as its id.
fn mongodb_note(text: &str) -> Vec<u8> {
    let length = |bytes: usize| u32::try_from(bytes).unwrap().to_le_bytes();
    let id = (text.len() as u128).to_be_bytes();
    let text_length = length(text.len() + 1);
    let parts: [&[u8]; 6] =
        [b"\x07_id\0", &id[4..], b"\x02text\0", &text_length, text.as_bytes(), b"\0\0"];
    let content = parts.concat();
    [&length(content.len() + 4)[..], &content[..]].concat()
}

/// Buckets, names and contents of all files.
fn project_files(objects: &DumpedTable) -> Vec<(String, String, Vec<u8>)> {
    let names = objects.column("bucket_id").into_iter().zip(objects.column("name"));
    let files = names.zip(objects.column("metadata")).map(|((bucket, name), metadata)| {
        let metadata: Value = serde_json::from_str(metadata).unwrap();
        let bytes = metadata["size"].as_u64().unwrap() as usize;
        (bucket.to_owned(), name.to_owned(), file_content(name, bytes))
    });
    files.collect()
}

fn check_ids(rows: &[Map<String, Value>], mut expected: Vec<&str>) {
    let mut found: Vec<&str> = rows.iter().map(|row| row["id"].as_str().unwrap()).collect();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected);
}
