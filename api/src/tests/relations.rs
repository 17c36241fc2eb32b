//! Related rows in one answer, as supabase-js asks for them.

use serde_json::json;

use super::*;

impl TestApi {
    /// A shop: orders between people, comments on comments, and tags of orders.
    pub(super) async fn with_shop() -> Self {
        let api = Self::start().await;
        let refers =
            |field: &str, collection: &str| json!({ "field": field, "collection": collection });
        for (name, references) in [
            ("people", vec![]),
            ("orders", vec![refers("seller", "people"), refers("buyer", "people")]),
            ("addresses", vec![refers("person", "people")]),
            ("comments", vec![refers("parent", "comments"), refers("author", "people")]),
            ("tags", vec![]),
            ("order_tags", vec![refers("order", "orders"), refers("tag", "tags")]),
        ] {
            let collection = json!({ "name": name, "references": references });
            api.write(Method::POST, "/admin/collections", collection.to_string()).await;
        }
        let unique = r#"{"name":"person","fields":["person"],"unique":true}"#;
        api.write(Method::POST, "/admin/collections/addresses/indexes", unique).await;
        let ready = async {
            let path = "/admin/collections/addresses/indexes/person";
            while api.get(path).await.json()["state"] != "ready" {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, ready).await.expect("the index is built");
        for (name, rows) in [
            ("people", json!([{ "id": "ann", "age": 30 }, { "id": "bob", "age": 40 }])),
            (
                "orders",
                json!([
                    { "id": "o1", "seller": "ann", "buyer": "bob", "sum": 10, "city": "Oslo" },
                    { "id": "o2", "seller": "ann", "buyer": "ann", "sum": 5, "city": "Oslo" },
                    { "id": "o3", "seller": "bob", "sum": 1, "city": "Rome" },
                ]),
            ),
            ("addresses", json!([{ "id": "a1", "person": "ann", "street": "Main" }])),
            (
                "comments",
                json!([
                    { "id": "c1", "text": "one", "author": "ann" },
                    { "id": "c2", "text": "two", "parent": "c1", "author": "bob" },
                    { "id": "c3", "text": "three", "parent": "c1" },
                ]),
            ),
            ("tags", json!([{ "id": "new" }, { "id": "old" }])),
            (
                "order_tags",
                json!([
                    { "id": "1", "order": "o1", "tag": "new" },
                    { "id": "2", "order": "o1", "tag": "old" },
                    { "id": "3", "order": "o3", "tag": "old" },
                ]),
            ),
        ] {
            api.write(Method::POST, &format!("/api/{name}"), rows.to_string()).await;
        }
        api
    }

    /// Reads `path` below `/rest/v1` and expects these rows.
    pub(super) async fn expect_rows(&self, path: &str, expected: Value) {
        let answer = self.get(&format!("/rest/v1/{path}")).await;
        assert_eq!((answer.status.as_u16(), answer.json()), (200, expected), "{path}");
    }

    /// Reads `path` below `/rest/v1` and expects this refusal. Returns its body.
    pub(super) async fn expect_refusal(&self, path: &str, status: u16, code: &str) -> Value {
        let answer = self.get(&format!("/rest/v1/{path}")).await;
        let body = answer.json();
        assert_eq!((answer.status.as_u16(), &body["code"]), (status, &json!(code)), "{path}");
        body
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn relations_are_named_by_column_constraint_or_collection() {
    let api = TestApi::with_shop().await;
    let bob = json!({ "age": 40 });
    for (path, expected) in [
        ("orders?id=eq.o1&select=buyer(age)", json!([{ "buyer": bob }])),
        ("orders?id=eq.o1&select=to:orders_buyer_fkey(age)", json!([{ "to": bob }])),
        ("orders?id=eq.o1&select=to:people!orders_buyer_fkey(age)", json!([{ "to": bob }])),
        ("orders?id=eq.o1&select=to:people!buyer(age)", json!([{ "to": bob }])),
        (
            "people?id=eq.ann&select=sold:orders!seller(id),bought:orders_buyer_fkey(id)",
            json!([{ "sold": [{ "id": "o1" }, { "id": "o2" }], "bought": [{ "id": "o2" }] }]),
        ),
        (
            "orders?id=eq.o1&select=tags(id)",
            json!([{ "tags": [{ "id": "new" }, { "id": "old" }] }]),
        ),
        (
            "orders?id=eq.o1&select=tags!order_tags(id)",
            json!([{ "tags": [{ "id": "new" }, { "id": "old" }] }]),
        ),
        (
            "comments?id=eq.c1&select=replies:comments!parent(id,up:parent(text))",
            json!([{ "replies": [
                { "id": "c2", "up": { "text": "one" } },
                { "id": "c3", "up": { "text": "one" } },
            ] }]),
        ),
        (
            "comments?id=eq.c1&select=parent(id),replies:comments(id)",
            json!([{ "parent": null, "replies": [{ "id": "c2" }, { "id": "c3" }] }]),
        ),
        // A unique reference makes one row of a list.
        (
            "people?select=id,addresses(street)&order=id",
            json!([
                { "id": "ann", "addresses": { "street": "Main" } },
                { "id": "bob", "addresses": null },
            ]),
        ),
        (
            "people?select=id,...addresses(street)&order=id",
            json!([{ "id": "ann", "street": "Main" }, { "id": "bob", "street": null }]),
        ),
    ] {
        api.expect_rows(path, expected).await;
    }
    let ambiguous = api.expect_refusal("orders?select=people(age)", 300, "PGRST201").await;
    assert_eq!(
        ambiguous["details"][1],
        json!({
            "cardinality": "many-to-one",
            "embedding": "orders with people",
            "relationship": "orders_buyer_fkey using orders(buyer) and people(id)",
        })
    );
    let hint = ambiguous["hint"].as_str().unwrap();
    assert!(hint.contains("'people!orders_seller_fkey', 'people!orders_buyer_fkey'"), "{hint}");
    let unrelated = api.expect_refusal("people?select=order(id)", 400, "PGRST200").await;
    assert_eq!(unrelated["hint"], "Perhaps you meant 'orders' instead of 'order'.");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_are_ordered_by_rows_that_they_embed() {
    let api = TestApi::with_shop().await;
    for (path, expected) in [
        ("orders?select=id,buyer(age)&order=buyer(age)", "o2,o1,o3"),
        ("orders?select=id,buyer(age)&order=buyer(age).desc", "o3,o1,o2"),
        ("orders?select=id,to:buyer()&order=to(age)&offset=1&limit=1", "o1"),
        ("orders?select=id,seller(age)&order=seller(age).desc,sum", "o3,o2,o1"),
        // What is not embedded orders nothing.
        ("orders?select=id,buyer(age)&buyer.age=gt.30&order=buyer(age),id.desc", "o1,o3,o2"),
    ] {
        let rows = api.get(&format!("/rest/v1/{path}")).await.json();
        let ids = rows.as_array().into_iter().flatten().filter_map(|row| row["id"].as_str());
        assert_eq!(ids.collect::<Vec<_>>().join(","), expected, "{path}: {rows}");
    }
    api.expect_rows(
        "orders?select=buyer(age)&order=buyer(age)&limit=1",
        json!([{ "buyer": { "age": 30 } }]),
    )
    .await;
    api.expect_refusal("orders?order=buyer(age)", 400, "PGRST108").await;
    let list = "people?select=id,orders!seller(id)&order=orders(sum)";
    api.expect_refusal(list, 400, "PGRST118").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_orders_compare_moments() {
    let api = TestApi::start().await;
    let visits = json!({
        "name": "visits",
        "references": [{ "field": "next", "collection": "visits" }],
        "schema": { "properties": { "at": { "type": "string", "format": "date-time" } } },
    });
    api.write(Method::POST, "/admin/collections", visits.to_string()).await;
    let rows = json!([
        { "id": "a", "at": "2026-03-01T12:00:00+02:00" },
        { "id": "b", "at": "2026-03-01T11:00:00+00:00" },
        { "id": "c", "next": "b" },
        { "id": "d", "next": "a" },
    ]);
    api.write(Method::POST, "/api/visits", rows.to_string()).await;
    let expected = ["d", "c", "a", "b"].map(|id| json!({ "id": id }));
    api.expect_rows("visits?select=id,next()&order=next(at),at", json!(expected)).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_are_described_for_other_tools() {
    let api = TestApi::with_shop().await;
    let described = api.get("/rest/v1/").await.json();
    assert!(described["paths"]["/orders"]["get"].is_object(), "{described}");
    let columns = &described["definitions"]["orders"]["properties"];
    assert_eq!(columns["id"]["type"], "string");
    let seller = columns["seller"]["description"].as_str().unwrap();
    assert!(seller.contains("<fk table='people' column='id'/>"), "{seller}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn collections_without_columns_only_serve_conditions() {
    let api = TestApi::with_shop().await;
    for (path, expected) in [
        ("people?select=id,orders!seller()&order=id", json!([{ "id": "ann" }, { "id": "bob" }])),
        (
            "people?select=id,orders!seller()&orders.city=eq.Rome&orders=not.is.null",
            json!([{ "id": "bob" }]),
        ),
        ("people?select=id,orders!buyer()&orders=is.null", json!([])),
        ("orders?select=id,buyer()&buyer=is.null", json!([{ "id": "o3" }])),
        ("orders?select=buyer()&id=eq.o1", json!([{}])),
    ] {
        api.expect_rows(path, expected).await;
    }
    api.expect_refusal("people?select=id,towns()", 400, "PGRST200").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spread_lists_become_arrays() {
    let api = TestApi::with_shop().await;
    for (path, expected) in [
        (
            "people?select=id,...orders!seller(sums:sum,city)&order=id&orders.order=sum",
            json!([
                { "id": "ann", "sums": [5, 10], "city": ["Oslo", "Oslo"] },
                { "id": "bob", "sums": [1], "city": ["Rome"] },
            ]),
        ),
        (
            "orders?select=id,...tags(tags:id)&order=id",
            json!([
                { "id": "o1", "tags": ["new", "old"] },
                { "id": "o2", "tags": [] },
                { "id": "o3", "tags": ["old"] },
            ]),
        ),
        // What is nested keeps its own form, and null its place.
        (
            "people?id=eq.ann&select=...orders!seller(buyer(age),...tags(tags:id))",
            json!([{ "buyer": [{ "age": 40 }, { "age": 30 }], "tags": [["new", "old"], []] }]),
        ),
        (
            "comments?id=eq.c1&select=...comments!parent(text,...author(by:id))",
            json!([{ "text": ["two", "three"], "by": ["bob", null] }]),
        ),
    ] {
        api.expect_rows(path, expected).await;
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aggregates_are_counted_with_as_many_related_rows() {
    let api = TestApi::with_shop().await;
    // More than half of what one answer may embed.
    let orders = Value::from(vec![json!({ "buyer": "ann" }); 1_000]).to_string();
    let form = [("content-type", "application/json")];
    for _ in 0..11 {
        let answer = api.send(Method::POST, "/rest/v1/orders", &form, orders.clone()).await;
        assert!(answer.status.is_success(), "{answer:?}");
    }
    let path = "/rest/v1/people?select=count(),orders!buyer!inner()";
    let answer = api.send(Method::GET, path, &[("prefer", "count=exact")], "").await;
    assert_eq!(answer.json(), json!([{ "count": 2 }]));
    assert_eq!(answer.header("content-range"), "0-0/2");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn means_are_of_numbers_only() {
    let api = TestApi::start().await;
    api.create("mixed").await;
    for n in [json!(2), json!(4), json!("many"), Value::Null] {
        api.done("POST", "/api/mixed", Some(KEY), &json!({ "n": n })).await;
    }
    let path = "mixed?select=n.avg()::int,n.sum(),n.count()";
    api.expect_rows(path, json!([{ "avg": 3, "sum": 6, "count": 3 }])).await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn aggregates_sum_up_rows_and_what_they_embed() {
    let api = TestApi::with_shop().await;
    for (path, expected) in [
        ("orders?select=count", json!([{ "count": 3 }])),
        ("orders?select=n:count()&city=eq.Oslo", json!([{ "n": 2 }])),
        ("orders?select=count()&city=eq.Paris", json!([{ "count": 0 }])),
        ("orders?select=count()&offset=1", json!([])),
        (
            "orders?select=sum.sum(),sum.avg()::int,least:sum.min(),sum.max(),buyer.count()",
            json!([{ "sum": 16, "avg": 5, "least": 1, "max": 10, "count": 2 }]),
        ),
        ("orders?select=sum.sum()&city=eq.Paris", json!([{ "sum": null }])),
        (
            "orders?select=city,total:sum.sum()&order=city.desc",
            json!([{ "city": "Rome", "total": 1 }, { "city": "Oslo", "total": 15 }]),
        ),
        ("orders?select=city,count()&order=city&limit=1", json!([{ "city": "Oslo", "count": 2 }])),
        ("orders?select=city,count()&order=city&offset=1", json!([{ "city": "Rome", "count": 1 }])),
        // Groups that show the same are one.
        (
            "orders?select=seller(age),sum.sum()&order=seller",
            json!([{ "seller": { "age": 30 }, "sum": 15 }, { "seller": { "age": 40 }, "sum": 1 }]),
        ),
        (
            "orders?select=city,...seller(age.sum(),sellers:count())&order=city",
            json!([
                { "city": "Oslo", "sum": 60, "sellers": 2 },
                { "city": "Rome", "sum": 40, "sellers": 1 },
            ]),
        ),
        (
            "people?select=id,orders!seller(city,sum.sum())&order=id&orders.order=city",
            json!([
                { "id": "ann", "orders": [{ "city": "Oslo", "sum": 15 }] },
                { "id": "bob", "orders": [{ "city": "Rome", "sum": 1 }] },
            ]),
        ),
        (
            "people?select=id,orders!buyer(count)&orders.city=eq.Oslo&order=id",
            json!([
                { "id": "ann", "orders": [{ "count": 1 }] },
                { "id": "bob", "orders": [{ "count": 1 }] },
            ]),
        ),
        (
            "orders?select=id,tags(count),buyer(count())&order=id",
            json!([
                { "id": "o1", "tags": [{ "count": 2 }], "buyer": { "count": 1 } },
                { "id": "o2", "tags": [{ "count": 0 }], "buyer": { "count": 1 } },
                { "id": "o3", "tags": [{ "count": 1 }], "buyer": { "count": 0 } },
            ]),
        ),
    ] {
        api.expect_rows(path, expected).await;
    }
    for (path, code) in [
        ("orders?select=city,count()&order=sum", "42803"),
        ("people?select=id,...orders!seller(count())", "PGRST127"),
        ("people?select=age.sum(),orders!seller(id)", "PGRST127"),
        ("orders?select=sum.median()", "PGRST100"),
        ("orders?select=*,count()", "42803"),
    ] {
        api.expect_refusal(path, 400, code).await;
    }
    let counted = [("prefer", "count=exact")];
    let answer = api.send(Method::GET, "/rest/v1/orders?select=city,count()", &counted, "").await;
    assert_eq!(answer.header("content-range"), "0-1/2");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nulls_are_stripped_at_any_depth() {
    let api = TestApi::with_shop().await;
    let path = "/rest/v1/comments?id=eq.c1&select=parent,replies:comments!parent(id,author(id))";
    let stripped = [("accept", "application/vnd.pgrst.array+json;nulls=stripped")];
    let answer = api.send(Method::GET, path, &stripped, "").await;
    let replies = json!([{ "id": "c2", "author": { "id": "bob" } }, { "id": "c3" }]);
    assert_eq!(answer.json(), json!([{ "replies": replies }]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn integer_columns_refer_to_integer_ids() {
    let api = TestApi::start().await;
    for collection in [
        json!({ "name": "lists", "ids": "integer" }),
        json!({
            "name": "items",
            "references": [{ "field": "list_id", "collection": "lists" }],
            "schema": {
                "additionalProperties": false,
                "properties": { "list_id": { "type": "integer" } },
            },
        }),
    ] {
        api.write(Method::POST, "/admin/collections", collection.to_string()).await;
    }
    api.write(Method::POST, "/rest/v1/lists", r#"[{"name":"a"},{"name":"b"}]"#).await;
    api.write(Method::POST, "/rest/v1/items", r#"{"id":"x","list_id":2}"#).await;
    api.expect_rows(
        "items?list_id=eq.2&select=id,list_id,lists(name)",
        json!([{ "id": "x", "list_id": 2, "lists": { "name": "b" } }]),
    )
    .await;
    let json = [("content-type", "application/json")];
    let refused =
        api.send(Method::POST, "/rest/v1/items", &json, r#"{"list_id":"many"}"#).await.json();
    assert_eq!(refused["code"], "23514", "{refused}");
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_can_refer_to_others() {
    let api = TestApi::with_shop().await;
    let profiles = r#"{"name":"profiles","references":[
        {"field":"id","collection":"people","on_delete":"cascade"}]}"#;
    api.write(Method::POST, "/admin/collections", profiles).await;
    api.write(Method::POST, "/api/profiles", r#"[{"id":"ann","city":"Oslo"}]"#).await;
    for (path, expected) in [
        (
            "people?select=id,profiles(city)&order=id",
            json!([{ "id": "ann", "profiles": { "city": "Oslo" } }, { "id": "bob", "profiles": null }]),
        ),
        ("profiles?select=city,people(age)", json!([{ "city": "Oslo", "people": { "age": 30 } }])),
        (
            "people?select=profiles!profiles_id_fkey!inner(id)",
            json!([{ "profiles": { "id": "ann" } }]),
        ),
    ] {
        api.expect_rows(path, expected).await;
    }
    let json = [("content-type", "application/json")];
    let stranger = api.send(Method::POST, "/rest/v1/profiles", &json, r#"{"id":"eve"}"#).await;
    assert_eq!((stranger.status.as_u16(), &stranger.json()["code"]), (409, &json!("23503")));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_can_have_another_name_in_rows() {
    let api = TestApi::with_shop().await;
    let profiles = r#"{"name":"profiles","id_name":"user_id","references":[
        {"field":"id","collection":"people","on_delete":"cascade"}]}"#;
    api.write(Method::POST, "/admin/collections", profiles).await;
    assert_eq!(api.get("/admin/collections/profiles").await.json()["id_name"], "user_id");
    let rows = "/rest/v1/profiles";
    api.write(Method::POST, rows, r#"{"user_id":"ann","city":"Rome"}"#).await;
    let merging = [("content-type", "application/json"), ("prefer", "resolution=merge-duplicates")];
    let body = r#"[{"user_id":"ann","city":"Oslo"},{"user_id":"bob","city":"Oslo"}]"#;
    let merged =
        api.send(Method::POST, &format!("{rows}?on_conflict=user_id"), &merging, body).await;
    assert_eq!(merged.status.as_u16(), 201, "{:?}", merged.json());
    let oslo = json!("Oslo");
    for (path, expected) in [
        ("profiles?user_id=eq.ann", json!([{ "user_id": "ann", "city": oslo }])),
        (
            "profiles?select=key:user_id,people(age)&order=user_id.desc&limit=1",
            json!([{ "key": "bob", "people": { "age": 40 } }]),
        ),
        (
            "people?select=profiles!profiles_user_id_fkey(*)&id=eq.ann",
            json!([{ "profiles": { "user_id": "ann", "city": oslo } }]),
        ),
        ("profiles?select=city,user_id.max()", json!([{ "city": oslo, "max": "bob" }])),
    ] {
        api.expect_rows(path, expected).await;
    }
    api.expect_refusal("profiles?id=eq.ann", 400, "42703").await;
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn integer_ids_go_on_from_a_number_that_an_admin_sets() {
    let api = TestApi::start().await;
    let path = "/admin/collections/lists";
    let lists = json!({ "name": "lists", "ids": "integer", "schema": { "required": ["name"] } });
    api.write(Method::POST, "/admin/collections", lists.to_string()).await;
    let insert = async || {
        let made = api.done("POST", "/api/lists", Some(KEY), &json!({ "name": "a" })).await;
        made["id"].as_str().unwrap().to_owned()
    };
    assert_eq!(insert().await, "0000000000000001");
    // The second one comes too late: counting never goes back.
    for next in [1_000, 10] {
        let changed = api.done("PATCH", path, Some(KEY), &json!({ "next_id": next })).await;
        assert_eq!(changed["validation"], "strict");
    }
    assert_eq!(insert().await, "0000000000001000");
    api.ask("PATCH", path, Some(KEY), r#"{"next_id":0}"#).await.refused(400, "invalid_parameter");
    api.create("notes").await;
    let refused = api.ask("PATCH", "/admin/collections/notes", Some(KEY), r#"{"next_id":5}"#).await;
    refused.refused(400, "invalid_parameter");
    api.end().await;
}
