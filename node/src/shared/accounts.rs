//! Requests and passwords for admin accounts.

use serde_json::json;

use crate::shared::client::ApiRequest;
use crate::shared::secret::Secret;

pub(crate) const USERS: &str = "/auth/v1/admin/users";
/// Where a password may be given.
pub(crate) const PASSWORD_VARIABLE: &str = "AERODB_ADMIN_PASSWORD";
/// Letters and digits of a generated password that cannot be taken for each other.
const LETTERS: &[u8] = b"abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789";
const GENERATED_CHARS: usize = 20;

pub(crate) fn given_password() -> Option<Secret> {
    std::env::var(PASSWORD_VARIABLE)
        .ok()
        .filter(|text| !text.is_empty())
        .map(|text| Secret::new(&text))
}

/// The request that creates an admin with the operator role `role`.
pub(crate) fn new_admin(
    email: &str,
    password: &Secret,
    role: &str,
) -> serde_json::Result<ApiRequest> {
    ApiRequest::post(USERS).json(&json!({
        "email": email, "password": password.expose(), "email_confirm": true, "role": "admin",
        "operator_role": role,
    }))
}

/// These routes speak GoTrue's protocol: from this version on, the code of an error is a word.
pub(crate) fn with_words(call: ApiRequest) -> ApiRequest {
    call.header("x-supabase-api-version", "2024-01-01")
}

pub(crate) fn generated() -> Secret {
    let letter = || char::from(LETTERS[rand::random_range(0..LETTERS.len())]);
    Secret::new(&std::iter::repeat_with(letter).take(GENERATED_CHARS).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_passwords_are_long_and_differ() {
        let (one, other) = (generated(), generated());
        assert_eq!(one.expose().len(), GENERATED_CHARS);
        assert_ne!(one.expose(), other.expose());
    }
}
