//! The setup of one cluster as files, and another cluster that gets it.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use cluster_tests::{Cluster, Options, SERVICE_KEY, TestClient, binary, skip_test};
use reqwest::Method;
use serde_json::{Value, json};
use tokio::process::Command;

const GUEST: &[u8] = include_bytes!("../../../api/support/wasm/tests/guest.wasm");
/// Secrets of the setup, as the machine has them that pushes.
const SECRETS: [(&str, &str); 4] = [
    ("AERODB_SECRET_AUTH_GITHUB", "hush"),
    ("AERODB_SECRET_FUNCTION_GUEST__KEY", "hush"),
    ("AERODB_SECRET_WEBHOOK_ORDERS__URL", "https://hooks.example/orders"),
    ("AERODB_SECRET_WEBHOOK_ORDERS", "whsec_aHVzaGh1c2hodXNoaHVzaA=="),
];

async fn start() -> Cluster {
    Cluster::start(1, Options::unproxied()).await.unwrap()
}

/// Runs `aerodb project`. Returns the exit code and all that it says.
async fn project(cluster: &Cluster, args: &[&str], secrets: &[(&str, &str)]) -> (i32, String) {
    let mut command = Command::new(binary().unwrap());
    command
        .arg("project")
        .args(args)
        .env("AERODB_URL", cluster.node(1).url())
        .env("AERODB_SERVICE_KEY", SERVICE_KEY)
        .envs(secrets.iter().copied())
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let done = command.output().await.unwrap();
    let said = [done.stdout, done.stderr].concat();
    (done.status.code().unwrap(), String::from_utf8(said).unwrap())
}

async fn send(client: &TestClient, method: Method, path: &str, body: Value) {
    client.request(method, path).json(&body).send().await.unwrap().ok().unwrap();
}

/// A setup with something of most kinds.
async fn set_up(client: &TestClient) {
    let schema = json!({ "type": "object", "properties": { "n": { "type": "integer" } } });
    // Each refers to the other, so neither can be created first with its references.
    for name in ["people", "notes"] {
        let new = json!({ "name": name, "schema": schema, "history": { "bytes_max": 1_000_000 } });
        send(client, Method::POST, "/admin/collections", new).await;
    }
    for (name, field, target) in [("people", "note", "notes"), ("notes", "by", "people")] {
        let references = json!({ "references": [{ "field": field, "collection": target }] });
        send(client, Method::PATCH, &format!("/admin/collections/{name}"), references).await;
    }
    for index in [
        json!({ "name": "n", "fields": ["n"], "filter": { "open": true } }),
        json!({ "name": "words", "text": ["title"] }),
        json!({ "name": "near", "vector": { "path": "v", "dimensions": 8 } }),
    ] {
        send(client, Method::POST, "/admin/collections/notes/indexes", index).await;
    }
    let policy = json!({
        "name": "open ones", "operation": "select", "roles": ["anon"], "using": { "open": true },
    });
    send(client, Method::POST, "/admin/collections/notes/policies", policy).await;
    let query = json!({ "query": "notes?select=id&n=eq.$n", "defaults": { "n": 1 } });
    send(client, Method::PUT, "/admin/queries/of_n", query).await;
    send(client, Method::POST, "/storage/v1/bucket", json!({ "id": "a:b", "public": true })).await;
    let webhook = json!({ "url": "https://hooks.example/orders", "triggers": [] });
    send(client, Method::PUT, "/admin/webhooks/orders", webhook).await;
    let github = json!({ "client_id": "app", "client_secret": "hush" });
    let settings = json!({ "site_url": "https://app.example", "providers": { "github": github } });
    send(client, Method::PATCH, "/admin/settings/auth", settings).await;
    let guest =
        client.request(Method::PUT, "/admin/functions/guest").bytes("application/wasm", GUEST);
    guest.send().await.unwrap().ok().unwrap();
    let env = json!({ "env": { "KEY": "hush" } });
    send(client, Method::PATCH, "/admin/functions/guest", env).await;
}

/// The ids of the notes that anonymous callers see.
async fn seen_notes(client: &TestClient) -> Vec<String> {
    let notes = json!([{ "id": "a", "open": true }, { "id": "b", "open": false }]);
    send(client, Method::POST, "/api/notes", notes).await;
    let found = client.with_token(None).get("/api/notes").await.unwrap().ok().unwrap().body;
    let ids = found["items"].as_array().unwrap().iter().map(|note| note["id"].as_str().unwrap());
    ids.map(str::to_owned).collect()
}

fn remove(folder: &Path, file: &str) {
    fs::remove_file(folder.join(file)).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn project_gives_another_cluster_the_same_setup() {
    let (real, trial) = (start().await, start().await);
    let (from, to) = (real.client(1), trial.client(1));
    set_up(&from).await;
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().join("setup");
    let path = folder.to_str().unwrap();
    let (code, said) = project(&real, &["pull", path], &[]).await;
    assert_eq!(code, 0, "{said}");
    let (code, said) = project(&real, &["diff", path], &[]).await;
    assert_eq!(code, 0, "{said}");

    // Without its secrets nothing is changed.
    let (code, said) = project(&trial, &["push", path], &SECRETS[1..]).await;
    assert!(code == 2 && said.contains(SECRETS[0].0), "{code}: {said}");
    let (code, said) = project(&trial, &["diff", path], &[]).await;
    assert!(code == 1 && said.contains("collections/people"), "{code}: {said}");
    assert_eq!(to.get("/admin/collections/notes").await.unwrap().status, 404);

    let (code, said) = project(&trial, &["push", path], &SECRETS).await;
    assert_eq!(code, 0, "{said}");
    let (code, said) = project(&trial, &["diff", path], &SECRETS).await;
    assert_eq!(code, 0, "{said}");
    assert_eq!(seen_notes(&from).await, ["a"]);
    assert_eq!(seen_notes(&to).await, ["a"]);
    to.get("/functions/v1/guest/version").await.unwrap().expect_status(200).unwrap();

    // Searches go through the index of words.
    let search = "/api/notes?filter=%7B%22%24text%22%3A%22nothing%22%7D";
    to.get(search).await.unwrap().expect_status(200).unwrap();

    // One wrong file keeps all others back, and is named.
    fs::write(folder.join("collections/more.json"), "{}").unwrap();
    let policies = r#"[{"name":"all","operation":"select","using":{}}]"#;
    fs::write(folder.join("policies/nowhere.json"), policies).unwrap();
    let (code, said) = project(&trial, &["push", path], &[]).await;
    assert!(code == 1 && said.contains("nowhere.json"), "{code}: {said}");
    assert_eq!(to.get("/admin/collections/more").await.unwrap().status, 404);

    // What has no file stays, unless it is said otherwise and meant.
    remove(&folder, "policies/nowhere.json");
    remove(&folder, "queries/of_n.json");
    let (code, said) = project(&trial, &["push", path], &[]).await;
    assert_eq!(code, 0, "{said}");
    let (code, said) = project(&trial, &["push", path, "--delete"], &[]).await;
    assert!(code == 2 && said.contains("queries/of_n"), "{code}: {said}");
    let (code, said) = project(&trial, &["push", path, "--delete", "--yes"], &[]).await;
    assert_eq!(code, 0, "{said}");
    let queries = to.get("/admin/queries").await.unwrap().ok().unwrap().body;
    assert_eq!(queries["items"], json!([]));
}

/// Writes files into a project directory, which it creates if necessary.
fn write_files(directory: &Path, files: &[(&str, &str)]) {
    for (file, content) in [("project.json", r#"{"format":1}"#)].iter().chain(files) {
        let path = directory.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

/// Runs `aerodb project` on `directory`, and checks its exit code and a part of its output.
async fn check(cluster: &Cluster, directory: &Path, args: &[&str], code: i32, expected: &str) {
    let args = [args, &[directory.to_str().unwrap()]].concat();
    let (found, output) = project(cluster, &args, &[]).await;
    assert!(found == code && output.contains(expected), "{args:?} exited with {found}: {output}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropping_a_collection_saves_the_expired_documents_that_it_retains() {
    let cluster = start().await;
    let (client, dir) = (cluster.client(1), tempfile::tempdir().unwrap());
    let ttl = r#"{"indexes":[{"name":"old","fields":["at"],"ttl_seconds":60}]}"#;
    let holds = r#"{"references":[{"field":"note","collection":"notes","on_delete":"restrict"}]}"#;
    write_files(
        dir.path(),
        &[
            ("collections/notes.json", ttl),
            ("collections/holds.json", holds),
            ("policies/holds.json", "[]"),
        ],
    );
    check(&cluster, dir.path(), &["push"], 0, "pushed").await;

    fs::remove_file(dir.path().join("collections/holds.json")).unwrap();
    check(&cluster, dir.path(), &["push", "--delete"], 2, "expired documents in notes").await;
    check(&cluster, dir.path(), &["push", "--delete", "--yes"], 0, "before-drop-").await;
    let snapshots = client.get("/admin/snapshots").await.unwrap().ok().unwrap().body;
    let saved = snapshots["items"][0]["collections"].as_array().unwrap();
    assert!(saved.contains(&json!("notes")), "{snapshots}");

    // The empty policy file of the dropped collection is not an error.
    check(&cluster, dir.path(), &["diff"], 0, "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_ttl_index_needs_confirmation_and_takes_a_snapshot() {
    let cluster = start().await;
    let (client, dir) = (cluster.client(1), tempfile::tempdir().unwrap());
    let cascade = r#"{"references":[{"field":"note","collection":"notes","on_delete":"cascade"}]}"#;
    write_files(
        dir.path(),
        &[("collections/notes.json", "{}"), ("collections/tags.json", cascade)],
    );
    check(&cluster, dir.path(), &["push"], 0, "pushed").await;
    let note = json!({ "id": "a", "at": "2020-01-01T00:00:00Z" });
    send(&client, Method::POST, "/api/notes", note).await;
    send(&client, Method::POST, "/api/tags", json!({ "id": "a", "note": "a" })).await;

    let ttl = r#"{"indexes":[{"name":"old","fields":["at"],"ttl_seconds":60}]}"#;
    write_files(dir.path(), &[("collections/notes.json", ttl)]);
    check(&cluster, dir.path(), &["push"], 2, "TTL index old deletes documents").await;
    assert_eq!(client.get("/admin/collections/notes/indexes/old").await.unwrap().status, 404);
    check(&cluster, dir.path(), &["push", "--yes"], 0, "took the snapshot before-schema-").await;
    let snapshots = client.get("/admin/snapshots").await.unwrap().ok().unwrap().body;
    let snapshot = &snapshots["items"][0];
    assert_eq!(snapshot["collections"], json!(["notes", "tags"]), "{snapshots}");
    for collection in ["notes", "tags"] {
        let path = format!("/api/{collection}/a?as_of={}", snapshot["name"].as_str().unwrap());
        client.get(&path).await.unwrap().expect_status(200).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diff_shows_opened_access_kept_resources_and_the_last_policy() {
    let cluster = start().await;
    let (client, dir) = (cluster.client(1), tempfile::tempdir().unwrap());
    let (dir, file) = (dir.path(), "policies/notes.json");
    send(&client, Method::POST, "/admin/collections", json!({ "name": "notes" })).await;
    check(&cluster, dir, &["pull"], 0, "notes.json").await;
    let pulled = fs::read_to_string(dir.join(file)).unwrap();
    assert_eq!(pulled, "[]\n");

    let open = r#"[{"name":"all","operation":"select","roles":["anon"],"using":{}}]"#;
    write_files(dir, &[(file, open)]);
    check(&cluster, dir, &["diff"], 1, "opens access: policies/notes").await;
    check(&cluster, dir, &["push"], 0, "opens access: policies/notes").await;
    remove(dir, file);
    check(&cluster, dir, &["diff"], 0, "kept: policies/notes").await;
    write_files(dir, &[(file, pulled.as_str())]);
    check(&cluster, dir, &["push"], 0, "policies/notes").await;
    let policies = client.get("/admin/collections/notes/policies").await.unwrap().body;
    assert_eq!(policies["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diff_exits_with_2_for_invalid_files() {
    let cluster = start().await;
    for (file, content) in [
        ("collections/a.json", "{"),
        ("collections/a.json", r#"{"schemas":{}}"#),
        ("policies/a.json", r#"[{"name":"all","operation":"select","using":{}}]"#),
    ] {
        let dir = tempfile::tempdir().unwrap();
        write_files(dir.path(), &[(file, content)]);
        check(&cluster, dir.path(), &["diff"], 2, "a.json").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pull_never_overwrites_or_removes_function_source() {
    let cluster = start().await;
    let (client, dir) = (cluster.client(1), tempfile::tempdir().unwrap());
    let guest =
        client.request(Method::PUT, "/admin/functions/guest").bytes("application/wasm", GUEST);
    guest.send().await.unwrap().ok().unwrap();
    let files = [
        ("functions/guest.js", "import { a } from './_shared/a.js';\n"),
        ("functions/local/index.ts", "Deno.serve(() => new Response());\n"),
        ("functions/local.json", "{}"),
        ("functions/_shared/a.js", "export const a = 1;\n"),
    ];
    write_files(dir.path(), &files);
    write_files(dir.path(), &[("functions/guest.json", "{}")]);
    check(&cluster, dir.path(), &["pull"], 0, "the cluster does not have this function").await;
    for (file, content) in files {
        assert_eq!(fs::read_to_string(dir.path().join(file)).unwrap(), content);
    }
    assert!(!dir.path().join("functions/guest.wasm").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diff_bundles_typescript_with_its_imports() {
    let packages = std::env::var_os("AERODB_NPM").map(|npm| Path::new(&npm).join("node_modules"));
    let Some(packages) = packages.filter(|packages| packages.join("esbuild").is_dir()) else {
        return skip_test("esbuild is not installed; run deploy/test");
    };
    let cluster = start().await;
    let dir = tempfile::tempdir().unwrap();
    let args = ["diff", dir.path().to_str().unwrap()];
    let variables = [("NODE_PATH", packages.to_str().unwrap())];
    let source = "import { a } from './_shared/a.ts';\nDeno.serve(() => new Response(a));\n";
    write_files(dir.path(), &[("functions/hello.ts", source), ("functions/hello.json", "{}")]);
    let (code, output) = project(&cluster, &args, &variables).await;
    assert!(code == 2 && output.contains("_shared/a.ts"), "{code}: {output}");
    write_files(dir.path(), &[("functions/_shared/a.ts", "export const a: string = 'a';\n")]);
    let (code, output) = project(&cluster, &args, &variables).await;
    assert!(code == 1 && output.contains("functions/hello"), "{code}: {output}");
}
