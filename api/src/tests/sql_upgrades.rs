//! The upgrade of SQL definitions that an earlier release or translator has stored.
//!
//! Each SQL policy is translated into native policies. If it needs several, such as one for each
//! role, they are named `p`, `p 2` and so on. Older records do not list the generated policies, so
//! the upgrade has to tell them from those that a user created through the native API.

use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::catalog_change::{CatalogChangeSet, change_catalog};
use aerodb_proto::catalog_change::Change;
use aerodb_proto::{
    ChangePolicies, ChangeSql, ChangeSqlTable, CreateIndex, DropIndex, SqlTableSchema,
    change_policies,
};
use serde_json::json;

use super::*;

impl TestApi {
    /// Creates a table whose policy `p` admits one of two rows, and then replaces its record and
    /// some of its native policies.
    async fn create_older_table(
        &self,
        name: &str,
        edit: fn(&mut SqlTableSchema),
        policies: &[Value],
    ) {
        self.run_sql(&format!(
            "create table {name} (id text primary key, n int);
             alter table {name} enable row level security;
             create policy p on {name} for select using (n = 1);
             insert into {name} values ('a', 1), ('b', 2)"
        ))
        .await;
        let mut changes = Vec::new();
        for body in policies {
            let policy =
                aerodb_engine::prepare::policy(body.to_string().as_bytes(), self.state.limits());
            changes.push(Change::ChangePolicies(ChangePolicies {
                collection: name.to_owned(),
                change: Some(change_policies::Change::Put(policy.unwrap())),
                ..ChangePolicies::default()
            }));
        }
        self.edit_record(name, edit, changes).await;
    }

    /// Replaces the record of a table, together with other `changes`.
    async fn edit_record(
        &self,
        name: &str,
        edit: fn(&mut SqlTableSchema),
        mut changes: Vec<Change>,
    ) {
        let view = self.state.local().unwrap();
        let mut record = *view.collection(name).unwrap().sql_table.clone().unwrap();
        edit(&mut record);
        let table = ChangeSqlTable {
            collection: name.to_owned(),
            table: Some(record),
            requires_empty: false,
        };
        changes.push(Change::ChangeSql(ChangeSql {
            catalog_revision: view.catalog_revision(),
            tables: vec![table],
            ..ChangeSql::default()
        }));
        let service = self.state.service_caller().unwrap();
        let caller = Caller::authorized(service, RouteAccess::default()).unwrap();
        let set = CatalogChangeSet { changes, ..CatalogChangeSet::default() };
        change_catalog(&self.state, &caller, None, set, ("sql_defined", "sql", Value::Null))
            .await
            .unwrap();
    }

    async fn run_upgrade(&self) {
        aerodb_api_sql::start_sql_upgrades(&self.state);
        let is_outdated = |found: &Arc<aerodb_proto::Collection>| {
            found
                .sql_table
                .as_ref()
                .is_some_and(|it| aerodb_ddl::is_table_outdated(&found.name, it))
        };
        let upgraded = async {
            while self.state.catalog().iter().any(is_outdated) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, upgraded).await.unwrap();
    }

    fn list_policy_names(&self, collection: &str) -> Vec<String> {
        let found = self.state.local().unwrap().collection(collection).unwrap();
        found.policies.iter().map(|policy| policy.name.clone()).collect()
    }

    async fn list_upgrade_findings(&self) -> Vec<String> {
        let report = self.get("/admin/advisors").await.json();
        let items = report["items"].as_array().unwrap().iter();
        let describe = |it: &Value| {
            format!("{}: {}", it["kind"].as_str().unwrap(), it["object"].as_str().unwrap())
        };
        let mut findings: Vec<_> = items
            .map(describe)
            .filter(|it| it.starts_with("policy_") || it.contains("_changed"))
            .collect();
        findings.sort();
        findings
    }
}

/// Gives the record the format of releases before feature level 10.
fn remove_typed_records(record: &mut SqlTableSchema) {
    record.declaration = None;
    record.identities.clear();
    record.translation = None;
}

/// Makes the policy call a missing function, so that it can no longer be translated.
fn break_policy(record: &mut SqlTableSchema) {
    remove_typed_records(record);
    record.source = record.source.replace("n = 1", "n = removed_function()");
}

/// Attributes the translation to an older translator, which generated one more policy.
fn lower_version(record: &mut SqlTableSchema) {
    let translation = record.translation.as_mut().unwrap();
    translation.translator_version = 0;
    let name = "any name".to_owned();
    translation
        .table
        .as_mut()
        .unwrap()
        .policies
        .push(aerodb_proto::Policy { name, ..Default::default() });
}

fn open_policy(name: &str, role: &str) -> Value {
    json!({ "name": name, "operation": "select", "roles": [role], "using": {} })
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_upgrades_records_and_reports_what_it_finds() {
    let api = TestApi::start().await;
    // Together, these look like an earlier translation of `p`, so the upgrade replaces them.
    let parts = [open_policy("p", "anon"), open_policy("p 2", "authenticated")];
    api.create_older_table("split", remove_typed_records, &parts).await;
    // Here only the name of `p 2` looks generated, so it is kept and reported.
    let native = [open_policy("p 2", "anon"), open_policy("q", "anon")];
    api.create_older_table("unclear", remove_typed_records, &native).await;
    api.create_older_table("versioned", lower_version, &[open_policy("any name", "anon")]).await;
    api.create_older_table("unbound", break_policy, &[]).await;

    api.run_upgrade().await;
    assert_eq!(
        api.list_upgrade_findings().await,
        [
            r#"policy_owner_unknown: policy "p 2" on unclear"#,
            r#"policy_translation_changed: policy "any name" on versioned"#,
            r#"policy_translation_changed: policy "p 2" on split"#,
            r#"policy_translation_changed: policy "p" on split"#,
            r#"policy_translation_kept: policy "p" on unbound"#,
        ]
    );
    assert!(api.get("/admin/audit").await.json().to_string().contains("sql_upgraded"));

    // DDL that does not affect access keeps even the policy that cannot be translated.
    api.run_sql("alter table unbound add note text; create table other (id int)").await;
    api.run_sql("alter table other rename id to number").await;
    for table in ["split", "versioned", "unbound"] {
        assert_eq!(api.list_policy_names(table), ["p"], "{table}");
    }
    api.run_sql("revoke all on unbound from anon, authenticated; drop policy p on unclear").await;
    assert!(api.list_policy_names("unbound").is_empty());
    assert_eq!(api.list_policy_names("unclear"), ["p 2", "q"]);
    api.end().await;
}

/// The policy now needs a part for each role.
fn split_policy(record: &mut SqlTableSchema) {
    remove_typed_records(record);
    record.source = record.source.replace("n = 1", "n = 1 or id = auth.uid()::text");
}

/// Makes the policy call a user's function that has the name of a built-in one.
fn call_namesake(record: &mut SqlTableSchema) {
    remove_typed_records(record);
    record.source = record.source.replace("n = 1", "n = public.abs(1)");
}

/// The earlier translator has not built an index.
fn declare_index(record: &mut SqlTableSchema) {
    record.declaration = None;
    record.source.push_str("create index by_n on indexed (n);");
    record.translation.as_mut().unwrap().translator_version = 0;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_keeps_native_policies_builds_indexes_and_reports_changed_calls() {
    let api = TestApi::start().await;
    api.run_sql("create function public.abs(x int) returns int language sql as 'select 1'").await;
    api.create_older_table("contested", split_policy, &[open_policy("p 2", "anon")]).await;
    api.create_older_table("calling", call_namesake, &[]).await;
    api.create_older_table("indexed", declare_index, &[]).await;
    api.run_upgrade().await;
    let findings = api.list_upgrade_findings().await;
    for expected in [
        r#"function_call_changed: public.abs() in policy "p" on table calling"#,
        "index_translation_changed: index by_n on indexed",
        r#"policy_owner_unknown: policy "p 2" on contested"#,
    ] {
        assert!(findings.iter().any(|it| it == expected), "{expected}: {findings:?}");
    }
    let find = |name: &str| api.state.local().unwrap().collection(name).unwrap();
    assert_eq!(find("indexed").indexes[0].name, "by_n");

    // The user's policy keeps the name `p 2`, so the second part of `p` becomes `p 2 2`.
    api.run_sql("alter table contested add note text").await;
    assert_eq!(api.list_policy_names("contested"), ["p", "p 2", "p 2 2"]);
    api.run_sql("drop policy p on contested").await;
    assert_eq!(api.list_policy_names("contested"), ["p 2"]);
    assert_eq!(find("contested").policies[0].using, "{}");
    api.end().await;
}

impl TestApi {
    /// Gives a table the record and the unique indexes of feature level 9.
    async fn downgrade_keys(&self, name: &str) {
        let mut changes = Vec::new();
        let table = self.state.local().unwrap().collection(name).unwrap();
        for mut index in table.indexes.clone() {
            let drop = DropIndex { collection: name.to_owned(), name: index.name.clone() };
            changes.push(Change::DropIndex(drop));
            for field in &mut index.fields {
                field.path = field.path.replace(".$interval", "").replace(".$text", "");
            }
            if index.unique && index.fields[0].path != "id" {
                let create = CreateIndex { collection: name.to_owned(), index: Some(index) };
                changes.push(Change::CreateIndex(create));
            }
        }
        self.edit_record(name, remove_typed_records, changes).await;
        let is_building = || !self.state.local().unwrap().builds().unwrap().is_empty();
        let built = async {
            while is_building() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(PATIENCE, built).await.unwrap();
    }

    /// Waits until no check of the advisor `kind` is pending, and returns its warnings.
    async fn wait_for_warnings(&self, kind: &str) -> Vec<Value> {
        let checked = async {
            loop {
                let report = self.get("/admin/advisors").await.json();
                let mut findings = report["items"].as_array().unwrap().clone();
                findings.retain(|finding| finding["kind"] == kind);
                if findings.iter().all(|finding| finding["severity"] == "warning") {
                    return findings;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(PATIENCE, checked).await.unwrap()
    }

    async fn assert_duplicate(&self, insert: &str) {
        let error = self.fail_sql(insert, 409).await.to_string();
        assert!(error.contains("23505"), "{insert}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_converts_unique_keys_unless_rows_conflict() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table plans (span interval primary key, data jsonb);
         create unique index plans_code on plans ((data ->> 'code'));
         create table clashing (id int primary key, span interval unique)",
    )
    .await;
    api.run_sql(r#"insert into plans values ('1 day', '{"code": 1}')"#).await;
    api.downgrade_keys("plans").await;
    api.downgrade_keys("clashing").await;
    api.run_sql("insert into clashing values (1, '1 day'), (2, '24 hours')").await;

    api.run_upgrade().await;
    let warnings = api.wait_for_warnings("unique_key_outdated").await;
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert_eq!(warning["object"], "unique keys on clashing");
    api.assert_duplicate("insert into plans values ('24 hours')").await;
    api.assert_duplicate(r#"insert into plans values ('2 days', '{"code": "1"}')"#).await;
    api.assert_duplicate("insert into clashing values (3, '1 day')").await;

    // Later DDL rebuilds nothing, and the failed conversion has left no index behind.
    let list_indexes =
        |name: &str| api.state.local().unwrap().collection(name).unwrap().indexes.clone();
    let converted = list_indexes("plans");
    api.run_sql("alter table plans add note text").await;
    assert_eq!(list_indexes("plans"), converted);
    assert_eq!(list_indexes("clashing").len(), 1);

    api.run_sql("delete from clashing where id = 2").await;
    api.run_sql(warning["sql"].as_str().unwrap()).await;
    assert!(api.wait_for_warnings("unique_key_outdated").await.is_empty());
    api.assert_duplicate("insert into clashing values (2, '24 hours')").await;
    api.end().await;
}

/// Changes the result of an expression for the last row, as a corrected function would.
fn correct_expression(record: &mut SqlTableSchema) {
    remove_typed_records(record);
    record.source = record.source.replace("1499", "1500");
    for column in &mut record.columns {
        column.expression = column.expression.replace("1499", "1500");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_repairs_stale_generated_values_or_reports_them() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table scores (
           id int primary key,
           half numeric generated always as (id / 2.0) stored,
           repaired int generated always as (least(id, 1499)) stored,
           capped int unique generated always as (id + id / 1500 * 1499) stored);
         create table prizes (score int references scores (capped))",
    )
    .await;
    api.run_sql("insert into scores (id) select generate_series(1, 1500)").await;
    api.edit_record("scores", correct_expression, Vec::new()).await;

    api.run_upgrade().await;
    let warnings = api.wait_for_warnings("generated_value_stale").await;
    let [warning] = &warnings[..] else { panic!("{warnings:?}") };
    assert_eq!(warning["object"], "column capped of scores");
    assert_eq!(
        api.run_sql("select max(repaired), max(capped) from scores").await,
        json!([[1500, 2999]])
    );

    api.run_sql(warning["sql"].as_str().unwrap()).await;
    assert!(api.wait_for_warnings("generated_value_stale").await.is_empty());
    assert_eq!(api.run_sql("select max(capped) from scores").await, json!([[3000]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_fires_no_trigger_and_keeps_values_that_it_cannot_reproduce() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table draws (
           id int primary key,
           luck float8 generated always as (random()) stored,
           total int generated always as (id + 1499) stored check (id <> 2 or total = 1501));
         create function refuse() returns trigger language plpgsql as $$ begin
           raise exception 'no updates';
         end $$;
         create trigger frozen before update on draws for each row execute function refuse()",
    )
    .await;
    api.run_sql("insert into draws (id) values (1), (2), (3)").await;
    let luck = api.run_sql("select luck from draws order by id").await;
    api.edit_record("draws", correct_expression, Vec::new()).await;

    api.run_upgrade().await;
    assert_eq!(api.wait_for_warnings("generated_value_stale").await.len(), 2);
    assert_eq!(api.run_sql("select luck from draws order by id").await, luck);
    let totals = api.run_sql("select total from draws order by id").await;
    assert_eq!(totals, json!([[1501], [1501], [1503]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_repairs_a_tsvector_only_if_it_is_immutable() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table notes (
           id int primary key,
           fixed tsvector generated always as (to_tsvector('simple', (id + 1499)::text)) stored,
           drawn tsvector generated always as (to_tsvector('simple', random()::text)) stored)",
    )
    .await;
    api.run_sql("insert into notes (id) values (1)").await;
    let drawn = api.run_sql("select drawn::text from notes").await;
    api.edit_record("notes", correct_expression, Vec::new()).await;

    api.run_upgrade().await;
    assert_eq!(api.wait_for_warnings("generated_value_stale").await.len(), 1);
    assert_eq!(api.run_sql("select drawn::text from notes").await, drawn);
    assert_eq!(api.run_sql("select fixed::text from notes").await, json!([["'1501':1"]]));
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_builds_the_indexes_that_text_searches_need() {
    let api = TestApi::start().await;
    api.run_sql(
        "create table posts (id int primary key, title text, body text, words tsvector);
         create index body on posts using gin (to_tsvector('english', body));
         create index words on posts using gin (words)",
    )
    .await;
    api.write(Method::PATCH, "/admin/collections/posts", r#"{"full_scans":false}"#).await;
    // Restore the indexes of feature level 9, and add one that SQL does not own.
    let mut changes = Vec::new();
    for name in ["body", "words"] {
        let drop = DropIndex { collection: "posts".to_owned(), name: name.to_owned() };
        changes.push(Change::DropIndex(drop));
    }
    for name in ["body", "words", "title"] {
        let body = json!({ "name": name, "text": [name] }).to_string();
        let index = aerodb_engine::prepare::index(body.as_bytes(), api.state.limits()).unwrap();
        let create = CreateIndex { collection: "posts".to_owned(), index: Some(index) };
        changes.push(Change::CreateIndex(create));
    }
    api.edit_record("posts", remove_typed_records, changes).await;

    let is_built = || {
        let table = api.state.local().unwrap().collection("posts").unwrap();
        table.indexes.iter().all(|index| index.state() == aerodb_proto::IndexState::Ready)
    };
    super::budgets::wait_until("the indexes", is_built).await;

    // Until the upgrade, searches scan, because the native index has no such term for row 3.
    api.run_sql(
        "insert into posts (id, body)
         values (1, 'universities'), (2, 'universités'), (3, '1.5universities')",
    )
    .await;
    let search =
        "select id from posts where to_tsvector('english', body) @@ to_tsquery('university')";
    assert_eq!(api.run_sql(search).await, json!([[1], [3]]));
    let rows = api.get("/rest/v1/posts?select=id&body=fts.university").await.json();
    assert_eq!(rows, json!([{ "id": 1 }, { "id": 3 }]));
    let plan = api.run_sql(&format!("explain analyze {search}")).await.to_string();
    assert!(plan.contains("text scan"), "{plan}");

    api.run_upgrade().await;
    let table = api.state.local().unwrap().collection("posts").unwrap();
    let mut indexed = Vec::new();
    for text in table.indexes.iter().filter_map(|index| index.text.as_ref()) {
        let analysis = aerodb_engine::index::name_analysis(text);
        indexed.push(format!("{} {analysis}", text.fields[0].path));
    }
    indexed.sort();
    let expected = [
        "body postgresql:english",
        "title english",
        "title postgresql:english",
        "words tsvector:english",
    ];
    assert_eq!(indexed, expected);
    api.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_project_diff_waits_for_the_upgrade_or_reports_it() {
    let api = TestApi::start().await;
    api.run_sql("create table older (id text primary key, n int)").await;
    let index = r#"{"name":"extra","fields":["n"]}"#;
    api.write(Method::POST, "/admin/collections/older/indexes", index).await;
    let files = api.get("/admin/project").await.json()["files"].clone();
    let body = json!({ "files": files, "secrets": {}, "sql": true }).to_string();
    let headers = [("content-type", "application/json")];
    let path = "/admin/project?dry_run=true&delete=true";
    let removal = aerodb_proto::DropIndex { collection: "older".into(), name: "extra".into() };
    api.edit_record("older", remove_typed_records, vec![Change::DropIndex(removal)]).await;

    // No task upgrades the record yet, so the wait runs out.
    let response = api.send(Method::PUT, path, &headers, body.clone()).await;
    let problem = response.refused(503, "upgrade_unfinished");
    assert!(problem.to_string().contains("still running"), "{problem}");

    // A change that builds no index on that table does not depend on the upgrade.
    let other = json!({ "files": { "collections/other": {} }, "secrets": {} }).to_string();
    let diff = api.send(Method::PUT, "/admin/project?dry_run=true", &headers, other).await.json();
    assert!(diff["changes"].to_string().contains("collections/other"), "{diff}");

    // The task pauses before its first check, so this request has to wait for it.
    aerodb_api_sql::start_sql_upgrades(&api.state);
    let diff = api.send(Method::PUT, path, &headers, body).await.json();
    assert_eq!(diff["changes"].as_array().map(Vec::len), Some(1), "{diff}");
    assert!(diff["changes"][0].to_string().contains("extra"), "{diff}");
    api.end().await;
}
