//! The configurable rate limits for sign-in attempts, emails and SMS.

use serde::{Deserialize, Serialize};

use aerodb_api_http::error::Problem;

/// The largest configurable interval between two emails to one address.
const MAIL_PAUSE_SECONDS_MAX: u32 = 3_600;

/// Hourly rate limits. Each allows a burst of the full amount and then refills at a steady rate.
#[derive(Clone, Debug, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = SignInLimits)]
pub(crate) struct Limits {
    /// Incorrect passwords per account, counted separately for each network that the user has
    /// signed in from and for all other networks combined. An incorrect code counts as three.
    pub(crate) failures_per_account_max: u32,
    /// Incorrect passwords and codes per client IP address.
    pub(crate) failures_per_address_max: u32,
    /// Sign-ups and email requests per client IP address.
    pub(crate) requests_per_address_max: u32,
    /// Emails per recipient that unauthenticated users can request.
    #[serde(skip_serializing_if = "is_default_mails")]
    pub(crate) mails_per_recipient_max: u32,
    /// The minimum interval in seconds between emails to the same recipient.
    #[serde(skip_serializing_if = "is_default_pause")]
    pub(crate) mail_pause_seconds: u32,
    /// Limits for one-time codes sent by SMS.
    #[serde(skip_serializing_if = "SmsLimits::is_default")]
    pub(crate) sms: SmsLimits,
}

/// Limits for SMS, which cost money and are therefore a target of fraud.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, utoipa::ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct SmsLimits {
    /// Messages per phone number per hour.
    pub(crate) per_number_max: u32,
    /// Messages per client IP address per hour.
    pub(crate) per_address_max: u32,
    /// Messages per hour for the whole cluster.
    pub(crate) total_max: u32,
    /// The minimum interval in seconds between messages to the same number.
    pub(crate) pause_seconds: u32,
}

impl Default for SmsLimits {
    fn default() -> Self {
        Self { per_number_max: 6, per_address_max: 30, total_max: 1_000, pause_seconds: 60 }
    }
}

impl SmsLimits {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn check(&self) -> Result<(), Problem> {
        let hourly = [self.per_number_max, self.per_address_max, self.total_max];
        if hourly.iter().all(|max| (1..=1_000_000).contains(max))
            && self.pause_seconds <= MAIL_PAUSE_SECONDS_MAX
        {
            return Ok(());
        }
        let message = "each hourly limit must be 1 to 1000000, and pause_seconds must be 0 to 3600";
        Err(Problem::parameter("/limits/sms", message))
    }
}

const MAILS_PER_RECIPIENT_MAX: u32 = 6;
const MAIL_PAUSE_SECONDS: u32 = 60;

fn is_default_mails(max: &u32) -> bool {
    *max == MAILS_PER_RECIPIENT_MAX
}

fn is_default_pause(seconds: &u32) -> bool {
    *seconds == MAIL_PAUSE_SECONDS
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            failures_per_account_max: 30,
            failures_per_address_max: 300,
            requests_per_address_max: 1_000,
            mails_per_recipient_max: MAILS_PER_RECIPIENT_MAX,
            mail_pause_seconds: MAIL_PAUSE_SECONDS,
            sms: SmsLimits::default(),
        }
    }
}

impl Limits {
    pub(crate) fn are_sound(&self) -> bool {
        let all = [
            self.failures_per_account_max,
            self.failures_per_address_max,
            self.requests_per_address_max,
            self.mails_per_recipient_max,
        ];
        // More would cost nothing.
        all.iter().all(|max| (1..=1_000_000).contains(max))
            && self.mail_pause_seconds <= MAIL_PAUSE_SECONDS_MAX
    }
}
