//! What a statement exchanges besides its result: notifications, notices and the data of `COPY`.

use std::io::Cursor;
use std::pin::pin;

use anyhow::{Context, Result, ensure};
use futures::{SinkExt, StreamExt};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_postgres::types::Type;
use tokio_postgres::{AsyncMessage, Client, NoTls};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{WebSocketStream, client_async};

use super::{OK, SOON, expect, start_cluster};

/// A connection that listens to `jobs`, and the payloads and notices that it receives.
pub(super) async fn listen(url: &str) -> Result<(Client, mpsc::Receiver<String>)> {
    let (client, mut connection) = tokio_postgres::connect(url, NoTls).await?;
    let (sender, payloads) = mpsc::channel(16);
    tokio::spawn(async move {
        while let Some(Ok(message)) = std::future::poll_fn(|it| connection.poll_message(it)).await {
            let text = match message {
                AsyncMessage::Notification(notification) => notification.payload().to_owned(),
                AsyncMessage::Notice(notice) => notice.message().to_owned(),
                _ => continue,
            };
            sender.send(text).await.unwrap();
        }
    });
    expect(&client, "listen jobs", OK).await?;
    Ok((client, payloads))
}

async fn expect_message(messages: &mut mpsc::Receiver<String>, expected: &str) -> Result<()> {
    let message = timeout(SOON, messages.recv()).await?;
    ensure!(message.as_deref() == Some(expected), "expected {expected}, saw {message:?}");
    Ok(())
}

#[tokio::test]
async fn policies_send_messages_for_the_rows_that_reach_them() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let (listener, mut messages) = listen(&login.url(cluster.node(1))).await?;
    let definitions = "create function report(note text) returns bool language plpgsql as $$ begin
          begin perform pg_notify('jobs', 'undone'); raise 'x'; exception when others then end;
          raise notice 'saw %', note; perform pg_notify('jobs', note); return true; end $$;
        create table watched (id text primary key);
        alter table watched enable row level security;
        create policy watch on watched using (report('read')) with check (report(id))";
    login.connect(cluster.node(1)).await?.batch_execute(definitions).await?;
    let anonymous = cluster.client(1).with_token(None);
    anonymous.get("/rest/v1/watched").await?.ok()?;
    anonymous.post("/rest/v1/watched", &serde_json::json!({ "id": "posted" })).await?.ok()?;
    expect_message(&mut messages, "posted").await?;
    anonymous.get("/rest/v1/watched").await?.ok()?;
    expect_message(&mut messages, "read").await?;

    listener.batch_execute("set role anon").await?;
    for (script, expected) in [
        ("select id from watched", &["saw read", "read"][..]),
        ("begin; insert into watched values ('lost'); rollback", &["saw lost"]),
        ("insert into watched values ('kept')", &["saw kept", "kept"]),
    ] {
        listener.batch_execute(script).await?;
        for message in expected {
            expect_message(&mut messages, message).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn reads_notify_and_failed_statements_keep_their_notices() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let sender = login.connect(cluster.node(1)).await?;
    let definition = "create function announce(note text) returns int language plpgsql as $$ begin
        begin perform pg_notify('jobs', 'undone'); raise 'x'; exception when others then null; end;
        perform pg_notify('jobs', note); return 1; end $$";
    expect(&sender, definition, OK).await?;
    let (listener, mut messages) = listen(&login.url(cluster.node(1))).await?;
    cluster.client(1).get("/rest/v1/rpc/announce?note=request").await?.ok()?;
    expect_message(&mut messages, "request").await?;
    expect(&sender, "begin; select announce('rolled back'); rollback", "1").await?;
    expect(&sender, "begin read only; select announce('read'); commit", "1").await?;
    expect_message(&mut messages, "read").await?;
    // The failing block is a read, a single write, or a later statement of a transaction.
    for (place, script) in [
        ("local", "do $$ begin raise notice 'local'; raise 'x'; end $$"),
        ("alone", "do $$ begin delete from test; raise notice 'alone'; raise 'x'; end $$"),
        ("step", "delete from test; do $$ begin raise notice 'step'; raise 'x'; end $$"),
    ] {
        expect(&listener, script, "P0001").await?;
        expect_message(&mut messages, place).await?;
    }
    Ok(())
}

#[tokio::test]
async fn results_that_can_differ_from_postgres_have_a_warning() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let (client, mut messages) = listen(&login.url(cluster.node(1))).await?;
    for (statement, expected) in [
        ("do $$ begin perform http_get(''); exception when others then null; end $$", "http_get"),
        (
            "declare queue cursor for select id from generate_series(1, 2) g,
               lateral (select id from test where id >= g order by id for update) t; fetch queue",
            "unfetched rows",
        ),
        // A loop that runs to its end has no warning before its own notice.
        (
            "do $$ declare r record; begin for r in select id from generate_series(1, 20) g,
               lateral (select id from test where id <= g order by id for update) t
               loop null; end loop; raise notice 'finished'; end $$",
            "finished",
        ),
    ] {
        client.batch_execute(&format!("begin; {statement}; rollback")).await?;
        let message = timeout(SOON, messages.recv()).await?.unwrap_or_default();
        ensure!(message.contains(expected), "{statement}: {message}");
    }
    Ok(())
}

#[tokio::test]
async fn a_large_copy_is_one_statement() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let definitions =
        "create table parts (id int primary key, whole int references parts, note text);
        create function tally() returns trigger language plpgsql as $$
          begin update test set value = value + 1; return null; end $$;
        create trigger tally after insert on parts execute function tally()";
    expect(&client, definitions, OK).await?;
    let mut sink = pin!(client.copy_in::<_, Cursor<String>>("copy parts from stdin").await?);
    let note = "x".repeat(10_000);
    // Each row references the last one, so the foreign key holds only at the end.
    for id in 1..=500 {
        sink.send(Cursor::new(format!("{id}\t500\t{note}\n"))).await?;
    }
    ensure!(sink.finish().await? == 500);
    // The statement trigger has fired once, on a value that started at 10.
    expect(&client, "select value from test where id = 1", "11").await
}

#[tokio::test]
async fn parameters_of_the_type_name_are_truncated() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "prepare declared (name) as select length($1)", OK).await?;
    expect(&client, "execute declared (repeat('a', 70))", "63").await?;
    expect(&client, "prepare inferred as select (repeat('a', 63)::name = $1)::int", OK).await?;
    expect(&client, "execute inferred (repeat('a', 70))", "1").await
}

#[tokio::test]
async fn parameter_types_decide_overloads_and_collations() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let definitions = "create domain code as text;
        create function precedes(name) returns bool language sql as $$select $1 < 'B'::text$$;
        create function pick(text) returns int language sql as 'select 1';
        create function pick(varchar) returns int language sql as 'select 2';
        create function pick(code) returns int language sql as 'select 3'";
    client.batch_execute(definitions).await?;
    for (types, expression, argument, expected) in [
        ("", "pick($1)", "a", "1"),
        ("(varchar)", "pick($1)", "a", "2"),
        ("(code)", "pick($1)", "a", "3"),
        ("", "'a'::text::name < any ($1)", "{B}", "0"),
        ("", "coalesce('a'::text::name, $1) < 'B'::text", "a", "0"),
        ("", "$1::name < 'B'::text", "a", "0"),
        ("(text)", "$1::name < 'B'::text", "a", "1"),
        ("", "case when false then $1 else 'a'::text::name end < 'B'::text", "a", "0"),
        ("", "nullif('B'::text::name, $1) > 'a'::text", "a", "0"),
        ("", "(select 'a'::text::name union select $1) < 'B'::text", "a", "0"),
        ("", "precedes($1)", "a", "0"),
        ("(text)", "precedes($1)", "a", "1"),
    ] {
        expect(&client, &format!("prepare tested {types} as select ({expression})::int"), OK)
            .await?;
        expect(&client, &format!("execute tested ('{argument}')"), expected).await?;
        client.batch_execute("deallocate tested").await?;
    }
    let typed = client.prepare_typed("select pick($1)", &[Type::VARCHAR]).await?;
    let picked: i32 = client.query_one(&typed, &[&"a"]).await?.get(0);
    ensure!(picked == 2, "expected the overload for varchar, saw {picked}");
    Ok(())
}

#[tokio::test]
async fn system_values_have_their_wire_types() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    client.batch_execute("create table stamps (id int primary key)").await?;
    for (query, expected) in [
        ("select xmin from stamps", Type::XID),
        ("select pg_current_xact_id()", Type::XID8),
        ("select nspacl from pg_namespace", Type::ACLITEM_ARRAY),
        ("select nspacl[1] from pg_namespace", Type::ACLITEM),
    ] {
        let statement = client.prepare(query).await?;
        let seen = statement.columns()[0].type_();
        ensure!(*seen == expected, "{query}: expected {expected}, saw {seen}");
    }
    Ok(())
}

#[tokio::test]
async fn an_xmin_from_before_its_commit_holds_on_all_nodes() -> Result<()> {
    let (cluster, login) = start_cluster(3).await?;
    let client = login.connect(cluster.node(1)).await?;
    let other = login.connect(cluster.node(2)).await?;
    client.batch_execute("create table stamps (id int primary key)").await?;
    client.batch_execute("create view versions as select id, xmin::text as v from stamps").await?;
    client.batch_execute("begin; insert into stamps values (1)").await?;
    let xmin: String = client.query_one("select xmin::text from stamps", &[]).await?.get(0);
    other.batch_execute("insert into stamps values (2)").await?;
    client.batch_execute("commit").await?;
    for node in 1..=3 {
        let reader = login.connect(cluster.node(node)).await?;
        expect(&reader, &format!("select id from stamps where xmin = '{xmin}'"), "1").await?;
        expect(&reader, &format!("select id from versions where v = '{xmin}'"), "1").await?;
    }
    Ok(())
}

#[tokio::test]
async fn an_expensive_rpc_returns_the_xmin_that_its_row_keeps() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    for statement in [
        "create table stamps (id int primary key, n bigint)",
        "create table amounts (id int primary key, n int)",
        "insert into stamps values (1, 0)",
        "insert into amounts select g, g from generate_series(1, 20000) g",
        "grant all on stamps, amounts to authenticated",
        "alter table stamps enable row level security",
        "alter table amounts enable row level security",
        "create policy everyone on stamps to authenticated using (true)",
        "create policy everyone on amounts to authenticated using (true)",
        "create function touch() returns text language sql as $$ update stamps
           set n = n + (select sum(a.n) from amounts a) where id = 1 returning xmin::text $$",
        "create function save(v text) returns bool language plpgsql as $$ declare c text;
           begin select xmin::text into c from stamps where id = 1; return c = v; end $$",
        "grant execute on function touch(), save(text) to authenticated",
    ] {
        client.batch_execute(statement).await?;
    }
    let anonymous = cluster.client(1).with_token(None);
    let account = serde_json::json!({ "email": "ann@example.com", "password": "a long password" });
    let session = anonymous.post("/auth/v1/signup", &account).await?.ok()?;
    let token = session.body["access_token"].as_str().context("no access token")?;
    let user = cluster.client(1).with_token(Some(token));

    let arguments = serde_json::json!({});
    let mut touching = pin!(user.post("/rest/v1/rpc/touch", &arguments));
    // Other writes take the revision that the request expects.
    let xmin = loop {
        tokio::select! {
            response = &mut touching => break response?.ok()?.body,
            written = client.batch_execute("update test set value = value + 1") => written?,
        }
    };
    let saved = user.post("/rest/v1/rpc/save", &serde_json::json!({ "v": xmin })).await?.ok()?;
    ensure!(saved.body == Value::Bool(true), "{xmin}");
    Ok(())
}

#[tokio::test]
async fn a_copied_name_keeps_its_collation() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    let query = "select word::name from unnest(array['B', 'a']) as word";
    expect(&client, &format!("create table stored_words as {query}"), OK).await?;
    expect(&client, "select word from stored_words order by word", "a B").await?;
    let function = format!(
        "create function copy_words() returns int language plpgsql as $$
         begin create temp table words as {query}; return 1; end $$"
    );
    expect(&client, &function, OK).await?;
    expect(&client, "select copy_words()", "1").await?;
    expect(&client, "select word from words order by word", "a B").await
}

#[tokio::test]
async fn file_policies_notify_in_storage_reads() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let (_listener, mut messages) = listen(&login.url(cluster.node(1))).await?;
    let service = cluster.client(1);
    service.post("/storage/v1/bucket", &serde_json::json!({ "name": "files" })).await?.ok()?;
    let definitions = "create function report(note text) returns bool language plpgsql as $$ begin
          perform pg_notify('jobs', note);
          if note = 'failing' then raise insufficient_privilege; end if;
          return note = 'shown'; end $$;
        create policy watch on storage.objects for select using (report(name))";
    login.connect(cluster.node(1)).await?.batch_execute(definitions).await?;
    let anonymous = cluster.client(1).with_token(None);
    for name in ["failing", "hidden", "shown"] {
        let path = format!("/storage/v1/object/files/{name}");
        service.post(&path, &serde_json::json!(1)).await?.ok()?;
        let response = anonymous.get(&path).await?;
        ensure!(response.status.is_success() == (name == "shown"), "{name}: {response}");
    }
    expect_message(&mut messages, "hidden").await?;
    expect_message(&mut messages, "shown").await?;

    let policy = "create policy accept on storage.objects for insert with check (true)";
    login.connect(cluster.node(1)).await?.batch_execute(policy).await?;
    let copy =
        serde_json::json!({ "bucketId": "files", "sourceKey": "shown", "destinationKey": "copy" });
    anonymous.post("/storage/v1/object/copy", &copy).await?.ok()?;
    expect_message(&mut messages, "shown").await
}

/// Returns the payload of the next realtime message with this `event`.
pub(super) async fn receive_event(
    socket: &mut WebSocketStream<TcpStream>,
    event: &str,
) -> Result<Value> {
    loop {
        let frame = timeout(SOON, socket.next()).await?.context("the socket has closed")??;
        let Message::Text(text) = frame else { continue };
        let mut message: Value = serde_json::from_str(text.as_str())?;
        if message["event"] == event {
            return Ok(message["payload"].take());
        }
    }
}

#[tokio::test]
async fn policies_notify_for_visible_and_hidden_realtime_changes() -> Result<()> {
    check_realtime_notifications("id=neq.other").await
}

#[tokio::test]
async fn policies_notify_for_hidden_changes_that_match_a_realtime_pattern() -> Result<()> {
    check_realtime_notifications("id=match.h.*n").await
}

/// Subscribes with `filter`, which matches the rows `hidden` and `shown` but not `other`, and
/// checks that the policy notifies only for those two.
async fn check_realtime_notifications(filter: &str) -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let (_listener, mut messages) = listen(&login.url(cluster.node(1))).await?;
    let owner = login.connect(cluster.node(1)).await?;
    let definitions = "create function report(note text) returns bool language plpgsql as $$ begin
          perform pg_notify('jobs', note); return note = 'shown'; end $$;
        create table watched (id text primary key);
        alter table watched enable row level security;
        create policy watch on watched for select using (report(id));
        alter publication supabase_realtime add table watched";
    owner.batch_execute(definitions).await?;

    let url = cluster.node(1).url();
    let host = url.trim_start_matches("http://");
    let endpoint = format!("ws://{host}/realtime/v1/websocket?vsn=1.0.0");
    let (mut socket, _) = client_async(endpoint, TcpStream::connect(host).await?).await?;
    let join = serde_json::json!({
        "topic": "realtime:app", "event": "phx_join", "ref": "1", "join_ref": "1",
        "payload": { "config": { "postgres_changes": [
            { "event": "INSERT", "schema": "public", "table": "watched", "filter": filter },
        ] } },
    });
    socket.send(Message::text(join.to_string())).await?;
    let subscribed = receive_event(&mut socket, "system").await?;
    ensure!(subscribed["status"] == "ok", "{subscribed}");

    // A row that the filter excludes never reaches the policy.
    owner.batch_execute("insert into watched values ('other')").await?;
    for id in ["hidden", "shown"] {
        owner.batch_execute(&format!("insert into watched values ('{id}')")).await?;
        expect_message(&mut messages, id).await?;
    }
    let change = receive_event(&mut socket, "postgres_changes").await?;
    ensure!(change["data"]["record"]["id"] == "shown", "{change}");
    Ok(())
}

#[tokio::test]
async fn copy_ignores_rules() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "create rule closed as on insert to test do instead nothing", OK).await?;
    let copy = "copy test (id, value) from stdin";
    let mut sink = pin!(client.copy_in::<_, Cursor<String>>(copy).await?);
    sink.send(Cursor::new("77\t5\n".to_owned())).await?;
    ensure!(sink.finish().await? == 1);
    expect(&client, "select value from test where id = 77", "5").await
}
