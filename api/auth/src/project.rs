//! Settings of users and sign-in as the file `settings/auth` of a project.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;
use utoipa::ToSchema;

use super::model::hooks::{HookKind, parse_secret};
use super::model::providers::OidcProvider;
use super::settings::{self, AuthSecrets, AuthSettings};
use aerodb_api_core::project::{
    FileSchema, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext, file_of,
    read_file, secret_name, thing_part,
};
use aerodb_api_http::error::{Code, Problem};

/// The files of this service.
pub struct AuthProject;

const KIND: &str = "settings";
const NAME: &str = "auth";

/// What [`take_secrets`] takes out of the file.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct EmailSecretFields {
    /// The SMTP server, such as `smtps://app:$AERODB_SECRET_MAIL_PASSWORD@mail.example`.
    smtp_url: Option<String>,
}

/// What [`take_secrets`] takes out of each provider.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct ProviderSecretFields {
    /// The variable that holds the client secret, such as `$AERODB_SECRET_AUTH_GITHUB`.
    client_secret: String,
}

impl ProjectPart for AuthProject {
    fn has_file(&self, kind: &str, name: &str) -> bool {
        (kind, name) == (KIND, NAME)
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        let schema = FileSchema::of::<AuthSettings>("settings/auth")
            .without_field("public_url")
            .with_fields::<EmailSecretFields>()
            .with_nested_fields::<OidcProvider, ProviderSecretFields>();
        vec![schema]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let file = file(&AuthSettings::of(view)?, &AuthSecrets::of(view)?)?;
        Ok([(format!("{KIND}/{NAME}"), file)].into())
    }

    fn plan(
        &self,
        context: &PushContext,
        _: (&str, &str),
        mut wanted: Value,
        secrets: &mut ProjectSecrets,
    ) -> Result<PlannedFile, Problem> {
        let view = &context.view;
        let (known, revision) = (AuthSecrets::of(view)?, settings::stored(view)?.1);
        let mut new = take_secrets(&mut wanted, &known, secrets)?;
        let mut changed: AuthSettings = read_file(wanted)?;
        for kind in HookKind::ALL {
            let Some(text) = changed.hooks.take_secret(kind) else { continue };
            let member = format!("/hooks/{}/secret", kind.name());
            let former = known.hook_secrets.get(kind.name()).map(String::as_str);
            let value =
                secrets.named_value(&member, &text, &hook_secret_name(kind.name()), former)?;
            if !secrets.is_missing(&value) {
                parse_secret(kind, &value)?;
            }
            new.hook_secrets.insert(kind.name().to_owned(), value);
        }
        // Files of other clusters, and those of earlier versions, may name another address.
        changed.public_url = AuthSettings::of(view)?.public_url;
        let has_collection = |name: &str| context.collections.contains_key(name);
        settings::check(&changed, &new, &has_collection)?;
        let has_new_secret = new.smtp_url != known.smtp_url
            || new
                .hook_secrets
                .iter()
                .any(|(name, secret)| known.hook_secrets.get(name) != Some(secret))
            || new
                .client_secrets
                .iter()
                .any(|(name, secret)| known.client_secrets.get(name) != Some(secret));
        Ok(PlannedFile {
            file: file(&changed, &new)?,
            has_new_secret,
            write: Box::new(move |write: SystemWrite| {
                settings::put(write, revision, &changed, &new)
            }),
        })
    }

    fn remove(
        &self,
        _: &PushContext,
        _: (&str, &str),
        _: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        Err(Problem::new(Code::InvalidParameter, "auth settings cannot be deleted"))
    }
}

/// The settings with the names of their secrets, without the cluster's own address.
fn file(settings: &AuthSettings, secrets: &AuthSecrets) -> Result<Value, Problem> {
    let mut file = file_of(settings)?;
    if let Some(members) = file.as_object_mut() {
        members.remove("public_url");
    }
    for (name, provider) in
        file.get_mut("providers").and_then(Value::as_object_mut).into_iter().flatten()
    {
        if let Some(provider) =
            provider.as_object_mut().filter(|_| secrets.client_secrets.contains_key(name))
        {
            provider.insert("client_secret".to_owned(), client_secret_name(name).into());
        }
    }
    for name in secrets.hook_secrets.keys() {
        if let Some(hook) = file.pointer_mut(&format!("/hooks/{name}")) {
            hook["secret"] = hook_secret_name(name).into();
        }
    }
    if let Some(url) = &secrets.smtp_url {
        file["smtp_url"] = with_named_password(url).into();
    }
    Ok(file)
}

fn client_secret_name(provider: &str) -> String {
    secret_name(&["auth", &thing_part(provider)])
}

fn hook_secret_name(hook: &str) -> String {
    secret_name(&["hook", hook])
}

fn mail_password_name() -> String {
    secret_name(&["mail_password"])
}

/// The address of the mail server, with the name of its password.
fn with_named_password(url: &str) -> String {
    let Ok(mut shown) = Url::parse(url) else { return secret_name(&["mail_server"]) };
    if shown.password().is_none() {
        return url.to_owned();
    }
    match shown.set_password(Some(&mail_password_name())) {
        Ok(()) => shown.into(),
        Err(()) => secret_name(&["mail_server"]),
    }
}

/// Takes the secrets out of a file, each with its value.
fn take_secrets(
    file: &mut Value,
    known: &AuthSecrets,
    secrets: &mut ProjectSecrets,
) -> Result<AuthSecrets, Problem> {
    let mut found = AuthSecrets::default();
    let Some(members) = file.as_object_mut() else { return Ok(found) };
    match members.remove("smtp_url") {
        None | Some(Value::Null) => {}
        Some(Value::String(url)) => {
            found.smtp_url = Some(mail_server(&url, known.smtp_url.as_deref(), secrets)?);
        }
        Some(_) => return Err(Problem::parameter("/smtp_url", "expected a string")),
    }
    let providers = members.get_mut("providers").and_then(Value::as_object_mut);
    for (name, provider) in providers.into_iter().flatten() {
        let Some(secret) =
            provider.as_object_mut().and_then(|provider| provider.remove("client_secret"))
        else {
            continue;
        };
        let member = format!("/providers/{name}/client_secret");
        let text =
            secret.as_str().ok_or_else(|| Problem::parameter(&member, "expected a string"))?;
        let known = known.client_secrets.get(name).map(String::as_str);
        let value = secrets.named_value(&member, text, &client_secret_name(name), known)?;
        found.client_secrets.insert(name.clone(), value);
    }
    Ok(found)
}

/// The address of the mail server with its password.
fn mail_server(
    url: &str,
    known: Option<&str>,
    secrets: &mut ProjectSecrets,
) -> Result<String, Problem> {
    let Ok(mut parsed) = Url::parse(url) else { return Ok(secrets.value(url, known)) };
    let Some(password) = parsed.password().map(str::to_owned) else { return Ok(url.to_owned()) };
    let former = known.and_then(|known| Url::parse(known).ok());
    // Another server must not get the password of this one.
    let former = former.filter(|former| {
        (former.host_str(), former.username()) == (parsed.host_str(), parsed.username())
    });
    let known = former
        .as_ref()
        .and_then(Url::password)
        .map(|password| percent_decode_str(password).decode_utf8_lossy().into_owned());
    let expected = mail_password_name();
    let value = secrets.named_value("/smtp_url", &password, &expected, known.as_deref())?;
    // Other characters are encoded when it is set.
    let encoded = match former.as_ref().and_then(Url::password) {
        Some(former) if known.as_deref() == Some(&*value) => former.to_owned(),
        _ => value.replace('%', "%25"),
    };
    match parsed.set_password(Some(&encoded)) {
        Ok(()) => Ok(parsed.into()),
        Err(()) => Err(Problem::parameter(
            "/smtp_url",
            "expected a URL such as smtps://user:password@host",
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn file_names_secrets_and_a_push_finds_them_again() {
        let known = AuthSecrets {
            client_secrets: [("github".to_owned(), "hush".to_owned())].into(),
            smtp_url: Some("smtps://app:p%40ss+1@mail.example/".to_owned()),
            ..AuthSecrets::default()
        };
        let mut settings = AuthSettings::default();
        settings.providers.insert("github".to_owned(), Default::default());
        let mut shown = file(&settings, &known).unwrap();
        assert_eq!(shown["providers"]["github"]["client_secret"], "$AERODB_SECRET_AUTH_GITHUB");
        let server = "smtps://app:$AERODB_SECRET_MAIL_PASSWORD@mail.example/";
        assert_eq!(shown["smtp_url"], server);
        let mut none = ProjectSecrets::default();
        let found = take_secrets(&mut shown, &known, &mut none).unwrap();
        assert_eq!(
            (&found.smtp_url, &found.client_secrets),
            (&known.smtp_url, &known.client_secrets)
        );
        assert!(none.missing().is_empty());
        // Another server does not get the password.
        let mut moved = json!({ "smtp_url": server.replace("mail.example", "other.example") });
        take_secrets(&mut moved, &known, &mut none).unwrap();
        assert_eq!(none.missing().len(), 1);
        let mut written = json!({ "smtp_url": "smtps://app:hush@mail.example" });
        assert!(take_secrets(&mut written, &known, &mut none).is_err());
    }
}
