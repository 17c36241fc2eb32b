//! The readiness checks of the auth settings: email delivery and URLs.

use aerodb_engine::StateView;
use url::Url;

use crate::flows::mail::MAIL;
use crate::model::captured_mails::KEEP;
use crate::model::hooks::HookKind;
use crate::model::settings::{AuthSecrets, AuthSettings};
use crate::model::smtp::is_loopback;
use aerodb_api_core::outbox;
use aerodb_api_core::readiness::{ReadinessIssue, ReadinessKind};
use aerodb_api_http::error::Problem;

/// Lists what the auth settings lack for production.
pub fn list_readiness_issues(view: &StateView) -> Result<Vec<ReadinessIssue>, Problem> {
    let settings = AuthSettings::of(view)?;
    let mut issues = Vec::new();
    if !settings.disable_email_sign_in {
        issues.extend(check_delivery(view, &settings)?);
        issues.extend(check_confirmation(view, &settings)?);
    }
    let has_redirects = !settings.disable_email_sign_in || !settings.providers.is_empty();
    if has_redirects && is_local_url(&settings.site_url) {
        issues.push(ReadinessIssue::new(
            ReadinessKind::Urls,
            "site_url points to localhost",
            "Email links and OAuth sign-ins redirect there by default. Set site_url in the auth \
             settings to the URL of your app.",
        ));
    }
    issues.extend(check_public_url(&settings.public_url));
    Ok(issues)
}

/// Whether `public_url` says that clients reach the cluster over HTTPS.
pub fn has_https_public_url(view: &StateView) -> Result<bool, Problem> {
    Ok(AuthSettings::of(view)?.public_url.starts_with("https://"))
}

fn check_delivery(
    view: &StateView,
    settings: &AuthSettings,
) -> Result<Option<ReadinessIssue>, Problem> {
    if settings.hooks.has(HookKind::SendEmail) {
        return Ok(None);
    }
    let missing = settings.list_missing_smtp_settings(view)?;
    if !missing.is_empty() {
        let affected = if settings.signup && settings.confirms(view)? {
            "Sign-ups, password resets and magic links"
        } else {
            "Password resets and magic links"
        };
        let detail = format!("{affected} fail. Set {} in the auth settings.", missing.join(", "));
        return Ok(Some(ReadinessIssue::new(ReadinessKind::Email, "Email is not set up", detail)));
    }
    if AuthSecrets::of(view)?.smtp_url.as_deref() == Some(KEEP) {
        return Ok(Some(ReadinessIssue::new(
            ReadinessKind::Email,
            "Emails are captured instead of sent",
            "Users receive no links or codes. Set smtp_url in the auth settings to an SMTP server.",
        )));
    }
    // An email that is not retried had an invalid recipient, which no setting can fix.
    let is_retrying = outbox::failed(view, MAIL)?.iter().any(|job| job.due_ms.is_some());
    Ok(is_retrying.then(|| {
        ReadinessIssue::new(
            ReadinessKind::Email,
            "The SMTP server has not accepted some emails",
            "They are being retried. To see the error, send a test email from the dashboard or \
             with POST /admin/mails.",
        )
    }))
}

fn check_confirmation(
    view: &StateView,
    settings: &AuthSettings,
) -> Result<Option<ReadinessIssue>, Problem> {
    if !settings.signup || settings.confirms(view)? {
        return Ok(None);
    }
    let remedy = if settings.autoconfirm { "Turn off autoconfirm" } else { "Set smtp_url" };
    Ok(Some(ReadinessIssue::new(
        ReadinessKind::Email,
        "Email addresses are not verified",
        format!("Anyone can sign up with someone else's address. {remedy} in the auth settings."),
    )))
}

fn check_public_url(url: &str) -> Option<ReadinessIssue> {
    let title = if url.is_empty() {
        "public_url is not set"
    } else if is_local_url(url) {
        "public_url points to localhost"
    } else if !url.starts_with("https://") {
        "public_url does not use HTTPS"
    } else {
        return None;
    };
    let detail = "Email links, OAuth callbacks and the URLs that functions build start with it. \
                  Set it in the auth settings to the HTTPS URL of the cluster.";
    Some(ReadinessIssue::new(ReadinessKind::Urls, title, detail))
}

fn is_local_url(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(is_loopback))
}
