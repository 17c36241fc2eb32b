//! Functions and webhooks as files of a project.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::drafts::{self, draft_in};
use super::manage::change_variables;
use super::record::{
    FUNCTIONS, FunctionAccess, FunctionDocument, FunctionKind, FunctionVersion, LimitOverrides,
    all, check_name, function_in, function_not_found,
};
use super::triggers::{self, Trigger};
use super::webhooks::{self, WEBHOOKS, WebhookDocument, webhook_in};
use aerodb_api_core::project::{
    FileSchema, FileWrite, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext,
    file_of, read_file, secret_name, thing_part, variable_part,
};
use aerodb_api_http::error::{Code, Problem};

/// The files of this service.
pub struct FunctionsProject;

const FUNCTION_FILES: &str = "functions";
const WEBHOOK_FILES: &str = "webhooks";

/// The settings of a function, with the fields of `PATCH /admin/functions/{name}`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FunctionFile {
    #[serde(default)]
    access: FunctionAccess,
    /// Environment variables. A value can name a secret, such as `$AERODB_SECRET_API_KEY`.
    #[serde(default)]
    env: BTreeMap<String, String>,
    #[serde(default)]
    limits: LimitOverrides,
    /// Allowed hosts, such as `api.example.com` or `*.example.com`. Null allows all public hosts.
    #[serde(default)]
    allowed_hosts: Option<Vec<String>>,
    #[serde(default)]
    triggers: Vec<Trigger>,
    code: FunctionCode,
}

/// Which code a function has. The code itself is at `/admin/functions/{name}/source`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct FunctionCode {
    kind: FunctionKind,
    /// The BLAKE3 digest.
    digest: String,
}

/// A webhook in a project.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct WebhookFile {
    /// The URL, or a variable such as `$AERODB_SECRET_WEBHOOK_URL`.
    url: String,
    triggers: Vec<Trigger>,
    /// The variable that holds the signing secret, such as `$AERODB_SECRET_WEBHOOK`.
    secret: String,
}

impl ProjectPart for FunctionsProject {
    fn has_file(&self, kind: &str, _: &str) -> bool {
        [FUNCTION_FILES, WEBHOOK_FILES].contains(&kind)
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        vec![
            // The CLI adds `code` from the function's source file.
            FileSchema::of::<FunctionFile>(FUNCTION_FILES).without_field("code"),
            FileSchema::of::<WebhookFile>(WEBHOOK_FILES),
        ]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let mut files = ProjectFiles::new();
        for function in all(view)? {
            files.insert(format!("{FUNCTION_FILES}/{}", function.name), function_file(&function)?);
        }
        for webhook in webhooks::stored(view)? {
            files.insert(format!("{WEBHOOK_FILES}/{}", webhook.id), webhook_file(&webhook)?);
        }
        Ok(files)
    }

    fn plan(
        &self,
        context: &PushContext,
        (kind, name): (&str, &str),
        wanted: Value,
        secrets: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem> {
        check_name(name)?;
        match kind {
            FUNCTION_FILES => plan_function(context, name, read_function_file(wanted)?, secrets),
            _ => plan_webhook(context, name, read_file(wanted)?, secrets),
        }
    }

    fn remove(
        &self,
        context: &PushContext,
        (kind, name): (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        let (view, now_ms) = (&context.view, context.now_ms);
        if kind == WEBHOOK_FILES {
            let owner = webhooks::owner(name);
            let write = triggers::replace_triggers(write, view, &owner, &[], now_ms)?;
            return Ok(write.delete(&WEBHOOKS, name)?);
        }
        let function = function_in(view, name)?.ok_or_else(|| function_not_found(name))?;
        let mut write = triggers::replace_triggers(write, view, name, &[], now_ms)?;
        write = write.delete(&FUNCTIONS, name)?.when(Condition::IfRevision(function.revision));
        // Its code goes as that of drafts that no push has put into force.
        for version in function.versions {
            write = drafts::abandon(write, name, version)?;
        }
        Ok(write)
    }
}

/// Ignores `reuse_instances`, which files of earlier releases can have.
fn read_function_file(mut file: Value) -> Result<FunctionFile, Problem> {
    if let Some(members) = file.as_object_mut() {
        members.remove("reuse_instances");
    }
    read_file(file)
}

/// Two underscores part the names: `KEY` of `mail_api` is not `API_KEY` of `mail`.
fn variable_name(function: &str, variable: &str) -> String {
    secret_name(&["function", &thing_part(function), "", &variable_part(variable)])
}

fn webhook_secret_name(webhook: &str) -> String {
    secret_name(&["webhook", &thing_part(webhook)])
}

fn function_file(function: &FunctionDocument) -> Result<Value, Problem> {
    let (settings, active) = (&function.settings, function.active()?);
    let env = settings.env.keys();
    file_of(&FunctionFile {
        access: settings.access.clone(),
        // The cluster shows none of their values.
        env: env.map(|name| (name.clone(), variable_name(&function.name, name))).collect(),
        limits: settings.limits,
        allowed_hosts: settings.allowed_hosts.clone(),
        triggers: settings.triggers.clone(),
        code: FunctionCode { kind: active.kind, digest: active.digest.clone() },
    })
}

fn webhook_file(webhook: &WebhookDocument) -> Result<Value, Problem> {
    file_of(&WebhookFile {
        // Two underscores keep it apart from the signing secret of a webhook `NAME-url`.
        url: secret_name(&["webhook", &thing_part(&webhook.id), "", "url"]),
        triggers: webhook.triggers.clone(),
        secret: webhook_secret_name(&webhook.id),
    })
}

fn plan_function(
    context: &PushContext,
    name: &str,
    wanted: FunctionFile,
    secrets: &mut ProjectSecrets,
) -> Result<PlannedFile, Problem> {
    let known = function_in(&context.view, name)?;
    let mut function = known.clone().unwrap_or_else(|| FunctionDocument {
        name: name.to_owned(),
        ..FunctionDocument::default()
    });
    let former = std::mem::take(&mut function.settings.env);
    let value = |(variable, text): (String, String)| {
        let value = secrets.value(&text, former.get(&variable).map(String::as_str));
        (variable, Some(value))
    };
    let variables = wanted.env.into_iter().map(value).collect();
    change_variables(&mut function.settings.env, variables)?;
    let has_new_secret =
        function.settings.env.iter().any(|(name, value)| former.get(name) != Some(value));
    wanted.limits.check()?;
    triggers::check_among(&|name| context.collections.contains_key(name), &wanted.triggers)?;
    function.settings.access = wanted.access;
    function.settings.limits = wanted.limits;
    function.settings.triggers = wanted.triggers;
    let lower = |host: String| host.trim().to_ascii_lowercase();
    function.settings.allowed_hosts =
        wanted.allowed_hosts.map(|hosts| hosts.into_iter().map(lower).collect());
    let is_active = |version: &FunctionVersion| version.digest == wanted.code.digest;
    let draft = match known.as_ref().map(FunctionDocument::active).transpose()? {
        Some(active) if is_active(active) => None,
        _ => {
            // Without a draft this is as far as a push can look: it uploads the code first.
            let draft = draft_in(&context.view, name, &wanted.code.digest)?;
            function.version = function.versions.last().map_or(1, |last| last.version + 1);
            function.versions.push(FunctionVersion {
                version: function.version,
                kind: wanted.code.kind,
                size: 0,
                digest: wanted.code.digest.clone(),
                deployed_at: String::new(),
                content: String::new(),
                parts: 0,
                by_developer: false,
                required_variables: Vec::new(),
            });
            Some(draft)
        }
    };
    Ok(PlannedFile {
        file: function_file(&function)?,
        has_new_secret,
        write: write_function(context, function, draft),
    })
}

/// Writes a function. `draft` has the code of its last version, where that is new.
fn write_function(
    context: &PushContext,
    mut function: FunctionDocument,
    draft: Option<Option<drafts::FunctionDraft>>,
) -> FileWrite {
    let (view, now_ms) = (context.view.clone(), context.now_ms);
    Box::new(move |mut write: SystemWrite| {
        if let Some(draft) = draft {
            let draft = draft.ok_or_else(|| {
                let detail = "the code was not uploaded to /admin/functions/{name}/draft, or the \
                    upload is more than an hour old";
                Problem::new(Code::FunctionNotFound, detail)
            })?;
            let number = function.version;
            function.versions.pop();
            function.versions.push(FunctionVersion { version: number, ..draft.version.clone() });
            write = drafts::end(write, &draft)?;
        }
        let wanted = &function.settings.triggers;
        write = triggers::replace_triggers(write, &view, &function.name, wanted, now_ms)?;
        function.put_if_unchanged(write)
    })
}

fn plan_webhook(
    context: &PushContext,
    name: &str,
    wanted: WebhookFile,
    secrets: &mut ProjectSecrets,
) -> Result<PlannedFile, Problem> {
    triggers::check_among(&|name| context.collections.contains_key(name), &wanted.triggers)?;
    let known = webhook_in(&context.view, name)?;
    let url = secrets.value(&wanted.url, known.as_ref().map(|known| known.url.as_str()));
    if !secrets.is_missing(&url) {
        webhooks::check_webhook_url(&url)?;
    }
    let former = known.as_ref().map(|known| known.secret.as_str());
    let expected = webhook_secret_name(name);
    let secret = secrets.named_value("/secret", &wanted.secret, &expected, former)?;
    if !secrets.is_missing(&secret) {
        webhooks::check_webhook_secret(&secret)?;
    }
    let has_new_secret =
        known.as_ref().is_some_and(|known| known.secret != secret || known.url != url);
    let triggers = wanted.triggers;
    let webhook = WebhookDocument { id: name.to_owned(), revision: 0, url, secret, triggers };
    let (view, now_ms) = (context.view.clone(), context.now_ms);
    Ok(PlannedFile {
        file: webhook_file(&webhook)?,
        has_new_secret,
        write: Box::new(move |write: SystemWrite| {
            let (owner, wanted) = (webhooks::owner(&webhook.id), &webhook.triggers);
            let write = triggers::replace_triggers(write, &view, &owner, wanted, now_ms)?;
            Ok(write.put(&WEBHOOKS, &webhook.id, &webhook)?)
        }),
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn function_file_has_no_values_of_variables() {
        let mut function = FunctionDocument { name: "mail".to_owned(), ..Default::default() };
        function.settings.env.insert("API_KEY".to_owned(), "hush".to_owned());
        function.version = 1;
        function.versions.push(FunctionVersion {
            version: 1,
            kind: FunctionKind::Javascript,
            size: 1,
            digest: "d".to_owned(),
            deployed_at: "2026-01-01T00:00:00Z".to_owned(),
            content: "c".to_owned(),
            parts: 1,
            by_developer: false,
            required_variables: Vec::new(),
        });
        let expected = json!({
            "access": "key", "allowed_hosts": null, "limits": {}, "triggers": [],
            "env": { "API_KEY": "$AERODB_SECRET_FUNCTION_MAIL__API_KEY" },
            "code": { "kind": "javascript", "digest": "d" },
        });
        assert_eq!(function_file(&function).unwrap(), expected);
        assert_ne!(variable_name("mail_api", "KEY"), variable_name("mail", "API_KEY"));
        assert_ne!(webhook_secret_name("new-orders"), webhook_secret_name("new_orders"));

        let mut earlier = expected.clone();
        earlier["reuse_instances"] = true.into();
        assert_eq!(file_of(&read_function_file(earlier.clone()).unwrap()).unwrap(), expected);
        let stored: super::super::record::FunctionSettings =
            serde_json::from_value(earlier).unwrap();
        assert_eq!(stored.env.len(), 1);
        assert!(read_function_file(json!({ "code": {}, "acess": "key" })).is_err());
    }
}
