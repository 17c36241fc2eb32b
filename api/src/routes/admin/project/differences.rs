//! What differs between two forms of one file, member by member.

use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

/// Members by which elements of arrays are known again.
const NAMES: [&str; 2] = ["name", "field"];

/// A field that differs between the cluster and the project file.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
#[schema(as = ProjectMember)]
pub(super) struct MemberChange {
    /// A JSON Pointer to the field. Array elements that have a name are identified by that name.
    pub(super) path: String,
    /// The value in the cluster. Absent if the field is not set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub(super) from: Option<Value>,
    /// The value in the file. Absent if the field is not set.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub(super) to: Option<Value>,
}

/// The members that differ, in the order of their paths.
pub(super) fn differences(from: &Value, to: &Value) -> Vec<MemberChange> {
    let mut found = Vec::new();
    compare(String::new(), Some(from), Some(to), &mut found);
    found
}

fn compare(path: String, from: Option<&Value>, to: Option<&Value>, found: &mut Vec<MemberChange>) {
    if from == to {
        return;
    }
    if let (Some(from), Some(to)) = (from, to)
        && let (Some(from), Some(to)) = (members(from), members(to))
    {
        let mut names: Vec<&str> = from.iter().chain(&to).map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        let count = found.len();
        for name in names {
            let path = format!("{path}/{}", name.replace('~', "~0").replace('/', "~1"));
            compare(path, member(&from, name), member(&to, name), found);
        }
        // Arrays that differ only in their order are reported as a whole.
        if found.len() > count {
            return;
        }
    }
    found.push(MemberChange { path, from: from.cloned(), to: to.cloned() });
}

fn member<'a>(members: &[(&str, &'a Value)], name: &str) -> Option<&'a Value> {
    members.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
}

/// The members of an object, or the elements of an array by their names.
fn members(value: &Value) -> Option<Vec<(&str, &Value)>> {
    match value {
        Value::Object(members) => {
            Some(members.iter().map(|(name, value)| (name.as_str(), value)).collect())
        }
        Value::Array(items) => {
            let name = |item| {
                let item: &Value = item;
                NAMES.iter().find_map(|name| Some((item.get(name)?.as_str()?, item)))
            };
            items.iter().map(name).collect()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn differences_name_the_innermost_member() {
        let from = json!({ "a": 1, "list": [1, 2], "indexes": [{ "name": "x", "unique": false }] });
        let to = json!({
            "b": { "c": 1 }, "list": [1, 3],
            "indexes": [{ "name": "w" }, { "name": "x", "unique": true }],
        });
        let found = differences(&from, &to);
        let shown: Vec<_> = found
            .iter()
            .map(|one| (one.path.as_str(), one.from.is_some(), one.to.is_some()))
            .collect();
        let expected = [
            ("/a", true, false),
            ("/b", false, true),
            ("/indexes/w", false, true),
            ("/indexes/x/unique", true, true),
            ("/list", true, true),
        ];
        assert_eq!(shown, expected);
        assert!(differences(&from, &from).is_empty());
        let (a, b) = (json!({ "name": "a" }), json!({ "name": "b" }));
        assert_eq!(differences(&json!([a, b]), &json!([b, a])).len(), 1);
    }
}
