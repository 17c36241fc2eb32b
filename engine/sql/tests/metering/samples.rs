//! Extreme values of every type.

use aerodb_sql::{JsonValue, SqlType, SqlValue, StructuredType};

/// The length of lists. Work that is quadratic in it takes far longer than the test allows.
const ITEMS: usize = 4_000;

/// Inputs for scalar types. Each type takes those that it can parse.
const SCALARS: &str = "0|1|-1|1000|32767|2147483647|-2147483648|9223372036854775807|0.5|1e38|1e308|\
    5e-324|1e999|1e-999|NaN|0001-01-01|9999-12-31 23:59:59.999999|infinity|00:00:00.000001|\
    178000000 years|ffff::/16|ff:ff:ff:ff:ff:ff|(1e308,5e-324)|(,)|[1,2147483647)|[1e-999,1e999]|\
    [0001-01-01,9999-01-01)|ffffffff-ffff-ffff-ffff-ffffffffffff|label999";

/// Words that select what a function does with its other arguments.
const OPTIONS: [&str; 9] =
    ["", "a", "g", "hex", "escape", "sha512", "english", "day", "Asia/Tokyo"];

fn repeat_item(open: &str, item: &str, close: &str) -> String {
    format!("{open}{}{close}", vec![item; ITEMS].join(","))
}

fn list_documents() -> Vec<String> {
    let members: Vec<_> = (0..ITEMS).map(|n| format!(r#""k{n}":null"#)).collect();
    let mut all = vec![
        "1e-999".to_owned(),
        format!("{{{}}}", members.join(",")),
        repeat_item(&"[".repeat(90), "null", &"]".repeat(90)),
        repeat_item(r#"{"a":["#, r#""""#, "]}"),
    ];
    all.extend(["0", "1e999", "{}"].map(|item| repeat_item("[", item, "]")));
    all
}

fn list_strings() -> Vec<String> {
    let mut all = Vec::from(OPTIONS.map(str::to_owned));
    all.extend(
        ["aaaaaaaa", "a b ", "ΐ\u{301}", "9", "%1$s", "\"\\\n", "DD"].map(|it| it.repeat(ITEMS)),
    );
    all.extend([
        (0..ITEMS).map(|n| format!("w{n} ")).collect(),
        format!("%{}b", "a".repeat(1_000)),
        "(?:[a-z ]{1,200}){1,40}[#0-9]".to_owned(),
        "a.*c|a".to_owned(),
        "(a?)".repeat(100),
        format!("[{}]", r"\w\W".repeat(200)),
        repeat_item("[", "1e999", "]"),
        repeat_item("{", "1e999", "}"),
    ]);
    all
}

pub(crate) fn list_samples(sql_type: &SqlType) -> Vec<SqlValue> {
    let inputs = match sql_type {
        SqlType::Array(element) => {
            let elements = list_samples(element);
            let (first, last) = (&elements[0], &elements[elements.len() - 1]);
            let mixed = elements.iter().cycle().take(ITEMS).cloned().collect();
            let lists = [vec![], vec![last.clone()], vec![first.clone(); ITEMS], mixed];
            return lists.map(SqlValue::array).into();
        }
        SqlType::Structured(StructuredType::TextQuery) => {
            let chain = |operand: &str, operator: &str| [operand; 100].join(operator);
            vec![chain("b", "&"), chain("w:*", "<->"), chain("a & b", "|")]
        }
        SqlType::Row(_) => {
            return vec![SqlValue::from_json(&JsonValue::object(Vec::new()), sql_type).unwrap()];
        }
        SqlType::Dynamic => return list_samples(&SqlType::Jsonb),
        SqlType::Json | SqlType::Jsonb => list_documents(),
        SqlType::Text | SqlType::Structured(StructuredType::TextVector) => list_strings(),
        SqlType::Bytea
        | SqlType::Citext
        | SqlType::Varchar(_)
        | SqlType::Structured(StructuredType::Char(_)) => {
            vec![String::new(), "İ".repeat(4 * ITEMS)]
        }
        SqlType::Structured(StructuredType::JsonPath) => {
            let paths = ["$.**.**", "$.**.keyvalue()", "$[*].string().datetime()", "$[*].double()"];
            paths.map(str::to_owned).into()
        }
        SqlType::Structured(StructuredType::Hstore) => {
            let pairs: Vec<_> = (0..ITEMS).map(|n| format!("k{n}=>v")).collect();
            vec![String::new(), pairs.join(",")]
        }
        SqlType::Structured(StructuredType::VaryingBits) => vec![String::new(), "10".repeat(ITEMS)],
        SqlType::Structured(StructuredType::LabelPath) => {
            vec![String::new(), "a.".repeat(ITEMS / 2) + "b", "a.".repeat(ITEMS) + "a"]
        }
        SqlType::Structured(StructuredType::LabelPattern) => {
            vec!["*".to_owned(), "*.a.".repeat(ITEMS) + "b", "a_b%@|".repeat(ITEMS) + "c{1,}"]
        }
        SqlType::Vector(_) => vec!["[0]".to_owned(), repeat_item("[", "1e38", "]")],
        _ => SCALARS.split('|').map(str::to_owned).collect(),
    };
    let samples: Vec<_> = inputs.iter().flat_map(|it| SqlValue::parse(it, sql_type)).collect();
    assert!(!samples.is_empty(), "add a sample of the type {sql_type}");
    samples
}
