//! Verifies the audit log's hash chain. Each entry contains the hash of its predecessor, and the
//! chain's end contains the hash of the newest entry, so any modification is detected.

use aerodb_engine::audit_chain::audit_entry_hash;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The fields of an entry that link it into the chain.
#[derive(Deserialize)]
struct LinkedEntry {
    sequence: u64,
    /// The hash of the previous entry. The first entry has none.
    previous: Option<String>,
    /// When the previous entry was written, in RFC 3339 format.
    previous_at: Option<String>,
}

/// The stored end of the chain.
#[derive(Deserialize)]
struct ChainEnd {
    sequence: u64,
    hash: String,
}

/// The first audit log entry that failed verification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditFault {
    /// The sequence number of the entry.
    pub sequence: u64,
    /// Why verification failed.
    pub reason: String,
}

impl AuditFault {
    fn new(sequence: u64, reason: &str) -> Self {
        Self { sequence, reason: reason.to_owned() }
    }
}

/// An entry that has been read.
#[derive(Clone, Debug)]
struct CheckedEntry {
    sequence: u64,
    hash: String,
}

/// Verifies entries in sequence order.
pub struct AuditVerifier {
    /// RFC 3339. Entries from before this time may have expired.
    expired_before: String,
    /// The sequence number at which a partial verification resumes.
    begins_at: Option<u64>,
    last: Option<CheckedEntry>,
    /// The last entry's link does not match its predecessor's hash. Either one may have been
    /// modified; the next entry determines which.
    has_doubtful_link: bool,
    entries: u64,
}

impl AuditVerifier {
    /// Starts at the oldest entry, or at `begins_at` if the chain is already verified up to there.
    pub fn new(expired_before: String, begins_at: Option<u64>) -> Self {
        Self { expired_before, begins_at, last: None, has_doubtful_link: false, entries: 0 }
    }

    /// The number of entries read.
    pub fn entries(&self) -> u64 {
        self.entries
    }

    /// The sequence number and hash of the last entry.
    pub fn last(&self) -> Option<(u64, &str)> {
        self.last.as_ref().map(|last| (last.sequence, &*last.hash))
    }

    /// Whether all entries except the last are known to be intact.
    pub fn is_certain(&self) -> bool {
        !self.has_doubtful_link
    }

    /// Verifies the next stored entry.
    ///
    /// # Errors
    /// The first entry that is modified or missing.
    pub fn read(&mut self, body: &[u8]) -> Result<(), AuditFault> {
        let expected = match &self.last {
            Some(last) => Some(last.sequence + 1),
            None => self.begins_at,
        };
        let Ok(entry) = serde_json::from_slice::<LinkedEntry>(body) else {
            return Err(AuditFault::new(expected.unwrap_or(1), "the entry cannot be parsed"));
        };
        let hash = audit_entry_hash(body);
        // Entries expire by timestamp, and timestamps are not strictly in sequence order.
        let may_lack_previous = entry.sequence == 1
            || entry.previous_at.as_ref().is_some_and(|time| *time < self.expired_before);
        let is_next = match expected {
            Some(expected) => entry.sequence == expected,
            None => may_lack_previous,
        };
        let follows_expired =
            may_lack_previous && expected.is_none_or(|next| entry.sequence > next);
        if !(is_next || follows_expired) {
            self.resolve_doubt(None)?;
            let missing = expected.unwrap_or(entry.sequence.saturating_sub(1));
            return Err(AuditFault::new(missing, "the entry is missing"));
        }
        if let Some(last) = self.last.clone().filter(|_| is_next) {
            let is_linked = entry.previous.as_deref() == Some(&*last.hash);
            if self.has_doubtful_link {
                self.resolve_doubt(Some(is_linked))?;
            }
            self.has_doubtful_link = !is_linked;
        }
        // The first entry of a resumed verification was already counted.
        let is_counted = self.last.is_none() && self.begins_at == Some(entry.sequence);
        self.entries += u64::from(!is_counted);
        self.last = Some(CheckedEntry { sequence: entry.sequence, hash });
        Ok(())
    }

    /// Compares the last entry with the chain's end.
    ///
    /// # Errors
    /// As [`AuditVerifier::read`].
    pub fn finish(mut self, end: Option<&[u8]>) -> Result<(), AuditFault> {
        let end = end.map(serde_json::from_slice::<ChainEnd>);
        match (self.last.clone(), end) {
            (None, None) => Ok(()),
            (Some(last), Some(Ok(end))) if end.sequence == last.sequence => {
                let is_linked = end.hash == last.hash;
                if self.has_doubtful_link {
                    self.resolve_doubt(Some(is_linked))?;
                }
                match is_linked {
                    true => Ok(()),
                    false => Err(AuditFault::new(last.sequence, CHANGED)),
                }
            }
            (last, Some(Ok(end))) => {
                self.resolve_doubt(None)?;
                let missing = last.map_or(end.sequence, |last| last.sequence + 1);
                Err(AuditFault::new(missing, "the entry is missing"))
            }
            (last, _) => {
                self.resolve_doubt(None)?;
                let sequence = last.map_or(0, |last| last.sequence);
                Err(AuditFault::new(
                    sequence,
                    "the record that marks this entry as the end of the hash chain was modified",
                ))
            }
        }
    }

    /// Reports the modified entry after a broken link: the last entry if its successor's link is
    /// also broken, and otherwise its predecessor.
    fn resolve_doubt(&mut self, last_is_known: Option<bool>) -> Result<(), AuditFault> {
        match self.last.as_ref().filter(|_| self.has_doubtful_link) {
            Some(last) if last_is_known == Some(false) => {
                Err(AuditFault::new(last.sequence, CHANGED))
            }
            Some(last) => Err(AuditFault::new(last.sequence.saturating_sub(1), CHANGED)),
            None => Ok(()),
        }
    }
}

const CHANGED: &str = "the entry was modified";

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: &str = "2026-12-01T00:00:00.000Z";

    /// Entries 1 to `count`, and the chain's end.
    fn chain(count: u64) -> (Vec<Vec<u8>>, Vec<u8>) {
        let (mut entries, mut end) = (Vec::<Vec<u8>>::new(), Vec::new());
        for sequence in 1..=count {
            let mut entry = json!({"id": sequence, "action": "sign_in", "sequence": sequence});
            if let Some(before) = entries.last() {
                entry["previous"] = audit_entry_hash(before).into();
                entry["previous_at"] = "2026-12-02T00:00:00.000Z".into();
            }
            let entry = entry.to_string().into_bytes();
            end = json!({"sequence": sequence, "hash": audit_entry_hash(&entry), "time": NOW})
                .to_string()
                .into_bytes();
            entries.push(entry);
        }
        (entries, end)
    }

    fn verify(entries: &[Vec<u8>], end: &[u8]) -> Result<(), AuditFault> {
        let mut verifier = AuditVerifier::new(NOW.to_owned(), None);
        entries.iter().try_for_each(|entry| verifier.read(entry))?;
        verifier.finish(Some(end))
    }

    #[test]
    fn each_changed_byte_of_the_audit_log_is_found() {
        let (entries, end) = chain(5);
        assert_eq!(verify(&entries, &end), Ok(()));
        for at in 0..entries.len() {
            for byte in 0..entries[at].len() {
                let mut changed = entries.clone();
                changed[at][byte] ^= 1;
                assert!(verify(&changed, &end).is_err(), "entry {at}, byte {byte}");
            }
            let mut other = entries.clone();
            other[at] =
                String::from_utf8(other[at].clone()).unwrap().replace("sign_in", "sign_up").into();
            let fault = verify(&other, &end).unwrap_err();
            assert_eq!(fault, AuditFault::new(at as u64 + 1, CHANGED));
            let mut fewer = entries.clone();
            fewer.remove(at);
            let fault = verify(&fewer, &end).unwrap_err();
            assert_eq!(fault, AuditFault::new(at as u64 + 1, "the entry is missing"));
        }
    }

    #[test]
    fn audit_log_begins_where_older_entries_have_expired() {
        let (entries, end) = chain(5);
        let later = "2026-12-03T00:00:00.000Z";
        let mut verifier = AuditVerifier::new(later.to_owned(), None);
        for entry in &entries[2..] {
            verifier.read(entry).unwrap();
        }
        assert_eq!((verifier.entries(), verifier.last().unwrap().0), (3, 5));
        verifier.finish(Some(&end)).unwrap();
    }

    #[test]
    fn check_of_the_audit_log_goes_on_where_it_was() {
        let (entries, end) = chain(5);
        let mut verifier = AuditVerifier::new(NOW.to_owned(), Some(3));
        for entry in &entries[2..] {
            verifier.read(entry).unwrap();
        }
        verifier.finish(Some(&end)).unwrap();
        let mut verifier = AuditVerifier::new(NOW.to_owned(), Some(3));
        assert_eq!(verifier.read(&entries[3]).unwrap_err().sequence, 3);
    }
}
