//! Rate limits for clients that are not signed in: failed proofs by account and by client address,
//! and sign-ups and mails by client address.
//!
//! Each node counts, and tells the others what it has counted. So the limits hold for the cluster,
//! without a write for each attempt. A lost message only lets a client try a little longer.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_raft::Messages;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::service::{AuthService, find_by_login};
use super::sign_in_failures::SignInFailure;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::limits::Limits;
use crate::model::settings::AuthSettings;
use aerodb_api_core::rate_limits::{BucketCost, LeakyBuckets};
use aerodb_api_core::state::ApiState;

/// The topics of messages between nodes: attempts, and those that turned out to be right.
const TOPIC: &str = "auth-attempts";
const RETURNED: &str = "auth-attempts-returned";
const HOUR_MS: u64 = 3_600_000;
/// A code has six digits: a wrong one counts as much as so many wrong passwords.
const CODE_WEIGHT: u64 = 3;
/// Rotations of the refresh token of one session.
const ROTATIONS_PER_HOUR_MAX: u32 = 300;
/// Calls of the access token hook for one session.
const TOKEN_HOOK_CALLS_PER_HOUR_MAX: u32 = 1_800;

/// Cost of an attempt in the hourly limit of an account or address.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct AttemptCost {
    whose: String,
    ms: u64,
    /// How much may be used at once.
    #[serde(default = "an_hour")]
    room_ms: u64,
}

fn an_hour() -> u64 {
    HOUR_MS
}

impl AttemptCost {
    fn new(kind: &str, name: &str, per_hour_max: u32) -> Self {
        let ms = HOUR_MS / u64::from(per_hour_max.max(1));
        Self { whose: format!("{kind} {name}"), ms, room_ms: HOUR_MS }
    }

    /// One in `pause_ms`.
    fn paused(kind: &str, name: &str, pause_ms: u64) -> Self {
        Self { whose: format!("{kind} {name}"), ms: pause_ms, room_ms: pause_ms }
    }

    fn times(self, weight: u64) -> Self {
        Self { ms: (self.ms * weight).min(self.room_ms), ..self }
    }
}

impl BucketCost for AttemptCost {
    type Key = String;

    fn key(&self) -> &String {
        &self.whose
    }

    fn amount(&self) -> u64 {
        self.ms
    }

    fn capacity(&self) -> u64 {
        self.room_ms
    }
}

/// The attempts that this node knows of. Cheap to clone.
#[derive(Clone)]
pub(crate) struct AttemptLimiter {
    ledger: Arc<Mutex<LeakyBuckets<AttemptCost>>>,
    messages: Messages,
}

impl AttemptLimiter {
    /// Begins to count, here and what other nodes tell.
    pub(crate) fn start(state: &ApiState) -> Self {
        let messages = state.handle().messages();
        let attempts = Self { ledger: Arc::default(), messages: messages.clone() };
        for topic in [TOPIC, RETURNED] {
            let (mut inbox, ledger) = (messages.inbox(topic), attempts.ledger.clone());
            let (clock, stopped) = (state.clock(), state.shutdown().clone());
            tokio::spawn(async move {
                let taking = async {
                    while let Some(message) = inbox.next().await {
                        let told = serde_json::from_slice::<Vec<AttemptCost>>(&message.body);
                        let Ok(costs) = told else { continue };
                        match topic {
                            TOPIC => ledger.lock().add(&costs, clock.now_ms()),
                            _ => ledger.lock().give_back(&costs),
                        }
                    }
                };
                stopped.run_until_cancelled(taking).await;
            });
        }
        attempts
    }

    /// Takes all costs here and at the other nodes, or nothing. Refused, it says how long to wait.
    fn take(&self, costs: &[AttemptCost], now_ms: u64) -> Result<(), Duration> {
        let taken = self.ledger.lock().take(costs, now_ms);
        taken.map_err(|(wait_ms, _)| Duration::from_millis(wait_ms))?;
        self.tell(TOPIC, costs);
        Ok(())
    }

    /// Like [`Self::take`], but takes nothing.
    fn check(&self, costs: &[AttemptCost], now_ms: u64) -> Result<(), Duration> {
        let mut ledger = self.ledger.lock();
        ledger.take(costs, now_ms).map_err(|(wait_ms, _)| Duration::from_millis(wait_ms))?;
        ledger.give_back(costs);
        Ok(())
    }

    fn give_back(&self, costs: &[AttemptCost]) {
        self.ledger.lock().give_back(costs);
        self.tell(RETURNED, costs);
    }

    fn tell(&self, topic: &str, costs: &[AttemptCost]) {
        // It is far below the length that a message may have.
        let _ = self.messages.send_to_others(topic, serde_json::to_vec(costs).unwrap_or_default());
    }
}

fn build_sms_total_cost(limits: &Limits) -> [AttemptCost; 1] {
    [AttemptCost::new("SMS in", "total", limits.sms.total_max)]
}

fn refuse_sms(wait: Duration) -> AuthError {
    let seconds = wait.as_secs() + 1;
    let message =
        format!("For security purposes, you can only request this after {seconds} seconds.");
    AuthError::too_many("over_sms_send_rate_limit", &message, wait)
}

/// Refusals that mean that a password or a code was wrong.
const WRONG: [&str; 6] = [
    "invalid_credentials",
    "otp_expired",
    "reauthentication_not_valid",
    "mfa_verification_failed",
    "mfa_verification_rejected",
    "webauthn_verification_failed",
];

/// What a client proves to be allowed, or to know.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProofTarget<'a> {
    /// The password of the account with this address.
    Password(&'a str),
    /// A code for the account with this address or id.
    Code(&'a str),
    /// A link. It cannot be guessed, so that only what it costs is bounded.
    Link,
}

impl AuthService {
    /// The costs of an attempt. One from a network that the user has signed in from counts apart:
    /// strangers cannot use the user's own attempts up.
    fn proof_costs(
        &self,
        target: ProofTarget<'_>,
        view: &StateView,
    ) -> Result<Vec<AttemptCost>, AuthFailure> {
        let (limits, network) = (AuthSettings::of(view)?.limits, self.network());
        let of_address = AttemptCost::new("address", &network, limits.failures_per_address_max);
        let (account, weight) = match target {
            ProofTarget::Link => return Ok(vec![of_address]),
            ProofTarget::Password(account) => (account, 1),
            ProofTarget::Code(account) => (account, CODE_WEIGHT),
        };
        let of_account = match self.is_known_place(view, account)? {
            true => ("account from", format!("{network} {account}")),
            false => ("account", account.to_owned()),
        };
        let (kind, name) = of_account;
        let of_account = AttemptCost::new(kind, &name, limits.failures_per_account_max);
        Ok(vec![of_account.times(weight), of_address])
    }

    /// Whether the user with this email address, `+` and phone number, or ID has signed in from
    /// the client's network before.
    fn is_known_place(&self, view: &StateView, account: &str) -> Result<bool, AuthFailure> {
        let user = if account.contains('@') || account.starts_with('+') {
            find_by_login(view, account)?.map(|account| account.id)
        } else {
            Some(account.to_owned())
        };
        user.map_or(Ok(false), |user| self.is_known_network(view, &user))
    }

    /// Runs `attempt`, by which a client proves something. Failures are counted and noted; after
    /// too many, attempts are refused, right or wrong.
    pub(crate) async fn limit_proofs<T>(
        &self,
        target: ProofTarget<'_>,
        attempt: impl Future<Output = Result<T, AuthFailure>>,
    ) -> Result<T, AuthFailure> {
        if self.caller.is_service() {
            return attempt.await;
        }
        let costs = self.proof_costs(target, &*self.state.local()?)?;
        // Taken before, so that concurrent attempts count, too.
        self.attempts.take(&costs, self.state.now_ms()).map_err(|wait| {
            let message = "Request rate limit reached: too many incorrect passwords or codes";
            AuthError::too_many("over_request_rate_limit", message, wait)
        })?;
        let result = attempt.await;
        match &result {
            Err(AuthFailure::Refused(error)) if WRONG.contains(&error.code()) => {
                if let ProofTarget::Password(account) | ProofTarget::Code(account) = target {
                    let failed = SignInFailure {
                        account: account.to_owned(),
                        address: self.address,
                        code: error.code(),
                    };
                    self.failures.note(&self.state, failed);
                }
            }
            _ => self.attempts.give_back(&costs),
        }
        result
    }

    /// Counts a mail that a client has sent to `email`, whether there is such an account or not.
    pub(crate) fn limit_mails(
        &self,
        view: &StateView,
        email: &str,
        limits: &Limits,
    ) -> Result<(), AuthFailure> {
        if self.caller.is_service() {
            return Ok(());
        }
        let name = match self.is_known_place(view, email)? {
            true => format!("{} {email}", self.network()),
            false => email.to_owned(),
        };
        let pause_ms = u64::from(limits.mail_pause_seconds) * 1_000;
        let costs = [
            AttemptCost::new("mails to", &name, limits.mails_per_recipient_max),
            AttemptCost::paused("pause after a mail to", &name, pause_ms),
        ];
        Ok(self.attempts.take(&costs, self.state.now_ms()).map_err(|wait| {
            let seconds = wait.as_secs() + 1;
            let message = format!(
                "For security purposes, you can only request this after {seconds} seconds."
            );
            AuthError::too_many("over_email_send_rate_limit", &message, wait)
        })?)
    }

    /// Counts a request for an SMS to `phone`, whether or not a user has that number. Only
    /// [`Self::take_sms_from_total`] counts toward the cluster's total.
    pub(crate) fn limit_sms(
        &self,
        view: &StateView,
        phone: &str,
        limits: &Limits,
    ) -> Result<(), AuthFailure> {
        if self.caller.is_service() {
            return Ok(());
        }
        // An exhausted total refuses every request, so that the response does not reveal a user.
        let now_ms = self.state.now_ms();
        self.attempts.check(&build_sms_total_cost(limits), now_ms).map_err(refuse_sms)?;
        let (limits, network) = (&limits.sms, self.network());
        // Others cannot use up the codes of a user on a network that they have signed in from.
        let is_known = self.is_known_place(view, &format!("+{phone}"))?;
        let name = if is_known { format!("{network} {phone}") } else { phone.to_owned() };
        let pause_ms = u64::from(limits.pause_seconds) * 1_000;
        let costs = [
            AttemptCost::new("SMS to", &name, limits.per_number_max),
            AttemptCost::paused("pause after an SMS to", &name, pause_ms),
            AttemptCost::new("SMS of", &network, limits.per_address_max),
        ];
        Ok(self.attempts.take(&costs, now_ms).map_err(refuse_sms)?)
    }

    /// Counts an SMS that is about to be sent toward the cluster's total.
    pub(crate) fn take_sms_from_total(&self, limits: &Limits) -> Result<(), AuthError> {
        if self.caller.is_service() {
            return Ok(());
        }
        self.attempts.take(&build_sms_total_cost(limits), self.state.now_ms()).map_err(refuse_sms)
    }

    /// Undoes [`Self::take_sms_from_total`] for an SMS that was not sent.
    pub(crate) fn return_sms_to_total(&self, limits: &Limits) {
        if !self.caller.is_service() {
            self.attempts.give_back(&build_sms_total_cost(limits));
        }
    }

    /// Counts a call of the access token hook, which runs code and can cause a write.
    pub(crate) fn limit_token_hook_calls(&self, session: &str) -> Result<(), AuthError> {
        let cost = [AttemptCost::new("hook calls of", session, TOKEN_HOOK_CALLS_PER_HOUR_MAX)];
        self.attempts.take(&cost, self.state.now_ms()).map_err(|wait| {
            let message = "Request rate limit reached: this session was refreshed too often";
            AuthError::too_many("over_request_rate_limit", message, wait)
        })
    }

    /// Counts an OAuth flow that a client begins: each one is a write. It has a budget of its own,
    /// so that sign-ins do not use up that of sign-ups.
    pub(crate) fn limit_oauth_flows(&self, limits: &Limits) -> Result<(), AuthError> {
        if self.caller.is_service() {
            return Ok(());
        }
        let cost =
            [AttemptCost::new("OAuth flows of", &self.network(), limits.requests_per_address_max)];
        self.attempts.take(&cost, self.state.now_ms()).map_err(|wait| {
            let message =
                "Request rate limit reached: too many OAuth sign-ins from this IP address";
            AuthError::too_many("over_request_rate_limit", message, wait)
        })
    }

    /// Counts a rotation of a session's refresh token, which is a write. Returns whether it is
    /// within the limit.
    pub(crate) fn take_token_rotation(&self, session: &str) -> bool {
        let cost = [AttemptCost::new("rotations of", session, ROTATIONS_PER_HOUR_MAX)];
        self.attempts.take(&cost, self.state.now_ms()).is_ok()
    }

    /// Counts a sign-up or a mail that a client asks for.
    pub(crate) fn limit_requests(
        &self,
        code: &'static str,
        limits: &Limits,
    ) -> Result<(), AuthError> {
        if self.caller.is_service() {
            return Ok(());
        }
        let cost =
            [AttemptCost::new("requests of", &self.network(), limits.requests_per_address_max)];
        self.attempts.take(&cost, self.state.now_ms()).map_err(|wait| {
            let message = "Request rate limit reached: too many sign-ups and email requests from \
                 this IP address";
            AuthError::too_many(code, message, wait)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limit_refills_evenly_within_an_hour() {
        let mut ledger = LeakyBuckets::<AttemptCost>::default();
        let cost = |whose: &str| [AttemptCost::new("account", whose, 10)];
        for _ in 0..10 {
            ledger.take(&cost("ada"), 1_000).unwrap();
        }
        assert_eq!(ledger.take(&cost("ada"), 1_000), Err((HOUR_MS / 10, 0)));
        assert_eq!(ledger.take(&cost("bob"), 1_000), Ok(()));
        ledger.take(&cost("ada"), 1_000 + HOUR_MS / 10).unwrap();
        assert!(ledger.take(&cost("ada"), 1_000 + HOUR_MS / 10).is_err());
        ledger.give_back(&cost("ada"));
        ledger.take(&cost("ada"), 1_000 + HOUR_MS / 10).unwrap();
    }

    #[test]
    fn mails_to_one_address_pause() {
        let mut ledger = LeakyBuckets::<AttemptCost>::default();
        let mail =
            [AttemptCost::new("mails to", "ada", 6), AttemptCost::paused("p", "ada", 60_000)];
        for minute in 0..6 {
            ledger.take(&mail, minute * 60_000).unwrap();
            let (wait_ms, _) = ledger.take(&mail, minute * 60_000 + 1_000).unwrap_err();
            assert!(wait_ms >= 59_000, "{wait_ms}");
        }
        assert!(ledger.take(&mail, 6 * 60_000).is_err(), "a few an hour");
    }

    #[test]
    fn rate_limit_takes_all_costs_or_none() {
        let mut ledger = LeakyBuckets::<AttemptCost>::default();
        let (once, often) =
            (AttemptCost::new("account", "ada", 1), AttemptCost::new("address", "::", 2));
        ledger.take(&[once.clone(), often.clone()], 0).unwrap();
        assert!(ledger.take(&[once, often.clone()], 0).is_err());
        ledger.take(&[often], 0).unwrap();
    }
}
