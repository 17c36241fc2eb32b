//! Fault injection: the faults, their schedule and their effects.
//!
//! A nemesis is a name for one fault that strikes again and again, or for a mix of several
//! (`plan.rs` lists them). Each strike draws its victims and times from the seed, is recorded when
//! it begins and when it is over, and leaves nothing behind; [`run`] heals the rest of an
//! interrupted strike. [`FaultCoverage`] has the effects.

mod clock;
mod corrupt;
mod coverage;
mod disk;
mod false_tail;
mod full;
mod kill;
mod lease_witness;
mod link;
mod observer;
mod overload;
mod partition;
mod pause;
mod plan;
mod promote;
mod recovery;
mod replace;
mod snapshot;
mod stage;

use std::time::Duration;

use anyhow::{Context, Result};
use rand::SeedableRng;
use rand::rngs::StdRng;
use serde_json::json;
use tokio::sync::RwLock;
use tokio_util::sync::CancellationToken;

pub use coverage::FaultCoverage;
pub use overload::COLLECTION as OVERLOAD_COLLECTION;

use crate::history::HistoryRecorder;
use crate::world::{self, FaultRequirements, JepsenCluster};
use lease_witness::LeaseWitness;
use observer::Observer;
use stage::StrikeContext;

/// The pause before the first strike and between two, drawn from this range.
const PAUSE_MS: std::ops::Range<u64> = 300..2_500;

/// Separates the nemesis' random choices from those of workloads with the same seed.
const NEMESIS_STREAM: u64 = 0x6e65_6d65_7369_7300;

/// All names, each with what it does.
pub fn names() -> &'static [(&'static str, &'static str)] {
    plan::NAMES
}

/// Requirements of a nemesis.
///
/// # Errors
/// If there is none of this name.
pub fn needs(name: &str) -> Result<FaultRequirements> {
    Ok(plan::find(name)?.needs())
}

/// Whether nothing can succeed while a fault of this nemesis lasts, since each takes a majority.
///
/// # Errors
/// If there is none of this name.
pub fn is_hopeless(name: &str) -> Result<bool> {
    Ok(plan::find(name)?.is_hopeless())
}

/// Missing requirements of a nemesis on this machine, as text; `None` if all are met.
///
/// # Errors
/// If there is none of this name.
pub fn missing_requirements(name: &str) -> Result<Option<String>> {
    Ok(world::advice(&world::missing(&needs(name)?)))
}

/// Lets the nemesis work for `duration`, or until it is told to stop, and heals everything at the
/// end.
///
/// # Errors
/// If a fault could not be injected or healed: then the run says nothing about the product.
pub async fn run(
    name: &str,
    world: &JepsenCluster,
    recorder: &HistoryRecorder,
    seed: u64,
    duration: Duration,
    stop: CancellationToken,
) -> Result<FaultCoverage> {
    let plan = plan::find(name)?;
    let observer = Observer::start(world).await?;
    let alone = RwLock::new(());
    let hand = |number: u64| {
        let random = StdRng::from_seed(world::seed_of(&[seed, NEMESIS_STREAM, number, 0]));
        StrikeContext::new(world, recorder, random, duration, stop.clone())
    };
    let (mut left, mut right) = (hand(0), hand(1));
    let [faults, beside] = plan.fault_groups();
    let watching = observer.watch(world);
    let (leases, uses_leases) = (LeaseWitness::default(), plan.needs().leases);
    let struck = tokio::select! {
        struck = async {
            tokio::try_join!(work(faults, &mut left, &alone), work(beside, &mut right, &alone)).map(drop)
        } => struck,
        never = watching => match never {},
        never = leases.watch(world), if uses_leases => match never {},
    };
    recorder.fault("heal", true, json!({}));
    let healed = world.heal().await;
    recorder.fault("heal", false, json!({}));
    let mut coverage = left.into_coverage().merge(right.into_coverage());
    observer.finish(world, &mut coverage).await?;
    coverage.require_counters(plan.required_counters());
    if uses_leases {
        leases.finish(&mut coverage);
    }
    struck?;
    healed.context("healing")?;
    Ok(coverage)
}

/// Injects these faults one at a time until the run ends. They are drawn without replacement, so
/// that each occurs once before any is repeated.
async fn work(
    faults: &[plan::NemesisFault],
    stage: &mut StrikeContext<'_>,
    alone: &RwLock<()>,
) -> Result<()> {
    let mut remaining = Vec::new();
    while stage.rest_between(PAUSE_MS).await {
        if remaining.is_empty() {
            remaining.extend(0..faults.len());
        }
        let Some(drawn) = stage.pick(&remaining) else { continue };
        remaining.retain(|index| *index != drawn);
        let fault = faults[drawn];
        let (shared, exclusive);
        if fault.is_exclusive() {
            exclusive = Some(alone.write().await);
            shared = None;
        } else {
            exclusive = None;
            shared = Some(alone.read().await);
        }
        plan::strike(fault, stage).await.with_context(|| format!("{fault:?}"))?;
        drop((shared, exclusive));
        stage.count("strikes", 1);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nemesis_names_are_known_and_unique() {
        let mut seen = std::collections::BTreeSet::new();
        for (name, about) in names() {
            assert!(seen.insert(name), "{name} is there twice");
            assert!(!about.is_empty() && needs(name).is_ok(), "{name}");
        }
        assert!(needs("no such nemesis").is_err());
        assert!(needs("power-all").unwrap().power_cut);
        assert_eq!(needs("none").unwrap(), FaultRequirements::default());
        let hopeless: Vec<&str> = names()
            .iter()
            .map(|(name, _)| *name)
            .filter(|name| is_hopeless(name).unwrap())
            .collect();
        assert_eq!(hopeless, ["kill-majority", "kill-all", "power-majority", "power-all"]);
    }
}
