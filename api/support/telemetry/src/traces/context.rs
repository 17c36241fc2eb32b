//! W3C Trace Context: the trace that a request belongs to, and the span that it lies below.

use std::fmt;
use std::str::FromStr;

use crate::stages::StageSlot;

/// The only bit of the flags that is defined: the caller records the trace.
const SAMPLED: u8 = 1;

/// The id of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceId(pub(super) u128);

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// A span that others lie below, as the header `traceparent` names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    /// Its trace.
    pub trace: TraceId,
    /// The span.
    pub(super) span: u64,
    /// Whether it is recorded.
    pub(super) is_sampled: bool,
}

impl TraceParent {
    /// The span of a stage below this one. Ids of spans are random, so the next ones are free.
    pub fn child(self, slot: StageSlot) -> Self {
        let span = self.span.wrapping_add(1 + u64::from(slot.index())).max(1);
        Self { span, ..self }
    }
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "00-{}-{:016x}-{:02x}", self.trace, self.span, u8::from(self.is_sampled))
    }
}

impl FromStr for TraceParent {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.split('-');
        let mut hex = |digits: usize| {
            let part = parts.next().filter(|part| part.len() == digits).ok_or(())?;
            let is_hex = part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            if is_hex { u128::from_str_radix(part, 16).map_err(drop) } else { Err(()) }
        };
        let (version, trace, span, flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
        // Version 0 has exactly four parts; later ones may have more.
        let is_known = match version {
            0 => parts.next().is_none(),
            0xff => false,
            _ => true,
        };
        let (span, flags) =
            (u64::try_from(span).map_err(drop)?, u8::try_from(flags).map_err(drop)?);
        match is_known && trace != 0 && span != 0 {
            true => Ok(Self { trace: TraceId(trace), span, is_sampled: flags & SAMPLED != 0 }),
            false => Err(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_parents_are_read_and_written() {
        let trace = "0af7651916cd43dd8448eb211c80319c";
        let parent = format!("00-{trace}-00f067aa0ba902b7-01");
        let read: TraceParent = parent.parse().unwrap();
        assert_eq!((read.to_string(), read.trace.to_string()), (parent, trace.to_owned()));
        assert!(read.is_sampled);
        let newer: TraceParent = format!("01-{trace}-b7ad6b7169203331-02-more").parse().unwrap();
        assert!(!newer.is_sampled);
        for bad in [
            format!("00-{trace}-b7ad6b7169203331-01-more"),
            format!("ff-{trace}-b7ad6b7169203331-01"),
            format!("00-{}-b7ad6b7169203331-01", "0".repeat(32)),
            format!("00-{trace}-{}-01", "0".repeat(16)),
            format!("00-{}-b7ad6b7169203331-01", trace.to_uppercase()),
            format!("00-{trace}-b7ad6b7169203331"),
            format!("00-{trace}-+7ad6b7169203331-01"),
            "nonsense".to_owned(),
            String::new(),
        ] {
            assert_eq!(bad.parse::<TraceParent>(), Err(()), "{bad}");
        }
    }
}
