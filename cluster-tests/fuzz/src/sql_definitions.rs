//! Scripts of SQL definitions. Planning ends with an error or with a plan, and the statements that
//! a plan stores can be planned again as project files.

use aerodb_ddl::{
    SqlFile, StatementKind, StoredCatalog, StoredCollection, classify_script, plan_files,
    plan_statements, render_definitions_file, render_table_file,
};

pub(crate) fn run(data: &[u8]) {
    let script = String::from_utf8_lossy(data);
    let Ok(mut statements) = classify_script(&script) else { return };
    statements.retain(|statement| statement.kind == StatementKind::Definition);
    // A collection that SQL did not create, for triggers and foreign keys.
    let documents = StoredCollection { name: "docs".to_owned(), ..Default::default() };
    let stored = StoredCatalog {
        collections: [documents.into()].into_iter().collect(),
        ..Default::default()
    };
    let Ok(plan) = plan_statements(&stored, &statements) else { return };

    let mut files = Vec::new();
    if let Some(definitions) = &plan.definitions {
        files.push(("definitions", render_definitions_file(definitions)));
    }
    for change in &plan.collections {
        files.extend(change.table.iter().map(|table| (&*change.name, render_table_file(table))));
    }
    let files: Vec<_> = files.iter().map(|(name, content)| SqlFile { name, content }).collect();
    if let Err(failure) = plan_files(&stored, &files) {
        panic!("the stored form of {:?} is refused: {}", failure.file, failure.error);
    }
}
