//! Maps `[auth]` to the cluster's auth settings. The file usually describes local development, so
//! only a key in a `[remotes.*]` section relaxes those of a cluster.

use serde_json::{Value, json};

use super::SupabaseConfig;
use super::values::ConfigValues;

/// A key, its restrictive value, and the setting and value that enforce that.
const SWITCHES: [(&str, bool, &str, bool); 7] = [
    ("auth.enable_signup", false, "/signup", false),
    ("auth.enable_anonymous_sign_ins", false, "/anonymous_users", false),
    ("auth.enable_manual_linking", false, "/disable_manual_linking", true),
    ("auth.email.enable_signup", false, "/disable_email_sign_in", true),
    (CONFIRMATIONS_KEY, true, "/require_email_confirmation", true),
    ("auth.email.double_confirm_changes", true, "/secure_email_change", true),
    ("auth.email.secure_password_change", true, "/reauthentication", true),
];
/// The interval between messages in a cluster whose settings omit it.
const DEFAULT_PAUSE_SECONDS: u64 = 60;
pub(super) const CONFIRMATIONS_KEY: &str = "auth.email.enable_confirmations";
pub(super) const WEBAUTHN: &str = "auth.webauthn";
/// What omitted keys mean on a development node.
const LOCAL_DEFAULTS: &str = "
    [auth]
    enable_signup = true
    enable_anonymous_sign_ins = false
    enable_manual_linking = false
    jwt_expiry = 3600
    minimum_password_length = 6
    password_requirements = ''
    [auth.email]
    enabled = true
    enable_confirmations = false
    double_confirm_changes = true
    secure_password_change = false";
const LOWERCASE: &str = "abcdefghijklmnopqrstuvwxyz";
const DIGITS: &str = "0123456789";

/// What a key demands of a setting.
#[derive(Debug)]
enum AuthBound {
    Equal(bool),
    /// The key allows what this value of the setting forbids.
    Unwanted(bool),
    AtMost(u64),
    Unlimited,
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
    /// Whether the key is a switch with its permissive value.
    pub(super) fn is_permissive(&self) -> bool {
        matches!(self.bound, AuthBound::Unwanted(_))
    }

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
        Some(self.nest(value))
    }

    /// The merge patch that gives `settings` the value of the key, if they are stricter.
    pub(super) fn build_relaxing_patch(&self, settings: &Value) -> Option<Value> {
        let wanted = self.exact_value();
        let is_equal = match settings.pointer(self.setting) {
            Some(current) => *current == wanted,
            None => wanted.is_null() || wanted == false || wanted == json!([]),
        };
        let patch = self.nest(wanted);
        let is_looser = self.build_patch(settings).as_ref() == Some(&patch);
        (!is_equal && !is_looser).then_some(patch)
    }

    fn nest(&self, value: Value) -> Value {
        self.setting[1..].rsplit('/').fold(value, |inner, name| json!({ name: inner }))
    }

    /// The value of the setting that equals the key.
    pub(super) fn exact_value(&self) -> Value {
        match &self.bound {
            AuthBound::Equal(value) => json!(value),
            AuthBound::Unwanted(value) => json!(!value),
            AuthBound::AtMost(limit) | AuthBound::AtLeast(limit) => json!(limit),
            AuthBound::Unlimited => Value::Null,
            AuthBound::Includes(wanted) => json!(wanted),
        }
    }
}

pub(super) fn read_rules(values: &ConfigValues) -> Result<Vec<AuthRule>, String> {
    let mut rules = Vec::new();
    let mut add = |key, setting, bound: Option<AuthBound>| {
        rules.extend(bound.map(|bound| AuthRule { key, setting, bound }));
    };
    // A project without the auth service has no users, so it must not get any through sign-ups.
    let has_auth = values.read_bool("auth.enabled")? != Some(false);
    for (key, restrictive, setting, value) in SWITCHES {
        let key = if setting == "/signup" && !has_auth {
            "auth.enabled"
        } else {
            values.choose_name(key)
        };
        let choose = |it| {
            if it == restrictive { AuthBound::Equal(value) } else { AuthBound::Unwanted(value) }
        };
        add(key, setting, values.read_bool(key)?.map(choose));
    }
    for (key, setting) in [
        ("auth.sessions.timebox", "/session_max_seconds"),
        ("auth.sessions.inactivity_timeout", "/session_idle_seconds"),
    ] {
        let seconds = values.read_seconds(key)?.filter(|it| *it > 0);
        add(key, setting, Some(seconds.map_or(AuthBound::Unlimited, AuthBound::AtMost)));
    }
    for (key, setting) in [
        ("auth.email.max_frequency", "/limits/mail_pause_seconds"),
        ("auth.sms.max_frequency", "/limits/sms/pause_seconds"),
    ] {
        let seconds = values
            .read_seconds(key)?
            .filter(|it| *it > DEFAULT_PAUSE_SECONDS || values.is_remote(key));
        add(key, setting, seconds.map(AuthBound::AtLeast));
    }
    // The CLI's template disables TOTP altogether, although hosted projects have it.
    let key = "auth.mfa.totp.enroll_enabled";
    let can_enroll = values.read_bool(key)? == Some(true);
    let can_verify = values.read_bool("auth.mfa.totp.verify_enabled")? == Some(true);
    if can_enroll {
        add(key, "/disable_mfa_enrollment", Some(AuthBound::Unwanted(true)));
    } else if can_verify || values.is_remote(key) {
        add(key, "/disable_mfa_enrollment", Some(AuthBound::Equal(true)));
    }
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

/// The rules of a development node for the settings that `rules` omit.
pub(super) fn list_default_rules(rules: &[AuthRule]) -> Result<Vec<AuthRule>, String> {
    let values = ConfigValues::parse(super::TOML_FILE, LOCAL_DEFAULTS, Default::default())?;
    let mut defaults = read_rules(&values)?;
    defaults.retain(|default| rules.iter().all(|rule| rule.setting != default.setting));
    Ok(defaults)
}

impl SupabaseConfig {
    /// The `webauthn` setting, if the file names a relying party.
    pub(super) fn read_relying_party(&self) -> Result<Option<Value>, String> {
        let Some(id) = self.values.read_string("auth.webauthn.rp_id")? else { return Ok(None) };
        Ok(Some(json!({
            "rp_id": id,
            "rp_origins": self.values.read_list("auth.webauthn.rp_origins")?.unwrap_or_default(),
            "rp_display_name": self.values.read_string("auth.webauthn.rp_display_name")?,
        })))
    }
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
