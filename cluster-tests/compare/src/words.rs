//! Texts that compress about as those of people do.

use cluster_tests::SeededDice;

/// Words that texts are made of.
const WORDS: u64 = 20_000;

/// Words as a language has them: some are frequent, most are not.
pub(crate) struct SeededWords(Vec<String>);

impl SeededWords {
    pub(crate) fn new() -> Self {
        const SYLLABLES: [&str; 24] = [
            "an", "ber", "con", "de", "er", "fol", "gra", "hin", "in", "ker", "lo", "ment", "no",
            "or", "pre", "qui", "re", "sta", "ti", "un", "ver", "wor", "ya", "zen",
        ];
        let dice = &mut SeededDice(1);
        let word = |_| {
            let syllables = 1 + dice.below(4);
            (0..syllables).map(|_| SYLLABLES[dice.below(SYLLABLES.len() as u64) as usize]).collect()
        };
        Self((0..WORDS).map(word).collect())
    }

    /// Words of at least so many bytes.
    pub(crate) fn text(&self, dice: &mut SeededDice, bytes: usize) -> String {
        let mut text = String::with_capacity(bytes + 16);
        while text.len() < bytes {
            // The first ones are taken most.
            let (some, few) = (1 + dice.below(WORDS), dice.below(u64::MAX));
            text.push_str(&self.0[(few % some) as usize]);
            text.push(' ');
        }
        text
    }
}
