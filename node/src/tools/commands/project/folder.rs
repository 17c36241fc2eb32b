//! A project directory: `KIND/NAME.json` for each resource, the code of a function beside its file,
//! and SQL definitions in `sql/NAME.sql`.
//!
//! JSON, because it is what the API takes and shows: a part of a file can be sent as it is, and the
//! pages about each thing explain its members. Members stand in the order of the alphabet, each on
//! a line of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;

use super::file_names::file_name;
use super::read::{
    DIRECTORY, FoundFile, TOOL_FILES, choose_ending, entries, files_of, is_foreign, misplaced,
    read_json, unreadable,
};
use crate::shared::dev_project::{CONFIG_FILES, PROJECT_MARKER as MARKER, ProjectLayout};
use crate::shared::exit::UserError;
use crate::tools::commands::function::list_function_directories;
use crate::tools::commands::function::source::{SourceFile, is_bundle, needs_bundling};
use crate::tools::commands::sql::has_statements;
use crate::tools::commands::text;

/// Files as the API has them: `KIND/NAME` and the value.
pub(super) type SetupFiles = BTreeMap<String, Value>;

/// Folders of a project.
pub(super) const KINDS: [&str; 12] = [
    "alert_receivers",
    "alert_rules",
    "buckets",
    "collections",
    "functions",
    "policies",
    "queries",
    "rate_limits",
    "settings",
    SQL,
    "topics",
    "webhooks",
];
pub(super) const FUNCTIONS: &str = "functions";
pub(super) const SQL: &str = "sql";
pub(super) const MIGRATIONS: &str = "migrations";
pub(super) const SEED_FILE: &str = "seed.sql";
pub(super) const TYPES_FILE: &str = "database.types.ts";
/// The entries that `aerodb dev` and `aerodb migration` use, and a push does not.
const DEVELOPMENT_FILES: [&str; 3] = [MIGRATIONS, SEED_FILE, TYPES_FILE];
/// The field with which a file names its JSON Schema. It is not sent to the cluster.
const SCHEMA_LINK: &str = "$schema";
pub(super) const FORMAT: u64 = 1;

/// The folder of a project.
pub(super) struct ProjectFolder {
    path: PathBuf,
    /// The files of things that it has, and the names of these.
    found: Vec<FoundFile>,
    /// Whether `migrations/` has SQL files. They then define all SQL, in place of `sql/`.
    pub(super) has_migrations: bool,
    layout: ProjectLayout,
}

/// The code of a function, as it is deployed.
#[derive(Clone)]
pub(super) struct FunctionSource {
    pub(super) is_component: bool,
    pub(super) code: Bytes,
}

/// What a pull has changed in the folder.
#[derive(Serialize)]
pub(super) struct PulledFiles {
    files: usize,
    written: Vec<String>,
    removed: Vec<String>,
    /// Function source that was left unchanged although the cluster may not run it.
    pub(super) kept: Vec<KeptSource>,
}

/// A source file that does not match the cluster after a pull.
#[derive(Serialize)]
pub(super) struct KeptSource {
    pub(super) file: String,
    pub(super) reason: String,
}

/// The file that holds a function's code.
pub(super) struct LocalCode {
    pub(super) path: PathBuf,
    /// The content of the file, which is not bundled yet.
    pub(super) content: FunctionSource,
    /// Whether the file is source that a pull cannot recover from the deployed code.
    pub(super) is_source: bool,
}

impl LocalCode {
    /// The code to deploy. `deployed` is the digest of the code that the cluster has.
    pub(super) async fn build(&self, deployed: &Value) -> anyhow::Result<FunctionSource> {
        let content = self.content.clone().with_lines_for(deployed);
        if !self.is_source || *deployed == *content.digest() {
            return Ok(content);
        }
        let code = SourceFile::find(&self.path)?.build().await?.body.into();
        Ok(FunctionSource { is_component: false, code }.with_lines_for(deployed))
    }

    /// Whether replacing the file with `deployed` would overwrite handwritten code with a bundle.
    pub(super) fn is_lost_by(&self, deployed: &FunctionSource) -> bool {
        !self.content.is_component && !is_bundle(&self.content.code) && is_bundle(&deployed.code)
    }
}

impl FunctionSource {
    /// The BLAKE3 digest.
    pub(super) fn digest(&self) -> String {
        blake3::hash(&self.code).to_hex().to_string()
    }

    fn ending(&self) -> &'static str {
        if self.is_component { "wasm" } else { "js" }
    }

    /// The code as a push sends it. Git may have changed the ends of lines on Windows: they are as
    /// they were, unless the cluster has the others. `known` is the digest of what it has.
    fn with_lines_for(self, known: &Value) -> Self {
        match self.with_unix_lines() {
            Some(unix) if *known != *self.digest() => unix,
            _ => self,
        }
    }

    fn with_unix_lines(&self) -> Option<Self> {
        let text = std::str::from_utf8(&self.code).ok().filter(|text| text.contains("\r\n"))?;
        let code = text.replace("\r\n", "\n").into();
        (!self.is_component).then_some(Self { is_component: false, code })
    }
}

impl PulledFiles {
    pub(super) fn text(&self, folder: &Path) -> String {
        let lines = |what: &str, files: &[String]| {
            files.iter().map(|file| format!("{what} {file}\n")).collect::<String>()
        };
        format!(
            "{}{}{} has {} files, {} of them new or changed",
            lines("wrote  ", &self.written),
            lines("removed", &self.removed),
            folder.display(),
            self.files,
            self.written.len(),
        )
    }
}

impl ProjectFolder {
    /// The folder for a pull: a project, an empty folder, or none yet.
    pub(super) fn prepare(path: &Path) -> Result<Self, UserError> {
        let is_empty = match fs::read_dir(path) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => return Err(unreadable(path, &error)),
        };
        match is_empty {
            true => Ok(Self {
                path: path.to_owned(),
                found: Vec::new(),
                has_migrations: false,
                layout: ProjectLayout::Native,
            }),
            false => Self::open(path),
        }
    }

    /// The folder of a project.
    pub(super) fn open(path: &Path) -> Result<Self, UserError> {
        let marker = path.join(MARKER);
        fs::metadata(&marker).map_err(|error| {
            UserError::usage(format!("{} is not a project directory", path.display()))
                .why(format!("{}: {error}", marker.display()))
                .remedy(
                    "specify another directory, or create a project with `aerodb init` or `aerodb \
                     project pull`",
                )
        })?;
        let format = read_json(&marker)?["format"].as_u64();
        if format != Some(FORMAT) {
            return Err(UserError::usage(format!(
                "{} has an unsupported format",
                marker.display()
            ))
            .why(format!("this version of aerodb reads format {FORMAT}"))
            .remedy("upgrade aerodb, or pull into an empty directory"));
        }
        let mut found = Vec::new();
        for (entry, name) in entries(path)? {
            let is_listed = TOOL_FILES
                .iter()
                .chain(&DEVELOPMENT_FILES)
                .chain(&CONFIG_FILES)
                .any(|it| *it == name);
            if name == MARKER || is_foreign(&name) || is_listed {
                continue;
            }
            match KINDS.into_iter().find(|kind| *kind == name).filter(|_| entry.is_dir()) {
                Some(kind) => found.extend(files_of(kind, &entry)?),
                None => {
                    return Err(misplaced(&entry, &name, KINDS.into_iter().chain([MIGRATIONS])));
                }
            }
        }
        let migrations = path.join(MIGRATIONS);
        let is_script = |(_, name): &(PathBuf, String)| name.to_ascii_lowercase().ends_with(".sql");
        let has_migrations = migrations.is_dir() && entries(&migrations)?.iter().any(is_script);
        let folder =
            Self { path: path.to_owned(), found, has_migrations, layout: ProjectLayout::Native };
        folder.check_twins()?;
        folder.check_sql_source()?;
        Ok(folder)
    }

    /// The functions of a `supabase` directory, whose settings are in `config.toml`. Its SQL is
    /// always in migrations.
    pub(super) fn open_supabase(path: &Path) -> anyhow::Result<Self> {
        let mut found = Vec::new();
        for (name, directory) in list_function_directories(&path.join(FUNCTIONS))? {
            let path = SourceFile::find(&directory)?.path;
            found.push(FoundFile { kind: FUNCTIONS, name, ending: DIRECTORY, path });
        }
        Ok(Self {
            path: path.to_owned(),
            found,
            has_migrations: true,
            layout: ProjectLayout::Supabase,
        })
    }

    /// Refuses definitions in `sql/` next to migrations: a push would undo what they have added.
    fn check_sql_source(&self) -> Result<(), UserError> {
        for file in self.found.iter().filter(|file| self.has_migrations && file.kind == SQL) {
            if has_statements(&text::read(&file.path)?) {
                return Err(UserError::usage("a project cannot use both sql/ and migrations/")
                    .why(format!("pushing {} would undo the migrations", file.path.display()))
                    .remedy(
                        "move the statements in sql/ into a migration, or remove migrations/",
                    ));
            }
        }
        Ok(())
    }

    /// Refuses two files for one thing, and code without a file.
    fn check_twins(&self) -> Result<(), UserError> {
        let mut known: BTreeMap<(&str, &str, bool), &FoundFile> = BTreeMap::new();
        for file in &self.found {
            let is_code = file.ending != "json";
            if let Some(other) = known.insert((file.kind, &*file.name, is_code), file) {
                let (one, other) = (file.path.display(), other.path.display());
                return Err(UserError::usage(format!(
                    "{one} and {other} define the same resource"
                ))
                .remedy("remove one of them"));
            }
        }
        let lonely = known.iter().find(|((kind, name, is_code), _)| {
            *kind == FUNCTIONS && !known.contains_key(&(*kind, *name, !is_code))
        });
        match lonely {
            Some(((_, name, is_code), file)) => {
                let (missing, remedy) = if *is_code {
                    ("settings", format!("create {name}.json, or move shared modules to _shared/"))
                } else {
                    ("code", format!("create {name}.ts, {name}/index.ts, {name}.js or {name}.wasm"))
                };
                Err(UserError::usage(format!(
                    "{} is missing its companion file",
                    file.path.display()
                ))
                .why(format!("function {name} has no file for its {missing}"))
                .remedy(remedy))
            }
            None => Ok(()),
        }
    }

    /// The code of a function, if the folder has it.
    pub(super) fn read_code(&self, function: &str) -> Result<Option<LocalCode>, UserError> {
        let is_it = |file: &&FoundFile| {
            (file.kind, &*file.name) == (FUNCTIONS, function) && file.ending != "json"
        };
        let Some(file) = self.found.iter().find(is_it) else { return Ok(None) };
        let code = fs::read(&file.path).map_err(|error| unreadable(&file.path, &error))?;
        let is_component = file.ending == "wasm";
        let is_source = !is_component && (file.ending != "js" || needs_bundling(&code));
        let content = FunctionSource { is_component, code: code.into() };
        // `config.toml` configures the bundler by the function's directory.
        let path = match self.layout {
            ProjectLayout::Native => file.path.clone(),
            ProjectLayout::Supabase => self.path.join(FUNCTIONS).join(function),
        };
        Ok(Some(LocalCode { path, content, is_source }))
    }

    /// The names of the functions in the directory.
    pub(super) fn list_functions(&self) -> impl Iterator<Item = &str> {
        let code = self.found.iter().filter(|file| file.kind == FUNCTIONS && file.ending != "json");
        code.map(|file| file.name.as_str())
    }

    /// All files, as the API takes them but for the code of functions.
    pub(super) fn files(&self) -> Result<SetupFiles, UserError> {
        let definitions = self.found.iter().filter(|file| file.ending == choose_ending(file.kind));
        definitions
            .map(|file| {
                let content = if file.kind == SQL {
                    text::read(&file.path)?.into()
                } else {
                    let mut content = read_json(&file.path)?;
                    if let Some(members) = content.as_object_mut() {
                        members.remove(SCHEMA_LINK);
                    }
                    content
                };
                Ok((format!("{}/{}", file.kind, file.name), content))
            })
            .collect()
    }

    /// Where a file of the API is in this folder, for messages.
    pub(super) fn place(&self, file: &str) -> String {
        let is_it = |found: &&FoundFile| {
            found.ending == choose_ending(found.kind)
                && file == format!("{}/{}", found.kind, found.name)
        };
        let found = self.found.iter().find(is_it);
        found.map_or_else(|| file.to_owned(), |found| found.path.display().to_string())
    }

    /// Writes the cluster's files and removes those of resources that it does not have. The code of
    /// the functions in `preserved` is left unchanged, and their settings are not removed.
    pub(super) fn write(
        &self,
        setup: &SetupFiles,
        sources: &[(String, FunctionSource)],
        preserved: &[String],
    ) -> Result<PulledFiles, UserError> {
        let mut taken: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        let marker = serde_json::json!({ "format": FORMAT });
        let mut files: BTreeMap<PathBuf, Bytes> =
            [(self.path.join(MARKER), pretty(&marker))].into();
        for (file, value) in setup {
            let (kind, name) = file.split_once('/').unwrap_or((file, ""));
            if !KINDS.contains(&kind) || name.is_empty() {
                return Err(UserError::usage(format!(
                    "the cluster returned an unknown project file {file:?}"
                ))
                .why("this version of aerodb does not support that resource type")
                .remedy("use the same version of aerodb as the cluster"));
            }
            let path = self.path.join(kind);
            let stem = file_name(name, taken.entry(kind).or_default());
            if let (SQL, Some(script)) = (kind, value.as_str()) {
                files.insert(path.join(format!("{stem}.sql")), script.to_owned().into());
                continue;
            }
            let mut value = value.clone();
            if kind == FUNCTIONS
                && let Some(members) = value.as_object_mut()
            {
                // The code itself is beside it.
                members.remove("code");
            }
            let target = path.join(format!("{stem}.json"));
            if let (Some(members), Some(link)) = (value.as_object_mut(), read_schema_link(&target))
            {
                members.insert(SCHEMA_LINK.to_owned(), link);
            }
            files.insert(target, pretty(&value));
            if let Some((_, source)) =
                sources.iter().find(|(function, _)| kind == FUNCTIONS && function == name)
            {
                files.insert(path.join(format!("{stem}.{}", source.ending())), source.code.clone());
            }
        }
        let mut pulled = PulledFiles {
            files: files.len(),
            written: Vec::new(),
            removed: Vec::new(),
            kept: Vec::new(),
        };
        let is_preserved = |old: &FoundFile| {
            let is_rewritten =
                old.ending == "json" && setup.contains_key(&format!("{FUNCTIONS}/{}", old.name));
            old.kind == FUNCTIONS && preserved.contains(&old.name) && !is_rewritten
        };
        // Remove first, because a name in another letter case may be the same file.
        for old in
            self.found.iter().filter(|old| !files.contains_key(&old.path) && !is_preserved(old))
        {
            fs::remove_file(&old.path).map_err(|error| unwritable(&old.path, &error))?;
            pulled.removed.push(self.relative(&old.path));
        }
        for (path, content) in &files {
            if write_if_changed(path, content)? {
                pulled.written.push(self.relative(path));
            }
        }
        Ok(pulled)
    }

    pub(super) fn relative(&self, path: &Path) -> String {
        path.strip_prefix(&self.path).unwrap_or(path).display().to_string()
    }
}

/// Whether `file`, a path of the API, holds SQL definitions.
pub(super) fn is_sql_file(file: &str) -> bool {
    file.split_once('/').is_some_and(|(kind, _)| kind == SQL)
}

fn read_schema_link(path: &Path) -> Option<Value> {
    read_json(path).ok()?.get(SCHEMA_LINK).cloned()
}

/// Writes a file unless it has this content. Returns whether it did.
pub(super) fn write_if_changed(path: &Path, content: &[u8]) -> Result<bool, UserError> {
    if fs::read(path).is_ok_and(|known| known == content) {
        return Ok(false);
    }
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent).map_err(|error| unwritable(parent, &error))?;
    }
    fs::write(path, content).map_err(|error| unwritable(path, &error))?;
    Ok(true)
}

pub(super) fn pretty(value: &Value) -> Bytes {
    // A value has no keys that JSON lacks.
    let mut text = serde_json::to_string_pretty(value).unwrap_or_default();
    text.push('\n');
    text.into()
}

pub(super) fn unwritable(path: &Path, error: &io::Error) -> UserError {
    UserError::failed(format!("cannot write {}", path.display())).why(error.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn setup() -> (SetupFiles, Vec<(String, FunctionSource)>) {
        let code = json!({ "kind": "javascript", "digest": "d" });
        let files = [
            ("collections/notes".to_owned(), json!({ "full_scans": true })),
            ("functions/hello".to_owned(), json!({ "access": "key", "code": code })),
        ];
        let source = FunctionSource { is_component: false, code: "Deno.serve()\n".into() };
        (files.into(), vec![("hello".to_owned(), source)])
    }

    #[test]
    fn second_pull_writes_only_what_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("setup");
        let (mut files, sources) = setup();
        let first = ProjectFolder::prepare(&path).unwrap().write(&files, &sources, &[]).unwrap();
        assert_eq!((first.files, first.written.len()), (4, 4));
        let folder = ProjectFolder::prepare(&path).unwrap();
        assert_eq!(folder.files().unwrap()["functions/hello"], json!({ "access": "key" }));
        assert_eq!(
            folder.read_code("hello").unwrap().unwrap().content.digest(),
            sources[0].1.digest()
        );
        files.remove("functions/hello");
        files.insert("collections/notes".to_owned(), json!({ "full_scans": false }));
        let second = folder.write(&files, &[], &[]).unwrap();
        assert_eq!(second.written, ["collections/notes.json"]);
        assert_eq!(second.removed, ["functions/hello.js", "functions/hello.json"]);
        files.insert("../notes".to_owned(), json!({}));
        assert!(folder.write(&files, &[], &[]).is_err(), "no file outside of the folder");
    }

    #[test]
    fn wrong_files_are_named() {
        let dir = tempfile::tempdir().unwrap();
        let (files, sources) = setup();
        ProjectFolder::prepare(dir.path()).unwrap().write(&files, &sources, &[]).unwrap();
        let error_with = |file: &str, content: &str| {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, content).unwrap();
            let read = ProjectFolder::open(dir.path()).and_then(|folder| folder.files());
            fs::remove_file(&path).unwrap();
            let _ = fs::remove_dir(path.parent().unwrap());
            read.map(drop).map_err(|error| error.to_string())
        };
        for (file, content, expected) in [
            ("queries/a.json", "{\r\n  \"a\": 1,\r\n  \"a\": 2\r\n}", "line 3"),
            ("queries/a.JSON", "{}", "rename it to a.json"),
            ("queries/a.txt", "", "rename it to a.json"),
            ("Queries/a.json", "{}", "rename it to queries"),
            ("colections/a.json", "{}", "not a valid project file"),
            ("functions/b.json", "{}", "missing its companion file"),
            ("functions/hello.wasm", "", "the same resource"),
            ("functions/hello/index.ts", "", "the same resource"),
            ("functions/b/index.ts", "", "create b.json"),
            ("collections/%6Eotes.json", "{}", "the same resource"),
        ] {
            let error = error_with(file, content).unwrap_err();
            assert!(error.contains(expected), "{file}: {error}");
        }
        assert_eq!(error_with("queries/a.json", "\u{feff}{\r\n}\r\n"), Ok(()));
        for file in
            ["README.md", "package.json", "functions/_shared/index.ts", "functions/lib/a.ts"]
        {
            assert_eq!(error_with(file, "{}"), Ok(()), "{file}");
        }
        let other = tempfile::tempdir().unwrap();
        fs::write(other.path().join("index.ts"), "").unwrap();
        assert!(ProjectFolder::prepare(other.path()).is_err(), "a pull removes nothing there");
    }

    #[test]
    fn schema_links_stay_in_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let (files, sources) = setup();
        ProjectFolder::prepare(dir.path()).unwrap().write(&files, &sources, &[]).unwrap();
        let path = dir.path().join("collections/notes.json");
        fs::write(&path, r#"{"$schema":"../.schemas/collections.json"}"#).unwrap();
        let folder = ProjectFolder::open(dir.path()).unwrap();
        assert_eq!(folder.files().unwrap()["collections/notes"], json!({}));
        folder.write(&files, &sources, &[]).unwrap();
        assert_eq!(read_schema_link(&path), Some(json!("../.schemas/collections.json")));
    }

    #[test]
    fn migrations_exclude_sql_definitions() {
        let dir = tempfile::tempdir().unwrap();
        let write = |file: &str, content: &str| {
            write_if_changed(&dir.path().join(file), content.as_bytes()).unwrap();
        };
        write(MARKER, r#"{"format":1}"#);
        write("sql/_definitions.sql", "-- Nothing yet.");
        write("migrations/1_notes.sql", "create table notes (id int primary key);");
        assert!(ProjectFolder::open(dir.path()).unwrap().has_migrations);
        write("sql/tags.sql", "create table tags (id int primary key);");
        let error = ProjectFolder::open(dir.path()).map(drop).unwrap_err().to_string();
        assert!(error.contains("both sql/ and migrations/"), "{error}");
    }

    #[test]
    fn line_ends_of_windows_are_no_other_code() {
        let source = |code: &'static str| FunctionSource { is_component: false, code: code.into() };
        let (unix, windows) = ("a\nb\n", "a\r\nb\r\n");
        for (local, known, sent) in [
            (windows, json!(source(unix).digest()), unix),
            (windows, json!(source(windows).digest()), windows),
            (windows, Value::Null, unix),
            (unix, json!(source(windows).digest()), unix),
        ] {
            let pushed = source(local).with_lines_for(&known);
            assert_eq!(pushed.digest(), source(sent).digest(), "{local:?} where {known} is");
        }
    }
}
