//! A cache of parsed schemas, because every `/rest/v1` request needs column types.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use serde_json::Value;

/// Maximum cached schemas, and the maximum size of each. Larger schemas are parsed on every use.
const SCHEMAS_MAX: usize = 256;
const SCHEMA_BYTES_MAX: usize = 16 << 10;

/// Keyed by the schema's JSON, so entries never need invalidation.
static PARSED: LazyLock<Mutex<HashMap<Vec<u8>, Arc<Value>>>> = LazyLock::new(Mutex::default);

/// Returns the parsed schema, or `None` if it is not valid JSON.
pub(super) fn parsed(schema: &[u8]) -> Option<Arc<Value>> {
    if let Some(known) = PARSED.lock().get(schema) {
        return Some(known.clone());
    }
    let parsed: Arc<Value> = Arc::new(serde_json::from_slice(schema).ok()?);
    if schema.len() <= SCHEMA_BYTES_MAX {
        let mut known = PARSED.lock();
        if known.len() >= SCHEMAS_MAX {
            known.clear();
        }
        known.insert(schema.to_vec(), parsed.clone());
    }
    Some(parsed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changed_schemas_are_parsed_anew() {
        for _ in 0..2 {
            for kind in ["string", "number"] {
                let schema = json!({ "properties": { "n": { "type": kind } } });
                assert_eq!(parsed(schema.to_string().as_bytes()).as_deref(), Some(&schema));
            }
        }
        assert_eq!(parsed(b"{"), None);
    }
}
