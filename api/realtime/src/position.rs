//! The position from which a subscriber resumes.
//!
//! A bare revision is enough where clients can read the history. Elsewhere the cluster signs the
//! positions that it reports. Such a position proves that its holder was subscribed at that
//! revision, and so would have received the later changes anyway.
//!
//! A signed position is a string with a decimal number just above its revision, because clients
//! compare it with the revisions of changes. The fraction holds its time and its signature.

use std::collections::BTreeSet;
use std::fmt;

use serde::Deserialize;

use aerodb_api_core::access::{has_sealed_position, seal_position};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// How long a signed position is valid.
const LIFETIME_MS: u64 = 300_000;
/// How often an idle subscriber gets a newly signed position.
pub(super) const RENEWAL_MS: u64 = 30_000;
/// The digits of the time. The first is zero, so that rounding never yields the next revision.
const TIME_DIGITS: usize = 16;

/// A revision up to which a subscriber has received everything.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq)]
#[serde(try_from = "WrittenPosition")]
pub(super) struct ResumePosition {
    pub(super) revision: u64,
    signature: Option<PositionSignature>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct PositionSignature {
    signed_ms: u64,
    seal: u128,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum WrittenPosition {
    Bare(u64),
    Signed(String),
}

/// The subscription for which a position is valid.
pub(super) struct PositionHolder<'h> {
    pub(super) caller: &'h Caller,
    /// The IDs of the collections that it follows.
    pub(super) collections: &'h BTreeSet<u32>,
}

impl PositionHolder<'_> {
    fn describe(&self, revision: u64, signed_ms: u64) -> String {
        format!("{revision} {signed_ms} {:?} {}", self.collections, self.caller.id())
    }
}

impl ResumePosition {
    pub(super) fn bare(revision: u64) -> Self {
        Self { revision, signature: None }
    }

    pub(super) fn sign(
        state: &ApiState,
        holder: &PositionHolder<'_>,
        revision: u64,
        signed_ms: u64,
    ) -> Result<Self, Problem> {
        let seal = seal_position(state, &holder.describe(revision, signed_ms))?;
        Ok(Self { revision, signature: Some(PositionSignature { signed_ms, seal }) })
    }

    pub(super) fn is_signed(self) -> bool {
        self.signature.is_some()
    }

    pub(super) fn signed_ms(self) -> Option<u64> {
        self.signature.map(|it| it.signed_ms)
    }

    /// Whether this cluster has signed it for `holder`, and it has not expired.
    pub(super) fn is_valid(
        self,
        state: &ApiState,
        holder: &PositionHolder<'_>,
    ) -> Result<bool, Problem> {
        let Some(signature) = self.signature.filter(|it| !it.has_expired(state.now_ms())) else {
            return Ok(false);
        };
        let description = holder.describe(self.revision, signature.signed_ms);
        has_sealed_position(state, &description, signature.seal)
    }
}

impl PositionSignature {
    fn parse(digits: &str) -> Option<Self> {
        let (time, seal) = digits.split_at_checked(TIME_DIGITS)?;
        Some(Self { signed_ms: time.parse().ok()?, seal: seal.parse().ok()? })
    }

    fn has_expired(self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.signed_ms) > LIFETIME_MS
    }
}

impl TryFrom<WrittenPosition> for ResumePosition {
    type Error = &'static str;

    fn try_from(written: WrittenPosition) -> Result<Self, Self::Error> {
        let string = match written {
            WrittenPosition::Bare(revision) => return Ok(Self::bare(revision)),
            WrittenPosition::Signed(string) => string,
        };
        let (revision, fraction) = string.split_once('.').unwrap_or((&string, ""));
        let revision =
            revision.parse().map_err(|_| "expected the `revision` of a system message")?;
        Ok(Self { revision, signature: PositionSignature::parse(fraction) })
    }
}

/// Formats it as JSON.
impl fmt::Display for ResumePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let revision = self.revision;
        match self.signature {
            Some(PositionSignature { signed_ms, seal }) => {
                write!(f, "\"{revision}.{signed_ms:0TIME_DIGITS$}{seal}\"")
            }
            None => write!(f, "{revision}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNATURE: PositionSignature =
        PositionSignature { signed_ms: 1_800_000_000_000, seal: u128::MAX };

    #[test]
    fn a_signed_position_reads_back_and_compares_like_its_revision() {
        for revision in [7, (1 << 52) + 1] {
            let position = ResumePosition { revision, signature: Some(SIGNATURE) };
            let json = position.to_string();
            assert_eq!(serde_json::from_str::<ResumePosition>(&json).unwrap(), position);
            let number: f64 = json.trim_matches('"').parse().unwrap();
            assert_eq!(number as u64, revision);
        }
    }

    #[test]
    fn a_signature_expires_after_five_minutes() {
        assert!(!SIGNATURE.has_expired(SIGNATURE.signed_ms + 300_000));
        assert!(SIGNATURE.has_expired(SIGNATURE.signed_ms + 300_001));
    }
}
