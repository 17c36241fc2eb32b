//! What was changed in documents: each change once, with its count and its first place.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::{NoteCause, NoteKind, PlanNote};

/// Changes that are told apart; documents may have any number of different names.
const CHANGES_MAX: usize = 100;

/// The changes of all documents of a collection.
#[derive(Default)]
pub(crate) struct ConversionLog(BTreeMap<(String, &'static str), CountedChange>);

struct CountedChange {
    count: u64,
    place: String,
    advice: &'static str,
}

impl ConversionLog {
    /// Counts a change.
    pub(crate) fn add(
        &mut self,
        subject: &str,
        text: &'static str,
        advice: &'static str,
        place: &dyn Display,
    ) {
        self.entry(subject.to_owned(), text, advice, place).count += 1;
    }

    /// Adds the changes of other documents.
    pub(crate) fn append(&mut self, other: Self) {
        for ((subject, text), change) in other.0 {
            self.entry(subject, text, change.advice, &change.place).count += change.count;
        }
    }

    fn entry(
        &mut self,
        subject: String,
        text: &'static str,
        advice: &'static str,
        place: &dyn Display,
    ) -> &mut CountedChange {
        let mut key = (subject, text);
        if self.0.len() >= CHANGES_MAX && !self.0.contains_key(&key) {
            "other fields".clone_into(&mut key.0);
        }
        let first = || CountedChange { count: 0, place: place.to_string(), advice };
        self.0.entry(key).or_insert_with(first)
    }

    /// The changes as notes.
    pub(crate) fn into_notes(self) -> Vec<PlanNote> {
        let note = |((subject, text), change): ((String, &str), CountedChange)| PlanNote {
            kind: NoteKind::Differs,
            cause: NoteCause::Other,
            subject: subject.into(),
            place: change.place,
            text: match change.count {
                1 => format!("{text} (once)"),
                count => format!("{text} ({count} times, first occurrence shown)"),
            },
            advice: change.advice.to_owned(),
        };
        self.0.into_iter().map(note).collect()
    }
}
