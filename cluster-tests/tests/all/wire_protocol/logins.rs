//! Who can connect, and from where.
//!
//! Expected SQLSTATEs: 28P01 is a wrong password, 3D000 an unknown database, and 28000 a connection
//! that is not authorized.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use cluster_tests::DatabaseLogin;
use serde_json::json;
use tokio::net::TcpSocket;
use tokio::process::Command;
use tokio_postgres::{Config, NoTls};

use super::{read_sqlstate, start_cluster};

async fn try_login(url: String) -> String {
    read_sqlstate(tokio_postgres::connect(&url, NoTls).await)
}

#[tokio::test]
async fn only_a_login_with_its_own_key_connects() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let node = cluster.node(1);
    for (user, password) in [
        ("postgres", "postgres"),
        ("app", cluster_tests::SERVICE_KEY),
        ("other", login.password.as_str()),
    ] {
        let wrong = DatabaseLogin { user: user.into(), password: password.into(), ..login.clone() };
        assert_eq!(try_login(wrong.url(node)).await, "28P01", "{user}");
    }
    assert_eq!(try_login(login.url(node) + "_test").await, "3D000");

    let owner = cluster.client(1);
    // The name is taken, a scoped key cannot log in, and a name cannot contain a space.
    for (kind, user, status) in
        [("read_only", "app", 409), ("scoped", "job", 400), ("service", "a b", 400)]
    {
        let key = json!({ "name": "test", "kind": kind, "database_user": user });
        owner.post("/admin/api-keys", &key).await?.expect_status(status)?;
    }
    owner.delete(&format!("/admin/api-keys/{}", login.key_id)).await?.ok()?;
    let replacement = cluster.create_login("app", "read_only").await?;
    // With the three wrong passwords above, the revoked key reaches the limit of ten failures.
    for _ in 0..7 {
        assert_eq!(try_login(login.url(node)).await, "28P01");
    }
    let (throttled, valid) = tokio::join!(login.connect(node), replacement.connect(node));
    ensure!(format!("{:?}", throttled.err()).contains("Too many failures"));
    valid.map(drop)
}

#[tokio::test]
async fn plaintext_is_refused_unless_it_comes_from_loopback() -> Result<()> {
    let addresses = String::from_utf8(Command::new("hostname").arg("-I").output().await?.stdout)?;
    let own = addresses.split_whitespace().find_map(|address| address.parse::<Ipv4Addr>().ok());
    // A machine with only a loopback interface has no other source address. The unit test
    // `plaintext_is_accepted_only_from_loopback` checks the decision on every machine.
    let Some(own) = own else { return Ok(()) };
    let (cluster, login) = start_cluster(1).await?;
    let socket = TcpSocket::new_v4()?;
    socket.bind((own, 0).into())?;
    let stream = socket.connect(cluster.node(1).postgres_addr().parse()?).await?;
    let config: Config = login.url(cluster.node(1)).parse()?;
    assert_eq!(read_sqlstate(config.connect_raw(stream, NoTls).await), "28000");
    Ok(())
}

#[tokio::test]
async fn the_name_of_a_service_login_stands_for_postgres() -> Result<()> {
    let (cluster, key) = start_cluster(1).await?;
    let client = key.connect(cluster.node(1)).await?;
    for statement in [
        "create schema archive authorization \"app\"",
        "create schema authorization app",
        "create schema own authorization current_role",
        "create table archive.maps (id int primary key, owner text)",
        "create function archive.one() returns int language sql as 'select 1'",
        "alter table archive.maps owner to app",
        "alter function archive.one() owner to app",
        "grant all on archive.maps to service_role, app",
        "grant execute on function archive.one() to app",
        "alter default privileges for role app grant select on tables to app",
        "alter table archive.maps rename owner to app",
        "select app from archive.maps",
    ] {
        let result = client.batch_execute(statement).await;
        assert!(result.is_ok(), "{statement}: {result:?}");
    }
    let owned = "select nspname from pg_namespace
        where nspname in ('app', 'archive', 'own') and pg_get_userbyid(nspowner) = 'postgres'";
    assert_eq!(client.query(owned, &[]).await?.len(), 3);
    let unknown = client.batch_execute("grant select on archive.maps to other").await;
    assert_eq!(read_sqlstate(unknown), "42704");
    Ok(())
}
