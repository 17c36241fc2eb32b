//! BM25 scoring, with Lucene's formula and parameters.
//!
//! An index entry stores one byte, which holds the term frequency and the document length, both
//! quantized into buckets. The length is the number of distinct terms, so its average follows from
//! the entry and document counts that are kept anyway. Length buckets are coarse, because an edit
//! that moves a document to another bucket rewrites all its entries.

/// BM25's `k1`, which controls how quickly the term frequency saturates.
const BM25_K1: f64 = 1.2;
/// BM25's `b`, which controls length normalization.
const BM25_B: f64 = 0.75;
/// The lower bound of each term frequency bucket.
const FREQUENCY_STEPS: [u32; 8] = [1, 2, 3, 4, 6, 9, 15, 30];
/// The lower bound of each document length bucket except the first.
const LENGTH_STEPS: [u32; 14] =
    [8, 13, 21, 34, 55, 89, 144, 233, 377, 610, 987, 1_597, 4_181, 10_946];
const LENGTH_BUCKETS: u8 = LENGTH_STEPS.len() as u8 + 1;
/// Scores are rounded to integers at this scale, which makes them the same on every machine.
const SCORE_SCALE: f64 = 1e6;

/// The quantized term frequency and document length in an index entry, encoded as `frequency bucket
/// * LENGTH_BUCKETS + length bucket`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WordWeight(u8);

impl WordWeight {
    /// The number of possible weights.
    pub const COUNT: u8 = FREQUENCY_STEPS.len() as u8 * LENGTH_BUCKETS;

    /// The weight of a word that occurs `frequency` times in a text with `words` distinct words.
    pub fn new(frequency: u32, words: u32) -> Self {
        let step = |steps: &[u32], value: u32| steps.partition_point(|least| *least <= value) as u8;
        let frequency = step(&FREQUENCY_STEPS, frequency.max(1)) - 1;
        Self(frequency * LENGTH_BUCKETS + step(&LENGTH_STEPS, words))
    }

    /// The weight as a number below [`WordWeight::COUNT`].
    pub fn number(self) -> u8 {
        self.0
    }

    /// The weight with this number.
    pub fn from_number(number: u8) -> Option<Self> {
        (number < Self::COUNT).then_some(Self(number))
    }

    /// The term frequency at the middle of its bucket.
    fn frequency(self) -> f64 {
        find_bucket_midpoint(&FREQUENCY_STEPS, usize::from(self.0 / LENGTH_BUCKETS))
    }

    /// The document length at the middle of its bucket.
    fn words(self) -> f64 {
        match usize::from(self.0 % LENGTH_BUCKETS) {
            0 => f64::from(LENGTH_STEPS[0]) / 2.0,
            step => find_bucket_midpoint(&LENGTH_STEPS, step - 1),
        }
    }
}

fn find_bucket_midpoint(steps: &[u32], step: usize) -> f64 {
    let least = f64::from(steps[step]);
    steps.get(step + 1).map_or(least, |next| (least + f64::from(*next) - 1.0) / 2.0)
}

/// The statistics of an index that scores depend on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RelevanceScale {
    /// The number of documents.
    pub documents: u64,
    /// The sum of all documents' numbers of distinct words.
    pub entries: u64,
}

impl RelevanceScale {
    /// The BM25 score of a word with this weight that occurs in `document_frequency` documents.
    pub fn score_word(&self, weight: WordWeight, document_frequency: u64) -> i64 {
        let documents = self.documents.max(document_frequency) as f64;
        let document_frequency = document_frequency as f64;
        let idf = (1.0 + (documents - document_frequency + 0.5) / (document_frequency + 0.5)).ln();
        let average = (self.entries as f64 / documents.max(1.0)).max(1.0);
        let length = 1.0 - BM25_B + BM25_B * weight.words() / average;
        let frequency = weight.frequency();
        (idf * frequency / (frequency + BM25_K1 * length) * SCORE_SCALE).round() as i64
    }

    /// The result of [`RelevanceScale::score_word`] for every weight.
    pub fn tabulate(&self, document_frequency: u64) -> WordScores {
        WordScores(std::array::from_fn(|number| {
            self.score_word(WordWeight(number as u8), document_frequency)
        }))
    }
}

/// A set of weights, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WeightSet(u128);

impl WeightSet {
    /// Adds a weight.
    pub fn insert(&mut self, weight: WordWeight) {
        self.0 |= 1_u128 << weight.0;
    }

    /// The weights that are in either set.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// The scores of one search word, by weight. No score is negative.
#[derive(Clone, Debug)]
pub struct WordScores([i64; WordWeight::COUNT as usize]);

impl WordScores {
    /// The score of a document in which the word has this weight.
    #[inline]
    pub fn of(&self, weight: WordWeight) -> i64 {
        self.0[usize::from(weight.0)]
    }

    /// The highest score of `weights`, or 0 if the set is empty.
    pub fn max_of(&self, weights: WeightSet) -> i64 {
        let (mut rest, mut max) = (weights.0, 0);
        // Each chunk covers one frequency bucket. Its lowest set bit is the shortest document,
        // which scores highest.
        for scores in self.0.chunks(usize::from(LENGTH_BUCKETS)) {
            let shortest = (rest as u32).trailing_zeros() as usize;
            if let Some(score) = scores.get(shortest) {
                max = i64::max(max, *score);
            }
            rest >>= LENGTH_BUCKETS;
        }
        max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_sets_bound_their_scores_exactly() {
        let weights = || (0..WordWeight::COUNT).map(WordWeight);
        for (entries, document_frequency) in
            [(0, 0), (2_000, 1_000), (100_000, 10), (9_000_000, 5_000)]
        {
            let scale = RelevanceScale { documents: 1_000, entries };
            let scores = scale.tabulate(document_frequency);
            assert_eq!(scores.max_of(WeightSet::default()), 0);
            for (a, b) in weights().flat_map(|a| weights().map(move |b| (a, b))) {
                let mut set = WeightSet::default();
                set.insert(a);
                set.insert(b);
                let expected = scale
                    .score_word(a, document_frequency)
                    .max(scale.score_word(b, document_frequency));
                assert_eq!(scores.max_of(set), expected);
            }
        }
    }

    #[test]
    fn word_weights_keep_their_order() {
        // The other values of an entry's role byte are used for other roles.
        const { assert!(WordWeight::COUNT <= 124) };
        let scale = RelevanceScale { documents: 1_000, entries: 100_000 };
        let of = |frequency, words, document_frequency| {
            scale.score_word(WordWeight::new(frequency, words), document_frequency)
        };
        assert!(of(2, 100, 10) > of(1, 100, 10), "more often");
        assert!(of(1, 20, 10) > of(1, 500, 10), "a shorter text");
        assert!(of(1, 100, 10) > of(1, 100, 500), "a rarer word");
        assert!(of(1, 100, 1_000) > 0, "a word in every text");
        for frequency in [1, 2, 5, 100, u32::MAX] {
            for words in [0, 1, 8, 10_945, 10_946, u32::MAX] {
                let weight = WordWeight::new(frequency, words);
                assert_eq!(WordWeight::from_number(weight.number()), Some(weight));
            }
        }
        assert_eq!(WordWeight::from_number(WordWeight::COUNT), None);
    }
}
