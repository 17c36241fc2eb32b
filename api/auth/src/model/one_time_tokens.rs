//! Mailed one-time tokens: a link, and a code of six digits to type.
//!
//! A link's token begins with the user's id. Token and code are stored as digests that only this
//! cluster can compute.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use uuid::Uuid;

use super::error::AuthError;
use super::flow_initiator::FlowInitiator;
use aerodb_api_core::caller::KeySet;

const VALID_MS: u64 = 3_600_000;
/// The lifetime of a code that was sent by SMS.
pub(crate) const SMS_VALID_MS: u64 = 600_000;
/// Says that the link ends in a code for the client that asked for it.
const PKCE: &str = "pkce_";

/// Purpose of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum TokenPurpose {
    Signup,
    Invite,
    Magiclink,
    Recovery,
    /// For the new address.
    EmailChange,
    /// For the present address, which has to agree as well.
    EmailChangeCurrent,
    /// A code beside a new password; it does not sign in.
    Reauthentication,
    /// A code that signs in and confirms the user's phone number.
    Sms,
    /// A code that was sent to the user's new phone number.
    PhoneChange,
}

impl TokenPurpose {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Signup => "signup",
            Self::Invite => "invite",
            Self::Magiclink => "magiclink",
            Self::Recovery => "recovery",
            Self::EmailChange | Self::EmailChangeCurrent => "email_change",
            Self::Reauthentication => "reauthentication",
            Self::Sms => "sms",
            Self::PhoneChange => "phone_change",
        }
    }

    fn is_for_phone(self) -> bool {
        matches!(self, Self::Sms | Self::PhoneChange)
    }

    /// Purposes that `type` of a request can mean.
    pub(crate) fn named(name: &str) -> &'static [Self] {
        match name {
            "signup" => &[Self::Signup],
            "invite" => &[Self::Invite],
            "magiclink" => &[Self::Magiclink],
            "recovery" => &[Self::Recovery],
            "email_change" => &[Self::EmailChange, Self::EmailChangeCurrent],
            // A code out of any mail that signs in.
            "email" => &[Self::Magiclink, Self::Signup, Self::Invite],
            _ => &[],
        }
    }

    /// Whether a new address waits for it.
    pub(crate) fn changes_email(self) -> bool {
        matches!(self, Self::EmailChange | Self::EmailChangeCurrent)
    }
}

/// By what a client shows that it is the one that asked (RFC 7636).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PkceChallenge {
    pub(crate) challenge: String,
    pub(crate) is_hashed: bool,
}

impl PkceChallenge {
    pub(crate) fn of(
        challenge: Option<String>,
        method: Option<&str>,
    ) -> Result<Option<Self>, AuthError> {
        let Some(challenge) = challenge.filter(|challenge| !challenge.is_empty()) else {
            return Ok(None);
        };
        let is_hashed = match method.unwrap_or("plain").to_ascii_lowercase().as_str() {
            "s256" => true,
            "plain" => false,
            _ => return Err(AuthError::invalid("code_challenge_method must be `s256` or `plain`")),
        };
        if !(43..=128).contains(&challenge.len()) {
            return Err(AuthError::invalid("code_challenge must be 43 to 128 characters long"));
        }
        Ok(Some(Self { challenge, is_hashed }))
    }

    /// Whether `verifier` is what the challenge was made of.
    pub(crate) fn is_met_by(&self, verifier: &str) -> bool {
        let made = match self.is_hashed {
            true => URL_SAFE_NO_PAD.encode(Sha256::digest(verifier)),
            false => verifier.to_owned(),
        };
        made.as_bytes().ct_eq(self.challenge.as_bytes()).into()
    }
}

/// As it is stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OneTimeToken {
    pub(crate) purpose: TokenPurpose,
    token_digest: String,
    code_digest: String,
    issued_ms: u64,
    /// The link was handed to a program, which follows it once: no page asks first.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(crate) is_direct: bool,
    /// The link was not sent to the address: following it proves nothing about that.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(crate) is_no_proof: bool,
    /// The other address has yet to agree to a change.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(crate) is_half: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) challenge: Option<PkceChallenge>,
    /// Of a sign-up: the hash of the password that it came with. It counts once the address is
    /// confirmed by this mail. So a stranger cannot choose a password for another user's address
    /// and wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) password_hash: Option<String>,
    /// The session that asked for a new email address, or the operator who issued the link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) initiator: Option<FlowInitiator>,
}

fn is_false(value: &bool) -> bool {
    !value
}

/// The parts that the user receives.
#[derive(Clone, Debug)]
pub(crate) struct IssuedToken {
    pub(crate) token: String,
    pub(crate) code: String,
}

/// Proof in a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TokenProof<'a> {
    Token(&'a str),
    Code(&'a str),
}

impl OneTimeToken {
    pub(crate) fn issue(
        user: &str,
        purpose: TokenPurpose,
        challenge: Option<PkceChallenge>,
        keys: &KeySet,
        now_ms: u64,
    ) -> (Self, IssuedToken) {
        let prefix = if challenge.is_some() { PKCE } else { "" };
        let token = format!("{prefix}{}{:032x}", user.replace('-', ""), rand::random::<u128>());
        let code = format!("{:06}", rand::random_range(0..1_000_000));
        let one_time = Self {
            purpose,
            token_digest: keys.keyed_digest("token", &token),
            code_digest: keys.keyed_digest("code", &format!("{user} {code}")),
            issued_ms: now_ms,
            is_direct: false,
            is_no_proof: false,
            is_half: false,
            challenge,
            password_hash: None,
            initiator: None,
        };
        (one_time, IssuedToken { token, code })
    }

    /// Whether `initiator` is an operator, as opposed to a user who changes their own address.
    pub(crate) fn is_operator_link(&self) -> bool {
        self.is_direct || !self.purpose.changes_email()
    }

    fn is_valid(&self, now_ms: u64) -> bool {
        now_ms < self.issued_ms + if self.purpose.is_for_phone() { SMS_VALID_MS } else { VALID_MS }
    }

    fn is_proved(&self, user: &str, proof: TokenProof<'_>, keys: &KeySet) -> bool {
        match proof {
            TokenProof::Token(token) => keys.is_keyed_digest("token", token, &self.token_digest),
            TokenProof::Code(code) => {
                let code = format!("{user} {}", code.trim());
                keys.is_keyed_digest("code", &code, &self.code_digest)
            }
        }
    }
}

/// Id of the user that a link's token belongs to.
pub(crate) fn user_of(token: &str) -> Option<String> {
    let id = token.strip_prefix(PKCE).unwrap_or(token).get(..32)?;
    Some(Uuid::try_parse(id).ok()?.to_string())
}

/// Whether a mail went out to the user within `pause_ms`.
pub(crate) fn was_just_sent(all: &[OneTimeToken], pause_ms: u64, now_ms: u64) -> bool {
    let mut emailed = all.iter().filter(|one| !one.purpose.is_for_phone());
    emailed.any(|one| now_ms.saturating_sub(one.issued_ms) < pause_ms)
}

/// The one that `proof` proves.
pub(crate) fn find<'a>(
    all: &'a [OneTimeToken],
    purposes: &[TokenPurpose],
    user: &str,
    proof: TokenProof<'_>,
    keys: &KeySet,
    now_ms: u64,
) -> Option<&'a OneTimeToken> {
    all.iter().find(|one| {
        purposes.contains(&one.purpose) && one.is_valid(now_ms) && one.is_proved(user, proof, keys)
    })
}

/// Takes the one that `proof` proves out of `all`, and everything else that would sign in. A wrong
/// proof changes nothing: otherwise strangers could end the links of others.
pub(crate) fn take(
    all: &mut Vec<OneTimeToken>,
    purposes: &[TokenPurpose],
    user: &str,
    proof: TokenProof<'_>,
    keys: &KeySet,
    now_ms: u64,
) -> Option<OneTimeToken> {
    let found = find(all, purposes, user, proof, keys, now_ms)?.clone();
    all.retain(|one| one.purpose.changes_email() && one.purpose != found.purpose);
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aerodb_api_core::caller::KeySet;

    const USER: &str = "0b9f0c3e-6b6a-4f0e-9a55-0d7c3a0f7f11";

    #[test]
    fn one_time_token_works_once_and_expires() {
        let keys = KeySet::generate_unstored().unwrap();
        let (one, issued) = OneTimeToken::issue(USER, TokenPurpose::Signup, None, &keys, 1_000);
        assert_eq!(user_of(&issued.token).as_deref(), Some(USER));
        let signup = TokenPurpose::named("signup");
        let used = |proof: TokenProof<'_>, purposes: &[TokenPurpose], now_ms| {
            let mut all = vec![one.clone()];
            (take(&mut all, purposes, USER, proof, &keys, now_ms).is_some(), all.len())
        };
        assert_eq!(used(TokenProof::Token(&issued.token), signup, 2_000), (true, 0));
        assert_eq!(
            used(
                TokenProof::Code(&format!(" {} ", issued.code)),
                TokenPurpose::named("email"),
                2_000
            ),
            (true, 0)
        );
        assert_eq!(
            used(TokenProof::Token(&issued.token), TokenPurpose::named("recovery"), 2_000),
            (false, 1)
        );
        assert_eq!(used(TokenProof::Token(&issued.token), signup, 1_000 + VALID_MS), (false, 1));
        assert_eq!(used(TokenProof::Code("none"), signup, 2_000), (false, 1));
    }

    /// The example of RFC 7636.
    #[test]
    fn pkce_challenge_is_met_by_its_verifier() {
        let challenge = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM";
        let verifier = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
        let hashed = PkceChallenge::of(Some(challenge.into()), Some("s256")).unwrap().unwrap();
        assert!(hashed.is_met_by(verifier) && !hashed.is_met_by(challenge));
        let plain = PkceChallenge::of(Some(verifier.into()), None).unwrap().unwrap();
        assert!(plain.is_met_by(verifier) && !plain.is_met_by("other"));
        assert!(PkceChallenge::of(Some("short".into()), Some("s256")).is_err());
        assert_eq!(PkceChallenge::of(None, None).unwrap(), None);
    }
}
