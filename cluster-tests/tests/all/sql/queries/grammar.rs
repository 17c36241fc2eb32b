//! Expands the rules of `grammar.txt`, whose header describes the format.

use std::collections::BTreeMap;

use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;

/// One query, and how it is sent.
pub(super) struct QueryCase {
    /// Whether the test's user runs it, to whom policies apply.
    pub(super) is_user: bool,
    /// A write that precedes the query in its transaction, and is then rolled back.
    pub(super) staged: Option<String>,
    pub(super) sql: String,
    /// The equivalent request below `/rest/v1`, which AeroDB receives instead.
    pub(super) path: Option<String>,
}

type GrammarRules<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// Returns the SQL and the `/rest/v1` form of `template`.
fn expand(rules: &GrammarRules<'_>, rng: &mut StdRng, template: &str) -> (String, String) {
    let (sql, rest) = template.split_once(" ⇒ ").unwrap_or((template, template));
    let (mut sql, mut rest) = (sql.to_owned(), rest.to_owned());
    for part in template.split('«').skip(1) {
        let name = part.split('»').next().unwrap();
        let choices = rules.get(name.trim_end_matches(char::is_numeric));
        let chosen = choices.unwrap_or_else(|| panic!("no rule {name}")).choose(rng).unwrap();
        let (found, placeholder) = (expand(rules, rng, chosen), format!("«{name}»"));
        (sql, rest) = (sql.replace(&placeholder, &found.0), rest.replace(&placeholder, &found.1));
    }
    (sql, rest)
}

/// Generates the distinct cases that the rule `cases` asks for.
pub(super) fn generate_cases(grammar: &str, seed: u64) -> Vec<QueryCase> {
    let grammar = grammar.replace("\n  ", " ");
    let (mut rules, mut name) = (GrammarRules::new(), "");
    for line in grammar.lines().filter(|it| !it.is_empty() && !it.starts_with("--")) {
        match line.strip_prefix("== ") {
            Some(heading) => name = heading,
            None => rules.entry(name).or_default().extend(line.split(" ¦ ")),
        }
    }
    let (mut rng, mut cases) = (StdRng::seed_from_u64(seed), BTreeMap::new());
    for line in &rules["cases"] {
        let words: Vec<&str> = line.splitn(3, ' ').collect();
        for _ in 0..words[0].parse::<usize>().unwrap() {
            let (text, rest) = expand(&rules, &mut rng, words[2]);
            let (staged, sql) = text.split_once(" ⊢ ").unzip();
            let case = QueryCase {
                is_user: words[1] == "user",
                staged: staged.map(str::to_owned),
                sql: sql.unwrap_or(&text).to_owned(),
                path: rest.starts_with('/').then_some(rest),
            };
            // The shortest come first, so that a report starts with the simplest failure.
            cases.insert((text.len(), text, case.is_user, case.path.clone()), case);
        }
    }
    cases.into_values().collect()
}
