//! Mails that tell a user what happened to the account, and the one that welcomes new users. They
//! have no link that signs in.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;

use super::mail::MAIL;
use crate::model::account::UserAccount;
use crate::model::error::AuthFailure;
use crate::model::mail_templates::{MailTemplate, welcome};
use crate::model::settings::{AuthSettings, has_smtp_server};
use aerodb_api_core::outbox::enqueue;

/// What a user is told of.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AccountNotice<'a> {
    /// The address is another one now. Goes to the former one.
    EmailChanged { new_email: &'a str },
    /// The password is another one now.
    PasswordChanged,
    /// The user has confirmed a new phone number, which can now sign in.
    PhoneChanged,
    /// A second factor was added or removed.
    FactorsChanged,
    /// A passkey was added or removed.
    PasskeysChanged,
    /// A refresh token was used that had been replaced long ago, so its session has ended.
    SessionStolen,
}

impl AccountNotice<'_> {
    /// The name of its template.
    fn name(self) -> &'static str {
        match self {
            Self::EmailChanged { .. } => "email_changed",
            Self::PasswordChanged => "password_changed",
            Self::PhoneChanged => "phone_changed",
            Self::FactorsChanged => "factors_changed",
            Self::PasskeysChanged => "passkeys_changed",
            Self::SessionStolen => "session_stolen",
        }
    }

    fn default_template(self) -> MailTemplate {
        match self {
            Self::EmailChanged { .. } => MailTemplate::of_text(
                "Your email address was changed",
                "The email address for your account at {{ .SiteURL }} was changed to {{ \
                 .NewEmail }}.",
                "If you did not make this change, contact the site's administrator.",
            ),
            Self::PasswordChanged => MailTemplate::of_text(
                "Your password was changed",
                "The password for your account at {{ .SiteURL }} was changed.",
                "If you did not make this change, reset your password from the sign-in page.",
            ),
            Self::PhoneChanged => MailTemplate::of_text(
                "Your phone number was changed",
                "A new phone number can now sign in to your account at {{ .SiteURL }}.",
                "If you did not make this change, contact the site's administrator.",
            ),
            Self::FactorsChanged => MailTemplate::of_text(
                "Your multi-factor authentication settings were changed",
                "An authentication factor was added to or removed from your account at \
                 {{ .SiteURL }}.",
                "If you did not make this change, reset your password and contact the \
                 site's administrator.",
            ),
            Self::PasskeysChanged => MailTemplate::of_text(
                "Your passkeys were changed",
                "A passkey was added to or removed from your account at {{ .SiteURL }}.",
                "If you did not make this change, remove any passkeys that you do not \
                 recognize and reset your password.",
            ),
            Self::SessionStolen => MailTemplate::of_text(
                "You were signed out on one device",
                "An old sign-in token for your account at {{ .SiteURL }} was reused, so \
                 that session was signed out as a precaution.",
                "Sign in again. If this keeps happening, set a new password.",
            ),
        }
    }
}

/// `write`, which also mails `notice` to `email` if the cluster sends mails.
pub(crate) fn with_notice(
    write: SystemWrite,
    notice: AccountNotice<'_>,
    email: Option<&str>,
    (view, settings, now_ms): (&StateView, &AuthSettings, u64),
) -> Result<SystemWrite, AuthFailure> {
    let Some(email) = email else { return Ok(write) };
    if !has_smtp_server(view)? {
        return Ok(write);
    }
    let new_email = match notice {
        AccountNotice::EmailChanged { new_email } => new_email,
        _ => email,
    };
    let values =
        [("Email", email), ("NewEmail", new_email), ("SiteURL", settings.site_url.as_str())];
    let template =
        settings.templates.get(notice.name()).cloned().unwrap_or_else(|| notice.default_template());
    Ok(enqueue(write, MAIL, template.written(email, &values), now_ms)?)
}

/// `write`, which also welcomes the user if the address is confirmed, the cluster sends mails and
/// an operator has written such a mail. Called when an address is confirmed for the first time.
pub(crate) fn with_welcome(
    write: SystemWrite,
    account: &UserAccount,
    (view, settings, now_ms): (&StateView, &AuthSettings, u64),
) -> Result<SystemWrite, AuthFailure> {
    let email = account.email.as_deref().filter(|_| account.email_confirmed_ms.is_some());
    let mail = email.and_then(|email| welcome(email, settings));
    match mail {
        Some(mail) if has_smtp_server(view)? => Ok(enqueue(write, MAIL, mail, now_ms)?),
        _ => Ok(write),
    }
}
