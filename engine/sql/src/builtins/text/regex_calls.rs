//! Compiles, caches and runs the regular expressions of built-in functions.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use crate::base::limits::{CACHED_REGEX_BYTES_MAX, CACHED_REGEXES_MAX, PATTERN_BYTES_MAX};
use crate::base::sqlstate::{INVALID_PARAMETER_VALUE, PROGRAM_LIMIT_EXCEEDED};
use crate::base::{SqlError, SqlResult};
use crate::builtins::CallContext;
use crate::value::regex::{ActiveRegex, CompiledRegex, MatchGroups, RegexBudget, RegexOptions};
use crate::value::{SqlMeter, SqlValue};

// The work units that are charged for each stage of a call.
const CALL_UNITS: usize = 16;
const COMPILE_UNITS: usize = 256;
const COMPILE_UNITS_PER_BYTE: usize = 16;
const SEARCH_UNITS: usize = 8;
/// The memory that is charged for a match, and for each of its groups.
const GROUP_BYTES: usize = 32;

/// The compiled regular expressions of a catalog.
#[derive(Debug, Default)]
pub(crate) struct RegexCache(Mutex<BTreeMap<String, Arc<CompiledRegex>>>);

impl RegexBudget for CallContext<'_, '_> {
    fn spend_units(&mut self, units: usize) -> SqlResult<()> {
        self.spend(units)
    }

    fn memory(&mut self) -> &mut SqlMeter {
        self.meter()
    }
}

/// One call's search for a pattern.
pub(in crate::builtins) struct RegexCall<'a> {
    pub(in crate::builtins) text: &'a str,
    pub(in crate::builtins) pattern: &'a str,
    /// The flags, without `g`.
    pub(in crate::builtins) flags: &'a str,
    /// The number of characters before the first position that is tried.
    pub(in crate::builtins) skipped_chars: usize,
    pub(in crate::builtins) matches_max: usize,
    pub(in crate::builtins) needs_groups: bool,
}

impl<'a> RegexCall<'a> {
    /// A search for the first match. `arguments` start with the string and the pattern.
    pub(in crate::builtins) fn new(arguments: &'a [SqlValue], flags: &'a str) -> Self {
        Self {
            text: arguments[0].str(),
            pattern: arguments[1].str(),
            flags,
            skipped_chars: 0,
            matches_max: 1,
            needs_groups: false,
        }
    }

    fn read_options(&self) -> SqlResult<RegexOptions> {
        let mut options = RegexOptions::default();
        for flag in self.flags.chars() {
            if flag == 'g' {
                bail!(
                    INVALID_PARAMETER_VALUE,
                    "this function does not support the \"global\" option"
                );
            }
            if !options.apply(flag)? {
                bail!(INVALID_PARAMETER_VALUE, "invalid regular expression option: \"{flag}\"");
            }
        }
        Ok(options)
    }

    fn compile(
        &self,
        context: &mut CallContext<'_, '_>,
        key: &str,
    ) -> SqlResult<Arc<CompiledRegex>> {
        let RegexCache(shared) = &*context.session.shared_regexes();
        if let Some(regex) = shared.lock().unwrap_or_else(PoisonError::into_inner).get(key) {
            return Ok(regex.clone());
        }
        let mut options = self.read_options()?;
        options.has_ascii_rules = context.has_ascii_rules;
        let meter = context.meter();
        let regex = Arc::new(CompiledRegex::compile(self.pattern, options, meter)?);
        if regex.bytes + key.len() <= CACHED_REGEX_BYTES_MAX {
            let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
            if shared.len() >= CACHED_REGEXES_MAX {
                shared.clear();
            }
            shared.insert(key.to_owned(), regex.clone());
        }
        Ok(regex)
    }

    /// Calls `run` with the compiled pattern, from the session, the catalog's cache or the
    /// compiler.
    fn with_regex<T>(
        &self,
        context: &mut CallContext<'_, '_>,
        run: impl FnOnce(&mut CallContext<'_, '_>, &mut ActiveRegex) -> SqlResult<T>,
    ) -> SqlResult<T> {
        if self.pattern.len() > PATTERN_BYTES_MAX {
            return Err(SqlError::limit(
                PROGRAM_LIMIT_EXCEEDED,
                "pattern_bytes_max",
                PATTERN_BYTES_MAX,
            ));
        }
        let collation = if context.has_ascii_rules { "C" } else { "" };
        // The length prefix keeps the flags apart from the pattern.
        let key = format!("{collation}{}:{}{}", self.flags.len(), self.flags, self.pattern);
        context.spend(CALL_UNITS)?;
        // Charge for compiling at a session's first use of the pattern, even if the catalog has
        // cached it. The cost of a call then does not depend on the state of that cache.
        let mut active = match context.session.active_regexes().remove(&key) {
            Some(active) => active,
            None => {
                context.spend(COMPILE_UNITS + COMPILE_UNITS_PER_BYTE * self.pattern.len())?;
                let regex = self.compile(context, &key)?;
                context.meter().hold_for_call(regex.bytes + key.len())?;
                ActiveRegex::new(regex)
            }
        };
        let result = run(context, &mut active);
        context.session.active_regexes().insert(key, active);
        result
    }

    pub(in crate::builtins) fn is_match(
        &self,
        context: &mut CallContext<'_, '_>,
    ) -> SqlResult<bool> {
        self.with_regex(context, |context, regex| regex.search(self.text, context).is_match())
    }

    /// Returns up to `matches_max` non-overlapping matches, from left to right.
    pub(in crate::builtins) fn find_all(
        &self,
        context: &mut CallContext<'_, '_>,
    ) -> SqlResult<Vec<MatchGroups>> {
        let mut offsets = self.text.char_indices().map(|(at, _)| at).chain([self.text.len()]);
        let mut next = offsets.nth(self.skipped_chars);
        self.with_regex(context, |context, regex| {
            let mut matches = Vec::new();
            while matches.len() < self.matches_max
                && let Some(from) = next
            {
                context.spend(SEARCH_UNITS)?;
                let mut search = regex.search(self.text, &mut *context);
                let found = if self.needs_groups {
                    search.find_groups(from)
                } else {
                    search.find_whole(from)
                };
                let Some(groups) = found? else { break };
                let whole = groups[0].clone().unwrap_or_default();
                let bytes = GROUP_BYTES * (1 + groups.len());
                matches.push(groups);
                context.meter().reserve(bytes)?;
                context.meter().check_memory(bytes * matches.len())?;
                // After an empty match, skip one character so that the search advances.
                next = if whole.is_empty() {
                    self.text[whole.end..].chars().next().map(|it| whole.end + it.len_utf8())
                } else {
                    Some(whole.end)
                };
            }
            Ok(matches)
        })
    }
}
