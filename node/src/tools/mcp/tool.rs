//! What a tool consists of, and helpers for its requests.

use futures::future::BoxFuture;
use rmcp::handler::server::common::schema_for_input;
use rmcp::model::{JsonObject, Tool, ToolAnnotations};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::output::ToolOutput;
use crate::shared::client::{ApiRequest, ClusterClient, segment};

/// A tool, as the type of its arguments. Agents read the comments of its fields.
pub(super) trait McpTool: DeserializeOwned + JsonSchema + Send + 'static {
    const NAME: &'static str;
    const DESCRIPTION: &'static str;
    /// Whether the tool needs `--allow-writes`.
    const WRITES: bool = false;

    fn run(self, client: &ClusterClient)
    -> impl Future<Output = anyhow::Result<ToolOutput>> + Send;
}

type ToolCall = for<'a> fn(&'a ClusterClient, JsonObject) -> ToolFuture<'a>;
type ToolFuture<'a> = BoxFuture<'a, anyhow::Result<ToolOutput>>;

/// A tool without the type of its arguments.
pub(super) struct RegisteredTool {
    /// What `tools/list` returns.
    pub(super) listing: Tool,
    pub(super) writes: bool,
    pub(super) call: ToolCall,
}

impl RegisteredTool {
    pub(super) fn new<T: McpTool>() -> anyhow::Result<Self> {
        let mut schema = JsonObject::clone(&*schema_for_input::<T>().map_err(anyhow::Error::msg)?);
        // Some clients reject an object schema without this member.
        schema.entry("properties").or_insert_with(|| JsonObject::new().into());
        let hints = ToolAnnotations::new().read_only(!T::WRITES).destructive(T::WRITES);
        let listing = Tool::new(T::NAME, T::DESCRIPTION, schema).with_annotations(hints);
        Ok(Self { listing, writes: T::WRITES, call: call_with_arguments::<T> })
    }
}

fn call_with_arguments<T: McpTool>(
    client: &ClusterClient,
    arguments: JsonObject,
) -> ToolFuture<'_> {
    Box::pin(async move {
        let tool: T = serde_json::from_value(Value::Object(arguments))
            .map_err(|error| anyhow::anyhow!("invalid arguments: {error}"))?;
        tool.run(client).await
    })
}

/// Sends `request` and returns the response as it is, so that numbers keep all their digits.
pub(super) async fn fetch_text(
    client: &ClusterClient,
    request: ApiRequest,
) -> anyhow::Result<String> {
    let response = client.send(&request).await?;
    Ok(String::from_utf8_lossy(&response.body).into_owned())
}

/// Encodes a collection's name as a path segment. URLs resolve `.` and `..` even if they are
/// encoded, which would select another route.
pub(super) fn encode_collection(name: &str) -> anyhow::Result<String> {
    anyhow::ensure!(!name.bytes().all(|byte| byte == b'.'), "invalid collection name {name:?}");
    Ok(segment(name))
}
