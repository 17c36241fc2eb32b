//! Subscriptions to the change feed: each is told everything once, however slow it is and wherever
//! that comes from.

use aerodb_engine::view::{EventImages, FeedCursor, FeedEvent};
use axum::body::BodyDataStream;
use futures::{FutureExt, StreamExt};

use super::*;
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::feed::{ChangeBatch, Subscription, SubscriptionRequest};
use aerodb_api_http::error::{Code, Problem};

/// All changes of a collection, for the caller with the service key.
async fn wanted(api: &TestApi, name: &str) -> SubscriptionRequest {
    let mut headers = HeaderMap::new();
    headers.insert("apikey", KEY.parse().unwrap());
    let nowhere = http::Extensions::new();
    let admitting = aerodb_api_core::request::authenticate::authorize_request(
        &api.state,
        &headers,
        &nowhere,
        RouteAccess::default(),
    );
    let (_, caller) = admitting.await.unwrap();
    let view = api.state.local().unwrap();
    let collection = view.collection(name).expect("the collection is there");
    SubscriptionRequest {
        caller,
        collection,
        epoch: view.epoch(),
        filter: None,
        images: EventImages::Both,
        end: None,
        view: None,
    }
}

async fn subscribe(api: &TestApi, name: &str, since: u64) -> Subscription {
    api.state.feed().subscribe(wanted(api, name).await, since)
}

async fn next(subscription: &mut Subscription) -> Result<ChangeBatch, Problem> {
    let next = timeout(PATIENCE, subscription.next()).await.expect("there is a next part");
    next.map(|part| part.expect("the node does not stop"))
}

/// Takes parts until the document `id` has come.
async fn read_to(id: &str, subscription: &mut Subscription, seen: &mut Vec<FeedEvent>) {
    while seen.last().is_none_or(|change| change.id != id) {
        read_on(subscription, seen).await;
    }
}

async fn read_on(subscription: &mut Subscription, seen: &mut Vec<FeedEvent>) {
    let part = next(subscription).await.unwrap();
    seen.extend(part.changes.iter().map(|told| FeedEvent::clone(&told.change)));
}

/// How many parts subscriptions have read from there.
async fn reads(api: &TestApi, from: &str) -> u64 {
    let shown = String::from_utf8(api.get("/metrics").await.body.to_vec()).unwrap();
    let name = format!("aerodb_feed_reads_total{{from=\"{from}\"}} ");
    shown.lines().find_map(|line| line.strip_prefix(&*name)).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_gives_slow_and_fast_subscribers_equal_changes() {
    // Room in memory for a few changes only, and a single permit for reads from disk.
    let options = ApiOptions {
        feed_recent_bytes_max: 32 << 10,
        feed_batch_bytes_max: 2 << 10,
        feed_page_bytes_max: 4 << 10,
        feed_reads_running_max: 1,
        ..ApiOptions::default()
    };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    api.create("c").await;
    let (mut slow, mut slowly) = (subscribe(&api, "c", 0).await, Vec::new());
    let (mut fast, mut quickly) = (subscribe(&api, "c", 0).await, Vec::new());
    let reading = tokio::spawn(async move {
        read_to("end", &mut fast, &mut quickly).await;
        quickly
    });
    for n in 0..200 {
        // Up to three documents at one revision.
        let document = |m: u32| format!(r#"{{"id":"{n}-{m}","text":"{}"}}"#, "x".repeat(200));
        let documents: Vec<_> = (0..1 + n % 3).map(document).collect();
        api.write(Method::POST, "/api/c", format!("[{}]", documents.join(","))).await;
        if n % 20 == 0 {
            read_on(&mut slow, &mut slowly).await;
        }
    }
    api.write(Method::PUT, "/api/c/end", "{}").await;
    read_to("end", &mut slow, &mut slowly).await;
    let quickly = timeout(PATIENCE, reading).await.expect("it comes to the end").unwrap();

    let view = api.state.local().unwrap();
    let all =
        view.changes(&view.collection("c").unwrap(), 0, usize::MAX, usize::MAX).unwrap().items;
    assert!(slowly == all, "{} changes came of {}", slowly.len(), all.len());
    assert!(quickly == all, "{} changes came of {}", quickly.len(), all.len());
    let (disk, memory) = (reads(&api, "disk").await, reads(&api, "memory").await);
    assert!(disk > 5 && memory > 5, "{disk} from disk, {memory} from memory");
    drop((slow, view));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_subscribers_that_do_not_wait_delay_no_others() {
    let options = ApiOptions { feed_reads_running_max: 1, ..ApiOptions::default() };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    api.create("c").await;
    api.write(Method::PUT, "/api/c/a", "{}").await;
    let mut many = Vec::new();
    for _ in 0..100 {
        many.push(subscribe(&api, "c", 0).await);
    }
    // There is one place, so that most of them come into its queue.
    many.iter_mut().for_each(|subscription| drop(subscription.next().now_or_never()));
    read_to("a", &mut subscribe(&api, "c", 0).await, &mut Vec::new()).await;
    drop(many);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_does_not_wake_subscribers_of_unchanged_collections() {
    let api = TestApi::start().await;
    api.create("quiet").await;
    api.create("busy").await;
    let (mut quiet, mut busy) =
        (subscribe(&api, "quiet", 0).await, subscribe(&api, "busy", 0).await);
    for subscription in [&mut quiet, &mut busy] {
        // Earlier changes, and those during the start of the subscription.
        for _ in 0..2 {
            assert!(next(subscription).await.unwrap().changes.is_empty());
        }
    }
    let mut seen = Vec::new();
    let mut happens = async |id: &str| {
        api.write(Method::PUT, &format!("/api/busy/{id}"), "{}").await;
        read_to(id, &mut busy, &mut seen).await;
    };
    // The first look at the system's own collections wakes all subscribers: keys may have changed.
    happens("first").await;
    drop(quiet.next().now_or_never());
    let from_disk = reads(&api, "disk").await;
    for id in ["a", "b", "c"] {
        happens(id).await;
        assert!(quiet.next().now_or_never().is_none(), "it was woken by {id}");
    }
    assert_eq!(
        reads(&api, "disk").await,
        from_disk,
        "what is new is read once, and not by who follows"
    );
    api.write(Method::PUT, "/api/quiet/a", "{}").await;
    read_to("a", &mut quiet, &mut Vec::new()).await;
    drop((quiet, busy));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_subscriptions_end_with_their_key_epoch_or_collection() {
    let api = TestApi::start().await;
    api.create("c").await;
    let (mut good, mut seen) = (subscribe(&api, "c", 0).await, Vec::new());
    let mut since = 0;
    for _ in 0..2 {
        since = next(&mut good).await.unwrap().revision;
    }
    api.write(Method::PUT, "/api/c/a", "{}").await;
    read_to("a", &mut good, &mut seen).await;

    // Changes after `since` are in memory now. Only callers that may read them on disk get them.
    for since in [0, since] {
        let check = async |wanted: SubscriptionRequest, expected: Code| {
            let mut subscription = api.state.feed().subscribe(wanted, since);
            let code = next(&mut subscription).await.err().map(|problem| problem.code());
            assert_eq!(code, Some(expected), "since {since}");
        };
        let wanted = async || wanted(&api, "c").await;
        check(
            SubscriptionRequest { caller: Caller::revoked(), ..wanted().await },
            Code::Unauthorized,
        )
        .await;
        let other_epoch = wanted().await.epoch + 1;
        check(SubscriptionRequest { epoch: other_epoch, ..wanted().await }, Code::Compacted).await;
    }

    api.write(Method::DELETE, "/admin/collections/c", Body::empty()).await;
    api.create("c").await;
    let problem = loop {
        match next(&mut good).await {
            Ok(part) => assert!(part.changes.is_empty(), "the new collection is another one"),
            Err(problem) => break problem,
        }
    };
    assert_eq!(problem.code(), Code::CollectionNotFound);
    drop(good);
    api.end().await;
}

/// The next lines of a stream, at least so many.
async fn lines(parts: &mut BodyDataStream, count: usize) -> Vec<Value> {
    let mut text = String::new();
    while text.lines().count() < count {
        let part = timeout(PATIENCE, parts.next())
            .await
            .expect("something comes")
            .expect("the stream goes on");
        text.push_str(std::str::from_utf8(&part.unwrap()).unwrap());
    }
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn change_streams_have_the_requested_images_and_a_reason_at_the_end() {
    let api = TestApi::start().await;
    api.create("c").await;
    let first = api.write(Method::PUT, "/api/c/a", r#"{"n":1}"#).await;
    let path = "/api/c/_changes?follow=true&images=after";
    let mut parts =
        api.open(Method::GET, path, &[], Body::empty()).await.into_body().into_data_stream();
    let check = |lines: &[Value], kind: &str, n: u64, revision: u64| {
        let [change, bookmark] = lines else { panic!("{lines:?}") };
        assert_eq!(
            (&change["type"], &change["document"]["n"]),
            (&kind.into(), &n.into()),
            "{change}"
        );
        assert!(change.get("previous").is_none(), "{change}");
        let expected = serde_json::json!({"type": "bookmark", "revision": revision, "more": false});
        assert_eq!((&change["revision"], bookmark), (&revision.into(), &expected));
    };
    check(&lines(&mut parts, 2).await, "insert", 1, first);
    let second = api.write(Method::PUT, "/api/c/a", r#"{"n":2}"#).await;
    check(&lines(&mut parts, 2).await, "update", 2, second);

    let few = api.get("/api/c/_changes?images=none&limit=1").await;
    let few = String::from_utf8(few.body.to_vec()).unwrap();
    let change = format!(r#"{{"revision":{first},"position":0,"type":"insert","id":"a"}}"#);
    let bookmark = format!(r#"{{"type":"bookmark","revision":{first},"more":true}}"#);
    assert_eq!(few.lines().collect::<Vec<_>>(), [change, bookmark]);
    api.get("/api/c/_changes?images=before").await.refused(400, "invalid_parameter");
    let search = "/api/c/_changes?filter=%7B%22$text%22:%22raft%22%7D";
    api.get(search).await.refused(400, "text_index_missing");

    api.write(Method::DELETE, "/admin/collections/c", Body::empty()).await;
    let end = lines(&mut parts, 1).await;
    assert_eq!(
        (&end[0]["type"], &end[0]["code"]),
        (&"error".into(), &"collection_not_found".into()),
        "{end:?}"
    );
    assert!(parts.next().await.is_none());
    drop(parts);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn change_streams_send_large_revisions_in_parts() {
    const PAGE_BYTES: usize = 4 << 10;
    let options = ApiOptions { feed_page_bytes_max: PAGE_BYTES, ..ApiOptions::default() };
    let api = TestApi::with(options, Limits::default(), Router::new()).await;
    api.create("c").await;
    let open = async |query: &str| {
        let (path, accept) = (format!("/api/c/_changes{query}"), ("accept", "text/event-stream"));
        api.open(Method::GET, &path, &[accept], Body::empty()).await.into_body().into_data_stream()
    };
    let live = open("").await;
    let document = |n| serde_json::json!({ "id": format!("{n:02}"), "text": "x".repeat(1_000) });
    let documents = Value::Array((0..50).map(document).collect());
    let revision = api.write(Method::POST, "/api/c", documents.to_string()).await;
    for mut parts in [live, open("").await, open("?follow=false&limit=1").await] {
        let mut text = String::new();
        while !text.contains(&format!(r#""type":"bookmark","revision":{revision},"#)) {
            let part = timeout(PATIENCE, parts.next()).await.unwrap().unwrap().unwrap();
            assert!(part.len() < 3 * PAGE_BYTES, "a part of {} bytes", part.len());
            text.push_str(std::str::from_utf8(&part).unwrap());
        }
        let events = text.split("\n\n").skip_while(|event| !event.starts_with("event: change"));
        let changes: Vec<_> =
            events.take_while(|event| event.starts_with("event: change")).collect();
        assert_eq!(changes.len(), 50);
        for (n, event) in changes.iter().enumerate() {
            assert!(event.contains(&format!(r#""id":"{n:02}""#)), "{event}");
            assert_eq!(event.contains("\nid: "), n == 49, "only the last one has an event id");
        }
    }
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn feed_parts_are_bounded_and_cover_every_change() {
    let api = TestApi::start().await;
    api.create("c").await;
    for count in [1, 50, 2, 9] {
        let documents = Value::Array(vec![serde_json::json!({ "n": 1 }); count]);
        api.write(Method::POST, "/api/c", documents.to_string()).await;
    }
    let view = api.state.local().unwrap();
    let collection = view.collection("c").unwrap();
    let expected = view.changes(&collection, 0, usize::MAX, usize::MAX).unwrap().items;
    for (limit, bytes_max) in [(2, usize::MAX), (usize::MAX, 200)] {
        let (mut cursor, mut found, mut more) = (FeedCursor::after(0), Vec::new(), true);
        while more {
            let images = EventImages::Both;
            let (page, next) =
                view.read_feed_part(images, &collection, cursor, limit, bytes_max).unwrap();
            assert!((1..=8).contains(&page.items.len()), "{}", page.items.len());
            assert!(page.items.iter().all(|it| cursor.precedes(it) && !next.precedes(it)));
            (cursor, more) = (next, page.more);
            found.extend(page.items);
        }
        assert_eq!(found, expected);
        assert_eq!(cursor, FeedCursor::after(view.revision()));
    }
    drop(view);
    api.end().await;
}
