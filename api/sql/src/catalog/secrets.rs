//! Replaces the secrets in SQL project files with `$AERODB_SECRET_…` placeholders, and back.
//!
//! SQL does not declare its secrets, so they are recognized by their context: bearer tokens and
//! JWTs anywhere, and URLs and the values of credential headers in statements that send HTTP
//! requests.

use std::ops::Range;

use aerodb_api_core::project::{ProjectSecrets, secret_name, thing_part};
use aerodb_api_http::error::Problem;
use aerodb_engine::sql::interpreter::split_script;

const PLACEHOLDER_PREFIX: &str = "$AERODB_SECRET_";
/// The functions that send HTTP requests.
const HTTP_FUNCTIONS: [&str; 4] = ["http_post", "http_get", "http_delete", "http_request"];
/// Parts of the names of headers and variables that hold credentials.
const CREDENTIAL_NAMES: [&str; 6] = ["auth", "key", "password", "secret", "signature", "token"];

/// Replaces the secrets of the file `name` with placeholders.
pub fn hide_secrets(name: &str, script: &str) -> String {
    let spans = find_secrets(script);
    let names = (0..spans.len()).map(|position| name_secret(name, position));
    replace_spans(script, &spans, names)
}

/// Replaces the placeholders in the file `name` with their values. A placeholder without a value
/// keeps that of `stored`, the cluster's version of the file, if it is clear which one that is.
pub fn resolve_secrets(
    name: &str,
    script: &str,
    stored: &str,
    secrets: &mut ProjectSecrets,
) -> Result<String, Problem> {
    let spans = find_placeholders(script);
    let stored_spans = find_secrets(stored);
    let blank = |text, spans| replace_spans(text, spans, std::iter::repeat(String::new()));
    let is_unchanged = blank(script, &spans) == blank(stored, &stored_spans);
    let mut values = Vec::new();
    for (position, span) in spans.iter().enumerate() {
        let placeholder = &script[span.clone()];
        // Names are numbered, so they refer to other secrets once one has been added or removed.
        let is_same = spans.len() == stored_spans.len()
            && (is_unchanged || placeholder == name_secret(name, position));
        let known = is_same.then(|| &stored[stored_spans[position].clone()]);
        let value = secrets.value(placeholder, known);
        if !secrets.is_missing(&value) && value.contains(|c| is_delimiter(c) && c != ' ') {
            let message = format!(
                "the value of {placeholder} cannot contain quotes, backslashes, `$` or line breaks"
            );
            return Err(Problem::parameter("", message));
        }
        values.push(value);
    }
    Ok(replace_spans(script, &spans, values.into_iter()))
}

fn name_secret(file: &str, position: usize) -> String {
    // Two underscores separate the number, and mark the file that belongs to no table.
    let file = file.strip_prefix('_').map_or_else(|| thing_part(file), |_| file.to_owned());
    secret_name(&["sql", &file, "", &(position + 1).to_string()])
}

fn replace_spans(
    text: &str,
    spans: &[Range<usize>],
    replacements: impl Iterator<Item = String>,
) -> String {
    let mut replaced = String::new();
    let mut copied = 0;
    for (span, replacement) in spans.iter().zip(replacements) {
        replaced.push_str(&text[copied..span.start]);
        replaced.push_str(&replacement);
        copied = span.end;
    }
    replaced + &text[copied..]
}

fn find_placeholders(script: &str) -> Vec<Range<usize>> {
    let measure = |(start, _): (usize, &str)| {
        let name = &script[start + 1..];
        let length = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        start..start + 1 + length.unwrap_or(name.len())
    };
    script.match_indices(PLACEHOLDER_PREFIX).map(measure).collect()
}

fn find_secrets(script: &str) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    let mut start = 0;
    let statements = split_script(script).unwrap_or_default();
    let ends = statements.iter().map(|it| it.as_ptr().addr() - script.as_ptr().addr() + it.len());
    for end in ends.chain([script.len()]) {
        let found = find_statement_secrets(&script[start..end]).into_iter();
        spans.extend(found.map(|span| start + span.start..start + span.end));
        start = end;
    }
    spans
}

/// A secret is a run of characters between delimiters, so replacing it keeps the quoting intact.
fn is_delimiter(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\'' | '"' | '\\' | '$')
}

fn find_statement_secrets(statement: &str) -> Vec<Range<usize>> {
    // ASCII case conversion keeps the offsets.
    let lower = statement.to_ascii_lowercase();
    let sends_requests = HTTP_FUNCTIONS.iter().any(|function| lower.contains(function));
    let is_credential = |name: &str| CREDENTIAL_NAMES.iter().any(|part| name.contains(part));
    let mut spans = Vec::new();
    let mut previous = [""; 3];
    for run in lower.split(is_delimiter).filter(|run| !run.is_empty()) {
        let start = run.as_ptr().addr() - lower.as_ptr().addr();
        let before = &lower[..start];
        let after = &lower[start + run.len()..];
        let opens_string = before.ends_with(['\'', '"']) || before.ends_with("$$");
        let closes_string = after.starts_with(['\'', '"', '\\', '$']);
        let follows_scheme =
            before.ends_with("bearer ") || (sends_requests && before.ends_with("basic "));
        let is_jwt = statement[start..].starts_with("eyJ") && run.matches('.').count() == 2;
        let is_url = run.starts_with("http://") || run.starts_with("https://");
        let follows_credential = match previous {
            [_, name, "," | ":" | ":=" | "=" | "default"] if is_credential(name) => true,
            [name, "text", ":=" | "=" | "default"] => is_credential(name),
            _ => false,
        };
        let is_secret = is_jwt
            || (follows_scheme && closes_string && !run.starts_with('%'))
            || (sends_requests
                && opens_string
                && (is_url || (follows_credential && closes_string)));
        if is_secret && run.contains(char::is_alphanumeric) {
            spans.push(start..start + run.len());
        }
        previous = [previous[1], previous[2], run];
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRIPT: &str = r#"create table a (site text default 'https://example.com/logo.png');
create function f() returns void language plpgsql as $$
declare api_key text := 'hush0';
begin
  perform net.http_post('https://example.com/hush1', headers := '{"Authorization":"Bearer hush2"}');
  perform net.http_post(url, headers := jsonb_build_object('apikey', 'hush3', 'a', 'Bearer ' || b));
end $$;
"#;

    #[test]
    fn secrets_are_hidden_and_restored() {
        let hidden = hide_secrets("_definitions", SCRIPT);
        assert!(!hidden.contains("hush") && hidden.contains("logo.png"), "{hidden}");
        assert!(hidden.contains("Bearer $AERODB_SECRET_SQL__DEFINITIONS__3\""), "{hidden}");
        assert_eq!(find_placeholders(&hidden).len(), 4, "{hidden}");
        let mut secrets = ProjectSecrets::default();
        let edited = format!("-- edited\n{hidden}");
        let resolved = resolve_secrets("_definitions", &edited, SCRIPT, &mut secrets).unwrap();
        assert_eq!(resolved, format!("-- edited\n{SCRIPT}"));
    }

    #[test]
    fn renumbered_secrets_are_not_guessed() {
        let hidden = hide_secrets("a", SCRIPT).replace("'$AERODB_SECRET_SQL_A__1'", "null");
        let mut secrets = ProjectSecrets::default();
        resolve_secrets("a", &hidden, SCRIPT, &mut secrets).unwrap();
        assert_eq!(secrets.missing().len(), 3);
        let given = [("AERODB_SECRET_A".to_owned(), "'); drop table a; --".to_owned())];
        let mut secrets = ProjectSecrets::new(given.into());
        assert!(resolve_secrets("a", "select '$AERODB_SECRET_A'", "", &mut secrets).is_err());
    }
}
