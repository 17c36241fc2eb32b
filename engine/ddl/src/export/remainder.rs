//! Verifies a generated migration, and warns about the differences that it leaves. The check
//! compares the canonical SQL of both catalogs, so it also covers properties that the diff ignores.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::SqlResult;

use super::diff::diff_catalogs;
use super::load_model;
use super::objects::remove_form_marks;
use crate::model::grants::{GrantObject, GrantSet};
use crate::model::{DefinitionModel, describe_key};
use crate::planning::StoredCatalog;
use crate::rendering::{list_names, render_definitions, render_table};

/// The lines of a remaining script that a warning shows.
const SHOWN_LINES_MAX: usize = 10;

/// Returns warnings about the differences between `reached`, the catalog after a generated
/// migration, and `wanted`, the catalog that it should have produced.
pub fn describe_remainder(
    reached: &StoredCatalog,
    wanted: &StoredCatalog,
) -> SqlResult<Vec<String>> {
    let mut warnings = Vec::new();
    let script = diff_catalogs(reached, wanted)?.script;
    if !script.is_empty() {
        let lines: Vec<_> = script.lines().take(SHOWN_LINES_MAX).collect();
        warnings.push(format!(
            "the migration is incomplete; these still differ:\n{}",
            lines.join("\n")
        ));
    }
    let reached = render_sources(load_model(reached)?);
    for (subject, source) in render_sources(load_model(wanted)?) {
        let expected = split_lines(&source);
        let found = split_lines(reached.get(&subject).map_or("", String::as_str));
        let surplus = found.difference(&expected).map(|line| format!("- {line}"));
        let missing = expected.difference(&found).map(|line| format!("+ {line}"));
        let lines: Vec<_> = surplus.chain(missing).collect();
        if !lines.is_empty() {
            warnings.push(format!(
                "the migration does not make these changes to {subject}; add statements for \
                 them:\n{}",
                lines.join("\n")
            ));
        }
    }
    Ok(warnings)
}

/// Each column and constraint has its own line. The order of their creation does not matter.
fn split_lines(source: &str) -> BTreeSet<&str> {
    source.lines().map(|line| line.trim().trim_end_matches([',', ';'])).collect()
}

/// The SQL of each table and of the database, by the name that a warning gives it.
fn render_sources(mut model: DefinitionModel) -> BTreeMap<String, String> {
    remove_incidental_parts(&mut model);
    let mut sources = BTreeMap::from([("the database".to_owned(), render_definitions(&model))]);
    for (key, table) in model.tables() {
        let order = list_names(table.columns.iter().map(|column| &column.name));
        let source = format!("{}column order: {order}", render_table(&model, key, table));
        sources.insert(format!("table {}", describe_key(key)), source);
    }
    sources
}

/// Clears the properties that can differ even after a complete migration.
fn remove_incidental_parts(model: &mut DefinitionModel) {
    // The project's configuration sets these.
    model.exposed_schemas.clear();
    model.api_settings.hides_public = false;
    model.api_settings.default_schema = None;
    model.api_settings.rows_max = None;
    model.api_settings.file_bytes_max = None;
    model.api_settings.exposes_connection_objects = None;
    model.database_settings.remove(aerodb_sql::SUPABASE_DEFAULT_GRANTS);
    // Logins belong to one cluster.
    model.api_settings.private_logins.clear();
    // A script spells out implied privileges and publications. The diff compares their effect.
    model.grants.remove_if(|grant| matches!(grant.object, GrantObject::Schema(_)));
    for sequence in model.objects.sequences_mut().values_mut() {
        sequence.grants.remove_if(|_| true);
        sequence
            .grants
            .grant(GrantObject::Itself, GrantSet::of_open_sequence().list(GrantObject::Itself));
    }
    for table in model.objects.tables_mut().values_mut() {
        table.is_published = false;
        table.collection = None;
        // Whether an integer is stored as a number or as a document ID depends on whether the table
        // had rows when its foreign key changed.
        table.columns.iter_mut().for_each(|column| column.stored_form = None);
        // Ignore the operator classes that the planner adds to new indexes.
        table.indexes = table.indexes.iter().map(remove_form_marks).collect();
    }
}
