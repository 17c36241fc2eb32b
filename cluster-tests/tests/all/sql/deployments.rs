//! `aerodb deploy` gives a cluster the protection that the project has locally, and the settings of
//! its `[remotes.*]` section.
//!
//! The second argument of `project.run` is the expected exit code.

use super::supabase_projects::ProjectFixture;
use super::*;

const CONFIG: &str = "supabase/config.toml";
const DEPLOY: &str = "deploy --yes";
const FIRST: &str = "supabase/migrations/20261201000000_first.sql";
const AUTH_SETTINGS: &str = "/admin/settings/auth";
const POSTS: &str = "create table posts (id int primary key);
    insert into posts values (1);
    alter table posts enable row level security;
    create policy everyone on posts for select using (true);";
const GRANT: &str = "grant select on posts to anon;";
const REMOTES: &str = "
[api]
schemas = ['public', 'debug']
[auth]
site_url = 'http://localhost:5173'
enable_anonymous_sign_ins = false
enable_manual_linking = true
external.gitlab = { enabled = true, client_id = 'local-id', secret = 'local-secret' }
email.template.recovery = { subject = 'Forgot it?', content_path = 'recovery.html' }
email.template.invite.content_path = 'invite.html'
hook.before_user_created = { enabled = true, uri = 'http://localhost:54321/functions/v1/screen' }
[remotes.staging.auth]
enable_signup = false
[remotes.live]
api = { external_url = 'https://db.example', schemas = ['public'] }
[remotes.live.auth]
site_url = 'https://app.example'
enable_anonymous_sign_ins = true
jwt_expiry = 7200
external.github = { enabled = true, client_id = 'live-id', secret = 'env(LIVE_SECRET)' }
[remotes.live.auth.email.smtp]
host = 'mail.example'
port = 465
user = 'app@app.example'
pass = 'env(LIVE_SECRET)'
admin_email = 'no-reply@app.example'
sender_name = 'App, Inc.'
";

#[track_caller]
fn assert_contains(output: &str, expected: &str) {
    assert!(output.contains(expected), "{expected:?} is missing in: {output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn test_data_does_not_weaken_a_first_deployment() -> Result<()> {
    let policy = "create policy listen on realtime.messages for select using (true)";
    let project = ProjectFixture::start(&[
        ("supabase/config.jsonc", r#"{ "auth": { "email": { "enabled": false }, }, }"#),
        (FIRST, &format!("{POSTS}{policy}")),
    ])
    .await?;
    TestAccount::sign_up(&project.service, "ben").await?;
    project.cluster.define_sql("create table ping (id int primary key)").await?;
    project.run("collection create notes", 0).await?;
    project.run("policy create notes own --operation select --using {}", 0).await?;

    let preview = project.run("deploy --dry-run", 0).await?;
    assert!(!preview.contains("WARNING"), "{preview}");
    assert_eq!(project.read_definitions().await?["file_size_limit"], Value::Null);
    assert_contains(&project.run(DEPLOY, 0).await?, "SUPABASE_PUBLISHABLE_KEY=");
    assert_eq!(project.read_definitions().await?["file_size_limit"], 50 << 20);
    // Only the first deployment sets the defaults of omitted keys.
    assert_eq!(project.service.get(AUTH_SETTINGS).await?.body["disable_manual_linking"], true);
    let linking = json!({ "disable_manual_linking": false });
    project.service.patch(AUTH_SETTINGS, &linking).await?.ok()?;
    assert!(!project.run(DEPLOY, 0).await?.contains("a publishable key"));
    assert_ne!(project.service.get(AUTH_SETTINGS).await?.body["disable_manual_linking"], true);
    assert!(!project.can_sign_up().await);
    assert_eq!(project.count("/rest/v1/posts").await?, 1);
    project.anonymous.get("/api/posts/1/_history").await?.expect_status(403)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn default_grants_open_unprotected_objects_only_if_the_key_is_explicit() -> Result<()> {
    const SECOND: &str = "supabase/migrations/20261202000000_second.sql";
    let create =
        |name| format!("create table {name} (id int primary key); insert into {name} values (1);");
    let granted = format!("{POSTS}{} grant all on tags to anon, authenticated", create("tags"));
    let project = ProjectFixture::start(&[(CONFIG, ""), (FIRST, &granted)]).await?;
    assert_contains(&project.run(DEPLOY, 0).await?, "security is disabled on table tags");

    // These objects would be open only through default grants, so the configuration must decide.
    let exposing = "create view all_posts as select * from posts;
        create function total() returns int language sql security definer as 'select 1';
        revoke execute on function total from public";
    project.write(SECOND, &format!("{}{exposing}", create("ledger")))?;
    for (command, exit_code) in [(DEPLOY, 1), ("migration up --dry-run", 0)] {
        let output = project.run(command, exit_code).await?;
        assert_contains(&output, "closed: function total, table ledger, view all_posts");
    }
    project.write(CONFIG, "api.auto_expose_new_tables = true")?;
    assert_contains(&project.run("deploy --dry-run", 0).await?, "rows are open");
    project.write(CONFIG, "api.auto_expose_new_tables = false")?;
    assert!(!project.run(DEPLOY, 0).await?.contains("rows are open"));
    assert_eq!(project.count("/rest/v1/ledger").await?, 0);

    // Once the default grants are revoked, setting the key to true does not restore them.
    project.write("supabase/migrations/20261203000000_third.sql", &create("later"))?;
    project.write(CONFIG, "")?;
    project.run("deploy --dry-run", 0).await?;
    project.write(CONFIG, "api.auto_expose_new_tables = true")?;
    assert_contains(&project.run(DEPLOY, 0).await?, "has revoked its default grants");
    assert_eq!(project.count("/rest/v1/later").await?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_matching_section_relaxes_settings_and_supplies_secrets() -> Result<()> {
    let project = ProjectFixture::start(&[
        (CONFIG, REMOTES),
        (FIRST, "create schema debug; create table debug.events (id int primary key)"),
        ("supabase/recovery.html", "<a href='{{ .SiteURL }}/reset'>Reset</a>"),
        ("supabase/invite.html", "<a href='http://localhost:5173'>Join</a>"),
    ])
    .await?;
    assert_contains(&project.run(DEPLOY, 2).await?, "--remote");
    assert_contains(&project.run("deploy --yes --remote live", 2).await?, "LIVE_SECRET");
    assert_eq!(project.read_definitions().await?["file_size_limit"], Value::Null);
    project.write(".env.live", "LIVE_SECRET=hush/1")?;
    let output = project.run("deploy --yes --remote live", 0).await?;
    assert_contains(&output, "SUPABASE_URL=https://db.example");
    assert_contains(&output, "password.min_length stays stricter");
    assert!(!output.contains("hush"), "{output}");

    // The cluster now has the section's URL, and keeps its secrets.
    project.write(".env.live", "")?;
    project.service.patch(AUTH_SETTINGS, &json!({ "disable_manual_linking": true })).await?.ok()?;
    for command in [DEPLOY, "migration up"] {
        let output = project.run(command, 0).await?;
        assert_contains(&output, "disable_manual_linking stays stricter");
        assert!(!output.contains(": setting"), "{output}");
    }
    let settings = project.service.get(AUTH_SETTINGS).await?.ok()?.body;
    for (setting, expected) in [
        ("/site_url", json!("https://app.example")),
        ("/hooks/before_user_created/uri", json!("function:screen")),
        ("/signup", json!(true)),
        ("/anonymous_users", json!(true)),
        ("/access_token_seconds", json!(7200)),
        ("/mail_server", json!("smtps://app%40app.example@mail.example:465")),
        ("/providers/github/client_id", json!("live-id")),
        ("/templates/recovery/subject", json!("Forgot it?")),
    ] {
        assert_eq!(settings.pointer(setting), Some(&expected), "{setting}");
    }
    assert!(!settings.to_string().contains("local"), "{settings}");
    let output = project.run("migration up --remote none", 0).await?;
    assert_contains(&output, "schema debug stays stricter");
    assert_eq!(project.read_definitions().await?["exposed_schemas"], json!(["public"]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_native_project_deploys_with_definitions_or_migrations() -> Result<()> {
    for file in ["aerodb/sql/posts.sql", "aerodb/migrations/1_posts.sql"] {
        let project = ProjectFixture::start(&[]).await?;
        project.run("collection create visits", 0).await?;
        project.run("init", 0).await?;
        project.write(file, &POSTS.replace("insert into posts values (1);", GRANT))?;
        project.write("aerodb/policies/posts.json", "[]")?;
        project.write("aerodb/buckets/covers.json", "{}")?;
        project.run("deploy --dry-run", 0).await?;
        assert_eq!(project.read_definitions().await?["tables"], json!([]));
        project.run(DEPLOY, 0).await?;
        project.anonymous.get("/rest/v1/posts").await?.ok()?;
        project.service.get("/storage/v1/bucket/covers").await?.ok()?;
        assert_contains(&project.run(DEPLOY, 0).await?, "no changed functions or project files");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_runs_again_when_it_changes_back() -> Result<()> {
    let project = ProjectFixture::start(&[
        (CONFIG, "db.seed.sql_paths = ['*/rows.sql']"),
        ("supabase/migrations/1_runs.sql", "create table runs (id serial primary key, n int)"),
        ("supabase/a/rows.sql", "insert into runs (n) values (0)"),
    ])
    .await?;
    for number in [1, 2, 1, 1, 2, 1] {
        project.write("supabase/b/rows.sql", &format!("insert into runs (n) values ({number})"))?;
        project.run("migration up --include-seed", 0).await?;
    }
    let rows = project.service.query_rows("select n from runs order by id").await?;
    // A seed is skipped only if it is unchanged since its last run, like the repeated 1.
    assert_eq!(rows, json!([[0], [1], [2], [1], [2], [1]]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_configuration_decides_whether_connections_expose_their_objects() -> Result<()> {
    let project = ProjectFixture::start(&[(FIRST, POSTS)]).await?;
    for (config, expected) in [
        ("", "default"),
        ("api.auto_expose_new_tables = true", "on"),
        ("", "default"),
        ("api.auto_expose_new_tables = false", "off"),
        ("api.auto_expose_new_tables = true", "off"),
        ("remotes.production.api.auto_expose_new_tables = true", "on"),
    ] {
        project.write(CONFIG, config)?;
        project.run(DEPLOY, 0).await?;
        assert_eq!(project.read_definitions().await?["expose_connection_objects"], expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disabling_row_level_security_needs_a_flag() -> Result<()> {
    const SECOND: &str = "supabase/migrations/20261202000000_second.sql";
    const FORCE: &str = "deploy --yes --allow-disable-rls";
    let disable = "alter table posts disable row level security;";
    let project =
        ProjectFixture::start(&[(CONFIG, "api.auto_expose_new_tables = true"), (FIRST, POSTS)])
            .await?;
    project.run(DEPLOY, 0).await?;
    project.write(SECOND, &format!("{disable} revoke all on posts from anon, authenticated"))?;
    project.run("deploy --dry-run", 0).await?;
    for script in [
        &format!("do $$ begin {disable} end $$"),
        &format!("{disable} alter table posts rename to articles"),
        "drop table posts; create table posts (id int primary key)",
        disable,
    ] {
        project.write(SECOND, script)?;
        assert_contains(&project.run(DEPLOY, 1).await?, "--allow-disable-rls");
    }
    project.run(FORCE, 0).await?;
    project.run(DEPLOY, 0).await?;

    let native = ProjectFixture::start(&[]).await?;
    let file = "aerodb/sql/posts.sql";
    native.run("init", 0).await?;
    native.write(file, &POSTS.replace("insert into posts values (1);", GRANT))?;
    native.run(DEPLOY, 0).await?;
    native.write(file, &format!("create table posts (id int primary key); {GRANT}"))?;
    assert_contains(&native.run(DEPLOY, 1).await?, "--allow-disable-rls");
    native.run(FORCE, 0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_function_stops_serving() -> Result<()> {
    let code = ("supabase/functions/hello/index.ts", "Deno.serve(() => new Response('hello'))");
    let project = ProjectFixture::start(&[(CONFIG, ""), code]).await?;
    project.run(DEPLOY, 0).await?;
    project.write(CONFIG, "functions.hello.enabled = false")?;
    project.run("deploy --yes --except functions/hello", 0).await?;
    let preview = project.run("deploy --dry-run", 0).await?;
    project.service.get("/functions/v1/hello").await?.ok()?;
    project.run(DEPLOY, 0).await?;
    project.service.get("/functions/v1/hello").await?.expect_status(404)?;
    assert_contains(&preview, "delete functions/hello");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_section_without_a_url_is_not_assumed_for_the_cluster_of_another_project() -> Result<()> {
    let project = ProjectFixture::start(&[
        (CONFIG, "remotes.production.auth.site_url = 'https://app.example'"),
        (FIRST, POSTS),
        ("other/migrations/1_other.sql", "create schema other"),
    ])
    .await?;
    project.run("deploy --dry-run", 0).await?;
    let other_site = json!({ "site_url": "https://other.example" });
    project.service.patch(AUTH_SETTINGS, &other_site).await?.ok()?;
    assert_contains(&project.run(DEPLOY, 2).await?, "site URL https://other.example");
    project.run("migration up --dir other/migrations", 0).await?;
    for command in [DEPLOY, "migration up"] {
        assert_contains(&project.run(command, 2).await?, "another project, with the migration 1");
    }
    project.run("deploy --yes --remote production", 0).await?;
    assert_contains(&project.run(DEPLOY, 0).await?, "using [remotes.production]");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_migration_needs_a_flag_and_index_advice_is_sql() -> Result<()> {
    let project = ProjectFixture::start(&[(CONFIG, ""), (FIRST, POSTS)]).await?;
    project.run(DEPLOY, 0).await?;
    let drafts = "create table drafts (id int primary key, author uuid not null);
        alter table drafts enable row level security;
        create policy own on drafts using (author = auth.uid())";
    project.write("supabase/migrations/20261101000000_older.sql", drafts)?;
    assert_contains(&project.run(DEPLOY, 1).await?, "--include-all");
    let mut output = project.run("deploy --yes --include-all", 0).await?;
    output += &project.run(DEPLOY, 0).await?;
    assert_contains(&output, "create index on public.drafts (author)");
    assert!(!output.contains("aerodb index create"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restriction_that_cannot_be_applied_stops_the_command_before_any_change() -> Result<()> {
    let project = ProjectFixture::start(&[(FIRST, POSTS)]).await?;
    for (key, value) in [
        ("auth.captcha.enabled", "true"),
        ("auth.enable_sign_up", "false"),
        ("db.network_restrictions", "{ enabled = true, allowed_cidrs = ['10.0.0.0/8'] }"),
        ("auth.rate_limit.token_verifications", "3"),
        ("auth.hook.before_user_created", "{ enabled = true, uri = 'http://localhost:3000/a' }"),
    ] {
        project.write(CONFIG, &format!("auth.enable_signup = false\n{key} = {value}"))?;
        for command in [DEPLOY, "migration up"] {
            assert_contains(&project.run(command, 2).await?, key);
        }
    }
    assert_eq!(project.read_definitions().await?["tables"], json!([]));
    assert!(project.can_sign_up().await);

    let bucket = json!({ "name": "covers", "allowed_mime_types": ["image/*", "text/html"] });
    project.service.post("/storage/v1/bucket", &bucket).await?.ok()?;
    let types = "storage.buckets.covers.allowed_mime_types";
    project.write(CONFIG, &format!("{types} = ['video/mp4']"))?;
    assert_contains(&project.run(DEPLOY, 2).await?, types);
    project
        .write(CONFIG, &format!("{types} = ['video/mp4', 'image/png']\nauth.enabled = false"))?;
    project.run(DEPLOY, 0).await?;
    let bucket = project.service.get("/storage/v1/bucket/covers").await?.ok()?.body;
    assert_eq!(bucket["allowed_mime_types"], json!(["image/png"]));
    assert_eq!(project.service.get(AUTH_SETTINGS).await?.body["signup"], false);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_roles_file_runs_on_a_new_cluster_and_on_request() -> Result<()> {
    const ROLES: &str = "supabase/roles.sql";
    let roles = "SET default_transaction_read_only = off;
        CREATE ROLE editor; ALTER ROLE editor WITH INHERIT NOCREATEROLE NOCREATEDB NOLOGIN;
        CREATE ROLE author; ALTER ROLE author NOLOGIN;
        GRANT SET ON PARAMETER log_min_messages TO supabase_realtime_admin;";
    let migration = format!("{POSTS} grant select on posts to editor; create role author");
    let project = ProjectFixture::start(&[(FIRST, &migration), (ROLES, roles)]).await?;
    project.run(DEPLOY, 0).await?;
    assert_contains(&project.run("migration up", 0).await?, "no pending migrations");

    project.write(ROLES, "create role editor noinherit; create role reviewer")?;
    assert_contains(&project.run("migration up", 0).await?, "no pending migrations");
    let later = "supabase/migrations/20990101000000_review.sql";
    project.write(later, "grant select on posts to reviewer")?;
    assert_contains(&project.run("migration up", 1).await?, "--include-roles");
    project.run("migration up --include-roles", 0).await?;
    let query = "select rolname, rolinherit from pg_roles
        where rolname in ('editor', 'reviewer') order by 1";
    let expected = json!([["editor", false], ["reviewer", true]]);
    assert_eq!(project.service.query_rows(query).await?, expected);
    Ok(())
}
