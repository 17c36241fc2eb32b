//! The list of all nemeses: what each strikes with, what it needs, and what it must have brought
//! about.

use anyhow::{Context, Result};
use cluster_tests::DataFileClass;

use super::clock::{self, ClockFault};
use super::disk::{self, NemesisDiskFault};
use super::kill::{self, KillMethod};
use super::link::{self, LinkFault};
use super::partition::{self, PartitionShape};
use super::recovery::RecoveryFault;
use super::stage::{StrikeContext, StrikeTarget};
use super::{corrupt, false_tail, full, overload, pause, promote, replace, snapshot};
use crate::world::FaultRequirements;

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NemesisFault {
    End(KillMethod, StrikeTarget),
    Pause(StrikeTarget),
    Partition(PartitionShape),
    Link(LinkFault),
    Promotions,
    Snapshot(RecoveryFault),
    Clock(ClockFault),
    DiskFull,
    Disk(NemesisDiskFault),
    /// Damage to a file of one class, or of any class.
    Corrupt(Option<DataFileClass>, RecoveryFault),
    FalseTail,
    Overload,
    Replace,
}

/// Names and what they do, as they are shown.
pub(super) const NAMES: &[(&str, &str)] = &{
    let mut names = [("", ""); PLANS.len()];
    let mut at = 0;
    while at < PLANS.len() {
        names[at] = (PLANS[at].name, PLANS[at].about);
        at += 1;
    }
    names
};

/// A nemesis.
pub(super) struct NemesisPlan {
    name: &'static str,
    about: &'static str,
    faults: &'static [NemesisFault],
    /// Faults that strike independently at the same time.
    beside: &'static [NemesisFault],
    /// Counters that must have moved.
    must: &'static [&'static str],
    /// Whether the nodes use leader leases.
    uses_leases: bool,
}

const fn plan(
    name: &'static str,
    about: &'static str,
    faults: &'static [NemesisFault],
    must: &'static [&'static str],
) -> NemesisPlan {
    NemesisPlan { name, about, faults, beside: &[], must, uses_leases: false }
}

const fn mix(
    name: &'static str,
    about: &'static str,
    faults: &'static [NemesisFault],
    beside: &'static [NemesisFault],
    must: &'static [&'static str],
) -> NemesisPlan {
    NemesisPlan { name, about, faults, beside, must, uses_leases: false }
}

const fn corrupt_class(class: DataFileClass) -> NemesisFault {
    Corrupt(Some(class), RecoveryFault::Nothing)
}

/// Process faults that work on any machine.
const PROCESSES: &[NemesisFault] = &[
    End(Kill, StrikeTarget::One),
    End(Kill, StrikeTarget::Leader),
    End(Kill, StrikeTarget::Majority),
    End(Kill, StrikeTarget::All),
    Pause(StrikeTarget::One),
    Pause(StrikeTarget::Leader),
    Promotions,
];

const KILLS: &[NemesisFault] = &[
    End(Kill, StrikeTarget::One),
    End(Kill, StrikeTarget::Leader),
    End(Kill, StrikeTarget::Majority),
    End(Kill, StrikeTarget::All),
];

const POWER_CUTS: &[NemesisFault] = &[
    End(PowerCut, StrikeTarget::One),
    End(PowerCut, StrikeTarget::Leader),
    End(PowerCut, StrikeTarget::Majority),
    End(PowerCut, StrikeTarget::All),
];

/// Network faults that work on any machine.
const NETWORKS: &[NemesisFault] = &[
    Partition(PartitionShape::One),
    Partition(PartitionShape::Leader),
    Partition(PartitionShape::Halves),
    Partition(PartitionShape::Ring),
    Partition(PartitionShape::OneWay),
    Partition(PartitionShape::Flapping),
];

use KillMethod::{Kill, PowerCut};
use NemesisFault::{
    Clock, Corrupt, Disk, DiskFull, End, FalseTail, Link, Overload, Partition, Pause, Promotions,
    Replace, Snapshot,
};

const PLANS: &[NemesisPlan] = &[
    plan("none", "no faults at all", &[], &[]),
    plan("kill-one", "kill -9 of one node", &[End(Kill, StrikeTarget::One)], &["killed"]),
    plan(
        "kill-leader",
        "kill -9 of the leader",
        &[End(Kill, StrikeTarget::Leader)],
        &["leaders_struck", "leader_changes"],
    ),
    plan(
        "kill-majority",
        "kill -9 of a majority at once",
        &[End(Kill, StrikeTarget::Majority)],
        &["killed"],
    ),
    plan(
        "kill-all",
        "kill -9 of all nodes at once",
        &[End(Kill, StrikeTarget::All)],
        &["all_struck_at_once"],
    ),
    plan(
        "kill",
        "kill -9 of one, the leader, a majority, all",
        KILLS,
        &["killed", "leader_changes"],
    ),
    plan("pause-one", "SIGSTOP of one node, 0.1 to 30 s", &[Pause(StrikeTarget::One)], &["paused"]),
    plan(
        "pause-leader",
        "SIGSTOP of the leader",
        &[Pause(StrikeTarget::Leader)],
        &["leaders_struck", "leader_changes"],
    ),
    plan(
        "pause",
        "SIGSTOP of one or the leader",
        &[Pause(StrikeTarget::One), Pause(StrikeTarget::Leader)],
        &["paused"],
    ),
    plan("partition-one", "one node cut off", &[Partition(PartitionShape::One)], &["packets_cut"]),
    plan(
        "partition-leader",
        "the leader cut off",
        &[Partition(PartitionShape::Leader)],
        &["leaders_cut_off", "leader_changes"],
    ),
    plan(
        "partition-halves",
        "a majority and the rest",
        &[Partition(PartitionShape::Halves)],
        &["packets_cut"],
    ),
    plan(
        "partition-ring",
        "each sees another majority",
        &[Partition(PartitionShape::Ring)],
        &["packets_cut"],
    ),
    plan(
        "partition-one-way",
        "one hears nothing or is not heard",
        &[Partition(PartitionShape::OneWay)],
        &["packets_cut"],
    ),
    plan(
        "partition-clients",
        "no client reaches one node",
        &[Partition(PartitionShape::Clients)],
        &["packets_cut"],
    ),
    plan(
        "partition-flapping",
        "the leader comes and goes",
        &[Partition(PartitionShape::Flapping)],
        &["flaps", "packets_cut"],
    ),
    plan(
        "partition",
        "partitions of every shape",
        &[
            Partition(PartitionShape::One),
            Partition(PartitionShape::Leader),
            Partition(PartitionShape::Halves),
            Partition(PartitionShape::Ring),
            Partition(PartitionShape::OneWay),
            Partition(PartitionShape::Flapping),
        ],
        &["packets_cut", "partitions_that_met_traffic"],
    ),
    plan(
        "loss",
        "2 to 30 % of the packets between nodes lost",
        &[Link(LinkFault::Loss)],
        &["packets_lost"],
    ),
    plan(
        "rate",
        "nodes that send 0.2 to 4 Mbit/s",
        &[Link(LinkFault::Rate)],
        &["packets_slowed_down"],
    ),
    plan(
        "delay",
        "up to 0.5 s between nodes, with jitter",
        &[Link(LinkFault::Delay)],
        &["pieces_delayed"],
    ),
    plan(
        "half-open",
        "connections that are dead and nobody is told",
        &[Link(LinkFault::HalfOpen)],
        &["connections_deadened", "packets_of_dead_connections"],
    ),
    plan(
        "answers-lost",
        "answers lost with their connection, so that things are sent twice",
        &[Link(LinkFault::AnswersLost)],
        &["answers_lost"],
    ),
    plan(
        "link",
        "everything that can be wrong with links that are not cut",
        &[
            Link(LinkFault::Loss),
            Link(LinkFault::Rate),
            Link(LinkFault::Delay),
            Link(LinkFault::HalfOpen),
            Link(LinkFault::AnswersLost),
        ],
        &["packets_lost|packets_slowed_down|pieces_delayed|connections_deadened|answers_lost"],
    ),
    plan("promotions", "storms of promotions", &[Promotions], &["promoted", "leader_changes"]),
    plan("power-one", "power cut on one node", &[End(PowerCut, StrikeTarget::One)], &["power_cut"]),
    plan(
        "power-leader",
        "power cut on the leader",
        &[End(PowerCut, StrikeTarget::Leader)],
        &["power_cut", "leader_changes"],
    ),
    plan(
        "power-majority",
        "power cut on a majority at once",
        &[End(PowerCut, StrikeTarget::Majority)],
        &["power_cut"],
    ),
    plan(
        "power-all",
        "power cut on all nodes at once",
        &[End(PowerCut, StrikeTarget::All)],
        &["all_struck_at_once"],
    ),
    plan("power", "power cut on one, the leader, a majority, all", POWER_CUTS, &["power_cut"]),
    plan(
        "snapshot",
        "nodes that come back by snapshot: wiped, or away while the log was purged",
        &[Snapshot(RecoveryFault::Nothing)],
        &["snapshots_installed"],
    ),
    plan(
        "snapshot-partition",
        "the same, cut off again and again while it is on its way",
        &[Snapshot(RecoveryFault::Partitions)],
        &["snapshots_installed", "transfers_disturbed"],
    ),
    plan(
        "snapshot-kill",
        "the same, with who sends or who receives killed meanwhile",
        &[Snapshot(RecoveryFault::Kills)],
        &["snapshots_installed", "transfers_disturbed"],
    ),
    plan(
        "clock-jump",
        "wall clocks off by 10 ms to more than a day",
        &[Clock(ClockFault::Jump)],
        &["clocks_set"],
    ),
    plan(
        "clock-strobe",
        "wall clocks that jump many times a second",
        &[Clock(ClockFault::Strobe)],
        &["strobes"],
    ),
    plan(
        "clock-drift",
        "wall clocks at half to twice the speed",
        &[Clock(ClockFault::Drift)],
        &["clocks_set"],
    ),
    plan(
        "clock",
        "all that can be wrong with wall clocks",
        &[Clock(ClockFault::Jump), Clock(ClockFault::Strobe), Clock(ClockFault::Drift)],
        &["clocks_set"],
    ),
    plan(
        "disk-full",
        "all disks fill gradually; then no space on the disk of one, the leader, all",
        &[DiskFull],
        &["disks_without_room", "growth_refused", "reads_on_full_disks"],
    ),
    plan(
        "fsync-fails",
        "fsync that fails on one or the leader",
        &[Disk(NemesisDiskFault::SyncFails)],
        &["fsyncs_failed"],
    ),
    plan(
        "fsync-slow",
        "fsync that takes up to 1.5 s longer",
        &[Disk(NemesisDiskFault::SyncSlow)],
        &["fsyncs_slowed"],
    ),
    plan(
        "disk-eio",
        "reads and writes that fail with EIO",
        &[Disk(NemesisDiskFault::ReadFails), Disk(NemesisDiskFault::WriteFails)],
        &["reads_failed|writes_failed"],
    ),
    plan(
        "disk-no-room",
        "ENOSPC from one moment to the next",
        &[Disk(NemesisDiskFault::NoRoom)],
        &["calls_without_room"],
    ),
    plan(
        "disk",
        "disks that fail in every way",
        &[
            Disk(NemesisDiskFault::SyncFails),
            Disk(NemesisDiskFault::SyncSlow),
            Disk(NemesisDiskFault::ReadFails),
            Disk(NemesisDiskFault::WriteFails),
            Disk(NemesisDiskFault::NoRoom),
        ],
        &["fsyncs_failed|fsyncs_slowed|reads_failed|writes_failed|calls_without_room"],
    ),
    plan(
        "corrupt",
        "a flipped bit, zeroed block, truncation or deletion in any file of a minority",
        &[Corrupt(None, RecoveryFault::Nothing)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-kill",
        "the same, with the node or the leader killed during the repair",
        &[Corrupt(None, RecoveryFault::Kills)],
        &["files_damaged", "repairs_disturbed", "scrubbed_intact"],
    ),
    plan(
        "corrupt-partition",
        "the same, with the node partitioned during the repair",
        &[Corrupt(None, RecoveryFault::Partitions)],
        &["files_damaged", "repairs_disturbed", "scrubbed_intact"],
    ),
    plan(
        "corrupt-false-tail",
        "a flipped bit hides acknowledged entries while the intact copies are offline",
        &[FalseTail],
        &["record_lengths_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-log-table",
        "damage to a table of the log",
        &[corrupt_class(DataFileClass::LogTable)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-log-wal",
        "damage to the log's WAL",
        &[corrupt_class(DataFileClass::LogWal)],
        &["files_damaged", "scrubbed_intact", "repairs_finished"],
    ),
    plan(
        "corrupt-log-manifest",
        "damage to the log's MANIFEST",
        &[corrupt_class(DataFileClass::LogManifest)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-log-current",
        "damage to the log's CURRENT",
        &[corrupt_class(DataFileClass::LogCurrent)],
        &["files_damaged", "scrubbed_intact", "repairs_finished"],
    ),
    plan(
        "corrupt-log-synced",
        "damage to the log's SYNCED",
        &[corrupt_class(DataFileClass::LogSynced)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-state-table",
        "damage to a table of the state",
        &[corrupt_class(DataFileClass::StateTable)],
        &["files_damaged", "scrubbed_intact", "repairs_finished"],
    ),
    plan(
        "corrupt-state-manifest",
        "damage to the state's MANIFEST",
        &[corrupt_class(DataFileClass::StateManifest)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-state-current",
        "damage to the state's CURRENT",
        &[corrupt_class(DataFileClass::StateCurrent)],
        &["files_damaged", "scrubbed_intact", "repairs_finished"],
    ),
    plan(
        "corrupt-pointer",
        "damage to the pointer to the active state",
        &[corrupt_class(DataFileClass::Pointer)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-snapshot",
        "damage to a file of a snapshot",
        &[corrupt_class(DataFileClass::Snapshot)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-snapshot-manifest",
        "damage to the manifest of a snapshot",
        &[corrupt_class(DataFileClass::SnapshotManifest)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-integrity",
        "damage to the integrity file",
        &[corrupt_class(DataFileClass::Integrity)],
        &["files_damaged", "scrubbed_intact"],
    ),
    plan(
        "corrupt-chunk",
        "damage to a chunk of an uploaded file (needs the files workload)",
        &[corrupt_class(DataFileClass::Chunk)],
        &["files_damaged", "scrubbed_intact"],
    ),
    mix(
        "mix-corrupt",
        "damaged files, kills and partitions, at random and at once",
        &[
            Corrupt(None, RecoveryFault::Nothing),
            Corrupt(None, RecoveryFault::Kills),
            Corrupt(None, RecoveryFault::Partitions),
            FalseTail,
            End(Kill, StrikeTarget::Leader),
            End(Kill, StrikeTarget::All),
        ],
        NETWORKS,
        &["files_damaged", "repairs_finished", "packets_cut"],
    ),
    mix(
        "mix",
        "kills, pauses, promotions and partitions, at random and at once",
        PROCESSES,
        NETWORKS,
        &["killed|paused|promoted", "packets_cut"],
    ),
    mix(
        "mix-all",
        "everything that a machine with power cuts can suffer, at random and at once",
        &[
            End(Kill, StrikeTarget::One),
            End(Kill, StrikeTarget::Leader),
            End(Kill, StrikeTarget::All),
            End(PowerCut, StrikeTarget::One),
            End(PowerCut, StrikeTarget::Leader),
            End(PowerCut, StrikeTarget::Majority),
            End(PowerCut, StrikeTarget::All),
            Pause(StrikeTarget::One),
            Pause(StrikeTarget::Leader),
            Promotions,
            Snapshot(RecoveryFault::Nothing),
            Snapshot(RecoveryFault::Partitions),
            Snapshot(RecoveryFault::Kills),
            Clock(ClockFault::Jump),
            Clock(ClockFault::Strobe),
            DiskFull,
            Corrupt(None, RecoveryFault::Nothing),
            Overload,
        ],
        &[
            Partition(PartitionShape::One),
            Partition(PartitionShape::Leader),
            Partition(PartitionShape::Halves),
            Partition(PartitionShape::Ring),
            Partition(PartitionShape::OneWay),
            Partition(PartitionShape::Clients),
            Partition(PartitionShape::Flapping),
            Link(LinkFault::Loss),
            Link(LinkFault::Rate),
            Link(LinkFault::Delay),
            Link(LinkFault::HalfOpen),
            Link(LinkFault::AnswersLost),
        ],
        &[
            "power_cut|killed|paused",
            "packets_cut|packets_lost|packets_slowed_down|pieces_delayed|connections_deadened|answers_lost",
        ],
    ),
    mix(
        "mix-disk",
        "disks that fail, kills and pauses, and partitions at the same time",
        &[
            Disk(NemesisDiskFault::SyncFails),
            Disk(NemesisDiskFault::SyncSlow),
            Disk(NemesisDiskFault::ReadFails),
            Disk(NemesisDiskFault::WriteFails),
            Disk(NemesisDiskFault::NoRoom),
            End(Kill, StrikeTarget::Leader),
            End(Kill, StrikeTarget::All),
            Pause(StrikeTarget::Leader),
        ],
        NETWORKS,
        &[
            "fsyncs_failed|fsyncs_slowed|reads_failed|writes_failed|calls_without_room|killed|paused",
            "packets_cut",
        ],
    ),
    NemesisPlan {
        uses_leases: true,
        ..plan(
            "leases",
            "leader leases with drifting clocks, under partitions, pauses, promotions and kills",
            &[
                Partition(PartitionShape::Leader),
                Partition(PartitionShape::Ring),
                Partition(PartitionShape::OneWay),
                Partition(PartitionShape::Flapping),
                Pause(StrikeTarget::Leader),
                Promotions,
                End(Kill, StrikeTarget::Majority),
            ],
            &["leader_changes", "leaders_cut_off", "paused", "promoted", "killed"],
        )
    },
    NemesisPlan {
        uses_leases: true,
        ..plan(
            "leases-partition",
            "leader leases with drifting clocks, and the leader cut off",
            &[Partition(PartitionShape::Leader)],
            &["leaders_cut_off", "leader_changes"],
        )
    },
    plan("overload", "bursts of many connections", &[Overload], &["overload_taken"]),
    plan(
        "replace",
        "nodes gone for good, and new ones that join in their places",
        &[Replace],
        &["replaced"],
    ),
];

pub(super) fn find(name: &str) -> Result<&'static NemesisPlan> {
    PLANS.iter().find(|plan| plan.name == name).with_context(|| {
        let names: Vec<&str> = PLANS.iter().map(|plan| plan.name).collect();
        format!("there is no nemesis named '{name}'; there are: {}", names.join(", "))
    })
}

impl NemesisPlan {
    pub(super) fn needs(&self) -> FaultRequirements {
        self.faults.iter().chain(self.beside).fold(
            FaultRequirements { leases: self.uses_leases, ..Default::default() },
            |all, fault| all.union(needs_of(*fault)),
        )
    }

    /// Whether every strike takes a majority, so that nothing can succeed while it lasts.
    pub(super) fn is_hopeless(&self) -> bool {
        let takes_majority = |fault: &NemesisFault| {
            matches!(fault, End(_, StrikeTarget::Majority | StrikeTarget::All))
        };
        !self.faults.is_empty() && self.faults.iter().chain(self.beside).all(takes_majority)
    }

    pub(super) fn required_counters(&self) -> &'static [&'static str] {
        self.must
    }

    /// The faults of the two hands, which strike independently of each other.
    pub(super) fn fault_groups(&self) -> [&'static [NemesisFault]; 2] {
        [self.faults, self.beside]
    }
}

impl NemesisFault {
    /// Whether nothing else may go on: a node that lost its data learns from all the others, and
    /// while it does, no other node may lose its data.
    pub(super) fn is_exclusive(self) -> bool {
        matches!(self, Snapshot(_) | Corrupt(..) | FalseTail | Disk(_) | DiskFull | Replace)
    }
}

fn needs_of(fault: NemesisFault) -> FaultRequirements {
    let none = FaultRequirements::default();
    match fault {
        Partition(PartitionShape::Clients)
        | Link(LinkFault::Loss | LinkFault::Rate | LinkFault::HalfOpen) => {
            FaultRequirements { namespaces: true, ..none }
        }
        Link(LinkFault::Delay | LinkFault::AnswersLost) => {
            FaultRequirements { proxy: true, ..none }
        }
        End(PowerCut, _) => FaultRequirements { namespaces: true, power_cut: true, ..none },
        Disk(_) => FaultRequirements { fuse: true, ..none },
        DiskFull => FaultRequirements { power_cut: true, ..none },
        Clock(_) => FaultRequirements { clock: true, ..none },
        Snapshot(_) => FaultRequirements { snapshots: true, ..none },
        // Without frequent snapshots there is no snapshot to damage, and no table of the state.
        Corrupt(..) => FaultRequirements { snapshots: true, repairs: true, ..none },
        FalseTail => FaultRequirements { repairs: true, ..none },
        End(Kill, _) | Pause(_) | Partition(_) | Promotions | Overload | Replace => none,
    }
}

pub(super) async fn strike(fault: NemesisFault, stage: &mut StrikeContext<'_>) -> Result<()> {
    match fault {
        End(how, whom) => kill::strike(how, whom, stage).await,
        Pause(whom) => pause::strike(whom, stage).await,
        Partition(shape) => partition::strike(shape, stage).await,
        Link(trouble) => link::strike(trouble, stage).await,
        Promotions => promote::strike(stage).await,
        Snapshot(meanwhile) => snapshot::strike(meanwhile, stage).await,
        Clock(wrong) => clock::strike(wrong, stage).await,
        Disk(failure) => disk::strike(failure, stage).await,
        DiskFull => full::strike(stage).await,
        Corrupt(class, meanwhile) => corrupt::strike(class, meanwhile, stage).await,
        FalseTail => false_tail::strike(stage).await,
        Overload => overload::strike(stage).await,
        Replace => replace::strike(stage).await,
    }
}
