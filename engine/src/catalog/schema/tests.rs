use serde_json::json;

use super::validator::VIOLATIONS_MAX;
use super::*;
use crate::testing::{SeededRandom, seeds};

impl Schema {
    fn all_violations(&self, fields: &[u8]) -> Result<Vec<Violation>, ValidationFailure> {
        self.violations(fields, &WorkMeter::with_limit(WORK_UNITS_MAX))
    }

    fn fits(&self, fields: &[u8]) -> bool {
        self.is_satisfied_by(fields, &WorkMeter::with_limit(WORK_UNITS_MAX))
    }
}

fn schema(json: &str) -> Schema {
    check(json.as_bytes()).unwrap_or_else(|malformed| panic!("{json}: {malformed:?}"));
    Schema::new(proto::Schema { json: json.as_bytes().to_vec().into(), ..proto::Schema::default() })
}

fn found(schema: &Schema, fields: &str) -> Vec<(String, String)> {
    let violations = schema.all_violations(fields.as_bytes()).unwrap();
    violations.into_iter().map(|violation| (violation.path, violation.keyword)).collect()
}

#[test]
fn schema_violations_name_their_path() {
    let schema = schema(
        r##"{"type":"object","required":["name"],"additionalProperties":false,"properties":{
            "name":{"type":"string","pattern":"^[a-z]+$"},"age":{"type":"integer","minimum":0},
            "mail":{"format":"email"},"at":{"format":"date-time"},
            "tags":{"type":"array","items":{"$ref":"#/$defs/tag"}}},"$defs":{"tag":{"maxLength":3}}}"##,
    );
    let place = |path: &str, keyword: &str| (path.to_owned(), keyword.to_owned());
    assert_eq!(
        found(&schema, r#"{"name":"ann","age":3,"mail":"a@b.de","at":"2026-01-01T00:00:00Z"}"#),
        []
    );
    assert_eq!(found(&schema, r#"{"age":-1}"#), [place("", "required"), place("/age", "minimum")]);
    assert_eq!(found(&schema, r#"{"name":"A","tags":["abc","abcd"]}"#).len(), 2);
    assert_eq!(found(&schema, r#"{"name":"a","mail":"x"}"#), [place("/mail", "format")]);
    assert_eq!(found(&schema, r#"{"name":"a","x":1}"#), [place("", "additionalProperties")]);
    assert!(schema.fits(br#"{"name":"a"}"#) && !schema.fits(b"{}"));
}

#[test]
fn integer_ids_fit_schemas_that_want_numbers() {
    let json = r#"{"properties":{"a":{"type":["integer","null"]},"b":{"type":"string"},
        "lines":{"type":"array","items":{"properties":{"c":{"type":"integer"}}}}}}"#;
    let definition =
        proto::Schema { json: json.as_bytes().to_vec().into(), ..proto::Schema::default() };
    let references = ["a", "b", "lines.c"].map(str::to_owned);
    let schema = Schema::with_references(definition, &references);
    assert_eq!(schema.numbers, ["a", "lines.c"]);
    let id = "0000000000000012";
    for (fields, fits) in [
        (format!(r#"{{"a":"{id}","b":"{id}","lines":[{{"c":"{id}"}}]}}"#), true),
        (format!(r#"{{"a":["{id}"]}}"#), false),
        (r#"{"a":null}"#.to_owned(), true),
        (r#"{"a":"12"}"#.to_owned(), false),
        (r#"{"lines":[{"c":"x"}]}"#.to_owned(), false),
    ] {
        assert_eq!(schema.fits(fields.as_bytes()), fits, "{fields}");
    }
}

#[test]
fn invalid_schema_is_refused_with_its_path() {
    for (json, path) in [
        (r#"{"type":"objec"}"#, "/type"),
        (r#"{"properties":{"a":{"minimum":"x"}}}"#, "/properties/a/minimum"),
        (r#"{"properties":{"a":{"pattern":"(?=a)b"}}}"#, "/properties/a/pattern"),
        (r#"{"properties":{"a":{"format":"emial"}}}"#, "/properties/a/format"),
        (r#"{"$schema":"http://json-schema.org/draft-07/schema#"}"#, "/$schema"),
    ] {
        assert_eq!(check(json.as_bytes()).unwrap_err().path, path, "{json}");
    }
    let mistyped = check(br#"{"properties":{"title":{"type":"strng"}}}"#).unwrap_err().message;
    assert!(
        mistyped.starts_with(r#"unknown type "strng" for field "title""#)
            && mistyped.contains("string, "),
        "{mistyped}"
    );
    for foreign in [
        r#"{"$ref":"http://localhost:1/x"}"#,
        r#"{"$ref":"file:///etc/passwd"}"#,
        r##"{"$ref":"#/no"}"##,
    ] {
        assert!(check(foreign.as_bytes()).is_err(), "{foreign}");
    }
    schema(r#"{"$schema":"https://json-schema.org/draft/2020-12/schema"}"#);
}

#[test]
fn schema_formats_are_asserted_and_unknown_ones_refused() {
    let refused = |json: &str, fields: &str| found(&schema(json), fields);
    let format = |name: &str| format!(r#"{{"format":"{name}"}}"#);
    for known in FORMATS {
        assert_eq!(
            refused(&format(known), r#""%zz {(""#),
            [(String::new(), "format".to_owned())],
            "{known}"
        );
    }
    assert_eq!(refused(&format("idn-email"), r#""α@παρ.gr""#), []);
    assert_eq!(refused(&format("idn-hostname"), r#""実例.テスト""#), []);
    let mistyped = r#"{"format":"emial"}"#;
    let message = check(mistyped.as_bytes()).unwrap_err().message;
    assert!(
        message.starts_with(r#"unknown format "emial""#) && message.contains("email, "),
        "{message}"
    );
    // A field can be called `format`, and a stored schema with an unknown format still works.
    assert_eq!(refused(r#"{"properties":{"format":{"const":"emial"}}}"#, mistyped), []);
    let earlier =
        proto::Schema { json: mistyped.as_bytes().to_vec().into(), ..proto::Schema::default() };
    assert_eq!(found(&Schema::new(earlier), r#""x""#), []);
}

/// A naive validator would follow each of these references forever.
#[test]
fn schema_validation_ends_for_circular_references() {
    for json in [
        r##"{"$ref":"#"}"##,
        r##"{"allOf":[{"$ref":"#"}]}"##,
        r##"{"$dynamicAnchor":"x","allOf":[{"$dynamicRef":"#x"}]}"##,
        r##"{"anyOf":[{"$ref":"#/$defs/a"}],"$defs":{"a":{"not":{"$ref":"#/$defs/b"}},"b":{"allOf":[{"$ref":"#/$defs/a"}]}}}"##,
    ] {
        let _ = schema(json).all_violations(br#"{"a":{"b":[{}]}}"#);
    }
    let tree = schema(r##"{"properties":{"c":{"type":"array","items":{"$ref":"#"}}}}"##);
    assert_eq!(
        found(&tree, r#"{"c":[{"c":[{"c":1}]}]}"#),
        [("/c/0/c/0/c".to_owned(), "type".to_owned())]
    );
}

#[test]
fn schema_violations_are_bounded() {
    let schema = schema(r#"{"additionalProperties":{"type":"integer"}}"#);
    let long = "ä".repeat(5_000);
    let fields: Vec<String> = (0..100).map(|n| format!(r#""f{n}":"{long}""#)).collect();
    let violations = schema.all_violations(format!("{{{}}}", fields.join(",")).as_bytes()).unwrap();
    assert_eq!(violations.len(), 1, "the document is long");
    let short: Vec<String> = (0..100).map(|n| format!(r#""{n}":"x""#)).collect();
    let many = schema.all_violations(format!("{{{}}}", short.join(",")).as_bytes()).unwrap();
    assert_eq!(many.len(), VIOLATIONS_MAX);
    let long_name = schema.all_violations(format!(r#"{{"{long}":"x"}}"#).as_bytes()).unwrap();
    for violation in violations.iter().chain(&long_name) {
        let texts = [&violation.path, &violation.keyword, &violation.message];
        assert!(
            texts.iter().all(|text| text.chars().count() <= TEXT_CHARS_MAX + 1),
            "{violation:?}"
        );
    }
}

/// The paths and keywords of the violations of `document`, found within `steps_max`.
fn found_within(schema: &Value, document: &Value, steps_max: u64) -> Vec<(String, String)> {
    let (schema, meter) = (self::schema(&schema.to_string()), WorkMeter::with_limit(steps_max));
    let violations = schema.violations(document.to_string().as_bytes(), &meter).unwrap();
    violations.into_iter().map(|violation| (violation.path, violation.keyword)).collect()
}

/// Rich text: a node is one of several kinds, each of which holds further nodes.
fn rich_text(combinator: &str, kinds: &[&str]) -> Value {
    let children = json!({ "type": "array", "items": { "$ref": "#/$defs/node" } });
    let kind = |name| json!({ "properties": { "content": children, "type": { "const": name } } });
    let node = json!({ combinator: kinds.iter().map(kind).collect::<Vec<_>>() });
    json!({ "properties": { "body": { "$ref": "#/$defs/node" } }, "$defs": { "node": node } })
}

#[test]
fn recursive_alternatives_take_linear_work() {
    let nested = |leaf: &str| {
        let wrap = |node, _| json!({ "type": "list", "content": [node] });
        json!({ "body": (0..30).fold(json!({ "type": leaf }), wrap) })
    };
    for combinator in ["oneOf", "anyOf"] {
        for kinds in [&["item", "list"][..], &["paragraph", "item", "list"]] {
            let schema = rich_text(combinator, kinds);
            assert_eq!(found_within(&schema, &nested("item"), 500_000), []);
            assert_eq!(
                found_within(&schema, &nested("heading"), 500_000),
                [("/body".to_owned(), combinator.to_owned())]
            );
        }
    }
}

/// A schema for the field `n` that reaches `leaf` on 2^60 paths.
fn branching(leaf: Value, reference: impl Fn(usize) -> Value) -> Value {
    let level = |at: usize| {
        let next = [reference(at + 1), reference(at + 1)];
        let mut level = if at == 60 { leaf.clone() } else { json!({ "allOf": next }) };
        level["$anchor"] = format!("level{at}").into();
        (at.to_string(), level)
    };
    let levels: serde_json::Map<_, _> = (0..=60).map(level).collect();
    json!({ "properties": { "n": reference(0) }, "$defs": levels })
}

#[test]
fn branching_references_take_linear_work() {
    let by_pointer = |at| json!({ "$ref": format!("#/$defs/{at}") });
    let by_anchor = |at| json!({ "$dynamicRef": format!("#level{at}") });
    let leaf = json!({ "items": { "type": "integer" } });
    let mut with_id = branching(leaf.clone(), by_pointer);
    with_id["$id"] = "https://example.com/schema".into();
    for schema in [branching(leaf.clone(), by_pointer), branching(leaf, by_anchor), with_id] {
        assert_eq!(found_within(&schema, &json!({ "n": [1] }), 500_000), []);
        assert_eq!(
            found_within(&schema, &json!({ "n": [1, "x"] }), 500_000),
            [("/n/1".to_owned(), "type".to_owned())]
        );
    }
    // No keyword ever looks at the value.
    assert_eq!(found_within(&branching(json!({}), by_pointer), &json!({ "n": 1 }), 500_000), []);
    let mut names = branching(json!({ "maxLength": 1 }), by_pointer);
    names["propertyNames"] = by_pointer(0);
    assert_eq!(found_within(&names, &json!({ "a": 1, "b": 1 }), 500_000), []);
    assert_eq!(found_within(&names, &json!({ "a": 1, "bb": 1 }), 500_000).len(), 1);
}

#[test]
fn validation_stops_at_its_budget() {
    let branches: Vec<Value> = (0..200).map(|n| json!({ "minimum": 1_000 - n })).collect();
    let schema = schema(&json!({ "items": { "anyOf": branches } }).to_string());
    let document = json!(vec![801; 1_000]).to_string();
    assert_eq!(schema.all_violations(document.as_bytes()), Ok(Vec::new()));
    let meter = WorkMeter::with_limit(100_000);
    let stopped = schema.violations(document.as_bytes(), &meter);
    assert_eq!(stopped, Err(ValidationFailure::TooExpensive));
    assert!(meter.spent() < 101_000, "{}", meter.spent());
}

fn random_letters(count: usize) -> String {
    let mut random = SeededRandom::new(1);
    (0..count).map(|_| *random.one_of(&['a', 'b'])).collect()
}

#[test]
fn patterns_stop_at_the_budget() {
    let (pattern, text) = ("a[ab]{900}c", random_letters(20_000));
    for (definition, document) in [
        (json!({ "properties": { "n": { "pattern": pattern } } }), json!({ "n": text })),
        (json!({ "propertyNames": { "pattern": pattern } }), json!({ &text: 1 })),
        (json!({ "patternProperties": { pattern: { "type": "null" } } }), json!({ &text: 1 })),
        (
            json!({ "patternProperties": { pattern: {} }, "additionalProperties": false }),
            json!({ &text: 1 }),
        ),
        (
            json!({ "patternProperties": { pattern: {} }, "unevaluatedProperties": false }),
            json!({ &text: 1 }),
        ),
    ] {
        let (schema, meter) = (schema(&definition.to_string()), WorkMeter::with_limit(1_000_000));
        let stopped = schema.violations(document.to_string().as_bytes(), &meter);
        assert_eq!(stopped, Err(ValidationFailure::TooExpensive), "{definition}");
        assert!(meter.spent() < 1_010_000, "{definition}: {}", meter.spent());
    }
}

/// At 50 work units per byte, a write of 8 MiB fits the work limit.
#[test]
fn name_patterns_fit_the_budget_of_a_large_document() {
    let patterns: serde_json::Map<_, _> =
        (0..6).map(|n| (format!("[a-z]+_group{n}(_[0-9]+)?$"), json!({ "minimum": 0 }))).collect();
    let definition = json!({ "patternProperties": patterns });
    let document: serde_json::Map<_, _> =
        (0..2_000).map(|n| (format!("some_long_field_name_{n}"), json!(n))).collect();
    let document = Value::from(document);
    assert_eq!(found_within(&definition, &document, 50 * document.to_string().len() as u64), []);
}

/// At 50 work units per byte, a write of 8 MiB fits the work limit.
#[test]
fn ordinary_patterns_have_a_low_and_constant_cost() {
    let text = random_letters(4_000);
    for pattern in [
        "^[a-z]+$",
        "^.{1,5000}$",
        r"^(.|\n){0,300}[ab]*$",
        r"^\p{L}[\p{L} '-]*$",
        "[a-z]{1,100}(x|$)",
        "^(?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
        r"\b[a-z]+\b",
    ] {
        let schema = schema(&json!({ "pattern": pattern }).to_string());
        let [first, second] = [(); 2].map(|()| {
            let meter = WorkMeter::with_limit(50 * text.len() as u64);
            assert!(
                schema.is_satisfied_by(json!(text).to_string().as_bytes(), &meter),
                "{pattern}"
            );
            meter.spent()
        });
        assert_eq!(first, second, "{pattern}");
    }
}

#[test]
fn patterns_match_and_report_as_in_the_jsonschema_crate() {
    let atoms = [
        "a", "b", "ä", "ab", ".", r"\b", r"\B", "^", "$", r"\w", r"\W", r"\s", r"\S", r"\d",
        "[^a]", "(a|ä )", "(|b)", r"\p{L}", "[a-c1]", r"\n",
    ];
    let letters =
        ["a", "b", "ä", " ", "\n", "\r", "1", "٣", "\u{a0}", "\u{2028}", "\u{feff}", "😀"];
    let mut verdicts = [0; 2];
    for seed in seeds(1_000) {
        let mut random = SeededRandom::new(seed);
        let (start, end) = (*random.one_of(&["", "^"]), *random.one_of(&["", "$"]));
        let parts = *random.one_of(&[1, 2, 3]);
        let part = |_| {
            let atom = *random.one_of(&atoms);
            format!("{atom}{}", random.one_of(&["", "", "", "*", "+", "?", "{2}", "{1,3}"]))
        };
        let pattern = format!("{start}{}{end}", (0..parts).map(part).collect::<String>());
        let definition = json!({ "type": "string", "pattern": pattern });
        let built =
            jsonschema::options().with_pattern_options(pattern_options()).build(&definition);
        assert_eq!(check(definition.to_string().as_bytes()).is_ok(), built.is_ok(), "{pattern}");
        let Ok(oracle) = built else { continue };
        let ours = schema(&definition.to_string());
        for length in [0, 1, 1, 2, 2, 3, 4, 6] {
            let text = json!((0..length).map(|_| *random.one_of(&letters)).collect::<String>());
            let expected = oracle.iter_errors(&text).map(|error| Violation {
                path: String::new(),
                keyword: "pattern".to_owned(),
                message: error.to_string(),
                reason: None,
            });
            let expected: Vec<_> = expected.collect();
            verdicts[expected.len()] += 1;
            assert_eq!(ours.all_violations(text.to_string().as_bytes()), Ok(expected), "{pattern}");
        }
    }
    assert!(verdicts.iter().all(|count| *count > 100), "{verdicts:?}");
    // A long document takes another path, which reports only the first violation.
    let schema = schema(r#"{"properties":{"n":{"pattern":"^[ab]+c"}}}"#);
    let document = json!({ "n": random_letters(2 * LISTED_BYTES_MAX) }).to_string();
    assert_eq!(found(&schema, &document), [("/n".to_owned(), "pattern".to_owned())]);
}
