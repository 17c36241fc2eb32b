//! Defining and calling SQL functions in tests and benchmarks.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::{Cluster, TestAnswer, TestClient};

impl TestClient {
    /// Sends a script to `POST /admin/sql`.
    pub async fn run_sql(&self, sql: &str) -> Result<TestAnswer> {
        self.post("/admin/sql", &json!({ "sql": sql })).await
    }

    /// Runs a script that must succeed, and returns the rows of its first statement.
    pub async fn query_rows(&self, sql: &str) -> Result<Value> {
        let mut response = self.run_sql(sql).await?.ok().with_context(|| sql.to_owned())?;
        Ok(response.body["results"][0]["rows"].take())
    }

    /// Gives new objects Supabase's default grants, which most tests assume. Release 0.4.0
    /// always does that.
    pub async fn enable_default_grants(&self) -> Result<()> {
        if self.get("/admin/sql/definitions").await?.body["supabase_default_grants"] == false {
            let setting = "alter database postgres set aerodb.supabase_default_grants = on";
            self.query_rows(setting).await?;
        }
        Ok(())
    }

    /// Calls a function as `rpc()` of supabase-js does.
    pub async fn call_rpc(&self, function: &str, arguments: &Value) -> Result<TestAnswer> {
        self.post(&format!("/rest/v1/rpc/{function}"), arguments).await
    }
}

impl Cluster {
    /// Runs a script that must succeed, with Supabase's default grants.
    pub async fn define_sql(&self, sql: &str) -> Result<()> {
        self.client(1).enable_default_grants().await?;
        self.client(1).query_rows(sql).await.map(drop)
    }
}
