//! Tests that each layer of the engine, the SQL interpreter, the DDL planner, `raft` and `api/sql`
//! imports only the layers below it. Test code may import any layer.

use std::path::{Path, PathBuf};

/// The submodules of one module, in layers.
struct LayeredModule {
    /// The source directory of its crate, relative to this crate.
    source: &'static str,
    /// What the paths of its submodules start with, after `crate::`.
    prefix: &'static str,
    /// From the lowest to the highest. The submodules of one layer are separated by spaces.
    layers: &'static [&'static str],
    /// The allowed imports from higher layers, as pairs of importing submodules and imported paths.
    /// Both are lists separated by spaces.
    exceptions: &'static [(&'static str, &'static str)],
}

/// The entries of a directory that belong to no layer.
const UNLAYERED: [&str; 5] = ["lib", "mod", "fuzzing", "testing", "tests"];

const ENGINE: LayeredModule = LayeredModule {
    source: "src",
    prefix: "",
    layers: &[
        "base", "storage", "document", "catalog", "prepare", "query", "apply", "engine", "decide",
    ],
    exceptions: &[],
};

const DDL: LayeredModule = LayeredModule {
    source: "ddl/src",
    prefix: "",
    layers: &[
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
    ],
    exceptions: &[],
};

const SQL: LayeredModule = LayeredModule {
    source: "sql/src",
    prefix: "",
    layers: &["base", "value", "builtins", "syntax", "catalog", "plan", "optimize", "bind", "run"],
    exceptions: &[],
};

const DECIDE: LayeredModule = LayeredModule {
    source: "src",
    prefix: "decide::",
    layers: &[
        "base",
        "conflicts",
        "overlay locks hidden xmin",
        "admission",
        "access write",
        "sql",
        "commands",
        "definitions maintenance",
        "decider detached transactions work_shares",
    ],
    exceptions: &[
        // These add methods to the decider.
        ("locks hidden xmin sql::statistics", "decider::Decider"),
        // The overlay holds the pending state of every layer.
        ("overlay", "admission::sessions::SessionCache sql::OverlaySql"),
        ("overlay", "write::audit write::references"),
        // A command that waits is deferred like an expensive one.
        ("locks xmin", "work_shares::CommandDeferral"),
        // Sequences and reserved revisions are stored like other writes.
        ("locks::admission locks::sequences xmin", "write"),
        // Writes are recursive: they run triggers and policies, and write system documents.
        ("access write::writer", "sql::native sql::source"),
        ("write::audit sql", "commands::system"),
        ("write::writer", "definitions::schema maintenance::snapshots"),
    ],
};

const RAFT: LayeredModule = LayeredModule {
    source: "../raft/src",
    prefix: "",
    layers: &[
        "base",
        "storage",
        "network",
        "leadership messages",
        "read",
        "propose",
        "submit",
        "node members checkpoint integrity",
        "connections upkeep",
        "handle peer_handler",
        "start",
    ],
    exceptions: &[
        // These work on a whole running node.
        ("read::fresh_view read::lease submit", "node::RaftNode node::NodeStorage"),
        ("checkpoint connections::client integrity::restart", "handle::Handle"),
        // Open transactions last as long as the leader's epoch.
        ("propose", "connections::ConnectionHost connections::ConnectionRegistry"),
        // Storage reports corruption.
        ("storage::snapshot::verifier", "integrity"),
    ],
};

const API_SQL: LayeredModule = LayeredModule {
    source: "../api/sql/src",
    prefix: "",
    layers: &[
        "base",
        "catalog",
        "online",
        "sessions",
        "vacuum dump listing",
        "migrations",
        "upgrade",
        "restore",
        "scripts connections",
    ],
    exceptions: &[],
};

fn resolve_directory(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

/// The modules below `directory` that are not tests, each with its path and its source.
fn list_modules(directory: &Path, prefix: &str) -> Vec<(String, String)> {
    let mut modules = Vec::new();
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if name.ends_with("tests") {
            continue;
        }
        if path.is_dir() {
            modules.extend(list_modules(&path, &format!("{prefix}{name}::")));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let module = format!("{prefix}{name}").trim_end_matches("::mod").to_owned();
            modules.push((module, std::fs::read_to_string(&path).unwrap()));
        }
    }
    modules
}

/// Lists the Rust paths in `code`, outside its comments and tests. `a::{b, c}` yields `a::b` and
/// `a::c`.
fn list_paths(code: &str) -> Vec<String> {
    let is_separator = |c: char| !c.is_alphanumeric() && !"_:".contains(c);
    let lines = code.lines().take_while(|line| !line.ends_with("mod tests {"));
    let lines = lines.filter(|line| !line.trim_start().starts_with("//"));
    let mut prefixes: Vec<String> = Vec::new();
    let mut paths = Vec::new();
    for piece in lines.flat_map(|line| line.split_inclusive(is_separator)) {
        let word = piece.trim_end_matches(is_separator);
        let prefix = prefixes.last().map_or("", String::as_str);
        if word.contains("::") || (!prefix.is_empty() && !word.is_empty()) {
            let path = format!("{prefix}{word}");
            if piece.ends_with("::{") {
                prefixes.push(path);
            } else {
                paths.push(path);
            }
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    paths
}

/// Makes a path in `module` relative to the crate root, if it starts with `crate` or `super`.
fn resolve_path(path: &str, module: &str) -> Option<String> {
    if !path.starts_with("super::") {
        return path.strip_prefix("crate::").map(str::to_owned);
    }
    let mut segments: Vec<&str> = module.split("::").collect();
    segments.truncate(segments.len().saturating_sub(path.matches("super::").count()));
    segments.push(path.trim_start_matches("super::"));
    Some(segments.join("::"))
}

/// Whether `path` is, or is inside, one of the space-separated `parents`.
fn is_within(path: &str, parents: &str) -> bool {
    let mut rests = parents.split(' ').filter_map(|parent| path.strip_prefix(parent));
    rests.any(|rest| rest.is_empty() || rest.starts_with("::"))
}

impl LayeredModule {
    fn find_layer(&self, path: &str) -> Option<usize> {
        self.layers.iter().position(|layer| is_within(path, layer))
    }

    fn is_exception(&self, module: &str, import: &str) -> bool {
        self.exceptions.iter().any(|(from, to)| is_within(module, from) && is_within(import, to))
    }

    /// Describes each import that names neither its own layer nor a lower one, and is no exception.
    /// Panics if a module belongs to no layer.
    fn list_violations(&self) -> Vec<String> {
        let directory = resolve_directory(self.source).join(self.prefix.replace("::", "/"));
        let mut violations = Vec::new();
        for (module, code) in list_modules(&directory, "") {
            let Some(layer) = self.find_layer(&module) else {
                let is_known = UNLAYERED.iter().any(|name| is_within(&module, name));
                assert!(is_known, "move {module} of {} into a layer", directory.display());
                continue;
            };
            let full_name = format!("{}{module}", self.prefix);
            for path in list_paths(&code).iter().filter_map(|it| resolve_path(it, &full_name)) {
                let Some(import) = path.strip_prefix(self.prefix) else { continue };
                // An import through a re-export of the root is a violation too, because it hides
                // the layer. The `planted!` macro is exempt, because it can only be imported that
                // way.
                let is_lower = self.find_layer(import).is_some_and(|it| it <= layer);
                if !is_lower && !is_within(import, "planted") && !self.is_exception(&module, import)
                {
                    violations.push(format!("{}: {full_name} imports {path}", self.source));
                }
            }
        }
        violations
    }
}

#[test]
fn layers_import_only_lower_layers() {
    let modules = [ENGINE, DDL, SQL, DECIDE, RAFT, API_SQL];
    let violations: Vec<_> = modules.iter().flat_map(LayeredModule::list_violations).collect();
    assert!(violations.is_empty(), "imports that do not name a lower layer: {violations:#?}");
}

#[test]
fn only_the_syntax_layer_names_sqlparser() {
    for (module, code) in list_modules(&resolve_directory(SQL.source), "") {
        let names_parser = list_paths(&code).iter().any(|path| is_within(path, "sqlparser"));
        assert!(!names_parser || is_within(&module, "syntax"), "{module} names sqlparser");
    }
}
