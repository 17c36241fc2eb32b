//! The conversion of a cluster that has run with `aerodb.postgres_rules` off.

use std::collections::BTreeMap;

use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{Cluster, NodeId, Options, TestClient, binary};
use serde_json::{Value, json};

use super::{ALLOWED_ERROR_CODES, RollingUpgradeTest, SOON, find_release, start_release};

const PASSWORD: &str = "correct horse battery";
const READS: [&str; 11] = [
    "/rest/v1/posts?select=body&body=neq.new&order=id",
    "/rest/v1/posts?select=body&body=fts.fox",
    "/rest/v1/members",
    "/rest/v1/members?select=id.sum()",
    "/rest/v1/member_ids",
    "/rest/v1/rpc/count_members",
    "/rest/v1/salaries",
    "/rest/v1/reviews",
    "/rest/v1/log?select=id&limit=1&order=id",
    "/api/salaries/0000000000000001?select=id",
    "/storage/v1/bucket",
];

/// Each caller's name and token.
type Callers = Vec<(&'static str, Option<String>)>;

async fn sign_in(admin: &TestClient, role: &str) -> String {
    let email = format!("{role}@example.com");
    let user = json!({ "email": email, "password": PASSWORD, "role": role, "email_confirm": true });
    admin.post("/auth/v1/admin/users", &user).await.unwrap().ok().unwrap();
    let credentials = json!({ "email": email, "password": PASSWORD });
    let anonymous = admin.with_token(None);
    let session = anonymous.post("/auth/v1/token?grant_type=password", &credentials).await.unwrap();
    session.ok().unwrap().body["access_token"].as_str().unwrap().to_owned()
}

/// What each caller can read and write through `node`. A refusal counts as no rows.
async fn probe(cluster: &Cluster, node: NodeId, callers: &Callers) -> BTreeMap<String, Value> {
    let mut results = BTreeMap::new();
    for (name, token) in callers {
        let client = cluster.client(node).with_token(token.as_deref());
        for path in READS {
            let response = client.get(path).await.unwrap();
            assert!(!response.status.is_server_error(), "{name} {path}: {response}");
            let rows = response.ok().map_or(json!([]), |it| it.body);
            results.insert(format!("{name} reads {path}"), rows);
        }
        for (table, row) in [("posts", json!({ "body": "new" })), ("logged", json!({}))] {
            let response = client.post(&format!("/rest/v1/{table}"), &row).await.unwrap();
            results.insert(format!("{name} writes {table}"), response.ok().is_ok().into());
        }
        let request = client.request(reqwest::Method::GET, "/rest/v1/invoices");
        let response = request.header("accept-profile", "billing").send().await.unwrap();
        results.insert(format!("{name} reads billing"), response.ok().is_ok().into());
    }
    results
}

/// Signs a user up, and checks that both triggers have written their rows.
async fn check_sign_up(admin: &TestClient, name: &str) {
    let count = "select (select count(*) from profiles) + (select count(*) from log)";
    let before = admin.query_rows(count).await.unwrap()[0][0].as_u64().unwrap();
    let user = json!({ "email": format!("{name}@example.com"), "password": PASSWORD });
    admin.with_token(None).post("/auth/v1/signup", &user).await.unwrap().ok().unwrap();
    assert_eq!(admin.query_rows(count).await.unwrap(), json!([[before + 2]]));
}

async fn list_dormant_access(admin: &TestClient) -> Vec<String> {
    let advice = admin.get("/admin/advisors").await.unwrap().ok().unwrap().body;
    let issues = advice["readiness"].as_array().unwrap().iter();
    let dormant = issues.filter(|it| it["kind"] == "dormant_access");
    dormant.map(|it| it["title"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn apps_keep_their_access_and_nothing_opens() {
    let Some(release) = find_release() else { return };
    let current = binary().unwrap();
    let cluster = start_release(&release, Options::unproxied()).await;
    let admin = cluster.client(1);
    cluster.define_sql(include_str!("former_rules.sql")).await.unwrap();
    admin.post("/storage/v1/bucket", &json!({ "name": "secret" })).await.unwrap().ok().unwrap();
    let mut callers: Callers =
        vec![("anon", None), ("service", Some(cluster_tests::SERVICE_KEY.to_owned()))];
    for role in ["authenticated", "viewer", "editor", "user"] {
        callers.push((role, Some(sign_in(&admin, role).await)));
    }
    let files = admin.get("/admin/project").await.unwrap().ok().unwrap().body["files"].take();
    let before = probe(&cluster, 1, &callers).await;
    let posts = |role: &str| &before[&format!("{role} reads {}", READS[0])];
    assert_eq!(*posts("user"), json!([{ "body": "red foxes" }]));
    assert_eq!(*posts("editor"), json!([{ "body": "draft" }]));
    let history = "/api/posts/_changes?since=0";
    admin.with_token(None).get(history).await.unwrap().ok().unwrap();

    let load =
        BackgroundLoad::start(&cluster, Work { clients: 2, ..Work::default() }).await.unwrap();
    let upgrade = RollingUpgradeTest { cluster, load, users: None };
    // The first upgraded node converts, although the leader runs the release.
    upgrade.lead(3).await;
    upgrade.replace(1, &current).await;
    for node in [1, 2] {
        assert_eq!(probe(&upgrade.cluster, node, &callers).await, before, "node {node}");
        let anonymous = upgrade.cluster.client(node).with_token(None);
        assert_eq!(anonymous.get(history).await.unwrap().status, 403);
    }
    check_sign_up(&admin, "mixed").await;

    // The conversion is repeated if the release turns the setting off again.
    let off = "alter database postgres set aerodb.postgres_rules = off";
    upgrade.cluster.client(2).run_sql(off).await.unwrap().ok().unwrap();
    upgrade.replace(1, &release).await;
    for node in [1, 2, 3] {
        upgrade.replace(node, &current).await;
    }
    assert_eq!(probe(&upgrade.cluster, 3, &callers).await, before);
    check_sign_up(&admin, "upgraded").await;
    let published = "select count(*) from pg_publication_tables where tablename = 'posts'";
    assert_eq!(admin.query_rows(published).await.unwrap(), json!([[1]]));
    assert_eq!(admin.run_sql(off).await.unwrap().body["sql"]["sqlstate"], "0A000");

    // The project files from before the upgrade undo nothing.
    let pulled = admin.get("/admin/project").await.unwrap().ok().unwrap().body["files"].take();
    admin.put("/admin/project", &json!({ "files": files })).await.unwrap().ok().unwrap();
    let pushed = admin.get("/admin/project").await.unwrap().ok().unwrap().body["files"].take();
    for (name, content) in pulled.as_object().unwrap() {
        assert!(!name.starts_with("sql/") || pushed[name] == *content, "{name}: {}", pushed[name]);
    }
    assert_eq!(probe(&upgrade.cluster, 2, &callers).await, before);

    // What was set aside is reported until it is restated.
    let expected = [
        "The policy listen on realtime.messages is not in force",
        "The policy browse on \"storage\".buckets is not in force",
        "The grant on public.salaries to editor is not in force",
        "The grant on public.reviews, public.salaries to viewer is not in force",
    ];
    assert_eq!(list_dormant_access(&admin).await, expected);
    let restated = "grant dormant_viewer to viewer;
        create policy browse on storage.buckets for select using (true)";
    upgrade.cluster.define_sql(restated).await.unwrap();
    assert_eq!(list_dormant_access(&admin).await, [expected[0], expected[2]]);
    let after = probe(&upgrade.cluster, 1, &callers).await;
    assert_eq!(after["viewer reads /rest/v1/salaries"], json!([{ "id": 1 }]));
    assert_eq!(after["anon reads /storage/v1/bucket"][0]["id"], "secret");

    let report = upgrade.load.stop().await;
    report.verify(&upgrade.cluster, SOON).await;
    report.assert_only_failures(&ALLOWED_ERROR_CODES);
}
