//! The expected results are those of PostgreSQL 15.

use crate::text::TextLanguage::{self, English, French, Russian, Simple};
use crate::text::{SearchSyntax, TextAnalysis, TextSearch, TextVector};

fn list_lexemes(language: TextLanguage, text: &str) -> String {
    let words = TextAnalysis::load(language, true).words(text);
    words.into_iter().map(|word| word.stem).collect::<Vec<_>>().join(" ")
}

/// Stored index entries depend on these, so they must never change.
#[test]
fn texts_have_the_lexemes_of_postgresql() {
    for (language, text, expected) in [
        (English, "The Cafés would don't", "café would"),
        (English, "ada@example.com e-mails KX-450", "ada@example.com e-mail e mail kx -450"),
        (Simple, "http://a.io:80/x?y=1 a.b", "a.io:80/x?y=1 a.io:80 /x?y=1 a.b"),
        (Simple, "1.5kg -1.2.3 1e5x a-b-1 /usr/..", "1.5 kg 1.2.3 1e5 x a-b a b 1 /usr/.."),
        (Simple, "<a b='>'>c</a>&lt;<style>d</style><!-- e -->f <g", "c f g"),
        (French, "héroïques haïr aiguë", "héro haïr aigu"),
        (Russian, "Ёлки running", "елк run"),
        (English, "'running':2 'the':1", "run 2 1"),
        (English, "'Running dogs'", "run dog"),
    ] {
        assert_eq!(list_lexemes(language, text), expected, "{text}");
    }
}

/// Each of these would take hours if a failed lookahead were repeated.
#[test]
fn tokenizing_takes_linear_time() {
    for (part, count) in [("a_", 1), ("a@", 1), ("/~", 0), ("<!--", 0), ("<a \"", 1)] {
        let words = TextAnalysis::load(Simple, true).words(&part.repeat(100_000));
        assert_eq!(words.len(), count * 100_000, "{part}");
    }
}

#[test]
fn queries_match_as_in_postgresql_and_their_index_terms_find_the_text() {
    use SearchSyntax::{Expression, Phrase, Web};
    let text = TextVector::analyze(English, &["foxes of the north"]).with_weight(0);
    let text = text.concatenate(TextVector::analyze(Simple, &["the dogs"])).to_string();
    assert_eq!(text, "'dogs':6 'fox':1A 'north':4A 'the':5");
    let analysis = TextAnalysis::load_for_vectors(English);
    for (syntax, query, expected) in [
        (Expression, "the", false),
        (Expression, "!the", false),
        (Expression, "the & fox", true),
        (Expression, "dogs", false),
        (Expression, "dog:*", true),
        (Expression, "fox:A & !north:B", true),
        (Expression, "fox:C", false),
        (Expression, "fox <3> (north | south) <2> dog:*", true),
        (Expression, "fox <3> !north", false),
        (Phrase, "fox in a north", true),
        (Phrase, "fox north", false),
        (Web, "wolf or fox -south", true),
        (Web, "fo*", false),
    ] {
        let search = TextSearch::new(query, syntax, analysis.clone()).unwrap();
        assert_eq!(search.matches([text.as_str()]), expected, "{query}");
        let words = analysis.words(&text);
        let has_terms = search.groups().iter().all(|group| {
            words.iter().any(|word| group.ranges.iter().any(|range| range.contains(&word.stem)))
        });
        assert!(has_terms == expected || (has_terms && !search.is_decided_by_terms()), "{query}");
    }
}

#[test]
fn work_is_proportional_to_the_text_and_the_reported_factor() {
    let analysis = TextAnalysis::load_for_vectors(Simple);
    let repeated = format!("'{}':1{}", "a".repeat(2_000), ",1".repeat(100_000));
    assert_eq!(analysis.words(&repeated).len(), 1);
    let find_factor = |query: &str| {
        TextSearch::new(query, SearchSyntax::Expression, analysis.clone()).unwrap().work_factor()
    };
    assert_eq!(find_factor("a & !b:*"), 1);
    assert_eq!(find_factor(&["a:*"; 64].join(" <-> ")), 17);
}

#[test]
fn a_vector_from_before_the_setting_keeps_its_weights() {
    let search =
        TextSearch::new("fox:A", SearchSyntax::Expression, TextAnalysis::load_for_vectors(English));
    let search = search.unwrap();
    assert!(search.matches(["dogs\n\u{1}foxes\n"]) && !search.matches(["foxes\n\u{1}dogs\n"]));
}

#[test]
fn literals_are_sorted_and_quoted() {
    let formatted = TextVector::parse("b:3,1a 'it''s' b:2,1").map(|it| it.to_string());
    assert_eq!(formatted.as_deref(), Some("'b':1A,2,3 'it''s'"));
    assert!(TextVector::parse("'open").is_none());
}

#[test]
fn a_lexeme_is_found_in_a_value_that_spells_it_differently() {
    for (query, value) in [
        ("die", "DYING\n"),
        ("sky", "skies\n"),
        ("kg", "1.5\u{212a}g\n"),
        ("izmir", "İzmir\n"),
        ("café", "CAFÉS\n"),
        ("cat or -bird", "dog\n"),
        ("dog", r"'d\og':1"),
    ] {
        let analysis = TextAnalysis::load_for_vectors(English);
        let search = TextSearch::new(query, SearchSyntax::Web, analysis).unwrap();
        assert!(search.matches([value]), "{query}");
    }
}
