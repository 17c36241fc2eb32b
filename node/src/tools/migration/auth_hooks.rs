//! Sets the auth hooks that the project's `config.toml` enables under `[auth.hook]`.

use aerodb_migration::{NoteKind, NoteSubject, PlanNote};
use serde_json::{Value, json};

use super::result::{MoveResult, one_line};
use crate::shared::client::{ApiRequest, ClusterClient};
use crate::tools::admin_requests::{DEFINITIONS, read_json};
use crate::tools::supabase_config::{
    AUTH_SETTINGS, HookConfig, SupabaseConfig, find_variable_name,
};

const SUPPORTED_HOOKS: [&str; 6] = [
    "mfa_verification_attempt",
    "password_verification_attempt",
    "custom_access_token",
    "before_user_created",
    "send_email",
    "send_sms",
];
const UNSUPPORTED: &str = "this hook is not supported, so its checks do not apply";

/// The enabled hooks, in which the URL of one of the project's `functions` is replaced by its name.
pub(super) fn list_hooks(config: &SupabaseConfig, functions: &[&str]) -> Vec<HookConfig> {
    let translate = |hook: &HookConfig| match hook.find_function_name() {
        Some(name) if functions.contains(&name.as_str()) => {
            HookConfig { uri: format!("function:{name}"), ..hook.clone() }
        }
        _ => hook.clone(),
    };
    config.hooks.iter().map(translate).collect()
}

/// Reports the unsupported `hooks`, and withdraws the notes about the functions that `hooks` name.
pub(super) fn revise_notes(hooks: &[HookConfig], notes: &mut Vec<PlanNote>) {
    for HookConfig { name, uri, .. } in hooks {
        if let Some(path) = uri.strip_prefix("pg-functions://") {
            let subject = NoteSubject::AuthHook(path.rsplit('/').next().unwrap_or(path).to_owned());
            notes.retain(|note| note.subject != subject);
        }
        if !SUPPORTED_HOOKS.contains(&name.as_str()) {
            notes.push(PlanNote::new(
                NoteKind::Missing,
                NoteSubject::AuthHook(name.clone()),
                UNSUPPORTED,
            ));
        }
    }
}

/// The secret, or the name of its variable if that is not set.
fn resolve_secret(text: &str) -> Result<String, &str> {
    find_variable_name(text).map_or_else(|| Ok(text.to_owned()), Err)
}

/// Reports a hook that is set. It counts as refused if the cluster lacks its SQL function.
async fn report_enabled(
    client: &ClusterClient,
    place: String,
    uri: &str,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    let path: Vec<&str> = uri.split('/').collect();
    if let ["pg-functions:", .., schema, name] = path[..] {
        let definitions = read_json(client, DEFINITIONS).await?;
        let mut functions = definitions["functions"].as_array().into_iter().flatten();
        if !functions.any(|it| it["schema"] == schema && it["name"] == name) {
            result.refuse(place, format!("function {schema}.{name} does not exist: create it"));
            return Ok(());
        }
    }
    result.remark(format!("{place} is enabled"));
    Ok(())
}

/// Sets the hooks that the cluster lacks. With `replaces`, also overwrites existing ones.
pub(super) async fn set_hooks(
    hooks: &[HookConfig],
    client: &ClusterClient,
    replaces: bool,
    result: &mut MoveResult,
) -> anyhow::Result<()> {
    if hooks.is_empty() {
        return Ok(());
    }
    let settings: Value = client.send(&ApiRequest::get(AUTH_SETTINGS)).await?.json()?;
    for HookConfig { name, uri, secrets } in hooks {
        let place = format!("auth hook {name}");
        if !SUPPORTED_HOOKS.contains(&name.as_str()) {
            result.refuse(place, UNSUPPORTED);
            continue;
        }
        if settings["hooks"][name]["uri"] == uri.as_str() && secrets.is_none() {
            report_enabled(client, place, uri, result).await?;
            continue;
        }
        if settings["hooks"][name].is_object() && !replaces {
            result.remark(format!("{place} is already set: change it with PATCH {AUTH_SETTINGS}"));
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
        let request =
            ApiRequest::patch(AUTH_SETTINGS).json(&json!({ "hooks": { (name): hook } }))?;
        match client.send(&request).await {
            Ok(_) => report_enabled(client, place, uri, result).await?,
            Err(error) => result.refuse(place, one_line(&error.to_string())),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_hooks(text: &str, functions: &[&str]) -> Vec<HookConfig> {
        list_hooks(&SupabaseConfig::parse(text, Default::default()).unwrap(), functions)
    }

    #[test]
    fn only_hooks_that_will_not_run_are_reported() {
        let config = r#"
            [auth.hook.custom_access_token]
            enabled = true
            uri = "pg-functions://postgres/public/add_rank"
            [auth.hook.after_user_created]
            enabled = true
            uri = "pg-functions://postgres/public/limit_attempts"
        "#;
        let note = |name: &str| {
            PlanNote::new(NoteKind::Missing, NoteSubject::AuthHook(name.to_owned()), "")
        };
        let mut notes = vec![note("add_rank"), note("limit_attempts"), note("unlisted")];
        revise_notes(&parse_hooks(config, &[]), &mut notes);
        let subjects: Vec<String> = notes.iter().map(|note| note.subject.to_string()).collect();
        assert_eq!(subjects, ["auth hook unlisted", "auth hook after_user_created"]);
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
            [auth.sms]
            enable_signup = true
            [auth.hook.send_sms]
            enabled = true
            uri = "https://other.example/functions/v1/send"
            secrets = "v1,whsec_YQ=="
        "#;
        let hooks = parse_hooks(config, &["send"]);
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
