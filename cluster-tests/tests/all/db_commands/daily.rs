//! The commands of a developer's daily work.

use serde_json::{Value, json};

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_diff_reproduces_the_changes() -> Result<()> {
    let (node, other) = tokio::try_join!(ProjectNode::start(), ProjectNode::start())?;
    assert_contains(&node.run("db diff", 1).await?, &["has not been applied"]);
    node.run("migration up", 0).await?;
    assert_eq!(node.run("db diff", 0).await?, "no changes\n");
    node.write("changes.sql", include_str!("changes.sql"))?;
    node.run("sql --file changes.sql", 0).await?;
    node.run("db diff --file ../outside", 2).await?;
    let output = node.run("db diff --file dashboard", 0).await?;
    assert_contains(&output, &["table shirts is dropped", "column secret of players is dropped"]);
    assert_eq!(output.matches("warning").count(), 2, "{output}");
    assert_eq!(node.run("db diff", 0).await?, "no changes\n");
    assert_contains(&node.run("migration up", 0).await?, &["no pending migrations"]);

    // The files alone give another cluster the same definitions.
    let directory = node.root.path().join("supabase/migrations");
    other.run(&format!("migration up --dir {}", directory.display()), 0).await?;
    assert_contains(&node.run("gen types --local", 3).await?, &["needs a running project"]);
    let types = node.run("gen types typescript", 0).await?;
    assert_eq!(other.run("gen types", 0).await?, types);

    node.run("migration new later", 0).await?;
    let names = std::fs::read_dir(&directory)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    assert!(names.len() == 3 && names[2].to_string_lossy().ends_with("_later.sql"), "{names:?}");

    let policy = json!({
        "name": "own photos", "operation": "select", "roles": ["authenticated"],
        "using": { "owner": "$auth.uid" },
    });
    node.cluster.client(1).post("/admin/collections/_objects/policies", &policy).await?.ok()?;
    assert_contains(&node.run("db diff", 0).await?, &["native policy own photos"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diff_deploys_changed_buckets() -> Result<()> {
    let (node, other) = tokio::try_join!(ProjectNode::start(), ProjectNode::start())?;
    let buckets = "insert into storage.buckets (id, name) values ('kept', 'kept'), ('old', 'old');";
    node.write("supabase/migrations/20260101000000_project.sql", buckets)?;
    node.write("supabase/migrations/20260102000000_schema.sql", "create schema internal;")?;
    node.run("migration up", 0).await?;
    let changes = "update storage.buckets set public = true where id = 'kept';
        delete from storage.buckets where id = 'old';";
    node.write("changes.sql", changes)?;
    node.run("sql --file changes.sql", 0).await?;
    let photos = json!({ "id": "photos", "name": "photos", "allowed_mime_types": ["image/png"] });
    node.cluster.client(1).post("/storage/v1/bucket", &photos).await?.ok()?;
    assert_contains(&node.run("db diff --file buckets", 0).await?, &["bucket old is deleted"]);

    let other = ProjectNode { cluster: other.cluster, root: node.root };
    let output = other.run("deploy --yes", 0).await?;
    assert!(!output.contains("is not atomic"), "{output}");
    let photos = other.cluster.client(1).get("/storage/v1/bucket/photos").await?.ok()?.body;
    assert_eq!(photos["allowed_mime_types"], json!(["image/png"]));
    let kept = other.cluster.client(1).get("/storage/v1/bucket/kept").await?.ok()?.body;
    assert_eq!(kept["public"], true);

    other.write("supabase/config.toml", "[storage.buckets.kept]\npublic = false")?;
    let output = other.run("db diff", 0).await?;
    assert_contains(&output, &["bucket kept has public = true", "no statements were generated"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diff_follows_the_schema_files() -> Result<()> {
    let node = ProjectNode::start().await?;
    let table = "create table notes (id int primary key);";
    node.write("supabase/migrations/20260101000000_project.sql", table)?;
    node.write("supabase/schemas/a.sql", table)?;
    node.write("supabase/schemas/b.sql", "alter table missing enable row level security;")?;
    assert_contains(&node.run("db diff", 1).await?, &["schemas/b.sql", "missing"]);
    node.write("supabase/schemas/b.sql", "alter table notes enable row level security;")?;
    assert_contains(&node.run("db diff", 0).await?, &["enable row level security"]);
    node.run("db diff --file secure", 0).await?;
    assert!(!node.run("db diff", 0).await?.contains("row level security"));
    node.run("migration up", 0).await?;
    assert_eq!(node.run("db diff --live", 0).await?, "no changes\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn types_have_the_relationships_and_composite_types() -> Result<()> {
    let node = ProjectNode::start().await?;
    node.run("migration up", 0).await?;
    let more = "create schema shop; create table shop.carts (id int primary key);
        create table shop.coupons (cart int unique references shop.carts,
          team int references teams)";
    node.cluster.define_sql(more).await?;
    let types = node.run("gen types --schema shop", 0).await?;
    let link = |name: &str, columns: &str, is_one: bool, relation: &str, referenced: &str| {
        format!(
            "{{ foreignKeyName: \"{name}\"; columns: [{columns}]; isOneToOne: {is_one}; \
             referencedRelation: \"{relation}\"; referencedColumns: [{referenced}] }}"
        )
    };
    let (id, team, pair) = (r#""id""#, r#""team_id""#, r#""team_id","season""#);
    let to_team = ["a_squads", "teams"].map(|it| link("players_team_id_fkey", team, false, it, id));
    // Neither `auth.users` nor another schema is a target.
    let to_team = format!("Relationships: [{}]", to_team.join(", "));
    assert_eq!(types.matches(&to_team).count(), 2, "players and z_adults: {types}");
    assert_contains(
        &types,
        &[
            &link("led_by", r#""captain""#, false, "players", id),
            &link("shirts_team_id_season_fkey", pair, false, "kits", pair),
            &format!("[{}]", link("coupons_cart_fkey", r#""cart""#, true, "carts", id)),
            r#"total: { label: string | null; mood: Database["public"]["Enums"]["mood"] | null }"#,
            r#"Returns: Database["public"]["CompositeTypes"]["total"][]"#,
        ],
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn tests_run_on_a_fork_with_their_roles() -> Result<()> {
    let node = ProjectNode::start().await?;
    node.run("migration up", 0).await?;
    let setup = "create extension pgtap; create extension supabase_test_helpers;
        select plan(1);\n\\ir shared/outer.inc";
    let aborted =
        "begin; select plan(2); update players set age = 77; select pass();\nselect 1 / 0";
    let files = [
        ("0_setup.sql", setup),
        ("shared/outer.inc", "/*\n\\ir missing.inc\n*/\n\\ir 'inner.inc'"),
        ("shared/inner.inc", "select pass()"),
        ("1_passing.sql", include_str!("passing.sql")),
        ("2_failing.sql", include_str!("failing.sql")),
        ("3_aborted.sql", aborted),
        ("4_session.sql", include_str!("session.sql")),
    ];
    for (name, content) in files {
        node.write(&format!("supabase/tests/{name}"), content)?;
    }
    let output = node.run("test db --output json", 1).await?;
    let report: Value = serde_json::from_str(output.lines().next().context("no report")?)?;
    let count = |file: usize, has_passed: bool| {
        let assertions = report["files"][file]["assertions"].as_array().into_iter().flatten();
        assertions.filter(|it| it["passed"] == has_passed && it["directive"].is_null()).count()
    };
    let counts = [0, 1, 2, 3, 4].map(|file| (count(file, true), count(file, false)));
    assert_eq!(counts, [(1, 0), (36, 0), (1, 22), (1, 0), (12, 0)], "{output}");
    assert_eq!(report["files"][1]["error"], Value::Null);
    assert_eq!(report["files"][4]["error"], Value::Null);
    assert_eq!(report["files"][2]["assertions"][1]["diagnostic"], "have: 1\nwant: 2");
    assert_contains(&report["files"][3]["error"].to_string(), &["line 2", "division by zero"]);

    let service = node.cluster.client(1);
    assert_eq!(service.query_rows("select count(*) from teams").await?, json!([[2]]));
    Ok(())
}
