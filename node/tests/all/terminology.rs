//! Markdown files, CLI help, OpenAPI descriptions and dashboard labels use standard terminology.

use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::texts::files;

/// Nonstandard words and phrases, with the term to use instead. Words that also have a standard
/// meaning, such as "room" (in a chat) or "address", are not listed.
const DISCOURAGED: &[(&[&str], &str)] = &[
    (&["answer", "answers", "answered"], "response, respond"),
    (&["program", "programs"], "binary, client, script"),
    (&["processor", "processors"], "CPU, core"),
    (&["mail", "mails"], "email"),
    (&["texts"], "strings"),
    (&["mend", "mends", "mended"], "fix, repair"),
    (&["go on", "goes on", "went on"], "resume, continue, retry"),
    (&["trial", "trials"], "test, dry run"),
    (&["proven", "unproven"], "verified, unverified"),
    (&["worst day"], "disaster recovery"),
    (&["any moment"], "point in time"),
    (&["second factor", "second factors"], "MFA"),
    (&["stranger", "strangers"], "unauthenticated users"),
    (&["forgiving"], "fuzzy"),
    (&["no room"], "insufficient disk space"),
    (&["small letters", "capital letters"], "lowercase, uppercase"),
];
/// Allowed only in a source that is about buckets: a bucket has folders, a disk has directories.
const BUCKET_ONLY: (&[&str], &str) = (&["folder", "folders"], "directory");

fn repository_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Removes everything from each `open` to the next `close`.
fn remove_between(text: &str, open: &str, close: &str) -> String {
    let (mut kept, mut rest) = (String::new(), text);
    while let Some((before, after)) = rest.split_once(open) {
        kept.push_str(before);
        kept.push(' ');
        rest = after.split_once(close).map_or("", |(_, rest)| rest);
    }
    kept + rest
}

/// Describes each discouraged word in `text`, ignoring code blocks, code spans and link targets.
/// Words are delimited by whitespace, so identifiers, flags and paths do not match.
fn find_discouraged(source: &str, text: &str) -> Vec<String> {
    let prose = [("```", "```"), ("`", "`"), ("](", ")")]
        .into_iter()
        .fold(text.to_lowercase(), |text, (open, close)| remove_between(&text, open, close));
    let is_punctuation = |c: char| ".,;:!?()[]\"'*|“”".contains(c);
    let words: Vec<_> =
        prose.split_whitespace().map(|word| word.trim_matches(is_punctuation)).collect();
    let prose = format!(" {} ", words.join(" "));
    let bucket_rule = (!prose.contains("bucket")).then_some(&BUCKET_ONLY);
    let mut found = Vec::new();
    for (phrases, instead) in DISCOURAGED.iter().chain(bucket_rule) {
        for phrase in phrases.iter().filter(|phrase| prose.contains(&format!(" {phrase} "))) {
            found.push(format!("{source}: replace {phrase:?} with one of: {instead}"));
        }
    }
    found
}

fn assert_none_found(found: &[String]) {
    assert!(found.is_empty(), "nonstandard terms:\n{}", found.join("\n"));
}

/// Collects the help of `command` and all its subcommands, each with its command line.
fn collect_help(command: &[&str], pages: &mut Vec<(String, String)>) {
    let mut aerodb = Command::new(env!("CARGO_BIN_EXE_aerodb"));
    let output = aerodb.env_clear().args(command).arg("--help").output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    // The top level lists its commands under several headings.
    let listed = help.lines().skip_while(|line| !command.is_empty() && *line != "Commands:");
    let end = if command.is_empty() { "Options:" } else { "" };
    let listed = listed.take_while(|line| *line != end);
    // Wrapped descriptions are indented further, so their first word is empty.
    let names = listed.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    for name in names.filter(|name| !matches!(*name, "" | "help")) {
        collect_help(&[command, &[name]].concat(), pages);
    }
    pages.push((format!("aerodb {} --help", command.join(" ")), help));
}

/// Collects every `summary` and `description` in an OpenAPI document.
fn collect_descriptions<'a>(value: &'a Value, descriptions: &mut Vec<&'a str>) {
    for item in value.as_array().into_iter().flatten() {
        collect_descriptions(item, descriptions);
    }
    for (name, member) in value.as_object().into_iter().flatten() {
        if matches!(name.as_str(), "summary" | "description") {
            descriptions.extend(member.as_str());
        }
        collect_descriptions(member, descriptions);
    }
}

/// Extracts the user-visible text from a line of formatted TypeScript: strings that read as prose,
/// and JSX text. This is a heuristic that prefers missing a label to reporting an identifier.
fn extract_labels(line: &str) -> Vec<String> {
    let line = remove_between(line.trim(), "${", "}");
    if ["//", "/*", "*", "{/*"].iter().any(|comment| line.starts_with(comment)) {
        return Vec::new();
    }
    let is_prose = |text: &&str| text.contains(' ') || text.starts_with(char::is_uppercase);
    let mut labels = Vec::new();
    for quote in ['\'', '"', '`'] {
        labels.extend(line.split(quote).skip(1).step_by(2).filter(is_prose).map(str::to_owned));
    }
    let markup = remove_between(&line, "{", "}");
    let elements = markup.split('>').skip(1).filter_map(|rest| rest.split_once("</"));
    labels.extend(elements.map(|(text, _)| text.to_owned()));
    let is_code = markup.contains(['=', '<', '>', ';', ':', '(', '?', '&', '|', '[', '}']);
    let is_short_label = markup.starts_with(char::is_uppercase) && !markup.ends_with(',');
    if !is_code && (is_short_label || markup.split_whitespace().count() > 3) {
        labels.push(markup);
    }
    labels
}

#[test]
fn markdown_uses_standard_terms() {
    let mut pages = Vec::new();
    files(&repository_root(), "md", &mut pages);
    assert!(pages.len() > 50, "only {} pages", pages.len());
    let mut found = Vec::new();
    for page in &pages {
        let text = std::fs::read_to_string(page).unwrap();
        found.extend(find_discouraged(&page.display().to_string(), &text));
    }
    assert_none_found(&found);
}

#[test]
fn help_uses_standard_terms() {
    let mut pages = Vec::new();
    collect_help(&[], &mut pages);
    assert!(pages.len() > 50, "only {} commands", pages.len());
    let found: Vec<_> =
        pages.iter().flat_map(|(command, help)| find_discouraged(command, help)).collect();
    assert_none_found(&found);
}

#[test]
fn openapi_descriptions_use_standard_terms() {
    let document = serde_json::to_value(aerodb_api::openapi("0.0.0")).unwrap();
    let mut descriptions = Vec::new();
    collect_descriptions(&document, &mut descriptions);
    assert!(descriptions.len() > 500, "only {} descriptions", descriptions.len());
    // Descriptions of storage fields mention folders without naming the bucket.
    let check = |text: &&str| find_discouraged(text, &format!("bucket: {text}"));
    assert_none_found(&descriptions.iter().flat_map(check).collect::<Vec<_>>());
}

#[test]
fn dashboard_labels_use_standard_terms() {
    let mut sources = Vec::new();
    for extension in ["ts", "tsx"] {
        files(&repository_root().join("api/dashboard/src"), extension, &mut sources);
    }
    let (mut found, mut label_count) = (Vec::new(), 0);
    for path in &sources {
        let name = path.display().to_string();
        if name.ends_with(".d.ts") || name.contains(".test.") {
            continue;
        }
        let text = std::fs::read_to_string(path).unwrap();
        let mut labels: Vec<_> = text.lines().flat_map(extract_labels).collect();
        label_count += labels.len();
        // The labels of a file browser need not mention the bucket that it shows.
        if text.to_lowercase().contains("bucket") {
            labels.push("bucket".to_owned());
        }
        found.extend(find_discouraged(&name, &labels.join(" . ").replace('`', " ")));
    }
    assert!(label_count > 1_000, "only {label_count} labels");
    assert_none_found(&found);
}

#[test]
fn discouraged_words_are_found_only_in_prose() {
    for (text, expected) in [
        ("The Answer.", 1),
        ("writes go\non", 1),
        ("the data folder", 1),
        ("a folder in a bucket", 0),
        ("an email to `mail`, --mail or [/admin/mails](trial)", 0),
        ("```\nanswer\n```\nstrangers", 1),
    ] {
        assert_eq!(find_discouraged("test", text).len(), expected, "{text}");
    }
    assert_eq!(extract_labels("<Button id=\"mail\">Send mail</Button>"), ["Send mail"]);
    assert_eq!(extract_labels("done(`No answer`);"), ["No answer"]);
    assert!(extract_labels("const answer = await read('trial');").is_empty());
}
