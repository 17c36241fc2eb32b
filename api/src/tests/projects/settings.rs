//! Adds, changes and removes every setting of every project file, as listed in `settings.txt`.

use std::collections::BTreeSet;

use serde_json::json;

use crate::tests::functions::with_functions;
use crate::tests::*;

/// The OpenAPI schemas of the request bodies that project files share their format with: the
/// start of the file's path, the position in the file, and the name of the schema.
const SCHEMAS: [(&str, &str, &str); 13] = [
    ("collections", "", "NewCollection"),
    ("collections", "/indexes", "NewIndex"),
    ("policies", "", "NewPolicy"),
    ("queries", "", "NewStoredQuery"),
    ("functions", "", "FunctionChange"),
    ("webhooks", "", "NewWebhook"),
    ("buckets", "", "BucketSettings"),
    ("topics", "", "TopicSettings"),
    ("rate_limits", "", "RateLimitRule"),
    ("alert_rules", "", "AlertRule"),
    ("alert_receivers", "", "NewReceiver"),
    ("settings/auth", "", "AuthSettings"),
    ("settings/backups", "", "NewBackupSchedule"),
];
/// Fields of those request bodies that project files do not hold.
const NOT_IN_FILES: [&str; 4] =
    ["collections/name", "buckets/id", "buckets/name", "settings/auth/public_url"];
/// The keys that the table uses in maps. They are not names of settings.
const MAP_KEYS: [&str; 5] = ["apple", "clerk", "gitlab", "github", "invite"];

/// A row of `settings.txt`.
#[derive(Debug)]
struct SettingRow {
    file: &'static str,
    pointer: &'static str,
    is_fixed: bool,
    /// Whether the project spells out the default, so that removing the setting changes nothing.
    is_default: bool,
    /// The value that an optional setting is added with.
    added: Option<Value>,
    changed: Value,
    /// `danger` or `opens`, if the change must be reported with that field.
    risk: Option<Value>,
}

impl SettingRow {
    fn parse(line: &'static str) -> Self {
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        let [file, pointer, kind, values] = words[..] else { panic!("invalid row: {line}") };
        assert!(["optional", "present", "default", "fixed"].contains(&kind), "{line}");
        let mut values = serde_json::Deserializer::from_str(values).into_iter::<Value>();
        let mut next = || values.next().map(|value| value.expect(line));
        let added = if kind == "optional" { next() } else { None };
        let changed = next().expect(line);
        let (is_fixed, is_default) = (kind == "fixed", kind == "default");
        Self { file, pointer, is_fixed, is_default, added, changed, risk: next() }
    }

    /// Returns `files` with the setting set to `value`, or without the setting.
    fn apply(&self, files: &Value, value: Option<&Value>) -> Value {
        let mut files = files.clone();
        let (parent, name) = self.pointer.rsplit_once('/').unwrap();
        let parent = files[self.file].pointer_mut(parent).and_then(Value::as_object_mut);
        let parent = parent.unwrap_or_else(|| panic!("no parent: {self:?}"));
        match value {
            Some(value) => parent.insert(name.to_owned(), value.clone()),
            None => parent.remove(name),
        };
        files
    }
}

fn read_rows() -> Vec<SettingRow> {
    let lines = include_str!("settings.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(SettingRow::parse).collect()
}

/// A node to which a project has been pushed.
struct PushedProject {
    api: TestApi,
    files: Value,
    dirs: [TempDir; 2],
}

impl PushedProject {
    /// Pushes `base.json` with the optional settings of `rows`.
    async fn start(rows: &[SettingRow]) -> Self {
        let dirs = [TempDir::new().unwrap(), TempDir::new().unwrap()];
        let api = TestApi::with(with_functions(&dirs[0]), Limits::default(), Router::new()).await;
        api.deploy_guest().await;
        let mut files: Value = serde_json::from_str(include_str!("base.json")).unwrap();
        files["functions/guest"]["code"] = api.project().await["functions/guest"]["code"].clone();
        files["settings/backups"]["target"] = json!({ "type": "folder", "path": dirs[1].path() });
        for row in rows.iter().filter(|row| row.added.is_some()) {
            files = row.apply(&files, row.added.as_ref());
        }
        let project = Self { api, files, dirs };
        let pushed = project.push("", &project.files).await;
        assert!(pushed.status.is_success(), "{pushed:?}");
        for files in [project.files.clone(), project.api.project().await] {
            // Pulled placeholders have no values here, so the cluster keeps its secrets.
            let compared = project.push("dry_run=true", &files).await.json();
            assert_eq!(compared["changes"], json!([]), "{compared}");
        }
        project
    }

    async fn push(&self, query: &str, files: &Value) -> TestResponse {
        let secrets = json!({
            "AERODB_SECRET_A": "whsec_aHVzaGh1c2hodXNoaHVzaA==",
            "AERODB_SECRET_B": "whsec_b3RoZXJvdGhlcm90aGVyIQ==",
        });
        self.api.push_with(query, files, &secrets).await
    }

    /// The change that a dry run reports for the setting, or `None` if it rejects the file.
    async fn diff(&self, row: &SettingRow, value: Option<&Value>) -> Option<Value> {
        let files = row.apply(&self.files, value);
        let response = self.push("dry_run=true", &json!({ (row.file): files[row.file] })).await;
        let body = response.json();
        if response.status == StatusCode::BAD_REQUEST {
            let path = body["errors"][0]["path"].as_str().unwrap_or_default();
            assert!(path.starts_with(row.file), "{row:?}: {body}");
            return None;
        }
        let change = &body["changes"][0];
        let has_members = change["members"].as_array().is_some_and(|all| !all.is_empty());
        let is_shown = change["file"] == row.file && (has_members || change["new_secret"] == true);
        assert!(is_shown, "{row:?} set to {value:?} is not shown: {body}");
        Some(change.clone())
    }

    async fn end(self) {
        self.api.end().await;
        drop(self.dirs);
    }
}

/// Names a setting regardless of resource names and array positions: `collections/indexes/unique`.
fn name_setting(file: &str, pointer: &str) -> String {
    let kind = if file.starts_with("settings/") { file } else { file.split('/').next().unwrap() };
    let is_name = |part: &&str| part.parse::<usize>().is_err() && !MAP_KEYS.contains(part);
    let parts: Vec<&str> =
        std::iter::once(kind).chain(pointer.split('/').skip(1).filter(is_name)).collect();
    parts.join("/")
}

/// Collects the paths of all properties of `schema`.
fn collect_properties(schemas: &Value, schema: &Value, path: &str, found: &mut BTreeSet<String>) {
    if let Some(reference) = schema["$ref"].as_str() {
        let name = reference.rsplit('/').next().unwrap();
        assert!(schemas[name].is_object(), "unknown schema {name}");
        collect_properties(schemas, &schemas[name], path, found);
    }
    let variants = ["oneOf", "anyOf", "allOf"].into_iter().filter_map(|key| schema[key].as_array());
    let elements = ["items", "additionalProperties"].into_iter().filter_map(|key| schema.get(key));
    for inner in variants.flatten().chain(elements) {
        collect_properties(schemas, inner, path, found);
    }
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}/{name}");
        collect_properties(schemas, property, &path, found);
        found.insert(path);
    }
}

/// Collects the JSON Pointers of all scalar values.
fn collect_pointers(value: &Value, pointer: String, found: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                collect_pointers(member, format!("{pointer}/{name}"), found);
            }
        }
        Value::Array(items) => {
            for item in items {
                collect_pointers(item, format!("{pointer}/0"), found);
            }
        }
        _ => found.push(pointer),
    }
}

fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[tokio::test(flavor = "multi_thread")]
async fn diff_shows_every_added_setting() {
    let project = PushedProject::start(&[]).await;
    for row in read_rows().iter().filter(|row| row.added.is_some()) {
        assert!(project.diff(row, row.added.as_ref()).await.is_some(), "{row:?} is rejected");
    }
    project.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn diff_shows_every_changed_and_removed_setting() {
    let rows = read_rows();
    let project = PushedProject::start(&rows).await;
    for row in &rows {
        let change = project.diff(row, Some(&row.changed)).await;
        assert_eq!(change.is_none(), row.is_fixed, "{row:?}");
        let Some(change) = change else { continue };
        if let Some(risk) = row.risk.as_ref().and_then(Value::as_str) {
            assert!(change[risk].is_string() || change[risk][0].is_string(), "{row:?}: {change}");
        }
        if row.is_default {
            continue;
        }
        // A file that lacks a required setting is rejected.
        let removal = project.diff(row, None).await;
        assert!(removal.is_some() || row.added.is_none(), "removing {row:?} is rejected");
    }
    project.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_setting_has_a_row() {
    let rows = read_rows();
    let tested: Vec<String> = rows.iter().map(|row| name_setting(row.file, row.pointer)).collect();
    let project = PushedProject::start(&rows).await;
    let document = project.api.get("/openapi.json").await.json();
    let mut missing = BTreeSet::new();
    for (kind, pointer, name) in SCHEMAS {
        let (schemas, schema) = (&document["components"]["schemas"], json!({ "$ref": name }));
        collect_properties(schemas, &schema, &format!("{kind}{pointer}"), &mut missing);
    }
    missing.retain(|setting| {
        !NOT_IN_FILES.contains(&setting.as_str())
            && !tested.iter().any(|row| is_within(row, setting))
    });
    // This finds new kinds of files, and settings that only files have.
    let pulled = project.api.project().await;
    for (file, content) in pulled.as_object().unwrap() {
        let mut pointers = Vec::new();
        collect_pointers(content, String::new(), &mut pointers);
        let settings = pointers.iter().map(|pointer| name_setting(file, pointer));
        missing.extend(settings.filter(|setting| {
            !tested.iter().any(|row| is_within(setting, row) || is_within(row, setting))
        }));
    }
    assert!(missing.is_empty(), "add rows to projects/settings.txt for {missing:?}");
    project.end().await;
}

/// What the JSON Schema of `file` finds wrong with `content`.
fn list_schema_errors(schemas: &[(&str, Value)], file: &str, content: &Value) -> Vec<String> {
    let found = schemas.iter().find(|(path, _)| is_within(file, path));
    let (_, schema) = found.unwrap_or_else(|| panic!("{file} has no JSON Schema"));
    let mut content = content.clone();
    if file.starts_with("functions/") {
        // On disk, the code is a separate file.
        content.as_object_mut().unwrap().remove("code");
    }
    let validator = jsonschema::validator_for(schema).unwrap();
    validator.iter_errors(&content).map(|error| format!("{file}: {error}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn json_schemas_accept_every_setting() {
    let (rows, schemas) = (read_rows(), crate::list_project_schemas());
    let project = PushedProject::start(&rows).await;
    let mut errors = Vec::new();
    for files in [project.files.clone(), project.api.project().await, super::definitions()] {
        for (file, content) in files.as_object().unwrap() {
            errors.extend(list_schema_errors(&schemas, file, content));
        }
    }
    for row in rows.iter().filter(|row| !row.is_fixed) {
        let files = row.apply(&project.files, Some(&row.changed));
        errors.extend(list_schema_errors(&schemas, row.file, &files[row.file]));
    }
    assert!(errors.is_empty(), "{errors:#?}");
    project.end().await;
}

#[test]
fn json_schemas_reject_mistakes() {
    let schemas = crate::list_project_schemas();
    for (file, content) in [
        ("collections/a", json!({ "schemas": {} })),
        ("collections/a", json!({ "indexes": [{ "name": "n", "fields": [5] }] })),
        ("collections/a", json!({ "indexes": [{ "name": "n", "uniqe": true }] })),
        ("policies/a", json!([{ "name": "a", "operation": "read", "using": {} }])),
        ("functions/a", json!({ "access": "everyone" })),
        ("functions/a", json!({ "triggers": [{ "kind": "cron" }] })),
        ("buckets/a", json!({ "public": "yes" })),
        ("topics/a", json!({})),
        ("settings/auth", json!({ "providers": { "github": { "client_secrets": "a" } } })),
        ("settings/backups", json!({ "target": {}, "keep": { "last": "all" } })),
    ] {
        assert!(!list_schema_errors(&schemas, file, &content).is_empty(), "{file}: {content}");
    }
}
