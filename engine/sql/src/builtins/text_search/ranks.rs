//! Reads the arguments of `ts_rank` and `ts_rank_cd`. [`RankOptions`] computes the ranks.

use aerodb_search::text::{RankOptions, TextQuery, TextVector};

use super::arguments::{charge_lexemes, read_stored_form};
use crate::base::SqlResult;
use crate::base::sqlstate::{
    ARRAY_SUBSCRIPT_ERROR, INVALID_PARAMETER_VALUE, NULL_VALUE_NOT_ALLOWED,
};
use crate::builtins::{CallContext, FunctionRegistry};
use crate::value::SqlValue;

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
    let vector = TextVector::read_stored(language, stored);
    Ok(RankArguments { options, vector, query: value.query.clone() })
}

fn rank(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let RankArguments { options, vector, query } = read_arguments(context, arguments)?;
    options.rank(&vector, &query, &mut |units| context.spend(units)).map(SqlValue::Real)
}

fn rank_covers(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let RankArguments { options, vector, query } = read_arguments(context, arguments)?;
    options.rank_covers(&vector, &query, &mut |units| context.spend(units)).map(SqlValue::Real)
}

pub(super) fn register(r: &mut FunctionRegistry) {
    const SIGNATURES: &str =
        "tsvector, tsquery, int4 = 0 -> float4; float4[], tsvector, tsquery, int4 = 0 -> float4";
    r.add("ts_rank", SIGNATURES, rank);
    r.add("ts_rank_cd", SIGNATURES, rank_covers);
}
