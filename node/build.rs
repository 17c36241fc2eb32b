//! Passes the commit and the build profile to the binary, compresses the embedded sample data, and
//! lists the pages of the manual. Other crates receive the commit and the manual at run time, so a
//! change to either does not recompile them.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use flate2::Compression;
use flate2::write::GzEncoder;

/// The commit of an archive: `git archive` writes it there.
const ARCHIVED: &str = "commit.txt";
const CITIES: &str = "../deploy/data/cities.jsonl";
const MANUAL: &str = "../docs";

fn main() -> std::io::Result<()> {
    println!("cargo:rerun-if-changed=build.rs");
    println!("cargo:rerun-if-changed={ARCHIVED}");
    let found = of_checkout().or_else(of_archive).unwrap_or_default();
    let (commit, seconds) = found.split_once(' ').unwrap_or_default();
    println!("cargo:rustc-env=AERODB_COMMIT={commit}");
    println!("cargo:rustc-env=AERODB_COMMIT_SECONDS={seconds}");
    println!("cargo:rustc-env=AERODB_PROFILE={}", find_profile().unwrap_or_default());
    println!("cargo:rustc-env=AERODB_OPT_LEVEL={}", std::env::var("OPT_LEVEL").unwrap_or_default());
    println!("cargo:rerun-if-changed={MANUAL}");
    write_manual(&format!("{}/manual.rs", std::env::var("OUT_DIR").unwrap_or_default()))?;
    println!("cargo:rerun-if-changed={CITIES}");
    compress(CITIES, &format!("{}/cities.jsonl.gz", std::env::var("OUT_DIR").unwrap_or_default()))
}

/// Writes an array expression with the path and the content of each page of the manual.
fn write_manual(to: &str) -> std::io::Result<()> {
    let mut pages = Vec::new();
    list_pages("", &mut pages)?;
    pages.sort();
    let include = |page: &String| {
        let file = format!("/{MANUAL}/{page}");
        format!("({page:?}, include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {file:?}))),\n")
    };
    std::fs::write(to, format!("[\n{}]\n", pages.iter().map(include).collect::<String>()))
}

/// Adds the pages and JSON examples below `directory`, which is empty or ends with a slash. Other
/// files are skipped, because running an example leaves its configuration and packages there.
fn list_pages(directory: &str, pages: &mut Vec<String>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(format!("{MANUAL}/{directory}"))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name == "node_modules" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            list_pages(&format!("{directory}{name}/"), pages)?;
        } else if name.ends_with(".md") || (directory == "examples/" && name.ends_with(".json")) {
            pages.push(format!("{directory}{name}"));
        }
    }
    Ok(())
}

/// The name of the Cargo profile. Cargo passes only the profile that it inherits from, so this uses
/// the output directory, `PROFILE/build/PACKAGE/out`.
fn find_profile() -> Option<String> {
    let output = std::env::var("OUT_DIR").ok()?;
    let name = match Path::new(&output).ancestors().nth(3)?.file_name()?.to_str()? {
        "debug" => "dev",
        name => name,
    };
    Some(name.to_owned())
}

/// Compresses a file, unless that was done since it changed.
fn compress(from: &str, to: &str) -> std::io::Result<()> {
    let changed = |path| std::fs::metadata(path).and_then(|file| file.modified());
    let from_changed = changed(from)?;
    if changed(to).is_ok_and(|made| made > from_changed) {
        return Ok(());
    }
    let mut encoder = GzEncoder::new(File::create(to)?, Compression::default());
    std::io::copy(&mut File::open(from)?, &mut encoder)?;
    encoder.finish()?.sync_all()
}

/// The commit of this checkout and its time, in seconds since the epoch.
fn of_checkout() -> Option<String> {
    // A copy without git may lie in the checkout of another project.
    if !git(&["rev-parse", "--show-cdup"])?.is_empty() {
        return None;
    }
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--path-format=absolute", "--git-path", file])?;
        // Cargo takes a file that is missing for changed, each time.
        if Path::new(&path).exists() {
            println!("cargo:rerun-if-changed={path}");
        }
    }
    git(&["log", "-1", "--format=%H %ct"])
}

fn of_archive() -> Option<String> {
    let text = std::fs::read_to_string(ARCHIVED).ok()?;
    let is_written = text.starts_with(|first: char| first.is_ascii_hexdigit());
    is_written.then(|| text.trim().to_owned())
}

/// What git prints at the top of the checkout.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("-C").arg("..").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
