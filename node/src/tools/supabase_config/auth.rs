//! Maps `[auth]` to the cluster's auth settings. The file usually describes local development, so
//! it only ever makes those of a cluster stricter.

use serde_json::{Value, json};

use super::values::ConfigValues;

/// A key, its restrictive value, and the setting and value that enforce that.
const SWITCHES: [(&str, bool, &str, bool); 7] = [
    ("auth.enable_signup", false, "/signup", false),
    ("auth.enable_anonymous_sign_ins", false, "/anonymous_users", false),
    ("auth.enable_manual_linking", false, "/disable_manual_linking", true),
    ("auth.email.enable_signup", false, "/disable_email_sign_in", true),
    ("auth.email.enable_confirmations", true, "/require_email_confirmation", true),
    ("auth.email.double_confirm_changes", true, "/secure_email_change", true),
    ("auth.email.secure_password_change", true, "/reauthentication", true),
];
/// The interval between messages in a cluster whose settings omit it.
const DEFAULT_PAUSE_SECONDS: u64 = 60;
const LOWERCASE: &str = "abcdefghijklmnopqrstuvwxyz";
const DIGITS: &str = "0123456789";

/// What a key demands of a setting.
#[derive(Debug)]
enum AuthBound {
    Equal(bool),
    /// The key allows what this value of the setting forbids.
    Unwanted(bool),
    AtMost(u64),
    AtLeast(u64),
    Includes(Vec<String>),
}

#[derive(Debug)]
pub(super) struct AuthRule {
    pub(super) key: &'static str,
    /// A JSON pointer into the auth settings.
    pub(super) setting: &'static str,
    bound: AuthBound,
}

impl AuthRule {
    /// Whether `settings` forbid something that the key allows.
    pub(super) fn is_overruled(&self, settings: &Value) -> bool {
        let current = settings.pointer(self.setting).and_then(Value::as_bool).unwrap_or_default();
        matches!(self.bound, AuthBound::Unwanted(value) if value == current)
    }

    /// The merge patch that makes `settings` as strict as the key, unless they are.
    pub(super) fn build_patch(&self, settings: &Value) -> Option<Value> {
        let current = settings.pointer(self.setting).unwrap_or(&Value::Null);
        let value = match &self.bound {
            AuthBound::Equal(value) if current.as_bool().unwrap_or_default() != *value => {
                json!(value)
            }
            AuthBound::AtMost(limit) if current.as_u64().is_none_or(|it| it > *limit) => {
                json!(limit)
            }
            AuthBound::AtLeast(limit) if current.as_u64().is_none_or(|it| it < *limit) => {
                json!(limit)
            }
            AuthBound::Includes(wanted) => {
                let known = current.as_array().cloned().unwrap_or_default();
                let missing = wanted.iter().map(|it| json!(it)).filter(|it| !known.contains(it));
                let missing: Vec<Value> = missing.collect();
                (!missing.is_empty()).then(|| Value::Array([known, missing].concat()))?
            }
            _ => return None,
        };
        Some(self.setting[1..].rsplit('/').fold(value, |inner, name| json!({ name: inner })))
    }

    /// The value of the setting that equals the key, for a development node.
    pub(super) fn exact_value(&self) -> Value {
        match &self.bound {
            AuthBound::Equal(value) => json!(value),
            AuthBound::Unwanted(value) => json!(!value),
            AuthBound::AtMost(limit) | AuthBound::AtLeast(limit) => json!(limit),
            AuthBound::Includes(wanted) => json!(wanted),
        }
    }
}

pub(super) fn read_rules(values: &ConfigValues) -> Result<Vec<AuthRule>, String> {
    let mut rules = Vec::new();
    let mut add = |key, setting, bound: Option<AuthBound>| {
        rules.extend(bound.map(|bound| AuthRule { key, setting, bound }));
    };
    for (key, restrictive, setting, value) in SWITCHES {
        let choose = |it| {
            if it == restrictive { AuthBound::Equal(value) } else { AuthBound::Unwanted(value) }
        };
        add(key, setting, values.read_bool(key)?.map(choose));
    }
    for (key, setting) in [
        ("auth.sessions.timebox", "/session_max_seconds"),
        ("auth.sessions.inactivity_timeout", "/session_idle_seconds"),
    ] {
        add(key, setting, values.read_seconds(key)?.filter(|it| *it > 0).map(AuthBound::AtMost));
    }
    for (key, setting) in [
        ("auth.email.max_frequency", "/limits/mail_pause_seconds"),
        ("auth.sms.max_frequency", "/limits/sms/pause_seconds"),
    ] {
        let seconds = values.read_seconds(key)?.filter(|it| *it > DEFAULT_PAUSE_SECONDS);
        add(key, setting, seconds.map(AuthBound::AtLeast));
    }
    // The CLI's template disables TOTP altogether, although hosted projects have it.
    let key = "auth.mfa.totp.enroll_enabled";
    let is_closed = values.read_bool("auth.mfa.totp.verify_enabled")? == Some(true)
        && values.read_bool(key)? != Some(true);
    add(key, "/disable_mfa_enrollment", is_closed.then_some(AuthBound::Equal(true)));
    let key = "auth.jwt_expiry";
    let seconds = values.read_integer(key)?.filter(|it| *it > 0);
    add(key, "/access_token_seconds", seconds.map(AuthBound::AtMost));
    let key = "auth.minimum_password_length";
    add(key, "/password/min_length", values.read_integer(key)?.map(AuthBound::AtLeast));
    let key = "auth.password_requirements";
    let sets = values.read(key, "a value such as \"letters_digits\"", list_character_sets)?;
    add(key, "/password/required_characters", sets.map(AuthBound::Includes));
    Ok(rules)
}

fn list_character_sets(requirement: &str) -> Option<Vec<String>> {
    let (lower, upper, digits) =
        (LOWERCASE.to_owned(), LOWERCASE.to_uppercase(), DIGITS.to_owned());
    let symbols = ('!'..='~').filter(char::is_ascii_punctuation).collect();
    match requirement {
        "" => Some(Vec::new()),
        "letters_digits" => Some(vec![lower + &upper, digits]),
        "lower_upper_letters_digits" => Some(vec![lower, upper, digits]),
        "lower_upper_letters_digits_symbols" => Some(vec![lower, upper, digits, symbols]),
        _ => None,
    }
}
