//! The operator's commands against a real cluster: indexes, plans, figures and transactions from
//! the command line.

use cluster_tests::{Cluster, Options};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::backups::aerodb;

/// A cluster, and what is asked of it by commands.
struct CommandRunner {
    cluster: Cluster,
}

/// Output and exit code of a command.
struct CommandRunOutput {
    code: i32,
    out: String,
    err: String,
}

impl CommandRunner {
    async fn start() -> Self {
        let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
        Self { cluster }
    }

    /// The command, to any of the nodes.
    fn command(&self, args: &[&str]) -> Command {
        aerodb(&self.cluster, args)
    }

    async fn run(&self, args: &[&str]) -> CommandRunOutput {
        let output = self.command(args).output().await.unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        CommandRunOutput {
            code: output.status.code().unwrap(),
            out: text(output.stdout),
            err: text(output.stderr),
        }
    }

    /// Runs it, and checks how it ends and that it says all these words.
    #[track_caller]
    fn check<'a>(
        &'a self,
        args: &'a [&str],
        code: i32,
        says: &'a [&str],
    ) -> impl Future<Output = ()> + 'a {
        let place = std::panic::Location::caller();
        async move {
            let said = self.run(args).await;
            let text = format!("{}{}", said.out, said.err);
            assert_eq!(said.code, code, "{place}: {args:?}: {text}");
            for word in says {
                assert!(text.contains(word), "{place}: {args:?}: '{word}' is missing in: {text}");
            }
        }
    }

    /// Its output as JSON.
    async fn json(&self, args: &[&str]) -> Value {
        let said = self.run(&[args, &["--output", "json"]].concat()).await;
        assert_eq!(said.code, 0, "{args:?}: {}{}", said.out, said.err);
        serde_json::from_str(&said.out).unwrap()
    }

    async fn insert(&self, documents: &[Value]) {
        let client = self.cluster.client(1);
        client.post("/api/c", &json!(documents)).await.unwrap().expect_status(201).unwrap();
    }
}

async fn operator() -> CommandRunner {
    let operator = CommandRunner::start().await;
    operator.check(&["collection", "create", "c"], 0, &["created collection c"]).await;
    operator
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cli_manages_indexes_and_shows_plans_and_statistics() {
    let operator = operator().await;
    let city = |n: u64| if n.is_multiple_of(2) { "Oslo" } else { "Bergen" };
    let document = |n: u64| json!({"id": format!("{n:04}"), "n": n, "city": city(n)});
    operator.insert(&(0..900).map(document).collect::<Vec<_>>()).await;

    let create = ["index", "create", "c", "--field", "n:desc"];
    let made = operator.json(&[&create[..], &["--wait"]].concat()).await;
    assert_eq!(
        (&made["name"], &made["state"], &made["entries"]),
        (&"n_desc".into(), &"ready".into(), &900.into())
    );
    operator.check(&create, 1, &["index_exists", "--if-not-exists"]).await;
    operator.check(&[&create[..], &["--if-not-exists"]].concat(), 0, &["n_desc is ready"]).await;
    operator
        .check(
            &[&create[..], &["--if-not-exists", "--unique"]].concat(),
            1,
            &["but true was requested"],
        )
        .await;
    operator
        .check(
            &["index", "create", "c", "-F", "city", "--unique", "--wait"],
            1,
            &["duplicate values", "failed"],
        )
        .await;
    operator.check(&["index", "create", "c", "-F", "a", "-f", "{a}"], 2, &["not valid JSON"]).await;
    operator.check(&["index", "create", "x", "-F", "a"], 1, &["collection_not_found"]).await;
    operator
        .check(
            &["index", "list", "c"],
            0,
            &["n_desc", "n.desc", "ready", "900", "unique", "failed"],
        )
        .await;
    operator
        .check(&["collection", "stats", "c"], 0, &["900 documents", "n_desc", "failed: "])
        .await;
    let stats = operator.json(&["collection", "stats", "c"]).await;
    let index = &stats["indexes"][0];
    assert_eq!(
        (&stats["documents"], &index["name"], &index["entries"]),
        (&900.into(), &"n_desc".into(), &900.into())
    );
    operator
        .check(&["collection", "describe", "c"], 0, &["documents  ", "900", "n_desc", "ready"])
        .await;

    let referring = [
        "collection",
        "create",
        "notes",
        "--reference",
        "of:c:cascade",
        "--reference",
        "parent:notes",
    ];
    operator.check(&referring, 0, &["created collection notes"]).await;
    operator
        .check(&["index", "list", "notes"], 0, &["_ref_of", "_ref_parent", "reference", "ready"])
        .await;
    operator
        .check(&["index", "drop", "notes", "_ref_of", "--yes"], 1, &["index_of_reference"])
        .await;
    operator
        .check(&["collection", "drop", "c", "--yes"], 1, &["collection_referenced", "notes"])
        .await;
    operator
        .check(&["collection", "create", "x", "--reference", "of"], 2, &["author_id:users"])
        .await;

    operator
        .check(
            &["collection", "create", "large", "--no-full-scans"],
            0,
            &["created collection large"],
        )
        .await;
    operator
        .check(
            &["query", "large", "-f", r#"{"n":1}"#],
            1,
            &["full_scan_forbidden", "create an index on a filtered field"],
        )
        .await;
    operator.check(&["query", "large"], 0, &["0 documents"]).await;
    operator.check(&["explain", "large", "-f", r#"{"n":1}"#], 0, &["forbids"]).await;

    let few = r#"{"n":{"$lt":9},"city":"Oslo"}"#;
    let says = [
        "1. scan index n_desc where {\"n\":{\"$lt\":9}}",
        "chosen",
        "full scan",
        "city",
        "not applicable",
    ];
    operator
        .check(&["explain", "c", "--filter", few, "--order", "n.desc", "--limit", "3"], 0, &says)
        .await;
    operator
        .check(
            &["explain", "c", "--filter", few, "--analyze"],
            0,
            &["actual: 9 documents examined", "5 matched"],
        )
        .await;
    let plan = operator.json(&["explain", "c", "--filter", few]).await;
    assert_eq!(
        (&plan["plan"]["index"], &plan["bounds"]),
        (&"n_desc".into(), &json!([{"n":{"$lt":9}}])),
        "{plan}"
    );
    operator
        .check(&["explain", "c", "--filter", r#"{"n":{"$nearby":1}}"#], 1, &["unknown_operator"])
        .await;

    let groups = [
        "query",
        "c",
        "--group-by",
        "city",
        "-a",
        "n=count",
        "-a",
        "top=max:n",
        "--order",
        "n,city",
    ];
    operator
        .check(&groups, 0, &["CITY      N  TOP\nBergen  450  899\nOslo    450  898\n\n2 groups"])
        .await;
    operator.check(&["query", "c", "--distinct", "city", "--count"], 0, &["2 groups of 2"]).await;
    operator
        .check(
            &["query", "c", "-f", few, "--count", "-l", "2"],
            0,
            &["2 documents of 5", "--cursor"],
        )
        .await;

    operator.check(&["index", "drop", "c", "n_desc"], 2, &["--yes"]).await;
    operator
        .check(&["index", "drop", "c", "n_desc", "--yes"], 0, &["dropped index n_desc of c"])
        .await;
    operator.check(&["index", "drop", "c", "n_desc", "--yes"], 1, &["index_not_found"]).await;

    // All that match, in parts; what is changed still matches.
    let oslo = r#"{"city":"Oslo"}"#;
    let update = [
        "update",
        "c",
        "--filter",
        oslo,
        "--patch",
        r#"{"$inc":{"seen":1}}"#,
        "--batch-size",
        "200",
    ];
    operator.check(&update, 0, &["450 documents changed"]).await;
    operator
        .check(&["query", "c", "-f", r#"{"seen":1}"#, "--count"], 0, &["documents of 450"])
        .await;
    operator.check(&["update", "c", "--filter", oslo], 2, &["--set"]).await;
    let delete = ["delete", "c", "--filter", oslo, "--batch-size", "200"];
    operator
        .check(&[&delete[..], &["--dry-run"]].concat(), 0, &["450 documents would be deleted"])
        .await;
    operator.check(&delete, 2, &["--yes"]).await;
    operator.check(&[&delete[..], &["--yes"]].concat(), 0, &["450 documents deleted"]).await;
    operator.check(&["query", "c", "--count"], 0, &["documents of 450"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cli_deletes_a_user_with_descendants_in_batches() {
    let operator = CommandRunner::start().await;
    let client = operator.cluster.client(1);
    let user = client.post("/auth/v1/admin/users", &json!({ "email": "ann@example.com" })).await;
    let user = user.unwrap().ok().unwrap().body["id"].as_str().unwrap().to_owned();
    let sql = async |script: &str| operator.json(&["sql", script]).await;
    let count = async |from: &str| {
        sql(&format!("select count(*) from {from}")).await["results"][0]["rows"][0][0].clone()
    };
    sql("create table teams (id int primary key, owner uuid references auth.users on delete cascade);
         create table tasks (id int primary key, team int references teams on delete cascade,
           parent int references tasks on delete cascade, unique (id, team));
         alter table teams add column pinned int references tasks;
         create table notes (id int primary key, team int references teams on delete set null);
         create table invoices (id int primary key, task int references tasks);
         create table links (id int primary key, task int, team int,
           constraint link_task foreign key (task, team) references tasks (id, team));
         create function keep() returns trigger language plpgsql as $$
           begin raise exception 'team is locked'; end $$;
         create trigger keep before delete on teams for each row execute function keep()")
    .await;
    // Team 1 and task 1 form a cycle. The subtasks are a chain, and belong to the other team.
    sql(&format!(
        "insert into teams values (1, '{user}', null), (2, null, null);
         insert into tasks values (1, 1, null), (100, 2, null);
         insert into tasks select n, 2, n - 1 from generate_series(2, 30) n;
         update teams set pinned = 1 where id = 1;
         insert into invoices values (1, 30)"
    ))
    .await;
    for first in [1, 601] {
        let notes: Vec<Value> =
            (first..first + 600).map(|id| json!({"id": id, "team": 1})).collect();
        client.post("/rest/v1/notes", &json!(notes)).await.unwrap().expect_status(201).unwrap();
    }

    let filter = json!({ "id": user }).to_string();
    let delete =
        ["delete", "auth.users", "-f", filter.as_str(), "--cascade", "--batch-size", "200"];
    let confirmed = [&delete[..], &["--yes"]].concat();
    operator.check(&delete, 2, &["not atomic", "--yes"]).await;
    operator.check(&confirmed, 1, &["nothing was deleted", "link_task"]).await;
    sql("drop table links").await;
    operator.check(&confirmed, 1, &["nothing was deleted", "of invoices"]).await;
    sql("delete from invoices").await;
    let dry_run = [&delete[..], &["--dry-run"]].concat();
    operator.check(&dry_run, 0, &["1 document and 31 descendants would be deleted"]).await;
    assert_eq!(count("tasks").await, 31);

    operator.check(&confirmed, 1, &["stopped after deleting 29 of 32", "team is locked"]).await;
    assert_eq!(count("tasks").await, 2);
    sql("drop trigger keep on teams").await;
    operator.check(&confirmed, 0, &["1 document and 2 descendants deleted"]).await;
    for (from, expected) in
        [("auth.users", 0), ("teams", 1), ("tasks", 1), ("notes where team is null", 1_200)]
    {
        assert_eq!(count(from).await, expected, "{from}");
    }
    operator.check(&confirmed, 0, &["0 documents and 0 descendants deleted"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cli_changes_collection_settings() {
    let operator = operator().await;
    operator.insert(&[json!({"id": "a"})]).await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("schema.json");
    let file = path.to_str().unwrap();
    let write = |text: &str| std::fs::write(file, text).unwrap();
    let set = ["collection", "update", "c", "--schema", file, "--validation", "warn"];
    write(r#"{"properties":{"mail":{"format":"emial"}}}"#);
    operator.check(&set, 1, &["invalid_schema", r#"unknown format "emial""#, "idn-email"]).await;
    write("{");
    operator.check(&set, 2, &["is not valid JSON"]).await;
    write(r#"{"required":["n"]}"#);
    operator.check(&set, 0, &["updated collection c"]).await;
    let described = operator.json(&["collection", "describe", "c"]).await;
    assert_eq!(
        (&described["schema"], &described["validation"]),
        (&json!({"required": ["n"]}), &"warn".into())
    );

    let change =
        ["collection", "update", "c", "--no-schema", "--history", "7d", "--history-revisions", "9"];
    let changed = operator.json(&change).await;
    assert!(changed["schema"].is_null(), "{changed}");
    assert_eq!(
        changed["history"],
        json!({"retention_seconds": 604_800, "revisions_max": 9, "bytes_max": null})
    );
    let changed =
        operator.json(&["collection", "update", "c", "--history-revisions", "none"]).await;
    assert_eq!(
        changed["history"],
        json!({"retention_seconds": 604_800, "revisions_max": null, "bytes_max": null})
    );
    operator.check(&["collection", "update", "c"], 2, &["--history 7d"]).await;
    operator
        .check(&["collection", "update", "x", "--full-scans"], 1, &["collection_not_found"])
        .await;

    let strict = operator.json(&["collection", "create", "strict", "--schema", file]).await;
    assert_eq!(strict["validation"], "strict", "{strict}");
    let ending = operator.json(&["index", "create", "c", "--field", "at", "--ttl", "30d"]).await;
    assert_eq!(ending["ttl_seconds"], 2_592_000, "{ending}");
    operator.check(&["query", "c", "--timeout", "2m"], 1, &["timeout_ms", "30000"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cli_runs_transactions() {
    let operator = operator().await;
    operator
        .insert(&[
            json!({"id": "a", "n": 10}),
            json!({"id": "b", "n": 0}),
            json!({"id": "count", "n": 0}),
        ])
        .await;
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("move.json");
    let file = path.to_str().unwrap();
    let write = |text: &str| std::fs::write(file, text).unwrap();
    let patch = |id: &str, by: i64, more: &str| {
        format!(
            r#"{{"op":"patch","collection":"c","id":"{id}","patch":{{"$inc":{{"n":{by}}}}}{more}}}"#
        )
    };
    write(&format!("[{},{}]", patch("a", -3, r#","if":{"n":{"$gte":3}}"#), patch("b", 3, "")));
    operator
        .check(&["transaction", file], 0, &["2 operations at revision", r#"{"n":7}"#, r#"{"n":3}"#])
        .await;
    // The same key is the same transaction: it is done once.
    for _ in 0..2 {
        operator
            .check(
                &["transaction", file, "--idempotency-key", "k1"],
                0,
                &[r#"{"n":4}"#, r#"{"n":6}"#],
            )
            .await;
    }
    operator.check(&["transaction", file], 0, &[r#"{"n":1}"#]).await;
    operator
        .check(
            &["transaction", file, "--retries", "2"],
            1,
            &["gave up after 3 attempts", "conflict"],
        )
        .await;

    // A condition that comes to hold while it is tried again.
    let mut waits = operator.command(&["transaction", file, "--retries", "1000"]).spawn().unwrap();
    let other = folder.path().join("other.json");
    std::fs::write(&other, format!("[{}]", patch("a", 5, ""))).unwrap();
    operator.check(&["transaction", other.to_str().unwrap()], 0, &[]).await;
    assert!(waits.wait().await.unwrap().success());

    write(&format!("[{}]", patch("a", 1, r#","if_revision":1"#)));
    operator
        .check(
            &["transaction", file, "--retries", "9"],
            1,
            &["not retried", "no longer at revision 1"],
        )
        .await;
    operator.check(&["transaction", "no-such-file"], 2, &["cannot read no-such-file"]).await;
    operator.check(&["transaction"], 2, &["FILE"]).await;
    write("{");
    operator.check(&["transaction", file], 2, &["does not contain a valid transaction"]).await;
    write("[]");
    operator.check(&["transaction", file], 1, &["at least one operation"]).await;

    // Every command reads the count and writes the next one; no increment is lost.
    let build = r#"n=$(sed 's/.*"n":\([0-9]*\).*/\1/'); echo '[{"op":"put","collection":"c","id":"count","document":{"n":'$((n+1))'}}]'"#;
    let count = ["transaction", "--read", "c/count", "--build", build, "--retries", "100"];
    let all: Vec<_> = (0..6).map(|_| operator.command(&count).spawn().unwrap()).collect();
    for mut one in all {
        assert!(one.wait().await.unwrap().success());
    }
    operator.check(&["query", "c", "--filter", r#"{"id":"count"}"#], 0, &["count  6"]).await;
    operator
        .check(
            &["transaction", "--read", "c/none", "--build", "cat >&2"],
            0,
            &[r#""document":null"#, "nothing to do"],
        )
        .await;
    operator
        .check(
            &["transaction", "--read", "c/a", "--build", "exit 4"],
            1,
            &["exit status: 4", "nothing was written"],
        )
        .await;
    operator
        .check(
            &["transaction", "--read", "c/a", "--build", "cat"],
            1,
            &["did not print valid operations"],
        )
        .await;
    operator.check(&["transaction", "--read", "c/a"], 2, &["--build"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_with_a_dead_node_is_not_restarted() {
    const SOON: std::time::Duration = std::time::Duration::from_secs(60);
    let runner = CommandRunner::start().await;
    runner.cluster.node(3).kill().unwrap();
    let is_noticed = || async {
        let status = runner.cluster.status(1).await?;
        let nodes = status["nodes"].as_array().into_iter().flatten();
        let dead = nodes.filter(|node| node["state"] == "unreachable").count();
        anyhow::ensure!(dead == 1 && !status["leader"].is_null(), "{status}");
        Ok(())
    };
    cluster_tests::wait_until(SOON, "the dead node to be noticed", is_noticed).await.unwrap();
    // Far less than what a node may take to restart.
    let refused = runner.check(&["cluster", "restart"], 3, &["node 3 is unreachable"]);
    tokio::time::timeout(SOON, refused).await.unwrap();
}
