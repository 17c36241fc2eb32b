//! Realtime evaluates SQL predicates for each subscriber, against current documents.

use serde_json::json;

use super::sockets::{SocketServer, everything};
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_receive_the_changes_that_their_predicates_admit() {
    let served = SocketServer::start(ApiOptions::default()).await;
    let api = &served.api;
    api.run_sql(
        "create table seats (holder uuid primary key, team text);
         create table cards (id text primary key, team text);
         alter table cards enable row level security;
         create function sits_in(wanted text) returns boolean language plpgsql as $$
         begin perform 1 from seats where team = wanted and holder = auth.uid(); return found; end $$;
         create policy seated on cards using (sits_in(team));
         alter publication supabase_realtime add table cards",
    )
    .await;
    let mut clients = Vec::new();
    for team in ["red", "blue"] {
        let email = format!("{team}@example.com");
        let new = json!({ "email": email, "password": "correct horse", "email_confirm": true });
        let user = api.done("POST", "/auth/v1/admin/users", Some(KEY), &new).await;
        let id = user["id"].as_str().unwrap();
        api.run_sql(&format!("insert into seats values ('{id}', '{team}')")).await;
        let session = api.done("POST", "/auth/v1/token?grant_type=password", None, &new).await;
        let (mut client, mut join) = (served.client("").await, everything("cards"));
        join["access_token"] = session["access_token"].clone();
        assert_eq!(client.join("cards", join).await["status"], "ok");
        assert_eq!(client.event("system").await["status"], "ok");
        clients.push(client);
    }
    api.run_sql("insert into cards values ('a', 'red'), ('b', 'blue')").await;
    for (client, id) in clients.iter_mut().zip(["a", "b"]) {
        assert_eq!(client.event("postgres_changes").await["data"]["record"]["id"], id);
    }
    api.run_sql(
        "update seats set team = 'green' where team = 'red';
         insert into cards values ('c', 'red'), ('d', 'green')",
    )
    .await;
    assert_eq!(clients[0].event("postgres_changes").await["data"]["record"]["id"], "d");
    drop(clients);
    served.end().await;
}
