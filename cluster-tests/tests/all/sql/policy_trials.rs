//! Tests `POST /admin/policies/test`, which evaluates policies without writing, on SQL tables.

use anyhow::Result;
use cluster_tests::{Cluster, Options};
use serde_json::json;

use super::TestAccount;

const SCHEMA: &str = "
    create table drafts (
      id bigint generated always as identity primary key,
      author uuid not null default auth.uid(),
      title text not null,
      state text
    );
    create function set_state() returns trigger language plpgsql as $$
    begin
      if new.title = 'spam' then raise exception 'no spam'; end if;
      new.state := case new.title when 'final' then 'locked' else 'open' end;
      return new;
    end $$;
    create trigger set_state before insert or update on drafts
      for each row execute function set_state();
    alter table drafts enable row level security;
    create policy own on drafts to authenticated using (author = auth.uid() and state = 'open')";

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_test_runs_defaults_and_triggers_and_writes_nothing() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let service = cluster.client(1);
    let ann = TestAccount::sign_up(&service, "ann").await?;
    for operation in ["insert", "update"] {
        for (row, outcome) in [
            (json!({ "title": "plan" }), "allowed"),
            (json!({ "title": "final", "state": "open" }), "refused"),
            (json!({ "title": "spam" }), "failed"),
            (json!({ "title": null }), "failed"),
        ] {
            let mut test =
                json!({ "collection": "drafts", "caller": ann.id, "operation": operation });
            if operation == "insert" {
                test["document"] = row.clone();
            } else {
                test["filter"] = json!({});
                test["change"] = row.clone();
            }
            let tested = service.post("/admin/policies/test", &test).await?.ok()?;
            let item = &tested.body["items"][0];
            assert_eq!(item["outcome"], outcome, "{test}: {tested}");
            if outcome == "refused" {
                let reason = item["reason"].as_str().unwrap_or_default();
                assert!(reason.contains("author = auth.uid()"), "{tested}");
            }
            let real = if operation == "insert" {
                ann.client.post("/rest/v1/drafts", &row).await?
            } else {
                ann.client.patch("/rest/v1/drafts?id=eq.1", &row).await?
            };
            assert_eq!(tested.body["allowed"], real.status.is_success(), "{test}: {real}");
        }
    }
    assert_eq!(service.query_rows("select id, title from drafts").await?, json!([[1, "plan"]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_only_key_runs_no_triggers_and_gets_converted_claims() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let service = cluster.client(1);
    let new_key = json!({ "name": "agent", "kind": "read_only" });
    let key = service.post("/admin/api-keys", &new_key).await?.ok()?;
    let reader = service.with_token(key.body["key"].as_str());
    let author = "0190aaaa-bbbb-7ccc-8ddd-eeeeffff0000";
    let test = json!({
        "collection": "drafts", "caller": { "sub": author.to_uppercase() }, "operation": "insert",
        "document": { "author": author, "title": "spam", "state": "open" },
    });
    let tested = reader.post("/admin/policies/test", &test).await?.ok()?;
    assert_eq!(tested.body["allowed"], true, "{tested}");
    assert_eq!(tested.body["warnings"][0]["code"], "sql_not_evaluated", "{tested}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn file_policies_convert_an_uppercase_user_id() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let policy = "create policy others on storage.objects using (owner <> auth.uid())";
    cluster.define_sql(policy).await?;
    let own = "0190aaaa-bbbb-7ccc-8ddd-eeeeffff0000";
    for operation in ["select", "insert", "delete"] {
        for owner in [own, "0190aaaa-bbbb-7ccc-8ddd-eeeeffff0001"] {
            let test = json!({
                "collection": "_objects", "caller": { "sub": own.to_uppercase() },
                "operation": operation,
                "document": { "id": "b/a", "bucket_id": "b", "name": "a", "owner": owner },
            });
            let tested = cluster.client(1).post("/admin/policies/test", &test).await?.ok()?;
            assert_eq!(tested.body["allowed"], owner != own, "{test}: {tested}");
        }
    }
    Ok(())
}
