//! Checks that the statements of a file leave the same dump as scripts and as migrations.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use sqllogictest::StatementExpect;

use crate::aerodb::Node;
use crate::role::Role;
use crate::script::{Action, Record, Script, Step};

/// Files in `cases` whose rows do not depend on the time or on randomness, and whose successful
/// statements need none of their other records.
pub(crate) const CASES: [&str; 20] = [
    "catalog/other_publications",
    "constraints/bulk_keys",
    "constraints/column_lengths",
    "constraints/unique_expressions_without_paths",
    "policies/syntax",
    "privileges/custom_role_defaults",
    "privileges/recorded_grants",
    "statements/covering_indexes",
    "statements/defined_aggregates",
    "statements/mixed_transactions",
    "statements/named_partitions",
    "statements/overload_variants",
    "statements/recreated_sequences",
    "statements/unpopulated_views",
    "triggers/domains",
    "triggers/hash_partitions",
    "triggers/replication_role",
    "types/declared_types",
    "types/renamed_labels",
    "types/text_queries",
];

/// The starts of the lines that must differ: the revision, and the migration history.
const IGNORED_LINES: [&str; 2] =
    ["-- AeroDB dump of revision ", "insert into supabase_migrations.schema_migrations "];

pub(crate) async fn compare_dumps(path: &Path) -> Result<()> {
    let name = path.display().to_string();
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {name}"))?;
    let script = Script::parse(&name, &text)?;
    let statements = list_successful_statements(&script);

    let node = Node::start(&BTreeSet::new(), &[]).await?;
    let empty = normalize_dump(&node.read_dump().await?);
    for (step, sql) in &statements {
        node.apply_script(sql).await.with_context(|| format!("{} as a script", step.location))?;
    }
    let expected = normalize_dump(&node.read_dump().await?);
    ensure!(expected != empty, "the statements of {name} do not change the dump");
    drop(node);

    let node = Node::start(&BTreeSet::new(), &[]).await?;
    for (step, sql) in &statements {
        let applied = node.apply_migration(&format!("{:06}", step.index), sql).await;
        applied.with_context(|| format!("{} as a migration", step.location))?;
    }
    let actual = normalize_dump(&node.read_dump().await?);

    let common = expected.iter().zip(&actual).take_while(|(left, right)| left == right).count();
    let quote = |lines: &[String]| lines[common..lines.len().min(common + 10)].join("\n");
    ensure!(
        actual == expected,
        "the dumps differ\n--- scripts\n{}\n--- migrations\n{}",
        quote(&expected),
        quote(&actual)
    );
    Ok(())
}

/// The `statement` records that the owner runs on AeroDB without an error.
fn list_successful_statements(script: &Script) -> Vec<(&Step, &str)> {
    let mut statements = Vec::new();
    for step in &script.steps {
        let Action::Statement(sql) = &step.action else { continue };
        let fails = matches!(
            script.records[step.index],
            Record::Statement { expected: StatementExpect::Error(_), .. }
        );
        if step.is_for_aerodb && step.role == Role::Owner && !fails {
            statements.push((step, sql.as_str()));
        }
    }
    statements
}

/// Returns the lines to compare. Rows are sorted, because without a primary key they have no
/// defined order.
fn normalize_dump(dump: &str) -> Vec<String> {
    let mut normalized = Vec::new();
    let mut lines = dump.lines();
    while let Some(line) = lines.next() {
        if IGNORED_LINES.iter().any(|start| line.starts_with(*start)) {
            continue;
        }
        normalized.push(line.to_owned());
        if line.to_lowercase().ends_with(" from stdin;") {
            let first_row = normalized.len();
            normalized.extend(lines.by_ref().take_while(|row| *row != "\\.").map(str::to_owned));
            normalized[first_row..].sort();
        }
    }
    normalized
}
