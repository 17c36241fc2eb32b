//! Tests that policies can still read JWT claims in ways that earlier AeroDB releases accepted,
//! although current Supabase does not.

use anyhow::Result;
use serde_json::json;

use super::{OK, expect, start_cluster};

const TEAM: &str = "0190aaaa-bbbb-7ccc-8ddd-eeeeffff0000";

#[tokio::test]
async fn mistyped_conditions_and_claim_settings_keep_working() -> Result<()> {
    let (cluster, login) = start_cluster(1).await?;
    let schema = "create table desks (id int primary key, team uuid, office text);
        alter table desks enable row level security;
        create policy p on desks for select to authenticated using (false)";
    cluster.define_sql(schema).await?;
    let client = login.connect(cluster.node(1)).await?;
    let rows = format!("insert into desks values (1, '{TEAM}', '5'), (2, '{TEAM}', '6')");
    expect(&client, &rows, OK).await?;
    let metadata = json!({ "team": TEAM, "office": 5 });
    let claims = json!({ "sub": TEAM, "session_id": "6", "app_metadata": metadata });
    let script = format!("set request.jwt.claims = '{claims}'; set role authenticated");
    expect(&client, &script, OK).await?;
    for condition in [
        "team = auth.jwt() ->> 'sub' and auth.role() = 'authenticated' and id = 2",
        "team = auth.jwt() -> 'app_metadata' ->> 'team'
           and office <> auth.jwt() -> 'app_metadata' ->> 'office'",
        "office = current_setting('request.jwt.claim.session_id', true)",
    ] {
        cluster.define_sql(&format!("alter policy p on desks using ({condition})")).await?;
        expect(&client, "select id from desks", "2").await?;
    }
    Ok(())
}
