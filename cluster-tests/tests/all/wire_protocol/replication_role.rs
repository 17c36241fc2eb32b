//! `session_replication_role` on a connection: which triggers fire, and who can set it.

use anyhow::Result;
use cluster_tests::DatabaseLogin;
use tokio_postgres::Client;

use super::{read_sqlstate, start_cluster};

const SCHEMA: &str = "
    create table parcels (id int primary key);
    create table firings (entry text primary key);
    create function note_firing() returns trigger language plpgsql as $$
    begin
      insert into public.firings values (new.id || ':' || tg_name);
      return null;
    end $$;
    create trigger constant after insert on parcels for each row execute function note_firing();
    create trigger ordinary after insert on parcels for each row execute function note_firing();
    alter table parcels enable always trigger constant;
    create user wiki password 'secret';
    grant usage on schema public to wiki;
    grant select, insert on parcels, firings to wiki";
const SET_REPLICA: &str = "set session_replication_role = replica";

/// Inserts a parcel, and returns the triggers that have fired for it.
async fn insert_parcel(client: &Client, id: i32) -> Result<Vec<String>> {
    client.execute("insert into public.parcels values ($1)", &[&id]).await?;
    let query = "select split_part(entry, ':', 2) from public.firings
                 where entry like $1 order by entry";
    let rows = client.query(query, &[&format!("{id}:%")]).await?;
    Ok(rows.iter().map(|row| row.get(0)).collect())
}

#[tokio::test]
async fn replica_mode_skips_ordinary_triggers_and_is_refused_for_a_login_role() -> Result<()> {
    let (cluster, key) = start_cluster(1).await?;
    let service = key.connect(cluster.node(1)).await?;
    service.batch_execute(SCHEMA).await?;
    assert_eq!(insert_parcel(&service, 1).await?, ["constant", "ordinary"]);
    service.batch_execute(SET_REPLICA).await?;
    assert_eq!(insert_parcel(&service, 2).await?, ["constant"]);
    service.batch_execute("reset session_replication_role").await?;
    assert_eq!(insert_parcel(&service, 3).await?, ["constant", "ordinary"]);
    service.batch_execute("begin; set local session_replication_role = replica").await?;
    assert_eq!(insert_parcel(&service, 4).await?, ["constant"]);
    service.batch_execute("commit").await?;
    assert_eq!(insert_parcel(&service, 5).await?, ["constant", "ordinary"]);

    let login = DatabaseLogin {
        user: "wiki".to_owned(),
        password: "secret".to_owned(),
        key_id: String::new(),
    };
    let wiki = login.connect(cluster.node(1)).await?;
    assert_eq!(read_sqlstate(wiki.batch_execute(SET_REPLICA).await), "42501");
    assert_eq!(insert_parcel(&wiki, 6).await?, ["constant", "ordinary"]);
    Ok(())
}
