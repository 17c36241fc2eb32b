//! Faults that interrupt a node while it repairs itself or receives a snapshot.

use anyhow::Result;

use super::stage::StrikeContext;
use crate::world::LinkParty;

/// A fault during the recovery of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecoveryFault {
    Nothing,
    Partitions,
    Kills,
}

/// Injects the fault several times while `victim` recovers, and returns how often.
pub(super) async fn disturb(
    meanwhile: RecoveryFault,
    victim: u64,
    stage: &mut StrikeContext<'_>,
) -> Result<u64> {
    let times = if meanwhile == RecoveryFault::Nothing { 0 } else { stage.draw(2..6) };
    for _ in 0..times {
        let before = stage.draw_ms(20..600);
        stage.hold(before).await;
        match meanwhile {
            RecoveryFault::Nothing => {}
            RecoveryFault::Partitions => {
                let others: Vec<u64> =
                    stage.world.ids().into_iter().filter(|id| *id != victim).collect();
                let ways: Vec<_> = others
                    .iter()
                    .flat_map(|other| {
                        [
                            (LinkParty::Node(victim), LinkParty::Node(*other)),
                            (LinkParty::Node(*other), LinkParty::Node(victim)),
                        ]
                    })
                    .collect();
                let cut = ways.clone();
                stage.world.change_network(move |faults| faults.cut.extend(cut)).await?;
                let lasts = stage.draw_ms(100..2_000);
                stage.hold(lasts).await;
                let healed = move |faults: &mut crate::world::NetworkFaults| {
                    faults.cut.retain(|way| !ways.contains(way))
                };
                stage.world.change_network(healed).await?;
            }
            RecoveryFault::Kills => {
                // The receiver or the sender.
                let node = if stage.once_in(2) { victim } else { stage.leader().await? };
                stage.world.kill(&[node]).await?;
                let away = stage.draw_ms(20..800);
                stage.hold(away).await;
                stage.world.start_stopped(&[node]).await?;
            }
        }
    }
    Ok(times)
}
