//! Constants in the sources, held against what is published.

use std::path::Path;

use aerodb_api_http::error::Code;

/// The crates that name headers of answers.
pub(crate) const API_CRATES: [&str; 12] = [
    "api",
    "api/alerts",
    "api/auth",
    "api/backups",
    "api/support/blobs",
    "api/support/core",
    "api/functions",
    "api/support/http",
    "api/postgrest",
    "api/realtime",
    "api/sql",
    "api/storage",
];

/// Every word between `before` and the next quote in the sources of these crates.
pub(crate) fn words(crates: &[&str], before: &str) -> Vec<String> {
    fn walk(dir: &Path, texts: &mut Vec<String>) {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() {
                walk(&path, texts);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                texts.push(std::fs::read_to_string(&path).unwrap());
            }
        }
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut texts = Vec::new();
    crates.iter().for_each(|name| walk(&root.join(name).join("src"), &mut texts));
    let found = texts.iter().flat_map(|text| text.split(before).skip(1));
    found.filter_map(|rest| rest.split('"').next()).map(str::to_owned).collect()
}

#[test]
fn error_codes_of_engine_and_raft_are_published() {
    // A session without a node: only nodes open sessions.
    let internal = ["invalid_request"];
    for word in words(&["engine", "raft"], "refusal(\"")
        .into_iter()
        .filter(|word| !internal.contains(&word.as_str()))
    {
        assert!(Code::from_name(&word).is_some(), "{word} is not published");
    }
}
