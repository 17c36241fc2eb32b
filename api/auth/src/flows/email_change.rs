//! A new address: it counts once its owner has confirmed it and, with `secure_email_change`, the
//! owner of the present one as well.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;

use super::service::AuthService;
use crate::model::account::{UserAccount, UserSecrets};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::hooks::HookKind;
use crate::model::mail_templates::MailVariables;
use crate::model::one_time_tokens::{IssuedToken, OneTimeToken, PkceChallenge, TokenPurpose};
use crate::model::settings::AuthSettings;

/// The present address of `account`, if it has to agree to another one. One that nobody has proved
/// to read cannot.
fn agreeing<'a>(account: &'a UserAccount, settings: &AuthSettings) -> Option<&'a str> {
    let has_to_agree = settings.secure_email_change && account.has_proved_email();
    account.email.as_deref().filter(|_| has_to_agree)
}

impl AuthService {
    /// Counts the mails about a new address.
    pub(crate) fn limit_email_change(
        &self,
        view: &StateView,
        account: &UserAccount,
        settings: &AuthSettings,
    ) -> Result<(), AuthFailure> {
        let emails = account.new_email.as_deref().into_iter().chain(agreeing(account, settings));
        emails.into_iter().try_for_each(|email| self.limit_mails(view, email, &settings.limits))
    }

    /// `write`, which also mails links to all addresses that have yet to agree to the new one.
    /// `secrets` then have to be written, too.
    pub(crate) async fn with_email_change_letters(
        &self,
        write: SystemWrite,
        account: &UserAccount,
        secrets: &mut UserSecrets,
        challenge: Option<PkceChallenge>,
        (redirect, settings): (&str, &AuthSettings),
    ) -> Result<SystemWrite, AuthFailure> {
        let Some(new_email) = account.new_email.as_deref() else { return Ok(write) };
        let (keys, now_ms) = (self.state.token_keys().await?, self.state.now_ms());
        let present = agreeing(account, settings);
        // Sent again after one side has agreed, only the other is asked.
        let waiting: Vec<_> =
            secrets.one_time.iter().filter(|one| one.purpose.changes_email()).collect();
        let left = match waiting[..] {
            // The payload of the hook cannot say that only one side is left.
            _ if settings.runs_hook(HookKind::SendEmail, account) => None,
            [last] if present.is_some() && !last.is_half => Some(last.purpose),
            _ => None,
        };
        // Anyone can ask to resend the links. They stay bound to the session that asked first.
        let initiator = if self.caller.user_id() == Some(account.id.as_str()) {
            Some(FlowInitiator::of(&self.caller))
        } else if waiting.iter().any(|one| one.is_direct) {
            // An operator delivers these links. Emailed copies would skip the checks on the issuer.
            return Ok(write);
        } else if let Some(former) = waiting.first() {
            former.initiator.clone()
        } else {
            return Ok(write);
        };
        let sides = [
            (TokenPurpose::EmailChange, Some(new_email)),
            (TokenPurpose::EmailChangeCurrent, present),
        ];
        secrets.one_time.retain(|one| !one.purpose.changes_email());
        let mut links = Vec::new();
        for (purpose, email) in sides {
            let Some(email) = email.filter(|_| left.is_none_or(|left| left == purpose)) else {
                continue;
            };
            let (mut one_time, issued) =
                OneTimeToken::issue(&account.id, purpose, challenge.clone(), &keys, now_ms);
            one_time.is_half = present.is_some() && left.is_none();
            one_time.initiator.clone_from(&initiator);
            secrets.one_time.push(one_time);
            links.push((purpose, email, issued));
        }
        let mut emails = Vec::new();
        for (purpose, email, issued) in &links {
            emails.push(MailVariables {
                purpose: *purpose,
                email,
                new_email: Some(new_email),
                issued,
                redirect_to: redirect,
            });
        }
        self.deliver_links(write, account, &emails, settings).await
    }

    /// Issues an operator's link for one side of a change to `new_email`. The caller must write
    /// `account` and `secrets`.
    pub(crate) async fn issue_email_change_link(
        &self,
        (account, secrets): (&mut UserAccount, &mut UserSecrets),
        (purpose, new_email): (TokenPurpose, &str),
        initiator: Option<FlowInitiator>,
        settings: &AuthSettings,
    ) -> Result<IssuedToken, AuthFailure> {
        let is_for_current = purpose == TokenPurpose::EmailChangeCurrent;
        if is_for_current && !settings.secure_email_change {
            let message = "Enable secure_email_change to generate a link for the current address";
            return Err(AuthError::invalid(message).into());
        }
        let (keys, now_ms) = (self.state.token_keys().await?, self.state.now_ms());
        let is_same_change = account.new_email.as_deref() == Some(new_email);
        account.new_email = Some(new_email.to_owned());
        let tokens = &mut secrets.one_time;
        if !is_same_change {
            // A confirmation of another address says nothing about this one.
            tokens.retain(|one| !one.purpose.changes_email());
        }
        let is_last = tokens.iter().any(|one| one.purpose == purpose && !one.is_half);
        let is_half = settings.secure_email_change && !is_last;
        let issue = |purpose: TokenPurpose| {
            let (mut token, issued) =
                OneTimeToken::issue(&account.id, purpose, None, &keys, now_ms);
            (token.is_direct, token.is_half) = (true, is_half);
            token.initiator.clone_from(&initiator);
            (token, issued)
        };
        tokens.retain(|one| one.purpose != purpose);
        if is_half {
            if let Some(other) = tokens.iter_mut().find(|one| one.purpose.changes_email()) {
                other.is_half = true;
            } else {
                // Nobody receives this token. It records the first confirmation if that arrives
                // before the link for the other side is generated.
                let other = if is_for_current {
                    TokenPurpose::EmailChange
                } else {
                    TokenPurpose::EmailChangeCurrent
                };
                tokens.push(issue(other).0);
            }
        }
        let (token, issued) = issue(purpose);
        tokens.push(token);
        Ok(issued)
    }
}

/// Notes that one of both addresses has agreed. False if the link to the other is no longer good.
pub(crate) fn agree(secrets: &mut UserSecrets) -> bool {
    let other = secrets.one_time.iter_mut().find(|one| one.purpose.changes_email());
    other.map(|other| other.is_half = false).is_some()
}
