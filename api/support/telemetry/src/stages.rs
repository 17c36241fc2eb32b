//! The stages of a request: what it waited for, from when on and for how long.
//!
//! They are measured for every request, since it is known only afterwards which one was slow. A
//! stage costs two readings of the clock; memory is allocated for writes only.

use std::time::Duration;

use serde::Serialize;

/// Stages that are kept of a request. Later ones, as of an import with many writes, are left out.
const STAGES_MAX: usize = 8;

/// A stage of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestStage {
    /// Finding the caller and its rights.
    Authenticate,
    /// Receiving the body.
    ReadBody,
    /// Waiting until this node has what the read must show: a ReadIndex round, or a revision.
    ReadIndex,
    /// Reading documents that are not in memory, or many.
    Query,
    /// Having a write decided: the way to the leader and back, and the leader's three stages.
    Write,
    /// At the leader: waiting to be decided.
    Queue,
    /// At the leader: deciding, and gathering the log entry.
    Decide,
    /// At the leader: a majority writes the entry, and the leader applies it.
    Commit,
}

impl RequestStage {
    /// The stage as records and traces name it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Authenticate => "authenticate",
            Self::ReadBody => "read_body",
            Self::ReadIndex => "read_index",
            Self::Query => "query",
            Self::Write => "write",
            Self::Queue => "queue",
            Self::Decide => "decide",
            Self::Commit => "commit",
        }
    }
}

/// How long a write took at the leader. Each stage begins where the one before it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderTimes {
    /// The leader.
    pub leader: u64,
    /// Whether that is this node.
    pub is_here: bool,
    /// Time in [`RequestStage::Queue`].
    pub queue: Duration,
    /// Time in [`RequestStage::Decide`].
    pub decide: Duration,
    /// Time in [`RequestStage::Commit`].
    pub commit: Duration,
}

impl LeaderTimes {
    /// Time of all three.
    pub(crate) fn total(&self) -> Duration {
        self.queue + self.decide + self.commit
    }

    /// The stages with their start, the first at `start`.
    pub(crate) fn stages(&self, start: Duration) -> [(RequestStage, Duration, Duration); 3] {
        let (decide, commit) = (start + self.queue, start + self.queue + self.decide);
        [
            (RequestStage::Queue, start, self.queue),
            (RequestStage::Decide, decide, self.decide),
            (RequestStage::Commit, commit, self.commit),
        ]
    }
}

/// Names a stage among those of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StageSlot(u8);

impl StageSlot {
    /// Its place, from 0 on.
    pub(crate) fn index(self) -> u8 {
        self.0
    }
}

/// A stage on this node. Microseconds since the request began are enough for 71 minutes.
#[derive(Clone, Copy, Debug)]
struct OwnStage {
    stage: RequestStage,
    start_us: u32,
    took_us: u32,
}

/// The stages of a request. All times count from its beginning.
#[derive(Clone, Debug, Default)]
pub struct StageTimes {
    own: [Option<OwnStage>; STAGES_MAX],
    /// How long writes took at the leader.
    writes: Vec<(StageSlot, LeaderTimes)>,
}

/// A stage with its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimedStage {
    pub(crate) slot: StageSlot,
    pub(crate) stage: RequestStage,
    pub(crate) start: Duration,
    pub(crate) took: Duration,
    /// Where it was, if it was the leader's part of a write.
    pub(crate) leader: Option<LeaderPlace>,
}

/// The leader of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderPlace {
    pub(crate) node: u64,
    pub(crate) is_here: bool,
}

impl StageTimes {
    /// Begins `stage` at `now`; nothing if the request has too many.
    pub fn begin(&mut self, stage: RequestStage, now: Duration) -> Option<StageSlot> {
        let free = self.own.iter().position(Option::is_none)?;
        self.own[free] = Some(OwnStage { stage, start_us: us(now), took_us: 0 });
        u8::try_from(free).ok().map(StageSlot)
    }

    /// Ends a stage at `now`.
    pub fn end(&mut self, slot: StageSlot, now: Duration) {
        if let Some(Some(own)) = self.own.get_mut(usize::from(slot.0)) {
            own.took_us = us(now).saturating_sub(own.start_us);
        }
    }

    /// Adds what the leader told of the write `slot`.
    pub fn add_leader(&mut self, slot: StageSlot, times: LeaderTimes) {
        self.writes.push((slot, times));
    }

    /// How many there are.
    pub(crate) fn count(&self) -> usize {
        self.own.iter().flatten().count() + 3 * self.writes.len()
    }

    /// All of them; the leader's follow the write that they belong to.
    pub(crate) fn all(&self) -> Vec<TimedStage> {
        let mut all = Vec::with_capacity(self.count());
        for (slot, own) in (0..).map(StageSlot).zip(self.own.iter().flatten()) {
            let start = Duration::from_micros(own.start_us.into());
            let took = Duration::from_micros(own.took_us.into());
            all.push(TimedStage { slot, stage: own.stage, start, took, leader: None });
            for (_, times) in self.writes.iter().filter(|(write, _)| *write == slot) {
                // Clocks of two nodes differ: the ways there and back are taken to be equally long.
                let start = start + took.saturating_sub(times.total()) / 2;
                all.extend(times.stages(start).map(|(stage, start, took)| TimedStage {
                    slot,
                    stage,
                    start,
                    took,
                    leader: Some(LeaderPlace { node: times.leader, is_here: times.is_here }),
                }));
            }
        }
        all
    }

    /// The stages as a record has them.
    pub fn recorded(&self) -> Vec<RecordedStage> {
        let ms = |time: Duration| (time.as_secs_f64() * 100_000.0).round() / 100.0;
        let recorded = |timed: TimedStage| RecordedStage {
            name: timed.stage.name(),
            start_ms: ms(timed.start),
            ms: ms(timed.took),
            node: timed.leader.map(|leader| leader.node),
        };
        self.all().into_iter().map(recorded).collect()
    }
}

fn us(time: Duration) -> u32 {
    u32::try_from(time.as_micros()).unwrap_or(u32::MAX)
}

/// A stage in a record.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RecordedStage {
    name: &'static str,
    /// Since the request began.
    start_ms: f64,
    ms: f64,
    /// The leader, for its part of a write.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    #[test]
    fn leader_stages_lie_in_the_middle_of_their_write() {
        let mut times = StageTimes::default();
        let body = times.begin(RequestStage::ReadBody, ms(1)).unwrap();
        times.end(body, ms(3));
        let write = times.begin(RequestStage::Write, ms(4)).unwrap();
        let (queue, decide, commit) = (ms(1), ms(2), ms(3));
        let leader = LeaderTimes { leader: 2, is_here: false, queue, decide, commit };
        times.add_leader(write, leader);
        times.end(write, ms(14));
        let json = serde_json::to_value(times.recorded()).unwrap();
        let expected = serde_json::json!([
            {"name": "read_body", "start_ms": 1.0, "ms": 2.0},
            {"name": "write", "start_ms": 4.0, "ms": 10.0},
            {"name": "queue", "start_ms": 6.0, "ms": 1.0, "node": 2},
            {"name": "decide", "start_ms": 7.0, "ms": 2.0, "node": 2},
            {"name": "commit", "start_ms": 9.0, "ms": 3.0, "node": 2},
        ]);
        assert_eq!(json, expected);
        assert_eq!(times.count(), 5);
    }

    #[test]
    fn stages_are_bounded() {
        let mut times = StageTimes::default();
        let begun = (0..100).filter_map(|at| times.begin(RequestStage::Query, ms(at))).count();
        assert_eq!((begun, times.count()), (STAGES_MAX, STAGES_MAX));
    }
}
