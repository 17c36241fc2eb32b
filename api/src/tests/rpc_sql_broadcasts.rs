//! Broadcasts from SQL, received on a WebSocket.

use serde_json::json;

use super::sockets::SocketServer;
use super::*;
use aerodb_api_core::outbox;

const FUNCTIONS: &str = "
    create function announce(n int) returns void language plpgsql security definer as $$ begin
      perform realtime.send(jsonb_build_object('n', n), 'news', 'lobby', false);
      if n < 0 then raise exception 'negative'; end if;
    end $$;
    create function forge() returns void language sql
      as $$ select realtime.send('{}', 'news', 'lobby', false) $$;";

#[tokio::test(flavor = "multi_thread")]
async fn only_committed_messages_of_privileged_sql_are_broadcast() {
    let served = SocketServer::start(ApiOptions::default()).await;
    let api = &served.api;
    outbox::start(api.state.clone(), aerodb_api_realtime::outbox_jobs().into());
    api.load_rpc_script(FUNCTIONS).await;
    let mut client = served.client(KEY).await;
    assert_eq!(client.join("lobby", json!({ "config": {} })).await["status"], "ok");

    let failed = api.ask("POST", "/rest/v1/rpc/announce", None, r#"{"n":-1}"#).await;
    assert_eq!(failed.json()["code"], "P0001", "{failed:?}");
    let forged = api.ask("POST", "/rest/v1/rpc/forge", None, "{}").await;
    assert!(forged.status.is_success(), "{forged:?}");
    let queue = aerodb_engine::decide::SQL_OUTBOX.name;
    assert!(api.state.local().unwrap().system_collection(queue).is_none());

    api.done("POST", "/rest/v1/rpc/announce", None, &json!({ "n": 1 })).await;
    let message = client.event("broadcast").await;
    assert_eq!((&message["event"], &message["payload"]), (&json!("news"), &json!({ "n": 1 })));
    drop(client);
    served.end().await;
}
