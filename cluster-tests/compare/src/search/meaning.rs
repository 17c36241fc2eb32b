//! Semantic and hybrid search with a real embedding model

use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::quality::{PackageQuestions, any_word, run_python, word_index};
use super::{RESULTS, SearchComparisonArgs, build_index, insert, search, table, wait_for_groups};
use crate::table::{ComparisonReport, thousands};

/// Makes vectors.
const EMBED: &str = include_str!("embed.py");
/// Part of the true nearest that is found at least.
const RECALL_MIN: f64 = 0.95;

pub(super) async fn run(args: &SearchComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let questions = PackageQuestions::draw(args, usize::try_from(args.packages)?)?;
    let texts: Vec<&String> = questions.texts.iter().chain(&questions.asked).collect();
    let started = Instant::now();
    // Release 1.0 of the tokenizers has other functions.
    let packages = "huggingface_hub numpy onnxruntime 'tokenizers<1'";
    let mut vectors: Vec<Value> = run_python(EMBED, packages, &json!(texts))?;
    ensure!(vectors.len() == texts.len(), "{} vectors", vectors.len());
    eprintln!("{} vectors took {:.0?}", vectors.len(), started.elapsed());
    let dimensions = vectors[0].as_array().map_or(0, Vec::len);
    let asked = vectors.split_off(questions.texts.len());

    let (_aerodb, client) = args.start("packages").await?;
    let documents = questions.documents().zip(vectors).map(|(mut document, vector)| {
        document["embedding"] = vector;
        document
    });
    insert(&client, "packages", documents).await?;
    build_index(&client, "packages", &word_index()).await?;
    let similar = json!({
        "name": "embedding",
        "vector": { "path": "embedding", "dimensions": dimensions, "distance": "cosine" },
    });
    build_index(&client, "packages", &similar).await?;
    wait_for_groups(&client, "packages", questions.texts.len() as u64).await?;

    let near = |at: usize, exact: bool| json!({ "embedding": { "$near": { "vector": asked[at], "exact": exact } } });
    let mut table =
        table("Known-item search: full-text, semantic and hybrid", &[" search", "nDCG@10"]);
    let mut found = Vec::new();
    for (what, order) in [
        ("words", "_relevance"),
        ("meaning", "_distance"),
        ("meaning, exact", "_distance"),
        ("both", "_relevance,_distance"),
    ] {
        let ask = |at: usize, line: &String| {
            let filter = match what {
                "words" => any_word(line),
                "both" => json!({ "$or": [any_word(line), near(at, false)] }),
                _ => near(at, what != "meaning"),
            };
            let client = client.clone();
            async move { search(&client, "packages", &filter, order).await }
        };
        args.time(&questions.asked, ask).await?;
        let times = args.time(&questions.asked, ask).await?;
        let quality = format!("{:.3}", questions.quality(&times.found));
        table.row([what.to_owned(), quality].into_iter().chain(times.cells()).collect());
        found.push(times.found);
    }
    report.add(table);

    let nearest = found[1].iter().zip(&found[2]);
    let same = nearest.map(|(found, exact)| exact.iter().filter(|id| found.contains(id)).count());
    let recall = same.sum::<usize>() as f64 / (questions.asked.len() * RESULTS) as f64;
    eprintln!("recall of {recall:.3} on {} vectors", thousands(questions.texts.len() as f64));
    if recall < RECALL_MIN {
        report.differ(format!("semantic search recall is {recall:.3}, below {RECALL_MIN}"));
    }
    Ok(())
}
