//! Types for what `rpc()` can call besides SQL functions: transactions, stored queries and deployed
//! functions.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_api::list_query_parameters;
use serde_json::Value;

use super::sql_definitions::{read_string, render_object};
use super::typescript::key;

const TRANSACTION: &str = "{ Args: { operations: TransactionOperation[]; read_revision?: number }; \
                           Returns: (JsonObject | null)[] }";
/// The cluster knows nothing about the arguments and the result of a deployed function.
const DEPLOYED_FUNCTION: &str = "{ Args: JsonObject; Returns: Json }";
const QUERY_ROW: &str = "{ [column: string]: any }";
/// The parameters that the cluster supplies to every stored query.
const BUILT_IN_PARAMETERS: [&str; 2] = ["auth.uid", "now"];

/// The items of `GET /admin/queries` and `GET /admin/functions`.
#[derive(Default)]
pub(super) struct NativeCalls {
    pub(super) queries: Vec<Value>,
    pub(super) functions: Vec<Value>,
}

impl NativeCalls {
    /// The signature of each name. Later entries take precedence, as they do in the cluster.
    pub(super) fn list_signatures(&self) -> BTreeMap<&str, String> {
        let mut signatures = BTreeMap::new();
        for function in &self.functions {
            signatures.insert(read_string(&function["name"]), DEPLOYED_FUNCTION.to_owned());
        }
        for query in &self.queries {
            let members = list_parameters(query).into_iter().map(|name| {
                let optional = if has_default(query, &name) { "?" } else { "" };
                format!("{}{optional}: Json", key(&name))
            });
            let members: Vec<String> = members.collect();
            let arguments = if members.is_empty() {
                "Record<PropertyKey, never>".to_owned()
            } else {
                render_object(members.into_iter())
            };
            let signature = format!("{{ Args: {arguments}; Returns: {QUERY_ROW}[] }}");
            signatures.insert(read_string(&query["id"]), signature);
        }
        signatures.insert("transaction", TRANSACTION.to_owned());
        signatures
    }

    /// The stored queries that need no arguments, which `from()` reads like views.
    pub(super) fn list_views(&self) -> BTreeMap<&str, String> {
        let is_view =
            |query: &&Value| list_parameters(query).iter().all(|it| has_default(query, it));
        let shape = format!("{{ Row: {QUERY_ROW}; Relationships: [] }}");
        let views = self.queries.iter().filter(is_view);
        views.map(|query| (read_string(&query["id"]), shape.clone())).collect()
    }
}

fn has_default(query: &Value, parameter: &str) -> bool {
    query["defaults"].get(parameter).is_some()
}

fn list_parameters(query: &Value) -> BTreeSet<String> {
    // The URL is only parsed, to decode its query string.
    let relative = read_string(&query["query"]).replace('#', "%23");
    let mut names = BTreeSet::new();
    if let Ok(url) = reqwest::Url::parse(&format!("http://localhost/{relative}")) {
        for (_, value) in url.query_pairs() {
            names.extend(list_query_parameters(&value).into_iter().map(str::to_owned));
        }
    }
    names.retain(|name| !BUILT_IN_PARAMETERS.contains(&name.as_str()));
    names
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn stored_queries_have_their_parameters() {
        let sales = "orders?city=eq.$city&day=gte.$from&owner=eq.$auth.uid";
        let calls = NativeCalls {
            queries: vec![
                json!({ "id": "sales", "query": sales, "defaults": { "from": "2026-01-01" } }),
                json!({ "id": "due", "query": "orders?day=lt.$now" }),
            ],
            functions: vec![json!({ "name": "hello" }), json!({ "name": "sales" })],
        };
        let signatures = calls.list_signatures();
        assert!(signatures["sales"].starts_with("{ Args: { city: Json; from?: Json };"));
        assert!(signatures["due"].starts_with("{ Args: Record<PropertyKey, never>;"));
        assert_eq!(signatures["hello"], DEPLOYED_FUNCTION);
        assert_eq!(calls.list_views().into_keys().collect::<Vec<_>>(), ["due"]);
    }
}
