//! The options of `CREATE SEQUENCE`, `ALTER SEQUENCE` and identity columns, such as
//! `AS smallint MINVALUE 10 START 20 CYCLE`.
//!
//! Options can come in any order and depend on each other, so all are first read into
//! [`SequenceOptions`] and then applied together. Only ascending sequences are supported.

use aerodb_proto::SqlSequenceBounds;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{FullName, SqlError, SqlResult};

use crate::model::ModelSequence;
use crate::syntax::cursor::StatementCursor;

/// The minimum of a sequence without `MINVALUE`.
const DEFAULT_MINIMUM: i64 = 1;

/// The integer type of a sequence.
#[derive(Clone, Copy)]
pub(super) struct SequenceType {
    pub(super) name: &'static str,
    maximum: i64,
}

impl SequenceType {
    pub(super) const BIGINT: Self = Self { name: "bigint", maximum: i64::MAX };

    pub(super) fn from_name(name: &str) -> Option<Self> {
        match name {
            "smallint" | "int2" => Some(Self { name: "smallint", maximum: i16::MAX.into() }),
            "integer" | "int" | "int4" => Some(Self { name: "integer", maximum: i32::MAX.into() }),
            "bigint" | "int8" => Some(Self::BIGINT),
            _ => None,
        }
    }

    fn minimum(self) -> i64 {
        -self.maximum - 1
    }
}

/// What a statement says about the minimum or the maximum.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum BoundOption {
    #[default]
    Omitted,
    /// `NO MINVALUE` or `NO MAXVALUE`.
    Reset,
    Value(i64),
}

/// The options that one statement specifies.
#[derive(Default)]
pub(super) struct SequenceOptions {
    pub(super) integer_type: Option<SequenceType>,
    pub(super) cache: Option<i64>,
    pub(super) minimum: BoundOption,
    pub(super) maximum: BoundOption,
    start: Option<i64>,
    increment: Option<i64>,
    cycles: Option<bool>,
    /// Whether there is an `OWNED BY` clause, which the caller reads.
    pub(super) has_owner: bool,
}

/// What is known about a sequence before a statement, besides its [`ModelSequence`].
#[derive(Clone, Copy)]
pub(super) struct SequenceHistory {
    /// Whether the statement creates the sequence.
    pub(super) is_new: bool,
    pub(super) integer_type: SequenceType,
    /// The latest `MINVALUE`. The model has it only if the sequence also has a maximum or cycles.
    pub(super) minimum: Option<i64>,
}

impl SequenceHistory {
    pub(super) const NEW: Self =
        Self { is_new: true, integer_type: SequenceType::BIGINT, minimum: None };
}

/// Whether `maximum` is the largest `smallint` or the largest `integer`.
pub(super) fn is_type_maximum(maximum: i64) -> bool {
    maximum == i64::from(i16::MAX) || maximum == i64::from(i32::MAX)
}

fn report_invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message.into())
}

impl SequenceOptions {
    /// Reads one option. Unless `is_strict`, an unknown type means `bigint`, as it did in earlier
    /// releases.
    pub(super) fn read_next(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        is_strict: bool,
    ) -> SqlResult<()> {
        let option_start = *cursor;
        if cursor.eat_any(&["start with", "start"]).is_some() {
            self.start = Some(cursor.read_integer()?);
        } else if cursor.eat_any(&["increment by", "increment"]).is_some() {
            let increment = cursor.read_integer()?;
            if increment < 1 {
                return Err(option_start.refuse_next("Use a positive increment."));
            }
            self.increment = Some(increment);
        } else if cursor.eat("minvalue") {
            self.minimum = BoundOption::Value(cursor.read_integer()?);
        } else if cursor.eat("no minvalue") {
            self.minimum = BoundOption::Reset;
        } else if cursor.eat("maxvalue") {
            self.maximum = BoundOption::Value(cursor.read_integer()?);
        } else if cursor.eat("no maxvalue") {
            self.maximum = BoundOption::Reset;
        } else if let Some(keywords) = cursor.eat_any(&["cycle", "no cycle"]) {
            self.cycles = Some(keywords == "cycle");
        } else if cursor.eat("cache") {
            let size = cursor.read_integer()?;
            if size < 1 {
                return Err(report_invalid(format!("CACHE ({size}) must be greater than zero")));
            }
            self.cache = Some(size);
        } else if cursor.eat("as") {
            let FullName { name, .. } = cursor.read_key()?;
            let integer_type = SequenceType::from_name(&name);
            if is_strict && integer_type.is_none() {
                return Err(report_invalid("sequence type must be smallint, integer, or bigint"));
            }
            self.integer_type = Some(integer_type.unwrap_or(SequenceType::BIGINT));
        } else {
            return Err(cursor.refuse_next("Remove it. RESTART needs a statement of its own."));
        }
        Ok(())
    }

    /// The minimum that the statement sets, if any.
    pub(super) fn new_minimum(&self) -> Option<i64> {
        match self.minimum {
            BoundOption::Omitted => None,
            BoundOption::Reset => Some(DEFAULT_MINIMUM),
            BoundOption::Value(minimum) => Some(minimum),
        }
    }

    /// Whether [`ModelSequence`] alone implies the stated minimum, by its bounds or its start.
    pub(super) fn has_implied_minimum(&self) -> bool {
        let has_bounds = match self.maximum {
            // Bounds that end with a type may not be stored.
            BoundOption::Value(maximum) if is_type_maximum(maximum) || maximum == i64::MAX => {
                self.new_minimum() == Some(DEFAULT_MINIMUM)
            }
            BoundOption::Value(_) => true,
            BoundOption::Omitted | BoundOption::Reset => false,
        };
        let is_low_start = self.start.is_some_and(|start| start < DEFAULT_MINIMUM);
        self.integer_type.is_none()
            && (has_bounds || (is_low_start && self.start == self.new_minimum()))
    }

    /// Applies the options to `sequence`. Unless `is_strict`, this tolerates the contradictions
    /// that earlier releases accepted, because stored definitions and project files can have them.
    pub(super) fn apply(
        &mut self,
        sequence: &mut ModelSequence,
        history: SequenceHistory,
        is_strict: bool,
    ) -> SqlResult<()> {
        // Merge the options with the old bounds, which an unbounded sequence does not store.
        let old_bounds = sequence.bounds.unwrap_or(SqlSequenceBounds {
            minimum: sequence.start.min(history.minimum.unwrap_or(DEFAULT_MINIMUM)),
            maximum: i64::MAX,
            cycles: false,
        });
        let integer_type = self.integer_type.unwrap_or(history.integer_type);
        self.follow_type_change(old_bounds);
        let mut bounds = SqlSequenceBounds {
            minimum: self.new_minimum().unwrap_or(old_bounds.minimum),
            maximum: match self.maximum {
                BoundOption::Omitted => old_bounds.maximum,
                BoundOption::Reset => integer_type.maximum,
                BoundOption::Value(maximum) => maximum,
            },
            cycles: self.cycles.unwrap_or(old_bounds.cycles),
        };
        if is_strict {
            self.check_type_range(bounds, integer_type)?;
        } else {
            bounds.maximum = bounds.maximum.min(integer_type.maximum);
        }

        // Without `START`, a new sequence starts at its minimum, and an old start is raised to it.
        let start = match (self.start, self.minimum) {
            (Some(start), _) => start,
            (None, BoundOption::Value(minimum)) if history.is_new => minimum,
            (None, BoundOption::Value(minimum)) => sequence.start.max(minimum),
            (None, _) => sequence.start,
        };

        // `aerodb move` of version 0.2.0 states the start and the maximum of a sequence, but not
        // its minimum. Lower the minimum, so that a start below 1 stays valid.
        let states_minimum = matches!(self.minimum, BoundOption::Value(_));
        if !states_minimum && !bounds.cycles && is_type_maximum(bounds.maximum) {
            bounds.minimum = bounds.minimum.min(start);
        }
        let is_bounded = bounds.cycles || bounds.maximum < i64::MAX;
        let checks_start = is_bounded || (is_strict && states_minimum);
        if checks_start && !(bounds.minimum..=bounds.maximum).contains(&start) {
            return Err(report_invalid("START must be between MINVALUE and MAXVALUE"));
        }
        sequence.start = start;
        sequence.increment = self.increment.unwrap_or(sequence.increment);
        sequence.bounds = is_bounded.then_some(bounds);
        Ok(())
    }

    /// Adds the options that `AS type` implies: a bound that was the limit of the old type becomes
    /// the limit of the new one.
    fn follow_type_change(&mut self, old_bounds: SqlSequenceBounds) {
        let Some(new_type) = self.integer_type else { return };
        let had_type_maximum =
            is_type_maximum(old_bounds.maximum) || old_bounds.maximum == i64::MAX;
        let had_type_minimum = had_type_maximum && old_bounds.minimum == -old_bounds.maximum - 1;
        if self.maximum == BoundOption::Omitted && had_type_maximum {
            self.maximum = BoundOption::Reset;
        }
        if self.minimum == BoundOption::Omitted && had_type_minimum {
            self.minimum = BoundOption::Value(new_type.minimum());
        }
    }

    /// Fails if the statement sets a bound or the type, and the bound does not fit the type.
    fn check_type_range(
        &self,
        bounds: SqlSequenceBounds,
        integer_type: SequenceType,
    ) -> SqlResult<()> {
        for (keyword, option, value) in
            [("MAXVALUE", self.maximum, bounds.maximum), ("MINVALUE", self.minimum, bounds.minimum)]
        {
            let is_affected = option != BoundOption::Omitted || self.integer_type.is_some();
            if is_affected && !(integer_type.minimum()..=integer_type.maximum).contains(&value) {
                return Err(report_invalid(format!(
                    "{keyword} ({value}) is out of range for sequence data type {}",
                    integer_type.name
                )));
            }
        }
        Ok(())
    }
}
