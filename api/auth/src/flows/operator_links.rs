//! Invitations and other links that operators issue.

use aerodb_engine::credential::USERS;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::precondition::Kind as Condition;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::mail_sign_in::NewToken;
use super::profiles::insert_user;
use super::service::{AuthService, find_by_email, secrets_of};
use crate::model::account::{SECRETS, UserAccount, invalid_email, normal_email, takes_mails};
use crate::model::error::{AuthError, AuthFailure};
use crate::model::flow_initiator::FlowInitiator;
use crate::model::mail_templates::MailVariables;
use crate::model::one_time_tokens::{IssuedToken, TokenPurpose};
use crate::model::settings::AuthSettings;
use aerodb_api_core::audit::with_audit_entry;

/// Parameters for generating an email link.
#[derive(Default, Deserialize, utoipa::ToSchema)]
#[serde(default)]
#[schema(as = Link)]
pub(crate) struct LinkRequest {
    pub(crate) r#type: Option<String>,
    email: String,
    /// The new email address, for the types `email_change_current` and `email_change_new`.
    new_email: Option<String>,
    password: Option<String>,
    #[schema(value_type = Option<Object>)]
    data: Option<Map<String, Value>>,
    pub(crate) redirect_to: Option<String>,
    /// Whether the link will be delivered to the user's email address, so that following it proves
    /// ownership of the address. Defaults to true.
    proves_email: Option<bool>,
}

impl LinkRequest {
    /// Validates and normalizes the new address of an email change.
    fn parse_new_email(&self) -> Result<String, AuthError> {
        if self.proves_email == Some(false) {
            return Err(AuthError::invalid("proves_email cannot be false for an email change"));
        }
        let Some(email) = &self.new_email else {
            return Err(AuthError::invalid("new_email is required for an email change"));
        };
        normal_email(email).filter(|email| takes_mails(email)).ok_or_else(|| invalid_email(email))
    }
}

fn email_exists() -> AuthError {
    let message = "A user with this email address has already been registered";
    AuthError::new(422, "email_exists", message)
}

impl AuthService {
    /// A link that an admin makes, for a user that may not exist yet.
    pub(crate) async fn link(
        &self,
        link: LinkRequest,
        purpose: TokenPurpose,
        redirect: Option<&str>,
        is_mailed: bool,
    ) -> Result<(Value, IssuedToken, String), AuthFailure> {
        let email = normal_email(&link.email).ok_or_else(|| invalid_email(&link.email))?;
        let new_email = purpose.changes_email().then(|| link.parse_new_email()).transpose()?;
        let view = self.fresh().await?;
        let settings = AuthSettings::of(&view)?;
        if is_mailed {
            settings.check_link_delivery(&view)?;
        }
        let now_ms = self.state.now_ms();
        let known = find_by_email(&view, &email)?;
        let is_new = known.is_none();
        let mut account = match known {
            Some(account)
                if purpose == TokenPurpose::Invite && account.email_confirmed_ms.is_some() =>
            {
                return Err(email_exists().into());
            }
            Some(account) => account,
            None if !matches!(purpose, TokenPurpose::Signup | TokenPurpose::Invite) => {
                return Err(AuthError::new(
                    404,
                    "user_not_found",
                    "User with this email not found",
                )
                .into());
            }
            None if !takes_mails(&email) => return Err(invalid_email(&email).into()),
            None => UserAccount::new(UserAccount::generate_id(), Some(email.clone()), now_ms),
        };
        self.check_may_manage(&account)?;
        account.merge_user_metadata(&link.data.unwrap_or_default())?;
        if purpose == TokenPurpose::Invite {
            account.invited_ms = Some(now_ms);
        }
        if is_new {
            self.admit_new_user(&account, &settings).await?;
        }
        let mut secrets = secrets_of(&view, &account.id)?;
        if let Some(password) = link.password.filter(|_| is_new) {
            settings.password.check(&password, Some(&email))?;
            secrets.password_hash = Some(self.hasher.hash(&password).await?);
        }
        let is_no_proof = !is_mailed && link.proves_email == Some(false);
        let initiator = Some(FlowInitiator::of(&self.caller));
        let (write, issued) = if let Some(new_email) = new_email.as_deref() {
            if find_by_email(&view, new_email)?.is_some() {
                return Err(email_exists().into());
            }
            let (user, change) = ((&mut account, &mut secrets), (purpose, new_email));
            let issued = self.issue_email_change_link(user, change, initiator, &settings).await?;
            let write = SystemWrite::new().put(&SECRETS, &account.id, &secrets)?;
            (write.when(secrets.unchanged()), issued)
        } else {
            let token =
                NewToken { is_direct: !is_mailed, is_no_proof, initiator, ..NewToken::of(purpose) };
            self.issue(&account, secrets, token).await?
        };
        let mut write = match is_new {
            true => insert_user(write, &account, (&view, &settings, now_ms))?,
            false => write
                .put(&USERS, &account.id, &account)?
                .when(Condition::IfRevision(account.revision)),
        };
        let redirect = settings.redirect(redirect);
        let letter = MailVariables {
            purpose,
            email: &email,
            new_email: new_email.as_deref(),
            issued: &issued,
            redirect_to: &redirect,
        };
        let action_link = letter.link(&settings);
        if is_mailed {
            write = self.deliver_links(write, &account, &[letter], &settings).await?;
        }
        if is_new {
            let detail = json!({ "email": email, "role": account.role });
            write = with_audit_entry(write, &self.caller, "user_created", &account.id, detail)?;
        }
        let action = if is_mailed { "user_invited" } else { "link_generated" };
        let mut detail = json!({ "email": email, "type": purpose.name() });
        if let Some(new_email) = &new_email {
            detail["new_email"] = new_email.as_str().into();
        }
        let write = with_audit_entry(write, &self.caller, action, &account.id, detail)?;
        self.state.write_as_service(write, Some(&self.caller)).await?;
        let shown = if is_new { account.user_json_at(now_ms) } else { account.user_json() };
        Ok((shown, issued, action_link))
    }
}
