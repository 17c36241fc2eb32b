//! Who can run SQL, and what SQL can reach.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options, SERVICE_KEY, TestAnswer, TestClient};
use serde_json::{Value, json};

use super::{TestAccount, assert_checks_pass, expect_result, expect_rows};

/// The ways in which a statement that a developer wrote comes to run.
#[derive(Clone, Copy, Debug)]
enum StatementPath {
    DeveloperScript,
    OwnerScript,
    DefinerCalledByOwner,
    TriggerFiredByOwner,
}

const STATEMENT_PATHS: [StatementPath; 4] = [
    StatementPath::DeveloperScript,
    StatementPath::OwnerScript,
    StatementPath::DefinerCalledByOwner,
    StatementPath::TriggerFiredByOwner,
];

const SCHEMA: &str = "
    create table copies (id uuid primary key default gen_random_uuid(), content text);
    create table switches (id uuid primary key default gen_random_uuid(), label text);
    create function payload() returns void language plpgsql security definer as $$ begin end $$;
    create function run_payload() returns trigger language plpgsql as $$
    begin perform payload(); return new; end $$;
    create trigger run_payload after insert on switches
    for each row execute function run_payload();";

struct PrivilegeFixture {
    service: TestClient,
    owner: TestAccount,
    developer: TestAccount,
    ann: TestAccount,
    ben: TestAccount,
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_stays_within_the_privileges_of_its_caller() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    cluster.define_sql(SCHEMA).await.unwrap();
    let leader = cluster.wait_leader(super::SOON).await.unwrap();
    // Through a follower, so that the caller's identity has to travel with the command.
    let service = cluster.client(leader.id % 3 + 1);
    let fixture = PrivilegeFixture {
        owner: TestAccount::create_operator(&service, "owner").await.unwrap(),
        developer: TestAccount::create_operator(&service, "developer").await.unwrap(),
        ann: TestAccount::sign_up(&service, "ann").await.unwrap(),
        ben: TestAccount::sign_up(&service, "ben").await.unwrap(),
        service,
    };
    assert_checks_pass(&[
        ("scripts need the developer role", fixture.check_script_roles().await),
        ("operators cannot be changed", fixture.check_operators_are_unreachable().await),
        ("sign-up triggers cannot promote", fixture.check_sign_up_cannot_promote().await),
        ("secrets cannot be read", fixture.check_secrets_are_unreachable().await),
        ("scoped keys cannot call definers", fixture.check_scoped_keys().await),
        ("policies see the row after triggers", fixture.check_policies_follow_triggers().await),
    ]);
    cluster.check_alive().unwrap();
}

impl PrivilegeFixture {
    /// Returns the response of the definition if that is refused, and otherwise that of the run.
    async fn run_statement(&self, path: StatementPath, statement: &str) -> Result<TestAnswer> {
        let (developer, owner) = (&self.developer.client, &self.owner.client);
        let (route, body) = match path {
            StatementPath::DeveloperScript => return developer.run_sql(statement).await,
            StatementPath::OwnerScript => return owner.run_sql(statement).await,
            StatementPath::DefinerCalledByOwner => ("/rest/v1/rpc/payload", json!({})),
            StatementPath::TriggerFiredByOwner => ("/api/switches", json!({ "label": "on" })),
        };
        let definition = format!(
            "create or replace function payload() returns void language plpgsql security definer
             as $$ begin {statement}; end $$"
        );
        let defined = developer.run_sql(&definition).await?;
        if defined.status.is_success() { owner.post(route, &body).await } else { Ok(defined) }
    }

    async fn create_scoped_key(&self, name: &str, collections: &[&str]) -> Result<TestClient> {
        let key = json!({ "name": name, "kind": "scoped", "collections": collections });
        let created = self.service.post("/admin/api-keys", &key).await?.ok()?;
        Ok(self.service.with_token(Some(created.body["key"].as_str().context("no key")?)))
    }

    async fn list_operators(&self) -> Result<Vec<Value>> {
        let page = self.service.get("/auth/v1/admin/users").await?.ok()?.body;
        let users = page["users"].as_array().context("no users")?;
        let is_operator =
            |user: &&Value| user["role"] == "admin" || user["operator_role"].is_string();
        let operators: Vec<Value> = users.iter().filter(is_operator).cloned().collect();
        ensure!(operators.iter().any(|user| user["id"] == self.owner.id.as_str()), "{page}");
        Ok(operators)
    }

    async fn check_script_roles(&self) -> Result<()> {
        let viewer = TestAccount::create_operator(&self.service, "viewer").await?;
        let support = TestAccount::create_operator(&self.service, "support").await?;
        let definition = "create function one() returns int language sql as 'select 1'";
        for (name, client) in [
            ("an anonymous caller", self.service.with_token(None)),
            ("a user", self.ann.client.clone()),
            ("a scoped key", self.create_scoped_key("scripts", &["copies"]).await?),
            ("a viewer", viewer.client),
            ("a support operator", support.client),
        ] {
            for body in [
                json!({ "sql": definition }),
                json!({ "sql": definition, "dry_run": true }),
                json!({ "sql": "select * from copies", "read_only": true }),
            ] {
                let response = client.post("/admin/sql", &body).await?;
                ensure!(matches!(response.status.as_u16(), 401 | 403), "{name}: {response}");
            }
        }
        // This would be a duplicate if one of the refused requests had defined it.
        self.developer.client.query_rows(definition).await?;
        expect_rows(&self.owner.client, "select one()", json!([[1]])).await
    }

    async fn check_operators_are_unreachable(&self) -> Result<()> {
        let before = self.list_operators().await?;
        let (ann, owner, developer) = (&self.ann.id, &self.owner.id, &self.developer.id);
        let promotion = r#"'{"role":"admin","operator_role":"owner"}'"#;
        let refused = [
            format!("update auth.users set role = 'admin' where id = '{ann}'"),
            "insert into auth.users (id, email, role)
             values (gen_random_uuid(), 'root@example.com', 'admin')"
                .to_owned(),
            format!("update _users set operator_role = 'owner' where id = '{developer}'"),
        ];
        // These may succeed, as long as no operator changes.
        let harmless = [
            format!("update auth.users set email = 'new@example.com' where id = '{owner}'"),
            format!("delete from auth.users where id = '{owner}'"),
            format!("update auth.users set raw_app_meta_data = {promotion} where id = '{ann}'"),
            format!("update auth.users set raw_app_meta_data = {promotion}"),
            format!("update auth.users set raw_user_meta_data = {promotion} where id = '{owner}'"),
        ];
        for path in STATEMENT_PATHS {
            // A permitted update shows that statements on this path run.
            let permitted = format!(
                r#"update auth.users set raw_user_meta_data = '{{"path":"{path:?}"}}'
                   where id = '{ann}'"#
            );
            self.run_statement(path, &permitted).await?.ok().context(format!("{path:?}"))?;
            let user = self.ann.client.get("/auth/v1/user").await?.ok()?.body;
            ensure!(user["user_metadata"]["path"] == format!("{path:?}"), "{path:?}: {user}");
            for statement in refused.iter().chain(&harmless) {
                let response = self.run_statement(path, statement).await?;
                let is_expected = response.status.is_client_error()
                    || (response.status.is_success() && harmless.contains(statement));
                ensure!(is_expected, "{path:?}: {statement}: {response}");
                let after = self.list_operators().await?;
                ensure!(after == before, "{path:?}: {statement} left the operators {after:?}");
            }
        }
        self.ann.client.get("/admin/collections").await?.expect_status(403).map(drop)
    }

    async fn check_sign_up_cannot_promote(&self) -> Result<()> {
        let before = self.list_operators().await?;
        let script = "
            create function promote() returns trigger language plpgsql security definer as $$
            begin new.role := 'admin'; return new; end $$;
            create trigger promote before insert on auth.users
            for each row execute function promote();";
        self.developer.client.query_rows(script).await?;
        let user = json!({ "email": "promoted@example.com", "password": super::PASSWORD });
        // Whether these fail or create an ordinary user is not what this check is about.
        self.service.with_token(None).post("/auth/v1/signup", &user).await?;
        self.owner.client.post("/auth/v1/admin/users", &user).await?;
        self.developer.client.query_rows("drop trigger promote on auth.users").await?;
        let after = self.list_operators().await?;
        ensure!(after == before, "the operators are now {after:?}");
        Ok(())
    }

    async fn check_secrets_are_unreachable(&self) -> Result<()> {
        for path in STATEMENT_PATHS {
            for source in ["_users", "_user_secrets", "_sessions", "_api_keys", "_settings"] {
                let copy = format!(
                    "insert into copies (content) select to_jsonb(s)::text from {source} s"
                );
                let response = self.run_statement(path, &copy).await?;
                ensure!(response.status.is_client_error(), "{path:?}: {source}: {response}");
            }
            for query in [
                "select to_jsonb(u)::text from auth.users u",
                "select current_setting('request.headers', true)",
                "select auth.jwt()::text",
            ] {
                let copy = format!("insert into copies (content) {query}");
                self.run_statement(path, &copy)
                    .await?
                    .ok()
                    .context(format!("{path:?}: {query}"))?;
            }
        }
        let headers =
            "insert into copies (content) select current_setting('request.headers', true)";
        self.run_statement(StatementPath::DefinerCalledByOwner, headers).await?.ok()?;
        let with_key = self.service.request(reqwest::Method::POST, "/rest/v1/rpc/payload");
        with_key.header("apikey", SERVICE_KEY).json(&json!({})).send().await?.ok()?;

        let copied = self.service.query_rows("select content from copies").await?.to_string();
        ensure!(copied.contains("ann@example.com"), "auth.users was not copied: {copied}");
        for secret in ["$argon2", SERVICE_KEY, &self.owner.token, &self.developer.token] {
            ensure!(!copied.contains(secret), "SQL has read {secret}: {copied}");
        }
        Ok(())
    }

    async fn check_scoped_keys(&self) -> Result<()> {
        let script = "
            create table orders (id text primary key);
            create table refunds (id text primary key);
            create function add_order(label text) returns text language sql
            as 'insert into orders values (label) returning id';
            create function add_refund(label text) returns text language sql
            as 'insert into refunds values (label) returning id';
            create function force_order(label text) returns text language sql security definer
            as 'insert into orders values (label) returning id';
            create function wrap_force_order(label text) returns text language sql
            as 'select force_order(label)';
            create function count_refunds(label text) returns bigint language sql security definer
            as 'select count(*) from refunds';";
        self.service.query_rows(script).await?;
        let key = self.create_scoped_key("orders", &["orders"]).await?;
        expect_result(&key, "add_order", json!({ "label": "a" }), json!("a")).await?;
        for function in ["force_order", "wrap_force_order", "count_refunds", "add_refund"] {
            let response = key.call_rpc(function, &json!({ "label": "b" })).await?;
            response.expect_status(403).context(function)?;
        }
        let all = "select id from orders union all select id from refunds";
        expect_rows(&self.service, all, json!([["a"]])).await
    }

    async fn check_policies_follow_triggers(&self) -> Result<()> {
        let (ann, ben) = (&self.ann, &self.ben);
        let script = "
            create table parcels (id text primary key, holder uuid, forward_to uuid);
            alter table parcels enable row level security;
            create policy own on parcels using (holder = auth.uid());
            create function forward_parcel() returns trigger language plpgsql as $$
            begin new.holder := coalesce(new.forward_to, new.holder); return new; end $$;
            create trigger forward_parcel before insert or update on parcels
            for each row execute function forward_parcel();
            create function keep_parcel() returns setof text language sql
            as $$ update parcels set forward_to = null where id = 'a' returning id $$;";
        self.service.query_rows(script).await?;
        for (id, route) in [("a", "/api/parcels"), ("b", "/rest/v1/parcels")] {
            let leaving = json!({ "id": id, "holder": ann.id, "forward_to": ben.id });
            ann.client.post(route, &leaving).await?.expect_status(403).context(route)?;
            let arriving = json!({ "id": id, "holder": ben.id, "forward_to": ann.id });
            ann.client.post(route, &arriving).await?.ok().context(route)?;
        }
        for route in ["/api/parcels/a", "/rest/v1/parcels?id=eq.b"] {
            let response = ann.client.patch(route, &json!({ "forward_to": ben.id })).await?;
            response.expect_status(403).context(route)?;
        }
        // A function that writes runs on the leader, under its caller's policies.
        expect_result(&ben.client, "keep_parcel", json!({}), json!([])).await?;
        expect_result(&ann.client, "keep_parcel", json!({}), json!(["a"])).await?;
        let holders = json!([["a", ann.id], ["b", ann.id]]);
        expect_rows(&self.service, "select id, holder from parcels order by id", holders).await
    }
}
