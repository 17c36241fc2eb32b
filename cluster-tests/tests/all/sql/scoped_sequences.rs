//! Tests that an API key that is scoped to some tables can change only the sequences of those
//! tables, and sequences that are explicitly granted to it.

use cluster_tests::{Cluster, Options};

use super::*;

const SCHEMA: &str = "
    create sequence by_default; create sequence by_trigger; create sequence closed;
    create sequence granted;
    create function draw() returns bigint language sql as $$ select nextval('by_default') $$;
    create table readings (id int primary key, own serial, a bigint default draw(), b bigint);
    create function stamp() returns trigger language plpgsql as $$
      begin new.b = nextval('by_trigger'); return new; end $$;
    create trigger stamp before insert on readings for each row execute function stamp();
    revoke all on all sequences in schema public from anon, authenticated;
    grant update on sequence granted to scoped_key;
    create table invoices (id serial primary key, number serial);
    create function advance(name text) returns bigint language sql as 'select nextval(name)';
    create function restart(name text) returns bigint language sql as 'select setval(name, 1)'";

#[tokio::test(flavor = "multi_thread")]
async fn a_scoped_key_cannot_change_the_sequences_of_other_tables() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(SCHEMA).await?;
    let service = cluster.client(1);
    let key = json!({ "name": "device", "kind": "scoped", "collections": ["readings"] });
    let created = service.post("/admin/api-keys", &key).await?.ok()?.body;
    let device = service.with_token(created["key"].as_str());
    device.post("/rest/v1/readings", &json!({ "id": 1 })).await?.ok()?;
    for name in ["readings_own_seq", "granted"] {
        device.call_rpc("restart", &json!({ "name": name })).await?.ok()?;
    }
    for (function, name) in [
        ("advance", "closed"),
        ("restart", "closed"),
        ("restart", "by_default"),
        ("restart", "invoices_id_seq"),
        ("restart", "invoices_number_seq"),
    ] {
        let response = device.call_rpc(function, &json!({ "name": name })).await?;
        ensure!(response.body["code"] == "42501", "{function} {name}: {response}");
    }
    Ok(())
}
