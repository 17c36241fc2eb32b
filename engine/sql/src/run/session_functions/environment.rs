//! Implements `CallEnvironment`, through which the functions in `builtins` use the session.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::base::SqlResult;
use crate::builtins::{CallEnvironment, RegexCache, SeededGenerator};
use crate::run::SqlSession;
use crate::value::regex::ActiveRegex;
use crate::value::{DeclaredDomain, SessionZone, SortDirection, SqlMeter, SqlValue};

impl CallEnvironment for SqlSession<'_> {
    fn meter(&mut self) -> &mut SqlMeter {
        &mut self.meter
    }

    fn zone(&self) -> &SessionZone {
        &self.meter.zone
    }

    fn spend(&mut self, units: usize) -> SqlResult<()> {
        self.meter.spend(units)?;
        self.poll_interrupt()
    }

    fn check_interrupt(&self) -> SqlResult<()> {
        self.host.check_interrupt()
    }

    fn now_micros(&self) -> i64 {
        self.host.now_micros()
    }

    fn elapsed_micros(&self) -> i64 {
        self.connection.map_or(0, |it| it.elapsed_micros)
    }

    fn read_clock(&mut self) -> SqlResult<i64> {
        self.read_advancing_clock()
    }

    fn fill_random(&mut self, bytes: &mut [u8]) {
        self.host.fill_random(bytes);
    }

    fn seeded_generator(&mut self) -> &mut Option<SeededGenerator> {
        &mut self.seeded_generator
    }

    fn find_assigned_setting(&self, name: &str) -> Option<&str> {
        self.settings.get(name).map(|it| &**it)
    }

    fn has_top_level_setting(&self, name: &str) -> bool {
        self.call_depth == 0 && self.host.read_setting(name).is_some()
    }

    fn sort(&mut self, values: &[SqlValue], direction: SortDirection) -> SqlResult<Vec<SqlValue>> {
        self.sort_values(values, direction)
    }

    fn has_domains(&self) -> bool {
        !self.catalog.domains.is_empty()
    }

    fn check_value(&mut self, domain: &DeclaredDomain, value: &SqlValue) -> SqlResult<()> {
        self.check_named_domain(&domain.key, domain.is_array, value)
    }

    fn check_fields(&mut self, row: &SqlValue) -> SqlResult<()> {
        self.check_field_domains(row)
    }

    fn shared_regexes(&self) -> Arc<RegexCache> {
        self.catalog.regexes.clone()
    }

    fn active_regexes(&mut self) -> &mut BTreeMap<String, ActiveRegex> {
        &mut self.regexes
    }
}
