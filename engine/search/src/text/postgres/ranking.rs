//! `ts_rank` and `ts_rank_cd`. The mix of single and double precision is deliberate: it reproduces
//! PostgreSQL's results to the last digit, and so its order of rows.
//!
//! Positions are pairs of a word position and an index into [`RankOptions::weights`]. The `charge`
//! callbacks count estimated work against the statement's limit, in units of a few operations each.

use super::WorkCharge;
use super::lexemes::{DEFAULT_WEIGHT, POSITION_MAX};
use super::matching::FoundLexemes;
use super::query::{Connective, QueryLexeme, QueryNode};
use super::query_value::TextQuery;
use super::quicksort::sort_pairs;
use super::vector::TextVector;

/// The sum of 1/n², by which the occurrences of one lexeme are scaled.
const OCCURRENCE_SCALE: f64 = 1.644_934_066_85;
/// Lexemes that are further apart add almost nothing to a rank.
const RELATED_DISTANCE_MAX: i32 = 100;
/// The rank of a vector that has fewer than two lexemes of a conjunction.
const UNPAIRED_RANK: f32 = 1e-20;
/// The positions that are assumed for a lexeme without any, as after `strip`.
const UNKNOWN_POSITIONS: &[(i32, usize)] = &[(POSITION_MAX, DEFAULT_WEIGHT)];

// The bits of `RankOptions::normalization`, each of which divides the rank.
const BY_LOG_LENGTH: i64 = 1;
const BY_LENGTH: i64 = 2;
const BY_COVER_DISTANCE: i64 = 4;
const BY_LEXEMES: i64 = 8;
const BY_LOG_LEXEMES: i64 = 16;
const BY_ITSELF: i64 = 32;

/// The optional arguments of the ranking functions.
#[derive(Clone, Copy, Debug)]
pub struct RankOptions {
    /// The values of the weights A to D.
    pub weights: [f32; 4],
    /// PostgreSQL's bit mask of adjustments for the length of a document.
    pub normalization: i64,
}

impl Default for RankOptions {
    fn default() -> Self {
        Self { weights: [1.0, 0.4, 0.2, 0.1], normalization: 0 }
    }
}

/// One position of a lexeme that the query mentions.
#[derive(Clone, Copy)]
struct LexemeOccurrence<'v> {
    lexeme: &'v str,
    position: i32,
    weight: usize,
}

fn positions_or_default(positions: &[(i32, usize)]) -> &[(i32, usize)] {
    if positions.is_empty() { UNKNOWN_POSITIONS } else { positions }
}

/// Returns a factor that falls from almost 1 to almost 0 as two lexemes get further apart. The
/// coefficients are those of PostgreSQL's curve.
fn weigh_distance(distance: i32) -> f32 {
    if distance == 0 || distance > RELATED_DISTANCE_MAX {
        return 1e-30;
    }
    (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32
}

/// The lexemes of `query` in ascending order, with one for each spelling.
fn list_distinct_lexemes(query: &TextQuery) -> Vec<&QueryLexeme> {
    let lexemes = query.list_lexemes().into_iter();
    let mut by_text: Vec<_> = lexemes.map(|lexeme| (lexeme.text.as_str(), lexeme)).collect();
    sort_pairs(&mut by_text);
    by_text.dedup_by_key(|pair| pair.0);
    by_text.into_iter().map(|(_, lexeme)| lexeme).collect()
}

impl RankOptions {
    /// `ts_rank`. A conjunction or phrase is ranked by the distances between its lexemes, and any
    /// other query by their frequencies.
    pub fn rank<E>(
        &self,
        vector: &TextVector,
        query: &TextQuery,
        charge: WorkCharge<'_, E>,
    ) -> Result<f32, E> {
        let lexemes = list_distinct_lexemes(query);
        if lexemes.is_empty() || vector.0.is_empty() {
            return Ok(0.0);
        }
        let mut rank = match query.0.as_deref() {
            Some(QueryNode::Pair(it, _)) if *it != Connective::Or && lexemes.len() > 1 => {
                self.rank_distances(vector, &lexemes, charge)?
            }
            _ => self.rank_frequencies(vector, &lexemes, charge)?,
        };
        // `ts_rank` has no covers, so their mean distance is the neutral divisor 1.
        for divisor in self.list_divisors(vector, f64::log2, 1.0) {
            rank = (f64::from(rank) / divisor) as f32;
        }
        Ok(if self.normalization & BY_ITSELF == 0 { rank } else { rank / (rank + 1.0) })
    }

    /// Lists the divisors that `normalization` selects. The two ranking functions use different
    /// logarithms of the length. `distance` is the mean distance between covers.
    fn list_divisors(&self, vector: &TextVector, log: fn(f64) -> f64, distance: f64) -> Vec<f64> {
        let length = vector.0.values().map(|it| it.len().max(1)).sum::<usize>() as f64;
        let lexemes = vector.0.len() as f64;
        let divisors = [
            (BY_LOG_LENGTH, log(length + 1.0)),
            (BY_LENGTH, length),
            (BY_COVER_DISTANCE, distance),
            (BY_LEXEMES, lexemes),
            (BY_LOG_LEXEMES, (lexemes + 1.0).log2()),
        ];
        let selected = divisors.into_iter().filter(|(bit, _)| self.normalization & *bit != 0);
        selected.map(|(_, divisor)| divisor).collect()
    }

    /// Scores each lexeme by its weighted occurrences, and returns the mean score.
    fn rank_frequencies<E>(
        &self,
        vector: &TextVector,
        lexemes: &[&QueryLexeme],
        charge: WorkCharge<'_, E>,
    ) -> Result<f32, E> {
        let mut total = 0.0_f32;
        for (_, positions) in lexemes.iter().flat_map(|it| it.find_entries(&vector.0)) {
            charge(1 + positions.len() / 4)?;
            // Occurrence n counts 1/n² of its weight, except that the heaviest counts in full.
            let mut sum = 0.0_f32;
            let mut heaviest = 0.0_f32;
            let mut counted_of_heaviest = 0.0;
            for (at, (_, weight)) in positions_or_default(positions).iter().enumerate() {
                let weight = self.weights[*weight];
                let counted = weight / ((at + 1) * (at + 1)) as f32;
                sum += counted;
                if weight > heaviest {
                    heaviest = weight;
                    counted_of_heaviest = counted;
                }
            }
            let score = f64::from(heaviest + sum - counted_of_heaviest) / OCCURRENCE_SCALE;
            total = (f64::from(total) + score) as f32;
        }
        Ok(total / lexemes.len() as f32)
    }

    /// Scores how close the occurrences of each pair of `lexemes` are to each other.
    fn rank_distances<E>(
        &self,
        vector: &TextVector,
        lexemes: &[&QueryLexeme],
        charge: WorkCharge<'_, E>,
    ) -> Result<f32, E> {
        let mut rank = None;
        // Of the entries that a prefix matches, only the last is paired with later lexemes.
        let mut earlier: Vec<&Vec<(i32, usize)>> = Vec::new();
        for lexeme in lexemes {
            let mut last = None;
            for (_, positions) in lexeme.find_entries(&vector.0) {
                for others in &earlier {
                    charge(1 + positions.len().max(1) * others.len().max(1) / 4)?;
                    self.add_pairs(&mut rank, positions, others);
                }
                last = Some(positions);
            }
            earlier.extend(last);
        }
        Ok(rank.unwrap_or(UNPAIRED_RANK))
    }

    /// Combines the score of each pair of positions with `rank`, like independent probabilities.
    fn add_pairs(&self, rank: &mut Option<f32>, own: &[(i32, usize)], others: &[(i32, usize)]) {
        for (position, weight) in positions_or_default(own) {
            for (other_position, other_weight) in positions_or_default(others) {
                let distance = (position - other_position).abs();
                // Two lexemes at one position are not a pair, unless that position is only assumed.
                if distance == 0 && !own.is_empty() && !others.is_empty() {
                    continue;
                }
                let weights = self.weights[*weight] * self.weights[*other_weight];
                let score = (weights * weigh_distance(distance)).sqrt();
                let combine = |it: f32| 1.0 - (1.0 - f64::from(it)) * (1.0 - f64::from(score));
                *rank = Some(rank.map_or(score, |it| combine(it) as f32));
            }
        }
    }

    /// `ts_rank_cd`: the sum of the scores of all covers. A cover is a minimal run of occurrences
    /// that satisfies the query.
    pub fn rank_covers<E>(
        &self,
        vector: &TextVector,
        query: &TextQuery,
        charge: WorkCharge<'_, E>,
    ) -> Result<f32, E> {
        let occurrences = list_occurrences(vector, query, charge)?;
        if occurrences.is_empty() {
            return Ok(0.0);
        }
        let mut rest = &occurrences[..];
        let mut rank = 0.0;
        let mut centers = Vec::new();

        // Scan forward to the end of the next cover, and then backward to its start.
        while let Some(end) = count_until_match(query, rest.iter(), charge)? {
            let length = count_until_match(query, rest[..end].iter().rev(), charge)?;
            let start = end - length.unwrap_or(end);
            rank += self.score_cover(&rest[start..end]);
            centers.push(f64::from(rest[start].position + rest[end - 1].position) / 2.0);
            rest = &rest[start + 1..];
        }

        // Normalization uses the harmonic mean distance between consecutive covers.
        let gaps = centers.windows(2).map(|pair| pair[1] - pair[0]).filter(|gap| *gap > 0.0);
        let closeness: f64 = gaps.map(f64::recip).sum();
        let distance = if closeness > 0.0 { centers.len() as f64 / closeness } else { 1.0 };
        for divisor in self.list_divisors(vector, f64::ln, distance) {
            rank /= divisor;
        }
        if self.normalization & BY_ITSELF != 0 {
            rank /= rank + 1.0;
        }
        Ok(rank as f32)
    }

    /// The harmonic mean of the weights, which shrinks with each other word inside the cover.
    fn score_cover(&self, cover: &[LexemeOccurrence<'_>]) -> f64 {
        let inverses = cover.iter().map(|it| f64::from(self.weights[it.weight]).recip());
        let mean = cover.len() as f64 / inverses.sum::<f64>();
        let steps = cover.len() - 1;
        let width = (cover[steps].position - cover[0].position) as usize;
        // Lexemes can share a position, and then the number of other words is a guess.
        let other_words = width.checked_sub(steps).unwrap_or(steps / 2);
        mean / (1 + other_words) as f64
    }
}

/// Lists the occurrences of the query's lexemes in `vector`, ordered by position.
fn list_occurrences<'v, E>(
    vector: &'v TextVector,
    query: &TextQuery,
    charge: WorkCharge<'_, E>,
) -> Result<Vec<LexemeOccurrence<'v>>, E> {
    let wanted = query.list_lexemes();
    let mut occurrences = Vec::new();
    for (lexeme, positions) in vector.entries() {
        charge(positions.len() * wanted.len() / 4)?;
        for &(position, weight) in positions {
            if wanted.iter().any(|it| it.accepts_weight(weight) && it.accepts(lexeme)) {
                occurrences.push(LexemeOccurrence { lexeme, position, weight });
            }
        }
    }
    occurrences.sort_by_key(|it| (it.position, std::cmp::Reverse(it.weight)));
    Ok(occurrences)
}

/// How many of `occurrences` it takes to satisfy `query`.
fn count_until_match<'v, E>(
    query: &TextQuery,
    occurrences: impl Iterator<Item = &'v LexemeOccurrence<'v>>,
    charge: WorkCharge<'_, E>,
) -> Result<Option<usize>, E> {
    let Some(root) = &query.0 else { return Ok(None) };
    let nodes = query.count_nodes();
    // Only phrases and prefixes take more time as the occurrences grow.
    let merging_work = root.estimate_work(false) - query.list_lexemes().len();
    let mut found = FoundLexemes::new();
    for (at, it) in occurrences.enumerate() {
        charge(2 + nodes + merging_work * at / 8)?;
        found.entry(it.lexeme.to_owned()).or_default().push((it.position, it.weight));
        if root.evaluate(&found) {
            return Ok(Some(at + 1));
        }
    }
    Ok(None)
}
