//! Refusals in the words that apps of Supabase look for.

use serde_json::json;

use super::*;

const JSON: [(&str, &str); 1] = [("content-type", "application/json")];

#[tokio::test(flavor = "multi_thread")]
async fn refusals_name_constraints_as_postgresql_does() {
    let api = TestApi::with_shop().await;
    let cities = json!({ "name": "cities", "schema": {
        "required": ["name"], "additionalProperties": false,
        "properties": { "name": { "type": "string" }, "people": { "type": "integer" } },
    } });
    api.write(Method::POST, "/admin/collections", cities.to_string()).await;
    for (method, path, body, status, code, message, details) in [
        (
            Method::POST,
            "addresses",
            r#"{"person":"ann"}"#,
            409,
            "23505",
            r#"duplicate key value violates unique constraint "person""#,
            "Key (person)=(ann) already exists.",
        ),
        (
            Method::POST,
            "people",
            r#"[{"id":"eve"},{"id":"ann"}]"#,
            409,
            "23505",
            r#"duplicate key value violates unique constraint "people_pkey""#,
            "Key (id)=(ann) already exists.",
        ),
        (
            Method::POST,
            "orders",
            r#"{"seller":"eve"}"#,
            409,
            "23503",
            r#"insert or update on table "orders" violates foreign key constraint "orders_seller_fkey""#,
            r#"Key (seller)=(eve) is not present in table "people"."#,
        ),
        (
            Method::DELETE,
            "tags?id=eq.new",
            "",
            409,
            "23503",
            r#"update or delete on table "tags" violates foreign key constraint "order_tags_tag_fkey" on table "order_tags""#,
            r#"Key (id)=(new) is still referenced from table "order_tags"."#,
        ),
        (
            Method::POST,
            "cities",
            r#"{"people":5}"#,
            400,
            "23502",
            r#"null value in column "name" of relation "cities" violates not-null constraint"#,
            "",
        ),
        (
            Method::POST,
            "cities",
            r#"{"name":"Oslo","people":"many"}"#,
            400,
            "23514",
            r#"new row for relation "cities" violates check constraint "cities_people_check""#,
            "",
        ),
        (
            Method::POST,
            "cities",
            r#"{"name":"Oslo","mayor":"Ann"}"#,
            400,
            "PGRST204",
            "Could not find the 'mayor' column of 'cities' in the schema cache",
            "",
        ),
    ] {
        let answer = api.send(method, &format!("/rest/v1/{path}"), &JSON, body).await;
        let refused = answer.json();
        let found = (answer.status.as_u16(), refused["code"].as_str(), refused["message"].as_str());
        assert_eq!(found, (status, Some(code), Some(message)), "{path} {body}");
        assert!(details.is_empty() || refused["details"] == details, "{refused}");
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusals_suggest_names() {
    let api = TestApi::with_shop().await;
    let cities =
        r#"{"name":"cities","schema":{"additionalProperties":false,"properties":{"people":{}}}}"#;
    api.write(Method::POST, "/admin/collections", cities).await;
    for (path, status, code, hint) in [
        ("order", 404, "PGRST205", "Perhaps you meant the table 'public.orders'"),
        (
            "cities?select=peple",
            400,
            "42703",
            r#"Perhaps you meant to reference the column "cities.people"."#,
        ),
        (
            "people?orders.id=eq.1",
            400,
            "PGRST108",
            "Verify that 'orders' is included in the 'select' query parameter. For a path within a \
             column, use `data->city`.",
        ),
    ] {
        let refused = api.expect_refusal(path, status, code).await;
        assert_eq!(refused["hint"], hint, "{refused}");
    }
    let strangers = api.ask("GET", "/rest/v1/order", None, "").await;
    assert_eq!(strangers.json()["hint"], Value::Null);
    for (path, hidden) in [("cities?select=peple", "people"), ("orders?select=people(id)", "buyer")]
    {
        let refused = api.ask("GET", &format!("/rest/v1/{path}"), None, "").await.json();
        assert!(!refused.to_string().contains(hidden), "{refused}");
    }
    let other = [("accept-profile", "private")];
    let refused = api.send(Method::GET, "/rest/v1/people", &other, "").await.json();
    assert_eq!(
        (&refused["code"], &refused["message"]),
        (&json!("PGRST106"), &json!("Invalid schema: private"))
    );
    api.end().await;
}
