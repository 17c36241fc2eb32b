//! Ranking quality compared with `bm25s`

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use cluster_tests::SeededDice;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::descriptions::{PackageDescription, descriptions};
use super::{RESULTS, SearchComparisonArgs, build_index, insert, search};
use crate::table::{ComparisonReport, ComparisonTable};

/// Ranks texts with `bm25s`.
const RANK: &str = include_str!("rank.py");
/// Letters of a text that says enough to be found.
const TEXT_MIN: usize = 200;
/// Words of a line that says enough to be asked for.
const WORDS_MIN: usize = 4;
/// Part of the other order's quality that ours has at least.
const QUALITY_MIN: f64 = 0.95;

/// Texts, and lines that each mean one or more of them.
pub(super) struct PackageQuestions {
    /// The texts.
    pub(super) texts: Vec<String>,
    /// The lines that are asked for.
    pub(super) asked: Vec<String>,
    /// The places of the texts that a line means.
    meant: BTreeMap<String, Vec<usize>>,
}

impl PackageQuestions {
    /// Draws questions about so many packages at most.
    pub(super) fn draw(args: &SearchComparisonArgs, packages_max: usize) -> Result<Self> {
        let packages = descriptions()?.into_iter();
        let packages = packages.filter(|package| package.text.len() >= TEXT_MIN).take(packages_max);
        let (mut texts, mut meant) = (Vec::new(), BTreeMap::<String, Vec<usize>>::new());
        for (at, PackageDescription { synopsis, text }) in packages.enumerate() {
            meant.entry(synopsis).or_default().push(at);
            texts.push(text);
        }
        let lines: Vec<&String> =
            meant.keys().filter(|line| line.split_whitespace().count() >= WORDS_MIN).collect();
        let dice = &mut SeededDice(args.seed);
        let asked = (0..args.searches)
            .map(|_| lines[dice.below(lines.len() as u64) as usize].clone())
            .collect();
        Ok(Self { texts, asked, meant })
    }

    /// The texts as documents.
    pub(super) fn documents(&self) -> impl Iterator<Item = Value> + '_ {
        self.texts.iter().enumerate().map(|(at, text)| json!({ "id": id(at), "text": text }))
    }

    /// The mean nDCG@10 of what was found for each question.
    pub(super) fn quality(&self, found: &[Vec<String>]) -> f64 {
        let gains = self.asked.iter().zip(found).map(|(line, found)| {
            let meant: Vec<String> = self.meant[line].iter().map(|at| id(*at)).collect();
            discounted_gain(&meant, found)
        });
        gains.sum::<f64>() / self.asked.len() as f64
    }
}

/// The filter for texts with any word of a line.
pub(super) fn any_word(line: &str) -> Value {
    let words = line.split(|sign: char| !sign.is_alphanumeric());
    // An `or` of the line would stand between two others.
    let is_word = |word: &&str| !word.is_empty() && !word.eq_ignore_ascii_case("or");
    let words: Vec<&str> = words.filter(is_word).collect();
    json!({ "$text": words.join(" or ") })
}

/// A text index for the texts.
pub(super) fn word_index() -> Value {
    json!({ "name": "words", "text": { "fields": ["text"], "language": "english" } })
}

pub(super) async fn run(args: &SearchComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let questions = PackageQuestions::draw(args, usize::MAX)?;
    let PackageQuestions { texts, asked, .. } = &questions;
    let work = json!({ "texts": texts, "questions": asked, "results": RESULTS });
    // First of all: it may lack a package.
    let theirs: Vec<Vec<usize>> = run_python(RANK, "bm25s PyStemmer", &work)?;
    ensure!(theirs.len() == asked.len(), "{} answers", theirs.len());
    let theirs: Vec<Vec<String>> =
        theirs.into_iter().map(|found| found.into_iter().map(id).collect()).collect();

    let (_aerodb, client) = args.start("packages").await?;
    insert(&client, "packages", questions.documents()).await?;
    build_index(&client, "packages", &word_index()).await?;
    let ask = |_, line: &String| {
        let (client, filter) = (client.clone(), any_word(line));
        async move { search(&client, "packages", &filter, "_relevance").await }
    };
    let ours = args.time(asked, ask).await?.found;
    let (ours, theirs) = (questions.quality(&ours), questions.quality(&theirs));
    let mut table = ComparisonTable::new(
        "Known-item search: nDCG@10",
        &[" texts", "questions", "AeroDB", "bm25s", "ratio"],
    );
    table.row(vec![
        texts.len().to_string(),
        asked.len().to_string(),
        format!("{ours:.3}"),
        format!("{theirs:.3}"),
        format!("{:.3}", ours / theirs),
    ]);
    report.add(table);
    if ours < QUALITY_MIN * theirs {
        report.differ(format!("nDCG@10 is {ours:.3}, below {QUALITY_MIN} of {theirs:.3}"));
    }
    Ok(())
}

fn id(at: usize) -> String {
    format!("p{at:06}")
}

/// nDCG of the first results, where each either is meant or is not.
fn discounted_gain(meant: &[String], found: &[String]) -> f64 {
    let gain = |place: usize| 1.0 / ((place + 2) as f64).log2();
    let places = found.iter().enumerate().filter(|(_, id)| meant.contains(id));
    let best: f64 = (0..meant.len().min(RESULTS)).map(gain).sum();
    places.map(|(place, _)| gain(place)).sum::<f64>() / best
}

/// Gives `input` to a script as JSON, and reads what it answers. What else it says is shown.
pub(super) fn run_python<T: DeserializeOwned>(
    script: &str,
    packages: &str,
    input: &Value,
) -> Result<T> {
    let python = std::env::var("AERODB_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let mut running = Command::new(&python)
        .args(["-c", script])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .with_context(|| {
            format!("starting {python} (set AERODB_PYTHON to use another interpreter)")
        })?;
    let mut pipe = running.stdin.take().context("it has no input")?;
    // A script that lacks a package ends before it reads.
    let written = pipe.write_all(input.to_string().as_bytes());
    drop(pipe);
    let output = running.wait_with_output()?;
    ensure!(
        output.status.success(),
        "{python} exited with {}, see above; `{python} -m pip install {packages}` brings what may be missing",
        output.status
    );
    written?;
    Ok(serde_json::from_slice(&output.stdout)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_results_count_most() {
        let ids = |ids: &[usize]| ids.iter().copied().map(id).collect::<Vec<_>>();
        let gain = |meant: &[usize], found: &[usize]| discounted_gain(&ids(meant), &ids(found));
        assert!((gain(&[1, 2], &[2, 1, 3]) - 1.0).abs() < 1e-9);
        assert!(gain(&[1], &[1, 2]) > gain(&[1], &[2, 1]) && gain(&[1], &[2, 1]) > 0.0);
        assert!(gain(&[1], &[2, 3]).abs() < 1e-9);
    }
}
