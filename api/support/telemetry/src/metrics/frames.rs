//! Samples as bytes: one frame for each time, with the series that have changed since the frame
//! before.
//!
//! A file begins without any series. A frame is its length (four bytes, little-endian) and: the
//! time since the frame before in milliseconds, the keys of new series, and for each changed
//! series how many unchanged ones lie before it and its new value. Most values are counts, of which
//! the difference is written; what is no whole number is written as it is.

use std::collections::HashMap;

use prost::bytes::{Buf, BufMut};
use prost::encoding::{decode_varint, encode_varint};

use super::series::SeriesIdentity;

/// Whole numbers up to here are exact in 64 bits of floating point.
const EXACT_MAX: f64 = 9_007_199_254_740_992.0;
/// Bytes of a frame's length.
const LENGTH_BYTES: usize = 4;

/// The value of a series that there is no more.
const ABSENT: f64 = f64::NAN;

/// Writes the frames of one file.
#[derive(Default)]
pub(super) struct FrameWriter {
    places: HashMap<String, usize>,
    last: Vec<f64>,
    time_ms: u64,
}

impl FrameWriter {
    /// The frame of what `visit` tells at `time_ms`, which is later than the frame before.
    pub(super) fn frame(
        &mut self,
        time_ms: u64,
        visit: impl FnOnce(&mut dyn FnMut(&str, f64)),
    ) -> Vec<u8> {
        let mut now = vec![ABSENT; self.last.len()];
        let mut fresh: Vec<String> = Vec::new();
        visit(&mut |key, value| match self.places.get(key) {
            Some(&place) => now[place] = value,
            None => {
                self.places.insert(key.to_owned(), now.len());
                fresh.push(key.to_owned());
                now.push(value);
            }
        });
        self.last.resize(now.len(), 0.0);
        let mut frame = vec![0; LENGTH_BYTES];
        encode_varint(time_ms.saturating_sub(self.time_ms), &mut frame);
        encode_varint(fresh.len() as u64, &mut frame);
        for key in &fresh {
            encode_varint(key.len() as u64, &mut frame);
            frame.put_slice(key.as_bytes());
        }
        let mut unchanged = 0;
        for (before, after) in self.last.iter_mut().zip(now) {
            if before.to_bits() == after.to_bits() {
                unchanged += 1;
                continue;
            }
            encode_varint(std::mem::take(&mut unchanged), &mut frame);
            encode_value(*before, after, &mut frame);
            *before = after;
        }
        self.time_ms = time_ms;
        let length = (frame.len() - LENGTH_BYTES) as u32;
        frame[..LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        frame
    }
}

fn is_count(value: f64) -> bool {
    value.fract() == 0.0 && value.abs() < EXACT_MAX
}

/// The difference of two counts in a varint with a last bit of 0; otherwise 1 and the value.
fn encode_value(before: f64, after: f64, to: &mut Vec<u8>) {
    if is_count(before) && is_count(after) {
        let change = after as i64 - before as i64;
        let zigzag = ((change << 1) ^ (change >> 63)) as u64;
        encode_varint(zigzag << 1, to);
    } else {
        to.put_u8(1);
        to.put_f64_le(after);
    }
}

fn decode_value(before: f64, from: &mut &[u8]) -> Option<f64> {
    let number = decode_varint(from).ok()?;
    if number & 1 == 1 {
        return from.try_get_f64_le().ok();
    }
    let zigzag = number >> 1;
    let change = (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64);
    Some((before as i64).checked_add(change)? as f64)
}

/// A series that has another value than in the frame before.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ChangedValue {
    pub(super) place: usize,
    /// 0 in the first frame that has the series.
    pub(super) before: f64,
    /// NaN once there is no such series.
    pub(super) after: f64,
}

/// Reads the frames of a file. It ends before a frame that is not whole.
pub(super) struct FrameReader<'b> {
    rest: &'b [u8],
    /// The time of the last frame.
    pub(super) time_ms: u64,
    /// All series so far.
    pub(super) series: Vec<SeriesIdentity>,
    pub(super) values: Vec<f64>,
}

impl<'b> FrameReader<'b> {
    pub(super) fn new(file: &'b [u8]) -> Self {
        Self { rest: file, time_ms: 0, series: Vec::new(), values: Vec::new() }
    }

    /// Reads the next frame and puts what has changed into `changes`.
    pub(super) fn next(&mut self, changes: &mut Vec<ChangedValue>) -> Option<()> {
        changes.clear();
        let (length, rest) = self.rest.split_first_chunk::<LENGTH_BYTES>()?;
        let length = u32::from_le_bytes(*length) as usize;
        let mut frame = rest.get(..length)?;
        self.rest = &rest[length..];
        self.time_ms += decode_varint(&mut frame).ok()?;
        for _ in 0..decode_varint(&mut frame).ok()? {
            let length = usize::try_from(decode_varint(&mut frame).ok()?).ok()?;
            let key = std::str::from_utf8(frame.get(..length)?).ok()?;
            self.series.push(SeriesIdentity::parse(key));
            self.values.push(0.0);
            frame = &frame[length..];
        }
        let mut place = 0;
        while !frame.is_empty() {
            place += usize::try_from(decode_varint(&mut frame).ok()?).ok()?;
            let value = self.values.get_mut(place)?;
            let (before, after) = (*value, decode_value(*value, &mut frame)?);
            *value = after;
            changes.push(ChangedValue { place, before, after });
            place += 1;
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn values() -> impl Strategy<Value = f64> {
        prop_oneof![
            (0..2_000_u32).prop_map(f64::from),
            (-5.0..5.0_f64),
            Just(-1.0),
            Just(EXACT_MAX),
            Just(-EXACT_MAX + 1.0),
            Just(0.0),
            Just(f64::INFINITY),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn frames_give_back_every_sample(
            samples in prop::collection::vec(
                (1..100_000_u64, prop::collection::btree_map(0..30_u8, values(), 0..20)), 1..20),
        ) {
            let (mut writer, mut file, mut time) = (FrameWriter::default(), Vec::new(), 0);
            for (pause, series) in &samples {
                time += pause;
                file.extend(writer.frame(time, |each| {
                    for (name, value) in series {
                        each(&format!("g\u{1f}s{name}\u{1f}a\u{1f}b"), *value);
                    }
                }));
            }
            // The node was killed while it wrote one more.
            file.extend([200, 0, 0, 0, 1, 2]);
            let (mut reader, mut changes, mut time) = (FrameReader::new(&file), Vec::new(), 0);
            for (pause, series) in &samples {
                time += pause;
                reader.next(&mut changes).unwrap();
                prop_assert_eq!(reader.time_ms, time);
                let found = reader.series.iter().zip(&reader.values);
                let found: std::collections::BTreeMap<_, _> = found
                    .filter(|(_, value)| !value.is_nan())
                    .map(|(series, value)| (series.name.clone(), *value))
                    .collect();
                let expected = series.iter().map(|(name, value)| (format!("s{name}"), *value)).collect();
                prop_assert_eq!(found, expected);
            }
            prop_assert!(reader.next(&mut changes).is_none());
        }
    }
}
