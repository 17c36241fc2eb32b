//! Commands cannot send escape sequences to the terminal.

use std::path::Path;
use std::process::Command;

use crate::texts::files;

/// Ways to write to the terminal without `src/shared/output`.
const BYPASSES: [&str; 16] = [
    "print!(",
    "println!(",
    "io::stdout",
    "io::stderr",
    "Stdout,",
    "Stderr,",
    "(stdout()",
    "(stderr()",
    " stdout()",
    " stderr()",
    "/dev/tty",
    // Progress bars.
    ".set_message(",
    ".with_message(",
    ".set_prefix(",
    ".with_prefix(",
    ".println(",
];
/// The files that may contain one, and the only code in which they may.
const EXCEPTIONS: [(&str, &str); 3] = [
    ("logs/mod.rs", "io::stderr().is_terminal()"),
    ("logs/mod.rs", ".fmt_fields(SanitizedFields).with_writer(io::stderr)"),
    ("export/file.rs", "fn stdout()"),
];

#[test]
fn only_the_output_module_writes_to_the_terminal() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut paths = Vec::new();
    files(&source, "rs", &mut paths);
    assert!(paths.len() > 100, "the sources are in {}", source.display());
    let mut found = Vec::new();
    for path in paths.iter().filter(|path| !path.starts_with(source.join("shared/output"))) {
        let mut code = std::fs::read_to_string(path).unwrap();
        for (_, allowed) in EXCEPTIONS.iter().filter(|(file, _)| path.ends_with(file)) {
            code = code.replace(allowed, "");
        }
        for (number, line) in (1..).zip(code.lines()) {
            if BYPASSES.iter().any(|bypass| line.contains(bypass)) {
                found.push(format!("{}:{number}: {}", path.display(), line.trim()));
            }
        }
    }
    assert!(found.is_empty(), "use CommandOutput or data_output():\n{}", found.join("\n"));
}

#[test]
fn escape_sequences_in_results_and_errors_are_made_visible() {
    let directory = tempfile::tempdir().unwrap();
    let hostile = "x\u{1b}]0;title\u{7}\u{9b}2J";
    let sql = format!("create table \"{hostile}\" (\"{hostile}.\" int);");
    std::fs::write(directory.path().join("schema.sql"), sql).unwrap();
    // Reserved until the test ends, and never listening.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let missing = format!("{hostile}.sql");
    for arguments in [
        &["move", "schema.sql", "--report"][..],
        &["move", "schema.sql", "--report", "--output", "json"],
        &["move", &missing],
        &["version", hostile],
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_aerodb"))
            .current_dir(directory.path())
            .env_clear()
            .env("AERODB_URL", format!("http://{}", socket.local_addr().unwrap()))
            .args(arguments)
            .output()
            .unwrap();
        let shown = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(shown.contains(r"\u009b2J"), "{arguments:?}: {shown:?}");
        assert!(!shown.contains(['\u{1b}', '\u{7}', '\u{9b}']), "{arguments:?}: {shown:?}");
    }
}
