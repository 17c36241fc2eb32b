//! `aerodb start`, `db reset`, `dev --ephemeral` and `deploy` on a `supabase` directory, and the
//! guards that keep its public keys, origins and seed data on this machine.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};
use cluster_tests::process::{self, build_node_command};
use cluster_tests::{ChildGuard, PortLease, TestClient, binary, spawn, wait_until};
use reqwest::Method;
use serde_json::{Value, json};

const PUBLISHABLE_KEY: &str = "sb_publishable_ACJWlzQHlZjBrEguHvfOxg_3BJgxAaH";
const SECRET_KEY: &str = "sb_secret_N7UND0UgjKTVK-Uodkm0Hg_xSvEMPvz";
const CLUSTER_KEY: &str = "0123456789abcdef0123456789abcdef";
const DATA_DIR: &str = "supabase/.temp/aerodb/data";
const DEADLINE: Duration = Duration::from_secs(120);

const CONFIG: &str = r#"
[auth]
site_url = "env(APP_URL)"
additional_redirect_urls = ["https://localhost:5173/callback"]
[auth.email.template.recovery]
subject = "Forgot it?"
content_path = "./supabase/templates/recovery.html"
[auth.captcha]
enabled = true
[db.seed]
sql_paths = ["./seed.sql", "./seeds/*.sql"]
[storage.buckets.avatars]
public = true
objects_path = "./avatars"
[functions.hook]
verify_jwt = false
"#;
const NOTES: &str = "create table notes (id int primary key);
    alter table notes enable row level security;
    create policy first on notes for select using (id = 1);";
const HOOK: &str = r#"Deno.serve(async (request) => {
  if (request.method === "POST") {
    await fetch(`${Deno.env.get("SUPABASE_URL")}/rest/v1/notes`, {
      method: "POST",
      headers: { apikey: Deno.env.get("SUPABASE_SERVICE_ROLE_KEY"), "content-type": "application/json" },
      body: await request.text(),
    });
  }
  return Response.json(Deno.env.get("GREETING") ?? "unset");
});"#;

/// A repository with a `supabase` directory.
struct SupabaseRepository {
    root: tempfile::TempDir,
    port: PortLease,
    database_port: PortLease,
}

impl SupabaseRepository {
    fn create() -> Self {
        let app = Self {
            root: tempfile::tempdir().unwrap(),
            port: PortLease::take().unwrap(),
            database_port: PortLease::take().unwrap(),
        };
        let database = format!("[db]\nport = {}", app.database_port.port());
        for (file, content) in [
            ("config.toml", &*format!("[api]\nport = {}\n{database}\n{CONFIG}", app.port.port())),
            (".env", "APP_URL=http://localhost:5173"),
            ("migrations/1_notes.sql", NOTES),
            ("seed.sql", "insert into notes values (1);"),
            ("seeds/more.sql", "insert into notes select max(id) + 1 from notes;"),
            ("templates/recovery.html", "<a href=\"{{ .SiteURL }}/reset\">Reset</a>"),
            ("avatars/team/ada.json", "\"Ada\""),
            ("schemas/unrelated.sql", "not SQL"),
        ] {
            app.write(file, content);
        }
        app
    }

    fn add_function(&self) {
        self.write("functions/hook/index.js", HOOK);
        self.write("functions/.env", "GREETING=local");
    }

    fn locate(&self, file: &str) -> PathBuf {
        self.root.path().join(file)
    }

    fn write(&self, file: &str, content: &str) {
        let path = self.locate("supabase").join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Runs a command that must exit with `code`, and returns its standard output and error.
    fn run(&self, args: &[&str], code: i32) -> String {
        let mut command = Command::new(binary().unwrap());
        command.args(args).current_dir(self.root.path()).env_clear();
        let output = process::run(command).unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert_eq!(output.status.code(), Some(code), "{args:?}: {text}");
        text
    }

    /// Starts a command, and returns its output once that contains `expected`.
    async fn spawn(&self, args: &[&str], expected: &str) -> (ChildGuard, String) {
        let log = tempfile::NamedTempFile::new_in(self.root.path()).unwrap().keep().unwrap().1;
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let env = [("AERODB_SERVICE_KEY".to_owned(), CLUSTER_KEY.to_owned())];
        let file = File::create(&log).unwrap();
        let mut command = build_node_command(&binary().unwrap(), &args, &env, file).unwrap();
        command.current_dir(self.root.path());
        let child = ChildGuard(spawn(command).unwrap());
        let read = || async {
            let output = fs::read_to_string(&log)?;
            ensure!(output.contains(expected) && output.ends_with('\n'), "{output}");
            Ok(output)
        };
        (child, wait_until(DEADLINE, expected, read).await.unwrap())
    }

    /// Waits until a command of [`Self::spawn`] has printed `expected`.
    async fn wait_for_output(&self, expected: &str) {
        let look = || async {
            let files = fs::read_dir(self.root.path())?.flatten();
            let logs: String = files.filter_map(|it| fs::read_to_string(it.path()).ok()).collect();
            ensure!(logs.contains(expected), "{logs}");
            Ok(())
        };
        wait_until(DEADLINE, expected, look).await.unwrap();
    }

    async fn start(&self) -> (ChildGuard, String) {
        let (child, output) = self.spawn(&["start"], "Watching for changes.").await;
        assert!(output.contains("The project is applied."), "{output}");
        (child, output)
    }

    /// Returns the process, its client and its messages.
    async fn start_ephemeral(&self) -> (ChildGuard, TestClient, String) {
        let (child, output) = self.spawn(&["dev", "--ephemeral"], "\"service_key\"").await;
        let line = output.lines().find(|line| line.starts_with('{')).unwrap();
        let settings: Value = serde_json::from_str(line).unwrap();
        let (url, key) = (settings["url"].as_str().unwrap(), settings["service_key"].as_str());
        (child, TestClient::new(url, key).unwrap(), output)
    }

    fn connect(&self, key: &str) -> TestClient {
        TestClient::new(format!("http://{}", self.port.addr()), Some(key)).unwrap()
    }
}

async fn list_notes(client: &TestClient) -> Vec<u64> {
    let rows = client.get("/rest/v1/notes?order=id").await.unwrap().ok().unwrap().body;
    rows.as_array().unwrap().iter().map(|row| row["id"].as_u64().unwrap()).collect()
}

async fn count_notes(database_url: &str) -> i64 {
    let (client, connection) =
        tokio_postgres::connect(database_url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client.query_one("select count(*) from notes", &[]).await.unwrap().get(0)
}

async fn wait_for_body(client: &TestClient, path: &str, expected: Value) {
    let look = || async {
        let body = client.get(path).await?.body;
        ensure!(body == expected, "{body}");
        Ok(())
    };
    wait_until(DEADLINE, path, look).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn start_applies_a_supabase_directory_and_reset_keeps_the_keys() {
    let app = SupabaseRepository::create();
    app.add_function();
    let (_session, output) = app.start().await;
    assert!(output.contains("auth.captcha.enabled") && !output.contains("site_url"), "{output}");
    let (visitor, service) = (app.connect(PUBLISHABLE_KEY), app.connect(SECRET_KEY));
    assert_eq!((list_notes(&visitor).await, list_notes(&service).await), (vec![1], vec![1, 2]));
    visitor.get("/admin/project").await.unwrap().expect_status(401).unwrap();
    let variables = app.run(&["status", "-o", "env", "--override-name=auth.anon_key=KEY"], 0);
    let legacy_key = variables.lines().find_map(|line| line.strip_prefix("KEY=")).unwrap();
    assert_eq!(list_notes(&app.connect(legacy_key.trim_matches('"'))).await, [1]);
    let database_url =
        format!("postgresql://postgres:postgres@{}/postgres", app.database_port.addr());
    assert!(output.contains(&database_url), "{output}");
    assert!(variables.contains(&format!("DB_URL=\"{database_url}\"")), "{variables}");
    let anyone = visitor.with_token(None);
    wait_for_body(&anyone, "/storage/v1/object/public/avatars/team/ada.json", json!("Ada")).await;

    let user = json!({ "email": "ada@example.com", "password": "123456" });
    visitor.post("/auth/v1/signup", &user).await.unwrap().ok().unwrap();
    visitor.post("/auth/v1/recover", &user).await.unwrap().ok().unwrap();
    let read_email = || async {
        let emails = service.get("/admin/mails").await?.body.to_string();
        ensure!(emails.contains("Forgot it?") && emails.contains("http://localhost:5173/reset"));
        Ok(())
    };
    wait_until(DEADLINE, "the recovery email", read_email).await.unwrap();

    wait_for_body(&anyone, "/functions/v1/hook", json!("local")).await;
    app.write("functions/.env", "GREETING=saved");
    wait_for_body(&anyone, "/functions/v1/hook", json!("saved")).await;

    // Other commands find the node, and a failed reset keeps the data.
    app.run(&["sql", "insert into notes values (7)"], 0);
    app.write("seeds/more.sql", "insert into missing values (1);");
    app.wait_for_output("more.sql has changed and was not run again").await;
    assert!(app.run(&["db", "reset"], 1).contains("seeds/more.sql"));
    assert_eq!(list_notes(&service).await, [1, 2, 7]);
    assert_eq!(count_notes(&database_url).await, 3);
    app.write("seeds/more.sql", "insert into notes values (3);");
    app.run(&["db", "reset"], 0);
    assert_eq!(list_notes(&service).await, [1, 3]);
    assert_eq!(count_notes(&database_url).await, 2);
    wait_for_body(&anyone, "/functions/v1/hook", json!("saved")).await;

    assert!(app.run(&["start"], 1).contains("already running"));
    app.run(&["stop"], 0);
    app.run(&["status"], 3);
    app.run(&["db", "reset"], 3);
    assert!(app.locate(DATA_DIR).exists());
    app.run(&["stop", "--no-backup"], 0);
    assert!(!app.locate(DATA_DIR).exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_node_admits_only_local_pages_and_calls_only_its_functions() {
    let app = SupabaseRepository::create();
    app.add_function();
    let _session = app.start().await;
    let service = app.connect(SECRET_KEY);
    for path in ["/rest/v1/notes", "/admin/project", "/functions/v1/hook", "/realtime/v1/websocket"]
    {
        for (name, value) in [
            ("origin", "https://app.example"),
            ("origin", "http://localhost.example"),
            ("origin", "null"),
            ("origin", "http://10.0.2.2:3000"),
            ("host", "rebound.example"),
        ] {
            let response = service.request(Method::GET, path).header(name, value).send().await;
            let response = response.unwrap().expect_status(403).unwrap();
            assert_eq!(response.header("access-control-allow-origin"), None, "{path} {value}");
        }
    }
    let origin = "http://localhost:5173";
    let local = service.request(Method::GET, "/admin/project").header("origin", origin);
    let response = local.send().await.unwrap().ok().unwrap();
    assert_eq!(response.header("access-control-allow-origin"), Some(origin));

    // As a browser submits the form of an email link, and a form in a sandboxed frame.
    for (site, is_refused) in [("same-origin", false), ("cross-site", true)] {
        let form = service.request(Method::POST, "/auth/v1/verify").header("origin", "null");
        let response = form.header("sec-fetch-site", site).send().await.unwrap();
        assert_eq!(response.code() == Some("forbidden"), is_refused, "{site}");
    }

    let neighbor = TcpListener::bind("127.0.0.1:0").unwrap();
    neighbor.set_nonblocking(true).unwrap();
    for url in [
        format!("http://host.docker.internal:{}/functions/v1/hook", app.port.port()),
        // Only the public URL, which has 127.0.0.1, leads to the other routes.
        format!("http://{}/rest/v1/notes", app.port.addr()),
        format!("http://localhost:{}/rest/v1/notes", app.port.port()),
        format!("http://{}/functions/v1/hook", neighbor.local_addr().unwrap()),
    ] {
        let call = format!(r#"do $$ begin perform net.http_post('{url}', '{{"id":9}}'); end $$"#);
        app.run(&["sql", &call], 0);
    }
    wait_for_body(&service, "/rest/v1/notes?id=eq.9", json!([{ "id": 9 }])).await;
    let count_refusals = || async {
        let failures = service.get("/admin/sql/failures").await?.body.to_string();
        ensure!(failures.matches("is not a public IP address").count() == 2, "{failures}");
        // The node serves its own URL, but the request carries no rights.
        ensure!(failures.contains("401"), "{failures}");
        Ok(())
    };
    wait_until(DEADLINE, "two refused requests", count_refusals).await.unwrap();
    assert_eq!(neighbor.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_keys_and_seeds_never_reach_a_cluster() {
    let app = SupabaseRepository::create();
    app.add_function();
    let _session = app.start().await;
    app.run(&["backup", "create", "local.backup"], 0);
    let refusal = app.run(&["backup", "restore", "local.backup", "--data-dir=restored"], 2);
    assert!(refusal.contains("local development node"), "{refusal}");
    assert!(app.run(&["deploy", "--yes"], 2).contains("no cluster is specified"));
    let variables: Value = serde_json::from_str(&app.run(&["status", "-o", "json"], 0)).unwrap();
    app.run(&["stop"], 0);

    let peer = PortLease::take().unwrap();
    let (http, peer_addr) =
        (format!("--http-addr={}", app.port.addr()), format!("--peer-addr={}", peer.addr()));
    let peers = format!("--peers=1={}", peer.addr());
    let server = ["server", "--insecure", "--node-id=1", &http, &peer_addr, &peers, "--data-dir"];
    let reused = [&server[..], &[DATA_DIR]].concat();
    assert!(app.run(&reused, 2).contains("belongs to `aerodb start`"));
    fs::write(app.locate("key"), SECRET_KEY).unwrap();
    let with_local_key = [&server[..], &["cluster", "--service-key-file=key"]].concat();
    assert!(app.run(&with_local_key, 2).contains("that key is public"));

    let cluster = app.spawn(&[&server[..], &["cluster"]].concat(), "ready to serve requests").await;
    let service = app.connect(CLUSTER_KEY);
    let url = format!("--url=http://{}", app.port.addr());
    let deploy = ["deploy", &url, "--token", CLUSTER_KEY];
    // Only the development node can do without a restriction.
    assert!(app.run(&deploy, 2).contains("does not support CAPTCHA"));
    app.write("config.toml", &CONFIG.replace("enabled = true", "enabled = false"));
    let preview = app.run(&deploy, 2);
    for change in ["1_notes.sql", "functions/hook", "creating a public bucket", "not confirmed"] {
        assert!(preview.contains(change), "{change}: {preview}");
    }
    service.get("/rest/v1/notes").await.unwrap().expect_status(404).unwrap();
    let deploy = [&deploy[..], &["--yes"]].concat();
    app.run(&deploy, 0);
    assert!(list_notes(&service).await.is_empty());
    wait_for_body(&service.with_token(None), "/functions/v1/hook", json!("unset")).await;
    let project = service.get("/admin/project").await.unwrap().body;
    assert_eq!(project["files"]["buckets/avatars"]["public"], true);
    assert!(!project.to_string().contains("5173"), "{project}");
    let object = service.get("/storage/v1/object/avatars/team/ada.json").await.unwrap();
    assert!(object.ok().is_err());
    for key in ["PUBLISHABLE_KEY", "SECRET_KEY", "ANON_KEY", "SERVICE_ROLE_KEY"] {
        let client = app.connect(variables[key].as_str().unwrap());
        client.get("/rest/v1/notes").await.unwrap().expect_status(401).unwrap();
    }

    // A function keeps the variables that it has in the cluster.
    let env = json!({ "env": { "GREETING": "live" } });
    service.patch("/admin/functions/hook", &env).await.unwrap().ok().unwrap();
    app.write("functions/hook/index.js", &HOOK.replace("Response.json(", "Response.json('2' + "));
    app.run(&deploy, 0);
    wait_for_body(&service, "/functions/v1/hook", json!("2live")).await;

    // Nor do the well-known keys open a cluster's data.
    drop(cluster);
    fs::remove_dir_all(app.locate(DATA_DIR)).unwrap();
    fs::rename(app.locate("cluster"), app.locate(DATA_DIR)).unwrap();
    assert!(app.run(&["start"], 2).contains("was not created by `aerodb start`"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ephemeral_nodes_share_a_cached_state_and_leave_nothing() {
    let app = SupabaseRepository::create();
    let (first, second) = tokio::join!(app.start_ephemeral(), app.start_ephemeral());
    let builds = format!("{}{}", first.2, second.2).matches("applying 1_notes.sql").count();
    assert_eq!(builds, 1);
    first.1.post("/rest/v1/notes", &json!({ "id": 3 })).await.unwrap().ok().unwrap();
    assert_eq!(list_notes(&second.1).await, [1, 2]);
    let with_local_key = second.1.with_token(Some(SECRET_KEY));
    with_local_key.get("/rest/v1/notes").await.unwrap().expect_status(401).unwrap();

    // These are killed, so the next node deletes their directories.
    drop((first, second));
    app.write("seed.sql", "insert into notes values (5);");
    let (mut third, client, _) = app.start_ephemeral().await;
    assert_eq!(list_notes(&client).await, [5, 6]);
    let pid = rustix::process::Pid::from_child(&third.0);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    assert!(third.0.wait().unwrap().success());

    app.write("migrations/2_broken.sql", "alter table missing add column a int;");
    assert!(app.run(&["dev", "--ephemeral"], 1).contains("2_broken.sql"));
    let scratch = fs::read_dir(app.locate("supabase/.temp/aerodb/scratch"));
    assert_eq!(scratch.context("scratch directory").unwrap().count(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_project_of_either_format_starts() {
    for (format, directory) in [("native", "aerodb"), ("supabase", "supabase")] {
        let root = tempfile::tempdir().unwrap();
        let app = SupabaseRepository {
            root,
            port: PortLease::take().unwrap(),
            database_port: PortLease::take().unwrap(),
        };
        app.run(&["init", "--format", format], 0);
        let port = app.port.port().to_string();
        let start = ["start", "--http-port", &port];
        let (_session, output) = app.spawn(&start, "Watching for changes.").await;
        assert!(output.contains("The project is applied."), "{output}");
        assert!(app.run(&["status", "-o", "env"], 0).contains(&port));
        app.run(&["sql", "--local", "select 1"], 0);
        let created = app.run(&["migration", "new", "first"], 0);
        assert!(created.contains(&format!("{directory}/migrations/")), "{created}");
        app.run(&["stop"], 0);
    }
}

/// The file, line and cause of each diagnostic in a section of the report of `aerodb check`.
fn list_diagnostics(output: &str, section: &str) -> Value {
    let mut values = serde_json::Deserializer::from_str(output).into_iter::<Value>();
    let report = values.next().unwrap().unwrap();
    let diagnostics = report[section].as_array().unwrap_or_else(|| panic!("{output}")).iter();
    diagnostics.map(|it| json!([it["file"], it["line"], it["caused_by"]])).collect()
}

#[test]
fn check_reports_every_refusal_including_those_that_depend_on_rows() {
    let app = SupabaseRepository::create();
    app.write(
        "migrations/2_a.sql",
        "begin;
         create function f() returns int language plv8 as 'return 1';
         create cast (text as int) with inout;
         alter table notes add column body text;
         commit;",
    );
    app.write(
        "migrations/3_b.sql",
        "create view bodies as select body from notes;
         create view ones as select f();
         insert into notes values (1);",
    );
    let output = app.run(&["check", "--output", "json"], 1);
    let expected = json!([
        ["2_a.sql", 2, null],
        ["2_a.sql", 3, null],
        ["3_b.sql", 2, "function f"],
        ["seed.sql", 1, null]
    ]);
    assert_eq!(list_diagnostics(&output, "refused"), expected, "{output}");
}

#[test]
fn check_keeps_temporary_tables_until_the_end_of_a_failing_file() {
    let app = SupabaseRepository::create();
    app.write(
        "migrations/2_a.sql",
        "create temp table scratch (id int primary key);
         insert into scratch values (1);
         insert into scratch values (1);
         insert into scratch values (2);",
    );
    app.write("migrations/3_b.sql", "create table scratch (id int primary key);");
    let output = app.run(&["check", "--output", "json"], 1);
    assert_eq!(list_diagnostics(&output, "refused"), json!([["2_a.sql", 3, null]]), "{output}");
    assert!(output.contains("23505"), "{output}");
}

#[test]
fn check_binds_the_statements_that_no_call_reaches() {
    let app = SupabaseRepository::create();
    assert!(app.run(&["check"], 0).contains("The SQL runs unchanged."));
    app.write(
        "migrations/2_a.sql",
        "create table tags (id uuid primary key, label text unique);
         create function f() returns void language plpgsql as $$ declare r record; begin
           for r in select * from tags loop
             if false then perform absent(r.label); end if;
           end loop;
           execute 'select 1 as one' into r;
           perform r.one;
           insert into tags values (null, '') on conflict (label) do nothing;
           perform max(id) from tags;
         end $$;
         create function g() returns trigger language plpgsql as $$ begin
           if tg_table_name = 'tags' then perform old.label; end if;
           update storage.objects set owner = null where name = old.id::text;
           return old;
         end $$;
         create trigger t before delete on tags for each row execute function g();
         create trigger t before delete on notes for each row execute function g();",
    );
    let output = app.run(&["check", "--output", "json"], 1);
    assert_eq!(list_diagnostics(&output, "refused"), json!([]), "{output}");
    let failing = json!([["2_a.sql", 4, null], ["2_a.sql", 13, null]]);
    assert_eq!(list_diagnostics(&output, "failing"), failing, "{output}");
    assert_eq!(list_diagnostics(&output, "warnings"), json!([["2_a.sql", 9, null]]), "{output}");
}
