//! Before anything is measured, AeroDB and PostgreSQL get the same requests, and must give the same
//! answers.

use std::sync::Arc;

use anyhow::{Context, Result};

use super::cities::CityDataset;
use super::side::ComparedProduct;
use super::work::{BenchmarkKind, BenchmarkQuery};

/// How often each kind of request is compared.
const TIMES: u64 = 25;
/// How often each kind of request that looks at every document is compared.
const TIMES_HEAVY: u64 = 2;

/// An error unless both answer each kind of request alike, and have the same documents behind what
/// changes any.
pub(super) async fn verify(
    ours: &ComparedProduct,
    theirs: &ComparedProduct,
    cities: &Arc<CityDataset>,
    works: &[BenchmarkKind],
) -> Result<()> {
    for work in works {
        let (ask_ours, ask_theirs) = (ours.ask(*work, cities), theirs.ask(*work, cities));
        let times = if work.is_heavy() { TIMES_HEAVY } else { TIMES };
        for time in 0..times {
            // Spread over all of them, the first and the last too.
            let number = time * (cities.documents - 1) / (times - 1);
            // Each has its own count of what it was given: they go on side by side.
            let (question, same) = (ask_ours(number), ask_theirs(number));
            anyhow::ensure!(question == same, "the queries differ: {question:?} and {same:?}");
            check(ours, theirs, &question).await?;
            match question {
                BenchmarkQuery::Update { from, to, .. } => {
                    check(ours, theirs, &BenchmarkQuery::Range { from, to }).await?
                }
                BenchmarkQuery::Insert { documents, .. } => {
                    for (id, _) in documents.into_iter().step_by(100) {
                        check(ours, theirs, &BenchmarkQuery::Get { id }).await?;
                    }
                }
                _ => {}
            }
        }
        eprintln!("results match: {}", work.label());
    }
    check(ours, theirs, &BenchmarkQuery::CountAll).await
}

async fn check(
    ours: &ComparedProduct,
    theirs: &ComparedProduct,
    question: &BenchmarkQuery,
) -> Result<()> {
    let what = |name: &str| format!("running {question:?} on {name}");
    let mine = ours.answer(question).await.with_context(|| what(ours.name()))?;
    let other = theirs.answer(question).await.with_context(|| what(theirs.name()))?;
    let differ = || {
        format!("{} and {} return different results for {question:?}", ours.name(), theirs.name())
    };
    mine.check_same(&other, question).with_context(differ)
}
