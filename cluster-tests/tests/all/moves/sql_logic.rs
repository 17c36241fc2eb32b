//! `aerodb move` brings functions, triggers, checks and defaults, and fails closed without them.

use cluster_tests::TestClient;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::target::MoveTarget;

const WORKSHOP: &str = include_str!("workshop.sql");
/// A guard that reads a materialized view, a definer that could write without it, and one that a
/// block drops.
const UNMIGRATED_GUARD: &str = "
    create materialized view public.busy as
      select j.id from public.jobs j join public.job_log l using (item);
    create function public.limit_jobs() returns trigger language plpgsql as $$
    begin
      if (select count(*) from public.busy) > 9 then raise exception 'busy'; end if;
      return new;
    end $$;
    create trigger limit_jobs before insert on public.jobs
    for each row execute function public.limit_jobs();
    create function public.book_job() returns void language sql security definer as $$
      insert into public.jobs (item) values ('clock')
    $$;
    create function public.count_customers() returns bigint language sql security definer as $$
      select count(*) from public.customers
    $$;
    do $$ begin if true then drop function public.count_customers(); end if; end $$;
    create function public.greet() returns trigger language plpgsql as $$
    begin return new; end $$;";

pub(super) async fn start_target(sql: &str) -> (MoveTarget, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("workshop.sql");
    std::fs::write(&path, sql).unwrap();
    (MoveTarget::start(&path, None).await, directory)
}

pub(super) async fn post(client: &TestClient, path: &str, body: Value) -> Value {
    client.post(path, &body).await.unwrap().ok().unwrap().body
}

pub(super) async fn query_rows(service: &TestClient, sql: &str) -> Value {
    post(service, "/admin/sql", json!({ "sql": sql })).await["results"][0]["rows"].clone()
}

async fn sign_up(service: &TestClient) -> TestClient {
    let user = json!({ "email": "nia@example.com", "password": "a long passphrase" });
    let session = post(&service.with_token(None), "/auth/v1/signup", user).await;
    service.with_token(Some(session["access_token"].as_str().unwrap()))
}

async fn check_refused(client: &TestClient, path: &str, body: Value, code: &str) {
    let response = client.post(path, &body).await.unwrap();
    assert_eq!(response.body["code"], code, "{response}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn database_logic_runs_after_a_move() {
    let (target, _directory) = start_target(WORKSHOP).await;
    let output = target.run().await;
    assert!(output.contains("Verdict: the app runs unchanged."), "{output}");
    // A later run updates a row, and fires no trigger either.
    std::fs::write(&target.source, WORKSHOP.replace("'kettle'", "'toaster'")).unwrap();
    let output = target.run().await;
    assert!(output.contains("Verdict: the app runs unchanged."), "{output}");
    let service = target.cluster.client(1);
    let jobs = "select item, ticket, label, price, changed_at is not null from jobs order by id";
    assert_eq!(query_rows(&service, jobs).await, json!([["toaster", 70, null, 120, false]]));
    assert_eq!(query_rows(&service, "select item from job_log").await, json!([]));

    let user = sign_up(&service).await;
    post(&user, "/rest/v1/jobs", json!({ "item": "lamp" })).await;
    let change = json!({ "hours": 2 });
    user.patch("/rest/v1/jobs?item=eq.lamp", &change).await.unwrap().ok().unwrap();
    assert_eq!(query_rows(&service, jobs).await[1], json!(["lamp", 71, "LAMP", 80, true]));
    assert_eq!(query_rows(&service, "select count(*) from job_log").await, json!([[2]]));
    assert_eq!(post(&user, "/rest/v1/rpc/sum_prices", json!({})).await, 80);
    check_refused(&user, "/rest/v1/jobs", json!({ "item": "a", "label": "a" }), "23514").await;

    let change = json!({ "credit": 3 });
    let response = user.patch("/rest/v1/customers?nickname=eq.nia", &change).await.unwrap();
    assert_eq!(response.body["code"], "P0001", "{response}");
    assert_eq!(post(&user, "/rest/v1/rpc/earn_credit", json!({})).await, 1);
    check_refused(&service.with_token(None), "/rest/v1/rpc/earn_credit", json!({}), "42501").await;
    let customers = query_rows(&service, "select nickname, credit from customers order by 1").await;
    assert_eq!(customers, json!([["nia", 1], ["regular", 5]]));

    query_rows(&service, "alter table jobs add column note text; drop policy own_jobs on jobs")
        .await;
    assert_eq!(user.get("/rest/v1/jobs").await.unwrap().body[0], Value::Null);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_keep_their_rights_after_a_move() {
    let dump = "
        create table public.cards (id text primary key, phone text);
        alter table public.cards enable row level security;
        create view public.card_ids as select a.id from public.cards a join public.cards b using (id);
        alter table public.card_ids owner to postgres;
        create view public.own_cards as select id from public.cards;
        alter table public.own_cards set (security_invoker = true);
        create view public.phones as select phone from public.cards;
        revoke all on table public.phones from anon;";
    let (target, _directory) = start_target(dump).await;
    target.run().await;
    let service = target.cluster.client(1);
    post(&service, "/rest/v1/cards", json!({ "id": "a", "phone": "555" })).await;
    let anonymous = service.with_token(None);
    assert_eq!(anonymous.get("/rest/v1/card_ids").await.unwrap().body, json!([{ "id": "a" }]));
    assert_eq!(anonymous.get("/rest/v1/own_cards").await.unwrap().body, json!([]));
    assert_eq!(anonymous.get("/rest/v1/phones").await.unwrap().code(), Some("42501"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn column_grants_apply_after_a_move() {
    let dump = "
        create table public.cards (id text primary key, bio text, phone text, stars int default 0);
        alter table public.cards enable row level security;
        create policy everyone on public.cards using (true);
        revoke all on table public.cards from anon, authenticated;
        grant select(id), insert(id) on table public.cards to authenticated;
        grant select(bio), insert(bio), update(bio) on table public.cards to authenticated;
        grant select(stars) on table public.cards to authenticated;
        grant insert(phone) on table public.cards to authenticated;";
    let (target, _directory) = start_target(dump).await;
    target.run().await;
    let user = sign_up(&target.cluster.client(1)).await;
    post(&user, "/rest/v1/cards", json!({ "id": "a", "phone": "555" })).await;
    check_refused(&user, "/rest/v1/cards", json!({ "id": "b", "stars": 5 }), "42501").await;
    user.patch("/rest/v1/cards?id=eq.a", &json!({ "bio": "hi" })).await.unwrap().ok().unwrap();
    let rows = user.get("/rest/v1/cards?select=bio,stars").await.unwrap();
    assert_eq!(rows.body, json!([{ "bio": "hi", "stars": 0 }]), "{rows}");
    let hidden = user.get("/rest/v1/cards?select=phone").await.unwrap();
    assert_eq!(hidden.body["code"], "42501", "{hidden}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_stay_closed_without_their_guard() {
    let (target, _directory) = start_target(&format!("{WORKSHOP}{UNMIGRATED_GUARD}")).await;
    let output = target.run().await;
    let (_, verdict) = output.split_once("Verdict: the following needs work:").expect(&output);
    for subject in ["view busy", "trigger limit_jobs", "function book_job", "function greet"] {
        assert!(verdict.contains(subject), "{subject}: {output}");
    }
    let service = target.cluster.client(1);
    let user = sign_up(&service).await;
    check_refused(&user, "/rest/v1/jobs", json!({ "item": "lamp" }), "42501").await;
    assert!(user.post("/rest/v1/rpc/book_job", &json!({})).await.unwrap().ok().is_err());
    assert!(user.post("/rest/v1/rpc/count_customers", &json!({})).await.unwrap().ok().is_err());
    let job = json!({ "item": "lamp", "customer_id": "00000000-0000-4000-8000-000000000001" });
    check_refused(&service, "/rest/v1/jobs", job.clone(), "42501").await;
    assert_eq!(query_rows(&service, "select count(*) from jobs").await, json!([[1]]));
    assert_eq!(post(&user, "/rest/v1/rpc/earn_credit", json!({})).await, 1);
    query_rows(&service, "drop trigger \"!unmigrated\" on jobs").await;
    post(&service, "/rest/v1/jobs", job).await;
}
