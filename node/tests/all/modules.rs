//! The server and the client tools do not import each other, and shared code imports neither.

use std::path::Path;

use crate::texts::files;

/// Each module tree, and the top-level modules that it must not import.
const FORBIDDEN: [(&str, &[&str]); 3] = [
    ("server", &["tools", "cli"]),
    ("tools", &["server", "cli"]),
    ("shared", &["server", "tools", "cli"]),
];

#[test]
fn server_and_tools_do_not_import_each_other() {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for (tree, modules) in FORBIDDEN {
        let mut paths = Vec::new();
        files(&source.join(tree), "rs", &mut paths);
        assert!(!paths.is_empty(), "no sources in {tree}");
        for path in paths {
            let mut code = std::fs::read_to_string(&path).unwrap();
            if path.ends_with("server/settings.rs") {
                // Its unit tests compare the settings with the real command line.
                code = code.replace("    use crate::cli::AerodbCli;", "");
            }
            let file = path.display();
            assert!(!code.contains("crate::{"), "{file}: write one `use` per module tree");
            for word in code.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':') {
                let segments: Vec<&str> = word.split("::").collect();
                let is_forbidden = |pair: &[&str]| {
                    matches!(pair[0], "crate" | "super") && modules.contains(&pair[1])
                };
                assert!(!segments.windows(2).any(is_forbidden), "{file} imports {word}");
            }
        }
    }
}
