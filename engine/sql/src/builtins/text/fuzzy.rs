//! Approximate text matching, as in `unaccent`, `pg_trgm` and `fuzzystrmatch`.

use std::collections::{BTreeMap, BTreeSet};

use super::accents::remove_accents;
use super::strings::change_case;
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue::*;
use crate::value::{SqlType, SqlValue};

/// The maximum length of each argument of `levenshtein`, as in PostgreSQL.
const LEVENSHTEIN_CHARS_MAX: usize = 255;

type Trigram = [char; 3];

/// The trigrams of each lowercase word, which is padded with two spaces before and one after it.
fn list_trigrams(context: &mut CallContext<'_, '_>, text: &SqlValue) -> SqlResult<Vec<Trigram>> {
    context.meter().check_memory(text.str().len() * 4 * size_of::<Trigram>())?;
    context.spend(text.str().len() * 2)?;
    let mut trigrams = Vec::new();
    for word in text.str().split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty()) {
        let mut window = [' '; 3];
        for next in word.chars().map(|it| change_case(it, false)).chain([' ']) {
            window = [window[1], window[2], next];
            trigrams.push(window);
        }
    }
    Ok(trigrams)
}

/// The Jaccard similarity of two sets of sizes `a` and `b` that have `shared` elements in common.
fn compute_jaccard(shared: usize, a: usize, b: usize) -> f32 {
    if shared == 0 { 0.0 } else { shared as f32 / (a + b - shared) as f32 }
}

fn compute_similarity(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<f32> {
    let first = BTreeSet::from_iter(list_trigrams(context, &a[0])?);
    let second = BTreeSet::from_iter(list_trigrams(context, &a[1])?);
    Ok(compute_jaccard(first.intersection(&second).count(), first.len(), second.len()))
}

/// The greatest similarity between `word` and an extent (a contiguous run) of the trigrams of
/// `text`. As in PostgreSQL, each trigram that `word` also has is tried as the end of the extent,
/// and the start only moves forward.
fn compute_word_similarity(
    context: &mut CallContext<'_, '_>,
    word: &SqlValue,
    text: &SqlValue,
) -> SqlResult<f32> {
    let word_trigrams = BTreeSet::from_iter(list_trigrams(context, word)?);
    let trigrams = list_trigrams(context, text)?;
    let Some(mut start) = trigrams.iter().position(|it| word_trigrams.contains(it)) else {
        return Ok(0.0);
    };
    // `last_seen` maps each trigram of the extent to its last position. `shared` counts the
    // distinct trigrams of the extent that also occur in `word`.
    let (mut last_seen, mut shared, mut best) = (BTreeMap::new(), 0, 0.0_f32);
    for (end, trigram) in trigrams.iter().enumerate().skip(start) {
        let is_in_word = word_trigrams.contains(trigram);
        shared += usize::from(last_seen.insert(*trigram, end).is_none() && is_in_word);
        if !is_in_word {
            continue;
        }
        context.spend(1 + end - start)?;
        // Try each later start, and keep the one with the greatest similarity.
        let (mut candidate_shared, mut distinct) = (shared, last_seen.len());
        let (previous_start, mut best_for_end) =
            (start, compute_jaccard(candidate_shared, word_trigrams.len(), distinct));
        for (at, dropped) in trigrams.iter().enumerate().take(end).skip(previous_start) {
            if last_seen.get(dropped) == Some(&at) {
                (candidate_shared, distinct) =
                    (candidate_shared - usize::from(word_trigrams.contains(dropped)), distinct - 1);
            }
            let similarity = compute_jaccard(candidate_shared, word_trigrams.len(), distinct);
            if similarity > best_for_end {
                (best_for_end, start, shared) = (similarity, at + 1, candidate_shared);
            }
        }
        // Forget the trigrams that occur only before the new start.
        for (at, dropped) in trigrams.iter().enumerate().take(start).skip(previous_start) {
            if last_seen.get(dropped) == Some(&at) {
                last_seen.remove(dropped);
            }
        }
        best = best.max(best_for_end);
    }
    Ok(best)
}

fn reaches_threshold(
    context: &CallContext<'_, '_>,
    similarity: f32,
    (setting, default): (&str, &str),
) -> SqlResult<SqlValue> {
    let threshold = context.session.find_assigned_setting(setting).unwrap_or(default);
    Ok(Bool(f64::from(similarity) >= SqlValue::parse(threshold, &SqlType::Float8)?.float()))
}

fn count_edits(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let [from, to] =
        [&a[0], &a[1]].map(|it| it.str().chars().take(LEVENSHTEIN_CHARS_MAX + 1).count());
    if from.max(to) > LEVENSHTEIN_CHARS_MAX {
        bail!(
            sqlstate::INVALID_PARAMETER_VALUE,
            "levenshtein argument exceeds {LEVENSHTEIN_CHARS_MAX} characters"
        );
    }
    context.meter().spend(from * to / 8)?;
    Ok(Int(strsim::levenshtein(a[0].str(), a[1].str()) as i64))
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    const THRESHOLD: (&str, &str) = ("pg_trgm.similarity_threshold", "0.3");
    const WORD_THRESHOLD: (&str, &str) = ("pg_trgm.word_similarity_threshold", "0.6");
    r.add_extension("unaccent", "text -> text; regdictionary, text -> text", |c, a| {
        if a.len() == 2 && a[0].str().replace('"', "").rsplit('.').next() != Some("unaccent") {
            bail!(sqlstate::UNDEFINED_OBJECT, "text search dictionary \"{}\" does not exist", a[0]);
        }
        let text = a[a.len() - 1].str();
        c.meter().spend(text.len() / 2).map(|()| SqlValue::text(remove_accents(text)))
    });
    r.add_extension("similarity", "text, text -> float4", |c, a| {
        compute_similarity(c, a).map(Real)
    });
    r.add_extension("word_similarity", "text, text -> float4", |c, a| {
        compute_word_similarity(c, &a[0], &a[1]).map(Real)
    });
    r.add_typed("<->", "extension text, text -> float4", |c, a| {
        Ok(Real(1.0 - compute_similarity(c, a)?))
    });
    r.add_typed("%", "extension text, text -> bool", |c, a| {
        let similarity = compute_similarity(c, a)?;
        reaches_threshold(c, similarity, THRESHOLD)
    });
    r.add_typed("<%", "extension text, text -> bool", |c, a| {
        let similarity = compute_word_similarity(c, &a[0], &a[1])?;
        reaches_threshold(c, similarity, WORD_THRESHOLD)
    });
    r.add_typed("%>", "extension text, text -> bool", |c, a| {
        let similarity = compute_word_similarity(c, &a[1], &a[0])?;
        reaches_threshold(c, similarity, WORD_THRESHOLD)
    });
    r.add_extension("levenshtein", "text, text -> int4", count_edits);
}
