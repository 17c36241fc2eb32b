//! Invariants of snapshots: a damaged snapshot is never installed, and its damage never spreads to
//! another node.

use xxhash_rust::xxh3::xxh3_64;

use super::InvariantChecker;

impl InvariantChecker {
    /// Fault injection has left `content` in a snapshot file on `host`.
    pub(crate) fn note_damaged_file(&mut self, host: u64, content: &[u8]) {
        self.damaged_files.insert((host, xxh3_64(content)));
    }

    /// A snapshot that `host` has accepted as its own has the corrupt `table`. A file can be
    /// damaged at any time after it was verified, so this is a violation only if the damage did not
    /// happen on this host.
    pub(super) fn check_corrupt_table(&mut self, host: u64, table: &[u8]) {
        if !self.damaged_files.contains(&(host, xxh3_64(table))) {
            self.violate(format!("n{host} accepted a snapshot that was corrupt when it arrived"));
        }
    }

    /// `host` has replaced its state with a snapshot that has a damaged block.
    pub(super) fn report_damaged_install(&mut self, host: u64) {
        self.violate(format!("n{host} installed a damaged snapshot"));
    }
}

#[cfg(test)]
mod tests {
    use super::InvariantChecker;

    #[test]
    fn corrupt_table_is_excused_only_where_it_was_damaged() {
        for (host, table, violations) in [(1, "flipped", 0), (2, "flipped", 1), (1, "zeroed", 1)] {
            let mut checker = InvariantChecker::new(3);
            checker.note_damaged_file(1, b"flipped");
            checker.check_corrupt_table(host, table.as_bytes());
            assert_eq!(checker.violations().len(), violations, "{table} on n{host}");
        }
    }
}
