//! JavaScript functions on one AeroDB node, compared with a Node.js server.

use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use cluster_tests::SERVICE_KEY;
use serde_json::json;

use super::rounds::{PeerRun, RowContender};
use super::rows::PeerRow;
use super::targets::HttpQueries;
use super::{AerodbBuild, PeerProduct};
use crate::conda;
use crate::packages::{self, tools_folder};
use crate::product::NodeServer;

const CONSTANT_FUNCTION: &str = r#"Deno.serve(() => new Response("hello\n"));"#;
const READ_FUNCTION: &str = include_str!("read.mjs");
/// Runs a function on Node.js.
const NODE_ADAPTER: &str = include_str!("serve.cjs");
/// What [`READ_FUNCTION`] needs in order to be bundled and run.
const NPM_PACKAGES: [&str; 2] = ["@supabase/supabase-js@2.120.1", "esbuild@0.28.2"];
/// Every response contains this: it is the constant, and the text of the row.
const GREETING: &str = "hello";

pub(super) async fn measure_rows(run: &mut PeerRun<'_>, rows: &[PeerRow]) -> Result<()> {
    let builds = run.args.start_builds(1).await?;
    let project = tools_folder()?.join("functions");
    std::fs::create_dir_all(&project)?;
    for &row in rows {
        let reads_row = row == PeerRow::FunctionRead;
        let (name, source) =
            if reads_row { ("read", READ_FUNCTION) } else { ("constant", CONSTANT_FUNCTION) };
        let file = project.join(format!("{name}.mjs"));
        std::fs::write(&file, source)?;
        let mut search_path = std::env::var_os("PATH").unwrap_or_default();
        if reads_row {
            search_path = prepend_node(&search_path)?;
            install_packages(&project, &search_path)?;
        }
        let path = format!("/functions/v1/{name}");
        let mut contenders = Vec::new();
        for build in &builds {
            let client = build.aerodb.cluster.client(1);
            if reads_row {
                client.post("/admin/collections", &json!({ "name": "notes" })).await?.ok()?;
                client.put("/api/notes/a", &json!({ "text": GREETING })).await?.ok()?;
            }
            deploy_function(build, &file, &search_path)?;
            let body = client.get(&path).await?.ok()?.body.to_string();
            ensure!(body.contains(GREETING), "{}: {path} returned {body}", build.name);
            let target = HttpQueries::build_target(build.aerodb.nodes()?, &path, []);
            let setting = "default settings";
            contenders.push(RowContender::new(build.name, setting, build.aerodb.pids(), target));
        }
        // The server must outlive the measurement.
        let node = if run.args.includes_peer(PeerProduct::Node) {
            let database = reads_row.then_some(&builds[0]);
            Some(start_node(run, &file, database).await?)
        } else {
            None
        };
        if let Some(node) = &node {
            let target = HttpQueries::build_target(vec![node.endpoint()?], "/", []);
            // As for AeroDB, the CPU time includes that of the read.
            let pids = [node.pids(), builds[0].aerodb.pids()].concat();
            contenders.push(RowContender::new(
                "Node.js",
                "one process, no isolation",
                pids,
                target,
            ));
        }
        run.measure_row(row, 1, &contenders)?;
    }
    Ok(())
}

/// Returns `search_path` with Node.js and npm from conda-forge at the front.
fn prepend_node(search_path: &OsStr) -> Result<OsString> {
    let node = conda::NODE.find_or_install()?;
    let directory = node.parent().context("the binary has no parent directory")?;
    let directories = std::iter::once(PathBuf::from(directory));
    Ok(std::env::join_paths(directories.chain(std::env::split_paths(search_path)))?)
}

fn install_packages(project: &Path, search_path: &OsStr) -> Result<()> {
    packages::run(
        Command::new("npm")
            .env("PATH", search_path)
            .args(["install", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"])
            .args(["--no-update-notifier", "--prefix"])
            .arg(project)
            .args(NPM_PACKAGES),
    )?;
    Ok(())
}

/// Deploys with the build's own CLI, so that the function is bundled as it is for its users.
fn deploy_function(build: &AerodbBuild, file: &Path, search_path: &OsStr) -> Result<()> {
    let cluster = &build.aerodb.cluster;
    packages::run(
        Command::new(&build.binary)
            .args(["function", "deploy"])
            .arg(file)
            .env("PATH", search_path)
            .env("AERODB_URL", cluster.node(1).url())
            .env("AERODB_TOKEN", SERVICE_KEY)
            .env("AERODB_STATE_DIR", cluster.folder().join("state")),
    )?;
    Ok(())
}

/// With a `database`, runs the function in `file` against it. Otherwise starts a plain HTTP server
/// that returns a constant, which is the fastest way to do so on Node.js.
async fn start_node(
    run: &mut PeerRun<'_>,
    file: &Path,
    database: Option<&AerodbBuild>,
) -> Result<NodeServer> {
    let node = conda::NODE.find_or_install()?;
    let version = packages::run(Command::new(&node).arg("--version"))?;
    run.report.version("Node.js", version.trim().trim_start_matches('v'));
    let Some(database) = database else { return NodeServer::start(&node).await };
    let env = vec![
        ("FUNCTION_FILE".to_owned(), file.display().to_string()),
        ("SUPABASE_URL".to_owned(), database.aerodb.cluster.node(1).url()),
        ("SUPABASE_SERVICE_ROLE_KEY".to_owned(), SERVICE_KEY.to_owned()),
    ];
    NodeServer::start_script(&node, NODE_ADAPTER, env).await
}
