//! One login role cannot keep the others, or an owner, from working.

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::{Client, NoTls};

use super::{
    PASSWORD, SOON, SharedCluster, build_login, read_sqlstate, read_text, start_applications,
};

/// Makes `client` hold the lock on the catalog, with its own timeouts switched off.
async fn leave_definition_open(client: &Client) -> Result<()> {
    client.batch_execute("set idle_in_transaction_session_timeout = 0").await?;
    Ok(client.batch_execute("begin; create table drafts (id int primary key)").await?)
}

/// For each thread of the process that has used 100 ms of CPU time, whether it is runnable.
fn list_busy_threads(pid: u32) -> Result<Vec<bool>> {
    let mut threads = Vec::new();
    for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = std::fs::read_to_string(task?.path().join("stat"))?;
        let (_, fields) = stat.rsplit_once(") ").context("no thread name")?;
        let fields: Vec<&str> = fields.split(' ').collect();
        let ticks = fields[11].parse::<u64>()? + fields[12].parse::<u64>()?;
        if ticks >= 10 {
            threads.push(fields[0] == "R");
        }
    }
    Ok(threads)
}

#[tokio::test]
async fn a_connection_limit_refuses_further_connections() -> Result<()> {
    let SharedCluster { cluster, postgres, wiki, shop: _shop } = start_applications(1).await?;
    postgres.batch_execute("alter role wiki connection limit 2").await?;
    let listed = "select rolconnlimit::text from pg_roles where rolname = 'wiki'";
    assert_eq!(read_text(&postgres, listed).await?, "2");
    let login = build_login("wiki", PASSWORD);
    let _second = login.connect(cluster.node(1)).await?;
    let third = tokio_postgres::connect(&login.url(cluster.node(1)), NoTls).await.map(drop);
    assert_eq!(read_sqlstate(third), "53300");
    build_login("shop", PASSWORD).connect(cluster.node(1)).await?;

    let removal = "alter role wiki connection limit -1";
    assert_eq!(read_sqlstate(wiki.batch_execute(removal).await), "42501");
    postgres.batch_execute(removal).await?;
    login.connect(cluster.node(1)).await?;
    Ok(())
}

#[tokio::test]
async fn an_owner_suspends_a_role_that_has_an_open_definition() -> Result<()> {
    let SharedCluster { cluster, postgres, wiki, shop } = start_applications(3).await?;
    leave_definition_open(&wiki).await?;
    postgres.batch_execute("set statement_timeout = '15s'").await?;
    postgres.batch_execute("alter role wiki nologin").await?;
    ensure!(wiki.batch_execute("commit").await.is_err());

    leave_definition_open(&shop).await?;
    cluster.client(2).query_rows("alter role shop password 'second secret'").await?;
    ensure!(shop.batch_execute("commit").await.is_err());
    let drafts = "select count(*)::text from pg_tables where tablename = 'drafts'";
    assert_eq!(read_text(&postgres, drafts).await?, "0");
    Ok(())
}

#[tokio::test]
async fn an_idle_definition_gives_way_to_that_of_another_role() -> Result<()> {
    let SharedCluster { cluster: _cluster, wiki, shop, .. } = start_applications(1).await?;
    leave_definition_open(&wiki).await?;
    timeout(SOON * 3, shop.batch_execute("create table carts (id int primary key)")).await??;
    ensure!(wiki.batch_execute("commit").await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_slow_reads_of_one_role_leave_threads_for_another() -> Result<()> {
    let SharedCluster { cluster, postgres, shop, .. } = start_applications(1).await?;
    let mut readers = Vec::new();
    for _ in 0..34 {
        readers.push(build_login("wiki", PASSWORD).connect(cluster.node(1)).await?);
    }
    let slow = "select count(*) from generate_series(1, 90000) a, generate_series(1, 90000) b \
                where a + b = 0";
    let active = "select count(*)::text from pg_stat_activity \
                  where usename = 'wiki' and state = 'active'";
    let read_beside = async {
        let are_running = || async {
            ensure!(read_text(&postgres, active).await? == "34");
            Ok(())
        };
        cluster.wait_until(SOON, "the slow reads", are_running).await?;
        read_text(&shop, "select max(card) from orders").await
    };
    tokio::select! {
        ended = join_all(readers.iter().map(|it| it.batch_execute(slow))) => panic!("{ended:?}"),
        card = timeout(SOON * 2, read_beside) => assert_eq!(card??, "4242"),
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_slow_writes_of_one_role_take_turns_on_the_cpu() -> Result<()> {
    let SharedCluster { cluster, wiki, shop, .. } = start_applications(1).await?;
    let pid = cluster.node(1).pid().context("the node has exited")?;
    let cores = std::thread::available_parallelism()?.get();
    // Fewer than the 64 statements that a role can run at once.
    let writer_count = (cores + 16).min(60);
    let mut writers = Vec::new();
    for _ in 0..writer_count {
        writers.push(build_login("wiki", PASSWORD).connect(cluster.node(1)).await?);
    }
    let slow = "insert into pages (title) select count(*)::text \
                from generate_series(1, 90000) a, generate_series(1, 90000) b where a + b = 0";
    let write_beside = async {
        // Every statement makes progress, but only one per core is runnable.
        let take_turns = || async {
            let threads = list_busy_threads(pid)?;
            ensure!(threads.len() >= writer_count, "{} threads have worked", threads.len());
            let runnable = threads.into_iter().filter(|is_runnable| *is_runnable).count();
            ensure!(runnable <= cores, "{runnable} threads are runnable");
            Ok(())
        };
        cluster.wait_until(SOON, "the turns of the slow writes", take_turns).await?;
        shop.batch_execute("begin; update orders set card = '1111'; commit").await?;
        // The role's own statements get their turn too.
        let counting = "begin; insert into pages (title) select count(*)::text \
                        from generate_series(1, 90000); commit";
        wiki.batch_execute(counting).await?;
        read_text(&wiki, "select title from pages").await
    };
    tokio::select! {
        ended = join_all(writers.iter().map(|it| it.batch_execute(slow))) => panic!("{ended:?}"),
        title = timeout(SOON * 2, write_beside) => assert_eq!(title??, "90000"),
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_blocked_large_writes_of_one_role_leave_memory_for_another() -> Result<()> {
    let SharedCluster { cluster, postgres, wiki, shop } = start_applications(1).await?;
    wiki.batch_execute("begin; lock table pages").await?;
    let large = "x".repeat(900 << 10);
    let mut writers = Vec::new();
    for _ in 0..80 {
        let writer = build_login("wiki", PASSWORD).connect(cluster.node(1)).await?;
        writer.batch_execute("begin").await?;
        let large = large.clone();
        writers.push(tokio::spawn(async move {
            writer.execute("insert into pages (title) values (left($1, 1))", &[&large]).await
        }));
    }
    let has_refused = || async {
        ensure!(writers.iter().any(JoinHandle::is_finished));
        Ok(())
    };
    cluster.wait_until(SOON, "a refused write", has_refused).await?;
    let waiting = "select count(*)::text from pg_locks where not granted";
    assert_eq!(read_text(&postgres, waiting).await?, "36");
    let refused = writers.iter_mut().find(|it| it.is_finished()).context("none is refused")?;
    assert_eq!(read_sqlstate(refused.await?.map(drop)), "53000");
    shop.batch_execute("begin").await?;
    assert_eq!(shop.execute("delete from orders where card = $1", &[&large]).await?, 0);
    Ok(())
}
