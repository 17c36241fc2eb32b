//! The restrictions of a configuration file that no command can apply. A command that fills a
//! cluster fails on them before it changes anything. A development node only reports them.

use super::SupabaseConfig;
use super::keys::may_be_misspelled_restriction;
use super::values::ConfigValues;
use crate::shared::exit::UserError;
use RestrictiveValues::{Above, Below, OffInSection, On};

/// The values with which a key restricts access. The value in the Supabase CLI's template is never
/// among them.
#[derive(Clone, Copy)]
enum RestrictiveValues {
    On,
    /// False in the cluster's section. At the top level, the key only omits a local container.
    OffInSection,
    Below(u64),
    Above(u64),
}

const AUTH_LIMITS: &str = "this rate limit; set `limits` in the auth settings instead";

/// A key, its restrictive values, and the end of the sentence "AeroDB does not support".
const UNENFORCED_KEYS: &[(&str, RestrictiveValues, &str)] = &[
    ("auth.captcha.enabled", On, "CAPTCHA"),
    ("auth.email.otp_expiry", Below(3_600), "another lifetime for codes"),
    ("auth.email.otp_length", Above(6), "longer codes"),
    ("auth.email.require_current_password", On, "this check; use secure_password_change"),
    ("auth.enabled", OffInSection, "disabling the auth API"),
    ("auth.mfa.max_enrolled_factors", Below(10), "a limit below 10 factors"),
    ("auth.rate_limit.anonymous_users", Below(30), AUTH_LIMITS),
    ("auth.rate_limit.email_sent", Below(2), AUTH_LIMITS),
    ("auth.rate_limit.sign_in_sign_ups", Below(30), AUTH_LIMITS),
    ("auth.rate_limit.sms_sent", Below(30), AUTH_LIMITS),
    ("auth.rate_limit.token_refresh", Below(150), AUTH_LIMITS),
    ("auth.rate_limit.token_verifications", Below(30), AUTH_LIMITS),
    ("auth.refresh_token_reuse_interval", Below(10), "an interval below 10 seconds"),
    ("db.network_restrictions.enabled", On, "network restrictions; use a firewall"),
    ("edge_runtime.enabled", OffInSection, "disabling all functions; disable each one"),
    ("realtime.enabled", OffInSection, "disabling realtime; empty its publication"),
    ("storage.enabled", OffInSection, "disabling storage"),
    ("storage.s3_protocol.enabled", OffInSection, "disabling the S3 protocol"),
];

pub(super) fn list_unenforced_keys() -> impl Iterator<Item = &'static str> {
    UNENFORCED_KEYS.iter().map(|(key, ..)| *key)
}

impl RestrictiveValues {
    fn matches(self, key: &str, values: &ConfigValues) -> Result<bool, String> {
        Ok(match self {
            On => values.read_bool(key)? == Some(true),
            OffInSection => values.is_remote(key) && values.read_bool(key)? == Some(false),
            Below(limit) => values.read_integer(key)?.is_some_and(|it| it < limit),
            Above(limit) => values.read_integer(key)?.is_some_and(|it| it > limit),
        })
    }
}

/// Whether `key` is such a restriction in `section`, the values of one `[remotes.*]` section.
pub(super) fn is_unenforced(key: &str, section: &ConfigValues) -> bool {
    let mut known = UNENFORCED_KEYS.iter().filter(|(known, ..)| *known == key);
    may_be_misspelled_restriction(key)
        || known.any(|(_, restrictive, _)| match restrictive {
            OffInSection => section.read_bool(key) != Ok(Some(true)),
            _ => restrictive.matches(key, section) != Ok(false),
        })
}

impl SupabaseConfig {
    /// Fails if the file has a restriction that a cluster would not enforce.
    pub(crate) fn check_enforceable(&self) -> Result<(), UserError> {
        let mut reasons = Vec::new();
        for (key, restrictive, feature) in UNENFORCED_KEYS {
            let matches = restrictive.matches(key, &self.values);
            if matches.map_err(|why| self.describe_invalid(why))? {
                reasons.push(format!("{key}: AeroDB does not support {feature}"));
            }
        }
        let unknown = self.values.list_keys().filter(|key| may_be_misspelled_restriction(key));
        reasons.extend(unknown.map(|key| {
            format!("{key}: the key is unknown, but resembles a restriction; check its spelling")
        }));
        if reasons.is_empty() {
            return Ok(());
        }
        let what = format!("{} has restrictions that the cluster cannot enforce", self.file_name);
        Err(UserError::usage(what).why(reasons.join("\n       ")).remedy(
            "if the app is safe without them, remove these keys, or give them their defaults in \
             the cluster's [remotes.NAME]",
        ))
    }
}
