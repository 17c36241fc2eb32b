//! The list of planted bugs.

use super::{BugTrap, PlantedBug};

const fn simulated(name: &'static str, models: &'static str, within_s: u64) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: None },
        within_s,
    }
}

const fn corrupted(name: &'static str, models: &'static str, within_s: u64) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: true, workload: None },
        within_s,
    }
}

const fn locking(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("locks") },
        within_s: 300,
    }
}

const fn hidden(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("hidden") },
        within_s: 300,
    }
}

const fn partitions(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("partitions") },
        within_s: 300,
    }
}

const fn deposed(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("deposed") },
        within_s: 300,
    }
}

const fn waiting(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("waits") },
        within_s: 300,
    }
}

const fn tested(name: &'static str, models: &'static str, test: &'static str) -> PlantedBug {
    PlantedBug { name, models, caught_by: BugTrap::Test { name: test }, within_s: 300 }
}

const fn bounded(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("disk") },
        within_s: 300,
    }
}

const fn lagging(name: &'static str, models: &'static str) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("retention") },
        within_s: 300,
    }
}

const fn run(
    name: &'static str,
    models: &'static str,
    [workload, nemesis]: [&'static str; 2],
    time_s: u64,
    within_s: u64,
) -> PlantedBug {
    PlantedBug {
        name,
        models,
        caught_by: BugTrap::Cell { workload, nemesis, time_s, seed: 1 },
        within_s,
    }
}

/// All of them.
pub const BUGS: &[PlantedBug] = &[
    simulated("append-without-fsync", "log entries are acknowledged before they are on disk", 300),
    simulated(
        "vote-without-fsync",
        "a vote is given before it is on disk, so that a restarted node votes twice",
        300,
    ),
    simulated("truncation-in-memory-only", "a truncation of the log does not reach the disk", 300),
    simulated("read-without-round", "a linearizable read by a leader that no longer is one", 300),
    simulated(
        "read-before-applied",
        "a linearizable read that does not wait until it is applied",
        300,
    ),
    simulated(
        "round-used-twice",
        "a read that began after a round of ReadIndex uses its result (etcd, 2026)",
        300,
    ),
    simulated("age-of-zero", "a stale read that says it is fresh", 300),
    simulated(
        "age-from-arrival",
        "a stale read whose age counts from when a leader's word arrived",
        300,
    ),
    simulated(
        "young-age-of-a-new-leader",
        "a new leader says a young age before it knows what is committed",
        300,
    ),
    simulated("idempotency-forgotten", "a write that was sent twice takes effect twice", 300),
    simulated(
        "retry-under-a-new-number",
        "a node that repeats a command gives it another number",
        300,
    ),
    simulated("session-lives-twice", "a session that ended is let in again", 300),
    simulated(
        "refusal-without-round",
        "a deposed leader refuses by what it thinks the state is",
        300,
    ),
    simulated("void-acknowledged", "an entry that took no effect is acknowledged", 300),
    simulated("base-seq-ignored", "an entry that was decided on another state is applied", 300),
    simulated(
        "decide-without-overlay",
        "a decision that does not see those before it that are not applied yet",
        300,
    ),
    simulated("if-match-ignored", "a condition on the revision is not looked at", 300),
    simulated(
        "read-revision-ignored",
        "a transaction is not held against the revision at which its caller read",
        300,
    ),
    simulated(
        "unique-ignored",
        "values of a unique index are claimed though they are another document's",
        300,
    ),
    simulated(
        "deleted-stays-indexed",
        "a document that is deleted keeps its entries in indexes",
        300,
    ),
    simulated("build-loses-a-document", "an index build skips a document", 300),
    simulated(
        "former-entries-forgotten",
        "reads of an earlier revision look at the entries that indexes have now",
        300,
    ),
    simulated(
        "change-outside-the-batch",
        "the change feed is written beside the batch of its documents",
        300,
    ),
    simulated(
        "wiped-node-votes",
        "a node that lost its disk votes as if it had forgotten nothing",
        300,
    ),
    PlantedBug {
        name: "range-not-recorded",
        models: "the read set of a large transaction omits its scanned ranges and its filter",
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("large") },
        within_s: 300,
    },
    PlantedBug {
        name: "silent-holder-ignored",
        models: "a new leader grants advisory locks although a node has not given up its own",
        caught_by: BugTrap::Simulation { from: 1, corruption: false, workload: Some("advisory") },
        within_s: 300,
    },
    locking("constraint-unlocked", "an exclusion constraint is checked without a lock"),
    locking("release-not-journaled", "a statement keeps a snapshot that is older than its lock"),
    locking("commit-unchecked", "a write passes a lock, and the commit does not notice"),
    locking("outbox-id-shared", "transactions on one snapshot give their jobs the same IDs"),
    locking("rows-sent-before-restart", "a query returns rows where it must wait and restart"),
    locking("portal-lost-in-restart", "a fetch that waits for a lock loses the remaining rows"),
    deposed("parse-without-round", "a deposed leader keeps describing statements from its catalog"),
    deposed("statement-read-without-round", "a read before a transaction's first write is stale"),
    deposed(
        "statement-error-without-round",
        "a deposed leader reports a stale constraint violation",
    ),
    deposed("empty-commit-without-round", "a deposed leader commits a stale UPDATE of no rows"),
    deposed("advisory-lock-without-round", "a deposed leader grants an advisory lock to a writer"),
    deposed("statement-before-applied", "a statement misses a commit that a follower has shown"),
    waiting("sleep-in-decide", "an autocommit statement sleeps in decide, and delays all writes"),
    waiting("sleep-keeps-its-permits", "statements in pg_sleep keep others from running"),
    waiting("commit-waits-for-statements", "a commit keeps its locks behind long statements"),
    waiting("rollback-waits-for-statements", "ROLLBACK TO keeps its locks behind long statements"),
    waiting("promotion-without-drain", "a promotion aborts the open transactions"),
    waiting("idle-transaction-stops-requests", "sign-ins wait forever for an idle transaction"),
    bounded("disk-of-leader-decides", "a leader with free space lets the majority's disks fill"),
    bounded("fullest-disk-decides", "one nearly full follower stops the writes of all nodes"),
    bounded("disk-writes-uncounted", "writes fill the disks before the next report of free space"),
    bounded("deletion-without-reserve", "deletions fill the disks with the history that they add"),
    lagging("needed-log-purged", "a member within the log's budget needs a snapshot"),
    lagging("log-after-transfer-purged", "a member needs one snapshot after another"),
    lagging("log-purged-before-flush", "the log is purged beyond the state that is on disk"),
    lagging("slow-stream-kept", "a slow member's stream keeps the leader from purging its log"),
    lagging("quorum-stream-ended", "the log is purged for a slow voter that the quorum needs"),
    lagging("discard-without-all-voters", "a node discards its state while another voter is down"),
    lagging("discards-overlap", "two voters discard their states at the same time"),
    lagging("discard-forgets-vote", "a node discards its log and its vote with its state"),
    hidden("mark-unlocked", "a command writes a marked table without waiting for the mark"),
    hidden("hidden-write-counts-as-read", "validation uses a batch's revision, not the commit's"),
    hidden("hidden-rows-visible", "readers see the rows of an open transaction"),
    hidden("feed-skips-hidden-steps", "a subscriber inside a range misses its earlier batches"),
    hidden("truncate-without-events", "the feed misses the rows that TRUNCATE deletes"),
    hidden("load-without-events", "the feed misses the rows of a load"),
    hidden("load-kept-after-rollback", "a rollback leaves the rows of a load in their table"),
    hidden("load-misses-own-keys", "a load accepts a key that its writer has not stored yet"),
    hidden("write-after-truncate", "a write from a snapshot before a TRUNCATE commits after it"),
    hidden("truncate-changes-catalog", "TRUNCATE counts as a change of definitions"),
    hidden("history-inside-range", "a read of an earlier revision shows a part of a transaction"),
    hidden("snapshot-without-marks", "a snapshot has the rows of a range, but not its mark"),
    hidden("copy-rows-sent-once", "a COPY that runs again misses rows that its node has sent"),
    hidden("abandoned-mark-kept", "a new leader does not roll back the marks of earlier terms"),
    partitions("detach-unnoticed", "a subscriber continues although a partition has come or gone"),
    partitions("move-seen-as-delete", "the feed loses a row that moves to another partition"),
    partitions("generation-kept", "a truncated generation stays after its history has expired"),
    partitions("truncate-skips-references", "documents keep their references to truncated rows"),
    partitions("lookup-misses-partition", "a read by ID skips one of the partitions"),
    partitions("key-probes-wrong-partition", "a foreign key to the parent probes one partition"),
    partitions("value-uncounted", "the size of a table, which quotas limit, omits large values"),
    partitions("chunks-kept-after-rollback", "a rollback leaves the large values of its batches"),
    partitions("chunks-kept", "a replaced large value stays after its history has expired"),
    corrupted(
        "torn-log-votes",
        "a node that dropped the tail of its log votes as if it had lost nothing",
        300,
    ),
    corrupted(
        "damaged-log-votes",
        "a node whose damaged log was quarantined votes before it has caught up",
        300,
    ),
    corrupted("snapshot-not-verified", "a snapshot is used without verifying its blocks", 300),
    corrupted("checksum-ignored", "checksums of snapshots are looked at by nobody", 300),
    tested(
        "files-deleted-before-flush",
        "a crash restores a dropped collection whose files are gone",
        "a_crash_never_restores_a_collection_without_its_files",
    ),
    tested(
        "files-deleted-under-readers",
        "a read that began before a drop loses its rows",
        "files_of_a_dropped_collection_outlast_its_readers_and_checkpoints",
    ),
    tested(
        "discard-deletes-chunks",
        "a node that discards its state loses its copies of uploaded files",
        "a_node_that_discards_its_state_keeps_its_file_chunks",
    ),
    tested(
        "stale-snapshot-deleted",
        "a Raft snapshot with dead files is deleted, so that a damaged state cannot be rebuilt",
        "single_node_rebuilds_its_state_after_reclaiming_space",
    ),
    tested(
        "parked-queries-unlimited",
        "every unread cursor keeps a thread and a snapshot",
        "parked_queries_are_limited_and_delay_no_other_query",
    ),
    run(
        "lease-too-long",
        "a leader lease outlasts the promises of its voters",
        ["register", "leases-partition"],
        30,
        300,
    ),
    run(
        "feed-splits-a-revision",
        "a page of the change feed ends within a revision",
        ["feed", "none"],
        15,
        300,
    ),
    run(
        "cursor-at-the-latest",
        "the second page of a walk reads another revision",
        ["paging", "none"],
        15,
        300,
    ),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    /// The names that the sources ask for under this folder.
    fn asked_for(folder: &Path, names: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                asked_for(&path, names);
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap_or_default();
            let uses = text.split("planted!(\"").skip(1).filter_map(|rest| rest.split('"').next());
            names.extend(uses.map(str::to_owned));
        }
    }

    #[test]
    fn planted_bugs_are_the_same_in_code_and_list() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        let mut names = BTreeSet::new();
        for member in ["engine", "raft", "api", "api/support/core", "node"] {
            asked_for(&root.join(member).join("src"), &mut names);
        }
        let listed: BTreeSet<String> = BUGS.iter().map(|bug| bug.name.to_owned()).collect();
        assert_eq!(names, listed);
        assert_eq!(listed.len(), BUGS.len(), "a name is there twice");
    }

    #[test]
    fn planted_bug_traps_exist() {
        for bug in BUGS {
            if let BugTrap::Cell { workload, nemesis, .. } = bug.caught_by {
                assert!(
                    crate::workload::named(workload).is_ok()
                        && crate::nemesis::needs(nemesis).is_ok(),
                    "{}",
                    bug.name
                );
            }
        }
    }
}
