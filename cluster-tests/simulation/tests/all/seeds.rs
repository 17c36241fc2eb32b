//! A bounded slice of the simulation: a range of seeds, seeds that found something, and proof that
//! seeds replay and that the checkers bite. `simulation run` does the rest.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use simulation::soak::{self, Soak, SoakSummary};

/// The program itself: each seed runs in a process of its own. `deploy/test` names an optimised
/// build, which takes a fraction of the time.
fn program() -> PathBuf {
    std::env::var_os("AERODB_SIMULATION_BIN")
        .map_or_else(|| PathBuf::from(env!("CARGO_BIN_EXE_simulation")), PathBuf::from)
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
        "all_torn_at_once",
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

/// Each workload, and what it must go through to be worth anything.
#[test]
fn each_workload_holds() {
    let workloads: [(&str, &[(&str, u64)]); 4] = [
        ("append", &[("appends", 100), ("conflicts", 3)]),
        ("unique", &[("unique_refused", 50)]),
        ("indexes", &[("indexes_ready", 10), ("by_index", 3), ("indexes_verified", 250)]),
        ("queries", &[("queries", 100), ("by_index", 25)]),
    ];
    for (workload, places) in workloads {
        let summary = run(1_041, 6, &[&format!("--workload={workload}")]);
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

/// The same seed is the same run, down to the last event, in a fresh process. One thing of the real
/// world is left in a run (README.md), and a busy machine shows it: then another replay must be the
/// same as one before.
#[test]
fn a_seed_replays_in_a_fresh_process() {
    const REPLAYS_MAX: usize = 6;
    for seed in [2, 3, 5, 8] {
        let mut traces = BTreeSet::new();
        let again = (0..REPLAYS_MAX).any(|_| {
            let text = replay(seed, &[]).1;
            let trace =
                text.lines().find(|line| line.starts_with("seed ") && line.contains("trace"));
            !traces.insert(trace.unwrap_or_else(|| panic!("no trace: {text}")).to_owned())
        });
        assert!(again, "no two replays are the same: {traces:#?}");
    }
    assert_ne!(replay(2, &[]).1, replay(3, &[]).1);
}

/// A seed that is named for a place that it goes through. They were found before there were
/// workloads, and have none.
fn holds(seed: u64) -> SoakSummary {
    let summary = run(seed, 1, &["--workload=documents"]);
    assert!(summary.is_clean(), "{}\n{:#?}", summary.text(), (&summary.failed, &summary.unknown));
    summary
}

/// Replication of a node ended by itself while the node was still catching up: it asked whether it
/// had caught up in a loop without a pause, in which simulated time stood still and a real
/// processor would have been busy to no end.
#[test]
fn catching_up_does_not_spin_after_replication_ended() {
    holds(4);
    holds(6);
}

/// Replication of a leader ended by itself while entries of it were under way: its deciding task
/// waited for their results in a loop without a pause.
#[test]
fn deciding_does_not_spin_after_replication_ended() {
    holds(405);
}

/// The log was purged under the stream to a follower. A snapshot brought the follower beyond that,
/// and nothing more was ever sent to it: the stream went on asking for entries that are gone.
#[test]
fn replication_goes_on_to_a_follower_behind_a_purge() {
    holds(242);
}

/// A leader that had not applied yet what followers showed already said that its data was as young
/// as its last heartbeat.
#[test]
fn stale_read_age_counts_what_the_leader_has_not_applied() {
    holds(54);
    holds(88);
}

/// A truncation failed, and the node ended as it must. It had reached the disk all the same:
/// nothing was lost by that.
#[test]
fn failed_truncation_may_have_reached_the_disk() {
    holds(10813);
    holds(10993);
}

/// A number that was given up while it was being decided is acknowledged in the same batch, behind
/// what that decided.
#[test]
fn command_number_given_up_while_it_is_decided_takes_effect() {
    holds(10109);
}

/// A client drew, as another request for a key that was used up, the very request that had used it:
/// a retry.
#[test]
fn idempotency_key_with_the_same_request_is_a_retry() {
    holds(20835);
    holds(20903);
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
