//! Tools that search and read the manual. It comes from the cluster, whose version can differ from
//! that of this binary.

use aerodb_api::MANUAL_PAGE_MARKER;
use anyhow::Context;
use schemars::JsonSchema;
use serde::Deserialize;

use super::output::ToolOutput;
use super::tool::{McpTool, fetch_text};
use crate::shared::client::{ApiRequest, ClusterClient};

/// The sections that a search returns.
const MATCHES_MAX: usize = 5;
/// The size of each section that a search returns.
const EXCERPT_BYTES_MAX: usize = 3_000;
/// The words of a search.
const SEARCH_WORDS_MAX: usize = 32;
/// How many occurrences in the text one in a heading or path counts as.
const HEADING_WEIGHT: usize = 5;

/// A heading and the text up to the next one.
struct ManualSection<'a> {
    page: &'a str,
    heading: &'a str,
    text: String,
}

async fn fetch_manual(client: &ClusterClient) -> anyhow::Result<String> {
    let fetched = fetch_text(client, ApiRequest::get("/llms-full.txt")).await;
    fetched.context("cannot read the manual from the cluster")
}

fn split_sections(manual: &str) -> Vec<ManualSection<'_>> {
    let (before, after) = MANUAL_PAGE_MARKER;
    let (mut sections, mut page, mut is_code) = (Vec::new(), "", false);
    for line in manual.lines() {
        if let Some(path) = line.strip_prefix(before).and_then(|rest| rest.strip_suffix(after)) {
            (page, is_code) = (path, false);
            continue;
        }
        is_code ^= line.starts_with("```");
        if !is_code && line.starts_with('#') {
            let heading = line.trim_start_matches(['#', ' ']);
            sections.push(ManualSection { page, heading, text: String::new() });
        }
        if let Some(section) = sections.last_mut().filter(|section| section.page == page) {
            section.text.extend([line, "\n"]);
        }
    }
    sections
}

/// The indexes of the sections that contain any of `words`, ranked by BM25. Words match as
/// substrings, so that `index` finds `indexes`.
fn rank_sections(sections: &[ManualSection<'_>], words: &[&str]) -> Vec<usize> {
    let lowercase = |it: &ManualSection<'_>| {
        (format!("{} {}", it.page, it.heading).to_lowercase(), it.text.to_lowercase())
    };
    let texts: Vec<(String, String)> = sections.iter().map(lowercase).collect();
    let total = texts.len() as f64;
    let mean_bytes = texts.iter().map(|(_, text)| text.len()).sum::<usize>() as f64 / total;
    let mut scores = vec![0.0_f64; texts.len()];
    for &word in words {
        let count = |(title, text): &(String, String)| {
            (usize::from(title.contains(word)) * HEADING_WEIGHT + text.matches(word).count()) as f64
        };
        let counts: Vec<f64> = texts.iter().map(count).collect();
        let matching = counts.iter().filter(|count| **count > 0.0).count() as f64;
        let rarity = ((total + 1.0) / (matching + 0.5)).ln();
        for ((score, count), (_, text)) in scores.iter_mut().zip(counts).zip(&texts) {
            *score += rarity * count / (count + 0.6 + 0.6 * text.len() as f64 / mean_bytes);
        }
    }
    let mut ranked: Vec<usize> = (0..scores.len()).filter(|index| scores[*index] > 0.0).collect();
    ranked.sort_by(|a, b| scores[*b].total_cmp(&scores[*a]));
    ranked
}

fn search_manual(manual: &str, query: &str) -> String {
    let query = query.to_lowercase();
    let words = query.split(|c: char| !c.is_alphanumeric() && c != '_');
    let words: Vec<&str> = words.filter(|word| word.len() > 1).take(SEARCH_WORDS_MAX).collect();
    let sections = split_sections(manual);
    let describe = |index: usize| {
        let ManualSection { page, text, .. } = &sections[index];
        let excerpt = &text[..text.floor_char_boundary(EXCERPT_BYTES_MAX)];
        let rest = if excerpt.len() < text.len() { "\n[read_manual has the rest]\n" } else { "" };
        format!("Page: {page}\n{excerpt}{rest}")
    };
    let ranked = rank_sections(&sections, &words);
    let matches: Vec<String> = ranked.into_iter().take(MATCHES_MAX).map(describe).collect();
    if matches.is_empty() {
        "No section matches. Try other words, or read the page README.md.".to_owned()
    } else {
        matches.join("\n")
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SearchManual {
    /// A few keywords, such as `unique index`.
    query: String,
}

impl McpTool for SearchManual {
    const NAME: &'static str = "search_manual";
    const DESCRIPTION: &'static str =
        "Searches the manual of the cluster's AeroDB version, and returns the best sections.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let manual = fetch_manual(client).await?;
        Ok(ToolOutput::Manual(search_manual(&manual, &self.query)))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadManual {
    /// The page, such as `guides/sql.md`. `README.md` lists all pages.
    page: String,
    /// Return only the sections with this heading.
    heading: Option<String>,
}

impl McpTool for ReadManual {
    const NAME: &'static str = "read_manual";
    const DESCRIPTION: &'static str = "Returns a page of the manual as Markdown.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let manual = fetch_manual(client).await?;
        let mut sections = split_sections(&manual);
        sections.retain(|section| section.page == self.page.trim_start_matches("docs/"));
        anyhow::ensure!(!sections.is_empty(), "no page {:?}; README.md lists them", self.page);
        if let Some(wanted) = &self.heading {
            let known: Vec<&str> = sections.iter().map(|section| section.heading).collect();
            sections.retain(|section| section.heading.eq_ignore_ascii_case(wanted));
            anyhow::ensure!(!sections.is_empty(), "no heading {wanted:?}; the page has {known:?}");
        }
        Ok(ToolOutput::Manual(sections.into_iter().map(|section| section.text).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANUAL: &str = "<!-- page: a.md -->\n# Queries\nThe planner picks the index.\n\
        ```\n# a comment\n```\n\n<!-- page: b.md -->\n# Setup\nThe node.\n## Unique indexes\nNo duplicates.\n";

    #[test]
    fn mcp_manual_is_split_at_headings_outside_code() {
        let sections = split_sections(MANUAL);
        let found: Vec<_> = sections.iter().map(|it| (it.page, it.heading)).collect();
        assert_eq!(found, [("a.md", "Queries"), ("b.md", "Setup"), ("b.md", "Unique indexes")]);
    }

    #[test]
    fn mcp_search_prefers_headings_and_rare_words() {
        assert!(search_manual(MANUAL, "Index").starts_with("Page: b.md\n## Unique indexes"));
        assert!(search_manual(MANUAL, "the duplicates").starts_with("Page: b.md\n## Unique"));
        for query in ["", "graphql"] {
            assert!(search_manual(MANUAL, query).starts_with("No section matches"), "{query}");
        }
    }
}
