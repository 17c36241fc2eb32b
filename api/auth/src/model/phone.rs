//! Phone numbers, and the phone identity of an account.

use serde_json::json;

use super::account::{UserAccount, identity_key};
use super::error::AuthError;

/// The provider of phone identities. Their subject is the number, which makes numbers unique.
pub(crate) const PHONE_PROVIDER: &str = "phone";

/// An E.164 number as it is stored and compared: its digits, without the `+`.
pub(crate) fn parse_phone(text: &str) -> Result<String, AuthError> {
    let text = text.trim();
    let digits = text.strip_prefix('+').unwrap_or(text).replace(' ', "");
    let is_valid = (2..=15).contains(&digits.len())
        && !digits.starts_with('0')
        && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_valid {
        Ok(digits)
    } else {
        Err(AuthError::invalid("Invalid phone number format (E.164 required)"))
    }
}

pub(crate) fn phone_exists() -> AuthError {
    AuthError::new(422, "phone_exists", "A user with this phone number has already been registered")
}

impl UserAccount {
    /// The number, if the user has received a code there or an operator vouches for it.
    pub(crate) fn confirmed_phone(&self) -> Option<&str> {
        self.phone.as_deref().filter(|_| self.phone_confirmed_ms.is_some())
    }

    /// Gives the account this number, unconfirmed, and the identity that goes with it.
    pub(crate) fn set_phone(&mut self, phone: &str, now_ms: u64) {
        self.remove_phone();
        let data = json!({
            "sub": self.id, "phone": phone, "email_verified": false, "phone_verified": false,
        });
        let data = data.as_object().cloned().unwrap_or_default();
        self.link(PHONE_PROVIDER, phone.to_owned(), data, now_ms);
        (self.phone, self.is_anonymous) = (Some(phone.to_owned()), false);
    }

    pub(crate) fn set_phone_confirmed(&mut self, confirmed_ms: Option<u64>) {
        self.phone_confirmed_ms = confirmed_ms.filter(|_| self.phone.is_some());
        let is_verified = self.phone_confirmed_ms.is_some();
        for identity in self.identities.iter_mut().filter(|it| it.provider == PHONE_PROVIDER) {
            identity.identity_data.insert("phone_verified".to_owned(), is_verified.into());
        }
    }

    /// Removes the number, its identity and a pending change.
    pub(crate) fn remove_phone(&mut self) {
        (self.phone, self.phone_confirmed_ms, self.new_phone) = (None, None, None);
        self.identities.retain(|identity| identity.provider != PHONE_PROVIDER);
        let keys = self.identities.iter().map(|one| identity_key(&one.provider, &one.id));
        self.identity_keys = keys.collect();
        self.note_providers();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn phone_numbers_are_normalized() {
        for (text, expected) in [
            ("+1 555 555 0100", Some("15555550100")),
            ("15555550100", Some("15555550100")),
            ("015555550100", None),
            ("+1-555-555-0100", None),
            ("++15555550100", None),
            ("1234567890123456", None),
            ("", None),
        ] {
            assert_eq!(parse_phone(text).ok().as_deref(), expected, "{text}");
        }
    }
}
