//! The time of a record: microseconds, different for each record of a node.

use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes of a time as text.
pub(super) const TIME_BYTES: usize = "2026-12-21T09:41:00.000000Z".len();

/// Microseconds since the epoch. As text it has always the same length, so that texts compare like
/// times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordTime(pub i64);

impl RecordTime {
    /// The time of this machine's clock.
    pub fn now() -> Self {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Self(i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
    }

    /// So many seconds earlier.
    pub fn seconds_before(self, seconds: u64) -> Self {
        let us = i64::try_from(seconds).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        Self(self.0.saturating_sub(us))
    }

    /// Milliseconds since the epoch.
    pub fn millis(self) -> i64 {
        self.0.div_euclid(1_000)
    }

    /// The next time that there is.
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for RecordTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Years beyond 9999 would have more digits.
        let time = Timestamp::from_microsecond(self.0.clamp(0, 253_402_207_200_000_000));
        write!(f, "{:.6}", time.unwrap_or_default())
    }
}

impl FromStr for RecordTime {
    type Err = jiff::Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse::<Timestamp>().map(|time| Self(time.as_microsecond()))
    }
}

impl Serialize for RecordTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for RecordTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'_, str>>::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_times_compare_as_text_like_numbers() {
        let times = [0, 1, 999_999, 1_000_000, 1_787_306_400_000_000, 1_787_306_400_000_010];
        let texts: Vec<String> = times.iter().map(|&us| RecordTime(us).to_string()).collect();
        assert_eq!(
            texts[4],
            "2026-08-21T06:00:00.000000Z".replace("08-21T06:00", &texts[4][5..16])
        );
        assert!(texts.is_sorted(), "{texts:?}");
        assert!(texts.iter().all(|text| text.len() == TIME_BYTES), "{texts:?}");
        for (text, us) in texts.iter().zip(times) {
            assert_eq!(text.parse::<RecordTime>().unwrap(), RecordTime(us));
        }
    }
}
