//! Proptest strategies for sequences of operations. IDs, fields and values come from small sets, so
//! that operations often collide. A failing sequence shrinks to fewer and simpler operations.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};

use crate::op::{
    DocumentAction, DocumentOperation, DocumentPrecondition, IndexDefinition, ModelOperation,
};

/// Document IDs. Some are prefixes of others, to detect ambiguous key encodings.
pub const IDS: [&str; 5] = ["a", "ab", "b", "b!", "ü"];

/// Filters that operations and readers use.
pub const FILTERS: [&str; 10] = [
    "{}",
    r#"{"n":1}"#,
    r#"{"n":{"$gte":2}}"#,
    r#"{"m":{"$lt":2},"n":{"$exists":true}}"#,
    r#"{"$or":[{"m":null},{"s":"x"}]}"#,
    r#"{"n":{"$in":[1,2.5,null]}}"#,
    r#"{"m.k":{"$gt":0}}"#,
    r#"{"id":{"$in":["a","b!"]}}"#,
    r#"{"$not":{"s":{"$ne":"y"}}}"#,
    r#"{"n":{"$gt":1,"$lte":3}}"#,
];

/// Sequences of up to `length_max` operations. The first creates the main collection.
pub fn sequence(length_max: usize) -> impl Strategy<Value = Vec<ModelOperation>> {
    proptest::collection::vec(op(), 1..length_max).prop_map(|mut ops| {
        ops.insert(0, ModelOperation::Create("c".to_owned()));
        ops
    })
}

fn op() -> impl Strategy<Value = ModelOperation> {
    prop_oneof![
        12 => step(false).prop_map(ModelOperation::One),
        4 => (collection(), documents()).prop_map(|(name, documents)| ModelOperation::Insert(name, documents)),
        2 => (collection(), documents()).prop_map(|(name, documents)| ModelOperation::Upsert(name, documents)),
        4 => bulk(),
        5 => transaction(),
        2 => (collection(), index()).prop_map(|(name, index)| ModelOperation::CreateIndex(name, index)),
        1 => (collection(), index_name()).prop_map(|(name, index)| ModelOperation::DropIndex(name, index)),
        2 => (collection(), schema(), select(&["strict", "strict", "warn"][..]))
            .prop_map(|(name, schema, validation)| ModelOperation::SetSchema(name, schema, validation)),
        1 => collection().prop_map(ModelOperation::Create),
        1 => collection().prop_map(ModelOperation::Drop),
    ]
}

fn collection() -> impl Strategy<Value = String> {
    select(&["c", "c", "c", "c", "d"][..]).prop_map(str::to_owned)
}

fn id() -> impl Strategy<Value = String> {
    select(&IDS[..]).prop_map(str::to_owned)
}

/// Picks one of the JSON strings and parses it.
fn pick_json(texts: &'static [&'static str]) -> impl Strategy<Value = Value> {
    select(texts).prop_map(|text| serde_json::from_str(text).expect("the sample is valid JSON"))
}

fn value() -> impl Strategy<Value = Value> {
    pick_json(&[
        "1",
        "2",
        "3",
        "2.5",
        "null",
        r#""x""#,
        r#""y""#,
        "true",
        "[1,2]",
        "[]",
        r#"{"k":1}"#,
        r#"{"k":2}"#,
    ])
}

/// Fields of a document, or a merge patch.
fn fields() -> impl Strategy<Value = Value> {
    let field = || proptest::option::of(value());
    (field(), field(), field()).prop_map(|values| {
        let named = [("n", values.0), ("m", values.1), ("s", values.2)];
        named
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)))
            .collect::<serde_json::Map<_, _>>()
            .into()
    })
}

fn documents() -> impl Strategy<Value = Vec<(String, Value)>> {
    proptest::collection::vec((id(), fields()), 1..4)
}

/// An update with one or two operators, on paths that do not overlap.
fn update() -> impl Strategy<Value = Value> {
    let operator =
        || select(&["$set", "$unset", "$inc", "$min", "$max", "$push", "$pull", "$addToSet"][..]);
    let edit = |paths: &'static [&'static str]| {
        (operator(), select(paths), pick_json(&["1", "2", "-1", "0.5"]))
            .prop_map(|(operator, path, operand)| json!({ operator: { path: operand } }))
    };
    (edit(&["n", "s"]), proptest::option::of(edit(&["m", "m.k"]))).prop_map(
        |(mut first, second)| {
            for (operator, paths) in second.iter().filter_map(Value::as_object).flatten() {
                for (path, operand) in paths.as_object().into_iter().flatten() {
                    first[operator][path] = operand.clone();
                }
            }
            first
        },
    )
}

fn change() -> impl Strategy<Value = Value> {
    prop_oneof![fields(), update()]
}

fn filter() -> impl Strategy<Value = Value> {
    pick_json(&FILTERS)
}

/// An operation on one document, with an optional precondition.
fn step(in_transaction: bool) -> impl Strategy<Value = DocumentOperation> {
    let what = if in_transaction {
        prop_oneof![
            2 => fields().prop_map(DocumentAction::Insert),
            3 => fields().prop_map(DocumentAction::Put),
            4 => change().prop_map(DocumentAction::Patch),
            2 => change().prop_map(DocumentAction::PatchOrCreate),
            2 => Just(DocumentAction::Delete),
            2 => Just(DocumentAction::Get),
        ]
        .boxed()
    } else {
        prop_oneof![
            4 => fields().prop_map(DocumentAction::Put),
            5 => change().prop_map(DocumentAction::Patch),
            2 => change().prop_map(DocumentAction::PatchOrCreate),
            3 => Just(DocumentAction::Delete),
        ]
        .boxed()
    };
    let simple = prop_oneof![
        Just(DocumentPrecondition::Exists),
        Just(DocumentPrecondition::Absent),
        (0..4_u64).prop_map(DocumentPrecondition::Revision),
    ];
    let condition = match in_transaction {
        true => {
            prop_oneof![3 => simple, 1 => user_filter().prop_map(DocumentPrecondition::Matches)]
                .boxed()
        }
        false => simple.boxed(),
    };
    let condition = prop_oneof![3 => Just(None), 1 => condition.prop_map(Some)];
    (collection(), id(), condition, what).prop_map(|(collection, id, condition, what)| {
        DocumentOperation { collection, id, condition, action: what }
    })
}

/// A filter without system fields, because a document written in a transaction has no revision yet.
fn user_filter() -> impl Strategy<Value = Value> {
    pick_json(&[r#"{"n":1}"#, r#"{"n":{"$gte":2}}"#, r#"{"m":null}"#, r#"{"s":{"$exists":true}}"#])
}

fn transaction() -> impl Strategy<Value = ModelOperation> {
    (proptest::collection::vec(step(true), 1..5), proptest::option::weighted(0.3, 0..5_u64))
        .prop_map(|(steps, read_back)| ModelOperation::Transact(steps, read_back))
}

fn bulk() -> impl Strategy<Value = ModelOperation> {
    let max = proptest::option::weighted(0.3, 1..4_u64);
    (collection(), filter(), proptest::option::weighted(0.7, change()), max)
        .prop_map(|(name, filter, change, max)| ModelOperation::Bulk(name, filter, change, max))
}

fn index_name() -> impl Strategy<Value = String> {
    select(&["i", "j", "k"][..]).prop_map(str::to_owned)
}

fn index() -> impl Strategy<Value = IndexDefinition> {
    let fields = select(&["n", "n.desc,m", "s", "m,n.desc", "m.k,s"][..]);
    let filter =
        prop_oneof![3 => Just(None), 1 => pick_json(&[r#"{"n":{"$gte":1}}"#]).prop_map(Some)];
    (index_name(), fields, proptest::bool::weighted(0.3), filter).prop_map(
        |(name, fields, unique, filter)| IndexDefinition {
            name,
            fields: fields.split(',').map(str::to_owned).collect(),
            unique,
            filter,
        },
    )
}

fn schema() -> impl Strategy<Value = Option<Value>> {
    let schemas = pick_json(&[
        r#"{"required":["n"]}"#,
        r#"{"properties":{"n":{"type":"number"}}}"#,
        r#"{"properties":{"n":{"maximum":2},"s":{"type":"string"}}}"#,
    ]);
    prop_oneof![1 => Just(None), 2 => schemas.prop_map(Some)]
}
