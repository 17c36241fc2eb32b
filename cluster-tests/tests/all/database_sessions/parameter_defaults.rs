//! The defaults that `ALTER DATABASE` and `ALTER ROLE` give to new connections.

use anyhow::Result;

use super::{OK, expect, start_cluster, wait_until_closed};

#[tokio::test]
async fn the_most_specific_default_applies() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    for name in ["statement_timeout", "lock_timeout"] {
        for (change, expected) in [
            (format!("alter role postgres set {name} = '40s'"), "40s"),
            (format!("alter database postgres set {name} = '50s'"), "40s"),
            (format!("alter role other set {name} = '20s'"), "40s"),
            (format!("alter role app set {name} = 0"), "0"),
            (format!("alter role app reset {name}"), "40s"),
            (format!("alter role postgres set {name} to default"), "50s"),
            ("alter database postgres reset all".to_owned(), "0"),
        ] {
            cluster.define_sql(&change).await?;
            let client = login.connect(cluster.node(1)).await?;
            expect(&client, &format!("show {name}"), expected).await?;
            let script = format!("set {name} = '1h'; reset all; show {name}");
            expect(&client, &script, expected).await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn default_timeouts_interrupt_connections() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    expect(&owner, "alter database postgres set lock_timeout = 'soon'", "22023").await?;
    for name in ["statement_timeout", "lock_timeout", "idle_in_transaction_session_timeout"] {
        expect(&owner, &format!("alter database postgres set {name} = 100"), OK).await?;
    }
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "select pg_sleep(20)", "57014").await?;
    expect(&client, "set statement_timeout = 0", OK).await?;
    expect(&owner, "begin; update test set value = 0", OK).await?;
    expect(&client, "update test set value = 1", "55P03").await?;
    expect(&client, "begin", OK).await?;
    wait_until_closed(&cluster, &client).await
}

#[tokio::test]
async fn logins_that_are_named_like_built_in_roles_get_their_defaults() -> Result<()> {
    let (cluster, _) = start_cluster(1).await?;
    for user in ["service_role", "supabase_admin"] {
        cluster.define_sql(&format!("alter role {user} set lock_timeout = '40s'")).await?;
        let login = cluster.create_login(user, "service").await?;
        expect(&login.connect(cluster.node(1)).await?, "show lock_timeout", "40s").await?;
    }
    Ok(())
}

#[tokio::test]
async fn defaults_change_the_results_of_new_connections() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let owner = login.connect(cluster.node(1)).await?;
    for (change, expected) in [
        ("alter database postgres set time zone 'Europe/Oslo'", OK),
        ("alter role app set datestyle = german", OK),
        ("alter role app set search_path = 'A b', public", OK),
        ("alter role app set work_mem = 'much'", "22023"),
        ("alter role app set role = anon", "0A000"),
        ("select setconfig from pg_db_role_setting", "{TimeZone=Europe/Oslo}"),
    ] {
        expect(&owner, change, expected).await?;
    }
    let client = login.connect(cluster.node(1)).await?;
    expect(&client, "select timestamptz '2030-01-02 03:00Z'", "02.01.2030 04:00:00 CET").await?;
    expect(&client, "show search_path", "\"A b\", public").await
}
