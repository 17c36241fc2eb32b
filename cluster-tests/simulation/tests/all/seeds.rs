//! A bounded slice of the simulation: a range of seeds, seeds that found something, and proof that
//! seeds replay and that the checkers bite. `simulation run` does the rest.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use simulation::soak::{self, Soak, SoakSummary};

/// Each seed runs in a process of its own.
fn program() -> PathBuf {
    PathBuf::from(env!("CARGO_BIN_EXE_simulation"))
}

fn replay(seed: u64, arguments: &[&str]) -> (bool, String) {
    let output = Command::new(program())
        .args(["replay", &seed.to_string()])
        .args(arguments)
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
}

fn run(from: u64, seeds: u64, arguments: &[&str]) -> SoakSummary {
    let soak = Soak {
        program: program(),
        from,
        seeds,
        jobs: 2,
        arguments: arguments.iter().map(|&argument| argument.to_owned()).collect(),
        resume: None,
        fail_fast: false,
    };
    soak::run(&soak, &|line| eprintln!("{line}")).unwrap()
}

/// The slice of every change. Its coverage is checked as well: a run without faults proves nothing.
#[test]
fn a_range_of_seeds_holds() {
    let summary = run(1, 60, &[]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    let places = [
        "crashes",
        "partitions",
        "terms",
        "snapshots_installed",
        "purges",
        "truncations",
        "wipes",
        "fences",
    ];
    let repairs = [
        "logs_damaged",
        "states_damaged",
        "snapshots_damaged",
        "metadata_damaged",
        "torn_tails",
        "false_tails",
        "durable_entries_lost",
        "votes_lost",
        "states_lost",
        "repairs",
        "scrubs",
    ];
    let clients = ["ages", "echoes", "denied", "reused", "compared"];
    for what in places.into_iter().chain(repairs).chain(clients) {
        assert!(summary.seen[what] > 0, "no {what}: {}", summary.text());
    }
    assert!(summary.seen["acknowledged"] > 60 * 20, "too little was written: {}", summary.text());
}

/// A power cut that tears the log of every node is too rare to expect in a fixed range of seeds,
/// whose course changes with the product. This test runs seeds until one has it.
#[test]
fn cluster_survives_torn_logs_on_all_nodes() {
    let is_reached = (1..=200).step_by(2).any(|from| {
        let summary = run(from, 2, &["--corruption", "--nodes=3"]);
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        summary.seen["all_torn_at_once"] > 0
    });
    assert!(is_reached, "no seed tore the logs of all nodes at once");
}

/// A node that is about to send a damaged snapshot finds the damage and repairs itself. This test
/// runs seeds until that has happened with both a damaged block and a damaged file.
#[test]
fn damaged_snapshots_are_not_sent() {
    let mut missing = vec!["damaged_blocks_not_sent", "damaged_files_not_sent"];
    // Only every fourth seed has this fault.
    let is_reached = (4..=200).step_by(4).any(|seed| {
        let summary = run(seed, 1, &["--corruption"]);
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        missing.retain(|counter| summary.seen[*counter] == 0);
        missing.is_empty()
    });
    assert!(is_reached, "no seed reached {missing:?}");
}

/// Each workload, and what it must go through to be worth anything.
#[test]
fn each_workload_holds() {
    let workloads: [(&str, &[(&str, u64)]); 6] = [
        ("append", &[("appends", 100), ("conflicts", 3)]),
        ("unique", &[("unique_refused", 50)]),
        ("indexes", &[("indexes_ready", 10), ("by_index", 3), ("indexes_verified", 250)]),
        ("queries", &[("queries", 100), ("by_index", 25)]),
        ("sql", &[("seats_by_call", 10), ("seats_by_insert", 10), ("sold_out", 10)]),
        (
            "locks",
            &[
                ("transactions_committed", 30),
                ("transactions_lost", 1),
                ("overlaps_refused", 1),
                ("guards_held", 1),
            ],
        ),
    ];
    for (workload, places) in workloads {
        let summary = run(1_041, 8, &[&format!("--workload={workload}")]);
        assert!(
            summary.is_clean(),
            "{workload}: {}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        for (what, least) in places {
            assert!(
                summary.seen[*what] >= *least,
                "{workload}: fewer than {least} {what}: {}",
                summary.text()
            );
        }
    }
}

/// Runs seeds until results have been read in both ways, and one was lost after its first rows.
#[test]
fn results_in_several_responses_are_exact() {
    let mut missing = vec!["results_in_parts", "portals_resumed", "results_lost"];
    let is_reached = (1..=60).step_by(6).any(|from| {
        let summary = run(from, 6, &["--workload=locks"]);
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        missing.retain(|counter| summary.seen[*counter] == 0);
        missing.is_empty()
    });
    assert!(is_reached, "no seed reached {missing:?}");
}

#[test]
fn advisory_locks_have_one_holder() {
    let summary = run(1, 8, &["--workload=advisory"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    for counter in ["advisory_grants", "holders_disconnected", "holders_superseded"] {
        assert!(summary.seen[counter] > 0, "no {counter}: {}", summary.text());
    }
}

#[test]
fn deposed_leaders_confirm_no_stale_result() {
    let summary = run(1, 4, &["--workload=deposed"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    for counter in ["probes_committed", "stale_statements"] {
        assert!(summary.seen[counter] > 0, "no {counter}: {}", summary.text());
    }
}

#[test]
fn waiting_transactions_harm_no_others() {
    let summary = run(1, 4, &["--workload=waits"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    assert_eq!(summary.seen["waits_checked"], 4 * 5, "{}", summary.text());
}

/// Each of the six scenarios runs twice.
#[test]
fn followers_catch_up_within_the_budget_of_the_log() {
    let summary = run(1, 12, &["--workload=retention"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    for (counter, least) in [
        ("caught_up_from_log", 3),
        ("caught_up_from_snapshot", 2),
        ("unneeded_logs_purged", 4),
        ("purged_under_stream", 2),
        ("states_discarded", 6),
    ] {
        assert!(summary.seen[counter] >= least, "too few {counter}: {}", summary.text());
    }
}

/// Large writes are serializable, whichever of their runs commits. This test runs seeds until it
/// has seen each.
#[test]
fn large_writes_are_serializable() {
    let mut missing = vec![
        "large_writes",
        "large_writes_in_run_2",
        "large_writes_in_run_3",
        "large_writes_by_filter",
    ];
    let is_reached = (1..=60).step_by(6).any(|from| {
        let summary = run(from, 6, &["--workload=large"]);
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        missing.retain(|counter| summary.seen[*counter] == 0);
        missing.is_empty()
    });
    assert!(is_reached, "no seed reached {missing:?}");
}

/// Runs seeds until each change of a partitioned table has committed, while a subscriber follows
/// it.
#[test]
fn a_subscriber_rebuilds_a_partitioned_table_and_nothing_leaks() {
    let mut missing = vec![
        "partition_updates",
        "partition_truncations",
        "partition_switches",
        "partition_rewrites",
        "partition_key_checks",
        "referenced_truncations",
        "tables_rebuilt",
        "tables_reloaded",
    ];
    let is_reached = [1, 4, 7, 10, 13].into_iter().any(|from| {
        let summary = run(from, 3, &["--workload=partitions"]);
        assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), summary.failed);
        missing.retain(|counter| summary.seen[*counter] == 0);
        missing.is_empty()
    });
    assert!(is_reached, "no seed reached {missing:?}");
}

/// Runs seeds until spilled rows have been both committed and reverted, amid readers and writers.
#[test]
fn hidden_writes_are_atomic() {
    let mut missing = vec![
        "spills_committed",
        "spills_reverted",
        "truncation_batches",
        "rows_copied",
        "reads_in_hidden_ranges",
        "runs_loaded",
        "validated_increments",
        "transactions_lost",
    ];
    let is_reached = [1, 7].into_iter().any(|from| {
        let summary = run(from, 6, &["--workload=hidden"]);
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        missing.retain(|counter| summary.seen[*counter] == 0);
        missing.is_empty()
    });
    assert!(is_reached, "no seed reached {missing:?}");
}

#[test]
fn bounded_disks_refuse_growth_in_time() {
    let summary = run(15, 8, &["--workload=disk"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    for counter in ["growth_refused", "deletions_from_reserve", "deletions_refused"] {
        assert!(summary.seen[counter] > 0, "no {counter}: {}", summary.text());
    }
}

/// Nodes are replaced for good, in the midst of all other faults.
#[test]
fn members_are_replaced_amid_other_faults() {
    let seeds: Vec<SoakSummary> =
        (1..=4).map(|n| run(7 * n, 1, &["--workload=documents"])).collect();
    for summary in &seeds {
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
    }
    assert!(seeds.iter().map(|summary| summary.seen["replaced"]).sum::<u64>() >= 4);
}

/// Even seeds keep the original running, and odd seeds stop it.
#[test]
fn stale_copy_at_a_new_address_loses_nothing() {
    let summary = run(1, 8, &["--stale-copy"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    for counter in ["entries_missing_from_copies", "originals_fenced"] {
        assert!(summary.seen[counter] > 0, "no {counter}: {}", summary.text());
    }
}

/// The same seed is the same run, down to the last event, in a fresh process. One thing of the real
/// world is left in a run (README.md), and a busy machine shows it: then another replay must be the
/// same as one before.
#[test]
fn a_seed_replays_in_a_fresh_process() {
    const REPLAYS_MAX: usize = 6;
    let runs: [(u64, &[&str]); 5] =
        [(2, &[]), (3, &[]), (5, &[]), (8, &[]), (2, &["--workload=hidden"])];
    for (seed, arguments) in runs {
        let mut traces = BTreeSet::new();
        let again = (0..REPLAYS_MAX).any(|_| {
            let text = replay(seed, arguments).1;
            let trace =
                text.lines().find(|line| line.starts_with("seed ") && line.contains("trace"));
            !traces.insert(trace.unwrap_or_else(|| panic!("no trace: {text}")).to_owned())
        });
        assert!(again, "no two replays are the same: {traces:#?}");
    }
    assert_ne!(replay(2, &[]).1, replay(3, &[]).1);
}

/// Checks that all `seeds` pass and that at least one still reaches the situation that `counter`
/// counts. Any change to the product can change the course of a seed.
fn check_regression(counter: &str, seeds: &[u64]) {
    let mut reached = 0;
    for &seed in seeds {
        let summary = run(seed, 1, &["--workload=documents"]);
        assert!(
            summary.is_clean(),
            "{}\n{:#?}",
            summary.text(),
            (&summary.failed, &summary.unknown)
        );
        reached += summary.seen[counter];
    }
    assert!(
        reached > 0,
        "seeds {seeds:?} no longer reach {counter}; find others with \
         `simulation run --seeds 200 --workload documents --list-seeds`"
    );
}

/// When replication stops on a node that is catching up, the node must not poll its progress in a
/// busy loop, which would stop simulated time.
#[test]
fn catching_up_does_not_spin_after_replication_ended() {
    check_regression("stopped_catching_up", &[86, 47, 61, 52]);
}

/// Followers may already serve entries that the leader has not applied, so the leader's data can be
/// older than its last heartbeat.
#[test]
fn stale_read_age_counts_what_the_leader_has_not_applied() {
    check_regression("ages_with_unapplied", &[103, 144, 127, 132]);
}

/// Invalid options are refused with a reason and are no success.
#[test]
fn invalid_run_options_are_refused() {
    for arguments in [
        ["--seeds", "0"].as_slice(),
        &["--nodes", "0"],
        &["--nodes", "1"],
        &["--from", "18446744073709551615", "--seeds", "5"],
        &["--seeds", "1", "--resume", "/nonexistent/folder/file"],
    ] {
        let output = Command::new(program()).arg("run").args(arguments).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {said}");
        assert!(
            said.starts_with("error: ") && !said.contains("backtrace"),
            "{arguments:?}: {said}"
        );
    }
}

/// Disks that acknowledge before anything is durable are found out within a few seeds.
#[test]
fn lying_disks_are_found_out() {
    let summary = run(1, 12, &["--lying-disks"]);
    assert!(summary.failed.len() >= 3, "{}\n{:#?}", summary.text(), summary.failed);
}
