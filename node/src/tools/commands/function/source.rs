//! The file of a function as it is deployed: TypeScript and packages are bundled first.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use aerodb_file_formats::require_utf8;
use anyhow::Context;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::shared::exit::UserError;
use crate::tools::supabase_config::{FunctionPaths, read_function_paths};

/// The bundler, which runs in Node.js.
const BUNDLE: &str = concat!(
    include_str!("packages.cjs"),
    include_str!("import-map.cjs"),
    include_str!("imports.cjs"),
    include_str!("builtins.cjs"),
    include_str!("source-map.cjs"),
    include_str!("bundle.cjs")
);
/// Files that stand for their folder, as in `supabase/functions/hello/index.ts`.
pub(crate) const INDEX: [&str; 4] = ["index.ts", "index.js", "index.tsx", "index.mjs"];
/// The last statement of every bundle; see `FOOTER` in `bundle.cjs`.
const BUNDLE_FOOTER: &str = "if (__exported?.default) Deno.serve(__exported.default);";

/// A function's file, or the folder that has it as `index.ts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SourceFile {
    pub(crate) path: PathBuf,
    /// The file or directory that was named. `config.toml` can put `path` elsewhere.
    pub(super) origin: PathBuf,
    /// Its name without the extension, or its folder's.
    pub(super) name: String,
    kind: SourceKind,
    /// Replaces the nearest `deno.json` or `import_map.json`.
    import_map: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SourceKind {
    Component,
    JavaScript,
    /// Always bundled.
    TypeScript,
}

/// A function in the form in which a node takes it.
#[derive(Clone)]
pub(crate) struct FunctionArtifact {
    pub(super) content_type: &'static str,
    pub(crate) body: Vec<u8>,
    /// The files that it depends on, including configuration files that do not exist.
    pub(super) files: Vec<PathBuf>,
}

#[derive(Deserialize)]
struct Bundle {
    code: String,
    files: Vec<PathBuf>,
}

impl SourceFile {
    /// `entrypoint` and `import_map` apply if the function is in a `supabase` directory.
    pub(crate) fn find(named: &Path) -> anyhow::Result<Self> {
        let origin = std::path::absolute(named)?;
        let is_index = origin.file_name().is_some_and(|it| INDEX.iter().any(|index| it == *index));
        let directory = if origin.is_file() { origin.parent() } else { Some(&*origin) };
        let directory_name = directory.and_then(Path::file_name).unwrap_or_default();
        let FunctionPaths { entrypoint, import_map } = directory
            .and_then(|it| {
                let key = directory_name.to_string_lossy().to_lowercase();
                read_function_paths(it.parent()?).remove(&key)
            })
            .unwrap_or_default();
        let path = match entrypoint.filter(|_| !origin.is_file()) {
            Some(entrypoint) => entrypoint,
            None if named.is_dir() => find_index(named).ok_or_else(|| {
                UserError::usage(format!("{} has no index.ts or index.js", named.display()))
                    .remedy("specify the function's entry file")
            })?,
            None => named.to_owned(),
        };
        let extension =
            path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
        let kind = match extension {
            "js" | "mjs" => SourceKind::JavaScript,
            "ts" | "mts" | "tsx" | "jsx" => SourceKind::TypeScript,
            "wasm" => SourceKind::Component,
            _ => {
                return Err(UserError::usage(format!(
                    "unsupported file type {}: expected .js, .ts or .wasm",
                    path.display()
                ))
                .why("a function must be JavaScript, TypeScript or a WebAssembly component")
                .into());
            }
        };
        let stem = path.file_stem().filter(|_| path == named && !is_index);
        let name = stem.unwrap_or(directory_name).to_string_lossy().into_owned();
        Ok(Self { path, origin, name, kind, import_map })
    }

    /// Reads the file, and bundles it if it has imports.
    pub(crate) async fn build(&self) -> anyhow::Result<FunctionArtifact> {
        let cannot_read = || format!("cannot read {}", self.path.display());
        let body = std::fs::read(&self.path).with_context(cannot_read)?;
        check_encodings(std::slice::from_ref(&self.path))?;
        let is_whole = match self.kind {
            SourceKind::Component => true,
            SourceKind::JavaScript => !needs_bundling(&body),
            SourceKind::TypeScript => false,
        };
        let content_type =
            if self.kind == SourceKind::Component { "application/wasm" } else { "text/javascript" };
        if is_whole {
            return Ok(FunctionArtifact { content_type, body, files: vec![self.path.clone()] });
        }
        let Bundle { code, files } = bundle(self).await?;
        check_encodings(&files)?;
        Ok(FunctionArtifact { content_type, body: code.into_bytes(), files })
    }
}

/// Refuses source files that are not UTF-8, because the bundler replaces their invalid bytes.
fn check_encodings(files: &[PathBuf]) -> anyhow::Result<()> {
    let is_own_source = |file: &&PathBuf| {
        let extension = file.extension().and_then(|it| it.to_str()).unwrap_or_default();
        matches!(extension, "ts" | "tsx" | "mts" | "js" | "jsx" | "mjs" | "json")
            && file.iter().all(|part| part != "node_modules")
            && file.is_file()
    };
    for file in files.iter().filter(is_own_source) {
        let cannot_read = || format!("cannot read {}", file.display());
        let bytes = std::fs::read(file).with_context(cannot_read)?;
        require_utf8(&bytes).with_context(cannot_read)?;
    }
    Ok(())
}

pub(super) fn find_index(directory: &Path) -> Option<PathBuf> {
    INDEX.iter().map(|name| directory.join(name)).find(|path| path.is_file())
}

/// Whether `code` is the output of the bundler.
pub(crate) fn is_bundle(code: &[u8]) -> bool {
    code.trim_ascii_end().ends_with(BUNDLE_FOOTER.as_bytes())
}

/// Whether JavaScript must be bundled before it is deployed. A bundle is never bundled again,
/// even if a string in it looks like an import.
pub(crate) fn needs_bundling(code: &[u8]) -> bool {
    !is_bundle(code) && has_imports(&String::from_utf8_lossy(code))
}

/// Whether a line imports a module with `import`, `export … from` or `require`.
fn has_imports(source: &str) -> bool {
    let is_import = |line: &str| {
        let line = line.trim_start();
        let rest = line.strip_prefix("import");
        rest.is_some_and(|rest| rest.starts_with([' ', '{', '"', '\'', '*']))
            || ((line.starts_with("export *") || line.starts_with("export {"))
                && line.contains(" from "))
            || (line.starts_with("const ") && line.contains(" = require("))
    };
    source.lines().any(is_import)
}

async fn bundle(source: &SourceFile) -> anyhow::Result<Bundle> {
    let file = &source.path;
    let functions = source.origin.ancestors().find(|it| it.ends_with("supabase/functions"));
    let fallback_map = functions.map(|directory| directory.join("import_map.json"));
    let mut command = Command::new("node");
    // npm expands variables in a project's `.npmrc`, which could send a key to a registry.
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("AERODB_") {
            command.env_remove(name);
        }
    }
    let node = command
        .arg("-")
        .arg(file)
        .arg(source.import_map.clone().unwrap_or_default())
        .arg(fallback_map.unwrap_or_default())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn();
    let mut node = node.map_err(|error| {
        UserError::failed(format!("cannot bundle {}", file.display()))
            .why(format!("imports and TypeScript require Node.js, which failed to start: {error}"))
            .remedy("install Node.js, or deploy a file that is already bundled")
    })?;
    if let Some(mut stdin) = node.stdin.take() {
        stdin.write_all(BUNDLE.as_bytes()).await?;
    }
    let output = node.wait_with_output().await?;
    if !output.status.success() {
        // To the bundler, an imported file in UTF-16 only has a syntax error.
        let failed_files: Vec<PathBuf> = serde_json::from_slice(&output.stdout).unwrap_or_default();
        check_encodings(&failed_files)?;
        let error = UserError::failed(format!("cannot bundle {}", file.display()));
        return Err(error.why(String::from_utf8_lossy(&output.stderr).trim()).into());
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_source_with_imports_is_bundled() {
        assert!(has_imports("// A function.\nimport { z } from \"zod\";\n"));
        assert!(has_imports("  import'./side-effect.js'"));
        assert!(has_imports("const { z } = require(\"zod\");"));
        assert!(has_imports("export { default } from './handler.js';"));
        assert!(BUNDLE.contains(BUNDLE_FOOTER));
        assert!(!needs_bundling(format!("`\nimport a`;\n{BUNDLE_FOOTER}\r\n").as_bytes()));
        assert!(!has_imports("const important = await import(\"x\");\nimportant();\n"));
    }

    #[test]
    fn source_in_another_encoding_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let files = [dir.path().join("index.ts"), dir.path().join("deno.json")];
        std::fs::write(&files[0], "\n'Grüß'").unwrap();
        check_encodings(&files).unwrap();
        std::fs::write(&files[0], b"\n'Gr\xfc\xdf'").unwrap();
        let error = format!("{:#}", check_encodings(&files).unwrap_err());
        assert!(error.contains("index.ts: line 2 is not valid UTF-8"), "{error}");
    }

    #[tokio::test]
    async fn source_in_utf16_is_refused_with_the_cause() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["hello.js", "hello.ts"] {
            for (text, cause) in [("f()", "NUL bytes"), ("\u{feff}f()", "UTF-16LE")] {
                let path = dir.path().join(name);
                let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
                std::fs::write(&path, bytes).unwrap();
                let source = SourceFile::find(&path).unwrap();
                let error = format!("{:#}", source.build().await.err().unwrap());
                assert!(error.contains(name) && error.contains(cause), "{error}");
            }
        }
    }

    #[test]
    fn a_function_in_a_folder_has_the_name_of_the_folder() {
        let dir = tempfile::tempdir().unwrap();
        let hello = dir.path().join("hello");
        std::fs::create_dir(&hello).unwrap();
        assert!(SourceFile::find(&hello).unwrap_err().to_string().contains("no index.ts"));
        std::fs::write(hello.join("index.ts"), "").unwrap();
        assert_eq!(SourceFile::find(&hello).unwrap().name, "hello");
        assert_eq!(SourceFile::find(&hello.join("index.ts")).unwrap().name, "hello");
        assert_eq!(SourceFile::find(Path::new("a/count.wasm")).unwrap().name, "count");
        assert!(SourceFile::find(Path::new("a/count.py")).is_err());
    }
}
