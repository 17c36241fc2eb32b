//! Delivers emails with links and codes: through the `send_email` hook, or else through the outbox.

use aerodb_engine::prepare::SystemWrite;
use serde_json::{Value, json};

use super::mail::MAIL;
use super::service::AuthService;
use crate::model::account::UserAccount;
use crate::model::error::AuthFailure;
use crate::model::hooks::HookKind;
use crate::model::mail_templates::MailVariables;
use crate::model::one_time_tokens::TokenPurpose;
use crate::model::settings::AuthSettings;
use aerodb_api_core::outbox::enqueue;

/// The hook's `email_data`. `current` is the second email of a secure email change.
fn build_email_data(
    email: &MailVariables<'_>,
    current: Option<&MailVariables<'_>>,
    settings: &AuthSettings,
) -> Value {
    // As in Supabase, this is the base URL of `verify` and not that of the app.
    let site_url = match settings.public_url.trim_end_matches('/') {
        "" => settings.site_url.clone(),
        public_url => format!("{public_url}/auth/v1"),
    };
    let mut data = json!({
        "token": email.issued.code,
        "token_hash": email.issued.token,
        "redirect_to": email.redirect_to,
        "email_action_type": email.purpose.name(),
        "site_url": site_url,
        "token_new": "",
        "token_hash_new": "",
    });
    if let Some(current) = current {
        // Supabase pairs `token` with `token_hash_new`, and `token_new` with `token_hash`.
        data["token"] = current.issued.code.as_str().into();
        data["token_hash_new"] = current.issued.token.as_str().into();
        data["token_new"] = email.issued.code.as_str().into();
    }
    data
}

impl AuthService {
    /// Adds `emails` to `write`, or passes them to the hook now, so that its error fails the
    /// request before anything is stored. There are two emails only for a secure email change.
    pub(crate) async fn deliver_links(
        &self,
        mut write: SystemWrite,
        account: &UserAccount,
        emails: &[MailVariables<'_>],
        settings: &AuthSettings,
    ) -> Result<SystemWrite, AuthFailure> {
        let now_ms = self.state.now_ms();
        if !settings.runs_hook(HookKind::SendEmail, account) {
            for email in emails {
                write = enqueue(write, MAIL, email.mail_job(settings), now_ms)?;
            }
        } else if let Some((email, others)) = emails.split_first() {
            let current =
                others.first().filter(|other| other.purpose == TokenPurpose::EmailChangeCurrent);
            let payload = json!({
                "user": account.to_hook_json(now_ms),
                "email_data": build_email_data(email, current, settings),
            });
            self.call_hook(HookKind::SendEmail, payload, settings).await?;
        }
        Ok(write)
    }
}
