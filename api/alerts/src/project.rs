//! Rules and receivers of alerts as files of a project. Rules that are there from the start are in
//! none.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::dependencies::AlertDependencies;
use super::manage::check_name;
use super::records::{self, AlertReceiver, RECEIVERS, RULES, WebhookFormat};
use super::rule::AlertRule;
use aerodb_api_core::project::{
    FileSchema, PlannedFile, ProjectFiles, ProjectPart, ProjectSecrets, PushContext, file_of,
    read_file, secret_name, thing_part,
};
use aerodb_api_http::error::Problem;

/// The files of alerts.
pub struct AlertsProject {
    /// Validates webhook receivers.
    pub dependencies: &'static AlertDependencies,
}

const RULE_FILES: &str = "alert_rules";
const RECEIVER_FILES: &str = "alert_receivers";

/// An alert receiver: either `email`, or `url` with `secret`.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ReceiverFile {
    /// The email address to notify.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    email: Option<String>,
    /// The URL of a webhook, or a variable such as `$AERODB_SECRET_ALERT_URL`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    url: Option<String>,
    /// The variable that holds the signing secret, such as `$AERODB_SECRET_ALERT_SECRET`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format: Option<WebhookFormat>,
}

impl ReceiverFile {
    fn of(receiver: &AlertReceiver) -> Self {
        let named = |value: &Option<String>, name: &str| {
            value.as_ref().map(|_| secret_name(&["alert", &thing_part(&receiver.name), name]))
        };
        Self {
            email: receiver.email.clone(),
            url: named(&receiver.url, "url"),
            secret: named(&receiver.secret, "secret"),
            format: receiver.format,
        }
    }
}

impl ProjectPart for AlertsProject {
    fn has_file(&self, kind: &str, _: &str) -> bool {
        [RULE_FILES, RECEIVER_FILES].contains(&kind)
    }

    fn describe_files(&self) -> Vec<FileSchema> {
        vec![
            FileSchema::of::<AlertRule>(RULE_FILES),
            FileSchema::of::<ReceiverFile>(RECEIVER_FILES),
        ]
    }

    fn files(&self, view: &StateView) -> Result<ProjectFiles, Problem> {
        let mut files = ProjectFiles::new();
        for (name, rule) in records::own_rules(view)? {
            files.insert(format!("{RULE_FILES}/{name}"), file_of(&rule)?);
        }
        for receiver in records::all::<AlertReceiver>(view, &RECEIVERS)? {
            let file = file_of(&ReceiverFile::of(&receiver))?;
            files.insert(format!("{RECEIVER_FILES}/{}", receiver.name), file);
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
        if kind == RECEIVER_FILES {
            return plan_receiver(self.dependencies, context, name, read_file(wanted)?, secrets);
        }
        let rule: AlertRule = read_file(wanted)?;
        rule.check()?;
        let name = name.to_owned();
        Ok(PlannedFile {
            file: file_of(&rule)?,
            has_new_secret: false,
            write: Box::new(move |write: SystemWrite| {
                Ok(write.put(&RULES, &name, &json!({ "rule": rule }))?)
            }),
        })
    }

    fn remove(
        &self,
        _: &PushContext,
        (kind, name): (&str, &str),
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        let collection = if kind == RULE_FILES { &RULES } else { &RECEIVERS };
        Ok(write.delete(collection, name)?)
    }
}

fn plan_receiver(
    dependencies: &AlertDependencies,
    context: &PushContext,
    name: &str,
    wanted: ReceiverFile,
    secrets: &mut ProjectSecrets,
) -> Result<PlannedFile, Problem> {
    let known: BTreeMap<String, AlertReceiver> =
        records::all::<AlertReceiver>(&context.view, &RECEIVERS)?
            .into_iter()
            .map(|receiver| (receiver.name.clone(), receiver))
            .collect();
    let known = known.get(name);
    if wanted.email.is_some() == wanted.url.is_some()
        || wanted.url.is_some() != wanted.secret.is_some()
    {
        let what = "expected either `email`, or `url` with `secret`";
        return Err(Problem::parameter("/email", what));
    }
    let url =
        wanted.url.map(|url| secrets.value(&url, known.and_then(|known| known.url.as_deref())));
    if let Some(url) = url.as_ref().filter(|url| !secrets.is_missing(url)) {
        (dependencies.check_webhook_url)(url)?;
    }
    let expected = secret_name(&["alert", &thing_part(name), "secret"]);
    // Another server gets another secret: the former one still knows its own.
    let former = known.filter(|known| known.url == url).and_then(|known| known.secret.as_deref());
    let secret = wanted
        .secret
        .map(|secret| secrets.named_value("/secret", &secret, &expected, former))
        .transpose()?;
    if let Some(secret) = secret.as_ref().filter(|secret| !secrets.is_missing(secret)) {
        (dependencies.check_webhook_secret)(secret)?;
    }
    let (email, format) = (wanted.email, wanted.format);
    let receiver = AlertReceiver { name: name.to_owned(), email, url, secret, format };
    receiver.check_format()?;
    let has_new_secret =
        known.is_some_and(|known| (&known.url, &known.secret) != (&receiver.url, &receiver.secret));
    Ok(PlannedFile {
        file: file_of(&ReceiverFile::of(&receiver))?,
        has_new_secret,
        write: Box::new(move |write: SystemWrite| {
            Ok(write.put(&RECEIVERS, &receiver.name, &receiver)?)
        }),
    })
}
