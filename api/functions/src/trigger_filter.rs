//! The stored form of a trigger's filter.
//!
//! Every node must be able to parse a stored filter, and older nodes know the `fuzzy` option of
//! `$text` only as `forgiving`. Renaming it on input also makes both spellings the same trigger.

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Deserializes an optional filter into its stored form.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Value>, D::Error> {
    let mut filter = Option::<Value>::deserialize(input)?;
    if let Some(filter) = &mut filter {
        rename_in_filter(filter);
    }
    Ok(filter)
}

fn rename_in_filter(filter: &mut Value) {
    for (name, value) in filter.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "$and" | "$or" | "$nor" => {
                value.as_array_mut().into_iter().flatten().for_each(rename_in_filter);
            }
            "$not" => rename_in_filter(value),
            "$text" => rename_in_search(value),
            _ => rename_in_operators(value),
        }
    }
}

/// Operands of the other operators are data and must not change.
fn rename_in_operators(operators: &mut Value) {
    if let Some(search) = operators.get_mut("$text") {
        rename_in_search(search);
    }
    if let Some(negated) = operators.get_mut("$not") {
        rename_in_operators(negated);
    }
}

fn rename_in_search(search: &mut Value) {
    if let Some(options) = search.as_object_mut()
        && let Some(fuzzy) = options.remove("fuzzy")
    {
        options.insert("forgiving".to_owned(), fuzzy);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fuzzy_is_renamed_only_in_searches() {
        let filter = |option: &str| {
            let search = json!({ "$text": { "search": "raft", option: true } });
            json!({
                "$or": [search, { "title": { "$not": search } }],
                "$not": { "body": search },
                "fuzzy": true,
                "options": { "$eq": { "fuzzy": true } },
            })
        };
        assert_eq!(deserialize(filter("fuzzy")).unwrap(), Some(filter("forgiving")));
        assert_eq!(deserialize(filter("forgiving")).unwrap(), Some(filter("forgiving")));
        assert_eq!(deserialize(Value::Null).unwrap(), None);
    }
}
