//! `aerodb init`, `aerodb dev --project`, and the shop that the manual's recipes build with them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::bail;
use cluster_tests::process::{self, build_node_command};
use cluster_tests::{ChildGuard, PortLease, TestClient, binary, skip_test, spawn, wait_until};
use serde_json::{Value, json};

const RECIPES: &str = include_str!("../../../docs/guides/recipes.md");
const APPLIED: &str = "The project is applied.";
/// What the node prints after each attempt to apply the project.
const WATCHING: &str = "Watching for changes.";
/// The first JavaScript function compiles the JavaScript engine.
const APPLY_WITHIN: Duration = Duration::from_secs(400);

/// The directory of an app, with a project from `aerodb init`.
struct AppWorkspace {
    /// Declared first, so that the node exits before its directory is deleted.
    node: Option<ChildGuard>,
    root: tempfile::TempDir,
    ports: [PortLease; 2],
    /// How much of the node's output has been consumed.
    output_bytes: usize,
}

impl AppWorkspace {
    fn init() -> Self {
        let ports = [PortLease::take().unwrap(), PortLease::take().unwrap()];
        let app = Self { node: None, root: tempfile::tempdir().unwrap(), ports, output_bytes: 0 };
        app.run(&binary().unwrap(), &["init"], &[]);
        app
    }

    fn locate(&self, file: &str) -> PathBuf {
        self.root.path().join(file)
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.locate(file)).unwrap()
    }

    fn write(&self, file: &str, content: &str) {
        let path = self.locate(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Runs a command that must succeed.
    fn run(&self, executable: &Path, args: &[&str], variables: &[(&str, &str)]) {
        let mut command = Command::new(executable);
        command.args(args).current_dir(self.root.path()).env_clear();
        let mut path = binary().unwrap().parent().unwrap().as_os_str().to_owned();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        command.env("PATH", path).envs(variables.iter().copied());
        let output = process::run(command).unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success(), "{} {args:?}: {text}", executable.display());
    }

    /// Starts or restarts the node, and returns its output until the project is applied.
    async fn start(&mut self, flags: &[&str]) -> String {
        self.node = None;
        let mut args = vec![
            "dev".to_owned(),
            "--project=aerodb".to_owned(),
            format!("--http-port={}", self.ports[0].port()),
            format!("--peer-port={}", self.ports[1].port()),
        ];
        args.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let log = File::create(self.locate("node.log")).unwrap();
        let mut command = build_node_command(&binary().unwrap(), &args, &[], log).unwrap();
        command.current_dir(self.root.path());
        (self.node, self.output_bytes) = (Some(ChildGuard(spawn(command).unwrap())), 0);
        self.expect_attempt(APPLIED).await
    }

    async fn save(&mut self, file: &str, content: &str, expected: &str) {
        self.write(file, content);
        self.expect_attempt(expected).await;
    }

    /// Waits for the next attempt to apply the project, whose output must contain `expected`.
    async fn expect_attempt(&mut self, expected: &str) -> String {
        let (log, start) = (&self.locate("node.log"), self.output_bytes);
        let look = || async move {
            let output = fs::read_to_string(log)?.split_off(start);
            let Some(end) = output.find(WATCHING) else { bail!("{output}") };
            Ok(output[..end + WATCHING.len()].to_owned())
        };
        let output = wait_until(APPLY_WITHIN, "the project to be applied", look).await.unwrap();
        assert!(output.contains(expected), "expected {expected:?} in:\n{output}");
        self.output_bytes += output.len();
        output
    }

    fn format_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports[0].port())
    }

    fn connect(&self) -> TestClient {
        TestClient::new(self.format_url(), Some(&self.read("aerodb/.data/service-key"))).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_applies_saved_files_and_refuses_unconfirmed_losses() {
    const TAGS: &str = "aerodb/collections/tags.json";
    const INDEXED: &str = r#"{"indexes":[{"name":"label","fields":["label"]}]}"#;
    const INDEX: &str = "/admin/collections/tags/indexes/label";
    let mut app = AppWorkspace::init();
    let settings: Value = serde_json::from_str(&app.read(".vscode/settings.json")).unwrap();
    let schema = app.read(settings["json.schemas"][0]["url"].as_str().unwrap());
    assert!(schema.contains("\"indexes\""), "{schema}");
    app.start(&[]).await;
    let client = app.connect();

    let notes = "create table notes (id int primary key, body text default 'hello');";
    app.save("aerodb/migrations/1_notes.sql", "-- To be written.", APPLIED).await;
    app.save("aerodb/migrations/1_notes.sql", notes, APPLIED).await;
    assert!(app.read("aerodb/database.types.ts").contains("body: string | null"));
    app.save("aerodb/seed.sql", "insert into notes (id) values (1);", APPLIED).await;
    let seed = "insert into notes (id) values (1), (2) on conflict do nothing;";
    app.save("aerodb/seed.sql", seed, "was not run again").await;

    app.save(TAGS, r#"{"indices":[]}"#, TAGS).await;
    app.save(TAGS, INDEXED, APPLIED).await;
    app.save(TAGS, "{}", "not confirmed").await;
    let drop_body = "alter table notes drop column body;";
    app.save("aerodb/migrations/2_body.sql", drop_body, "column body of notes").await;
    assert_eq!(client.query_rows("select * from notes").await.unwrap(), json!([[1, "hello"]]));
    client.get(INDEX).await.unwrap().ok().unwrap();

    app.write("aerodb/settings/auth.json", r#"{"smtp_url":"smtp://127.0.0.1:1"}"#);
    app.start(&["--yes", "--delete"]).await;
    let client = app.connect();
    let rows = client.query_rows("select * from notes order by id").await.unwrap();
    assert_eq!(rows, json!([[1], [2]]));
    client.get(INDEX).await.unwrap().expect_status(404).unwrap();
    let project = client.get("/admin/project").await.unwrap().body;
    assert_eq!(project["files"]["settings/auth"]["smtp_url"], "keep:");
}

/// A fenced code block of the manual.
struct CodeBlock<'a> {
    /// The path that ends the preceding paragraph. Shell commands have none.
    file: Option<&'a str>,
    code: &'a str,
}

fn extract_blocks(page: &str) -> Vec<CodeBlock<'_>> {
    let parts: Vec<&str> = page.split("```").collect();
    let mut blocks = Vec::new();
    for [prose, block] in parts.as_chunks::<2>().0 {
        let (language, code) = block.split_once('\n').unwrap();
        let file = prose.trim_end().strip_suffix("`:").and_then(|rest| rest.rsplit('`').next());
        assert_eq!(file.is_none(), language == "sh", "only commands have no path:\n{code}");
        blocks.push(CodeBlock { file, code });
    }
    blocks
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recipes_build_a_shop_that_compiles_and_enforces_its_rules() {
    let packages = std::env::var_os("AERODB_NPM").map(|npm| Path::new(&npm).join("node_modules"));
    let Some(packages) = packages.filter(|packages| packages.join("typescript").is_dir()) else {
        return skip_test("TypeScript is not installed in AERODB_NPM; run deploy/test");
    };
    let (mut app, mut commands) = (AppWorkspace::init(), Vec::new());
    for CodeBlock { file, code } in extract_blocks(RECIPES) {
        match file {
            Some(file) => app.write(file, code),
            None => commands.push(code),
        }
    }
    let [setup, appoint_manager] = commands[..] else { panic!("untested commands: {commands:?}") };
    // This test runs the equivalent, with installed packages and free ports.
    assert_eq!(setup, "npm install @supabase/supabase-js\naerodb init\naerodb start\n");
    std::os::unix::fs::symlink(&packages, app.locate("node_modules")).unwrap();
    let output = app.start(&[]).await;
    let call = output.split_once("createClient(").unwrap().1;
    let publishable_key = call.split('"').nth(3).unwrap();

    app.write("src/recipes.ts", include_str!("clients/recipes.ts"));
    let options = json!({
        "noEmit": true, "target": "es2022", "module": "esnext", "moduleResolution": "bundler",
        "allowImportingTsExtensions": true, "skipLibCheck": true, "types": ["node"],
    });
    app.write(
        "tsconfig.json",
        &json!({ "compilerOptions": options, "include": ["src"] }).to_string(),
    );
    app.run(&packages.join(".bin/tsc"), &["--strict"], &[]);
    let bundle = [
        "src/recipes.ts",
        "--bundle",
        "--platform=node",
        "--packages=external",
        "--outfile=recipes.cjs",
    ];
    app.run(&packages.join(".bin/esbuild"), &bundle, &[]);
    let (url, service_key) = (app.format_url(), app.read("aerodb/.data/service-key"));
    let variables = [
        ("AERODB_URL", url.as_str()),
        ("AERODB_TOKEN", service_key.as_str()),
        ("PUBLISHABLE_KEY", publishable_key),
        ("APPOINT_MANAGER", appoint_manager),
    ];
    app.run(Path::new("node"), &["recipes.cjs"], &variables);
}
