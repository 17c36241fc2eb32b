//! Sets the auth hooks that the project's `config.toml` enables under `[auth.hook]`.

use std::path::{Path, PathBuf};

use aerodb_migration::{NoteKind, PlanNote};
use serde_json::{Value, json};

use super::functions::ProjectFunction;
use super::result::{MoveResult, one_line};
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::shared::exit::UserError;

const SETTINGS: &str = "/admin/settings/auth";
const SUPPORTED_HOOKS: [&str; 4] =
    ["custom_access_token", "before_user_created", "send_email", "send_sms"];
const UNSUPPORTED: &str = "this hook is not supported, so its checks do not apply";
/// The hosts at which a local Supabase project reaches its own Edge Functions.
const LOCAL_HOSTS: [&str; 4] = ["host.docker.internal", "localhost", "127.0.0.1", "kong"];

/// An enabled hook of the project.
pub(super) struct ProjectHook {
    name: String,
    uri: String,
    /// A secret, or `env(NAME)`.
    secrets: Option<String>,
}

/// The enabled hooks in the `config.toml` next to the named functions or to the source.
pub(super) fn find_hooks(
    named_functions: Option<&Path>,
    beside: &[PathBuf],
    functions: &[ProjectFunction],
) -> Result<Vec<ProjectHook>, UserError> {
    let projects = beside.iter().map(|place| {
        if place.ends_with("supabase") { place.clone() } else { place.join("supabase") }
    });
    let directories = named_functions.map(|named| named.join("..")).into_iter().chain(projects);
    let mut paths = directories.map(|directory| directory.join("config.toml"));
    let Some(path) = paths.find(|path| path.is_file()) else { return Ok(Vec::new()) };
    let unreadable =
        |why: String| UserError::failed(format!("cannot read {}", path.display())).why(why);
    let bytes = std::fs::read(&path).map_err(|error| unreadable(error.to_string()))?;
    let text = String::from_utf8_lossy(&bytes);
    let names: Vec<&str> = functions.iter().map(|function| function.name.as_str()).collect();
    // A hook can restrict who signs in, so an invalid file that has one stops the migration.
    let has_hooks = text.lines().any(|line| line.trim_start().starts_with("[auth.hook"));
    match parse_hooks(&text, &names) {
        Err(error) if has_hooks => Err(unreadable(error.message().to_owned())),
        parsed => Ok(parsed.unwrap_or_default()),
    }
}

fn parse_hooks(text: &str, functions: &[&str]) -> Result<Vec<ProjectHook>, toml::de::Error> {
    let config: toml::Table = toml::from_str(text.trim_start_matches('\u{feff}'))?;
    let sections = config.get("auth").and_then(|auth| auth.get("hook")?.as_table());
    let mut hooks = Vec::new();
    for (name, section) in sections.into_iter().flatten() {
        let read = |key: &str| section.get(key).and_then(toml::Value::as_str);
        // `env(NAME)` is allowed here too, and counts as enabled.
        if section.get("enabled").is_some_and(|enabled| enabled.as_bool() != Some(false)) {
            let uri = translate_uri(read("uri").unwrap_or_default(), functions);
            let secrets = read("secrets").map(str::to_owned);
            hooks.push(ProjectHook { name: name.clone(), uri, secrets });
        }
    }
    Ok(hooks)
}

/// Reports the unsupported `hooks`, and withdraws the notes about the functions that `hooks` name.
pub(super) fn revise_notes(hooks: &[ProjectHook], notes: &mut Vec<PlanNote>) {
    for ProjectHook { name, uri, .. } in hooks {
        if let Some(path) = uri.strip_prefix("pg-functions://") {
            let subject = format!("auth hook {}", path.rsplit('/').next().unwrap_or(path));
            notes.retain(|note| note.subject != subject);
        }
        if !SUPPORTED_HOOKS.contains(&name.as_str()) {
            notes.push(PlanNote::new(NoteKind::Missing, format!("auth hook {name}"), UNSUPPORTED));
        }
    }
}

/// Replaces the URL of one of the project's own `functions` with its name.
fn translate_uri(uri: &str, functions: &[&str]) -> String {
    let Ok(url) = reqwest::Url::parse(uri) else { return uri.to_owned() };
    let is_own =
        url.host_str().is_some_and(|it| LOCAL_HOSTS.contains(&it) || it.ends_with(".supabase.co"));
    match url.path().strip_prefix("/functions/v1/") {
        Some(name) if is_own && functions.contains(&name) => format!("function:{name}"),
        _ => uri.to_owned(),
    }
}

/// Resolves `env(NAME)`, or returns the name of the variable that is not set.
fn resolve_secret(text: &str) -> Result<String, &str> {
    match text.strip_prefix("env(").and_then(|rest| rest.strip_suffix(')')) {
        Some(variable) => std::env::var(variable).map_err(|_| variable),
        None => Ok(text.to_owned()),
    }
}

/// Sets the hooks that the cluster does not have. `replaces`: those that it has, too.
pub(super) async fn set_hooks(
    hooks: &[ProjectHook],
    client: &ClusterClient,
    replaces: bool,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    if hooks.is_empty() {
        return Ok(());
    }
    let settings: Value = client.send(&ApiRequest::get(SETTINGS)).await?.json()?;
    for ProjectHook { name, uri, secrets } in hooks {
        let place = format!("auth hook {name}");
        if !SUPPORTED_HOOKS.contains(&name.as_str()) {
            result.refuse(place, UNSUPPORTED);
            continue;
        }
        if settings["hooks"][name].is_object() && !replaces {
            result.remark(format!("{place} is already set: change it with PATCH {SETTINGS}"));
            continue;
        }
        let mut hook = json!({ "uri": uri });
        match secrets.as_deref().filter(|text| !text.is_empty()).map(resolve_secret) {
            Some(Ok(secret)) => hook["secret"] = secret.into(),
            Some(Err(variable)) => result.remark(format!(
                "{place} has no secret: set {variable} and run the command again with --replace"
            )),
            None => {}
        }
        let request = ApiRequest::patch(SETTINGS).json(&json!({ "hooks": { (name): hook } }))?;
        match client.send(&request).await {
            Ok(_) => result.remark(format!("{place} is enabled")),
            Err(error) => result.refuse(place, one_line(&error.to_string())),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_hooks_that_will_not_run_are_reported() {
        let config = r#"
            [auth.hook.custom_access_token]
            enabled = true
            uri = "pg-functions://postgres/public/add_rank"
            [auth.hook.mfa_verification_attempt]
            enabled = true
            uri = "pg-functions://postgres/public/limit_attempts"
        "#;
        let note = |name| PlanNote::new(NoteKind::Missing, format!("auth hook {name}"), "");
        let mut notes = vec![note("add_rank"), note("limit_attempts"), note("unlisted")];
        revise_notes(&parse_hooks(config, &[]).unwrap(), &mut notes);
        let subjects: Vec<&str> = notes.iter().map(|note| note.subject.as_str()).collect();
        assert_eq!(subjects, ["auth hook unlisted", "auth hook mfa_verification_attempt"]);
    }

    #[test]
    fn enabled_auth_hooks_are_read_from_the_config() {
        let config = r#"
            [auth.hook.before_user_created]
            enabled = false
            uri = "pg-functions://postgres/public/unused"
            [auth.hook.custom_access_token]
            enabled = true
            uri = "pg-functions://postgres/public/claims"
            [auth.hook.send_email]
            enabled = true
            uri = "http://host.docker.internal:54321/functions/v1/send"
            secrets = "env(A_VARIABLE_THAT_IS_NOT_SET)"
            [auth.hook.send_sms]
            enabled = true
            uri = "https://other.example/functions/v1/send"
            secrets = "v1,whsec_YQ=="
        "#;
        let project = tempfile::tempdir().unwrap();
        let beside = [project.path().to_owned()];
        assert!(find_hooks(None, &beside, &[]).unwrap().is_empty());
        std::fs::create_dir(project.path().join("supabase")).unwrap();
        let path = project.path().join("supabase/config.toml");
        std::fs::write(&path, config).unwrap();
        assert_eq!(find_hooks(None, &beside, &[]).unwrap().len(), 3);
        std::fs::write(&path, "[auth").unwrap();
        assert!(find_hooks(None, &beside, &[]).unwrap().is_empty());
        std::fs::write(&path, "[auth.hook.send_sms").unwrap();
        assert!(find_hooks(None, &beside, &[]).is_err());

        let hooks = parse_hooks(config, &["send"]).unwrap();
        let found: Vec<_> = hooks
            .iter()
            .map(|hook| (hook.uri.as_str(), hook.secrets.as_deref().map(resolve_secret)))
            .collect();
        let expected = [
            ("pg-functions://postgres/public/claims", None),
            ("function:send", Some(Err("A_VARIABLE_THAT_IS_NOT_SET"))),
            ("https://other.example/functions/v1/send", Some(Ok("v1,whsec_YQ==".to_owned()))),
        ];
        assert_eq!(found, expected);
    }
}
