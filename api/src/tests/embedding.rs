//! Embedded rows are what separate reads at the same revision give, to each caller.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, json};

use super::*;

/// How a collection leads to another one.
#[derive(Clone, Copy, Debug)]
enum ExpectedRelation {
    One(&'static str),
    Many(&'static str),
    Through(&'static str, &'static str),
}

const RELATIONS: [(&str, &str, ExpectedRelation); 9] = [
    ("posts", "people", ExpectedRelation::One("author_id")),
    ("posts", "comments", ExpectedRelation::Many("post_id")),
    ("posts", "tags", ExpectedRelation::Through("post_id", "tag_id")),
    ("comments", "posts", ExpectedRelation::One("post_id")),
    ("comments", "people", ExpectedRelation::One("author_id")),
    ("people", "posts", ExpectedRelation::Many("author_id")),
    ("people", "comments", ExpectedRelation::Many("author_id")),
    ("tags", "posts", ExpectedRelation::Through("tag_id", "post_id")),
    ("tags", "post_tags", ExpectedRelation::Many("tag_id")),
];

/// A collection that is embedded, with those within it.
#[derive(Debug)]
struct EmbedRequest {
    name: &'static str,
    relation: ExpectedRelation,
    inner: bool,
    counted: bool,
    /// All columns are selected, not only the id.
    whole: bool,
    /// The rows that are shown of each list, behind the first one.
    limit: Option<usize>,
    within: Vec<EmbedRequest>,
}

impl EmbedRequest {
    fn draw(dice: &mut StdRng, from: &str, depth: usize) -> Vec<Self> {
        let mut all = Vec::new();
        for (_, name, relation) in RELATIONS.iter().filter(|(collection, ..)| *collection == from) {
            if dice.random_range(0..depth + 2) == 0 {
                let counted =
                    !matches!(relation, ExpectedRelation::One(_)) && dice.random_range(0..4) == 0;
                let within = if depth < 3 && !counted {
                    Self::draw(dice, name, depth + 1)
                } else {
                    Vec::new()
                };
                let (inner, whole) = (dice.random_range(0..4) == 0, dice.random_bool(0.5));
                let is_list = !counted && !matches!(relation, ExpectedRelation::One(_));
                let limit =
                    (is_list && dice.random_range(0..4) == 0).then(|| dice.random_range(0..3));
                all.push(Self { name, relation: *relation, inner, counted, whole, limit, within });
            }
        }
        all
    }

    /// The limits of all lists, as parameters of the URL.
    fn limits(all: &[Self], place: &str) -> String {
        let of_each = all.iter().map(|wanted| {
            let place = format!("{place}{}.", wanted.name);
            let own = wanted
                .limit
                .map(|limit| format!("&{place}limit={limit}&{place}offset=1"))
                .unwrap_or_default();
            own + &Self::limits(&wanted.within, &place)
        });
        of_each.collect()
    }

    fn select(all: &[Self], whole: bool) -> String {
        let embedded = all.iter().map(|wanted| {
            let inner = if wanted.inner { "!inner" } else { "" };
            let within = if wanted.counted {
                "count".to_owned()
            } else {
                Self::select(&wanted.within, wanted.whole)
            };
            format!(",{}{inner}({within})", wanted.name)
        });
        format!("{}{}", if whole { "*" } else { "id" }, embedded.collect::<String>())
    }
}

/// All rows that a caller sees, by collection.
type VisibleRows = std::collections::BTreeMap<&'static str, Vec<Value>>;

/// `row` as it is selected with `all` embedded; `None` if an inner join leaves it out.
fn joined(seen: &VisibleRows, row: &Value, all: &[EmbedRequest], whole: bool) -> Option<Value> {
    let mut members = match row {
        Value::Object(members) if whole => members.clone(),
        _ => Map::from_iter([("id".to_owned(), row["id"].clone())]),
    };
    for wanted in all {
        let is_related = |other: &&Value| match wanted.relation {
            ExpectedRelation::One(column) => row[column] == other["id"],
            ExpectedRelation::Many(column) => other[column] == row["id"],
            ExpectedRelation::Through(near, far) => seen["post_tags"]
                .iter()
                .any(|link| link[near] == row["id"] && link[far] == other["id"]),
        };
        let others = seen[wanted.name].iter().filter(is_related);
        let others = others.filter_map(|other| joined(seen, other, &wanted.within, wanted.whole));
        let mut others: Vec<Value> = others.collect();
        if wanted.inner && others.is_empty() {
            return None;
        }
        if let Some(limit) = wanted.limit {
            others = others.into_iter().skip(1).take(limit).collect();
        }
        let value = match wanted.relation {
            ExpectedRelation::One(_) => others.into_iter().next().unwrap_or_default(),
            _ if wanted.counted => json!([{ "count": others.len() }]),
            _ => Value::Array(others),
        };
        members.insert(wanted.name.to_owned(), value);
    }
    Some(Value::Object(members))
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_rows_equal_separate_reads() {
    let api = TestApi::start().await;
    let (ann, bob) = (
        api.sign_up("ann@x.example", "authenticated").await,
        api.sign_up("bob@x.example", "authenticated").await,
    );
    let refers =
        |field: &str, collection: &str| json!({ "field": field, "collection": collection });
    for (name, references) in [
        ("people", vec![]),
        ("tags", vec![]),
        ("posts", vec![refers("author_id", "people")]),
        ("comments", vec![refers("author_id", "people"), refers("post_id", "posts")]),
        ("post_tags", vec![refers("post_id", "posts"), refers("tag_id", "tags")]),
    ] {
        let settings = json!({
            "name": name, "references": references, "defaults": { "owner": "$auth.uid" },
            "client_history": true,
        });
        api.done("POST", "/admin/collections", Some(KEY), &settings).await;
        for policy in [
            json!({ "name": "own", "operation": "all", "roles": ["authenticated"], "using": { "owner": "$auth.uid" } }),
            json!({ "name": "open", "operation": "select", "roles": ["anon", "authenticated"], "using": { "open": true } }),
        ] {
            api.done("POST", &format!("/admin/collections/{name}/policies"), Some(KEY), &policy)
                .await;
        }
    }
    let mut dice = StdRng::seed_from_u64(34);
    for (name, columns, count) in [
        ("people", &[][..], 6),
        ("tags", &[], 5),
        ("posts", &[("author_id", "people", 6)], 15),
        ("comments", &[("author_id", "people", 6), ("post_id", "posts", 15)], 40),
        ("post_tags", &[("post_id", "posts", 15), ("tag_id", "tags", 5)], 25),
    ] {
        for who in [&ann, &bob] {
            let rows = (0..count).filter(|number| (number % 2 == 0) == (who == &ann)).map(|number| {
                let mut row = json!({ "id": format!("{name}{number:02}"), "open": dice.random_bool(0.4) });
                for (column, other, count) in columns {
                    if dice.random_bool(0.9) {
                        row[column] = json!(format!("{other}{:02}", dice.random_range(0..*count)));
                    }
                }
                row
            });
            let rows = Value::Array(rows.collect());
            api.done("POST", &format!("/rest/v1/{name}"), Some(who), &rows).await;
        }
    }
    let revision = api.get("/api/people").await.header("aerodb-revision").to_owned();
    // Later writes change nothing in what is read at the revision.
    api.done("DELETE", "/rest/v1/post_tags?id=gt.post_tags12", Some(KEY), &Value::Null).await;
    let read = async |who: Option<&str>, path: String| {
        let mut headers = vec![("aerodb-as-of".to_owned(), revision.clone())];
        headers.extend(who.map(|who| ("authorization".to_owned(), format!("Bearer {who}"))));
        let mut request = Request::builder().uri(path.as_str());
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let answer = api.service.answer(request.body(Body::empty()).unwrap()).await;
        let status = answer.status();
        let body = axum::body::to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await.unwrap();
        assert_eq!(status, 200, "{path}: {}", String::from_utf8_lossy(&body));
        serde_json::from_slice::<Value>(&body).unwrap()
    };
    let mut embedded = 0;
    for who in [None, Some(&*ann), Some(&*bob), Some(KEY)] {
        let mut seen = VisibleRows::new();
        for name in ["people", "tags", "posts", "comments", "post_tags"] {
            let rows = read(who, format!("/rest/v1/{name}")).await;
            seen.insert(name, rows.as_array().unwrap().clone());
        }
        for _ in 0..60 {
            let from = ["people", "tags", "posts", "comments"][dice.random_range(0..4)];
            let wanted = EmbedRequest::draw(&mut dice, from, 0);
            let whole = dice.random_bool(0.5);
            let limits = EmbedRequest::limits(&wanted, "");
            let path =
                format!("/rest/v1/{from}?select={}{limits}", EmbedRequest::select(&wanted, whole));
            let expected = seen[from].iter().filter_map(|row| joined(&seen, row, &wanted, whole));
            let expected: Vec<Value> = expected.collect();
            assert_eq!(read(who, path.clone()).await, Value::Array(expected), "{path} for {who:?}");
            embedded += wanted.len();
        }
    }
    assert!(embedded > 100, "few rows had others embedded: {embedded}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aliases_sort_keys_and_patterns_of_embedded_rows_are_limited() {
    let api = TestApi::start().await;
    let references = json!([{ "field": "post_id", "collection": "posts" }]);
    for settings in
        [json!({ "name": "posts" }), json!({ "name": "comments", "references": references })]
    {
        api.done("POST", "/admin/collections", Some(KEY), &settings).await;
    }
    api.done("POST", "/rest/v1/posts", Some(KEY), &json!({ "id": "p" })).await;
    let comments = Value::Array(vec![json!({ "post_id": "p" }); 1_000]);
    for _ in 0..5 {
        api.done("POST", "/rest/v1/comments", Some(KEY), &comments).await;
    }
    let read_refusal = async |query: String| {
        let request = Request::builder().uri(format!("/rest/v1/posts?{query}"));
        let request = request.header("authorization", format!("Bearer {KEY}"));
        let response = api.service.answer(request.body(Body::empty()).unwrap()).await;
        assert_eq!(response.status(), 400);
        let body = axum::body::to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.unwrap();
        serde_json::from_slice::<Value>(&body).unwrap()
    };

    // 5,000 copies of the alias are 300 MB.
    let alias = "a".repeat(60_000);
    let refusal = read_refusal(format!("select=id,comments(id,{alias}:posts(id))")).await;
    assert_eq!(refusal["code"], "54000", "{refusal}");

    // The lookup for the first key would fail with another error, because it is a list.
    let order = ["comments(id)"; 9].join(",");
    let refusal = read_refusal(format!("select=id,comments(id)&order={order}")).await;
    let expected = aerodb_engine::order::Error::TooManyKeys.to_string();
    assert!(refusal.to_string().contains(&expected), "{refusal}");

    // Each pattern is within the limit of one filter.
    let pattern = "%5B%5Cx%7B20000%7D-%5Cx%7B10FFFF%7D%5D";
    let aliases: Vec<_> = (0..60).map(|n| format!("a{n}:comments(id)")).collect();
    let filters: String = (0..60).map(|n| format!("&a{n}.id=imatch.{pattern}")).collect();
    let refusal = read_refusal(format!("select=id,{}{filters}", aliases.join(","))).await;
    assert!(refusal.to_string().contains("too expensive to compile"), "{refusal}");
    api.end().await;
}
