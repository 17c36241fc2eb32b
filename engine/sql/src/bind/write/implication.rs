//! Decides whether one condition implies another, as the `WHERE` of `ON CONFLICT` must imply the
//! condition of a partial index.
//!
//! For example, `price > 10 AND is_active` implies `price > 0`. `AND` and `OR` are taken apart
//! until two simple tests remain, which are compared if they test the same value. Throughout,
//! `given` is the condition that is known to hold, and `wanted` the one to prove.

use std::cmp::Ordering;

use crate::base::limits::with_stack;
use crate::builtins::find_overloads;
use crate::plan::*;
use crate::value::SqlValue;

/// The maximum number of pairs of conditions that one proof compares.
const COMPARISONS_MAX: usize = 4_096;

// The indexes into the results of `ValueTest::Compare`.
const BELOW: usize = 0;
const EQUAL: usize = 1;
const ABOVE: usize = 2;

/// The outcome of a proof, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::bind) enum ProofOutcome {
    Failed,
    /// It depends on a parameter, or on an expression that PostgreSQL could simplify.
    Unknown,
    Proven,
}

/// A test of one value.
enum ValueTest {
    /// The results if the value is less than, equal to and greater than the constant.
    Compare([bool; 3], SqlValue),
    IsNull,
    IsNotNull,
}

/// Splits a condition into a value and its test. Any other condition is compared with true.
fn split_test(condition: &BoundExpr) -> (&BoundExpr, ValueTest) {
    let equals = |value| ValueTest::Compare(ValueComparison::EQUAL.accepts, SqlValue::Bool(value));
    match (&condition.kind, &condition.operands[..]) {
        (ExprKind::BuiltIn(test), [value]) if find_overloads("is null").contains(test) => {
            (value, ValueTest::IsNull)
        }
        (ExprKind::BuiltIn(test), [value]) if find_overloads("is not null").contains(test) => {
            (value, ValueTest::IsNotNull)
        }
        (ExprKind::Not, [value]) => (value, equals(false)),
        (
            ExprKind::Compare(ValueComparison { accepts, nulls: NullHandling::Strict, .. }),
            [value, other],
        ) if let ExprKind::Constant(constant) = &other.kind => {
            (value, ValueTest::Compare(*accepts, constant.clone()))
        }
        _ => (condition, equals(true)),
    }
}

impl ValueTest {
    /// Whether every value that passes this test also passes `other`.
    fn implies(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Compare(given, first), Self::Compare(wanted, second)) => {
                // Each case is one way in which a value can compare with `first` and `second`. If
                // they are 0 and 10, the value 5 is `(ABOVE, BELOW)`. Booleans have fewer cases,
                // because no value lies between or beyond `false` and `true`.
                let cases: &[(usize, usize)] = match (first, first.collate(second)) {
                    (SqlValue::Bool(_), Ordering::Less) => &[(EQUAL, BELOW), (ABOVE, EQUAL)],
                    (SqlValue::Bool(_), Ordering::Greater) => &[(BELOW, EQUAL), (EQUAL, ABOVE)],
                    (_, Ordering::Less) => &[
                        (BELOW, BELOW),
                        (EQUAL, BELOW),
                        (ABOVE, BELOW),
                        (ABOVE, EQUAL),
                        (ABOVE, ABOVE),
                    ],
                    (_, Ordering::Equal) => &[(BELOW, BELOW), (EQUAL, EQUAL), (ABOVE, ABOVE)],
                    (_, Ordering::Greater) => &[
                        (BELOW, BELOW),
                        (BELOW, EQUAL),
                        (BELOW, ABOVE),
                        (EQUAL, ABOVE),
                        (ABOVE, ABOVE),
                    ],
                };
                // Every case that `given` accepts must also be accepted by `wanted`.
                cases.iter().all(|(a, b)| !given[*a] || wanted[*b])
            }
            (Self::Compare(..) | Self::IsNotNull, Self::IsNotNull)
            | (Self::IsNull, Self::IsNull) => true,
            _ => false,
        }
    }
}

/// Compares two conditions that are neither `AND` nor `OR`.
fn prove_test(given: &BoundExpr, wanted: &BoundExpr) -> ProofOutcome {
    let (given_value, given_test) = split_test(given);
    let (wanted_value, wanted_test) = split_test(wanted);
    if given_value == wanted_value {
        return if given_test.implies(&wanted_test) {
            ProofOutcome::Proven
        } else {
            ProofOutcome::Failed
        };
    }

    // Tests of different expressions may still be related if they share a column.
    let mut slots = std::collections::BTreeSet::new();
    wanted.reads(|slot| {
        slots.insert(slot);
        false
    });
    if slots.is_empty() || given.reads(|slot| slots.contains(&slot)) {
        ProofOutcome::Unknown
    } else {
        ProofOutcome::Failed
    }
}

/// Proves the implication in at most `budget` comparisons.
fn prove_within(given: &BoundExpr, wanted: &BoundExpr, budget: &mut usize) -> ProofOutcome {
    let Some(left) = budget.checked_sub(1) else { return ProofOutcome::Unknown };
    *budget = left;
    if given == wanted {
        return ProofOutcome::Proven;
    }
    let mut prove =
        |given: &BoundExpr, wanted: &BoundExpr| with_stack(|| prove_within(given, wanted, budget));

    // `min` requires the proofs for all operands, and `max` the proof for any one.
    let outcome = match (&given.kind, &wanted.kind) {
        (_, ExprKind::And) => wanted.operands.iter().map(|it| prove(given, it)).min(),
        (ExprKind::Or, _) => given.operands.iter().map(|it| prove(it, wanted)).min(),
        (ExprKind::And, ExprKind::Or) => {
            let by_part = given.operands.iter().map(|it| prove(it, wanted)).max();
            by_part.max(wanted.operands.iter().map(|it| prove(given, it)).max())
        }
        (ExprKind::And, _) => given.operands.iter().map(|it| prove(it, wanted)).max(),
        (_, ExprKind::Or) => wanted.operands.iter().map(|it| prove(given, it)).max(),
        _ => Some(prove_test(given, wanted)),
    };
    outcome.unwrap_or(ProofOutcome::Unknown)
}

/// Whether `wanted` is true for every row for which `given` is.
pub(in crate::bind) fn prove_implication(given: &BoundExpr, wanted: &BoundExpr) -> ProofOutcome {
    let mut budget = COMPARISONS_MAX;
    prove_within(given, wanted, &mut budget)
}
