//! The settings of auth hooks: which code runs for each event, and how its requests are signed.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use serde::{Deserialize, Serialize};

use aerodb_api_http::error::Problem;

/// The length of a hook's URI.
const URI_BYTES_MAX: usize = 2_048;
/// The secrets of one hook. It has several while they are rotated.
const SECRETS_MAX: usize = 4;

/// An event for which a hook can run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HookKind {
    CustomAccessToken,
    BeforeUserCreated,
    SendEmail,
    SendSms,
    PasswordVerificationAttempt,
    MfaVerificationAttempt,
}

impl HookKind {
    pub(crate) const ALL: [Self; 6] = [
        Self::CustomAccessToken,
        Self::BeforeUserCreated,
        Self::SendEmail,
        Self::SendSms,
        Self::PasswordVerificationAttempt,
        Self::MfaVerificationAttempt,
    ];

    /// The name of its setting.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::CustomAccessToken => "custom_access_token",
            Self::BeforeUserCreated => "before_user_created",
            Self::SendEmail => "send_email",
            Self::SendSms => "send_sms",
            Self::PasswordVerificationAttempt => "password_verification_attempt",
            Self::MfaVerificationAttempt => "mfa_verification_attempt",
        }
    }

    /// The value of `metadata.name` in Supabase's payloads.
    pub(crate) fn event_name(self) -> &'static str {
        match self {
            Self::CustomAccessToken => "customize-access-token",
            Self::BeforeUserCreated => "before-user-created",
            Self::SendEmail => "send-email",
            Self::SendSms => "send-sms",
            Self::PasswordVerificationAttempt => "password-verification",
            Self::MfaVerificationAttempt => "mfa-verification",
        }
    }
}

/// Auth hooks, with the payloads and responses of Supabase's. They never run for admins.
#[derive(Clone, Debug, Default, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct AuthHooks {
    /// Adds claims to each access token, or refuses to issue it.
    #[serde(skip_serializing_if = "Option::is_none")]
    custom_access_token: Option<AuthHook>,
    /// Allows or refuses each sign-up and invitation.
    #[serde(skip_serializing_if = "Option::is_none")]
    before_user_created: Option<AuthHook>,
    /// Sends emails with links and codes instead of the SMTP server.
    #[serde(skip_serializing_if = "Option::is_none")]
    send_email: Option<AuthHook>,
    /// Sends one-time codes by SMS. Setting it enables phone sign-in.
    #[serde(skip_serializing_if = "Option::is_none")]
    send_sms: Option<AuthHook>,
    /// Allows or rejects each password sign-in, whether or not the password is correct.
    #[serde(skip_serializing_if = "Option::is_none")]
    password_verification_attempt: Option<AuthHook>,
    /// Allows or rejects each TOTP verification, whether or not the code is correct.
    #[serde(skip_serializing_if = "Option::is_none")]
    mfa_verification_attempt: Option<AuthHook>,
}

/// The code that runs for an auth event.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AuthHook {
    /// `pg-functions://postgres/SCHEMA/NAME` for a SQL function, `function:NAME` for a deployed
    /// function, or an HTTP URL.
    uri: String,
    /// The Standard Webhooks signing secret: `v1,whsec_` followed by Base64. Separate several with
    /// `|`. Required for a URL, and never returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
}

/// A parsed hook URI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HookTarget<'a> {
    Sql { schema: &'a str, name: &'a str },
    Function(&'a str),
    Url(&'a str),
}

impl<'a> HookTarget<'a> {
    fn parse(uri: &'a str) -> Option<Self> {
        // SQL names are put between double quotes, so they must not contain any.
        let is_name = |name: &str| {
            !name.is_empty()
                && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
        };
        if uri.len() > URI_BYTES_MAX {
            return None;
        }
        if let Some(path) = uri.strip_prefix("pg-functions://") {
            let (_database, qualified) = path.split_once('/')?;
            let (schema, name) = qualified.split_once('/')?;
            return (is_name(schema) && is_name(name)).then_some(Self::Sql { schema, name });
        }
        if let Some(name) = uri.strip_prefix("function:") {
            return is_name(name).then_some(Self::Function(name));
        }
        let url: http::Uri = uri.parse().ok()?;
        let is_web = matches!(url.scheme_str(), Some("http" | "https")) && url.host().is_some();
        is_web.then_some(Self::Url(uri))
    }
}

impl AuthHook {
    pub(crate) fn parse_target(&self, kind: HookKind) -> Result<HookTarget<'_>, Problem> {
        HookTarget::parse(&self.uri).ok_or_else(|| {
            Problem::parameter(
                &format!("/hooks/{}/uri", kind.name()),
                "expected pg-functions://postgres/SCHEMA/NAME, function:NAME or an HTTP URL",
            )
        })
    }
}

impl AuthHooks {
    pub(crate) fn get(&self, kind: HookKind) -> Option<&AuthHook> {
        match kind {
            HookKind::CustomAccessToken => self.custom_access_token.as_ref(),
            HookKind::BeforeUserCreated => self.before_user_created.as_ref(),
            HookKind::SendEmail => self.send_email.as_ref(),
            HookKind::SendSms => self.send_sms.as_ref(),
            HookKind::PasswordVerificationAttempt => self.password_verification_attempt.as_ref(),
            HookKind::MfaVerificationAttempt => self.mfa_verification_attempt.as_ref(),
        }
    }

    pub(crate) fn has(&self, kind: HookKind) -> bool {
        self.get(kind).is_some()
    }

    pub(crate) fn is_empty(&self) -> bool {
        !HookKind::ALL.into_iter().any(|kind| self.has(kind))
    }

    /// Removes the secret that a request or file gave for a hook. Secrets are stored separately.
    pub(crate) fn take_secret(&mut self, kind: HookKind) -> Option<String> {
        let hook = match kind {
            HookKind::CustomAccessToken => &mut self.custom_access_token,
            HookKind::BeforeUserCreated => &mut self.before_user_created,
            HookKind::SendEmail => &mut self.send_email,
            HookKind::SendSms => &mut self.send_sms,
            HookKind::PasswordVerificationAttempt => &mut self.password_verification_attempt,
            HookKind::MfaVerificationAttempt => &mut self.mfa_verification_attempt,
        };
        hook.as_mut()?.secret.take()
    }

    /// Refuses hooks that cannot be called. `secrets` has their secrets by name.
    pub(crate) fn check(&self, secrets: &BTreeMap<String, String>) -> Result<(), Problem> {
        for kind in HookKind::ALL {
            let Some(hook) = self.get(kind) else { continue };
            let is_url = matches!(hook.parse_target(kind)?, HookTarget::Url(_));
            if is_url && !secrets.contains_key(kind.name()) {
                let message = "a hook with a URL needs a secret, so that it can verify requests";
                return Err(Problem::parameter(&format!("/hooks/{}/secret", kind.name()), message));
            }
        }
        Ok(())
    }
}

/// The signing keys in the secret of a hook.
pub(crate) fn parse_secret(kind: HookKind, secret: &str) -> Result<Vec<hmac::Key>, Problem> {
    let parse_key = |one: &str| {
        let encoded = one.strip_prefix("v1,").unwrap_or(one).strip_prefix("whsec_")?;
        let key = STANDARD.decode(encoded).ok().filter(|key| !key.is_empty())?;
        Some(hmac::Key::new(hmac::HMAC_SHA256, &key))
    };
    let keys: Option<Vec<_>> = secret.split('|').map(parse_key).collect();
    keys.filter(|keys| keys.len() <= SECRETS_MAX).ok_or_else(|| {
        let message = format!(
            "expected `v1,whsec_` followed by 32 random bytes in Base64, or up to {SECRETS_MAX} \
             such secrets separated by `|`"
        );
        Problem::parameter(&format!("/hooks/{}/secret", kind.name()), message)
    })
}

/// The `webhook-signature` header of Standard Webhooks, with one signature for each key.
pub(crate) fn sign_request(keys: &[hmac::Key], id: &str, seconds: u64, body: &str) -> String {
    let content = format!("{id}.{seconds}.{body}");
    let sign = |key| format!("v1,{}", STANDARD.encode(hmac::sign(key, content.as_bytes())));
    keys.iter().map(sign).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hook_uris_name_sql_functions_functions_and_urls() {
        let url = "https://app.example/hook?a=1";
        for (uri, expected) in [
            ("pg-functions://postgres/s/f_1", Some(HookTarget::Sql { schema: "s", name: "f_1" })),
            ("function:send-email", Some(HookTarget::Function("send-email"))),
            (url, Some(HookTarget::Url(url))),
            ("pg-functions://postgres/f", None),
            ("pg-functions://postgres/s/f\"()", None),
            ("function:", None),
            ("ftp://app.example", None),
            ("send-email", None),
        ] {
            assert_eq!(HookTarget::parse(uri), expected, "{uri}");
        }
    }

    /// The example of the Standard Webhooks libraries.
    #[test]
    fn hook_signature_matches_standard_webhooks() {
        let secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
        let keys = parse_secret(HookKind::SendSms, &format!("v1,{secret}|{secret}")).unwrap();
        let (id, body) = ("msg_p5jXN8AQM9LWM0D4loKWxJek", r#"{"test": 2432232314}"#);
        let one = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
        assert_eq!(sign_request(&keys, id, 1_614_265_330, body), format!("{one} {one}"));
        for invalid in ["", "secret", "v1,whsec_", "whsec_!", "whsec_YQ==|"] {
            assert!(parse_secret(HookKind::SendSms, invalid).is_err(), "{invalid}");
        }
    }
}
