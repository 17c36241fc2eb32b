//! The final run of `aerodb move` applies the access that the source has revoked since the
//! rehearsal, or fails.

use super::supabase_projects::ProjectFixture;
use super::*;

const DUMP: &str = "dump.sql";
const MOVE: &str = "move dump.sql --yes";
const REMOVE: &str = "move dump.sql --yes --deleted remove";
const SCHEMA: &str = "
SELECT pg_catalog.set_config('search_path', '', false);
CREATE TABLE public.teams (id integer PRIMARY KEY, name text UNIQUE);
CREATE TABLE public.staff (
  id uuid PRIMARY KEY REFERENCES auth.users (id),
  team integer REFERENCES public.teams (id) ON DELETE CASCADE);
ALTER TABLE public.staff ENABLE ROW LEVEL SECURITY;
";
const STAFF: &str = "select u.email, t.name from auth.users u
    left join staff s using (id) left join teams t on t.id = s.team order by 1";

fn format_user_id(number: u32) -> String {
    format!("00000000-0000-4000-8000-{number:012}")
}

/// A dump of `teams`, and of the users with these numbers and teams.
fn build_dump(teams: &[(u32, &str)], staff: &[(u32, u32)]) -> String {
    let mut sql = SCHEMA.to_owned();
    for (id, name) in teams {
        sql += &format!("INSERT INTO public.teams (id, name) VALUES ({id}, '{name}');\n");
    }
    for (number, team) in staff {
        let id = format_user_id(*number);
        sql += &format!(
            "INSERT INTO auth.users (id, email) VALUES ('{id}', 'u{number}@example.com');
             INSERT INTO public.staff (id, team) VALUES ('{id}', {team});\n"
        );
    }
    sql
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_rows_and_users_are_removed_or_fail_the_run() -> Result<()> {
    let rehearsed = build_dump(&[(1, "red"), (2, "blue")], &[(1, 1), (2, 1)]);
    let project = ProjectFixture::start(&[(DUMP, &rehearsed)]).await?;
    let service = &project.service;
    project.run(MOVE, 0).await?;
    service.query_rows("insert into teams values (9, 'local')").await?;

    // The first user leaves the deleted team, so its cascade must not reach that row.
    project.write(DUMP, &build_dump(&[(2, "blue")], &[(1, 2)]))?;
    let output = project.run(MOVE, 1).await?;
    assert!(output.contains("u2@example.com") && output.contains("--deleted remove"), "{output}");
    project.run("move dump.sql --yes --deleted keep", 0).await?;
    assert_eq!(service.query_rows("select count(*) from staff").await?, json!([[2]]));
    project.run(REMOVE, 0).await?;
    assert_eq!(service.query_rows(STAFF).await?, json!([["u1@example.com", "blue"]]));
    assert_eq!(service.query_rows("select id from teams order by 1").await?, json!([[2], [9]]));
    project.run(MOVE, 0).await?;

    // Removed records return with the source's, unlike those that were deleted in the cluster.
    project.write(DUMP, &rehearsed)?;
    project.run(MOVE, 0).await?;
    let both = json!([["u1@example.com", "red"], ["u2@example.com", "red"]]);
    assert_eq!(service.query_rows(STAFF).await?, both);

    // A new row has the unique name of a deleted one.
    project.write(DUMP, &build_dump(&[(3, "red"), (2, "blue")], &[(1, 3), (2, 3)]))?;
    assert!(project.run(REMOVE, 1).await?.contains("twice with --replace"));
    assert_eq!(service.query_rows(STAFF).await?, both);
    for exit_code in [1, 0] {
        project.run(&format!("{REMOVE} --replace"), exit_code).await?;
    }
    assert_eq!(service.query_rows(STAFF).await?, both);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_mfa_factors_and_new_policies_fail_the_run() -> Result<()> {
    let bucket =
        "INSERT INTO storage.buckets (id, name, public) VALUES ('covers', 'covers', true);";
    let rehearsed = format!("{}{bucket}\n", build_dump(&[(1, "red")], &[(1, 1)]));
    let factor = format!(
        "INSERT INTO auth.mfa_factors (user_id, status) VALUES ('{}', 'verified');",
        format_user_id(1)
    );
    let project = ProjectFixture::start(&[(DUMP, &format!("{rehearsed}{factor}"))]).await?;
    assert!(project.run(MOVE, 1).await?.contains("MFA factors (1)"));
    assert_eq!(project.service.query_rows("select count(*) from auth.users").await?, json!([[0]]));
    project.run("move dump.sql --yes --allow-weaker-sign-in", 0).await?;

    project.write(DUMP, &rehearsed.replace("true", "false"))?;
    project.run(MOVE, 0).await?;
    assert_eq!(project.service.get("/storage/v1/bucket/covers").await?.body["public"], false);

    let policy = "CREATE POLICY nobody ON public.staff AS RESTRICTIVE USING (false);";
    project.write(DUMP, &format!("{rehearsed}{policy}"))?;
    assert!(project.run(MOVE, 1).await?.contains("they differ from the cluster's"));
    project.cluster.define_sql(policy).await?;
    project.run(MOVE, 0).await?;
    // A change that only the cluster has is no failure.
    project.cluster.define_sql("drop policy nobody on staff").await?;
    project.run(MOVE, 0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_or_bucket_that_the_source_has_dropped_fails_the_run() -> Result<()> {
    let remaining = build_dump(&[(1, "red")], &[(1, 1)]);
    let rehearsed = format!(
        "{remaining}CREATE TABLE public.drafts (id integer PRIMARY KEY);
         INSERT INTO storage.buckets (id, name, public) VALUES ('covers', 'covers', true);"
    );
    let project = ProjectFixture::start(&[(DUMP, &rehearsed)]).await?;
    project.run(MOVE, 0).await?;
    project.service.query_rows("create table own (id int primary key)").await?;
    project.run(MOVE, 0).await?;

    project.write(DUMP, &remaining)?;
    let output = project.run(REMOVE, 1).await?;
    assert!(output.contains("collection drafts") && output.contains("bucket covers"), "{output}");
    assert!(!output.contains("collection own"), "{output}");
    project.run("move dump.sql --yes --deleted keep", 0).await?;
    project.service.query_rows("drop table drafts").await?;
    project.service.delete("/storage/v1/bucket/covers").await?.ok()?;
    project.run(MOVE, 0).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_buckets_of_another_project_do_not_count_as_dropped() -> Result<()> {
    let first = "CREATE TABLE public.drafts (id integer PRIMARY KEY);
        INSERT INTO storage.buckets (id, name, public) VALUES ('covers', 'covers', true);";
    let project = ProjectFixture::start(&[(DUMP, first)]).await?;
    project.run(MOVE, 0).await?;
    project.write(DUMP, "CREATE TABLE public.songs (id integer PRIMARY KEY);")?;
    project.run(MOVE, 0).await.map(drop)
}
