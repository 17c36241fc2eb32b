//! Users from elsewhere: they come with what they had, once, and stay as they are changed here.

use serde_json::{Value, json};

use super::{KEY, TestApi};

const IMPORT: &str = "/auth/v1/admin/users/import";
const PASSWORD: &str = "/auth/v1/token?grant_type=password";

#[tokio::test(flavor = "multi_thread")]
async fn users_are_imported_once_and_changes_here_stay() {
    let api = TestApi::start().await;
    let hash = bcrypt::hash("from elsewhere", 4).unwrap();
    let user = |id: &str, email: &str, name: &str| {
        json!({
            "id": id, "email": email, "email_confirmed_at": "2024-01-02T03:04:05Z",
            "created_at": "2023-01-02T03:04:05Z", "password_hash": hash,
            "user_metadata": { "name": name },
        })
    };
    let import = async |users: Value| -> Vec<String> {
        let answer = api.done("POST", IMPORT, Some(KEY), &json!({ "users": users })).await;
        let results = answer["results"].as_array().unwrap().iter();
        results.map(|result| result["result"].as_str().unwrap().to_owned()).collect()
    };
    let (ada, ben) = (user("u1", "ada@x.example", "Ada"), user("u2", "ben@x.example", "Ben"));
    let twin = user("u3", "Ada@x.example", "Ada");
    assert_eq!(import(json!([ada, ben, twin])).await, ["created", "created", "refused"]);

    let sign_in = json!({ "email": "ada@x.example", "password": "from elsewhere" });
    let session = api.done("POST", PASSWORD, None, &sign_in).await;
    assert_eq!(session["user"]["created_at"], "2023-01-02T03:04:05.000Z");
    assert_eq!(import(json!([ada, ben])).await, ["unchanged", "unchanged"]);

    // Users without an address, as two dumps of different days have them.
    let phone = |id: &str, phone: &str| json!({ "id": id, "phone": phone });
    let twice = json!([phone("p1", "47"), phone("p1", "47"), phone("p1", "48"), phone("p2", "47")]);
    assert_eq!(import(twice).await, ["created", "unchanged", "refused", "created"]);
    // One who cannot be written keeps no other out.
    let github =
        json!({ "provider": "github", "subject": "7", "data": { "a": "x".repeat(2 << 20) } });
    let large = json!({ "id": "p3", "identities": [github] });
    assert_eq!(import(json!([large, phone("p4", "49")])).await, ["refused", "created"]);

    let token = session["access_token"].as_str();
    api.done("POST", "/auth/v1/logout", token, &json!({})).await;

    // Ben has a new name here, and both have one elsewhere: signing in and out was no change.
    let change = json!({ "user_metadata": { "name": "Benjamin" } });
    api.done("PUT", "/auth/v1/admin/users/u2", Some(KEY), &change).await;
    let (ada, ben) = (user("u1", "ada@x.example", "Countess"), user("u2", "ben@x.example", "B"));
    assert_eq!(import(json!([ada, ben])).await, ["updated", "kept"]);
    let session = api.done("POST", PASSWORD, None, &sign_in).await;
    assert_eq!(session["user"]["user_metadata"]["name"], "Countess");

    api.done("DELETE", "/auth/v1/admin/users/u2", Some(KEY), &json!({})).await;
    let mut again = ben;
    again["imported_before"] = true.into();
    assert_eq!(import(json!([again])).await, ["deleted"]);
    // Of Ada an empty account is left.
    let keeps_id = json!({ "should_soft_delete": true });
    api.done("DELETE", "/auth/v1/admin/users/u1", Some(KEY), &keeps_id).await;
    assert_eq!(import(json!([ada])).await, ["deleted"]);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_byte_order_mark_decides_the_encoding_of_imported_users() {
    let api = TestApi::start().await;
    let user = json!({ "id": "u1", "email": "a@x.example", "user_metadata": { "name": "Åse" } });
    let text = json!({ "users": [user] }).to_string();
    let marked = format!("\u{feff}{text}");
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let bearer = format!("Bearer {KEY}");
    let headers = [("content-type", "application/json"), ("authorization", bearer.as_str())];

    let refused = api.send(http::Method::POST, IMPORT, &headers, utf16(&text)).await;
    assert_eq!(refused.status, 400, "{refused:?}");
    assert!(refused.json().to_string().contains("line 1 contains NUL bytes"), "{refused:?}");
    for (body, result) in [(utf16(&marked), "created"), (marked.into_bytes(), "unchanged")] {
        let response = api.send(http::Method::POST, IMPORT, &headers, body).await;
        assert_eq!(response.json()["results"][0]["result"], result, "{response:?}");
    }
    assert_eq!(api.get("/auth/v1/admin/users/u1").await.json()["user_metadata"]["name"], "Åse");
    api.end().await;
}
