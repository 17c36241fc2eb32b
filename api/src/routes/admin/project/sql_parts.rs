//! Separates and combines what SQL defines in a collection and what the native API has added, such
//! as history settings and further indexes or policies. Both are in the form of project files.

use aerodb_ddl::{CollectionPlan, render_policy_body};
use aerodb_proto::{NativeTable, Policy};
use serde_json::{Value, json};

use aerodb_api_core::catalog_change::refuse_both_owners;
use aerodb_api_http::error::Problem;

/// The members of a collection file that only SQL sets in a table.
const SQL_MEMBERS: [&str; 5] = ["schema", "validation", "defaults", "ids", "id_name"];

/// Removes what `table` defines from a collection file.
pub(super) fn remove_table(mut file: Value, table: &NativeTable) -> Value {
    let plan = CollectionPlan::from(table);
    if let Some(members) = file.as_object_mut() {
        members.retain(|name, _| !SQL_MEMBERS.contains(&name.as_str()));
    }
    file["indexes"] = remove_entries(file["indexes"].take(), &plan.indexes, "name");
    file["references"] = remove_entries(file["references"].take(), &plan.references, "field");
    file
}

/// Adds what `table` defines to a collection file, which must not define any of it.
pub(super) fn add_table(mut file: Value, table: &NativeTable) -> Result<Value, Problem> {
    let plan = CollectionPlan::from(table);
    let Some(members) = file.as_object_mut() else {
        return Err(Problem::parameter("", "the collection definition must be a JSON object"));
    };
    if let Some(name) = SQL_MEMBERS.into_iter().find(|name| members.contains_key(*name)) {
        let message = "SQL defines this for the table; remove it here and change the SQL instead";
        return Err(Problem::parameter(&format!("/{name}"), message));
    }
    members.extend(plan.definition.clone());
    for (member, entries, key) in
        [("indexes", &plan.indexes, "name"), ("references", &plan.references, "field")]
    {
        let own = members.remove(member).unwrap_or_else(|| json!([]));
        let all = add_entries(own, entries, key)
            .map_err(|problem| problem.under_path(&format!("/{member}")))?;
        members.insert(member.to_owned(), all);
    }
    Ok(file)
}

/// Removes the policies that SQL defines from a policy file.
pub(super) fn remove_policies(file: Value, defined: &[Policy]) -> Value {
    remove_entries(file, &defined.iter().map(render_policy_body).collect::<Vec<_>>(), "name")
}

/// Adds the policies that SQL defines to a policy file, which must not use their names.
pub(super) fn add_policies(file: Value, defined: &[Policy]) -> Result<Value, Problem> {
    add_entries(file, &defined.iter().map(render_policy_body).collect::<Vec<_>>(), "name")
}

fn remove_entries(mut array: Value, defined: &[Value], key: &str) -> Value {
    if let Some(entries) = array.as_array_mut() {
        entries.retain(|entry| defined.iter().all(|other| other[key] != entry[key]));
    }
    array
}

fn add_entries(array: Value, defined: &[Value], key: &str) -> Result<Value, Problem> {
    let Value::Array(mut entries) = array else {
        return Err(Problem::parameter("", "expected an array"));
    };
    let is_defined = |entry: &Value| defined.iter().any(|other| other[key] == entry[key]);
    if let Some(position) = entries.iter().position(is_defined) {
        let name = entries[position][key].as_str().unwrap_or_default();
        return Err(refuse_both_owners(&format!("/{position}/{key}"), name));
    }
    entries.extend(defined.iter().cloned());
    Ok(entries.into())
}
