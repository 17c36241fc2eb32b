//! Reads the arguments of `ts_rank` and `ts_rank_cd`. [`RankOptions`] computes the ranks.
//!
//! A *native* search is the form of a query that AeroDB's own text indexes use. A query has one
//! only with `aerodb.postgres_rules` off.

use aerodb_search::text::{RankOptions, TextAnalysis, TextQuery, TextVector};

use super::arguments::{charge_lexemes, read_stored_form};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::sqlstate::{ARRAY_SUBSCRIPT_ERROR, INVALID_PARAMETER_VALUE, NULL_VALUE_NOT_ALLOWED};
use crate::{SqlResult, SqlValue};

/// The arguments after the optional weights: the vector, the query and the normalization.
const FIXED_ARGUMENTS: usize = 3;

/// The arguments `([weights,] vector, query, normalization)`.
struct RankArguments {
    options: RankOptions,
    vector: TextVector,
    query: TextQuery,
}

/// Copies `given`, which is in the order D, C, B, A, into `weights`, which is in the order A to D.
/// A negative weight keeps its default.
fn read_weights(given: &[SqlValue], weights: &mut [f32; 4]) -> SqlResult<()> {
    if given.len() < weights.len() {
        bail!(ARRAY_SUBSCRIPT_ERROR, "array of weight is too short");
    }
    for (weight, given) in weights.iter_mut().rev().zip(given) {
        match *given {
            SqlValue::Real(it) if it > 1.0 => bail!(INVALID_PARAMETER_VALUE, "weight out of range"),
            SqlValue::Real(it) if it >= 0.0 => *weight = it,
            SqlValue::Real(_) => {}
            SqlValue::Null => {
                bail!(NULL_VALUE_NOT_ALLOWED, "array of weight must not contain nulls")
            }
            _ => bail!(ARRAY_SUBSCRIPT_ERROR, "array of weight must be one-dimensional"),
        }
    }
    Ok(())
}

fn read_arguments(context: &mut CallContext<'_, '_>, all: &[SqlValue]) -> SqlResult<RankArguments> {
    let (weights, arguments) = all.split_at(all.len() - FIXED_ARGUMENTS);
    let mut options = RankOptions { normalization: arguments[2].int(), ..RankOptions::default() };
    if let [weights] = weights {
        read_weights(weights.items(), &mut options.weights)?;
    }
    let stored = read_stored_form(&arguments[0]);
    let value = arguments[1].text_query();
    let language = value.source_language();
    charge_lexemes(context, stored.len())?;
    if let Some(search) = &value.native {
        // Charge for testing the match: the work grows with the text and the query's complexity.
        context.spend(stored.len() * value.query.work_factor() / 2)?;
        // A native search also finds rows that PostgreSQL would not, for example by ignoring
        // accents. They must not get the rank of a row that does not match.
        if !value.query.matches(&TextAnalysis::load_for_vectors(language), &stored)
            && search.matches([&*stored])
        {
            context.spend(stored.len() + search.words().len() * stored.len() / 16)?;
            let (vector, query) = search.convert_for_ranking(&stored);
            return Ok(RankArguments { options, vector, query });
        }
    }
    let vector = TextVector::read_stored(language, &stored);
    Ok(RankArguments { options, vector, query: value.query.clone() })
}

fn rank(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let RankArguments { options, vector, query } = read_arguments(context, arguments)?;
    options.rank(&vector, &query, &mut |steps| context.spend(steps)).map(SqlValue::Real)
}

fn rank_covers(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let RankArguments { options, vector, query } = read_arguments(context, arguments)?;
    options.rank_covers(&vector, &query, &mut |steps| context.spend(steps)).map(SqlValue::Real)
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const OF_VECTOR: &str =
        "tsvector, tsquery, int4 = 0 -> float4; float4[], tsvector, tsquery, int4 = 0 -> float4";
    const OF_TEXT: &str =
        "text, tsquery, int4 = 0 -> float4; float4[], text, tsquery, int4 = 0 -> float4";
    // With `aerodb.postgres_rules` off, a `tsvector` is represented as `text`.
    r.add_with_rules("ts_rank", OF_VECTOR, rank);
    r.add_with_rules("ts_rank_cd", OF_VECTOR, rank_covers);
    r.add_without_rules("ts_rank", OF_TEXT, rank);
    r.add_without_rules("ts_rank_cd", OF_TEXT, rank_covers);
}
