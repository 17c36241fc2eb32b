//! Refuses to move a column to another document field while a native object names that field.
//!
//! Adding `name` moves `_name` from the field `name` to `name_`, and dropping it undoes that.
//! Indexes and SQL definitions follow their column. Native policies, trigger filters and stored
//! queries do not, so they would silently apply to another column, or to none.

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_ddl::CollectionChange;
use aerodb_engine::StateView;
use aerodb_engine::order::list_sql_columns;
use aerodb_engine::policy::SYSTEM_COLLECTIONS;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto::{Policy, SqlColumn};

use super::ownership::{list_native_policies, read_recorded};
use crate::base::dependencies::get_dependencies;
use crate::base::errors::sql_problem;

/// A column that keeps its name, but gets another field.
struct MovedColumn<'c> {
    name: &'c str,
    from: &'c str,
    to: &'c str,
}

/// An object that SQL does not define, and that can name the fields of a collection.
struct NativeObject {
    /// Its kind and name, for an error.
    description: String,
    /// The JSON in which it names fields.
    source: String,
}

fn name_field(column: &SqlColumn) -> &str {
    if column.field.is_empty() { &column.name } else { &column.field }
}

fn list_moved_columns<'c>(before: &'c [SqlColumn], after: &'c [SqlColumn]) -> Vec<MovedColumn<'c>> {
    let mut moved = Vec::new();
    // Only a column whose name is not a valid field can move. The document ID changes only with
    // the primary key.
    for old in before.iter().filter(|it| name_field(it) != it.name && it.field != "id") {
        let Some(new) = after.iter().find(|it| it.name == old.name) else { continue };
        if new.field != old.field && new.field != "id" {
            moved.push(MovedColumn { name: &old.name, from: name_field(old), to: name_field(new) });
        }
    }
    moved
}

/// Whether the JSON `source` has `name` as a whole word. A field can be a key, a part of a path or
/// a value, so this errs towards true.
fn mentions(source: &str, name: &str) -> bool {
    let quoted = serde_json::Value::from(name).to_string();
    let escaped = &quoted[1..quoted.len() - 1];
    let is_word_part = |it: char| it.is_alphanumeric() || it == '_';
    source.match_indices(escaped).any(|(at, _)| {
        !source[..at].ends_with(is_word_part)
            && !source[at + escaped.len()..].starts_with(is_word_part)
    })
}

/// The filters and the field list of `policy`.
fn render_policy(policy: &Policy) -> String {
    let using = String::from_utf8_lossy(&policy.using);
    let check = String::from_utf8_lossy(&policy.check);
    format!("{using} {check} {}", serde_json::Value::from(policy.fields.clone()))
}

/// The native objects that belong to the collection `table`, or that can look it up.
fn list_native_objects(
    state: &ApiState,
    view: &StateView,
    table: &str,
) -> Result<Vec<NativeObject>, Problem> {
    let mut objects = Vec::new();
    let mut collections = view.collections().to_vec();
    collections.extend(SYSTEM_COLLECTIONS.iter().filter_map(|name| view.system_collection(name)));
    for collection in collections.iter().filter(|it| !it.policies.is_empty()) {
        let name = collection.name.as_str();
        let derived = read_recorded(view, name).unwrap_or_default().policies;
        for policy in list_native_policies(view, name, &collection.policies, &derived)? {
            let source = render_policy(&policy);
            if name == table || mentions(&source, table) {
                let description = format!("the native policy {:?} of {name:?}", policy.name);
                objects.push(NativeObject { description, source });
            }
        }
    }
    let dependencies = get_dependencies(state);
    for (owner, source) in (dependencies.list_trigger_filters)(view, table)? {
        objects.push(NativeObject { description: format!("a trigger of {owner}"), source });
    }
    for (path, query) in dependencies.queries.files(view)? {
        let source = query.to_string();
        if mentions(&source, table) {
            let name = path.trim_start_matches("queries/");
            let description = format!("the stored query {name:?}");
            objects.push(NativeObject { description, source });
        }
    }
    Ok(objects)
}

/// Fails if `change` moves a column from or to a field that a native object names.
pub(super) fn check_moved_fields(
    state: &ApiState,
    view: &StateView,
    change: &CollectionChange,
) -> Result<(), Problem> {
    let Some(wanted) = &change.table else { return Ok(()) };
    let Some(stored) = view.collection(change.stored_name()) else { return Ok(()) };
    let moved = list_moved_columns(list_sql_columns(&stored), &wanted.columns);
    if moved.is_empty() {
        return Ok(());
    }
    for NativeObject { description, source } in list_native_objects(state, view, &stored.name)? {
        let is_named =
            |it: &&MovedColumn<'_>| mentions(&source, it.from) || mentions(&source, it.to);
        if let Some(MovedColumn { name, from, to }) = moved.iter().find(is_named) {
            let message = format!(
                "this change moves column {name:?} from the document field {from:?} to {to:?}, but \
                 {description} names one of these fields: remove it first, and add it again with \
                 the new field"
            );
            return Err(sql_problem(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
    }
    Ok(())
}
