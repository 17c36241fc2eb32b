//! Tools that query documents, explain queries and test policies.

use rmcp::model::JsonObject;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::output::ToolOutput;
use super::tool::{McpTool, encode_collection, fetch_text};
use crate::shared::client::{ApiRequest, ClusterClient};

/// The page size of a query that sets none.
const DOCUMENTS_DEFAULT: u64 = 20;

/// Posts a request that changes nothing. Arguments that were omitted are not sent.
async fn post_query(
    client: &ClusterClient,
    path: String,
    mut body: Value,
) -> anyhow::Result<ToolOutput> {
    if let Some(members) = body.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    let request = ApiRequest::read_with_body(path).json(&body)?;
    Ok(ToolOutput::Untrusted(fetch_text(client, request).await?))
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QueryDocuments {
    /// The collection or table.
    #[serde(skip_serializing)]
    collection: String,
    /// A filter such as `{"city":"Oslo","age":{"$gte":18}}`.
    filter: Option<JsonObject>,
    /// The fields to return. Defaults to all.
    select: Option<Vec<String>>,
    /// The sort order, such as `age.desc,name`.
    order: Option<String>,
    /// The page size, from 1 to 1000. Defaults to 20.
    limit: Option<u64>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
    /// `exact` or `estimated`, to also count all matches.
    count: Option<String>,
    /// The fields to group by.
    group_by: Option<Vec<String>>,
    /// Aggregates by name, such as `{"n":{"count":"*"},"total":{"sum":"price"}}`.
    aggregates: Option<JsonObject>,
}

impl McpTool for QueryDocuments {
    const NAME: &'static str = "query_documents";
    const DESCRIPTION: &'static str = "Finds, counts or aggregates the documents of a collection, \
        bypassing row-level security. The manual page guides/queries.md describes filters.";

    async fn run(mut self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        self.limit = self.limit.or(Some(DOCUMENTS_DEFAULT));
        let path = format!("/api/{}/query", encode_collection(&self.collection)?);
        post_query(client, path, serde_json::to_value(self)?).await
    }
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ExplainQuery {
    /// The collection or table.
    #[serde(skip_serializing)]
    collection: String,
    /// A filter, as in `query_documents`.
    filter: Option<JsonObject>,
    /// The sort order, such as `age.desc,name`.
    order: Option<String>,
    /// The page size.
    limit: Option<u64>,
    /// Also run the query and measure it.
    analyze: Option<bool>,
}

impl McpTool for ExplainQuery {
    const NAME: &'static str = "explain_query";
    const DESCRIPTION: &'static str = "Returns the plan of a document query: the index that it \
        uses, and why others were rejected. For SQL, pass EXPLAIN to query_sql.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let path = format!("/api/{}/explain", encode_collection(&self.collection)?);
        post_query(client, path, serde_json::to_value(self)?).await
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QuerySql {
    /// Queries separated by semicolons, or one `EXPLAIN [ANALYZE]`. Add a `LIMIT`.
    sql: String,
    /// Run with the policies of this user: an ID, an email address or `anon`. A read-only key
    /// cannot do this.
    as_user: Option<String>,
}

impl McpTool for QuerySql {
    const NAME: &'static str = "query_sql";
    const DESCRIPTION: &'static str = "Runs read-only SQL, in a subset of PostgreSQL's dialect, \
        bypassing row-level security. Statements and functions that can write are refused. It can \
        read pg_catalog and information_schema.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let body = json!({ "sql": self.sql, "as_user": self.as_user, "read_only": true });
        post_query(client, "/admin/sql".to_owned(), body).await
    }
}

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TestPolicy {
    /// The collection or table.
    collection: String,
    /// `select`, `insert`, `update` or `delete`.
    operation: String,
    /// The caller to test as: `anon`, a user ID or an email address. Specify this or `claims`.
    #[serde(skip_serializing)]
    user: Option<String>,
    /// The claims of a caller who need not exist, such as `{"sub":"ann","role":"editor"}`.
    #[serde(skip_serializing)]
    claims: Option<JsonObject>,
    /// Test the stored document with this ID. Specify one of `id`, `document` and `filter`.
    id: Option<String>,
    /// Test this document, which need not be stored.
    document: Option<JsonObject>,
    /// Test the first 100 documents that match this filter.
    filter: Option<JsonObject>,
    /// For an update: the fields to change.
    change: Option<JsonObject>,
    /// Unsaved policies to test instead of the stored ones, in the form that
    /// `describe_collection` returns.
    policies: Option<Vec<JsonObject>>,
}

impl McpTool for TestPolicy {
    const NAME: &'static str = "test_policy";
    const DESCRIPTION: &'static str = "Reports whether row-level security allows a caller to \
        perform an operation on a document, and which policy decides. Nothing is written.";

    async fn run(self, client: &ClusterClient) -> anyhow::Result<ToolOutput> {
        let mut body = serde_json::to_value(&self)?;
        body["caller"] = match (self.user, self.claims) {
            (Some(user), None) => user.into(),
            (None, Some(claims)) => claims.into(),
            _ => anyhow::bail!("specify exactly one of `user` and `claims`"),
        };
        post_query(client, "/admin/policies/test".to_owned(), body).await
    }
}
