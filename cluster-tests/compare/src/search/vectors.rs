//! How many of the true ten most similar vectors a search finds.
//!
//! Vectors of real texts lie in groups within groups. Those of the comparison are made so: a topic,
//! a subject within it, and what is the vector's own.

use std::time::Instant;

use anyhow::{Result, ensure};
use cluster_tests::SeededDice;
use serde_json::{Value, json};

use super::{
    RESULTS, SearchComparisonArgs, TIMES, build_index, insert, memory_mb, search, wait_for_groups,
};
use crate::table::{ComparisonReport, ComparisonTable, thousands};

pub(crate) const DIMENSIONS: usize = 384;
const TOPICS: u64 = 200;
/// Subjects of a topic.
const SUBJECTS: u64 = 20;
/// How far a subject lies from its topic, and a vector from its subject, beside a topic's length.
const SUBJECT_SHARE: f32 = 0.8;
const OWN_SHARE: f32 = 0.7;
/// One document in so many passes the filter.
const FILTERED: u64 = 100;
/// Part of the true nearest that is found at least.
const RECALL_MIN: f64 = 0.95;

pub(super) async fn run(args: &SearchComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let (aerodb, client) = args.start("vectors").await?;
    // Before the documents: it serves while it grows.
    let index = json!({
        "name": "embedding",
        "vector": { "path": "embedding", "dimensions": DIMENSIONS, "distance": "cosine" },
    });
    build_index(&client, "vectors", &index).await?;
    let document = |number| {
        let vector = rounded(&vector(args.seed, number));
        json!({ "id": id(number), "part": number % FILTERED, "embedding": vector })
    };
    let started = Instant::now();
    insert(&client, "vectors", (0..args.vectors).map(document)).await?;
    let filled = started.elapsed();
    let grouped = wait_for_groups(&client, "vectors", args.vectors).await?;

    // Behind all that are stored.
    let searches: Vec<Vec<f32>> = (0..args.searches.min(1_000))
        .map(|number| vector(args.seed, args.vectors + number))
        .collect();
    let truth = nearest(args, &searches)?;
    let mut table = ComparisonTable::new(
        &format!("The ten most similar of {} vectors", thousands(args.vectors as f64)),
        &[&[" search", "recall"][..], &TIMES].concat(),
    );
    let [all, filtered] = &truth;
    for (what, part, truth, index) in [
        ("all", None, all, None),
        ("1 % pass a filter", Some(0), filtered, None),
        ("the same, with an index of its field", Some(0), filtered, Some("part")),
    ] {
        if let Some(field) = index {
            build_index(&client, "vectors", &json!({ "name": field, "fields": [field] })).await?;
        }
        let ask = |_, vector: &Vec<f32>| {
            let mut filter = json!({ "embedding": { "$near": { "vector": rounded(vector) } } });
            if let Some(part) = part {
                filter["part"] = json!(part);
            }
            let client = client.clone();
            async move { search(&client, "vectors", &filter, "_distance").await }
        };
        // Files are read into memory.
        args.time(&searches[..searches.len() / 10], ask).await?;
        let times = args.time(&searches, ask).await?;
        let both = times.found.iter().zip(truth);
        let found: usize =
            both.map(|(found, truth)| truth.iter().filter(|id| found.contains(id)).count()).sum();
        let recall = found as f64 / truth.iter().map(Vec::len).sum::<usize>().max(1) as f64;
        let about = [what.to_owned(), format!("{recall:.3}")];
        table.row(about.into_iter().chain(times.cells()).collect());
        if recall < RECALL_MIN {
            report.differ(format!("{what}: recall is {recall:.3}, below {RECALL_MIN}"));
        }
    }
    report.add(table);
    let mut costs = ComparisonTable::new(
        "Cost of the vector index",
        &["filled in s", "IVF index built in s", "memory MB"],
    );
    let seconds = [filled, grouped].map(|time| thousands(time.as_secs_f64()));
    costs.row(seconds.into_iter().chain([memory_mb(&aerodb.pids())]).collect());
    report.add(costs);
    Ok(())
}

fn id(number: u64) -> String {
    format!("v{number:09}")
}

/// The vector with this number, of length 1, which follows from the number alone.
fn vector(seed: u64, number: u64) -> Vec<f32> {
    let dice = &mut SeededDice(seed ^ (number << 20));
    // Some topics have many more vectors than others.
    let topic = dice.below(TOPICS).min(dice.below(TOPICS));
    let subject = topic * SUBJECTS + dice.below(SUBJECTS);
    let mut topic = SeededDice(seed ^ (1 << 62) ^ (topic << 20));
    let mut subject = SeededDice(seed ^ (1 << 63) ^ (subject << 20));
    let vector: Vec<f32> = (0..DIMENSIONS)
        .map(|_| {
            deviation(&mut topic)
                + SUBJECT_SHARE * deviation(&mut subject)
                + OWN_SHARE * deviation(dice)
        })
        .collect();
    let length = vector.iter().map(|number| number * number).sum::<f32>().sqrt();
    vector.into_iter().map(|number| number / length).collect()
}

/// A number around zero, about normally distributed.
pub(crate) fn deviation(dice: &mut SeededDice) -> f32 {
    let bits = dice.below(u64::MAX);
    let sum: u64 = (0..4).map(|part| (bits >> (16 * part)) & 0xffff).sum();
    sum as f32 / 65_536.0 - 2.0
}

/// With the digits that are sent.
pub(crate) fn rounded(vector: &[f32]) -> Value {
    vector.iter().map(|number| (f64::from(*number) * 1e5).round() / 1e5).collect()
}

/// The true nearest of each search: of all documents, and of those that pass the filter.
fn nearest(args: &SearchComparisonArgs, searches: &[Vec<f32>]) -> Result<[Vec<Vec<String>>; 2]> {
    // Nearest last, for each search: how similar, and the number.
    let mut found = [(); 2].map(|()| vec![Vec::<(f32, u64)>::new(); searches.len()]);
    for number in 0..args.vectors {
        let vector = vector(args.seed, number);
        for (at, search) in searches.iter().enumerate() {
            let similarity = product(search, &vector);
            let all = usize::from(number.is_multiple_of(FILTERED));
            for found in &mut found[..=all] {
                let best = &mut found[at];
                if best.len() < RESULTS || best[0].0 < similarity {
                    let place = best.partition_point(|(other, _)| *other < similarity);
                    best.insert(place, (similarity, number));
                    if best.len() > RESULTS {
                        best.remove(0);
                    }
                }
            }
        }
    }
    ensure!(found[1].iter().all(|found| !found.is_empty()), "no vector passes the filter");
    let ids = |found: Vec<(f32, u64)>| found.into_iter().map(|(_, number)| id(number)).collect();
    Ok(found.map(|searches| searches.into_iter().map(ids).collect()))
}

/// In parts that a processor sums up side by side.
pub(crate) fn product(a: &[f32], b: &[f32]) -> f32 {
    let mut sums = [0.0_f32; 16];
    for (a, b) in a.as_chunks::<16>().0.iter().zip(b.as_chunks::<16>().0) {
        for ((sum, a), b) in sums.iter_mut().zip(a).zip(b) {
            *sum += a * b;
        }
    }
    sums.iter().sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectors_lie_in_groups() {
        let vectors: Vec<Vec<f32>> = (0..400).map(|number| vector(1, number)).collect();
        assert!((product(&vectors[0], &vectors[0]) - 1.0).abs() < 1e-3);
        let nearest = |at: usize| {
            let others = vectors.iter().enumerate().filter(|(other, _)| *other != at);
            others.map(|(_, other)| product(&vectors[at], other)).fold(-1.0, f32::max)
        };
        let near = (0..vectors.len()).filter(|at| nearest(*at) > 0.4).count();
        assert!(near > vectors.len() / 2, "{near} have a similar one");
    }
}
