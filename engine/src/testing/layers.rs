//! Each layer of the engine and of the DDL planner imports only the layers below it. Tests may
//! import any layer.

use std::path::{Path, PathBuf};

/// From the lowest to the highest.
const ENGINE_LAYERS: [&str; 9] =
    ["base", "storage", "document", "catalog", "prepare", "query", "apply", "engine", "decide"];

const DDL_LAYERS: [&str; 11] = [
    "syntax",
    "model",
    "rendering",
    "translation",
    "derivation",
    "system_catalog",
    "commands",
    "planning",
    "migration",
    "export",
    "adoption",
];

/// The files below `directory` that are not tests, each with its depth in the module tree.
fn list_sources(directory: &Path, depth: usize) -> Vec<(PathBuf, usize)> {
    let paths = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let is_test = |path: &PathBuf| path.file_stem().unwrap().to_str().unwrap().ends_with("tests");
    let list = |path: PathBuf| {
        if path.is_dir() {
            return list_sources(&path, depth + 1);
        }
        if path.extension().is_none_or(|extension| extension != "rs") {
            return Vec::new();
        }
        let depth = depth + usize::from(!path.ends_with("mod.rs"));
        vec![(path, depth)]
    };
    paths.filter(|path| !is_test(path)).flat_map(list).collect()
}

/// The first segments of the paths in `code` that start at the crate root.
fn list_imports(code: &str, depth: usize) -> Vec<&str> {
    let root = "super::".repeat(depth);
    let lines = code.lines().take_while(|line| !line.ends_with("mod tests {"));
    let lines = lines.filter(|line| !line.trim_start().starts_with("//"));
    let paths = lines.flat_map(|it| it.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)));
    paths
        .filter_map(|path| path.strip_prefix("crate::").or_else(|| path.strip_prefix(&root)))
        .filter_map(|path| path.split("::").next())
        .collect()
}

#[test]
fn layers_import_only_lower_layers() {
    check_layers("src", &ENGINE_LAYERS, &["lib.rs", "fuzzing.rs", "testing"]);
    check_layers("ddl/src", &DDL_LAYERS, &["lib.rs", "tests"]);
}

fn check_layers(directory: &str, layers: &[&str], other_entries: &[&str]) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    for entry in std::fs::read_dir(&source).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let is_known = layers.iter().chain(other_entries).any(|it| *it == name);
        assert!(is_known, "move {name} into a layer");
    }
    let mut violations = Vec::new();
    for (position, layer) in layers.iter().enumerate() {
        for (path, depth) in list_sources(&source.join(layer), 1) {
            let code = std::fs::read_to_string(&path).unwrap();
            for import in list_imports(&code, depth) {
                // The root's re-exports would hide a layer. Only the `planted!` macro must use one.
                if import != "planted" && !layers[..=position].contains(&import) {
                    violations.push(format!("{}: crate::{import}", path.display()));
                }
            }
        }
    }
    assert!(violations.is_empty(), "imports that do not name a lower layer: {violations:#?}");
}
