//! The interface through which built-in functions use the session that calls them. The session is
//! in the higher layer `run`, which this layer cannot import.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{RegexCache, SeededGenerator};
use crate::base::SqlResult;
use crate::value::regex::ActiveRegex;
use crate::value::{DeclaredDomain, SessionZone, SortDirection, SqlMeter, SqlValue};

pub(crate) trait CallEnvironment {
    /// The meter of the call.
    fn meter(&mut self) -> &mut SqlMeter;

    /// The session's time zone.
    fn zone(&self) -> &SessionZone;

    /// Charges `units`, and checks for an interrupt if a check is due.
    fn spend(&mut self, units: usize) -> SqlResult<()>;

    /// Fails after a timeout or cancellation.
    fn check_interrupt(&self) -> SqlResult<()>;

    /// The time of the transaction, in microseconds since 1970.
    fn now_micros(&self) -> i64;

    /// The time from the start of the transaction to the start of the statement.
    fn elapsed_micros(&self) -> i64;

    /// The value of `clock_timestamp()`.
    fn read_clock(&mut self) -> SqlResult<i64>;

    /// Fills `bytes` from the host's generator.
    fn fill_random(&mut self, bytes: &mut [u8]);

    /// The source of random numbers after `setseed`.
    fn seeded_generator(&mut self) -> &mut Option<SeededGenerator>;

    /// The value that `set_config` has assigned.
    fn find_assigned_setting(&self, name: &str) -> Option<&str>;

    /// Whether the request has the setting `name`. It is always false inside a user-defined
    /// function.
    fn has_top_level_setting(&self, name: &str) -> bool;

    /// Sorts `values` as `ORDER BY` does, and charges for it.
    fn sort(&mut self, values: &[SqlValue], direction: SortDirection) -> SqlResult<Vec<SqlValue>>;

    /// Whether any domain has constraints.
    fn has_domains(&self) -> bool;

    /// Checks `value` against the constraints of `domain`.
    fn check_value(&mut self, domain: &DeclaredDomain, value: &SqlValue) -> SqlResult<()>;

    /// Checks the fields of `row` that are not null against their domains.
    fn check_fields(&mut self, row: &SqlValue) -> SqlResult<()>;

    /// The compiled patterns that all sessions share.
    fn shared_regexes(&self) -> Arc<RegexCache>;

    /// The patterns whose compilation this session has already paid for, by their source.
    fn active_regexes(&mut self) -> &mut BTreeMap<String, ActiveRegex>;
}
