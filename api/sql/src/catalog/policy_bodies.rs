//! A serde adapter for the policies that a migration's record stores. They have the JSON format of
//! the policy API's request bodies, which every release can read.

use aerodb_ddl::render_policy_body;
use aerodb_engine::{Limits, prepare};
use aerodb_proto::Policy;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};
use serde_json::Value;

pub(crate) fn serialize<S: Serializer>(
    policies: &[Policy],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(policies.iter().map(render_policy_body))
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Policy>, D::Error> {
    let read = |body: &Value| {
        let policy = prepare::policy(body.to_string().as_bytes(), &Limits::default());
        // SQL has defined it, so its filters already say which fields are arrays.
        policy.map(|policy| Policy { rejects_arrays: false, ..policy }).map_err(D::Error::custom)
    };
    Vec::<Value>::deserialize(deserializer)?.iter().map(read).collect()
}
