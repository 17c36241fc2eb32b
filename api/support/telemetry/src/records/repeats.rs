//! Equal records are counted beyond their bound, so that neither a stranger nor a fault that
//! repeats fills the store.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::record::{FieldValue, Record, RepeatBound};
use super::time::RecordTime;

/// How long equal records are counted together.
const WINDOW: Duration = Duration::from_secs(60);
/// Kinds of equal records at once; what comes beyond is counted as one kind.
const KINDS_MAX: usize = 1_024;
/// The kind of all that find no place, and how many of them are written in a minute.
const OTHERS: u64 = 0;
const OTHERS_PER_MINUTE: u32 = 60;

/// Records of this minute, by what they have in common. Strangers cannot take the places of others.
#[derive(Default)]
pub(super) struct RepeatCounter {
    known: RepeatKinds,
    strangers: RepeatKinds,
}

type RepeatKinds = HashMap<u64, RepeatedRecord>;

struct RepeatedRecord {
    since: Instant,
    written: u32,
    /// Records that were counted and not written.
    left_out: u64,
    /// When the first of them came.
    first_at: RecordTime,
    /// The last of them, and when it came.
    last: Option<(Record, RecordTime)>,
}

impl RepeatCounter {
    /// The record, if it is to be written; otherwise it is counted.
    pub(super) fn admit(&mut self, record: Record, now: Instant) -> Option<Record> {
        let Some(RepeatBound { key, records_per_minute, from_stranger }) = record.bound else {
            return Some(record);
        };
        let kinds = if from_stranger { &mut self.strangers } else { &mut self.known };
        let (key, records_per_minute) = match kinds.contains_key(&key) || kinds.len() < KINDS_MAX {
            true => (key, records_per_minute),
            false => (OTHERS, OTHERS_PER_MINUTE),
        };
        let counted = kinds.entry(key).or_insert_with(|| RepeatedRecord {
            since: now,
            written: 0,
            left_out: 0,
            first_at: RecordTime::default(),
            last: None,
        });
        if counted.written < records_per_minute {
            counted.written += 1;
            return Some(record);
        }
        let at = RecordTime::now();
        if counted.left_out == 0 {
            counted.first_at = at;
        }
        counted.left_out += 1;
        counted.last = Some((record, at));
        None
    }

    /// What was left out in minutes that are over: one record for each kind, with their count and
    /// the times of the first and the last. Its own time is when it is written.
    pub(super) fn summaries(&mut self, now: Instant) -> Vec<Record> {
        let mut summaries = Vec::new();
        for kinds in [&mut self.known, &mut self.strangers] {
            kinds.retain(|_, counted| {
                if now.duration_since(counted.since) < WINDOW {
                    return true;
                }
                let Some((last, last_at)) = counted.last.take() else { return false };
                let time = |at: RecordTime| FieldValue::name_of(&at.to_string());
                let summary = last.with("repeated", counted.left_out);
                let summary = summary.with("first_at", time(counted.first_at));
                summaries.push(summary.with("last_at", time(last_at)));
                // This one is the first of the next minute.
                (counted.since, counted.left_out, counted.written) = (now, 0, 1);
                true
            });
        }
        summaries
    }
}

#[cfg(test)]
mod tests {
    use super::super::RecordLevel;
    use super::*;

    fn record(text: &'static str) -> Record {
        Record::new(RecordLevel::Warn, "test", text).at_most(2, text)
    }

    #[test]
    fn repeated_records_are_counted_once_a_minute() {
        let (mut counter, begin) = (RepeatCounter::default(), Instant::now());
        let (mut written, mut summaries) = (0, Vec::new());
        // Eight a second, for three minutes.
        for step in 0..8 * 180 {
            let now = begin + Duration::from_millis(step * 125);
            summaries.extend(counter.summaries(now));
            written += u64::from(counter.admit(record("again"), now).is_some());
        }
        summaries.extend(counter.summaries(begin + 3 * WINDOW));
        // Two a minute, of which one tells how many there were.
        assert_eq!((written, summaries.len()), (4, 3));
        let counted = |summary: &Record| match summary.fields[0] {
            ("repeated", FieldValue::Count(count)) => count as u64,
            _ => panic!("{summary:?}"),
        };
        assert_eq!(summaries.iter().map(counted).sum::<u64>(), 8 * 180 - written);
        // A quiet minute ends it.
        assert!(counter.summaries(begin + 4 * WINDOW).is_empty());
        assert!(counter.admit(record("again"), begin + 4 * WINDOW).is_some());
    }

    #[test]
    fn counted_records_keep_the_times_of_the_first_and_the_last() {
        let (mut counter, begin) = (RepeatCounter::default(), Instant::now());
        let mut times = vec![RecordTime::now()];
        for _ in 0..5 {
            counter.admit(record("again"), begin);
            times.push(RecordTime::now());
        }
        let summary = counter.summaries(begin + WINDOW).remove(0);
        let time = |wanted: &str| match summary.fields.iter().find(|(name, _)| *name == wanted) {
            Some((_, FieldValue::Name(time))) => time.parse::<RecordTime>().unwrap(),
            _ => panic!("{summary:?}"),
        };
        // Two are written; the third to the fifth are counted.
        assert!((times[2]..=times[3]).contains(&time("first_at")), "{summary:?}");
        assert!((times[4]..=times[5]).contains(&time("last_at")), "{summary:?}");
    }

    #[test]
    fn strangers_do_not_keep_other_records_out() {
        let (mut counter, now) = (RepeatCounter::default(), Instant::now());
        let admitted = (0..10 * KINDS_MAX)
            .filter(|n| {
                let record = Record::new(RecordLevel::Warn, "test", "x");
                counter.admit(record.at_most_of_stranger(1, n), now).is_some()
            })
            .count();
        assert_eq!(admitted, KINDS_MAX + OTHERS_PER_MINUTE as usize);
        assert!(counter.admit(record("mine"), now).is_some());
        assert_eq!(counter.summaries(now + WINDOW).len(), 1);
    }
}
