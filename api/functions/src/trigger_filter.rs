//! Reads the filters of triggers that were stored with `forgiving`, the former name of the `fuzzy`
//! option of `$text`.

use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// The name of the option that makes a search typo-tolerant.
#[derive(Clone, Copy)]
pub(crate) enum FuzzyName {
    Current,
    Former,
}

/// Deserializes an optional filter, so that both names give the same trigger.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(input: D) -> Result<Option<Value>, D::Error> {
    let mut filter = Option::<Value>::deserialize(input)?;
    if let Some(filter) = &mut filter {
        rename_in_filter(filter, FuzzyName::Current);
    }
    Ok(filter)
}

pub(crate) fn rename_in_filter(filter: &mut Value, to: FuzzyName) {
    for (name, value) in filter.as_object_mut().into_iter().flatten() {
        match name.as_str() {
            "$and" | "$or" | "$nor" => {
                for part in value.as_array_mut().into_iter().flatten() {
                    rename_in_filter(part, to);
                }
            }
            "$not" => rename_in_filter(value, to),
            "$text" => rename_in_search(value, to),
            _ => rename_in_operators(value, to),
        }
    }
}

/// Operands of the other operators are data and must not change.
fn rename_in_operators(operators: &mut Value, to: FuzzyName) {
    if let Some(search) = operators.get_mut("$text") {
        rename_in_search(search, to);
    }
    if let Some(negated) = operators.get_mut("$not") {
        rename_in_operators(negated, to);
    }
}

fn rename_in_search(search: &mut Value, to: FuzzyName) {
    let (old_name, new_name) = match to {
        FuzzyName::Current => ("forgiving", "fuzzy"),
        FuzzyName::Former => ("fuzzy", "forgiving"),
    };
    if let Some(options) = search.as_object_mut()
        && let Some(fuzzy) = options.remove(old_name)
    {
        options.insert(new_name.to_owned(), fuzzy);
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
                "forgiving": true,
                "options": { "$eq": { "forgiving": true } },
            })
        };
        assert_eq!(deserialize(filter("fuzzy")).unwrap(), Some(filter("fuzzy")));
        assert_eq!(deserialize(filter("forgiving")).unwrap(), Some(filter("fuzzy")));
        assert_eq!(deserialize(Value::Null).unwrap(), None);
    }

    #[test]
    fn a_stored_trigger_keeps_its_position() {
        let stored = r#"{"kind":"database","collection":"notes","events":["insert"],"filter":{"$text":{"forgiving":true,"search":"raft"}}}"#;
        let id = format!("mail.{}", &blake3::hash(stored.as_bytes()).to_hex()[..32]);
        let current = stored.replace("forgiving", "fuzzy");
        for text in [stored, &current] {
            let trigger: crate::triggers::Trigger = serde_json::from_str(text).unwrap();
            assert_eq!(trigger.place_id("mail"), id);
            assert_eq!(serde_json::to_string(&trigger).unwrap(), current);
        }
    }
}
