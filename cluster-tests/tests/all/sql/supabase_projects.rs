//! The commands that fill a cluster from a Supabase project keep closed what the project closes.

use cluster_tests::{Cluster, Options};

use super::*;
use crate::backups::aerodb;

const CONFIG: &str = "supabase/config.toml";
const UNCHANGED: &str = "the app runs unchanged";
const MOVE: &str = "move dump.sql --yes";
const UP: &str = "migration up";
const DUMP: &str = "
SELECT pg_catalog.set_config('search_path', '', false);
CREATE TABLE public.books (id integer PRIMARY KEY, stock integer);
ALTER TABLE public.books ENABLE ROW LEVEL SECURITY;
CREATE POLICY everyone ON public.books USING (true);
INSERT INTO public.books (id, stock) VALUES (1, 5), (2, 5);
";
const GRANT: &str = "GRANT ALL ON TABLE public.books TO anon;\n";

/// A repository and an empty node.
pub(super) struct ProjectFixture {
    pub(super) cluster: Cluster,
    root: tempfile::TempDir,
    pub(super) service: TestClient,
    pub(super) anonymous: TestClient,
}

impl ProjectFixture {
    pub(super) async fn start(files: &[(&str, &str)]) -> Result<Self> {
        let cluster = Cluster::start(1, Options::unproxied()).await?;
        cluster.define_sql("select 1").await?;
        let (service, anonymous) = (cluster.client(1), cluster.client(1).with_token(None));
        let project = Self { cluster, root: tempfile::tempdir()?, service, anonymous };
        files.iter().try_for_each(|(path, content)| project.write(path, content))?;
        Ok(project)
    }

    async fn with_dump(statements: &str) -> Result<Self> {
        Self::start(&[("dump.sql", &format!("{DUMP}{GRANT}{statements}"))]).await
    }

    pub(super) fn write(&self, path: &str, content: &str) -> Result<()> {
        let path = self.root.path().join(path);
        std::fs::create_dir_all(path.parent().context("no parent")?)?;
        Ok(std::fs::write(path, content)?)
    }

    pub(super) async fn run(&self, line: &str, exit_code: i32) -> Result<String> {
        let args: Vec<&str> = line.split(' ').collect();
        let output = aerodb(&self.cluster, &args).current_dir(self.root.path()).output().await?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(output.status.code() == Some(exit_code), "{line}: {text}");
        Ok(text)
    }

    /// The number of rows that an anonymous caller gets.
    pub(super) async fn count(&self, path: &str) -> Result<usize> {
        let body = self.anonymous.get(path).await?.body;
        Ok(body.as_array().or(body["items"].as_array()).map_or(0, Vec::len))
    }

    pub(super) async fn read_definitions(&self) -> Result<Value> {
        Ok(self.service.get("/admin/sql/definitions").await?.ok()?.body)
    }

    pub(super) async fn can_sign_up(&self) -> bool {
        TestAccount::sign_up(&self.service, "ann").await.is_ok()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_applies_or_reports_each_restriction() -> Result<()> {
    let project = ProjectFixture::with_dump("").await?;
    let config =
        "auth.enable_signup = 'env(IS_OPEN)'\napi.max_rows = 1\nstorage.file_size_limit = 9";
    project.write(CONFIG, config)?;
    assert!(project.run(MOVE, 2).await?.contains("IS_OPEN"));
    project.write(".env", "export IS_OPEN=false # by invitation")?;
    assert!(project.run(MOVE, 0).await?.contains(UNCHANGED));
    assert!(!project.can_sign_up().await);
    assert_eq!(project.count("/rest/v1/books").await?, 1);
    project.service.post("/storage/v1/bucket", &json!({ "name": "covers" })).await?.ok()?;
    project.service.post("/storage/v1/object/covers/a", &json!("small")).await?.ok()?;
    let large =
        project.service.post("/storage/v1/object/covers/b", &json!("far too large")).await?;
    assert_eq!(large.body["statusCode"], "413");

    project.write(CONFIG, "auth.captcha.enabled = true\napi.enabled = false")?;
    assert!(project.run(MOVE, 2).await?.contains("auth.captcha.enabled"));
    assert_eq!(project.count("/api/books").await?, 2);
    project.write(CONFIG, "remotes.live.api.enabled = false")?;
    assert!(project.run(MOVE, 2).await?.contains("--remote"));
    // The schema is hidden, but the table keeps the definitions of the first run.
    assert!(project.run("move dump.sql --yes --remote live", 1).await?.contains("they differ"));
    assert_eq!(project.count("/api/books").await?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn migrations_follow_the_config() -> Result<()> {
    let create =
        |name| format!("create table {name} (id int primary key); insert into {name} values (1)");
    let project = ProjectFixture::start(&[
        (CONFIG, "api.schemas = ['public', 'shop']\nauth.email.enable_confirmations = true"),
        ("supabase/migrations/20250101000000_a.sql", &create("early")),
        ("supabase/migrations/20250102000000-undo.sql", "delete from early"),
        ("supabase/migrations/20261030000000_b.sql", &create("late")),
    ])
    .await?;
    project.run("migration up --dry-run", 0).await?;
    assert_eq!(project.read_definitions().await?["tables"], json!([]));
    project.run(UP, 0).await?;
    assert_eq!((project.count("/api/early").await?, project.count("/api/late").await?), (1, 0));
    assert!(!project.can_sign_up().await);
    for (config, schemas) in [
        ("", json!(["public"])),
        ("api.schemas = ['shop']", json!(["shop"])),
        ("api.schemas = ['public']", json!([])),
    ] {
        project.write(CONFIG, config)?;
        project.run(UP, 0).await?;
        assert_eq!(project.read_definitions().await?["exposed_schemas"], schemas);
    }
    assert_eq!(project.count("/api/early").await?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_restricts_a_cluster_that_has_users() -> Result<()> {
    let used = ProjectFixture::with_dump("").await?;
    TestAccount::sign_up(&used.service, "ben").await?;
    used.write(CONFIG, "auth.enable_signup = false")?;
    assert!(used.run(MOVE, 0).await?.contains(UNCHANGED));
    assert!(!used.can_sign_up().await);
    used.write("supabase/migrations/1_old.sql", "delete from books")?;
    used.write("supabase/migrations/2-manual.sql", "delete from books")?;
    let output = used.run(UP, 1).await?;
    assert!(output.contains("may have run already") && output.contains("skipping 2-"), "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_the_source_applied_do_not_run_again() -> Result<()> {
    let history =
        "COPY supabase_migrations.schema_migrations (version, name) FROM stdin;\n1\told\n\\.\n";
    for history in [history, ""] {
        let project = ProjectFixture::with_dump(history).await?;
        project.run(MOVE, 0).await?;
        project.write("supabase/migrations/1_old.sql", "delete from books")?;
        project.write("supabase/migrations/2_new.sql", "insert into books values (3, 0)")?;
        if history.is_empty() {
            project.run(UP, 1).await?;
            project.run("migration mark 1", 0).await?;
        }
        project.run(UP, 0).await?;
        assert_eq!(project.count("/rest/v1/books").await?, 3);
        let names = "select name from supabase_migrations.schema_migrations order by version";
        assert_eq!(project.service.query_rows(names).await?, json!([["old"], ["new"]]));
    }
    let project = ProjectFixture::with_dump("").await?;
    project.run(MOVE, 0).await?;
    project.write("supabase/migrations/29990101000000_new.sql", "select 1")?;
    project.run("migration up --dry-run", 0).await?;
    project.write("supabase/migrations/20200101000000_old.sql", "delete from books")?;
    assert!(project.run(UP, 1).await?.contains("may have run already"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deployments_follow_the_config_and_the_env_file() -> Result<()> {
    const DEPLOY: &str = "function deploy supabase/functions/echo --env-file secrets.env";
    const ECHO: &str = "/functions/v1/echo";
    let project = ProjectFixture::with_dump("").await?;
    let code = "Deno.serve(() => Response.json([Deno.env.get('WORD')]))";
    project.write("supabase/functions/echo/index.js", code)?;
    project.write("secrets.env", "export WORD=a#b$c # comment\nSUPABASE_URL=local")?;
    project.write(CONFIG, "functions.echo.enabled = false")?;
    project.run(MOVE, 0).await?;
    assert_eq!(project.service.get("/admin/functions").await?.body["items"], json!([]));
    project.run(DEPLOY, 2).await?;
    for command in [DEPLOY, MOVE] {
        project.write(CONFIG, "functions.echo.verify_jwt = false")?;
        project.run(DEPLOY, 0).await?;
        assert_eq!(project.anonymous.get(ECHO).await?.body, json!(["a#b$c"]));
        project.write(CONFIG, "functions.echo.verify_jwt = true")?;
        project.run(command, 0).await?;
        assert_eq!(project.count(ECHO).await?, 0);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_closes_the_writes_that_lost_parts_guard() -> Result<()> {
    let mut open = Vec::new();
    for guard in [
        "CREATE FUNCTION public.fits(integer) RETURNS boolean LANGUAGE c AS 'fits';
         ALTER TABLE public.books ADD CONSTRAINT fits CHECK (public.fits(stock));",
        "CREATE RULE count AS ON INSERT TO public.books DO SELECT 1 / new.stock;",
        "CREATE POLICY thaw ON public.books AS RESTRICTIVE FOR INSERT
           WITH CHECK (current_setting('app.frozen', true) IS NULL);",
        "CREATE FUNCTION public.gate() RETURNS void LANGUAGE plpgsql AS $$ begin
           if current_setting('request.method') = 'POST' then raise 'no'; end if; end $$;",
        // A dump without grants.
        "",
    ] {
        let grant = if guard.is_empty() { "" } else { GRANT };
        let project =
            ProjectFixture::start(&[("dump.sql", &format!("{DUMP}{grant}{guard}"))]).await?;
        let output = project.run(MOVE, 0).await?;
        let write =
            project.anonymous.post("/rest/v1/books", &json!({ "id": 3, "stock": 0 })).await?;
        if write.ok().is_ok() || output.contains(UNCHANGED) {
            open.push(guard);
        }
    }
    ensure!(open.is_empty(), "{open:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_protects_later_users_and_tables() -> Result<()> {
    let project = ProjectFixture::with_dump(
        "CREATE FUNCTION public.screen() RETURNS trigger LANGUAGE c AS 'screen';
         CREATE TRIGGER screen BEFORE INSERT ON auth.users FOR EACH ROW
           EXECUTE FUNCTION public.screen();
         CREATE FUNCTION public.secure() RETURNS event_trigger LANGUAGE plpgsql AS $$ begin
           execute format('alter table %s enable row level security',
             (select object_identity from pg_event_trigger_ddl_commands())); end $$;",
    )
    .await?;
    project.run(MOVE, 0).await?;
    let later = "create table loans (id int primary key); grant select on loans to anon";
    project.cluster.define_sql(later).await?;
    project.service.post("/rest/v1/loans", &json!({ "id": 1 })).await?.ok()?;
    assert_eq!((project.can_sign_up().await, project.count("/rest/v1/loans").await?), (false, 0));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_stops_before_it_loses_an_account_guard() -> Result<()> {
    let define = |body: &str| {
        format!(
            "CREATE FUNCTION public.screen() RETURNS trigger LANGUAGE {body};
             CREATE TRIGGER screen BEFORE UPDATE ON auth.users FOR EACH ROW
               EXECUTE FUNCTION public.screen();"
        )
    };
    let lost = ProjectFixture::with_dump(&define("c AS 'screen'")).await?;
    assert!(lost.run(MOVE, 1).await?.contains("--allow-lost-trigger screen"));
    assert_eq!(lost.read_definitions().await?["file_size_limit"], Value::Null);
    assert!(
        !lost.run("move dump.sql --yes --allow-lost-trigger screen", 0).await?.contains(UNCHANGED)
    );
    assert_eq!(lost.count("/rest/v1/books").await?, 2);

    let kept = ProjectFixture::with_dump(&define("plpgsql AS $$ begin raise 'no'; end $$")).await?;
    assert!(kept.run(MOVE, 0).await?.contains(UNCHANGED));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_files_keep_the_privileges_on_sequences() -> Result<()> {
    let sql = "create table loans (id serial primary key);
        create sequence kept; create sequence revoked;
        revoke all on sequence revoked, loans_id_seq from anon;
        alter default privileges in schema public revoke all on sequences from anon;
        create sequence later; create sequence granted;
        grant usage on sequence granted to anon;
        create function draw(name text) returns bigint language sql as 'select nextval(name)';";
    let project = ProjectFixture::start(&[("dump.sql", sql)]).await?;
    let output = project.run(MOVE, 0).await?;
    assert!(output.contains("project settings"), "{output}");
    for (name, is_open) in [("kept", true), ("revoked", false), ("later", false), ("granted", true)]
    {
        let call = project.anonymous.post("/rest/v1/rpc/draw", &json!({ "name": name })).await?;
        assert_eq!(call.body == 1, is_open, "{name}: {}\n{output}", call.body);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_gives_no_access_to_an_uncertain_role() -> Result<()> {
    let id = |at: usize| format!("00000000-0000-4000-8000-00000000000{at}");
    let roles = [("authenticated", 2), ("paused", 0), ("Paused", 0), ("anon", 0)];
    let mut sql = "GRANT ALL ON TABLE public.books TO PUBLIC;\n".to_owned();
    for (at, (role, _)) in roles.iter().enumerate() {
        sql += &format!(
            "INSERT INTO auth.users (id, email, role) VALUES ('{}', 'u{at}@example.com', '{role}');\n",
            id(at)
        );
    }
    let project = ProjectFixture::with_dump(&sql).await?;
    assert!(!project.run(MOVE, 0).await?.contains(UNCHANGED));
    let settings = project.service.get("/admin/settings/auth").await?.ok()?.body;
    assert_eq!(settings["disable_manual_linking"], true, "Supabase's defaults need no config.toml");
    for (at, (role, rows)) in roles.into_iter().enumerate() {
        let query = json!({ "sql": "select id from books", "as_user": id(at) });
        let body = project.service.post("/admin/sql", &query).await?.body;
        assert_eq!(
            body["results"][0]["rows"].as_array().map_or(0, Vec::len),
            rows,
            "{role}: {body}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_keeps_enrollment_closed() -> Result<()> {
    let project = ProjectFixture::with_dump("").await?;
    let config = "auth.mfa.totp.verify_enabled = true\nauth.sms.enable_signup = false\n\
                  auth.hook.send_sms = { enabled = true, uri = 'pg-functions://postgres/public/a' }";
    project.write(CONFIG, config)?;
    assert!(!project.run(MOVE, 0).await?.contains(UNCHANGED));
    let ann = TestAccount::sign_up(&project.service, "ann").await?;
    let factor = ann.client.post("/auth/v1/factors", &json!({ "factor_type": "totp" })).await?;
    assert!(factor.body.to_string().contains("mfa_totp_enroll_not_enabled"), "{}", factor.body);
    let settings = project.service.get("/admin/settings/auth").await?.ok()?.body;
    assert_eq!(settings["hooks"]["send_sms"], Value::Null);

    let hook = "{ enabled = true, uri = 'pg-functions://postgres/public/absent' }";
    project.write(CONFIG, &format!("auth.hook.before_user_created = {hook}"))?;
    assert!(project.run(MOVE, 1).await?.contains("function public.absent does not exist"));
    Ok(())
}
